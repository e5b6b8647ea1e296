"""The books: each owner's balances and each payment's state, as the journal's transactions have made them.

Only the journal is stored. `Books.apply` derives the rest, in the same way for a new transaction, a loaded
snapshot and a restore.
"""

from __future__ import annotations

from array import array
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from copy import copy
from functools import partial
from typing import NamedTuple

import msgspec

from super_node.commands import MOST
from super_node.ledger.money import journal
from super_node.ledger.money.journal import JournalEntry, Transaction, exact
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import OPEN_STATES, STATE_AFTER_ENTRY, PaymentState, is_set_off
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.transfer_count import DECISIONS, PaymentEvent, late_rejection

# Loading a snapshot compares every entry with these members, and a global is faster than an attribute.
_OWED_ACCOUNT = BookAccount.OWED
_PENDING_ACCOUNT = BookAccount.PENDING
_PAID_ACCOUNT = BookAccount.PAID


class Balance(msgspec.Struct, gc=False):
    """An owner's accounts in one currency, in the units of journal.exact. Only `owed` can be negative."""

    owner: str
    currency: str
    credited: int = 0
    owed: int = 0
    pending: int = 0
    paid: int = 0

    def apply(self, entry: JournalEntry) -> None:
        """Move an entry's amount from its debit account to its credit account."""
        units = exact(entry.amount)
        self._add(entry.debit, -units)
        self._add(entry.credit, units)

    def _add(self, account: BookAccount, units: int) -> None:
        if account == _OWED_ACCOUNT:
            self.owed += units
        elif account == _PENDING_ACCOUNT:
            self.pending += units
        elif account == _PAID_ACCOUNT:
            self.paid += units
        else:  # the owner is credited with what an account of the payer loses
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
    state: PaymentState = PaymentState.DUE
    export: Transaction | None = None
    exports: int = 0
    history: tuple[Transaction, ...] = ()
    overpaid: tuple[int, ...] = ()
    was_paid: bool = False
    is_set_off: bool = False

    @property
    def plain_id(self) -> str:
        """The id that does not depend on the cluster: see own_ids.py."""
        return journal.identifier(journal.ID_LENGTH, self.payout, self.owner)

    def events(self) -> list[PaymentEvent]:
        """Return the history, as TransferCount takes it."""
        return [PaymentEvent(change.action, change.date, change.booking) for change in self.history]

    def entry(self, kind: JournalEntryKind, debit: BookAccount, credit: BookAccount) -> JournalEntry:
        """Return an entry that moves the amount without a change of state."""
        return JournalEntry(kind, self.owner, debit, credit, self.amount, self.id, self.account)


class PreparedPage(NamedTuple):
    """A PREPARE transaction, and the account that it has for each payment."""

    serial: int
    accounts: list[tuple[BookedPayment, str]]


