"""The backup file, format version 1, with its reader and its writer.

A backup has the header, the checksummed chunks and the footer of a snapshot file
(raft/storage/snapshot_format.py). The header has the index and the term of the last entry that the backup
covers, the cluster's name, and an empty configuration, because a restore chooses new members. The chunks are:

1. The manifest, in one chunk: the 18 bytes "super-raft backup\\n", and then `Manifest` in JSON.
2. The log entries from `snapshot_index` + 1 to the header's index. A backup of a running cluster has none.
   Each entry begins a chunk, and continues in further chunks if it is too long for one chunk.

        0  term    u64   little-endian
        8  length  u32   the length of `data` in bytes
       12  kind    u8    a raft.core.messages.EntryKind
       13  data

3. The chunks of the snapshot at `snapshot_index`, unchanged. There are none if `snapshot_index` is 0.

Every later version begins with the same 18 bytes, and has the field `format_version` in its manifest.
"""

from __future__ import annotations

import os
import secrets
import struct
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Annotated

import msgspec

from ..core.messages import Entry, EntryKind
from ..settings.modes import LIBRARY, configured_name, is_library_cluster, title_of
from ..storage.disk import Disk, ReadOnlyDisk, read_part
from ..storage.errors import CorruptSnapshotError, StorageError
from ..storage.snapshot_format import MAGIC, MAX_CHUNK, SnapshotEncoder, SnapshotHeader
from ..storage.snapshots import SYNC_BYTES, SnapshotFile
from .errors import BackupError

VERSION = 1
MARKER = b"super-raft backup\n"
_ENTRY = struct.Struct("<QIB")
_Position = Annotated[int, msgspec.Meta(ge=0)]

Progress = Callable[[str, int, int], None]  # receives the step, the units done, and their total


def quiet(_step: str, _done: int, _total: int) -> None:
    """Ignore progress."""


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """Where a backup comes from, and which part of it is a snapshot."""

    format_version: int
    release: str  # of the program that wrote the backup
    taken_at: Annotated[datetime, msgspec.Meta(tz=True)]
    cluster_id: str  # "" if the node did not know it yet
    node_id: int
    snapshot_index: _Position  # 0 if there is no snapshot
    snapshot_term: _Position
    diverged: bool = False  # the node had stopped because its state differed from the others'


class _Versioned(msgspec.Struct):
    """The one field that the manifest has in every format version."""

    format_version: int


@dataclass(frozen=True)
class Contents:
    """All that a backup file stores. Each iterable is read once, the entries first."""

    cluster: str  # the value of cluster.name
    index: int  # the last entry that the backup covers
    term: int
    manifest: Manifest
    entries: Iterable[Entry]
    snapshot_chunks: Iterable[bytes]


