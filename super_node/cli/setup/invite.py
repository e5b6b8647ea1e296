"""`super-node invite-node`: prints the line that makes another machine a member."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from super_node.cli.deployment import require_known_members, service_of
from super_node.cli.options import Between, add_json
from super_node.cli.output import failed, print_json
from super_node.cli.replace import read_members
from super_node.cli.setup import caddy
from super_node.cli.setup.errors import SetupError
from super_node.ledger.node_invitations import MAX_VALID_S
from super_node.operations import joining
from super_node.operations.settings import in_force
from super_node.operations.sites import read_sites
from super_node.raft.cli.options import add_config
from super_node.raft.security.pem import first_in_der
from super_node.raft.text.formatting import short_duration
from super_node.remote.cluster import UnavailableError, connect
from super_node.remote.link import client_settings
from super_node.remote.reports import ClusterReport, ask_cluster
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.program import PROGRAM
from super_node.settings import Settings
from super_node.settings.managed import ManagedMachine

_COMMAND = "invite-node"
VALID_S = 1800
_RETRY_S = 10.0
_NO_QUORUM = "Start the nodes that are down. If a majority is lost, `status` says how to restore the cluster"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node invite-node`."""
    parser.description = (
        "Print the `join` line for one more machine of a cluster from `setup`. If a voter is unreachable, "
        "the new machine replaces it. The line is as secret as the cluster's keys."
    )
    add_config(parser)
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--replace", metavar="SITE", help="the name or id of the unreachable node to replace")
    which.add_argument("--add", action="store_true", help="keep an unreachable voter, which will return")
    parser.add_argument(
        "--valid",
        type=Between(1, MAX_VALID_S, "s"),
        default=VALID_S,
        metavar="DURATION",
        help="how long the token is valid, up to 24h (default: 30m)",
    )
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Print the line. Raises ConfigError."""
    settings = client_settings(options.config)
    require_known_members(settings, options.config)
    if not settings.cluster.managed:
        return failed(
            _COMMAND, f"this cluster is not from `setup`: add a machine with `{PROGRAM} init --machine N`"
        )
    try:
        with connect(settings, _RETRY_S) as cluster:
            _invite(cluster, in_force(cluster, settings), options)
    except UnavailableError as error:
        return failed(_COMMAND, f"{error}. {_NO_QUORUM}")
    except (SetupError, ClusterError, OSError) as error:
        return failed(_COMMAND, error)
    return 0


def _invite(cluster: Asker, settings: Settings, options: argparse.Namespace) -> None:
    members = read_members(cluster.ask("RAFT", "MEMBERS"))
    sites = {each.id: f"node {each.id}" for each in members} | read_sites(cluster)
    report = ask_cluster(members, settings.security)
    if report.leader is None:
        raise SetupError(f"{report.problem}. {_NO_QUORUM}")
    replaces = 0 if options.add else _lost_node(report, sites, options.replace)
    reachable = [each.member for each in report.nodes if each.problem is None]
    reachable.sort(key=lambda each: not settings.storage.node_dir(each.id).exists())  # this machine first
    ca = first_in_der(Path(settings.security.tls.ca or ""))
    token = joining.invite(cluster, report.leader_info["cluster_id"], ca, reachable, options.valid, replaces)

    line = f"sudo super-node join {token.text()}"
    if settings.web.url and service_of(options.config, reachable[0].id) and not caddy.INSTALLED_SITE.exists():
        line += " --own-proxy"
    if options.json:
        print_json(
            {"token": token.text(), "line": line, "valid_s": options.valid, "replaces": replaces or None}
        )
        return
    valid = short_duration(options.valid)
    print(
        f"Run this line on the new machine. It works once, within {valid}; keep it secret.", file=sys.stderr
    )
    print(line, flush=True)
    if not ManagedMachine(Path(settings.storage.data_dir)).is_service:
        print("To run the node in a directory, as here, omit `sudo` and add --dir DIR.", file=sys.stderr)
    if replaces:
        print(
            f"The new machine replaces {sites[replaces]}, which is unreachable. To keep that node, run "
            f"{_COMMAND} --add instead.",
            file=sys.stderr,
        )


def _lost_node(report: ClusterReport, sites: dict[int, str], named: str | None) -> int:
    """Return the id of the node to replace, or 0. Raises SetupError."""
    down = [each.member.id for each in report.nodes if each.failure is not None]
    listed = ", ".join(sites[each] for each in down) or "none"
    if named is None:
        assert report.leader_report is not None
        found = [each for each in down if each in report.leader_report.ids("voters")]
    else:
        found = [each for each in down if named.casefold() in (str(each), sites[each].casefold())]
        if not found:
            raise SetupError(f"--replace takes a node that is stopped or lost. Unreachable now: {listed}")
    if len(found) > 1:
        raise SetupError(f"several nodes are unreachable ({listed}): choose one with --replace, or use --add")
    return found[0] if found else 0
