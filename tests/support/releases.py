"""The files of an earlier commit."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path

from tests.support.cluster import ROOT


def unpack(commit: str, place: Path) -> Path:
    """Write the commit's files into a directory. Raises OSError or CalledProcessError without its history."""
    done = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=True)
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # not before Python 3.11.4
        archive.extractall(place)
    return place
