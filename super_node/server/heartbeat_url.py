"""Requests notify.heartbeat_url while the cluster measures and can send mail.

An outside service raises the alarm when the requests stop, which covers the failures that the cluster cannot
report itself. The leader makes the requests, whether an embedded or a separate notifier sends the mail.
"""

from __future__ import annotations

import logging
import threading
import time
import urllib.request
from urllib.error import HTTPError

from super_node.ledger.measurement.unmeasured import PARTLY
from super_node.ledger.notification.leases import Lease
from super_node.ledger.state import Ledger
from super_node.operations.sender import can_send_mail
from super_node.server.notifier import MailingNode
from super_node.status import why_no_quorum
from super_node.status.problems import Code, Problem

log = logging.getLogger(__name__)

EVERY_S = 60.0
POLL_S = 5.0  # longer than the time between two renewals of the notifier's lease
TIMEOUT_S = 10.0
OVERDUE_MS = 60_000  # of an interval


class HeartbeatUrl:
    """The body of the heartbeat-url thread. The URL is a secret, so it is never logged."""

    def __init__(self, node: MailingNode) -> None:
        self._node = node
        self._lease: Lease | None = None
        self._url: str | None = None  # of the latest request
        self._due_at = 0.0
        self._outcome = ""  # as last logged
        self._failures = 0  # consecutive requests
        self._fault = ""

    def run(self, stopping: threading.Event) -> None:
        """Poll until the node stops."""
        while not stopping.wait(POLL_S):
            self.poll(time.monotonic())

    def poll(self, now: float) -> None:
        """Make the request if it is due and all is well."""
        url, status = self._node.current_settings().notify.heartbeat_url, self._node.status()
        machine = self._node.machine
        last_lease, self._lease = self._lease, machine.ledger.notices.lease
        if not url or status.role != "leader" or (url == self._url and now < self._due_at):
            return
        if machine.ledger.lineage.successor is not None:  # the request would hide the successor's failure
            outcome = "is not requested, because this cluster is superseded"
        elif why_no_quorum(status) or not _is_measuring(machine.ledger, machine.at_ms):
            outcome = "is not requested, because the cluster does not measure"
        # Log time stands still while nothing can be written, so only a renewal proves that the lease holds.
        elif self._lease == last_lease or not can_send_mail(machine.ledger, machine.at_ms):
            outcome = "is not requested, because no notifier is known to reach a mail server"
        else:
            self._fault = _request(url)
            self._failures = self._failures + 1 if self._fault else 0
            self._url, self._due_at = url, now + EVERY_S
            outcome = self._fault or "is requested"
        if outcome != self._outcome:
            log.info("notify.heartbeat_url %s", outcome)
        self._outcome = outcome

    def problems(self) -> list[Problem]:
        """Return a problem if the requests fail: a service that never got one raises no alarm. Any thread."""
        is_current = self._url == self._node.current_settings().notify.heartbeat_url
        if self._failures < 2 or not is_current or self._node.status().role != "leader":
            return []
        text = "The heartbeat does not arrive"
        detail = f"notify.heartbeat_url {self._fault}"
        fix = "Check the URL, and that the nodes can reach it"
        return [Problem(code=Code.HEARTBEAT_FAILING, text=text, detail=detail, fix=fix)]


def _is_measuring(ledger: Ledger, now_ms: int) -> bool:
    """Return whether intervals end on time, and not all probed services are unmeasured."""
    interval = ledger.intervals.open
    if interval is not None and now_ms > interval.due_at + OVERDUE_MS:
        return False
    causes = ledger.notices.unmeasured.copy()
    lasting = [each for cause, each in causes.items() if each.is_lasting and not cause.startswith(PARTLY)]
    return not lasting or sum(each.services for each in lasting) < max(each.probed for each in lasting)


def _request(url: str) -> str:
    """Send a GET, and return the fault, or "" if it succeeds."""
    try:
        request = urllib.request.Request(url, headers={"User-Agent": "super-node"})
        urllib.request.urlopen(request, timeout=TIMEOUT_S).close()
    except HTTPError as error:
        error.close()
        return f"responds with status {error.code}"
    except Exception as error:  # noqa: BLE001  # no response, such as a bad redirect, may stop the node
        return f"cannot be reached ({type(getattr(error, 'reason', error)).__name__})"
    return ""
