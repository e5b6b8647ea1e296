"""The command ~LEDGER, which summarizes the ledger for the dashboard.

The command reads this node's copy of the ledger, so it works without a leader.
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
from super_node.raft.request import Request
from super_node.status.ledger_overview import LedgerOverview

MIN_SCANNED = 1000  # the smallest number of followers that one iteration scans
MAX_ITERATIONS = 100  # in a large fleet, the batches grow so that a scan takes about this many iterations
SHOWN = 20  # the number of followers in each of the summary's lists
INTERVALS = 60  # the number of recent intervals in the summary


class LedgerSummary:
    """Builds the summary from one batch of followers per iteration, so that no command waits for a whole scan.

    Only the worker thread uses it."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._asked: list[Request] = []
        self._next = 0  # the first follower, in join order, that has not been scanned
        self._richest: list[Follower] = []
        self._missing: list[Follower] = []  # turns
        self._unreported: Counter[str] = Counter()  # see _without_report

    def take(self, request: Request, _now: float) -> None:
        """Queue a request. All requests that arrive during a scan get the same reply."""
        self._asked.append(request)

    def advance(self) -> bool:
        """Scan the next batch if a request is waiting. Return whether more followers are left."""
        if not self._asked:
            return False

        ledger = self._machine.ledger
        followers = ledger.followers.in_order
        piece = followers[self._next : self._next + max(MIN_SCANNED, len(followers) // MAX_ITERATIONS)]
        self._next += len(piece)

        self._richest = _most("balance", chain(self._richest, piece))
        missing = [each for each in piece if each.misses_in_row and each.state == ACTIVE]
        self._missing = _most("misses_in_row", chain(self._missing, missing))
        self._unreported.update(_without_report(ledger, piece))
        if self._next < len(followers):
            return True

        reply = summary(ledger, self._richest, self._missing, self._unreported)
        asked, self._asked = self._asked, []
        self._next, self._richest, self._missing, self._unreported = 0, [], [], Counter()
        for request in asked:
            request.answer([reply])
        return False


def _most(field: str, followers: Iterable[Follower]) -> list[Follower]:
    return nlargest(SHOWN, followers, key=attrgetter(field))


def _without_report(ledger: Ledger, followers: Iterable[Follower]) -> Iterator[str]:
    """Yield "tested" or "away" for each turn of the open interval that has no report and needs none."""
    interval, terms = ledger.intervals.open, ledger.terms
    if interval is None:
        return
    for each in [each for each in followers if each.id in terms.latest or each.kind == MEMBER]:
        dealt = each.id in interval.turns or each.judged_interval == interval.number
        has_turn = dealt or (each.state == ACTIVE and each.next_turn == interval.number)
        if has_turn and interval.turns.get(each.id) is None:
            its = terms.in_force(each.id)
            if its.excuse_in(interval):
                yield "away"
            elif its.check is not None or each.kind == MEMBER:
                yield "tested"


_help = "Sums up this node's ledger, in JSON"
command("~LEDGER", NODE, on=LedgerSummary, arity=1, group="internal", help=_help)(LedgerSummary.take)


def summary(
    ledger: Ledger, richest: list[Follower], missing: list[Follower], unreported: Counter[str]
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

    close_to_ban = []
    for follower in missing:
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
