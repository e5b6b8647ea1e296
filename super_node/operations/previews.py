"""Prices a change before it applies. Nothing in the cluster changes.

The ledger runs the change's commands on a copy of its services, and returns their shares and balances.
forecast.py then computes the amounts from them. fleet/forecast.py adds the time that lies ahead.
"""

from __future__ import annotations

from collections import Counter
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
from super_node.ledger.money.payments import UNOWNED, BackPay, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plans import Plan
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.section import CommandWords
from super_node.operations.effects import Basis, Preview, compared
from super_node.operations.fleet.roster import Roster
from super_node.operations.forecast import BackPayByCurrency, Earned, Forecast, Scenario
from super_node.operations.rest_of_period import fleet_of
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
        self.forecast = Forecast(cluster, progress)
        self._shares: dict[str, list[Share]] = {}
        self._earned_now: dict[str, Earned] = {}
        self._roster: Roster | None = None

    # --- The cluster as it is

    def use_roster(self, roster: Roster) -> None:
        """Take the services and the owners' names from a roster that the caller has just read."""
        self._roster = roster
        self.names = roster.owner_names()
        self.forecast.fleet = fleet_of(roster.followers.values())

    @cached_property
    def names(self) -> dict[str, str]:
        """The owners' names by id."""
        return {owner.id: owner.name for owner in self.forecast.owners}

    def shares(self, period: ListedPeriod) -> list[Share]:
        """Return the shares that the ledger has of a period."""
        if period.name not in self._shares:
            self._shares[period.name] = self.forecast.recorded_shares(period)
        return self._shares[period.name]

    def shares_without(self, period: ListedPeriod, services: AbstractSet[str]) -> list[Share]:
        """Return a period's shares of all other services. Nothing is read if the roster has no others."""
        if self._roster and self._roster.followers.keys() <= services:
            return []
        return [share for share in self.shares(period) if share.follower not in services]

    def unpaid(self) -> list[ListedPeriod]:
        """Return the periods that have a plan and are not paid."""
        forecast = self.forecast
        return [
            period for period in forecast.periods if not forecast.is_paid(period) and forecast.plan_of(period)
        ]

    def overlapping(self, begin: int, end: int) -> list[ListedPeriod]:
        """Return the periods in a span that have a plan."""
        periods = [
            period for period in self.forecast.periods if period.begins_at < end and begin < period.until
        ]
        return [period for period in periods if self.forecast.plan_of(period)]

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

    def back_pay_after(self, change: PreviewedChange) -> BackPayByCurrency:
        """Return the back pay that would wait after a change."""
        assumed = {}
        for period in self.forecast.periods:
            if period.name in change.periods and self.forecast.is_paid(period):
                assumed[period.name] = self.shares_around(change, period).after
        return self.forecast.back_pay_with(assumed) if assumed else self.forecast.back_pay

    # --- Amounts

    def price(self, change: PreviewedChange) -> list[Preview]:
        """Return who gains and loses in each closed period, in unowned pay, and in the balances."""
        if not (change.periods or change.heirs or change.balances):
            return []

        back_pay = self.back_pay_after(change)
        may_bear_back_pay = False
        previews: list[Preview] = []
        for period in self.forecast.periods:
            if self.forecast.is_paid(period):
                may_bear_back_pay = back_pay != self.forecast.back_pay
            if period.state == PeriodState.RUNNING and not change.heirs:
                continue
            is_affected = period.name in change.periods or change.heirs or may_bear_back_pay
            if is_affected and (plan := self.forecast.plan_of(period)):
                self.progress(STEP, 0, 0)
                with suppress(PlanError):
                    previews += self._of_period(change, period, plan, back_pay)

        previews += self._of_balances(change)
        return [preview for preview in previews if preview.owners]

    def _of_period(
        self, change: PreviewedChange, period: ListedPeriod, plan: Plan, back_pay: BackPayByCurrency
    ) -> Iterator[Preview]:
        if self.forecast.is_paid(period):
            basis = Basis.BACK_PAY
            before = _back_pay_by_owner(period, plan, self.forecast.back_pay.get(plan.currency, ()))
            after = _back_pay_by_owner(period, plan, back_pay.get(plan.currency, ()))
        else:
            basis = Basis.CLOSED
            shares = self.shares_around(change, period)
            before = self._earned_before(period, shares.before)
            after = self.forecast.earned(
                period, Scenario(shares={period.name: shares.after}, back_pay=back_pay)
            )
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

    def _earned_before(self, period: ListedPeriod, shares: Sequence[Share]) -> Earned:
        """Most previews begin with the shares as they were read, so those amounts are computed once."""
        scenario = Scenario(shares={period.name: shares})
        if period.name not in self._shares or set(shares) != set(self._shares[period.name]):
            return self.forecast.earned(period, scenario)
        if period.name not in self._earned_now:
            self._earned_now[period.name] = self.forecast.earned(period, scenario)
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


def _back_pay_by_owner(period: ListedPeriod, plan: Plan, back_pay: Sequence[BackPay]) -> dict[str, int]:
    by_owner = Counter[str]()
    for row in back_pay:
        if row.period == period.name:
            by_owner[payee_of(row)] += to_units(row.amount, plan.decimals)
    return by_owner
