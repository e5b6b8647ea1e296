"""The values: Redis' string commands over a dict, deterministic.

Time is the log's: `advance` sets it at the start of every entry and removes every key that is due, so for
an entry a key that is in `values` exists. No clock, no config, no random. The order of `values`, that of
creation, is replicated state too. A read outside the log may come with a later time: it hides the keys that
have expired by then, and removes none.

Owner: the thread that applies entries; no other thread may call anything here.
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
from super_node.runtime.rules import Rules

LONGEST_VALUE = 64 * 1024 * 1024  # bytes, by APPEND; a SET is bounded by limits.max_request_bytes
ANSWER_TOO_LARGE = Error(f"ERR the answer would have more than {LONGEST_VALUE} bytes: ask for less at a time")

MOST_KEYS_TO_SEARCH = 100_000
_TOO_MANY_TO_SEARCH = (
    f"ERR this script searches all keys, and scripts may search {MOST_KEYS_TO_SEARCH} at a time: "
    "delete with SCAN and UNLINK"
)
_TOO_MUCH_TO_COPY = f"ERR at most {LONGEST_VALUE} bytes may be copied at a time: send this COPY again, alone"
_OVERFLOW = Error("ERR increment or decrement would overflow")


class WorkBudget:
    """How much of some work one entry may ask for, where a few words can ask for much: every node does it,
    and again after a restart. Not replicated, as an entry is applied in one piece."""

    __slots__ = ("_entry", "_error", "_most", "_spent")

    def __init__(self, most: int, error: str) -> None:
        self._most, self._error = most, error
        self._entry = self._spent = 0

    def spend(self, entry: int, amount: int) -> None:
        """Raises RefusedError: the entry with this index has not so much left."""
        spent = amount + (self._spent if entry == self._entry else 0)
        if spent > self._most:
            raise RefusedError(self._error)
        self._entry, self._spent = entry, spent


class KeyValue:
    """The keys, their values, when they expire and when they changed.

    at_ms: the log's time; reader_ms: that of a read; entry: the index of the entry that is being applied.
    expiries: when keys expire, ms since the epoch. changed: the latest changes, see KeyVersions. index: for
    SCAN. expired: how many keys have. copied: bytes; searched: keys. The reader of a machine changes
    none of them.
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
        self.expiry = ExpiryTimes()
        self.at_ms = 0
        self.reader_ms = 0
        self.entry: Any = 0  # as an int, compiled code would allocate a copy for each key in `changed`
        self.versions = KeyVersions()
        self.changed = self.versions.recent
        self.expiries = self.expiry.at_ms
        self.expired = 0
        self.index = KeyIndex()
        self.copied = WorkBudget(LONGEST_VALUE, _TOO_MUCH_TO_COPY)
        self.searched = WorkBudget(MOST_KEYS_TO_SEARCH, _TOO_MANY_TO_SEARCH)

    def advance(self, at_ms: int, entry: int) -> None:
        """A new entry begins: the log's time becomes at_ms (never earlier than it was) and due keys go."""
        if at_ms > self.at_ms:
            self.at_ms = at_ms
        self.reader_ms = self.at_ms
        if len(self.changed) >= self.versions.limit:
            self.changed = self.versions.turn(entry - 1)
        self.entry = entry
        if self.expiries:
            for key in self.expiry.take_due(self.at_ms):
                del self.values[key]
                self.index.remove(key)
                self.changed[key] = entry
                self.expired += 1

    @property
    def buckets(self) -> int:
        """How many the index for SCAN has; to set it builds the index of the keys that are there."""
        return self.index.buckets

    @buckets.setter
    def buckets(self, number: int) -> None:
        self.index = KeyIndex.of(self.values, number)

    # --- what the commands here, in keyspace.py and in scripts.py have in common ---

    def put(self, key: bytes, value: bytes) -> None:
        """Sets a value and leaves the time of expiry as it is."""
        count = len(self.values)
        self.values[key] = value
        if len(self.values) != count:  # the key is new, which needs no second lookup
            self.index.add(key)
        self.changed[key] = self.entry

    def put_for_good(self, key: bytes, value: bytes) -> None:
        """Sets a value that does not expire."""
        self.put(key, value)
        if self.expiries:
            self.expiries.pop(key, None)

    def remove(self, key: bytes) -> bytes | None:
        """Removes a key; its value, or None if there was none."""
        value = self.values.pop(key, None)
        if value is not None:
            self.index.remove(key)
            self.changed[key] = self.entry
            if self.expiries:
                self.expiries.pop(key, None)
        return value

    def expire_at(self, key: bytes, at_ms: int) -> None:
        """Lets an existing key expire at at_ms; at once if that is not in the future."""
        if at_ms <= self.at_ms:
            self.remove(key)
        else:
            self.expiry.set(key, at_ms)
            self.changed[key] = self.entry

    def put_until(self, key: bytes, value: bytes, at_ms: int | None) -> None:
        """Sets a value that expires at at_ms; None: never."""
        self.put_for_good(key, value)
        if at_ms is not None:
            self.expire_at(key, at_ms)

    def keep_for_good(self, key: bytes) -> int:
        """Forgets when a key expires; 0 if it did not."""
        if self.expiries.pop(key, None) is None:
            return 0
        self.changed[key] = self.entry
        return 1

    def add(self, key: bytes, amount: int) -> int:
        """INCR and its like. Raises RefusedError."""
        before = self.values.get(key)
        if before is None:
            self.index.add(key)
            after = amount
        else:
            after = integer(before) + amount
            if not LEAST <= after <= MOST:
                raise RefusedError(_OVERFLOW)
        self.values[key] = b"%d" % after
        self.changed[key] = self.entry
        return after

    def hides(self, key: bytes) -> bool:
        """Whether the key has expired by reader_ms, and no entry has removed it yet."""
        expires_at = self.expiries.get(key)
        return expires_at is not None and expires_at <= self.reader_ms

    def hides_any(self) -> bool:
        """Whether there is such a key."""
        next_ms = self.expiry.next_ms()
        return next_ms is not None and next_ms <= self.reader_ms

    def visible(self, key: bytes) -> bytes | None:
        """The value that a read sees."""
        return None if self.expiries and self.hides(key) else self.values.get(key)

    def expires_at(self, key: bytes) -> int:
        """When a key expires; -1 without expiry, -2 without key."""
        return -2 if self.visible(key) is None else self.expiries.get(key, -1)

    def left_ms(self, key: bytes) -> int:
        """How long a key has to live, at least 1; -1 without expiry, -2 without key."""
        at_ms = self.expires_at(key)
        return at_ms if at_ms < 0 else at_ms - max(self.at_ms, self.reader_ms)


