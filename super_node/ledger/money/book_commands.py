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
from typing import Annotated

import msgspec

from super_node.commands import OK, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import Reason, RunId
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.owner_commands import known_owner
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.money import approval, booking, journal, payment_dates
from super_node.ledger.money.approval_commands import before_export
from super_node.ledger.money.book_arguments import KnownPayment, LiveBook
from super_node.ledger.money.book_replies import Recipient
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.money.journal import (
    ENTRIES_A_PAGE,
    MAX_EXPORTS,
    Booking,
    JournalEntry,
    PaymentFile,
    as_decimal,
    exact,
)
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.ledger.money.payment_dates import Noon
from super_node.ledger.money.payment_states import PaymentState, is_set_off
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.transfer_count import TransferCount
from super_node.ledger.notification.notice_kinds import BalanceEffect, NoticeKind
from super_node.ledger.points import payouts
from super_node.ledger.setting_changes import change_settings
from super_node.ledger.settings import FROM_EXPORT, PAYER_IBAN, PAYER_KEYS
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_AMOUNT = re.compile(rb"[+-]?[0-9]{1,50}(\.[0-9]{1,36})?")
_CURRENCY = re.compile(rb"[A-Za-z0-9][A-Za-z0-9._-]{0,15}")
_RETRY_ENTRIES = 100  # of the audit trail, in which MONEY REPEAT looks for its first attempt

_admin = partial(handler, kind=WRITE, group="rewards", admin=True)
_cashier = partial(_admin, granted_with="period|commit")


@_cashier(
    "MONEY BOOK",
    bulk=True,
    nested=False,
    help="Continues to book large payouts, and returns how many are left",
)
def continue_booking(ledger: Ledger, context: Context) -> int:
    """The leader also proposes it, so the work is done even if the client has gone."""
    booking.continue_work(ledger, context)
    return len(ledger.books.queue)


# --- Balances


def _parse_payee(ledger: Ledger, _context: Context, raw: bytes) -> str:
    """Return the id of an owner, or of a service without an owner that has a balance."""
    name = arguments.lookup_key(raw)
    if any(name in balances for balances in ledger.books.balances.values()):
        return name
    return known_owner(ledger, raw)


def _parse_target(ledger: Ledger, context: Context, raw: bytes) -> str:
    """Undoing a move returns a balance to its service, as long as that has no owner."""
    name = arguments.lookup_key(raw)
    is_unowned = name.startswith(UNOWNED) and not ledger.terms.of(name.removeprefix(UNOWNED)).owner
    if is_unowned and context.rules >= Rules.FULL_WITHDRAWALS:
        return _parse_payee(ledger, context, raw)
    return known_owner(ledger, raw)


def _parse_amount(raw: bytes) -> str:
    if _AMOUNT.fullmatch(raw) is None or exact(raw.decode()) == 0:
        raise RefusedError("ERR invalid amount: give a decimal other than zero, such as 12.50 or -3")
    return raw.decode()


def _parse_currency(raw: bytes) -> str:
    if _CURRENCY.fullmatch(raw) is None:
        raise RefusedError("ERR invalid currency: give a code such as EUR")
    return raw.decode()


_Payee = Annotated[str, WithLedger(_parse_payee)]
_Target = Annotated[str, WithLedger(_parse_target)]
_Amount = Annotated[str, _parse_amount]
_Currency = Annotated[str, _parse_currency]


@_admin(
    "MONEY ADJUST owner amount currency reason id",
    help="Credits a bonus or a deduction to an owner, once per id, and returns what the owner is owed",
)
def adjust(
    ledger: Ledger,
    context: Context,
    owner: _Payee,
    amount: _Amount,
    currency: _Currency,
    raw_reason: bytes,
    raw_id: bytes,
) -> str:
    """A deduction may exceed the balance. The next payouts then withhold the rest."""
    units = exact(amount)
    decimals = ledger.books.decimals.get(currency, journal.decimals_of(amount))
    entries = [journal.credit(JournalEntryKind.ADJUSTMENT, owner, BookAccount.ADJUSTMENTS, units, decimals)]

    if not _is_repeated(ledger, context, raw_id, currency, entries):
        if units < 0:
            booking.require_no_unfinished_payout(ledger)
        reason = arguments.reason(raw_reason)
        _post_by_hand(
            ledger,
            context,
            JournalAction.ADJUST,
            entries,
            currency,
            decimals,
            reason=reason,
            key=raw_id.decode(),
        )
    return as_decimal(ledger.books.owed(owner, currency), decimals)


