"""The preview of a plan shows what the periods earn if they are paid in order."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from super_node.operations.plans import PlanUpdate, find_plan, set_plan
from super_node.runtime.asking import NoPermissionError
from tests.operations.test_corrections import Fleet
from tests.support.local_cluster import TURNS, LocalCluster


def preview(cluster: LocalCluster, period: str, **keys: Any) -> PlanUpdate:
    return set_plan(cluster, {"payouts": {"currency": "EUR"} | keys}, "test", period, dry_run=True)


def after(update: PlanUpdate) -> dict[str, str]:
    return {effect.owner: effect.after for effect in update.effects}


@pytest.fixture
def fleet() -> Fleet:
    """Period 1 is paid, and Ann has 300 EUR of back pay for it. Periods 2 and 3 are closed."""
    fleet = Fleet(pool="900")
    fleet.pay(0)
    fleet.live(TURNS, "a")
    fleet.pay(1)
    fleet.live(2 * TURNS)
    fleet.ok("FLEET", "EXCUSE", "storm", fleet.period(1).begins_at, fleet.period(1).until, "a storm")
    return fleet


@pytest.mark.parametrize("first", [2, 3])
@pytest.mark.parametrize("currency", ["EUR", "JPY"])
def test_only_the_first_unpaid_period_bears_the_back_pay(fleet: Fleet, first: int, currency: str) -> None:
    update = preview(fleet, fleet.period(first).name, pool="1200", currency=currency)
    assert {effect.before for effect in update.effects} == {"200.00" if first == 2 else "300.00"}

    fleet.set_plan(fleet.period(first).name, pool="1200", currency=currency)
    payouts = {number: fleet.pay(number) for number in (2, 3)}
    assert after(update) == {payment.owner: payment.earned for payment in payouts[first].result.payments}


def test_a_coming_period_bears_no_back_pay(fleet: Fleet) -> None:
    update = preview(fleet, find_plan(fleet, None).coming[0], pool="1200")
    assert set(after(update).values()) == {"400.00"}


def test_a_paid_period_keeps_the_back_pay_of_its_payout(fleet: Fleet) -> None:
    fleet.pay(2)
    update = preview(fleet, fleet.period(2).name, pool="1200")
    assert {(effect.before, effect.after) for effect in update.effects} == {("200.00", "300.00")}
    assert "its plan is fixed" in update.warnings[-1]


def test_the_preview_requires_only_the_permissions_of_a_payout(fleet: Fleet) -> None:
    allowed = {
        "PLAN SHOW",
        "PERIOD LIST",
        "PERIOD SHARES",
        "REWARD PAYOUTS",
        "MONEY PAGE",
        "MONEY BALANCES",
        "OWNER LIST",
    }

    def refuse_others(words: Sequence[str]) -> None:
        if " ".join(words[:2]) not in allowed:
            raise NoPermissionError("NOPERM")

    name = fleet.period(2).name
    expected = preview(fleet, name, pool="1200").effects
    fleet.before = refuse_others
    assert preview(fleet, name, pool="1200").effects == expected != []
