"""The log time of the commands that the product proposes as soon as its node is elected."""

from __future__ import annotations

import pytest

from super_node.raft.core.messages import Entry
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.test_member_clocks import DAY, LOG, ColdStart
from tests.server.product_bench import ProductBench
from tests.support.clock import START_MS


def test_the_first_entry_after_a_long_stop_has_the_right_time() -> None:
    """Otherwise a lock that was set in the first moment would expire with the jump."""
    bench = ColdStart({1: 3 * DAY, 2: 3 * DAY}, new_bench=ProductBench).bench
    assert bench.machine.ledger.followers.by_id["node-1"].joined_at > START_MS + 3 * DAY


@pytest.mark.parametrize("log", [LOG, []], ids=["restart", "new cluster"])
def test_the_first_entry_does_not_take_the_time_of_a_wrong_clock(log: list[Entry]) -> None:
    assert ColdStart({1: 70 * DAY, 2: 0}, log, ProductBench).log_ahead_ms == 0


def test_a_single_node_takes_its_own_time_without_a_client() -> None:
    bench = ProductBench(voters=1, log=LOG, term=1)
    bench.clock.wall_offset_ms = 70 * DAY
    bench.win()
    bench.turn()
    assert bench.machine.at_ms > START_MS + 70 * DAY
