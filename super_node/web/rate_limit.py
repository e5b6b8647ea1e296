"""Counts attempts, so that nobody can guess passwords or flood the log through the pages."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Hashable

from super_node.web.pages import PageError, refusal

WINDOW_S = 60
_MOST_KEYS = 100_000
_TOO_MANY = refusal("BUSY too many attempts: wait a minute", 429, ("Retry-After", str(WINDOW_S)))


class RateLimit:
    """A fixed-window counter on one node. Use it in the shared lane (web/lanes.py)."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock, self._ends_s = clock, 0.0
        self._counts: Counter[Hashable] = Counter()

    def spend(self, key: Hashable, most: int) -> None:
        """Count one attempt. Raises PageError if the key has had `most` in this window."""
        if self._clock() >= self._ends_s:
            self._counts, self._ends_s = Counter(), self._clock() + WINDOW_S
        if self._counts[key] >= most or len(self._counts) >= _MOST_KEYS:
            raise PageError(_TOO_MANY)
        self._counts[key] += 1

    def refund(self, key: Hashable) -> None:
        """Do not count an attempt after all."""
        if (count := self._counts.pop(key, 0)) > 1:
            self._counts[key] = count - 1
