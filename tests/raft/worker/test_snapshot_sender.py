"""The leader's side of InstallSnapshot, in its turns: pulls, repetitions, files kept open."""

from __future__ import annotations

from collections import deque

import pytest

from super_node.raft.core.messages import (
    AppendEntriesResponse,
    InstallSnapshot,
    InstallSnapshotResponse,
    RequestVote,
)
from super_node.raft.core.state import Role
from super_node.raft.storage.snapshots import SnapshotInfo, SnapshotStore
from super_node.raft.worker.snapshot_sender import FORGET_MS, REPEAT_MS, SnapshotSender
from tests.raft.worker.install_support import (
    CHUNK,
    CLUSTER,
    DIRECTORY,
    make_machine,
    memory_disk,
    write_snapshot,
)
from tests.raft.worker.runtime_support import leading


class Sending:
    """Node 1 leads, node 2 follows, and the log begins behind what node 3 needs: the test is node 3."""

    def __init__(self) -> None:
        self.bench = bench = leading()
        self.state = bench.state
        self.disk = memory_disk()
        self.store = SnapshotStore.open(DIRECTORY, CLUSTER, disk=self.disk)
        self.sender = bench.loop.parts.snapshot_sender = SnapshotSender(
            bench.state, self.store, bench.network
        )
        self.sender.chunk_bytes = CHUNK
        self.info = self.snapshot(20)
        self.state.log.floor = self.state.log.last_index + 1
        self.state.progress[3].become_probing(1)

    def snapshot(self, entries: int) -> SnapshotInfo:
        info = write_snapshot(self.store, make_machine(entries))
        self.store.prune()
        return info

    def chunks(self) -> list[InstallSnapshot]:
        return self.bench.network.take(InstallSnapshot, 3)

    def pull(self, wanted: int, *, index: int = 20, term: int = 1, peer: int = 3) -> list[InstallSnapshot]:
        self.bench.turn((peer, InstallSnapshotResponse(term, index, wanted)))
        return self.chunks()

    def pulled_to(self, offset: int) -> None:
        """Node 3 has all before that byte, and the next chunk is on its way."""
        self.bench.turn()
        assert offsets(self.chunks() + self.pull(offset))[:2] == [0, offset]

    def wait(self, ms: float, *, answering: bool) -> list[InstallSnapshot]:
        """answering: node 3 refuses each heartbeat, as one does that lacks the entry before it."""
        for _ in range(int(ms / 100)):
            self.bench.clock.now += 99
            self.bench.ack()
            if answering:
                refusal = AppendEntriesResponse(1, False, 0, self.state.round, self.state.log.floor - 1, 1)
                self.bench.turn((3, refusal), after_ms=0)
            self.bench.network.sent = [e for e in self.bench.network.sent if type(e[1]) is InstallSnapshot]
        return self.chunks()


def offsets(chunks: list[InstallSnapshot]) -> list[int]:
    return [chunk.offset for chunk in chunks]


@pytest.fixture
def sending() -> Sending:
    return Sending()


def test_each_chunk_is_sent_once_and_duplicates_do_not_multiply(sending: Sending) -> None:
    info, received = sending.info, b""
    sending.bench.turn()
    chunks = sending.chunks()
    while len(received) < info.bytes:
        chunk = chunks.pop(0)
        data = sending.disk.file(info.path)[len(received) :][:CHUNK]
        assert chunk == InstallSnapshot(1, 1, 20, 1, len(received), info.bytes, data)
        received += data
        chunks += sending.pull(len(received)) + sending.pull(len(received))
    assert sending.bench.network.take(InstallSnapshot) == [], "node 2 needs none"
    assert sending.sender.pinned_index() == 20
    sending.bench.ack(3)
    assert sending.sender.pinned_index() is None and sending.disk.open_files == []


def test_the_peer_is_believed_whichever_way_it_moves(sending: Sending) -> None:
    sending.pulled_to(4 * CHUNK + 100)  # it had this from before
    assert offsets(sending.pull(0)) == [0], "it has restarted"
    assert offsets(sending.pull(CHUNK)) == [CHUNK, 2 * CHUNK]


def transfer(sending: Sending, round_trip_ms: float, chunk_ms: float) -> tuple[float, float]:
    """Send 400 chunks over a link that needs chunk_ms for each.

    Return the time for all, and the longest time for which a heartbeat would have queued behind them."""
    sending.sender.chunk_bytes = size = sending.info.bytes // 400
    now = link_free_at = longest_queue_ms = 0.0
    replies: deque[tuple[float, int]] = deque()
    sending.sender.advance(now)
    while True:
        for chunk in sending.chunks():
            link_free_at = max(link_free_at, now) + chunk_ms
            replies.append((link_free_at + round_trip_ms, chunk.offset + len(chunk.data)))
        longest_queue_ms = max(longest_queue_ms, link_free_at - now)
        now, wanted = replies.popleft()
        if wanted >= 400 * size:
            return now, longest_queue_ms
        sending.sender.on_response(3, InstallSnapshotResponse(1, 20, wanted), now)


def test_a_distant_peer_needs_few_round_trips(sending: Sending) -> None:
    took_ms, _ = transfer(sending, round_trip_ms=200, chunk_ms=0.1)
    assert took_ms < 12 * 200


