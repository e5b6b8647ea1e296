"""A large state is encoded, hashed and verified in a child, whose failures lose nothing."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from super_node.raft import NotAppliedError, RaftNode, StorageError
from super_node.raft.machine.frozen import SMALL_BYTES, FrozenMachine
from super_node.raft.values import plain_state
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, notes_with, read, write
from tests.support.loop import loop_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

LARGE = b"x" * SMALL_BYTES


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


def test_the_nodes_process_never_encodes_a_large_state(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    sizes = []  # a child appends to its own copy

    def encode(state: object, name: str, original: Any = plain_state.encode) -> bytes:
        encoded: bytes = original(state, name)
        sizes.append(len(encoded))
        return encoded

    monkeypatch.setattr(plain_state, "encode", encode)
    nodes.sections["raft"] = {"digest_interval_s": 1}
    node_id = leave_behind(nodes)
    node = nodes.start(node_id)
    assert read(node) == read(nodes.leader())

    index = node.status().commit_index
    eventually(lambda: write(node, "more") and node.status().last_digest_index > index, "a digest")
    nodes.stop(node_id)
    assert read(nodes.start(node_id)) == read(nodes.leader())
    assert max(sizes) < SMALL_BYTES


@pytest.mark.parametrize("odd_state", ["the same bytes", "another order", "another value"])
def test_large_states_are_compared_by_their_bytes_and_then_by_their_digests(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, odd_state: str
) -> None:
    def with_pairs(pairs: dict[str, int]) -> Notes:
        return notes_with(snapshot=lambda: [LARGE, pairs], restore=lambda _state: None)

    if odd_state == "the same bytes":
        monkeypatch.setattr(FrozenMachine, "digest", lambda _machine: time.sleep(600))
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


def test_an_unsupported_value_is_named_and_the_node_continues(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    class Careless(Notes):
        def apply(self, command: Any) -> Any:
            return super().apply({command})

    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    node = nodes.start_alone(Careless())
    write(node, LARGE)
    eventually(lambda: "snapshot()[0] is of type set" in caplog.text, "the warning")
    assert write(node, "more") == 2
    assert not list(nodes.directory.glob("node-1/snapshot*"))


@pytest.mark.parametrize("child", ["works", "is killed", "cannot be forked"])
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

    if child != "works":
        fork = fork_and_kill if child == "is killed" else fail_to_fork
        monkeypatch.setattr(os, "fork", fork)
    with pytest.raises(StorageError, match="returns another state"):
        nodes.start_alone(notes_with(restore=lambda _state: None))
    assert read(nodes.start_alone())[0] == LARGE


def test_a_state_that_is_being_verified_is_not_used(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def has_state(machine: FrozenMachine, encoded: bytes, original: Any = FrozenMachine.has_state) -> bool:
        (tmp_path / "begun").touch()
        eventually((tmp_path / "may end").exists)
        return bool(original(machine, encoded))

    class Forgetful(Notes):
        def restore(self, state: Any) -> None:
            self.notes = state[1:]
            self.restored = len(self.notes)

    monkeypatch.setattr(FrozenMachine, "has_state", has_state)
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