@_admin(
    "MONEY MOVE from to amount|ALL currency reason id",
    help="Moves what one owner is owed to another, once per id, and returns the amount",
)
def move(
    ledger: Ledger,
    context: Context,
    source: _Payee,
    target: _Target,
    raw_amount: bytes,
    currency: _Currency,
    raw_reason: bytes,
    raw_id: bytes,
) -> str:
    decimals = ledger.books.decimals.get(currency, 0)
    owed = ledger.books.owed(source, currency)
    first_attempt = ledger.books.by_key.get(arguments.lookup_key(raw_id))
    if raw_amount.upper() != b"ALL":
        units = exact(_parse_amount(raw_amount))
    elif first_attempt is not None:  # a retry moves what the first attempt has taken from the source
        units = -exact(first_attempt.entry(0).signed_amount)
    else:
        units = owed

    entries = booking.move_entries(source, target, units, decimals)
    if _is_repeated(ledger, context, raw_id, currency, entries):
        return as_decimal(units, decimals)

    booking.require_no_unfinished_payout(ledger)
    if source == target:
        raise RefusedError("ERR give two different owners")
    is_part_of_credit = 0 < units <= owed
    is_part_of_debt = owed <= units < 0
    if not (is_part_of_credit or is_part_of_debt):
        raise RefusedError(
            f"ERR {source} is owed {as_decimal(owed, decimals)} {currency}: no more than that can be moved"
        )

    reason = arguments.reason(raw_reason)
    _post_by_hand(
        ledger, context, JournalAction.MOVE, entries, currency, decimals, reason=reason, key=raw_id.decode()
    )
    return as_decimal(units, decimals)


def _is_repeated(
    ledger: Ledger, context: Context, raw_id: bytes, currency: str, entries: Sequence[JournalEntry]
) -> bool:
    """Whether the id was used for the same entries. Raises RefusedError if it was used for others."""
    booking.require_current(ledger)
    earlier = ledger.books.by_key.get(arguments.claim_id(raw_id, "entry"))
    if earlier is None:
        return False
    if earlier.currency != currency or _movements(earlier.entries()) != _movements(entries):
        raise RefusedError(f"ERR the id '{earlier.key}' was used for another entry: take a new id")
    if context.rules >= Rules.FULL_WITHDRAWALS and journal.undo_key(earlier.serial) in ledger.books.by_key:
        raise RefusedError(f"ERR the entry '{earlier.key}' was cancelled: take a new id")
    return True


def _movements(entries: Sequence[JournalEntry]) -> list[tuple[str, BookAccount, int]]:
    """Return what the entries move, regardless of how many decimals their amounts are written with."""
    return [(entry.owner, entry.debit, exact(entry.amount)) for entry in entries]


def _post_by_hand(
    ledger: Ledger,
    context: Context,
    action: JournalAction,
    entries: Sequence[JournalEntry],
    currency: str,
    decimals: int,
    *,
    reason: str,
    key: str,
) -> None:
    """Post and audit an adjustment or a move. Raises RefusedError."""
    for entry in entries:
        owner = ledger.owners.get(entry.owner)
        if owner and owner.is_erased and not ledger.books.owed(owner.id, currency):
            raise RefusedError(
                f"ERR {owner.name} has left, and cannot be paid: enter their details again first"
            )

    booking.post_transaction(
        ledger, context, action, entries, currency=currency, decimals=decimals, key=key, reason=reason
    )

    audit_action = AuditAction.MONEY_ADJUST if action == JournalAction.ADJUST else AuditAction.MONEY_MOVE
    for entry in entries:
        details = {"amount": entry.signed_amount, "currency": currency, "id": key, "reason": reason}
        ledger.audit(context, audit_action, None, details, owner=entry.owner)


# --- What became of a payment


@_cashier(
    "MONEY CONFIRM payment [reason]",
    help="Marks a payment as paid; one that is returned or cancelled requires a reason",
)
def confirm(ledger: Ledger, context: Context, payment: KnownPayment, reason: Reason = "") -> Reply:
    return _confirm(ledger, context, payment, reason, context.at_ms)


@_admin(
    "MONEY SENT payment date [reason]",
    granted_with="money|confirm",
    help="Marks a payment as paid on a given day",
)
def confirm_on(
    ledger: Ledger, context: Context, payment: KnownPayment, noon: Noon, reason: Reason = ""
) -> Reply:
    date = payment_dates.date_on(noon, ledger.books.payouts[payment.payout], context)
    if payment.state == PaymentState.PAID:
        payment_dates.require_paid_on(noon, [payment.changed.date])
    elif payment.state == PaymentState.RETURNED and payment.was_paid:  # it would count twice in that year
        raise RefusedError(
            "ERR the payment was paid before it was returned, and keeps that date: give no date"
        )
    return _confirm(ledger, context, payment, reason, date)


