"""A short run of a user's StateMachine under faults, and the check that counts its applications."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

from tests.proof.chaos.history import FAILED, OK, UNKNOWN, Operation
from tests.proof.chaos.machine import NODE_WATCHES, REQUIRED, MachineRun, check_applications, check_rows
from tests.proof.chaos.machine_program import Store
from tests.proof.chaos.run import Options

KINDS = ("kill", "pause", "alone", "halves", "transfer", "grow", "shrink", "rot")


@pytest.mark.process
@pytest.mark.timeout(480)
@pytest.mark.needs_tool("ip")
@pytest.mark.needs_tool("iptables")
@pytest.mark.parametrize("serve", [False, True], ids=["embedded", "serve"])
def test_a_users_machine_survives_a_short_run_with_tls(tmp_path: Path, serve: bool) -> None:
    options = Options(
        tmp_path / "run", 25, seed=4, kinds=KINDS, round_s=9, power=True, secure=True, rows=3000, serve=serve
    )
    report = MachineRun(options, lambda _: None).run()

    assert report.violations == [], f"look at {options.directory}/timeline.txt"
    assert report.machine["writes acknowledged"] > 200
    assert report.machine["rows checked on each node"] == 3000
    for name in REQUIRED:
        assert (report.machine.get(name, 0) > 0) != (serve and name == NODE_WATCHES), name


@pytest.mark.parametrize(("outcome", "allowed"), [(OK, [1]), (FAILED, [0]), (UNKNOWN, [0, 1])])
@pytest.mark.parametrize("times", [0, 1, 2])
def test_the_outcome_of_a_write_limits_its_applications(outcome: str, allowed: list[int], times: int) -> None:
    writes = {"c1.0": Operation("c:0:0", "incr", 1, 0, outcome=outcome)}
    wrong = check_applications(writes, Counter({"c1.0": times}))
    assert bool(wrong) == (times not in allowed)


@pytest.mark.parametrize("damage", ["none", "lost", "changed", "added"])
def test_the_rows_of_a_snapshot_must_be_intact(damage: str) -> None:
    filled = Store()
    filled.apply(["FILL", "0", "2500"])
    store = Store()
    store.restore(filled.snapshot())
    if damage == "lost":
        del store.rows[2499]
    elif damage == "changed":
        store.rows[7]["balance"] += 1
    elif damage == "added":
        store.apply(["FILL", "2500", "2501"])

    wrong = check_rows(1, 2500, lambda first, end: store.query(["ROWS", str(first), str(end)]))
    assert bool(wrong) == (damage != "none")
