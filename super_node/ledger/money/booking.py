"""Enters payouts into the books: their credits and payments, the mark as paid, and an undo.

The work for a large payout takes several log entries. The command that causes it does the first pieces, and
MONEY BOOK does the others. Until then, commands that depend on the books reply BUSY. What is left to do
follows from the payout's record and the journal, so the same code migrates the payouts of 0.9.0, and
completes the books after a restore.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import islice

from super_node.commands import RefusedError
from super_node.ledger.enrollment.account_syntax import abbreviated
from super_node.ledger.money import journal, own_ids
from super_node.ledger.money.approval import account_of, require_approval
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.money.corrected_figures import value_with
from super_node.ledger.money.journal import (
    ENTRIES_A_PAGE,
    Booking,
    JournalEntry,
    PaymentFile,
    Transaction,
    credit,
    exact,
    is_zero,
)
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED, Payment, ResultPage
from super_node.ledger.notification.notice_kinds import (
    BalanceEffect,
    NoticeDetails,
    NoticeKind,
    PaymentNotice,
)
from super_node.ledger.points.claims import OfPeriod, PayoutRecord, key
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_WORK = 500  # entries after which a command begins no further page


def post_transaction(
    ledger: Ledger,
    context: Context,
    action: JournalAction,
    entries: Sequence[JournalEntry] = (),
    *,
    payout: str = "",
    currency: str | None = None,
    decimals: int = 0,
    date: int | None = None,
    page: int = 0,
    key: str = "",
    reason: str = "",
    file: PaymentFile | None = None,
    booking: Booking | None = None,
) -> None:
    """Append a transaction to the journal. The keywords are fields of Transaction.

    Without a currency, the currency and the decimals are the payout's. The default date is now."""
    books = ledger.books
    if currency is None:
        opened = books.payouts[payout].opened
        currency = opened.currency
        decimals = opened.decimals
    if date is None:
        date = context.at_ms

    transaction = Transaction(
        serial=len(books.journal) + 1,
        at=context.at_ms,
        date=date,
        user=context.actor.user,
        action=action,
        currency=currency,
        decimals=decimals,
        payout=payout,
        page=page,
        key=key,
        reason=reason,
        file=file,
        booking=booking,
        content=journal.pack(entries),
        applied_index=context.index,
    )
    books.journal.append(transaction)
    books.apply(transaction, entries)
    ledger.for_mongodb(transaction)
    ledger.events.worked_on += len(entries)


def require_current(ledger: Ledger) -> None:
    """Raise RefusedError while the books lag behind the payouts."""
    if ledger.books.queue:
        raise RefusedError(f"BUSY payout '{ledger.books.queue[0]}' is being booked: try again")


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
    ledger.books.queue[:] = [name for name, record in ledger.payout_records.items() if record.of_period]
    continue_work(ledger, context)


def _advance(ledger: Ledger, context: Context) -> None:
    """Do the next pieces of work. The growth of `worked_on` is the same on every node, unlike its value."""
    queue = ledger.books.queue
    until = ledger.events.worked_on + _WORK
    while queue and ledger.events.worked_on < until:
        ledger.events.worked_on += 1
        if not _post_next(ledger, context, ledger.payout_records[queue[0]]):
            del queue[0]


def continue_work(ledger: Ledger, context: Context) -> None:
    """Do the next pieces of work that another command has begun."""
    _advance(ledger, context.by(journal.LEDGER_USER))


def _post_next(ledger: Ledger, context: Context, record: PayoutRecord) -> bool:
    """Make the payout's next transaction. Return False if there is none."""
    of_period = record.of_period
    book = ledger.books.payouts.get(record.name)
    if of_period is None or of_period.totals is None:
        return False
    if book is None and record.undone is not None:
        return False

    if book is None:
        _open(ledger, context, record, of_period)
        return True
    if book.undone:
        return _cancel_page(ledger, context.by(book.undone.user), book)

    if not book.marked:
        has_booked = _book_page(ledger, context.by(book.opened.user), book, of_period)
        if has_booked:
            return True

    # All pages are booked. What remains is an undo, or the mark as paid.
    if record.undone is not None:
        post_transaction(ledger, context, JournalAction.UNDO, payout=record.name)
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
    return record.of_period.rules < Rules.BOOKS and not record.of_period.is_from_list


