"""The key-value store, and Redis' string commands on it.

The commands are deterministic: they use no clock, no configuration and no random numbers. Their time is the
*log time*, the leader's clock as stamped into the log entries. At the start of every entry, `advance` sets
that time and removes every key that has expired. So while an entry is applied, no key in `values` has
expired. The order of `values` is the order in which the keys were created, and is also replicated state.

A read that is not in the log has its own time, `reader_ms`, which can be later than the log time. Such a read
treats the keys that have expired by `reader_ms` as missing, but does not remove them.

Only the thread that applies log entries may call this module.
"""

from __future__ import annotations

from functools import partial
from io import BytesIO
from typing import Any

from super_node.commands import (
    ALL,
    ANY,
    KEY_VALUES,
    LEAST,
    MOST,
    OK,
    ONE,
    READ,
    WRITE,
    Arguments,
    Error,
    RefusedError,
    Reply,
    command,
    integer,
    wrong_arity,
)
from super_node.machine.arguments import SetOptions, expiry_ms, getex_options, set_options
from super_node.machine.keys import ExpiryTimes, KeyIndex, KeyVersions

# The limit for a value that APPEND builds, for the reply of MGET, and for the bytes that one log entry
# copies. The value of SET is bounded by the setting limits.max_request_bytes instead.
MAX_VALUE_BYTES = 64 * 1024 * 1024
_REPLY_TOO_LARGE = Error(
    f"ERR the answer would have more than {MAX_VALUE_BYTES} bytes: ask for less at a time"
)

MAX_KEYS_TO_SEARCH = 100_000  # per log entry, for the scripts that delete keys by prefix (machine/scripts.py)
_TOO_MANY_TO_SEARCH = (
    f"ERR this script searches all keys, and scripts may search {MAX_KEYS_TO_SEARCH} at a time: "
    "delete with SCAN and UNLINK"
)
_TOO_MUCH_TO_COPY = (
    f"ERR at most {MAX_VALUE_BYTES} bytes may be copied at a time: send this COPY again, alone"
)
_OVERFLOW = Error("ERR increment or decrement would overflow")


class WorkBudget:
    """Limits how much of one kind of work a log entry may cause.

    A short command such as COPY can cause much work. Every node does that work, and does it again when it
    replays its log after a restart. A snapshot need not store the budget, because the budget starts afresh
    with each entry, and no snapshot is taken in the middle of an entry."""

    __slots__ = ("_entry", "_error", "_limit", "_spent")

    def __init__(self, limit: int, error: str) -> None:
        self._limit = limit
        self._error = error
        self._entry = 0  # the index of the entry to which `_spent` belongs
        self._spent = 0

    def spend(self, entry: int, amount: int) -> None:
        """Charge `amount` to the entry with this index. Raise RefusedError if that exceeds its budget."""
        spent = amount + (self._spent if entry == self._entry else 0)
        if spent > self._limit:
            raise RefusedError(self._error)

        self._entry = entry
        self._spent = spent


