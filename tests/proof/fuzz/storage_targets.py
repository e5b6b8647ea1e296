"""Targets: what stands on a node's disk, damaged in every way."""

from __future__ import annotations

import itertools
import logging
from collections.abc import Iterator
from pathlib import Path

import google_crc32c

from super_node.raft.backup.errors import BackupError
from super_node.raft.backup.file import BackupFile, Contents, encode_backup
from super_node.raft.core.configuration import (
    ConfigurationFormatError,
    decode_configuration,
    encode_configuration,
)
from super_node.raft.core.effects import HardState
from super_node.raft.core.messages import Entry
from super_node.raft.storage.errors import (
    CorruptLogError,
    CorruptSnapshotError,
    DamageError,
    FormatVersionError,
    StorageError,
)
from super_node.raft.storage.hard_state import decode_hard_state, encode_hard_state
from super_node.raft.storage.identity import check_identity, decode_identity
from super_node.raft.storage.log_store import LogStore
from super_node.raft.storage.record import HEADER_SIZE, RECORD_OVERHEAD
from super_node.raft.storage.snapshot_format import (
    CHUNK_OVERHEAD,
    FOOTER_SIZE,
    SnapshotEncoder,
    SnapshotHeader,
)
from super_node.raft.storage.snapshots import SnapshotFile
from tests.proof.fuzz.target import Feed, Target, check
from tests.raft.backup.support import contents_with
from tests.raft.core.situations import CONFIGURATION, SERVERS
from tests.raft.storage.faulty_disk import FaultyDisk

DIRECTORY = Path("/data")
_crc = google_crc32c.value
_recovery_log = logging.getLogger("super_node.raft.storage.recovery")


# --- the log --------------------------------------------------------------------------------------------


def _disk() -> FaultyDisk:
    disk = FaultyDisk()
    disk.directories.add(DIRECTORY)
    return disk


def _open(disk: FaultyDisk) -> LogStore:
    level = _recovery_log.level
    _recovery_log.setLevel(logging.CRITICAL)  # a line for each torn tail would be most of the time
    try:
        return LogStore(DIRECTORY, disk=disk, segment_bytes=512, prepare_ahead=False)
    finally:
        _recovery_log.setLevel(level)


