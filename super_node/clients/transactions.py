"""MULTI, EXEC, DISCARD, WATCH and UNWATCH, and the queueing of commands inside a transaction.

EXEC submits the queued reads and writes as one internal command, ~EXEC, which every node executes atomically.
Queued commands of the kind CONNECTION, such as PING and INFO, do not go into the log. The client-handler
thread executes them after ~EXEC, and inserts their replies at the right positions. EXEC always ends the
transaction, even if it fails.

WATCH reads the applied index with the internal command ~VERSION. ~EXEC executes nothing if a watched key has
changed after that index.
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
from super_node.raft.sessions import MAX_NAME_BYTES
from super_node.security.users import Denied, User

_transactions = partial(command, kind=CONNECTION, group="transactions", quick=True)

MAX_COMMANDS = 16_384  # a transaction is applied in one step, which blocks the Raft loop
MAX_BYTES = 4 * 1024 * 1024  # a transaction, with its watched keys, must fit into a frame between nodes

_QUEUED = Simple("QUEUED")
_ABORTED = Error("EXECABORT Transaction discarded because of previous errors.")
_NOT_INSIDE = Error("ERR Command not allowed inside a transaction")
_TOO_LARGE = Error(f"ERR a transaction may have at most {MAX_COMMANDS} commands and {MAX_BYTES} bytes")
_TOO_MANY_WATCHED = Error(f"ERR the watched keys may have at most {MAX_BYTES} bytes")


class AskWorker:
    """The result of a command whose reply depends on a request to the state machine.

    The dispatcher submits `arguments`, and sends the client the result of `finish`.
    """

    __slots__ = ("bulk", "finish", "local", "words", "writes")

    def __init__(
        self,
        words: Arguments,
        writes: bool,
        finish: Callable[[bytes], bytes],
        local: LocalCommands | None = None,
        bulk: Admission | None = None,
    ) -> None:
        self.bulk = bulk
        self.words = words
        self.writes = writes
        self.finish = finish
        self.local = local


@_transactions("MULTI", arity=1, at_once=True, help="Begins a transaction")
def _multi(connection: Connection, _words: Arguments) -> Reply:
    if connection.queue is not None:
        return Error("ERR MULTI calls can not be nested")
    connection.queue = Queue(sum(map(len, connection.watched)))
    return OK


@_transactions("EXEC", arity=1, at_once=True, help="Executes the transaction as one log entry")
def _exec(connection: Connection, _words: Arguments) -> Reply | AskWorker:
    queue, watched = connection.queue, connection.watched
    if queue is None:
        return Error("ERR EXEC without MULTI")

    _end(connection)
    if queue.aborted:
        return _ABORTED
    if not queue.length and not watched:
        return []

    words = [b"~EXEC", encode_transaction(watched.items(), queue.commands)]
    hidden = [at for at, each in enumerate(queue.commands) if private_fields.must_hide(connection, each)]
    bulk = partial(costs.why_not_executed, connection.server, queue) if queue.bulk else None
    return AskWorker(words, True, partial(_executed, hidden), queue.local, bulk)


def _executed(hidden: list[int], answer: bytes) -> bytes:
    """Convert the reply of ~EXEC into EXEC's reply.

    `hidden` has the positions of the replies with private parts, which this client may not see."""
    if answer == NULL_BYTES[2]:
        return NULL_ARRAY  # a watched key has changed; only RESP2 has a separate null for arrays
    if not hidden or not answer.startswith(b"*"):
        return answer

    items = array_items(answer)
    for at in hidden:
        items[at] = private_fields.hide(items[at])
    return b"*%d\r\n" % len(items) + b"".join(items)


@_transactions("DISCARD", arity=1, at_once=True, help="Discards the transaction")
def _discard(connection: Connection, _words: Arguments) -> Reply:
    if connection.queue is None:
        return Error("ERR DISCARD without MULTI")
    _end(connection)
    return OK


@_transactions(
    "WATCH key [key ...]",
    arity=(2, ANY),
    keys=ALL,
    alone=True,
    at_once=True,
    help="Makes EXEC abort if one of these keys changes",
)
def _watch(connection: Connection, words: Arguments) -> Reply | AskWorker:
    if connection.queue is not None:
        return Error("ERR WATCH inside MULTI is not allowed")
    if sum(map(len, connection.watched)) + sum(map(len, words)) > MAX_BYTES:
        return _TOO_MANY_WATCHED
    return AskWorker([b"~VERSION"], writes=False, finish=partial(_watched, connection, words[1:]))


def _watched(connection: Connection, keys: Iterable[bytes], answer: bytes) -> bytes:
    """Record the index that ~VERSION has returned for each key, and return WATCH's reply."""
    if not answer.startswith(b":"):
        return answer

    index = int(answer[1:])
    for key in keys:
        connection.watched.setdefault(key, index)  # a key that is watched twice keeps its earlier index
    return OK_BYTES


@_transactions("UNWATCH", arity=1, help="Stops watching all keys")
def _unwatch(connection: Connection, _words: Arguments) -> Reply:
    connection.watched = {}
    return OK


def _end(connection: Connection) -> None:
    """End the transaction, and stop watching all keys."""
    connection.queue = None
    connection.watched = {}


def queue_instead(queue: Queue, found: Command, words: Arguments) -> Reply:
    """Queue a command inside MULTI and return QUEUED, or abort the transaction and return the error."""
    if not found.nested or found.kind not in (READ, WRITE, CONNECTION):
        return queue.abort(_NOT_INSIDE)
    if found.reach is Reach.MESSAGE and queue.subscribes:  # a message could overtake the confirmation
        return queue.abort(Error("ERR in a transaction, publish before you subscribe"))

    queue.subscribes = queue.subscribes or found.reach in (Reach.CHANNELS, Reach.PATTERNS)
    if not queue.aborted:
        queue.size += encoded_length(words)
        if queue.size > MAX_BYTES or queue.length == MAX_COMMANDS:
            return queue.abort(_TOO_LARGE)
        queue.bulk += found.bulk
        if found.kind is CONNECTION:
            queue.local[queue.length] = (found, words)
        else:
            queue.commands.append(words)
    return _QUEUED


def unfit(user: User, found: Command, words: Arguments) -> Error | None:
    """Run the command's `check`. Return the error if the command must not be logged, or else None.

    For ONCE, also rewrite `arguments` so that the session's name includes the user (machine/sessions.py)."""
    error = found.check(words) if found.check is not None else None
    if error is not None or found.name != b"ONCE":
        return error
    longest = MAX_NAME_BYTES - len(user.session_prefix)
    if len(words[1]) > longest:
        return Error(f"ERR a session's name must have 1 to {longest} bytes for user {user.name}")
    words[0] = ONCE_WITH_USER if user.session_prefix else ONCE_WITHOUT_USER
    words[1] = user.session_prefix + words[1]
    return None


def refused(connection: Connection, error: Error, words: Arguments) -> Error:
    """Return the reply to a rejected command, and record a missing permission in the ACL log.

    A rejected EXEC ends the transaction. Any other rejected command inside MULTI aborts the transaction."""
    if isinstance(error, Denied):
        context = "toplevel" if connection.queue is None else "multi"
        log = connection.server.users.log
        log.add(error.reason, error.what, connection.user.name, describe(connection), context)

    if words[:1] and words[0].upper() == b"EXEC":
        _end(connection)
        return Error(f"EXECABORT Transaction discarded because of: {error.removeprefix('ERR ')}")
    return error if connection.queue is None else connection.queue.abort(error)
