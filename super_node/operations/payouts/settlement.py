"""Computes what a period pays from the cluster's figures, with the owners' balances and back pay.

`super-node payout` and the owner's page both get their amounts here. Nothing in the cluster changes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial

from msgspec.structs import replace

from super_node.ledger.money.journal import MAX_DECIMALS, exact, is_zero, rounded_down
from super_node.ledger.money.payments import UNOWNED, BackPay, Share, Sums
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts.lookups import (
    frozen_plan,
    list_payouts,
    list_periods,
    read_owners,
    read_page,
    read_shares,
    totals_of,
)
from super_node.operations.payouts.old_books import read_balances, read_period_plan
from super_node.pay.compute import Payee, Result, back_pay_of, charged, compute
from super_node.pay.money import display, to_money, to_units
from super_node.pay.plan import Plan
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.formatting import counted
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.rules import Rules
from super_node.runtime.wording import worded

_MOST_NAMED = 5  # owners in a warning


class Settlement:
    """The amounts of one period. All methods raise ClusterError, and `compute` also PlanError."""

    def __init__(self, cluster: Asker, period: ListedPeriod, progress: Progress = quiet) -> None:
        self._cluster, self.period, self._progress = cluster, period, progress
        self._results: dict[str, Result] = {}
        self.warnings: list[str] = []
        self.assumed: Mapping[str, list[Share]] = {}  # for a preview: replaces the shares of paid periods

    @cached_property
    def period_plan(self) -> PeriodPlan | None:
        """What the cluster has of the period's plan; None while it has no books, or lacks the period."""
        return read_period_plan(self._cluster, self.period.name) if self.period.until else None

    def recorded(self, payout: PayoutDescription) -> Result:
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

        For a period that already has a payout, only what came before that payout counts."""
        self.warnings = []
        own, earlier = self._payouts()
        shares, back_pay = self.shares(), self.back_pay(plan, earlier)
        payees = self._payees(plan, self._balances(plan, own, earlier, shares))
        # A node of 0.10.0 must be able to recompute the result before it exports it.
        is_upgraded = self.period_plan is not None and self.period_plan.has_rules_11
        computed = partial(compute, plan, self.period.length_ms, shares, payees, pays_maintenance=is_upgraded)
        result = computed(back_pay)
        if charged(plan, back_pay).total():
            self.warnings += _cost_of_back_pay(plan, result, computed())
        return result

    def shares(self, period: str = "") -> list[Share]:
        """Return the shares of this period, or of another."""
        if period in self.assumed:
            return self.assumed[period]
        full = self.period_plan is not None or not self.period.name  # only the books pay without a period
        return read_shares(self._cluster, period or self.period.name, self._progress, full=full)

    def corrected_since(self, at_ms: int) -> set[str]:
        """Return the periods that were corrected at or after a moment, and still have their figures."""
        kept = (each for each in list_periods(self._cluster) if each.state != "expired")
        return {each.name for each in kept if (each.corrected_at or 0) >= at_ms}

    def earlier_payouts(self, name: str = "") -> list[tuple[PayoutDescription, Sums]]:
        """Return the complete payouts that back pay builds on, newest first: those before the payout with
        this name, or else before this period's own."""
        return self._payouts(name)[1]

    def _payouts(
        self, name: str = ""
    ) -> tuple[PayoutDescription | None, list[tuple[PayoutDescription, Sums]]]:
        live = [each for each in list_payouts(self._cluster) if _counts_for_back_pay(each)]
        if self.period.name and not name:
            name = next((each.name for each in live if each.period == self.period.name), "")
        at = next((at for at, each in enumerate(live) if each.name == name), -1)
        own = live[at] if at >= 0 and live[at].totals else None
        return own, [(each, totals) for each in live[at + 1 :] if (totals := totals_of(each))]

    def _balances(
        self,
        plan: Plan,
        own: PayoutDescription | None,
        earlier: Sequence[tuple[PayoutDescription, Sums]],
        shares: Sequence[Share],
    ) -> Counter[str]:
        """Return what each payee is owed before this payout, in the units of journal.exact."""
        owed: Counter[str] = Counter()
        if own is not None:
            paid = self.recorded(own)
            for row in paid.payments if paid.totals.currency == plan.currency else ():
                owed[row.owner] = exact(row.carried_in) - exact(row.debt)
        elif self.period_plan is not None:
            others: Counter[str] = Counter()
            for each in read_balances(self._cluster, "OWED"):
                if each.currency == plan.currency:
                    owed[each.owner] = exact(each.owed)
                elif exact(each.owed) > 0:
                    others[each.currency] += 1
            self.warnings += (
                f"what is owed to {counted(count, 'owner')} waits for a payout in {currency}: "
                + worded(
                    f"`payout NAME --owed --currency {currency}` pays it",
                    page="pay it from the list of payouts",
                )
                for currency, count in others.items()
            )
        elif previous := next((each for each, totals in earlier if totals.currency == plan.currency), None):
            # Until all nodes are upgraded there are no books, and the previous payout has the balances.
            first_owners = {UNOWNED + each.follower: each.payee for each in shares}  # the latest comes first
            for row in self.recorded(previous).payments:
                owed[first_owners.get(row.owner, row.owner)] += exact(row.carried)
        return owed

    def _payees(self, plan: Plan, owed: Counter[str]) -> dict[str, Payee]:
        """Return the owners with their balances. What is finer than the plan's decimals stays in the
        books."""
        payees = {each: Payee(each, each) for each in owed}
        for owner in read_owners(self._cluster):
            is_recent = (owner.account_changed_at or 0) >= self.period.begins_at
            changed_at = owner.account_changed_at if is_recent else None
            payees[owner.id] = Payee(owner.id, owner.name, owner.account, changed_at)
        for payee, balance in owed.items():
            if units := rounded_down(balance, plan.decimals):
                field = "carried_in" if units > 0 else "debt"
                payees[payee] = replace(payees[payee], **{field: to_money(abs(units), plan.decimals)})
        return payees

    def back_pay(self, plan: Plan, payouts: Sequence[tuple[PayoutDescription, Sums]]) -> list[BackPay]:
        """Return the back pay that the earlier payouts, which come newest first, have left to this plan."""
        for currency in sorted({totals.currency for _, totals in payouts} - {plan.currency}):
            self.warnings += (
                f"the correction to period {period} waits for a payout in {currency}: "
                + worded(
                    f"`payout NAME --owed --back-pay --currency {currency}` pays it",
                    page="pay it from the list of payouts",
                )
                for period in sorted({each.period for each in self.unpaid_back_pay(currency, payouts)})
            )
        budgets = plan.by_group()
        return [
            _within_decimals(each if each.group in budgets else replace(each, group=""), plan.decimals)
            for each in self.unpaid_back_pay(plan.currency, payouts)
        ]

    def unpaid_back_pay(
        self, currency: str, payouts: Sequence[tuple[PayoutDescription, Sums]]
    ) -> list[BackPay]:
        """Return the back pay in one currency. A period's payout pays all that is due when it begins, but a
        payout of what is owed may pay only some owners."""
        periods = {each.name: each for each in list_periods(self._cluster)}
        earlier, found = [each for each, totals in payouts if totals.currency == currency], []
        settled_at = next((each.begun_at or 0 for each in earlier if each.period), 0)
        for at, payout in enumerate(earlier):
            period = periods.get(payout.period)
            if period and period.name in self.assumed:
                period = replace(period, corrected_at=settled_at)
            if period is None or period.corrected_at is None or period.corrected_at < settled_at:
                continue
            if period.state == "expired" and period.corrected_at < (earlier[0].begun_at or 0):
                continue
            if period.state == "expired" or not all(each.sha256 for each in earlier[: at + 1]):
                fix = worded(
                    "`money adjust` can credit the difference", page="a bonus can make up the difference"
                )
                if restored := [each.name for each in earlier[:at] if not each.sha256]:
                    fix += (
                        f". First check the list of payout {' and '.join(restored)}, which may have paid it"
                    )
                self.warnings.append(
                    f"period {period.name} was corrected, but it has expired or was restored: "
                    f"no back pay; {fix}"
                )
                continue
            paid, its_plan = self.recorded(payout), frozen_plan(payout)
            before = [
                it
                for later in earlier[:at]
                for it in self.recorded(later).back_pay
                if it.period == period.name
            ]
            rows = back_pay_of(
                period.name, its_plan, period.length_ms, paid, self.shares(period.name), before
            )
            unspent = exact(paid.totals.remainder) - sum(exact(each.from_unspent) for each in before)
            if not self.period.name or (self.period_plan is not None and self.period_plan.plan is not None):
                rows = [*_funded(rows, its_plan, unspent)]
            found += rows
        return found


