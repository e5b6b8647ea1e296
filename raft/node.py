"""RaftNode: one super node, its threads, its parts, and the turn of the thread that owns them.

    thread              body                  owns
    raft-worker         raft_node_worker      core, log, term and vote, machine, requests, connected sockets
    election            watch_elections       nothing: calls start_election when no leader is heard
    heartbeat           watch_heartbeats      nothing: calls send_heartbeat in time while this node leads
    ping                ping_nodes            nothing: has the worker ping the members
    meter               measure               the node's figures and their history; confirmed.json
    disk-watch          watch_disk            nothing, until the worker hangs in its disk: then the requests
    tester              ChildTester           the process that tests followers, from the first check on
    clients-acceptor    ClientServer          the listening socket; gives each client to handle_client
    client-handler      Handler               subscriptions; a connection during HELLO, INFO and the like
    clients-job         ACL LOAD              the users that it reads, until they are in force
    raft-accept         Acceptor              the listening socket, and handshakes under way
    raft-dial-N         Dialer                the connection to node N, until its handshake is done
    projector           Projector             the MongoDB client
    http                HttpServer            the HTTP port's sockets
    segment-preparer    SegmentPreparer       the log's next file, until it is used
    snapshot-loader     SnapshotReceiver      the machine that it loads, until the worker takes it

Threads hand over immutable values: requests (submit), events (post), a NodeStatus (status), rows for MongoDB
(ProjectorFeed), published messages (Mailbox), tests and findings (Tester). Nothing but the worker changes
term, vote, role, log or machine.
"""

from __future__ import annotations

import hashlib
import logging
import os
import random
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from threading import get_ident

from msgspec.structs import replace

from checks.process import ChildTester
from checks.rounds import Tester
from clients.mailbox import Mailbox
from clients.port import ClientPort
from clients.request import NEVER, Request
from clients.server import ClientServer
from database.report import Records
from raft.core.configuration import Configuration, Server, encode_configuration
from raft.core.core import RaftCore
from raft.core.effects import Effects
from raft.core.invariants import ProtocolViolation
from raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    InstallSnapshot,
    InstallSnapshotResponse,
    Message,
    RequestVote,
)
from raft.core.state import Role
from raft.peers.confirmations import Confirmations
from raft.peers.members import peer_addresses
from raft.peers.messages import (
    Delivered,
    DigestReport,
    Forward,
    ForwardReply,
    Found,
    PeerMessage,
    Ping,
    Pong,
    Published,
)
from raft.peers.network import PeerNetwork
from raft.storage.confirmed import ConfirmedFile
from raft.storage.disk import Disk
from raft.storage.errors import HungDiskError
from raft.storage.node_storage import NodeStorage
from raft.worker.advice import why_no_election, why_unreachable
from raft.worker.clock import Clock, LogClock, SystemClock
from raft.worker.digests import DigestComparison
from raft.worker.disk_trouble import DiskWatch, FullDisk, limit_ms
from raft.worker.disk_writer import DiskWriter
from raft.worker.intervals import IntervalKeeper
from raft.worker.outside import Network, Storage
from raft.worker.pings import PingBoard
from raft.worker.projection import ProjectorFeed
from raft.worker.relay import Relay
from raft.worker.requests import STOPPING
from raft.worker.router import RequestRouter
from raft.worker.snapshot_receiver import SnapshotReceiver
from raft.worker.snapshot_sender import SnapshotSender
from raft.worker.snapshots import Snapshots
from raft.worker.startup import (
    away_rules,
    core_options,
    founding_configuration,
    new_projector,
    policy,
    restore,
    servers_of,
    warn_of_differences,
)
from raft.worker.status_board import StatusBoard
from raft.worker.summary import LedgerSummary
from raft.worker.testing import Testing
from raft.worker.writes import Applier
from runtime.program import PROGRAM
from runtime.rules import OtherReleaseError
from runtime.sockets import Stream
from security.quiet_log import QuietLog
from security.tls import Certificates, certificates_of
from security.users import Users
from settings import Member, Settings, load_settings
from status import ENDS_SOON_DAYS, Figures, NodeStatus, why_no_quorum
from status.meter import BAN, CERTIFICATE, CLOCK, LOOK_S, NO_QUORUM, Meter
from web.metrics import Metrics
from web.server import HttpServer

log = logging.getLogger(__name__)

HOUSEKEEPING_MS = 10.0
LONGEST_WAIT_MS = 500.0
MAX_POSTED = 1024
JOIN_S = 5.0
CLIENTS_S = 2.0  # how long a stopping node goes on answering what it has taken
HURRY_S = 0.2  # the same when its disk hangs
CLOCKS_TOLD_MS = 500  # at least, between the two rounds of pings that find a clock wrong
HAND_ON_AGAIN_MS = 60_000  # a leader with a wrong clock hands leadership on once in so long
ELECTION_LOOK_MS = 100.0  # the election thread looks at its deadline this often, and when it is nearer
PROJECTOR_S = 0.5  # how long to wait for it: it may sit in a call to an absent MongoDB, with nothing to lose

Event = Callable[[float], None]


