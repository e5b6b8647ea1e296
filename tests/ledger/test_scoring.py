"""The shortcuts of scoring give the same bytes as the general code."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger import timekeeping
from super_node.ledger.enrollment.terms import AllTerms
from super_node.ledger.measurement import observations
from super_node.ledger.measurement.findings import FINDING, FindingCode
from super_node.ledger.measurement.why import Why
from tests.ledger.findings_support import allow_maintenance, check, close
from tests.ledger.ledger_driver import Driver
from tests.ledger.periods_support import plan
from tests.support.examples import examples


def eventful_history(seed: int) -> tuple[Driver, list[str]]:
    """Return a ledger after all that can divide a turn's time, and its digest after each interval."""
    rng, book, digests = random.Random(seed), Driver(), []
    book.take_office("node-1")
    allow_maintenance(book)
    plan(book, length_ms=19_000)
    check(book, *"abc")
    book.join(*"de")
    for number in range(60):
        book.open()
        for name in rng.sample("abcde", 4):
            book.do("FOLLOWER REPORT", name, book.interval, "")
        name = rng.choice("abcde")
        changes = [
            ("FOLLOWER AWAY", name, "+3", 1, "reboot"),
            ("FLEET ANNOUNCE", f"w{number}", "now", 1, "new rack"),
            ("FOLLOWER LEAVE", name),
            ("FOLLOWER RETIRE", name),
            ("FOLLOWER JOIN", name, "1.0"),
            ("FOLLOWER CHECK", name, "tcp://host:1"),
            ("FOLLOWER WEIGHT", name, 1 + number),
            ("~TERM", 1, book.policy, "[]"),
        ]
        book.do(*rng.choice(changes))
        book.at_ms += rng.choice([0] * 9 + [3000])
        close(
            book, {name: rng.choice(["+++"] * 9 + ["rrr", "+r?", "ccc"]) for name in book.ledger.terms.latest}
        )
        digests.append(book.digest())
        if number == 30:
            book.take_office(turn_every=3)
    return book, digests


@pytest.mark.parametrize("seed", range(examples(16)))
def test_the_shortcuts_change_no_state(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    _, digests = eventful_history(seed)
    monkeypatch.setattr(AllTerms, "last_window_end", lambda _terms, at_ms: at_ms)
    monkeypatch.setattr(observations, "all_passed", lambda _found: False)
    assert eventful_history(seed)[1] == digests


def close_slowly(book: Driver) -> None:
    """Close an interval whose last turn is scored so late that the ledger notes a gap."""
    book.round(*book.ledger.followers.by_id)
    book.at_ms += 3000
    book.ok("~PIECE", book.interval)
    assert book.ledger.timeline.gaps


def test_a_slow_close_keeps_the_shortcut_for_its_own_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.ledger.turns.interval_commands.PIECE", 10)
    names = [f"w{number}" for number in range(11)]
    quick, general = Driver(), Driver()
    for book in (quick, general):
        book.take_office()
        book.join(*names)
        book.round(*names)
        book.ok("~PIECE", book.interval)

    with monkeypatch.context() as patch:
        patch.delattr(timekeeping, "count_until")
        close_slowly(quick)
    monkeypatch.setattr(AllTerms, "last_window_end", lambda _terms, at_ms: at_ms)
    close_slowly(general)
    assert quick.digest() == general.digest()


@given(st.integers(0, 999), st.integers(-(2**31), 2**31 - 1), st.integers(0, 0xFFFF))
def test_a_finding_is_read_as_it_was_packed(status: int, after_ms: int, took_ms: int) -> None:
    (seen,) = Why(1, 0, None, {1: FINDING.pack(FindingCode.STATUS, status, after_ms, took_ms)}, []).seen()
    assert (seen["saw"], seen["at"], seen["ms"]) == (str(status), after_ms, took_ms)
