"""Python implementations of the Lua scripts of popular libraries. A node never runs code from a client.

machine/script_table.py maps each script to a function here. The function returns the reply that Redis returns
for the script. One difference is that an invalid argument is rejected before anything changes, whereas the
Lua script would stop halfway. A function that has been released must never change, so a script that behaves
differently gets a new function.

The docstrings refer to a script's arguments by the names in `takes`. Only the thread that applies log entries
may call these functions.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from typing import NamedTuple

from super_node.commands import LEAST, MOST, Arguments, RefusedError, Reply, integer
from super_node.machine.arguments import expiry_ms, invalid_expire_time
from super_node.machine.keyspace import rename
from super_node.machine.strings import KeyValue, set_value

_LONGEST_SHARED_TOKEN = 256  # bytes; each key of a lock gets a copy
_LONGEST_BACKOFF_MS = 2**53 - 1
_FRACTION = re.compile(rb"\d{1,30}(\.\d{1,30})?(e[+-]?\d{1,3})?|inf|Infinity")

_Function = Callable[[KeyValue, Arguments, Arguments], Reply]


class Script(NamedTuple):
    """The implementation of a Lua script."""

    function: _Function  # is called with the store, the script's keys and the script's other arguments
    keys: int  # the minimum number of keys
    takes: list[str]  # the names of the required arguments
    calls: Arguments  # the Redis commands that the script calls, for which a user needs permission


def _script(calls: bytes, *, keys: int = 1, takes: str = "") -> Callable[[_Function], Script]:
    """Return a decorator that turns a function into a Script. `calls` and `takes` are separated by spaces."""
    return lambda function: Script(function, keys, takes.split(), calls.split())


def _after(kv: KeyValue, ms: int) -> int:
    """Return the expiry time that `PEXPIRE key ms` would set. Raise RefusedError if it is out of range."""
    if ms < LEAST or kv.at_ms + ms > MOST:
        raise invalid_expire_time("pexpire")
    return kv.at_ms + ms


def _limit(word: bytes) -> int:
    """Parse a rate limit, rounding down. Programs also pass fractions, and Infinity for no limit."""
    if _FRACTION.fullmatch(word) is None:
        return integer(word)
    return math.floor(min(float(word), MOST))


def _number(kv: KeyValue, key: bytes) -> int:
    """Return a key's integer value, or 0 if the key does not exist."""
    return integer(kv.values.get(key, b"0"))


# --- Releasing locks. A lock's value is its holder's token; "mine" means that it equals `token` ---


@_script(b"GET DEL", takes="token")
def delete_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return _delete_mine(kv, keys[:1], arguments[0])


@_script(b"GET DEL", keys=0, takes="token")
def delete_all_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return _delete_mine(kv, keys, arguments[0])


