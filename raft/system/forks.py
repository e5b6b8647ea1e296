"""Separates a node from the program's forked children, and the program from the node's forked children.

A forked child shares every open file with its parent, and O_CLOEXEC acts only on exec. A child that keeps its
copies, such as the worker of a process pool, would hold the data directory's lock and the ports even after
the parent's death. A connection that the parent has closed would stay open.

The child therefore replaces each registered descriptor with /dev/null. That releases the child's copy without
an effect on the parent, unlike shutdown() or LOCK_UN. The descriptor's number stays in use, so the object
that owns it cannot close an unrelated file later.
"""

from __future__ import annotations

import gc
import os
import signal
import threading
import warnings
from collections.abc import Callable
from typing import NoReturn, Protocol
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

    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in descriptors:
        if descriptor >= 0:
            os.dup2(null, descriptor, inheritable=False)
    os.close(null)


os.register_at_fork(before=no_fork.acquire, after_in_parent=no_fork.release, after_in_child=_release_in_child)


def fork_isolated(work: Callable[[], None]) -> int:
    """Fork a child that runs work() and nothing else. Return its pid, or raise OSError.

    Before os.fork() returns in a child, Python destroys the thread-local values of all other threads, and
    then calls the hooks of os.register_at_fork. That would flush the program's files twice, close its
    database sessions, and start its background threads. Python begins with the newest thread. So a new thread
    holds a value whose finalizer runs work() and exits, before any of that happens.

    The child blocks all signals, because their handlers are the program's too."""
    # The warning is about locks, which work() must not use. As an error, it would lose the child's pid.
    warnings.filterwarnings("ignore", ".* use of fork", DeprecationWarning, __name__)
    entry = _ChildEntry(work)
    is_held = threading.Event()
    has_forked = threading.Event()
    local = threading.local()

    def hold() -> None:
        local.finalizer = _Finalizer(entry.run_in_child)
        is_held.set()
        has_forked.wait()

    holder = threading.Thread(target=hold, name="fork", daemon=True)
    try:
        holder.start()
    except RuntimeError as error:
        raise OSError(str(error)) from error

    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        is_held.wait()
        pid = os.fork()
        entry.run_in_child()  # in case another version of Python skips the finalizer
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        has_forked.set()
    return pid


class _ChildEntry:
    def __init__(self, work: Callable[[], None]) -> None:
        self._work = work
        self._parent = os.getpid()
        self._forking_thread = threading.get_ident()

    def run_in_child(self) -> None:
        """Run the work and exit, if this is the child. The program may fork on another thread meanwhile."""
        if os.getpid() != self._parent and threading.get_ident() == self._forking_thread:
            _run_and_exit(self._work)


class _Finalizer:
    def __init__(self, function: Callable[[], None]) -> None:
        self._function = function

    def __del__(self) -> None:
        self._function()


def _run_and_exit(work: Callable[[], None]) -> NoReturn:
    try:
        gc.disable()  # a collection would run the program's finalizers
        work()
        os._exit(0)
    finally:
        os._exit(1)
