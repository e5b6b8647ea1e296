"""A *job* writes or hashes a frozen state beside the Raft loop: in a child (child.py), or on a thread.

A thread suffices if the frozen state is a copy, which later entries do not change.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

from ..application.replicated import ReplicatedMachine
from ..storage.snapshots import SnapshotStore
from ..system.tasks import Task, let_others_run
from .child import Child, ChildResult, Outcome, attempt, fork_result

# After each chunk (256 KiB), a job sleeps for as long as the chunk took plus SLEEP_S, up to MAX_SLEEP_S.
# The job thus slows down further when the CPU or the disk is busy. While a chunk takes less than
# MAX_SLEEP_S, the job uses at most about half a core. SLEEP_S limits its writes to about 40 MB/s.
SLEEP_S = 0.006
MAX_SLEEP_S = 0.025


class ThreadJob:
    """A job on a thread, with the methods of a Child. The constructor raises OSError if none can start."""

    def __init__(self, compute: Callable[[], bytes]) -> None:
        self.result: bytes | None = None
        self._started = time.monotonic()
        self._task = Task("state-job", partial(attempt, compute))
        try:
            self._task.start()
        except RuntimeError as error:
            raise OSError(str(error)) from error

    def poll(self) -> Outcome | None:
        """Return the outcome, or None while the job runs."""
        if not self._task.has_ended():
            return None

        seconds = time.monotonic() - self._started
        result, content = self._task.result()
        if result is ChildResult.DONE:
            self.result = content
            return Outcome(result, "", seconds)
        return Outcome(result, content.decode("utf-8", "replace"), seconds)

    def abandon(self) -> None:
        """End the job at its next pause. Keep calling poll()."""
        self._task.cancel()

    def cancel(self) -> None:
        """End the job, and wait for that."""
        self._task.cancel()
        self._task.join()


type Job = Child | ThreadJob


def take_snapshot(frozen: ReplicatedMachine, store: SnapshotStore, configuration: bytes) -> Job:
    """Start a job that writes the result of freeze() to the store. Raise OSError if none can start.

    `configuration` is the cluster's encoded configuration at the machine's applied_index. Once the job is
    DONE, call store.adopt(index). After any other outcome, call store.discard_unfinished()."""
    write = partial(write_snapshot, frozen, store.for_job(), configuration)
    return ThreadJob(write) if frozen.is_copy else fork_result(write, nice=frozen.snapshot_nice)


def write_snapshot(frozen: ReplicatedMachine, store: SnapshotStore, configuration: bytes) -> bytes:
    """Write the state to the store, slowly enough not to delay the log's writes. Return an empty result.

    The file is fsynced in small pieces, so an fsync of the log never waits for the whole file."""
    writer = store.writer(frozen.applied_index, frozen.applied_term, configuration)
    try:
        began = time.monotonic()
        for chunk in frozen.dump():
            writer.write(chunk)
            time.sleep(min(SLEEP_S + time.monotonic() - began, MAX_SLEEP_S))
            let_others_run()  # raises if the job is cancelled
            began = time.monotonic()
        writer.commit()
    except BaseException:
        writer.abort()
        raise
    return b""
