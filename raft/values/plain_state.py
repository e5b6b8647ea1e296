"""Encodes and decodes a user's whole state, which is plain data (plain.py).

A list or dict is *shared* if a value contains it more than once. Most values are encoded as a tree, which has
a copy in each place. A state with a shared list or dict, or with a lone surrogate, is encoded as a *table*:
the byte TABLE, and then an array of *parts*. Each shared list or dict is one part, and the state is the last
part. A part refers only to earlier parts, by extension type 3 with their position, little endian.
"""

from __future__ import annotations

import sys
from typing import Any, Final

import msgspec

from .gradual import Reader
from .pace import Pace
from .plain import MAX_DEPTH, TOO_DEEP, describe_flaw, encode_large, from_extension

TABLE: Final = b"\xc1"  # no msgpack value begins with this byte
_REFERENCE: Final = 3
_NO_PART: Final = -1
_SCALARS: Final = frozenset((type(None), bool, int, float, str, bytes))
# What sys.getrefcount reports for an item of a list if exactly one other reference to the item exists.
_SINGLE_REFERENCE: Final = max(map(sys.getrefcount, [[0]])) + 1


def encode(state: object, name: str, *, is_quick: bool = False) -> bytes:
    """Encode plain data for decode(). Raise TypeError for any other value.

    With `is_quick`, raise TooLongError for a large state. Otherwise other threads run meanwhile."""
    shared = find_shared(state, is_quick=is_quick)
    if shared is None:
        raise TypeError(f"{name}{describe_flaw(state)}")

    if not shared:
        try:
            return encode_large(state, False, is_quick=is_quick)
        except UnicodeEncodeError:
            return _encode_table([state], is_quick)

    table = _Table(shared, name)
    last_part = table.with_references(state, 0)
    return _encode_table([*table.parts, last_part], is_quick)


def _encode_table(parts: list[object], is_quick: bool) -> bytes:
    return b"".join([TABLE, encode_large(parts, True, is_quick=is_quick)])


def decode(data: bytes) -> list[Any]:
    """Return the shared lists and dicts of an encoded state, followed by the state itself.

    A result of plain.encode() is a state without parts. Other threads run meanwhile. Raise DecodeError,
    ValueError or TypeError if the data is invalid."""
    parts: list[Any] = []

    def resolve(code: int, content: memoryview) -> object:
        if code != _REFERENCE:
            return from_extension(code, content)
        position = int.from_bytes(content, "little")
        if position >= len(parts):
            raise msgspec.DecodeError(f"part {len(parts)} refers to part {position}")
        return parts[position]

    is_table = data.startswith(TABLE)
    reader = Reader(data, len(TABLE) if is_table else 0, msgspec.msgpack.Decoder(ext_hook=resolve).decode)
    for _ in range(reader.read_array_header() if is_table else 1):
        parts.append(reader.read())  # noqa: PERF401 - decoding reads the earlier parts
    reader.check_end()
    if not parts:
        raise msgspec.DecodeError("the table has no parts")
    return parts


def find_shared(state: object, *, is_quick: bool = False) -> dict[int, int] | None:
    """Map the id of each shared list and dict to _NO_PART. Return None if the state is not plain data.

    A set of all containers' ids would triple the duration. Only a container with several references can be
    shared, so only those are recorded. The references are counted for a whole level by map(),
    because the count in a Python loop depends on the interpreter's optimizations."""
    visited_ids: set[int] = set()
    shared: dict[int, int] = {}
    level: list[Any] = [[state]]
    pace = Pace(is_quick)
    for _ in range(MAX_DEPTH + 1):
        children = _containers_in(level, pace)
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


def _containers_in(containers: list[Any], pace: Pace) -> list[Any] | None:
    """Return the lists and dicts directly inside these, or None if a key or an item has a wrong type."""
    children: list[Any] = []
    for container in containers:
        if type(container) is dict:
            pairs: dict[object, object] = container
            for key, item in pairs.items():
                pace.count(1)
                if type(key) is not str and type(key) not in _SCALARS:
                    return None
                if type(item) is dict or type(item) is list:
                    children.append(item)
                elif type(item) not in _SCALARS:
                    return None
        else:
            items: list[object] = container
            for item in items:
                pace.count(1)
                if type(item) is dict or type(item) is list:
                    children.append(item)
                elif type(item) not in _SCALARS:
                    return None
    return children


class _Table:
    """Collects the parts of a checked state. `shared` is the result of find_shared()."""

    def __init__(self, shared: dict[int, int], name: str) -> None:
        self.parts: list[object] = []
        self._name = name
        self._pace = Pace()
        self._positions = shared  # by a shared container's id; _NO_PART until the container is a part
        self._references: list[msgspec.msgpack.Ext] = []  # by position
        self._heights: list[int] = []  # by position: how many levels of containers the part has
        self._deepest = 0  # the deepest level within the container that is being visited

    def with_references(self, container: Any, depth: int) -> Any:
        """Return the list or dict with a reference in place of each shared one. It is not changed.

        Raise TypeError if it is nested too deep. find_shared() follows only the shortest path to it."""
        self._pace.count(len(container) + 1)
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
            raise TypeError(f"{self._name}{TOO_DEEP}")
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
