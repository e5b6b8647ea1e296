"""`super-raft status`."""

from __future__ import annotations

import shutil
import socket
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from msgspec.structs import replace

from super_node.raft import NotAppliedError, RaftNode, load_settings
from super_node.raft.calls.client_messages import NodeReport
from super_node.raft.cli import survey
from super_node.raft.client.direct import NodeConnection
from super_node.raft.version import VERSION
from tests.raft.adapter.support import Nodes, Notes, read, write
from tests.raft.adapter.test_upgrades import Second
from tests.raft.cli.support import Shell
from tests.support.waiting import eventually


def problems_of(status: Any) -> list[tuple[str, int | None]]:
    return [(problem["code"], problem["node"]) for problem in status["problems"]]


@pytest.mark.slow
def test_it_shows_all_members_as_they_fail(
    nodes: Nodes, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes.start_all()
    write(nodes[1], "note")
    shell.write_config(1)  # node 1 reports the other members

    def settled() -> Any:
        status = shell.run("status --json").json()
        states = {(node["lag"], node["digest"], node["serving"]) for node in status["nodes"]}
        assert len(states) == 1 and status["nodes"][0]["digest"] and status["available"], status
        assert sorted(node["role"] for node in status["nodes"]) == ["follower", "follower", "leader"]
        return status

    status = eventually(settled)
    first = status["nodes"][0]
    assert (status["cluster_id"], status["problems"]) == (nodes[1].status().cluster_id, [])
    assert status["nodes"][status["leader"] - 1]["role"] == "leader"
    assert (first["address"], first["lag"], first["release"]) == (f"127.0.0.1:{nodes.ports[1]}", 0, VERSION)
    assert shell.succeed("status").out.count(first["digest"][:12]) == 3

    nodes.stop(3)
    status = shell.succeed("--json status").json()
    assert problems_of(status) == [("unreachable", 3)]
    assert status["nodes"][2]["role"] == "unreachable"

    nodes.stop(2)
    monkeypatch.setattr(survey, "STEP_S", 0.5)
    result = shell.run("status --json")
    assert (result.exit_code, result.json()["available"], result.json()["leader"]) == (1, False, None)
    assert ("no_majority", None) in problems_of(result.json())


@pytest.mark.slow
def test_a_node_that_has_lost_its_disk_lags_by_the_whole_log(nodes: Nodes, shell: Shell) -> None:
    nodes.start_all()
    write(nodes[1], "note")
    read(nodes[3])
    nodes.stop(3)
    shutil.rmtree("node-3")
    nodes.start(3)
    eventually(lambda: nodes[3].status().refusal, "the refusal")

    status = shell.succeed("status --json").json()
    assert ("refused", 3) in problems_of(status)
    assert status["nodes"][2]["lag"] == max(node["commit_index"] for node in status["nodes"])


def test_it_fails_if_no_node_runs(shell: Shell) -> None:
    assert shell.run("status").exit_code == 1
    status = shell.run("status --json").json()
    assert [node["role"] for node in status["nodes"]] == ["unreachable"] * 3
    assert all(node["error"] for node in status["nodes"])


@pytest.mark.slow
def test_it_does_not_wait_for_a_frozen_node(
    nodes: Nodes, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(survey, "STEP_S", 0.1)
    with socket.create_server(("127.0.0.1", nodes.ports[1])):  # it never accepts the connection
        status = shell.run("status --json").json()
    assert ("unreachable", 1) in problems_of(status)


def test_it_does_not_wait_for_a_hanging_lookup(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    released = Event()

    def hang(*_: object) -> None:
        released.wait()
        raise OSError

    monkeypatch.setattr(survey, "TOTAL_S", 0.05)
    monkeypatch.setattr(survey, "NodeConnection", hang)
    try:
        assert shell.run("status").exit_code == 1
    finally:
        released.set()


@pytest.mark.slow
def test_a_node_that_has_founded_its_own_cluster_does_not_count(
    nodes: Nodes, shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes.start_all()
    member = {"id": 4, "host": "127.0.0.1", "raft_port": nodes.ports[4]}
    settings = load_settings({"cluster": {"nodes": [member]}, "storage": {"data_dir": str(tmp_path)}}, {})
    nodes.running[4] = RaftNode(4, settings=settings, machine=Notes())
    nodes[4].start()
    write(nodes[4], "alone")

    shell.write_config(4, 1, 2, 3)
    status = shell.succeed("status --json").json()
    assert (status["cluster_id"], status["nodes"][3]["role"]) == (nodes[1].status().cluster_id, "foreign")
    assert ("other_cluster", 4) in problems_of(status)


@pytest.mark.slow
def test_a_node_that_has_not_applied_its_log_has_no_pending_upgrade(nodes: Nodes, shell: Shell) -> None:
    nodes.start(1, Second())
    assert {problem["code"] for problem in shell.run("status --json").json()["problems"]} == {
        "founding",
        "unreachable",
        "no_majority",
    }


@pytest.mark.parametrize(
    ("code", "in_status", "in_report"),
    [
        ("disputed", {"disputed": True}, {}),
        ("founding", {"missing_founders": (2,)}, {}),
        ("outdated", {"outdated": (2,)}, {}),
        ("large_state", {"advice": "use `super-raft serve`"}, {}),
        ("upgrade_pending", {}, {"is_ahead": True}),
    ],
)
def test_what_a_node_reports_is_a_problem(
    nodes: Nodes,
    shell: Shell,
    monkeypatch: pytest.MonkeyPatch,
    code: str,
    in_status: dict[str, object],
    in_report: dict[str, object],
) -> None:
    del nodes.sections["raft"]
    write(nodes.start_alone(), "note")
    shell.write_config()
    real_report = NodeConnection.report

    def report(connection: NodeConnection) -> NodeReport:
        real = real_report(connection)
        return replace(real, status=replace(real.status, **in_status), **in_report)

    monkeypatch.setattr(NodeConnection, "report", report)
    (problem,) = shell.succeed("status --json").json()["problems"]
    assert problem["code"] == code
    assert problem["text"] in shell.succeed("status").out


@pytest.mark.parametrize("command", ["status", "members", "members remove 1", "backup new", "restore old"])
def test_invalid_settings_have_exit_code_2(shell: Shell, command: str) -> None:
    result = shell.run(f"{command} --config other.yaml")
    assert (result.exit_code, result.out) == (2, "")
    assert "other.yaml" in result.err


@pytest.mark.parametrize("command", ["status", "members", "members remove 1", "backup new"])
def test_a_missing_certificate_has_exit_code_2(shell: Shell, command: str) -> None:
    shell.write_config(security={"tls": {"cert": "no.pem", "key": "no.key", "ca": "ca.pem"}})
    result = shell.run(command)
    assert result.exit_code == 2
    assert "no.pem" in result.err


def test_a_busy_cluster_is_not_reported_as_one_without_a_majority(
    nodes: Nodes, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_arguments: object) -> None:
        raise NotAppliedError("too slow")

    del nodes.sections["raft"]
    write(nodes.start_alone(), "note")
    shell.write_config()
    monkeypatch.setattr(NodeConnection, "confirm", refuse)
    assert [problem["code"] for problem in shell.run("status --json").json()["problems"]] == ["slow"]
    assert "restore" not in shell.run("status").out
