"""Reads the books. An owner's login sees only its own balances and payments."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Annotated

from msgspec.structs import replace

from super_node.commands import ANY, MOST, READ, Reach, RefusedError
from super_node.ledger import arguments
from super_node.ledger.arguments import Cursor, LookupKey, PayoutName, integer_named
from super_node.ledger.handlers import handler
from super_node.ledger.money import approval, booking, doubts, own_ids
from super_node.ledger.money.book_arguments import KnownBook, payment_exported_as
from super_node.ledger.money.book_commands import recipient_of
from super_node.ledger.money.book_replies import (
    ApprovalStatus,
    ApprovedToken,
    BalancesPage,
    BookedPayout,
    IdScheme,
    JournalPage,
    ListedBalance,
    ListedPayment,
    ListedTransaction,
    PaymentsPage,
)
from super_node.ledger.money.books import Balance, BookedPayment, PayoutBook
from super_node.ledger.money.journal import ENTRIES_A_PAGE, as_decimal
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import OPEN_STATES, PaymentState
from super_node.ledger.state import Context, Ledger

ROWS_A_PAGE = 1000
_MAX_EXAMINED = 50_000  # rows for one page
OWN_ENTRIES_A_PAGE = 100


def _require_readable(ledger: Ledger, _context: Context) -> None:
    booking.require_current(ledger)


_read = partial(
    handler,
    requires=_require_readable,
    as_json=True,
    kind=READ,
    group="rewards",
    admin=True,
    granted_with="period|page",
    slow=True,
    nested=False,
)


@_read(
    "MONEY BALANCES cursor [OWNER id] [OWED]",
    reach=Reach.FLEET,
    help="Returns up to 1000 balances as JSON",
)
def list_balances(
    ledger: Ledger, context: Context, raw_cursor: bytes, *, owner: LookupKey = "", owed: bool = False
) -> BalancesPage:
    """Balances are never removed, so the cursor is a place in the order of their creation."""
    books = ledger.books
    owner = context.actor.owner or owner
    balances = books.in_order
    if owner:
        balances = [by_owner[owner] for by_owner in books.balances.values() if owner in by_owner]

    cursor, page = _page(balances, raw_cursor, _is_owed if owed else None)
    listed = [_listed_balance(balance, books.decimals[balance.currency]) for balance in page]
    return BalancesPage(cursor=cursor, decimals=books.decimals, balances=listed)


def _is_owed(balance: Balance) -> bool:
    return balance.owed != 0


def _listed_balance(balance: Balance, decimals: int) -> ListedBalance:
    return ListedBalance(
        owner=balance.owner,
        currency=balance.currency,
        credited=as_decimal(balance.credited, decimals),
        owed=as_decimal(balance.owed, decimals),
        pending=as_decimal(balance.pending, decimals),
        paid=as_decimal(balance.paid, decimals),
    )


@_read(
    "MONEY PAYMENTS cursor [PAYOUT name] [OWNER id] [OPEN | RETURNED] [LATEST]",
    arity=(3, 9),
    reach=Reach.FLEET,
    help="Returns up to 1000 payments as JSON, oldest first",
)
def list_payments(
    ledger: Ledger,
    context: Context,
    raw_cursor: bytes,
    *,
    payout: KnownBook | None = None,
    owner: LookupKey = "",
    open_: bool = False,
    returned: bool = False,
    latest: bool = False,
) -> PaymentsPage:
    owner = context.actor.owner or owner
    if owner:
        payouts = [payout] if payout else ledger.books.payouts.values()
        payments = [book.payments[owner] for book in payouts if owner in book.payments]
    elif payout:
        payments = payout.in_order
    else:
        payments = ledger.books.payments
    if latest:
        payments = payments[-ROWS_A_PAGE:]

    fits = None
    if open_ or returned:
        fits = _is_open if open_ else _is_returned
    cursor, page = _page(payments, raw_cursor, fits)
    return PaymentsPage(cursor=cursor, payments=[_listed_payment(ledger, payment) for payment in page])


def _is_returned(payment: BookedPayment) -> bool:
    return payment.state == PaymentState.RETURNED


def _is_open(payment: BookedPayment) -> bool:
    return payment.state in OPEN_STATES


@_read(
    "MONEY FIND payment [payment ...]", arity=(3, ANY), help="Returns those of up to 500 payments that exist"
)
def find_payments(ledger: Ledger, context: Context, *payment_ids: LookupKey) -> PaymentsPage:
    if len(payment_ids) > ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give at most {ENTRIES_A_PAGE} payments")

    listed = []
    for payment_id in payment_ids:
        if payment := ledger.books.payment(payment_id):
            listed.append(_listed_payment(ledger, payment, with_history=True))
        elif payment := payment_exported_as(ledger, context, payment_id):
            listed.append(_listed_by_plain_id(ledger, payment))
    return PaymentsPage(cursor=None, payments=listed)


def _listed_by_plain_id(ledger: Ledger, payment: BookedPayment) -> ListedPayment:
    """Return a payment and its bookings under the plain id that a stored file has."""
    plain_id = payment.plain_id
    history = []
    for event in payment.events():
        if event.booking and event.booking.subject == payment.id:
            history.append(replace(event, booking=replace(event.booking, subject=plain_id)))
        else:
            history.append(event)

    listed = _listed_payment(ledger, payment, with_history=True)
    return replace(listed, id=plain_id, booked_id=payment.id, history=history)


@_read(
    "MONEY REJECTIONS cursor",
    granted_with="money|find",
    help="Returns the debited payments that the bank has rejected and not yet returned, as JSON",
)
def list_rejections(ledger: Ledger, _context: Context, raw_cursor: bytes) -> PaymentsPage:
    books = ledger.books
    cursor, rejected = _page(list(books.rejected.values()), raw_cursor, None)
    awaited = [payment for payment in rejected if books.payouts[payment.payout].awaits_return(payment)]
    return PaymentsPage(cursor=cursor, payments=[_listed_payment(ledger, payment) for payment in awaited])


def _listed_payment(ledger: Ledger, payment: BookedPayment, *, with_history: bool = False) -> ListedPayment:
    book = ledger.books.payouts[payment.payout]
    change = payment.changed
    file = payment.export.file if payment.export else None

    changed_at = change.date
    if payment.state in OPEN_STATES or change.action == JournalAction.CANCEL:
        changed_at = change.at  # no money has moved on the transaction's date

    listed = ListedPayment(
        id=payment.id,
        payout=payment.payout,
        owner=payment.owner,
        account=approval.account_of(ledger, payment),
        amount=payment.amount,
        currency=book.opened.currency,
        state=payment.state,
        at=changed_at,
        user=change.user,
        action=change.action,
        reason=change.reason,
        file=file.name if file else None,
        exports=payment.exports,
        recipient=recipient_of(ledger, book, payment),
        overpaid=payment.overpaid,
        was_paid=payment.was_paid,
        is_set_off=payment.is_set_off,
    )
    if not with_history:
        return listed
    may_be_repaid = ledger.books.may_be_repaid(payment)
    return replace(listed, takes_bookings=True, history=payment.events(), may_be_repaid=may_be_repaid)


def _page[Row: (Balance, BookedPayment)](
    rows: list[Row], raw_cursor: bytes, fits: Callable[[Row], bool] | None
) -> tuple[int | None, list[Row]]:
    """Return the next cursor, and the rows that fit. A page may be empty although more rows follow."""
    cursor: int = min(arguments.integer(raw_cursor, "cursor", low=0), len(rows))
    page = []
    for row in rows[cursor : cursor + _MAX_EXAMINED]:
        cursor += 1
        if fits is None or fits(row):
            page.append(row)
            if len(page) == ROWS_A_PAGE:
                break

    if cursor == len(rows):
        return None, page
    return cursor, page


@_read(
    "MONEY IDS",
    granted_with="money|find",
    help="Returns how the ids of payments and files are made, as JSON",
)
def show_ids(ledger: Ledger, _context: Context) -> IdScheme:
    return own_ids.scheme_of(ledger)


@_read("MONEY PAYOUT name", help="Returns a payout's approval, exports and payments by state as JSON")
def show_payout(ledger: Ledger, context: Context, name: PayoutName) -> BookedPayout | None:
    book = ledger.books.payouts.get(name)
    if book is None:
        return None

    status = _approval_status(ledger, context, book)
    return BookedPayout(
        opened=ListedTransaction.of(book.opened),
        states={state: book.states[state] for state in PaymentState},
        fingerprint=approval.fingerprint(ledger, book),
        approved=ListedTransaction.of(book.approved) if book.approved else None,
        lacks_approval=status.is_required and not status.is_complete,
        approval=status,
        exports=[ListedTransaction.of(export, pages=pages) for export, pages in book.exports],
        has_unrecorded_files=booking.has_unrecorded_files(context, ledger.payout_records[name]),
        is_superseded=bool(ledger.lineage.successor),
        books_as_of=ledger.books.journal[-1].at,
    )


def _approval_status(ledger: Ledger, context: Context, book: PayoutBook) -> ApprovalStatus:
    is_complete = approval.is_current(ledger, context, book, book.approved)
    approved_at = book.approved.serial if book.approved else 0
    return ApprovalStatus(
        is_required=approval.is_required(ledger, context, book),
        is_complete=is_complete,
        users=list(dict.fromkeys(approved.user for approved in book.approvals)),
        excluded="" if is_complete else approval.excluded_user(ledger, context, book),
        tokens=[ApprovedToken(token=approved.key, user=approved.user) for approved in book.tokens],
        sole_author="" if is_complete else approval.sole_author(ledger, book),
        has_unknown_maker=approval.has_unknown_maker(context, book),
        reopened_by=sorted({reopening.user for reopening in book.reopened if reopening.serial > approved_at}),
    )


@_read(
    "MONEY JOURNAL cursor [last]",
    help="Returns the transactions after a serial number as JSON, about 500 entries at a time",
)
def read_journal(
    ledger: Ledger,
    _context: Context,
    cursor: Cursor,
    last: Annotated[int, integer_named("last", low=0)] = MOST,
) -> JournalPage:
    last = min(last, len(ledger.books.journal))
    page = []
    size = 0
    while cursor < last and size < ENTRIES_A_PAGE:
        transaction = ledger.books.journal[cursor]
        entries = transaction.entries()
        page.append(ListedTransaction.of(transaction, entries=entries))
        cursor += 1
        size += len(entries) + 1
    return JournalPage(cursor=cursor if cursor < last else None, transactions=page)


@_read(
    "MONEY ENTRIES cursor owner",
    reach=Reach.FLEET,
    help="Returns up to 100 of an owner's entries as JSON, oldest first",
)
def list_entries(ledger: Ledger, context: Context, cursor: Cursor, owner: LookupKey) -> JournalPage:
    """The cost does not depend on the number of other owners."""
    end = cursor + OWN_ENTRIES_A_PAGE
    entries = ledger.books.entries_of(context.actor.owner or owner, cursor, end)
    page = [ListedTransaction.of(transaction, entries=[entry]) for transaction, entry in entries]
    return JournalPage(cursor=end if len(page) == OWN_ENTRIES_A_PAGE else None, transactions=page)


@_read(
    "MONEY DOUBTS cursor [payout]",
    help="Returns up to 500 owners whose books a restore could not establish, as JSON",
)
def list_doubts(
    ledger: Ledger, _context: Context, cursor: Cursor, payout: KnownBook | None = None
) -> JournalPage:
    """A page has one transaction."""
    books = ledger.books
    if cursor >= len(books.doubts):
        return JournalPage(cursor=None, transactions=[])

    doubt = books.doubts[cursor]
    listed = ListedTransaction.of(doubt, entries=doubts.remaining(books, doubt, payout))
    next_cursor = cursor + 1 if cursor + 1 < len(books.doubts) else None
    return JournalPage(cursor=next_cursor, transactions=[listed])
