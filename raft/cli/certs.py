"""`super-raft certs init | node N`: creates the cluster's own CA, and the certificates of its nodes.

Each action returns a report of what it wrote, and what to type next. No file is ever overwritten.
"""

from __future__ import annotations

import argparse
import shlex
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

from ..formatting import capitalized
from ..security.authority import certify_node, make_ca
from ..settings import Settings, load_settings
from .options import add_config, config_arguments

DEFAULT_DIR = Path("certs")
ACTIONS = {"init": "create the cluster's CA", "node": "issue a node's certificate"}


def add_options(
    parser: argparse.ArgumentParser,
    actions: Mapping[str, str] = ACTIONS,
    parse_id: Callable[[str], int] = int,
) -> dict[str, argparse.ArgumentParser]:
    """Add the actions, each with its help text and options, and return their parsers."""
    parser.description = "Create a CA, or issue a certificate that it signs. No file is ever overwritten."
    what = parser.add_subparsers(dest="what", required=True, metavar="WHAT")
    parsers = {}
    for name, text in actions.items():
        action = what.add_parser(name, help=text, description=f"{capitalized(text)}.")
        action.add_argument(
            "--dir",
            type=Path,
            default=DEFAULT_DIR,
            metavar="DIR",
            help=f"directory of the CA and the certificates (default: {DEFAULT_DIR})",
        )
        add_config(action)
        parsers[name] = action

    parsers["node"].add_argument("node_id", type=parse_id, metavar="N", help="node id, as in cluster.nodes")
    return parsers


def run(options: argparse.Namespace) -> int:
    """Run the chosen action, and return the exit code. Raises ConfigError."""
    settings = load_settings(options.config, check_security=False)
    action = {"init": create_ca, "node": issue_node_certificate}[options.what]
    return run_action(action, options, settings, ca_command="certs init")


def run_action[AnySettings: Settings](
    action: Callable[[argparse.Namespace, AnySettings], str],
    options: argparse.Namespace,
    settings: AnySettings,
    *,
    ca_command: str,
) -> int:
    """Print the action's report and return 0, or print its error in one line and return 1.

    `ca_command` is the command that usually has created the CA."""
    try:
        print(action(options, settings))
    except FileNotFoundError as error:
        problem = (
            f"{error.filename} is missing: run this command in the folder where "
            f"`{settings.program} {ca_command}` ran, which has ca.key. For a cluster without a CA, "
            f"`{_command_line(options, settings, 'init')}` creates one"
        )
    except (OSError, ValueError) as error:
        problem = str(error)
    else:
        return 0

    print(f"{settings.program}: certs: {problem}", file=sys.stderr)
    return 1


def create_ca(options: argparse.Namespace, settings: Settings) -> str:
    """Write ca.pem and ca.key."""
    path = make_ca(options.dir, settings.cluster.name)
    commands = "\n".join(
        f"  {_command_line(options, settings, 'node', str(member.id))}" for member in settings.cluster.nodes
    )
    return (
        f"Wrote {path}, which every machine needs, and {path.with_suffix('.key')}, which signs certificates: "
        f"keep it here, and never copy it to a node.\nNow issue a certificate for each node:\n{commands}"
    )


def issue_node_certificate(options: argparse.Namespace, settings: Settings) -> str:
    """Write node-N.pem and node-N.key. A node that joins later must be in cluster.nodes too, for its host."""
    member = settings.member(options.node_id, str(options.config))
    path = certify_node(options.dir, settings.cluster.name, member.id, member.host)
    ca = options.dir / "ca.pem"
    key = path.with_suffix(".key")
    wrote = f"Wrote {path} and {key}. Copy both and {ca} to the machine of node {member.id}"
    if settings.security.tls.cert:
        return f"{wrote}, and make them readable by the node's user."

    return (
        f"{wrote}.\n"
        f"In config.yaml, the same for all nodes:\n"
        f"security:\n"
        f"  tls:\n"
        f"    cert: {options.dir}/node-{{id}}.pem\n"
        f"    key: {options.dir}/node-{{id}}.key\n"
        f"    ca: {ca}"
    )


def _command_line(options: argparse.Namespace, settings: Settings, *arguments: str) -> str:
    """Return what a person types for another action, with the same --dir and --config."""
    directory = () if options.dir == DEFAULT_DIR else ("--dir", str(options.dir))
    words = ("certs", *arguments, *directory, *config_arguments(options.config))
    return f"{settings.program} {shlex.join(words)}"
