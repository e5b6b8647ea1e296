"""Targets: what the tools read: answers of any server, backups, data directories, MongoDB addresses."""

from __future__ import annotations

import contextlib
import functools
import io
import logging
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
from rich.console import Console

from super_node.cli.backup.verify_data import to_table as to_verify_table
from super_node.cli.output import styled
from super_node.cli.status import to_table, to_tree
from super_node.machine.machine import Machine
from super_node.raft.core.configuration import encode_configuration
from super_node.raft.core.effects import HardState
from super_node.raft.settings import Member
from super_node.raft.storage import snapshot_format
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.hard_state import encode_hard_state
from super_node.remote.link import Link, LinkLost
from super_node.remote.reports import NodeReport, judge
from super_node.restore.errors import RestoreError
from super_node.restore.saved_state import load_state
from super_node.restore.verification import DirectoryReport, verify, verify_backup
from super_node.runtime.asking import parse_info
from super_node.settings import redact_uri
from tests.proof.fuzz import samples
from tests.proof.fuzz.machine_targets import STREAM
from tests.proof.fuzz.storage_targets import FILES, _identity_seeds, seal_log, seal_snapshot, snapshot_bytes
from tests.proof.fuzz.target import Feed, Target, check, piece
from tests.raft.core.situations import CONFIGURATION

MEMBERS = tuple(
    Member(id=n, host="127.0.0.1", raft_port=7100 + n, client_port=7200 + n, http_port=7300 + n)
    for n in (1, 2, 3)
)


# --- a server's answers -----------------------------------------------------------------------------------


class ScriptedSocket:
    """A server that sends the next piece of the script for each request, and closes after the last piece."""

    def __init__(self, script: list[bytes]) -> None:
        self._script = script
        self._unread: list[bytes] = []

    def send(self, data: bytes) -> int:
        self._unread.append(self._script.pop(0) if self._script else b"")
        return len(data)

    def recv(self, most: int) -> bytes:
        if not self._unread:
            raise TimeoutError
        return self._unread.pop(0)

    def close(self, *_: object) -> None:
        pass

    settimeout = setsockopt = close


@contextlib.contextmanager
def scripted(feed: Feed) -> Iterator[None]:
    """What is left of an input, piece by piece, is what servers send from now on."""
    script: list[bytes] = []
    while feed.more and len(script) < 20:
        script.append(feed.piece())
    with (
        patch("socket.create_connection", lambda *_: ScriptedSocket(script)),
        patch("super_node.remote.link.shown_at", lambda *_: b""),
    ):
        yield


def link(data: bytes) -> None:
    """Commands, a subscription and messages against any bytes: answers, or LinkLost."""
    feed = Feed(data)
    text = not feed.byte() & 1
    with scripted(feed), Link(("127.0.0.1", 1), 1.0, text=text) as each:
        with contextlib.suppress(LinkLost):
            each.ask_all([["RAFT", "INFO"], ["PING"]])
        each.subscribe(["turns"])
        with contextlib.suppress(LinkLost):
            for _ in range(4):
                message = each.next_message(0.0)
                check(
                    message is None or not text or all(isinstance(part, str) for part in message), "no text"
                )


def _link_seeds() -> Iterator[bytes]:
    confirmed = b"*3\r\n$9\r\nsubscribe\r\n$5\r\nturns\r\n:1\r\n"
    turn = b"*3\r\n$7\r\nmessage\r\n$5\r\nturns\r\n$5\r\n7 100\r\n"
    for text in (0, 1):
        for info in (
            b"$5\r\na:1\r\n\r\n+PONG\r\n",
            b"-ERR no\r\n:5\r\n",
            b"*2\r\n$1\r\na\r\n$1\r\nb\r\n$-1\r\n",
        ):
            for kind in (0, 1):
                yield bytes([text]) + piece(info) + piece(confirmed + turn * kind)


# --- RAFT INFO as people and programs see it ------------------------------------------------------------


def status(data: bytes) -> None:
    """Texts that nodes give for RAFT INFO: there is a verdict, a table and JSON, whatever they say."""
    feed = Feed(data)
    flags = feed.byte()
    reports = tuple(
        NodeReport(
            member, parse_info(feed.piece().decode("utf-8", "replace")), "gone" if flags & 1 << n else None
        )
        for n, member in enumerate(MEMBERS)
    )
    cluster = judge(reports)
    check(cluster.leader in (None, 1, 2, 3), f"leader {cluster.leader}")
    msgspec.json.encode(to_tree(cluster))
    table = styled(to_table(cluster))
    if not flags & 0x30:
        Console(file=io.StringIO(), width=132).print(table)


def _status_seeds() -> Iterator[bytes]:
    text = (
        "# Raft\r\nnode_id:%d\r\nrole:%s\r\nterm:7\r\nleader_id:1\r\ncommit_index:41\r\napplied_index:40\r\n"
        "first_log_index:1\r\nlast_log_index:42\r\nvoters:1,2,3\r\ndatabase_lag:3\r\nuptime_s:93725.25\r\n"
    )
    infos = [(text % (n, "leader" if n == 1 else "follower")).encode() for n in (1, 2, 3)]
    for flags in (0, 0x11, 0x16, 0x10, 0x30):
        yield bytes([flags]) + b"".join(map(piece, infos))
    for line in (b"uptime_s:inf", b"term:--1", b"role:[/red]", b"term:123456789012345678901234567890"):
        yield b"\x10" + piece(infos[0] + line) + piece(infos[1]) + piece(line)
        yield b"\x00" + piece(infos[0] + line) + piece(infos[1]) + piece(line)


# --- files ----------------------------------------------------------------------------------------------


