"""Commands that a node executes without the log, such as HELLO, AUTH, CLIENT, SCRIPT and CONFIG GET.

Each command's function takes the connection and the command's arguments.
"""

from __future__ import annotations

import binascii
import time
from functools import partial

from super_node.clients.connection import (
    MOST_WRONG_SECRETS,
    REDIS_VERSION,
    Connection,
    Raw,
)
from super_node.clients.resp import encode_push
from super_node.commands import (
    ANY,
    CONNECTION,
    OK,
    Arguments,
    Error,
    Reach,
    RefusedError,
    Reply,
    Simple,
    command,
    glob_matcher,
    integer,
    shown,
)
from super_node.machine import script_table
from super_node.machine.arguments import SYNTAX_ERROR
from super_node.raft.meter import SLOW_S
from super_node.runtime.ports import most_clients
from super_node.security.users import WRONG_PASS, User
from super_node.status.meter import KEPT_COMMANDS

_connection = partial(command, kind=CONNECTION, group="connection")
_server = partial(command, kind=CONNECTION, group="server")
_cluster = partial(command, kind=CONNECTION, group="cluster")

# --- CLIENT: this node's connections ---


_TYPES = (b"NORMAL", b"PUBSUB", b"MASTER", b"REPLICA", b"SLAVE")


def describe(connection: Connection) -> str:
    """Return a connection's line for CLIENT LIST, in Redis' fields and without a line break.

    Any thread may call this. If the connection is busy, the fields may be from different moments."""
    now = time.monotonic()
    queue = connection.queue
    fields = {
        "id": connection.number,
        "addr": connection.address,
        "laddr": connection.local_address,
        "fd": connection.sock.fileno(),
        "name": connection.name.decode("ascii"),
        "age": int(now - connection.created_s),
        "idle": int(now - connection.last_s),
        "flags": (("P" if connection.subscribed else "") + ("x" if queue is not None else "")) or "N",
        "db": 0,
        "sub": len(connection.channels),
        "psub": len(connection.patterns),
        "ssub": len(connection.shards),
        "multi": -1 if queue is None else queue.length,
        "qbuf": connection.parser.buffered,
        "obl": 0,
        "oll": 0,
        "omem": len(connection.output),
        "cmd": connection.last_command.decode("ascii").replace(" ", "|").lower() or "NULL",
        "user": connection.user.name,
        "resp": connection.protocol,
        "lib-name": connection.library.decode("ascii"),
        "lib-ver": connection.library_version.decode("ascii"),
    }
    return " ".join(f"{key}={value}" for key, value in fields.items())


@_connection(
    "CLIENT LIST [TYPE NORMAL|MASTER|REPLICA|PUBSUB | ID client-id [client-id ...]]",
    bulk=True,
    arity=(2, ANY),
    admin=True,
    help="Lists this node's connections",
)
def _client_list(connection: Connection, words: Arguments) -> Reply:
    chosen = list(connection.server.connections.values())
    option = words[2].upper() if len(words) > 2 else None
    if option == b"TYPE" and len(words) == 4:
        wanted = words[3].upper()
        if wanted not in _TYPES:
            return Error(f"ERR Unknown client type '{shown(words[3])}'")
        subscribed = wanted == b"PUBSUB"
        if wanted in (b"NORMAL", b"PUBSUB"):
            chosen = [client for client in chosen if client.subscribed == subscribed]
        else:
            chosen = []  # peers speak on another port
    elif option == b"ID" and len(words) > 3:
        try:
            numbers = {int(word) for word in words[3:]}
        except ValueError:
            return Error("ERR Invalid client ID")
        chosen = [client for client in chosen if client.number in numbers]
    elif option is not None:
        return SYNTAX_ERROR

    return "".join(describe(client) + "\n" for client in chosen)


@_connection("CLIENT INFO", arity=2, help="Returns information about this connection")
def _client_info(connection: Connection, _words: Arguments) -> Reply:
    return describe(connection) + "\n"


@_connection("CLIENT ID", arity=2, help="Returns this connection's id")
def _client_id(connection: Connection, _words: Arguments) -> Reply:
    return connection.number


@_connection("CLIENT SETNAME connection-name", arity=3, help="Sets this connection's name")
def _client_set_name(connection: Connection, words: Arguments) -> Reply:
    connection.name = _checked_name("Client names", words[2])
    return OK


@_connection("CLIENT GETNAME", arity=2, help="Returns this connection's name")
def _client_get_name(connection: Connection, _words: Arguments) -> Reply:
    return connection.name or None


