"""`super-node fleet SUBCOMMAND`: finds the subcommand's module.

Each module has add_options(parser) and run(options), as the program's commands do. A ClusterError that run
does not handle is printed here, with exit code 1.
"""

from __future__ import annotations

import argparse
from importlib import import_module

from cli.options import add_config
from cli.output import failed
from remote.cluster import ClusterError
from runtime.program import own_module

SUBCOMMANDS = {
    "apply": ("cli.fleet.apply", "make the fleet equal to a CSV, xlsx or YAML file"),
    "export": ("cli.fleet.export", "write the fleet as a file"),
    "list": ("cli.fleet.listing", "list the followers with their health, uptime and owner"),
    "test": ("cli.fleet.trial", "have every node probe a service now, and print what each saw"),
    "window": ("cli.fleet.windows", "announce, cancel or list maintenance windows for a group or all"),
    "excuse": ("cli.fleet.excuse", "turn the downtime in a past window into maintenance"),
}


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `super-node fleet`, each with --config."""
    parser.description = "Manage the followers and their owners."
    subcommands = parser.add_subparsers(dest="subcommand", required=True, metavar="SUBCOMMAND")
    for name, (module, text) in SUBCOMMANDS.items():
        subcommand = subcommands.add_parser(name, help=text)
        import_module(own_module(module)).add_options(subcommand)
        add_config(subcommand)


def run(options: argparse.Namespace) -> int:
    """Run the subcommand, and return its exit code. Raises ConfigError."""
    module = import_module(own_module(SUBCOMMANDS[options.subcommand][0]))
    try:
        exit_code: int = module.run(options)
    except ClusterError as error:
        return failed(f"fleet {options.subcommand}", error)
    return exit_code