@functools.cache
def directory() -> Path:
    """Where this process puts what verify and restore read; in memory where there is such a place."""
    memory = Path("/dev/shm")
    made = tempfile.TemporaryDirectory(prefix="fuzz-", dir=memory if memory.is_dir() else None)
    _directories.append(made)  # gone with the process
    return Path(made.name)


_directories: list[tempfile.TemporaryDirectory[str]] = []


def _ignore(*_: Any) -> None:
    pass


def backup_file(data: bytes) -> None:
    """A backup: `verify` has a verdict and `restore` an error, or both find it sound."""
    feed = Feed(data)
    content = seal_snapshot(feed.rest()) if feed.byte() & 0x80 else feed.rest()
    path = directory() / "backup"
    path.write_bytes(content)
    report = verify_backup(path, _ignore, _ignore)
    _shown(report)
    try:
        (header, machine, *_), _ = load_state(path, _ignore, _ignore)
    except RestoreError:
        check(not report.sound, "sound, but not restored")
        raise
    check(report.sound and machine.applied_index == header.index, "restored, though it is not sound")


def _backup_file_seeds() -> Iterator[bytes]:
    # The sample's header is of entry 9, the machine's stream of another: one of each is refused for that.
    for flags in (b"\x00", b"\x80"):
        yield flags + snapshot_bytes([STREAM])
        yield flags + _backup()
        yield flags + _backup()[:-20]


def _backup() -> bytes:
    machine = samples.machine()
    header = snapshot_format.SnapshotHeader(machine.applied_index, machine.applied_term, "test", b"\x90")
    encoder = snapshot_format.SnapshotEncoder(header)
    return b"".join([encoder.header(), encoder.chunk(STREAM), encoder.footer()])


def _shown(report: DirectoryReport) -> None:
    Console(file=io.StringIO(), width=160).print(to_verify_table(report))


def _snapshot() -> bytes:
    """One that agrees with the log beside it."""
    header = snapshot_format.SnapshotHeader(9, 2, "test", encode_configuration(CONFIGURATION))
    encoder = snapshot_format.SnapshotEncoder(header)
    machine = Machine("test")
    machine.applied_index, machine.applied_term = 9, 2
    return b"".join([encoder.header(), *map(encoder.chunk, machine.dump()), encoder.footer()])


_DATA: dict[str, bytes] = {
    "identity.json": next(iter(_identity_seeds())),
    "hard-state": encode_hard_state(HardState(7, 2)),
    snapshot_format.snapshot_name(9): _snapshot(),
    **FILES,
}


def data_directory(data: bytes) -> None:
    """A data directory, one file of which holds anything: `verify` has a report, or says what it is not."""
    feed = Feed(data)
    flags, content = feed.byte(), feed.rest()
    names = sorted(_DATA)
    name = names[flags % len(names)]
    if flags & 0x80:
        content = seal_log(content) if name in FILES else seal_snapshot(content)
    place = directory() / "node-1"
    place.mkdir(exist_ok=True)
    for each, sound in _DATA.items():
        if not (place / each).exists():
            (place / each).write_bytes(sound)
    (place / name).write_bytes(content)
    storage_log = logging.getLogger("super_node.raft.storage")
    level = storage_log.level
    storage_log.setLevel(logging.CRITICAL)  # as `super_node.py verify` does
    try:
        report = verify(place, _ignore, _ignore)
        check(len(report.files) == len(_DATA), "a file is not reported")
        _shown(report)
    finally:
        storage_log.setLevel(level)
        (place / name).write_bytes(_DATA[name])


def _directory_seeds() -> Iterator[bytes]:
    for number, name in enumerate(sorted(_DATA)):
        for sealed in (0, 0x80 - 0x80 % len(_DATA) + len(_DATA)):
            yield bytes([sealed + number]) + _DATA[name]
            yield bytes([sealed + number]) + _DATA[name][:-9]


# --- words from config.yaml ----------------------------------------------------------------------------


SECRET = "Geheim7"


def database_uri(data: bytes) -> None:
    """A MongoDB address with credentials: what is shown of it never has their password."""
    scheme, _, rest = data.decode("utf-8", "replace").partition("://")
    shown = redact_uri(f"{scheme}://user:{SECRET}@{rest}")
    check(SECRET not in shown, f"{shown} tells the password")


def _uri_seeds() -> Iterator[bytes]:
    yield b"mongodb://127.0.0.1:27017"
    yield b"mongodb://h1:1,h2:2,[::1]:3/db?replicaSet=rs&w=1&readPreference=nearest"
    yield b"mongodb://h/?tls=true&tlsAllowInvalidCertificates=true&authSource=admin"
    yield b"mongodb://%2Ftmp%2Fx.sock/?w=majority&journal=false&wTimeoutMS=5&compressors=zlib"
    yield b"mongodb+srv://h.example.org/db?retryWrites=false"
    yield b"mongodb://h/?authMechanism=GSSAPI&authMechanismProperties=SERVICE_NAME:x&w=0"
    yield b"mongodb://h:99999/?readConcernLevel=majority&maxPoolSize=0&heartbeatFrequencyMS=1"


_slow = {"bytes_per_byte": 2000, "suite_inputs": 120}  # hundreds a second

TARGETS = (
    Target("link", link, (LinkLost,), _link_seeds, max_bytes=1024, **_slow),
    Target("status", status, (), _status_seeds, max_bytes=1500, **_slow),
    Target("backup-file", backup_file, (RestoreError,), _backup_file_seeds, max_bytes=8192, **_slow),
    Target(
        *("data-directory", data_directory, (StorageError,), _directory_seeds),
        max_bytes=1024,
        few_bytes=8 << 20,  # it reads files in pieces of 1 MiB
        **_slow,
    ),
    Target("database-uri", database_uri, (), _uri_seeds, max_bytes=256, bytes_per_byte=20000),
)