class RaftNode:
    """One node. Construct, start(), wait(), stop(); the other methods say which thread may call them.

    node_id: which of cluster.nodes this is. settings: default config.yaml in the working directory. clock and
    rng (all that is random about this run, its names too) are for tests. start() opens files and sockets,
    nothing before it does.
    """

    def __init__(
        self,
        node_id: int,
        *,
        settings: Settings | None = None,
        clock: Clock | None = None,
        rng: random.Random | None = None,
    ) -> None:
        self.settings = settings if settings is not None else load_settings("config.yaml")
        self.member: Member = self.settings.member(node_id)
        self.node_id = node_id
        self.users = Users(self.settings.security.users_file)
        self.exit_code = 0
        self.clock = clock or SystemClock()
        self.rng = rng or random.Random(hashlib.sha256(os.urandom(32) + b"%d" % node_id).digest())
        self.run_id = f"{self.rng.getrandbits(160):040x}"
        self._threads: list[threading.Thread] = []
        self._done = threading.Event()
        self._stopping = threading.Event()
        self._fatal_lock = threading.Lock()
        self._opened = ExitStack()  # closes what start() has opened, the last first
        self._running = False
        self.client_port: ClientPort | None = None  # from open() on
        self._abandoned = False  # the disk hangs: nothing may wait for it
        self._watched_disk = Disk()
        self.meter = Meter()
        self.mailbox = Mailbox()
        self.certificates: Certificates | None = None  # with TLS, from open() on
        self._tell_end_at_ms = 0.0  # when to tell again that the certificate ends soon
        self.confirmations = Confirmations()  # open() reads those of earlier runs
        # The worker's.
        self._owner = get_ident()  # the thread that takes the turns
        self._posted: deque[Event] = deque()
        self._violations = QuietLog(log)  # a peer may send the same thing for ever
        self._clock_is_wrong = False
        self._clock_wrong_since_ms = NEVER
        self._hands_on_at_ms = 0.0  # the earliest
        self._idle = False  # the last turn has kept house
        self._unfinished = False  # it has left work for the next one
        # Read by the election and the heartbeat thread.
        self._election_due_ms = self._heartbeat_due_ms = NEVER
        self._election_is_near = threading.Event()
        self.housekeeping_ms = 0.0  # when it is due

    # --- life -----------------------------------------------------------------------------------------

    def start(self) -> None:
        """Open storage and sockets and start the threads. Raises StorageError, IdentityError, OSError (a port
        is taken). Call once, from any thread."""
        self.open()
        try:
            self._peer_network.start()
            self._clients.start()
            self._web.start()
        except BaseException:
            self._opened.close()
            raise
        self._running = True
        me, state = self.member, self.core.state
        log.info(
            "node %d of %r is up: clients on %s:%d, peers on port %d, HTTP on port %d, term %d, "
            "log up to %d, data in %s, listening on %s",
            *(self.node_id, self.settings.cluster.name, me.host, me.client_port, me.raft_port, me.http_port),
            *(state.term, state.log.last_index, self.settings.storage.node_dir(self.node_id)),
            self._peer_network.address[0],
        )
        self._run("raft-worker", lambda: raft_node_worker(self))
        self._run("election", self.watch_elections)
        self._run("heartbeat", self.watch_heartbeats)
        self._run("disk-watch", self.watch_disk)
        self._run("ping", self.ping_nodes)
        self._run("meter", self.measure)
        self._run("tester", self._tester.run)
        self._projector.start()
        self._check_address()

    def _check_address(self) -> None:
        reason = why_unreachable(self.settings.cluster, self.member, self._peer_network.address[0])
        if reason is not None:
            log.warning("%s", reason)

    def open(self) -> None:
        """Open the data directory and make all parts on it. Nothing runs yet; stop() closes it."""
        settings, me, cluster = self.settings, self.member, self.settings.cluster.name
        host = settings.cluster.listen or me.host  # to listen on
        self.certificates = certificates_of(settings.security.tls, self.node_id, cluster)
        for_clients = self.certificates if settings.security.client_tls else None
        with ExitStack() as opened:
            storage = NodeStorage.open(
                settings.storage.node_dir(self.node_id),
                cluster,
                self.node_id,
                founding=servers_of(settings.cluster.nodes),
                fsync=settings.storage.fsync,
                segment_bytes=settings.storage.segment_bytes,
                disk=self._watched_disk,
            )
            opened.callback(storage.close)
            self._confirmed = ConfirmedFile(settings.storage.node_dir(self.node_id))
            self.confirmations = Confirmations(
                storage.identity.identity, self._confirmed.marks, syncs=settings.storage.fsync
            )
            self._peer_network = network = PeerNetwork(
                *(self.node_id, cluster, {}, me.host, me.raft_port, self.on_fatal),
                run_id=self.run_id,
                identity=storage.identity.identity,
                restored=bool(storage.identity.cluster_id),
                listen_on=host,
                certificates=self.certificates,
                listed={each.id: (each.host, each.raft_port) for each in settings.cluster.nodes},
                confirmations=self.confirmations,
            )
            opened.callback(network.close)
            self._clients = ClientServer(
                *(self, settings, network.poller, host, me.client_port),
                on_fatal=self.on_fatal,
                on_client=self.handle_client,
                users=self.users,
                certificates=for_clients,
                meter=self.meter,
            )
            self.client_port = self._clients.sockets
            self._tester = ChildTester(settings.checks, network.poller.wake, self.node_id)
            opened.callback(self._tester.close)
            self.build(
                storage, network, founding_configuration(storage.identity), self._publish, self._tester
            )
            opened.callback(self.snapshots.close)
            if self._confirmed.cluster_id == self.core.state.configuration.cluster_id:  # so it is committed
                network.peers.set_members(peer_addresses(self.core.state), self._confirmed.cluster_id)
            self._projector = new_projector(settings, self.node_id, self.feed, self.on_fatal, self.meter)
            opened.callback(self._projector.stop, PROJECTOR_S)
            opened.callback(self.feed.close)
            metrics = Metrics(
                *(self.status, self.meter, self.users, lambda: self.machine.ledger),
                lambda: {
                    peer: (each.bytes_in, each.bytes_out) for peer, each in network.peers.statistics().items()
                },
            )
            records = Records(
                settings.database,
                settings.cluster.name,
                lambda: self.core.state.committed_configuration.cluster_id,
            )
            opened.callback(records.close)
            self._web = HttpServer(
                *(self.status, host, me.http_port, self.on_fatal),
                submit=self.submit,
                meter=self.meter,
                metrics=metrics.page,
                users=self.users,
                certificates=for_clients,
                records=records,
            )
            opened.callback(self._clients.close)
            opened.callback(self._web.stop)
            self._opened = opened.pop_all()

    def build(
        self,
        storage: Storage,
        network: Network,
        founding: Configuration,
        publish: Callable[[str, str], None],
        tester: Tester | None = None,
    ) -> None:
        """Make the parts that the worker owns. The calling thread may take turns until raft_node_worker runs.

        founding: in force before the log's first entry. publish(channel, payload): tells this node's
        subscribers. tester: tests followers' checks.
        """
        settings, node_id, rng = self.settings, self.node_id, self.rng
        machine, applied, snapshot_index = restore(storage.snapshots, settings.cluster.name, founding)
        core = RaftCore(
            node_id,
            applied,
            storage.log,
            hard_state=storage.hard_state,
            options=core_options(settings.raft),
            rng=rng,
            now=self.clock.monotonic_ms(),
            identity=storage.identity.identity,
            snapshot_index=snapshot_index,
            later_configurations=storage.log.configurations(),
        )
        self.confirmations.own = core.state.term, core.state.log.last_index
        self._server = replace(servers_of([self.member])[0], identity=core.state.identity)
        warn_of_differences(settings.cluster.nodes, core.state.configuration, node_id)
        network.peers.set_members(peer_addresses(core.state), core.state.committed_configuration.cluster_id)
        network.keep_house(None, False, machine.rules)
        self.core, self.storage, self.network, self.machine = core, storage, network, machine
        self.publish = publish
        self.router = RequestRouter(
            core,
            machine,
            storage.snapshots,
            network,
            self.clock,
            max_pending=settings.limits.max_pending_requests,
            first_request_id=rng.getrandbits(48) << 14,  # never one of an earlier run
            origin=f"{node_id}.{self.run_id[:20]}",
            new_cluster_id=f"{rng.getrandbits(128):032x}",
        )
        self.disk = DiskWriter(storage, self.clock, self._answer_while_full, self.meter)
        self.full_disk = FullDisk(core, storage.log, self.router, self.meter)
        self.pings = PingBoard(self.meter)
        self.relay = Relay(core.state, network, self.mailbox, int(self.run_id[:12], 16) << 14)
        self.feed = ProjectorFeed(network.poller.wake)
        self.digests = DigestComparison(core, machine, network, interval_s=settings.raft.digest_interval_s)
        self.applier = Applier(
            core,
            machine,
            self.router.proposals,
            publish,
            storage.log.last_index,
            encode_configuration(applied),
            self.digests,
            self.users,
        )
        self.testing = Testing(core.state, machine, network, self.pings, tester, self.send_ping_request)
        self.intervals = IntervalKeeper(
            *(core, machine, self.router.proposals, network, self.pings, self.testing),
            *(policy(settings), away_rules(settings), self.ping_all),
        )
        self.snapshot_sender = SnapshotSender(core.state, storage.snapshots, network)
        self.snapshot_receiver = SnapshotReceiver(core, machine, self.applier, storage, network)
        self.snapshots = Snapshots(
            machine,
            storage.snapshots,
            storage.log,
            self.applier,
            every_entries=settings.storage.snapshot_every_entries,
            sender=self.snapshot_sender,
        )
        self.summary = LedgerSummary(machine)
        self.router.takers[Snapshots] = self.snapshots.take
        self.router.takers[LedgerSummary] = self.summary.take
        self._board = StatusBoard(
            settings,
            self.run_id,
            core,
            machine,
            self.snapshots,
            self.digests,
            self.pings,
            self.meter,
            self.router.requests,
            network,
            self.confirmations,
            has_responded=self.has_responded,
        )
        self._log_clock = LogClock(self.clock, self.meter)
        self.now = core.state.now  # of this turn, monotonic ms
        self.at_ms, self._stamped_ms = 0, -NEVER  # see _stamp
        self._seen: tuple[Role, int, int | None] = (Role.FOLLOWER, core.state.term, None)
        self._belonged = self._is_recorded()
        self.reset_election_timeout()
        self.publish_status()

    def refresh(self) -> None:
        """Take a renewed certificate; tell once a day of one that ends soon, and of an address at which
        the others do not find this node. The main thread calls it each minute."""
        if self._running and self._board.current.silent:
            self._check_address()
        if self.certificates is None:
            return
        self.certificates.refresh()
        left_days, now = int((self.certificates.expires_s - time.time()) / 86400), self.clock.monotonic_ms()
        if left_days < ENDS_SOON_DAYS and now >= self._tell_end_at_ms:
            self._tell_end_at_ms = now + 86_400_000
            cure = f"`{PROGRAM} certs node {self.node_id}` makes a new one"
            self.meter.tell(CERTIFICATE, f"this node's certificate ends in {left_days} days: {cure}")

    def reload(self) -> None:
        """Read again what an operator may change while the node runs (SIGHUP). Main thread."""
        self.refresh()
        if self.settings.security.users_file is None:
            return
        try:
            changed = self.users.load()
        except ValueError as error:
            log.error("the changed users file is not used, the one before stays in force: %s", error)
        else:
            names = ", ".join(changed[:20]) + (f" and {len(changed) - 20} more" if len(changed) > 20 else "")
            log.info("the users file is in force; new, changed or gone: %s", names or "nobody")

    def stop(self) -> None:
        """Hand leadership over, stop everything, wait for it. Idempotent; any thread but the node's own."""
        if self._running and self.exit_code == 0:
            self._hand_over()
        self._stopping.set()
        running, self._running = self._running, False
        if running:
            self._tester.stop()
        if running and self._abandoned:
            # Let go of clients and peers, who would otherwise wait as long as the disk does; the end of the
            # process does the rest. A snapshot's child dies with its parent.
            self._web.stop()
            self.end_worker()
            self._clients.finish(HURRY_S)
            self._peer_network.close()
        elif running:
            # Clients first, while the worker can still answer what they have sent.
            self._clients.finish(CLIENTS_S if self.exit_code == 0 else 0.5)
            self.end_worker()
            for thread in self._threads:
                thread.join(JOIN_S)
                if thread.is_alive():
                    log.error("thread %s has not ended within %.0f s", thread.name, JOIN_S)
        if not self._abandoned:
            self._opened.close()
        self._done.set()

    def _hand_over(self) -> None:
        """Clients need not wait for an election when a leader is stopped on purpose (thesis 3.10)."""
        if not self.is_raft_leader(self.node_id) or not self._peers():
            return
        self.post(self._transfer)
        deadline = time.monotonic() + self.settings.raft.election_timeout_ms[1] / 1000
        while self.is_raft_leader(self.node_id) and time.monotonic() < deadline:
            if self._stopping.wait(0.005):
                return

    def _transfer(self, now: float, target: int | None = None) -> None:
        refusal = self.core.transfer(target, now)
        if refusal is not None:
            log.warning("leadership is not handed over: %s", refusal)

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the node has stopped or met a fatal fault; False if timeout seconds passed first."""
        return self._done.wait(timeout)

    def on_fatal(self, thread: str, error: BaseException) -> None:
        """A thread met a fault that it must not outlive: the node ends with exit code 1. Any thread."""
        with self._fatal_lock:
            if self._stopping.is_set():
                return
            other_release = isinstance(error, OtherReleaseError)  # to start again does not help
            self.exit_code = 2 if other_release else 1
            self._stopping.set()
        log.critical(
            "fatal in thread %s, stopping: %s", thread, error, exc_info=None if other_release else error
        )
        self._done.set()

    def _run(self, name: str, body: Callable[[], None]) -> None:
        def guarded() -> None:
            try:
                body()
            except BaseException as error:  # noqa: BLE001 - whatever it is, it ends the node, loudly
                self.on_fatal(name, error)

        thread = threading.Thread(target=guarded, name=name, daemon=True)
        self._threads.append(thread)
        thread.start()

    # --- the other threads ----------------------------------------------------------------------------

    def watch_elections(self) -> None:
        """Election thread: has the worker start an election when no leader was heard for an election timeout
        (paper 5.2)."""
        while not self._stopping.is_set():
            remaining_ms = self._election_due_ms - self.clock.monotonic_ms()
            if remaining_ms <= 0:
                self.start_election()
                remaining_ms = ELECTION_LOOK_MS  # by then the worker has set a new deadline
            self._election_is_near.wait(min(remaining_ms, ELECTION_LOOK_MS) / 1000)
            self._election_is_near.clear()

    def watch_heartbeats(self) -> None:
        """Heartbeat thread: has the worker send heartbeats in time while this node leads (paper 5.2)."""
        interval_ms = float(self.settings.raft.heartbeat_interval_ms)
        remaining_ms = interval_ms
        while not self._stopping.wait(min(max(remaining_ms, 1.0), interval_ms) / 1000):
            remaining_ms = self._heartbeat_due_ms - self.clock.monotonic_ms()
            if remaining_ms <= 0:
                self.send_heartbeat()
                remaining_ms = interval_ms / 4  # by then the worker has sent them and set a new time

    def ping_nodes(self) -> None:
        """Ping thread: asks every other member for an answer at each interval. A leader that stops answering
        is suspected, which brings the election forward through PreVote: a wrong suspicion disturbs nobody."""
        while True:
            for member in self._peers():
                if self.is_raft_leader(member) and self.pings.silent(member):
                    self.post(lambda now, peer=member: self.core.suspect(peer, now))  # type: ignore[misc]
                self.send_ping_request(member)
            if self._stopping.wait(self.settings.raft.ping_interval_ms / 1000):
                return

    def measure(self) -> None:
        """Meter thread: takes the node's figures, keeps what its peers have confirmed, and notices when there
        is no quorum for longer than an election takes."""
        directory = self.settings.storage.node_dir(self.node_id)
        lost, enough = 0, 2 + int(2 * self.settings.raft.election_timeout_ms[1] / 1000 / LOOK_S)  # looks
        advised = None
        while True:
            status, disk = self._board.current, os.statvfs(directory)
            reason = None if status.role == "removed" else why_no_quorum(status)
            if reason is None and lost >= enough:
                log.info("a quorum answers again: node %s leads term %d", status.leader_id, status.term)
            lost = 0 if reason is None else lost + 1
            if lost == enough:
                self.meter.tell(NO_QUORUM, f"no quorum: {reason}; writes are refused")
            advice, state = None, self.core.state
            if lost >= enough and not status.refusal:
                advice = why_no_election(
                    state.configuration, self.node_id, status.silent, founded=state.founded
                )
            if advice is not None and advice != advised:
                self.meter.tell(NO_QUORUM, advice)
            advised = advice
            known = Figures(
                clients=self._clients.connected,
                disk_free_bytes=disk.f_bavail * disk.f_frsize,
                applied_index=status.applied_index,
                certificate_expires=int(self.certificates.expires_s) if self.certificates else 0,
                users_digest=self.users.digest,
            )
            self.meter.look(time.monotonic(), known)
            stops = self._stopping.wait(LOOK_S)
            self._confirmed.save(self.confirmations.marks, self._board.current.cluster_id)
            if stops:
                return

    def watch_disk(self) -> None:
        """Disk-watch thread: ends the node when its disk hangs, and with it the worker
        (raft/worker/disk_trouble.py). Raises HungDiskError then."""
        watch = DiskWatch(self._watched_disk.under_way, limit_ms(self.settings.raft.election_timeout_ms[1]))
        while not self._stopping.wait(watch.interval_ms / 1000):
            hangs = watch.look(time.monotonic() * 1000, self._owner, self.now)
            if hangs is not None:
                self._abandoned = True
                if self._watched_disk.abandon(self._owner):
                    self.answer_all()
                else:
                    self.end_worker()  # another thread hangs: the worker answers as it ends
                raise HungDiskError(hangs)

    def handle_client(self, client_socket: Stream, addr: object) -> None:
        """Serve a connected client for as long as it lives: the worker takes its reads and writes, the
        client-handler thread the rest. Any thread; returns at once."""
        self._clients.serve(client_socket, addr)

    def submit(self, request: Request) -> bool:
        """Take a request that came over no socket of the client port. Any thread. False: answer BUSY."""
        return self.router.requests.submit(request)

    def post(self, event: Event) -> None:
        """Have event(now) run on the worker in its next turn. Any thread.

        While the worker waits for its disk the ping thread goes on posting: beyond a bound events are
        dropped. All of them are repeated or, as messages, may be lost."""
        if len(self._posted) < MAX_POSTED:
            self._posted.append(event)
        self.network.poller.wake()

    def end_worker(self) -> None:
        """End raft_node_worker after its current turn. Any thread."""
        self.disk.stopping = True
        self.network.poller.wake()

    def _publish(self, channel: str, payload: str) -> None:
        """Tell this node's subscribers, and of a ban whoever runs the node."""
        if channel == "cluster" and payload.startswith("banned "):
            _, name, _, until_ms, cause = payload.split()
            until = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(int(until_ms) // 1000))
            self.meter.tell_seldom(BAN, f"{name} is banned until {until} for {cause}")
        self._clients.handler.publish(channel, payload)

    # --- the worker's turn ----------------------------------------------------------------------------

    def turn(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request] = ()) -> None:
        """Take everything that arrived meanwhile, let the core decide, carry out its effects, apply, answer.
        What arrived while the last fsync ran shares the next one: group commit."""
        state, router = self.core.state, self.router
        now = self.clock.monotonic_ms()
        if now - self.now > state.options.election_timeout_min_ms:
            self.intervals.excuse()  # this process stood still
        self.now = router.requests.now = now
        taken = [request for request in requests if router.requests.take(request)]  # answered, come what may

        # Peers first, then time: a heartbeat that has come prevents an election.
        for sender, message in messages:
            self._receive(sender, message)
        if self.network.broken or self.network.refused or self._posted:
            self._take_events()
        self._notice_role()
        housekeeping = now >= self.housekeeping_ms
        if housekeeping:
            self._keep_house_before_effects()

        # Clients: writes become one entry, or one message to the leader; reads ask for one read index.
        if router.requests.submitted:
            taken += filter(router.requests.take, router.requests.take_submitted())
        for request in taken:
            router.route(request)
        if router.forwarding.queue or router.forwarding.alone or router.forwarding.busy:
            router.forwarding.flush(now)
        if router.proposals.gathered:
            router.proposals.flush(now, self._stamp())
        if router.reads.gathered:
            router.reads.flush(now)
        if state.role is Role.LEADER and now >= state.left_out_due_ms:
            self.send_heartbeat()

        # Send, write and sync; then apply what is committed, and answer.
        self._carry_out_effects()
        self._unfinished = self.applier.advance()
        self._notice_role()  # a leader that has removed itself has no lease any more
        if router.reads.confirmed and router.reads.serve(self._stamp()):
            self._unfinished = True
        if self.mailbox.outgoing or self.mailbox.delivered:
            self.relay.advance(now)
        self._idle = housekeeping
        if housekeeping:
            self._keep_house_after_effects()

    def wait_s(self) -> float:
        """How long the worker may wait for its sockets before its next turn."""
        state, router = self.core.state, self.router
        if self._unfinished or router.reads.gathered:
            return 0.0
        now, until = self.clock.monotonic_ms(), self.housekeeping_ms
        if self._idle:
            until = max(until, min(now + LONGEST_WAIT_MS, self._next_deadline_ms()))
        if self.mailbox.outgoing:
            until = min(until, self.relay.next_deadline())
        if state.role is Role.LEADER:
            until = min(until, state.left_out_due_ms, now + 1 if router.proposals.gathered else NEVER)
        return max(until - now, 0.0) / 1000

    def _next_deadline_ms(self) -> float:
        """When housekeeping has something to do if nothing arrives."""
        router = self.router
        due = min(
            router.requests.next_deadline(),
            router.forwarding.next_deadline(),
            self.snapshots.next_deadline(),
            self.testing.next_deadline(),
        )
        if self.core.state.role is Role.LEADER and self.intervals.established and not self.full_disk.blocked:
            return min(due, self.intervals.next_due_ms(self.now, self._stamp()))
        return due

    def _stamp(self) -> int:
        """What this turn's entries are stamped with: the log's time as this node's clock has it."""
        if self._stamped_ms != self.now:
            self._stamped_ms = self.now
            self.at_ms = self._log_clock.stamp(
                self.now, self.machine.at_ms, leads=self._seen[0] is Role.LEADER
            )
        return self.at_ms

    def _receive(self, sender: int, message: PeerMessage) -> None:
        try:
            if isinstance(message, AppendEntries):
                self.handle_append_entries(sender, message.entries, message.leader_commit, message)
            elif isinstance(message, AppendEntriesResponse):
                self.core.receive(sender, message, self.now)
            elif isinstance(message, RequestVote):
                self.handle_request_vote(message.term, sender, message)
            elif isinstance(message, Forward):
                # An election may have been won a message ago: ~TERM comes before any client's command.
                self._notice_role()
                self.router.on_forward(sender, message)
            elif isinstance(message, ForwardReply):
                self.router.forwarding.on_reply(sender, message)
            elif isinstance(message, Ping):
                self._answer_ping(sender, message)
            elif isinstance(message, Pong):
                self._take_pong(sender, message)
            elif isinstance(message, DigestReport):
                self.digests.on_report(sender, message)
            elif isinstance(message, Published):
                self.relay.on_published(sender, message)
            elif isinstance(message, Delivered):
                self.relay.on_delivered(sender, message, self.now)
            elif isinstance(message, Found):
                self.testing.on_found(sender, message)
            else:
                self._receive_for_core(sender, message)
        except ProtocolViolation as violation:
            text = f"{violation} (is its version the same as ours?)"
            self._violations.write(logging.ERROR, "protocol", f"dropped a message of node {sender}", text)

    def _receive_for_core(self, sender: int, message: Message) -> None:
        self.core.receive(sender, message, self.now)
        if isinstance(message, InstallSnapshot):
            self.snapshot_receiver.on_chunk(sender, message, self.now)
        elif isinstance(message, InstallSnapshotResponse):
            self.snapshot_sender.on_response(sender, message, self.now)

    def _answer_ping(self, sender: int, ping: Ping) -> None:
        state = self.core.state
        confirmed = self.storage.hard_state.term, min(state.commit_index, state.durable_index)
        told = self.meter.figures, self.clock.wall_ms(), state.identity, confirmed, self._moved_to()
        self.network.send(sender, Pong(ping.nonce, ping.sent_ms, *told))
        self.digests.tell(sender)

    def _take_pong(self, sender: int, pong: Pong) -> None:
        self.pings.answered(sender, pong.nonce, self.now, pong.figures, pong.wall_ms)
        self.confirmations.note(pong.identity, pong.confirmed)
        self.router.membership.moved(pong.moved_to)
        self.relay.ask_again(sender)
        self._judge_clock()

    def _moved_to(self) -> Server | None:
        """This node as its config.yaml has it, if the log has it elsewhere. Not before a member has found it
        there: it may be an address that only this machine knows."""
        configuration = self.core.state.configuration
        if configuration.server(self.node_id) == self._server:
            return None
        return self._server if self.network.peers.reached or not configuration.peers(self.node_id) else None

    def _take_events(self) -> None:
        """Broken connections, and what other threads have posted."""
        network, self.housekeeping_ms = self.network, self.now
        broken, refused, network.broken, network.refused = network.broken, network.refused, [], []
        for peer in broken:
            self.core.disconnected(peer, self.now)
            self.relay.disconnected(peer)
            self.testing.disconnected(peer)
            if peer == self.core.state.leader_id:
                self.router.forwarding.leader_lost(peer)
        for peer in refused:
            self.pings.refused(peer)
            self.core.suspect(peer, self.now)
        while self._posted:
            try:
                self._posted.popleft()(self.now)
            except ProtocolViolation as violation:
                log.error("dropped a request that no correct node sends: %s", violation)

    def _notice_role(self) -> None:
        """React to a change of role, term or leader before any client's batch is routed by it."""
        state = self.core.state
        old_role, old_term, old_leader = self._seen
        if state.role is old_role and state.term == old_term and state.leader_id == old_leader:
            return
        at_ms = self._stamp()
        self._seen = (state.role, state.term, state.leader_id)
        self.housekeeping_ms = self.now
        if old_role is Role.LEADER and (state.role, state.term) != (old_role, old_term):
            self.router.leadership_lost()
            self.feed.reset()
        if old_leader is not None and old_leader != state.leader_id:
            self.router.forwarding.leader_lost(old_leader)
        if state.role is Role.LEADER:
            self.network.peers.set_members(peer_addresses(state), state.committed_configuration.cluster_id)
            self.intervals.begin_leadership(self.now, at_ms)
            self.become_leader()
        elif old_role is not Role.FOLLOWER or old_leader != state.leader_id:
            self.reset_election()

    def _keep_house_before_effects(self) -> None:
        """What this node does without being asked, every HOUSEKEEPING_MS: its effects are carried out in this
        turn."""
        now, state = self.now, self.core.state
        self._stamp()  # every node, to notice when its clock jumps
        if state.role is Role.LEADER:
            self.send_heartbeat()  # if it is time
        else:
            self.start_election()  # if it is time
        self._notice_role()
        if self.network.peers.cluster_heard:
            state.founded = True
        self.digests.poll(now)
        self.snapshot_sender.advance(now)
        self.snapshot_receiver.advance(now)
        self.full_disk.advance(now)
        self.router.transfers.advance()
        self.router.membership.moved(self._moved_to())
        self.router.membership.advance(now)
        if state.role is Role.LEADER and state.transfer_target is None:
            self._propose_own_commands()
        for request in self.router.requests.take_held():
            self.router.route(request)

    def _propose_own_commands(self) -> None:
        """What a leader puts into the log without being asked: intervals, expired keys, digests, and how far
        MongoDB is."""
        now, has_quorum = self.now, self.core.state.quorum_is_near()
        if self.full_disk.blocked or not has_quorum:
            self.intervals.excuse()
        if self.full_disk.blocked:
            return
        if not self.intervals.established:
            return
        self.intervals.advance(now, self.at_ms)  # may propose each time: the rest must not wait for a gap
        if has_quorum and self.digests.due(now):
            self.router.proposals.add_system([b"~DIGEST"])
        projected = self.feed.serve(
            self.machine.ledger,
            self.machine.applied_index if has_quorum else None,
            self.core.state.committed_configuration.cluster_id,
        )
        if projected is not None:
            self.router.proposals.add_system([b"~PROJECTED", b"%d" % projected])

    def _keep_house_after_effects(self) -> None:
        """What can wait for HOUSEKEEPING_MS. At the end of a turn, since a fork must not find effects half
        carried out."""
        now, state = self.now, self.core.state
        self.housekeeping_ms, self._idle = now + HOUSEKEEPING_MS, not self.summary.advance()
        self.reset_election_timeout()
        self.storage.log.check_alive()
        self.confirmations.note_replication(state)
        self.router.expire()
        self.testing.advance(now, self._stamp())
        if self.snapshots.busy and not self.snapshot_receiver.loading:
            self.snapshots.advance(now)
        leaderless = state.role is not Role.LEADER and not state.leader_is_alive()
        self.network.keep_house(state.leader_id, leaderless, self.machine.rules)
        self.publish_status()
        self.snapshots.deliver()  # who hears that a snapshot is taken may look for it in the status

    # --- the core's effects ---------------------------------------------------------------------------

    def _carry_out_effects(self) -> None:
        """In the order that makes them safe: raft/core/effects.py."""
        core, state, written = self.core, self.core.state, True
        while written:
            effects = core.take_effects()
            written, last_index, last_term = bool(effects.log), state.log.last_index, state.log.last_term
            if written or effects.hard_state is not None:
                self.confirmations.own = state.term, last_index
            if effects.hard_state is not None:
                self.disk.save_hard_state(effects.hard_state)
            for peer, message in effects.early_messages:
                if not self.network.send(peer, message):
                    core.not_sent(peer, self.now)
            if written:
                if effects.early_messages and state.role is Role.LEADER:
                    self.applier.advance()  # who is answered sends the next command while the disks work
                self.disk.write_log(effects.log)
                core.disk_done(last_index, last_term, self.now)
            for peer, message in effects.messages:
                if isinstance(message, RequestVote):
                    self.send_request_vote_request(peer, message)
                else:
                    self.network.send(peer, message)
            if written and state.role is Role.FOLLOWER:
                os.sched_yield()  # a leader on this very core would wait while this node applies
            if effects.news or effects.configuration_changed or effects.hard_state is not None:
                self._tell(effects)
            if effects.reads_ready or effects.reads_failed:
                self.router.reads.take_indexes(effects.reads_ready, effects.reads_failed)

    def _tell(self, effects: Effects) -> None:
        """Term, vote, role or members have changed."""
        for news in effects.news:
            log.info("%s", news)
        if effects.configuration_changed:
            self._follow_configuration()
        self.publish_status()

    def _follow_configuration(self) -> None:
        """Talk to those who belong now; a leader's ledger follows once nothing can take the change back."""
        state = self.core.state
        self.router.membership.answer_committed()  # perhaps to the node that was removed
        self.network.peers.set_members(peer_addresses(state), state.committed_configuration.cluster_id)
        if state.role is Role.LEADER and state.configuration is state.committed_configuration:
            self.intervals.members_changed(state.configuration.servers)
        if self._belonged and not state.committed_configuration.has(state.node_id):
            log.warning(
                "node %d does not belong to the cluster any more (entry %d): stop it, or bring it back with "
                "RAFT ADD",
                *(state.node_id, state.configurations[0][0]),
            )
        self._belonged = self._is_recorded()

    def _is_recorded(self) -> bool:
        """Whether this data directory is a member's. A newcomer passes through configurations without it."""
        server = self.core.state.committed_configuration.server(self.node_id)
        return server is not None and server.identity == self.core.state.identity

    def _answer_while_full(self, now: float, waited_ms: float) -> None:
        """The worker waits for space on its disk, for so long now: clients shall not."""
        self.router.requests.now = now
        self.router.wait_out(self._read_clients(), waited_ms)
        self.relay.advance(now)

    def _read_clients(self) -> list[Request]:
        """What clients ask while no turn can come. The peers' sockets keep what they have."""
        return self.client_port.receive(self.network.poller.wait(0.0)) if self.client_port else []

    # --- Raft's events: the worker calls these, and any other thread may ------------------------------

    def start_election(self) -> None:
        """Ask for pre-votes if the election timeout has passed without word from a leader (paper 5.2, thesis
        9.6)."""
        self._on_worker(self.core.tick)

    def send_heartbeat(self) -> None:
        """Send AppendEntries to every peer if they are due (paper 5.2); step down if no quorum answers any
        more (thesis 6.2)."""
        self._on_worker(self.core.tick)

    def handle_append_entries(
        self,
        leader_id: int,
        entries: Sequence[Entry],  # noqa: ARG002 - the request has them
        leader_commit: int,  # noqa: ARG002
        request: AppendEntries,
    ) -> None:
        """AppendEntries RPC, receiver (paper figure 2). The answer goes to leader_id over the network.

        request: the message as it came, with entries, leader_commit and all else that it says."""
        if get_ident() == self._owner:
            self.core.receive(leader_id, request, self.now)
        else:
            self.post(partial(self.core.receive, leader_id, request))

    def handle_request_vote(
        self,
        term: int,  # noqa: ARG002 - the request has it
        candidate_id: int,
        request: RequestVote,
    ) -> None:
        """RequestVote RPC, receiver (paper figure 2). The answer goes to candidate_id over the network.

        request: the message as it came, with its term and all else that it says."""
        self._on_worker(partial(self.core.receive, candidate_id, request))

    def send_ping_request(self, raft_member: int) -> None:
        """Ping a member over the peer connection; its worker answers, so an answer means that it works."""

        def ping(now: float) -> None:
            self.network.send(raft_member, Ping(self.pings.sent(raft_member, now), int(now)))

        self._on_worker(ping)

    def _judge_clock(self) -> None:
        """Days and bans go by the leader's clock: a node whose clock is wrong says so, and hands leadership
        on to one whose clock is right.

        Not before two rounds of pings have told so: all clocks may have been set at the same time. Not again
        soon: if that one cannot lead for long, leadership would go round for ever."""
        peers, was_wrong = self.core.state.configuration.peers(self.node_id), self._clock_is_wrong
        right = self._log_clock.compare(self.pings.clocks(peers))
        if right is None:
            self._clock_wrong_since_ms = NEVER
        elif not self.pings.all_answered(peers):
            return
        else:
            self._clock_wrong_since_ms = min(self._clock_wrong_since_ms, self.now)
            if self.now - self._clock_wrong_since_ms < CLOCKS_TOLD_MS:
                return
        self._clock_is_wrong = right is not None
        if self._clock_is_wrong and not was_wrong:
            error_ms = self._log_clock.error_ms
            where = "ahead of" if error_ms > 0 else "behind"
            text = f"this node's clock is {abs(error_ms) / 1000:.1f} s {where} the others': it does not lead"
            self.meter.tell(CLOCK, f"{text}; set it right, with NTP for instance", logging.ERROR, log)
        elif was_wrong and not self._clock_is_wrong:
            log.info("this node's clock agrees with the others' again")
        if right is not None and self.core.state.role is Role.LEADER and self.now >= self._hands_on_at_ms:
            self._hands_on_at_ms = self.now + HAND_ON_AGAIN_MS
            self._transfer(self.now, right)

    def _on_worker(self, event: Event) -> None:
        if get_ident() == self._owner:
            event(self.now)
        else:
            self.post(event)

    # --- reactions to the core's decisions (worker only) ----------------------------------------------

    def become_leader(self) -> None:
        """This node leads: its ~TERM is proposed, everyone is told, and the members' pings begin anew."""
        self.publish("cluster", f"leader {self.node_id} term {self.core.state.term}")
        self.ping_all()
        self.publish_status()

    def reset_election(self) -> None:
        """The campaign or the leadership is over, or another leader was found."""
        state = self.core.state
        if state.leader_id is not None:
            self.pings.forgive(state.leader_id)
            self.publish("cluster", f"leader {state.leader_id} term {state.term}")
        self.publish_status()

    def reset_election_timeout(self) -> None:
        """Tell the election thread, or while this node leads the heartbeat thread, when the core wants its
        next tick. The election thread is woken only for a time that it would sleep past: that is seldom, and
        each wake-up costs the worker."""
        due_ms = self.core.next_deadline_ms()
        if self.core.state.role is Role.LEADER:
            self._election_due_ms, self._heartbeat_due_ms = NEVER, due_ms
            return
        self._election_due_ms, self._heartbeat_due_ms = due_ms, NEVER
        if due_ms < self.now + ELECTION_LOOK_MS:
            self._election_is_near.set()

    def send_request_vote_request(self, raft_member: int, request: RequestVote) -> None:
        """Ask a member for its vote, or its pre-vote. Its term and vote are on this node's disk."""
        self.network.send(raft_member, request)

    def ping_all(self) -> None:
        """Ping every peer now."""
        for peer in self.core.state.configuration.peers(self.node_id):
            self.send_ping_request(peer)

    # --- the published snapshot (any thread reads it) -------------------------------------------------

    def status(self) -> NodeStatus:
        """This node as its worker last saw it."""
        return self._board.status()

    def known_rules(self) -> int:
        """The newest version that this node and all members that are connected to it know. Worker only."""
        known = map(self.network.newest_rules, self.core.state.configuration.peers(self.node_id))
        return min([self.machine.newest_rules, *filter(None, known)])

    def is_member(self) -> bool:
        """Whether the cluster has this node, as far as it knows."""
        return self.core.state.configuration.has(self.node_id)

    def has_responded(self, raft_member: int) -> bool:
        """Whether the member answered one of the latest pings."""
        return raft_member == self.node_id or self.pings.responded(raft_member)

    def is_raft_leader(self, raft_member: int) -> bool:
        """Whether this node takes that member for the leader."""
        return self._board.current.leader_id == raft_member

    def _peers(self) -> tuple[int, ...]:
        """The other members as last published."""
        status = self._board.current
        return tuple(n for n in (*status.voters, *status.learners) if n != self.node_id)

    def publish_status(self) -> None:
        """Replace the snapshot if anything in it has changed. Worker only."""
        self._board.publish()

    # --- the worker's end -----------------------------------------------------------------------------

    def answer_all(self) -> None:
        """Answer every request that waits, and close the clients' connections, because the node ends:
        INDETERMINATE for what is in the log. The worker calls this; the disk-watch thread does if the worker
        hangs."""
        try:
            self.router.requests.close()
            until = time.monotonic() + HURRY_S
            with suppress(OSError):  # the poller may be what has failed
                while time.monotonic() < until and (unread := self._read_clients()):
                    for request in unread:
                        request.fail(STOPPING)
            if self.client_port is not None:
                self.client_port.close()
        except Exception:
            log.exception("not every client could be answered")


def raft_node_worker(raft_node: RaftNode) -> None:
    """The raft worker thread: waits for the sockets of peers and clients, reads them, and takes a turn, until
    the node stops. Any exception means that it must stop; its clients hear so."""
    raft_node._owner = get_ident()
    peers, clients = raft_node.network, raft_node.client_port
    try:
        while not raft_node.disk.stopping:
            events = peers.poller.wait(raft_node.wait_s())
            raft_node.turn(peers.receive(events), clients.receive(events) if clients else [])
    except HungDiskError:
        raise  # requests and sockets are the disk-watch thread's now
    except BaseException:
        raft_node.answer_all()
        raise
    finally:
        raft_node.digests.close()
    raft_node.answer_all()
    raft_node.router.backups.close()
    raft_node.snapshots.close()
    raft_node.snapshot_sender.close()
    raft_node.snapshot_receiver.close()
