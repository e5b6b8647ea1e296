"""A transfer gives the new owner neither the points nor the history of a former owner."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.commands import Error
from tests.ledger.findings_support import allow_maintenance, judge
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.periods_support import finish, pay, shares
from tests.ledger.test_periods import adjust, enroll
from tests.support.examples import examples

BOB, ITS_OWN_LOGIN, ADMIN = ("owner.bob", "owner:bob"), ("a", "user"), ("root", "admin")
PRIVATE = ("anns-key", "anns-move", "anns-illness", "anns-apology", "anns-storm", "annshook")


@pytest.fixture
def fleet(book: Driver) -> Driver:
    """Ann has earned 100 points with "a" in period 0, and then Bob 50."""
    enroll(book)
    earn(book, "ann", 100)
    earn(book, "bob", 50)
    return book


def transfer(book: Driver, owner: str, *options: str) -> None:
    book.at_ms += 1
    book.ok("FOLLOWER SET", "a", "OWNER", owner, *options)
    book.at_ms += 1


def earn(book: Driver, owner: str, points: int) -> None:
    transfer(book, owner)
    adjust(book, points)


def next_period(book: Driver) -> None:
    book.at_ms += 5000
    finish(book)


def claim(book: Driver, login: tuple[str, str], amount: int) -> Any:
    """Return the reply. A refusal other than OVERCLAIM must change nothing."""
    before = book.digest()
    reply = book.by(*login, "REWARD CLAIM", "a", amount, f"bill-{book.index}")
    assert not str(reply).startswith("ERR") or book.digest() == before
    return reply


def payable(book: Driver, period: int = 0) -> dict[str, int]:
    return {each["owner"]: each["payable_points"] for each in shares(book, period)}


def listed(book: Driver) -> list[tuple[str | None, int]]:
    return [(owner, amount) for _, owner, _, amount, _ in book.read("REWARD UNPAID")]


# --- claims


@pytest.mark.parametrize("login", [BOB, ITS_OWN_LOGIN])
@pytest.mark.parametrize("amount", [1, 150, 151])
def test_a_login_cannot_claim_before_the_former_owner_is_paid(
    fleet: Driver, login: tuple[str, str], amount: int
) -> None:
    assert claim(fleet, login, amount).startswith("ERR")
    assert payable(fleet) == {"ann": 100, "bob": 50}


def test_the_new_owner_can_claim_once_the_payout_cannot_be_undone(fleet: Driver) -> None:
    next_period(fleet)
    adjust(fleet, 30)
    pay(fleet, "first", 0)
    assert "'first'" in claim(fleet, BOB, 30)
    fleet.do("REWARD PAID", "first")
    assert claim(fleet, BOB, 30) == 0
    assert (payable(fleet), listed(fleet)) == ({"ann": 100, "bob": 50}, [("bob", 30)])


def test_an_admin_claims_the_points_of_the_former_owner_for_that_owner(fleet: Driver) -> None:
    assert "100" in claim(fleet, ADMIN, 101)
    assert (claim(fleet, ADMIN, 60), fleet.do("REWARD CLAIM", "a", 40, "without users")) == (90, 50)
    assert claim(fleet, BOB, 20) == 30
    assert listed(fleet) == [("ann", 60), ("ann", 40), ("bob", 20)]


@pytest.mark.parametrize("has_periods", [False, True])
def test_points_from_before_the_first_period_are_the_former_owner_s_too(
    book: Driver, has_periods: bool
) -> None:
    book.join("a")
    for owner, points in (("ann", 100), ("bob", 50)):
        book.ok("OWNER SET", owner)
        earn(book, owner, points)
    if has_periods:
        enroll(book)
        book.at_ms += 10
    assert isinstance(claim(book, BOB, 1), Error)
    assert (claim(book, ADMIN, 100), claim(book, BOB, 50)) == (50, 0)
    assert listed(book) == [("ann", 100), ("bob", 50)]


def test_a_claim_before_a_transfer_and_back_takes_nothing_from_the_owner_in_between(book: Driver) -> None:
    earn(enroll(book), "ann", 100)
    assert claim(book, ITS_OWN_LOGIN, 100) == 0
    earn(book, "bob", 50)
    earn(book, "ann", 10)
    assert payable(book) == {"ann": 10, "bob": 50}
    assert isinstance(claim(book, ITS_OWN_LOGIN, 10), Error)


def test_an_owner_who_is_removed_and_set_again_keeps_the_points(book: Driver) -> None:
    earn(enroll(book), "ann", 100)
    transfer(book, "")
    assert isinstance(claim(book, ITS_OWN_LOGIN, 100), Error)
    transfer(book, "ann")
    assert claim(book, ITS_OWN_LOGIN, 100) == 0


def test_the_claim_id_of_a_former_owner_neither_succeeds_nor_reveals_its_amount(book: Driver) -> None:
    earn(enroll(book), "ann", 77)
    book.do("REWARD CLAIM", "a", 77, "bill")
    earn(book, "bob", 77)
    for amount in (77, 1):
        reply = book.by(*BOB, "REWARD CLAIM", "a", amount, "bill")
        assert isinstance(reply, Error) and "77" not in reply


@under_rules(9)
def test_rules_9_keep_their_claims_and_their_payouts_keep_their_shares(fleet: Driver) -> None:
    assert claim(fleet, BOB, 100) == 50
    earn(fleet, "ann", 10)
    next_period(fleet)
    pay(fleet, "first", 0)
    fleet.rules = 10
    assert (payable(fleet), listed(fleet)) == ({"ann": 60, "bob": 0}, [("bob", 100)])


_STEPS = st.one_of(
    st.tuples(st.just("transfer"), st.sampled_from(["ann", "bob", ""])),
    st.tuples(st.sampled_from(["earn", "claim"]), st.integers(1, 40)),
    st.tuples(st.just("earn"), st.integers(-20, 60)),
    st.tuples(st.sampled_from(["next", "pay", "paid", "undo"]), st.integers(0, 2)),
)


@settings(max_examples=examples(150))
@given(st.lists(_STEPS, max_size=25))
def test_no_accepted_claim_of_a_login_changes_the_points_of_another_owner(
    steps: list[tuple[str, Any]],
) -> None:
    book = Driver()
    book.take_office("node-1")
    transfer(enroll(book), "ann")

    def of_others() -> list[dict[str, int]]:
        owner, periods = book.info("a")["owner"], range(book.ledger.periods.number_at(book.at_ms) + 1)
        return [{k: v for k, v in payable(book, each).items() if k != owner and v} for each in periods]

    for kind, value in steps:
        if kind == "transfer":
            transfer(book, value)
        elif kind == "earn":
            adjust(book, value)
        elif kind == "next":
            next_period(book)
        elif kind == "pay" and value < book.ledger.periods.closed and f"p{value}" not in book.ledger.payouts:
            pay(book, f"p{value}", value)
        elif kind == "paid":
            book.do("REWARD PAID", f"p{value}")
        elif kind == "undo":
            book.do("REWARD UNDO", f"p{value}", 0)
        elif kind == "claim":
            before = of_others()
            claim(book, ITS_OWN_LOGIN, value)
            assert of_others() == before


# --- history


def with_history(book: Driver) -> Driver:
    """Give "a" a private history under Ann, and transfer it to Bob during a maintenance window."""
    allow_maintenance(book)
    enroll(book)
    book.ok("FOLLOWER CHECK", "a", "https://a.example/anns-key")
    book.ok("FOLLOWER SET", "a", "OWNER", "ann")
    book.ok("FOLLOWER NOTIFY", "a", "annshook://example.org/x")
    begin = book.at_ms
    judge(book, a="+++")
    judge(book, a="rrr")
    judge(book, a="+++")
    end = book.at_ms
    book.do("REWARD ADJUST", "a", 500, "anns-illness", "t-1")
    book.do("REWARD CLAIM", "a", 100, "anns-bill")
    book.ok("FOLLOWER RETIRE", "a")
    book.ok("FOLLOWER PARDON", "a", "anns-apology")
    for seconds in (2, 60):
        book.ok("FOLLOWER AWAY", "a", "now", seconds, "anns-move")
        judge(book, a="???")
    book.open()
    transfer(book, "bob", "CHECK", "https://a.example/bobs-key")
    book.close()
    book.do("FLEET EXCUSE", "c", begin, end, "anns-storm")
    return book


def read_by(book: Driver, login: tuple[str, str]) -> str:
    commands = [("FLEET AUDIT",), ("FLEET LIST",)]
    commands += [(each, "a") for each in ("FOLLOWER AUDIT", "FOLLOWER INFO", "REWARD HISTORY", "~FOLLOWER")]
    return str([book.by(*login, *each) for each in commands])


def test_the_new_owner_reads_nothing_private_of_the_former_owner(book: Driver) -> None:
    with_history(book)
    for step in (lambda: None, lambda: judge(book, a="???"), lambda: book.ok("FOLLOWER BACK", "a")):
        step()
        assert "anns" not in read_by(book, BOB) and "bobs-key" in read_by(book, BOB)
    assert [each for each in PRIVATE if each not in read_by(book, ADMIN)] == []
    info = book.by(*BOB, "FOLLOWER INFO", "a")
    assert (len(info["outcomes"]), info["former_owners"], info["outages"], info["last_miss"]) == (
        2,
        [],
        [],
        None,
    )


def test_an_owner_who_gets_a_follower_back_reads_both_own_times_and_not_the_time_between(
    book: Driver,
) -> None:
    with_history(book)
    book.do("REWARD ADJUST", "a", 5, "bobs-reason", "t-2")
    transfer(book, "")
    transfer(book, "ann", "CHECK", "https://a.example/again")
    seen = read_by(book, ("owner.ann", "owner:ann"))
    assert "bobs-" not in seen
    assert all(each in seen for each in ("anns-key", "anns-illness", "anns-move", "again"))


def test_the_new_owner_sees_the_transfer_and_what_follows(book: Driver) -> None:
    entries = json.loads(with_history(book).by(*BOB, "FOLLOWER AUDIT", "a"))["entries"]
    assert [(each["action"], each["old"]) for each in entries] == [("check", "…"), ("owner", "…")]


@pytest.mark.parametrize(("rules", "address"), [(9, "annshook://example.org/x"), (10, "bob@example.org")])
def test_a_transfer_ends_the_messages_to_the_former_owner_s_address(rules: int, address: str) -> None:
    book = Driver(rules=rules)
    book.take_office("node-1")
    with_history(book).ok("OWNER SET", "bob", "EMAIL", "bob@example.org")
    assert [each[1] for each in book.read("NOTICE FOLLOWERS", 0)[1] if each[0] == "a"] == [address]


@under_rules(9)
def test_rules_9_keep_their_replies(book: Driver) -> None:
    assert with_history(book).by(*BOB, "FOLLOWER INFO", "a") == book.info("a")
