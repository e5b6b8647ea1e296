"""The clients' sockets, as the worker serves them between two turns: bytes in, requests out.

A connection has one batch of commands under way at a time. Its reads and writes become a Request, which the
worker's turn answers. Of the commands about the connection itself the worker answers the quick ones; the
client-handler thread (clients/handler.py) carries out the others, so that no client can hold Raft up.

epoll is edge-triggered: an event only sets Connection.waiting, and input is read when the connection is free.
"""

from __future__ import annotations

import logging
import select
import socket
from contextlib import suppress
from time import monotonic
from typing import Final

from super_node.clients import (
    attribution,
    catching_up,
    costs,
    logins,
    private_fields,
    pubsub,
    tracking,
    validation,
)
from super_node.clients.acl_commands import make_fit_for_log
from super_node.clients.bulk_queue import Admission, BulkQueue
from super_node.clients.catching_up import Need
from super_node.clients.connection import (
    LARGE_ANSWERS,
    STRANGER_S,
    STRANGER_WORD_BYTES,
    STRANGER_WORDS,
    Connection,
    LocalCommands,
    ServerState,
)
from super_node.clients.handler import Handler, carry_out
from super_node.clients.request import Request
from super_node.clients.resp import NULL_ARRAY, array_items, encode_reply
from super_node.clients.transactions import AskWorker, queue_instead, refused, unfit
from super_node.commands import (
    CONNECTION,
    LEADER,
    NODE,
    OK,
    PLAIN,
    READ,
    WRITE,
    Command,
    Error,
    Reach,
    Reply,
    Words,
    is_bulk,
)
from super_node.machine.users import CHANGED, UserTable
from super_node.runtime.sockets import Buffer, receive_bytes
from super_node.security.users import permitted

log = logging.getLogger(__name__)

READ_BYTES: Final = 65536
MAX_BATCH_COMMANDS: Final = 1024
MAX_PLANNED: Final = 256  # reads and writes in a batch that is not plain: those of the ledger take longer
SERVE_S: Final = 0.004  # between two turns: heartbeats must not wait for a crowd
_EVENTS: Final = select.EPOLLIN | select.EPOLLOUT | select.EPOLLRDHUP | select.EPOLLET
_HANGUP: Final = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
_TLS: Final = 0x16  # begins whatever is TLS, and no command


