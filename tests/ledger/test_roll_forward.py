"""What a database knows of the time after a backup, where it does not know all: tests/database/test_later.py
has the rest."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from super_node.ledger.enrollment import lifecycle
from super_node.ledger.enrollment.followers import Follower, FollowerRow
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.invariants import check_ledger
from super_node.ledger.outbox import DayRow
from super_node.ledger.points.claims import Claim, PayoutClaim
from super_node.restore.from_mongodb.history import apply_history
from super_node.restore.from_mongodb.later import LaterRows
from tests.ledger.ledger_driver import Driver


def later(since: int, **known: Any) -> LaterRows:
    nothing = LaterRows(since, 0, since, 0, (), {}, {}, {}, (), (), (), ())
    return nothing._replace(**known)


def claim(node: str, amount: int, balance: int, index: int, payout: str | None = None) -> Claim:
    fields: dict[str, Any] = {
        "id": payout or "own",
        "node": node,
        "amount": amount,
        "at": 0,
        "accepted": True,
        "balance": balance,
        "penalty": 0,
        "applied_index": index,
    }
    return Claim(**fields) if payout is None else PayoutClaim(**fields, payout=payout)


def row_of(follower: Follower) -> FollowerRow:
    """What the database has of a follower."""
    return FollowerRow(**{name: getattr(follower, name) for name in FollowerRow.__struct_fields__})


def backup() -> Driver:
    """a has 20 points, b has 10."""
    book = Driver()
    book.take_office("node-1")
    book.join("a", "b")
    book.round("a", "b", "node-1")
    book.round("a", "node-1")
    book.do("REWARD ADJUST", "b", 5, "because", "1")
    return book


def test_what_a_claim_took_beyond_the_known_sums_was_earned_before_it() -> None:
    book = backup()
    since = book.index
    book.index += 10
    apply_history(book.ledger, later(since, claims=[claim("a", 50, 3, since + 2)]), book.context)
    info = book.info("a")
    assert [info[name] for name in ("earned", "claimed", "balance")] == [53, 50, 3]
    assert book.do("REWARD CLAIM", "a", 50, "own") == 3  # the first answer again


def test_two_changes_of_one_entry_count_in_any_order() -> None:
    book = backup()
    since = book.index
    book.index += 10
    first, second = claim("a", 5, 35, since + 2), claim("a", 30, 5, since + 2, "2026-11")
    apply_history(book.ledger, later(since, claims=[second, first]), book.context)
    info = book.info("a")
    assert [info[name] for name in ("earned", "claimed", "balance")] == [40, 35, 5]


def test_a_payout_that_broke_off_goes_on_and_its_undo_gives_back_once() -> None:
    for last in ("PAYOUT", "UNDO"):
        book = backup()
        since = book.index
        book.index += 10
        paid = claim("a", 20, 0, since + 2, "2026-11")
        apply_history(book.ledger, later(since, claims=[paid]), book.context)
        assert book.read("REWARD PAYOUTS", "2026-11")[0]["points"] == 20
        for _ in range(2):
            done, total, claims = book.do(f"REWARD {last}", "2026-11", 0)  # type: ignore[misc]
            assert claims == ([["a", 20], ["b", 10]] if last == "PAYOUT" else [["a", 20]])
        assert book.info("a")["balance"] == (0 if last == "PAYOUT" else 20)
        assert (done == total) is True


def test_who_joined_again_does_not_end_the_payout_for_those_behind_it() -> None:
    """c and d joined after the backup, a payout got to c, and c left and joined once more."""
    book = backup()
    follower, since = book.ledger.followers.by_id["a"], book.index
    rows = []
    for name, joined_at in (("c", 9000), ("d", 5000)):
        row = row_of(follower)
        row.id, row.joined_at, row.applied_index = name, follower.joined_at + joined_at, since + 3
        rows.append(row)
    rows[0].claimed, rows[0].balance = 20, 0
    paid = [claim(name, points, 0, since + 2, "x") for name, points in (("a", 20), ("b", 10), ("c", 20))]
    book.index += 10
    apply_history(book.ledger, later(since, followers=rows, claims=paid), book.context)
    assert book.ledger.payouts["x"].done == 4  # with node-1
    assert book.do("REWARD PAYOUT", "x", 0) == [5, 5, [["a", 20], ["b", 10], ["c", 20], ["d", 20]]]


def test_an_undo_that_broke_off_gives_nobody_anything_twice() -> None:
    book = backup()
    since = book.index
    book.index += 10
    made = [claim("a", 20, 0, since + 2, "x"), claim("b", 10, 0, since + 2, "x")]
    back: Any = claim("a", -20, 20, since + 3, "x")
    fields = {name: getattr(back, name) for name in back.__struct_fields__} | {"id": "x (undone)"}
    apply_history(book.ledger, later(since, claims=[*made, PayoutClaim(**fields)]), book.context)
    assert str(book.do("REWARD PAYOUT", "x", 0)).startswith("ERR payout 'x' was undone")
    book.do("REWARD UNDO", "x", 0)
    assert [book.info(name)["balance"] for name in "ab"] == [20, 10]


def test_turns_of_which_no_outcome_is_known_leave_the_history_whole() -> None:
    """As with database.outcomes: exceptions."""
    book = backup()
    follower, since = book.ledger.followers.by_id["a"], book.index
    book.index += 100
    row = row_of(follower)
    row.earned, row.balance, row.applied_index = 320, 320, since + 90
    day = DayRow("a", book.at_ms - book.at_ms % DAY_MS, 320, 320, 0, 0, 0, 32, 0, 0, since + 90)
    before = follower.latest_outcomes()
    known = later(since, followers=[row], days={"a": day}, last_interval=32, projected_index=since + 90)
    apply_history(book.ledger, known, book.context)
    assert follower.latest_outcomes() == before
    book.interval = 32
    for _ in range(40):
        book.round("a", "b", "node-1")
    assert [each.interval for each in follower.latest_outcomes()] == list(range(72, 40, -1))


def test_an_interval_that_closed_later_is_not_opened_again() -> None:
    book = backup()
    number = book.open()
    since = book.index
    book.index += 10
    apply_history(book.ledger, later(since, last_interval=number + 5), book.context)
    assert book.ledger.intervals.open is None
    book.interval = number + 5
    book.round("a", "b", "node-1")
    assert book.info("a")["earned"] == 30


def test_an_interval_that_is_still_open_stays_so() -> None:
    book = backup()
    number = book.open()
    book.report("a")
    since = book.index
    book.index += 10
    apply_history(book.ledger, later(since, last_interval=number - 1), book.context)
    book.close()
    assert book.info("a")["earned"] == 30


def test_who_was_paid_in_the_place_of_somebody_forgotten_stays_on_the_list() -> None:
    """The restored ledger has both followers, the new one last: behind all that the payout began with."""
    for complete in (True, False):
        book = backup()
        book.do("REWARD START", "x", 1, "all", "run")
        since = book.index
        book.index += 10
        paid = [claim("a", 20, 0, since + 2, "x"), claim("new", 10, 0, since + 2, "x")]
        record = book.ledger.payout_records["x"]
        if complete:
            record = msgspec.structs.replace(record, complete_at=book.at_ms, applied_index=since + 2)
        apply_history(book.ledger, later(since, claims=paid, payouts=[record]), book.context)
        check_ledger(book.ledger)
        assert dict(book.do("REWARD PAYOUT", "x", 0)[2])["new"] == 10  # type: ignore[index, call-overload, arg-type]
        book.do("REWARD UNDO", "x", 0)
        assert book.info("new")["balance"] == 10


def test_who_has_earned_something_is_not_forgotten_though_its_turns_are_unknown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The projection was cut short between the followers and their days."""
    book = backup()
    book.join("new")
    follower, since = book.ledger.followers.by_id["new"], book.index
    rows = {}
    for state in ("left", "active"):
        row = row_of(follower)
        row.id, row.state, row.earned, row.balance, row.applied_index = state, state, 30, 30, since + 1
        rows[state] = row
    book.index += 10
    apply_history(book.ledger, later(since, followers=list(rows.values())), book.context)
    book.do("FOLLOWER LEAVE", "active")
    book.do("~PROJECTED", book.index)
    monkeypatch.setattr(lifecycle, "MAX_FOLLOWERS", len(book.ledger.followers.in_order))
    book.do("FOLLOWER JOIN", "another", "1.0")
    assert [book.info(name)["balance"] for name in rows] == [30, 30]


