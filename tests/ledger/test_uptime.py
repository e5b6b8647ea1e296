"""Each follower's time is up, down, in maintenance or unmeasured, whatever happens to its points."""

from __future__ import annotations

from fractions import Fraction
from typing import Any

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from super_node.ledger.enrollment.services import to_test, upcoming
from super_node.ledger.field_types import DAY_MS, day_of
from super_node.ledger.measurement import health, uptime
from super_node.ledger.measurement.findings import REFERENCE_ANSWERED, FindingCode, Findings, pack
from super_node.ledger.measurement.uptime import Totals, Untimed, percent
from super_node.ledger.outbox import BanRow, DayRow, OutageRow
from super_node.runtime.rules import NEWEST, Rules
from tests.ledger.findings_support import allow_maintenance, check, close, judge, last
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.test_properties import EVERYONE, Run, administration, steps
from tests.support.examples import examples

COOLDOWN_MS = 600_000


def times(book: Driver, name: str) -> tuple[int, ...]:
    """Return the seconds up, down, in maintenance and unmeasured. An interval lasts 2."""
    info = book.info(name)
    return info["up_s"], info["down_s"], info["maintenance_s"], info["unmeasured_s"]


def outages(book: Driver, name: str, start_ms: int) -> list[tuple[int, int | None, str]]:
    """Return the outages, oldest first, in seconds from start_ms."""
    return [
        (
            (each["from"] - start_ms) // 1000,
            each["until"] and (each["until"] - start_ms) // 1000,
            each["code"],
        )
        for each in reversed(book.info(name)["outages"])
    ]


def notices(book: Driver) -> list[str]:
    return [each.kind for each in book.ledger.notices.kept]


def ban(book: Driver, name: str, **policy: Any) -> None:
    book.take_office(**policy)
    check(book, name)
    for _ in range(3):
        judge(book, **{name: "rrr"})
    assert book.info(name)["state"] == "banned"


def test_turns_become_time_health_and_outages(book: Driver) -> None:
    start_ms = book.at_ms
    check(book, "a")
    for seen in ("+++", "55r", "rrr", "+5+", "+5?", "rrr"):
        judge(book, a=seen)
    info = book.info("a")
    assert times(book, "a") == (4, 6, 0, 2)
    assert (info["uptime_percent"], info["unmeasured_percent"]) == ("40.00", "16.67")
    assert (info["health"], info["health_since"]) == ("down", start_ms + 10_000)
    assert outages(book, "a", start_ms) == [(2, 6, "wrong_status"), (10, None, "refused")]
    rows = [row for row in book.ledger.outbox.rows if isinstance(row, OutageRow)]
    assert [(row.begins_at, row.until) for row in rows] == [(start_ms + 2000, start_ms + 6000)]


def test_a_confirmed_failure_is_downtime_when_its_penalty_is_waived(book: Driver) -> None:
    names = [f"s{n}" for n in range(10)]
    check(book, *names)
    judge(book, **{name: "555" if n < 4 else "+++" for n, name in enumerate(names)})
    book.open()
    book.take_office(leader=2)
    close(book, {name: "555" if name == "s0" else "+++" for name in names})
    assert (book.info("s0")["balance"], times(book, "s0")) == (0, (0, 4, 0, 0))


def test_silence_is_downtime_only_if_the_cluster_could_receive_reports(book: Driver) -> None:
    names = [f"w{n}" for n in range(10)]
    book.join(*names)
    book.round(*names[4:])  # excused, but others got through
    assert times(book, "w0") == (0, 2, 0, 0)
    book.round()  # nobody got through
    book.round(*names[1:], excused=1)
    assert (book.info("w0")["balance"], times(book, "w0")) == (0, (0, 2, 0, 4))
    book.round(*names[1:])
    assert times(book, "w0") == (0, 4, 0, 4) and book.info("w0")["outages"][0]["code"] == "no_report"


@pytest.mark.parametrize("is_open", [False, True])
def test_time_in_which_the_cluster_was_stopped_is_unmeasured(book: Driver, is_open: bool) -> None:
    check(book, "up", "down", "left")
    book.ok("FOLLOWER LEAVE", "left")
    seen = {"up": "+++", "down": "555"}
    judge(book, **seen)
    if is_open:
        book.open()
    book.at_ms += 60_000
    if not is_open:
        book.open()
    close(book, seen)
    assert [times(book, name) for name in ("up", "down", "left")] == [(4, 0, 0, 60), *[(0, 4, 0, 60)] * 2]


