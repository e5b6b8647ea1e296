"""Reads the acts in the audit trail: the sheets, the forms and the single changes. undo_acts.py undoes them.

The ledger records the act of each entry (ledger/enrollment/acts.py). An entry without one is a single change.
All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.owner_fields import DETAIL_ACTIONS
from super_node.ledger.enrollment.terms import hides_a_part
from super_node.ledger_client import LedgerClient
from super_node.operations.corrections import unpaid_periods
from super_node.operations.payouts.statement_facts import read_audit
from super_node.operations.service_changes import can_be_corrected, change_in_words
from super_node.operations.service_history import histories_of, term_change
from super_node.raft.text.formatting import capitalized, counted, listed
from super_node.runtime.asking import Asker
from super_node.runtime.wording import abridged, owner_label, service_label

# The changes that hold from then on, and that no correction covers.
SETTINGS = frozenset((AuditAction.NAME, AuditAction.CHECK, *DETAIL_ACTIONS))
_ONE_AT_A_TIME = SETTINGS | {AuditAction.OWNER_ADD}
_UNDONE_AS_A_WHOLE = (ActKind.SHEET, ActKind.FORM)


class Act(NamedTuple):
    """What one user has changed at once, oldest first. number: 0 for a single change."""

    entries: list[ListedAuditEntry]
    number: int = 0

    @property
    def is_sheet(self) -> bool:
        """Whether it is a whole sheet."""
        return bool(self.number) and self.entries[0].act_kind == ActKind.SHEET

    @property
    def services(self) -> list[str]:
        """The ids of the added and changed services."""
        return list(dict.fromkeys(entry.follower for entry in self.entries if entry.follower))

    @property
    def summary(self) -> str:
        """What it has done, as in "School: weight 11, was 1" or "Added 2 services (Hall, School)"."""
        changes = [entry for entry in self.entries if term_change(entry) or entry.action in _ONE_AT_A_TIME]
        if len(changes) == 1 and can_be_corrected(changes[0]):
            return f"{service_label(changes[0].follower or '')}: {change_in_words(changes[0])}"

        verbs: dict[tuple[str, str], str] = {}
        for entry in changes or self.entries:
            subject = ("service", entry.follower) if entry.follower else ("owner", entry.owner or "")
            verbs.setdefault(subject, _verb(entry))

        ids: dict[tuple[str, str], list[str]] = defaultdict(list)
        for (noun, subject_id), verb in verbs.items():
            ids[verb, noun].append(subject_id)

        parts = []
        for (verb, noun), subjects in ids.items():
            names = abridged(subjects, service_label if noun == "service" else owner_label)
            parts.append(f"{verb} {counted(len(subjects), noun)} ({names})")
        return capitalized(listed(parts))


def _verb(entry: ListedAuditEntry) -> str:
    match entry.action:
        case AuditAction.ADD | AuditAction.OWNER_ADD:
            return "added"
        case AuditAction.ENROLL:
            return "enrolled"
        case AuditAction.RETIRE:
            return "retired"
    return "changed"


def can_be_restored(entry: ListedAuditEntry) -> bool:
    """Whether an undo can restore what an entry has replaced."""
    if entry.action == AuditAction.CHECK:
        return not entry.old or entry.is_kept or not hides_a_part(entry.old)
    return can_be_corrected(entry) or entry.action in SETTINGS or entry.action == AuditAction.CORRECT


def standing_serials(oldest_first: Sequence[ListedAuditEntry]) -> set[int]:
    """Return the settings, added owners and corrections that nothing has replaced or undone.

    An undo takes back the latest change of a setting, so the change before it stands again."""
    changes: dict[tuple[str, str], list[ListedAuditEntry]] = defaultdict(list)
    removed_at: dict[str | None, int] = {}
    erased_at: dict[str | None, int] = {}
    for entry in oldest_first:
        subject = entry.follower or entry.owner or ""
        if entry.action == AuditAction.OWNER_REMOVE:
            removed_at[entry.owner] = entry.serial
        elif entry.action == AuditAction.OWNER_ERASE:
            erased_at[entry.owner] = entry.serial
        elif entry.action == AuditAction.CORRECT:
            changes[subject, f"correction {entry.new['id']}"].append(entry)
        elif entry.action == AuditAction.WITHDRAW:
            changes.pop((subject, f"correction {entry.new['id']}"), None)
        elif entry.action in _ONE_AT_A_TIME and entry.act_kind == ActKind.UNDO:
            del changes[subject, entry.action][-1:]
        elif entry.action in _ONE_AT_A_TIME:
            changes[subject, entry.action].append(entry)

    serials = set()
    for *_, entry in filter(None, changes.values()):
        is_removed = not entry.follower and entry.serial < removed_at.get(entry.owner, 0)
        if not is_removed and entry.serial > erased_at.get(entry.owner, 0):
            serials.add(entry.serial)
    return serials


class RecentActs:
    """The acts in the unpaid periods. since: leaves out the earlier acts, and may cut one in two."""

    def __init__(self, cluster: Asker, since: int = 0) -> None:
        unpaid = unpaid_periods(cluster)
        self._entries = []
        if unpaid:
            since = max(since, min(period.begins_at for period in unpaid))
            self._entries = [entry for entry in read_audit(cluster, since)[0] if entry.at >= since]

        self._standing = standing_serials(self._entries)
        services = (entry.follower for entry in self._entries if entry.follower)
        self._histories = histories_of(self._entries, services)

    def is_in_force(self, entry: ListedAuditEntry) -> bool:
        """Whether a change has been neither undone nor replaced."""
        change = term_change(entry)
        if change is None:
            return entry.serial in self._standing
        history = self._histories[entry.follower or ""]
        return not history.is_by_correction(change) and history.has_effect(change)

    def undoable(self) -> Iterator[Act]:
        """Yield the acts that are still in force, newest first."""
        acts: dict[tuple[int, int], Act] = {}
        for entry in self._entries:
            if entry.act_kind in _UNDONE_AS_A_WHOLE:
                acts.setdefault((entry.act, 0), Act([], entry.act)).entries.append(entry)
            elif can_be_corrected(entry) and entry.action != AuditAction.ADD:
                acts[0, entry.serial] = Act([entry])

        for act in reversed(acts.values()):
            # An act without anything to restore has an Undo too, which names the way back.
            entries = list(filter(can_be_restored, act.entries)) or act.entries
            if any(map(self.is_in_force, entries)):
                yield act


def latest_sheet(cluster: Asker) -> int | None:
    """Return the number of the latest sheet, whether or not it is undone."""
    for page in LedgerClient(cluster).fleet.audit_pages():
        for entry in page.entries:
            if entry.act_kind == ActKind.SHEET:
                return entry.act
    return None


def find_act(cluster: Asker, number: int) -> Act | None:
    """Return the sheet or the form with this number."""
    entries = []
    for page in LedgerClient(cluster).fleet.audit_pages():
        entries += [entry for entry in page.entries if entry.act == number]
        if page.before is None or page.before <= number:
            break

    if not entries or entries[0].act_kind not in _UNDONE_AS_A_WHOLE:
        return None
    return Act(entries[::-1], number)


def find_change(cluster: Asker, serial: int) -> Act | None:
    """Return the change in an audit entry, if a correction can undo it. A form is never undone in part."""
    newest_first = LedgerClient(cluster).fleet.audit(serial + 1).entries
    if not newest_first or newest_first[0].serial != serial or not can_be_corrected(newest_first[0]):
        return None

    entry = newest_first[0]
    return find_act(cluster, entry.act) if entry.act_kind == ActKind.FORM else Act([entry])
