"""One test: look the name up, dial an address that the guard allows, and ask.

aiohttp gets a connection that stands, and neither resolves nor dials. So the address that was judged is the
one that is dialled, however the URL spells it and whatever the name leads to a moment later.
"""

from __future__ import annotations

import asyncio
import errno
import math
import socket
import ssl
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from itertools import chain, zip_longest
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from yarl import URL

from checks.guard import Address, Guard, address_of
from ledger.check_types import Check, Target
from ledger.findings import Saw
from ledger.terms import MAX_CHECKS
from runtime.program import VERSION

MOST_BYTES = 64 * 1024  # of an answer, with its head
TLS_BYTES = 32 * 1024  # besides, for the handshake and the rest of the last record
LEAST_READ = 32  # what a read counts for, so that an answer in single bytes costs few of them
MOST_ADDRESSES = 4  # of one name
NEXT_ADDRESS_S = 0.25  # RFC 8305
LOOKUPS = 64  # threads, and as many for slow names
SLOW_NAME_S = 1.0
HEADERS = {"Accept-Encoding": "identity", "Connection": "close"}
_SHORT_OF = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EADDRNOTAVAIL, errno.EAGAIN)


@dataclass(slots=True)
class Result:
    """note: for the node's log. queued_s: how long the name has waited for other names."""

    saw: Saw
    number: int = 0
    note: str = ""
    queued_s: float = 0.0


class _Failed(Exception):
    """Ends a test."""

    def __init__(self, saw: Saw, number: int = 0, note: str = "") -> None:
        self.saw, self.number, self.note = saw, number, note


class Line(socket.socket):
    """A socket whose stream ends after so many bytes, for TLS and for HTTP alike."""

    left = MOST_BYTES

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        data = super().recv(min(size, self.left), flags) if self.left > 0 else b""
        self.left -= max(len(data), LEAST_READ)
        return data

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        size = min(nbytes or len(buffer), self.left)
        count = super().recv_into(buffer, size, flags) if size > 0 else 0
        self.left -= max(count, LEAST_READ)
        return count

    async def dial(self, address: Address, port: int) -> None:
        """Raises OSError."""
        self.setblocking(False)
        await asyncio.get_running_loop().sock_connect(self, (str(address), port))


def resolve(host: str) -> list[str]:
    """By the system's resolver, in its order. As bytes, or Python would refuse some names itself."""
    return [str(each[4][0]) for each in socket.getaddrinfo(host.encode(), None, type=socket.SOCK_STREAM)]


@dataclass(slots=True)
class _Lookup:
    waiting: set[asyncio.Future[list[str] | OSError]] = field(default_factory=set)
    began: float = math.inf  # when a thread took it


class _Names:
    """A lookup holds its thread until the resolver gives up. So all tests of a name share one lookup, and
    names that were slow the last time have threads of their own."""

    def __init__(self, resolve: Callable[[str], list[str]]) -> None:
        self._resolve = resolve
        self._threads = {slow: ThreadPoolExecutor(LOOKUPS) for slow in (False, True)}
        self._under_way: dict[str, _Lookup] = {}
        self._slow: set[str] = set()

    async def look_up(self, host: str, result: Result) -> list[str]:
        """Sets result.queued_s, also when it is cancelled."""
        loop, asked = asyncio.get_running_loop(), time.monotonic()
        answer: asyncio.Future[list[str] | OSError] = loop.create_future()
        lookup = self._under_way.get(host) or _Lookup()
        lookup.waiting.add(answer)
        try:
            if host not in self._under_way:
                self._threads[host in self._slow].submit(self._in_thread, loop, host, lookup)
                self._under_way[host] = lookup
            found = await answer
        except RuntimeError as error:  # no thread is to be had
            found = OSError(errno.EAGAIN, str(error))
        finally:
            lookup.waiting.discard(answer)
            result.queued_s = max(min(lookup.began, time.monotonic()) - asked, 0)
        if isinstance(found, list):
            return found
        if isinstance(found, socket.gaierror) and found.errno != socket.EAI_MEMORY:
            raise _Failed(Saw.NO_ADDRESS)
        raise _Failed(Saw.BUSY, note=f"no name can be looked up: {found}")

    def _in_thread(self, loop: asyncio.AbstractEventLoop, host: str, lookup: _Lookup) -> None:
        lookup.began = time.monotonic()
        found: list[str] | OSError = OSError("it has waited too long")
        try:
            if lookup.waiting:
                found = self._resolve(host)
        except OSError as error:
            found = error
        finally:
            loop.call_soon_threadsafe(self._end, host, lookup, found, time.monotonic() - lookup.began)

    def _end(self, host: str, lookup: _Lookup, found: list[str] | OSError, took_s: float) -> None:
        if self._under_way.get(host) is lookup:
            del self._under_way[host]
        if took_s >= SLOW_NAME_S:
            if len(self._slow) >= MAX_CHECKS:
                self._slow.pop()
            self._slow.add(host)
        elif isinstance(found, list):
            self._slow.discard(host)
        for answer in lookup.waiting:
            if not answer.done():
                answer.set_result(found)


