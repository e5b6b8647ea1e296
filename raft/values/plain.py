"""Encodes *plain data* (None, bool, numbers, str, bytes, lists and dicts) in msgpack.

*Plain data* is None, bool, int, float, str, bytes, and lists and dicts of these. Only the exact built-in
types are accepted. Any other type would change in decoding: a tuple would become a list, for example. A node
that has restored a snapshot would then have a list where the other nodes have a tuple, and could behave
differently. A result never reaches the state, so it may contain tuples.

There are three extension types:

    1  an integer beyond 64 bits           two's complement, little endian
    2  a str with a lone surrogate         UTF-8 with Python's "surrogatepass"
    3  a reference to a part of a table    see plain_state.py

Release 0.13.0 knows only trees and extension type 1. It would skip a command that it cannot decode, so
commands and their results use nothing else.
"""

from __future__ import annotations

import sys
from functools import partial
from typing import Any, Final

import msgspec

from .pace import Pace
from .writer import Writer

MAX_DEPTH: Final = 100
_BIG_INTEGER: Final = 1
_SURROGATE_TEXT: Final = 2
NO_LIMIT: Final = sys.maxsize >> 2  # small enough for mypyc's unboxed integers
_ONE_PIECE_BYTES: Final = 128 << 10
_ADVICE: Final = "use None, bool, int, float, str, bytes, list or dict, and no subclass of these"
TOO_DEEP: Final = f" is nested more than {MAX_DEPTH} deep, or contains itself"


class TooLargeError(ValueError):
    """A value's encoding would exceed the limit."""


class _Extension:
    """A wrapper for a scalar that msgpack cannot encode. Unlike Ext, it can be a dict's key."""

    def __init__(self, code: int, data: bytes) -> None:
        self.extension = msgspec.msgpack.Ext(code, data)


def _to_extension(value: _Extension) -> msgspec.msgpack.Ext:
    return value.extension


def from_extension(code: int, data: memoryview) -> object:
    """Decode a scalar of an extension type."""
    if code == _BIG_INTEGER:
        return int.from_bytes(data, "little", signed=True)
    if code == _SURROGATE_TEXT:
        return bytes(data).decode("utf-8", "surrogatepass")
    raise msgspec.DecodeError(f"unknown extension type {code}")


_encode: Final = msgspec.msgpack.Encoder(enc_hook=_to_extension).encode
decode: Final = msgspec.msgpack.Decoder(ext_hook=from_extension).decode


def encode(
    value: object,
    name: str,
    max_bytes: int = NO_LIMIT,
    *,
    is_result: bool = False,
    is_local: bool = False,
    is_quick: bool = False,
) -> bytes:
    """Encode plain data as a tree. Error messages call the value `name`.

    Raise TypeError for any other value, and TooLargeError if it takes more than `max_bytes`. Raise ValueError
    for a lone surrogate, unless `is_local` promises that no other node gets the value. With `is_quick`, raise
    TooLongError for a large value: see pace.py."""
    # The size is estimated first, because msgspec crashes the process if it cannot allocate its buffer.
    check = _Check(max_bytes, is_result, None, is_quick)
    flaw = check.find_flaw(value, 0)
    if check.room >= 0:
        if flaw is not None:
            raise TypeError(f"{name}{flaw}")
        try:
            if max_bytes - check.room <= _ONE_PIECE_BYTES:
                data = encode_checked(value, is_local)
            else:
                data = encode_large(value, is_local, is_quick=is_quick)
        except UnicodeEncodeError as error:
            excerpt = error.object[max(error.start - 30, 0) : error.start + 30]
            raise ValueError(
                f"{name} has a lone surrogate in {excerpt!r}: pass that text as bytes, with "
                "text.encode('utf-8', 'surrogatepass')"
            ) from None
        if len(data) <= max_bytes:
            return data
    raise TooLargeError(f"{name} takes more than {max_bytes} bytes")


