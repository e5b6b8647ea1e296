"""The forecast: what each unpaid, running and coming period pays, if the periods are paid in order.

Every expected amount on a page, in a mail or in a preview comes from `Forecast`. A payout's own calculation
(pay/compute.py) gets these inputs:

    plan        the period's own, with a pro-rata pool if the period is partial
    shares      an ended period's figures. Time that lies ahead has today's fleet, without further downtime
    back pay    all that waits, in the first unpaid period with its currency
    balances    those of the books, in the first unpaid period. A later one gets what that leaves

Back pay and balances pass over a period from before the first payout, because it may never be paid.
What a service has earned without an owner stays with the service here. The books pass it on after a payout.

A preview asks twice: for the cluster as it is, and with a `Scenario`. Nothing in the cluster changes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cached_property
from itertools import dropwhile
from typing import NamedTuple, Self

from msgspec.structs import replace

from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.journal import MAX_DECIMALS, exact, rounded_down
from super_node.ledger.money.payments import BackPay, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState, unit_of
from super_node.ledger.money.plan_replies import PeriodPlan
from super_node.ledger.money.plans import Plan
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.partial_periods import expected_plan, wrong_length
from super_node.operations.payouts.settlement import CompletePayouts, Settlement, payees_with
from super_node.operations.rest_of_period import Fleet, RestOfPeriod, read_rest
from super_node.pay.back_pay import fitted_to
from super_node.pay.calendar import period_at
from super_node.pay.compute import (
    PayoutResult,
    PlanError,
    back_pay_by_budget,
    compute,
    earnings_of,
    payee_of,
    why_held,
)
from super_node.pay.currency_units import to_units
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.zones import zone_named

# Following the balances reads the shares of each earlier period. After more unpaid periods than these, a
# period is priced without balances, so that a page stays fast in a cluster that never pays.
MAX_FOLLOWED = 6

Earned = dict[str, int]  # by payee, in the currency's smallest unit
BackPayByCurrency = Mapping[str, Sequence[BackPay]]
KnownEarnings = dict[object, Earned]  # by all that they were computed from, except for the shares


class Scenario(NamedTuple):
    """What a preview assumes instead of the cluster's state. plans, shares: by period.

    A plan counts as it is, so that of a partial period must have its pro-rata pool."""

    plans: Mapping[str, Plan] = {}
    shares: Mapping[str, Sequence[Share]] = {}
    back_pay: BackPayByCurrency | None = None


AS_IT_IS = Scenario()


class Forecast:
    """Reads the cluster as late and as little as it can. All methods raise ClusterError.

    fallback: the plan of a period that has none. known: the `known` of an earlier forecast, if no ended
    period's shares have changed since."""

    def __init__(
        self,
        cluster: Asker,
        progress: Progress = quiet,
        *,
        fallback: Plan | None = None,
        known: KnownEarnings | None = None,
    ) -> None:
        self._client = LedgerClient(cluster)
        self._settlement = Settlement(cluster, ListedPeriod.unknown("", None), progress)
        self._fallback = fallback
        self._known_before = known or {}
        self._planned: dict[str, PeriodPlan] = {}
        self._frozen: dict[str, Plan | None] = {}
        self._rest: RestOfPeriod | None = None
        self._expected: dict[ListedPeriod, list[Share]] = {}

        periods = reversed(self._client.period.all_periods())
        self.periods = [period for period in periods if period.state != PeriodState.EXPIRED]  # oldest first
        self.running = next((period for period in self.periods if period.state == PeriodState.RUNNING), None)
        self.fleet: Fleet | None = None  # a caller that has just read the services can set it
        self.known: KnownEarnings = {}

    @classmethod
    def for_review(cls, cluster: Asker, period: ListedPeriod, plan: Plan, progress: Progress = quiet) -> Self:
        """Return the forecast around a dry run. If its plan is not the cluster's but that of the payer's
        config.yaml, the other periods without a plan get it too."""
        forecast = cls(cluster, progress)
        if forecast.planned(period).plan is None:
            forecast._fallback = plan
        return forecast

    # --- The amounts

    def earned(self, period: ListedPeriod, scenario: Scenario = AS_IT_IS) -> Earned:
        """Return what each payee earns in an unpaid period. Also raises PlanError.

        This is much faster than `payout`, because it needs neither lines nor balances."""
        plan = self._usable_plan(period, scenario)
        from_pools = back_pay_by_budget(plan, self.back_pay_in(period, scenario))

        def computed() -> Earned:
            shares = self._shares(period, scenario)
            return earnings_of(plan, period.length_ms, shares, from_pools, with_lines=False).by_payee

        if period.state != PeriodState.CLOSED or period.name in scenario.shares:
            return computed()

        inputs = period, plan, frozenset(from_pools.items())
        if inputs not in self.known:
            self.known[inputs] = self._known_before.get(inputs) or computed()
        return self.known[inputs]

    def payout(self, period: ListedPeriod, scenario: Scenario = AS_IT_IS) -> PayoutResult:
        """Return the payout of an unpaid period, once the earlier ones are made. Also raises PlanError."""
        plan = self._usable_plan(period, scenario)
        payees = payees_with(self.owners, self._balances_before(period, plan, scenario), period, plan)
        back_pay = self.back_pay_in(period, scenario)
        return compute(plan, period.length_ms, self._shares(period, scenario), payees, back_pay)

    def cost_of_back_pay(self, period: ListedPeriod) -> Earned:
        """Return what each payee earns less because back pay comes out of an unpaid period's pool.

        Also raises PlanError."""
        plan = self._usable_plan(period, AS_IT_IS)
        if not back_pay_by_budget(plan, self.back_pay_in(period)).total():
            return {}

        earned = self.earned(period)
        without = self.earned(period, Scenario(back_pay={}))
        return {payee: units - earned[payee] for payee, units in without.items() if units > earned[payee]}

    # --- Periods and plans

    @cached_property
    def coming(self) -> list[ListedPeriod]:
        """The planned periods after the running one, in order. Each is described as it will be running."""
        if self.running is None:
            return []

        zone = zone_named(self.running.zone)
        periods = []
        period = self.running
        for name in self.planned(self.running).coming:
            dates = period_at(period.until, unit_of(name), zone)
            period = replace(
                period,
                name=name,
                begins_at=period.until,
                until=dates.until,
                length_ms=dates.length_ms,
                corrected_at=None,
            )
            periods.append(period)
        return periods

    def is_coming(self, period: ListedPeriod) -> bool:
        """Whether a period has not begun."""
        return self.running is not None and period.begins_at > self.running.begins_at

    def is_paid(self, period: ListedPeriod) -> bool:
        """Whether a period has a complete payout, so that a change can only give back pay."""
        return bool(period.payout) and period.payout in self._payout_names

    def is_passed_over(self, period: ListedPeriod) -> bool:
        """Whether a period is from before the first payout."""
        first_paid = next((paid for paid in self.periods if self.is_paid(paid)), None)
        return first_paid is not None and period.begins_at < first_paid.begins_at

    def planned(self, period: ListedPeriod) -> PeriodPlan:
        """Return what the cluster has of a period's plan."""
        if period.name not in self._planned:
            self._planned[period.name] = self._client.plan.show(period.name)
        return self._planned[period.name]

    def plan_of(self, period: ListedPeriod, scenario: Scenario = AS_IT_IS) -> Plan | None:
        """Return the plan that a period is paid with. A payout that was restored from its list has none."""
        if period.name in scenario.plans:
            return scenario.plans[period.name]
        if period.payout:
            return self._frozen_plan(period.payout)

        plan = self.planned(period).plan or self._fallback
        return expected_plan(period, plan) if plan else None

    def _frozen_plan(self, name: str) -> Plan | None:
        if name not in self._frozen:
            payout = self._client.reward.find_payout(name)
            if payout is None or (payout.totals and payout.is_from_list):
                self._frozen[name] = None
            else:
                self._frozen[name] = frozen_plan(payout)
        return self._frozen[name]

    def has_usable_plan(self, period: ListedPeriod) -> bool:
        """Whether a period has a plan, and its amounts are for a period of this length."""
        try:
            self._usable_plan(period, AS_IT_IS)
        except PlanError:
            return False
        return True

    def _usable_plan(self, period: ListedPeriod, scenario: Scenario) -> Plan:
        plan = self.plan_of(period, scenario)
        if plan is None:
            raise PlanError(f"period {period.name} has no plan")

        if period.payout or period.name in scenario.plans:
            return plan

        change = self.planned(period).change
        if change and change.plan and (problem := wrong_length(change.unit, None, period, plan)):
            raise PlanError(problem)
        return plan

    def unpaid_before(self, period: ListedPeriod, scenario: Scenario = AS_IT_IS) -> list[ListedPeriod]:
        """Return the periods that are paid before this one in its currency, oldest first.

        Nobody pays the periods from before the first service."""

        def is_before_first_service(other: ListedPeriod) -> bool:
            return not self._payouts and self._earned_if_possible(other, scenario) == {}

        plan = self.plan_of(period, scenario)
        periods = self.periods + self.coming if self.is_coming(period) else self.periods

        earlier = []
        for other in periods:
            if other.begins_at >= period.begins_at:
                break
            if self.is_paid(other) or self.is_passed_over(other):
                continue
            other_plan = self.plan_of(other, scenario)
            if plan and other_plan and other_plan.currency == plan.currency:
                earlier.append(other)
        return list(dropwhile(is_before_first_service, earlier))

    # --- Shares

    def recorded_shares(self, period: ListedPeriod) -> list[Share]:
        """Return the shares that the ledger has of a period. Those of an ended period are read each time."""
        if self.is_coming(period):
            return []
        if period.state == PeriodState.RUNNING:
            return self._so_far
        return self._settlement.shares(period.name)

    def expected_shares(self, period: ListedPeriod) -> list[Share]:
        """Return a period's shares at its end."""
        shares = self.recorded_shares(period)
        if period.state != PeriodState.RUNNING:
            return shares
        if period not in self._expected:
            self._expected[period] = self.rest_of(period, shares).completed(shares)
        return self._expected[period]

    def rest_of(self, period: ListedPeriod, so_far: Sequence[Share]) -> RestOfPeriod:
        """Return what lies ahead of the running period or of a coming one."""
        if self._rest is None:
            latest = self._so_far if self.is_coming(period) and self.fleet is None else so_far
            self._rest = read_rest(self._client, period, latest, self.fleet)
        return self._rest._replace(period=period, at=max(self._rest.at, period.begins_at))

    def _shares(self, period: ListedPeriod, scenario: Scenario) -> Sequence[Share]:
        if period.name in scenario.shares:
            return scenario.shares[period.name]
        return self.expected_shares(period)

    @cached_property
    def _so_far(self) -> list[Share]:
        return self._settlement.shares(self.running.name) if self.running else []

    # --- Back pay

    @cached_property
    def _payouts(self) -> CompletePayouts:
        return self._settlement.earlier_payouts()

    @cached_property
    def _payout_names(self) -> set[str]:
        return {payout.name for payout, _ in self._payouts}

    @cached_property
    def back_pay(self) -> BackPayByCurrency:
        """The back pay that waits for a payout."""
        return self.back_pay_with({})

    def back_pay_with(self, shares: Mapping[str, list[Share]]) -> BackPayByCurrency:
        """Return `back_pay` if paid periods had these shares."""
        currencies = {totals.currency for _, totals in self._payouts}
        return {
            currency: self._settlement.unpaid_back_pay(currency, self._payouts, shares)
            for currency in currencies
        }

    def back_pay_in(self, period: ListedPeriod, scenario: Scenario = AS_IT_IS) -> list[BackPay]:
        """Return the back pay in an unpaid period's payout."""
        plan = self.plan_of(period, scenario)
        waiting = self.back_pay if scenario.back_pay is None else scenario.back_pay
        if plan is None or not waiting.get(plan.currency):
            return []
        if self.is_passed_over(period) or self.unpaid_before(period, scenario):
            return []

        rows = fitted_to(plan, waiting[plan.currency])
        if self._fallback and self.planned(period).plan is None:
            # Without a stored plan, a payout cannot use what earlier pools have left.
            rows = [replace(row, from_unspent="0") for row in rows]
        return rows

    # --- Balances, in the units of journal.exact

    @cached_property
    def owners(self) -> list[ListedOwner]:
        """All owners."""
        return self._client.owner.list_all()

    @cached_property
    def _books(self) -> dict[str, dict[str, int]]:
        """The balances by currency and payee."""
        books: dict[str, dict[str, int]] = {}
        for balance in self._client.money.all_balances(owed=True):
            books.setdefault(balance.currency, {})[balance.owner] = exact(balance.owed)
        return books

    def _balances_before(self, period: ListedPeriod, plan: Plan, scenario: Scenario) -> Mapping[str, int]:
        earlier_periods = self.unpaid_before(period, scenario)
        if self.is_passed_over(period) or len(earlier_periods) > MAX_FOLLOWED:
            return {}

        balances = self._books.get(plan.currency, {})
        for earlier in earlier_periods:
            balances = self._left_by(earlier, balances, scenario)
        return balances

    def _left_by(
        self, period: ListedPeriod, balances: Mapping[str, int], scenario: Scenario
    ) -> dict[str, int]:
        """Return the balances after a period's payout: the debts, and the amounts that it holds back."""
        plan = self.plan_of(period, scenario)
        earned = self._earned_if_possible(period, scenario)
        if plan is None or earned is None:  # its plan has to change first, so what it leaves is unknown
            return {}

        credited = Counter(earned)
        for row in self.back_pay_in(period, scenario):
            credited[payee_of(row)] += to_units(row.amount, plan.decimals)

        accounts = {owner.id: owner.account for owner in self.owners}
        minimum = to_units(plan.minimum, plan.decimals)
        unit = 10 ** (MAX_DECIMALS - plan.decimals)
        left = {}
        for payee in credited.keys() | balances.keys():
            balance = balances.get(payee, 0) + unit * credited[payee]
            due = rounded_down(balance, plan.decimals)
            if due > 0 and not why_held(due, accounts.get(payee, ""), minimum):
                balance -= unit * due
            if balance:
                left[payee] = balance
        return left

    def _earned_if_possible(self, period: ListedPeriod, scenario: Scenario) -> Earned | None:
        try:
            return self.earned(period, scenario)
        except PlanError:
            return None
