"""MongoDB and the nodes' projectors in the simulation: the real LedgerWriter on collections in memory.

A projector goes through the steps of database/projector.py one at a time – ask, take, outcomes, followers,
checkpoint, report – so that a deposed leader's writes come between its successor's, and MongoDB may be away
before or after any single write. Whoever wrote: what the checkpoint vouches for must be there, and be what
the ledger says.
"""

from __future__ import annotations

import operator
import random
from collections.abc import Callable
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, cast

from mongomock.filtering import filter_applies
from pymongo import UpdateMany, UpdateOne
from pymongo.errors import AutoReconnect, BulkWriteError, DuplicateKeyError, PyMongoError

from super_node.database.documents import COLLECTIONS, Document
from super_node.database.faults import DUPLICATE_KEY
from super_node.database.writer import Checkpoint, ForeignDataError, LedgerWriter
from super_node.ledger.outbox import ProjectionBatch
from super_node.ledger.state import Ledger
from tests.proof.simulation.books import Books
from tests.proof.simulation.checker import violated
from tests.proof.simulation.process import SimulatedNode
from tests.proof.simulation.stored import CLUSTER
from tests.support.documents import through_bson

FAILS = 0.03  # share of writes at which MongoDB goes away: half of them before, half after they are done


@dataclass(frozen=True, slots=True)
class Updated:
    """What update_one answers."""

    matched_count: int
    upserted_id: object


class Table:
    """One collection, as far as LedgerWriter uses it."""

    def __init__(self, mongo: Mongo, name: str) -> None:
        self.mongo = mongo
        self.name = name
        self.documents: dict[object, Document] = {}

    def insert_one(self, document: Document) -> None:
        """See pymongo."""
        done = self.mongo.lose()
        key = _key(document["_id"])
        if key in self.documents:
            raise DuplicateKeyError("there already")
        self.documents[key] = through_bson(document) if "seen" in document else document
        done()

    def insert_many(self, documents: list[Document], ordered: bool) -> None:
        """See pymongo. MongoDB may go away between two of them."""
        self._each(self.insert_one, [(document,) for document in documents])

    def bulk_write(self, requests: list[UpdateOne | UpdateMany], ordered: bool) -> Updated:
        """The same."""
        updates = [update for each in requests for update in _single_updates(each)]
        return Updated(sum(each.matched_count for each in self._each(self.update_one, updates)), None)

    def find(self, query: Document, _fields: Document | None = None) -> list[Document]:
        """See pymongo."""
        self.mongo.lose()()
        if "_id" not in query:
            return [each for each in self.documents.values() if filter_applies(query, each)]
        return [*filter(None, (self.documents.get(_key(each)) for each in query["_id"]["$in"]))]

    def _each(self, operation: Callable[..., Any], arguments: list[tuple[Any, ...]]) -> list[Any]:
        results, errors = [], []
        for index, each in enumerate(arguments):
            try:
                results.append(operation(*each))
            except DuplicateKeyError:
                errors.append({"index": index, "code": DUPLICATE_KEY})
        if errors:
            raise BulkWriteError({"writeErrors": errors})
        return results

    def find_one(self, query: Document) -> Document | None:
        """See pymongo; query: fields that are equal, or {"$gt": value}."""
        self.mongo.lose()()
        if set(query) == {"_id"}:
            return self.documents.get(_key(query["_id"]))
        return next((each for each in self.documents.values() if _fits(each, query)), None)

    def update_one(self, query: Document, update: Document, upsert: bool | None = False) -> Updated:
        """See pymongo; query: an _id, and what applied_index and cluster_id must be."""
        done = self.mongo.lose()
        key, found = _key(query["_id"]), self.documents.get(_key(query["_id"]))
        conditions = {name: query[name] for name in ("applied_index", "cluster_id") if name in query}
        if found is not None and _fits(found, conditions):
            if (found | update["$set"])["applied_index"] < found["applied_index"]:
                violated(f"MongoDB's {self.name} {key} goes back from {found} to {update['$set']}")
            found.update(update["$set"])
            result = Updated(1, None)
        elif upsert and found is None:
            self.documents[key] = {"_id": query["_id"], **update["$set"]}
            result = Updated(0, key)
        elif upsert:
            raise DuplicateKeyError("there already, and not older")
        else:
            result = Updated(0, None)
        done()
        return result


