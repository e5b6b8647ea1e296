"""Finds the accounts from which the last payment came back. A file pays them only if a user confirms it.

Accounts are compared in lower case, because PayPal and Ethereum ignore the case of an address.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import Payment
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.exports import Draft
from super_node.runtime.asking import NoPermissionError
from super_node.runtime.wording import abridged, worded

_FAILED = "several payments came back or were refused, but their accounts are still the same"


def of_unsent(scope: Scope) -> Iterator[Concern]:
    """Yield the failed accounts of the payments that are in no file yet."""
    return _failed_accounts(scope, scope.unsent)


def of_draft(scope: Scope, draft: Draft) -> Iterator[Concern]:
    """Yield the failed accounts in drafted files. For a copy, only what is new since its export counts."""
    books = draft.payout.books
    assert books is not None

    new_formats = {file.format for file in draft.unrecorded}
    exported_at = {export.file.format: export.serial for export in books.exports if export.file}
    for format_name, transfers in draft.files.transfers.items():
        accounts = {transfer.owner: transfer.account for transfer in transfers}
        if books.is_imported and not draft.request.reissue:  # its first file is not recorded
            accounts = _returned_since(scope, books.opened.serial, accounts)
        elif transfers and format_name not in new_formats:
            accounts = _returned_since(scope, exported_at[format_name], accounts)
        yield from _failed_accounts(scope, accounts)


def _returned_since(scope: Scope, serial: int, accounts: Mapping[str, str]) -> dict[str, str]:
    """Return the accounts whose last payment is an earlier payout's, and came back after a transaction."""
    earlier = {payout.name for payout in scope.in_any_currency}
    returned = [payment for payment in _returned(scope, accounts.values()) if payment.payout in earlier]
    if not returned:
        return {}

    serials = _serials_of_returns(scope, serial)
    latest = _latest_payments(scope, {payment.account.lower() for payment in returned})
    came_back = {payment.id for payment in returned if payment.id in serials}
    failed = {account for account, payment in latest.items() if payment.id in came_back}
    return {owner: account for owner, account in accounts.items() if account.lower() in failed}


def _failed_accounts(scope: Scope, accounts: Mapping[str, str]) -> Iterator[Concern]:
    """accounts: by owner. An account has failed for all its owners, whichever of them it was sent for."""
    if not accounts:
        return
    returned = _returned(scope, accounts.values())
    latest = _latest_payments(scope, {payment.account.lower() for payment in returned})
    refused = _refused_lately(scope, returned, latest)

    payees: dict[str, list[Payment]] = {}
    for row in scope.payout.result.payments:
        if row.owner in accounts:
            payees.setdefault(accounts[row.owner].lower(), []).append(row)

    for account, rows in payees.items():
        payment = latest.get(account)
        if payment and payment.state == PaymentState.RETURNED:
            yield _concern("the last payment came back", rows, f" ({payment.reason})")
        elif account in refused:
            yield _concern("the bank has refused an earlier payment", rows)


def _concern(event: str, rows: Sequence[Payment], reason: str = "") -> Concern:
    owners = [row.owner for row in rows]
    text = f"{event}, but the account is still the same: {abridged([row.name for row in rows])}{reason}"
    owner = owners[0] if len(owners) == 1 else "OWNER"
    text += worded(f". `money account {owner} ACCOUNT` changes it", page="")
    return Concern(ConcernCode.FAILED_ACCOUNT, text, owners, summary=_FAILED)


def _returned(scope: Scope, accounts: Iterable[str]) -> list[ListedPayment]:
    """Return all payments that have ever come back from these accounts."""
    payments = scope.client.money.all_payments(only_returned=True)
    wanted = {account.lower() for account in accounts}
    return [payment for payment in payments if payment.account.lower() in wanted and was_sent(payment)]


def _latest_payments(scope: Scope, accounts: set[str]) -> dict[str, ListedPayment]:
    """Return the latest payment that was sent to each account. The previous payout has nearly all of them."""
    latest: dict[str, ListedPayment] = {}
    if not accounts:
        return latest

    for payout in scope.client.reward.all_payouts():
        if not (payout.totals and scope.books_of(payout.name)):
            continue
        missing = accounts - latest.keys()
        for payment in scope.payments_of(payout.name):
            is_under_review = payout.name == scope.payout.name and payment.state.is_open
            account = payment.account.lower()
            if account not in missing or is_under_review or not was_sent(payment):
                continue
            if account not in latest or payment.state == PaymentState.RETURNED:
                latest[account] = payment
        if len(latest) == len(accounts):
            break
    return latest


def _refused_lately(
    scope: Scope, returned: Collection[ListedPayment], latest: Mapping[str, ListedPayment]
) -> set[str]:
    """Return the accounts with a late rejection, or with a return after their latest payment was made."""
    refused = set()
    with suppress(NoPermissionError):  # the lookup of the bank's bookings reports that
        refused = {payment.account.lower() for payment in scope.client.money.all_rejections()}

        made_at = {}
        for account, payment in latest.items():
            books = scope.books_of(payment.payout)
            if books and payment.state != PaymentState.RETURNED:
                made_at[account] = books.opened.serial

        serials = _serials_of_returns(scope, min(made_at.values())) if made_at else {}
        for payment in returned:
            account = payment.account.lower()
            if account in made_at and serials.get(payment.id, 0) > made_at[account]:
                refused.add(account)
    return refused


def _serials_of_returns(scope: Scope, after: int) -> dict[str, int]:
    """Return, by payment, the transaction that has made its amount owed again."""
    serials = {}
    for transaction in scope.transactions(after):
        for entry in transaction.entries:
            if entry.kind == JournalEntryKind.RETURNED and entry.owed_units > 0:
                serials[entry.payment] = transaction.serial
    return serials


def was_sent(payment: ListedPayment) -> bool:
    """Whether a payment was sent, even if it came back."""
    if payment.state != PaymentState.RETURNED:
        return payment.state.is_sent
    if payment.was_paid or payment.action != JournalAction.TAKE_BACK:
        return True

    # A payment that was set off, or returned by hand before it got into its file, was only held back.
    if payment.is_set_off:
        return False
    return payment.file is not None or payment.account.startswith(OTHER)