class BackupFile:
    """A backup on disk. The constructor and all methods raise BackupError if it is unreadable or invalid."""

    def __init__(self, path: Path, disk: Disk | None = None) -> None:
        """Read the header and the manifest."""
        self.path = path
        disk = disk or ReadOnlyDisk()
        with self._reading():
            if read_part(disk, path, len(MAGIC)) != MAGIC:
                raise BackupError(f"{path}: is not a backup: choose a file that `super-raft backup` wrote")
            self._file = SnapshotFile(disk, path)
            header = self._file.header
            if not is_library_cluster(header.cluster):
                raise BackupError(f"{path}: belongs to {title_of(header.cluster)}: use its command `restore`")
            self.manifest = self._decode_manifest(next(self._file.chunks(), b""))

        self.size = self._file.size
        self.cluster = configured_name(header.cluster)
        self.index = header.index
        self.term = header.term

    def verify(self, progress: Progress = quiet) -> None:
        """Read and check every byte."""
        for _ in self.snapshot_chunks(lambda done, total: progress("verifying", done, total)):
            pass

    def entries(self) -> Iterator[Entry]:
        """Yield the log entries that follow the snapshot."""
        with self._reading():
            yield from self._decode_entries(self._file.chunks())

    def snapshot_chunks(self, on_progress: Callable[[int, int], None] | None = None) -> Iterator[bytes]:
        """Yield the snapshot's chunks. The whole file is verified once the iterator is exhausted."""
        with self._reading():
            chunks = self._file.chunks(on_progress)
            for _ in self._decode_entries(chunks):
                pass
            for chunk in chunks:
                if not self.manifest.snapshot_index:
                    raise self._damaged("data follows its last entry")
                yield chunk

    def _decode_manifest(self, chunk: bytes) -> Manifest:
        if not chunk.startswith(MARKER):
            raise BackupError(
                f"{self.path}: is a node's snapshot, not a backup. Create a backup of that node's directory "
                "with `super-raft backup FILE --from DIRECTORY`, which includes the later writes in its log"
            )

        encoded = chunk.removeprefix(MARKER)
        try:
            version = msgspec.json.decode(encoded, type=_Versioned).format_version
            if version != VERSION:
                raise BackupError(
                    f"{self.path}: has format version {version}, this release reads version {VERSION}: "
                    "install the release that wrote it, or a newer one"
                )
            manifest = msgspec.json.decode(encoded, type=Manifest)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise self._damaged(f"its manifest is invalid: {error}") from error

        has_snapshot = manifest.snapshot_index > 0
        if manifest.snapshot_index > self._file.header.index or has_snapshot != (manifest.snapshot_term > 0):
            raise self._damaged("its manifest names an impossible snapshot")
        return manifest

    def _decode_entries(self, chunks: Iterator[bytes]) -> Iterator[Entry]:
        """Consume the chunks that precede the snapshot, and yield the entries in them."""
        next(chunks)  # the manifest
        last_term = self.manifest.snapshot_term
        for index in range(self.manifest.snapshot_index + 1, self.index + 1):
            first = next(chunks, b"")
            if len(first) < _ENTRY.size:
                raise self._damaged(f"entry {index} is missing")
            term, length, kind = _ENTRY.unpack_from(first)

            data = bytearray(first[_ENTRY.size :])
            while len(data) < length and (chunk := next(chunks, b"")):
                data += chunk
            if len(data) != length or term < max(last_term, 1) or kind not in EntryKind:
                raise self._damaged(f"entry {index} is invalid")

            last_term = term
            yield Entry(index, term, kind, bytes(data))

        if last_term != self.term:
            raise self._damaged(f"it ends with term {last_term}, but its header says term {self.term}")

    def _damaged(self, reason: str) -> BackupError:
        return BackupError(f"{self.path}: is damaged: {reason}. Use another copy, or another backup")

    @contextmanager
    def _reading(self) -> Iterator[None]:
        try:
            yield
        except CorruptSnapshotError as error:
            raise self._damaged(f"at byte {error.offset}, {error.reason}") from error
        except StorageError as error:
            raise BackupError(str(error)) from error
        except OSError as error:
            raise BackupError(f"{self.path}: cannot be read: {error.strerror}") from error


def encode_backup(contents: Contents) -> Iterator[bytes]:
    """Yield the bytes of a backup file, in pieces."""
    header = SnapshotHeader(contents.index, contents.term, LIBRARY.prefix + contents.cluster, b"")
    encoder = SnapshotEncoder(header)
    yield encoder.header()
    yield encoder.chunk(MARKER + msgspec.json.encode(contents.manifest))

    for entry in contents.entries:
        record = _ENTRY.pack(entry.term, len(entry.data), entry.kind) + entry.data
        for start in range(0, len(record), MAX_CHUNK):
            yield encoder.chunk(record[start : start + MAX_CHUNK])

    for chunk in contents.snapshot_chunks:
        yield encoder.chunk(chunk)
    yield encoder.footer()


def check_target(path: Path, *, replace: bool) -> None:
    """Raise BackupError unless a backup can get this name. If `replace` is true, a file may have it now."""
    if not os.path.isdir(path.parent):  # noqa: PTH112 - never raises
        raise BackupError(f"{path}: there is no directory {path.parent}: create it, or correct the path")
    if not os.path.lexists(path):
        return
    if path.is_symlink() or not path.is_file():
        raise BackupError(f"{path}: exists, and is not a regular file: name the file for the backup")
    if not replace:
        raise BackupError(f"{path}: exists: choose another name, or pass --force to replace the file")


def write_backup(path: Path, contents: Contents, progress: Progress, *, replace: bool) -> BackupFile:
    """Write a backup under a temporary name, fsync it, read it back, and only then give it its name.

    Raise BackupError on failure. After any error, nothing has changed."""
    temporary = path.with_name(f".super-raft-{secrets.token_hex(4)}.tmp")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        try:
            with os.fdopen(descriptor, "wb") as file:
                synced = 0
                for piece in encode_backup(contents):
                    file.write(piece)
                    if file.tell() - synced >= SYNC_BYTES:  # a node's log may be on the same disk
                        os.fdatasync(descriptor)
                        synced = file.tell()
                file.flush()
                os.fsync(descriptor)
                os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)  # verify the disk, not the cache

            BackupFile(temporary).verify(progress)
            check_target(path, replace=replace)
            temporary.replace(path)
        finally:
            temporary.unlink(missing_ok=True)
        Disk().fsync_dir(path.parent)
    except OSError as error:
        raise BackupError(f"{path}: cannot be written: {error.strerror}. Choose another place") from error
    return BackupFile(path)
