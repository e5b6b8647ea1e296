"""What 90 days of daily totals cost. Two processes score the same days, with and without the totals."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from bench.run import ROOT, Run
from bench.scored_turns import INTERVAL_MS, Fleet
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.daily import DAYS
from super_node.runtime.rules import NEWEST, Rules


def memory(run: Run) -> dict[str, dict[str, float]]:
    """Return the figures of both processes."""
    found = {}
    for name, rules in (("without", Rules.DAILY_TOTALS - 1), ("with", NEWEST)):
        run.tell(f"{name} the totals", len(found), 2)
        command = [sys.executable, "-m", "bench.daily_totals", str(run.amounts.services), str(rules)]
        found[name] = json.loads(subprocess.check_output(command, cwd=ROOT))
    return found


def pass_days(fleet: Fleet) -> float:
    """Score an interval on each of 90 days. Return the CPU time of the last interval."""
    for _ in range(DAYS):
        fleet.at_ms += DAY_MS - INTERVAL_MS
        seconds = fleet.interval()
        fleet.apply(["~PROJECTED", fleet.machine.applied_index])
    return seconds


def _score_days(services: int, rules: int) -> dict[str, float]:
    fleet = Fleet(services, probed=True, rules=rules)
    seconds = pass_days(fleet)
    resident_kib = Path("/proc/self/status").read_text().partition("VmRSS:")[2].split()[0]
    return {
        "memory_mb": int(resident_kib) * 1024 / 1e6,
        "snapshot_mb": sum(map(len, fleet.machine.dump())) / 1e6,
        "midnight_us": 1e6 * seconds / services,
    }


if __name__ == "__main__":
    print(json.dumps(_score_days(int(sys.argv[1]), int(sys.argv[2]))))
