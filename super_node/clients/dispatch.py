"""Runs commands as a user. Every command of a user reaches the Raft log through Dispatcher.run_as_user.

The dispatcher serves the clients of the Redis port, and code inside the node that acts for a user
(clients/asker.py). Each command passes these steps:

1. permissions (security/permissions.py), after catching up with the log if needed (clients/catching_up.py);
2. validation (clients/validation.py) and the limit on its cost (clients/costs.py);
3. attribution (clients/attribution.py), which adds the user's name to commands for the ledger. The ledger is
   the part of the replicated state with the scored services, their points and their pay.

A *batch* is a run of commands from one connection that are replied to together. Its reads and writes become a
Request for the worker, the thread that runs the Raft loop. Commands of the kind CONNECTION, such as PING and
INFO, need no Request. The worker executes them if they are marked as `quick`. The client-handler thread
(clients/handler.py) executes the others, so that no client can delay Raft.

A *bulk* command, such as KEYS, can work through many keys or rows in one call. If a request with such a
command goes into the log, it first waits in the BulkQueue, which lets one request through at a time.

To *catch up* means that this node applies all committed log entries before it runs a command.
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
from super_node.clients.acl_commands import prepare_for_log
from super_node.clients.bulk_queue import Admission, BulkQueue
from super_node.clients.catching_up import Need
from super_node.clients.connection import Connection, LocalCommands, ServerState
from super_node.clients.handler import Handler, execute_locally
from super_node.clients.request import ClientRequest
from super_node.clients.resp import NULL_ARRAY, array_items, encode_reply
from super_node.clients.transactions import DeferredReply, check_and_name_session, queue_command, refused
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
from super_node.raft.application.request import Request
from super_node.security.permissions import permitted

# The most commands that a _Plan passes on for execution. A batch on the fast path of run_as_user() can have
# 1,024 (clients/port.py). This limit is lower, because commands for the ledger take longer than SET and GET.
MAX_PLANNED: Final = 256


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
            return _Plan(connection, self._handler, self._repeats, self._bulk).build(commands)

        plain = connection.user.plain
        writes = False
        for arguments in commands:
            row = plain.get(arguments[0])  # the minimum arity, the maximum arity, and whether it writes
            if row is None or not row[0] <= len(arguments) <= row[1]:
                return _Plan(connection, self._handler, self._repeats, self._bulk).build(commands)
            writes = writes or row[2]

        self._server.record_commands(commands)
        connection.last_command = commands[-1][0]
        request = ClientRequest(commands, writes, connection.protocol, connection.deliver)
        connection.request = request
        return request


class _Plan:
    """A batch that cannot take the fast path. Each command is checked on its own.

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
        self._has_bulk = False  # the request has a bulk command, possibly inside a transaction or a wrapper
        self._admission: Admission | None = None  # checks the cost of a transaction with bulk commands
        self._user = connection.user
        # One item for each command that is not in `_local`. Bytes are a finished reply. None is a placeholder
        # for the request's reply. A DeferredReply is a placeholder that also converts the request's reply.
        self._replies: list[bytes | DeferredReply | None] = []
        self._request_commands: list[Arguments] = []
        self._wrapped: list[int] = []  # the positions in `_request_commands` that need attribution
        self._writes = False  # the request has a command other than a read
        # The request has a command of the kind LEADER, which the leader's worker executes, or of the kind
        # NODE, which this node's worker executes. Such a command is not itself appended to the log.
        self._bypasses_log = False
        # The end of the batch, for the client-handler thread: one command, or several commands that publish.
        self._local: LocalCommands = {}
        self._need: Need | None = None  # whether the command that was checked last needs the node to catch up
        self._keys_read: Arguments = []  # the keys that the batch reads, if CLIENT TRACKING is on
        self._invalidation = b""  # the message that tells the client not to cache those keys (tracking.py)

    def build(self, commands: list[Arguments]) -> Request | None:
        """Add commands to the batch until a command has to wait for the earlier commands to finish.

        The remaining commands become the connection's backlog. Return the request to submit now, or None if
        there is none."""
        connection = self._connection
        for arguments in commands:
            # After a command for the client-handler thread, only PUBLISH or SPUBLISH can join the batch.
            if self._local and arguments[0].upper() not in pubsub.PUBLISHING:
                break
            if not self._take(arguments) or len(self._request_commands) + len(self._local) == MAX_PLANNED:
                break

        taken = len(self._replies) + len(self._local)
        connection.backlog = commands[taken:]
        if not taken:  # the first command has to wait until the node has caught up with the log
            return catching_up.request(connection, briefly=self._need is Need.BRIEFLY)

        # PLAIN has the simple commands, such as GET. As in Redis, CLIENT LIST shows such a command as the
        # latest one even if it had the wrong number of arguments.
        if commands[taken - 1][0] in PLAIN:
            connection.last_command = commands[taken - 1][0]
        connection.server.record_commands(commands[:taken])

        if not self._request_commands:
            self._on_replies([])
            return None

        if self._keys_read:
            self._invalidation = tracking.invalidate(connection, self._keys_read)
        for position in self._wrapped:
            self._request_commands[position] = attribution.wrapped(
                self._user,
                self._request_commands[position],
                logged=self._writes,
                in_browser=connection.is_page,
            )

        request = ClientRequest(self._request_commands, self._writes, connection.protocol, self._on_replies)
        connection.request = request
        # Only a user that is stored in the replicated state has a `rules_hash`, the hash of its ACL rules.
        # The user may have changed in an entry that this node has not applied yet, so it is checked again:
        # - Reads are never forwarded to the leader. A linearizable read makes this node apply that entry, and
        #   the user is checked before the replies are sent.
        # - Writes are wrapped in the internal command ~AS, which fails if the user's hash has changed.
        if self._user.rules_hash and not self._writes:
            request.must_read_locally = True
            request.on_done = self._on_replies_unless_revoked
        elif self._user.rules_hash and not self._bypasses_log:
            request.commands = [
                [b"~AS", self._user.name.encode(), self._user.rules_hash, *inner]
                for inner in self._request_commands
            ]

        if self._has_bulk and self._writes:
            self._bulk.waiting.append((request, self._admission))
            return None
        return request

    def _take(self, arguments: Arguments) -> bool:
        """Check a command and add it to the batch. Return whether the batch can take more commands.

        The command is rejected, queued in a transaction, or begun. If it cannot run yet, it is left for the
        next batch instead."""
        connection = self._connection
        # Each check that rejects the command replaces `command` with the error.
        command = permitted(connection.user, arguments)
        connection.last_command = b"" if isinstance(command, Error) else command.name

        if connection.lookup_error is not None and logins.relies_on_certificate(connection, arguments):
            command = connection.lookup_error  # the node could not look up the user in the certificate
            connection.closing = True
        elif not isinstance(command, Error) and not self._local:  # a run of PUBLISH catches up only once
            self._need = catching_up.need_of(connection, command, arguments)
            if self._need is not None and connection.caught_up is None:
                return False
            if self._need is Need.MUST and isinstance(connection.caught_up, Error):
                command = connection.caught_up
        # Forget a success, so that the next command catches up again. Only consecutive RAFT BACKUP commands,
        # which download one backup in pieces, share a success.
        if connection.caught_up is OK and connection.last_command != b"RAFT BACKUP":
            connection.caught_up = None

        if not isinstance(command, Error) and command.reach is Reach.MESSAGE:  # PUBLISH or SPUBLISH
            command = pubsub.why_not_published(connection, arguments) or command
        elif not isinstance(command, Error) and (command.kind is WRITE or command.bulk):
            error = validation.why_not_logged(connection, command, arguments)
            command = error or costs.why_not_run(connection, command, arguments) or command

        reply: Reply
        if isinstance(command, Error):
            reply = refused(connection, command, arguments)
        elif connection.queue is not None and not command.at_once:  # at_once: EXEC, DISCARD and the like
            reply = queue_command(connection.queue, command, arguments)
        elif connection.protocol == 2 and connection.subscribed and not command.subscribed:
            # `command.subscribed` marks the few commands that RESP2 allows while the client is subscribed.
            reply = _not_while_subscribed(command)
        elif self._request_commands and self._needs_next_batch(command, arguments):
            # This test must precede _prepare. The next batch checks the command again, and _prepare would
            # then rewrite its arguments a second time.
            return False
        elif command.check is not None and (error := _prepare(connection, command, arguments)) is not None:
            reply = error
        else:
            return self._begin(command, arguments)
        self._replies.append(encode_reply(reply, connection.protocol))
        return True

    def _needs_next_batch(self, command: Command, arguments: Arguments) -> bool:
        """Return whether the command cannot join the batch's request.

        If a request has a write, its reads go into the log too, and every node may have to execute them. So a
        write must not share a request with a bulk read."""
        if _needs_own_batch(command, arguments):
            return True
        if command.kind is WRITE or command.name == b"EXEC":
            return self._has_bulk
        return command.kind is READ and command.bulk and self._writes

    def _begin(self, command: Command, arguments: Arguments) -> bool:
        """Begin a command that has passed all checks. Return whether the batch can take more commands."""
        alone = _needs_own_batch(command, arguments)
        wraps = attribution.concerns_ledger(self._connection, command, arguments)
        if self._connection.tracking:
            self._keys_read += tracking.keys_read(self._connection, command, arguments)

        if command.kind is not CONNECTION:
            self._bypasses_log = command.kind is LEADER or command.kind is NODE
            if not self._bypasses_log and is_bulk(command, arguments):
                self._has_bulk = True
            writes = command.kind is not READ
            # Some users must not see the secrets in the reply of FOLLOWER INFO.
            hides = private_fields.must_hide(self._connection, arguments)
            placeholder = DeferredReply(arguments, writes, private_fields.hide) if hides else None
            self._add_to_request(arguments, writes, placeholder, wraps)
        elif not command.quick:
            self._local[len(self._replies) + len(self._local)] = (command, arguments)
            return command.reach is Reach.MESSAGE  # only another PUBLISH or SPUBLISH may follow
        elif isinstance(reply := execute_locally(self._connection, command, arguments), DeferredReply):
            # The command is EXEC or WATCH, which submits an internal command in its place.
            self._add_to_request(reply.arguments, reply.writes, reply, wraps)
            if reply.admission is not None:
                self._has_bulk = True
                self._admission = reply.admission
            # An EXEC ends the batch if it has commands for the client-handler thread, or bulk commands.
            return not (alone or reply.local or reply.admission)
        else:
            self._replies.append(reply)
        return not alone

    def _add_to_request(
        self, arguments: Arguments, writes: bool, placeholder: DeferredReply | None, wraps: bool
    ) -> None:
        if wraps:
            self._wrapped.append(len(self._request_commands))
        self._request_commands.append(arguments)
        self._replies.append(placeholder)
        self._writes = self._writes or writes

    def _on_replies_unless_revoked(self, request_replies: list[bytes]) -> None:
        """Finish the reads of a user from the replicated state, or fail them if the user has changed.

        Only now is the check reliable: to serve the linearizable reads, the node has applied every entry that
        was committed before them, including any entry that changed the user."""
        changed = self._user.revoked
        self._on_replies([encode_reply(CHANGED, 2)] * len(request_replies) if changed else request_replies)

    def _on_replies(self, request_replies: list[bytes]) -> None:
        """Fill the placeholders with the request's replies, and deliver the batch's replies.

        If commands remain for the client-handler thread, that thread delivers the replies instead."""
        replies: list[bytes] = []
        remaining = iter(request_replies)
        for planned in self._replies:
            if planned is None:
                replies.append(next(remaining))
            elif isinstance(planned, DeferredReply):
                replies.append(planned.finish(next(remaining)))
            else:
                replies.append(planned)

        if self._invalidation:
            self._repeats.add(self._connection, self._invalidation, monotonic())

        last = self._replies[-1] if self._replies else None
        if self._local:
            self._handler.finish(self._connection, replies, self._local)
        elif isinstance(last, DeferredReply) and last.local and _is_array(replies[-1]):
            # EXEC has succeeded. The handler inserts the replies of the local commands into EXEC's array.
            items = array_items(replies.pop())
            replies.append(b"*%d\r\n" % (len(items) + len(last.local)))
            local = {len(replies) + position: queued for position, queued in last.local.items()}
            self._handler.finish(self._connection, replies + items, local)
        else:
            self._connection.deliver(replies)


