"""What `make dist` has built pays a follower, from an empty environment and an empty folder."""

from __future__ import annotations

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from super_node.raft.version import VERSION
from tests.proof.release.environment import Environment, built
from tests.support.ports import absent_mongodb, free_client_port
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(900), pytest.mark.needs_tool("gcc")]


@pytest.mark.parametrize("file", ["*.whl", "*.tar.gz"])
def test_three_nodes_pay_a_follower(tmp_path: Path, file: str) -> None:
    """The wheel is what pip compiles from the source package, so the source package is installed without a
    compiler here."""
    new = Environment(tmp_path)
    new.variables["CC"] = "false"
    new.install("--no-cache-dir", built(file))
    version = new.says("super-node", "--version")
    if file == "*.whl":
        assert version == f"super-node {VERSION}, compiled\n"
    else:
        assert version.startswith(f"super-node {VERSION}, ") and "no C compiler" in version

    port = free_client_port()
    hosts = ",".join(f"127.0.0.{n}:{port}" for n in (1, 2, 3))
    new.says("super-node", "init", "--hosts", hosts, "--database", absent_mongodb())
    new.variables["SUPER_NODE_REWARDS__INTERVAL_MS"] = "1000"
    with ExitStack() as running:
        for node in "123":
            running.enter_context(new.started(f"machine-{node}", "super-node", "--id", node))
        eventually(lambda: new.run("super-node", "status").returncode == 0, "a good status", 60)

        new.says("super-node", "follower-access", "w-1", "--dir", "home")

        def balance() -> int:
            done = new.run("super-node", "cli", "REWARD", "BALANCE", "w-1")
            return int(done.stdout) if done.returncode == 0 else 0

        with new.started("home", "super-node", "follower", "w-1.access"):
            eventually(lambda: balance() > 0, "a reward", 60)
            paid = json.loads(new.says("super-node", "payout", "first", "--no-members", "--json"))
        (claim,) = paid["claims"]
        info = json.loads(new.says("super-node", "cli", "--json", "FOLLOWER", "INFO", "w-1"))
        assert claim["follower"] == "w-1" and claim["points"] == info["claimed"] > 0
