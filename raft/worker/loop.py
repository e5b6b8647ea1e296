"""The Raft loop: it passes events to the core, executes the core's effects, applies entries and replies.

raft/core/ has the algorithm, which does no I/O. The *worker* is the one thread that runs this loop, and an
*iteration* is one pass of it. The *machine* is the replicated state machine. The *application* supplies the
machine and the clients (raft/application/application.py). Start reading at Loop.iterate.

The path of a write
-------------------
1. RaftNode.propose calls Calls.propose (raft/calls/calls.py), which queues a Request with Requests.enqueue.
   An application may instead read its clients' requests from their sockets, in run().
2. _route_requests takes the Request, and sends its commands to the leader in a Forward (forwarding.py), which
   arrives in _receive. The leader passes its own Forward to itself, so that it can be resent after a
   failover too. The leader gathers writes into as few log entries as their size allows (writes.py).
3. _execute_effects: the leader sends AppendEntries, and meanwhile writes and syncs its own log.
4. _receive: each Raft follower appends the entry. Its _execute_effects syncs it, and then responds.
5. _receive: the leader's core counts the responses, and commits the entry once a majority has it.
6. _apply_and_reply: every node applies the entry (applier.py). The leader replies to the entry's requests.
7. OnceRequest.reply (forwarded.py) sends a ForwardReply. It reaches Forwarding.on_reply through
   Inbox.receive, or by a direct call on the leader. Call.end (raft/calls/calls.py) completes the future.

An application can spare the leader's own writes the Forward: see router.py.
"""

from __future__ import annotations

import logging
import os
import random
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from threading import get_ident

from ..application.application import Application
from ..application.failures import STOPPING
from ..application.request import NEVER, Request
from ..core.configuration import Configuration
from ..core.effects import Effects
from ..core.invariants import ProtocolViolation
from ..core.messages import AppendEntries, AppendEntriesResponse, Message, RequestVote, TimeoutNow
from ..core.state import Role
from ..peers.confirmations import Confirmations
from ..peers.messages import Forward, PeerMessage
from ..settings import Settings
from ..status import NodeStatus, Obstacle
from ..storage.errors import HungDiskError
from ..system.quiet_log import QuietLog
from .clock import Clock
from .disk_trouble import HANG_MS
from .housekeeping import MAX_WAIT_MS, Housekeeping
from .inbox import Inbox
from .interfaces import Network, Storage
from .node_methods import NodeMethods
from .parts import Parts

log = logging.getLogger(__name__)

MAX_POSTED = 1024  # the limit of the queue for post()
QUICK_DRAIN_S = 0.2  # how long a node still replies to clients after its loop has ended, or if its disk hangs
BLOCKED_MS = 2 * MAX_WAIT_MS  # a worker that begins no iteration for this long is blocked

Event = Callable[[float], None]  # a function that the worker calls with the iteration's `now`


