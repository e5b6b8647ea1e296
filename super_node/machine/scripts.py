"""Python implementations of the Lua scripts of popular libraries. A node never runs code from a client.

machine/script_table.py maps each script to a function here. The function returns the reply that Redis returns
for the script. One difference is that an invalid argument is rejected before anything changes, whereas the
Lua script would stop halfway. Nodes of different releases must apply a log entry alike, so a released
function must never change. A script that behaves differently gets a new function.

Each function's decorator lists the Redis commands that the Lua script calls. Its option `takes` names the
script's arguments (ARGV) in order, and the docstrings use those names. Only the thread that applies log
entries may call these functions.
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

# A lock on several keys stores its token in each key. Without a limit, a small command could fill the memory.
_MAX_SHARED_TOKEN_BYTES = 256
_MAX_BACKOFF_MS = 2**53 - 1  # JavaScript's Number.MAX_SAFE_INTEGER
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


def _expiry_after(kv: KeyValue, ms: int) -> int:
    """Return the expiry time that `PEXPIRE key ms` would set. Raise RefusedError if it is out of range."""
    # `kv.at_ms` is the current log entry's timestamp. LEAST and MOST are the limits of a 64-bit integer.
    if ms < LEAST or kv.at_ms + ms > MOST:
        raise invalid_expire_time("pexpire")
    return kv.at_ms + ms


def _limit(argument: bytes) -> int:
    """Parse a rate limit. A fraction is rounded down, and Infinity becomes the largest 64-bit integer."""
    if _FRACTION.fullmatch(argument) is None:
        return integer(argument)
    return math.floor(min(float(argument), MOST))


def _counter(kv: KeyValue, key: bytes) -> int:
    """Return a key's integer value, or 0 if the key does not exist."""
    return integer(kv.values.get(key, b"0"))


# --- Releasing locks. A lock's value is its holder's token; "mine" means that it equals `token` ---


@_script(b"GET DEL", takes="token")
def delete_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Delete the lock if it has this token. Return 1 if it was deleted, or else 0."""
    token = arguments[0]
    return _delete_mine(kv, keys[:1], token)


@_script(b"GET DEL", keys=0, takes="token")
def delete_all_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Delete the keys that have this token, and return their number."""
    token = arguments[0]
    return _delete_mine(kv, keys, token)


