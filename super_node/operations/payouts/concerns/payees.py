"""Finds the concerns about the owners' accounts, balances and open requests."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.ledger.enrollment.requests import RequestKind
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.doubts import EXPLANATIONS
from super_node.ledger.money.journal import exact, is_zero, sum_of
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED, HoldReason
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts import token_accounts
from super_node.operations.payouts.concern import Concern, ConcernCode, warning
from super_node.operations.payouts.concerns.returns import was_sent
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.exports import overdrawn
from super_node.operations.payouts.payment_files import FORMATS, can_express, format_of
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.requests import all_open_requests
from super_node.pay.compute import PayoutResult
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import counted
from super_node.runtime.wording import (
    abridged,
    moment_label,
    owner_label,
    payout_label,
    service_label,
    user_label,
    worded,
)

_MAX_ASKED = 200  # owners whose payments are read one by one; for more, all payments are read

# A sheet of owners, or a reply of the bank, causes these for many owners at once.
_CHANGED = "several accounts have changed: confirm each with its owner"
_REPLACED = "several accounts have changed since the payout was made: confirm each with its owner"
_OUTDATED = "several accounts were replaced after the export: do not upload a file that has the former ones"
_NEW = "several accounts have never been paid: confirm each with its owner"
_KEPT = "this payout keeps the former accounts of several owners"
_NOT_WITHHELD = (
    "several owners have a negative balance in another currency, which this payout does not withhold"
)


def warnings(result: PayoutResult, redirected: Mapping[str, ListedPayment]) -> Iterator[Concern]:
    """Yield the accounts that have changed lately, and the amounts that have no account to go to.

    redirected: see PeriodPayout."""
    services = []
    owners = []
    for payment in result.payments:
        transfer = redirected.get(payment.owner)
        if transfer is None:
            if payment.account_changed_at and not is_zero(payment.amount):
                yield _changed(payment.owner, payment.name, payment.account, payment.account_changed_at)
        elif transfer.state != PaymentState.DUE:  # `due_payments` warns about the others
            text = _replaced(payment.name, transfer)
            is_warning = bool(payment.account_changed_at)  # see Concern
            yield Concern(ConcernCode.CHANGED_ACCOUNT, text, [payment.owner], is_warning, summary=_REPLACED)
        if payment.held != HoldReason.NO_ACCOUNT:
            continue
        if payment.owner.startswith(UNOWNED):
            services.append(payment.owner.removeprefix(UNOWNED))
        else:
            owners.append(payment.owner)

    effect = worded("the money is carried", page="the money stays owed")
    if services:
        text = f"{counted(len(services), 'service')} without an owner; {effect}: "
        yield warning(ConcernCode.NO_OWNER, text + abridged(services, service_label))
    if owners:
        text = f"{counted(len(owners), 'owner')} without an account; {effect}: "
        yield warning(ConcernCode.NO_ACCOUNT, text + abridged(owners, owner_label), owners)


def _changed(owner: str, name: str, account: str, at_ms: int) -> Concern:
    text = f"the account of {name} changed on {moment_label(at_ms)}: confirm {account} with the owner"
    return warning(ConcernCode.CHANGED_ACCOUNT, text, [owner], summary=_CHANGED)


def _replaced(name: str, payment: ListedPayment) -> str:
    account = payment.account or "a new account"
    return f"the account of {name} has changed since the payout was made: confirm {account} with the owner"


def due_payments(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield what has happened to a complete payout's payments that are still due."""
    rows = {row.owner: row for row in payout.result.payments}
    for payment in payout.redirected.values():
        if payment.state != PaymentState.DUE:
            continue
        row = rows[payment.owner]
        text = _replaced(row.name, payment)
        if row.account.startswith(OTHER):
            text += f". If you have already paid {row.account}, enter it again until the payment is confirmed"
        yield warning(ConcernCode.REPLACED_ACCOUNT, text, [payment.owner], summary=_REPLACED)

    due = [payment for payment in payout.payments if payment.state == PaymentState.DUE]
    if due and payout.recorded and payout.recorded.paid_at:
        named = [
            f"{rows[payment.owner].name} {display(payment.amount, payment.currency)} ({payment.id})"
            for payment in due
        ]
        state = worded("in no payment file, and so still due", page="not downloaded, and so still pending")
        fix = worded(
            "run `money confirm PAYMENT`; to pay it with a later payout, run `money return PAYMENT "
            "--reason TEXT`",
            page="mark it as paid; to pay it with a later payout, mark it as returned",
        )
        text = f"{state}: {abridged(named)}. {_how_to_export(payout, due)}If you have paid one by hand, {fix}"
        yield warning(ConcernCode.STILL_DUE, text, [payment.owner for payment in due])


