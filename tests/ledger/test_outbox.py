"""What is handed to MongoDB: each outcome, claim and changed follower, until ~PROJECTED."""

from __future__ import annotations

import pytest

from super_node.database.documents import plain, row_document
from super_node.ledger.measurement.uptime import Totals
from super_node.ledger.outbox import BanRow, DayRow, IntervalRow, ProjectionBatch
from super_node.ledger.points.claims import Claim, OwnClaim
from super_node.ledger.projection import next_batch, rewrite_batch
from tests.ledger.ledger_driver import Driver
from tests.support.documents import reward_document


def pull(book: Driver, max_rows: int = 10**6, begin: int | None = None) -> ProjectionBatch:
    before = book.digest()
    batch = (
        next_batch(book.ledger, max_rows) if begin is None else rewrite_batch(book.ledger, max_rows, begin)
    )
    assert book.digest() == before
    assert batch is not None
    return batch


def test_nothing_pending_is_none_and_no_lag() -> None:
    book = Driver()
    assert next_batch(book.ledger, 100) is None
    assert book.ledger.outbox.lag() == 0


def test_an_interval_row_says_exactly_what_the_ledger_says(book: Driver) -> None:
    book.join("a", "b")
    opened_at = book.at_ms
    book.open()
    book.report("a", data=b"\x00\xff")
    book.close()
    common = {
        "interval": 1,
        "opened_at": opened_at,
        "due_at": opened_at + 2000,
        "closed_at": book.at_ms,
        "leader": 1,
        "term": 1,
        "applied_index": book.index,
    }
    assert pull(book).intervals == (
        IntervalRow(node="a", outcome="hit", delta=10, amount=10, data=b"\x00\xff", **common),
        IntervalRow(node="b", outcome="missed", delta=-5, amount=-5, data=None, **common),
    )


def test_of_a_large_fleet_only_missed_and_excused_turns_become_documents(book: Driver) -> None:
    book.join("a", "b")
    book.open(outcomes="exceptions")
    book.report("a")
    book.close()
    batch = pull(book)
    assert [(row.node, row.outcome) for row in batch.intervals] == [("b", "missed")]
    (closed,) = [record.interval for record in batch.records]
    assert (closed.expected, closed.answered, closed.missed) == (2, 1, 1)
    assert (closed.earned, closed.penalties) == (10, 5)
    assert {row.id: row.balance for row in batch.rewards} == {"a": 10, "b": -5}


DAY_MS = 86_400_000


