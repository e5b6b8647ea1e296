"""Looks up the user, the time and the reason of each change in the audit trail."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from functools import cached_property

from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement.pushes import TokenChange
from super_node.ledger.money.correction_replies import audited_corrections
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.settings import PERIOD, TIMEZONE
from super_node.operations.payouts.changes.change import Author
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.service_changes import can_be_corrected
from super_node.operations.service_history import term_change

# The input of a service that an action changes, and that a value of a correction changes.
_CODE_OF_ACTION = {
    AuditAction.WEIGHT: ConcernCode.WEIGHT,
    AuditAction.GROUP: ConcernCode.GROUP,
    AuditAction.OWNER: ConcernCode.TRANSFER,
    AuditAction.RETIRE: ConcernCode.ENROLLMENT,
    AuditAction.ENROLL: ConcernCode.ENROLLMENT,
    AuditAction.REMOVE: ConcernCode.MEASUREMENT,
    AuditAction.PARDON: ConcernCode.MEASUREMENT,
    AuditAction.POINTS_ADJUST: ConcernCode.POINTS,
    AuditAction.EXCUSE: ConcernCode.EXCUSE,
    AuditAction.MAINTENANCE: ConcernCode.MAINTENANCE,
}
_CODE_OF_VALUE = {
    "weight": ConcernCode.WEIGHT,
    "group": ConcernCode.GROUP,
    "owner": ConcernCode.TRANSFER,
    "enrolled": ConcernCode.ENROLLMENT,
}
_OF_SERVICES = {*_CODE_OF_ACTION, AuditAction.CORRECT, AuditAction.WITHDRAW}
_FROM_THEN_ON = {
    AuditAction.WEIGHT,
    AuditAction.GROUP,
    AuditAction.RETIRE,
    AuditAction.ENROLL,
    AuditAction.REMOVE,
    AuditAction.PARDON,
}
_OF_MEASUREMENT = {AuditAction.CHECK, AuditAction.PUSH}
_END_TOKENS = (AuditAction.RETIRE, AuditAction.OWNER, AuditAction.ENROLL)
_OF_OWNERS = {AuditAction.OWNER_ACCOUNT, AuditAction.OWNER_HOLDER, AuditAction.OWNER_NAME}
_CAN_BE_WITHDRAWN = (AuditAction.CORRECT, AuditAction.EXCUSE, AuditAction.POINTS_ADJUST)

EntriesByCode = dict[ConcernCode, list[ListedAuditEntry]]


class Trail:
    """The audit entries since a moment. Only an account can change after the payout was made."""

    def __init__(self, entries: Sequence[ListedAuditEntry], since: int, made_at: int) -> None:
        self._entries = entries
        self.by_service: dict[str, list[ListedAuditEntry]] = defaultdict(list)
        self.by_owner: dict[str, list[ListedAuditEntry]] = defaultdict(list)
        self.added: dict[str, ListedAuditEntry] = {}
        self.undone_additions: dict[str, ListedAuditEntry] = {}  # by service: the undo
        self.measurements: dict[str, list[ListedAuditEntry]] = defaultdict(list)  # by service
        self.policies: list[ListedAuditEntry] = []
        self.calendars: list[ListedAuditEntry] = []
        self.plans: list[ListedAuditEntry] = []
        self.windows: list[ListedAuditEntry] = []
        self._excuses: dict[str, ListedAuditEntry] = {}

        for entry in entries:
            if entry.at < since:
                continue
            if entry.action in _OF_OWNERS:
                self.by_owner[entry.owner or ""].append(entry)
            elif entry.at <= made_at:
                self._add(entry)

        for service, measurements in self.measurements.items():
            others = self.by_service.get(service, ())
            moments = {entry.at for entry in others if entry.action in _END_TOKENS}
            measurements[:] = _without_ended_tokens(measurements, moments)

    def forget_undone_additions(self) -> None:
        """An addition that was undone has earned nothing, so its service counts as added by the next
        enrollment, if any. The changes up to that moment no longer count."""
        for service in [service for service in self.added if service in self.by_service]:
            entries = self.by_service[service]
            undo = _undo_of_addition(self.added[service], entries)
            if undo is None:
                continue

            later = [entry for entry in entries if entry.serial > undo.serial]
            enrollment = next((entry for entry in later if entry.action == AuditAction.ENROLL), None)
            until = enrollment.at if enrollment else LAST_MS
            self.undone_additions[service] = undo
            self.by_service[service] = [
                entry for entry in entries if entry.at > until or not _sets_term(entry)
            ]
            if enrollment:
                self.added[service] = replace(enrollment, new={})
            else:
                del self.added[service]

    def _add(self, entry: ListedAuditEntry) -> None:
        if entry.action == AuditAction.ADD:
            self.added[entry.follower or ""] = entry
        elif entry.action in _OF_MEASUREMENT or (entry.action, entry.old) == (AuditAction.ENROLL, "removed"):
            self.measurements[entry.follower or ""].append(entry)
        elif entry.action == AuditAction.POLICY:
            self.policies.append(entry)
        elif entry.action == AuditAction.SETTINGS and (PERIOD in entry.new or TIMEZONE in entry.new):
            self.calendars.append(entry)
        elif entry.action in _OF_SERVICES:
            self.by_service[entry.follower or ""].append(entry)
        elif entry.action == AuditAction.EXCUSE_BEGIN:
            self._excuses[entry.new["id"]] = entry
        elif entry.action == AuditAction.PLAN:
            self.plans.append(entry)
        elif entry.action == AuditAction.WINDOW and entry.new:
            self.windows.append(entry)

    @cached_property
    def sheets(self) -> dict[int, int]:
        """For the serial number of each entry that a sheet has caused, the number of that act."""
        return {entry.serial: entry.act for entry in self._entries if entry.act_kind == ActKind.SHEET}

    def excused_ms(
        self, service: str, ids: Collection[str], period: ListedPeriod, total_ms: int
    ) -> dict[str, int]:
        """Divide a service's excused time in a period among these excuses.

        An entry has the time in all periods. So an excuse across a period's edge gets what is left."""
        lengths = dict.fromkeys(ids, 0)
        for entry in self.by_service[service]:
            if entry.action == AuditAction.EXCUSE and entry.new["id"] in ids:
                lengths[entry.new["id"]] += round(1000 * (entry.old["down_s"] - entry.new["down_s"]))

        def crosses_edge(record_id: str) -> tuple[bool, int]:
            excuse = self._excuses[record_id]
            return excuse.new["from"] < period.begins_at or period.until < excuse.new["until"], excuse.serial

        *others, last = sorted(ids, key=crosses_edge)
        for record_id in others:
            window = self._excuses[record_id].new
            within_ms = min(window["until"], period.until) - max(window["from"], period.begins_at)
            lengths[record_id] = min(lengths[record_id], within_ms, total_ms)
            total_ms -= lengths[record_id]
        lengths[last] = total_ms
        return lengths

    def of_period(self, service: str, period: ListedPeriod, since: int) -> EntriesByCode:
        """Return the entries that have changed a service's inputs in a period, oldest first.

        since: from when a change of its terms counts, which may be before the period."""
        by_code: EntriesByCode = defaultdict(list)
        codes_by_id: dict[str, list[ConcernCode]] = {}
        for entry in self.by_service.get(service, ()):
            if entry.action in _CODE_OF_ACTION:
                codes = [_CODE_OF_ACTION[entry.action]]
            elif entry.action == AuditAction.CORRECT:
                codes = [_CODE_OF_VALUE[name] for name in entry.new["values"]]
            else:  # a withdrawal
                codes = codes_by_id.get(entry.new["id"], [])
            if entry.action in _CAN_BE_WITHDRAWN:
                codes_by_id[entry.new["id"]] = codes

            if self._concerns(entry, period, since):
                for code in codes:
                    by_code[code].append(entry)
        return by_code

    def _concerns(self, entry: ListedAuditEntry, period: ListedPeriod, since: int) -> bool:
        if entry.action in _FROM_THEN_ON:
            return since <= entry.at < period.until
        match entry.action:
            case AuditAction.CORRECT | AuditAction.WITHDRAW | AuditAction.MAINTENANCE:
                return entry.new is not None and entry.concerns(period)
            case AuditAction.EXCUSE:
                excuse = self._excuses.get(entry.new["id"])
                return excuse is not None and excuse.concerns(period)
            case AuditAction.POINTS_ADJUST:
                return period.begins_at <= entry.at < period.until
        is_first_owner = not entry.old  # who also gets the time before
        return since <= entry.at and (is_first_owner or entry.at < period.until)


