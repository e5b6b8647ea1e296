"""One client's connection: its socket, what it has said of itself, and what is still to be sent.

Who may touch what:

| part | thread |
| --- | --- |
| everything not named below | the handler thread that owns the connection |
| `send`, `deliver`, and with them the output buffer (under `_lock`) and `failure` | any |
| `busy` | set by the handler before it submits a batch, cleared by whoever answers it |
| `answered_bytes`, `watched` | whoever answers, before it clears `busy`; the handler while it is clear |
| `request` | likewise |
| `unfinished` | set by whoever answers, cleared by the handler, which then clears `busy` |
| `resume` | likewise; set by the thread of an InThread |
| `waiting` | written by the handler alone, read by whoever answers |

At most one batch is under way. While it is, the handler reads nothing more from the socket: input stays in
the kernel and TCP slows the client down. The same while output waits for a client that does not read.

Behind Connection stand the queue of a transaction, the subscriptions, and ServerState, which all connections
of the port share.
"""

from __future__ import annotations

import itertools
import logging
import socket
import threading
import time
from bisect import bisect_left
from collections.abc import Callable
from typing import Protocol

from clients.request import Request
from clients.resp import NULL_BYTES, OK_BYTES, RequestParser, encode_push
from commands import (
    LONGEST_PATTERN,
    PLAIN,
    Command,
    Error,
    Matcher,
    RefusedError,
    Reply,
    Words,
    glob_matcher,
    lookup,
)
from meter import SLOW_S, Meter
from security.quiet_log import QuietLog
from security.tls import TlsSocket
from security.users import User, Users
from settings import Settings
from sockets import Stream, send
from status import NodeStatus

REDIS_VERSION = "7.2.0"  # the Redis whose behaviour clients may rely on
SINGLE_BYTES = 8192  # a longer command goes the long way, which costs it little more: clients/handler.py

LARGE_ANSWERS = 4 * 1024 * 1024  # bytes that one batch's answers should about stay below
MAX_ANSWER_BYTES = 64 * 1024 * 1024  # output waiting for a client that asks faster than it reads
MAX_PUSH_BYTES = 8 * 1024 * 1024  # the same for a subscriber, to whom more keeps coming

# Before AUTH a client may take up little: it may be anybody.
STRANGER_WORDS, STRANGER_WORD_BYTES = 10, 16 * 1024  # in one request
STRANGER_ANSWER_BYTES = 64 * 1024
STRANGER_S = 10.0  # until it has logged in
MOST_WRONG_SECRETS = 3  # of one connection


class Owner(Protocol):
    """What a connection knows of the handler thread it belongs to."""

    subscriptions: Subscriptions
    server: ServerState

    def poke(self, connection: Connection) -> None:
        """Lets the handler thread look at this connection soon. Any thread."""


