"""The commands that change the books by hand, and those that export.

An export takes several commands, because a file may have more payments than one log entry should. MONEY
PREPARE records a page of recipients, and changes no payment. MONEY EXPORT then exports all pages at once.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from typing import Any

import msgspec

from super_node.commands import OK, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.owner_commands import known_owner
from super_node.ledger.enrollment.owners import Address
from super_node.ledger.money import approval, booking, journal
from super_node.ledger.money.approval_commands import before_export, live_book
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.money.journal import (
    CANCELLED,
    DUE,
    ENTRIES_A_PAGE,
    EXPORTED,
    PAID,
    PENDING,
    RETURNED,
    Entry,
    PaymentFile,
    as_decimal,
    exact,
)
from super_node.ledger.money.transfer_count import TransferCount
from super_node.ledger.notification import notices
from super_node.ledger.points import payouts
from super_node.ledger.settings import FROM_EXPORT, PAYER_IBAN, PAYER_KEYS
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_EXPORTS = 100  # of one payout
_AMOUNT = re.compile(rb"[+-]?[0-9]{1,50}(\.[0-9]{1,36})?")
_CURRENCY = re.compile(rb"[A-Za-z0-9][A-Za-z0-9._-]{0,15}")

_admin = partial(command, kind=WRITE, on=Ledger, group="rewards", admin=True, rules=Rules.BOOKS)
_cashier = partial(_admin, granted_with="period|commit")


class Recipient(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Where a payment file sends an owner's payment. name: of the account's holder."""

    owner: str
    account: str
    name: str
    address: Address | None


@_cashier(
    "MONEY BOOK",
    words=2,
    bulk=True,
    nested=False,
    help="Continues to book large payouts, and returns how many are left",
)
def book(ledger: Ledger, context: Context, _words: Words) -> Reply:
    """The leader also proposes it, so the work is done even if the client has gone."""
    booking.continue_work(ledger, context)
    return len(ledger.books.queue)


# --- Balances


