"""The segment preparer, a thread that keeps one zero-filled file ready to become the log's next segment.

A segment is one file of the Raft log, which the log store (raft/storage/log_store.py) writes.

The preparer is the first to notice that the disk is full. At that time, the log can still use the rest of its
last segment. The node can therefore stop accepting entries before a write fails. The preparer keeps retrying
until there is space again.
"""

from __future__ import annotations

import logging
import threading
from pathlib import Path

from .disk import Disk, is_full
from .errors import StorageError
from .segments import Segment, discard, new_file

SPARE_BYTES = 1 << 20  # the space left free for the node's other files, above all for its term and vote
RETRY_S = 0.2  # the delay before the next attempt on a full disk
# The delay after an attempt that began to write the file and then ran out of space, for example at a quota.
COSTLY_RETRY_S = 5.0
# take() waits in steps of this length. The disk's watchdog (raft/worker/disk_trouble.py) then sees many short
# calls, and does not mistake the wait for one call that hangs.
WAIT_S = 0.1

logger = logging.getLogger(__name__)


class SegmentPreparer:
    """The thread that creates segment files in advance. Only the log store's thread calls take() or close().

    A full disk is not a failure. The preparer then has no file ready, and retries periodically.
    """

    def __init__(self, disk: Disk, directory: Path, size: int) -> None:
        self._disk = disk
        self._directory = directory
        self._size = size

        self._changed = threading.Condition()  # guards the attributes in this block
        self._wanted = True  # whether a file has been requested, or is being created
        self._ready: Segment | None = None
        self._is_awaited = False  # whether take() waits for that file
        self._stopping = False
        self._count = 0  # a counter for the names of the temporary files
        # The error that ended the thread. The log store checks it before every append.
        self.failure: StorageError | None = None
        self.full = self._is_full()  # whether the disk lacks space for another file. Any thread may read it.

        self._retry_s = RETRY_S
        self._thread = threading.Thread(target=self._run, name="segment-preparer", daemon=True)
        self._thread.start()

    def take(self) -> Segment | None:
        """Return the prepared file, and start preparing the next one.

        Return None if the disk was full or the preparer has failed. On a full disk, the caller tries to
        create the file itself. If a file is being created, wait for it, which is faster than creating a
        second file at the same time.
        """
        with self._changed:
            if self._ready is None:
                self._wanted = True
                self._is_awaited = True
                self._changed.notify_all()
            while self._wanted and self.failure is None:
                self._disk.watched("wait for the next log file", self._directory, self._changed.wait, WAIT_S)

            self._is_awaited = False
            file = self._ready
            self._ready = None
            # Request the next file. On a full disk the thread retries at its own pace instead.
            self._wanted = file is not None
            self._changed.notify_all()
        return file

    def close(self) -> None:
        """Stop the thread once it has finished its current file, and remove the unused file."""
        with self._changed:
            self._stopping = True
            self._changed.notify_all()
        self._thread.join()

        if self._ready is not None:
            discard(self._disk, self._ready)
            self._ready = None

    def _run(self) -> None:
        try:
            while self._wait_for_work():
                file = self._create_file()
                with self._changed:
                    self._ready = file
                    self.full = file is None
                    self._wanted = False
                    self._changed.notify_all()
        except BaseException as error:  # The log store must learn of every kind of failure.
            logger.exception("the segment preparer failed")
            with self._changed:
                self.failure = StorageError(f"{self._directory}: the segment preparer failed: {error!r}")
                self.failure.__cause__ = error
                self._changed.notify_all()

    def _wait_for_work(self) -> bool:
        """Wait until a file is requested or a retry is due. Return False if the thread should stop."""
        with self._changed:
            while not self._stopping and not self._wanted:
                if not self._changed.wait(self._retry_s if self.full else None):
                    break  # The wait has timed out, so a retry is due.
            return not self._stopping

    def _create_file(self) -> Segment | None:
        """Create a zero-filled file. Return None if the disk is full."""
        if self._is_full():
            self._log_full(f"{self._directory}: less than {self._size + SPARE_BYTES} bytes are free")
            self._retry_s = RETRY_S
            return None

        self._count += 1
        path = self._directory / f"prealloc-{self._count}.tmp"
        try:
            return new_file(self._disk, path, self._size, self._has_time)
        except OSError as error:
            if not is_full(error):
                raise
            self._log_full(f"{path}: {error}")
            self._retry_s = COSTLY_RETRY_S
            return None

    def _has_time(self) -> bool:
        return not (self._is_awaited or self._stopping)

    def _is_full(self) -> bool:
        return self._disk.free_bytes(self._directory) < self._size + SPARE_BYTES

    def _log_full(self, reason: str) -> None:
        """Log a warning that the disk is full, unless it was already full."""
        if not self.full:
            logger.warning("no space for the next log segment: %s", reason)