def _mark(ledger: Ledger, context: Context, record: PayoutRecord, date: int) -> None:
    """The transaction says what it covers, because a snapshot's journal is replayed without its rules."""
    covers = journal.WITH_DUE if has_unrecorded_files(context, record) else ""
    post_transaction(ledger, context, JournalAction.MARK, payout=record.name, date=date, key=covers)


def _open(ledger: Ledger, context: Context, record: PayoutRecord, of_period: OfPeriod) -> None:
    """Open the payout's book. A payout whose pages the books did not check is imported."""
    assert of_period.totals is not None
    was_checked = of_period.rules >= Rules.BOOKS and not of_period.is_from_list
    period = ledger.periods.named(of_period.period)
    post_transaction(
        ledger,
        context,
        JournalAction.OPEN if was_checked else JournalAction.IMPORT,
        payout=record.name,
        currency=of_period.totals.currency,
        decimals=journal.decimals_of(of_period.totals.total),
        date=period.until - 1 if period else record.complete_at,
        key=own_ids.seed_for(ledger, context, of_period),
        reason=f"period {of_period.period}" if of_period.period else "what is owed",
    )


def _book_page(ledger: Ledger, context: Context, book: PayoutBook, of_period: OfPeriod) -> bool:
    """Book the next page that has payments. Return False if there is none."""
    number, rows = _next_payments(ledger, book, of_period)
    if not rows:
        return False

    # 0.9.0 accepted an owner twice, but the books have one payment for each.
    by_owner = {row.owner: row for row in rows if row.owner not in book.payments}
    if book.is_imported:
        _import_page(ledger, context, book, of_period, number, by_owner)
        return True

    entries = []
    for row in by_owner.values():
        entries += _owner_entries(book.opened, row, row.earned)
    _post_page(ledger, context, JournalAction.BOOK, book, entries, number)
    pass_to_owners(ledger, context, book.opened.currency, by_owner)
    return True


def _next_payments(ledger: Ledger, book: PayoutBook, of_period: OfPeriod) -> tuple[int, Sequence[Payment]]:
    """Return the number and the payments of the first page with payments that is not booked, if any."""
    first_number = book.booked[-1].page + 1 if book.booked else 0
    for number in range(first_number, of_period.pages):
        rows = ResultPage.unpack_payments(ledger.pay_pages[key(str(number), book.name)].content)
        if rows:
            return number, rows
    return 0, ()


def _owner_entries(opened: Transaction, row: Payment, earned: str) -> list[JournalEntry]:
    """Return the entries that credit one owner, and the entry that makes the owner's payment due."""
    entries = []
    if not is_zero(earned):
        entries.append(
            JournalEntry(JournalEntryKind.EARNED, row.owner, BookAccount.BUDGET, BookAccount.OWED, earned)
        )
    if not is_zero(row.back_pay):
        entries.append(
            JournalEntry(
                JournalEntryKind.BACK_PAY, row.owner, BookAccount.BUDGET, BookAccount.OWED, row.back_pay
            )
        )
    if not is_zero(row.amount):
        due = JournalEntry(
            kind=JournalEntryKind.DUE,
            owner=row.owner,
            debit=BookAccount.OWED,
            credit=BookAccount.PENDING,
            amount=row.amount,
            payment=journal.identifier(journal.ID_LENGTH, opened.payout, row.owner, opened.key),
            account=row.account,
            name=row.name,
        )
        entries.append(due)
    return entries


def _post_page(
    ledger: Ledger,
    context: Context,
    action: JournalAction,
    book: PayoutBook,
    entries: Sequence[JournalEntry],
    page: int = 0,
) -> None:
    """Post entries with the date and the reason of their payout."""
    opened = book.opened
    post_transaction(
        ledger, context, action, entries, payout=book.name, page=page, date=opened.date, reason=opened.reason
    )


def _import_page(
    ledger: Ledger,
    context: Context,
    book: PayoutBook,
    of_period: OfPeriod,
    number: int,
    by_owner: dict[str, Payment],
) -> None:
    """Make the next transaction for a payout of 0.9.0, or for a payout that was restored from its list."""
    opened = book.opened
    if of_period.period and not book.booked:
        clearing_entries = _clear_unowned(ledger, opened)
        if clearing_entries:
            _post_page(ledger, context, JournalAction.MOVE, book, clearing_entries)
            return

    entries = []
    for row in by_owner.values():
        entries += _imported_entries(ledger, opened, of_period, row)
    _post_page(ledger, context, JournalAction.BOOK, book, entries, number)
    if not _has_successor(ledger, opened):
        pass_to_owners(ledger, context, opened.currency, by_owner)


