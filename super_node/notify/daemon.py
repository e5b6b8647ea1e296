"""The main loop of the daemon: it watches the nodes and the address file, and drives the notifier."""

from __future__ import annotations

import sys
import threading
import time
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from pathlib import Path

from super_node.notify.addresses import OPERATOR, Addresses, read_addresses
from super_node.notify.alerts import Alert, AlertTracker, alerts_of
from super_node.notify.delivery import AddressError, send
from super_node.notify.mail import Connections
from super_node.notify.marks import Marks
from super_node.notify.notifier import Notifier
from super_node.operations.diagnosis import expiring_certificates
from super_node.operations.people import site_url
from super_node.remote.cluster import connect
from super_node.remote.reports import ClusterReport, ask_cluster
from super_node.runtime.threads import DaemonThreads
from super_node.settings import Settings

POLL_S = 5.0  # how often the nodes and the address file are polled
RETRY_S = 3.0  # longer than an election, but short: no alert is raised while a request is retried


def serve(settings: Settings, file: AddressFile, alert_after_s: float, ending: threading.Event) -> None:
    """Send notifications until `ending` is set. Raises ConfigError."""
    if not file.addresses.operators:
        _say(f"alerts are not sent: add a row {OPERATOR} to an address file")
    if file.addresses.mail_server is None:
        _say("no email can be sent to owners: set SUPER_NODE_NOTIFY__MAIL_SERVER")
    with (
        connect(settings, RETRY_S) as cluster,
        DaemonThreads() as pool,
        closing(Connections(web_url=settings.web.url)) as mail,
    ):
        marks, alerts, poll_at = Marks(cluster.ask, time.monotonic), AlertTracker(alert_after_s), 0.0
        title = settings.web.title or settings.cluster.name
        notifier = Notifier(title, marks, alerts, pool, partial(send, connections=mail), _say)
        notifier.network.contact = settings.web.contact or ""
        notifier.use(file.addresses)
        ask = partial(ask_cluster, settings.cluster.nodes, settings.security)
        polling: Future[ClusterReport] | None = pool.submit(ask)  # a silent node must not hold messages up
        notifier.settings, notifier.site = settings.notify, site_url(settings, settings.cluster.nodes[0])
        while not ending.is_set():
            if polling is not None and polling.done():
                _poll(settings, polling.result(), file, notifier, alerts)
                polling, poll_at = None, time.monotonic() + min(POLL_S, alert_after_s / 2)
            elif polling is None and time.monotonic() >= poll_at:
                polling = pool.submit(ask)
                pool.submit(mail.close_idle)
            notifier.step()
            notifier.pause()
        notifier.finish()


def _say(line: str) -> None:
    print(time.strftime("%Y-%m-%d %H:%M:%S"), line, file=sys.stderr, flush=True)


class AddressFile:
    """The address file, which is read again when it changes. Raises AddressError if it is invalid at first.

    `addresses` is its last valid content, and `problem` its current error.
    """

    def __init__(self, path: Path | None, mail_server: str | None = None) -> None:
        self._path, self._mail_server = path, mail_server
        self._read = self._seen = self._stamp()
        self.addresses = Addresses((), mail_server) if path is None else self._load(path)
        self.problem: str | None = None

    def _load(self, path: Path) -> Addresses:
        found = read_addresses(path, self._mail_server)
        for warning in found.warnings:
            _say(f"{path}: {warning}")
        return found

    def _stamp(self) -> tuple[int, int] | None:
        try:
            stat = None if self._path is None else self._path.stat()
        except OSError:
            return None
        return stat and (stat.st_ctime_ns, stat.st_size)

    def changed(self) -> bool:
        """Whether it was read again. It has to be the same at two looks: else somebody is still writing."""
        before, self._seen = self._seen, self._stamp()
        if self._path is None or self._seen == self._read or self._seen != before:
            return False
        self._read = self._seen
        try:
            self.addresses, self.problem = self._load(self._path), None
        except AddressError as error:
            self.problem = f"{error}. The previous addresses remain in use"
        _say(self.problem or f"{self._path}: reloaded")
        return self.problem is None


def _poll(
    settings: Settings, cluster: ClusterReport, file: AddressFile, notifier: Notifier, alerts: AlertTracker
) -> None:
    if file.changed():
        notifier.use(file.addresses)
    problems = [*cluster.problems, *expiring_certificates(settings.security, time.time())]
    found = [*alerts_of(problems, alerts.active.values()), *notifier.failing()]
    if file.problem:
        found.append(Alert("The file of notify is wrong", file.problem, "The address file is invalid"))
    if notifier.problem and cluster.healthy:
        found.append(Alert("No owner is told anything", notifier.problem, "Owners are not being notified"))
    alerts.observe(found, time.monotonic())
    notifier.site = site_url(settings, min(cluster.nodes, key=lambda each: each.problem is not None).member)
