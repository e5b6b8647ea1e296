"""Works on the state in the background: a forked child writes or hashes the state as it was at the fork.

A fork gives the child the whole state machine at one log index, and the Raft loop waits for no copy. The
kernel shares the memory pages, and copies a page only when either process writes to it. CPython writes to
every object that it reads, because of the reference count. A dump therefore makes the child copy most pages
of the state, and may double the state's memory for a few seconds. The parent pauses while the kernel copies
the page tables. It also pauses briefly for each page that it changes afterwards.

The child has only the thread that forked. A lock that another thread held at that moment stays locked in the
child forever. The child therefore runs only the code that dumps or hashes the state, the storage's system
calls, and C code without locks. It must not write log messages, import, print or run exit handlers. It blocks
all signals and collects no garbage, because a handler or a finalizer could do any of these.

The child first releases every file except its pipe to the parent, including the connections of libraries such
as pymongo. The child dies with its parent, and is killed if it is stuck, or after a time limit.
"""

from __future__ import annotations

import contextlib
import gc
import os
import re
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from functools import partial
from pathlib import Path

from ..application.replicated import NICE
from ..storage.errors import DiskFullError, NoSnapshotError
from ..system.sockets import end_with_parent, give_way

TIMEOUT_S = 1800.0
STUCK_S = 5.0  # a child whose threads have all slept for this long waits for a lock that nobody will release

# A child writes one message: a byte with its ChildResult, and then its result or its error. The exit code
# would not do, because a user's program may reap all children. A pipe accepts this many bytes in one write.
_MESSAGE_BYTES = 2000
_WAIT_STEP_S = 0.005


class ChildResult(Enum):
    """How a child ended. A value that is not negative is reported by the child itself."""

    DONE = 0
    FAILED = 1  # fatal for the node: a disk failure or a bug
    DISK_FULL = 2  # not fatal: the node retries later
    REFUSED = 3  # not fatal: a user's state cannot be encoded
    KILLED = -1  # a signal from outside the node, for example from the kernel when memory ran out
    TIMEOUT = -2
    CANCELLED = -3
    STUCK = -4


@dataclass(frozen=True, slots=True)
class Outcome:
    """The outcome of a child that has ended."""

    result: ChildResult
    message: str  # the error, for the log; empty after a success
    seconds: float  # the child's duration


class Child:
    """A forked child that works on the state. Owned by the thread that has started it."""

    def __init__(self, pid: int, pipe: int, timeout_s: float) -> None:
        self.pid = pid
        self.result: bytes | None = None  # the return value of the child's function, once it is DONE
        self._pipe = pipe
        self._started = time.monotonic()
        self._deadline = self._started + timeout_s
        self._next_look = self._started + STUCK_S
        self._last_sleep: list[bytes] = []  # see _sleep_of
        self._outcome: Outcome | None = None

    def poll(self) -> Outcome | None:
        """Return the outcome, or None while the child runs. Kill a child that is stuck, or too slow."""
        if self._outcome is not None:
            return self._outcome

        try:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
        except ChildProcessError:  # the program ignores SIGCHLD, or has reaped the child
            return self._end(ChildResult.KILLED, "ended without a result")
        if pid:
            return self._end(*_result_of(status))
        if time.monotonic() >= self._deadline:
            return self._kill(ChildResult.TIMEOUT, "took too long")
        if self._is_stuck():
            return self._kill(ChildResult.STUCK, "it waits for a lock that another thread held at the fork")
        return None

    def _is_stuck(self) -> bool:
        now = time.monotonic()
        if now < self._next_look:
            return False
        self._next_look = now + STUCK_S
        previous = self._last_sleep
        self._last_sleep = _sleep_of(self.pid)
        return bool(previous) and self._last_sleep == previous

    def wait(self) -> Outcome:
        """Block until the child has ended."""
        while (outcome := self.poll()) is None:
            time.sleep(_WAIT_STEP_S)
        return outcome

    def cancel(self) -> Outcome:
        """Kill the child if it still runs, and wait for its exit. Its unfinished file remains."""
        return self.poll() or self._kill(ChildResult.CANCELLED, "cancelled")

    def abandon(self) -> None:
        """Kill the child without waiting, because a large one is slow to exit. Keep calling poll()."""
        if self.poll() is None:
            self._send_kill()

    def _send_kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)

    def _kill(self, result: ChildResult, message: str) -> Outcome:
        self._send_kill()
        with contextlib.suppress(ChildProcessError):
            os.waitpid(self.pid, 0)

        return self._end(result, message)

    def _end(self, result: ChildResult, message: str) -> Outcome:
        """Record the outcome that the child has reported, or this one if it has reported none."""
        output = b""
        with contextlib.suppress(BlockingIOError):
            output = os.read(self._pipe, 1 + _MESSAGE_BYTES)
        os.close(self._pipe)

        if output:
            result = ChildResult(output[0])
            if result is ChildResult.DONE:
                self.result = output[1:]
                message = ""
            else:
                message = output[1:].decode("utf-8", "replace")
        self._outcome = Outcome(result, message, time.monotonic() - self._started)
        return self._outcome


