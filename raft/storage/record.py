"""The disk format of the log, version 1, and pure functions that encode and decode it.

Files
=====

The log is a sequence of segment files in the node's data directory:

    log-0000000000000001.seg      A segment is named by its first entry's index, in 16 or more decimal digits.
    log-0000000000004711.seg      Each segment begins where the previous segment ends.
    prealloc-1.tmp                A future segment. It holds no entries, and opening the log deletes it.

A segment file has one header, then records without gaps, and then only zeros up to the end of the file. The
zeros may be absent. All numbers are unsigned and little-endian. The header and each record are aligned to 8
bytes.

    header, 32 bytes (this layout stays the same in every later version)
     0  magic    8 bytes  "SNRAFTLG"
     8  version  u32      1
    12  crc      u32      CRC32C of the header's other 28 bytes
    16  first    u64      the index of the segment's first entry, as in the file's name
    24  synced   u64      the index known to be durable on this node when the segment was created

    record, 40 bytes + data + padding
     0  crc      u32      CRC32C of the rest of the record, including the padding
     4  length   u32      the length of `data` in bytes
     8  index    u64      the previous record's index + 1
    16  term     u64      at least the previous record's term
    24  synced   u64      the index known to be durable on this node when the record was written,
                          which is less than `index`
    32  kind     u8       a raft.core.messages.EntryKind, followed by 7 zero bytes
    40  data              `length` bytes, opaque to the storage, followed by zeros up to a multiple of 8

Writing
=======

A new segment is filled with zeros and gets its header under a temporary name. It is renamed only after all of
that is fsynced, and the directory is fsynced before the first record is written. A log-*.seg file therefore
always has a valid header.

Each record is written after the previous record, and becomes durable with the next fdatasync.

There is only one way to remove entries from the end of the log. First the later segments are deleted, newest
first, with an fsync of the directory after each. Then the remaining segment is truncated (ftruncate, fsync).
A removed record therefore never reappears, and no record is ever written over an older record. A truncated
file never grows again, so the log continues in the next segment.

Recovery
========

Opening the log reads it up to the first bad record. Let b be that record's index, and X its byte offset.
A record is bad in these cases:

- Its checksum or its length is wrong.
- It consists of zeros, but other bytes follow in the file.
- It is missing: the next segment does not begin at b.

A bad record has one of two causes. A crash may have interrupted its write, which is normal and leaves a *torn
tail*. Or the record was damaged after it became durable, which is corruption. The field `synced`
distinguishes the two:

- If any later valid record or segment header has synced >= b, then entry b had been durable. The log is left
  unchanged, and opening it fails with the file's name and the byte offset.
- Otherwise the entries from b on count as never acknowledged, and the log is truncated at X.

This rule has one limit. If the last write was durable but nothing was ever written after it, damage to its
records looks like a torn tail. Only another member has the evidence that those entries were acknowledged.

A record with a valid checksum is never a torn write. If such a record has a wrong index, a decreasing term,
synced >= index or non-zero bytes after `kind`, opening the log always fails.

With the setting storage.fsync off, nothing is known to be durable. `synced` then stays 0, and every bad
record counts as torn.
"""

from __future__ import annotations

import struct
import sys
from array import array
from collections.abc import Sequence
from dataclasses import dataclass

import google_crc32c

from ..core.messages import Entry, EntryKind

VERSION = 1
MAGIC = b"SNRAFTLG"
HEADER_SIZE = 32
RECORD_OVERHEAD = 40
MAX_DATA = 0xFFFF_FFF0  # The length is a u32, which must not overflow when the padding is added.

_HEADER = struct.Struct("<8sIIQQ")
_CRC = struct.Struct("<I")
_BODY = struct.Struct("<IQQQQ")  # the record's fixed part without its crc
_RECORD = struct.Struct("<IIQQQQ")
_PADDING = [bytes(n) for n in range(8)]
_CONFIGURATION = EntryKind.CONFIGURATION.value
_PLAUSIBLE_INDEX = 1 << 48  # No log gets this long. find_evidence() uses the bound as a quick filter.
_crc32c = google_crc32c.value


