"""Serializes the complete replicated state for a snapshot (paper section 7), loads it, and computes its digest.

The stream is a sequence of frames, which is split into chunks at arbitrary positions. A frame consists of the
content's length (u32, little endian) and the content, which is a msgpack array:

    [MAGIC, format, cluster, total rows]      the first frame
    [path, value]                             for each item of REPLICATED, in that order; a large dict or list
                                              takes several frames, so that it is never in memory twice
    ["digest", SHA-256]                       the last frame, with the hash of all earlier frames' contents

So equal states have equal digests, and a modified or incomplete snapshot is rejected. A loaded machine
behaves exactly like the machine that was dumped, including the pages that SCAN returns.

The active rules version (runtime/rules.py) determines the format. Rules version 1 uses format 3, version 2
uses format 4, and so on. So nodes of two releases write the same bytes, have the same digest, and can load
each other's snapshots.

Only the thread that applies log entries may call this module, or a forked child with its copy of the state.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable, Iterable, Iterator, MutableMapping
from functools import cache
from operator import attrgetter
from types import SimpleNamespace
from typing import Any, Protocol, TypeVar, get_origin

import msgspec

from super_node.ledger import replicated, versioned
from super_node.ledger.invariants import check_ledger
from super_node.ledger.replicated import rebuild_derived
from super_node.ledger.state import InvariantError, Ledger
from super_node.machine.strings import KeyValue
from super_node.machine.users import UserTable
from super_node.raft.sessions import Session, SessionTable
from super_node.raft.storage.errors import SnapshotFormatError
from super_node.runtime.rules import FIRST, OtherReleaseError


class State(Protocol):
    """The attributes of a Machine that a snapshot needs."""

    cluster_name: str
    applied_index: int
    applied_term: int
    rules: int
    newest_rules: int
    kv: KeyValue
    sessions: SessionTable
    ledger: Ledger
    users: UserTable


# The type of every replicated value, by its attribute path from the machine. ledger/replicated.py lists the
# ledger's values. A value that is annotated with a rules version is omitted under older versions. A table (a
# dict or a list) needs no annotation, because an empty table is always omitted. ledger/versioned.py explains
# how the fields of structs are versioned.
REPLICATED: dict[str, Any] = {
    "applied_index": int,
    "applied_term": int,
    "kv.at_ms": int,
    "kv.values": dict[bytes, bytes],
    "kv.buckets": int,
    "kv.expiry.at_ms": dict[bytes, int],
    "kv.versions.recent": dict[bytes, int],
    "kv.versions.older": dict[bytes, int],
    "kv.versions.floor": int,
    "kv.versions.turned": int,
    "kv.versions.weighed": int,
    "kv.versions.weight": int,
    "kv.versions.limit": int,
    "sessions.by_name": dict[bytes, Session],
    "sessions.taken_bytes": int,
    "sessions.tombstones": list[int],
    "sessions.hours": list[list[int]],
    **{f"ledger.{path}": kind for path, kind in replicated.REPLICATED.items()},
    "users.lines": dict[str, str],
}

MAGIC = "super-node-machine"
_BEFORE_FIRST = 2  # the format is so much more than the version of the rules
CHUNK = 256 << 10
_DIGEST = "digest"
_PIECE = 64 << 10

Progress = Callable[[int, int], None]  # is called with the number of rows done and the total number of rows
M = TypeVar("M", bound=State)

_LENGTH = struct.Struct("<I")
_encode, _encode_into = msgspec.msgpack.Encoder().encode, msgspec.msgpack.Encoder().encode_into
_any_head = msgspec.msgpack.Decoder(list[Any])
_head = msgspec.msgpack.Decoder(tuple[str, int, str, int])
_frame = msgspec.msgpack.Decoder(tuple[str, msgspec.Raw])
_attributes = {f"ledger.{path}": f"ledger.{name}" for path, name in replicated.ATTRIBUTE_OF_PATH.items()}
GETTERS = {path: attrgetter(_attributes.get(path, path)) for path in REPLICATED}
_tables = {path for path, kind in REPLICATED.items() if get_origin(kind) in (dict, list)}
_since = {path: versioned.split(kind)[1] for path, kind in REPLICATED.items()}
# Hashers are copied from this one. To create a hasher, OpenSSL takes locks, which a forked child must not do.
_sha256 = hashlib.sha256()


class SnapshotVersionError(SnapshotFormatError, OtherReleaseError):
    """The snapshot has a format that this release does not support."""

    def __init__(self, found: int, newest_rules: int) -> None:
        first, last = FIRST + _BEFORE_FIRST, newest_rules + _BEFORE_FIRST
        super().__init__(
            f"the state has format version {found}, this release reads {first} to {last}: install the "
            "release that wrote it, or a newer one"
        )


# --- Writing ---


def digest(machine: State) -> str:
    """Return the SHA-256 of all replicated state, in hex.

    The digest is equal on all nodes that have applied the same entries. Raise InvariantError if the ledger is
    inconsistent."""
    check_ledger(machine.ledger)

    hasher = _sha256.copy()
    for _, content in _contents(machine):
        hasher.update(content)
    return hasher.hexdigest()


def row_count(machine: State) -> int:
    """Return the total number of rows in all tables, which dump() reports to `on_progress`."""
    return sum(len(GETTERS[path](machine)) for path in _tables)


def rules_needed(machine: State) -> int:
    """Return the oldest rules version whose format can hold the ledger, but at least the active version."""
    needed = [machine.rules]
    unused = SimpleNamespace(ledger=Ledger())
    for name in replicated.REPLICATED:
        path = f"ledger.{name}"
        value = GETTERS[path](machine)
        if _since[path] > machine.rules and value != GETTERS[path](unused):
            needed.append(_since[path])
        if _is_older(path, machine.rules):
            needed += {versioned.rules_needed(row) for row in _rows(path, value)}
    return max(needed)


def _rows(path: str, value: Any) -> Iterable[Any]:
    """Return the rows of a table, or any other value as a single row."""
    if path not in _tables:
        return [value]
    return value.values() if isinstance(value, MutableMapping) else list(value)


def dump(machine: State, on_progress: Progress | None = None) -> Iterator[bytes]:
    """Yield the machine's state in chunks of at most CHUNK bytes. The machine must not change meanwhile."""
    waiting = bytearray()
    for content in _with_digest(machine, on_progress):
        waiting += _LENGTH.pack(len(content))
        waiting += content
        while len(waiting) >= CHUNK:
            yield bytes(waiting[:CHUNK])
            del waiting[:CHUNK]
    yield bytes(waiting)  # the last frame is not empty, and less than a chunk stays behind it