_connection: ContextVar[list[ResponseHandler]] = ContextVar("connection")


class _Dialled(aiohttp.BaseConnector):
    """Gives a test the connection that it has made, once: aiohttp asks for another if the first breaks."""

    async def _create_connection(self, *_: Any, **__: Any) -> ResponseHandler:
        if not _connection.get():
            raise aiohttp.ClientConnectionError("a test sends one request")
        return _connection.get().pop()


class Prober:
    """Make it in the running loop. ca: PEM, or empty. resolve and line are all that touches the network.
    node: the id by which it names itself to a service."""

    def __init__(
        self,
        guard: Guard,
        ca: str,
        resolve: Callable[[str], list[str]] = resolve,
        line: type[Line] = Line,
        node: int = 0,
    ) -> None:
        self._guard, self._names, self._line = guard, _Names(resolve), line
        # Not create_default_context(), which is stricter from Python 3.13 on: all nodes have to judge alike.
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.load_default_certs()
        if ca:
            self._tls.load_verify_locations(cadata=ca)
        self._session = aiohttp.ClientSession(
            connector=_Dialled(limit=0, force_close=True),
            headers={"User-Agent": f"super-node/{VERSION} (check by node {node})", **HEADERS},
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            trust_env=False,
            timeout=aiohttp.ClientTimeout(),
            max_line_size=MOST_BYTES,
            max_field_size=MOST_BYTES,
        )

    async def close(self) -> None:
        """After the last test."""
        await self._session.close()

    async def test(self, check: Check, wait_s: float) -> Result:
        """What the service does within wait_s. Whether that was slow is for the caller to say."""
        target = check.target
        result = Result(Saw.NO_ADDRESS)  # at each step: what it means if the time runs out
        try:
            async with asyncio.timeout(wait_s):
                addresses = await self._addresses(target.host, result)
                result.saw = Saw.TIMEOUT
                line = await self._connect(addresses, target.port, min(NEXT_ADDRESS_S, wait_s / 8))
                if target.scheme == "tcp":
                    line.close()
                    result.saw = Saw.CONNECTED
                else:
                    result.saw = Saw.STALLED
                    result.saw, result.number = await self._talk(line, check, target)
        except TimeoutError:
            pass
        except _Failed as failed:
            result.saw, result.number, result.note = failed.saw, failed.number, failed.note
        return result

    async def _addresses(self, host: str, result: Result) -> list[Address]:
        """Those to try, the two families in turns."""
        try:
            found = [address_of(host)]
        except ValueError:
            found = [*dict.fromkeys(map(address_of, await self._names.look_up(host, result)))]
        allowed = [each for each in found if self._guard.allows(each)]
        if not allowed:
            cure = "add it there if this node is to test it"
            raise _Failed(Saw.FORBIDDEN, note=f"checks.networks does not have its address {found[0]}; {cure}")
        first = [each for each in allowed if each.version == allowed[0].version]
        other = [each for each in allowed if each.version != allowed[0].version]
        return [each for each in chain(*zip_longest(first, other)) if each is not None][:MOST_ADDRESSES]

    async def _connect(self, addresses: list[Address], port: int, delay_s: float) -> Line:
        """The first connection that stands. The next address is tried after delay_s, or when one fails."""
        if len(addresses) == 1:
            return await self._dial(addresses[0], port)
        tries: list[asyncio.Task[Line]] = []
        won = None
        try:
            while won is None:
                if addresses:
                    tries.append(asyncio.create_task(self._dial(addresses.pop(0), port)))
                pending = [each for each in tries if not each.done()]
                if not pending:
                    raise _most_telling(each.exception() for each in tries)
                timeout = delay_s if addresses else None
                await asyncio.wait(pending, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                won = next((each for each in tries if each.done() and not each.exception()), None)
            return won.result()
        finally:
            for each in tries:
                if each is not won and not each.cancel() and not each.exception():
                    each.result().close()

    async def _dial(self, address: Address, port: int) -> Line:
        try:
            line = self._line(socket.AF_INET if address.version == 4 else socket.AF_INET6)
            try:
                await line.dial(address, port)
            except BaseException:
                line.close()
                raise
        except OSError as error:
            if error.errno in _SHORT_OF:
                raise _Failed(Saw.BUSY, note=f"no socket is to be had: {error}") from None
            if isinstance(error, ConnectionError):
                raise _Failed(Saw.REFUSED) from None
            raise _Failed(Saw.TIMEOUT if isinstance(error, TimeoutError) else Saw.NO_ROUTE) from None
        return line

    async def _talk(self, line: Line, check: Check, target: Target) -> tuple[Saw, int]:
        """The transport closes the line, also if the handshake fails."""
        loop, secure = asyncio.get_running_loop(), target.scheme == "https"
        line.left += TLS_BYTES * secure
        transport = None
        try:
            transport, protocol = await loop.create_connection(
                lambda: ResponseHandler(loop),
                sock=line,
                ssl=self._tls if secure else None,
                server_hostname=target.host.rstrip(".") if secure else None,
            )
            peer = transport.get_extra_info("peercert")
            _connection.set([protocol])
            saw, status = await self._ask(check, target)
        except ssl.SSLCertVerificationError as error:
            return Saw.BAD_CERTIFICATE, error.verify_code
        except (OSError, aiohttp.ClientError, aiohttp.http.HttpProcessingError):
            return Saw.GARBLED, 0
        finally:
            if transport is not None:
                transport.abort()
        if saw is Saw.STATUS and peer and check.certificate_days is not None:
            days = int((ssl.cert_time_to_seconds(peer["notAfter"]) - time.time()) // 86_400)
            if days < check.certificate_days:
                return Saw.CERTIFICATE_ENDS, days
        return saw, status

    async def _ask(self, check: Check, target: Target) -> tuple[Saw, int]:
        host = f"[{target.host}]" if ":" in target.host else target.host
        if target.port != (443 if target.scheme == "https" else 80):
            host += f":{target.port}"
        url = URL.build(scheme="http", host="dialled", path=target.path, encoded=True)
        async with self._session.get(url, headers={"Host": host}, allow_redirects=False) as response:
            status = response.status
            if status != check.status if check.status is not None else not 200 <= status < 300:
                return Saw.WRONG_STATUS, status
            if check.text and not await _holds(response.content, check.text.encode()):
                return Saw.NO_TEXT, status
            return Saw.STATUS, status


def _most_telling(errors: Iterable[BaseException | None]) -> BaseException:
    """Of a name's addresses: that this node has no IPv6 says less than a refusal over IPv4."""
    order = (Saw.REFUSED, Saw.TIMEOUT, Saw.BUSY, Saw.NO_ROUTE)
    return min(filter(None, errors), key=lambda it: order.index(it.saw) if isinstance(it, _Failed) else -1)


async def _holds(body: aiohttp.StreamReader, text: bytes) -> bool:
    """Reads no further than to the text. A body that is cut off, as Line does it, just ends."""
    seen = bytearray()
    with suppress(aiohttp.ClientPayloadError):
        while piece := await body.read(MOST_BYTES - len(seen)):
            seen += piece
            if text in seen[-len(piece) - len(text) :]:
                return True
    return False
