"""A RaftClient with real nodes in this process."""

from __future__ import annotations

import gc
import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from super_node.raft import (
    CommandError,
    ConfigError,
    IndeterminateError,
    NotAppliedError,
    RaftClient,
    load_settings,
)
from super_node.raft.node import report_of
from super_node.raft.system.threads import CLIENT
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, notes_with, read, write
from tests.support.certificates import Authority
from tests.support.loop import loop_of
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[3]


class Freezing(Notes):
    """Blocks its node at the command "freeze", after the commit and before the reply, if it is `armed`."""

    def __init__(self) -> None:
        super().__init__()
        self.is_armed = False
        self.thawed = threading.Event()

    def apply(self, command: Any) -> Any:
        if command == "freeze" and self.is_armed:
            self.thawed.wait(PATIENT_S)
        return super().apply(command)


def test_a_client_has_the_calls_and_errors_of_a_node(nodes: Nodes) -> None:
    def apply(command: Any) -> Any:
        return 1 / command

    nodes.start_alone(notes_with(apply=apply, query=lambda size: b"x" * size))
    client = nodes.client()
    assert write(client, 4) == 0.25
    assert client.query(3).result() == b"xxx"
    with pytest.raises(CommandError, match="ZeroDivisionError"):
        write(client, 0)
    with pytest.raises(CommandError, match="8 MiB"):
        client.query(9 << 20).result()
    with pytest.raises(TypeError, match="tuple"):
        client.propose((1, 2))
    with pytest.raises(ValueError, match="max_request_bytes"):
        client.propose(b"x" * 2**21)
    with pytest.raises(NotAppliedError, match="node 9 is not a member"):
        client.remove_member(9).result()


def test_pending_commands_keep_their_order(nodes: Nodes) -> None:
    nodes.start_alone()
    client = nodes.client()
    futures = [client.propose(number, timeout=PATIENT_S) for number in range(3000)]
    assert [future.result() for future in futures] == list(range(1, 3001))


@pytest.mark.slow
def test_a_client_that_knows_one_follower_finds_the_leader(nodes: Nodes) -> None:
    nodes.start_all()
    client = nodes.client(cluster={"nodes": [nodes.follower().member]})
    assert write(client, "a") == 1


