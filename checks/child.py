"""The process that tests: when each test of a round begins, and whose fault it is if the time runs out.

checks/process.py starts it. It ends with its parent, and when its standard input ends.
"""

from __future__ import annotations

import asyncio
import asyncio.sslproto
import gc
import math
import os
import random
import resource
import signal
import socket
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

import msgspec

from checks.guard import Guard
from checks.probe import LOOKUPS, MOST_ADDRESSES, Prober, Result
from checks.rounds import LENGTH, Order, Report, Setup, back_by_s, framed
from ledger.check_types import Check
from ledger.findings import Saw, pack
from runtime.sockets import end_with_parent, give_way

T = TypeVar("T")

WAIT_S, LONGEST_WAIT_S = 5.0, 30.0
SPREAD = 0.8  # of the time in which a test can begin; the rest, up to WAIT_S, is for those that wait
TICK_S = (0.005, 0.05)  # shortest, longest. Tests begin at ticks: several together cost less than each alone
JITTER_S = 0.003  # a tick that is no later than this is in time
REPORT_S = (0.1, 1.0)  # between two reports: shortest, longest
LOST_SHARE = 0.1  # of a service's time: if this node has wasted more, the service has not failed
MOST_NOTES = 4  # in a report
NICE = 10  # at 19 a busy machine would leave it nothing, and nobody would be tested
_OWN_FILES = 16 + 4 * LOOKUPS  # the resolver has up to two sockets in a lookup
# What a service may come to because this node has kept it waiting.
_FOR_WANT_OF_TIME = (Saw.NO_ADDRESS, Saw.TIMEOUT, Saw.STALLED, Saw.GARBLED)
_TOO_LATE = "its test came too late in the interval: this machine is slow, or checks.at_once too low"
_HELD_UP = "its test was held up: this machine is short of processor time, or many names resolve slowly"


def wait_s(check: Check, length_s: float) -> float:
    """How long a service has to answer."""
    return min(max(WAIT_S, (check.within_ms or 0) / 1000), LONGEST_WAIT_S, length_s / 2)


class Lateness:
    """Adds up by how much ticks were later than slack_s: the process was starved, stopped or busy."""

    def __init__(self, slack_s: float) -> None:
        self._slack_s, self._sum_s, self._due = slack_s, 0.0, math.inf

    def so_far_s(self) -> float:
        """With the tick that is due: after a stop a test may end before that comes."""
        return self._sum_s + max(time.monotonic() - self._due - self._slack_s, 0)

    def expect(self, tick: float) -> None:
        """A tick has come, and this is the time of the next."""
        self._sum_s, self._due = self.so_far_s(), tick


def _busy(why: str) -> Result:
    return Result(Saw.BUSY, note=why)


