"""Checks the integrity of a stopped node's data, a backup or a snapshot, without changing it.

Each file is checked separately, so that all damage is reported, and each snapshot's state is loaded. The
verdict matches that of a real start: the node's own code opens the directory, through a read-only disk.
"""

from __future__ import annotations

import gc
import os
from itertools import chain
from pathlib import Path
from typing import NamedTuple

import msgspec

from super_node.machine import prerelease, prerelease_marks
from super_node.machine.machine import Machine
from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.raft.settings.modes import is_library_cluster, title_of
from super_node.raft.storage import hard_state, identity, segments, snapshot_format
from super_node.raft.storage.disk import Disk, ReadOnlyDisk
from super_node.raft.storage.errors import (
    CorruptFileError,
    DirectoryLockedError,
    IdentityError,
    SnapshotFormatError,
    StorageError,
)
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.storage.record import FormatError, VersionMismatchError, decode_header, scan_segment
from super_node.raft.storage.snapshots import SnapshotFile
from super_node.raft.version import OtherReleaseError
from super_node.runtime.progress import Advance, DoneSoFar
from super_node.server.prerelease import refuse_prerelease

LARGE = 1 << 20  # bytes of a snapshot


class FileReport(msgspec.Struct, frozen=True):
    """The result for one file. `what` is its kind, `content` describes it, `problem` is None if intact."""

    file: str
    what: str
    bytes: int
    content: str = ""
    problem: str | None = None


class DirectoryReport(msgspec.Struct, frozen=True):
    """The result for a data directory.

    `sound` is true if a node would start from it; otherwise `problem` says why not. `notes` lists what a node
    would repair at startup.
    """

    directory: str
    sound: bool
    node_id: int | None
    cluster: str | None
    problem: str | None
    notes: tuple[str, ...]
    files: tuple[FileReport, ...]


class LoadedFile(NamedTuple):
    """A fully verified snapshot file. `of_prerelease` is true if a version before 0.1.0 wrote it."""

    header: snapshot_format.SnapshotHeader
    machine: Machine
    of_prerelease: bool
    may_be_uncommitted: bool = False  # the state includes the tail of a log: see survivor.py

    def describe(self) -> str:
        """What it holds, for people."""
        old = f", of {prerelease_marks.NAME}: `restore` migrates it" if self.of_prerelease else ""
        return f"up to entry {self.header.index}, term {self.header.term}{old}"


def verify(directory: Path, on_total: Advance, advance: Advance) -> DirectoryReport:
    """Checks every checksum. on_total(bytes in all) first, then advance(more bytes).

    Raises DirectoryLockedError while a node runs there, StorageError if there is no such directory.
    """
    names = data_files(directory)
    on_total(sum(_size(directory / name) for name in names))
    lock = identity.DirectoryLock(directory, ReadOnlyDisk())  # no node can start meanwhile
    try:
        reports = [_check(directory, name, advance) for name in names]
    finally:
        lock.release()
    problem, notes, who = _start(directory)
    found = next((report.problem for report in reports if report.problem is not None), None)
    return DirectoryReport(
        directory=str(directory),
        sound=problem is None and found is None,
        node_id=None if who is None else who.node_id,
        cluster=None if who is None else who.cluster,
        problem=problem or found,
        notes=tuple(notes),
        files=tuple(reports),
    )


def verify_backup(file: Path, on_total: Advance, advance: Advance) -> DirectoryReport:
    """Check one snapshot file, whatever its name. `restore` accepts a file that is reported as sound.

    Raises StorageError if the file cannot be read."""
    on_total(_size(file))

    cluster = None
    content = ""
    problem = None
    try:
        loaded = load_file(file, advance)
        content = loaded.describe()
        cluster = loaded.header.cluster
    except (CorruptFileError, OtherReleaseError, SnapshotFormatError) as error:
        problem = _problem(error, file)

    report = FileReport(file.name, "snapshot", _size(file), content, problem)
    return DirectoryReport(
        directory=str(file),
        sound=problem is None,
        node_id=None,
        cluster=cluster,
        problem=problem,
        notes=(),
        files=(report,),
    )


def load_file(file: Path, advance: Advance) -> LoadedFile:
    """Verifies a snapshot file under any name and loads the state in it, also one of 74e8c6b.

    Raises StorageError, OtherReleaseError, and SnapshotFormatError, also for a ledger that contradicts
    itself."""
    if _size(file) > LARGE:
        gc.collect()  # a machine refers to itself: the one before would stay in memory
    snapshot = SnapshotFile(ReadOnlyDisk(), file)
    _refuse_other_mode(file, snapshot.header.cluster)
    header, chunks = snapshot.header, snapshot.chunks(DoneSoFar(advance))
    first = next(chunks, b"")
    old = prerelease_marks.is_prerelease_state(first)
    machine = (prerelease.load if old else Machine.load)(header.cluster, chain((first,), chunks))
    if (machine.applied_index, machine.applied_term) != (header.index, header.term):
        raise SnapshotFormatError(
            f"its header says entry {header.index} of term {header.term}, its content "
            f"entry {machine.applied_index} of term {machine.applied_term}"
        )
    return LoadedFile(header, machine, old)


