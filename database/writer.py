"""Writes the ledger's rows to MongoDB idempotently: a batch may be written any number of times.

The ledger is the part of the replicated state that has the scored services, which are called *followers*. A
*row* is a record of the ledger that becomes one document. A document's `applied_index` is the Raft log entry
that produced this version of the document. docs/reference/mongodb.md describes the collections.

Three rules make it harmless if a batch is repeated, arrives out of order, or comes from a deposed leader:

- An *outcome* is a follower's result in one scoring interval. Outcomes (`intervals`) and each interval's
  totals (`summary`) are inserted and never changed. A document that already exists counts as written.
- Every other document is replaced only by a document with a higher `applied_index`. This condition is called
  the *fence*.
- The checkpoint records up to which log index MongoDB is complete. It only moves forward, by
  compare-and-set, after MongoDB has acknowledged everything up to that index.

One database holds one ledger, and the checkpoint has the id of the ledger's cluster. Releases before 0.3.0
stored no id, so the checkpoint cannot always reveal an earlier cluster that had the same name. Therefore, if
outcomes already exist, a sample of them is compared with the ledger's. A difference raises ForeignDataError.

Only the projector thread (database/projector.py) uses a LedgerWriter.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from functools import cached_property
from itertools import chain, groupby, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any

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

_IGNORED_TTL = "ignored_ttl_days"  # a field of the checkpoint
# The maximum number of documents in one statement of _update_many. For each document, MongoDB scans a list of
# that many followers, so a statement's cost grows with the square of this number.
STATEMENT_ROWS = 125
# write_rows writes these collections after all others, in this order. The command `restore` reads them back,
# and must not find a document without those that it depends on, even if the writer has crashed in between:
# - a closed pay period (`periods`) needs each follower's figures for that period (`shares`);
# - a payout, which pays for a period (`payouts`), needs the pages that list its amounts (`payments`);
# - an accounting transaction (`journal`) needs its payout.
_WRITTEN_LAST = {"shares": 1, "periods": 2, "payments": 3, "payouts": 4, "journal": 5}


class RefusedDocumentError(Exception):
    """MongoDB has rejected a document, or the document cannot be encoded as BSON."""

    def __init__(self, message: str, code: int | None = None) -> None:
        super().__init__(message if code is None else f"{message} (code {code})")
        self.code = code  # MongoDB's error code, if any


class ForeignDataError(Exception):
    """The database holds the ledger of another cluster, or a history that this cluster's log lacks."""


class NewerFormatError(Exception):
    """A newer release has written the documents in a format that this release does not know."""


class InterruptedWriteError(Exception):
    """A write was abandoned between two chunks, because `keep_going` returned False."""


class Checkpoint(msgspec.Struct, frozen=True):
    """The document of the collection `projection`, which records how far MongoDB is complete."""

    applied_index: int  # MongoDB has every change up to this log index
    written_by: int | None  # the id of the node that wrote the checkpoint
    at: datetime | None
    cluster_id: str = ""  # the cluster's random id; empty if a release before 0.3.0 wrote the checkpoint
    # Whether the leader still has to compare all rows with MongoDB again, after it found data missing. See
    # RECHECK_DELAYS_S in database/projector.py.
    look_again: bool = False
    # The index up to which the Raft log had recorded MongoDB as complete when this checkpoint was written. It
    # is usually the previous checkpoint's `applied_index`. Releases before 0.13.0 wrote none, which gives 0.
    projected_index: int = 0

    @classmethod
    def of(cls, document: Document) -> Checkpoint:
        """Parse a document of `projection`. Raises RefusedDocumentError if it is not a checkpoint."""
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

    def belongs_to(self, cluster_id: str) -> bool:
        """Return whether the checkpoint has this cluster's id, or is too old to have any id."""
        return self.cluster_id in ("", cluster_id)

    def history(self, *, differs: bool = False) -> StoredHistory:
        """Return the checkpoint in the form that the ledger compares with its own state.

        `differs` means that a stored document is known to contradict the ledger."""
        written_at = plain(self.at) if isinstance(self.at, datetime) else 0
        return StoredHistory(int(self.applied_index), int(self.projected_index), written_at, differs)