@_connection(
    "CLIENT SETINFO LIB-NAME libname | LIB-VER libver",
    arity=4,
    help="Sets the client library's name or version",
)
def _client_set_info(connection: Connection, words: Arguments) -> Reply:
    attribute = words[2].lower()
    if attribute == b"lib-name":
        connection.library = _checked_name("lib-name", words[3])
    elif attribute == b"lib-ver":
        connection.library_version = _checked_name("lib-ver", words[3])
    else:
        return Error(f"ERR Unrecognized option '{shown(words[2])}'")
    return OK


def _checked_name(what: str, name: bytes) -> bytes:
    """Return the name if it is short, printable ASCII without spaces. Otherwise raise RefusedError.

    Names appear in CLIENT LIST, where a space or a line break would let a client forge fields."""
    if all(33 <= letter <= 126 for letter in name) and len(name) <= 1024:
        return name
    raise RefusedError(f"ERR {what} cannot contain spaces, newlines or special characters.")


# --- The connection itself ---


@_connection(
    "PING [message]", arity=(1, ANY), subscribed=True, quick=True, help="Returns PONG, or the given message"
)
def _ping(connection: Connection, words: Arguments) -> Reply | Raw:
    if len(words) > 2:
        return Error("ERR wrong number of arguments for 'ping' command")
    if connection.protocol == 2 and connection.subscribed:
        return Raw(encode_push([b"pong", words[1] if len(words) == 2 else b""], 2))
    return words[1] if len(words) == 2 else Simple("PONG")


@_connection("ECHO message", arity=2, quick=True, help="Returns the given message")
def _echo(_connection: Connection, words: Arguments) -> Reply:
    return words[1]


@_connection("SELECT index", arity=2, help="Selects the database; only database 0 exists")
def _select(_connection: Connection, words: Arguments) -> Reply:
    return OK if integer(words[1]) == 0 else Error("ERR DB index is out of range")


@_connection(
    "QUIT",
    arity=(1, ANY),
    reach=Reach.OPEN,
    at_once=True,
    subscribed=True,
    help="Closes the connection",
)
def _quit(connection: Connection, _words: Arguments) -> Reply:
    connection.closing = True
    return OK


@_connection(
    "RESET",
    arity=1,
    reach=Reach.OPEN,
    at_once=True,
    subscribed=True,
    help="Resets the connection to its initial state",
)
def _reset(connection: Connection, _words: Arguments) -> Reply:
    connection.server.subscriptions.remove(connection)
    if connection.user.logged_in:
        connection.lookups = 0
    connection.forget_session()
    return Simple("RESET")


def _become(connection: Connection, user: User) -> None:
    """Set the connection's user. A change of user ends the subscriptions, which the new user may not have."""
    if user is not connection.user:
        connection.server.subscriptions.remove(connection)
    connection.user = user


@_connection(
    "AUTH [username] password", arity=(2, ANY), reach=Reach.OPEN, help="Authenticates the connection"
)
def _auth(connection: Connection, words: Arguments) -> Reply:
    default = connection.server.users.named("default")
    if len(words) > 3:
        return SYNTAX_ERROR
    if len(words) == 2 and default is not None and default.open:
        return Error(
            "ERR AUTH <password> called without any password configured for the default user. "
            "Are you sure your configuration is correct?"
        )

    name = words[1] if len(words) == 3 else b"default"
    _become(connection, _login(connection, name, words[-1]))
    return OK


def _login(connection: Connection, name: bytes, secret: bytes) -> User:
    """Return the user with this name and password, or raise RefusedError.

    The connection is closed after MAX_WRONG_PASSWORDS failures. Later attempts fail without a check, so the
    limit also holds inside a transaction."""
    if connection.wrong_secrets < MOST_WRONG_SECRETS:
        user = connection.server.users.login(
            *(name.decode("utf-8", "backslashreplace"), secret.decode("utf-8", "surrogateescape")),
            client=describe(connection),
        )
        if user is not None:
            return user

        connection.wrong_secrets += 1
        if connection.wrong_secrets == MOST_WRONG_SECRETS:
            connection.closing = True
    raise RefusedError(WRONG_PASS)


_HELLO_NEEDS_AUTH = Error("NOAUTH HELLO needs AUTH <user> <secret> behind the version, or AUTH before it")