@_admin(
    "MONEY ADJUST owner amount currency reason id",
    words=7,
    help="Credits a bonus or a deduction to an owner, once per id, and returns what the owner is owed",
)
def adjust(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A deduction may exceed the balance. The next payouts then withhold the rest."""
    owner, units, currency = _payee(ledger, words[2]), _amount(words[3]), _currency(words[4])
    decimals = ledger.books.decimals.get(currency, journal.decimals_of(words[3].decode()))
    entry = journal.credit(journal.ADJUSTMENT, owner, journal.ADJUSTMENTS, units, decimals)
    if not _is_repeated(ledger, words[6], currency, [entry]):
        if units < 0:
            booking.require_no_unfinished_payout(ledger)
        _post_by_hand(ledger, context, journal.ADJUST, [entry], currency, decimals, words[5:])
    return as_decimal(ledger.books.owed(owner, currency), decimals)


@_admin(
    "MONEY MOVE from to amount|ALL currency reason id",
    words=8,
    help="Moves what one owner is owed to another, once per id, and returns the amount",
)
def move(ledger: Ledger, context: Context, words: Words) -> Reply:
    books, source, target = ledger.books, _payee(ledger, words[2]), known_owner(ledger, words[3])
    currency, first = _currency(words[5]), books.by_key.get(words[7].decode("latin-1"))
    decimals, owed = books.decimals.get(currency, 0), books.owed(source, currency)
    if words[4].upper() != b"ALL":
        units = _amount(words[4])
    elif first is not None:  # a retry moves what the first attempt has moved
        entry = first.entries()[0]
        units = exact(entry.amount) * (1 if entry.debit == journal.OWED else -1)
    else:
        units = owed
    entries = booking.moved(source, target, units, decimals)
    if not _is_repeated(ledger, words[7], currency, entries):
        booking.require_no_unfinished_payout(ledger)
        if source == target:
            raise RefusedError("ERR give two different owners")
        if not (0 < units <= owed or owed <= units < 0):
            raise RefusedError(
                f"ERR {source} is owed {as_decimal(owed, decimals)} {currency}: no more than that can be "
                "moved"
            )
        _post_by_hand(ledger, context, journal.MOVE, entries, currency, decimals, words[6:])
    return as_decimal(units, decimals)


def _is_repeated(ledger: Ledger, raw_id: bytes, currency: str, entries: Sequence[Entry]) -> bool:
    """Whether the id was used for the same entries. Raises RefusedError if it was used for others."""
    booking.require_current(ledger)
    first = ledger.books.by_key.get(arguments.claim_id(raw_id, "entry"))
    if first is None:
        return False
    old, new = (
        [(it.owner, it.debit, exact(it.amount)) for it in each] for each in (first.entries(), entries)
    )
    if (first.currency, old) != (currency, new):
        raise RefusedError(f"ERR the id '{first.key}' was used for another entry: take a new id")
    return True


def _post_by_hand(
    ledger: Ledger,
    context: Context,
    action: str,
    entries: Sequence[Entry],
    currency: str,
    decimals: int,
    words: Words,
) -> None:
    """words: the reason and the id."""
    reason, key = arguments.reason(words[0]), words[1].decode()
    for entry in entries:
        owner = ledger.owners.get(entry.owner)
        if owner and owner.is_erased and not ledger.books.owed(owner.id, currency):
            raise RefusedError(
                f"ERR {owner.name} has left, and cannot be paid: enter their details again first"
            )
    booking.post(
        ledger, context, action, entries, currency=currency, decimals=decimals, key=key, reason=reason
    )
    for entry in entries:
        amount = "-" * (entry.debit == journal.OWED) + entry.amount
        shown = {"amount": amount, "currency": currency, "id": key, "reason": reason}
        ledger.audit(context, f"money.{action}", None, shown, owner=entry.owner)


def _payee(ledger: Ledger, raw: bytes) -> str:
    """Return the id of an owner, or of a service without an owner that has a balance."""
    name = raw.decode("latin-1")
    return name if any(name in each for each in ledger.books.balances.values()) else known_owner(ledger, raw)


def _amount(raw: bytes) -> int:
    if _AMOUNT.fullmatch(raw) is None or not (units := exact(raw.decode())):
        raise RefusedError("ERR invalid amount: give a decimal other than zero, such as 12.50 or -3")
    return units


def _currency(raw: bytes) -> str:
    if _CURRENCY.fullmatch(raw) is None:
        raise RefusedError("ERR invalid currency: give a code such as EUR")
    return raw.decode()


# --- What became of a payment


@_cashier(
    "MONEY CONFIRM payment [reason]",
    words=(3, 4),
    help="Marks a payment as paid; one that is returned or cancelled requires a reason",
)
def confirm(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Without the reason, a late retry could reverse a return."""
    payment, reason = known_payment(ledger, words[2]), arguments.reason(words[3]) if words[3:] else ""
    if payment.state in (RETURNED, CANCELLED):
        if not reason:
            raise RefusedError(
                f"ERR payment {payment.id} is {payment.state}: give a reason if it was paid anyway"
            )
        booking.require_no_unfinished_payout(ledger)
        if context.rules >= Rules.TWO_PEOPLE and not payment.exports:
            approval.require_approval(ledger, context, ledger.books.payouts[payment.payout])
        _settle(ledger, context, journal.REVIVE, payment, reason)
    elif payment.state != PAID:
        if payment.state == DUE:
            approval.require_approval(ledger, context, ledger.books.payouts[payment.payout])
        _settle(ledger, context, journal.CONFIRM, payment, reason or "confirmed by hand")
    return OK


@_cashier(
    "MONEY RETURN payment reason", words=4, help="Marks a payment as returned, so its amount is owed again"
)
def return_payment(ledger: Ledger, context: Context, words: Words) -> Reply:
    payment, reason = known_payment(ledger, words[2]), arguments.reason(words[3])
    if payment.state == CANCELLED:
        raise RefusedError(f"ERR payment {payment.id} is cancelled, so nothing can come back")
    if _repeats_refund(payment, reason):
        return OK
    if payment.overpaid:
        entries = [payment.entry(journal.REFUNDED, PAID, journal.OWED)]
        post_changes(ledger, context, journal.TAKE_BACK, payment.payout, entries, reason=reason)
    elif payment.state != RETURNED:
        _settle(ledger, context, journal.TAKE_BACK, payment, reason)
    return OK


@_admin(
    "MONEY REOPEN payment reason",
    words=4,
    rules=Rules.REOPENED_PAYMENTS,
    granted_with="money|return",
    help="Puts back a payment that was marked as paid by mistake, so that it is pending again",
)
def reopen(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Nothing becomes owed, so no other payout can pay the amount. A new file requires a new approval."""
    payment, reason = known_payment(ledger, words[2]), arguments.reason(words[3])
    if payment.state in journal.OPEN_STATES:
        return OK
    if payment.state != PAID:
        raise RefusedError(
            f"ERR payment {payment.id} is {payment.state}: only a paid payment can be reopened"
        )
    if not TransferCount(payment.events()).is_only_marked:
        raise RefusedError(
            f"ERR the bank has debited payment {payment.id}, or it was returned or cancelled before: "
            "mark it as returned if the owner does not have the money"
        )
    name, marked = payment.payout, payment.changed
    record = ledger.payout_records[name]
    entries = [payment.entry(journal.REOPENED, PAID, PENDING)]
    booking.post(ledger, context, journal.REOPEN, entries, payout=name, date=marked.date, reason=reason)
    shown = {"name": name, "amount": payment.amount, "currency": marked.currency, "reason": reason}
    ledger.audit(context, "money.reopen", None, shown, owner=payment.owner)
    if record.paid_at is not None:  # otherwise the owner has not been notified that it was paid
        booking.notify(ledger, context, payment, notices.REOPENED)
        if not ledger.books.payouts[name].states[PAID]:
            payouts.keep(ledger, context, record, paid_at=None)
    return OK


def _repeats_refund(payment: BookedPayment, reason: str) -> bool:
    """Whether an overpayment was returned for this reason. A retry must not also return the payment."""
    return any(
        (each.action, each.reason) == (journal.TAKE_BACK, reason) and each.entry(0).kind == journal.REFUNDED
        for each in payment.history
    )


def _settle(ledger: Ledger, context: Context, action: str, payment: BookedPayment, reason: str) -> None:
    entry = booking.change(ledger, payment, RETURNED if action == journal.TAKE_BACK else PAID)
    post_changes(ledger, context, action, payment.payout, [entry], reason=reason)


def post_changes(
    ledger: Ledger, context: Context, action: str, name: str, entries: Sequence[Entry], **fields: Any
) -> None:
    """Change the payments of one payout. The payout is paid once none is open and any is paid."""
    book, record = ledger.books.payouts[name], ledger.payout_records[name]
    for entry in entries:
        payment = book.payments[entry.owner]
        is_unexpected = entry.kind == journal.OVERPAID or (entry.kind == PAID and book.undone)
        if entry.kind == RETURNED and payment.state != RETURNED:
            booking.notify(
                ledger,
                context,
                payment,
                notices.RETURNED,
                _effect_of_return(ledger, context, action, payment),
            )
        elif is_unexpected and context.rules >= Rules.SET_OFFS:
            booking.notify(ledger, context, payment, notices.SENT, notices.DEDUCTED)
        elif entry.kind == PAID and payment.state != PAID and record.paid_at is not None:
            booking.notify(ledger, context, payment, notices.SENT)
    booking.post(ledger, context, action, entries, payout=name, **fields)
    is_open = book.states[DUE] or book.states[EXPORTED]
    if book.states[PAID] and not is_open and record.paid_at is None and record.undone is None:
        payouts.mark_paid(ledger, context, record)


def _effect_of_return(ledger: Ledger, context: Context, action: str, payment: BookedPayment) -> int:
    owed = ledger.books.owed(payment.owner, payment.changed.currency)
    if owed >= 0 or context.rules < Rules.SET_OFFS:
        return 0
    return notices.SET_OFF if payment.would_be_set_off(action, owed) else notices.IN_DEBT


def known_payment(ledger: Ledger, raw: bytes) -> BookedPayment:
    """Return the payment with this id. Raises RefusedError."""
    booking.require_current(ledger)
    payment = ledger.books.payment(arguments.claim_id(raw, "payment"))
    if payment is None:
        raise RefusedError(
            f"ERR there is no payment '{arguments.shown(raw)}': `money payments` lists the ids"
        )
    return payment


# --- Export


@_cashier(
    "MONEY PREPARE name run page recipients",
    words=6,
    bulk=True,
    nested=False,
    help="Records up to 500 recipients for a payment file",
)
def prepare(ledger: Ledger, context: Context, words: Words) -> Reply:
    book, run = live_book(ledger, words[2]), arguments.claim_id(words[3], "run")
    page = arguments.integer(words[4], "page", low=0, high=len(book.payments))
    recipients = arguments.json(words[5], list[Recipient], "recipients")
    if len(recipients) > ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give at most {ENTRIES_A_PAGE} recipients")
    if page not in book.prepared.get(run, ()):
        entries = []
        for each in recipients:
            payment = book.payments.get(each.owner)
            if payment is None or each != recipient_of(ledger, book, payment):
                raise _changed(book)
            details = payment.id, each.account, each.name, each.address
            entries.append(Entry(journal.PREPARED, each.owner, PENDING, PENDING, payment.amount, *details))
        booking.post(ledger, context, journal.PREPARE, entries, payout=book.opened.payout, key=run, page=page)
    return OK


def recipient_of(ledger: Ledger, book: PayoutBook, payment: BookedPayment) -> Recipient | None:
    """Return a payment as a new file would have it; None if no new file may have it."""
    if book.is_imported:  # its files must stay as 0.9.0 wrote them
        return Recipient(payment.owner, payment.account, payment.name, None)
    owner = ledger.owners.get(payment.owner)
    if owner is None or not _may_export(payment, owner.account):
        return None
    return Recipient(owner.id, owner.account, owner.holder or owner.name or owner.id, owner.address)


def _may_export(payment: BookedPayment, account: str) -> bool:
    """A payment that may have been uploaded keeps its account, and no new file has a replaced account."""
    if payment.state == DUE:
        return True
    is_awaited = payment.state == EXPORTED or payment.changed.action == journal.SETTLE
    return is_awaited and payment.account == account


@_cashier(
    "MONEY EXPORT name run pages earlier file",
    words=7,
    bulk=True,
    nested=False,
    help="Records a payment file of the prepared recipients; returns 0 if another run was faster",
)
def export(ledger: Ledger, context: Context, words: Words) -> Reply:
    """earlier: how many exports of the payout the client knows."""
    book, run = live_book(ledger, words[2]), arguments.claim_id(words[3], "run")
    pages = arguments.integer(words[4], "pages", low=1, high=len(book.payments))
    earlier = arguments.integer(words[5], "earlier", low=0)
    file = arguments.json(words[6], PaymentFile, "file")
    if earlier != len(book.exports):
        return int(any(each.key == run for each, _ in book.exports))
    if len(book.exports) >= MAX_EXPORTS:
        raise RefusedError(f"ERR the payout has been exported {MAX_EXPORTS} times: use one of those files")
    prepared = book.prepared.get(run, {})
    if sorted(prepared) != [*range(pages)]:
        raise RefusedError("ERR the run has not prepared these pages")
    approval.require_approval(ledger, context, book)
    rows, owners = [row for page in range(pages) for row in prepared[page].accounts], ledger.owners
    if any(first.owner >= second.owner for (first, _), (second, _) in pairwise(rows)):
        raise RefusedError("ERR the recipients must be sorted by owner, and name each owner once")
    for payment, account in () if book.is_imported else rows:
        if account != owners[payment.owner].account or not _may_export(payment, account):
            raise _changed(book)
    before_export(ledger, context, book, file)
    name = book.opened.payout
    booking.post(ledger, context, journal.EXPORT, payout=name, key=run, file=file)
    ledger.events.worked_on += len(rows)
    ledger.audit(context, "payout.export", None, {"name": name, "format": file.format, "payments": len(rows)})
    if file.format == "sepa" and context.rules >= Rules.SHARED_SETTINGS:
        _remember_payer(ledger, context, file)
    return 1


def _remember_payer(ledger: Ledger, context: Context, file: PaymentFile) -> None:
    """Unless an operator has set the paying account, the latest file's details are the shared ones."""
    settings = ledger.settings
    fixed = {key for key, each in settings.values.items() if each.source != FROM_EXPORT and settings.get(key)}
    if PAYER_IBAN in fixed:
        return
    with suppress(msgspec.MsgspecError):
        details = msgspec.json.decode(file.settings, type=dict[str, str | None])
        used = {key: details.get(key.removeprefix("payouts.")) for key in PAYER_KEYS if key not in fixed}
        changed = {
            key: msgspec.json.encode(it).decode() for key, it in used.items() if it != settings.get(key)
        }
        ledger.change_settings(context, changed, FROM_EXPORT)


def _changed(book: PayoutBook) -> RefusedError:
    return RefusedError(
        f"ERR a payment or an owner of payout '{book.opened.payout}' has changed: export it again"
    )
