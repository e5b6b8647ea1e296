"""The HTTP port of real nodes."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def get(cluster: Cluster, node: int, path: str) -> tuple[int, bytes]:
    url = f"http://127.0.0.1:{cluster.addresses[node]['http_port']}{path}"
    try:
        with urllib.request.urlopen(url, timeout=5) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


@pytest.mark.proof
def test_health_follows_the_quorum(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    try:
        cluster.start()
        leader = cluster.leader()
        for node in cluster.ids:
            eventually(lambda node=node: get(cluster, node, "/health/ready")[0] == 200, "readiness", 10)
            assert json.loads(get(cluster, node, "/status")[1])["leader_id"] == leader
        others = [node for node in cluster.ids if node != leader]
        for node in others:
            cluster.kill(node)
        eventually(lambda: get(cluster, leader, "/health/ready")[0] == 503, "the lack of a quorum", 10)
        assert get(cluster, leader, "/health/live") == (200, b"live\n")
        told = b'supernode_troubles_total{kind="no_quorum"} 1.0'
        eventually(lambda: told in get(cluster, leader, "/metrics")[1], "the trouble as a metric", 10)
        troubles = json.loads(get(cluster, leader, "/api/v1/overview")[1])["troubles"]
        (what,) = [each["what"] for each in troubles if each["what"].startswith("no quorum")]
        assert what in cluster.log_of(leader)
        cluster.start(*others)
        eventually(lambda: get(cluster, leader, "/health/ready")[0] == 200, "readiness again", 20)
    finally:
        cluster.stop()
