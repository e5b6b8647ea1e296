"""Redis' generic commands on keys, such as DEL, EXPIRE, RENAME and SCAN. They are deterministic.

Each command works on `kv`, the KeyValue store of machine/strings.py. Its time, `kv.at_ms`, is the leader's
timestamp in the latest log entry. `kv.entry` is the log index of that entry. `kv.expiries` is a dict with the
expiry time of each key that has one.

Only the thread that applies log entries may call the commands.
"""

from __future__ import annotations

from functools import partial

from super_node.commands import (
    ALL,
    ANY,
    LEAST,
    MOST,
    OK,
    ONE,
    READ,
    TWO,
    WRITE,
    Arguments,
    Error,
    Reply,
    Simple,
    command,
    glob_matcher,
    integer,
)
from super_node.machine.arguments import (
    SYNTAX_ERROR,
    copy_replaces,
    expire_conditions,
    invalid_expire_time,
    scan_options,
)
from super_node.machine.strings import KeyValue

_MAX_CURSOR = 2**64 - 1  # has 20 digits
# Up to this many keys, FLUSHALL marks the existing keys as changed, one by one. With more keys, it marks
# every possible key as changed in one step. EXEC then fails even if it watches only keys that did not exist.
_FEW_KEYS = 1024

_STRING = Simple("string")
_NONE = Simple("none")
_NO_SUCH_KEY = Error("ERR no such key")

# A command's `rules` option is the version of the state machine's behavior that added it (runtime/rules.py).
_generic = partial(command, on=KeyValue, group="generic")
_server = partial(command, on=KeyValue, group="server")


# --- Writes ---


@_generic(
    "UNLINK key [key ...]",
    WRITE,
    arity=(2, ANY),
    keys=ALL,
    help="Deletes keys, as DEL does",
)
@_generic(
    "DEL key [key ...]", WRITE, arity=(2, ANY), keys=ALL, help="Deletes keys and returns how many existed"
)
def delete(kv: KeyValue, arguments: Arguments) -> Reply:
    removed = 0
    for key in arguments[1:]:
        if kv.remove(key) is not None:
            removed += 1
    return removed


@_generic(
    "EXPIRE key seconds [NX|XX|GT|LT]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    help="Sets a key's time to live in seconds",
)
def expire(kv: KeyValue, arguments: Arguments) -> Reply:
    return _expire(kv, arguments, kv.at_ms, 1000)


@_generic(
    "PEXPIRE key milliseconds [NX|XX|GT|LT]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    help="Sets a key's time to live in milliseconds",
)
def pexpire(kv: KeyValue, arguments: Arguments) -> Reply:
    return _expire(kv, arguments, kv.at_ms, 1)


@_generic(
    "EXPIREAT key unix-time-seconds [NX|XX|GT|LT]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    help="Sets a key's expiry as a Unix time",
)
def expireat(kv: KeyValue, arguments: Arguments) -> Reply:
    return _expire(kv, arguments, 0, 1000)


@_generic(
    "PEXPIREAT key unix-time-milliseconds [NX|XX|GT|LT]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    help="Sets a key's expiry as a Unix time in ms",
)
def pexpireat(kv: KeyValue, arguments: Arguments) -> Reply:
    return _expire(kv, arguments, 0, 1)


def _expire(kv: KeyValue, arguments: Arguments, from_ms: int, unit_ms: int) -> Reply:
    """Execute a variant of EXPIRE, whose time argument counts units of `unit_ms` from the time `from_ms`."""
    key = arguments[1]
    conditions = expire_conditions(arguments[3:])
    duration_ms = integer(arguments[2]) * unit_ms
    expires_at = from_ms + duration_ms
    if duration_ms < LEAST or expires_at > MOST:  # LEAST is -2**63, and MOST is 2**63 - 1
        raise invalid_expire_time(arguments[0].decode().lower())

    if key not in kv.values or not conditions.hold(expires_at, kv.expiries.get(key)):
        return 0
    kv.expire_at(key, expires_at)
    return 1


