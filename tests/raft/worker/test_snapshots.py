"""Snapshots in the worker: when they begin, how they fail, what compaction leaves, what a restart finds.

The data directory is real, the children are forked; who wins elections and what time it is decides the test.
"""

from __future__ import annotations

import logging
import os
import signal
import time
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.core.configuration import (
    Configuration,
    Server,
    decode_configuration,
    encode_configuration,
)
from super_node.raft.core.messages import AppendEntries, Entry, EntryKind
from super_node.raft.node import raft_node_worker
from super_node.raft.peers.messages import Forward
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.raft.worker import snapshots as snapshots_module
from super_node.raft.worker.child import Child, ChildResult, Outcome, fork_result
from super_node.raft.worker.snapshots import REPLAY_MS, RETRY_MS
from tests.raft.tiny import TinyMachine
from tests.raft.worker.runtime_support import Bench, Waiter, is_error
from tests.raft.worker.snapshot_support import ASK, DONE, Script, take, until, write


def open_bench(directory: Path, **options: object) -> Bench:
    return Bench(directory=directory, **{"voters": 1, **options})  # type: ignore[arg-type]


def leading(directory: Path, **options: object) -> Bench:
    bench = open_bench(directory, **options)
    bench.win()
    bench.turn()
    return bench


def reopened(bench: Bench, **options: object) -> Bench:
    """The node was killed and starts again."""
    bench.close()
    return open_bench(bench.storage.log._directory, **options)


def names(bench: Bench, of: str = "snapshot-") -> list[str]:
    return sorted(path.name for path in bench.storage.log._directory.iterdir() if path.name.startswith(of))


# --- when -----------------------------------------------------------------------------------------------


