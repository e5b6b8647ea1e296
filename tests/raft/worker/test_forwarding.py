"""Forwarding: one hop to the leader, and what a peer may make the leader take."""

from __future__ import annotations

import pytest

from super_node.raft.application.failures import BUSY, NOT_LEADER
from super_node.raft.application.replies import Error
from super_node.raft.peers.frames import MAX_PAYLOAD_BYTES
from super_node.raft.peers.messages import Forward, ForwardReply
from super_node.raft.worker.forwarded import MAX_COMMANDS, MAX_FORWARD_BYTES, MAX_REPLY_BYTES, within_a_frame
from super_node.raft.worker.forwarding import RETRY_MS
from super_node.raft.worker.router import CONGESTED_BYTES, SMALL_PAGE_BYTES
from tests.raft.worker.runtime_support import (
    TIMEOUT_MAX,
    Bench,
    Waiter,
    following,
    is_error,
    leading,
    passed_on,
)

SET = [b"SET", b"a", b"1"]
TOO_LARGE = b"-ERR the command was executed, but its answer is too large to pass on: ask the leader\r\n"


def give_up(bench: Bench, waiter: Waiter) -> None:
    """Nothing answers until the client hears INDETERMINATE."""
    due = bench.clock.now + 2 * TIMEOUT_MAX
    while waiter.answers is None:
        assert bench.clock.now <= due
        bench.turn((2, bench.heartbeat()), after_ms=20)
    assert all(is_error(answer, "INDETERMINATE") for answer in waiter.answers)


@pytest.mark.parametrize(
    ("protocol", "commands"),
    [
        pytest.param(2, [], id="no command"),
        pytest.param(2, [[]], id="an empty command"),
        pytest.param(2, [SET, [b"NOSUCH", b"a"]], id="unknown here"),
        pytest.param(2, [[b"NEW"]], id="of newer rules"),
        pytest.param(2, [[b"~DIGEST"]], id="a leader's own command"),
        pytest.param(2, [[b"TRANSFER"]], id="for the leader itself"),
        pytest.param(2, [[b"SNAPSHOT"]], id="for any node"),
        pytest.param(2, [[b"SET", b"a", b"v" * MAX_FORWARD_BYTES]], id="too large"),
        pytest.param(7, [SET], id="another protocol"),
        pytest.param(2, [SET] * (MAX_COMMANDS + 1), id="too many"),
    ],
)
def test_what_the_machine_does_not_know_never_gets_into_the_log(
    protocol: int, commands: list[list[bytes]]
) -> None:
    """An entry that the machine cannot apply would stop every node, at every start again."""
    bench = leading(max_pending=10_000)
    before = len(bench.storage.log.stored)
    bench.turn((2, Forward(5, protocol, commands, b"~2.peer.1", 1)))
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.error is not None and reply.error.startswith("ERR ")
    assert len(bench.storage.log.stored) == before
    assert bench.router.requests.pending() == 0


@pytest.mark.parametrize("protocol", [2, 3])
def test_the_leader_answers_in_the_clients_protocol(protocol: int) -> None:
    bench = Bench()
    bench.lead()
    bench.turn((2, passed_on(5, SET, [b"GET", b"nothing"], protocol=protocol)))
    bench.settle()
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.replies[0] == b"+OK\r\n"
    assert reply.replies[1] == (b"$-1\r\n" if protocol == 2 else b"_\r\n")


def test_a_busy_leader_says_so() -> None:
    bench = Bench(max_pending=2)
    bench.lead()
    bench.ask(SET, SET)
    bench.turn((2, passed_on(5, SET)))
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.error is not None and reply.error.startswith("BUSY")


def test_busy_and_other_refusals_reach_the_client() -> None:
    bench = following()
    waiter = bench.ask(SET, SET)
    (forward,) = bench.network.take(Forward, 2)
    bench.turn((2, ForwardReply(forward.request_id, [], "BUSY for now")))
    assert waiter.answers == [b"-BUSY for now\r\n"] * 2
    assert bench.router.requests.pending() == 0


@pytest.mark.parametrize("replies", [[], [b"+OK\r\n"], [b"+OK\r\n"] * 3])
def test_the_wrong_number_of_replies_leaves_the_outcome_unknown(replies: list[bytes]) -> None:
    bench = following()
    waiter = bench.ask(SET, SET)
    (forward,) = bench.network.take(Forward, 2)
    bench.turn((2, ForwardReply(forward.request_id, replies)))
    assert waiter.answers is not None
    assert all(is_error(answer, "INDETERMINATE") for answer in waiter.answers)


def test_replies_of_another_node_and_late_ones_find_nobody() -> None:
    bench = following()
    waiter = bench.ask(SET)
    (forward,) = bench.network.take(Forward, 2)
    bench.turn((3, ForwardReply(forward.request_id, [b"+NO\r\n"])), (2, ForwardReply(1, [b"+NO\r\n"])))
    assert waiter.answer is None
    give_up(bench, waiter)
    bench.turn((2, ForwardReply(forward.request_id, [b"+OK\r\n"])))
    assert waiter.times == 1
    assert bench.router.requests.pending() == 0