def _with_digest(machine: State, on_progress: Progress | None) -> Iterator[bytes]:
    """Yield the content of every frame, including the final frame with the digest."""
    hasher = _sha256.copy()
    done, total = 0, row_count(machine)
    for rows, content in _contents(machine):
        hasher.update(content)
        yield content
        done += rows
        if rows and on_progress is not None:
            on_progress(done, total)
    yield _encode((_DIGEST, hasher.digest()))


def _contents(machine: State) -> Iterator[tuple[int, bytes]]:
    """Yield the number of rows and the content of each frame, except for the final frame with the digest."""
    yield 0, _encode((MAGIC, machine.rules + _BEFORE_FIRST, machine.cluster_name, row_count(machine)))
    for path, get in GETTERS.items():
        value = get(machine)
        if path in _tables:
            if value:
                yield from _pieces(path, value, machine.rules)
        elif machine.rules >= _since[path]:
            older = _is_older(path, machine.rules)
            yield 0, _encode((path, versioned.downgrade(value, machine.rules) if older else value))


@cache
def _is_older(path: str, rules: int) -> bool:
    """Return whether the structs at this path have fields that this rules version lacks."""
    return bool(versioned.type_at(REPLICATED[path], rules) != REPLICATED[path])


def _pieces(path: str, table: Any, rules: int) -> Iterator[tuple[int, bytes]]:
    """Yield the number of rows and the content of each frame of a dict, list or deque.

    A frame ends with the row that makes it reach _FRAME_BYTES."""
    keyed = isinstance(table, MutableMapping)
    head = b"\x92" + _encode(path) + (b"\xdf" if keyed else b"\xdd")  # msgpack: two items; a map, or an array
    rows, count = bytearray(), 0
    source = table.items() if keyed else table
    if _is_older(path, rules):
        source = (versioned.downgrade(row, rules) for row in source)

    for row in source:
        if keyed:
            _encode_into(row[0], rows, -1)
            _encode_into(row[1], rows, -1)
        else:
            _encode_into(row, rows, -1)
        count += 1
        if len(rows) >= _PIECE:
            yield count, head + count.to_bytes(4, "big") + rows
            rows, count = bytearray(), 0
    if count:
        yield count, head + count.to_bytes(4, "big") + rows


