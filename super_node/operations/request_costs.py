"""Computes what accepting a request would mean in money. Nothing in the cluster changes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.measurement.uptime import overlap_ms
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.journal import exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.operations.effects import Preview, Pricing, compared
from super_node.operations.payouts.lookups import list_periods, read_owners
from super_node.operations.payouts.old_books import read_balances, read_payments, read_payout_state
from super_node.pay.compute import PlanError
from super_node.pay.money import to_money, to_units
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
    effect = AccountEffect(
        [it for it in read_balances(cluster, "OWNER", owner) if exact(it.owed) > 0], [], []
    )
    for each in read_payments(cluster, "OWNER", owner, "OPEN"):
        payout = read_payout_state(cluster, each.payout) if each.state == PaymentState.DUE else None
        (effect.due if payout and not payout.is_imported else effect.sent).append(each)
    return effect


def dispute_costs(
    cluster: Asker, requests: Sequence[ListedRequest], progress: Progress = quiet
) -> dict[str, list[Cost]]:
    """Return the costs by request, as if each were the only one accepted. Raises ClusterError."""
    costs: dict[str, list[Cost]] = {each.id: [] for each in requests}
    for period in reversed(list_periods(cluster)) if any(each.downtime for each in requests) else ():
        disputes = [each for each in requests if _downtime_ms(each, period)]
        try:
            pricing = _Pricing(cluster, period, progress) if disputes else None
        except PlanError:
            pricing = None
        for done, each in enumerate(disputes):
            progress("computing what the disputes cost", done, len(disputes))
            costs[each.id].append(pricing.cost(each) if pricing else Cost(period))
    return costs


def _downtime_ms(request: ListedRequest, period: ListedPeriod) -> int:
    return overlap_ms(request.downtime, period.until) - overlap_ms(request.downtime, period.begins_at)


class _Pricing(Pricing):
    """Reads a period once for all of its disputes. The constructor raises PlanError."""

    def __init__(self, cluster: Asker, period: ListedPeriod, progress: Progress) -> None:
        super().__init__(cluster, period, progress)
        self._names = {each.id: each.name for each in read_owners(cluster)}
        self._shares = self.settlement.shares()
        self._before = self.amounts(self._shares)

    def cost(self, request: ListedRequest) -> Cost:
        plan, before, shares, group = self.plan, self._before, [*self._shares], ""
        for at, share in enumerate(shares):
            if (share.follower, share.owner) == (request.follower, request.owner):
                shares[at], group = _excused(share, _downtime_ms(request, self.period)), share.group
        after, budgets = self.amounts(shares), plan.by_group()
        # Back pay goes to the payee that a service had at the payout.
        owners = request.owner, UNOWNED + request.follower
        gain = max(0, sum(after.get(each, 0) - before.get(each, 0) for each in owners))
        if self.paid is None:
            from_budget = sum(after.values()) - sum(before.values())
        elif budgets.get(group, budgets[""]).pool is None:
            from_budget = gain
        else:
            from_budget = to_units(self.paid.totals.remainder, plan.decimals) - sum(before.values())
        from_budget = min(max(from_budget, 0), gain)
        total, others, budget = (
            to_money(it, plan.decimals) for it in (gain, gain - from_budget, from_budget)
        )
        preview = compared(self.period.name, self.basis, plan, before, after, self._names)
        return Cost(self.period, self.paid is not None, plan.currency, total, others, budget, preview)


def _excused(share: Share, downtime_ms: int) -> Share:
    ms = min(downtime_ms, share.down_ms)
    return replace(
        share,
        down_ms=share.down_ms - ms,
        maintenance_ms=share.maintenance_ms + ms,
        excused_ms=share.excused_ms + ms,
    )