class Connection:
    """See the module's docstring for who may touch what."""

    __slots__ = (
        "_lock", "_out", "address", "answered_bytes", "backlog", "batch_limit", "batch_size", "busy",
        "channels", "closed", "closing", "created_s", "failure", "hangup", "last_command",
        "last_s", "library", "library_version", "local_address", "name", "number", "owner", "parser",
        "patterns", "protocol", "queue", "registered", "request", "resume", "server", "sock", "tls",
        "unfinished", "user", "waiting", "watched", "wrong_secrets",
    )  # fmt: skip

    def __init__(
        self,
        sock: Stream,
        address: str,
        number: int,
        owner: Owner,
        parser: RequestParser,
    ) -> None:
        """Takes over a connected socket. address: the client's, for people; number: unique here."""
        sock.setblocking(False)
        self.sock = sock
        self.tls = sock if isinstance(sock, TlsSocket) else None
        self.address = address
        self.local_address = shown_address(sock.getsockname())
        self.number = number
        self.owner = owner
        self.server = owner.server
        self.parser = parser
        self.created_s = self.last_s = time.monotonic()
        self.last_command = b""  # its name in the command table, in any case; empty: none, or an unknown one
        self.registered = False  # with the owner's epoll
        self.wrong_secrets = 0
        self.forget_session()

        self.backlog: list[list[bytes]] = []  # parsed commands that wait for the batch before them
        self.batch_limit = 32  # most commands in the next batch: see the handler
        self.batch_size = 0  # commands in the last one
        self.answered_bytes = 0  # size of the last batch's answers
        self.busy = False  # a batch is under way
        self.request: Request | None = None  # the batch under way, as it was submitted at last_s
        # Answers of a batch whose EXEC the handler has to complete.
        self.unfinished: tuple[LocalCommands, list[bytes]] | None = None
        self.resume: Callable[[], None] | None = None  # what the handler does once an InThread is done
        self.waiting = False  # there may be input: in the kernel, in the parser or in the backlog
        self.hangup = False  # the client has closed its side: read on until that shows
        self.closing = False  # close as soon as all output is gone
        self.closed = False
        self.failure: str | None = None  # why the handler must close it at once

        # Held for one non-blocking send: answers and pushes must not interleave.
        self._lock = threading.Lock()
        self._out = bytearray()

    def forget_session(self) -> None:
        """Back to how a connection begins (RESET); subscriptions must have been ended before."""
        named = "" if self.tls is None else self.tls.user(self.server.settings.cluster.name)
        self.user: User = self.server.users.at_first(named)
        self.protocol = 2
        self.name = b""
        self.library = b""
        self.library_version = b""
        self.channels: set[bytes] = set()
        self.patterns: set[bytes] = set()
        self.queue: Queue | None = None  # MULTI was said: see clients/transactions.py
        self.watched: dict[bytes, int] = {}  # keys with the index after which they must not change

    @property
    def idle(self) -> bool:
        """Whether the next bytes begin a command that may be carried out at once, and plainly: no answers
        wait, no transaction was begun, no subscription changes what may be said. What its user may say
        is another question: `user.plain`. Handler thread."""
        return not (
            self.busy
            or self.backlog
            or self._out
            or not self.parser.empty
            or self.queue is not None
            or self.failure is not None
            or self.closing
            or self.channels
            or self.patterns
            # The long way has to find out how much it may take at a time.
            or self.batch_limit < 2
            or self.answered_bytes > LARGE_ANSWERS
        )

    @property
    def subscribed(self) -> bool:
        """Whether messages may be pushed to this client."""
        return bool(self.channels or self.patterns)

    @property
    def output_bytes(self) -> int:
        """Bytes that the kernel has not taken yet."""
        return len(self._out)

    def send(self, data: bytes) -> None:
        """Sends, or keeps what the socket does not take. Never blocks, never raises for the client's doings.

        Any thread. A client that is gone or leaves too much unread gets a `failure`, and its handler a poke.
        """
        with self._lock:
            if self.closed or self.failure is not None:
                return
            if not self._out:
                sent = self._send_now(data)
                if sent == len(data):
                    return  # nearly always
                data = data[sent:]
            self._out += data
            self._judge_output()
        if self._has_failed():
            self.owner.poke(self)

    def _has_failed(self) -> bool:
        """A call, because mypy would assume that `failure` is still None, and compiled code insist on it."""
        return self.failure is not None

    def flush(self) -> None:
        """Sends what waits, as far as the socket takes it. Handler thread, when it became writable."""
        with self._lock:
            while self._out and self.failure is None:
                sent = self._send_now(bytes(self._out[: 1 << 20]))
                del self._out[:sent]
                if sent == 0:
                    break

    def _send_now(self, data: bytes) -> int:
        """How many bytes went; goes on until the socket is full, so that epoll will tell when it is not."""
        total = 0
        try:
            total = send(self.sock, data)
            while total < len(data):
                total += send(self.sock, data[total:])
        except (BlockingIOError, InterruptedError):
            pass
        except OSError as error:
            self.failure = f"sending failed: {error.strerror or error}"
        return total

    def _judge_output(self) -> None:
        limit = MAX_PUSH_BYTES if self.subscribed else MAX_ANSWER_BYTES
        if not self.user.logged_in:
            limit = STRANGER_ANSWER_BYTES
        if len(self._out) > limit and self.failure is None:
            self.failure = f"it left {len(self._out)} bytes unread (limit {limit})"

    def deliver(self, answers: list[bytes]) -> None:
        """Sends a batch's answers and makes the connection free for the next batch. Whoever answered it.

        No wake-up is lost: the handler writes `waiting` and then reads `busy`; here `busy` is written and
        then `waiting` read. However the two interleave, at least one sees the other's write (Dekker): the
        handler goes on itself, or it is poked. Both is harmless. The order of the last two statements must
        not change.
        """
        data = answers[0] if len(answers) == 1 else b"".join(answers)
        self.answered_bytes = len(data)
        self.send(data)
        request = self.request
        if request is not None:
            self.request = None
            self.server.note_answers(self, request, answers)
        self.busy = False
        if self.waiting:
            self.owner.poke(self)

    def close(self) -> None:
        """Closes the socket; answers that come later are dropped. Handler thread; twice is harmless."""
        with self._lock:  # no other thread may be inside send() when the descriptor's number becomes free
            if self.closed:
                return
            self.closed = True
            self._out.clear()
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


def shown_address(address: object) -> str:
    """host:port of a socket's address, or what there is instead (a socket pair has none)."""
    if isinstance(address, tuple) and len(address) >= 2:
        return f"[{address[0]}]:{address[1]}" if ":" in str(address[0]) else f"{address[0]}:{address[1]}"
    return str(address) or "unix:0"


# --- Transactions ---

