"""MULTI, EXEC, DISCARD, WATCH and UNWATCH, and the queueing of commands inside a transaction.

EXEC submits the queued reads and writes as one internal command, ~EXEC, which every node executes atomically.
Queued commands of the kind CONNECTION, such as PING and INFO, do not go into the Raft log. The client-handler
thread (clients/handler.py) executes them after ~EXEC, and inserts their replies at the right positions. EXEC
always ends the transaction, even if it fails.

WATCH gets the index of the last applied log entry, by a linearizable read of the internal command ~VERSION.
~EXEC executes nothing if a later entry has changed a watched key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from super_node.clients import costs, private_fields
from super_node.clients.bulk_queue import Admission
from super_node.clients.connection import Connection, LocalCommands, Queue
from super_node.clients.connection_commands import describe
from super_node.clients.resp import NULL_ARRAY, NULL_BYTES, OK_BYTES, array_items, encoded_length
from super_node.commands import (
    ALL,
    ANY,
    CONNECTION,
    OK,
    READ,
    WRITE,
    Arguments,
    Command,
    Error,
    Reach,
    Reply,
    Simple,
    command,
)
from super_node.machine.sessions import ONCE_WITH_USER, ONCE_WITHOUT_USER
from super_node.machine.transactions import encode_transaction
from super_node.raft.application.sessions import MAX_NAME_BYTES
from super_node.security.permissions import Denied, User

# `quick` commands run in the Raft loop's thread. MULTI does not queue a command that is marked as `at_once`.
_transactions = partial(command, kind=CONNECTION, group="transactions", quick=True)

MAX_COMMANDS = 16_384  # a transaction is applied in one step, which blocks the Raft loop
MAX_BYTES = 4 * 1024 * 1024  # a transaction, with its watched keys, must fit into one message between nodes

_QUEUED = Simple("QUEUED")
_ABORTED = Error("EXECABORT Transaction discarded because of previous errors.")
_NOT_INSIDE = Error("ERR Command not allowed inside a transaction")
_TOO_LARGE = Error(f"ERR a transaction may have at most {MAX_COMMANDS} commands and {MAX_BYTES} bytes")
_TOO_MANY_WATCHED = Error(f"ERR the watched keys may have at most {MAX_BYTES} bytes")


class DeferredReply:
    """The result of a command whose reply depends on a request to the state machine.

    The dispatcher submits `arguments`, and sends the client the result of `finish`.
    """

    __slots__ = ("admission", "arguments", "finish", "local", "writes")

    def __init__(
        self,
        arguments: Arguments,
        writes: bool,
        finish: Callable[[bytes], bytes],
        local: LocalCommands | None = None,
        admission: Admission | None = None,
    ) -> None:
        # Checks the cost of a ~EXEC. It is set only if a queued command can work through many keys or rows.
        self.admission = admission
        self.arguments = arguments
        self.writes = writes  # the request goes into the log
        self.finish = finish  # converts the encoded reply of the state machine into the client's reply
        self.local = local  # the queued commands that the client-handler thread executes after ~EXEC


@_transactions("MULTI", arity=1, at_once=True, help="Begins a transaction")
def _multi(connection: Connection, _arguments: Arguments) -> Reply:
    if connection.queue is not None:
        return Error("ERR MULTI calls can not be nested")
    connection.queue = Queue(sum(map(len, connection.watched)))  # the watched keys count toward MAX_BYTES
    return OK


@_transactions("EXEC", arity=1, at_once=True, help="Executes the transaction as one log entry")
def _exec(connection: Connection, _arguments: Arguments) -> Reply | DeferredReply:
    queue = connection.queue
    watched = connection.watched
    if queue is None:
        return Error("ERR EXEC without MULTI")

    _end(connection)
    if queue.aborted:
        return _ABORTED
    if not queue.length and not watched:
        return []

    arguments = [b"~EXEC", encode_transaction(watched.items(), queue.commands)]
    hidden = [
        position
        for position, queued in enumerate(queue.commands)
        if private_fields.must_hide(connection, queued)
    ]
    admission = partial(costs.why_not_executed, connection.server, queue) if queue.bulk else None
    return DeferredReply(arguments, True, partial(_finish_exec, hidden), queue.local, admission)


def _finish_exec(hidden: list[int], reply: bytes) -> bytes:
    """Convert the reply of ~EXEC into EXEC's reply.

    `hidden` has the positions of the replies with secrets that this client must not see. These secrets are
    removed (clients/private_fields.py)."""
    if reply == NULL_BYTES[2]:
        return NULL_ARRAY  # a watched key has changed; only RESP2 has a separate null for arrays
    if not hidden or not reply.startswith(b"*"):
        return reply

    items = array_items(reply)
    for position in hidden:
        items[position] = private_fields.hide(items[position])
    return b"*%d\r\n" % len(items) + b"".join(items)


@_transactions("DISCARD", arity=1, at_once=True, help="Discards the transaction")
def _discard(connection: Connection, _arguments: Arguments) -> Reply:
    if connection.queue is None:
        return Error("ERR DISCARD without MULTI")
    _end(connection)
    return OK


@_transactions(
    "WATCH key [key ...]",
    arity=(2, ANY),
    keys=ALL,
    alone=True,  # the client's earlier commands must finish before the index is read
    at_once=True,
    help="Makes EXEC abort if one of these keys changes",
)
def _watch(connection: Connection, arguments: Arguments) -> Reply | DeferredReply:
    if connection.queue is not None:
        return Error("ERR WATCH inside MULTI is not allowed")
    if sum(map(len, connection.watched)) + sum(map(len, arguments)) > MAX_BYTES:
        return _TOO_MANY_WATCHED
    return DeferredReply(
        [b"~VERSION"], writes=False, finish=partial(_finish_watch, connection, arguments[1:])
    )


def _finish_watch(connection: Connection, keys: Iterable[bytes], reply: bytes) -> bytes:
    """Record the index that ~VERSION has returned for each key, and return WATCH's reply."""
    if not reply.startswith(b":"):
        return reply

    index = int(reply[1:])
    for key in keys:
        connection.watched.setdefault(key, index)  # a key that is watched twice keeps its earlier index
    return OK_BYTES


