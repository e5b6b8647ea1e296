"""REWARD PAYOUT: every follower's balance once, however it is asked for."""

from __future__ import annotations

from typing import Any

import pytest

from super_node.database.documents import row_document
from super_node.ledger.points import payouts
from super_node.ledger.points.claims import Claim
from tests.ledger.ledger_driver import Driver, under_rules


@pytest.fixture
def fleet(book: Driver, monkeypatch: pytest.MonkeyPatch) -> Driver:
    """Of five followers c has no points; pieces of two."""
    monkeypatch.setattr(payouts, "PIECE", 2)
    book.join(*"abcde")
    book.round(*"abde")
    book.round(*"bde")
    return book


def run(book: Driver, name: str = "2026-11", *least: int) -> list[Any]:
    """All pieces, as a payer gets them."""
    claims: list[Any] = []
    done, total = 0, 1
    while done < total:
        answer: Any = book.do("REWARD PAYOUT", name, done, *least)
        done, total, some = answer
        claims += some
    return claims


def test_it_claims_what_everybody_has_and_says_the_same_again(fleet: Driver) -> None:
    paid = [["a", 5], ["b", 20], ["d", 20], ["e", 20]]
    assert run(fleet) == paid
    assert {fleet.info(name)["balance"] for name in "abde"} == {0}
    fleet.join("new")
    fleet.round("a", "b", "c", "d", "e", "new")
    before = fleet.digest()
    assert run(fleet) == run(fleet, "2026-11", 7) == paid
    assert fleet.digest() == before
    # The next one has what was earned since then. c still owes 10 of its penalties.
    assert run(fleet, "2026-12") == [["a", 10], ["b", 10], ["d", 10], ["e", 10], ["new", 10]]


def test_it_goes_on_where_it_broke_off_and_two_may_share_the_work(fleet: Driver) -> None:
    assert fleet.do("REWARD PAYOUT", "x", 0) == [2, 5, [["a", 5], ["b", 20]]]
    assert fleet.do("REWARD PAYOUT", "x", 3) == "ERR payout 'x' got to 2 of 5: go on from there"
    fleet.round(*"abcde")
    assert fleet.do("REWARD PAYOUT", "x", 0) == [2, 5, [["a", 5], ["b", 20]]]
    assert fleet.do("REWARD PAYOUT", "x", 2) == [4, 5, [["d", 30]]]
    assert run(fleet, "x") == [["a", 5], ["b", 20], ["d", 30], ["e", 30]]


def test_a_claim_of_the_followers_own_is_no_part_of_a_payout_of_that_name(fleet: Driver) -> None:
    assert fleet.do("REWARD CLAIM", "b", 7, "x") == 13
    assert run(fleet, "x", 10) == [["b", 13], ["d", 20], ["e", 20]]
    assert [fleet.info(name)["balance"] for name in "abc"] == [5, 0, -10]
    assert fleet.do("REWARD CLAIM", "b", 7, "x") == 13  # the first answer again
    for claim_id in ("x", "x (payout)", "y (payout)", "y (undone)"):
        refusal = f"ERR claim-id '{claim_id}' belongs to a payout: take another"
        assert fleet.do("REWARD CLAIM", "d", 20, claim_id) == refusal
    documents = [row_document(row)[1] for row in fleet.ledger.outbox.rows if isinstance(row, Claim)]
    assert [(each["_id"]["claim"], each["payout"]) for each in documents if each["node"] == "b"] == [
        ("x", ""),
        ("x (payout)", "x"),
    ]


@under_rules(2)
def test_a_payout_that_older_rules_began_stays_as_it_was(fleet: Driver) -> None:
    fleet.do("REWARD CLAIM", "b", 7, "x")
    fleet.do("REWARD PAYOUT", "x", 0, 10)
    fleet.rules = 3
    assert run(fleet, "x") == [["b", 7], ["d", 20], ["e", 20]]
    assert fleet.read("REWARD PAYOUTS")[0] | {"begun_at": None} == {
        **dict.fromkeys(("begun_at", "complete_at", "paid_at", "undone_at", "followers", "points")),
        "name": "x",
        "applied_index": None,
        "members": 1,
        "min": 10,
        "done": 5,
        "total": 5,
        "run": "",
        "undone": None,
    }
    assert str(fleet.do("REWARD UNDO", "x", 0)).startswith("ERR payout 'x' was begun by an older release")


@pytest.mark.parametrize("rules", [1, 2, 3])
def test_a_payout_that_was_begun_answers_as_in_the_first_release(fleet: Driver, rules: int) -> None:
    """Nodes of both may apply the same entry, and ONCE keeps the answer."""
    fleet.rules = rules
    fleet.do("REWARD PAYOUT", "x", 0)
    fleet.join("new")
    assert fleet.do("REWARD PAYOUT", "x", 3, "a") == "ERR payout 'x' got to 2 of 5: go on from there"
    assert fleet.do("REWARD PAYOUT", "x", 2, "a") == [4, 5, [["d", 20]]]


