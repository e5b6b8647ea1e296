"""Single documents of the collections that the projector writes in bulk."""

from __future__ import annotations

import bson

from super_node.database.documents import Document
from super_node.database.turn_documents import follower_documents, interval_documents
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.outbox import IntervalRow


def through_bson(document: Document) -> Document:
    """Return the document as a client reads it from MongoDB."""
    return bson.decode(bson.encode(document), bson.CodecOptions(tz_aware=True))


def reward_document(follower: Follower) -> Document:
    return follower_documents([follower])[0].whole()[0]


def interval_document(row: IntervalRow) -> Document:
    return interval_documents([row])[0]
