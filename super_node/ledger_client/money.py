"""The MONEY commands."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import cast

import msgspec

from super_node.commands import MOST
from super_node.ledger.money.bank_lines import BankLine
from super_node.ledger.money.book_replies import (
    BalancesPage,
    BookedPayout,
    IdScheme,
    JournalPage,
    ListedBalance,
    ListedPayment,
    ListedTransaction,
    OwnersInDoubt,
    PaymentsPage,
    Recipient,
    doubts_by_kind,
)
from super_node.ledger.money.journal import ENTRIES_A_PAGE, JournalEntry, PaymentFile
from super_node.ledger.money.payments import ResultPage
from super_node.ledger.money.plans import Plan
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client.section import ClientSection, all_pages
from super_node.runtime.asking import NoPermissionError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.rules import Rules


class MoneyCommands(ClientSection):
    """The commands about the books."""

    # --- Balances

    def balances(self, cursor: int = 0, *, owner: str | None = None, owed: bool = False) -> BalancesPage:
        """Return a page of balances. owed: only those of owners who are owed something, or are in debt."""
        options = []
        if owner is not None:
            options += ["OWNER", owner]
        if owed:
            options.append("OWED")
        return self._json(BalancesPage, "MONEY", "BALANCES", cursor, *options)

    def all_balances(self, *, owner: str | None = None, owed: bool = False) -> list[ListedBalance]:
        """Return the balances of all pages."""
        balances = []
        for page in all_pages("MONEY BALANCES", partial(self.balances, owner=owner, owed=owed)):
            balances += page.balances
        return balances

    def currencies(self) -> dict[str, int]:
        """Return the decimals of each currency in the books. The latest payout's currency comes last."""
        return self.balances(cursor=MOST).decimals

    def adjust(self, owner: str, amount: str, currency: str, reason: str, key: str) -> str:
        """Credit a bonus or a deduction, once per key. Return what the owner is then owed."""
        return self._ask(str, "MONEY", "ADJUST", owner, amount, currency, reason, key)

    def move(self, source: str, target: str, amount: str | None, currency: str, reason: str, key: str) -> str:
        """Move an amount to another owner, once per key, and return it. None moves the whole balance."""
        if amount is None:
            amount = "ALL"
        return self._ask(str, "MONEY", "MOVE", source, target, amount, currency, reason, key)

    # --- Payments

    def payments(
        self,
        cursor: int = 0,
        *,
        payout: str | None = None,
        owner: str | None = None,
        only_open: bool = False,
        only_returned: bool = False,
        latest: bool = False,
    ) -> PaymentsPage:
        """Return a page of payments, oldest first. latest: only the newest payments that fit on a page."""
        options = []
        if payout is not None:
            options += ["PAYOUT", payout]
        if owner is not None:
            options += ["OWNER", owner]
        if only_open:
            options.append("OPEN")
        if only_returned:
            options.append("RETURNED")
        if latest:
            options.append("LATEST")
        return self._json(PaymentsPage, "MONEY", "PAYMENTS", cursor, *options)

    def all_payments(
        self,
        *,
        payout: str | None = None,
        owner: str | None = None,
        only_open: bool = False,
        only_returned: bool = False,
    ) -> list[ListedPayment]:
        """Return the payments of all pages, oldest first."""
        read_page = partial(
            self.payments, payout=payout, owner=owner, only_open=only_open, only_returned=only_returned
        )
        payments = []
        for page in all_pages("MONEY PAYMENTS", read_page):
            payments += page.payments
        return payments

    def find(self, payment_ids: Sequence[str]) -> list[ListedPayment]:
        """Return those of these payments that exist, with their histories."""
        payments = []
        for batch in _batches(payment_ids):
            payments += self._json(PaymentsPage, "MONEY", "FIND", *batch).payments
        return payments

    def rejections(self, cursor: int = 0) -> PaymentsPage:
        """Return a page of the debited payments that the bank has rejected and not yet returned."""
        return self._json(PaymentsPage, "MONEY", "REJECTIONS", cursor)

    def all_rejections(self) -> Iterator[ListedPayment]:
        """Yield the payments of all pages of `rejections`."""
        for page in all_pages("MONEY REJECTIONS", self.rejections):
            yield from page.payments

    def ids(self) -> IdScheme:
        """Return how the ids of payments and files are made."""
        return self._json(IdScheme, "MONEY", "IDS")

    def confirm(self, payment_id: str, reason: str | None = None) -> None:
        """Mark a payment as paid. A returned or cancelled payment requires a reason."""
        if reason is None:
            self._send("MONEY", "CONFIRM", payment_id)
        else:
            self._send("MONEY", "CONFIRM", payment_id, reason)

    def sent(self, payment_id: str, noon: int, reason: str | None = None) -> None:
        """Mark a payment as paid on the day that has this noon, in ms. reason: as for `confirm`."""
        reasons = [] if reason is None else [reason]
        self._send("MONEY", "SENT", payment_id, noon, *reasons)

    def return_(self, payment_id: str, reason: str) -> None:
        """Mark a payment as returned, so that its amount is owed again."""
        self._send("MONEY", "RETURN", payment_id, reason)

    def reopen(self, payment_id: str, reason: str) -> None:
        """Make a payment pending again that was marked as paid by mistake."""
        self._send("MONEY", "REOPEN", payment_id, reason)

    def bank(self, lines: Sequence[BankLine]) -> int:
        """Record a bank's bookings for up to ENTRIES_A_PAGE payments. Return how many lines were new."""
        return self._ask(int, "MONEY", "BANK", msgspec.json.encode(lines).decode())

    # --- Payouts

    def owed(self, name: str, plan: Plan, run: str) -> PayoutDescription:
        """Begin a payout of what is owed unless the name exists."""
        return self._ask(PayoutDescription, "MONEY", "OWED", name, msgspec.json.encode(plan).decode(), run)

    def book(self) -> int:
        """Continue to book large payouts. Return how many payouts are left."""
        return self._ask(int, "MONEY", "BOOK")

    def finish_booking(self, progress: Progress = quiet) -> None:
        """Have the ledger book what it has begun, which is faster than waiting for the leader."""
        with suppress(NoPermissionError):
            while self.book():
                progress("booking", 0, 0)

    def payout(self, name: str) -> BookedPayout | None:
        """Return what the books have of a complete payout; None if they have nothing."""
        return self._json(cast("type[BookedPayout]", BookedPayout | None), "MONEY", "PAYOUT", name)

    def page(self, name: str, number: int, *, corrections: bool = False) -> ResultPage:
        """Return a page of a payout's result. The payments are on the last pages."""
        options = ["CORRECTIONS"] if corrections else []
        return self._json(ResultPage, "MONEY", "PAGE", name, number, *options)

    def recorded_page(self, payout: PayoutDescription, number: int) -> ResultPage:
        """Return a page of a payout's result with all that was recorded."""
        return self.page(payout.name, number, corrections=payout.rules >= Rules.DRAFT_PERIODS)

    def approve(self, name: str, fingerprint: str) -> None:
        """Approve the amounts and accounts of a payout. fingerprint: of what the user has reviewed."""
        self._send("MONEY", "APPROVE", name, fingerprint)

    def token(self, name: str, token: str) -> None:
        """Approve the token of a payout's Safe file."""
        self._send("MONEY", "TOKEN", name, token)

    def prepare(self, name: str, run: str, page: int, recipients: Sequence[Recipient]) -> None:
        """Record up to ENTRIES_A_PAGE recipients for a payment file."""
        self._send("MONEY", "PREPARE", name, run, page, msgspec.json.encode(recipients).decode())

    def export(self, name: str, run: str, pages: int, earlier: int, file: PaymentFile) -> bool:
        """Record a payment file of the prepared recipients. Return False if another run was faster.

        earlier: how many exports of the payout the caller knows."""
        return self._ask(
            bool, "MONEY", "EXPORT", name, run, pages, earlier, msgspec.json.encode(file).decode()
        )

    def repeat(self, name: str, run: str, format_name: str) -> None:
        """Record that a payment file was downloaded again."""
        self._ask(str, "MONEY", "REPEAT", name, run, format_name)

    # --- The journal

    def journal(self, cursor: int = 0, last: int = MOST) -> JournalPage:
        """Return a page of the transactions after one serial number, up to another."""
        return self._json(JournalPage, "MONEY", "JOURNAL", cursor, last)

    def all_transactions(
        self, after: int = 0, last: int = MOST, progress: Progress = quiet
    ) -> Iterator[ListedTransaction]:
        """Yield the transactions after one serial number, up to another."""
        for page in all_pages("MONEY JOURNAL", partial(self.journal, last=last), first_cursor=after):
            yield from page.transactions
            progress("reading the books", page.cursor or 0, 0)

    def exported_entries(self, export: ListedTransaction) -> list[JournalEntry]:
        """Return the payments of an export, with their recipients."""
        entries: list[JournalEntry] = []
        for serial in export.pages:
            for transaction in self.all_transactions(after=serial - 1, last=serial):
                entries += transaction.entries
        return entries

    def entries(self, cursor: int, owner: str) -> JournalPage:
        """Return a page of an owner's entries, one to a transaction."""
        return self._json(JournalPage, "MONEY", "ENTRIES", cursor, owner)

    def all_entries(self, owner: str) -> Iterator[tuple[ListedTransaction, JournalEntry]]:
        """Yield an owner's entries with their transactions, oldest first."""
        for page in all_pages("MONEY ENTRIES", partial(self.entries, owner=owner)):
            for transaction in page.transactions:
                yield transaction, transaction.entries[0]

    def doubts(self, cursor: int = 0, payout: str | None = None) -> JournalPage:
        """Return a page of the doubts that concern this complete payout, or else the next payout."""
        if payout is None:
            return self._json(JournalPage, "MONEY", "DOUBTS", cursor)
        return self._json(JournalPage, "MONEY", "DOUBTS", cursor, payout)

    def all_doubts(self, payout: str | None = None) -> list[OwnersInDoubt]:
        """Return what a restore could not establish, as of this complete payout or else the next payout."""
        entries: list[JournalEntry] = []
        for page in all_pages("MONEY DOUBTS", partial(self.doubts, payout=payout)):
            for transaction in page.transactions:
                entries += transaction.entries
        return doubts_by_kind(entries)


def _batches(payment_ids: Sequence[str]) -> Iterator[Sequence[str]]:
    """Yield as many ids at a time as one command takes."""
    for begin in range(0, len(payment_ids), ENTRIES_A_PAGE):
        yield payment_ids[begin : begin + ENTRIES_A_PAGE]