def _confirm(ledger: Ledger, context: Context, payment: BookedPayment, reason: str, date: int) -> Reply:
    if payment.state == PaymentState.PAID:
        _keep_state(ledger, context, payment, reason)
        return OK
    if payment.state.is_owed_again:
        return _revive(ledger, context, payment, reason, date)

    if not payment.state.is_sent:  # an export has already required the approval
        approval.require_approval(ledger, context, ledger.books.payouts[payment.payout])
    reason = reason or "confirmed by hand"
    _settle(ledger, context, JournalAction.CONFIRM, payment, PaymentState.PAID, reason, date)
    return OK


def _keep_state(ledger: Ledger, context: Context, payment: BookedPayment, reason: str) -> None:
    """Record that a payment's state is right, if the bank has reported what only a user can settle."""
    book = ledger.books.payouts[payment.payout]
    if context.rules >= Rules.KEPT_STATES and book.is_questioned(payment, reason):
        booking.post_transaction(
            ledger, context, JournalAction.CONFIRM, payout=book.name, key=payment.id, reason=reason
        )


def _revive(ledger: Ledger, context: Context, payment: BookedPayment, reason: str, date: int) -> Reply:
    """Mark a payment as paid after all. Without the reason, a late retry could reverse a return."""
    if not reason:
        raise RefusedError(
            f"ERR payment {payment.id} is {payment.state}: give a reason if it was paid anyway"
        )
    booking.require_no_unfinished_payout(ledger)
    if context.rules >= Rules.TWO_PEOPLE and not payment.exports:
        approval.require_approval(ledger, context, ledger.books.payouts[payment.payout])

    _settle(ledger, context, JournalAction.REVIVE, payment, PaymentState.PAID, reason, date)
    return OK


@_cashier("MONEY RETURN payment reason", help="Marks a payment as returned, so its amount is owed again")
def return_payment(ledger: Ledger, context: Context, payment: KnownPayment, reason: Reason) -> Reply:
    if payment.state == PaymentState.CANCELLED:
        raise RefusedError(f"ERR payment {payment.id} is cancelled, so nothing can come back")
    if _repeats_refund(payment, reason):
        return OK

    if payment.overpaid:
        refund = payment.entry(JournalEntryKind.REFUNDED, debit=BookAccount.PAID, credit=BookAccount.OWED)
        post_changes(ledger, context, JournalAction.TAKE_BACK, payment.payout, [refund], reason=reason)
    elif not payment.state.is_owed_again:
        _settle(ledger, context, JournalAction.TAKE_BACK, payment, PaymentState.RETURNED, reason)
    else:
        _keep_state(ledger, context, payment, reason)
    return OK


@_admin(
    "MONEY REOPEN payment reason",
    granted_with="money|return",
    help="Puts back a payment that was marked as paid by mistake, so that it is pending again",
)
def reopen(ledger: Ledger, context: Context, payment: KnownPayment, reason: Reason) -> Reply:
    """Nothing becomes owed, so no other payout can pay the amount. A new file requires a new approval."""
    if payment.state.is_open:
        return OK
    if payment.state != PaymentState.PAID:
        raise RefusedError(
            f"ERR payment {payment.id} is {payment.state}: only a paid payment can be reopened"
        )
    if not TransferCount(payment.events()).is_only_marked:
        raise RefusedError(
            f"ERR the bank has debited payment {payment.id}, or it was returned or cancelled before: "
            "mark it as returned if the owner does not have the money"
        )

    name = payment.payout
    mark = payment.changed
    entry = payment.entry(JournalEntryKind.REOPENED, debit=BookAccount.PAID, credit=BookAccount.PENDING)
    booking.post_transaction(
        ledger, context, JournalAction.REOPEN, [entry], payout=name, date=mark.date, reason=reason
    )
    details = {"name": name, "amount": payment.amount, "currency": mark.currency, "reason": reason}
    ledger.audit(context, AuditAction.MONEY_REOPEN, None, details, owner=payment.owner)

    record = ledger.payout_records[name]
    if record.paid_at is not None:  # otherwise the owner has not been notified that it was paid
        booking.notify(ledger, context, payment, NoticeKind.REOPENED)
        if not ledger.books.payouts[name].states[PaymentState.PAID]:
            payouts.store_record(ledger, context, record, paid_at=None)
    return OK


