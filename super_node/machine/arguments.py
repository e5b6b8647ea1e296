"""Parses the options of SET, SCAN, EXPIRE and the other commands on keys, as Redis does.

All functions are pure. For invalid arguments they raise RefusedError, whose text is the client's error reply.
"""

from __future__ import annotations

from enum import Flag, auto

import msgspec

from super_node.commands import MOST, Error, RefusedError, integer

SYNTAX_ERROR = Error("ERR syntax error")


def invalid_expire_time(command: str) -> RefusedError:
    """Return Redis' error for a time that is not positive or exceeds 64 bits. `command` is in lower case."""
    return RefusedError(f"ERR invalid expire time in '{command}' command")


class SetOptions(msgspec.Struct, frozen=True, gc=False):
    """The options after `SET key value` or `GETEX key`."""

    condition: bytes | None = None  # NX, XX or IFEQ
    expected: bytes | None = None  # IFEQ's argument
    get: bool = False
    keep_expiry: bool = False  # KEEPTTL
    persist: bool = False
    time: tuple[bytes, bytes] | None = None  # EX, PX, EXAT or PXAT, and that option's argument


_TIMES = frozenset((b"EX", b"PX", b"EXAT", b"PXAT"))


def set_options(arguments: list[bytes]) -> SetOptions:
    """Parse SET's options. Conflicting options are a syntax error. A repeated option has its last value."""
    condition: bytes | None = None
    expected: bytes | None = None
    get = False
    keep_expiry = False
    time: tuple[bytes, bytes] | None = None

    position = 0
    while position < len(arguments):
        option = arguments[position].upper()
        if option in (b"NX", b"XX", b"IFEQ") and condition in (None, option):
            condition = option
            if option == b"IFEQ":
                position += 1
                expected = _argument(arguments, position)
        elif option == b"GET":
            get = True
        elif option == b"KEEPTTL" and time is None:
            keep_expiry = True
        elif option in _TIMES and not keep_expiry and (time is None or time[0] == option):
            position += 1
            time = (option, _argument(arguments, position))
        else:
            raise RefusedError(SYNTAX_ERROR)
        position += 1
    return SetOptions(condition, expected, get, keep_expiry, False, time)


def getex_options(arguments: list[bytes]) -> SetOptions:
    """Parse GETEX's options, which are either one kind of expiry time or PERSIST."""
    persist = False
    time: tuple[bytes, bytes] | None = None

    position = 0
    while position < len(arguments):
        option = arguments[position].upper()
        if option == b"PERSIST" and time is None:
            persist = True
        elif option in _TIMES and not persist and (time is None or time[0] == option):
            position += 1
            time = (option, _argument(arguments, position))
        else:
            raise RefusedError(SYNTAX_ERROR)
        position += 1
    return SetOptions(persist=persist, time=time)


def scan_options(arguments: list[bytes]) -> tuple[bytes, int, bytes]:
    """Parse SCAN's options. Return the values of MATCH, COUNT and TYPE, or their defaults."""
    pattern = b"*"
    count = 10
    key_type = b"string"  # every key is a string, so this default filters nothing

    for position in range(0, len(arguments), 2):
        option = arguments[position].upper()
        argument = _argument(arguments, position + 1)
        if option == b"MATCH":
            pattern = argument
        elif option == b"COUNT":
            count = integer(argument)
        elif option == b"TYPE":
            key_type = argument.lower()
        else:
            raise RefusedError(SYNTAX_ERROR)
        if count < 1:
            raise RefusedError(SYNTAX_ERROR)
    return pattern, count, key_type


def copy_replaces(arguments: list[bytes]) -> bool:
    """Parse COPY's options, and return whether they include REPLACE."""
    replaces = False
    position = 0
    while position < len(arguments):
        option = arguments[position].upper()
        if option == b"REPLACE":
            replaces = True
        elif option == b"DB":
            position += 1
            if integer(_argument(arguments, position)) != 0:
                raise RefusedError("ERR DB index is out of range")
        else:
            raise RefusedError(SYNTAX_ERROR)
        position += 1
    return replaces


def _argument(arguments: list[bytes], position: int) -> bytes:
    if position >= len(arguments):
        raise RefusedError(SYNTAX_ERROR)
    return arguments[position]


def expiry_ms(time: tuple[bytes, bytes], now_ms: int, command: str) -> int:
    """Return the time in ms since the epoch that an EX, PX, EXAT or PXAT option specifies.

    `command` is the command's name, for the error message."""
    unit, argument = time
    number = integer(argument)
    if number <= 0:
        raise invalid_expire_time(command)

    if unit in (b"EX", b"EXAT"):
        number *= 1000
    if unit in (b"EX", b"PX"):
        number += now_ms
    if number > MOST:  # the largest signed 64-bit integer
        raise invalid_expire_time(command)
    return number


class ExpireIf(Flag):
    """The conditions that EXPIRE and its variants can place on a key's current expiry."""

    ALWAYS = 0
    NX = auto()  # the key has no expiry
    XX = auto()  # the key has an expiry
    GT = auto()  # the new expiry is later than the current expiry, which is infinite if the key has none
    LT = auto()  # the new expiry is earlier than the current expiry

    def hold(self, expires_at: int, before: int | None) -> bool:
        """Return whether the conditions hold. `before` is the current expiry, or None if the key has none."""
        if ExpireIf.NX in self:
            return before is None
        if ExpireIf.XX in self and before is None:
            return False
        if ExpireIf.GT in self:
            return before is not None and expires_at > before
        if ExpireIf.LT in self:
            return before is None or expires_at < before
        return True


_CONDITIONS = {b"NX": ExpireIf.NX, b"XX": ExpireIf.XX, b"GT": ExpireIf.GT, b"LT": ExpireIf.LT}


def expire_conditions(arguments: list[bytes]) -> ExpireIf:
    """Parse the conditions after `EXPIRE key seconds`."""
    conditions = ExpireIf.ALWAYS
    for argument in arguments:
        condition = _CONDITIONS.get(argument.upper())
        if condition is None:
            shown = argument.decode("utf-8", "backslashreplace").replace("\r", " ").replace("\n", " ")
            raise RefusedError(f"ERR Unsupported option {shown}")
        conditions |= condition

    if ExpireIf.NX in conditions and conditions != ExpireIf.NX:
        raise RefusedError("ERR NX and XX, GT or LT options at the same time are not compatible")
    if ExpireIf.GT in conditions and ExpireIf.LT in conditions:
        raise RefusedError("ERR GT and LT options at the same time are not compatible")
    return conditions