_string = partial(command, on=KeyValue, group="string")


# --- writes ---


@_string(
    "SET key value [NX | XX | IFEQ ifeq-value] [GET] "
    "[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
    WRITE,
    arity=(3, ANY),
    keys=ONE,
    help="Sets a key's value, optionally with a condition or an expiry",
)
def set_value(kv: KeyValue, words: Arguments) -> Reply:
    if len(words) > 3:
        return _set_with(kv, words[1], words[2], set_options(words[3:]))
    kv.put_for_good(words[1], words[2])
    return OK


def _set_with(kv: KeyValue, key: bytes, value: bytes, options: SetOptions) -> Reply:
    expires_at = None if options.time is None else expiry_ms(options.time, kv.at_ms, "set")
    before = kv.values.get(key)
    refused = (
        (options.condition == b"NX" and before is not None)
        or (options.condition == b"XX" and before is None)
        or (options.condition == b"IFEQ" and before != options.expected)
    )
    if refused:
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
    rules=Rules.MORE_KEY_COMMANDS,
    help="Sets a key's value with an expiry in seconds",
)
def setex(kv: KeyValue, words: Arguments) -> Reply:
    kv.put_until(words[1], words[3], expiry_ms((b"EX", words[2]), kv.at_ms, "setex"))
    return OK


@_string(
    "PSETEX key milliseconds value",
    WRITE,
    arity=4,
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Sets a key's value with an expiry in milliseconds",
)
def psetex(kv: KeyValue, words: Arguments) -> Reply:
    kv.put_until(words[1], words[3], expiry_ms((b"PX", words[2]), kv.at_ms, "psetex"))
    return OK


@_string(
    "GETSET key value",
    WRITE,
    arity=3,
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Sets a key's value and returns the previous value",
)
def getset(kv: KeyValue, words: Arguments) -> Reply:
    before = kv.values.get(words[1])
    kv.put_for_good(words[1], words[2])
    return before


@_string(
    "DELEX key [IFEQ ifeq-value | IFNE ifne-value]",
    WRITE,
    arity=(2, ANY),
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Deletes a key, optionally depending on its value",
)
def delex(kv: KeyValue, words: Arguments) -> Reply:
    key = words[1]
    if len(words) > 2:
        if len(words) != 4:
            return wrong_arity("delex")
        condition = words[2].upper()
        if condition not in (b"IFEQ", b"IFNE"):
            return Error("ERR Invalid condition. Use IFEQ or IFNE")
        if (kv.values.get(key) == words[3]) != (condition == b"IFEQ"):
            return 0
    return int(kv.remove(key) is not None)


@_string("GETDEL key", WRITE, arity=2, keys=ONE, help="Returns a key's value and deletes the key")
def getdel(kv: KeyValue, words: Arguments) -> Reply:
    return kv.remove(words[1])


