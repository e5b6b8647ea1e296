"""Followers by the thousand or by the million, in one thread.

Each one JOINs, sleeps until the turn that its last answer has told, and answers it; a few miss theirs, others
in each interval. What settles nothing (CLUSTERDOWN, INDETERMINATE, a lost connection) is sent again through
the next node. The turns that were answered OK are counted for each follower.
"""

from __future__ import annotations

import math
import random
import re
import selectors
import socket
import time
from array import array
from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from heapq import heappop, heappush
from typing import NamedTuple

import hiredis

from super_node.remote.link import Address
from super_node.runtime.asking import TRY_AGAIN

_JOINING_AT_ONCE = 2000
_TICK_S = 0.005  # how long it gathers what is to be sent
_SPREAD = 0.8  # the share of an interval in which its turns are answered
_LATE_S = 0.05  # an interval opens a little later than told
_PAUSE_S = 0.2  # before something is sent again
_JOIN, _ASK = -1, 0  # in the place of an interval: admit me; I missed my turn, when is the next one?
_OPENS_IN = re.compile(r"its next turn, opens in ([0-9]+) ms")


class _Command(NamedTuple):
    """A REPORT for the interval, or a JOIN. Each try takes the next connection."""

    follower: int
    interval: int
    tries: int = 0

    def again(self) -> _Command:
        return self._replace(tries=self.tries + 1)


class _Connection:
    """sock None: it is opened when it is needed, from open_at on."""

    def __init__(self, address: Address) -> None:
        self.address = address
        self.sock: socket.socket | None = None
        self.open_at = 0.0
        self.reader = hiredis.Reader()
        self.under_way: deque[tuple[_Command, float]] = deque()  # with the time it was sent at
        self.unsent = bytearray()


def name_of(follower: int) -> str:
    """The id under which the follower of that number joins."""
    return f"follower-{follower:07d}"


