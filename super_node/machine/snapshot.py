"""Writes and loads the replicated state for snapshots (paper section 7), and computes the state's digest.

The *machine* is the replicated state machine. The *digest* is a hash of its state, which the members compare.
The *ledger* is the part of the state with the scored services, their points and their pay.

A snapshot is a sequence of frames, which is split into chunks at arbitrary positions. A frame consists of the
content's length (u32, little endian) and the content, which is a msgpack array:

    [MAGIC, format, cluster, total rows]      the first frame
    [path, value]                             for each item of REPLICATED, in that order; a large dict or list
                                              takes several frames, so that it is never encoded as a whole
    ["digest", SHA-256]                       the last frame, with the hash of all earlier frames' contents

The digest is the hash in the last frame. Equal states give the same frames, and therefore the same digest.
load() verifies the hash, so it rejects a modified or incomplete snapshot. A loaded machine behaves exactly
like the machine that was dumped, including the pages that SCAN returns.

The format depends on the rules version, the version of the machine's behavior that all members apply
(runtime/rules.py). The format's number is the rules version plus 2. The format does not depend on a node's
release. So members with different releases write the same bytes, have the same digest, and can load each
other's snapshots.

Only the thread that applies log entries may call this module, or a forked child with its copy of the state.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable, Iterable, Iterator, MutableMapping
from functools import cache
from itertools import islice
from operator import attrgetter
from types import SimpleNamespace
from typing import Any, Protocol, get_origin

import msgspec

from super_node.ledger import replicated, versioned
from super_node.ledger.invariants import check_ledger
from super_node.ledger.lineage import Lineage
from super_node.ledger.replicated import rebuild_derived
from super_node.ledger.state import InvariantError, Ledger
from super_node.machine.strings import KeyValue
from super_node.machine.users import UserTable
from super_node.raft.application.sessions import Session, SessionTable
from super_node.raft.storage.errors import SnapshotFormatError
from super_node.raft.version import OtherReleaseError
from super_node.runtime.rules import FIRST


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
# ledger's values. A type such as `Annotated[int, Rules.LOGINS]` names the rules version that added the value,
# and snapshots under older versions omit that value. A *table* (a dict or a list) needs no annotation: it
# stays empty under the older versions, and an empty table is always omitted. ledger/versioned.py explains how
# the fields of structs are versioned.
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
_FORMAT_OFFSET = 2  # the format's number minus the rules version
CHUNK = 256 << 10
_DIGEST = "digest"
_FRAME_BYTES = 64 << 10  # a table continues in a new frame once a frame has reached this size

Progress = Callable[[int, int], None]  # is called with the number of rows done and the total number of rows

_LENGTH = struct.Struct("<I")
_encode = msgspec.msgpack.Encoder().encode
_encode_into = msgspec.msgpack.Encoder().encode_into
_any_head = msgspec.msgpack.Decoder(list[Any])
_head = msgspec.msgpack.Decoder(tuple[str, int, str, int])
_frame = msgspec.msgpack.Decoder(tuple[str, msgspec.Raw])
# A few paths in the snapshot differ from the attribute that holds the value. This maps them to the attribute.
_attributes = {f"ledger.{path}": f"ledger.{name}" for path, name in replicated.ATTRIBUTE_OF_PATH.items()}
GETTERS = {path: attrgetter(_attributes.get(path, path)) for path in REPLICATED}
_tables = {path for path, kind in REPLICATED.items() if get_origin(kind) in (dict, list)}
# For each path, the rules version that added the value.
_first_version = {path: versioned.split(kind)[1] for path, kind in REPLICATED.items()}
# Hashers are copied from this one, because OpenSSL takes locks to create a hasher. If another thread holds
# such a lock during a fork, the child would wait for that lock forever.
_sha256 = hashlib.sha256()


class SnapshotVersionError(SnapshotFormatError, OtherReleaseError):
    """The snapshot has a format that this release does not support."""

    def __init__(self, version: int, newest_rules: int) -> None:
        first = FIRST + _FORMAT_OFFSET
        last = newest_rules + _FORMAT_OFFSET
        super().__init__(
            f"the state has format version {version}, this release reads {first} to {last}: install the "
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
    """Return the oldest rules version whose snapshot format can hold all of the ledger's current values.

    The result is never below the active version, `machine.rules`."""
    needed = [machine.rules]
    empty_state = SimpleNamespace(ledger=Ledger())
    for name in replicated.REPLICATED:
        path = f"ledger.{name}"
        value = GETTERS[path](machine)
        if _first_version[path] > machine.rules and value != GETTERS[path](empty_state):
            needed.append(_first_version[path])
        if _needs_downgrade(path, machine.rules):
            needed += {versioned.rules_needed(row) for row in _rows(path, value)}
    return max(needed)


def _rows(path: str, value: Any) -> Iterable[Any]:
    """Return the rows of a table, or any other value as a single row."""
    if path not in _tables:
        return [value]
    return value.values() if isinstance(value, MutableMapping) else list(value)


def dump(machine: State, on_progress: Progress | None = None) -> Iterator[bytes]:
    """Yield the machine's state in chunks of 1 to CHUNK bytes. The machine must not change meanwhile."""
    buffer = bytearray()
    for content in _with_digest(machine, on_progress):
        buffer += _LENGTH.pack(len(content))
        buffer += content
        while len(buffer) >= CHUNK:
            yield bytes(buffer[:CHUNK])
            del buffer[:CHUNK]
    if buffer:
        yield bytes(buffer)


def _with_digest(machine: State, on_progress: Progress | None) -> Iterator[bytes]:
    """Yield the content of every frame, including the final frame with the digest."""
    hasher = _sha256.copy()
    done = 0
    total = row_count(machine)
    for rows, content in _contents(machine):
        hasher.update(content)
        yield content
        done += rows
        if rows and on_progress is not None:
            on_progress(done, total)
    yield _encode((_DIGEST, hasher.digest()))


