"""`super-node fleet export [FILE]`: writes the enrolled followers as a file that applies without a change."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from super_node.cli.output import failed, progress_bar
from super_node.cli.streams import make_stdout_private
from super_node.operations.fleet.export import SUFFIXES, export, export_file
from super_node.operations.fleet.roster import RETRY_S, read_roster
from super_node.raft.text.formatting import counted
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.private_files import write_private


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node fleet export`."""
    parser.description = (
        "Write the enrolled services and their owners as a fleet file. Header values and the secrets in "
        "URLs are written as `${unchanged}`."
    )
    text = "the file to write, ending in .csv, .xlsx or .yaml (default: CSV on standard output)"
    parser.add_argument("file", type=_target, nargs="?", metavar="FILE", help=text)
    parser.add_argument("--force", action="store_true", help="overwrite FILE if it exists")


def _target(text: str) -> Path:
    if Path(text).suffix.lower() not in SUFFIXES:
        raise argparse.ArgumentTypeError(f"the name must end in one of {', '.join(SUFFIXES)}")
    return Path(text)


def run(options: argparse.Namespace) -> int:
    """Write the file, and return the exit code. Raises ClusterError and ConfigError."""
    path: Path | None = options.file
    with connect(client_settings(options.config), RETRY_S) as cluster, progress_bar() as (stage, advance):
        stage("reading the fleet", None)
        roster = read_roster(cluster, advance)
        stage("writing", None)
        content = export_file(roster, path.suffix.lower()) if path else export(roster, ".csv")
    if path is None:
        make_stdout_private()
        sys.stdout.buffer.write(content)
        return 0
    try:
        if path.exists() and not options.force:
            return failed(
                "fleet export", f"{path} already exists: choose another name, or add --force to overwrite it"
            )
        # Half a file, applied with --prune, would retire the other half of the fleet.
        write_private(path, content)
    except OSError as error:
        return failed("fleet export", f"cannot write {path}: {error.strerror or error}")
    print(
        f"Wrote {counted(sum(not each.retired for each in roster.followers.values()), 'follower')} to {path}."
    )
    return 0
