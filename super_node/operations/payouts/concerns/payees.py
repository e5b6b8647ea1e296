"""Finds the concerns about the owners' accounts, balances and open requests."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from super_node.ledger.enrollment import requests
from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.doubts import EXPLANATIONS
from super_node.ledger.money.journal import exact, is_zero
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED, HoldReason
from super_node.operations.payouts.concern import Code, Concern, warning
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.exports import overdrawn
from super_node.operations.payouts.lookups import read_owners
from super_node.operations.payouts.money_list import some
from super_node.operations.payouts.old_books import read_balances, read_doubts, read_payments
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.requests import all_open_requests
from super_node.pay.compute import Result
from super_node.pay.money import display
from super_node.runtime.formatting import counted
from super_node.runtime.wording import moment_label, owner_label, service_label, worded

_MOST_ASKED = 200  # owners whose payments are read one by one; for more, all payments are read


def warnings(result: Result) -> Iterator[Concern]:
    """Yield the accounts that have changed lately, and the amounts that have no account to go to."""
    for each in result.payments:
        if each.account_changed_at and not is_zero(each.amount):
            yield _changed(each.owner, each.name, each.account, each.account_changed_at)
    waits = worded("the money is carried", page="the money stays owed")
    held = [each.owner for each in result.payments if each.held == HoldReason.NO_ACCOUNT]
    if unowned := [each.removeprefix(UNOWNED) for each in held if each.startswith(UNOWNED)]:
        text = f"{counted(len(unowned), 'service')} without an owner; {waits}: "
        yield warning(Code.NO_OWNER, text + some(unowned, service_label))
    if owners := [each for each in held if not each.startswith(UNOWNED)]:
        text = f"{counted(len(owners), 'owner')} without an account; {waits}: "
        yield warning(Code.NO_ACCOUNT, text + some(owners, owner_label), owners)


def _changed(owner: str, name: str, account: str, at_ms: int) -> Concern:
    text = f"the account of {name} changed on {moment_label(at_ms)}: confirm {account} with the owner"
    return warning(Code.CHANGED_ACCOUNT, text, [owner])


def due_payments(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield what has happened to a complete payout's payments that are still due."""
    rows = {each.owner: each for each in payout.result.payments}
    due = [each for each in payout.payments if each.state == PaymentState.DUE]
    for each in due:
        if each.account != rows[each.owner].account:
            text = (
                f"the account of {rows[each.owner].name} has changed since the payout was made: confirm "
                f"{each.account or 'a new account'} with the owner"
            )
            if (former := rows[each.owner].account).startswith(OTHER):
                text += f". If you have already paid {former}, enter it again until the payment is confirmed"
            yield warning(Code.REPLACED_ACCOUNT, text, [each.owner])
    if due and payout.recorded and payout.recorded.paid_at:
        named = [f"{rows[it.owner].name} {display(it.amount, it.currency)} ({it.id})" for it in due]
        state = worded("in no payment file, and so still due", page="not downloaded, and so still pending")
        text = f"{state}: {some(named)}. If you have paid one by hand, " + worded(
            "run `money confirm PAYMENT`; to pay it with a later payout, run `money return PAYMENT "
            "--reason TEXT`",
            page="mark it as paid; to pay it with a later payout, mark it as returned",
        )
        yield warning(Code.STILL_DUE, text, (each.owner for each in due))