LocalCommands = dict[int, tuple[Command, Words]]


class Queue:
    """What was queued since MULTI. commands: for the log. local: those that the handler answers, by their
    place among all. size: bytes. aborted: EXEC will refuse, so nothing more is kept."""

    __slots__ = ("aborted", "commands", "local", "size")

    def __init__(self, size: int) -> None:
        self.commands: list[list[bytes]] = []
        self.local: LocalCommands = {}
        self.size = size
        self.aborted = False

    def abort(self, error: Error) -> Error:
        """Something was refused."""
        self.aborted = True
        self.commands, self.local = [], {}
        return error

    @property
    def length(self) -> int:
        """How many commands are queued."""
        return len(self.commands) + len(self.local)


# --- Pub/sub ---

MAX_SUBSCRIPTIONS = 10_000  # of one connection
_MAX_NAME_BYTES = LONGEST_PATTERN  # of a channel or pattern: they are kept


class Subscriptions:
    """Channels and patterns with their subscribers. Owned by the handler thread."""

    def __init__(self) -> None:
        self._channels: dict[bytes, set[Connection]] = {}
        self._patterns: dict[bytes, tuple[Matcher, set[Connection]]] = {}

    def wants(self, channel: bytes) -> bool:
        """Whether a message on this channel may have a listener. Any thread: it may be a moment old."""
        return channel in self._channels or bool(self._patterns)

    def subscribe(self, connection: Connection, names: list[bytes], pattern: bool) -> bytes:
        """Adds channels (or patterns): the confirmations, encoded. Raises RefusedError: nothing was done."""
        held = len(connection.channels) + len(connection.patterns)
        if held + len(names) > MAX_SUBSCRIPTIONS:
            raise RefusedError(f"ERR a client may have at most {MAX_SUBSCRIPTIONS} subscriptions")
        if any(len(name) > _MAX_NAME_BYTES for name in names):
            raise RefusedError(f"ERR a channel's name may have at most {_MAX_NAME_BYTES} bytes")
        confirmations = []
        for name in names:
            if pattern:
                connection.patterns.add(name)
                if name not in self._patterns:
                    self._patterns[name] = (glob_matcher(name), set())
                self._patterns[name][1].add(connection)
            else:
                connection.channels.add(name)
                self._channels.setdefault(name, set()).add(connection)
            confirmations.append(_confirm(connection, b"psubscribe" if pattern else b"subscribe", name))
        return b"".join(confirmations)

    def unsubscribe(self, connection: Connection, names: list[bytes], pattern: bool) -> bytes:
        """Removes channels (or patterns), all when none is named: the confirmations, encoded."""
        word = b"punsubscribe" if pattern else b"unsubscribe"
        held = connection.patterns if pattern else connection.channels
        wanted: list[bytes | None] = [*(names or sorted(held))] or [None]
        confirmations = []
        for name in wanted:
            if name is not None and name in held:
                held.discard(name)
                self._forget(connection, name, pattern)
            confirmations.append(_confirm(connection, word, name))
        return b"".join(confirmations)

    def remove(self, connection: Connection) -> None:
        """Ends all of a connection's subscriptions, without a word to it."""
        for name in connection.channels:
            self._forget(connection, name, pattern=False)
        for name in connection.patterns:
            self._forget(connection, name, pattern=True)
        connection.channels.clear()
        connection.patterns.clear()

    def subscribers(self) -> set[Connection]:
        """Every connection that listens to anything."""
        found: set[Connection] = set()
        return found.union(*self._channels.values(), *(members for _, members in self._patterns.values()))

    def _forget(self, connection: Connection, name: bytes, pattern: bool) -> None:
        members = self._patterns[name][1] if pattern else self._channels[name]
        members.discard(connection)
        if not members:
            if pattern:
                del self._patterns[name]
            else:
                del self._channels[name]

    def deliver(self, channel: bytes, payload: bytes) -> int:
        """Sends a message to all subscribers of the channel, once for each subscription that matches. Returns
        how many bytes that were."""
        size = 0
        listeners = self._channels.get(channel)
        if listeners:
            size += _push(listeners, [b"message", channel, payload])
        for pattern, (matches, members) in self._patterns.items():
            if matches(channel):
                size += _push(members, [b"pmessage", pattern, channel, payload])
        return size


def _confirm(connection: Connection, word: bytes, name: bytes | None) -> bytes:
    count = len(connection.channels) + len(connection.patterns)
    return encode_push([word, name, count], connection.protocol)


def _push(listeners: set[Connection], message: list[Reply]) -> int:
    encoded: dict[int, bytes] = {}
    size = 0
    for connection in listeners:
        data = encoded.get(connection.protocol)
        if data is None:
            data = encoded[connection.protocol] = encode_push(message, connection.protocol)
        connection.send(data)
        size += len(data)
    return size


