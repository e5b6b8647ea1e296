"""A node in a user's process: child processes, a slow or full disk, and the process's global settings."""

from __future__ import annotations

import errno
import os
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from super_node.raft import IndeterminateError, NotAppliedError, RaftNode, StorageError, load_settings
from super_node.raft.storage.disk import Disk
from super_node.raft.system.sockets import listen
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, read, write
from tests.support.loop import loop_of
from tests.support.waiting import eventually

# --- child processes ----------------------------------------------------------------------------------


@contextmanager
def forked_child(node: RaftNode) -> Iterator[int]:
    """Yield the id of a child that has called stop(), as a `finally` block would, and then waits."""
    ready_reader, ready_writer = os.pipe()
    end_reader, end_writer = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.close(end_writer)
            node.stop()
            os.write(ready_writer, node.status().state.encode())
            os.read(end_reader, 1)
        finally:
            os._exit(0)

    os.close(ready_writer)
    try:
        assert os.read(ready_reader, 100) == b"stopped"
        yield pid
    finally:
        for descriptor in (ready_reader, end_reader, end_writer):
            os.close(descriptor)
        os.waitpid(pid, 0)


def shared_files(pid: int) -> set[str]:
    """Return a process's sockets, epoll sets and lock files, each with its descriptor."""
    files = set()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            target = str(link.readlink())
            if target.startswith("socket:") or target.lower().endswith(("[eventpoll]", "lock")):
                files.add(f"{link.name} {target}")
    return files


def test_a_child_keeps_no_lock_port_or_connection(nodes: Nodes) -> None:
    before = shared_files(os.getpid())
    nodes.size = 2
    nodes.sections["raft"] = {"election_timeout_ms": [100, 200], "heartbeat_interval_ms": 20}
    nodes.start_all()
    with forked_child(nodes[1]) as child:
        assert shared_files(child) <= before
        assert write(nodes[1], "a") == 1
        with pytest.raises(StorageError, match="another process"):  # the parent still has its lock
            nodes.start(1)

        nodes.stop(1)
        assert read(nodes.start(1)) == ["a"]


def test_a_child_keeps_no_handshake(nodes: Nodes) -> None:
    nodes.size = 2
    with socket.create_server(("127.0.0.1", nodes.ports[2])) as silent_peer:
        node = nodes.start(1)
        dialed, _ = silent_peer.accept()
        with dialed, socket.create_connection(("127.0.0.1", nodes.ports[1])) as dialing:
            eventually(lambda: any("handshake" in thread.name for thread in threading.enumerate()))
            with forked_child(node) as child:
                own = {str(sock.fileno()) for sock in (silent_peer, dialed, dialing)}
                kept = {file for file in shared_files(child) if file.split()[0] not in own}
                node.stop()
                assert kept <= shared_files(os.getpid())


# --- the disk -----------------------------------------------------------------------------------------


