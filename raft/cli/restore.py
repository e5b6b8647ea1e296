"""`super-raft restore FILE`: founds a new cluster from a backup, with the nodes of config.yaml."""

from __future__ import annotations

import argparse
from pathlib import Path

import msgspec

from ..backup.directories import find_leftovers
from ..backup.errors import RestoreError
from ..backup.file import BackupFile
from ..backup.restore import restore
from ..settings import ConfigError, Settings, load_settings
from ..settings.paths import with_absolute_paths
from ..text.formatting import numbered, shown_address
from .backup import backup_fields, describe_backup
from .output import ProgressBar, command_line, print_json, print_table
from .survey import ask_nodes


class RestoredNode(msgspec.Struct):
    """One node of the new cluster in the output."""

    id: int
    address: str
    directory: str


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the command's arguments."""
    parser.description = (
        "Create the data directories of all nodes in config.yaml from a backup. They form a new cluster, "
        "which no old node can join. Run this command once, and copy each directory to its machine."
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="a file that `super-raft backup` wrote")


def run(options: argparse.Namespace) -> int:
    """Create the directories, print the next steps, and return the exit code."""
    settings = load_settings(options.config, find_files=True)
    _check_working_directory(settings, options.config)
    settings = with_absolute_paths(settings)
    backup = BackupFile(options.file)
    _check_stopped(settings)

    leftovers = find_leftovers(Path(settings.storage.data_dir))
    with ProgressBar() as progress:
        configuration = restore(backup, settings, progress)

    nodes = []
    for server in configuration.servers:
        address = shown_address((server.host, server.raft_port))
        nodes.append(RestoredNode(server.id, address, str(settings.storage.node_dir(server.id))))

    if options.json:
        cluster = {"cluster": settings.cluster.name, "cluster_id": configuration.cluster_id}
        print_json(cluster | {"nodes": nodes, "leftovers": leftovers, "backup": backup_fields(backup)})
        return 0

    print(f"Restored {describe_backup(backup)}.")
    print(f"The backup was taken at {backup.manifest.taken_at:%Y-%m-%d %H:%M:%S %Z}.")
    print(f"The new cluster has the name {settings.cluster.name} and the id {configuration.cluster_id}.\n")
    print_table([("NODE", "ADDRESS", "DIRECTORY"), *map(msgspec.structs.astuple, nodes)])
    print(
        "\nNext:\n"
        "  1. If a node runs on another machine, move its directory into storage.data_dir there, and make "
        "the node's user its owner. Do not run restore again there: each run founds another cluster.\n"
        f"  2. Start all nodes, and check them with {command_line(options, 'status')}.\n"
        "  3. Restart the programs that use RaftClient, because a client stays with its first cluster."
    )
    for leftover in leftovers:
        print(f"An interrupted restore has left {leftover}, which you can delete.")
    return 0


def _check_working_directory(settings: Settings, config: Path) -> None:
    """Raise ConfigError if the nodes might look for their data in another directory than this command."""
    data_dir = Path(settings.storage.data_dir)
    home = config.resolve().parent
    if not data_dir.is_absolute() and Path.cwd() != home:
        problem = (
            f"is relative, so the nodes' directories would be created in {data_dir.absolute()}. Run this "
            f"command in {home}, or set data_dir to an absolute path"
        )
        raise ConfigError("storage.data_dir", problem, str(config))


def _check_stopped(settings: Settings) -> None:
    """Raise RestoreError if a node is running at an address of the new cluster."""
    answers = [answer for answer in ask_nodes(settings, with_members=False) if answer.report is not None]
    if not answers:
        return

    running = numbered("node", [f"{answer.member.id} at {answer.address}" for answer in answers])
    if any(answer.is_serving for answer in answers):
        raise RestoreError(
            f"cluster {settings.cluster.name} still works, with {running}. To discard its state, stop all "
            "its nodes first. To replace one lost node, use `super-raft members`. To rehearse a restore, use "
            "a config.yaml with another cluster.name, other ports and another data_dir. Nothing was changed"
        )
    raise RestoreError(
        f"the old cluster still has a running node. Stop {running}. A survivor may have later writes than "
        "this backup: `super-raft backup FILE --from DIRECTORY` saves them. Nothing was changed"
    )
