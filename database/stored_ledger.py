"""Finds out which cluster has written its ledger (the services, their points and their pay) to a database."""

from __future__ import annotations

from typing import NamedTuple

from super_node.database import driver
from super_node.database.client import DatabaseConfigError, new_client
from super_node.database.documents import retention_days
from super_node.database.writer import Checkpoint, RefusedDocumentError
from super_node.ledger.lineage import StoredHistory
from super_node.settings import DatabaseSettings


class StoredLedger(NamedTuple):
    """A description of the ledger in a database."""

    cluster_id: str = ""  # the id of the cluster that has written the ledger; "" if unknown
    retention_days: int = 0  # for how long the database keeps the services' results in each interval
    history: StoredHistory | None = None  # up to which Raft log index the database is complete
    is_read: bool = True  # False if the database has not answered


def stored_ledger(settings: DatabaseSettings, cluster_name: str) -> StoredLedger:
    """Describe the ledger that the cluster with this name has stored.

    Return an empty StoredLedger if the database has no such ledger, or cannot be read."""
    try:
        with new_client(settings.uri) as client:
            database = client.get_database(settings.name, read_preference=driver.ReadPreference.PRIMARY)
            document = database["projection"].find_one({"_id": cluster_name})
            if document is None:
                return StoredLedger()
            checkpoint = Checkpoint.of(document)
            return StoredLedger(str(checkpoint.cluster_id), retention_days(database), checkpoint.history())
    except DatabaseConfigError, RefusedDocumentError, driver.errors.PyMongoError:
        return StoredLedger(is_read=False)