def test_a_command_before_the_first_interval_after_a_stop_counts_the_gap_too(book: Driver) -> None:
    book.join("a")
    book.round("a")
    book.at_ms += 60_000
    book.ok("FOLLOWER LEAVE", "a")
    assert times(book, "a") == (2, 0, 0, 60)


def test_time_after_leave_stays_downtime_after_a_new_join(book: Driver) -> None:
    start_ms = book.at_ms
    book.join("a")
    book.round("a")
    book.ok("FOLLOWER LEAVE", "a")
    assert book.info("a")["health"] == "down"
    book.round()
    book.round()
    assert times(book, "a") == (2, 4, 0, 0)
    book.join("a")
    book.round("a")
    assert (times(book, "a"), outages(book, "a", start_ms)) == ((4, 4, 0, 0), [(2, 6, "left")])


def test_leaving_before_each_turn_hides_no_downtime(book: Driver) -> None:
    book.join("a")
    book.round("a")
    for _ in range(5):
        book.ok("FOLLOWER LEAVE", "a")
        book.open()
        book.join("a")
        book.close()
    book.ok("FOLLOWER LEAVE", "a")
    assert times(book, "a") == (2, 10, 0, 0)


@pytest.mark.parametrize("trick", ["leave", "spam", "leave in a ban"])
def test_an_owner_cannot_hide_a_failed_probe_just_before_its_turn_closes(book: Driver, trick: str) -> None:
    def spam() -> None:
        while book.info("a")["state"] == "active":
            book.do("FOLLOWER REPORT", "a", 999, "x")

    check(book, "a")
    if trick == "leave in a ban":
        spam()
    judge(book, a="+++")
    book.open()
    book.at_ms += 2000
    if trick == "spam":
        spam()
    else:
        book.ok("FOLLOWER LEAVE", "a")
        book.do("FOLLOWER JOIN", "a", "1.0")
    book.at_ms -= 2000  # close() moves the clock to the same moment
    close(book, {"a": "555"})
    assert times(book, "a") == (2, 2, 0, 0)


def test_leave_in_a_maintenance_window_is_neither_downtime_nor_uptime(book: Driver) -> None:
    allow_maintenance(book)
    check(book, "a")
    judge(book, a="+++")
    book.open()
    book.ok("FOLLOWER AWAY", "a", "+1", 60, "disks")
    book.at_ms += 2000
    book.ok("FOLLOWER LEAVE", "a")
    assert times(book, "a") == (2, 0, 1, 1)


def test_time_after_retire_counts_for_nothing_until_an_admin_enrolls_it_again(book: Driver) -> None:
    book.join("a")
    book.round("a")
    book.open()
    book.at_ms += 1000
    for _ in range(2):
        book.ok("FOLLOWER RETIRE", "a")
    book.close()
    book.round()
    info = book.info("a")
    assert (info["state"], info["retired"], info["health"], times(book, "a")) == (
        "left",
        1,
        "unknown",
        (3, 0, 0, 0),
    )
    assert str(book.do("FOLLOWER JOIN", "a", "1.0")).startswith("RETIRED")
    book.ok("FOLLOWER PARDON", "a", "by mistake")
    book.round("a")
    assert (book.info("a")["retired"], times(book, "a")) == (0, (5, 0, 0, 0))


def test_retire_ends_a_ban_and_the_open_turn_brings_none(book: Driver) -> None:
    ban(book, "a")
    book.join("b")
    for _ in range(2):
        judge(book, a="rrr")
    book.open()
    for name in "ab":
        book.ok("FOLLOWER RETIRE", name)
    close(book, {"a": "rrr"})
    assert [book.info(name)["state"] for name in "ab"] == ["left", "left"]
    assert "ban over" not in notices(book) and book.info("a")["outages"][0]["until"] is not None
    check(book, "a")
    assert (book.info("a")["state"], book.info("a")["retired"]) == ("active", 0)


