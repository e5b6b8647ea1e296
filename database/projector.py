"""The projector is the thread that copies the ledger's changes to MongoDB, and retries after any failure.

The *ledger* is the part of the replicated state that has the scored services, their points and their pay. In
names, a *follower* is such a service, and an *outcome* is its result in one scoring interval. A *row* is a
record of the ledger that becomes one document. Only the leader's projector writes. For each batch, it does
this:

1. Pull the batch from the *outbox*, which is the ledger's queue of changed rows (ledger/outbox.py).
2. Write the outcomes and the other rows, and then the services' balances (the collection `rewards`).
3. Write the *checkpoint*: the document that records up to which Raft log index MongoDB is complete.
4. Have the leader propose the internal command ~PROJECTED with that index, which removes the batch from the
   outbox. The index in the last applied ~PROJECTED is the *projected index*.

After a failure between these steps, the same rows are written again. LedgerWriter makes that harmless.

So normally: projected index <= the checkpoint's index <= the leader's applied index. The projector verifies
this when the node becomes leader, and after every failure. Before every batch, and while it is idle, it also
checks that the checkpoint is still the one that it has last read or written. Three things can be wrong:

- The checkpoint is behind the projected index. MongoDB was wiped, restored from a backup, or disabled for a
  while. The projector then does a *rewrite*: it writes all rows that the ledger still has, queued or not.
- The checkpoint is ahead of the Raft log. The nodes have lost entries, for example by returning to a VM
  snapshot. MongoDB then has a *later history* of this cluster, and the projector writes nothing.
- The checkpoint has another cluster's id, and the projector writes nothing. But if this cluster was restored
  from that cluster's backup, this cluster is the *successor* and the other is its *predecessor*. A successor
  takes over the database (database/successors.py).

*Foreign data* means a later history or another cluster's data.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from typing import Protocol

from super_node.database import driver
from super_node.database.client import Connection, DatabaseConfigError
from super_node.database.documents import Document
from super_node.database.faults import fault_of
from super_node.database.successors import succeeds
from super_node.database.writer import (
    Checkpoint,
    ForeignDataError,
    InterruptedWriteError,
    LedgerWriter,
    NewerFormatError,
    RefusedDocumentError,
)
from super_node.ledger.lineage import StoredHistory
from super_node.ledger.outbox import Pause, ProjectionBatch
from super_node.settings import redact_uri
from super_node.status.meter import DATABASE, Meter
from super_node.status.problems import FOREIGN_FIX

logger = logging.getLogger(__name__)

THREAD_NAME = "projector"
FIRST_RETRY_S = 0.1
MAX_RETRY_S = 5.0
REMINDER_S = 60.0  # how often to log a failure that needs an operator, so that it is not overlooked
# After a rewrite, the projector *rechecks*: it repeats the rewrite after each of these delays, because the
# operator may still be restoring or deleting data in MongoDB. If a recheck finds documents missing, the
# delays start over.
RECHECK_DELAYS_S = (1.0, 5.0, 60.0)
MIN_CHUNK_ROWS = 50  # each timeout halves the size of a request, down to this, until MongoDB has caught up
IDLE_SLEEP_S = 0.02  # keeps the thread from spinning if the source returns None at once


class ProjectionSource(Protocol):
    """The projector's interface to the node. Only the projector thread calls these methods."""

    def pull(self, begin: int | None, timeout_s: float) -> ProjectionBatch | None:
        """Return the oldest rows that are not yet written, and wait up to `timeout_s` if there are none.

        Return None if there is nothing to write, or if the node is stopping or is not the leader. The same
        rows are returned again until `written` has taken effect.

        During a rewrite, `begin` is a row number instead of None. The batch then comes from the ledger's
        tables instead of the outbox. It has a slice of each large table, such as the services, that starts at
        row `begin`. The batch for row 0 also has the small tables in full. The batch's `next_ordinal` is the
        `begin` for the next call, or None after the last slice.
        """

    def written(self, upto_index: int) -> None:
        """Propose ~PROJECTED, which records that MongoDB has everything up to this log index.

        Do nothing if the node is not the leader."""

    def applied_index(self) -> int | None:
        """Return the last applied log index, or None if this node may not write to MongoDB.

        A node may write if it is the leader, reaches a quorum, and has applied an entry of its own term. Its
        ledger then has every change that an earlier leader could have written to MongoDB."""

    def projected_index(self) -> int:
        """Return the index in the last applied ~PROJECTED, or 0. MongoDB should be complete up to it."""

    def cluster_id(self) -> str:
        """Return the cluster's random id, or "" until the first leader has chosen it."""


