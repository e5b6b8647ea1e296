"""A follower forwards its clients' writes to the leader, which returns the replies encoded for the client.

A Forward, the message with those writes, can be sent again, even to the next leader, and is still executed
only once. That is because it carries the name of a *session* and a sequence number, and the replicated state
stores the replies to each session's latest number (raft/application/sessions.py). The node has SESSIONS
sessions, and each has at most one Forward in flight. Requests that arrive while all sessions are busy share
the next Forward. If the leader is lost, the same Forward is sent to the next leader, which may be this node.

Each transmission of a Forward is a *copy*. A copy is *open* while its commands may have been executed and the
result is unknown. A refusal, such as "not the leader", closes a copy, because the leader has then executed
nothing. A copy stays open after a broken connection, a missing reply, or the error INDETERMINATE, with which
a leader reports that its log has the commands but that they may or may not be committed.

If a reply has only a page of the results (raft/worker/forwarded.py), another copy fetches the next page. The
commands are then known to have run, whatever happens to later copies.

A *control* request, such as a membership change, is addressed to the leader and not to the state machine. It
is sent alone and without a session, and is retried only after a refusal.

A RaftClient's write has the client's session, and the client resends it. This node only *relays* each copy.

To *hold* a request is to let it wait until a leader can accept it (raft/worker/requests.py).
raft/worker/forwarded.py has the leader's side.
"""

from __future__ import annotations

import itertools
from collections import deque
from functools import partial

from msgspec.structs import replace

from ..application.application import Application
from ..application.failures import (
    NO_SPACE,
    NOT_TAKEN,
    UNKNOWN_COMMAND,
    Busy,
    Indeterminate,
    SessionRefused,
    Unavailable,
    decode_error,
)
from ..application.replies import OK, Error
from ..application.request import NEVER, Request, Target
from ..application.sessions import MAX_NAME_BYTES
from ..core.state import CoreState
from ..peers.messages import Forward, ForwardReply
from .forwarded import OnceRequest, may_accept, request_in
from .interfaces import Network
from .requests import RETRY_MS, Requests
from .writes import MAX_ENTRY_COMMANDS, Proposals, size_of

SESSIONS = 8
MAX_JOINED_BYTES = 256 * 1024  # no further request joins a Forward that has reached this size


class _Session:
    """One of this node's sessions, and the Forward that it has in flight."""

    __slots__ = (
        "awaits_reply",
        "commands",
        "copies",
        "last_attempt",
        "name",
        "newest_id",
        "number",
        "received",
        "requests",
        "retry_at",
    )

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.number = 0  # the sequence number of the current Forward
        self.requests: list[Request] = []
        self.commands: list[list[bytes]] = []  # the commands of `requests`
        self.received = 0  # how many of them have got their replies in pages
        self.copies: dict[int, int] = {}  # the receiving node of each open copy, by request id
        self.newest_id = 0  # the request id of the newest copy
        self.awaits_reply = False  # the newest copy may still get a reply; if not, another copy is sent
        self.last_attempt: tuple[int, int] | None = None  # the term and the leader of the last attempt
        self.retry_at = 0.0  # the earliest time for another attempt with the same leader

    def begin(self, requests: list[Request]) -> None:
        """Begin a Forward with these requests and the next sequence number."""
        self.number += 1
        self.requests = requests
        self.commands = [command for request in requests for command in request.commands]
        self.received = 0
        self.awaits_reply = False
        self.last_attempt = None

    def may_have_run(self) -> bool:
        """Return whether a copy is open, or a page has arrived."""
        return bool(self.copies) or self.received > 0


