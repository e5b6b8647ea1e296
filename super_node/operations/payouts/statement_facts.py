"""Gathers the facts for a payout's statements: names, changes and outages.

`super-node payout --statements` and the node's HTTP port both get their statements here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Protocol

import msgspec

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.measurement.uptime import Outage
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import BackPay, Line, Share
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts.lookups import read_names
from super_node.operations.payouts.movements import read_movements
from super_node.pay import record, statement_history
from super_node.pay.compute import PayoutResult
from super_node.pay.plan import Plan
from super_node.pay.record import PeriodInfo
from super_node.pay.statement import Downtime, PayoutFacts, Renderer, Statement, total_ms
from super_node.pay.statement_history import Span, StatementHistory
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.threads import free_in_steps

_Outages = dict[str, dict[str, list[Downtime]]]  # by owner and follower
_StoredOutages = dict[str, list[tuple[int, int, str]]]  # by follower


class Archive(Protocol):
    """The part of database.report.Records that has past outages."""

    def outages(self, names: Sequence[str], begin_ms: int, end_ms: int) -> _StoredOutages:
        """Return each follower's ended outages in that time, without excuses."""

    def excused(self, names: Sequence[str], since_ms: int, last_ms: int | None) -> dict[str, list[Span]]:
        """Return each follower's spans in the excuses of that time."""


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
        result: PayoutResult,
        sha256: str,
        complete_at: int | None,
        contact: str | None,
    ) -> None:
        client = LedgerClient(cluster)
        self._period = period
        self._complete_at = complete_at
        self._lines = by_owner(result.lines)
        self._back_pay = by_owner(result.back_pay)

        names = read_names(cluster)
        entries, known_from = read_audit(cluster, 0 if result.back_pay else period.begins_at)
        self._past = StatementHistory(period, result, entries, known_from, complete_at)
        self._changes = self._past.changes()
        self.changes_from = known_from if known_from > period.begins_at else 0
        names |= self._past.names_then()
        self._former_names = self._past.former_names(names)
        later_excuses = [entry.new["id"] for entry in entries if self._is_later_excuse(entry)]
        free_in_steps(entries)  # `complete` needs only the spans

        self._down = [line for line in result.lines if line.owner and line.down_ms]
        self._outages, self._interruptions = _listed_outages(client, period, self._down)
        if later_excuses and self.lacking():
            with suppress(NoPermissionError):
                self._add_outages(_excused_outages(client, later_excuses), {})

        self.payments = {payment.owner: payment for payment in result.payments}
        self._movements = read_movements(cluster, period.name, plan.currency)

        self.anonymous = record.anonymous(name, period, plan, result)
        shared_facts = PayoutFacts(
            payer=payer,
            name=name,
            period=period,
            plan=plan,
            result=result,
            sha256=sha256,
            is_preview=complete_at is None,
            names=names,
            anonymous=self.anonymous,
            changes_from=self.changes_from,
            contact=contact,
        )
        self.renderer = Renderer(shared_facts)

    def _is_later_excuse(self, entry: ListedAuditEntry) -> bool:
        is_later = self._complete_at is not None and entry.at >= self._complete_at
        return is_later and entry.action == AuditAction.EXCUSE_BEGIN and entry.concerns(self._period)

    def lacking(self) -> list[Line]:
        """Return the lines whose outages do not add up to their downtime."""
        return [
            line for line in self._down if total_ms(self._outages[line.owner][line.follower]) < line.down_ms
        ]

    def complete(self, archive: Archive) -> None:
        """Add the outages that the ledger has dropped."""
        followers = sorted({line.follower for line in self.lacking()})
        stored = archive.outages(followers, self._period.begins_at, self._period.until)
        excused = archive.excused(followers, self._period.begins_at, self._complete_at)
        self._add_outages(stored, excused)

    def _add_outages(self, stored: _StoredOutages, excused: Mapping[str, list[Span]]) -> None:
        for line in self.lacking():
            by_follower = self._outages[line.owner]
            by_follower[line.follower] = statement_history.completed(
                listed=by_follower[line.follower],
                stored=[Downtime(*outage) for outage in stored.get(line.follower, ())],
                excused=excused.get(line.follower, ()),
                spans=self._past.spans(line.follower, line.owner),
                down_ms=line.down_ms,
            )

    def statement(self, owner: str) -> Statement:
        """Return the facts about an owner that is in `payments`, as of the payout."""
        return Statement(
            self.payments[owner],
            self._lines.get(owner, ()),
            self._back_pay.get(owner, ()),
            self._outages.get(owner, {}),
            self._changes.get(owner, ()),
            self._movements.get(owner, ()),
            interruptions=self._interruptions,
            former_names=self._former_names.get(owner, {}),
        )

    def close(self) -> None:
        """Free the facts in steps, so that a node's other threads can run."""
        self._past.close()
        free_in_steps(self._outages, self._interruptions, self._changes)


