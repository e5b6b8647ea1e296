"""Redis' generic commands on keys, such as DEL, EXPIRE, RENAME and SCAN. They are deterministic.

Only the thread that applies log entries may call them.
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
from super_node.runtime.rules import Rules

_LARGEST_CURSOR = 2**64 - 1
# Up to this many keys, FLUSHALL marks only the existing keys as changed. With more keys it marks every
# possible key as changed, so a WATCH on a key that did not exist fails too.
_FEW_KEYS = 1024

_STRING, _NONE = Simple("string"), Simple("none")
_NO_SUCH_KEY = Error("ERR no such key")

_generic = partial(command, on=KeyValue, group="generic")
_server = partial(command, on=KeyValue, group="server")


# --- Writes ---


@_generic(
    "UNLINK key [key ...]",
    WRITE,
    arity=(2, ANY),
    keys=ALL,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Deletes keys, as DEL does",
)
@_generic(
    "DEL key [key ...]", WRITE, arity=(2, ANY), keys=ALL, help="Deletes keys and returns how many existed"
)
def delete(kv: KeyValue, words: Arguments) -> Reply:
    removed = 0
    for key in words[1:]:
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
def expire(kv: KeyValue, words: Arguments) -> Reply:
    return _expire(kv, words, kv.at_ms, 1000)


@_generic(
    "PEXPIRE key milliseconds [NX|XX|GT|LT]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    help="Sets a key's time to live in milliseconds",
)
def pexpire(kv: KeyValue, words: Arguments) -> Reply:
    return _expire(kv, words, kv.at_ms, 1)


@_generic(
    "EXPIREAT key unix-time-seconds [NX|XX|GT|LT]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Sets a key's expiry as a Unix time",
)
def expireat(kv: KeyValue, words: Arguments) -> Reply:
    return _expire(kv, words, 0, 1000)


@_generic(
    "PEXPIREAT key unix-time-milliseconds [NX|XX|GT|LT]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Sets a key's expiry as a Unix time in ms",
)
def pexpireat(kv: KeyValue, words: Arguments) -> Reply:
    return _expire(kv, words, 0, 1)


def _expire(kv: KeyValue, words: Arguments, from_ms: int, unit_ms: int) -> Reply:
    """Execute a variant of EXPIRE, whose time argument counts units of `unit_ms` from the time `from_ms`."""
    key = words[1]
    conditions = expire_conditions(words[3:])
    duration_ms = integer(words[2]) * unit_ms
    expires_at = from_ms + duration_ms
    if duration_ms < LEAST or expires_at > MOST:
        raise invalid_expire_time(words[0].decode().lower())

    if key not in kv.values or not conditions.hold(expires_at, kv.expiries.get(key)):
        return 0
    kv.expire_at(key, expires_at)
    return 1


@_generic("PERSIST key", WRITE, arity=2, keys=ONE, help="Removes a key's expiry")
def persist(kv: KeyValue, words: Arguments) -> Reply:
    return kv.keep_for_good(words[1])


@_generic(
    "RENAME key newkey",
    WRITE,
    arity=3,
    keys=TWO,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Renames a key and keeps its expiry",
)
def rename(kv: KeyValue, words: Arguments) -> Reply:
    _, key, new_key = words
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
    rules=Rules.MORE_KEY_COMMANDS,
    help="Renames a key if the new name is unused",
)
def renamenx(kv: KeyValue, words: Arguments) -> Reply:
    if words[1] not in kv.values:
        return _NO_SUCH_KEY
    if words[2] in kv.values:
        return 0
    rename(kv, words)
    return 1


@_generic(
    "COPY source destination [DB destination-db] [REPLACE]",
    WRITE,
    arity=(3, ANY),
    keys=TWO,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Copies a value and its expiry to another key",
)
def copy(kv: KeyValue, words: Arguments) -> Reply:
    source, destination, replaces = words[1], words[2], copy_replaces(words[3:])
    if source == destination:
        return Error("ERR source and destination objects are the same")
    if source not in kv.values or (destination in kv.values and not replaces):
        return 0

    value = kv.values[source]
    kv.copied.spend(kv.entry, len(value))
    # The bytes are really copied. A node that shared them would need more memory after a restart than it
    # appears to need now.
    kv.put_until(destination, memoryview(value).tobytes(), kv.expiries.get(source))
    return 1


@_server(
    "FLUSHDB [ASYNC|SYNC]",
    WRITE,
    arity=(1, ANY),
    admin=True,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Deletes all keys, as FLUSHALL does",
)
@_server(
    "FLUSHALL [ASYNC|SYNC]",
    WRITE,
    arity=(1, ANY),
    admin=True,
    help="Deletes all keys; the ledger is not affected",
)
def flushall(kv: KeyValue, words: Arguments) -> Reply:
    if len(words) > 2 or (len(words) == 2 and words[1].upper() not in (b"ASYNC", b"SYNC")):
        return SYNTAX_ERROR

    if len(kv.values) <= _FEW_KEYS:
        kv.changed.update(dict.fromkeys(kv.values, kv.entry))
    else:
        kv.changed = kv.versions.change_all(kv.entry)

    kv.values.clear()
    kv.expiry.clear()
    kv.index.clear()
    return OK


# --- Reads ---


@_generic(
    "TOUCH key [key ...]",
    READ,
    arity=(2, ANY),
    keys=ALL,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Counts the keys that exist, as EXISTS does",
)
@_generic("EXISTS key [key ...]", READ, arity=(2, ANY), keys=ALL, help="Counts the keys that exist")
def exists(kv: KeyValue, words: Arguments) -> Reply:
    """Count the keys that exist. A key that is named twice counts twice."""
    return sum(kv.visible(key) is not None for key in words[1:])


@_generic("TYPE key", READ, arity=2, keys=ONE, help="Returns a key's type: string or none")
def type_of(kv: KeyValue, words: Arguments) -> Reply:
    return _NONE if kv.visible(words[1]) is None else _STRING


@_generic("TTL key", READ, arity=2, keys=ONE, help="Returns a key's time to live in seconds")
def ttl(kv: KeyValue, words: Arguments) -> Reply:
    """Rounded; -1 without expiry, -2 without key."""
    return _seconds(kv.left_ms(words[1]))


@_generic("PTTL key", READ, arity=2, keys=ONE, help="Returns a key's time to live in milliseconds")
def pttl(kv: KeyValue, words: Arguments) -> Reply:
    return kv.left_ms(words[1])


@_generic(
    "EXPIRETIME key",
    READ,
    arity=2,
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Returns a key's expiry as a Unix time",
)
def expiretime(kv: KeyValue, words: Arguments) -> Reply:
    return _seconds(kv.expires_at(words[1]))


@_generic(
    "PEXPIRETIME key",
    READ,
    arity=2,
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Returns a key's expiry as a Unix time in ms",
)
def pexpiretime(kv: KeyValue, words: Arguments) -> Reply:
    return kv.expires_at(words[1])


def _seconds(ms: int) -> int:
    """Round milliseconds to seconds. The special values -1 and -2 are returned unchanged."""
    return ms if ms < 0 else (ms + 500) // 1000


@_server("DBSIZE", READ, arity=1, help="Returns the number of keys")
def dbsize(kv: KeyValue, _words: Arguments) -> Reply:
    hidden = sum(at_ms <= kv.reader_ms for at_ms in kv.expiries.values()) if kv.hides_any() else 0
    return len(kv.values) - hidden


@_generic("KEYS pattern", READ, arity=2, slow=True, help="Returns all keys that match a pattern")
def keys(kv: KeyValue, words: Arguments) -> Reply:
    return _matching(kv, list(kv.values), words[1])


def _many_wanted(words: Arguments) -> bool:
    """Return whether SCAN may be asked for 1,000 keys or more: an option is a number with over 3 digits."""
    return any(len(word) > 3 and word.isdigit() for word in words[2:])


@_generic(
    "SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]",
    READ,
    arity=(2, ANY),
    slow=_many_wanted,
    help="Iterates over the keys, one page at a time",
)
def scan(kv: KeyValue, words: Arguments) -> Reply:
    """Return the next cursor and a page of keys. KeyIndex in machine/keys.py explains the cursor."""
    cursor = words[1]
    if not cursor.isdigit() or len(cursor) > 20 or int(cursor) > _LARGEST_CURSOR:
        return Error("ERR invalid cursor")

    pattern, count, of_type = scan_options(words[2:])
    following, found = kv.index.page(int(cursor), count)
    return [b"%d" % following, _matching(kv, found, pattern) if of_type == b"string" else []]


def _matching(kv: KeyValue, keys: list[bytes], pattern: bytes) -> list[Reply]:
    """Return the keys that have not expired and that match a glob pattern."""
    if kv.hides_any():
        keys = [key for key in keys if not kv.hides(key)]
    return [*keys] if pattern == b"*" else [*filter(glob_matcher(pattern), keys)]