def reopened_payments(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the open payments that were marked as paid before."""
    for each in payout.payments:
        if each.action == JournalAction.REOPEN:
            amount = display(each.amount, each.currency)
            text = (
                f"check that {owner_label(each.owner)} has not received {amount}, which {each.user} put back "
                f"from paid to pending on {moment_label(each.at)}: {each.reason}"
            )
            yield Concern(Code.REOPENED, text, [each.owner])


def former_accounts(scope: Scope) -> Iterator[Concern]:
    """Yield the due payments of an imported payout whose owners have replaced the account that it keeps."""
    books = scope.payout.books
    for owner in read_owners(scope.cluster) if books and books.is_imported else ():
        if (kept := scope.unsent.get(owner.id)) and kept != owner.account:
            text = (
                f"this payout keeps {kept}, the former account of {owner.name}: if the payment is not sent "
                "yet, return it, and pay what is owed"
            )
            yield Concern(Code.REPLACED_ACCOUNT, text, [owner.id])


def forgotten_payments(scope: Scope) -> Iterator[Concern]:
    """Yield the earlier payouts' payments that were never sent. No later payout includes them."""
    due: dict[str, list[str]] = {each.name: [] for each in scope.earlier}
    for each in read_payments(scope.cluster, "OPEN") if due else ():
        is_relevant = scope.payout.period.name or each.owner in scope.owners
        if each.state == PaymentState.DUE and each.payout in due and is_relevant:
            due[each.payout].append(each.owner)
    for name, owners in due.items():
        if owners:
            state = worded("due to", page="pending for")
            text = f"payout {name} is still {state} {some(owners, owner_label)}: send or confirm it there"
            yield Concern(Code.FORGOTTEN, text, owners)


def unproven_accounts(scope: Scope) -> Iterator[Concern]:
    """Yield the accounts that were never paid, or whose latest payment came back."""
    latest = _latest_transfers(scope)
    new = []
    for row in scope.payout.result.payments:
        if payment := latest.get(row.owner):
            if payment.state == PaymentState.RETURNED:
                text = "the last payment came back, but the account is still the same"
                yield Concern(Code.FAILED_ACCOUNT, f"{text}: {row.name} ({payment.reason})", [row.owner])
        elif scope.unsent.get(row.owner) == row.account and not row.account_changed_at:
            new.append(row)  # any other row has a warning already
    owners = {each.id: each for each in read_owners(scope.cluster)} if new else {}
    for row in new:
        owner = owners.get(row.owner)
        if owner and owner.account == row.account and owner.account_changed_at:
            yield _changed(row.owner, row.name, row.account, owner.account_changed_at)
        elif scope.sent:
            text = f"the account of {row.name} has never been paid: confirm {row.account} with the owner"
            yield Concern(Code.NEW_ACCOUNT, text, [row.owner])
    if new and not scope.sent:
        text = f"no earlier payout was sent, so check {counted(len(new), 'account')} for the first time"
        yield Concern(Code.NEW_ACCOUNT, text, [row.owner for row in new])


def _latest_transfers(scope: Scope) -> dict[str, ListedPayment]:
    """Return, by owner, the latest payment that was sent to the account that this payout pays.

    The previous payout has nearly all of them, so the cost seldom grows with the age of the books."""

    def transfers(payments: Iterable[ListedPayment]) -> dict[str, ListedPayment]:
        sent = filter(_was_sent, payments)
        return {each.owner: each for each in sent if scope.unsent.get(each.owner) == each.account}

    if not scope.unsent:
        return {}
    found: dict[str, ListedPayment] = {}
    for payout in scope.earlier if scope.sent else ():  # `sent` may lack a payout that has come back whole
        found = transfers(read_payments(scope.cluster, "PAYOUT", payout.name)) | found
        if payout is scope.previous:
            break
    missing = scope.unsent.keys() - found.keys()
    if len(missing) > _MOST_ASKED or not scope.sent:
        return transfers(read_payments(scope.cluster))
    for owner in missing:
        found |= transfers(read_payments(scope.cluster, "OWNER", owner))
    return found


def _was_sent(payment: ListedPayment) -> bool:
    """A payment that was set off, or returned by hand before it got into its file, was only held back."""
    if payment.state == PaymentState.RETURNED:
        if payment.was_paid or payment.action != JournalAction.TAKE_BACK:
            return True
        return not payment.is_set_off and (payment.file is not None or payment.account.startswith(OTHER))
    return payment.state in (PaymentState.EXPORTED, PaymentState.PAID)


def negative_balances(scope: Scope) -> Iterator[Concern]:
    """Yield the debts that the payout does not withhold."""
    balances = read_balances(scope.cluster, "OWED")
    for concern in overdrawn(balances, scope.payout, scope.unsent):
        yield concern._replace(is_warning=False)
    currency = scope.payout.plan.currency
    for each in balances:
        if each.currency != currency and exact(each.owed) < 0 and each.owner in scope.unsent:
            text = (
                f"the balance of {owner_label(each.owner)} is {display(each.owed, each.currency)}, which a "
                f"payout in {currency} does not withhold: to convert it, enter a bonus in {each.currency} "
                f"and a deduction in {currency}"
            )
            yield Concern(Code.DEBT, text, [each.owner])


def open_requests(scope: Scope) -> Iterator[Concern]:
    """Yield the undecided requests, except for those that can affect only later periods."""
    until = scope.payout.period.until
    for each in all_open_requests(scope.cluster):
        if each.kind == requests.RequestKind.ACCOUNT and each.owner in scope.owners:
            code = Code.PROPOSED_ACCOUNT
            text = f"a new account, {each.value}, was proposed by {each.owner_name}, but is not accepted yet"
        elif each.kind == requests.RequestKind.DISPUTE and each.begins_at < until:
            code = Code.DISPUTE
            text = (
                f"an open dispute of {each.owner_name} is about {each.name}, {moment_label(each.begins_at)} "
                f"to {moment_label(each.until)}; if it is accepted after the payout, it gives back pay"
            )
        elif each.kind == requests.RequestKind.URL and each.at < until:
            code = Code.PROPOSED_URL
            text = f"a new URL for {each.name} was proposed by {each.owner_name}, but is not accepted yet"
        else:
            continue
        if each.note:
            text += f". The owner's note: {each.note}"
        yield Concern(code, text, [each.owner])


def restored_books(scope: Scope) -> Iterator[Concern]:
    """Name the owners whose books a restore could not establish, and who have had no payment since."""
    payout = [scope.payout.name] if scope.payout.books else []
    for kind, doubted in read_doubts(scope.cluster, *payout):
        if owners := [each for each in doubted if each in scope.owners]:
            text = f"a restore could not establish the books of {some(owners, owner_label)}, because "
            yield Concern(Code.RESTORED, text + EXPLANATIONS[kind], owners)
