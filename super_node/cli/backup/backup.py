"""`super-node backup FILE`: writes a consistent, checksummed snapshot of a running cluster to one file.

The backup contains every write that was acknowledged before the command started: the command first does a
linearizable read on the node, and accepts only a snapshot at or after that entry. The file is a byte-for-byte
copy of the node's snapshot (raft/storage/snapshot_format.py). It gets its final name only after every
checksum has been verified.
"""

from __future__ import annotations

import argparse
import contextlib
import shlex
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
from rich.markup import escape

from super_node.cli.options import PROGRESS_FILE, Between, add_json
from super_node.cli.output import console, ended_by_sigterm, failed, print_json, progress_bar
from super_node.ledger.lineage import REFUSAL
from super_node.raft.cli.options import add_config
from super_node.raft.storage.disk import Disk, ReadOnlyDisk, ensure_directory
from super_node.raft.storage.errors import CorruptFileError, DiskFullError, StorageError
from super_node.raft.storage.snapshot_format import SnapshotHeader
from super_node.raft.storage.snapshots import PIECE_BYTES, NewSnapshotFile, SnapshotFile
from super_node.raft.text.formatting import counted
from super_node.remote.cluster import ClusterClient, TryNextNode, UnavailableError, connect
from super_node.remote.link import (
    OPEN,
    REPLY_TIMEOUT_S,
    Address,
    Link,
    LinkLost,
    addresses,
    client_settings,
    error_text,
    whole_number,
)
from super_node.remote.reports import problems_in
from super_node.runtime.asking import TRY_AGAIN, parse_info
from super_node.runtime.mounts import missing_mount
from super_node.runtime.program import PROGRAM
from super_node.runtime.progress import Advance, DoneSoFar, Stage
from super_node.server.retention import backups_of_other_clusters, drop_oldest, new_name, origin_of, set_aside
from super_node.settings import SecuritySettings
from super_node.status.problems import Code

TAKE_S = 660.0  # for a snapshot: the node gives its own child ten minutes
RESUMES = 6  # in a row without a new byte, then it is given up
RESUME_PAUSE_S = 0.5
TAKES = 3
PIECES_IN_FLIGHT = 32  # 8 MiB, which is more than Linux lets TCP have in flight by default


class BackupError(Exception):
    """The backup failed and left no file behind. The message names the node or the file."""


class NotOpenError(Exception):
    """The snapshot is not open on the node, which has restarted or closed it after a timeout."""


class Backup(msgspec.Struct, frozen=True):
    """A finished backup: the state after entry `index` of `cluster`, as node `node` at `address` had it."""

    file: str
    cluster: str
    index: int
    term: int
    bytes: int
    node: str
    address: str
    seconds: float
    dropped: tuple[str, ...] = ()  # the files that --keep has removed
    of_other_clusters: tuple[str, ...] = ()  # backups beside it that were kept, newest first
    superseded: bool = False  # the cluster has been restored elsewhere


