"""Every file operation of the storage goes through a Disk, so that tests and the simulator can put a faulty
one in its place. The real one is a thin name for the system calls: no buffering, no retry, OSError as it
comes.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import itertools
import os
import time
from collections.abc import Callable
from pathlib import Path
from threading import get_ident
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from raft.storage.errors import DiskFullError, HungDiskError, StorageError

FULL = frozenset({errno.ENOSPC, errno.EDQUOT})  # the errors that a node outlives
ZEROS = bytes(256 << 10)


class Disk:
    """The real file system. Stateless; any thread may call. Sizes and offsets are in bytes."""

    if TYPE_CHECKING:

        def pwrite(self, fd: int, data: bytes, offset: int) -> int: ...
        def fdatasync(self, fd: int) -> None: ...
        def fsync(self, fd: int) -> None: ...
        def truncate(self, fd: int, length: int) -> None: ...
        def close(self, fd: int) -> None: ...
    else:  # the system calls themselves: the hot path pays no Python frame for going through Disk
        pwrite = staticmethod(os.pwrite)
        fdatasync = staticmethod(os.fdatasync)
        fsync = staticmethod(os.fsync)
        truncate = staticmethod(os.ftruncate)
        close = staticmethod(os.close)

    def open(self, path: Path, *, create: bool = False) -> int:
        """A descriptor for reading and writing; create=True makes a new file and refuses an existing one."""
        return os.open(path, os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT | os.O_EXCL if create else 0), 0o600)

    def pread(self, fd: int, count: int, offset: int) -> bytes:
        """Exactly count bytes, fewer only at the end of the file."""
        data = os.pread(fd, count, offset)
        if len(data) == count or not data:
            return data
        pieces = [data]
        got = len(data)
        while got < count and (data := os.pread(fd, count - got, offset + got)):
            pieces.append(data)
            got += len(data)
        return b"".join(pieces)

    def size(self, fd: int) -> int:
        """The file's length."""
        return os.fstat(fd).st_size

    def rename(self, old: Path, new: Path) -> None:
        """Replaces new if it exists; durable only after fsync_dir."""
        os.rename(old, new)  # noqa: PTH104 - Path.rename is a slower name for it

    def unlink(self, path: Path) -> None:
        """Durable only after fsync_dir. Raises FileNotFoundError."""
        path.unlink()

    def listdir(self, directory: Path) -> list[str]:
        """The names in a directory, in no order."""
        return os.listdir(directory)  # noqa: PTH208 - names are wanted, not paths

    def exists(self, path: Path) -> bool:
        """Whether there is such a file or directory. Raises OSError if the disk cannot tell.

        Path.exists() answers False then (to EIO from Python 3.14 on): a node would start without its vote."""
        try:
            path.stat()
        except FileNotFoundError:
            return False
        return True

    def mkdir(self, directory: Path) -> None:
        """Make one directory, for the owner only; durable only after fsync_dir of its parent."""
        directory.mkdir(mode=0o700)

    def free_bytes(self, directory: Path) -> int:
        """How much may still be written there, as far as the file system tells (quotas it does not)."""
        try:
            there = os.statvfs(directory)
        except OSError:
            return 1 << 62
        return there.f_bavail * there.f_frsize

    def fsync_dir(self, directory: Path) -> None:
        """Make the creations, renames and removals in a directory durable."""
        fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    def lock(self, path: Path) -> int | None:
        """Hold an exclusive lock on a file until its descriptor, the result, is closed or the process ends.

        Returns None if another process (or another descriptor of this one) holds it.
        """
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(fd)
            return None
        except BaseException:
            os.close(fd)
            raise
        return fd


def is_full(error: OSError) -> bool:
    """Whether the error says that there is no space left (on the disk or in the quota)."""
    return error.errno in FULL


def write_all(disk: Disk, fd: int, data: bytes, offset: int) -> None:
    """One pwrite. A short count raises OSError ENOSPC: on Linux that is what a short write means."""
    written = disk.pwrite(fd, data, offset)
    if written != len(data):
        raise OSError(errno.ENOSPC, f"short write: {written} of {len(data)} bytes")


def write_zeros(disk: Disk, fd: int, size: int) -> None:
    """Fill the first `size` bytes with zeros, durably, in steps that leave the disk free for others."""
    for offset in range(0, size, len(ZEROS)):
        write_all(disk, fd, ZEROS[: min(len(ZEROS), size - offset)], offset)
        disk.fdatasync(fd)
    disk.fsync(fd)


def ensure_directory(disk: Disk, directory: Path) -> None:
    """Make the directory and its missing parents, durably. Raises StorageError naming the one that failed."""
    missing = []
    try:
        while not disk.exists(directory):
            missing.append(directory)
            directory = directory.parent
    except OSError as error:
        raise StorageError(f"{directory}: cannot make the data directory, or find it: {error}") from error
    for path in reversed(missing):
        try:
            with contextlib.suppress(FileExistsError):  # another node was faster
                disk.mkdir(path)
            disk.fsync_dir(path.parent)
        except OSError as error:
            raise StorageError(f"{path}: cannot make the data directory: {error}") from error


# Replacing a small file so that after any crash either the old or the new content is there, whole.


