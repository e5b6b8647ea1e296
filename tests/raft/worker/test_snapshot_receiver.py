"""The follower's side of InstallSnapshot: what is taken, what is refused, and that nothing wedges it."""

from __future__ import annotations

import errno
import threading
import tracemalloc
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from super_node.raft.core.configuration import ConfigurationFormatError
from super_node.raft.core.messages import InstallSnapshot, InstallSnapshotResponse
from super_node.raft.core.state import Role
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.errors import SnapshotFormatError, StorageError
from super_node.raft.worker.snapshot_receiver import DISK_FULL_PAUSE_MS, MAX_PAUSE_MS, REFUSED_PAUSE_MS
from tests.raft.storage.memory_disk import PowerLoss
from tests.raft.tiny import TinyMachine
from tests.raft.worker.install_support import (
    CHUNK,
    DIRECTORY,
    Follower,
    Source,
    check_installed,
    install,
    make_machine,
)
from tests.raft.worker.runtime_support import Bench
from tests.support.examples import all_in_ci


class Gate:
    """Holds the loader until it is opened."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.open = threading.Event()
        self.loads = 0
        original = TinyMachine.load

        def load(*args: Any) -> TinyMachine:
            self.loads += 1
            assert self.open.wait(20)
            return original(*args)

        monkeypatch.setattr(TinyMachine, "load", load)


@pytest.fixture
def gate(monkeypatch: pytest.MonkeyPatch) -> Gate:
    return Gate(monkeypatch)


def leftovers(follower: Follower) -> list[str]:
    return [name for name in follower.disk.listdir(follower.directory) if name.endswith(".tmp")]


# --- the plain way


def test_a_snapshot_is_received_loaded_and_put_in_place(tmp_path: Path) -> None:
    follower, source = Follower(Disk(), tmp_path), Source(30)
    assert follower.feed(source, end=5 * CHUNK) == 5 * CHUNK
    assert not follower.install() and not follower.receiver.loading
    assert follower.feed(source, 5 * CHUNK) == source.info.bytes
    assert follower.receiver.loading
    follower.wait_for_loader()
    assert follower.network.wakes == 1
    assert follower.store.latest() is None, "not before the machine is loaded"
    assert follower.install()
    assert not follower.install() and not follower.receiver.loading
    assert follower.configuration == source.info.configuration
    assert (tmp_path / source.info.path.name).read_bytes() == source.data
    check_installed(follower, source)


def test_a_chunk_is_taken_only_once_its_term_is_on_disk(tmp_path: Path) -> None:
    """Else a crash could leave a snapshot of a term that the node has not stored: it would not start."""
    bench, source = Bench(directory=tmp_path), Source(20)
    for wanted in ([], [CHUNK]):
        assert not list(tmp_path.glob("*.incoming.tmp"))
        bench.turn((2, source.chunk(0)))
        assert [answer.wanted for answer in bench.network.take(InstallSnapshotResponse)] == wanted
    bench.loop.parts.snapshot_receiver.close()


def test_the_file_is_not_held_in_memory(tmp_path: Path) -> None:
    source = Source(1600, cut=(200_000,))
    assert source.info.bytes > 9_000_000
    follower = Follower(Disk(), tmp_path)
    tracemalloc.start()
    try:
        end = source.info.bytes - 1
        for offset in range(0, end, 256 << 10):
            follower.wanted(2, source.chunk(offset, min(256 << 10, end - offset)))
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()
    follower.receiver.close()


def test_snapshots_received_one_after_another_do_not_fill_the_disk() -> None:
    follower = Follower()
    for entries in (10, 20, 30, 40):
        install(follower, Source(entries))
    names = sorted(follower.disk.listdir(follower.directory))
    assert names == [Source(30).info.path.name, Source(40).info.path.name]


# --- what comes twice, in the wrong place, or from somebody else


def test_a_duplicate_snapshot_does_not_disable_the_follower(gate: Gate) -> None:
    """Every chunk twice, the whole of it again while it loads, then on."""
    follower, source = Follower(), Source(20)
    for offset in range(0, source.info.bytes, CHUNK):
        for _ in range(2):
            expected = min(offset + CHUNK, source.info.bytes)
            assert follower.wanted(2, source.chunk(offset)) == expected
    for _ in range(2):
        assert follower.feed(source) == source.info.bytes
    gate.open.set()
    assert follower.install()
    assert gate.loads == 1
    newer = Source(30)
    install(follower, newer)
    assert follower.machine.digest() == newer.machine.digest()
    assert leftovers(follower) == []


def test_chunks_in_the_wrong_place_are_dropped_and_answered_with_what_is_wanted() -> None:
    follower, source = Follower(), Source(20)
    assert follower.wanted(2, source.chunk(CHUNK)) == 0
    assert leftovers(follower) == []
    assert follower.wanted(2, source.chunk(0)) == CHUNK
    assert follower.wanted(2, source.chunk(2 * CHUNK)) == CHUNK
    assert follower.wanted(2, source.chunk(CHUNK - 10, 20)) == CHUNK + 10
    assert follower.wanted(2, source.chunk(0)) == CHUNK + 10
    assert follower.wanted(2, source.chunk(source.info.bytes)) == CHUNK + 10, "the empty one asks"
    assert follower.feed(source, CHUNK + 10) == source.info.bytes
    assert follower.install()
    check_installed(follower, source)


@pytest.mark.parametrize("change", [{"offset": -5}, {"total": 0}, {"total": -1}])
def test_nonsense_is_not_taken(change: dict[str, int]) -> None:
    follower, source = Follower(), Source(20)
    good = source.chunk(0)
    fields = {name: getattr(good, name) for name in good.__struct_fields__}
    assert follower.wanted(2, InstallSnapshot(**{**fields, **change})) == 0
    install(follower, source)


def test_the_same_leader_resumes_in_a_later_term() -> None:
    follower, source = Follower(), Source(30)
    follower.feed(source, end=4 * CHUNK)
    assert follower.wanted(2, source.chunk(0, term=9)) == 4 * CHUNK
    assert follower.wanted(2, source.chunk(4 * CHUNK, term=9)) == 5 * CHUNK
    assert follower.feed(source, 5 * CHUNK) == source.info.bytes
    assert follower.install()
    check_installed(follower, source)


@pytest.mark.parametrize(
    ("leader", "cut"),
    [(3, (1000,)), (3, (7000, 1000, 4000)), (2, (1000,))],
    ids=["other size", "same size", "taken anew"],
)
def test_two_files_are_never_mixed(
    leader: int, cut: tuple[int, ...], caplog: pytest.LogCaptureFixture
) -> None:
    """Snapshots of one entry are not equal byte by byte: the second begins at 0."""
    follower, first = Follower(), Source(30, cut=(1000, 7000, 4000))
    second = Source(30, leader=leader, cut=cut)
    assert first.data != second.data
    assert (first.info.bytes == second.info.bytes) == (len(cut) > 1)
    follower.feed(first, end=4 * CHUNK)
    assert follower.wanted(leader, second.chunk(4 * CHUNK)) == 0
    assert follower.wanted(2, first.chunk(0)) == 4 * CHUNK, "it may yet go on"
    assert follower.wanted(leader, second.chunk(0)) == CHUNK
    assert follower.feed(second, CHUNK) == second.info.bytes
    assert follower.install()
    assert "refused" not in caplog.text
    check_installed(follower, second)


@pytest.mark.parametrize("entries", [20, 40])
@pytest.mark.parametrize("leader", [2, 3])
def test_the_beginning_of_another_snapshot_replaces_the_unfinished_one(entries: int, leader: int) -> None:
    """Of an older entry as well: the leader that sends it may have no newer one, and would wait for ever."""
    follower, first, second = Follower(), Source(30), Source(entries, leader=leader)
    follower.feed(first, end=4 * CHUNK)
    assert follower.wanted(leader, second.chunk(4 * CHUNK)) == 0
    assert follower.wanted(2, first.chunk(0)) == 4 * CHUNK, "not before its beginning comes"
    install(follower, second)
    check_installed(follower, second)


def test_while_it_loads_what_it_covers_is_whole_and_a_newer_one_has_to_wait(gate: Gate) -> None:
    follower, source = Follower(), Source(30)
    older, other, newer = Source(20, leader=3), Source(30, leader=3, cut=(1000,)), Source(40)
    follower.feed(source)
    assert follower.wanted(2, source.chunk(0)) == source.info.bytes
    assert follower.wanted(2, source.chunk(source.info.bytes)) == source.info.bytes
    assert follower.wanted(3, other.chunk(0)) == other.info.bytes
    assert follower.wanted(3, older.chunk(0)) == older.info.bytes
    assert follower.wanted(2, newer.chunk(0)) == 0
    follower.receiver.advance(0.0)
    assert follower.receiver.loading
    gate.open.set()
    follower.wait_for_loader()
    assert follower.wanted(2, newer.chunk(0)) == 0, "the load is not taken yet"
    assert follower.install()
    check_installed(follower, source)
    install(follower, newer)
    assert follower.machine.digest() == newer.machine.digest()


# --- what is not sound


def test_a_refused_snapshot_leaves_nothing_that_the_next_attempt_meets(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Wherever a byte is wrong; the leader's next attempt, or another leader's, begins at 0."""
    source = Source(6)
    good = source.data
    for at in range(0, len(good), 1789):
        follower = Follower()
        source.data = good[:at] + bytes([good[at] ^ 4]) + good[at + 1 :]
        follower.feed(source)
        assert not follower.install()
        assert follower.wanted(2, source.chunk(len(good))) == 0
        assert follower.disk.listdir(DIRECTORY) == []
        source.data = good
        assert follower.wanted(2, source.chunk(0), REFUSED_PAUSE_MS - 1) == 0
        install(follower, source, now=REFUSED_PAUSE_MS)
        check_installed(follower, source)
    assert "Node 2 sent it" in caplog.text


