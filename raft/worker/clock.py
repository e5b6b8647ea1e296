"""Computes *log time*: the timestamp that the leader writes into each log entry, in ms since the epoch.

The state machine uses log time instead of a clock, for example to expire keys, so that all nodes get the same
result. Log time normally equals the leader's wall clock. But log time never decreases, so a single entry from
a clock that is a year ahead could not be undone. LogClock guards against such clocks.

This file also has Clock, the interface to the operating system's clocks, which tests replace.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from math import inf
from typing import Protocol

from ..application.meter import CLOCK, RaftMeter
from ..text.formatting import short_duration
from .member_clocks import AGREEMENT_MS, MemberClocks

# LogClock's docstring explains the four rules that use these constants.
TOLERANCE_MS = 2000  # rule 1: a wall clock is wrong if it is more than this from the members' median clock
# Rule 2: a clock has jumped if it suddenly moves by more than JUMP_MS. Rule 1 itself moves a drifting clock
# by TOLERANCE_MS when it begins to correct that clock. JUMP_MS is larger, so that this move is not a jump.
JUMP_MS = 2 * TOLERANCE_MS
SLOWDOWN = 0.1  # rule 4: while log time is ahead of the clocks, it advances only 0.9 s per second
_HELD_ALERT = (
    "no majority of the clocks agree, so log time continues from the last entry: `status` shows the clocks. "
    "Correct them, or start the other nodes"
)


class Clock(Protocol):
    """A monotonic clock, a wall clock and sleep(). Any thread may use it.

    The Raft algorithm uses only the monotonic clock. The wall clock is the source of log time."""

    def monotonic_ms(self) -> float:
        """Return a time in milliseconds that never decreases."""
        ...

    def wall_ms(self) -> int:
        """Return the milliseconds since the epoch. This time may jump."""
        ...

    def sleep(self, seconds: float) -> None:
        """Block for this many seconds."""
        ...


class LogClock:
    """Computes log time from this node's wall clock. Owned by the thread that runs the Raft loop.

    stamp() applies four rules in order. Each rule works on the result of the previous rule.

    1. Correct a wrong clock. The members report their wall clocks in their replies to pings. If this node's
       clock is more than TOLERANCE_MS (2 s) from the median of all clocks, the median replaces it. The
       result of this rule is the *corrected clock*.

       Example: this node reads 12:05:00, and its two peers read 12:00:00 and 12:00:01. The corrected clock
       is 12:00:01.

    2. Delay a jump. The corrected clock can still jump by more than JUMP_MS (4 s), for example if all nodes
       use a faulty NTP server. The jump is then *pending*: log time ignores it and advances with the
       monotonic clock. If the clock jumps back meanwhile, the jump never has an effect. The delay is a tenth
       of the jump, but at most as long as the clock had been stable before the jump.

       Example: a jump of 1 h takes effect after 6 min. The same jump 20 s after the node's start takes
       effect after 20 s, because the host may have booted with a wrong clock.

    3. Require a majority for a large step. The *continued time* is the last entry's log time plus the
       monotonic time that has passed since. Log time may move more than AGREEMENT_MS (1 min) away from the
       continued time only if a majority of the voters have clocks within AGREEMENT_MS of the new time. Until
       then log time is *held*. Held log time does not stop. It follows a member's clock that is within
       AGREEMENT_MS of the continued time, or the continued time itself if no clock is that close. A single
       node is its own majority. If `members` is None, this rule is off.

       Example: a cluster of three stops at 12:00. At 15:00 two nodes restart, and one of their clocks is a
       year ahead. Log time runs on from 12:00. It steps to the real time once the third node is up and
       confirms the correct clock.

    4. Never go back. If log time is ahead of the result of rules 1 to 3, the leader advances log time at 90%
       of the normal speed until the two meet.

       Example: log time is 1 h ahead of the clocks. The clocks catch up after 10 h.

    The code represents a wall clock by its *offset*: the wall clock minus this node's monotonic clock. An
    offset stays constant as time passes, unless the wall clock drifts or jumps.
    """

    def __init__(
        self, clock: Clock, meter: RaftMeter | None = None, members: MemberClocks | None = None
    ) -> None:
        # This node's wall clock minus the median at the last compare(), or 0 if that was within TOLERANCE_MS.
        self.error_ms = 0.0
        self.held = False  # rule 3 applied in the last stamp(): no majority confirms this node's time
        self._members = members
        self._applied_ms = 0  # the log time of the last applied entry
        self._applied_since = clock.monotonic_ms()  # when `_applied_ms` last changed
        self._alerted_held = False
        self._clock = clock
        self._meter = meter or RaftMeter()
        self._stamp = 0.0  # the latest result of stamp()
        self._stamped_at = clock.monotonic_ms()  # the monotonic time of that result
        # The offsets of two peers, chosen by compare(). The median of all offsets, including this node's, is
        # this node's offset clamped to this range.
        self._median_range = -inf, inf
        # The offset of the corrected clock. While a jump is pending, it keeps its value from before the jump.
        self._offset = clock.wall_ms() - self._stamped_at
        # Since when `_offset` counts as stable: the node's start, the last jump that took effect, or the last
        # moment at which log time was held.
        self._offset_since = self._stamped_at
        self._jumped_offset: float | None = None  # the offset after the pending jump, or None without one
        self._jumped_since = 0.0  # when the pending jump happened
        self._alerted_ahead = False

    def compare(self, peer_offsets: Mapping[int, float]) -> int | None:
        """Store the peers' clocks for rule 1, set `error_ms`, and return a better leader if there is one.

        `peer_offsets` has the offset of each peer's clock, by node id. Later calls of stamp() correct this
        node's clock with these offsets. If this node's clock is wrong, return the id of the peer that has the
        median clock, so that the caller can transfer the leadership to that peer. Otherwise return None.

        With an even number of clocks, both middle clocks count as the median, so some node always has a
        correct clock.
        """
        peers = sorted(peer_offsets, key=peer_offsets.__getitem__)
        # With 2 or 3 peers, the range runs from the earliest peer's clock to the latest. With 4 or 5 peers,
        # it runs from the second earliest to the second latest.
        low_rank = len(peers) // 2 - 1
        if low_rank < 0:  # fewer than two peers cannot outvote this node
            self._median_range = -inf, inf
            self.error_ms = 0.0
            return None

        low_peer = peers[low_rank]
        high_peer = peers[-1 - low_rank]
        self._median_range = peer_offsets[low_peer], peer_offsets[high_peer]
        self.error_ms = self._clock_error_ms(self._clock.wall_ms(), self._clock.monotonic_ms())
        if self.error_ms:
            return high_peer if self.error_ms > 0 else low_peer
        return None

    def _clock_error_ms(self, wall_ms: int, now: float) -> float:
        """Return how far the wall clock is ahead of the median clock, or 0 if it is within TOLERANCE_MS."""
        low, high = self._median_range
        offset = wall_ms - now
        error_ms = offset - min(max(offset, low), high)
        return error_ms if abs(error_ms) > TOLERANCE_MS else 0.0

    def stamp(self, now: float, applied_ms: int, *, leads: bool) -> int:
        """Return the log time for the entries that are proposed now, in ms since the epoch.

        Followers call this regularly too, so that a new leader already knows of a pending jump. `now` is
        monotonic ms. `leads` is true on the leader.

        The result is never below `applied_ms`, the log time of the last applied entry. On the leader, the
        result is also never below the previous result, because the previous result may be in an entry that is
        not applied yet."""
        corrected_ms = self._corrected_time(now)  # rules 1 and 2
        continued_ms = self._continued_time(now, applied_ms, leads)
        time_ms = self._agreed_time(corrected_ms, continued_ms, now, leads)  # rule 3

        # Rule 4. The log may be ahead of `time_ms`, for example because a former leader's clock was ahead.
        stamp = max(time_ms, applied_ms)
        if leads:
            # While a jump is pending, `time_ms` still follows the clock from before the jump, which is now in
            # doubt. Log time does not slow down to meet that clock, and keeps the monotonic pace of rule 2.
            pace = 1 - SLOWDOWN if self._jumped_offset is None else 1
            stamp = max(stamp, self._stamp + (now - self._stamped_at) * pace)
        self._stamp = stamp
        self._stamped_at = now

        if leads and self.held and not self._alerted_held:
            self._meter.alert(CLOCK, _HELD_ALERT)
        self._alerted_held = leads and self.held

        ahead_ms = stamp - time_ms
        if not leads or not ahead_ms:
            self._alerted_ahead = False
        elif ahead_ms > JUMP_MS and self._jumped_offset is None and not self._alerted_ahead:
            self._alerted_ahead = True
            ahead = short_duration(round(ahead_ms / 1000))
            slowed = short_duration(round(ahead_ms / SLOWDOWN / 1000))
            text = f"the log's time is {ahead} ahead of the clocks and never goes back: for"
            text += f" {slowed} it runs a tenth slower, so whatever expires lasts longer"
            self._meter.alert(CLOCK, text)
        return int(stamp)

    def ahead_s(self) -> tuple[tuple[int, int], ...]:
        """Return how many whole seconds each known clock is ahead of log time, by node id."""
        if self._members is None:
            return ()

        now = self._clock.monotonic_ms()
        clocks = self._members.read(now, self._clock.wall_ms())
        stamp = self._stamp + now - self._stamped_at
        return tuple(sorted((node, int((ms - stamp) / 1000)) for node, ms in clocks.items()))

    def _continued_time(self, now: float, applied_ms: int, leads: bool) -> float:
        """Return the continued time of rule 3, which depends on no wall clock.

        The leader continues from its previous stamp. Other nodes continue from the last applied entry."""
        if applied_ms != self._applied_ms:
            self._applied_ms = applied_ms
            self._applied_since = now

        if leads:
            return max(applied_ms, self._stamp + now - self._stamped_at)
        return applied_ms + now - self._applied_since

    def _agreed_time(self, time_ms: float, continued_ms: float, now: float, leads: bool) -> float:
        """Apply rule 3: return `time_ms` if log time may move there. Otherwise return the held log time."""
        members = self._members
        self.held = False
        if members is None or abs(time_ms - continued_ms) <= AGREEMENT_MS:
            return time_ms
        own_ms = self._clock.wall_ms()
        if members.majority_agrees(time_ms, now, own_ms):
            return time_ms

        self.held = True
        # A clock that the majority does not confirm must not count as stable. _corrected_time limits a jump's
        # delay to the time since `_offset_since`. If an operator now sets this clock right, rule 2 therefore
        # accepts that jump at once.
        self._offset_since = now
        clocks = members.read(now, own_ms).values()
        if leads or self._applied_ms or members.log_has_time():  # there is a log time to continue from
            # A member whose clock is within AGREEMENT_MS of the continued time is not held, and uses its own
            # clock. Follow the latest such clock, so that the leader's entries do not look old to that
            # member. For example, an entry may begin a task that has 10 s. A member that is 40 s ahead of log
            # time would consider that time over.
            return max((ms for ms in clocks if abs(ms - continued_ms) <= AGREEMENT_MS), default=continued_ms)
        return min(clocks)  # a new cluster begins at the earliest clock, because log time cannot decrease

    def _corrected_time(self, now: float) -> float:
        """Apply rules 1 and 2: return the corrected clock, without a jump that is still pending."""
        wall_ms = self._clock.wall_ms()
        corrected_ms = wall_ms - self._clock_error_ms(wall_ms, now)
        offset = corrected_ms - now
        jump_ms = offset - self._offset
        if abs(jump_ms) <= JUMP_MS:
            self._offset = offset
            self._jumped_offset = None
            return corrected_ms

        # If the clock jumps again while a jump is pending, the delay starts over.
        is_new_jump = self._jumped_offset is None or abs(offset - self._jumped_offset) > JUMP_MS
        if is_new_jump:
            self._jumped_since = now
        self._jumped_offset = offset

        delay_ms = min(abs(jump_ms) / 10, self._jumped_since - self._offset_since)
        if now - self._jumped_since >= delay_ms:
            self._offset = offset
            self._offset_since = self._jumped_since
            self._jumped_offset = None
            return corrected_ms

        if is_new_jump and delay_ms > TOLERANCE_MS:  # one alert for each jump, and none for a delay up to 2 s
            direction = "ahead" if jump_ms > 0 else "back"
            jump = short_duration(round(abs(jump_ms) / 1000))
            delay = short_duration(round(delay_ms / 1000))
            text = (
                f"the clocks have jumped {jump} {direction}: the log's time follows only "
                f"if that lasts for {delay}; check the machines' clocks and their NTP servers"
            )
            self._meter.alert_rate_limited(CLOCK, text)
        return self._offset + now


class SystemClock:
    """The Clock of the operating system."""

    def monotonic_ms(self) -> float:
        """Return the time since boot, including suspensions.

        time.monotonic() is unsuitable, because it stops while the host is suspended. A leader that wakes up
        would then trust a read lease that has expired meanwhile."""
        return time.clock_gettime(time.CLOCK_BOOTTIME) * 1000.0

    def wall_ms(self) -> int:
        """Return the milliseconds since the epoch."""
        return time.time_ns() // 1_000_000

    def sleep(self, seconds: float) -> None:
        """Block for this many seconds."""
        time.sleep(seconds)
