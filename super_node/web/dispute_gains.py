"""Says what an accepted dispute means in money, on the owner's page and on the request's."""

from __future__ import annotations

from contextlib import suppress

from super_node.commands import RefusedError
from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.money.journal import is_zero, sum_of
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.pay.currency_units import display
from super_node.runtime.titles import period_title
from super_node.web.earnings import Earnings
from super_node.web.pages import PageError
from super_node.web.visit import visit

PATIENCE_S = 1.0  # for the amounts, which a page can do without


def gain_in_words(dispute: ListedRequest, earnings: Earnings) -> str:
    """Return a sentence for each of the dispute's periods whose amounts are at hand."""
    if earnings.board.at < dispute.closed_at:  # these amounts are from before the decision
        return ""

    sentences = []
    for period in earnings.periods:
        overlap_ms = min(dispute.until, period.until) - max(dispute.begins_at, period.begins_at)
        if overlap_ms > 0:
            with suppress(RefusedError, PageError):
                sentences.append(_in_period(dispute, period, min(overlap_ms, dispute.excused_ms), earnings))
    return " ".join(filter(None, sentences))


def _in_period(dispute: ListedRequest, period: ListedPeriod, excused_ms: int, earnings: Earnings) -> str:
    title = period_title(period.name, year=False)
    gains = earnings.expected_gains(period)
    pay = f"the expected pay for {title}"
    if paid := earnings.payout_of(period):
        payout, currency = paid
        if dispute.closed_at > (payout.begun_at or 0):
            total = _back_pay(dispute, period, earnings)
            amount = "no" if is_zero(total) else f"{display(total, currency)} of"
            return f"The service gets {amount} back pay for {title}."
        gains = visit.site.owners.recorded_gains(period, payout, PATIENCE_S)
        pay = f"the pay for {title}"

    if gains is None:
        return ""
    gain = gains.of(dispute.owner, dispute.follower, excused_ms)
    return f"This adds {gain} to {pay}." if gain else f"This does not change {pay}."


def _back_pay(dispute: ListedRequest, period: ListedPeriod, earnings: Earnings) -> str:
    """Back pay is computed for a service and a period, so several disputes can share one amount."""
    rows = [*visit.site.owners.amounts(dispute.owner).credited_back_pay(), *earnings.waiting_back_pay]
    subject = (period.name, dispute.follower, dispute.owner)
    # The waiting rows can be older than the books. Two rows that begin at the same amount are one row.
    amounts = {row.paid: row.amount for row in rows if (row.period, row.follower, row.owner) == subject}
    return sum_of(list(amounts.values())) if amounts else "0"
