"""Sessions make a command run exactly once, even if it is in the log twice (thesis 6.3).

A *session* is a named sequence of numbered commands from one sender. The table of all sessions is a part of
the replicated state.

The commands that a node forwards to the leader enter the log inside the internal command
`~ONCE session number commands`. The first such entry executes the commands, and the table stores their
replies. A later copy only gets the stored replies. The name of a node's session begins with "~". A node never
resends a sequence number once it has used the next one, so its session stores only the replies to the latest
number. At most MAX_FORWARDED_BYTES of those replies are stored. The first execution returns all replies, but
a retry gets an error in place of each reply that did not fit.

If `Limits.overflow_bytes` is set, the replies that did not fit are kept beside the session as its *overflow*,
so a retry gets them too. The overflow does not count towards the table's size, and decides nothing about what
is executed or expires. It may therefore differ between nodes. While all overflows exceed that limit, the
oldest are dropped, except those that were used within OVERFLOW_MS: their senders may still be fetching them.

An application may offer sessions with other names to its clients, through recall() and keep(). Such a session
stores the replies for its KEPT_REPLIES highest sequence numbers, each up to MAX_STORED_REPLY_BYTES. Once it
has that many, a number below all of them is refused, because its command may have run already.

The following holds for all sessions. Times are *log time*, the leader's timestamp in each entry, so every
node makes the same decisions:

- Reusing a sequence number for another command is an error.
- A session expires after IDLE_MS without use. The least recently used session also expires when there are
  more than MAX_SESSIONS sessions, or when they take more than MAX_TABLE_BYTES. MAX_TABLE_BYTES allows about
  24,000 sessions with 64 short replies each, or 100,000 sessions with 14 each.
- An expired session leaves a tombstone, which is an 8-byte hash of its name. That name is refused from then
  on, so a late retry is never executed again. At most MAX_TOMBSTONES are kept, each for TOMBSTONE_MS.

Two risks remain. First, a retry is executed again if its session's tombstone has been removed. That happens
30 days after the session expired, or earlier if 1,000,000 other sessions have expired since. Second, when the
table has MAX_TOMBSTONES tombstones, one new name in 10^13 has the same hash as a tombstone. That name is
refused, which loses no data.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Any

import msgspec

from .batch import decode_commands
from .replies import OK, Error, RefusedError, Reply, Simple

KEPT_REPLIES = 64  # the number of replies that a client's session stores
MAX_STORED_REPLY_BYTES = 4096  # the largest reply that a client's session stores
MAX_FORWARDED_BYTES = 64 * 1024  # the most bytes of replies that a node's session stores
MAX_SESSIONS = 100_000
MAX_TABLE_BYTES = 256 * 1024 * 1024  # as counted with SESSION_COST and REPLY_COST
IDLE_MS = 60 * 60 * 1000
MAX_TOMBSTONES = 1_000_000  # at most about 100 MB
TOMBSTONE_MS = 30 * 24 * 60 * 60 * 1000
MAX_NAME_BYTES = 128
OVERFLOW_MS = 60 * 1000

# The memory overhead of Python's objects for one session and for one stored reply, in bytes.
SESSION_COST = 500
REPLY_COST = 160
FINGERPRINT_BYTES = 8  # the length of a command's fingerprint, which is a hash of the command
_HOUR_MS = 60 * 60 * 1000
_EXPIRY_BATCH = 16  # the most removals in one cleanup, so that a mass expiry does not stall the node

_EXPIRED = Error(
    "ERR session expired: the command is not carried out (again); begin a session of another name"
)
_OTHER_COMMAND = Error("ERR this sequence number of the session was used for another command")
_NOT_KEPT = Error("ERR the command was carried out before, but its answer was too large to be kept")
_TOO_OLD = Error(
    f"ERR this sequence number is below the last {KEPT_REPLIES} of the session: "
    "the command is not carried out"
)


class Limits(msgspec.Struct, frozen=True):
    """The bounds of a table. They must be equal on all nodes, so they are not configurable."""

    sessions: int = MAX_SESSIONS
    table_bytes: int = MAX_TABLE_BYTES
    idle_ms: int = IDLE_MS
    tombstones: int = MAX_TOMBSTONES
    tombstone_ms: int = TOMBSTONE_MS
    forwarded_bytes: int = MAX_FORWARDED_BYTES
    overflow_bytes: int = 0  # if not 0, each reply of a node's session must be bytes


class Session(msgspec.Struct, array_like=True, gc=False):
    """One session's latest replies."""

    last_ms: int  # the log time of the last use
    size: int  # the estimated memory use in bytes
    # By sequence number: the command's fingerprint, followed by the packed reply unless that was too large.
    answers: dict[int, bytes] = {}


