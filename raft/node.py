"""RaftNode: the handle of one node, with its calls, the steps of the protocol, and its threads.

The *worker* is the one thread that runs the Raft loop (raft/worker/loop.py), and an *iteration* is one pass
of it. Only the worker changes the term, the vote, the role, the log or the *machine*, which is the replicated
state. Other threads pass it requests and events, and read an immutable NodeStatus.

To follow a write, read RaftNode.propose, and then "The path of a write" in raft/worker/loop.py.

The threads
-----------
    thread              body                  owns
    raft-worker         raft_node_worker      core, log, term and vote, machine, requests, connected sockets
    election            _watch_elections      nothing: a timer that calls start_election
    heartbeat           _watch_heartbeats     nothing: a timer that calls send_heartbeat
    ping                ping_nodes            nothing: a timer that calls send_ping_request
    disk-watch          watch_disk            nothing; acts for the worker while the disk blocks it
    timeouts            AdapterServices       nothing; ends a user's late calls while the worker is blocked
    meter               measure               the node's metrics; confirmed.json (raft/storage/confirmed.py)
    raft-accept         Acceptor              the listening socket
    raft-handshake-N    Acceptor              an incoming connection, until its handshake is done
    raft-dial-N         Dialer                the connection to node N, until its handshake is done
    segment-preparer    SegmentPreparer       the log's next file, until it is used
    snapshot-loader     SnapshotReceiver      the machine that it loads, until the worker takes it
    encode, decode, …   Task                  a large value, during the worker's steps (raft/worker/steps.py)
    state-job           ThreadJob             an encoded state, while it is written or hashed
    free-state          free_in_background    a user's replaced state, while its memory is released
    unlink              Disk                  a deleted file, while its space is released
    release             LifeCycle             the files and sockets, if a blocked thread has outlived stop()

A handshake thread passes the socket of a RaftClient to handle_client. An *application*
(raft/application/application.py) may have client threads of its own, which do the same.
"""

from __future__ import annotations

import hashlib
import logging
import os
import random
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from threading import get_ident
from types import GenericAlias
from typing import Any, Self

from msgspec.structs import replace

from .adapter.application import Adapter
from .application.application import Application
from .application.meter import SAMPLE_INTERVAL_S, RaftMeter
from .application.request import NEVER, Request
from .calls.client_messages import NodeReport
from .calls.future import CallFuture
from .calls.requests import REMOVE, TRANSFER
from .core.messages import AppendEntries, Entry, RequestVote
from .core.state import Role
from .life_cycle.opening import check_arguments, check_may_take_part, open_node
from .life_cycle.states import LifeCycle
from .peers.messages import PeerMessage, Ping
from .settings import Member, Settings
from .settings.loading import given_or_default
from .settings.paths import check_data_dir, with_absolute_paths
from .state_machine import Machine
from .status import NodeState, NodeStatus, status_before_start, without_leader
from .storage.disk import Disk
from .storage.diverged import mark_diverged
from .storage.errors import DivergedError, StorageError
from .system.alarm import Alarm
from .system.compiling import mypyc_attr
from .system.heap import release_free_pages
from .system.sockets import Stream
from .system.threads import DISK_WATCH, WORKER
from .version import OtherReleaseError
from .worker.access import NodeAccess
from .worker.clock import Clock, SystemClock
from .worker.disk_watch import watch_disk
from .worker.loop import QUICK_DRAIN_S, Loop
from .worker.node_methods import NodeMethods

log = logging.getLogger(__name__)

