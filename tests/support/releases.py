"""The files of an earlier commit."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.support.cluster import ROOT

COMMITS = {
    "0.1.0": "b0272b2",
    "0.8.0": "554029b",
    "0.9.0": "4f58074",
    "0.10.0": "f283046f",
    "0.11.0": "6b3d6bf1",
    "0.12.0": "1b02af95",
    "0.13.0": "02189d34",
    "0.14.0": "fee9101c",
}


def unpack(commit: str, place: Path) -> Path:
    """Write the commit's files into a directory. Raises OSError or CalledProcessError without its history."""
    done = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=True)
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as archive:
        archive.extractall(place)
    return place


def checkout(release: str, place: Path) -> Path:
    """Write a release's files into a directory. Skip the test if git lacks that release."""
    commit = COMMITS[release]
    try:
        return unpack(commit, place)
    except OSError, subprocess.CalledProcessError:
        pytest.skip(f"release {release} (commit {commit}) is not here: this needs the whole history of git")
