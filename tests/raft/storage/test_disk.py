"""A file that cannot be looked at is not taken for one that is absent."""

from __future__ import annotations

from pathlib import Path

import pytest

from raft.storage.disk import Disk, ensure_directory, read_file
from raft.storage.errors import StorageError


@pytest.fixture
def unreadable(tmp_path: Path) -> Path:
    """stat() fails with ELOOP, which Path.exists() hides in every Python, as it hides EIO from 3.14 on."""
    path = tmp_path / "vote"
    path.symlink_to(path)
    return path


def test_only_a_missing_file_is_absent(unreadable: Path) -> None:
    assert read_file(Disk(), unreadable.with_name("missing"), 100) is None
    with pytest.raises(StorageError, match="vote"):
        read_file(Disk(), unreadable, 100)


def test_a_directory_that_cannot_be_looked_at_is_named(unreadable: Path) -> None:
    with pytest.raises(StorageError, match="vote"):
        ensure_directory(Disk(), unreadable)
