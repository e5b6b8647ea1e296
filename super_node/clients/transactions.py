"""MULTI, EXEC, DISCARD, WATCH and UNWATCH, and what becomes of commands meanwhile.

EXEC hands what was queued to the worker as one command, ~EXEC, which every node carries out in one piece.
Commands about the connection (PING, INFO) do not go into the log: the handler answers them when ~EXEC is
done, and puts each answer in its place. WATCH asks the worker for ~VERSION, the index that the keys must not
change after; ~EXEC compares. EXEC ends a transaction whatever it answers.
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

MAX_COMMANDS = 16_384  # the worker carries them out in one piece: about 20 ms
MAX_BYTES = 4 * 1024 * 1024  # of a transaction, watched keys included; it must fit into a frame between nodes

_QUEUED = Simple("QUEUED")
_ABORTED = Error("EXECABORT Transaction discarded because of previous errors.")
_NOT_INSIDE = Error("ERR Command not allowed inside a transaction")
_TOO_LARGE = Error(f"ERR a transaction may have at most {MAX_COMMANDS} commands and {MAX_BYTES} bytes")
_TOO_MANY_WATCHED = Error(f"ERR the watched keys may have at most {MAX_BYTES} bytes")


class AskWorker:
    """A function's answer that means: ask the worker, and answer what `finish` makes of the encoded answer.

    local: what the handler adds to the answer of ~EXEC.
    bulk: set if ~EXEC holds a bulk command.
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
    """Return EXEC's reply. hidden: the places of the replies that have parts which the client may not see."""
    if answer == NULL_BYTES[2]:
        return NULL_ARRAY  # RESP3 has only one null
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
    if not answer.startswith(b":"):
        return answer
    index = int(answer[1:])
    for key in keys:
        connection.watched.setdefault(key, index)  # of two WATCHes the earlier one counts
    return OK_BYTES


@_transactions("UNWATCH", arity=1, help="Stops watching all keys")
def _unwatch(connection: Connection, _words: Arguments) -> Reply:
    connection.watched = {}
    return OK


def _end(connection: Connection) -> None:
    """The transaction is over: nothing is queued or watched any more."""
    connection.queue = None
    connection.watched = {}


def queue_instead(queue: Queue, found: Command, words: Arguments) -> Reply:
    """Inside MULTI: queues a command, or refuses it."""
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
    """Why a command with a `check` cannot go into the log. Else None, and ONCE's words say whose session it
    is: machine/sessions.py."""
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
    """What a command that `permitted` refuses is answered; EXEC that is refused ends the transaction."""
    if isinstance(error, Denied):
        context = "toplevel" if connection.queue is None else "multi"
        log = connection.server.users.log
        log.add(error.reason, error.what, connection.user.name, describe(connection), context)
    if words[:1] and words[0].upper() == b"EXEC":
        _end(connection)
        return Error(f"EXECABORT Transaction discarded because of: {error.removeprefix('ERR ')}")
    return error if connection.queue is None else connection.queue.abort(error)
