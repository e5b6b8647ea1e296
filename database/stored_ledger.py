"""Finds out which cluster's ledger a database has."""

from __future__ import annotations

from typing import NamedTuple

from super_node.database import driver
from super_node.database.client import DatabaseConfigError, new_client
from super_node.database.documents import retention_days
from super_node.settings import DatabaseSettings


class StoredLedger(NamedTuple):
    """Whose ledger a database has, and for how many days it keeps turns."""

    cluster_id: str = ""
    retention_days: int = 0


def stored_ledger(settings: DatabaseSettings, cluster_name: str) -> StoredLedger:
    """Return the defaults if the database has no cluster of this name, or MongoDB does not answer."""
    try:
        with new_client(settings.uri) as client:
            database = client.get_database(settings.name, read_preference=driver.ReadPreference.PRIMARY)
            checkpoint = database["projection"].find_one({"_id": cluster_name})
            if checkpoint is None:
                return StoredLedger()
            return StoredLedger(str(checkpoint.get("cluster_id") or ""), retention_days(database))
    except (DatabaseConfigError, driver.errors.PyMongoError):
        return StoredLedger()