# --- What the threads of one ClientServer share, and what they want of the node behind it ---


class Backend(Protocol):
    """The node, as the handler thread sees it."""

    def submit(self, request: Request) -> bool:
        """Hands a request to the worker, which answers it. False, taking nothing: too many are pending."""

    def status(self) -> NodeStatus:
        """The newest published snapshot."""


class Raw:
    """An answer that is encoded already (several confirmations in one, say)."""

    __slots__ = ("encoded",)

    def __init__(self, encoded: bytes) -> None:
        self.encoded = encoded


class InThread:
    """A function's answer that means: `work` takes long, so a thread of its own calls it for the reply. Only
    this connection waits. The command must be described as `alone`."""

    __slots__ = ("work",)

    def __init__(self, work: Callable[[], Reply]) -> None:
        self.work = work


class ServerState:
    """One a ClientServer. connections: the acceptor thread adds them, the handler takes them out."""

    def __init__(
        self, backend: Backend, settings: Settings, users: Users | None = None, meter: Meter | None = None
    ) -> None:
        self.backend = backend
        self.meter = meter or Meter()
        self.settings = settings
        self.users = users or Users()
        self.users.on_change.append(self._end_revoked)
        self.connections: dict[int, Connection] = {}  # by Connection.number
        self.numbers = itertools.count(1)
        self.single_bytes = min(SINGLE_BYTES, settings.limits.max_request_bytes)
        self.host = ""
        self.port = 0  # 0: not listening
        self._quiet_log = QuietLog(logging.getLogger(__name__))

    def warn(self, cause: str, address: str, text: str) -> None:
        """Log what a stranger can bring about as often as it likes: once a minute for each host and cause."""
        self._quiet_log.warning(cause, f"client {address.rpartition(':')[0]}", text)

    def _end_revoked(self) -> None:
        """Has the handler close the connections of users that the file has changed. Any thread."""
        for connection in list(self.connections.values()):
            if connection.user.revoked:
                connection.owner.poke(connection)

    def note_commands(self, commands: list[Words]) -> None:
        """Counts commands that the handler has taken."""
        calls, names = self.meter.calls, [words[0] for words in commands]
        if names.count(names[0]) == len(names) and names[0] in PLAIN:  # most pipelines repeat one command
            calls[names[0]] = calls.get(names[0], 0) + len(names)
            return
        for words in commands:
            name = words[0]
            if name not in PLAIN:
                name = name_of(words)
            calls[name] = calls.get(name, 0) + 1

    def note_answers(self, connection: Connection, request: Request, answers: list[bytes]) -> None:
        """Counts a request that was answered. It does little: whoever answers calls it each time.

        The time of a pipeline counts for its last command."""
        meter, took_s, count = self.meter, time.monotonic() - connection.last_s, request.count
        times = meter.writes if request.writes else meter.reads
        times.counts[bisect_left(times.bounds, took_s)] += count
        times.sum_s += took_s * count
        name, seconds = connection.last_command, meter.seconds
        seconds[name] = seconds.get(name, 0.0) + took_s * count
        meter.bytes_out += connection.answered_bytes
        if answers.count(OK_BYTES) < len(answers):
            self.note_kinds(answers, reads=not request.writes)
        if took_s >= SLOW_S:
            self._note_slow(connection, request.operations[0][1], took_s)

    def note_kinds(self, answers: list[bytes], reads: bool) -> None:
        """Counts errors, and of reads how many found something."""
        meter = self.meter
        if reads and max(answers) < b"%":  # a pipeline of GETs: texts and nulls alone, which begin with $
            misses = answers.count(NULL_BYTES[2])
            meter.misses += misses
            meter.hits += len(answers) - misses
            return
        for answer in answers:
            if not answer:
                continue
            kind = answer[0]
            if kind == _MINUS:
                meter.failed(answer)
            elif reads and kind in (_DOLLAR, _UNDERSCORE):
                if kind == _DOLLAR and answer[1] != _MINUS:
                    meter.hits += 1
                else:
                    meter.misses += 1

    def _note_slow(self, connection: Connection, words: Words, took_s: float) -> None:
        """words: of a pipeline the first command's."""
        name = name_of(words)
        if name.upper() == b"ONCE":
            name = name_of(words[3:])  # what it carries out
        if not name:  # EXEC asks for ~EXEC, with words that are for nodes only
            name = connection.last_command
            words = [name]
        shown = name.decode("ascii").upper()
        self.meter.slow_command(shown, words, took_s, connection.address, connection.name)


_MINUS, _DOLLAR, _UNDERSCORE = b"-$_"


def name_of(words: Words) -> bytes:
    """The name of the command, in any case; empty if clients have none like it."""
    if words[0] in PLAIN:
        return words[0]
    found = lookup(words)
    return b"" if isinstance(found, Error) else found.name
