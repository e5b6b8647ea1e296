"""Opens a probe's connections: resolves the name, applies the guard, and dials (RFC 8305).

Every check type gets its addresses here, and libcurl neither resolves nor dials. So the guard judges exactly
the addresses that are dialed. The error of each address is also known, which libcurl does not report, and
which distinguishes a node without IPv6 from a service that is down.
"""

from __future__ import annotations

import asyncio
import errno
import math
import os
import select
import socket
import struct
import time
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from functools import lru_cache
from itertools import chain, zip_longest
from typing import Any

from super_node.checks.guard import MOST_CACHED, Address, Guard, address_of
from super_node.checks.host_names import NO_SUCH_NAME
from super_node.checks.names import Names
from super_node.checks.result import ProbeError, Result
from super_node.checks.watcher import watcher_of
from super_node.ledger.measurement.check_types import Target
from super_node.ledger.measurement.findings import FindingCode

PRIVATE, PUBLIC = 1, 2  # scopes: a node that reaches one also reaches those below it
MOST_ADDRESSES = 4  # of one name
NEXT_ADDRESS_S = 0.25  # RFC 8305
FIRST_WINDOW = 14_600  # bytes that TCP sends before it waits for an acknowledgment (RFC 6928)
NO_ROUTE_HERE = (FindingCode.UNDIALABLE, FindingCode.OFFLINE)
_ONLY_PUBLIC = Guard(["public"])
_SHORT_OF = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EADDRNOTAVAIL, errno.EAGAIN)
# If all of a name's addresses fail, the probe reports the failure that comes first here.
_PRECEDENCE = (
    FindingCode.REFUSED,
    FindingCode.TIMEOUT,
    FindingCode.NO_REPLY,
    FindingCode.BUSY,
    FindingCode.UNUSABLE,
    FindingCode.NO_ROUTE,
    FindingCode.OFFLINE,
    FindingCode.UNDIALABLE,
)
# tcpi_last_data_recv (ms ago), tcpi_rtt (µs) and tcpi_bytes_received of linux/tcp.h
_TCP_INFO = struct.Struct("=52xI12xI56xQ")
_JIFFY_S = 0.01  # the coarsest resolution of tcpi_last_data_recv


# Contacts an address and port. Raises ProbeError.
type Dial[Reached] = Callable[[Address, int], Coroutine[Any, Any, Reached]]


async def readable(sock: socket.socket, until: float | None = None) -> None:
    """Wait until the socket has data or an error, or until that time by time.monotonic()."""
    await _ready(sock.fileno(), select.EPOLLIN, until)


async def _ready(descriptor: int, events: int, until: float | None = None) -> None:
    loop = asyncio.get_running_loop()
    watcher = watcher_of(loop)
    ready = loop.create_future()
    watcher.watch(descriptor, events, lambda _: _wake(ready))
    timer = None if until is None else loop.call_later(until - time.monotonic(), _wake, ready)
    try:
        await ready
    finally:
        watcher.forget(descriptor)
        if timer is not None:
            timer.cancel()


def _wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)


