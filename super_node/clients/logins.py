"""What keeps a node that is behind the log from going by old users of the cluster.

Before such a user logs in, the node catches up (clients/catching_up.py). The user's later reads and writes
need no such wait (clients/dispatch.py): a read catches up by itself and is refused if that has revoked the
user, a write is judged in the log (~AS). Users of the file never wait, so they get in without a quorum.

Owner: the worker.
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
    """Whether the node has to catch up before this command."""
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
        return True  # RAFT REMOVE, RAFT BACKUP, SLOWLOG: neither the log nor a read would stop these
    if found.name in _ABOUT_ONE:
        return connection.server.users.is_up_to_cluster(words[2].decode("latin-1"))
    return found.name in ABOUT_ALL


def _names_in(words: Arguments) -> list[str]:
    """As whom AUTH or HELLO log in; nobody for other commands."""
    if words[0].upper() not in _LOGINS:
        return []
    if words[0].upper() == b"AUTH" and len(words) == 2:
        return ["default"]
    places = [at + 1 for at in range(len(words) - 2) if words[at].upper() == b"AUTH"]
    return [words[at].decode("latin-1") for at in places]


def look_up_certificate(connection: Connection) -> Request:
    """The request after which a connection has the user that its certificate names."""

    def log_in(failure: Error | None) -> None:
        users, name, connection.awaited = connection.server.users, connection.awaited, ""
        if failure is None:
            connection.user = users.at_first(name)
        elif not users.is_default_anyway(name):
            connection.user, connection.not_looked_up = users.stranger, failure

    return read_version(connection, log_in)


def was_in_vain(connection: Connection, words: Arguments) -> bool:
    """Whether a client whose certificate could not be looked up relies on it, instead of giving a secret."""
    return not connection.user.logged_in and not _names_in(words)


def read_version(
    connection: Connection, then: Callable[[Error | None], None], briefly: bool = False
) -> Request:
    """The request that catches up. then: gets the error, or None."""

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
