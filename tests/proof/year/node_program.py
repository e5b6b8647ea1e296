"""super_node.py with an injected clock, and with scripted results in place of probes.

Log time and the time of day stand still at a full hour, YEAR_HOUR since the epoch at first. The monotonic
clock runs, and also jumps with them. Each line on standard input is an order in JSON, and gets a reply:

    "backup": true               first let the node make a backup, if one is due
    "down": [[service, …], …]    live through one hour for each list of failing services
    "mongodb": true              then wait until MongoDB has everything
    "sizes": true                then measure the replicated state and the Python heap
"""

from __future__ import annotations

import json
import os
import sys
import threading
from collections import Counter, deque
from collections.abc import Mapping
from typing import Any, get_origin

import msgspec
import time_machine

from super_node import RaftNode
from super_node.checks.process import ChildTester
from super_node.checks.rounds import Round
from super_node.cli.main import main
from super_node.ledger.measurement.findings import FindingCode, pack
from super_node.machine.snapshot import GETTERS, REPLICATED
from super_node.node import assembly_of
from super_node.raft.application import replicated
from super_node.raft.worker.clock import LogClock, SystemClock
from super_node.server import notifier
from super_node.server.backups import AutomaticBackups
from tests.support.loop import loop_of

HOUR_MS = 3_600_000


class FastForward:
    """Moves the clocks between two iterations of the worker, whenever the node has nothing left to do."""

    def __init__(self, hour: int) -> None:
        self._at_ms, self._skipped_ms = hour * HOUR_MS, 0
        self._time_of_day = time_machine.travel(self._at_ms // 1000, tick=False).start()
        self._orders: deque[dict[str, Any]] = deque()
        self._round: tuple[ChildTester, Round] | None = None
        self._backups: AutomaticBackups

    def install(self) -> None:
        monotonic_ms, start, turn = SystemClock.monotonic_ms, RaftNode.start, RaftNode.turn
        run_backups = AutomaticBackups.run

        def started(node: RaftNode) -> None:
            start(node)
            threading.Thread(target=self._read_orders, args=(node,), daemon=True).start()

        def turned(node: RaftNode, *arrived: Any) -> None:
            applied = loop_of(node).machine.applied_index
            turn(node, *arrived)
            if self._orders:
                loop_of(node).housekeeping.due_ms = 0.0  # the pauses of 10 ms would add up to minutes
                if self._step(node, self._orders[0]) or loop_of(node).machine.applied_index != applied:
                    loop_of(node).parts.network.poller.wake()

        def started_backups(backups: AutomaticBackups, _stopping: threading.Event) -> None:
            """Only compare the backups with the log, as payouts require. The orders make the backups."""
            self._backups = backups
            stopped = threading.Event()
            stopped.set()
            run_backups(backups, stopped)

        SystemClock.monotonic_ms = lambda clock: monotonic_ms(clock) + self._skipped_ms
        LogClock.stamp = lambda *_, **__: self._at_ms
        LogClock.ahead_s = lambda _clock: ()
        replicated.NICE = 0  # the run waits for each backup's snapshot
        ChildTester.begin = lambda tester, tests: setattr(self, "_round", (tester, tests))
        RaftNode.start, RaftNode.turn = started, turned
        AutomaticBackups.run = started_backups
        notifier.COMMAND = (sys.executable, "-m", "tests.proof.year.notifier_program")
        notifier.HANGS_S = 3600  # it stands still between two deliveries
        if not os.environ["YEAR_POST"]:
            notifier.NotifierSupervisor.start = lambda _supervisor: None

    def _read_orders(self, node: RaftNode) -> None:
        for line in open(sys.stdin.fileno()):  # noqa: SIM115, PTH123 - sys.stdin's lock would block the exit
            order = json.loads(line)
            if order.get("backup"):
                self._backups.step()
            self._orders.append(order)
            loop_of(node).parts.network.poller.wake()

    def _step(self, node: RaftNode, order: dict[str, Any]) -> bool:
        """Return whether an hour has passed."""
        ledger = loop_of(node).machine.ledger
        interval = ledger.intervals.open
        if (
            not node.is_raft_leader(node.node_id)
            or loop_of(node).machine.applied_index < loop_of(node).core.state.log.last_index
            or interval is None
            or interval.opened_at < self._at_ms
            or ledger.intervals.unfinished
            or loop_of(node)._postponed  # its housekeeping, which starts the probes
            or ledger.periods.closing(self._at_ms)
        ):
            return False
        if order.get("down"):
            self._report_probes(set(order["down"].pop(0)))
            self._at_ms += HOUR_MS
            self._skipped_ms += HOUR_MS
            loop_of(node).now += HOUR_MS  # or the node takes the hour for a pause of its process
            self._time_of_day.move_to(self._at_ms // 1000)
            return True
        if not (
            (order.get("mongodb") and ledger.outbox.lag())
            or (order.get("sizes") and loop_of(node).parts.snapshots.busy)
        ):
            self._orders.popleft()
            print(json.dumps(_sizes(node) if order.get("sizes") else {}), flush=True)
        return False

    def _report_probes(self, down: set[str]) -> None:
        if self._round is not None:
            (tester, tests), self._round = self._round, None
            passed, failed = (
                pack(FindingCode.STATUS, 200, 0, 20 + tests.interval % 30),
                pack(FindingCode.REFUSED, 0, 0, 5),
            )
            tester.found.append(
                (tests.interval, {it: failed if it in down else passed for it in tests.checks})
            )


def _sizes(node: RaftNode) -> dict[str, Any]:
    """Return the packed bytes of each part of the state. The history inside a part has a line of its own."""
    parts: Counter[str] = Counter()
    for path, kind in REPLICATED.items():
        value = GETTERS[path](loop_of(node).machine)
        rows = value.items() if isinstance(value, Mapping) else value if get_origin(kind) is list else [value]
        parts[path.removeprefix("ledger.")] = sum(len(msgspec.msgpack.encode(row)) for row in rows)
    ledger, followers = loop_of(node).machine.ledger, loop_of(node).machine.ledger.followers.in_order
    for name, part, packed in (
        ("daily totals", "followers.in_order", (each.daily for each in followers)),
        ("shares", "followers.in_order", (each.tally for each in followers)),
        ("outages", "followers.in_order", (ledger.timesheet_of(each).outages for each in followers)),
        ("evidence", "trails", (it for each in ledger.trails.values() for it in each.first_failures)),
    ):
        parts[name] = sum(map(len, packed))
        parts[part] -= parts[name]
    assembly_of(node).refresh()  # the main thread does so each minute, but by the real clock
    heap = {"objects": sys.getallocatedblocks(), "log_cache": loop_of(node).core.state.log.tail_bytes}
    return {"parts": parts, "followers": len(followers), **heap}


if __name__ == "__main__":
    FastForward(int(os.environ["YEAR_HOUR"])).install()
    sys.exit(main())
