"""The writes of one leader: each outcome once, nothing moved backwards, however often a batch is replayed.

Three rules make a replay, a reordering or a deposed leader harmless:

- an outcome (`intervals`, `summary`) is inserted and never changed; finding it there already is success;
- every other document is replaced only by one of a higher applied_index (the fence);
- the checkpoint moves only forward, only from where it was expected, and only after everything that it
  vouches for was acknowledged.

One database holds one ledger. Whose it is stands in the checkpoint; before 0.3.0 it did not, so outcomes that
are there already are compared, by sample, with the ledger's: one of the same interval and follower that
differs comes from another life of a cluster with this name (ForeignDataError).

Only the projector thread uses a LedgerWriter.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from functools import cached_property
from itertools import groupby, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec
from bson import Int64
from bson.errors import BSONError

from super_node.database import driver
from super_node.database.documents import (
    FORMAT,
    Document,
    checkpoint_document,
    ensure_indexes,
    pause_document,
    paused_day_document,
    plain,
    retention_days,
    row_document,
    summary_document,
)
from super_node.database.faults import DUPLICATE_KEY
from super_node.database.turn_documents import SimilarDocuments, follower_documents, interval_documents
from super_node.ledger.enrollment.audit import erased_value
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.lineage import StoredHistory
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.tally import FiguresRow
from super_node.ledger.outbox import IntervalRow, OutageRow, Pause, Row

if TYPE_CHECKING:
    from pymongo.collection import Collection

_Row = TypeVar("_Row")
_IGNORED_TTL = "ignored_ttl_days"  # a field of the checkpoint
STATEMENT_ROWS = 125  # documents in one update statement, each of which scans the statement's list
# After the other collections, so a restore finds all shares of a closed period, all pages of a payout, and
# the payout of each transaction.
_WRITTEN_LAST = {"shares": 1, "periods": 2, "payments": 3, "payouts": 4, "journal": 5}


class RefusedDocumentError(Exception):
    """MongoDB does not take a document, for the reason that its error code gives, or BSON cannot hold it."""

    def __init__(self, message: str, code: int | None = None) -> None:
        super().__init__(message if code is None else f"{message} (code {code})")
        self.code = code


class ForeignDataError(Exception):
    """The database holds the ledger of another cluster, or of an earlier life of this one."""


class NewerFormatError(Exception):
    """A newer release has written the documents in a format that this one does not know."""


class InterruptedWriteError(Exception):
    """`keep_going` said no between two chunks."""


class Checkpoint(msgspec.Struct, frozen=True):
    """The document of `projection`, as found."""

    applied_index: int
    written_by: int | None
    at: datetime | None
    cluster_id: str = ""  # "": a release before 0.3.0 has written it
    look_again: bool = False  # MongoDB was set back, and may lack something that was written anew
    projected_index: int = 0  # of the writer's ledger; 0 before 0.13.0

    @classmethod
    def of(cls, document: Document) -> Checkpoint:
        """Return the checkpoint in a document. Raises RefusedDocumentError if the document is none."""
        applied_index = document.get("applied_index")
        if not isinstance(applied_index, int):
            raise RefusedDocumentError(
                f"the document {document['_id']!r} in collection `projection` is not a checkpoint: "
                f"its applied_index is {applied_index!r}; delete that document"
            )
        projected_index = document.get("projected_index")
        return cls(
            applied_index=applied_index,
            written_by=document.get("written_by"),
            at=document.get("at"),
            cluster_id=document.get("cluster_id") or "",
            look_again=bool(document.get("look_again")),
            projected_index=projected_index if isinstance(projected_index, int) else 0,
        )

    def history(self, *, differs: bool = False) -> StoredHistory:
        """Return what the ledger compares with its own state."""
        written_at = plain(self.at) if isinstance(self.at, datetime) else 0
        return StoredHistory(int(self.applied_index), int(self.projected_index), written_at, differs)


class LedgerWriter:
    """Writes rows to one database. Every method raises PyMongoError when MongoDB is away.

    chunk_rows: documents in one request; keep_going is asked before each.
    """

    def __init__(
        self,
        client: driver.MongoClient[Document],
        database_name: str,
        cluster_name: str,
        node_id: int,
        *,
        chunk_rows: int = 1000,
        keep_going: Callable[[], bool] = lambda: True,
    ) -> None:
        self._client = client
        # A secondary may be behind, and so may what a majority is known to have, just after an election: both
        # would look like a database that was set back.
        self._database = client.get_database(
            database_name,
            read_preference=driver.ReadPreference.PRIMARY,
            read_concern=driver.read_concern.ReadConcern("local"),
        )
        self._rewards = self._database["rewards"]
        self._intervals = self._database["intervals"]
        self._summary = self._database["summary"]
        self._projection = self._database["projection"]
        self._cluster_name = cluster_name
        self._node_id = node_id
        self._chunk_rows = chunk_rows
        self._keep_going = keep_going

    def ensure_indexes(self, intervals_ttl_days: int, *, is_inherited: bool = False) -> None:
        """Create or correct the indexes of `intervals` and `summary`.

        is_inherited: a restored cluster is taking the database over. If its config.yaml would shorten the
        retention, the checkpoint notes that value, and the retention stays until the key is changed."""
        existing_days = retention_days(self._database)
        checkpoint = {"_id": self._cluster_name}
        if is_inherited and intervals_ttl_days < existing_days:
            self._projection.update_one(checkpoint, {"$set": {_IGNORED_TTL: intervals_ttl_days}})

        ignored_days = (self._projection.find_one(checkpoint) or {}).get(_IGNORED_TTL)
        if ignored_days == intervals_ttl_days:
            ensure_indexes(self._database, max(intervals_ttl_days, existing_days))
            return
        ensure_indexes(self._database, intervals_ttl_days)
        if ignored_days is not None:
            self._projection.update_one(checkpoint, {"$unset": {_IGNORED_TTL: ""}})

    def read_checkpoint(self) -> Checkpoint | None:
        """How far the projection got; None when nothing was ever written (or all of it is gone).

        Raises RefusedDocumentError when the document is there but is not a checkpoint, NewerFormatError, and
        ForeignDataError if there is only that of a cluster with another name.
        """
        found = self._projection.find_one({"_id": self._cluster_name})
        if found is None:
            other = self._projection.find_one({"_id": {"$ne": self._cluster_name}})
            if other is not None:
                raise ForeignDataError(f"it belongs to the cluster {other['_id']!r}")
            return None
        checkpoint = Checkpoint.of(found)
        written_in = found.get("format", 1)
        if written_in not in range(1, FORMAT + 1):
            raise NewerFormatError(f"its documents have format {written_in}, this release writes {FORMAT}")
        return checkpoint

    def has_reward_beyond(self, applied_index: int) -> bool:
        """Whether a `rewards` document is newer than that log index."""
        return self._rewards.find_one({"applied_index": {"$gt": applied_index}}) is not None

    def compare_replay(
        self, summaries: Sequence[ClosedInterval], rows: Sequence[Row | Terms], since: int
    ) -> None:
        """Raise ForeignDataError if MongoDB has another interval or transaction under one of these numbers.

        since: the projected index. A restore can leave abandoned transactions from before that entry."""
        for document in map(summary_document, _sample(summaries)):
            self._compare(self._summary, {"_id": document["_id"]}, document, ("closed_at",))

        transactions = [row for row in rows if isinstance(row, Transaction)]
        for name, document in map(row_document, _sample(transactions)):
            query = {"_id": document["_id"], "applied_index": {"$gt": since}}
            self._compare(self._database[name], query, document, ("at",))

    def insert_outcomes(
        self, intervals: Sequence[IntervalRow], summaries: Sequence[ClosedInterval] = ()
    ) -> int:
        """Insert what is not there yet. Returns how many outcomes were new.

        Raises RefusedDocumentError; ForeignDataError when what is there already says something else.
        """
        new = 0
        for some_intervals in self._chunks(intervals):
            with _encoding(self._intervals.name):
                documents = interval_documents(some_intervals)
                known = self._insert(self._intervals, documents)
            new += len(documents) - len(known)
            for document in _sample(known):
                # Found through the index (node, interval); an _id of two keys has no fast way everywhere.
                query = {"node": document["node"], "interval": document["interval"]}
                self._compare(self._intervals, query, document, ("opened_at", "outcome", "applied_index"))
        for some_summaries in self._chunks(summaries):
            with _encoding(self._summary.name):
                self._insert(self._summary, [summary_document(closed) for closed in some_summaries])
        return new

    def write_rows(self, rows: Sequence[Row | Terms]) -> int:
        """Bring claims and all other rows up to date, behind the fence. Returns how many changed.

        Raises ForeignDataError when a claim that was accepted is there already and says something else: only
        a refused one may be made anew under its id.
        """
        changed = 0
        # One entry of the log may bring several versions of a document, which the fence cannot tell apart.
        newest = {(name, repr(document["_id"])): document for name, document in map(row_document, rows)}
        named_documents = sorted(((name, each) for (name, _), each in newest.items()), key=_write_order)
        for some in self._chunks(named_documents):
            for name, named in groupby(some, itemgetter(0)):
                collection, documents = self._database[name], [document for _, document in named]
                count, refused = self._replace(collection, documents)
                changed += count
                for document in _sample([each for each in refused if each.get("accepted")]):
                    self._compare(collection, {"_id": document["_id"]}, document, ("at", "applied_index"))
        self._erase_audit(rows)
        return changed

    def _erase_audit(self, rows: Sequence[Row | Terms]) -> None:
        """Clear the audit entries of the erased owners among the rows, also those that the ledger has
        dropped. The entries keep their applied_index, so the fence stops a replay of their former values."""
        erased = {
            each.id: each.erased_index for each in rows if isinstance(each, Owner) and each.erased_index
        }
        if not erased:
            return
        audit, of_owners = self._database["audit"], {"owner": {"$in": [*erased]}}
        services = {each["_id"]: each["owner"] for each in self._database["terms"].find(of_owners)}
        updates = []
        for entry in audit.find({"$or": [of_owners, {"owner": None, "follower": {"$in": [*services]}}]}):
            values = {
                it: erased_value(entry["action"], entry["follower"], entry[it]) for it in ("old", "new")
            }
            is_earlier = entry["applied_index"] <= erased[entry["owner"] or services[entry["follower"]]]
            if is_earlier and entry | values != entry:
                updates.append(driver.UpdateOne({"_id": entry["_id"]}, {"$set": values}))
        for some in self._chunks(updates):
            audit.bulk_write(list(some), ordered=False)

    def write_rewards(self, followers: Sequence[Follower]) -> int:
        """Bring followers and their days up to date, behind the fence. Returns how many followers changed."""
        changed = 0
        for some in self._similar_chunks(followers):
            with _encoding(self._rewards.name):
                rewards, days = follower_documents(some)
                oldest = min([each.applied_index for each in some])
                changed += self._replace_together(self._rewards, rewards, oldest)
                self._replace_together(self._database["days"], days, oldest)
        return changed

    def write_anew(self, followers: Sequence[Follower], rows: Sequence[Row | Terms]) -> int:
        """Have MongoDB hold these, of which it may have any, all or none. Returns how many it lacked."""
        lacked = 0
        for some in self._similar_chunks(followers):
            with _encoding(self._rewards.name):
                rewards, days = follower_documents(some)
                lacked += self._complete(self._rewards, rewards.whole())
            lacked += self._complete(self._database["days"], days.whole())
        return lacked + self._complete_rows(followers, rows)

    def write_pauses(self, pauses: Sequence[Pause], followers: Sequence[Follower]) -> None:
        """Write the pauses, and these followers' history from them, which no queued row will bring."""
        self._complete(self._database["pauses"], [pause_document(each) for each in pauses])
        self._complete_rows(followers, ())
        days = (document for each in followers if each.daily for document in _paused_days(each, pauses))
        while documents := list(islice(days, self._chunk_rows)):
            if not self._keep_going():
                raise InterruptedWriteError
            self._complete(self._database["paused_days"], documents)

    def _complete_rows(self, followers: Sequence[Follower], rows: Sequence[Row | Terms]) -> int:
        """Write what MongoDB lacks of these rows, and of the followers' outages and shares."""
        lacked = 0
        outages = [row for each in followers for row in OutageRow.kept(each)]
        shares = [row for each in followers for row in FiguresRow.kept(each)]
        for some_rows in self._chunks([*rows, *outages, *shares]):
            for name, named in groupby(map(row_document, some_rows), itemgetter(0)):
                lacked += self._complete(self._database[name], [document for _, document in named])
        self._erase_audit(rows)
        return lacked

    def write_checkpoint(
        self,
        applied_index: int,
        at_ms: int,
        *,
        expected: Checkpoint | None,
        cluster_id: str = "",
        look_again: bool = False,
        projected_index: int = 0,
    ) -> bool:
        """Vouch for everything up to applied_index. False: the stored one is not what was expected.

        expected: what is known to be stored; None: nothing. Another one means that the database was wiped or
        set back meanwhile, or that somebody else writes there: neither may be papered over. cluster_id:
        whose database it is from now on. look_again, projected_index: see Checkpoint.
        """
        if expected is not None:  # a leader elected again repeats what MongoDB has
            applied_index = max(applied_index, expected.applied_index)
        document = checkpoint_document(
            *(self._cluster_name, applied_index, self._node_id, at_ms, cluster_id),
            look_again=look_again,
            projected_index=projected_index,
        )
        # The new one may be there already: written by an attempt whose answer got lost.
        indexes = {applied_index, applied_index if expected is None else expected.applied_index}
        owners = {cluster_id or None, None if expected is None else expected.cluster_id or None}
        query = {
            "_id": self._cluster_name,
            "applied_index": {"$in": sorted(indexes)},
            "cluster_id": {"$in": list(owners)},  # None: or there is no such field
        }
        with _encoding(self._projection.name):
            try:
                result = self._journaled_projection().update_one(
                    query, {"$set": _fields(document)}, upsert=expected is None
                )
            except driver.errors.DuplicateKeyError:
                return False
        return bool(result.matched_count) or result.upserted_id is not None

    def announce_rewrite(self, applied_index: int) -> None:
        """Let a restore know that documents are missing until the checkpoint reaches this index."""
        behind = {"_id": self._cluster_name, "applied_index": {"$lt": applied_index}}
        self._journaled_projection().update_one(behind, {"$set": {"rewrite_index": Int64(applied_index)}})

    def _journaled_projection(self) -> Collection[Document]:
        """A mongod that stands alone answers w=majority before the write is in its journal, w=1 afterwards.
        The journal is in order: a checkpoint that is in it comes after all that it vouches for."""
        concern = self._projection.write_concern.document if self._has_server("Standalone") else {}
        if concern.get("w") == "majority":
            return self._projection.with_options(write_concern=driver.WriteConcern(**{**concern, "w": 1}))
        return self._projection

    @cached_property
    def _is_mongod(self) -> bool:
        """Whether one statement may update many documents. A sharded cluster may skip some of them
        (SERVER-20361), and a compatible server, such as the demo's, may take quadratic time."""
        engines = self._client.server_info().get("storageEngines", ())
        return "wiredTiger" in engines and not self._has_server("Mongos")

    def _has_server(self, kind: str) -> bool:
        servers = self._client.topology_description.server_descriptions().values()
        return any(each.server_type_name == kind for each in servers)

    # --- one chunk ---

    def _chunks(self, rows: Sequence[_Row]) -> Iterator[Sequence[_Row]]:
        for start in range(0, len(rows), self._chunk_rows):
            if not self._keep_going():
                raise InterruptedWriteError
            yield rows[start : start + self._chunk_rows]

    def _similar_chunks(self, followers: Sequence[Follower]) -> Iterator[Sequence[Follower]]:
        yield from self._chunks([each for each in followers if each.timesheet])
        yield from self._chunks([each for each in followers if not each.timesheet])

    def _replace_together(
        self, collection: Collection[Document], documents: SimilarDocuments, oldest: int
    ) -> int:
        """Do what _replace does, with few statements if all documents exist: MongoDB takes longer to plan a
        statement than to change a document. oldest: their lowest applied_index. Returns how many changed."""
        if not self._is_mongod:
            return self._replace(collection, documents.whole())[0]
        ids, node = documents.ids, "$_id" if collection is self._rewards else "$_id.node"
        updates = [
            _update_many(documents, slice(first, first + STATEMENT_ROWS), node, oldest)
            for first in range(0, len(ids), STATEMENT_ROWS)
        ]
        try:
            changed = collection.bulk_write(updates, ordered=False).matched_count
        except driver.errors.PyMongoError as problem:
            if problem.timeout:
                raise
            # pymongo retries only updates of single documents, and only their errors name the document.
            return self._replace(collection, documents.whole())[0]
        return changed if changed == len(ids) else changed + self._complete(collection, documents.whole())

    def _complete(self, collection: Collection[Document], documents: list[Document]) -> int:
        """Write those of the documents that are missing or older; returns how many. Looking first is faster
        than _replace by far: usually most are there, or none."""
        wanted = {_key(each): each for each in documents}
        found = collection.find({"_id": {"$in": [each["_id"] for each in documents]}}, {"applied_index": 1})
        stored = {_key(each): each.get("applied_index") for each in found}
        missing = [each for key, each in wanted.items() if key not in stored]
        older = [
            wanted[key]
            for key, index in stored.items()
            if not isinstance(index, int) or index < wanted[key]["applied_index"]
        ]
        count = len(missing) + len(older)
        if missing:
            older += self._insert(collection, missing)  # those that somebody else has made just now
        if older:
            self._replace(collection, older)
        return count

    def _insert(self, collection: Collection[Document], documents: list[Document]) -> list[Document]:
        """Insert each document; returns those whose _id was there already."""
        try:
            collection.insert_many(documents, ordered=False)
        except driver.errors.BulkWriteError as problem:
            return _already_there(collection.name, documents, problem)
        return []

    def _replace(
        self, collection: Collection[Document], documents: list[Document]
    ) -> tuple[int, list[Document]]:
        """Make documents or replace older ones; returns how many, and those that were there already, as
        new or newer, or from a race."""
        with _encoding(collection.name):
            refused = self._update(collection, documents, upsert=True)[1]
            # A refusal means that the document exists – but it may have been made by an older leader at the
            # very same moment. Without upsert the fence decides, and no error is possible.
            newer = self._update(collection, refused, upsert=False)[0] if refused else 0
        return len(documents) - len(refused) + newer, refused

    def _update(
        self, collection: Collection[Document], documents: list[Document], upsert: bool
    ) -> tuple[int, list[Document]]:
        """How many documents there were to replace, and those that could not be made."""
        updates = [
            driver.UpdateOne(_fence(document), {"$set": _fields(document)}, upsert=upsert)
            for document in documents
        ]
        try:
            return collection.bulk_write(updates, ordered=False).matched_count, []
        except driver.errors.BulkWriteError as problem:
            refused = _already_there(collection.name, documents, problem)
            if not upsert:
                raise
            return 0, refused

    def _compare(
        self, collection: Collection[Document], query: Document, ours: Document, fields: tuple[str, ...]
    ) -> None:
        stored = collection.find_one(query)
        # None: the TTL (or a person) took it away since the insert was refused.
        differing = [] if stored is None else [name for name in fields if stored.get(name) != ours[name]]
        if stored is not None and differing:
            name = differing[-1]
            raise ForeignDataError(
                f"{collection.name} {ours['_id']!r} is stored with {name} {stored.get(name)!r}, "
                f"this cluster's ledger has {ours[name]!r}"
            )


