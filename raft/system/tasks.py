"""Task runs a long function of the library on a thread of its own, where it can be suspended and cancelled.

Both happen in let_others_run(), which such a function calls every few milliseconds (raft/values/pace.py).
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError
from typing import Any

_PAUSE_S = 0.0001  # long enough for a waiting thread to wake up and take the interpreter's lock
_WAIT_S = 0.05


def let_others_run() -> None:
    """Release the interpreter's lock for a moment, and let a garbage collection run if one is due.

    Compiled code does neither by itself, so this module must stay interpreted. In a Task, also wait while
    the task is suspended, and raise CancelledError if it is cancelled."""
    time.sleep(_PAUSE_S)
    thread = threading.current_thread()
    if isinstance(thread, Task):
        thread.may_run.wait()
        if thread.is_cancelled:
            raise CancelledError


class Task(threading.Thread):
    """One call of a function. start() raises RuntimeError if the process can have no further thread."""

    def __init__(self, name: str, function: Callable[[], object]) -> None:
        super().__init__(name=name, daemon=True)
        self.may_run = threading.Event()
        self.may_run.set()
        self.is_cancelled = False
        self._function: Callable[[], object] | None = function
        self._has_ended = threading.Event()
        self._result: object = None
        self._error: BaseException | None = None

    def run(self) -> None:
        assert self._function is not None
        try:
            self._result = self._function()
        except BaseException as error:  # noqa: BLE001 - result() raises it
            self._error = error
        self._function = None  # it may refer to a large value
        self._has_ended.set()

    def has_ended(self) -> bool:
        """Return whether result() has no need to wait."""
        return self._has_ended.is_set()

    def run_for(self, seconds: float) -> bool:
        """Resume the task and wait for it, but suspend it after that time. Return whether it has ended."""
        self.may_run.set()
        has_ended = self._has_ended.wait(seconds)
        self.may_run.clear()
        return has_ended

    def cancel(self) -> None:
        """End the function at its next pause, without waiting for that."""
        self.is_cancelled = True
        self.may_run.set()

    def result(self) -> Any:
        """Wait for the function, and return its result or raise its exception."""
        while not self._has_ended.wait(_WAIT_S):
            let_others_run()  # the caller may be another task
        if self._error is not None:
            raise self._error
        return self._result
