"""The file `confirmed.json`: what the members have confirmed to this node (raft/peers/confirmations.py).

    {"marks": {"identity of a data directory": [term, index], …}, "crc": CRC32C of the marks' JSON}

Raft does not depend on it. A node without it starts, and learns it anew from its peers.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path

import google_crc32c
import msgspec

from raft.storage.disk import Disk, read_file, replace_file
from raft.storage.errors import DiskFullError

NAME = "confirmed.json"
MAX_BYTES = 1 << 20
Marks = dict[str, tuple[int, int]]

log = logging.getLogger(__name__)


class Confirmed(msgspec.Struct, frozen=True):
    """The file's content. Without the checksum a flipped bit here would have a sound peer refused."""

    marks: Marks
    crc: int


def _sealed(marks: Marks) -> Confirmed:
    return Confirmed(marks, google_crc32c.value(msgspec.json.encode(marks)))


class ConfirmedFile:
    """The file and the marks that it holds. One thread at a time. Raises StorageError if the disk fails."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / NAME
        self.marks: Marks = {}
        content = read_file(Disk(), self._path, MAX_BYTES)
        if content is None:
            return
        with suppress(msgspec.MsgspecError, UnicodeDecodeError):
            found = msgspec.json.decode(content, type=Confirmed)
            if found == _sealed(found.marks):
                self.marks = found.marks
                return
        log.warning("%s: damaged, and written anew: check the disk", self._path)

    def save(self, marks: Marks) -> None:
        """Replace the file if these are news. On a full disk it stays as it is."""
        if marks != self.marks:
            with suppress(DiskFullError):
                replace_file(Disk(), self._path, msgspec.json.encode(_sealed(marks)))
                self.marks = marks