def test_a_slow_link_stays_busy_and_heartbeats_wait_only_a_few_round_trips(sending: Sending) -> None:
    took_ms, longest_queue_ms = transfer(sending, round_trip_ms=200, chunk_ms=20)
    assert took_ms < 1.1 * 400 * 20 and longest_queue_ms < 3 * 200


@pytest.mark.parametrize("stale", [{"index": 10}, {"term": 0}, {"peer": 2}], ids=str)
def test_answers_about_something_else_change_nothing(sending: Sending, stale: dict[str, int]) -> None:
    sending.pulled_to(4 * CHUNK)
    sending.pull(CHUNK, **stale)
    assert sending.bench.network.take(InstallSnapshot) == []
    assert offsets(sending.wait(REPEAT_MS, answering=True)) == [4 * CHUNK]


@pytest.mark.parametrize("wanted", [-1, 1 << 40])
def test_an_offset_that_is_not_there_is_dropped(
    sending: Sending, wanted: int, caplog: pytest.LogCaptureFixture
) -> None:
    sending.pulled_to(CHUNK)
    assert sending.pull(wanted) == []
    assert f"requests byte {wanted}" in caplog.text


def test_a_peer_that_takes_nothing_is_asked_slowly(sending: Sending) -> None:
    """A full disk there, or a load: it answers everything at once with 0. No circle at full speed."""
    sending.bench.turn()
    for _ in range(3):
        sending.chunks()
        assert sending.pull(0) == []
        assert sending.wait(REPEAT_MS - 100, answering=True) == []
        assert offsets(sending.wait(100, answering=True)) == [0]


def test_a_chunk_is_repeated_only_once_a_later_heartbeat_has_arrived(sending: Sending) -> None:
    """On a slow link copies would pile up; after a break the transfer goes on where it was."""
    sending.pulled_to(3 * CHUNK)
    assert sending.wait(5 * REPEAT_MS, answering=False) == []
    assert offsets(sending.wait(100, answering=True)) == [3 * CHUNK]


def test_a_peer_goes_on_with_its_snapshot_while_newer_ones_are_taken_and_pruned(sending: Sending) -> None:
    content = sending.disk.file(sending.info.path)
    sending.pulled_to(CHUNK)
    for entries in (30, 40, 50):
        sending.snapshot(entries)
    assert not sending.disk.exists(sending.info.path)
    chunk, _ = sending.pull(2 * CHUNK)
    assert (chunk.last_index, chunk.data) == (20, content[3 * CHUNK : 4 * CHUNK])
    assert sending.sender.pinned_index() == 20
    (chunk,) = sending.pull(0)
    assert (chunk.last_index, chunk.offset) == (50, 0), "who has to begin again gets the newest"
    assert sending.sender.pinned_index() == 50 and len(sending.disk.open_files) == 1
    sending.sender.close()
    assert sending.disk.open_files == []


def test_a_peer_that_loads_is_asked_whether_it_still_has_it(sending: Sending) -> None:
    """It may restart, find the file damaged, or its disk full at the very end."""
    total = sending.info.bytes
    sending.pulled_to(total)
    for _ in range(3):
        assert sending.pull(total) == []
        (chunk,) = sending.wait(REPEAT_MS, answering=True)
        assert (chunk.offset, chunk.data) == (total, b"")
    assert offsets(sending.pull(0)) == [0]


def test_a_silent_peer_pins_nothing_for_ever(sending: Sending) -> None:
    """A dead follower must not keep the leader's log from being compacted until the disk is full."""
    sending.pulled_to(CHUNK)
    sending.snapshot(30)
    sending.wait(FORGET_MS + 100, answering=False)
    assert sending.sender.pinned_index() is None and sending.disk.open_files == []
    (chunk,) = sending.wait(100, answering=True)
    assert (chunk.last_index, chunk.offset) == (30, 0)


def test_a_leader_deposed_in_the_same_turn_sends_nothing(sending: Sending) -> None:
    """Its chunks would bear the new term: whoever leads that would find two leaders in it."""
    sending.pulled_to(CHUNK)
    pull = InstallSnapshotResponse(2, 20, 2 * CHUNK)
    sending.bench.turn((2, RequestVote(2, 2, 99, 1, transfer=True)), (3, pull))
    assert (sending.state.role, sending.state.term) == (Role.FOLLOWER, 2)
    assert sending.chunks() == [] and sending.disk.open_files == []


def test_who_is_no_member_any_more_gets_nothing(sending: Sending) -> None:
    sending.pulled_to(CHUNK)
    del sending.state.progress[3]
    sending.sender.on_response(3, InstallSnapshotResponse(1, 20, 2 * CHUNK), sending.bench.clock.now)
    sending.sender.advance(sending.bench.clock.now)
    assert sending.chunks() == [] and sending.disk.open_files == []


def test_a_file_that_was_cut_is_sent_to_its_end_and_then_suspected(sending: Sending) -> None:
    sending.pulled_to(CHUNK)
    del sending.disk.names[sending.info.path].content[6 * CHUNK + 1 :]
    (chunk,) = sending.pull(6 * CHUNK)
    assert chunk.data[1:] == bytes(CHUNK - 1)
    assert not sending.sender.was_discarded
    sending.pull(0)
    assert sending.sender.was_discarded
