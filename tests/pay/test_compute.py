"""Worked examples of pay plans, and the properties that hold for every plan."""

from __future__ import annotations

from collections import defaultdict
from fractions import Fraction
from math import floor
from random import Random
from typing import NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from super_node.ledger.money.payments import BackPay, Share
from super_node.pay import record
from super_node.pay.back_pay import back_pay_of
from super_node.pay.compute import Payee, PayoutResult, PlanError, compute
from super_node.pay.currency_units import to_money, trimmed
from super_node.pay.plan import Plan, Step
from super_node.pay.record import PeriodInfo, encode, sha256_of, verify
from tests.pay.figures import DAY_MS, MONTH_MS, plan, share, with_accounts
from tests.support.examples import examples

PAYEES = with_accounts("ann", "bob", "cat")


def paid(result: PayoutResult) -> dict[str, str]:
    return {payment.owner: payment.amount for payment in result.payments}


def test_celos_steps() -> None:
    """82.19 USDm a day is 575.33 a week, which is beyond 64 bits in the smallest unit."""
    celo = plan("currency: USDm, decimals: 18, rate: 575.33, steps: {20: 0.4, 40: 0.6, 60: 0.8, 80: 1}")
    shares = [share(f"n{n}", "ann", up, 7 - up) for n, up in enumerate((7, 5.6, 5.59, 2.8, 1.4, 1.39))]
    result = compute(celo, 7 * DAY_MS, shares, PAYEES)
    assert [line.factor for line in result.lines] == ["1", "1", "0.8", "0.6", "0.4", "0"]
    amounts = ["575.33", "575.33", "460.264", "345.198", "230.132", "0"]
    assert [trimmed(line.amount) for line in result.lines] == amounts
    assert result.totals.total == result.totals.budget == "2186.254000000000000000"


def test_a_pool_with_a_threshold() -> None:
    at_threshold = share("b", "bob", 27, 3, weight=2)
    below = replace(at_threshold, follower="c", owner="cat", up_ms=at_threshold.up_ms - 1)
    shares = [share("a", "ann"), at_threshold, below]
    result = compute(plan("currency: EUR, pool: 5000, steps: {90: 1}"), MONTH_MS, shares, PAYEES)
    assert paid(result) == {"ann": "1666.66", "bob": "3333.33", "cat": "0.00"}
    assert (result.totals.total, result.totals.remainder) == ("4999.99", "0.01")


def test_a_pool_that_nobody_earns_remains() -> None:
    for shares in ([], [share("a", "ann", 0, 30)]):
        assert compute(plan("currency: EUR, pool: 10"), MONTH_MS, shares, PAYEES).totals.remainder == "10.00"


@pytest.mark.parametrize(
    ("pool", "ann", "bob", "remainder"),
    [
        (None, "200.00", "40.00", "0.00"),
        ("300", "200.00", "40.00", "60.00"),
        ("120", "100.00", "20.00", "0.00"),
    ],
)
def test_a_rate_is_pro_rata_and_scaled_to_its_cap(
    pool: str | None, ann: str, bob: str, remainder: str
) -> None:
    shares = [share("a", "ann", weight=2), share("b", "bob", 12, 3)]
    result = compute(plan("currency: EUR, rate: 100", pool), MONTH_MS, shares, PAYEES)
    assert (paid(result), result.totals.remainder) == ({"ann": ann, "bob": bob}, remainder)


def test_a_rate_for_points_may_be_below_a_cent_and_an_owner_is_rounded_once() -> None:
    shares = [share("a", "ann", points=5), share("b", "ann", 0, points=5), share("c", "bob", points=-9)]
    result = compute(plan("currency: EUR, basis: points, rate: 0.001"), MONTH_MS, shares, PAYEES)
    assert [(line.amount, line.flagged) for line in result.lines] == [("0.00", False)] * 3
    assert paid(result) == {"ann": "0.01", "bob": "0.00"}