@_script(b"GET DEL", takes="token ms")
def delete_with_status(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Delete the lock if it has this token. Return 0 if it was deleted, or else 1.

    The Lua script also wakes waiting clients by writing a list that expires after `ms`. That step is omitted,
    because a node has no lists."""
    token = arguments[0]
    deleted = _delete_mine(kv, keys[:1], token)
    return 0 if deleted else 1


def _delete_mine(kv: KeyValue, keys: Arguments, token: bytes) -> int:
    deleted = 0
    for key in keys:
        if kv.values.get(key) == token:
            kv.remove(key)
            deleted += 1
    return deleted


@_script(b"DEL", takes="token ms")
def force_delete(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    """Delete the lock regardless of its token. Return 1 if it existed, or else 0.

    As in delete_with_status, no list is written to wake waiting clients."""
    return int(kv.remove(keys[0]) is not None)


@_script(b"KEYS DEL")
def delete_matching(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    """Delete the keys that match the pattern in `keys[0]`, and return their number.

    Only a pattern of the form `prefix*` is accepted, because other patterns can take seconds to match."""
    pattern = keys[0]
    prefix = pattern[:-1]
    if not pattern.endswith(b"*") or any(special in prefix for special in b"*?[\\"):
        raise RefusedError("ERR this script takes only a pattern like prefix*: delete with SCAN and UNLINK")
    return _delete_prefix(kv, prefix)


@_script(b"KEYS DEL", keys=0)
def delete_all_locks(kv: KeyValue, _keys: Arguments, _arguments: Arguments) -> Reply:
    """Delete all keys that begin with `lock:`, and return their number."""
    return _delete_prefix(kv, b"lock:")


def _delete_prefix(kv: KeyValue, prefix: bytes) -> int:
    # This raises RefusedError if the current log entry would examine more than MAX_KEYS_TO_SEARCH keys.
    kv.searched.spend(kv.entry, len(kv.values))
    matching = [key for key in kv.values if key.startswith(prefix)]
    for key in matching:
        kv.remove(key)
    return len(matching)


# --- Renewing locks ---


@_script(b"GET PEXPIRE", takes="token ms")
def renew_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Set the lock's time to live if it has this token. Return 1 if it has the token, or else 0."""
    key = keys[0]
    token = arguments[0]
    if kv.values.get(key) != token:
        return 0

    ms = integer(arguments[1])
    kv.expire_at(key, _expiry_after(kv, ms))
    return 1


@_script(b"GET PEXPIRE", takes="token ms")
def renew_if_positive(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Act like renew_if_mine, but leave the lock unchanged if `ms` is 0 or less."""
    key = keys[0]
    token = arguments[0]
    if kv.values.get(key) != token:
        return 0

    ms = integer(arguments[1])
    if ms > 0:
        kv.expire_at(key, _expiry_after(kv, ms))
    return 1


@_script(b"GET PTTL PEXPIRE", takes="token ms replace")
def extend_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Extend the lock as _extended_ms describes, and return 1.

    Return 0 instead if the lock does not have this token, or has no expiry."""
    key = keys[0]
    ms = _extended_ms(kv, key, arguments)
    if ms is None:
        return 0

    kv.expire_at(key, _expiry_after(kv, ms))
    return 1


@_script(b"GET PTTL PEXPIRE", takes="token ms replace")
def extend_if_positive(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Act like extend_if_mine, but leave the lock unchanged if the new time to live is 0 or less."""
    key = keys[0]
    ms = _extended_ms(kv, key, arguments)
    if ms is None:
        return 0

    if ms > 0:
        kv.expire_at(key, _expiry_after(kv, ms))
    return 1


def _extended_ms(kv: KeyValue, key: bytes, arguments: Arguments) -> int | None:
    """Return the lock's new time to live, or None if the lock has another token or has no expiry.

    If `replace` is 0, `ms` is added to the remaining time. Otherwise `ms` replaces the remaining time."""
    token = arguments[0]
    ttl_ms = kv.ttl_ms(key)
    if kv.values.get(key) != token or ttl_ms < 0:
        return None

    ms = integer(arguments[1])
    replace = arguments[2]
    return ms + ttl_ms if replace == b"0" else ms


@_script(b"GET TTL EXPIRE", takes="token seconds")
def renew_with_status(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Set the lock's time to live, and return 0.

    Return 1 instead if the lock does not have this token, or 2 if the lock has no expiry."""
    key = keys[0]
    token = arguments[0]
    if kv.values.get(key) != token:
        return 1
    if key not in kv.expiries:
        return 2

    seconds = integer(arguments[1])
    kv.expire_at(key, _expiry_after(kv, 1000 * seconds))
    return 0


@_script(b"GET SET", keys=0, takes="token ms")
def renew_if_all_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Renew all keys if all of them have this token. Return the number of keys that were renewed."""
    token = arguments[0]
    if all(kv.values.get(key) == token for key in keys):
        return _acquire_all(kv, keys, arguments)
    return 0


@_script(b"GET PTTL", takes="token")
def time_left_if_mine(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Return the lock's time to live in ms, or 0 if the lock lacks this token or has no expiry."""
    key = keys[0]
    token = arguments[0]
    if kv.values.get(key) != token:
        return 0
    return max(0, kv.ttl_ms(key))


# --- Acquiring locks, and conditional writes ---


@_script(b"EXISTS SET", keys=0, takes="token ms")
def take_if_all_free(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Lock all keys if none of them exists. Return the number of keys that were locked."""
    if any(key in kv.values for key in keys):
        return 0
    return _acquire_all(kv, keys, arguments)


def _acquire_all(kv: KeyValue, keys: Arguments, arguments: Arguments) -> int:
    """Set every key to `token` with a time to live of `ms`, and return the number of keys."""
    token = arguments[0]
    ms = arguments[1]
    if len(keys) > 1 and len(token) > _MAX_SHARED_TOKEN_BYTES:
        raise RefusedError(f"ERR the token of several keys may have at most {_MAX_SHARED_TOKEN_BYTES} bytes")

    for key in keys:
        kv.put_until(key, token, expiry_ms((b"PX", ms), kv.at_ms, "set"))
    return len(keys)


def in_any_database(script: Script) -> Script:
    """Return a variant of the script whose first argument is a database number.

    The number is ignored, as it is when the script runs on a Redis Cluster."""

    def function(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
        return script.function(kv, keys, arguments[1:])

    return Script(function, script.keys, ["database", *script.takes], script.calls)


@_script(b"GET SET", takes="new old")
def set_if_unchanged(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Set the key to `new` if its value is `old`, or else return 0. `EX seconds` or `PX ms` may follow."""
    key = keys[0]
    new = arguments[0]
    old = arguments[1]
    if kv.values.get(key) != old:
        return 0

    options = arguments[2:] if len(arguments) == 4 else []
    return set_value(kv, [b"SET", key, new, *options])


@_script(b"GET SET", takes="number")
def set_if_higher(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Store and return `number` if the key is missing or has a lower value. Otherwise return null."""
    key = keys[0]
    value = arguments[0]
    number = integer(value)
    if key in kv.values and _counter(kv, key) >= number:
        return None

    kv.put_persistent(key, value)
    return number


# --- Counters, most of which expire at the end of a rate limit's window ---


@_script(b"INCRBY", takes="amount")
def count(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Add `amount` to the counter, and return the sum."""
    key = keys[0]
    amount = integer(arguments[0])
    return kv.add(key, amount)


@_script(b"EXISTS INCRBY", takes="amount")
def count_if_exists(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Add `amount` to an existing counter, and return the sum. Return null if the key does not exist."""
    key = keys[0]
    if key not in kv.values:
        return None

    amount = integer(arguments[0])
    return kv.add(key, amount)


@_script(b"INCRBY EXPIRE", takes="seconds amount")
def count_from_zero(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Add `amount` to the counter, and return the sum. Set the expiry if the counter was 0 before."""
    key = keys[0]
    seconds = integer(arguments[0])
    expires_at = _expiry_after(kv, 1000 * seconds)
    amount = integer(arguments[1])

    total = kv.add(key, amount)
    if total == amount:
        kv.expire_at(key, expires_at)
    return total


@_script(b"INCRBY PEXPIRE", takes="amount ms")
def count_from_one(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Add `amount` to the counter, and return the sum. Set the expiry if the sum is 1."""
    key = keys[0]
    ms = integer(arguments[1])
    expires_at = _expiry_after(kv, ms)
    amount = integer(arguments[0])

    total = kv.add(key, amount)
    if total == 1:
        kv.expire_at(key, expires_at)
    return total


@_script(b"SET INCRBY PTTL EXPIRE", takes="amount seconds")
def count_points(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Add `amount` to the counter, and set the expiry if it has none. Return [counter, ms to live]."""
    key = keys[0]
    seconds = arguments[1]
    expires_at = expiry_ms((b"EX", seconds), kv.at_ms, "set")
    amount = integer(arguments[0])

    total = kv.add(key, amount)
    if key not in kv.expiries:
        kv.expire_at(key, expires_at)
    return [total, kv.ttl_ms(key)]


@_script(b"INCR PTTL PEXPIRE", takes="renew ms")
def hit(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Count a hit. Set the expiry if the counter has none, or if `renew` is 1."""
    key = keys[0]
    renews = arguments[0] == b"1"
    ms = integer(arguments[1])
    return _hit(kv, key, ms, renews or key not in kv.expiries)


@_script(b"SET INCR PTTL PEXPIRE", takes="renew ms")
def hit_or_restart(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Act like `hit`, but if the counter has no expiry, reset it to 1."""
    key = keys[0]
    renews = arguments[0] == b"1"
    ms = arguments[1]
    if key in kv.expiries:
        return _hit(kv, key, integer(ms), renews)
    return _restart_counter(kv, key, ms)


@_script(b"SET INCR PTTL", takes="ms")
def hit_in_window(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Count a hit without renewing the expiry. If the counter has no expiry, reset it to 1."""
    key = keys[0]
    ms = arguments[0]
    if key in kv.expiries:
        return _hit(kv, key, 0, False)
    return _restart_counter(kv, key, ms)


@_script(b"INCR PTTL PEXPIRE", takes="ms limit renew doubling")
def hit_with_backoff(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Count a hit. The first hit sets the time to live to `ms`.

    If `renew` is true, each hit beyond `limit` sets the time to live to `ms` again. Otherwise, if `doubling`
    is true, the hits beyond `limit` set it to `ms`, 2 * `ms`, 4 * `ms` and so on."""
    key = keys[0]
    ms = integer(arguments[0])
    total = _counter(kv, key) + 1
    limit = _limit(arguments[1])
    renews = arguments[2] == b"true"
    doubles = arguments[3] == b"true"

    excess = total - limit
    if total == 1 or (excess > 0 and renews):
        return _hit(kv, key, ms, True)
    if excess > 0 and doubles:
        backoff_ms = min(ms << min(excess - 1, 53), _MAX_BACKOFF_MS)  # 53 doublings already reach the maximum
        return _hit(kv, key, backoff_ms, True)
    return _hit(kv, key, 0, False)


def _hit(kv: KeyValue, key: bytes, ms: int, renews: bool) -> Reply:
    """Add 1 to the counter. If `renews`, set its time to live to `ms`. Return [counter, ms to live]."""
    expires_at = _expiry_after(kv, ms)
    total = kv.add(key, 1)
    if not renews:
        return [total, kv.ttl_ms(key)]

    kv.expire_at(key, expires_at)
    return [total, ms]


def _restart_counter(kv: KeyValue, key: bytes, ms: bytes) -> Reply:
    """Set the counter to 1 with a time to live of `ms`. Return [counter, ms to live]."""
    kv.put_until(key, b"1", expiry_ms((b"PX", ms), kv.at_ms, "set"))
    return [1, kv.ttl_ms(key)]


@_script(b"GET SET PTTL PEXPIRE", takes="ms")
def undo_hit(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Subtract 1 from a positive counter. Return [counter, ms to live].

    A positive counter without an expiry gets a time to live of `ms`."""
    key = keys[0]
    total = _counter(kv, key)
    ttl_ms = kv.ttl_ms(key)
    if total <= 0:
        return [total, max(0, ttl_ms)]

    ms = ttl_ms if ttl_ms > 0 else integer(arguments[0])
    kv.put_until(key, b"%d" % (total - 1), _expiry_after(kv, ms))
    return [total - 1, ms]


@_script(b"GET PTTL")
def show_hits(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    """Return [counter, ms to live], with 0 for a missing counter or a missing expiry."""
    key = keys[0]
    return [_counter(kv, key), max(0, kv.ttl_ms(key))]


@_script(b"GET PTTL")
def show_value(kv: KeyValue, keys: Arguments, _arguments: Arguments) -> Reply:
    """Return the replies of GET and PTTL."""
    key = keys[0]
    return [kv.values.get(key), kv.ttl_ms(key)]


# --- Sliding windows. Two keys count the previous and the current window, and each lives for two windows ---


@_script(b"GET SET INCRBY EXISTS PTTL RENAME", keys=2, takes="limit seconds amount")
def count_in_sliding_window(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Add `amount` to the current window and return 1, or return null if that would exceed the limit.

    The sliding window is the last `seconds`. The previous window counts only with the part that lies inside
    it: if a quarter of the current window has passed, three quarters of the previous count are used."""
    previous = keys[0]
    current = keys[1]
    limit = _limit(arguments[0])
    window_ms = _window_ms(kv, arguments[1])
    amount = integer(arguments[2])
    if amount > limit:
        return None

    _slide(kv, previous, current, window_ms)
    used = _counter(kv, previous) * max(0, kv.ttl_ms(previous)) // window_ms + _counter(kv, current)
    if used + amount > limit:
        return None

    if current in kv.values:
        kv.add(current, amount)
    else:
        kv.put_until(current, arguments[2], kv.at_ms + 2 * window_ms)
    return 1


@_script(b"GET SET PTTL RENAME", keys=2, takes="seconds")
def show_sliding_window(kv: KeyValue, keys: Arguments, arguments: Arguments) -> Reply:
    """Return the count and the ms to live of the previous window, and then those of the current window."""
    previous = keys[0]
    current = keys[1]
    window_ms = _window_ms(kv, arguments[0])
    _slide(kv, previous, current, window_ms)
    return [kv.values.get(previous), kv.ttl_ms(previous), kv.values.get(current), kv.ttl_ms(current)]


def _window_ms(kv: KeyValue, seconds: bytes) -> int:
    ms = 1000 * integer(seconds)
    if ms <= 0 or kv.at_ms + 2 * ms > MOST:
        raise invalid_expire_time("set")
    return ms


def _slide(kv: KeyValue, previous: bytes, current: bytes, window_ms: int) -> None:
    """If the current window has ended, make it the previous window and start a new current window."""
    ttl_ms = kv.ttl_ms(current)
    # A key starts with two windows to live. If less than one is left, the window that it counts is over.
    if 0 < ttl_ms < window_ms:
        rename(kv, [b"RENAME", current, previous])
        kv.put_until(current, b"0", kv.at_ms + ttl_ms + window_ms)
