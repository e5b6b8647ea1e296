"""No read shows an expired key. The log says whether it is, or a node's clock while the disks are full."""

from __future__ import annotations

import pytest

from super_node.raft.core.messages import AppendEntriesResponse, ReadIndexRequest, ReadIndexResponse
from super_node.raft.failures import NO_SPACE
from super_node.raft.peers.messages import Forward, ForwardReply
from tests.raft.worker.runtime_support import Bench, following, leading, passed_on

LOCK, GET = [b"SET", b"lock", b"me", b"NX", b"PX", b"50"], [b"GET", b"lock"]
NULL, HELD = b"$-1\r\n", b"$2\r\nme\r\n"


def confirm(bench: Bench, *, full: bool = False) -> None:
    """For some turns the peers confirm that node 1 leads, and store nothing."""
    state = bench.state
    for _ in range(5):
        answer = AppendEntriesResponse(state.term, True, state.commit_index, state.round, full=full)
        bench.turn((2, answer), (3, answer))


def leader_past_expiry(*, full: bool, lease_reads: bool = False) -> Bench:
    bench = leading(lease_reads=lease_reads)
    bench.ask(LOCK)
    bench.settle()
    confirm(bench, full=full)
    bench.turn(after_ms=50)
    return bench


def follower_past_expiry() -> Bench:
    bench = following()
    bench.replicate(LOCK)
    bench.turn(after_ms=50)
    return bench


def give_read_index(bench: Bench) -> None:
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
    assert bench.node.wait_s() == 0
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
