"""The file `diverged.txt`, which keeps a node from starting on data that the cluster must not use.

Without the file, a supervisor would restart such a node, and the node would serve clients until it detects
the problem again. The file contains the message of the DivergedError, which names the fix.
"""

from __future__ import annotations

import logging
from pathlib import Path

from .disk import Disk, replace_file, sync_and_read_file
from .errors import DiskFullError, DivergedError, StorageError

NAME = "diverged.txt"
MAX_BYTES = 1 << 20

log = logging.getLogger(__name__)


def mark_diverged(directory: Path, error: DivergedError) -> None:
    """Store the error in the data directory. A failure is only logged, because the node stops anyway."""
    try:
        replace_file(Disk(), directory / NAME, str(error).encode())
    except (StorageError, DiskFullError) as failure:
        log.error("%s", failure)


def refuse_if_diverged(directory: Path) -> None:
    """Raise DivergedError if mark_diverged() has marked the data directory."""
    message = sync_and_read_file(Disk(), directory / NAME, MAX_BYTES)
    if message is not None:
        raise DivergedError(f"{directory / NAME}: {message.decode(errors='replace')}")
