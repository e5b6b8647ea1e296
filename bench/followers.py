"""The cases with followers: 10,000 beside MongoDB, and a million through a snapshot, a kill and a hash.

No acknowledged turn may be lost: in the end a follower's `earned` is the reward times the turns that were
acknowledged to it. The nodes run as bench/timed_node.py.
"""

from __future__ import annotations

import math
import os
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from pymongo import MongoClient

from bench import timed_node
from bench.figures import percentile, rounded
from bench.fleet import Fleet, name_of
from bench.repeats import repeated
from bench.run import Run
from bench.servers import HOST, Nodes, Server, cluster, until
from super_node.demo.mongodb import STAND_IN, EmbeddedServer
from super_node.remote.link import Link, fields
from super_node.runtime.asking import TRY_AGAIN
from super_node.settings import RewardSettings
from tests.support.ports import free_port
from tests.support.usage import usage_of

MISSING = 0.02
TURNS = 10_000  # in an interval, of a million followers
LONG_STEP_MS = 50
JOINING = "joining"
PATIENCE_S = 600.0  # the driver's limit comes first
MONGODB_S = 25.0  # to catch up
_AROUND_CLOSE_S = 0.5


class Watch:
    """Measures a cluster that serves a fleet, phase by phase."""

    def __init__(self, run: Run, nodes: Nodes, fleet: Fleet, phases: int) -> None:
        self.found: dict[str, Any] = {"followers": fleet.count, "phases": {}}
        self._run, self._nodes, self._fleet, self._phases = run, nodes, fleet, phases

    @contextmanager
    def phase(self, name: str, *, without: int = 0, intervals: int = 0) -> Iterator[None]:
        """Measures the block, and goes on until so many intervals have closed. without: a node left out."""
        nodes, fleet = self._nodes, self._fleet
        self._run.tell(name, len(self.found["phases"]), self._phases)
        serving = [n for n in nodes.ids if n != without]
        processes = Server(0, tuple(nodes.processes[n].pid for n in serving))
        began, cpu_s, first, reports = (
            time.monotonic(),
            processes.cpu_s(),
            fleet.interval,
            len(fleet.report_ms),
        )
        yield
        if intervals:
            until(lambda: fleet.interval >= first + intervals, f"{intervals} intervals", PATIENCE_S)
            time.sleep(_AROUND_CLOSE_S)
        seconds, times = time.monotonic() - began, fleet.report_ms[reports:]
        steps = [step for n in serving for step in timed_node.steps_in(nodes.log_of(n)) if step.at >= began]
        self.found["phases"][name] = {
            "seconds": rounded(seconds),
            "step_ms": max((step.clock_ms for step in steps), default=timed_node.LONG_MS),
            "step_cpu_ms": max((step.cpu_ms for step in steps), default=timed_node.LONG_MS),
            "long_steps": sum(step.clock_ms > LONG_STEP_MS for step in steps),
            "cpu": rounded(max(b - a for a, b in zip(cpu_s, processes.cpu_s(), strict=True)) / seconds),
            "report_ms": [rounded(percentile(times, percent)) for percent in (50, 99)] if times else [],
        }

    @contextmanager
    def timed(self, name: str) -> Iterator[None]:
        """Notes how many seconds the block takes, and how many intervals close meanwhile."""
        began, first = time.monotonic(), self._fleet.interval
        yield
        self.found[name] = {
            "seconds": rounded(time.monotonic() - began),
            "closes": self._fleet.interval - first,
        }

    def just_before_a_close(self) -> None:
        """Sleeps until then, so that what follows overlaps the close."""
        closes = (self._fleet.opens_at(self._fleet.interval + n) for n in (1, 2, 3))
        waits = (at - _AROUND_CLOSE_S - time.monotonic() for at in closes)
        time.sleep(next((wait for wait in waits if wait > 0), 0))

    def finish(self) -> dict[str, int]:
        """Ends the turns and waits for the last close. Returns the acknowledged turns by follower."""
        self._run.tell("comparing the sums", self._phases, self._phases)
        self._fleet.finish(30)
        with Link((HOST, self._nodes.server().port), 30) as link:
            last = str(self._fleet.interval)
            until(lambda: fields(link.ask("INTERVAL", "SHOW", last)).get("closed_at"), "the last close")
        return {name_of(n): turns for n, turns in enumerate(self._fleet.acknowledged) if turns}

    def audit(self, acknowledged: Mapping[str, int]) -> None:
        """Compares the ledger with the turns that were acknowledged."""
        fleet, nodes = self._fleet, self._nodes
        names = list(acknowledged)
        earned: dict[str, int] = {}
        with Link((HOST, nodes.server().port), 30) as link:
            for first in range(0, len(names), 2000):
                some = names[first : first + 2000]
                earned |= until(partial(read_earned, link, some, fleet.errors), "the earnings", pause_s=1)
        self.found |= {"acknowledged": sum(fleet.acknowledged), "lost": unpaid(acknowledged, earned)}
        self.found["errors"] = dict(fleet.errors)


def read_earned(link: Link, names: Sequence[str], errors: Counter[str]) -> dict[str, int]:
    """Return what each follower has earned. After a transient error, count it, and return nothing."""
    earned = {}
    for name, answer in zip(names, link.ask_all([["FOLLOWER", "INFO", n] for n in names]), strict=True):
        if not isinstance(answer, Exception):
            earned[name] = int(fields(answer)["earned"])
        elif str(answer).startswith(TRY_AGAIN):
            errors[f"{str(answer).partition(' ')[0]} while comparing the sums"] += 1
            return {}
        else:
            raise RuntimeError(f"FOLLOWER INFO {name}: {answer}")
    return earned