def _written() -> tuple[dict[str, bytes], list[Entry]]:
    """The segments of a log of 12 entries, and the entries."""
    disk, entries = _disk(), []
    store = _open(disk)
    for n in range(1, 13):
        entry = Entry(n, 1 + n // 5, 2 if n == 3 else 1, _data(n))
        store.append([entry])
        entries.append(entry)
    store.close()
    return {path.name: disk.file(path) for path in sorted(disk.names)}, entries


def _data(n: int) -> bytes:
    return encode_configuration(CONFIGURATION) if n == 3 else bytes([n]) * (n * 7 % 60)


FILES, ENTRIES = _written()


def seal_log(blob: bytes) -> bytes:
    """The same with the checksums of header and records put right, as far as the lengths lead through it."""
    out = bytearray(blob)
    if len(out) >= HEADER_SIZE:
        out[12:16] = _crc(bytes(out[:12] + out[16:HEADER_SIZE])).to_bytes(4, "little")
    at = HEADER_SIZE
    while at + RECORD_OVERHEAD <= len(out):
        end = at + RECORD_OVERHEAD + ((int.from_bytes(out[at + 4 : at + 8], "little") + 7) & ~7)
        if end > len(out) or not any(out[at + 8 : at + 16]):
            break
        out[at : at + 4] = _crc(bytes(out[at + 4 : end])).to_bytes(4, "little")
        at = end
    return bytes(out)


def log(data: bytes) -> None:
    """One segment's bytes are others: recovery refuses, or gives a prefix of what was written. With the
    checksums put right the entries may be others, but they are a log, and it goes on."""
    feed = Feed(data)
    flags = feed.byte()
    sealed = bool(flags & 0x80)
    names = sorted(FILES)
    name = names[flags % len(names)]
    disk = _disk()
    for each, content in FILES.items():
        disk.put(DIRECTORY / each, content)
    content = feed.rest()
    disk.put(DIRECTORY / name, seal_log(content) if sealed else content)
    store = _open(disk)
    try:
        found = list(store.entries(store.first_index, store.last_index + 1, 1 << 30))
        check([each.index for each in found] == list(range(1, len(found) + 1)), "indexes are not in a row")
        check(all(a.term <= b.term for a, b in itertools.pairwise(found)), "a term falls")
        check(sealed or found == ENTRIES[: len(found)], f"a wrong entry: {found}")
        _goes_on(store, found)
    finally:
        store.close()
    check(disk.open_files == [], f"files stay open: {disk.open_files}")


def _goes_on(store: LogStore, found: list[Entry]) -> None:
    last = len(found)
    term = min(found[-1].term + 1 if found else 1, 2**64 - 1)
    store.append([Entry(last + 1, term, 0, b"more")])
    check(store.last_index == last + 1, "the recovered log does not go on")


def _log_seeds() -> Iterator[bytes]:
    for number, name in enumerate(sorted(FILES)):
        for flags in (0, 0x80 - 0x80 % len(FILES)):
            yield bytes([flags + number]) + FILES[name]
            yield bytes([flags + number]) + FILES[name].rstrip(b"\0")


def _sealed(data: bytes) -> bytes:
    """The small file that stands behind the first byte, whose top bit has its checksum put right."""
    file = bytearray(data[1:])
    if data[:1] > b"\x7f" and len(file) >= 16:
        file[12:16] = _crc(bytes(file[:12] + file[16:])).to_bytes(4, "little")
    return bytes(file)


# --- small files ----------------------------------------------------------------------------------------


def hard_state(data: bytes) -> None:
    """The hard state: what is accepted is what encodes to the same bytes."""
    sealed = _sealed(data)
    state = decode_hard_state(sealed, Path("hard-state"))
    check(encode_hard_state(state) == sealed, f"{state} encodes to other bytes")


def _hard_state_seeds() -> Iterator[bytes]:
    for state in (HardState(0, None), HardState(7, 3), HardState(2**63, 1)):
        yield b"\x00" + encode_hard_state(state)
        yield b"\x80" + encode_hard_state(state)


def identity(data: bytes) -> None:
    """identity.json: what is accepted is this node's, or is refused in words."""
    decoded = decode_identity(data, Path("identity.json"))
    decoded.founding_servers()
    disk = _disk()
    disk.put(DIRECTORY / "identity.json", data)
    check(
        check_identity(DIRECTORY, decoded.cluster, decoded.node_id, disk=disk) == decoded, "another identity"
    )


def _identity_seeds() -> Iterator[bytes]:
    disk = _disk()
    check_identity(DIRECTORY, "test", 1, founding=SERVERS, disk=disk)
    yield disk.file(DIRECTORY / "identity.json")
    yield b'{"format_version": 3, "x": [[[[[[[[]]]]]]]]}'


# --- snapshots ------------------------------------------------------------------------------------------


def snapshot_bytes(chunks: list[bytes]) -> bytes:
    """A snapshot file."""
    header = SnapshotHeader(9, 3, "test", encode_configuration(CONFIGURATION))
    encoder = SnapshotEncoder(header)
    return b"".join([encoder.header(), *map(encoder.chunk, chunks), encoder.footer()])


def seal_snapshot(data: bytes) -> bytes:
    """The same with its checksums put right, as far as the lengths lead through it."""
    out = bytearray(data)
    at = 40 + int.from_bytes(out[32:36], "little") + int.from_bytes(out[36:40], "little")
    if at > len(out):
        return data
    out[12:16] = _crc(bytes(out[:12] + out[16:at])).to_bytes(4, "little")
    chunks = size = 0
    while at + CHUNK_OVERHEAD <= len(out):
        length = int.from_bytes(out[at + 4 : at + 8], "little")
        end = at + CHUNK_OVERHEAD + length
        if length == 0 or end > len(out):
            break
        out[at : at + 4] = _crc(bytes(out[at + 4 : end])).to_bytes(4, "little")
        chunks, size, at = chunks + 1, size + length, end
    if at + FOOTER_SIZE <= len(out):
        out[at + 8 : at + 28] = (
            chunks.to_bytes(8, "little")
            + size.to_bytes(8, "little")
            + _crc(bytes(out[:at])).to_bytes(4, "little")
        )
        out[at : at + 4] = _crc(bytes(out[at + 4 : at + FOOTER_SIZE])).to_bytes(4, "little")
    return bytes(out)


def snapshot(data: bytes) -> None:
    """A snapshot file: refused, or exactly what was written."""
    feed = Feed(data)
    flags = feed.byte()
    content = seal_snapshot(feed.rest()) if flags & 0x80 else feed.rest()
    disk = _disk()
    disk.put(DIRECTORY / "x.snap", content)
    try:
        file = SnapshotFile(disk, DIRECTORY / "x.snap")
        chunks = list(file.chunks())
        decode_configuration(file.header.configuration)
    finally:
        check(disk.open_files == [], f"files stay open: {disk.open_files}")
    encoder = SnapshotEncoder(file.header)
    again = b"".join([encoder.header(), *map(encoder.chunk, chunks), encoder.footer()])
    check(again == content, "encodes to other bytes")


def _snapshot_seeds() -> Iterator[bytes]:
    for flags in (0x00, 0x06, 0x8D):
        yield bytes([flags]) + snapshot_bytes([])
        yield bytes([flags]) + snapshot_bytes([b"one", b"two" * 30])


# --- the library's backups ------------------------------------------------------------------------------


def _read_backup(content: bytes) -> Contents:
    disk = _disk()
    disk.put(DIRECTORY / "x.backup", content)
    file = BackupFile(DIRECTORY / "x.backup", disk)
    file.verify()
    entries = list(file.entries())
    return Contents(file.cluster, file.index, file.term, file.manifest, entries, list(file.snapshot_chunks()))


def raft_backup(data: bytes) -> None:
    """A backup file: refused, or a snapshot with a log that continues it, which can be written again."""
    feed = Feed(data)
    flags = feed.byte()
    contents = _read_backup(seal_snapshot(feed.rest()) if flags & 0x80 else feed.rest())

    manifest = contents.manifest
    indexes = [manifest.snapshot_index, *(entry.index for entry in contents.entries)]
    terms = [manifest.snapshot_term, *(entry.term for entry in contents.entries)]
    check(indexes == list(range(indexes[0], contents.index + 1)), "indexes are not in a row")
    check(terms == sorted(terms) and terms[-1] == contents.term, f"wrong terms: {terms}")
    check(_read_backup(b"".join(encode_backup(contents))) == contents, "reads back as another backup")


def _raft_backup_seeds() -> Iterator[bytes]:
    for flags in (b"\x00", b"\x80"):
        for contents in (contents_with(), contents_with(entries=()), contents_with(ENTRIES[:4], chunks=())):
            yield flags + b"".join(encode_backup(contents))


TARGETS = (
    Target("log", log, (CorruptLogError, FormatVersionError), _log_seeds, max_bytes=1024, bytes_per_byte=500),
    Target("hard-state", hard_state, (StorageError,), _hard_state_seeds, max_bytes=128),
    Target("identity", identity, (DamageError, FormatVersionError), _identity_seeds),
    Target(
        "snapshot",
        snapshot,
        (CorruptSnapshotError, FormatVersionError, ConfigurationFormatError),
        _snapshot_seeds,
        max_bytes=1024,
        bytes_per_byte=500,
    ),
    Target(
        "raft-backup", raft_backup, (BackupError,), _raft_backup_seeds, max_bytes=1024, bytes_per_byte=500
    ),
)
