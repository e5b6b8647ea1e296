"""Simulated clusters under faults: the first schedules. `make sim` runs thousands."""

from __future__ import annotations

import logging
from collections import Counter

import pytest

from tests.proof.simulation.schedule import Outcome, Schedule, command_of, execute
from tests.support.examples import examples


def run(schedule: Schedule) -> Outcome:
    """Run the schedule. If it fails, fail the test with the command that repeats it."""
    logging.disable()  # the storage tells of each torn tail, full disk and damaged file: there are thousands
    try:
        outcome = execute(schedule)
    finally:
        logging.disable(logging.NOTSET)
    if outcome.failure is not None:
        pytest.fail(f"{outcome.failure}\nreplay: {command_of(schedule)}\n{outcome.trace}", pytrace=False)
    return outcome


@pytest.mark.parametrize("seed", range(examples(8)))
def test_safety_under_faults_and_progress_after_them(seed: int) -> None:
    run(Schedule(seed))


@pytest.mark.slow
def test_a_users_machine_under_faults_with_snapshots_and_changes_of_members() -> None:
    wanted = {"snapshots taken", "snapshots installed", "members added", "members removed", "digests sent"}
    figures: Counter[str] = Counter()
    for seed in range(50):
        figures += run(Schedule(seed, adapter=True)).figures
        if wanted <= figures.keys():
            break
    assert wanted <= figures.keys()
