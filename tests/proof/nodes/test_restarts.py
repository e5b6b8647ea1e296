"""All nodes are restarted, one after the other or at once: nothing is lost, doubled or begun anew."""

from __future__ import annotations

import signal
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.support.cluster import Cluster, running
from tests.support.installs import LARGE, start_of_log
from tests.support.ledger import check_balances, follower_info, interval
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
SMALL = {"snapshot_every_entries": 100, "segment_bytes": 65536}


def test_a_rolling_restart_by_sigterm_under_load(tmp_path: Path) -> None:
    with running(tmp_path, storage=SMALL, rewards={"interval_ms": 250, "ban_threshold": 1000}) as cluster:
        leader = cluster.leader()
        with Load(cluster) as load:
            for node in sorted(cluster.ids, key=lambda n: n == leader):
                load.progress(20)
                last = cluster.leader()
                cluster.kill(node, sig=signal.SIGTERM)
                assert cluster.exit_code(node) == 0
                load.progress(10)
                if node == last:
                    new = cluster.leader()
                    assert f"leader {node} hands over" in cluster.log_of(new), "no election, but a transfer"
                cluster.start(node)
                cluster.ready(node)
            load.progress(20)
        load.check(cluster)
        check_balances(cluster)
        cluster.agree()


def what_is_known(cluster: Cluster, node: int) -> dict[str, Any]:
    """What must be the same after a restart: all that no passing interval changes."""
    execute = cluster.execute
    return {
        "balances": [execute(node, "REWARD", "BALANCE", name) for name in ("worker", "claimer", "spammer")],
        "worker": follower_info(cluster, node, "worker"),
        "spammer": follower_info(cluster, node, "spammer"),
        "history": execute(node, "REWARD", "HISTORY", "worker", "COUNT", 50),
        "claim": execute(node, "REWARD", "CLAIM", "claimer", 3, "claim-1"),
        "once": execute(node, "ONCE", "session", 1, "INCR", "counted"),
        "once, later": execute(node, "ONCE", "session", 2, "INCRBY", "counted", 10),
        "transaction": execute(node, "MGET", "a", "b"),
        "counted": execute(node, "GET", "counted"),
        "kept": execute(node, "GET", "kept"),
        "for ever": execute(node, "PTTL", "kept"),
    }


def earn(cluster: Cluster, name: str) -> None:
    """The follower joins, answers one turn and leaves; wait until that turn is closed."""
    assert cluster.execute(1, "FOLLOWER", "JOIN", name, "1.0").startswith("OK ")

    last = interval(cluster, 1)["interval"]

    def answered() -> bool:
        nonlocal last
        number = interval(cluster, 1)["interval"]
        if number == last:  # once in each: what is out of turn counts against it
            return False
        last = number
        try:
            return bool(cluster.execute(2, "FOLLOWER", "REPORT", name, number, "done").startswith("OK "))
        except redis.ResponseError as error:
            assert str(error).startswith("NOTURN")  # too late already
            return False

    eventually(answered, "a turn", 20)
    eventually(lambda: int(follower_info(cluster, 1, name)["earned"]) >= 10, "its reward", 20)
    assert cluster.execute(3, "FOLLOWER", "LEAVE", name) == "OK"
    # A turn that was open when it left is judged yet.
    current = interval(cluster, 1)["interval"]
    eventually(lambda: interval(cluster, 1)["interval"] > current + 1, "two more intervals", 20)


@pytest.mark.parametrize("sig", [signal.SIGKILL, signal.SIGTERM])
def test_a_full_restart_from_snapshots_and_log_forgets_nothing(tmp_path: Path, sig: signal.Signals) -> None:
    rewards = {"interval_ms": 300, "ban_threshold": 1000, "max_spam": 20}
    with running(tmp_path, storage=SMALL, rewards=rewards) as cluster:
        cluster.leader()
        for name in ("worker", "claimer"):
            earn(cluster, name)
        assert cluster.execute(1, "FOLLOWER", "JOIN", "spammer", "1.0").startswith("OK ")
        assert cluster.execute(1, "ONCE", "session", 1, "INCR", "counted") == 1
        with cluster.client(2).pipeline(transaction=True) as pipe:
            pipe.set("a", 1).incr("a").set("b", "x")
            pipe.execute()
        cluster.execute(1, "SET", "kept", "yes")
        cluster.execute(1, "SET", "passing", "yes", "PX", 3_600_000)
        for number in range(30):
            cluster.execute(1, "SET", f"large:{number % 3}", LARGE)
        for node in cluster.ids:
            for _ in range(2):
                cluster.execute(1, "SET", "between", "snapshots")
                assert cluster.client(node).execute_command("RAFT", "SNAPSHOT") == "OK"
        # Behind the snapshots, so that the log has something to tell, too.
        assert cluster.execute(1, "REWARD", "CLAIM", "claimer", 3, "claim-1") is not None
        assert cluster.execute(1, "ONCE", "session", 2, "INCRBY", "counted", 10) == 11
        for name in ("worker", "spammer"):  # after LEAVE alone, their downtime would keep growing
            assert cluster.execute(1, "FOLLOWER", "RETIRE", name) == "OK"
        current = interval(cluster, 1)["interval"]
        eventually(lambda: interval(cluster, 1)["interval"] > current + 1, "its last turn being judged", 20)
        eventually(lambda: all(start_of_log(cluster, node) > 1 for node in cluster.ids), "shorter logs", 20)
        before = what_is_known(cluster, cluster.leader())
        left_ms = cluster.execute(1, "PTTL", "passing")
        for node in cluster.ids:  # all before any is waited for
            cluster.processes[node].send_signal(sig)
        cluster.kill(*cluster.ids, sig=sig)
        cluster.start()
        cluster.ready()
        cluster.leader()
        for node in cluster.ids:
            assert "loaded the snapshot of entry" in cluster.log_of(node)
            assert what_is_known(cluster, node) == before, node
            assert 0 < cluster.execute(node, "PTTL", "passing") <= left_ms
        assert before["counted"] == "11" and before["transaction"] == ["2", "x"]
        check_balances(cluster)
        cluster.agree()


def test_a_signal_ends_every_node_with_exit_0_under_load(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        cluster.leader()
        with Load(cluster, threads=3) as load:
            load.progress(20)
            for node in cluster.ids:
                cluster.processes[node].send_signal(signal.SIGTERM)
            assert [cluster.exit_code(node) for node in cluster.ids] == [0, 0, 0]
            load.stop()
        cluster.start()
        cluster.ready()
        load.check(cluster)
        cluster.kill(*cluster.ids[1:])  # without a quorum it stops as well
        cluster.processes[1].send_signal(signal.SIGINT)
        assert cluster.exit_code(1) == 0
