"""The pages, the command line and the mails of a LocalCluster. The fixture `local` is such a network.

The client port, the dispatcher with its permissions, the HTTP port and the notifier are a node's own. Raft,
the disk, MongoDB and the prober are missing: each request is applied to the state machine at once. The time
of day is the cluster's `now_ms`, so nothing happens until the test causes it.
"""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import msgspec
import time_machine

import super_node.server.assembly  # noqa: F401 - defines the commands that only a node answers
from super_node.clients.mailbox import Mailbox
from super_node.clients.request import ClientRequest
from super_node.clients.server import ClientServer
from super_node.commands import Error
from super_node.fleet.board import BoardScan
from super_node.fleet.calendar import due_plan
from super_node.fleet.intervals import policy
from super_node.fleet.shared_settings import calendar_of, due_update, settings_file
from super_node.fleet.summary import LedgerSummary
from super_node.ledger.enrollment.terms import AwayRules
from super_node.ledger.settings_commands import version_of
from super_node.ledger.views.board import Board
from super_node.machine.logins import SESSION_S
from super_node.machine.machine import Machine
from super_node.notify.addresses import Addresses
from super_node.notify.alerts import AlertTracker
from super_node.notify.delivery import Message
from super_node.notify.marks import Marks
from super_node.notify.notifier import Notifier
from super_node.operations.notifications import ALERT_AFTER_S, NotifierSetup
from super_node.operations.settings import NodeSettings
from super_node.raft.application.request import Request
from super_node.raft.system.sockets import Poller
from super_node.remote.cluster import ClusterClient
from super_node.remote.link import client_address
from super_node.runtime.rules import Rules
from super_node.security.users import Users
from super_node.server.problems import ProblemList
from super_node.settings import Settings, load_settings
from super_node.status import Figures, NodeStatus
from super_node.status.meter import Meter
from super_node.web.metrics import Metrics
from super_node.web.server import HttpServer
from super_node.web.site import Site
from tests.support.local_cluster import MEMBER, SLOW_POLICY, LocalCluster
from tests.support.ports import free_ports
from tests.support.visitors import Document, Network, Visitor

_NEEDS_NODE = Error("ERR a local network has no Raft and no prober: test this command on a real node")
CLUSTER_ID = "c1" * 16
_NOTIFIER_S = 12  # the notifier collects what happens within a few seconds into one mail


class Mail(NamedTuple):
    to: str
    title: str
    body: str


class LocalNetwork(Network):
    """Use local_network() or the fixture `local`. `cluster` builds the state, and moves the clock."""

    cluster: LocalCluster

    def __init__(self, config: Path, cluster: LocalCluster, node: _Node) -> None:
        admin = ClusterClient([client_address(node.settings.member(1))], node.settings.security)
        super().__init__(config, node.settings, cluster, admin)
        self._node = node
        self._post: _Post | None = None

    def visitor(self, role: str = "", *, user: str = "", owner: str = "") -> Visitor:
        """Return a client that is logged in, and that logs in again once its session has ended."""
        if not role and not owner:
            return Visitor(self.ports[0])
        return _RegularVisitor(self.ports[0], self.cluster, partial(self.link, role, user=user, owner=owner))

    def start_notifier(self) -> None:
        """Begin to send mails about what happens from now on."""
        self._post = _Post(self.cluster, self._node.current_settings)
        self._post.step()

    def mails(self) -> list[Mail]:
        """Let the notifier work for a few seconds of injected time, and return its new mails."""
        assert self._post is not None, "call start_notifier() before the events that cause the mails"
        return self._post.collect()


@contextmanager
def local_network(
    directory: Path, cluster: LocalCluster | None = None, **sections: dict[str, Any]
) -> Iterator[LocalNetwork]:
    """Serve an empty cluster. By default, a day has three turns and nobody is banned.

    sections: of config.yaml. cluster: serve this one instead, with its own reward policy."""
    if cluster is None:
        sections["rewards"] = SLOW_POLICY | sections.get("rewards", {})
    else:
        assert "rewards" not in sections, "give the reward policy to the cluster's constructor"
    raft_port, client_port, http_port = free_ports(3)
    member = {"id": 1, "host": "127.0.0.1", "raft_port": raft_port}
    member |= {"client_port": client_port, "http_port": http_port}
    tree = {"cluster": {"name": "test", "nodes": [member]}, "database": {"enabled": False}, **sections}
    config = directory / "local-network.yaml"
    config.write_text(json.dumps(tree))
    settings = load_settings(config, {})

    if cluster is None:
        cluster = LocalCluster(**json.loads(policy(settings).encode()))
        cluster.begin_periods(settings.payouts)

    with ExitStack() as stack:
        # Otherwise a form on a busy machine would lead to the page of its progress.
        stack.enter_context(mock.patch("super_node.web.app.DETACH_S", 3600))
        wall_clock = stack.enter_context(time_machine.travel(0, tick=False))
        # A tenth of a millisecond more, so that a rounded float is never the millisecond before.
        cluster.on_new_time = lambda: wall_clock.move_to((cluster.now_ms + 0.1) / 1000)
        cluster.on_new_time()
        node = _Node(cluster, settings)
        node.start(stack)
        network = LocalNetwork(config, cluster, node)
        stack.enter_context(network.admin)
        yield network
    if node.fatal:
        raise node.fatal[0]


