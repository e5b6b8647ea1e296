"""Simulated clusters under faults: the first schedules. `make sim` runs thousands."""

from __future__ import annotations

import logging

import pytest

from tests.proof.simulation.schedule import Schedule, command_of, execute
from tests.support.examples import examples


@pytest.mark.parametrize("seed", range(examples(8)))
def test_safety_under_faults_and_progress_after_them(seed: int) -> None:
    logging.disable()  # the storage tells of each torn tail, full disk and damaged file: there are thousands
    try:
        outcome = execute(Schedule(seed))
    finally:
        logging.disable(logging.NOTSET)
    if outcome.failure is not None:
        replay = command_of(Schedule(seed))
        pytest.fail(f"seed {seed}, {outcome.failure}\nreplay: {replay}\n{outcome.trace}", pytrace=False)
