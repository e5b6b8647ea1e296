"""The future that RaftNode.propose and the user's other calls return."""

from __future__ import annotations

import _thread
import logging
from collections.abc import Callable
from concurrent.futures import Future
from threading import Condition, current_thread, main_thread
from typing import Any

from super_node.raft.threads import DISK_WATCH, WORKER

log = logging.getLogger(__name__)

# To use _LazyCondition, CallFuture skips Future.__init__ and sets these private attributes itself. It does so
# only if this Python version's Future has exactly these attributes.
_ATTRIBUTES = {"_condition", "_state", "_result", "_exception", "_waiters", "_done_callbacks"}
_HAS_KNOWN_ATTRIBUTES = vars(Future()).keys() == _ATTRIBUTES


class _LazyCondition(_thread.RLock):  # type: ignore[misc]
    """A future's lock, which creates a Condition only once a thread waits.

    With many calls in flight, creating and garbage-collecting a Condition for each call is expensive."""

    _condition: Condition | None = None

    def wait(self, timeout: float | None = None) -> bool:
        if self._condition is None:
            self._condition = Condition(self)
        return self._condition.wait(timeout)

    def notify_all(self) -> None:
        if self._condition is not None:
            self._condition.notify_all()
            self._condition = None  # breaks the reference cycle with this lock


class CallFuture(Future[Any]):
    """A future that cannot be cancelled, and that refuses to block the thread which has to complete it."""

    has_ended = False  # set just before the result; cheaper to read than done(), which takes a lock

    def __init__(self) -> None:
        if not _HAS_KNOWN_ATTRIBUTES:
            super().__init__()
            return
        self._condition = _LazyCondition()  # type: ignore[assignment]
        self._state = "PENDING"
        self._result = None
        self._exception = None
        self._waiters = []
        self._done_callbacks: list[Callable[[Future[Any]], object]] = []

    def cancel(self) -> bool:
        """Return False, because the command may be in the log already."""
        return False

    def result(self, timeout: float | None = None) -> Any:
        if not self.has_ended:
            _refuse_to_block_worker()
        return super().result(timeout)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if not self.has_ended:
            _refuse_to_block_worker()
        return super().exception(timeout)

    def _invoke_callbacks(self) -> None:
        """Call the callbacks. Future's own method lets SystemExit and CancelledError stop the node."""
        for callback in self._done_callbacks:
            try:
                callback(self)
            except BaseException as error:
                if isinstance(error, KeyboardInterrupt) and current_thread() is main_thread():
                    raise  # Ctrl-C during RaftNode.stop
                log.exception("a future's callback has raised an exception")


def _refuse_to_block_worker() -> None:
    """Raise RuntimeError on the thread that runs the Raft loop, which would wait for itself forever."""
    if current_thread().name in (WORKER, DISK_WATCH):
        raise RuntimeError(
            "cannot wait for a result inside a StateMachine's method, on_leadership or a future's callback: "
            "the node does nothing else until that returns. Wait on another thread"
        )
