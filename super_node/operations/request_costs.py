"""Computes what accepting a request would mean in money. Nothing in the cluster changes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.measurement.uptime import overlap_ms
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.journal import exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger_client import LedgerClient
from super_node.operations.effects import Preview, Pricing, compared
from super_node.pay.compute import PlanError
from super_node.pay.currency_units import to_money, to_units
from super_node.runtime.asking import Asker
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
    preview: Preview | None = None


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

    for period in reversed(LedgerClient(cluster).period.all_periods()):
        disputes = [request for request in requests if _downtime_ms(request, period)]
        if not disputes:
            continue
        try:
            pricing = _DisputePricing(cluster, period, progress)
        except PlanError:
            pricing = None

        for done, dispute in enumerate(disputes):
            progress("computing what the disputes cost", done, len(disputes))
            costs[dispute.id].append(pricing.cost(dispute) if pricing else Cost(period))
    return costs


def _downtime_ms(request: ListedRequest, period: ListedPeriod) -> int:
    return overlap_ms(request.downtime, period.until) - overlap_ms(request.downtime, period.begins_at)


class _DisputePricing(Pricing):
    """Reads a period once for all of its disputes. The constructor raises PlanError."""

    def __init__(self, cluster: Asker, period: ListedPeriod, progress: Progress) -> None:
        super().__init__(cluster, period, progress)
        self._names = {owner.id: owner.name for owner in LedgerClient(cluster).owner.list_all()}
        self._shares = self.settlement.shares()
        self._before = self.amounts(self._shares)

    def cost(self, request: ListedRequest) -> Cost:
        """Return what accepting one dispute changes in this period."""
        shares = list(self._shares)
        group = ""
        for position, share in enumerate(shares):
            if share.follower == request.follower and share.owner == request.owner:
                shares[position] = _excused(share, _downtime_ms(request, self.period))
                group = share.group
        after = self.amounts(shares)

        # Back pay goes to the payee that a service had at the payout.
        payees = [request.owner, UNOWNED + request.follower]
        change = sum(after.get(payee, 0) - self._before.get(payee, 0) for payee in payees)
        gain = max(0, change)
        from_budget = self._from_budget(gain, group, after)

        decimals = self.plan.decimals
        return Cost(
            period=self.period,
            is_paid=self.paid is not None,
            currency=self.plan.currency,
            gain=to_money(gain, decimals),
            from_others=to_money(gain - from_budget, decimals),
            from_budget=to_money(from_budget, decimals),
            preview=compared(self.period.name, self.basis, self.plan, self._before, after, self._names),
        )

    def _from_budget(self, gain: int, group: str, after: Mapping[str, int]) -> int:
        """Return the part of an owner's gain that the payer spends in addition."""
        budgets = self.plan.by_group()
        if self.paid is None:  # the growth of the period's total
            available = sum(after.values()) - sum(self._before.values())
        elif budgets.get(group, budgets[""]).pool is None:  # no pool limits the pay
            available = gain
        else:  # what the payout and the earlier back pay have left of the pool
            available = to_units(self.paid.totals.remainder, self.plan.decimals) - sum(self._before.values())
        return min(max(available, 0), gain)


def _excused(share: Share, downtime_ms: int) -> Share:
    """Return a share in which this much downtime has become maintenance."""
    excused_ms = min(downtime_ms, share.down_ms)
    return replace(
        share,
        down_ms=share.down_ms - excused_ms,
        maintenance_ms=share.maintenance_ms + excused_ms,
        excused_ms=share.excused_ms + excused_ms,
    )
