"""Reads a period's shares, the owners' balances and the earlier payouts, and has pay/ compute the amounts.

These are the amounts of a payout that is made now; operations/forecast.py has those of later payouts.
Nothing in the cluster changes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property

from msgspec.structs import replace

from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.journal import exact, is_zero, rounded_down
from super_node.ledger.money.payments import BackPay, Share, Sums
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import frozen_plan, totals_of
from super_node.operations.payouts.plan_advice import plan_advice
from super_node.pay.back_pay import back_pay_of, fitted_to, funded_from_unspent
from super_node.pay.compute import BudgetError, Payee, PayoutResult, PlanError, back_pay_by_budget, compute
from super_node.pay.currency_units import display, to_money, to_units
from super_node.pay.plan import Plan
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.rules import Rules
from super_node.runtime.wording import worded

_MAX_NAMED = 5  # owners in a warning
_PAY_FROM_LIST = "pay it from the list of payouts"

CompletePayouts = Sequence[tuple[PayoutDescription, Sums]]  # newest first, each with its totals


class Settlement:
    """The amounts of one period. All methods raise ClusterError, and `compute` also PlanError."""

    def __init__(self, cluster: Asker, period: ListedPeriod, progress: Progress = quiet) -> None:
        self.period = period
        self._client = LedgerClient(cluster)
        self._progress = progress
        self._results: dict[str, PayoutResult] = {}
        self.warnings: list[str] = []

    @cached_property
    def period_plan(self) -> PeriodPlan | None:
        """What the cluster has of the period's plan; None if it lacks the period."""
        return self._client.plan.show(self.period.name) if self.period.until else None

    def recorded(self, payout: PayoutDescription) -> PayoutResult:
        """Return the result of a complete payout."""
        totals = totals_of(payout)
        if totals is None:
            raise ClusterError(f"payout {payout.name} is not complete")

        if payout.name not in self._results:
            result = PayoutResult([], [], [], totals)
            for number in range(payout.pages):
                page = self._client.money.recorded_page(payout, number)
                result.lines.extend(page.lines)
                result.back_pay.extend(page.back_pay)
                result.payments.extend(page.payments)
                self._progress(f"reading payout {payout.name}", number + 1, payout.pages)
            self._results[payout.name] = result
        return self._results[payout.name]

    def compute(self, plan: Plan) -> PayoutResult:
        """Return what the period pays under a plan, as the cluster is now. Nothing changes.

        For a period that already has a payout, only what came before that payout counts."""
        self.warnings = []
        own_payout, earlier_payouts = self._payouts()
        shares = self.shares()
        back_pay = self.back_pay(plan, earlier_payouts)

        if own_payout is not None:
            balances = self._balances_recorded_in(own_payout, plan.currency)
        else:
            balances = self._balances_in_books(plan.currency)
        payees = payees_with(self._client.owner.list_all(), balances, self.period, plan)

        length_ms = self.period.length_ms
        try:
            result = compute(plan, length_ms, shares, payees, back_pay)
        except BudgetError as error:
            advice = plan_advice("that budget", self.period.name, self.period.payout or "")
            raise PlanError(f"{error}. To do so, {advice}") from error

        if back_pay_by_budget(plan, back_pay).total():
            without_back_pay = compute(plan, length_ms, shares, payees)
            self.warnings += _cost_of_back_pay(plan, result, without_back_pay)
        return result

    def shares(self, period: str = "") -> list[Share]:
        """Return the shares of this period, or of another."""
        return self._client.period.all_shares(period or self.period.name, self._progress, full=True)

    def corrected_since(self, at_ms: int) -> set[str]:
        """Return the periods that were corrected at or after a moment, and still have their figures."""
        kept = [period for period in self._client.period.all_periods() if period.state != PeriodState.EXPIRED]
        return {period.name for period in kept if (period.corrected_at or 0) >= at_ms}

    def earlier_payouts(self, name: str = "") -> list[tuple[PayoutDescription, Sums]]:
        """Return the complete payouts that back pay builds on, newest first: those before the payout with
        this name, or else before this period's own."""
        _own, earlier = self._payouts(name)
        return earlier

    def _payouts(
        self, name: str = ""
    ) -> tuple[PayoutDescription | None, list[tuple[PayoutDescription, Sums]]]:
        """Return the named payout or this period's, if it is complete, and the complete payouts before it."""
        payouts = [payout for payout in self._client.reward.all_payouts() if _counts_for_back_pay(payout)]
        if self.period.name and not name:
            name = next((payout.name for payout in payouts if payout.period == self.period.name), "")

        own = None
        earlier = payouts
        for position, payout in enumerate(payouts):
            if payout.name == name:
                own = payout if payout.totals else None
                earlier = payouts[position + 1 :]
                break
        return own, [(payout, totals) for payout in earlier if (totals := totals_of(payout))]

    # --- What each payee is owed before this payout, in the units of journal.exact

    def _balances_in_books(self, currency: str) -> dict[str, int]:
        owed = {}
        owners_by_other_currency: Counter[str] = Counter()
        for balance in self._client.money.all_balances(owed=True):
            if balance.currency == currency:
                owed[balance.owner] = exact(balance.owed)
            elif exact(balance.owed) > 0:
                owners_by_other_currency[balance.currency] += 1

        for other, count in owners_by_other_currency.items():
            fix = worded(f"`payout NAME --owed --currency {other}` pays it", page=_PAY_FROM_LIST)
            self.warnings.append(
                f"what is owed to {counted(count, 'owner')} waits for a payout in {other}: {fix}"
            )
        return owed

    def _balances_recorded_in(self, payout: PayoutDescription, currency: str) -> dict[str, int]:
        result = self.recorded(payout)
        if result.totals.currency != currency:
            return {}
        return {payment.owner: exact(payment.carried_in) - exact(payment.debt) for payment in result.payments}

    # --- Back pay

    def back_pay(self, plan: Plan, payouts: CompletePayouts) -> list[BackPay]:
        """Return the back pay that the earlier payouts have left to this plan."""
        other_currencies = {totals.currency for _, totals in payouts} - {plan.currency}
        for other in sorted(other_currencies):
            fix = worded(f"`payout NAME --owed --back-pay --currency {other}` pays it", page=_PAY_FROM_LIST)
            for period in sorted({row.period for row in self.unpaid_back_pay(other, payouts)}):
                self.warnings.append(
                    f"the correction to period {period} waits for a payout in {other}: {fix}"
                )

        return fitted_to(plan, self.unpaid_back_pay(plan.currency, payouts))

    def unpaid_back_pay(
        self, currency: str, payouts: CompletePayouts, assumed: Mapping[str, list[Share]] = {}
    ) -> list[BackPay]:
        """Return the back pay in one currency. A period's payout pays all that is due when it begins, but a
        payout of what is owed may pay only some owners. assumed: a preview's shares of paid periods."""
        periods = {period.name: period for period in self._client.period.all_periods()}
        newest_first = [payout for payout, totals in payouts if totals.currency == currency]
        settled_at = next((payout.begun_at or 0 for payout in newest_first if payout.period), 0)

        back_pay = []
        for position, payout in enumerate(newest_first):
            period = periods.get(payout.period)
            if period is None:
                continue
            corrected_at = settled_at if period.name in assumed else period.corrected_at
            if corrected_at is None or corrected_at < settled_at:
                continue
            is_expired = period.state == PeriodState.EXPIRED
            if is_expired and corrected_at < (newest_first[0].begun_at or 0):
                continue  # the newest payout has already had the warning

            later_payouts = newest_first[:position]
            restored_later = [later.name for later in later_payouts if later.is_from_list]
            if is_expired or restored_later or payout.is_from_list:
                self.warnings.append(_no_back_pay_warning(period.name, restored_later))
            else:
                shares = assumed.get(period.name) or self.shares(period.name)
                back_pay += self._back_pay_for(period, shares, payout, later_payouts)
        return back_pay

    def _back_pay_for(
        self,
        period: ListedPeriod,
        shares: Sequence[Share],
        payout: PayoutDescription,
        later_payouts: Sequence[PayoutDescription],
    ) -> list[BackPay]:
        """Return what a corrected period earns beyond its payout and the back pay of later payouts."""
        as_paid = self.recorded(payout)
        plan = frozen_plan(payout)
        paid_since = []
        for later in later_payouts:
            paid_since += [row for row in self.recorded(later).back_pay if row.period == period.name]
        back_pay = back_pay_of(period.name, plan, period.length_ms, as_paid, shares, paid_since)

        pays_only_owed = not self.period.name
        has_cluster_plan = self.period_plan is not None and self.period_plan.plan is not None
        if pays_only_owed or has_cluster_plan:
            return funded_from_unspent(back_pay, plan, as_paid, paid_since)
        return back_pay


