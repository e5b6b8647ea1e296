"""The projector is the thread that copies the ledger's changes to MongoDB, and retries after any failure.

The ledger is the part of the replicated state that has the scored services, their points and their pay. The
code calls a scored service a *follower*. Only the leader's projector writes. For each batch, it does this:

1. Pull the batch from the outbox, which is the ledger's queue of changed rows (ledger/outbox.py).
2. Write the services' outcomes in each interval, and then their balances.
3. Write the checkpoint: the document that records up to which Raft log index MongoDB is complete.
4. Have the leader propose the internal command ~PROJECTED, which removes the batch from the outbox. The index
   in the last such command is the ledger's *projected index*.

After a failure between these steps, the same rows are written again. LedgerWriter makes that harmless.

The projector compares the checkpoint with the ledger when the node becomes leader, and after every failure.
Before every batch, and while it is idle, it checks that nobody else has changed the checkpoint.

- If the checkpoint is behind the projected index, MongoDB was wiped, restored from a backup, or disabled for
  a while. The projector then does a *rewrite*: it writes everything that the ledger still has.
- If the checkpoint is ahead of the Raft log, the nodes have lost entries, for example by returning to a VM
  snapshot. MongoDB then has a *later history* of this cluster, and the projector writes nothing.
- If the checkpoint belongs to another cluster, the projector writes nothing. The exception is a cluster that
  was restored from that other cluster's backup. It takes over the database (database/successors.py).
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
# After a rewrite, the projector *rechecks*: it repeats the rewrite after each of these delays. The operator
# may still be restoring or deleting data in MongoDB, which would undo a part of the rewrite.
RECHECK_DELAYS_S = (1.0, 5.0, 60.0)
IDLE_SLEEP_S = 0.02  # keeps the thread from spinning if the source returns None at once


class ProjectionSource(Protocol):
    """The projector's interface to the node. Only the projector thread calls these methods."""

    def pull(self, begin: int | None, timeout_s: float) -> ProjectionBatch | None:
        """Return the oldest rows that are not yet written, and wait up to `timeout_s` if there are none.

        Return None if there is nothing to write, or if the node is stopping or is not the leader. The same
        rows are returned again until `written` has taken effect.

        If `begin` is set, return a part of a rewrite instead, whether MongoDB has its rows or not. The part
        has the rows of the ledger's large tables from row number `begin` on, and its `next_ordinal` is the
        `begin` of the next part. The first part also has all rows of the small tables.
        """

    def written(self, upto_index: int) -> None:
        """Propose ~PROJECTED, which records that MongoDB has everything up to this log index.

        Do nothing if the node is not the leader."""

    def applied_index(self) -> int | None:
        """Return the last applied log index, or None if this node may not write to MongoDB.

        A node may write if it is the leader, reaches a quorum, and has applied an entry of its own term. It
        then has everything that an earlier leader could have written."""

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
        `foreign_confirm_s` is how long another writer's data must persist before it is reported. The delay
        avoids a false alarm on a deposed leader that has seen the next leader's checkpoint.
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
        self._chunk_rows = chunk_rows
        self._poll_s = poll_s
        self._foreign_confirm_s = foreign_confirm_s
        self._wall_ms = wall_ms
        self._monotonic_s = monotonic_s

        # The id of the cluster that was restored from this one and has taken over the database, or "".
        self.successor_id = ""
        # The checkpoint of a later history, if one was found. server/successor_watch.py reports it in the
        # Raft log, which stops all payouts.
        self.later_history: StoredHistory | None = None
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None

        # Only the projector thread uses the following attributes.
        self._client: driver.MongoClient[Document] | None = None
        self._writer: LedgerWriter | None = None
        self._is_verified = False  # whether MongoDB was compared with the ledger since the last failure
        self._known_pauses: tuple[Pause, ...] = ()  # the pauses at that comparison
        self._checkpoint: Checkpoint | None = None  # as last read or written during this leadership
        self._rewrite_position: int | None = None  # where the rewrite continues; None if there is no rewrite
        self._recheck_delays_s: list[float] = []  # the RECHECK_DELAYS_S that are left
        self._recheck_at_s: float | None = None  # when the rewrite is repeated
        self._outage_since_s: float | None = None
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
                chunk_rows=self._chunk_rows,
                keep_going=self._may_write,
            )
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
                self._source.pull(None, self._poll_s)  # only waits, until this node may have become leader
                return IDLE_SLEEP_S
            if self.state == "disabled":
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
                self._watch_checkpoint(writer)
            elif not self._write(writer, batch):
                return IDLE_SLEEP_S
        except InterruptedWriteError:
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
        if (pauses := self._pauses()) != self._known_pauses:
            self._known_pauses = pauses
            self._rewrite_position = None
        if pauses and pauses[-1].until is None:  # the source does not know yet that MongoDB is enabled again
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

        # A new leader takes over the rechecks that the former leader has left unfinished.
        if self._checkpoint is None and checkpoint is not None and checkpoint.look_again:
            self._recheck_delays_s = list(RECHECK_DELAYS_S)
            self._schedule_recheck()

        is_inherited = checkpoint is not None and succeeds(cluster_id, checkpoint.cluster_id)
        writer.ensure_indexes(self._ttl_days, is_inherited=is_inherited)
        self._start_rewrite_if_behind(checkpoint, projected)

        self._checkpoint = checkpoint
        if checkpoint is None or checkpoint.cluster_id in ("", cluster_id):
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
        """Raise ForeignDataError if the database belongs to another cluster, or has a later history."""
        if checkpoint is not None:
            stored = checkpoint.applied_index
            if succeeds(checkpoint.cluster_id, cluster_id):
                self.successor_id = checkpoint.cluster_id

            is_ours = checkpoint.cluster_id in ("", cluster_id)
            # A restored cluster may take over its predecessor's database, unless the predecessor has written
            # to the database since the restore.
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

        if writer.has_reward_beyond(applied):
            raise ForeignDataError(f"it has followers changed after this cluster's last log index {applied}")

    def _start_rewrite_if_behind(self, checkpoint: Checkpoint | None, projected: int) -> None:
        """Start a rewrite if the checkpoint is behind the ledger, or behind its own last known value."""
        expected_index = max(projected, _index(self._checkpoint))
        if _index(checkpoint) >= expected_index:
            return

        if self._rewrite_position is None:
            self._log_rewrite(checkpoint, expected_index)
        # If the checkpoint is unchanged, a rewrite that a failure has interrupted continues where it was.
        if self._rewrite_position is None or _position(checkpoint) != _position(self._checkpoint):
            self._rewrite_position = 0
        self._recheck_delays_s = list(RECHECK_DELAYS_S)

    def _watch_checkpoint(self, writer: LedgerWriter) -> None:
        """Read the checkpoint while there is nothing to write, to notice another writer soon.

        That writer could be a restored copy of this cluster, and the two could then make the same payout."""
        if self._monotonic_s() < self._watch_at_s or not self._may_write():
            return
        self._watch_at_s = self._monotonic_s() + self._poll_s
        if _position(writer.read_checkpoint()) != _position(self._checkpoint):
            self._is_verified = False

    def _note_later_history(self, checkpoint: Checkpoint | None, *, differs: bool = False) -> None:
        if checkpoint is not None and checkpoint.cluster_id == self._source.cluster_id():
            self.later_history = checkpoint.history(differs=differs)

    def _predates_pause(self, checkpoint: Checkpoint | None) -> bool:
        """Return whether the checkpoint lacks the changes from a time during which MongoDB was disabled."""
        return any(_index(checkpoint) < pause.applied_index for pause in self._known_pauses)

    def _log_rewrite(self, checkpoint: Checkpoint | None, expected_index: int) -> None:
        # A pause explains why MongoDB is behind only if this leader has never seen a checkpoint from after
        # that pause. If it has, MongoDB has lost data since.
        if self._predates_pause(checkpoint) and self._predates_pause(self._checkpoint):
            logger.info("MongoDB at %s was disabled: writing everything that the ledger has", self._address)
            return

        stored = _index(checkpoint)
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

        Return False if MongoDB must be compared with the ledger again."""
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
            if self._rewrite_position is not None:
                return True
            self._schedule_recheck()

        if not self._write_checkpoint(writer, upto, self._checkpoint):
            self._is_verified = False
            return False

        self._meter.database_written_s = self._wall_ms() / 1000
        self._source.written(upto)
        return True

    def _write_rewrite_part(self, writer: LedgerWriter, batch: ProjectionBatch) -> None:
        """Write one part of a rewrite."""
        upto = batch.upto_index
        if self._rewrite_position == 0:
            writer.announce_rewrite(upto)
        if self._predates_pause(self._checkpoint):
            writer.write_pauses(self._known_pauses, batch.rewards)

        # Newer rows are still in the outbox, and are written from there.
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
        summaries = [record.interval for record in batch.records]
        projected = self._source.projected_index()
        try:
            # MongoDB already has rows that the outbox still queues. Either a batch is being repeated, or the
            # rows are from a later history, which must not be mixed with these rows.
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
        """Advance the checkpoint. Return False if the stored checkpoint is not the expected one."""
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
        """Log the line if the state changes. Repeat it every REMINDER_S while an operator must act."""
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
    """Return the checkpoint's fields that change when somebody writes to the database."""
    return None if checkpoint is None else (checkpoint.applied_index, checkpoint.cluster_id)


def _author(checkpoint: Checkpoint) -> str:
    return f"written by node {checkpoint.written_by} at {checkpoint.at}"