def _undo_of_addition(
    added: ListedAuditEntry, entries: Sequence[ListedAuditEntry]
) -> ListedAuditEntry | None:
    """Return the undo that leaves a service without pay from its addition until it is retired."""
    records = audited_corrections(entries)[added.follower or ""]
    if not all(record.is_undo and not record.withdrawal for record in records.values()):
        return None  # another correction may pay for that time

    for position, entry in enumerate(entries):
        record = records[entry.new["id"]] if entry.action == AuditAction.CORRECT else None
        if record and record.values == CorrectedValues(weight=0) and record.begins_at <= added.at:
            is_retired = any(later.action == AuditAction.RETIRE for later in entries[position + 1 :])
            if record.at <= record.until and is_retired:
                return entry
    return None


def _sets_term(entry: ListedAuditEntry) -> bool:
    return entry.action == AuditAction.CORRECT or term_change(entry) is not None


def _without_ended_tokens(entries: list[ListedAuditEntry], moments: set[int]) -> list[ListedAuditEntry]:
    """A retirement or a transfer ends a push token or an access file by itself. That is no change of its own.

    Neither is the end of the wait for a new one, nor the return of the token by an undo."""
    changes = []
    is_waiting = False
    for entry in entries:
        if entry.action == AuditAction.PUSH:
            has_ended = entry.new is None or entry.new["token"] == TokenChange.ENDED
            is_waiting = has_ended and (is_waiting or entry.at in moments)
            if is_waiting or entry.act_kind == ActKind.UNDO:
                continue
        changes.append(entry)
    return changes


