"""Plans the corrections that undo changes of services in the periods that have no payout.

service_history.py decides the time and the value of each correction. It sees the corrections that exist, so
planning again after an interruption gives the rest. All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import chain, count
from typing import Any, NamedTuple

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement.uptime import without
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.claims import AuditedPayoutState
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.fleet import undo_command
from super_node.ledger_client.follower import retire_command
from super_node.ledger_client.section import CommandWords
from super_node.operations.payouts.statement_facts import read_audit
from super_node.operations.service_changes import can_be_corrected
from super_node.operations.service_history import ServiceHistory, TermChange, Value, histories_of, term_change
from super_node.runtime.asking import Asker
from super_node.runtime.threads import free_in_steps

Span = tuple[int, int]


class RestoredValue(NamedTuple):
    """A value that a service gets back. spans: they have no payout; the last may end at LAST_MS."""

    service: str
    change: TermChange
    value: Value
    spans: Sequence[Span]

    @property
    def until(self) -> int | None:
        """When a later change or correction takes over; None if the value holds from now on."""
        _, end = self.spans[-1]
        return None if end == LAST_MS else end

    @property
    def is_wrong_enrollment(self) -> bool:
        """Whether the service should not have been enrolled."""
        return self.change.term == "enrolled" and not self.value

    @property
    def values(self) -> CorrectedValues:
        """The value as a correction has it. A wrongly enrolled service gets the weight 0."""
        if self.is_wrong_enrollment:
            return CorrectedValues(weight=0)
        fields: dict[str, Any] = {self.change.term: self.value}
        return CorrectedValues(**fields)


class UndoPlan:
    """The corrections that undo some audit entries, as of the moment at which they are planned.

    trail: the whole audit trail without the other services. paid_periods: those in which a change stays."""

    def __init__(self, cluster: Asker, changes: Sequence[ListedAuditEntry]) -> None:
        self._periods = LedgerClient(cluster).period.all_periods()[::-1]
        services = {entry.follower for entry in changes if entry.follower}
        trail, _ = read_audit(cluster, 0)  # a withdrawn correction may be older than any change
        self.trail = [entry for entry in trail if not entry.follower or entry.follower in services]
        free_in_steps(trail)

        self._histories = histories_of(self.trail, services)
        self._payouts_begun = _payouts_begun(self.trail)
        self.restored: list[RestoredValue] = []
        self.paid_periods: set[str] = set()

        for service, change in _net_changes(changes):
            history = self._histories[service]
            if spans := self._unpaid_spans(history, change):
                self.restored.append(RestoredValue(service, change, history.value_before(change), spans))

    def _unpaid_spans(self, history: ServiceHistory, change: TermChange) -> list[Span]:
        spans = list(history.time_to_undo(change))
        if spans and spans[0][0] == change.at and history.names_first_owner(change):
            spans[0] = history.added_at, spans[0][1]

        for period in self._periods:
            if period.payout or period.state == PeriodState.EXPIRED:
                unpaid = list(without(spans, [(period.begins_at, period.until)]))
                if unpaid != spans and self._has_paid_for(period, change):
                    self.paid_periods.add(period.name)
                spans = unpaid
        return list(without(spans, [(0, self._periods[0].begins_at)]))

    def _has_paid_for(self, period: ListedPeriod, change: TermChange) -> bool:
        """An earlier period has paid a first owner only if its payout was made after the change."""
        if change.at < period.until:
            return True
        return period.payout is not None and self._payouts_begun.get(period.payout, 0) > change.serial

    def commands(self, record_id: str, reason: str) -> dict[str, list[CommandWords]]:
        """Return the commands by service. A service's further corrections get ids such as ID-2."""
        by_service: dict[str, list[RestoredValue]] = defaultdict(list)
        for restored in self.restored:
            by_service[restored.service].append(restored)

        commands: dict[str, list[CommandWords]] = defaultdict(list)
        for service, all_restored in by_service.items():
            ids = _unused_ids(record_id, self._histories[service])
            for span, values in _corrections(all_restored):
                period = self._period_at(span[0])
                commands[service].append(undo_command(next(ids), service, period.name, reason, values, span))
            if any(restored.is_wrong_enrollment and restored.until is None for restored in all_restored):
                commands[service].append(retire_command(service))
        return commands

    def _period_at(self, at_ms: int) -> ListedPeriod:
        return next(period for period in reversed(self._periods) if period.begins_at <= at_ms)


def _payouts_begun(oldest_first: Sequence[ListedAuditEntry]) -> dict[str, int]:
    """Return the serial number of the entry with which each payout last began."""
    serials = {}
    for entry in oldest_first:
        if entry.action == AuditAction.PAYOUT and entry.new["state"] == AuditedPayoutState.BEGUN:
            serials[entry.new["name"]] = entry.serial
    return serials


def _net_changes(entries: Sequence[ListedAuditEntry]) -> Iterator[tuple[str, TermChange]]:
    """Yield one change for each value of each service, although a batch may have set a value twice."""
    changes: dict[tuple[str, str], TermChange] = {}
    for entry in sorted(filter(can_be_corrected, entries), key=lambda entry: entry.serial):
        change = term_change(entry)
        if change and entry.follower:
            first = changes.get((entry.follower, change.term), change)
            changes[entry.follower, change.term] = change._replace(old=first.old, at=first.at)

    for (service, _), change in changes.items():
        yield service, change


def _corrections(all_restored: Sequence[RestoredValue]) -> Iterator[tuple[Span, CorrectedValues]]:
    """Yield one service's corrections: one for each span, and one for the weight 0, which sets no weight."""
    fields_by_span: dict[Span, dict[str, Any]] = defaultdict(dict)
    for restored in all_restored:
        for span in restored.spans:
            if restored.is_wrong_enrollment:
                yield span, restored.values
            else:
                fields_by_span[span][restored.change.term] = restored.value

    for span, fields in fields_by_span.items():
        yield span, CorrectedValues(**fields)


def _unused_ids(record_id: str, history: ServiceHistory) -> Iterator[str]:
    used = {record.id for record in history.records}
    ids = chain([record_id], (f"{record_id}-{number}" for number in count(2)))
    return (candidate for candidate in ids if candidate not in used)
