"""Spaces out the attempts at something that keeps failing."""

from __future__ import annotations

import time
from collections.abc import Callable


class Backoff:
    """Allows attempts in rounds, and doubles the pause after each round in which all attempts have failed.

    A round begins with a failure, and lasts `round_s`. With the default, each attempt is a round of its own.
    `clock` returns monotonic seconds. One thread owns it; any thread may read `wait_s`."""

    def __init__(
        self,
        first_pause_s: float,
        longest_pause_s: float,
        *,
        round_s: float = 0,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._first_pause_s = first_pause_s
        self._longest_pause_s = longest_pause_s
        self._round_s = round_s
        self._clock = clock
        self.reset()

    def reset(self) -> None:
        """Forget all failures."""
        self._round_ends_s = -float("inf")
        self._pause_s = 0.0

    @property
    def wait_s(self) -> float:
        """The time until the next attempt is allowed; 0 if it is allowed now."""
        paused_s = self._clock() - self._round_ends_s
        return self._pause_s - paused_s if 0 <= paused_s < self._pause_s else 0

    def failed(self, *, is_costly: bool = False) -> None:
        """Note a failed attempt. After a costly one, the round is followed by the longest pause."""
        now_s = self._clock()
        if now_s >= self._round_ends_s + self._pause_s:
            self._round_ends_s = now_s + self._round_s
            self._pause_s = min(max(2 * self._pause_s, self._first_pause_s), self._longest_pause_s)
        if is_costly:
            self._pause_s = self._longest_pause_s
