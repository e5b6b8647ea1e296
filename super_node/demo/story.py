"""What the demo does once, on purpose, to show the rules: an outage that is nobody's fault, a dispute that is
settled, a payout that is run twice.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from super_node.cli.payouts.common import RETRY_S
from super_node.follower.pool import FollowerPool
from super_node.operations.payouts.points_payout import pay_points
from super_node.remote.cluster import ClusterClient, ClusterError, connect
from super_node.remote.link import client_address
from super_node.settings import Settings

PAUSE = 4  # intervals between two scenes


class Story:
    """Owned by the demo's main thread. say(text) prints a line."""

    def __init__(self, settings: Settings, pools: Sequence[FollowerPool], say: Callable[[str], None]) -> None:
        self._settings = settings
        self._pools = pools
        self._say = say
        self._payout = f"demo-{time.strftime('%H:%M:%S')}"
        self._scenes = [self._outage, self._adjustment, self._payment, self._payment]
        # Soon, before some are banned: of fewer than ten turns none is excused for the others.
        self._next_s = time.monotonic() + 2 * self._interval_s

    def go_on(self) -> None:
        """Show the next scene if it is time. Call it about once a second."""
        if self._scenes and time.monotonic() >= self._next_s:
            scene = self._scenes.pop(0)
            scene()
            self._next_s = time.monotonic() + PAUSE * self._interval_s

    @property
    def _interval_s(self) -> float:
        return self._settings.rewards.interval_ms / 1000

    def _outage(self) -> None:
        self._say("all self-reporting followers now lose their network briefly, which is excused")
        for pool in self._pools:
            pool.fall_silent(2.2 * self._interval_s)

    def _adjustment(self) -> None:
        words = ("REWARD", "ADJUST", "flaky-01", "25", "its switch was down", "ticket-1")
        self._say('flaky-01 complains, and gets points back: REWARD ADJUST flaky-01 25 "…" ticket-1')
        try:
            with ClusterClient(
                map(client_address, self._settings.cluster.nodes), self._settings.security
            ) as cluster:
                cluster.ask(*words)
        except ClusterError as error:
            self._say(f"it got none: {error}")

    def _payment(self) -> None:
        try:
            with connect(self._settings, RETRY_S) as cluster:
                result = pay_points(cluster, self._payout)
        except ClusterError as error:
            self._say(f"payout {self._payout}: {error}")
            return
        points = sum(points for _, points in result.claims)
        self._say(f"payout {self._payout}: {points} points to {len(result.claims)} followers")
        self._say(result.note)
        if self._payment in self._scenes:
            self._say("it runs again soon, and claims no more points: the list stays the same")
