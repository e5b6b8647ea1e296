"""What MongoDB knows of the time after a backup comes back into the backup's ledger."""

from __future__ import annotations

import contextlib
from datetime import UTC, datetime
from functools import partial
from typing import Any
from unittest.mock import Mock, patch

import msgspec
import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from pymongo.monitoring import CommandListener

from super_node.database.client import new_client
from super_node.database.writer import InterruptedWriteError, LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.enrollment.followers import KEPT_OUTCOMES, FollowerRow
from super_node.ledger.points.claims import PayoutRow
from super_node.ledger.projection import next_batch, rewrite_batch
from super_node.ledger.state import Actor, Context, InvariantError, Ledger
from super_node.machine.machine import Machine
from super_node.restore.from_mongodb.history import apply_history
from super_node.restore.from_mongodb.reading import (
    BackupLedger,
    HistoryUnreachableError,
    InUseError,
    NothingLaterError,
    OtherLedgerError,
    read_later,
)
from super_node.runtime.rules import NEWEST
from super_node.settings import DatabaseSettings
from tests.ledger.findings_support import allow_maintenance, check, close, findings, last
from tests.ledger.ledger_driver import execute
from tests.ledger.test_properties import Run, administration, steps
from tests.support.examples import examples
from tests.support.ports import free_port


class Projected:
    """A ledger, the database that it is written to, and what each follower's sums were after each entry."""

    def __init__(self, uri: str, client: Any, chunk_rows: int = 3) -> None:
        self.run = Run()
        allow_maintenance(self.run.book)
        self.settings = DatabaseSettings(uri, "later")
        client.drop_database(self.settings.name)  # what the last one wrote
        self.chunks = 10**9  # so many more requests reach MongoDB
        self.writer = LedgerWriter(
            client, self.settings.name, "test", 1, chunk_rows=chunk_rows, keep_going=self._keep_going
        )
        self.sums = [(0, sums(self.ledger))]

    def _keep_going(self) -> bool:
        self.chunks -= 1
        return self.chunks >= 0

    @property
    def ledger(self) -> Ledger:
        return self.run.book.ledger

    def do(self, sequence: list[tuple[Any, ...]]) -> None:
        for step in sequence:
            if step[0] == "projected":
                self.project(step[1])
            else:
                self.run.step(step)
            self.sums.append((self.run.book.index, sums(self.ledger)))

    def project(self, max_rows: int = 10**6) -> None:
        """Writes one batch as the projector does."""
        batch, book = next_batch(self.ledger, max_rows), self.run.book
        if batch is None:
            return
        self.writer.insert_outcomes(batch.intervals, [record.interval for record in batch.records])
        self.writer.write_rows(batch.rows)
        self.writer.write_rewards(batch.rewards)
        expected = self.writer.read_checkpoint()
        assert self.writer.write_checkpoint(batch.upto_index, book.at_ms, expected=expected)
        book.ok("~PROJECTED", batch.upto_index)

    def backup(self) -> BackupLedger:
        return BackupLedger(copy_of(self.ledger), self.run.book.index, self.run.book.at_ms, "test", "")

    def restore(self, backup: BackupLedger) -> Ledger:
        later = read_later(self.settings, backup)
        apply_history(backup.ledger, later, Context(later.last_index + 1, 1, self.run.book.at_ms, NEWEST))
        return copy_of(backup.ledger)


def copy_of(ledger: Ledger) -> Ledger:
    """The ledger as a snapshot keeps it."""
    machine = Machine("test")
    machine.ledger, machine.rules = ledger, NEWEST
    return Machine.load("test", machine.dump()).ledger


def sums(ledger: Ledger) -> dict[str, tuple[int, ...]]:
    return {
        each.id: (each.balance, each.earned - each.penalties, each.claimed, each.adjusted)
        for each in ledger.followers.in_order
    }