def spend_on_each_entry(ms: float, bench: Callable[[], Bench], monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the machine take so long for an entry, as for an interval of a large fleet."""
    apply = TinyMachine.apply_commands

    def slowly(*arguments: Any, **options: Any) -> Any:
        bench().clock.now += ms
        return apply(*arguments, **options)

    monkeypatch.setattr(TinyMachine, "apply_commands", slowly)


def test_one_begins_when_a_replay_would_take_long(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script = Script()
    script.outcome = DONE
    bench = leading(tmp_path, fork=script)
    spend_on_each_entry(REPLAY_MS / 9.5, lambda: bench, monkeypatch)
    write(bench, 45)
    assert len(script.begun) >= 4
    assert all(10 <= second - first <= 12 for first, second in pairwise(script.begun))


def test_replayed_entries_count_so_that_restarts_do_not_put_it_off(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = Script()
    bench = leading(tmp_path, fork=script)
    write(bench, 20)
    bench = reopened(bench, fork=script)
    spend_on_each_entry(REPLAY_MS / 15, lambda: bench, monkeypatch)
    bench.win()
    bench.turn()
    assert len(script.begun) == 1


def test_a_large_state_is_written_less_often(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script = Script()
    bench = leading(tmp_path, fork=script)
    monkeypatch.setattr(snapshots_module, "REPLAY_MS_PER_ROW", REPLAY_MS / 100)
    bench.ask(*([b"SET", b"%d" % n, b"v"] for n in range(100)))
    spend_on_each_entry(REPLAY_MS / 5, lambda: bench, monkeypatch)
    first = bench.machine.applied_index
    until(bench, lambda: bench.ask([b"SET", b"0", b"v"]) and bool(script.begun))
    assert 10 <= script.begun[0] - first <= 12


def test_a_slow_snapshot_delays_the_next_one_but_only_to_three_times_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = Script()
    script.outcome = Outcome(ChildResult.DONE, "", 5.0)
    bench = leading(tmp_path, fork=script)
    spend_on_each_entry(REPLAY_MS / 9.5, lambda: bench, monkeypatch)
    write(bench, 45)
    first, second = script.begun
    assert 29 <= second - first <= 31


def test_the_log_does_not_outgrow_the_data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots_module, "LOG_BYTES", 20_000)
    script = Script()
    script.outcome = DONE
    bench = leading(tmp_path, fork=script)
    for _ in range(200):
        bench.ask([b"SET", b"the same key", b"v" * 1000])
        bench.turn(after_ms=25)
    assert len(script.begun) <= 12
    assert sum(path.stat().st_size for path in tmp_path.glob("log-*")) < 3 * 20_000


def test_one_begins_after_so_many_entries(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    bench = leading(tmp_path, every_entries=10)
    while bench.machine.applied_index < 9:
        write(bench, 1)
    assert not bench.snapshots.running and bench.snapshots.index == 0
    write(bench, 1)
    until(bench, lambda: bench.snapshots.index == 10, after_ms=25)
    assert not bench.snapshots.running
    assert names(bench) == ["snapshot-0000000000000010.snap"]
    said = [record.getMessage() for record in caplog.records if "snapshot of entry" in record.getMessage()]
    assert said[0] == "snapshot of entry 10 begun: 10 entries since the last one"
    assert (
        said[1].startswith("snapshot of entry 10 done: ")
        and f"{bench.machine.rows} rows" in said[1]
        and "paused" in said[1]
    )
    write(bench, 9)
    assert not bench.snapshots.running
    write(bench, 30)
    until(bench, lambda: not bench.snapshots.running and bench.snapshots.index >= 40, after_ms=25)
    assert len(names(bench)) == 2, "the last two are kept"


def test_a_fork_finds_all_effects_carried_out(tmp_path: Path) -> None:
    script = Script()
    bench = leading(tmp_path, every_entries=3, fork=script)

    def check() -> None:
        assert bench.state.log.operations == []
        assert bench.storage.log.last_index == bench.state.log.last_index
        assert bench.machine.applied_index == bench.state.commit_index
        assert [waiter.answer is None for waiter in waiters].count(True) == 0

    script.check, script.outcome = check, DONE
    waiters: list[Waiter] = []
    for _ in range(20):
        waiters.append(bench.submit([b"SET", b"a", b"1"]))
        bench.turn(after_ms=25)
    assert len(script.begun) >= 3


# --- on request -----------------------------------------------------------------------------------------


def test_a_client_asks_the_leader(tmp_path: Path) -> None:
    bench = leading(tmp_path)
    write(bench, 5)
    applied = bench.machine.applied_index
    assert take(bench) == applied
    log_before = bench.storage.log.last_index
    assert bench.ask(ASK).answer == b"+OK\r\n", "nothing was applied since: at once"
    assert bench.storage.log.last_index == log_before, "it is no entry"


def test_a_follower_takes_its_own_with_a_leader_or_without(tmp_path: Path) -> None:
    bench = open_bench(tmp_path, voters=3)
    assert bench.ask(ASK).answer == b"+OK\r\n", "there is nothing to save"
    bench.follow(2, term=1)
    bench.replicate([b"SET", b"a", b"1"])
    assert take(bench) == 1
    bench.follow(2)
    bench.replicate([b"SET", b"a", b"2"])
    bench.turn(after_ms=5000)
    assert bench.state.leader_id is None
    assert take(bench) == 2
    assert bench.network.take(Forward) == []


def test_who_asks_during_one_gets_the_next_if_anything_changed(tmp_path: Path) -> None:
    script = Script()
    bench = leading(tmp_path, fork=script)
    write(bench, 1)
    first, same = bench.ask(ASK), bench.ask(ASK)
    index = bench.machine.applied_index
    assert script.begun == [index]
    write(bench, 1)
    later = bench.ask(ASK)
    script.outcome = DONE
    bench.turn(after_ms=25)
    assert first.answer == same.answer == b"+OK\r\n"
    assert later.answer is None
    assert script.begun == [index, index + 1], "the next begins at once"
    bench.turn(after_ms=25)
    assert later.answer == b"+OK\r\n"
    assert bench.snapshots.index == index + 1


def test_the_answer_comes_after_the_status(tmp_path: Path) -> None:
    """Who hears OK and asks for RAFT INFO sees the new snapshot there."""
    bench = leading(tmp_path, fork=(script := Script()))
    write(bench, 1)
    script.outcome = DONE
    waiter = bench.submit(ASK)
    seen: list[tuple[int, bytes | None]] = []
    bench.loop.parts.board.publish = lambda: seen.append((bench.snapshots.index, waiter.answer))  # type: ignore[method-assign]
    until(bench, lambda: waiter.answer is not None, after_ms=25)
    assert seen[-1] == (bench.machine.applied_index, None)


# --- failures -------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("result", "message", "advice"),
    [
        (ChildResult.DISK_FULL, "x: the disk is full", "free some space"),
        (ChildResult.KILLED, "killed by signal 9", "memory"),
        (ChildResult.TIMEOUT, "took too long", "overloaded"),
    ],
)
def test_a_failure_to_outlive(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, result: ChildResult, message: str, advice: str
) -> None:
    script = Script()
    bench = leading(tmp_path, every_entries=3, fork=script)
    write(bench, 4)
    index = script.begun[-1]
    assert names(bench) == [f"snapshot-{index:016}.taking.tmp"]
    script.outcome = Outcome(result, message, 0.1)
    bench.turn(after_ms=25)
    began = len(script.begun)
    (warning,) = [record for record in caplog.records if record.levelno == logging.WARNING]
    assert message in warning.getMessage() and advice in warning.getMessage()
    assert names(bench) == [], "what the child has left is removed"
    for _ in range(30):
        bench.turn(after_ms=RETRY_MS / 60)
        write(bench, 1)
    assert len(script.begun) == began, "not before its time"
    script.outcome = DONE
    until(bench, lambda: bench.snapshots.index > 0, after_ms=RETRY_MS / 60)
    assert len(script.begun) == began + 1


def test_a_client_need_not_wait_for_the_next_try(tmp_path: Path) -> None:
    bench = leading(tmp_path, every_entries=3, fork=(script := Script()))
    write(bench, 4)
    script.outcome = Outcome(ChildResult.DISK_FULL, "x: the disk is full", 0.1)
    bench.turn(after_ms=25)
    script.outcome = DONE
    take(bench)


def test_an_error_is_told_to_those_who_asked(tmp_path: Path) -> None:
    bench = leading(tmp_path, fork=(script := Script()))
    write(bench, 1)
    waiter = bench.ask(ASK)
    write(bench, 1)
    later = bench.ask(ASK)
    script.outcome = Outcome(ChildResult.DISK_FULL, "x: the disk is full", 0.1)
    bench.turn(after_ms=25)
    index = script.begun[0]
    assert waiter.answer == b"-ERR no snapshot of entry %d: x: the disk is full\r\n" % index
    assert later.answer is None and script.begun == [index, index + 1]


def test_a_failure_not_to_outlive(tmp_path: Path) -> None:
    bench = leading(tmp_path, every_entries=3, fork=(script := Script()))
    write(bench, 4)
    script.outcome = Outcome(ChildResult.FAILED, "StorageError: cannot write: Input/output error", 0.1)
    with pytest.raises(StorageError, match=r"snapshot of entry .* failed: .* Input/output error"):
        bench.turn(after_ms=25)


def test_no_child_can_be_made(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    script = Script()
    script.error = OSError(12, "Cannot allocate memory")
    bench = leading(tmp_path, every_entries=3, fork=script)
    write(bench, 9)
    (warning,) = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert "Cannot allocate memory" in warning
    assert is_error(bench.ask(ASK).answer, "ERR")
    script.error, script.outcome = None, DONE
    until(bench, lambda: bench.snapshots.index > 0, after_ms=RETRY_MS / 10)


def test_a_real_child_is_killed(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Half a snapshot is left, and nobody takes it for a whole one, this node nor its next start."""
    pids: list[int] = []
    written = tmp_path / "written"

    def slow(machine: ReplicatedMachine, store: SnapshotStore, configuration: bytes) -> Child:
        index, term = machine.applied_index, machine.applied_term

        def writing() -> None:
            writer = store.writer(index, term, configuration)
            writer.write(next(machine.dump()))
            written.touch()
            signal.pause()

        child = fork_result(writing)
        pids.append(child.pid)
        return child

    bench = leading(tmp_path)
    write(bench, 3)
    good = take(bench)
    write(bench, 3)
    bench.snapshots.fork = slow
    waiter = bench.ask(ASK)
    child = bench.snapshots.child
    assert child is not None
    deadline = time.monotonic() + 30
    while not written.exists():
        assert child.poll() is None and time.monotonic() < deadline
        time.sleep(0.001)
    written.unlink()
    left = next(path for path in tmp_path.iterdir() if path.name.endswith(".taking.tmp"))
    content = left.read_bytes()
    os.kill(pids[0], signal.SIGKILL)
    until(bench, lambda: waiter.answer is not None, after_ms=25)
    assert is_error(waiter.answer, "ERR")
    assert names(bench) == [f"snapshot-{good:016}.snap"]
    assert bench.snapshots.index == good
    digest = bench.machine.digest()
    left.write_bytes(content)  # as if the whole node had been killed at that moment
    again = reopened(bench)
    assert names(again) == [f"snapshot-{good:016}.snap"]
    again.win()
    until(again, lambda: again.machine.applied_index >= good + 3)
    assert again.machine.values == bench.machine.values
    assert digest == bench.machine.digest()


def test_the_node_stops_during_one(tmp_path: Path) -> None:
    bench = leading(tmp_path)
    bench.snapshots.fork = lambda *_: fork_result(signal.pause)
    write(bench, 1)
    waiter = bench.ask(ASK)
    child = bench.snapshots.child
    assert child is not None
    bench.loop.end()
    raft_node_worker(bench.node)
    assert is_error(waiter.answer, "CLUSTERDOWN")
    with pytest.raises(ProcessLookupError):
        os.kill(child.pid, 0)
    bench.snapshots.close()


# --- compaction -----------------------------------------------------------------------------------------


def test_the_log_goes_as_far_as_the_snapshot_before(tmp_path: Path) -> None:
    bench = leading(tmp_path)
    write(bench, 30, size=500)  # about 7 entries to a file of 4 KB
    first = take(bench)
    until(bench, lambda: bench.snapshots.next_deadline() == float("inf"), after_ms=25)
    assert bench.storage.log.first_index == 1, "only one snapshot: the log could have to stand in for it"
    write(bench, 30, size=500)
    files = len(names(bench, "log-"))
    take(bench)
    counts = []
    while bench.snapshots.next_deadline() < float("inf"):
        bench.turn(after_ms=snapshots_module.COMPACT_EVERY_MS)
        counts.append(len(names(bench, "log-")))
    assert files - counts[0] <= 2 and all(a - b <= 1 for a, b in pairwise(counts))
    begins = bench.storage.log.first_index
    assert first - 8 <= begins <= first + 1, "nothing that the snapshot before does not cover"
    assert bench.state.log.first_index == begins


def test_compaction_stops_at_what_is_being_streamed(tmp_path: Path) -> None:
    bench = leading(tmp_path)
    write(bench, 30, size=500)
    pinned = take(bench)
    bench.loop.parts.snapshot_sender.pinned_index = lambda: pinned
    for _ in range(3):
        write(bench, 30, size=500)
        take(bench)
    for _ in range(50):
        bench.turn(after_ms=25)
    assert pinned - 8 <= bench.storage.log.first_index <= pinned + 1
    bench.loop.parts.snapshot_sender.pinned_index = lambda: None
    until(bench, lambda: bench.snapshots.next_deadline() == float("inf"), after_ms=25)
    assert bench.storage.log.first_index > pinned + 30


# --- configuration --------------------------------------------------------------------------------------


def configuration_of(port: int) -> Configuration:
    servers = tuple(Server(n, "127.0.0.1", port + n, port + 10 + n, port + 20 + n) for n in (1, 2, 3))
    return Configuration((1, 2, 3), (), servers, "cluster id")


def test_a_snapshot_has_the_applied_configuration_and_never_a_later_one(tmp_path: Path) -> None:
    bench = open_bench(tmp_path, voters=3)
    bench.follow(2, term=1)
    old, new = configuration_of(1000), configuration_of(2000)
    bench.replicate([b"SET", b"a", b"1"])
    take(bench)
    info = bench.storage.snapshots.latest()
    assert decode_configuration(info.configuration) == bench.founding
    entry = Entry(2, 1, EntryKind.CONFIGURATION, encode_configuration(old))
    bench.turn((2, bench.heartbeat(2, 1, entry)))
    committed = bench.entry(3, [b"SET", b"a", b"2"])
    uncommitted = Entry(4, 1, EntryKind.CONFIGURATION, encode_configuration(new))
    bench.turn((2, AppendEntries(1, 2, 2, 1, (committed, uncommitted), 3)))
    assert (bench.state.log.last_index, bench.machine.applied_index) == (4, 3)
    assert take(bench) == 3
    info = bench.storage.snapshots.latest()
    assert decode_configuration(info.configuration) == old
    for _ in range(2):  # the entry itself goes
        for _ in range(30):
            bench.replicate([b"SET", b"a", b"x" * 500])
        take(bench)
    until(bench, lambda: bench.snapshots.next_deadline() == float("inf"), after_ms=25)
    assert bench.storage.log.first_index > 5
    info = bench.storage.snapshots.latest()
    assert decode_configuration(info.configuration) == new, "applied by now"
    again = reopened(bench, voters=2)
    assert again.state.configuration == new
    assert again.state.configuration_index == info.index
    assert again.applier.configuration == encode_configuration(new)


# --- restart --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("more", [0, 5])
def test_a_restart_loads_the_snapshot_and_applies_the_rest_of_the_log(tmp_path: Path, more: int) -> None:
    bench = leading(tmp_path)
    write(bench, 3)
    index, digest = take(bench), bench.machine.digest()
    write(bench, more)
    again = reopened(bench)
    assert again.machine.applied_index == again.state.commit_index == again.snapshots.index == index
    assert again.machine.digest() == digest
    again.win()
    until(again, lambda: again.machine.applied_index >= index + more)
    assert again.machine.values == bench.machine.values


def test_a_snapshot_whose_content_is_another_entrys_is_refused(tmp_path: Path) -> None:
    bench = leading(tmp_path)
    write(bench, 3)
    writer = bench.storage.snapshots.writer(2, 1, encode_configuration(Configuration((1,))))
    for chunk in bench.machine.dump():
        writer.write(chunk)
    writer.commit()
    with pytest.raises(StorageError, match=r"snapshot-.*2\.snap: its header says entry 2"):
        reopened(bench)


def test_a_snapshot_without_a_sound_machine_names_its_file(tmp_path: Path) -> None:
    bench = leading(tmp_path)
    write(bench, 3)
    writer = bench.storage.snapshots.writer(2, 1, encode_configuration(Configuration((1,))))
    writer.write(b"what is it")
    writer.commit()
    with pytest.raises(StorageError, match=r"snapshot-.*2\.snap: "):
        reopened(bench)