def _clear_unowned(ledger: Ledger, opened: Transaction) -> list[JournalEntry]:
    """Clear the balances of services without an owner. The imported payout's `carried_in` replaces them."""
    balances = islice(ledger.books.unowned[opened.currency].values(), ENTRIES_A_PAGE)
    return [
        credit(JournalEntryKind.CARRIED, balance.owner, BookAccount.CLEARING, -balance.owed, opened.decimals)
        for balance in balances
    ]


def _has_successor(ledger: Ledger, opened: Transaction) -> bool:
    """Whether another payout in the same currency waits to be imported."""
    for name in ledger.books.queue[1:]:
        record = ledger.payout_records[name]
        if record.of_period is None or record.undone is not None:
            continue
        totals = record.of_period.totals
        if totals is not None and totals.currency == opened.currency:
            return True
    return False


def _imported_entries(
    ledger: Ledger, opened: Transaction, of_period: OfPeriod, row: Payment
) -> list[JournalEntry]:
    """Return one owner's entries for an imported payout. The owner is then owed what the payout carried."""
    remaining_debt = max(0, exact(row.debt) - exact(row.earned) - exact(row.back_pay))
    owed_before = ledger.books.owed(row.owner, opened.currency)
    owed_after = exact(row.carried) - remaining_debt
    to_credit = exact(row.amount) + owed_after - owed_before - exact(row.back_pay)

    if not of_period.is_from_list:
        earned = row.earned
    elif of_period.period:  # a list does not say which part was carried in
        earned = journal.as_decimal(max(to_credit, 0), opened.decimals)
    else:
        earned = "0"

    entries = []
    difference = to_credit - exact(earned)
    if difference:
        entries.append(
            credit(JournalEntryKind.CARRIED, row.owner, BookAccount.CLEARING, difference, opened.decimals)
        )
    return entries + _owner_entries(opened, row, earned)


def _cancel_page(ledger: Ledger, context: Context, book: PayoutBook) -> bool:
    """Reverse the credits of the next booked page, and cancel its payments. Return False after the last."""
    if book.cancelled == len(book.booked):
        return False

    entries = []
    for entry in book.booked[book.cancelled].entries():
        if entry.kind in (JournalEntryKind.EARNED, JournalEntryKind.BACK_PAY):
            entries.append(
                JournalEntry(
                    JournalEntryKind.REVERSED, entry.owner, BookAccount.OWED, BookAccount.BUDGET, entry.amount
                )
            )
        elif entry.kind == JournalEntryKind.DUE:
            payment = book.payments[entry.owner]
            if payment.state.is_open:
                entries.append(state_entry(ledger, payment, PaymentState.CANCELLED))

    post_transaction(
        ledger,
        context,
        JournalAction.CANCEL,
        entries,
        payout=book.name,
        date=book.opened.date,
        reason="the payout was undone",
    )
    pass_to_owners(ledger, context, book.opened.currency, (entry.owner for entry in entries))
    return True


def _settle_page(ledger: Ledger, context: Context, book: PayoutBook, record: PayoutRecord, date: int) -> None:
    """Confirm the next payments that REWARD PAID covers. Only the first mark has a notice for all owners."""
    payments = list(islice(book.marking.values(), ENTRIES_A_PAGE))
    entries = [state_entry(ledger, payment, PaymentState.PAID) for payment in payments]
    reason = "the payout was marked as paid"
    post_transaction(
        ledger, context, JournalAction.SETTLE, entries, payout=record.name, date=date, reason=reason
    )

    if date != record.paid_at:
        for payment in payments:
            notify(ledger, context, payment, NoticeKind.SENT)