class KeyValue:
    """The keys with their values, their expiry times and their recent changes.

    Code that only inspects the state must not change these attributes.
    """

    __slots__ = (
        "at_ms",
        "changed",
        "copied",
        "entry",
        "expired",
        "expiries",
        "expiry",
        "index",
        "reader_ms",
        "searched",
        "values",
        "versions",
    )

    def __init__(self) -> None:
        self.values: dict[bytes, bytes] = {}
        self.expiry = ExpiryTimes()  # the dict of expiry times, together with a heap that finds the earliest
        self.at_ms = 0  # the log time, in ms since the epoch
        self.reader_ms = 0  # the time by which the current read decides whether a key has expired
        # The log index of the entry that is being applied. If it were annotated as int, the code that mypyc
        # compiles would allocate a new int object each time that it stores the index in `changed`.
        self.entry: Any = 0
        self.versions = KeyVersions()  # the recent changes, for WATCH
        # For each recently changed key, the log index of its last change. This is an alias of
        # `versions.recent`, and must be assigned again whenever `versions` replaces that dict.
        self.changed = self.versions.recent
        # Each key's expiry in ms since the epoch. This is an alias of the dict inside `expiry`. Set a time
        # only with expire_at(), which also updates the heap.
        self.expiries = self.expiry.at_ms
        self.expired = 0  # the number of keys that have expired
        self.index = KeyIndex()  # for SCAN
        self.copied = WorkBudget(MAX_VALUE_BYTES, _TOO_MUCH_TO_COPY)  # counts bytes
        self.searched = WorkBudget(MAX_KEYS_TO_SEARCH, _TOO_MANY_TO_SEARCH)  # counts keys

    def advance(self, at_ms: int, entry: int) -> None:
        """Begin the entry with the index `entry`. Advance the log time to `at_ms`, and remove expired keys.

        The log time never moves backwards."""
        if at_ms > self.at_ms:
            self.at_ms = at_ms
        self.reader_ms = self.at_ms

        if len(self.changed) >= self.versions.limit:
            self.changed = self.versions.rotate_if_full(entry - 1)
        self.entry = entry

        if self.expiries:
            for key in self.expiry.take_due(self.at_ms):
                del self.values[key]
                self.index.remove(key)
                self.changed[key] = entry
                self.expired += 1

    @property
    def buckets(self) -> int:
        """The number of buckets in the index for SCAN. Setting it rebuilds the index from `values`."""
        return self.index.buckets

    @buckets.setter
    def buckets(self, number: int) -> None:
        self.index = KeyIndex.of(self.values, number)

    # --- Operations for the commands in this module, in keyspace.py and in scripts.py ---

    def put(self, key: bytes, value: bytes) -> None:
        """Set a key's value, and leave its expiry unchanged."""
        count = len(self.values)
        self.values[key] = value
        if len(self.values) != count:  # comparing the sizes detects a new key without a second lookup
            self.index.add(key)
        self.changed[key] = self.entry

    def put_persistent(self, key: bytes, value: bytes) -> None:
        """Set a key's value, and remove its expiry."""
        self.put(key, value)
        if self.expiries:
            self.expiries.pop(key, None)

    def remove(self, key: bytes) -> bytes | None:
        """Remove a key. Return its value, or None if the key did not exist."""
        value = self.values.pop(key, None)
        if value is not None:
            self.index.remove(key)
            self.changed[key] = self.entry
            if self.expiries:
                self.expiries.pop(key, None)
        return value

    def expire_at(self, key: bytes, at_ms: int) -> None:
        """Set the expiry of an existing key. Remove the key at once if `at_ms` is not in the future."""
        if at_ms <= self.at_ms:
            self.remove(key)
        else:
            self.expiry.set(key, at_ms)
            self.changed[key] = self.entry

    def put_until(self, key: bytes, value: bytes, at_ms: int | None) -> None:
        """Set a key's value and its expiry. If `at_ms` is None, the key does not expire."""
        self.put_persistent(key, value)
        if at_ms is not None:
            self.expire_at(key, at_ms)

    def persist(self, key: bytes) -> int:
        """Remove a key's expiry. Return 1 if the key had an expiry, or else 0."""
        if self.expiries.pop(key, None) is None:
            return 0
        self.changed[key] = self.entry
        return 1

    def add(self, key: bytes, amount: int) -> int:
        """Add to a key's integer value, and return the sum. A missing key counts as 0.

        Raise RefusedError if the value is not an integer, or if the sum overflows 64 bits."""
        before = self.values.get(key)
        if before is None:
            self.index.add(key)
            after = amount
        else:
            after = integer(before) + amount
            if not LEAST <= after <= MOST:  # -2**63 and 2**63 - 1
                raise RefusedError(_OVERFLOW)

        self.values[key] = b"%d" % after
        self.changed[key] = self.entry
        return after

    def hides(self, key: bytes) -> bool:
        """Return whether the key has expired by `reader_ms`, although no entry has removed it yet."""
        expires_at = self.expiries.get(key)
        return expires_at is not None and expires_at <= self.reader_ms

    def hides_any(self) -> bool:
        """Return whether hides() is true for any key."""
        next_ms = self.expiry.next_ms()
        return next_ms is not None and next_ms <= self.reader_ms

    def visible(self, key: bytes) -> bytes | None:
        """Return the key's value for a read, or None if the key does not exist or has expired."""
        return None if self.expiries and self.hides(key) else self.values.get(key)

    def expires_at(self, key: bytes) -> int:
        """Return the key's expiry time, or -1 if the key has no expiry, or -2 if it does not exist."""
        return -2 if self.visible(key) is None else self.expiries.get(key, -1)

    def ttl_ms(self, key: bytes) -> int:
        """Return the key's time to live in ms, which is at least 1. Return -1 or -2 as expires_at() does."""
        at_ms = self.expires_at(key)
        return at_ms if at_ms < 0 else at_ms - max(self.at_ms, self.reader_ms)