def _single_updates(request: UpdateOne | UpdateMany) -> list[tuple[Any, ...]]:
    """An UpdateMany has the pipeline of LedgerWriter, which tests/database runs on a real MongoDB."""
    query, update = request._filter, request._doc
    if isinstance(request, UpdateOne):
        return [(query, update, request._upsert)]
    _, shared, chosen = update[0]["$replaceWith"]["$mergeObjects"]
    pairs = zip(query["_id"]["$in"], chosen["$arrayElemAt"][0]["$literal"], strict=True)
    return [(query | {"_id": key}, {"$set": shared["$literal"] | own}) for key, own in pairs]


class Mongo:
    """The database: its tables, and what must hold between them and the ledger."""

    def __init__(self, rng: random.Random, books: Books) -> None:
        self.rng = rng
        self.books = books
        self.calm = False
        self.tables = {n: Table(self, n) for n in COLLECTIONS}
        self.checkpoint = 0  # the last one that a projector has written, as far as it was looked at

    def lose(self) -> Any:
        """Raises AutoReconnect, or returns what does so after the operation, or does nothing."""
        if self.calm or self.rng.random() >= FAILS:
            return _nothing
        if self.rng.random() < 0.5:
            raise AutoReconnect("away")
        return _away

    def look(self) -> None:
        """A checkpoint may have been written: everything up to it must be there."""
        found = self.tables["projection"].documents.get(CLUSTER)
        upto = 0 if found is None else int(found["applied_index"])
        if upto < self.checkpoint:
            violated(f"MongoDB's checkpoint went from {self.checkpoint} to {upto}")
        intervals, claims = self.tables["intervals"].documents, self.tables["claims"].documents
        for turn, index in self.books.judged_between(self.checkpoint, upto):
            stored = intervals.get(("interval", turn[0], "node", turn[1]))
            if stored is None or (stored["outcome"], stored["applied_index"]) != (
                self.books.outcomes[turn],
                index,
            ):
                violated(f"MongoDB's checkpoint is {upto}, but of {turn} at {index} it has {stored}")
        for (node, claim_id), index in self.books.claims.items():
            if self.checkpoint < index <= upto and ("node", node, "claim", claim_id) not in claims:
                violated(f"MongoDB's checkpoint is {upto}, but it lacks {node}'s {claim_id} of {index}")
        self.checkpoint = upto

    def check_rows(self, ledger: Ledger) -> None:
        """At the end: no follower's row is from another life than the ledger's, nor behind the checkpoint."""
        personal = [self.tables[each].documents for each in ("owners", "audit")]
        self.books.revisions.check_documents(repr(personal), self.checkpoint)
        for entry in ledger.audit_trail.entries:
            stored = self.tables["audit"].documents.get(entry.serial, {})
            if entry.applied_index <= self.checkpoint and stored.get("applied_index") != entry.applied_index:
                violated(f"MongoDB has everything to {self.checkpoint}, but {stored} for {entry}")
        for follower in ledger.followers.by_id.values():
            row = self.tables["rewards"].documents.get(follower.id)
            if row is None:
                if follower.applied_index <= self.checkpoint:
                    violated(f"MongoDB has everything to {self.checkpoint}, but not {follower.id}")
            elif row["applied_index"] == follower.applied_index and row["amount"] != follower.balance:
                violated(f"MongoDB has {row}, the ledger {follower}")
            elif row["applied_index"] < follower.applied_index <= self.checkpoint:
                violated(f"MongoDB's checkpoint is {self.checkpoint}, but {follower.id} is as of {row}")

    def check_times(self) -> None:
        """At the end: the time in `rewards`, `days` and `outages` adds up, and closed periods are there."""
        self.books.periods.check_documents(self.tables, self.checkpoint)
        for name, reward in self.tables["rewards"].documents.items():
            days, outages, corrections = (
                [each for each in self.tables[table].documents.values() if each["node"] == name]
                for table in ("days", "outages", "corrections")
            )
            if reward["applied_index"] <= self.checkpoint:
                self.books.times.check_documents(reward, days, outages, corrections)