class SavedSessions(msgspec.Struct, omit_defaults=True):
    """The content of a SessionTable, for a snapshot."""

    by_name: dict[bytes, Session]
    taken_bytes: int
    tombstones: list[int]
    hours: list[list[int]]  # when the tombstones were added: see SessionTable.hours
    overflows: dict[bytes, dict[int, bytes]] = {}  # release 0.14.0 ignores this field


def is_node_session(name: bytes) -> bool:
    """Return whether the name is reserved for the nodes' own sessions."""
    return name[:1] == b"~" and len(name) <= MAX_NAME_BYTES


def batch_fingerprint(encoded_commands: bytes) -> bytes:
    """Return a hash of the commands, to detect that a number is reused for different commands."""
    return hashlib.blake2b(encoded_commands, digest_size=FINGERPRINT_BYTES).digest()


class SessionTable:
    """All sessions, and the tombstones of the expired sessions."""

    __slots__ = (
        "_limits",
        "_overflow_bytes",
        "_overflows",
        "_tombstone_set",
        "by_name",
        "hours",
        "taken_bytes",
        "tombstones",
    )

    def __init__(self, limits: Limits | None = None) -> None:
        self._limits = limits or Limits()
        self.by_name: OrderedDict[bytes, Session] = OrderedDict()  # the least recently used first
        self.taken_bytes = 0  # the sum of the sessions' sizes
        self.tombstones: deque[int] = deque()  # hashes of names, the oldest first
        self._tombstone_set: set[int] = set()  # the same hashes, for lookups
        # The ages of `tombstones`, in the same order: pairs of [hour since the epoch, number of tombstones].
        self.hours: deque[list[int]] = deque()
        # By the session's name, the oldest first: each reply that is not stored, by its position.
        self._overflows: dict[bytes, dict[int, bytes]] = {}
        self._overflow_bytes = 0

    def __len__(self) -> int:
        return len(self.by_name)

    def apply_once(
        self, command: list[bytes], at_ms: int, execute: Callable[[list[list[bytes]]], list[Reply]]
    ) -> Reply:
        """Apply `~ONCE session number commands`, and return the list of their replies.

        Raises RefusedError, without executing anything, if the session cannot be used."""
        _, name, number, encoded_commands = command
        fingerprint = batch_fingerprint(encoded_commands)
        stored = self.recall(name, int(number), fingerprint, at_ms)
        if stored is not None:
            return stored[0]

        replies = execute(decode_commands(encoded_commands))
        self.keep(name, int(number), fingerprint, replies, at_ms)
        return replies

    def recall(self, name: bytes, number: int, fingerprint: bytes, at_ms: int) -> tuple[Reply] | None:
        """Return the stored reply for this sequence number, in a tuple because a reply may be None.

        Return None if the number is new. The caller must then execute the command and call keep(). Raise
        RefusedError if the command must not be executed."""
        self._remove_expired(at_ms)
        if self._overflow_bytes > self._limits.overflow_bytes:
            self._drop_idle_overflows(name, at_ms)

        session = self.by_name.get(name)
        if session is not None and at_ms - session.last_ms >= self._limits.idle_ms:
            self._expire(name, at_ms)
            session = None
        if session is None:
            if _hash(name) in self._tombstone_set:
                raise RefusedError(_EXPIRED)
            return None

        session.last_ms = at_ms
        self.by_name.move_to_end(name)
        kept = session.answers.get(number)
        if kept is None:
            if len(session.answers) >= _max_replies(name) and number < min(session.answers):
                raise RefusedError(_TOO_OLD)
            return None
        if kept[:FINGERPRINT_BYTES] != fingerprint:
            raise RefusedError(_OTHER_COMMAND)
        if len(kept) == FINGERPRINT_BYTES:  # only the fingerprint was stored, because the reply was too large
            raise RefusedError(_NOT_KEPT)

        reply = unpack(kept[FINGERPRINT_BYTES:])
        if name in self._overflows and isinstance(reply, list):
            for position, large_reply in self._overflows[name].items():
                reply[position] = large_reply
        return (reply,)

    def keep(self, name: bytes, number: int, fingerprint: bytes, reply: Reply, at_ms: int) -> None:
        """Store a reply after recall() has returned None. Other sessions may expire to make room."""
        if is_node_session(name) and isinstance(reply, list):
            packed = self._pack_forwarded(name, reply)
        else:
            packed = pack(reply)
            if len(packed) > MAX_STORED_REPLY_BYTES:
                packed = b""

        session = self.by_name.get(name)
        if session is None:
            session = Session(at_ms, SESSION_COST + len(name))
            self.by_name[name] = session
            self.taken_bytes += session.size

        replies = session.answers
        replies[number] = fingerprint + packed
        growth = REPLY_COST + len(packed)
        if len(replies) > _max_replies(name):
            evicted = replies.pop(min(replies))
            growth -= REPLY_COST + len(evicted) - FINGERPRINT_BYTES
        session.size += growth
        self.taken_bytes += growth

        limits = self._limits
        while self.taken_bytes > limits.table_bytes or len(self.by_name) > limits.sessions:
            if len(self.by_name) == 1:  # never expire the session that has just been used
                break
            self._expire(next(iter(self.by_name)), at_ms)

    def save(self) -> SavedSessions:
        """Return the content. Encode it before the table changes, because it is not a deep copy.

        It has only the newest overflows that fit into their limit, which bounds a snapshot's header."""
        overflows: list[tuple[bytes, dict[int, bytes]]] = []
        room = self._limits.overflow_bytes
        for name, overflow in reversed(self._overflows.items()):
            size = _size_of(overflow)
            if size <= room:
                room -= size
                overflows.append((name, overflow))

        return SavedSessions(
            dict(self.by_name),
            self.taken_bytes,
            list(self.tombstones),
            list(self.hours),
            dict(reversed(overflows)),
        )

    def restore(self, saved: SavedSessions) -> None:
        """Replace the content with a result of save()."""
        self.by_name = OrderedDict(saved.by_name)
        self.taken_bytes = saved.taken_bytes
        self.tombstones = deque(saved.tombstones)
        self.hours = deque(saved.hours)
        self._overflows = dict(saved.overflows)
        self.rebuild_derived()

    def rebuild_derived(self) -> None:
        """Complete a table whose public attributes have been read from a snapshot."""
        self._tombstone_set = set(self.tombstones)
        self._overflow_bytes = sum(map(_size_of, self._overflows.values()))

    def _pack_forwarded(self, name: bytes, replies: list[Any]) -> bytes:
        """Return what a node's session stores of these replies, and replace its overflow."""
        limit = self._limits.forwarded_bytes
        has_overflows = self._limits.overflow_bytes > 0
        if name in self._overflows:
            self._drop_overflow(name)
        if not has_overflows or sum(map(len, replies)) <= limit:  # pack() could copy gigabytes
            packed = pack(replies)
            if len(packed) <= limit:
                return packed

        fitting, overflow = _pack_within_limit(replies, limit)
        if has_overflows:
            self._overflows[name] = overflow
            self._overflow_bytes += _size_of(overflow)
        return _encode(fitting)

    def _drop_idle_overflows(self, used_name: bytes, at_ms: int) -> None:
        for name in list(self._overflows):
            is_idle = name != used_name and at_ms - self.by_name[name].last_ms >= OVERFLOW_MS
            if is_idle and self._overflow_bytes > self._limits.overflow_bytes:
                self._drop_overflow(name)

    def _drop_overflow(self, name: bytes) -> None:
        self._overflow_bytes -= _size_of(self._overflows.pop(name, {}))

    def _remove_expired(self, at_ms: int) -> None:
        """Remove a limited number of expired sessions and tombstones."""
        for _ in range(_EXPIRY_BATCH):
            oldest = next(iter(self.by_name.items()), None)
            if oldest is None:
                break
            name, session = oldest
            if at_ms - session.last_ms < self._limits.idle_ms:
                break
            self._expire(name, at_ms)

        for _ in range(_EXPIRY_BATCH):
            if not self.hours:
                break
            oldest_hour_ends_ms = (self.hours[0][0] + 1) * _HOUR_MS
            if at_ms - oldest_hour_ends_ms < self._limits.tombstone_ms:
                break
            self._forget_oldest_tombstone()

    def _expire(self, name: bytes, at_ms: int) -> None:
        """Replace a session with a tombstone."""
        self.taken_bytes -= self.by_name.pop(name).size
        self._drop_overflow(name)
        tombstone = _hash(name)
        if tombstone not in self._tombstone_set:
            self._add_tombstones(at_ms // _HOUR_MS, [tombstone])
            if len(self.tombstones) > self._limits.tombstones:
                self._forget_oldest_tombstone()

    def _add_tombstones(self, hour: int, tombstones: list[int]) -> None:
        self.tombstones.extend(tombstones)
        self._tombstone_set.update(tombstones)
        if not self.hours or self.hours[-1][0] != hour:
            self.hours.append([hour, 0])
        self.hours[-1][1] += len(tombstones)

    def _forget_oldest_tombstone(self) -> None:
        self._tombstone_set.discard(self.tombstones.popleft())
        self.hours[0][1] -= 1
        if not self.hours[0][1]:
            self.hours.popleft()


def _max_replies(name: bytes) -> int:
    return 1 if is_node_session(name) else KEPT_REPLIES


def _size_of(overflow: dict[int, bytes]) -> int:
    return sum(map(len, overflow.values()))


def _hash(name: bytes) -> int:
    return int.from_bytes(hashlib.blake2b(name, digest_size=8).digest(), "little")


# --- replies as the table stores them ---

# msgpack's extension types. _LOST stands for a reply that was too large to keep.
_ERROR = 1
_SIMPLE = 2
_LOST = 3
_LOST_BYTES = 3  # the encoded size of a _LOST value


def pack(reply: Reply) -> bytes:
    """Return a reply in msgpack, in a form that distinguishes errors and statuses from strings."""
    return _PACKED_OK if reply is OK else _encode(_to_msgpack_value(reply))


def unpack(data: bytes) -> Reply:
    """Return the reply that pack() has encoded."""
    reply: Reply = OK if data == _PACKED_OK else _decode(data)
    return reply


def _pack_within_limit(replies: list[Reply], max_bytes: int) -> tuple[list[Any], dict[int, Any]]:
    """Return the packed replies, with a marker for each that does not fit, and those replies by position."""
    # Reserve a _LOST value for every reply. The 2 extra values cover the array's header of at most 5 bytes.
    room = max_bytes - _LOST_BYTES * (len(replies) + 2)
    fitting: list[Any] = []
    others: dict[int, Any] = {}
    for position, reply in enumerate(replies):
        # Bytes that are too long already are not copied.
        packed = reply if isinstance(reply, bytes) and len(reply) > room else pack(reply)
        if len(packed) <= room:
            room -= len(packed)
            fitting.append(msgspec.Raw(packed))
        else:
            fitting.append(msgspec.msgpack.Ext(_LOST, b""))
            others[position] = reply
    return fitting, others


def _to_msgpack_value(reply: Reply) -> Any:
    if reply is OK:
        return _RAW_OK
    if type(reply) in _NATIVE_TYPES:
        return reply
    if isinstance(reply, (Error, Simple)):
        text = reply.encode("utf-8", "backslashreplace")
        return msgspec.msgpack.Ext(_ERROR if isinstance(reply, Error) else _SIMPLE, text)
    if isinstance(reply, list):
        if _NATIVE_TYPES.issuperset(map(type, reply)):
            return reply
        return [_to_msgpack_value(item) for item in reply]
    if isinstance(reply, dict):
        return {field: _to_msgpack_value(value) for field, value in reply.items()}
    return reply


def _from_extension(code: int, data: memoryview) -> Any:
    if code == _LOST:
        return _NOT_KEPT
    reply_type = Error if code == _ERROR else Simple
    return reply_type(bytes(data).decode())


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(ext_hook=_from_extension).decode
_NATIVE_TYPES = frozenset((bytes, int, str, type(None)))
_PACKED_OK = _encode(msgspec.msgpack.Ext(_SIMPLE, OK.encode()))
_RAW_OK = msgspec.Raw(_PACKED_OK)