class LedgerWriter:
    """Writes rows to one database. Every method raises PyMongoError if MongoDB is unreachable.

    One request has at most `chunk_rows` documents. `keep_going` is called before each request, and can
    interrupt the write by returning False.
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
        # A secondary may lag, and so may a majority read just after an election in MongoDB. Either would look
        # like a database that was restored to an older state.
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
        self.chunk_rows = chunk_rows
        self._keep_going = keep_going

    def ensure_indexes(self, intervals_ttl_days: int, *, is_inherited: bool = False) -> None:
        """Create the missing indexes, and set how long outcomes are kept.

        `is_inherited` means that a cluster restored from a backup is taking over the database. Its setting
        must not delete history by accident. If the database keeps outcomes for 365 days, and the setting is
        30, the 365 days stay. The checkpoint records the 30 as ignored, until the setting is changed."""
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
        """Return the checkpoint, or None if nothing was ever written or the database was wiped.

        Raises RefusedDocumentError if the document is not a checkpoint, NewerFormatError if its format is
        unknown, and ForeignDataError if only a cluster with another name has a checkpoint.
        """
        document = self._projection.find_one({"_id": self._cluster_name})
        if document is None:
            other = self._projection.find_one({"_id": {"$ne": self._cluster_name}})
            if other is not None:
                raise ForeignDataError(f"it belongs to the cluster {other['_id']!r}")
            return None

        checkpoint = Checkpoint.of(document)
        version = document.get("format", 1)
        if version not in range(1, FORMAT + 1):
            raise NewerFormatError(f"its documents have format {version}, this release writes {FORMAT}")
        return checkpoint

    def has_reward_beyond(self, applied_index: int) -> bool:
        """Return whether any document of `rewards` is newer than this log index."""
        return self._rewards.find_one({"applied_index": {"$gt": applied_index}}) is not None

    def compare_replay(
        self, summaries: Sequence[ClosedInterval], rows: Sequence[Row | Terms], since: int
    ) -> None:
        """Raise ForeignDataError if MongoDB has a different interval or transaction with the same number.

        Call this before writing a batch that MongoDB should already have. Only a sample of the intervals'
        totals and of the accounting transactions is compared.

        `since` is the log index up to which the ledger has recorded MongoDB as complete. A stored transaction
        from that index or earlier is ignored. If this cluster was restored from a backup, it may have
        abandoned that transaction, and may now be using the same number again."""
        for document in map(summary_document, _sample(summaries)):
            self._compare(self._summary, {"_id": document["_id"]}, document, ("closed_at",))

        transactions = [row for row in rows if isinstance(row, Transaction)]
        for name, document in map(row_document, _sample(transactions)):
            query = {"_id": document["_id"], "applied_index": {"$gt": since}}
            self._compare(self._database[name], query, document, ("at",))

    def insert_outcomes(
        self, intervals: Sequence[IntervalRow], summaries: Sequence[ClosedInterval] = ()
    ) -> int:
        """Insert the outcomes and summaries that do not exist yet. Return how many outcomes were new.

        Raises RefusedDocumentError. Raises ForeignDataError if an existing outcome differs.
        """
        new_count = 0
        for chunk in self._chunks(intervals):
            with _refusals(self._intervals.name):
                documents = interval_documents(chunk)
                existing = self._insert(self._intervals, documents)
            new_count += len(documents) - len(existing)
            for document in _sample(existing):
                # Use the index on (node, interval). Not every server can quickly find an _id of two fields.
                query = {"node": document["node"], "interval": document["interval"]}
                self._compare(self._intervals, query, document, ("opened_at", "outcome", "applied_index"))

        for summary_chunk in self._chunks(summaries):
            with _refusals(self._summary.name):
                self._insert(self._summary, [summary_document(closed) for closed in summary_chunk])
        return new_count

    def write_rows(self, rows: Sequence[Row | Terms]) -> int:
        """Write rows other than outcomes and followers, subject to the fence. Return how many changed.

        A claim is a request to pay out a follower's points. Raises ForeignDataError if an accepted claim is
        already stored with different content, because the ledger never changes an accepted claim.
        """
        # One log entry can produce several versions of a document, all with the same applied_index. The fence
        # would keep the first of them, so only the last is written.
        newest = {(name, repr(document["_id"])): document for name, document in map(row_document, rows)}
        named_documents = [(name, document) for (name, _), document in newest.items()]
        named_documents.sort(key=_write_order)

        changed = 0
        for chunk in self._chunks(named_documents):
            for name, group in groupby(chunk, itemgetter(0)):
                collection = self._database[name]
                count, existing = self._replace(collection, [document for _, document in group])
                changed += count
                accepted_claims = [document for document in existing if document.get("accepted")]
                for claim in _sample(accepted_claims):
                    self._compare(collection, {"_id": claim["_id"]}, claim, ("at", "applied_index"))

        self._erase_audit(rows)
        return changed

    def _erase_audit(self, rows: Sequence[Row | Terms]) -> None:
        """Remove the personal data of the erased owners among the rows from `audit`.

        An *owner* is the person who is paid for a follower, and can have their personal data erased. `audit`
        has the old and the new value of each administrative change, including changes that the ledger has
        dropped. An entry keeps its applied_index, so the fence prevents a repeated batch from restoring the
        data."""
        erased_indexes = {}  # the log index at which each owner was erased
        for row in rows:
            if isinstance(row, Owner) and row.erased_index:
                erased_indexes[row.id] = row.erased_index
        if not erased_indexes:
            return

        audit = self._database["audit"]
        of_owners = {"owner": {"$in": [*erased_indexes]}}
        # An entry without an owner belongs to its follower's owner. `terms` has each follower's settings.
        service_owners = {terms["_id"]: terms["owner"] for terms in self._database["terms"].find(of_owners)}
        of_services = {"owner": None, "follower": {"$in": [*service_owners]}}

        updates = []
        for entry in audit.find({"$or": [of_owners, of_services]}):
            values = {
                field: erased_value(entry["action"], entry["follower"], entry[field])
                for field in ("old", "new")
            }
            owner = entry["owner"] or service_owners[entry["follower"]]
            is_before_erasure = entry["applied_index"] <= erased_indexes[owner]
            if is_before_erasure and entry | values != entry:  # skip an entry that would not change
                updates.append(driver.UpdateOne({"_id": entry["_id"]}, {"$set": values}))

        for chunk in self._chunks(updates):
            audit.bulk_write(list(chunk), ordered=False)

    def write_rewards(self, followers: Sequence[Follower]) -> int:
        """Write the followers to `rewards` and `days`, subject to the fence. Return how many changed."""
        changed = 0
        for chunk in self._similar_chunks(followers):
            with _refusals(self._rewards.name):
                rewards, days = follower_documents(chunk)
                oldest_index = min([follower.applied_index for follower in chunk])
                changed += self._replace_together(self._rewards, rewards, oldest_index)
                self._replace_together(self._database["days"], days, oldest_index)
        return changed

    def rewrite(self, followers: Sequence[Follower], rows: Sequence[Row | Terms]) -> int:
        """Write those followers and rows that MongoDB lacks or has in an older version. Return how many."""
        missing_count = 0
        for chunk in self._similar_chunks(followers):
            with _refusals(self._rewards.name):
                rewards, days = follower_documents(chunk)
                missing_count += self._write_missing(self._rewards, rewards.whole())
            missing_count += self._write_missing(self._database["days"], days.whole())
        return missing_count + self._write_missing_rows(followers, rows)

    def write_pauses(self, pauses: Sequence[Pause], followers: Sequence[Follower]) -> None:
        """Write the times during which MongoDB was disabled, and the followers' history from those times.

        The ledger queues no rows during a pause. So that history is derived from the outages, pay figures and
        daily uptime that each follower's record still has."""
        self._write_missing(self._database["pauses"], [pause_document(pause) for pause in pauses])
        self._write_missing_rows(followers, ())

        days = chain.from_iterable(_paused_days(follower, pauses) for follower in followers if follower.daily)
        while documents := list(islice(days, self.chunk_rows)):
            if not self._keep_going():
                raise InterruptedWriteError
            self._write_missing(self._database["paused_days"], documents)

    def _write_missing_rows(self, followers: Sequence[Follower], rows: Sequence[Row | Terms]) -> int:
        """Write those documents that MongoDB lacks or has in an older version. Return how many.

        Besides `rows`, this covers the lists inside each follower's record: its past outages (`outages`), and
        its figures for each pay period (`shares`)."""
        outages = [row for follower in followers for row in OutageRow.kept(follower)]
        shares = [row for follower in followers for row in FiguresRow.kept(follower)]

        missing_count = 0
        for chunk in self._chunks([*rows, *outages, *shares]):
            for name, group in groupby(map(row_document, chunk), itemgetter(0)):
                missing_count += self._write_missing(
                    self._database[name], [document for _, document in group]
                )

        self._erase_audit(rows)
        return missing_count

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
        """Record that MongoDB has everything up to `applied_index`, and belongs to `cluster_id`.

        This is a compare-and-set. `expected` is the checkpoint that should be stored, or None if there should
        be none. Return False if another checkpoint is stored. The database was then wiped or restored, or has
        another writer, and overwriting the checkpoint would hide that.
        """
        # Never move the checkpoint back. A new leader may repeat a batch that MongoDB already has.
        if expected is not None:
            applied_index = max(applied_index, expected.applied_index)
        document = checkpoint_document(
            self._cluster_name,
            applied_index,
            self._node_id,
            at_ms,
            cluster_id,
            look_again=look_again,
            projected_index=projected_index,
        )

        # Accept the new checkpoint as well as the expected one, because an earlier attempt may have written
        # it, although its reply was lost.
        indexes = {applied_index, applied_index if expected is None else expected.applied_index}
        cluster_ids = {cluster_id or None, None if expected is None else expected.cluster_id or None}
        query = {
            "_id": self._cluster_name,
            "applied_index": {"$in": sorted(indexes)},
            "cluster_id": {"$in": list(cluster_ids)},  # None also matches a missing field
        }

        with _refusals(self._projection.name):
            try:
                result = self._journaled_projection().update_one(
                    query, {"$set": _fields(document)}, upsert=expected is None
                )
            except driver.errors.DuplicateKeyError:
                return False
        return bool(result.matched_count) or result.upserted_id is not None

    def announce_rewrite(self, applied_index: int) -> None:
        """Mark the database as incomplete until the checkpoint reaches this index.

        The command `restore`, which rebuilds a cluster from a backup and MongoDB, checks this mark."""
        behind = {"_id": self._cluster_name, "applied_index": {"$lt": applied_index}}
        self._journaled_projection().update_one(behind, {"$set": {"rewrite_index": Int64(applied_index)}})

    def _journaled_projection(self) -> Collection[Document]:
        """Return the collection `projection`, with a write concern that waits for the journal.

        Even with j=true, a standalone mongod acknowledges a w=majority write before it is in the journal.
        With w=1 and j=true, it does wait, so w=1 is used on a standalone server. The journal is sequential,
        so a journaled checkpoint makes all earlier writes durable too."""
        concern = self._projection.write_concern.document if self._has_server("Standalone") else {}
        if concern.get("w") == "majority":
            return self._projection.with_options(write_concern=driver.WriteConcern(**{**concern, "w": 1}))
        return self._projection

    @cached_property
    def _is_mongod(self) -> bool:
        """Whether the server is a real, unsharded mongod, on which one statement may update many documents.

        A sharded cluster may skip some of the documents (SERVER-20361). A server that only imitates MongoDB,
        such as the one that the demo starts, may take quadratic time."""
        engines = self._client.server_info().get("storageEngines", ())
        return "wiredTiger" in engines and not self._has_server("Mongos")

    def _has_server(self, kind: str) -> bool:
        servers = self._client.topology_description.server_descriptions().values()
        return any(server.server_type_name == kind for server in servers)

    # --- One chunk ---

    def _chunks[T](self, rows: Sequence[T]) -> Iterator[Sequence[T]]:
        for start in range(0, len(rows), self.chunk_rows):
            if not self._keep_going():
                raise InterruptedWriteError
            yield rows[start : start + self.chunk_rows]

    def _similar_chunks(self, followers: Sequence[Follower]) -> Iterator[Sequence[Follower]]:
        """Yield chunks whose documents have the same fields.

        A follower's documents have uptime fields only if it has a `timesheet`, which counts its uptime."""
        yield from self._chunks([follower for follower in followers if follower.timesheet])
        yield from self._chunks([follower for follower in followers if not follower.timesheet])

    def _replace_together(
        self, collection: Collection[Document], documents: SimilarDocuments, oldest_index: int
    ) -> int:
        """Write the documents like _replace, but with few statements. Return how many documents changed.

        _replace sends one statement for each document. If all documents exist, this method is faster, because
        MongoDB takes longer to plan a statement than to change a document.

        `oldest_index` is the lowest applied_index of the documents, and serves as the fence for all of them.
        The documents that it blocks, and those that do not exist yet, are then written one by one."""
        if not self._is_mongod:
            return self._replace(collection, documents.whole())[0]

        node_path = "$_id" if collection is self._rewards else "$_id.node"
        updates = [
            _update_many(documents, slice(start, start + STATEMENT_ROWS), node_path, oldest_index)
            for start in range(0, len(documents.ids), STATEMENT_ROWS)
        ]
        try:
            changed = collection.bulk_write(updates, ordered=False).matched_count
        except driver.errors.PyMongoError as error:
            if error.timeout:
                raise
            # Fall back to one UpdateOne for each document. Unlike UpdateMany, pymongo retries an UpdateOne,
            # and its error names the document.
            return self._replace(collection, documents.whole())[0]

        if changed != len(documents.ids):
            changed += self._write_missing(collection, documents.whole())
        return changed

    def _write_missing(self, collection: Collection[Document], documents: list[Document]) -> int:
        """Write the documents that are missing or are stored in an older version. Return how many.

        This method reads the stored versions first. Usually most documents are up to date and need no write,
        or all are missing and can be inserted. Both are much faster than the upserts of _replace."""
        by_key = {_key(document): document for document in documents}
        ids = [document["_id"] for document in documents]
        cursor = collection.find({"_id": {"$in": ids}}, {"applied_index": 1})
        stored_indexes = {_key(stored): stored.get("applied_index") for stored in cursor}

        missing = [document for key, document in by_key.items() if key not in stored_indexes]
        outdated = []
        for key, index in stored_indexes.items():
            if not isinstance(index, int) or index < by_key[key]["applied_index"]:
                outdated.append(by_key[key])
        count = len(missing) + len(outdated)

        if missing:
            outdated += self._insert(collection, missing)  # another writer may have just inserted some
        if outdated:
            self._replace(collection, outdated)
        return count

    def _insert(self, collection: Collection[Document], documents: list[Document]) -> list[Document]:
        """Insert the documents, and return those whose _id already existed."""
        try:
            collection.insert_many(documents, ordered=False)
        except driver.errors.BulkWriteError as error:
            return _duplicates(collection.name, documents, error)
        return []

    def _replace(
        self, collection: Collection[Document], documents: list[Document]
    ) -> tuple[int, list[Document]]:
        """Insert the documents, or replace their older versions.

        Return how many were written, and the documents whose upsert failed with a duplicate _id. For those,
        MongoDB had the same version or a newer one, or another writer inserted a version at the same time."""
        with _refusals(collection.name):
            duplicates = self._update(collection, documents, upsert=True)[1]
            # A deposed leader may have just inserted an older version of a duplicate. So try again without
            # upsert: the fence then decides, and no duplicate key error is possible.
            replaced = self._update(collection, duplicates, upsert=False)[0] if duplicates else 0
        return len(documents) - len(duplicates) + replaced, duplicates

    def _update(
        self, collection: Collection[Document], documents: list[Document], upsert: bool
    ) -> tuple[int, list[Document]]:
        """Update each document, subject to the fence.

        Return the number of matched documents, and the documents whose upsert failed with a duplicate _id. If
        any upsert failed, the number is 0."""
        updates = [
            driver.UpdateOne(_fence(document), {"$set": _fields(document)}, upsert=upsert)
            for document in documents
        ]
        try:
            return collection.bulk_write(updates, ordered=False).matched_count, []
        except driver.errors.BulkWriteError as error:
            duplicates = _duplicates(collection.name, documents, error)
            if not upsert:
                raise
            return 0, duplicates

    def _compare(
        self, collection: Collection[Document], query: Document, document: Document, fields: tuple[str, ...]
    ) -> None:
        """Raise ForeignDataError if the stored document that the query finds differs in one of `fields`."""
        stored = collection.find_one(query)
        if stored is None:  # the TTL index or an operator may have just deleted it
            return

        differing = [name for name in fields if stored.get(name) != document[name]]
        if differing:
            name = differing[-1]
            raise ForeignDataError(
                f"{collection.name} {document['_id']!r} is stored with {name} {stored.get(name)!r}, "
                f"this cluster's ledger has {document[name]!r}"
            )


