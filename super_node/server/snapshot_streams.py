"""Keeps a snapshot open while clients read it with RAFT BACKUP, even if a newer snapshot replaces it."""

from __future__ import annotations

from dataclasses import dataclass

from super_node.commands import OK, Error, RefusedError, Reply
from super_node.raft.storage.snapshots import PIECE_BYTES, RawReader, SnapshotStore

MAX_OPEN = 4  # the limit for open snapshots, because an open file occupies disk space even after its deletion
FORGET_MS = 60_000.0  # a snapshot is closed once no client has read it for this long

_NO_SNAPSHOT = Error("ERR this node has no snapshot yet: RAFT SNAPSHOT takes one")
_TOO_MANY_OPEN = Error(
    f"BUSY {MAX_OPEN} backups are being read from this node: try again later, or another node"
)


@dataclass(slots=True)
class _Stream:
    """An open snapshot file."""

    reader: RawReader
    clients: int = 0  # how many clients have opened the snapshot and not closed it
    expires_ms: float = 0.0  # the monotonic time at which the file is closed, unless it is read again


class SnapshotStreams:
    """The snapshots that clients are reading from this node.

    Only the worker, which is the thread that runs the Raft loop, may use this object. The worker reads the
    files itself, because reading one piece from the page cache is fast.

    The methods raise StorageError if the disk fails, which stops the node."""

    def __init__(self, store: SnapshotStore) -> None:
        self.open: dict[int, _Stream] = {}  # by the snapshot's index
        self._store = store

    def open_newest(self, now: float) -> Reply:
        """Open the newest snapshot. Return its index, term and size, or an error reply."""
        info = self._store.latest()
        if info is None:
            return _NO_SNAPSHOT

        stream = self.open.get(info.index)
        if stream is None:
            self.expire(now)
            if len(self.open) >= MAX_OPEN:
                return _TOO_MANY_OPEN
            stream = _Stream(self._store.reader(info))
            self.open[info.index] = stream

        stream.clients += 1
        stream.expires_ms = now + FORGET_MS
        return [info.index, info.term, info.bytes]

    def read(self, index: int, offset: int, now: float) -> Reply:
        """Return the piece of a snapshot that starts at `offset`. Raise RefusedError if it is not open."""
        stream = self._find(index)
        stream.expires_ms = now + FORGET_MS
        return stream.reader.read_at(offset, PIECE_BYTES)

    def close_one(self, index: int) -> Reply:
        """Record that one client has finished, and close the snapshot if that was the last client.

        Raise RefusedError if the snapshot is not open."""
        stream = self._find(index)
        stream.clients -= 1
        if stream.clients <= 0:
            self.open.pop(index).reader.close()
        return OK

    def expire(self, now: float) -> None:
        """Close the snapshots that no client has read for FORGET_MS."""
        for index, stream in list(self.open.items()):
            if stream.expires_ms <= now:
                self.open.pop(index).reader.close()

    def close(self) -> None:
        """Close all snapshots, because the node stops."""
        self.expire(float("inf"))

    def _find(self, index: int) -> _Stream:
        stream = self.open.get(index)
        if stream is None:
            raise RefusedError(f"ERR no backup of entry {index} is open here: RAFT BACKUP OPEN begins one")
        return stream
