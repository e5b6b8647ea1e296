"""The two formats of a duration."""

from __future__ import annotations

import pytest

from super_node.raft.text.formatting import short_duration
from super_node.runtime.formatting import exact_duration


@pytest.mark.parametrize(
    ("seconds", "short", "in_minutes", "exact"),
    [
        (0, "0 s", "less than a minute", "–"),
        (0.25, "0 s", "less than a minute", "0.25 s"),
        (65.9, "1 min 5 s", "1 min", "1 min 6 s"),
        (3605, "1 h", "1 h", "1 h 5 s"),
        (3725, "1 h 2 min", "1 h 2 min", "1 h 2 min 5 s"),
        (90_000, "1 day 1 h", "1 day 1 h", "1 day 1 h"),
        (345_903, "4 days", "4 days", "4 days 5 min 3 s"),
    ],
)
def test_a_duration_is_short_or_exact(seconds: float, short: str, in_minutes: str, exact: str) -> None:
    assert short_duration(seconds) == short
    assert short_duration(seconds, in_minutes=True) == in_minutes
    assert exact_duration(round(1000 * seconds)).replace("\u00a0", " ") == exact