def test_a_removed_member_is_not_enrolled() -> None:
    book = Driver()
    book.take_office("node-1", "node-2")
    book.round("node-1", "node-2")
    book.take_office("node-1")
    book.round("node-1")
    book.take_office("node-1", "node-2")
    book.round("node-1", "node-2")
    assert (times(book, "node-1"), times(book, "node-2")) == ((6, 0, 0, 0), (4, 0, 0, 0))


def test_maintenance_is_the_announced_window_and_the_rest_of_its_turns_is_unmeasured(book: Driver) -> None:
    allow_maintenance(book)
    check(book, "a")
    book.ok("FOLLOWER AWAY", "a", "+3", 4, "disks")
    health = []
    for _ in range(5):
        judge(book, a="+++")
        health.append(book.info("a")["health"])
    assert (times(book, "a"), health) == ((4, 0, 4, 2), ["up", "maintenance", "maintenance", "unknown", "up"])


def test_a_short_window_costs_all_the_time_that_it_can_leave_unmeasured(book: Driver) -> None:
    book.take_office(turn_every=10)
    allow_maintenance(book)
    check(book, "a")
    book.ok("FOLLOWER AWAY", "a", "now", 1, "reboot")
    assert book.info("a")["away_left_s"] == 3600 - 20


def test_a_turn_covers_the_time_since_the_previous_turn(book: Driver) -> None:
    book.take_office(turn_every=3)
    book.join("a")
    for _ in range(7):
        book.open()
        if book.info("a")["turn"] and book.interval != 4:
            book.report("a")
        book.close()
    assert times(book, "a") == (8, 6, 0, 0)


def test_a_banned_service_is_measured_and_returns_when_cooldown_and_probe_have_passed(book: Driver) -> None:
    ban(book, "a", ban_cooldown_s=5)
    judge(book, a="+++")
    assert (book.info("a")["state"], book.info("a")["health"], last(book, "a")) == (
        "banned",
        "up",
        ("excused", 0),
    )
    for _ in range(10):
        judge(book, a="rrr")
    assert str(book.do("FOLLOWER JOIN", "a", "1.0")).startswith("BANNED")
    assert (book.info("a")["balance"], notices(book)) == (-15, ["down", "warning", "ban", "up", "down"])
    judge(book, a="+++")
    ended = [row for row in book.ledger.outbox.rows if isinstance(row, BanRow)][-1]
    assert (ended.ended_by, notices(book)[5:]) == ("probe", ["up", "ban over"])
    judge(book, a="+++")
    assert (last(book, "a"), times(book, "a")) == (("hit", 10), (6, 26, 0, 0))


def test_a_banned_member_is_pinged_and_returns() -> None:
    book = Driver()
    book.take_office("node-1", "node-2", ban_cooldown_s=3)
    for seen in ("n?n", "n?n", "n?n", "p?p", "p?p", "p?p"):
        book.open()
        close(book, {"node-2": seen}, "node-1")
    assert (book.info("node-2")["balance"], times(book, "node-2")) == (-5, (6, 6, 0, 0))


def test_a_banned_follower_that_reports_is_down_until_it_is_back(book: Driver) -> None:
    book.join("a")
    for _ in range(6):
        book.round()
    assert (book.info("a")["state"], times(book, "a")) == ("banned", (0, 12, 0, 0))


def test_leave_during_a_ban_ends_the_probes_and_then_the_ban(book: Driver) -> None:
    ban(book, "a", ban_cooldown_s=3)
    book.ok("FOLLOWER LEAVE", "a")
    book.open()
    assert to_test(book.ledger, book.ledger.intervals.open) == {}
    book.close()
    assert book.info("a")["state"] == "banned"
    book.round()
    book.round()
    assert (book.info("a")["state"], times(book, "a")) == ("left", (0, 12, 0, 0))
    assert notices(book).count("ban over") == 1


def test_the_next_intervals_checks_leave_out_who_is_in_maintenance_now(book: Driver) -> None:
    allow_maintenance(book)
    ban(book, "banned")
    check(book, "a", "away")
    book.ok("FOLLOWER AWAY", "away", "now", 1, "reboot")
    book.open()
    check(book, "new")
    assert sorted(upcoming(book.ledger, book.ledger.intervals.open)) == ["a", "banned", "new"]


