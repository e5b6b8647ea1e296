"""`super-node follower`: runs one follower that reports to the cluster in each of its turns."""

from __future__ import annotations

import argparse
from pathlib import Path

from super_node.cli.process import configure_logging
from super_node.follower import access_file
from super_node.follower.pool import FollowerPool, ReportingFollower
from super_node.raft.cli.options import add_config
from super_node.raft.cli.process import StopSignal, end_with_any_thread
from super_node.raft.settings import ConfigError
from super_node.remote.link import addresses, client_settings


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node follower`."""
    parser.description = (
        "Run a follower: join the cluster, report in each turn, and fail over when a node is "
        "unavailable. Give either an access file, or --id and --connect. A service that has a health "
        "check does not need this program."
    )
    add_config(parser)
    parser.add_argument(
        "access",
        nargs="?",
        type=Path,
        metavar="FILE",
        help="access file from `follower-access`, or with --id from `owner-access`; it replaces config.yaml "
        "and --connect",
    )
    parser.add_argument("--id", dest="follower_id", metavar="NAME", help="follower id")
    parser.add_argument(
        "--connect",
        type=addresses,
        metavar="HOST:PORT[,HOST:PORT…]",
        help="client addresses of the nodes",
    )
    parser.add_argument(
        "--version", help="version to report to the cluster (default: the version in FILE, otherwise 1.0)"
    )
    parser.add_argument(
        "--address", default="", help="the follower's own address; the cluster only records it"
    )
    parser.add_argument("--leave", action="store_true", help="leave the cluster on exit")
    parser.add_argument(
        "--log-format", choices=("text", "json"), default="text", help="log format (default: text)"
    )


def run(options: argparse.Namespace) -> int:
    """Runs the follower until SIGTERM, SIGINT or the cluster's refusal; 0, or 1 when it was not admitted.

    Raises ConfigError."""
    name, version, nodes, shut_out = options.follower_id, "1.0", options.connect, ""
    listens = True
    if options.access is not None:
        its_name, version, its_nodes, security = access_file.read(options.access)
        listens = its_name != access_file.ANY_OWN  # an owner's login has no channels
        if not listens:
            if name is None:
                raise ConfigError(
                    "--id", f"is missing: {options.access} is for several followers", "follower"
                )
            its_name = name
        if name not in (None, its_name):
            problem = f"is {name}, but {options.access} is only for {its_name}: omit --id"
            raise ConfigError("--id", problem, "follower")
        name, nodes = its_name, nodes or its_nodes
        shut_out = f"the cluster rejects the login in {options.access}: ask its operator for a new file"
    elif name is None or nodes is None:
        raise ConfigError(
            "", "give either the FILE from `follower-access`, or --id and --connect", "follower"
        )
    else:
        security = client_settings(options.config, needed=False).security
    configure_logging("INFO", options.log_format, name)
    signals = StopSignal()
    end_with_any_thread()
    follower = ReportingFollower(
        name, version if options.version is None else options.version, options.address
    )
    pool = FollowerPool([follower], nodes, security, leave=options.leave, shut_out=shut_out, listens=listens)
    pool.start()
    while not pool.refused and not signals.wait(0.2):
        pass
    pool.stop()
    return 1 if pool.refused else 0
