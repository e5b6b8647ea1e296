"""What `setup` and `join` share: their options for the machine, and the start of its node."""

from __future__ import annotations

import argparse
import os
import shlex
import signal
import socket
import sys
import threading
from collections.abc import Callable
from pathlib import Path

from super_node.cli import node
from super_node.cli.init.answers import APART, CLIENT_PORT, members
from super_node.cli.options import command_line
from super_node.cli.output import ended_by_sigterm, failed, tell_step
from super_node.cli.replace import ReplaceError
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.installation import Installation
from super_node.commands import RefusedError
from super_node.ledger.sites import parse_site
from super_node.raft.settings import ConfigError, Member
from super_node.raft.settings.values import meant_path
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.runtime.asking import ClusterError

PATIENCE_S = 60.0  # for the node to start and for an election
Finish = Callable[[], None]
_FAILURES = (SetupError, ReplaceError, ClusterError, StorageError, DiskFullError, OSError)


def add_answer(parser: argparse.ArgumentParser, name: str, metavar: str, text: str) -> None:
    """Add an option that defaults to an environment variable, for containers and for passwords."""
    default = os.environ.get(f"SUPER_NODE_SETUP_{name.upper()}") or None
    parser.add_argument(f"--{name}", metavar=metavar, default=default, help=text)


def add_machine_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that describe this machine."""
    add_answer(
        parser,
        "host",
        "ADDRESS",
        "where the other machines reach this machine, as HOST or HOST:PORT; the node also uses the ports "
        f"{APART} below and above PORT (default: its own IP address, and {CLIENT_PORT})",
    )
    add_answer(parser, "site", "NAME", "the node's name in pages and mails (default: the host name)")
    parser.add_argument(
        "--own-proxy", action="store_true", help="your own proxy serves the domain: do not configure Caddy"
    )
    parser.add_argument(
        "--dir",
        type=lambda typed: Path(meant_path(typed)),
        help="keep everything in DIR and run the node in the foreground, without root or systemd",
    )


def own_node(typed: str) -> Member:
    """Return the node for --host, with the id 1. Raises ValueError."""
    first, *more = members(typed, CLIENT_PORT)
    if more:
        raise ValueError("takes only this machine's address; further machines use `join`")
    return first


def site_name(typed: str) -> str:
    """Return the name for --site. Raises ValueError."""
    try:
        return parse_site(os.fsencode(typed))
    except RefusedError as refused:
        raise ValueError(refused.error.removeprefix("ERR ")) from None


def default_site() -> str:
    """Return the machine's short host name, if a site can have that name."""
    try:
        return site_name(socket.gethostname().partition(".")[0][:24])
    except ValueError:
        return "Site"


def warn(text: str) -> None:
    """Print a warning."""
    print(f"warning: {text}", file=sys.stderr, flush=True)


def typed_here(installation: Installation, *words: str) -> str:
    """Return what a person types on this machine for a command."""
    if installation.is_service:
        return shlex.join(("sudo", "super-node", *words))
    return command_line(installation.config, *words)


def install_and_run(command: str, installation: Installation, prepare: Callable[[], Finish]) -> int:
    """Call `prepare`, start the node, and call what `prepare` returned. Return the exit code."""
    try:
        with ended_by_sigterm():
            installation.check()
            finish = prepare()
            node_id = installation.progress().node_id
            if installation.is_service:
                installation.start_service()
                tell_step(f"the service super-node@{node_id} runs, and starts with this machine")
                finish()
                return 0
    except _FAILURES as error:
        return failed(command, error)
    except KeyboardInterrupt, EOFError:
        failed(command, "interrupted: run the same command again to continue")
        return 128 + signal.SIGINT

    def finish_beside_node() -> None:
        try:
            finish()
        except (*_FAILURES, ConfigError) as error:
            failed(command, f"{error}. The node keeps running; stop it and repeat the command to try again")

    threading.Thread(target=finish_beside_node, name=command, daemon=True).start()
    return node.run(argparse.Namespace(id=node_id, config=installation.config, die_with_parent=None))
