"""`super-node restore FILE`: creates the data directories of a new cluster from one saved state.

FILE is a backup, a node's snapshot-….snap, or a stopped node's data directory. Every node in config.yaml gets
a directory with a snapshot of that state. The cluster is new even if it keeps the old name: it has a new
random cluster id and new node identities. Its configuration lists these identities from the start, so members
of the old cluster are rejected and the restored nodes can vote immediately.

The directories are built under <data_dir>/.restore-…, synced, read back as at startup, and only then renamed.
So node-<id> is always complete, even if the command is interrupted.
"""

from __future__ import annotations

import argparse
import contextlib
import logging
import os
import secrets
import shlex
import shutil
import time
from collections.abc import Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import msgspec

from super_node.cli.backup import report
from super_node.cli.backup.restored import Restored, RestoredNode
from super_node.cli.backup.restored_settings import RestoredSettings, review_settings
from super_node.cli.backup.roll_forward import RecoveredChanges, RollForwardError, roll_forward
from super_node.cli.backup.still_running import why_in_use
from super_node.cli.backup.survivor import ReplayedLog, load_directory
from super_node.cli.backup.verify import LoadedFile, load_file, verify
from super_node.cli.options import add_config, add_json
from super_node.cli.output import (
    Advance,
    DoneSoFar,
    Stage,
    ended_by_sigterm,
    failed,
    print_json,
    progress_bar,
)
from super_node.database.documents import to_date
from super_node.database.later import SupersededError
from super_node.database.successors import successor_of
from super_node.ledger.enrollment.followers import MEMBER
from super_node.ledger.lineage import Lineage
from super_node.ledger.state import Ledger
from super_node.machine.machine import Machine
from super_node.machine.revocations import after_restore
from super_node.machine.snapshot import SnapshotFormatError, row_count
from super_node.raft.core.configuration import Configuration, Server, encode_configuration
from super_node.raft.core.effects import HardState
from super_node.raft.storage.disk import Disk, ensure_directory
from super_node.raft.storage.errors import CorruptFileError, DirectoryLockedError, DiskFullError, StorageError
from super_node.raft.storage.hard_state import HardStateFile
from super_node.raft.storage.identity import new_identity
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.runtime.formatting import listed
from super_node.runtime.program import PROGRAM
from super_node.runtime.rules import OtherReleaseError
from super_node.settings import Settings, is_loopback, load_settings

TEMPORARY = ".restore-"


class RestoreError(Exception):
    """Nothing was restored and nothing changed; the text names the file."""


class _Recovered(NamedTuple):
    """The new cluster's state."""

    loaded: LoadedFile
    log: ReplayedLog | None
    backup_at: datetime
    later: RecoveredChanges | None
    settings: RestoredSettings


def restore(
    file: Path,
    settings: Settings,
    stage: Stage,
    advance: Advance,
    paid: Sequence[str] | None = None,
    *,
    is_drill: bool = False,
    overrule: bool = False,
) -> Restored:
    """Makes the directories of all of the settings' nodes. Raises RestoreError; then nothing has changed.

    paid: the lists of payouts since the backup. None: take over neither them nor what MongoDB knows.
    is_drill: the new cluster must notify nobody. overrule: accept the backup of a superseded cluster."""
    data_dir = Path(settings.storage.data_dir)
    targets = _targets(file, settings, is_drill=is_drill)
    leftovers = tuple(sorted(str(path) for path in data_dir.glob(f"{TEMPORARY}*")))
    loaded, log, backup_at, later, reviewed = _recover(
        file, settings, paid, stage, advance, is_drill=is_drill, overrule=overrule
    )
    header, machine = loaded.header, loaded.machine
    backup_of, machine.cluster_name = machine.cluster_name, settings.cluster.name
    configuration = new_configuration(settings, later.predecessor if later else "")
    try:
        with _scratch(data_dir) as scratch:
            built = {node_id: scratch / f"node-{node_id}" for node_id in targets}
            _build(built, settings, configuration, machine, stage, advance)
            keys, followers = len(machine.kv.values), len(machine.ledger.followers.in_order)
            users, addresses = len(machine.users.lines), len(machine.ledger.notices.addresses)
            push_tokens = tuple(sorted(machine.ledger.pushes.by_key.values()))
            services = sum(each.kind != MEMBER for each in machine.ledger.followers.in_order)
            owners = len(machine.ledger.owners)
            del machine, loaded  # the check loads what was written, and memory may be short
            _check_built(built, stage, advance)
            _move(built, targets)
    except DiskFullError as error:
        raise RestoreError(f"{error}; nothing was restored") from error
    except (StorageError, OSError) as error:
        raise RestoreError(f"{error}") from error
    nodes = (RestoredNode(each.id, str(targets[each.id]), each.identity) for each in configuration.servers)
    return Restored(
        file=str(file),
        cluster=settings.cluster.name,
        backup_of=backup_of,
        cluster_id=configuration.cluster_id,
        index=header.index,
        term=header.term,
        keys=keys,
        followers=followers,
        nodes=tuple(nodes),
        leftovers=leftovers,
        backup_at=backup_at,
        later=later,
        users=users,
        addresses=addresses,
        push_tokens=push_tokens,
        log=log,
        settings=reviewed,
        services=services,
        owners=owners,
    )


