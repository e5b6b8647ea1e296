"""The command line of super node: finds the command's module, nothing else. `--help` lists the commands.

Each of these modules has add_options(parser) and run(options), which returns the exit code: 0 done, 1 failed,
2 wrong arguments or settings. To add a command, write such a module and give it a line in COMMANDS.

Installed, this is the package's __init__.py. Programs import the names in __all__ from it, here as there.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from importlib import import_module
from typing import TYPE_CHECKING

from cli.options import add_config, config_file
from runtime.program import INSTALLED, PROGRAM, VERSION, how_it_runs, own_module

if TYPE_CHECKING:
    from raft import RaftNode, raft_node_worker
    from settings import ConfigError, load_settings

__all__ = ["ConfigError", "RaftNode", "load_settings", "main", "raft_node_worker"]

NODE = "cli.node"  # runs where no command is given
COMMANDS = {
    "init": (
        "cli.init.init",
        "a new cluster: config.yaml, certificates, users, and a folder for each machine",
    ),
    "demo": ("demo.demo", "everything on this machine: database, nodes and followers; Ctrl-C ends all of it"),
    "follower": ("cli.follower", "the reference follower: joins, answers its turns, survives lost nodes"),
    "follower-access": ("cli.follower_access", "make a follower's user, and the text that its owner needs"),
    "status": ("cli.status", "what every node says of itself; exit 0 if there is a leader and all is well"),
    "cli": ("cli.shell.shell", "send a command to the cluster, logged in as config.yaml says"),
    "rewards": (
        "cli.payouts.rewards",
        "who earned what: turns, points and uptime of each follower, from MongoDB",
    ),
    "payout": ("cli.payouts.payout", "claim what every follower has, once, and print the list to pay"),
    "payouts": ("cli.payouts.payouts", "which payouts there were, and which are still to be paid"),
    "notify": ("cli.notify", "tell owners of warnings, bans and payouts, and the operator of troubles"),
    "backup": (
        "cli.backup.backup",
        "one consistent, checksummed copy of a running cluster's data in one file",
    ),
    "restore": (
        "cli.backup.restore",
        "make the data directories of a new cluster, that of config.yaml, from a backup",
    ),
    "replace": (
        "cli.replace",
        "bring back a node whose data is damaged or lost: on its machine, from the other nodes",
    ),
    "certs": ("cli.certs", "make the CA of this cluster, and certificates for its nodes and clients"),
    "verify": (
        "cli.backup.verify",
        "check a stopped node's data, or a backup, and change nothing; exit 0 if sound",
    ),
}
# Commands of older scripts: the exit code, and what to type instead.
OLD_COMMANDS = {
    "bench": (
        2,
        "`redis-benchmark -p PORT -t set,get` loads a running cluster; `make bench` is for a checkout",
    ),
    "compile": (0, "a checkout runs from its sources; `pip install .` compiles them and installs super-node"),
}
# What `import` calls the packages of requirements.txt. Any other module that is missing is a mistake of ours.
PACKAGES = {
    "aiohttp",
    "apprise",
    "bson",
    "cryptography",
    "google_crc32c",
    "h11",
    "hiredis",
    "msgspec",
    "openpyxl",
    "prometheus_client",
    "pymongo",
    "redis",
    "rich",
    "yaml",
    "yarl",
}


def __getattr__(name: str) -> object:
    """Imports a name of __all__ when it is asked for: most commands need no node."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    home = "settings" if name in ("ConfigError", "load_settings") else "raft"
    return getattr(import_module(own_module(home)), name)


def main(arguments: Sequence[str] | None = None) -> int:
    """Does what the arguments (default: the process's) ask for, and returns the exit code."""
    try:
        exit_code = _run(sys.argv[1:] if arguments is None else arguments)
        sys.stdout.flush()
        return exit_code
    except ModuleNotFoundError as error:
        if error.name not in PACKAGES:
            raise
        cure = "install super-node again" if INSTALLED else "run `make setup`, then use .venv/bin/python"
        print(f"{PROGRAM}: the package {error.name} is missing: {cure}", file=sys.stderr)
        return 2
    except BrokenPipeError:  # as in `payout --csv | head`: nobody reads the rest
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # else Python complains when it ends
        return 1
    except KeyboardInterrupt:
        return 130


def _run(arguments: Sequence[str]) -> int:
    if arguments and arguments[0] in OLD_COMMANDS:
        code, instead = OLD_COMMANDS[arguments[0]]
        print(f"{PROGRAM}: there is no command {arguments[0]} any more: {instead}", file=sys.stderr)
        return code
    parser = build_parser(arguments)
    options = parser.parse_args(arguments)
    if options.say_version:
        print(f"super-node {VERSION}, {how_it_runs()}")
        return 0
    if options.command is None and options.id is None:
        parser.error("say which node to run (--id N) or give a command; --help lists them")
    if options.command is not None and options.id is not None:
        parser.error(f"--id N runs a node; it does not go with {options.command}")
    module = import_module(own_module(COMMANDS[options.command][0] if options.command else NODE))
    from settings import ConfigError  # here, as it needs a package

    try:
        exit_code: int = module.run(options)
    except ConfigError as error:
        print(f"{PROGRAM}: {error}", file=sys.stderr)
        return 2
    return exit_code


def build_parser(arguments: Sequence[str]) -> argparse.ArgumentParser:
    """The parser for these arguments. It knows the options of those commands alone that are among them, so
    that a node does not load what only other commands need."""
    parser = argparse.ArgumentParser(
        prog=PROGRAM, description="A Raft cluster that keeps an honest ledger of who did their work."
    )
    parser.add_argument(
        "--id", type=int, metavar="N", help="run node N of the config until SIGTERM or Ctrl-C"
    )
    parser.add_argument(
        "--version", dest="say_version", action="store_true", help="the version, and whether it runs compiled"
    )
    parser.add_argument("--die-with-parent", type=int, metavar="PID", help=argparse.SUPPRESS)
    add_config(parser)
    parser.set_defaults(config=config_file())
    commands = parser.add_subparsers(dest="command", title="commands", metavar="COMMAND")
    for name, (module, text) in COMMANDS.items():
        command = commands.add_parser(name, help=text, description=text)
        if name in arguments:
            import_module(own_module(module)).add_options(command)
    return parser


if __name__ == "__main__":
    sys.exit(main())