@_string(
    "GETEX key "
    "[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
    WRITE,
    arity=(2, ANY),
    keys=ONE,
    help="Returns a key's value and changes its expiry",
)
def getex(kv: KeyValue, words: Arguments) -> Reply:
    key = words[1]
    options = getex_options(words[2:])
    value = kv.values.get(key)
    if value is None:
        return None
    if options.time is not None:
        kv.expire_at(key, expiry_ms(options.time, kv.at_ms, "getex"))
    elif options.persist:
        kv.keep_for_good(key)
    return value


@_string(
    "MSET key value [key value ...]",
    WRITE,
    arity=(3, ANY),
    keys=KEY_VALUES,
    help="Sets several keys atomically",
)
def mset(kv: KeyValue, words: Arguments) -> Reply:
    if len(words) % 2 == 0:
        return wrong_arity("mset")
    for at in range(1, len(words), 2):
        kv.put_for_good(words[at], words[at + 1])
    return OK


@_string(
    "SETNX key value",
    WRITE,
    arity=3,
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Sets a key if it does not exist",
)
@_string(
    "MSETNX key value [key value ...]",
    WRITE,
    arity=(3, ANY),
    keys=KEY_VALUES,
    help="Sets several keys atomically if none of them exists",
)
def msetnx(kv: KeyValue, words: Arguments) -> Reply:
    if len(words) % 2 == 0:
        return wrong_arity("msetnx")
    if any(key in kv.values for key in words[1::2]):
        return 0
    mset(kv, words)
    return 1


@_string("INCR key", WRITE, arity=2, keys=ONE, help="Increments an integer by one")
def incr(kv: KeyValue, words: Arguments) -> Reply:
    return kv.add(words[1], 1)


@_string("DECR key", WRITE, arity=2, keys=ONE, help="Decrements an integer by one")
def decr(kv: KeyValue, words: Arguments) -> Reply:
    return kv.add(words[1], -1)


@_string("INCRBY key increment", WRITE, arity=3, keys=ONE, help="Increments an integer by an amount")
def incrby(kv: KeyValue, words: Arguments) -> Reply:
    return kv.add(words[1], integer(words[2]))


@_string("DECRBY key decrement", WRITE, arity=3, keys=ONE, help="Decrements an integer by an amount")
def decrby(kv: KeyValue, words: Arguments) -> Reply:
    decrement = integer(words[2])
    if decrement == LEAST:
        return Error("ERR decrement would overflow")
    return kv.add(words[1], -decrement)


@_string("APPEND key value", WRITE, arity=3, keys=ONE, help="Appends bytes to a key's value")
def append(kv: KeyValue, words: Arguments) -> Reply:
    _, key, tail = words
    before = len(kv.values.get(key, b""))
    if before + len(tail) > LONGEST_VALUE:
        return Error("ERR string exceeds maximum allowed size")
    # A BytesIO takes over the value and makes it longer where it is. It copies the value only while
    # something else refers to it, such as a reply on its way. So the table lets go of it first.
    buffer = BytesIO(kv.values.get(key, b""))
    kv.put(key, b"")
    buffer.seek(before)
    buffer.write(tail)
    kv.values[key] = buffer.getvalue()
    return before + len(tail)


# --- reads ---


@_string("GET key", READ, arity=2, keys=ONE, help="Returns a key's value")
def get(kv: KeyValue, words: Arguments) -> Reply:
    return kv.visible(words[1])


@_string("MGET key [key ...]", READ, arity=(2, ANY), keys=ALL, help="Returns the values of several keys")
def mget(kv: KeyValue, words: Arguments) -> Reply:
    found = [kv.visible(key) for key in words[1:]]
    if sum([len(value) for value in found if value is not None]) > LONGEST_VALUE:
        return ANSWER_TOO_LARGE
    return [*found]


@_string("STRLEN key", READ, arity=2, keys=ONE, help="Returns the length of a value in bytes")
def strlen(kv: KeyValue, words: Arguments) -> Reply:
    return len(kv.visible(words[1]) or b"")


@_string(
    "GETRANGE key start end",
    READ,
    arity=4,
    keys=ONE,
    rules=Rules.MORE_KEY_COMMANDS,
    help="Returns a substring of a value",
)
def getrange(kv: KeyValue, words: Arguments) -> Reply:
    """Start and end belong to the part; negative ones count from the value's end."""
    start, end, value = integer(words[2]), integer(words[3]), kv.visible(words[1]) or b""
    if end < start < 0:
        return b""
    first, last = [at if at >= 0 else max(0, len(value) + at) for at in (start, end)]
    return value[first : min(last + 1, len(value))]
