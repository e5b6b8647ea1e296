"""Computes what a period pays from the cluster's figures, with carried amounts and back pay.

`super-node payout` and the owner's page both get their amounts here. Nothing in the cluster changes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from super_node.ledger.money.payments import UNOWNED, BackPay, Share, Sums
from super_node.pay.compute import Payee, PlanError, Result, back_pay_of, compute
from super_node.pay.money import to_money, to_units
from super_node.pay.plan import Plan
from super_node.pay.reading import (
    Payout,
    Period,
    frozen_plan,
    list_payouts,
    list_periods,
    read_owners,
    read_page,
    read_shares,
    totals_of,
)
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet


class Settlement:
    """The amounts of one period. All methods raise ClusterError, and `compute` also PlanError."""

    def __init__(self, cluster: Asker, period: Period, progress: Progress = quiet) -> None:
        self._cluster, self.period, self._progress = cluster, period, progress
        self._results: dict[str, Result] = {}
        self.warnings: list[str] = []

    def recorded(self, payout: Payout) -> Result:
        """Return the result of a complete payout."""
        totals = totals_of(payout)
        if totals is None:
            raise ClusterError(f"payout {payout.name} is not complete")
        if payout.name not in self._results:
            result = Result([], [], [], totals)
            for number in range(payout.pages):
                page = read_page(self._cluster, payout, number)
                result.lines.extend(page.lines)
                result.back_pay.extend(page.back_pay)
                result.payments.extend(page.payments)
                self._progress(f"reading payout {payout.name}", number + 1, payout.pages)
            self._results[payout.name] = result
        return self._results[payout.name]

    def compute(self, plan: Plan) -> Result:
        """Return what the period pays under a plan, as the cluster is now. Nothing changes.

        For a period that already has a payout, only the payouts before that one count."""
        periods = {each.name: each for each in list_periods(self._cluster)}
        live = [each for each in list_payouts(self._cluster) if each.period and each.undone is None]
        own = next((at for at, each in enumerate(live) if each.period == self.period.name), -1)
        earlier = [(each, totals) for each in live[own + 1 :] if (totals := totals_of(each))]
        same = [each for each, totals in earlier if totals.currency == plan.currency]
        self.warnings = list(_other_currencies(earlier, periods, plan))
        shares = read_shares(self._cluster, self.period.name, self._progress)
        back_pay = list(self._back_pay(same, periods))
        return compute(plan, self.period.length_ms, shares, self._payees(plan, same[:1], shares), back_pay)

    def _payees(self, plan: Plan, previous: Sequence[Payout], shares: Sequence[Share]) -> dict[str, Payee]:
        """Return the owners, with what the previous payout has carried for them."""
        payments = [each for payout in previous for each in self.recorded(payout).payments]
        first_owners = {
            UNOWNED + each.follower: each.payee for each in shares
        }  # the latest owner comes first
        carried: dict[str, int] = {}
        for payment in payments:
            payee = first_owners.get(payment.owner, payment.owner)
            try:
                carried[payee] = carried.get(payee, 0) + to_units(payment.carried, plan.decimals)
            except ValueError as problem:
                raise PlanError(
                    f"the amount carried for {payee} does not fit payouts.decimals: {problem}"
                ) from None
        payees = {each: Payee(each, each) for each in carried}
        for owner in read_owners(self._cluster):
            is_recent = (owner.account_changed_at or 0) >= self.period.begins_at
            changed_at = owner.account_changed_at if is_recent else None
            payees[owner.id] = Payee(owner.id, owner.name, owner.account, changed_at)
        for payee, units in carried.items():
            payees[payee] = msgspec.structs.replace(payees[payee], carried_in=to_money(units, plan.decimals))
        return payees

    def _back_pay(self, earlier: Sequence[Payout], periods: dict[str, Period]) -> Iterator[BackPay]:
        """Yield the back pay for corrections since the latest of the earlier payouts, which come newest
        first."""
        for at, payout in enumerate(earlier):
            period = periods.get(payout.period)
            if period is None or (period.corrected_at or 0) < (earlier[0].begun_at or 0):
                continue
            if period.state == "expired" or not all(each.sha256 for each in earlier[: at + 1]):
                self.warnings.append(
                    f"period {period.name} was corrected, but it has expired or was restored: no back pay"
                )
                continue
            paid = self.recorded(payout)
            yield from back_pay_of(
                *(period.name, frozen_plan(payout), period.length_ms, paid.totals, paid.lines),
                read_shares(self._cluster, period.name, self._progress),
                [each for later in earlier[:at] for each in self.recorded(later).back_pay],
            )


def _other_currencies(
    earlier: Sequence[tuple[Payout, Sums]], periods: dict[str, Period], plan: Plan
) -> Iterator[str]:
    """Yield a warning for each carried amount and correction that only another currency can pay."""
    latest: dict[str, Payout] = {}
    for payout, totals in earlier:
        currency, period = totals.currency, periods.get(payout.period)
        if currency == plan.currency:
            continue
        if latest.setdefault(currency, payout) is payout and totals.carried.strip("0."):
            yield f"{totals.carried} carried by payout {payout.name} waits for a payout in {currency}"
        if period and (period.corrected_at or 0) >= (latest[currency].begun_at or 0):
            yield f"the correction to period {period.name} waits for a payout in {currency}"