def replace_file(disk: Disk, path: Path, content: bytes, *, reserved: bool = False) -> None:
    """Write a new file beside it, fsync, rename over the old one, fsync the directory.

    reserved: reserve_file() has made that file, and nothing was written to it since: it takes no space more.

    Raises DiskFullError (the old content is still in force) or StorageError (before the rename the old one
    is; a failed directory fsync leaves it unknown which one a power loss would bring back).
    """
    temporary = path.with_name(path.name + ".tmp")
    try:
        fd = disk.open(temporary) if reserved else _new(disk, temporary)
        try:
            write_all(disk, fd, content, 0)
            disk.fsync(fd)
        finally:
            disk.close(fd)
        disk.rename(temporary, path)
    except OSError as error:
        if is_full(error):
            raise DiskFullError(f"{path}: the disk is full") from error
        raise StorageError(f"{path}: cannot write the file: {error}") from error
    try:
        disk.fsync_dir(path.parent)
    except OSError as error:
        raise StorageError(f"{path}: cannot fsync its directory: {error}") from error


def reserve_file(disk: Disk, path: Path, size: int) -> bool:
    """Make the file that the next replace_file() writes, with room for its content: that one then works on a
    full disk, too. Returns whether there was space; whatever else is wrong replace_file() finds out."""
    try:
        fd = _new(disk, path.with_name(path.name + ".tmp"))
        try:
            write_all(disk, fd, bytes(size), 0)
        finally:
            disk.close(fd)
    except OSError:
        return False
    return True


def _new(disk: Disk, path: Path) -> int:
    with contextlib.suppress(FileNotFoundError):
        disk.unlink(path)  # never write on in a file whose fsync may have failed
    return disk.open(path, create=True)


def read_file(disk: Disk, path: Path, max_bytes: int) -> bytes | None:
    """The content, made durable first. None if there is no such file.

    What a crash left between rename and directory fsync is acted upon from now on, so a later power loss
    must not undo it.

    Raises StorageError, also if the file is larger than max_bytes.
    """
    try:
        if not disk.exists(path):
            return None
        fd = disk.open(path)
        try:
            disk.fsync(fd)
            content = disk.pread(fd, max_bytes + 1, 0)
        finally:
            disk.close(fd)
        disk.fsync_dir(path.parent)
    except OSError as error:
        raise StorageError(f"{path}: cannot read the file: {error}") from error
    if len(content) > max_bytes:
        raise StorageError(f"{path}: larger than {max_bytes} bytes")
    return content


T = TypeVar("T")


class DiskCall(NamedTuple):
    """A system call under way. number: its own; where: a path or a descriptor; began_ms: monotonic."""

    number: int
    what: str
    where: Path | int
    began_ms: float

    def __str__(self) -> str:
        """For people, with the file's name."""
        try:
            fds = Path("/proc/self/fd")
            where = self.where if isinstance(self.where, Path) else (fds / str(self.where)).readlink()
        except OSError:
            return f"descriptor {self.where}: {self.what}"
        return f"{where}: {self.what}"


class WatchedDisk(Disk):
    """The real disk, with a note of every call under way: a thread that hangs in one cannot tell so itself.

    calls: by the thread's identifier; any thread may look. A call costs 1 µs more."""

    def __init__(self) -> None:
        self.calls: dict[int, DiskCall] = {}
        self._numbers = itertools.count(1)

    def abandon(self, thread: int) -> bool:
        """Have the call in which that thread hangs raise HungDiskError when it returns: what the thread owns
        is the caller's now. False: it is in no call. Any thread."""
        return self.calls.pop(thread, None) is not None

    def _returned(self, thread: int) -> None:
        if self.calls.pop(thread, None) is None:
            raise HungDiskError("the disk has answered too late")

    def _run(self, what: str, where: Path | int, call: Callable[[], T]) -> T:
        thread = get_ident()
        self.calls[thread] = DiskCall(next(self._numbers), what, where, time.monotonic() * 1000.0)
        try:
            return call()
        finally:
            self._returned(thread)

    def open(self, path: Path, *, create: bool = False) -> int:
        return self._run("open", path, lambda: Disk.open(self, path, create=create))

    def pwrite(self, fd: int, data: bytes, offset: int) -> int:
        thread = get_ident()  # as _run, written out: this and fdatasync stand on the path of every write
        self.calls[thread] = DiskCall(next(self._numbers), "write", fd, time.monotonic() * 1000.0)
        try:
            return os.pwrite(fd, data, offset)
        finally:
            self._returned(thread)

    def fdatasync(self, fd: int) -> None:
        thread = get_ident()
        self.calls[thread] = DiskCall(next(self._numbers), "fdatasync", fd, time.monotonic() * 1000.0)
        try:
            os.fdatasync(fd)
        finally:
            self._returned(thread)

    def fsync(self, fd: int) -> None:
        self._run("fsync", fd, lambda: os.fsync(fd))

    def truncate(self, fd: int, length: int) -> None:
        self._run("truncate", fd, lambda: os.ftruncate(fd, length))

    def close(self, fd: int) -> None:
        self._run("close", fd, lambda: os.close(fd))

    def pread(self, fd: int, count: int, offset: int) -> bytes:
        return self._run("read", fd, lambda: Disk.pread(self, fd, count, offset))

    def rename(self, old: Path, new: Path) -> None:
        self._run("rename", old, lambda: Disk.rename(self, old, new))

    def unlink(self, path: Path) -> None:
        self._run("unlink", path, lambda: Disk.unlink(self, path))

    def listdir(self, directory: Path) -> list[str]:
        return self._run("list", directory, lambda: Disk.listdir(self, directory))

    def fsync_dir(self, directory: Path) -> None:
        self._run("fsync of the directory", directory, lambda: Disk.fsync_dir(self, directory))
