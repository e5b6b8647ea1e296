"""The internal command ~BOARD, which builds the Board: a table of all followers' health for the web pages.

A *follower* is a service that the cluster scores. The command reads this node's own copy of the replicated
state, so it works without a leader.
"""

from __future__ import annotations

import time

from super_node.commands import NODE, OK, command
from super_node.ledger.money.plans import read_plan
from super_node.ledger.views.board import Board, BoardRow, Summary, rows_of
from super_node.machine.machine import Machine
from super_node.raft.application.request import Request

FOLLOWERS_PER_ITERATION = 1000


class BoardScan:
    """Builds a Board in batches, one in each iteration of the Raft loop, so no command waits for long.

    Only the worker, the thread that runs that loop, calls the methods. Any thread may read `latest`."""

    def __init__(self, machine: Machine) -> None:
        self.latest: Board | None = None
        self._machine = machine
        self._requests: list[Request] = []
        self._reset()

    def _reset(self) -> None:
        self._next = 0  # the first follower, in join order, that has not been scanned
        self._rows: list[BoardRow] = []
        self._summary = Summary()
        self._owner_names: dict[str, str] = {}  # by the owner's id
        self._cpu_s = 0.0  # the CPU time that this scan has used

    def take(self, request: Request, _now: float) -> None:
        """Queue a request. It gets the reply OK once the current scan has ended and `latest` is updated."""
        self._requests.append(request)

    def advance(self) -> bool:
        """Scan the next batch if a request is waiting. Return whether more followers are left."""
        if not self._requests:
            return False

        began_s = time.thread_time()
        ledger = self._machine.ledger
        at_ms = self._machine.at_ms
        followers = ledger.followers.in_order
        period = ledger.periods.running(at_ms)  # the current pay period, such as this month

        batch = followers[self._next : self._next + FOLLOWERS_PER_ITERATION]
        rows = list(rows_of(ledger, batch, period, at_ms))
        self._rows += rows
        self._summary.add(rows)
        for owner in map(ledger.owners.get, {row.owner for row in rows}):
            if owner and owner.name:
                self._owner_names[owner.id] = owner.name

        self._next += FOLLOWERS_PER_ITERATION
        self._cpu_s += time.thread_time() - began_s
        if self._next < len(followers):
            return True

        change = ledger.plans.at(at_ms)  # the latest change of the pay plan, which says what services earn
        plan = read_plan(change.plan) if change else None
        self.latest = Board(
            at_ms,
            period,
            self._rows,
            self._summary,
            time.monotonic(),
            self._cpu_s,
            plan,
            owner_names=self._owner_names,
            announcements=ledger.announcements.newest_first(),
            windows=tuple(ledger.terms.windows.values()),
            unmeasured={
                cause: tuple(affected.examples) for cause, affected in ledger.notices.unmeasured.items()
            },
        )
        self._reset()

        requests = self._requests
        self._requests = []
        for request in requests:
            request.reply([OK])
        return False


_help = "Renews this node's view of the services' health"
command("~BOARD", NODE, on=BoardScan, arity=1, group="internal", help=_help)(BoardScan.take)
