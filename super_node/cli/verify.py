"""`super-node verify`: decides whether its argument is a payout's record, or a backup or data directory."""

from __future__ import annotations

import argparse
from contextlib import suppress
from pathlib import Path

from super_node.cli.backup import verify_data
from super_node.cli.options import add_json
from super_node.cli.output import failed
from super_node.cli.payouts import verify as payout_record
from super_node.raft.storage.snapshot_format import MAGIC
from super_node.runtime.formatting import printable


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node verify`."""
    parser.description = (
        "Recompute the record of a period's payout, or check the integrity of a backup or of a stopped "
        "node's data directory. It needs no configuration or cluster, and changes nothing. The exit code "
        "is 0 if the record is correct or the data is intact."
    )
    parser.add_argument(
        "path",
        type=Path,
        metavar="DATA_DIR",
        help="a node's data directory such as data/node-1, a backup file, or a payout's record (a JSON file)",
    )
    parser.add_argument(
        "--sha256",
        type=payout_record.sha256,
        metavar="HASH",
        help="fail unless the payout's record has this hash, which `payouts` shows",
    )
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Verify the file or directory, and return the exit code."""
    path: Path = options.path
    head = _head(path)
    if options.sha256 is not None or (_may_be_record(path) if head is None else payout_record.is_json(head)):
        return payout_record.run(path, options.sha256, as_json=options.json)
    exit_code = verify_data.run(path, as_json=options.json)
    if head and not MAGIC.startswith(head[: len(MAGIC)]):
        return failed("verify", printable(f"{path}: is neither a backup nor a payout's record, a JSON file"))
    return exit_code


def _head(path: Path) -> bytes | None:
    """Return the first bytes of a regular file, or None if it is none or cannot be read."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(4096)
    return None


def _may_be_record(path: Path) -> bool:
    """Decide for a path without a head. A pipe can be read only once, and cannot be checked as a backup."""
    with suppress(OSError):
        return path.is_fifo() or (path.suffix.lower() == ".json" and not path.is_dir())
    return False
