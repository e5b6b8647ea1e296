"""The simulation itself: a seed decides everything."""

from __future__ import annotations

import pytest

from tests.proof.simulation.schedule import STEPS, Schedule, execute
from tests.proof.simulation.simulation import Simulation

RARE = {
    "a read between two commands of an entry, after a session has expired": 16528,
    "a period closes in the same entry as a follower's first turn": 12276,
    "one slow pong makes another node look nearer": 13998,
    "two equal sites ping each other long after their last turns": 1913,
    "one entry switches the approval off, exports a payout, and switches it on": 3838,
    "the best site is passed over until its longer route is the usual one": 233,
    "the last remaining member's file is a majority at once": 1125,
    "small jumps add up, so that the clocks of the only two running nodes disagree": 2996,
    "a restored cluster records the calendar that is in force": 3342,
    "the pieces of an interval leave a bare majority no time to test": 763,
}


def test_one_seed_gives_one_schedule() -> None:
    stories = []
    for _ in range(2):
        simulation = Simulation(41)
        simulation.run(STEPS)
        stories.append((simulation.steps, simulation.now, simulation.plan.happened, simulation.describe()))
    assert stories[0] == stories[1]


def test_what_is_left_out_changes_nothing_before_it() -> None:
    """Each fault event has random numbers of its own: those that stay are the same events."""
    whole = execute(Schedule(42))
    names = tuple(event.name for event in whole.events)
    assert len(names) > 10
    again = execute(Schedule(42, only=names))
    assert (again.steps, again.events, again.figures) == (whole.steps, whole.events, whole.figures)
    half = execute(Schedule(42, only=names[: len(names) // 2]))
    assert half.events == whole.events[: len(names) // 2]
    assert execute(Schedule(42, only=())).events == ()


def test_the_faults_of_checkers_can_be_left_out_too() -> None:
    whole = execute(Schedule(7))
    kept = tuple(event for event in whole.events if event.kind.startswith("checker"))[:3]
    assert len(kept) == 3
    assert execute(Schedule(7, only=tuple(event.name for event in kept))).events == kept


@pytest.mark.parametrize("case", RARE)
def test_a_rare_but_correct_case_is_no_violation(case: str) -> None:
    assert execute(Schedule(RARE[case])).failure is None
