"""The product's part of a node's status and metrics."""

from __future__ import annotations

import pytest

from super_node.status.meter import SLOW_S
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.test_placement import FAR, one_second
from tests.server.product_bench import ProductBench, following


def test_what_was_answered_is_counted_before_the_next_snapshot() -> None:
    bench = ProductBench(voters=1)
    bench.lead()
    waiter = bench.submit([b"SET", b"a", b"1"], [b"SET", b"b", b"1", b"EX", b"100"])
    bench.node.iterate([])
    assert waiter.answers == [b"+OK\r\n"] * 2
    status = bench.node.status()
    assert (status.keys, status.keys_with_expiry) == (2, 1)


def test_the_threshold_for_a_slow_command_follows_the_farthest_member() -> None:
    bench = following()
    for round_trips in ({2: 1, 3: 9}, FAR, FAR, FAR, {2: 160, 3: 5}):
        one_second(bench, round_trips)
    assert bench.node.status().timing.round_trip_ms == 160
    assert SLOW_S * bench.application.server_meter.slow_factor == pytest.approx(0.9)


def test_a_change_of_the_database_lag_alone_is_published(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = following()
    for lag in (7, 8):
        monkeypatch.setattr(type(bench.machine.ledger.outbox), "lag", lambda _outbox, lag=lag: lag)
        bench.turn()
        assert bench.node.status().database_lag == lag
