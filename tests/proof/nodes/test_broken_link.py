"""A majority of the nodes judges the members: one broken link costs nobody its pay."""

from __future__ import annotations

import contextlib
import random
from pathlib import Path

import pytest

from tests.proof.chaos.books import PENALTY, REWARD
from tests.proof.chaos.network import Loopback
from tests.proof.chaos.nodes import ChaosCluster
from tests.support.followers import outcome
from tests.support.ledger import follower_info, interval
from tests.support.ports import free_port


@pytest.mark.process
def test_a_member_that_only_the_leader_cannot_reach_is_paid_and_a_dead_one_is_fined(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUPER_NODE_REWARDS__INTERVAL_MS", "1500")  # a busy machine is no broken link
    monkeypatch.setenv("SUPER_NODE_RAFT__ELECTION_TIMEOUT_MS", "[1500, 2000]")
    with contextlib.closing(Loopback(random.Random(1), tmp_path)) as network, contextlib.ExitStack() as stack:
        cluster = ChaosCluster(
            tmp_path, network, 3, disks=False, clocks=False, mongo_port=free_port(), power=False,
            secure=False, lease_reads=False,
        )  # fmt: skip
        stack.callback(cluster.stop)
        cluster.start()
        cluster.ready()
        cluster.founded()
        leader, (member, witness) = cluster.leader(), cluster.followers()
        name = f"node-{member}"

        def next_turns(count: int) -> tuple[list[list[object]], dict[int, str]]:
            """The member's outcomes from the next interval on, and what each node saw in the last."""
            first = interval(cluster, leader)["interval"] + 1
            turns = [outcome(cluster, name, first + n, through=leader)[:2] for n in range(count)]
            rows = [
                dict(zip(row[::2], row[1::2], strict=True))
                for row in follower_info(cluster, leader, name)["seen"]
            ]
            return turns, {row["node"]: row["code"] for row in rows}

        network.state.blocked = {(leader, member), (member, leader)}
        network.apply()
        assert next_turns(3) == ([["hit", REWARD]] * 3, {leader: "no_pong", witness: "pong"})
        cluster.kill(member)
        assert next_turns(2) == ([["missed", -PENALTY]] * 2, {leader: "no_pong", witness: "no_pong"})
        assert cluster.leader() == leader and cluster.troubles() == []
