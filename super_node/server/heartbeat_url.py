"""Requests notify.heartbeat_url regularly, as long as the cluster measures its services and can send mail.

This is a dead man's switch. An external service raises an alarm when the requests stop, which covers the
failures that the cluster cannot report itself. The *notifier* is the process that sends the mail. The leader
makes the requests, whether that process is a node's child or runs separately.
"""

from __future__ import annotations

import logging
import threading
import time
import urllib.request
from typing import Any
from urllib.error import HTTPError

from super_node.ledger.notification.leases import Lease
from super_node.ledger.state import Ledger
from super_node.operations.sender import can_send_mail
from super_node.server.notifier import MailingNode
from super_node.status import why_no_quorum
from super_node.status.problems import Code, Problem

log = logging.getLogger(__name__)

EVERY_S = 60.0  # the time between two requests
POLL_S = 5.0  # must be longer than the time between two renewals of the notifier's lease
TIMEOUT_S = 10.0
OVERDUE_MS = 60_000  # the cluster counts as not measuring once its scoring interval is overdue by this much


class HeartbeatUrl:
    """Makes the requests, on the heartbeat-url thread. The URL is a secret, so it is never logged."""

    def __init__(self, node: MailingNode) -> None:
        self._node = node
        self._lease: Lease | None = None  # the notifier's lease at the previous poll
        self._url: str | None = None  # the URL of the latest request
        self._due_at = 0.0  # the monotonic time of the next request
        self._logged_outcome = ""
        self._consecutive_failures = 0
        self._error = ""  # why the latest request failed, or "" if it succeeded

    def run(self, stopping: threading.Event) -> None:
        """Poll until the node stops."""
        while not stopping.wait(POLL_S):
            self.poll(time.monotonic())

    def poll(self, now: float) -> None:
        """Request the URL if this node is the leader, a request is due, and the cluster is healthy."""
        url = self._node.current_settings().notify.heartbeat_url
        status = self._node.status()
        machine = self._node.machine
        last_lease = self._lease
        self._lease = machine.ledger.notices.lease
        if not url or status.role != "leader" or (url == self._url and now < self._due_at):
            return

        # A successor is a restored copy that has replaced this cluster (ledger/lineage.py). It requests the
        # same URL, so a request from this cluster would hide a failure of the successor.
        if machine.ledger.lineage.successor is not None:
            outcome = "is not requested, because this cluster is superseded"
        elif why_no_quorum(status) or not _is_measuring(machine.ledger, machine.at_ms):
            outcome = "is not requested, because the cluster does not measure"
        # The notifier keeps renewing a lease in the replicated state. can_send_mail() compares the lease with
        # machine.at_ms, the time of the last log entry. While nothing can be written, that time stands still,
        # and an expired lease appears valid. So the lease must also have changed since the previous poll.
        elif self._lease == last_lease or not can_send_mail(machine.ledger, machine.at_ms):
            outcome = "is not requested, because no notifier is known to reach a mail server"
        else:
            self._error = _request(url)
            self._consecutive_failures = self._consecutive_failures + 1 if self._error else 0
            self._url = url
            self._due_at = now + EVERY_S
            outcome = self._error or "is requested"

        if outcome != self._logged_outcome:
            log.info("notify.heartbeat_url %s", outcome)
        self._logged_outcome = outcome

    def problems(self) -> list[Problem]:
        """Return a problem if the requests fail repeatedly. Any thread may call this.

        The cluster must report this itself, because an external service that has never received a request
        raises no alarm."""
        is_current = self._url == self._node.current_settings().notify.heartbeat_url
        if self._consecutive_failures < 2 or not is_current or self._node.status().role != "leader":
            return []

        text = "The heartbeat does not arrive"
        detail = f"notify.heartbeat_url {self._error}"
        fix = "Check the URL, and that the nodes can reach it"
        return [Problem(code=Code.HEARTBEAT_FAILING, text=text, detail=detail, fix=fix)]


def _is_measuring(ledger: Ledger, now_ms: int) -> bool:
    """Return whether the scoring intervals end on time, and at least one probed service is measured."""
    interval = ledger.intervals.open
    if interval is not None and now_ms > interval.due_at + OVERDUE_MS:
        return False

    # `unmeasured` has, for each cause, how many services the nodes could not measure. Ignore the causes that
    # have not lasted long.
    lasting = [cause for cause in ledger.notices.unmeasured.copy().values() if cause.is_lasting]
    if not lasting:
        return True

    unmeasured_services = sum(unmeasured.services for unmeasured in lasting)
    probed_services = max(unmeasured.probed for unmeasured in lasting)
    return unmeasured_services < probed_services


class _WithinTls(urllib.request.HTTPRedirectHandler):
    """Follows no redirect out of TLS, because the URL is a secret, which the new URL may repeat."""

    def redirect_request(self, request: urllib.request.Request, *response: Any) -> Any:
        redirected = super().redirect_request(request, *response)
        if redirected is not None and request.type == "https" and redirected.type != "https":
            response[0].close()
            raise _LeavesTlsError
        return redirected


class _LeavesTlsError(Exception):
    """An https URL has redirected to one without TLS."""


def _request(url: str) -> str:
    """Send a GET request. Return a description of the failure, or "" if the request succeeds."""
    try:
        request = urllib.request.Request(url, headers={"User-Agent": "super-node"})
        urllib.request.build_opener(_WithinTls).open(request, timeout=TIMEOUT_S).close()
    except _LeavesTlsError:
        return "redirects from https to http, which would reveal the URL"
    except HTTPError as error:
        error.close()
        return f"responds with status {error.code}"
    except Exception as error:  # noqa: BLE001  # a bad response, such as a bad redirect, must not stop the node
        return f"cannot be reached ({type(getattr(error, 'reason', error)).__name__})"
    return ""
