"""Computes what accepting a request would mean in money. Nothing in the cluster changes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from msgspec.structs import replace

from super_node.ledger.measurement.uptime import overlap_ms
from super_node.ledger.money.journal import DUE, exact
from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Plan
from super_node.operations.requests import Request
from super_node.pay.books import Balance, PaymentState, read_balances, read_payments, read_payout_state
from super_node.pay.compute import PlanError, back_pay_of, compute
from super_node.pay.money import to_money, to_units
from super_node.pay.reading import Period, find_payout, frozen_plan, list_periods
from super_node.pay.settlement import Settlement
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet


class Cost(NamedTuple):
    """A dispute's effect on one period. Without a currency it is unknown: the period has expired, or has no
    plan that can be applied.

    gain: what the owner earns more; back pay if the period `is_paid`. from_others: the part that the other
    owners earn less, or that a later period's pool covers. from_budget: the part that the payer spends more.
    """

    period: Period
    is_paid: bool = False
    currency: str = ""
    gain: str = "0"
    from_others: str = "0"
    from_budget: str = "0"


class AccountEffect(NamedTuple):
    """`owed` and `due` would go to a new account. `sent` keeps the account that it has."""

    owed: list[Balance]
    due: list[PaymentState]
    sent: list[PaymentState]


def account_effect(cluster: Asker, owner: str) -> AccountEffect:
    """Return the money that a change of account concerns. Raises ClusterError."""
    effect = AccountEffect(
        [it for it in read_balances(cluster, "OWNER", owner) if exact(it.owed) > 0], [], []
    )
    for each in read_payments(cluster, "OWNER", owner, "OPEN"):
        payout = read_payout_state(cluster, each.payout) if each.state == DUE else None
        (effect.due if payout and not payout.is_imported else effect.sent).append(each)
    return effect


def dispute_costs(
    cluster: Asker, requests: Sequence[Request], progress: Progress = quiet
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


def _downtime_ms(request: Request, period: Period) -> int:
    return overlap_ms(request.downtime, period.until) - overlap_ms(request.downtime, period.begins_at)


class _Pricing:
    """Reads a period once for all of its disputes. The constructor raises PlanError."""

    def __init__(self, cluster: Asker, period: Period, progress: Progress) -> None:
        if period.state == "expired":
            raise PlanError("the period has expired")
        self._period, settlement = period, Settlement(cluster, period, progress)
        payout = find_payout(cluster, period.payout) if period.payout else None
        planned = settlement.period_plan
        plan = frozen_plan(payout) if payout else planned.plan if planned else None
        if plan is None or (payout and payout.totals and not payout.sha256):
            raise PlanError("the period has no plan, or its payout was restored from a list")
        self._plan: Plan = plan
        self._paid = settlement.recorded(payout) if payout and payout.totals else None
        self._back_pay = [] if self._paid else settlement.back_pay(plan, settlement.earlier_payouts())
        self._shares = settlement.shares()
        self._before = self._amounts(self._shares)

    def _amounts(self, shares: Sequence[Share]) -> dict[str, int]:
        """Return what each owner earns; in a paid period, what corrections have added."""
        period, plan = self._period, self._plan
        if self._paid is None:
            payments = compute(plan, period.length_ms, shares, {}, self._back_pay).payments
            return {each.owner: to_units(each.earned, plan.decimals) for each in payments}
        amounts: dict[str, int] = {}
        for each in back_pay_of(period.name, plan, period.length_ms, self._paid, shares, ()):
            amounts[each.owner] = amounts.get(each.owner, 0) + to_units(each.amount, plan.decimals)
        return amounts

    def cost(self, request: Request) -> Cost:
        plan, before, shares, group = self._plan, self._before, [*self._shares], ""
        for at, share in enumerate(shares):
            if (share.follower, share.owner) == (request.follower, request.owner):
                shares[at], group = _excused(share, _downtime_ms(request, self._period)), share.group
        after, budgets = self._amounts(shares), plan.by_group()
        # Back pay goes to the owner that a service had at the payout, which is "" if it had none.
        owners = request.owner, ""
        gain = max(0, sum(after.get(each, 0) - before.get(each, 0) for each in owners))
        if self._paid is None:
            from_budget = sum(after.values()) - sum(before.values())
        elif budgets.get(group, budgets[""]).pool is None:
            from_budget = gain
        else:
            from_budget = to_units(self._paid.totals.remainder, plan.decimals) - sum(before.values())
        from_budget = min(max(from_budget, 0), gain)
        amounts = (to_money(each, plan.decimals) for each in (gain, gain - from_budget, from_budget))
        return Cost(self._period, self._paid is not None, plan.currency, *amounts)


def _excused(share: Share, downtime_ms: int) -> Share:
    ms = min(downtime_ms, share.down_ms)
    return replace(
        share,
        down_ms=share.down_ms - ms,
        maintenance_ms=share.maintenance_ms + ms,
        excused_ms=share.excused_ms + ms,
    )
