"""`super-raft backup FILE [--from DIRECTORY]`: backs up the running cluster, or a stopped node."""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from pathlib import Path

import msgspec

from ..backup.errors import BackupError, TransferError
from ..backup.file import BackupFile, check_target, write_backup
from ..backup.sources import contents_of_directory, contents_of_stream
from ..client.direct import NodeConnection
from ..settings import Settings, load_settings
from ..state_machine import NotAppliedError
from ..text.formatting import listed
from .options import add_timeout
from .output import ProgressBar, command_line, print_json
from .survey import Answer, survey_cluster

TIMEOUT_S = 120.0
_FROM_A_SURVIVOR = "stop a node, and back up its data with `super-raft backup FILE --from DIRECTORY`"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the command's arguments."""
    parser.description = (
        "Write a verified backup, which has every write that was acknowledged before it began."
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="the file to create")
    text = "read a stopped node's data directory, such as data/node-1, instead of the running cluster"
    parser.add_argument("--from", dest="directory", type=Path, metavar="DIRECTORY", help=text)
    parser.add_argument("--force", action="store_true", help="replace FILE, once the new backup is verified")
    add_timeout(parser, TIMEOUT_S, "a node to take its snapshot")


def run(options: argparse.Namespace) -> int:
    """Write the backup, describe it, and return the exit code."""
    check_target(options.file, replace=options.force)
    with ProgressBar() as progress:
        if options.directory is None:
            backup = _from_cluster(load_settings(options.config, find_files=True), options, progress)
        else:
            backup = _from_directory(options, progress)

    if options.json:
        print_json(backup_fields(backup))
        return 0

    print(f"Wrote and verified {backup.path} ({backup.size:,} bytes).")
    print(f"It has {describe_backup(backup)}.")
    if backup.manifest.diverged:
        print(
            "That node had stopped because its state differed from the others'. The restored nodes apply its "
            "log again, so correct the machine first. That cannot correct what is already in a snapshot."
        )
    if options.directory is not None:
        print(
            "It lacks any write that this node had not received. Among several survivors, restore the backup "
            "with the highest term, and then the highest index."
        )
    return 0


def backup_fields(backup: BackupFile) -> dict[str, object]:
    """Return the description of a backup for --json."""
    return {
        "file": str(backup.path),
        "bytes": backup.size,
        "cluster": backup.cluster,
        "term": backup.term,
        "index": backup.index,
        **msgspec.structs.asdict(backup.manifest),
    }


def describe_backup(backup: BackupFile) -> str:
    """Return where a backup comes from and where it ends, as the object of a sentence."""
    manifest = backup.manifest
    parts = []
    if manifest.snapshot_index:
        parts.append("a snapshot")
    if backup.index > manifest.snapshot_index:
        parts.append(f"the log from index {manifest.snapshot_index + 1}")
    return (
        f"{listed(parts)} of node {manifest.node_id} of cluster {backup.cluster}, up to term {backup.term}, "
        f"index {backup.index}"
    )


def _from_directory(options: argparse.Namespace, progress: ProgressBar) -> BackupFile:
    if options.file.resolve().is_relative_to(options.directory.resolve()):
        raise BackupError(f"{options.file}: is inside the node's data directory: choose another place")

    progress.show(f"verifying {options.directory}")
    with contents_of_directory(options.directory, progress) as contents:
        return write_backup(options.file, contents, progress, replace=options.force)


def _from_cluster(settings: Settings, options: argparse.Namespace, progress: ProgressBar) -> BackupFile:
    survey = survey_cluster(settings)
    if not survey.serving():
        raise BackupError(
            f"no working majority is reachable. Start the nodes, or {_FROM_A_SURVIVOR}"
            f"{survey.describe_failures()}"
        )

    # A node pauses while it encodes its state, so the leader is the last choice.
    failures = []
    for answer in sorted(survey.serving(), key=lambda answer: answer.member.id == survey.leader_id()):
        try:
            return _from_node(settings, answer, options, progress)
        except TransferError as error:
            failures.append(f"\n  node {answer.member.id}: {error}")
    raise BackupError(
        f"no node has delivered a snapshot. See {command_line(options, 'status')}, raise --timeout, or "
        f"{_FROM_A_SURVIVOR}{''.join(failures)}"
    )


def _from_node(
    settings: Settings, answer: Answer, options: argparse.Namespace, progress: ProgressBar
) -> BackupFile:
    """Raise TransferError if the node fails, and BackupError if the local disk fails."""
    member = answer.member
    progress.show(f"waiting for a snapshot of node {member.id}")
    with ExitStack() as opened:
        try:
            connection = NodeConnection(settings, member.id, (member.host, member.raft_port))
            size, pieces = opened.enter_context(connection).snapshot(options.timeout)
        except (OSError, NotAppliedError) as error:
            raise TransferError(str(error)) from error

        contents = contents_of_stream(pieces, size, answer.cluster_id, member.id, progress)
        return write_backup(options.file, contents, progress, replace=options.force)
