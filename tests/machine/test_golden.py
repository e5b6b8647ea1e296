"""20,000 commands have the answers and lead to the states that were recorded: see golden.py."""

from __future__ import annotations

from itertools import islice

import pytest

from tests.machine import golden
from tests.support.examples import all_in_ci


@pytest.mark.slow
def test_golden_log_comes_out_as_recorded() -> None:
    recorded = golden.RECORD.read_text().split()
    pairs = zip(recorded, golden.entries(), strict=True)
    count = all_in_ci(len(recorded) + 1)  # one more, so that zip compares the lengths
    for before, (now, entry) in islice(pairs, count):
        assert now == before, f"ANSWERS.STATE were {before}, are {now}. How to compare: golden.py.\n{entry}"
