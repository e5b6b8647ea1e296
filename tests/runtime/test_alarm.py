"""An alarm follows a deadline that another thread moves."""

from __future__ import annotations

from math import inf
from queue import SimpleQueue

import pytest

from super_node.raft.system.alarm import Alarm
from super_node.runtime.threads import DaemonThreads

HOUR_MS = 3_600_000.0


@pytest.mark.parametrize("later_ms", [inf, HOUR_MS])
def test_no_earlier_deadline_is_missed(later_ms: float) -> None:
    alarm, rings = Alarm(lambda: 0.0, HOUR_MS), SimpleQueue[None]()

    def ring() -> None:
        alarm.set(later_ms)
        rings.put(None)

    running = DaemonThreads().submit(alarm.run, ring)
    for _ in range(200):
        alarm.set(0.0)
        rings.get(timeout=30)
    alarm.stop()
    running.result(30)
    assert rings.empty()


def test_an_alarm_rings_again_until_its_deadline_moves() -> None:
    alarm, rings = Alarm(lambda: 0.0, 1.0), SimpleQueue[None]()
    alarm.set(0.0)
    running = DaemonThreads().submit(alarm.run, lambda: rings.put(None))
    for _ in range(3):
        rings.get(timeout=30)
    alarm.stop()
    running.result(30)
