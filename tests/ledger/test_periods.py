"""Pay periods: each follower's shares, the closing, and the payouts. A period lasts 5 s and a turn 2 s."""

from __future__ import annotations

import json
from collections import Counter
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.commands import Error
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money import period_commands
from super_node.ledger.notification.notice_kinds import NoticeKind
from tests.ledger.findings_support import check, close, judge
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.periods_support import (
    SHA256,
    TIMES,
    TOTALS,
    claim_points,
    finish,
    page,
    pay,
    plan,
    shares,
    states,
)
from tests.ledger.test_snapshot import restored
from tests.support.examples import examples
from tests.support.local_cluster import LocalCluster


def figures(book: Driver, period: int, *fields: str) -> list[tuple[Any, ...]]:
    return [tuple(each[field] for field in fields) for each in shares(book, period)]


def turns(book: Driver, count: int, **seen: str) -> None:
    for _ in range(count):
        judge(book, **(seen or {"a": "+++"}))


def adjust(book: Driver, points: int, name: str = "a") -> None:
    assert isinstance(book.do("REWARD ADJUST", name, points, "because", book.index), int)


def earn(book: Driver, *points: int) -> None:
    """Give "a" these points in one period each, and close those periods."""
    for each in points:
        book.at_ms += 1000
        adjust(book, each)
        book.at_ms += 4000
    finish(book)


def refused(book: Driver, *words: object) -> bool:
    before = book.digest()
    return isinstance(book.do(*words), Error) and book.digest() == before


def enroll(book: Driver, count: int = 70) -> Driver:
    check(book, "a")
    for owner in ("ann", "bob"):
        book.ok("OWNER SET", owner)
    plan(book, count=count)
    return book


@pytest.fixture
def fleet(book: Driver) -> Driver:
    """The service "a" and two owners, at the beginning of period 0."""
    return enroll(book)


# --- shares


def test_time_is_split_at_the_boundary_and_points_go_with_the_close(fleet: Driver) -> None:
    turns(fleet, 2)
    turns(fleet, 1, a="rrr")
    assert states(fleet) == ["closing", "running"]
    finish(fleet)
    assert states(fleet) == ["closed", "running"]
    fields = "up_ms", "down_ms", "weight_ms", "points"
    assert figures(fleet, 0, *fields) == [(4000, 1000, 5000, 20)]
    assert figures(fleet, 1, *fields) == [(0, 1000, 1000, -5)]
    assert refused(fleet, "PERIOD SHARES", 2, 0) and refused(fleet, "~FINISH", 1)


def test_a_weight_counts_for_its_own_time(fleet: Driver) -> None:
    turns(fleet, 1)
    fleet.ok("FOLLOWER WEIGHT", "a", 3)
    turns(fleet, 2)
    assert [figures(fleet, n, "weight_ms") for n in (0, 1)] == [[(2000 + 3 * 3000,)], [(3 * 1000,)]]


@pytest.mark.parametrize(("book", "expected"), [(13, []), (14, [(401, 401)])], indirect=["book"])
def test_a_period_that_is_planned_in_its_last_millisecond_ends(book: Driver, expected: list[Any]) -> None:
    """Under rules 13, its time stays uncounted until later, and a log must still replay in that way."""
    check(book, "a")
    book.at_ms += 400
    planned = [
        {"name": str(n), "until": book.at_ms + 1 + n * 5000, "zone": "UTC", "length_ms": 5000} for n in (0, 1)
    ]
    book.ok("~PERIODS", 0, json.dumps(planned))
    book.at_ms += 100
    book.ok("FOLLOWER WEIGHT", "a", 7)
    finish(book)
    assert figures(book, 0, "weight_ms", "unmeasured_ms") == expected


def test_each_owner_has_one_share_with_its_own_time_and_points(fleet: Driver) -> None:
    fleet.ok("FOLLOWER SET", "a", "OWNER", "ann")
    turns(fleet, 1)
    fleet.ok("FOLLOWER SET", "a", "OWNER", "bob")
    turns(fleet, 1, a="rrr")
    fleet.ok("FOLLOWER SET", "a", "OWNER", "ann")
    turns(fleet, 1)
    finish(fleet)
    found = figures(fleet, 0, "owner", "up_ms", "down_ms", "points", "payable_points")
    assert found == [("ann", 3000, 0, 10, 10), ("bob", 0, 2000, -5, 0)]
    assert pay(fleet, "x", 0) == {"a": 10}


