"""The product's reads: which ones are slow, and that no read shows an expired key.

The log decides whether a key has expired, or a node's clock while the disks are full.
"""

from __future__ import annotations

import pytest

from super_node.clients.request import ClientRequest
from super_node.commands import COMMANDS, LEADER, NODE
from super_node.raft.application.failures import NO_SPACE
from super_node.raft.core.messages import (
    AppendEntriesResponse,
    ReadIndexRequest,
    ReadIndexResponse,
)
from super_node.raft.peers.messages import Forward, ForwardReply
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.runtime_support import TIMEOUT_MAX, Waiter, is_error, passed_on
from tests.raft.worker.test_reads import far_behind
from tests.server.product_bench import ProductBench, following, leading

LOCK, GET = [b"SET", b"lock", b"me", b"NX", b"PX", b"50"], [b"GET", b"lock"]
NULL, HELD = b"$-1\r\n", b"$2\r\nme\r\n"


def confirm(bench: ProductBench, *, full: bool = False) -> None:
    """For some turns the peers confirm that node 1 leads, and store nothing."""
    state = bench.state
    for _ in range(5):
        answer = AppendEntriesResponse(state.term, True, state.commit_index, state.round, full=full)
        bench.turn((2, answer), (3, answer))


def leader_past_expiry(*, full: bool, lease_reads: bool = False) -> ProductBench:
    bench = leading(lease_reads=lease_reads)
    bench.ask(LOCK)
    bench.settle()
    confirm(bench, full=full)
    bench.turn(after_ms=50)
    return bench


def follower_past_expiry() -> ProductBench:
    bench = following()
    bench.replicate(LOCK)
    bench.turn(after_ms=50)
    return bench


def give_read_index(bench: ProductBench) -> None:
    (question,) = bench.network.take(ReadIndexRequest, 2)
    bench.turn((2, ReadIndexResponse(1, question.request_id, bench.state.commit_index, True)))
    bench.turn()


@pytest.mark.parametrize("lease_reads", [False, True])
def test_with_full_disks_a_lock_ends_and_is_free_once_there_is_space(lease_reads: bool) -> None:
    bench = leader_past_expiry(full=True, lease_reads=lease_reads)
    reads, keys = bench.ask(GET, [b"DBSIZE"], [b"~VERSION"]), bench.ask([b"KEYS", b"*"])
    confirm(bench, full=True)
    assert reads.answers is not None and reads.answers[:2] == [NULL, b":0\r\n"]
    assert keys.answer == b"*0\r\n"
    bench.ack()
    again = bench.ask(LOCK)
    bench.settle()
    assert again.answer == b"+OK\r\n"


def test_with_full_disks_the_leader_answers_the_reads_that_others_pass_on() -> None:
    bench = leader_past_expiry(full=True)
    bench.turn((2, passed_on(6, [b"GET", b"other"])), (2, passed_on(7, GET)), (2, passed_on(8, GET, LOCK)))
    assert bench.network.take(ForwardReply) == [ForwardReply(8, [], NO_SPACE)], "reads wait for a quorum"
    confirm(bench, full=True)
    assert bench.network.take(ForwardReply) == [ForwardReply(6, [NULL]), ForwardReply(7, [NULL])]


def test_only_the_read_of_an_expired_key_waits_for_the_log() -> None:
    bench = leader_past_expiry(full=False)
    expired, other = bench.ask(GET), bench.ask([b"GET", b"other"])
    confirm(bench)
    assert (expired.answer, other.answer) == (None, NULL)
    bench.settle()
    assert bench.loop.wait_s() == 0
    confirm(bench)
    assert expired.answer == NULL


def test_a_lock_that_was_renewed_in_time_is_never_seen_gone() -> None:
    bench = leading()
    bench.ask(LOCK)
    bench.settle()
    bench.ask([b"SET", b"lock", b"me", b"XX", b"PX", b"5000"])
    bench.turn(after_ms=50)
    waiter = bench.ask(GET)
    confirm(bench)
    bench.settle()
    confirm(bench)
    assert waiter.answer == HELD


@pytest.mark.parametrize(("full", "answer"), [(False, HELD), (True, NULL)])
def test_a_followers_clock_counts_only_while_the_disks_are_full(full: bool, answer: bytes) -> None:
    bench = follower_past_expiry()
    waiter = bench.ask(GET)
    give_read_index(bench)
    (sent,) = bench.network.take(Forward, 2)
    number = sent.request_id
    bench.turn((2, ForwardReply(number, [], NO_SPACE) if full else ForwardReply(number, [b"*0\r\n"])))
    give_read_index(bench)
    assert waiter.answer == answer


# --- slow reads -----------------------------------------------------------------------------------------


SLOW = (
    [b"KEYS", b"*"],
    [b"RAFT", b"DIGEST"],
    [b"REWARD", b"TOP"],
    [b"SCAN", b"0", b"COUNT", b"100000"],
    [b"FOLLOWER", b"LIST", b"0", b"COUNT", b"10000"],
    [b"FOLLOWER", b"LIST", b"0", b"STATE", b"left"],
)


@pytest.mark.parametrize("words", SLOW)
def test_slow_reads_are_answered_one_a_turn_so_that_heartbeats_come_between(words: list[bytes]) -> None:
    bench = leading()
    bench.ask([b"SET", b"a", b"1"])
    bench.settle()
    waiters = [Waiter(lambda done: ClientRequest([words], False, 2, done)) for _ in range(3)]
    assert all(bench.router.requests.submit(waiter.request) for waiter in waiters)
    plain = bench.submit([b"GET", b"a"])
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


def test_a_follower_whose_machine_has_far_to_go_refuses_in_time_what_only_it_may_answer() -> None:
    bench = ProductBench()
    (waiter,) = far_behind(bench, [b"KEYS", b"*"])
    assert waiter.answer is None
    bench.turn((2, bench.heartbeat()), after_ms=TIMEOUT_MAX / 2)
    assert is_error(waiter.answer, "CLUSTERDOWN this node still has to apply")
    assert bench.next_deadline() == float("inf")


def test_slow_reads_and_commands_for_the_worker_are_known_in_any_case() -> None:
    done: list[list[bytes]] = []
    for words in SLOW:
        for args in (words, [word.lower() for word in words], [word.title() for word in words]):
            assert ClientRequest([args], False, 2, done.append).is_slow()
    for spec in COMMANDS.values():
        words = spec.name.split()
        words += [b"1"] * (spec.fewest - len(words))
        for args in (words, [word.lower() for word in words]):
            found = ClientRequest([args], True, 2, done.append).command
            assert found is (spec if spec.kind in (LEADER, NODE) else None)


def test_a_follower_whose_machine_has_far_to_go_passes_reads_on_until_it_is_there() -> None:
    """It was restarted, or away: it has a log to apply, or to get. Its clients need not know."""
    bench = ProductBench()
    (waiter,) = far_behind(bench, [b"GET", b"a"])
    (first,) = bench.network.take(Forward, 2)
    assert first.commands == [[b"GET", b"a"]]
    next_one = bench.ask([b"GET", b"a"])
    (second,) = bench.network.take(Forward, 2)  # at once
    for forward in (first, second):
        bench.turn((2, ForwardReply(forward.request_id, [b"$1\r\n1\r\n"])))
    assert waiter.answer == next_one.answer == b"$1\r\n1\r\n"
    for _ in range(3):
        bench.replicate([b"SET", b"a", b"1"])
    bench.ask([b"GET", b"a"])
    assert bench.network.take(ReadIndexRequest, 2) and not bench.network.take(Forward, 2)
