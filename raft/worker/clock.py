"""A node's clocks, which tests can replace, and *log time*: the timestamp in the leader's log entries."""

from __future__ import annotations

import time
from collections.abc import Mapping
from math import inf
from typing import Protocol

from super_node.raft.meter import CLOCK, RaftMeter
from super_node.raft.worker.member_clocks import AGREEMENT_MS, MemberClocks

TOLERANCE_MS = 2000  # a wall clock is wrong if it differs from the other members' clocks by more than this
# Only a larger change of this node's corrected clock counts as a jump. The limit exceeds TOLERANCE_MS because
# the corrected clock itself moves by TOLERANCE_MS when a drifting clock begins to be corrected.
JUMP_MS = 2 * TOLERANCE_MS
SLOWDOWN = 0.1  # the fraction by which log time runs slower while it is ahead of the clocks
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
    """Computes log time, which follows the wall clock but never decreases.

    It is owned by the worker, the thread that runs the Raft loop. Four rules protect log time from wrong
    clocks:

    - If this node's wall clock is wrong, the other members' clocks correct it: see compare().
    - The corrected clock can still jump, for example when all clocks jump together. Log time then continues
      at the pace of the monotonic clock, so a brief error has no lasting effect. Log time follows the jump
      once the jump has persisted for a tenth of its size. If the clock was stable for less time
      before the jump, the delay is only that long, because the host may have booted with a wrong clock.
    - If log time is ahead of the clocks, it runs a tenth slower until the clocks have caught up.
    - Log time follows a clock that is more than AGREEMENT_MS away only if a majority of the voters' clocks
      agree. Until then log time is *held*: it follows a member's clock that is within AGREEMENT_MS, or else
      continues from the last entry at the pace of the monotonic clock. A single node is its own majority, and
      so is a LogClock without `members`.

    An *offset* is a wall clock minus this node's monotonic clock. It changes only if the wall clock drifts or
    jumps.
    """

    def __init__(
        self, clock: Clock, meter: RaftMeter | None = None, members: MemberClocks | None = None
    ) -> None:
        self.error_ms = 0.0  # how far the wall clock was ahead at the last compare(); 0 if it was correct
        self.held = False  # log time is held, as described above
        self._members = members
        self._applied_ms = 0  # the log time of the last applied entry
        self._applied_since = clock.monotonic_ms()  # when `_applied_ms` last changed
        self._alerted_held = False
        self._clock = clock
        self._meter = meter or RaftMeter()
        self._stamp = 0.0  # the latest result of stamp()
        self._stamped_at = clock.monotonic_ms()  # the monotonic time of that result
        self._median_range = -inf, inf  # this node's offset is the median if it lies in this range
        self._offset = clock.wall_ms() - self._stamped_at  # the corrected offset that log time follows
        self._offset_since = self._stamped_at
        self._jumped_offset: float | None = None  # the corrected offset after a jump that is still ignored
        self._jumped_since = 0.0
        self._alerted_ahead = False

    def compare(self, peer_offsets: Mapping[int, float]) -> int | None:
        """Compare this node's clock with the peers' offsets (PingBoard.clocks), and correct it from now on.

        Return None if this node's clock is correct, and otherwise a peer whose clock is correct. The median
        of all clocks counts as correct. With an even number of clocks, both middle clocks count, so some node
        always has a correct clock.
        """
        peers = sorted(peer_offsets, key=peer_offsets.__getitem__)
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

        Every node calls this regularly, to detect jumps. `now` is monotonic ms. `applied_ms` is the log time
        of the last applied entry, which a former leader with another clock may have set. `leads` is true on
        the leader. There the result never falls below the previous result, which may be in the log."""
        corrected_ms = self._corrected_time(now)
        continued_ms = self._continued_time(now, applied_ms, leads)
        time_ms = self._agreed_time(corrected_ms, continued_ms, now, leads)

        stamp = max(time_ms, applied_ms)
        if leads:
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
            text = f"the log's time is {_duration(ahead_ms)} ahead of the clocks and never goes back: for"
            text += f" {_duration(ahead_ms / SLOWDOWN)} it runs a tenth slower, so bans and keys last longer"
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
        """Return log time as it continues from the last entry, without any wall clock."""
        if applied_ms != self._applied_ms:
            self._applied_ms = applied_ms
            self._applied_since = now

        if leads:
            return max(applied_ms, self._stamp + now - self._stamped_at)
        return applied_ms + now - self._applied_since

    def _agreed_time(self, time_ms: float, continued_ms: float, now: float, leads: bool) -> float:
        """Return `time_ms`, or the held log time if `time_ms` is a large jump that no majority confirms."""
        members = self._members
        self.held = False
        if members is None or abs(time_ms - continued_ms) <= AGREEMENT_MS:
            return time_ms
        own_ms = self._clock.wall_ms()
        if members.majority_agrees(time_ms, now, own_ms):
            return time_ms

        self.held = True
        self._offset_since = now  # log time has not used this clock, so a correction applies without delay
        clocks = members.read(now, own_ms).values()
        if leads or self._applied_ms or members.log_has_time():
            # Follow the latest clock that is within AGREEMENT_MS, because that member computes log time from
            # its own clock. If this node lagged behind that clock, the member would consider each of the
            # application's scoring intervals to be over already.
            return max((ms for ms in clocks if abs(ms - continued_ms) <= AGREEMENT_MS), default=continued_ms)
        return min(clocks)  # a new cluster begins at the earliest clock, because log time cannot decrease

    def _corrected_time(self, now: float) -> float:
        """Return the corrected wall clock, ignoring a jump that has not persisted long enough."""
        wall_ms = self._clock.wall_ms()
        corrected_ms = wall_ms - self._clock_error_ms(wall_ms, now)
        offset = corrected_ms - now
        jump_ms = offset - self._offset
        if abs(jump_ms) <= JUMP_MS:
            self._offset = offset
            self._jumped_offset = None
            return corrected_ms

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

        if is_new_jump and delay_ms > TOLERANCE_MS:
            direction = "ahead" if jump_ms > 0 else "back"
            text = (
                f"the clocks have jumped {_duration(abs(jump_ms))} {direction}: the log's time follows only "
                f"if that lasts for {_duration(delay_ms)}; check the machines' clocks and their NTP servers"
            )
            self._meter.alert_rate_limited(CLOCK, text)
        return self._offset + now


def _duration(ms: float) -> str:
    """Return a duration as text, in hours, minutes or seconds."""
    if ms > 5_400_000:
        return f"{ms / 3_600_000:.1f} h"
    return f"{ms / 60_000:.0f} min" if ms > 90_000 else f"{ms / 1000:.0f} s"


class SystemClock:
    """The Clock of the operating system."""

    def monotonic_ms(self) -> float:
        """Return the time since boot, including suspensions.

        time.monotonic() stops while the host is suspended, so a leader's lease would last too long."""
        return time.clock_gettime(time.CLOCK_BOOTTIME) * 1000.0

    def wall_ms(self) -> int:
        """Return the milliseconds since the epoch."""
        return time.time_ns() // 1_000_000

    def sleep(self, seconds: float) -> None:
        """Block for this many seconds."""
        time.sleep(seconds)