def pay(ledger: Ledger, name: str, context: Context, followers: set[str]) -> Any:
    """What REWARD PAYOUT would answer, its claims in any order, and the sums after it: of these followers."""
    ledger = copy_of(ledger)
    answer = execute(ledger, [b"REWARD", b"PAYOUT", name.encode(), b"0"], context)
    if isinstance(answer, list):
        answer = sorted([who, points] for who, points in answer[2] if who in followers)
    return answer, {who: each for who, each in sums(ledger).items() if who in followers}


few = settings(
    max_examples=examples(30), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture]
)
names = st.integers(0, 5)
payouts = st.one_of(
    st.tuples(st.just("REWARD START"), names, st.integers(1, 20), st.sampled_from(["all", "outside"]), names),
    st.tuples(st.sampled_from(["REWARD UNDO", "REWARD PAYOUT"]), names, st.just(0)),
    st.tuples(st.just("REWARD PAID"), names),
)
owners = st.sampled_from(["a", "b", "e"])
terms = st.one_of(
    st.tuples(st.just("FOLLOWER CHECK"), owners, st.sampled_from(["tcp://a:1", "http://b/", "OFF"])),
    st.tuples(st.just("FOLLOWER WEIGHT"), owners | st.just("node-1"), st.integers(1, 3)),
    st.tuples(st.just("FOLLOWER AWAY"), owners, st.sampled_from(["now", "+700"]), st.just(600), st.just("x")),
    st.tuples(st.sampled_from(["FOLLOWER BACK", "FOLLOWER RETIRE"]), owners),
)
sequences = st.lists(steps | payouts | terms | administration, max_size=60)


def test_a_restore_recovers_announcements_and_browser_edits(server: EmbeddedServer, client: Any) -> None:
    lost = Projected(server.uri, client)
    lost.do([("OWNER SET", "ann"), ("FLEET POST", "gone", "Old", ""), ("FLEET POST", "a", "Typo", "")])
    backup = lost.backup()
    lost.run.book.actor = Actor("olga", "admin", in_browser=True)
    lost.do([("OWNER SET", "ann", "NAME", "Ann"), ("FLEET UNPOST", "gone"), ("FLEET POST", "a", "New", "x")])
    lost.project()
    restored = lost.restore(backup)
    assert [(each.field, each.user) for each in restored.edits.of("owner", "ann")] == [("name", "olga")]
    assert restored.announcements.by_id == {"a": lost.ledger.announcements.by_id["a"]}


@few
@example([], [("REWARD START", 0, 1, "all", 0), ("join", "a", "1.0"), ("adjust", "a", 1, 0)])
@example(
    [("join", "a", "1.0"), ("OWNER SET", "ann"), ("leave", "a"), ("wait", 600_000), ("join", "a", "1.0")],
    [
        *[("FOLLOWER SET", "a", "OWNER", owner) for owner in ("ann", "")],
        *[("remove", "a"), ("wait", 300_000), ("FLEET EXCUSE", 1, "-9m", "-4m", "because")],
        *[("FOLLOWER SET", "a", "CHECK", "tcp://c:1"), ("FLEET ANNOUNCE", "w", "+60", "5m", "x")],
        ("OWNER SET", "ann", "HOLDER", "Meyer AG", "STREET", "Seeweg", "TOWN", "Bern", "COUNTRY", "CH"),
    ],
)
@given(sequences, sequences)
def test_a_restored_ledger_is_as_the_lost_one_was(
    server: EmbeddedServer, client: Any, before: list[tuple[Any, ...]], after: list[tuple[Any, ...]]
) -> None:
    lost = Projected(server.uri, client)
    lost.do(before)
    backup = lost.backup()
    lost.do(after)
    lost.project()
    restored, run = lost.restore(backup), lost.run.book
    assert sums(restored) == sums(lost.ledger)
    for each in lost.ledger.followers.in_order:
        found = restored.followers.by_id[each.id]
        for field in (
            *FollowerRow.__struct_fields__,
            "banned_at",
            "answered",
            "missed",
            "excused",
            "timesheet",
            "departed",
        ):
            assert getattr(found, field) == getattr(each, field), field
        assert found.latest_outcomes() == each.latest_outcomes()
    assert restored.claims == lost.ledger.claims
    assert restored.adjustments == lost.ledger.adjustments
    assert restored.terms.latest == lost.ledger.terms.latest
    assert (restored.owners, restored.terms.windows) == (lost.ledger.owners, lost.ledger.terms.windows)
    excused = [
        {name: each.excused_ms for name, each in its.excuses.items()} for its in (restored, lost.ledger)
    ]
    assert excused[0] == excused[1]
    assert restored.audit_trail.entries == lost.ledger.audit_trail.entries
    assert restored.outbox.lag() == 0
    again = Context(10**6, 9, run.at_ms, NEWEST)
    for name, record in lost.ledger.payout_records.items():
        found = restored.payout_records[name]
        assert [getattr(found, field) for field in PayoutRow.__struct_fields__] == [
            getattr(record, field) for field in PayoutRow.__struct_fields__
        ]
        # Typed again, it goes on, or says that nothing is left to do. Who joined after it had begun may be in
        # it now.
        begun_with = {each.id for each in lost.ledger.followers.in_order[: lost.ledger.payouts[name].total]}
        answers = [pay(ledger, name, again, begun_with) for ledger in (lost.ledger, restored)]
        assert answers[0] == answers[1]


