"""The smallest runs of the benchmarks' cases, with real processes."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from bench import comparison, distance, etcd_client, large_state
from bench.__main__ import CASES
from bench.loads import OTHER, OURS, REDIS
from bench.machine_nodes import builds
from bench.machine_program import TYPED
from bench.page import sections
from bench.probes import KINDS
from bench.run import ROOT, SOURCES, Amounts, Run
from bench.servers import etcd, etcd_metric
from bench.sites import why_unavailable
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

SMALL = Amounts(
    rounds=1, seconds=0.05, keys=1000, kills=1, followers=40, interval_s=1.5, million=500,
    million_interval_s=1.0, checks_interval_s=2.0, intervals=2, services=100, runs=1, cost_interval_s=5,
    cost_services=25, machine_rounds=1,
)  # fmt: skip


def measured(case: str, path: Path) -> tuple[Any, str]:
    """What the case finds, and its section of the page."""
    found = CASES[case][0](Run(SMALL, path, lambda *_: None, against=SOURCES))
    return found, sections({"amounts": asdict(SMALL), "cases": {case: found}})


@pytest.mark.needs_tool("etcd")
def test_etcd_has_what_was_put(tmp_path: Path) -> None:
    with etcd(tmp_path) as leader:
        _, times = etcd_client.put(leader.port, 3, 100, keys=1000, size=64)
        assert len(times) == etcd_metric(leader.port, "etcd_mvcc_put_total") == 100


@pytest.mark.needs_tool("redis-server")
@pytest.mark.needs_tool("redis-benchmark")
def test_two_builds_and_redis_in_turns(tmp_path: Path) -> None:
    found, section = measured("speed", tmp_path)
    assert len(found) == 5 and section.count(f"|  | {REDIS} |") == 5 and OTHER not in section
    assert comparison.section({"cases": {"speed": found}}).count("per second") == 5
    for systems in found.values():
        assert all(systems[each]["rate"][0] > 0 < systems[each]["cpu_us"][0] for each in (OURS, OTHER, REDIS))


@pytest.mark.needs_tool("redis-server")
@pytest.mark.needs_tool("redis-benchmark")
@pytest.mark.needs_tool("etcd")
@pytest.mark.parametrize(
    ("case", "row"),
    [
        ("etcd", "|  | etcd |"),
        ("machine", "| write, 1,000 in flight |"),
        ("raft-client", "| read, 50 threads |"),
        ("recovery", "| PySyncObj, batched |"),
        ("scripts", "| unlock, by EVAL, pipeline 16 |"),
        ("sizes", "| SET, 50 clients, 5 nodes |"),
        ("keys", "| SET, 50 clients, 1,000 keys |"),
        ("steady", "| per second |"),
        pytest.param("checks", "| probes that reached the server |", marks=pytest.mark.alone),
        ("days", "| resident memory, MB |"),
        ("scoring", "| `mongod` for that turn, µs |"),
        ("idle", "| three idle nodes, ms per second |"),
        ("failover", "| 1 |"),
        ("backups", "| elections | 0 |"),
    ],
)
def test_a_case_fills_its_table(tmp_path: Path, case: str, row: str) -> None:
    assert row in measured(case, tmp_path)[1]


@pytest.mark.parametrize("way", [large_state.EMBEDDED, large_state.SERVE])
def test_a_large_state_has_every_phase(tmp_path: Path, way: str) -> None:
    system = builds(Run(SMALL, tmp_path, print))[0]._replace(kind=TYPED)
    state = large_state.State(system, 1000, way=way)
    figures = large_state.measure(state, large_state.Pace(1, 1, 200), tmp_path)

    assert "failed" not in figures and "missing" not in figures["steady"]
    assert all(figures[phase]["longest_wait_ms"] > 0 for phase in large_state.PHASES)
    assert figures["steady"]["peak_mib"] >= figures["steady"]["resting_mib"] > 0


@pytest.mark.needs_tool("redis-benchmark")
@pytest.mark.needs_tool("chromium")
def test_dashboards_are_answered_under_load(tmp_path: Path) -> None:
    found, section = measured("dashboards", tmp_path)
    assert "| first view, s" in section and found["answers"][0] == found["answers"][1] > 0


@pytest.mark.needs_tool("prometheus-blackbox-exporter")
@pytest.mark.needs_tool("dnsmasq")
def test_probes_are_measured_beside_the_exporter(tmp_path: Path) -> None:
    found, section = measured("probes", tmp_path)
    assert all(f"| {scheme} |" in section for scheme in KINDS if scheme != "icmp" or not why_unavailable())
    assert all(min(times) > 0 for each in found["schemes"].values() for times in each["cpu_us"].values())


@pytest.mark.alone
def test_the_whole_job_is_measured_beside_prometheus(tmp_path: Path) -> None:
    found, section = measured("cost", tmp_path)
    if "skipped" in found:
        pytest.skip(found["skipped"])
    assert section.count("| node ÷ that pair |") == 4
    assert all(min(systems["node"].values()) > 0 for systems in found.values())


def test_followers_are_paid_for_every_acknowledged_turn(tmp_path: Path) -> None:
    found, section = measured("followers", tmp_path)
    assert found["acknowledged"] >= 30 and "| missing in MongoDB | 0 of" in section
    assert (found["lost"], found["lost_in_mongodb"]) == (0, 0)


def test_no_turn_is_lost_through_a_snapshot_a_kill_and_a_hash(tmp_path: Path) -> None:
    found, section = measured("million", tmp_path)
    assert found["acknowledged"] > 500 and "| acknowledged turns lost | 0 of" in section
    assert found["elections"] >= 2


def test_the_distance_case_says_why_it_is_skipped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(distance, "why_unavailable", lambda: "requires root")
    assert "**Not measured:** `requires root`" in measured("distance", tmp_path)[1]


def test_ctrl_c_leaves_no_process(tmp_path: Path) -> None:
    def nodes() -> int:
        count = 0
        for file in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                count += b"--config\0" + bytes(tmp_path) in file.read_bytes()
        return count

    command = [sys.executable, "-m", "bench", "--only", "failover", "--dir", str(tmp_path)]
    with subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, text=True) as process:
        try:
            eventually(lambda: nodes() == 3, "three nodes")
            process.send_signal(signal.SIGINT)
            _, told = process.communicate(timeout=40)
        finally:
            process.kill()
    assert process.returncode == 130, told
    assert nodes() == 0 and not list(tmp_path.iterdir())
