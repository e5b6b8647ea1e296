"""What 10,000 checks a minute on each node cost a full load of SETs.

One cluster takes SETs without a pause. Its followers have no checks in one interval, and checks in the next
two. The first of those two is not measured: it runs all of its own probes as well as the second's early ones.
"""

from __future__ import annotations

import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import pairwise
from typing import Any

from bench.figures import rounded
from bench.loads import fill
from bench.run import Run
from bench.servers import HOST, Server, cluster, running, until
from super_node.raft.security.certificates import Files
from super_node.remote.link import Link, fields
from super_node.runtime.asking import parse_info
from tests.support.services import WELL
from tests.support.usage import checkers_of

A_MINUTE = 10_000
# A thread waits for the prober's part of a TLS handshake. With too few, a slow prober would build up a queue
# at the server, and the probes would time out there.
SERVER_THREADS = 64


class Served:
    """A web server that costs little: each of its threads takes one connection after the other."""

    def __init__(self, listener: socket.socket, tls: Files | None) -> None:
        self.port = listener.getsockname()[1]
        self.url = f"{'https' if tls else 'http'}://{HOST}:{self.port}/"
        self.requests, self._counting = 0, threading.Lock()
        self._listener, self._tls = listener, tls and ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        if tls and self._tls:
            self._tls.load_cert_chain(tls.cert, tls.key)

    def run(self) -> None:
        """Until the listener is shut down."""
        with suppress(OSError):
            while True:
                plain, _ = self._listener.accept()
                plain.settimeout(10)
                with suppress(OSError), self._tls.wrap_socket(plain, True) if self._tls else plain as sock:
                    if sock.recv(4096):
                        with self._counting:
                            self.requests += 1
                    sock.sendall(WELL)


@contextmanager
def served(tls: Files | None = None) -> Iterator[Served]:
    """On a port of loopback."""
    with socket.create_server((HOST, 0), backlog=4096) as listener:
        listener.setsockopt(
            socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 5
        )  # accept once the request is there
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        server = Served(listener, tls)
        for _ in range(SERVER_THREADS):
            threading.Thread(target=server.run, daemon=True).start()
        try:
            yield server
        finally:
            listener.shutdown(socket.SHUT_RDWR)


class Intervals:
    """Follows the leader's intervals, and says what is checked in the next."""

    def __init__(self, link: Link, count: int) -> None:
        self._link, self._names = link, [f"web-{n}" for n in range(count)]
        self.number = 1

    def shown(self, number: int) -> dict[str, Any]:
        """INTERVAL SHOW; empty if it has not opened yet."""
        answer = self._link.ask("INTERVAL", "SHOW", str(number))
        return {} if isinstance(answer, Exception) else fields(answer)

    def check(self, url: str) -> None:
        """From the next interval on."""
        for answer in self._link.ask_all([["FOLLOWER", "CHECK", name, url] for name in self._names]):
            if isinstance(answer, Exception):
                raise answer

    def next(self) -> tuple[float, int]:
        """Waits until the next one opens. Returns the time, and how many commands the leader has had."""
        until(lambda: self.shown(self.number), "an interval")
        while self.shown(self.number + 1):
            self.number += 1
        time.sleep(max(int(self.shown(self.number)["due_at"]) / 1000 - time.time(), 0))
        self.number += 1
        until(lambda: self.shown(self.number), "the next interval", pause_s=0.005)
        return time.monotonic(), int(parse_info(self._link.ask("INFO", "stats"))["total_commands_processed"])


class Children:
    """The nodes' processes that probe. A node replaces a child that hangs."""

    def __init__(self, nodes: Server) -> None:
        self._nodes = nodes
        self.seen: dict[int, float] = {}

    def cpu_s(self) -> float:
        """Of all so far; of one that has ended, as it was last seen."""
        for pid in (child for node in self._nodes.pids for child in checkers_of(node)):
            with suppress(OSError):
                (self.seen[pid],) = Server(0, (pid,)).cpu_s()
        return sum(self.seen.values())


def beside_sets(run: Run) -> dict[str, Any]:
    """rate: SETs a second in each measured interval with checks; without: the mean of the two without checks
    around it."""
    interval_s, keys = run.amounts.checks_interval_s, run.amounts.keys // 10
    rounds = run.amounts.rounds // 3 + 1
    count = round(A_MINUTE * interval_s / 60)
    rewards = {"interval_ms": round(1000 * interval_s), "ban_threshold": 10**6}
    checks = {"networks": [HOST]}
    with (
        served() as http,
        cluster(run.directory, run.program, rewards=rewards, checks=checks) as nodes,
        Link((HOST, (leader := nodes.server()).port), 30) as link,
    ):
        fill(leader, keys)
        intervals = Intervals(link, count)
        intervals.next()
        intervals.check(http.url)
        for _ in range(10):  # until the nodes have started their children
            requests = http.requests
            intervals.next()
            if http.requests - requests > (len(leader.pids) - 1) * count:
                break
        intervals.check("OFF")
        load = f"redis-benchmark -h {HOST} -p {leader.port} -c 50 -n 2000000000 -r {keys} -d 64 -t set --csv"
        with running(load.split(), run.directory / "load.log"):
            marks, received = [intervals.next()], [http.requests]
            first = intervals.number
            for done, change in enumerate([*(http.url, None, "OFF") * rounds, "OFF"]):
                run.tell(f"round {done // 3 + 1}", done, 3 * rounds + 1)
                if change:
                    time.sleep(interval_s / 5)  # until all nodes have scheduled this interval's probes
                    intervals.check(change)
                marks.append(intervals.next())
                received.append(http.requests)
        if intervals.number != first + 3 * rounds + 1:
            raise RuntimeError("the machine is too slow for intervals of this length")
        turns: Counter[str] = Counter()
        for shown in map(intervals.shown, range(first + 2, intervals.number, 3)):
            turns.update({key: int(shown[key]) for key in ("answered", "excused", "missed")})
    rates = [(b[1] - a[1]) / (b[0] - a[0]) for a, b in pairwise(marks)]
    probes = [b - a for a, b in pairwise(received)]
    return {
        "rate": [rounded(each) for each in rates[2::3]],
        "without": [rounded((a + b) / 2) for a, b in pairwise(rates[::3])],
        "checks": count,
        "tests": [sum(probes[2::3]), count * rounds * len(leader.pids)],
        "turns": dict(turns),
    }
