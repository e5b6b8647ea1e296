"""A client's connection: its socket, its session state, and the output that has not been sent yet.

A *batch* is a run of commands from one connection that are executed and replied to together. A connection has
at most one batch in progress. During a batch, nothing more is read from the socket, so further input stays in
the kernel and TCP applies back-pressure. Reading also pauses while the client leaves output unread.

The worker, which is the thread that runs the Raft loop, owns a connection. The exception is a batch that the
worker has passed to the client-handler thread (clients/handler.py). That thread then owns the session state,
which reset_session() lists, until it calls deliver(). Any thread may call send(), drop() and poke().

A *replicated user* is stored in the replicated state, not in the node's users file. Before the node looks up
such a user, it must *catch up*, which means applying all committed log entries (clients/logins.py).

This module also defines Queue, which holds a transaction's commands, and ServerState, which all connections
of the port share.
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
from super_node.raft.application.meter import SLOW_S
from super_node.raft.application.request import Request
from super_node.raft.security.tls import TlsSocket
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.system.sockets import Poller, Stream, send, send_waiting
from super_node.raft.text.formatting import shown_address
from super_node.security.certificate_login import certified_user
from super_node.security.permissions import User
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.status import NodeStatus
from super_node.status.meter import Meter

# The Redis version that the node reports. With client-side caching on, redis-py rejects a server below 7.4.
REDIS_VERSION = "7.4.0"

TARGET_REPLY_BYTES: Final = 4 * 1024 * 1024  # batches are sized so that their replies stay roughly below this
MAX_UNREAD_BYTES = 64 * 1024 * 1024  # a client that leaves more output unread is disconnected
MAX_PUSH_BYTES = 8 * 1024 * 1024  # replaces MAX_UNREAD_BYTES for a subscriber, whose messages keep arriving

# A client that has not logged in could be anybody, so it gets tight limits.
PRE_AUTH_ARGUMENTS = 10  # the most arguments in one command
PRE_AUTH_ARGUMENT_BYTES = 16 * 1024  # the longest argument
PRE_AUTH_UNREAD_BYTES = 64 * 1024  # replaces MAX_UNREAD_BYTES
# How often the node will catch up for such a client. Each time costs the leader a round trip to a quorum.
PRE_AUTH_LOOKUPS = 8
MAX_WRONG_PASSWORDS = 3  # a connection is closed after this many failed logins
GRACE_S = 10.0  # how long a client has to log in, and how long it may keep sending after a protocol error


class Connection:
    """One client's connection. The module's docstring says which thread may use which part."""

    def __init__(self, sock: Stream, address: str, server: ServerState) -> None:
        """Take over a connected socket. `address` is the client's address, formatted for display."""
        sock.setblocking(False)
        self.sock = sock
        self.tls = sock if isinstance(sock, TlsSocket) else None
        self.address = address
        self.local_address = shown_address(sock.getsockname())
        self.number = next(server.numbers)
        self.server = server
        self.parser = RequestParser(server.settings.limits.max_request_bytes)
        self.created_s = monotonic()
        self.last_s = self.created_s  # when the latest batch began
        # The latest command's name, in upper or lower case. Empty if it was unknown or not permitted.
        self.last_command = b""
        self.is_page = False  # the client is one of this node's web pages (clients/asker.py)
        self.wrong_passwords = 0
        self.lookups = 0  # how often the node has tried to catch up while the client was not logged in
        # The outcome of the node's attempt to catch up for the next command (clients/catching_up.py). It is
        # OK, an error, or None if there is no current attempt.
        self.caught_up: Reply = None
        self.reset_session()

        self.backlog: list[Arguments] = []  # parsed commands that wait for the current batch to end
        self.batch_limit = 32  # the most commands that the next batch may have
        self.batch_size = 0  # the number of commands in the latest batch
        self.reply_bytes = 0  # the size of the latest batch's replies
        self.busy = False  # a batch is in progress, or the node is catching up for this connection
        self.request: Request | None = None  # the reads and writes of the batch in progress
        self.registered = False  # the socket is registered with the worker's poller
        self.poked = False  # the connection is in ServerState.ready
        self.may_have_input = False  # the socket may have unread input
        self.hangup = False  # the client has closed its side, so the socket must be read to its end
        self.refused = False  # the client has been sent a protocol error
        self.closing = False  # the connection is to be closed once all output has been sent
        self.closed = False
        self.failure: str | None = None  # if set, the reason why the worker must close the connection at once

        self.output = bytearray()  # the output that the kernel has not accepted yet
        self._lock = threading.Lock()  # held for one send, so that replies and messages do not interleave
        # send() calls these methods directly, because `with` is slow in compiled code.
        self._acquire = self._lock.acquire
        self._release = self._lock.release

    def reset_session(self) -> None:
        """Reset the session state to that of a new connection. The caller must end subscriptions first."""
        name = "" if self.tls is None else certified_user(self.tls, self.server.settings.cluster.name)
        users = self.server.users
        # The name in the client's certificate, if it may be the name of a replicated user. It is set only
        # until the node has caught up and looked the user up.
        self.pending_certificate_user = name if users.may_be_replicated(name) else ""
        self.lookup_error: Error | None = None  # set if that lookup has failed
        self.user: User = users.default if self.pending_certificate_user else users.initial_user(name)

        self.protocol = 2  # the RESP version
        self.name = b""
        self.library = b""
        self.library_version = b""
        self.channels: set[bytes] = set()
        self.patterns: set[bytes] = set()
        self.shards: set[bytes] = set()  # sharded channels
        self.tracking = False  # CLIENT TRACKING is on (clients/tracking.py)
        self.queue: Queue | None = None  # set between MULTI and EXEC (clients/transactions.py)
        self.watched: dict[bytes, int] = {}  # for each watched key, the applied index at the time of WATCH

    @property
    def subscribed(self) -> bool:
        """Whether messages may be pushed to this client."""
        return bool(self.channels or self.patterns or self.shards)

    def poke(self) -> None:
        """Ask the worker to serve this connection soon."""
        if not self.poked:
            self.poked = True
            self.server.ready.append(self)
            self.server.poller.wake()

    def drop(self, reason: str) -> None:
        """Ask the worker to close this connection. Nothing more is sent to the client."""
        self.failure = self.failure or reason
        self.poke()

    def send(self, data: bytes) -> None:
        """Send data without blocking, and buffer the part that the socket does not accept.

        Drop the connection if sending fails, or if the client leaves too much output unread."""
        self._acquire()
        try:
            if self.closed or self.failure is not None:
                return
            sent = 0 if self.output else send(self.sock, data)
            if sent < len(data):
                self._buffer_output(data[sent:])
        except OSError as error:
            self.drop(f"sending failed: {error.strerror or error}")
        finally:
            self._release()

    def _buffer_output(self, data: bytes) -> None:
        self.output += data
        if len(self.output) == len(data):
            # The buffer was empty until now, so ask the worker to flush it. Waiting for epoll is not enough:
            # it may already have reported the socket as writable, and it does not repeat that event.
            self.poke()

        limit = MAX_PUSH_BYTES if self.subscribed else MAX_UNREAD_BYTES
        if not self.user.logged_in:
            limit = PRE_AUTH_UNREAD_BYTES
        if len(self.output) > limit:
            self.drop(f"it left {len(self.output)} bytes unread (limit {limit})")

    def flush(self) -> None:
        """Send as much of the buffered output as the socket accepts."""
        with self._lock:
            try:
                send_waiting(self.sock, self.output)
            except OSError as error:
                self.drop(f"sending failed: {error.strerror or error}")

    def deliver(self, replies: list[bytes]) -> None:
        """Send a batch's replies, and free the connection for the next batch.

        The client-handler thread can call this method just as new input arrives, and that input must not be
        overlooked. The worker sets `may_have_input` and then reads `busy`, while this method clears `busy`
        and then reads `may_have_input`. As in Dekker's algorithm, at least one thread sees the other's write.
        So either the worker reads the input at once, or this method pokes the worker.
        """
        data = replies[0] if len(replies) == 1 else b"".join(replies)
        self.reply_bytes = len(data)
        self.server.record_replies(self, replies)  # first, so that whoever has a reply finds it counted
        self.send(data)

        self.request = None
        self.busy = False
        has_input = self.may_have_input or bool(self.backlog) or self.parser.ready
        must_close = self.closing or self.server.stopping or self.parser.error is not None
        # If the client is not logged in, the worker must start the GRACE_S for logging in (clients/port.py).
        if has_input or must_close or not self.user.logged_in:
            self.poke()

    def close(self) -> None:
        """Close the socket, unless it is already closed. Replies that arrive later are discarded."""
        # Without the lock, a send() on another thread could write to a new socket that reuses the descriptor.
        with self._lock:
            if self.closed:
                return
            self.closed = True
            self.output.clear()
            close_gently(self.sock)

    def __repr__(self) -> str:
        return f"client {self.number} ({self.address})"


