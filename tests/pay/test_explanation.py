"""The reason that an owner is given for a service's pay."""

from __future__ import annotations

import pytest

from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Plan
from super_node.pay.compute import Payee, compute
from super_node.pay.explanation import Calculation

LENGTH_MS = 10_000


@pytest.mark.parametrize(
    ("amount", "enrolled_ms", "earns_less"),
    [
        ("pool", [5000, 4999, 2000], [False, False, True]),
        ("pool", [LENGTH_MS, 9999], [False, True]),
        ("rate", [5000, 5000], [True, True]),
    ],
)
def test_time_that_all_services_lack_costs_nothing_of_a_pool(
    amount: str, enrolled_ms: list[int], earns_less: list[bool]
) -> None:
    plan = Plan(currency="EUR", decimals=2, **{amount: "90.00"})
    zeros = dict.fromkeys(("down_ms", "maintenance_ms", "unmeasured_ms", "points", "payable_points"), 0)
    shares = [
        Share(follower=f"s{at}", owner="ann", weight_ms=ms, up_ms=ms, **zeros)
        for at, ms in enumerate(enrolled_ms)
    ]
    result = compute(plan, LENGTH_MS, shares, {"ann": Payee("ann", "Ann", "", 0)}, [])
    calculation = Calculation(plan, LENGTH_MS, result)
    assert [calculation.sentence(line).startswith("Reduced") for line in result.lines] == earns_less
