"""The clock of the probing process, which stops while that process is starved, stopped or busy.

The event loop runs on this clock. So a stall extends the timeouts of all running probes, of every type, and
a service does not lose the time in which the node could not talk to it.
"""

from __future__ import annotations

import asyncio
import math
import time
from bisect import bisect_left, bisect_right
from collections.abc import Callable

JITTER_S = 0.003  # a tick that is no later than this is on time
MOST_DELAYS = 20_000  # that are remembered: more than fit into the longest timeout


class LoopClock:
    """Becomes the clock of the running loop. It stops when a tick is more than slack_s late."""

    def __init__(self, tick: Callable[[], None]) -> None:
        self.slack_s = JITTER_S
        self._tick, self._loop = tick, asyncio.get_running_loop()
        self._behind_s = -self._loop.time() + time.monotonic()
        self._due = self._stops = math.inf
        self._timer: asyncio.Handle | None = None
        self._delays_at: list[float] = []
        self._delays_s: list[float] = []
        self._loop.time = self.time  # type: ignore[method-assign]

    def time(self) -> float:
        """Return the loop's time. All other times here are those of time.monotonic()."""
        now = time.monotonic()
        return (now if now < self._stops else self._stops) - self._behind_s

    def resume(self) -> float:
        """Record that a tick has come, and return the time."""
        now = time.monotonic()
        if now - self._due > JITTER_S:
            if len(self._delays_s) >= 2 * MOST_DELAYS:
                del self._delays_at[:MOST_DELAYS], self._delays_s[:MOST_DELAYS]
            self._delays_at.append(self._due)
            self._delays_s.append(now - self._due - JITTER_S)
        self._behind_s += max(now - self._stops, 0)
        self._due, self._stops = now, now + self.slack_s
        return now

    def tick_at(self, due: float) -> None:
        """Set the time of the next tick. With infinity there is none, and the clock does not stop."""
        if self._timer is not None:
            self._timer.cancel()
        self._due = max(due, self.resume())
        self._stops = self._due + self.slack_s
        if due < math.inf:
            self._timer = self._loop.call_at(self._due - self._behind_s, self._run_tick)

    def _run_tick(self) -> None:
        try:
            self._tick()
        except Exception:
            self.tick_at(time.monotonic() + self.slack_s)  # without a next tick, no timeout would ever end
            raise

    def delays_s(self, since: float, until: float) -> list[float]:
        """Return the delays of the late ticks that were due in this span."""
        return self._delays_s[bisect_left(self._delays_at, since) : bisect_right(self._delays_at, until)]
