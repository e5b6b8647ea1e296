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
from queue import Empty, SimpleQueue
from typing import Any, Generic, TypeVar

from super_node.clients.request import BUSY, Request
from super_node.commands import Error, RefusedError
from super_node.runtime.asking import OldRulesError, is_unknown_command
from super_node.web import api
from super_node.web.boards import MIN_FRESH_S, REST
from super_node.web.pages import Later, Page, decoded, refusal

PATIENCE_S = 7.0  # of a request; the computation continues, and a later request gets its result
BURST_CPU_S = 10.0  # what computations may cost before they are limited to 1 ÷ REST of the time
MAX_FAILED_S = 10.0  # for which a failure is reused
_REPLY_S = 10.0
_UNFINISHED = "BUSY this node is still computing the page: try again"
_TOO_MANY = "BUSY this node has computed too many other pages: try again in a few minutes"

_Result = TypeVar("_Result")
log = logging.getLogger(__name__)


class _TooOldError(RefusedError, OldRulesError):
    """A refusal that the readers in pay/ can do without, as they do on a client's connection."""


class WorkerAsker:
    """An Asker (runtime/asking.py) for results that all users share, on a thread that may wait.

    It reads everything and changes nothing. To act for a user, see HttpServer.asker_for."""

    def __init__(self, submit: Callable[[Request], bool]) -> None:
        self._submit = submit

    def ask(self, *command: str) -> Any:
        """Return the reply to a read. Raises RefusedError."""
        replies: SimpleQueue[list[bytes]] = SimpleQueue()
        if not self._submit(Request([[word.encode() for word in command]], False, 3, replies.put)):
            raise RefusedError(BUSY)
        try:
            reply = decoded(replies.get(timeout=_REPLY_S)[0])
        except Empty:
            raise RefusedError(api.LATE) from None
        if isinstance(reply, Error) and is_unknown_command(reply.removeprefix("ERR ")):
            raise _TooOldError(reply)
        if isinstance(reply, Error):
            raise RefusedError(reply)
        return reply


@dataclass
class _Entry:
    future: Future[Any] = field(default_factory=Future)  # the result, or the Page that says why there is none
    fresh_until_s: float = math.inf


class Computations(Generic[_Result]):
    """Keeps the results for the last `size` keys. Owned by the HTTP thread.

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
        self._rested_at_s = 0.0  # when all computations so far will have had their rest

    def with_result(
        self, key: str, compute: Callable[[], _Result], page: Callable[[_Result], Page | Later]
    ) -> Page | Later:
        """Return page(result), after compute() unless a recent result exists. compute may raise
        RefusedError."""
        entry = self._entries.get(key)
        if entry is None or entry.fresh_until_s <= self._clock():
            entry = self._start(key, compute) or entry
        if entry is None:
            return refusal(_TOO_MANY)
        self._entries.pop(key, None)
        self._entries[key] = entry

        def show(replies: list[Any]) -> Page | Later:
            return replies[0] if isinstance(replies[0], Page) else page(replies[0])

        if entry.future.done():
            return show([entry.future.result()])
        return Later([], show, lambda: refusal(_UNFINISHED), PATIENCE_S, future=entry.future)

    def _start(self, key: str, compute: Callable[[], _Result]) -> _Entry | None:
        """Return None if the node cannot afford another computation now."""
        if self._rested_at_s - self._clock() > REST * BURST_CPU_S:
            return None
        if key not in self._entries and len(self._entries) >= self._size:
            oldest = next((name for name, each in self._entries.items() if each.future.done()), None)
            if oldest is None:
                return None
            del self._entries[oldest]
        entry = _Entry()
        threading.Thread(target=self._run, args=(entry, compute), name="http-compute", daemon=True).start()
        return entry

    def _run(self, entry: _Entry, compute: Callable[[], _Result]) -> None:
        result: _Result | Page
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
