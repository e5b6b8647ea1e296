"""Prevents a node that lags behind the log from acting on an outdated copy of a replicated user.

A replicated user is created with ACL SETUSER and stored in the state machine (machine/users.py). Before such
a user logs in, the node catches up with the log (clients/catching_up.py). The user's later reads and writes
need no extra wait (clients/dispatch.py):

- A linearizable read catches up anyway. It is rejected if the newly applied entries have revoked the user.
- A write is wrapped in ~AS, which checks the user when the entry is applied.

Users from the users file never wait, so they can log in without a quorum.

Only the worker, the thread that runs the Raft loop, may call this module.
"""

from __future__ import annotations

from collections.abc import Callable

from super_node.clients.connection import STRANGER_LOOKUPS, Connection
from super_node.clients.request import ClientRequest
from super_node.commands import CONNECTION, READ, WRITE, Arguments, Command, Error
from super_node.raft.request import Request

_LOGINS = (b"AUTH", b"HELLO")
ABOUT_ALL = (b"ACL USERS", b"ACL LIST")
_ABOUT_ONE = (b"ACL GETUSER", b"ACL DRYRUN")


def wants_latest_users(connection: Connection, found: Command, words: Arguments) -> bool:
    """Return whether the command depends on the replicated users, so that the node must catch up first."""
    if found.kind is READ or found.kind is WRITE or connection.server.users.of_cluster is None:
        return False

    queue = connection.queue
    if queue is None:
        return _wants(connection, found, words)
    return found.name == b"EXEC" and any(_wants(connection, *each) for each in queue.local.values())


def _wants(connection: Connection, found: Command, words: Arguments) -> bool:
    if found.name in _LOGINS:
        return any(map(connection.server.users.is_up_to_cluster, _names_in(words)))
    if connection.user.mark and (found.admin or found.kind is not CONNECTION):
        # Commands such as RAFT REMOVE, RAFT BACKUP and SLOWLOG pass neither check in the module's docstring.
        return True
    if found.name in _ABOUT_ONE:
        return connection.server.users.is_up_to_cluster(words[2].decode("latin-1"))
    return found.name in ABOUT_ALL


def _names_in(words: Arguments) -> list[str]:
    """Return the user names with which AUTH or HELLO logs in, or an empty list for any other command."""
    if words[0].upper() not in _LOGINS:
        return []
    if words[0].upper() == b"AUTH" and len(words) == 2:
        return ["default"]
    places = [at + 1 for at in range(len(words) - 2) if words[at].upper() == b"AUTH"]
    return [words[at].decode("latin-1") for at in places]


def look_up_certificate(connection: Connection) -> Request:
    """Return a request that catches up, and then logs in the user named in the client's certificate."""

    def log_in(failure: Error | None) -> None:
        users, name, connection.awaited = connection.server.users, connection.awaited, ""
        if failure is None:
            connection.user = users.at_first(name)
        elif not users.is_default_anyway(name):
            connection.user, connection.not_looked_up = users.stranger, failure

    return read_version(connection, log_in)


def was_in_vain(connection: Connection, words: Arguments) -> bool:
    """Return whether the command relies on the client's certificate for its login.

    That is so if the client is not logged in, and the command supplies no password."""
    return not connection.user.logged_in and not _names_in(words)


def read_version(
    connection: Connection, then: Callable[[Error | None], None], briefly: bool = False
) -> Request:
    """Return a request that catches up with the log, and then calls `on_outcome` with an error or None."""

    def done(answers: list[bytes]) -> None:
        then(Error(answers[0][1:-2].decode()) if answers[0].startswith(b"-") else None)
        connection.busy = False
        connection.poke()

    if not connection.user.logged_in:
        connection.lookups += 1
        if connection.lookups > STRANGER_LOOKUPS:
            connection.drop(f"it has not logged in after {STRANGER_LOOKUPS} tries")

    connection.busy = True
    request = ClientRequest([[b"~VERSION"]], False, connection.protocol, done)
    request.is_brief = briefly
    return request
