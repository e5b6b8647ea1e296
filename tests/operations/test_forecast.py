"""The forecast has the payouts that are then made in order."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from super_node.ledger.money.payments import UNOWNED
from super_node.operations import forecast as forecast_module
from super_node.operations.fleet.roster import read_roster
from super_node.operations.forecast import Forecast
from super_node.pay.compute import PayoutResult, PlanError
from tests.operations.acts import wander
from tests.operations.histories import SEEDS, History
from tests.operations.test_corrections import Fleet
from tests.support.local_cluster import TURNS


def amounts(result: PayoutResult) -> dict[str, tuple[str, ...]]:
    return {
        row.owner: (row.earned, row.back_pay, row.carried_in, row.debt, row.amount, row.held)
        for row in result.payments
    }


@pytest.mark.parametrize("seed", SEEDS[::5])
def test_the_ended_periods_of_any_history_pay_what_was_forecast(seed: int, tmp_path: Path) -> None:
    history = History(seed, tmp_path)
    wander(history, 14)
    history.close_period()
    history.close_period()

    forecast = Forecast(history)
    payable = history.payable()[: forecast_module.MAX_FOLLOWED]
    periods = [period for period in forecast.periods if period.name in payable]
    periods = [period for period in periods if not forecast.is_passed_over(period)]
    try:
        expected = [amounts(forecast.payout(period)) for period in periods]
    except PlanError as error:
        print("no payout:", error)
        return

    owned = {UNOWNED + service.id for service in read_roster(history).followers.values() if service.owner}
    for period, expected_amounts in zip(periods, expected, strict=True):
        assert amounts(history.payout(period.name).result) == expected_amounts
        if owned & expected_amounts.keys():  # the books now pass that pay on to an owner
            break


def test_debts_and_small_amounts_pass_through_the_running_and_coming_periods() -> None:
    fleet = Fleet(pool="900", minimum="500")
    fleet.pay(0)
    fleet.live(TURNS, "a")
    fleet.pay(1)
    fleet.live(TURNS + 1)
    fleet.ok("FLEET", "EXCUSE", "storm", fleet.period(1).begins_at, fleet.period(1).until, "a storm")
    fleet.ok("MONEY", "ADJUST", "bob", "-1000", "EUR", "a lost router", "router")

    forecast = Forecast(fleet)
    periods = [*forecast.periods[2:], *forecast.coming[:2]]
    expected = [amounts(forecast.payout(period)) for period in periods]
    assert [float(rows["ann"][1]) for rows in expected] == [300, 0, 0, 0]

    fleet.live(3 * TURNS)
    assert [amounts(fleet.pay(number).result) for number in (2, 3, 4, 5)] == expected


def test_back_pay_and_balances_pass_over_a_period_from_before_the_first_payout() -> None:
    fleet = Fleet(pool="900")
    fleet.live(TURNS, "a")
    fleet.pay(1)
    fleet.ok("FLEET", "EXCUSE", "storm", fleet.period(1).begins_at, fleet.period(1).until, "a storm")
    fleet.ok("MONEY", "ADJUST", "bob", "50", "EUR", "a disk", "disk")

    totals = [Forecast(fleet).payout(fleet.period(number)).totals for number in (0, 2)]
    assert [(sums.back_pay, sums.carried_in) for sums in totals] == [("0.00", "0.00"), ("300.00", "50.00")]


def test_a_period_before_the_first_service_takes_no_bonus() -> None:
    fleet = Fleet(pool="900")
    fleet.ok("MONEY", "ADJUST", "bob", "50", "EUR", "a disk", "disk")
    shares = {fleet.period(0).name: []}

    result = Forecast(fleet).payout(fleet.period(1), forecast_module.Scenario(shares=shares))
    assert result.totals.carried_in == "50.00"


def test_the_work_is_bounded_and_an_ended_period_is_read_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(forecast_module, "MAX_FOLLOWED", 2)
    fleet = Fleet(pool="900")
    fleet.live(3 * TURNS)
    read = []

    def note(words: Sequence[str]) -> None:
        if words[1] == "SHARES":
            read.append(words[2])

    fleet.before = note
    first = Forecast(fleet)
    first.payout(fleet.period(4))
    assert set(read) == {fleet.period(0).name, fleet.period(4).name}

    read.clear()
    assert Forecast(fleet, known=first.known).earned(fleet.period(0)) == first.earned(fleet.period(0))
    assert read == []
