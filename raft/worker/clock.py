"""Time, injected: tests hand in their own."""

from __future__ import annotations

import time
from collections.abc import Mapping
from math import inf
from typing import Protocol

from super_node.raft.meter import CLOCK, RaftMeter
from super_node.raft.worker.member_clocks import AGREEMENT_MS, MemberClocks

TOLERANCE_MS = 2000  # a wall clock that differs by more from the others' is wrong
JUMP_MS = 2 * TOLERANCE_MS  # smaller ones are no jumps: to begin to correct a clock moves it by TOLERANCE_MS
SLOWER = 0.1  # the share of its pace that the log's time loses while it is ahead
_HELD = (
    "no majority of the clocks agree, so log time continues from the last entry: `status` shows the clocks. "
    "Correct them, or start the other nodes"
)


class Clock(Protocol):
    """Two clocks, and a pause. Raft uses only the monotonic one; the wall clock is stamped into entries. Any
    thread."""

    def monotonic_ms(self) -> float:
        """Milliseconds that never go back."""
        ...

    def wall_ms(self) -> int:
        """Milliseconds since the epoch; may jump."""
        ...

    def sleep(self, seconds: float) -> None:
        """Let time pass."""
        ...


class LogClock:
    """The stamps of a leader's entries: the wall clock, made monotone. Owned by the worker.

    A wall clock that is wrong is corrected by the other members' clocks. Where it jumps all the same, as when
    all of them do, the log's time goes on at the pace of the monotonic clock: clocks that are wrong for a
    moment leave nothing behind. The log's time follows once the jump has lasted for a tenth of its length, or
    for as long as this process has known the time before it, which a machine may have started with wrongly.

    The log's time never goes back. Where it is ahead, it runs a tenth slower until the clocks have caught up.

    Log time follows a clock that is more than AGREEMENT_MS away from it only if a majority of the voters'
    clocks agree. Until then it is *held*: it continues from the last entry at the pace of the monotonic
    clock, or follows a member's clock that is within AGREEMENT_MS. A single node is its own majority, and so
    is a LogClock without `members`.

    error_ms: how far the wall clock was ahead of the others' when they were last compared; 0: it was right.
    """

    def __init__(
        self, clock: Clock, meter: RaftMeter | None = None, members: MemberClocks | None = None
    ) -> None:
        self.error_ms = 0.0
        self.held = False
        self._members = members
        self._applied_ms, self._applied_since = 0, clock.monotonic_ms()
        self._told_held = False
        self._clock = clock
        self._meter = meter or RaftMeter()
        self._stamp = 0.0
        self._seen_ms = clock.monotonic_ms()
        self._middle = -inf, inf  # a clock between these two is the middle one of all
        # Corrected wall clocks, less the monotonic one, and since when they are so: the one that the log goes
        # by, and the one that it jumped to.
        self._known, self._known_since = clock.wall_ms() - self._seen_ms, self._seen_ms
        self._jumped: float | None = None
        self._jumped_since = 0.0
        self._told_ahead = False

    def compare(self, others: Mapping[int, float]) -> int | None:
        """Correct this node's clock from now on by the others' (PingBoard.clocks()). None: it is right; else
        the member whose clock is.

        Of two in the middle either counts: so there is always a node whose clock is right.
        """
        in_order = sorted(others, key=others.__getitem__)
        below = len(in_order) // 2 - 1
        if below < 0:
            self._middle, self.error_ms = (-inf, inf), 0.0
            return None
        low, high = in_order[below], in_order[-1 - below]
        self._middle = others[low], others[high]
        self.error_ms = self._error(self._clock.wall_ms(), self._clock.monotonic_ms())
        if self.error_ms:
            return high if self.error_ms > 0 else low
        return None

    def _error(self, wall_ms: int, now: float) -> float:
        low, high = self._middle
        clock = wall_ms - now
        error_ms = clock - min(max(clock, low), high)
        return error_ms if abs(error_ms) > TOLERANCE_MS else 0.0

    def stamp(self, now: float, applied_ms: int, *, leads: bool) -> int:
        """The stamp for entries proposed now, ms since the epoch. Every node asks in each turn,
        to notice jumps.

        now: monotonic ms. applied_ms: the log's time as applied, which a former leader with another clock may
        have set. leads: whether this node gave the log its last stamps."""
        time_ms = self._agreed(self._time(now), self._continued(now, applied_ms, leads), now, leads)
        stamp = max(time_ms, applied_ms)
        if leads:
            pace = 1 - SLOWER if self._jumped is None else 1
            stamp = max(stamp, self._stamp + (now - self._seen_ms) * pace)
        self._stamp, self._seen_ms = stamp, now
        ahead_ms = stamp - time_ms
        if leads and self.held and not self._told_held:
            self._meter.tell(CLOCK, _HELD)
        self._told_held = leads and self.held
        if not leads or not ahead_ms:
            self._told_ahead = False
        elif ahead_ms > JUMP_MS and self._jumped is None and not self._told_ahead:
            self._told_ahead = True
            text = f"the log's time is {_duration(ahead_ms)} ahead of the clocks and never goes back: for"
            text += f" {_duration(ahead_ms / SLOWER)} it runs a tenth slower, so bans and keys last longer"
            self._meter.tell(CLOCK, text)
        return int(stamp)

    def ahead_s(self) -> tuple[tuple[int, int], ...]:
        """Return how many whole seconds each known clock is ahead of log time, by node id."""
        if self._members is None:
            return ()
        now = self._clock.monotonic_ms()
        clocks, stamp = self._members.read(now, self._clock.wall_ms()), self._stamp + now - self._seen_ms
        return tuple(sorted((node, int((ms - stamp) / 1000)) for node, ms in clocks.items()))

    def _continued(self, now: float, applied_ms: int, leads: bool) -> float:
        """Return log time as it continues from the last entry, without any wall clock."""
        if applied_ms != self._applied_ms:
            self._applied_ms, self._applied_since = applied_ms, now
        if leads:
            return max(applied_ms, self._stamp + now - self._seen_ms)
        return applied_ms + now - self._applied_since

    def _agreed(self, time_ms: float, continued_ms: float, now: float, leads: bool) -> float:
        """Return time_ms, unless log time would have to jump there without a majority of the clocks."""
        members, self.held = self._members, False
        if members is None or abs(time_ms - continued_ms) <= AGREEMENT_MS:
            return time_ms
        own_ms = self._clock.wall_ms()
        if members.majority_shows(time_ms, now, own_ms):
            return time_ms
        self.held = True
        self._known_since = now  # log time has not used this clock, so its correction need not last
        clocks = members.read(now, own_ms).values()
        if leads or self._applied_ms or members.log_has_time():
            # A member whose clock is this near goes by it, and would take every interval for past.
            return max((ms for ms in clocks if abs(ms - continued_ms) <= AGREEMENT_MS), default=continued_ms)
        return min(clocks)  # a new cluster: log time can never be set back

    def _time(self, now: float) -> float:
        """What the wall clock says, corrected and without a jump that has not lasted yet."""
        wall_ms = self._clock.wall_ms()
        right_ms = wall_ms - self._error(wall_ms, now)
        clock = right_ms - now
        jump_ms = clock - self._known
        if abs(jump_ms) <= JUMP_MS:
            self._known, self._jumped = clock, None
            return right_ms
        is_new = self._jumped is None or abs(clock - self._jumped) > JUMP_MS
        if is_new:
            self._jumped_since = now
        self._jumped = clock
        lasts_ms = min(abs(jump_ms) / 10, self._jumped_since - self._known_since)
        if now - self._jumped_since >= lasts_ms:
            self._known, self._known_since, self._jumped = clock, self._jumped_since, None
            return right_ms
        if is_new and lasts_ms > TOLERANCE_MS:
            where = "ahead" if jump_ms > 0 else "back"
            text = f"the clocks have jumped {_duration(abs(jump_ms))} {where}: the log's time follows only if"
            text += f" that lasts for {_duration(lasts_ms)}; check the machines' clocks and their NTP servers"
            self._meter.tell_seldom(CLOCK, text)
        return self._known + now


def _duration(ms: float) -> str:
    if ms > 5_400_000:
        return f"{ms / 3_600_000:.1f} h"
    return f"{ms / 60_000:.0f} min" if ms > 90_000 else f"{ms / 1000:.0f} s"


class SystemClock:
    """The machine's clocks."""

    def monotonic_ms(self) -> float:
        """See Clock. time.monotonic() stands while the machine is suspended: a lease would outlive that."""
        return time.clock_gettime(time.CLOCK_BOOTTIME) * 1000.0

    def wall_ms(self) -> int:
        """See Clock."""
        return time.time_ns() // 1_000_000

    def sleep(self, seconds: float) -> None:
        """See Clock."""
        time.sleep(seconds)
