"""The digest of a user's state: a SHA-256 that is the same for equal states.

Like `==`, it depends neither on the order of a dict nor on which lists and dicts are shared. Members of
different releases compare these hashes, so the result for a given state never changes.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from hashlib import sha256
from typing import Any

from .pace import Pace
from .plain import encode_scalar


def hash_state(state: object, shared_ids: Iterable[int]) -> bytes:
    """Return the hash of valid plain data. `shared_ids` has the id() of each shared list and dict."""
    return _Hasher(shared_ids).hash(state)


class _Hasher:
    """One pass over a state, during which other threads run."""

    def __init__(self, shared_ids: Iterable[int]) -> None:
        self._shared_hashes = dict.fromkeys(shared_ids, b"")
        self._pace = Pace()

    def hash(self, value: Any) -> bytes:
        kind = type(value)
        if kind is dict:
            pairs: dict[object, object] = value
            total = 0  # a sum, so that the order of the items does not matter
            for key, item in pairs.items():
                pair = b"list" + self._comparable(key) + self._comparable(item)
                total += int.from_bytes(sha256(pair).digest())
            return sha256(b"dict%x" % total).digest()
        if kind is list:
            items: list[object] = value
            return sha256(b"list" + b"".join([self._comparable(item) for item in items])).digest()
        return sha256(self._comparable(value)).digest()

    def _comparable(self, value: Any) -> bytes:
        """Return a self-delimiting encoding that is the same for equal values, such as 1, 1.0 and True."""
        self._pace.count(1)
        kind = type(value)
        if kind is dict or kind is list:
            return b"\xc1" + self._hash_once(value)  # no msgpack value begins with this byte
        if kind is bool or (kind is float and value.is_integer()):
            return encode_scalar(int(value))
        if kind is float and math.isnan(value):
            return encode_scalar(math.nan)  # the bits of a computed NaN differ between processors
        return encode_scalar(value)

    def _hash_once(self, container: object) -> bytes:
        """Hash a shared container only once, because the number of paths to it can grow exponentially."""
        known_hash = self._shared_hashes.get(id(container)) if self._shared_hashes else None
        if known_hash:
            return known_hash

        new_hash = self.hash(container)
        if known_hash is not None:
            self._shared_hashes[id(container)] = new_hash
        return new_hash
