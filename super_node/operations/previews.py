"""Prices a change before it applies. Nothing in the cluster changes.

The ledger runs the change's commands on a copy of its services, and returns their shares and balances.
The code of a payout then computes the amounts from them. fleet/forecast.py adds the time that lies ahead.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import suppress
from functools import cached_property

from super_node.ledger.money.correction_replies import (
    MAX_PREVIEWED,
    MAX_PREVIEWED_SHARES,
    PreviewedChange,
    PreviewedShares,
)
from super_node.ledger.money.journal import decimals_of, exact, rounded_down
from super_node.ledger.money.payments import UNOWNED, BackPay, Payment, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plans import Plan
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.section import CommandWords
from super_node.operations.effects import Basis, Preview, compared, earned
from super_node.operations.fleet.roster import Roster
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.partial_periods import expected_plan
from super_node.operations.payouts.settlement import CompletePayouts, Settlement
from super_node.operations.rest_of_period import read_rest
from super_node.pay.back_pay import fitted_to
from super_node.pay.compute import PlanError, payee_of
from super_node.pay.currency_units import to_units
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress, quiet

STEP = "computing who gains and loses"

# The commands that concern each service, in order. Several services can share a command.
CommandsByService = Mapping[str, Sequence[CommandWords]]


class Previewer:
    """Reads the cluster once for any number of previews. All methods raise ClusterError."""

    def __init__(self, cluster: Asker, progress: Progress = quiet) -> None:
        self.client = LedgerClient(cluster)
        self.progress = progress
        self._cluster = cluster
        periods = reversed(self.client.period.all_periods())
        self.periods = [period for period in periods if period.state != PeriodState.EXPIRED]  # oldest first
        self._settlement = Settlement(cluster, ListedPeriod.unknown("", None), progress)
        self._shares: dict[str, list[Share]] = {}
        self._plans: dict[str, Plan | None] = {}
        self._earned_now: dict[str, dict[str, int]] = {}
        self._roster: Roster | None = None
        self._uses_forecast = False

    # --- The cluster as it is

    def use_roster(self, roster: Roster) -> None:
        """Take the services and the owners' names from a roster that the caller has just read."""
        self._roster = roster
        self.names = roster.owner_names()

    def use_forecast(self) -> None:
        """For the preview of a plan: take the running period's shares from its forecast."""
        self._uses_forecast = True

    @cached_property
    def names(self) -> dict[str, str]:
        """The owners' names by id."""
        return {owner.id: owner.name for owner in self.client.owner.list_all()}

    @cached_property
    def _payouts(self) -> CompletePayouts:
        return self._settlement.earlier_payouts()

    def is_paid(self, period: ListedPeriod) -> bool:
        """Whether a period has a complete payout, so that a change can only give back pay."""
        return bool(period.payout) and any(payout.name == period.payout for payout, _ in self._payouts)

    def plan_of(self, period: ListedPeriod) -> Plan | None:
        """Return the plan that a period is paid with. A payout that was restored from its list has none."""
        if period.name not in self._plans:
            plan = None
            payout = self.client.reward.find_payout(period.payout) if period.payout else None
            if payout is None:
                period_plan = self.client.plan.show(period.name)
                plan = expected_plan(period, period_plan.plan) if period_plan.plan else None
            elif not (payout.totals and payout.is_from_list):
                plan = frozen_plan(payout)
            self._plans[period.name] = plan
        return self._plans[period.name]

    def shares(self, period: ListedPeriod) -> list[Share]:
        """Return a period's shares."""
        if period.name not in self._shares:
            shares = self._settlement.shares(period.name)
            if self._uses_forecast and period.state == PeriodState.RUNNING:
                shares = read_rest(self.client, period, shares).completed(shares)
            self._shares[period.name] = shares
        return self._shares[period.name]

    def basis_of(self, period: ListedPeriod) -> Basis:
        """Return the basis of the preview of a period without a payout."""
        return Basis.AT_BEST if period.state == PeriodState.RUNNING else Basis.CLOSED

    def shares_without(self, period: ListedPeriod, services: AbstractSet[str]) -> list[Share]:
        """Return a period's shares of all other services. Nothing is read if the roster has no others."""
        if self._roster and self._roster.followers.keys() <= services:
            return []
        return [share for share in self.shares(period) if share.follower not in services]

    def unpaid(self) -> list[ListedPeriod]:
        """Return the periods that have a plan and are not paid."""
        return [period for period in self.periods if not self.is_paid(period) and self.plan_of(period)]

    def overlapping(self, begin: int, end: int) -> list[ListedPeriod]:
        """Return the periods in a span that have a plan."""
        periods = [period for period in self.periods if period.begins_at < end and begin < period.until]
        return [period for period in periods if self.plan_of(period)]

    # --- Running the commands

    def run(self, commands: CommandsByService, periods: Sequence[ListedPeriod]) -> PreviewedChange:
        """Return what the commands would change in these periods. This also validates the commands."""
        period_names = [period.name for period in periods]
        services = list(commands)
        size = min(MAX_PREVIEWED, MAX_PREVIEWED_SHARES // max(1, len(periods)))

        change = self.client.period.preview([], [], [])
        for start in range(0, len(services), size):
            self.progress(STEP, start, len(services))
            batch = services[start : start + size]
            distinct = dict.fromkeys(command for service in batch for command in commands[service])
            page = self.client.period.preview(period_names, batch, list(distinct))

            change.terms.update(page.terms)
            change.heirs.update(page.heirs)
            change.balances.extend(page.balances)
            for name, shares in page.periods.items():
                all_shares = change.periods.setdefault(name, PreviewedShares([], []))
                all_shares.before.extend(shares.before)
                all_shares.after.extend(shares.after)
        return change

    def shares_around(self, change: PreviewedChange, period: ListedPeriod) -> PreviewedShares:
        """Return all shares of a period. A running period moves on, so both sides come from the preview."""
        changed = change.periods.get(period.name, PreviewedShares([], []))
        services = {share.follower for share in changed.before + changed.after}
        others = self.shares_without(period, services)
        return PreviewedShares(others + changed.before, others + changed.after)

    # --- Back pay

    @cached_property
    def back_pay(self) -> dict[str, list[BackPay]]:
        """The back pay that waits for a payout, by currency."""
        return self._back_pay_with({})

    def back_pay_after(self, change: PreviewedChange) -> dict[str, list[BackPay]]:
        """Return `back_pay` as it would be after a change."""
        assumed = {}
        for period in self.periods:
            if period.name in change.periods and self.is_paid(period):
                assumed[period.name] = self.shares_around(change, period).after
        return self._back_pay_with(assumed) if assumed else self.back_pay

    def _back_pay_with(self, assumed: Mapping[str, list[Share]]) -> dict[str, list[BackPay]]:
        back_pay: dict[str, list[BackPay]] = defaultdict(list)
        for currency in {totals.currency for _, totals in self._payouts}:
            back_pay[currency] = self._settlement.unpaid_back_pay(currency, self._payouts, assumed)
        return back_pay

    def borne_by(
        self, period: ListedPeriod, plan: Plan, back_pay: Mapping[str, list[BackPay]]
    ) -> list[BackPay]:
        """Return the back pay in an unpaid period's payout, if the periods are paid in order.

        A period from before the first payout may never be paid, so it takes no back pay from later ones."""
        if not back_pay[plan.currency]:
            return []

        follows_a_payout = False
        for earlier in self.periods[: self.periods.index(period)]:
            if self.is_paid(earlier):
                follows_a_payout = True
            elif follows_a_payout and (other := self.plan_of(earlier)) and other.currency == plan.currency:
                return []
        return fitted_to(plan, back_pay[plan.currency])

    # --- Amounts

    def price(self, change: PreviewedChange) -> list[Preview]:
        """Return who gains and loses in each closed period, in unowned pay, and in the balances."""
        if not (change.periods or change.heirs or change.balances):
            return []

        back_pay = self.back_pay_after(change)
        may_bear_back_pay = False
        previews: list[Preview] = []
        for period in self.periods:
            if self.is_paid(period):
                may_bear_back_pay = back_pay != self.back_pay
            if period.state == PeriodState.RUNNING and not change.heirs:
                continue
            is_affected = period.name in change.periods or change.heirs or may_bear_back_pay
            if is_affected and (plan := self.plan_of(period)):
                self.progress(STEP, 0, 0)
                with suppress(PlanError):
                    previews += self._of_period(change, period, plan, back_pay)

        previews += self._of_balances(change)
        return [preview for preview in previews if preview.owners]

    def under_plan(self, period: ListedPeriod, old: Plan, new: Plan) -> Preview:
        """Return who gains and loses if an unpaid period gets another plan. Also raises PlanError."""
        before = _earned_units(self.payments_under(period, old), old)
        after = _earned_units(self.payments_under(period, new), new)
        return compared(period.name, self.basis_of(period), new, before, after, self.names)

    def payments_under(self, period: ListedPeriod, plan: Plan, *, is_stand_in: bool = False) -> list[Payment]:
        """Return the payments of a period under a plan, if the periods are paid in order. Only `earned` and
        `back_pay` anticipate the earlier payouts. Also raises PlanError.

        is_stand_in: the figures stand for a coming period, before which the back pay is paid."""
        back_pay: list[BackPay] | None = None  # a paid period keeps what was due before its payout
        if is_stand_in:
            back_pay = []
        elif not self.is_paid(period):
            back_pay = self.borne_by(period, plan, self.back_pay)

        settlement = Settlement(self._cluster, period, self.progress)
        return settlement.compute(plan, shares=self.shares(period), back_pay=back_pay).payments

    def _of_period(
        self, change: PreviewedChange, period: ListedPeriod, plan: Plan, back_pay: Mapping[str, list[BackPay]]
    ) -> Iterator[Preview]:
        if self.is_paid(period):
            basis = Basis.BACK_PAY
            before = _back_pay_by_owner(period, plan, self.back_pay[plan.currency])
            after = _back_pay_by_owner(period, plan, back_pay[plan.currency])
        else:
            basis = Basis.CLOSED
            shares = self.shares_around(change, period)
            before = self._earned_before(period, plan, shares.before)
            after = earned(plan, period.length_ms, shares.after, self.borne_by(period, plan, back_pay))
        if period.state != PeriodState.RUNNING:  # fleet/forecast.py prices that period
            yield compared(period.name, basis, plan, before, after, self.names)

        # A payout credits such pay to the service, and the books then pass it on to an owner.
        passed_before = Counter[str]()
        passed_after = Counter[str]()
        for service, (old_heir, new_heir) in change.heirs.items():
            payee = UNOWNED + service
            units = min(before.get(payee, 0), after.get(payee, 0))
            passed_before[old_heir or payee] += units
            passed_after[new_heir or payee] += units
        yield compared(period.name, Basis.UNOWNED, plan, passed_before, passed_after, self.names)

    def _earned_before(self, period: ListedPeriod, plan: Plan, shares: Sequence[Share]) -> dict[str, int]:
        """Most previews begin with the shares as they were read, so those amounts are computed once."""
        back_pay = self.borne_by(period, plan, self.back_pay)
        if period.name not in self._shares or set(shares) != set(self._shares[period.name]):
            return earned(plan, period.length_ms, shares, back_pay)
        if period.name not in self._earned_now:
            self._earned_now[period.name] = earned(plan, period.length_ms, shares, back_pay)
        return self._earned_now[period.name]

    def _of_balances(self, change: PreviewedChange) -> Iterator[Preview]:
        all_balances = self.client.money.all_balances(owed=True) if change.balances else []
        for currency in sorted({moved.currency for moved in change.balances}):
            owed = [(balance.owner, balance.owed) for balance in all_balances if balance.currency == currency]
            moves = [(moved.owner, moved.amount) for moved in change.balances if moved.currency == currency]
            decimals = max(decimals_of(amount) for _, amount in owed + moves)

            before = Counter({owner: rounded_down(exact(amount), decimals) for owner, amount in owed})
            after = before.copy()
            for owner, amount in moves:
                after[owner] += rounded_down(exact(amount), decimals)
            yield compared(
                "", Basis.BALANCE, Plan(currency=currency, decimals=decimals), before, after, self.names
            )


def _earned_units(payments: Sequence[Payment], plan: Plan) -> dict[str, int]:
    return {payment.owner: to_units(payment.earned, plan.decimals) for payment in payments}


def _back_pay_by_owner(period: ListedPeriod, plan: Plan, back_pay: Sequence[BackPay]) -> dict[str, int]:
    by_owner = Counter[str]()
    for row in back_pay:
        if row.period == period.name:
            by_owner[payee_of(row)] += to_units(row.amount, plan.decimals)
    return by_owner