class PayoutBook:
    """What the books know of a payout.

    booked: its BOOK transactions, of which an undo has reversed the first `cancelled`. marking: the payments,
    by owner, that REWARD PAID has still to confirm. prepared: the pages of exports that are not complete, by
    run. exports: each EXPORT, with the serial numbers of its pages.

    By the id of a payment, or "" for the files: questioned_at, the serial number of the latest rejection or
    unmatched booking; kept_at, that of the latest repetition of a state with a reason; and decided, the
    latest transaction by hand."""

    def __init__(self, opened: Transaction) -> None:
        self.opened = opened
        self.payments: dict[str, BookedPayment] = {}  # by owner
        self.in_order: list[BookedPayment] = []
        self.states: Counter[PaymentState] = Counter()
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
        self.questioned_at: dict[str, int] = {}
        self.kept_at: dict[str, int] = {}
        self.decided: dict[str, Transaction] = {}

    @property
    def name(self) -> str:
        """The payout's name."""
        return self.opened.payout

    @property
    def has_open_payments(self) -> bool:
        """Whether any payment is still expected to be paid."""
        return any(self.states[state] for state in OPEN_STATES)

    @property
    def is_imported(self) -> bool:
        """Whether the payout was made without the books: by 0.9.0, or by a restore from its list."""
        return self.opened.action == JournalAction.IMPORT

    def was_reopened_after(self, transaction: Transaction) -> bool:
        """Whether a payment was reopened after this transaction."""
        return bool(self.reopened) and transaction.serial < self.reopened[-1].serial

    def is_questioned(self, payment: BookedPayment, reason: str) -> bool:
        """Whether the bank has reported something about a payment that no such decision has answered yet."""
        questioned_at = max(self.questioned_at.get(payment.id, 0), self.questioned_at.get("", 0))
        decision = self.decided.get(payment.id)
        is_retry = (
            decision is not None and decision.serial > questioned_at and reason in ("", decision.reason)
        )
        return questioned_at > 0 and not is_retry

    def awaits_return(self, payment: BookedPayment) -> bool:
        """Whether the bank has debited and rejected a payment, and the money has not come back."""
        if payment.state != PaymentState.PAID:
            return False
        place = late_rejection(payment.id, payment.events())
        if place is None:
            return False

        rejection = payment.history[place]
        is_of_file = rejection.booking is not None and rejection.booking.subject != payment.id
        return self.kept_at.get("" if is_of_file else payment.id, 0) < rejection.serial

    def note_decision(self, decision: Transaction) -> None:
        """Note that a user has changed or kept the state of a payment."""
        self.decided[decision.key or decision.entry(0).payment] = decision
        if decision.key and decision.reason:
            self.kept_at[decision.key] = decision.serial
            self.kept_at[""] = decision.serial

    def set_state(self, payment: BookedPayment, state: PaymentState, transaction: Transaction) -> None:
        """Change the state of one of its payments."""
        self.states[payment.state] -= 1
        self.states[state] += 1
        payment.state = state
        payment.changed = transaction
        self.marking.pop(payment.owner, None)

    def apply_entry(self, entry: JournalEntry, transaction: Transaction) -> None:
        """Apply an entry to the payment that it names."""
        payment = self.payments[entry.owner]
        if entry.kind != JournalEntryKind.REDATED:
            payment.history += (transaction,)

        if entry.kind in STATE_AFTER_ENTRY:
            payment.account = entry.account
            self.set_state(payment, STATE_AFTER_ENTRY[entry.kind], transaction)
        elif entry.kind == JournalEntryKind.REOPENED:
            state = PaymentState.EXPORTED if payment.exports else PaymentState.DUE
            self.set_state(payment, state, transaction)
            self.reopened.append(transaction)
            if not self.states[PaymentState.PAID]:
                self.marked = None
        elif entry.kind == JournalEntryKind.OVERPAID:
            payment.overpaid += (transaction.date,)
        elif entry.kind == JournalEntryKind.REFUNDED:
            payment.overpaid = payment.overpaid[:-1]

    def to_mark(self, mark: Transaction) -> dict[str, BookedPayment]:
        """Return what REWARD PAID confirms: the exported payments, or all if the books lack the files."""
        states = OPEN_STATES
        if self.exports and mark.key != journal.WITH_DUE:
            states = (PaymentState.EXPORTED,)
        return {owner: payment for owner, payment in self.payments.items() if payment.state in states}

    def is_unpaid(self, owner: str) -> bool:
        """Whether an owner has a payment that is neither paid nor being marked as paid."""
        payment = self.payments.get(owner)
        return payment is not None and payment.state != PaymentState.PAID and owner not in self.marking

    def complete_export(self, export: Transaction) -> None:
        """Take over the pages that the export's run has prepared. All other runs have lost."""
        pages = [page for _, page in sorted(self.prepared[export.key].items())]
        self.prepared = {}
        self.exports.append((export, [page.serial for page in pages]))

        newly_exported = 0
        for page in pages:
            for payment, account in page.accounts:
                payment.account = account
                payment.export = export
                payment.exports += 1
                if payment.state == PaymentState.DUE:
                    payment.state = PaymentState.EXPORTED
                    payment.changed = export
                    newly_exported += 1
        self.states[PaymentState.DUE] -= newly_exported
        self.states[PaymentState.EXPORTED] += newly_exported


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
        self.rebuild_derived()

    def rebuild_derived(self) -> None:
        """Derive what a snapshot leaves out."""
        self.balances: dict[str, dict[str, Balance]] = {}  # by currency and owner
        self.in_order: list[Balance] = []
        self.unowned: dict[str, dict[str, Balance]] = {}  # likewise, nonzero, of services without an owner
        self.decimals: dict[str, int] = {}  # by currency, the one of the latest payout last
        self.payouts: dict[str, PayoutBook] = {}
        self.payments: list[BookedPayment] = []
        self._by_hash: dict[str, BookedPayment] = {}
        self._by_plain_hash: dict[str, BookedPayment] = {}  # see payment_exported_as
        self.returned: dict[str, BookedPayment] = {}  # by owner: the payment that was last returned
        self.rejected: dict[str, BookedPayment] = {}  # by id: all that the bank has ever rejected
        self.by_key: dict[str, Transaction] = {}  # ADJUST and MOVE
        self.doubts: list[Transaction] = []
        self.unmatched: set[tuple[str, journal.Booking | None]] = set()  # each with its payout, or ""
        self._listed_at: dict[tuple[str, str], int] = {}  # by owner and currency: a doubt about the balance
        # By owner: each entry's transaction and its place there, as pairs of numbers.
        self._places: defaultdict[str, array[int]] = defaultdict(partial(array, "I"))
        for transaction in self.journal:
            self.apply(transaction, transaction.entries())

    def copy_for(self, payees: Iterable[str]) -> Books:
        """Return books with only these balances, in which they can be moved. The payouts are shared."""
        books = Books()
        books.journal = self.journal.copy()
        books.queue = self.queue.copy()
        books.decimals = self.decimals.copy()
        books.payouts = self.payouts
        books.balances = {currency: {} for currency in self.balances}
        books.unowned = {currency: {} for currency in self.unowned}
        for payee in payees:
            books._places[payee].extend(self._places.get(payee, ()))
            for currency, balances in self.balances.items():
                if payee in balances:
                    books.balances[currency][payee] = copy(balances[payee])
                if payee in self.unowned[currency]:
                    books.unowned[currency][payee] = books.balances[currency][payee]
        return books

    @property
    def latest_currency(self) -> str:
        """The currency of the latest payout; "" if the books are empty."""
        return next(reversed(self.decimals), "")

    def owed(self, owner: str, currency: str) -> int:
        """Return what an owner is owed, in the units of journal.exact."""
        balance = self.balances.get(currency, {}).get(owner)
        return balance.owed if balance else 0

    def has_money(self, owner: str) -> bool:
        """Whether an owner is owed, owes, or was paid anything. An undone payout leaves nothing."""
        balances = [by_owner[owner] for by_owner in self.balances.values() if owner in by_owner]
        return any(balance.owed or balance.pending or balance.paid for balance in balances)

    def payment(self, payment_id: str) -> BookedPayment | None:
        """Return the payment with this id."""
        return self._by_hash.get(journal.hash_in(payment_id))

    def payment_exported_as(self, plain_id: str) -> BookedPayment | None:
        """Return the payment that has an own id in the books, and this plain id in a recorded file."""
        return self._by_plain_hash.get(journal.hash_in(plain_id))

    def may_be_repaid(self, payment: BookedPayment) -> bool:
        """Whether a balance that a restore took from a list may already contain this payment's return."""
        opened = self.payouts[payment.payout].opened
        return opened.serial < self._listed_at.get((payment.owner, opened.currency), 0)

    def entries_of(
        self, owner: str, begin: int = 0, end: int = MOST
    ) -> list[tuple[Transaction, JournalEntry]]:
        """Return a slice of an owner's entries, oldest first."""
        pairs = self._places.get(owner, array("I"))[2 * begin : 2 * end]
        entries = []
        for serial, place in zip(pairs[::2], pairs[1::2], strict=True):
            transaction = self.journal[serial - 1]
            entries.append((transaction, transaction.entry(place)))
        return entries

    def apply(self, transaction: Transaction, entries: Sequence[JournalEntry]) -> None:
        """Bring the derived state up to date with the journal's next transaction."""
        action = transaction.action
        if action == JournalAction.UNMATCHED:  # it must not add its currency to the books
            self._note_unmatched(transaction)
            return

        self.decimals.setdefault(transaction.currency, transaction.decimals)
        if action in (JournalAction.OPEN, JournalAction.IMPORT):
            self.payouts[transaction.payout] = PayoutBook(transaction)
            del self.decimals[transaction.currency]  # the latest payout's currency comes last
            self.decimals[transaction.currency] = transaction.decimals
        elif action == JournalAction.DOUBT:
            self.doubts.append(transaction)
            for entry in entries:
                if entry.kind in (JournalEntryKind.OTHER_BALANCE, JournalEntryKind.UNKNOWN_BALANCE):
                    self._listed_at[entry.owner, transaction.currency] = transaction.serial
        elif transaction.payout:
            _apply_to_payout(self.payouts[transaction.payout], transaction, entries)
            if action == JournalAction.EXPORT:
                self._note_plain_ids(transaction)
        elif transaction.key:
            self.by_key[transaction.key] = transaction

        if action != JournalAction.PREPARE:
            self._apply_entries(transaction, entries)

    def _note_plain_ids(self, export: Transaction) -> None:
        """A file that was recorded before 0.12.0 has plain ids, even if the payout has own ids."""
        book = self.payouts[export.payout]
        has_ids = export.file is not None and export.file.format in journal.FORMATS_WITH_IDS
        if not has_ids or not book.opened.key or journal.WITH_OWN_IDS in export.key:
            return

        for payment in book.in_order:
            if payment.export is export:
                self._by_plain_hash[journal.hash_in(payment.plain_id)] = payment

    def _note_unmatched(self, transaction: Transaction) -> None:
        self.unmatched.add((transaction.payout, transaction.booking))
        if transaction.payout and transaction.booking:
            payment = self.payment(transaction.booking.subject)
            self.payouts[transaction.payout].questioned_at[payment.id if payment else ""] = transaction.serial

    def _apply_entries(self, transaction: Transaction, entries: Iterable[JournalEntry]) -> None:
        currency = transaction.currency
        balances = self.balances.setdefault(currency, {})
        unowned = self.unowned.setdefault(currency, {})
        for place, entry in enumerate(entries):
            self._places[entry.owner].extend((transaction.serial, place))
            balance = balances.get(entry.owner)
            if balance is None:
                balance = Balance(entry.owner, currency)
                balances[entry.owner] = balance
                self.in_order.append(balance)

            if entry.payment:
                if entry.kind == JournalEntryKind.DUE:
                    self._add_payment(transaction, entry, balance.owner)
                else:
                    self._change_payment(transaction, entry, balance.owner)
            balance.apply(entry)

            if entry.owner.startswith(UNOWNED):
                unowned[entry.owner] = balance
                if not balance.owed:
                    del unowned[entry.owner]

    def _add_payment(self, transaction: Transaction, entry: JournalEntry, owner: str) -> None:
        payment = BookedPayment(
            id=entry.payment,
            payout=transaction.payout,
            owner=owner,
            amount=entry.amount,
            account=entry.account,
            name=entry.name,
            changed=transaction,
        )
        self.payments.append(payment)
        self._by_hash[journal.hash_in(payment.id)] = payment

        book = self.payouts[transaction.payout]
        book.payments[owner] = payment
        book.in_order.append(payment)
        book.states[payment.state] += 1

    def _change_payment(self, transaction: Transaction, entry: JournalEntry, owner: str) -> None:
        book = self.payouts[transaction.payout]
        if entry.kind == JournalEntryKind.RETURNED:
            payment = book.payments[owner]
            owed = self.owed(owner, transaction.currency)
            payment.is_set_off = is_set_off(transaction.action, payment.state, owed)
            payment.was_paid = payment.state == PaymentState.PAID
            self.returned[owner] = payment
        if transaction.action == JournalAction.REJECT:
            self.rejected[entry.payment] = book.payments[owner]
            book.questioned_at[entry.payment] = transaction.serial
        book.apply_entry(entry, transaction)

    def contradiction(self) -> str:
        """Return where the balances and the payments disagree; "" if they agree."""
        sums: Counter[tuple[str, str, BookAccount]] = Counter()
        for book in self.payouts.values():
            for payment in book.payments.values():
                transfers = 1 + len(payment.overpaid)
                units = exact(payment.amount) * transfers
                sums[payment.owner, book.opened.currency, payment.state.account] += units

        for balance in self.in_order:
            pending = sums[balance.owner, balance.currency, BookAccount.PENDING]
            paid = sums[balance.owner, balance.currency, BookAccount.PAID]
            credited = balance.owed + pending + paid
            if balance.pending != pending or balance.paid != paid or balance.credited != credited:
                return f"{balance} disagrees with payments of {pending} pending and {paid} paid"
        return ""


def _apply_to_payout(book: PayoutBook, transaction: Transaction, entries: Sequence[JournalEntry]) -> None:
    """Note what a transaction means for its payout as a whole."""
    match transaction.action:
        case JournalAction.BOOK:
            book.booked.append(transaction)
        case JournalAction.MARK:
            book.marked = transaction
            book.marking = book.to_mark(transaction)
        case JournalAction.UNDO:
            book.undone = transaction
            book.prepared = {}
        case JournalAction.CANCEL:
            book.cancelled += 1
        case JournalAction.APPROVE:
            book.approved = transaction
            book.approvals.append(transaction)
        case JournalAction.APPROVE_PART:
            book.approvals.append(transaction)
        case JournalAction.APPROVE_TOKEN:
            book.tokens.append(transaction)
        case JournalAction.PREPARE:
            accounts = [(book.payments[entry.owner], entry.account) for entry in entries]
            pages = book.prepared.setdefault(transaction.key, {})
            pages[transaction.page] = PreparedPage(transaction.serial, accounts)
        case JournalAction.EXPORT:
            book.complete_export(transaction)
        case action if action in DECISIONS:
            book.note_decision(transaction)
