"""What a node tells its clients while the disk blocks its worker, and what it does afterwards."""

from __future__ import annotations

from super_node.raft.application.failures import DISK_STALLED
from super_node.raft.worker.disk_trouble import CHECK_MS
from super_node.raft.worker.writes import GATHER_MS
from tests.raft.worker.runtime_support import TIMEOUT_MAX, Bench

SET, GET = [b"SET", b"a", b"1"], [b"GET", b"a"]
STALLED = f"-{DISK_STALLED}\r\n".encode()


def stall(bench: Bench, duration_ms: float) -> None:
    """Let time pass without an iteration, while the disk-watch thread does its part."""
    for _ in range(int(duration_ms / CHECK_MS) + 1):
        bench.clock.now += CHECK_MS
        if bench.loop.is_overdue():
            bench.loop.act_while_blocked()


def test_a_request_that_arrives_during_a_long_stall_is_refused_and_never_executed() -> None:
    bench = Bench(voters=1)
    bench.lead()
    bench.settle()
    last_index = bench.state.log.last_index
    write, read = bench.submit(SET), bench.submit(GET)
    stall(bench, 2 * TIMEOUT_MAX)
    assert write.answer == read.answer == STALLED

    bench.settle()
    assert bench.state.log.last_index == last_index
    assert bench.router.requests.pending() == 0


def test_a_request_outlives_a_short_stall() -> None:
    bench = Bench(voters=1)
    bench.lead()
    write = bench.submit(SET)
    stall(bench, TIMEOUT_MAX)
    assert write.answer is None
    bench.turn(after_ms=CHECK_MS)
    bench.settle()
    assert write.answer == b"+OK\r\n"


def test_writes_that_the_worker_has_taken_are_indeterminate() -> None:
    bench = Bench()
    bench.lead()
    logged = bench.ask(SET)
    bench.turn(after_ms=GATHER_MS)
    gathered = bench.ask(SET)
    stall(bench, TIMEOUT_MAX)
    assert (logged.answer, bench.loop.stands_by(bench.loop.parts.board.current)) == (None, False)

    stall(bench, TIMEOUT_MAX)
    assert b"INDETERMINATE" in (logged.answer or b"")
    assert b"INDETERMINATE" in (gathered.answer or b"")


def test_a_stalled_follower_reports_no_leader_until_it_resumes() -> None:
    bench = Bench()
    bench.follow(2)
    stall(bench, TIMEOUT_MAX)
    assert not bench.loop.stands_by(bench.loop.parts.board.current)
    bench.turn()
    assert bench.loop.stands_by(bench.loop.parts.board.current)
