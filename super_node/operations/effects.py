"""Who gains and who loses by a change, before it applies. Nothing in the cluster changes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto

import msgspec

from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.payments import UNOWNED, BackPay, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plans import Plan
from super_node.operations.payouts.lookups import find_payout, frozen_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import PlanError, back_pay_of, compute, payee_of
from super_node.pay.money import to_money, to_units
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress
from super_node.runtime.wording import owner_label

MOST_EFFECTS = 200  # owners on a page: those who lose most, and those who gain most


class Effect(msgspec.Struct, frozen=True):
    """What an owner earns in a period. before: None if the period had no usable plan."""

    owner: str
    name: str
    before: str | None
    after: str

    @property
    def label(self) -> str:
        """The owner's name, or what to call a service without an owner."""
        return owner_label(self.owner) if self.owner.startswith(UNOWNED) else self.name

    @property
    def change(self) -> str:
        """After − before."""
        return as_decimal(exact(self.after) - exact(self.before or "0"), decimals_of(self.after))


class Basis(StrEnum):
    """The figures that a preview is computed from."""

    CLOSED = auto()
    SO_FAR = auto()
    BACK_PAY = auto()
    FORECAST = auto()
    NEXT = auto()
    AT_BEST = auto()


_TITLES = {
    Basis.CLOSED: "Earned in {}",
    Basis.SO_FAR: "Earned in {}, by the figures so far",
    Basis.BACK_PAY: "Back pay for {}, which a later payout pays",
    Basis.FORECAST: "Earned by the end of {}, if the uptimes stay as they are",
    Basis.NEXT: "Earned in {}, the first whole period with this change",
    Basis.AT_BEST: "Earned by the end of {}, if every service is up from now on",
}


class Preview(msgspec.Struct, frozen=True):
    """The owners whose amount changes in one period, the largest loss first. before, after: of all owners."""

    period: str
    basis: Basis
    currency: str
    before: str
    after: str
    owners: list[Effect]

    @property
    def title(self) -> str:
        """What the amounts are."""
        return _TITLES[self.basis].format(self.period)


def compared(
    period: str,
    basis: Basis,
    plan: Plan,
    before: Mapping[str, int],
    after: Mapping[str, int],
    names: Mapping[str, str],
) -> Preview:
    """Return the preview for two results of Pricing.amounts. names: of the owners, by id."""

    def money(units: int) -> str:
        return to_money(units, plan.decimals)

    changes = sorted((after.get(each, 0) - before.get(each, 0), each) for each in {*before, *after})
    effects = [
        Effect(owner, names.get(owner) or owner, money(before.get(owner, 0)), money(after.get(owner, 0)))
        for change, owner in changes
        if change
    ]
    return Preview(
        period, basis, plan.currency, money(sum(before.values())), money(sum(after.values())), effects
    )


class Pricing:
    """Prices other shares than a period's own. The constructor raises ClusterError and PlanError."""

    def __init__(self, cluster: Asker, period: ListedPeriod, progress: Progress) -> None:
        if period.state == "expired":
            raise PlanError("the period has expired")
        self.period, self.settlement = period, Settlement(cluster, period, progress)
        settlement, planned = self.settlement, self.settlement.period_plan
        payout = find_payout(cluster, period.payout) if period.payout else None
        plan = frozen_plan(payout) if payout else planned.plan if planned else None
        if plan is None or (payout and payout.totals and not payout.sha256):
            raise PlanError("the period has no plan, or its payout was restored from a list")
        self.plan: Plan = plan
        self.paid = settlement.recorded(payout) if payout and payout.totals else None
        self._back_pay = [] if self.paid else settlement.back_pay(plan, settlement.earlier_payouts())

    def assume(self, paid_periods: Mapping[str, list[Share]]) -> None:
        """Let this period's pool bear the back pay that other shares of paid periods would cause."""
        if paid_periods and not self.paid:
            self.settlement.assumed = paid_periods
            self._back_pay = self.settlement.back_pay(self.plan, self.settlement.earlier_payouts())

    @property
    def basis(self) -> Basis:
        """What `amounts` returns for the period's own figures."""
        if self.paid:
            return Basis.BACK_PAY
        return Basis.SO_FAR if self.period.state == "running" else Basis.CLOSED

    def amounts(self, shares: Sequence[Share]) -> dict[str, int]:
        """Return what each owner earns; in a paid period, what excuses have added. Raises PlanError."""
        period, plan = self.period, self.plan
        if self.paid is None:
            return earned(plan, period.length_ms, shares, self._back_pay)
        amounts: dict[str, int] = {}
        for each in back_pay_of(period.name, plan, period.length_ms, self.paid, shares, ()):
            amounts[payee_of(each)] = amounts.get(payee_of(each), 0) + to_units(each.amount, plan.decimals)
        return amounts


def earned(
    plan: Plan, length_ms: int, shares: Sequence[Share], back_pay: Sequence[BackPay] = ()
) -> dict[str, int]:
    """Return what each owner earns, in the currency's smallest unit. Raises PlanError."""
    payments = compute(plan, length_ms, shares, {}, back_pay).payments
    return {each.owner: to_units(each.earned, plan.decimals) for each in payments}
