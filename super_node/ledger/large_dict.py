"""A dict for millions of names."""

from __future__ import annotations

from collections.abc import Iterator, MutableMapping
from itertools import chain

_PARTS = 251  # a prime: the keys of one part must still differ in the low bits of their hashes


class LargeDict[V](MutableMapping[str, V]):
    """Many small dicts. A single one is made anew whenever it has doubled, while everything waits.

    The order of its keys differs from node to node: nothing that is replicated may depend on it."""

    def __init__(self) -> None:
        self._parts: list[dict[str, V]] = [{} for _ in range(_PARTS)]

    def get(self, key: str) -> V | None:  # type: ignore[override]
        """As Mapping.get, without the cost of an exception."""
        return self._parts[hash(key) % _PARTS].get(key)

    def __getitem__(self, key: str) -> V:
        return self._parts[hash(key) % _PARTS][key]

    def __setitem__(self, key: str, value: V) -> None:
        self._parts[hash(key) % _PARTS][key] = value

    def __delitem__(self, key: str) -> None:
        del self._parts[hash(key) % _PARTS][key]

    def __iter__(self) -> Iterator[str]:
        return chain.from_iterable(self._parts)

    def __len__(self) -> int:
        return sum(map(len, self._parts))