@few
@given(sequences, sequences, st.integers(0, 20), st.integers(0, 10))
def test_what_a_projection_that_was_cut_short_has_left_counts_too(
    server: EmbeddedServer,
    client: Any,
    before: list[tuple[Any, ...]],
    after: list[tuple[Any, ...]],
    rows: int,
    chunks: int,
) -> None:
    lost = Projected(server.uri, client)
    lost.do(before)
    lost.project()
    backup = lost.backup()
    lost.do(after)
    lost.project(rows)
    known = lost.ledger.outbox.projected_index
    lost.chunks = chunks
    with contextlib.suppress(InterruptedWriteError):
        lost.project()
    restored = lost.restore(backup)
    # The entry that was projected last may stand between two steps.
    first = max(number for number, (index, _) in enumerate(lost.sums) if index <= known)
    for name, found in sums(restored).items():
        assert found in [each.get(name) for _, each in lost.sums[first:]], name


@few
@given(st.integers(0, 7), st.integers(0, 7), st.integers(0, 30), st.integers(0, 6), st.booleans())
def test_no_turn_is_paid_twice_wherever_the_pieces_of_a_close_are_cut(
    server: EmbeddedServer, client: Any, before: int, after: int, rows: int, chunks: int, exceptions: bool
) -> None:
    """before, after: how many entries of the close come before the backup, and after it."""
    lost, fleet = Projected(server.uri, client), [f"w{number}" for number in range(10)]
    book, close = lost.run.book, [("~CLOSE", 1, 1, 0, "node-1", "node-2"), *[("~PIECE", 1)] * 5]
    book.join(*fleet)
    book.open(outcomes="exceptions" if exceptions else "all")
    book.report(*fleet)
    lost.project()
    with patch("super_node.ledger.turns.interval_commands.PIECE", 2):
        lost.do(close[:before])
        backup = lost.backup()
        lost.do(close[before : before + after])
        lost.project(rows)
        lost.chunks = chunks
        with contextlib.suppress(InterruptedWriteError):
            lost.project()
        book.ledger, book.index = lost.restore(backup), book.index + 10
        lost.do(close)  # refused, as far as nothing is left to do
    earned = {book.info(name)["earned"] for name in fleet}
    assert book.ledger.intervals.open is None and book.read("INTERVAL SHOW", 1)["answered"] == 12
    # What a close that came after the backup has not brought to MongoDB is lost, like all else.
    assert earned == {10} if before else earned <= {0, 10}


