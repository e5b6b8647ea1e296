"""Intervals from ~OPEN to ~CLOSE, reports, outcomes: rules 1 to 4 and 7."""

from __future__ import annotations

import pytest

from super_node.ledger.enrollment.followers import OUTSIDE, Followers
from super_node.ledger.projection import next_batch
from super_node.ledger.state import Ledger
from tests.ledger.ledger_driver import Driver
from tests.support.policy import members_json, policy_json


def turns_of(book: Driver) -> list[str]:
    """Who has a turn in the open interval, closing it (all outcomes excused)."""
    book.events()
    book.close(excused=1)
    return [
        channel.removeprefix("rewards:") for channel, _ in book.events() if channel.startswith("rewards:")
    ]


def test_rule_1_open_gives_every_active_follower_a_turn_and_tells_turns() -> None:
    book = Driver()
    book.take_office("node-1")
    book.join("a", "b")
    book.ok("FOLLOWER LEAVE", "b")
    book.open()
    assert book.events("turns") == [f"1 {book.at_ms + 2000}"]
    assert turns_of(book) == ["node-1", "a"]


def test_rule_1_the_policy_in_force_for_a_turn_is_the_one_of_its_open(book: Driver) -> None:
    book.join("a", "b")
    book.open(reward=7, penalty=3)
    book.report("a")
    book.close()
    assert (book.info("a")["balance"], book.info("b")["balance"]) == (7, -3)
    book.open(reward=100, penalty=100)
    book.close()
    assert book.info("a")["balance"] == 7 - 100


def test_open_out_of_sequence_or_twice_is_ignored(book: Driver) -> None:
    def try_open(number: int) -> str:
        before = book.digest()
        reply = str(book.do("~OPEN", number, 1, 1, policy_json(reward=99)))
        assert book.digest() == before
        return reply

    assert try_open(2).startswith("ERR ")
    book.open()
    assert try_open(1).startswith("ERR ")
    assert try_open(2).startswith("ERR ")
    book.close()
    assert try_open(1).startswith("ERR ")
    assert try_open(3).startswith("ERR ")


def test_close_of_another_interval_is_ignored(book: Driver) -> None:
    book.join("a")
    assert str(book.do("~CLOSE", 1, 1, 0)).startswith("ERR ")
    book.open()
    before = book.digest()
    assert str(book.do("~CLOSE", 2, 1, 0)).startswith("ERR ")
    assert book.digest() == before
    book.close()
    before = book.digest()
    assert str(book.do("~CLOSE", 1, 1, 0)).startswith("ERR ")
    assert book.digest() == before


def test_one_who_joins_during_an_interval_has_no_turn_in_it(book: Driver) -> None:
    book.open()
    book.join("late")
    assert str(book.do("FOLLOWER REPORT", "late", 1, "x")).startswith("NOTURN ")
    book.close()
    assert book.info("late")["balance"] == 0


@pytest.mark.parametrize("turn_every", [1, 7, 100])
def test_newcomers_are_spread_evenly_over_all_intervals_to_come(turn_every: int) -> None:
    ledger = Ledger()
    for ordinal in range(50 * turn_every):
        follower = ledger.followers.add(ordinal, f"w{ordinal}", OUTSIDE, "", 0)
        ledger.intervals.give_turns(follower, turn_every)
    assert sorted(ledger.intervals.coming) == list(range(1, turn_every + 1))
    assert {len(some) for some in ledger.intervals.coming.values()} == {50}


def test_turns_are_turn_every_intervals_apart_and_newcomers_get_the_emptiest() -> None:
    book = Driver()
    book.take_office(turn_every=3)
    for name, expected in (("a", "OK 1 0"), ("b", "OK 2 2000"), ("c", "OK 3 4000"), ("d", "OK 1 0")):
        assert book.do("FOLLOWER JOIN", name, "1.0") == expected
    seen = []
    for _ in range(5):
        book.open()
        seen.append(turns_of(book))
    assert seen == [["a", "d"], ["b"], ["c"], ["a", "d"], ["b"]]


