"""Adds the user's name and role to commands for the ledger.

The ledger is the part of the replicated state with the scored services (followers), their points and their
pay. It needs the user for the audit trail, and to record that an admin removed a follower. It also restricts
an owner, the person who is paid for a follower, to that owner's own followers.

The node wraps such a command in the internal command `~BY user role COMMAND…`. A request that only reads uses
`~FOR` instead. A node without a users file wraps only the commands from its web pages. The ledger attributes
an unwrapped command to the user `default`.

The functions that take a connection run only on the worker, the thread that runs the Raft loop.
"""

from __future__ import annotations

from super_node.clients.connection import Connection
from super_node.commands import COMMANDS, READ, WRITE, Arguments, Command, Reach, lookup
from super_node.ledger.state import ADMIN, IN_BROWSER, OWNER, USER, Ledger
from super_node.machine.logins import Directory
from super_node.machine.users import UserTable
from super_node.security.permissions import User


def concerns_ledger(connection: Connection, command: Command, arguments: Arguments) -> bool:
    """Return whether the ledger needs the user of this command, or of a command inside it."""
    # `digest` is the hash of the users file, and is empty without one. `is_page` marks the node's web pages.
    if not connection.server.users.digest and not connection.is_page:
        return False

    if connection.queue is None:  # the client is not inside MULTI
        # Reach.COMMAND marks the commands that wrap another command, which begins at `arguments[3]`:
        # `ONCE session seq COMMAND …` and `FLEET APPLY run COMMAND …`.
        inner_commands = [lookup(arguments[3:]) if command.reach is Reach.COMMAND else command]
    elif command.name == b"EXEC":
        inner_commands = [lookup(queued) for queued in connection.queue.commands]
    else:
        return False
    return any(isinstance(inner, Command) and _needs_user(connection.user, inner) for inner in inner_commands)


def _needs_user(user: User, command: Command) -> bool:
    """Return whether the ledger needs to know that this user has sent the command.

    That applies to an owner's reads and writes of the ledger. For any user, it applies to writes to the
    ledger, the users or the logins, except for FOLLOWER REPORT, with which a service reports for itself."""
    if user.owner and command.on is Ledger and command.kind in (READ, WRITE):
        return True
    return (
        command.kind is WRITE
        and command.on in (Ledger, UserTable, Directory)
        and command.name != b"FOLLOWER REPORT"
    )


def wrapped(user: User, arguments: Arguments, *, logged: bool, in_browser: bool = False) -> Arguments:
    """Return the command inside ~BY if it goes into the Raft log (`logged`), or else inside ~FOR.

    A user has the role of an admin if the user may run FOLLOWER RETIRE, which removes a service."""
    role = ADMIN if user.may_run(COMMANDS[b"FOLLOWER RETIRE"]) else USER
    if user.owner:
        role = f"{OWNER}{user.owner}"
    if in_browser:
        role = IN_BROWSER + role

    return [b"~BY" if logged else b"~FOR", user.name.encode(), role.encode(), *arguments]
