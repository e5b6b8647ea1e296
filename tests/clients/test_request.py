"""Request: one answer a command, in their order, and done exactly once."""

from __future__ import annotations

import pytest

from super_node.clients.request import MAX_REPLIES_BYTES, ClientRequest
from super_node.commands import OK, Error
from super_node.raft.application.request import Request


def make(done: list[list[bytes]], count: int = 3) -> Request:
    return ClientRequest([[b"GET", b"%d" % n] for n in range(count)], False, 2, done.append)


def test_it_is_answered_once() -> None:
    done: list[list[bytes]] = []
    request = make(done)
    request.reply([OK, 5, b"c"])
    request.fail(Error("ERR again"))
    request.end([b"+raw\r\n"] * 3)
    assert request.done and done == [[b"+OK\r\n", b":5\r\n", b"$1\r\nc\r\n"]]


@pytest.mark.parametrize(("may_have_run", "code"), [(False, b"-CLUSTERDOWN"), (True, b"-INDETERMINATE")])
def test_given_up_it_tells_whether_it_may_have_run(may_have_run: bool, code: bytes) -> None:
    done: list[list[bytes]] = []
    request = make(done)
    request.may_have_run = may_have_run
    request.give_up(Error("CLUSTERDOWN no leader"))
    assert [answer.split()[0] for answer in done[0]] == [code] * 3


def test_a_request_holds_no_answers_of_any_size() -> None:
    """1,024 pipelined GETs of a value of 64 MiB would be 64 GiB."""
    done: list[list[bytes]] = []
    make(done, 9).reply([*[bytes(MAX_REPLIES_BYTES // 4)] * 8, b"small"])
    assert [each[:4] for each in done[0]] == [b"$335"] * 3 + [b"-ERR"] * 5 + [b"$5\r\n"]
