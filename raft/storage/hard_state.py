"""currentTerm and votedFor on disk (paper figure 2). A node that forgot them could vote twice in a term.

The file `hard-state` has 40 bytes, and is replaced atomically. All numbers are little-endian.

     0  magic      8 bytes  "SNHARDST"
     8  version    u32      1
    12  crc        u32      CRC32C of the other 36 bytes
    16  term       u64
    24  voted      u8       1 if the node has voted in this term, otherwise 0
    25  zeros      7 bytes
    32  voted_for  u64      the candidate's node id, or 0 if `voted` is 0
"""

from __future__ import annotations

import struct
from pathlib import Path

import google_crc32c

from ..core.effects import HardState
from ..core.invariants import require
from .disk import Disk, replace_file, reserve_file, sync_and_read_file
from .errors import CorruptFileError, FormatVersionError, StorageError

__all__ = ["HardState", "HardStateFile", "decode_hard_state", "encode_hard_state"]

NAME = "hard-state"
VERSION = 1
MAGIC = b"SNHARDST"
_LAYOUT = struct.Struct("<8sIIQB7sQ")


def encode_hard_state(state: HardState) -> bytes:
    """Return the file's content for this term and vote."""
    vote = state.voted_for
    voted = 0 if vote is None else 1
    fields = (state.term, voted, bytes(7), vote or 0)

    without_crc = _LAYOUT.pack(MAGIC, VERSION, 0, *fields)
    return _LAYOUT.pack(MAGIC, VERSION, google_crc32c.value(without_crc[:12] + without_crc[16:]), *fields)


def decode_hard_state(content: bytes, file: Path) -> HardState:
    """Decode the file's content. `file` is the path for error messages.

    Raise CorruptFileError if the content is damaged, or FormatVersionError if it has another version."""
    if len(content) != _LAYOUT.size:
        end = min(len(content), _LAYOUT.size)
        raise CorruptFileError(file, end, f"{len(content)} bytes instead of {_LAYOUT.size}")

    magic, version, crc, term, voted, zeros, vote = _LAYOUT.unpack(content)
    if magic != MAGIC or google_crc32c.value(content[:12] + content[16:]) != crc:
        raise CorruptFileError(file, 0, "wrong magic or checksum")
    if version != VERSION:
        raise FormatVersionError(file, version, VERSION)
    if voted > 1 or zeros != bytes(7) or (not voted and vote):
        raise CorruptFileError(file, 24, "impossible content")

    return HardState(term, vote if voted else None)


class HardStateFile:
    """The file `hard-state` and its current value. The thread that runs the Raft loop owns this object.

    The space for the next write is reserved in advance, so that a node can vote while its disk is full."""

    def __init__(self, directory: Path, disk: Disk | None = None) -> None:
        self.path = directory / NAME
        self._disk = disk or Disk()
        self._failure: StorageError | None = None
        self._reserved = False  # whether the temporary file for the next save() is allocated
        self.state = HardState(0, None)

    def load(self) -> HardState:
        """Return the stored state, or HardState(0, None) if the file is missing.

        Also reserve the space for the next save(). Raise StorageError if the file is damaged or unreadable.
        """
        content = sync_and_read_file(self._disk, self.path, 4096)
        self.state = HardState(0, None) if content is None else decode_hard_state(content, self.path)
        self._reserved = reserve_file(self._disk, self.path, _LAYOUT.size)
        return self.state

    def save(self, state: HardState) -> None:
        """Replace the file durably. Call load() first.

        Raise InvariantViolation for a lower term, or for a different vote in the same term. Raise
        DiskFullError if the disk is full, in which case the old state stays. Raise StorageError on any other
        failure, and then in every later call too.
        """
        if self._failure is not None:
            raise StorageError(str(self._failure)) from self._failure

        old = self.state
        require(state.term >= old.term, f"{self.path}: term {state.term} after term {old.term}")
        vote_is_valid = state.term > old.term or old.voted_for is None or state.voted_for == old.voted_for
        require(
            vote_is_valid, f"{self.path}: vote {state.voted_for} after {old.voted_for} in term {old.term}"
        )

        reserved = self._reserved
        self._reserved = False
        try:
            replace_file(self._disk, self.path, encode_hard_state(state), reserved=reserved)
        except StorageError as error:
            self._failure = error
            raise

        self.state = state
        self._reserved = reserve_file(self._disk, self.path, _LAYOUT.size)
