"""The simulation finds bugs in pay periods, the books, settings, log time and the handling of distance."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from super_node.fleet import shared_settings
from super_node.ledger import timekeeping
from super_node.ledger.enrollment import erasure
from super_node.ledger.money import (
    approval,
    book_commands,
    booking,
    budget,
    correction_commands,
    cuts,
    period_payouts,
)
from super_node.ledger.money.books import Books
from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.periods import Period
from super_node.ledger.settings import SettingsFile, SharedSettings, Values
from super_node.raft.worker import placement
from super_node.raft.worker.member_clocks import MemberClocks
from tests.proof.simulation.cold_starts import has_cold_starts
from tests.proof.simulation.schedule import Schedule, execute
from tests.proof.simulation.simulation import is_distant, is_for_checks


def _ignores_withdrawal(record: Correction, period: Period) -> bool:
    return record.values is not None and record.begins_at < period.until and period.begins_at < record.until


def _any_file(_before: Values, files: dict[str, SettingsFile], _members: int) -> Values:
    return {key: value for each in files.values() for key, value in each.values.items()}


BUGS: dict[str, tuple[Callable[[int], bool], Any, str, Any]] = {
    "in period": (is_for_checks, timekeeping, "cut_running", lambda *_: None),
    "its outages are": (is_for_checks, cuts, "excuse_in_periods", lambda *_: None),
    "pays period": (is_for_checks, period_payouts, "_require_unpaid", lambda *_: None),
    "more than its pool": (is_for_checks, budget, "check_totals", lambda *_: None),
    "in two live payments": (is_for_checks, Books, "owed", lambda *_: 10**40),
    "is booked twice": (is_for_checks, book_commands, "_is_repeated", lambda *_: False),
    "without an approval": (is_for_checks, approval, "lacks_approval", lambda *_: False),
    "the books lag": (is_for_checks, booking, "_cancel_page", lambda *_: False),
    "changes a period that has": (
        is_for_checks,
        correction_commands,
        "_require_correctable",
        lambda *_: None,
    ),
    "the corrected figures": (is_for_checks, Correction, "corrects", _ignores_withdrawal),
    "of the erased owner": (is_for_checks, erasure, "erase_history", lambda *_: None),
    "a minority's files": (is_for_checks, shared_settings, "_agreed", _any_file),
    "after a restore the settings": (is_for_checks, SharedSettings, "recover", lambda *_: None),
    "followed a wrong clock": (has_cold_starts, MemberClocks, "majority_agrees", lambda *_: True),
    "no log time that fits": (has_cold_starts, MemberClocks, "majority_agrees", lambda *_: False),
    "no leader at the best site": (is_distant, placement, "is_better", lambda *_: False),
    "needless elections": (is_distant, placement, "is_better", lambda *_: True),
}


@pytest.mark.parametrize("complaint", BUGS)
def test_a_bug_is_found(complaint: str, monkeypatch: pytest.MonkeyPatch) -> None:
    fits, *patch = BUGS[complaint]
    monkeypatch.setattr(*patch)
    failures = (execute(Schedule(seed)).failure for seed in filter(fits, range(600)))
    assert any(failure and complaint in failure.reason for failure in failures)