class Projector:
    """One process' projector. See database/projector.py: its rounds, cut into steps."""

    def __init__(self, node: SimulatedNode, mongo: Mongo) -> None:
        assert node.process is not None
        self.node, self.feed, self.mongo = node, node.process.parts.application.feed, mongo
        nobody = SimpleNamespace(server_descriptions=dict)
        client: Any = SimpleNamespace(get_database=lambda *_, **__: mongo.tables, topology_description=nobody)
        client.server_info = lambda: {"storageEngines": ["wiredTiger"]}
        self.writer = LedgerWriter(client, "sim", CLUSTER, node.node_id)
        self.in_contact = False
        self.checkpoint: Checkpoint | None = None
        self.asked = False
        self.batch: ProjectionBatch | None = None
        self.stage = 0

    @property
    def busy(self) -> bool:
        """Whether it is in the middle of a batch, leader or not."""
        return self.batch is not None

    def act(self) -> None:
        """The next step."""
        try:
            if self.batch is not None:
                self._write(self.batch)
            elif self.feed.applied_index() is None:
                self.in_contact, self.checkpoint, self.asked = False, None, False
            elif not self.in_contact:
                self._make_contact()
            elif not self.asked:
                self.asked = True
                self.feed.ask()
            else:
                self.batch, self.stage = cast("ProjectionBatch | None", self.feed.take()), 0
                self.asked = self.batch is None
        except PyMongoError:
            self.in_contact, self.batch = False, None
        except ForeignDataError as error:
            violated(f"the projector of {self.node.node_id} takes MongoDB for another cluster's: {error}")

    def _make_contact(self) -> None:
        checkpoint = self.writer.read_checkpoint()
        applied = self.feed.applied_index()
        if applied is not None and (checkpoint is None or checkpoint.applied_index <= applied):
            self.checkpoint, self.in_contact = (
                checkpoint,
                True,
            )  # else deposed without knowing it: later again

    def _write(self, batch: ProjectionBatch) -> None:
        self.stage += 1
        if self.stage == 1:
            self.writer.insert_outcomes(batch.intervals, [record.interval for record in batch.records])
            self.writer.write_rows(batch.rows)
        elif self.stage == 2:
            self.writer.write_rewards(batch.rewards)
        else:
            self.batch = None
            written = self.writer.write_checkpoint(
                batch.upto_index, self.node.outside.wall_ms(), expected=self.checkpoint
            )
            if not written:
                self.in_contact = False
                return
            self.mongo.look()
            stored = 0 if self.checkpoint is None else self.checkpoint.applied_index
            self.checkpoint = Checkpoint(max(stored, batch.upto_index), self.node.node_id, None)
            self.feed.written(batch.upto_index)


def _key(identity: Any) -> object:
    if isinstance(identity, dict):
        return tuple(part for item in identity.items() for part in item)
    return identity


_COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {
    "$gt": operator.gt,
    "$not": lambda value, comparison: not value >= comparison["$gte"],
    "$in": lambda value, several: value in several,
}


def _fits(document: Document, query: Document) -> bool:
    for name, wanted in query.items():
        value = document.get(name)
        if isinstance(wanted, dict):
            (how, bound), *_ = wanted.items()
            if not _COMPARISONS[how](value, bound):
                return False
        elif value != wanted:
            return False
    return True


def _nothing() -> None:
    pass


def _away() -> None:
    raise AutoReconnect("away")
