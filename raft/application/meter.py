"""The metrics of the Raft library, and the alerts that a node raises for its operator.

Frequent events are counted in plain numbers, without a lock. Another thread may therefore read a histogram
whose counts already include a duration, while its sum does not yet.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from ..status import Figures

SAMPLE_INTERVAL_S = 1.0  # how often the meter thread samples the metrics
SLOW_S: Final = 0.1  # an fsync or a command that takes longer than this raises an alert
QUIET_S = 60.0  # alert_rate_limited logs at most one alert of a kind within this time
KEPT_ALERTS = 50  # the number of recent alerts that are kept

# Kinds of alerts, as /metrics names them.
SLOW_FSYNC = "slow_fsync"
FULL_DISK = "full_disk"
CLOCK = "clock"

log = logging.getLogger(__name__)


class RaisedAlert(NamedTuple):
    """An alert for the node's operator."""

    at_ms: int  # the wall clock when the alert was raised
    text: str


class Histogram:
    """A histogram of durations. Only one thread may add to it."""

    def __init__(self, shortest_s: float, buckets: int) -> None:
        # Each bucket's upper bound, which doubles: Histogram(0.001, 14) has 1 ms, 2 ms, 4 ms, up to 8.2 s.
        self.bounds: list[float] = [shortest_s * 2**n for n in range(buckets)]
        self.counts = [0] * (buckets + 1)  # the extra bucket counts the durations above all bounds
        self.sum_s = 0.0

    def add(self, seconds: float, times: int = 1) -> None:
        """Count a duration, `times` times."""
        bucket = 0
        bound = self.bounds[0]
        last = len(self.bounds)
        while seconds > bound and bucket < last:  # when compiled, this loop is quicker than calling bisect
            bucket += 1
            bound *= 2
        self.counts[bucket] += times
        self.sum_s += seconds * times


class RaftMeter:
    """A node's Raft metrics and alerts.

    Only the worker, the thread that runs the Raft loop, counts metrics. Any thread may read or alert."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.fsyncs = Histogram(0.001 / 32, 19)  # from 0.03 ms to 8.2 s
        self.commits = Histogram(0.001 / 32, 19)  # on the leader, from proposing an entry to applying it
        self.log_bytes = 0  # the bytes that this process has appended to the Raft log
        self.round_trips: dict[int, Histogram] = {}  # by peer
        self.leader_changes = 0
        self.figures = Figures()  # the latest sample of the node's metrics, sent in each reply to a ping
        self.alerts: deque[RaisedAlert] = deque(maxlen=KEPT_ALERTS)  # the recent alerts, newest last
        self.alert_counts: dict[str, int] = dict.fromkeys((SLOW_FSYNC, FULL_DISK, CLOCK), 0)  # by kind
        self._clock = clock
        # By kind: when alert_rate_limited last logged an alert, and the alert count at that time.
        self._last_logged: dict[str, tuple[float, int]] = {}

    def fsync(self, took_s: float) -> None:
        """Count an fsync of the log."""
        self.fsyncs.add(took_s)
        if took_s >= SLOW_S:
            self.alert_rate_limited(SLOW_FSYNC, f"slow fsync: the disk took {took_s:.2f} s to keep the log")

    def alert(self, kind: str, text: str, level: int = logging.WARNING, logger: logging.Logger = log) -> None:
        """Raise an alert: log it, count it and keep its text."""
        self.alert_counts[kind] += 1
        self.alerts.append(RaisedAlert(time.time_ns() // 1_000_000, text))
        logger.log(level, "%s", text)

    def alert_rate_limited(self, kind: str, text: str) -> None:
        """Raise a rate-limited alert. If an alert of this kind was logged within QUIET_S, only count it."""
        logged_s, logged_count = self._last_logged.get(kind, (-QUIET_S, 0))
        now_s = self._clock()
        if now_s - logged_s < QUIET_S:
            self.alert_counts[kind] += 1
            return

        suppressed = self.alert_counts[kind] - logged_count
        self.alert(kind, f"{text} ({suppressed} more before it)" if suppressed else text)
        self._last_logged[kind] = (now_s, self.alert_counts[kind])
