"""Decides what became of each amount that an owner was credited. Pages, statements and tasks render this.

The journal moves amounts into and out of one balance, and does not link them. This module replays an owner's
entries and makes the links, so they exist for the books of every release:

- A *credit* is an amount that the owner has earned: a period's pay, back pay, a bonus, or a moved balance.
- A *charge* takes money out of the balance: a payment, a further debit of it, a deduction, or a move.
- A *part* of a credit is either owed, or settled by one charge. A charge that finds too little in the balance
  takes the rest from the next credits.

A returned payment releases its parts, and they remember it. So the owed parts add up to a positive balance,
and what the charges still lack adds up to a negative balance. Amounts are in the units of journal.exact.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Sequence
from enum import IntEnum, auto
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal import JournalEntry, Transaction, as_decimal, undo_key
from super_node.ledger.money.journal_kinds import JournalEntryKind
from super_node.ledger.money.payment_states import STATE_AFTER_ENTRY, PaymentState, is_set_off

type Posted = Transaction | ListedTransaction


class Fate(IntEnum):
    """What became of a part. The fate of several parts is the first that any of them has."""

    OWED = auto()
    PENDING = auto()
    PAID = auto()
    SET_OFF = auto()  # against a deduction or a move, or against a payment that was made before its return


class Credit(Struct, eq=False):
    """An amount that an owner has earned. The transaction has its payout, its date and its reason."""

    transaction: Posted
    entry: JournalEntry
    parts: list[Part] = []


class Charge(Struct, eq=False):
    """What takes money out of a balance. lacking: how much of it no credit has covered yet.

    state, date: of a payment; the date is that of the state. is_set_off: as for BookedPayment."""

    transaction: Posted
    entry: JournalEntry
    lacking: int
    date: int
    state: PaymentState | None = None
    is_set_off: bool = False
    parts: dict[Part, None] = {}  # an ordered set

    @property
    def units(self) -> int:
        """Its whole amount."""
        return -self.entry.owed_units


class Part(Struct, eq=False):
    """A part of a credit. charge: None while it is owed. returns: the payments from which it came back."""

    credit: Credit
    units: int
    charge: Charge | None = None
    returns: tuple[Charge, ...] = ()


class Outcome(NamedTuple):
    """What became of the parts that have the same story. was_returned: a payment of them has failed."""

    amount: str
    currency: str
    fate: Fate
    charge: Charge | None
    was_returned: bool


class PayHistory:
    """One owner's credits and charges in all currencies, oldest first, without those that were undone."""

    def __init__(self, entries: Iterable[tuple[Posted, JournalEntry]]) -> None:
        balances: dict[str, _Balance] = defaultdict(_Balance)
        for transaction, entry in entries:
            balances[transaction.currency].apply(transaction, entry)

        self.credits: list[Credit] = []
        self.deductions: list[Charge] = []  # the charges that are not transfers
        self.payments: dict[str, Charge] = {}  # by id
        for balance in balances.values():
            self.credits += balance.credits
            self.deductions += balance.deductions
            self.payments |= balance.payments

        self._returned: dict[Charge, list[Part]] = defaultdict(list)
        for credit in self.credits:
            for part in credit.parts:
                for payment in part.returns:
                    self._returned[payment].append(part)

    def contents(self, payment_id: str) -> Counter[Credit]:
        """Return how much of each credit a payment pays, or has tried to pay."""
        contents = Counter[Credit]()
        if payment := self.payments.get(payment_id):
            for part in list(payment.parts) or self._returned.get(payment, []):
                contents[part.credit] += part.units
        return contents

    def after_return(self, payment_id: str) -> list[Outcome]:
        """Return what became of a returned payment's amount; nothing if the payment is not returned."""
        payment = self.payments.get(payment_id)
        if payment is None or payment.state != PaymentState.RETURNED:
            return []

        parts = self._returned.get(payment, [])
        outcomes = _grouped(parts, returned=payment)
        if uncovered := payment.units - sum(part.units for part in parts):  # it has repaid its own debt
            amount = as_decimal(uncovered, payment.transaction.decimals)
            outcomes.append(
                Outcome(amount, payment.transaction.currency, Fate.SET_OFF, None, was_returned=False)
            )
        return outcomes

    def surplus_payments(self) -> list[Charge]:
        """Return the pending payments that are no longer owed in full, because an earlier payment of their
        amounts was paid after all."""
        pending = [payment for payment in self.payments.values() if _fate(payment) == Fate.PENDING]
        return [payment for payment in pending if payment.lacking]

    def of_payout(self, payout: str) -> list[Outcome]:
        """Return what became of the pay and the back pay that a payout has credited."""
        return outcomes_of(credit for credit in self.credits if credit.transaction.payout == payout)


