"""Finds out whether this notifier can deliver, and reports that to the cluster in its rank and its marks.

An alert about failing mail may never arrive, so the nodes must know: see operations/sender.py.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from itertools import islice

import msgspec

from super_node.ledger.enrollment.account_syntax import MAIL
from super_node.ledger.notification.notices import LINKS_MARK
from super_node.notify.addresses import Addresses
from super_node.notify.alerts import AlertTracker
from super_node.notify.mail_servers import LAST_RETRY_S, MailServer
from super_node.notify.marks import Marks
from super_node.operations.sender import CANNOT_SEND, EMBEDDED, SENDER_MARK, DeliveryFailure, Sender
from super_node.runtime.asking import ClusterError
from super_node.status.problems import Code

FORGET_S = 2 * LAST_RETRY_S  # a standby does not retry a failed alert, so its failure must expire
SAMPLED_FOLLOWERS = 100  # whose owners a test may name as recipients


class Health:
    """`start_test(url, recipients)` tries a mail server without a mail. `clock` returns monotonic seconds."""

    def __init__(
        self, marks: Marks, alerts: AlertTracker, say: Callable[[str], None], clock: Callable[[], float]
    ) -> None:
        self._marks, self._say, self._clock = marks, say, clock
        self._alerts = alerts
        self.start_test: Callable[[str, list[str]], Future[None]] | None = None
        self.is_embedded = False
        self.follows_settings = False
        self._tests: dict[Future[None], MailServer] = {}
        self._failed: dict[str, tuple[float, str]] = {}  # when and why, by operator's address
        self._reached_operator = False  # since the last report
        self._owners: list[str] = []  # some owners' addresses, as last read

    def operator_reached(self, address: str) -> None:
        """Note that a message to an operator was delivered."""
        self._failed.pop(address, None)
        self._reached_operator = True

    def operator_failed(self, address: str, why: str) -> None:
        """Note that a message to an operator has failed repeatedly, and not at the shared mail server."""
        self._failed[address] = self._clock(), why

    def watch(self, addresses: Addresses, server: MailServer) -> None:
        """Test the shared mail server when that is due, and update the rank."""
        now, url = self._clock(), addresses.mail_server
        for test in [each for each in self._tests if each.done()]:
            tested = self._tests.pop(test)
            tested.tested(test.exception(), now)
            if tested.fault:
                self._say(f"the test of the mail server fails: {tested.fault}")
        # A standby tests only to recover its rank. It finds any other fault once it has the lease.
        if url and self.start_test and (self._marks.generation or server.fault) and server.needs_test(now):
            server.in_flight += 1
            self._tests[self.start_test(url, self._recipients(addresses, server))] = server
        self._marks.rank = EMBEDDED if self.is_embedded else 0
        if not url or server.is_down or self._why_no_alerts(addresses):
            self._marks.rank += CANNOT_SEND

    def report(self, addresses: Addresses, server: MailServer, now_ms: int) -> None:
        """Update the marks. An earlier sender's failure lasts until this sender has done better."""
        marks, last = self._marks, Sender.of(self._marks.values)
        mail, alerts, file_turn = last.mail_failure, last.alert_failure, last.file_turn
        if server.works or not addresses.mail_server:
            mail = None
        elif server.is_down:
            mail = DeliveryFailure(mail.since if mail else now_ms, server.fault)
        if why := self._why_no_alerts(addresses):
            alerts = DeliveryFailure(alerts.since if alerts else now_ms, why)
        elif self._reached_operator or not addresses.operators:
            alerts = None
        self._reached_operator = False
        if not self.is_embedded:
            file_turn = marks.generation if addresses.has_file_recipients else 0
        works = server.works and bool(addresses.mail_server)
        failing_since = 0
        if any(each.code == Code.MESSAGES_FAILING for each in self._alerts.active.values()):
            failing_since = last.failing_since or now_ms
        sender = Sender(
            marks.generation, works, mail, alerts, self.follows_settings, file_turn, failing_since
        )
        marks.put(SENDER_MARK, msgspec.json.encode(sender).decode())
        marks.put(LINKS_MARK, str(marks.generation) if addresses.mail_server and not mail else "")

    def _recipients(self, addresses: Addresses, server: MailServer) -> list[str]:
        """Return email addresses for a test. They are real ones, because a relay may serve only those."""
        with suppress(ClusterError):
            followers = islice(self._marks.without_lease.all_followers(), SAMPLED_FOLLOWERS)
            self._owners = [follower.address for follower in followers]

        recipients = [*addresses.operators, *self._owners, *(row.address for row in addresses.rows)]
        if self._clock() < server.refused_at + FORGET_S:  # an address that is still in use is retried
            recipients.insert(0, server.refused)
        return [address for address in recipients if MAIL.fullmatch(address)]

    def _why_no_alerts(self, addresses: Addresses) -> str:
        """Return a cause if all of the operator's addresses have failed lately, and otherwise ""."""
        recent = {
            address: why for address, (at, why) in self._failed.items() if self._clock() < at + FORGET_S
        }
        causes = [recent.get(address, "") for address in addresses.operators]
        return causes[0] if causes and all(causes) else ""
