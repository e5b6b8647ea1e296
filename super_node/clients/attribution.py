"""Adds the user's name and role to commands for the ledger.

The ledger needs the user for the audit trail, to record that an admin removed a follower (a scored service),
and to restrict an owner's login to the owner's own followers.

The node wraps such a command as `~BY user role COMMAND…`. In a request that only reads, the wrapper is `~FOR`.
A node without a users file wraps only the commands from its web pages. The ledger attributes an unwrapped
command to the user `default`.

The functions that take a connection run only on the worker, the thread that runs the Raft loop.
"""

from __future__ import annotations

from super_node.clients.connection import Connection
from super_node.commands import COMMANDS, READ, WRITE, Arguments, Command, Reach, lookup
from super_node.ledger.state import ADMIN, IN_BROWSER, OWNER, USER, Ledger
from super_node.machine.logins import Directory
from super_node.machine.users import UserTable
from super_node.runtime.rules import Rules
from super_node.security.users import User


def concerns_ledger(connection: Connection, found: Command, words: Arguments) -> bool:
    """Return whether the ledger needs the user of this command, or of a command inside it."""
    if not connection.server.users.digest and not connection.is_page:
        return False
    if connection.queue is not None:
        inner = [lookup(each) for each in connection.queue.commands] if found.name == b"EXEC" else []
    else:
        inner = [lookup(words[3:]) if found.reach is Reach.COMMAND else found]
    return any(isinstance(each, Command) and _needs_user(connection.user, each) for each in inner)


def _needs_user(user: User, found: Command) -> bool:
    if user.owner and found.on is Ledger and found.kind in (READ, WRITE):
        return True
    return (
        found.kind is WRITE
        and found.on in (Ledger, UserTable, Directory)
        and found.name != b"FOLLOWER REPORT"
    )


def may_be_behind(connection: Connection, found: Command, words: Arguments) -> bool:
    """Return whether this node must catch up with the log before it can decide to wrap the command.

    Wrapping requires the rules version Rules.OWNERS (runtime/rules.py). The leader may have activated that
    version in an entry that this node has not applied yet. The command would then be recorded without its
    user. FOLLOWER JOIN does not wait, because it needs its user only to reverse a removal."""
    backend = connection.server.backend
    return (
        found.name != b"FOLLOWER JOIN"
        and backend.rules_in_force() < Rules.OWNERS <= backend.known_rules()
        and concerns_ledger(connection, found, words)
    )


def is_wrapped(connection: Connection, found: Command, words: Arguments) -> bool:
    """Return whether to wrap this command.

    An owner's command is wrapped under any rules version, because only the ledger restricts an owner."""
    can_wrap = connection.user.owner or connection.server.backend.rules_in_force() >= Rules.OWNERS
    return bool(can_wrap) and concerns_ledger(connection, found, words)


def is_in_browser(connection: Connection) -> bool:
    """Return whether to mark the commands as sent from a web page. See ledger/enrollment/edits.py."""
    return connection.is_page and connection.server.backend.rules_in_force() >= Rules.BROWSER_EDITS


def wrapped(user: User, words: Arguments, *, logged: bool, in_browser: bool = False) -> Arguments:
    """Return the command inside ~BY if it is `logged`, or else inside ~FOR.

    A user has the role of an admin if the user may run FOLLOWER RETIRE."""
    role = ADMIN if user.may_run(COMMANDS[b"FOLLOWER RETIRE"]) else USER
    role = f"{OWNER}{user.owner}" if user.owner else role
    if in_browser:
        role = IN_BROWSER + role

    return [b"~BY" if logged else b"~FOR", user.name.encode(), role.encode(), *words]
