"""The payout under review, and what several lookups need to know about the payouts before it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, cached_property

from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import MAX_LONG
from super_node.ledger.money.book_replies import BookedPayout, ListedPayment, ListedTransaction
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import totals_of
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.review import is_in_force
from super_node.operations.payouts.runs import payouts_before
from super_node.operations.payouts.statement_facts import read_audit
from super_node.runtime.asking import Asker
from super_node.runtime.threads import free_in_steps


class Scope:
    """The payout under review. The properties that read the cluster raise ClusterError."""

    def __init__(self, cluster: Asker, payout: PeriodPayout) -> None:
        self.cluster = cluster
        self.client = LedgerClient(cluster)
        self.payout = payout
        self.books_of = cache(self.client.money.payout)
        self._payments: dict[str, list[ListedPayment]] = {}
        self._transactions: list[ListedTransaction] = []
        self._read_after = MAX_LONG
        self._audit: list[ListedAuditEntry] = []
        self._audit_since = MAX_LONG
        self._audit_known_from = 0

    # --- Long replies, which are read once for all lookups

    def payments_of(self, payout: str) -> list[ListedPayment]:
        """Return a payout's payments."""
        if payout not in self._payments:
            self._payments[payout] = self.client.money.all_payments(payout=payout)
        return self._payments[payout]

    def transactions(self, after: int) -> list[ListedTransaction]:
        """Return the journal after a serial number."""
        if after < self._read_after:
            self._transactions[:0] = self.client.money.all_transactions(after, self._read_after)
            self._read_after = after
        return self._transactions[after - self._read_after :]

    def audit(self, since: int) -> tuple[list[ListedAuditEntry], int]:
        """Return at least the audit entries since a moment, and before when some are missing, or 0."""
        if since < self._audit_since:
            self._audit, self._audit_known_from = read_audit(self.cluster, since)
            self._audit_since = since
        return self._audit, self._audit_known_from if self._audit_known_from >= since else 0

    def close(self) -> None:
        """Free the audit entries in steps, so that a node's other threads can run."""
        free_in_steps(self._audit)

    # --- The payout

    @property
    def made_at(self) -> int:
        """The moment after which nothing changes the amounts."""
        recorded = self.payout.recorded
        return recorded.complete_at if recorded and recorded.complete_at else MAX_LONG

    @cached_property
    def opened_serial(self) -> int:
        """The serial number from which the journal does not change the amounts."""
        name = self.payout.period.payout  # the dry run of a paid period has that payout's balances
        books = self.payout.books or (self.books_of(name) if name else None)
        return books.opened.serial if books else MAX_LONG

    @property
    def is_open(self) -> bool:
        """Whether anything is left to decide or to send."""
        return self.payout.recorded is None or self.payout.run.to_pay or bool(self.unsent)

    @cached_property
    def unsent(self) -> dict[str, str]:
        """The account of each owner whose payment is not in a file yet."""
        payout = self.payout
        if payout.books:
            due = [payment for payment in payout.payments if payment.state == PaymentState.DUE]
            return {payment.owner: payment.account for payment in due}
        return {row.owner: row.account for row in payout.result.payments if not is_zero(row.amount)}

    @cached_property
    def owners(self) -> set[str]:
        """The owners who have a row in the payout."""
        return {row.owner for row in self.payout.result.payments}

    def covers(self, owner: str) -> bool:
        """Whether an owner's books matter to the payout. A period's payout covers all owners."""
        return bool(self.payout.period.name) or owner in self.owners

    # --- The payouts before it

    @cached_property
    def in_any_currency(self) -> list[PayoutDescription]:
        """The payouts in force that were made before this one, newest first."""
        payouts = self.client.reward.all_payouts()
        own_name = self.payout.name if self.payout.recorded else self.payout.period.payout
        if own_name:
            payouts = payouts_before(payouts, own_name)
        return list(filter(is_in_force, payouts))

    @cached_property
    def earlier(self) -> list[PayoutDescription]:
        """The earlier payouts in force that have this payout's currency, newest first."""
        earlier = []
        for payout in self.in_any_currency:
            totals = totals_of(payout)
            if totals and totals.currency == self.payout.plan.currency:
                earlier.append(payout)
        return earlier

    @cached_property
    def sent(self) -> list[tuple[PayoutDescription, BookedPayout]]:
        """The earlier payouts that were sent, back to the latest that paid a period.

        A payout that was only made does not count, or its maker could use it to hide a bonus."""
        sent = []
        for payout, books in self._sent_among(self.earlier):
            sent.append((payout, books))
            if payout.period:
                break
        return sent

    def _sent_among(
        self, payouts: list[PayoutDescription]
    ) -> Iterator[tuple[PayoutDescription, BookedPayout]]:
        for payout in payouts:
            books = self.books_of(payout.name)
            if books and self.was_sent(books):
                yield payout, books

    def was_sent(self, books: BookedPayout) -> bool:
        """Whether a payout was exported, or any of its payments is paid."""
        if books.exports:
            return True
        if books.approved or not books.lacks_approval:
            return books.states[PaymentState.PAID] > 0

        # A debit requires no approval, and one user could invent it. So it alone does not count.
        for payment in self.payments_of(books.opened.payout):
            if payment.state == PaymentState.PAID and payment.action != JournalAction.DEBIT:
                return True
        return False

    @property
    def previous(self) -> PayoutDescription | None:
        """The latest of the sent payouts that paid a period."""
        return next((payout for payout, _ in self.sent if payout.period), None)

    @property
    def previous_serial(self) -> int:
        """The serial number at which `previous` begins in the journal; 0 if there is no such payout."""
        return next((books.opened.serial for payout, books in self.sent if payout.period), 0)
