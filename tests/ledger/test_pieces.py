"""An interval in pieces comes to the same as one in a single piece, whatever stands between the pieces."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.ledger.measurement.intervals import PIECE_MS
from super_node.ledger.state import Ledger
from super_node.machine.machine import Machine
from super_node.runtime.rules import NEWEST, Rules
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_properties import MEMBERS, Run
from tests.support.examples import examples

WHOLE = 4  # the last rules without pieces
FLEET = [f"w{number}" for number in range(12)]  # enough to excuse each other
Step = tuple[Any, ...]

names = st.sampled_from([*FLEET, "node-1"])
for_one = st.one_of(
    st.tuples(st.just("join"), names, st.just("1.0")),
    st.tuples(st.just("leave"), names),
    st.tuples(st.just("report"), names, st.sampled_from([0, 0, 0, 9])),
    st.tuples(st.just("claim"), names, st.integers(1, 25), st.integers(0, 3)),
    st.tuples(st.just("adjust"), names, st.integers(-20, 20), st.integers(0, 3)),
    st.tuples(st.just("FOLLOWER PARDON"), names, st.just("because")),
)
new_leader = st.just(("term", MEMBERS[:2]))
between = st.lists(st.lists(for_one | new_leader | st.just(("projected", 0)), max_size=4), max_size=6)
answering = st.sets(st.sampled_from([*FLEET, *MEMBERS]))
rounds = st.lists(st.tuples(st.integers(1, 2), answering, st.lists(for_one, max_size=3)), max_size=8)


@pytest.fixture(autouse=True, scope="module")
def _small_pieces() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("super_node.ledger.turns.interval_commands.PIECE", 3)
        yield


def fleet(rules: int = NEWEST) -> Run:
    run = Run(rules=rules)
    run.book.join(*FLEET)
    return run


def pieces(book: Driver) -> Iterator[None]:
    """Yields before each piece that is left; a node that was started from a snapshot applies it."""
    while book.ledger.intervals.unfinished:
        yield
        events = book.ledger.events
        book.ledger = Machine.load("test", book.machine().dump()).ledger
        book.ledger.events = events
        if book.ledger.intervals.unfinished:  # or the last turns were dealt to those who came
            book.ok("~PIECE", book.ledger.intervals.last)


def finish(book: Driver) -> None:
    for _ in pieces(book):
        pass


def answer(run: Run, who: set[str]) -> None:
    for name in sorted(who.difference(MEMBERS)):
        run.step(("report", name, 0))


def play(run: Run, played: list[tuple[int, set[str], list[Step]]]) -> None:
    for turn_every, who, steps in played:
        run.step(("open", turn_every, True))
        finish(run.book)
        answer(run, who)
        for step in steps:
            run.step(step)
        run.step(("close", False, sorted(who)))
        finish(run.book)


def followers(ledger: Ledger, **ignored: int) -> list[Any]:
    return [msgspec.structs.replace(each, applied_index=0, **ignored) for each in ledger.followers.in_order]


def outcomes(ledger: Ledger) -> list[Any]:
    rows = [row for record in ledger.outbox.records for row in record.rows()]
    return [msgspec.structs.replace(row, applied_index=0) for row in rows]


@settings(max_examples=examples(60), deadline=None)
@given(rounds)
def test_pieces_give_what_one_entry_gives(played: list[tuple[int, set[str], list[Step]]]) -> None:
    whole, cut = fleet(), fleet()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("super_node.ledger.turns.interval_commands.PIECE", 100)
        play(whole, played)
    play(cut, played)
    assert followers(cut.book.ledger) == followers(whole.book.ledger)
    assert cut.book.ledger.intervals.closed == whole.book.ledger.intervals.closed
    assert outcomes(cut.book.ledger) == outcomes(whole.book.ledger)
    assert cut.book.events() == whole.book.events()


@pytest.mark.slow
@pytest.mark.timeout(300)
@settings(max_examples=examples(100), deadline=None)
@given(rounds, between, answering, between)
def test_a_command_between_pieces_stands_before_or_after_the_whole(
    played: list[tuple[int, set[str], list[Step]]],
    while_dealt: list[list[Step]],
    who: set[str],
    while_judged: list[list[Step]],
) -> None:
    """After ~OPEN; and before ~CLOSE if its follower is not judged yet, but for answers and new leaders."""
    whole, cut = fleet(WHOLE), fleet(Rules.UPTIME - 1)
    for run in (whole, cut):
        play(run, played)
        run.step(("open", 1, True))
    for _, steps in zip(pieces(cut.book), while_dealt, strict=False):
        for step in steps:
            cut.step(step)
            whole.step(step)
    finish(cut.book)
    answer(whole, who)
    answer(cut, who)
    cut.step(("close", False, sorted(who)))
    after = []
    for _, steps in zip(pieces(cut.book), while_judged, strict=False):
        for step in steps:
            waits = step[0] != "term" and step[1] in cut.book.ledger.intervals.open.turns
            if waits and step[::2] != ("report", 0):
                whole.step(step)
            elif not waits:
                after.append(step)
            cut.step(step)
    finish(cut.book)
    whole.step(("close", False, sorted(who)))
    for step in after:
        if step[::2] != ("report", 0):  # late: it has changed nothing
            whole.step(step)
    # Who is admitted between two pieces may find another interval the emptiest.
    assert followers(cut.book.ledger, next_turn=0) == followers(whole.book.ledger, next_turn=0)
    assert cut.book.ledger.intervals.closed == whole.book.ledger.intervals.closed


def test_a_turn_that_is_not_dealt_yet_can_be_seen_and_answered() -> None:
    book = fleet().book
    book.open()
    assert "w11" not in book.ledger.intervals.open.turns
    assert book.read("INTERVAL CURRENT")["expected"] == 14
    assert book.info("w11")["turn"] == 1
    assert book.do("FOLLOWER JOIN", "w11", "1.0") == "OK 1 0"
    assert book.do("FOLLOWER REPORT", "w11", 1, "x") == "OK 2 2000"
    assert book.info("w11")["turn"] is None


def closing() -> Driver:
    """All but w11 have answered, and the first piece is judged."""
    book = fleet().book
    book.open()
    book.report(*FLEET[:-1])
    book.close(*MEMBERS)
    return book


def test_after_the_close_no_answer_counts_and_none_is_spam() -> None:
    book = closing()
    assert book.info("w11")["turn"] is None
    assert str(book.do("FOLLOWER REPORT", "w11", 1, "x")).startswith("NOTURN w11 is late")
    for name in FLEET[:-1]:  # judged or not
        assert str(book.do("FOLLOWER REPORT", name, 1, "again")).startswith("OK 2 ")
    finish(book)
    assert [book.info("w11")[name] for name in ("balance", "spam")] == [-5, 0]


def test_an_interval_is_shown_as_closed_once_all_balances_have_it() -> None:
    book = closing()
    for _ in pieces(book):
        shown = book.read("INTERVAL CURRENT")
        assert (shown["closed_at"], shown["expected"]) == (None, 14)
        assert str(book.do("~OPEN", 2, book.at_ms, 1, book.policy)).startswith("ERR")
        assert str(book.do("~CLOSE", 1, 1, 1)).startswith("ERR")
        assert str(book.do("~PIECE", 2)).startswith("ERR")
    assert book.read("INTERVAL CURRENT")["closed_at"] == book.at_ms
    assert str(book.do("~PIECE", 1)).startswith("ERR")


def test_what_a_payout_between_two_pieces_does_not_claim_stays_in_the_balance() -> None:
    book = closing()
    book.ok("~PIECE", 1)
    claimed = dict(book.do("REWARD PAYOUT", "p", 0)[2])
    finish(book)
    assert 0 < len(claimed) < 11
    assert [claimed.get(name, 0) + book.info(name)["balance"] for name in FLEET[:-1]] == [10] * 11


def test_an_interval_that_older_rules_have_opened_is_closed_in_pieces() -> None:
    book = fleet(WHOLE).book
    book.open()
    assert not book.ledger.intervals.unfinished
    book.report(*FLEET)
    book.rules += 1
    book.close(*MEMBERS)
    assert len(list(pieces(book))) == 4
    assert {book.info(name)["balance"] for name in FLEET} == {10}


def test_the_outbox_keeps_as_many_intervals_in_pieces_as_whole_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.ledger.outbox.MAX_RECORDS", 3)
    run = fleet()
    play(run, [(1, {*FLEET, *MEMBERS}, [])] * 5)
    assert [row.interval for row in outcomes(run.book.ledger)] == [3] * 14 + [4] * 14 + [5] * 14


def test_followers_are_told_to_come_when_the_close_is_through(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.ledger.measurement.next_turn.PIECE", 3)
    book = fleet().book
    book.open()
    assert book.do("FOLLOWER REPORT", "w0", 1, "x") == f"OK 2 {2000 + 4 * PIECE_MS}"
    book.close()
    waits = [str(book.do("FOLLOWER JOIN", "w0", "1.0")) for _ in pieces(book)]
    assert waits == [f"OK 2 {left * PIECE_MS}" for left in (3, 2, 1, 0)]


@pytest.mark.parametrize("bound", ["MANY_DECIDED", "MANY_FOLLOWERS"])
def test_many_turns_are_judged_in_smaller_pieces_with_the_same_result(
    monkeypatch: pytest.MonkeyPatch, bound: str
) -> None:
    def close(many: int) -> tuple[list[int], list[int]]:
        monkeypatch.setattr(f"super_node.ledger.turns.interval_commands.{bound}", many)
        book = Driver()
        book.take_office()
        book.join(*FLEET)
        for name in FLEET:
            book.ok("FOLLOWER WEIGHT", name, 2)
        book.open()
        list(pieces(book))
        book.report(*FLEET[1:])
        book.close()
        left = [len(book.ledger.intervals.open.turns) for _ in pieces(book)]
        assert book.ledger.outbox.records[0].interval.earned == 11 * 20
        return left, [book.info(name)["balance"] for name in FLEET]

    monkeypatch.setattr("super_node.ledger.turns.interval_commands.PIECE", 8)
    assert close(12) == ([4], [-10, *[20] * 11])
    assert close(11) == ([11, 7, 3], [-10, *[20] * 11])
