"""The replicated users, which ACL SETUSER and ACL DELUSER change through the Raft log.

Every node must get the same outcome, so this module uses only the command's arguments and the table of users.
The node that receives the command runs the other checks beforehand, such as whether its own users file has
the name. That node also replaces passwords with their hashes (clients/acl_commands.py).

Only the thread that applies log entries may change the table. Other threads may look up a name in `lines`, or
copy `lines` in one step.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Any

from super_node.commands import ANY, OK, WRITE, Arguments, Error, RefusedError, Reply, command
from super_node.security.rights import NAME, Rights, rights_of

MAX_USERS = 1_000_000
MAX_USER_BYTES = 8192  # the limit for a user's ACL rules, as ACL LIST shows them
MAX_ACL_ARGUMENTS = 256  # the most rules in one ACL SETUSER, and the most names in one ACL DELUSER

# A rule has no spaces or control characters. It does not begin with < or >, which mark a plaintext password.
_RULE = re.compile(rb"[^\x00-\x20\x7f<>][^\x00-\x20\x7f]*")
_BAD_NAME = Error("ERR a user's name wants 1 to 64 letters, digits and _ . @ -")
_DEFAULT = Error("ERR the user default belongs to each node's users file")
CHANGED = Error("NOAUTH the user has been changed or deleted since this login; the command was not executed")
TOO_LARGE = Error(f"ERR a user's rules may have at most {MAX_USER_BYTES} bytes")
TOO_LONG = Error(f"ERR ACL SETUSER takes at most {MAX_ACL_ARGUMENTS} rules, ACL DELUSER as many names")


class UserTable:
    """The replicated users and their ACL rules."""

    __slots__ = ("changed", "lines")

    def __init__(self) -> None:
        # Each user's ACL rules by user name, as one line in the format of ACL LIST, such as "on ~* +@read".
        self.lines: dict[str, str] = {}
        # The changed and deleted users, whose connections must be closed. server/application.py empties it.
        self.changed: set[str] = set()


def wrong_rule(position: int, problem: object) -> Error:
    """Return the error for the rule in `arguments[position]`.

    The error does not quote the rule, because the rule may be a password. It gives the rule's number instead,
    which is 1 for `arguments[3]`, the first rule after `ACL SETUSER name`."""
    return Error(f"ERR Error in ACL SETUSER modifier {position - 2}: {problem}")


def audited_change(name: str, before: str | None, after: str | None) -> tuple[Any, Any]:
    """Return a user's old and new rules for the audit trail. Password hashes are replaced by their count.

    The old value is None for a new user, and the new value is None for a deleted user."""
    old = rights_of(before or "")
    new = rights_of(after or "")
    added = len(set(new.hashes) - set(old.hashes))

    def describe(rights: Rights) -> dict[str, Any]:
        rules = [rule for rule in rights.line().split(" ") if not rule.startswith("#")]
        return {"name": name, "rules": " ".join(rules), "passwords": len(rights.hashes)}

    old_value = describe(old) if before else None
    new_value = describe(new) | {"new_passwords": added} if after else None
    return old_value, new_value


def _check_set(arguments: Arguments) -> Error | None:
    """Return the error if `ACL SETUSER name [rule ...]` is malformed or names `default`, or else None."""
    if len(arguments) > 3 + MAX_ACL_ARGUMENTS:
        return TOO_LONG
    name = arguments[2]
    if NAME.fullmatch(name.decode("latin-1")) is None:
        return _BAD_NAME

    for position, rule in enumerate(arguments[3:], 3):
        if len(rule) > MAX_USER_BYTES:
            return TOO_LARGE
        # The second test fails for bytes that are not valid UTF-8.
        if _RULE.fullmatch(rule) is None or rule.decode("utf-8", "replace").encode() != rule:
            return wrong_rule(position, "wants one word of UTF-8 text, without spaces")
    return _DEFAULT if name == b"default" else None


def _check_delete(arguments: Arguments) -> Error | None:
    if len(arguments) > 2 + MAX_ACL_ARGUMENTS:
        return TOO_LONG
    names = arguments[2:]
    if not all(NAME.fullmatch(name.decode("latin-1")) for name in names):
        return _BAD_NAME
    return _DEFAULT if b"default" in names else None


_acl = partial(
    command,
    kind=WRITE,
    on=UserTable,
    arity=(3, ANY),
    group="server",
    admin=True,
    nested=False,  # not allowed inside MULTI or another command
)


@_acl("ACL SETUSER username [rule ...]", check=_check_set, help="Creates or modifies a cluster-wide user")
def set_user(table: UserTable, arguments: Arguments) -> Reply:
    """Apply all of the rules to the user. If any rule is invalid, change nothing."""
    if error := _check_set(arguments):
        return error

    name = arguments[2].decode()
    before = table.lines.get(name, "")
    if not before and len(table.lines) >= MAX_USERS:
        return Error(f"ERR the cluster may have at most {MAX_USERS} users")

    rights = rights_of(before)
    for position, rule in enumerate(arguments[3:], 3):
        try:
            rights.take(rule.decode())
        except ValueError as problem:
            raise RefusedError(wrong_rule(position, problem)) from None
    line = rights.line()
    if len(line.encode()) > MAX_USER_BYTES:
        return TOO_LARGE

    table.lines[name] = line
    if before:
        table.changed.add(name)
    return OK


@_acl(
    "ACL DELUSER username [username ...]",
    check=_check_delete,
    help="Deletes cluster-wide users and closes their connections",
)
def delete_users(table: UserTable, arguments: Arguments) -> Reply:
    """Delete the users, and return how many of them existed."""
    if error := _check_delete(arguments):
        return error

    deleted = [name for name in map(bytes.decode, arguments[2:]) if table.lines.pop(name, None) is not None]
    table.changed.update(deleted)
    return len(deleted)
