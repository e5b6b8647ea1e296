"""Decides which commands must wait until this node has caught up with the log.

To catch up, the node makes a linearizable read of the internal command ~VERSION. The read returns once the
node has applied every entry that was committed before the read began.

Connection.caught_up holds the outcome:

- A successful catch-up is valid for one command. The next command that needs one catches up again.
- A failed catch-up is valid for all commands that were read from the socket together. A pipeline thus does
  not wait for an unreachable quorum once per command.
- A client downloads a backup in many pieces, with RAFT BACKUP. One successful catch-up is valid for all
  consecutive RAFT BACKUP commands that were read together.

Only the worker, the thread that runs the Raft loop, may call this module.
"""

from __future__ import annotations

from enum import Enum, auto

from super_node.clients import costs, logins, paying
from super_node.clients.cluster_commands import counts_keys
from super_node.clients.connection import Connection
from super_node.commands import OK, WRITE, Arguments, Command, Error, Reach
from super_node.ledger.state import Ledger
from super_node.raft.application.request import Request
from super_node.runtime.rules import OLDEST_RUNNING

_TOPOLOGY_COMMANDS = (b"CLUSTER SLOTS", b"CLUSTER SHARDS")


class Need(Enum):
    """How much a command needs the node to catch up. This decides what happens if catching up fails."""

    MUST = auto()  # the command is rejected
    TRY = auto()  # the command runs on the node's possibly stale state
    # Like TRY, but the attempt has a quarter of the usual deadline, and does not wait for an election.
    BRIEFLY = auto()


def need_of(connection: Connection, command: Command, arguments: Arguments) -> Need | None:
    """Return how much the command needs the node to catch up, or None if the command does not wait."""
    queued = connection.queue is not None  # the client is inside MULTI
    if command.reach is Reach.MESSAGE:  # PUBLISH or SPUBLISH
        # Only a user who is stored in the replicated state has a `rules_hash`, the hash of its ACL rules.
        # Such a user may have lost permissions in an entry that this node has not applied. Inside MULTI there
        # is no need to wait: EXEC goes through the log, and fails there if the user has changed.
        return Need.MUST if connection.user.rules_hash and not queued else None
    if command.name == b"INFO":  # its count of keys should include the writes that have been acknowledged
        return Need.BRIEFLY if not queued and counts_keys(arguments) else None
    if command.name in _TOPOLOGY_COMMANDS:
        # Cluster clients request the topology as soon as their node fails, and cache the reply for a while. A
        # stale reply would keep them on the former leader.
        return None if queued else Need.TRY

    # Two decisions need the latest state. One is whether the active rules allow a write to the ledger. The
    # other is whether a command such as KEYS with a complex pattern is too costly.
    is_ledger_write = command.kind is WRITE and command.on is Ledger
    if is_ledger_write and connection.server.backend.rules_in_force() < OLDEST_RUNNING:
        return Need.MUST
    if costs.depends_on_data(connection, command, arguments):
        return Need.MUST
    if paying.why_not_paid(connection, command, arguments):
        return Need.MUST  # the refusal may rest on a log that is not applied yet
    if not logins.depends_on_users(connection, command, arguments):
        return None
    if command.name in logins.ABOUT_ALL_USERS and not connection.user.rules_hash:
        return Need.TRY  # a user from this node's own users file may list the users without a quorum
    return Need.MUST


def request(connection: Connection, briefly: bool) -> Request:
    """Return a request that catches up, and stores the outcome in `connection.caught_up`.

    With `briefly` (Need.BRIEFLY), a failure is stored as OK, so that the pipeline's later commands do not
    inherit the failure. They make their own attempt, with the full deadline."""

    def store_outcome(failure: Error | None) -> None:
        connection.caught_up = OK if failure is None or briefly else failure

    return logins.read_version(connection, store_outcome, briefly)