@_transactions("UNWATCH", arity=1, help="Stops watching all keys")
def _unwatch(connection: Connection, _arguments: Arguments) -> Reply:
    connection.watched = {}
    return OK


def _end(connection: Connection) -> None:
    """End the transaction, and stop watching all keys."""
    connection.queue = None
    connection.watched = {}


def queue_command(queue: Queue, description: Command, arguments: Arguments) -> Reply:
    """Queue a command inside MULTI and return QUEUED, or abort the transaction and return the error."""
    if not description.nested or description.kind not in (READ, WRITE, CONNECTION):
        return queue.abort(_NOT_INSIDE)
    # Reject PUBLISH after SUBSCRIBE. A message is pushed at once, but the confirmation of SUBSCRIBE is part
    # of EXEC's reply. So the client could receive its own message before that confirmation.
    if description.reach is Reach.MESSAGE and queue.subscribes:
        return queue.abort(Error("ERR in a transaction, publish before you subscribe"))

    queue.subscribes = queue.subscribes or description.reach in (Reach.CHANNELS, Reach.PATTERNS)
    if not queue.aborted:
        queue.size += encoded_length(arguments)
        if queue.size > MAX_BYTES or queue.length == MAX_COMMANDS:
            return queue.abort(_TOO_LARGE)
        if description.bulk:
            queue.bulk += 1
        if description.kind is CONNECTION:
            queue.local[queue.length] = (description, arguments)
        else:
            queue.commands.append(arguments)
    return _QUEUED


def check_and_name_session(user: User, description: Command, arguments: Arguments) -> Error | None:
    """Run the command's `check`. Return the error if the command must not be logged, or else None.

    `ONCE session seq COMMAND …` executes a command at most once (machine/sessions.py). For ONCE, also rewrite
    `arguments` so that the session is named "user:session". No other user can then fetch the stored replies.
    On a node without a users file, `session_prefix` is empty, and the command is spelled "Once" to show
    that."""
    error = description.check(arguments) if description.check is not None else None
    if error is not None or description.name != b"ONCE":
        return error

    session = arguments[1]
    max_bytes = MAX_NAME_BYTES - len(user.session_prefix)
    if len(session) > max_bytes:
        return Error(f"ERR a session's name must have 1 to {max_bytes} bytes for user {user.name}")

    arguments[0] = ONCE_WITH_USER if user.session_prefix else ONCE_WITHOUT_USER
    arguments[1] = user.session_prefix + session
    return None


def refused(connection: Connection, error: Error, arguments: Arguments) -> Error:
    """Return the reply to a rejected command, and record a missing permission in the ACL log.

    A rejected EXEC ends the transaction. Any other rejected command inside MULTI aborts the transaction."""
    if isinstance(error, Denied):
        context = "toplevel" if connection.queue is None else "multi"
        log = connection.server.users.log
        log.add(error.reason, error.object_name, connection.user.name, describe(connection), context)

    if arguments[:1] and arguments[0].upper() == b"EXEC":
        _end(connection)
        return Error(f"EXECABORT Transaction discarded because of: {error.removeprefix('ERR ')}")
    return error if connection.queue is None else connection.queue.abort(error)
