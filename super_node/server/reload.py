"""Reloads a running node's certificates and users file.

A managed node, which is a node that `setup` or `join` has installed, also renews its own certificates.
"""

from __future__ import annotations

import logging
import time

from super_node.operations.diagnosis import expiring_certificates
from super_node.raft.security.certificates import OutOfDateError, certificates_of, files_of
from super_node.runtime.node_names import Sites, node_label
from super_node.runtime.program import PROGRAM
from super_node.security.renewal import ADMIN_FILE, RenewalError, renew
from super_node.security.users import Users
from super_node.server.application import ServerApplication
from super_node.settings import Settings
from super_node.status import ENDS_SOON_DAYS
from super_node.status.meter import CERTIFICATE
from super_node.status.problems import Code, Problem

log = logging.getLogger(__name__)

DAY_S = 86_400
MAX_LOGGED_USERS = 20


class CertificateWatch:
    """Keeps the node's certificates up to date, on the main thread. `certificates` is None without TLS."""

    def __init__(self, application: ServerApplication) -> None:
        """Renew the certificates if that is due, and load them. Raise OSError if they cannot be loaded."""
        settings = application.settings
        self._application = application
        self._node_id = application.member.id
        self._next_alert_ms = 0.0
        self._failure = self._renew()
        try:
            self.certificates = certificates_of(settings, self._node_id)
        except OutOfDateError as error:
            raise self._failure or error from None  # a failed renewal is the real cause of an expiry

    def refresh(self) -> None:
        """Load a renewed certificate. Raise an alert once a day while a certificate is about to expire."""
        if self.certificates is None:
            return

        self._failure = self._renew()
        self.certificates.refresh()

        application = self._application
        days_left = int((self.certificates.expires_s - time.time()) / DAY_S)
        now = application.raft.clock.monotonic_ms()
        if now < self._next_alert_ms:
            return

        problems = [*self.problems(), *expiring_certificates(application.settings, time.time())]
        alerts = [problem.sentence() for problem in problems]
        if days_left < ENDS_SOON_DAYS and self._failure is None:
            fix = f"`{PROGRAM} certs node {self._node_id}` issues a new one"
            alerts.append(f"this node's certificate expires in {days_left} days: {fix}")
        for alert in alerts:
            self._next_alert_ms = now + DAY_S * 1000
            application.meter.alert(CERTIFICATE, alert)

    def problems(self, sites: Sites | None = None) -> list[Problem]:
        """Return a problem if the latest renewal has failed. Any thread may call this."""
        failure = self._failure
        if failure is None:
            return []

        problem = Problem(
            code=Code.RENEWAL_FAILED,
            subject=str(self._node_id),
            text=f"{node_label(sites or {}, self._node_id, 'Node')} cannot renew its certificates",
            detail=failure.cause,
            fix=failure.fix,
        )
        return [problem]

    def _renew(self) -> RenewalError | None:
        """Renew a managed node's certificates if they are due. Return the error, or None on success."""
        settings = self._application.settings
        node_id = self._node_id
        if not settings.cluster.managed or settings.security.tls.cert is None:
            return None

        files = files_of(settings.security.tls, node_id)
        # The node's certificate names its host. The admin's client certificate, beside the CA's, names none.
        hosts_by_file = {files.cert: [settings.member(node_id).host], files.ca.with_name(ADMIN_FILE): []}
        try:
            for file, hosts in hosts_by_file.items():
                if renew(file, files.ca, hosts):
                    log.info("renewed %s", file)
        except RenewalError as error:
            return error
        return None


def reload_users(settings: Settings, users: Users) -> None:
    """Read the users file again, if there is one, and log the result. An invalid file changes nothing."""
    if settings.security.users_file is None:
        return

    try:
        changed = users.load()
    except ValueError as error:
        log.error("the changed users file is rejected, and the previous one remains in use: %s", error)
        return

    names = ", ".join(changed[:MAX_LOGGED_USERS])
    omitted = len(changed) - MAX_LOGGED_USERS
    if omitted > 0:
        names += f" and {omitted} more"
    log.info("the users file is loaded; added, changed or removed users: %s", names or "nobody")
