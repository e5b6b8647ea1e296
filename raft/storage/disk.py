"""Disk, the storage's only access to the file system, and helpers that read and replace small files.

Tests and the simulator replace the Disk with one that injects faults. The real Disk is a thin wrapper around
the system calls. It does not buffer or retry. Unless documented otherwise, a method raises OSError if it
fails.

The Disk records a system call while the call is in progress. A thread that hangs in a system call cannot
report that itself, so a watchdog thread reads these records (raft/worker/disk_trouble.py). The calls in
mkdir() and lock(), and the close in fsync_dir(), are not recorded.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
from collections.abc import Callable, Iterator
from io import FileIO
from pathlib import Path
from threading import Lock, Thread, get_ident
from time import monotonic
from typing import TYPE_CHECKING, Any, NoReturn

from ..system.forks import keep_from_children, no_fork
from .errors import DiskFullError, HungDiskError, StorageError

FULL = frozenset({errno.ENOSPC, errno.EDQUOT})  # the only write errors that a node survives
LARGE_FILE_BYTES = 64 << 20  # The space of a file this large is freed in the background, after unlink().

# The record of a call in progress. Its items are the operation's name for error messages, the path or the
# descriptor, and the start time in monotonic seconds.
DiskCall = list[Any]


class SyncError(OSError):
    """The write succeeded, but the fdatasync failed. The kernel may have dropped the bytes."""


class Disk:
    """The real file system. Any thread may call its methods. Sizes and offsets are in bytes."""

    def __init__(self) -> None:
        # The call in progress in each thread, by thread id. Any thread may read this dictionary.
        self.calls_in_progress: dict[int, DiskCall] = {}
        # The id of the last thread that has returned from an abandoned call.
        self._abandoned: int | None = None
        self._holding = Lock()  # see hold()
        self._lock_files: dict[int, FileIO] = {}  # by descriptor, for keep_from_children

    def abandon(self, thread: int) -> bool:
        """Abandon a thread that hangs in a call, so that the caller can take over that thread's state.

        The hanging call raises HungDiskError when it returns. That thread's later recorded calls still run,
        but then raise HungDiskError too. This applies to only one abandoned thread, the last to return.

        Return False, and change nothing, if the thread is not in a call. Any thread may call this method.

        The call may return at the same moment, so that both threads try to remove the call's record. dict.pop
        is atomic, so only one of them succeeds. The call is abandoned only if this method succeeds."""
        return self.calls_in_progress.pop(thread, None) is not None

    def forget_abandoned(self) -> None:
        """Call this once the abandoned thread has ended, because a new thread may get the same id."""
        self._abandoned = None

    @contextlib.contextmanager
    def hold(self, thread: int) -> Iterator[bool]:
        """Keep a thread from returning from its call until the `with` block ends.

        Yield False, and change nothing, if the thread is not in a call. As in abandon(), the thread that
        removes the call's record wins, so a call that is not held needs no lock."""
        with self._holding:
            call = self.calls_in_progress.pop(thread, None)
            try:
                yield call is not None
            finally:
                if call is not None:
                    self.calls_in_progress[thread] = call

    def _end_taken_call(self, thread: int) -> None:
        """End a call whose record another thread has taken: wait for hold(), or raise after abandon()."""
        with self._holding:
            if self.calls_in_progress.pop(thread, None) is None or thread == self._abandoned:
                self._abandoned = thread
                raise HungDiskError("the disk responded too late")

    def watched[T](self, operation: str, target: Path | int, call: Callable[..., T], *arguments: object) -> T:
        """Return call(*arguments), and record the call in `calls_in_progress` while it runs.

        Raise HungDiskError after the call if this thread has been abandoned. See abandon()."""
        thread = get_ident()
        self.calls_in_progress[thread] = [operation, target, monotonic()]
        try:
            return call(*arguments)
        finally:
            if self.calls_in_progress.pop(thread, None) is None or thread == self._abandoned:
                self._end_taken_call(thread)

    def write(self, fd: int, data: bytes, offset: int, *, sync: bool = False) -> float:
        """Write `data` with one pwrite. If `sync` is true, also call fdatasync.

        Return how long the fdatasync took, in seconds, or 0.0 without `sync`.

        Raise SyncError if the fdatasync fails, and OSError if the write fails. A short write raises ENOSPC,
        because on Linux it means that the disk is full."""
        thread = get_ident()
        call = ["write", fd, monotonic()]
        self.calls_in_progress[thread] = call
        try:
            written = self.pwrite(fd, data, offset)
            if written != len(data):
                raise OSError(errno.ENOSPC, f"short write: {written} of {len(data)} bytes")
            if not sync:
                return 0.0

            began = monotonic()
            # Update the record in place. Inserting a new record would undo a concurrent abandon().
            call[:] = "fdatasync", fd, began
            try:
                self.fdatasync(fd)
            except OSError as error:
                raise SyncError(error.errno, error.strerror) from error
            return monotonic() - began
        finally:
            if self.calls_in_progress.pop(thread, None) is None or thread == self._abandoned:
                self._end_taken_call(thread)

    # The two system calls of write(). Subclasses override them, for example to inject faults in tests. At run
    # time they are the functions of `os` themselves, which saves a Python-level call on each write to the
    # log. The type checker sees ordinary methods.
    if TYPE_CHECKING:

        def pwrite(self, fd: int, data: bytes, offset: int) -> int: ...
        def fdatasync(self, fd: int) -> None: ...
    else:
        pwrite = staticmethod(os.pwrite)
        fdatasync = staticmethod(os.fdatasync)

    def open(self, path: Path, *, create: bool = False) -> int:
        """Open a file for reading and writing. With `create`, create the file, and fail if it exists."""
        flags = os.O_RDWR | os.O_CLOEXEC
        if create:
            flags |= os.O_CREAT | os.O_EXCL
        return self.watched("open", path, os.open, path, flags, 0o600)

    def close(self, fd: int) -> None:
        """Close the descriptor. It is closed even if this method raises."""
        self.watched("close", fd, os.close, fd)

    def fsync(self, fd: int) -> None:
        """Make the file's content and length durable."""
        self.watched("fsync", fd, os.fsync, fd)

    def truncate(self, fd: int, length: int) -> None:
        """Truncate the file to `length`. The change is durable only after fsync()."""
        self.watched("truncate", fd, os.ftruncate, fd, length)

    def pread(self, fd: int, count: int, offset: int) -> bytes:
        """Read `count` bytes at `offset`. The result is shorter only at the end of the file."""
        pieces = []
        while count and (piece := self.watched("read", fd, os.pread, fd, count, offset)):
            pieces.append(piece)
            count -= len(piece)
            offset += len(piece)
        return b"".join(pieces)

    def size(self, fd: int) -> int:
        """Return the file's length."""
        return self.watched("stat", fd, os.fstat, fd).st_size

    def rename(self, old: Path, new: Path) -> None:
        """Rename a file, and replace `new` if it exists. The change is durable only after fsync_dir()."""
        self.watched("rename", old, os.rename, old, new)

    def unlink(self, path: Path) -> None:
        """Remove a file, or raise FileNotFoundError. The change is durable only after fsync_dir()."""
        self.watched("unlink", path, _unlink, path)

    def listdir(self, directory: Path) -> list[str]:
        """Return the names in a directory, in arbitrary order."""
        return self.watched("list", directory, os.listdir, directory)

    def exists(self, path: Path) -> bool:
        """Return whether the file or directory exists. Raise OSError if the disk fails.

        Path.exists() can return False on a disk error such as EIO. A node would then start
        without its stored vote."""
        try:
            self.watched("stat", path, path.stat)
        except FileNotFoundError:
            return False
        return True

    def mkdir(self, directory: Path) -> None:
        """Create a directory that only its owner can use. It is durable after fsync_dir() of its parent."""
        directory.mkdir(mode=0o700)

    def free_bytes(self, directory: Path) -> int:
        """Return the free space of the directory's file system, or a huge number if that is unknown.

        The result does not take quotas into account."""
        try:
            statistics = self.watched("statvfs", directory, os.statvfs, directory)
        except OSError:
            return 1 << 62
        return statistics.f_bavail * statistics.f_frsize

    def fsync_dir(self, directory: Path) -> None:
        """Make the creations, renames and removals in a directory durable."""
        fd = self.watched("open", directory, os.open, directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            self.watched("fsync of the directory", directory, os.fsync, fd)
        finally:
            os.close(fd)

    def lock(self, path: Path) -> int | None:
        """Lock a file exclusively, and return its descriptor. unlock() or the process's exit unlocks it.

        Return None if another process, or another descriptor of this process, holds the lock.
        """
        with no_fork:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                os.close(fd)
                return None
            except BaseException:
                os.close(fd)
                raise
            self._lock_files[fd] = keep_from_children(FileIO(fd, closefd=False))
        return fd

    def unlock(self, fd: int) -> None:
        """Release the lock that lock() has taken, and close its descriptor."""
        try:
            # Closing is not enough while a child that has just been forked still has its copy.
            fcntl.flock(fd, fcntl.LOCK_UN)
        finally:
            self._lock_files.pop(fd, None)
            self.close(fd)


class ReadOnlyDisk(Disk):
    """A Disk that changes nothing, for reading a backup or the data directory of a stopped node.

    Opening the storage normally removes temporary and obsolete files, truncates a partly written end of the
    log, and fsyncs. This Disk silently skips those calls. Writing, creating and renaming raise
    PermissionError."""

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
        """Take a shared lock, which also works on a read-only file system.

        If the lock file is missing, no process holds the lock, and the result is a placeholder descriptor."""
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

    def _refuse(self, target: object) -> NoReturn:
        raise PermissionError(f"verify is read-only, but tried to write {target}")


def is_full(error: OSError) -> bool:
    """Return whether the error means that the disk is full or the quota is exhausted."""
    return error.errno in FULL


def read_part(disk: Disk, path: Path, count: int | None = None, offset: int = 0) -> bytes:
    """Open a file and return `count` bytes from `offset`. Raise OSError on failure.

    If `count` is None, read to the end of the file."""
    fd = disk.open(path)
    try:
        return disk.pread(fd, disk.size(fd) if count is None else count, offset)
    finally:
        disk.close(fd)


def ensure_directory(disk: Disk, directory: Path) -> None:
    """Create the directory and its missing parents, durably. Raise StorageError on failure."""
    missing = []
    try:
        while not disk.exists(directory):
            missing.append(directory)
            directory = directory.parent
    except OSError as error:
        raise StorageError(f"{directory}: cannot create or find the data directory: {error}") from error

    for path in reversed(missing):
        try:
            with contextlib.suppress(FileExistsError):  # Another node may have just created it.
                disk.mkdir(path)
            disk.fsync_dir(path.parent)
        except OSError as error:
            raise StorageError(f"{path}: cannot create the data directory: {error}") from error


# --- small files, which are replaced atomically -----------------------------------------------------------


def replace_file(disk: Disk, path: Path, content: bytes, *, reserved: bool = False) -> None:
    """Replace a file so that, after any crash, it has either all of its old or all of its new content.

    Write a temporary file, fsync it, rename it over the old file, and fsync the directory. Pass `reserved` if
    reserve_file() has created the temporary file and nothing has been written to it since. The write then
    needs no additional space.

    Raise DiskFullError if the disk is full, in which case the old content stays. Raise StorageError on other
    failures. A failure before the rename also leaves the old content. After a failed fsync of the directory,
    it is unknown which content would survive a power loss.
    """
    temporary = path.with_name(path.name + ".tmp")
    try:
        fd = disk.open(temporary) if reserved else _create_fresh(disk, temporary)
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
    """Allocate the temporary file for the next replace_file(), which then works even on a full disk.

    Return False if the allocation fails. If the cause is not a full disk, replace_file() will report it."""
    try:
        fd = _create_fresh(disk, path.with_name(path.name + ".tmp"))
        try:
            disk.write(fd, bytes(size), 0)
        finally:
            disk.close(fd)
    except OSError:
        return False
    return True


def _create_fresh(disk: Disk, path: Path) -> int:
    with contextlib.suppress(FileNotFoundError):
        disk.unlink(path)  # Never reuse a file, because an earlier fsync of it may have failed.
    return disk.open(path, create=True)


def sync_and_read_file(disk: Disk, path: Path, max_bytes: int) -> bytes | None:
    """Fsync a file and its directory, and return the file's content. Return None if it does not exist.

    If the process died in replace_file(), between the rename and the directory's fsync, the content is not
    durable yet. The node is about to act on that content, so a later power loss must not undo it.

    Raise StorageError if the file cannot be read or is larger than `max_bytes`.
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
    """Remove a file. The blocks of a large file are freed in a background thread.

    The call that drops the last reference to a file waits until the file's blocks are freed. For a large
    file, this function therefore holds a descriptor across the unlink, and a new thread closes it."""
    if path.lstat().st_size < LARGE_FILE_BYTES:
        path.unlink()
        return

    fd = os.open(path, os.O_PATH | os.O_CLOEXEC)
    try:
        path.unlink()
    finally:
        Thread(target=os.close, args=(fd,), name="unlink", daemon=True).start()
