"""Restores a snapshot of the simulation with the documents that its projectors have written."""

from __future__ import annotations

from typing import Any
from unittest.mock import patch

import mongomock

from super_node.ledger.invariants import check_ledger
from super_node.ledger.state import Context, Ledger
from super_node.machine.machine import Machine
from super_node.restore.from_mongodb import reading
from super_node.restore.from_mongodb.history import apply_history
from super_node.runtime.rules import NEWEST
from super_node.settings import DatabaseSettings
from tests.proof.simulation.projector import Mongo
from tests.proof.simulation.stored import CLUSTER


def restored(dump: bytes, mongo: Mongo, at_ms: int) -> Ledger:
    """Return the ledger that `restore` makes of a backup."""
    machine, settings = Machine.load(CLUSTER, [dump]), DatabaseSettings()
    client: Any = mongomock.MongoClient(tz_aware=True)
    for name, table in mongo.tables.items():
        if table.documents:
            client[settings.name][name].insert_many(table.documents.values())
    backup = reading.BackupLedger(machine.ledger, machine.applied_index, machine.at_ms, CLUSTER, "")
    with patch.multiple(reading, new_client=lambda _uri: client, run_together=_one_by_one):
        found = reading.read_later(settings, backup)
    apply_history(machine.ledger, found, Context(found.last_index + 1, machine.applied_term, at_ms, NEWEST))
    check_ledger(machine.ledger)
    return machine.ledger


def _one_by_one(database: Any, queries: list[Any]) -> list[list[Any]]:
    """mongomock lacks $unionWith."""
    results = []
    for query in queries:
        order = [(query.sort.lstrip("-"), -1 if query.sort.startswith("-") else 1)] if query.sort else None
        results.append([*database[query.collection].find(query.match, sort=order, limit=query.limit)])
    return results
