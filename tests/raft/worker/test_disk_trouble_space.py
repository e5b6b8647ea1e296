"""What a node with a full disk tells its clients."""

from __future__ import annotations

from super_node.raft.application.failures import NO_SPACE
from super_node.raft.core.messages import AppendEntriesResponse
from super_node.raft.peers.messages import Forward, ForwardReply
from super_node.raft.worker.writes import GATHER_MS
from tests.raft.worker.runtime_support import TIMEOUT_MAX, Bench, Waiter

SET, GET = [b"SET", b"a", b"1"], [b"GET", b"a"]


def full(bench: Bench, *peers: int) -> None:
    """These peers answer that their disks are full."""
    state = bench.state
    bench.turn(
        *((peer, AppendEntriesResponse(state.term, True, 0, state.round, full=True)) for peer in peers)
    )


def refused(waiter: Waiter) -> bool:
    return waiter.answer == b"-" + str(NO_SPACE).encode() + b"\r\n"


def test_a_leader_refuses_writes_while_a_majority_has_no_space() -> None:
    bench = Bench()
    bench.lead()
    full(bench, 2)
    assert not bench.loop.parts.full_disk.blocked, "2 of 3 have space"
    taken = bench.ask(SET)
    bench.turn(after_ms=GATHER_MS)
    full(bench, 2, 3)
    last = bench.state.log.last_index
    assert refused(bench.ask(SET))
    bench.turn((2, Forward(7, 2, [SET], b"~2.x.1", 1)))
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.error == NO_SPACE
    for _ in range(30):
        bench.turn(after_ms=TIMEOUT_MAX / 10)
        full(bench, 2, 3)
    assert bench.state.log.last_index == last
    assert b"INDETERMINATE" in (taken.answer or b""), "it is in the log, but cannot be committed"
    bench.ack(2)
    bench.settle()
    assert bench.ask(SET).answer is None and not bench.loop.parts.full_disk.blocked
    assert bench.router.requests.pending() == 1


def test_the_space_of_a_node_that_is_away_does_not_count() -> None:
    bench = Bench()
    bench.lead()
    for _ in range(11):
        bench.turn(after_ms=TIMEOUT_MAX / 10)
        full(bench, 2)
    assert refused(bench.ask(SET))
    assert refused(bench.ask([b"ADD", b"4"]))


def test_a_leader_without_space_hands_over_and_refuses_meanwhile() -> None:
    bench = Bench()
    bench.lead()
    bench.storage.log.low = True
    bench.turn()
    assert bench.state.transfer_target == 2
    held = bench.ask(SET)
    assert held.answer is None, "for the next leader"
    bench.turn(after_ms=TIMEOUT_MAX)
    bench.ack(2)
    bench.turn(after_ms=30)
    assert held.answer is not None


def test_a_transfer_is_taken_from_a_follower_while_writes_are_refused() -> None:
    """A full disk is just when one wants it; a client of the leader itself may do it, too."""
    bench = Bench()
    bench.lead()
    full(bench, 2, 3)
    assert bench.loop.parts.full_disk.blocked
    bench.turn((2, Forward(7, 2, [[b"TRANSFER", b"3"]])))
    assert bench.state.transfer_target == 3
    assert not bench.network.take(ForwardReply), "answered once it has succeeded, or was given up"


def test_a_follower_without_space_passes_reads_on() -> None:
    bench = Bench()
    bench.turn()
    bench.storage.log.low = True
    bench.turn()
    assert bench.router.must_forward_reads
    bench.follow(2)
    bench.ask(GET)
    assert [forward.commands for forward in bench.network.take(Forward)] == [[GET]]
    bench.storage.log.low = False
    bench.turn()
    assert not bench.router.must_forward_reads


def test_a_follower_without_space_keeps_the_reads_that_may_not_be_forwarded() -> None:
    bench = Bench()
    bench.follow(2)
    bench.storage.log.low = True
    bench.turn()
    bench.ask([b"KEYS"])
    assert not bench.network.take(Forward)
