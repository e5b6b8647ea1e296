"""Small backups, made without a node."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime

from super_node.raft.backup.file import VERSION, Contents, Manifest
from super_node.raft.core.messages import Entry, EntryKind

ENTRIES = (Entry(8, 2, EntryKind.COMMANDS, b"first"), Entry(9, 3, EntryKind.NOOP, b""))


def contents_with(
    entries: Sequence[Entry] = ENTRIES, chunks: Sequence[bytes] = (b"one", b"two"), version: int = VERSION
) -> Contents:
    """Return a backup's contents. If there are chunks, they are a snapshot of entry 7 in term 2."""
    manifest = Manifest(
        format_version=version,
        release="0.14.0",
        taken_at=datetime(2027, 1, 8, tzinfo=UTC),
        cluster_id="ab" * 16,
        node_id=1,
        snapshot_index=7 if chunks else 0,
        snapshot_term=2 if chunks else 0,
    )
    index, term = (entries[-1].index, entries[-1].term) if entries else (7, 2)
    return Contents("jobs", index, term, manifest, entries, chunks)