@_connection(
    "HELLO [protover [AUTH username password] [SETNAME clientname]]",
    arity=(1, ANY),
    reach=Reach.OPEN,
    help="Selects RESP2 or RESP3 and returns information about the server",
)
def _hello(connection: Connection, words: Arguments) -> Reply:
    """Check the arguments in the same order as Redis. Change the session only if all of them are valid."""
    protocol = connection.protocol
    if len(words) > 1:
        if not words[1].isdigit():
            return Error("ERR Protocol version is not an integer or out of range")
        if words[1] not in (b"2", b"3"):
            return Error("NOPROTO unsupported protocol version")
        protocol = int(words[1])
    name, user = connection.name, connection.user
    position = 2
    while position < len(words):
        option, left = words[position].upper(), len(words) - position - 1
        if option == b"AUTH" and left >= 2:
            user = _login(connection, words[position + 1], words[position + 2])
            position += 3
        elif option == b"SETNAME" and left >= 1:
            name = _checked_name("Client names", words[position + 1])
            position += 2
        else:
            return Error(f"ERR Syntax error in HELLO option '{shown(words[position])}'")
    if not user.logged_in:
        return _HELLO_NEEDS_AUTH

    _become(connection, user)
    connection.tracking = connection.tracking and protocol == 3  # RESP2 has no pushes
    connection.protocol, connection.name = protocol, name
    leads = connection.server.backend.status().role == "leader"
    return {
        "server": "redis",
        "version": REDIS_VERSION,
        "proto": protocol,
        "id": connection.number,
        "mode": "cluster",
        "role": "master" if leads else "replica",
        "modules": [],
    }


# --- SCRIPT: every node has all scripts of machine/script_table.py built in, and accepts no others ---

_scripting = partial(command, kind=CONNECTION, group="scripting")


@_scripting("SCRIPT LOAD script", arity=3, help="Returns the SHA-1 of a supported script")
def _script_load(_connection: Connection, words: Arguments) -> Reply:
    sha = script_table.sha_of(words[2])
    return sha if sha in script_table.KNOWN else script_table.unknown(sha)


@_scripting("SCRIPT EXISTS sha1 [sha1 ...]", arity=(3, ANY), help="Returns which scripts are supported")
def _script_exists(_connection: Connection, words: Arguments) -> Reply:
    return [int(sha.lower() in script_table.KNOWN) for sha in words[2:]]


@_scripting("SCRIPT FLUSH [ASYNC|SYNC]", arity=(2, ANY), help="Accepted; has no effect")
def _script_flush(_connection: Connection, words: Arguments) -> Reply:
    return OK if b" ".join(words[2:]).upper() in (b"", b"ASYNC", b"SYNC") else SYNTAX_ERROR


# --- Information about the node that Redis tools request ---


@_server("TIME", arity=1, help="Returns this node's time in seconds and microseconds")
def _time(_connection: Connection, _words: Arguments) -> Reply:
    seconds, nanoseconds = divmod(time.time_ns(), 1_000_000_000)
    return [b"%d" % seconds, b"%d" % (nanoseconds // 1000)]


@_server(
    "CONFIG GET parameter [parameter ...]",
    arity=(3, ANY),
    help="Returns the Redis settings that match the patterns",
)
def _config_get(connection: Connection, words: Arguments) -> Reply:
    server = connection.server
    limits, storage = server.settings.limits, server.settings.storage
    known = {
        "appendfsync": "always" if storage.fsync else "no",
        "appendonly": "yes",
        "bind": server.host,
        "cluster-enabled": "yes",
        "databases": "1",
        "maxclients": str(most_clients(limits.max_clients)),
        "maxmemory": "0",
        "maxmemory-policy": "noeviction",
        "port": str(server.port),
        "proto-max-bulk-len": str(limits.max_request_bytes),
        "save": "",
        "slowlog-log-slower-than": str(int(SLOW_S * 1e6)),
        "slowlog-max-len": str(KEPT_COMMANDS),
        "tcp-keepalive": "300",
        "timeout": "0",
    }

    matchers = [glob_matcher(pattern.lower()) for pattern in words[2:]]
    found: dict[str, Reply] = {
        key: value for key, value in known.items() if any(matches(key.encode()) for matches in matchers)
    }
    return found


@_cluster("CLUSTER KEYSLOT key-name", arity=3, help="Returns a key's hash slot")
def _key_slot(_connection: Connection, words: Arguments) -> Reply:
    """Return the slot from the CRC16 (XMODEM) of the key.

    If the key's first pair of braces is not empty, only the hash tag between the braces is hashed."""
    key = words[2]
    _, opening, rest = key.partition(b"{")
    tag, closing, _ = rest.partition(b"}")
    return binascii.crc_hqx(tag if opening and closing and tag else key, 0) % 16384


@_cluster("READONLY", arity=1, help="Accepted for cluster clients; reads stay linearizable")
@_cluster("READWRITE", arity=1, help="Accepted for cluster clients")
@_cluster("ASKING", arity=1, help="Accepted for cluster clients")
def _accepted(_connection: Connection, _words: Arguments) -> Reply:
    return OK