def test_the_first_owner_gets_the_time_before_it_was_named_and_keeps_it(fleet: Driver) -> None:
    turns(fleet, 3)
    finish(fleet)
    assert figures(fleet, 0, "owner") == [("",)]
    for owner in ("ann", "", "bob"):
        fleet.ok("FOLLOWER SET", "a", "OWNER", owner)
        turns(fleet, 1)
    assert figures(fleet, 0, "owner", "up_ms") == [("ann", 5000)]
    assert figures(fleet, 1, "owner", "up_ms") == [("", 2000), ("ann", 3000)]


def test_a_retired_follower_gains_no_time_and_one_that_left_is_down(book: Driver) -> None:
    book.take_office("node-1")
    book.join("left", "retired")
    plan(book)
    book.round("left", "retired", "node-1")
    book.ok("FOLLOWER LEAVE", "left")
    book.ok("FOLLOWER RETIRE", "retired")
    for _ in range(5):
        book.round("node-1")
    adjust(book, 7, "retired")
    book.round("node-1")
    book.round("node-1")
    finish(book)
    assert [figures(book, n, "follower", "up_ms", "down_ms", "points") for n in range(3)] == [
        [("left", 2000, 3000, 10), ("retired", 2000, 0, 10)],
        [("left", 0, 5000, 0)],
        [("left", 0, 5000, 0), ("retired", 0, 0, 7)],
    ]
    assert pay(book, "x", 0) == {"left": 10, "retired": 10}


def test_a_follower_that_retired_before_the_periods_were_planned_has_its_share(book: Driver) -> None:
    check(book, "a")
    turns(book, 1)
    book.ok("FOLLOWER RETIRE", "a")
    plan(book)
    book.at_ms += 5000
    finish(book)
    assert figures(book, 0, "up_ms", "points") == [(2000, 0)]


@under_rules(8)
def test_the_first_period_begins_at_the_upgrade_without_the_older_points(book: Driver) -> None:
    check(book, "a")
    turns(book, 3)
    book.rules, upgraded = 9, book.at_ms
    plan(book)
    turns(book, 3)
    finish(book)
    assert book.json("PERIOD LIST")["periods"][-1]["from"] == upgraded
    assert figures(book, 0, "up_ms", "points") == [(5000, 20)]
    assert (pay(book, "x", 0), book.info("a")["balance"]) == ({"a": 20}, 40)


def test_points_in_the_millisecond_of_the_first_plan_are_older_points(book: Driver) -> None:
    """The leader may propose ~PERIODS and ~CLOSE in one entry."""
    check(book, "a")
    adjust(book, 100)
    plan(book)
    adjust(book, 10)
    assert book.do("REWARD CLAIM", "a", 110, "all") == 0
    earn(book, 50)
    assert pay(book, "x", 0) == {"a": 50}


@pytest.mark.parametrize("periods", [1, 4])
def test_time_in_which_the_cluster_was_down_is_unmeasured_in_each_period(fleet: Driver, periods: int) -> None:
    turns(fleet, 2)
    fleet.at_ms += 5000 * periods - 3000
    turns(fleet, 1)
    finish(fleet)
    found = [figures(fleet, n, "up_ms", "unmeasured_ms", "points") for n in range(periods + 1)]
    assert found == [[(4000, 1000, 20)], *[[(0, 5000, 0)]] * (periods - 1), [(2000, 1000, 10)]]