class Source:
    """The node that the backup comes from. Every method raises BackupError, which names it."""

    def __init__(self, address: Address, node: str, security: SecuritySettings = OPEN) -> None:
        self.address = address
        self._security = security
        self.node = node
        self.is_superseded = False  # whether the node's cluster has a successor
        self._link: Link | None = None

    def __str__(self) -> str:
        host, port = self.address
        return f"node {self.node} at {host}:{port}"

    def close(self) -> None:
        """Closes the connection."""
        if self._link is not None:
            self._link.close()
            self._link = None

    def take(self, floor: int) -> tuple[int, int, int]:
        """Has the node take a snapshot and opens it: (index, term, bytes). It covers entry `floor`."""
        for _ in range(TAKES):  # the one that it may be taking already began before our read
            try:
                with Link(self.address, TAKE_S, self._security) as link:
                    self._judge("RAFT SNAPSHOT", link.ask("RAFT", "SNAPSHOT"))
                opened = self.open()
            except LinkLost as reason:
                raise BackupError(
                    f"{self}: the connection was lost while it took a snapshot: {reason}"
                ) from reason
            if opened[0] >= floor:
                return opened
            self.release(opened[0])
        raise BackupError(
            f"{self}: its newest snapshot ends at entry {opened[0]}, but the backup needs entry {floor} or "
            "later"
        )

    def open(self) -> tuple[int, int, int]:
        """RAFT BACKUP OPEN: (index, term, bytes) of the newest snapshot. Raises LinkLost too."""
        answer = self._judge("RAFT BACKUP OPEN", self._connected().ask("RAFT", "BACKUP", "OPEN"))
        if not isinstance(answer, list) or len(answer) != 3 or not all(isinstance(n, int) for n in answer):
            raise BackupError(f"{self}: returned {answer!r:.100} for RAFT BACKUP OPEN")
        index, term, size = answer
        return index, term, size

    def read(self, index: int, offset: int, size: int) -> Iterator[bytes]:
        """Yield the pieces from `offset` on, up to the first short one. Raises NotOpenError and LinkLost."""
        reads = [("RAFT", "BACKUP", "READ", str(index), str(at)) for at in range(offset, size, PIECE_BYTES)]
        with contextlib.closing(self._connected().stream(reads, PIECES_IN_FLIGHT)) as replies:
            for piece in map(self._piece, replies):
                yield piece
                if len(piece) != PIECE_BYTES:
                    return

    def _piece(self, answer: Any) -> bytes:
        # A well-formed READ gets the generic code ERR for one reason only: a disk error stops the node.
        if (error := error_text(answer)) is not None and not error.startswith((*TRY_AGAIN, "NOPERM")):
            raise NotOpenError(error)
        if not isinstance(self._judge("RAFT BACKUP READ", answer), bytes):
            raise BackupError(f"{self}: returned {answer!r:.100} for RAFT BACKUP READ")
        piece: bytes = answer
        return piece

    def release(self, index: int) -> None:
        """RAFT BACKUP CLOSE, if that is still possible: the node forgets by itself."""
        with contextlib.suppress(LinkLost):
            self._connected().ask("RAFT", "BACKUP", "CLOSE", str(index))

    def _connected(self) -> Link:
        if self._link is None:
            self._link = Link(self.address, REPLY_TIMEOUT_S, self._security, text=False)
        return self._link

    def _judge(self, command: str, answer: Any) -> Any:
        error = error_text(answer)
        if error is not None:
            raise BackupError(f"{self}: {command}: {error}")
        return answer


# --- which node


def find_source(cluster: ClusterClient) -> tuple[Source, int]:
    """Return the first node that answers a linearizable read, and an entry that covers all that was
    acknowledged before. Raises BackupError, which names each node and its failure."""
    try:
        info = cluster.run(_info_after_read)
    except UnavailableError as error:
        raise BackupError(f"no node can serve a read: {error}") from error
    applied = max(0, whole_number(info.get("applied_index", "")) or 0)
    source = Source(cluster.address, info.get("node_id", "?"), cluster.security)
    source.is_superseded = any(problem.code == Code.SUPERSEDED for problem in problems_in(info))
    return source, applied


def _info_after_read(link: Link) -> dict[str, str]:
    # The second read runs in a later iteration: by then the node has published what the first read saw.
    for reply in (link.ask("DBSIZE"), link.ask("DBSIZE"), info := link.ask("RAFT", "INFO")):
        if (error := error_text(reply)) is not None:
            raise TryNextNode(error)
    return parse_info(str(info))


# --- the backup


def back_up(file: Path, cluster: ClusterClient, *, force: bool, stage: Stage, advance: Advance) -> Backup:
    """Writes the backup. Raises BackupError, also for a file that is there already unless force."""
    started = time.monotonic()
    _check_target(file, force)
    stage("asking", None)
    source, floor = find_source(cluster)
    try:
        stage(f"snapshot on node {source.node}", None)
        index, term, size = source.take(floor)
        try:
            header, kept = _fetch(file, source, index, term, size, force, stage, advance)
        finally:
            source.release(index)
    finally:
        source.close()
    host, port = source.address
    seconds = round(time.monotonic() - started, 3)
    address = f"{host}:{port}"
    return Backup(
        file=str(file),
        cluster=header.cluster,
        index=index,
        term=term,
        bytes=size,
        node=source.node,
        address=address,
        seconds=seconds,
        of_other_clusters=kept,
        superseded=source.is_superseded,
    )