# A command's `rules` option is the version of the state machine's behavior that added it (runtime/rules.py).
_string = partial(command, on=KeyValue, group="string")


# --- Writes ---


@_string(
    "SET key value [NX | XX | IFEQ ifeq-value] [GET] "
    "[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    help="Sets a key's value, optionally with a condition or an expiry",
)
def set_value(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    value = arguments[2]
    if len(arguments) > 3:
        return _set_with(kv, key, value, set_options(arguments[3:]))

    kv.put_persistent(key, value)
    return OK


def _set_with(kv: KeyValue, key: bytes, value: bytes, options: SetOptions) -> Reply:
    """Execute a SET that has options."""
    expires_at = None if options.time is None else expiry_ms(options.time, kv.at_ms, "set")
    before = kv.values.get(key)
    condition_fails = (
        (options.condition == b"NX" and before is not None)
        or (options.condition == b"XX" and before is None)
        or (options.condition == b"IFEQ" and before != options.expected)
    )
    if condition_fails:
        return before if options.get else None

    if options.keep_expiry:
        kv.put(key, value)
    else:
        kv.put_until(key, value, expires_at)
    return before if options.get else OK


@_string(
    "SETEX key seconds value",
    WRITE,
    arity=4,
    keys=ONE,
    help="Sets a key's value with an expiry in seconds",
)
def setex(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    seconds = arguments[2]
    value = arguments[3]
    kv.put_until(key, value, expiry_ms((b"EX", seconds), kv.at_ms, "setex"))
    return OK


@_string(
    "PSETEX key milliseconds value",
    WRITE,
    arity=4,
    keys=ONE,
    help="Sets a key's value with an expiry in milliseconds",
)
def psetex(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    milliseconds = arguments[2]
    value = arguments[3]
    kv.put_until(key, value, expiry_ms((b"PX", milliseconds), kv.at_ms, "psetex"))
    return OK


@_string(
    "GETSET key value",
    WRITE,
    arity=3,
    keys=ONE,
    help="Sets a key's value and returns the previous value",
)
def getset(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    value = arguments[2]
    before = kv.values.get(key)
    kv.put_persistent(key, value)
    return before


@_string(
    "DELEX key [IFEQ ifeq-value | IFNE ifne-value]",
    WRITE,
    arity=(2, ANY),
    keys=ONE,
    help="Deletes a key, optionally depending on its value",
)
def delex(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    if len(arguments) > 2:
        if len(arguments) != 4:
            return wrong_arity("delex")
        condition = arguments[2].upper()
        if condition not in (b"IFEQ", b"IFNE"):
            return Error("ERR Invalid condition. Use IFEQ or IFNE")

        operand = arguments[3]
        is_equal = kv.values.get(key) == operand
        must_be_equal = condition == b"IFEQ"
        if is_equal != must_be_equal:
            return 0

    return int(kv.remove(key) is not None)


@_string("GETDEL key", WRITE, arity=2, keys=ONE, help="Returns a key's value and deletes the key")
def getdel(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return kv.remove(key)


@_string(
    "GETEX key "
    "[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
    WRITE,
    arity=(2, ANY),
    keys=ONE,
    help="Returns a key's value and changes its expiry",
)
def getex(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    options = getex_options(arguments[2:])
    value = kv.values.get(key)
    if value is None:
        return None

    if options.time is not None:
        kv.expire_at(key, expiry_ms(options.time, kv.at_ms, "getex"))
    elif options.persist:
        kv.persist(key)
    return value


@_string(
    "MSET key value [key value ...]",
    WRITE,
    arity=(3, ANY),
    keys=KEY_VALUES,
    help="Sets several keys atomically",
)
def mset(kv: KeyValue, arguments: Arguments) -> Reply:
    if len(arguments) % 2 == 0:
        return wrong_arity("mset")

    for position in range(1, len(arguments), 2):
        kv.put_persistent(arguments[position], arguments[position + 1])
    return OK


@_string(
    "SETNX key value",
    WRITE,
    arity=3,
    keys=ONE,
    help="Sets a key if it does not exist",
)
@_string(
    "MSETNX key value [key value ...]",
    WRITE,
    arity=(3, ANY),
    keys=KEY_VALUES,
    help="Sets several keys atomically if none of them exists",
)
def msetnx(kv: KeyValue, arguments: Arguments) -> Reply:
    if len(arguments) % 2 == 0:
        return wrong_arity("msetnx")
    if any(key in kv.values for key in arguments[1::2]):
        return 0

    mset(kv, arguments)
    return 1


@_string("INCR key", WRITE, arity=2, keys=ONE, help="Increments an integer by one")
def incr(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return kv.add(key, 1)


@_string("DECR key", WRITE, arity=2, keys=ONE, help="Decrements an integer by one")
def decr(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return kv.add(key, -1)


@_string("INCRBY key increment", WRITE, arity=3, keys=ONE, help="Increments an integer by an amount")
def incrby(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    increment = integer(arguments[2])
    return kv.add(key, increment)


@_string("DECRBY key decrement", WRITE, arity=3, keys=ONE, help="Decrements an integer by an amount")
def decrby(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    decrement = integer(arguments[2])
    if decrement == LEAST:  # the negation of -2**63 does not fit into 64 bits
        return Error("ERR decrement would overflow")
    return kv.add(key, -decrement)


@_string("APPEND key value", WRITE, arity=3, keys=ONE, help="Appends bytes to a key's value")
def append(kv: KeyValue, arguments: Arguments) -> Reply:
    _, key, tail = arguments
    old_length = len(kv.values.get(key, b""))
    if old_length + len(tail) > MAX_VALUE_BYTES:
        return Error("ERR string exceeds maximum allowed size")

    # A BytesIO takes over the value and extends it in place. It copies the value only if something else still
    # refers to it, such as a reply that has not been sent. `kv.values` refers to it too, so b"" is stored
    # there before the write.
    buffer = BytesIO(kv.values.get(key, b""))
    kv.put(key, b"")
    buffer.seek(old_length)
    buffer.write(tail)
    kv.values[key] = buffer.getvalue()
    return old_length + len(tail)


# --- Reads ---


@_string("GET key", READ, arity=2, keys=ONE, help="Returns a key's value")
def get(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return kv.visible(key)


@_string("MGET key [key ...]", READ, arity=(2, ANY), keys=ALL, help="Returns the values of several keys")
def mget(kv: KeyValue, arguments: Arguments) -> Reply:
    values = [kv.visible(key) for key in arguments[1:]]
    if sum([len(value) for value in values if value is not None]) > MAX_VALUE_BYTES:
        return _REPLY_TOO_LARGE
    return [*values]


@_string("STRLEN key", READ, arity=2, keys=ONE, help="Returns the length of a value in bytes")
def strlen(kv: KeyValue, arguments: Arguments) -> Reply:
    key = arguments[1]
    return len(kv.visible(key) or b"")


@_string(
    "GETRANGE key start end",
    READ,
    arity=4,
    keys=ONE,
    help="Returns a substring of a value",
)
def getrange(kv: KeyValue, arguments: Arguments) -> Reply:
    """Return the bytes from `start` to `end`, both inclusive. A negative offset counts from the end."""
    key = arguments[1]
    start = integer(arguments[2])
    end = integer(arguments[3])
    value = kv.visible(key) or b""
    if end < start < 0:  # otherwise both offsets could be clamped to 0, which would select the first byte
        return b""

    first = start if start >= 0 else max(0, len(value) + start)
    last = end if end >= 0 else max(0, len(value) + end)
    return value[first : min(last + 1, len(value))]
