"""Decodes and frees a large value in short pieces, between which other threads run: see pace.py."""

from __future__ import annotations

import sys
import threading
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import msgspec

from ..system.threads import FREE_STATE
from .pace import Pace
from .plain import MAX_DEPTH

STEP_BYTES: Final = 128 << 10  # of msgpack
_FEW_ITEMS: Final = 1000
_SCALARS: Final = frozenset((type(None), bool, int, float, str, bytes))
_DICTS: Final = frozenset((dict, OrderedDict, defaultdict))
_COLLECTIONS: Final = frozenset((list, tuple, set, frozenset, deque))
_MAP_32: Final = b"\xdf"
_ARRAY_32: Final = b"\xdd"

# For each first byte of a msgpack value from 0xc0 to 0xdf: how many bytes its length has, and how many
# further bytes the value has at least. From 0xdc on, that length counts items instead of bytes.
_LENGTH_BYTES: Final = bytes([0, 0, 0, 0, 1, 2, 4, 1, 2, 4, *[0] * 15, 1, 2, 4, 2, 4, 2, 4])
_FIXED_BYTES: Final = bytes([*[0] * 7, 1, 1, 1, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17, *[0] * 7])


class Reader:
    """Reads msgpack from `position` on. decode() gets one scalar, or about `step_bytes`, at a time."""

    def __init__(
        self, data: bytes, position: int, decode: Callable[[Any], Any], step_bytes: int = STEP_BYTES
    ) -> None:
        self._data = data
        self._view = memoryview(data)
        self._position = position
        self._decode = decode
        self._step_bytes = step_bytes
        self._pace = Pace()

    def read_array_header(self) -> int:
        """Return the number of items in the array that begins here, and move to its first item."""
        if not _is_array(self._head()):
            raise msgspec.DecodeError(f"expected an array at byte {self._position}")
        return self._read_token()

    def read(self, depth: int = 0) -> Any:
        """Return the next value. Raise DecodeError, ValueError or TypeError if it is invalid."""
        start = self._position
        head = self._head()
        is_map = _is_map(head)
        if not (is_map or _is_array(head)):
            self._read_token()
        elif not self._skip(1, start + self._step_bytes):
            return self._read_large(is_map, depth)
        return self._decode_step(self._view[start : self._position])

    def check_end(self) -> None:
        """Raise DecodeError if anything is left to read."""
        if self._position != len(self._data):
            raise msgspec.DecodeError(f"unexpected data at byte {self._position}")

    def _read_large(self, is_map: bool, depth: int) -> Any:
        """Read a map or an array in batches of items, and each large item by itself."""
        if depth >= MAX_DEPTH:
            raise msgspec.DecodeError(f"the data is nested more than {MAX_DEPTH} deep")

        values_per_item = 2 if is_map else 1
        remaining = self._read_token() // values_per_item
        pairs: dict[object, object] = {}
        items: list[object] = []
        while remaining:
            start = self._position
            count = 0
            while count < remaining and self._skip(values_per_item, start + self._step_bytes):
                count += 1

            if count:
                header = (_MAP_32 if is_map else _ARRAY_32) + count.to_bytes(4, "big")
                batch = self._decode_step(header + self._data[start : self._position])
                if is_map:
                    pairs.update(batch)
                else:
                    items.extend(batch)
            elif is_map:
                key = self.read(depth + 1)
                pairs[key] = self.read(depth + 1)
            else:
                items.append(self.read(depth + 1))
            remaining -= max(count, 1)
        return pairs if is_map else items

    def _decode_step(self, encoded: bytes | memoryview) -> Any:
        self._pace.count(len(encoded))  # each value has at least one byte
        return self._decode(encoded)

    def _skip(self, values: int, limit: int) -> bool:
        """Move past this many values if they end by `limit`, and return whether they do."""
        start = self._position
        while values and self._position < limit:
            values += self._read_token() - 1
        if values or self._position > limit:
            self._position = start
            return False
        return True

    def _read_token(self) -> int:
        """Move past a scalar, or past the header of a container. Return how many values that has."""
        head = self._head()
        self._position += 1
        if head < 0x80 or head >= 0xE0:  # a small integer
            return 0
        if head < 0x90:  # a short map
            return 2 * (head - 0x80)
        if head < 0xA0:  # a short array
            return head - 0x90
        if head < 0xC0:  # a short string
            self._position += head - 0xA0
            return 0

        length = 0
        for _ in range(_LENGTH_BYTES[head - 0xC0]):
            length = length * 256 + self._head()
            self._position += 1
        if head >= 0xDC:
            return 2 * length if _is_map(head) else length
        self._position += length + _FIXED_BYTES[head - 0xC0]
        return 0

    def _head(self) -> int:
        if self._position >= len(self._data):
            raise msgspec.DecodeError("the data is cut short")
        return self._data[self._position]


def _is_map(head: int) -> bool:
    return 0x80 <= head < 0x90 or head == 0xDE or head == 0xDF


def _is_array(head: int) -> bool:
    return 0x90 <= head < 0xA0 or head == 0xDC or head == 0xDD


def free(objects: list[object]) -> None:
    """Empty the list. Free what nothing else refers to, one object at a time, and change nothing else."""
    pace = Pace()
    while objects:
        if _references_to_last(objects) == _ONLY_IN_LIST:
            _take_apart_last(objects)
        else:
            objects.pop()
        pace.count(1)


def _take_apart_last(objects: list[object]) -> None:
    """Replace the last object with its parts. A large container stays, and gives up one item."""
    last: Any = objects[-1]
    kind = type(last)
    if kind in _DICTS and len(last) > _FEW_ITEMS:
        objects.append(last.popitem())
    elif (kind is list or kind is set or kind is deque) and len(last) > _FEW_ITEMS:
        objects.append(last.pop())
    else:
        objects.pop()
        objects.extend(parts_of(last))


def parts_of(value: Any) -> list[object]:
    """Return the items of a built-in collection that are no scalars, or the attributes of another object."""
    kind = type(value)
    if kind in _SCALARS:
        return []
    if kind in _DICTS or kind in _COLLECTIONS:
        items = value.values() if kind in _DICTS else value
        return [item for item in items if type(item) not in _SCALARS]
    try:
        state = object.__getstate__(value)  # the __dict__, or that and the slots, whatever a class overrides
    except Exception:  # noqa: BLE001 - an unusual object is freed as a whole
        return []
    return [*parts_of(state[0]), *parts_of(state[1])] if isinstance(state, tuple) else parts_of(state)


def free_in_background(objects: list[object]) -> None:
    """Call free() on a thread of its own. If no thread can start, the objects are freed as usual."""
    with suppress(RuntimeError):
        threading.Thread(target=free, args=(objects,), name=FREE_STATE, daemon=True).start()


def _references_to_last(objects: list[object]) -> int:
    return sys.getrefcount(objects[-1])


_ONLY_IN_LIST: Final = _references_to_last([object()])
