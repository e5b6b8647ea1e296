"""Documents that are made and written together equal those that are made and written one by one."""

from __future__ import annotations

from typing import Any

import bson
import pytest
from msgspec.structs import replace

from super_node.database.documents import row_document
from super_node.database.turn_documents import follower_documents, interval_documents
from super_node.database.writer import STATEMENT_ROWS, LedgerWriter, RefusedDocumentError
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.outbox import DayRow
from super_node.ledger.projection import next_batch
from tests.ledger.test_scoring import eventful_history
from tests.support.documents import interval_document, reward_document
from tests.support.mongodb import need_mongod


def encoded(documents: Any) -> list[bytes]:
    """BSON shows the types and the order of the fields too."""
    return [bson.encode(each) for each in documents]


def day_document(follower: Follower) -> dict[str, Any]:
    return row_document(DayRow.of(follower, follower.applied_index))[1]


@pytest.fixture(scope="module")
def followers() -> list[Follower]:
    return sorted(eventful_history(1)[0].ledger.followers.in_order, key=lambda each: each.id)


def changed(followers: list[Follower], index: int, **fields: Any) -> list[Follower]:
    return [replace(each, applied_index=index, balance=index + each.ordinal, **fields) for each in followers]


def by_field_name(documents: Any) -> list[dict[str, Any]]:
    return [dict(sorted(each.items())) for each in documents]


def assert_stored(database: Any, followers: list[Follower]) -> None:
    """Compare values and types. The server chooses the order of the fields that $set adds."""
    for collection, document in (("rewards", reward_document), ("days", day_document)):
        found = database[collection].find({}, {"mine": 0}, sort=[("node", 1)])
        assert encoded(by_field_name(found)) == encoded(by_field_name(map(document, followers)))


def test_no_document_takes_a_value_from_the_first(followers: list[Follower]) -> None:
    mixed = [*followers, replace(followers[0], updated_at=followers[0].updated_at + DAY_MS)]
    for first in range(len(mixed)):
        some = mixed[first:] + mixed[:first]
        rewards, days = follower_documents(some)
        assert encoded(rewards.whole()) == encoded(map(reward_document, some))
        assert encoded(days.whole()) == encoded(map(day_document, some))
    rows = next_batch(eventful_history(1)[0].ledger, 10_000).intervals
    assert encoded(interval_documents(rows)) == encoded(map(interval_document, rows))


def test_one_statement_updates_many_followers(client: Any, name: str, followers: list[Follower]) -> None:
    need_mongod()
    numbers = range(2 * STATEMENT_ROWS + 7)
    followers = [replace(followers[n % len(followers)], id=f"web-{n:03}", ordinal=n) for n in numbers]
    writer, database = LedgerWriter(client, name, "test", 1), client[name]
    writer.write_rewards(changed(followers, 1000, pardon_reason="once"))
    database.rewards.update_many({}, {"$set": {"mine": 1}})
    later = changed(followers, 1001, address="$amount")
    later[2].address = "$$ROOT"
    database.command("profile", 2)
    assert writer.write_rewards(later) == len(later)
    database.command("profile", 0)
    updated = [each["nModified"] for each in database.system.profile.find({"op": {"$ne": "command"}})]
    assert updated == [STATEMENT_ROWS, STATEMENT_ROWS, 7] * 2
    assert_stored(database, later)
    in_order = database.rewards.find({}, {"mine": 0}, sort=[("node", 1)])
    assert encoded(in_order) == encoded(map(reward_document, later))
    assert database.rewards.count_documents({"mine": 1}) == len(later)


@pytest.mark.parametrize("one_by_one", [False, True])
def test_each_follower_has_its_own_fence(
    client: Any, name: str, followers: list[Follower], one_by_one: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if one_by_one:  # as on a sharded cluster or a compatible server
        monkeypatch.setattr(client, "server_info", dict)
    writer = LedgerWriter(client, name, "test", 1)
    older, newer, between, missing, untimed = ([each] for each in followers[:5])
    writer.write_rewards(changed(older, 1) + changed(newer + between, 20))
    rest = changed(between + missing, 30) + changed(untimed, 30, timesheet=b"")
    assert writer.write_rewards(changed(older + newer, 10) + rest) == 4
    assert_stored(client[name], changed(older, 10) + changed(newer, 20) + rest)


def test_a_refusal_names_the_follower(client: Any, name: str, followers: list[Follower]) -> None:
    need_mongod()
    writer = LedgerWriter(client, name, "test", 1)
    writer.write_rewards(changed(followers, 1000))
    client[name].command("collMod", "rewards", validator={"node": {"$ne": "c"}})
    with pytest.raises(RefusedDocumentError, match="rewards 'c'"):
        writer.write_rewards(changed(followers, 1001))
