"""Runs the TLS handshakes of connections that are used afterwards.

libcurl closes such a connection when its handle leaves the multi handle, and pycurl's AsyncCurlMulti removes
a handle as soon as the handshake is over.
"""

from __future__ import annotations

import asyncio
import socket

import pycurl


class Tunnels:
    """One multi handle for all, because libcurl parses the CAs once for each."""

    def __init__(self) -> None:
        self._multi = pycurl.CurlMulti()
        self._handshakes: dict[pycurl.Curl, tuple[int, asyncio.Future[pycurl.Curl]]] = {}

    def add(self, curl: pycurl.Curl, line: socket.socket) -> asyncio.Future[pycurl.Curl]:
        """Start the handshake of a CONNECT_ONLY handle. The future raises pycurl.error.

        A client's part of a handshake fits into the socket's buffer, so libcurl waits only to read."""
        loop = asyncio.get_running_loop()
        done: asyncio.Future[pycurl.Curl] = loop.create_future()
        self._multi.add_handle(curl)
        self._handshakes[curl] = line.fileno(), done
        loop.add_reader(line.fileno(), self._advance)
        self._advance()
        return done

    def remove(self, curl: pycurl.Curl) -> None:
        """Close a handle's connection."""
        if curl in self._handshakes:
            self._end(curl).cancel()
        self._multi.remove_handle(curl)

    def _advance(self) -> None:
        self._multi.perform()
        _, succeeded, failed = self._multi.info_read()
        for curl in succeeded:
            if not (done := self._end(curl)).cancelled():
                done.set_result(curl)
        for curl, code, message in failed:
            if not (done := self._end(curl)).cancelled():
                done.set_exception(pycurl.error(code, message))
        if self._handshakes and self._multi.timeout() == 0:
            asyncio.get_running_loop().call_soon(self._advance)

    def _end(self, curl: pycurl.Curl) -> asyncio.Future[pycurl.Curl]:
        descriptor, done = self._handshakes.pop(curl)
        asyncio.get_running_loop().remove_reader(descriptor)
        return done
