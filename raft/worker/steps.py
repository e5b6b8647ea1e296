"""Does long work in *steps*, between which the Raft loop sends heartbeats and replicates the log.

A piece of *work* is a generator, which yields whenever the current step is over. The worker, the thread that
runs the loop, does one step in each iteration.

A recursive pass over a large value cannot yield. It becomes a Task, and the worker waits for it during each
step. The task is suspended between the steps, so it does not compete with the loop for the interpreter.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Generator
from typing import Any, Final

from ..system.tasks import Task
from .clock import Clock

STEP_MS: Final = 20.0

Work = Generator[None, None, Any]


class Steps:
    """A queue of work, which is done in order. Owned by the worker."""

    def __init__(self, clock: Clock) -> None:
        self.step_ms = STEP_MS
        self._clock = clock
        self._queue: deque[Work] = deque()
        self._until_ms = 0.0  # the end of the current step

    def has_work(self) -> bool:
        """Return whether advance() has something to do."""
        return bool(self._queue)

    def add(self, work: Work) -> None:
        """Queue the work for advance()."""
        self._queue.append(work)

    def advance(self) -> bool:
        """Do one step, and return whether work is left. An exception of the work propagates."""
        queue = self._queue
        if not queue:
            return False

        self._until_ms = self._clock.monotonic_ms() + self.step_ms
        while next(queue[0], True):  # True once that work has ended
            queue.popleft()
            if not queue or self.is_over():
                break
        return bool(queue)

    def cancel(self) -> None:
        """Drop all work."""
        while self._queue:
            self._queue.popleft().close()

    # --- for the work ---------------------------------------------------------------------------------

    def is_over(self) -> bool:
        """Return whether the current step has used its time."""
        return self._clock.monotonic_ms() >= self._until_ms

    def complete(self, task: Task) -> Work:
        """Start the task, and let it run during the steps until its result() is available."""
        try:
            task.start()
        except RuntimeError:  # no thread can start, and a pause is better than a lost result
            task.run()

        try:
            while not task.run_for(max(self._until_ms - self._clock.monotonic_ms(), 1.0) / 1000):
                if self.is_over():
                    yield
        finally:
            task.cancel()
