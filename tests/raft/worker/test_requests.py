"""Requests: their number is limited, and each is answered once, with what is true of it."""

from __future__ import annotations

from super_node.raft.application.replies import OK
from super_node.raft.application.request import Request
from super_node.raft.worker.requests import Requests
from tests.raft.tiny import TinyRequest
from tests.raft.worker.runtime_support import Bench, is_error

Answers = list[list[bytes]]


def request(answers: Answers, count: int = 1) -> Request:
    return TinyRequest([[b"SET", b"k", b"v"]] * count, 2, answers.append)


def ten_places() -> Requests:
    return Bench(max_pending=10).router.requests


def test_no_more_is_taken_than_the_limit() -> None:
    requests, answers = ten_places(), Answers()
    first, second = request(answers, 9), request(answers)
    assert requests.accept(first)
    assert not requests.accept(request(answers, 2))
    assert requests.accept(second)
    assert not requests.accept(request(answers))
    assert [is_error(each[0], "BUSY") for each in answers] == [True, True]
    first.reply([OK] * 9)
    second.reply([OK])
    requests.now += 1
    assert requests.accept(request(answers, 11)), (
        "alone, it may be larger than the limit: else it could never run"
    )
    assert not requests.accept(request(answers))


def test_other_threads_submit_no_more_than_the_limit() -> None:
    requests = ten_places()
    assert [requests.submit(request([])) for _ in range(11)] == [True] * 10 + [False]


def test_a_request_that_is_given_up_gives_its_places_back_and_hears_no_late_answer() -> None:
    requests, answers = ten_places(), Answers()
    late = request(answers, 2)
    requests.accept(late)
    assert requests.pending() == 2 and requests.next_deadline() == requests.now + requests.timeout_ms
    requests.now = late.deadline - 1
    assert not requests.give_up_late()
    requests.now += 1
    assert requests.give_up_late()
    late.reply([OK, OK])
    assert len(answers) == 1 and all(is_error(answer, "CLUSTERDOWN") for answer in answers[0])
    assert requests.pending() == 0
    assert requests.next_deadline() == float("inf")


def test_the_worker_does_not_wake_up_for_a_request_that_is_answered() -> None:
    requests, answered, waiting = ten_places(), request([]), request([])
    requests.accept(answered)
    answered.reply([OK])
    requests.now += 100
    requests.accept(waiting)
    assert requests.next_deadline() == waiting.deadline


def test_the_end_answers_everybody_with_what_is_true() -> None:
    requests = ten_places()
    logged, held, unseen = Answers(), Answers(), Answers()
    in_the_log = request(logged)
    requests.accept(in_the_log)
    in_the_log.may_have_run = True
    requests.accept(request(held))
    requests.submit(request(unseen))
    requests.close()
    assert is_error(logged[0][0], "INDETERMINATE")
    assert is_error(held[0][0], "CLUSTERDOWN") and is_error(unseen[0][0], "CLUSTERDOWN")
    assert requests.pending() == 0
    assert not requests.submit(request(unseen))
