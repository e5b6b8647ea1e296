"""Every file operation of the storage goes through a Disk, so that tests and the simulator can put a faulty
one in its place. The real one is a thin name for the system calls: no buffering, no retry, OSError as it
comes. It notes each call while it is under way, since a thread that hangs in one cannot tell so itself
(raft/worker/disk_trouble.py).
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
from collections.abc import Callable
from pathlib import Path
from threading import Thread, get_ident
from time import monotonic
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

from super_node.raft.storage.errors import DiskFullError, HungDiskError, StorageError

FULL = frozenset({errno.ENOSPC, errno.EDQUOT})  # the errors that a node outlives
LARGE_FILE_BYTES = 64 << 20  # its space is given back a moment after unlink() has returned

T = TypeVar("T")
DiskCall = list[Any]  # what, for people; a path or a descriptor; when it began, in monotonic seconds


class SyncError(OSError):
    """The bytes were taken, but not made durable: the kernel may have dropped them."""


class Disk:
    """The real file system. Any thread may call. Sizes and offsets are in bytes.

    under_way: the call that each thread is in, by the thread's identifier; any thread may look."""

    def __init__(self) -> None:
        self.under_way: dict[int, DiskCall] = {}
        self._abandoned: int | None = None  # the thread, once it knows

    def abandon(self, thread: int) -> bool:
        """Have the call in which that thread hangs raise HungDiskError when it returns, and all its later
        ones: what the thread owns is the caller's now. False: it is in no call. Any thread.

        Whoever takes the note out of under_way first has won, and dict.pop is atomic."""
        return self.under_way.pop(thread, None) is not None

    def _too_late(self) -> NoReturn:
        self._abandoned = get_ident()
        raise HungDiskError("the disk responded too late")

    def watched(self, what: str, where: Path | int, call: Callable[..., T], *arguments: object) -> T:
        """call(*arguments), noted as under way."""
        thread = get_ident()
        self.under_way[thread] = [what, where, monotonic()]
        try:
            return call(*arguments)
        finally:
            if self.under_way.pop(thread, None) is None or thread == self._abandoned:
                self._too_late()

    def write(self, fd: int, data: bytes, offset: int, *, sync: bool = False) -> float:
        """One pwrite and, with sync, one fdatasync. Returns the seconds that the latter took.

        Raises OSError, ENOSPC for a short count: on Linux that is what it means. SyncError if the fdatasync
        fails."""
        thread = get_ident()
        self.under_way[thread] = call = ["write", fd, monotonic()]
        try:
            written = self.pwrite(fd, data, offset)
            if written != len(data):
                raise OSError(errno.ENOSPC, f"short write: {written} of {len(data)} bytes")
            if not sync:
                return 0.0
            began = monotonic()
            call[:] = "fdatasync", fd, began  # in place: a new note would undo abandon()
            try:
                self.fdatasync(fd)
            except OSError as error:
                raise SyncError(error.errno, error.strerror) from error
            return monotonic() - began
        finally:
            if self.under_way.pop(thread, None) is None or thread == self._abandoned:
                self._too_late()

    # The two halves of write(), for a faulty disk to replace. The real ones cost no Python frame.
    if TYPE_CHECKING:

        def pwrite(self, fd: int, data: bytes, offset: int) -> int: ...
        def fdatasync(self, fd: int) -> None: ...
    else:
        pwrite = staticmethod(os.pwrite)
        fdatasync = staticmethod(os.fdatasync)

    def open(self, path: Path, *, create: bool = False) -> int:
        """A descriptor for reading and writing; create=True makes a new file and refuses an existing one."""
        flags = os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT | os.O_EXCL if create else 0)
        return self.watched("open", path, os.open, path, flags, 0o600)

    def close(self, fd: int) -> None:
        """The descriptor is gone even if this raises."""
        self.watched("close", fd, os.close, fd)

    def fsync(self, fd: int) -> None:
        """Make the file's content and length durable."""
        self.watched("fsync", fd, os.fsync, fd)

    def truncate(self, fd: int, length: int) -> None:
        """Durable only after fsync."""
        self.watched("truncate", fd, os.ftruncate, fd, length)

    def pread(self, fd: int, count: int, offset: int) -> bytes:
        """Exactly count bytes, fewer only at the end of the file."""
        pieces = []
        while count and (piece := self.watched("read", fd, os.pread, fd, count, offset)):
            pieces.append(piece)
            count, offset = count - len(piece), offset + len(piece)
        return b"".join(pieces)

    def size(self, fd: int) -> int:
        """The file's length."""
        return self.watched("stat", fd, os.fstat, fd).st_size

    def rename(self, old: Path, new: Path) -> None:
        """Replaces new if it exists; durable only after fsync_dir."""
        self.watched("rename", old, os.rename, old, new)

    def unlink(self, path: Path) -> None:
        """Durable only after fsync_dir. Raises FileNotFoundError."""
        self.watched("unlink", path, _unlink, path)

    def listdir(self, directory: Path) -> list[str]:
        """The names in a directory, in no order."""
        return self.watched("list", directory, os.listdir, directory)

    def exists(self, path: Path) -> bool:
        """Whether there is such a file or directory. Raises OSError if the disk cannot tell.

        Path.exists() answers False then (to EIO from Python 3.14 on): a node would start without its vote."""
        try:
            self.watched("stat", path, path.stat)
        except FileNotFoundError:
            return False
        return True

    def mkdir(self, directory: Path) -> None:
        """Make one directory, for the owner only; durable only after fsync_dir of its parent."""
        directory.mkdir(mode=0o700)

    def free_bytes(self, directory: Path) -> int:
        """How much may still be written there, as far as the file system tells (quotas it does not)."""
        try:
            there = self.watched("statvfs", directory, os.statvfs, directory)
        except OSError:
            return 1 << 62
        return there.f_bavail * there.f_frsize

    def fsync_dir(self, directory: Path) -> None:
        """Make the creations, renames and removals in a directory durable."""
        fd = self.watched("open", directory, os.open, directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            self.watched("fsync of the directory", directory, os.fsync, fd)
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


class ReadOnlyDisk(Disk):
    """A disk that skips the repairs of a normal start, and rejects writes."""

    def open(self, path: Path, *, create: bool = False) -> int:
        if create:
            self._refuse(path)
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def pwrite(self, fd: int, data: bytes, offset: int) -> int:  # noqa: ARG002 - as in Disk
        self._refuse(fd)

    def mkdir(self, directory: Path) -> None:
        self._refuse(directory)

    def rename(self, old: Path, new: Path) -> None:  # noqa: ARG002 - as in Disk
        self._refuse(new)

    def truncate(self, fd: int, length: int) -> None: ...
    def unlink(self, path: Path) -> None: ...
    def fsync(self, fd: int) -> None: ...
    def fdatasync(self, fd: int) -> None: ...
    def fsync_dir(self, directory: Path) -> None: ...

    def lock(self, path: Path) -> int | None:
        """Take a shared lock, which works on a read-only file system. Nobody can hold a missing file's."""
        if not self.exists(path):
            return self.open(Path(os.devnull))
        fd = self.open(path)
        try:
            fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError as error:
            os.close(fd)
            if isinstance(error, BlockingIOError):
                return None
            raise
        return fd

    def _refuse(self, what: object) -> NoReturn:
        raise PermissionError(f"verify is read-only, but tried to write {what}")


def is_full(error: OSError) -> bool:
    """Whether the error says that there is no space left (on the disk or in the quota)."""
    return error.errno in FULL


def read_part(disk: Disk, path: Path, count: int | None = None, offset: int = 0) -> bytes:
    """So many bytes of a file that is not open; None: all. Raises OSError."""
    fd = disk.open(path)
    try:
        return disk.pread(fd, disk.size(fd) if count is None else count, offset)
    finally:
        disk.close(fd)


def ensure_directory(disk: Disk, directory: Path) -> None:
    """Make the directory and its missing parents, durably. Raises StorageError naming the one that failed."""
    missing = []
    try:
        while not disk.exists(directory):
            missing.append(directory)
            directory = directory.parent
    except OSError as error:
        raise StorageError(f"{directory}: cannot create or find the data directory: {error}") from error
    for path in reversed(missing):
        try:
            with contextlib.suppress(FileExistsError):  # another node was faster
                disk.mkdir(path)
            disk.fsync_dir(path.parent)
        except OSError as error:
            raise StorageError(f"{path}: cannot create the data directory: {error}") from error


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
            disk.write(fd, content, 0)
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
            disk.write(fd, bytes(size), 0)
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


def _unlink(path: Path) -> None:
    """Whoever lets go of a file last waits until its blocks are free: of a large one a thread does."""
    if path.lstat().st_size < LARGE_FILE_BYTES:
        path.unlink()
        return
    fd = os.open(path, os.O_PATH | os.O_CLOEXEC)
    try:
        path.unlink()
    finally:
        Thread(target=os.close, args=(fd,), name="unlink", daemon=True).start()
