"""One client's connection: its socket, what it has said of itself, and what is still to be sent.

The worker owns a connection, but while a batch is with the client-handler thread: then that thread owns what
the client has said of itself, and calls deliver(). Any thread may call send(), drop() and poke().

At most one batch is under way. While it is, nothing more is read from the socket: input stays in the
kernel and TCP slows the client down. The same while output waits for a client that does not read.

Behind Connection stand the queue of a transaction, and ServerState, which all connections of the port share.
"""

from __future__ import annotations

import itertools
import logging
import socket
import threading
from collections import deque
from time import monotonic
from typing import Final, Protocol

from super_node.clients.mailbox import Mailbox
from super_node.clients.resp import OK_BYTES, RequestParser
from super_node.clients.subscriptions import Subscriptions
from super_node.commands import PLAIN, Arguments, Command, Error, Reply, lookup, unwrapped
from super_node.machine.machine import Machine
from super_node.machine.script_table import UNKNOWN
from super_node.raft.meter import SLOW_S
from super_node.raft.request import Request
from super_node.runtime.formatting import shown_address
from super_node.runtime.quiet_log import QuietLog
from super_node.runtime.sockets import Poller, Stream, send, send_waiting
from super_node.security.tls import TlsSocket
from super_node.security.users import User, Users
from super_node.settings import Settings
from super_node.status import NodeStatus
from super_node.status.meter import Meter

REDIS_VERSION = "7.4.0"  # whose behaviour clients may rely on; redis-py with a cache takes no older one

LARGE_ANSWERS: Final = 4 * 1024 * 1024  # bytes that one batch's answers should about stay below
MAX_ANSWER_BYTES = 64 * 1024 * 1024  # output waiting for a client that asks faster than it reads
MAX_PUSH_BYTES = 8 * 1024 * 1024  # the same for a subscriber, to whom more keeps coming

# Before AUTH a client may take up little: it may be anybody.
STRANGER_WORDS, STRANGER_WORD_BYTES = 10, 16 * 1024  # in one request
STRANGER_ANSWER_BYTES = 64 * 1024
STRANGER_S = 10.0  # until it has logged in; as long a client may go on sending after it was refused
STRANGER_LOOKUPS = 8  # of users of the cluster: for each the leader asks a majority
MOST_WRONG_SECRETS = 3  # of one connection


