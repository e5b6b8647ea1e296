"""Writes files that contain accounts or amounts, so that only their owner can read them."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path


def write_private(path: Path, content: bytes, *, sync: bool = True) -> None:
    """Create or replace the file in one step, without the system's temporary directory. Raises OSError.

    sync: the file is whole after a power failure too."""
    descriptor, partial = tempfile.mkstemp(dir=path.parent, prefix=".", suffix=".partial")
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            if sync:
                file.flush()
                os.fsync(descriptor)
        Path(partial).replace(path)
    except BaseException:
        Path(partial).unlink(missing_ok=True)
        raise


def check_writable(directory: Path) -> None:
    """Raise OSError unless a file can be created in the directory."""
    tempfile.TemporaryFile(dir=directory).close()