def test_unmeasured_time_is_paid_at_the_uptime_unless_too_little_was_measured() -> None:
    shares = [share("a", "ann", 12, 3, maintenance=5, unmeasured=10), share("b", "bob", 14, unmeasured=16)]
    result = compute(plan("currency: EUR, rate: 100"), MONTH_MS, shares, PAYEES)
    assert [(line.amount, line.flagged) for line in result.lines] == [("80.00", False), ("0.00", True)]


def test_what_cannot_be_paid_is_carried() -> None:
    payees = PAYEES | {
        "bob": replace(PAYEES["bob"], carried_in="5"),
        "dan": Payee("dan", "Dan", carried_in="70"),
    }
    shares = [share("a", "ann", 13.5), share("b", "bob", 13.5), share("e", "eve", 0, 30), share("f", "")]
    result = compute(plan("currency: EUR, rate: 100, minimum: 50"), MONTH_MS, shares, payees)
    assert [(each.owner, each.amount, each.carried, each.held) for each in result.payments] == [
        ("ann", "0.00", "45.00", "below minimum"),
        ("bob", "50.00", "0.00", ""),
        ("dan", "0.00", "70.00", "no account"),
        ("eve", "0.00", "0.00", ""),
        ("service:f", "0.00", "100.00", "no account"),
    ]


def test_figures_that_do_not_fit_the_plan_are_refused() -> None:
    yen = plan("currency: JPY, pool: 100")
    with pytest.raises(PlanError, match="ann"):
        compute(yen, MONTH_MS, [], {"ann": Payee("ann", "Ann", carried_in="0.50")})
    with pytest.raises(PlanError, match="two shares"):
        compute(yen, MONTH_MS, [share("a", "ann")] * 2, PAYEES)


def test_back_pay_is_paid_once_from_the_next_pool() -> None:
    rules = plan("currency: EUR, pool: 900, steps: {90: 1}")
    shares = [share("a", "ann"), share("b", "bob", 20, 10), share("c", "cat")]
    may = compute(rules, MONTH_MS, shares, PAYEES)
    assert back_pay_of("2026-05", rules, MONTH_MS, may, shares, []) == []
    excused = [shares[0], share("b", "bob", 20, maintenance=10, weight=9), shares[2]]  # only times count
    owed = back_pay_of("2026-05", rules, MONTH_MS, may, excused, [])
    assert owed == [
        BackPay(period="2026-05", follower="b", owner="bob", paid="0.00", due="300.00", amount="300.00")
    ]
    assert back_pay_of("2026-05", rules, MONTH_MS, may, excused, owed) == []

    june = compute(rules, MONTH_MS, shares, PAYEES, owed)
    assert paid(june) == {"ann": "300.00", "bob": "300.00", "cat": "300.00"}
    (again,) = back_pay_of("2026-06", rules, MONTH_MS, june, excused, owed)
    assert again.amount == "200.00"  # a third of what June's own back pay had left
    with pytest.raises(PlanError, match="--pool"):
        compute(replace(rules, pool="299.99"), MONTH_MS, shares, PAYEES, owed)


def test_a_second_correction_adds_the_difference_and_takes_nothing_back() -> None:
    rules = plan("currency: EUR, rate: 100")
    may = compute(rules, MONTH_MS, [share("a", "ann", 15, 15)], PAYEES)
    owed: list[BackPay] = []
    for up, down in ((15, 5), (15, 10), (15, 0), (5, 15)):
        now = [share("a", "ann", up, down, maintenance=30 - up - down)]
        owed += back_pay_of("2026-05", rules, MONTH_MS, may, now, owed)
    assert [(each.paid, each.due, each.amount) for each in owed] == [
        ("50.00", "75.00", "25.00"),
        ("75.00", "100.00", "25.00"),
    ]


class Case(NamedTuple):
    """The arguments of `compute`."""

    plan: Plan
    length_ms: int
    shares: list[Share]
    payees: dict[str, Payee]
    back_pay: list[BackPay]