@_script(b"GET DEL", takes="token ms")
def delete_or_say_why(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """0: done; 1: not mine. The script also writes a list that lasts ms, to wake those who wait: there are
    no lists here."""
    return 1 - _delete_mine(kv, keys[:1], arguments[0])


def _delete_mine(kv: KeyValue, keys: Arguments, token: bytes) -> int:
    deleted = 0
    for key in keys:
        if kv.values.get(key) == token:
            kv.remove(key)
            deleted += 1
    return deleted


@_script(b"DEL", takes="token ms")
def delete_anyway(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    """Delete the lock regardless of its token. Return 1 if it existed, or else 0.

    As in delete_with_status, no list is written to wake waiting clients."""
    return int(kv.remove(keys[0]) is not None)


@_script(b"KEYS DEL")
def delete_matching(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    """Delete the keys that match the pattern in `keys[0]`, and return their number.

    Only a pattern of the form `prefix*` is accepted, because other patterns can take seconds to match."""
    prefix, star = keys[0][:-1], keys[0][-1:]
    if star != b"*" or any(sign in prefix for sign in b"*?[\\"):
        raise RefusedError("ERR this script takes only a pattern like prefix*: delete with SCAN and UNLINK")
    return _delete_beginning(kv, prefix)


@_script(b"KEYS DEL", keys=0)
def delete_all_locks(kv: KeyValue, _keys: Arguments, _arguments: Arguments) -> Reply:
    """Delete all keys that begin with `lock:`, and return their number."""
    return _delete_beginning(kv, b"lock:")


def _delete_beginning(kv: KeyValue, prefix: bytes) -> int:
    kv.searched.spend(kv.entry, len(kv.values))
    found = [key for key in kv.values if key.startswith(prefix)]
    for key in found:
        kv.remove(key)
    return len(found)


# --- Renewing locks ---


@_script(b"GET PEXPIRE", takes="token ms")
def renew_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    if kv.values.get(keys[0]) != arguments[0]:
        return 0
    kv.expire_at(keys[0], _after(kv, integer(arguments[1])))
    return 1


@_script(b"GET PEXPIRE", takes="token ms")
def renew_but_never_end(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """A time of 0 or less leaves the lock as it is."""
    if kv.values.get(keys[0]) != arguments[0]:
        return 0
    if (ms := integer(arguments[1])) > 0:
        kv.expire_at(keys[0], _after(kv, ms))
    return 1


@_script(b"GET PTTL PEXPIRE", takes="token ms replace")
def extend_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    ms = _extended_ms(kv, keys[0], arguments)
    if ms is not None:
        kv.expire_at(keys[0], _after(kv, ms))
    return int(ms is not None)


@_script(b"GET PTTL PEXPIRE", takes="token ms replace")
def extend_but_never_end(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    ms = _extended_ms(kv, keys[0], arguments)
    if ms is not None and ms > 0:
        kv.expire_at(keys[0], _after(kv, ms))
    return int(ms is not None)


def _extended_ms(kv: KeyValue, key: bytes, arguments: Arguments) -> int | None:
    """How long a lock is to last: with replace = 0, ms more than it has left. None: it is another's, or it
    never expires."""
    left = kv.left_ms(key)
    if kv.values.get(key) != arguments[0] or left < 0:
        return None
    return integer(arguments[1]) + (left if arguments[2] == b"0" else 0)


@_script(b"GET TTL EXPIRE", takes="token seconds")
def renew_or_say_why(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """0: done; 1: not mine; 2: it never expires."""
    if kv.values.get(keys[0]) != arguments[0]:
        return 1
    if keys[0] not in kv.expiries:
        return 2
    kv.expire_at(keys[0], _after(kv, 1000 * integer(arguments[1])))
    return 0


@_script(b"GET SET", keys=0, takes="token ms")
def renew_if_all_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return _take(kv, keys, arguments) if all(kv.values.get(key) == arguments[0] for key in keys) else 0


@_script(b"GET PTTL", takes="token")
def time_left_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return max(0, kv.left_ms(keys[0])) if kv.values.get(keys[0]) == arguments[0] else 0


# --- Acquiring locks, and conditional writes ---


@_script(b"EXISTS SET", keys=0, takes="token ms")
def take_if_all_free(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return 0 if any(key in kv.values for key in keys) else _take(kv, keys, arguments)


def _take(kv: KeyValue, keys: Arguments, arguments: Arguments) -> int:
    if len(keys) > 1 and len(arguments[0]) > _LONGEST_SHARED_TOKEN:
        raise RefusedError(f"ERR the token of several keys may have at most {_LONGEST_SHARED_TOKEN} bytes")
    for key in keys:
        kv.put_until(key, arguments[0], expiry_ms((b"PX", arguments[1]), kv.at_ms, "set"))
    return len(keys)


def in_any_database(script: Script) -> Script:
    """Return a variant of the script whose first argument is a database number.

    The number is ignored, as it is when the script runs on a Redis Cluster."""

    def function(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
        return script.function(kv, keys, arguments[1:])

    return Script(function, script.keys, ["database", *script.takes], script.calls)


@_script(b"GET SET", takes="new old")
def set_if_unchanged(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """EX seconds or PX ms may follow."""
    if kv.values.get(keys[0]) != arguments[1]:
        return 0
    return set_value(kv, [b"SET", keys[0], arguments[0], *(arguments[2:] if len(arguments) == 4 else [])])


@_script(b"GET SET", takes="number")
def set_if_higher(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    number = integer(arguments[0])
    if keys[0] in kv.values and _number(kv, keys[0]) >= number:
        return None
    kv.put_for_good(keys[0], arguments[0])
    return number


# --- Counters, most of which expire at the end of a rate limit's window ---


@_script(b"INCRBY", takes="amount")
def count(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return kv.add(keys[0], integer(arguments[0]))


@_script(b"EXISTS INCRBY", takes="amount")
def count_if_there(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return kv.add(keys[0], integer(arguments[0])) if keys[0] in kv.values else None


@_script(b"INCRBY EXPIRE", takes="seconds amount")
def count_from_zero(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """The time begins when the counter was 0."""
    until, amount = _after(kv, 1000 * integer(arguments[0])), integer(arguments[1])
    total = kv.add(keys[0], amount)
    if total == amount:
        kv.expire_at(keys[0], until)
    return total


@_script(b"INCRBY PEXPIRE", takes="amount ms")
def count_from_one(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """The time begins when the counter becomes 1."""
    until = _after(kv, integer(arguments[1]))
    total = kv.add(keys[0], integer(arguments[0]))
    if total == 1:
        kv.expire_at(keys[0], until)
    return total


@_script(b"SET INCRBY PTTL EXPIRE", takes="amount seconds")
def count_points(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Answers the counter and the milliseconds that it has left, as do those below."""
    until = expiry_ms((b"EX", arguments[1]), kv.at_ms, "set")
    total = kv.add(keys[0], integer(arguments[0]))
    if keys[0] not in kv.expiries:
        kv.expire_at(keys[0], until)
    return [total, kv.left_ms(keys[0])]


@_script(b"INCR PTTL PEXPIRE", takes="renew ms")
def hit(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """With renew = 1 the time begins with every hit."""
    return _hit(kv, keys[0], integer(arguments[1]), arguments[0] == b"1" or keys[0] not in kv.expiries)


@_script(b"SET INCR PTTL PEXPIRE", takes="renew ms")
def hit_or_begin(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """A counter that never expires begins anew."""
    if keys[0] in kv.expiries:
        return _hit(kv, keys[0], integer(arguments[1]), arguments[0] == b"1")
    return _begin(kv, keys[0], arguments[1])


@_script(b"SET INCR PTTL", takes="ms")
def hit_in_window(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    return _hit(kv, keys[0], 0, False) if keys[0] in kv.expiries else _begin(kv, keys[0], arguments[0])


@_script(b"INCR PTTL PEXPIRE", takes="ms limit renew doubling")
def hit_with_backoff(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Each hit past the limit may renew the time, or else double it."""
    ms, total = integer(arguments[0]), _number(kv, keys[0]) + 1
    excess = total - _limit(arguments[1])
    if total == 1 or (excess > 0 and arguments[2] == b"true"):
        return _hit(kv, keys[0], ms, True)
    if excess > 0 and arguments[3] == b"true":
        return _hit(kv, keys[0], min(ms << min(excess - 1, 53), _LONGEST_BACKOFF_MS), True)
    return _hit(kv, keys[0], 0, False)


def _hit(kv: KeyValue, key: bytes, ms: int, renews: bool) -> Reply:
    """Add 1 to the counter. If `renews`, set its time to live to `ms`. Return [counter, ms to live]."""
    until = _after(kv, ms)
    total = kv.add(key, 1)
    if not renews:
        return [total, kv.left_ms(key)]

    kv.expire_at(key, until)
    return [total, ms]


def _begin(kv: KeyValue, key: bytes, ms: bytes) -> Reply:
    """Set the counter to 1 with a time to live of `ms`. Return [counter, ms to live]."""
    kv.put_until(key, b"1", expiry_ms((b"PX", ms), kv.at_ms, "set"))
    return [1, kv.left_ms(key)]


@_script(b"GET SET PTTL PEXPIRE", takes="ms")
def take_hit_back(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    key, total, left = keys[0], _number(kv, keys[0]), kv.left_ms(keys[0])
    if total <= 0:
        return [total, max(0, left)]

    ms = left if left > 0 else integer(arguments[0])
    kv.put_until(key, b"%d" % (total - 1), _after(kv, ms))
    return [total - 1, ms]


@_script(b"GET PTTL")
def show_hits(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    return [_number(kv, keys[0]), max(0, kv.left_ms(keys[0]))]


@_script(b"GET PTTL")
def show_value(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    return [kv.values.get(keys[0]), kv.left_ms(keys[0])]


# --- Sliding windows. Two keys count the previous and the current window, and each lives for two windows ---


@_script(b"GET SET INCRBY EXISTS PTTL RENAME", keys=2, takes="limit seconds amount")
def count_in_sliding_window(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """The window before counts for the part of it that the sliding one still covers."""
    before, current = keys[0], keys[1]
    limit, window_ms, amount = _limit(arguments[0]), _window_ms(kv, arguments[1]), integer(arguments[2])
    if amount > limit:
        return None

    _slide(kv, before, current, window_ms)
    used = _number(kv, before) * max(0, kv.left_ms(before)) // window_ms + _number(kv, current)
    if used + amount > limit:
        return None

    if current in kv.values:
        kv.add(current, amount)
    else:
        kv.put_until(current, arguments[2], kv.at_ms + 2 * window_ms)
    return 1


@_script(b"GET SET PTTL RENAME", keys=2, takes="seconds")
def show_sliding_window(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    before, current = keys[0], keys[1]
    _slide(kv, before, current, _window_ms(kv, arguments[0]))
    return [kv.values.get(before), kv.left_ms(before), kv.values.get(current), kv.left_ms(current)]


def _window_ms(kv: KeyValue, seconds: bytes) -> int:
    ms = 1000 * integer(seconds)
    if ms <= 0 or kv.at_ms + 2 * ms > MOST:
        raise invalid_expire_time("set")
    return ms


def _slide(kv: KeyValue, before: bytes, current: bytes, window_ms: int) -> None:
    """If the current window has ended, make it the previous window and start a new current window."""
    left = kv.left_ms(current)
    if 0 < left < window_ms:
        rename(kv, [b"RENAME", current, before])
        kv.put_until(current, b"0", kv.at_ms + left + window_ms)
