"""Limits how many requests run at once, because each thread competes with Raft for the interpreter."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from super_node.runtime.progress import Progress

MOST_PAGES, MOST_SLOW = 4, 2
_POLL_S = 0.05

_thread = threading.local()


class Lanes:
    """Every request begins in the shared lane, which runs one thread at a time. The dashboard and the public
    pages stay there, so their caches need no locks. A logged-in user's other pages move to `pages` or `slow`.
    """

    def __init__(self) -> None:
        self.pages, self._slow = threading.Semaphore(MOST_PAGES), threading.Semaphore(MOST_SLOW)
        self._shared = threading.Lock()
        self._slow_threads: list[int] = []

    @property
    def has_slow_request(self) -> bool:
        """Whether a request that works on the whole fleet is running."""
        return bool(self._slow_threads)

    def giving_way(self, within_s: float) -> Progress:
        """Return a Progress for background work. It pauses during slow requests, until this time is over."""
        deadline = time.monotonic() + within_s

        def pause(_step: str, _done: int, _total: int) -> None:
            while self.has_slow_request and time.monotonic() < deadline:
                time.sleep(_POLL_S)

        return pause

    @contextmanager
    def slow(self) -> Iterator[None]:
        """Run in the slow lane."""
        with self._slow:
            self._slow_threads.append(threading.get_ident())
            try:
                yield
            finally:
                self._slow_threads.remove(threading.get_ident())

    @contextmanager
    def shared(self) -> Iterator[None]:
        """Run in the shared lane."""
        with self._shared:
            _thread.lock = self._shared
            try:
                yield
            finally:
                _thread.lock = None


@contextmanager
def aside() -> Iterator[None]:
    """Leave the shared lane while waiting, if this thread is in it."""
    lock, _thread.lock = getattr(_thread, "lock", None), None
    if lock:
        lock.release()
    try:
        yield
    finally:
        if lock:
            lock.acquire()
        _thread.lock = lock
