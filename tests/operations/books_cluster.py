"""A cluster in this process that a test can interrupt, restart from a snapshot, and restore from MongoDB."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import Any
from unittest import mock

import hiredis

from super_node.cli.backup import roll_forward
from super_node.database.later import Backup, read_later
from super_node.database.writer import InterruptedWriteError, LedgerWriter
from super_node.fleet.calendar import due_plan
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.period_commands import due_closing
from super_node.machine.machine import Machine
from super_node.runtime.rules import Rules
from super_node.settings import DatabaseSettings, PayoutSettings, Settings
from tests.cli.fleet.fleet_support import LocalCluster, is_read
from tests.support.policy import policy_json

TURNS = 3  # of a day
_TURN_MS = DAY_MS // TURNS
_POLICY = {"interval_ms": _TURN_MS, "ban_threshold": 1000}


class ClientKilledError(Exception):
    """The client exits before it sends its next command."""


class FragileCluster(LocalCluster):
    """Has daily periods. user: who sends the commands; "" for the default user."""

    def __init__(self, rules: int, uri: str, client: Any) -> None:
        super().__init__(rules, **_POLICY)
        self.user, self._client, self._database = "", client, DatabaseSettings(uri, "books_model")
        self._has_written, self._requests = False, 0
        self.do.now_ms += DAY_MS - self.do.now_ms % DAY_MS
        self.ok(*due_plan(self.do.machine.ledger.periods, PayoutSettings(period="day"), self.do.now_ms))
        self.back_up()

    def _answer(self, *words: str) -> Any:
        """A real client retries after BUSY, and the leader books meanwhile."""
        if words[:2] == ("MONEY", "BANK") and self.do.machine.rules < Rules.BANK_BOOKINGS:
            return hiredis.ReplyError("ERR the cluster does not know a command yet")  # as the leader replies
        by = ("~BY", self.user, "admin") if self.user and words[0] != "RAFT" and not is_read(words) else ()
        reply = super()._answer(*by, *words)
        if isinstance(reply, Exception) and str(reply).startswith("BUSY"):
            self.finish_booking()
        return reply

    def live_a_day(self, misses: dict[str, int]) -> None:
        """These followers miss their first turns."""
        for turn in range(TURNS):
            self.live_a_turn([name for name, count in misses.items() if turn < count])

    def live_a_turn(self, down: Sequence[str]) -> None:
        ledger = self.do.machine.ledger
        number = ledger.intervals.last + 1
        self.ok("~OPEN", number, self.do.now_ms + _TURN_MS, 1, policy_json(**_POLICY))
        for name in [each for each in ledger.intervals.open.turns if each not in ("node-1", *down)]:
            self.ok("FOLLOWER", "REPORT", name, number, "")
        self.do.now_ms += _TURN_MS
        self.ok("~CLOSE", number, 1, 0, "node-1")
        while closing := due_closing(ledger, self.do.now_ms):
            self.ok("~FINISH", closing.number)
        if planned := due_plan(ledger.periods, PayoutSettings(period="day"), self.do.now_ms):
            self.ok(*planned)

    def interrupt(self, operation: Callable[[], object], when: Callable[[Sequence[str]], bool]) -> bool:
        """Run an operation until `when` is true of its next write. Return whether that has happened."""

        def before(words: Sequence[str]) -> None:
            if not is_read(words) and when(words):
                raise ClientKilledError

        with mock.patch.object(self, "before", before), contextlib.suppress(ClientKilledError):
            operation()
            return False
        return True

    def finish_booking(self) -> None:
        """Do what the leader does while the books lag behind."""
        while self.do.machine.ledger.books.queue:
            self.ok("MONEY", "BOOK")

    def restart(self) -> None:
        """Continue from a snapshot."""
        before, self.do.machine = self.do.machine, Machine.load("test", self.do.machine.dump())
        assert self.do.machine.digest() == before.digest()

    def back_up(self) -> None:
        self._backup = [*self.do.machine.dump()]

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
            while batch := self.do.machine.ledger.pull(10**6):
                writer.insert_outcomes(batch.intervals, [each.interval for each in batch.records])
                writer.write_rows(batch.rows)
                writer.write_rewards(batch.rewards)
                expected = writer.read_checkpoint()
                assert writer.write_checkpoint(batch.upto_index, self.do.now_ms, expected=expected)
                self.ok("~PROJECTED", batch.upto_index)

    def _may_write(self) -> bool:
        self._requests -= 1
        return self._requests >= 0

    def restore(self, warning: str | None = None) -> roll_forward.RecoveredChanges:
        """Continue from the backup and from what MongoDB has."""
        machine, rules = Machine.load("test", self._backup), self.do.machine.rules
        backup = Backup(machine.ledger, machine.applied_index, machine.at_ms, "test", "")
        found = read_later(self._database, backup), "continued", warning
        with (
            mock.patch.object(roll_forward, "_ask_mongodb", return_value=found),
            mock.patch.object(roll_forward, "time", mock.Mock(time_ns=lambda: self.do.now_ms * 10**6)),
        ):
            changes = roll_forward.roll_forward(
                mock.Mock(machine=machine), Settings(), (), mock.Mock(), mock.Mock()
            )
        self.do.machine = Machine.load("test", machine.dump())
        self.ok("~RULES", rules)
        return changes
