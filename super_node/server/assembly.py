"""Creates, starts and stops the product's ports, helper processes and threads around a RaftNode.

Each of the product's threads owns some resources:

    thread              body                  owns
    ingress             IngressWatch          the connection that tests web.url
    successor           SuccessorWatch        the connections that search for a successor, and lineage.json
    former-urls         FormerUrlWatch        the connection that tests a former web.url
    heartbeat-url       HeartbeatUrl          the connection to notify.heartbeat_url
    notifier            NotifierSupervisor    the process that sends notifications, and notifier.json
    backup              AutomaticBackups      the files of the automatic backups
    tester              ChildTester           the process that runs health checks
    clients-acceptor    ClientServer          the listening socket, whose clients it passes to handle_client
    client-handler      Handler               subscriptions, and a connection during HELLO, INFO and the like
    clients-job         ACL LOAD              the users that it has read, until they are activated
    projector           Projector             the MongoDB client that writes
    http                HttpServer            the HTTP port's sockets
    http-request        Application           an HTTP request, until its response is complete
    http-compute        Computations          a result for the owners' pages, until it is complete
    end-watch           cli/node.py           nothing (it only wakes the main thread after a fatal error)

web.url is the public address of the web pages. A *successor* is a restored copy that replaces this cluster.
The *ledger* is the replicated state of the scored services, and an *owner* is a person who is paid for some.

These threads exchange only immutable values with the worker, which is the thread that runs the Raft loop. The
values are requests (NodeAccess.submit), rows for MongoDB (ProjectorFeed), published messages (Mailbox), and
probes and their results (Tester). raft/node.py lists the Raft library's own threads.
"""

from __future__ import annotations

import logging
from contextlib import ExitStack
from functools import cached_property, partial
from typing import TYPE_CHECKING

from super_node.checks.process import ChildTester
from super_node.clients.server import ClientServer
from super_node.commands import Error
from super_node.database.client import new_client
from super_node.database.projector import Projector
from super_node.database.report import Records
from super_node.fleet.cluster_keys import config_problems
from super_node.ledger import paged_list
from super_node.ledger.events import BanEvent
from super_node.operations.sender import mail_problems
from super_node.raft.application.services import PeerPort, Services
from super_node.raft.peers.reachability import why_unreachable
from super_node.raft.security.certificates import Certificates
from super_node.raft.storage.disk import Disk
from super_node.raft.system.sockets import Stream
from super_node.raft.system.threads import NodeThreads
from super_node.raft.worker.access import NodeAccess
from super_node.runtime.page_file import PageFile
from super_node.server.advice import why_address_is_lost
from super_node.server.application import ServerApplication
from super_node.server.backups import AutomaticBackups
from super_node.server.heartbeat_url import HeartbeatUrl
from super_node.server.managed import ManagedFiles
from super_node.server.monitor import Monitor, alert_ban
from super_node.server.notifier import NotifierSupervisor
from super_node.server.prerelease import refuse_prerelease
from super_node.server.problems import ProblemList
from super_node.server.reload import CertificateWatch, reload_users
from super_node.server.successor_watch import SuccessorWatch
from super_node.status.problems import Problem
from super_node.web.former_url_watch import FormerUrlWatch
from super_node.web.ingress_watch import IngressWatch
from super_node.web.reader import WorkerAsker
from super_node.web.server import HttpServer
from super_node.web.site import Site

if TYPE_CHECKING:
    from super_node.web.metrics import Metrics

log = logging.getLogger(__name__)

# How long to wait for the projector thread at shutdown. The thread may be blocked on an unreachable MongoDB,
# and abandoning it loses no data: rows stay in the replicated queue until MongoDB has confirmed them.
PROJECTOR_STOP_S = 0.5
FIRST_LOOK_S = 1.0  # how long a hanging backup directory may delay a node's first election


