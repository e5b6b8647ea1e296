"""The log's time: it goes by the members' clocks, and not astray with them."""

from __future__ import annotations

import logging
import time
from itertools import product

import pytest

from super_node.raft.worker.clock import LogClock, SystemClock
from super_node.raft.worker.pings import PingBoard
from tests.raft.worker.runtime_support import FakeClock

SECOND, MINUTE, HOUR = 1000, 60_000, 3_600_000


class Stamps:
    """A node that looks at its clocks every 100 ms, as the one that leads or not. It has run for a day."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.log_clock = LogClock(self.clock)
        self.applied_ms = 0
        self.clock.now += 24 * HOUR
        self.last = self.after(0)

    def after(self, ms: float, *, leads: bool = True, step_ms: float = 100) -> int:
        """The stamp after so long; none was earlier than the one before it."""
        end = self.clock.now + ms
        while True:
            self.clock.now = min(self.clock.now + step_ms, end)
            stamp = self.log_clock.stamp(self.clock.now, self.applied_ms, leads=leads)
            assert not leads or stamp >= self.applied_ms
            if self.clock.now == end:
                return stamp

    @property
    def true_ms(self) -> int:
        """What a clock says that never jumped."""
        return self.clock.wall_ms() - self.clock.wall_offset_ms


@pytest.fixture(autouse=True)
def heard(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)


def test_the_logs_time_is_the_wall_clock() -> None:
    node = Stamps()
    for _ in range(10):
        assert node.after(100.3) == node.clock.wall_ms()


@pytest.mark.parametrize("jump_ms", [8 * HOUR, -8 * HOUR, MINUTE, -MINUTE])
@pytest.mark.parametrize("leads", [True, False])
def test_clocks_that_jump_for_a_moment_leave_nothing_behind(
    jump_ms: int, leads: bool, caplog: pytest.LogCaptureFixture
) -> None:
    node = Stamps()
    node.clock.wall_offset_ms = jump_ms
    for _ in range(5):
        assert abs(node.after(SECOND, leads=leads) - node.true_ms) <= 1
    node.clock.wall_offset_ms = 0
    assert node.after(0) == node.true_ms, "also if it leads only now"
    (line,) = caplog.messages
    assert f"the clocks have jumped {'8 h' if abs(jump_ms) > HOUR else '1 min'}" in line


def test_a_new_leader_in_the_middle_of_a_jump_knows_of_it() -> None:
    node = Stamps()
    node.clock.wall_offset_ms = 8 * HOUR
    node.after(2 * SECOND, leads=False)
    assert abs(node.after(SECOND) - node.true_ms) <= 1


def test_a_jump_that_lasts_a_tenth_of_its_length_counts() -> None:
    """As after a day on which the machine was suspended, which its monotonic clock did not notice."""
    node = Stamps()
    node.clock.wall_offset_ms = 10 * HOUR
    assert abs(node.after(59 * MINUTE) - node.true_ms) <= 1
    assert node.after(2 * MINUTE) == node.clock.wall_ms()


def test_each_of_several_jumps_has_to_last() -> None:
    node = Stamps()
    for hours in (10, 5, 10, 5, 10):
        node.clock.wall_offset_ms = hours * HOUR
        assert abs(node.after(29 * MINUTE) - node.true_ms) <= 1


def test_clocks_set_back_slow_the_logs_time_by_a_tenth(caplog: pytest.LogCaptureFixture) -> None:
    node = Stamps()
    node.clock.wall_offset_ms = -HOUR
    before = node.after(6 * MINUTE)
    assert abs(before - node.true_ms) <= 100
    assert node.after(MINUTE) == pytest.approx(before + 54 * SECOND, abs=100)
    assert node.after(9.5 * HOUR, step_ms=SECOND) > node.clock.wall_ms()
    assert node.after(0.5 * HOUR) == node.clock.wall_ms(), "they have caught up"
    jumped, ahead = caplog.messages
    assert "jumped 1 h back" in jumped
    assert "the log's time is 1 h ahead" in ahead
    assert "for 10 h it runs a tenth slower" in ahead


def test_a_leaders_time_begins_where_the_log_is(caplog: pytest.LogCaptureFixture) -> None:
    node = Stamps()
    node.applied_ms = node.true_ms + HOUR
    assert node.after(10 * SECOND, leads=False) == node.applied_ms
    assert not caplog.messages, "whoever leads says so"
    assert node.after(10 * SECOND) == node.applied_ms + 9 * SECOND
    assert len(caplog.messages) == 1


def test_a_machine_that_starts_with_a_wrong_clock_is_right_soon_after_it_is_set() -> None:
    clock = FakeClock()
    clock.wall_offset_ms = -1000 * 24 * HOUR
    log_clock = LogClock(clock)
    for seconds in range(1, 41):
        clock.now += SECOND
        if seconds == 20:
            clock.wall_offset_ms = 0
        stamp = log_clock.stamp(clock.now, 0, leads=True)
    assert stamp == clock.wall_ms()


def test_a_follower_that_started_ahead_does_not_take_the_log_there_later(
    caplog: pytest.LogCaptureFixture,
) -> None:
    clock = FakeClock()
    clock.wall_offset_ms = 8 * HOUR
    log_clock = LogClock(clock)
    log_clock.stamp(clock.now, 0, leads=False)
    clock.now += SECOND
    log_clock.compare(dict.fromkeys((2, 3), clock.wall_ms() - 8 * HOUR - clock.now))
    for _ in range(12):
        log_clock.stamp(clock.now, 0, leads=False)
        clock.now += 100
    assert log_clock.stamp(clock.now, 0, leads=True) == clock.wall_ms() - 8 * HOUR
    assert not caplog.messages


@pytest.mark.parametrize(
    ("ahead", "error", "right"),
    [
        ((), 0, None),
        ((9000,), 0, None),  # one of two is wrong: nobody can say which
        ((9000, 10), 0, None),
        ((9000, 9100), -9000, 2),
        ((-9000, -9100), 9000, 2),
        ((-9000, 9000, 20), 0, None),
        ((9000, 9500, 9001, 0), -9000, 2),
        ((-10_000, 10_000, 20_000), 0, None),
    ],
)
def test_a_clock_is_wrong_if_most_others_differ_from_it(
    ahead: tuple[int, ...], error: int, right: int | None
) -> None:
    clock = FakeClock()
    log_clock = LogClock(clock)
    board = PingBoard()
    for peer, each in enumerate(ahead, 2):
        board.record_pong(peer, board.record_ping(peer, clock.now), clock.now, wall_ms=clock.wall_ms() + each)
    assert log_clock.compare(board.clocks(range(2, 6))) == right
    assert log_clock.error_ms == error
    assert log_clock.stamp(clock.now, 0, leads=True) == clock.wall_ms() - error, (
        "the log goes by the right one"
    )


def test_of_any_clocks_one_is_right() -> None:
    clock = FakeClock()
    base = clock.wall_ms() - clock.now
    for clocks in product((0, 3000, 9000, 50_000), repeat=4):
        right = []
        for node, own in enumerate(clocks):
            others = {peer: base + each - own for peer, each in enumerate(clocks) if peer != node}
            right.append(LogClock(clock).compare(others))
        assert None in right, clocks
        assert all(each is None or right[each] is None for each in right), "who is named right says so"


def test_a_clock_that_jumps_is_corrected_before_anybody_was_asked_again() -> None:
    clock = FakeClock()
    log_clock = LogClock(clock)
    log_clock.compare(dict.fromkeys((2, 3), clock.wall_ms() - clock.now))
    for jump_ms in (3_600_000, -3_600_000):
        clock.wall_offset_ms = jump_ms
        clock.now += 100
        assert log_clock.stamp(clock.now, 0, leads=True) == clock.wall_ms() - jump_ms


def test_the_machines_clocks() -> None:
    clock = SystemClock()
    assert clock.monotonic_ms() <= clock.monotonic_ms()
    assert clock.wall_ms() > 1_700_000_000_000


def test_the_monotonic_clock_counts_the_time_that_the_machine_slept(monkeypatch: pytest.MonkeyPatch) -> None:
    """Else a lease would outlive the sleep. clock_gettime(2): only CLOCK_BOOTTIME goes on."""
    clock, awake = SystemClock(), time.clock_gettime
    before_ms = clock.monotonic_ms()
    monkeypatch.setattr(
        time, "clock_gettime", lambda kind: awake(kind) + 3600 * (kind == time.CLOCK_BOOTTIME)
    )
    assert clock.monotonic_ms() - before_ms >= 3_600_000