class _RegularVisitor(Visitor):
    """A session ends when the clock moves far enough, or when the test starts over with an empty state."""

    def __init__(self, port: int, cluster: LocalCluster, link: Callable[[], str]) -> None:
        super().__init__(port)
        self._cluster = cluster
        self._link = link
        self._begin_session()

    def _begin_session(self) -> None:
        visitor = Visitor(self.port)
        visitor.log_in(self._link())
        self.cookies = visitor.cookies
        self._expires_ms = self._cluster.now_ms + 1000 * SESSION_S

    def request(self, method: str, url: str, values: dict[str, Any] | None = None) -> Document:
        if self._cluster.now_ms >= self._expires_ms or not self._cluster.machine.ledger.logins.in_use:
            self._begin_session()
        return super().request(method, url, values)


class _Node:
    """What the two ports need from a node. fatal: the exceptions that have ended a thread."""

    def __init__(self, cluster: LocalCluster, settings: Settings) -> None:
        self.mailbox = Mailbox()
        self.fatal: list[BaseException] = []
        self._cluster = cluster
        self.settings = settings
        self._shared = NodeSettings(settings)
        self._users = Users(settings.security.users_file)
        self._board: Board | None = None
        self._configured: object = None  # the state in which no setting and no period was due
        self._poller = Poller()
        self._stopping = False
        self._worker = threading.Thread(target=self._serve_clients, name="local-worker", daemon=True)

        member = settings.member(1)
        self._clients = ClientServer(
            self, settings, self._poller, member.host, member.client_port, self._on_fatal, users=self._users
        )
        meter = Meter()
        metrics = Metrics(
            self.status, meter, self._users, lambda: self.machine.ledger, dict, lambda: self._board
        )
        site = Site(
            self.status,
            meter=meter,
            users=self._users,
            metrics=metrics.page,
            current_settings=self.current_settings,
            submit=self._submit,
            asker_for=self._clients.asker_for,
            board=lambda: self._board,
            has_logins=lambda: self.machine.ledger.logins.in_use,
            problems=ProblemList(self.status, self.current_settings).current,
            own_settings=settings,
            lineage=lambda: self.machine.ledger.lineage,
        )
        self._web = HttpServer(site, member.host, member.http_port, self._on_fatal)

    def start(self, stack: ExitStack) -> None:
        """Open the ports until the stack closes."""
        self._lead()
        stack.callback(self._poller.close)
        stack.callback(self._clients.close)
        self._clients.start()
        self._worker.start()
        stack.callback(self._stop_worker)
        stack.callback(self._web.stop)
        self._web.start()

    def _stop_worker(self) -> None:
        self._clients.finish(10)
        self._stopping = True
        self._poller.wake()
        self._worker.join()

    def _on_fatal(self, _thread: str, error: BaseException) -> None:
        self.fatal.append(error)

    # --- the state

    @property
    def machine(self) -> Machine:
        return self._cluster.machine

    def current_settings(self) -> Settings:
        return self._shared.current(self.machine.ledger)

    def why_not_paying(self) -> None:
        return None

    def rules_in_force(self) -> int:
        return self.machine.rules

    def is_member(self) -> bool:
        return True

    def status(self) -> NodeStatus:
        machine = self.machine
        return NodeStatus(
            node_id=1,
            cluster_name=machine.cluster_name,
            cluster_id=CLUSTER_ID,
            run_id="ab" * 20,
            started_monotonic_s=time.monotonic(),
            role="leader",
            term=1,
            leader_id=1,
            voted_for=1,
            commit_index=machine.applied_index,
            applied_index=machine.applied_index,
            last_log_index=machine.applied_index,
            first_log_index=1,
            members=self.settings.cluster.nodes,
            voters=(1,),
            match=(),
            sites=dict(machine.ledger.sites),
            rules=machine.rules,
            newest_rules=machine.newest_rules,
            database_state="disabled",
            unmeasured=machine.ledger.notices.lasting_unmeasured(),
            restored_at_ms=machine.ledger.lineage.restored_at,
            log_time_ms=machine.at_ms,
            figures=Figures(disk_free_bytes=2**40),
        )

    # --- the worker

    def _serve_clients(self) -> None:
        try:
            while not self._stopping:
                events = self._poller.wait(1.0)
                with self._cluster.lock:
                    for request in self._clients.sockets.receive(events):
                        self._submit(request)
        except Exception as error:  # noqa: BLE001 - local_network() fails the test
            self._on_fatal("local-worker", error)

    def _submit(self, request: ClientRequest) -> bool:
        cluster = self._cluster
        with cluster.lock:
            self._lead()  # the test may have changed the state
            if request.command is not None:
                self._scan(request.command.on, request)
            elif request.writes:
                replies = cluster.apply(request.commands)
                self._lead()
                request.reply(replies)
            else:
                request.reply([self.machine.read(words, cluster.now_ms) for words in request.commands])
        return True

    def _scan(self, kind: type, request: Request) -> None:
        if kind not in (BoardScan, LedgerSummary):
            request.fail(_NEEDS_NODE)
            return
        scan = kind(self.machine)
        scan.take(request, 0.0)
        while scan.advance():
            pass
        if kind is BoardScan:  # it counts as stale, so the next page shows the next change
            self._board = msgspec.structs.replace(scan.latest, made_s=float("-inf"))

    def _lead(self) -> None:
        """Do at once what a leader does between two intervals."""
        machine = self.machine
        if self._users.replicated is not machine.users.lines:
            self._users.follow(machine.users.lines)
        elif machine.users.changed:
            self._users.follow(machine.users.lines, machine.users.changed)
        machine.users.changed.clear()

        self._cluster.finish_booking()
        state = machine.ledger, version_of(machine.ledger)
        if machine.rules >= Rules.SHARED_SETTINGS and state != self._configured:
            self._configure()
            self._configured = machine.ledger, version_of(machine.ledger)

    def _configure(self) -> None:
        """Propose config.yaml and the calendar, as fleet/config_files.py does."""
        cluster, ledger = self._cluster, self.machine.ledger
        away_rules = msgspec.convert(self.settings.rewards, AwayRules, from_attributes=True)
        if ledger.terms.away_rules != away_rules:
            cluster.ok("~BUDGET", msgspec.json.encode(away_rules))

        files = {MEMBER: settings_file(self.settings, "")}
        update = due_update(ledger, files, {MEMBER: ""}, cluster.now_ms)
        calendar = calendar_of(ledger, update.values if update else {})
        if periods := due_plan(ledger.periods, calendar, cluster.now_ms, afresh=ledger.is_unused):
            cluster.ok(*periods)
        if update:
            cluster.ok("~SETTINGS", msgspec.json.encode(update))