def _repeats_refund(payment: BookedPayment, reason: str) -> bool:
    """Whether an overpayment was returned for this reason. A retry must not also return the payment."""
    for change in payment.history:
        is_same_return = change.action == JournalAction.TAKE_BACK and change.reason == reason
        if is_same_return and change.entry(0).kind == JournalEntryKind.REFUNDED:
            return True
    return False


def _settle(
    ledger: Ledger,
    context: Context,
    action: JournalAction,
    payment: BookedPayment,
    state: PaymentState,
    reason: str,
    date: int | None = None,
) -> None:
    entry = booking.state_entry(ledger, payment, state)
    post_changes(ledger, context, action, payment.payout, [entry], reason=reason, date=date)


def post_changes(
    ledger: Ledger,
    context: Context,
    action: JournalAction,
    payout: str,
    entries: Sequence[JournalEntry],
    *,
    reason: str,
    date: int | None = None,
    bank_booking: Booking | None = None,
) -> None:
    """Change the payments of one payout. The payout is paid once none is open and any is paid."""
    book = ledger.books.payouts[payout]
    for entry in entries:
        _notify_of_change(ledger, context, action, book, entry)
    booking.post_transaction(
        ledger, context, action, entries, payout=payout, date=date, reason=reason, booking=bank_booking
    )

    record = ledger.payout_records[payout]
    is_paid = book.states[PaymentState.PAID] > 0 and not book.has_open_payments
    if is_paid and record.paid_at is None and record.undone is None:
        payouts.mark_paid(ledger, context, record, context.at_ms)


def _notify_of_change(
    ledger: Ledger, context: Context, action: JournalAction, book: PayoutBook, entry: JournalEntry
) -> None:
    """Notify an owner of an entry that is about to be posted, unless the payout's own notice covers it."""
    payment = book.payments[entry.owner]
    becomes_returned = entry.kind == JournalEntryKind.RETURNED and payment.state != PaymentState.RETURNED
    becomes_paid = entry.kind == JournalEntryKind.PAID and payment.state != PaymentState.PAID
    is_paid_despite_undo = entry.kind == JournalEntryKind.PAID and book.undone is not None
    is_deducted = entry.kind == JournalEntryKind.OVERPAID or is_paid_despite_undo

    if becomes_returned:
        effect = _effect_of_return(ledger, context, action, payment)
        booking.notify(ledger, context, payment, NoticeKind.RETURNED, effect)
    elif is_deducted and context.rules >= Rules.SET_OFFS:
        booking.notify(ledger, context, payment, NoticeKind.SENT, BalanceEffect.DEDUCTED)
    elif becomes_paid and ledger.payout_records[book.name].paid_at is not None:
        booking.notify(ledger, context, payment, NoticeKind.SENT)


def _effect_of_return(
    ledger: Ledger, context: Context, action: JournalAction, payment: BookedPayment
) -> BalanceEffect:
    owed = ledger.books.owed(payment.owner, payment.changed.currency)
    if owed >= 0 or context.rules < Rules.SET_OFFS:
        return BalanceEffect.USUAL
    return BalanceEffect.SET_OFF if is_set_off(action, payment.state, owed) else BalanceEffect.IN_DEBT


# --- Export


@_cashier(
    "MONEY PREPARE name run page recipients",
    bulk=True,
    nested=False,
    help="Records up to 500 recipients for a payment file",
)
def prepare(
    ledger: Ledger, context: Context, book: LiveBook, run: RunId, raw_page: bytes, raw_recipients: bytes
) -> Reply:
    page = arguments.integer(raw_page, "page", low=0, high=len(book.payments))
    recipients = arguments.json(raw_recipients, list[Recipient], "recipients")
    if len(recipients) > ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give at most {ENTRIES_A_PAGE} recipients")
    if page in book.prepared.get(run, ()):
        return OK

    entries = []
    for recipient in recipients:
        payment = book.payments.get(recipient.owner)
        if payment is None or recipient != recipient_of(ledger, book, payment):
            raise _changed_error(book)
        entry = JournalEntry(
            kind=JournalEntryKind.PREPARED,
            owner=recipient.owner,
            debit=BookAccount.PENDING,
            credit=BookAccount.PENDING,
            amount=payment.amount,
            payment=payment.id,
            account=recipient.account,
            name=recipient.name,
            address=recipient.address,
        )
        entries.append(entry)

    booking.post_transaction(
        ledger, context, JournalAction.PREPARE, entries, payout=book.name, key=run, page=page
    )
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
    if payment.state == PaymentState.DUE:
        return True
    is_awaited = payment.state == PaymentState.EXPORTED or payment.changed.action == JournalAction.SETTLE
    return is_awaited and payment.account == account


