"""The disk format of a snapshot, version 1, and pure functions that encode and decode it.

    snapshot-0000000000004711.snap          A snapshot is named by the index of the last entry that it covers.
    snapshot-0000000000004711.taking.tmp    This node is writing the snapshot.
    snapshot-0000000000004711.incoming.tmp  This node is receiving the snapshot from a leader.

A temporary file is of no use after a restart, so the next start deletes it.

A file has one header, then the chunks, and then the footer. Nothing follows the footer. A leader sends these
same bytes to a follower. All numbers are unsigned and little-endian.

    header, 40 bytes + name + configuration (this layout stays the same in every later version)
     0  magic          8 bytes  "SNSNAPSH"
     8  version        u32      1
    12  crc            u32      CRC32C of the header's other bytes, including the name and the configuration
    16  index          u64      the index of the last entry that the snapshot covers, as in the file's name
    24  term           u64      the term of that entry
    32  cluster        u32      the length of the cluster's name, in bytes of UTF-8
    36  configuration  u32      the length of the configuration in bytes
    40  the cluster's name, and then the configuration in effect at `index`, which is opaque to the storage

    chunk, 8 bytes + data
     0  crc            u32      CRC32C of `length` and `data`
     4  length         u32      the length of `data` in bytes, from 1 to 262144
     8  data                    a part of the state machine's state, from its dump()

    footer, 32 bytes
     0  crc            u32      CRC32C of the footer's other 28 bytes
     4  zero           u32      0, which marks the footer: a chunk has its length here, and is never empty
     8  chunks         u64      the number of chunks
    16  bytes          u64      the total length of the chunks' data
    24  total          u32      CRC32C of all bytes before the footer, which reveals a missing, duplicated
                                or moved chunk
    28  magic          4 bytes  "SNE1"

A file is written under its temporary name, and fsynced. Then it is renamed, and the directory is fsynced.
A *.snap file is therefore always complete. If it cannot be read back, it was damaged later.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import google_crc32c

from .record import FormatError, VersionMismatchError

VERSION = 1
MAGIC = b"SNSNAPSH"
END_MAGIC = b"SNE1"
MAX_CHUNK = 256 << 10
MAX_CLUSTER = 1024
MAX_CONFIGURATION = 1 << 20

_HEADER = struct.Struct("<8sIIQQII")
_CHUNK = struct.Struct("<II")
_FOOTER = struct.Struct("<IIQQI4s")
HEADER_SIZE = _HEADER.size
CHUNK_OVERHEAD = _CHUNK.size
FOOTER_SIZE = _FOOTER.size

_NAME = re.compile(r"snapshot-(\d{16,20})\.snap")
_TEMPORARY = re.compile(r"snapshot-\d+\.(?:taking|incoming)\.tmp")
_crc32c = google_crc32c.value
_extend = google_crc32c.extend

# read_at(offset, size) returns `size` bytes of a file. The result is shorter only at the end of the file.
ReadAt = Callable[[int, int], bytes]


def snapshot_name(index: int) -> str:
    """Return the file name of the snapshot that covers all entries up to `index`."""
    return f"snapshot-{index:016d}.snap"


def index_of(name: str) -> int | None:
    """Return the index in a snapshot's file name, or None if `name` is not the name of a snapshot."""
    match = _NAME.fullmatch(name)
    return int(match[1]) if match else None


def temporary_name(index: int, *, incoming: bool) -> str:
    """Return the file name that a snapshot has until it is complete."""
    return f"snapshot-{index:016d}.{'incoming' if incoming else 'taking'}.tmp"


def is_temporary(name: str) -> bool:
    """Return whether `name` is the name of an unfinished snapshot."""
    return _TEMPORARY.fullmatch(name) is not None


@dataclass(frozen=True, slots=True)
class SnapshotHeader:
    """The content of a snapshot's header."""

    index: int  # the last entry that the snapshot covers
    term: int
    cluster: str  # the cluster's name
    configuration: bytes  # the encoded cluster configuration, which is opaque to the storage