def test_a_period_is_closed_in_pieces_also_by_another_leader(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(period_commands, "_WORK", 50)  # two followers
    check(book, *"abcde")
    plan(book)
    book.at_ms += 6000
    book.ok("~FINISH", 0)
    assert states(book)[0] == "closing" and refused(book, "PERIOD START", "x", 0, "{}", "run")
    twin = restored(book)
    for each in (book, twin):
        each.ok("~FINISH", 0)
        each.ok("~FINISH", 0)
        assert refused(each, "~FINISH", 0)
    assert twin.digest() == book.digest()
    assert figures(twin, 0, "follower", "unmeasured_ms") == [(name, 5000) for name in "abcde"]


def test_only_a_correction_changes_a_closed_period(fleet: Driver) -> None:
    start = fleet.at_ms
    fleet.ok("FOLLOWER SET", "a", "OWNER", "ann")
    for seen in ("+++", "rrr", "rrr", "+++"):
        judge(fleet, a=seen)
    finish(fleet)
    pay(fleet, "x", 0)
    [before] = shares(fleet, 0)
    adjust(fleet, 100)
    fleet.do("REWARD CLAIM", "a", 50, "own")
    fleet.ok("FOLLOWER SET", "a", "OWNER", "bob", "WEIGHT", 9)
    turns(fleet, 6)
    finish(fleet)
    assert shares(fleet, 0) == [before]
    fleet.do("FLEET EXCUSE", "dns", start + 3000, start + 5500, "our DNS")
    assert shares(fleet, 0) == [before | {"down_ms": 1000, "maintenance_ms": 2000}]
    assert figures(fleet, 1, "owner", "down_ms", "maintenance_ms") == [("bob", 0, 0), ("ann", 500, 500)]
    corrected = [each["period"] for each in fleet.json("PERIOD LIST")["periods"] if each["corrected_at"]]
    assert corrected == ["1", "0"]


def test_an_owner_reads_only_its_own_shares_and_outages(fleet: Driver) -> None:
    start = fleet.at_ms
    for owner in ("ann", "bob"):
        fleet.ok("FOLLOWER SET", "a", "OWNER", owner)
        turns(fleet, 1, a="rrr")
    reply = json.loads(fleet.by("ann", "owner:ann", "PERIOD SHARES", 0, 0, "OUTAGES"))
    assert [each["owner"] for each in reply["shares"]] == ["ann"]
    assert [(each["from"], each["until"]) for each in reply["outages"]] == [(start, start + 2000)]


@pytest.mark.parametrize(
    ("number", "names", "ends"),
    [
        (1, "12", (9, 20)),
        (0, "0", (9,)),
        (0, "00", (9, 20)),
        (0, "01", (9, 9)),
        (0, "01", (0, 9)),
        (0, "21", (9, 20)),
    ],
)
def test_periods_that_do_not_continue_the_known_ones_are_refused(
    book: Driver, number: int, names: str, ends: tuple[int, ...]
) -> None:
    book.join("a")
    plan(book, count=2)
    planned = [
        {"name": name, "until": book.at_ms + end, "zone": "UTC", "length_ms": 9}
        for name, end in zip(names, ends, strict=True)
    ]
    assert refused(book, "~PERIODS", number, json.dumps(planned))


@under_rules(8)
def test_nothing_of_periods_is_stored_under_older_rules(book: Driver) -> None:
    check(book, "a")
    turns(book, 2)
    book.at_ms += 40 * DAY_MS
    book.ok("FOLLOWER WEIGHT", "a", 2)
    adjust(book, 5)
    assert book.do("REWARD PAYOUT", "x", 0) == [1, 1, [["a", 25]]]
    assert "period" not in book.read("REWARD PAYOUTS", "x")[0]
    assert book.ledger.followers.by_id["a"].tally == b""
    assert restored(book).digest() == book.digest()


# --- payouts


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 2, 0)])
@pytest.mark.parametrize(("own", "due"), [(0, (100, 50, 30)), (60, (40, 50, 30)), (120, (0, 30, 30))])
def test_an_own_claim_takes_the_oldest_points_in_whatever_order_periods_are_paid(
    fleet: Driver, order: tuple[int, ...], own: int, due: tuple[int, ...]
) -> None:
    earn(fleet, 100, 50, 30)
    if own:
        fleet.do("REWARD CLAIM", "a", own, "own")
    assert [pay(fleet, f"x{n}", n).get("a", 0) for n in order] == [due[n] for n in order]
    assert [figures(fleet, n, "payable_points") for n in range(3)] == [[(each,)] for each in due]
    assert fleet.info("a")["balance"] == 0


def test_a_plain_payout_and_a_period_never_pay_the_same_points(fleet: Driver) -> None:
    earn(fleet, 100, 50)
    assert pay(fleet, "second", 1) == {"a": 50}
    assert fleet.do("REWARD PAYOUT", "plain", 0)[2] == [["a", 100]]
    earn(fleet, 30)
    assert [pay(fleet, "first", 0), pay(fleet, "third", 2)] == [{}, {"a": 30}]


def test_a_debt_reduces_no_other_period(fleet: Driver) -> None:
    earn(fleet, -40, 100, -70)
    assert [pay(fleet, f"x{n}", n) for n in range(3)] == [{}, {"a": 100}, {}]


def test_a_period_has_one_payout_and_one_payout_is_unfinished_at_a_time(fleet: Driver) -> None:
    earn(fleet, 100, 50)
    claim_points(fleet, "x", 0)
    assert refused(fleet, "PERIOD START", "y", 1, "{}", "run") and refused(fleet, "REWARD PAID", "x")
    assert pay(fleet, "x", 0) == pay(fleet, "x", 0) == {"a": 100}
    assert refused(fleet, "PERIOD START", "y", 0, "{}", "run")
    again = fleet.do("PERIOD START", "x", 1, "{}", "other")
    assert (again["period"], again["plan"], again["run"]) == ("0", '{"pool":"1"}', "run")


