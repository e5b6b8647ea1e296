"""Three tables about the keys: an index for SCAN, the expiry times, and the recent changes for WATCH.

Only the thread that applies log entries may use the tables.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from heapq import heapify, heappop, heappush, heapreplace
from itertools import islice
from zlib import crc32

from super_node.raft.system.sockets import breathe

_LOAD = 16  # a bucket is added above an average of 16 keys per bucket, and removed below an average of 4
_CROWDED = 256  # a bucket with this many keys becomes a dict, because removal from a list would be slow
_HASH_BITS = 32


class _CrowdedBucket(dict[bytes, None]):
    """A bucket with very many keys. It is a dict with the methods of a list."""

    __slots__ = ()

    def append(self, key: bytes) -> None:
        self[key] = None

    def remove(self, key: bytes) -> None:
        del self[key]


_Bucket = list[bytes] | _CrowdedBucket


class KeyIndex:
    """A hash table of the keys for SCAN, with a cursor that any node can continue.

    Bucket i holds the keys whose CRC-32 ends in the bits of i. SCAN visits the buckets in the order of the
    bit-reversed hash, so each bucket covers one contiguous range of reversed hashes. The cursor is the next
    reversed hash to visit. It has the same meaning for any number of buckets, on every node, and after a
    restart. A key that exists throughout a scan is returned at least once. It may be returned twice if
    buckets merge during the scan.

    The table grows and shrinks by one bucket at a time (linear hashing, Litwin 1980), so no call takes long.
    Overwriting an existing key does not touch the index. A client can easily create CRC-32 collisions, so a
    crowded bucket becomes a dict. Adding and removing a key then stay fast, and the only effect of the
    collisions is that SCAN returns the whole bucket in one long page.

    `_half` is the power of two 2**b for which _half <= number of buckets < 2 * _half. A bucket that has been
    split, and the new bucket from that split, are selected by b + 1 bits of the hash. The other buckets are
    selected by b bits. For example, with 5 buckets, `_half` is 4. Bucket 0 has been split into the buckets 0
    and 4, which use 3 bits. The buckets 1 to 3 still use 2 bits.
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
        """Return an index of these distinct keys with this number of buckets, built in one pass.

        Raise ValueError if an index of these keys could never have that many buckets."""
        if not 1 <= buckets <= max(1, len(keys)):
            raise ValueError(f"{buckets} buckets for {len(keys)} keys")

        index = cls()
        half = 1 << (buckets.bit_length() - 1)
        index._half = half
        table: list[list[bytes]] = [[] for _ in range(buckets)]
        mask = half + half - 1
        for key, hashed in zip(keys, map(crc32, keys), strict=True):
            position = hashed & mask
            table[position if position < buckets else position - half].append(key)

        index._buckets = [_bucket(bucket) for bucket in table]
        index._count = len(keys)
        return index

    @property
    def buckets(self) -> int:
        """The number of buckets. Together with the keys, it fully determines the results of page()."""
        return len(self._buckets)

    def __len__(self) -> int:
        return self._count

    def add(self, key: bytes) -> None:
        """Add a key that is not in the index yet."""
        buckets = self._buckets
        half = self._half
        position = crc32(key) & (half + half - 1)
        if position >= len(buckets):  # the key's bucket has not been split yet
            position -= half

        bucket = buckets[position]
        bucket.append(key)
        if len(bucket) >= _CROWDED:
            buckets[position] = _bucket(bucket)

        self._count += 1
        if self._count > len(buckets) * _LOAD:
            self._split()

    def remove(self, key: bytes) -> None:
        """Remove a key. Raise ValueError or KeyError if the key is not in the index."""
        position, _ = self._locate(crc32(key))
        self._buckets[position].remove(key)
        self._count -= 1
        if self._count < len(self._buckets) * (_LOAD // 4) and len(self._buckets) > 1:
            self._merge()

    def clear(self) -> None:
        self._buckets = [[]]
        self._half = 1
        self._count = 0

    def page(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Return the cursor of the next page, and the keys of this page. The cursor is 0 after the last page.

        A page consists of whole buckets with at least `count` keys in total. It has fewer keys at the end of
        the scan, or where many buckets are empty. Each bucket's keys are sorted, because SCAN can be in a log
        entry, and must then give the same reply on every node.
        """
        keys: list[bytes] = []
        for _ in range(count * 10):  # bounded as in Redis, so that empty buckets cannot make a call long
            if cursor >> _HASH_BITS:  # the cursor is beyond the last hash, so the scan is complete
                return 0, keys
            position, bits = self._locate(_reversed_bits(cursor))
            keys.extend(sorted(self._buckets[position]))
            # The next cursor is the start of this bucket's range of reversed hashes plus the range's size.
            cursor = _reversed_bits(position) + (1 << (_HASH_BITS - bits))
            if len(keys) >= count:
                break
        return (0 if cursor >> _HASH_BITS else cursor), keys

    def _locate(self, hashed: int) -> tuple[int, int]:
        """Return the position of a hash's bucket, and the number of bits that select this bucket."""
        half = self._half
        low = hashed & (half - 1)
        if low + half < len(self._buckets):  # the bucket has already been split
            return hashed & (2 * half - 1), half.bit_length()
        return low, half.bit_length() - 1

    def _split(self) -> None:
        """Split the next unsplit bucket. The keys whose next hash bit is 1 move to a new bucket."""
        half = self._half
        position = len(self._buckets) - half
        keys = self._buckets[position]
        hashes = list(map(crc32, keys))

        self._buckets[position] = _bucket(
            [key for key, hashed in zip(keys, hashes, strict=True) if not hashed & half]
        )
        self._buckets.append(
            _bucket([key for key, hashed in zip(keys, hashes, strict=True) if hashed & half])
        )

        if len(self._buckets) == 2 * half:
            self._half = 2 * half

    def _merge(self) -> None:
        """Remove the last bucket by merging it into the bucket from which it was split."""
        if len(self._buckets) == self._half:
            self._half //= 2
        last = self._buckets.pop()
        position = len(self._buckets) - self._half
        self._buckets[position] = _bucket([*self._buckets[position], *last])


def _bucket(keys: _Bucket) -> _Bucket:
    """Return the keys as a bucket, converting a crowded list into a _CrowdedBucket."""
    if isinstance(keys, list) and len(keys) >= _CROWDED:
        return _CrowdedBucket((key, None) for key in keys)
    return keys


def _reversed_bits(number: int) -> int:
    """Return the number with its 32 bits in reverse order."""
    return int(f"{number:032b}"[::-1], 2)


# --- Expiry times ---

_SLACK = 1024  # the heap is rebuilt when its size exceeds 2 * the number of keys + _SLACK


class ExpiryTimes:
    """The expiry time of each key that has one.

    A heap finds the earliest time. For every key with an expiry, the heap has an item at that time or at an
    earlier time. Extending an expiry adds no item: the item that is now too early is corrected when it
    reaches the top. So a key whose expiry is extended often does not fill the heap.
    """

    __slots__ = ("_heap", "at_ms")

    def __init__(self) -> None:
        # Each key's expiry in ms since the epoch. This is replicated state. Add a time only through set().
        self.at_ms: dict[bytes, int] = {}
        self._heap: list[tuple[int, bytes]] = []

    def set(self, key: bytes, at_ms: int) -> None:
        """Set a key's expiry, replacing any previous expiry."""
        before = self.at_ms.get(key)
        self.at_ms[key] = at_ms
        if before is None or at_ms < before:
            heappush(self._heap, (at_ms, key))
            if len(self._heap) > 2 * len(self.at_ms) + _SLACK:
                self.rebuild_derived()

    def rebuild_derived(self) -> None:
        """Rebuild the heap from `at_ms`. This is required after `at_ms` has been loaded from a snapshot."""
        self._heap = [(at_ms, key) for key, at_ms in self.at_ms.items()]
        heapify(self._heap)

    def clear(self) -> None:
        self.at_ms.clear()
        self._heap.clear()

    def next_ms(self) -> int | None:
        """Return the earliest expiry time of any key, or None if no key expires."""
        heap = self._heap
        while heap:
            item_ms, key = heap[0]
            actual_ms = self.at_ms.get(key)
            if actual_ms == item_ms:
                return item_ms
            self._correct_top(key, actual_ms)
        return None

    def take_due(self, now_ms: int) -> list[bytes]:
        """Return the keys that expire at or before `now_ms`, earliest first, and forget their expiry times.

        The caller inserts the keys into KeyVersions, whose order is replicated state. So the keys must have
        the same order on every node, and are sorted. The heap's own order would not do: it depends on when
        the node called next_ms() and when it last loaded a snapshot."""
        due: list[tuple[int, bytes]] = []
        heap = self._heap
        while heap and heap[0][0] <= now_ms:
            key = heap[0][1]
            actual_ms = self.at_ms.get(key)
            if actual_ms is not None and actual_ms <= now_ms:
                del self.at_ms[key]
                due.append((actual_ms, key))
                actual_ms = None  # makes _correct_top() remove the item
                if not len(due) & 1023:  # once every 1,024 keys, let other threads run
                    breathe()
            self._correct_top(key, actual_ms)

        due.sort()
        return [key for _, key in due]

    def _correct_top(self, key: bytes, actual_ms: int | None) -> None:
        """Move the heap's top item to the key's actual expiry, or remove it if the key has no expiry."""
        if actual_ms is None:
            heappop(self._heap)
        else:
            heapreplace(self._heap, (actual_ms, key))


# --- Recent changes ---

# A generation of KeyVersions is full when it reaches either of these limits.
GENERATION_KEYS = 65_536
GENERATION_BYTES = 16 * 1024 * 1024  # the total length of its keys
# The limits are checked only at the start of a log entry, once `recent` has gained this many keys.
_WEIGHED_AT_ONCE = 64


class KeyVersions:
    """Records for each key the index of the log entry that last changed it.

    EXEC compares that index with the index at which the key was watched.

    Only the latest changes are stored, in two generations. When `recent` is full, it becomes `older`, and the
    previous `older` is discarded. This is called a rotation. A key that is in neither generation is assumed
    to have changed at the index `floor`, which is the latest index at which it can have changed. So a WATCH
    from before `floor` can fail although its key is unchanged, but a WATCH never misses a change.

    Writers set `recent[key] = index` directly, which is fast because it reuses the key's cached hash. All
    attributes are replicated state, and their names are part of the snapshot format.
    """

    __slots__ = ("floor", "limit", "older", "recent", "turned", "weighed", "weight")

    def __init__(self) -> None:
        self.recent: dict[bytes, int] = {}
        self.older: dict[bytes, int] = {}
        self.floor = 0  # changes up to this index may have been discarded
        self.turned = 0  # the index of the last rotation; `recent` has only changes after it
        self.weighed = 0  # how many keys of `recent` are counted in `weight`
        self.weight = 0  # the total length of those keys
        self.limit = _WEIGHED_AT_ONCE  # the size of `recent` at which rotate_if_full() must be called

    def last_change(self, key: bytes) -> int:
        """Return the index of the key's last change, or an upper bound if that change has been discarded."""
        last = self.recent.get(key)
        return last if last is not None else self.older.get(key, self.floor)

    def rotate_if_full(self, applied: int) -> dict[bytes, int]:
        """Add the new keys of `recent` to `weight`, and start a new generation if `recent` is full.

        Call this between two log entries. `applied` is the index of the earlier entry. Return `recent`, which
        is a new dict after a rotation.
        """
        recent = self.recent
        new_keys = islice(reversed(recent), len(recent) - self.weighed)
        self.weight += sum(map(len, new_keys))
        self.weighed = len(recent)

        if self.weighed >= GENERATION_KEYS or self.weight >= GENERATION_BYTES:
            self.floor = self.turned
            self.turned = applied
            self.older = recent
            self.recent = {}
            self.weighed = 0
            self.weight = 0

        self.limit = self.weighed + _WEIGHED_AT_ONCE
        return self.recent

    def change_all(self, index: int) -> dict[bytes, int]:
        """Mark every possible key as changed by the entry at `index`. Return the new `recent`."""
        self.floor = index
        self.turned = index
        self.older = {}
        self.recent = {}
        self.weighed = 0
        self.weight = 0
        self.limit = _WEIGHED_AT_ONCE
        return self.recent
