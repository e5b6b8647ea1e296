"""REWARD CLAIM and REWARD ADJUST: sums that add up, each id once a follower."""

from __future__ import annotations

import pytest

from super_node.commands import Error
from super_node.ledger.invariants import check_ledger
from super_node.ledger.projection import next_batch
from super_node.ledger.state import InvariantError
from tests.ledger.ledger_driver import Driver, under_rules


@pytest.fixture
def rich(book: Driver) -> Driver:
    """Alice has 30, bob has 0."""
    book.join("alice")
    for _ in range(3):
        book.round("alice")
    book.join("bob")
    return book


def test_rule_6_a_claim_takes_its_amount_off_the_balance(rich: Driver) -> None:
    assert rich.do("REWARD CLAIM", "alice", 12, "c1") == 18
    info = rich.info("alice")
    assert (info["balance"], info["earned"], info["claimed"], info["penalties"]) == (18, 30, 12, 0)


def test_rule_6_the_whole_balance_may_be_claimed(rich: Driver) -> None:
    assert rich.do("REWARD CLAIM", "alice", 30, "c1") == 0


def test_rule_6_the_same_claim_id_gives_the_first_answer_again(rich: Driver) -> None:
    assert rich.do("REWARD CLAIM", "alice", 12, "c1") == 18
    rich.round("alice")
    before = rich.digest()
    assert rich.do("REWARD CLAIM", "alice", 12, "c1") == 18
    assert rich.digest() == before
    assert rich.info("alice")["balance"] == 28


def test_rule_6_more_than_the_balance_is_overclaim_and_costs_nothing(rich: Driver) -> None:
    reply = rich.do("REWARD CLAIM", "alice", 31, "c1")
    assert isinstance(reply, Error)
    assert reply.startswith("OVERCLAIM ")
    assert "balance of 30" in reply
    info = rich.info("alice")
    assert (info["balance"], info["penalties"], info["claimed"], info["misses_in_row"]) == (30, 0, 0, 0)


def test_rule_6_overclaim_sent_again_is_the_same_answer(rich: Driver) -> None:
    first = rich.do("REWARD CLAIM", "alice", 50, "c1")
    rich.round("alice")
    before = rich.digest()
    assert rich.do("REWARD CLAIM", "alice", 50, "c1") == first
    assert rich.digest() == before


def test_a_refused_claim_is_judged_anew_once_the_balance_covers_it(rich: Driver) -> None:
    assert isinstance(rich.do("REWARD CLAIM", "alice", 31, "c1"), Error)
    rich.round("alice")
    assert rich.do("REWARD CLAIM", "alice", 31, "c1") == 9
    assert rich.do("REWARD CLAIM", "alice", 31, "c1") == 9
    info = rich.info("alice")
    assert (info["balance"], info["penalties"], info["claimed"]) == (9, 0, 31)


@under_rules(1)
def test_rules_1_never_judge_a_refused_claim_anew(rich: Driver) -> None:
    first = rich.do("REWARD CLAIM", "alice", 31, "c1")
    rich.round("alice")
    before = rich.digest()
    assert rich.do("REWARD CLAIM", "alice", 31, "c1") == first
    assert rich.digest() == before


def test_rule_6_a_claim_id_used_for_another_amount_is_an_error(rich: Driver) -> None:
    rich.do("REWARD CLAIM", "alice", 12, "c1")
    before = rich.digest()
    reply = str(rich.do("REWARD CLAIM", "alice", 13, "c1"))
    assert reply.startswith("ERR claim-id 'c1' was used for 12 by alice")
    assert rich.digest() == before


def test_a_claim_id_counts_for_each_follower_by_itself(rich: Driver) -> None:
    """So a payout is one claim a follower, all with the same id."""
    rich.round("alice", "bob")
    assert rich.do("REWARD CLAIM", "alice", 12, "March") == 28
    assert rich.do("REWARD CLAIM", "bob", 10, "March") == 0
    assert rich.do("REWARD CLAIM", "alice", 12, "March") == 28


def test_of_refused_claims_the_last_is_kept(rich: Driver) -> None:
    first = rich.do("REWARD CLAIM", "alice", 100, "c1")
    assert rich.do("REWARD CLAIM", "alice", 100, "c1") == first
    for number in range(50):
        rich.do("REWARD CLAIM", "alice", 1000, f"again {number}")
    assert len(rich.ledger.refused_claims) == 1
    assert rich.ledger.claims == {}
    for _ in range(60):
        rich.round("alice")
    balance = rich.info("alice")["balance"]
    assert rich.do("REWARD CLAIM", "alice", 100, "c1") == balance - 100, "forgotten, so it is judged anew"