def outcomes_of(credits: Iterable[Credit]) -> list[Outcome]:
    """Return what became of these credits, which are in one currency."""
    return _grouped([part for credit in credits for part in credit.parts])


def fate_of(outcomes: Iterable[Outcome]) -> Fate | None:
    """Return the fate of a whole amount; None without outcomes."""
    return min((outcome.fate for outcome in outcomes), default=None)


def _grouped(parts: Sequence[Part], returned: Charge | None = None) -> list[Outcome]:
    """The parts are in one currency. returned: the payment whose parts these are."""
    if not parts:
        return []

    sums = Counter[tuple[Fate, Charge | None, bool]]()
    for part in parts:
        charge = part.charge
        fate = _fate(charge)
        failed = [payment for payment in part.returns if not payment.is_set_off]

        if charge and charge.state:  # only a later payment pays an amount again
            failed = [payment for payment in failed if payment.transaction.serial < charge.transaction.serial]
            if returned and charge.transaction.serial < returned.transaction.serial:
                fate = Fate.SET_OFF
        sums[fate, charge, bool(failed)] += part.units

    first = parts[0].credit.transaction
    return [
        Outcome(as_decimal(units, first.decimals), first.currency, *story) for story, units in sums.items()
    ]


def _fate(charge: Charge | None) -> Fate:
    if charge is None:
        return Fate.OWED
    if charge.state is None:
        return Fate.SET_OFF
    return Fate.PAID if charge.state == PaymentState.PAID else Fate.PENDING


