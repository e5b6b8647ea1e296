"""Enters payouts into the books: their credits and payments, the mark as paid, and an undo.

The work for a large payout takes several log entries. The command that causes it does the first pieces, and
MONEY BOOK does the others. Until then, commands that depend on the books reply BUSY. What is left to do
follows from the payout's record and the journal, so the same code migrates the payouts of 0.9.0, and
completes the books after a restore.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any

from super_node.commands import RefusedError
from super_node.ledger.money import journal
from super_node.ledger.money.approval import account_of, require_approval
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.money.journal import (
    BUDGET,
    CLEARING,
    DUE,
    ENTRIES_A_PAGE,
    OWED,
    PENDING,
    Entry,
    Transaction,
    credit,
    exact,
    is_zero,
)
from super_node.ledger.money.payments import UNOWNED, Page, Payment
from super_node.ledger.notification import notices
from super_node.ledger.points.claims import OfPeriod, PayoutRecord, key
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_WORK = 500  # entries after which a command begins no further page
_CATCHING_UP = "(ledger)"  # the user of work whose command is not known


def post(ledger: Ledger, context: Context, action: str, entries: Sequence[Entry] = (), **fields: Any) -> None:
    """Append a transaction to the journal. fields: of Transaction; those of a payout's book may be
    omitted."""
    books = ledger.books
    fields.setdefault("date", context.at_ms)
    if book := books.payouts.get(fields.get("payout", "")):
        fields = {"currency": book.opened.currency, "decimals": book.opened.decimals} | fields
    transaction = Transaction(
        serial=len(books.journal) + 1,
        at=context.at_ms,
        action=action,
        content=journal.pack(entries),
        applied_index=context.index,
        user=context.actor.user,
        **fields,
    )
    books.journal.append(transaction)
    books.apply(transaction, entries)
    ledger.for_mongodb(transaction)
    ledger.events.worked_on += len(entries)


def require_current(ledger: Ledger) -> None:
    """Raise RefusedError while the books lag behind the payouts."""
    if ledger.books.queue:
        raise RefusedError(f"BUSY payout '{ledger.books.queue[0]}' is being booked: try again")


def require_books(context: Context) -> None:
    """Raise RefusedError for a read under older rules. Empty books would look as if nothing was owed."""
    if context.rules < Rules.BOOKS:
        raise RefusedError(
            "ERR the cluster does not know a command yet: the books require 0.10.0 on every node"
        )


def require_no_unfinished_payout(ledger: Ledger) -> None:
    """Raise RefusedError while a payout relies on the balances that its pages were checked against."""
    for record in ledger.payout_records.values():
        if record.of_period and record.complete_at is None and record.undone is None:
            raise RefusedError(f"ERR payout '{record.name}' is not complete: finish or undo it first")


def payout_changed(ledger: Ledger, context: Context, name: str) -> None:
    """Begin to book a payout that is now complete, marked as paid or undone."""
    if context.rules >= Rules.BOOKS:
        ledger.books.queue.append(name)
        _advance(ledger, context)


def catch_up(ledger: Ledger, context: Context) -> None:
    """Begin to book all that the books lack, after an upgrade or a restore."""
    ledger.books.queue[:] = [name for name, each in ledger.payout_records.items() if each.of_period]
    continue_work(ledger, context)


def _advance(ledger: Ledger, context: Context) -> None:
    """Do the next pieces of work. The growth of `worked_on` is the same on every node, unlike its value."""
    queue, until = ledger.books.queue, ledger.events.worked_on + _WORK
    while queue and ledger.events.worked_on < until:
        ledger.events.worked_on += 1
        if not _piece(ledger, context, ledger.payout_records[queue[0]]):
            del queue[0]


def continue_work(ledger: Ledger, context: Context) -> None:
    """Do the next pieces of work that another command has begun."""
    _advance(ledger, context.by(_CATCHING_UP))


def _piece(ledger: Ledger, context: Context, record: PayoutRecord) -> bool:
    """Make the payout's next transaction. Return False if there is none."""
    of_period, book, name = record.of_period, ledger.books.payouts.get(record.name), record.name
    if of_period is None or of_period.totals is None or (book is None and record.undone is not None):
        return False
    if book is None:
        _open(ledger, context, record, of_period)
    elif book.undone:
        return _cancel_page(ledger, context.by(book.undone.user), book)
    elif not book.marked and _book_page(ledger, context.by(book.opened.user), book, of_period):
        return True
    elif record.undone is not None:
        post(ledger, context, journal.UNDO, payout=name)
    elif book.marked and book.marking:
        _settle_page(ledger, context.by(book.marked.user), book, record, book.marked.date)
    elif record.paid_at is not None and not book.marked:
        _mark(ledger, context, record, record.paid_at)
    else:
        return False
    return True