def test_refused_claims_do_not_pile_up_for_mongodb(rich: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.ledger.outbox.MAX_ROWS", 3)
    for number in range(5):
        assert str(rich.do("REWARD CLAIM", "bob", 1, number)).startswith("OVERCLAIM ")
    assert rich.do("REWARD CLAIM", "alice", 1, "good") == 29
    batch = next_batch(rich.ledger, 1000)
    assert batch is not None
    assert [claim.id for claim in batch.claims] == ["0", "1", "2", "good"]
    assert rich.ledger.outbox.dropped_rows == 2
    assert rich.info("bob")["penalties"] == 0


def test_an_adjustment_settles_a_dispute_once(rich: Driver) -> None:
    assert rich.do("REWARD ADJUST", "alice", 25, "lost\u00a0turns", "case 7") == 55
    rich.round("alice")
    before = rich.digest()
    assert rich.do("REWARD ADJUST", "alice", 25, "sent again", "case 7") == 55
    assert str(rich.do("REWARD ADJUST", "alice", 26, "x", "case 7")).startswith("ERR adjust-id 'case 7' was")
    assert rich.digest() == before
    assert rich.do("REWARD ADJUST", "bob", -7, "paid by mistake", "case 7") == -7 - 5
    info = rich.info("alice")
    assert (info["balance"], info["earned"], info["adjusted"], info["penalties"]) == (65, 40, 25, 0)
    assert [row[1:3] for row in rich.read("REWARD HISTORY", "alice")] == [["hit", 10]] * 4


@pytest.mark.parametrize("amount", [10**15 + 1, -(10**15) - 1, "x", ""])
def test_an_impossible_adjustment_is_an_error(rich: Driver, amount: object) -> None:
    before = rich.digest()
    assert str(rich.do("REWARD ADJUST", "alice", amount, "x", "a")).startswith("ERR amount")
    assert str(rich.do("REWARD ADJUST", "nobody", 1, "x", "a")).startswith("NOFOLLOWER")
    assert str(rich.do("REWARD ADJUST", "alice", 1, "\n", "a")).startswith("ERR reason")
    assert rich.digest() == before


def test_adjustments_cannot_add_up_to_more_than_64_bits(rich: Driver) -> None:
    rich.do("REWARD ADJUST", "alice", 10**15, "a gift", "a")
    assert str(rich.do("REWARD ADJUST", "alice", 1, "more", "b")).startswith("ERR all adjustments of alice")


def test_a_balance_below_zero_can_only_overclaim(book: Driver) -> None:
    book.join("a")
    book.round()
    assert str(book.do("REWARD CLAIM", "a", 1, "c")).startswith("OVERCLAIM ")
    assert book.info("a")["balance"] == -5


def test_the_biggest_claim_is_still_an_overclaim(rich: Driver) -> None:
    assert str(rich.do("REWARD CLAIM", "alice", 2**63 - 1, "c1")).startswith("OVERCLAIM ")


@pytest.mark.parametrize("amount", [b"0", b"-1", b"1.5", b"", b"x", b"9223372036854775808", b"1e3", b"007"])
def test_an_amount_that_is_not_a_positive_integer_is_an_error(rich: Driver, amount: bytes) -> None:
    before = rich.digest()
    assert str(rich.do("REWARD CLAIM", "alice", amount, "c1")).startswith("ERR amount")
    assert rich.digest() == before
    assert rich.do("REWARD CLAIM", "alice", 1, "c1") == 29


@pytest.mark.parametrize("claim_id", [b"", b"x" * 129, b"a\nb", b"\xc3\xa9", b"\x00", b"\x7f"])
def test_an_invalid_claim_id_is_an_error(rich: Driver, claim_id: bytes) -> None:
    before = rich.digest()
    reply = str(rich.do("REWARD CLAIM", "alice", 1, claim_id))
    assert reply.startswith("ERR invalid claim id")
    assert "\n" not in reply
    assert rich.digest() == before


def test_a_claim_of_nobody_is_nofollower_and_leaves_the_claim_id_free(rich: Driver) -> None:
    before = rich.digest()
    assert str(rich.do("REWARD CLAIM", "nobody", 1, "c1")).startswith("NOFOLLOWER ")
    assert rich.digest() == before
    assert rich.do("REWARD CLAIM", "alice", 1, "c1") == 29


def test_left_and_banned_followers_may_claim_what_they_earned(rich: Driver) -> None:
    rich.ok("FOLLOWER LEAVE", "alice")
    assert rich.do("REWARD CLAIM", "alice", 10, "c1") == 20
    rich.join("alice")
    for _ in range(4):
        rich.do("FOLLOWER REPORT", "alice", 99, "x")
    assert rich.info("alice")["state"] == "banned"
    assert rich.do("REWARD CLAIM", "alice", 10, "c2") == 10


def test_the_digest_covers_claims_that_are_in_mongodb_long_since() -> None:
    digests = set()
    for claim_id in ("one", "two"):
        book = Driver()
        book.take_office("node-1")
        book.round("node-1")
        book.do("REWARD CLAIM", "node-1", 4, claim_id)
        book.ok("~PROJECTED", book.index)
        digests.add(book.digest())
    assert len(digests) == 2


def test_a_member_may_claim() -> None:
    book = Driver()
    book.take_office("node-1")
    book.round("node-1")
    assert book.do("REWARD CLAIM", "node-1", 4, "c1") == 6


@under_rules(13)
def test_under_rules_13_the_overclaim_penalty_is_that_of_the_latest_policy(rich: Driver) -> None:
    rich.open(penalty=9)
    rich.do("REWARD CLAIM", "alice", 31, "c1")
    assert rich.info("alice")["balance"] == 21


def test_rule_8_a_balance_that_does_not_add_up_is_found(rich: Driver) -> None:
    check_ledger(rich.ledger)
    rich.ledger.followers.by_id["alice"].balance += 1
    with pytest.raises(InvariantError, match="balance of alice is 31, its sums give 30"):
        check_ledger(rich.ledger)
    with pytest.raises(InvariantError):
        rich.digest()


def test_a_wrong_count_of_states_is_found(rich: Driver) -> None:
    rich.ledger.followers.counts["banned"] += 1
    with pytest.raises(InvariantError, match="states are counted"):
        check_ledger(rich.ledger)
