"""What a cluster's ledger says: through its commands, and as the replicated log tells it."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from super_node.ledger.invariants import check_ledger
from super_node.ledger.projection import next_batch
from super_node.machine.machine import Machine
from super_node.raft.core.messages import Entry
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.worker.applier import apply_stored
from tests.support.cluster import Cluster
from tests.support.waiting import eventually


@dataclass
class Replay:
    """What a node's log says: its machine after the last entry, every outcome and every claim ever."""

    machine: Machine
    outcomes: dict[tuple[int, str], Any] = field(default_factory=dict)  # (interval, follower) -> IntervalRow
    claims: dict[str, Any] = field(default_factory=dict)
    entries: list[Entry] = field(default_factory=list)


def replay(cluster: Cluster, node: int, scratch: Path) -> Replay:
    """Apply the whole log of a stopped node to a fresh machine. Raises if the ledger contradicts itself."""
    shutil.rmtree(scratch, ignore_errors=True)
    shutil.copytree(cluster.directory / "data" / f"node-{node}", scratch)
    storage = NodeStorage.open(scratch, "test-cluster", node)
    try:
        said = Replay(Machine("test-cluster"))
        log = storage.log
        while said.machine.applied_index < log.last_index:
            for entry in log.entries(said.machine.applied_index + 1, log.last_index + 1, 1 << 20):
                apply_stored(said.machine, entry)
                said.entries.append(entry)
                if any(name in entry.data.upper() for name in (b"~CLOSE", b"~PIECE", b"~TERM", b"CLAIM")):
                    _collect(said, entry.index)
        check_ledger(said.machine.ledger)
        return said
    finally:
        storage.close()


def _collect(said: Replay, index: int) -> None:
    batch = next_batch(said.machine.ledger, 1_000_000)
    if batch is None:
        return
    for row in batch.intervals:
        if row.applied_index == index:
            assert (row.interval, row.node) not in said.outcomes, (
                f"two outcomes for {row.interval} {row.node}"
            )
            said.outcomes[row.interval, row.node] = row
    for claim in batch.claims:
        if claim.applied_index == index:
            assert claim.id not in said.claims, f"two answers to claim {claim.id}"
            said.claims[claim.id] = claim


def check_balances(cluster: Cluster) -> None:
    """balance = earned − penalties − claimed + adjusted for every follower on every living node."""
    for node in cluster.alive():
        _, names = cluster.execute(node, "FOLLOWER", "LIST", 0, "COUNT", 1000)
        for name in names:
            it = follower_info(cluster, node, name)
            sums = it["earned"] - it["penalties"] - it["claimed"] + it["adjusted"]
            assert it["balance"] == sums, (node, it)


def follower_info(cluster: Cluster, node: int, name: str) -> dict[str, Any]:
    """FOLLOWER INFO as a dict."""
    flat = cluster.execute(node, "FOLLOWER", "INFO", name)
    return dict(zip(flat[::2], flat[1::2], strict=True))


def interval(cluster: Cluster, node: int, *which: str | int) -> dict[str, Any]:
    """INTERVAL CURRENT (waiting for the first ever), or INTERVAL SHOW with a number, as a dict."""
    words = ("SHOW", *which) if which else ("CURRENT",)
    flat = eventually(lambda: cluster.execute(node, "INTERVAL", *words), "an interval", 20)
    return dict(zip(flat[::2], flat[1::2], strict=True))
