"""Runs commands as a user. Every command of a user reaches the log through Dispatcher.run_as_user.

The dispatcher serves the clients of the Redis port, and code inside the node that acts for a user
(clients/asker.py). Each command passes these steps:

1. permissions (security/users.py), after catching up with the log if necessary (clients/catching_up.py);
2. validation (clients/validation.py) and the limit on its cost (clients/costs.py);
3. attribution, which adds the user's name for the ledger (clients/attribution.py).

The reads and writes of a batch (clients/connection.py) then become a Request for the worker, the thread that
runs the Raft loop. Commands of the kind CONNECTION, such as PING and INFO, need no Request. The worker
executes them if they are marked as `quick`. The client-handler thread (clients/handler.py) executes the
others, so that no client can delay Raft.
"""

from __future__ import annotations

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
from super_node.clients.connection import Connection, LocalCommands, ServerState
from super_node.clients.handler import Handler, carry_out
from super_node.clients.request import ClientRequest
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
    Arguments,
    Command,
    Error,
    Reach,
    Reply,
    is_bulk,
)
from super_node.machine.users import CHANGED, UserTable
from super_node.raft.request import Request
from super_node.security.users import permitted

MAX_PLANNED: Final = 256  # the most commands in a _Plan; it is low because ledger commands take longer


class Dispatcher:
    """Turns a connection's commands into requests. Only the worker may use it."""

    def __init__(
        self, server: ServerState, handler: Handler, repeats: tracking.Repeats, bulk: BulkQueue
    ) -> None:
        self._server = server
        self._handler = handler
        self._repeats = repeats
        self._bulk = bulk

    def run_as_user(self, connection: Connection, commands: list[Arguments]) -> Request | None:
        """Begin a batch as the connection's user. Return the request to submit now, or None if there is none.

        The commands in `user.plain`, such as SET and GET, are permitted for every key and need neither
        validation nor attribution. A batch of only such commands takes a fast path without a _Plan."""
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
        request = connection.request = ClientRequest(
            commands, writes, connection.protocol, connection.deliver
        )
        return request


class _Plan:
    """A batch that cannot take the fast path, so that each command is checked on its own.

    A command either gets its reply at once, or joins the batch's request, or is left to the client-handler
    thread. The plan puts the replies from these three sources back into the order of the commands.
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
        self._asked: list[Arguments] = []
        self._wrapped: list[int] = []  # the places in asked of the commands that name their user
        self._writes = False
        self._past_the_log = False  # asked is a command for the worker itself
        self._local: LocalCommands = {}
        self._need: Need | None = None  # of the command that was looked at last
        self._keys_read: Arguments = []  # by a client with CLIENT TRACKING
        self._invalidation = b""  # of those

    def make(self, commands: list[Arguments]) -> Request | None:
        """Add commands to the batch until a command has to wait for the earlier commands to finish.

        The remaining commands become the connection's backlog. Return the request to submit now, or None if
        there is none."""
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

        if commands[taken - 1][0] in PLAIN:  # even if the command has the wrong arity, as in Redis
            connection.last_command = commands[taken - 1][0]
        connection.server.note_commands(commands[:taken])

        if not self._asked:
            self._answered([])
            return None

        if self._keys_read:
            self._invalidation = tracking.invalidate(connection, self._keys_read)
        for at in self._wrapped:
            self._asked[at] = attribution.wrapped(
                self._user,
                self._asked[at],
                logged=self._writes,
                in_browser=attribution.is_in_browser(connection),
            )
        request = connection.request = ClientRequest(
            self._asked, self._writes, connection.protocol, self._answered
        )
        if self._user.mark and not self._writes:
            request.stays, request.on_done = True, self._answered_unless_changed
        elif self._user.mark and not self._past_the_log:
            request.commands = [[b"~AS", self._user.name.encode(), self._user.mark, *a] for a in self._asked]
        if self._has_bulk and self._writes:
            self._bulk.waiting.append((request, self._admission))
            return None
        return request

    def _take(self, words: Arguments) -> bool:
        """Check a command, and then reject it, queue it in a transaction, begin it, or defer it.

        A deferred command is left for the next batch. Return whether the batch can take more commands."""
        connection = self._connection
        # Each check that rejects the command replaces `command` with the error.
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

    def _needs_next_batch(self, found: Command, words: Arguments) -> bool:
        """Return whether the command cannot join the batch's request.

        A write takes all reads of its request into the log, so a write must not share it with a bulk read."""
        if _goes_alone(found, words):
            return True
        if found.kind is WRITE or found.name == b"EXEC":
            return self._has_bulk
        return found.kind is READ and found.bulk and self._writes

    def _begin(self, found: Command, words: Arguments) -> bool:
        """Begin a command that has passed all checks. Return whether the batch can take more commands."""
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

    def _ask(self, words: Arguments, writes: bool, gap: AskWorker | None, wraps: bool) -> None:
        if wraps:
            self._wrapped.append(len(self._asked))
        self._asked.append(words)
        self._answers.append(gap)
        self._writes = self._writes or writes

    def _answered_unless_changed(self, given: list[bytes]) -> None:
        """Finish the reads of a replicated user, or fail them if the user has changed.

        This check has to wait until now, when the node has applied all entries before the reads."""
        changed = self._user.revoked
        self._answered([encode_reply(CHANGED, 2)] * len(given) if changed else given)

    def _answered(self, given: list[bytes]) -> None:
        """Fill the placeholders with the request's replies, and deliver the batch's replies.

        If commands remain for the client-handler thread, that thread delivers the replies instead."""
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


def _goes_alone(found: Command, words: Arguments) -> bool:
    """Return whether the command needs a batch of its own, because it bypasses the log or takes long."""
    if found.kind is CONNECTION:
        return found.alone or not found.quick
    if found.kind is READ:
        return found.is_slow(words)
    return found.kind is not WRITE or is_bulk(found, words)


def _unfit(connection: Connection, found: Command, words: Arguments) -> Error | None:
    """Check a command that has a `check`, and rewrite its arguments in place into the form that is logged.

    Return the error if the command must not be logged, or else None."""
    error = make_fit_for_log(connection.server.users, words) if found.on is UserTable else None
    return error or unfit(connection.user, found, words)


def _is_array(answer: bytes) -> bool:
    return answer.startswith(b"*") and answer != NULL_ARRAY


def _not_while_subscribed(found: Command) -> Error:
    """Return the error for a subscribed RESP2 client, which could not tell the reply from a message."""
    return Error(
        f"ERR Can't execute '{found.shown_name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / "
        "QUIT / RESET are allowed in this context"
    )
