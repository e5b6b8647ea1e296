"""Keeps a snapshot's file open while clients read it with RAFT BACKUP, even if a newer one replaces it."""

from __future__ import annotations

from dataclasses import dataclass

from super_node.commands import OK, Error, RefusedError, Reply
from super_node.raft.storage.snapshots import PIECE_BYTES, RawReader, SnapshotStore

MAX_OPEN = 4  # snapshots: each keeps its file's space on the disk
FORGET_MS = 60_000.0  # a snapshot that nobody has read for so long is closed

_NONE = Error("ERR this node has no snapshot yet: RAFT SNAPSHOT takes one")
_FULL = Error(f"BUSY {MAX_OPEN} backups are being read from this node: try again later, or another node")


@dataclass(slots=True)
class _Stream:
    reader: RawReader
    clients: int = 0  # that have opened it
    until: float = 0.0  # monotonic ms


class SnapshotStreams:
    """Owned by the worker, which reads a piece from the page cache in a tenth of a millisecond.

    The methods raise StorageError if the disk fails, which stops the node."""

    def __init__(self, store: SnapshotStore) -> None:
        self.open: dict[int, _Stream] = {}  # by the snapshot's index
        self._store = store

    def open_newest(self, now: float) -> Reply:
        """Open the newest snapshot, and return its index, term and size."""
        info = self._store.latest()
        if info is None:
            return _NONE

        stream = self.open.get(info.index)
        if stream is None:
            self.expire(now)
            if len(self.open) >= MAX_OPEN:
                return _FULL
            stream = _Stream(self._store.reader(info))
            self.open[info.index] = stream
        stream.clients += 1
        stream.until = now + FORGET_MS
        return [info.index, info.term, info.bytes]

    def read(self, index: int, offset: int, now: float) -> Reply:
        """Return the next piece of an open snapshot. Raises RefusedError."""
        stream = self._find(index)
        stream.until = now + FORGET_MS
        return stream.reader.read_at(offset, PIECE_BYTES)

    def close_one(self, index: int) -> Reply:
        """Note that one client has finished. Raises RefusedError."""
        stream = self._find(index)
        stream.clients -= 1
        if stream.clients <= 0:
            self.open.pop(index).reader.close()
        return OK

    def expire(self, now: float) -> None:
        """Close the snapshots that nobody has read for FORGET_MS."""
        for index, stream in list(self.open.items()):
            if stream.until <= now:
                self.open.pop(index).reader.close()

    def close(self) -> None:
        """Close all snapshots, because the node stops."""
        self.expire(float("inf"))

    def _find(self, index: int) -> _Stream:
        stream = self.open.get(index)
        if stream is None:
            raise RefusedError(f"ERR no backup of entry {index} is open here: RAFT BACKUP OPEN begins one")
        return stream
