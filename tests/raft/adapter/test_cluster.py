"""What a user's program gets from three real nodes in this process."""

from __future__ import annotations

import asyncio
import logging
import random
import re
import shutil
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from typing import Any

import pytest

from super_node.raft import IndeterminateError, NotAppliedError, RaftNode, StorageError
from super_node.raft.application.sessions import Limits
from super_node.raft.machine.frozen import SMALL_BYTES
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, notes_with, read, write
from tests.support.certificates import Authority
from tests.support.loop import loop_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

QUICK_DIGESTS = {"digest_interval_s": 1}


def change(call: Callable[..., Future[None]], *arguments: Any) -> None:
    """Repeat a change that is idempotent, because a busy machine can cause an election at any time."""
    eventually(lambda: call(*arguments).exception() is None, "the change")


def write_until(nodes: Nodes, is_done: Callable[[], object]) -> None:
    """Keep writing, because only a state that has changed gets a new digest."""

    def write_and_check() -> object:
        nodes.leader().propose("more").exception()
        return is_done()

    eventually(write_and_check, "the comparison of digests")


def test_any_node_and_any_thread_writes_and_reads(nodes: Nodes) -> None:
    nodes.start_all()

    def write_then_read_elsewhere(number: int) -> int:
        place: int = write(nodes[number % 3 + 1], number)
        assert read(nodes[(number + 1) % 3 + 1])[place - 1] == number
        return place

    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(write_then_read_elsewhere, range(90))) == list(range(1, 91))


def test_futures_work_with_asyncio_and_as_completed(nodes: Nodes) -> None:
    node = nodes.start_alone()

    async def main() -> list[int]:
        cancelled = asyncio.wrap_future(node.propose("a", timeout=PATIENT_S))
        cancelled.cancel()
        assert await node.propose("b", timeout=PATIENT_S) == 2
        client = nodes.client()
        return await asyncio.gather(*(client.propose(n, timeout=PATIENT_S) for n in (1, 2)))

    assert asyncio.run(main()) == [3, 4]
    futures = [node.propose(number, timeout=PATIENT_S) for number in range(3)]
    assert sorted(future.result() for future in as_completed(futures)) == [5, 6, 7]


def test_a_deposed_leader_gets_its_own_writes_applied_once(nodes: Nodes) -> None:
    """The leader pauses in its first command, while its log has more."""
    resumed = threading.Event()

    class Pausing(Notes):
        def apply(self, command: Any) -> Any:
            if self is machines[leader.node_id]:
                resumed.wait()
            return super().apply(command)

    machines = {node_id: Pausing() for node_id in (1, 2, 3)}
    nodes.start_all(iter(machines.values()).__next__)
    leader = nodes.leader()
    other = nodes.follower()
    futures: list[Future[Any]] = []
    try:
        # On the worker, so that one iteration takes all of them.
        loop_of(leader).post(
            lambda _now: futures.extend(leader.propose(n, timeout=PATIENT_S) for n in range(500))
        )
        eventually(lambda: other.status().leader_id not in (None, leader.node_id), "another leader")
    finally:
        resumed.set()
    eventually(lambda: len(futures) == 500, "the proposals")
    assert sorted(future.result() for future in futures) == list(range(1, 501))
    assert sorted(read(other)) == list(range(500))


def test_writes_in_flight_survive_transfers_and_the_leaders_stop(nodes: Nodes) -> None:
    nodes.start_all()
    futures: dict[str, Future[Any]] = {}
    for round_number in range(4):
        for node in nodes.running.values():
            for number in range(200):
                command = f"{round_number} {node.node_id} {number}"
                futures[command] = node.propose(command, timeout=PATIENT_S)
        if round_number < 3:
            change(nodes[1].transfer_leadership)
    stopped = nodes.leader().node_id
    nodes.stop(stopped)

    errors = {command: future.exception() for command, future in futures.items()}
    applied = Counter(read(nodes.leader()))
    for command, error in errors.items():
        assert error is None or command.split()[1] == str(stopped)
        allowed = {type(None): [1], NotAppliedError: [0], IndeterminateError: [0, 1]}[type(error)]
        assert applied[command] in allowed


