"""The payout under review, and what several lookups need to know about the payouts before it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from itertools import dropwhile

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts.lookups import list_payouts, list_periods, totals_of
from super_node.operations.payouts.old_books import read_payments, read_payout_state
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.review import is_in_force
from super_node.runtime.asking import Asker


class Scope:
    """The properties that read the cluster raise ClusterError."""

    def __init__(self, cluster: Asker, payout: PeriodPayout) -> None:
        self.cluster = cluster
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
            return {each.owner: each.account for each in payout.payments if each.state == PaymentState.DUE}
        return {each.owner: each.account for each in payout.result.payments if not is_zero(each.amount)}

    @cached_property
    def owners(self) -> set[str]:
        """The owners who have a row in the payout."""
        return {each.owner for each in self.payout.result.payments}

    @cached_property
    def earlier(self) -> list[PayoutDescription]:
        """The payouts in force that were made before this one in its currency, newest first."""
        payouts = list_payouts(self.cluster)
        if own := self.payout.name if self.payout.recorded else self.payout.period.payout:
            payouts = [*dropwhile(lambda each: each.name != own, payouts)][1:]
        currency = self.payout.plan.currency
        return [
            it for it in payouts if is_in_force(it) and (sums := totals_of(it)) and sums.currency == currency
        ]

    @cached_property
    def sent(self) -> list[tuple[PayoutDescription, BookedPayout]]:
        """The earlier payouts that were sent, back to the latest that paid a period.

        A payout that was only made does not count, or its maker could use it to hide a bonus."""
        found = []
        for each, books in self._sent_among(self.earlier):
            found.append((each, books))
            if each.period:
                break
        return found

    def _sent_among(
        self, payouts: list[PayoutDescription]
    ) -> Iterator[tuple[PayoutDescription, BookedPayout]]:
        for each in payouts:
            books = read_payout_state(self.cluster, each.name)
            if books and self._was_sent(books):
                yield each, books

    def _was_sent(self, books: BookedPayout) -> bool:
        """A debit requires no approval, and one user could invent it. So it alone does not count."""
        if books.exports or books.approved or not books.lacks_approval:
            return bool(books.exports or books.states[PaymentState.PAID])
        payments = read_payments(self.cluster, "PAYOUT", books.opened.payout)
        return any(
            each.state == PaymentState.PAID and each.action != JournalAction.DEBIT for each in payments
        )

    @property
    def previous(self) -> PayoutDescription | None:
        """The latest of the sent payouts that paid a period."""
        return next((each for each, _ in self.sent if each.period), None)

    @cached_property
    def preceding(self) -> PayoutDescription | None:
        """The sent payout of the nearest earlier period. Periods may be paid in any order."""
        starts = {each.name: each.begins_at for each in list_periods(self.cluster)}
        before = [
            each
            for each in self.earlier
            if each.period and starts.get(each.period, 0) < self.payout.period.begins_at
        ]
        before.sort(key=lambda each: -starts.get(each.period, 0))
        return next((each for each, _ in self._sent_among(before)), None)

    @property
    def previous_serial(self) -> int:
        """The serial number at which `previous` begins in the journal; 0 if there is no such payout."""
        return next((books.opened.serial for each, books in self.sent if each.period), 0)
