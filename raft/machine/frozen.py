"""A user's state at one log index: how a child process writes and hashes it, and how a node loads it.

A *digest* is a hash of the replicated state, which the members compare.

The concatenated data of a snapshot's chunks (raft/storage/snapshot_format.py) has this layout:

    0  length  u32, little endian   the length of the header
    4  header  msgpack              MachineHeader
       state   a tree or a table    the result of StateMachine.snapshot: see raft/values/plain_state.py

A snapshot with a tree has format version 1, so that release 0.13.0 can load it. A snapshot with a table has
version 2. Once the cluster has had an upgrade (upgrades.py), every snapshot has version 3.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterable, Iterator
from hashlib import sha256
from typing import Any

import msgspec

from ..application.replicated import ReplicatedMachine
from ..application.sessions import SavedSessions
from ..peers.messages import FIRST_SCHEMA, Schema
from ..storage.errors import NoSnapshotError, SnapshotFormatError
from ..storage.snapshot_format import MAX_CHUNK
from ..values import plain_state
from ..values.codec import Codec
from ..values.state_hash import hash_state

TREE_VERSION = 1
TABLE_VERSION = 2
VERSION = 3
SMALL_BYTES = 128 << 10  # in memory; hashing a state up to this size is about as quick as a fork
_LENGTH_BYTES = 4
# The user's program may keep all cores busy. A child with this priority gets a tenth of a core.
GUEST_NICE = 10


class MachineHeader(msgspec.Struct, frozen=True, omit_defaults=True):
    """The part of the replicated state that the library keeps beside the user's state."""

    version: int
    applied_index: int
    applied_term: int
    at_ms: int  # the leader's timestamp in the last applied entry
    sessions: SavedSessions  # the stored results for resent commands: raft/application/sessions.py
    schema: Schema = FIRST_SCHEMA  # the schema in force
    written_by: Schema = FIRST_SCHEMA  # the schema of the code that has taken the snapshot


class _Versioned(msgspec.Struct):
    """Only the header's version, which can be read even if the other fields have another format."""

    version: int


class FrozenMachine(ReplicatedMachine):
    """A machine together with the result of the user's snapshot(), which is not a copy.

    The methods call none of the user's methods, so a forked child may use them. They raise NoSnapshotError if
    the state cannot be encoded."""

    def __init__(self, machine: ReplicatedMachine, state: object, schema: Schema, codec: Codec) -> None:
        super().__init__()
        self.applied_index = machine.applied_index
        self.applied_term = machine.applied_term
        self.snapshot_nice = GUEST_NICE
        self._machine = machine
        self._state = state
        self._schema = schema
        self._codec = codec
        self._data: object = None  # the state as plain data, once _encode() has succeeded

    def dump(self) -> Iterator[bytes]:
        state = self._encode()
        version = VERSION
        if self._schema == FIRST_SCHEMA:
            version = TABLE_VERSION if state.startswith(plain_state.TABLE) else TREE_VERSION
        header = MachineHeader(
            version,
            self.applied_index,
            self.applied_term,
            self._machine.at_ms,
            self._machine.sessions.save(),
            self._schema,
            self._codec.schema,
        )

        encoded_header = msgspec.msgpack.encode(header)
        for part in (len(encoded_header).to_bytes(_LENGTH_BYTES, "little"), encoded_header, state):
            for start in range(0, len(part), MAX_CHUNK):
                yield part[start : start + MAX_CHUNK]

    def digest(self) -> str:
        """Hash only the user's state.

        The sessions are left out. They store the commands' results, which may harmlessly differ between
        nodes, for example in the text of an exception."""
        if self._data is None:
            self._encode()  # only a state that can be encoded can be hashed
        return _hash(self._data).hex()

    def bytes_hash(self) -> str:
        return sha256(self._encode()).hexdigest()

    def has_state(self, encoded: bytes) -> bool:
        """Return whether the state has the same digest as this encoded one."""
        return self._encode() == encoded or _hash(self._data) == _hash(plain_state.decode(encoded)[-1])

    def is_small(self) -> bool:
        return is_small(self._state)

    def _encode(self) -> bytes:
        try:
            data = self._codec.flatten_state(self._state)
            encoded = plain_state.encode(data, "snapshot()")
        except Exception as error:
            raise NoSnapshotError(f"{type(error).__name__}: {error}") from error
        self._data = data
        return encoded


def _hash(data: object) -> bytes:
    return hash_state(data, plain_state.find_shared(data) or ())


def is_small(state: object) -> bool:
    """Return whether the state takes at most SMALL_BYTES of memory. That is quick for any state."""
    room = SMALL_BYTES
    unvisited = [state]
    while unvisited:
        value = unvisited.pop()
        kind = type(value)
        if issubclass(kind, type):  # a record's class
            continue
        # Another class' __sizeof__ may be slow, or raise.
        room -= sys.getsizeof(value) if kind.__module__ in ("builtins", "collections") else kind.__basicsize__
        if room < 0:
            return False
        unvisited += gc.get_referents(value)
    return True


def load(chunks: Iterable[bytes]) -> tuple[MachineHeader, list[Any], bytes]:
    """Return a snapshot's header, its state as plain_state.decode() returns it, and its encoded state.

    Raise SnapshotFormatError if the data is invalid or has another format version."""
    encoded_header, state = _split(iter(chunks))
    try:
        version = msgspec.msgpack.decode(encoded_header, type=_Versioned).version
        if TREE_VERSION <= version <= VERSION:
            header = msgspec.msgpack.decode(encoded_header, type=MachineHeader)
            return header, plain_state.decode(state), state
    except (msgspec.DecodeError, ValueError, TypeError, RecursionError) as error:
        raise SnapshotFormatError(f"not a snapshot of a StateMachine: {error}") from error
    raise SnapshotFormatError(
        f"has format version {version}, this release reads up to version {VERSION}: install the release "
        "that wrote it, or a newer one"
    )


def _split(chunks: Iterator[bytes]) -> tuple[memoryview, bytes]:
    """Return the encoded header and state. Unlike a slice, join() lets other threads run while it copies."""
    start = bytearray()
    header_end = _LENGTH_BYTES
    for chunk in chunks:
        start += chunk
        header_end = _LENGTH_BYTES + int.from_bytes(start[:_LENGTH_BYTES], "little")
        if len(start) >= header_end:
            break
    return memoryview(start)[_LENGTH_BYTES:header_end], b"".join([bytes(start[header_end:]), *chunks])