def _targets(file: Path, settings: Settings, *, is_drill: bool) -> dict[int, Path]:
    """Return the nodes' directories. Raises RestoreError if the settings do not allow this restore."""
    if is_drill and (settings.notify.embedded or settings.notify.heartbeat_url):
        raise RestoreError(
            "a drill must notify nobody: remove notify.embedded and notify.heartbeat_url from its "
            "config.yaml and environment"
        )
    targets = {member.id: settings.storage.node_dir(member.id) for member in settings.cluster.nodes}
    for directory in targets.values():
        _check_free(directory, file)
    return targets


def _recover(
    file: Path,
    settings: Settings,
    paid: Sequence[str] | None,
    stage: Stage,
    advance: Advance,
    upto: int | None = None,
    *,
    is_drill: bool,
    overrule: bool,
) -> _Recovered:
    """Load the state, roll it forward, and review its settings. upto: see load_directory."""
    loaded, log = load_state(file, stage, advance, upto)
    if not (overrule or is_drill):
        refuse_superseded(file, loaded)
    backup_at = to_date(loaded.machine.at_ms)
    audited = loaded.machine.ledger.audit_trail.newest
    was_superseded = loaded.machine.ledger.lineage.successor is not None
    _take_over(loaded.machine.ledger, max(loaded.machine.at_ms, time.time_ns() // 1_000_000))
    try:
        later = None if paid is None else roll_forward(loaded, settings, paid, stage, advance)
    except SupersededError:
        assert log is not None
        return _recover(
            file, settings, paid, stage, advance, log.committed_index, is_drill=is_drill, overrule=overrule
        )
    except RollForwardError as error:
        raise RestoreError(f"{error}. Nothing was restored") from error
    after_restore(loaded.machine.directory(), audited)

    continues_database = later is not None and later.database == "continued"
    # With long intervals, MongoDB does not show that the old cluster runs. Its database would be taken away.
    if continues_database and (why := why_in_use(loaded)):
        raise RestoreError(f"{why}. Nothing was restored")

    reviewed = review_settings(
        loaded.machine, settings, audited, is_drill=is_drill, continues_database=continues_database
    )
    reviewed = msgspec.structs.replace(reviewed, was_superseded=was_superseded)
    if is_drill:  # without the secret, it can never pass for a successor
        loaded.machine.ledger.lineage = Lineage()
    return _Recovered(loaded, log, backup_at, later, reviewed)


def refuse_superseded(file: Path, loaded: LoadedFile) -> None:
    """Raise RestoreError if the file's cluster had found its successor, which this restore would stop."""
    successor = loaded.machine.ledger.lineage.successor
    if successor is not None:
        raise RestoreError(
            f"{file}: is from a superseded cluster, and lacks all that its successor {successor.cluster_id} "
            "has paid. Restore the successor's data directory or backup. Only if none is left, add "
            "--overrule. Nothing was changed"
        )


def add_overrule(parser: argparse.ArgumentParser) -> None:
    """Add --overrule."""
    text = "restore the data of a superseded cluster, although it lacks what the successor has paid"
    parser.add_argument("--overrule", action="store_true", help=text)


def _take_over(ledger: Ledger, at_ms: int) -> None:
    """Make the state that of a successor, which has sent no alert yet (notify/marks.py).

    Otherwise it would report the old cluster's problems as resolved."""
    if ledger.lineage.secret:
        ledger.lineage = ledger.lineage.taken_over(at_ms)
    for name in list(ledger.notices.marks):
        if name.startswith(("troubles ", "reminded ")):
            del ledger.notices.marks[name]


def new_configuration(settings: Settings, predecessor: str = "") -> Configuration:
    """The nodes of config.yaml, all with a vote, as a cluster that has never been: new random names.

    predecessor: the id of the cluster in whose database it goes on."""
    servers = tuple(
        Server(each.id, each.host, each.raft_port, each.client_port, each.http_port, secrets.token_hex(16))
        for each in sorted(settings.cluster.nodes, key=lambda member: member.id)
    )
    cluster_id = successor_of(predecessor) if predecessor else secrets.token_hex(16)
    return Configuration(tuple(server.id for server in servers), (), servers, cluster_id)


def _check_free(directory: Path, source: Path) -> None:
    try:
        if source.is_dir() and directory.samefile(source):
            aside = shlex.quote(f"{directory}.old")
            raise RestoreError(
                f"{directory}: is both the source and a new node's directory. Stop the node, run "
                f"`mv {shlex.quote(str(directory))} {aside}`, and restore {aside}. Nothing was changed"
            )
        if any(directory.iterdir()):
            raise RestoreError(
                f"{directory}: is not empty: restore never overwrites a node's data. Move the directory, or "
                "change storage.data_dir. Nothing was changed"
            )
    except FileNotFoundError:
        return
    except OSError as error:
        raise RestoreError(f"{directory}: cannot be read: {error.strerror}") from error


def load_state(
    file: Path, stage: Stage, advance: Advance, upto: int | None = None
) -> tuple[LoadedFile, ReplayedLog | None]:
    """Verify a file or a data directory, and return its state. upto: see load_directory."""
    try:
        if file.is_dir():
            return load_directory(file, stage, advance, upto)
        size = file.stat().st_size
        stage("reading and verifying", size)
        return load_file(file, advance), None
    except DirectoryLockedError as error:
        raise RestoreError(f"{file}: a node is running here; stop it first. Nothing was changed") from error
    except CorruptFileError as error:
        raise RestoreError(
            f"{error.file}: damaged at byte {error.offset}: {error.reason}. Nothing was changed; use another "
            "backup, or a snapshot-….snap file from a node's data directory"
        ) from error
    except OSError as error:
        raise RestoreError(f"{file}: cannot read it: {error.strerror}") from error
    except StorageError as error:
        raise RestoreError(str(error)) from error
    except (OtherReleaseError, SnapshotFormatError) as error:
        raise RestoreError(f"{file}: {error}. Nothing was changed") from error


@contextlib.contextmanager
def _scratch(data_dir: Path) -> Iterator[Path]:
    """A directory beside the nodes', gone at the end with all that is still in it."""
    ensure_directory(Disk(), data_dir)
    scratch = data_dir / f"{TEMPORARY}{secrets.token_hex(4)}"
    scratch.mkdir(mode=0o700)
    try:
        yield scratch
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def _build(
    built: dict[int, Path],
    settings: Settings,
    configuration: Configuration,
    machine: Machine,
    stage: Stage,
    advance: Advance,
) -> None:
    """Everything that a node's directory needs, durable on return. Raises StorageError, DiskFullError."""
    disk = Disk()
    index, term = machine.applied_index, machine.applied_term
    writers = []
    for server in configuration.servers:
        directory = built[server.id]
        ensure_directory(disk, directory)
        new_identity(
            directory,
            settings.cluster.name,
            server.id,
            founding=configuration.servers,
            cluster_id=configuration.cluster_id,
            name=server.identity,
        )
        hard_state = HardStateFile(directory, disk)
        hard_state.load()
        hard_state.save(HardState(term, None))
        store = SnapshotStore.open(directory, machine.cluster_name, disk=disk)
        writers.append(store.writer(index, term, encode_configuration(configuration)))
    stage("writing", row_count(machine))
    for chunk in machine.dump(DoneSoFar(advance)):
        for writer in writers:
            writer.write(chunk)
    for writer in writers:
        writer.commit()


def _check_built(built: dict[int, Path], stage: Stage, advance: Advance) -> None:
    """Reads back what was written, as `verify` and a start do. Raises RestoreError."""
    for node_id, directory in built.items():
        checked = verify(directory, lambda total, n=node_id: stage(f"checking node {n}", total), advance)  # type: ignore[misc]
        if not checked.sound:
            raise RestoreError(
                f"the written data fails verification, so nothing was restored: {checked.problem}"
            )


def _move(built: dict[int, Path], targets: dict[int, Path]) -> None:
    """Gives the directories their names, durably. Renaming onto an empty directory replaces it, onto one that
    has got something meanwhile fails: then those already moved go back."""
    moved: list[int] = []
    try:
        for node_id, directory in built.items():
            os.rename(directory, targets[node_id])  # noqa: PTH104 - as Disk.rename
            moved.append(node_id)
    except BaseException as error:
        for node in moved:
            os.rename(targets[node], built[node])  # noqa: PTH104
        if not isinstance(error, OSError):
            raise
        raise RestoreError(
            f"{targets[node_id]}: cannot be created: {error.strerror}. Nothing was restored"
        ) from error
    Disk().fsync_dir(next(iter(targets.values())).parent)


# --- the command


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node restore`."""
    parser.description = (
        "Create a data directory for every node in the configuration from a backup. The result is a new "
        "cluster, which rejects the nodes of the old cluster. Ledger changes made after the backup are "
        "recovered from MongoDB."
    )
    add_config(parser)
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="a backup, a stopped node's data directory, or a snapshot-….snap file",
    )
    add_json(parser)
    add_overrule(parser)
    later = parser.add_mutually_exclusive_group()
    later.add_argument(
        "--paid",
        action="append",
        default=[],
        metavar="[NAME=]FILE",
        help="the list of a payout that was paid after the backup, so that it is not paid again; may be "
        "repeated",
    )
    later.add_argument(
        "--backup-only",
        action="store_true",
        help="do not recover later changes from MongoDB",
    )
    later.add_argument(
        "--drill", action="store_true", help="as --backup-only, and turn off the nodes' mail and heartbeat"
    )


def run(options: argparse.Namespace) -> int:
    """Prints what was made and what to do next; 0, or 1 with one line on stderr. Raises ConfigError."""
    settings = load_settings(options.config)
    # The storage logs repairs, which reading a survivor's directory does not make.
    logging.getLogger("super_node.raft.storage").setLevel(logging.CRITICAL)
    paid = None if options.backup_only or options.drill else options.paid
    try:
        with ended_by_sigterm(), progress_bar() as (stage, advance):
            restored = restore(
                options.file,
                settings,
                stage,
                advance,
                paid,
                is_drill=options.drill,
                overrule=options.overrule,
            )
    except RestoreError as error:
        return failed("restore", error)
    if restored.later is not None and restored.later.warning is not None:
        failed("restore", f"warning: {report.payout_warning(restored.later)}")
    if restored.settings.replaced:
        failed("restore", f"warning: {report.replacement_warning(restored)}")
    if options.json:
        for warning in report.doubt_warnings(restored.later) if restored.later else ():
            failed("restore", f"warning: {warning}")
        print_json(restored)
    else:
        report.print_report(restored, _next_steps(restored, settings, options.config, is_drill=options.drill))
    return 0


def _next_steps(restored: Restored, settings: Settings, config: Path, *, is_drill: bool) -> list[str]:
    reviewed = restored.settings
    if is_drill:
        steps = ["Leave the real cluster running, and make sure that the drill's nodes have other addresses"]
    else:
        steps = ["Stop all nodes of the old cluster, and any separate `notify`. They would keep working"]
    steps += report.money_steps(restored, "remove the new directories")
    steps += report.config_steps(restored)
    if reviewed.unknown:
        steps.append(
            "The backup lacks these keys, so make sure that config.yaml has the lost cluster's values: "
            + ", ".join(reviewed.unknown)
        )
    if settings.database.enabled or not is_drill:
        steps.append(report.database_advice(restored, settings.database.name))

    directories = "".join(f"\n   node {node.id}: {node.directory}" for node in restored.nodes)
    if all(is_loopback(member.host) for member in settings.cluster.nodes):
        steps.append(f"Leave the new directories where they are:{directories}")
    else:
        steps.append(f"Move each directory to its node's host, and never use it on two hosts:{directories}")
    steps.append(_start_step(restored, config))
    if is_drill:
        return steps

    if reviewed.web_url:
        steps.append(f"Point {reviewed.web_url} at the new cluster, or run `settings set web.url URL`")
    if settings.security.users_file:
        steps.append("If the users file and the CA are new, add your users again, and give clients the CA")
    return steps + report.repeat_steps(restored, config)


def _start_step(restored: Restored, config: Path) -> str:
    lines = [f"Start the nodes of the new cluster (cluster id {restored.cluster_id}):"]
    lines += [f"{PROGRAM} --id {node.id} --config {shlex.quote(str(config))}" for node in restored.nodes]
    if sending := restored.settings.sending:
        lines.append(f"They use {listed(sending)} at once. For a silent drill, restore with --drill")
    if silenced := restored.settings.silenced:
        lines.append(f"Turned off, so that a drill notifies nobody: {listed(silenced)}")
    return "\n   ".join(lines)
