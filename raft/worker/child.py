"""Takes a snapshot in the background: a forked child writes the state as it was at the fork.

A fork gives the child the whole state machine at one log index, and the Raft loop waits for no copy. The
kernel shares the memory pages, and copies a page only when either process writes to it. CPython writes to
every object that it reads, because of the reference count. A dump therefore makes the child copy most pages
of the state, and may double the state's memory for a few seconds. The parent pauses while the kernel copies
the page tables. It also pauses briefly for each page that it changes afterwards.

The child has only the thread that forked. A lock that another thread held at that moment stays locked in the
child forever. The child therefore runs only the code that dumps or hashes the state, the storage's system
calls, and C code without locks. It must not write log messages, import, print or run exit handlers.

The child first closes every file descriptor except its pipe to the parent. raft/system/forks.py covers only
the node's own lock and sockets, and not files, pipes or the connections of libraries such as pymongo. The
child dies with its parent, and is killed after a time limit.

To keep the clients' latency low, the child runs at the lowest priority and sleeps after each chunk. Its file
is fsynced in small pieces (raft/storage/snapshots.py), so an fsync of the log never waits for the whole file.
"""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum

from ..replicated import ReplicatedMachine
from ..storage.errors import DiskFullError
from ..storage.snapshots import SnapshotStore
from ..system.sockets import end_with_parent, give_way

TIMEOUT_S = 1800.0
NICE = 19  # the lowest scheduling priority
# After each chunk (256 KiB), the child sleeps for as long as the chunk took plus SLEEP_S, up to MAX_SLEEP_S.
# The child thus slows down further when the CPU or the disk is busy. While a chunk takes less than
# MAX_SLEEP_S, the child uses at most about half a core. SLEEP_S limits its writes to about 40 MB/s.
SLEEP_S = 0.006
MAX_SLEEP_S = 0.025

# A child writes one message, which is its result or its error. A pipe accepts this many bytes in one write.
_MESSAGE_BYTES = 2000


class ChildResult(Enum):
    """How a child ended. A value that is not negative is the child's exit code."""

    DONE = 0
    FAILED = 1  # fatal for the node: a disk failure or a bug
    DISK_FULL = 2  # not fatal: the node retries later
    KILLED = -1  # a signal from outside the node, for example from the kernel when memory ran out
    TIMEOUT = -2
    CANCELLED = -3


@dataclass(frozen=True, slots=True)
class Outcome:
    """The outcome of a finished job."""

    result: ChildResult
    message: str  # the error, for the log; empty after a success
    seconds: float  # the job's duration


class Job:
    """A snapshot or a hash of the state that is computed in the background. Owned by the starting thread."""

    def __init__(self, pause_s: float) -> None:
        self.pause_s = pause_s  # how long the start of the job paused the owning thread
        self.result: bytes | None = None  # the return value of the job's function, once the job is DONE

    def poll(self) -> Outcome | None:
        """Return the job's outcome, or None while it runs. Blocks only to reap a child that it has killed."""
        raise NotImplementedError

    def cancel(self) -> Outcome:
        """End the job if it still runs. Its unfinished file may remain."""
        raise NotImplementedError


class ChildSnapshot(Job):
    """A job in a forked child."""

    def __init__(self, pid: int, pipe: int, timeout_s: float, pause_s: float) -> None:
        super().__init__(pause_s)
        self.pid = pid
        self._pipe = pipe
        self._started = time.monotonic()
        self._deadline = self._started + timeout_s
        self._outcome: Outcome | None = None

    def poll(self) -> Outcome | None:
        """Return the outcome, or None while the child runs. Kill a child that has exceeded its time limit."""
        if self._outcome is not None:
            return self._outcome

        try:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
        except ChildProcessError:
            return self._end(ChildResult.FAILED, "somebody else has collected its exit code")
        if pid:
            return self._end(*_result_of(status))
        if time.monotonic() >= self._deadline:
            return self._kill(ChildResult.TIMEOUT, "took too long")
        return None

    def cancel(self) -> Outcome:
        """Kill the child if it still runs, and wait for its exit. Its unfinished file remains."""
        return self.poll() or self._kill(ChildResult.CANCELLED, "cancelled")

    def _kill(self, result: ChildResult, message: str) -> Outcome:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        with contextlib.suppress(ChildProcessError):
            os.waitpid(self.pid, 0)

        return self._end(result, message)

    def _end(self, result: ChildResult, message: str) -> Outcome:
        output = b""
        with contextlib.suppress(BlockingIOError):
            output = os.read(self._pipe, _MESSAGE_BYTES)
        os.close(self._pipe)

        if result is ChildResult.DONE:
            self.result = output
        elif output and result in (ChildResult.FAILED, ChildResult.DISK_FULL):
            message = output.decode("utf-8", "replace")
        self._outcome = Outcome(result, message, time.monotonic() - self._started)
        return self._outcome


