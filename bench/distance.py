"""super node and etcd on three continents. Both run at once, each on its own sites with equal links."""

from __future__ import annotations

import os
import random
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from statistics import median
from typing import Any

from bench.figures import rounded
from bench.loads import OURS
from bench.run import Run
from bench.servers import until
from bench.sites import (
    BAD_DAY,
    GOOD_DAY,
    SITES,
    WORST,
    Sites,
    address,
    three_sites,
    why_unavailable,
    with_dark,
    with_worst,
)
from bench.spread import REFUSALS, Etcd, Spread, SuperNodes
from super_node.demo.mongodb import EmbeddedServer

ETCD = "etcd"
CLIENTS = 4  # at each site, on the bad day
ATTEMPT_S = 0.2  # between two writes that wait for a new leader
PATIENCE_S = 60.0  # for a failover
_VALUE_BYTES = 100_000

Found = dict[str, Any]


def distance(run: Run) -> Found:
    """Measure both systems side by side. They mostly wait for the links, so they hardly compete for CPU."""
    if reason := why_unavailable():
        return {"skipped": reason}
    with ExitStack() as stack:
        sites = [stack.enter_context(three_sites(GOOD_DAY)) for _ in range(2)]
        with sites[0].at(1):
            stack.enter_context(EmbeddedServer(run.directory / "mongodb", address(1)))
        ours = stack.enter_context(SuperNodes(sites[0], run.directory / "ours", run.program))
        both = {OURS: ours, ETCD: stack.enter_context(Etcd(sites[1], run.directory / "etcd"))}
        found: Found = {name: {} for name in both}
        steps = (_placement, _latency, _idle, _refusals, _failovers)
        for done, step in enumerate(steps):
            run.tell(step.__name__.strip("_"), done, len(steps) + 2)
            futures = {name: _in_background(partial(step, cluster, run)) for name, cluster in both.items()}
            for name, future in futures.items():
                found[name] |= future.result()
        both[ETCD].__exit__()
        ours.sites.connect(GOOD_DAY)
        ours.settle(leader=1)
        for done, own_step in enumerate((_tools, _transfers), len(steps)):
            run.tell(own_step.__name__.strip("_"), done, len(steps) + 2)
            found[OURS] |= own_step(ours, run)
        return found


def _in_background(function: Callable[[], Any]) -> Future[Any]:
    """Run the function on a thread that nobody has to wait for after Ctrl-C or a timeout."""
    future: Future[Any] = Future()

    def work() -> None:
        try:
            future.set_result(function())
        except Exception as error:  # noqa: BLE001 - result() raises it
            future.set_exception(error)

    threading.Thread(target=work, daemon=True).start()
    return future


def _placement(cluster: Spread, run: Run) -> Found:
    """Make the leader's site the worst one by changing the links. A manual transfer would be respected."""
    worst, began = cluster.leader(), time.monotonic()
    cluster.sites.connect(with_worst(GOOD_DAY, worst))
    moved_s = None
    while moved_s is None and time.monotonic() < began + 2 * run.amounts.distance_s:
        time.sleep(0.5)
        if cluster.leader() != worst:
            moved_s = rounded(time.monotonic() - began)
    cluster.sites.connect(GOOD_DAY)
    return {"moved_s": moved_s}


def minimum_ms(site: int) -> float:
    """Return the round trip to the leader at site 1, plus the leader's round trip to a majority."""
    to_leader = GOOD_DAY[frozenset((1, site))].round_trip_ms if site != 1 else 0
    return to_leader + GOOD_DAY[frozenset((1, 2))].round_trip_ms


def _latency(cluster: Spread, run: Run) -> Found:
    """One client at a time. Its random pauses keep it from falling into step with the heartbeats."""
    cluster.settle(leader=1)

    def median_ms(request: Callable[[], object]) -> float:
        times_ms = []
        for _ in range(run.amounts.rounds):
            time.sleep(random.uniform(0, 0.25))
            began = time.monotonic()
            request()
            times_ms.append(1000 * (time.monotonic() - began))
        return rounded(median(times_ms))

    found = {
        "write_ms": [median_ms(partial(cluster.write, site)) for site in SITES],
        "read_ms": [median_ms(partial(cluster.read, site)) for site in SITES],
    }
    return found | {"slow_lines": cluster.slow_lines()}


def _idle(cluster: Spread, run: Run) -> Found:
    before, began = cluster.sites.sent_bytes(), time.monotonic()
    time.sleep(run.amounts.distance_s)
    per_second = (cluster.sites.sent_bytes() - before) / (time.monotonic() - began)
    return {"idle_mb_a_day": rounded(per_second * 86_400 / 1e6)}


def _refusals(cluster: Spread, run: Run) -> Found:
    """Site 2 leads, so the far node is behind the longest link."""
    cluster.sites.connect(BAD_DAY)
    cluster.settle(leader=2)
    term, end = cluster.view(2).term, time.monotonic() + run.amounts.distance_s
    served: dict[str, list[bool]] = {"far_reads": [], "others": []}

    def client(site: int) -> None:
        while time.monotonic() < end:
            served["far_reads" if site == WORST else "others"].append(_succeeds(cluster.read, site))
            served["others"].append(_succeeds(cluster.write, site))

    for future in [_in_background(partial(client, site)) for site in SITES * CLIENTS]:
        future.result()
    refused = {name: [each.count(False), len(each)] for name, each in served.items()}
    return refused | {"elections": cluster.view(cluster.leader()).term - term}


