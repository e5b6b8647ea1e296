"""The file `confirmed.json`: what the members have confirmed to this node (raft/peers/confirmations.py).

    {"marks": {"identity of a data directory": [term, index], …}, "cluster_id": "…", "crc": CRC32C}

cluster_id: "" until it is committed. The log has it too, but does not tell a starting node what is committed.
crc: of the marks' JSON, followed by cluster_id.

Raft does not depend on it. A node without it starts, and learns it anew from its peers.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path

import google_crc32c
import msgspec

from super_node.raft.storage.disk import Disk, read_file, replace_file
from super_node.raft.storage.errors import DiskFullError

NAME = "confirmed.json"
MAX_BYTES = 1 << 20
Marks = dict[str, tuple[int, int]]

log = logging.getLogger(__name__)


class Confirmed(msgspec.Struct, frozen=True):
    """The file's content. Without the checksum a flipped bit here would have a sound peer refused."""

    marks: Marks
    crc: int
    cluster_id: str = ""


def _sealed(marks: Marks, cluster_id: str) -> Confirmed:
    return Confirmed(marks, google_crc32c.value(msgspec.json.encode(marks) + cluster_id.encode()), cluster_id)


class ConfirmedFile:
    """The file and what it holds. One thread at a time. Raises StorageError if the disk fails."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / NAME
        self.marks: Marks = {}
        self.cluster_id = ""
        content = read_file(Disk(), self._path, MAX_BYTES)
        if content is None:
            return
        with suppress(msgspec.MsgspecError, UnicodeDecodeError):
            found = msgspec.json.decode(content, type=Confirmed)
            if found == _sealed(found.marks, found.cluster_id):
                self.marks, self.cluster_id = found.marks, found.cluster_id
                return
        log.warning("%s: damaged, and rewritten: check the disk", self._path)

    def save(self, marks: Marks, cluster_id: str) -> None:
        """Write the file if the marks or the id have changed. An empty cluster_id keeps the saved one.
        If the disk is full, the old file stays."""
        news = marks, cluster_id or self.cluster_id
        if news != (self.marks, self.cluster_id):
            with suppress(DiskFullError):
                replace_file(Disk(), self._path, msgspec.json.encode(_sealed(*news)))
                self.marks, self.cluster_id = news