def as_booked(cluster: Asker, statement: Statement, payout: str, booked: ListedPayment | None) -> Statement:
    """Add what has happened since the payout: a new account, a return, or the payment of held pay.

    Raises ClusterError."""
    histories = PayHistories(cluster)
    recorded = statement.payment
    if booked is None:
        if recorded.held:
            return statement._replace(outcomes=histories.of(recorded.owner).of_payout(payout))
        return statement

    if booked.account != recorded.account:
        recorded = msgspec.structs.replace(recorded, account=booked.account, account_changed_at=None)
    returned_at = booked.at if booked.state == PaymentState.RETURNED else None
    return statement._replace(
        payment=recorded, returned_at=returned_at, outcomes=histories.after_return(booked)
    )


def by_owner[Row: (Line, Share, BackPay)](rows: Iterable[Row]) -> dict[str, list[Row]]:
    """Return each owner's rows, in their order."""
    grouped: dict[str, list[Row]] = {}
    for row in rows:
        grouped.setdefault(row.owner, []).append(row)
    return grouped


def read_audit(cluster: Asker, since: int) -> tuple[list[ListedAuditEntry], int]:
    """Return at least the entries since that moment, oldest first, and before when some are missing, or 0."""
    entries: list[ListedAuditEntry] = []
    dropped = 0
    for page in LedgerClient(cluster).fleet.audit_pages():
        entries += page.entries
        dropped = page.dropped
        if entries and entries[-1].at < since:
            break
    entries.reverse()

    if dropped and entries and entries[0].at >= since:
        return entries, entries[0].at
    return entries, 0


def _excused_outages(client: LedgerClient, excuse_ids: Iterable[str]) -> _StoredOutages:
    """Return the outages that these excuses have taken out of the periods' figures."""
    outages: _StoredOutages = defaultdict(list)
    for excuse_id in excuse_ids:
        for row in client.fleet.all_records(excuse_id):
            for begin, end, reason in row.record.outages:
                outages[row.follower].append((begin, end, Outage(begin, end, reason).as_reply().reason))
    return outages


def _listed_outages(
    client: LedgerClient, period: PeriodInfo, down: Sequence[Line]
) -> tuple[_Outages, dict[str, list[Span]]]:
    """Return the outages that the ledger still has, and their interruptions by follower."""
    interruptions: dict[str, list[Span]] = {}
    listed: dict[tuple[str, str], list[Downtime]] = defaultdict(list)
    periods = client.period.all_periods() if down else []
    with_figures = {other.name for other in periods if other.state != PeriodState.EXPIRED}
    if period.name in with_figures:
        for page in client.period.share_pages(period.name, outages=True):
            interruptions |= page.interruptions
            for outage in page.outages:
                listed[outage.owner, outage.follower].append(
                    Downtime(outage.begins_at, outage.until, outage.reason)
                )

    outages: _Outages = defaultdict(dict)
    for line in down:
        outages[line.owner][line.follower] = statement_history.limited(
            listed[line.owner, line.follower], line.down_ms
        )
    return outages, interruptions
