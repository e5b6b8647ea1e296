"""Prevents a node that lags behind the log from acting on an outdated copy of a replicated user.

A replicated user is created with ACL SETUSER and stored in the state machine (machine/users.py). Only such a
user has a `rules_hash`, the hash of its ACL rules. Before the user logs in, the node catches up, which means
that it applies all committed log entries (clients/catching_up.py). The user's later reads and writes need no
extra wait (clients/dispatch.py):

- A linearizable read catches up anyway. It is rejected if the newly applied entries have changed or deleted
  the user.
- A write is wrapped in the internal command ~AS, which checks the user when the entry is applied.

Users from the node's users file log in without catching up, so they can log in without a quorum.

Only the worker, the thread that runs the Raft loop, may call this module.
"""

from __future__ import annotations

from collections.abc import Callable

from super_node.clients.connection import PRE_AUTH_LOOKUPS, Connection
from super_node.clients.request import ClientRequest
from super_node.commands import CONNECTION, READ, WRITE, Arguments, Command, Error
from super_node.raft.application.request import Request

_LOGINS = (b"AUTH", b"HELLO")
ABOUT_ALL_USERS = (b"ACL USERS", b"ACL LIST")
_ABOUT_ONE_USER = (b"ACL GETUSER", b"ACL DRYRUN")


def depends_on_users(connection: Connection, command: Command, arguments: Arguments) -> bool:
    """Return whether the command depends on the replicated users, so that the node must catch up first."""
    # Reads and writes check the user in their own way (see above). A node that has no users file accepts no
    # replicated users, and its `replicated_in_force` is None.
    if command.kind is READ or command.kind is WRITE or connection.server.users.replicated_in_force is None:
        return False

    queue = connection.queue
    if queue is None:
        return _needs_latest_users(connection, command, arguments)
    if command.name != b"EXEC":
        return False
    return any(_needs_latest_users(connection, *queued) for queued in queue.local.values())


def _needs_latest_users(connection: Connection, command: Command, arguments: Arguments) -> bool:
    if command.name in _LOGINS:  # a name may be that of a replicated user if it is not in the users file
        return any(map(connection.server.users.may_be_replicated, _names_in(arguments)))
    if connection.user.rules_hash and (command.admin or command.kind is not CONNECTION):
        # RAFT REMOVE, RAFT BACKUP, SLOWLOG and similar commands are neither Raft log entries nor linearizable
        # reads, so nothing else would notice that the user has changed.
        return True
    if command.name in _ABOUT_ONE_USER:
        name = arguments[2].decode("latin-1")
        return connection.server.users.may_be_replicated(name)
    return command.name in ABOUT_ALL_USERS


def _names_in(arguments: Arguments) -> list[str]:
    """Return the user names with which AUTH or HELLO logs in, or an empty list for any other command."""
    command_name = arguments[0].upper()
    if command_name not in _LOGINS:
        return []
    if command_name == b"AUTH" and len(arguments) == 2:
        return ["default"]

    # In `AUTH name password` and in `HELLO 3 AUTH name password`, the name follows the word AUTH.
    positions = [at + 1 for at in range(len(arguments) - 2) if arguments[at].upper() == b"AUTH"]
    return [arguments[position].decode("latin-1") for position in positions]


def look_up_certificate(connection: Connection) -> Request:
    """Return a request that catches up, and then logs in the user named in the client's certificate."""

    def log_in(failure: Error | None) -> None:
        users = connection.server.users
        name = connection.pending_certificate_user
        connection.pending_certificate_user = ""

        if failure is None:
            connection.user = users.initial_user(name)
        elif not users.may_fall_back_to_default(name):
            # Catching up has failed, so log the client out. The condition above exempts one case: `default`
            # needs no password, and this node has no user with the certificate's name.
            connection.user = users.unauthenticated
            connection.lookup_error = failure

    return read_version(connection, log_in)


def relies_on_certificate(connection: Connection, arguments: Arguments) -> bool:
    """Return whether the command relies on the client's certificate for its login.

    That is so if the client is not logged in, and the command supplies no password."""
    return not connection.user.logged_in and not _names_in(arguments)


def read_version(
    connection: Connection, on_outcome: Callable[[Error | None], None], briefly: bool = False
) -> Request:
    """Return a request that catches up with the log, and then calls `on_outcome` with an error or None.

    The request is a linearizable read of the internal command ~VERSION, whose value is ignored. With
    `briefly`, the request does not wait for an election. A client that is not logged in is disconnected after
    PRE_AUTH_LOOKUPS such requests."""

    def on_done(replies: list[bytes]) -> None:
        reply = replies[0]
        on_outcome(Error(reply[1:-2].decode()) if reply.startswith(b"-") else None)
        connection.busy = False
        connection.poke()

    if not connection.user.logged_in:
        connection.lookups += 1
        if connection.lookups > PRE_AUTH_LOOKUPS:
            connection.drop(f"it has not logged in after {PRE_AUTH_LOOKUPS} tries")

    connection.busy = True
    request = ClientRequest([[b"~VERSION"]], False, connection.protocol, on_done)
    request.is_brief = briefly
    return request