def _fetch(
    file: Path, source: Source, index: int, term: int, size: int, force: bool, stage: Stage, advance: Advance
) -> tuple[SnapshotHeader, tuple[str, ...]]:
    """Write the file. Return its header, and the new name of a backup that it must not overwrite."""
    partial = file.with_name(file.name + ".partial")
    new: NewSnapshotFile | None = None
    try:
        new = NewSnapshotFile(Disk(), partial)
        stage(f"reading from node {source.node}", size)
        for piece in _pieces(source, (index, term, size)):
            new.write(piece)
            advance(len(piece))
        stage("verifying", size)
        # Read back, every checksum.
        header = SnapshotFile(ReadOnlyDisk(), partial).verify(DoneSoFar(advance))
        if (header.index, header.term, new.size) != (index, term, size):
            raise BackupError(
                f"{source}: sent a different snapshot from the one it announced; nothing was saved"
            )
        _check_target(file, force)
        kept = set_aside(file, partial)
        new.put_in_place(file)
    except CorruptFileError as error:
        raise BackupError(
            f"{source}: the snapshot that it sent is damaged at byte {error.offset}: {error.reason}. "
            "Nothing was saved; `verify` its data directory, and back up from another node"
        ) from error
    except (StorageError, DiskFullError, OSError) as error:
        raise BackupError(str(error)) from error
    finally:
        if new is not None:
            new.discard()
    return header, kept


def _pieces(source: Source, opened: tuple[int, int, int]) -> Iterator[bytes]:
    """The file's bytes in order. A connection that breaks is taken up again where it broke."""
    index, _, size = opened
    offset = failures = 0
    while offset < size:
        try:
            for piece in source.read(index, offset, size):
                offset, failures = offset + len(piece), 0
                if not piece or offset > size:
                    raise BackupError(
                        f"{source}: its snapshot ends at byte {offset}, but it announced {size} bytes"
                    )
                yield piece
        except (LinkLost, NotOpenError) as reason:
            if failures == RESUMES:
                raise BackupError(
                    f"{source}: the transfer failed at byte {offset} of {size}: {reason}; gave up after "
                    f"{failures} attempts to resume"
                ) from reason
            failures += 1
            if isinstance(reason, NotOpenError):
                _open_again(source, opened)
            else:
                source.close()
                time.sleep(RESUME_PAUSE_S * failures)


def _open_again(source: Source, opened: tuple[int, int, int]) -> None:
    """The node was started again, or has waited too long: its file may still be there."""
    with contextlib.suppress(LinkLost):
        found = source.open()
        if found != opened:
            source.release(found[0])
            raise BackupError(
                f"{source}: restarted during the backup, and its newest snapshot now ends at entry "
                f"{found[0]} instead of {opened[0]}: run the backup again"
            )


def _dated_file(directory: Path) -> Path:
    try:
        ensure_directory(Disk(), directory)
    except (StorageError, DiskFullError, OSError) as error:
        raise BackupError(f"--dir: {error}") from error
    return directory / new_name(time.time())


def _rotate(backup: Backup, keep: int | None) -> Backup:
    new = Path(backup.file)
    try:
        dropped = () if keep is None else drop_oldest(new, keep)
        return msgspec.structs.replace(
            backup, dropped=dropped, of_other_clusters=backups_of_other_clusters(new)
        )
    except OSError as error:
        raise BackupError(f"{backup.file} is intact, but older backups cannot be rotated: {error}") from error


def _check_target(file: Path, force: bool) -> None:
    if file.is_dir():
        raise BackupError(f"{file}: is a directory; give a file name, or use --dir")
    if not file.parent.is_dir():
        raise BackupError(f"{file}: there is no directory {file.parent}")
    try:
        exists = Disk().exists(file)
    except OSError as error:
        raise BackupError(f"{file}: cannot check whether it exists: {error.strerror}") from error
    if exists and not force:
        raise BackupError(
            f"{file}: already exists; use --force to overwrite it, or --dir DIR to write a new file each time"
        )