class ClientPort:
    """Owned by the worker. Other threads call Connection.poke() to have a connection served."""

    def __init__(self, server: ServerState, handler: Handler) -> None:
        self._server = server
        self._handler = handler
        self._by_fd: dict[int, Connection] = {}
        self._buffer = Buffer(READ_BYTES)
        # When to close the refused and those who have not logged in: time.monotonic(), the earliest first.
        self._until: dict[Connection, float] = {}
        self._repeats = tracking.Repeats()
        self._bulk = BulkQueue(server.poller.wake)

    def receive(self, events: list[tuple[int, int]]) -> list[Request]:
        """Serves the connections of which the poller tells, and the poked ones, for SERVE_S at most. Returns
        what they ask of the worker. A fault in serving one connection ends that connection and no other."""
        ready = self._server.ready
        for fd, mask in events:
            connection = self._by_fd.get(fd)
            if connection is not None:
                connection.waiting = True
                if mask & _HANGUP:
                    connection.hangup = True
                if not connection.poked:
                    connection.poked = True
                    ready.append(connection)
        if self._until:
            self._close_late()
        if self._repeats.size:
            now = monotonic()
            self._repeats.send_due(now, until=now + SERVE_S)
        requests: list[Request] = []
        until = 0.0
        for _ in range(len(ready)):
            now = monotonic()
            if not until:
                until = now + SERVE_S
            elif now >= until:
                self._server.poller.wake()
                break
            connection = ready.popleft()
            connection.poked = False
            try:
                request = self._serve(connection, now)
            except Exception:
                log.exception("%r: closed after an error", connection)
                self._close(connection)
            else:
                if request is not None:
                    requests.append(request)
        if self._bulk.waiting:
            requests += self._bulk.take()
        return requests

    def close(self) -> None:
        """Closes every connection, whatever it has under way."""
        for connection in list(self._server.connections.values()):
            self._close(connection)

    def _serve(self, connection: Connection, now: float) -> Request | None:
        """Sends what waits. If the connection is free then, takes its next batch."""
        if connection.closed:
            return None
        if not connection.registered or not connection.user.logged_in:  # nor is one that was revoked
            self._watch(connection)
        if connection.output:
            connection.flush()
        if connection.failure is not None:
            self._server.warn("dropped", connection.address, f"dropped: {connection.failure}")
            self._close(connection)
        elif connection.busy or connection.output:
            pass  # its answer, or room in its socket, brings it back
        elif connection.closing or self._server.stopping:
            self._close(connection)
        elif connection.awaited:
            return logins.look_up_certificate(connection)
        elif commands := connection.backlog or self._read(connection):
            connection.last_s = now
            return self._request(connection, commands)
        elif connection.parser.error is not None:
            self._refuse(connection)
        elif connection.waiting or connection.parser.ready:
            connection.poke()
        return None

    def _read(self, connection: Connection) -> list[Words]:
        """The next commands: more at a time while answers are small, fewer where values are large. Output is
        held back only between batches, so a client that does not read costs the answers of one batch."""
        connection.caught_up = None  # a failure counted for the commands that were read before
        parser, data = connection.parser, b""
        if connection.waiting and not parser.ready and (parser.error is None or connection.refused):
            try:
                data = receive_bytes(connection.sock, self._buffer)
            except BlockingIOError:
                connection.waiting = False
                return []
            except OSError as error:
                log.debug("%r: reading failed: %s", connection, error.strerror)
            if (
                data
                and data[0] == _TLS
                and connection.tls is None
                and not parser.buffered
                and not parser.error
            ):
                text = "speaks TLS, this port does not: set security.client_tls"
                self._server.warn("tls", connection.address, text)
                data = b""
            if not data:
                self._close(connection)
                return []
            self._server.meter.bytes_in += len(data)
            # Less than asked for: the kernel has no more, and epoll will tell of what comes later.
            more = len(data) == READ_BYTES if connection.tls is None else connection.tls.more
            connection.waiting = connection.hangup or more
        if not connection.user.logged_in:
            return _take_from_stranger(connection, data)
        limit, size = connection.batch_limit, connection.answered_bytes
        if size > LARGE_ANSWERS:
            connection.answered_bytes = 0
            limit = max(1, connection.batch_size * LARGE_ANSWERS // size)
        commands = parser.take(data, limit)
        connection.batch_size = len(commands)
        connection.batch_limit = min(limit * 2, MAX_BATCH_COMMANDS) if len(commands) == limit else limit
        return commands

    def _request(self, connection: Connection, commands: list[Words]) -> Request | None:
        """Begins a batch. Plain reads and writes need no closer look; anything else needs a plan."""
        connection.busy = True
        connection.backlog = []
        if connection.queue is not None or connection.subscribed or connection.tracking:
            return _Plan(connection, self._handler, self._repeats, self._bulk).make(commands)
        plain, writes = connection.user.plain, False
        for words in commands:
            row = plain.get(words[0])
            if row is None or not row[0] <= len(words) <= row[1]:
                return _Plan(connection, self._handler, self._repeats, self._bulk).make(commands)
            writes = writes or row[2]
        self._server.note_commands(commands)
        connection.last_command = commands[-1][0]
        request = connection.request = Request(commands, writes, connection.protocol, connection.deliver)
        return request

    # --- the beginning and the end of a connection ---

    def _watch(self, connection: Connection) -> None:
        """Registers a new connection. One that has no user, or has lost it, gets STRANGER_S to live."""
        if not connection.registered:
            fd = connection.sock.fileno()
            self._server.poller.epoll.register(fd, _EVENTS)
            self._by_fd[fd] = connection
            connection.registered = connection.waiting = True
        if connection.user.revoked and not connection.closing:
            log.warning("%r: closed: the rights of user %s have changed", connection, connection.user.name)
            self._handler.unsubscribe(connection)
            connection.closing = True
            self._close_soon(connection)  # should it not read its last answers
        elif not connection.user.logged_in and connection not in self._until:
            self._close_soon(connection)

    def _refuse(self, connection: Connection) -> None:
        """Tells a client what is wrong with its input. The parser drops what still comes, until the client
        closes or STRANGER_S are over: closed at once, it would see a broken pipe instead of the reason."""
        if not connection.refused:
            connection.refused = True
            self._close_soon(connection)
            self._handler.unsubscribe(connection)
            connection.send(encode_reply(Error(f"ERR {connection.parser.error}"), connection.protocol))
        if not connection.output:
            with suppress(OSError):
                connection.sock.shutdown(socket.SHUT_WR)
            if connection.waiting:
                connection.poke()

    def _close_soon(self, connection: Connection) -> None:
        self._until.pop(connection, None)
        self._until[connection] = monotonic() + STRANGER_S

    def _close_late(self) -> None:
        now = monotonic()
        while self._until:
            connection = next(iter(self._until))
            if self._until[connection] > now:
                return
            del self._until[connection]
            if connection.refused or not connection.user.logged_in:
                self._close(connection)

    def _close(self, connection: Connection) -> None:
        if connection.closed:
            return
        self._until.pop(connection, None)
        if connection.registered:
            fd = connection.sock.fileno()
            del self._by_fd[fd]
            self._server.poller.epoll.unregister(fd)
        connection.close()
        self._handler.unsubscribe(connection)
        del self._server.connections[connection.number]


def _take_from_stranger(connection: Connection, data: bytes) -> list[Words]:
    """The next command alone: what follows AUTH may be longer. So its answer is all that a client costs which
    does not read."""
    commands = connection.parser.take(data, 1, STRANGER_WORDS * STRANGER_WORD_BYTES)
    for words in commands:
        if len(words) > STRANGER_WORDS or max(map(len, words)) > STRANGER_WORD_BYTES:
            connection.parser.fail("too long a request before AUTH")
            return []
    return commands


class _Plan:
    """A batch in which not every command is plain.

    answers: one for each command. The request fills the gaps: None as it answers, an AskWorker with what that
    makes of the answer. asked: the request's commands. local: what ends the batch and is the handler's: one
    command, or several that publish.
    """

    def __init__(
        self, connection: Connection, handler: Handler, repeats: tracking.Repeats, bulk: BulkQueue
    ) -> None:
        self._connection = connection
        self._handler = handler
        self._repeats = repeats
        self._bulk = bulk
        self._has_bulk = False  # one of asked is, or holds, a bulk command
        self._admission: Admission | None = None  # of a transaction among them
        self._user = connection.user
        self._answers: list[bytes | AskWorker | None] = []
        self._asked: list[Words] = []
        self._wrapped: list[int] = []  # the places in asked of the commands that name their user
        self._writes = False
        self._past_the_log = False  # asked is a command for the worker itself
        self._local: LocalCommands = {}
        self._need: Need | None = None  # of the command that was looked at last
        self._keys_read: Words = []  # by a client with CLIENT TRACKING
        self._invalidation = b""  # of those

    def make(self, commands: list[Words]) -> Request | None:
        """Takes commands up to the first that must see everything before it done; the others become the
        connection's backlog. Returns what the worker has to answer."""
        connection = self._connection
        for words in commands:
            if self._local and words[0].upper() not in pubsub.PUBLISHING:
                break
            if not self._take(words) or len(self._asked) + len(self._local) == MAX_PLANNED:
                break
        taken = len(self._answers) + len(self._local)
        connection.backlog = commands[taken:]
        if not taken:
            return catching_up.request(connection, briefly=self._need is Need.BRIEFLY)
        if commands[taken - 1][0] in PLAIN:  # also with the wrong number of words, as in Redis
            connection.last_command = commands[taken - 1][0]
        connection.server.note_commands(commands[:taken])
        if not self._asked:
            self._answered([])
            return None
        if self._keys_read:
            self._invalidation = tracking.invalidate(connection, self._keys_read)
        for at in self._wrapped:
            self._asked[at] = attribution.wrapped(self._user, self._asked[at], logged=self._writes)
        request = connection.request = Request(self._asked, self._writes, connection.protocol, self._answered)
        if self._user.mark and not self._writes:
            request.stays, request.on_done = True, self._answered_unless_changed
        elif self._user.mark and not self._past_the_log:
            request.commands = [[b"~AS", self._user.name.encode(), self._user.mark, *a] for a in self._asked]
        if self._has_bulk and self._writes:
            self._bulk.waiting.append((request, self._admission))
            return None
        return request

    def _take(self, words: Words) -> bool:
        """Answers a command, asks the worker, or leaves it to the next batch. Returns whether more may
        follow."""
        connection = self._connection
        found = permitted(connection.user, words)
        connection.last_command = b"" if isinstance(found, Error) else found.name
        if connection.not_looked_up is not None and logins.was_in_vain(connection, words):
            found, connection.closing = connection.not_looked_up, True
        elif not isinstance(found, Error) and not self._local:  # once for all that publish in one batch
            self._need = catching_up.need_of(connection, found, words)
            if self._need is not None and connection.caught_up is None:
                return False
            if self._need is Need.MUST and isinstance(connection.caught_up, Error):
                found = connection.caught_up
        if connection.caught_up is OK and connection.last_command != b"RAFT BACKUP":
            connection.caught_up = None
        if not isinstance(found, Error) and found.reach is Reach.MESSAGE:
            found = pubsub.why_not_published(connection, words) or found
        elif not isinstance(found, Error) and (found.kind is WRITE or found.bulk):
            error = validation.why_not_logged(connection, found, words)
            found = error or costs.why_not_run(connection, found, words) or found
        answer: Reply
        if isinstance(found, Error):
            answer = refused(connection, found, words)
        elif connection.queue is not None and not found.at_once:
            answer = queue_instead(connection.queue, found, words)
        elif connection.protocol == 2 and connection.subscribed and not found.subscribed:
            answer = _not_while_subscribed(found)
        elif self._asked and self._needs_next_batch(found, words):  # before _unfit changes the words
            return False
        elif found.check is not None and (error := _unfit(connection, found, words)) is not None:
            answer = error
        else:
            return self._begin(found, words)
        self._answers.append(encode_reply(answer, connection.protocol))
        return True

    def _needs_next_batch(self, found: Command, words: Words) -> bool:
        """Whether the command cannot join those in asked. A write takes the batch's reads into the log."""
        if _goes_alone(found, words):
            return True
        if found.kind is WRITE or found.name == b"EXEC":
            return self._has_bulk
        return found.kind is READ and found.bulk and self._writes

    def _begin(self, found: Command, words: Words) -> bool:
        """As _take, for a command that is to be carried out."""
        alone = _goes_alone(found, words)
        wraps = attribution.is_wrapped(self._connection, found, words)
        if self._connection.tracking:
            self._keys_read += tracking.keys_read(self._connection, found, words)
        if found.kind is not CONNECTION:
            self._past_the_log = found.kind is LEADER or found.kind is NODE
            self._has_bulk |= not self._past_the_log and is_bulk(found, words)
            writes, hides = found.kind is not READ, private_fields.must_hide(self._connection, words)
            self._ask(words, writes, AskWorker(words, writes, private_fields.hide) if hides else None, wraps)
        elif not found.quick:
            self._local[len(self._answers) + len(self._local)] = (found, words)
            return found.reach is Reach.MESSAGE
        elif isinstance(answer := carry_out(self._connection, found, words), AskWorker):
            self._ask(answer.words, answer.writes, answer, wraps)
            if answer.bulk is not None:
                self._has_bulk, self._admission = True, answer.bulk
            return not (alone or answer.local or answer.bulk)
        else:
            self._answers.append(answer)
        return not alone

    def _ask(self, words: Words, writes: bool, gap: AskWorker | None, wraps: bool) -> None:
        if wraps:
            self._wrapped.append(len(self._asked))
        self._asked.append(words)
        self._answers.append(gap)
        self._writes = self._writes or writes

    def _answered_unless_changed(self, given: list[bytes]) -> None:
        """Reads of one of the cluster's users: the node has applied all that came before them only now."""
        changed = self._user.revoked
        self._answered([encode_reply(CHANGED, 2)] * len(given) if changed else given)

    def _answered(self, given: list[bytes]) -> None:
        """Fills the gaps. If a command is left to the handler, that thread delivers the answers."""
        answers: list[bytes] = []
        rest = iter(given)
        for each in self._answers:
            if each is None:
                answers.append(next(rest))
            else:
                answers.append(each.finish(next(rest)) if isinstance(each, AskWorker) else each)
        if self._invalidation:
            self._repeats.add(self._connection, self._invalidation, monotonic())
        last = self._answers[-1] if self._answers else None
        if self._local:
            self._handler.finish(self._connection, answers, self._local)
        elif isinstance(last, AskWorker) and last.local and _is_array(answers[-1]):  # EXEC was carried out
            items = array_items(answers.pop())
            answers.append(b"*%d\r\n" % (len(items) + len(last.local)))
            local = {len(answers) + place: each for place, each in last.local.items()}
            self._handler.finish(self._connection, answers + items, local)
        else:
            self._connection.deliver(answers)


def _goes_alone(found: Command, words: Words) -> bool:
    """Whether the command gets a batch of its own, because it bypasses the log or takes long."""
    if found.kind is CONNECTION:
        return found.alone or not found.quick
    if found.kind is READ:
        return found.is_slow(words)
    return found.kind is not WRITE or is_bulk(found, words)


def _unfit(connection: Connection, found: Command, words: Words) -> Error | None:
    """Why a command with a `check` cannot go into the log. Else its words are as they will stand there."""
    error = make_fit_for_log(connection.server.users, words) if found.on is UserTable else None
    return error or unfit(connection.user, found, words)


def _is_array(answer: bytes) -> bool:
    return answer.startswith(b"*") and answer != NULL_ARRAY


def _not_while_subscribed(found: Command) -> Error:
    """A RESP2 client that is subscribed could not tell other answers from messages."""
    return Error(
        f"ERR Can't execute '{found.shown_name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / "
        "QUIT / RESET are allowed in this context"
    )