def test_an_address_that_is_not_dialed_is_downtime_once_the_service_has_passed(book: Driver) -> None:
    check(book, "a")
    judge(book, a="fff")
    assert times(book, "a") == (0, 0, 0, 2)
    for seen in ("+++", "fff", "ff?", "f5?", "ff+", "fb?"):
        judge(book, a=seen)
    assert (book.info("a")["balance"], times(book, "a")) == (10, (2, 6, 0, 6))
    assert book.info("a")["outages"][0]["code"] == "forbidden"


@pytest.mark.parametrize(("seen", "wanted"), [("ffp", (2, 2, 0, 0)), ("fn?", (2, 0, 0, 2))])
def test_a_ping_s_result_says_nothing_about_a_service(book: Driver, seen: str, wanted: Any) -> None:
    check(book, "a")
    judge(book, a="+++")
    judge(book, a=seen)
    assert times(book, "a") == wanted


def test_a_node_that_is_cut_off_does_not_confirm_an_address_that_is_not_dialed(book: Driver) -> None:
    check(book, "a", "b")
    judge(book, a="+++", b="+++")
    judge(book, a="ft?", b="+t?")
    assert times(book, "a") == (2, 0, 0, 2)


@pytest.mark.parametrize(("number", "wanted"), [(0, (0, 0, 0, 2)), (REFERENCE_ANSWERED, (0, 2, 0, 0))])
def test_a_dark_fleet_is_down_if_the_nodes_reach_a_reference(book: Driver, number: int, wanted: Any) -> None:
    check(book, "a", "b")
    silent = dict.fromkeys("ab", pack(FindingCode.TIMEOUT, number, 0, 1000))
    book.open()
    book.close(b"FOUND", msgspec.msgpack.encode(Findings.of("ab", dict.fromkeys((1, 2, 3), silent))))
    assert times(book, "a") == wanted


def test_each_day_gets_its_own_time(book: Driver) -> None:
    book.at_ms = midnight = day_of(book.at_ms) + DAY_MS
    book.at_ms -= 3000
    book.join("a")
    book.round("a")
    book.round()
    book.at_ms += 2 * DAY_MS
    book.round("a")
    days = [(row.day - midnight, row.time) for row in book.ledger.outbox.rows if isinstance(row, DayRow)]
    assert days == [
        (-DAY_MS, Totals(2000, 1000)),
        (0, Totals(2000, 2000, 0, DAY_MS - 1000)),
        (DAY_MS, Totals(2000, 2000, 0, 2 * DAY_MS - 1000)),
    ]


@under_rules(Rules.UPTIME - 1)
def test_the_upgrade_keeps_balances_and_turns_and_counts_time_from_then_on(book: Driver) -> None:
    book.join("a", "gone")
    for answering in (["a"], [], ["a"]):
        book.round("gone", *answering)
    book.ok("FOLLOWER LEAVE", "gone")
    book.rules += 1
    book.round("a")
    timesheet = book.ledger.timesheet_of(book.ledger.known("a"))
    assert (book.info("a")["balance"], timesheet.totals) == (25, Totals(2000, untimed=Untimed(2, 1, 2000)))
    assert (book.info("gone")["balance"], times(book, "gone")) == (30, (0, 2, 0, 0))


