"""The main loop of a separate `notify`: it watches the nodes, the shared settings and the address file."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from pathlib import Path

from super_node.ledger_client import LedgerClient
from super_node.notify.addresses import OPERATOR, Addresses, read_addresses
from super_node.notify.alerts import Alert
from super_node.notify.delivery import AddressError
from super_node.notify.marks import Marks
from super_node.notify.notifier import Notifier
from super_node.notify.service import NotifierService
from super_node.operations.diagnosis import expiring_certificates
from super_node.operations.notifications import NotifierSetup
from super_node.operations.settings import read_if_possible, read_shared
from super_node.raft.settings import Member
from super_node.remote.cluster import connect
from super_node.remote.reports import ClusterReport, ask_cluster
from super_node.runtime.asking import Asker, ClusterError, NoPermissionError
from super_node.runtime.threads import DaemonThreads
from super_node.settings import Settings
from super_node.settings.managed import managed_machine
from super_node.settings.shared import with_values
from super_node.status.problems import Code

POLL_S = 5.0  # how often the nodes, the settings and the address file are polled
RETRY_S = 3.0  # longer than an election, but short: no alert is raised while a request is retried
DENIED_S = 60.0  # between attempts to read the secret settings, because each refusal is in ACL LOG


class FollowedSettings:
    """The daemon's `own` settings, combined with the shared settings as they were last read.

    is_complete: they include the secrets. problem: why they do not."""

    def __init__(self, own: Settings) -> None:
        self.own = self._current = own
        self.is_complete = False
        self.problem = ""
        self._invited: list[str] = []
        self._read_at = 0.0

    def read(self, cluster: Asker) -> None:
        """Read the settings again. If the cluster is unavailable, the previous settings stay."""
        if time.monotonic() < self._read_at:
            return
        try:
            try:
                shared = read_shared(cluster, secrets=True)
                self.is_complete, self.problem = True, ""
            except NoPermissionError:
                self.is_complete, self.problem = False, "add +settings|secrets to this user's rules"
                self._read_at = time.monotonic() + DENIED_S
                shared = read_if_possible(cluster)
            self._current = with_values(self.own, shared.taken_by(self.own))
            if self._current.notify.embedded:
                self._invited = LedgerClient(cluster).notice.context().operators
        except ClusterError as error:
            self.problem = str(error)

    def setup(self, node: Member | None = None) -> NotifierSetup:
        """node: the target of links without web.url; by default the first."""
        return NotifierSetup.of(self._current, node or self.own.cluster.nodes[0], self._invited)


def serve(
    settings: FollowedSettings, file: AddressFile, alert_after_s: float, ending: threading.Event
) -> None:
    """Send notifications until `ending` is set. Raises ConfigError."""
    own, poll_at = settings.own, 0.0
    with (
        connect(own, RETRY_S) as cluster,
        closing(NotifierService(Marks(cluster, time.monotonic), alert_after_s, _say)) as service,
    ):
        notifier = service.notifier
        service.configure(settings.setup(), file.addresses)
        _log_what_is_missing(settings, notifier.addresses)
        # A silent node must not hold messages up.
        start_poll = partial(
            DaemonThreads().submit,
            ask_cluster,
            own.cluster.nodes,
            own.security,
            managed=managed_machine(own),
        )
        polling: Future[ClusterReport] | None = start_poll()
        while not ending.is_set():
            if polling is not None and polling.done():
                if not notifier.problem:
                    settings.read(cluster)
                _update(service, settings, file, polling.result())
                polling, poll_at = None, time.monotonic() + min(POLL_S, alert_after_s / 2)
            elif polling is None and time.monotonic() >= poll_at:
                polling = start_poll()
            notifier.health.follows_settings = settings.is_complete
            notifier.step()
            notifier.pause()
        notifier.finish()


def _log_what_is_missing(settings: FollowedSettings, addresses: Addresses) -> None:
    if settings.problem:
        _say(f"the cluster's notify.mail_server and notify.alerts cannot be read: {settings.problem}")
    if not addresses.operators:
        _say(f"alerts are not sent: set notify.alerts, or add a row {OPERATOR} to an address file")
    if addresses.mail_server is None:
        _say("no email can be sent to owners: set notify.mail_server")


def _say(line: str) -> None:
    print(time.strftime("%Y-%m-%d %H:%M:%S"), line, file=sys.stderr, flush=True)


class AddressFile:
    """The address file, which is read again when it changes. Raises AddressError if it is invalid at first.

    `addresses` is its last valid content, and `problem` its current error.
    """

    def __init__(
        self, path: Path | None, mail_server: str | None = None, encoding: str | None = None
    ) -> None:
        self._path, self.mail_server = path, mail_server
        self._encoding = encoding
        self._read = self._seen = self._stamp()
        self.addresses = Addresses((), mail_server) if path is None else self._load(path)
        self.problem: str | None = None

    def _load(self, path: Path) -> Addresses:
        found = read_addresses(path, self.mail_server, self._encoding)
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


def _update(
    service: NotifierService, settings: FollowedSettings, file: AddressFile, cluster: ClusterReport
) -> None:
    setup = settings.setup(min(cluster.nodes, key=lambda each: each.problem is not None).member)
    file.mail_server = setup.notify.mail_server
    file.changed()
    service.configure(setup, file.addresses)
    problems = [*cluster.problems, *expiring_certificates(settings.own, time.time())]
    service.observe(problems, _own_alerts(service.notifier, file, cluster))


def _own_alerts(notifier: Notifier, file: AddressFile, cluster: ClusterReport) -> Iterator[Alert]:
    if file.problem:
        yield Alert(
            "The file of notify is wrong", file.problem, "The address file is invalid", Code.MESSAGES_FAILING
        )
    if notifier.problem and cluster.healthy:
        yield Alert("No owner is told anything", notifier.problem, "Owners are not being notified")
