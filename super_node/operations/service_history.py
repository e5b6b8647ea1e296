"""Decides for which time a change of a service is still in force, and which value undoes it.

An undo ends at the next change of the same value, unless that change has been undone too. A correction
overrides an undo, whichever came first. So changes can be undone in any order.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import LAST_MS, Spans
from super_node.ledger.measurement.uptime import without
from super_node.ledger.money.corrected_figures import PayTerm, unwound, values_at
from super_node.ledger.money.correction_replies import audited_corrections
from super_node.ledger.money.corrections import Correction

_UNPAID = LAST_MS - 1  # a moment that no payout includes

Value = int | str | bool


class TermChange(NamedTuple):
    """A change of something that a service is paid by."""

    term: PayTerm
    old: Value
    new: Value
    at: int
    serial: int


def term_change(entry: ListedAuditEntry) -> TermChange | None:
    """Return what an audit entry has changed about a service's pay, if anything."""
    match entry.action:
        case AuditAction.WEIGHT:
            return TermChange("weight", entry.old, entry.new, entry.at, entry.serial)
        case AuditAction.GROUP:
            return TermChange("group", entry.old or "", entry.new or "", entry.at, entry.serial)
        case AuditAction.OWNER:
            return TermChange("owner", entry.old or "", entry.new or "", entry.at, entry.serial)
        case AuditAction.RETIRE:
            return TermChange("enrolled", True, False, entry.at, entry.serial)
        case AuditAction.ADD:
            return TermChange("enrolled", False, True, entry.at, entry.serial)
        case AuditAction.ENROLL | AuditAction.PARDON if entry.old == "retired":
            return TermChange("enrolled", False, True, entry.at, entry.serial)
    return None


class ServiceHistory:
    """One service's changes and corrections, oldest first."""

    def __init__(self, entries: Sequence[ListedAuditEntry], records: Iterable[Correction]) -> None:
        self.records = list(records)
        self._changes = [change for change in map(term_change, entries) if change]
        self.added_at = next((entry.at for entry in entries if entry.action == AuditAction.ADD), 0)

        withdrawn_at = {entry.at for entry in entries if entry.action == AuditAction.WITHDRAW}
        self._undone_at = withdrawn_at | {record.at for record in self.records if record.is_undo}
        self._corrected_at = withdrawn_at | {record.at for record in self.records}

    def is_by_correction(self, change: TermChange) -> bool:
        """Whether a correction, or its withdrawal, has made this change itself."""
        return change.at in self._corrected_at

    def names_first_owner(self, change: TermChange) -> bool:
        """Whether a change has given its owner the service's earlier time too."""
        if change.term != "owner" or change.old:
            return False
        return not any(other.term == "owner" and other.serial < change.serial for other in self._changes)

    def value_before(self, change: TermChange) -> Value:
        """Return the value that would hold without a change. The change before it may have been undone."""
        for value, spans in reversed(self._values(change.term, of_undos=True)):
            if any(begin < change.at <= end or self._retires_after(change, end) for begin, end in spans):
                return value
        return self._without_reversed(change.term, change.old, change.at - 1)

    def _retires_after(self, change: TermChange, end: int) -> bool:
        """Whether a change is a retirement, and the first change of the enrollment after a moment.

        A wrongly enrolled service is retired by the command that follows its undo."""
        if change.term != "enrolled" or change.new or change.at <= end:
            return False
        return not any(other.term == "enrolled" and end < other.at < change.at for other in self._changes)

    def has_effect(self, change: TermChange) -> bool:
        """Whether undoing a change would restore another value for some time."""
        return self.value_before(change) != change.new and bool(self.time_to_undo(change))

    def time_to_undo(self, change: TermChange) -> Spans:
        """Return the time that an undo of a change must cover. It may end at LAST_MS."""
        if self.value_before(change) == change.new and self._is_undone(change):
            return ()

        changes = [
            other for other in self._changes if other.term == change.term and other.serial >= change.serial
        ]
        repeats = [later for later in changes[1:] if later.new == change.new and not self._is_undone(later)]
        end = min({later.at for later in repeats} - self._undone_at, default=LAST_MS)
        whole = tuple(without([(change.at, end)], self._time_with_other_values(changes)))

        uncorrected = whole
        for _, corrected in self._values(change.term, of_undos=False):
            uncorrected = tuple(without(uncorrected, corrected))
        return whole if uncorrected else ()

    def _is_undone(self, change: TermChange) -> bool:
        undos = self._values(change.term, of_undos=True)
        return any(begin <= change.at < end for _, spans in undos for begin, end in spans)

    def _time_with_other_values(self, changes: Sequence[TermChange]) -> Spans:
        """Return when the value of the first change does not hold, after the undos of all these changes."""
        first, *later = changes
        ends = [*(change.at for change in later), LAST_MS]
        spans = []
        for change, end in zip(changes, ends, strict=True):
            if self._without_reversed(change.term, change.new, change.at) == first.new:
                spans.append((change.at, end))

        for value, undone in self._values(first.term, of_undos=True):
            spans = list(without(spans, undone))
            if value == first.new:
                spans += undone
        return tuple(without([(0, LAST_MS)], sorted(spans)))

    def _values(self, term: PayTerm, *, of_undos: bool) -> list[tuple[Value, Spans]]:
        """Return what the undos, or else the other corrections, set for which time."""
        values = []
        for record in self.records:
            value = self._corrected_value(record, term)
            if value is not None and record.is_undo == of_undos:
                values.append((value, record.in_force))
        return values

    def _without_reversed(self, term: PayTerm, value: Value, had_at: int) -> Value:
        unwound_value: Value = unwound(self.records, term, value, had_at, _UNPAID)
        return unwound_value

    def _corrected_value(self, record: Correction, term: PayTerm) -> Value | None:
        """Return the value that a correction sets, if any. The weight 0 is like time not enrolled."""
        values = values_at(record, self.records, _UNPAID)
        if term == "enrolled":
            return False if values.weight == 0 else values.enrolled or None
        if term == "weight" and record.is_undo:
            return values.weight or None
        value: Value | None = getattr(values, term)
        return value


def histories_of(
    oldest_first: Sequence[ListedAuditEntry], services: Iterable[str]
) -> dict[str, ServiceHistory]:
    """Return these services' histories, as far as the entries have them."""
    wanted = set(services)
    entries = [entry for entry in oldest_first if entry.follower in wanted]
    records = audited_corrections(entries)

    by_service: dict[str | None, list[ListedAuditEntry]] = defaultdict(list)
    for entry in entries:
        by_service[entry.follower].append(entry)
    return {service: ServiceHistory(by_service[service], records[service].values()) for service in wanted}
