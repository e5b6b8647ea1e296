"""Runs long computations for pages on a thread of their own, and bounds what they cost the node.

A computation reads the ledger as a client would, one short command at a time, so the worker keeps serving.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any

from super_node.commands import RefusedError
from super_node.web.boards import MIN_FRESH_S, REST
from super_node.web.lanes import aside
from super_node.web.pages import Page, PageError, refusal

PATIENCE_S = 7.0  # of a request; the computation continues, and a later request gets its result
BURST_CPU_S = 10.0  # what computations may cost before they are limited to 1 ÷ REST of the time
MAX_FAILED_S = 10.0  # for which a failure is reused
MAX_STALE_S = 60.0  # an older result does not stand in for the next
_UNFINISHED = "BUSY this node is still computing the page: try again"
_TOO_MANY = "BUSY this node has computed too many other pages: try again in a few minutes"

log = logging.getLogger(__name__)


@dataclass
class _Entry:
    future: Future[Any] = field(default_factory=Future)  # the result, or the Page that says why there is none
    fresh_until_s: float = math.inf
    previous: Any = None  # the result that this one is about to replace


class Computations[Result]:
    """Keeps the results for the last `size` keys. Any thread may use it.

    A result is reused for REST times the CPU time that the node used meanwhile, which includes the worker's
    part. Computations that share the lock `alone` run one at a time."""

    def __init__(
        self,
        alone: threading.Lock,
        size: int = 1,
        min_fresh_s: float = MIN_FRESH_S,
        *,
        clock: Callable[[], float] = time.monotonic,
        cpu_clock: Callable[[], float] = time.process_time,
    ) -> None:
        self._alone, self._size, self._min_fresh_s = alone, size, min_fresh_s
        self._clock, self._cpu_clock = clock, cpu_clock
        self._entries: dict[str, _Entry] = {}  # the least recently used comes first
        self._lock = threading.Lock()
        self._rested_at_s = 0.0  # when all computations so far will have had their rest

    def result(self, key: str, compute: Callable[[], Result], patience_s: float = PATIENCE_S) -> Result:
        """Return a recent result, or that of compute(), which may raise RefusedError. Raises PageError."""
        result = self._wait(self._entry(key, compute), patience_s)
        if result is None:
            raise PageError(refusal(_UNFINISHED))
        return result

    def recent(self, key: str, compute: Callable[[], Result], patience_s: float) -> Result | None:
        """As `result`, but return the previous result or None if the computation takes longer."""
        entry = self._entry(key, compute)
        previous: Result | None = entry.previous
        result = self._wait(entry, patience_s)
        return previous if result is None else result

    def _entry(self, key: str, compute: Callable[[], Result]) -> _Entry:
        with self._lock:
            entry = self._entries.get(key)
            if entry is None or entry.fresh_until_s <= self._clock():
                entry = self._start(key, compute) or entry
            if entry is None:
                raise PageError(refusal(_TOO_MANY))
            self._entries.pop(key, None)
            self._entries[key] = entry
        return entry

    def _wait(self, entry: _Entry, patience_s: float) -> Result | None:
        try:
            with aside():
                result: Result | Page = entry.future.result(patience_s)
        except TimeoutError:
            return None
        if isinstance(result, Page):
            raise PageError(result)
        return result

    def _start(self, key: str, compute: Callable[[], Result]) -> _Entry | None:
        """Return None if the node cannot afford another computation now."""
        if self._rested_at_s - self._clock() > REST * BURST_CPU_S:
            return None
        if key not in self._entries and len(self._entries) >= self._size:
            oldest = next((name for name, each in self._entries.items() if each.future.done()), None)
            if oldest is None:
                return None
            del self._entries[oldest]
        entry, last = _Entry(), self._entries.get(key)
        if last and self._clock() < last.fresh_until_s + MAX_STALE_S:
            entry.previous = None if isinstance(result := last.future.result(), Page) else result
        threading.Thread(target=self._run, args=(entry, compute), name="http-compute", daemon=True).start()
        return entry

    def _run(self, entry: _Entry, compute: Callable[[], Result]) -> None:
        result: Result | Page
        with self._alone:
            began_s = self._cpu_clock()
            try:
                result = compute()
            except RefusedError as refused:
                result = refusal(refused.error)
            except Exception:
                log.exception("a page cannot be computed")
                result = refusal("ERR internal error: see this node's log", 500)
            rest_s, now_s = REST * (self._cpu_clock() - began_s), self._clock()
            fresh_s = max(rest_s, self._min_fresh_s)
            if isinstance(result, Page):
                fresh_s = min(max(rest_s, MIN_FRESH_S), MAX_FAILED_S)
            self._rested_at_s = max(self._rested_at_s, now_s) + rest_s
        entry.fresh_until_s = now_s + fresh_s
        entry.future.set_result(result)
        entry.previous = None
