"""One owner's statement for a calendar year. The work does not grow with the fleet."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import tzinfo
from typing import NamedTuple

from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.books import Balance
from super_node.ledger.money.journal import JournalEntry
from super_node.ledger.money.journal_kinds import JournalAction, JournalEntryKind
from super_node.ledger.money.pay_history import Fate, PayHistory, fate_of
from super_node.ledger_client import LedgerClient
from super_node.operations.books import year_start
from super_node.pay.history_texts import entry_title, paid_for
from super_node.runtime.asking import Asker
from super_node.runtime.titles import payout_title, short_account

_Posted = tuple[ListedTransaction, JournalEntry]


class YearlyLine(NamedTuple):
    """One entry, in the units of journal.exact. A correction is negative."""

    date: int
    text: str
    credited: int
    paid: int


@dataclass
class YearlyStatement:
    """The year in one currency. opening: what was credited and not paid when it began."""

    currency: str
    decimals: int
    opening: int = 0
    credited: int = 0
    paid: int = 0
    lines: list[YearlyLine] = field(default_factory=list)

    @property
    def closing(self) -> int:
        """What was credited and not paid when the year ended."""
        return self.opening + self.credited - self.paid

    def decimal(self, units: int) -> str:
        """Return an amount as a decimal string."""
        return journal.as_decimal(units, self.decimals)


def read_year(cluster: Asker, owner: str, year: int, zone: tzinfo) -> list[YearlyStatement]:
    """Return the year in each currency, with the totals of `money balances --year`. Raises ClusterError."""
    begin = year_start(year, zone)
    end = year_start(year + 1, zone)
    entries = list(LedgerClient(cluster).money.all_entries(owner))
    history = PayHistory(entries)
    entries.sort(key=lambda pair: pair[0].date)
    mistakes = _undone([pair for pair in entries if begin <= pair[0].date < end])

    by_currency: dict[str, YearlyStatement] = {}
    for transaction, entry in entries:
        if transaction.serial in mistakes:
            continue
        currency = transaction.currency
        statement = by_currency.setdefault(currency, YearlyStatement(currency, transaction.decimals))
        change = Balance(owner, currency)
        change.apply(entry)

        if transaction.date < begin:
            statement.opening += change.credited - change.paid
        elif transaction.date < end and (change.credited or change.paid):
            text = _text(transaction, entry, history)
            line = YearlyLine(transaction.date, text, change.credited, change.paid)
            statement.lines.append(line)
            statement.credited += change.credited
            statement.paid += change.paid
    return [statement for statement in by_currency.values() if statement.opening or statement.lines]


def _undone(entries: Sequence[_Posted]) -> set[int]:
    """Return the serial numbers of the mistakes that never reached the owner, and of their undoing."""
    payouts: dict[str, list[_Posted]] = defaultdict(list)
    for transaction, entry in entries:
        if transaction.payout:
            payouts[transaction.payout].append((transaction, entry))

    serials: set[int] = set()
    for posted in payouts.values():
        is_cancelled = any(transaction.action == JournalAction.CANCEL for transaction, _ in posted)
        if is_cancelled and _cancel_out(posted):
            serials.update(transaction.serial for transaction, _ in posted)

    since_payout: dict[str, _Posted] = {}  # by the id that their undo would have
    for transaction, entry in sorted(entries, key=lambda pair: pair[0].serial):
        original = since_payout.get(transaction.key)
        if original and _cancel_out([original, (transaction, entry)]):
            serials.update((original[0].serial, transaction.serial))
        elif transaction.action == JournalAction.BOOK and transaction.serial not in serials:
            since_payout.clear()
        elif not transaction.payout:
            since_payout[journal.undo_key(transaction.serial)] = transaction, entry
    return serials


def _cancel_out(entries: Sequence[_Posted]) -> bool:
    """Whether the entries are in one currency, pay nothing, and add up to nothing."""
    change = Balance("", entries[0][0].currency)
    for transaction, entry in entries:
        change.apply(entry)
        if change.paid or transaction.currency != change.currency:
            return False
    return not change.credited


def _text(transaction: ListedTransaction, entry: JournalEntry, history: PayHistory) -> str:
    """Describe an entry that changes what the owner was credited or paid."""
    payout = payout_title(transaction.payout)
    reason = transaction.reason
    subject = paid_for(history, entry.payment) or payout
    is_repaid = fate_of(history.after_return(entry.payment)) == Fate.PAID
    since = ", and paid again since" if is_repaid else ""
    texts = {
        JournalEntryKind.EARNED: f"Earned for {payout}",
        JournalEntryKind.BACK_PAY: f"Back pay with {payout}",
        JournalEntryKind.CARRIED: entry_title(transaction, entry),
        JournalEntryKind.ADJUSTMENT: entry_title(transaction, entry),
        JournalEntryKind.MOVED: entry_title(transaction, entry),
        JournalEntryKind.PAID: f"Paid to {short_account(entry.account)} for {subject}",
        JournalEntryKind.RETURNED: f"Returned from payout {payout}{since}: {reason}",
        JournalEntryKind.OVERPAID: f"Paid once more to {short_account(entry.account)} for {subject}",
        JournalEntryKind.REFUNDED: f"Overpayment of payout {payout} returned: {reason}",
        JournalEntryKind.REOPENED: f"Marked as paid by mistake, payout {payout}: {reason}",
        JournalEntryKind.REDATED: f"Payment of payout {payout}, {reason}",
    }
    return texts.get(entry.kind, f"Payout {payout} was undone")
