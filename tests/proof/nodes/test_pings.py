"""A leader that hangs is noticed through its pings."""

from __future__ import annotations

import threading
from pathlib import Path

from tests.support.loop import loop_of
from tests.support.nodes import Nodes
from tests.support.waiting import eventually


def test_a_silent_leader_is_suspected_through_its_pings(tmp_path: Path) -> None:
    """ping_nodes brings the election forward: a leader's worker hangs while its connections stay open, and
    the others have a new leader before the shortest election timeout (9 s) could have passed."""
    # Suspicious nodes campaign at random times within one heartbeat interval. A split vote would cost 9 s.
    raft = {"election_timeout_ms": [9000, 10000], "heartbeat_interval_ms": 2000, "ping_interval_ms": 200}
    made = Nodes(tmp_path, raft=raft)
    made.start()
    release = threading.Event()
    try:
        eventually(lambda: any(n.status().role == "leader" for n in made.by_id.values()), "a leader", 70)
        leader = made.leader()
        others = [n for n in made.by_id.values() if n is not leader]
        eventually(lambda: all(n.is_raft_leader(leader.node_id) for n in others), "all knowing it", 20)
        loop_of(leader).post(lambda _now: release.wait(60))
        eventually(lambda: any(n.status().role == "leader" for n in others), "a new leader", 8.5)
        release.set()
        eventually(lambda: leader.status().role == "follower", "the old one stepping down", 10)
    finally:
        release.set()
        made.stop()
