"""Sends several queries to MongoDB in one round trip, as one aggregation with `$unionWith`.

Sending the queries in parallel would not save the round trips. A connection runs one command at a time, and
opening more connections takes round trips for their handshakes.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from super_node.database.client import Document
from super_node.database.driver import ASCENDING, DESCENDING

if TYPE_CHECKING:
    from pymongo.database import Database

# Ask for all documents in the first batch, instead of the default of 101. The limit of 16 MiB still applies.
_WHOLE_BATCH = 2**31 - 1
# Keeps a pipeline below the lowest limit on its stages, which is 50 on Atlas's free clusters (MongoDB's usual
# limit is 1,000). The first query takes a few stages, and each further query takes one.
_MAX_QUERIES = 40


class Query(NamedTuple):
    """Selects documents of one collection."""

    collection: str
    match: Document
    sort: str = ""  # a field's name, with the prefix "-" for descending order
    limit: int = 0  # 0 means no limit
    then: Sequence[Document] = ()  # further stages of the pipeline


def run_together(database: Database[Document], queries: Sequence[Query]) -> list[list[Document]]:
    """Return the documents of each query. Raises PyMongoError if MongoDB fails.

    Each aggregation carries at most _MAX_QUERIES queries."""
    results = []
    for start in range(0, len(queries), _MAX_QUERIES):
        results += _aggregate(database, queries[start : start + _MAX_QUERIES])
    return results


def _aggregate(database: Database[Document], queries: Sequence[Query]) -> list[list[Document]]:
    pipeline = _pipeline(queries[0], 0)
    for number, query in enumerate(queries[1:], 1):
        pipeline.append({"$unionWith": {"coll": query.collection, "pipeline": _pipeline(query, number)}})

    results: list[list[Document]] = [[] for _ in queries]
    for labeled in database[queries[0].collection].aggregate(pipeline, batchSize=_WHOLE_BATCH):
        results[labeled["query"]].append(labeled["document"])

    for query, documents in zip(queries, results, strict=True):
        if query.sort:  # the order of a union is unspecified
            documents.sort(key=itemgetter(query.sort.lstrip("-")), reverse=query.sort.startswith("-"))
    return results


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
