"""Before some commands about the connection a node catches up with the log: it reads ~VERSION, which is
answered once all that was committed before is applied.

Success counts for the next command alone, and for a run of RAFT BACKUP that was read with it. A failure
counts for all commands that were read with it. So a pipeline does not wait for a majority once for each.

Owner: the worker.
"""

from __future__ import annotations

from enum import Enum, auto

from super_node.clients import attribution, costs, logins
from super_node.clients.cluster_commands import counts_keys
from super_node.clients.connection import Connection
from super_node.commands import OK, Arguments, Command, Error, Reach
from super_node.raft.request import Request

_SEND_CLIENTS = (b"CLUSTER SLOTS", b"CLUSTER SHARDS")


class Need(Enum):
    """What becomes of the command if the node cannot catch up."""

    MUST = auto()  # it is refused
    TRY = auto()  # it is answered with what the node knows
    BRIEFLY = auto()  # the same, and soon: see Request.is_brief


def need_of(connection: Connection, found: Command, words: Arguments) -> Need | None:
    """None: the command does not wait."""
    queued = connection.queue is not None
    if found.reach is Reach.MESSAGE:  # the user may have been changed; in MULTI the log judges that
        return Need.MUST if connection.user.mark and not queued else None
    if found.name == b"INFO":
        return Need.BRIEFLY if not queued and counts_keys(words) else None
    if found.name in _SEND_CLIENTS:
        # Clients ask where to go the moment that their node fails, and keep the answer for a while.
        return None if queued else Need.TRY
    if attribution.may_be_behind(connection, found, words) or costs.depends_on_data(connection, found, words):
        return Need.MUST
    if not logins.wants_latest_users(connection, found, words):
        return None
    return Need.TRY if found.name in logins.ABOUT_ALL and not connection.user.mark else Need.MUST


def request(connection: Connection, briefly: bool) -> Request:
    """The request after which the connection's next command finds the outcome in `caught_up`."""

    def note(failure: Error | None) -> None:
        connection.caught_up = OK if failure is None or briefly else failure

    return logins.read_version(connection, note, briefly)
