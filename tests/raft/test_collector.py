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
        self.garbage = 0  # the blocks that the next collection frees
        self.collection_s = 0.0
        self.collections = 0
        self.freezes = 0

    def collect(self) -> None:
        self.collections += 1
        self.blocks -= self.garbage
        self.garbage = 0
        self.cpu_s += self.collection_s

    def freeze(self) -> None:
        self.freezes += 1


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
    for _ in range(2):
        assert not collects(policy, process)
        process.now_s += INTERVAL_S
        assert collects(policy, process)
    process.blocks *= 10
    assert collects(policy, process)
    assert process.freezes == 1, "only the loaded state"


def test_a_growing_state_is_frozen_in_parts(process: Process) -> None:
    policy = Collector()
    process.collection_s = 2 * SHORT_S
    process.blocks = 1500
    assert not collects(policy, process)
    process.blocks = 1501
    assert collects(policy, process) and process.freezes == 2

    process.blocks = 100  # the state has shrunk, so the limits fall too
    assert not collects(policy, process)
    process.blocks = 151
    assert collects(policy, process) and process.freezes == 3


def test_a_long_collection_without_a_freeze_runs_again_only_after_growth(process: Process) -> None:
    policy = Collector()
    process.collection_s = 2 * SHORT_S
    process.now_s += INTERVAL_S
    assert collects(policy, process)
    process.now_s += 100 * INTERVAL_S
    assert not collects(policy, process)
    process.blocks = 1501
    assert collects(policy, process)


def test_a_state_of_cycles_that_is_replaced_again_and_again_stays_bounded(process: Process) -> None:
    state = process.blocks
    policy = Collector()
    process.collection_s = 2 * SHORT_S
    is_frozen = True
    for _ in range(100):
        process.blocks += state
        if not is_frozen:
            process.garbage += state
        freezes = process.freezes
        policy.collect_if_due()
        is_frozen = process.freezes > freezes
        assert process.blocks <= 8 * state
