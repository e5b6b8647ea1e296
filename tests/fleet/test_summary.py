"""~LEDGER: a node's own ledger, looked at piece by piece."""

from __future__ import annotations

import json
from typing import Any

import pytest

from super_node.clients.request import ClientRequest
from super_node.fleet.summary import MIN_SCANNED, SHOWN, LedgerSummary
from super_node.machine.machine import Machine
from tests.ledger.findings_support import allow_maintenance, check
from tests.ledger.ledger_driver import Driver
from tests.support.clock import START_MS
from tests.support.policy import members_json, policy_json


@pytest.fixture
def machine() -> Machine:
    """With 1,200 followers, of which w-7 misses its turns."""
    made = Machine("test")
    joins = [[b"FOLLOWER", b"JOIN", b"w-%d" % n, b"1.0", b"a:1"] for n in range(1200)]
    made.apply_commands(1, 1, START_MS, [[b"~TERM", b"1", policy_json(), members_json("node-1")], *joins])
    for number in (1, 2):
        at, reports = (
            START_MS + number * 10,
            [[b"FOLLOWER", b"REPORT", b"w-%d" % n, b"%d" % number, b""] for n in range(1200) if n != 7],
        )
        opened = [b"~OPEN", b"%d" % number, b"%d" % at, b"1", policy_json()]
        made.apply_commands(made.applied_index + 1, 1, at, [opened, *reports])
        made.apply_commands(
            made.applied_index + 1, 1, at, [[b"~CLOSE", b"%d" % number, b"1", b"0", b"node-1"]]
        )
    return made


def asked(summary: LedgerSummary) -> list[Any]:
    """Where the answer will be."""
    answers: list[Any] = []

    def done(replies: list[bytes]) -> None:
        answers.append(json.loads(replies[0].split(b"\r\n", 1)[1]))

    summary.take(ClientRequest([[b"~LEDGER"]], True, 3, done), 0.0)
    return answers


def test_it_looks_at_some_followers_in_each_turn(machine: Machine) -> None:
    summary = LedgerSummary(machine)
    assert not summary.advance()  # nobody asks
    first = asked(summary)
    turns = 1
    while summary.advance():
        turns += 1
        second = asked(summary)
        assert not first
    assert turns == -(-1201 // MIN_SCANNED) and first == second
    fleet = first[0]["fleet"]
    assert (fleet["active"], len(fleet["top"])) == (1201, SHOWN)
    assert fleet["close_to_ban"] == [{"id": "w-7", "misses_in_row": 2, "ban_threshold": 3}]
    assert [(each["interval"], each["hit"], each["missed"]) for each in first[0]["intervals"]] == [
        (1, 1200, 1),
        (2, 1200, 1),
    ]
    assert first[0]["interval"] is None


def test_a_snapshot_tells_of_the_intervals_too(machine: Machine) -> None:
    loaded = Machine.load("test", machine.dump())
    summary = LedgerSummary(loaded)
    answer = asked(summary)
    while summary.advance():
        pass
    assert [each["missed"] for each in answer[0]["intervals"]] == [1, 1]
    assert [each["hit"] for each in answer[0]["intervals"]] == [1200, 1200]


def test_turns_that_need_no_report_are_counted_apart() -> None:
    book = Driver()
    book.take_office("node-1")
    book.join("silent", "quick", "resting")
    check(book, "web", "talking", "mended", "gone")
    allow_maintenance(book)
    for name in ("resting", "mended"):
        book.ok("FOLLOWER AWAY", name, "now", 60, "new disks")
    book.ok("FOLLOWER LEAVE", "gone")
    book.open()
    check(book, "silent", "late")  # from the next interval on
    book.report("quick", "talking")
    summary = LedgerSummary(book.machine())
    for _ in range(2):
        answer = asked(summary)
        summary.advance()
        assert {"expected": 7, "answered": 2, "tested": 2, "away": 2}.items() <= answer[0]["interval"].items()