class Faults:
    """Stalls or fills the disk under the log of one node."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory = "no directory"
        self.is_full = False
        self.entered = threading.Event()
        self.ended = threading.Event()
        monkeypatch.setattr(Disk, "pwrite", self._pwrite)

    def begin(self, node: RaftNode, *, is_full: bool = False) -> None:
        self.is_full = is_full
        self.directory = str(node.settings.storage.node_dir(node.node_id))

    def _pwrite(self, fd: int, data: bytes, offset: int) -> int:
        if not self.ended.is_set() and str(Path(f"/proc/self/fd/{fd}").readlink()).startswith(self.directory):
            if threading.current_thread().name == "raft-worker":
                self.entered.set()
            if self.is_full:
                raise OSError(errno.ENOSPC, "no space")
            self.ended.wait()
        return os.pwrite(fd, data, offset)


@pytest.fixture
def faults(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> Iterator[Faults]:
    monkeypatch.setattr("super_node.raft.worker.disk_trouble.IDLE_CHECK_MS", 50.0)
    nodes.sections["raft"] = {"election_timeout_ms": [100, 200], "heartbeat_interval_ms": 20}
    faults = Faults(monkeypatch)
    yield faults
    faults.ended.set()


def lead_with_node_1(nodes: Nodes, machine: Notes, hook: object) -> RaftNode:
    node = nodes.start(1, machine, on_leadership=hook)
    nodes.start(2)
    nodes.start(3)
    write(node, "a")

    def leads() -> bool:
        node.transfer_leadership(1).exception()
        return node.status().role == "leader"

    eventually(leads, "the leadership of node 1")
    return node


@pytest.mark.slow
@pytest.mark.parametrize("is_full", [False, True])
def test_a_leader_that_waits_for_its_disk_gives_up(nodes: Nodes, faults: Faults, is_full: bool) -> None:
    hook: list[bool] = []
    node = lead_with_node_1(nodes, Notes(), hook.append)
    faults.begin(node, is_full=is_full)
    future = node.propose("b", timeout=PATIENT_S)

    eventually(lambda: faults.entered.is_set() and not hook[-1], "on_leadership(False)")
    status = node.status()
    assert (status.state, status.role, status.leader_id) == ("running", "follower", None)
    write(nodes[2], "c")

    faults.ended.set()
    future.result()
    assert sorted(read(node)) == ["a", "b", "c"]
    assert hook == [number % 2 == 0 for number in range(len(hook))]


def test_the_worker_waits_for_the_hook_when_the_disk_returns(nodes: Nodes, faults: Faults) -> None:
    resumed = threading.Event()
    outcomes: list[object] = []

    def hook(leads: bool) -> None:
        if not leads and faults.entered.is_set() and not outcomes:
            loop_of(node).post(lambda _now: resumed.set())
            faults.ended.set()
            with pytest.raises(RuntimeError):
                node.query(None).result()
            outcomes.append(resumed.wait(0.1))

    node = lead_with_node_1(nodes, Notes(), hook)
    faults.begin(node)
    write(node, "b")
    eventually(lambda: outcomes and resumed.is_set())
    assert outcomes == [False]


def test_a_stall_during_stop_ends_the_leadership(
    nodes: Nodes, faults: Faults, monkeypatch: pytest.MonkeyPatch
) -> None:
    hook: list[bool] = []
    node = lead_with_node_1(nodes, Notes(), hook.append)
    monkeypatch.setattr("super_node.raft.system.threads.JOIN_S", 0.05)
    monkeypatch.setattr("super_node.raft.node.DRAIN_S", 0.0)
    faults.begin(node)
    node.propose("b")
    faults.entered.wait(PATIENT_S)
    node.stop()
    eventually(lambda: not hook[-1], "on_leadership(False)")

    faults.ended.set()
    eventually(lambda: node.status().state == "stopped")


def test_calls_end_while_the_disk_stalls(
    nodes: Nodes, faults: Faults, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.raft.adapter.services.BLOCKED_MS", 200)
    monkeypatch.setattr("super_node.raft.node.SAMPLE_INTERVAL_S", 0.01)  # the disk blocks the meter too
    hook: list[bool] = []
    node = nodes.start_alone(on_leadership=hook.append)
    write(node, "a")
    faults.begin(node)
    stalled = node.propose("b", timeout=PATIENT_S)
    faults.entered.wait(PATIENT_S)
    command = node.propose("c", timeout=0.1)
    question = node.query(None, timeout=0.1)
    # The error depends on which thread is first: only the disk-watch thread knows that "c" is not in the log.
    assert isinstance(command.exception(PATIENT_S), (NotAppliedError, IndeterminateError))
    assert isinstance(question.exception(PATIENT_S), NotAppliedError)

    faults.ended.set()
    assert stalled.result() == 2
    assert hook == [True]  # no other node can lead


@pytest.mark.parametrize("returns_before_stop", [False, True])
def test_a_hung_disk_fails_the_node_and_is_released_when_it_returns(
    nodes: Nodes, faults: Faults, monkeypatch: pytest.MonkeyPatch, returns_before_stop: bool
) -> None:
    hook: list[bool] = []
    threads = set(threading.enumerate())
    node = nodes.start_alone(on_leadership=hook.append)
    write(node, "a")
    monkeypatch.setattr("super_node.raft.worker.disk_trouble.HANG_MS", 100.0)
    faults.begin(node)
    assert isinstance(node.propose("b", timeout=PATIENT_S).exception(), IndeterminateError)
    assert node.wait(PATIENT_S)
    assert (node.status().state, hook) == ("failed", [True, False])

    if returns_before_stop:
        faults.ended.set()
        eventually(
            lambda: "raft-worker" not in {thread.name for thread in set(threading.enumerate()) - threads}
        )
    node.stop()
    faults.ended.set()
    eventually(lambda: set(threading.enumerate()) <= threads, "the end of all threads")
    assert read(nodes.start_alone())[0] == "a"


# --- the system ---------------------------------------------------------------------------------------


def test_a_listener_ignores_the_default_timeout() -> None:
    socket.setdefaulttimeout(0.01)
    try:
        with listen("127.0.0.1", 0, "a test", 1) as listener:
            assert listener.gettimeout() is None
    finally:
        socket.setdefaulttimeout(None)


def test_a_node_warns_if_its_name_means_loopback(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    resolve = socket.getaddrinfo
    hosts = {"debian": "127.0.1.1", "other": "127.0.0.1"}
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, *rest, **kind: resolve(hosts[host], *rest, **kind)
    )
    members = [{"id": n, "host": host, "raft_port": nodes.ports[n]} for n, host in enumerate(hosts, 1)]
    sections = {"storage": {"data_dir": str(nodes.directory)}, "security": {"insecure": True}}
    settings = load_settings(sections | {"cluster": {"nodes": members}}, {})
    nodes.running[1] = RaftNode(1, settings=settings, machine=Notes())
    nodes[1].start()
    assert "/etc/hosts" in caplog.text