def test_payouts_are_undone_newest_first_and_the_period_is_paid_under_a_new_name(fleet: Driver) -> None:
    earn(fleet, 100, 50)
    pay(fleet, "x", 0)
    pay(fleet, "y", 1)
    assert refused(fleet, "REWARD UNDO", "x", 0)
    for name in "yx":
        fleet.do("REWARD UNDO", name, 0)
    assert refused(fleet, "REWARD PAYOUT", "x", 0) and refused(fleet, "PERIOD COMMIT", "x", SHA256, 1, TOTALS)
    assert pay(fleet, "z", 0) == {"a": 100}
    assert [each["payout"] for each in fleet.json("PERIOD LIST")["periods"]] == [None, None, "z"]


def test_of_two_runs_only_one_result_is_committed(fleet: Driver) -> None:
    earn(fleet, 100)
    other = "b" * 64
    fleet.do("PERIOD START", "x", 0, "{}", "run")
    assert refused(fleet, "PERIOD COMMIT", "x", SHA256, 0, TOTALS)  # before the claims
    fleet.do("REWARD PAYOUT", "x", 0)
    for sha256, number, content in (
        (SHA256, 0, "{}"),
        (other, 0, "{}"),
        (other, 1, page("2")),
        (SHA256, 1, page()),
    ):
        fleet.ok("PERIOD RECORD", "x", sha256, number, content)
    assert all(refused(fleet, "PERIOD COMMIT", "x", each, 2, TOTALS) for each in (SHA256, other))
    assert refused(fleet, "MONEY PAGE", "x", 0)
    fleet.ok("PERIOD RECORD", "x", SHA256, 0, "{}")
    assert fleet.do("PERIOD COMMIT", "x", SHA256, 2, TOTALS)["sha256"] == SHA256
    fleet.ok("PERIOD RECORD", "x", other, 0, page("2"))
    assert fleet.do("PERIOD COMMIT", "x", other, 1, TOTALS)["sha256"] == SHA256
    assert [restored(fleet).json("MONEY PAGE", "x", n)["lines"] for n in (0, 1)] == [
        [],
        json.loads(page())["lines"],
    ]