def authors_of(entries: Sequence[ListedAuditEntry]) -> list[Author]:
    """Return the authors of some entries. A correction's own changes of the terms are left out."""
    entries = _without_undone(entries) or entries
    explained = {(entry.user, entry.at) for entry in entries if _reason(entry)}
    authors: dict[tuple[str, int, str], Author] = {}
    withdrawn = set()
    for entry in reversed(entries):
        record_id = ""
        if entry.action == AuditAction.WITHDRAW:
            withdrawn.add(entry.new["id"])
        elif entry.action in _CAN_BE_WITHDRAWN and entry.new["id"] not in withdrawn:
            record_id = entry.new["id"]

        reason = _reason(entry)
        if reason or (entry.user, entry.at) not in explained:
            serial = entry.serial if can_be_corrected(entry) else 0
            author = Author(entry.user, entry.at, reason, record_id, serial, entry.serial)
            authors.setdefault((entry.user, entry.at, record_id), author)
    return list(reversed(authors.values()))


def _without_undone(entries: Sequence[ListedAuditEntry]) -> list[ListedAuditEntry]:
    """Leave out each change that was undone, with its undo. Together they have caused nothing."""
    withdrawn = {entry.new["id"] for entry in entries if entry.action == AuditAction.WITHDRAW}
    changes = {(entry.follower, entry.at) for entry in entries if can_be_corrected(entry)}
    cancelling = set()
    for undo in entries:
        if undo.action != AuditAction.CORRECT or not undo.new.get("is_undo") or undo.new["id"] in withdrawn:
            continue
        undone = undo.follower, undo.new["from"]
        if undone in changes:
            cancelling |= {undone, (undo.follower, undo.at)}
    return [entry for entry in entries if (entry.follower, entry.at) not in cancelling]


def _reason(entry: ListedAuditEntry) -> str:
    return entry.new.get("reason", "") if isinstance(entry.new, dict) else ""
