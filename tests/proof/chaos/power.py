"""A disk whose unsynced bytes live in the node's memory only: kill -9 does to files what losing power does.

What is written stays with the process until fdatasync or fsync of that file; reads see it. Now and then the
"kernel" writes some of it early: all, or the first sectors. Space is taken at once, so that a full disk is
noticed by the write, as with a real one. Not modelled: renames, new names and removals that were not synced
(tests/raft/storage/faulty_disk.py does); sectors that are half written.
"""

from __future__ import annotations

import os
import random
from pathlib import Path
from types import SimpleNamespace

from super_node.raft.storage.disk import Disk

SECTOR = 512
_Inode = tuple[int, int]


class Unsynced:
    """What no disk has yet, by file. Each file has one writer at a time; the lists are only ever replaced
    whole or appended to, so that a reader in another thread sees no half of it."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._pending: dict[_Inode, list[tuple[int, bytes]]] = {}

    def pwrite(self, fd: int, data: bytes, offset: int) -> int:
        """Keep it; a short count where there is no space."""
        size, end = os.fstat(fd).st_size, offset + len(data)
        if end > size:
            written = os.pwrite(fd, bytes(end - size), size)
            if written < end - size:
                return max(0, size + written - offset)
        self._pending.setdefault(_inode(fd), []).append((offset, data))
        luck = self._rng.random()
        if luck < 0.2:
            os.pwrite(fd, data, offset)
        elif luck < 0.5 and (first := offset // SECTOR + 1) <= (last := end // SECTOR):
            os.pwrite(fd, data[: self._rng.randint(first, last) * SECTOR - offset], offset)
        return len(data)

    def overlay(self, fd: int, data: bytes, offset: int) -> bytes:
        """What a read of these bytes has to see."""
        pending = self._pending.get(_inode(fd))
        if not pending:
            return data
        seen, end = bytearray(data), offset + len(data)
        for at, written in list(pending):
            begin, stop = max(at, offset), min(at + len(written), end)
            if begin < stop:
                seen[begin - offset : stop - offset] = written[begin - at : stop - at]
        return bytes(seen)

    def flush(self, fd: int) -> None:
        """To be called before the real sync."""
        for offset, data in self._pending.pop(_inode(fd), ()):
            if os.pwrite(fd, data, offset) != len(data):
                raise OSError(5, "the harness could not write what has its space")

    def cut(self, fd: int, length: int) -> None:
        """The file is truncated to length."""
        if pending := self._pending.get(_inode(fd)):
            kept = [(at, data[: max(0, length - at)]) for at, data in pending]
            self._pending[_inode(fd)] = [(at, data) for at, data in kept if data]

    def forget(self, path: Path) -> None:
        """The file under this name is about to go, or has just been made."""
        if path.exists():
            there = path.stat()
            self._pending.pop((there.st_dev, there.st_ino), None)


def _inode(fd: int) -> _Inode:
    there = os.fstat(fd)
    return there.st_dev, there.st_ino


def lose_unsynced_bytes(rng: random.Random) -> None:
    """From now on every Disk of this process is like that."""
    unsynced, real = Unsynced(rng), SimpleNamespace(**vars(Disk))

    def opened(self: Disk, path: Path, *, create: bool = False) -> int:
        fd: int = real.open(self, path, create=create)
        if create:
            unsynced.forget(path)
        return fd

    def pwrite(self: Disk, fd: int, data: bytes, offset: int) -> int:
        return unsynced.pwrite(fd, bytes(data), offset)

    def pread(self: Disk, fd: int, count: int, offset: int) -> bytes:
        return unsynced.overlay(fd, real.pread(self, fd, count, offset), offset)

    def fdatasync(self: Disk, fd: int) -> None:
        unsynced.flush(fd)
        real.fdatasync(fd)

    def fsync(self: Disk, fd: int) -> None:
        unsynced.flush(fd)
        real.fsync(self, fd)

    def truncate(self: Disk, fd: int, length: int) -> None:
        unsynced.cut(fd, length)
        real.truncate(self, fd, length)

    def rename(self: Disk, old: Path, new: Path) -> None:
        unsynced.forget(new)
        real.rename(self, old, new)

    def unlink(self: Disk, path: Path) -> None:
        unsynced.forget(path)
        real.unlink(self, path)

    for method in (pwrite, pread, fdatasync, fsync, truncate, rename, unlink):
        setattr(Disk, method.__name__, method)
    Disk.open = opened  # type: ignore[method-assign]
