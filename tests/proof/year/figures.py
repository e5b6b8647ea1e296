"""Measures a node once a month, and finds what grows although it is neither the books nor the history."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from pymongo.database import Database

from super_node.raft.settings import StorageSettings
from super_node.raft.worker.snapshots import COOLDOWN_FACTOR, REPLAY_MS
from super_node.settings import DatabaseSettings
from tests.proof.year.node import Node
from tests.support.ports import free_port
from tests.support.usage import usage_of

# The parts of the state that may grow. docs/reference/limits.md has the bounds of the history.
BOOKS = {"books.journal", "claims", "pay_pages", "payouts", "payout_records", "plans.changes"}
HISTORY = {
    *("shares", "outages", "evidence", "periods.in_order", "intervals.closed", "audit_trail.entries"),
    *("notices.kept", "requests.by_id", "corrections", "amendments.by_follower", "daily totals"),
}
PAGES = {
    "fleet": "/api/v1/fleet",
    "public": "/api/v1/public",
    "service": "/api/v1/records/service-00000",
    "owner": "/api/v1/owners/owner-0000",
    "statement": "/o/owner-0000/{month}",
    "payouts": "/payouts",
    "metrics": "/metrics",
}
WARM_UP = 3  # months in which a process fills its caches, such as the statements of three payouts


@dataclass
class Month:
    """The figures after a month's payout. Sizes are in bytes, and times in seconds of the node's CPU.

    run: the node's process. surplus_objects, surplus_memory: what it has more than a copy that has just been
    started. parts: the packed state. collections: the documents and bytes in MongoDB; empty without it.
    is_queuing: MongoDB is down, so the state has its queue.
    reads_days: after a restore, the public page reads its days from MongoDB instead of the ledger.
    log_cache: the part of the memory that holds recent log entries. It shrinks when a log segment is deleted.
    reference_s: the time of a fixed workload between the pages. On a shared machine it varies twofold.
    """

    name: str
    run: int
    followers: int
    memory: int
    log_cache: int
    surplus_memory: int
    surplus_objects: int
    descriptors: int
    threads: int
    disk: int
    backup: int
    restart_s: float
    pages_s: dict[str, float]
    reference_s: float
    parts: dict[str, int]
    collections: dict[str, tuple[int, int]]
    is_queuing: bool
    reads_days: bool = False

    @property
    def mongodb(self) -> int:
        return sum(size for _, size in self.collections.values())

    def size(self, parts: set[str]) -> int:
        return sum(self.parts[each] for each in parts)


def measure(
    name: str, node: Node, backup: Path, database: Database[Any] | None, *, reads_days: bool = False
) -> Callable[[], Month]:
    """Measure the node now. Return a function that adds the restart; call it once the node has stopped.

    The restart is that of a copy of the data directory, because a real restart would hide a leak. A copy
    refuses to start while its original runs."""
    node.log_in()
    pages_s, reference_s = {}, 0.0
    for page, path in PAGES.items():
        reference_s += _time_reference()
        before_s = node.cpu_s
        node.page(path.format(month=name))
        pages_s[page] = node.cpu_s - before_s
    sizes, usage = node.order(sizes=True, mongodb=database is not None), usage_of(node.pid)
    no_server = f"mongodb://127.0.0.1:{free_port()}" if node.uses_mongodb else None
    copy = Node(node.data.parent / f"copy-{name}", no_server, node.hour)
    shutil.copytree(node.data, copy.data, ignore=shutil.ignore_patterns("*.tmp"))  # the node renames those
    memory = node.memory
    month = partial(
        Month,
        name=name,
        run=node.pid,
        followers=sizes["followers"],
        memory=memory,
        log_cache=sizes["log_cache"],
        descriptors=usage.descriptors,
        threads=usage.threads,
        disk=node.disk,
        backup=backup.stat().st_size,
        pages_s=pages_s,
        reference_s=reference_s,
        parts=sizes["parts"],
        collections={} if database is None else _collections(database),
        is_queuing=node.uses_mongodb and database is None,
        reads_days=reads_days,
    )

    def with_restart() -> Month:
        try:
            copy.start()
            restart_s = copy.cpu_s
            surplus_objects = sizes["objects"] - copy.order(sizes=True)["objects"]
            surplus_memory = memory - copy.memory
        finally:
            copy.stop()
        shutil.rmtree(copy.data.parent)
        return month(restart_s=restart_s, surplus_objects=surplus_objects, surplus_memory=surplus_memory)

    return with_restart


def _time_reference() -> float:
    began_s = time.thread_time()
    for _ in range(5):
        _ = {str(number): number for number in range(20_000)}
    return time.thread_time() - began_s


def _collections(database: Database[Any]) -> dict[str, tuple[int, int]]:
    found = {name: database.command("collStats", name) for name in sorted(database.list_collection_names())}
    return {name: (each["count"], each["size"]) for name, each in found.items()}


def growth(months: Sequence[Month]) -> Iterator[str]:
    """Yield each figure that has grown more than the books, the history and the new followers explain."""
    months = [each for each in months if not each.is_queuing]
    for at, month in enumerate(months):
        same_run = [each for each in months[:at] if each.run == month.run]
        limits = [*_limits(month, months[0])]
        for page, took_s in month.pages_s.items():  # the public page shows 90 days
            early = months[:WARM_UP]
            if page == "public" and month.reads_days:
                early = [next(each for each in months if each.reads_days)]
            early_s = month.reference_s * max(it.pages_s[page] / it.reference_s for it in early)
            limits.append((f"the time of the page {page}", took_s, 2 * early_s + 0.05))
        if len(same_run) >= WARM_UP:
            limits += _limits_of_process(month, same_run[WARM_UP - 1])
        for what, found, most in limits:
            if found > most:
                yield f"{month.name}: {what} has grown to {round(found, 3):,}, above {round(most, 3):,}"


def _limits(month: Month, first: Month) -> Iterator[tuple[str, float, float]]:
    scale = 1.1 * month.followers / first.followers  # larger numbers take more bytes
    kept, kept_first = month.size(BOOKS | HISTORY), first.size(BOOKS | HISTORY)
    for part in sorted(month.parts.keys() - BOOKS - HISTORY):
        yield (
            f"the state's {part}",
            month.parts[part],
            scale * first.parts[part] + 1000 + 20 * month.followers,
        )
    yield "the size of the daily totals", month.parts["daily totals"], 1500 * month.followers
    yield "the backup", month.backup, kept + scale * (first.backup - kept_first) + 10_000
    yield "the disk", month.disk, 4 * month.backup + 3 * StorageSettings().segment_bytes
    yield "the log cache", month.log_cache, 2 * StorageSettings().segment_bytes
    yield "the restart time", month.restart_s, 1.5 * first.restart_s + COOLDOWN_FACTOR * REPLAY_MS / 1000
    fresh, fresh_first = month.memory - month.surplus_memory, first.memory - first.surplus_memory
    yield "the memory after a restart", fresh, 1.1 * fresh_first + 4 * (kept - kept_first)
    if not month.collections:
        return
    intervals = 24 * DatabaseSettings().intervals_ttl_days + 1
    yield "MongoDB's intervals", month.collections["intervals"][0], intervals * month.followers
    yield "MongoDB's summary", month.collections["summary"][0], intervals


def _limits_of_process(month: Month, warm: Month) -> Iterator[tuple[str, float, float]]:
    yield "the number of objects", month.surplus_objects, warm.surplus_objects + 5000 + 50 * month.followers
    cached = max(0, month.log_cache - warm.log_cache)
    yield "the memory", month.surplus_memory, warm.surplus_memory + cached + 0.1 * warm.memory
    yield "the number of descriptors", month.descriptors, warm.descriptors + 6
    yield "the number of threads", month.threads, warm.threads + 3
