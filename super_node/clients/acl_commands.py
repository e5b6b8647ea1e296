"""The ACL commands that show users, their permissions and the ACL log of rejected commands.

A user is either defined in this node's users file, or replicated through the Raft log. security/users.py
holds both kinds, and security/permissions.py checks their permissions. ACL SETUSER and ACL DELUSER change the
replicated users: prepare_for_log validates these commands here, and machine/users.py executes them.

`Users.by_name` has the users from the file. `Users.replicated_in_force` has the replicated users' ACL rules
by name. It is None on a node without a users file, which ignores the replicated users. If a name is in both,
the user from the file takes precedence.
"""

from __future__ import annotations

import secrets
from functools import partial

from super_node.clients.connection import MAX_UNREAD_BYTES, Connection
from super_node.commands import ANY, CONNECTION, OK, Arguments, Error, Reply, command, integer, shown
from super_node.machine.users import MAX_ACL_ARGUMENTS, TOO_LONG, wrong_rule
from super_node.security.acl_rules import categories, checked_rule
from super_node.security.permissions import Denied, User, permitted
from super_node.security.users import Users

_acl = partial(command, kind=CONNECTION, group="server")
_admin = partial(_acl, admin=True)

_MAX_BITS = 4096
_DEFAULT_LOG_COUNT = 10  # the number of entries that ACL LOG returns without a count
_NO_FILE = Error(
    "ERR this node has no users file, so everybody may do everything and no user would protect anything: set "
    "security.users_file in config.yaml first"
)


def prepare_for_log(users: Users, arguments: Arguments) -> Error | None:
    """Validate ACL SETUSER or ACL DELUSER, and replace each password in `arguments` with its hash.

    Return the error if this node rejects the command, or else None."""
    if users.replicated_in_force is None:  # this node has no users file
        return _NO_FILE
    if len(arguments) > 3 + MAX_ACL_ARGUMENTS:  # the rules follow the three arguments `ACL SETUSER name`
        return TOO_LONG

    is_set_user = arguments[1].upper() == b"SETUSER"
    names = arguments[2:3] if is_set_user else arguments[2:]
    for name in names:
        if name.decode("latin-1") in users.by_name:
            return Error(f"ERR user {shown(name)} stands in this node's users file: change it there")
    if not is_set_user:
        return None

    for position in range(3, len(arguments)):
        try:
            if arguments[position]:  # machine/users.py rejects an empty rule
                rule = checked_rule(arguments[position].decode("utf-8", "surrogateescape"))
                arguments[position] = rule.encode("utf-8", "surrogateescape")
        except ValueError as problem:
            return wrong_rule(position, problem)
    return None


@_acl("ACL WHOAMI", arity=2, help="Returns the name of this connection's user")
def _who_am_i(connection: Connection, _arguments: Arguments) -> Reply:
    return connection.user.name


@_acl("ACL CAT [category]", arity=(2, 3), help="Lists the ACL categories, or the commands in a category")
def _cat(_connection: Connection, arguments: Arguments) -> Reply:
    commands_by_category = categories()
    if len(arguments) == 2:
        return [*commands_by_category]

    category = arguments[2]
    names = commands_by_category.get(category.decode("utf-8", "replace").lower())
    if names is None:
        return Error(f"ERR Unknown category '{shown(category)}'")
    return [*names]


@_acl("ACL GENPASS [bits]", arity=(2, 3), help="Generates a random password; the default is 256 bits")
def _generate(_connection: Connection, arguments: Arguments) -> Reply:
    bits = integer(arguments[2]) if len(arguments) == 3 else 256
    if not 0 < bits <= _MAX_BITS:
        return Error(f"ERR ACL GENPASS wants a number of bits from 1 to {_MAX_BITS}")
    # Return one hex digit for every 4 bits, rounded up. token_hex takes a number of bytes.
    return secrets.token_hex((bits + 7) // 8)[: (bits + 3) // 4]


@_admin("ACL USERS", arity=2, bulk=True, help="Lists the user names")
def _users(connection: Connection, _arguments: Arguments) -> Reply:
    users = connection.server.users
    replicated = [name for name in list(users.replicated_in_force or ()) if name not in users.by_name]
    return [*users.by_name, *replicated]


@_admin("ACL LIST", arity=2, bulk=True, help="Lists the users and their permissions in ACL file format")
def _list(connection: Connection, _arguments: Arguments) -> Reply:
    users = connection.server.users
    # The mapping is copied in one step, because the thread that runs the Raft loop may change it.
    replicated = dict(users.replicated_in_force or {})
    lines = [user.acl for user in users.by_name.values()]
    lines += [f"user {name} {rules}" for name, rules in replicated.items() if name not in users.by_name]

    # A client with more than MAX_UNREAD_BYTES of unsent output is disconnected, so it gets an error instead
    # of such a reply. The 16 bytes allow for each line's RESP framing.
    if sum(len(line) + 16 for line in lines) > MAX_UNREAD_BYTES:
        return Error("ERR the list would be too large: ask ACL USERS, and ACL GETUSER for each")
    return [*lines]


@_admin("ACL GETUSER username", arity=3, help="Returns a user's permissions")
def _get_user(connection: Connection, arguments: Arguments) -> Reply:
    name = arguments[2]
    user = _named(connection, name)
    return None if user is None else user.describe()


def _named(connection: Connection, name: bytes) -> User | None:
    return connection.server.users.named(name.decode("utf-8", "replace"))


@_admin(
    "ACL DRYRUN username command [arg ...]",
    arity=(4, ANY),
    help="Checks whether a user may run a command, without executing it",
)
def _dry_run(connection: Connection, arguments: Arguments) -> Reply:
    name = arguments[2]
    user = _named(connection, name)
    if user is None:
        return Error(f"ERR User '{shown(name)}' not found")

    verdict = permitted(user, arguments[3:])
    if isinstance(verdict, Denied):
        return verdict.detail
    return verdict if isinstance(verdict, Error) else OK


@_admin(
    "ACL LOG [count | RESET]",
    arity=(2, 3),
    help="Lists recently rejected commands and logins; RESET clears the list",
)
def _log(connection: Connection, arguments: Arguments) -> Reply:
    log = connection.server.users.log
    if len(arguments) == 2:
        return [*log.latest(_DEFAULT_LOG_COUNT)]

    option = arguments[2]
    if option.upper() == b"RESET":
        log.clear()
        return OK
    count = max(0, integer(option))
    return [*log.latest(count)]


@_admin("ACL LOAD", arity=2, slow=True, help="Reloads the users file and disconnects users that have changed")
def _load(connection: Connection, _arguments: Arguments) -> Reply:
    try:
        connection.server.users.load()
    except ValueError as error:
        return Error(f"ERR {error}")
    return OK
