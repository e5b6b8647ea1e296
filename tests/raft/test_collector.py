"""The collector's policy frees cyclic garbage, and rarely visits a large state."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from super_node.raft.system import collector
from super_node.raft.system.collector import INTERVAL_S, SHORT_S, Collector


class Process:
    """Stands for the clocks, the heap and gc. A collection takes `collection_s`."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.cpu_s = 0.0
        self.blocks = 1000
        self.collection_s = 0.0
        self.collections = 0
        self.frozen = False

    def collect(self) -> None:
        self.collections += 1
        self.cpu_s += self.collection_s

    def freeze(self) -> None:
        self.frozen = True


@pytest.fixture
def process(monkeypatch: pytest.MonkeyPatch) -> Process:
    fake = Process()
    clocks = SimpleNamespace(monotonic=lambda: fake.now_s, thread_time=lambda: fake.cpu_s)
    monkeypatch.setattr(collector, "time", clocks)
    monkeypatch.setattr(collector, "sys", SimpleNamespace(getallocatedblocks=lambda: fake.blocks))
    monkeypatch.setattr(collector, "gc", fake)
    return fake


def collects(policy: Collector, process: Process) -> bool:
    before = process.collections
    policy.collect_if_due()
    return process.collections > before


def test_a_short_collection_runs_once_a_minute(process: Process) -> None:
    policy = Collector()
    assert process.frozen
    for _ in range(2):
        assert not collects(policy, process)
        process.now_s += INTERVAL_S
        assert collects(policy, process)


def test_a_long_collection_runs_again_only_when_the_objects_have_doubled(process: Process) -> None:
    policy = Collector()
    process.collection_s = 2 * SHORT_S
    process.now_s += INTERVAL_S
    assert collects(policy, process)

    process.now_s += 100 * INTERVAL_S
    process.blocks = 2000
    assert not collects(policy, process)
    process.blocks = 2001
    assert collects(policy, process)

    process.blocks = 100  # the state has shrunk, so the limit falls too
    assert not collects(policy, process)
    process.blocks = 201
    assert collects(policy, process)
