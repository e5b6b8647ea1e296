"""The future of a user's call."""

from __future__ import annotations

from concurrent.futures import Future
from threading import current_thread
from typing import Any

from super_node.raft.threads import WORKER


class CallFuture(Future[Any]):
    """A future that cannot be cancelled, and that refuses to block the thread which has to complete it."""

    has_ended = False  # set just before its result; cheaper to read than done(), which takes a lock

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


def _refuse_to_block_worker() -> None:
    if current_thread().name == WORKER:
        raise RuntimeError(
            "cannot wait for a result inside a StateMachine's method, on_leadership or a future's callback: "
            "the node does nothing else until that returns. Wait on another thread"
        )
