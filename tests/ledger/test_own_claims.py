"""An own claim is listed until the payer marks it as paid."""

from __future__ import annotations

import pytest

from super_node.ledger import outbox
from super_node.ledger.points import own_claims
from super_node.ledger.points.claims import PaidClaim
from super_node.ledger.projection import next_batch, rewrite_batch
from tests.ledger.ledger_driver import Driver, under_rules


def fund(book: Driver, *names: str) -> None:
    book.join(*names)
    for name in names:
        book.do("REWARD ADJUST", name, 100, "a gift", "x")


def test_a_claim_waits_for_its_owner_of_that_time_until_it_is_marked(book: Driver) -> None:
    fund(book, "a")
    for owner in ("ann", "bob"):
        book.ok("OWNER SET", owner)
    book.ok("FOLLOWER SET", "a", "OWNER", "ann")
    claimed_at = book.at_ms
    assert book.do("REWARD CLAIM", "a", 30, "bill") == book.do("REWARD CLAIM", "a", 30, "bill") == 70
    book.ok("FOLLOWER SET", "a", "OWNER", "bob")
    assert book.read("REWARD UNPAID") == [["a", "ann", "bill", 30, claimed_at]]
    paid_at = book.by("carol", "user", "REWARD SETTLE", "a", "bill")
    book.at_ms += 1000
    assert book.do("REWARD SETTLE", "a", "bill") == paid_at == book.at_ms - 1000
    assert book.do("REWARD CLAIM", "a", 30, "bill") == 70 and book.read("REWARD UNPAID") == []
    (entry,) = [each for each in book.json("FLEET AUDIT")["entries"] if each["action"] == "claim"]
    assert (entry["user"], entry["follower"], entry["owner"]) == ("carol", "a", "ann")
    assert entry["new"] == {"id": "bill", "points": 30, "state": "paid"}


def test_only_accepted_own_claims_are_listed_and_can_be_marked(book: Driver) -> None:
    fund(book, "a")
    book.do("REWARD CLAIM", "a", 999, "too much")
    book.do("REWARD PAYOUT", "dec", 0)
    assert book.read("REWARD UNPAID") == []
    for claim_id in ("too much", "dec", "unknown"):
        assert book.do("REWARD SETTLE", "a", claim_id).startswith("ERR")
    assert book.do("REWARD SETTLE", "b", "dec").startswith("NOFOLLOWER")


@under_rules(8)
def test_a_claim_from_before_the_upgrade_is_not_listed(book: Driver) -> None:
    fund(book, "a")
    book.do("REWARD CLAIM", "a", 1, "old")
    book.rules = 9
    book.do("REWARD CLAIM", "a", 1, "new")
    assert [each[2] for each in book.read("REWARD UNPAID")] == ["new"]
    assert book.do("REWARD SETTLE", "a", "old").startswith("ERR")


def test_marks_between_two_pages_hide_no_claim(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_claims, "CLAIMS_A_PAGE", 2)
    fund(book, "b", "a")
    made = [(name, claim_id) for claim_id in "321" for name in "ba"]
    for name, claim_id in made:
        book.do("REWARD CLAIM", name, 1, claim_id)
    seen: list[tuple[str, str]] = []
    while page := book.read("REWARD UNPAID", *(seen[-1] if seen else ())):
        assert len(page) == 2
        seen += [(each[0], each[2]) for each in page]
        book.do("REWARD SETTLE", *seen[-1])
    assert seen == made


def test_mongodb_gets_a_mark_from_a_full_outbox_and_when_it_is_rewritten(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    fund(book, "a")
    book.do("REWARD CLAIM", "a", 1, "bill")
    monkeypatch.setattr(outbox, "MAX_ROWS", 0)
    book.do("REWARD SETTLE", "a", "bill")
    for batch in (next_batch(book.ledger, 1000), rewrite_batch(book.ledger, 1000, 0)):
        assert batch is not None
        assert [each.id for each in batch.rows if isinstance(each, PaidClaim)] == ["bill"]


def test_a_payout_does_not_take_over_an_own_claim_of_the_same_name(book: Driver) -> None:
    fund(book, "a")
    book.do("REWARD CLAIM", "a", 30, "dec")
    assert ["a", 70] in book.do("REWARD PAYOUT", "dec", 0)[2]
    assert [each[2:4] for each in book.read("REWARD UNPAID")] == [["dec", 30]]