def test_futures_end_without_a_majority_and_at_stop(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.raft.node.DRAIN_S", 0.05)
    node = nodes.start(1)
    for future in (node.propose("a", timeout=0.1), node.query(None, timeout=0.1)):
        assert isinstance(future.exception(PATIENT_S), NotAppliedError)

    pending = node.propose("b", timeout=PATIENT_S)
    nodes.stop(1)
    for future in (pending, node.propose("c")):
        assert isinstance(future.exception(0), NotAppliedError)
    nodes.start_all()
    assert read(nodes[1]) == []


def test_a_write_in_the_log_of_a_leader_without_a_majority_is_indeterminate(nodes: Nodes) -> None:
    def is_indeterminate() -> bool:
        """On a busy machine, the leader may step down before it gets the write."""
        nodes.stop(*nodes.running)
        nodes.start_all()
        leader = nodes.leader()
        nodes.stop(nodes.follower().node_id)
        return isinstance(leader.propose("a", timeout=0.3).exception(), IndeterminateError)

    nodes.size = 2
    eventually(is_indeterminate, "an indeterminate write")


def test_a_node_that_was_down_gets_a_snapshot(nodes: Nodes) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 10}
    nodes.start_all()
    absent = nodes.follower()
    nodes.stop(absent.node_id)

    def write_and_check() -> bool:
        write(nodes.leader(), b"x" * 10_000)
        return all(node.status().first_log_index > last_index + 1 for node in nodes.running.values())

    last_index = loop_of(absent).core.state.log.last_index
    eventually(write_and_check, "compaction")
    faulty = nodes.start(absent.node_id, notes_with(restore=lambda _state: 1 / 0))
    assert faulty.wait(PATIENT_S) and faulty.exit_code == 1
    assert "restore()" in str(faulty.propose("lost").exception(0))
    nodes.stop(absent.node_id)
    assert read(nodes.start(absent.node_id)) == read(nodes.leader())


def test_members_are_added_replaced_and_removed(nodes: Nodes) -> None:
    nodes.start_all()
    write(nodes[1], "a")
    change(nodes[1].add_member, 4, "127.0.0.1", nodes.ports[4])
    nodes.size = 4
    assert read(nodes.start(4)) == ["a"]
    eventually(lambda: nodes[1].status().voters == (1, 2, 3, 4), "the promotion")

    nodes.stop(2)
    shutil.rmtree(nodes.directory / "node-2")
    empty = nodes.start(2)
    eventually(lambda: "remove_member(2)" in empty.status().refusal, "the advice")
    eventually(lambda: nodes[1].remove_member(2).exception() is None or 2 not in nodes[1].status().voters)
    change(nodes[1].add_member, 2, "127.0.0.1", nodes.ports[2])
    assert write(empty, "b") == 2
    eventually(lambda: nodes[1].status().voters == (1, 2, 3, 4), "the promotion")

    with pytest.raises(NotAppliedError, match="node 9 is not a member"):
        nodes.leader().remove_member(9).result()


