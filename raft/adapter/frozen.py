"""A user's state at one log index, encoded, so that another thread can write it or compute its digest.

A *digest* is a hash of the replicated state, which the members compare.

The concatenated data of a snapshot's chunks (raft/storage/snapshot_format.py) has this layout:

    0  length  u32, little endian   the length of the header
    4  header  msgpack              MachineHeader
       state   a tree or a table    the result of StateMachine.snapshot: see raft/adapter/plain.py

A snapshot with a tree has format version 1, so that release 0.13.0 can load it. A snapshot with a table has
version 2. Once the cluster has had an upgrade (upgrades.py), every snapshot has version 3.

This module is not compiled with mypyc. Compiled code would keep the GIL for a whole digest, and so block the
thread that runs the Raft loop.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from ..peers.messages import FIRST_SCHEMA, Schema
from ..replicated import ReplicatedMachine
from ..sessions import SavedSessions
from ..storage.errors import SnapshotFormatError
from ..storage.snapshot_format import MAX_CHUNK
from . import plain

TREE_VERSION = 1
TABLE_VERSION = 2
VERSION = 3
SMALL_BYTES = 16 << 10  # the digest of a state up to this size takes at most a few milliseconds
_LENGTH_BYTES = 4


class MachineHeader(msgspec.Struct, frozen=True, omit_defaults=True):
    """The part of the replicated state that the library keeps beside the user's state."""

    version: int
    applied_index: int
    applied_term: int
    at_ms: int  # the leader's timestamp in the last applied entry
    sessions: SavedSessions  # the stored results with which resent commands are answered: raft/sessions.py
    schema: Schema = FIRST_SCHEMA  # the schema in force
    written_by: Schema = FIRST_SCHEMA  # the schema of the code that has taken the snapshot


class _Versioned(msgspec.Struct):
    """Only the header's version, which can be read even if the other fields have another format."""

    version: int


class FrozenMachine(ReplicatedMachine):
    """A copy of the machine, with the encoded state of the user's class. Any thread may use it."""

    def __init__(self, machine: ReplicatedMachine, state: bytes, schema: Schema, written_by: Schema) -> None:
        super().__init__()
        self.applied_index = machine.applied_index
        self.applied_term = machine.applied_term
        version = VERSION
        if schema == FIRST_SCHEMA:
            version = TABLE_VERSION if state.startswith(plain.TABLE) else TREE_VERSION
        header = MachineHeader(
            version,
            machine.applied_index,
            machine.applied_term,
            machine.at_ms,
            machine.sessions.save(),
            schema,
            written_by,
        )
        self._header = msgspec.msgpack.encode(header)
        self._state = state

    def dump(self) -> Iterator[bytes]:
        for part in (len(self._header).to_bytes(_LENGTH_BYTES, "little"), self._header, self._state):
            for start in range(0, len(part), MAX_CHUNK):
                yield part[start : start + MAX_CHUNK]

    def digest(self) -> str:
        """Hash only the user's state.

        The sessions are left out. They store the commands' results, which may harmlessly differ between
        nodes, for example in the text of an exception."""
        return _hash_state(self._state).hex()

    def is_small(self) -> bool:
        return len(self._state) <= SMALL_BYTES


def load(chunks: Iterable[bytes]) -> tuple[MachineHeader, Any, bytes]:
    """Return a snapshot's header, its decoded state and its encoded state.

    Raise SnapshotFormatError if the data is invalid or has another format version."""
    data = memoryview(b"".join(chunks))
    end = _LENGTH_BYTES + int.from_bytes(data[:_LENGTH_BYTES], "little")
    encoded_header = data[_LENGTH_BYTES:end]
    try:
        version = msgspec.msgpack.decode(encoded_header, type=_Versioned).version
        if TREE_VERSION <= version <= VERSION:
            header = msgspec.msgpack.decode(encoded_header, type=MachineHeader)
            state = bytes(data[end:])
            return header, plain.decode_state(state)[-1], state
    except (msgspec.DecodeError, ValueError, TypeError, RecursionError) as error:
        raise SnapshotFormatError(f"not a snapshot of a StateMachine: {error}") from error
    raise SnapshotFormatError(
        f"has format version {version}, this release reads up to version {VERSION}: install the release "
        "that wrote it, or a newer one"
    )


def are_equal(state: bytes, other: bytes) -> bool:
    """Return whether two encoded states have the same digest."""
    return state == other or _hash_state(state) == _hash_state(other)


def _hash_state(state: bytes) -> bytes:
    """Return the hash of an encoded state. Like `==`, it does not depend on what is shared."""
    parts = plain.decode_state(state)
    part_hashes: dict[int, bytes] = {}  # by id(), so that a shared part is hashed only once
    for part in parts:
        part_hashes[id(part)] = _hash(part, part_hashes)
    return part_hashes[id(parts[-1])]


def _hash(value: Any, part_hashes: dict[int, bytes]) -> bytes:
    """Return a SHA-256 that is the same for equal values. Like `==`, it ignores the order of a dict."""
    kind = type(value)
    if kind is dict:
        # Sum the items' hashes, so that their order does not matter. Sorting the items would achieve that
        # too, but would hold the GIL for too long on a large dict.
        total = sum(int.from_bytes(_hash([key, item], part_hashes)) for key, item in value.items())
        return hashlib.sha256(b"dict%x" % total).digest()
    if kind is list:
        return hashlib.sha256(b"list" + b"".join([_comparable(item, part_hashes) for item in value])).digest()
    return hashlib.sha256(_comparable(value, part_hashes)).digest()


def _comparable(value: Any, part_hashes: dict[int, bytes]) -> bytes:
    """Return a self-delimiting encoding that is the same for equal values, such as 1, 1.0 and True."""
    kind = type(value)
    if kind is dict or kind is list:
        value_hash = part_hashes.get(id(value)) or _hash(value, part_hashes)
        return b"\xc1" + value_hash  # no msgpack value begins with this byte
    if kind is bool or (kind is float and value.is_integer()):
        value = int(value)
    elif kind is float and math.isnan(value):
        value = math.nan  # the bits of a computed NaN differ between processors
    return plain.encode_scalar(value)
