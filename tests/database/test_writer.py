"""The fenced writes: replays, reordering, deposed leaders move nothing backwards."""

from __future__ import annotations

import threading
from typing import Any

import msgspec
import pytest
from pymongo import UpdateOne, monitoring
from pymongo.errors import BulkWriteError

from super_node.database.client import new_client
from super_node.database.writer import (
    Checkpoint,
    ForeignDataError,
    InterruptedWriteError,
    LedgerWriter,
    RefusedDocumentError,
)
from super_node.demo.mongodb import MONGOD
from super_node.ledger.outbox import BanRow, ProjectionBatch
from tests.database.database_support import Model, stored
from tests.support.documents import reward_document


def writer_of(client: Any, name: str, node_id: int = 1, **options: Any) -> LedgerWriter:
    return LedgerWriter(client, name, "test", node_id, chunk_rows=7, **options)


def batches(model: Model, intervals: int) -> list[ProjectionBatch]:
    """One batch per interval, each with the followers as they stood then."""
    made = []
    for _ in range(intervals):
        model.close_interval()
        model.claim("w1", 1)
        batch = model.batch(2)
        assert batch is not None
        made.append(batch)
        model.trim(batch.upto_index)
    return made


def write(writer: LedgerWriter, batch: ProjectionBatch) -> int:
    summaries = [record.interval for record in batch.records]
    new = writer.insert_outcomes(batch.intervals, summaries) + writer.write_rows(batch.rows)
    return new + writer.write_rewards(batch.rewards)


def test_a_batch_is_written_as_it_is(client: Any, name: str) -> None:
    model = Model()
    written = [write(writer_of(client, name), batch) for batch in batches(model, 4)]
    assert stored(client[name]) == model.documents()
    assert written == [11, 11, 11, 11]  # 5 outcomes, 1 claim, 5 followers


def test_a_replay_changes_nothing_and_is_counted_as_nothing(client: Any, name: str) -> None:
    model = Model()
    all_batches = batches(model, 3)
    writer = writer_of(client, name)
    for batch in all_batches:
        write(writer, batch)
    assert [write(writer, batch) for batch in all_batches] == [0, 0, 0]
    assert stored(client[name]) == model.documents()


def test_a_deposed_writer_moves_nothing_backwards(client: Any, name: str) -> None:
    model = Model()
    old, new = batches(model, 2)
    deposed, leader = writer_of(client, name, 1), writer_of(client, name, 2)
    write(leader, old)
    write(leader, new)
    assert leader.write_checkpoint(new.upto_index, 2000, expected=None)
    before = stored(client[name])
    assert write(deposed, old) == 0
    assert not deposed.write_checkpoint(old.upto_index, 1000, expected=None)
    assert stored(client[name]) == before
    found = leader.read_checkpoint()
    assert found is not None
    assert (found.applied_index, found.written_by) == (new.upto_index, 2)


def test_a_stored_outcome_is_never_changed(client: Any, name: str) -> None:
    """Even by a writer that believes otherwise; it is told that the data are foreign."""
    model = Model()
    (batch,) = batches(model, 1)
    writer = writer_of(client, name)
    write(writer, batch)
    other = tuple(msgspec.structs.replace(row, outcome="excused", delta=0) for row in batch.intervals)
    with pytest.raises(ForeignDataError, match=r"outcome 'hit'|outcome 'missed'"):
        writer.insert_outcomes(other)
    assert stored(client[name]) == model.documents()


def test_a_claim_of_another_life_is_foreign(client: Any, name: str) -> None:
    (batch,) = batches(Model(), 1)
    writer = writer_of(client, name)
    write(writer, batch)
    other = msgspec.structs.replace(batch.claims[0], at=1)
    with pytest.raises(ForeignDataError, match=r"claims .*'claim-2'.* is stored with at"):
        writer.write_rows((other,))


