"""RaftNode objects that run in the test's own process."""

from __future__ import annotations

import random
import socket
from pathlib import Path
from typing import Any

from super_node import RaftNode
from super_node.raft.core.election import on_election_timeout
from super_node.settings import load_settings
from tests.support.asking import pack, read_replies
from tests.support.cluster import Cluster
from tests.support.loop import loop_of
from tests.support.waiting import eventually


class Nodes:
    """RaftNode objects by id. Stopped with stop()."""

    def __init__(self, directory: Path, count: int = 3, **overrides: dict[str, Any]) -> None:
        raft = {"election_timeout_ms": [600, 1200], "ping_interval_ms": 200}
        settings_of: dict[str, Any] = {"raft": raft, "rewards": {"interval_ms": 300}, **overrides}
        self.cluster = Cluster(directory, count, **settings_of)
        settings = load_settings(self.cluster.config, {})
        self.by_id = {n: RaftNode(n, settings=settings, rng=random.Random(n)) for n in self.cluster.ids}

    def start(self) -> None:
        for node in self.by_id.values():
            node.start()

    def stop(self) -> None:
        for node in self.by_id.values():
            node.stop()

    def elect(self) -> None:
        """Hold the first election without waiting for an election timeout."""
        node = self.by_id[1]

        def campaign(_now: float) -> None:
            if loop_of(node).core.state.term == 0:  # a pre-vote is lost until the nodes have connected
                on_election_timeout(loop_of(node).core.state)

        def has_leader() -> bool:
            loop_of(node).post(campaign)
            return node.status().leader_id is not None

        eventually(has_leader, "a leader", 20)

    def leader(self) -> RaftNode:
        """The node that all running nodes take for their leader."""

        def agreed() -> RaftNode | None:
            statuses = [node.status() for node in self.by_id.values()]
            leaders = {status.leader_id for status in statuses}
            terms = {status.term for status in statuses}
            if len(leaders) == 1 and len(terms) == 1 and None not in leaders:
                found = self.by_id[leaders.pop()]  # type: ignore[index]
                return found if found.status().role == "leader" else None
            return None

        return eventually(agreed, "a leader", 20)  # type: ignore[return-value]

    def others(self) -> list[RaftNode]:
        leader = self.leader()
        return [node for node in self.by_id.values() if node is not leader]


def through(node: RaftNode, *commands: tuple[str, ...]) -> list[Any]:
    """The replies to commands, sent through handle_client and a socket pair."""
    ours, theirs = socket.socketpair()
    with ours:
        node.handle_client(theirs, ("127.0.0.1", 5))
        ours.sendall(pack(*commands))
        return read_replies(ours, len(commands), 60)  # FLEET TEST alone may take 15 s
