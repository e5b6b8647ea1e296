"""The downtime that a service can still have, compared with what a payout would compute."""

from __future__ import annotations

from fractions import Fraction

from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from super_node.ledger.enrollment.terms import Away
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Budget, Plan, Step
from super_node.pay.allowance import Threshold, allowance_of
from super_node.pay.compute import compute
from tests.pay.figures import DAY_MS, plan, share
from tests.support.examples import examples

SMALL = st.integers(0, 40)
STEPS = st.dictionaries(
    st.sampled_from(["0", "20", "50", "66.667", "90", "99.9", "100"]),
    st.sampled_from(["1", "0.8", "0.5", "0"]),
).map(lambda steps: tuple(Step(each, steps[each]) for each in sorted(steps, key=Fraction)))
AMOUNTS = st.sampled_from([("100", None), (None, "7"), ("1", "7"), ("0", None), ("100", "0")])


@st.composite
def plans(draw: st.DrawFn) -> Plan:
    pool, rate = draw(AMOUNTS | st.just((None, None)))
    return Plan(
        currency="DAI",
        decimals=18,
        basis=draw(st.sampled_from(["time", "points"])),
        steps=draw(STEPS),
        pool=pool,
        rate=rate,
        min_measured_percent=draw(st.sampled_from([0, 50, 90])),
        budgets=(Budget("north", *draw(AMOUNTS), draw(STEPS)),),
    )


@st.composite
def shares(draw: st.DrawFn) -> Share:
    times = {name: draw(SMALL) for name in ("up_ms", "down_ms", "maintenance_ms", "unmeasured_ms")}
    group, excused_ms = (
        draw(st.sampled_from(["north", "south"])),
        draw(st.integers(0, times["maintenance_ms"])),
    )
    return replace(share("a", "ann", points=50), **times, weight_ms=200, group=group, excused_ms=excused_ms)


@settings(max_examples=examples(1000))
@given(plans(), shares(), SMALL, SMALL)
def test_pay_falls_exactly_when_the_allowance_is_exceeded(
    rules: Plan, so_far: Share, left_ms: int, planned_ms: int
) -> None:
    def earned(down_ms: int, lost_points: int = 0) -> Fraction:
        """A rival that stays up keeps the service from getting a whole pool at any factor."""
        planned = replace(so_far, maintenance_ms=so_far.maintenance_ms + planned_ms)
        rival = replace(planned, follower="b", up_ms=so_far.up_ms + left_ms)
        final = replace(planned, up_ms=rival.up_ms - down_ms, down_ms=so_far.down_ms + down_ms)
        final = replace(final, payable_points=final.payable_points - lost_points)
        return Fraction(compute(rules, 200, [final, rival], {}).lines[0].amount)

    found, best = allowance_of(rules, so_far, left_ms, planned_ms), earned(0)
    assert found.can_earn == (best > 0)
    assert found.is_gradual == (
        best > 0 and left_ms > 0 and (earned(0, 1) < best or not steps_of(rules, so_far))
    )
    falls_at = next((each for each in range(left_ms + 1) if earned(each) < best), None)
    if found.threshold:
        assert falls_at == found.threshold.spare_ms + 1
        assert found.threshold.is_last == (earned(falls_at) == 0)
    else:
        assert falls_at == (1 if found.is_gradual and not steps_of(rules, so_far) else None)


def steps_of(rules: Plan, its: Share) -> tuple[Step, ...]:
    return rules.by_group()["north"].steps if its.group == "north" else rules.steps


def test_an_early_outage_can_be_made_up_for() -> None:
    tiers = plan("currency: EUR, pool: 10, steps: {80: 0.5, 90: 1}")
    found = allowance_of(tiers, share("a", "ann", 1, 1), 28 * DAY_MS)
    assert found.threshold == Threshold("90", 2 * DAY_MS, is_last=False)
    assert not allowance_of(tiers, share("a", "ann", 1, 7), 22 * DAY_MS).can_earn


@given(SMALL, SMALL, st.lists(st.tuples(SMALL, SMALL)))
def test_planned_maintenance_is_not_measured(begin: int, end: int, windows: list[tuple[int, int]]) -> None:
    away = [Away(first, first + length, "") for first, length in windows]
    free = [at for at in range(begin, end) if not any(it.begins_at <= at < it.until for it in away)]
    assert outside_maintenance_ms(begin, end, away) == len(free)