@pytest.mark.slow
def test_a_client_that_reaches_only_a_follower_is_served_through_it(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes.start_all()
    leader = nodes.leader()
    monkeypatch.setattr(
        loop_of(leader).application.lifecycle, "client_port", None
    )  # it closes each connection
    client = nodes.client()
    watch = client.watch(None, seen=[], timeout=PATIENT_S)
    assert write(client, "a") == 1
    assert watch.result() == read(client) == ["a"]
    with pytest.raises(NotAppliedError, match="node 9 is not a member"):
        client.remove_member(9, timeout=PATIENT_S).result()
    assert report_of(leader).clients == 0


@pytest.mark.slow
def test_a_frozen_leader_neither_repeats_a_command_nor_keeps_a_watch_waiting(nodes: Nodes) -> None:
    machines = {node_id: Freezing() for node_id in (1, 2, 3)}
    for node_id, machine in machines.items():
        nodes.start(node_id, machine)
    client = nodes.client()
    write(client, "first")
    leader = nodes.leader()
    watch = nodes.client().watch(None, seen=["first"], timeout=PATIENT_S)
    eventually(lambda: report_of(leader).watches == 1)

    machines[leader.node_id].is_armed = True
    try:
        assert write(client, "freeze") == 2
        assert watch.result() == ["first", "freeze"]
    finally:
        machines[leader.node_id].thawed.set()
    assert read(leader) == ["first", "freeze"]


@pytest.mark.slow
def test_a_client_outlives_the_nodes_of_its_settings(nodes: Nodes) -> None:
    nodes.start_alone()
    client = nodes.client()
    write(client, "before")

    client.add_member(2, "127.0.0.1", nodes.ports[2], timeout=PATIENT_S).result()
    nodes.size = 2
    nodes.start(2)
    eventually(lambda: nodes[1].status().voters == (1, 2))
    eventually(lambda: client.transfer_leadership(2).exception() is None)
    client.remove_member(1, timeout=PATIENT_S).result()
    nodes.stop(1)
    assert write(client, "after") == 2

    nodes.stop(2)
    nodes.start(2)
    assert read(client) == ["before", "after"]


def test_without_a_leader_the_error_describes_each_node(nodes: Nodes) -> None:
    nodes.start(1)
    client = nodes.client()
    expected = f"node 1 is running, but does not lead; node 2 at 127.0.0.1:{nodes.ports[2]}: no connection"
    eventually(lambda: expected in str(client.propose("a", timeout=0.1).exception()))
    assert isinstance(client.propose("a", timeout=0.05).exception(), NotAppliedError)
    assert isinstance(client.watch(None, seen=None, timeout=0.05).exception(), NotAppliedError)


def test_a_client_of_another_cluster_is_refused(nodes: Nodes) -> None:
    nodes.start_alone()
    client = nodes.client(cluster={"name": "other", "nodes": nodes.settings().cluster.nodes})
    eventually(lambda: "correct cluster.name" in str(client.propose("a", timeout=0.1).exception()))
    assert read(nodes[1]) == []


def test_a_client_stays_with_its_first_cluster(nodes: Nodes) -> None:
    nodes.start_alone()
    client = nodes.client()
    write(client, "newer than anything in the next cluster")
    nodes.stop(1)
    (nodes.directory / "node-1").rename(nodes.directory / "old")
    assert read(nodes.start_alone()) == []
    eventually(lambda: "another cluster" in str(client.query(None, timeout=0.1).exception()))


def test_a_command_above_the_nodes_limit_is_refused_alone(nodes: Nodes) -> None:
    nodes.sections["limits"] = {"max_request_bytes": 1024}
    nodes.start_alone()
    client = nodes.client(limits={})
    write(client, "first")
    large = client.propose("x" * 2000, timeout=0.5)
    assert write(client, "small") == 2
    eventually(lambda: "max_request_bytes" in str(client.propose("x" * 2000, timeout=0.2).exception()))
    assert large.exception() is not None
    assert read(client) == ["first", "small"]


@pytest.mark.slow
def test_close_ends_every_future(nodes: Nodes) -> None:
    machine = Freezing()
    machine.is_armed = True
    nodes.start_alone(machine)
    client = nodes.client()
    write(client, "first")
    watch = client.watch(None, seen=["first"], timeout=PATIENT_S)
    sent = client.propose("freeze", timeout=PATIENT_S)

    client.close()
    machine.thawed.set()
    assert isinstance(watch.exception(0), NotAppliedError)
    assert isinstance(sent.exception(0), IndeterminateError)
    assert isinstance(client.query(None).exception(0), NotAppliedError)


def test_a_client_that_is_closed_before_its_first_call_never_connects(nodes: Nodes) -> None:
    with nodes.client() as client:
        pass
    with pytest.raises(NotAppliedError, match="closed"):
        client.propose("a").result(0)


def test_a_forgotten_client_finishes_its_calls_and_then_disconnects(nodes: Nodes) -> None:
    node = nodes.start_alone()
    future = RaftClient(settings=nodes.settings()).propose("a", timeout=PATIENT_S)
    gc.collect()
    assert future.result() == 1
    eventually(lambda: report_of(node).clients == 0)
    eventually(lambda: CLIENT not in [thread.name for thread in threading.enumerate()])


@pytest.mark.slow
def test_a_program_that_exits_finishes_its_last_call(nodes: Nodes) -> None:
    node = nodes.start_alone()
    write(node, "first")
    program = (
        "from super_node.raft import RaftClient, load_settings\n"
        f"nodes = [dict(id=1, host='127.0.0.1', raft_port={nodes.ports[1]})]\n"
        "RaftClient(settings=load_settings({'cluster': {'nodes': nodes}}, {})).propose('last')"
    )
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True, timeout=60)
    assert read(node) == ["first", "last"]


EXIT_HANDLER = """
import atexit, sys
atexit.register(lambda: print(client.propose(None).result() > 0))
from super_node.raft import RaftClient, RaftNode, StateMachine, load_settings

class Times(StateMachine):
    apply = query = restore = lambda self, value: self.log_time_ms
    snapshot = lambda self: []

nodes = [dict(id=1, host="127.0.0.1", raft_port=int(sys.argv[1]))]
settings = load_settings({"cluster": {"nodes": nodes}, "storage": {"data_dir": sys.argv[2]}}, {})
RaftNode(1, settings=settings, machine=Times()).start()
client = RaftClient(settings=settings)
client.query(None, timeout=60).result()
"""


@pytest.mark.slow
def test_an_exit_handler_still_has_its_client_and_the_log_time(nodes: Nodes) -> None:
    command = [sys.executable, "-c", EXIT_HANDLER, str(nodes.ports[1]), nodes.directory]
    assert subprocess.check_output(command, cwd=ROOT, text=True, timeout=100) == "True\n"


