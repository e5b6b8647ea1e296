"""Keeps glibc's allocator from holding memory that the program has freed."""

from __future__ import annotations

import ctypes
from contextlib import suppress

_M_ARENA_MAX = -8  # from malloc.h


def share_one_heap() -> None:
    """Make all threads that start from now on use one of glibc's malloc arenas.

    By default there are up to eight for each core, and each keeps the memory of the largest page that its
    threads have served. The GIL serializes allocations anyway."""
    with suppress(OSError, AttributeError):  # another C library
        ctypes.CDLL(None).mallopt(_M_ARENA_MAX, 1)


def release_free_pages() -> None:
    """Return the heap's free pages to the kernel.

    Not for the process of a running worker: a fragmented heap blocks it for longer than a heartbeat."""
    with suppress(OSError, AttributeError):  # another C library
        ctypes.CDLL(None).malloc_trim(ctypes.c_size_t(0))
