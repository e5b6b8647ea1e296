"""A backup from before a period's end gets that period's shares and payout from MongoDB."""

from __future__ import annotations

import contextlib
from copy import copy
from typing import Any
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.database.writer import InterruptedWriteError
from super_node.demo.mongodb import EmbeddedServer
from super_node.machine.machine import Machine
from super_node.restore.from_mongodb.reading import BackupLedger, read_later
from super_node.restore.roll_forward import roll_forward
from super_node.runtime.rules import NEWEST, Rules
from super_node.settings import Settings
from tests.database.test_later import Projected, few
from tests.fleet.test_calendar import configure
from tests.ledger.ledger_driver import Driver
from tests.ledger.periods_support import TIMES, TOTALS, finish, page, pay, shares, states
from tests.ledger.test_periods import enroll, refused, steps, take, turns
from tests.support.examples import examples


def restore(lost: Projected, backup: BackupLedger) -> Driver:
    book = copy(lost.run.book)
    book.ledger, book.index = lost.restore(backup), book.index + 10
    return book


def cut_short(lost: Projected, chunks: int) -> None:
    lost.chunks = chunks
    with contextlib.suppress(InterruptedWriteError):
        lost.project()


@pytest.mark.parametrize("chunks", [*range(3, 12), 100])
def test_a_period_is_not_paid_again_wherever_the_projection_is_cut_short(
    server: EmbeddedServer, client: Any, chunks: int
) -> None:
    lost = Projected(server.uri, client, chunk_rows=1)
    book = enroll(lost.run.book, count=3)
    turns(book, 1)
    lost.project()
    backup = lost.backup()
    turns(book, 2)
    finish(book)
    assert pay(book, "x", 0) == {"a": 20}
    cut_short(lost, chunks + 9)  # the first requests are of the outcomes
    restored = restore(lost, backup)
    if states(restored)[0] == "closed":
        assert shares(restored, 0) == shares(book, 0)
    if restored.info("a")["claimed"]:
        finish(restored)
        assert refused(restored, "PERIOD START", "y", 0, "{}", "run")
        assert pay(restored, "x", 0) == {"a": 20} and restored.info("a")["claimed"] == 20
        [found], [was] = (each.read("REWARD PAYOUTS", "x") for each in (restored, book))
        assert (found["plan"], found["totals"]) == (was["plan"], TOTALS.decode())
        assert found["rules"] == was["rules"]
        assert restored.read("MONEY PAGE", "x", 0) == page()
    else:
        assert chunks < 100


@pytest.mark.parametrize("lacking", ["payouts", "audit"])
def test_a_backup_from_before_the_upgrade_gets_a_payout_with_its_rules_version(
    server: EmbeddedServer, client: Any, lacking: str
) -> None:
    lost = Projected(server.uri, client)
    book = enroll(lost.run.book, count=3)
    turns(book, 1)
    lost.project()
    backup, machine = lost.backup(), Machine("test")
    machine.ledger, machine.rules = backup.ledger, Rules.PERIODS
    turns(book, 2)
    finish(book)
    pay(book, "x", 0)
    lost.project()
    later = read_later(lost.settings, backup)._replace(**{lacking: ()}, journal=())  # it is written last
    with mock.patch("super_node.restore.roll_forward._ask_mongodb", return_value=(later, "continued", "")):
        roll_forward(mock.Mock(machine=machine), Settings(), (), mock.Mock(), mock.Mock())
    assert machine.ledger.payout_records["x"].of_period.rules == NEWEST
    assert machine.rules >= Rules.PAYOUT_RULES


@pytest.mark.parametrize("chunks", range(1, 7))
def test_a_correction_counts_once_wherever_the_projection_is_cut_short(
    server: EmbeddedServer, client: Any, chunks: int
) -> None:
    lost = Projected(server.uri, client, chunk_rows=1)
    book = enroll(lost.run.book, count=3)
    for seen in ("+++", "rrr", "+++", "+++"):
        turns(book, 1, a=seen)
    finish(book)
    lost.project()
    backup = lost.backup()
    book.do("FLEET EXCUSE", "dns", "-6s", "-5s", "our DNS", "FOLLOWER", "a")
    cut_short(lost, chunks)
    restored = restore(lost, backup)
    times = restored.ledger.timesheet_of(restored.ledger.followers.by_id["a"]).times
    assert tuple(sum(shares(restored, n)[0][name] for n in (0, 1)) for name in TIMES) == times
    corrected = restored.json("PERIOD LIST")["periods"][-1]["corrected_at"]
    assert bool(corrected) == bool(shares(restored, 0)[0]["maintenance_ms"])  # else it gets no back pay


def test_half_of_a_new_plan_leaves_the_periods_in_order(server: EmbeddedServer, client: Any) -> None:
    lost = Projected(server.uri, client)
    configure(lost.run.book, "2026-12-05T12:00", "day")
    lost.project()
    backup = lost.backup()
    configure(lost.run.book, "2026-12-05T13:00")
    cut_short(lost, 1)
    restored = restore(lost, backup)
    configure(restored, "2026-12-30T12:00")
    assert [each["period"] for each in restored.json("PERIOD LIST")["periods"]] == ["2026-12", "2026-12-05"]


@settings(few, max_examples=examples(10))
@given(st.lists(steps, max_size=8), st.lists(steps, min_size=10, max_size=20))
def test_the_restored_periods_are_as_the_lost_ones_were(
    server: EmbeddedServer, client: Any, before: list[tuple[Any, ...]], after: list[tuple[Any, ...]]
) -> None:
    lost = Projected(server.uri, client, chunk_rows=100)
    book = enroll(lost.run.book)
    for step in before:
        take(book, step)
    backup = lost.backup()
    for step in after:
        take(book, step)
    lost.project()
    restored = restore(lost, backup)
    assert restored.json("PERIOD LIST") == book.json("PERIOD LIST")
    assert restored.ledger.pay_pages == book.ledger.pay_pages
    for step in [("wait", 0), ("wait", 5000), ("finish",)]:
        take(book, step)
        take(restored, step)
        for n in range(len(states(book))):
            assert shares(restored, n) == shares(book, n)


@settings(few, max_examples=examples(10))
@given(
    st.lists(steps, max_size=8),
    st.lists(steps, min_size=6, max_size=14),
    st.integers(0, 40),
    st.integers(0, 12),
)
def test_the_shares_add_up_after_a_projection_that_was_cut_short(
    server: EmbeddedServer,
    client: Any,
    before: list[tuple[Any, ...]],
    after: list[tuple[Any, ...]],
    rows: int,
    chunks: int,
) -> None:
    lost = Projected(server.uri, client)
    book = enroll(lost.run.book, count=55)
    book.at_ms += 1
    for step in before:
        take(book, step)
    lost.project()
    backup = lost.backup()
    for step in after:
        take(book, step)
    lost.project(rows)
    cut_short(lost, chunks)
    restored = restore(lost, backup)
    restored.at_ms += 5000
    finish(restored)
    follower, found = (
        restored.ledger.followers.by_id["a"],
        [shares(restored, n) for n in range(len(states(restored)))],
    )
    assert all(sum(each[name] for each in some for name in TIMES) <= 5000 for some in found)
    totals = [sum(each[name] for some in found for each in some) for name in (*TIMES, "points")]
    assert totals == [*restored.ledger.timesheet_of(follower).times, follower.balance + follower.claimed]