@pytest.mark.parametrize("pieces_before", [0, 1])
def test_terms_that_came_during_an_interval_count_from_the_next_one_on(
    server: EmbeddedServer, client: Any, pieces_before: int
) -> None:
    """The backup is of an open interval, or of one between two pieces of its close."""
    lost = Projected(server.uri, client)
    book, seen = lost.run.book, {"a": "+++", "b": "+++", "c": "+++"}
    check(book, "a", "b", "c")
    book.ok("FOLLOWER WEIGHT", "a", 2)
    book.open()
    with patch("super_node.ledger.turns.interval_commands.PIECE", 2):
        if pieces_before:
            book.close("node-1", "node-2", b"FOUND", msgspec.msgpack.encode(findings(seen)))
        lost.project()
        backup = lost.backup()
        book.ok("FOLLOWER WEIGHT", "a", 5)
        book.ok("FOLLOWER AWAY", "b", "now", 60, "new disks")
        book.ok("FOLLOWER CHECK", "c", "OFF")
        lost.project()
        book.ledger, book.index = lost.restore(backup), book.index + 10
        if pieces_before:
            lost.do([("~PIECE", 1)] * 2)
        else:
            close(book, seen, "node-1", "node-2")
    assert [last(book, name) for name in "abc"] == [("hit", 20), ("hit", 10), ("hit", 10)]
    book.open()
    close(book, seen, "node-1", "node-2")
    assert [last(book, name) for name in "abc"] == [("hit", 50), ("excused", 0), ("missed", -5)]


def test_a_newcomer_of_which_mongodb_has_no_row_yet_is_checked(server: EmbeddedServer, client: Any) -> None:
    """Its row comes with its last change, which is in a later batch."""
    lost = Projected(server.uri, client)
    book = lost.run.book
    lost.project()
    backup = lost.backup()
    check(book, "new")
    book.open()
    close(book, {"new": "+++"})
    lost.project(1)
    assert client[lost.settings.name]["rewards"].find_one({"_id": "new"}) is None
    book.ledger, book.index, book.interval = lost.restore(backup), book.index + 10, 0
    lost.project()
    assert client[lost.settings.name]["rewards"].find_one({"_id": "new"})["state"] == "active"
    book.open()
    close(book, {"new": "+++"})
    assert last(book, "new") == ("hit", 10)


def test_a_leave_and_a_miss_of_the_backup_do_not_outlive_later_ones(
    server: EmbeddedServer, client: Any
) -> None:
    lost = Projected(server.uri, client)
    book = lost.run.book

    def ban() -> None:
        check(book, "a")
        for _ in range(3):
            book.open()
            close(book, {"a": "rrr"}, "node-1", "node-2")
        assert book.info("a")["state"] == "banned"

    ban()
    book.ok("FOLLOWER LEAVE", "a")
    backup = lost.backup()
    book.at_ms += 600_000
    book.round("node-1", "node-2")
    ban()
    lost.project()
    book.ledger, book.index = lost.restore(backup), book.index + 10
    book.at_ms += 600_000
    book.open()
    close(book, {"a": "+++"}, "node-1", "node-2")
    assert (book.info("a")["state"], book.info("a")["last_miss"]) == ("active", None)


def test_each_follower_gets_its_own_last_turns_back(server: EmbeddedServer, client: Any) -> None:
    lost = Projected(server.uri, client)
    book = lost.run.book
    book.join("a")
    backup = lost.backup()
    for number in range(80):
        if number == 40:
            book.ok("FOLLOWER LEAVE", "a")
        book.round("node-1", "node-2", *(["a"] if number < 40 and number % 5 else []))
    lost.project()
    before, after = lost.ledger.known("a"), lost.restore(backup).known("a")
    assert after.latest_outcomes() == before.latest_outcomes() and len(after.latest_outcomes()) == 32
    assert after.timesheet == before.timesheet