def encode_scalar(value: object) -> bytes:
    """Encode a value that is known to be plain data, and is no list or dict."""
    return encode_checked(value, True)


def describe_flaw(value: object) -> str:
    """Return the path to the first part that is not plain data, followed by the problem."""
    return _Check(NO_LIMIT, False, set(), False).find_flaw(value, 0) or TOO_DEEP


class _Check:
    """One pass over a value, which checks its types and estimates its size.

    If `visited_ids` is a set, each list or dict is visited only once. Otherwise the pass ends once `room`
    is negative, so its duration is bounded too."""

    def __init__(self, room: int, allows_tuples: bool, visited_ids: set[int] | None, is_quick: bool) -> None:
        self.room = room  # the limit, minus a lower bound of the encoded size
        self._allows_tuples = allows_tuples
        self._visited_ids = visited_ids
        self._pace = Pace(is_quick)

    def find_flaw(self, value: Any, depth: int) -> str | None:
        """Describe the first part of the value that is not plain data, or return None if there is none.

        The text is the part's path followed by the problem, such as "[0]['a'] is of type set, …"."""
        kind = type(value)
        self._pace.count(1)
        if kind is str or kind is bytes:
            self.room -= 1 + len(value)
            return None
        if kind is int:
            number: int = value
            self.room -= 1 + number.bit_length() // 8
            return None
        if value is None or kind is float or kind is bool:
            self.room -= 1
            return None
        if not (kind is dict or kind is list or (kind is tuple and self._allows_tuples)):
            return f" is of type {kind.__name__}, which is not plain data: {_ADVICE}"

        self.room -= 1
        if self.room < 0:
            return " is too large"
        if depth == MAX_DEPTH:
            return TOO_DEEP
        if self._visited_ids is not None:
            if id(value) in self._visited_ids:
                return None
            self._visited_ids.add(id(value))

        if kind is dict:
            return self._find_flaw_in_dict(value, depth)
        items: list[object] = value if kind is list else list(value)
        for index, item in enumerate(items):
            flaw = self.find_flaw(item, depth + 1)
            if flaw is not None:
                return f"[{index}]{flaw}"
        return None

    def _find_flaw_in_dict(self, pairs: dict[object, object], depth: int) -> str | None:
        for key, item in pairs.items():
            if type(key) is str:
                self.room -= 1 + len(key)
            elif isinstance(key, tuple) or self.find_flaw(key, depth) is not None:
                return f" has a key of type {type(key).__name__}, which is not plain data: {_ADVICE}"
            flaw = self.find_flaw(item, depth + 1)
            if flaw is not None:
                return f"[{repr(key)[:60]}]{flaw}"
        return None


def encode_checked(value: object, allows_surrogates: bool) -> bytes:
    """Encode a value that is known to be plain data."""
    try:
        return _encode(value)
    except OverflowError, UnicodeEncodeError:
        return _encode(_with_extensions(value, allows_surrogates))


def encode_large(value: object, allows_surrogates: bool, *, is_quick: bool = False) -> bytes:
    """Like encode_checked(), but in pieces, between which other threads run."""
    return Writer(partial(encode_checked, allows_surrogates=allows_surrogates), Pace(is_quick)).write(value)


def _with_extensions(value: Any, wraps_surrogates: bool) -> Any:
    kind = type(value)
    if kind is list or kind is tuple:
        return [_with_extensions(item, wraps_surrogates) for item in value]
    if kind is dict:
        return {
            _with_extensions(key, wraps_surrogates): _with_extensions(item, wraps_surrogates)
            for key, item in value.items()
        }
    if kind is int and not -(2**63) <= value < 2**64:
        return _Extension(_BIG_INTEGER, value.to_bytes(value.bit_length() // 8 + 1, "little", signed=True))
    if kind is str and wraps_surrogates:
        try:
            value.encode()
        except UnicodeEncodeError:
            return _Extension(_SURROGATE_TEXT, value.encode("utf-8", "surrogatepass"))
    return value