def fork_result(compute: Callable[[], bytes], *, timeout_s: float = TIMEOUT_S) -> ChildSnapshot:
    """Fork a child that calls compute(), sends the short result to the parent, and exits.

    The parent returns at once. `compute` must follow the rules in this module's docstring. Raise OSError if
    the fork fails, for example for lack of memory or at the process limit.
    """
    reader, writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
    parent = os.getpid()
    started = time.monotonic()

    try:
        pid = os.fork()
    except OSError:
        os.close(reader)
        os.close(writer)
        raise
    if pid == 0:
        _run_child(compute, writer, parent)

    pause_s = time.monotonic() - started
    os.close(writer)
    return ChildSnapshot(pid, reader, timeout_s, pause_s)


def take_snapshot(machine: ReplicatedMachine, store: SnapshotStore, configuration: bytes) -> ChildSnapshot:
    """Fork a child that writes the machine's current state to the store. Raise OSError if the fork fails.

    `configuration` is the cluster's encoded configuration at the machine's applied_index. Once the job is
    DONE, call store.adopt(index). After any other outcome, call store.discard_unfinished()."""
    return fork_result(lambda: write_snapshot(machine, store, configuration, lambda: False))


def write_snapshot(
    machine: ReplicatedMachine, store: SnapshotStore, configuration: bytes, is_cancelled: Callable[[], bool]
) -> bytes:
    """Write the machine to the store, slowly enough not to delay the log's writes. Return an empty result."""
    writer = store.writer(machine.applied_index, machine.applied_term, configuration)
    try:
        began = time.monotonic()
        for chunk in machine.dump():
            if is_cancelled():
                writer.abort()
                return b""
            writer.write(chunk)
            time.sleep(min(SLEEP_S + time.monotonic() - began, MAX_SLEEP_S))
            began = time.monotonic()
        writer.commit()
    except BaseException:
        writer.abort()
        raise
    return b""


# --- in the child


def _run_child(compute: Callable[[], bytes], pipe: int, parent: int) -> None:
    """Run compute() and exit the process, without running the parent's exit handlers. Never returns."""
    code = ChildResult.FAILED.value
    try:
        gc.disable()
        _detach(pipe, parent)
        result = compute()
        if len(result) > _MESSAGE_BYTES:
            raise ValueError(f"a result of {len(result)} bytes, at most {_MESSAGE_BYTES}")
        os.write(pipe, result)
        code = ChildResult.DONE.value
    except DiskFullError as error:
        code = ChildResult.DISK_FULL.value
        _send_error(pipe, str(error))
    except BaseException as error:  # noqa: BLE001 - the parent receives the error, and this process exits
        _send_error(pipe, f"{type(error).__name__}: {error}")
    finally:
        os._exit(code)


def _detach(pipe: int, parent: int) -> None:
    """Drop the parent's signal handlers and file descriptors, die with the parent, and lower the priority."""
    for signal_number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGCHLD):
        signal.signal(signal_number, signal.SIG_DFL)
    signal.set_wakeup_fd(-1)
    end_with_parent(parent, signal.SIGKILL)

    os.closerange(3, pipe)
    os.closerange(pipe + 1, os.sysconf("SC_OPEN_MAX"))
    null_fd = os.open(os.devnull, os.O_RDWR)
    for standard_fd in (0, 1, 2):
        os.dup2(null_fd, standard_fd)
    os.close(null_fd)

    give_way(NICE)


def _send_error(pipe: int, text: str) -> None:
    with contextlib.suppress(OSError):
        os.write(pipe, text.encode("utf-8", "replace")[:_MESSAGE_BYTES])


# --- in the parent


def _result_of(status: int) -> tuple[ChildResult, str]:
    """Return the result and the error message for a status from os.waitpid."""
    code = os.waitstatus_to_exitcode(status)
    if code == -signal.SIGBUS:  # the child could not read a memory-mapped file
        return ChildResult.FAILED, "a temporary file in the data directory cannot be read: check the disk"
    if code < 0:
        return ChildResult.KILLED, f"killed by signal {-code}"

    try:
        result = ChildResult(code)
    except ValueError:
        return ChildResult.FAILED, f"exit code {code}"
    return result, "" if result is ChildResult.DONE else f"exit code {code}"
