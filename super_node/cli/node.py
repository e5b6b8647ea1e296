"""`super-node --id N`: one node, from reading its settings to its exit code."""

from __future__ import annotations

import argparse
import errno
import logging
import os
import signal
import time
from contextlib import suppress
from ipaddress import ip_address
from typing import Protocol

from super_node.cli.deployment import require_managed_data
from super_node.cli.options import command_line
from super_node.cli.process import NodeSignals, configure_logging
from super_node.database.client import DatabaseConfigError, check_uri
from super_node.pay.plan import file_of
from super_node.raft.cli.process import StopSignal
from super_node.raft.cli.supervisor import RunnableNode, prepare_process, run_node
from super_node.raft.settings import ConfigError
from super_node.raft.settings.paths import check_data_dir
from super_node.raft.system.collector import Collector
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.system.sockets import end_with_parent, try_port
from super_node.raft.version import VERSION
from super_node.runtime.private_tmp import is_in_private_tmp
from super_node.runtime.program import how_it_runs
from super_node.runtime.threads import DaemonThreads
from super_node.security.permissions import UsersError
from super_node.settings import DatabaseSettings, Settings, ambiguities, load_settings

REFRESH_S = 60.0  # how often a node looks for a renewed certificate
_MOUNT_PATIENCE_S = 1.0
log = logging.getLogger("super_node")


class Upkeep(Protocol):
    """What running a node needs of its Assembly."""

    def may_pause(self) -> bool: ...
    def refresh(self) -> None: ...
    def reload(self) -> None: ...


def run(options: argparse.Namespace) -> int:
    """Runs node --id until SIGTERM, SIGINT or a fatal fault; the exit code: 0, 1 after a fault, 2 if another
    release wrote the data.

    Raises ConfigError for settings that cannot be used, an id that is not among the nodes and, at a node's
    first start, an address that it cannot listen on or data that lies elsewhere. Main thread only.
    """
    node_id, source = options.id, str(options.config)
    settings = load_settings(options.config, find_files=True)
    settings.member(node_id, source)
    settings.cluster.require_all_ports(source)
    try:
        # The check imports pymongo. The default URI is valid.
        if settings.database.enabled or settings.database.uri != DatabaseSettings().uri:
            check_uri(settings.database.uri)
    except DatabaseConfigError as error:
        variable = "SUPER_NODE_DATABASE__URI"
        given_by = f"environment variable {variable}" if variable in os.environ else source
        raise ConfigError("", str(error), given_by) from None
    check_data_dir(settings, node_id)
    with suppress(TimeoutError):  # a look at backup.dir blocks while its mount hangs
        DaemonThreads().submit(_refuse_private_tmp, settings, source).result(_MOUNT_PATIENCE_S)
    require_managed_data(settings, node_id, options.config)
    if not os.access(settings.storage.node_dir(node_id), os.F_OK):  # its first start
        check_address(settings, node_id, source)
    configure_logging(settings.logging.level, settings.logging.format, f"node-{node_id}")
    log.info("super node %s, %s", VERSION, how_it_runs())
    _warn_of_plan(settings, source)
    prepare_process()
    signals = NodeSignals()
    if options.die_with_parent is not None:
        end_with_parent(options.die_with_parent, signal.SIGTERM)
    if not wait_for_own_name(settings.cluster.listen or settings.member(node_id).host, signals):
        return 0
    replace = command_line(options.config, "replace", "--id", str(node_id))
    node, upkeep = _new_node(node_id, settings, source)
    return supervise(node, upkeep, signals, replace)


def check_address(settings: Settings, node_id: int, source: str) -> None:
    """Try whether the node can listen where its settings say, before it writes anything. Raises ConfigError
    naming source and the key."""
    member = settings.member(node_id)
    place = f"cluster.nodes[{settings.cluster.nodes.index(member)}]"
    listen_on = settings.cluster.listen or member.host
    host_key = "cluster.listen" if settings.cluster.listen else f"{place}.host"
    for name in ("raft_port", "client_port", "http_port"):
        port: int = getattr(member, name)
        try:
            try_port(listen_on, port)
        except OSError as error:
            wrong, expected = host_key, "an address of this machine"
            if error.errno in (errno.EADDRINUSE, errno.EACCES):
                wrong, expected = f"{place}.{name}", "a port that this node can listen on"
            problem = f"must be {expected}, got {listen_on}:{port}: {error.strerror or error}"
            raise ConfigError(wrong, problem, source) from None


def wait_for_own_name(host: str, signals: StopSignal) -> bool:
    """Wait until the name leads to this machine: DNS may be slower than the node. False: a signal came."""
    with suppress(ValueError):
        ip_address(host)
        return True
    quiet_log = QuietLog(log)
    while True:
        try:
            try_port(host, 0)
            return True
        except OSError as error:
            text = (
                f"waiting until this name resolves to this machine ({error.strerror or error}). If the name"
            )
            quiet_log.warning(
                "name", host, f"{text} is wrong, correct it in config.yaml and restart the node"
            )
        if signals.wait(1.0):
            return False


def _new_node(node_id: int, settings: Settings, source: str) -> tuple[RunnableNode, Upkeep]:
    """Raises ConfigError."""
    from super_node.node import RaftNode, assembly_of

    try:
        node = RaftNode(node_id, settings=settings)
    except ValueError as error:  # of the users file: it names the line
        problems = error.problems if isinstance(error, UsersError) else [str(error)]
        errors = [ConfigError("security.users_file", problem, source) for problem in problems]
        raise ConfigError.of_all(errors) from None
    return node, assembly_of(node)


def supervise(node: RunnableNode, upkeep: Upkeep, signals: NodeSignals, replace: str) -> int:
    """Run the node until its end or a signal, and return the exit code. SIGHUP makes it reload.

    `replace` is the command to type if the node's data is damaged."""
    refresh_at = time.monotonic() + REFRESH_S

    def each_second(collector: Collector) -> None:
        nonlocal refresh_at
        if signals.take_hangup():
            log.info("SIGHUP: reloading certificates and users")
            upkeep.reload()
        elif time.monotonic() >= refresh_at:
            refresh_at = time.monotonic() + REFRESH_S
            upkeep.refresh()
        if upkeep.may_pause():
            collector.collect_if_due()

    return run_node(node, signals, f"run `{replace}`, which rebuilds this node from the others", each_second)


def _warn_of_plan(settings: Settings, source: str) -> None:
    """A faulty pay plan does not stop a node, because it can still measure."""
    try:
        file_of(settings.payouts)
    except ConfigError as error:
        for each in [*ambiguities(settings.payouts)] or [error]:
            log.warning(
                "%s: %s: %s. Until then, this file's pay plan is not used", source, each.key, each.problem
            )


def _refuse_private_tmp(settings: Settings, source: str) -> None:
    """Raise ConfigError for a directory that would be lost when the node stops."""
    for key, path in (("storage.data_dir", settings.storage.data_dir), ("backup.dir", settings.backup.dir)):
        if path and is_in_private_tmp(path):
            raise ConfigError(
                key,
                f"systemd would delete the files in {path} when this service stops (PrivateTmp=). Use a "
                "directory outside /tmp and /var/tmp",
                source,
            )
