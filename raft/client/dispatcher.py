"""Sends a client's calls to the leader, and sends them again after a failover. This module does no I/O.

The commands of propose() travel in *batches*. One batch is in flight at a time, and the commands that arrive
meanwhile form the next one. A batch has a session and a sequence number, by which the cluster recognizes it.
Each transmission is a *copy*, and any number of copies run only once. The batch's commands have certainly not
run only if every copy was refused. If a reply has only a *page* of the results, another copy fetches the next
page. raft/worker/forwarding.py does the same for a Raft follower.

The *route* is the node that gets the calls. That is the leader, unless it is unreachable or *silent*: it owes
a reply, and has sent nothing for SILENT_MS. A Raft follower that is in contact with the leader then takes its
place. A node stays silent until it sends a reply that it owes. Its other messages do not count, because a
connection may work in only one direction.

A query or a watch changes nothing, so it is simply sent to each new route. A change of the members has no
session, so it is sent again only after a refusal. It therefore waits until the route shows that it is alive.

raft/calls/client_messages.py describes the messages. Times are monotonic ms.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from ..application.failures import (
    INDETERMINATE,
    NO_SPACE,
    Busy,
    Indeterminate,
    SessionRefused,
    Unavailable,
    decode_error,
)
from ..application.replies import Error
from ..application.request import NEVER, Target
from ..calls.calls import HOW_TO_UPGRADE, Call
from ..calls.client_messages import (
    MAX_TIMEOUT_MS,
    REPORT,
    Ask,
    ClientMessage,
    Lease,
    Refusal,
    Reply,
    ServerMessage,
    View,
    Write,
)
from ..calls.requests import TYPED_PROTOCOL, WATCH, CommandWeight
from ..core.configuration import Server
from ..core.invariants import ProtocolViolation
from ..peers.frames import DECODE_ERRORS
from ..values.replies import encode_reply
from ..worker.forwarding import MAX_JOINED_BYTES
from ..worker.housekeeping import HOUSEKEEPING_MS
from ..worker.requests import LAST_RETRY_MS, RETRY_MS
from ..worker.writes import MAX_ENTRY_COMMANDS

SILENT_MS = 1000.0
IDLE_PROBE_MS: Final = 2000.0  # between two probes of a route on which only watches wait
ALIVE_MS: Final = 100.0  # a node that has replied this recently gets a change of the members at once

_NO_VIEW: Final = View(0, ())
_INVALID_REPLY: Final = Unavailable("CLUSTERDOWN the reply is invalid: run one release on nodes and clients")


class _Node:
    """What the client knows through its current connection to one node."""

    def __init__(self, node_id: int) -> None:
        self.node_id = node_id
        self.view = _NO_VIEW
        self.session = b""  # lent by this node
        self.number = 0  # the session's latest sequence number
        self.asked: dict[int, Call] = {}  # the calls of the Asks without a reply, by request id
        self.asked_calls: set[Call] = set()  # the same calls
        self.owed: set[int] = set()  # the request ids without a reply, except those of waiting watches
        self.owes_since_ms = 0.0  # since when `owed` is not empty
        self.heard_ms = 0.0  # when its latest bytes have arrived
        self.replied_ms = 0.0  # when it has last replied to the handshake, or to a request in `owed`
        self.is_silent = False
        self.probe_id = 0  # the request id of the latest probe

    def term(self) -> int:
        """Return the term of the leader that this node is or follows, or 0 if it cannot serve calls."""
        return self.view.leads_term or self.view.follows_term

    def owe(self, request_id: int, now: float) -> None:
        """Expect a prompt reply to this request."""
        if not self.owed:
            self.owes_since_ms = now
        self.owed.add(request_id)

    def silent_from_ms(self) -> float:
        """Return when the node becomes silent, unless something arrives."""
        if self.is_silent or not self.owed:
            return NEVER
        return max(self.owes_since_ms, self.heard_ms) + SILENT_MS


class _Batch:
    """The commands in flight."""

    def __init__(self, calls: list[Call], session: bytes, number: int) -> None:
        self.calls = calls
        self.session = session
        self.number = number
        self.awaited: dict[int, int] = {}  # the request id of each copy without a reply, by node id
        self.may_have_run = False  # because of a copy that is not awaited any more
        self.received = 0  # how many of the calls have got their replies


class Dispatcher:
    """The pending calls of one client. One thread owns it, and calls advance() after all other methods.

    send(node_id, message) queues a message on that node's connection."""

    def __init__(self, send: Callable[[int, ClientMessage], None], command_weight: CommandWeight) -> None:
        self.problems: dict[int, str] = {}  # why a node is not connected, by its id; any thread may add one
        self._send = send
        self._command_weight = command_weight
        self._nodes: dict[int, _Node] = {}  # those that are connected
        self._route: _Node | None = None
        self._cluster_id = ""  # of its first leader; another cluster could have older values
        self._open: dict[Call, Error | None] = {}  # all calls that have not ended, with their last refusals
        self._commands: deque[Call] = deque()  # for the next batch
        self._asks: deque[Call] = deque()  # the other calls that are due to be sent
        self._held: list[Call] = []  # the refused calls, until `_retry_ms`
        self._batch: _Batch | None = None
        self._last_request_id = 0
        self._retry_ms = 0.0
        self._batch_retry_ms = 0.0  # no copy is sent before this time
        self._expires_ms = NEVER  # no open call has an earlier deadline

    def has_leader(self) -> bool:
        """Return whether the calls go directly to a leader."""
        return self._route is not None and self._route.view.leads_term != 0

    def members(self) -> list[Server]:
        """Return the members according to the leader, or without a leader, according to any node."""
        route = self._route
        nodes = [route] if route is not None and self.has_leader() else list(self._nodes.values())
        return [server for node in nodes for server in node.view.members]

    # --- events ---------------------------------------------------------------------------------------

    def submit(self, call: Call) -> None:
        """Accept a call, which then ends by its deadline."""
        self._open[call] = None
        self._expires_ms = min(self._expires_ms, call.own_deadline)
        self._queue_of(call).append(call)

    def connected(self, node_id: int) -> None:
        """Note a new connection. There must be no other connection to that node."""
        self._nodes[node_id] = _Node(node_id)
        self.problems.pop(node_id, None)

    def disconnected(self, node_id: int) -> None:
        """Note the end of a connection, whose messages may or may not have arrived."""
        node = self._nodes.pop(node_id)
        batch = self._batch
        if batch is not None and node_id in batch.awaited:
            del batch.awaited[node_id]
            batch.may_have_run = True
        for call in node.asked.values():
            if call.writes:
                self._give_up(call)  # with INDETERMINATE
        self._choose_route()

    def heard(self, node_id: int, now: float) -> None:
        """Note that bytes have arrived from a node. On a slow link, one message may take long."""
        self._nodes[node_id].heard_ms = now

    def receive(self, node_id: int, message: ServerMessage, now: float) -> None:
        """Handle a node's message. Raise ProtocolViolation if no correct node sends it."""
        node = self._nodes[node_id]
        node.heard_ms = now
        if isinstance(message, Lease):
            if not 0 <= message.number < 2**63:
                raise ProtocolViolation(f"a session that begins at the number {message.number}")
            node.session = message.session
            node.number = message.number
            node.replied_ms = now
        elif isinstance(message, View):
            self._on_view(node, message)
        else:
            self._on_reply(node, message, now)

    def advance(self, now: float) -> float:
        """End the late calls, and send what is due. Return when to call this again, if nothing arrives."""
        if now >= self._expires_ms:
            self._expire(now)
        if self._held and now >= self._retry_ms:
            held = self._held
            self._held = []
            for call in reversed(held):
                self._queue_of(call).appendleft(call)

        while self._route is not None and now >= self._route.silent_from_ms():
            self._route.is_silent = True
            self._choose_route()

        due_ms = self._expires_ms
        route = self._route
        if route is not None:
            while self._asks:
                self._send_ask(route, self._asks.popleft(), now)
            if now >= self._batch_retry_ms:
                self._send_batch(route, now)
            else:
                due_ms = min(due_ms, self._batch_retry_ms)
            due_ms = min(due_ms, self._watch_for_silence(route, now))
        return min(due_ms, self._retry_ms) if self._held else due_ms

    def give_up_all(self, refusal: Error) -> None:
        """End all calls, with INDETERMINATE if they may have run."""
        for call in list(self._open):
            del self._open[call]
            call.give_up(refusal)

    # --- sending --------------------------------------------------------------------------------------

    def _queue_of(self, call: Call) -> deque[Call]:
        return self._commands if call.writes and call.target is Target.MACHINE else self._asks

    def _on_view(self, node: _Node, view: View) -> None:
        node.view = view
        if node.term() and not self._cluster_id:
            self._cluster_id = view.cluster_id
        if self._cluster_id and view.cluster_id not in ("", self._cluster_id):
            node.view = _NO_VIEW
            self.problems[node.node_id] = (
                f"node {node.node_id} belongs to another cluster than the one that this client has used, as "
                "after a restore: restart the program, or create a new client"
            )
        self._choose_route()

    def _choose_route(self) -> None:
        """Choose the best of the nodes that can serve calls. A new route gets all open reads."""
        route = max([node for node in self._nodes.values() if node.term()], key=self._rank, default=None)
        if route is self._route:
            return

        self._route = route
        self._batch_retry_ms = 0.0
        controls = [call for call in self._asks if call.writes]
        self._asks = deque(controls + [call for call in self._open if not call.writes])

    def _rank(self, node: _Node) -> tuple[bool, int, bool, bool]:
        return not node.is_silent, node.term(), node.view.leads_term != 0, node is self._route

    def _send_ask(self, route: _Node, call: Call, now: float) -> None:
        if call.done or call in route.asked_calls:
            return
        if call.writes and now - route.replied_ms > ALIVE_MS:
            self._probe(route, now)
            self._hold(call, now)
            return

        self._last_request_id += 1
        route.asked[self._last_request_id] = call
        route.asked_calls.add(call)
        command = call.commands[0]
        if command[0] != WATCH or not command[2]:  # a watch with a fingerprint waits for a change
            route.owe(self._last_request_id, now)
        call.may_have_run = call.writes
        self._send(route.node_id, Ask(self._last_request_id, command, _timeout_ms([call], now)))

    def _watch_for_silence(self, route: _Node, now: float) -> float:
        """Return when to look at the route again. Probe a leader before it would become silent.

        A leader that is only slow thus keeps its calls, whose copies would add to the cluster's load."""
        if route.asked and not route.owed:  # a watch would not notice that its connection is dead
            if now < route.heard_ms + IDLE_PROBE_MS:
                return route.heard_ms + IDLE_PROBE_MS
            self._probe(route, now)

        silent_ms = route.silent_from_ms()
        if not route.view.leads_term:
            return silent_ms

        probe_ms = silent_ms - SILENT_MS / 2
        if now < probe_ms:
            return probe_ms
        self._probe(route, now)
        return silent_ms

    def _probe(self, route: _Node, now: float) -> None:
        """Test the connection. A node replies to REPORT at once, even without a majority."""
        if route.probe_id not in route.owed:
            self._last_request_id += 1
            route.probe_id = self._last_request_id
            route.owe(route.probe_id, now)
            self._send(route.node_id, Ask(route.probe_id, [REPORT], 0))

    def _send_batch(self, route: _Node, now: float) -> None:
        """Send the route a copy of the batch in flight, unless it has one, or else the next batch."""
        batch = self._batch
        if batch is None:
            calls = self._take_commands()
            if not calls:
                return
            route.number += 1
            batch = _Batch(calls, route.session, route.number)
            self._batch = batch
        if route.node_id in batch.awaited:
            return

        self._last_request_id += 1
        batch.awaited[route.node_id] = self._last_request_id
        route.owe(self._last_request_id, now)
        for call in batch.calls:
            call.may_have_run = True
        commands = [call.commands[0][1] for call in batch.calls]
        is_typed = batch.calls[0].protocol == TYPED_PROTOCOL
        timeout_ms = _timeout_ms(batch.calls, now)
        write = Write(
            self._last_request_id, batch.session, batch.number, commands, timeout_ms, is_typed, batch.received
        )
        self._send(route.node_id, write)

    def _take_commands(self) -> list[Call]:
        """Remove and return as many commands as fit into one log entry."""
        most = max(1, MAX_ENTRY_COMMANDS // self._command_weight.value)
        calls: list[Call] = []
        size = 0
        while self._commands and len(calls) < most and size < MAX_JOINED_BYTES:
            call = self._commands.popleft()
            if not call.done:
                calls.append(call)
                size += len(call.commands[0][1])
        return calls

    # --- replies --------------------------------------------------------------------------------------

    def _on_reply(self, node: _Node, message: Reply | Refusal, now: float) -> None:
        if message.request_id in node.owed:
            node.owed.remove(message.request_id)
            node.replied_ms = now
            if node.is_silent:
                node.is_silent = False
                self._choose_route()

        batch = self._batch
        if batch is not None and batch.awaited.get(node.node_id) == message.request_id:
            if isinstance(message, Reply):
                self._on_batch_reply(batch, message)
            else:
                del batch.awaited[node.node_id]
                self._on_batch_refusal(batch, message, now)
        elif message.request_id in node.asked:
            self._on_ask_reply(node, message, now)
        elif isinstance(message, Refusal) and message.request_id == 0:
            self.problems[node.node_id] = f"node {node.node_id}: {message.error.partition(' ')[2]}"

    def _on_batch_reply(self, batch: _Batch, reply: Reply) -> None:
        """End the calls whose replies have arrived. If that is only a page, advance() fetches the next."""
        replies = reply.replies
        if len(replies) == len(batch.calls) and batch.received:  # release 0.14.0 knows no pages
            replies = replies[batch.received :]
        if not 0 < len(replies) <= len(batch.calls) - batch.received:
            raise ProtocolViolation(f"{len(reply.replies)} replies to {len(batch.calls)} commands")

        self._command_weight.value = max(1, reply.command_weight)
        for encoded in replies:
            self._end(batch.calls[batch.received], encoded)
            batch.received += 1
        if batch.received == len(batch.calls):
            self._batch = None
        else:
            batch.may_have_run = True
            batch.awaited.clear()  # the other copies' pages would begin at an earlier position

    def _end(self, call: Call, reply: bytes) -> None:
        """End the call with its reply, or with an error if the reply cannot be decoded."""
        self._open.pop(call, None)
        try:
            call.end([reply])
        except (*DECODE_ERRORS, LookupError, TypeError, ValueError):
            call.deliver(encode_reply(INDETERMINATE if call.writes else _INVALID_REPLY))

    def _on_batch_refusal(self, batch: _Batch, refusal: Refusal, now: float) -> None:
        error = decode_error(refusal.error)
        has_lost_session = isinstance(error, SessionRefused)
        if isinstance(error, Indeterminate):
            batch.may_have_run = True
        if batch.may_have_run or batch.awaited:
            self._batch_retry_ms = now + RETRY_MS
            if has_lost_session:  # the stored replies are gone, so no retry can tell whether a copy has run
                self._batch = None
                for call in batch.calls:
                    self._give_up(call)
            return

        # Every copy was refused, so the commands may join another batch.
        self._batch = None
        if not has_lost_session and not refusal.problems:  # a new Lease has come with a refused session
            self._batch_retry_ms = now + RETRY_MS
        others: list[Call] = []
        for position, call in enumerate(batch.calls):
            call.may_have_run = False
            if position in refusal.problems:
                self._hold_unknown(call, refusal.problems[position], now)
            elif has_lost_session or refusal.problems or self._may_retry(call, error):
                others.append(call)
        self._commands.extendleft(reversed(others))

    def _on_ask_reply(self, node: _Node, message: Reply | Refusal, now: float) -> None:
        if isinstance(message, Reply) and len(message.replies) != 1:
            raise ProtocolViolation(f"{len(message.replies)} replies to one command")
        call = node.asked.pop(message.request_id)
        node.asked_calls.discard(call)
        if isinstance(message, Reply):
            self._end(call, message.replies[0])
            return

        error = decode_error(message.error)
        call.may_have_run = isinstance(error, Indeterminate)
        if message.problems:
            self._hold_unknown(call, message.problems.get(0, ""), now)
        elif self._may_retry(call, error):
            self._hold(call, now)

    def _may_retry(self, call: Call, error: Error) -> bool:
        """Return whether the refused call should be sent again. If not, end it."""
        if call.done:
            return False
        self._open[call] = error
        if isinstance(error, (Unavailable, Busy)) and error != NO_SPACE:
            return True
        self._give_up(call)
        return False

    def _hold_unknown(self, call: Call, problem: str, now: float) -> None:
        """Retry a call that the leader cannot accept, because an upgrade may be about to finish."""
        if call.done:
            return
        self._open[call] = Unavailable(f"CLUSTERDOWN {problem}. {HOW_TO_UPGRADE}")
        if now < call.own_deadline - LAST_RETRY_MS:
            self._hold(call, now)
        else:
            self._give_up(call)

    def _hold(self, call: Call, now: float) -> None:
        if not self._held:
            self._retry_ms = now + RETRY_MS
        self._held.append(call)

    # --- giving up ------------------------------------------------------------------------------------

    def _expire(self, now: float) -> None:
        """End the calls whose deadline has passed, and forget them."""
        expires_ms = NEVER
        for call in list(self._open):
            if call.own_deadline <= now:
                self._give_up(call)
            else:
                expires_ms = min(expires_ms, call.own_deadline)
        self._expires_ms = max(expires_ms, now + HOUSEKEEPING_MS)

        self._commands = deque([call for call in self._commands if not call.done])
        self._asks = deque([call for call in self._asks if not call.done])
        if self._batch is not None and all(call.done for call in self._batch.calls):
            self._batch = None  # a late copy runs before the next batch of its session, or never

    def _give_up(self, call: Call) -> None:
        if call in self._open:
            refusal = self._open.pop(call)
            call.give_up(refusal if refusal is not None and self._route is not None else self._why_no_reply())

    def _why_no_reply(self) -> Error:
        route = self._route
        if route is not None and self.has_leader():
            return Unavailable(f"CLUSTERDOWN node {route.node_id}, the leader, did not reply in time")

        states = dict(self.problems)
        for node_id, node in self._nodes.items():
            state = "does not reply" if node.is_silent else "is running, but does not lead"
            states.setdefault(node_id, f"node {node_id} {state}")
        details = "; ".join([states[node_id] for node_id in sorted(states)]) or "no node has replied"
        if route is not None:
            return Unavailable(
                f"CLUSTERDOWN neither the leader nor its Raft follower, node {route.node_id}, replied in "
                f"time: {details}"
            )
        return Unavailable(
            f"CLUSTERDOWN no leader was found in time, which needs a majority of the nodes: {details}"
        )


def _timeout_ms(calls: list[Call], now: float) -> int:
    """Return the time until the calls' last deadline, rounded up."""
    remaining_ms = max([call.own_deadline for call in calls]) - now
    return int(min(max(remaining_ms, 0.0) + 1, MAX_TIMEOUT_MS))
