"""Sends several queries to MongoDB in one round trip, as one aggregation with `$unionWith`.

A connection cannot pipeline commands, and each further connection would cost its own handshakes.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from super_node.database.client import Document
from super_node.database.driver import ASCENDING, DESCENDING

if TYPE_CHECKING:
    from pymongo.database import Database

_WHOLE_BATCH = 2**31 - 1  # MongoDB ends a batch at 16 MiB; by default the first has only 101 documents
# A pipeline may have 1,000 stages, but only 200 in a debug build and 50 on Atlas's free clusters. The first
# query takes a few stages, and each further query takes one.
_AT_ONCE = 40


class Query(NamedTuple):
    """Selects documents of one collection."""

    collection: str
    match: Document
    sort: str = ""  # a field's name, with the prefix "-" for descending order
    limit: int = 0  # 0 means no limit
    then: Sequence[Document] = ()  # further stages of the pipeline


def run_together(database: Database[Document], queries: Sequence[Query]) -> list[list[Document]]:
    """Return the documents of each query, with one aggregation for every 40. Raises PyMongoError."""
    batches = (queries[at : at + _AT_ONCE] for at in range(0, len(queries), _AT_ONCE))
    return [documents for batch in batches for documents in _aggregate(database, batch)]


def _aggregate(database: Database[Document], queries: Sequence[Query]) -> list[list[Document]]:
    found: list[list[Document]] = [[] for _ in queries]
    pipeline = _pipeline(queries[0], 0)
    for number, query in enumerate(queries[1:], 1):
        pipeline.append({"$unionWith": {"coll": query.collection, "pipeline": _pipeline(query, number)}})
    for each in database[queries[0].collection].aggregate(pipeline, batchSize=_WHOLE_BATCH):
        found[each["query"]].append(each["document"])

    for query, documents in zip(queries, found, strict=True):
        if query.sort:  # the order of a union is unspecified
            documents.sort(key=itemgetter(query.sort.lstrip("-")), reverse=query.sort.startswith("-"))
    return found


def _pipeline(query: Query, number: int) -> list[Document]:
    """Return a query's stages. The last stage labels each document with the query's number."""
    stages: list[Document] = [{"$match": query.match}]
    if query.sort:
        direction = DESCENDING if query.sort.startswith("-") else ASCENDING
        stages.append({"$sort": {query.sort.lstrip("-"): direction}})
    if query.limit:
        stages.append({"$limit": query.limit})

    labeled = {"_id": 0, "query": {"$literal": number}, "document": "$$ROOT"}
    return [*stages, *query.then, {"$project": labeled}]
