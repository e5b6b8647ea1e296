"""Nodes die, stop and come back under load: nothing acknowledged is lost, nobody reads the past."""

from __future__ import annotations

import signal
from collections import Counter
from pathlib import Path

import pytest

from super_node.ledger.projection import rewrite_batch
from tests.support.cluster import Cluster, running
from tests.support.ledger import check_balances, replay
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
INTERVALS = {"interval_ms": 250, "ban_threshold": 1000}


def check_ledger(cluster: Cluster, scratch: Path) -> None:
    """The logs of all nodes tell the same story, in which the ledger adds up. Stops the nodes."""
    check_balances(cluster)
    cluster.agree()
    digests = dict(cluster.digests().values())
    cluster.kill(*cluster.alive(), sig=signal.SIGTERM)
    assert [process.returncode for process in cluster.processes.values()] == [0] * len(cluster.ids)
    told = [replay(cluster, node, scratch) for node in cluster.ids]
    shortest = min(len(said.entries) for said in told)
    assert shortest >= max(digests), "an applied entry is not in a log"
    for said in told:
        assert said.entries[: max(digests)] == told[0].entries[: max(digests)], "logs differ"
    # One outcome per (interval, follower) is checked while replaying; here none is left out and sums add up.
    said = told[0]
    earned: Counter[str] = Counter()
    for row in said.outcomes.values():
        earned[row.node] += row.delta
        assert row.delta == {"hit": 10, "missed": -5, "excused": 0}[row.outcome], row
    for row in rewrite_batch(said.machine.ledger, 1_000_000, 0).rewards:  # type: ignore[union-attr]
        assert row.balance == earned[row.id] == row.earned - row.penalties - row.claimed, row
    numbers = sorted({number for number, _ in said.outcomes})
    assert numbers == list(range(1, len(numbers) + 1)), "an interval was skipped"


def kill_and_restart_leader(cluster: Cluster, load: Load) -> None:
    leader = cluster.leader()
    cluster.kill(leader)
    load.progress()
    cluster.start(leader)
    cluster.ready(leader)


def kill_and_restart_follower(cluster: Cluster, load: Load) -> None:
    follower = cluster.followers()[0]
    cluster.kill(follower)
    load.progress()
    cluster.start(follower)
    cluster.ready(follower)


def kill_all_and_restart(cluster: Cluster, load: Load) -> None:
    for node in cluster.ids:  # not one after the other: all are dead before any is waited for
        cluster.processes[node].send_signal(signal.SIGKILL)
    cluster.kill(*cluster.ids)
    cluster.start()
    cluster.ready()


def pause_leader(cluster: Cluster, load: Load) -> None:
    leader = cluster.leader()
    cluster.pause(leader)
    others = [n for n in cluster.ids if n != leader]
    eventually(lambda: any(cluster.info(n)["role"] == "leader" for n in others), "another leader", 20)
    cluster.resume(leader)


def pause_follower(cluster: Cluster, load: Load) -> None:
    follower = cluster.followers()[0]
    before = load.acked
    cluster.pause(follower)
    eventually(lambda: load.acked > before + 20, "progress without a follower", 20)
    cluster.resume(follower)


def pause_majority(cluster: Cluster, load: Load) -> None:
    stopped = cluster.followers()[:2]
    cluster.pause(*stopped)
    rest = next(n for n in cluster.ids if n not in stopped)
    eventually(lambda: cluster.info(rest)["role"] != "leader", "the leader stepping down", 20)
    cluster.resume(*stopped)


PAUSES = [pause_leader, pause_follower, pause_majority]
DISASTERS = [kill_and_restart_leader, kill_and_restart_follower, kill_all_and_restart, *PAUSES]


@pytest.mark.parametrize("lease_reads", [False, True], ids=["read-index", "lease"])
def test_nothing_acknowledged_is_lost_whatever_dies(tmp_path: Path, lease_reads: bool) -> None:
    """Every disaster in turn, under load, in one life of a cluster: books, digests, logs and ledger agree."""
    with running(tmp_path, rewards=INTERVALS, raft={"lease_reads": lease_reads}) as cluster:
        cluster.leader()
        with Load(cluster) as load:
            load.progress()
            for disaster in DISASTERS if not lease_reads else PAUSES:
                disaster(cluster, load)
                cluster.leader()
                load.progress(20)
            load.stop()
        assert not load.wrong, load.wrong
        load.check(cluster)
        check_ledger(cluster, tmp_path / "replay")


def test_a_node_that_was_away_catches_up(tmp_path: Path) -> None:
    """It gets what it missed from the others, also several megabytes and with its own log restarted."""
    with running(tmp_path) as cluster:
        away = cluster.followers()[0]
        cluster.kill(away)
        rest = cluster.alive()
        for number in range(40):
            cluster.execute(rest[number % 2], "SET", f"big:{number}", str(number) * 100_000)
        cluster.start(away)
        cluster.ready(away)
        cluster.agree()
        for number in range(40):
            assert cluster.execute(away, "STRLEN", f"big:{number}") == len(str(number)) * 100_000
        cluster.kill(*rest)  # both others: what it tells now is its own
        cluster.start(rest[0])
        cluster.leader()
        assert cluster.execute(away, "GET", "big:7") == "7" * 100_000