def a_case(random: Random) -> Case:
    """Return a case with small and huge figures. Small ones hit steps and minimums exactly."""
    decimals, top = random.choice((0, 2, 18)), random.choice((4, 1000, 2**40))

    def amount() -> int:
        return random.randrange(random.choice((2, 50, 10**6, 10**24)))

    def time() -> int:
        return random.choice((0, random.randrange(top)))

    starts = sorted(
        random.sample(("0", "25", "50", "66.6", "75", "99.5", "100"), random.randrange(4)), key=float
    )
    factors = sorted(random.choice(("0", "0.333333333333333333", "0.8", "1")) for _ in starts)
    owed = [amount() for _ in range(random.randrange(3))]
    pool, rate = to_money(amount() + sum(owed), decimals), to_money(amount(), decimals + 2)
    kind = random.choice(("pool", "rate", "both"))
    rules = Plan(
        currency="X",
        decimals=decimals,
        basis="time" if random.random() < 0.6 else "points",
        steps=tuple(map(Step, starts, factors, strict=False)),
        pool=None if kind == "rate" else pool,
        rate=None if kind == "pool" else rate,
        minimum=to_money(amount(), decimals),
        min_measured_percent=random.choice((0, 50, 100)),
    )
    owners, shares = ("ann", "bob", "cat", ""), []
    for follower, owner in random.sample([(f, o) for f in "abc" for o in owners], random.randint(1, 8)):
        up, down, maintenance, unmeasured = time() + time(), time(), time() // 2, time() // 2
        points = random.randrange(-top // 4, top)
        shares.append(
            replace(
                share(follower, owner, points=points),
                weight_ms=random.randint(1, 1000) * (up + down + maintenance + unmeasured),
                up_ms=up,
                down_ms=down,
                maintenance_ms=maintenance,
                unmeasured_ms=unmeasured,
            )
        )
    payees = {
        owner: Payee(owner, owner, random.choice(("", "a", "a")), None, to_money(amount(), decimals))
        for owner in ("ann", "bob", "dan")
    }
    back_pay = [
        BackPay(period=f"p{n}", follower="a", owner=random.choice(owners), paid="0", due=due, amount=due)
        for n, due in enumerate(to_money(each, decimals) for each in owed)
    ]
    return Case(rules, 4 * top, shares, payees, back_pay)


cases = st.randoms(use_true_random=True).map(a_case)


def model_factor(rules: Plan, each: Share) -> Fraction:
    measured = each.up_ms + each.down_ms
    if not each.enrolled_ms:
        return Fraction(rules.basis == "points")
    if not measured and each.maintenance_ms <= each.unmeasured_ms:
        return Fraction(0)
    if Fraction(measured + each.maintenance_ms, each.enrolled_ms) < Fraction(rules.min_measured_percent, 100):
        return Fraction(0)
    uptime = Fraction(each.up_ms, measured) if measured else Fraction(1)
    if not rules.steps:
        return Fraction(floor(uptime * 10**18), 10**18)
    reached = [Fraction(step.factor) for step in rules.steps if 100 * uptime >= Fraction(step.uptime_percent)]
    return max(reached, default=Fraction(0))


def model(case: Case) -> dict[Share, Fraction]:
    """Return what each share earns before rounding, in the plainest way."""
    rules = case.plan
    amounts = {
        each: model_factor(rules, each)
        * (Fraction(each.weight_ms, case.length_ms) if rules.basis == "time" else each.payable_points)
        * Fraction(rules.rate or 1)
        for each in case.shares
    }
    if rules.pool is not None and (total := sum(amounts.values())):
        left = Fraction(rules.pool) - sum(Fraction(each.amount) for each in case.back_pay)
        if rules.rate is None or total > left:
            return {each: amount * left / total for each, amount in amounts.items()}
    return amounts


@settings(max_examples=examples(300))
@given(cases)
def test_the_result_is_that_of_a_model_with_fractions(case: Case) -> None:
    result, exact, unit = compute(*case), model(case), Fraction(1, 10**case.plan.decimals)
    assert {(line.follower, line.owner): Fraction(line.amount) for line in result.lines} == {
        (each.follower, each.owner): amount // unit * unit for each, amount in exact.items()
    }
    earned: defaultdict[str, Fraction] = defaultdict(Fraction)
    for each, amount in exact.items():
        earned[each.payee] += amount
    for payment in result.payments:
        payee = case.payees.get(payment.owner, Payee("", ""))
        due = earned.pop(payment.owner, 0) // unit * unit + Fraction(payee.carried_in)
        due += sum(
            Fraction(each.amount) for each in case.back_pay if (each.owner or "service:a") == payment.owner
        )
        is_paid = payee.account and due >= Fraction(case.plan.minimum)
        assert Fraction(payment.amount) == (due if is_paid else 0)
        assert Fraction(payment.carried) == (0 if is_paid else due)
    assert not earned


@given(cases)
def test_no_money_is_made_or_lost_and_nothing_is_negative(case: Case) -> None:
    result = compute(*case)
    totals = result.totals
    amounts = [Fraction(each.amount) for each in result.payments]
    carried = [Fraction(each.carried) for each in result.payments]
    carried_in = sum(Fraction(each.carried_in) for each in case.payees.values())
    remainder = Fraction(totals.remainder)
    assert sum(amounts) + sum(carried) + remainder == Fraction(case.plan.pool or totals.budget) + carried_in
    assert [sum(amounts), sum(carried), carried_in] == [
        Fraction(each) for each in (totals.total, totals.carried, totals.carried_in)
    ]
    assert min(*amounts, *carried, remainder, *(Fraction(line.amount) for line in result.lines)) >= 0
    if case.plan.rate is None and any(Fraction(line.amount) for line in result.lines):
        assert remainder * 10**case.plan.decimals < len(amounts)  # only rounding remains


@given(cases)
def test_the_order_of_rows_changes_nothing_and_the_record_verifies(case: Case) -> None:
    result, payees = compute(*case), dict(reversed(case.payees.items()))
    assert compute(case.plan, case.length_ms, case.shares[::-1], payees, case.back_pay[::-1]) == result
    data = encode("name", PeriodInfo("p", 0, 1, "UTC", case.length_ms), case.plan, result)
    assert verify(data).sha256 == sha256_of(data)


@given(cases, st.integers(1, 100))
def test_more_uptime_never_lowers_the_pay_of_a_service(case: Case, percent: int) -> None:
    def pay(first: Share) -> Fraction:
        lines = compute(*case._replace(shares=[first, *case.shares[1:]])).lines
        return next(
            Fraction(x.amount) for x in lines if (x.follower, x.owner) == (first.follower, first.owner)
        )

    before = case.shares[0]
    for name in ("down_ms", "maintenance_ms", "unmeasured_ms"):
        moved = -(-getattr(before, name) * percent // 100)
        after = replace(before, up_ms=before.up_ms + moved, **{name: getattr(before, name) - moved})
        assert pay(after) >= pay(before)


@given(cases, st.integers(0, 100))
def test_splitting_a_service_in_two_gains_nothing(case: Case, percent: int) -> None:
    whole = replace(case.shares[0], owner="splitter")
    weight_ms, points = whole.weight_ms * percent // 100, whole.payable_points * percent // 100
    one = replace(whole, follower="one", weight_ms=weight_ms, payable_points=points)
    other = replace(
        whole, weight_ms=whole.weight_ms - weight_ms, payable_points=whole.payable_points - points
    )

    def earned(*shares: Share) -> Fraction:
        payments = compute(*case._replace(shares=[*shares, *case.shares[1:]])).payments
        return sum((Fraction(each.earned) for each in payments if each.owner.startswith("split")), Fraction())

    assert earned(one, other) == earned(whole)
    assert earned(replace(one, owner="splitter-2"), other) <= earned(whole)


@given(cases, st.booleans())
def test_a_record_verifies_under_either_rule_for_maintenance(case: Case, counts_maintenance: bool) -> None:
    result = compute(*case[:4], counts_maintenance=counts_maintenance)
    figures = "p", record.PeriodInfo("2027-01", 0, 1, "UTC", case.length_ms), case.plan, result
    for content in (record.encode(*figures), record.anonymous(*figures).content):
        found = record.verify(content).record
        assert found is not None and found.results.totals == result.totals
        assert (found.version == 3) == (result != compute(*case[:4], counts_maintenance=False))
