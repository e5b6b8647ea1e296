"""Members come and go."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.support.cluster import Cluster, running
from tests.support.load import Load
from tests.support.members import add, voters
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


EXPECTED = (r"not a member", r"refuses this node", r"identity", r"data directory")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with running(tmp_path, allowed=EXPECTED) as started:
        started.leader()
        yield started


def test_a_learner_gets_the_log_and_no_vote_until_it_is_promoted(cluster: Cluster) -> None:
    cluster.execute(1, "SET", "k", "v")
    add(cluster, 4, auto=False)
    assert cluster.execute(4, "GET", "k") == "v"

    def shown() -> tuple[str, str, str]:
        info = cluster.info(4)
        return info["learners"], info["voters"], info["role"]

    eventually(lambda: shown() == ("4", "1,2,3", "learner"), "what INFO shows", 5)
    cluster.kill(*[n for n in (1, 2, 3) if n != cluster.leader()])
    with pytest.raises(redis.RedisError):  # a leader and a learner are no quorum of three
        cluster.client(cluster.alive()[0]).set("k", "w")
    cluster.start(*[n for n in (1, 2, 3) if n not in cluster.alive()])
    cluster.ready()
    eventually(lambda: cluster.execute(4, "RAFT", "PROMOTE", 4) == "OK", "promotion", 30)
    assert voters(cluster, cluster.leader()) == ["1", "2", "3", "4"]
    assert cluster.execute(1, "RAFT", "PROMOTE", 4) == "OK"


def test_a_leader_removes_itself_and_another_goes_on(cluster: Cluster) -> None:
    leader = cluster.leader()
    with Load(cluster) as load:
        load.progress(20)
        assert cluster.execute(leader, "RAFT", "REMOVE", leader) == "OK"
        eventually(lambda: cluster.leader() != leader, "another leader", 10)
        cluster.client_ports.pop(leader)
        cluster.kill(leader)
        cluster.ids.remove(leader)
        del cluster.processes[leader]
        load.progress(20)
    load.check(cluster)


def test_the_removal_of_the_last_that_answer_is_refused(cluster: Cluster) -> None:
    leader, (down, other) = cluster.leader(), cluster.followers()
    cluster.kill(down)
    eventually(lambda: cluster.info(leader)["silent"] == str(down), "its silence being noticed")
    with pytest.raises(redis.ResponseError, match="no quorum"):
        cluster.execute(leader, "RAFT", "REMOVE", other)
    assert cluster.execute(leader, "SET", "k", "v")
    assert voters(cluster, leader) == ["1", "2", "3"]