def test_each_day_ends_with_what_a_follower_had_however_long_mongodb_was_away(book: Driver) -> None:
    """`days` is made from the followers as they are pulled; what they had at an earlier midnight waits."""
    book.join("a")
    told: dict[int, int] = {}

    def read() -> None:
        batch = pull(book)
        days = [row for row in batch.rows if isinstance(row, DayRow)]
        days += [DayRow.of(each, each.applied_index) for each in batch.rewards]
        told.update({row.day // DAY_MS: row.earned for row in days if row.node == "a"})
        book.ok("~PROJECTED", batch.upto_index)

    today = book.at_ms // DAY_MS
    for _ in range(3):
        book.round("a")
        book.round("a")
        book.do("REWARD CLAIM", "a", 1, f"claim {book.index}")
        book.at_ms += DAY_MS
    read()
    assert told == {today: 20, today + 1: 40, today + 2: 60}
    book.round("a")
    read()
    assert told == {today: 20, today + 1: 40, today + 2: 60, today + 3: 70}
    assert book.ledger.outbox.lag() == 0


def test_past_their_bound_days_and_bans_are_dropped_and_the_totals_stay_right(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.ledger.outbox.MAX_ROWS", 2)
    book.join("a", "b")
    first = book.at_ms // DAY_MS
    for _ in range(5):  # without MongoDB; the last is the day of b's ban
        book.round("a", *(["b"] if book.at_ms // DAY_MS < first + 2 else []))
        book.do("REWARD CLAIM", "a", 1, f"claim {book.index}")
        book.at_ms += DAY_MS
    assert book.info("b")["state"] == "banned"
    batch = pull(book)
    assert len(batch.claims) == 5, "money is never forgotten"
    days = [row for row in batch.rows if isinstance(row, DayRow)]
    assert [(row.node, row.day // DAY_MS - first, row.earned) for row in days] == [("a", 0, 10)]
    assert not any(isinstance(row, BanRow) for row in batch.rows)
    assert book.ledger.outbox.dropped_rows == 10, "seven days, a ban and two outages"
    assert sum("outbox full" in news for news in book.events("cluster")) == 1
    today = next(DayRow.of(each, each.applied_index) for each in batch.rewards if each.id == "a")
    assert today.earned - days[0].earned == 40, "what was earned on the days that are missing"


def test_intervals_without_an_outcome_for_mongodb_have_a_bound_too(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.ledger.outbox.MAX_RECORDS", 3)
    book.take_office(outcomes="exceptions")
    book.join("a")
    for _ in range(5):
        book.round("a")
    assert [record.interval.number for record in pull(book).records] == [3, 4, 5]
    assert book.ledger.outbox.dropped_rows == 2


def test_bans_are_on_record_from_beginning_to_end(book: Driver) -> None:
    book.join("a")
    for _ in range(3):
        book.round()
    begun = book.at_ms
    book.at_ms += 1000
    book.ok("FOLLOWER PARDON", "a", "the switch was down")
    for _ in range(3):
        book.round()
    book.at_ms += 600_000
    book.join("a")
    bans = [row for row in pull(book).rows if isinstance(row, BanRow)]
    assert [(row.begun_at == begun, row.reason, row.ended_by) for row in bans] == [
        (True, "misses", None),
        (True, "misses", "pardon: the switch was down"),
        (False, "misses", None),
        (False, "misses", "time"),
    ]
    # A pardon ends it early.
    assert [row.until - row.begun_at for row in bans] == [600_000, 1000, 600_000, 600_000]


def test_interval_rows_carry_leader_and_term_of_the_close(book: Driver) -> None:
    book.join("a")
    book.open()
    book.term = 4
    book.take_office(leader=3)
    book.ok("~CLOSE", 1, 3, 0)
    (row,) = pull(book).intervals
    assert (row.leader, row.term, row.outcome, row.delta) == (3, 4, "excused", 0)


def test_claim_rows_accepted_and_not(book: Driver) -> None:
    book.join("a")
    book.round("a")
    book.do("REWARD CLAIM", "a", 4, "yes")
    book.do("REWARD CLAIM", "a", 40, "no")
    book.do("REWARD CLAIM", "a", 40, "no")
    at, first = book.at_ms, book.index - 2
    assert pull(book).claims == (
        OwnClaim(
            owner="",
            id="yes",
            node="a",
            amount=4,
            at=at,
            accepted=True,
            balance=6,
            penalty=0,
            applied_index=first,
        ),
        Claim(
            id="no", node="a", amount=40, at=at, accepted=False, balance=6, penalty=0, applied_index=first + 1
        ),
    )


def test_a_reward_row_is_the_follower_as_it_stands(book: Driver) -> None:
    book.ok("FOLLOWER JOIN", "a", "1.0", "here:1")
    book.round("a")
    (row,) = pull(book).rewards
    info = book.info("a")
    assert info.pop("node") == row.id
    for name in ("turn", "next_turn", "misses_to_ban", "outcomes", "policy"):
        info.pop(name)  # of the moment, not of the follower's document
    for name in ("check", "weight", "away", "away_left_s", "why", "seen", "last_miss"):
        info.pop(name)  # of `terms` and `intervals`
    for name in ("name", "group", "owner", "windows", "former_owners"):
        info.pop(name)  # of `terms` and `windows`
    document = plain(reward_document(row))
    for name in ("health", "health_since", "retired", "removed", "counted_until", *Totals().seconds()):
        assert info.pop(name) == document[name]
    for name in Totals().percentages():
        assert float(info.pop(name)) == document[name]
    assert info.pop("outages") == []
    assert info.pop("push") is None
    assert {name: getattr(row, name) for name in info} == info


def test_pull_takes_whole_entries_oldest_first_and_at_least_one(book: Driver) -> None:
    book.join("a", "b", "c")
    ends = []
    for _ in range(3):
        book.round("a")
        ends.append(book.index)
    book.do("REWARD CLAIM", "a", 1, "c1")
    ends.append(book.index)
    # 3 outcomes and a summary each; with the third b and c, and their bans; with the claim a.
    for max_rows, entries in ((0, 1), (1, 1), (4, 1), (7, 1), (8, 2), (15, 2), (16, 3)):
        batch = pull(book, max_rows)
        assert batch.upto_index == ends[entries - 1]
        assert {row.applied_index for row in batch.intervals} == set(ends[:entries])
        assert len(batch.intervals) == 3 * entries
        assert batch.claims == ()
        assert [row.id for row in batch.rewards] == (["b", "c"] if entries == 3 else [])
    batch = pull(book, 18)
    assert (batch.upto_index, len(batch.claims), len(batch.rewards)) == (ends[3], 1, 3)


def test_claims_alone_are_pulled_by_max_rows_too(book: Driver) -> None:
    book.join("a")
    for number in range(4):
        book.do("REWARD CLAIM", "a", 1, f"c{number}")
    batch = pull(book, 3)
    assert [claim.id for claim in batch.claims] == ["c0", "c1", "c2"]
    assert batch.upto_index == book.index - 1


def test_claims_and_outcomes_of_one_entry_are_never_parted(book: Driver) -> None:
    book.join("a", "b")
    book.round("a")
    book.do("REWARD CLAIM", "a", 1, "c1")  # begins an entry of three commands
    book.raw(book.words("REWARD CLAIM", "a", 1, "c2"))
    book.raw(book.words("~OPEN", 2, 1, 1, book.policy))
    book.raw(book.words("~CLOSE", 2, 1, 0))
    shared = book.index
    book.do("REWARD CLAIM", "a", 1, "c3")
    batch = pull(book, 3)
    assert batch.upto_index < shared
    book.ok("~PROJECTED", batch.upto_index)
    batch = pull(book, 1)
    assert batch.upto_index == shared
    assert [claim.id for claim in batch.claims] == ["c1", "c2"]
    assert [row.interval for row in batch.intervals] == [2, 2]


def test_a_join_alone_is_a_batch_of_rewards_only(book: Driver) -> None:
    book.join("a", "b")
    batch = pull(book)
    assert [row.id for row in batch.rewards] == ["a", "b"]
    assert (batch.intervals, batch.claims, batch.upto_index) == ((), (), book.index)
    book.ok("~PROJECTED", batch.upto_index)
    assert next_batch(book.ledger, 100) is None
    assert book.ledger.outbox.lag() == 0


def test_projected_trims_up_to_its_index_only(book: Driver) -> None:
    book.join("a")
    book.round("a")
    first = book.index
    book.round("a")
    second = book.index
    book.do("REWARD CLAIM", "a", 5, "c")
    book.ok("~PROJECTED", first)
    assert book.ledger.outbox.projected_index == first
    batch = pull(book)
    assert [row.applied_index for row in batch.intervals] == [second]
    assert len(batch.claims) == 1


def test_projected_never_forgets_a_follower_that_changed_since(book: Driver) -> None:
    book.join("a", "b")
    book.round("a", "b")
    written = pull(book)
    book.do("FOLLOWER REPORT", "a", 99, "spam")
    book.ok("~PROJECTED", written.upto_index)
    batch = pull(book)
    assert [(row.id, row.spam) for row in batch.rewards] == [("a", 1)]
    assert batch.upto_index == book.index - 1


def test_a_partial_pull_does_not_claim_changes_beyond_it(book: Driver) -> None:
    book.join("a", "b")
    book.round("a")
    first = book.index
    book.round("a")
    book.join("c")
    batch = pull(book, 2)
    assert batch.upto_index == first
    book.ok("~PROJECTED", first)
    assert [row.id for row in pull(book).rewards] == ["a", "b", "c"]


def test_projected_never_moves_back_nor_beyond_the_log(book: Driver) -> None:
    book.join("a")
    book.round("a")
    end = book.index
    book.ok("~PROJECTED", end)
    before = book.digest()
    book.ok("~PROJECTED", end - 1)
    assert book.ledger.outbox.projected_index == end
    for wrong in (book.index + 1, book.index + 50, -1, "x"):
        assert str(book.do("~PROJECTED", wrong)).startswith("ERR index")
    assert book.digest() == before


def test_the_whole_register_comes_in_pieces(book: Driver) -> None:
    book.join("a", "b", "c")
    book.ok("~PROJECTED", book.index)
    assert next_batch(book.ledger, 10) is None
    first = pull(book, 2, begin=0)
    assert ([row.id for row in first.rewards], first.next_ordinal) == (["a", "b"], 2)
    last = pull(book, 2, begin=2)
    assert ([row.id for row in last.rewards], last.next_ordinal) == (["c"], None)
    assert last.upto_index == book.ledger.outbox.projected_index


def test_lag_counts_what_is_pending(book: Driver) -> None:
    book.join("a", "b")
    book.round("a")
    book.round("a")
    book.do("REWARD CLAIM", "a", 1, "c")
    assert book.ledger.outbox.lag() == 4 + 2 + 1 + 2  # outcomes, summaries, claim, followers
    book.ok("~PROJECTED", book.index)
    assert book.ledger.outbox.lag() == 0


@pytest.fixture
def overflowing() -> Driver:
    """Room for the outcomes of a few intervals only; ten were closed, and a claim made before."""
    book = Driver(outbox_bytes=100)
    book.take_office()
    book.join("a", "b")
    book.round("a", "b")
    book.do("REWARD CLAIM", "a", 1, "old claim")
    for _ in range(9):
        book.round("a")
    return book


def test_past_its_bound_the_outbox_drops_the_oldest_outcomes_and_counts_them(overflowing: Driver) -> None:
    batch = pull(overflowing)
    kept = sorted({row.interval for row in batch.intervals})
    assert kept
    assert kept == list(range(11 - len(kept), 11))
    assert len(kept) < 10
    assert overflowing.ledger.outbox.dropped_rows == 3 * (10 - len(kept))  # with the summaries


def test_past_its_bound_claims_and_followers_are_kept(overflowing: Driver) -> None:
    batch = pull(overflowing)
    assert [claim.id for claim in batch.claims] == ["old claim"]
    assert {row.id: row.balance for row in batch.rewards} == {"a": 99, "b": 10 - 15}


def test_an_overflow_is_news_once_until_the_projection_moves_on(overflowing: Driver) -> None:
    def full_news() -> int:
        return sum("outbox full" in news for news in overflowing.events("cluster"))

    assert full_news() == 1
    overflowing.round("a")
    assert full_news() == 0
    overflowing.ok("~PROJECTED", overflowing.index)
    for _ in range(10):
        overflowing.round("a")
    assert full_news() == 1


def test_a_dropped_entry_is_still_passed_over_by_upto_index(overflowing: Driver) -> None:
    batch = pull(overflowing)
    assert batch.upto_index == overflowing.index
    overflowing.ok("~PROJECTED", batch.upto_index)
    assert next_batch(overflowing.ledger, 10) is None


def test_with_all_followers_comes_what_is_kept_for_ever(book: Driver) -> None:
    """Of the same claim-id the accepted claim comes after the refused one."""
    book.join("a", "b")
    book.do("REWARD ADJUST", "a", 50, "our switch", "x")
    book.do("REWARD CLAIM", "a", 60, "y")
    book.do("REWARD ADJUST", "a", 50, "again", "z")
    book.do("REWARD CLAIM", "a", 60, "y")
    book.do("REWARD PAYOUT", "2026-11", 0)
    book.ledger.outbox.trim(10**6)
    rows = [row_document(row) for row in pull(book, 1, 0).rows]
    assert [(name, each["_id"], each.get("accepted")) for name, each in rows] == [
        ("claims", {"node": "a", "claim": "y"}, False),
        ("payouts", "2026-11", None),
        ("adjustments", {"node": "a", "adjust": "x"}, None),
        ("adjustments", {"node": "a", "adjust": "z"}, None),
        ("claims", {"node": "a", "claim": "y"}, True),
        ("audit", 4, None),
    ]
    assert [claim.id for claim in pull(book, 1, 1).claims] == ["2026-11"]
    assert [pull(book, 1, begin).rows[-1].serial for begin in (1, 2, 3)] == [3, 2, 1]
    assert pull(book, 1, 3).next_ordinal is None


def test_claims_that_outnumber_the_followers_are_all_given_anew_in_parts(book: Driver) -> None:
    book.join("a")
    book.round("a")
    book.do("REWARD CLAIM", "a", 99, "refused")
    for number in range(5):
        book.do("REWARD CLAIM", "a", 1, number)
    parts, begin = [], 0
    while begin is not None:
        batch = rewrite_batch(book.ledger, 2, begin)
        parts.append([claim.id for claim in batch.claims])
        begin = batch.next_ordinal
    assert parts == [["refused", "0", "1"], ["2", "3"], ["4"]]