def test_a_refused_claim_may_be_accepted_later_under_the_same_id(client: Any, name: str) -> None:
    """Of refused ones the ledger keeps only a follower's last."""
    (batch,) = batches(Model(), 1)
    accepted = msgspec.structs.replace(batch.claims[0], applied_index=9, at=9)
    refused = msgspec.structs.replace(batch.claims[0], accepted=False)
    writer = writer_of(client, name)
    for rows in ((refused,), (accepted,), (refused,), (accepted,)):
        writer.write_rows(rows)
    (document,) = client[name]["claims"].find()
    assert (document["accepted"], document["applied_index"]) == (True, 9)


def test_of_two_versions_from_one_entry_the_later_counts(client: Any, name: str) -> None:
    begun = BanRow("w1", 1000, 9000, "spam", None, 7)
    writer_of(client, name).write_rows((begun, msgspec.structs.replace(begun, ended_by="pardon: sorry")))
    (document,) = client[name]["bans"].find()
    assert document["ended_by"] == "pardon: sorry"


@pytest.mark.parametrize("together", [True, False])
def test_a_refusal_that_was_a_race_with_an_older_writer_is_tried_again(
    client: Any, name: str, together: bool
) -> None:
    """Two upserts of a missing document: the newer can be refused because the older made it just now."""
    model = Model()
    old, new = batches(model, 2)
    writer = writer_of(client, name)
    writer._is_mongod &= together

    class Racing:
        """`rewards`, where the older leader makes the documents just before the first upsert arrives."""

        def __init__(self, collection: Any) -> None:
            self.collection, self.raced = collection, False

        def __getattr__(self, attribute: str) -> Any:
            return getattr(self.collection, attribute)

        def _race(self) -> bool:
            if self.raced:
                return False
            self.raced = True
            self.collection.insert_many([reward_document(row) for row in old.rewards])
            return True

        def insert_many(self, documents: list[Any], ordered: bool) -> Any:
            self._race()
            return self.collection.insert_many(documents, ordered=ordered)

        def bulk_write(self, requests: list[UpdateOne], ordered: bool) -> Any:
            if self._race():
                failures = [
                    {"index": n, "code": 11000, "keyPattern": {"_id": 1}} for n in range(len(requests))
                ]
                raise BulkWriteError({"writeErrors": failures})
            return self.collection.bulk_write(requests, ordered=ordered)

    writer._rewards = Racing(client[name]["rewards"])  # type: ignore[assignment]
    writer.insert_outcomes(new.intervals)
    writer.write_rewards(new.rewards)
    assert stored(client[name])["rewards"] == model.documents()["rewards"]


