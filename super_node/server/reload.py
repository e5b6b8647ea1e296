"""Reloads the files that an operator may change while a node runs: its certificates and its users file."""

from __future__ import annotations

import logging
import time

from super_node.operations.diagnosis import expiring_certificates
from super_node.raft.worker.parts import Owner
from super_node.runtime.program import PROGRAM
from super_node.security.tls import Certificates
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.status import ENDS_SOON_DAYS
from super_node.status.meter import CERTIFICATE

log = logging.getLogger(__name__)

DAY_S = 86_400
MAX_LOGGED_USERS = 20


class CertificateWatch:
    """Keeps the certificates current. Used by the main thread. certificates: None without TLS."""

    def __init__(self, node: Owner, certificates: Certificates | None) -> None:
        self._node = node
        self._certificates = certificates
        self._next_alert_ms = 0.0

    def refresh(self) -> None:
        """Load a renewed certificate. Raise an alert once a day while a certificate is about to expire."""
        if self._certificates is None:
            return
        self._certificates.refresh()
        node, left_days = self._node, int((self._certificates.expires_s - time.time()) / DAY_S)
        now = node.clock.monotonic_ms()
        if now < self._next_alert_ms:
            return
        alerts = [each.sentence() for each in expiring_certificates(node.settings.security, time.time())]
        if left_days < ENDS_SOON_DAYS:
            fix = f"`{PROGRAM} certs node {node.node_id}` issues a new one"
            alerts.append(f"this node's certificate expires in {left_days} days: {fix}")
        for alert in alerts:
            self._next_alert_ms = now + DAY_S * 1000
            node.meter.tell(CERTIFICATE, alert)


def reload_users(settings: Settings, users: Users) -> None:
    """Read the users file again, if there is one, and log the result. An invalid file changes nothing."""
    if settings.security.users_file is None:
        return
    try:
        changed = users.load()
    except ValueError as error:
        log.error("the changed users file is rejected, and the previous one remains in use: %s", error)
        return
    more = len(changed) - MAX_LOGGED_USERS
    names = ", ".join(changed[:MAX_LOGGED_USERS]) + (f" and {more} more" if more > 0 else "")
    log.info("the users file is loaded; added, changed or removed users: %s", names or "nobody")