def _counts_for_back_pay(payout: PayoutDescription) -> bool:
    """Whether a payout has a period or back pay. The list of a restored payout does not show its back pay."""
    if payout.undone is not None:
        return False
    if payout.period:
        return True
    totals = totals_of(payout)
    is_unknown = not payout.sha256 and payout.rules >= Rules.OWED_BACK_PAY
    return totals is not None and (is_unknown or not is_zero(totals.back_pay))


def _funded(back_pay: Iterable[BackPay], plan: Plan, unspent: int) -> Iterator[BackPay]:
    """Charge the back pay to what its own period has left unspent. A budget without a pool covers all."""
    budgets, unspent = plan.by_group(), rounded_down(max(0, unspent), plan.decimals)
    for each in back_pay:
        units = to_units(each.amount, plan.decimals)
        if budgets[each.group].pool is not None:
            units = min(units, unspent)
            unspent -= units
        yield replace(each, from_unspent=to_money(units, plan.decimals)) if units else each


def _within_decimals(back_pay: BackPay, decimals: int) -> BackPay:
    """Round the back pay down if the plan has fewer decimals than that of its period."""
    unit = 10 ** (MAX_DECIMALS - decimals)
    if not (exact(back_pay.amount) % unit or exact(back_pay.from_unspent) % unit):
        return back_pay
    paid, amount, from_unspent = (
        exact(each) // unit for each in (back_pay.paid, back_pay.amount, back_pay.from_unspent)
    )
    rounded = {"paid": paid, "due": paid + amount, "amount": amount, "from_unspent": from_unspent}
    return replace(back_pay, **{name: to_money(units, decimals) for name, units in rounded.items()})


def _cost_of_back_pay(plan: Plan, result: Result, without: Result) -> list[str]:
    """Return a warning with what the owners earn less because the back pay comes from this period's pool."""
    earned = {each.owner: to_units(each.earned, plan.decimals) for each in result.payments}
    losses = Counter[str]()
    for each in without.payments:
        losses[each.name] += to_units(each.earned, plan.decimals) - earned[each.owner]
    if not (losses := +losses):
        return []
    named = [
        f"{name} {display(to_money(units, plan.decimals))}" for name, units in losses.most_common(_MOST_NAMED)
    ]
    total = display(to_money(losses.total(), plan.decimals), plan.currency)
    return [
        f"back pay that its own period does not cover costs the owners {total} of this period's pool: "
        f"{', '.join(named)}{', …' * (len(losses) > _MOST_NAMED)}. A larger pool avoids that"
    ]
