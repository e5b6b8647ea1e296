"""A user's state at one log index: how a job writes and hashes it, and how a node loads it.

A *digest* is a hash of the replicated state, which the members compare.

The concatenated data of a snapshot's chunks (raft/storage/snapshot_format.py) has this layout:

    0  length  u32, little endian   the length of the header
    4  header  msgpack              MachineHeader
       state   a tree or a table    the result of StateMachine.snapshot: see raft/values/plain_state.py

A snapshot with a tree has format version 1, so that release 0.13.0 can load it. A snapshot with a table has
version 2. Once the cluster has had an upgrade (upgrades.py), every snapshot has version 3.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from hashlib import sha256
from typing import Any

import msgspec

from ..application.replicated import ReplicatedMachine
from ..application.sessions import SavedSessions
from ..peers.messages import FIRST_SCHEMA, Schema
from ..storage.errors import NoSnapshotError, SnapshotFormatError
from ..storage.snapshot_format import MAX_CHUNK
from ..values import gradual, plain, plain_state
from ..values.codec import Codec
from ..values.pace import TooLongError
from ..values.state_hash import hash_state

TREE_VERSION = 1
TABLE_VERSION = 2
VERSION = 3
SMALL_BYTES = 32 << 10  # the worker itself hashes a state whose encoding has up to this size
_LENGTH_BYTES = 4
# Other programs may keep all cores busy. A child with this priority gets a tenth of a core.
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
    """A machine at one log index. get_state() returns the user's encoded state, and may take long.

    The methods call none of the user's methods, so a job may use them. They raise NoSnapshotError if the
    state cannot be encoded."""

    def __init__(
        self,
        header: MachineHeader,
        get_state: Callable[[], bytes],
        *,
        is_copy: bool,
        is_small: bool = False,
    ) -> None:
        super().__init__()
        self.applied_index = header.applied_index
        self.applied_term = header.applied_term
        self.snapshot_nice = GUEST_NICE
        self.is_copy = is_copy
        self._has_upgraded = header.schema != FIRST_SCHEMA
        self._header = msgspec.to_builtins(header, builtin_types=(bytes,))  # a copy, also of the sessions
        self._get_state = cache(get_state)
        self._is_small = is_small

    def dump(self) -> Iterator[bytes]:
        state = self._get_state()
        version = VERSION
        if not self._has_upgraded:
            version = TABLE_VERSION if state.startswith(plain_state.TABLE) else TREE_VERSION

        header = plain.encode_large(self._header | {"version": version}, False)
        for part in (len(header).to_bytes(_LENGTH_BYTES, "little"), header, state):
            for start in range(0, len(part), MAX_CHUNK):
                yield part[start : start + MAX_CHUNK]

    def digest(self) -> str:
        """Hash only the user's state.

        The sessions are left out. They store the commands' results, which may harmlessly differ between
        nodes, for example in the text of an exception."""
        return digest_of(self._get_state())

    def bytes_hash(self) -> str:
        return sha256(self._get_state()).hexdigest()

    def is_small(self) -> bool:
        return self._is_small


def encode_state(codec: Codec, state: object, *, is_quick: bool = False) -> bytes:
    """Encode a result of snapshot(), or raise NoSnapshotError. With `is_quick`, see raft/values/pace.py."""
    try:
        return codec.encode_state(state, is_quick=is_quick)
    except TooLongError:
        raise
    except Exception as error:
        raise NoSnapshotError(f"{type(error).__name__}: {error}") from error


def digest_of(encoded_state: bytes) -> str:
    """Return the hash that is the same for equal states, whatever the order of their dicts."""
    parts = plain_state.decode(encoded_state)
    digest = hash_state(parts[-1], map(id, parts[:-1]))
    gradual.free(parts)
    return digest.hex()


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
