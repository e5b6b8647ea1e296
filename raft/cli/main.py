"""Parses the command line of `super-raft`, and runs the command.

A command's module has add_options(parser), and run(options), which returns the exit code.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
from collections.abc import Sequence

from ..backup.errors import BackupError, RestoreError
from ..settings import ConfigError, Settings
from ..version import VERSION
from . import backup, certs, members, restore, serve, status
from .options import add_config, add_json, config_file
from .output import CommandFailedError

COMMANDS = {
    "serve": (serve, "run a node of your state machine"),
    "status": (status, "show each node's role, lag, digest and version"),
    "members": (members, "list, add or remove members, or transfer the leadership"),
    "backup": (backup, "write a backup of the running cluster, or of a stopped node"),
    "restore": (restore, "found a new cluster from a backup"),
    "certs": (certs, "create a CA, or issue a certificate for a node or a client"),
}


def run_program() -> int:
    """Run the installed program. SIGTERM acts like Ctrl-C, so that a command removes its temporary files."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        exit_code = main()
        sys.stdout.flush()
    except BrokenPipeError:  # as in `super-raft status | head -1`
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return exit_code


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line with these arguments (default: sys.argv), and return the exit code."""
    options = build_parser().parse_args(arguments)
    try:
        exit_code: int = options.run(options)
    except ConfigError as error:
        return _fail(str(error), 2)
    except (BackupError, CommandFailedError, RestoreError) as error:
        return _fail(str(error), 1)
    except KeyboardInterrupt:
        return _fail("interrupted", 1)
    return exit_code


def _fail(problem: str, exit_code: int) -> int:
    sys.stdout.flush()
    print(f"{Settings.program}: {problem}", file=sys.stderr)
    return exit_code


def build_parser() -> argparse.ArgumentParser:
    """Return the parser of all commands."""
    parser = argparse.ArgumentParser(
        prog=Settings.program,
        description="The operator's commands for a cluster of super_raft nodes.",
        epilog="The exit code is 0 for success, 1 for a failure, and 2 for invalid arguments or settings.",
    )
    parser.add_argument("--version", action="version", version=f"%(prog)s {VERSION}")
    add_config(parser)
    add_json(parser)
    parser.set_defaults(config=config_file(), json=False)

    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    for name, (module, text) in COMMANDS.items():
        command = commands.add_parser(name, help=text)
        command.set_defaults(run=module.run)
        module.add_options(command)
        add_config(command)
        add_json(command)
    return parser
