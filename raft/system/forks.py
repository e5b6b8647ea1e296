"""Keeps a node's locks, ports and connections out of forked child processes.

A forked child shares every open file with its parent, and O_CLOEXEC acts only on exec. A child that keeps its
copies, such as the worker of a process pool, would hold the data directory's lock and the ports even after
the parent's death. A connection that the parent has closed would stay open.

The child therefore replaces each registered descriptor with a closed pipe. That releases the child's copy
without an effect on the parent, unlike shutdown() or LOCK_UN. The descriptor's number stays in use, so the
object that owns it cannot close an unrelated file later.
"""

from __future__ import annotations

import os
import threading
from typing import Protocol
from weakref import WeakSet


class File(Protocol):
    """The owner of a descriptor, such as a socket."""

    def fileno(self) -> int:
        """Return the descriptor, or -1 once it is closed."""


_files: WeakSet[File] = WeakSet()

# A fork waits for this lock. Hold it from before a file is opened until the file is registered, and never
# during a call that waits for the network.
no_fork = threading.RLock()


def keep_from_children[T: File](file: T) -> T:
    """Register and return the file. The caller holds `no_fork`, and keeps a reference to the file."""
    _files.add(file)
    return file


def _release_in_child() -> None:
    no_fork.release()
    descriptors = [file.fileno() for file in _files]
    _files.clear()

    pipe, writer = os.pipe()  # epoll refuses /dev/null, and gevent's libuv then aborts the process
    os.close(writer)
    for descriptor in descriptors:
        if descriptor >= 0:
            os.dup2(pipe, descriptor, inheritable=False)
    os.close(pipe)


os.register_at_fork(before=no_fork.acquire, after_in_parent=no_fork.release, after_in_child=_release_in_child)