@pytest.mark.parametrize("change", [-100, -1, 1, 100])
def test_a_wrong_total_does_not_wedge(change: int) -> None:
    """The file ends before or after it was said to end: neither side may wait for ever."""
    follower, source = Follower(), Source(6)
    total = source.info.bytes + change
    assert follower.wanted(2, InstallSnapshot(5, 2, 6, 1, 0, total, source.data + bytes(100))) == total
    assert not follower.install()
    assert follower.wanted(2, InstallSnapshot(5, 2, 6, 1, total, total, b"")) == 0
    assert leftovers(follower) == []
    install(follower, source, now=REFUSED_PAUSE_MS)


def test_a_leader_whose_file_is_damaged_is_asked_ever_more_rarely() -> None:
    follower, source = Follower(), Source(6)
    good, source.data = source.data, source.data[:-1] + b"x"
    now, pauses = 0.0, []
    for _ in range(9):
        follower.feed(source, now=now)
        assert not follower.install(now)
        began = now
        while follower.wanted(2, source.chunk(0), now) == 0:
            now += 500
        pauses.append(now - began)
    assert pauses[:4] == [1000, 2000, 4000, 8000]
    assert pauses[-1] == MAX_PAUSE_MS
    source.data = good
    install(follower, source, now)


@pytest.mark.parametrize("broken", ["machine", "index", "configuration"])
def test_what_is_no_machine_stops_the_node_but_is_never_put_in_place(broken: str) -> None:
    """A file that no start could load. The disk still holds what it held."""
    follower, before = Follower(), Source(20)
    install(follower, before)
    pieces = [b"rubbish"] if broken == "machine" else make_machine(29 if broken == "index" else 30).dump()
    follower.feed_pieces(30, pieces, b"rubbish" if broken == "configuration" else None)
    with pytest.raises(ConfigurationFormatError if broken == "configuration" else SnapshotFormatError):
        follower.install()
    assert follower.network.wakes == 2
    check_installed(follower, before)
    install(follower, Source(30))


