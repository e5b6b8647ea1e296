"""A follower that the log no longer reaches gets a snapshot (paper section 7)."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cluster import running
from tests.support.installs import PATIENT, installs, kill_leave, start_of_log
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def test_a_follower_that_was_away_is_sent_a_snapshot_while_clients_go_on(tmp_path: Path) -> None:
    small = {"snapshot_every_entries": 100, "segment_bytes": 65536}
    with running(tmp_path, storage=small, raft=PATIENT) as cluster:
        leader, away = cluster.leader(), cluster.followers()[0]
        term = cluster.info(leader)["term"]
        with Load(cluster, threads=3) as load:
            load.progress(20)
            last = kill_leave(cluster, away)

            def outran() -> bool:
                for number in range(5):
                    cluster.execute(leader, "SET", f"large:{number}", "x" * 10_000)
                return all(start_of_log(cluster, node) > last + 1 for node in cluster.alive())

            eventually(outran, "a log that does not reach back", 60)
            cluster.start(away)
            cluster.ready(away)
            eventually(lambda: installs(cluster, away), "an install", 30)
            load.progress(20)
        load.check(cluster)
        cluster.agree()
        assert cluster.info(away)["term"] == cluster.info(leader)["term"] == term, "nobody was disturbed"
        assert start_of_log(cluster, away) > last + 1
