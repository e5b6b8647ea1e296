"""The file `confirmed.json`, which stores how far the logs of this node and of its peers have come.

A *mark* is the term and the index that a peer has confirmed to this node. If a peer later has a lower term or
a shorter log than its mark, its disk was restored to an older state (raft/peers/confirmations.py). The marks
are stored by *identity*, the random id of a node's data directory.

    {"marks": {"identity of a data directory": [term, index], …, "own": [0, index], "disputed": [0, 0 or 1]},
     "cluster_id": "…", "crc": CRC32C}

The index under "own" is the last entry that this node knew to be both committed and on its own disk. No crash
shortens the log below that entry, so a shorter log is damaged (raft/storage/recovery.py). "disputed" is 1
while no majority agrees with this node's state (raft/worker/digests.py). Both are among the marks so that the
checksum covers them in every release.

`cluster_id` is the cluster's random id, or "" until that id is committed. The Raft log also contains the id,
but a starting node cannot tell from its log whether that entry is committed. `crc` covers the JSON of
`marks`, followed by `cluster_id`.

Raft does not depend on this file. If the file is missing, the node starts, and collects the values again.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path

import google_crc32c
import msgspec

from .disk import Disk, replace_file, sync_and_read_file
from .errors import DiskFullError

NAME = "confirmed.json"
MAX_BYTES = 1 << 20
OWN = "own"
DISPUTED = "disputed"
Marks = dict[str, tuple[int, int]]  # (term, index) by the identity of a data directory

log = logging.getLogger(__name__)


class Confirmed(msgspec.Struct, frozen=True):
    """The file's content. Without the checksum, a flipped bit could cause a healthy peer to be refused."""

    marks: Marks
    crc: int
    cluster_id: str = ""


def _with_checksum(marks: Marks, cluster_id: str) -> Confirmed:
    crc = google_crc32c.value(msgspec.json.encode(marks) + cluster_id.encode())
    return Confirmed(marks, crc, cluster_id)


class ConfirmedFile:
    """The file and its current content. Not thread-safe. The methods raise StorageError if the disk fails."""

    def __init__(self, directory: Path, disk: Disk | None = None) -> None:
        self._path = directory / NAME
        self.marks: Marks = {}
        self.cluster_id = ""
        self.committed_index = 0  # the index under OWN
        self.is_disputed = False

        content = sync_and_read_file(disk or Disk(), self._path, MAX_BYTES)
        if content is None:
            return

        with suppress(msgspec.MsgspecError, UnicodeDecodeError):
            stored = msgspec.json.decode(content, type=Confirmed)
            if stored == _with_checksum(stored.marks, stored.cluster_id):
                self.marks = stored.marks
                _, self.committed_index = self.marks.pop(OWN, (0, 0))
                self.is_disputed = self.marks.pop(DISPUTED, (0, 0)) != (0, 0)
                self.cluster_id = stored.cluster_id
                return
        log.warning("%s: damaged, and rewritten: check the disk", self._path)

    def save(
        self,
        marks: Marks,
        cluster_id: str,
        committed_index: int = 0,
        disk: Disk | None = None,
        *,
        is_disputed: bool = False,
    ) -> None:
        """Write the file if its content has changed. If the disk is full, the old file stays.

        An empty `cluster_id` keeps the saved id, and a lower `committed_index` keeps the saved index."""
        cluster_id = cluster_id or self.cluster_id
        committed_index = max(committed_index, self.committed_index)
        saved = (self.marks, self.cluster_id, self.committed_index, self.is_disputed)
        if (marks, cluster_id, committed_index, is_disputed) == saved:
            return

        content = _with_checksum(
            marks | {OWN: (0, committed_index), DISPUTED: (0, int(is_disputed))}, cluster_id
        )
        with suppress(DiskFullError):
            replace_file(disk or Disk(), self._path, msgspec.json.encode(content))
            self.marks = marks
            self.cluster_id = cluster_id
            self.committed_index = committed_index
            self.is_disputed = is_disputed