class Connection:
    """See the module's docstring for who may touch what."""

    def __init__(self, sock: Stream, address: str, server: ServerState) -> None:
        """Takes over a connected socket. address: the client's, for people."""
        sock.setblocking(False)
        self.sock = sock
        self.tls = sock if isinstance(sock, TlsSocket) else None
        self.address = address
        self.local_address = shown_address(sock.getsockname())
        self.number = next(server.numbers)
        self.server = server
        self.parser = RequestParser(server.settings.limits.max_request_bytes)
        self.created_s = self.last_s = monotonic()
        self.last_command = b""  # its name in the command table, in any case; empty: none, or an unknown one
        self.is_page = False  # a page of this node sends the commands: see clients/asker.py
        self.wrong_secrets = 0
        self.lookups = 0  # how often the node has caught up for it since it last had a user
        self.caught_up: Reply = None  # OK or an error: see clients/catching_up.py
        self.forget_session()

        self.backlog: list[Arguments] = []  # parsed commands that wait for the batch before them
        self.batch_limit = 32  # most commands in the next batch
        self.batch_size = 0  # commands in the last one
        self.answered_bytes = 0  # size of the last batch's answers
        self.busy = False  # a batch is under way
        self.request: Request | None = None  # its reads and writes, taken at last_s
        self.registered = False  # with the worker's poller
        self.poked = False  # it is among the server's ready ones
        self.waiting = False  # the kernel may have input
        self.hangup = False  # the client has closed its side: read on until that shows
        self.refused = False  # it was told that its bytes are no commands
        self.closing = False  # close as soon as all output is gone
        self.closed = False
        self.failure: str | None = None  # why the worker must close it at once

        self.output = bytearray()  # what the kernel has not taken yet
        self._lock = threading.Lock()  # for one send: answers and published messages must not interleave
        self._acquire, self._release = self._lock.acquire, self._lock.release  # compiled, `with` is slow

    def forget_session(self) -> None:
        """Back to how a connection begins (RESET); subscriptions must have been ended before."""
        named = "" if self.tls is None else self.tls.user(self.server.settings.cluster.name)
        users = self.server.users
        # Whom its certificate names, until the node has caught up with the log; why it could not.
        self.awaited = named if users.is_up_to_cluster(named) else ""
        self.not_looked_up: Error | None = None
        self.user: User = users.default if self.awaited else users.at_first(named)
        self.protocol = 2
        self.name = b""
        self.library = b""
        self.library_version = b""
        self.channels: set[bytes] = set()
        self.patterns: set[bytes] = set()
        self.shards: set[bytes] = set()  # sharded channels
        self.tracking = False  # CLIENT TRACKING is on: see clients/tracking.py
        self.queue: Queue | None = None  # MULTI was said: see clients/transactions.py
        self.watched: dict[bytes, int] = {}  # keys with the index after which they must not change

    @property
    def subscribed(self) -> bool:
        """Whether messages may be pushed to this client."""
        return bool(self.channels or self.patterns or self.shards)

    def poke(self) -> None:
        """Has the worker serve this connection soon."""
        if not self.poked:
            self.poked = True
            self.server.ready.append(self)
            self.server.poller.wake()

    def drop(self, why: str) -> None:
        """Has the worker close this connection; nothing more is sent."""
        self.failure = self.failure or why
        self.poke()

    def send(self, data: bytes) -> None:
        """Sends, or keeps what the socket does not take. Never blocks. A client that is gone, or leaves too
        much unread, is dropped."""
        self._acquire()
        try:
            if self.closed or self.failure is not None:
                return
            sent = 0 if self.output else send(self.sock, data)
            if sent < len(data):
                self._keep(data[sent:])
        except OSError as error:
            self.drop(f"sending failed: {error.strerror or error}")
        finally:
            self._release()

    def _keep(self, data: bytes) -> None:
        self.output += data
        if len(self.output) == len(data):
            self.poke()  # epoll may have told the worker of new room while nothing was waiting yet
        limit = MAX_PUSH_BYTES if self.subscribed else MAX_ANSWER_BYTES
        if not self.user.logged_in:
            limit = STRANGER_ANSWER_BYTES
        if len(self.output) > limit:
            self.drop(f"it left {len(self.output)} bytes unread (limit {limit})")

    def flush(self) -> None:
        """Sends what waits, as far as the socket takes it."""
        with self._lock:
            try:
                send_waiting(self.sock, self.output)
            except OSError as error:
                self.drop(f"sending failed: {error.strerror or error}")

    def deliver(self, answers: list[bytes]) -> None:
        """Sends a batch's answers and makes the connection free for the next batch.

        No wake-up is lost where the handler calls this: the worker writes `waiting` and then reads `busy`;
        here `busy` is written and then `waiting` read. So at least one sees the other's write (Dekker).
        """
        data = answers[0] if len(answers) == 1 else b"".join(answers)
        self.answered_bytes = len(data)
        self.send(data)
        self.server.note_answers(self, answers)
        self.request = None
        self.busy = False
        more = self.waiting or bool(self.backlog) or self.parser.ready
        ends = self.closing or self.server.stopping or self.parser.error is not None
        if more or ends or not self.user.logged_in:
            self.poke()

    def close(self) -> None:
        """Closes the socket; answers that come later are dropped. Twice is harmless."""
        with self._lock:  # no other thread may be inside send() when the descriptor's number becomes free
            if self.closed:
                return
            self.closed = True
            self.output.clear()
            close_gently(self.sock)

    def __repr__(self) -> str:
        return f"client {self.number} ({self.address})"


def close_gently(sock: Stream) -> None:
    """Closes without losing what was just sent: unread input would make the kernel send a reset instead."""
    try:
        sock.setblocking(False)
        sock.shutdown(socket.SHUT_WR)
        for _ in range(16):  # bounded: a client that never stops is cut off
            if not sock.recv(65536):
                break
    except OSError:
        pass  # it is gone already, or there is nothing (more) to read
    finally:
        sock.close()


# --- Transactions ---

LocalCommands = dict[int, tuple[Command, Arguments]]


class Queue:
    """What was queued since MULTI. commands: for the log. local: those that the handler answers, by their
    place among all. size: bytes. aborted: EXEC will refuse, so nothing more is kept. subscribes: one does.
    bulk: how many are bulk commands."""

    __slots__ = ("aborted", "bulk", "commands", "local", "size", "subscribes")

    def __init__(self, size: int) -> None:
        self.commands: list[list[bytes]] = []
        self.local: LocalCommands = {}
        self.size = size
        self.bulk = 0
        self.aborted = self.subscribes = False

    def abort(self, error: Error) -> Error:
        """Something was refused."""
        self.aborted = True
        self.commands, self.local = [], {}
        return error

    def all_commands(self) -> list[Arguments]:
        """Return the commands in the order in which they run."""
        return [*self.commands, *[words for _, words in self.local.values()]]

    @property
    def length(self) -> int:
        """How many commands are queued."""
        return len(self.commands) + len(self.local)


# --- What the threads of one ClientServer share, and what they want of the node behind it ---


class Backend(Protocol):
    """The node, as commands about it see it."""

    mailbox: Mailbox
    machine: Machine  # only the worker may read it

    def status(self) -> NodeStatus:
        """The newest published snapshot."""

    def known_rules(self) -> int:
        """The newest version that the node and all members that are connected to it know."""

    def rules_in_force(self) -> int:
        """The version as far as the node has applied the log."""

    def is_member(self) -> bool:
        """Whether the cluster has this node, as far as the node knows."""


class Raw:
    """An answer that is encoded already (several confirmations in one, say)."""

    __slots__ = ("encoded",)

    def __init__(self, encoded: bytes) -> None:
        self.encoded = encoded