def test_a_silent_leader_leaves_the_outcome_unknown_after_two_timeouts() -> None:
    bench = following()
    waiter = bench.ask(SET)
    due = bench.clock.now + 2 * TIMEOUT_MAX
    assert bench.next_deadline() <= due
    while bench.clock.now + 20 < due:
        bench.turn((2, bench.heartbeat()), after_ms=10)
        assert waiter.answer is None
    bench.turn((2, bench.heartbeat()), after_ms=25)
    assert is_error(waiter.answer, "INDETERMINATE")
    assert bench.next_deadline() == float("inf")


def test_a_forwarded_command_fails_with_the_leadership_that_took_it() -> None:
    bench = Bench()
    bench.lead()
    bench.turn((2, passed_on(5, SET)))
    bench.follow(3, term=2)
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.error is not None and reply.error.startswith("INDETERMINATE")
    assert bench.router.requests.pending() == 0


@pytest.mark.parametrize("count", [1, 1024, MAX_COMMANDS])
@pytest.mark.parametrize("size", [0, 5, MAX_REPLY_BYTES // 1000, MAX_REPLY_BYTES + 1])
def test_answers_fit_into_a_frame(count: int, size: int) -> None:
    reply = b"x" * size
    replies = within_a_frame([reply] * count, TOO_LARGE)
    assert len(replies) == count
    assert sum(len(reply) + 5 for reply in replies) < MAX_PAYLOAD_BYTES - 1024
    assert all(each is reply or each is TOO_LARGE for each in replies)
    if count * (size + len(TOO_LARGE)) <= MAX_REPLY_BYTES:
        assert TOO_LARGE not in replies


def test_a_small_answer_behind_a_large_one_still_fits() -> None:
    assert within_a_frame([b"a", b"x" * MAX_REPLY_BYTES, b"b"], TOO_LARGE) == [b"a", TOO_LARGE, b"b"]


@pytest.mark.parametrize("refusal", [None, BUSY, NOT_LEADER])
def test_after_a_page_the_commands_are_never_taken_for_unexecuted(refusal: Error | None) -> None:
    bench = following()
    bench.application.pages_replies = True
    first, second = bench.submit(SET), bench.submit(SET)
    bench.turn()
    (forward,) = bench.network.take(Forward, 2)
    if refusal is None:
        bench.network.away.add(2)  # the next copy cannot be sent
    bench.turn((2, ForwardReply(forward.request_id, [b"first"])))
    assert first.answer == b"first"
    for copy in bench.network.take(Forward, 2):
        bench.turn((2, ForwardReply(copy.request_id, [], str(refusal))))

    bench.network.away.clear()
    bench.turn(after_ms=2 * RETRY_MS)
    (copy,) = bench.network.take(Forward, 2)
    assert (copy.session, copy.number, copy.received) == (forward.session, forward.number, 1)
    bench.turn((2, ForwardReply(copy.request_id, [b"second"])))
    assert second.answer == b"second"


@pytest.mark.parametrize("has_pages", [True, False])
def test_a_congested_link_gets_no_large_page(has_pages: bool) -> None:
    bench = leading()
    bench.application.pages_replies = has_pages
    bench.ask([b"SET", b"a", b"x" * SMALL_PAGE_BYTES])
    bench.network.unsent_bytes = CONGESTED_BYTES
    bench.turn((2, Forward(5, 2, [[b"GET", b"a"]], b"~2.peer.1", 1, 0)))
    bench.turn((2, Forward(6, 2, [SET], b"~2.peer.2", 1, 0)))
    bench.settle()
    large, small = bench.network.take(ForwardReply, 2)
    assert str(large.error).startswith("INDETERMINATE") == has_pages
    assert small.replies == [b"+OK\r\n"]


def test_a_huge_answer_is_passed_on_as_an_error() -> None:
    bench = Bench()
    bench.lead()
    for _ in range(6):
        bench.ask([b"APPEND", b"a", b"x" * (3 << 20)])
    bench.turn((2, passed_on(5, [b"GET", b"a"])))
    bench.settle()
    assert bench.network.take(ForwardReply, 2) == [ForwardReply(5, [TOO_LARGE])]
    assert Error(TOO_LARGE.decode()[1:]).startswith("ERR the command was executed")


@pytest.mark.parametrize(
    ("commands", "session", "number"),
    [
        pytest.param([SET], b"", 0, id="a write without a session"),
        pytest.param([[b"SNAPSHOT"]], b"", 0, id="not for the leader"),
        pytest.param([[b"TRANSFER"], SET], b"", 0, id="a control command that is not alone"),
        pytest.param([SET], b"session", 1, id="a client's session"),
        pytest.param([SET], b"~2.peer.1", 0, id="number too small"),
        pytest.param([SET], b"~2.peer.1", 2**63, id="number too large"),
    ],
)
def test_a_forward_with_an_invalid_session_is_refused(
    commands: list[list[bytes]], session: bytes, number: int
) -> None:
    bench = leading()
    bench.turn((2, Forward(5, 2, commands, session, number)))
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.error is not None and reply.error.startswith("ERR ")
    assert bench.logged() == [] and bench.state.transfer_target is None
    assert bench.router.requests.pending() == 0
