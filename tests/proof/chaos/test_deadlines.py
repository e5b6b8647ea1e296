"""The check that tells a node's long deadline from a hang."""

from __future__ import annotations

import pytest

from tests.proof.chaos.nodes import deadlines_allow

SECOND = 1_000_000_000
RECORDED = f"{10 * SECOND} 600\n{20 * SECOND} 3600\n{30 * SECOND} 600\n"


@pytest.mark.parametrize(
    ("began_s", "ended_s", "allowed"),
    [(1, 6, False), (12, 17, False), (19, 24, True), (29, 34, True), (21, 33, False), (31, 36, False)],
)
def test_only_a_deadline_in_force_allows_a_silence(began_s: int, ended_s: int, allowed: bool) -> None:
    assert deadlines_allow(RECORDED, began_s * SECOND, ended_s * SECOND) is allowed
