"""What a case gets to work with."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
SOURCES = (sys.executable, str(ROOT / "super_node.py"))


@dataclass(frozen=True, slots=True)
class Amounts:
    """How much is measured; each is an option of the command line."""

    rounds: int = 15  # of the five loads, and slices of the steady load; other loads get half as many
    runs: int = 3  # of the cases that report a longest step
    cost_services: int = 300  # of the case "cost", which also runs with ten times as many
    cost_interval_s: int = 60
    seconds: float = 0.7  # of one load
    keys: int = 1_000_000  # of the case "keys"; other cases have a tenth
    kills: int = 25  # the case "clients" has a third as many, and as many stops
    followers: int = 10_000
    interval_s: float = 10.0
    million: int = 999_997  # followers; with the three nodes the register is full
    million_interval_s: float = 6.0
    checks_interval_s: float = 15.0
    services: int = 20_000  # of the cases "periods", "days" and "dashboards"
    intervals: int = 4  # that the followers are measured for; with a million, each phase at least
    distance_s: float = 60.0  # of each timed phase of the case "distance"
    distance_failures: int = 10  # killed leaders, and as many dark sites
    distance_mb: float = 50.0  # in the backup and the snapshot
    machine_rounds: int = 4  # of the cases "machine" and "raft-client"
    state_rows: int = 3_000_000  # of the case "huge-states"; those of "states" shrink alike


@dataclass(frozen=True, slots=True)
class Run:
    """directory: on a disk, for this case alone. tell(what, done, of): shows the progress.
    program: the command of a node, without its options; against: that of another build, to compare with."""

    amounts: Amounts
    directory: Path
    tell: Callable[[str, int, int], None]
    program: tuple[str, ...] = SOURCES
    against: tuple[str, ...] = ()
