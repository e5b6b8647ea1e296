"""The internal command ~LEDGER, which summarizes the ledger for the dashboard.

The ledger is the part of the replicated state that has the *followers*, which are the scored services. A
follower's *turn* is its one test in an interval. The command reads this node's own copy of the ledger, so it
works without a leader.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from heapq import nlargest
from itertools import chain
from operator import attrgetter

import msgspec

from super_node.commands import NODE, command
from super_node.ledger.enrollment.followers import ACTIVE, MEMBER, Follower
from super_node.ledger.state import Ledger
from super_node.ledger.views.pages import closed_intervals
from super_node.machine.machine import Machine
from super_node.raft.application.request import Request
from super_node.status.ledger_overview import LedgerOverview

MIN_SCANNED = 1000  # the smallest number of followers that one iteration scans
MAX_ITERATIONS = 100  # in a large fleet, the batches grow so that a scan takes about this many iterations
SHOWN = 20  # the number of followers in each of the summary's lists
INTERVALS = 60  # the number of recent intervals in the summary


class LedgerSummary:
    """Builds the summary in batches, one in each iteration of the Raft loop, so no command waits for long.

    Only the worker, the thread that runs that loop, uses it."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._requests: list[Request] = []
        self._reset()

    def _reset(self) -> None:
        self._next = 0  # the first follower, in join order, that has not been scanned
        self._richest: list[Follower] = []  # the followers with the highest balances
        self._most_missed: list[Follower] = []  # the active followers with the most missed turns in a row
        self._unreported: Counter[str] = Counter()  # counts the results of _without_report

    def take(self, request: Request, _now: float) -> None:
        """Queue a request. All requests that arrive during a scan get the same reply."""
        self._requests.append(request)

    def advance(self) -> bool:
        """Scan the next batch if a request is waiting. Return whether more followers are left."""
        if not self._requests:
            return False

        ledger = self._machine.ledger
        followers = ledger.followers.in_order
        batch = followers[self._next : self._next + max(MIN_SCANNED, len(followers) // MAX_ITERATIONS)]
        self._next += len(batch)

        self._richest = _top("balance", chain(self._richest, batch))
        missing = [follower for follower in batch if follower.misses_in_row and follower.state == ACTIVE]
        self._most_missed = _top("misses_in_row", chain(self._most_missed, missing))
        self._unreported.update(_without_report(ledger, batch))
        if self._next < len(followers):
            return True

        reply = summary(ledger, self._richest, self._most_missed, self._unreported)
        requests = self._requests
        self._requests = []
        self._reset()
        for request in requests:
            request.reply([reply])
        return False


def _top(field: str, followers: Iterable[Follower]) -> list[Follower]:
    return nlargest(SHOWN, followers, key=attrgetter(field))


def _without_report(ledger: Ledger, followers: Iterable[Follower]) -> Iterator[str]:
    """Yield the reason for each turn of the open interval that has no report and needs none.

    A follower normally answers its turn by sending a report. The reason is "away" if the follower is in
    maintenance, and "tested" if the nodes probe it instead."""
    interval = ledger.intervals.open
    if interval is None:
        return

    all_terms = ledger.terms
    for follower in followers:
        # Only a member, or a follower with *terms* (settings such as a health check), can need no report.
        if follower.id not in all_terms.latest and follower.kind != MEMBER:
            continue
        # A follower has a turn if the turn is listed, is already scored, or is still to be listed. The value
        # in `interval.turns` is the follower's report, or None if there is none yet.
        is_assigned = follower.id in interval.turns or follower.judged_interval == interval.number
        has_turn = is_assigned or (follower.state == ACTIVE and follower.next_turn == interval.number)
        if not has_turn or interval.turns.get(follower.id) is not None:
            continue

        terms = all_terms.in_force(follower.id)
        if terms.excuse_in(interval):
            yield "away"
        elif terms.check is not None or follower.kind == MEMBER:
            yield "tested"


_help = "Sums up this node's ledger, in JSON"
command("~LEDGER", NODE, on=LedgerSummary, arity=1, group="internal", help=_help)(LedgerSummary.take)


def summary(
    ledger: Ledger, richest: list[Follower], most_missed: list[Follower], unreported: Counter[str]
) -> bytes:
    """Return the ledger's part of /api/v1/overview as JSON."""
    interval = ledger.intervals.open
    policy = ledger.policy
    threshold = policy.ban_threshold if policy is not None else 0
    current = None
    if interval is not None:
        current = {
            "interval": interval.number,
            "opened_at": interval.opened_at,
            "due_at": interval.due_at,
            "expected": ledger.intervals.expected,
            "answered": interval.answered,
            "tested": unreported["tested"],
            "away": unreported["away"],
        }

    # A follower is banned after `threshold` misses in a row. List those that are at least halfway there.
    close_to_ban = []
    for follower in most_missed:
        if follower.state != ACTIVE or 2 * follower.misses_in_row < threshold:
            continue
        close_to_ban.append(
            {"id": follower.id, "misses_in_row": follower.misses_in_row, "ban_threshold": threshold}
        )
    fleet = {
        **ledger.followers.counts,
        "close_to_ban": close_to_ban,
        "top": [{"id": follower.id, "balance": follower.balance} for follower in richest],
    }

    closed = closed_intervals(ledger, ledger.intervals.last + 1, INTERVALS)[::-1]
    overview = LedgerOverview(interval=_raw(current), intervals=_raw(closed), fleet=_raw(fleet))
    return msgspec.json.encode(overview)


def _raw(value: object) -> msgspec.Raw:
    return msgspec.Raw(msgspec.json.encode(value))
