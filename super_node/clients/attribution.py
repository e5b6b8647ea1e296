"""Tells the ledger who sends a command, for the audit trail, an admin's removal and an owner's login.

The node wraps such a command as `~BY user role COMMAND…`, or as `~FOR …` in a request that only reads. A node
without a users file wraps only the commands from its pages, and the ledger records the others as `default`.

Owner: the worker.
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
    """Whether the ledger should know this command's user."""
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
    """Whether the leader may already apply rules that this node has not put in force yet. The node must then
    catch up, or the command would be recorded without its user. JOIN does not wait: without a user it
    merely cannot reverse a removal."""
    backend = connection.server.backend
    return (
        found.name != b"FOLLOWER JOIN"
        and backend.rules_in_force() < Rules.OWNERS <= backend.known_rules()
        and concerns_ledger(connection, found, words)
    )


def is_wrapped(connection: Connection, found: Command, words: Arguments) -> bool:
    """Whether to wrap this command. An owner's is always wrapped, because only the ledger restricts it."""
    can_wrap = connection.user.owner or connection.server.backend.rules_in_force() >= Rules.OWNERS
    return bool(can_wrap) and concerns_ledger(connection, found, words)


def is_in_browser(connection: Connection) -> bool:
    """Whether to tell the ledger that a page sends the commands: see ledger/enrollment/edits.py."""
    return connection.is_page and connection.server.backend.rules_in_force() >= Rules.BROWSER_EDITS


def wrapped(user: User, words: Arguments, *, logged: bool, in_browser: bool = False) -> Arguments:
    """Return the command with its user. An admin is a user who may retire followers."""
    role = ADMIN if user.may_run(COMMANDS[b"FOLLOWER RETIRE"]) else USER
    role = f"{OWNER}{user.owner}" if user.owner else role
    if in_browser:
        role = IN_BROWSER + role
    return [b"~BY" if logged else b"~FOR", user.name.encode(), role.encode(), *words]