class Assembly(Services):
    """The product's implementation of the Raft library's Services interface.

    raft/application/services.py describes when the node calls each method. The constructor opens no port and
    starts no thread."""

    def __init__(self, raft: NodeAccess) -> None:
        self.application = ServerApplication(raft)
        self.application.services = self
        settings = self.application.settings
        self.certificate_watch: CertificateWatch | None = None  # set by prepare()
        self._raft = raft
        self._settings = settings
        self._member = self.application.member
        self._is_running = False
        self._meter = self.application.server_meter
        self._host = settings.cluster.listen or self._member.host
        self._directory = settings.storage.node_dir(raft.node_id)

    # --- starting -------------------------------------------------------------------------------------

    def prepare(self) -> Certificates | None:
        self.certificate_watch = CertificateWatch(self.application)
        refuse_prerelease(self._directory, Disk())
        paged_list.new_pages = partial(PageFile, self._directory)  # keep the ledger's long lists on disk
        return self.certificate_watch.certificates

    def open(self, port: PeerPort, opened: ExitStack) -> None:
        self._port = port
        raft = self._raft
        application = self.application
        settings = self._settings
        assert self.certificate_watch is not None
        certificates = self.certificate_watch.certificates if settings.security.client_tls else None

        self.clients = self._new_client_server(certificates)
        self.tester = ChildTester(settings.checks, raft.wake, raft.node_id, str(self._directory))
        opened.callback(self.tester.close)
        application.attach(self._publish, self.tester)
        application.client_port = self.clients.sockets
        opened.callback(application.snapshot_streams.close)

        records = Records(
            settings.database,
            settings.cluster.name,
            lambda: raft.cluster_id,
            self._uses_database,
        )
        self.projector = self._new_projector(records)
        opened.callback(self.projector.stop, PROJECTOR_STOP_S)
        opened.callback(application.feed.close)
        opened.callback(records.close)

        self.problems = ProblemList(application.status, application.current_settings, self._ledger_problems)
        self.web = self._new_http_server(records, certificates)
        opened.callback(self.clients.close)
        opened.callback(self.web.stop)

        self.notifier = NotifierSupervisor(
            application, self._directory, self.clients.asker_for, self.problems.current
        )
        opened.callback(self.notifier.stop, 0)
        self._build_watches(self.certificate_watch)

    def listen(self) -> None:
        self.clients.start()
        self.web.start()

        raft = self._raft
        me = self._member
        log.info(
            "node %d of %r is up: clients on %s:%d, peers on port %d, HTTP on port %d, term %d, "
            "log up to %d, data in %s, listening on %s",
            *(me.id, self._settings.cluster.name, me.host, me.client_port, me.raft_port, me.http_port),
            *(raft.term, raft.last_index, self._directory, self._port.address[0]),
        )

    def start(self, threads: NodeThreads) -> None:
        self._is_running = True
        threads.start("tester", self.tester.run)
        # These threads are not joined, so that a hanging proxy, resolver or backup directory cannot delay
        # the node's exit.
        threads.start("backup", partial(self.backups.run, threads.stopping), joined=False)
        threads.start("ingress", partial(self.ingress_watch.run, threads.stopping), joined=False)
        threads.start("successor", partial(self.successor_watch.run, threads.stopping), joined=False)
        threads.start("former-urls", partial(self.former_url_watch.run, threads.stopping), joined=False)
        threads.start("heartbeat-url", partial(self.heartbeat_url.run, threads.stopping), joined=False)
        self.notifier.start()
        self.projector.start()
        self._check_address()

    # --- running --------------------------------------------------------------------------------------

    def wait_before_election(self) -> None:
        self.successor_watch.wait_for_first_search()
        self.backups.wait_for_first_look(FIRST_LOOK_S)

    def measure(self) -> None:
        self.monitor.measure()

    def serve_client(self, client_socket: Stream, address: object) -> None:
        self.clients.serve(client_socket, address)

    def refresh(self) -> None:
        """Check this node's address, and load a renewed certificate.

        The main thread calls this once a minute. The address is checked only while a peer does not reply to
        pings."""
        if self._is_running and self._raft.published.silent:
            self._check_address()
        if self.certificate_watch is not None:
            self.certificate_watch.refresh()

    def reload(self) -> None:
        """Read the certificates and the users file again. The main thread calls this on SIGHUP."""
        self.refresh()
        reload_users(self._settings, self.application.users)

    def may_pause(self) -> bool:
        """Return whether a full garbage collection may run now.

        A slow HTTP request holds several objects for each service, which would lengthen the pause."""
        return not self.web.site.lanes.has_slow_request

    def _check_address(self) -> None:
        """Log a warning if other nodes cannot reach this node's address. This method queries DNS."""
        cluster = self._settings.cluster
        me = self._member
        listens_on = self._port.address[0]
        reason = why_unreachable(cluster, me, listens_on) or why_address_is_lost(cluster, me)
        if reason is not None:
            log.warning("%s", reason)

    def _ledger_problems(self, now_ms: int) -> list[Problem]:
        ledger = self.application.machine.ledger
        settings = self.application.current_settings()
        return [*config_problems(ledger, settings), *mail_problems(ledger, settings, now_ms)]

    def _publish(self, channel: str, payload: str) -> None:
        """Send an event to this node's subscribers. If the event is a ban, also raise an alert."""
        if isinstance(payload, BanEvent):
            alert_ban(self._meter, payload)
        self.clients.handler.publish(channel, payload)

    def _why_not_paying(self) -> Error | None:
        return self.successor_watch.why_not_paying() or self.backups.why_not_paying()

    def _uses_database(self) -> bool:
        return self.application.current_settings().database.enabled

    # --- stopping -------------------------------------------------------------------------------------

    def prepare_stop(self) -> None:
        # Stop the notifier while the Raft loop still runs, because it releases its lease with a log entry.
        self.notifier.stop()

    def stop(self, timeout_s: float, *, disk_hangs: bool) -> None:
        self._is_running = False
        self.tester.stop()
        if disk_hangs:  # the cleanup callbacks that open() has registered then wait for the disk
            self.web.stop()
        self.clients.finish(timeout_s)

    # --- wiring ---------------------------------------------------------------------------------------

    def _new_client_server(self, certificates: Certificates | None) -> ClientServer:
        raft = self._raft
        return ClientServer(
            self.application,
            self._settings,
            self._port.poller,
            self._host,
            self._member.client_port,
            on_fatal=raft.on_fatal,
            on_client=raft.node.handle_client,
            users=self.application.users,
            certificates=certificates,
            meter=self._meter,
        )

    def _new_projector(self, records: Records) -> Projector:
        raft = self._raft
        database = self._settings.database
        feed = self.application.feed
        return Projector(
            feed,
            lambda: new_client(database.uri),
            database.name,
            self._settings.cluster.name,
            raft.node_id,
            uri=database.uri,
            is_enabled=self._uses_database,
            on_disabled=records.close,
            pauses=lambda: feed.pauses,
            intervals_ttl_days=database.intervals_ttl_days,
            on_fatal=raft.on_fatal,
            meter=self._meter,
        )

    def _new_http_server(self, records: Records, certificates: Certificates | None) -> HttpServer:
        raft = self._raft
        application = self.application
        machine = application.machine  # not machine.ledger, because installing a snapshot replaces the ledger
        site = Site(
            application.status,
            self._meter,
            application.users,
            lambda: self._metrics.page(),
            records,
            application.current_settings,
            raft.submit,
            self.clients.asker_for,
            own_settings=self._settings,
            board=lambda: application.board.latest,
            lineage=lambda: machine.ledger.lineage,
            has_logins=lambda: machine.ledger.logins.in_use,
            problems=self.problems.current,
            has_replayed_log=application.has_replayed_log,
            saved_web_url=lambda: self.notifier.saved_web_url(),  # the notifier is created later
        )

        self.ingress_watch = IngressWatch(site, lambda: machine.ledger.pushes)
        self.former_url_watch = FormerUrlWatch(site, lambda: machine.ledger.pushes)
        return HttpServer(site, self._host, self._member.http_port, raft.on_fatal, certificates=certificates)

    def _build_watches(self, certificate_watch: CertificateWatch) -> None:
        """Create the objects for the background threads, and the monitor that reports their problems."""
        raft = self._raft
        application = self.application
        self.backups = AutomaticBackups(
            raft, application.machine, application.current_settings, application.published_status
        )
        self.heartbeat_url = HeartbeatUrl(application)
        self.successor_watch = SuccessorWatch(
            application,
            self._directory,
            WorkerAsker(raft.submit),
            lambda: self.ingress_watch.is_answered_by_another,
            lambda: self.projector.successor_id,
            lambda: self.projector.later_history,
            lambda: self.backups.later.successor,
        )
        application.why_not_paying = self._why_not_paying
        application.first_commands = self.successor_watch.due_commands

        self.monitor = Monitor(
            raft,
            application,
            self.clients,
            certificate_watch,
            self.problems,
            self.ingress_watch,
            self.heartbeat_url,
            self.successor_watch,
            self.backups,
            ManagedFiles(application.current_settings, lambda: application.machine.ledger.pushes),
        )

    @cached_property
    def _metrics(self) -> Metrics:
        # web/metrics.py is imported on first use, like the web views, and not when the node starts.
        from super_node.web.metrics import Metrics

        application = self.application
        return Metrics(
            application.status,
            self._meter,
            application.users,
            lambda: application.machine.ledger,
            self._port.traffic,
            lambda: application.board.latest,
        )
