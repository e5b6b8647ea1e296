"""What the product proposes and forwards while disks are full."""

from __future__ import annotations

from super_node.raft.peers.messages import Forward
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.runtime_support import TIMEOUT_MAX
from tests.raft.worker.test_disk_trouble_space import SET, full, refused
from tests.server.product_bench import INTERVAL_MS, ProductBench


def test_a_leader_proposes_nothing_while_a_majority_has_no_space() -> None:
    bench = ProductBench()
    bench.lead()
    full(bench, 2, 3)
    last = bench.state.log.last_index
    assert refused(bench.ask(SET))
    assert refused(bench.ask(b"RAFT ADD 4 h 1 2 3".split()))
    for _ in range(2 * int(INTERVAL_MS / (TIMEOUT_MAX / 10))):
        bench.turn(after_ms=TIMEOUT_MAX / 10)
        full(bench, 2, 3)
    assert bench.state.log.last_index == last


def test_a_leader_without_space_sleeps_also_when_an_interval_is_due() -> None:
    bench = ProductBench()
    bench.lead()
    for _ in range(30):
        full(bench, 2, 3)
        bench.turn(after_ms=INTERVAL_MS / 10)
    assert bench.loop.parts.full_disk.blocked
    assert bench.application.intervals.next_due_ms(bench.loop.now, bench.loop.at_ms) < bench.clock.now
    bench.turn()
    assert bench.loop.wait_s() > 0.005
    last = bench.state.log.last_index
    bench.ack(2)
    assert bench.state.log.last_index > last, "there is space: the interval is closed at once"


def test_what_watch_asks_is_never_passed_on() -> None:
    """No entry may hold it: if this node came to lead before the answer, all machines would end for good."""
    bench = ProductBench()
    bench.follow(2)
    bench.storage.log.low = True
    bench.turn()
    bench.ask([b"~VERSION"])
    assert not bench.network.take(Forward)
    bench.win()
    bench.settle()
