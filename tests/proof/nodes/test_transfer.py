"""Leadership handed over on request and on SIGTERM; transactions and exactly-once through it."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.support.cluster import Cluster, running
from tests.support.load import Load
from tests.support.waiting import eventually


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes. Each test leaves them running."""
    with running(tmp_path_factory.mktemp("transfer")) as started:
        started.leader()
        # A node makes its first log file with its first entry; on a busy disk that takes longer than a
        # transfer may, so whoever is asked to take over in the meantime does not.
        started.agree()
        yield started


def test_leadership_goes_where_it_is_sent_through_any_node(cluster: Cluster) -> None:
    for target in (1, 2, 3):
        if cluster.leader() == target:
            continue
        through = next(n for n in cluster.ids if n != target)
        assert cluster.client(through).execute_command("RAFT", "TRANSFER", str(target)) in ("OK", b"OK", True)
        assert cluster.leader() == target


def test_a_transfer_to_a_silent_node_is_given_up_and_the_leader_goes_on(cluster: Cluster) -> None:
    leader = cluster.leader()
    silent = next(n for n in cluster.ids if n != leader)
    cluster.pause(silent)
    with pytest.raises(redis.ResponseError, match="did not take over"):
        cluster.client(leader).execute_command("RAFT", "TRANSFER", str(silent))
    assert cluster.execute(leader, "SET", "k", "v")
    cluster.resume(silent)
    cluster.agree()


def test_a_leader_that_is_stopped_hands_over_first(tmp_path: Path) -> None:
    """With a cluster of its own: the logs of the shared one tell of other handovers."""
    with running(tmp_path) as cluster:
        leader = cluster.leader()
        cluster.agree()
        with Load(cluster) as load:
            load.progress()
            cluster.kill(leader, sig=signal.SIGTERM)
            assert cluster.exit_code(leader) == 0
            load.progress()
            cluster.start(leader)
            cluster.ready(leader)
            load.progress()
        successor = next(n for n in cluster.ids if f"leader {leader} hands over" in cluster.log_of(n))
        first_news = [line for line in cluster.log_of(successor).splitlines() if "asking for" in line]
        assert "candidate" in first_news[-1], "elected at once, without a timeout or a pre-vote"
        load.check(cluster)
        cluster.agree()


def test_once_gives_the_first_answer_again_after_the_leader_died(cluster: Cluster) -> None:
    leader = cluster.leader()
    others = [n for n in cluster.ids if n != leader]
    assert cluster.client(leader).execute_command("ONCE", "s", "7", "INCRBY", "n", "5") == 5
    cluster.kill(leader)

    def again() -> bool:
        return cluster.client(others[0]).execute_command("ONCE", "s", "7", "INCRBY", "n", "5") == 5

    eventually(again, what="the first answer again")
    with pytest.raises(redis.ResponseError):
        cluster.client(others[1]).execute_command("ONCE", "s", "7", "INCRBY", "n", "6")
    assert cluster.client(others[1]).get("n") == "5"
    cluster.start(leader)
    cluster.agree()
