"""Commands that a node executes without the Raft log, such as HELLO, AUTH, CLIENT, SCRIPT and CONFIG GET.

Each command's function takes the connection and the command's arguments. These options of the decorators
occur (commands.py explains all of them):

    quick         The thread that runs the Raft loop executes the command, not the client-handler thread.
    at_once       Inside MULTI, the command is executed instead of being queued.
    subscribed    A RESP2 client can send the command while it is subscribed.
    Reach.OPEN    A client can send the command before it has logged in.
    bulk          The command can work through many rows, so clients/costs.py limits it inside MULTI.
"""

from __future__ import annotations

import binascii
import time
from functools import partial

from super_node.clients.connection import (
    MAX_WRONG_PASSWORDS,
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
from super_node.raft.application.meter import SLOW_S
from super_node.raft.system.ports import most_clients
from super_node.security.permissions import User
from super_node.security.users import WRONG_PASS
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
    flags = ""
    if connection.subscribed:
        flags += "P"
    if queue is not None:
        flags += "x"

    fields = {
        "id": connection.number,
        "addr": connection.address,
        "laddr": connection.local_address,
        "fd": connection.sock.fileno(),
        "name": connection.name.decode("ascii"),
        "age": int(now - connection.created_s),
        "idle": int(now - connection.last_s),
        "flags": flags or "N",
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
def _client_list(connection: Connection, arguments: Arguments) -> Reply:
    clients = list(connection.server.connections.values())
    option = arguments[2].upper() if len(arguments) > 2 else None
    if option == b"TYPE" and len(arguments) == 4:
        client_type = arguments[3].upper()
        if client_type not in _TYPES:
            return Error(f"ERR Unknown client type '{shown(arguments[3])}'")
        subscribed = client_type == b"PUBSUB"
        if client_type in (b"NORMAL", b"PUBSUB"):
            clients = [client for client in clients if client.subscribed == subscribed]
        else:
            clients = []  # no client is a master or a replica, because nodes connect to another port
    elif option == b"ID" and len(arguments) > 3:
        try:
            numbers = {int(argument) for argument in arguments[3:]}
        except ValueError:
            return Error("ERR Invalid client ID")
        clients = [client for client in clients if client.number in numbers]
    elif option is not None:
        return SYNTAX_ERROR

    return "".join(describe(client) + "\n" for client in clients)


@_connection("CLIENT INFO", arity=2, help="Returns information about this connection")
def _client_info(connection: Connection, _arguments: Arguments) -> Reply:
    return describe(connection) + "\n"


@_connection("CLIENT ID", arity=2, help="Returns this connection's id")
def _client_id(connection: Connection, _arguments: Arguments) -> Reply:
    return connection.number


@_connection("CLIENT SETNAME connection-name", arity=3, help="Sets this connection's name")
def _client_set_name(connection: Connection, arguments: Arguments) -> Reply:
    name = arguments[2]
    connection.name = _checked_name("Client names", name)
    return OK


@_connection("CLIENT GETNAME", arity=2, help="Returns this connection's name")
def _client_get_name(connection: Connection, _arguments: Arguments) -> Reply:
    return connection.name or None


@_connection(
    "CLIENT SETINFO LIB-NAME libname | LIB-VER libver",
    arity=4,
    help="Sets the client library's name or version",
)
def _client_set_info(connection: Connection, arguments: Arguments) -> Reply:
    _, _, attribute, value = arguments
    if attribute.lower() == b"lib-name":
        connection.library = _checked_name("lib-name", value)
    elif attribute.lower() == b"lib-ver":
        connection.library_version = _checked_name("lib-ver", value)
    else:
        return Error(f"ERR Unrecognized option '{shown(attribute)}'")
    return OK


def _checked_name(label: str, name: bytes) -> bytes:
    """Return the name if it is short, printable ASCII without spaces. Otherwise raise RefusedError.

    Names appear in CLIENT LIST, where a space or a line break would let a client forge fields."""
    if all(33 <= letter <= 126 for letter in name) and len(name) <= 1024:
        return name
    raise RefusedError(f"ERR {label} cannot contain spaces, newlines or special characters.")


# --- The connection itself ---


@_connection(
    "PING [message]", arity=(1, ANY), subscribed=True, quick=True, help="Returns PONG, or the given message"
)
def _ping(connection: Connection, arguments: Arguments) -> Reply | Raw:
    if len(arguments) > 2:
        return Error("ERR wrong number of arguments for 'ping' command")

    message = arguments[1] if len(arguments) == 2 else None
    if connection.protocol == 2 and connection.subscribed:
        return Raw(encode_push([b"pong", message or b""], 2))
    return Simple("PONG") if message is None else message


@_connection("ECHO message", arity=2, quick=True, help="Returns the given message")
def _echo(_connection: Connection, arguments: Arguments) -> Reply:
    return arguments[1]


@_connection("SELECT index", arity=2, help="Selects the database; only database 0 exists")
def _select(_connection: Connection, arguments: Arguments) -> Reply:
    index = integer(arguments[1])
    return OK if index == 0 else Error("ERR DB index is out of range")


@_connection(
    "QUIT",
    arity=(1, ANY),
    reach=Reach.OPEN,
    at_once=True,
    subscribed=True,
    help="Closes the connection",
)
def _quit(connection: Connection, _arguments: Arguments) -> Reply:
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
def _reset(connection: Connection, _arguments: Arguments) -> Reply:
    connection.server.subscriptions.remove(connection)
    # `lookups` counts the linearizable reads that the client has caused before logging in, and is limited.
    # If RESET always cleared it, a client could evade that limit without ever logging in.
    if connection.user.logged_in:
        connection.lookups = 0
    connection.reset_session()
    return Simple("RESET")


def _switch_user(connection: Connection, user: User) -> None:
    """Set the connection's user.

    A change of user ends the subscriptions, because the new user may lack the permissions for them."""
    if user is not connection.user:
        connection.server.subscriptions.remove(connection)
    connection.user = user


@_connection(
    "AUTH [username] password", arity=(2, ANY), reach=Reach.OPEN, help="Authenticates the connection"
)
def _auth(connection: Connection, arguments: Arguments) -> Reply:
    default = connection.server.users.named("default")
    if len(arguments) > 3:
        return SYNTAX_ERROR
    if len(arguments) == 2 and default is not None and default.open:  # `open` is the ACL rule nopass
        return Error(
            "ERR AUTH <password> called without any password configured for the default user. "
            "Are you sure your configuration is correct?"
        )

    name = arguments[1] if len(arguments) == 3 else b"default"
    password = arguments[-1]
    _switch_user(connection, _login(connection, name, password))
    return OK


def _login(connection: Connection, name: bytes, password: bytes) -> User:
    """Return the user with this name and password, or raise RefusedError.

    The connection is closed after MAX_WRONG_PASSWORDS failures. However, a transaction can queue more AUTH
    commands than that, and all of them run before the connection closes. So the attempts beyond the limit
    fail without a check of the password."""
    if connection.wrong_passwords < MAX_WRONG_PASSWORDS:
        user = connection.server.users.login(
            name.decode("utf-8", "backslashreplace"),
            password.decode("utf-8", "surrogateescape"),
            client=describe(connection),
        )
        if user is not None:
            return user

        connection.wrong_passwords += 1
        if connection.wrong_passwords == MAX_WRONG_PASSWORDS:
            connection.closing = True
    raise RefusedError(WRONG_PASS)


_HELLO_NEEDS_AUTH = Error("NOAUTH HELLO needs AUTH <user> <secret> behind the version, or AUTH before it")


@_connection(
    "HELLO [protover [AUTH username password] [SETNAME clientname]]",
    arity=(1, ANY),
    reach=Reach.OPEN,
    help="Selects RESP2 or RESP3 and returns information about the server",
)
def _hello(connection: Connection, arguments: Arguments) -> Reply:
    """Check the arguments in the same order as Redis. Change the session only if all of them are valid."""
    protocol = connection.protocol
    if len(arguments) > 1:
        version = arguments[1]
        if not version.isdigit():
            return Error("ERR Protocol version is not an integer or out of range")
        if version not in (b"2", b"3"):
            return Error("NOPROTO unsupported protocol version")
        protocol = int(version)

    name = connection.name
    user = connection.user
    position = 2
    while position < len(arguments):
        option = arguments[position].upper()
        remaining = len(arguments) - position - 1
        if option == b"AUTH" and remaining >= 2:
            user = _login(connection, arguments[position + 1], arguments[position + 2])
            position += 3
        elif option == b"SETNAME" and remaining >= 1:
            name = _checked_name("Client names", arguments[position + 1])
            position += 2
        else:
            return Error(f"ERR Syntax error in HELLO option '{shown(arguments[position])}'")
    if not user.logged_in:
        return _HELLO_NEEDS_AUTH

    _switch_user(connection, user)
    # RESP2 ends CLIENT TRACKING, whose invalidations are sent as RESP3 pushes.
    connection.tracking = connection.tracking and protocol == 3
    connection.protocol = protocol
    connection.name = name

    is_leader = connection.server.backend.status().role == "leader"
    return {
        "server": "redis",
        "version": REDIS_VERSION,
        "proto": protocol,
        "id": connection.number,
        "mode": "cluster",
        "role": "master" if is_leader else "replica",
        "modules": [],
    }


# --- SCRIPT: every node has all scripts of machine/script_table.py built in, and accepts no others ---

_scripting = partial(command, kind=CONNECTION, group="scripting")


@_scripting("SCRIPT LOAD script", arity=3, help="Returns the SHA-1 of a supported script")
def _script_load(_connection: Connection, arguments: Arguments) -> Reply:
    script = arguments[2]
    sha = script_table.sha_of(script)
    return sha if sha in script_table.KNOWN else script_table.unknown(sha)


@_scripting("SCRIPT EXISTS sha1 [sha1 ...]", arity=(3, ANY), help="Returns which scripts are supported")
def _script_exists(_connection: Connection, arguments: Arguments) -> Reply:
    return [int(sha.lower() in script_table.KNOWN) for sha in arguments[2:]]


@_scripting("SCRIPT FLUSH [ASYNC|SYNC]", arity=(2, ANY), help="Accepted; has no effect")
def _script_flush(_connection: Connection, arguments: Arguments) -> Reply:
    return OK if b" ".join(arguments[2:]).upper() in (b"", b"ASYNC", b"SYNC") else SYNTAX_ERROR


# --- Information about the node that Redis tools request ---


@_server("TIME", arity=1, help="Returns this node's time in seconds and microseconds")
def _time(_connection: Connection, _arguments: Arguments) -> Reply:
    seconds, nanoseconds = divmod(time.time_ns(), 1_000_000_000)
    return [b"%d" % seconds, b"%d" % (nanoseconds // 1000)]


@_server(
    "CONFIG GET parameter [parameter ...]",
    arity=(3, ANY),
    help="Returns the Redis settings that match the patterns",
)
def _config_get(connection: Connection, arguments: Arguments) -> Reply:
    server = connection.server
    limits = server.settings.limits
    storage = server.settings.storage
    parameters = {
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

    matchers = [glob_matcher(pattern.lower()) for pattern in arguments[2:]]
    matching: dict[str, Reply] = {
        key: value for key, value in parameters.items() if any(matches(key.encode()) for matches in matchers)
    }
    return matching


@_cluster("CLUSTER KEYSLOT key-name", arity=3, help="Returns a key's hash slot")
def _key_slot(_connection: Connection, arguments: Arguments) -> Reply:
    """Return the slot from the CRC16 (XMODEM) of the key.

    If the key's first pair of braces is not empty, only the hash tag between the braces is hashed."""
    key = arguments[2]
    _, opening, rest = key.partition(b"{")
    tag, closing, _ = rest.partition(b"}")
    return binascii.crc_hqx(tag if opening and closing and tag else key, 0) % 16384


@_cluster("READONLY", arity=1, help="Accepted for cluster clients; reads stay linearizable")
@_cluster("READWRITE", arity=1, help="Accepted for cluster clients")
@_cluster("ASKING", arity=1, help="Accepted for cluster clients")
def _accepted(_connection: Connection, _arguments: Arguments) -> Reply:
    return OK