# --- Reading ---


def load(machine: M, chunks: Iterable[bytes], on_progress: Progress | None = None) -> M:
    """Fill a new machine with the output of dump(), and return the machine. The chunks may have any size.

    Raise SnapshotFormatError for invalid data. Exceptions from iterating over `chunks` propagate. After any
    exception, the machine must be discarded.
    """
    try:
        _read(machine, _frames(chunks), on_progress)
        machine.kv.expiry.rebuild_derived()
        machine.sessions.rebuild_derived()
        rebuild_derived(machine.ledger)
    except (msgspec.MsgspecError, ValueError, RecursionError, InvariantError) as error:
        if isinstance(error, SnapshotFormatError):
            raise
        raise SnapshotFormatError(f"not a snapshot of the machine: {error}") from error
    return machine


def _read(machine: State, frames: Iterator[bytes], on_progress: Progress | None) -> None:
    """Load all frames into the machine. The last frame must have the correct digest."""
    hasher = _sha256.copy()
    head = next(frames, b"")
    total = _rows_in_all(machine, head)
    hasher.update(head)

    done = 0
    for content in frames:
        path, value = _frame.decode(content)
        if path == _DIGEST:
            if content != _encode((_DIGEST, hasher.digest())) or any(True for _ in frames):
                raise SnapshotFormatError("the snapshot of the machine is not what was written: wrong digest")
            return
        hasher.update(content)
        done += _put(machine, path, value)
        if on_progress is not None:
            on_progress(done, total)
    raise SnapshotFormatError("the snapshot of the machine is cut short")


def _rows_in_all(machine: State, head: bytes) -> int:
    """Set the machine's rules version from the first frame, and return the number of rows that follow.

    Raise SnapshotFormatError if the snapshot has an unsupported format or belongs to another cluster."""
    # The frame is first decoded without a type, because an unsupported format may have other fields.
    magic, version = [*_any_head.decode(head), None, None][:2]
    if magic != MAGIC or not isinstance(version, int):
        raise SnapshotFormatError("not a snapshot of the machine")

    machine.rules = version - _BEFORE_FIRST
    if not FIRST <= machine.rules <= machine.newest_rules:
        raise SnapshotVersionError(version, machine.newest_rules)

    _, _, its_cluster, rows = _head.decode(head)
    if its_cluster != machine.cluster_name:
        raise SnapshotFormatError(
            f"the snapshot is of cluster {its_cluster!r}, this node of {machine.cluster_name!r}"
        )
    return rows


def _put(machine: State, path: str, value: msgspec.Raw) -> int:
    """Load one value, or one frame of a table, into the machine. Return the number of rows loaded."""
    if path not in REPLICATED:
        raise SnapshotFormatError(f"the snapshot has the unknown part {path!r}")

    decoded: Any = _decoder(path, machine.rules).decode(value)
    if _is_older(path, machine.rules):
        decoded = versioned.upgrade(decoded)

    if path not in _tables:
        owner, _, name = path.rpartition(".")
        setattr(attrgetter(owner)(machine) if owner else machine, name, decoded)
        return 0

    table = GETTERS[path](machine)
    if isinstance(table, MutableMapping):
        table.update(decoded)
    else:
        table.extend(decoded)
    return len(decoded)


@cache
def _decoder(path: str, rules: int) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(versioned.type_at(REPLICATED[path], rules))


def _frames(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the content of each frame in the stream."""
    waiting = bytearray()
    for chunk in chunks:
        waiting += chunk
        at = 0
        while len(waiting) - at >= _LENGTH.size:
            begin = at + _LENGTH.size
            end = begin + _LENGTH.unpack_from(waiting, at)[0]
            if end > len(waiting):
                break
            with memoryview(waiting) as view:
                content = bytes(view[begin:end])
            yield content
            at = end
        del waiting[:at]

    if waiting:
        raise SnapshotFormatError("the snapshot of the machine is cut short")
