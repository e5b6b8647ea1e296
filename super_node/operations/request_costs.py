"""Computes what accepting a request would mean in money. Nothing in the cluster changes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.enrollment.request_commands import excuse_id
from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.measurement.uptime import overlap_ms
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.correction_replies import PreviewedChange
from super_node.ledger.money.journal import as_decimal, exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.fleet import excuse_command
from super_node.operations.effects import Basis, Preview
from super_node.operations.fleet.forecast import with_expected
from super_node.operations.fleet.roster import read_roster
from super_node.operations.forecast import BackPayByCurrency
from super_node.operations.previews import Previewer
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress, quiet


class Cost(NamedTuple):
    """A dispute's effect on one period. Without a currency it is unknown: the period has expired, or has no
    plan that can be applied.

    gain: what the owner earns more; back pay if the period `is_paid`. from_others: the part that the other
    owners earn less, or that a later period's pool covers. from_budget: the part that the payer spends more.
    """

    period: ListedPeriod
    is_paid: bool = False
    currency: str = ""
    gain: str = "0"
    from_others: str = "0"
    from_budget: str = "0"
    previews: Sequence[Preview] = ()  # of the whole dispute


class AccountEffect(NamedTuple):
    """`owed` and `due` would go to a new account. `sent` keeps the account that it has."""

    owed: list[ListedBalance]
    due: list[ListedPayment]
    sent: list[ListedPayment]


def account_effect(cluster: Asker, owner: str) -> AccountEffect:
    """Return the money that a change of account concerns. Raises ClusterError."""
    money = LedgerClient(cluster).money
    owed = [balance for balance in money.all_balances(owner=owner) if exact(balance.owed) > 0]

    due = []
    sent = []
    for payment in money.all_payments(owner=owner, only_open=True):
        payout = money.payout(payment.payout) if payment.state == PaymentState.DUE else None
        if payout and not payout.is_imported:
            due.append(payment)
        else:
            sent.append(payment)
    return AccountEffect(owed=owed, due=due, sent=sent)


def dispute_costs(
    cluster: Asker, requests: Sequence[ListedRequest], progress: Progress = quiet
) -> dict[str, list[Cost]]:
    """Return the costs by request, as if each were the only one accepted. Raises ClusterError."""
    costs: dict[str, list[Cost]] = {request.id: [] for request in requests}
    if not any(request.downtime for request in requests):
        return costs

    previewer = Previewer(cluster)
    with suppress(NoPermissionError):
        previewer.use_roster(read_roster(cluster))

    all_periods = LedgerClient(cluster).period.all_periods()[::-1]
    for done, dispute in enumerate(requests):
        progress("computing what the disputes cost", done, len(requests))
        if periods := [period for period in all_periods if _downtime_ms(dispute, period)]:
            costs[dispute.id] = list(_costs(previewer, dispute, periods))
    return costs


def _downtime_ms(request: ListedRequest, period: ListedPeriod) -> int:
    return overlap_ms(request.downtime, period.until) - overlap_ms(request.downtime, period.begins_at)


def _costs(previewer: Previewer, dispute: ListedRequest, periods: Sequence[ListedPeriod]) -> Iterator[Cost]:
    """Preview the excuse that accepting a dispute makes."""
    begin = dispute.begins_at
    end = dispute.until
    command = excuse_command(excuse_id(dispute), str(begin), str(end), "preview", follower=dispute.follower)
    change = previewer.run({dispute.follower: [command]}, previewer.overlapping(begin, end))
    previews = with_expected(previewer, change)
    by_period = {preview.period: preview for preview in previews}
    payees = (dispute.owner, UNOWNED + dispute.follower)  # back pay goes to the payee at the payout

    for period in periods:
        plan = None if period.state == PeriodState.EXPIRED else previewer.forecast.plan_of(period)
        if plan is None or not previewer.forecast.has_usable_plan(period):
            yield Cost(period, previews=previews)
            continue

        gain = 0
        from_budget = 0
        if preview := by_period.get(period.name):
            gain = max(0, sum(exact(effect.change) for effect in preview.owners if effect.owner in payees))
            from_budget = min(max(0, _further_spending(previewer, change, preview)), gain)
        yield Cost(
            period=period,
            is_paid=previewer.forecast.is_paid(period),
            currency=plan.currency,
            gain=as_decimal(gain, plan.decimals),
            from_others=as_decimal(gain - from_budget, plan.decimals),
            from_budget=as_decimal(from_budget, plan.decimals),
            previews=previews,
        )


def _further_spending(previewer: Previewer, change: PreviewedChange, preview: Preview) -> int:
    """Return how much more of a period's own budget a change uses."""
    if preview.basis != Basis.BACK_PAY:
        return exact(preview.after) - exact(preview.before)

    def from_unspent(back_pay: BackPayByCurrency) -> int:
        rows = back_pay.get(preview.currency, ())
        return sum(exact(row.from_unspent) for row in rows if row.period == preview.period)

    return from_unspent(previewer.back_pay_after(change)) - from_unspent(previewer.forecast.back_pay)