def close_gently(sock: Stream) -> None:
    """Close a socket without losing the data that was just sent.

    The input is drained first, because closing a socket with unread input makes the kernel send a reset."""
    try:
        sock.setblocking(False)
        sock.shutdown(socket.SHUT_WR)
        for _ in range(16):  # bounded, because a client may never stop sending
            if not sock.recv(65536):
                break
    except OSError:
        pass  # the client has already disconnected, or there is nothing more to read
    finally:
        sock.close()


# --- Transactions ---

# Commands for the client-handler thread, by their position in a batch or in a transaction.
LocalCommands = dict[int, tuple[Command, Arguments]]


class Queue:
    """The commands that a client has queued since MULTI."""

    __slots__ = ("aborted", "bulk", "commands", "local", "size", "subscribes")

    def __init__(self, size: int) -> None:
        self.commands: list[list[bytes]] = []  # the reads and writes, which go into the log
        self.local: LocalCommands = {}  # the commands that the client-handler thread executes
        self.size = size  # the bytes of the commands and of the watched keys
        self.bulk = 0  # the number of commands that can work through many keys or rows, such as KEYS
        self.aborted = False  # EXEC will fail, so no more commands are stored
        self.subscribes = False  # one of the commands subscribes to a channel or a pattern

    def abort(self, error: Error) -> Error:
        """Mark the transaction as failed, discard its commands, and return `error`."""
        self.aborted = True
        self.commands = []
        self.local = {}
        return error

    def all_commands(self) -> list[Arguments]:
        """Return the commands in the order in which they run: first `commands`, then `local`."""
        return [*self.commands, *[arguments for _, arguments in self.local.values()]]

    @property
    def length(self) -> int:
        """The number of queued commands."""
        return len(self.commands) + len(self.local)


