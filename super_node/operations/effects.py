"""Who gains and who loses by a change, before it applies. Nothing in the cluster changes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto
from typing import assert_never

import msgspec

from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.payments import UNOWNED, BackPay, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plans import Plan
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.back_pay import back_pay_of
from super_node.pay.compute import PlanError, compute, payee_of
from super_node.pay.currency_units import to_money, to_units
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress
from super_node.runtime.wording import owner_label

MAX_EFFECTS = 200  # owners on a page: those who lose most, and those who gain most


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
        match self.basis:
            case Basis.CLOSED:
                return f"Earned in {self.period}"
            case Basis.SO_FAR:
                return f"Earned in {self.period}, by the figures so far"
            case Basis.BACK_PAY:
                return f"Back pay for {self.period}, which a later payout pays"
            case Basis.FORECAST:
                return f"Earned by the end of {self.period}, if the uptimes stay as they are"
            case Basis.NEXT:
                return f"Earned in {self.period}, the first whole period with this change"
            case Basis.AT_BEST:
                return f"Earned by the end of {self.period}, if every service is up from now on"
            case _:
                assert_never(self.basis)


def compared(
    period: str,
    basis: Basis,
    plan: Plan,
    before: Mapping[str, int],
    after: Mapping[str, int],
    names: Mapping[str, str],
) -> Preview:
    """Return the preview for two results of Pricing.amounts. names: of the owners, by id."""
    changes = {owner: after.get(owner, 0) - before.get(owner, 0) for owner in before.keys() | after.keys()}
    affected = [owner for owner, change in changes.items() if change]
    affected.sort(key=lambda owner: (changes[owner], owner))

    effects = [
        Effect(
            owner=owner,
            name=names.get(owner) or owner,
            before=to_money(before.get(owner, 0), plan.decimals),
            after=to_money(after.get(owner, 0), plan.decimals),
        )
        for owner in affected
    ]
    return Preview(
        period=period,
        basis=basis,
        currency=plan.currency,
        before=to_money(sum(before.values()), plan.decimals),
        after=to_money(sum(after.values()), plan.decimals),
        owners=effects,
    )


class Pricing:
    """Prices other shares than a period's own. The constructor raises ClusterError and PlanError."""

    def __init__(self, cluster: Asker, period: ListedPeriod, progress: Progress) -> None:
        if period.state == PeriodState.EXPIRED:
            raise PlanError("the period has expired")
        self.period = period
        self.settlement = Settlement(cluster, period, progress)

        payout = LedgerClient(cluster).reward.find_payout(period.payout) if period.payout else None
        plan = None
        if payout:
            plan = frozen_plan(payout)
        elif self.settlement.period_plan:
            plan = self.settlement.period_plan.plan
        if plan is None or (payout and payout.totals and payout.is_from_list):
            raise PlanError("the period has no plan, or its payout was restored from a list")
        self.plan: Plan = plan

        self.paid = self.settlement.recorded(payout) if payout and payout.totals else None
        self._back_pay: Sequence[BackPay] = []
        if not self.paid:
            self._back_pay = self.settlement.back_pay(plan, self.settlement.earlier_payouts())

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
        return Basis.SO_FAR if self.period.state == PeriodState.RUNNING else Basis.CLOSED

    def amounts(self, shares: Sequence[Share]) -> dict[str, int]:
        """Return what each owner earns; in a paid period, what excuses have added. Raises PlanError."""
        length_ms = self.period.length_ms
        if self.paid is None:
            return earned(self.plan, length_ms, shares, self._back_pay)

        amounts: dict[str, int] = {}
        for back_pay in back_pay_of(self.period.name, self.plan, length_ms, self.paid, shares, ()):
            payee = payee_of(back_pay)
            amounts[payee] = amounts.get(payee, 0) + to_units(back_pay.amount, self.plan.decimals)
        return amounts


def earned(
    plan: Plan, length_ms: int, shares: Sequence[Share], back_pay: Sequence[BackPay] = ()
) -> dict[str, int]:
    """Return what each owner earns, in the currency's smallest unit. Raises PlanError."""
    payments = compute(plan, length_ms, shares, {}, back_pay).payments
    return {payment.owner: to_units(payment.earned, plan.decimals) for payment in payments}
