"""Finds the entries of the audit trail that the current user can undo."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from flask import url_for

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.journal import undo_key
from super_node.ledger_client import LedgerClient
from super_node.operations.acts import Act, RecentActs
from super_node.operations.service_changes import can_be_corrected
from super_node.operations.undo_entries import can_be_undone
from super_node.operations.withdrawals import list_corrections
from super_node.runtime.asking import NoPermissionError
from super_node.web.visit import visit

_LISTED_ACTS = 10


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
    if may("corrections.new"):
        actions.update(_of_changes([entry for entry in entries if entry.act or can_be_corrected(entry)]))
    return actions


def undoable_acts(*, only_sheets: bool = False) -> list[Act]:
    """Return the latest acts that can be undone; none if the user may not read the audit trail."""
    try:
        acts = RecentActs(visit.cluster).undoable()
    except NoPermissionError:
        return []
    return list(islice((act for act in acts if act.is_sheet or not only_sheets), _LISTED_ACTS))


def _of_changes(shown: Sequence[ListedAuditEntry]) -> Iterator[tuple[int, Undo]]:
    """The newest shown entry of a sheet or a form undoes all of it."""
    if not shown:
        return
    serials = {entry.serial for entry in shown}
    recent = RecentActs(visit.cluster, min(entry.at for entry in shown))

    for act in recent.undoable():
        entries = [entry for entry in act.entries if entry.serial in serials]
        for entry in entries:
            if can_be_corrected(entry) and recent.is_in_force(entry):
                yield entry.serial, Undo(url_for("corrections.new", undo=entry.serial))
        if entries and act.number:
            text = "Undo the sheet" if act.is_sheet else "Undo"
            yield entries[-1].serial, Undo(url_for("corrections.new", act=act.number), text)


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
