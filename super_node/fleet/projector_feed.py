"""Passes the ledger's changes from the worker to the projector thread, which writes them to MongoDB."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable

from super_node.ledger.notification.leases import Lease
from super_node.ledger.outbox import Pause, ProjectionBatch
from super_node.ledger.projection import next_batch, rewrite_batch
from super_node.ledger.state import Ledger

ROWS_PER_BATCH = 2400  # what the worker copies per iteration: the rows of about 1,000 turns
IMPORT_GAP_MS, MAX_IMPORT_WAIT_MS = 500, 20_000


class ProjectorFeed:
    """Hands batches of the leader's ledger from the worker thread to the projector thread.

    It implements ProjectionSource (database/projector.py). The worker calls serve() and reset(). The argument
    `wake` wakes the worker.
    """

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._changed = threading.Condition()
        self._wanted = False  # whether the projector waits
        self._begin: int | None = None  # for a part of the whole register, from this ordinal on
        self._batch: ProjectionBatch | None = None
        self._to_acknowledge: int | None = None
        self._acknowledged = 0
        self._applied: int | None = None
        self._projected = 0
        self._cluster_id = ""
        self.pauses: tuple[Pause, ...] = ()  # the outbox's; any thread may read it
        self._closed = False
        self._lease: Lease | None = None  # of `fleet apply`, as last seen
        self._import_began = self._import_until = -math.inf

    # --- Called by the projector ---

    def pull(self, begin: int | None, timeout_s: float) -> ProjectionBatch | None:
        """Return the next batch, and wait up to `timeout_s` for it. See ProjectionSource.pull."""
        with self._changed:
            if self._closed:
                return None
            self._wanted, self._begin, self._batch = True, begin, None
            if self._applied is not None:  # otherwise the worker has nothing to serve
                self._wake()
            self._changed.wait_for(lambda: self._batch is not None or self._closed, timeout_s)
            self._wanted = False
            batch, self._batch = self._batch, None
            return batch

    def written(self, upto_index: int) -> None:
        """Report that MongoDB has everything up to this index, so that the worker proposes ~PROJECTED."""
        with self._changed:
            self._to_acknowledge = upto_index
        self._wake()

    def applied_index(self) -> int | None:
        """Return the applied index at the last serve(), or None unless this node is a leader with a quorum."""
        return self._applied

    def projected_index(self) -> int:
        """Return the index up to which MongoDB is complete, according to the ledger."""
        return self._projected

    def cluster_id(self) -> str:
        """Return the cluster's random id, or "" if it has none yet."""
        return self._cluster_id

    # --- Called by the worker ---

    def serve(
        self, ledger: Ledger, applied_index: int | None, cluster_id: str, now: float = 0.0
    ) -> int | None:
        """Give the waiting projector a batch if there is one. Call while leading and established.

        applied_index: None while the quorum does not answer. Returns an index for ~PROJECTED if the
        projector reported one. A new batch waits until the former one's ~PROJECTED is applied: else the
        same rows would be written twice for nothing.
        """
        self._applied, self._projected = applied_index, ledger.outbox.projected_index
        self._cluster_id = cluster_id
        self.pauses = ledger.outbox.pauses

        # The cluster was restored to an older state. Its rows would overwrite newer ones that a restore needs.
        if ledger.lineage.is_behind:
            return None
        if self._is_importing(ledger, now) or (not self._wanted and self._to_acknowledge is None):
            return None

        with self._changed:
            report, self._to_acknowledge = self._to_acknowledge, None
            if report is not None:
                self._acknowledged = report
            if self._wanted and self._batch is None and self._projected >= self._acknowledged:
                if self._begin is None:
                    self._batch = next_batch(ledger, ROWS_PER_BATCH)
                else:
                    self._batch = rewrite_batch(ledger, ROWS_PER_BATCH, self._begin)
                if self._batch is not None:
                    self._changed.notify_all()
            return report

    def _is_importing(self, ledger: Ledger, now: float) -> bool:
        """Return whether `fleet apply` is sending changes, each of which renews its lease.

        The projector would compete with those changes for the CPU, so it waits, up to MAX_IMPORT_WAIT_MS."""
        if ledger.fleet_lease is not self._lease:
            if now >= self._import_until:
                self._import_began = now
            self._lease, self._import_until = ledger.fleet_lease, now + IMPORT_GAP_MS
        return now < min(self._import_until, self._import_began + MAX_IMPORT_WAIT_MS)

    def reset(self) -> None:
        """Discard the projector's batch and report, because this node is no longer the leader."""
        with self._changed:
            self._to_acknowledge = None
            self._acknowledged = 0
            self._batch = None
            self._applied = None

    def close(self) -> None:
        """Make pull() return at once from now on. Any thread may call this."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()
