"""Scores a fleet's turns with the real state machine and projector, and prints their CPU time as JSON.

It runs the installed program where this Python has one, else the checkout. It uses only what release 0.9.0
has too, so that the two can be compared. Each line on the standard input starts a round.
"""

from __future__ import annotations

import json
import os
import queue
import random
import struct
import sys
import time
import traceback
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import msgspec

INTERVAL_MS = 60_000
URL = "https://example.org/health"  # a state machine alone never requests it
WARM_UP = 40  # intervals that fill each follower's history
INTERVALS_A_ROUND = 5
DOWN_SHARE = 0.01  # of the turns
_POLICY = msgspec.json.encode(
    {"interval_ms": INTERVAL_MS, "reward": 10, "penalty": 5, "ban_threshold": 10, "ban_cooldown_s": 600}
    | {"max_spam": 10, "follower_version": "1"}
)
_FINDING, _STATUS, _REFUSED = struct.Struct("<BHiH"), 10, 30


class Fleet:
    """A state machine with followers that three nodes probe, or that report."""

    def __init__(
        self, count: int, *, probed: bool, rules: int = 0, url: str = URL, days_ago: int = 0
    ) -> None:
        self.machine = import_module("super_node.machine.machine").Machine("bench")
        self.names, self._probed = [f"web-{n}" for n in range(count)], probed
        self._random = random.Random(1)
        self.at_ms = (int(time.time()) // 86_400 - days_ago) * 86_400_000
        self.apply(["~RULES", rules or self.machine.newest_rules], ["~TERM", 1, _POLICY, "[]"])
        verb, argument = ("CHECK", url) if probed else ("JOIN", 1)
        self.join_s = self.apply(*(["FOLLOWER", verb, name, argument] for name in self.names))

    def apply(self, *commands: list[Any]) -> float:
        """Apply one log entry, and return its CPU time."""
        words = [[w if isinstance(w, bytes) else str(w).encode() for w in each] for each in commands]
        began = time.thread_time()
        replies = self.machine.apply_commands(self.machine.applied_index + 1, 1, self.at_ms, words)
        self.machine.ledger.events.take()
        seconds = time.thread_time() - began
        if refused := [each for each in replies if not each.startswith("OK")]:
            raise RuntimeError(refused[0])
        return seconds

    def interval(self) -> float:
        """Open and close an interval, and return the CPU time of that, without the reports."""
        number = self.machine.ledger.intervals.last + 1
        seconds = self._with_pieces(["~OPEN", number, self.at_ms + INTERVAL_MS, 1, _POLICY])
        is_up = {name: self._random.random() >= DOWN_SHARE for name in self.names}
        if not self._probed:
            self.apply(*(["FOLLOWER", "REPORT", name, number, ""] for name in filter(is_up.get, is_up)))
            is_up = {}
        found = {node: b"".join(map(self._finding, is_up.values())) for node in (1, 2, 3)}
        self.at_ms += INTERVAL_MS
        findings = msgspec.msgpack.encode([list(is_up), found])
        return seconds + self._with_pieces(["~CLOSE", number, 1, 0, "FOUND", findings])

    def _finding(self, is_up: bool) -> bytes:
        times = self._random.randrange(INTERVAL_MS), self._random.randrange(5, 400)
        return _FINDING.pack(*((_STATUS, 200) if is_up else (_REFUSED, 0)), *times)

    def _with_pieces(self, command: list[Any]) -> float:
        seconds = self.apply(command)
        while self.machine.ledger.intervals.unfinished:
            seconds += self.apply(["~PIECE", command[1]])
        return seconds


class Projection:
    """Feeds a fleet's rows to a projector, as a leader does."""

    def __init__(self, fleet: Fleet, uri: str) -> None:
        self._fleet, self._ledger = fleet, fleet.machine.ledger
        self._batches: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._written: queue.SimpleQueue[int] = queue.SimpleQueue()
        client = import_module("super_node.database.client").new_client(uri)
        import_module("super_node.database.projector").Projector(
            *(self, lambda: client, f"bench_{os.getpid()}", "bench", 1),
            uri=uri,
            intervals_ttl_days=30,
            on_fatal=lambda _, bug: traceback.print_exception(bug),
        ).start()

    def write(self) -> float:
        """Write all rows to MongoDB, and return this process's CPU time for that."""
        feed = import_module("super_node.fleet.projector_feed")
        next_batch = getattr(feed, "next_batch", None) or type(self._ledger).pull  # a method up to 0.11.0
        began = time.process_time()
        while batch := next_batch(self._ledger, feed.ROWS_PER_BATCH):
            self._batches.put(batch)
            self._fleet.apply(["~PROJECTED", self._written.get(timeout=120)])
        return time.process_time() - began

    def pull(self, _begin: int | None, _timeout_s: float) -> Any:
        return self._batches.get()

    def written(self, upto_index: int) -> None:
        self._written.put(upto_index)

    def applied_index(self) -> int:
        return int(self._fleet.machine.applied_index)

    def projected_index(self) -> int:
        return int(self._ledger.outbox.projected_index)

    def cluster_id(self) -> str:
        return "bench"


def main(uri: str, count: int) -> None:
    """Print the µs of each round."""
    import_module("super_node.raft.system.collector").postpone_full_collections()
    probed, reporting = Fleet(count, probed=True), Fleet(count, probed=False)
    projection = Projection(probed, uri)
    for _ in range(WARM_UP):
        probed.interval()
        reporting.interval()
    projection.write()
    for _ in sys.stdin:
        seconds = dict.fromkeys(("apply", "write", "reported", "join"), 0.0)
        for _ in range(INTERVALS_A_ROUND):
            seconds["apply"] += probed.interval()
            seconds["write"] += projection.write()
            reporting.apply(["~PROJECTED", reporting.machine.applied_index])
            seconds["reported"] += reporting.interval()
            seconds["join"] += Fleet(count, probed=False).join_s
        turns = count * INTERVALS_A_ROUND
        print(json.dumps({name: 1e6 * each / turns for name, each in seconds.items()}), flush=True)


if __name__ == "__main__":
    sys.path.pop(0)  # this folder
    if find_spec("super_node") is None:
        sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
    main(sys.argv[1], int(sys.argv[2]))