class Loop:
    """The loop of one node. Only the worker may use it, except for the methods that say "any thread".

    The loop takes each step of the protocol through a method of `node`, so that a subclass of RaftNode can
    override that step. Before the first iteration, set `application` and call build()."""

    application: Application

    def __init__(
        self, node: NodeMethods, node_id: int, settings: Settings, clock: Clock, rng: random.Random
    ) -> None:
        self.node = node
        self.node_id = node_id
        self.settings = settings
        self.clock = clock
        self.rng = rng
        self.run_id = f"{rng.getrandbits(160):040x}"
        # Each node's last known term and committed index, which reveal a disk that was restored to an older
        # state. raft/life_cycle/opening.py loads the values of earlier runs.
        self.confirmations = Confirmations()
        self.is_built = False
        self.worker_ends = threading.Event()
        self.disk_hangs = False  # if True, the disk has caused the node's failure

        self.now = 0.0  # monotonic ms at the start of this iteration
        self.at_ms = 0  # this iteration's log time: the leader's clock, as stamped into log entries
        self.posted: deque[Event] = deque()
        self.unfinished = False  # the last iteration left work for the next one
        self.worker_id = get_ident()  # the id of the thread that runs the loop
        self._stamped_ms = -NEVER  # the `now` for which at_ms was computed
        # The role, the term and the leader at the last call of _notice_role.
        self._seen_role = Role.FOLLOWER
        self._seen_term = 0
        self._seen_leader: int | None = None
        self._given_up_term = -1  # the last term whose leadership this node has given up because of its disk
        self._stalled_iteration_ms = -NEVER  # the `now` of the last iteration that the disk has blocked
        self._full_iteration_ms = -NEVER  # likewise, of the last iteration that has waited for disk space
        self._violations = QuietLog(log)  # rate-limited, because a peer may repeat a violation forever
        self._postponed = False  # the last iteration left its reads and housekeeping for the next one
        self._owes_reads = False  # reads have waited for slow entries, so they come before the next entry
        self._flush_due_ms = NEVER  # when the application has more to send

    def build(self, storage: Storage, network: Network, founding: Configuration) -> None:
        """Load the newest snapshot, and build the parts. The calling thread is the worker until run().

        `founding` is the cluster's configuration before the first log entry."""
        self.parts = Parts(self, self.application, storage, network, founding, self._reply_while_disk_full)
        self.core = self.parts.core
        self.machine = self.parts.machine
        self.router = self.parts.router  # queues the clients' requests
        self.housekeeping = Housekeeping(self, self.parts)  # does the periodic work
        self.inbox = Inbox(self, self.parts)  # handles the peer messages that _receive does not handle
        self.is_built = True
        self.application.built()

        self.now = self.core.state.now
        self._seen_term = self.core.state.term
        self._log_time()
        self.node.reset_election_timeout()
        self.node.publish_status()

    # --- the loop -------------------------------------------------------------------------------------

    def run(self) -> None:
        """Wait for the sockets, read them and run one iteration, again and again until end() is called."""
        self.worker_id = get_ident()
        network = self.parts.network
        has_ended = self.worker_ends.is_set
        try:
            while not has_ended():
                events = network.poller.wait(self.wait_s())
                messages = network.receive(events)
                requests = self.application.read_clients(events)
                self.node.turn(messages, requests)  # calls iterate()
        except HungDiskError:
            raise  # the disk-watch thread now owns the requests and sockets
        except BaseException:
            self.fail_all_requests()
            raise
        finally:
            self.parts.digests.close()

        self.fail_all_requests()
        network.flush()
        self.parts.close()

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
        is_housekeeping_due = self.now >= self.housekeeping.due_ms or self.machine.is_busy
        if is_housekeeping_due:
            self._run_timers()
            self.housekeeping.before_effects(self.now, self.at_ms)

        self._route_requests(accepted)
        was_busy = self.machine.is_busy
        self._execute_effects()
        if was_busy:
            self._continue_work()
        else:
            self._apply_and_reply()

        self._finish_housekeeping(is_housekeeping_due)
        self.parts.network.flush()

    def _read_clock(self) -> None:
        """Set `now`, the monotonic time that the whole iteration uses. Notify the application of a stall."""
        now = self.clock.monotonic_ms()
        if now - self.now > self.housekeeping.longest_gap_ms():
            self.application.stalled()
        self.now = now
        self.router.requests.now = now

    def _receive_all(self, messages: Iterable[tuple[int, PeerMessage]], has_requests: bool) -> None:
        """Handle the peers' messages.

        An idle node *rests*, which means that it postpones housekeeping. Any event other than a heartbeat, a
        heartbeat's response or a ping ends the rest."""
        state = self.core.state
        housekeeping = self.housekeeping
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
                self.node.handle_append_entries(sender, message.entries, message.leader_commit, message)
                self.parts.board.leader_commit = max(self.parts.board.leader_commit, message.leader_commit)
            elif type(message) is AppendEntriesResponse:
                self.core.receive(sender, message, self.now)  # advances the commit index (paper 5.3, 5.4.2)
            elif isinstance(message, RequestVote):
                if message.transfer:  # the old leader has handed over, so it does not count as failed
                    self.parts.placement.note_transfer(message.term)
                self.node.handle_request_vote(message.term, sender, message)
            elif isinstance(message, Forward):
                self._notice_role()  # the previous message may have won an election
                self.router.on_forward(sender, message)  # its writes join the next entry
            else:
                self.inbox.receive(sender, message, self.now)  # includes the replies to forwarded writes
        except ProtocolViolation as violation:
            text = f"{violation} (is its version the same as ours?)"
            self._violations.write(logging.ERROR, "protocol", f"dropped a message of node {sender}", text)

    def _take_events(self) -> None:
        """Handle partly received messages, broken connections and the events that other threads posted."""
        if self.inbox.take_connection_events(self.now) or self.posted:
            self.housekeeping.due_ms = self.now
        while self.posted:
            event = self.posted.popleft()
            try:
                event(self.now)
            except ProtocolViolation as violation:
                log.error("dropped a request that no correct node sends: %s", violation)

    def _run_timers(self) -> None:
        """Send heartbeats or start an election, if that is due."""
        self._log_time()  # on every node, to notice when its clock jumps
        if self.core.state.role is Role.LEADER:
            self.node.send_heartbeat()
        else:
            self.node.start_election()
        self._notice_role()

    def _route_requests(self, accepted: list[Request]) -> None:
        """Queue each request for forwarding, for the log or for a ReadIndex. Then flush each queue."""
        router = self.router
        if router.requests.submitted:
            accepted += filter(router.requests.accept, router.requests.take_submitted())
        for request in accepted:
            router.route(request)  # without a leader, the request waits until one is elected

        if router.forwarding.has_work():
            router.forwarding.flush(self.now)  # one Forward to the leader, which may be this node
        if router.proposals.gathered:
            # On the leader, core.propose appends the writes to the log, unless they wait briefly for more.
            router.proposals.flush(self.now, self._log_time())
        if router.reads.gathered:
            router.reads.flush(self.now)  # reads: one ReadIndex (thesis 6.4)

        # A ReadIndex needs a round of heartbeats. The leader sends a due round here, so that the reads need
        # not wait for the heartbeat timer.
        state = self.core.state
        if state.role is Role.LEADER and self.now >= min(self.core.next_deadline_ms(), state.round_due_ms()):
            self.node.send_heartbeat()

    def _execute_effects(self) -> None:
        """Execute the core's effects in the order that makes them safe: see raft/core/effects.py."""
        parts = self.parts
        state = self.core.state
        parts.applier.begin_iteration(may_apply=not self._owes_reads)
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
        self.application.flush(self.now)
        self.parts.network.flush()

    def _send(self, peer: int, message: Message) -> None:
        if isinstance(message, RequestVote):
            self.node.send_request_vote_request(peer, message)
        elif isinstance(message, TimeoutNow):
            # Add whether a client has requested this leadership transfer, which the core does not know.
            self.parts.network.send(peer, TimeoutNow(message.term, self.router.transfers.requested))
        else:
            self.parts.network.send(peer, message)

    def _apply_and_reply(self) -> None:
        """Apply the committed entries and reply to their writes. Then serve the confirmed reads."""
        applier = self.parts.applier
        self.unfinished = applier.advance()  # calls machine.apply_commands, and then request.reply
        self._notice_role()  # a leader that has removed itself must not serve reads

        # After slow entries, reads and housekeeping are postponed to the next iteration, because all three
        # together could delay the heartbeats. That next iteration applies nothing and never postpones.
        self._postponed = not self._owes_reads and applier.was_slow()
        self._owes_reads = self._postponed
        reads = self.router.reads
        if self._postponed or (reads.confirmed and reads.serve(self._log_time())):
            self.unfinished = True
        self._flush_due_ms = self.application.flush(self.now)  # other output, such as notifications

    def _continue_work(self) -> None:
        """Do one step of the machine's long work (steps.py), instead of applying entries and serving reads.

        Housekeeping thus follows the last step, so that a due snapshot begins before the next long work."""
        self._owes_reads = self.parts.applier.continue_work() or self._owes_reads
        self._notice_role()
        self.unfinished = True
        self._postponed = False
        self._flush_due_ms = self.application.flush(self.now)

    def _finish_housekeeping(self, is_due: bool) -> None:
        """Do the periodic work that must follow the effects, and set the timers again."""
        housekeeping = self.housekeeping
        housekeeping.is_done = False
        if is_due and not self._postponed:
            housekeeping.after_effects(self.now, self._log_time())
            self.node.reset_election_timeout()
        elif housekeeping.rests:
            self.node.reset_election_timeout()
            housekeeping.continue_rest(self.now)

    def wait_s(self) -> float:
        """Return how long the worker may wait for its sockets before the next iteration."""
        if self.unfinished or self.machine.is_busy or self.router.reads.gathered:
            return 0.0

        now = self.clock.monotonic_ms()
        until = self.housekeeping.due_ms
        if self.housekeeping.is_done:
            until = self.housekeeping.next_work_ms(now, self.now, self._log_time())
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
            # After a slow step, `now` is so old that the wall clock would seem to have jumped ahead.
            self.at_ms = log_clock.stamp(self.clock.monotonic_ms(), self.machine.at_ms, leads=leads)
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
        self.housekeeping.due_ms = self.now
        self.parts.placement.note_leader(self.now)

        if old_role is Role.LEADER and not has_same_role_and_term:
            self.router.leadership_lost()
            self.application.stepped_down()
        if old_leader is not None and old_leader != state.leader_id:
            self.router.forwarding.leader_lost(old_leader)

        if state.role is Role.LEADER:
            self.parts.own_membership.connect_members()
            self.application.leader_elected(self.now, at_ms)
            self.node.become_leader()
        elif old_role is not Role.FOLLOWER or old_leader != state.leader_id:
            if state.leader_id is not None:
                self.application.leader_elected(self.now, at_ms)
            self.node.reset_election()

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
                self.application.members_changed()
        self.node.publish_status()

    # --- calls from other threads ---------------------------------------------------------------------

    def post(self, event: Event) -> None:
        """Run event(now) in the worker's next iteration. Any thread.

        If MAX_POSTED events are waiting, the event is dropped. That is safe, because every event is either
        repeated or a message that the network could lose too."""
        if len(self.posted) < MAX_POSTED:
            self.posted.append(event)
        self.parts.network.poller.wake()

    def on_worker(self, event: Event) -> None:
        """Run event(now) at once if the caller is the worker, and otherwise post it. Any thread."""
        if get_ident() == self.worker_id:
            event(self.now)
        else:
            self.post(event)

    def end(self) -> None:
        """Make run() return after its current iteration. Any thread."""
        self.worker_ends.set()
        self.parts.network.poller.wake()

    def stands_by(self, published: NodeStatus) -> bool:
        """Return whether the published role and leader still hold. Any thread.

        They do not hold if the loop has ended, or if it has given up that leadership while it is blocked.
        A follower that is blocked cannot know its leader."""
        if self.worker_ends.is_set():
            return False
        if published.role == "leader":
            return published.term != self._given_up_term
        return self.now != self._stalled_iteration_ms

    def obstacle(self) -> str:
        """Return the value of the Obstacle that blocks the worker, or "". Any thread."""
        iteration_ms = self.now
        if iteration_ms == self._full_iteration_ms:
            return Obstacle.DISK_FULL.value
        if iteration_ms == self._stalled_iteration_ms:
            return Obstacle.DISK_STALLED.value

        blocked_ms = self.clock.monotonic_ms() - iteration_ms
        if blocked_ms >= HANG_MS:
            return Obstacle.HUNG.value
        return Obstacle.BLOCKED.value if blocked_ms >= BLOCKED_MS else ""

    # --- while the disk blocks the loop: see raft/worker/disk_watch.py --------------------------------

    def is_overdue(self) -> bool:
        """Return whether the latest iteration began more than the shortest election timeout ago."""
        return self.clock.monotonic_ms() - self.now >= self.parts.board.current.timing.election_timeout_ms[0]

    def act_while_blocked(self) -> None:
        """Give up the leadership and reply to clients in place of the worker, which is held in a disk call.

        That call may be anywhere in an iteration, so this method changes neither the core nor the machine."""
        now = self.clock.monotonic_ms()
        waited_ms = now - self.now
        self._stalled_iteration_ms = self.now
        if self._should_give_up(waited_ms):
            self._give_up_leadership()

        if self.worker_ends.is_set():  # the worker may be closing its sockets
            return

        requests = self.router.requests
        requests.now = now
        requests.hold_new(self._read_clients())
        requests.give_up_while_blocked(waited_ms)
        self.parts.network.poller.wake()  # reading the clients has consumed the worker's wake-up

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
        self.posted.append(partial(self.core.step_down, term, "the disk has blocked this node"))
        self.parts.network.poller.wake()
        self.application.leadership_given_up()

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
            self.application.disconnect_clients()
        except Exception:
            log.exception("not every client could be answered")

    def _reply_while_disk_full(self, now: float, waited_ms: float) -> None:
        """Keep replying to clients while the worker waits for disk space."""
        self._full_iteration_ms = self.now
        if self._should_give_up(waited_ms):
            self._give_up_leadership()

        self.router.requests.now = now
        self.router.serve_while_disk_full(self._read_clients(), waited_ms)
        self.application.flush(now)
        self.parts.network.flush()

    def _read_clients(self) -> list[Request]:
        """Read clients' requests outside an iteration. Peers' messages stay in their sockets."""
        return self.application.read_clients(self.parts.network.poller.wait(0.0))