class DialedConnection(socket.socket):
    """A TCP connection. dial_s: how long it took to connect. round_trip_s: as the kernel measured it then."""

    dial_s = round_trip_s = 0.0

    def start(self, address: Address, port: int) -> None:
        """Start to connect. Raises OSError if this machine refuses to, or if a local port is closed."""
        self.setblocking(False)
        if (code := self.connect_ex((str(address), port))) not in (0, errno.EINPROGRESS):
            raise OSError(code, os.strerror(code))

    async def established(self) -> None:
        """Wait for the handshake. Raises OSError."""
        await _ready(self.fileno(), select.EPOLLOUT)
        if code := self.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        self.round_trip_s = self._info()[1] / 1e6

    async def transmit(self, data: bytes) -> None:
        """Send all of the bytes. Raises OSError."""
        await asyncio.get_running_loop().sock_sendall(self, data)

    async def receive(self, most: int = 65_536) -> bytes:
        """Return the next bytes, or none at the end of the stream. Raises OSError."""
        while True:
            await readable(self)
            with suppress(BlockingIOError):
                return self.recv(most)

    def transit_s(self, size: int) -> float:
        """Return the time that TCP needs for a request and a response of `size` bytes.

        The first window takes one round trip, and each further round trip doubles the window."""
        return max(math.ceil(math.log2(size / FIRST_WINDOW + 1)), 1) * self.round_trip_s

    def service_s(self, took_s: float, read_at: float, size: int = 0) -> float:
        """Return the service's own part of the time until this process had read a response, at `read_at`."""
        return max(took_s - self.unread_s(read_at) - self.transit_s(size), 0)

    def received(self) -> int:
        """Return the number of bytes that have arrived."""
        return self._info()[2]

    def unread_s(self, read_at: float) -> float:
        """Return how long the last data had waited in the kernel when this process read it at `read_at`."""
        ago_s = self._info()[0] / 1000
        return max(read_at - (time.monotonic() - ago_s) - _JIFFY_S, 0)

    def _info(self) -> tuple[int, int, int]:
        try:
            info = self.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        except OSError:  # a sandbox may provide only a part of it, or nothing
            info = b""
        return _TCP_INFO.unpack(info.ljust(_TCP_INFO.size, b"\0"))


