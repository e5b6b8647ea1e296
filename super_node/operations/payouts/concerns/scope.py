"""The payout under review, and what several lookups need to know about the payouts before it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import totals_of
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.review import is_in_force
from super_node.operations.payouts.runs import payouts_before
from super_node.runtime.asking import Asker


class Scope:
    """The payout under review. The properties that read the cluster raise ClusterError."""

    def __init__(self, cluster: Asker, payout: PeriodPayout) -> None:
        self.cluster = cluster
        self.client = LedgerClient(cluster)
        self.payout = payout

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

    @cached_property
    def earlier(self) -> list[PayoutDescription]:
        """The payouts in force that were made before this one in its currency, newest first."""
        payouts = self.client.reward.all_payouts()
        own_name = self.payout.name if self.payout.recorded else self.payout.period.payout
        if own_name:
            payouts = payouts_before(payouts, own_name)

        earlier = []
        for payout in filter(is_in_force, payouts):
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
            books = self.client.money.payout(payout.name)
            if books and self._was_sent(books):
                yield payout, books

    def _was_sent(self, books: BookedPayout) -> bool:
        """Whether a payout was exported, or any of its payments is paid."""
        if books.exports:
            return True
        if books.approved or not books.lacks_approval:
            return books.states[PaymentState.PAID] > 0

        # A debit requires no approval, and one user could invent it. So it alone does not count.
        for payment in self.client.money.all_payments(payout=books.opened.payout):
            if payment.state == PaymentState.PAID and payment.action != JournalAction.DEBIT:
                return True
        return False

    @property
    def previous(self) -> PayoutDescription | None:
        """The latest of the sent payouts that paid a period."""
        return next((payout for payout, _ in self.sent if payout.period), None)

    @cached_property
    def preceding(self) -> PayoutDescription | None:
        """The sent payout of the nearest earlier period. Periods may be paid in any order."""
        starts = {period.name: period.begins_at for period in self.client.period.all_periods()}
        own_start = self.payout.period.begins_at
        of_periods = [payout for payout in self.earlier if payout.period]
        before = [payout for payout in of_periods if starts.get(payout.period, 0) < own_start]
        before.sort(key=lambda payout: starts.get(payout.period, 0), reverse=True)
        return next((payout for payout, _ in self._sent_among(before)), None)

    @property
    def previous_serial(self) -> int:
        """The serial number at which `previous` begins in the journal; 0 if there is no such payout."""
        return next((books.opened.serial for payout, books in self.sent if payout.period), 0)
