"""At boot, a member of a cluster waits for a time server only for a limited time."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

import super_node
from super_node.cli import wait_for_clock


@pytest.mark.parametrize(
    ("nodes", "synchronized_s", "starts_s"), [(3, 0, 10), (3, 40, 40), (3, 5000, 180), (1, 5000, 5000)]
)
def test_when_a_node_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, nodes: int, synchronized_s: int, starts_s: int
) -> None:
    members = [
        {"id": n, "host": "127.0.0.1", "raft_port": 7100 + n, "client_port": 7200 + n, "http_port": 7300 + n}
        for n in range(1, nodes + 1)
    ]
    config = tmp_path / "config.yaml"
    config.write_text(yaml.safe_dump({"cluster": {"nodes": members}}))
    passed_s = [10.0]
    clock = SimpleNamespace(monotonic=lambda: sum(passed_s), sleep=passed_s.append)
    monkeypatch.setattr(wait_for_clock, "time", clock)
    monkeypatch.setattr(wait_for_clock, "_awaits_time_server", lambda: sum(passed_s) < synchronized_s)

    assert super_node.main(["wait-for-clock", "--config", str(config)]) == 0
    assert sum(passed_s) == starts_s
