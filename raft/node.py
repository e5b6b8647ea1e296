"""RaftNode: one node's threads, and the loop of the worker thread that owns its state.

    thread              body                  owns
    raft-worker         raft_node_worker      core, log, term and vote, machine, requests, connected sockets
    election            watch_elections       nothing: a timer that calls start_election
    heartbeat           watch_heartbeats      nothing: a timer that calls send_heartbeat
    ping                ping_nodes            nothing: a timer that calls send_ping_request
    disk-watch          watch_disk            nothing, until the worker hangs on its disk: then the requests
    meter               measure               the node's metrics and their history; confirmed.json
    ingress             IngressWatch          the connection that tests web.url
    successor           SuccessorWatch        the connection that looks for a successor; lineage.json
    former-urls         FormerUrlWatch        the connection that tests a former web.url
    heartbeat-url       HeartbeatUrl          the connection to notify.heartbeat_url
    notifier            NotifierSupervisor    the process that sends notifications; notifier.json
    backup              AutomaticBackups      the files of the automatic backups
    tester              ChildTester           the process that runs health checks
    clients-acceptor    ClientServer          the listening socket; passes each client to handle_client
    client-handler      Handler               subscriptions; a connection during HELLO, INFO and the like
    clients-job         ACL LOAD              the users that it reads, until they are in force
    raft-accept         Acceptor              the listening socket
    raft-handshake-N    Acceptor              an incoming connection, until its handshake is done
    raft-dial-N         Dialer                the connection to node N, until its handshake is done
    projector           Projector             the MongoDB client that writes
    http                HttpServer            the HTTP port's sockets
    http-request        Application           an HTTP request, until its response is complete
    http-compute        Computations          a result for the owners' pages, until it is complete
    segment-preparer    SegmentPreparer       the log's next file, until it is used
    snapshot-loader     SnapshotReceiver      the machine that it loads, until the worker takes it
    end-watch           cli/node.py           nothing: wakes the main thread after a fatal error
    unlink              Disk                  a deleted file, while its space is released

Threads exchange immutable values: requests (submit), events (post), a NodeStatus (status), rows for MongoDB
(ProjectorFeed), published messages (Mailbox), probes and findings (Tester). Only the worker changes term,
vote, role, log or machine.

raft/core/ has the algorithm. The loop leaves the other messages of peers to raft/inbox.py, and its periodic
work to raft/housekeeping.py.
"""

from __future__ import annotations

import gc
import hashlib
import logging
import os
import random
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from threading import get_ident

from super_node.checks.rounds import Tester
from super_node.clients.mailbox import Mailbox
from super_node.clients.port import ClientPort
from super_node.clients.request import NEVER, Request
from super_node.fleet.fleet import Fleet
from super_node.operations.settings import NodeSettings
from super_node.raft.core.configuration import Configuration
from super_node.raft.core.effects import Effects
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    RequestVote,
    TimeoutNow,
)
from super_node.raft.core.reads import lease_until_ms
from super_node.raft.core.state import Role
from super_node.raft.housekeeping import Housekeeping
from super_node.raft.inbox import Inbox
from super_node.raft.peers.confirmations import Confirmations
from super_node.raft.peers.messages import (
    Forward,
    PeerMessage,
    Ping,
)
from super_node.raft.status import NodeStatus
from super_node.raft.storage.errors import HungDiskError
from super_node.raft.worker.clock import Clock, SystemClock
from super_node.raft.worker.disk_trouble import DiskWatch, limit_ms
from super_node.raft.worker.interfaces import Network, Storage
from super_node.raft.worker.parts import Parts
from super_node.raft.worker.requests import STOPPING
from super_node.raft.worker.writes import COMMANDS_PER_TURN
from super_node.runtime.alarm import Alarm
from super_node.runtime.heap import release_free_pages
from super_node.runtime.quiet_log import QuietLog
from super_node.runtime.rules import OtherReleaseError
from super_node.runtime.sockets import Stream
from super_node.security.users import Users
from super_node.server.assembly import Assembly
from super_node.server.reload import reload_users
from super_node.settings import Member, Settings, load_settings
from super_node.status.meter import Meter

