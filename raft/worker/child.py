"""Taking a snapshot without stopping the worker: a forked child writes the state as it was at the fork.

Why fork: the child has the machine as it is at one index, whole, without a copy being made and without the
worker waiting. The kernel shares the pages and copies one only when either side writes to it. CPython writes
to every object that it looks at (the reference count), so a dump makes the child copy most pages that hold
the state: for its few seconds a snapshot may take up to as much memory again as the state does. The parent is
paused while the kernel copies the page tables, and a little for each page that it changes afterwards.

What makes it safe beside other threads: the child has only the thread that forked, so whatever lock another
thread held at that moment stays locked in the child for ever. The child therefore runs nothing but the dump
(or the digest: raft/worker/digests.py), the storage's system calls and C code without locks: no logging,
no import, no print, no exit handlers. It closes every descriptor but its pipe first (a client's or peer's
socket that stays open here would never look closed), dies with its parent and is killed after a time limit.

What keeps clients from noticing: the lowest priority, a rest after each chunk, and a file that is fsynced in
small pieces (raft/storage/snapshots.py), so that the log's fsyncs never wait behind all of it.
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

from super_node.raft.application import ReplicatedMachine
from super_node.raft.storage.errors import DiskFullError
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.runtime.sockets import end_with_parent, give_way

TIMEOUT_S = 1800.0
NICE = 19
# The child rests after each chunk (256 KiB) for as long as the chunk took, which is long when others want the
# CPU or the disk, and a bit: so it never takes more than half a core, nor more than 40 MB/s of the disk.
REST_S = 0.006
LONGEST_REST_S = 0.025

_MESSAGE_BYTES = 2000  # a child writes one message, its result or its error; a pipe takes so many at once


class ChildResult(Enum):
    """How a child ended. The value is its exit code where it has one."""

    DONE = 0
    FAILED = 1  # an error that the node must not outlive: the disk failed, or a bug
    DISK_FULL = 2  # the error to outlive: try again later
    KILLED = -1  # by a signal from elsewhere, for example the kernel's when memory ran out
    TIMEOUT = -2
    CANCELLED = -3


@dataclass(frozen=True, slots=True)
class Outcome:
    """message: what went wrong, for the log; empty when nothing did. seconds: how long it took."""

    result: ChildResult
    message: str
    seconds: float


class Job:
    """A snapshot or a digest in the making. Owned by the thread that has started it."""

    def __init__(self, pause_s: float) -> None:
        self.pause_s = pause_s  # how long its start has paused that thread
        self.result: bytes | None = None  # what compute() has returned, once it is DONE

    def poll(self) -> Outcome | None:
        """Return how the job has ended, or None while it runs. Never waits."""
        raise NotImplementedError

    def cancel(self) -> Outcome:
        """End the job if it still runs. The file that it has begun may remain."""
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
        """How the child ended; None while it runs. Never waits; kills a child that is over its time."""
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
        """Kill it if it still runs, and wait for its end (milliseconds). What it wrote is a leftover."""
        return self.poll() or self._kill(ChildResult.CANCELLED, "cancelled")

    def _kill(self, result: ChildResult, message: str) -> Outcome:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        with contextlib.suppress(ChildProcessError):
            os.waitpid(self.pid, 0)
        return self._end(result, message)

    def _end(self, result: ChildResult, message: str) -> Outcome:
        said = b""
        with contextlib.suppress(BlockingIOError):
            said = os.read(self._pipe, _MESSAGE_BYTES)
        os.close(self._pipe)
        if result is ChildResult.DONE:
            self.result = said
        elif said and result in (ChildResult.FAILED, ChildResult.DISK_FULL):
            message = said.decode("utf-8", "replace")
        self._outcome = Outcome(result, message, time.monotonic() - self._started)
        return self._outcome


def fork_result(compute: Callable[[], bytes], *, timeout_s: float = TIMEOUT_S) -> ChildSnapshot:
    """Fork a child that calls compute(), hands back the few bytes that it returns, and ends.

    Returns in the parent at once. compute must keep to what this module's docstring allows. Raises OSError if
    there can be no child (memory, process limit).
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
        _be_the_child(compute, writer, parent)
    pause_s = time.monotonic() - started
    os.close(writer)
    return ChildSnapshot(pid, reader, timeout_s, pause_s)


def take_snapshot(machine: ReplicatedMachine, store: SnapshotStore, configuration: bytes) -> ChildSnapshot:
    """Fork a child that writes the machine, as it is now, to the store. Once it is DONE call
    store.adopt(index), otherwise store.discard_unfinished(). configuration: the one in force at the machine's
    applied_index. Raises OSError."""
    return fork_result(lambda: write_snapshot(machine, store, configuration, lambda: False))


def write_snapshot(
    machine: ReplicatedMachine, store: SnapshotStore, configuration: bytes, is_cancelled: Callable[[], bool]
) -> bytes:
    """Write the machine to the store, slowly enough to leave the disk to the log. The result is empty."""
    writer = store.writer(machine.applied_index, machine.applied_term, configuration)
    try:
        began = time.monotonic()
        for chunk in machine.dump():
            if is_cancelled():
                writer.abort()
                return b""
            writer.write(chunk)
            time.sleep(min(REST_S + time.monotonic() - began, LONGEST_REST_S))
            began = time.monotonic()
        writer.commit()
    except BaseException:
        writer.abort()
        raise
    return b""


# --- in the child


def _be_the_child(compute: Callable[[], bytes], pipe: int, parent: int) -> None:
    """Never returns, and never runs what the parent has registered for its own end."""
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
        _tell_error(pipe, str(error))
    except BaseException as error:  # noqa: BLE001 - the parent hears of it, and this process ends
        _tell_error(pipe, f"{type(error).__name__}: {error}")
    finally:
        os._exit(code)


def _detach(pipe: int, parent: int) -> None:
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGCHLD):
        signal.signal(number, signal.SIG_DFL)
    signal.set_wakeup_fd(-1)
    end_with_parent(parent, signal.SIGKILL)
    os.closerange(3, pipe)
    os.closerange(pipe + 1, os.sysconf("SC_OPEN_MAX"))
    nothing = os.open(os.devnull, os.O_RDWR)
    for standard in (0, 1, 2):
        os.dup2(nothing, standard)
    os.close(nothing)
    give_way(NICE)


def _tell_error(pipe: int, text: str) -> None:
    with contextlib.suppress(OSError):
        os.write(pipe, text.encode("utf-8", "replace")[:_MESSAGE_BYTES])


# --- in the parent


def _result_of(status: int) -> tuple[ChildResult, str]:
    code = os.waitstatus_to_exitcode(status)
    if code == -signal.SIGBUS:  # how a memory map reports a read error
        return ChildResult.FAILED, "a temporary file in the data directory cannot be read: check the disk"
    if code < 0:
        return ChildResult.KILLED, f"killed by signal {-code}"
    try:
        result = ChildResult(code)
    except ValueError:
        return ChildResult.FAILED, f"exit code {code}"
    return result, "" if result is ChildResult.DONE else f"exit code {code}"
