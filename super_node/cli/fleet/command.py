"""`super-node fleet SUBCOMMAND`: finds the subcommand's module.

Each module has add_options(parser) and run(options), as the program's commands do. A ClusterError that run
does not handle is printed here, with exit code 1.
"""

from __future__ import annotations

import argparse
from importlib import import_module

from super_node.cli.output import failed
from super_node.raft.cli.options import add_config
from super_node.remote.cluster import ClusterError

SUBCOMMANDS = {
    "apply": ("apply", "update the fleet to match a CSV, xlsx or YAML file"),
    "undo": ("undo", "undo the latest sheet, or an earlier one"),
    "export": ("export", "write the fleet to a file"),
    "list": ("listing", "list the services with their health, uptime and owner"),
    "test": ("trial", "probe a service from every node now, and print the results"),
    "push": ("push", "print a cron line with which a service reports over HTTP, or revoke its token"),
    "window": ("windows", "announce, cancel or list maintenance windows"),
    "excuse": ("excuse", "excuse an outage, so that it does not reduce pay"),
    "correct": ("correct", "correct a service's weight, group, owner or enrollment in an unpaid period"),
    "withdraw": ("withdraw", "list or undo the excuses and corrections that are in no payout"),
}


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `super-node fleet`, each with --config."""
    parser.description = "Manage the services and their owners."
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")
    for name, (module, text) in SUBCOMMANDS.items():
        subcommand = subcommands.add_parser(name, help=text)
        import_module(f"{__package__}.{module}").add_options(subcommand)
        add_config(subcommand)


def run(options: argparse.Namespace) -> int:
    """Run the subcommand, and return its exit code. Raises ConfigError."""
    module = import_module(f"{__package__}.{SUBCOMMANDS[options.subcommand][0]}")
    try:
        exit_code: int = module.run(options)
    except ClusterError as error:
        return failed(f"fleet {options.subcommand}", error)
    return exit_code
