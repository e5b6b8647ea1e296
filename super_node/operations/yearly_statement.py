"""One owner's statement for a calendar year. The work does not grow with the fleet."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime, tzinfo
from typing import NamedTuple

from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.books import Balance
from super_node.ledger.money.journal import Entry
from super_node.ledger.money.journal_kinds import BookAccount, EntryKind
from super_node.operations.payouts.old_books import read_entries
from super_node.runtime.asking import Asker


class Line(NamedTuple):
    """One entry, in the units of journal.exact. A correction is negative."""

    date: int
    text: str
    credited: int
    paid: int


@dataclass
class Year:
    """The year in one currency. opening: what was credited and not paid when it began."""

    currency: str
    decimals: int
    opening: int = 0
    credited: int = 0
    paid: int = 0
    lines: list[Line] = field(default_factory=list)

    @property
    def closing(self) -> int:
        """What was credited and not paid when the year ended."""
        return self.opening + self.credited - self.paid

    def decimal(self, units: int) -> str:
        """Return an amount as a decimal string."""
        return journal.as_decimal(units, self.decimals)


def read_year(cluster: Asker, owner: str, year: int, zone: tzinfo) -> list[Year]:
    """Return the year in each currency, with the totals of `money balances --year`. Raises ClusterError."""
    begin, end = (1000 * int(datetime(each, 1, 1, tzinfo=zone).timestamp()) for each in (year, year + 1))
    years: dict[str, Year] = {}
    for transaction, entry in sorted(read_entries(cluster, owner), key=lambda each: each[0].date):
        its = years.setdefault(transaction.currency, Year(transaction.currency, transaction.decimals))
        change = Balance(owner, its.currency)
        change.apply(entry)
        if transaction.date < begin:
            its.opening += change.credited - change.paid
        elif transaction.date < end and (change.credited or change.paid):
            its.lines.append(Line(transaction.date, _text(transaction, entry), change.credited, change.paid))
            its.credited += change.credited
            its.paid += change.paid
    return [each for each in years.values() if each.opening or each.lines]


def _text(transaction: ListedTransaction, entry: Entry) -> str:
    payout, reason, is_credit = transaction.payout, transaction.reason, entry.credit == BookAccount.OWED
    return {
        EntryKind.EARNED: f"Earned, payout {payout}",
        EntryKind.BACK_PAY: f"Back pay, payout {payout}",
        EntryKind.CARRIED: f"Balance taken over with payout {payout}" if payout else f"Corrected: {reason}",
        EntryKind.ADJUSTMENT: f"{'Bonus' if is_credit else 'Deduction'}: {reason}",
        EntryKind.MOVED: f"Moved {'to' if is_credit else 'from'} you: {reason}",
        EntryKind.PAID: f"Paid to {entry.account}, payout {payout}",
        EntryKind.RETURNED: f"Returned from payout {payout}: {reason}",
        EntryKind.OVERPAID: f"Paid once more to {entry.account}, payout {payout}",
        EntryKind.REFUNDED: f"Overpayment of payout {payout} returned: {reason}",
        EntryKind.REOPENED: f"Marked as paid by mistake, payout {payout}: {reason}",
        EntryKind.REDATED: f"Payment of payout {payout}, {reason}",
    }.get(entry.kind, f"Payout {payout} was cancelled")
