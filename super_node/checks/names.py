"""The addresses of host names, according to the system's resolver."""

from __future__ import annotations

import asyncio
import errno
import math
import secrets
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from super_node.checks.host_names import NO_SUCH_NAME
from super_node.ledger.enrollment.terms import MAX_CHECKS

LOOKUPS = 64  # threads, and as many for slow names
CONTROL_LOOKUPS = 8  # threads for Names.resolver_works
SLOW_NAME_S = 1.0


@dataclass(slots=True)
class _Lookup:
    waiting: set[asyncio.Future[list[str] | OSError]] = field(default_factory=set)
    began: float = math.inf  # when a thread took it


class Names:
    """Runs lookups in threads. A lookup holds its thread until the resolver gives up. So all probes of a name
    share one lookup, and names that were slow the last time have threads of their own."""

    def __init__(self, resolve: Callable[[str], list[str]]) -> None:
        self._resolve = resolve
        self._threads = {slow: ThreadPoolExecutor(LOOKUPS) for slow in (False, True)}
        self._control = ThreadPoolExecutor(CONTROL_LOOKUPS)
        self._under_way: dict[str, _Lookup] = {}
        self._slow: set[str] = set()

    async def resolver_works(self) -> bool:
        """Whether the resolver replies about a name that no owner controls, and that no cache has.

        Resolvers treat `.example` like any other domain (RFC 6761, 6.5), so they must ask the DNS."""
        try:
            await self.look_up(f"{secrets.token_hex(6)}.example.", lambda _: None, control=True)
        except OSError as error:
            return error.errno in NO_SUCH_NAME
        return True

    async def look_up(self, host: str, queued: Callable[[float], None], control: bool = False) -> list[str]:
        """Return the addresses. Raises OSError. Calls `queued` with the seconds that the lookup waited for a
        thread, also when it is canceled."""
        loop, asked = asyncio.get_running_loop(), time.monotonic()
        answer: asyncio.Future[list[str] | OSError] = loop.create_future()
        lookup = self._under_way.get(host) or _Lookup()
        lookup.waiting.add(answer)
        try:
            if host not in self._under_way:
                threads = self._control if control else self._threads[host in self._slow]
                threads.submit(self._in_thread, loop, host, lookup)
                self._under_way[host] = lookup
            found = await answer
        except RuntimeError as error:  # no thread can be started
            found = OSError(errno.EAGAIN, str(error))
        finally:
            lookup.waiting.discard(answer)
            queued(max(min(lookup.began, time.monotonic()) - asked, 0))
        if isinstance(found, OSError):
            raise found
        return found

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
