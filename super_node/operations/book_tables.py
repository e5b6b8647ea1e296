"""The journal and the payments as tables for an accountant."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date, tzinfo
from decimal import Decimal
from typing import NamedTuple

from super_node.database.report import to_csv
from super_node.database.xlsx import Cell
from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.journal import JournalEntry, as_decimal, exact
from super_node.ledger.money.journal_kinds import BookAccount
from super_node.ledger_client import LedgerClient
from super_node.operations.books import day_of, zone_of_books
from super_node.operations.payouts.money_list import as_csv_text
from super_node.runtime.asking import Asker

OPENING = "opening"  # the kind of a row that brings a balance forward, and its debit account
_SHARED = ("date", "owner", "name", "amount", "currency")
_OF_ENTRIES = (*_SHARED, "debit", "credit", "kind", "payout", "payment", "user", "reason", "serial")
_OF_PAYMENTS = (*_SHARED, "state", "account", "payout", "payment", "file", "user", "reason")


class BookTable(NamedTuple):
    """The content of a CSV or xlsx file."""

    title: str
    head: Sequence[str]
    rows: Sequence[Sequence[Cell]]

    def csv_lines(self) -> Iterator[str]:
        """Return the table as CSV, in which no text is a formula."""
        return to_csv(self.head, ([_csv_cell(cell) for cell in row] for row in self.rows))


def _csv_cell(cell: Cell) -> Cell:
    if isinstance(cell, Decimal):
        return f"{cell:f}"
    return as_csv_text(cell) if isinstance(cell, str) else cell


class BookYear(NamedTuple):
    """A calendar year of the books, or all years if `number` is None. names: of the owners, by id."""

    number: int | None
    zone: tzinfo
    names: Mapping[str, str]

    def day(self, at_ms: int) -> date:
        """Return the date of a moment."""
        return day_of(at_ms, self.zone)

    def has(self, at_ms: int) -> bool:
        """Whether a moment is in the year."""
        return self.number in (None, self.day(at_ms).year)

    def title(self, subject: str) -> str:
        """Return the title of a table."""
        return f"{subject} of {self.number}" if self.number else subject

    def cells(self, day: date, owner: str, amount: str, currency: str) -> tuple[Cell, ...]:
        """Return the cells with which every row begins."""
        return day, owner, self.names.get(owner, owner), Decimal(amount), currency


def read_year(cluster: Asker, number: int | None) -> BookYear:
    """Return what a year's tables need besides their rows. Raises ClusterError."""
    zone = zone_of_books(cluster)
    names = {owner.id: owner.name for owner in LedgerClient(cluster).owner.list_all()}
    return BookYear(number, zone, names)


def entries_table(entries: Sequence[tuple[ListedTransaction, JournalEntry]], year: BookYear) -> BookTable:
    """Return the year's opening balances, and then its entries by date. entries: of all years."""
    rows = list(_opening_rows(entries, year))
    for transaction, entry in sorted(entries, key=lambda pair: year.day(pair[0].date)):
        if not year.has(transaction.date):
            continue
        shared = year.cells(year.day(transaction.date), entry.owner, entry.amount, transaction.currency)
        details = (
            entry.debit,
            entry.credit,
            entry.kind,
            transaction.payout,
            entry.payment,
            transaction.user,
            transaction.reason,
            transaction.serial,
        )
        rows.append(shared + details)
    return BookTable(year.title("journal"), _OF_ENTRIES, rows)


def _opening_rows(
    entries: Iterable[tuple[ListedTransaction, JournalEntry]], year: BookYear
) -> Iterator[tuple[Cell, ...]]:
    """Bring forward what is owed and pending. The other accounts begin each year at zero."""
    if year.number is None:
        return

    first_day = date(year.number, 1, 1)
    balances: Counter[tuple[str, str, BookAccount]] = Counter()
    decimals = {}
    for transaction, entry in entries:
        if year.day(transaction.date) < first_day:
            balances[entry.owner, transaction.currency, entry.debit] -= exact(entry.amount)
            balances[entry.owner, transaction.currency, entry.credit] += exact(entry.amount)
            decimals[transaction.currency] = transaction.decimals

    for (owner, currency, account), units in sorted(balances.items()):
        if units and account in (BookAccount.OWED, BookAccount.PENDING):
            shared = year.cells(first_day, owner, as_decimal(units, decimals[currency]), currency)
            yield *shared, OPENING, account, OPENING, "", "", "", "", None


def payments_table(payments: Iterable[ListedPayment], year: BookYear) -> BookTable:
    """Return the payments that got their current state in the year. A further debit has its own row."""
    rows = []
    for payment in payments:
        if year.has(payment.at):
            rows.append(_payment_row(payment, year, payment.at, payment.user, payment.reason))
        further_debits = [at for at in payment.overpaid if year.has(at)]
        rows += [_payment_row(payment, year, at, "", "debited again by the bank") for at in further_debits]
    return BookTable(year.title("payments"), _OF_PAYMENTS, rows)


def _payment_row(payment: ListedPayment, year: BookYear, at: int, user: str, reason: str) -> tuple[Cell, ...]:
    shared = year.cells(year.day(at), payment.owner, payment.amount, payment.currency)
    details = (payment.state, payment.account, payment.payout, payment.id, payment.file, user, reason)
    return shared + details