def notify(
    ledger: Ledger,
    context: Context,
    payment: BookedPayment,
    kind: NoticeKind,
    effect: BalanceEffect = BalanceEffect.USUAL,
) -> None:
    """Add a notice about one payment for its owner."""
    owner = ledger.owners.get(payment.owner)
    if owner is None or not owner.email:
        return

    notice = PaymentNotice(
        kind=kind,
        owner_name=owner.name or owner.id,
        amount=payment.amount,
        currency=payment.changed.currency,
        payout=payment.payout,
        effect=effect,
    )
    details = NoticeDetails(owner=owner.id, account=abbreviated(payment.account) if payment.account else "")
    ledger.notices.announce(context, notice, to=owner.email, details=details)


def state_entry(ledger: Ledger, payment: BookedPayment, state: PaymentState) -> JournalEntry:
    """Return the entry that gives a payment another state. From then on, the payment keeps its account."""
    return JournalEntry(
        kind=state.entry_kind,
        owner=payment.owner,
        debit=payment.state.account,
        credit=state.account,
        amount=payment.amount,
        payment=payment.id,
        account=account_of(ledger, payment),
    )


def pass_to_owners(ledger: Ledger, context: Context, currency: str, payees: Iterable[str]) -> None:
    """Move the balances of those of these services that have got an owner."""
    unowned = ledger.books.unowned[currency]
    decimals = ledger.books.decimals[currency]
    if not unowned:
        return

    entries = []
    for payee in dict.fromkeys(payees):
        if payee not in unowned:
            continue
        heir = heir_of(ledger, payee.removeprefix(UNOWNED), context.rules)
        if heir:
            entries += move_entries(payee, heir, unowned[payee].owed, decimals)

    if entries:
        reason = "a service has got an owner"
        post_transaction(
            ledger, context, JournalAction.MOVE, entries, currency=currency, decimals=decimals, reason=reason
        )


def owner_named(ledger: Ledger, context: Context, follower_id: str) -> None:
    """Give a follower's owner what it has earned without one. While the books are busy, the next payout
    does."""
    if ledger.books.queue:
        return
    for currency in ledger.books.unowned:
        pass_to_owners(ledger, context, currency, [UNOWNED + follower_id])


def heir_of(ledger: Ledger, follower_id: str, rules: int) -> str:
    """Return the owner that followed the follower's latest time without one; "" if that time lasts."""
    terms = ledger.terms.of(follower_id)
    if not terms.owner:
        return ""

    heir = terms.owner
    for former in reversed(terms.former_owners):
        if not former.owner:
            if rules >= Rules.CORRECTED_HEIRS:
                return value_with(ledger.corrections.of(follower_id), "owner", heir, former.until) or heir
            break
        heir = former.owner
    return heir


def move_entries(source: str, target: str, units: int, decimals: int) -> list[JournalEntry]:
    """Return the entries that move a balance to another owner."""
    return [
        credit(JournalEntryKind.MOVED, source, BookAccount.CLEARING, -units, decimals),
        credit(JournalEntryKind.MOVED, target, BookAccount.CLEARING, units, decimals),
    ]


def before_paid(ledger: Ledger, context: Context, record: PayoutRecord, date: int) -> None:
    """Raise RefusedError unless the payout may be marked as paid. A repeated mark covers the later
    exports, with this date."""
    if context.rules < Rules.BOOKS or record.of_period is None:
        return
    require_current(ledger)

    book = ledger.books.payouts[record.name]
    if record.paid_at is None:
        if not book.exports:  # an export has already required the approval
            require_approval(ledger, context, book)
        return

    has_due = book.states[PaymentState.DUE] > 0
    covers_due = has_due and has_unrecorded_files(context, record)
    covers_reopened = has_due and bool(book.reopened) and not book.exports
    if covers_reopened:
        require_approval(ledger, context, book)
    if book.states[PaymentState.EXPORTED] or covers_due or covers_reopened:
        _mark(ledger, context, record, date)
        payout_changed(ledger, context, record.name)


def before_undo(ledger: Ledger, record: PayoutRecord) -> None:
    """Raise RefusedError unless the books allow an undo to begin."""
    if record.of_period is None or record.complete_at is None or record.undone is not None:
        return
    require_current(ledger)

    book = ledger.books.payouts.get(record.name)
    if book is None:
        return
    require_no_unfinished_payout(ledger)
    if record.paid_at is not None or book.states[PaymentState.PAID]:
        raise RefusedError(
            f"ERR payout '{record.name}' is paid, or a part of it: `money return` makes a payment "
            "owed again, and `money adjust` corrects an amount"
        )
