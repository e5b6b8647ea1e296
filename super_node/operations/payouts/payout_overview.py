"""Lists the payouts, the periods without a payout, and the followers' own claims that wait for payment."""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription, PayoutStatus, WaitingClaim
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.review import PayoutStep, next_step
from super_node.operations.payouts.runs import all_claims
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress, quiet


class PayoutOverview(NamedTuple):
    """Payouts and periods are newest first, and claims oldest first."""

    payouts: list[PayoutDescription]
    unpaid_periods: list[ListedPeriod]
    own_claims: list[WaitingClaim]
    left_due: list[ListedPayment]  # payments that are not paid although their payout is marked as paid
    owed: list[ListedBalance]


def read_overview(
    cluster: Asker, progress: Progress = quiet, *, with_left_due: bool = True
) -> PayoutOverview:
    """Return what has been paid, and what waits for payment. with_left_due: that reads all open payments."""
    reward = LedgerClient(cluster).reward
    progress("reading payouts", 0, 0)
    payouts = reward.all_payouts()
    for payout in payouts:
        if payout.followers is None:  # a payout that 0.1.0 has stored has no sums
            claims = all_claims(reward.due, payout.name, progress)
            payout.followers = len(claims)
            payout.points = sum(points for _, points in claims)

    unpaid_periods = _unpaid_periods(cluster)
    own_claims = _waiting_claims(cluster, progress)
    left_due, owed = _open_money(cluster, payouts, with_left_due)
    return PayoutOverview(payouts, unpaid_periods, own_claims, left_due, owed)


def open_steps(cluster: Asker, payouts: list[PayoutDescription]) -> dict[str, PayoutStep]:
    """Return the next_step of each unpaid payout that has payments, if the user may read the books."""
    steps = {}
    with suppress(NoPermissionError):
        for payout in payouts:
            if payout.state != PayoutStatus.TO_PAY or not payout.totals:
                continue
            books = LedgerClient(cluster).money.payout(payout.name)
            if books and any(books.states.values()):
                steps[payout.name] = next_step(payout, books)
    return steps


def _open_money(
    cluster: Asker, payouts: list[PayoutDescription], with_left_due: bool
) -> tuple[list[ListedPayment], list[ListedBalance]]:
    money = LedgerClient(cluster).money
    try:
        open_payments = money.all_payments(only_open=True) if with_left_due else []
        balances = money.all_balances(owed=True)
    except NoPermissionError:
        return [], []

    paid = {payout.name for payout in payouts if payout.paid_at}
    left_due = [payment for payment in open_payments if payment.payout in paid]
    return left_due, balances


def _unpaid_periods(cluster: Asker) -> list[ListedPeriod]:
    return [period for period in LedgerClient(cluster).period.all_periods() if period.payout is None]


def _waiting_claims(cluster: Asker, progress: Progress) -> list[WaitingClaim]:
    claims: list[WaitingClaim] = []
    for page in LedgerClient(cluster).reward.unpaid_pages():
        claims += page
        progress("reading own claims", len(claims), 0)
    return claims
