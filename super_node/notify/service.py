"""Connects a notifier to real servers, settings and problems, for both the daemon and a node's child."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

from super_node.ledger.enrollment.account_syntax import MAIL
from super_node.notify.addresses import Addresses
from super_node.notify.alerts import Alert, AlertTracker, alerts_of
from super_node.notify.delivery import AddressError, send, service_for
from super_node.notify.mail import Connections
from super_node.notify.marks import Marks
from super_node.notify.notifier import Notifier
from super_node.notify.server_check import try_mail_server
from super_node.operations.notifications import NotifierSetup
from super_node.runtime.threads import DaemonThreads
from super_node.status.problems import Code, Problem


class NotifierService:
    """Owns a `notifier`, which the caller steps, and its connections to mail servers."""

    def __init__(self, marks: Marks, alert_after_s: float, say: Callable[[str], None]) -> None:
        self._pool = pool = DaemonThreads()
        self._mail = mail = Connections()
        self._alerts = AlertTracker(alert_after_s)
        self._sources: tuple[object, ...] = ()  # of the addresses in use
        self._invalid: list[Alert] = []
        self.notifier = Notifier("", marks, self._alerts, pool, partial(send, connections=mail), say)
        self.notifier.health.start_test = lambda url, to: pool.submit(try_mail_server, url, mail.web_url, to)

    def configure(self, setup: NotifierSetup, file: Addresses) -> None:
        """Use these settings and this content of the address file from now on."""
        notifier = self.notifier
        notifier.settings = setup.notify
        notifier.title = setup.title
        notifier.site = setup.site
        notifier.network.contact = setup.contact
        self._mail.web_url = setup.web_url
        sources = (file, setup.operators, setup.notify.mail_server)
        if sources != self._sources:
            self._sources = sources
            self._invalid = [*_invalid_urls(setup.notify.alerts)]
            notifier.use(file.with_settings(setup.operators, setup.notify.mail_server))

    def observe(self, problems: Sequence[Problem], own: Iterable[Alert] = ()) -> None:
        """Record the cluster's current problems and the caller's `own`. Call it every few seconds."""
        of_cluster = alerts_of(problems, self._alerts.active.values())
        self._alerts.observe([*self.notifier.failing(), *of_cluster, *self._invalid, *own], time.monotonic())
        if self._mail.has_idle:
            self._pool.submit(self._mail.close_idle)

    def close(self) -> None:
        """Close the connections."""
        self._mail.close()


def _invalid_urls(alerts: Sequence[str]) -> Iterator[Alert]:
    """Only Apprise can validate its URLs, and a mistake must not stay hidden until the first emergency."""
    for number, address in enumerate(alerts, 1):
        try:
            if not MAIL.fullmatch(address):
                service_for(address, None)
        except AddressError as error:
            yield Alert(
                f"Address {number} of notify.alerts is invalid", str(error), code=Code.MESSAGES_FAILING
            )
