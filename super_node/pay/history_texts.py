"""The words for an owner's amounts and for what became of them (ledger/money/pay_history.py)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import assert_never

from super_node.ledger.money.journal import UNDO_OF, JournalEntry, exact
from super_node.ledger.money.journal_kinds import BookAccount, JournalEntryKind
from super_node.ledger.money.pay_history import Charge, Credit, Fate, Outcome, PayHistory, Posted
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import capitalized
from super_node.runtime.titles import payout_title

type DayFormat = Callable[[int], str]


def adjustment_title(transaction: Posted, entry: JournalEntry) -> str:
    """Name a bonus, a deduction, or the entry that undoes either."""
    is_credit = entry.credit == BookAccount.OWED
    if transaction.key.startswith(UNDO_OF):
        return f"Earlier {'deduction' if is_credit else 'bonus'} undone"
    return "Bonus" if is_credit else "Deduction"


def entry_title(transaction: Posted, entry: JournalEntry) -> str:
    """Name an adjustment, a move, or a balance that was taken over."""
    if entry.kind == JournalEntryKind.ADJUSTMENT:
        return f"{adjustment_title(transaction, entry)}: {transaction.reason}"
    if entry.kind == JournalEntryKind.MOVED:
        return f"Moved {'to' if entry.credit == BookAccount.OWED else 'from'} you: {transaction.reason}"
    if transaction.payout:
        return f"Balance taken over with payout {payout_title(transaction.payout)}"
    return f"Corrected: {transaction.reason}"


def paid_for(history: PayHistory, payment_id: str) -> str:
    """Name what a payment pays, as in "December 2026 and a bonus"; "" if it pays nothing that was owed."""
    names = list(dict.fromkeys(map(_credit_name, history.contents(payment_id))))
    if len(names) < 2:
        return "".join(names)
    return f"{', '.join(names[:-1])} and {names[-1]}"


def _credit_name(credit: Credit) -> str:
    match credit.entry.kind:
        case JournalEntryKind.EARNED:
            return payout_title(credit.transaction.payout)
        case JournalEntryKind.BACK_PAY:
            return "back pay"
        case JournalEntryKind.ADJUSTMENT if not credit.transaction.key.startswith(UNDO_OF):
            return "a bonus"
    return "an earlier balance"


def told(outcomes: Sequence[Outcome], day: DayFormat, *, of_return: bool = False) -> str:
    """Return what became of an amount, as a sentence. of_return: the reader knows of its return."""
    if len(outcomes) == 1:
        (outcome,) = outcomes
        returned = "returned, and " if outcome.was_returned and not of_return else ""
        return capitalized(f"{returned}{_story(outcome, day)}.")

    clauses = []
    for outcome in outcomes:
        verb = "is" if outcome.fate in (Fate.OWED, Fate.PENDING) or outcome.charge is None else "was"
        if outcome.was_returned and not of_return:
            verb = f"was returned, and {verb}"
        clauses.append(f"{display(outcome.amount, outcome.currency)} {verb} {_story(outcome, day)}")
    return f"Of this, {'; '.join(clauses)}." if clauses else ""


def _story(outcome: Outcome, day: DayFormat) -> str:
    charge = outcome.charge
    if charge is None:
        if outcome.fate == Fate.SET_OFF:
            return "no longer owed"
        return "owed again" if outcome.was_returned else "owed until a later payout"

    within = ""
    if charge.units != exact(outcome.amount):
        within = f", as part of a payment of {display(charge.entry.amount, outcome.currency)}"

    match outcome.fate:
        case Fate.PENDING:
            return f"{'pending again' if outcome.was_returned else 'pending'}{within}"
        case Fate.PAID if charge.entry.kind == JournalEntryKind.OVERPAID:
            return f"paid on {day(charge.date)}, when the bank sent an earlier payment once more"
        case Fate.PAID:
            return f"{'paid again' if outcome.was_returned else 'paid'} on {day(charge.date)}{within}"
        case Fate.SET_OFF | Fate.OWED:
            return _set_off(charge, day)
        case _:
            assert_never(outcome.fate)


def _set_off(charge: Charge, day: DayFormat) -> str:
    if charge.state:
        return "set off against an earlier payment that was more than the balance"
    if charge.entry.kind == JournalEntryKind.MOVED:
        return f"moved to another owner on {day(charge.date)}"
    if charge.entry.kind == JournalEntryKind.ADJUSTMENT:
        return f"set off against the deduction of {day(charge.date)}"
    return "set off against an earlier negative balance"
