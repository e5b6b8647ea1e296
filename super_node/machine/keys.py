"""What the machine knows of keys besides their values: an index for SCAN, when keys expire, which changed
lately.

Owner of the three tables: the thread that applies entries.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from heapq import heapify, heappop, heappush, heapreplace
from itertools import islice
from zlib import crc32

from super_node.runtime.sockets import breathe

_LOAD = 16  # keys per bucket above which the table grows; below a quarter of it, it shrinks
_CROWDED = 256  # keys in one bucket from which removal by search would be slow
_HASH_BITS = 32


class _CrowdedBucket(dict[bytes, None]):
    """A bucket of very many keys, used like a list."""

    __slots__ = ()

    def append(self, key: bytes) -> None:
        self[key] = None

    def remove(self, key: bytes) -> None:
        del self[key]


_Bucket = list[bytes] | _CrowdedBucket


class KeyIndex:
    """The keys in buckets, for SCAN: pages with a cursor that any node can continue.

    Bucket i holds the keys whose hash (CRC-32) ends in i's bits. SCAN walks the buckets in the order of the
    bit-reversed hash, of which each bucket has one contiguous range. The cursor is the next reversed hash to
    visit: it means the same whatever the number of buckets, on every node and after a restart. A key that is
    there from the first page to the last is returned, or returned twice when buckets merge meanwhile.

    The table grows and shrinks by one bucket at a time (linear hashing, Litwin 1980), so no call takes long.
    A new key costs about 14 bytes and a microsecond; to set an existing one does not come here. Collisions of
    CRC-32 are easy to make on purpose: a crowded bucket becomes a dict, so that they cost only long pages.

    With half = 2**b <= number of buckets < 2 * half: buckets that are split, and those they were split
    into, are told apart by b + 1 bits, the others by b bits.
    """

    __slots__ = ("_buckets", "_count", "_half")

    def __init__(self, keys: Iterable[bytes] = ()) -> None:
        self._buckets: list[_Bucket] = [[]]
        self._half = 1
        self._count = 0
        for key in keys:
            self.add(key)

    @classmethod
    def of(cls, keys: Collection[bytes], buckets: int) -> KeyIndex:
        """An index of these keys (all different) with so many buckets, built at once. Raises ValueError if
        there are never so many."""
        if not 1 <= buckets <= max(1, len(keys)):
            raise ValueError(f"{buckets} buckets for {len(keys)} keys")
        index = cls()
        index._half = half = 1 << (buckets.bit_length() - 1)
        table: list[list[bytes]] = [[] for _ in range(buckets)]
        mask = half + half - 1
        for key, hashed in zip(keys, map(crc32, keys), strict=True):
            at = hashed & mask
            table[at if at < buckets else at - half].append(key)
        index._buckets = [_bucket(bucket) for bucket in table]
        index._count = len(keys)
        return index

    @property
    def buckets(self) -> int:
        """How many there are: with the keys, all that decides what page() gives."""
        return len(self._buckets)

    def __len__(self) -> int:
        return self._count

    def add(self, key: bytes) -> None:
        """Takes a key that is not in the index."""
        buckets = self._buckets
        half = self._half
        at = crc32(key) & (half + half - 1)
        if at >= len(buckets):  # not split yet
            at -= half
        bucket = buckets[at]
        bucket.append(key)
        if len(bucket) >= _CROWDED:
            buckets[at] = _bucket(bucket)
        self._count += 1
        if self._count > len(buckets) * _LOAD:
            self._split()

    def remove(self, key: bytes) -> None:
        """Gives up a key that is in the index; ValueError or KeyError if it is not."""
        at, _ = self._locate(crc32(key))
        self._buckets[at].remove(key)
        self._count -= 1
        if self._count < len(self._buckets) * (_LOAD // 4) and len(self._buckets) > 1:
            self._merge()

    def clear(self) -> None:
        self._buckets = [[]]
        self._half = 1
        self._count = 0

    def page(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """The next keys: at least `count` of them (whole buckets), fewer at the end or where much is empty.

        Returns the cursor of the next page, 0 after the last, and the keys, in an order that is the same on
        every node: a page may be the answer of a logged command.
        """
        keys: list[bytes] = []
        for _ in range(count * 10):  # as Redis: empty buckets must not make one call long
            if cursor >> _HASH_BITS:
                return 0, keys
            at, bits = self._locate(_reversed_bits(cursor))
            keys.extend(sorted(self._buckets[at]))
            cursor = _reversed_bits(at) + (1 << (_HASH_BITS - bits))
            if len(keys) >= count:
                break
        return (0 if cursor >> _HASH_BITS else cursor), keys

    def _locate(self, hashed: int) -> tuple[int, int]:
        """The bucket of a hash and by how many bits it is told apart."""
        half = self._half
        low = hashed & (half - 1)
        if low + half < len(self._buckets):  # this one is split already
            return hashed & (2 * half - 1), half.bit_length()
        return low, half.bit_length() - 1

    def _split(self) -> None:
        """One more bucket: the next unsplit one hands over the keys whose deciding bit is set."""
        half = self._half
        at = len(self._buckets) - half
        keys = self._buckets[at]
        hashes = list(map(crc32, keys))
        self._buckets[at] = _bucket(
            [key for key, hashed in zip(keys, hashes, strict=True) if not hashed & half]
        )
        self._buckets.append(
            _bucket([key for key, hashed in zip(keys, hashes, strict=True) if hashed & half])
        )
        if len(self._buckets) == 2 * half:
            self._half = 2 * half

    def _merge(self) -> None:
        """One bucket less: the last goes back into the one it was split from."""
        if len(self._buckets) == self._half:
            self._half //= 2
        last = self._buckets.pop()
        at = len(self._buckets) - self._half
        self._buckets[at] = _bucket([*self._buckets[at], *last])


def _bucket(keys: _Bucket) -> _Bucket:
    """A bucket of these keys, of the type that their number calls for."""
    if isinstance(keys, list) and len(keys) >= _CROWDED:
        return _CrowdedBucket((key, None) for key in keys)
    return keys


def _reversed_bits(number: int) -> int:
    """The 32 bits of a number in reverse order."""
    return int(f"{number:032b}"[::-1], 2)


# --- When keys expire ---

_SLACK = 1024  # useless entries that the queue may hold besides one per key


class ExpiryTimes:
    """at_ms: each key's time, ms since the epoch; replicated state, to be changed through the methods only.

    The queue finds the earliest one. It has an entry for every key with a time, at that time or earlier: one
    that is too early is put right when its time comes. So a key that is refreshed often does not fill it.
    """

    __slots__ = ("_queue", "at_ms")

    def __init__(self) -> None:
        self.at_ms: dict[bytes, int] = {}
        self._queue: list[tuple[int, bytes]] = []

    def set(self, key: bytes, at_ms: int) -> None:
        """Lets a key expire at at_ms, whatever held before."""
        before = self.at_ms.get(key)
        self.at_ms[key] = at_ms
        if before is None or at_ms < before:
            heappush(self._queue, (at_ms, key))
            if len(self._queue) > 2 * len(self.at_ms) + _SLACK:
                self._queue = [(at, each) for each, at in self.at_ms.items()]
                heapify(self._queue)

    def rebuild_derived(self) -> None:
        """at_ms has been read from a snapshot: make the queue."""
        self._queue = [(at, key) for key, at in self.at_ms.items()]
        heapify(self._queue)

    def clear(self) -> None:
        self.at_ms.clear()
        self._queue.clear()

    def next_ms(self) -> int | None:
        """The earliest time of any key; None when no key expires."""
        queue = self._queue
        while queue:
            at, key = queue[0]
            actual = self.at_ms.get(key)
            if actual == at:
                return at
            self._put_right(key, actual)
        return None

    def take_due(self, now_ms: int) -> list[bytes]:
        """The keys that expire at now_ms or before, the earliest first; they have no time any more.

        Their order goes into replicated state (the order of KeyVersions). The queue's does not do for it: it
        depends on who asked for next_ms(), as only leaders do, and on when the machine was restored."""
        due: list[tuple[int, bytes]] = []
        queue = self._queue
        while queue and queue[0][0] <= now_ms:
            key = queue[0][1]
            actual = self.at_ms.get(key)
            if actual is not None and actual <= now_ms:
                del self.at_ms[key]
                due.append((actual, key))
                actual = None
                if not len(due) & 1023:
                    breathe()
            self._put_right(key, actual)
        due.sort()
        return [key for _, key in due]

    def _put_right(self, key: bytes, actual: int | None) -> None:
        """Replaces the queue's first entry, which stands too early or for nothing."""
        if actual is None:
            heappop(self._queue)
        else:
            heapreplace(self._queue, (actual, key))


