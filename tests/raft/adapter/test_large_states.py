"""A large state is encoded, hashed and verified in a child, or by an embedded node in steps."""

from __future__ import annotations

import gc
import inspect
import os
import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from super_node.raft import NotAppliedError, RaftNode, StorageError
from super_node.raft.machine import machine as machine_module
from super_node.raft.machine import restore_check
from super_node.raft.machine.frozen import FrozenMachine
from super_node.raft.system.tasks import let_others_run
from super_node.raft.values import plain_state
from super_node.raft.values.codec import Codec
from super_node.raft.values.pace import STEP_VALUES
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, notes_with, read, wait_for_snapshot, write
from tests.support.loop import loop_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

LARGE = [0] * STEP_VALUES
BOTH_WAYS = pytest.mark.parametrize("may_fork", [False, True], ids=["embedded", "served"])


@pytest.fixture(autouse=True)
def quick_on_a_busy_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.raft.worker.digests.COST_FACTOR", 1)
    monkeypatch.setattr("super_node.raft.worker.child.give_way", lambda _nice: None)


def write_until_snapshot(node: RaftNode) -> None:
    write(node, LARGE)
    index = loop_of(node).core.state.log.last_index
    eventually(lambda: write(node, "more") and node.status().snapshot_index >= index, "a snapshot")


def leave_behind(nodes: Nodes) -> int:
    """Stop a Raft follower, and write until it needs a large snapshot. Return its id."""
    nodes.sections["storage"] = {"snapshot_every_entries": 3}
    nodes.start_all()
    absent = nodes.follower()
    nodes.stop(absent.node_id)
    last_index = loop_of(absent).core.state.log.last_index

    def write_and_check() -> bool:
        write(nodes.leader(), LARGE)
        return all(node.status().first_log_index > last_index + 1 for node in nodes.running.values())

    eventually(write_and_check, "compaction")
    return absent.node_id


