"""The cases that load servers with SET, GET and scripts.

All servers of a case run all the time, and one is loaded at a time. A round gives each the same short load,
in an order that changes from round to round, so that what disturbs the machine strikes them alike.
"""

from __future__ import annotations

import csv
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

import redis
from redis.lock import Lock

from bench import etcd_client
from bench.figures import percentile, rounded
from bench.run import Run
from bench.servers import HOST, Server, cluster, etcd, redis_server
from tests.support.usage import usage_of

OURS, OTHER, REDIS, ETCD = "super node", "the other build", "redis-server", "etcd"
SNAPSHOT_EVERY = 5_000  # log entries, in the steady load
COUNT_SCRIPT = "628bd136a573a06b346879695681af12ccef300f"  # the fixed window of the library limits
Series = dict[str, list[float]]  # by figure: its value in each round
Compared = dict[str, dict[str, Series]]  # by load and system


@dataclass(frozen=True, slots=True)
class Load:
    """command: the name of a test of redis-benchmark, or the very words. keys: how many it draws from; size:
    bytes of a value."""

    name: str
    command: str | tuple[str, ...]
    clients: int
    keys: int
    pipeline: int = 1
    size: int = 64


def five_loads(keys: int) -> list[Load]:
    """Return the loads that are compared with redis-server."""
    return [
        Load("SET, 1 client", "set", 1, keys),
        Load("SET, 50 clients", "set", 50, keys),
        Load("SET, 50 clients, pipeline 16", "set", 50, keys, pipeline=16),
        Load("SET, 200 clients", "set", 200, keys),
        Load("GET, 50 clients, quorum read", "get", 50, keys),
    ]


def builds(run: Run) -> dict[str, tuple[str, ...]]:
    """Return the command of each build to measure, by name."""
    return {OURS: run.program} | ({OTHER: run.against} if run.against else {})


def speed(run: Run) -> Compared:
    """The five loads beside redis-server, and beside another build if there is one."""
    keys = run.amounts.keys // 10
    with ExitStack() as stack:
        servers: dict[str, Callable[[], Server]] = {}
        servers[OURS] = stack.enter_context(cluster(run.directory, run.program)).server
        if run.against:
            servers[OTHER] = stack.enter_context(cluster(run.directory / "other", run.against)).server
        yardstick = stack.enter_context(redis_server(run.directory))
        servers[REDIS] = lambda: yardstick
        for server in servers.values():
            fill(server(), keys)
        return in_turns(run, five_loads(keys), servers, run.amounts.rounds)