class SnapshotEncoder:
    """An encoder for one snapshot file. Call header() once, chunk() for each chunk, and footer() once."""

    def __init__(self, header: SnapshotHeader) -> None:
        """Encode the header. Raise ValueError if the configuration or the cluster's name is too long."""
        cluster = header.cluster.encode()
        configuration = header.configuration
        if len(configuration) > MAX_CONFIGURATION or len(cluster) > MAX_CLUSTER:
            raise ValueError("the configuration or the cluster's name is too long for a snapshot")

        blob = _HEADER.pack(MAGIC, VERSION, 0, header.index, header.term, len(cluster), len(configuration))
        blob += cluster + configuration
        self._header: bytes = blob[:12] + _crc32c(blob[:12] + blob[16:]).to_bytes(4, "little") + blob[16:]

        self._crc = _crc32c(self._header)
        self._chunks = 0
        self._bytes = 0

    def header(self) -> bytes:
        """Return the file's first bytes."""
        return self._header

    def chunk(self, data: bytes) -> bytes:
        """Return `data` encoded as a chunk. Raise ValueError unless `data` has 1 to MAX_CHUNK bytes."""
        if not 1 <= len(data) <= MAX_CHUNK:
            raise ValueError(f"a chunk of {len(data)} bytes, it must have 1 to {MAX_CHUNK}")

        length = len(data).to_bytes(4, "little")
        crc: int = _extend(_crc32c(length), data)
        blob = crc.to_bytes(4, "little") + length + data

        self._crc = _extend(self._crc, blob)
        self._chunks += 1
        self._bytes += len(data)
        return blob

    def footer(self) -> bytes:
        """Return the file's last bytes."""
        fields = (0, self._chunks, self._bytes, self._crc, END_MAGIC)
        return _FOOTER.pack(_crc32c(_FOOTER.pack(0, *fields)[4:]), *fields)


def read_header(read_at: ReadAt) -> tuple[SnapshotHeader, bytes]:
    """Read and verify a file's header. Return it both decoded and as bytes.

    Raise FormatError if the header is invalid, or VersionMismatchError if it has another format version."""
    if not MAGIC.startswith(read_at(0, len(MAGIC))):
        raise FormatError(0, "not a snapshot: wrong magic")

    fixed_part = _read_exactly(read_at, 0, HEADER_SIZE)
    _, version, crc, index, term, cluster_length, configuration_length = _HEADER.unpack(fixed_part)
    if cluster_length > MAX_CLUSTER or configuration_length > MAX_CONFIGURATION:
        raise FormatError(32, "impossible lengths in the snapshot's header")

    blob = _read_exactly(read_at, 0, HEADER_SIZE + cluster_length + configuration_length)
    if _crc32c(blob[:12] + blob[16:]) != crc:
        raise FormatError(0, "the snapshot's header has a wrong checksum")
    if version != VERSION:
        raise VersionMismatchError(version)
    if index < 1 or term < 1:
        raise FormatError(16, f"impossible snapshot: index {index}, term {term}")

    try:
        name = blob[HEADER_SIZE : HEADER_SIZE + cluster_length].decode()
    except UnicodeDecodeError:
        raise FormatError(HEADER_SIZE, "the cluster's name is not UTF-8") from None
    return SnapshotHeader(index, term, name, blob[HEADER_SIZE + cluster_length :]), blob


def read_chunks(read_at: ReadAt) -> Iterator[bytes]:
    """Yield the verified data of each chunk. Raise the same errors as read_header().

    The file as a whole is verified only once the iterator is exhausted."""
    _, blob = read_header(read_at)
    offset = len(blob)
    chunk_count = 0
    data_bytes = 0
    total_crc = _crc32c(blob)

    while True:
        crc, length = _CHUNK.unpack(_read_exactly(read_at, offset, CHUNK_OVERHEAD))
        if length == 0:  # This is the footer.
            break
        if length > MAX_CHUNK:
            raise FormatError(offset, f"a chunk of {length} bytes, the limit is {MAX_CHUNK}")
        blob = _read_exactly(read_at, offset, CHUNK_OVERHEAD + length)
        if _crc32c(blob[4:]) != crc:
            raise FormatError(offset, f"chunk {chunk_count + 1} has a wrong checksum")

        offset += len(blob)
        chunk_count += 1
        data_bytes += length
        total_crc = _extend(total_crc, blob)
        yield blob[CHUNK_OVERHEAD:]

    if read_footer(read_at, offset) != (chunk_count, data_bytes, total_crc):
        raise FormatError(offset, "the footer does not match the chunks: some are missing or moved")
    if read_at(offset + FOOTER_SIZE, 1):
        raise FormatError(offset + FOOTER_SIZE, "there is data after the end")


def read_footer(read_at: ReadAt, offset: int) -> tuple[int, int, int]:
    """Return the fields `chunks`, `bytes` and `total` of the footer at `offset`.

    Raise FormatError if the footer is invalid."""
    blob = _read_exactly(read_at, offset, FOOTER_SIZE)
    crc, zero, chunk_count, data_bytes, total_crc, magic = _FOOTER.unpack(blob)
    if zero != 0 or magic != END_MAGIC or _crc32c(blob[4:]) != crc:
        raise FormatError(offset, "the snapshot's footer has a wrong checksum")
    return chunk_count, data_bytes, total_crc


def _read_exactly(read_at: ReadAt, offset: int, size: int) -> bytes:
    blob = read_at(offset, size)
    if len(blob) < size:
        raise FormatError(offset + len(blob), "the snapshot is cut short")
    return blob
