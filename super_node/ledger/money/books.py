"""The books: each owner's balances and each payment's state, as the journal's transactions have made them.

Only the journal is stored. `Books.apply` derives the rest, in the same way for a new transaction, a loaded
snapshot and a restore.
"""

from __future__ import annotations

from array import array
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

import msgspec

from super_node.ledger.money import journal
from super_node.ledger.money.journal import (
    DUE,
    EXPORTED,
    OF_OWNER,
    OPEN_STATES,
    Entry,
    Transaction,
    exact,
)
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.transfer_count import Event


class Balance(msgspec.Struct, gc=False):
    """An owner's accounts in one currency, in the units of journal.exact. Only `owed` can be negative."""

    owner: str
    currency: str
    credited: int = 0
    owed: int = 0
    pending: int = 0
    paid: int = 0

    def apply(self, entry: Entry) -> None:
        """Move an entry's amount."""
        units = exact(entry.amount)
        if entry.debit in OF_OWNER:
            setattr(self, entry.debit, getattr(self, entry.debit) - units)
        else:
            self.credited += units
        if entry.credit in OF_OWNER:
            setattr(self, entry.credit, getattr(self, entry.credit) + units)
        else:
            self.credited -= units


class BookedPayment(msgspec.Struct, gc=False):
    """One transfer to an owner. changed: the transaction that has set its state. name: the owner's when
    it was booked. export: the latest of the `exports` that have it. history: the transactions that have
    paid or returned it, or report on it. overpaid: the date of each further debit that has not come back.
    was_paid, is_set_off: of its latest return."""

    id: str
    payout: str
    owner: str
    amount: str
    account: str
    name: str
    changed: Transaction
    state: str = DUE
    export: Transaction | None = None
    exports: int = 0
    history: tuple[Transaction, ...] = ()
    overpaid: tuple[int, ...] = ()
    was_paid: bool = False
    is_set_off: bool = False

    def would_be_set_off(self, action: str, owed: int) -> bool:
        """Whether a return at this balance holds the payment back to repay a debt, and so is no failure."""
        return action == journal.TAKE_BACK and self.state in OPEN_STATES and owed < 0

    def events(self) -> list[Event]:
        """Return the history, as TransferCount takes it."""
        return [Event(each.action, each.date, each.booking) for each in self.history]

    def entry(self, kind: str, debit: str, credit: str) -> Entry:
        """Return an entry that moves the amount without a change of state."""
        return Entry(kind, self.owner, debit, credit, self.amount, self.id, self.account)


class PreparedPage(NamedTuple):
    """A PREPARE transaction, and the account that it has for each payment."""

    serial: int
    accounts: list[tuple[BookedPayment, str]]


class PayoutBook:
    """What the books know of a payout.

    booked: its BOOK transactions, of which an undo has reversed the first `cancelled`. marking: the payments,
    by owner, that REWARD PAID has still to confirm. prepared: the pages of exports that are not complete, by
    run. exports: each EXPORT, with the serial numbers of its pages."""

    def __init__(self, opened: Transaction) -> None:
        self.opened = opened
        self.payments: dict[str, BookedPayment] = {}  # by owner
        self.in_order: list[BookedPayment] = []
        self.states: Counter[str] = Counter()
        self.booked: list[Transaction] = []
        self.cancelled = 0
        self.marked: Transaction | None = None
        self.marking: dict[str, BookedPayment] = {}
        self.undone: Transaction | None = None
        self.approved: Transaction | None = None  # the latest complete approval
        self.approvals: list[Transaction] = []  # complete or in part
        self.tokens: list[Transaction] = []  # APPROVE_TOKEN
        self.reopened: list[Transaction] = []
        self.prepared: dict[str, dict[int, PreparedPage]] = {}
        self.exports: list[tuple[Transaction, list[int]]] = []

    @property
    def is_imported(self) -> bool:
        """Whether the payout was made without the books: by 0.9.0, or by a restore from its list."""
        return self.opened.action == journal.IMPORT

    def set_state(self, payment: BookedPayment, state: str, by: Transaction) -> None:
        """Change the state of one of its payments."""
        self.states[payment.state] -= 1
        self.states[state] += 1
        payment.state, payment.changed = state, by
        self.marking.pop(payment.owner, None)

    def take(self, entry: Entry, by: Transaction) -> None:
        """Apply an entry to the payment that it names."""
        payment = self.payments[entry.owner]
        if entry.kind != journal.REDATED:
            payment.history += (by,)
        if entry.kind in journal.ACCOUNT_OF_STATE:
            payment.account = entry.account
            self.set_state(payment, entry.kind, by)
        elif entry.kind == journal.REOPENED:
            self.set_state(payment, EXPORTED if payment.exports else DUE, by)
            self.reopened.append(by)
            if not self.states[journal.PAID]:
                self.marked = None
        elif entry.kind == journal.OVERPAID:
            payment.overpaid += (by.date,)
        elif entry.kind == journal.REFUNDED:
            payment.overpaid = payment.overpaid[:-1]

    def to_mark(self, mark: Transaction) -> dict[str, BookedPayment]:
        """Return what REWARD PAID confirms: the exported payments, or all if the books lack the files."""
        states = (EXPORTED,) if self.exports and mark.key != journal.WITH_DUE else OPEN_STATES
        return {owner: each for owner, each in self.payments.items() if each.state in states}

    def is_unpaid(self, owner: str) -> bool:
        """Whether an owner has a payment that is neither paid nor being marked as paid."""
        payment = self.payments.get(owner)
        return payment is not None and payment.state != journal.PAID and owner not in self.marking

    def complete_export(self, export: Transaction) -> None:
        """Take over the pages that the export's run has prepared. All other runs have lost."""
        pages = [page for _, page in sorted(self.prepared[export.key].items())]
        self.prepared, exported = {}, 0
        self.exports.append((export, [each.serial for each in pages]))
        for page in pages:
            for payment, account in page.accounts:
                payment.account, payment.export, payment.exports = account, export, payment.exports + 1
                if payment.state == DUE:
                    payment.state, payment.changed, exported = EXPORTED, export, exported + 1
        self.states.update({DUE: -exported, EXPORTED: exported})