def _paused_days(follower: Follower, pauses: Sequence[Pause]) -> Iterator[Document]:
    """Yield a document of `paused_days` for each past day of the follower that overlaps a pause.

    A pause is a time during which MongoDB was disabled. Its `until` is None while it lasts."""
    for start, day in DailyTotals.decode(follower.daily).closed_by_day().items():
        if any(pause.begins_at < start + DAY_MS and start <= (pause.until or start) for pause in pauses):
            yield paused_day_document(follower.id, start, day, follower.applied_index)


def _key(document: Document) -> object:
    """Return the document's _id in a hashable form."""
    key = document["_id"]
    return tuple(key.values()) if isinstance(key, dict) else key


def _fence(document: Document) -> Document:
    """Return a filter that matches only an older version of the document."""
    # The filter includes `node`, because a collection may be sharded by it. A payout has no `node`.
    keys: Document = {name: document[name] for name in ("_id", "node") if name in document}
    # Unlike $lt, "$not $gte" also matches a document whose applied_index is missing or is not a number.
    return {**keys, "applied_index": {"$not": {"$gte": document["applied_index"]}}}


def _update_many(
    documents: SimilarDocuments, part: slice, node_path: str, oldest_index: int
) -> driver.UpdateMany:
    """Return one statement that updates a slice of the documents.

    MongoDB looks up each stored document's follower (at `node_path`) in the statement's list of followers. It
    then merges the shared fields and that follower's own fields into the document."""
    position = {"$indexOfArray": [{"$literal": documents.nodes[part]}, node_path]}
    own = {"$arrayElemAt": [{"$literal": documents.own[part]}, position]}
    return driver.UpdateMany(
        _fence({"_id": {"$in": documents.ids[part]}, "applied_index": oldest_index}),
        [{"$replaceWith": {"$mergeObjects": ["$$ROOT", {"$literal": documents.shared}, own]}}],
    )


