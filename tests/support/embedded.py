"""Nodes whose embedded notifier alerts within seconds."""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from tests.support.cluster import Cluster

ALERT_AFTER_S, HANGS_S = 5, 10
QUICK = (
    sys.executable,
    "-c",
    f"""
import super_node
from super_node.operations import notifications
from super_node.server import heartbeat_url, notifier
notifications.ALERT_AFTER_S, notifier.HANGS_S, heartbeat_url.EVERY_S = {ALERT_AFTER_S}, {HANGS_S}, 1
raise SystemExit(super_node.main())
""",
)


def notifiers(cluster: Cluster) -> dict[int, int]:
    """Return the process ids of the notifiers that these nodes have started, even if a node has exited."""
    nodes = {str(process.pid).encode(): node for node, process in cluster.processes.items()}
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            words = (process / "cmdline").read_bytes().split(b"\0")
            if words[3:4] == [b"super_node.notify.embedded"] and words[4] in nodes:
                found[nodes[words[4]]] = int(process.name)
    return found