def test_the_hook_follows_the_leadership(nodes: Nodes) -> None:
    calls: dict[int, list[bool]] = {1: [], 2: [], 3: []}
    for node_id, received in calls.items():
        nodes.start(node_id, on_leadership=received.append)
    for node_id, received in calls.items():
        change(nodes[1].transfer_leadership, node_id)
        change(nodes[1].transfer_leadership, node_id)  # that node leads already
        eventually(lambda received=received: received, "the hook")

    nodes.stop(1, 2, 3)
    for received in calls.values():
        assert received == [True, False] * (len(received) // 2)


class Gambling(Notes):
    """Stores a random number with each command."""

    padding = 0

    def apply(self, command: Any) -> Any:
        self.notes.append([command, random.random(), bytes(self.padding)])


@pytest.mark.parametrize(
    ("size", "padding"),
    [(3, 0), (3, SMALL_BYTES), (2, 0)],
    ids=["on the worker", "in a child", "two voters"],
)
def test_differing_nodes_stop_and_name_a_way_back(
    nodes: Nodes, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, size: int, padding: int
) -> None:
    class Corrected(Notes):
        def apply(self, command: Any) -> Any:
            match command:
                case ["load", state]:
                    self.restore(state)
                case _:
                    self.notes.append([command, 0.5, b""])

    monkeypatch.setattr(Gambling, "padding", padding)
    nodes.size = size
    nodes.sections["raft"] = QUICK_DIGESTS
    nodes.start_all(Gambling)
    write(nodes[1], "acknowledged")
    for node in nodes.running.values():
        assert node.wait(PATIENT_S) and node.exit_code == 1
        assert isinstance(node.query(None).exception(), NotAppliedError)
    nodes.stop(*nodes.running)
    with pytest.raises(StorageError, match=r"no majority agrees.*random number.*super-raft backup"):
        nodes.start(1)

    ends = re.findall(r"node (\d) ends with term (\d+), index (\d+)", caplog.text)
    chosen = max((int(term), int(index), int(node_id)) for node_id, term, index in ends)[2]
    rescued = Corrected()
    RaftNode(chosen, settings=nodes.settings(), machine=rescued).replay()
    for directory in list(nodes.directory.glob("node-*")):
        directory.rename(nodes.directory / f"old-{directory.name}")
    nodes.start_all(Corrected)
    write(nodes[1], ["load", rescued.snapshot()])
    assert [note[0] for note in read(nodes[2])] == ["acknowledged"]


def test_two_differing_nodes_wait_for_the_third(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    nodes.sections["raft"] = QUICK_DIGESTS | {"ping_interval_ms": 100}
    nodes.start(1)
    nodes.start(2, Gambling())
    nodes.start(3)
    eventually(
        lambda: all(node.status().last_digest_index for node in nodes.running.values()), "a comparison"
    )
    nodes.stop(3)
    write(nodes[1], "a")
    eventually(lambda: caplog.text.count("serves no reads or writes") >= 2, "both nodes' errors")
    for node in nodes.running.values():
        for call in (node.query, node.propose):
            with pytest.raises(NotAppliedError, match="states differ"):
                call("b", timeout=0.1).result()
    eventually(lambda: "must decide" in str(nodes[1].remove_member(3).exception()), "the refusal")

    nodes.stop(1, 2)
    nodes.start(1)
    nodes.start(2, Gambling())
    nodes.leader()
    for node in nodes.running.values():
        with pytest.raises(NotAppliedError, match="states differ"):
            node.query("b", timeout=0.1).result()

    nodes.start(3)
    assert read(nodes[1]) == ["a"]
    assert nodes[2].wait(PATIENT_S)


def test_a_restarted_node_is_compared_in_an_idle_cluster(nodes: Nodes) -> None:
    nodes.sections["raft"] = QUICK_DIGESTS | {"ping_interval_ms": 100}
    nodes.start_all()
    write(nodes[1], "a")
    index = loop_of(nodes.leader()).core.state.log.last_index
    eventually(lambda: all(node.status().last_digest_index > index for node in nodes.running.values()))
    node_id = nodes.follower().node_id
    nodes.stop(node_id)
    assert nodes.start(node_id, Gambling()).wait(PATIENT_S)


def test_a_snapshot_from_the_leader_keeps_a_shared_object(nodes: Nodes) -> None:
    class Sharing(Notes):
        def apply(self, command: Any) -> Any:
            if not self.notes:
                self.notes = [[]] * 2
            self.notes[0].append(len(command))

    nodes.sections["storage"] = {"snapshot_every_entries": 5}
    nodes.start_all(Sharing)
    nodes.stop(3)
    missed = loop_of(nodes.leader()).core.state.log.last_index + 2

    def is_compacted() -> bool:
        write(nodes[1], bytes(30_000))
        return all(loop_of(node).core.state.log.first_index > missed for node in nodes.running.values())

    eventually(is_compacted, "the compaction")
    read(nodes.start(3, Sharing()))
    write(nodes[3], "a")
    first, second = read(nodes[3])
    assert first == second and first[-1] == 1


def test_a_node_that_differs_from_the_majority_stops(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    nodes.sections["raft"] = QUICK_DIGESTS
    nodes.start(1)
    nodes.start(2)
    diverging = nodes.start(3, notes_with(apply=lambda _command: None))
    write_until(nodes, lambda: diverging.wait(0))
    assert "node 3 has diverged: at index" in caplog.text
    assert isinstance(diverging.query(None).exception(0), NotAppliedError)
    nodes.stop(3)
    assert write(nodes[1], "a")
    with pytest.raises(StorageError, match="has diverged"):
        nodes.start(3)


def test_the_only_surviving_node_provides_all_its_data(nodes: Nodes) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 7}
    with pytest.raises(StorageError, match="no such data directory"):
        RaftNode(1, settings=nodes.settings(), machine=Notes()).replay()
    nodes.start_all()
    for number in range(30):
        write(nodes[1], number)
    read(nodes[1])
    nodes.stop(1, 2, 3)

    rescued = Notes()
    RaftNode(1, settings=nodes.settings(), machine=rescued).replay()
    assert rescued.notes == list(range(30))
    nodes.start_all()
    assert read(nodes[1]) == list(range(30))


def test_equal_states_are_not_reported(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    """The order of the state's keys, the results and the texts of exceptions all differ between the nodes."""

    class Shuffling(Notes):
        def apply(self, command: Any) -> Any:
            if command == "raise":
                raise ValueError(id(self))
            return time.monotonic_ns()

        def snapshot(self) -> Any:
            return dict.fromkeys(random.sample(range(100), 100))

    nodes.sections["raft"] = QUICK_DIGESTS
    nodes.start_all(Shuffling)
    nodes[1].propose("raise", timeout=PATIENT_S).exception()
    index = loop_of(nodes[1]).core.state.log.last_index
    write_until(
        nodes, lambda: all(node.status().last_digest_index > index for node in nodes.running.values())
    )
    assert "differ" not in caplog.text


def test_writes_continue_after_their_session_has_expired(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.raft.machine.machine.SESSION_LIMITS", Limits(idle_ms=0))
    node = nodes.start_alone()
    assert [write(node, number) for number in range(5)] == [1, 2, 3, 4, 5]
    assert loop_of(node).machine.sessions.tombstones


def test_a_call_does_not_make_housekeeping_due(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    wakes: list[object] = []
    monkeypatch.setattr("super_node.raft.worker.access.NodeAccess.wake", lambda raft: wakes.append(raft))
    node = nodes.start_alone()
    assert write(node, 0) == 1 and not wakes


def test_many_large_results_all_arrive(nodes: Nodes) -> None:
    nodes.start_all(lambda: notes_with(apply=bytes))
    follower = nodes.follower()
    futures = [follower.propose(100_000, timeout=PATIENT_S) for _ in range(300)]
    assert {len(future.result()) for future in futures} == {100_000}
    with pytest.raises(IndeterminateError, match="was applied"):
        write(follower, 9 << 20)


def test_slow_commands_get_entries_of_their_own(nodes: Nodes) -> None:
    node = nodes.start_alone(notes_with(apply=time.sleep))
    futures = [node.propose(0.02, timeout=PATIENT_S) for _ in range(20)]
    assert [future.result() for future in futures] == [None] * 20
    assert loop_of(node).core.state.log.last_index > 20


def test_nodes_use_tls_and_watch_their_certificates(
    nodes: Nodes, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level(logging.INFO)
    certs = nodes.directory / "certs"
    authority = Authority(certs, "super-node")
    for node_id in (1, 2, 3):
        authority.node(node_id)
    files = {"cert": f"{certs}/node-{{id}}.pem", "key": f"{certs}/node-{{id}}.key", "ca": f"{certs}/ca.pem"}
    nodes.sections["security"] = {"tls": files}
    nodes.start_all()
    write(nodes[2], "a")
    assert read(nodes[1]) == ["a"]

    for file in certs.glob("node-1.*"):
        file.unlink()
    authority.node(1)
    monkeypatch.setattr("super_node.raft.adapter.services.EXPIRES_SOON_S", float("inf"))
    eventually(lambda: "the changed certificate is in use" in caplog.text, "the renewal")
    eventually(lambda: "node-1.pem: expires in" in caplog.text, "the warning")

    nodes.stop(3)
    del nodes.sections["security"]
    nodes.start(3)
    eventually(lambda: "node 3 connects without TLS" in caplog.text, "the refusal")