# --- the disk


@pytest.mark.parametrize("skip", [0, 1, 5, 9])
def test_a_full_disk_is_waited_for(skip: int, caplog: pytest.LogCaptureFixture) -> None:
    follower, source = Follower(), Source(30)
    fault = follower.disk.fail("pwrite", errno.ENOSPC, name="snapshot-", skip=skip)
    now = 0.0
    for attempt in range(3):
        wanted = [
            follower.wanted(2, source.chunk(offset), now) for offset in range(0, source.info.bytes, CHUNK)
        ]
        fault_at = 0 if attempt else skip
        assert wanted[fault_at:] == [0] * (len(wanted) - fault_at)
        assert leftovers(follower) == [], "the log needs the space"
        assert follower.disk.open_files == []
        assert follower.wanted(2, source.chunk(0), now + DISK_FULL_PAUSE_MS - 1) == 0
        now += DISK_FULL_PAUSE_MS
    assert caplog.text.count("free some space on this disk") == 1
    follower.disk.faults.remove(fault)
    assert follower.wanted(2, source.chunk(0), now - 1) == 0, "the space that there is now is left to the log"
    install(follower, source, now)
    check_installed(follower, source)


@pytest.mark.parametrize("call", ["create", "fsync", "rename"])
def test_a_disk_that_is_full_at_the_beginning_or_the_very_end(call: str) -> None:
    follower, source = Follower(), Source(30)
    follower.disk.fail(call, errno.ENOSPC, name="snapshot-", times=1)
    follower.feed(source)
    assert not follower.install()
    assert follower.wanted(2, source.chunk(source.info.bytes)) == 0
    assert leftovers(follower) == []
    install(follower, source, DISK_FULL_PAUSE_MS)
    check_installed(follower, source)


