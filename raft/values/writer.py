"""Encodes large plain data in pieces, to the same bytes as one call of msgspec would."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from .pace import STEP_VALUES, Pace

_BYTES_PER_VALUE: Final = 1024  # a long str or bytes counts as several values


class Writer:
    """Encodes one value that is known to be plain data. encode() gets about STEP_VALUES values at a time."""

    def __init__(self, encode: Callable[[object], bytes], pace: Pace) -> None:
        self._encode = encode
        self._pace = pace
        self._pieces: list[bytes] = []

    def write(self, value: object) -> bytes:
        """Return the value in msgpack."""
        self._add(value)
        return b"".join(self._pieces)  # this lets other threads run while it copies much

    def _add(self, value: Any) -> None:
        kind = type(value)
        weight = _weight(value, STEP_VALUES)
        if weight > STEP_VALUES and kind is dict:
            self._add_pairs(value)
        elif weight > STEP_VALUES and (kind is list or kind is tuple):
            self._add_items(value)
        else:
            self._pieces.append(self._encode(value))
            self._pace.count(min(weight, STEP_VALUES))

    def _add_pairs(self, pairs: dict[object, object]) -> None:
        self._pieces.append(_header(len(pairs), is_map=True))
        batch: dict[object, object] = {}
        total = 0
        for key, item in pairs.items():
            weight = _weight(key, STEP_VALUES) + _weight(item, STEP_VALUES)
            if total + weight > STEP_VALUES:
                self._add_batch(batch, total)
                total = 0
            if weight > STEP_VALUES:
                self._add(key)
                self._add(item)
            else:
                batch[key] = item
                total += weight
        self._add_batch(batch, total)

    def _add_items(self, items: Any) -> None:
        self._pieces.append(_header(len(items), is_map=False))
        batch: list[object] = []
        total = 0
        for item in items:
            weight = _weight(item, STEP_VALUES)
            if total + weight > STEP_VALUES:
                self._add_batch(batch, total)
                total = 0
            if weight > STEP_VALUES:
                self._add(item)
            else:
                batch.append(item)
                total += weight
        self._add_batch(batch, total)

    def _add_batch(self, batch: Any, weight: int) -> None:
        """Add the content of a dict or a list without its header, and empty it."""
        header_bytes = len(_header(len(batch), is_map=False))
        self._pieces.append(self._encode(batch)[header_bytes:])
        batch.clear()
        self._pace.count(weight)


def _header(length: int, *, is_map: bool) -> bytes:
    """Return the shortest header of a map or an array, which is the one that msgspec writes."""
    if length < 16:
        return bytes([(0x80 if is_map else 0x90) + length])
    if length < 1 << 16:
        return (b"\xde" if is_map else b"\xdc") + length.to_bytes(2, "big")
    return (b"\xdf" if is_map else b"\xdd") + length.to_bytes(4, "big")


def _weight(value: Any, limit: int) -> int:
    """Return the number of values in this one. Stop counting once that number is above `limit`."""
    kind = type(value)
    if kind is str or kind is bytes:
        return 1 + len(value) // _BYTES_PER_VALUE

    weight = 1
    if kind is dict:
        pairs: dict[object, object] = value
        for key, item in pairs.items():
            weight += _weight(key, limit) + _weight(item, limit - weight)
            if weight > limit:
                break
    elif kind is list or kind is tuple:
        for item in value:
            weight += _weight(item, limit - weight)
            if weight > limit:
                break
    return weight
