"""Decides which commands the leader may append to the Raft log.

A node exits when it has to apply a command that it does not know, and again after every restart. The
commands that a node knows depend on the rules versions that it supports. A rules version is a version of the
state machine's behavior (runtime/rules.py).

Names that begin with "~" are internal commands, which only nodes send. ~EXEC contains a transaction. ~AS and
~BY each wrap a command, which begins at their fourth argument, and name its user.
"""

from __future__ import annotations

from super_node.commands import INTERNAL, PLAIN, READ, WRITE, Arguments, Command, Reach, lookup
from super_node.machine.logins import FROM_PAGES
from super_node.machine.transactions import decode_transaction
from super_node.raft.application.batch import BatchFormatError
from super_node.runtime.rules import NEWEST


def may_be_logged(arguments: Arguments, rules: int = NEWEST) -> bool:
    """Return whether every node that supports this rules version can apply the command."""
    if not arguments:
        return False

    name = arguments[0]
    # PLAIN has the minimum and maximum arity of the simple commands, such as GET and SET. It does not say
    # which version added a command, so this shortcut is valid only for the newest version.
    row = PLAIN.get(name) if rules == NEWEST else None
    if row is not None and row[0] <= len(arguments) <= row[1]:  # the common case
        return True

    if name == b"~EXEC":
        return len(arguments) == 2 and _is_transaction(arguments[1], rules)
    if name == b"~AS":
        return arguments[3:4] != [b"~AS"] and may_be_logged(arguments[3:], rules)
    if name == b"~BY":
        # ~AS may contain ~BY, but ~BY may contain neither wrapper.
        is_innermost = arguments[3:4] not in ([b"~AS"], [b"~BY"])
        return is_innermost and may_be_logged(arguments[3:], rules)
    if name in FROM_PAGES:  # the other internal writes that a node may forward to the leader
        return rules >= INTERNAL[name].rules

    command = lookup(arguments)
    if not isinstance(command, Command) or command.kind not in (READ, WRITE) or command.rules > rules:
        return False
    if command.kind is READ and not command.nested:  # only reads that MULTI accepts may be logged
        return False
    # Reach.COMMAND marks the client commands that wrap another command: `ONCE session seq COMMAND …` and
    # `FLEET APPLY run COMMAND …`.
    if command.reach is Reach.COMMAND and not may_be_logged(arguments[3:], rules):
        return False
    return command.check is None or command.check(arguments) is None


def _is_transaction(data: bytes, rules: int) -> bool:
    """Return whether the data of a ~EXEC is a transaction whose commands may all be logged."""
    try:
        transaction = decode_transaction(data)
    except BatchFormatError:
        return False

    for arguments in transaction.commands:
        command = lookup(arguments)
        if not isinstance(command, Command) or command.kind not in (READ, WRITE):
            return False
        if not command.nested or command.rules > rules:
            return False
    return True