def test_a_served_nodes_process_never_encodes_a_large_state(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    sizes = []  # a child appends to its own copy

    def encode(state: object, name: str, original: Any = plain_state.encode, **how: bool) -> bytes:
        encoded: bytes = original(state, name, **how)
        sizes.append(len(encoded))
        return encoded

    monkeypatch.setattr(plain_state, "encode", encode)
    nodes.may_fork = True
    use_in_every_way(nodes)
    assert max(sizes) < len(LARGE)


def test_an_embedded_node_neither_forks_nor_calls_gc(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []
    with monkeypatch.context() as patch:
        patch.setattr(os, "fork", lambda: calls.append("fork"))
        for name, _ in inspect.getmembers(gc, inspect.isbuiltin):
            patch.setattr(gc, name, lambda *_, name=name: calls.append(name))
        callbacks = list(gc.callbacks)
        use_in_every_way(nodes)
        assert gc.callbacks == callbacks
        nodes.stop(*nodes.running)
    assert calls == []


def use_in_every_way(nodes: Nodes) -> None:
    """Have the nodes write, send, install, compare and load a large state."""
    nodes.sections["raft"] = {"digest_interval_s": 1}
    node_id = leave_behind(nodes)
    node = nodes.start(node_id)
    assert read(node) == read(nodes.leader())

    index = node.status().commit_index
    eventually(lambda: write(node, "more") and node.status().last_digest_index > index, "a digest")
    nodes.stop(node_id)
    assert read(nodes.start(node_id)) == read(nodes.leader())


@BOTH_WAYS
@pytest.mark.parametrize("odd_state", ["the same bytes", "another order", "another value"])
def test_large_states_are_compared_by_their_bytes_and_then_by_their_digests(
    nodes: Nodes,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    odd_state: str,
    may_fork: bool,
) -> None:
    def with_pairs(pairs: dict[str, int]) -> Notes:
        return notes_with(snapshot=lambda: [LARGE, pairs], restore=lambda _state: None)

    def never_end(_machine: FrozenMachine) -> None:
        while True:
            time.sleep(0.01)
            let_others_run()

    nodes.may_fork = may_fork
    if odd_state == "the same bytes":
        monkeypatch.setattr(FrozenMachine, "digest", never_end)
    odd_pairs = {"another order": {"b": 2, "a": 1}, "another value": {"a": 1, "b": 3}}
    nodes.sections["raft"] = {"digest_interval_s": 1}
    usual = [nodes.start(node_id, with_pairs({"a": 1, "b": 2})) for node_id in (1, 2)]
    odd = nodes.start(3, with_pairs(odd_pairs.get(odd_state, {"a": 1, "b": 2})))

    def writes_until(is_done: Callable[[], object]) -> None:
        eventually(lambda: usual[0].propose("more").exception() is None and is_done(), "a verdict")

    if odd_state == "another value":
        writes_until(lambda: odd.wait(0))
        assert "the state of node 3 has diverged" in caplog.text
        nodes.stop(3)
    else:
        writes_until(lambda: odd.status().last_digest_index)
        index = odd.status().last_digest_index
        writes_until(lambda: odd.status().last_digest_index > index)


@BOTH_WAYS
def test_an_unsupported_value_is_named_and_the_node_continues(
    nodes: Nodes, caplog: pytest.LogCaptureFixture, may_fork: bool
) -> None:
    class Careless(Notes):
        def apply(self, command: Any) -> Any:
            return super().apply([LARGE, {0}])

    nodes.may_fork = may_fork
    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    node = nodes.start_alone(Careless())
    write(node, LARGE)
    eventually(lambda: "snapshot()[0][1] is of type set" in caplog.text, "the warning")
    assert write(node, "more") == 2
    assert not list(nodes.directory.glob("node-1/snapshot*"))


@pytest.mark.parametrize("child", ["is not used", "works", "is killed", "cannot be forked"])
def test_an_incomplete_restore_fails_the_start(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, child: str
) -> None:
    def fail_to_fork() -> int:
        raise OSError("no memory")

    def fork_and_kill(fork: Callable[[], int] = os.fork) -> int:
        pid = fork()
        if pid == 0:
            os.kill(os.getpid(), signal.SIGKILL)
        return pid

    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    write_until_snapshot(nodes.start_alone())
    nodes.stop(1)

    nodes.may_fork = child != "is not used"
    if child != "works":
        fork = fork_and_kill if child == "is killed" else fail_to_fork
        monkeypatch.setattr(os, "fork", fork)
    with pytest.raises(StorageError, match="returns another state"):
        nodes.start_alone(notes_with(restore=lambda _state: None, snapshot=lambda: [LARGE, "other"]))
    assert read(nodes.start_alone())[0] == LARGE


@BOTH_WAYS
def test_a_state_that_is_being_verified_is_not_used(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, may_fork: bool
) -> None:
    def digest_of(encoded: bytes, original: Any = restore_check.digest_of) -> str:
        (tmp_path / "begun").touch()
        eventually((tmp_path / "may end").exists)
        return str(original(encoded))

    class Forgetful(Notes):
        def restore(self, state: Any) -> None:
            self.notes = state[1:]
            self.restored = len(self.notes)

    monkeypatch.setattr(restore_check, "digest_of", digest_of)
    nodes.may_fork = may_fork
    node_id = leave_behind(nodes)
    leader = nodes.leader()
    loop_of(leader).post(lambda _now: setattr(loop_of(leader).parts.snapshots, "_every_entries", 10**6))
    machine = Forgetful()
    node = nodes.start(node_id, machine)
    eventually((tmp_path / "begun").exists, "the verification")

    write(leader, "later")
    index = loop_of(leader).core.state.commit_index
    eventually(lambda: node.status().commit_index >= index, "the node still takes part")
    assert isinstance(node.query(None, timeout=0.3).exception(), NotAppliedError)
    assert len(machine.notes) == machine.restored

    (tmp_path / "may end").touch()
    assert node.wait(PATIENT_S) and node.exit_code == 1
    nodes.stop(node_id)
    assert read(nodes.start(node_id)) == read(nodes.leader())


def test_an_embedded_node_holds_back_entries_while_it_encodes_and_then_names_serve(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    has_begun = threading.Event()
    may_end = threading.Event()

    def encode_state(codec: Codec, state: object, original: Any = Codec.encode_state, **how: bool) -> bytes:
        if threading.current_thread().name == "encode":
            has_begun.set()
            may_end.wait(PATIENT_S)
        return bytes(original(codec, state, **how))

    monkeypatch.setattr(Codec, "encode_state", encode_state)
    monkeypatch.setattr(machine_module, "LONG_HOLD_S", 0.0)
    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    machine = Notes()
    node = nodes.start_alone(machine)
    write(node, "small")
    wait_for_snapshot(node)
    assert node.status().advice == ""

    write(node, LARGE)
    assert has_begun.wait(PATIENT_S)
    later = node.propose("later", timeout=PATIENT_S)
    eventually(lambda: node.status().commit_index > node.status().applied_index, "the loop goes on")
    assert machine.notes == ["small", LARGE]

    may_end.set()
    assert later.result() == 3
    eventually(lambda: "`super-raft serve`" in node.status().advice, "the advice")
    nodes.stop(1)
    assert read(nodes.start_alone()) == ["small", LARGE, "later"]


def test_a_stop_ends_the_encoding_and_leaves_no_file(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    def encode_state(codec: Codec, state: object, original: Any = Codec.encode_state, **how: bool) -> bytes:
        while threading.current_thread().name == "encode":
            let_others_run()
        return bytes(original(codec, state, **how))

    monkeypatch.setattr(Codec, "encode_state", encode_state)
    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    node = nodes.start_alone()
    write(node, LARGE)
    eventually(lambda: loop_of(node).machine.is_busy, "the encoding")

    nodes.stop(1)
    assert node.status().state == "stopped"
    assert not list(nodes.directory.glob("node-1/*taking*"))
    eventually(lambda: not {"encode", "state-job"} & {thread.name for thread in threading.enumerate()})