def has_unrecorded_files(context: Context, record: PayoutRecord) -> bool:
    """Whether 0.9.0 made the payout, so that a due payment may be in a file that the books do not know."""
    if context.rules < Rules.IMPORTED_PAYMENTS or record.of_period is None:
        return False
    return record.of_period.rules < Rules.BOOKS and bool(record.of_period.sha256)


def _mark(ledger: Ledger, context: Context, record: PayoutRecord, date: int) -> None:
    """The transaction says what it covers, because a snapshot's journal is replayed without its rules."""
    covers = journal.WITH_DUE if has_unrecorded_files(context, record) else ""
    post(ledger, context, journal.MARK, payout=record.name, date=date, key=covers)


def _open(ledger: Ledger, context: Context, record: PayoutRecord, of_period: OfPeriod) -> None:
    assert of_period.totals is not None
    period = ledger.periods.named(of_period.period)
    post(
        ledger,
        context,
        journal.OPEN if of_period.rules >= Rules.BOOKS and of_period.sha256 else journal.IMPORT,
        payout=record.name,
        currency=of_period.totals.currency,
        decimals=journal.decimals_of(of_period.totals.total),
        date=period.until - 1 if period else record.complete_at,
        reason=f"period {of_period.period}" if of_period.period else "what is owed",
    )


def _book_page(ledger: Ledger, context: Context, book: PayoutBook, of_period: OfPeriod) -> bool:
    """Book the next page that has payments. Return False if there is none."""
    opened = book.opened
    fields = {"payout": opened.payout, "date": opened.date, "reason": opened.reason}
    numbers = range(book.booked[-1].page + 1 if book.booked else 0, of_period.pages)
    pages = ((n, Page.unpack_payments(ledger.pay_pages[key(str(n), opened.payout)].content)) for n in numbers)
    number, rows = next((each for each in pages if each[1]), (0, ()))
    if not rows:
        return False
    if book.is_imported and of_period.period and not book.booked and (entries := _released(ledger, opened)):
        post(ledger, context, journal.MOVE, entries, **fields)
        return True
    # 0.9.0 accepted an owner twice, but the books have one payment for each.
    by_owner = {row.owner: row for row in rows if row.owner not in book.payments}
    entries = [entry for row in by_owner.values() for entry in _entries(ledger, opened, of_period, row)]
    post(ledger, context, journal.BOOK, entries, page=number, **fields)
    if not (book.is_imported and _has_successor(ledger, opened)):
        pass_to_owners(ledger, context, opened.currency, by_owner)
    return True


def _released(ledger: Ledger, opened: Transaction) -> list[Entry]:
    """Clear the balances of services without an owner. The imported payout's `carried_in` replaces them."""
    balances = islice(ledger.books.unowned[opened.currency].values(), ENTRIES_A_PAGE)
    return [credit(journal.CARRIED, each.owner, CLEARING, -each.owed, opened.decimals) for each in balances]


def _has_successor(ledger: Ledger, opened: Transaction) -> bool:
    """Whether another payout in the same currency waits to be imported."""
    records = (ledger.payout_records[name] for name in ledger.books.queue[1:])
    totals = (each.of_period.totals for each in records if each.of_period and each.undone is None)
    return any(each and each.currency == opened.currency for each in totals)


def _entries(ledger: Ledger, opened: Transaction, of_period: OfPeriod, row: Payment) -> list[Entry]:
    """Return the entries of one owner. After an imported payout, the owner is owed what it has carried."""
    entries, owner, earned = [], row.owner, row.earned
    if opened.action == journal.IMPORT:
        owed = ledger.books.owed(owner, opened.currency)
        debt = max(0, exact(row.debt) - exact(row.earned) - exact(row.back_pay))
        lacking = exact(row.amount) + exact(row.carried) - debt - owed - exact(row.back_pay)
        if not of_period.sha256:  # a list does not say which part was carried in
            earned = journal.as_decimal(max(lacking, 0) if of_period.period else 0, opened.decimals)
        if carried := lacking - exact(earned):
            entries.append(credit(journal.CARRIED, owner, CLEARING, carried, opened.decimals))
    if not is_zero(earned):
        entries.append(Entry(journal.EARNED, owner, BUDGET, OWED, earned))
    if not is_zero(row.back_pay):
        entries.append(Entry(journal.BACK_PAY, owner, BUDGET, OWED, row.back_pay))
    if not is_zero(row.amount):
        payment_id = journal.identifier(journal.ID_LENGTH, opened.payout, owner)
        entries.append(Entry(DUE, owner, OWED, PENDING, row.amount, payment_id, row.account, row.name))
    return entries


