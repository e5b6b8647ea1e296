"""A run of tests.proof.chaos whose rounds are one mishap each, with the same questions after every round."""

from __future__ import annotations

import contextlib
import random
import re
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.proof.chaos import nemesis
from tests.proof.chaos.nemesis import Planned, Strike, plan
from tests.proof.chaos.run import Options, Run
from tests.proof.mishaps.kinds import MISHAPS
from tests.proof.mishaps.machines import DISKS, Machines, means

MIX, MIX_S = "mix", 6.0  # several faults at a time
FAULTS = [kind for kind in nemesis.KINDS if kind not in (*MISHAPS, "shrink")]  # shrink follows each grow
NEEDS: dict[str, str | None] = {
    **{name: each.needs for name, each in MISHAPS.items()},
    **{kind: nemesis.NEEDS.get(kind) for kind in (*FAULTS, MIX)},
    "full": DISKS,
}


def possible() -> list[str]:
    """The kinds for which this process has the means."""
    there = means()
    return [kind for kind, needs in NEEDS.items() if needs is None or needs in there]


def draw(seed: int, kinds: Sequence[str], count: int) -> list[str]:
    """So many mishaps in random order: each kind once before any comes again."""
    rng = random.Random(seed)
    found: list[str] = []
    while kinds and len(found) < count:
        found += rng.sample(kinds, len(kinds))
    return found[:count]


class Survived(NamedTuple):
    """seconds: from the mishap's beginning until the cluster was back; typed: see Machines."""

    kind: str
    seconds: float
    typed: list[str]


class MishapRun(Run):
    """It ends at the first mishap after which something is wrong. An odd seed switches lease_reads on.

    progress(kind) is called as each begins."""

    cluster: Machines

    def __init__(
        self, directory: Path, seed: int, mishaps: Sequence[str], progress: Callable[[str], None], *,
        mongo: bool = True,
    ) -> None:  # fmt: skip
        options = Options(
            directory, 0, seed, clients=4, kinds=tuple(kind for kind in possible() if kind in FAULTS),
            least_rounds=len(mishaps), mongo=mongo, lease_reads=seed % 2 == 1, period_s=0,
        )  # fmt: skip
        super().__init__(options, lambda _: None)
        self._mishaps, self._begins = mishaps, progress
        self._kind = mishaps[0]
        self.survived: list[Survived] = []

    def _start_cluster(self, stack: contextlib.ExitStack, mongo_port: int) -> Machines:
        disks, lease_reads = "full" in self.options.kinds, self.options.lease_reads
        cluster = Machines(self.directory, self.network, mongo_port, disks=disks, lease_reads=lease_reads)
        stack.callback(cluster.stop)
        cluster.start(*cluster.ids)
        cluster.ready(*cluster.ids)
        cluster.leader()
        cluster.founded()
        cluster.wait_until_back()
        return cluster

    def _round(self, seconds: float) -> None:
        self._kind = self._mishaps[self.report.rounds]
        self._begins(self._kind)
        self.cluster.typed = []
        self.cluster.skip_logs()
        super()._round(seconds)
        if not self.report.violations:
            self.survived.append(Survived(self._kind, self._took_s, self.cluster.typed))

    def _strike_and_heal(self, seconds: float) -> None:
        strike = Strike("mishap", f"{self.report.rounds + 1}, {self._kind}", 0, time.monotonic_ns())
        self.nemesis.strikes.append(strike)
        if self._kind in MISHAPS:
            MISHAPS[self._kind].happen(self.cluster, self.scene)
        elif self._kind == MIX:
            self.nemesis.carry_out(plan(self.rng, list(self.options.kinds), MIX_S), MIX_S, self._show)
        else:
            lasts_s = self.rng.uniform(*nemesis.KINDS[self._kind].lasts)
            self.nemesis.carry_out([Planned(0, lasts_s, self._kind)], lasts_s, self._show)
        self._heal()
        if len(self.cluster.ids) > self.scene.size:
            self.nemesis.strike("shrink")
            self._heal()
        self.cluster.wait_until_back()
        strike.ended = time.monotonic_ns()
        self._took_s = (strike.ended - strike.began) / 1e9
        for node in self.cluster.ids:  # the next mishap finds right files
            self.cluster.configure(node)
            self.cluster.resolve(node)

    def _explained(self, node: int, wall_s: float, line: str) -> bool:
        errors = MISHAPS[self._kind].errors if self._kind in MISHAPS else ()
        return any(re.search(error, line) for error in errors) or super()._explained(node, wall_s, line)

    def _excused(self, node: int, began: int, ended: int) -> bool:
        return (self._kind in MISHAPS and MISHAPS[self._kind].silent) or super()._excused(node, began, ended)
