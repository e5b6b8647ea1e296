"""A user's StateMachine beside PySyncObj under every load, and what types and waiting watches cost."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import Any

from bench.figures import rounded
from bench.machine_nodes import (
    CHECKOUT,
    INSTALLED,
    PYSYNCOBJ_VERSION,
    Nodes,
    System,
    builds,
    cluster,
    pysyncobj,
)
from bench.machine_program import IN_FLIGHT, KEYS, PYSYNCOBJ_SETTINGS, TYPED, WATCHES
from bench.markdown import number, ratios, spread, table
from bench.run import Run

Request = tuple[Any, ...]  # a method of machine_program.Requests, and its arguments after `seconds`
Rates = dict[str, dict[str, list[float]]]  # by load and system: the rate of each round

ONE_WRITER = "write, 1 caller"
MANY_WRITERS = "write, 50 threads"
THREAD_LOADS: dict[str, Request] = {
    ONE_WRITER: ("writes", 1),
    MANY_WRITERS: ("writes", 50),
    "read, 1 caller": ("reads", 1),
    "read, 50 threads": ("reads", 50),
}
FOLLOWER_LOADS = THREAD_LOADS | {f"write, {IN_FLIGHT:,} in flight": ("writes_in_flight",)}
LEADER_LOADS = FOLLOWER_LOADS | {
    "write, 200 asyncio tasks": ("writes_in_tasks", 200),
    "write of 100 KB, 4 threads": ("large_writes", 4, 100_000),  # last, because snapshots follow it
}
WATCHED = "watched"


def beside_pysyncobj(run: Run) -> dict[str, Any]:
    """Measure each system once in each round. Typed commands and a second build run only at the leader."""
    ours, *other_builds = builds(run)
    compared = [ours, *(pysyncobj(ours.python, settings) for settings in PYSYNCOBJ_SETTINGS)]
    systems = [ours._replace(name=TYPED, kind=TYPED), *compared, *other_builds]
    results: dict[str, Any] = {"leader": {}, "follower": {}, "fired_ms": []}

    for system in in_rounds(run, systems):
        with cluster(system, run.directory) as nodes:
            nodes.ask(nodes.settled_leader(), "write_keys")
            if system in compared:
                for load, request in FOLLOWER_LOADS.items():
                    record(
                        results["follower"], load, system.name, rate(run, nodes, nodes.follower(), request)
                    )
            for load, request in LEADER_LOADS.items():
                record(results["leader"], load, system.name, rate(run, nodes, nodes.leader(), request))
                if system == ours and load == MANY_WRITERS:  # next to the loads that it is compared with
                    _with_watches(run, nodes, results)
    return results


def _with_watches(run: Run, nodes: Nodes, results: dict[str, Any]) -> None:
    leader = nodes.leader()
    nodes.ask(leader, "begin_watches")
    for load in (ONE_WRITER, MANY_WRITERS):
        record(results["leader"], load, WATCHED, rate(run, nodes, leader, THREAD_LOADS[load]))
    results["fired_ms"].append(rounded(nodes.ask(leader, "fire_watches")))


def in_rounds(run: Run, systems: Sequence[System]) -> Iterator[System]:
    """Yield the systems for each round, in alternating order."""
    rounds = run.amounts.machine_rounds
    for done in range(rounds):
        for system in systems if done % 2 else reversed(systems):
            run.tell(f"round {done + 1}, {system.name}", done, rounds)
            yield system


def rate(run: Run, nodes: Nodes, node_id: int, request: Request) -> float:
    """Return the calls a second of a load in one process, after a warm-up."""
    name, *arguments = request
    nodes.ask(node_id, name, run.amounts.seconds / 4, *arguments)
    return rounded(nodes.ask(node_id, name, 1.5 * run.amounts.seconds, *arguments))


def record(rates: Rates, load: str, system: str, value: float) -> None:
    rates.setdefault(load, {}).setdefault(system, []).append(value)


def section(found: Mapping[str, Any], _amounts: Mapping[str, Any]) -> list[str]:
    """Return the paragraphs and tables of the page."""
    at_leader = found["leader"]
    ours = INSTALLED if INSTALLED in at_leader[ONE_WRITER] else CHECKOUT
    source = "the installed wheel" if ours == INSTALLED else "a checkout"
    return [
        f"Three processes replicate a dictionary of {KEYS:,} rows of five fields, and one of these processes "
        f"makes the calls. super node runs a [StateMachine](guides/state-machine.md) from {source}, with "
        "plain data and the default settings, so a majority syncs each write. PySyncObj "
        f"{PYSYNCOBJ_VERSION} has its journal on, which it does not sync. Its reads go through its log, so "
        "that they are not stale. It runs *unbatched* (`appendEntriesUseBatch=False`) and *batched* (a tick "
        "of 1 ms, appends every 2 ms), and the faster of the two counts for each load. "
        f"Rounds: {len(found['fired_ms'])}.",
        _beside_pysyncobj("at the leader, per second", at_leader, ours),
        _beside_pysyncobj("at a Raft follower, per second", found["follower"], ours),
        "The next table has ratios to super node's rates at the leader. *Typed* commands and rows are "
        f"dataclasses. *Watched* means that {WATCHES:,} watches wait at the leader, each for a row that the "
        "load does not write. One command then writes all those rows. The last watch fires "
        f"{number(median(found['fired_ms']))} ms after that call begins.",
        _variants(at_leader, ours),
    ]


def _beside_pysyncobj(title: str, by_load: Rates, ours: str) -> str:
    rows = []
    for load in sorted(by_load, key=lambda load: load.startswith("read")):
        rates = by_load[load]
        _, best = max((median(rates[name]), name) for name in PYSYNCOBJ_SETTINGS)
        theirs = f"{number(median(rates[best]))} ({best})"
        rows.append([load, theirs, number(median(rates[ours])), spread(ratios(rates[ours], rates[best]))])
    return table([title, "PySyncObj", "super node", "÷ PySyncObj"], rows)


def _variants(by_load: Rates, ours: str) -> str:
    variants = [name for name in (TYPED, WATCHED, CHECKOUT) if name in by_load[ONE_WRITER] and name != ours]
    rows = []
    for load in sorted(by_load, key=lambda load: load.startswith("read")):
        rates = by_load[load]
        cells = [spread(ratios(rates[name], rates[ours])) if name in rates else "–" for name in variants]
        rows.append([load, *cells])
    return table(["", *variants], rows)
