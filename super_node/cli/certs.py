"""`super-node certs init | node N | client NAME`: the cluster's own CA, and certificates signed by it.

`init` makes those of a new cluster. These are for later: to renew, to add, to protect a cluster that runs.
Each says what it wrote and what to type next. No file is ever overwritten.
"""

from __future__ import annotations

import argparse
import re
from pathlib import Path

from super_node.cli.deployment import give_to_node
from super_node.cli.options import add_config, command_line, whole_number
from super_node.cli.output import failed
from super_node.raft.security.authority import make_ca, make_certificate
from super_node.raft.security.tls import client_name, node_name
from super_node.runtime.formatting import capitalized
from super_node.runtime.program import PROGRAM
from super_node.settings import Settings, load_settings

HERE = ("localhost", "127.0.0.1")  # for commands on the node's own machine
_USER = re.compile(r"[A-Za-z0-9._-]{1,64}")  # what may stand in the name of a file


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node certs`."""
    parser.description = "Create a CA, or issue a certificate that it signs. No file is ever overwritten."
    what = parser.add_subparsers(dest="what", required=True, metavar="WHAT")
    for name, text in (
        ("init", f"create a CA for an existing cluster (`{PROGRAM} init` creates the CA of a new cluster)"),
        ("node", "issue a node's certificate"),
        ("client", "issue a client certificate, which logs a user in without a password"),
    ):
        each = what.add_parser(name, help=text, description=f"{capitalized(text)}.")
        if name == "node":
            each.add_argument("node_id", type=whole_number, metavar="N", help="node id, as in cluster.nodes")
        if name == "client":
            each.add_argument("user", type=_user, metavar="NAME", help="user name, as in security.users_file")
        each.add_argument(
            "--dir",
            type=Path,
            default=Path("certs"),
            metavar="DIR",
            help="directory of the CA and the certificates (default: certs)",
        )
        add_config(each)


def _user(text: str) -> str:
    if not _USER.fullmatch(text) or text.strip(".") == "":
        raise argparse.ArgumentTypeError(f"must contain only letters, digits and ._-, got {text!r}")
    return text


def run(options: argparse.Namespace) -> int:
    """Makes the files and says what to type next; 0, or 1 with one line on standard error. Raises
    ConfigError."""
    settings = load_settings(options.config, check_security=False)
    if settings.cluster.managed and settings.security.tls.ca and options.dir == Path("certs"):
        options.dir = Path(settings.security.tls.ca).parent
    make = {"init": _init, "node": _node, "client": _client}[options.what]
    try:
        print(make(options, settings))
    except FileNotFoundError as error:
        start = command_line(options.config, "certs", "init", *_directory(options.dir))
        return failed(
            "certs",
            f"{error.filename} is missing: run this command in the folder where `{PROGRAM} init` ran, which "
            f"has ca.key. For a cluster without a CA, `{start}` creates one",
        )
    except (OSError, ValueError) as error:
        return failed("certs", error)
    return 0


def _init(options: argparse.Namespace, settings: Settings) -> str:
    path = make_ca(options.dir, settings.cluster.name)
    nodes = "\n".join(
        f"  {command_line(options.config, 'certs', 'node', str(member.id), *_directory(options.dir))}"
        for member in settings.cluster.nodes
    )
    return (
        f"Wrote {path}, which every machine needs, and {path.with_suffix('.key')}, which signs certificates: "
        f"keep it here, and never copy it to a node.\nNow issue a certificate for each node:\n{nodes}"
    )


def _node(options: argparse.Namespace, settings: Settings) -> str:
    """A node that RAFT ADD brings later has to stand in cluster.nodes too: so its address is known."""
    number = options.node_id
    member = settings.member(number, str(options.config))
    path = certify_node(options.dir, settings.cluster.name, number, member.host)
    ca, key = options.dir / "ca.pem", path.with_suffix(".key")
    for file in (path, key):
        give_to_node(file, settings)
    wrote = f"Wrote {path} and {key}. Copy both and {ca} to the machine of node {number}"
    if settings.security.tls.cert:
        return f"{wrote}, and make them readable by the node's user."
    for_clients = (
        "" if settings.cluster.has_only_raft_ports() else "\n  client_tls: true\n  users_file: users.acl"
    )
    return (
        f"{wrote}.\n"
        f"In config.yaml, the same for all nodes:\n"
        f"security:\n"
        f"  tls:\n"
        f"    cert: {options.dir}/node-{{id}}.pem\n"
        f"    key: {options.dir}/node-{{id}}.key\n"
        f"    ca: {ca}{for_clients}"
    )


def _client(options: argparse.Namespace, settings: Settings) -> str:
    user = options.user
    path = certify_client(options.dir, settings.cluster.name, user)
    ca, key, member = options.dir / "ca.pem", path.with_suffix(".key"), settings.cluster.nodes[0]
    return (
        f"Wrote {path} and {key}: they log in as {user}, without a password.\n"
        f"Copy both next to ca.pem on each machine that {user} uses. Copy an operator's files to each "
        "node's machine too, for `status` and `replace`.\n"
        f"For a browser, import {path.with_suffix('.p12')} with the password {user}.\n"
        "In the users file, for an operator, who has all permissions:\n"
        f"{operator_user(user)}\n"
        f"or for a follower, which may act only for itself (`{PROGRAM} follower-access` needs no file):\n"
        f"{follower_user(user)}\n"
        f"In config.yaml, for the commands of {PROGRAM}:\n"
        "security:\n"
        "  login:\n"
        f"    user: {user}\n"
        "With redis-cli:\n"
        f"redis-cli --tls --cacert {ca} --cert {path} --key {key} -h {member.host} -p {member.client_port}"
    )


def certify_node(directory: Path, cluster: str, node_id: int, host: str) -> Path:
    """Makes node-N.pem and its key with the CA in the directory. Raises OSError, ValueError."""
    hosts = dict.fromkeys((host, *HERE))
    return make_certificate(directory, f"node-{node_id}", node_name(cluster, node_id), hosts)


def certify_client(directory: Path, cluster: str, user: str, *, for_browsers: bool = True) -> Path:
    """Makes client-NAME.pem and its key in the same way; for_browsers: a .p12 too, with the password NAME."""
    password = user if for_browsers else ""
    return make_certificate(directory, f"client-{user}", client_name(cluster, user), password=password)


def operator_user(name: str) -> str:
    """The line of a users file for somebody who may do everything."""
    return f"user {name} on ~* &* +@all"


def follower_user(name: str) -> str:
    """The line of a users file for a follower, which may speak for itself alone."""
    rights = "+@connection +@followers +@rewards +subscribe +once"
    return f"user {name} on ~follower:{name} &turns &rewards:{name} {rights}"


def _directory(directory: Path) -> tuple[str, ...]:
    return () if directory == Path("certs") else ("--dir", str(directory))