class ServerState:
    """One a ClientServer. connections: the acceptor thread adds them, the worker takes them out. ready: those
    that the worker is to serve. stopping: it takes no more commands, and closes who has none under way."""

    def __init__(
        self, backend: Backend, settings: Settings, poller: Poller, users: Users, meter: Meter
    ) -> None:
        self.backend = backend
        self.settings = settings
        self.poller = poller
        self.meter = meter
        self.users = users
        self.users.on_change.append(self._end_revoked)
        self.connections: dict[int, Connection] = {}  # by Connection.number
        self.ready: deque[Connection] = deque()
        self.subscriptions = Subscriptions()
        self.numbers = itertools.count(1)
        self.stopping = False
        self.host = ""
        self.port = 0  # 0: not listening
        self._quiet_log = QuietLog(logging.getLogger(__name__))

    def warn(self, cause: str, address: str, text: str) -> None:
        """Log what a stranger can bring about as often as it likes: once a minute for each host and cause."""
        self._quiet_log.warning(cause, f"client {address.rpartition(':')[0]}", text)

    def _end_revoked(self) -> None:
        """Has the worker close the connections of users that have been changed. Any thread."""
        for connection in list(self.connections.values()):
            if connection.user.revoked:
                connection.poke()

    def note_commands(self, commands: list[Arguments]) -> None:
        """Counts commands that were taken. Most pipelines repeat one command: a run is counted at once."""
        calls, first = self.meter.calls, 0
        for at in range(1, len(commands) + 1):
            name = commands[first][0]
            if name not in PLAIN:
                name = name_of(commands[first])
            elif at < len(commands) and commands[at][0] == name:
                continue
            calls[name] = calls.get(name, 0) + at - first
            first = at

    def note_answers(self, connection: Connection, answers: list[bytes]) -> None:
        """Counts a batch that was answered. The time of a pipeline counts for its last command."""
        meter, request = self.meter, connection.request
        meter.bytes_out += connection.answered_bytes
        for answer in answers:
            if answer is not OK_BYTES:
                self._note_kinds(connection, answers, reads=request is not None and not request.writes)
                break
        if request is None:
            return
        took_s, count = monotonic() - connection.last_s, request.count
        if took_s >= SLOW_S and name_of(request.commands[0]) in (b"FLEET TEST", b"FLEET TESTALL"):
            return  # a service was slow, not this node
        times = meter.writes if request.writes else meter.reads
        times.add(took_s, count)
        name, seconds = connection.last_command, meter.seconds
        seconds[name] = seconds.get(name, 0.0) + took_s * count
        if took_s >= SLOW_S * meter.slow_factor:
            self._note_slow(connection, request.commands[0], took_s)

    def _note_kinds(self, connection: Connection, answers: list[bytes], reads: bool) -> None:
        """Counts errors, and of reads how many found something. Logs an unknown script: some libraries hide
        that error from their users."""
        meter = self.meter
        for answer in answers:
            if not answer:
                continue
            kind = answer[0]
            if kind == _MINUS:
                meter.failed(answer)
                if answer.startswith(_UNKNOWN_SCRIPT):  # a library that hears NOSCRIPT sends the text next
                    self.warn("script", connection.address, f"was answered: {answer[1:].decode().strip()}")
            elif reads and kind in (_DOLLAR, _UNDERSCORE):
                if kind == _DOLLAR and answer[1] != _MINUS:
                    meter.hits += 1
                else:
                    meter.misses += 1

    def _note_slow(self, connection: Connection, words: Arguments, took_s: float) -> None:
        """words: of a pipeline the first command's."""
        words = unwrapped(words)
        name = name_of(words)
        if name.upper() == b"ONCE":
            name = name_of(words[3:])  # what it carries out
        elif name == b"ACL SETUSER":
            words = words[:3]  # hashes are for those who may say ACL LIST
        if name in _WITH_SECRETS:
            words = name.split()
        if not name:  # EXEC asks for ~EXEC, with words that are for nodes only
            name = connection.last_command
            words = [name]
        shown = name.decode("ascii").upper()
        self.meter.slow_command(shown, words, took_s, connection.address, connection.name)


# An address, a URL or a header can hold a secret, and an owner's account is private.
_WITH_SECRETS = (
    b"FOLLOWER NOTIFY",
    b"FOLLOWER CHECK",
    b"FOLLOWER SET",
    b"FLEET APPLY",
    b"OWNER SET",
    b"SETTINGS SET",
)
_MINUS: Final = ord("-")
_DOLLAR: Final = ord("$")
_UNDERSCORE: Final = ord("_")
_UNKNOWN_SCRIPT: Final = f"-{UNKNOWN} ".encode()


def name_of(words: Arguments) -> bytes:
    """The name of the command, in any case; empty if clients have none like it."""
    if words[0] in PLAIN:
        return words[0]
    found = lookup(words)
    return b"" if isinstance(found, Error) else found.name
