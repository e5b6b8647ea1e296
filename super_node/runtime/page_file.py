"""Keeps pages of bytes in a temporary file without a name, each after its CRC-32.

The file only saves memory, and a restart fills a new one. So it is never synced, and pages that cannot be
written stay in memory.

The file is only appended to, and is read through a memory map. So a forked child sees the pages as they were,
and a read does not release the GIL, for which the worker would then wait.
"""

from __future__ import annotations

import logging
import mmap
import os
import tempfile
import weakref
import zlib
from array import array
from pathlib import Path

log = logging.getLogger(__name__)

WRITE_BYTES = 128 << 10  # pages are buffered up to this size
SPARED_BYTES = 128 << 20  # free disk space that is reserved for the log and the snapshots


class PageFile:
    """Pages by their number."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._offsets = array("Q", [0])
        self._fd = -1
        self._written: mmap.mmap | bytes = b""
        self._unwritten = bytearray()
        self._write_at = WRITE_BYTES

    def append(self, content: bytes) -> None:
        """Add the next page."""
        self._unwritten += _crc(content) + content
        self._offsets.append(len(self._written) + len(self._unwritten))
        if len(self._unwritten) < self._write_at:
            return
        try:
            self._write()
        except OSError as error:
            log.warning("old rows stay in memory until %s can be written: %s", self.directory, error)
        self._write_at = max(WRITE_BYTES, 2 * len(self._unwritten))

    def _write(self) -> None:
        if self._fd < 0:
            with tempfile.TemporaryFile(dir=self.directory) as file:
                self._fd = os.dup(file.fileno())
            weakref.finalize(self, os.close, self._fd)
        size = len(self._written)
        disk = os.fstatvfs(self._fd)
        if disk.f_bavail * disk.f_frsize < SPARED_BYTES + len(self._unwritten):
            raise OSError("the disk is nearly full")
        if os.pwrite(self._fd, self._unwritten, size) < len(self._unwritten):
            os.ftruncate(self._fd, size)
            raise OSError("the disk is full")
        self._written = mmap.mmap(self._fd, self._offsets[-1], prot=mmap.PROT_READ)
        self._unwritten = bytearray()

    def __getitem__(self, number: int) -> bytes:
        """Return a page's content. Raises RuntimeError, which stops a node, if the disk has changed it."""
        begin, end, size = self._offsets[number], self._offsets[number + 1], len(self._written)
        page = self._written[begin:end] if begin < size else bytes(self._unwritten[begin - size : end - size])
        if page[:4] != _crc(content := page[4:]):
            raise RuntimeError(
                f"a temporary file in {self.directory} is damaged: check the disk, and start the node again"
            )
        return content


def _crc(content: bytes) -> bytes:
    return zlib.crc32(content).to_bytes(4)
