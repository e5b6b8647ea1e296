"""A timer whose deadline another thread can move without waking it each time."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from queue import Empty, SimpleQueue

SLACK_MS = 1.0  # an alarm may ring this much late


class Alarm:
    """One thread calls run(), and one other thread calls set(). Times are those of `now_ms`.

    While a deadline is set, the thread sleeps for at most `period_ms`. So a deadline that is always moved at
    least that far ahead never needs a wake-up.
    """

    def __init__(self, now_ms: Callable[[], float], period_ms: float) -> None:
        self._now_ms = now_ms
        self._period_ms = period_ms
        self._due_ms = inf
        self._wakes_ms = -inf  # by then the thread reads the deadline again
        self._stopped = False
        self._signals: SimpleQueue[None] = SimpleQueue()  # cheaper to wait for than an Event

    def set(self, due_ms: float) -> None:
        """Replace the deadline. Infinity turns the alarm off."""
        self._due_ms = due_ms
        if due_ms + SLACK_MS < self._wakes_ms:
            self._signals.put(None)

    def stop(self) -> None:
        """Make run() return. Any thread."""
        self._stopped = True
        self._signals.put(None)

    def run(self, ring: Callable[[], None]) -> None:
        """Call `ring` at the deadline, and again every period until the deadline is moved."""
        while not self._stopped:
            self._wakes_ms = inf  # before the deadline is read, so that no set() is missed
            now, due_ms = self._now_ms(), self._due_ms
            if due_ms <= now:
                self._wakes_ms = now + self._period_ms + SLACK_MS  # the next deadline has passed by then
                ring()
            elif due_ms != inf:
                self._wakes_ms = min(due_ms, now + self._period_ms)
            try:
                self._signals.get(timeout=None if due_ms == inf else (self._wakes_ms - now) / 1000)
            except Empty:
                continue
