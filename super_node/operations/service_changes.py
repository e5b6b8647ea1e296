"""Finds the changes of services in the audit trail, and the corrections that undo them.

All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.money_list import abridged
from super_node.runtime.asking import Asker
from super_node.runtime.wording import owner_label, service_label
from super_node.settings import RewardSettings

_SAME_SHEET_MS = 2000  # between two changes; nobody sends forms as quickly
_LOOK_BACK_TURNS = 3
_CORRECTABLE = (AuditAction.WEIGHT, AuditAction.GROUP, AuditAction.OWNER, AuditAction.RETIRE)
_OF_CORRECTIONS = (AuditAction.CORRECT, AuditAction.WITHDRAW)
_OF_SHEETS = (
    *_CORRECTABLE,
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
    return entry.action in _CORRECTABLE and bool(entry.old or entry.action != AuditAction.OWNER)


def old_and_new(entry: ListedAuditEntry) -> tuple[str, str]:
    """Return the weight, group or owner before and after a change, for a sentence."""
    label = owner_label if entry.action == AuditAction.OWNER else str
    old = label(entry.old) if entry.old else "none"
    new = label(entry.new) if entry.new else "none"
    return old, new


def change_in_words(entry: ListedAuditEntry) -> str:
    """Return a change that can be corrected, as in "weight 11, was 1"."""
    if entry.action == AuditAction.RETIRE:
        return "retired"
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
    def correctable(self) -> dict[int, str]:
        """The changes that a correction can undo, in words by serial number."""
        return {entry.serial: change_in_words(entry) for entry in self.entries if can_be_corrected(entry)}


def recent_batches(cluster: Asker, unpaid: Sequence[ListedPeriod]) -> list[ChangeBatch]:
    """Return the latest changes in the unpaid periods, except those that a correction has covered."""
    return uncorrected_batches(LedgerClient(cluster).fleet.audit().entries, unpaid)


def uncorrected_batches(
    newest_first: Sequence[ListedAuditEntry], unpaid: Sequence[ListedPeriod]
) -> list[ChangeBatch]:
    """Return the changes in the unpaid periods that no correction among these entries has covered."""
    since_ms = min((period.begins_at for period in unpaid), default=0)
    entries = [entry for entry in newest_first if entry.at >= since_ms]
    if not any(map(can_be_corrected, entries)):
        return []

    undone = {entry.new["id"] for entry in entries if entry.action == AuditAction.WITHDRAW}
    by_service: dict[str | None, list[ListedAuditEntry]] = {}
    for entry in entries:
        if entry.action in _OF_CORRECTIONS:
            by_service.setdefault(entry.follower, []).append(entry)

    def is_covered(change: ListedAuditEntry) -> bool:
        value = "enrolled" if change.action == AuditAction.RETIRE else change.action
        for correction in by_service.get(change.follower, ()):
            if correction.at == change.at:  # the correction has made this change itself
                return True
            is_in_force = correction.new["id"] not in undone and value in correction.new["values"]
            if is_in_force and correction.new["from"] <= change.at < correction.at:
                return True
        return False

    batches = _batches(entry for entry in entries if not is_covered(entry))
    return [batch for batch in batches if any(map(can_be_corrected, batch.entries))]


def find_change(cluster: Asker, serial: int) -> ListedAuditEntry | None:
    """Return the audit entry with this serial number, if a correction can undo it."""
    entry = next(_entries_from(cluster, serial), None)
    return entry if entry and entry.serial == serial and can_be_corrected(entry) else None


def find_batch(cluster: Asker, serial: int) -> ChangeBatch | None:
    """Return the batch of an audit entry, from that entry back to the batch's beginning."""
    batch = next(_batches(_entries_from(cluster, serial)), None)
    return batch if batch and batch.entries[0].serial == serial else None


def first_batch(oldest_first: Sequence[ListedAuditEntry]) -> list[ListedAuditEntry]:
    """Return the entries of the oldest batch."""
    batches = list(_batches(reversed(oldest_first)))
    return batches[-1].entries if batches else []


def correction_start(
    cluster: Asker, rewards: RewardSettings, unpaid: Sequence[ListedPeriod], batch: ChangeBatch
) -> tuple[str, int]:
    """Return the period and the moment from which a correction undoes a batch. unpaid: newest first.

    The moment is 0 if the batch is older than that period: a correction cannot reach across a payout."""
    oldest = batch.entries[-1]
    first = unpaid[0]
    for period in unpaid[1:]:
        if period.until <= oldest.at or period.until != first.begins_at:
            break
        first = period
    if oldest.at < first.begins_at:
        return first.name, 0

    # A change counts from the service's last turn. So begin before that, but not before its previous change.
    begins_at = max(first.begins_at, oldest.at - _LOOK_BACK_TURNS * rewards.interval_ms * rewards.turn_every)
    changed = {(entry.follower, entry.action) for entry in batch.entries}
    for entry in _entries_from(cluster, oldest.serial - 1):
        if entry.at < begins_at:
            break
        is_same_value = (entry.follower, entry.action) in changed
        if is_same_value or (
            entry.action == AuditAction.ENROLL and (entry.follower, AuditAction.RETIRE) in changed
        ):
            return first.name, entry.at
    return first.name, begins_at


def _entries_from(cluster: Asker, serial: int) -> Iterator[ListedAuditEntry]:
    for page in LedgerClient(cluster).fleet.audit_pages(before=serial + 1):
        yield from page.entries


def _batches(newest_first: Iterable[ListedAuditEntry]) -> Iterator[ChangeBatch]:
    batch: list[ListedAuditEntry] = []
    for entry in newest_first:
        if entry.action not in _OF_SHEETS:
            continue
        if batch and (entry.user != batch[-1].user or batch[-1].at - entry.at > _SAME_SHEET_MS):
            yield ChangeBatch(batch)
            batch = []
        batch.append(entry)
    if batch:
        yield ChangeBatch(batch)