def _contents(machine: State) -> Iterator[tuple[int, bytes]]:
    """Yield the number of rows and the content of each frame, except for the final frame with the digest."""
    yield 0, _encode((MAGIC, machine.rules + _FORMAT_OFFSET, machine.cluster_name, row_count(machine)))
    for path, get in GETTERS.items():
        value = get(machine)
        if path in _tables:
            if value:
                yield from _table_frames(path, value, machine.rules)
        elif machine.rules >= _first_version[path]:
            if _needs_downgrade(path, machine.rules):
                value = versioned.downgrade(value, machine.rules)
            yield 0, _encode((path, value))


@cache
def _needs_downgrade(path: str, rules: int) -> bool:
    """Return whether the structs at this path have fields that were added after this rules version.

    Writing a snapshot then drops those fields (downgrade), and loading gives them defaults (upgrade)."""
    return bool(versioned.type_at(REPLICATED[path], rules) != REPLICATED[path])


def _table_frames(path: str, table: Any, rules: int) -> Iterator[tuple[int, bytes]]:
    """Yield the number of rows and the content of each frame of a dict, list or deque.

    A frame ends with the row that makes it reach _FRAME_BYTES."""
    is_map = isinstance(table, MutableMapping)
    # In msgpack, 0x92 begins an array of two items. 0xdf begins a map and 0xdd an array, with a 32-bit count.
    head = b"\x92" + _encode(path) + (b"\xdf" if is_map else b"\xdd")
    rows = bytearray()
    count = 0
    source = table.items() if is_map else table
    if _needs_downgrade(path, rules):
        source = (versioned.downgrade(row, rules) for row in source)

    for row in source:  # the offset -1 makes _encode_into append to `rows`
        if is_map:
            _encode_into(row[0], rows, -1)
            _encode_into(row[1], rows, -1)
        else:
            _encode_into(row, rows, -1)
        count += 1
        if len(rows) >= _FRAME_BYTES:
            yield count, head + count.to_bytes(4, "big") + rows
            rows = bytearray()
            count = 0
    if count:
        yield count, head + count.to_bytes(4, "big") + rows


# --- Reading ---


def load[M: State](machine: M, chunks: Iterable[bytes], on_progress: Progress | None = None) -> M:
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


def lineage_in(chunks: Iterable[bytes]) -> Lineage:
    """Return the lineage in the output of dump(), without loading the state. Raise SnapshotFormatError."""
    try:
        for content in islice(_frames(chunks), 1, None):
            path, value = _frame.decode(content)
            if path == "ledger.lineage":
                return msgspec.msgpack.decode(value, type=Lineage)
    except msgspec.MsgspecError as error:
        raise SnapshotFormatError(f"not a snapshot of the machine: {error}") from error
    return Lineage()


def _read(machine: State, frames: Iterator[bytes], on_progress: Progress | None) -> None:
    """Load all frames into the machine. The last frame must have the correct digest."""
    hasher = _sha256.copy()
    head = next(frames, b"")
    total = _load_head(machine, head)
    hasher.update(head)

    done = 0
    for content in frames:
        path, value = _frame.decode(content)
        if path == _DIGEST:
            # The digest must match, and no frame may follow it.
            if content != _encode((_DIGEST, hasher.digest())) or any(True for _ in frames):
                raise SnapshotFormatError("the snapshot of the machine is not what was written: wrong digest")
            return
        hasher.update(content)
        done += _load_value(machine, path, value)
        if on_progress is not None:
            on_progress(done, total)
    raise SnapshotFormatError("the snapshot of the machine is cut short")


def _load_head(machine: State, head: bytes) -> int:
    """Set the machine's rules version from the first frame, and return the number of rows that follow.

    Raise SnapshotFormatError if the snapshot has an unsupported format or belongs to another cluster."""
    # The frame is first decoded without a type, because an unsupported format may have other fields.
    magic, version = [*_any_head.decode(head), None, None][:2]
    if magic != MAGIC or not isinstance(version, int):
        raise SnapshotFormatError("not a snapshot of the machine")

    machine.rules = version - _FORMAT_OFFSET
    if not FIRST <= machine.rules <= machine.newest_rules:
        raise SnapshotVersionError(version, machine.newest_rules)

    _, _, cluster_name, rows = _head.decode(head)
    if cluster_name != machine.cluster_name:
        raise SnapshotFormatError(
            f"the snapshot is of cluster {cluster_name!r}, this node of {machine.cluster_name!r}"
        )
    return rows


def _load_value(machine: State, path: str, value: msgspec.Raw) -> int:
    """Load one value, or one frame of a table, into the machine. Return the number of rows loaded."""
    if path not in REPLICATED:
        raise SnapshotFormatError(f"the snapshot has the unknown part {path!r}")

    decoded: Any = _decoder(path, machine.rules).decode(value)
    if _needs_downgrade(path, machine.rules):
        decoded = versioned.upgrade(decoded)

    if path not in _tables:
        parent_path, _, name = path.rpartition(".")
        setattr(attrgetter(parent_path)(machine) if parent_path else machine, name, decoded)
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
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        position = 0
        while len(buffer) - position >= _LENGTH.size:
            begin = position + _LENGTH.size
            end = begin + _LENGTH.unpack_from(buffer, position)[0]
            if end > len(buffer):
                break
            with memoryview(buffer) as view:
                content = bytes(view[begin:end])
            yield content
            position = end
        del buffer[:position]

    if buffer:
        raise SnapshotFormatError("the snapshot of the machine is cut short")
