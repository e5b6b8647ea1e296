"""Passes requests with bulk commands, such as KEYS inside MULTI, to the Raft log one at a time.

A bulk command can work through many keys or rows in one call, and every node applies a log entry in one step.
Without this queue, the bulk commands of many connections would share an entry. No node would then send a
heartbeat or serve another client until it had run them all.

Only the worker, the thread that runs the Raft loop, may use the queue.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial

from super_node.commands import Error
from super_node.raft.application.failures import Unavailable
from super_node.raft.application.request import OnDone, Request

Admission = Callable[[], Error | None]  # returns the error that rejects a request, or None to admit it


class BulkQueue:
    """The bulk requests that wait for the log, each with an optional check of its cost."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self.waiting: deque[tuple[Request, Admission | None]] = deque()
        self._wake = wake  # makes the worker call take() soon
        self._running: Request | None = None

    def take(self) -> list[Request]:
        """Return a list with the next request, or an empty list if no request can start now.

        A request starts only after the previous request has ended. A request's cost is checked only now,
        because the data may have grown while the request waited."""
        if not self.waiting or (self._running is not None and not self._running.done):
            return []

        request, admission = self.waiting.popleft()
        self._running = request
        request.on_done = partial(self._on_replies, request, request.on_done)

        if admission is not None and (error := admission()) is not None:
            request.fail(error)
            return []
        return [request]

    def _on_replies(self, ended: Request, on_done: OnDone, replies: list[bytes]) -> None:
        """Pass on the replies of the running request, and wake the worker for the next request.

        If the running request has failed with CLUSTERDOWN, give that error to all waiting requests at once.
        Without this, each of them would wait for a leader in turn, until its own timeout."""
        on_done(replies)

        while self.waiting and isinstance(ended.failure, Unavailable):
            request, _ = self.waiting.popleft()
            request.end(replies[-1:] * len(request.commands))

        if self.waiting:
            self._wake()
