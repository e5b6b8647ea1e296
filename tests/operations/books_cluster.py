"""A cluster in this process that a test can restart from a snapshot, and restore from MongoDB."""

from __future__ import annotations

import contextlib
from typing import Any
from unittest import mock

from super_node.database.writer import InterruptedWriteError, LedgerWriter
from super_node.ledger.projection import next_batch
from super_node.machine.machine import Machine
from super_node.restore import roll_forward
from super_node.restore.from_mongodb.reading import BackupLedger, read_later
from super_node.settings import DatabaseSettings, Settings
from tests.support.local_cluster import SLOW_POLICY, LocalCluster


class FragileCluster(LocalCluster):
    """Has daily periods of three turns, and a backup from their beginning."""

    def __init__(self, rules: int, uri: str, client: Any) -> None:
        super().__init__(rules, **SLOW_POLICY)
        self._client, self._database = client, DatabaseSettings(uri, "books_model")
        self._has_written, self._requests = False, 0
        self.begin_periods()
        self.back_up()

    def restart(self) -> None:
        """Continue from a snapshot."""
        before, self.machine = self.machine, Machine.load("test", self.machine.dump())
        assert self.machine.digest() == before.digest()

    def back_up(self) -> None:
        self._backup = [*self.machine.dump()]

    def project(self, requests: int = 10**9) -> None:
        """Write to MongoDB as the projector does. With few requests, each has one document."""
        if not self._has_written:  # an earlier example has used the database
            database, self._has_written = self._client[self._database.name], True
            for name in database.list_collection_names():
                database[name].delete_many({})
        self._requests, chunk_rows = requests, 1 if requests < 1000 else 1000
        writer = LedgerWriter(
            self._client, self._database.name, "test", 1, chunk_rows=chunk_rows, keep_going=self._may_write
        )
        with contextlib.suppress(InterruptedWriteError):
            while batch := next_batch(self.machine.ledger, 10**6):
                writer.insert_outcomes(batch.intervals, [each.interval for each in batch.records])
                writer.write_rows(batch.rows)
                writer.write_rewards(batch.rewards)
                expected = writer.read_checkpoint()
                # After a recent checkpoint, a restore would wait for the cluster's next write.
                assert writer.write_checkpoint(batch.upto_index, 0, expected=expected)
                self.ok("~PROJECTED", batch.upto_index)

    def _may_write(self) -> bool:
        self._requests -= 1
        return self._requests >= 0

    def restore(self, warning: str | None = None) -> roll_forward.RecoveredChanges:
        """Continue from the backup and from what MongoDB has."""
        machine, rules = Machine.load("test", self._backup), self.machine.rules
        backup = BackupLedger(machine.ledger, machine.applied_index, machine.at_ms, "test", "")
        found = read_later(self._database, backup), "continued", warning
        with (
            mock.patch.object(roll_forward, "_ask_mongodb", return_value=found),
            mock.patch.object(roll_forward, "time", mock.Mock(time_ns=lambda: self.now_ms * 10**6)),
        ):
            changes = roll_forward.roll_forward(
                mock.Mock(machine=machine), Settings(), (), mock.Mock(), mock.Mock()
            )
        self.machine = Machine.load("test", machine.dump())
        self.ok("~RULES", rules)
        return changes