def test_many_followers_that_left_fit_into_the_shortest_pipeline_that_a_server_allows(
    server: EmbeddedServer, client: Any
) -> None:
    lost = Projected(server.uri, client, chunk_rows=1000)
    book, left = lost.run.book, [f"f-{number}" for number in range(210)]
    book.join(*left)
    backup = lost.backup()
    book.round("node-1", "node-2", *left)
    for name in left:
        book.ok("FOLLOWER LEAVE", name)
    for _ in range(KEPT_OUTCOMES + 1):
        book.round("node-1", "node-2")
    lost.project()
    listener = Mock(spec=CommandListener)
    with patch(
        "super_node.restore.from_mongodb.reading.new_client", partial(new_client, event_listeners=[listener])
    ):
        restored = lost.restore(backup)
    for name in left:
        assert restored.known(name).latest_outcomes() == lost.ledger.known(name).latest_outcomes() != []
    assert max(len(call.args[0].command.get("pipeline", ())) for call in listener.started.mock_calls) <= 50


def test_a_follower_that_the_backup_lacks_keeps_outages_from_before_its_last_join(
    server: EmbeddedServer, client: Any
) -> None:
    lost = Projected(server.uri, client)
    book, backup = lost.run.book, lost.backup()
    book.join("a")
    for _ in range(2):
        book.ok("FOLLOWER LEAVE", "a")
        book.round("node-1", "node-2")
        book.join("a")
        book.round("node-1", "node-2", "a")
    lost.project()
    restored = lost.restore(backup)
    assert len(restored.timesheet_of(restored.known("a")).past_outages()) == 2
    assert restored.known("a").timesheet == lost.ledger.known("a").timesheet


def test_a_wiped_database_gets_all_terms_again(server: EmbeddedServer, client: Any) -> None:
    lost = Projected(server.uri, client)
    stored = client[lost.settings.name]["terms"]
    check(lost.run.book, "a", "b")
    lost.project()
    older = stored.find_one({"_id": "a"})
    lost.run.book.ok("FOLLOWER WEIGHT", "a", 3)
    lost.project()
    whole = list(stored.find().sort("_id"))
    assert [each["weight"] for each in whole] == [3, 1]
    stored.delete_many({})
    stored.insert_one(older)
    batch = rewrite_batch(lost.ledger, 1000, 0)
    assert batch is not None and lost.writer.rewrite(batch.rewards, batch.rows) == 2
    assert list(stored.find().sort("_id")) == whole


@pytest.fixture(name="lost")
def _lost(server: EmbeddedServer, client: Any) -> Projected:
    """One interval is closed, and MongoDB has it."""
    lost = Projected(server.uri, client)
    lost.do(
        [("join", "a", "1.0"), ("open", 1, True), ("report", "a", 0), ("close", False, []), ("projected", 9)]
    )
    return lost


def test_a_ledger_that_was_restored_once_is_known_again(lost: Projected, client: Any) -> None:
    """Its intervals tell, though the database belongs to a cluster with another id by now."""
    checkpoint = client[lost.settings.name]["projection"]
    checkpoint.update_one({}, {"$set": {"cluster_id": "another"}})
    backup = lost.backup()._replace(cluster_id="its own")
    assert read_later(lost.settings, backup).last_interval == 1
    client[lost.settings.name]["summary"].delete_many({})
    with pytest.raises(OtherLedgerError, match="another cluster named test"):
        read_later(lost.settings, backup)


def test_another_ledger_is_left_alone(lost: Projected, client: Any) -> None:
    database, backup = client[lost.settings.name], lost.backup()
    empty = DatabaseSettings(lost.settings.uri, "later_empty")
    with pytest.raises(NothingLaterError, match="later_empty is empty"):
        read_later(empty, backup)
    with pytest.raises(OtherLedgerError, match="with another name"):
        read_later(lost.settings, backup._replace(cluster_name="other"))
    database["summary"].update_one({}, {"$inc": {"term": 1}})
    with pytest.raises(OtherLedgerError, match="another cluster named test"):
        read_later(lost.settings, backup)
    database["summary"].update_one({}, {"$inc": {"term": -1}})
    database["projection"].update_one({}, {"$inc": {"applied_index": -1}})
    with pytest.raises(OtherLedgerError, match="restored to a state from before the backup"):
        read_later(lost.settings, backup)
    database["projection"].update_one({}, {"$set": {"format": 99}})
    with pytest.raises(OtherLedgerError, match="newer release"):
        read_later(lost.settings, backup)


