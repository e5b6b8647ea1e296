"""Nodes come back at other addresses, and founders come late."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from super_node import main
from super_node.remote.link import fields
from tests.support.cluster import ADDRESS, Cluster, running
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def wait_until_recorded(cluster: Cluster) -> None:
    def recorded(node: int) -> bool:
        members = [fields(each) for each in cluster.execute(node, "RAFT", "MEMBERS")]
        return [{key: each[key] for key in ADDRESS} for each in members] == list(cluster.addresses.values())

    eventually(lambda: all(map(recorded, cluster.ids)), "the new addresses in the log", 30)


@pytest.mark.parametrize("count", [1, 3])
def test_all_get_new_hosts_and_ports(tmp_path: Path, count: int) -> None:
    with running(tmp_path, count) as cluster:
        cluster.execute(cluster.leader(), "SET", "k", "v")
        cluster.agree()
        cluster.kill(*cluster.ids)
        for node in cluster.ids:
            cluster.prepare(node)
            cluster.addresses[node]["host"] = "127.0.0.2"
        settings = yaml.safe_load(cluster.config.read_text())
        settings["cluster"]["nodes"] = list(cluster.addresses.values())
        cluster.config.write_text(yaml.safe_dump(settings))
        cluster.configs.clear()
        cluster.start()
        wait_until_recorded(cluster)
        assert cluster.execute(1, "GET", "k") == "v"


def test_one_moves_and_only_its_own_config_says_so(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        moved = cluster.leader()
        cluster.execute(moved, "SET", "k", "v")
        cluster.agree()
        cluster.kill(moved)
        cluster.prepare(moved)
        cluster.start(moved)
        wait_until_recorded(cluster)
        assert cluster.execute(moved, "GET", "k") == "v"


def test_a_new_cluster_says_whom_it_waits_for(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cluster = Cluster(tmp_path)
    try:
        cluster.start(1, 2)
        eventually(lambda: all("is waiting for node 3" in cluster.log_of(n) for n in (1, 2)), "advice", 20)
        assert main(["status", "--config", str(cluster.config)]) == 1
        assert "The new cluster is waiting for node 3" in capsys.readouterr().out

        cluster.start(3)
        assert cluster.execute(cluster.leader(), "SET", "k", "v", idempotent=True)
        cluster.kill(cluster.leader())
        assert cluster.execute(cluster.leader(), "GET", "k") == "v"
    finally:
        cluster.stop()