@under_rules(Rules.UPTIME - 1)
def test_an_upgrade_between_two_pieces_counts_no_earlier_time(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    book.join("a", "b")
    book.round("a", "b")
    book.open()
    book.report("a")
    monkeypatch.setattr("super_node.ledger.turns.interval_commands.PIECE", 1)
    book.close()
    book.rules += 1
    book.ok("~PIECE", book.interval)
    assert book.ledger.timesheet_of(book.ledger.known("b")).totals == Totals(untimed=Untimed(1, 0, 2000))


def test_outages_are_bounded_and_a_large_fleet_keeps_fewer(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uptime, "ALL_OUTAGES", 8)
    book.join("a", "b")
    for _ in range(7):
        book.round("b")
        book.round("a", "b")
    kept = book.ledger.timesheet_of(book.ledger.known("a")).past_outages()
    assert [book.at_ms - each.until for each in kept] == [14_000, 10_000, 6000, 2000]


def test_absent_followers_are_counted_a_piece_at_a_time(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health, "PIECE", 2)
    book.join(*"abc")
    for name in "abc":
        book.ok("FOLLOWER LEAVE", name)
    book.round()
    assert [times(book, name)[1] for name in "abc"] == [2, 2, 0]
    book.round()
    assert [times(book, name)[1] for name in "abc"] == [2, 2, 4]


def test_only_a_follower_without_downtime_has_100_percent() -> None:
    assert [percent(*each) for each in ((0, 0), (5, 0), (0, 5), (2, 1), (10**9, 1))] == [
        None,
        100,
        0,
        66.67,
        99.99,
    ]
    assert Totals(10**9, 0, 0, 1).percentages() == {"uptime_percent": 100, "unmeasured_percent": 0.01}


@given(st.integers(0, 10**10), st.integers(1, 10**10), st.lists(st.integers(-15, 15), max_size=3))
@example(89_996, 10_004, [])
@example(99_946, 54, [])
@example(96_956, 3_044, [1])
def test_an_uptime_is_the_nearest_hundredth_unless_that_shows_a_missed_threshold(
    up: int, down: int, offsets: list[int]
) -> None:
    exact = Fraction(100 * up, up + down)
    steps = [round(exact, 3) + Fraction(each, 1000) for each in offsets]
    general = [
        *(Fraction(each, 2) for each in range(201)),
        *(Fraction(each, 100) for each in range(9901, 10_000)),
    ]
    missed = min(each for each in (*general, *steps) if each > exact)
    shown, nearest = (Fraction(f"{percent(up, down, rules, steps):.2f}") for rules in (NEWEST, Rules.UPTIME))
    assert shown < missed and abs(shown - exact) < Fraction("0.01")
    assert shown == nearest or nearest >= missed


@pytest.mark.parametrize(("rules", "shown"), [(Rules.UPTIME, 36.5), (Rules.UPTIME_THRESHOLDS, 36.49)])
def test_replies_round_an_uptime_by_the_rules_in_force(book: Driver, rules: int, shown: float) -> None:
    book.rules = rules
    book.join("a")
    for turn in range(137):  # 50 ÷ 137 = 36.496%
        book.round(*["a"] * (turn % 2 == 0 and turn < 100))
    replies = (
        book.info("a"),
        book.json("~FOLLOWER", "a"),
        book.json("~FOLLOWERS", 0, 9)["followers"][-1],
        book.json("FLEET LIST")["followers"][-1],
    )
    assert [float(each["uptime_percent"]) for each in replies] == [shown] * 4


owners = st.sampled_from(EVERYONE)
more_steps = st.one_of(
    st.tuples(st.just("FOLLOWER RETIRE"), owners),
    st.tuples(st.just("FOLLOWER CHECK"), owners, st.sampled_from(["tcp://a:1", "OFF"])),
    st.tuples(st.just("FOLLOWER AWAY"), owners, st.sampled_from(["now", "+3"]), st.just(5), st.just("x")),
    st.tuples(st.just("FOLLOWER BACK"), owners),
)


@settings(max_examples=examples(80))
@given(st.lists(steps | more_steps | administration, max_size=60))
def test_the_four_times_add_up_to_the_enrolled_time(sequence: list[tuple[Any, ...]]) -> None:
    run, enrolled_ms = Run(), dict.fromkeys(EVERYONE, 0)
    book, ledger = run.book, run.book.ledger
    allow_maintenance(book)
    for step in sequence:
        enrolled = [each.id for each in ledger.followers.in_order if not ledger.timesheet_of(each).retired]
        before_ms = book.at_ms
        run.step(step)
        for name in enrolled:
            enrolled_ms[name] += book.at_ms - before_ms
    for follower in ledger.followers.in_order:
        timesheet = ledger.timesheet_of(follower)
        pending_ms = 0 if timesheet.retired else book.at_ms - timesheet.until
        counted_ms = timesheet.up_ms + timesheet.down_ms + timesheet.maintenance_ms + timesheet.unmeasured_ms
        assert counted_ms + pending_ms == enrolled_ms[follower.id]
        spans = [
            (each.until or timesheet.until) - each.begins_at
            for each in (*timesheet.past_outages(), timesheet.outage)
            if each
        ]
        assert sum(spans) == timesheet.down_ms
