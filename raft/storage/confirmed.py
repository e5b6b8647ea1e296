"""The file `confirmed.json`: what the members have confirmed to this node (raft/peers/confirmations.py).

    {"identity of a data directory": [term, index], …}

Raft does not depend on it. A node without it starts, and learns it anew from its peers.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import msgspec

from raft.storage.disk import Disk, read_file, replace_file
from raft.storage.errors import DiskFullError

NAME = "confirmed.json"
MAX_BYTES = 1 << 20
_Number = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
Marks = dict[str, tuple[_Number, _Number]]

log = logging.getLogger(__name__)


class ConfirmedFile:
    """The file and the marks that it holds. One thread at a time. Raises StorageError if the disk fails."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / NAME
        self.marks: Marks = {}
        try:
            self.marks = msgspec.json.decode(read_file(Disk(), self._path, MAX_BYTES) or b"{}", type=Marks)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            log.warning("%s: damaged, and written anew; check the disk: %s", self._path, error)

    def save(self, marks: Marks) -> None:
        """Replace the file if these are news. On a full disk it stays as it is."""
        if marks != self.marks:
            with suppress(DiskFullError):
                replace_file(Disk(), self._path, msgspec.json.encode(marks))
                self.marks = marks
