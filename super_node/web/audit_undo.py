"""Finds the entries of the audit trail that the current user can undo."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from flask import url_for

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.journal import undo_key
from super_node.ledger_client import LedgerClient
from super_node.operations.corrections import unpaid_periods
from super_node.operations.service_changes import can_be_corrected, uncorrected_batches
from super_node.operations.undo_entries import can_be_undone
from super_node.operations.withdrawals import list_corrections
from super_node.web.visit import visit


class Undo(NamedTuple):
    """A way back. is_form: the route acts at once, without a preview."""

    url: str
    text: str = "Undo"
    is_form: bool = False


def undo_actions(entries: Sequence[ListedAuditEntry], may: Callable[[str], bool]) -> dict[int, Undo]:
    """Return the ways back by serial number. may(endpoint): see web/navigation.py. Raises ClusterError."""
    actions: dict[int, Undo] = {}
    if may("books.undo"):
        actions.update(_of_bonuses(entries))
    if may("corrections.withdraw"):
        actions.update(_of_corrections(entries))
    if may("corrections.new") and any(map(can_be_corrected, entries)):
        actions.update(_of_changes(entries, may_upload=may("sheet.upload")))
    return actions


def _of_changes(shown: Sequence[ListedAuditEntry], *, may_upload: bool) -> Iterator[tuple[int, Undo]]:
    unpaid = unpaid_periods(visit.cluster)
    if not unpaid:
        return
    latest = LedgerClient(visit.cluster).fleet.audit().entries
    oldest_serial = latest[-1].serial if latest else 0
    older = [entry for entry in shown if entry.serial < oldest_serial]  # a filter may hide parts of a sheet

    form_url = url_for("corrections.new")
    for batch in uncorrected_batches([*latest, *older], unpaid):
        for entry in filter(can_be_corrected, batch.entries):
            yield entry.serial, Undo(f"{form_url}?undo={entry.serial}")
        newest = batch.entries[0].serial
        if batch.is_sheet and may_upload and newest >= oldest_serial:
            yield newest, Undo(url_for("sheet.upload", undo=newest), "Undo the sheet")


def _of_corrections(entries: Sequence[ListedAuditEntry]) -> Iterator[tuple[int, Undo]]:
    entries = [entry for entry in entries if entry.action in (AuditAction.CORRECT, AuditAction.EXCUSE_BEGIN)]
    if not entries:
        return
    in_force = {
        listed.first.id: listed for listed in list_corrections(visit.cluster) if listed.can_be_withdrawn
    }
    for entry in entries:
        listed = in_force.get(entry.new["id"])
        if listed and (not entry.follower or entry.follower in listed.records):
            url = url_for("corrections.withdraw", id=listed.first.id, service=entry.follower)
            yield entry.serial, Undo(url)


def _of_bonuses(entries: Sequence[ListedAuditEntry]) -> Iterator[tuple[int, Undo]]:
    entries = [entry for entry in entries if entry.action == AuditAction.MONEY_ADJUST]
    money = LedgerClient(visit.cluster).money
    owners = {entry.owner for entry in entries if entry.owner}
    by_key = {transaction.key: transaction for owner in owners for transaction, _ in money.all_entries(owner)}
    for entry in entries:
        transaction = by_key.get(entry.new["id"])
        if transaction and can_be_undone(transaction) and undo_key(transaction.serial) not in by_key:
            yield entry.serial, Undo(url_for("books.undo", serial=transaction.serial), is_form=True)
