"""Computes the hashes of this node's state, which the members compare (digests.py)."""

from __future__ import annotations

import logging
import mmap
import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from ..application.replicated import ReplicatedMachine
from ..core.invariants import InvariantError
from ..storage.errors import NoSnapshotError
from .child import Child, ChildResult, fork_result
from .jobs import Job, ThreadJob

log = logging.getLogger(__name__)

_POLL_INTERVAL_S = 0.005

# The first field of a job's result: see _compute_digest.
_SUCCEEDED = b"+"
_FAILED = b"-"
# What a job writes into shared memory before its result: its cost in microseconds, and the bytes' hash.
_EARLY_RESULT = re.compile(rb"(\d+) ([0-9a-f]{64})")

Fork = Callable[[Callable[[], bytes]], Child]


@dataclass(frozen=True, slots=True)
class ComputedDigest:
    """A digest of this node's state."""

    index: int  # the digest describes the state directly after this entry
    digest: str  # empty while only `bytes_hash` is known
    cost_s: float  # the CPU time, plus the time for which the worker was paused
    bytes_hash: str = ""  # see ReplicatedMachine.bytes_hash


class Digester:
    """Computes the digest of the state machine without stopping the worker. Owned by the worker.

    A small state is hashed directly, and a large one by a job (raft/worker/jobs.py). Only one digest is
    computed at a time."""

    def __init__(self, machine: ReplicatedMachine, fork: Fork = fork_result) -> None:
        self._machine = machine
        self._fork = fork
        self.child: Job | None = None
        self._index = 0  # the log index of the running job's digest
        self._poll_at_s = 0.0
        self._pause_s = 0.0  # for which the job's start has paused the worker
        self._shared_memory: mmap.mmap | None = None  # for _EARLY_RESULT; None if the job is abandoned
        self._bytes_hash = ""  # the job's, once it is known

    @property
    def running(self) -> int | None:
        """The log index whose digest is being computed, or None if no job is running."""
        return None if self.child is None else self._index

    def begin(self) -> ComputedDigest | None:
        """Return the digest of a small state. For a large state, start a job for poll() and return None.

        Also return None if the previous job still runs, or if no job can be started. Raise InvariantError if
        the state is inconsistent."""
        index = self._machine.applied_index
        if self.child is not None:
            log.warning("no digest of the state at %d: the one at %d still runs", index, self._index)
            return None

        began = time.perf_counter()
        try:
            frozen = self._machine.freeze()
            if frozen.is_small():
                return ComputedDigest(index, frozen.digest(), time.perf_counter() - began)
            shared_memory = mmap.mmap(-1, mmap.PAGESIZE)
            compute = partial(_compute_digest, frozen, shared_memory)
            self.child = ThreadJob(compute) if frozen.is_copy else self._fork(compute)
        except NoSnapshotError as error:
            log.warning("no digest of the state at %d: %s", index, error)
            return None
        except OSError as error:
            log.warning("no digest of the state at %d: no child process or thread: %s", index, error)
            return None

        self._pause_s = time.perf_counter() - began  # includes a user's snapshot()
        self._index = index
        self._shared_memory = shared_memory
        self._bytes_hash = ""
        return None

    def poll(self) -> ComputedDigest | None:
        """Return each of the job's results once: the bytes' hash, if there is one, and then the digest too.

        This call is cheap. It raises InvariantError if the job has found the state to be inconsistent."""
        child = self.child
        if child is None or (now := time.monotonic()) < self._poll_at_s:
            return None

        self._poll_at_s = now + _POLL_INTERVAL_S
        outcome = child.poll()
        shared_memory = self._shared_memory
        if shared_memory is not None and not self._bytes_hash:
            early_result = _EARLY_RESULT.match(shared_memory[:])
            if early_result:
                self._bytes_hash = early_result[2].decode()
                return self._computed(b"", early_result[1])
        if outcome is None:
            return None

        self.child = None
        if shared_memory is None:
            return None
        if outcome.result is not ChildResult.DONE or child.result is None:
            log.warning("no digest of the state at %d: %s", self._index, outcome.message)
            return None

        status, cost_us, text = child.result.split(b" ", 2)
        if status != _SUCCEEDED:
            raise InvariantError(text.decode("utf-8", "replace"))
        return self._computed(text, cost_us)

    def _computed(self, digest: bytes, cost_us: bytes) -> ComputedDigest:
        cost_s = int(cost_us) / 1e6 + self._pause_s
        return ComputedDigest(self._index, digest.decode(), cost_s, self._bytes_hash)

    def abandon(self) -> None:
        """End the running job without another result."""
        if self.child is not None:
            self.child.abandon()
            self._shared_memory = None

    def close(self) -> None:
        """Cancel a job that still runs."""
        child = self.child
        self.child = None
        if child is not None:
            child.cancel()


def _compute_digest(machine: ReplicatedMachine, shared_memory: mmap.mmap) -> bytes:
    """Return a job's result: a status, the cost in microseconds, and the digest or the error's text."""
    began_s = time.perf_counter()
    bytes_hash = machine.bytes_hash()
    pause_s = time.perf_counter() - began_s if machine.is_copy else 0.0  # calls have waited for the copy too
    shared_memory.write(b"%d %b" % ((time.thread_time() + pause_s) * 1e6, bytes_hash.encode()))
    try:
        digest = machine.digest()
    except InvariantError as error:
        # The text is cut, because a child's result may have at most 2000 bytes (raft/worker/child.py).
        return b"%b 0 %b" % (_FAILED, str(error).encode()[:1000])
    return b"%b %d %b" % (_SUCCEEDED, (time.thread_time() + pause_s) * 1e6, digest.encode())
