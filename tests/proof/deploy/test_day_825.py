"""Nodes from `setup --dir` and `join --dir` outlive their first certificates, under an injected clock."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from super_node.cli.node import REFRESH_S
from super_node.raft.security.authority import DAYS
from super_node.security.renewal import RENEWAL_DAYS
from tests.proof.chaos.network import run
from tests.support.machines import Machine, Machines, machines_in
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("cc"), pytest.mark.timeout(400)]


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machines]:
    """Berlin and Paris run."""
    source, library = str(Path(__file__).with_name("later.c")), str(tmp_path / "later.so")
    run("cc", "-shared", "-fPIC", f'-DDAYS_FILE="{tmp_path}/days"', "-o", library, source)
    monkeypatch.setenv("LD_PRELOAD", library)
    with machines_in(tmp_path) as machines:
        machines["berlin"].start("setup")
        machines["paris"].start("join", machines["berlin"].invite())
        yield machines


def go_to_day(directory: Path, day: int) -> None:
    with (directory / "days").open("ab") as file:
        file.truncate(day)


def problems(machine: Machine) -> set[str]:
    return {each["code"] for each in machine.json("status")["problems"]}


def test_the_cluster_passes_day_825_with_a_node_that_was_off(machines: Machines, tmp_path: Path) -> None:
    berlin, paris, rome, oslo = (machines[each] for each in ("berlin", "paris", "rome", "oslo"))
    token = berlin.invite()
    rome.start("join", token)
    berlin.run("cli", "SET", "written", "on day 0")
    rome.kill()
    go_to_day(tmp_path, DAYS - RENEWAL_DAYS + 1)
    renewed = "the changed certificate is in use"
    eventually(lambda: renewed in berlin.output() and renewed in paris.output(), "renewals", 2 * REFRESH_S)

    go_to_day(tmp_path, DAYS + 10)
    for each in (berlin, paris, rome):  # also beside the stopped node
        assert "on day 0" in each.run("cli", "GET", "written").stdout
    rome.start("join", token)
    unwanted = {"node_unreachable", "link_down", "node_certificate", "certificate_file", "renewal_failed"}
    eventually(lambda: not problems(rome) & unwanted, "three nodes with valid certificates")
    berlin.kill()  # the quorum now depends on connections from after day 825
    eventually(lambda: "OK" in rome.run("cli", "SET", "written", "later").stdout)
    # A token expires by log time, which follows a jump of the clocks with a delay.
    eventually(
        lambda: problems(rome) & {"node_unreachable", "clocks_differ"} == {"node_unreachable"},
        "log time",
        150,
    )
    oslo.start("join", rome.invite())
    assert "later" in oslo.run("cli", "GET", "written").stdout


def test_without_renewal_openssl_refuses_the_node_after_day_825(machines: Machines, tmp_path: Path) -> None:
    berlin, paris = machines["berlin"], machines["paris"]
    (berlin.directory / "certs/ca.key").unlink()
    go_to_day(tmp_path, DAYS - 1)
    for each in (berlin, paris):
        each.process.send_signal(signal.SIGHUP)  # instead of waiting for REFRESH_S
    eventually(lambda: problems(paris) & {"renewal_failed", "node_certificate"} == {"renewal_failed"})
    go_to_day(tmp_path, DAYS + 1)
    done = paris.run("status", "--json")
    assert done.returncode and "certificate has expired" in done.stdout
