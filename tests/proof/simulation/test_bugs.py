"""The simulation finds bugs in pay periods, log time and the handling of distance."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from super_node.ledger.money import period_payouts
from super_node.ledger.state import Ledger
from super_node.raft.worker import placement
from super_node.raft.worker.member_clocks import MemberClocks
from tests.proof.simulation.cold_starts import has_cold_starts
from tests.proof.simulation.schedule import Schedule, execute
from tests.proof.simulation.simulation import is_distant, is_for_checks

BUGS: dict[str, tuple[Callable[[int], bool], Any, str, Any]] = {
    "in period": (is_for_checks, Ledger, "_cut_running", lambda *_: None),
    "its outages are": (is_for_checks, Ledger, "correct_periods", lambda *_: None),
    "pays period": (is_for_checks, period_payouts, "_require_unpaid", lambda *_: None),
    "and the pages": (is_for_checks, period_payouts, "has_pages", lambda *_: True),
    "followed a wrong clock": (has_cold_starts, MemberClocks, "majority_shows", lambda *_: True),
    "no log time that fits": (has_cold_starts, MemberClocks, "majority_shows", lambda *_: False),
    "no leader at the best site": (is_distant, placement, "is_better", lambda *_: False),
    "needless elections": (is_distant, placement, "is_better", lambda *_: True),
}


@pytest.mark.parametrize("complaint", BUGS)
def test_a_bug_is_found(complaint: str, monkeypatch: pytest.MonkeyPatch) -> None:
    fits, *patch = BUGS[complaint]
    monkeypatch.setattr(*patch)
    failures = (execute(Schedule(seed)).failure for seed in filter(fits, range(600)))
    assert any(failure and complaint in failure.reason for failure in failures)