class FormatError(ValueError):
    """The bytes violate the format at the byte `offset`. The caller adds the file's name to the message."""

    def __init__(self, offset: int, reason: str) -> None:
        self.offset = offset
        self.reason = reason
        super().__init__(f"byte {offset}: {reason}")


class VersionMismatchError(ValueError):
    """The header is valid, but has a different format version."""

    def __init__(self, version: int) -> None:
        self.version = version
        super().__init__(f"format version {version}")


def encode_header(first_index: int, synced: int) -> bytes:
    """Return the header of a segment whose first entry is `first_index`."""
    checked = MAGIC + VERSION.to_bytes(4, "little") + struct.pack("<QQ", first_index, synced)
    return _HEADER.pack(MAGIC, VERSION, _crc32c(checked), first_index, synced)


def decode_header(blob: bytes) -> tuple[int, int]:
    """Return the first index and the field `synced` from a segment's header.

    Raise FormatError if the header is invalid, or VersionMismatchError if it has another version."""
    if len(blob) < HEADER_SIZE:
        raise FormatError(0, f"the segment header is cut short: {len(blob)} of {HEADER_SIZE} bytes")

    magic, version, crc, first_index, synced = _HEADER.unpack_from(blob)
    if magic != MAGIC:
        raise FormatError(0, "not a log segment: wrong magic")
    if _crc32c(blob[:12] + blob[16:HEADER_SIZE]) != crc:
        raise FormatError(0, "the segment header has a wrong checksum")
    if version != VERSION:
        raise VersionMismatchError(version)
    if first_index < 1 or synced >= first_index:
        raise FormatError(0, f"impossible segment header: first index {first_index}, synced {synced}")
    return first_index, synced


def record_size(data_length: int) -> int:
    """Return the size on disk of a record with `data_length` bytes of data."""
    return RECORD_OVERHEAD + ((data_length + 7) & ~7)


def encode_records(
    entries: Sequence[Entry], synced: int, offset: int, capacity: int = 1 << 60
) -> tuple[list[bytes], list[int], int]:
    """Encode entries for writing at byte `offset` of a segment, as many as fit into its `capacity`.

    Return the byte strings to join and write, the offset of each record, and the offset after the last
    record. Raise ValueError if an entry's data is longer than MAX_DATA.
    """
    pieces: list[bytes] = []
    offsets: list[int] = []

    # Local names save a lookup per entry.
    pack_body = _BODY.pack
    pack_crc = _CRC.pack
    crc32c = _crc32c
    extend = google_crc32c.extend

    for entry in entries:
        data = entry.data
        length = len(data)
        if length > MAX_DATA:
            raise ValueError(f"entry {entry.index} has {length} bytes of data, the limit is {MAX_DATA}")
        padding = -length & 7  # the bytes up to the next multiple of 8
        if offset + RECORD_OVERHEAD + length + padding > capacity:
            break

        body = pack_body(length, entry.index, entry.term, synced, entry.kind)
        offsets.append(offset)
        offset += RECORD_OVERHEAD + length + padding
        if length < 1024:  # Copying short data is cheaper than another call of the CRC function.
            body += data + _PADDING[padding]
            pieces += (pack_crc(crc32c(body)), body)
        else:
            crc = extend(crc32c(body), data)
            if padding:
                crc = extend(crc, _PADDING[padding])
            pieces += (pack_crc(crc), body, data, _PADDING[padding])

    return pieces, offsets, offset


def decode_records(blob: bytes, start: int, count: int, index: int) -> list[Entry]:
    """Decode `count` records, beginning at byte `start` of `blob`. The first must have the index `index`.

    Raise FormatError with the offset in `blob` of the first invalid record.
    """
    unpack = _RECORD.unpack_from
    crc32c = _crc32c
    size = len(blob)

    entries: list[Entry] = []
    offset = start
    for expected_index in range(index, index + count):
        if offset + RECORD_OVERHEAD > size:
            raise FormatError(offset, f"record {expected_index} is cut short")
        crc, length, record_index, term, _, kind = unpack(blob, offset)
        data_start = offset + RECORD_OVERHEAD
        end = data_start + ((length + 7) & ~7)
        if end > size:
            raise FormatError(offset, f"record {expected_index} is cut short")
        if crc32c(blob[offset + 4 : end]) != crc:
            raise FormatError(offset, f"record {expected_index} has a wrong checksum")
        if record_index != expected_index:
            raise FormatError(offset, f"record {record_index} is in the place of record {expected_index}")

        entries.append(Entry(record_index, term, kind, blob[data_start : data_start + length]))
        offset = end
    return entries


