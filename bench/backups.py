"""Lets three nodes make automatic backups while they probe a large fleet."""

from __future__ import annotations

import math
import subprocess
import time
from pathlib import Path
from statistics import median
from typing import Any

from bench import timed_node
from bench.checks import served
from bench.daily_totals import pass_days
from bench.figures import rounded
from bench.run import Run
from bench.scored_turns import INTERVAL_MS, Fleet
from bench.servers import HOST, Nodes, founded, until
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.intervals import MAX_TURNS
from super_node.raft.core.configuration import Configuration, encode_configuration
from super_node.raft.storage.disk import ReadOnlyDisk
from super_node.raft.storage.snapshots import SnapshotFile, SnapshotStore
from super_node.remote.link import Link


def while_probing(run: Run) -> dict[str, Any]:
    """Change an account several times, and wait each time until every node has a backup with that change."""
    count, rounds = run.amounts.services, run.amounts.intervals
    settings: dict[str, Any] = {
        "rewards": {"interval_ms": INTERVAL_MS, "turn_every": math.ceil(count / MAX_TURNS)},
        "checks": {"networks": [HOST]},
        "backup": {"keep": 2, "dir": str(run.directory / "backups")},
    }
    with (
        served() as http,
        founded(_restored(run, http.url, settings), timed_node.command(run.program)) as nodes,
        Link((HOST, nodes.server().port), 30) as link,
    ):
        term = _highest(nodes, "term")
        delays_s, longest_ms = [], []
        for number in range(rounds):
            run.tell(f"{count:,} services: waiting for backups", number, rounds)
            before, changed = _highest(nodes, "applied_index"), time.monotonic()
            link.ask("OWNER", "SET", "owner-0", "ACCOUNT", f"account-{number}@example.org")
            sizes = [_backup_after(run.directory / f"backups/node-{n}", before).size for n in nodes.ids]
            delays_s.append(time.monotonic() - changed)
            steps = (step for n in nodes.ids for step in timed_node.steps_in(nodes.log_of(n)))
            times_ms = (step.clock_ms for step in steps if step.at >= changed)
            longest_ms.append(max(times_ms, default=timed_node.LONG_MS))
        elections = _highest(nodes, "term") - term
    return {
        "backups": rounds * len(sizes),
        "megabytes": rounded(max(sizes) / 1e6),
        "delay_s": rounded(max(delays_s)),
        "step_ms": median(longest_ms),
        "elections": elections,
    }


def _with_days(count: int, url: str) -> Fleet:
    """Return a fleet in which each service has a copy of one service's days. Scoring all takes minutes."""
    sample = Fleet(1, probed=True, url=url)
    pass_days(sample)
    days = DailyTotals.decode(sample.machine.ledger.known(sample.names[0]).daily).closed
    fleet = Fleet(count, probed=True, url=url, days_ago=1)
    fleet.interval()
    for follower in map(fleet.machine.ledger.known, fleet.names):
        totals = DailyTotals.decode(follower.daily)
        totals.closed = days
        follower.daily = totals.encode()
    return fleet


def _restored(run: Run, url: str, settings: dict[str, Any]) -> Nodes:
    """Return stopped nodes whose services have this URL, and 90 days of totals."""
    machine = _with_days(run.amounts.services, url).machine
    store = SnapshotStore.open(run.directory, machine.cluster_name)
    writer = store.writer(machine.applied_index, 1, encode_configuration(Configuration((1, 2, 3))))
    for chunk in machine.dump():
        writer.write(chunk)
    file = writer.commit().path
    nodes = Nodes(run.directory, 3, **settings)
    command = [*run.program, "restore", str(file), "--backup-only", "--config", str(nodes.config)]
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return nodes


def _highest(nodes: Nodes, field: str) -> int:
    return max(int(nodes.info(n)[field]) for n in nodes.ids)


def _backup_after(directory: Path, index: int) -> SnapshotFile:
    def found() -> list[SnapshotFile]:
        files = (SnapshotFile(ReadOnlyDisk(), each) for each in sorted(directory.glob("*.backup"))[-1:])
        return [each for each in files if each.header.index > index]

    return until(found, f"a backup in {directory}", 180, 0.2)[0]