def _needs_own_batch(command: Command, arguments: Arguments) -> bool:
    """Return whether the command needs a batch of its own, because it bypasses the log or takes long.

    WATCH, which is marked as `alone`, also needs its own batch. It records the applied log index, which must
    include the client's earlier writes."""
    if command.kind is CONNECTION:
        return command.alone or not command.quick
    if command.kind is READ:
        return command.is_slow(arguments)
    return command.kind is not WRITE or is_bulk(command, arguments)


def _prepare(connection: Connection, command: Command, arguments: Arguments) -> Error | None:
    """Run the command's `check`, and rewrite its arguments in place into the form that is logged.

    ACL SETUSER gets hashes in place of its passwords. ONCE, which makes another command safe to retry, gets
    the user's name in its session name. Return the error if the command must not be logged, or else None."""
    if command.on is UserTable:  # ACL SETUSER or ACL DELUSER
        error = prepare_for_log(connection.server.users, arguments)
        if error:
            return error
    return check_and_name_session(connection.user, command, arguments)


def _is_array(reply: bytes) -> bool:
    return reply.startswith(b"*") and reply != NULL_ARRAY


def _not_while_subscribed(command: Command) -> Error:
    """Return the error for a subscribed RESP2 client, which could not tell the reply from a message."""
    return Error(
        f"ERR Can't execute '{command.shown_name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / "
        "QUIT / RESET are allowed in this context"
    )
