"""The ACL commands that show users, their permissions and the log of rejected commands.

security/users.py defines users and permissions. ACL SETUSER and ACL DELUSER go through the Raft log:
prepare_for_log validates them here, and machine/users.py executes them.
"""

from __future__ import annotations

import secrets
from functools import partial

from super_node.clients.connection import MAX_ANSWER_BYTES, Connection
from super_node.commands import ANY, CONNECTION, OK, Arguments, Error, Reply, command, integer, shown
from super_node.machine.users import MAX_WORDS, TOO_LONG, wrong_rule
from super_node.security.users import Denied, User, Users, categories, checked_rule, permitted

_acl = partial(command, kind=CONNECTION, group="server")
_admin = partial(_acl, admin=True)

_MOST_BITS = 4096
_LOGGED = 10  # entries that ACL LOG answers if none are asked for
_NO_FILE = Error(
    "ERR this node has no users file, so everybody may do everything and no user would protect anything: set "
    "security.users_file in config.yaml first"
)


def make_fit_for_log(users: Users, words: Arguments) -> Error | None:
    """Validate ACL SETUSER or ACL DELUSER, and replace each password in `arguments` with its hash.

    Return the error if this node rejects the command, or else None."""
    if users.of_cluster is None:
        return _NO_FILE
    if len(words) > 3 + MAX_WORDS:
        return TOO_LONG
    sets = words[1].upper() == b"SETUSER"
    for name in words[2:3] if sets else words[2:]:
        if name.decode("latin-1") in users.by_name:
            return Error(f"ERR user {shown(name)} stands in this node's users file: change it there")
    for place in range(3, len(words) if sets else 0):
        try:
            if words[place]:
                rule = checked_rule(words[place].decode("utf-8", "surrogateescape"))
                words[place] = rule.encode("utf-8", "surrogateescape")
        except ValueError as problem:
            return wrong_rule(place, problem)
    return None


@_acl("ACL WHOAMI", arity=2, help="Returns the name of this connection's user")
def _who_am_i(connection: Connection, _words: Arguments) -> Reply:
    return connection.user.name


@_acl("ACL CAT [category]", arity=(2, 3), help="Lists the ACL categories, or the commands in a category")
def _cat(_connection: Connection, words: Arguments) -> Reply:
    found = categories()
    if len(words) == 2:
        return [*found]
    named = found.get(words[2].decode("utf-8", "replace").lower())
    return Error(f"ERR Unknown category '{shown(words[2])}'") if named is None else [*named]


@_acl("ACL GENPASS [bits]", arity=(2, 3), help="Generates a random password; the default is 256 bits")
def _generate(_connection: Connection, words: Arguments) -> Reply:
    bits = integer(words[2]) if len(words) == 3 else 256
    if not 0 < bits <= _MOST_BITS:
        return Error(f"ERR ACL GENPASS wants a number of bits from 1 to {_MOST_BITS}")
    return secrets.token_hex((bits + 7) // 8)[: (bits + 3) // 4]


@_admin("ACL USERS", arity=2, bulk=True, help="Lists the user names")
def _users(connection: Connection, _words: Arguments) -> Reply:
    users = connection.server.users
    return [*users.by_name, *[name for name in list(users.of_cluster or ()) if name not in users.by_name]]


@_admin("ACL LIST", arity=2, bulk=True, help="Lists the users and their permissions in ACL file format")
def _list(connection: Connection, _words: Arguments) -> Reply:
    users = connection.server.users
    of_cluster = dict(users.of_cluster or {})  # in one step: the worker may change it
    lines = [user.acl for user in users.by_name.values()]
    lines += [f"user {name} {line}" for name, line in of_cluster.items() if name not in users.by_name]
    if sum(len(line) + 16 for line in lines) > MAX_ANSWER_BYTES:
        return Error("ERR the list would be too large: ask ACL USERS, and ACL GETUSER for each")
    return [*lines]


@_admin("ACL GETUSER username", arity=3, help="Returns a user's permissions")
def _get_user(connection: Connection, words: Arguments) -> Reply:
    user = _named(connection, words[2])
    return None if user is None else user.describe()


def _named(connection: Connection, name: bytes) -> User | None:
    return connection.server.users.named(name.decode("utf-8", "replace"))


@_admin(
    "ACL DRYRUN username command [arg ...]",
    arity=(4, ANY),
    help="Checks whether a user may run a command, without executing it",
)
def _dry_run(connection: Connection, words: Arguments) -> Reply:
    user = _named(connection, words[2])
    if user is None:
        return Error(f"ERR User '{shown(words[2])}' not found")
    found = permitted(user, words[3:])
    if isinstance(found, Denied):
        return found.detail
    return found if isinstance(found, Error) else OK


@_admin(
    "ACL LOG [count | RESET]",
    arity=(2, 3),
    help="Lists recently rejected commands and logins; RESET clears the list",
)
def _log(connection: Connection, words: Arguments) -> Reply:
    log = connection.server.users.log
    if len(words) == 3 and words[2].upper() == b"RESET":
        log.clear()
        return OK
    return [*log.latest(max(0, integer(words[2])) if len(words) == 3 else _LOGGED)]


@_admin("ACL LOAD", arity=2, slow=True, help="Reloads the users file and disconnects users that have changed")
def _load(connection: Connection, _words: Arguments) -> Reply:
    try:
        connection.server.users.load()
    except ValueError as error:
        return Error(f"ERR {error}")
    return OK
