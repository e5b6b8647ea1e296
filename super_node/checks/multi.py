"""Drives libcurl's transfers from the event loop, through its multi_socket interface.

pycurl's AsyncCurlMulti does not fit: it removes a handle as soon as its transfer is over, which closes a
connection that a probe still needs after the handshake.
"""

from __future__ import annotations

import asyncio
import select

import pycurl

from super_node.checks.result import ProbeError
from super_node.checks.watcher import watcher_of
from super_node.ledger.measurement.findings import FindingCode

_EPOLL_EVENTS = {
    pycurl.POLL_IN: select.EPOLLIN,
    pycurl.POLL_OUT: select.EPOLLOUT,
    pycurl.POLL_INOUT: select.EPOLLIN | select.EPOLLOUT,
}


class Multi:
    """One multi handle for all transfers, because libcurl parses the CAs once for each.

    Create it in the running loop."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._watcher = watcher_of(self._loop)
        self._timer: asyncio.Handle | None = None
        self._transfers: dict[pycurl.Curl, asyncio.Future[None]] = {}
        self._multi = pycurl.CurlMulti()
        self._multi.setopt(pycurl.M_PIPELINING, pycurl.PIPE_NOTHING)
        self._multi.setopt(pycurl.M_SOCKETFUNCTION, self._set_events)
        self._multi.setopt(pycurl.M_TIMERFUNCTION, self._set_timer)

    def add(self, curl: pycurl.Curl) -> asyncio.Future[None]:
        """Start a transfer, which the caller must remove. The future raises pycurl.error or ProbeError."""
        done: asyncio.Future[None] = self._loop.create_future()
        self._multi.add_handle(curl)
        self._transfers[curl] = done
        return done

    def remove(self, curl: pycurl.Curl) -> None:
        """End a transfer and close its connection, unless that has been done."""
        done = self._transfers.pop(curl, None)
        if done is not None:
            done.cancel()  # also keeps asyncio from logging an error that nobody has awaited
            self._multi.remove_handle(curl)

    def _set_events(self, wanted: int, descriptor: int, *_: object) -> None:
        if wanted in _EPOLL_EVENTS:
            self._watcher.watch(descriptor, _EPOLL_EVENTS[wanted], self._advance)
        else:
            self._watcher.forget(descriptor)

    def _set_timer(self, timeout_ms: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if timeout_ms < 0:
            self._timer = None
        elif timeout_ms == 0:
            self._timer = self._loop.call_soon(self._advance, pycurl.SOCKET_TIMEOUT)
        else:
            self._timer = self._loop.call_later(timeout_ms / 1000, self._advance, pycurl.SOCKET_TIMEOUT)

    def _advance(self, descriptor: int) -> None:
        try:
            self._multi.socket_action(descriptor, 0)  # 0: libcurl finds out what the socket is ready for
        except pycurl.error:  # the fault is this node's, so the transfers must not time out
            for curl in self._transfers:
                self._end(curl, ProbeError(FindingCode.BUSY, note="libcurl has failed on this node"))
            return
        _, succeeded, failed = self._multi.info_read()
        for curl in succeeded:
            self._end(curl, None)
        for curl, code, message in failed:
            self._end(curl, pycurl.error(code, message))

    def _end(self, curl: pycurl.Curl, error: Exception | None) -> None:
        done = self._transfers[curl]
        if done.done():  # its probe was canceled
            return
        if error is None:
            done.set_result(None)
        else:
            done.set_exception(error)