def beside_etcd(run: Run) -> Compared:
    """SETs of 1 and of 50 clients, beside as many Puts."""
    with cluster(run.directory, run.program) as nodes, etcd(run.directory) as leader:
        return in_turns(
            run, five_loads(run.amounts.keys // 10)[:2], {OURS: nodes.server, ETCD: lambda: leader}
        )


def sizes(run: Run) -> Compared:
    """Reads through a follower, large values, five nodes."""
    keys = run.amounts.keys // 10
    with redis_server(run.directory) as yardstick:
        beside = {REDIS: lambda: yardstick}
        with cluster(run.directory / "three", run.program) as nodes:
            fill(yardstick, keys)
            fill(nodes.server(), keys)
            reads = [Load("GET, 50 clients, through a follower", "get", 50, keys)]
            found = in_turns(run, reads, {OURS: lambda: nodes.server(follower=True), **beside})
            large = [Load(f"SET, 50 clients, {n} KiB", "set", 50, 1000, size=1024 * n) for n in (1, 16)]
            found |= in_turns(run, large, {OURS: nodes.server, **beside})
        with cluster(run.directory / "five", run.program, 5) as nodes:
            fill(nodes.server(), keys)
            writes = [Load("SET, 50 clients, 5 nodes", "set", 50, keys)]
            return found | in_turns(run, writes, {OURS: nodes.server, **beside})


def scripts(run: Run) -> Compared:
    """Scripts on one hot key, beside INCR."""
    commands = {
        "INCR": ("INCR", "n"),
        "count, by EVALSHA": ("EVALSHA", COUNT_SCRIPT, "1", "n", "60", "1"),
        "unlock, by EVAL": ("EVAL", Lock.LUA_RELEASE_SCRIPT, "1", "n", "token"),
    }
    loads = [
        Load(f"{name}, pipeline {n}", words, 50, 1, n) for n in (1, 16) for name, words in commands.items()
    ]
    with cluster(run.directory, run.program) as nodes:
        return in_turns(run, loads, {OURS: nodes.server})


def many_keys(run: Run) -> dict[str, Any]:
    """What a million keys take in memory, and how fast they are written."""
    keys, memory = run.amounts.keys, {}
    with cluster(run.directory, run.program) as nodes, redis_server(run.directory) as yardstick:
        for done, (system, server) in enumerate({OURS: nodes.server(), REDIS: yardstick}.items()):
            run.tell(f"filling {system}", done, 2)
            empty = usage_of(server.pids[0]).rss_mb
            fill(server, keys)
            memory[system] = [empty, usage_of(server.pids[0]).rss_mb]
        load = Load(f"SET, 50 clients, {keys:,} keys", "set", 50, keys)
        loads = in_turns(run, [load], {OURS: nodes.server, REDIS: lambda: yardstick})
        return {"memory_mib": memory, "loads": loads}


def steady(run: Run) -> dict[str, Any]:
    """Full load without a pause, in slices, while the nodes take snapshots."""
    load, slices = five_loads(run.amounts.keys // 10)[1], run.amounts.rounds
    with cluster(run.directory, run.program, storage={"snapshot_every_entries": SNAPSHOT_EVERY}) as nodes:
        leader, server = nodes.leader(), nodes.server()
        fill(server, load.keys)
        rate, term = warm_up(OURS, server, load, run.amounts.seconds), nodes.number(leader, "term")
        series: Series = {}
        snapshots = {0}
        for done in range(slices):
            run.tell(f"slice {done + 1}", done, slices)
            figures = measure(OURS, server, load, rate * 5 * run.amounts.seconds)
            append_round(series, figures | {"memory_mib": max(usage_of(pid).rss_mb for pid in server.pids)})
            rate = figures["rate"]
            snapshots.add(nodes.number(leader, "snapshot_index"))
        return {
            "slices": series,
            "snapshots": len(snapshots) - 1,
            "elections": nodes.number(leader, "term") - term,
        }


def in_turns(
    run: Run, loads: Sequence[Load], servers: Mapping[str, Callable[[], Server]], rounds: int = 0
) -> Compared:
    """servers: by system, where it takes load now. rounds: by default half of the run's."""
    rounds, seconds, systems = rounds or (run.amounts.rounds + 1) // 2, run.amounts.seconds, list(servers)
    rates = {
        (load, each): warm_up(each, servers[each](), load, seconds) for load in loads for each in systems
    }
    found: Compared = {load.name: {system: {} for system in systems} for load in loads}
    for done in range(rounds):
        run.tell(f"round {done + 1}", done, rounds)
        first = done % len(systems)
        for load in loads:
            for system in systems[first:] + systems[:first]:
                figures = measure(system, servers[system](), load, rates[load, system] * seconds)
                rates[load, system] = figures["rate"]
                append_round(found[load.name][system], figures)
    return found


def warm_up(system: str, server: Server, load: Load, seconds: float) -> float:
    """The rate of a load that is not recorded: it tells how many requests take the wanted time."""
    rate = measure(system, server, load, 0)["rate"]
    return measure(system, server, load, rate * seconds / 2)["rate"]


def measure(system: str, server: Server, load: Load, about: float) -> dict[str, float]:
    """One load of about so many requests. cpu_us: of the loaded process for one request; others_us: the
    mean of the other members. Raises RuntimeError, also if a request is answered with an error."""
    at_once = load.clients * load.pipeline
    requests = at_once * max(10, round(about / at_once))
    before = server.cpu_s()
    if system == ETCD:
        rate, times = etcd_client.put(server.port, load.clients, requests, load.keys, load.size)
        figures = {"rate": rate, "p50_ms": percentile(times, 50), "p99_ms": percentile(times, 99)}
    else:
        figures = _redis_benchmark(server.port, load, requests)
    figures["cpu_us"], *others = (
        1e6 * (b - a) / requests for a, b in zip(before, server.cpu_s(), strict=True)
    )
    return figures | ({"others_us": sum(others) / len(others)} if others else {})


def _redis_benchmark(port: int, load: Load, requests: int) -> dict[str, float]:
    options = f"-c {load.clients} -P {load.pipeline} -n {requests} -r {load.keys} -d {load.size}"
    command = f"redis-benchmark -h {HOST} -p {port} --csv {options}"
    words = ("-t", load.command) if isinstance(load.command, str) else load.command
    done = subprocess.run([*command.split(), *words], capture_output=True, text=True)
    rows = list(csv.DictReader(done.stdout.splitlines()))
    if done.returncode or not rows or "rror" in done.stderr:
        raise RuntimeError(f"{command} ({load.name}): {done.stderr.strip()}")
    times = {f"{name}_ms": float(rows[-1][f"{name}_latency_ms"]) for name in ("p50", "p99", "max")}
    # Its clock counts milliseconds: a load that took none has an infinite rate.
    return {"rate": min(float(rows[-1]["rps"]), 1000.0 * requests), **times}


def fill(server: Server, keys: int) -> None:
    """Writes the keys that redis-benchmark draws from, so that no load makes the data grow."""
    with redis.Redis(HOST, server.port, socket_timeout=30, protocol=2) as client:
        for first in range(0, keys, 1000):
            client.mset({b"key:%012d" % n: b"x" * 64 for n in range(first, min(keys, first + 1000))})


def append_round(series: Series, figures: Mapping[str, float]) -> None:
    """Append one round's figures to the series."""
    for name, value in figures.items():
        series.setdefault(name, []).append(rounded(value))