def test_owners_hear_nothing_twice_and_of_the_end_of_each_ban_that_goes_on() -> None:
    book = Driver()
    book.take_office(ban_threshold=1, excuse_above_percent=100)
    book.join("pardoned", "ran-out", "stays", "late")
    book.round("late")
    notices, since, by_id = book.ledger.notices, book.index, book.ledger.followers.by_id
    notices.marks = {"place": "1", "waits x": "0", "daily x": "[0,{}]"}
    until, marks = by_id["stays"].banned_until or 0, dict(notices.marks)
    apply_history(book.ledger, later(since), book.context)
    assert notices.marks == marks and len(notices.ban_ends) == 3

    changes: dict[str, dict[str, Any]] = {
        "pardoned": {"state": "active", "banned_until": None, "ban_reason": None},
        "ran-out": {"banned_until": until - 9},
        "late": {"state": "banned", "banned_until": until + 9, "ban_reason": "spam", "updated_at": until - 5},
    }
    rows = [msgspec.structs.replace(row_of(by_id[name]), **some) for name, some in changes.items()]
    apply_history(book.ledger, later(since, last_index=since + 9, followers=rows), book.context)
    assert notices.ban_ends == [(until, "stays"), (until + 9, "late")]
    assert notices.marks == {"place": "3", "daily x": "[0,{}]"}
