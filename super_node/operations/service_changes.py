"""Finds the changes of services in the audit trail. undo_changes.py undoes them.

All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger_client import LedgerClient
from super_node.operations.service_history import SAME_ACT_MS, histories_of, term_change
from super_node.runtime.asking import Asker
from super_node.runtime.wording import abridged, owner_label, service_label

_OF_SHEETS = (
    AuditAction.WEIGHT,
    AuditAction.GROUP,
    AuditAction.OWNER,
    AuditAction.RETIRE,
    AuditAction.ADD,
    AuditAction.ENROLL,
    AuditAction.NAME,
    AuditAction.CHECK,
    AuditAction.NOTIFY,
    AuditAction.OWNER_ADD,
    AuditAction.OWNER_NAME,
    AuditAction.OWNER_EMAIL,
    AuditAction.OWNER_ACCOUNT,
    AuditAction.OWNER_HOLDER,
    AuditAction.OWNER_ADDRESS,
)


def can_be_corrected(entry: ListedAuditEntry) -> bool:
    """Whether a correction can restore the value from before an entry. It cannot remove a first owner."""
    if entry.action == AuditAction.OWNER:
        return bool(entry.old)
    return term_change(entry) is not None


def corrected_value(values: CorrectedValues, entry: ListedAuditEntry) -> int | str | None:
    """Return a correction's weight, group or owner, whichever an audit entry has changed; or else None."""
    match entry.action:
        case AuditAction.WEIGHT:
            return values.weight
        case AuditAction.GROUP:
            return values.group
        case AuditAction.OWNER:
            return values.owner
    return None


def old_and_new(entry: ListedAuditEntry) -> tuple[str, str]:
    """Return the weight, group or owner before and after a change, for a sentence."""
    label = owner_label if entry.action == AuditAction.OWNER else str
    old = label(entry.old) if entry.old else "none"
    new = label(entry.new) if entry.new else "none"
    return old, new


def change_in_words(entry: ListedAuditEntry) -> str:
    """Return a change that can be corrected, as in "weight 11, was 1"."""
    match entry.action:
        case AuditAction.RETIRE:
            return "retired"
        case AuditAction.ADD:
            return "added"
        case AuditAction.ENROLL | AuditAction.PARDON:
            return "enrolled again"
    old, new = old_and_new(entry)
    return f"{entry.action} {new}, was {old}"


class ChangeBatch(NamedTuple):
    """What one user has changed at once, newest first. The audit trail does not name sheets."""

    entries: list[ListedAuditEntry]

    @property
    def services(self) -> list[str]:
        """The ids of the changed services."""
        return list(dict.fromkeys(entry.follower for entry in reversed(self.entries) if entry.follower))

    @property
    def is_sheet(self) -> bool:
        """Whether it has changed several services."""
        return len(self.services) > 1

    @property
    def names(self) -> str:
        """The services, for a sentence."""
        return abridged(self.services, service_label)

    @property
    def needs_the_right_sheet(self) -> bool:
        """Whether it has changed something that an undo cannot restore, such as a check or an account."""
        restored = (AuditAction.NAME, AuditAction.OWNER_ADD)  # an owner without a service earns nothing
        return not all(can_be_corrected(entry) or entry.action in restored for entry in self.entries)

    @property
    def correctable(self) -> dict[int, str]:
        """The changes that a correction can undo, in words by serial number."""
        return {entry.serial: change_in_words(entry) for entry in self.entries if can_be_corrected(entry)}


def recent_batches(cluster: Asker, unpaid: Sequence[ListedPeriod]) -> list[ChangeBatch]:
    """Return the latest changes that can be undone."""
    return uncorrected_batches(LedgerClient(cluster).fleet.audit().entries, unpaid)


def uncorrected_batches(
    newest_first: Sequence[ListedAuditEntry], unpaid: Sequence[ListedPeriod]
) -> list[ChangeBatch]:
    """Return the changes in the unpaid periods that are still in force. Additions alone are no batch."""
    since_ms = min((period.begins_at for period in unpaid), default=0)
    entries = [entry for entry in newest_first if entry.at >= since_ms]
    histories = histories_of(entries[::-1], (entry.follower for entry in entries if entry.follower))

    def is_in_force(entry: ListedAuditEntry) -> bool:
        change = term_change(entry)
        if change is None:
            return True
        history = histories[entry.follower or ""]
        return not history.is_by_correction(change) and history.has_effect(change)

    def changes_a_service(batch: ChangeBatch) -> bool:
        return any(can_be_corrected(entry) and entry.action != AuditAction.ADD for entry in batch.entries)

    return list(filter(changes_a_service, batches_of(filter(is_in_force, entries))))


def find_change(cluster: Asker, serial: int) -> ListedAuditEntry | None:
    """Return the audit entry with this serial number, if a correction can undo it."""
    entry = next(_entries_from(cluster, serial), None)
    return entry if entry and entry.serial == serial and can_be_corrected(entry) else None


def find_batch(cluster: Asker, serial: int) -> ChangeBatch | None:
    """Return the batch of an audit entry, from that entry back to the batch's beginning."""
    batch = next(batches_of(_entries_from(cluster, serial)), None)
    return batch if batch and batch.entries[0].serial == serial else None


def first_batch(oldest_first: Sequence[ListedAuditEntry]) -> list[ListedAuditEntry]:
    """Return the entries of the oldest batch."""
    batches = list(batches_of(reversed(oldest_first)))
    return batches[-1].entries if batches else []


def _entries_from(cluster: Asker, serial: int) -> Iterator[ListedAuditEntry]:
    for page in LedgerClient(cluster).fleet.audit_pages(before=serial + 1):
        yield from page.entries


def batches_of(newest_first: Iterable[ListedAuditEntry]) -> Iterator[ChangeBatch]:
    """Yield the batches of these entries, newest first."""
    batch: list[ListedAuditEntry] = []
    for entry in newest_first:
        if entry.action not in _OF_SHEETS:
            continue
        if batch and (entry.user != batch[-1].user or batch[-1].at - entry.at > SAME_ACT_MS):
            yield ChangeBatch(batch)
            batch = []
        batch.append(entry)
    if batch:
        yield ChangeBatch(batch)
