"""RaftNode: one node's threads, and the loop of the worker thread that owns its state.

raft/core/ has the algorithm: it takes events and returns effects. This file passes the events to the core and
executes the effects. The *worker* is the one thread that runs this loop, and an *iteration* is one pass of
it. The *machine* is the replicated state machine. The *application* is the program that supplies the machine
and the clients (raft/application.py).

The node has five helpers. `router` queues the clients' requests. `_housekeeping` does the periodic work.
`_inbox` handles the peer messages that _receive does not handle itself. `_life` has the state from start to
stop (raft/life_cycle.py). `parts` holds the remaining components.

The path of a write
-------------------
1. raft_node_worker reads a client's Request from its socket, or another thread calls submit().
2. _route_requests: the leader appends all writes of an iteration to its log as one entry. Any other node
   forwards them to the leader, where they arrive in _receive as a Forward.
3. _execute_effects: the leader sends AppendEntries, and meanwhile writes and syncs its own log.
4. handle_append_entries: each follower appends the entry. Its _execute_effects syncs it, and then responds.
5. _receive: the leader's core counts the responses, and commits the entry once a majority has it.
6. _apply_and_reply: every node applies the entry. On the leader, that ends the Request, whose `on_done` sends
   the replies to the client. For a forwarded write, `on_done` sends a ForwardReply instead. The follower gets
   that reply in _receive, and ends the client's Request.

The threads
-----------
    thread              body                  owns
    raft-worker         raft_node_worker      core, log, term and vote, machine, requests, connected sockets
    election            watch_elections       nothing: a timer that calls start_election
    heartbeat           watch_heartbeats      nothing: a timer that calls send_heartbeat
    ping                ping_nodes            nothing: a timer that calls send_ping_request
    disk-watch          watch_disk            nothing; acts for the worker while the disk blocks it
    timeouts            AdapterServices       nothing; ends a user's late calls while the worker is blocked
    meter               measure               the node's metrics; confirmed.json (raft/storage/confirmed.py)
    raft-accept         Acceptor              the listening socket
    raft-handshake-N    Acceptor              an incoming connection, until its handshake is done
    raft-dial-N         Dialer                the connection to node N, until its handshake is done
    segment-preparer    SegmentPreparer       the log's next file, until it is used
    snapshot            ThreadJob             a copy of a user's state, until its file or hash is complete
    snapshot-loader     SnapshotReceiver      the machine that it loads, until the worker takes it
    unlink              Disk                  a deleted file, while its space is released
    release             LifeCycle             the files and sockets, if a blocked thread has outlived stop()

The client threads belong to the application, and pass their sockets to handle_client. Only the worker changes
the term, vote, role, log or state machine. Other threads pass requests (submit) and events (post) to the
worker, and read an immutable NodeStatus (status).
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
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from functools import partial
from threading import get_ident
from typing import Any

from msgspec.structs import replace

from super_node.settings import Settings, load_settings

from .adapter.application import Adapter
from .adapter.calls import REMOVE, TRANSFER
from .application import Application
from .core.configuration import Configuration
from .core.effects import Effects
from .core.invariants import ProtocolViolation
from .core.messages import AppendEntries, AppendEntriesResponse, Entry, Message, RequestVote, TimeoutNow
from .core.state import Role
from .failures import STOPPING
from .housekeeping import Housekeeping
from .inbox import Inbox
from .life_cycle import LifeCycle
from .meter import SAMPLE_INTERVAL_S
from .opening import check_arguments, check_may_take_part, new_network, open_storage
from .peers.confirmations import Confirmations
from .peers.members import peer_addresses
from .peers.messages import Forward, PeerMessage, Ping
from .request import NEVER, Request
from .settings import Member
from .settings.paths import check_data_dir, with_absolute_paths
from .state_machine import StateMachine
from .status import NodeState, NodeStatus, status_before_start, without_leader
from .storage.disk import Disk
from .storage.diverged import mark_diverged
from .storage.errors import DivergedError, HungDiskError, StorageError
from .system.alarm import Alarm
from .system.compiling import mypyc_attr
from .system.heap import release_free_pages
from .system.quiet_log import QuietLog
from .system.sockets import Stream
from .threads import DISK_WATCH, WORKER
from .version import OtherReleaseError
from .worker.clock import Clock, SystemClock
from .worker.disk_trouble import DiskWatch, limit_ms
from .worker.interfaces import Network, Storage
from .worker.parts import Parts
from .worker.startup import founding_configuration

log = logging.getLogger(__name__)

MAX_POSTED = 1024  # the limit of the queue for post()

# How long a stopping node continues to reply to the requests that it has accepted.
DRAIN_S = 2.0
DRAIN_AFTER_ERROR_S = 0.5  # after a fatal error
QUICK_DRAIN_S = 0.2  # when the disk hangs, and for the last requests after the worker's loop has ended

Event = Callable[[float], None]  # a function that the worker calls with the iteration's `now`


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, and users subclass RaftNode
class RaftNode:
    """One node of a cluster. Construct it, then call start(), wait() and stop().

    `node_id` selects an entry of `cluster.nodes`. `settings` defaults to config.yaml in the working
    directory. Tests can inject `clock` and `rng`. The constructor opens no data directory and no socket.

    With a `machine`, the node replicates that StateMachine and nothing else. It then calls
    `on_leadership(True)` when it becomes the leader, and `on_leadership(False)` when that ends. The node does
    nothing else while the hook runs, so the hook must return quickly.
    """

    def __init__(
        self,
        node_id: int,
        *,
        settings: Settings | None = None,
        clock: Clock | None = None,
        rng: random.Random | None = None,
        machine: StateMachine | None = None,
        on_leadership: Callable[[bool], object] | None = None,
    ) -> None:
        check_arguments(node_id, settings)
        loaded = settings if settings is not None else load_settings("config.yaml")
        self.member: Member = loaded.member(node_id)
        check_data_dir(loaded, node_id)
        self.settings = with_absolute_paths(loaded)
        self.node_id = node_id
        self.clock = clock or SystemClock()
        self.rng = rng or random.Random(hashlib.sha256(os.urandom(32) + b"%d" % node_id).digest())
        self.run_id = f"{self.rng.getrandbits(160):040x}"
        # Each node's last known term and committed index, which reveal a disk that was restored to an older
        # state. open() loads the values of earlier runs.
        self.confirmations = Confirmations()

        self._life = LifeCycle(node_id, self.on_fatal)
        self._stopping = self._life.threads.stopping
        self.worker_ends = threading.Event()
        self._disk_hangs = False  # if True, the disk has caused the node's failure
        self._given_up_term = -1  # the last term whose leadership this node has given up because of its disk
        self._disk = Disk()
        self._delays_elections = False  # True from start() until the application allows the first campaign

        # Owned by the worker.
        self._owner = get_ident()  # the id of the worker thread
        self.now = 0.0  # monotonic ms at the start of this iteration
        self.at_ms = 0  # this iteration's log time: the leader's clock, as stamped into log entries
        self._stamped_ms = -NEVER  # the `now` for which at_ms was computed
        # The role, the term and the leader at the last call of _notice_role.
        self._seen_role = Role.FOLLOWER
        self._seen_term = 0
        self._seen_leader: int | None = None
        self._posted: deque[Event] = deque()
        self._violations = QuietLog(log)  # rate-limited, because a peer may repeat a violation forever
        self._unfinished = False  # the last iteration left work for the next one
        self._postponed = False  # the last iteration left its reads and housekeeping for the next one
        self._flush_due_ms = NEVER  # when the application has more to send

        # Set by the worker, for the election thread and the heartbeat thread.
        self._election = Alarm(self.clock.monotonic_ms, self.settings.raft.election_timeout_ms[0])
        self._heartbeat = Alarm(self.clock.monotonic_ms, self.settings.raft.heartbeat_interval_ms)

        self._adapter: Adapter | None = None
        if machine is not None:
            self._adapter = Adapter(node_id, self.settings, self.clock, machine, on_leadership)
        elif on_leadership is not None:
            raise TypeError("on_leadership requires a machine: RaftNode(…, machine=…)")
        self._application = self._new_application() if self._adapter is None else self._adapter
        self._services = self._application.services
        self.meter = self._application.meter

    def _new_application(self) -> Application:
        """Return the super node program's application, for a node without a user's `machine`.

        No other code in raft/ imports that application."""
        from super_node.server.assembly import Assembly

        return Assembly(self).application

    # --- the worker's loop ----------------------------------------------------------------------------

    def turn(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request] = ()) -> None:
        """Run one iteration of the worker's loop by calling iterate(). A subclass may override either."""
        self.iterate(messages, requests)

    def iterate(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request] = ()) -> None:
        """Run one iteration: pass the new events to the core, execute its effects, apply entries and reply.

        Everything that arrived during the last fsync shares the next one (group commit)."""
        self._read_clock()
        # accept() fails a request with BUSY if too many are pending.
        accepted = [request for request in requests if self.router.requests.accept(request)]

        # Peers first, then the timers: a heartbeat that has arrived prevents an election.
        self._receive_all(messages, has_requests=bool(accepted))
        self._take_events()
        self._notice_role()
        is_housekeeping_due = self.now >= self._housekeeping.due_ms
        if is_housekeeping_due:
            self._run_timers()
            self._housekeeping.before_effects(self.now, self.at_ms)

        self._route_requests(accepted)
        self._execute_effects()
        self._apply_and_reply()

        self._finish_housekeeping(is_housekeeping_due)
        self.parts.network.flush()

    def _read_clock(self) -> None:
        """Set `now`, the monotonic time that the whole iteration uses. Notify the application of a stall."""
        now = self.clock.monotonic_ms()
        if now - self.now > self._housekeeping.longest_gap_ms():
            self._application.stalled()
        self.now = now
        self.router.requests.now = now

    def _receive_all(self, messages: Iterable[tuple[int, PeerMessage]], has_requests: bool) -> None:
        """Handle the peers' messages.

        An idle node *rests*, which means that it postpones housekeeping. Any event other than a heartbeat, a
        heartbeat's response or a ping ends the rest."""
        state = self.core.state
        housekeeping = self._housekeeping
        is_routine = housekeeping.rests
        # The rest continues only if the worker woke to send heartbeats or to receive routine messages.
        woke_for_peers = state.role is Role.LEADER and self.now >= state.heartbeat_due_ms
        for sender, message in messages:
            woke_for_peers = True
            is_routine = is_routine and housekeeping.changes_nothing(sender, message)
            self._receive(sender, message)

        keeps_resting = woke_for_peers and is_routine and not (has_requests or self.router.requests.submitted)
        if housekeeping.rests and not keeps_resting:
            housekeeping.end_rest()

    def _receive(self, sender: int, message: PeerMessage) -> None:
        try:
            if type(message) is AppendEntries:  # isinstance is slow to reject a Struct
                self.handle_append_entries(sender, message.entries, message.leader_commit, message)
            elif type(message) is AppendEntriesResponse:
                self.core.receive(sender, message, self.now)  # advances the commit index (paper 5.3, 5.4.2)
            elif isinstance(message, RequestVote):
                if message.transfer:  # the old leader has handed over, so it does not count as failed
                    self.parts.placement.note_transfer(message.term)
                self.handle_request_vote(message.term, sender, message)
            elif isinstance(message, Forward):
                self._notice_role()  # the previous message may have won an election
                self.router.on_forward(sender, message)  # its writes join the next entry
            else:
                self._inbox.receive(sender, message, self.now)  # includes the replies to forwarded writes
        except ProtocolViolation as violation:
            text = f"{violation} (is its version the same as ours?)"
            self._violations.write(logging.ERROR, "protocol", f"dropped a message of node {sender}", text)

    def _take_events(self) -> None:
        """Handle partly received messages, broken connections and the events that other threads posted."""
        if self._inbox.take_connection_events(self.now) or self._posted:
            self._housekeeping.due_ms = self.now
        while self._posted:
            event = self._posted.popleft()
            try:
                event(self.now)
            except ProtocolViolation as violation:
                log.error("dropped a request that no correct node sends: %s", violation)

    def _run_timers(self) -> None:
        """Send heartbeats or start an election, if that is due."""
        self._log_time()  # on every node, to notice when its clock jumps
        if self.core.state.role is Role.LEADER:
            self.send_heartbeat()
        else:
            self.start_election()
        self._notice_role()

    def _route_requests(self, accepted: list[Request]) -> None:
        """Queue each request for forwarding, for the log or for a ReadIndex. Then flush each queue."""
        router = self.router
        if router.requests.submitted:
            accepted += filter(router.requests.accept, router.requests.take_submitted())
        for request in accepted:
            router.route(request)  # without a leader, the request waits until one is elected

        if router.forwarding.has_work():
            router.forwarding.flush(self.now)  # a follower's writes: one Forward to the leader
        if router.proposals.gathered:
            # The leader's writes: core.propose appends one entry, unless they wait briefly for more writes.
            router.proposals.flush(self.now, self._log_time())
        if router.reads.gathered:
            router.reads.flush(self.now)  # reads: one ReadIndex (thesis 6.4)

        # A ReadIndex needs a round of heartbeats. The leader sends a due round here, so that the reads need
        # not wait for the heartbeat timer.
        state = self.core.state
        if state.role is Role.LEADER and self.now >= min(self.core.next_deadline_ms(), state.round_due_ms()):
            self.send_heartbeat()

    def _execute_effects(self) -> None:
        """Execute the core's effects in the order that makes them safe: see raft/core/effects.py."""
        parts = self.parts
        state = self.core.state
        parts.applier.begin_iteration(may_apply=not self._postponed)
        while True:
            effects = self.core.take_effects()
            last_index = state.log.last_index
            last_term = state.log.last_term
            if effects.log or effects.hard_state is not None:
                # Update this before any message leaves. If a peer remembered a higher term or index for this
                # node than `own`, this node would conclude that its disk was restored to an older state.
                self.confirmations.own = state.term, last_index

            if effects.hard_state is not None:
                parts.disk.save_hard_state(effects.hard_state)  # term and vote

            # The leader's AppendEntries may leave before its own fsync (thesis 10.2.1).
            for peer, message in effects.early_messages:
                if not parts.network.send(peer, message):
                    self.core.not_sent(peer, self.now)

            if effects.log:
                if effects.early_messages and state.role is Role.LEADER:
                    self._reply_before_sync()
                parts.disk.write_log(effects.log)  # returns after the fsync
                self.core.disk_done(last_index, last_term, self.now)  # only now does this node's copy count

            for peer, message in effects.messages:  # votes and responses, which promise what is on disk
                self._send(peer, message)
            if effects.log and state.role is Role.FOLLOWER:
                # If the leader shares this CPU, let it handle the response before this node applies entries.
                os.sched_yield()

            if effects.log_lines or effects.configuration_changed or effects.hard_state is not None:
                self._announce(effects)
            if effects.reads_ready or effects.reads_failed:
                self.router.reads.take_indexes(effects.reads_ready, effects.reads_failed)
            if not effects.log:  # a write to the log can have further effects, such as a commit
                break
        parts.network.flush()

    def _reply_before_sync(self) -> None:
        """Reply to the writes that are already committed, so their clients can send more during the fsync."""
        self.parts.applier.advance()
        self._application.flush(self.now)
        self.parts.network.flush()

    def _send(self, peer: int, message: Message) -> None:
        if isinstance(message, RequestVote):
            self.send_request_vote_request(peer, message)
        elif isinstance(message, TimeoutNow):
            # Add whether a client has requested this leadership transfer, which the core does not know.
            self.parts.network.send(peer, TimeoutNow(message.term, self.router.transfers.requested))
        else:
            self.parts.network.send(peer, message)

    def _apply_and_reply(self) -> None:
        """Apply the committed entries and reply to their writes. Then serve the confirmed reads."""
        applier = self.parts.applier
        self._unfinished = applier.advance()  # calls machine.apply_commands, and then request.reply
        self._notice_role()  # a leader that has removed itself must not serve reads

        # After slow entries, reads and housekeeping are postponed to the next iteration, because all three
        # together could delay the heartbeats. That next iteration applies nothing and never postpones.
        self._postponed = not self._postponed and applier.was_slow()
        reads = self.router.reads
        if self._postponed or (reads.confirmed and reads.serve(self._log_time())):
            self._unfinished = True
        self._flush_due_ms = self._application.flush(self.now)  # other output, such as notifications

    def _finish_housekeeping(self, is_due: bool) -> None:
        """Do the periodic work that must follow the effects, and set the timers again."""
        housekeeping = self._housekeeping
        housekeeping.is_done = False
        if is_due and not self._postponed:
            housekeeping.after_effects(self.now, self._log_time())
            self.reset_election_timeout()
        elif housekeeping.rests:
            self.reset_election_timeout()
            housekeeping.continue_rest(self.now)

    def wait_s(self) -> float:
        """Return how long the worker may wait for its sockets before the next iteration."""
        if self._unfinished or self.router.reads.gathered:
            return 0.0

        now = self.clock.monotonic_ms()
        until = self._housekeeping.due_ms
        if self._housekeeping.is_done:
            until = self._housekeeping.next_work_ms(now, self.now, self._log_time())
        until = min(until, self._flush_due_ms)
        if self.core.state.role is Role.LEADER:
            # A leader can have a forwarding queue too: see Application.uses_sessions_on_leader.
            if self.router.forwarding.can_send_more():
                return 0.0
            until = min(until, self.core.state.round_due_ms())
            if self.router.proposals.gathered:  # these writes wait for more writes, so check again in 1 ms
                until = min(until, now + 1)
        return max(until - now, 0.0) / 1000

    def _log_time(self) -> int:
        """Return the timestamp for this iteration's entries: see LogClock in raft/worker/clock.py."""
        log_clock = self.parts.log_clock
        # The result is cached for the iteration, unless log time is `held`: it runs on from the last entry,
        # because no majority agrees with this node's clock. An applied entry or a peer's reply to a ping can
        # end that state in the middle of an iteration.
        if self._stamped_ms != self.now or log_clock.held:
            self._stamped_ms = self.now
            leads = self._seen_role is Role.LEADER
            self.at_ms = log_clock.stamp(self.now, self.machine.at_ms, leads=leads)
        return self.at_ms

    def _notice_role(self) -> None:
        """React to a change of role, term or leader before any client's request is routed."""
        state = self.core.state
        old_role = self._seen_role
        old_leader = self._seen_leader
        has_same_role_and_term = state.role is old_role and state.term == self._seen_term
        if has_same_role_and_term and state.leader_id == old_leader:
            return

        at_ms = self._log_time()
        self._seen_role = state.role
        self._seen_term = state.term
        self._seen_leader = state.leader_id
        self._housekeeping.due_ms = self.now
        self.parts.placement.note_leader(self.now)

        if old_role is Role.LEADER and not has_same_role_and_term:
            self.router.leadership_lost()
            self._application.stepped_down()
        if old_leader is not None and old_leader != state.leader_id:
            self.router.forwarding.leader_lost(old_leader)

        if state.role is Role.LEADER:
            self.parts.own_membership.connect_members()
            self._application.leader_elected(self.now, at_ms)
            self.become_leader()
        elif old_role is not Role.FOLLOWER or old_leader != state.leader_id:
            if state.leader_id is not None:
                self._application.leader_elected(self.now, at_ms)
            self.reset_election()

    def _announce(self, effects: Effects) -> None:
        """Log and publish a change of term, vote, role or members."""
        state = self.core.state
        for message in effects.log_lines:
            log.info("%s", message)
        if effects.configuration_changed:
            # Reply first. The request may come from a node that was removed, which the next line disconnects.
            self.router.membership.reply_if_committed()
            self.parts.own_membership.configuration_changed()
            if state.role is Role.LEADER and state.configuration is state.committed_configuration:
                self._application.members_changed()
        self.publish_status()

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
        entries: Sequence[Entry],  # noqa: ARG002 - also in `request`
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
        term: int,  # noqa: ARG002 - also in `request`
        candidate_id: int,
        request: RequestVote,
    ) -> None:
        """Handle a RequestVote RPC (paper figure 2) and send the response to the candidate. Any thread.

        `request` is the whole message. `term` repeats one of its fields."""
        self._on_worker(partial(self.core.receive, candidate_id, request))

    def send_ping_request(self, raft_member: int) -> None:
        """Ping a member. Its worker thread replies, so a reply proves that the member works. Any thread."""

        def ping(now: float) -> None:
            nonce = self.parts.pings.record_ping(raft_member, now)
            self.parts.network.send(raft_member, Ping(nonce, int(now)))

        self._on_worker(ping)

    def ping_all(self) -> None:
        """Ping every other member now. Any thread."""
        for peer in self.core.state.configuration.peers(self.node_id):
            self.send_ping_request(peer)

    def submit(self, request: Request) -> bool:
        """Pass a request to the worker's next iteration. Call it from any thread.

        Return False if the request was not queued. The caller should then reply with BUSY."""
        return self.router.requests.submit(request)

    def post(self, event: Event) -> None:
        """Run event(now) in the worker's next iteration. Call it from any thread.

        If MAX_POSTED events are waiting, the event is dropped. That is safe, because every event is either
        repeated or a message that the network could lose too."""
        if len(self._posted) < MAX_POSTED:
            self._posted.append(event)
        self.parts.network.poller.wake()

    def wake(self) -> None:
        """Make the worker do its housekeeping now, to collect another thread's results. Any thread."""
        self.post(lambda _now: None)

    def _on_worker(self, event: Event) -> None:
        if get_ident() == self._owner:
            event(self.now)
        else:
            self.post(event)

    # --- the calls of a program with its own machine: see raft/adapter/ --------------------------------

    def propose(self, command: object, *, timeout: float = 5.0) -> Future[Any]:
        """Have every node apply the command once, and return a future of the result. Any thread.

        The result arrives when a majority has the command on disk. Otherwise the future ends with
        CommandError, or within `timeout` seconds with NotAppliedError or IndeterminateError.

        Raises TypeError if the command is not plain data, ValueError if it exceeds
        `limits.max_request_bytes`, and NotAppliedError if `limits.max_pending_requests` calls are pending."""
        return self._require_adapter().calls.propose(command, timeout)

    def query(self, question: object, *, timeout: float = 5.0) -> Future[Any]:
        """Ask this node's machine, and return a future of the result. Any thread.

        The machine has applied every command whose result any node had before this call (linearizability).
        The errors are those of propose(), except IndeterminateError."""
        return self._require_adapter().calls.query(question, timeout)

    def add_member(self, node_id: int, host: str, raft_port: int, *, timeout: float = 5.0) -> Future[None]:
        """Add a node, which starts with an empty data directory and votes once it has caught up. Any thread.

        The future ends when the change is committed. If the leader refuses, NotAppliedError says why."""
        return self._require_adapter().calls.add_member(node_id, host, raft_port, timeout)

    def remove_member(self, node_id: int, *, timeout: float = 5.0) -> Future[None]:
        """Remove a node, which may be the leader or this node. Any thread.

        The future ends when the change is committed. If the leader refuses, NotAppliedError says why."""
        return self._require_adapter().calls.ask_leader(REMOVE, node_id, timeout)

    def transfer_leadership(self, node_id: int | None = None, *, timeout: float = 5.0) -> Future[None]:
        """Make that node the leader, or by default the most up-to-date other voter. Any thread.

        The future ends when the leader has changed, or at once if that node leads already. If the transfer
        fails, NotAppliedError says why."""
        return self._require_adapter().calls.ask_leader(TRANSFER, node_id, timeout)

    def replay(self) -> None:
        """Load this node's data into the machine, instead of start(), to rescue it from a lost cluster.

        The machine gets the newest snapshot and every later command in the log, committed or not. No other
        node is needed. Raises StorageError if the data is missing or unusable."""
        adapter = self._require_adapter()
        directory = self.settings.storage.node_dir(self.node_id)
        if not directory.is_dir():
            raise StorageError(f"{directory}: there is no such data directory")
        self.open()
        try:
            adapter.replay_log()
        finally:
            self.stop()

    def _require_adapter(self) -> Adapter:
        if self._adapter is None:
            raise RuntimeError("this method requires a machine: RaftNode(…, machine=…)")
        return self._adapter

    # --- reactions to the core's decisions ------------------------------------------------------------

    def become_leader(self) -> None:
        """React to a won election: ping all members, and publish the status. Worker thread only."""
        self.ping_all()
        self.publish_status()

    def reset_election(self) -> None:
        """Publish the end of a campaign or a leadership, or a change of leader. Worker thread only."""
        leader_id = self.core.state.leader_id
        if leader_id is not None:
            self.parts.pings.reset_missed(leader_id)
        self.publish_status()

    def reset_election_timeout(self) -> None:
        """Pass the core's next deadline to the election or heartbeat thread. Worker thread only."""
        due_ms = self.core.next_deadline_ms()
        leads = self.core.state.role is Role.LEADER
        self._election.set(NEVER if leads else due_ms)
        self._heartbeat.set(due_ms if leads and not self._housekeeping.skips_heartbeats else NEVER)

    def send_request_vote_request(self, raft_member: int, request: RequestVote) -> None:
        """Ask a member for its vote or pre-vote, once term and vote are on disk. Worker thread only."""
        if not self.has_responded(raft_member):
            # The reply to this ping carries the member's wall clock, and arrives before the vote. If this
            # node wins, it can then check its own clock before it writes a timestamp into its first entry.
            self.send_ping_request(raft_member)
        self.parts.network.send(raft_member, request)

    # --- the published status -------------------------------------------------------------------------

    def status(self) -> NodeStatus:
        """Return the node's state as the worker last published it. Any thread, at any time.

        Its `state` is "new", "starting", "running", "stopping", "stopped" or "failed". A node that does not
        run reports no leader and no quorum."""
        if hasattr(self, "parts"):
            status = self._application.current_status(self.parts.board.current)
        else:
            status = status_before_start(self.settings, self.node_id, self.run_id)

        state = self._life.state
        if state is not NodeState.RUNNING:
            status = replace(status, state=state.value)
        return status if self._takes_part(status) else without_leader(status)

    def _takes_part(self, published: NodeStatus) -> bool:
        """Return whether the published role and leader still hold. An ended or blocked worker cannot say."""
        if self._life.state in (NodeState.NEW, NodeState.STOPPED, NodeState.FAILED):
            return False
        has_given_up = published.role == "leader" and published.term == self._given_up_term
        return not has_given_up and not self.worker_ends.is_set()

    def publish_status(self) -> None:
        """Publish the node's current state, for status(). Worker only."""
        self.parts.board.publish()

    def has_responded(self, raft_member: int) -> bool:
        """Return whether the member has replied to one of the latest pings. Any thread."""
        return raft_member == self.node_id or self.parts.pings.responded(raft_member)

    def is_raft_leader(self, raft_member: int) -> bool:
        """Return whether this node believes that the member is the leader. Any thread."""
        published = self.parts.board.current
        return published.leader_id == raft_member and self._takes_part(published)

    def _peers(self) -> tuple[int, ...]:
        status = self.parts.board.current
        return tuple(member for member in (*status.voters, *status.learners) if member != self.node_id)

    # --- the other threads ----------------------------------------------------------------------------

    def _begin_elections(self) -> None:
        self._services.wait_before_election()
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
        while True:
            self._services.measure()
            is_stopping = self._stopping.wait(SAMPLE_INTERVAL_S)
            self._save_confirmations()
            if is_stopping:
                return

    def _save_confirmations(self) -> None:
        confirmations = self.confirmations
        status = self.parts.board.current
        self._confirmed.save(
            confirmations.marks, status.cluster_id, confirmations.committed_index, is_disputed=status.disputed
        )

    def watch_disk(self) -> None:
        """Run the disk-watch thread: raise HungDiskError if the disk hangs (raft/worker/disk_trouble.py)."""
        is_library = self._adapter is not None
        call_limit_ms = limit_ms(self.settings.raft.election_timeout_ms[1])
        watch = DiskWatch(self._disk.calls_in_progress, call_limit_ms, is_patient=is_library)
        while not self._life.threads.has_ended(WORKER, watch.sleep_ms / 1000):  # also during stop()
            hang_error = watch.check(time.monotonic() * 1000, self._owner, self.now)
            if hang_error is not None:
                self._disk_hangs = True
                if self._disk.abandon(self._owner):  # the worker itself hangs, so this thread takes over
                    self.fail_all_requests()
                else:
                    self.end_worker()  # the worker does not hang, so it fails the requests as it ends
                raise HungDiskError(hang_error)

            if is_library and self._should_give_up(self.clock.monotonic_ms() - self.now):
                with self._disk.hold(self._owner) as is_held:  # so that no other code of the user runs
                    # The worker may have begun another iteration before it was held.
                    if is_held and self._should_give_up(self.clock.monotonic_ms() - self.now):
                        self._give_up_leadership()

    def _should_give_up(self, blocked_ms: float) -> bool:
        """Return whether this node still claims to lead, although the other voters have stopped waiting."""
        published = self.parts.board.current
        if published.role != "leader" or published.term == self._given_up_term:
            return False
        return published.voters != (self.node_id,) and blocked_ms >= published.timing.election_timeout_ms[1]

    def _give_up_leadership(self) -> None:
        """End the leadership while the worker waits for the disk. status() and the application learn it now.

        The core steps down in the next iteration, because the worker may be in the middle of using it."""
        term = self.parts.board.current.term
        self._given_up_term = term
        log.warning("node %d gives up the leadership, because it is waiting for its disk", self.node_id)
        # post() could drop this event, which is not repeated.
        self._posted.append(partial(self.core.step_down, term, "the disk has blocked this node"))
        self.parts.network.poller.wake()
        self._application.leadership_given_up()

    def handle_client(self, client_socket: Stream, addr: object) -> None:
        """Serve a connected client until it disconnects. Returns at once; call it from any thread.

        The worker executes the client's reads and writes, and the client-handler thread everything else."""
        self._services.serve_client(client_socket, addr)

    # --- starting -------------------------------------------------------------------------------------

    def start(self) -> None:
        """Open the data directory and the ports, and start the threads. Call it from any thread.

        Raises StorageError if the data is unusable or not this node's, and OSError if a port is in use.
        Nothing stays open then, and start() may be called again. A node runs only once: after a successful
        start(), and after stop(), this method raises RuntimeError."""
        life = self._life
        with life.control:
            self.open()
            try:
                check_may_take_part(self.settings, self.core.state, self._network)
                self._network.start()
                self._services.listen()
                life.finish_start()
            except BaseException:
                life.undo_start()
                raise

            self._delays_elections = True
            life.threads.start(WORKER, lambda: raft_node_worker(self))
            life.threads.start("election", self._begin_elections)
            life.threads.start("heartbeat", self.watch_heartbeats)
            life.threads.start(DISK_WATCH, self.watch_disk)
            life.threads.start("ping", self.ping_nodes)
            life.threads.start("meter", self.measure)
            self._services.start(life.threads)

    def open(self) -> None:
        """Open the data directory and build all parts, without starting a thread. stop() closes them."""
        self._life.begin_start()
        try:
            self._open_parts(self._life.opened)
        except BaseException:
            self._life.undo_start()
            raise
        release_free_pages()  # return the memory that was used to read the log's files to the system

    def _open_parts(self, opened: ExitStack) -> None:
        settings = self.settings
        certificates = self._services.prepare()
        storage = open_storage(settings, self.node_id, self._disk, self._application.mode)
        opened.callback(storage.close)
        confirmed = storage.confirmed
        self._confirmed = confirmed
        self.confirmations = Confirmations(
            storage.identity.identity, confirmed.marks, syncs=settings.storage.fsync
        )
        message_types = self._application.message_types
        self._network = new_network(self, storage.identity, certificates, message_types, self.on_fatal)
        opened.callback(self._network.close)

        self.build(storage, self._network, founding_configuration(storage.identity))
        opened.callback(self.parts.close)
        if confirmed.is_disputed:
            self.parts.digests.resume_dispute()
            self.publish_status()

        state = self.core.state
        # After a restart, the core may not know yet that the entry with the cluster's id is committed.
        # confirmed.json only ever gets a committed id, so a matching id can be used in handshakes now.
        if confirmed.cluster_id == state.configuration.cluster_id:
            self._network.peers.set_members(peer_addresses(state), confirmed.cluster_id)

        self._services.open(self._network, opened)

    def build(self, storage: Storage, network: Network, founding: Configuration) -> None:
        """Build the worker's parts. The calling thread may call iterate() until raft_node_worker runs.

        `founding` is the cluster's configuration before the first log entry."""
        if self._life.state is NodeState.NEW:  # the caller has its own storage and network, and skips open()
            self._life.begin_start()

        self.parts = Parts(self, self._application, storage, network, founding, self._reply_while_disk_full)
        self.core = self.parts.core
        self.machine = self.parts.machine
        self.router = self.parts.router
        self._housekeeping = Housekeeping(self, self.parts, lambda: self.publish_status())
        self._inbox = Inbox(self, self.parts)
        if self._adapter is not None:
            self._adapter.attach(self.parts)

        self.now = self.core.state.now
        self._seen_term = self.core.state.term
        self._log_time()
        self.reset_election_timeout()
        self.publish_status()

    # --- stopping -------------------------------------------------------------------------------------

    def stop(self) -> None:
        """Transfer leadership, stop all threads and close all files and sockets.

        If the disk or your own code blocks one of the node's threads, this method returns after some seconds.
        The node then closes everything as soon as that thread has ended, and wait() returns.

        Idempotent. Call it from any thread except the node's own. In a forked child it does nothing."""
        life = self._life
        if life.is_in_child():
            return
        if life.threads.is_current():
            raise RuntimeError("stop() waits for the node's threads, so call it from a thread of your own")

        with life.control:
            if not life.begin_stop():
                return
            is_blocked = not self._stop_threads()
            life.release(self._finish_with_disk, in_background=is_blocked)
            if self._adapter is not None:
                self._adapter.calls.abandon(NEVER)  # the calls that a blocked worker has left pending

    def _hand_over(self) -> None:
        """Transfer leadership before a planned stop, so that clients wait for no election (thesis 3.10)."""
        if not self.is_raft_leader(self.node_id) or not self._peers():
            return

        self.post(self._inbox.transfer_leadership)
        deadline = time.monotonic() + self.status().timing.election_timeout_ms[1] / 1000
        while self.is_raft_leader(self.node_id) and time.monotonic() < deadline:
            if self._stopping.wait(0.005):
                return

    def _stop_threads(self) -> bool:
        """Stop the threads. Return False if one of them is blocked."""
        threads = self._life.threads
        if not threads.have_started():
            self._stopping.set()
            return True

        if not self._stopping.is_set():
            self._services.prepare_stop()
            self._hand_over()
        self._stopping.set()
        self._election.stop()
        self._heartbeat.stop()

        if self._disk_hangs and (self._disk.calls_in_progress or not threads.has_ended(WORKER)):
            # Disconnect clients and peers, which would otherwise wait as long as the disk hangs.
            self.end_worker()
            self._services.stop(QUICK_DRAIN_S, disk_hangs=True)
            self._network.close()
            return False

        # Stop the client services first, while the worker can still reply to their requests.
        timeout_s = DRAIN_S if self.exit_code == 0 else DRAIN_AFTER_ERROR_S
        self._services.stop(timeout_s, disk_hangs=False)
        self.end_worker()
        return threads.join()

    def _finish_with_disk(self) -> None:
        """Save the final committed index after a clean stop, once the threads have ended."""
        self._disk.forget_abandoned()
        if not self._life.threads.have_started() or self._life.had_error:
            return

        self.confirmations.note_replication(self.core.state)
        try:
            self._save_confirmations()
        except StorageError as error:  # Raft does not depend on that file
            log.error("%s", error)

    def end_worker(self) -> None:
        """End raft_node_worker after its current iteration. Call it from any thread."""
        self.worker_ends.set()
        self.parts.network.poller.wake()

    def wait(self, timeout: float | None = None) -> bool:
        """Block until the node has stopped or hit a fatal error. Returns False after `timeout` seconds.

        After a fatal error, the attribute `exit_code` is not 0, and stop() must still be called."""
        return self._life.wait(timeout)

    @property
    def exit_code(self) -> int:
        """0, unless the node has stopped by itself."""
        return self._life.exit_code

    def on_fatal(self, thread: str, error: BaseException) -> None:
        """Report a fatal error from any thread. wait() returns, and `exit_code` is not 0."""
        # If an incompatible release has written the data, a restart does not help. The systemd unit does not
        # restart after exit code 2.
        if not self._life.fail(2 if isinstance(error, OtherReleaseError) else 1):
            return

        if isinstance(error, DivergedError):
            mark_diverged(self.settings.storage.node_dir(self.node_id), error)
        traceback = None if isinstance(error, (OtherReleaseError, DivergedError)) else error
        log.critical("fatal in thread %s, stopping: %s", thread, error, exc_info=traceback)
        if self._adapter is not None:  # end the calls now, because the user may call stop() much later
            self._adapter.lifecycle.on_fatal(error)
            self.end_worker()
        self._life.end_waiting()

    # --- clients get replies even if the loop cannot run ----------------------------------------------

    def fail_all_requests(self) -> None:
        """Fail every waiting request and close the clients' connections, because the node stops.

        Called by the worker, or by the disk-watch thread if the worker hangs."""
        self.worker_ends.set()  # from now on, status() reports no leader
        try:
            self.router.requests.close()
            until = time.monotonic() + QUICK_DRAIN_S
            with suppress(OSError):  # the poller may be what has failed
                while time.monotonic() < until and (unread := self._read_clients()):
                    for request in unread:
                        request.fail(STOPPING)
            self._application.disconnect_clients()
        except Exception:
            log.exception("not every client could be answered")

    def _reply_while_disk_full(self, now: float, waited_ms: float) -> None:
        """Keep replying to clients while the worker waits for disk space."""
        if self._should_give_up(waited_ms):
            self._give_up_leadership()

        self.router.requests.now = now
        self.router.serve_while_disk_full(self._read_clients(), waited_ms)
        self._application.flush(now)
        self.parts.network.flush()

    def _read_clients(self) -> list[Request]:
        """Read clients' requests outside an iteration. Peers' messages stay in their sockets."""
        return self._application.read_clients(self.parts.network.poller.wait(0.0))


def application_of(node: RaftNode) -> Application:
    """Return the node's application.

    This is not a public attribute of RaftNode, because a user's subclass might already use that name."""
    return node._application


def raft_node_worker(raft_node: RaftNode) -> None:
    """Run the worker thread until the node stops: wait for the sockets, read them, and run one iteration.

    RaftNode.start() runs this function in the thread `raft-worker`. Any exception stops the node."""
    raft_node._owner = get_ident()
    network = raft_node.parts.network
    has_ended = raft_node.worker_ends.is_set
    try:
        while not has_ended():
            events = network.poller.wait(raft_node.wait_s())
            messages = network.receive(events)
            requests = raft_node._application.read_clients(events)
            raft_node.turn(messages, requests)
    except HungDiskError:
        raise  # the disk-watch thread now owns the requests and sockets
    except BaseException:
        raft_node.fail_all_requests()
        raise
    finally:
        raft_node.parts.digests.close()

    raft_node.fail_all_requests()
    network.flush()
    raft_node.parts.close()