class CheckedPage(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The sums of a recorded page whose payments the ledger has checked. first, last: its owners' ids.
    drawn_in: the currency of the balances that its payments need; "" if they need none."""

    sha256: str
    first: str
    last: str
    earned: str
    back_pay: str
    amount: str
    drawn_in: str


class Books:
    """journal: all transactions, for ever. queue: the payouts for which ledger/money/booking.py may have
    work. checked: the pages of the unfinished payout, by number. All else is derived from the journal."""

    def __init__(self) -> None:
        self.journal: list[Transaction] = []
        self.queue: list[str] = []
        self.checked: dict[int, CheckedPage] = {}
        self.restored()

    def restored(self) -> None:
        """Derive what a snapshot leaves out."""
        self.balances: dict[str, dict[str, Balance]] = {}  # by currency and owner
        self.in_order: list[Balance] = []
        self.unowned: dict[str, dict[str, Balance]] = {}  # likewise, of services that are owed something
        self.decimals: dict[str, int] = {}  # by currency, the one of the latest payout last
        self.payouts: dict[str, PayoutBook] = {}
        self.payments: list[BookedPayment] = []
        self._by_hash: dict[str, BookedPayment] = {}
        self.returned: dict[str, BookedPayment] = {}  # by owner: the payment that was last returned
        self.by_key: dict[str, Transaction] = {}  # ADJUST and MOVE
        self.doubts: list[Transaction] = []
        self.unmatched: set[tuple[str, journal.Booking | None]] = set()  # each with its payout, or ""
        self._listed_at: dict[tuple[str, str], int] = {}  # by owner and currency: a doubt about the balance
        # By owner: each entry's transaction and its place there, as pairs of numbers.
        self._places: defaultdict[str, array[int]] = defaultdict(partial(array, "I"))
        for transaction in self.journal:
            self.apply(transaction, transaction.entries())

    def owed(self, owner: str, currency: str) -> int:
        """Return what an owner is owed, in the units of journal.exact."""
        balance = self.balances.get(currency, {}).get(owner)
        return balance.owed if balance else 0

    def payment(self, payment_id: str) -> BookedPayment | None:
        """Return the payment with this id."""
        return self._by_hash.get(journal.hash_in(payment_id))

    def may_be_repaid(self, payment: BookedPayment) -> bool:
        """Whether a balance that a restore took from a list may already contain this payment's return."""
        opened = self.payouts[payment.payout].opened
        return opened.serial < self._listed_at.get((payment.owner, opened.currency), 0)

    def entries_of(self, owner: str, begin: int, end: int) -> list[tuple[Transaction, Entry]]:
        """Return a slice of an owner's entries, oldest first."""
        places = self._places.get(owner, array("I"))[2 * begin : 2 * end]
        transactions = (self.journal[serial - 1] for serial in places[::2])
        return [(each, each.entry(place)) for each, place in zip(transactions, places[1::2], strict=True)]

    def apply(self, transaction: Transaction, entries: Sequence[Entry]) -> None:
        """Bring the derived state up to date with the journal's next transaction."""
        action = transaction.action
        if action == journal.UNMATCHED:  # it must not add its currency to the books
            self.unmatched.add((transaction.payout, transaction.booking))
            return
        self.decimals.setdefault(transaction.currency, transaction.decimals)
        if action in (journal.OPEN, journal.IMPORT):
            self.payouts[transaction.payout] = PayoutBook(transaction)
            del self.decimals[transaction.currency]
            self.decimals[transaction.currency] = transaction.decimals
        elif action == journal.DOUBT:
            self.doubts.append(transaction)
            for entry in entries:
                if entry.kind in (journal.OTHER_BALANCE, journal.UNKNOWN_BALANCE):
                    self._listed_at[entry.owner, transaction.currency] = transaction.serial
        elif transaction.payout:
            _note(self.payouts[transaction.payout], transaction, entries)
        elif transaction.key:
            self.by_key[transaction.key] = transaction
        if action != journal.PREPARE:
            self._move(transaction, entries)

    def _move(self, transaction: Transaction, entries: Iterable[Entry]) -> None:
        currency = transaction.currency
        balances, unowned = self.balances.setdefault(currency, {}), self.unowned.setdefault(currency, {})
        for place, entry in enumerate(entries):
            self._places[entry.owner].extend((transaction.serial, place))
            balance = balances.get(entry.owner)
            if balance is None:
                balance = balances[entry.owner] = Balance(entry.owner, currency)
                self.in_order.append(balance)
            if entry.payment:
                self._change_payment(transaction, entry, balance.owner)
            balance.apply(entry)
            if entry.owner.startswith(UNOWNED):
                unowned[entry.owner] = balance
                if not balance.owed:
                    del unowned[entry.owner]

    def _change_payment(self, transaction: Transaction, entry: Entry, owner: str) -> None:
        book = self.payouts[transaction.payout]
        if entry.kind != DUE:
            if entry.kind == journal.RETURNED:
                payment = self.returned[owner] = book.payments[owner]
                owed = self.owed(owner, transaction.currency)
                payment.is_set_off = payment.would_be_set_off(transaction.action, owed)
                payment.was_paid = payment.state == journal.PAID
            book.take(entry, transaction)
            return
        payment = BookedPayment(
            entry.payment, transaction.payout, owner, entry.amount, entry.account, entry.name, transaction
        )
        book.payments[owner] = self._by_hash[journal.hash_in(payment.id)] = payment
        book.states[DUE] += 1
        book.in_order.append(payment)
        self.payments.append(payment)

    def contradiction(self) -> str:
        """Return where the balances and the payments disagree; "" if they agree."""
        sums: Counter[tuple[str, str, bool]] = Counter()
        for book in self.payouts.values():
            for each in book.payments.values():
                if each.state in (*OPEN_STATES, journal.PAID):
                    units = exact(each.amount) * (1 + len(each.overpaid))
                    sums[each.owner, book.opened.currency, each.state == journal.PAID] += units
        for balance in self.in_order:
            pending, paid = (sums[balance.owner, balance.currency, is_paid] for is_paid in (False, True))
            if (balance.pending, balance.paid, balance.credited) != (
                pending,
                paid,
                balance.owed + pending + paid,
            ):
                return f"{balance} disagrees with payments of {pending} pending and {paid} paid"
        return ""


def _note(book: PayoutBook, transaction: Transaction, entries: Sequence[Entry]) -> None:
    """Note what a transaction means for its payout as a whole."""
    match transaction.action:
        case journal.BOOK:
            book.booked.append(transaction)
        case journal.MARK:
            book.marked, book.marking = transaction, book.to_mark(transaction)
        case journal.UNDO:
            book.undone, book.prepared = transaction, {}
        case journal.CANCEL:
            book.cancelled += 1
        case journal.APPROVE:
            book.approved = transaction
            book.approvals.append(transaction)
        case journal.APPROVE_PART:
            book.approvals.append(transaction)
        case journal.APPROVE_TOKEN:
            book.tokens.append(transaction)
        case journal.PREPARE:
            accounts = [(book.payments[each.owner], each.account) for each in entries]
            book.prepared.setdefault(transaction.key, {})[transaction.page] = PreparedPage(
                transaction.serial, accounts
            )
        case journal.EXPORT:
            book.complete_export(transaction)
