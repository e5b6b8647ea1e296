"""A node that does not lead passes its clients' commands on to the leader, whose answers come back already
encoded. A node that does not lead either refuses them: nothing is passed on twice.

A command may be sent again, to the next leader too, and runs once: it travels under the name and number of a
session of this node (raft/sessions.py). There are SESSIONS of them, each with one Forward under
way; what arrives meanwhile goes together in the next one. So when the leader is lost, the same Forward goes
to the next one, which may be this node, and the clients hear what became of their commands, if it is in time.

A copy of a Forward is open until it is answered. A refusal closes it: it certainly carried out nothing.
INDETERMINATE, a broken connection and silence leave it open. While one is open, its commands may have run.

RAFT commands for the leader itself (raft/worker/admin.py) travel alone, and once.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Callable
from functools import partial

from super_node.clients.request import BUSY, NEVER, Request, weight_of
from super_node.commands import (
    INTERNAL,
    LEADER,
    OK,
    PLAIN,
    READ,
    WRITE,
    Command,
    Error,
    Reach,
    Reply,
    Words,
    lookup,
)
from super_node.machine.logins import FROM_PAGES
from super_node.machine.machine import Machine
from super_node.machine.transactions import decode_transaction
from super_node.raft.batch import BatchFormatError, encode_commands
from super_node.raft.core.state import CoreState
from super_node.raft.peers.messages import Forward, ForwardReply
from super_node.raft.sessions import MAX_NAME_BYTES, is_node_session
from super_node.raft.worker.admin import transfer, worker_command
from super_node.raft.worker.interfaces import Network
from super_node.raft.worker.requests import NO_SPACE, NOT_TAKEN, RETRY_MS, UNKNOWN_COMMAND, Requests
from super_node.raft.worker.writes import MAX_ENTRY_COMMANDS, WORD_BYTES, Proposals
from super_node.runtime.rules import NEWEST

SESSIONS = 8
MAX_JOINED_BYTES = 256 * 1024  # of a Forward; the request that passes it is its last
MAX_COMMANDS = 4096  # that a leader takes in one Forward: nodes of older releases join so many
MAX_FORWARD_BYTES = 14 << 20  # as it stands in an entry, which must fit into a frame with others before it
MAX_REPLY_BYTES = 8 << 20  # of one Forward; a frame carries twice as much
TOO_LARGE = b"-ERR the command was executed, but its answer is too large to pass on: ask the leader\r\n"
_LARGEST_NUMBER = 2**63 - 1


class _Session:
    """requests: whose commands are under way. copies: the open ones, by request id the node that has it.

    newest: request id of the newest copy; asked: whether its answer may still come, else it is sent again.
    tried: the term and leader of the last attempt, which was at retry_at - RETRY_MS.
    """

    __slots__ = ("asked", "commands", "copies", "name", "newest", "number", "requests", "retry_at", "tried")

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.number = 0
        self.requests: list[Request] = []
        self.commands: list[list[bytes]] = []
        self.copies: dict[int, int] = {}
        self.newest = 0
        self.asked = False
        self.tried: tuple[int, int] | None = None
        self.retry_at = 0.0

    def begin(self, requests: list[Request]) -> None:
        """Take these requests under the next number."""
        self.number += 1
        self.requests = requests
        self.commands = [args for request in requests for args in request.commands]
        self.asked, self.tried = False, None


class Forwarding:
    """Owned by the worker, of the node that the clients talk to.

    proposals: take what waits here once this node leads. origin names this process among all that ever were,
    at most 100 characters. queue: clients' requests for the next flush(). busy: the sessions under way, in
    the order of their first copies.
    """

    def __init__(
        self,
        state: CoreState,
        machine: Machine,
        requests: Requests,
        proposals: Proposals,
        network: Network,
        first_request_id: int,
        origin: str,
    ) -> None:
        self._state = state
        self._machine = machine
        self._requests = requests
        self._proposals = proposals
        self._network = network
        self._ids = itertools.count(first_request_id)
        self._controls: dict[int, tuple[int, Request]] = {}  # by request id, with the leader that has it
        self._origin = origin
        self._names = 0
        self.queue: deque[Request] = deque()
        self.alone: deque[Request] = deque()  # one of them may be why a Forward was refused: they share none
        self._free = [_Session(self._new_name()) for _ in range(SESSIONS)]
        self.busy: dict[_Session, None] = {}
        self._copies: dict[int, _Session] = {}  # every open copy
        if len(self._free[0].name) > MAX_NAME_BYTES - 10:
            raise ValueError(f"a session cannot be named after {origin!r}")

    def send_control(self, leader: int, request: Request) -> None:
        """Send a command for the leader itself."""
        request_id = next(self._ids)
        message = Forward(request_id, request.protocol, request.commands)
        if self._network.send(leader, message):
            request.may_have_run = True
            self._controls[request_id] = (leader, request)
        else:
            self._requests.hold(request)

    def flush(self, now: float) -> None:
        """Send what waits, as far as there are free sessions, and again what lost its leader. Once a turn."""
        if not self._led():
            return
        under = (self._state.term, self._state.leader_id)
        for session in list(self.busy):
            if not session.asked and (session.tried != under or now >= session.retry_at):
                self._offer(session, now)
        while self._free and (self.queue or self.alone):
            # The session used last: the others may expire, and the replicated table stays small.
            session = self._free.pop()
            session.begin(self._next_requests())
            self.busy[session] = None
            self._offer(session, now)

    def _led(self) -> bool:
        """Whether there is a leader that takes commands, as far as this node knows."""
        state = self._state
        if state.leader_id == state.node_id:
            return state.transfer_target is None
        return state.leader_id is not None

    def _next_requests(self) -> list[Request]:
        """Those that go together in the next Forward."""
        if self.alone:
            return [self.alone.popleft()]
        queue = self.queue
        first = queue.popleft()
        taken = [first]
        weight = first.weight()
        size = 0
        while queue and queue[0].protocol == first.protocol:
            size += sum([len(word) for args in taken[-1].commands for word in args])
            weight += queue[0].weight()
            if size >= MAX_JOINED_BYTES or weight > MAX_ENTRY_COMMANDS:
                break
            taken.append(queue.popleft())
        return taken

    def _offer(self, session: _Session, now: float) -> None:
        """Give the leader a copy; if none was ever given, and this one cannot be, the clients wait."""
        leader = self._state.leader_id
        assert leader is not None  # flush() has looked
        request_id = next(self._ids)
        protocol = session.requests[0].protocol
        message = Forward(request_id, protocol, session.commands, session.name, session.number)
        session.tried, session.retry_at = (self._state.term, leader), now + RETRY_MS
        here = leader == self._state.node_id
        if not here and not self._network.send(leader, message):
            if not session.copies:
                self._hold_all(self._release(session))
            return
        session.newest, session.asked = request_id, True
        session.copies[request_id] = leader
        self._copies[request_id] = session
        for each in session.requests:
            each.may_have_run = each.writes
        if not here:
            return
        if acceptable(message, self._machine.rules):
            self._proposals.gathered.append(ForwardedRequest(message, partial(self.on_reply, leader)))
        else:  # this node passed it on before it led
            self.on_reply(leader, ForwardReply(request_id, [], str(UNKNOWN_COMMAND)))

    # --- answers --------------------------------------------------------------------------------------

    def on_reply(self, sender: int, reply: ForwardReply) -> None:
        """What became of a copy. Late ones, whose clients have been told that nobody knows, find nobody."""
        session = self._copies.get(reply.request_id)
        if session is None:
            self._on_control_reply(sender, reply)
        elif session.copies[reply.request_id] != sender:
            return
        elif reply.error is not None:
            self._refused(session, reply.request_id, reply.error)
        elif len(reply.replies) != len(session.commands):
            self._give_up(session)
        else:
            at = 0
            for request in self._release(session):
                request.end(reply.replies[at : at + request.count])
                at += request.count

    def _on_control_reply(self, sender: int, reply: ForwardReply) -> None:
        leader, request = self._controls.get(reply.request_id, (None, None))
        if request is None or leader != sender:
            return
        del self._controls[reply.request_id]
        if reply.error is None and len(reply.replies) == 1:
            request.end(reply.replies)
        elif reply.error is None:
            request.give_up(NOT_TAKEN)
        elif reply.error.startswith("CLUSTERDOWN"):
            request.may_have_run = False
            self._requests.hold(request)  # a new leader may still come in time
        else:
            request.fail(Error(reply.error))

    def answer_transfers(self) -> None:
        """RAFT TRANSFER has succeeded once another node leads than the one that was asked: the answer of that
        one may never come."""
        for request_id, (to, request) in list(self._controls.items()):
            if self._state.leader_id not in (None, to) and _is_transfer(request):
                del self._controls[request_id]
                request.answer([OK])

    def _refused(self, session: _Session, request_id: int, error: str) -> None:
        if request_id == session.newest:
            session.asked = False
        if error.startswith("INDETERMINATE"):
            return
        del session.copies[request_id], self._copies[request_id]
        expired = error.startswith("SESSION")
        if session.copies:
            if expired:  # no repeat will ever say what became of the open copies
                self._give_up(session)
                session.name, session.number = self._new_name(), 0
            return
        requests = [request for request in self._release(session) if not request.done]
        for request in requests:
            request.may_have_run = False
        if expired:
            session.name, session.number = self._new_name(), 0
            self.queue.extendleft(reversed(requests))
        elif error.startswith("CLUSTERDOWN") and error != NO_SPACE:
            self._hold_all(requests)  # a new leader may still come in time
        elif len(requests) > 1 and not error.startswith("BUSY"):
            self.alone.extend(requests)
        elif error == UNKNOWN_COMMAND and requests:
            self._requests.hold_for_rules(requests[0])
        else:
            for request in requests:
                request.fail(Error(error))

    # --- trouble --------------------------------------------------------------------------------------

    def leader_lost(self, leader: int) -> None:
        """leader leads or is connected no more: what it has goes to the next one, too. If this node was
        removed, no next one will answer it, and its clients had better ask elsewhere at once."""
        for_good = not self._requests.belongs()
        for request_id, (to, request) in list(self._controls.items()):
            if to == leader and (for_good or not _is_transfer(request)):
                del self._controls[request_id]
                request.give_up(NOT_TAKEN)
        for session in list(self.busy):
            if session.copies.get(session.newest) == leader:
                session.asked = False
            if for_good and not session.asked:
                self._give_up(session)
        waiting = [*self.alone, *self.queue]
        self.alone.clear()
        self.queue.clear()
        self._hold_all(waiting)

    def forget_given_up(self) -> None:
        """Drop the requests that have been given up, and free the sessions in which nobody waits any more."""
        self._controls = {number: each for number, each in self._controls.items() if not each[1].done}
        self.queue = deque([request for request in self.queue if not request.done])
        self.alone = deque([request for request in self.alone if not request.done])
        for session in list(self.busy):
            if all(request.done for request in session.requests):
                self._release(session)

    def next_deadline(self) -> float:
        """Monotonic ms: when flush() has something to do; infinity if only a message can bring that."""
        if not (self.queue or self.alone or self.busy) or not self._led():
            return NEVER
        if self._free and (self.queue or self.alone):
            return 0.0
        return min([session.retry_at for session in self.busy if not session.asked], default=NEVER)

    def _give_up(self, session: _Session) -> None:
        for request in self._release(session):
            request.give_up(NOT_TAKEN)

    def _release(self, session: _Session) -> list[Request]:
        """Free the session; answers to its copies find nobody from now on. Returns whose commands it had."""
        del self.busy[session]
        for request_id in session.copies:
            del self._copies[request_id]
        session.copies.clear()
        requests, session.requests, session.commands = session.requests, [], []
        self._free.append(session)
        return requests

    def _hold_all(self, requests: list[Request]) -> None:
        for request in requests:
            self._requests.hold(request)

    def _new_name(self) -> bytes:
        self._names += 1
        return f"~{self._origin}.{self._names}".encode()


def _is_transfer(request: Request) -> bool:
    command = worker_command(request)
    return command is not None and command.function is transfer


# --- the leader's side ------------------------------------------------------------------------------------


class ForwardedRequest(Request):
    """The commands of a Forward. Under a session they stand in the log as one ~ONCE, unless they only read
    past it. reply() gets what became of them, once."""

    def __init__(
        self, message: Forward, reply: Callable[[ForwardReply], object], writes: bool = True
    ) -> None:
        self._once = writes and bool(message.session)
        commands = message.commands
        if self._once:
            commands = [[b"~ONCE", message.session, b"%d" % message.number, encode_commands(commands)]]
        super().__init__(commands, writes, message.protocol, self._send)
        self.count = len(message.commands)
        self._weight = weight_of(message.commands)
        self._request_id = message.request_id
        self._reply = reply

    def weight(self) -> int:
        return self._weight

    def answer(self, replies: list[Reply]) -> None:
        """~ONCE answers with the replies to all its commands, or with why the session is of no use."""
        first = replies[0]
        if not self._once:
            super().answer(replies)
        elif isinstance(first, list):
            super().answer(first)
        else:
            self.refuse(Error(f"SESSION {first!s}"))

    def fail(self, error: Error) -> None:
        if self._once or error is BUSY:
            self.refuse(error)
        else:
            super().fail(error)

    def refuse(self, error: Error) -> None:
        """Answers the Forward as a whole with an error."""
        if not self.done:
            self.done = True
            self._reply(ForwardReply(self._request_id, [], str(error)))

    def _send(self, answers: list[bytes]) -> None:
        self._reply(ForwardReply(self._request_id, within_a_frame(answers)))


def accept(
    network: Network, sender: int, message: Forward, refusal: Error | None, rules: int
) -> Request | None:
    """The request that another node forwards; it hears the outcome, or asks again. refusal: why this node
    takes none now. rules: see may_be_logged. Returns None after a refusal."""
    past_the_log = refusal is NO_SPACE and all(_is_read(words) for words in message.commands)
    if past_the_log:  # reads need no space
        refusal = None
    if refusal is None and not acceptable(message, rules):
        refusal = UNKNOWN_COMMAND
    if refusal is None:
        return ForwardedRequest(message, partial(network.send, sender), not past_the_log)
    network.send(sender, ForwardReply(message.request_id, [], str(refusal)))
    return None


def _is_read(words: Words) -> bool:
    found = lookup(words)
    return isinstance(found, Command) and found.kind is READ


def within_a_frame(replies: list[bytes]) -> list[bytes]:
    """The replies, those that would not fit into a frame between nodes replaced by an error."""
    room = MAX_REPLY_BYTES - len(replies) * len(TOO_LARGE)
    if sum(map(len, replies)) <= room:
        return replies
    fitting: list[bytes] = []
    for reply in replies:
        room -= len(reply)
        if room < 0:
            room += len(reply)
            reply = TOO_LARGE
        fitting.append(reply)
    return fitting


def acceptable(message: Forward, rules: int = NEWEST) -> bool:
    """Whether the leader may take what a peer forwards."""
    if message.protocol not in (2, 3) or not 0 < len(message.commands) <= MAX_COMMANDS:
        return False
    if sum([sum(map(len, args)) + WORD_BYTES * len(args) for args in message.commands]) > MAX_FORWARD_BYTES:
        return False  # nothing but a peer that is not like us makes so much of its clients' batches
    if not message.session:
        found = lookup(message.commands[0])
        return len(message.commands) == 1 and isinstance(found, Command) and found.kind is LEADER
    if not is_node_session(message.session) or not 0 < message.number <= _LARGEST_NUMBER:
        return False
    return all(may_be_logged(words, rules) for words in message.commands)


def may_be_logged(words: Words, rules: int = NEWEST) -> bool:
    """Whether every member knows this command of a client: one that a node does not know would, once in the
    log, stop it for good. rules: the version in force, which all can apply."""
    row = PLAIN.get(words[0]) if words and rules == NEWEST else None
    if row is not None and row[0] <= len(words) <= row[1]:  # nearly always
        return True
    if words[:1] == [b"~EXEC"]:
        return len(words) == 2 and _is_transaction(words[1], rules)
    if words[:1] == [b"~AS"]:
        return rules >= INTERNAL[b"~AS"].rules and words[3:4] != [b"~AS"] and may_be_logged(words[3:], rules)
    if words[:1] == [b"~BY"]:
        is_plain = words[3:4] not in ([b"~AS"], [b"~BY"])
        return rules >= INTERNAL[b"~BY"].rules and is_plain and may_be_logged(words[3:], rules)
    if words and words[0] in FROM_PAGES:
        return rules >= INTERNAL[words[0]].rules
    found = lookup(words)
    if not isinstance(found, Command) or found.kind not in (READ, WRITE) or found.rules > rules:
        return False
    if found.kind is READ and not found.nested:
        return False
    if found.reach is Reach.COMMAND and not may_be_logged(words[3:], rules):
        return False
    return found.check is None or found.check(words) is None


def _is_transaction(data: bytes, rules: int) -> bool:
    try:
        commands = decode_transaction(data).commands
    except BatchFormatError:
        return False
    found = [lookup(words) for words in commands]
    return all(
        isinstance(each, Command) and each.kind in (READ, WRITE) and each.nested and each.rules <= rules
        for each in found
    )
