"""Old claims are in a temporary file. Digests, snapshots and restarts still have them, without MongoDB."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest
from redis import RedisError

from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.runs import all_claims
from super_node.remote.cluster import connect
from super_node.runtime.progress import quiet
from super_node.runtime.rules import NEWEST
from super_node.settings import load_settings
from tests.runtime.test_paged_list import open_files
from tests.support.cluster import running
from tests.support.waiting import eventually

NAMES = [f"service-{n}" for n in range(3000)]
UNREADABLE = "cannot be read: check the disk"


@pytest.mark.process
def test_the_first_payout_is_listed_after_its_claims_have_left_the_memory(tmp_path: Path) -> None:
    with running(tmp_path, rewards={"interval_ms": "1h"}, raft={"digest_interval_s": 1}) as cluster:
        eventually(lambda: int(cluster.info(cluster.leader())["rules"]) == NEWEST, "the newest rules")
        with connect(load_settings(cluster.config, {}), 30) as client:
            client.ask_all([("FOLLOWER", "SET", name, "ENROLL") for name in NAMES])
            for payout in "123":
                client.ask_all([("REWARD", "ADJUST", name, payout, "work", payout) for name in NAMES])
                all_claims(LedgerClient(client).reward.payout, payout, progress=quiet)
            cluster.agree()
            for node in cluster.ids:
                cluster.execute(node, "RAFT", "SNAPSHOT")
            cluster.kill(*cluster.ids)
            cluster.start()
            cluster.ready()
            assert all_claims(LedgerClient(client).reward.undo, "1", progress=quiet) == [
                (name, 1) for name in NAMES
            ]
        cluster.agree()
        for node, process in cluster.processes.items():
            assert any(each.stat().st_nlink == 0 for each in open_files(cluster.data(node), process.pid))


@pytest.mark.process
def test_a_node_exits_and_says_why_if_the_file_cannot_be_read(tmp_path: Path) -> None:
    allowed = [UNREADABLE, "Traceback", "stopped by a fatal error"]
    with running(tmp_path, count=1, allowed=allowed, rewards={"interval_ms": "1h"}) as cluster:
        eventually(lambda: int(cluster.info(cluster.leader())["rules"]) == NEWEST, "the newest rules")
        with connect(load_settings(cluster.config, {}), 30) as client:
            client.ask_all([("FOLLOWER", "SET", name, "ENROLL") for name in NAMES])
            client.ask_all([("REWARD", "ADJUST", name, 1, "work", "1") for name in NAMES])
        for file in open_files(cluster.data(1), cluster.processes[1].pid):
            if file.stat().st_nlink == 0:
                os.truncate(file, 0)  # a mapped page then raises SIGBUS, as after a read error
        with suppress(RedisError):
            cluster.client(1).execute_command("RAFT", "SNAPSHOT")
        assert cluster.exit_code(1) == 1 and UNREADABLE in cluster.log_of(1)


@pytest.mark.process
def test_a_node_that_a_read_error_kills_prints_where_it_was(tmp_path: Path) -> None:
    with running(tmp_path, count=1) as cluster:
        cluster.kill(1, sig=signal.SIGBUS)
        assert cluster.exit_code(1) == -signal.SIGBUS
        assert "Bus error" in cluster.log_of(1) and "raft_node_worker" in cluster.log_of(1)