def test_it_says_who_began_it_and_since_when_it_is_complete(fleet: Driver) -> None:
    begun: Any = fleet.do("REWARD START", "x", 15, "outside", "first")
    assert (begun["run"], begun["complete_at"], begun["done"]) == ("first", None, 0)
    paid = run(fleet, "x")
    complete_at = fleet.at_ms
    fleet.at_ms += 1000
    again: Any = fleet.do("REWARD START", "x", 1, "all", "second")
    assert again == fleet.read("REWARD PAYOUTS", "x")[0]
    assert (again["run"], again["complete_at"], again["min"]) == ("first", complete_at, 15)
    assert (again["followers"], again["points"]) == (3, 60) == (len(paid), sum(n for _, n in paid))
    assert fleet.read("REWARD PAYOUTS", "y") == []


def test_the_clusters_own_nodes_can_be_left_out(fleet: Driver) -> None:
    fleet.take_office("node-1")
    fleet.round("node-1", *"abcde")
    fleet.do("REWARD START", "x", 1, "outside", "run")
    assert "node-1" not in dict(run(fleet, "x"))
    assert run(fleet, "y") == [["node-1", 10]]


def test_what_is_due_is_told_before_anything_is_claimed(fleet: Driver) -> None:
    assert fleet.read("REWARD DUE", "x", 0, 15) == [2, 5, [["b", 20]]]
    fleet.do("REWARD PAYOUT", "x", 0, 15)
    fleet.round(*"abcde")
    told: list[Any] = []
    for begin in (0, 2, 4):
        told += fleet.read("REWARD DUE", "x", begin, 1)[2]
    assert told == run(fleet, "x") == [["b", 20], ["d", 30], ["e", 30]]


def test_what_is_due_leaves_out_a_claim_of_the_followers_own(fleet: Driver) -> None:
    fleet.do("REWARD CLAIM", "b", 7, "x")
    assert fleet.read("REWARD DUE", "x", 0) == [2, 5, [["a", 5], ["b", 13]]]
    fleet.do("REWARD CLAIM", "b", 13, "y")
    assert fleet.read("REWARD DUE", "x", 0) == [2, 5, [["a", 5]]]


def test_an_undone_payout_gives_everybody_the_points_back_once(fleet: Driver) -> None:
    before = {name: fleet.info(name)["balance"] for name in "abcde"}
    fleet.do("REWARD CLAIM", "b", 5, "x")
    paid = run(fleet, "x")
    fleet.round("a")  # the others owe a penalty now
    given_back: list[Any] = []
    assert fleet.read("REWARD PAYOUTS", "x")[0]["undone"] is None
    fleet.do("REWARD UNDO", "x", 0)
    assert fleet.read("REWARD PAYOUTS", "x")[0]["undone"] == 2
    for begin in (0, 0, 2, 4, 4):
        done, total, some = fleet.do("REWARD UNDO", "x", begin)  # type: ignore[misc, union-attr]
        given_back += [each for each in some if each not in given_back]  # type: ignore[union-attr]
    assert (done, total, given_back) == (5, 5, paid)
    changes = {"a": 10, "b": -10, "c": -5, "d": -5, "e": -5}
    assert {name: fleet.info(name)["balance"] for name in "abcde"} == {
        name: balance + changes[name] for name, balance in before.items()
    }
    assert fleet.info("d")["claimed"] == 0
    refusal = "ERR payout 'x' was undone: take another name"
    assert fleet.do("REWARD PAYOUT", "x", 0) == fleet.do("REWARD DUE", "x", 0) == refusal
    assert fleet.do("REWARD PAID", "x") == "ERR payout 'x' was undone"
    assert fleet.read("REWARD PAYOUTS", "x")[0]["undone_at"] == fleet.at_ms


def test_a_paid_payout_cannot_be_undone(fleet: Driver) -> None:
    fleet.do("REWARD PAYOUT", "x", 0)
    assert fleet.do("REWARD PAID", "x") == "ERR payout 'x' is not complete"
    run(fleet, "x")
    assert fleet.do("REWARD PAID", "x") == fleet.do("REWARD PAID", "x") == "OK"
    before = fleet.digest()
    assert str(fleet.do("REWARD UNDO", "x", 0)).startswith("ERR payout 'x' is paid")
    assert fleet.digest() == before


def test_nobody_gets_into_the_list_afterwards(fleet: Driver) -> None:
    paid = run(fleet, "x", 15)
    assert paid == [["b", 20], ["d", 20], ["e", 20]]
    assert fleet.do("REWARD CLAIM", "a", 5, "x") == "ERR claim-id 'x' belongs to a payout: take another"
    assert run(fleet, "x", 15) == paid
    assert fleet.do("REWARD CLAIM", "a", 5, "y") == 0


def test_a_payout_survives_a_snapshot(fleet: Driver) -> None:
    fleet.do("REWARD PAYOUT", "x", 0)
    machine = fleet.machine()
    fleet.ledger = type(machine).load("test", machine.dump()).ledger
    assert run(fleet, "x") == [["a", 5], ["b", 20], ["d", 20], ["e", 20]]


def test_wrong_words_change_nothing(fleet: Driver) -> None:
    before = fleet.digest()
    for words in (["é", 0], ["x", -1], ["x", "a"], ["x", 0, 0], ["x", 0, "a"], ["x", 1]):
        assert str(fleet.do("REWARD PAYOUT", *words)).startswith("ERR"), words
    assert fleet.digest() == before