def test_a_forked_child_connects_by_itself(nodes: Nodes) -> None:
    nodes.start_alone()
    client = nodes.client()
    write(client, "parent")
    inherited = client.watch(None, seen=["parent"])
    if (pid := os.fork()) == 0:
        exit_code = 1
        try:
            with pytest.raises(RuntimeError, match="before the fork"):
                inherited.result()
            exit_code = 0 if write(client, "child") == 2 else 1
            client.close()
        finally:
            os._exit(exit_code)

    assert os.waitpid(pid, 0)[1] == 0
    assert write(client, "parent again") == 3


def test_a_callback_cannot_wait_for_another_call(nodes: Nodes) -> None:
    machine = Freezing()
    machine.is_armed = True
    nodes.start_alone(machine)
    client = nodes.client()
    errors: list[BaseException] = []

    def wait_inside(_future: object) -> None:
        try:
            read(client)
        except RuntimeError as error:
            errors.append(error)

    client.propose("freeze", timeout=PATIENT_S).add_done_callback(wait_inside)
    machine.thawed.set()
    assert "another thread" in str(eventually(lambda: errors)[0])


@pytest.mark.slow
def test_short_lived_clients_share_a_few_sessions(nodes: Nodes) -> None:
    node = nodes.start_alone()
    for number in range(1, 101):
        with RaftClient(settings=nodes.settings()) as client:
            assert write(client, "the same command") == number
        eventually(lambda: report_of(node).clients == 0)
    assert len(loop_of(node).machine.sessions) == 1


def test_an_expired_session_is_replaced(nodes: Nodes) -> None:
    node = nodes.start_alone()
    client = nodes.client()
    write(client, "before")
    loop = loop_of(node)
    sessions = loop.machine.sessions
    loop.post(lambda _now: sessions._expire(next(iter(sessions.by_name)), loop.machine.at_ms))
    eventually(lambda: len(sessions) == 0)
    assert write(client, "after") == 2


def test_the_machine_is_a_class(nodes: Nodes) -> None:
    with pytest.raises(TypeError, match="machine=Notes"):
        RaftClient(settings=nodes.settings(), machine=Notes())


def tls_section(directory: Path, file: str, ca: Path | None = None) -> dict[str, Any]:
    files = {
        "cert": directory / f"{file}.pem",
        "key": directory / f"{file}.key",
        "ca": ca or directory / "ca.pem",
    }
    return {"tls": files}


def test_with_tls_a_client_needs_a_certificate_of_this_cluster(nodes: Nodes, tmp_path: Path) -> None:
    own = Authority(tmp_path / "own", "super-node")
    own.node(1)
    own.client("web")
    own.files("staging", "super-node://staging/client/web")
    stranger = Authority(tmp_path / "stranger", "super-node")
    stranger.client("web")
    nodes.sections["security"] = tls_section(own.directory, "node-{id}")
    nodes.start_alone()

    assert write(nodes.client(security=tls_section(own.directory, "client-web")), "a") == 1
    assert read(nodes.client()) == ["a"]  # with the certificate of the node on this machine
    refused = {
        "certs client NAME": nodes.client(security={}),
        "certificate is not for": nodes.client(security=tls_section(own.directory, "staging")),
        "TLS fails": nodes.client(
            security=tls_section(stranger.directory, "client-web", own.directory / "ca.pem")
        ),
    }
    for reason, client in refused.items():
        eventually(lambda: reason in str(client.propose("b", timeout=0.1).exception()), reason)  # noqa: B023
    assert read(nodes[1]) == ["a"]


def test_certificates_are_found_beside_the_config_from_any_folder(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority(tmp_path / "certs", "super-node")
    authority.node(1)
    nodes.sections["security"] = tls_section(authority.directory, "node-{id}")
    nodes.start_alone()
    tree = {
        "cluster": {"nodes": [{"id": 1, "host": "127.0.0.1", "raft_port": nodes.ports[1]}]},
        "security": tls_section(Path("certs"), "node-{id}"),
    }
    (tmp_path / "config.yaml").write_text(json.dumps(tree, default=str))

    monkeypatch.chdir("/")
    with RaftClient(settings=load_settings(tmp_path / "config.yaml", {})) as client:
        assert write(client, "from cron") == 1


def test_a_missing_certificate_fails_at_once(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="certs client NAME"):
        RaftClient(settings=load_settings({"security": tls_section(tmp_path, "node-{id}")}, {}))
