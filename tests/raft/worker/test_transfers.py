"""A leadership transfer is answered OK once another leader is known, by whichever node was asked."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from super_node.raft.core.messages import RequestVote
from super_node.raft.core.state import Role
from tests.raft.worker.runtime_support import TIMEOUT_MAX, Bench, Waiter, following, is_error, leading

TRANSFER = [b"TRANSFER"]


def connection_broke() -> tuple[Bench, Waiter]:
    bench = following(2)
    asked = bench.ask(TRANSFER)
    bench.network.broken.append(2)
    bench.turn()
    return bench, asked


def stepped_down() -> tuple[Bench, Waiter]:
    bench = leading()
    asked, log = bench.ask(TRANSFER), bench.state.log
    bench.turn((2, RequestVote(bench.state.term + 1, 2, log.last_index, log.last_term, transfer=True)))
    assert bench.state.role is Role.FOLLOWER
    return bench, asked


@pytest.mark.parametrize("begin", [connection_broke, stepped_down])
def test_ok_waits_for_another_leader(begin: Callable[[], tuple[Bench, Waiter]]) -> None:
    bench, asked = begin()
    assert asked.answer is None
    bench.follow(3)
    assert asked.answer == b"+OK\r\n"


@pytest.mark.parametrize("begin", [connection_broke, stepped_down])
def test_without_one_nobody_knows(begin: Callable[[], tuple[Bench, Waiter]]) -> None:
    bench, asked = begin()
    bench.turn(after_ms=2 * TIMEOUT_MAX)
    assert is_error(asked.answer, "INDETERMINATE")


def test_the_same_leader_again_is_no_other_one() -> None:
    bench, asked = connection_broke()
    for _ in range(21):
        bench.turn((2, bench.heartbeat(2)), after_ms=TIMEOUT_MAX / 10)
    assert is_error(asked.answer, "INDETERMINATE")
    bench, asked = stepped_down()
    bench.win()
    assert is_error(asked.answer, "ERR")