log = logging.getLogger(__name__)

MAX_POSTED = 1024
MAX_COLLECTED_ROWS = 250_000  # a full garbage collection pauses all threads, for up to 0.15 µs a row
JOIN_S = 5.0
CLIENTS_S = 2.0  # how long a stopping node continues to answer the requests that it has accepted
HURRY_S = 0.2  # the same when its disk hangs

Event = Callable[[float], None]


class RaftNode:
    """One node of a cluster. Construct it, then call start(), wait() and stop().

    `node_id` selects an entry of `cluster.nodes`. `settings` defaults to config.yaml in the working
    directory. Tests can inject `clock` and `rng`. The constructor opens no data directory and no socket.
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
        self._shared = NodeSettings(self.settings)
        self.users = Users(self.settings.security.users_file)
        self.exit_code = 0
        self.clock = clock or SystemClock()
        self.rng = rng or random.Random(hashlib.sha256(os.urandom(32) + b"%d" % node_id).digest())
        self.run_id = f"{self.rng.getrandbits(160):040x}"
        self.meter = Meter()
        self.mailbox = Mailbox()
        self.confirmations = Confirmations()  # open() reads those of earlier runs
        self.client_port: ClientPort | None = None  # set by open()
        self.worker_ends = threading.Event()
        self._assembly: Assembly | None = None  # set by open()
        self._threads: list[threading.Thread] = []
        self._done = threading.Event()
        self._stopping = threading.Event()
        self._fatal_lock = threading.Lock()
        self._running = False
        self._delays_elections = False  # while the node looks for a cluster that has replaced its own
        self._abandoned = False  # the disk hangs, so nothing may wait for it
        # Owned by the worker.
        self._owner = get_ident()
        self._posted: deque[Event] = deque()
        self._violations = QuietLog(log)  # a peer may repeat the same violation for ever
        self._unfinished = False  # the last iteration left work for the next one
        self._postponed = False  # the last iteration left its reads and housekeeping for the next one
        # Set by the worker, for the election thread and the heartbeat thread.
        self._election = Alarm(self.clock.monotonic_ms, self.settings.raft.election_timeout_ms[0])
        self._heartbeat = Alarm(self.clock.monotonic_ms, self.settings.raft.heartbeat_interval_ms)

    # --- start and stop -------------------------------------------------------------------------------

    def start(self) -> None:
        """Open the data directory and the ports, and start the threads. Call it once, from any thread.

        Raises StorageError or IdentityError if the data is unusable, and OSError if a port is in use."""
        self.open()
        assembly = self._opened()
        assembly.listen()
        self._running = True
        self._delays_elections = True
        self._run("raft-worker", lambda: raft_node_worker(self))
        self._run("election", self._begin_elections)
        self._run("heartbeat", self.watch_heartbeats)
        self._run("disk-watch", self.watch_disk)
        self._run("ping", self.ping_nodes)
        self._run("meter", self.measure)
        self._run("tester", assembly.tester.run)
        # A proxy, a resolver or a backup directory that hangs must not delay the node's exit.
        self._run("backup", partial(assembly.backups.run, self._stopping), joined=False)
        self._run("ingress", partial(assembly.ingress_watch.run, self._stopping), joined=False)
        self._run("successor", partial(assembly.successor_watch.run, self._stopping), joined=False)
        self._run("former-urls", partial(assembly.former_url_watch.run, self._stopping), joined=False)
        self._run("heartbeat-url", partial(assembly.heartbeat_url.run, self._stopping), joined=False)
        assembly.notifier.start()
        assembly.projector.start()
        assembly.check_address()

    def open(self) -> None:
        """Open the data directory and build all parts, without starting a thread. stop() closes them."""
        self._assembly = Assembly(self)
        self.client_port = self._assembly.clients.sockets
        release_free_pages()  # of the log segments that were read

    def _opened(self) -> Assembly:
        assert self._assembly is not None, "the node has not been opened"
        return self._assembly

    def build(
        self,
        storage: Storage,
        network: Network,
        founding: Configuration,
        publish: Callable[[str, str], None],
        tester: Tester | None = None,
    ) -> None:
        """Build what the worker owns. The calling thread may call iterate() until raft_node_worker runs."""
        self.parts = parts = Parts(self, storage, network, founding, publish, self._answer_while_full)
        self.core, self.machine, self.router = parts.core, parts.machine, parts.router
        self.fleet = Fleet(self.settings, parts, tester, self.send_ping_request, self.wake)
        self._inbox = Inbox(self, parts, self.fleet)
        self._housekeeping = Housekeeping(self, parts, self.fleet, lambda: self.publish_status())
        self.now = self.core.state.now  # monotonic ms at the start of this iteration
        self.at_ms, self._stamped_ms = 0, -NEVER  # see _stamp
        self._seen: tuple[Role, int, int | None] = (Role.FOLLOWER, self.core.state.term, None)
        self._stamp()
        self.reset_election_timeout()
        self.publish_status()

    def current_settings(self) -> Settings:
        """Return `settings` with the cluster's shared settings in place of the file's. Any thread may call
        it. The result is the same object until a setting changes."""
        return self._shared.current(self.machine.ledger)

    def refresh(self) -> None:
        """Load a renewed certificate, check this node's address, and free the reference cycles of old web
        requests and cached pages. The main thread calls it each minute."""
        if self._running and self._is_collection_short():
            gc.collect()
        if self._running and self.parts.board.current.silent:
            self._opened().check_address()
        if self._assembly is not None:
            self._assembly.certificate_watch.refresh()

    def _is_collection_short(self) -> bool:
        """A slow request holds several objects for each service, all of which the collector would visit."""
        return self.machine.rows <= MAX_COLLECTED_ROWS and not self._opened().web.site.lanes.has_slow_request

    def reload(self) -> None:
        """Read the certificates and the users file again. The main thread calls it on SIGHUP."""
        self.refresh()
        reload_users(self.settings, self.users)

    def stop(self) -> None:
        """Transfer leadership, stop all threads and close all files and sockets.

        Idempotent. Call it from any thread except the node's own."""
        if self._running and self.exit_code == 0:
            self._opened().notifier.stop()
            self._hand_over()
        self._stopping.set()
        running, self._running = self._running, False
        if running:
            self._stop_threads(self._opened())
        if self._assembly is not None and not self._abandoned:
            self._assembly.close()
        self._done.set()

    def _stop_threads(self, assembly: Assembly) -> None:
        self._election.stop()
        self._heartbeat.stop()
        assembly.tester.stop()
        if self._abandoned:
            # Release clients and peers, which would otherwise wait as long as the disk does. The exit of the
            # process does the rest, and a snapshot's child dies with its parent.
            assembly.web.stop()
            self.end_worker()
            assembly.clients.finish(HURRY_S)
            assembly.network.close()
            return
        # Clients first, while the worker can still answer what they have sent.
        assembly.clients.finish(CLIENTS_S if self.exit_code == 0 else 0.5)
        self.end_worker()
        for thread in self._threads:
            thread.join(JOIN_S)
            if thread.is_alive():
                log.error("thread %s did not stop within %.0f s", thread.name, JOIN_S)

    def _hand_over(self) -> None:
        """Spare clients an election when a leader is stopped on purpose (thesis 3.10)."""
        if not self.is_raft_leader(self.node_id) or not self._peers():
            return
        self.post(self._inbox.transfer_leadership)
        deadline = time.monotonic() + self.status().timing.election_timeout_ms[1] / 1000
        while self.is_raft_leader(self.node_id) and time.monotonic() < deadline:
            if self._stopping.wait(0.005):
                return

    def wait(self, timeout: float | None = None) -> bool:
        """Block until the node has stopped or hit a fatal error. Returns False after `timeout` seconds."""
        return self._done.wait(timeout)

    def on_fatal(self, thread: str, error: BaseException) -> None:
        """Report a fatal error from any thread. The process exits with `exit_code`."""
        with self._fatal_lock:
            if self._stopping.is_set():
                return
            other_release = isinstance(error, OtherReleaseError)  # a restart does not help
            self.exit_code = 2 if other_release else 1
            self._stopping.set()
        traceback = None if other_release else error
        log.critical("fatal in thread %s, stopping: %s", thread, error, exc_info=traceback)
        self._done.set()

    def _run(self, name: str, body: Callable[[], None], *, joined: bool = True) -> None:
        def guarded() -> None:
            try:
                body()
            except BaseException as error:  # noqa: BLE001 - any exception stops the node
                self.on_fatal(name, error)

        thread = threading.Thread(target=guarded, name=name, daemon=True)
        if joined:
            self._threads.append(thread)
        thread.start()

    # --- the other threads ----------------------------------------------------------------------------

    def _begin_elections(self) -> None:
        self._opened().successor_watch.wait_for_first_look()
        self._delays_elections = False
        self.watch_elections()

    def watch_elections(self) -> None:
        """Run the election thread: call start_election when the election timeout expires (paper 5.2)."""
        self._election.run(lambda: self.start_election())

    def watch_heartbeats(self) -> None:
        """Run the heartbeat thread: call send_heartbeat when this leader's heartbeats are due (paper 5.2)."""
        self._heartbeat.run(lambda: self.send_heartbeat())

    def ping_nodes(self) -> None:
        """Run the ping thread: ping every other member each `raft.ping_interval_ms` until the node stops.

        If the leader stops replying, the election starts early. PreVote makes a wrong suspicion harmless."""
        while True:
            for member in self._peers():
                if self.is_raft_leader(member) and self.parts.pings.silent(member):
                    self.post(partial(self.core.suspect, member))
                self.send_ping_request(member)
            if self._stopping.wait(self.settings.raft.ping_interval_ms / 1000):
                return

    def measure(self) -> None:
        """Run the meter thread: sample the node's metrics until the node stops."""
        self._opened().monitor.run(self._stopping)

    def watch_disk(self) -> None:
        """Run the disk-watch thread: raise HungDiskError if the disk hangs (raft/worker/disk_trouble.py)."""
        disk = self._opened().disk
        watch = DiskWatch(disk.under_way, limit_ms(self.settings.raft.election_timeout_ms[1]))
        while not self._stopping.wait(watch.pause_ms / 1000):
            hangs = watch.look(time.monotonic() * 1000, self._owner, self.now)
            if hangs is not None:
                self._abandoned = True
                if disk.abandon(self._owner):
                    self.answer_all()
                else:
                    self.end_worker()  # another thread hangs, so the worker answers as it ends
                raise HungDiskError(hangs)

    def handle_client(self, client_socket: Stream, addr: object) -> None:
        """Serve a connected client until it disconnects. Returns at once; call it from any thread.

        The worker executes the client's reads and writes, and the client-handler thread everything else."""
        self._opened().clients.serve(client_socket, addr)

    def submit(self, request: Request) -> bool:
        """Accept a request from outside the client port, on any thread. False means: reply with BUSY."""
        return self.router.requests.submit(request)

    def post(self, event: Event) -> None:
        """Run event(now) in the worker's next iteration. Call it from any thread.

        Events beyond a bound are dropped: each is either repeated or a message that may be lost."""
        if len(self._posted) < MAX_POSTED:
            self._posted.append(event)
        self.parts.network.poller.wake()

    def wake(self) -> None:
        """Make the worker do its housekeeping now, to collect another thread's results. Any thread."""
        self.post(lambda _now: None)

    def end_worker(self) -> None:
        """End raft_node_worker after its current iteration. Call it from any thread."""
        self.worker_ends.set()
        self.parts.network.poller.wake()

    # --- the worker's loop ----------------------------------------------------------------------------

    def turn(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request] = ()) -> None:
        """Run one iteration of the worker's loop. The worker calls this method, which calls iterate()."""
        self.iterate(messages, requests)

    def iterate(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request] = ()) -> None:
        """Run one iteration: take what has arrived, let the core decide, execute its effects, apply, reply.

        Everything that arrived during the last fsync shares the next one (group commit)."""
        parts, state, router = self.parts, self.core.state, self.router
        housekeeping = self._housekeeping
        now = self.clock.monotonic_ms()
        if now - self.now > housekeeping.longest_gap_ms():
            self.fleet.stalled()
        self.now = router.requests.now = now
        taken = [request for request in requests if router.requests.take(request)]  # each will get a reply

        # Peers first, then time: a heartbeat that has arrived prevents an election.
        is_routine = self._receive_all(messages) and not (taken or router.requests.submitted)
        if housekeeping.rests and not is_routine:
            housekeeping.end_rest()
        self._take_events()
        self._notice_role()
        keeps_house = now >= housekeeping.due_ms
        if keeps_house:
            self._housekeeping_before_effects()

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
        if state.role is Role.LEADER and now >= min(self.core.next_deadline_ms(), state.round_due_ms()):
            self.send_heartbeat()

        # Send, write and sync; then apply what is committed, and reply.
        parts.applier.ledger_work = COMMANDS_PER_TURN if self._postponed else 0
        self._execute_effects()
        self._unfinished = parts.applier.advance()
        self._notice_role()  # a leader that has removed itself has lost its lease
        # Reads and housekeeping can take long too, so they get their own iteration after a large batch.
        self._postponed = not self._postponed and parts.applier.ledger_work >= COMMANDS_PER_TURN // 2
        if self._postponed or (router.reads.confirmed and router.reads.serve(self._stamp())):
            self._unfinished = True
        if self.mailbox.outgoing or self.mailbox.delivered:
            parts.relay.advance(now)
        housekeeping.is_done = False
        if keeps_house and not self._postponed:
            housekeeping.after_effects(now, self._stamp())
            self.reset_election_timeout()
        elif housekeeping.rests:
            self.reset_election_timeout()
            housekeeping.continue_rest(now)
        parts.network.flush()

    def wait_s(self) -> float:
        """Return how long the worker may wait for its sockets before the next iteration."""
        state, router = self.core.state, self.router
        if self._unfinished or router.reads.gathered:
            return 0.0
        now, until = self.clock.monotonic_ms(), self._housekeeping.due_ms
        if self._housekeeping.is_done:
            until = self._housekeeping.next_work_ms(now, self.now, self._stamp())
        if self.mailbox.outgoing:
            until = min(until, self.parts.relay.next_deadline())
        if state.role is Role.LEADER:
            until = min(until, state.round_due_ms(), now + 1 if router.proposals.gathered else NEVER)
        return max(until - now, 0.0) / 1000

    @property
    def housekeeping_ms(self) -> float:
        """The monotonic time at which housekeeping is due."""
        return self._housekeeping.due_ms

    @housekeeping_ms.setter
    def housekeeping_ms(self, due_ms: float) -> None:
        self._housekeeping.due_ms = due_ms

    def _stamp(self) -> int:
        """Return the timestamp for this iteration's entries: log time according to this node's clock."""
        if self._stamped_ms != self.now or self.parts.log_clock.held:  # an entry or a pong may end a hold
            self._stamped_ms, leads = self.now, self._seen[0] is Role.LEADER
            self.at_ms = self.parts.log_clock.stamp(self.now, self.machine.at_ms, leads=leads)
        return self.at_ms

    def _receive_all(self, messages: Iterable[tuple[int, PeerMessage]]) -> bool:
        """Handle the messages. Return whether a resting node has woken only for heartbeats or pings."""
        state, is_routine = self.core.state, self._housekeeping.rests
        has_cause = state.role is Role.LEADER and self.now >= state.heartbeat_due_ms
        for sender, message in messages:
            has_cause, is_routine = True, is_routine and self._housekeeping.changes_nothing(sender, message)
            self._receive(sender, message)
        return has_cause and is_routine

    def _receive(self, sender: int, message: PeerMessage) -> None:
        try:
            if type(message) is AppendEntries:  # isinstance is slow to reject a Struct
                self.handle_append_entries(sender, message.entries, message.leader_commit, message)
            elif type(message) is AppendEntriesResponse:
                self.core.receive(sender, message, self.now)
            elif isinstance(message, RequestVote):
                if message.transfer:
                    self.parts.placement.note_transfer(message.term)
                self.handle_request_vote(message.term, sender, message)
            elif isinstance(message, Forward):
                self._notice_role()  # the previous message may have won an election, and ~TERM comes first
                self.router.on_forward(sender, message)
            else:
                self._inbox.receive(sender, message, self.now)
        except ProtocolViolation as violation:
            text = f"{violation} (is its version the same as ours?)"
            self._violations.write(logging.ERROR, "protocol", f"dropped a message of node {sender}", text)

    def _take_events(self) -> None:
        """Handle unfinished messages, broken connections and the events that other threads have posted."""
        if self._inbox.take_connection_events(self.now) or self._posted:
            self._housekeeping.due_ms = self.now
        while self._posted:
            try:
                self._posted.popleft()(self.now)
            except ProtocolViolation as violation:
                log.error("dropped a request that no correct node sends: %s", violation)

    def _notice_role(self) -> None:
        """React to a change of role, term or leader before any client's request is routed."""
        state = self.core.state
        old_role, old_term, old_leader = self._seen
        if state.role is old_role and state.term == old_term and state.leader_id == old_leader:
            return
        at_ms = self._stamp()
        self._seen = (state.role, state.term, state.leader_id)
        self._housekeeping.due_ms = self.now
        self.parts.placement.note_leader(self.now)
        if old_role is Role.LEADER and (state.role, state.term) != (old_role, old_term):
            self.router.leadership_lost()
            self.fleet.stepped_down()
        if old_leader is not None and old_leader != state.leader_id:
            self.router.forwarding.leader_lost(old_leader)
        if state.role is Role.LEADER:
            self.parts.own_membership.connect_members()
            self.fleet.became_leader(self.now, at_ms)
            self.become_leader()
        elif old_role is not Role.FOLLOWER or old_leader != state.leader_id:
            self.reset_election()

    def _housekeeping_before_effects(self) -> None:
        """Run the core's timers, and then the other periodic work that has effects."""
        self._stamp()  # on every node, to notice when its clock jumps
        if self.core.state.role is Role.LEADER:
            self.send_heartbeat()  # if it is due
        else:
            self.start_election()  # if it is due
        self._notice_role()
        self._housekeeping.before_effects(self.now, self.at_ms)

    # --- the core's effects ---------------------------------------------------------------------------

    def _execute_effects(self) -> None:
        """Execute the effects in the order that makes them safe: see raft/core/effects.py."""
        parts, core, state, written = self.parts, self.core, self.core.state, True
        while written:
            effects = core.take_effects()
            written, last_index, last_term = bool(effects.log), state.log.last_index, state.log.last_term
            if written or effects.hard_state is not None:
                self.confirmations.own = state.term, last_index
            if effects.hard_state is not None:
                parts.disk.save_hard_state(effects.hard_state)
            for peer, message in effects.early_messages:
                if not parts.network.send(peer, message):
                    core.not_sent(peer, self.now)
            if written:
                if effects.early_messages and state.role is Role.LEADER:
                    parts.applier.advance()  # answered clients send their next commands while the disks work
                    parts.network.flush()
                parts.disk.write_log(effects.log)
                core.disk_done(last_index, last_term, self.now)
            for peer, message in effects.messages:
                if isinstance(message, RequestVote):
                    self.send_request_vote_request(peer, message)
                elif isinstance(message, TimeoutNow):
                    parts.network.send(peer, TimeoutNow(message.term, self.router.transfers.requested))
                else:
                    parts.network.send(peer, message)
            if written and state.role is Role.FOLLOWER:
                os.sched_yield()  # a leader on the same core would otherwise wait while this node applies
            if effects.news or effects.configuration_changed or effects.hard_state is not None:
                self._announce(effects)
            if effects.reads_ready or effects.reads_failed:
                self.router.reads.take_indexes(effects.reads_ready, effects.reads_failed)
        parts.network.flush()

    def _announce(self, effects: Effects) -> None:
        """Log and publish a change of term, vote, role or members."""
        state = self.core.state
        for news in effects.news:
            log.info("%s", news)
        if effects.configuration_changed:
            self.router.membership.answer_committed()  # before a removed node is disconnected
            self.parts.own_membership.configuration_changed()
            if state.role is Role.LEADER and state.configuration is state.committed_configuration:
                self.fleet.members_changed(state.configuration.servers)
        self.publish_status()

    def _answer_while_full(self, now: float, waited_ms: float) -> None:
        """Keep replying to clients while the worker waits for disk space."""
        self.router.requests.now = now
        self.router.wait_out(self._read_clients(), waited_ms)
        self.parts.relay.advance(now)
        self.parts.network.flush()

    def _read_clients(self) -> list[Request]:
        """Read clients' requests outside an iteration. Peers' messages stay in their sockets."""
        return self.client_port.receive(self.parts.network.poller.wait(0.0)) if self.client_port else []

    # --- Raft's events: any thread may call these, and they run on the worker -------------------------

    def start_election(self) -> None:
        """Request pre-votes if the election timeout has expired (paper 5.2, thesis 9.6). Any thread.

        The election continues in raft/core/election.py: on_election_timeout starts the campaign, and
        handle_request_vote_response counts the votes."""
        if not self._delays_elections:
            self._on_worker(self.core.tick)

    def send_heartbeat(self) -> None:
        """Send AppendEntries to every peer if a heartbeat is due (paper 5.2). Any thread.

        The leader steps down if no quorum has replied within an election timeout (thesis 6.2)."""
        if get_ident() == self._owner:
            self.core.tick(self.now)
        else:
            self.parts.network.poller.wake()  # every iteration sends the heartbeats that are due

    def handle_append_entries(
        self,
        leader_id: int,
        entries: Sequence[Entry],  # noqa: ARG002 - the request has them
        leader_commit: int,  # noqa: ARG002
        request: AppendEntries,
    ) -> None:
        """Handle an AppendEntries RPC (paper figure 2) and send the response to the leader. Any thread.

        `request` is the whole message. `entries` and `leader_commit` repeat two of its fields."""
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
        """Handle a RequestVote RPC (paper figure 2) and send the response to the candidate. Any thread.

        `request` is the whole message. `term` repeats one of its fields."""
        self._on_worker(partial(self.core.receive, candidate_id, request))

    def send_ping_request(self, raft_member: int) -> None:
        """Ping a member. Its worker thread replies, so a reply proves that the member works. Any thread."""

        def ping(now: float) -> None:
            self.parts.network.send(raft_member, Ping(self.parts.pings.sent(raft_member, now), int(now)))

        self._on_worker(ping)

    def ping_all(self) -> None:
        """Ping every other member now. Any thread."""
        for peer in self.core.state.configuration.peers(self.node_id):
            self.send_ping_request(peer)

    def _on_worker(self, event: Event) -> None:
        if get_ident() == self._owner:
            event(self.now)
        else:
            self.post(event)

    # --- reactions to the core's decisions ------------------------------------------------------------

    def become_leader(self) -> None:
        """Announce a won election to subscribers and ping all members. Worker thread only."""
        self.parts.publish("cluster", f"leader {self.node_id} term {self.core.state.term}")
        self.ping_all()
        self.publish_status()

    def reset_election(self) -> None:
        """Publish the end of a campaign or a leadership, or a change of leader. Worker thread only."""
        state = self.core.state
        if state.leader_id is not None:
            self.parts.pings.forgive(state.leader_id)
            self.parts.publish("cluster", f"leader {state.leader_id} term {state.term}")
        self.publish_status()

    def reset_election_timeout(self) -> None:
        """Pass the core's next deadline to the election or heartbeat thread. Worker thread only."""
        due_ms, leads = self.core.next_deadline_ms(), self.core.state.role is Role.LEADER
        self._election.set(NEVER if leads else due_ms)
        self._heartbeat.set(due_ms if leads and not self._housekeeping.skips_heartbeats else NEVER)

    def send_request_vote_request(self, raft_member: int, request: RequestVote) -> None:
        """Ask a member for its vote or pre-vote, once term and vote are on disk. Worker thread only."""
        if not self.has_responded(raft_member):
            self.send_ping_request(raft_member)  # the pong precedes the vote, so a winner knows the clocks
        self.parts.network.send(raft_member, request)

    # --- the published status -------------------------------------------------------------------------

    def status(self) -> NodeStatus:
        """Return the node's state as the worker last published it. Any thread."""
        return self.parts.board.status()

    def publish_status(self) -> None:
        """Publish the node's current state, for status(). Worker only."""
        self.parts.board.publish()

    def lease_ended(self) -> bool:
        """With lease reads, return whether a read that this leader just made may be stale. Worker only."""
        state = self.core.state
        uses_lease = state.role is Role.LEADER and not state.lease_void
        return uses_lease and self.clock.monotonic_ms() >= lease_until_ms(state)

    def known_rules(self) -> int:
        """Return the newest rules version that this node and all connected members support. Worker only."""
        known = map(self.parts.network.newest_rules, self.core.state.configuration.peers(self.node_id))
        return min([self.machine.newest_rules, *filter(None, known)])

    def rules_in_force(self) -> int:
        """Return the rules version as far as this node has applied the log. Worker only."""
        return self.machine.rules

    def is_member(self) -> bool:
        """Return whether this node is in its own latest configuration."""
        return self.core.state.configuration.has(self.node_id)

    def has_responded(self, raft_member: int) -> bool:
        """Return whether the member has replied to one of the latest pings. Any thread."""
        return raft_member == self.node_id or self.parts.pings.responded(raft_member)

    def is_raft_leader(self, raft_member: int) -> bool:
        """Return whether this node believes that the member is the leader. Any thread."""
        return self.parts.board.current.leader_id == raft_member

    def _peers(self) -> tuple[int, ...]:
        status = self.parts.board.current
        return tuple(n for n in (*status.voters, *status.learners) if n != self.node_id)

    # --- the worker's end -----------------------------------------------------------------------------

    def answer_all(self) -> None:
        """Fail every waiting request and close the clients' connections, because the node stops.

        Called by the worker, or by the disk-watch thread if the worker hangs."""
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
    """Run the worker thread until the node stops: wait for the sockets, read them, and run one iteration.

    RaftNode.start() runs this function in the thread `raft-worker`. Any exception stops the node."""
    raft_node._owner = get_ident()
    peers, clients, ended = raft_node.parts.network, raft_node.client_port, raft_node.worker_ends.is_set
    try:
        while not ended():
            events = peers.poller.wait(raft_node.wait_s())
            raft_node.turn(peers.receive(events), clients.receive(events) if clients else [])
    except HungDiskError:
        raise  # the disk-watch thread now owns the requests and sockets
    except BaseException:
        raft_node.answer_all()
        raise
    finally:
        raft_node.parts.digests.close()
    raft_node.answer_all()
    peers.flush()
    raft_node.parts.close()
