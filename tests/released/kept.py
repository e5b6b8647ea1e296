"""The data that is kept of each release: NAME.tar.gz, as write.py makes it."""

from __future__ import annotations

import tarfile
from functools import cache
from pathlib import Path

from super_node.machine.prerelease_marks import NAME as PRERELEASE
from super_node.raft.storage.snapshot_format import read_chunks

HERE = Path(__file__).parent
CLUSTER = "released"


def archive_of(release: str) -> Path:
    """Where the data of a release is kept."""
    return HERE / f"{release}.tar.gz"


@cache
def state_of_74e8c6b() -> bytes:
    """The state in its newest snapshot."""
    with tarfile.open(archive_of(PRERELEASE)) as archive:
        newest = max(name for name in archive.getnames() if name.endswith(".snap"))
        file = archive.extractfile(newest)
        assert file is not None
        content = file.read()
    return b"".join(read_chunks(lambda at, size: content[at : at + size]))
