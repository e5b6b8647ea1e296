"""Keeps the reply to NOTICE WORK, because every page of the staff shows counts from it."""

from __future__ import annotations

import time
from collections.abc import Callable

from super_node.commands import RefusedError
from super_node.ledger.notification.work_replies import WorkFacts
from super_node.status import NodeStatus, why_no_quorum
from super_node.web.reader import WorkerAsker

ROWS_A_SECOND = 10_000  # a large ledger is read less often
_PATIENCE_S = 1.5  # then the page is shown without the facts


class WorkCache:
    """Any thread may use it."""

    def __init__(self, reader: WorkerAsker, status: Callable[[], NodeStatus]) -> None:
        self._reader = reader
        self._status = status
        self._facts: WorkFacts | None = None
        self._fresh_until = -float("inf")

    def expire(self) -> None:
        """Make the next page read the facts again."""
        self._fresh_until = -float("inf")

    def get(self, tolerance_s: float) -> WorkFacts | None:
        """Return facts that have been stale for at most this long; None if the cluster does not reply."""
        now = time.monotonic()
        if why_no_quorum(self._status()):
            return None
        if now >= self._fresh_until + tolerance_s:
            # Set before the read, so that concurrent pages do not each cause one.
            self._fresh_until = now + (self._facts.size / ROWS_A_SECOND if self._facts else 0)
            try:
                self._facts = self._reader.client(_PATIENCE_S).notice.work()
            except RefusedError:
                self._facts = None
        return self._facts
