"""Plain data, and its encoding: msgpack, with an extension type for integers beyond 64 bits.

*Plain data* is None, bool, int, float, str, bytes, and lists and dicts of these. Only the exact built-in
types are accepted. Any other type would change in decoding: a tuple would become a list, for example. A node
that has restored a snapshot would then have a list where the other nodes have a tuple, and could behave
differently.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

MAX_DEPTH: Final = 100
_BIG_INTEGER: Final = 1  # the extension type; its data is the number in two's complement, little endian
_SCALARS: Final = frozenset((type(None), bool, int, float, str, bytes))
_ADVICE: Final = "use None, bool, int, float, str, bytes, list or dict, and no subclass of these"


class _BigInteger:
    """A wrapper for an integer that msgpack cannot encode. It can also be a dict's key."""

    def __init__(self, number: int) -> None:
        self.data = number.to_bytes(number.bit_length() // 8 + 1, "little", signed=True)


def _to_extension(value: _BigInteger) -> msgspec.msgpack.Ext:
    return msgspec.msgpack.Ext(_BIG_INTEGER, value.data)


def _from_extension(code: int, data: memoryview) -> int:
    if code != _BIG_INTEGER:
        raise msgspec.DecodeError(f"unknown extension type {code}")
    return int.from_bytes(data, "little", signed=True)


_encode: Final = msgspec.msgpack.Encoder(enc_hook=_to_extension).encode
decode: Final = msgspec.msgpack.Decoder(ext_hook=_from_extension).decode


def encode(value: object, name: str) -> bytes:
    """Encode plain data. Raise TypeError for any other value; the message calls the value `name`."""
    flaw = _find_flaw(value, 0)
    if flaw is not None:
        raise TypeError(f"{name}{flaw}")
    try:
        return _encode(value)
    except OverflowError:
        return _encode(_with_big_integers(value))


def _find_flaw(value: Any, depth: int) -> str | None:
    """Describe the first part of the value that is not plain data, or return None if there is no such part.

    The text is the part's path followed by the problem, such as "[0]['a'] is of type set, …"."""
    kind = type(value)
    if kind in _SCALARS:
        return None
    if depth == MAX_DEPTH:
        return f" is nested more than {MAX_DEPTH} deep, or contains itself"

    if kind is list:
        items: list[object] = value
        for index, item in enumerate(items):
            flaw = _find_flaw(item, depth + 1)
            if flaw is not None:
                return f"[{index}]{flaw}"
    elif kind is dict:
        pairs: dict[object, object] = value
        for key, item in pairs.items():
            if type(key) not in _SCALARS:
                return f" has a key of type {type(key).__name__}, which is not plain data: {_ADVICE}"
            flaw = _find_flaw(item, depth + 1)
            if flaw is not None:
                return f"[{repr(key)[:60]}]{flaw}"
    else:
        return f" is of type {kind.__name__}, which is not plain data: {_ADVICE}"
    return None


def _with_big_integers(value: Any) -> Any:
    kind = type(value)
    if kind is list:
        return [_with_big_integers(item) for item in value]
    if kind is dict:
        return {_with_big_integers(key): _with_big_integers(item) for key, item in value.items()}
    if kind is int and not -(2**63) <= value < 2**64:
        return _BigInteger(value)
    return value
