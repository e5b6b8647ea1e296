"""Continues a backup's pay plans and journal with those that MongoDB has."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.money import booking, doubts
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.plans import PlanChange, read_plan
from super_node.ledger.state import Context, InvariantError, Ledger
from super_node.restore.from_mongodb.later import LaterRows
from super_node.runtime.rules import Rules


def take_books(
    ledger: Ledger, plans: Iterable[PlanChange], journal: Iterable[Transaction], context: Context
) -> None:
    """Append the later rows, after the payouts have been taken over. Raises InvariantError."""
    books = ledger.books
    ledger.plans.changes += _continuation(ledger.plans.changes, plans)

    following = _continuation(books.journal, journal)
    while following and following[-1].action == JournalAction.REDATE:  # its booking was not written
        following.pop()
    for transaction in following:
        record = ledger.payout_records.get(transaction.payout)
        if transaction.payout and (record is None or record.complete_at is None):
            raise InvariantError(f"the collection payouts lacks {transaction.payout}, which the journal has")
        books.journal.append(transaction)
        books.apply(transaction, transaction.entries())

    for name, book in books.payouts.items():
        if book.undone and ledger.payout_records[name].undone is None:  # its document has no such field
            ledger.payout_records[name] = msgspec.structs.replace(ledger.payout_records[name], undone=0)

    books.checked.clear()  # balances may have changed since these pages were checked
    complete_books(ledger, context)
    for currency, unowned in books.unowned.items():  # a first owner is written before its transaction
        booking.pass_to_owners(ledger, context, currency, [*unowned])


def _continuation[Row: (PlanChange, Transaction)](
    in_backup: Sequence[Row], later: Iterable[Row]
) -> list[Row]:
    """Return the rows that follow without a gap. A write that was cut short leaves rows behind a gap, and
    they stay in MongoDB until the restored cluster replaces them."""
    by_serial = {row.serial: row for row in later}
    serial = len(in_backup) + 1
    index = in_backup[-1].applied_index if in_backup else 0
    following = []
    while serial in by_serial and by_serial[serial].applied_index >= index:
        following.append(by_serial[serial])
        index = by_serial[serial].applied_index
        serial += 1
    return following


def complete_books(ledger: Ledger, context: Context) -> None:
    """Book all that the payouts' records say and the journal lacks."""
    if context.rules >= Rules.BOOKS:
        booking.catch_up(ledger, context)
        while ledger.books.queue:
            booking.continue_work(ledger, context)


def doubt_missing_entries(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """Record the owners for whom the database's other documents are ahead of its journal."""
    books = ledger.books
    owners = set(ledger.owners) if later.is_half_rewritten else set()

    for transaction in later.journal:
        is_behind_gap = books.journal[transaction.serial - 1 : transaction.serial] != [transaction]
        if is_behind_gap:
            owners.update(entry.owner for entry in transaction.entries())

    for transaction in books.journal:
        is_rebuilt = transaction.applied_index == context.index
        if is_rebuilt and transaction.payout and not books.payouts[transaction.payout].is_imported:
            owners.update(entry.owner for entry in transaction.entries())

    for entry in later.audit:
        is_by_hand = entry.action in (AuditAction.MONEY_ADJUST, AuditAction.MONEY_MOVE)
        if is_by_hand and entry.owner and msgspec.json.decode(entry.new)["id"] not in books.by_key:
            owners.add(entry.owner)

    plans = [read_plan(change.plan) for change in ledger.plans.changes]
    currencies = [(plan.currency, plan.decimals) for plan in plans if plan]
    currencies += books.decimals.items()
    if currencies:
        currency, decimals = currencies[-1]
        doubts.record_doubt(
            ledger, context, JournalEntryKind.MISSING_ENTRIES, owners, currency=currency, decimals=decimals
        )