@pytest.mark.parametrize("call", ["create", "pwrite", "fsync", "rename", "fsync_dir", "pread"])
def test_a_failing_disk_is_fatal(call: str) -> None:
    follower, source = Follower(), Source(30)
    follower.disk.fail(call, errno.EIO, name="" if call == "fsync_dir" else "snapshot-")

    def attempt() -> None:
        follower.feed(source)
        follower.install()

    with pytest.raises(StorageError):
        attempt()


def test_a_power_loss_at_every_operation_leaves_what_can_be_started() -> None:
    """Before, or after; and the install then goes through."""
    before, source = Source(5), Source(9)
    for point in range(60):
        follower = Follower()
        install(follower, before)
        follower.disk.power_fails_at = len(follower.disk.calls) + point
        finished = False
        try:
            follower.feed(source)
            finished = follower.install()
        except PowerLoss:
            follower.wait_for_loader()
        digests = {before.machine.digest(), source.machine.digest()}
        for after in follower.disk.power_loss_choices(seed=point, limit=all_in_ci(8)):
            again = Follower(after)
            assert again.machine.digest() in (digests if not finished else {source.machine.digest()})
            assert leftovers(again) == []
            if again.state.commit_index < 9:
                install(again, source)
            assert again.machine.digest() == source.machine.digest()
        if finished:
            return
    pytest.fail("it was never finished")


# --- given up


@pytest.mark.parametrize("loading", [False, True])
@pytest.mark.parametrize("why", [{"role": Role.LEADER}, {"commit_index": 30}], ids=["leads", "overtaken"])
def test_what_is_of_no_use_any_more_is_gone_and_the_next_one_comes(
    loading: bool, why: dict[str, object], gate: Gate
) -> None:
    follower, source = Follower(), Source(40)
    follower.feed(Source(30), end=None if loading else 4 * CHUNK)
    vars(follower.state).update(why)
    follower.receiver.advance(0.0)
    assert leftovers(follower) == [] and not follower.receiver.loading
    gate.open.set()
    assert not follower.install()
    assert follower.network.wakes == 0 and follower.disk.open_files == []
    follower.state.role = Role.FOLLOWER
    install(follower, source)
    check_installed(follower, source)


def test_close_waits_for_the_thread_which_ends_with_the_next_piece(monkeypatch: pytest.MonkeyPatch) -> None:
    follower, source = Follower(), Source(30, cut=(1000,))
    reading, closing, pieces = threading.Event(), threading.Event(), 0

    def load(chunks: Iterator[bytes]) -> object:
        nonlocal pieces
        for _ in chunks:
            pieces += 1
            reading.set()
            assert closing.wait(20)
        return source.machine

    monkeypatch.setattr(TinyMachine, "load", load)
    follower.feed(source)
    assert reading.wait(20)
    threading.Timer(0.05, closing.set).start()
    follower.receiver.close()
    assert closing.is_set() and pieces == 1
    follower.receiver.close()
    assert follower.disk.open_files == []
