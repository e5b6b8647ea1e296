"""A file that cannot be looked at is not taken for one that is absent."""

from __future__ import annotations

import os
import threading
from pathlib import Path

import pytest

from super_node.raft.storage.disk import LARGE_FILE_BYTES, Disk, ensure_directory, sync_and_read_file
from super_node.raft.storage.errors import StorageError
from tests.support.waiting import eventually


@pytest.fixture
def unreadable(tmp_path: Path) -> Path:
    """stat() fails with ELOOP, which Path.exists() hides in every Python, as it hides EIO from 3.14 on."""
    path = tmp_path / "vote"
    path.symlink_to(path)
    return path


def test_only_a_missing_file_is_absent(unreadable: Path) -> None:
    assert sync_and_read_file(Disk(), unreadable.with_name("missing"), 100) is None
    with pytest.raises(StorageError, match="vote"):
        sync_and_read_file(Disk(), unreadable, 100)


def test_a_directory_that_cannot_be_looked_at_is_named(unreadable: Path) -> None:
    with pytest.raises(StorageError, match="vote"):
        ensure_directory(Disk(), unreadable)


def test_a_large_file_is_gone_at_once_and_another_thread_frees_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, close, closers = tmp_path / "large", os.close, []
    path.touch()
    os.truncate(path, LARGE_FILE_BYTES)
    monkeypatch.setattr(os, "close", lambda fd: (close(fd), closers.append(threading.current_thread().name)))
    Disk().unlink(path)
    assert not path.exists()
    eventually(lambda: "unlink" in closers)
    with pytest.raises(FileNotFoundError):
        Disk().unlink(path)
