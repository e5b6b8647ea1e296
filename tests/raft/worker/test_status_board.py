"""What a node publishes: who leads at once, how far it is every few milliseconds."""

from __future__ import annotations

from super_node.raft.worker.housekeeping import HOUSEKEEPING_MS
from tests.raft.worker.runtime_support import TIMEOUT_MAX, Bench


def test_progress_is_published_every_few_milliseconds_and_roles_at_once() -> None:
    bench = Bench(voters=1)
    bench.clock.now += TIMEOUT_MAX + 1
    bench.node.iterate([])
    assert bench.node.status().role == "leader"
    bench.turn()
    before = bench.node.status()
    bench.submit([b"SET", b"k", b"v"])
    bench.clock.now += HOUSEKEEPING_MS / 4
    bench.node.iterate([])
    assert bench.node.status().applied_index == before.applied_index, "so soon after the last one"
    assert 0 < bench.loop.wait_s() * 1000 <= HOUSEKEEPING_MS, "the worker comes back for it"
    bench.clock.now += bench.loop.wait_s() * 1000
    bench.node.iterate([])
    assert bench.node.status().applied_index == bench.machine.applied_index > before.applied_index
    assert bench.loop.wait_s() * 1000 > HOUSEKEEPING_MS


def test_how_far_the_others_are_is_published_although_nothing_else_changed() -> None:
    bench = Bench()
    bench.lead()
    bench.ask([b"SET", b"k", b"v"])
    bench.ack(2)
    bench.turn()
    bench.ack(3)
    last = bench.state.log.last_index
    assert bench.node.status().match == ((2, last), (3, last))