def _succeeds(request: Callable[[int], object], site: int) -> bool:
    try:
        request(site)
    except REFUSALS:
        time.sleep(ATTEMPT_S)
        return False
    return True


def _failovers(cluster: Spread, run: Run) -> Found:
    """Sites 1 and 2 lead in turn, and fail."""
    found: Found = {"killed_s": [], "dark_s": [], "worst_won": 0}
    for number in range(run.amounts.distance_failures):
        for fault in ("killed_s", "dark_s"):
            leader = 1 + number % 2
            cluster.settle(leader)
            time.sleep(random.uniform(2, 3))
            if fault == "killed_s":
                cluster.kill(leader)
            else:
                cluster.sites.connect(with_dark(BAD_DAY, leader))
            found[fault].append(rounded(seconds_until_a_write(cluster, set(SITES) - {leader})))
            found["worst_won"] += cluster.view(WORST).leader == WORST
            if fault == "killed_s":
                cluster.start(leader)
            cluster.sites.connect(BAD_DAY)
    return found


def seconds_until_a_write(cluster: Spread, sites: set[int]) -> float:
    """Start new writes again and again, so that a write which is stuck with the old leader delays nothing."""
    began, acknowledged = time.monotonic(), []

    def attempt(site: int) -> None:
        cluster.write(site)
        acknowledged.append(time.monotonic())

    while not acknowledged:
        if time.monotonic() > began + PATIENCE_S:
            raise RuntimeError(f"no write within {PATIENCE_S:.0f} s of the failure")
        for site in sites:
            _in_background(partial(attempt, site))
        time.sleep(ATTEMPT_S)
    return min(acknowledged) - began


def _tools(ours: SuperNodes, _run: Run) -> Found:
    """Time each tool at the far site, and at site 1 with the leader and MongoDB. None: it has failed."""
    tools: dict[str, Callable[[int], float]] = {
        "status": lambda site: ours.type(site, "status"),
        "rewards": lambda site: ours.type(site, "rewards"),
        "/api/v1/records": lambda site: ours.get(site, "/api/v1/records/node-1"),
    }

    def median_s(tool: Callable[[int], float], site: int) -> float | None:
        with suppress(RuntimeError):
            return rounded(median(tool(site) for _ in range(3)))
        return None

    return {"tools_s": {name: [median_s(tool, site) for site in (1, WORST)] for name, tool in tools.items()}}


def _transfers(ours: SuperNodes, run: Run) -> Found:
    """Time a backup at the far site, and the snapshot that rebuilds its node. The data is incompressible."""
    count = int(run.amounts.distance_mb * 1e6 / _VALUE_BYTES)

    def store(number: int) -> None:
        until(partial(ours.write, 1, f"large:{number}", os.urandom(_VALUE_BYTES)), "a large write")

    with ThreadPoolExecutor(8) as writers:
        list(writers.map(store, range(count)))
    ours.settle(leader=1)
    backup_s = ours.type(WORST, "backup", str(run.directory / "far.backup"))
    ours.kill(WORST)
    _compact_log(ours)
    wanted = ours.view(1).applied
    ours.type(WORST, "replace", "--id", str(WORST))
    ours.start(WORST)
    until(lambda: ours.view(WORST).leader, "the new node hears of the leader")
    began = time.monotonic()
    until(lambda: ours.view(WORST).applied >= wanted, "the new node has the data", 300)
    snapshot_s = time.monotonic() - began
    if not ours.info(WORST)["snapshot_index"]:
        raise RuntimeError("the new node has caught up without a snapshot")
    tcp_s = _plain_tcp_s(ours.sites, count * _VALUE_BYTES)
    return {"backup_s": rounded(backup_s), "snapshot_s": rounded(snapshot_s), "tcp_s": rounded(tcp_s)}


def _compact_log(ours: SuperNodes) -> None:
    """Make the leader discard its first entries. A node keeps the log back to its last snapshot but one."""

    def is_compacted() -> bool:
        ours.write(1)
        ours.ask(1, "RAFT", "SNAPSHOT")
        time.sleep(2)
        return ours.info(1)["first_log_index"] > 1

    until(is_compacted, "the leader has compacted its log")


def _plain_tcp_s(sites: Sites, size: int) -> float:
    """Return how long one established TCP connection needs for so many bytes from site 1 to the far site."""
    with ExitStack() as stack:
        with sites.at(WORST):
            listener = stack.enter_context(socket.create_server((address(WORST), 0)))
        with sites.at(1):
            sender = stack.enter_context(socket.create_connection(listener.getsockname()))
        receiver = stack.enter_context(listener.accept()[0])
        began = time.monotonic()
        _in_background(partial(sender.sendall, bytes(size)))
        stack.enter_context(receiver.makefile("rb")).read(size)
        return time.monotonic() - began
