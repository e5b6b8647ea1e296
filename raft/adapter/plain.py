"""Encodes *plain data* (None, bool, numbers, str, bytes, lists and dicts) in msgpack.

*Plain data* is None, bool, int, float, str, bytes, and lists and dicts of these. Only the exact built-in
types are accepted. Any other type would change in decoding: a tuple would become a list, for example. A node
that has restored a snapshot would then have a list where the other nodes have a tuple, and could behave
differently. A result never reaches the state, so it may contain tuples.

There are three extension types:

    1  an integer beyond 64 bits           two's complement, little endian
    2  a str with a lone surrogate         UTF-8 with Python's "surrogatepass"
    3  a reference to a part of a table    the part's position, little endian

A list or dict is *shared* if a value contains it more than once. Most values are encoded as a tree, which has
a copy in each place. A state with a shared list or dict, or with a lone surrogate, is encoded as a *table*:
the byte TABLE, and then an array of *parts*. Each shared list or dict is one part, and the state is the last
part. A part refers only to earlier parts.

Release 0.13.0 knows only trees and extension type 1. It would skip a command that it cannot decode, so
commands and their results use nothing else.
"""

from __future__ import annotations

import sys
from typing import Any, Final

import msgspec

MAX_DEPTH: Final = 100
TABLE: Final = b"\xc1"  # no msgpack value begins with this byte
_BIG_INTEGER: Final = 1
_SURROGATE_TEXT: Final = 2
_REFERENCE: Final = 3
_NO_PART: Final = -1
_SCALARS: Final = frozenset((type(None), bool, int, float, str, bytes))
NO_LIMIT: Final = sys.maxsize >> 2  # small enough for mypyc's unboxed integers
# What sys.getrefcount reports for an item of a list if exactly one other reference to the item exists.
_SINGLE_REFERENCE: Final = max(map(sys.getrefcount, [[0]])) + 1
_ADVICE: Final = "use None, bool, int, float, str, bytes, list or dict, and no subclass of these"
_TOO_DEEP: Final = f" is nested more than {MAX_DEPTH} deep, or contains itself"


class TooLargeError(ValueError):
    """A value's encoding would exceed the limit."""


class _Extension:
    """A wrapper for a scalar that msgpack cannot encode. Unlike Ext, it can be a dict's key."""

    def __init__(self, code: int, data: bytes) -> None:
        self.extension = msgspec.msgpack.Ext(code, data)


def _to_extension(value: _Extension) -> msgspec.msgpack.Ext:
    return value.extension


def _from_extension(code: int, data: memoryview) -> object:
    if code == _BIG_INTEGER:
        return int.from_bytes(data, "little", signed=True)
    if code == _SURROGATE_TEXT:
        return bytes(data).decode("utf-8", "surrogatepass")
    raise msgspec.DecodeError(f"unknown extension type {code}")


_encode: Final = msgspec.msgpack.Encoder(enc_hook=_to_extension).encode
_split_table: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
decode: Final = msgspec.msgpack.Decoder(ext_hook=_from_extension).decode


def encode(
    value: object, name: str, max_bytes: int = NO_LIMIT, *, is_result: bool = False, is_local: bool = False
) -> bytes:
    """Encode plain data as a tree. Error messages call the value `name`.

    Raise TypeError for any other value, and TooLargeError if it takes more than `max_bytes`. Raise ValueError
    for a lone surrogate, unless `is_local` promises that no other node gets the value."""
    # The size is estimated first, because msgspec crashes the process if it cannot allocate its buffer.
    check = _Check(max_bytes, is_result, None)
    flaw = check.find_flaw(value, 0)
    if check.room >= 0:
        if flaw is not None:
            raise TypeError(f"{name}{flaw}")
        try:
            data = _encode_checked(value, is_local)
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
    return _encode_checked(value, True)


def encode_state(state: object, name: str) -> bytes:
    """Encode plain data for decode_state(). Raise TypeError for any other value."""
    shared = _find_shared(state)
    if shared is None:
        flaw = _Check(NO_LIMIT, False, set()).find_flaw(state, 0)
        raise TypeError(f"{name}{flaw or _TOO_DEEP}")

    if not shared:
        try:
            return _encode_checked(state, False)
        except UnicodeEncodeError:
            return TABLE + _encode_checked([state], True)

    table = _Table(shared, name)
    last_part = table.with_references(state, 0)
    return TABLE + _encode_checked([*table.parts, last_part], True)


def decode_state(data: bytes) -> list[Any]:
    """Return the shared lists and dicts of an encoded state, followed by the state itself."""
    if not data.startswith(TABLE):
        return [decode(data)]

    parts: list[Any] = []

    def from_extension(code: int, content: memoryview) -> object:
        if code != _REFERENCE:
            return _from_extension(code, content)
        position = int.from_bytes(content, "little")
        if position >= len(parts):
            raise msgspec.DecodeError(f"part {len(parts)} refers to part {position}")
        return parts[position]

    decode_part = msgspec.msgpack.Decoder(ext_hook=from_extension).decode
    for encoded_part in _split_table(memoryview(data)[len(TABLE) :]):
        parts.append(decode_part(encoded_part))  # noqa: PERF401 - decoding reads the earlier parts
    if not parts:
        raise msgspec.DecodeError("the table has no parts")
    return parts


