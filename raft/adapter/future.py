"""The future of a user's call."""

from __future__ import annotations

from concurrent.futures import Future
from threading import current_thread
from typing import Any

from super_node.raft.threads import WORKER


class CallFuture(Future[Any]):
    """A future that cannot be cancelled, and that refuses to block the thread which has to complete it."""

    def cancel(self) -> bool:
        """Return False, because the command may be in the log already."""
        return False

    def result(self, timeout: float | None = None) -> Any:
        self._refuse_to_block_worker()
        return super().result(timeout)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        self._refuse_to_block_worker()
        return super().exception(timeout)

    def _refuse_to_block_worker(self) -> None:
        if current_thread().name == WORKER and not self.done():
            raise RuntimeError(
                "cannot wait for a result inside a StateMachine's method, on_leadership or a future's "
                "callback: the node does nothing else until that returns. Wait on another thread"
            )
