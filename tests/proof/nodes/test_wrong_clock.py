"""A cold start with a clock that is 70 days ahead, as docs/operating/clocks.md describes it."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

AHEAD = """
import runpy, sys, time
sys.path.insert(0, ".")
real = time.time_ns
time.time_ns = lambda: real() + (70 * 86400 + 1800) * 10**9
runpy.run_path("super_node.py", run_name="__main__")
"""
WRONG_CLOCK = (sys.executable, "-c", AHEAD)
WEEKS = {"rewards": {"interval_ms": 300}, "payouts": {"period": "week"}}


def run(cluster: Cluster, *words: str | Path) -> str:
    command = [*PROGRAM, *map(str, words), "--config", str(cluster.config)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def periods(cluster: Cluster) -> int:
    """Return how many pay periods have begun."""
    return len(json.loads(cluster.execute(cluster.leader(), "PERIOD", "LIST"))["periods"])


def clock_note(cluster: Cluster) -> str:
    cluster.leader()
    return "".join(each for each in json.loads(run(cluster, "status", "--json"))["notes"] if "clocks" in each)


def test_one_wrong_clock_of_three_ends_no_period(tmp_path: Path) -> None:
    with running(tmp_path, allowed=["clock"], **WEEKS) as cluster:
        eventually(lambda: periods(cluster), "a period")
        cluster.kill(*cluster.ids)
        cluster.start(1, program=WRONG_CLOCK)
        cluster.start(2)
        cluster.ready(1, 2)
        cluster.lead(1)
        assert cluster.execute(1, "INCR", "writes") == 1
        note = eventually(lambda: clock_note(cluster), "a note on the clocks", 30)
        assert "node 1 is 70 days ahead" in note and "No majority" in note
        cluster.start(3)
        cluster.ready(3)
        eventually(lambda: cluster.leader() != 1, "a leader with a right clock", 30)
        assert periods(cluster) <= 2  # a week may have ended during the test


@pytest.mark.parametrize("source", ["backup", "snapshot"])
def test_a_single_node_follows_its_clock_and_a_restore_undoes_it(tmp_path: Path, source: str) -> None:
    with running(tmp_path, 1, allowed=["clock"], **WEEKS) as cluster:
        eventually(lambda: periods(cluster), "a period")
        cluster.execute(1, "SET", "kept", "1")
        file = tmp_path / "nightly.backup"
        run(cluster, "backup", file)
        cluster.kill(1)
        cluster.start(1, program=WRONG_CLOCK)
        cluster.ready(1)
        eventually(lambda: periods(cluster) > 10, "ten more weeks")

        cluster.kill(1)
        cluster.start(1)
        cluster.ready(1)
        assert "log time is ahead" in eventually(lambda: clock_note(cluster), "a note on the clocks", 30)

        cluster.kill(1)
        moved = Path(shutil.move(cluster.data(1), tmp_path / "wrong"))
        run(cluster, "restore", file if source == "backup" else min(moved.glob("*.snap")))
        cluster.start(1)
        cluster.ready(1)
        assert cluster.execute(cluster.leader(), "INCR", "kept") == 2
        assert periods(cluster) <= 2 and not clock_note(cluster)
