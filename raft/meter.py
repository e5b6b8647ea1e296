"""The metrics of the Raft itself, and the alerts that a node raises for its operator.

Frequent events are counted in plain numbers, without a lock. A reader may therefore see a sum that is a
moment older than its count.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from super_node.runtime.figures import Figures

LOOK_S = 1.0  # how often the meter thread samples the metrics
SLOW_S: Final = 0.1  # an fsync or a command that takes longer raises an alert
QUIET_S = 60.0  # see tell_seldom
KEPT_TROUBLES = 50

# Kinds of alerts, as /metrics names them.
SLOW_FSYNC = "slow_fsync"
FULL_DISK = "full_disk"
CLOCK = "clock"

log = logging.getLogger(__name__)


class Trouble(NamedTuple):
    """An alert for the node's operator."""

    at_ms: int  # wall clock
    what: str


class Histogram:
    """A histogram of durations, to which one thread adds."""

    def __init__(self, shortest_s: float, buckets: int) -> None:
        self.bounds: list[float] = [shortest_s * 2**n for n in range(buckets)]  # each bucket's longest time
        self.counts = [0] * (buckets + 1)  # the last one counts what exceeds all bounds
        self.sum_s = 0.0

    def add(self, seconds: float, times: int = 1) -> None:
        """Count a duration, `times` times."""
        bucket = 0
        bound = self.bounds[0]
        last = len(self.bounds)
        while seconds > bound and bucket < last:  # compiled, quicker than a call of bisect
            bucket += 1
            bound *= 2
        self.counts[bucket] += times
        self.sum_s += seconds * times


class RaftMeter:
    """The worker counts. Any thread may read, and raise alerts."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.fsyncs = Histogram(0.001, 14)
        self.log_bytes = 0
        self.round_trips: dict[int, Histogram] = {}  # by peer
        self.leader_changes = 0
        self.figures = Figures()  # the latest sample, which each pong carries
        self.troubles: deque[Trouble] = deque(maxlen=KEPT_TROUBLES)  # the newest last
        self.told: dict[str, int] = dict.fromkeys((SLOW_FSYNC, FULL_DISK, CLOCK), 0)  # alerts by kind
        self._clock = clock
        self._quiet: dict[str, tuple[float, int]] = {}  # by kind: when one was logged, and `told` then

    def fsync(self, took_s: float) -> None:
        """Count an fsync of the log."""
        self.fsyncs.add(took_s)
        if took_s >= SLOW_S:
            self.tell_seldom(SLOW_FSYNC, f"slow fsync: the disk took {took_s:.2f} s to keep the log")

    def tell(self, kind: str, what: str, level: int = logging.WARNING, logger: logging.Logger = log) -> None:
        """Raise an alert: log it, count it and keep its text."""
        self.told[kind] += 1
        self.troubles.append(Trouble(time.time_ns() // 1_000_000, what))
        logger.log(level, "%s", what)

    def tell_seldom(self, kind: str, what: str) -> None:
        """Raise an alert, but only count it if one of its kind was logged within QUIET_S."""
        logged_s, told = self._quiet.get(kind, (-QUIET_S, 0))
        now_s = self._clock()
        if now_s - logged_s < QUIET_S:
            self.told[kind] += 1
            return

        hidden = self.told[kind] - told
        self.tell(kind, f"{what} ({hidden} more before it)" if hidden else what)
        self._quiet[kind] = (now_s, self.told[kind])