def _cancel_page(ledger: Ledger, context: Context, book: PayoutBook) -> bool:
    """Reverse the credits of the next booked page, and cancel its payments. Return False after the last."""
    if book.cancelled == len(book.booked):
        return False
    entries, opened = [], book.opened
    for entry in book.booked[book.cancelled].entries():
        if entry.kind in (journal.EARNED, journal.BACK_PAY):
            entries.append(Entry(journal.REVERSED, entry.owner, OWED, BUDGET, entry.amount))
        elif entry.kind == DUE and (payment := book.payments[entry.owner]).state in journal.OPEN_STATES:
            entries.append(change(ledger, payment, journal.CANCELLED))
    fields = {"payout": opened.payout, "date": opened.date, "reason": "the payout was undone"}
    post(ledger, context, journal.CANCEL, entries, **fields)
    pass_to_owners(ledger, context, opened.currency, (each.owner for each in entries))
    return True


def _settle_page(ledger: Ledger, context: Context, book: PayoutBook, record: PayoutRecord, date: int) -> None:
    """Confirm the next payments that REWARD PAID covers. Only the first mark has a notice for all owners."""
    payments = [*islice(book.marking.values(), ENTRIES_A_PAGE)]
    entries = [change(ledger, each, journal.PAID) for each in payments]
    reason = "the payout was marked as paid"
    post(ledger, context, journal.SETTLE, entries, payout=record.name, date=date, reason=reason)
    for each in payments if date != record.paid_at else ():
        notify(ledger, context, each, notices.SENT)


def notify(ledger: Ledger, context: Context, payment: BookedPayment, kind: str, effect: int = 0) -> None:
    """Add a notice about one payment for its owner."""
    owner = ledger.owners.get(payment.owner)
    if owner and owner.email:
        text = f"{payment.amount} {payment.changed.currency} {payment.payout}"
        ledger.notices.add(context, kind, owner.name or owner.id, effect, text=text, to=owner.email)


def change(ledger: Ledger, payment: BookedPayment, state: str) -> Entry:
    """Return the entry that gives a payment another state. From then on, the payment keeps its account."""
    debit, credited = journal.ACCOUNT_OF_STATE[payment.state], journal.ACCOUNT_OF_STATE[state]
    return Entry(
        state, payment.owner, debit, credited, payment.amount, payment.id, account_of(ledger, payment)
    )


def pass_to_owners(ledger: Ledger, context: Context, currency: str, payees: Iterable[str]) -> None:
    """Move the balances of those of these services that have got an owner."""
    books, entries = ledger.books, []
    unowned, decimals = books.unowned[currency], books.decimals[currency]
    for payee in dict.fromkeys(payees) if unowned else ():
        if payee in unowned and (heir := _heir(ledger, payee.removeprefix(UNOWNED))):
            entries += moved(payee, heir, unowned[payee].owed, decimals)
    if entries:
        reason = "a service has got an owner"
        post(ledger, context, journal.MOVE, entries, currency=currency, decimals=decimals, reason=reason)


def owner_named(ledger: Ledger, context: Context, follower_id: str) -> None:
    """Give a follower's owner what it has earned without one. While the books are busy, the next payout
    does."""
    for currency in () if ledger.books.queue else ledger.books.unowned:
        pass_to_owners(ledger, context, currency, [UNOWNED + follower_id])


def _heir(ledger: Ledger, follower_id: str) -> str:
    """Return the owner that followed the follower's latest time without one; "" if that time lasts."""
    terms = ledger.terms.of(follower_id)
    owners = ["", *(each.owner for each in terms.former_owners), terms.owner]
    last_without = max(at for at, each in enumerate(owners) if not each)
    return "".join(owners[last_without + 1 : last_without + 2])


def moved(source: str, target: str, units: int, decimals: int) -> list[Entry]:
    """Return the entries that move a balance to another owner."""
    return [
        credit(journal.MOVED, source, CLEARING, -units, decimals),
        credit(journal.MOVED, target, CLEARING, units, decimals),
    ]


def before_paid(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Raise RefusedError unless the payout may be marked as paid. A repeated mark covers the later
    exports."""
    if context.rules < Rules.BOOKS or record.of_period is None:
        return
    require_current(ledger)
    book = ledger.books.payouts[record.name]
    covers_due = book.states[DUE] and has_unrecorded_files(context, record)
    covers_reopened = book.states[DUE] and book.reopened and not book.exports
    if (record.paid_at is None and not book.exports) or covers_reopened:
        require_approval(ledger, context, book)
    if record.paid_at is not None and (book.states[journal.EXPORTED] or covers_due or covers_reopened):
        _mark(ledger, context, record, context.at_ms)
        payout_changed(ledger, context, record.name)


def before_undo(ledger: Ledger, record: PayoutRecord) -> None:
    """Raise RefusedError unless the books allow an undo to begin."""
    if record.of_period and record.complete_at is not None and record.undone is None:
        require_current(ledger)
        if book := ledger.books.payouts.get(record.name):
            require_no_unfinished_payout(ledger)
            if record.paid_at is not None or book.states[journal.PAID]:
                raise RefusedError(
                    f"ERR payout '{record.name}' is paid, or a part of it: `money return` makes a payment "
                    "owed again, and `money adjust` corrects an amount"
                )
