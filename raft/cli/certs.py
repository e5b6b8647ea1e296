"""`super-raft certs init | node N | client NAME`: creates the cluster's own CA, and signs certificates.

Each action returns a report of what it wrote, and what to type next. No file is ever overwritten.
"""

from __future__ import annotations

import argparse
import re
import shlex
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from ..security.authority import certify_node, make_ca, make_certificate
from ..security.certificates import client_name
from ..settings import Settings, load_settings
from ..text.formatting import capitalized
from .options import add_config, add_json, config_arguments, parse_node_id

DEFAULT_DIR = Path("certs")
ACTIONS = {
    "init": "create the cluster's CA",
    "node": "issue a node's certificate",
    "client": "issue a certificate for RaftClient and for these commands, which cannot act as a node",
}
_CLIENT_NAME = re.compile(r"[A-Za-z0-9._-]{1,64}")  # the name becomes a part of a file name


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the command's actions."""
    parsers = add_actions(parser, ACTIONS, parse_node_id)
    text = "a name for the program or the person that uses the certificate"
    parsers["client"].add_argument("name", type=parse_client_name, metavar="NAME", help=text)
    for action in parsers.values():
        add_json(action)


def add_actions(
    parser: argparse.ArgumentParser, actions: Mapping[str, str], parse_id: Callable[[str], int]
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


def parse_client_name(text: str) -> str:
    """Check an argument that names a client."""
    if not _CLIENT_NAME.fullmatch(text) or text.strip(".") == "":
        raise argparse.ArgumentTypeError(f"must contain only letters, digits and ._-, got {text!r}")
    return text


def run(options: argparse.Namespace) -> int:
    """Run the chosen action, and return the exit code. Raises ConfigError."""
    settings = load_settings(options.config, check_security=False)
    return run_action(_run_chosen, options, settings, ca_command="certs init")


def _run_chosen(options: argparse.Namespace, settings: Settings) -> str:
    """Run the chosen action, and return its report, or with --json the paths of its files."""
    if options.what == "init":
        report = create_ca(options, settings)
        name = "ca"
    elif options.what == "node":
        report = issue_node_certificate(options, settings)
        name = f"node-{options.node_id}"
    else:
        report = issue_client_certificate(options, settings)
        name = f"client-{options.name}"

    if not options.json:
        return report
    files = {"cert": f"{name}.pem", "key": f"{name}.key", "ca": "ca.pem"}
    paths = {setting: str(options.dir / file) for setting, file in files.items()}
    return msgspec.json.format(msgspec.json.encode(paths)).decode()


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


def issue_client_certificate(options: argparse.Namespace, settings: Settings) -> str:
    """Write client-NAME.pem and client-NAME.key."""
    holder = client_name(settings.cluster.name, options.name)
    path = make_certificate(options.dir, f"client-{options.name}", holder)
    files = {"cert": path, "key": path.with_suffix(".key"), "ca": options.dir / "ca.pem"}
    lines = [
        f"Wrote {path} and {files['key']}. Their holder can read and write all data, and change the members.",
        f"Copy both and {files['ca']} to the client's machine. There, set these variables:",
        *(f"export SUPER_NODE_SECURITY__TLS__{key.upper()}={shlex.quote(str(files[key]))}" for key in files),
        "or put this into the client's config.yaml:",
        "security:",
        "  tls:",
        *(f"    {key}: {file}" for key, file in files.items()),
    ]
    return "\n".join(lines)


def _command_line(options: argparse.Namespace, settings: Settings, *arguments: str) -> str:
    """Return what a person types for another action, with the same --dir and --config."""
    directory = () if options.dir == DEFAULT_DIR else ("--dir", str(options.dir))
    words = ("certs", *arguments, *directory, *config_arguments(options.config))
    return f"{settings.program} {shlex.join(words)}"