def _how_to_export(payout: PeriodPayout, due: Iterable[ListedPayment]) -> str:
    """Return a sentence about the files that can still take some of these payments, if there are any."""
    exports = payout.books.exports if payout.books else []
    exported = {export.file.format for export in exports if export.file}
    needed = {format_of(payment.account) for payment in due} - exported

    usable = [name for name in FORMATS if can_express(name, payout.plan.currency, payout.plan.decimals)]
    options = [f"--{name} FILE" for name in usable if name in needed]
    if not options:
        return ""
    return worded(
        f"To send them, run `payout NAME {' '.join(options)}`. ", page="To send them, download their file. "
    )


def outdated_files(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the unconfirmed payments whose accounts were replaced after the export."""
    for payment in payout.payments:
        if payment.state == PaymentState.EXPORTED and payment.recipient is None:
            text = (
                f"the account of {owner_label(payment.owner)} was replaced after the export, but the file "
                f"pays {payment.account}. If the bank has not executed that file, do not upload it: "
            )
            text += worded(
                f"run `money return {payment.id} --reason TEXT`, and export again with --reissue",
                page="mark this payment as returned, and download a new file",
            )
            yield Concern(ConcernCode.REPLACED_ACCOUNT, text, [payment.owner], summary=_OUTDATED)


def token_contracts(scope: Scope) -> Iterator[Concern]:
    """Yield the unsent payments that no file takes, because their accounts are a token's contract."""
    books = scope.payout.books
    contracts = token_accounts.contracts_among(scope.cluster, scope.unsent.values(), books)
    for owner, account in scope.unsent.items():
        if account in contracts:
            yield token_accounts.left_out(owner, account)


def reopened_payments(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the open payments that were marked as paid before."""
    for payment in payout.payments:
        if payment.action == JournalAction.REOPEN:
            amount = display(payment.amount, payment.currency)
            user = user_label(payment.user)
            text = (
                f"check that {owner_label(payment.owner)} has not received {amount}, which {user} "
                f"changed from paid to pending on {moment_label(payment.at)}: {payment.reason}"
            )
            summary = (
                f"check that the owners have not received the payments that {user} changed from paid "
                f"to pending: {payment.reason}"
            )
            yield Concern(ConcernCode.REOPENED, text, [payment.owner], amount=payment.amount, summary=summary)


def former_accounts(scope: Scope) -> Iterator[Concern]:
    """Yield the due payments of an imported payout whose owners have replaced the account that it keeps."""
    books = scope.payout.books
    if books is None or not books.is_imported:
        return

    for owner in scope.client.owner.list_all():
        kept = scope.unsent.get(owner.id)
        if kept and kept != owner.account:
            text = (
                f"this payout keeps {kept}, the former account of {owner.name}: if the payment is not sent "
                "yet, return it, and pay what is owed"
            )
            yield Concern(ConcernCode.REPLACED_ACCOUNT, text, [owner.id], summary=_KEPT)


def forgotten_payments(scope: Scope) -> Iterator[Concern]:
    """Yield the earlier payouts' payments that were never sent. No later payout includes them."""
    wholly_sent = [payout for payout, books in scope.sent if not books.states[PaymentState.DUE]]
    if len(wholly_sent) == len(scope.earlier):
        return

    due: dict[str, list[ListedPayment]] = {payout.name: [] for payout in scope.earlier}
    for payment in scope.client.money.all_payments(only_open=True):
        if payment.state == PaymentState.DUE and payment.payout in due and scope.covers(payment.owner):
            due[payment.payout].append(payment)

    for name, payments in due.items():
        if owners := [payment.owner for payment in payments]:
            state = worded("due to", page="pending for")
            names = abridged(owners, owner_label)
            text = f"{payout_label(name)} is still {state} {names}: send or confirm it there"
            yield Concern(
                ConcernCode.FORGOTTEN, text, owners, amount=sum_of([payment.amount for payment in payments])
            )


def unproven_accounts(scope: Scope) -> Iterator[Concern]:
    """Yield the accounts that were never paid."""
    latest = _latest_transfers(scope)
    new = []
    for row in scope.payout.result.payments:
        is_unproven = row.owner not in latest and scope.unsent.get(row.owner) == row.account
        if is_unproven and not row.account_changed_at:  # a changed account has a warning already
            new.append(row)
    if not new:
        return

    owners = {owner.id: owner for owner in scope.client.owner.list_all()}
    for row in new:
        owner = owners.get(row.owner)
        if owner and owner.account == row.account and owner.account_changed_at:
            yield _changed(row.owner, row.name, row.account, owner.account_changed_at)
        elif scope.sent:
            text = f"the account of {row.name} has never been paid: confirm {row.account} with the owner"
            yield Concern(ConcernCode.NEW_ACCOUNT, text, [row.owner], summary=_NEW)

    if not scope.sent:
        text = f"no earlier payout was sent, so check {counted(len(new), 'account')} for the first time"
        yield Concern(ConcernCode.NEW_ACCOUNT, text, [row.owner for row in new])


def _latest_transfers(scope: Scope) -> dict[str, ListedPayment]:
    """Return, by owner, the latest payment that was sent to the account that this payout pays.

    The previous payout has nearly all of them, so the cost seldom grows with the age of the books."""
    money = scope.client.money
    if not scope.unsent:
        return {}
    if not scope.sent:
        return _to_same_account(scope, money.all_payments())

    latest: dict[str, ListedPayment] = {}
    for payout in scope.earlier:  # `sent` may lack a payout that has come back whole
        older = _to_same_account(scope, scope.payments_of(payout.name))
        latest = older | latest
        if payout is scope.previous:
            break

    missing = scope.unsent.keys() - latest.keys()
    if len(missing) > _MAX_ASKED:
        missing -= {row.owner for row in scope.payout.result.payments if row.account_changed_at}
    if len(missing) > _MAX_ASKED:
        return _to_same_account(scope, money.all_payments())
    for owner in missing:
        latest |= _to_same_account(scope, money.all_payments(owner=owner))
    return latest


def _to_same_account(scope: Scope, payments: Iterable[ListedPayment]) -> dict[str, ListedPayment]:
    """Return, by owner, the last of these payments that was sent to the account that this payout pays."""
    by_owner = {}
    for payment in payments:
        if scope.unsent.get(payment.owner) == payment.account and was_sent(payment):
            by_owner[payment.owner] = payment
    return by_owner


def negative_balances(scope: Scope) -> Iterator[Concern]:
    """Yield the debts that the payout does not withhold."""
    balances = scope.client.money.all_balances(owed=True)
    if concern := overdrawn(balances, scope.payout, scope.unsent):
        yield concern

    exported = {payment.owner for payment in scope.payout.payments if payment.state == PaymentState.EXPORTED}
    for owner in sorted(exported & {balance.owner for balance in balances if exact(balance.owed) < 0}):
        if surplus := PayHistories(scope.cluster).surplus_warnings(owner).get(scope.payout.name):
            yield Concern(ConcernCode.OVERDRAWN, surplus, [owner])

    currency = scope.payout.plan.currency
    for balance in balances:
        if balance.currency != currency and exact(balance.owed) < 0 and balance.owner in scope.unsent:
            text = (
                f"the balance of {owner_label(balance.owner)} is {display(balance.owed, balance.currency)}, "
                f"which a payout in {currency} does not withhold: to convert it, enter a bonus in "
                f"{balance.currency} and a deduction in {currency}"
            )
            yield Concern(ConcernCode.DEBT, text, [balance.owner], summary=_NOT_WITHHELD)


def open_requests(scope: Scope) -> Iterator[Concern]:
    """Yield the undecided requests, except for those that can affect only later periods."""
    until = scope.payout.period.until
    for request in all_open_requests(scope.cluster):
        owner = request.owner_name
        if request.kind == RequestKind.ACCOUNT and request.owner in scope.owners:
            code = ConcernCode.PROPOSED_ACCOUNT
            text = f"a new account, {request.value}, was proposed by {owner}, but is not accepted yet"
        elif request.kind == RequestKind.DISPUTE and request.begins_at < until:
            code = ConcernCode.DISPUTE
            text = (
                f"an open dispute of {owner} is about {request.name}, {moment_label(request.begins_at)} "
                f"to {moment_label(request.until)}"
            )
            if request.downtime:
                text += "; if it is accepted after the payout, it gives back pay"
        elif request.kind == RequestKind.URL and request.at < until:
            code = ConcernCode.PROPOSED_URL
            text = f"a new URL for {request.name} was proposed by {owner}, but is not accepted yet"
        else:
            continue

        if request.note:
            text += f". The owner's note: {request.note}"
        yield Concern(code, text, [request.owner])


def restored_books(scope: Scope) -> Iterator[Concern]:
    """Name the owners whose books a restore could not establish, and who have had no payment since."""
    payout = scope.payout.name if scope.payout.books else None
    for kind, doubted in scope.client.money.all_doubts(payout):
        if owners := [owner for owner in doubted if owner in scope.owners]:
            text = f"a restore could not establish the books of {abridged(owners, owner_label)}, because "
            yield Concern(ConcernCode.RESTORED, text + EXPLANATIONS[kind], owners)
