"""Routes each request: to the log, to a read index, to the leader, or to a queue that waits for a leader.

A request's target says what executes it:

- Target.MACHINE: the replicated state machine. A write goes through the log, and a read needs a read index.
- Target.NODE: this process alone, without the log or the leader.
- Target.LEADER and Target.TRANSFER: the leader's process, for a membership change or a leadership transfer,
  for example.
- Target.LOG: the leader's log. This is for the writes of a RaftClient, which have their own sessions.

A follower forwards writes to the leader with a *session* and a sequence number, by which the state machine
recognizes a write that it has executed already. If the leader is lost, the follower can therefore send the
write again to the next leader (raft/worker/forwarding.py). With `uses_sessions_on_leader`, which every node
with a user's StateMachine sets, the leader passes its own writes through the forwarding queue too. Without
it, the leader's own writes have no session, so they cannot be sent again. If the leadership ends before their
commit, they fail with INDETERMINATE: they may or may not be executed.

To *hold* a request is to let it wait in a queue, from which it is routed again until its deadline.
raft/worker/requests.py has that queue, and ensures that every request gets a reply.
"""

from __future__ import annotations

from functools import partial

from ..application.application import Application
from ..application.failures import BUSY, DISPUTED, INDETERMINATE, NO_SPACE, NOT_LEADER, UNKNOWN_COMMAND
from ..application.replicated import ReplicatedMachine
from ..application.replies import Error
from ..application.request import NEVER, Request, Target
from ..core.core import RaftCore
from ..core.state import Role
from ..peers.messages import Forward, ForwardReply
from .clock import Clock
from .forwarded import OnceRequest, may_accept, request_in
from .forwarding import Forwarding
from .interfaces import Network
from .membership import Membership
from .reads import Reads
from .requests import Requests
from .transfers import Transfers
from .writes import Proposals

# While this much waits on the connection to a peer, the peer gets no further page of large replies.
CONGESTED_BYTES = 4 << 20
SMALL_PAGE_BYTES = 64 << 10