def unpaid(acknowledged: Mapping[str, int], earned: Mapping[str, int]) -> int:
    """How many acknowledged turns were not paid. What one follower has too much makes up for no other."""
    reward = RewardSettings().reward
    return sum(max(0, turns - earned.get(name, 0) // reward) for name, turns in acknowledged.items())


def ten_thousand(run: Run) -> dict[str, Any]:
    """Each has a connection of its own, and a turn in every interval."""
    return repeated(replace(run, against=()), _ten_thousand)


def _ten_thousand(run: Run) -> dict[str, Any]:
    count, interval_s = run.amounts.followers, run.amounts.interval_s
    with (
        EmbeddedServer(run.directory / "mongodb", HOST, free_port()) as mongo,
        cluster(
            run.directory,
            timed_node.command(run.program),
            rewards={"interval_ms": round(1000 * interval_s)},
            database={"uri": mongo.uri, "name": "bench"},
        ) as nodes,
        Fleet(_addresses(nodes), count, count, interval_s, MISSING) as fleet,
    ):
        watch = Watch(run, nodes, fleet, 2)
        with watch.phase(JOINING):
            until(fleet.all_joined, "all have joined", PATIENCE_S)
        until(lambda: fleet.report_ms, "the first turn")
        with watch.phase("turns", intervals=run.amounts.intervals):
            pass
        acknowledged = watch.finish()
        with MongoClient[dict[str, Any]](mongo.uri) as client:

            def lacks() -> int:
                rows = client["bench"]["rewards"].find({}, {"earned": 1})
                return unpaid(acknowledged, {row["_id"]: row["earned"] for row in rows})

            with suppress(RuntimeError), watch.timed("mongodb"):
                until(lambda: not lacks(), "MongoDB has every turn", MONGODB_S, pause_s=0.5)
            watch.found |= {"database": mongo.program, "lost_in_mongodb": lacks()}
        watch.audit(acknowledged)
        return watch.found


def million(run: Run) -> dict[str, Any]:
    """They share 99 connections. With fewer followers an interval still has up to TURNS turns."""
    return repeated(run, _million)


def _million(run: Run) -> dict[str, Any]:
    count, interval_s, intervals = run.amounts.million, run.amounts.million_interval_s, run.amounts.intervals
    program = timed_node.command(run.program)
    with (
        EmbeddedServer(run.directory / "mongodb", HOST, free_port(), program=STAND_IN) as mongo,
        cluster(
            run.directory,
            program,
            raft={"digest_interval_s": 3600},
            rewards={"interval_ms": round(1000 * interval_s), "turn_every": math.ceil((count + 3) / TURNS)},
            database={"uri": mongo.uri, "name": "bench", "outcomes": "exceptions"},
        ) as nodes,
        Fleet(_addresses(nodes), count, 99, interval_s, MISSING) as fleet,
    ):
        _give_way(mongo)
        watch, empty_mib = Watch(run, nodes, fleet, 5), usage_of(nodes.server().pids[0]).rss_mb
        with watch.phase(JOINING):
            until(fleet.all_joined, "all have joined", PATIENCE_S)
        with watch.phase("turns", intervals=intervals):
            leader = nodes.leader()
            term = nodes.number(leader, "term")
        watch.found["memory_mib"] = [empty_mib, usage_of(nodes.processes[leader].pid).rss_mb]
        with watch.phase("the leader takes a snapshot", intervals=intervals):
            watch.just_before_a_close()
            with watch.timed("snapshot"), Link((HOST, nodes.server().port), PATIENCE_S) as link:
                if isinstance(answer := link.ask("RAFT", "SNAPSHOT"), Exception):
                    raise answer
        leader = nodes.leader()
        with watch.phase("the leader is killed and comes back", without=leader, intervals=intervals):
            nodes.kill(leader)
            with watch.timed("restart"):
                # No command asks for the comparison of hashes. This node will, as soon as it leads again.
                nodes.start(leader, program=("env", "SUPER_NODE_RAFT__DIGEST_INTERVAL_S=1", *program))
                nodes.catch_up(leader, PATIENCE_S)
        with watch.phase("all nodes hash their data", intervals=intervals):
            watch.just_before_a_close()
            nodes.lead(leader)
            with watch.timed("hash"):
                until(partial(_have_hashed, nodes, leader), "a hash", PATIENCE_S)
        watch.found["elections"] = nodes.number(nodes.leader(), "term") - term
        watch.audit(watch.finish())
    serving = [phase for name, phase in watch.found["phases"].items() if name != JOINING]
    return watch.found | {key: max(phase[key] for phase in serving) for key in ("step_ms", "step_cpu_ms")}


def _have_hashed(nodes: Nodes, leader: int) -> bool:
    nodes.lead(leader)  # after an election, no other node would ask for the hashes
    return all(nodes.number(n, "last_digest_index") for n in nodes.ids)


def _addresses(nodes: Nodes) -> list[tuple[str, int]]:
    return [(HOST, port) for port in nodes.client_ports.values()]


def _give_way(mongo: EmbeddedServer) -> None:
    """The lowest priority: elsewhere it would have a machine of its own."""
    with suppress(OSError):  # where the kernel shares the CPU out by sessions, this counts
        Path(f"/proc/{mongo.pid}/autogroup").write_text("19")
    for task in Path(f"/proc/{mongo.pid}/task").iterdir():
        with suppress(ProcessLookupError):
            os.setpriority(os.PRIO_PROCESS, int(task.name), 19)
