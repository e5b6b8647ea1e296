"""The backup file, and a backup of a snapshot that arrives in pieces."""

from __future__ import annotations

import errno
import os
import tracemalloc
from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise, repeat
from pathlib import Path

import pytest

from super_node.raft.backup.errors import BackupError, TransferError
from super_node.raft.backup.file import BackupFile, Contents, encode_backup, quiet, write_backup
from super_node.raft.backup.sources import contents_of_stream
from super_node.raft.core.messages import Entry
from super_node.raft.storage.snapshot_format import MAX_CHUNK, SnapshotEncoder, SnapshotHeader
from super_node.raft.storage.snapshots import SYNC_BYTES
from tests.raft.backup.support import ENTRIES, contents_with


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "jobs.backup"


def snapshot_file(chunks: Iterator[bytes], cluster: str = "machine:jobs") -> Iterator[bytes]:
    encoder = SnapshotEncoder(SnapshotHeader(7, 2, cluster, b"members"))
    yield encoder.header()
    yield from map(encoder.chunk, chunks)
    yield encoder.footer()


@pytest.mark.parametrize(
    "contents",
    [
        contents_with(),
        contents_with(entries=()),
        contents_with([Entry(1, 1, 0, b""), Entry(2, 1, 1, b"x")], chunks=()),
        contents_with([Entry(8, 2, 1, bytes(MAX_CHUNK - 13)), Entry(9, 2, 1, b"x" * 2 * MAX_CHUNK)]),
        contents_with(chunks=[bytes(MAX_CHUNK), b"x"]),
    ],
    ids=["both", "no log", "no snapshot", "long entries", "long chunk"],
)
def test_a_backup_has_what_was_written(path: Path, contents: Contents) -> None:
    backup = write_backup(path, contents, quiet, replace=False)
    assert (backup.cluster, backup.manifest) == (contents.cluster, contents.manifest)
    assert (backup.index, backup.term) == (contents.index, contents.term)
    assert list(backup.entries()) == list(contents.entries)
    assert list(backup.snapshot_chunks()) == list(contents.snapshot_chunks)
    assert path.stat().st_mode & 0o777 == 0o600
    assert list(path.parent.iterdir()) == [path]


def test_every_changed_missing_or_added_byte_is_detected(path: Path) -> None:
    content = b"".join(encode_backup(contents_with()))
    variants = [content + b"\0"]
    for offset in range(len(content)):
        variants.append(content[:offset])
        variants.append(content[:offset] + bytes([content[offset] ^ 1]) + content[offset + 1 :])

    for variant in variants:
        path.write_bytes(variant)
        with pytest.raises(BackupError, match=path.name):
            BackupFile(path).verify()


@pytest.mark.parametrize(
    ("pieces", "named"),
    [
        ([b"cluster:\n  name: jobs\n"], "not a backup"),
        (snapshot_file(iter([b"state"])), "--from"),
        (snapshot_file(iter([b"state"]), cluster="jobs"), "the super node program"),
        (encode_backup(contents_with(version=2)), "format version 2"),
        (encode_backup(contents_with(chunks=())), "is missing"),
        (encode_backup(contents_with([Entry(8, 1, 1, b"")])), "entry 8 is invalid"),
        (encode_backup(contents_with([Entry(8, 2, 9, b"")])), "entry 8 is invalid"),
        (encode_backup(replace(contents_with(), term=4)), "term 4"),
    ],
)
def test_another_file_is_refused_with_the_reason(path: Path, pieces: Iterator[bytes], named: str) -> None:
    path.write_bytes(b"".join(pieces))
    with pytest.raises(BackupError, match=named):
        BackupFile(path).verify()


def test_a_failed_backup_keeps_the_previous_one(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path.write_bytes(b"previous")
    with pytest.raises(BackupError, match="--force"):
        write_backup(path, contents_with(), quiet, replace=False)
    with pytest.raises(BackupError, match="is damaged"):
        write_backup(path, replace(contents_with(), entries=ENTRIES[:1]), quiet, replace=True)

    def fail(_: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(BackupError, match="No space"):
        write_backup(path, contents_with(), quiet, replace=True)
    assert list(path.parent.iterdir()) == [path]
    assert path.read_bytes() == b"previous"


@pytest.mark.parametrize("piece_bytes", [1, 7, 1000])
def test_a_stream_may_be_cut_anywhere(path: Path, piece_bytes: int) -> None:
    file = b"".join(snapshot_file(iter([b"one", b"two"])))
    pieces = (file[start : start + piece_bytes] for start in range(0, len(file), piece_bytes))
    backup = write_backup(path, contents_of_stream(pieces, len(file), "id", 3, quiet), quiet, replace=False)
    assert (backup.cluster, backup.index, backup.term) == ("jobs", 7, 2)
    assert list(backup.snapshot_chunks()) == [b"one", b"two"]


@pytest.mark.parametrize("ending", ["early", "damaged", "reset"])
def test_a_broken_stream_leaves_no_file(path: Path, ending: str) -> None:
    def pieces() -> Iterator[bytes]:
        *beginning, footer = snapshot_file(iter([b"one"]))
        yield from beginning
        if ending == "reset":
            raise ConnectionResetError
        if ending == "damaged":
            yield footer[:-1] + b"?"

    with pytest.raises(TransferError):
        write_backup(path, contents_of_stream(pieces(), 100, "id", 3, quiet), quiet, replace=False)
    assert list(path.parent.iterdir()) == []


def test_memory_does_not_grow_with_the_backup(path: Path) -> None:
    pieces = snapshot_file(repeat(bytes(MAX_CHUNK), 80))
    tracemalloc.start()
    try:
        write_backup(path, contents_of_stream(pieces, 0, "id", 3, quiet), quiet, replace=False)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < path.stat().st_size / 5


def test_a_log_on_the_same_disk_never_waits_for_the_whole_backup(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced_sizes = [0]
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda fd: synced_sizes.append(os.fstat(fd).st_size))
    write_backup(path, contents_with(chunks=[bytes(MAX_CHUNK)] * 20), quiet, replace=False)
    assert max(after - before for before, after in pairwise(synced_sizes)) < 2 * SYNC_BYTES
