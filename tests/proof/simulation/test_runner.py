"""The runner of many schedules: nothing that fails in a process gets lost, and what fails is made smaller."""

from __future__ import annotations

import os
import re
import signal
import time
from collections import Counter

import pytest

from super_node.raft.core import replication
from super_node.raft.core.state import CoreState, Role
from tests.proof.simulation import runner
from tests.proof.simulation.__main__ import main
from tests.proof.simulation.runner import LEAST, Report, run_seeds
from tests.proof.simulation.schedule import Outcome, Schedule, execute

STEPS = 200


def commit_by_counting(monkeypatch: pytest.MonkeyPatch) -> None:
    """A leader takes an entry of an earlier term for committed once a majority has it (paper figure 8)."""

    def maybe_commit(core: CoreState) -> None:
        if core.role is not Role.LEADER:
            return
        index = core.configuration.quorum_value(
            [
                core.durable_index if voter == core.node_id else core.progress[voter].match_index
                for voter in core.configuration.voters
            ]
        )
        if index > core.commit_index:
            core.commit(index)

    monkeypatch.setattr(replication, "maybe_commit", maybe_commit)


def failing_schedule(least_events: int, seeds: range = range(100)) -> tuple[Schedule, Outcome]:
    """The first schedule that fails for the bug after so many fault events."""
    for seed in seeds:
        outcome = execute(Schedule(seed))
        if outcome.failure is not None and len(outcome.events) >= least_events:
            return Schedule(seed), outcome
    raise AssertionError("no seed finds the bug")


@pytest.mark.timeout(300)  # 10 s of processor time
def test_a_failing_seed_is_printed_and_shrunk(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    commit_by_counting(monkeypatch)
    schedule, outcome = failing_schedule(least_events=4)
    seed = schedule.seed
    assert main(["--first", f"{seed}", "--seeds", "1", "--jobs", "1", "--shrink", "20"]) == 1
    printed = capsys.readouterr().out
    assert "1 of 1 schedules, 1 failed" in printed
    assert (
        f"FAILED seed {seed}, {outcome.failure}\n  python -m tests.proof.simulation --seed {seed}\n"
        in printed
    )
    (command,) = re.findall(r"repeat it: .* --only (\S+)", printed)
    needed = () if command == "none" else tuple(command.split(","))
    assert len(needed) < len(outcome.events)
    failure = execute(Schedule(seed, only=needed)).failure
    assert failure is not None and outcome.failure is not None
    assert failure.signature == outcome.failure.signature


def test_a_schedule_that_hangs_is_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    def strange(schedule: Schedule) -> Outcome:
        if schedule.seed == 9:
            time.sleep(1000)
        while schedule.seed == 4:
            pass
        return Outcome(7, None, (), Counter(runs=1))

    monkeypatch.setattr(runner, "execute", strange)
    monkeypatch.setattr(runner, "MAX_WALL_S", 3)
    monkeypatch.setattr(runner, "MAX_CPU_S", 0.1)
    report = run_seeds(range(20), STEPS, 2)
    reasons = {seed: failure.reason for seed, failure in report.failures.items()}
    assert reasons == {4: "no end within 0.1 s", 9: "no end within 3 s"}
    assert report.done == 20 and report.figures["runs"] == 18 and report.steps == 18 * 7


def test_a_process_that_dies_does_not_go_unnoticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "execute", lambda schedule: os.kill(os.getpid(), signal.SIGKILL))
    assert run_seeds([5], STEPS, 1).failures.keys() == {5}


def test_many_schedules_in_which_nothing_happens_prove_nothing() -> None:
    busy = Counter({name: 10 * least for name, least in LEAST.items()})
    assert Report(1000, done=1000, figures=busy).lacking() == []
    assert Report(1000, done=1000, figures=busy - Counter({"bans": 1})).lacking() == ["bans"]