def data_files(directory: Path) -> list[str]:
    """The names of a node's files in a sensible order. Raises StorageError if this is no data directory."""
    try:
        names = os.listdir(directory)  # noqa: PTH208 - names are wanted, not paths
    except OSError as error:
        raise StorageError(f"{directory}: cannot read the directory: {error.strerror}") from error
    nodes = sorted(name for name in names if name.startswith("node-") and (directory / name).is_dir())
    if identity.NAME not in names and nodes:
        raise StorageError(
            f"{directory}: contains the directories of several nodes; choose one: {', '.join(nodes)}"
        )
    logs = sorted(name for name in names if segments.first_index_of(name) is not None)
    snapshots = sorted(name for name in names if snapshot_format.index_of(name) is not None)
    small = (identity.NAME, hard_state.NAME)
    found = [name for name in small if name in names] + snapshots + logs
    backups = [name for name in names if name.endswith(".backup")]
    if not found and backups:
        raise StorageError(f"{directory}: contains backups; choose one, such as {directory / max(backups)}")
    if not found:
        raise StorageError(f"{directory}: this directory contains no node data")
    return found


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0


def read_identity(directory: Path) -> identity.Identity:
    """Return whose directory this is. Raises StorageError and OSError."""
    path = directory / identity.NAME
    if not Disk().exists(path):
        raise IdentityError(f"{path}: missing, so the node that owns this data is unknown")
    who = identity.decode_identity(path.read_bytes(), path)
    _refuse_other_mode(directory, who.cluster)
    return who


def _refuse_other_mode(path: Path, cluster: str) -> None:
    if is_library_cluster(cluster):
        raise IdentityError(f"{path}: belongs to {title_of(cluster)}, and only that program can read it")


def open_read_only(directory: Path, who: identity.Identity, disk: ReadOnlyDisk | None = None) -> NodeStorage:
    """Open and lock a directory as a start would, without changing it."""
    refuse_prerelease(directory, ReadOnlyDisk())
    return NodeStorage.open(
        directory, who.cluster, who.node_id, fsync=False, disk=disk or ReadOnlyDisk(), prepare_ahead=False
    )


def _start(directory: Path) -> tuple[str | None, list[str], identity.Identity | None]:
    """What a start would say: the problem, the notes and whose directory it is."""
    who = None
    try:
        who = read_identity(directory)
        node = open_read_only(directory, who)
    except DirectoryLockedError:
        raise
    except (StorageError, OtherReleaseError, OSError) as error:
        return str(error), [], who
    notes = [note for note in (node.log.torn_tail,) if note is not None]
    node.close()
    return None, notes, who


def _check(directory: Path, name: str, advance: Advance) -> FileReport:
    """One file by itself."""
    path = directory / name
    size = _size(path)
    what, check = "log", _check_segment
    if name == identity.NAME:
        what, check = "identity", _check_identity
    elif name == hard_state.NAME:
        what, check = "hard state", _check_hard_state
    elif snapshot_format.index_of(name) is not None:
        what, check = "snapshot", _check_snapshot
    try:
        content, problem = check(path, advance), None
    except (StorageError, OtherReleaseError, SnapshotFormatError, ConfigurationFormatError, OSError) as error:
        content, problem = "", _problem(error, path)
    return FileReport(name, what, size, content, problem)


def _problem(error: Exception, path: Path) -> str:
    if isinstance(error, CorruptFileError):
        return f"damaged at byte {error.offset}: {error.reason}"
    return str(error).removeprefix(f"{path}: ")


def _check_identity(path: Path, advance: Advance) -> str:
    content = path.read_bytes()
    advance(len(content))
    who = identity.decode_identity(content, path)
    return f"node {who.node_id} of {who.cluster}"


def _check_hard_state(path: Path, advance: Advance) -> str:
    content = path.read_bytes()
    advance(len(content))
    state = hard_state.decode_hard_state(content, path)
    return f"term {state.term}, vote {'none' if state.voted_for is None else state.voted_for}"


def _check_snapshot(path: Path, advance: Advance) -> str:
    loaded = load_file(path, advance)
    header = loaded.header
    if path.name != snapshot_format.snapshot_name(header.index):
        raise CorruptFileError(path, 16, f"its header says that it covers entry {header.index}")
    decode_configuration(header.configuration)
    return loaded.describe()


def _check_segment(path: Path, advance: Advance) -> str:
    blob = path.read_bytes()
    try:
        first, _ = decode_header(blob)
        if path.name != segments.segment_name(first):
            raise FormatError(0, f"its header says that it begins with entry {first}")
        scan = scan_segment(blob, first, 0)
    except FormatError as error:
        raise CorruptFileError(path, error.offset, error.reason) from error
    except VersionMismatchError as error:
        raise StorageError(f"{path}: has format version {error.version}") from error
    finally:
        advance(len(blob))
    count = len(scan.offsets)
    text = f"entries {first} to {first + count - 1}" if count else "no entries"
    # Whether a bad record is a torn tail or damage is for the start to say, which sees all files.
    return text if scan.fault is None else f"{text}; then byte {scan.end}: {scan.fault}"