class _Check:
    """One pass over a value, which checks its types and estimates its size.

    If `visited_ids` is a set, each list or dict is visited only once. Otherwise the pass ends once `room`
    is negative, so its duration is bounded too."""

    def __init__(self, room: int, allows_tuples: bool, visited_ids: set[int] | None) -> None:
        self.room = room  # the limit, minus a lower bound of the encoded size
        self._allows_tuples = allows_tuples
        self._visited_ids = visited_ids

    def find_flaw(self, value: Any, depth: int) -> str | None:
        """Describe the first part of the value that is not plain data, or return None if there is none.

        The text is the part's path followed by the problem, such as "[0]['a'] is of type set, …"."""
        kind = type(value)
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
            return _TOO_DEEP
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


def _find_shared(state: object) -> dict[int, int] | None:
    """Map the id of each shared list and dict to _NO_PART. Return None if the state is not plain data.

    The node pauses meanwhile, and a set of all containers' ids would triple that pause. Only a container with
    several references can be shared, so only those are recorded. The references are counted for a whole level
    by map(), because the count in a Python loop depends on the interpreter's optimizations."""
    visited_ids: set[int] = set()
    shared: dict[int, int] = {}
    level: list[Any] = [[state]]
    for _ in range(MAX_DEPTH + 1):
        children = _containers_in(level)
        if children is None:
            return None
        if not children:
            return shared

        counts: list[int] = list(map(sys.getrefcount, children))
        level = []
        for child, count in zip(children, counts):  # noqa: B905 - mypyc optimizes zip only without `strict`
            if count > _SINGLE_REFERENCE:
                if id(child) in visited_ids:
                    shared[id(child)] = _NO_PART
                    continue
                visited_ids.add(id(child))
            level.append(child)
    return None


def _containers_in(containers: list[Any]) -> list[Any] | None:
    """Return the lists and dicts directly inside these, or None if a key or an item has a wrong type."""
    children: list[Any] = []
    for container in containers:
        if type(container) is dict:
            pairs: dict[object, object] = container
            for key, item in pairs.items():
                if type(key) is not str and type(key) not in _SCALARS:
                    return None
                if type(item) is dict or type(item) is list:
                    children.append(item)
                elif type(item) not in _SCALARS:
                    return None
        else:
            items: list[object] = container
            for item in items:
                if type(item) is dict or type(item) is list:
                    children.append(item)
                elif type(item) not in _SCALARS:
                    return None
    return children


class _Table:
    """Collects the parts of a checked state. `shared` is the result of _find_shared()."""

    def __init__(self, shared: dict[int, int], name: str) -> None:
        self.parts: list[object] = []
        self._name = name
        self._positions = shared  # by a shared container's id; _NO_PART until the container is a part
        self._references: list[msgspec.msgpack.Ext] = []  # by position
        self._heights: list[int] = []  # by position: how many levels of containers the part has
        self._deepest = 0  # the deepest level within the container that is being visited

    def with_references(self, container: Any, depth: int) -> Any:
        """Return the list or dict with a reference in place of each shared one. It is not changed.

        Raise TypeError if it is nested too deep. _find_shared() follows only the shortest path to it."""
        self._reach(depth + 1)
        position = self._positions.get(id(container))
        if position is None:  # it is not shared
            return self._replace_items(container, depth)

        if position == _NO_PART:
            deepest_outside = self._deepest
            self._deepest = depth + 1
            part = self._replace_items(container, depth)

            position = len(self.parts)
            self.parts.append(part)
            self._positions[id(container)] = position
            self._references.append(msgspec.msgpack.Ext(_REFERENCE, position.to_bytes(4, "little")))
            self._heights.append(self._deepest - depth)
            self._deepest = deepest_outside
        self._reach(depth + self._heights[position])
        return self._references[position]

    def _reach(self, level: int) -> None:
        if level > MAX_DEPTH:
            raise TypeError(f"{self._name}{_TOO_DEEP}")
        self._deepest = max(self._deepest, level)

    def _replace_items(self, container: Any, depth: int) -> Any:
        # Only a container in which something is replaced is copied, because copies cost garbage collections.
        result = container
        if type(container) is dict:
            pairs: dict[object, object] = container
            for key, item in pairs.items():
                if type(item) is dict or type(item) is list:
                    result = self._replace_item(container, result, key, item, depth)
        else:
            items: list[object] = container
            for index, item in enumerate(items):
                if type(item) is dict or type(item) is list:
                    result = self._replace_item(container, result, index, item, depth)
        return result

    def _replace_item(self, container: Any, result: Any, key: object, item: object, depth: int) -> Any:
        replacement = self.with_references(item, depth + 1)
        if replacement is not item:
            if result is container:
                result = container.copy()
            result[key] = replacement
        return result


def _encode_checked(value: object, allows_surrogates: bool) -> bytes:
    try:
        return _encode(value)
    except OverflowError, UnicodeEncodeError:
        return _encode(_with_extensions(value, allows_surrogates))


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
