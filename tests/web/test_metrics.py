"""/metrics of a real node."""

from __future__ import annotations

import re
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from prometheus_client.parser import text_string_to_metric_families

from super_node import RaftNode
from super_node.ledger.measurement.uptime import HEALTH_NAMES
from super_node.ledger.state import Ledger
from super_node.ledger.views.board import Board
from super_node.security.users import Users
from super_node.status.meter import Meter
from super_node.web.metrics import Metrics
from super_node.web.site import Site
from tests.support.loop import loop_of
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually
from tests.web.served_ledger import scanned, small_fleet
from tests.web.web_support import answer, status

MONITORING = Path(__file__).resolve().parents[2] / "deploy/monitoring"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    made = Nodes(tmp_path_factory.mktemp("metrics"))
    try:
        made.start()
        yield made
    finally:
        made.stop()


def page(nodes: Nodes) -> bytes:
    """The leader's."""
    port = nodes.leader().member.http_port
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as response:
        assert response.headers["Content-Type"].startswith("text/plain; version=")
        body: bytes = response.read()
        return body


def samples(text: bytes) -> dict[str, float]:
    """By name and labels."""
    return {
        sample.name
        + "".join(f"{{{key}={value}}}" for key, value in sorted(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(text.decode())
        for sample in family.samples
    }


@pytest.mark.process
def test_it_counts_what_happens(nodes: Nodes) -> None:
    leader = nodes.leader()
    before = samples(page(nodes))
    through(leader, ("SET", "a", "1"), ("GET", "a"), ("SET", "a"), ("FOLLOWER", "JOIN", "w-1", "1.0"))
    after = samples(page(nodes))

    def grown(name: str) -> float:
        return after[f"supernode_{name}"] - before.get(f"supernode_{name}", 0)

    assert (grown("commands_total{command=set}"), grown("commands_total{command=get}")) == (2, 1)
    assert grown("command_errors_total{code=ERR}") >= 1
    assert grown("command_duration_seconds_count{kind=write}") >= 1
    assert grown("disk_wal_fsync_duration_seconds_count") >= 1
    assert grown("disk_wal_write_bytes_total") > 0
    assert after["supernode_server_is_leader"] == after["supernode_server_has_leader"] == 1
    peers = [node.node_id for node in nodes.others()]
    for peer in peers:
        assert after[f"supernode_raft_peer_lag_entries{{peer={peer}}}"] < 100
        assert after[f"supernode_network_peer_sent_bytes_total{{peer={peer}}}"] > 0
        eventually(
            lambda peer=peer: samples(page(nodes)).get(  # type: ignore[misc]
                f"supernode_network_peer_round_trip_time_seconds_count{{peer={peer}}}"
            ),
            "an answered ping",
            10,
        )
    eventually(lambda: samples(page(nodes)).get("supernode_turns_total{outcome=hit}"), "a turn", 10)


@pytest.mark.process
def test_a_ban_is_counted_and_told(nodes: Nodes) -> None:
    leader = nodes.leader()
    assert b"".join(through(leader, ("FOLLOWER", "JOIN", "w-2", "1.0"))).startswith(b"OK ")
    eventually(lambda: samples(page(nodes)).get("supernode_bans_total{reason=misses}"), "a ban", 30)
    for node in nodes.by_id.values():
        told = eventually(
            lambda node=node: [
                each.text for each in loop_of(node).application.meter.alerts if "banned" in each.text
            ],  # type: ignore[misc]
            "word of the ban",
            10,
        )
        assert re.fullmatch(r"w-\d is banned until \d{4}-\d\d-\d\d \d\d:\d\d UTC for misses", told[0])  # type: ignore[index]


def served_metrics(board: Board | None) -> dict[str, float]:
    """Return the fleet's samples of a node whose worker does not answer."""
    metrics = Metrics(status, Meter(), Users(), Ledger, dict, lambda: board)
    site = Site(status, Meter(), Users(), metrics.page, submit=lambda _request: True, board=lambda: board)
    found = answer(site, "/metrics")
    assert found.code == 200 and b"supernode_raft_term" in found.body
    return {name: value for name, value in samples(found.body).items() if "services" in name}


def test_the_fleet_has_nine_series_and_a_scrape_survives_without_them() -> None:
    board = replace(scanned(small_fleet()), made_s=float("-inf"))
    found = served_metrics(board)
    counts = {health: found[f"supernode_services{{health={health}}}"] for health in HEALTH_NAMES}
    assert counts == {"up": 2, "down": 1, "maintenance": 1, "unknown": 1} and len(found) == 9
    up_s, down_s = (found[f"supernode_services_period_seconds{{health={each}}}"] for each in ("up", "down"))
    assert (up_s, down_s, found["supernode_services_uptime_ratio"]) == (22, 2, pytest.approx(22 / 24))
    assert served_metrics(None) == {}


@pytest.mark.process
def test_buckets_are_etcds_and_series_are_few(nodes: Nodes) -> None:
    text = page(nodes)
    bounds = re.findall(rb'supernode_disk_wal_fsync_duration_seconds_bucket\{le="([^"]+)"\}', text)
    assert bounds == [*(b"%g" % (0.001 * 2**n) for n in range(14)), b"+Inf"]
    assert len(samples(text)) < 300
    assert b"w-1" not in text, "never a label for each follower"


@pytest.mark.needs_tool("promtool")
@pytest.mark.process
def test_promtool_is_content(nodes: Nodes) -> None:
    checked = subprocess.run(["promtool", "check", "metrics"], input=page(nodes), capture_output=True)
    assert (checked.returncode, checked.stdout, checked.stderr) == (0, b"", b"")


@pytest.mark.process
def test_alerts_and_panels_name_metrics_that_exist(nodes: Nodes) -> None:
    eventually(lambda: b"supernode_interval_overrun_seconds " in page(nodes), "a closed interval", 10)
    known = set(re.findall(r"# TYPE (\S+)", page(nodes).decode()))
    for name in ("alerts.yml", "alerts_test.yml", "grafana.json"):
        named = set(re.findall(r"\b(?:supernode|process)_\w+", (MONITORING / name).read_text()))
        assert len(named) > 8
        assert {each.removesuffix("_bucket") for each in named} <= known, name


@pytest.mark.parametrize("name", ["alerts.yml", "grafana.json"])
def test_rates_are_taken_only_of_what_one_process_counts_from_zero(name: str) -> None:
    """Prometheus takes any fall for a new start from zero."""
    for counted in re.findall(r"(?:rate|increase)\((\w+)", (MONITORING / name).read_text()):
        assert counted.endswith(("_total", "_bucket"))
        assert not re.search("proposals_committed|proposals_applied|dropped_rows", counted)


@pytest.mark.needs_tool("promtool")
@pytest.mark.proof
def test_each_alert_fires_when_it_should() -> None:
    rules, cases = (MONITORING / name for name in ("alerts.yml", "alerts_test.yml"))
    assert set(re.findall(r"alert: (\w+)", rules.read_text())) == set(
        re.findall(r"alertname: (\w+)\n +eval_time: \w+\n +exp_alerts", cases.read_text())
    )
    tested = subprocess.run(["promtool", "test", "rules", cases], capture_output=True, text=True)
    assert tested.returncode == 0, tested.stdout + tested.stderr


@pytest.mark.process
def test_a_restart_does_not_count_old_turns_again(tmp_path: Path) -> None:
    def closed(node: RaftNode) -> int:
        return len(loop_of(node).machine.ledger.intervals.closed)

    (first,) = Nodes(tmp_path, count=1).by_id.values()
    try:
        first.start()
        eventually(lambda: closed(first) >= 5, "five intervals", 20)
    finally:
        first.stop()
    second = RaftNode(1, settings=first.settings)
    try:
        second.start()
        eventually(lambda: closed(second) > closed(first), "another interval", 20)
        judged = loop_of(second).machine.ledger.events.turns_judged.total()
        assert 1 <= judged <= closed(second) - closed(first)
    finally:
        second.stop()


def test_the_manual_gives_redis_exporter_the_commands_that_it_sends() -> None:
    manual = (MONITORING.parents[1] / "docs/operating/monitoring.md").read_text()
    (rights,) = re.findall(r"redis_exporter[^`]+`(\+[^`]+)`", manual)
    sent = "info config|get slowlog|get slowlog|len latency|latest cluster|info client|setname"
    assert set(rights.split()) >= {f"+{name}" for name in sent.split()}