class Projector:
    """A node's projector thread, which can be started once.

    Any thread may call start() and stop(), and read the public attributes.
    """

    def __init__(
        self,
        source: ProjectionSource,
        client_factory: Callable[[], driver.MongoClient[Document]],
        database_name: str,
        cluster_name: str,
        node_id: int,
        *,
        uri: str,
        intervals_ttl_days: int,
        on_fatal: Callable[[str, BaseException], None],
        meter: Meter | None = None,
        is_enabled: Callable[[], bool] = lambda: True,
        on_disabled: Callable[[], None] = lambda: None,
        pauses: Callable[[], tuple[Pause, ...]] = tuple,
        chunk_rows: int = 1000,
        poll_s: float = 1.0,
        foreign_confirm_s: float = 3.0,
        wall_ms: Callable[[], int] = lambda: time.time_ns() // 1_000_000,
        monotonic_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """Prepare the thread. It connects to MongoDB only after start().

        `client_factory` is called in the thread, and again whenever a certificate file in `uri` changes.
        `on_fatal` receives the thread's name and the exception if a bug ends the thread.
        `is_enabled` returns the setting database.enabled.
        `on_disabled` closes the node's other connections to MongoDB.
        `pauses` returns the *pauses*, which are the spans of time during which database.enabled was false.
        `chunk_rows` is the maximum number of documents in one request to MongoDB.
        `poll_s` is how long one pull() waits, and how often an idle leader reads the checkpoint.
        `foreign_confirm_s` is how long foreign data must persist before it is reported. A deposed leader may
        see the next leader's checkpoint, which is ahead of its own log. The delay gives it time to step down.
        """
        self._source = source
        self._connection = Connection(uri, client_factory)
        self._database_name = database_name
        self._cluster_name = cluster_name
        self._node_id = node_id
        self._address = redact_uri(uri)  # for messages, without secrets
        self._ttl_days = intervals_ttl_days
        self._on_fatal = on_fatal
        self._meter = meter or Meter()
        self._is_enabled = is_enabled
        self._on_disabled = on_disabled
        self._pauses = pauses
        self._max_chunk_rows = chunk_rows
        self._chunk_rows = chunk_rows
        self._poll_s = poll_s
        self._foreign_confirm_s = foreign_confirm_s
        self._wall_ms = wall_ms
        self._monotonic_s = monotonic_s

        # The id of the cluster that was restored from this one and has taken over the database, or "".
        self.successor_id = ""
        # The checkpoint of a later history, if one was found. server/successor_watch.py records it in the
        # Raft log. The cluster then stops paying, because the lost entries may have paid the same money.
        self.later_history: StoredHistory | None = None
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None

        # Only the projector thread uses the following attributes.
        self._client: driver.MongoClient[Document] | None = None
        self._writer: LedgerWriter | None = None
        self._is_verified = False  # whether _verify() has passed since the last failure or change of leader
        self._known_pauses: tuple[Pause, ...] = ()  # the result of `pauses` at the last _verify()
        self._checkpoint: Checkpoint | None = None  # as last read or written during this leadership
        self._rewrite_position: int | None = None  # the `begin` for the next pull(); None outside a rewrite
        self._recheck_delays_s: list[float] = []  # the RECHECK_DELAYS_S that are left
        self._recheck_at_s: float | None = None  # when the next recheck is due; None if none is pending
        self._outage_since_s: float | None = None  # when writes began to fail; None while they succeed
        self._watch_at_s = 0.0  # when an idle leader next reads the checkpoint
        self._reminded_s = 0.0  # when the current failure was last logged
        self._retry_s = FIRST_RETRY_S
        self._suspected_since_s: float | None = None  # when foreign data was first seen

    @property
    def state(self) -> str:
        """The state of the connection to MongoDB.

        - ok: writes succeed, or this node is not the leader.
        - away: MongoDB is unreachable, or has a transient error.
        - refused: MongoDB rejects the login or the documents, or pymongo cannot be loaded.
        - foreign: the database has another cluster's ledger, or a later history of this cluster.
        - newer: a newer release has changed the format of the documents, so this release writes nothing.
        - disabled: database.enabled is false.
        """
        return self._meter.database_state

    def start(self) -> None:
        """Start the thread. Raises RuntimeError if it was started before."""
        if self._thread is not None:
            raise RuntimeError("the projector was started before")
        self._thread = threading.Thread(target=self.run, name=THREAD_NAME, daemon=True)
        self._thread.start()

    def stop(self, timeout_s: float = 5.0) -> bool:
        """Stop the thread, and wait for it to end.

        Return False if it is still in a call to MongoDB. It is a daemon, so it does not delay the exit."""
        self._stopping.set()
        if self._thread is None or self._thread is threading.current_thread():
            return True
        self._thread.join(timeout_s)
        return not self._thread.is_alive()

    def run(self) -> None:
        """Run the thread. MongoDB's errors are retried. Any other error is a bug, and goes to `on_fatal`."""
        try:
            while not self._stopping.is_set():
                sleep_s = self._iterate() if self._is_enabled() else self._stay_disconnected()
                if sleep_s:
                    self._stopping.wait(sleep_s)
        except Exception as bug:  # noqa: BLE001  it is passed on, never swallowed
            self._on_fatal(THREAD_NAME, bug)
        finally:
            self._connection.close()

    def _current_writer(self) -> LedgerWriter:
        """Return a writer that uses the current client. Raises DatabaseConfigError if the URI is invalid."""
        client = self._connection.client()
        if self._writer is None or client is not self._client:
            self._client = client
            self._writer = LedgerWriter(
                client,
                self._database_name,
                self._cluster_name,
                self._node_id,
                keep_going=self._may_write,
            )
        self._writer.chunk_rows = self._chunk_rows
        return self._writer

    def _may_write(self) -> bool:
        return not self._stopping.is_set() and self._is_enabled() and self._source.applied_index() is not None

    # --- One iteration ---

    def _stay_disconnected(self) -> float:
        if self.state != "disabled":
            self._reset()
            self._connection.close()
            self._on_disabled()
            self._meter.database_state = "disabled"
        return self._poll_s

    def _iterate(self) -> float:
        """Do the next piece of work, and return for how many seconds to sleep."""
        try:
            driver.load()  # Raft followers load pymongo too, so that a new leader can write at once
        except (ImportError, OSError) as error:  # for example during an upgrade, which must not stop the node
            self._report("refused", f"pymongo cannot be loaded: {error} – if this lasts, restart the node")
            return self._back_off()

        try:
            if self._source.applied_index() is None:
                self._reset()
                # This call is only a sleep. It ends early if the node becomes leader and has rows to write.
                self._source.pull(None, self._poll_s)
                return IDLE_SLEEP_S
            if self.state == "disabled":  # MongoDB has just been enabled again
                self._end_outage()

            writer = self._current_writer()
            is_recheck_due = self._recheck_at_s is not None and self._monotonic_s() >= self._recheck_at_s
            if (is_recheck_due or not self._is_verified) and not self._verify(writer):
                return IDLE_SLEEP_S
            if is_recheck_due:
                self._rewrite_position = 0
                self._recheck_at_s = None

            batch = self._source.pull(self._rewrite_position, self._poll_s)
            if batch is None:
                self._chunk_rows = self._max_chunk_rows
                self._watch_checkpoint(writer)
            elif not self._write(writer, batch):
                return IDLE_SLEEP_S
        except InterruptedWriteError:  # _may_write() has become false in the middle of a batch
            return 0.0
        except ForeignDataError as error:
            return self._found_foreign_data(error)
        except NewerFormatError as error:
            cause = f"a newer release has written database {self._database_name}: {error}"
            fix = (
                "writes to MongoDB are paused, and outcomes are queued in the replicated ledger; upgrade "
                "this node"
            )
            self._report("newer", f"MongoDB at {self._address}: {cause} – {fix}")
            return self._back_off()
        except (driver.errors.PyMongoError, RefusedDocumentError, DatabaseConfigError) as error:
            return self._failed(error)

        self._succeeded()
        return IDLE_SLEEP_S if batch is None else 0.0

    def _verify(self, writer: LedgerWriter) -> bool:
        """Compare MongoDB with the ledger, and start a rewrite if MongoDB is behind.

        Return False if the comparison must be retried soon. Raises ForeignDataError if this cluster must not
        write to the database."""
        # A new pause has left new gaps in MongoDB, so a rewrite that was under way must start over.
        if (pauses := self._pauses()) != self._known_pauses:
            self._known_pauses = pauses
            self._rewrite_position = None
        # The last pause has no end until the ledger has recorded that MongoDB is enabled again.
        if pauses and pauses[-1].until is None:
            return False

        # Read `projected` before the checkpoint. Otherwise `projected` could advance between the two reads,
        # and MongoDB would seem to be behind.
        projected = self._source.projected_index()
        checkpoint = writer.read_checkpoint()
        applied = self._source.applied_index()
        cluster_id = self._source.cluster_id()
        if applied is None or not cluster_id:
            return False

        self._reject_foreign_data(writer, checkpoint, cluster_id, applied, projected)

        # `_checkpoint` is None on a new leader. `look_again` means that the former leader had rechecks left.
        if self._checkpoint is None and checkpoint is not None and checkpoint.look_again:
            self._recheck_delays_s = list(RECHECK_DELAYS_S)
            self._schedule_recheck()

        # succeeds(a, b) is true if cluster a was restored from cluster b.
        is_inherited = checkpoint is not None and succeeds(cluster_id, checkpoint.cluster_id)
        writer.ensure_indexes(self._ttl_days, is_inherited=is_inherited)
        self._start_rewrite_if_behind(checkpoint, projected)

        self._checkpoint = checkpoint
        # A checkpoint from before release 0.3.0 has the id "", and counts as this cluster's.
        if checkpoint is None or checkpoint.belongs_to(cluster_id):
            self._is_verified = True
        else:  # take over the predecessor's database, by writing this cluster's id into the checkpoint
            self._is_verified = self._write_checkpoint(writer, checkpoint.applied_index, checkpoint)
        return self._is_verified

    def _reject_foreign_data(
        self,
        writer: LedgerWriter,
        checkpoint: Checkpoint | None,
        cluster_id: str,
        applied: int,
        projected: int,
    ) -> None:
        """Raise ForeignDataError if the database belongs to another cluster, or has a later history.

        `cluster_id`, `applied` and `projected` are this cluster's id, applied index and projected index."""
        if checkpoint is not None:
            stored = checkpoint.applied_index
            if succeeds(checkpoint.cluster_id, cluster_id):
                self.successor_id = checkpoint.cluster_id

            is_ours = checkpoint.belongs_to(cluster_id)
            # A restored cluster may take over its predecessor's database. But if the checkpoint is ahead of
            # `projected`, the predecessor has written changes since the restore, which this cluster lacks.
            may_take_over = succeeds(cluster_id, checkpoint.cluster_id) and stored <= projected
            if not is_ours and not may_take_over:
                raise ForeignDataError(
                    f"its checkpoint belongs to the cluster with the id {checkpoint.cluster_id}, not to "
                    f"{cluster_id}, {_author(checkpoint)}"
                )

            if checkpoint.history().is_ahead_of(applied, projected):
                self._note_later_history(checkpoint)
                raise ForeignDataError(
                    f"its checkpoint is at log index {stored}, {_author(checkpoint)}, but this cluster has "
                    f"written only up to {projected}, and its log ends at {applied}"
                )

        # Balances are written before the checkpoint, so they can reveal lost entries that it does not cover.
        if writer.has_reward_beyond(applied):
            raise ForeignDataError(f"it has followers changed after this cluster's last log index {applied}")

    def _start_rewrite_if_behind(self, checkpoint: Checkpoint | None, projected: int) -> None:
        """Start a rewrite if the checkpoint is behind `projected`, or has moved back since it was last seen.

        `checkpoint` was just read from MongoDB, and `self._checkpoint` is its previous value."""
        expected_index = max(projected, _index(self._checkpoint))
        if _index(checkpoint) >= expected_index:
            return

        if self._rewrite_position is None:
            self._log_rewrite(checkpoint, projected, expected_index)
        # Begin at row 0. Only a rewrite that a failure has interrupted continues where it was, provided that
        # nobody has changed the checkpoint meanwhile.
        if self._rewrite_position is None or _position(checkpoint) != _position(self._checkpoint):
            self._rewrite_position = 0
        self._recheck_delays_s = list(RECHECK_DELAYS_S)

    def _watch_checkpoint(self, writer: LedgerWriter) -> None:
        """Read the checkpoint while there is nothing to write, to notice another writer soon.

        The other writer could be a restored copy of this cluster. Until it is noticed, both clusters could
        pay the owners of the services for the same period."""
        if self._monotonic_s() < self._watch_at_s or not self._may_write():
            return
        self._watch_at_s = self._monotonic_s() + self._poll_s
        if _position(writer.read_checkpoint()) != _position(self._checkpoint):
            self._is_verified = False

    def _note_later_history(self, checkpoint: Checkpoint | None, *, differs: bool = False) -> None:
        """Set `later_history` if the checkpoint has this cluster's id.

        `differs` means that a stored document contradicts the ledger, whatever the checkpoint's index is."""
        if checkpoint is not None and checkpoint.cluster_id == self._source.cluster_id():
            self.later_history = checkpoint.history(differs=differs)

    def _predates_pause(self, checkpoint: Checkpoint | None) -> bool:
        """Return whether the checkpoint lacks the changes from a time during which MongoDB was disabled."""
        return any(_index(checkpoint) < pause.applied_index for pause in self._known_pauses)

    def _log_rewrite(self, checkpoint: Checkpoint | None, projected: int, expected_index: int) -> None:
        # MongoDB is expected to be behind after a pause. But if this leader has already seen a checkpoint
        # from after the pause (`self._checkpoint`), MongoDB had caught up, and has really lost data since.
        if self._predates_pause(checkpoint) and self._predates_pause(self._checkpoint):
            logger.info("MongoDB at %s was disabled: writing everything that the ledger has", self._address)
            return

        # The ledger keeps every row after `projected`, so nothing is lost if only those rows are missing.
        stored = _index(checkpoint)
        if stored >= projected:
            logger.info("MongoDB at %s has rolled back its last writes: writing them again", self._address)
            return

        logger.warning(
            "MongoDB database %s at %s was wiped or restored from a backup: it has log indexes up "
            "to %d, the ledger had written up to %d. All balances, claims, adjustments and terms "
            "are written again; outcomes, days and bans of log indexes %d to %d may be permanently "
            "missing there",
            self._database_name,
            self._address,
            stored,
            expected_index,
            stored + 1,
            expected_index,
        )

    def _write(self, writer: LedgerWriter, batch: ProjectionBatch) -> bool:
        """Write a batch, and then the checkpoint, so that a crash in between loses nothing.

        Return False if _verify() must run again before the next write."""
        has_new_pause = self._pauses() != self._known_pauses
        checkpoint = writer.read_checkpoint()
        if has_new_pause or _position(checkpoint) != _position(self._checkpoint):
            # MongoDB was disabled, wiped or restored meanwhile, or has another writer.
            self._is_verified = False
            return False

        upto = batch.upto_index
        if self._rewrite_position is None:
            self._write_queued(writer, batch, checkpoint)
        else:
            self._write_rewrite_part(writer, batch)
            self._rewrite_position = batch.next_ordinal
            if self._rewrite_position is not None:  # the checkpoint advances only after the last part
                return True
            self._schedule_recheck()

        if not self._write_checkpoint(writer, upto, self._checkpoint):
            self._is_verified = False
            return False

        self._meter.database_written_s = self._wall_ms() / 1000
        self._source.written(upto)
        return True

    def _write_rewrite_part(self, writer: LedgerWriter, batch: ProjectionBatch) -> None:
        """Write one part of a rewrite. Its `upto_index` is the ledger's projected index."""
        upto = batch.upto_index
        if self._rewrite_position == 0:
            writer.announce_rewrite(upto)
        if self._predates_pause(self._checkpoint):
            writer.write_pauses(self._known_pauses, batch.rewards)

        # Skip the rows that have changed after `upto`. They are still in the outbox, and are written later.
        missing_count = writer.rewrite(
            [follower for follower in batch.rewards if follower.applied_index <= upto],
            [row for row in batch.rows if row.applied_index <= upto],
        )
        if missing_count:
            self._recheck_delays_s = list(RECHECK_DELAYS_S)

    def _write_queued(
        self, writer: LedgerWriter, batch: ProjectionBatch, checkpoint: Checkpoint | None
    ) -> None:
        """Write the rows from the outbox. Raises ForeignDataError if MongoDB contradicts them."""
        summaries = [record.interval for record in batch.records]  # the totals of each closed interval
        projected = self._source.projected_index()
        try:
            # A checkpoint ahead of `projected` claims that MongoDB already has rows that are still queued.
            # Usually a failure came between steps 3 and 4, and the stored rows equal the queued rows. If they
            # differ, they are from a later history, and compare_replay raises ForeignDataError.
            if checkpoint is not None and checkpoint.applied_index > projected:
                writer.compare_replay(summaries, batch.rows, projected)
            writer.insert_outcomes(batch.intervals, summaries)
            writer.write_rows(batch.rows)
        except ForeignDataError:
            self._note_later_history(checkpoint, differs=True)
            raise
        writer.write_rewards(batch.rewards)

    def _schedule_recheck(self) -> None:
        if self._recheck_delays_s:
            self._recheck_at_s = self._monotonic_s() + self._recheck_delays_s.pop(0)
        else:
            self._recheck_at_s = None

    def _write_checkpoint(self, writer: LedgerWriter, upto: int, expected: Checkpoint | None) -> bool:
        """Advance the checkpoint to `upto`. Return False if the stored checkpoint is not `expected`."""
        cluster_id = self._source.cluster_id()
        is_recheck_pending = self._recheck_at_s is not None
        if not writer.write_checkpoint(
            upto,
            self._wall_ms(),
            expected=expected,
            cluster_id=cluster_id,
            look_again=is_recheck_pending,
            projected_index=self._source.projected_index(),
        ):
            return False

        stored = max(upto, _index(expected))
        self._checkpoint = Checkpoint(stored, self._node_id, None, cluster_id)
        return True

    # --- After an iteration ---

    def _reset(self) -> None:
        """Forget the checkpoint and the rewrite, because this node no longer writes."""
        self._is_verified = False
        self._checkpoint = None
        self._rewrite_position = None
        self._recheck_delays_s = []
        self._recheck_at_s = None
        self._end_outage()

    def _end_outage(self) -> None:
        self._outage_since_s = None
        self._suspected_since_s = None
        self.later_history = None
        self._retry_s = FIRST_RETRY_S
        self._meter.database_state = "ok"

    def _succeeded(self) -> None:
        """Record a successful iteration. If it ends an outage, log that."""
        if self._outage_since_s is not None:
            logger.info(
                "MongoDB at %s accepts writes again after %.1f s; writing the queued rows",
                self._address,
                self._monotonic_s() - self._outage_since_s,
            )
        self._end_outage()

    def _failed(self, error: Exception) -> float:
        """Report that MongoDB is unreachable or rejects a write. Return for how many seconds to sleep."""
        errors = driver.errors
        is_slow = isinstance(error, errors.PyMongoError) and error.timeout
        if is_slow and not isinstance(error, errors.ServerSelectionTimeoutError):
            self._chunk_rows = min(self._chunk_rows, max(self._chunk_rows // 2, MIN_CHUNK_ROWS))

        fault = fault_of(error, self._client)
        self._report(fault.state, f"MongoDB at {self._address} {fault.description} – {fault.fix}")
        return self._back_off()

    def _found_foreign_data(self, error: ForeignDataError) -> float:
        """Report foreign data once it has lasted `foreign_confirm_s`. Return the seconds to sleep."""
        now_s = self._monotonic_s()
        self._is_verified = False
        if self._suspected_since_s is None:
            self._suspected_since_s = now_s
        remaining_s = self._suspected_since_s + self._foreign_confirm_s - now_s
        if remaining_s > 0:
            return min(remaining_s, MAX_RETRY_S)

        contents = "the ledger of another or an earlier cluster"
        fix = FOREIGN_FIX
        if self.successor_id:
            fix = "That cluster was restored from this one, so do not delete its data: see `status`"
        elif self.later_history is not None:
            contents = "a later history of this cluster"
            fix = "It may have the only record of a payout, so keep it: `status` names the fix"
        self._report(
            "foreign",
            f"MongoDB at {self._address}: database {self._database_name} holds {contents}: {error}. Writes "
            f"to MongoDB are paused. {fix}",
        )
        return self._back_off()

    def _report(self, state: str, line: str) -> None:
        """Set the state, and log the line if the state is new.

        Every state but "away" needs an operator, so its line is logged again every REMINDER_S."""
        now_s = self._monotonic_s()
        if self.state != state or (state != "away" and now_s - self._reminded_s >= REMINDER_S):
            level = logging.WARNING if state == "away" else logging.ERROR
            self._meter.alert(DATABASE, line, level, logger)
            self._reminded_s = now_s

        if self._outage_since_s is None:
            self._outage_since_s = now_s
        self._meter.database_state = state

    def _back_off(self) -> float:
        """Return the seconds to sleep before the next attempt. The time doubles after each failure."""
        self._is_verified = False
        sleep_s = self._retry_s
        self._retry_s = min(self._retry_s * 2, MAX_RETRY_S)
        return sleep_s


def _index(checkpoint: Checkpoint | None) -> int:
    return 0 if checkpoint is None else checkpoint.applied_index


def _position(checkpoint: Checkpoint | None) -> tuple[int, str] | None:
    """Return the checkpoint's index and cluster id, which are compared to detect a change by others."""
    return None if checkpoint is None else (checkpoint.applied_index, checkpoint.cluster_id)


def _author(checkpoint: Checkpoint) -> str:
    return f"written by node {checkpoint.written_by} at {checkpoint.at}"
