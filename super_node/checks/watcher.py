"""Watches the probes' sockets through an epoll object of their own, which the event loop watches in turn.

A probe registers each socket for only one or two events. The loop's add_reader() and add_writer() cost
several times as much as the system call that they make.
"""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable
from contextlib import suppress
from weakref import WeakKeyDictionary

OnReady = Callable[[int], None]  # takes the descriptor


class Watcher:
    """Level-triggered. Errors and hang-ups are always reported."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._epoll = select.epoll()
        self._callbacks: dict[int, OnReady] = {}
        loop.add_reader(self._epoll.fileno(), self._dispatch)

    def watch(self, descriptor: int, events: int, callback: OnReady) -> None:
        """Set or replace a descriptor's events and callback."""
        if descriptor in self._callbacks:
            self._epoll.modify(descriptor, events)
        else:
            self._epoll.register(descriptor, events)
        self._callbacks[descriptor] = callback

    def forget(self, descriptor: int) -> None:
        """Stop watching a descriptor. Call it before closing the descriptor."""
        if self._callbacks.pop(descriptor, None) is not None:
            with suppress(OSError):  # an older libcurl may have closed it already
                self._epoll.unregister(descriptor)

    def _dispatch(self) -> None:
        for descriptor, _ in self._epoll.poll(0, len(self._callbacks) + 1):
            # An earlier callback may have closed this socket.
            if callback := self._callbacks.get(descriptor):
                callback(descriptor)


_watchers: WeakKeyDictionary[asyncio.AbstractEventLoop, Watcher] = WeakKeyDictionary()


def watcher_of(loop: asyncio.AbstractEventLoop) -> Watcher:
    """Return the loop's one watcher."""
    watcher = _watchers.get(loop)
    if watcher is None:
        watcher = Watcher(loop)
        _watchers[loop] = watcher
    return watcher
