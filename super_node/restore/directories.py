"""Writes a restored state into the data directories of the new cluster, and reads it back as at startup."""

from __future__ import annotations

import os
from pathlib import Path

from super_node.database.successors import successor_of
from super_node.machine.machine import Machine
from super_node.machine.snapshot import row_count
from super_node.raft.backup.directories import begin_directory, founding_with_identities
from super_node.raft.core.configuration import Configuration, encode_configuration
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.errors import RestoreError
from super_node.restore.verification import verify
from super_node.runtime.progress import Advance, DoneSoFar, Stage
from super_node.settings import Settings


def new_configuration(settings: Settings, predecessor: str = "") -> Configuration:
    """Return the nodes of config.yaml as the voters of a new cluster, with a new id and new identities.

    predecessor: the id of the cluster whose database the new cluster continues."""
    cluster_id = successor_of(predecessor) if predecessor else os.urandom(16).hex()
    return founding_with_identities(settings.cluster.nodes, cluster_id)


def build(
    built: dict[int, Path],
    settings: Settings,
    configuration: Configuration,
    machine: Machine,
    stage: Stage,
    advance: Advance,
) -> None:
    """Everything that a node's directory needs, durable on return. Raises StorageError, DiskFullError."""
    disk = Disk()
    index = machine.applied_index
    term = machine.applied_term
    writers = []
    for server in configuration.servers:
        directory = built[server.id]
        begin_directory(disk, directory, settings.cluster.name, server.id, configuration, term)
        store = SnapshotStore.open(directory, machine.cluster_name, disk=disk)
        writers.append(store.writer(index, term, encode_configuration(configuration)))
    stage("writing", row_count(machine))
    for chunk in machine.dump(DoneSoFar(advance)):
        for writer in writers:
            writer.write(chunk)
    for writer in writers:
        writer.commit()


def check_built(built: dict[int, Path], stage: Stage, advance: Advance) -> None:
    """Reads back what was written, as `verify` and a start do. Raises RestoreError."""
    for node_id, directory in built.items():
        checked = verify(directory, lambda total, n=node_id: stage(f"checking node {n}", total), advance)  # type: ignore[misc]
        if not checked.sound:
            raise RestoreError(
                f"the written data fails verification, so nothing was restored: {checked.problem}"
            )