def payees_with(
    owners: Iterable[ListedOwner], balances: Mapping[str, int], period: ListedPeriod, plan: Plan
) -> dict[str, Payee]:
    """Return the owners with their balances. What is finer than the plan's decimals stays in the books."""
    payees = {payee: Payee(owner=payee, name=payee) for payee in balances}
    for owner in owners:
        is_recent = (owner.account_changed_at or 0) >= period.begins_at
        changed_at = owner.account_changed_at if is_recent else None
        payees[owner.id] = Payee(owner.id, owner.name, owner.account, changed_at)

    for payee, balance in balances.items():
        units = rounded_down(balance, plan.decimals)
        if units > 0:
            payees[payee] = replace(payees[payee], carried_in=to_money(units, plan.decimals))
        elif units < 0:
            payees[payee] = replace(payees[payee], debt=to_money(-units, plan.decimals))
    return payees


def _counts_for_back_pay(payout: PayoutDescription) -> bool:
    """Whether a payout has a period or back pay. The list of a restored payout does not show its back pay."""
    if payout.undone is not None:
        return False
    if payout.period:
        return True
    totals = totals_of(payout)
    is_unknown = payout.is_from_list and payout.rules >= Rules.OWED_BACK_PAY
    return totals is not None and (is_unknown or not is_zero(totals.back_pay))


def _no_back_pay_warning(period: str, restored_payouts: Sequence[str]) -> str:
    fix = worded("`money adjust` can credit the difference", page="a bonus can make up the difference")
    if restored_payouts:
        fix += f". First check the list of payout {' and '.join(restored_payouts)}, which may have paid it"
    return f"period {period} was corrected, but it has expired or was restored: no back pay; {fix}"


def _cost_of_back_pay(plan: Plan, result: PayoutResult, without_back_pay: PayoutResult) -> list[str]:
    """Return a warning with what the owners earn less because the back pay comes from this period's pool."""
    earned = {payment.owner: to_units(payment.earned, plan.decimals) for payment in result.payments}
    differences = Counter[str]()
    for payment in without_back_pay.payments:
        differences[payment.name] += to_units(payment.earned, plan.decimals) - earned[payment.owner]
    losses = Counter({name: units for name, units in differences.items() if units > 0})
    if not losses:
        return []

    named = [
        f"{name} {display(to_money(units, plan.decimals))}" for name, units in losses.most_common(_MAX_NAMED)
    ]
    if len(losses) > _MAX_NAMED:
        named.append("…")
    total = display(to_money(losses.total(), plan.decimals), plan.currency)
    return [
        f"back pay that its own period does not cover costs the owners {total} of this period's pool: "
        f"{', '.join(named)}. A larger pool avoids that"
    ]