# --- The state that the threads of one ClientServer share, and their interface to the node ---


class Backend(Protocol):
    """The parts of the node that the client port uses."""

    mailbox: Mailbox  # carries published messages to and from the other nodes
    machine: Machine  # the replicated state machine, which only the worker may read

    def status(self) -> NodeStatus:
        """Return the status that the node has published most recently."""

    def rules_in_force(self) -> int:
        """Return the rules version that is active as of the last entry that this node has applied."""

    def why_not_paying(self) -> Error | None:
        """Return the error for a command that pays, while the cluster may have a later history."""

    def is_member(self) -> bool:
        """Return whether this node is a member of the cluster, according to its own state."""


class Raw:
    """A reply that is already encoded, such as the several confirmations of one SUBSCRIBE."""

    __slots__ = ("encoded",)

    def __init__(self, encoded: bytes) -> None:
        self.encoded = encoded


class ServerState:
    """The state that all connections and threads of one ClientServer share."""

    def __init__(
        self, backend: Backend, settings: Settings, poller: Poller, users: Users, meter: Meter
    ) -> None:
        self.backend = backend
        self.settings = settings
        self.poller = poller
        self.meter = meter
        self.users = users
        self.users.on_change.append(self._close_revoked)
        # By Connection.number. The acceptor thread adds connections, and the worker removes them.
        self.connections: dict[int, Connection] = {}
        self.ready: deque[Connection] = deque()  # the connections that the worker should serve next
        self.subscriptions = Subscriptions()
        self.numbers = itertools.count(1)
        self.stopping = False  # once set, no commands are accepted and idle connections are closed
        self.host = ""
        self.port = 0  # 0 until the server listens
        self._quiet_log = QuietLog(logging.getLogger(__name__))

    def warn(self, cause: str, address: str, text: str) -> None:
        """Log a warning at most once a minute per host and cause, so that a client cannot flood the log."""
        self._quiet_log.warning(cause, f"client {address.rpartition(':')[0]}", text)

    def _close_revoked(self) -> None:
        """Ask the worker to close the connections whose user has changed. Any thread may call this."""
        for connection in list(self.connections.values()):
            if connection.user.revoked:
                connection.poke()

    def record_commands(self, commands: list[Arguments]) -> None:
        """Count the commands by name, for the metrics.

        Most pipelines repeat one command, so a run of commands with the same name is counted in one step."""
        calls = self.meter.calls
        run_start = 0
        for run_end in range(1, len(commands) + 1):
            name = commands[run_start][0]
            if name not in PLAIN:  # PLAIN has the simple one-word commands, such as GET and SET
                name = name_of(commands[run_start])
            elif run_end < len(commands) and commands[run_end][0] == name:
                continue  # the run goes on
            calls[name] = calls.get(name, 0) + run_end - run_start
            run_start = run_end

    def record_replies(self, connection: Connection, replies: list[bytes]) -> None:
        """Update the metrics with a batch's replies. The batch's time is attributed to its last command."""
        meter = self.meter
        request = connection.request
        meter.bytes_out += connection.reply_bytes
        for reply in replies:  # a batch whose replies are all OK has no errors, hits or misses to count
            if reply is not OK_BYTES:
                self._record_outcomes(connection, replies, reads=request is not None and not request.writes)
                break
        if request is None:
            return

        took_s = monotonic() - connection.last_s
        count = request.count
        if took_s >= SLOW_S and name_of(request.commands[0]) in (b"FLEET TEST", b"FLEET TESTALL"):
            return  # these commands wait for an outside service, so their time says nothing about this node

        times = meter.writes if request.writes else meter.reads
        times.add(took_s, count)
        name = connection.last_command
        seconds = meter.seconds
        seconds[name] = seconds.get(name, 0.0) + took_s * count
        if took_s >= SLOW_S * meter.slow_factor:  # the factor grows with the round trip time between nodes
            self._record_slow(connection, request.commands[0], took_s)

    def _record_outcomes(self, connection: Connection, replies: list[bytes], reads: bool) -> None:
        """Count the errors among the replies. If the batch only reads, also count its hits and misses.

        Log a warning for an unknown Lua script, because some libraries hide that error from their users."""
        meter = self.meter
        for reply in replies:
            if not reply:
                continue
            kind = reply[0]
            if kind == _MINUS:
                meter.failed(reply)
                # Only EVAL gets this error. EVALSHA gets NOSCRIPT, after which a library retries with EVAL.
                if reply.startswith(_UNKNOWN_SCRIPT):
                    self.warn("script", connection.address, f"was answered: {reply[1:].decode().strip()}")
            elif reads and kind in (_DOLLAR, _UNDERSCORE):
                if kind == _DOLLAR and reply[1] != _MINUS:  # a null is "$-1" in RESP2, and "_" in RESP3
                    meter.hits += 1
                else:
                    meter.misses += 1

    def _record_slow(self, connection: Connection, arguments: Arguments, took_s: float) -> None:
        """Add a command to the slow log, without its secrets. For a pipeline, pass the first command."""
        arguments = unwrapped(arguments)  # without the internal wrappers that name the user, such as ~AS
        name = name_of(arguments)
        if name.upper() == b"ONCE":
            # `ONCE session seq COMMAND …` makes COMMAND safe to retry. Record it under COMMAND's name.
            name = name_of(arguments[3:])
        elif name == b"ACL SETUSER":
            arguments = arguments[:3]  # drop the ACL rules, which can contain password hashes
        if name in _WITH_SECRETS:
            arguments = name.split()
        if not name:  # an internal command, such as the ~EXEC that is submitted for EXEC
            name = connection.last_command
            arguments = [name]

        shown_name = name.decode("ascii").upper()
        self.meter.slow_command(shown_name, arguments, took_s, connection.address, connection.name)


# The slow log shows these commands without arguments. An address, a URL or a header can contain a secret, and
# the payment account in OWNER SET is private.
_WITH_SECRETS = (
    b"FOLLOWER NOTIFY",
    b"FOLLOWER CHECK",
    b"FOLLOWER SET",
    b"FLEET APPLY",
    b"FLEET EDIT",
    b"FLEET UNDO",
    b"OWNER SET",
    b"SETTINGS SET",
)
_MINUS: Final = ord("-")
_DOLLAR: Final = ord("$")
_UNDERSCORE: Final = ord("_")
_UNKNOWN_SCRIPT: Final = f"-{UNKNOWN} ".encode()


def name_of(arguments: Arguments) -> bytes:
    """Return the command's name in upper or lower case, or b"" if it is not a valid client command."""
    if arguments[0] in PLAIN:
        return arguments[0]
    command = lookup(arguments)
    return b"" if isinstance(command, Error) else command.name