@_generic("PERSIST key", WRITE, arity=2, keys=ONE, help="Removes a key's expiry")
def persist(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return kv.persist(key)


@_generic(
    "RENAME key newkey",
    WRITE,
    arity=3,
    keys=TWO,
    help="Renames a key and keeps its expiry",
)
def rename(kv: KeyValue, arguments: Arguments) -> Reply:
    _, key, new_key = arguments
    if key not in kv.values:
        return _NO_SUCH_KEY
    if key != new_key:
        kv.put_until(new_key, kv.values[key], kv.expiries.get(key))
        kv.remove(key)
    return OK


@_generic(
    "RENAMENX key newkey",
    WRITE,
    arity=3,
    keys=TWO,
    help="Renames a key if the new name is unused",
)
def renamenx(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    new_key = arguments[2]
    if key not in kv.values:
        return _NO_SUCH_KEY
    if new_key in kv.values:
        return 0
    rename(kv, arguments)
    return 1


@_generic(
    "COPY source destination [DB destination-db] [REPLACE]",
    WRITE,
    arity=(3, ANY),
    keys=TWO,
    help="Copies a value and its expiry to another key",
)
def copy(kv: KeyValue, arguments: Arguments) -> Reply:
    source = arguments[1]
    destination = arguments[2]
    replaces = copy_replaces(arguments[3:])
    if source == destination:
        return Error("ERR source and destination objects are the same")
    if source not in kv.values or (destination in kv.values and not replaces):
        return 0

    value = kv.values[source]
    kv.copied.spend(kv.entry, len(value))  # raises RefusedError if this log entry has copied too much
    # Make a real copy, instead of letting both keys refer to one bytes object. Loading a snapshot creates a
    # separate object for each key. With shared objects, a node would need more memory after a restart than
    # before it.
    kv.put_until(destination, memoryview(value).tobytes(), kv.expiries.get(source))
    return 1


@_server(
    "FLUSHDB [ASYNC|SYNC]",
    WRITE,
    arity=(1, ANY),
    admin=True,
    help="Deletes all keys, as FLUSHALL does",
)
@_server(
    "FLUSHALL [ASYNC|SYNC]",
    WRITE,
    arity=(1, ANY),
    admin=True,
    help="Deletes all keys; the ledger is not affected",
)
def flushall(kv: KeyValue, arguments: Arguments) -> Reply:
    if len(arguments) > 2 or (len(arguments) == 2 and arguments[1].upper() not in (b"ASYNC", b"SYNC")):
        return SYNTAX_ERROR

    # `kv.changed` tells WATCH which log entry last changed each key. It is an alias of a dict in
    # `kv.versions`. change_all() replaces that dict, so the alias must then be assigned again.
    if len(kv.values) <= _FEW_KEYS:
        kv.changed.update(dict.fromkeys(kv.values, kv.entry))
    else:
        kv.changed = kv.versions.change_all(kv.entry)

    kv.values.clear()
    kv.expiry.clear()  # empties the dict `kv.expiries` and the heap that orders its times
    kv.index.clear()  # the hash table for SCAN
    return OK


# --- Reads ---


@_generic(
    "TOUCH key [key ...]",
    READ,
    arity=(2, ANY),
    keys=ALL,
    help="Counts the keys that exist, as EXISTS does",
)
@_generic("EXISTS key [key ...]", READ, arity=(2, ANY), keys=ALL, help="Counts the keys that exist")
def exists(kv: KeyValue, arguments: Arguments) -> Reply:
    """Count the keys that exist. A key that is named twice counts twice."""
    return sum(kv.visible(key) is not None for key in arguments[1:])


@_generic("TYPE key", READ, arity=2, keys=ONE, help="Returns a key's type: string or none")
def type_of(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return _NONE if kv.visible(key) is None else _STRING


@_generic("TTL key", READ, arity=2, keys=ONE, help="Returns a key's time to live in seconds")
def ttl(kv: KeyValue, arguments: Arguments) -> Reply:
    """Return the rounded seconds, or -1 if the key has no expiry, or -2 if the key does not exist."""
    key = arguments[1]
    return _seconds(kv.ttl_ms(key))


@_generic("PTTL key", READ, arity=2, keys=ONE, help="Returns a key's time to live in milliseconds")
def pttl(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return kv.ttl_ms(key)


@_generic(
    "EXPIRETIME key",
    READ,
    arity=2,
    keys=ONE,
    help="Returns a key's expiry as a Unix time",
)
def expiretime(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return _seconds(kv.expires_at(key))


@_generic(
    "PEXPIRETIME key",
    READ,
    arity=2,
    keys=ONE,
    help="Returns a key's expiry as a Unix time in ms",
)
def pexpiretime(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return kv.expires_at(key)


def _seconds(ms: int) -> int:
    """Round milliseconds to seconds. The special values -1 and -2 are returned unchanged."""
    return ms if ms < 0 else (ms + 500) // 1000


@_server("DBSIZE", READ, arity=1, help="Returns the number of keys")
def dbsize(kv: KeyValue, _arguments: Arguments) -> Reply:
    # Do not count the keys that have expired, but that no log entry has removed yet. `reader_ms` is the time
    # of this read, which can be later than the latest entry's timestamp.
    hidden = sum(at_ms <= kv.reader_ms for at_ms in kv.expiries.values()) if kv.hides_any() else 0
    return len(kv.values) - hidden


@_generic("KEYS pattern", READ, arity=2, slow=True, help="Returns all keys that match a pattern")
def keys(kv: KeyValue, arguments: Arguments) -> Reply:
    pattern = arguments[1]
    return _matching(kv, list(kv.values), pattern)


def _has_large_count(arguments: Arguments) -> bool:
    """Return whether SCAN seems to have a COUNT of 1,000 or more, because an option has 4 or more digits."""
    return any(len(argument) > 3 and argument.isdigit() for argument in arguments[2:])


@_generic(
    "SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]",
    READ,
    arity=(2, ANY),
    slow=_has_large_count,
    help="Iterates over the keys, one page at a time",
)
def scan(kv: KeyValue, arguments: Arguments) -> Reply:
    """Return the next cursor and a page of keys. KeyIndex in machine/keys.py explains the cursor."""
    cursor = arguments[1]
    if not cursor.isdigit() or len(cursor) > 20 or int(cursor) > _MAX_CURSOR:
        return Error("ERR invalid cursor")

    pattern, count, key_type = scan_options(arguments[2:])
    next_cursor, page = kv.index.page(int(cursor), count)
    # Every value is a string, so no key matches another TYPE.
    return [b"%d" % next_cursor, _matching(kv, page, pattern) if key_type == b"string" else []]


def _matching(kv: KeyValue, keys: list[bytes], pattern: bytes) -> list[Reply]:
    """Return the keys that have not expired and that match a glob pattern."""
    if kv.hides_any():
        keys = [key for key in keys if not kv.hides(key)]
    return [*keys] if pattern == b"*" else [*filter(glob_matcher(pattern), keys)]