# --- the command


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node backup`."""
    parser.description = (
        "Write a consistent, checksummed snapshot of a running cluster to one file. The backup contains "
        "every write that was acknowledged before the command started."
    )
    add_config(parser)
    parser.usage = "%(prog)s [options] FILE\n       %(prog)s [options] --dir DIR [--keep N]"
    target = parser.add_mutually_exclusive_group(required=True)
    target.add_argument("file", nargs="?", type=Path, metavar="FILE", help="backup file to write")
    target.add_argument(
        "--dir",
        type=Path,
        metavar="DIR",
        help="write a timestamped file to DIR; outside a terminal, as in cron, print only problems",
    )
    parser.add_argument(
        "--keep",
        type=Between(1, 1_000_000),
        metavar="N",
        help="with --dir: keep the newest N backups of this cluster, and delete older ones (default: keep "
        "all)",
    )
    parser.add_argument(
        "--connect",
        type=addresses,
        metavar="HOST:PORT[,HOST:PORT…]",
        help="client addresses of the nodes; the first available node is used (default: the nearest node in "
        "the configuration)",
    )
    parser.add_argument("--force", action="store_true", help="overwrite FILE if it exists")
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Prints what was backed up; 0, or 1 with one line on standard error. Raises ConfigError."""
    if options.keep is not None and options.dir is None:
        failed("backup", "--keep requires --dir DIR instead of FILE")
        return 2
    if mount_point := missing_mount(options.dir or options.file.parent):
        problem = f"{mount_point} is in /etc/fstab, but is not mounted"
        return failed("backup", f"{problem}, so the backup would be on the local disk. Mount it first")

    try:
        with ended_by_sigterm(), progress_bar() as (stage, advance):
            settings = client_settings(options.config, needed=options.connect is None)
            file = options.file or _dated_file(options.dir)
            with (
                ClusterClient(options.connect, settings.security)
                if options.connect
                else connect(settings, 0, wait_for_nodes=False)
            ) as cluster:
                backup = back_up(file, cluster, force=options.force, stage=stage, advance=advance)
        if options.dir is not None:
            backup = _rotate(backup, options.keep)
    except BackupError as error:
        return failed("backup", error)
    if backup.superseded:
        print(f"warning: do not restore this backup: {REFUSAL}", file=sys.stderr)
    if backup.of_other_clusters:
        print(_other_clusters_warning(backup), file=sys.stderr)
    if options.json:
        print_json(backup)
    elif options.dir is None or sys.stdout.isatty():  # cron mails whatever is printed
        console().print(to_text(backup, options.config))
    return 0


def _other_clusters_warning(backup: Backup) -> str:
    others = backup.of_other_clusters
    newest = {origin_of(Path(file)): file for file in reversed(others)}
    return (
        f"warning: kept {counted(len(others), 'backup')} of {counted(len(newest), 'other cluster')}. "
        f"The last backup of each is: {', '.join(newest.values())}. If {backup.cluster} has lost its data "
        "and started empty, stop it and restore the backup from before the loss; `verify` shows its content. "
        "Otherwise, for example after a restore, move those backups to another directory"
    )


def to_text(backup: Backup, config: Path) -> str:
    """For people: what was backed up, and how to use it."""
    dropped = "".join(f"\nremoved {escape(file)}" for file in backup.dropped)
    words = ["restore", backup.file, "--config", str(config)]
    if config.with_name(PROGRESS_FILE).exists():
        words = ["setup", "--restore", backup.file]
    advice = "" if backup.superseded else f" To restore it: {PROGRAM} {escape(shlex.join(words))}"
    return (
        f"[bold green]{escape(backup.file)}[/bold green]: {backup.bytes:,} bytes, every checksum verified, "
        f"in {backup.seconds} s\n"
        f"cluster {escape(backup.cluster)} up to entry {backup.index} of term {backup.term}, from node "
        f"{escape(backup.node)} at {escape(backup.address)}\n"
        f"It contains every write that was acknowledged before this command started.{advice}{dropped}"
    )
