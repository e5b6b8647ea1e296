"""RaftCollector, read as Prometheus reads it."""

from __future__ import annotations

import shutil
import subprocess

import pytest
from prometheus_client import CollectorRegistry, generate_latest

from super_node.raft import RaftNode
from super_node.raft.metrics import METRICS, PREFIX, RaftCollector
from super_node.raft.node import meter_of
from tests.raft.adapter.conftest import nodes
from tests.raft.adapter.support import Nodes, Notes, write
from tests.support.waiting import eventually

__all__ = ["nodes"]


class Scraper:
    def __init__(self, *nodes: RaftNode) -> None:
        self.registry = CollectorRegistry(auto_describe=True)
        self.registry.register(RaftCollector(*nodes))

    def __call__(self, name: str, node: RaftNode, **labels: str) -> float:
        value = self.registry.get_sample_value(PREFIX + name, {"node": str(node.node_id), **labels})
        return -1 if value is None else value


@pytest.mark.slow
def test_the_metrics_follow_a_cluster_until_one_node_is_left(nodes: Nodes) -> None:
    nodes.sections["raft"] = {"ping_interval_ms": 100}
    nodes.start_all()
    scrape = Scraper(*nodes.running.values())
    write(nodes[1], "note")
    assert sum(scrape("commit_duration_seconds_count", node) for node in nodes.running.values()) >= 1
    eventually(lambda: sum(scrape("server_is_leader", node) for node in nodes.running.values()) == 1)

    survivor = nodes.follower()
    peer = str(survivor.node_id % 3 + 1)
    eventually(lambda: scrape("server_has_leader", survivor) == 1)
    eventually(lambda: scrape("applied_index", survivor) == scrape("commit_index", nodes.leader()) > 1)
    eventually(lambda: scrape("network_peer_round_trip_time_seconds_count", survivor, peer=peer) > 0)
    assert scrape("disk_wal_fsync_duration_seconds_count", survivor) > 0
    assert scrape("server_leader_changes_seen_total", survivor) > 0

    nodes.stop(*(nodes.running.keys() - {survivor.node_id}))
    eventually(lambda: scrape("server_has_leader", survivor) == 0)
    assert (scrape("up", survivor), scrape("server_is_leader", survivor)) == (1, 0)


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed")
def test_promtool_accepts_the_metrics_of_several_nodes(nodes: Nodes) -> None:
    nodes.start_all()
    write(nodes[1], "note")
    text = generate_latest(Scraper(*nodes.running.values()).registry)
    checked = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, check=False)
    assert (checked.returncode, checked.stderr) == (0, b"")
    for name, description in METRICS.items():
        assert f"# TYPE {PREFIX}{name} {description.type}\n" in text.decode()


def test_a_node_is_scraped_before_its_start_and_after_its_stop(nodes: Nodes) -> None:
    nodes.size = 1
    node = RaftNode(1, settings=nodes.settings(), machine=Notes())
    scrape = Scraper(node)
    assert scrape("up", node) == 0

    nodes.running[1] = node
    node.start()
    assert scrape("up", node) == 1
    nodes.stop(1)
    assert (scrape("up", node), scrape("server_has_leader", node)) == (0, 0)


def test_the_buckets_resolve_a_quick_fsync(nodes: Nodes) -> None:
    node = RaftNode(1, settings=nodes.settings(), machine=Notes())
    meter_of(node).fsync(0.0001)
    scrape = Scraper(node)
    assert scrape("disk_wal_fsync_duration_seconds_bucket", node, le="6.25e-05") == 0
    assert scrape("disk_wal_fsync_duration_seconds_bucket", node, le="0.000125") == 1
    assert scrape("disk_wal_fsync_duration_seconds_sum", node) == 0.0001


def test_mistakes_raise_in_the_constructor(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    node = RaftNode(1, settings=nodes.settings(), machine=Notes())
    with pytest.raises(TypeError):
        RaftCollector([node])  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="not unique"):
        RaftCollector(node, node)
