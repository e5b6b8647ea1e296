"""Lets three nodes make automatic backups while they probe a large fleet."""

from __future__ import annotations

import math
import time
from pathlib import Path
from typing import Any

from bench import timed_node
from bench.checks import served
from bench.figures import rounded
from bench.periods import enroll
from bench.run import Run
from bench.servers import HOST, Nodes, cluster, until
from super_node.ledger.measurement.intervals import MOST_TURNS
from super_node.raft.storage.disk import ReadOnlyDisk
from super_node.raft.storage.snapshots import SnapshotFile
from super_node.remote.link import Link


def while_probing(run: Run) -> dict[str, Any]:
    """Change an account several times, and wait each time until every node has a backup with that change."""
    count, rounds = run.amounts.services, run.amounts.intervals
    interval_ms = round(1000 * run.amounts.checks_interval_s)
    settings: dict[str, Any] = {
        "rewards": {"interval_ms": interval_ms, "turn_every": math.ceil(count / MOST_TURNS)},
        "checks": {"networks": [HOST]},
        "backup": {"keep": 2, "dir": str(run.directory / "backups")},
    }
    with (
        served() as http,
        cluster(run.directory, timed_node.command(run.program), **settings) as nodes,
        Link((HOST, nodes.server().port), 30) as link,
    ):
        enroll(link, count, http.url)
        began, term = time.monotonic(), _highest(nodes, "term")
        delays_s = []
        for number in range(rounds):
            run.tell(f"{count:,} services: waiting for backups", number, rounds)
            before, changed = _highest(nodes, "applied_index"), time.monotonic()
            link.ask("OWNER", "SET", "owner-0", "ACCOUNT", f"account-{number}@example.org")
            sizes = [_backup_after(run.directory / f"backups/node-{n}", before).size for n in nodes.ids]
            delays_s.append(time.monotonic() - changed)
        elections = _highest(nodes, "term") - term
        steps = [step for n in nodes.ids for step in timed_node.steps_in(nodes.log_of(n)) if step.at >= began]
    return {
        "backups": rounds * len(sizes),
        "megabytes": rounded(max(sizes) / 1e6),
        "delay_s": rounded(max(delays_s)),
        "step_ms": max((each.clock_ms for each in steps), default=timed_node.LONG_MS),
        "elections": elections,
    }


def _highest(nodes: Nodes, field: str) -> int:
    return max(int(nodes.info(n)[field]) for n in nodes.ids)


def _backup_after(directory: Path, index: int) -> SnapshotFile:
    def found() -> list[SnapshotFile]:
        files = (SnapshotFile(ReadOnlyDisk(), each) for each in sorted(directory.glob("*.backup"))[-1:])
        return [each for each in files if each.header.index > index]

    return until(found, f"a backup in {directory}", 180, 0.2)[0]
