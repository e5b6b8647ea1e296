"""Passes the ledger's changes from the worker to the projector thread, which writes them to MongoDB.

The *worker* is the thread that runs the Raft loop, and only it may read the *ledger*: the replicated state of
the scored services. Once MongoDB has a batch, the leader proposes the internal command ~PROJECTED with the
batch's last log index. Applying it removes the batch from the ledger's queue of changes (`ledger.outbox`).
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable

from super_node.ledger.notification.leases import Lease
from super_node.ledger.outbox import Pause, ProjectionBatch
from super_node.ledger.projection import next_batch, rewrite_batch
from super_node.ledger.state import Ledger

# Limits how much the worker copies at a time. Scoring a service changes about two rows, its result and its
# balance, so a batch covers about 1,000 services.
ROWS_PER_BATCH = 2400
# An *import* is a run of `fleet apply`, which enrolls the services in a spreadsheet.
IMPORT_GAP_MS = 500  # an import counts as finished once it has sent no change for this long
MAX_IMPORT_WAIT_MS = 20_000  # the longest time for which the projector waits for an import


class ProjectorFeed:
    """Hands batches of the leader's ledger from the worker thread to the projector thread.

    It implements ProjectionSource (database/projector.py). The worker calls serve() and reset(). The argument
    `wake` wakes the worker.
    """

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self.pauses: tuple[Pause, ...] = ()  # the times during which MongoDB was disabled; for any thread

        # Both threads change these attributes while they hold `_changed`.
        self._changed = threading.Condition()
        self._is_waiting = False  # whether the projector is waiting in pull()
        self._begin: int | None = None  # the argument of that pull()
        self._batch: ProjectionBatch | None = None  # the batch that pull() returns next
        self._written_index: int | None = None  # reported by written(), but not yet proposed as ~PROJECTED
        self._proposed_index = 0  # the index in the last proposed ~PROJECTED
        self._closed = False

        # The worker sets these attributes, and the projector reads them.
        self._applied: int | None = None  # see applied_index()
        self._projected = 0  # the index in the last applied ~PROJECTED
        self._cluster_id = ""

        # Only the worker uses these attributes.
        self._lease: Lease | None = None  # the lease of `fleet apply`, as last seen
        self._import_began = -math.inf  # when the latest import began, in monotonic milliseconds
        self._import_until = -math.inf  # when it counts as finished, unless it sends another change

    # --- Called by the projector ---

    def pull(self, begin: int | None, timeout_s: float) -> ProjectionBatch | None:
        """Return the next batch, and wait up to `timeout_s` for it. See ProjectionSource.pull."""
        with self._changed:
            if self._closed:
                return None

            self._is_waiting = True
            self._begin = begin
            self._batch = None
            if self._applied is not None:  # otherwise the worker has nothing to serve
                self._wake()
            self._changed.wait_for(lambda: self._batch is not None or self._closed, timeout_s)
            self._is_waiting = False

            batch = self._batch
            self._batch = None
            return batch

    def written(self, upto_index: int) -> None:
        """Report that MongoDB has everything up to this index, so that the worker proposes ~PROJECTED."""
        with self._changed:
            self._written_index = upto_index
        self._wake()

    def applied_index(self) -> int | None:
        """Return the applied index at the last serve(), or None unless this node leads with a quorum."""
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
        """Give the waiting projector a batch. Return a new index to propose as ~PROJECTED, or None.

        Call this only on a leader that has applied an entry of its own term. Pass None as `applied_index`
        while the leader cannot reach a quorum.
        """
        self._applied = applied_index
        self._projected = ledger.outbox.projected_index
        self._cluster_id = cluster_id
        self.pauses = ledger.outbox.pauses

        # `is_behind` means that MongoDB has changes that the nodes have lost, for example by returning to a
        # VM snapshot. Writing would overwrite those changes before the command `restore` can recover them.
        if ledger.lineage.is_behind:
            return None
        if self._is_importing(ledger, now) or (not self._is_waiting and self._written_index is None):
            return None

        with self._changed:
            written_index = self._written_index
            self._written_index = None
            if written_index is not None:
                self._proposed_index = written_index

            # Wait until the last batch's ~PROJECTED is applied, or else the same rows would be written twice.
            if self._is_waiting and self._batch is None and self._projected >= self._proposed_index:
                if self._begin is None:  # otherwise the projector is refilling MongoDB, from row `_begin` on
                    self._batch = next_batch(ledger, ROWS_PER_BATCH)
                else:
                    self._batch = rewrite_batch(ledger, ROWS_PER_BATCH, self._begin)
                if self._batch is not None:
                    self._changed.notify_all()
            return written_index

    def _is_importing(self, ledger: Ledger, now: float) -> bool:
        """Return whether the projector should wait, because `fleet apply` is sending changes.

        The projector would compete with those changes for the CPU. It waits at most MAX_IMPORT_WAIT_MS for
        one import. Each change renews the import's lease, which replaces the object `ledger.fleet_lease`."""
        if ledger.fleet_lease is not self._lease:
            if now >= self._import_until:
                self._import_began = now
            self._lease = ledger.fleet_lease
            self._import_until = now + IMPORT_GAP_MS
        return now < min(self._import_until, self._import_began + MAX_IMPORT_WAIT_MS)

    def reset(self) -> None:
        """Discard the pending batch and the index from written(), because this node is no longer leader."""
        with self._changed:
            self._written_index = None
            self._proposed_index = 0
            self._batch = None
            self._applied = None

    def close(self) -> None:
        """Make pull() return at once from now on. Any thread may call this."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()
