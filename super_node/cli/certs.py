"""`super-node certs init | node N | client NAME`: the cluster's own CA, and certificates signed by it.

`init` makes those of a new cluster. These are for later: to renew, to add, to protect a cluster that runs.
Each says what it wrote and what to type next. No file is ever overwritten.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from super_node.cli.deployment import give_to_node
from super_node.cli.options import whole_number
from super_node.raft.cli import certs
from super_node.raft.security.authority import make_certificate
from super_node.raft.security.certificates import client_name
from super_node.runtime.program import PROGRAM
from super_node.settings import Settings, load_settings


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node certs`."""
    actions = certs.ACTIONS | {
        "init": f"create a CA for an existing cluster (`{PROGRAM} init` creates the CA of a new cluster)",
        "client": "issue a client certificate, which logs a user in without a password",
    }
    client = certs.add_actions(parser, actions, whole_number)["client"]
    text = "user name, as in security.users_file"
    client.add_argument("user", type=certs.parse_client_name, metavar="NAME", help=text)


def run(options: argparse.Namespace) -> int:
    """Makes the files and says what to type next; 0, or 1 with one line on standard error. Raises
    ConfigError."""
    settings = load_settings(options.config, check_security=False)
    if settings.cluster.managed and settings.security.tls.ca and options.dir == certs.DEFAULT_DIR:
        options.dir = Path(settings.security.tls.ca).parent
    action = {"init": certs.create_ca, "node": _node, "client": _client}[options.what]
    return certs.run_action(action, options, settings, ca_command="init")


def _node(options: argparse.Namespace, settings: Settings) -> str:
    report = certs.issue_node_certificate(options, settings)
    for suffix in ("pem", "key"):
        give_to_node(options.dir / f"node-{options.node_id}.{suffix}", settings)

    if settings.security.tls.cert or settings.cluster.has_only_raft_ports():
        return report
    return f"{report}\n  client_tls: true\n  users_file: users.acl"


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