class Forwarding:
    """Forwards requests to the leader, and retries them after a failover.

    It is owned by the worker, the thread that runs the Raft loop.

    `origin` is a part of the sessions' names, and has at most 100 characters. It must differ from the
    `origin` of every other process, including earlier runs of this node. Otherwise a new Forward could be
    mistaken for a retry of that process's Forward. The Forwards' request ids count up from
    `first_request_id`."""

    def __init__(
        self,
        state: CoreState,
        application: Application,
        requests: Requests,
        proposals: Proposals,
        network: Network,
        first_request_id: int,
        origin: str,
    ) -> None:
        self._state = state
        self._application = application
        self._requests = requests
        self._proposals = proposals  # receives this node's own Forwards while it is the leader
        self._network = network
        self._ids = itertools.count(first_request_id)
        # The control requests and the relayed copies, by request id: the leader and the request.
        self._controls: dict[int, tuple[int, Request]] = {}
        self._origin = origin
        self._names_used = 0
        self.queue: deque[Request] = deque()  # the requests for the next flush()
        # The requests of a refused Forward. Each is retried alone, because one may have caused the refusal.
        self.alone: deque[Request] = deque()
        self.busy: dict[_Session, None] = {}  # the sessions in flight, in the order of their first copies
        self._free = [_Session(self._new_name()) for _ in range(SESSIONS)]
        self._copies: dict[int, _Session] = {}  # every open copy, by request id
        if len(self._free[0].name) > MAX_NAME_BYTES - 10:  # leave room for the counter in later names
            raise ValueError(f"a session cannot be named after {origin!r}")

    # --- sending --------------------------------------------------------------------------------------

    def send_control(self, leader: int, request: Request) -> None:
        """Send a control request to the leader. Hold the request if it cannot be sent."""
        request_id = next(self._ids)
        message = Forward(request_id, request.protocol, request.commands)
        if self._network.send(leader, message):
            request.may_have_run = True
            self._controls[request_id] = (leader, request)
        else:
            self._requests.hold(request)

    def relay(self, leader: int, request: OnceRequest) -> None:
        """Send a client's copy to the leader. The client gets the leader's reply or refusal unchanged."""
        request_id = next(self._ids)
        if self._network.send(leader, replace(request.message, request_id=request_id)):
            request.may_have_run = True
            self._controls[request_id] = (leader, request)
        else:
            request.fail(NOT_TAKEN)

    def has_work(self) -> bool:
        """Return whether a request is queued or in flight."""
        return bool(self.queue) or bool(self.alone) or bool(self.busy)

    def can_send_more(self) -> bool:
        """Return whether a queued request can be sent at once."""
        return (bool(self.queue) or bool(self.alone)) and bool(self._free) and self._has_leader()

    def flush(self, now: float) -> None:
        """Retry the Forwards whose last attempt failed. Then send queued requests while sessions are free."""
        if not self._has_leader():
            return

        leadership = (self._state.term, self._state.leader_id)
        for session in list(self.busy):
            if session.awaits_reply:
                continue
            if session.last_attempt != leadership or now >= session.retry_at:
                self._send_copy(session, now)

        while self.can_send_more():
            # Take the session that was freed last. Under a light load the other sessions then stay unused and
            # expire, which keeps the replicated table of sessions small.
            session = self._free.pop()
            session.begin(self._next_requests())
            self.busy[session] = None
            self._send_copy(session, now)

    def next_deadline(self) -> float:
        """Return the monotonic time at which flush() has work, or NEVER if only a message can cause work."""
        if not self.has_work() or not self._has_leader():
            return NEVER
        if self.can_send_more():
            return 0.0
        return min([session.retry_at for session in self.busy if not session.awaits_reply], default=NEVER)

    def _has_leader(self) -> bool:
        """Return whether this node knows a leader that accepts commands."""
        state = self._state
        if state.leader_id == state.node_id:
            return state.transfer_target is None
        return state.leader_id is not None

    def _next_requests(self) -> list[Request]:
        """Remove and return the requests that share the next Forward."""
        if self.alone:
            return [self.alone.popleft()]

        queue = self.queue
        first = queue.popleft()
        requests = [first]
        weight = first.weight()
        size = 0
        while queue:
            request = queue.popleft()
            size += size_of(requests[-1].commands)
            # `size` covers the requests already taken. `weight` counts their commands and the next one's.
            weight += request.weight()
            if request.protocol != first.protocol or size >= MAX_JOINED_BYTES or weight > MAX_ENTRY_COMMANDS:
                queue.appendleft(request)
                break
            requests.append(request)
        return requests

    def _send_copy(self, session: _Session, now: float) -> None:
        """Send a copy to the leader. If that fails and no earlier copy may have run, hold the requests."""
        leader = self._state.leader_id
        assert leader is not None  # flush() has checked
        request_id = next(self._ids)
        protocol = session.requests[0].protocol
        received = session.received if self._application.pages_replies else None
        message = Forward(request_id, protocol, session.commands, session.name, session.number, received)
        session.last_attempt = (self._state.term, leader)
        session.retry_at = now + RETRY_MS

        leads = leader == self._state.node_id
        if not leads and not self._network.send(leader, message):
            if not session.may_have_run():
                self._hold_all(self._release(session))
            return

        session.newest_id = request_id
        session.awaits_reply = True
        session.copies[request_id] = leader
        self._copies[request_id] = session
        for request in session.requests:
            request.may_have_run = request.writes  # a forwarded read changes nothing, so it is safe to retry
        if leads:
            self._propose_copy(message)

    def _propose_copy(self, message: Forward) -> None:
        """Accept this node's own Forward, because the node is the leader."""
        send_reply = partial(self.on_reply, self._state.node_id)
        request = request_in(message, self._application, send_reply)
        if request is not None and may_accept(message, request, self._requests.versions.required()):
            # OnceRequest logs the commands with their session and number, so that they run only once.
            self._proposals.gathered.append(OnceRequest(message, request, send_reply))
        else:
            send_reply(ForwardReply(message.request_id, [], str(UNKNOWN_COMMAND)))

    # --- replies --------------------------------------------------------------------------------------

    def on_reply(self, sender: int, reply: ForwardReply) -> None:
        """Handle the leader's reply to a copy. Ignore the reply if its requests have been given up."""
        session = self._copies.get(reply.request_id)
        if session is None:
            self._on_control_reply(sender, reply)
        elif session.copies[reply.request_id] != sender:  # the copy was sent to another node
            return
        elif reply.error is not None:
            self._on_refusal(session, reply.request_id, decode_error(reply.error))
        elif len(reply.replies) != len(session.commands):
            self._on_page(session, reply.replies)
        else:
            first = 0
            for request in self._release(session):
                request.end(reply.replies[first : first + request.count])
                first += request.count

    def _on_page(self, session: _Session, replies: list[bytes]) -> None:
        """End the requests whose replies have arrived. The next flush() fetches the next page."""
        missing = len(session.commands) - session.received
        if not self._application.pages_replies or not 0 < len(replies) <= missing:
            self._give_up(session)  # a malformed reply, so the result is unknown
            return

        for reply in replies:
            session.requests[session.received].end([reply])
            session.received += 1
        if all(request.done for request in session.requests):
            self._release(session)
        else:
            self._forget_copies(session)  # their pages would begin at an earlier position
            session.awaits_reply = False
            session.retry_at = 0.0

    def _on_control_reply(self, sender: int, reply: ForwardReply) -> None:
        leader, request = self._controls.get(reply.request_id, (None, None))
        if request is None or leader != sender:
            return

        del self._controls[reply.request_id]
        if isinstance(request, OnceRequest):
            request.pass_on(reply.replies, reply.error)
        elif reply.error is None and len(reply.replies) == 1:
            request.end(reply.replies)
        elif reply.error is None:
            request.give_up(NOT_TAKEN)
        elif isinstance(error := decode_error(reply.error), Unavailable):
            request.may_have_run = False
            self._requests.hold(request)  # a new leader may still come in time
        else:
            request.fail(error)

    def finish_leadership_transfers(self) -> None:
        """Reply OK to each forwarded leadership transfer whose leader has been replaced.

        The old leader's own reply may never arrive."""
        for request_id, (leader, request) in list(self._controls.items()):
            if self._state.leader_id not in (None, leader) and request.target is Target.TRANSFER:
                del self._controls[request_id]
                request.reply([OK])

    def _on_refusal(self, session: _Session, request_id: int, error: Error) -> None:
        """Handle an error reply to a copy. If no other copy may have run, the commands have not run."""
        if request_id == session.newest_id:
            session.awaits_reply = False
        if isinstance(error, Indeterminate):
            return

        del session.copies[request_id]
        del self._copies[request_id]
        has_expired = isinstance(error, SessionRefused)  # the replicated table has refused this session
        if session.may_have_run():
            # If the session has expired, its stored replies are gone, so no retry can return them.
            if has_expired:
                self._give_up(session)
                self._rename(session)
            return

        requests = [request for request in self._release(session) if not request.done]
        for request in requests:
            request.may_have_run = False
        if has_expired:
            self._rename(session)
            self.queue.extendleft(reversed(requests))
        elif isinstance(error, Unavailable) and error != NO_SPACE:
            # Wait for a new leader. NO_SPACE has the same class, but a full disk is reported at once.
            self._hold_all(requests)
        elif len(requests) > 1 and not isinstance(error, Busy):
            # Any one of the requests may have caused the refusal, so each is retried alone. BUSY is the
            # exception, because it applies to all of them alike.
            self.alone.extend(requests)
        elif error == UNKNOWN_COMMAND and requests:
            # The cluster may soon switch to a version of the state machine that has this command.
            self._requests.hold_for_rules(requests[0])
        else:
            for request in requests:
                request.fail(error)

    # --- failures -------------------------------------------------------------------------------------

    def leader_lost(self, leader: int) -> None:
        """Prepare to send a lost leader's Forwards to the next leader.

        If this node has been removed from the cluster, its requests fail at once, because no leader would
        reply to them."""
        is_removed = not self._requests.is_member()
        for request_id, (receiver, request) in list(self._controls.items()):
            # A leadership transfer keeps waiting, because losing the leader is its purpose. It gets its reply
            # in finish_leadership_transfers().
            if receiver == leader and (is_removed or request.target is not Target.TRANSFER):
                del self._controls[request_id]
                request.give_up(NOT_TAKEN)

        for session in list(self.busy):
            if session.copies.get(session.newest_id) == leader:
                session.awaits_reply = False
            if is_removed and not session.awaits_reply:
                self._give_up(session)

        waiting = [*self.alone, *self.queue]
        self.alone.clear()
        self.queue.clear()
        self._hold_all(waiting)

    def forget_given_up(self) -> None:
        """Drop the requests that have been given up, and free the sessions in which no request waits."""
        for request_id, (_, request) in list(self._controls.items()):
            if request.done:
                del self._controls[request_id]
        self.queue = deque([request for request in self.queue if not request.done])
        self.alone = deque([request for request in self.alone if not request.done])
        for session in list(self.busy):
            if all(request.done for request in session.requests):
                self._release(session)

    def _give_up(self, session: _Session) -> None:
        """Fail the session's requests: with INDETERMINATE if they may have run, otherwise with NOT_TAKEN."""
        for request in self._release(session):
            request.give_up(NOT_TAKEN)

    def _release(self, session: _Session) -> list[Request]:
        """Free the session, and return its requests. Replies to its copies are ignored from now on."""
        del self.busy[session]
        self._forget_copies(session)

        requests = session.requests
        session.requests = []
        session.commands = []
        self._free.append(session)
        return requests

    def _forget_copies(self, session: _Session) -> None:
        for request_id in session.copies:
            del self._copies[request_id]
        session.copies.clear()

    def _hold_all(self, requests: list[Request]) -> None:
        for request in requests:
            self._requests.hold(request)

    def _rename(self, session: _Session) -> None:
        """Continue under a new name, because the old one has expired in the replicated table."""
        session.name = self._new_name()
        session.number = 0

    def _new_name(self) -> bytes:
        self._names_used += 1
        return f"~{self._origin}.{self._names_used}".encode()
