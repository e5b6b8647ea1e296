"""Opens a node's data directory and ports, and connects them to the node."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property, partial
from typing import TYPE_CHECKING, Protocol

from super_node.checks.process import ChildTester
from super_node.checks.rounds import Tester
from super_node.clients.connection import Backend
from super_node.clients.request import Request
from super_node.clients.server import ClientServer
from super_node.database.client import new_client
from super_node.database.projector import Projector
from super_node.database.report import Records
from super_node.fleet.cluster_keys import config_problems
from super_node.fleet.fleet import Fleet
from super_node.ledger import paged_list
from super_node.ledger.events import BanEvent
from super_node.operations.people import open_pages_warning
from super_node.operations.sender import mail_problems
from super_node.raft.core.configuration import Configuration
from super_node.raft.peers.confirmations import Confirmations
from super_node.raft.peers.members import peer_addresses
from super_node.raft.peers.network import PeerNetwork
from super_node.raft.storage.confirmed import ConfirmedFile
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.worker.interfaces import Network, Storage
from super_node.raft.worker.parts import OwningNode, Parts
from super_node.raft.worker.prerelease import refuse_prerelease
from super_node.raft.worker.startup import founding_configuration, servers_of
from super_node.runtime.page_file import PageFile
from super_node.runtime.sockets import Stream
from super_node.server.advice import why_address_is_lost, why_unreachable
from super_node.server.backups import AutomaticBackups
from super_node.server.heartbeat_url import HeartbeatUrl
from super_node.server.managed import ManagedFiles
from super_node.server.monitor import Monitor, alert_ban
from super_node.server.notifier import NotifierSupervisor
from super_node.server.problems import ProblemList
from super_node.server.reload import CertificateWatch
from super_node.server.successor_watch import SuccessorWatch
from super_node.settings import Member, Settings
from super_node.status.problems import Problem
from super_node.web.former_url_watch import FormerUrlWatch
from super_node.web.ingress_watch import IngressWatch
from super_node.web.reader import WorkerAsker
from super_node.web.server import HttpServer
from super_node.web.site import Site

if TYPE_CHECKING:
    from super_node.web.metrics import Metrics

log = logging.getLogger(__name__)

PROJECTOR_STOP_S = 0.5  # the projector may be blocked on an unreachable MongoDB, and has nothing to lose


class Node(OwningNode, Backend, Protocol):
    """What the assembly needs from its RaftNode."""

    member: Member
    parts: Parts
    fleet: Fleet

    def build(
        self,
        storage: Storage,
        network: Network,
        founding: Configuration,
        publish: Callable[[str, str], None],
        tester: Tester | None = None,
    ) -> None: ...

    def current_settings(self) -> Settings: ...

    def handle_client(self, client_socket: Stream, addr: object) -> None: ...

    def submit(self, request: Request) -> bool: ...

    def wake(self) -> None: ...

    def on_fatal(self, thread: str, error: BaseException) -> None: ...


class Assembly:
    """A node's files, ports and helper processes. No thread runs before listen().

    The constructor calls node.build(). If it raises, nothing stays open.
    """

    def __init__(self, node: Node) -> None:
        settings = node.settings
        self._node = node
        self._host = settings.cluster.listen or node.member.host
        self._directory = settings.storage.node_dir(node.node_id)
        self.certificate_watch = CertificateWatch(node)
        self._certificates = self.certificate_watch.certificates
        self._client_certificates = self._certificates if settings.security.client_tls else None
        self.disk = Disk()
        with ExitStack() as opened:  # closes in reverse order
            storage = self._open_storage()
            opened.callback(storage.close)
            paged_list.new_pages = partial(PageFile, self._directory)
            confirmed = ConfirmedFile(self._directory)
            node.confirmations = Confirmations(
                storage.identity.identity, confirmed.marks, syncs=settings.storage.fsync
            )
            self.network = self._new_network(storage)
            opened.callback(self.network.close)
            self.clients = self._new_client_server()
            self.tester = ChildTester(settings.checks, node.wake, node.node_id, str(self._directory))
            opened.callback(self.tester.close)
            founding = founding_configuration(storage.identity)
            node.build(storage, self.network, founding, self._publish, self.tester)
            opened.callback(node.parts.snapshots.close)
            state = node.parts.core.state
            if confirmed.cluster_id == state.configuration.cluster_id:  # so that id is committed
                self.network.peers.set_members(peer_addresses(state), confirmed.cluster_id)
            records = Records(
                settings.database,
                settings.cluster.name,
                lambda: state.committed_configuration.cluster_id,
                self._uses_database,
            )
            self.projector = self._new_projector(records)
            opened.callback(self.projector.stop, PROJECTOR_STOP_S)
            opened.callback(node.fleet.feed.close)
            opened.callback(records.close)
            self.backups = AutomaticBackups(node.parts, node.current_settings, node.submit)
            self.problems = ProblemList(node.status, node.current_settings, self._ledger_problems)
            self.web = self._new_http_server(records)
            opened.callback(self.clients.close)
            opened.callback(self.web.stop)
            self.heartbeat_url = HeartbeatUrl(node)
            self.successor_watch = SuccessorWatch(
                node,
                self._directory,
                WorkerAsker(node.submit),
                lambda: self.ingress_watch.is_answered_by_another,
                lambda: self.projector.successor_id,
                lambda: self.projector.later_history,
            )
            node.fleet.first_commands = self.successor_watch.due_commands
            self.notifier = NotifierSupervisor(
                node, self._directory, self.clients.asker_for, self.problems.current
            )
            opened.callback(self.notifier.stop, 0)
            self.monitor = Monitor(
                node,
                node.parts,
                self.clients,
                confirmed,
                self.certificate_watch,
                self.problems,
                self.ingress_watch,
                self.heartbeat_url,
                self.successor_watch,
                self.backups,
                ManagedFiles(node.current_settings, lambda: node.parts.machine.ledger.pushes),
            )
            self._opened = opened.pop_all()

    def listen(self) -> None:
        """Start to serve the three ports. Raises OSError, after closing everything."""
        try:
            self.network.start()
            self.clients.start()
            self.web.start()
        except BaseException:
            self.close()
            raise
        me, state = self._node.member, self._node.parts.core.state
        log.info(
            "node %d of %r is up: clients on %s:%d, peers on port %d, HTTP on port %d, term %d, "
            "log up to %d, data in %s, listening on %s",
            *(me.id, self._node.settings.cluster.name, me.host, me.client_port, me.raft_port, me.http_port),
            *(state.term, state.log.last_index, self._directory, self.network.address[0]),
        )

    def check_address(self) -> None:
        """Log a warning if other nodes cannot reach the address that this node listens on. Queries DNS."""
        cluster = self._node.settings.cluster
        me = self._node.member
        reason = why_unreachable(cluster, me, self.network.address[0]) or why_address_is_lost(cluster, me)
        if reason is not None:
            log.warning("%s", reason)

    def close(self) -> None:
        """Close everything. Idempotent."""
        self._opened.close()

    def _ledger_problems(self, now_ms: int) -> list[Problem]:
        ledger = self._node.parts.machine.ledger
        settings = self._node.current_settings()
        return [*config_problems(ledger, settings), *mail_problems(ledger, settings, now_ms)]

    def _publish(self, channel: str, payload: str) -> None:
        if isinstance(payload, BanEvent):
            alert_ban(self._node.meter, payload)
        self.clients.handler.publish(channel, payload)

    def _open_storage(self) -> NodeStorage:
        settings = self._node.settings
        refuse_prerelease(self._directory, self.disk)
        return NodeStorage.open(
            self._directory,
            settings.cluster.name,
            self._node.node_id,
            founding=servers_of(settings.cluster.nodes),
            fsync=settings.storage.fsync,
            segment_bytes=settings.storage.segment_bytes,
            disk=self.disk,
        )

    def _new_network(self, storage: NodeStorage) -> PeerNetwork:
        node, cluster = self._node, self._node.settings.cluster
        return PeerNetwork(
            node.node_id,
            cluster.name,
            {},
            node.member.host,
            node.member.raft_port,
            node.on_fatal,
            run_id=node.run_id,
            identity=storage.identity.identity,
            restored=bool(storage.identity.cluster_id),
            listen_on=self._host,
            certificates=self._certificates,
            listed={each.id: (each.host, each.raft_port) for each in cluster.nodes},
            confirmations=node.confirmations,
        )

    def _new_client_server(self) -> ClientServer:
        node = self._node
        return ClientServer(
            node,
            node.settings,
            self.network.poller,
            self._host,
            node.member.client_port,
            on_fatal=node.on_fatal,
            on_client=node.handle_client,
            users=node.users,
            certificates=self._client_certificates,
            meter=node.meter,
        )

    def _uses_database(self) -> bool:
        return self._node.current_settings().database.enabled

    def _new_projector(self, records: Records) -> Projector:
        node, database = self._node, self._node.settings.database
        return Projector(
            node.fleet.feed,
            lambda: new_client(database.uri),
            database.name,
            node.settings.cluster.name,
            node.node_id,
            uri=database.uri,
            is_enabled=self._uses_database,
            on_disabled=records.close,
            pauses=lambda: node.fleet.feed.pauses,
            intervals_ttl_days=database.intervals_ttl_days,
            on_fatal=node.on_fatal,
            meter=node.meter,
        )

    def _new_http_server(self, records: Records) -> HttpServer:
        node = self._node
        site = Site(
            node.status,
            node.meter,
            node.users,
            lambda: self._metrics.page(),
            records,
            node.current_settings,
            node.submit,
            self.clients.asker_for,
            own_settings=node.settings,
            board=lambda: node.fleet.board.latest,
            lineage=lambda: node.parts.machine.ledger.lineage,
            has_logins=lambda: node.parts.machine.ledger.logins.in_use,
            has_owner_logins=lambda: node.parts.machine.ledger.logins.has_owners(),
            problems=self.problems.current,
        )
        if warning := open_pages_warning(node.settings):
            log.warning("%s", warning)
        self.ingress_watch = IngressWatch(site, lambda: node.parts.machine.ledger.pushes)
        self.former_url_watch = FormerUrlWatch(site, lambda: node.parts.machine.ledger.pushes)
        port = node.member.http_port
        return HttpServer(site, self._host, port, node.on_fatal, certificates=self._client_certificates)

    @cached_property
    def _metrics(self) -> Metrics:
        from super_node.web.metrics import Metrics  # here, because it is loaded with the views

        node = self._node
        return Metrics(
            node.status,
            node.meter,
            node.users,
            lambda: node.parts.machine.ledger,
            self._traffic,
            lambda: node.fleet.board.latest,
        )

    def _traffic(self) -> dict[int, tuple[int, int]]:
        statistics = self.network.peers.statistics()
        return {peer: (each.bytes_in, each.bytes_out) for peer, each in statistics.items()}