class _Post(Executor):
    """A notifier whose mails arrive at once."""

    def __init__(self, cluster: LocalCluster, settings: Callable[[], Settings]) -> None:
        self._cluster = cluster
        self._settings = settings
        self._setup: NotifierSetup | None = None
        self._sent: list[Mail] = []
        marks, alerts = Marks(cluster, self._now_s), AlertTracker(ALERT_AFTER_S)
        self._notifier = Notifier("", marks, alerts, self, self._send, print, self._now_s, self._now_s)

    def step(self) -> None:
        """Follow the settings, and send what is due."""
        settings, notifier = self._settings(), self._notifier
        setup = NotifierSetup.of(settings, settings.member(1))
        if setup != self._setup:
            self._setup = setup
            notifier.settings = setup.notify
            notifier.title = setup.title
            notifier.site = setup.site
            notifier.network.contact = setup.contact
            notifier.use(Addresses().with_settings(setup.operators, "mailto://127.0.0.1?from=a@example.org"))
        notifier.step()

    def collect(self) -> list[Mail]:
        for _ in range(_NOTIFIER_S):
            self._cluster.now_ms += 1000
            self.step()
        sent, self._sent = self._sent, []
        return sent

    def submit(self, function: Callable[..., Any], /, *arguments: Any, **options: Any) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_result(function(*arguments, **options))
        return future

    def _send(self, address: str, _server: str | None, message: Message) -> None:
        self._sent.append(Mail(address, message.title, message.body))

    def _now_s(self) -> float:
        return self._cluster.now_ms / 1000
