"""Snapshots on their way: files at a leader, and a follower with a receiver.

Time is the test's. The only thread is the receiver's loader; what it does shows only when the test takes it.
"""

from __future__ import annotations

from collections.abc import Iterable
from io import BytesIO
from itertools import chain, repeat
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.core.configuration import Configuration, encode_configuration
from super_node.raft.core.effects import HardState
from super_node.raft.core.messages import InstallSnapshot, InstallSnapshotResponse
from super_node.raft.core.state import Role
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.snapshots import SnapshotInfo, SnapshotStore
from super_node.raft.worker.snapshot_receiver import SnapshotReceiver
from tests.raft.storage.faulty_disk import FaultyDisk
from tests.raft.tiny import TinyMachine
from tests.raft.worker.runtime_support import FakeNetwork
from tests.support.clock import START_MS

CLUSTER = "test"
CONFIGURATION = Configuration((1, 2, 3))
DIRECTORY = Path("/data")
CHUNK = 4096  # what the tests cut files into


def make_machine(
    entries: int, value_bytes: int = 6000, empty: ReplicatedMachine | None = None
) -> ReplicatedMachine:
    """The machine after so many entries, always the same one; term 1. Each entry adds a value."""
    machine = empty or TinyMachine()
    for index in range(1, entries + 1):
        value = (b"%d " % index * value_bytes)[:value_bytes]
        machine.apply_commands(index, 1, START_MS + index, [[b"SET", b"key:%d" % index, value]], False)
    return machine


def write_snapshot(
    store: SnapshotStore, machine: ReplicatedMachine, cut: tuple[int, ...] = ()
) -> SnapshotInfo:
    """Take a snapshot; cut: into pieces of so many bytes, the last size again and again, which makes another
    file of the same content."""
    configuration = encode_configuration(CONFIGURATION)
    writer = store.writer(machine.applied_index, machine.applied_term, configuration)
    pieces: Iterable[bytes] = machine.dump()
    if cut:
        stream = BytesIO(b"".join(pieces))
        sizes = chain(cut, repeat(cut[-1]))
        pieces = iter(lambda: stream.read(next(sizes)), b"")
    for piece in pieces:
        writer.write(piece)
    return writer.commit()


def memory_disk() -> FaultyDisk:
    disk = FaultyDisk(1 << 16)
    disk.directories.add(DIRECTORY)
    return disk


class Source:
    """A snapshot file at some leader, as chunks."""

    def __init__(
        self,
        entries: int,
        leader: int = 2,
        cut: tuple[int, ...] = (),
        term: int = 5,
        empty: ReplicatedMachine | None = None,
    ) -> None:
        self.leader = leader
        self.term = term
        self.machine = make_machine(entries, empty=empty)
        disk = memory_disk()
        self.info = write_snapshot(SnapshotStore.open(DIRECTORY, CLUSTER, disk=disk), self.machine, cut)
        self.data = disk.file(self.info.path)

    def chunk(self, offset: int, size: int = CHUNK, term: int | None = None) -> InstallSnapshot:
        info = self.info
        data = self.data[offset : offset + size]
        term = self.term if term is None else term
        return InstallSnapshot(term, self.leader, info.index, info.term, offset, info.bytes, data)


class Follower:
    """Node 1: a store and a receiver. It is that receiver's core, too, and follows whoever sends a chunk."""

    def __init__(self, disk: Disk | None = None, directory: Path = DIRECTORY) -> None:
        self.disk: Any = memory_disk() if disk is None else disk
        self.directory = directory
        self.network: Any = FakeNetwork([])
        self._open()

    def _open(self) -> None:
        self.store = SnapshotStore.open(self.directory, CLUSTER, disk=self.disk)
        info = self.store.latest()
        if info is None:
            self.machine = self.new_machine()
        else:
            self.machine = self.load_machine(self.store.open_chunks(info), str(info.path), None)
        self.state = SimpleNamespace(role=Role.FOLLOWER, term=0, commit_index=self.machine.applied_index)
        self.configuration = b""
        storage: Any = SimpleNamespace(snapshots=self.store, hard_state=HardState(99))
        node: Any = self
        self.receiver = SnapshotReceiver(
            node, node, SimpleNamespace(install=self._replace), storage, self.network
        )

    def new_machine(self) -> ReplicatedMachine:
        return TinyMachine()

    def load_machine(self, chunks: Iterable[bytes], source: str, on_progress: None) -> ReplicatedMachine:
        return TinyMachine.load(chunks)

    def _replace(self, machine: ReplicatedMachine, configuration: bytes) -> None:
        self.machine.become(machine)
        self.configuration = configuration

    def snapshot_installed(self, index: int, term: int, configuration: Configuration, _now: float) -> bool:
        info = self.store.latest()
        assert info is not None and (info.index, info.term, configuration) == (index, term, CONFIGURATION)
        self.state.commit_index = index
        return True

    def wanted(self, leader: int, message: InstallSnapshot, now: float = 0.0) -> int:
        """Hand in one chunk; what the receiver wants next."""
        self.state.term = message.term
        self.receiver.on_chunk(leader, message, now)
        (answer,) = self.network.take(InstallSnapshotResponse, leader)
        assert (answer.term, answer.last_index) == (message.term, message.last_index)
        return answer.wanted

    def feed(self, source: Source, start: int = 0, end: int | None = None, now: float = 0.0) -> int:
        """Hand in the chunks from byte start to byte end, in order; what is wanted then."""
        wanted = -1
        end = source.info.bytes if end is None else end
        for offset in range(start, end, CHUNK):
            wanted = self.wanted(source.leader, source.chunk(offset, min(CHUNK, end - offset)), now)
        return wanted

    def feed_pieces(self, index: int, pieces: Iterable[bytes], configuration: bytes | None = None) -> None:
        """Hand in a snapshot file with valid checksums and any content."""
        disk = memory_disk()
        store = SnapshotStore.open(DIRECTORY, CLUSTER, disk=disk)
        writer = store.writer(index, 1, configuration or encode_configuration(CONFIGURATION))
        for piece in pieces:
            writer.write(piece)
        info = writer.commit()
        data = disk.file(info.path)
        for offset in range(0, info.bytes, CHUNK):
            self.wanted(2, InstallSnapshot(5, 2, index, 1, offset, info.bytes, data[offset : offset + CHUNK]))

    def wait_for_loader(self) -> None:
        if self.receiver._thread is not None:
            self.receiver._thread.join(20)
            assert not self.receiver._thread.is_alive()

    def install(self, now: float = 0.0) -> bool:
        """The worker's turn after the load. Whether the machine is another one then."""
        self.wait_for_loader()
        before = self.machine.applied_index
        self.receiver.advance(now)
        return self.machine.applied_index > before

    def restart(self) -> None:
        """The process ends and starts again; what it has on disk stays."""
        self.receiver.close()
        self._open()


def check_installed(follower: Follower, source: Source) -> None:
    """The follower has the source's machine, in memory and after a restart."""
    assert follower.machine.digest() == source.machine.digest()
    assert follower.disk.listdir(follower.directory) == [source.info.path.name]
    follower.restart()
    assert follower.machine.digest() == source.machine.digest()


def install(follower: Follower, source: Source, now: float = 0.0) -> None:
    assert follower.feed(source, now=now) == source.info.bytes
    assert follower.install(now)