def test_two_leaders_writing_at_once_leave_the_newest_of_each_follower(server: Any, name: str) -> None:
    model = Model(followers=30)
    many = batches(model, 8)
    failures: list[BaseException] = []

    def lead(order: list[ProjectionBatch], node_id: int) -> None:
        try:
            with new_client(server.uri) as client:
                writer = LedgerWriter(client, name, "test", node_id, chunk_rows=11)
                for batch in order:
                    write(writer, batch)
        except Exception as problem:  # noqa: BLE001  the main thread looks at it
            failures.append(problem)

    threads = [
        threading.Thread(target=lead, args=(order, number))
        for number, order in enumerate([many, many[::-1], many[::2] + many[1::2]], 1)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert failures == []
    with new_client(server.uri) as client:
        assert stored(client[name]) == model.documents()


# --- the checkpoint ---


def test_the_checkpoint_moves_forward_and_may_be_repeated(client: Any, name: str) -> None:
    writer = writer_of(client, name)
    assert writer.read_checkpoint() is None
    assert writer.write_checkpoint(5, 1000, expected=None)
    at_5 = writer.read_checkpoint()
    assert at_5 is not None
    assert (at_5.applied_index, at_5.written_by) == (5, 1)
    assert writer.write_checkpoint(5, 1000, expected=at_5)
    assert writer.write_checkpoint(9, 2000, expected=at_5)
    found = writer.read_checkpoint()
    assert found is not None
    assert found.applied_index == 9


def test_a_checkpoint_known_to_be_ahead_stays_there_and_is_no_surprise(client: Any, name: str) -> None:
    """A leader elected again, whose ~PROJECTED got lost, replays what MongoDB has."""
    writer = writer_of(client, name)
    writer.write_checkpoint(9, 1000, expected=None)
    assert writer.write_checkpoint(5, 2000, expected=writer.read_checkpoint())
    found = writer.read_checkpoint()
    assert found is not None
    assert found.applied_index == 9


@pytest.mark.parametrize("set_back_to", [1, 3, 7, 12])
def test_a_checkpoint_that_was_set_back_is_not_moved_on(client: Any, name: str, set_back_to: int) -> None:
    """Somebody has restored an older dump: what came after it is missing."""
    writer = writer_of(client, name)
    writer.write_checkpoint(5, 1000, expected=None)
    known = writer.read_checkpoint()
    client[name]["projection"].update_one({"_id": "test"}, {"$set": {"applied_index": set_back_to}})
    assert not writer.write_checkpoint(9, 2000, expected=known)
    assert client[name]["projection"].find_one()["applied_index"] == set_back_to


def test_an_answer_that_got_lost_is_no_surprise(client: Any, name: str) -> None:
    """The checkpoint was written, but the writer does not know it."""
    writer = writer_of(client, name)
    for _ in range(2):
        assert writer.write_checkpoint(5, 1000, expected=None, cluster_id="a")
    known = writer.read_checkpoint()
    for _ in range(2):
        assert writer.write_checkpoint(9, 1000, expected=known, cluster_id="a")


def test_of_two_clusters_one_gets_the_database(client: Any, name: str) -> None:
    """Both were restored from it: each wants to go on from the same checkpoint."""
    writer = writer_of(client, name)
    assert writer.write_checkpoint(5, 1000, expected=None, cluster_id="old")
    found = writer.read_checkpoint()
    assert found is not None and found.cluster_id == "old"
    assert writer.write_checkpoint(5, 2000, expected=found, cluster_id="one")
    assert not writer.write_checkpoint(5, 2000, expected=found, cluster_id="other")
    assert not writer.write_checkpoint(7, 2000, expected=found, cluster_id="old")
    assert client[name]["projection"].find_one()["cluster_id"] == "one"


def test_a_checkpoint_without_an_owner_gets_one(client: Any, name: str) -> None:
    """Releases before 0.3.0 wrote none."""
    writer = writer_of(client, name)
    assert writer.write_checkpoint(5, 1000, expected=None)
    client[name]["projection"].update_one({}, {"$unset": {"cluster_id": 1}})
    assert writer.write_checkpoint(9, 1000, expected=writer.read_checkpoint(), cluster_id="a")
    assert client[name]["projection"].find_one()["cluster_id"] == "a"


def test_a_database_with_another_clusters_name_is_foreign(client: Any, name: str) -> None:
    LedgerWriter(client, name, "demo", 1).write_checkpoint(5, 1000, expected=None)
    with pytest.raises(ForeignDataError, match="belongs to the cluster 'demo'"):
        writer_of(client, name).read_checkpoint()


# --- written anew ---


def test_what_is_missing_or_older_is_written_anew_and_nothing_else(client: Any, name: str) -> None:
    model = Model(followers=20)
    old, new = batches(model, 2)
    writer = writer_of(client, name)
    write(writer, old)
    claims = (*old.claims, *new.claims)
    assert writer.rewrite(new.rewards, claims) == 20 + 20 + 1  # followers, their days, the second claim
    expected = model.documents()
    assert {kind: stored(client[name])[kind] for kind in ("rewards", "days", "claims")} == {
        kind: expected[kind] for kind in ("rewards", "days", "claims")
    }
    assert writer.rewrite(new.rewards, claims) == 0
    assert writer.rewrite(old.rewards, old.claims) == 0, "nothing goes back"
    client[name]["claims"].delete_one({"_id": {"node": "w1", "claim": claims[0].id}})
    assert writer.rewrite((), claims) == 1


def test_a_document_that_somebody_has_spoilt_is_written_anew(client: Any, name: str) -> None:
    (batch,) = batches(Model(), 1)
    writer = writer_of(client, name)
    write(writer, batch)
    client[name]["rewards"].update_one({"_id": "w0"}, {"$unset": {"applied_index": 1}})
    client[name]["rewards"].update_one({"_id": "w1"}, {"$set": {"applied_index": "2"}})
    assert writer.rewrite(batch.rewards, batch.rows) == 2
    assert writer.rewrite(batch.rewards, batch.rows) == 0


def test_a_checkpoint_waits_for_the_journal_of_a_server_that_stands_alone(server: Any, name: str) -> None:
    """Which answers w=majority before. A replica set's majority has the write in its journals."""
    concerns = []

    class Writes(monitoring.CommandListener):
        def started(self, event: Any) -> None:
            if event.command_name == "update":
                concerns.append((event.command["writeConcern"]["w"], event.command["writeConcern"]["j"]))

        def succeeded(self, event: Any) -> None: ...

        def failed(self, event: Any) -> None: ...

    with new_client(server.uri, event_listeners=[Writes()]) as client:
        writer = writer_of(client, name)
        writer.write_checkpoint(9, 1000, expected=writer.read_checkpoint())
    assert concerns == [(1 if server.program == MONGOD else "majority", True)]


def test_it_reads_from_the_primary_whatever_the_uri_says(server: Any, name: str) -> None:
    """A secondary that lags behind would look like a database that was set back."""
    reads = []

    class Reads(monitoring.CommandListener):
        def started(self, event: Any) -> None:
            if event.command_name == "find":
                reads.append((event.command.get("readConcern"), event.command.get("$readPreference")))

        def succeeded(self, event: Any) -> None: ...

        def failed(self, event: Any) -> None: ...

    uri = f"{server.uri}{'&' if '?' in server.uri else '?'}readPreference=secondary&readConcernLevel=majority"
    with new_client(uri, event_listeners=[Reads()]) as client:
        writer_of(client, name).read_checkpoint()
    assert reads
    assert {str(level) for level, _ in reads} == {"{'level': 'local'}"}
    assert all(preference in (None, {"mode": "primaryPreferred"}) for _, preference in reads), reads


@pytest.mark.parametrize("expected", [None, Checkpoint(3, 1, None)])
def test_a_checkpoint_that_another_leader_moved_on_is_reported(
    client: Any, name: str, expected: Checkpoint | None
) -> None:
    writer_of(client, name, 2).write_checkpoint(9, 1000, expected=None)
    assert not writer_of(client, name, 1).write_checkpoint(5, 2000, expected=expected)


def test_a_checkpoint_that_vanished_is_not_made_anew(client: Any, name: str) -> None:
    writer = writer_of(client, name)
    assert not writer.write_checkpoint(5, 1000, expected=Checkpoint(3, 1, None))
    assert writer.read_checkpoint() is None


@pytest.mark.parametrize("value", [None, "12", 1.5, {}])
def test_a_document_that_is_no_checkpoint_is_refused(client: Any, name: str, value: object) -> None:
    client[name]["projection"].insert_one({"_id": "test", "applied_index": value})
    with pytest.raises(RefusedDocumentError, match="is not a checkpoint"):
        writer_of(client, name).read_checkpoint()


# --- refusals ---


def test_a_unique_index_that_somebody_added_is_no_benign_duplicate(client: Any, name: str) -> None:
    client[name]["intervals"].create_index("outcome", unique=True)
    (batch,) = batches(Model(), 1)
    with pytest.raises(RefusedDocumentError, match=r"intervals .*code 11000"):
        LedgerWriter(client, name, "test", 1).insert_outcomes(batch.intervals)


@pytest.mark.parametrize("change", [{"balance": 2**63}, {"address": "\ud800"}, {"address": "x" * (17 << 20)}])
def test_what_cannot_be_encoded_names_its_collection(client: Any, name: str, change: dict[str, Any]) -> None:
    (batch,) = batches(Model(followers=2), 1)
    row = msgspec.structs.replace(batch.rewards[0], **change)
    with pytest.raises(RefusedDocumentError, match="rewards"):
        LedgerWriter(client, name, "test", 1).write_rewards([row])


def test_it_stops_between_chunks_when_told(client: Any, name: str) -> None:
    (batch,) = batches(Model(followers=20), 1)
    asked = iter([True, False])
    writer = writer_of(client, name, keep_going=lambda: next(asked))
    with pytest.raises(InterruptedWriteError):
        write(writer, batch)
    assert client[name]["intervals"].count_documents({}) == 7
