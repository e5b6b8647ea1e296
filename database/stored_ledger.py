"""Finds out which cluster's ledger a database has."""

from __future__ import annotations

from typing import NamedTuple

from super_node.database import driver
from super_node.database.client import DatabaseConfigError, new_client
from super_node.database.documents import retention_days
from super_node.database.writer import Checkpoint, RefusedDocumentError
from super_node.ledger.lineage import StoredHistory
from super_node.settings import DatabaseSettings


class StoredLedger(NamedTuple):
    """Whose ledger a database has, for how many days it keeps turns, and how far its history reaches."""

    cluster_id: str = ""
    retention_days: int = 0
    history: StoredHistory | None = None


def stored_ledger(settings: DatabaseSettings, cluster_name: str) -> StoredLedger:
    """Return the defaults if the database has no cluster of this name, or MongoDB does not answer."""
    try:
        with new_client(settings.uri) as client:
            database = client.get_database(settings.name, read_preference=driver.ReadPreference.PRIMARY)
            document = database["projection"].find_one({"_id": cluster_name})
            if document is None:
                return StoredLedger()
            checkpoint = Checkpoint.of(document)
            return StoredLedger(str(checkpoint.cluster_id), retention_days(database), checkpoint.history())
    except (DatabaseConfigError, RefusedDocumentError, driver.errors.PyMongoError):
        return StoredLedger()
