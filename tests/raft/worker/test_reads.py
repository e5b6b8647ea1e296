"""Reads: linearizable through a read index, retried when a leader goes, careful with leases."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from super_node.raft.application.failures import NO_SPACE
from super_node.raft.core.messages import AppendEntriesResponse, ReadIndexRequest, ReadIndexResponse
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import Forward, ForwardReply
from super_node.raft.worker.reads import READS_PER_ITERATION
from tests.raft.worker.runtime_support import (
    TIMEOUT_MAX,
    TIMEOUT_MIN,
    Bench,
    Waiter,
    following,
    is_error,
    passed_on,
)

GET = [b"GET", b"a"]


def leader(*, lease_reads: bool = False) -> Bench:
    bench = Bench(lease_reads=lease_reads)
    bench.lead()
    bench.ask([b"SET", b"a", b"1"])
    bench.settle()
    return bench


def test_a_leader_answers_only_after_a_quorum_has_confirmed_it() -> None:
    bench = leader()
    waiter = bench.ask(GET)
    bench.turn()
    assert waiter.answer is None
    bench.ack(3)
    assert waiter.answer == b"$1\r\n1\r\n"


def test_a_deposed_leader_never_answers_from_its_own_state() -> None:
    bench = leader()
    waiter = bench.ask(GET)
    bench.follow(3, term=bench.state.term + 1)
    assert waiter.answer is None
    bench.turn(after_ms=21)
    (question,) = bench.network.take(ReadIndexRequest, 3)
    bench.replicate([b"SET", b"a", b"2"], leader=3)
    bench.turn(
        (3, ReadIndexResponse(bench.state.term, question.request_id, bench.state.log.last_index, True))
    )
    assert waiter.answer == b"$1\r\n2\r\n"


def test_a_leader_without_a_quorum_refuses_in_time() -> None:
    bench = leader()
    asked_at = bench.clock.now
    waiter = bench.ask(GET)
    while waiter.answer is None:
        bench.turn(after_ms=10)
        assert bench.clock.now - asked_at < 2 * TIMEOUT_MAX
    assert is_error(waiter.answer, "CLUSTERDOWN")


def test_a_follower_waits_until_it_has_applied_the_read_index() -> None:
    bench = following()
    waiter = bench.ask(GET)
    (question,) = bench.network.take(ReadIndexRequest, 2)
    bench.turn((2, ReadIndexResponse(1, question.request_id, 1, True)))
    assert waiter.answer is None
    bench.replicate([b"SET", b"a", b"1"])
    assert waiter.answer == b"$1\r\n1\r\n"


def brief_read(bench: Bench) -> Waiter:
    waiter = bench.client(GET)
    waiter.request.is_brief = True
    assert bench.router.requests.submit(waiter.request)
    bench.turn()
    return waiter


@pytest.mark.parametrize("make", [leader, following])
def test_a_brief_read_is_given_up_soon_if_the_others_are_silent(make: Callable[[], Bench]) -> None:
    bench = make()
    waiter = brief_read(bench)
    bench.turn(after_ms=TIMEOUT_MAX / 4 - 1)
    assert not waiter.times
    bench.turn(after_ms=1)
    assert is_error(waiter.answer, "CLUSTERDOWN")


def test_a_brief_read_waits_for_no_leader() -> None:
    assert is_error(brief_read(Bench()).answer, "CLUSTERDOWN")


def far_behind(bench: Bench, *commands: list[bytes]) -> list[Waiter]:
    """Node 1 follows node 2, which has committed 3 entries more; clients ask, and half their time passes."""
    bench.follow(2, term=1)
    waiters = [bench.submit(command) for command in commands]
    bench.turn()
    (question,) = bench.network.take(ReadIndexRequest, 2)
    bench.turn((2, ReadIndexResponse(1, question.request_id, 3, True)))
    assert not bench.network.take(Forward), "the entries may be about to come"
    for _ in range(int(TIMEOUT_MAX / 20) + 3):
        bench.turn((2, bench.heartbeat()), after_ms=10)
    return waiters


def test_a_follower_whose_machine_has_far_to_go_passes_reads_on_until_it_is_there() -> None:
    """It was restarted, or away: it has a log to apply, or to get. Its clients need not know."""
    bench = Bench()
    (waiter,) = far_behind(bench, GET)
    (first,) = bench.network.take(Forward, 2)
    assert first.commands == [GET]
    next_one = bench.ask(GET)
    (second,) = bench.network.take(Forward, 2)  # at once
    for forward in (first, second):
        bench.turn((2, ForwardReply(forward.request_id, [b"$1\r\n1\r\n"])))
    assert waiter.answer == next_one.answer == b"$1\r\n1\r\n"
    for _ in range(3):
        bench.replicate([b"SET", b"a", b"1"])
    bench.ask(GET)
    assert bench.network.take(ReadIndexRequest, 2) and not bench.network.take(Forward, 2)


def test_a_follower_whose_machine_has_far_to_go_refuses_in_time_what_only_it_may_answer() -> None:
    bench = Bench()
    (waiter,) = far_behind(bench, [b"KEYS"])
    assert waiter.answer is None
    bench.turn((2, bench.heartbeat()), after_ms=TIMEOUT_MAX / 2)
    assert is_error(waiter.answer, "CLUSTERDOWN this node still has to apply")
    assert bench.next_deadline() == float("inf")


def test_a_follower_that_has_far_to_go_refuses_reads_in_time_when_the_leader_is_lost() -> None:
    """With CLUSTERDOWN, though the leader may have had them: reads leave no doubt."""
    bench = Bench()
    (first,) = far_behind(bench, GET)
    assert bench.network.take(Forward, 2)
    bench.network.broken.append(2)
    bench.network.away = {2, 3}
    second = bench.ask(GET)
    for _ in range(int(2 * TIMEOUT_MAX / 10) + 1):
        bench.turn(after_ms=10)
    assert is_error(first.answer, "CLUSTERDOWN") and is_error(second.answer, "CLUSTERDOWN")


def test_reads_of_one_turn_share_a_read_index() -> None:
    bench = following()
    waiters = [bench.submit(GET) for _ in range(20)]
    bench.turn()
    (question,) = bench.network.take(ReadIndexRequest, 2)
    bench.turn((2, ReadIndexResponse(1, question.request_id, 0, True)))
    assert [waiter.answer for waiter in waiters] == [b"$-1\r\n"] * 20


def test_reads_in_a_pipeline_with_writes_keep_their_place() -> None:
    bench = leader()
    waiter = bench.ask(GET, [b"SET", b"a", b"2"], GET)
    bench.settle()
    assert waiter.answers == [b"$1\r\n1\r\n", b"+OK\r\n", b"$1\r\n2\r\n"]


# --- leases -------------------------------------------------------------------------------------------


def test_within_its_lease_a_leader_answers_in_the_same_turn() -> None:
    bench = leader(lease_reads=True)
    assert bench.ask(GET).answer == b"$1\r\n1\r\n"


def test_a_read_that_arrives_during_a_pause_does_not_use_the_lease() -> None:
    """Thesis 6.4.1: the client may have sent its read after the pause, when another already led."""
    bench = leader(lease_reads=True)
    waiters = []

    def pause(_now: float) -> None:
        bench.lease_wait(TIMEOUT_MIN)
        waiters.append(bench.submit(GET))

    bench.loop.post(pause)
    bench.turn()
    (waiter,) = waiters
    assert waiter.answer is None
    bench.follow(3, term=bench.state.term + 1)
    bench.replicate([b"SET", b"a", b"2"], leader=3)
    bench.turn(after_ms=21)
    questions = bench.network.take(ReadIndexRequest, 3)
    index = bench.state.log.last_index
    bench.turn(*[(3, ReadIndexResponse(2, question.request_id, index, True)) for question in questions])
    assert waiter.answer == b"$1\r\n2\r\n"


@pytest.mark.parametrize("lease_reads", [True, False])
def test_a_confirmed_read_outlasts_the_leadership(lease_reads: bool) -> None:
    """Its read index covers every write that was acknowledged before it arrived."""
    bench = leader(lease_reads=lease_reads)
    bench.router.reads.serve = lambda _wall_ms: None  # type: ignore[method-assign]  # the machine is behind
    waiter = bench.ask(GET)
    bench.ack()
    assert bench.router.reads.confirmed
    del bench.router.reads.serve
    bench.follow(3, term=bench.state.term + 1)
    assert bench.state.role is Role.FOLLOWER
    assert waiter.answer == b"$1\r\n1\r\n"


def test_a_leader_that_has_left_does_not_answer_by_its_lease() -> None:
    """It has told its successor to campaign at once: after a pause that one may have newer values."""
    bench = leader(lease_reads=True)
    bench.ack(3)
    bench.ask([b"REMOVE", b"1"])
    bench.ack(2)
    bench.ack(3)
    waiter = bench.ask(GET)
    assert bench.state.role is Role.FOLLOWER
    assert is_error(waiter.answer, "CLUSTERDOWN")


def test_a_leader_whose_transfer_failed_goes_on_serving_reads() -> None:
    """Its lease is void for the rest of the term: a quorum confirms each read, and none is thrown away."""
    bench = leader(lease_reads=True)
    assert bench.core.transfer(2, bench.clock.now) is None
    bench.turn()
    bench.turn(after_ms=TIMEOUT_MAX / 2)
    bench.ack()
    bench.turn(after_ms=TIMEOUT_MAX / 2 + 1)
    assert bench.state.role is Role.LEADER and bench.state.transfer_target is None and bench.state.lease_void
    bench.ack()
    waiter = bench.ask(GET)
    bench.ack()
    bench.ack()
    assert waiter.answer == b"$1\r\n1\r\n"


def test_a_read_after_the_request_to_take_over_does_not_use_the_lease() -> None:
    """The target may have won, and taken writes, at any moment since (openraft 1749)."""
    bench = leader(lease_reads=True)
    assert bench.core.transfer(2, bench.clock.now) is None
    assert bench.ask(GET).answer is None


def test_a_quorum_confirms_reads_when_its_round_trip_is_longer_than_the_lease() -> None:
    bench = leader(lease_reads=True)
    bench.turn(after_ms=TIMEOUT_MIN)
    waiter = bench.ask(GET)
    bench.turn(after_ms=2)
    bench.lease_wait(0.95 * TIMEOUT_MIN)
    bench.ack()
    assert waiter.answer == b"$1\r\n1\r\n"


def test_slow_reads_are_answered_one_a_turn_so_that_heartbeats_come_between() -> None:
    bench = leader()
    waiters = [bench.submit([b"KEYS"]) for _ in range(3)]
    plain = bench.submit(GET)
    bench.turn()
    bench.ack(3)
    assert [waiter.answer is not None for waiter in waiters] == [True, False, False]
    assert bench.loop.wait_s() == 0
    bench.turn()
    assert [waiter.answer is not None for waiter in waiters] == [True, True, False]
    bench.turn()
    assert all(waiter.answer for waiter in waiters)
    bench.turn()
    assert plain.answer == b"$1\r\n1\r\n"
    assert bench.loop.wait_s() > 0


def test_a_turn_answers_a_bounded_number_of_reads() -> None:
    bench = leader()
    waiters = [bench.submit(*[GET] * (READS_PER_ITERATION // 2)) for _ in range(3)]
    bench.turn()
    bench.ack(3)
    assert [waiter.times for waiter in waiters] == [1, 1, 0] and bench.loop.wait_s() == 0
    bench.turn()
    assert waiters[2].times == 1


def test_a_read_that_the_application_repeats_waits_for_a_new_read_index() -> None:
    bench = leader()
    bench.application.read = lambda request, _at_ms: bench.router.reads.repeat(request)
    waiter = bench.ask(GET)
    bench.ack()
    assert bench.loop.wait_s() == 0
    del bench.application.read
    bench.turn()
    assert waiter.answer is None
    bench.ack()
    assert waiter.answer == b"$1\r\n1\r\n"


def test_with_full_disks_the_leader_answers_forwarded_reads_and_refuses_forwarded_writes() -> None:
    bench = leader()

    def confirm() -> None:
        state = bench.state
        for _ in range(5):
            response = AppendEntriesResponse(state.term, True, state.commit_index, state.round, full=True)
            bench.turn((2, response), (3, response))

    confirm()
    bench.turn((2, passed_on(7, GET)), (2, passed_on(8, GET, [b"SET", b"a", b"2"])))
    assert bench.network.take(ForwardReply) == [ForwardReply(8, [], NO_SPACE)], "reads wait for a quorum"
    confirm()
    assert bench.network.take(ForwardReply) == [ForwardReply(7, [b"$1\r\n1\r\n"])]
