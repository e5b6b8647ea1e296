"""Passes requests with bulk commands, such as KEYS inside MULTI or ONCE, to the log one at a time.

Every node applies a log entry in one step. Without this queue, the bulk commands of many connections would
share an entry, and no node would send a heartbeat or serve another client until it had run them all.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial

from super_node.commands import Error
from super_node.raft.request import OnDone, Request

Admission = Callable[[], Error | None]  # returns why a request is rejected


class BulkQueue:
    """Owned by the worker. wake: makes the worker call take() soon."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self.waiting: deque[tuple[Request, Admission | None]] = deque()
        self._wake = wake
        self._running: Request | None = None

    def take(self) -> list[Request]:
        """Return the next request, unless the previous one is still unanswered.

        Its admission is decided only now, because the data may have grown while it waited."""
        if not self.waiting or (self._running is not None and not self._running.done):
            return []
        request, admission = self.waiting.popleft()
        self._running = request
        request.on_done = partial(self._answered, request.on_done)
        if admission is not None and (error := admission()) is not None:
            request.fail(error)
            return []
        return [request]

    def _answered(self, on_done: OnDone, answers: list[bytes]) -> None:
        """Without a leader, refuse the waiting requests too: each would wait for its own deadline in turn."""
        on_done(answers)
        while self.waiting and answers[-1].startswith(b"-CLUSTERDOWN"):
            request, _ = self.waiting.popleft()
            request.end(answers[-1:] * len(request.commands))
        if self.waiting:
            self._wake()