class Fleet:
    """A context, in which its thread runs. Other threads may read the public fields."""

    def __init__(
        self, addresses: Sequence[Address], count: int, connections: int, interval_s: float, missing: float
    ) -> None:
        """missing: the share that does not answer its turn."""
        self.count = count
        self.joined = 0
        self.interval = 0  # the latest that has opened, as far as answers have told
        self.acknowledged = array("H", bytes(2 * count))  # by follower: the turns for which it was told OK
        self.report_ms = array("f")  # how long each of them took
        self.errors: Counter[str] = Counter()
        self._interval_s, self._missing = interval_s, missing
        self._rng = random.Random(11)
        self._selector = selectors.DefaultSelector()
        self._connections = [_Connection(addresses[n % len(addresses)]) for n in range(connections)]
        self._sending: set[_Connection] = set()
        self._under_way = 0
        self._begun_to_join = 0
        self._turns: dict[int, list[int]] = defaultdict(list)  # by interval: who was told of a turn in it
        self._told = (0, math.inf)  # an interval, and when it opens, as last told
        self._left: list[int] = []  # who has yet to answer the open interval
        self._crowd = 0  # how many had
        self._later: list[tuple[float, _Command]] = []  # a heap
        self._end_at = math.inf
        self._thread = ThreadPoolExecutor(1)

    def __enter__(self) -> Fleet:
        self._serving = self._thread.submit(self._serve)
        return self

    def __exit__(self, *_: object) -> None:
        self._end_at = 0.0
        self._thread.shutdown()
        for connection in self._connections:
            if connection.sock is not None:
                connection.sock.close()
        self._selector.close()
        self._serving.result()

    def all_joined(self) -> bool:
        """Raises what has ended the thread."""
        if self._serving.done():
            self._serving.result()
        return self.joined == self.count

    def finish(self, seconds: float) -> None:
        """Begins no more turns, and waits up to so long for the answers that are still to come."""
        self._end_at = time.monotonic() + seconds
        self._serving.result()

    def opens_at(self, interval: int) -> float:
        """In time.monotonic(); the interval before it closes then."""
        told, at = self._told
        return at + (interval - told) * self._interval_s

    def _serve(self) -> None:
        while (now := time.monotonic()) < self._end_at:
            while self._later and self._later[0][0] <= now:
                self._send(now, heappop(self._later)[1])
            if self._end_at == math.inf:
                self._begin_what_is_due(now)
            elif not self._under_way and all(command.interval <= _ASK for _, command in self._later):
                return
            for connection in self._sending:
                assert connection.sock is not None
                with suppress(BlockingIOError, ConnectionError):  # a lost one is noticed where it is read
                    del connection.unsent[: connection.sock.send(connection.unsent)]
            self._sending = {connection for connection in self._sending if connection.unsent}
            for key, _ in self._selector.select(_TICK_S):
                self._receive(key.data)

    def _begin_what_is_due(self, now: float) -> None:
        while now >= self.opens_at(self.interval + 1) + _LATE_S:
            self._open_interval(self.interval + 1)
        passed = (now - self.opens_at(self.interval)) / (_SPREAD * self._interval_s)
        while self._left and len(self._left) > self._crowd * (1 - passed):
            self._send(now, _Command(self._left.pop(), self.interval))
        while self._begun_to_join < self.count and self._begun_to_join - self.joined < _JOINING_AT_ONCE:
            self._send(now, _Command(self._begun_to_join, _JOIN))
            self._begun_to_join += 1

    def _open_interval(self, interval: int) -> None:
        """Chooses who misses its turn: these ask for their next one when it is over."""
        missed, self._left = self._left, self._turns.pop(interval, [])
        self._rng.shuffle(self._left)
        missed += [self._left.pop() for _ in range(round(len(self._left) * self._missing))]
        for follower in missed:
            at = self.opens_at(interval + 1) + self._rng.random() * self._interval_s / 2
            heappush(self._later, (at, _Command(follower, _ASK)))
        self.interval, self._crowd = interval, len(self._left)

    def _send(self, now: float, command: _Command) -> None:
        connection = self._connections[(command.follower + command.tries) % len(self._connections)]
        if connection.sock is None and now >= connection.open_at:
            self._connect(connection, now)
        if connection.sock is None:
            heappush(self._later, (now + _TICK_S, command.again()))
            return
        name = name_of(command.follower)
        words = (
            ("REPORT", name, command.interval, "answer") if command.interval > 0 else ("JOIN", name, "1.0")
        )
        connection.unsent += hiredis.pack_command(("FOLLOWER", *words))
        connection.under_way.append((command, now))
        self._sending.add(connection)
        self._under_way += 1

    def _connect(self, connection: _Connection, now: float) -> None:
        connection.open_at = now + 1
        with suppress(OSError):
            sock = socket.create_connection(connection.address, timeout=1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setblocking(False)
            self._selector.register(sock, selectors.EVENT_READ, connection)
            connection.sock, connection.reader = sock, hiredis.Reader()

    def _receive(self, connection: _Connection) -> None:
        assert connection.sock is not None
        try:
            data = connection.sock.recv(65536)
        except ConnectionError:
            data = b""
        now = time.monotonic()
        if not data:
            self._lose(connection, now)
            return
        connection.reader.feed(data)
        while (answer := connection.reader.gets()) is not False:
            command, sent_at = connection.under_way.popleft()
            self._under_way -= 1
            if isinstance(answer, hiredis.ReplyError):
                self._refused(now, command, str(answer))
                continue
            if command.interval > 0:
                self.acknowledged[command.follower] += 1
                self.report_ms.append(1000 * (now - sent_at))
            self.joined += command.interval == _JOIN
            _, turn, wait_ms = answer.split()
            self._plan_turn(now, command.follower, int(turn), int(wait_ms) / 1000)

    def _plan_turn(self, now: float, follower: int, turn: int, wait_s: float) -> None:
        if wait_s:
            self._told = (turn, now + wait_s)
        if turn > self.interval:
            self._turns[turn].append(follower)
        else:
            heappush(self._later, (now + wait_s + _LATE_S, _Command(follower, turn)))

    def _refused(self, now: float, command: _Command, error: str) -> None:
        self.errors[error.partition(" ")[0]] += 1
        if error.startswith(TRY_AGAIN):
            heappush(self._later, (now + _PAUSE_S, command.again()))
        elif early := _OPENS_IN.search(error):
            heappush(self._later, (now + int(early[1]) / 1000 + _LATE_S, command))
        elif command.interval == _JOIN:
            raise RuntimeError(f"JOIN was refused: {error}")
        else:
            heappush(self._later, (now + self._interval_s, _Command(command.follower, _ASK)))

    def _lose(self, connection: _Connection, now: float) -> None:
        assert connection.sock is not None
        self._selector.unregister(connection.sock)
        connection.sock.close()
        connection.sock, connection.open_at = None, now + 1
        connection.unsent.clear()
        self._sending.discard(connection)
        while connection.under_way:
            heappush(self._later, (now, connection.under_way.popleft()[0].again()))
            self.errors["LOST"] += 1
            self._under_way -= 1