def test_the_next_turn_is_kept_when_turn_every_changes(book: Driver) -> None:
    book.take_office(turn_every=4)
    book.join("a", "b")
    book.open()
    assert book.do("FOLLOWER REPORT", "a", 1, "x") == "OK 5 8000"
    book.close()
    seen = {}
    for _ in range(8):
        number = book.open(turn_every=2)
        seen[number] = turns_of(book)
    assert [number for number, names in seen.items() if "a" in names] == [5, 7, 9]
    assert [number for number, names in seen.items() if "b" in names] == [2, 4, 6, 8]


def test_a_crowd_that_comes_at_once_is_spread(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    """As after turn_every was raised: all had their next turn in the same interval."""
    monkeypatch.setattr("super_node.ledger.measurement.intervals.MAX_TURNS", 2)
    names = everyone(10)
    book.join(*names)
    sizes = []
    for _ in range(7):
        book.open(turn_every=3)
        sizes.append(len(turns_of(book)))
    assert sizes == [10, 2, 4, 4, 2, 4, 4]


def test_to_leave_and_come_back_changes_no_turn(book: Driver) -> None:
    book.take_office(turn_every=3)
    book.join("a", "b", "c")
    for _ in range(3):
        book.ok("FOLLOWER LEAVE", "c")
        assert str(book.do("FOLLOWER JOIN", "c", "1.0")).startswith("OK 3 ")
    for _ in range(2):
        book.round()
    book.ok("FOLLOWER LEAVE", "c")
    book.round()
    assert str(book.do("FOLLOWER JOIN", "c", "1.0")).startswith("OK 6 "), "its turn is over"


def test_rule_2_join_and_report_tell_the_next_turn_and_when_it_opens(book: Driver) -> None:
    assert book.do("FOLLOWER JOIN", "a", "1.0") == "OK 1 0"
    book.open()
    book.at_ms += 500
    assert book.do("FOLLOWER JOIN", "a", "1.0") == "OK 1 0", "it waits for the answer"
    for _ in range(2):
        assert book.do("FOLLOWER REPORT", "a", 1, "x") == "OK 2 1500"
    assert book.do("FOLLOWER JOIN", "a", "1.0") == "OK 2 1500"
    assert book.do("FOLLOWER JOIN", "b", "1.0") == "OK 2 1500"
    book.at_ms += 9000
    assert book.do("FOLLOWER JOIN", "b", "1.0") == "OK 2 0", "late, but any moment"


def test_rule_2_the_next_turn_opens_sooner_after_intervals_became_shorter(book: Driver) -> None:
    book.take_office(interval_ms=60_000)
    book.join("a")
    book.ok("~OPEN", 1, book.at_ms + 60_000, 1, book.policy)
    book.at_ms += 500
    book.take_office(interval_ms=2000)
    assert book.do("FOLLOWER REPORT", "a", 1, "x") == "OK 2 1500"


def test_rule_2_an_answer_before_its_turn_is_no_spam(book: Driver) -> None:
    book.take_office(turn_every=3)
    book.join("a", "b")
    before = book.digest()
    for _ in range(9):
        reply = book.do("FOLLOWER REPORT", "b", 2, "x")
        assert reply == "NOTURN b: interval 2, its next turn, opens in 2000 ms"
    assert book.digest() == before
    assert str(book.do("FOLLOWER REPORT", "b", 1, "x")).endswith("out of turn 1 of 4")


def test_rule_2_an_answer_counts_and_its_first_data_is_kept(book: Driver) -> None:
    book.join("a")
    book.open()
    book.report("a", data=b"first")
    book.report("a", data=b"second")
    book.close()
    batch = next_batch(book.ledger, 10)
    assert batch is not None
    assert [(row.outcome, row.delta, row.data) for row in batch.intervals] == [("hit", 10, b"first")]
    assert book.info("a")["earned"] == 10


def test_rule_2_an_empty_answer_is_an_answer(book: Driver) -> None:
    book.join("a")
    book.open()
    book.report("a", data=b"")
    book.close()
    assert book.info("a")["balance"] == 10


def test_rule_2_a_retry_after_the_close_is_ok_and_no_spam(book: Driver) -> None:
    book.join("a")
    book.round("a")
    before = book.digest()
    book.report("a")
    book.open()
    assert str(book.do("FOLLOWER REPORT", "a", 1, "x")).startswith("OK ")
    assert book.info("a")["spam"] == 0
    assert book.info("a")["balance"] == 10
    assert book.digest() != before  # only for the open interval
    book.close()


def test_rule_2_retries_are_remembered_for_32_turns(book: Driver) -> None:
    book.join("a")
    for number in range(1, 71):
        book.round(*(["a"] if number % 2 else []))
    assert book.interval == 70
    for number in range(70 - 31, 71):
        reply = str(book.do("FOLLOWER REPORT", "a", number, "x"))
        book.do("FOLLOWER PARDON", "a", "test")
        assert reply.startswith("OK" if number % 2 else "NOTURN"), number
    assert str(book.do("FOLLOWER REPORT", "a", 37, "x")).startswith("NOTURN")


def test_remembered_answers_survive_a_long_absence(book: Driver) -> None:
    book.join("a")
    book.round("a")
    book.ok("FOLLOWER LEAVE", "a")
    for _ in range(100):
        book.round()
    book.join("a")
    book.round("a")
    book.report("a")
    assert str(book.do("FOLLOWER REPORT", "a", 1, "x")).startswith("OK ")


def test_a_report_counts_until_the_close_whatever_the_clock_says(book: Driver) -> None:
    book.join("a")
    book.open()
    book.at_ms += 3_600_000
    book.report("a")
    book.close()
    assert book.info("a")["balance"] == 10


def test_rule_3_hit_and_missed(book: Driver) -> None:
    book.join("good", "bad")
    book.round("good")
    good, bad = book.info("good"), book.info("bad")
    assert (good["balance"], good["earned"], good["penalties"], good["misses_in_row"]) == (10, 10, 0, 0)
    assert (bad["balance"], bad["earned"], bad["penalties"], bad["misses_in_row"]) == (-5, 0, 5, 1)
    assert good["updated_at"] == bad["updated_at"] == book.at_ms
    assert good["applied_index"] == book.index


def test_rule_3_excused_by_the_leader_costs_nothing_and_answers_still_pay(book: Driver) -> None:
    book.join("good", "bad")
    book.round("good")
    book.round("good", excused=1)
    good, bad = book.info("good"), book.info("bad")
    assert good["balance"] == 20
    assert (bad["balance"], bad["misses_in_row"]) == (-5, 1)


def test_rule_3_a_leader_change_excuses_the_open_turns() -> None:
    book = Driver()
    book.take_office("node-1", "node-2")
    book.join("good", "bad")
    book.open()
    book.report("good")
    book.term = 2
    book.ok("~TERM", 2, policy_json(), members_json("node-1", "node-2"))
    book.join("late")
    assert book.read("INTERVAL CURRENT")["closed_at"] is None, "it stays open until it is due"
    book.close("node-1")
    balances = {name: book.info(name)["balance"] for name in ("node-1", "node-2", "good", "bad")}
    assert balances == {"node-1": 10, "node-2": 0, "good": 10, "bad": 0}
    current = book.read("INTERVAL CURRENT")
    assert (current["term"], current["answered"], current["excuse"]) == (2, 2, "the leader changed")
    assert book.open() == 2


def test_rule_3_taking_office_again_in_the_same_term_excuses_too(book: Driver) -> None:
    book.join("bad")
    book.open()
    book.take_office(penalty=99)
    book.close()
    assert book.info("bad")["balance"] == 0
    assert book.read("REWARD HISTORY", "bad")[0][1] == "excused"


def test_rule_3_excused_neither_breaks_nor_lengthens_a_row_of_misses(book: Driver) -> None:
    book.join("a")
    book.round()
    book.round()
    for _ in range(5):
        book.round(excused=1)
    assert (book.info("a")["state"], book.info("a")["misses_in_row"]) == ("active", 2)
    book.round()
    assert book.info("a")["state"] == "banned"


def everyone(count: int) -> list[str]:
    return [f"w{number:02}" for number in range(count)]


def sums(book: Driver, name: str) -> tuple[int, int, int]:
    info = book.info(name)
    return info["earned"], info["penalties"], info["misses_in_row"]


@pytest.mark.parametrize(("count", "silent", "excused"), [(10, 3, False), (10, 4, True), (9, 8, False)])
def test_rule_3_misses_of_too_many_are_nobodys_fault(
    book: Driver, count: int, silent: int, excused: bool
) -> None:
    names = everyone(count)
    book.join(*names)
    book.events()
    book.round(*names[silent:])
    assert sums(book, names[0]) == ((0, 0, 0) if excused else (0, 5, 1))
    assert sums(book, names[-1]) == (10, 0, 0), "answers always earn"
    reason = f"{silent} of {count} missed it"
    assert book.events("cluster") == ([f"excused interval 1: {reason}"] if excused else [])
    closed = book.read("INTERVAL SHOW", 1)
    assert (closed["answered"], closed["missed"], closed["excused"], closed["excuse"]) == (
        (count - silent, 0, silent, reason) if excused else (count - silent, silent, 0, None)
    )


def test_a_third_that_goes_silent_for_good_is_excused_no_longer_and_excuses_nobody(book: Driver) -> None:
    """ban_threshold is 3: three turns excused, then three that count, then the ban."""
    names = everyone(30)
    book.join(*names)
    gone, unlucky, honest = names[:10], names[10], names[11:]
    for _ in range(3):
        book.round(unlucky, *honest)
    assert sums(book, gone[0]) == (0, 0, 0)
    book.round(*honest)
    assert sums(book, gone[0]) == (0, 5, 1)
    assert sums(book, unlucky) == (30, 5, 1), "nobody hides behind those that are gone"
    for _ in range(2):
        book.round(unlucky, *honest)
    assert {book.info(name)["state"] for name in gone} == {"banned"}
    book.at_ms += 600_000
    book.join(*gone)
    book.round(unlucky, *honest)
    assert sums(book, gone[0]) == (0, 20, 1), "a ban makes them no excuse again: an answer does"


def test_a_third_that_goes_silent_every_other_interval_gains_nothing(book: Driver) -> None:
    names = everyone(30)
    book.join(*names)
    for _ in range(20):
        book.round(*names)
        book.round(*names[10:])
    assert sums(book, names[0]) == (200, 0, 0), "half of what the others have"
    assert sums(book, names[10]) == (400, 0, 0), "and the others lose nothing by it"


@pytest.mark.parametrize(
    ("threshold", "warned"), [(60, [30, 59]), (10, [5, 9]), (4, [2, 3]), (3, [2]), (2, [1]), (1, [])]
)
def test_rule_7_a_warning_half_way_to_a_ban_and_one_before_it(
    book: Driver, threshold: int, warned: list[int]
) -> None:
    book.join("a")
    told = []
    for _ in range(threshold):
        book.open(ban_threshold=threshold)
        assert book.info("a")["misses_to_ban"] == threshold - book.info("a")["misses_in_row"]
        book.close()
        told += [news for news in book.events("rewards:a") if news.startswith("warning misses")]
    assert told == [f"warning misses {misses} of {threshold}" for misses in warned]
    info = book.info("a")
    assert (info["state"], info["ban_reason"], info["misses_to_ban"]) == ("banned", "misses", 0)


def test_rule_3_a_members_turn_is_answered_if_the_close_lists_it() -> None:
    book = Driver()
    book.take_office("node-1", "node-2", "node-3")
    book.join("worker")
    book.open()
    book.close("node-3", "node-1", "worker", "node-77")
    balances = {name: book.info(name)["balance"] for name in ("node-1", "node-2", "node-3", "worker")}
    assert balances == {"node-1": 10, "node-2": -5, "node-3": 10, "worker": -5}


def test_one_who_left_or_was_banned_during_its_turn_is_judged_for_it(book: Driver) -> None:
    book.join("left", "spammer", "answered")
    book.open()
    book.report("answered")
    book.ok("FOLLOWER LEAVE", "left")
    book.ok("FOLLOWER LEAVE", "answered")
    for _ in range(4):
        book.do("FOLLOWER REPORT", "spammer", 99, "x")
    book.close()
    assert {name: book.info(name)["balance"] for name in ("left", "spammer", "answered")} == {
        "left": -5,
        "spammer": -5,
        "answered": 10,
    }
    assert book.info("left")["state"] == "left"
    assert book.info("spammer")["state"] == "banned"


def test_a_ban_is_not_made_longer_by_the_turn_it_fell_in(book: Driver) -> None:
    book.join("a")
    book.round()
    book.round()
    book.open()
    for _ in range(4):
        book.do("FOLLOWER REPORT", "a", 99, "x")
    until = book.info("a")["banned_until"]
    book.close()
    assert book.info("a")["banned_until"] == until


@pytest.mark.parametrize("number", [0, -1, 4, 5, 2**62])
def test_rule_4_an_answer_out_of_turn_is_noturn_and_spam(book: Driver, number: int) -> None:
    book.join("a")
    for _ in range(2):
        book.round("a")
    if number in (4, 5):
        book.open()  # interval 3; 4 is its next turn
        number = 5
    reply = str(book.do("FOLLOWER REPORT", "a", number, "x"))
    assert reply.startswith("NOTURN ")
    info = book.info("a")
    assert (info["spam"], info["applied_index"], info["balance"]) == (1, book.index, 20)


def test_rule_4_an_answered_turn_sets_the_answers_out_of_turn_to_0(book: Driver) -> None:
    """Wrong answers now and then, for however long, ban nobody that answers in between."""
    book.join("a")
    for _ in range(20):
        book.round()
        assert str(book.do("FOLLOWER REPORT", "a", 99, "x")).endswith("out of turn 1 of 4")
        book.open()
        book.report("a")
        info = book.info("a")
        assert (info["state"], info["spam"], info["applied_index"]) == ("active", 0, book.index)
        book.close()


def test_a_jump_of_the_logs_time_does_not_hurry_the_next_turn(book: Driver) -> None:
    book.open(turn_every=100)
    book.join("a")
    wait_ms = int(str(book.do("FOLLOWER JOIN", "a", "1.0")).split()[2])
    for jump_ms in (8 * 3_600_000, -16 * 3_600_000):
        book.at_ms += jump_ms
        told_ms = int(str(book.do("FOLLOWER JOIN", "a", "1.0")).split()[2])
        assert abs(told_ms - wait_ms) <= 2000  # the length of an interval


def test_a_late_answer_to_ones_own_turn_is_a_miss_and_no_spam(book: Driver) -> None:
    book.join("a")
    for _ in range(2):
        book.round()
        refusal = f"NOTURN a is late: its turn in interval {book.interval} was missed"
        assert book.do("FOLLOWER REPORT", "a", book.interval, "late") == refusal
    info = book.info("a")
    assert (info["spam"], info["misses_in_row"]) == (0, 2)
    book.rules = 2
    assert str(book.do("FOLLOWER REPORT", "a", book.interval, "late")).endswith("out of turn 1 of 4")


def test_a_follower_hears_of_its_ban(book: Driver) -> None:
    book.join("a")
    for _ in range(4):
        book.do("FOLLOWER REPORT", "a", 99, "x")
    assert book.events("rewards:a") == [f"warning banned until {book.at_ms + 600_000} spam"]


def test_rule_4_a_repeated_answer_and_a_closed_turn_leave_the_answers_out_of_turn(book: Driver) -> None:
    book.join("a")
    book.open()
    book.report("a")
    for _ in range(3):
        book.do("FOLLOWER REPORT", "a", 99, "x")
        book.report("a")
    book.close()
    assert book.info("a")["spam"] == 3
    assert "banned for 600 seconds" in str(book.do("FOLLOWER REPORT", "a", 99, "x"))


def test_an_answer_to_the_interval_one_joined_in_is_noturn_and_no_spam(book: Driver) -> None:
    book.open()
    book.join("new")
    before = book.digest()
    for _ in range(5):
        reply = book.do("FOLLOWER REPORT", "new", 1, "x")
        assert reply == "NOTURN new joined during interval 1: its first turn is 2"
    assert book.digest() == before
    assert "out of turn 1 of 4" in str(book.do("FOLLOWER REPORT", "new", 3, "x"))
    book.close()
    assert "out of turn 2 of 4" in str(book.do("FOLLOWER REPORT", "new", 1, "x"))
    book.open()
    book.report("new")


def test_rule_4_an_answer_too_late_is_noturn(book: Driver) -> None:
    book.join("a")
    book.round()
    assert str(book.do("FOLLOWER REPORT", "a", 1, "x")).startswith("NOTURN ")
    assert book.info("a")["balance"] == -5


def test_rule_4_max_spam_answers_out_of_turn_ban(book: Driver) -> None:
    book.join("a")
    book.events()
    for count in range(1, 4):
        assert f"{count} of 4" in str(book.do("FOLLOWER REPORT", "a", 7, "x"))
    assert book.info("a")["state"] == "active"
    reply = str(book.do("FOLLOWER REPORT", "a", 7, "x"))
    assert reply.startswith("NOTURN ")
    assert "banned for 600 seconds" in reply
    assert book.info("a")["state"] == "banned"
    assert book.events("cluster") == [f"banned a until {book.at_ms + 600_000} spam"]
    assert str(book.do("FOLLOWER REPORT", "a", 7, "x")).startswith("BANNED 600 ")
    assert book.info("a")["spam"] == 4
    book.at_ms += 600_000
    book.join("a")
    assert book.info("a")["spam"] == 0


def test_report_of_unknown_or_left_is_nofollower(book: Driver) -> None:
    book.open()
    assert str(book.do("FOLLOWER REPORT", "a", 1, "x")).startswith("NOFOLLOWER a has never joined")
    book.join("a")
    book.ok("FOLLOWER LEAVE", "a")
    before = book.digest()
    assert str(book.do("FOLLOWER REPORT", "a", 1, "x")).startswith("NOFOLLOWER a has left")
    assert book.digest() == before


@pytest.mark.parametrize(
    "number", [b"", b"x", b"1.0", b"+1", b" 1", b"01", b"1_0", b"-0", b"9" * 40, b"\xd9\xa1"]
)
def test_a_report_with_a_wrong_interval_is_an_error_and_no_spam(book: Driver, number: bytes) -> None:
    book.join("a")
    before = book.digest()
    assert str(book.do("FOLLOWER REPORT", "a", number, "x")).startswith("ERR interval is not an integer")
    assert book.digest() == before


def test_report_data_is_bounded(book: Driver) -> None:
    book.join("a")
    book.open()
    before = book.digest()
    assert str(book.do("FOLLOWER REPORT", "a", 1, b"x" * 1025)).startswith("ERR data is longer")
    assert book.digest() == before
    book.report("a", data=bytes(range(256)) * 4)


def test_rule_7_each_outcome_is_published(book: Driver) -> None:
    book.join("a", "b")
    book.round("a")
    assert ("rewards:a", "1 hit 10 10") in (taken := book.events())
    assert ("rewards:b", "1 missed -5 -5") in taken
    book.round("a", excused=1)
    taken = book.events()
    assert ("rewards:a", "2 hit 10 20") in taken
    assert ("rewards:b", "2 excused 0 -5") in taken


def test_an_interval_without_followers_opens_and_closes(book: Driver) -> None:
    book.round()
    assert book.read("INTERVAL CURRENT")["expected"] == 0
    assert next_batch(book.ledger, 10) is None


@pytest.mark.parametrize("so_far", [0, 1, 31, 32, 33, 64, 100])
def test_history_keeps_the_last_32(so_far: int) -> None:
    follower = Followers().add(0, "a", OUTSIDE, "", 0)
    for number in range(so_far):
        follower.balance = -(number**9)
        follower.remember(number, 1000 + number, number % 3, -5)
        follower.answered += 1
    kept = follower.latest_outcomes(99)
    assert [outcome.interval for outcome in kept] == list(range(so_far))[::-1][:32]
    assert (
        kept
        == [(n, ("missed", "hit", "excused")[n % 3], -5, -(n**9), 1000 + n) for n in range(so_far)][::-1][:32]
    )
    assert [outcome.interval for outcome in follower.latest_outcomes(2)] == list(range(so_far))[::-1][:2]
