"""The states of a payment, and what each state means.

To add a state, add a member to PaymentState. mypy then requires its case in `_meaning_of`. Other modules ask
a state's properties instead of listing states.
"""

from __future__ import annotations

from typing import NamedTuple, assert_never

from super_node.ledger.field_types import OpenEnum
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind


class PaymentState(OpenEnum):
    """What has become of a payment. MONEY PAYOUT lists the states in this order.

    For a state that only a newer node knows, each `is_…` property is false."""

    DUE = "due"
    EXPORTED = "exported"
    PAID = "paid"
    RETURNED = "returned"
    CANCELLED = "cancelled"

    @property
    def account(self) -> BookAccount:
        """The owner's account that holds the payment's amount."""
        return _MEANINGS[self].account

    @property
    def entry_kind(self) -> JournalEntryKind:
        """The kind of the entry that leads to this state."""
        return _MEANINGS[self].entry_kind

    @property
    def is_open(self) -> bool:
        """Whether the payment is still expected to be paid."""
        return self in OPEN_STATES

    @property
    def is_owed_again(self) -> bool:
        """Whether the amount is back in the owner's balance, for a later payout."""
        return self in OWED_AGAIN_STATES

    @property
    def is_sent(self) -> bool:
        """Whether the money has reached the owner, or may be on its way."""
        return self in _MEANINGS and _MEANINGS[self].is_sent


def is_set_off(action: JournalAction, state: PaymentState, owed: int) -> bool:
    """Whether a return in this state and at this balance holds a payment back to repay a debt, and so is no
    failure."""
    return action == JournalAction.TAKE_BACK and state.is_open and owed < 0


class _StateMeaning(NamedTuple):
    entry_kind: JournalEntryKind
    account: BookAccount
    is_sent: bool


def _meaning_of(state: PaymentState) -> _StateMeaning:
    match state:
        case PaymentState.DUE:
            return _StateMeaning(JournalEntryKind.DUE, BookAccount.PENDING, is_sent=False)
        case PaymentState.EXPORTED:
            return _StateMeaning(JournalEntryKind.EXPORTED, BookAccount.PENDING, is_sent=True)
        case PaymentState.PAID:
            return _StateMeaning(JournalEntryKind.PAID, BookAccount.PAID, is_sent=True)
        case PaymentState.RETURNED:
            return _StateMeaning(JournalEntryKind.RETURNED, BookAccount.OWED, is_sent=False)
        case PaymentState.CANCELLED:
            return _StateMeaning(JournalEntryKind.CANCELLED, BookAccount.OWED, is_sent=False)
        case _:
            assert_never(state)


_MEANINGS = {state: _meaning_of(state) for state in PaymentState}

OPEN_STATES = tuple(state for state in PaymentState if state.account == BookAccount.PENDING)
OWED_AGAIN_STATES = tuple(state for state in PaymentState if state.account == BookAccount.OWED)
STATE_AFTER_ENTRY = {state.entry_kind: state for state in PaymentState}