# How long a stopping node continues to reply to the requests that it has accepted.
DRAIN_S = 2.0
DRAIN_AFTER_ERROR_S = 0.5  # after a fatal error


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, and users subclass RaftNode
class RaftNode[Command = Any, Question = Any, Result = Any, Answer = Any](NodeMethods):
    """One node of a cluster. Construct it, then call start(), wait() and stop().

    A `with` statement starts the node, and stops it at its end.

    `node_id` selects an entry of `cluster.nodes`. `settings` defaults to config.yaml in the working
    directory. Tests can inject `clock` and `rng`. The constructor opens no data directory and no socket. It
    sets the attributes `node_id`, `settings` and `member`, which is the node's entry in the settings.

    With a `machine`, the node replicates that StateMachine and nothing else. It then calls
    `on_leadership(True)` when it becomes the leader, and `on_leadership(False)` when that ends. The node does
    nothing else while the hook runs, so the hook must return quickly. A type checker infers the four type
    parameters from the machine's `apply` and `query`.

    A program with a protocol and ports of its own passes an `application` instead of a machine. That is a
    subclass of Application (raft/application/application.py), or a function that returns one. Unlike
    StateMachine, that interface may change between releases.
    """

    def __init__(
        self,
        node_id: int,
        *,
        settings: Settings | None = None,
        clock: Clock | None = None,
        rng: random.Random | None = None,
        machine: Machine[Command, Question, Result, Answer] | None = None,
        on_leadership: Callable[[bool], object] | None = None,
        application: Callable[[NodeAccess], Application] | None = None,
    ) -> None:
        check_arguments(node_id, machine, on_leadership, application)
        loaded = given_or_default(settings)
        self.member: Member = loaded.member(node_id)
        check_data_dir(loaded, node_id)
        self.settings = with_absolute_paths(loaded)
        self.node_id = node_id

        clock = clock or SystemClock()
        rng = rng or random.Random(hashlib.sha256(os.urandom(32) + b"%d" % node_id).digest())
        self._raft_loop = Loop(self, node_id, self.settings, clock, rng)
        self._life = LifeCycle(node_id, self._on_fatal)
        self._stopping = self._life.threads.stopping
        self._disk = Disk()
        self._delays_elections = False  # True from start() until the application allows the first campaign
        # Set by the worker, for the election thread and the heartbeat thread.
        self._election = Alarm(clock.monotonic_ms, self.settings.raft.election_timeout_ms[0])
        self._heartbeat = Alarm(clock.monotonic_ms, self.settings.raft.heartbeat_interval_ms)

        raft = NodeAccess(self._raft_loop, self._on_fatal)
        self._adapter: Adapter | None = None  # the application for a user's machine
        if machine is not None:
            self._adapter = Adapter(raft, machine, on_leadership)
            self._raft_loop.application = self._adapter
        elif application is not None:
            self._raft_loop.application = application(raft)
        self._services = self._raft_loop.application.services

    @classmethod
    def __class_getitem__(cls, arguments: object) -> GenericAlias:
        """Allow fewer than four type arguments. mypyc drops the defaults of the type parameters."""
        return GenericAlias(cls, arguments)

    # --- the calls of a program with its own machine: see raft/adapter/ --------------------------------

    def propose(self, command: Command, *, timeout: float = 5.0) -> CallFuture[Result]:
        """Have every node apply the command once, and return a future of the result. Any thread.

        The result arrives once a majority has the command on disk, and the leader has applied it. This node's
        machine may apply it later, so read with query(). Otherwise the future ends with one of the machine's
        `errors`, CommandError or ResultLostError, or within `timeout` seconds with NotAppliedError or
        IndeterminateError.

        Raises TypeError if the command does not have the machine's type, ValueError if it exceeds
        `limits.max_request_bytes`, and NotAppliedError if `limits.max_pending_requests` calls are pending.
        Raises RuntimeError before start()."""
        return self._require_adapter().calls.propose(command, timeout)

    def query(self, question: Question, *, timeout: float = 5.0) -> CallFuture[Answer]:
        """Ask this node's machine, and return a future of the result. Any thread.

        The machine has applied every command whose result any node had before this call (linearizability).
        The errors are those of propose(), except IndeterminateError."""
        return self._require_adapter().calls.query(question, timeout)

    def watch(self, question: Question, *, seen: object, timeout: float = 60.0) -> CallFuture[Answer]:
        """Return a future of the query's result, which ends once that result differs from `seen`. Any thread.

        After `timeout` seconds, the future ends with the unchanged result, which a query has confirmed
        shortly before. The result is never older than one that any caller had before this call. A value that
        lasts only a moment may be skipped. The errors are those of query(), also if the confirmation
        fails."""
        return self._require_adapter().calls.watch(question, seen, timeout)

    def add_member(
        self, node_id: int, host: str, raft_port: int, *, timeout: float = 5.0
    ) -> CallFuture[None]:
        """Add a node, which starts with an empty data directory and votes once it has caught up. Any thread.

        The future ends when the change is committed. If the leader refuses, NotAppliedError says why."""
        return self._require_adapter().calls.add_member(node_id, host, raft_port, timeout)

    def remove_member(self, node_id: int, *, timeout: float = 5.0) -> CallFuture[None]:
        """Remove a node, which may be the leader or this node. Any thread.

        The future ends when the change is committed. If the leader refuses, NotAppliedError says why."""
        return self._require_adapter().calls.ask_leader(REMOVE, node_id, timeout)

    def transfer_leadership(self, node_id: int | None = None, *, timeout: float = 5.0) -> CallFuture[None]:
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
        self._open_loop()
        try:
            adapter.lifecycle.claim_machine()
            self._raft_loop.parts.applier.apply_whole_log()
        finally:
            self.stop()

    def _require_adapter(self) -> Adapter:
        if self._adapter is None:
            raise RuntimeError("this method requires a machine: RaftNode(…, machine=…)")
        return self._adapter

    # --- the steps of the protocol: the loop and the timers call them, and a subclass may override them ---

    def turn(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request] = ()) -> None:
        """Run one iteration of the worker's loop by calling iterate(). A subclass may override either."""
        self.iterate(messages, requests)

    def iterate(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request] = ()) -> None:
        """Run one iteration: pass the new events to the core, execute its effects, apply entries and reply.

        Everything that arrived during the last fsync shares the next one (group commit)."""
        self._raft_loop.iterate(messages, requests)

    def start_election(self) -> None:
        """Request pre-votes if the election timeout has expired (paper 5.2, thesis 9.6). Any thread.

        The election continues in raft/core/election.py: on_election_timeout starts the campaign, and
        handle_request_vote_response counts the votes."""
        if not self._delays_elections:
            self._raft_loop.on_worker(self._raft_loop.core.tick)

    def send_heartbeat(self) -> None:
        """Send AppendEntries to every peer if a heartbeat is due (paper 5.2). Any thread.

        The leader steps down if no quorum has replied within an election timeout (thesis 6.2)."""
        loop = self._raft_loop
        if get_ident() == loop.worker_id:
            loop.core.tick(loop.now)
        else:
            loop.parts.network.poller.wake()  # every iteration sends the heartbeats that are due

    def handle_append_entries(
        self,
        leader_id: int,
        entries: Sequence[Entry],  # noqa: ARG002 - also in `request`
        leader_commit: int,  # noqa: ARG002
        request: AppendEntries,
    ) -> None:
        """Handle an AppendEntries RPC (paper figure 2) and send the response to the leader. Any thread.

        `request` is the whole message. `entries` and `leader_commit` repeat two of its fields."""
        loop = self._raft_loop
        if get_ident() == loop.worker_id:
            loop.core.receive(leader_id, request, loop.now)
        else:
            loop.post(partial(loop.core.receive, leader_id, request))

    def handle_request_vote(
        self,
        term: int,  # noqa: ARG002 - also in `request`
        candidate_id: int,
        request: RequestVote,
    ) -> None:
        """Handle a RequestVote RPC (paper figure 2) and send the response to the candidate. Any thread.

        `request` is the whole message. `term` repeats one of its fields."""
        self._raft_loop.on_worker(partial(self._raft_loop.core.receive, candidate_id, request))

    def send_ping_request(self, raft_member: int) -> None:
        """Ping a member. Its worker thread replies, so a reply proves that the member works. Any thread."""
        parts = self._raft_loop.parts

        def ping(now: float) -> None:
            nonce = parts.pings.record_ping(raft_member, now)
            parts.network.send(raft_member, Ping(nonce, int(now)))

        self._raft_loop.on_worker(ping)

    def ping_all(self) -> None:
        """Ping every other member now. Any thread."""
        for peer in self._raft_loop.core.state.configuration.peers(self.node_id):
            self.send_ping_request(peer)

    def become_leader(self) -> None:
        """React to a won election: ping all members, and publish the status. Worker thread only."""
        self.ping_all()
        self.publish_status()

    def reset_election(self) -> None:
        """Publish the end of a campaign or a leadership, or a change of leader. Worker thread only."""
        leader_id = self._raft_loop.core.state.leader_id
        if leader_id is not None:
            self._raft_loop.parts.pings.reset_missed(leader_id)
        self.publish_status()

    def reset_election_timeout(self) -> None:
        """Pass the core's next deadline to the election or heartbeat thread. Worker thread only."""
        loop = self._raft_loop
        due_ms = loop.core.next_deadline_ms()
        leads = loop.core.state.role is Role.LEADER
        self._election.set(NEVER if leads else due_ms)
        self._heartbeat.set(due_ms if leads and not loop.housekeeping.skips_heartbeats else NEVER)

    def send_request_vote_request(self, raft_member: int, request: RequestVote) -> None:
        """Ask a member for its vote or pre-vote, once term and vote are on disk. Worker thread only."""
        if not self.has_responded(raft_member):
            # The reply to this ping carries the member's wall clock, and arrives before the vote. If this
            # node wins, it can then check its own clock before it writes a timestamp into its first entry.
            self.send_ping_request(raft_member)
        self._raft_loop.parts.network.send(raft_member, request)

    # --- the published status -------------------------------------------------------------------------

    def status(self) -> NodeStatus:
        """Return the node's state as the worker last published it. Any thread, at any time.

        Its `state` is "new", "starting", "running", "stopping", "stopped" or "failed". A node that does not
        run reports no leader and no quorum."""
        loop = self._raft_loop
        if loop.is_built:
            status = loop.parts.board.current
        else:
            status = status_before_start(self.settings, self.node_id, loop.run_id)

        state = self._life.state
        if state is not NodeState.RUNNING:
            status = replace(status, state=state.value)
        elif obstacle := loop.obstacle():
            status = replace(status, obstacle=obstacle)
        return status if self._takes_part(status) else without_leader(status)

    def _takes_part(self, published: NodeStatus) -> bool:
        """Return whether the published role and leader still hold. An ended or blocked worker cannot say."""
        is_up = self._life.state not in (NodeState.NEW, NodeState.STOPPED, NodeState.FAILED)
        return is_up and self._raft_loop.stands_by(published)

    def publish_status(self) -> None:
        """Publish the node's current state, for status(). Worker only."""
        self._raft_loop.parts.board.publish()

    def has_responded(self, raft_member: int) -> bool:
        """Return whether the member has replied to one of the latest pings. Any thread."""
        return raft_member == self.node_id or self._raft_loop.parts.pings.responded(raft_member)

    def is_raft_leader(self, raft_member: int) -> bool:
        """Return whether this node believes that the member is the leader. Any thread."""
        published = self._raft_loop.parts.board.current
        return published.leader_id == raft_member and self._takes_part(published)

    def _peers(self) -> tuple[int, ...]:
        status = self._raft_loop.parts.board.current
        return tuple(member for member in (*status.voters, *status.learners) if member != self.node_id)

    # --- the other threads ----------------------------------------------------------------------------

    def _watch_elections(self) -> None:
        """Run the election thread: call start_election when the election timeout expires (paper 5.2)."""
        self._services.wait_before_election()
        self._delays_elections = False
        self._election.run(lambda: self.start_election())

    def _watch_heartbeats(self) -> None:
        """Run the heartbeat thread: call send_heartbeat when this leader's heartbeats are due (paper 5.2)."""
        self._heartbeat.run(lambda: self.send_heartbeat())

    def ping_nodes(self) -> None:
        """Run the ping thread: ping every other member each `raft.ping_interval_ms` until the node stops.

        If the leader stops replying, the election starts early. PreVote makes a wrong suspicion harmless."""
        loop = self._raft_loop
        while True:
            for member in self._peers():
                if self.is_raft_leader(member) and loop.parts.pings.silent(member):
                    loop.post(partial(loop.core.suspect, member))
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
        confirmations = self._raft_loop.confirmations
        status = self._raft_loop.parts.board.current
        self._confirmed.save(
            confirmations.marks, status.cluster_id, confirmations.committed_index, is_disputed=status.disputed
        )

    def _watch_disk(self) -> None:
        watch_disk(self._raft_loop, self._disk, self._life.threads)

    def handle_client(self, client_socket: Stream, addr: object) -> None:
        """Serve a connected client until it disconnects. Returns at once; call it from any thread.

        With a `machine`, the client is a RaftClient that has passed its handshake, and the worker serves it.
        In the super node program, it is a Redis client. The worker then executes its reads and writes, and
        the client-handler thread everything else."""
        self._services.serve_client(client_socket, addr)

    # --- starting -------------------------------------------------------------------------------------

    def start(self) -> None:
        """Open the data directory and the ports, and start the threads. Call it from any thread.

        Raises StorageError if the data is unusable or not this node's, and OSError if a port is in use.
        Nothing stays open then, and start() may be called again. A node runs only once: after a successful
        start(), and after stop(), this method raises RuntimeError."""
        life = self._life
        with life.control:
            self._open_loop()
            try:
                check_may_take_part(self.settings, self._raft_loop.core.state, self._network)
                self._network.start()
                self._services.listen()
                life.finish_start()
            except BaseException:
                life.undo_start()
                raise

            self._delays_elections = True
            life.threads.start(WORKER, lambda: raft_node_worker(self))
            life.threads.start("election", self._watch_elections)
            life.threads.start("heartbeat", self._watch_heartbeats)
            life.threads.start(DISK_WATCH, self._watch_disk)
            life.threads.start("ping", self.ping_nodes)
            life.threads.start("meter", self.measure)
            self._services.start(life.threads)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_exception: object) -> None:
        self.stop()

    def _open_loop(self) -> None:
        """Open the data directory and build the loop, without starting a thread. stop() closes them."""
        self._life.begin_start()
        try:
            self._network, self._confirmed = open_node(
                self._raft_loop, self._disk, self._on_fatal, self._life.opened
            )
        except BaseException:
            self._life.undo_start()
            raise
        if self._raft_loop.application.owns_process:
            release_free_pages()  # return the memory that was used to read the log's files to the system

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
                self._adapter.lifecycle.abandon_calls()

    def _hand_over(self) -> None:
        """Transfer leadership before a planned stop, so that clients wait for no election (thesis 3.10)."""
        if not self.is_raft_leader(self.node_id) or not self._peers():
            return

        self._raft_loop.post(self._raft_loop.inbox.transfer_leadership)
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

        if self._raft_loop.disk_hangs and (self._disk.calls_in_progress or not threads.has_ended(WORKER)):
            # Disconnect clients and peers, which would otherwise wait as long as the disk hangs.
            self._raft_loop.end()
            self._services.stop(QUICK_DRAIN_S, disk_hangs=True)
            self._network.close()
            return False

        # Stop the client services first, while the worker can still reply to their requests.
        timeout_s = DRAIN_S if self.exit_code == 0 else DRAIN_AFTER_ERROR_S
        self._services.stop(timeout_s, disk_hangs=False)
        self._raft_loop.end()
        return threads.join()

    def _finish_with_disk(self) -> None:
        """Save the final committed index after a clean stop, once the threads have ended."""
        self._disk.forget_abandoned()
        if not self._life.threads.have_started() or self._life.had_error:
            return

        self._raft_loop.confirmations.note_replication(self._raft_loop.core.state)
        try:
            self._save_confirmations()
        except StorageError as error:  # Raft does not depend on that file
            log.error("%s", error)

    def wait(self, timeout: float | None = None) -> bool:
        """Block until the node has stopped or hit a fatal error. Returns False after `timeout` seconds.

        After a fatal error, the attribute `exit_code` is not 0, and stop() must still be called."""
        return self._life.wait(timeout)

    @property
    def exit_code(self) -> int:
        """0, unless the node has stopped by itself."""
        return self._life.exit_code

    def _on_fatal(self, thread: str, error: BaseException) -> None:
        """Report a fatal error from any thread. wait() returns, and `exit_code` is not 0."""
        # Exit code 2 tells a supervisor that a restart does not help, because the data needs another release.
        if not self._life.fail(2 if isinstance(error, OtherReleaseError) else 1):
            return

        if isinstance(error, DivergedError):
            mark_diverged(self.settings.storage.node_dir(self.node_id), error)
        traceback = None if isinstance(error, (OtherReleaseError, DivergedError)) else error
        log.critical("fatal in thread %s, stopping: %s", thread, error, exc_info=traceback)
        if self._adapter is not None:  # end the calls now, because the user may call stop() much later
            self._adapter.lifecycle.on_fatal(error)
            self._raft_loop.end()
        self._life.end_waiting()


def own_process(node: RaftNode) -> None:
    """Declare that this process exists for the node, which may then fork. Call it before start()."""
    node._raft_loop.application.owns_process = True


def report_of(node: RaftNode) -> NodeReport:
    """Return the state of a node with a machine, for an operator. Any thread, at any time."""
    return node._require_adapter().report()


def meter_of(node: RaftNode) -> RaftMeter:
    """Return the metrics of a node with a machine. Any thread may read them."""
    return node._require_adapter().meter


def raft_node_worker(raft_node: RaftNode) -> None:
    """Run the worker thread until the node stops: wait for the sockets, read them, and run one iteration.

    RaftNode.start() runs this function in the thread `raft-worker`. Any exception stops the node."""
    raft_node._raft_loop.run()