def _paused_days(follower: Follower, pauses: Sequence[Pause]) -> Iterator[Document]:
    for start, day in DailyTotals.decode(follower.daily).closed_by_day().items():
        if any(each.begins_at < start + DAY_MS and start <= (each.until or start) for each in pauses):
            yield paused_day_document(follower.id, start, day, follower.applied_index)


def _key(document: Document) -> object:
    key = document["_id"]
    return tuple(key.values()) if isinstance(key, dict) else key


def _fence(document: Document) -> Document:
    # With `node`, by which a collection may be sharded. A payout has none.
    keys: Document = {name: document[name] for name in ("_id", "node") if name in document}
    # "Not $gte" takes a document, too, in which somebody has spoilt the index.
    return {**keys, "applied_index": {"$not": {"$gte": document["applied_index"]}}}


def _update_many(documents: SimilarDocuments, part: slice, node_path: str, oldest: int) -> driver.UpdateMany:
    place = {"$indexOfArray": [{"$literal": documents.nodes[part]}, node_path]}
    own = {"$arrayElemAt": [{"$literal": documents.own[part]}, place]}
    return driver.UpdateMany(
        _fence({"_id": {"$in": documents.ids[part]}, "applied_index": oldest}),
        [{"$replaceWith": {"$mergeObjects": ["$$ROOT", {"$literal": documents.shared}, own]}}],
    )