@_cashier(
    "MONEY EXPORT name run pages earlier file",
    bulk=True,
    nested=False,
    help="Records a payment file of the prepared recipients; returns 0 if another run was faster",
)
def export(
    ledger: Ledger,
    context: Context,
    book: LiveBook,
    run: RunId,
    raw_pages: bytes,
    raw_earlier: bytes,
    raw_file: bytes,
) -> bool:
    """earlier: how many exports of the payout the client knows."""
    pages = arguments.integer(raw_pages, "pages", low=1, high=len(book.payments))
    earlier = arguments.integer(raw_earlier, "earlier", low=0)
    file = arguments.json(raw_file, PaymentFile, "file")
    if earlier != len(book.exports):  # this is a retry, or another run was faster
        return any(recorded.key == run for recorded, _ in book.exports)
    if len(book.exports) >= MAX_EXPORTS:
        raise RefusedError(f"ERR the payout has been exported {MAX_EXPORTS} times: use one of those files")

    transfers = _prepared_transfers(book, run, pages)
    approval.require_approval(ledger, context, book)
    _check_transfers(ledger, book, transfers)
    before_export(ledger, context, book, file)

    booking.post_transaction(ledger, context, JournalAction.EXPORT, payout=book.name, key=run, file=file)
    ledger.events.worked_on += len(transfers)
    details = {"name": book.name, "format": file.format, "payments": len(transfers)}
    ledger.audit(context, AuditAction.PAYOUT_EXPORT, None, details)
    if file.format == "sepa" and context.rules >= Rules.SHARED_SETTINGS:
        _remember_payer(ledger, context, file)
    return True


@_cashier(
    "MONEY REPEAT name run format",
    help="Records in the audit trail that a payment file was downloaded again",
)
def repeat(ledger: Ledger, context: Context, book: LiveBook, run: RunId, raw_format: bytes) -> Reply:
    """The books do not change."""
    format_name = arguments.lookup_key(raw_format)
    if not any(recorded.file and recorded.file.format == format_name for recorded, _ in book.exports):
        raise RefusedError("ERR the payout has no payment file in this format")

    details = {"name": book.name, "format": format_name, "id": run}
    for entry in ledger.audit_trail.entries[-_RETRY_ENTRIES:]:
        if entry.action == AuditAction.PAYOUT_REPEAT and msgspec.json.decode(entry.new) == details:
            return OK
    ledger.audit(context, AuditAction.PAYOUT_REPEAT, None, details)
    return OK


def _prepared_transfers(book: PayoutBook, run: str, pages: int) -> list[tuple[BookedPayment, str]]:
    """Return each payment that a run has prepared, with its account. Raises RefusedError."""
    prepared = book.prepared.get(run, {})
    if sorted(prepared) != list(range(pages)):
        raise RefusedError("ERR the run has not prepared these pages")

    transfers = []
    for page in range(pages):
        transfers += prepared[page].accounts
    return transfers


def _check_transfers(
    ledger: Ledger, book: PayoutBook, transfers: Sequence[tuple[BookedPayment, str]]
) -> None:
    """Raise RefusedError if a payment is in the file twice, or has changed since it was prepared."""
    owners = [payment.owner for payment, _account in transfers]
    if any(first >= second for first, second in pairwise(owners)):
        raise RefusedError("ERR the recipients must be sorted by owner, and name each owner once")
    if book.is_imported:
        return

    for payment, account in transfers:
        if account != ledger.owners[payment.owner].account or not _may_export(payment, account):
            raise _changed_error(book)


def _remember_payer(ledger: Ledger, context: Context, file: PaymentFile) -> None:
    """Unless an operator has set the paying account, the latest file's details are the shared ones."""
    settings = ledger.settings
    set_by_operator = set()
    for key, setting in settings.values.items():
        if setting.source != FROM_EXPORT and settings.get(key):
            set_by_operator.add(key)
    if PAYER_IBAN in set_by_operator:
        return

    with suppress(msgspec.MsgspecError):
        details = msgspec.json.decode(file.settings, type=dict[str, str | None])
        changes = {}
        for key in PAYER_KEYS:
            value = details.get(key.removeprefix("payouts."))
            if key not in set_by_operator and value != settings.get(key):
                changes[key] = msgspec.json.encode(value).decode()
        change_settings(ledger, context, changes, FROM_EXPORT)


def _changed_error(book: PayoutBook) -> RefusedError:
    return RefusedError(f"ERR a payment or an owner of payout '{book.name}' has changed: export it again")