# --- Which keys changed lately ---

GENERATION_KEYS = 65_536
GENERATION_BYTES = 16 * 1024 * 1024
_WEIGHED_AT_ONCE = 64  # so many new keys go unweighed at most, besides those of one entry


class KeyVersions:
    """The index of the entry that changed a key last, which EXEC compares with WATCH's. Replicated state.

    Only the latest changes are remembered, in two generations: when `recent` is full it becomes `older`, and
    what was in `older` is forgotten. Of a forgotten key nothing is known but that it did not change after
    `floor`. So a WATCH that outlives two generations may fail without need; none holds that should fail.

    Writers set `recent[key] = index` themselves: that reuses the key's hash and takes 75 ns. `limit` is the
    size of `recent` that calls for `turn`.
    """

    __slots__ = ("floor", "limit", "older", "recent", "turned", "weighed", "weight")

    def __init__(self) -> None:
        self.recent: dict[bytes, int] = {}
        self.older: dict[bytes, int] = {}
        self.floor = 0  # changes up to this index may be forgotten
        self.turned = 0  # changes up to this index are not in `recent`
        self.weighed = 0  # how many keys of `recent` are counted in `weight`
        self.weight = 0
        self.limit = _WEIGHED_AT_ONCE

    def last_change(self, key: bytes) -> int:
        """The index of the entry that changed the key last, or a later one if that is forgotten."""
        last = self.recent.get(key)
        return last if last is not None else self.older.get(key, self.floor)

    def turn(self, applied: int) -> dict[bytes, int]:
        """Weighs the keys that are new in `recent`; starts a generation if it is full. Between two entries;
        applied: the index of the one before. Returns `recent`, which may be another dict now.
        """
        recent = self.recent
        self.weight += sum(map(len, islice(reversed(recent), len(recent) - self.weighed)))
        self.weighed = len(recent)
        if self.weighed >= GENERATION_KEYS or self.weight >= GENERATION_BYTES:
            self.floor, self.turned = self.turned, applied
            self.older, self.recent = recent, {}
            self.weighed = self.weight = 0
        self.limit = self.weighed + _WEIGHED_AT_ONCE
        return self.recent

    def change_all(self, index: int) -> dict[bytes, int]:
        """Every key counts as changed by the entry at index. Returns the new `recent`."""
        self.floor = self.turned = index
        self.older, self.recent = {}, {}
        self.weighed = self.weight = 0
        self.limit = _WEIGHED_AT_ONCE
        return self.recent