def test_periods_beyond_the_bound_expire_on_record_unless_their_payout_is_in_progress(
    fleet: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(period_commands, "MAX_KEPT", 3)
    earn(fleet, 1, 2, 3)
    pay(fleet, "paid", 0)
    claim_points(fleet, "begun", 2)
    earn(fleet, 4, 5, 6)
    assert states(fleet) == ["expired"] * 2 + ["closed"] * 4 + ["running"]
    assert [each.about for each in fleet.ledger.notices.kept if each.kind == NoticeKind.EXPIRED] == ["1"]
    assert [old["period"] for action, _, old, _ in fleet.audited() if action == "period.expire"] == ["1"]
    assert pay(fleet, "begun", 2) == {"a": 3}
    assert refused(fleet, "PERIOD SHARES", 1, 0) and refused(fleet, "PERIOD START", "x", 1, "{}", "run")
    assert fleet.read("MONEY PAGE", "paid", 0) == page()
    assert fleet.do("REWARD PAYOUT", "rest", 0)[2] == [["a", 2 + 4 + 5 + 6]]


@pytest.mark.parametrize(("kept", "warned"), [(2, [1]), (10, [7, 6, 5, 4, 3, 2, 1])])
def test_notices_precede_the_expiry_of_an_unpaid_period(
    fleet: Driver, monkeypatch: pytest.MonkeyPatch, kept: int, warned: list[int]
) -> None:
    monkeypatch.setattr(period_commands, "MAX_KEPT", kept)
    for number in range(kept + 3):
        earn(fleet, 1)
        if number != 1:
            pay(fleet, f"payout-{number}", number)
    found = [
        (it.kind, it.about, it.number) for it in fleet.ledger.notices.kept if it.kind.startswith("expir")
    ]
    assert found == [*(("expiring", "1", left) for left in warned), ("expired", "1", kept)]


def test_a_period_does_not_expire_while_its_payout_is_half_undone(
    fleet: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(period_commands, "MAX_KEPT", 2)
    monkeypatch.setattr("super_node.ledger.points.payouts.PIECE", 1)
    check(fleet, "b")
    earn(fleet, 1)
    pay(fleet, "x", 0)
    fleet.do("REWARD UNDO", "x", 0)
    earn(fleet, 2, 3)
    fleet.do("REWARD UNDO", "x", 1)
    assert pay(fleet, "y", 0) == {"a": 1}


# --- any sequence

_past = st.sampled_from(["-20s", "-9s", "-4s", "-1s", "now"])
steps = st.one_of(
    st.tuples(st.just("turn"), st.sampled_from(["+++", "+++", "rrr", "???"])),
    st.tuples(st.just("turn"), st.just("+++")),
    st.tuples(st.just("wait"), st.sampled_from([1, 1000, 5000, 11_000])),
    st.tuples(st.sampled_from(["finish", "enroll"])),
    st.tuples(st.just("pay"), st.integers(0, 3)),
    st.tuples(st.just("adjust"), st.integers(-30, 30)),
    st.tuples(st.just("REWARD CLAIM"), st.just("a"), st.integers(1, 30), st.integers(0, 9)),
    st.tuples(st.sampled_from(["REWARD PAYOUT", "REWARD UNDO"]), st.sampled_from("xy"), st.just(0)),
    st.tuples(st.just("FOLLOWER SET"), st.just("a"), st.just("OWNER"), st.sampled_from(["ann", "bob", ""])),
    st.tuples(st.just("FOLLOWER WEIGHT"), st.just("a"), st.integers(1, 3)),
    st.tuples(st.sampled_from(["FOLLOWER RETIRE", "FOLLOWER LEAVE"]), st.just("a")),
    st.tuples(st.just("FLEET EXCUSE"), st.integers(0, 9), _past, _past, st.just("because")),
)


def take(book: Driver, step: tuple[Any, ...]) -> None:
    match step:
        case "turn", seen:
            book.open()
            close(book, dict.fromkeys(book.ledger.intervals.open.turns, seen))
        case "wait", milliseconds:
            book.at_ms += milliseconds
        case ("finish",):
            finish(book)
        case ("enroll",):
            book.do("FOLLOWER SET", "a", "ENROLL")
        case "pay", period:
            finish(book)
            if period < book.ledger.periods.closed:
                pay(book, f"of {period}", period)
        case "adjust", points:
            book.do("REWARD ADJUST", "a", points, "because", book.index)
        case _:
            book.do(*step)


def paid(book: Driver, period: int) -> list[dict[str, Any]]:
    return shares(book, period) if f"of {period}" in book.ledger.payouts else []


@settings(max_examples=examples(60))
@given(st.lists(steps, min_size=12, max_size=30))
def test_the_shares_add_up_and_no_point_is_claimed_twice(sequence: list[tuple[Any, ...]]) -> None:
    book = Driver()
    book.take_office()
    enroll(book)
    book.at_ms += 1
    follower, closed = book.ledger.followers.by_id["a"], {}
    for step in [*sequence, ("finish",)]:
        claimed = follower.claimed
        take(book, step)
        for n in range(book.ledger.periods.closed):
            found = figures(book, n, "points", "weight_ms", "up_ms", "unmeasured_ms")
            assert closed.setdefault(n, found) == found
        if step[0] == "pay" and follower.claimed > claimed:  # of points that no other claim has taken
            ended = range(book.ledger.periods.closed)
            later = sum(each["payable_points"] for n in ended[step[1] + 1 :] for each in paid(book, n))
            gained = sum(max(0, each["points"]) for n in ended[: step[1] + 1] for each in shares(book, n))
            assert follower.claimed - later <= gained
    total: Counter[str] = Counter()
    for n in range(len(states(book))):
        found = shares(book, n)
        assert sum(each[name] for each in found for name in TIMES) <= 5000
        for each in found:
            assert 0 <= each["payable_points"] <= max(0, each["points"])
            total.update({name: each[name] for name in (*TIMES, "points")})
    assert tuple(total[name] for name in TIMES) == book.ledger.timesheet_of(follower).times
    assert total["points"] == follower.balance + follower.claimed
    assert restored(book).digest() == book.digest()


def test_points_cannot_be_claimed_while_the_plan_pays_for_time() -> None:
    cluster = LocalCluster()
    cluster.begin_periods()
    cluster.ok("FOLLOWER", "SET", "a", "ENROLL")
    cluster.do("REWARD", "ADJUST", "a", 10, "gift", "gift")
    assert cluster.do("REWARD", "CLAIM", "a", 4, "before") == 6
    cluster.set_plan(pool="100")
    assert "pays for time" in str(cluster.do("REWARD", "CLAIM", "a", 4, "after"))
    assert cluster.do("REWARD", "CLAIM", "a", 4, "before") == 6