class _Balance:
    """Replays the entries in one currency. After each entry, `_owed` or `_uncovered` is empty."""

    def __init__(self) -> None:
        self.credits: dict[Credit, None] = {}  # the dicts without values are ordered sets
        self.deductions: dict[Charge, None] = {}
        self.payments: dict[str, Charge] = {}
        self._owed: deque[Part] = deque()
        self._uncovered: dict[Charge, None] = {}
        self._further_debits: dict[str, list[Charge]] = defaultdict(list)  # by payment
        self._of_payout: dict[str, list[Credit]] = defaultdict(list)
        self._by_undo_key: dict[str, Credit | Charge] = {}

    def apply(self, transaction: Posted, entry: JournalEntry) -> None:
        if entry.payment:
            self._apply_to_payment(transaction, entry)
        elif entry.owed_units and not self._undo(transaction, entry):
            self._add(transaction, entry)
        self._cover_charges()

    def _add(self, transaction: Posted, entry: JournalEntry) -> None:
        added: Credit | Charge
        if entry.owed_units > 0:
            added = Credit(transaction, entry)
            added.parts.append(Part(added, entry.owed_units))
            self.credits[added] = None
            self._of_payout[transaction.payout].append(added)
            self._owed += added.parts
        else:
            added = self._charge(transaction, entry, state=None)
            self.deductions[added] = None
        self._by_undo_key[undo_key(transaction.serial)] = added

    def _charge(self, transaction: Posted, entry: JournalEntry, state: PaymentState | None) -> Charge:
        charge = Charge(transaction, entry, -entry.owed_units, transaction.date, state)
        self._uncovered[charge] = None
        return charge

    def _undo(self, transaction: Posted, entry: JournalEntry) -> bool:
        """Remove what an entry undoes, and return whether that was possible. A paid bonus has to stay."""
        if entry.kind == JournalEntryKind.REVERSED:
            for credit in self._of_payout[transaction.payout]:
                is_pay = credit.entry.kind in (JournalEntryKind.EARNED, JournalEntryKind.BACK_PAY)
                if is_pay and credit in self.credits and credit.entry.owed_units == -entry.owed_units:
                    self._remove(credit)
                    return True
            return False

        original = self._by_undo_key.pop(transaction.key, None)
        if original is None or original.entry.owed_units != -entry.owed_units:
            return False
        if isinstance(original, Charge):
            self._release(original)
            del self.deductions[original]
        elif any(part.charge and part.charge.state for part in original.parts):
            return False
        else:
            self._remove(original)
        return True

    def _apply_to_payment(self, transaction: Posted, entry: JournalEntry) -> None:
        if entry.kind == JournalEntryKind.DUE:
            self.payments[entry.payment] = self._charge(transaction, entry, PaymentState.DUE)
        elif entry.kind == JournalEntryKind.OVERPAID:
            self._further_debits[entry.payment].append(self._charge(transaction, entry, PaymentState.PAID))
        elif entry.kind == JournalEntryKind.REFUNDED:
            self._release(self._further_debits[entry.payment].pop())
        elif entry.kind == JournalEntryKind.REOPENED:
            self.payments[entry.payment].state = PaymentState.DUE
        elif entry.kind in STATE_AFTER_ENTRY:
            self._change_state(self.payments[entry.payment], transaction, entry)

    def _change_state(self, payment: Charge, transaction: Posted, entry: JournalEntry) -> None:
        """An entry that moves nothing into or out of the balance, such as the bank's report of a return that
        the books already have, only changes the date."""
        assert payment.state is not None
        state = STATE_AFTER_ENTRY[entry.kind]
        if entry.owed_units > 0:
            debt = sum(charge.lacking for charge in self._uncovered)
            payment.is_set_off = is_set_off(transaction.action, payment.state, -debt)
            if state == PaymentState.RETURNED:
                for part in payment.parts:
                    part.returns += (payment,)
            self._release(payment)
        elif entry.owed_units < 0:
            self._revive(payment)
        payment.state = state
        payment.date = transaction.date

    def _revive(self, payment: Charge) -> None:
        """A payment that was paid after all takes its parts back. Whatever has them has taken too much."""
        payment.lacking = payment.units
        self._uncovered[payment] = None
        for credit in self.credits:
            for part in credit.parts:
                if payment in part.returns:
                    part.returns = tuple(other for other in part.returns if other is not payment)
                    self._take_away(part)
                    self._assign(part, payment)

    def _release(self, charge: Charge) -> None:
        """Put a charge's parts back into the balance."""
        for part in charge.parts:
            part.charge = None
            self._owed.append(part)
        charge.parts = {}
        charge.lacking = 0
        self._uncovered.pop(charge, None)

    def _remove(self, credit: Credit) -> None:
        for part in credit.parts:
            self._take_away(part)
        del self.credits[credit]

    def _take_away(self, part: Part) -> None:
        if part.charge is None:
            self._owed.remove(part)
        else:
            del part.charge.parts[part]
            part.charge.lacking += part.units
            self._uncovered[part.charge] = None

    def _assign(self, part: Part, charge: Charge) -> None:
        part.charge = charge
        charge.parts[part] = None
        charge.lacking -= part.units
        if not charge.lacking:
            del self._uncovered[charge]

    def _cover_charges(self) -> None:
        """A payment takes the oldest parts first. A deduction takes the newest, because it usually concerns
        what has just happened, such as the fee for a return."""
        while self._owed and self._uncovered:
            charge = next(iter(self._uncovered))
            part = self._owed[0 if charge.state else -1]
            if part.units > charge.lacking:
                part.units -= charge.lacking
                part = replace(part, units=charge.lacking)
                part.credit.parts.append(part)
            elif charge.state:
                self._owed.popleft()
            else:
                self._owed.pop()
            self._assign(part, charge)
