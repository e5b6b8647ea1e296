"""Gathers the facts for a payout's statements: names, changes and outages.

`super-node payout --statements` and the node's HTTP port both get their statements here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Protocol, TypeVar

import msgspec

from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import BackPay, Line, Share
from super_node.operations.payouts.lookups import list_periods, read_names
from super_node.operations.payouts.movements import read_movements
from super_node.operations.payouts.old_books import read_payments, read_payout_state
from super_node.pay import history, record
from super_node.pay.compute import Result
from super_node.pay.history import Entry, History, Span
from super_node.pay.plan import Plan
from super_node.pay.record import PeriodInfo
from super_node.pay.statement import Downtime, Payout, Renderer, Statement, total_ms
from super_node.runtime.asking import Asker, Paged, ask_json, ask_pages
from super_node.runtime.threads import free_in_steps

_Outages = dict[str, dict[str, list[Downtime]]]  # by owner and follower
_Row = TypeVar("_Row", Line, Share, BackPay)


class Archive(Protocol):
    """The part of database.report.Records that has past outages."""

    def outages(
        self, names: Sequence[str], begin_ms: int, end_ms: int
    ) -> dict[str, list[tuple[int, int, str]]]:
        """Return each follower's ended outages in that time, without corrections."""

    def excused(self, names: Sequence[str], since_ms: int, last_ms: int | None) -> dict[str, list[Span]]:
        """Return each follower's spans in the corrections of that time."""


class _Outage(msgspec.Struct, gc=False):
    follower: str
    owner: str
    begins_at: int = msgspec.field(name="from")
    until: int
    reason: str


class _SharesPage(Paged):
    outages: list[_Outage]
    interruptions: dict[str, list[Span]] = msgspec.field(default_factory=dict)


class _AuditPage(msgspec.Struct):
    before: int | None
    dropped: int
    entries: list[Entry]


class Facts:
    """The facts of one payout. The constructor reads them from the ledger, and raises ClusterError.

    complete_at: when the payout was completed, which hides later changes; None for a dry run.
    changes_from: the ledger no longer has the period's changes before this moment; 0 if it has all."""

    def __init__(
        self,
        cluster: Asker,
        payer: str,
        name: str,
        period: PeriodInfo,
        plan: Plan,
        result: Result,
        sha256: str,
        complete_at: int | None,
        contact: str | None,
    ) -> None:
        self._period, self._complete_at = period, complete_at
        names = read_names(cluster)
        entries, known_from = read_audit(cluster, 0 if result.back_pay else period.begins_at)
        self._past = History(period, result, entries, known_from, complete_at)
        self._down = [line for line in result.lines if line.owner and line.down_ms]
        self._outages, self._interruptions = _listed_outages(cluster, period, self._down)
        self._lines, self._back_pay = by_owner(result.lines), by_owner(result.back_pay)
        self._changes = self._past.changes()
        self.payments = {each.owner: each for each in result.payments}
        booked = (
            read_payments(cluster, "PAYOUT", name) if complete_at and read_payout_state(cluster, name) else []
        )
        self._returned_at = {each.owner: each.at for each in booked if each.state == PaymentState.RETURNED}
        for each in booked:  # the owner may have replaced the account before the export
            if each.account != (row := self.payments[each.owner]).account:
                self.payments[each.owner] = msgspec.structs.replace(
                    row, account=each.account, account_changed_at=None
                )
        self.changes_from = known_from if known_from > period.begins_at else 0
        names |= self._past.names_then()
        free_in_steps(entries)  # `complete` needs only the spans
        self._movements = read_movements(cluster, period.name, plan.currency)
        self.anonymous = record.anonymous(name, period, plan, result)
        figures = period, plan, result, sha256, complete_at is None
        self.renderer = Renderer(
            Payout(payer, name, *figures, names, self.anonymous, self.changes_from, contact)
        )

    def lacking(self) -> list[Line]:
        """Return the lines whose outages do not add up to their downtime."""
        return [
            each for each in self._down if total_ms(self._outages[each.owner][each.follower]) < each.down_ms
        ]

    def complete(self, archive: Archive) -> None:
        """Add the outages that the ledger has dropped, or that were excused after the payout."""
        lines, period = self.lacking(), self._period
        names = sorted({line.follower for line in lines})
        stored = archive.outages(names, period.begins_at, period.until)
        excused = archive.excused(names, period.begins_at, self._complete_at)
        for line in lines:
            name, own = line.follower, self._outages[line.owner]
            found, spans = list(map(Downtime._make, stored.get(name, ()))), self._past.spans(name, line.owner)
            own[name] = history.completed(own[name], found, excused.get(name, ()), spans, line.down_ms)

    def statement(self, owner: str) -> Statement:
        """Return the facts about an owner that is in `payments`."""
        return Statement(
            self.payments[owner],
            self._lines.get(owner, ()),
            self._back_pay.get(owner, ()),
            self._outages.get(owner, {}),
            self._changes.get(owner, ()),
            self._movements.get(owner, ()),
            self._returned_at.get(owner),
            interruptions=self._interruptions,
        )


def by_owner(rows: Iterable[_Row]) -> dict[str, list[_Row]]:
    """Return each owner's rows, in their order."""
    found: dict[str, list[_Row]] = {}
    for each in rows:
        found.setdefault(each.owner, []).append(each)
    return found


def read_audit(cluster: Asker, since: int) -> tuple[list[Entry], int]:
    """Return at least the entries since that moment, oldest first, and before when some are missing, or 0."""
    entries: list[Entry] = []
    page = _AuditPage(0, 0, [])
    while page.before is not None and not (entries and entries[-1].at < since):
        page = ask_json(cluster, _AuditPage, "FLEET", "AUDIT", str(page.before))
        entries += page.entries
    return entries[::-1], entries[-1].at if page.dropped and entries and entries[-1].at >= since else 0


def _listed_outages(
    cluster: Asker, period: PeriodInfo, down: Sequence[Line]
) -> tuple[_Outages, dict[str, list[Span]]]:
    """Return the outages that the ledger still has, and their interruptions by follower."""
    interruptions: dict[str, list[Span]] = {}
    listed: dict[tuple[str, str], list[Downtime]] = defaultdict(list)
    periods = list_periods(cluster) if down else []
    if any(each.name == period.name and each.state != "expired" for each in periods):
        for page in ask_pages(cluster, _SharesPage, "PERIOD", "SHARES", period.name, options=["OUTAGES"]):
            interruptions |= page.interruptions
            for each in page.outages:
                listed[each.owner, each.follower].append(Downtime(each.begins_at, each.until, each.reason))
    outages: _Outages = defaultdict(dict)
    for line in down:
        outages[line.owner][line.follower] = history.limited(listed[line.owner, line.follower], line.down_ms)
    return outages, interruptions
