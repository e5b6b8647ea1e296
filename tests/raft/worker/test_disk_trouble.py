"""The watch over a disk that hangs: what it takes for one, what it does not, and who owns the router then."""

from __future__ import annotations

import os
import threading
import time
from pathlib import Path

import pytest

from super_node.raft.storage.disk import Disk, DiskCall, reserve_file
from super_node.raft.storage.errors import HungDiskError
from super_node.raft.worker.disk_trouble import CHECK_MS, HANG_MS, DiskWatch
from tests.raft.storage.storage_helpers import make_disk, make_entries, open_store
from tests.support.waiting import eventually

LIMIT, STEP = HANG_MS, CHECK_MS
CHECKS_PER_LIMIT = int(LIMIT / STEP)


class Watched:
    """A watch that looks at every step of a clock that the test moves."""

    def __init__(self) -> None:
        self.now = 5000.0
        self.calls: dict[int, DiskCall] = {}
        self.turn = self.now
        self.watch = DiskWatch(self.calls)
        self.watch.check(self.now, 1, self.turn)

    def begin(self, thread: int = 1) -> None:
        self.calls[thread] = ["fdatasync", Path("/data/log"), self.now / 1000]

    def look(self, steps: int = 1, step_ms: float = STEP) -> str | None:
        found = None
        for _ in range(steps):
            self.now += step_ms
            found = found or self.watch.check(self.now, 1, self.turn)
        return found


def test_one_call_that_does_not_return_is_told_in_time_with_its_file() -> None:
    watched = Watched()
    watched.begin()
    began = watched.now
    found = None
    while found is None:
        found = watched.look()
    assert "/data/log: fdatasync has not returned for 30." in found
    assert LIMIT <= watched.now - began + 1e-6 <= LIMIT + STEP + 2e-6


@pytest.mark.parametrize("share", [0.0, 0.5, 0.99])
def test_a_call_that_begins_between_the_rare_looks_of_an_idle_node_is_found_as_soon(share: float) -> None:
    watched = Watched()
    pause_ms = watched.watch.sleep_ms
    assert pause_ms > 2 * STEP
    began = watched.turn = watched.now = watched.now + share * pause_ms
    watched.begin()
    found = watched.look(step_ms=(1 - share) * pause_ms)
    while found is None:
        found = watched.look(step_ms=watched.watch.sleep_ms)
    assert LIMIT <= watched.now - began + 1e-6 <= LIMIT + STEP + 2e-6


def test_many_slow_calls_are_no_hanging_one() -> None:
    watched = Watched()
    for _ in range(1, 20):
        watched.begin()
        watched.turn = watched.now
        assert watched.look(CHECKS_PER_LIMIT - 2) is None


def test_a_pause_of_the_process_is_not_the_disks_fault() -> None:
    watched = Watched()
    watched.begin()
    assert watched.look(1, step_ms=60_000) is None
    assert watched.look(2) is None, "the call may end now"
    assert watched.look(CHECKS_PER_LIMIT) is not None, "it does not"


def test_a_call_that_has_just_returned_is_forgiven() -> None:
    watched = Watched()
    watched.begin()
    assert watched.look(CHECKS_PER_LIMIT - 1) is None
    del watched.calls[1]
    assert watched.look(CHECKS_PER_LIMIT) is None


def test_any_thread_counts() -> None:
    """The segment preparer's calls, too: the worker will wait for it."""
    watched = Watched()
    for step in range(2 * CHECKS_PER_LIMIT):
        watched.begin(thread=1)
        watched.turn = watched.now
        if step == 0:
            watched.begin(thread=2)
        if watched.look() is not None:
            return
    pytest.fail("the second thread's call was not seen")


def call_after_call(watched: Watched, ms: float, *, in_a_call: float = 1.0) -> str | None:
    """The worker is found in a new call at this share of the looks."""
    found = None
    for step in range(int(ms / STEP)):
        watched.calls.clear()
        if step % 100 < 100 * in_a_call:
            watched.begin()
        found = found or watched.look()
    return found


def test_call_after_call_for_half_a_minute_is_hanging_too() -> None:
    watched = Watched()
    assert call_after_call(watched, 29_000) is None
    assert "call after call" in str(call_after_call(watched, 2_000))
    for _ in range(3):
        watched.turn = watched.now
        assert call_after_call(watched, 29_000) is None
    assert call_after_call(watched, 35_000, in_a_call=0.99), "a look between two calls forgives nothing"


def test_waiting_for_space_is_not_hanging() -> None:
    assert call_after_call(Watched(), 600_000, in_a_call=0.2) is None


def test_the_disk_records_its_calls_in_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = Disk()
    fd = disk.open(tmp_path / "file", create=True)
    seen: list[str] = []

    def look(*_: object) -> int:
        watch, now = DiskWatch(disk.calls_in_progress), time.monotonic() * 1000
        told = [watch.check(now + step * STEP, 0, 0) for step in range(CHECKS_PER_LIMIT + 2)]
        seen.append(str(told[-1]).partition(" has not")[0])
        return 1

    with monkeypatch.context() as patched:
        for owner, name in ((disk, "pwrite"), (disk, "fdatasync"), (os, "fsync"), (os, "ftruncate")):
            patched.setattr(owner, name, look)
        disk.write(fd, b"x", 0, sync=True)
        disk.fsync(fd)
        disk.truncate(fd, 0)
    assert seen == [f"{tmp_path}/file: {what}" for what in ("write", "fdatasync", "fsync", "truncate")]
    assert disk.calls_in_progress == {}
    with pytest.raises(OSError):
        disk.write(10**6, b"x", 0)
    assert disk.calls_in_progress == {}
    disk.close(fd)


@pytest.mark.parametrize("call", ["pwrite", "fdatasync"])
def test_a_thread_does_not_go_on_after_a_call_that_was_abandoned(
    monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    disk, me = make_disk(), threading.get_ident()
    store = open_store(disk)
    store.append(make_entries(1, 1))
    assert not disk.abandon(me), "only inside a call"
    store.append(make_entries(2, 2))
    monkeypatch.setattr(disk, call, lambda _, data=b"", offset=0: disk.abandon(me) and len(data))
    with pytest.raises(HungDiskError):
        store.append(make_entries(3, 3))


def test_an_error_while_it_tidies_up_does_not_let_it_go_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk = Disk()

    def hang_and_break(fd: int, *_: object) -> None:
        disk.abandon(threading.get_ident())
        os.close(fd)

    monkeypatch.setattr(disk, "pwrite", hang_and_break)
    with pytest.raises(HungDiskError):
        reserve_file(disk, tmp_path / "file", 8)  # which outlives any OSError


def test_a_worker_that_waits_for_the_preparer_can_be_abandoned(monkeypatch: pytest.MonkeyPatch) -> None:
    disk, me, answers = make_disk(), threading.get_ident(), threading.Event()
    monkeypatch.setattr(disk, "fsync", lambda _: answers.wait(30))
    store = open_store(disk, prepare_ahead=True)
    watch = threading.Thread(target=eventually, args=(lambda: disk.abandon(me), "a wait", 10))
    watch.start()
    with pytest.raises(HungDiskError):
        store.append(make_entries(1, 1))
    watch.join()
    answers.set()
    store.close()