def _fields(document: Document) -> Document:
    return {name: value for name, value in document.items() if name != "_id"}


def _sample[T](rows: Sequence[T]) -> Sequence[T]:
    """Return the first, middle and last row. If another cluster wrote the rows, all of them differ."""
    if len(rows) <= 3:
        return rows
    return [rows[0], rows[len(rows) // 2], rows[-1]]


def _duplicates(
    collection: str, documents: list[Document], error: driver.errors.BulkWriteError
) -> list[Document]:
    """Return the documents that failed with a duplicate _id. Raises RefusedDocumentError for other errors."""
    details: dict[str, Any] = dict(error.details or {})
    for failure in details.get("writeErrors", ()):
        # A unique index that an operator has added causes the same code, but then the document is not stored.
        by_id = failure.get("keyPattern", {"_id": 1}) == {"_id": 1}
        if failure.get("code") != DUPLICATE_KEY or not by_id:
            message = f"{collection} {documents[failure['index']]['_id']!r}: {failure.get('errmsg')}"
            raise RefusedDocumentError(message, failure.get("code")) from error
    for failure in details.get("writeConcernErrors", ()):
        raise RefusedDocumentError(f"{collection}: {failure.get('errmsg')}", failure.get("code")) from error
    return [documents[failure["index"]] for failure in details.get("writeErrors", ())]


@contextmanager
def _refusals(collection: str) -> Iterator[None]:
    """Raise RefusedDocumentError if a document cannot be encoded, or if the server rejects a single write."""
    try:
        yield
    except (BSONError, OverflowError, UnicodeError) as error:
        raise RefusedDocumentError(f"a document of {collection} cannot be encoded: {error}") from error
    except driver.errors.WriteError as error:
        raise RefusedDocumentError(f"{collection}: {error}", error.code) from error


def _write_order(named_document: tuple[str, Document]) -> tuple[int, str]:
    collection, _ = named_document
    return _WRITTEN_LAST.get(collection, 0), collection