def _fields(document: Document) -> Document:
    return {name: value for name, value in document.items() if name != "_id"}


def _sample(rows: Sequence[_Row]) -> Sequence[_Row]:
    """First, middle and last: in another life all outcomes differ, so a few show it."""
    if len(rows) <= 3:
        return rows
    return [rows[0], rows[len(rows) // 2], rows[-1]]


def _already_there(
    collection: str, documents: list[Document], problem: driver.errors.BulkWriteError
) -> list[Document]:
    """The documents that were refused because their _id exists; raises for every other kind of refusal."""
    details: dict[str, Any] = dict(problem.details or {})
    for failure in details.get("writeErrors", ()):
        # A unique index that somebody added also answers 11000, and that outcome would be lost.
        by_id = failure.get("keyPattern", {"_id": 1}) == {"_id": 1}
        if failure.get("code") != DUPLICATE_KEY or not by_id:
            message = f"{collection} {documents[failure['index']]['_id']!r}: {failure.get('errmsg')}"
            raise RefusedDocumentError(message, failure.get("code")) from problem
    for failure in details.get("writeConcernErrors", ()):
        raise RefusedDocumentError(f"{collection}: {failure.get('errmsg')}", failure.get("code")) from problem
    return [documents[failure["index"]] for failure in details.get("writeErrors", ())]


@contextmanager
def _encoding(collection: str) -> Iterator[None]:
    """Documents that cannot be encoded, and single writes that the server refuses, as one typed error."""
    try:
        yield
    except (BSONError, OverflowError, UnicodeError) as problem:
        raise RefusedDocumentError(f"a document of {collection} cannot be encoded: {problem}") from problem
    except driver.errors.WriteError as problem:
        raise RefusedDocumentError(f"{collection}: {problem}", problem.code) from problem


def _write_order(named: tuple[str, Document]) -> tuple[int, str]:
    return _WRITTEN_LAST.get(named[0], 0), named[0]
