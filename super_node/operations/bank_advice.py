"""The advice for a bank's report that only the user can settle.

The books keep 256 bytes of a listed booking's text, so the sentences are short.
"""

from __future__ import annotations

from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal import Booking
from super_node.ledger.money.payment_states import PaymentState
from super_node.operations.bank_ids import BankIds
from super_node.runtime.wording import worded

FILE_ADVICE = "confirm or return its payments, with a reason"


def confirm_advice() -> str:
    """Return the advice to state that the owner has the money."""
    return worded("use `money confirm --reason`", page="mark it as paid, with a reason")


def keep_advice(payment: ListedPayment) -> str:
    """Return the advice to dismiss a report, because the payment's state is right."""
    command = "return" if payment.state == PaymentState.RETURNED else "confirm"
    return worded(f"repeat `money {command} --reason`", page="save its state again, with a reason")


def by_hand_advice(payment: ListedPayment, transfers: int) -> str:
    """Return what to do if the bank's reports lack a change by hand. transfers: how many more they have.

    A later statement usually has the booking that the change anticipates. So the advice depends on where the
    money is, and not on whether the bank's reports are right."""
    dismiss = f"to dismiss this, {keep_advice(payment)}"
    if transfers < 0:
        return (
            "was marked as paid, but the bank's reports end with its return or rejection: "
            f"if the owner does not have the money, {return_advice()}; {dismiss}"
        )

    if payment.state.is_owed_again:
        fix = confirm_advice()
    else:  # a further debit was marked as returned
        fix = worded("deduct it with `money adjust`", page="add a deduction")
    return (
        "was marked as returned, so a later statement should have the return. "
        f"Only if the money has not come back, {fix}; {dismiss}"
    )


def fee_advice(payment: ListedPayment, fee: int) -> str:
    """Return the steps that are left after a return of another amount. fee: what is not deducted yet."""
    if not fee:
        return f"if it has come back, {return_advice()}"

    amount = journal.as_decimal(fee, journal.decimals_of(payment.amount))
    deduct = worded(f"deduct {amount} with `money adjust`", page=f"add a deduction of {amount}")
    if payment.state == PaymentState.RETURNED:
        keep = keep_advice(payment)
        return f"it is already returned. If the owner bears the bank's fee, {deduct}; otherwise {keep}"
    return f"if the bank has kept a fee, {return_advice()} and {deduct}"


def late_rejection_advice() -> str:
    """Return what follows from the rejection of a debited payment."""
    return (
        "the money should come back. Read the statement that has the credit, or "
        f"{return_advice()} once the money is on the account. If the owner has the money, {confirm_advice()}"
    )


def duplicate_advice(*, has_plain_ids: bool) -> str:
    """Return what to do about a file or a payment that the bank has refused as a duplicate."""
    advice = (
        "the bank refused it as a duplicate, so this upload paid nobody. If it was uploaded before, the "
        "statement has its debit. If this was the first upload, "
    )
    if has_plain_ids:
        return advice + (
            f"another cluster may have the same ids: {return_advice()} for each payment, and pay what is owed"
        )
    reissue = worded("export it under a new file name with --reissue", page="reissue the file")
    return advice + f"ask the bank, and {reissue}"


def lost_advice(booking: Booking, ids: BankIds) -> str:
    """Return how to settle a booking of a payout that the books lack."""
    problem = f"the books lack the payout of {booking.subject}"
    if not journal.is_own(booking.subject, ids.scheme.seed):
        problem += ". If it is from another cluster on this account, ignore it. Otherwise"
    if booking.is_return:
        bonus = worded("credit it with `money adjust`", page="add a bonus")
        return f"{problem}: read the statement that has its debit. If the debit was deducted, {bonus}"
    deduct = worded("deduct the amount with `money adjust`", page="add a deduction of the amount")
    return (
        f"{problem}: {deduct}, unless the balance already reflects it. If that payout has been made again "
        "under the same name, read the statement again instead"
    )


def return_advice() -> str:
    """Return the advice to return a payment by hand."""
    return worded("use `money return`", page="mark it as returned")


def settle_advice() -> str:
    """Return the advice to decide a payment by hand."""
    return worded("use `money confirm` or `money return`", page="mark the payment as paid or returned")