def test_a_cluster_that_still_writes_is_noticed(lost: Projected) -> None:
    def writes(_more: int) -> None:
        lost.run.book.join("b")
        lost.project()

    with pytest.raises(InUseError, match="stop its nodes first"):
        read_later(lost.settings, lost.backup(), writes)


def test_a_cluster_that_wrote_just_now_gets_the_time_to_write_again(lost: Projected, client: Any) -> None:
    at = {"$set": {"at": datetime.now(UTC)}}
    client[lost.settings.name]["projection"].update_one({}, at)
    pauses: list[float] = []

    def pause(seconds: float) -> None:
        pauses.append(seconds)
        if len(pauses) == 2:
            lost.run.book.join("b")
            lost.project()

    with pytest.raises(InUseError):
        read_later(lost.settings, lost.backup(), pause=pause)
    client[lost.settings.name]["projection"].update_one({}, at)
    read_later(lost.settings, lost.backup(), pause=pauses.append)
    assert len(pauses) == 2 + 4  # two intervals of 2 s


def test_a_mongodb_that_is_away_is_named(lost: Projected) -> None:
    uri = f"mongodb://somebody:secret@127.0.0.1:{free_port()}/?serverSelectionTimeoutMS=50"
    with pytest.raises(HistoryUnreachableError, match="is away") as raised:
        read_later(DatabaseSettings(uri), lost.backup())
    assert "secret" not in str(raised.value)


def test_what_a_correction_left_of_an_outage_is_restored_once(server: EmbeddedServer, client: Any) -> None:
    lost = Projected(server.uri, client)
    lost.do([("join", "a", "1.0")])
    backup, book = lost.backup(), lost.run.book
    book.ok("FOLLOWER LEAVE", "a")
    for _ in range(5):
        book.round()
    book.join("a")
    book.round("a")
    book.do("FLEET EXCUSE", "x", "-1h", "-8s", "storm")
    lost.project()
    everything = rewrite_batch(lost.ledger, 10**6, 0)
    lost.writer.rewrite(everything.rewards, everything.rows)
    assert lost.restore(backup).known("a").timesheet == lost.ledger.known("a").timesheet


def test_waiting_own_claims_and_their_marks_are_restored(server: EmbeddedServer, client: Any) -> None:
    lost = Projected(server.uri, client)
    book = lost.run.book
    book.join("a")
    book.do("REWARD ADJUST", "a", 100, "a gift", "x")
    for name in ("old, paid before", "old, paid after", "old"):
        book.do("REWARD CLAIM", "a", 1, name)
    book.do("REWARD SETTLE", "a", "old, paid before")
    backup = lost.backup()
    for name in ("new, paid", "new"):
        book.do("REWARD CLAIM", "a", 1, name)
    for name in ("old, paid after", "new, paid"):
        book.do("REWARD SETTLE", "a", name)
    lost.project()
    waiting, marks = book.read("REWARD UNPAID"), lost.ledger.own_claims.paid
    book.ledger = lost.restore(backup)
    assert book.read("REWARD UNPAID") == waiting and [each[2] for each in waiting] == ["old", "new"]
    assert book.ledger.own_claims.paid == marks and book.info("a")["balance"] == 95


@pytest.mark.parametrize("rewritten", [3, 4])
def test_a_payout_is_not_restored_before_all_of_its_claims_are_rewritten(
    server: EmbeddedServer, client: Any, rewritten: int
) -> None:
    lost = Projected(server.uri, client)
    book = lost.run.book
    book.join(*"abcd")
    book.round(*"abcd")
    lost.project()
    backup = lost.backup()
    book.do("REWARD PAYOUT", "january", 0)
    # MongoDB is as at the backup, and the leader begins to rewrite it.
    part = rewrite_batch(lost.ledger, rewritten, 0)
    lost.writer.rewrite(part.rewards, part.rows)
    if rewritten == 4:
        assert sums(lost.restore(backup)) == sums(lost.ledger)
    else:
        with pytest.raises(InvariantError, match=r"january .* claims"):
            lost.restore(backup)
