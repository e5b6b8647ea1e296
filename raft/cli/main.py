"""Parses the command line of `super-raft`, and runs the command.

A command's module has add_options(parser), and run(options), which returns the exit code.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from ..settings import ConfigError, Settings
from ..version import VERSION
from . import certs
from .options import add_config, config_file

COMMANDS = {"certs": (certs, "create a CA, or issue a node's certificate")}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line with these arguments (default: sys.argv), and return the exit code."""
    options = build_parser().parse_args(arguments)
    try:
        exit_code: int = options.run(options)
    except ConfigError as error:
        print(f"{Settings.program}: {error}", file=sys.stderr)
        return 2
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
    parser.set_defaults(config=config_file())

    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    for name, (module, text) in COMMANDS.items():
        command = commands.add_parser(name, help=text)
        command.set_defaults(run=module.run)
        module.add_options(command)
    return parser