def fork_result(compute: Callable[[], bytes], *, timeout_s: float = TIMEOUT_S, nice: int = NICE) -> Child:
    """Fork a child that calls compute(), sends the short result to the parent, and exits.

    The parent returns at once. `compute` must follow the rules in this module's docstring. Raise OSError if
    the fork fails, for example for lack of memory or at the process limit.
    """
    reader, writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
    try:
        pid = _fork(partial(_run_child, compute, reader, writer, os.getpid(), nice))
    except BaseException:
        os.close(reader)
        raise
    finally:
        os.close(writer)
    return Child(pid, reader, timeout_s)


def attempt(compute: Callable[[], bytes]) -> tuple[ChildResult, bytes]:
    """Call compute(). Return DONE and its result, or the kind of its failure and the error's text."""
    try:
        result = compute()
        if len(result) > _MESSAGE_BYTES:
            raise ValueError(f"a result of {len(result)} bytes, at most {_MESSAGE_BYTES}")
    except DiskFullError as error:
        return ChildResult.DISK_FULL, _shortened(str(error))
    except NoSnapshotError as error:
        return ChildResult.REFUSED, _shortened(str(error))
    except BaseException as error:  # noqa: BLE001 - the worker receives the error
        return ChildResult.FAILED, _shortened(f"{type(error).__name__}: {error}")
    return ChildResult.DONE, result


def _shortened(text: str) -> bytes:
    return text.encode("utf-8", "replace")[:_MESSAGE_BYTES]


def _fork(work: Callable[[], None]) -> int:
    """Fork a child that calls work() and exits, without running exit handlers. Return its pid."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        pid = os.fork()
        if pid == 0:
            try:
                gc.disable()
                work()
                os._exit(0)
            finally:
                os._exit(1)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return pid


# --- in the child


def _run_child(compute: Callable[[], bytes], reader: int, pipe: int, parent: int, nice: int) -> None:
    """Run compute(), and report its result or its error."""

    def detach_and_compute() -> bytes:
        os.close(reader)  # leaves a free descriptor, even if the parent is at its limit
        _detach(pipe, parent, nice)
        return compute()

    result, content = attempt(detach_and_compute)
    os.write(pipe, bytes([result.value]) + content)


def _detach(pipe: int, parent: int, nice: int) -> None:
    """Release the parent's files, die with the parent, and lower the priority."""
    end_with_parent(parent, signal.SIGKILL)

    # The numbers stay in use. Otherwise an object that owns one could close a file of the child.
    inherited = {0, 1, 2, *map(int, os.listdir("/proc/self/fd"))}  # noqa: PTH208 - only the names are needed
    null_fd = os.open(os.devnull, os.O_RDWR)
    for fd in inherited - {pipe, null_fd}:
        os.dup2(null_fd, fd)
    if null_fd > 2:  # a daemon may have closed its standard streams
        os.close(null_fd)

    give_way(nice)


# --- in the parent


def _sleep_of(pid: int) -> list[bytes]:
    """Return how often each thread of a process has been suspended, or [] unless all of them sleep.

    A thread that waits for the disk or for a processor does not sleep."""
    try:
        statuses = [path.read_bytes() for path in Path(f"/proc/{pid}/task").glob("*/status")]
    except OSError:  # a thread has just ended
        return []
    if not all(b"\nState:\tS" in status for status in statuses):
        return []
    return re.findall(rb"ctxt_switches:\t(\d+)", b"".join(statuses))


def _result_of(status: int) -> tuple[ChildResult, str]:
    """Return the result and the error message of a child that has reported nothing."""
    code = os.waitstatus_to_exitcode(status)
    if code == -signal.SIGBUS:  # the child could not read a memory-mapped file
        return ChildResult.FAILED, "a temporary file in the data directory cannot be read: check the disk"
    if code < 0:
        return ChildResult.KILLED, f"killed by signal {-code}"
    return ChildResult.FAILED, f"exit code {code}"
