"""Writes a snapshot or hashes the state on a thread, for a state machine that must not be forked.

The thread replaces the child process of raft/worker/child.py. It works on the copy of the state that
ReplicatedMachine.freeze() returns.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from ..storage.errors import DiskFullError
from ..threads import JOIN_S
from .child import ChildResult, Job, Outcome

Compute = Callable[[Callable[[], bool]], bytes]


class ThreadJob(Job):
    """A job that runs compute(is_cancelled) on a thread.

    `compute` should return soon after a cancellation. `pause_s` is how long the caller was blocked while it
    copied the state. The constructor raises OSError if no thread can start.
    """

    def __init__(self, compute: Compute, pause_s: float) -> None:
        super().__init__(pause_s)
        self._cancelled = threading.Event()
        self._outcome: Outcome | None = None
        self._thread = threading.Thread(target=self._run, args=(compute,), name="snapshot", daemon=True)
        try:
            self._thread.start()
        except RuntimeError as error:
            raise OSError(str(error)) from error

    def poll(self) -> Outcome | None:
        return self._outcome

    def cancel(self) -> Outcome:
        self._cancelled.set()
        self._thread.join(JOIN_S)
        return Outcome(ChildResult.CANCELLED, "cancelled", 0.0)

    def _run(self, compute: Compute) -> None:
        began = time.monotonic()
        try:
            self.result = compute(self._cancelled.is_set)
        except BaseException as error:  # noqa: BLE001 - poll() reports the error to the job's owner
            result = ChildResult.DISK_FULL if isinstance(error, DiskFullError) else ChildResult.FAILED
            self._outcome = Outcome(result, f"{type(error).__name__}: {error}", time.monotonic() - began)
        else:
            self._outcome = Outcome(ChildResult.DONE, "", time.monotonic() - began)