class Attempt:
    """The network as one probe sees it.

    if_late: the result if the time runs out now; a check type updates it as the probe advances.
    name_is_unknown: the resolver has replied that the name has no address.
    addresses: the allowed ones of the latest host.
    reached: the addresses that have responded. not_dialed: those that the guard or this machine has refused.
    target: the check's own. dialed: where CONNECT sends its connections.
    asked_at: when the probe began, by time.time()."""

    target = dialed = Target("", "", 0, "")

    def __init__(
        self, guard: Guard, names: Names, line: type[DialedConnection], wait_s: float, extra_s: float
    ) -> None:
        self._guard, self._names, self._line, self._extra_s = guard, names, line, extra_s
        self._next_address_s = min(NEXT_ADDRESS_S, wait_s / 8)
        self.deadline = asyncio.get_running_loop().time() + wait_s
        self.timeout = asyncio.timeout_at(self.deadline)
        self.if_late = Result(FindingCode.NO_ADDRESS)
        self.wait_s, self.asked_at = wait_s, time.time()
        self.queued_s = 0.0
        self.name_is_unknown = False
        self.own_address = ""  # see Result.address
        self.addresses: list[Address] = []
        self.reached: list[Address] = []
        self.not_dialed: list[Address] = []

    @property
    def scope(self) -> int:
        """PRIVATE if the host has only private addresses, and otherwise PUBLIC."""
        return PRIVATE if self.addresses and not any(map(_ONLY_PUBLIC.allows, self.addresses)) else PUBLIC

    async def connect(self, host: str, port: int) -> DialedConnection:
        """Return a connection, which the caller closes. host: from ascii_host. Raises ProbeError."""
        return await self.reach(host, port, self._dial, FindingCode.TIMEOUT)

    async def reach[Reached](
        self, host: str, port: int, dial: Dial[Reached], silence: FindingCode
    ) -> Reached:
        """Return what `dial` gets from the first allowed address that responds. Raises ProbeError."""
        if host == self.target.host:
            host, port = self.dialed.host, self.dialed.port if port == self.target.port else port
        if (literal := _literal(host)) is not None:
            found = [literal]
        else:
            found = await self._look_up(host)
            if host == self.dialed.host:
                self.own_address = str(min(found, key=int))
        self.addresses = allowed = [each for each in found if self._guard.allows(each)]
        if not allowed:
            self.not_dialed += found
            note = f"checks.networks does not allow its address {found[0]}; add the address to probe it"
            raise ProbeError(FindingCode.FORBIDDEN, note=note)
        self.if_late = Result(silence)
        if len(allowed) == 1:
            return await self._contact(allowed[0], port, dial)
        first = [each for each in allowed if each.version == allowed[0].version]
        other = [each for each in allowed if each.version != allowed[0].version]
        alternating = [each for each in chain(*zip_longest(first, other)) if each is not None]
        return await self._race(alternating[:MOST_ADDRESSES], port, dial)

    async def _contact[Reached](self, address: Address, port: int, dial: Dial[Reached]) -> Reached:
        try:
            reached = await dial(address, port)
        except ProbeError as error:
            if error.result.saw in NO_ROUTE_HERE:
                self.not_dialed.append(address)
            raise
        self.reached.append(address)
        return reached

    async def _look_up(self, host: str) -> list[Address]:
        """Return the name's addresses, and extend the deadline by the time of the lookup, up to extra_s."""
        self.if_late, began = Result(FindingCode.NO_ADDRESS), time.monotonic()
        try:
            found = await self._names.look_up(host, self._was_queued)
        except OSError as error:
            if not isinstance(error, socket.gaierror) or error.errno == socket.EAI_MEMORY:
                raise ProbeError(FindingCode.BUSY, note=f"this node cannot resolve names: {error}") from None
            self.name_is_unknown = error.errno in NO_SUCH_NAME
            raise ProbeError(FindingCode.NO_ADDRESS) from None
        added_s = min(time.monotonic() - began, self._extra_s)
        self._extra_s -= added_s
        self.deadline += added_s
        self.timeout.reschedule(self.deadline)
        return [*dict.fromkeys(map(address_of, found))]

    def _was_queued(self, seconds: float) -> None:
        self.queued_s += seconds

    async def _race[Reached](self, addresses: list[Address], port: int, dial: Dial[Reached]) -> Reached:
        """Return the first success. The next address is dialed after a delay, or when one fails."""
        tries: list[asyncio.Task[Reached]] = []
        won = None
        try:
            while won is None:
                if addresses:
                    tries.append(asyncio.create_task(self._contact(addresses.pop(0), port, dial)))
                pending = [each for each in tries if not each.done()]
                if not pending:
                    raise _most_significant(each.exception() for each in tries)
                timeout = self._next_address_s if addresses else None
                await asyncio.wait(pending, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                won = next((each for each in tries if each.done() and not each.exception()), None)
            return won.result()
        finally:
            for each in tries:
                is_spare = each is not won and not each.cancel() and not each.exception()
                if is_spare and isinstance(line := each.result(), DialedConnection):
                    line.close()

    async def _dial(self, address: Address, port: int) -> DialedConnection:
        began, started = time.monotonic(), False
        try:
            line = self._line(socket.AF_INET if address.version == 4 else socket.AF_INET6)
            try:
                line.start(address, port)
                started = True
                await line.established()
            except BaseException:
                line.close()
                raise
        except OSError as error:
            raise failure(error, address, started) from None
        line.dial_s = time.monotonic() - began
        return line


@lru_cache(MOST_CACHED)
def _literal(host: str) -> Address | None:
    """Return the address that the host spells, or None for a name."""
    try:
        return address_of(host)
    except ValueError:
        return None


def failure(error: OSError, address: Address, started: bool) -> ProbeError:
    """Classify the error of one address. started: a packet was sent, so the error came from the network."""
    if isinstance(error, ConnectionError):
        return ProbeError(FindingCode.REFUSED)
    if started:
        return ProbeError(FindingCode.TIMEOUT if isinstance(error, TimeoutError) else FindingCode.NO_ROUTE)
    # A machine on which IPv6 is disabled has no source address for it.
    if error.errno in _SHORT_OF and (error.errno, address.version) != (errno.EADDRNOTAVAIL, 6):
        return ProbeError(FindingCode.BUSY, note=f"this node cannot open a socket: {error}")
    # A machine without an IPv4 route has most likely lost its network.
    is_offline = error.errno == errno.ENETUNREACH and address.version == 4
    saw = FindingCode.OFFLINE if is_offline else FindingCode.UNDIALABLE
    return ProbeError(saw, note=f"this node cannot connect to its IPv{address.version} address: {error}")


def _most_significant(errors: Iterable[BaseException | None]) -> BaseException:
    def rank(error: BaseException) -> int:
        return _PRECEDENCE.index(error.result.saw) if isinstance(error, ProbeError) else -1

    return min(filter(None, errors), key=rank)