class Run:
    """One round. slots: how many tests may be under way. send: takes its reports."""

    def __init__(self, order: Order, prober: Prober, slots: int, send: Callable[[Report], object]) -> None:
        self._prober, self._slots, self._send = prober, slots, send
        self._checks, self._opened = order.tests.checks, order.opened
        self._length_s = order.tests.length_ms / 1000
        self._report = Report(order.tests.interval)
        self._report_s = _between(self._length_s / 100, *REPORT_S)
        strictest_s = min((it.within_ms or 1e9 for it in self._checks.values()), default=1e9) / 1000
        self._tick_s = _between(min(self._length_s / 100, strictest_s / 10), *TICK_S)
        self._ends = self._opened + back_by_s(self._length_s)
        now = time.monotonic()
        self._due = sorted(((self._moment(it, now), name) for name, it in self._checks.items()), reverse=True)
        self._under_way: set[asyncio.Task[None]] = set()
        self._over = False
        # Any delay can make an answer slow, but only long ones explain that none has come.
        self._delays = Lateness(JITTER_S)
        self._stalls = Lateness(max(JITTER_S, min(WAIT_S, self._length_s / 2) / 100))

    def _moment(self, check: Check, now: float) -> float:
        room_s = max(self._ends - wait_s(check, self._length_s) - self._tick_s - now, 0)
        return now + random.random() * (room_s - min((1 - SPREAD) * room_s, WAIT_S))

    async def run(self) -> None:
        """Until all is reported. If it is cancelled, it reports what it has and gives up the rest."""
        reported = time.monotonic()
        try:
            while not self._over:
                self._begin_due()
                now = time.monotonic()
                if self._report.findings and now - reported >= self._report_s:
                    reported = now
                    self._flush()
                tick = now + self._tick_s
                if self._due and not self._under_way and not self._report.findings:
                    tick = max(tick, self._due[-1][0])
                self._delays.expect(tick)
                self._stalls.expect(tick)
                await asyncio.sleep(tick - now)
        finally:
            self._over = True
            self._due.clear()
            for test in self._under_way:
                test.cancel()
            if self._report.findings:
                self._flush()

    def _begin_due(self) -> None:
        now = time.monotonic()
        while self._due and self._due[-1][0] <= now:
            if now >= self._ends:
                self._found(self._due.pop()[1], _busy(_TOO_LATE), now, 0)
            elif len(self._under_way) < self._slots:
                test = asyncio.create_task(self._test(self._due.pop()[1]))
                self._under_way.add(test)
                test.add_done_callback(self._ended)
            else:
                break
        if not (self._due or self._under_way or self._over):
            self._over = self._report.last = True
            self._flush()

    def _ended(self, test: asyncio.Task[None]) -> None:
        waited = len(self._under_way) >= self._slots
        self._under_way.remove(test)
        if waited or not self._due:
            self._begin_due()

    async def _test(self, name: str) -> None:
        check, began = self._checks[name], time.monotonic()
        delays_s, stalls_s = self._delays.so_far_s(), self._stalls.so_far_s()
        full_s = wait_s(check, self._length_s)
        given_s = min(full_s, self._ends - began)
        try:
            result = await self._prober.test(check, given_s)
        except Exception as error:  # noqa: BLE001 - a mistake of ours is no miss, and the round goes on
            result = _busy(f"its test has failed with {error!r:.200}")
        took_s, queued_s = time.monotonic() - began, result.queued_s
        within_s = math.inf if check.within_ms is None else check.within_ms / 1000
        if result.saw in _FOR_WANT_OF_TIME:
            if given_s < full_s and took_s >= given_s:
                result = _busy(_TOO_LATE)
            elif self._stalls.so_far_s() - stalls_s + queued_s > LOST_SHARE * full_s:
                result = _busy(_HELD_UP)
        elif result.saw in (Saw.STATUS, Saw.CONNECTED) and took_s > within_s:
            its_own_s = took_s - (self._delays.so_far_s() - delays_s + queued_s)
            result = Result(Saw.SLOW, result.number) if its_own_s > within_s else _busy(_HELD_UP)
        self._found(name, result, began, took_s)

    def _found(self, name: str, result: Result, began: float, took_s: float) -> None:
        report = self._report
        report.findings[name] = pack(result.saw, result.number, 1000 * (began - self._opened), 1000 * took_s)
        report.busy |= result.saw is Saw.BUSY
        if result.note and len(report.notes) < MOST_NOTES:
            cause = name if result.saw is Saw.FORBIDDEN else result.note
            report.notes[cause] = f"{name} is not tested, since {result.note}"

    def _flush(self) -> None:
        report, self._report = self._report, Report(self._report.interval)
        self._send(report)


def _between(value: float, least: float, most: float) -> float:
    return min(max(value, least), most)


def slots_for(at_once: int) -> int:
    """Raises the limit of open files as far as it goes. Returns how many tests at once that has room for."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):  # a sandbox may forbid it
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return max(min(at_once, (files - _OWN_FILES) // MOST_ADDRESSES), 1)


def _schedule(policy: int) -> None:
    with suppress(OSError):  # a sandbox may forbid it
        os.sched_setscheduler(0, policy, os.sched_param(0))


async def serve(node: socket.socket) -> None:
    """Carries out the node's orders, until it closes the socket."""
    reader, writer = await asyncio.open_connection(sock=node)

    async def receive(kind: type[T]) -> T:
        (length,) = LENGTH.unpack(await reader.readexactly(LENGTH.size))
        return msgspec.msgpack.decode(await reader.readexactly(length), type=kind)

    setup = await receive(Setup)
    prober = Prober(Guard(setup.settings.networks), setup.ca, node=setup.node)
    slots = slots_for(setup.settings.at_once)
    gc.freeze()
    give_way(NICE)  # only now, or it would start too slowly on a busy machine
    _schedule(os.SCHED_BATCH)  # when it wakes, it does not push a node off its core
    running = None
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            order = await receive(Order)
            if order.spare:
                _schedule(os.SCHED_IDLE)
            if running is not None:
                running.cancel()
            running = asyncio.create_task(
                Run(order, prober, slots, lambda it: writer.write(framed(it))).run()
            )
    os._exit(0)  # without waiting for the resolver's threads


if __name__ == "__main__":
    end_with_parent(int(sys.argv[1]), signal.SIGKILL)
    # asyncio gives each TLS connection a buffer of 256 KiB, which is more than a test ever reads.
    asyncio.sslproto.SSLProtocol.max_size = 17 * 1024
    asyncio.run(serve(socket.socket(fileno=0)))