class RequestRouter:
    """Passes each request to the part that handles it. Owned by the worker, the thread of the Raft loop.

    `origin` is a part of the names of this process's sessions. The ids that match the leader's replies to
    this node's requests count up from `first_request_id`. Both must differ from the values of this node's
    earlier runs. Otherwise a reply to a request from before a restart could be taken for the reply to a new
    request."""

    def __init__(
        self,
        core: RaftCore,
        machine: ReplicatedMachine,
        application: Application,
        requests: Requests,
        membership: Membership,
        network: Network,
        clock: Clock,
        *,
        first_request_id: int,
        origin: str,
    ) -> None:
        self._state = core.state
        self._machine = machine
        self._application = application
        self._network = network
        self.requests = requests
        self.membership = membership
        self.transfers = Transfers(core)
        self.proposals = Proposals(core, requests)
        self.reads = Reads(core, machine, application, requests, clock, first_request_id)
        self.forwarding = Forwarding(
            core.state, application, requests, self.proposals, network, first_request_id, origin
        )
        # Set by FullDisk in raft/worker/disk_trouble.py.
        self.refusal: Error | None = None  # the error with which this leader currently rejects writes
        self.must_forward_reads = False  # this node's disk is full, so its state machine falls behind

    def route(self, request: Request) -> None:
        """Pass an accepted request to the part that can handle it."""
        leader_id = self._state.leader_id
        if request.target is Target.NODE:
            request.deadline = NEVER
            self._application.execute(request, self.requests.now)
        elif request.target is Target.LOG:
            self._route_to_log(request)
        elif self.requests.is_disputed and request.target is Target.MACHINE:
            self.requests.hold(request)
        elif self._state.role is Role.LEADER:
            self._route_on_leader(request)
        elif leader_id is None:
            self.requests.hold(request)
        elif request.writes or self._forwards_reads(request):  # `writes` is also true for Target.LEADER
            self.requests.extend_deadline(request)
            if request.target is Target.MACHINE:
                self.forwarding.queue.append(request)
            else:
                self.forwarding.send_control(leader_id, request)
        else:
            self.reads.gather(request)

    def _route_on_leader(self, request: Request) -> None:
        # The rules version: the version of the state machine's behavior that all members apply. A command
        # that the version in force lacks must not enter the log. The newest version has all commands that
        # this node knows, so under that version the check is skipped.
        rules = self.requests.versions.required()
        if not request.writes:
            self.reads.gather(request)
        elif request.target is not Target.MACHINE:
            self._execute_on_leader(request)
        elif self._state.transfer_target is not None:
            self.requests.hold(request)  # for the next leader
        elif self.refusal is not None:
            request.fail(self.refusal)
        elif rules != self._machine.newest_rules and not request.may_be_logged(rules):
            self.requests.hold_for_rules(request)
        elif self._application.uses_sessions_on_leader:  # as for RaftNode.propose
            self.requests.extend_deadline(request)
            self.forwarding.queue.append(request)
        else:
            request.deadline = NEVER  # the reply follows when its entry is applied or the leadership ends
            self.proposals.gathered.append(request)

    def _route_to_log(self, request: Request) -> None:
        leader_id = self._state.leader_id
        if self._state.role is not Role.LEADER and leader_id is not None:
            assert isinstance(request, OnceRequest)
            self.forwarding.relay(leader_id, request)
        elif (refusal := self._why_not_logged()) is not None:
            request.fail(refusal)
        else:
            request.deadline = NEVER
            request.held_until = 0.0  # if the leadership ends first, its sender finds the next leader
            self.proposals.gathered.append(request)

    def _why_not_logged(self) -> Error | None:
        """Return why this node appends no commands of a peer or a client now, or None if it does."""
        if self._state.role is not Role.LEADER or self._state.transfer_target is not None:
            return NOT_LEADER
        if self.requests.is_disputed:
            return DISPUTED  # the replies would come from this node's state
        return self.refusal

    def _execute_on_leader(self, request: Request) -> None:
        self.requests.extend_deadline(request)
        self._application.execute(request, self.requests.now)

    def _forwards_reads(self, request: Request) -> bool:
        """Return whether the leader should serve these reads, because this node's state lags behind."""
        return (self.must_forward_reads or self.requests.behind) and request.may_forward_reads()

    # --- other nodes' requests ------------------------------------------------------------------------

    def on_forward(self, sender: int, message: Forward) -> None:
        """Accept or refuse the commands that a peer has forwarded.

        A request that cannot be executed now is refused, not held. The peer holds and retries it."""
        refusal = self._accept(sender, message)
        if refusal is not None:
            self._network.send(sender, ForwardReply(message.request_id, [], str(refusal)))

    def _accept(self, sender: int, message: Forward) -> Error | None:
        """Route the commands of a Forward. Return None, or an error if none of them will be executed."""
        refusal = self._why_not_logged()
        if refusal is NOT_LEADER:
            return refusal

        send_reply = partial(self._send_reply, sender)
        request = request_in(message, self._application, send_reply)

        # Commands for the state machine come with a session, and go through the log, even if they only read.
        # A command without a session is for the leader itself, such as a membership change.
        needs_log = bool(message.session)
        if needs_log and refusal is not None:
            # If the only cause is a full disk (NO_SPACE), this leader can still serve a valid request that
            # only reads, by using a read index instead of the log. It refuses all others.
            if request is None or request.writes or refusal is not NO_SPACE:
                return refusal
            needs_log = False
        if request is None or not may_accept(message, request, self.requests.versions.required()):
            return UNKNOWN_COMMAND

        if needs_log:
            request = OnceRequest(message, request, send_reply)  # adds the session, so it runs only once
        if not self.requests.admit(request):
            return BUSY

        if needs_log:
            self.proposals.gathered.append(request)
        elif request.writes:  # also true for every command for the leader itself
            self._execute_on_leader(request)
        else:
            request.deadline = self.requests.now + self.requests.timeout_ms
            self.reads.gathered.append(request)
        return None

    def _send_reply(self, peer: int, reply: ForwardReply) -> None:
        """Send the reply to a Forward, unless a large page would delay heartbeats or overflow the link.

        INDETERMINATE makes the peer try again. It arrives behind the waiting bytes, which paces the peer."""
        is_large = self._application.pages_replies and sum(map(len, reply.replies)) > SMALL_PAGE_BYTES
        if is_large and self._network.waiting_bytes(peer) >= CONGESTED_BYTES:
            reply = ForwardReply(reply.request_id, [], str(INDETERMINATE))
        self._network.send(peer, reply)

    # --- failures -------------------------------------------------------------------------------------

    def leadership_lost(self) -> None:
        """Give up the requests in this node's log, and hold the other requests for the next leader."""
        self.proposals.give_up()
        self.membership.leadership_lost()
        self.requests.retry_at_once()

    def expire(self) -> None:
        """Handle the requests that have waited too long, and the leadership transfers that have ended.

        This is cheap if no request waits."""
        self.reads.advance()
        self.forwarding.finish_leadership_transfers()
        if self.requests.give_up_late():
            self.forwarding.forget_given_up()

    def serve_while_disk_full(self, arrived: list[Request], waited_ms: float) -> None:
        """Enforce the clients' deadlines while the worker is blocked in a write to a full disk.

        New requests are held until their deadline. Requests that are in the log fail with INDETERMINATE once
        the write has waited for twice the request timeout. A request that this node has forwarded keeps its
        deadline, which is also twice the request timeout."""
        self.proposals.hold_gathered()
        self.requests.hold_new(arrived)

        self.expire()
        if waited_ms >= 2 * self.requests.timeout_ms:
            self.give_up_uncommitted()

    def give_up_uncommitted(self) -> None:
        """Fail the requests in the log with INDETERMINATE, because full disks prevent their commit."""
        self.proposals.give_up()
        self.membership.give_up()
