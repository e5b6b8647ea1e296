"""The future that RaftNode.propose and the user's other calls return."""

from __future__ import annotations

import logging
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from os import getpid
from threading import current_thread, main_thread
from typing import Any

from ..threads import CLIENT, DISK_WATCH, WORKER

log = logging.getLogger(__name__)

Callback = Callable[[Future[Any]], object]


class CallFuture(Future[Any]):
    """A future that cannot be cancelled, and that refuses to block the thread which has to complete it."""

    pid: int | None = None  # the process that completes it

    def cancel(self) -> bool:
        """Return False, because the command may be in the log already."""
        return False

    def result(self, timeout: float | None = None) -> Any:
        self._refuse_endless_wait()
        return super().result(timeout)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        self._refuse_endless_wait()
        return super().exception(timeout)

    def add_done_callback(self, fn: Callback) -> None:
        super().add_done_callback(partial(_call_back, fn))

    def _refuse_endless_wait(self) -> None:
        """Raise RuntimeError in a forked child, and on a thread that would wait for itself."""
        if self.pid not in (None, getpid()) and not self.done():
            raise RuntimeError(
                "this call was made before the fork, so only the parent process gets its result"
            )
        if current_thread().name in (WORKER, DISK_WATCH, CLIENT) and not self.done():
            raise RuntimeError(
                "cannot wait for a result inside a StateMachine's method, on_leadership or a future's "
                "callback: no future ends until that returns. Wait on another thread"
            )


def _call_back(callback: Callback, future: Future[Any]) -> None:
    """Call a callback, and log its error. Future itself lets SystemExit and CancelledError stop the node."""
    try:
        callback(future)
    except BaseException as error:
        if isinstance(error, KeyboardInterrupt) and current_thread() is main_thread():
            raise  # Ctrl-C during RaftNode.stop
        log.exception("a future's callback has raised an exception")
