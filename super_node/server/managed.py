"""Keeps the files of a managed node up to date, so that nobody has to edit them when the members change.

A managed node is a node that `setup` or `join` has installed. Its files are the list of members
(settings/managed.py) and the site for the Caddy proxy (server/caddy_site.py).
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from pathlib import Path

import msgspec

from super_node.ledger.measurement.pushes import Pushes
from super_node.raft.storage.disk import Disk, replace_file
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.raft.system.quiet_log import QuietLog
from super_node.runtime.program import PROGRAM
from super_node.server.caddy_site import SYSTEM_DATA_DIR, UPDATE_FAILED, served_name, write_site
from super_node.settings import Settings
from super_node.settings.managed import MEMBERS_FILE
from super_node.status import NodeStatus, why_not_ready
from super_node.status.problems import Code, Problem

log = logging.getLogger(__name__)


class ManagedFiles:
    """Writes the list of members and the Caddy site, if `cluster.managed` is set.

    Only the meter thread (server/monitor.py) may use it. `pushes` returns the replicated state for services
    that report their own health over HTTP. Only its list of the former values of web.url is read here."""

    def __init__(self, current_settings: Callable[[], Settings], pushes: Callable[[], Pushes]) -> None:
        self._current_settings = current_settings
        self._pushes = pushes
        self._written_inputs: object = None  # the values from which the files were last written
        self._quiet_log = QuietLog(log)

    def refresh(self, status: NodeStatus) -> None:
        """Write the files if the members or the domains have changed. The next call retries a failure."""
        settings = self._current_settings()
        # Until a node is ready, its web.url may be outdated. If `name` is None, Caddy keeps its current site.
        name = served_name(settings.web.url) if why_not_ready(status) is None else None
        former_urls = list(self._pushes().former_urls)
        inputs = status.members, name, former_urls
        if not settings.cluster.managed or inputs == self._written_inputs:
            return
        # A new node first replays old configurations, which do not list it. Do not write those.
        if not status.member(status.node_id):
            return

        data_dir = Path(settings.storage.data_dir)
        try:
            replace_file(Disk(), data_dir / MEMBERS_FILE, msgspec.json.encode(status.members))
            if name and settings.security.tls.ca:
                ca = Path(settings.security.tls.ca).read_text(errors="replace")
                write_site(data_dir, name, status.members, status.node_id, ca, former_urls)
        except (OSError, StorageError, DiskFullError) as error:
            self._quiet_log.warning("managed", str(data_dir), str(error))
        else:
            self._written_inputs = inputs

    def problems(self, status: NodeStatus) -> list[Problem]:
        """Return a problem if `update-caddy` has failed to pass this node's site to the system's Caddy."""
        # Path.exists would raise an error if this process lacks the permission for the directory.
        if not os.path.exists(UPDATE_FAILED):  # noqa: PTH110
            return []
        # Several nodes may run on this machine, and only the node in SYSTEM_DATA_DIR configures Caddy. The
        # paths are resolved, because that node's config.yaml names a symbolic link to the directory.
        if os.path.realpath(self._current_settings().storage.data_dir) != os.path.realpath(SYSTEM_DATA_DIR):
            return []

        problem = Problem(
            code=Code.CADDY_FAILED,
            subject=str(status.node_id),
            text=f"Caddy's site on {status.label(status.node_id)} could not be updated",
            detail="it may lack a change of web.url or of the members",
            fix=f"On that machine, run `sudo {PROGRAM} update-caddy`, and fix the error that it prints",
        )
        return [problem]