@dataclass(slots=True)
class Scan:
    """The result of verifying one segment."""

    offsets: array[int]  # the offset of each valid record
    end: int  # the offset after the last valid record
    synced: int  # the highest `synced` of any record
    runs: list[tuple[int, int]]  # the (index, term) of each record whose term differs from the previous term
    configurations: list[int]  # the indexes of the CONFIGURATION records
    fault: str | None = None  # why the record at `end` is bad, or None if the records end there normally


def scan_segment(blob: bytes, first_index: int, last_term: int) -> Scan:
    """Verify a segment's records, up to the first bad record or the end. `blob` is the whole file.

    `last_term` is the term of the record before this segment. Raise FormatError for a record that no crash
    can have left, because its checksum is valid but its content is impossible.
    """
    offsets = array("Q")
    scan = Scan(offsets, HEADER_SIZE, 0, [], [])

    # Local names save a lookup per record.
    unpack = _RECORD.unpack_from
    crc32c = _crc32c
    add_offset = offsets.append

    size = len(blob)
    offset = HEADER_SIZE
    expected_index = first_index
    max_synced = 0
    while offset + RECORD_OVERHEAD <= size:
        crc, length, index, term, synced, kind = unpack(blob, offset)
        end = offset + RECORD_OVERHEAD + ((length + 7) & ~7)
        if end > size:
            scan.fault = f"record {expected_index}: its length {length} runs past the end of the file"
            break
        if not index and not crc:
            break  # The records end here. The check after the loop verifies that only zeros follow.
        if crc32c(blob[offset + 4 : end]) != crc:
            scan.fault = f"record {expected_index} has a wrong checksum"
            break
        # `kind` was read together with the 7 bytes after it, so it exceeds 255 unless those are zero.
        if index != expected_index or synced >= index or kind > 255:
            raise FormatError(
                offset, f"record {index} (synced {synced}) is in the place of record {expected_index}"
            )

        if term != last_term:
            if term < last_term:
                raise FormatError(offset, f"record {index} has term {term} after term {last_term}")
            scan.runs.append((index, term))
            last_term = term
        if kind == _CONFIGURATION:
            scan.configurations.append(index)
        if synced > max_synced:
            max_synced = synced
        add_offset(offset)
        offset = end
        expected_index += 1

    scan.end = offset
    scan.synced = max_synced
    if scan.fault is None and blob[offset:] != bytes(size - offset):
        scan.fault = f"record {expected_index}: no record, but not zeros either"
    return scan


def find_evidence(blob: bytes, start: int, bad_index: int) -> tuple[int, int] | None:
    """Search damaged data for a record that proves that the entry `bad_index` had been durable on this node.

    Check each multiple of 8 in `blob`, from byte `start` on, for a valid record with synced >= `bad_index`.
    Return that record's offset and index, or None if there is no such record.
    """
    start = (start + 7) & ~7
    used = blob[start:].rstrip(b"\0")
    fields = array("Q")
    fields.frombytes(used + _PADDING[-len(used) & 7])
    if sys.byteorder == "big":
        fields.byteswap()

    # Of a record's 8-byte fields, `index` is at position 1 and `synced` at position 3. Treat each field as a
    # possible `synced`, and compute the checksum only if it and the `index` before it are plausible.
    for position, synced in enumerate(fields):
        if position < 3 or not bad_index <= synced < _PLAUSIBLE_INDEX or fields[position - 2] <= synced:
            continue

        offset = start + 8 * (position - 3)
        if offset + RECORD_OVERHEAD > len(blob):
            break
        crc, length, index, _, _, kind = _RECORD.unpack_from(blob, offset)
        end = offset + RECORD_OVERHEAD + ((length + 7) & ~7)
        if kind <= 255 and end <= len(blob) and _crc32c(blob[offset + 4 : end]) == crc:
            return offset, index
    return None
