"""FLEET TEST on a node whose probes end when the test says so."""

from __future__ import annotations

from concurrent.futures import Future

import pytest

from super_node.checks.rounds import MOST_TRIALS, Trial, Tried
from super_node.commands import COMMANDS
from super_node.fleet.messages import TrialReply, TrialRequest
from super_node.fleet.trials import LIMIT_S
from super_node.ledger.measurement.findings import FindingCode, pack
from tests.fleet.test_health_checks import Rounds, leader
from tests.raft.worker.runtime_support import is_error
from tests.server.product_bench import INTERVAL_MS, ProductBench

URL = b"http://web.example/"


class Trying(Rounds):
    def __init__(self) -> None:
        super().__init__()
        self.trials: list[tuple[Trial, Future[Tried]]] = []

    def probe_now(self, trial: Trial) -> Future[Tried]:
        self.trials.append((trial, Future()))
        return self.trials[-1][1]


def test_a_follower_is_probed_with_its_secrets_and_nothing_is_logged() -> None:
    bench = leader(tester := Trying())
    bench.ask([b"FOLLOWER", b"CHECK", b"web", URL, b"HEADER", b"X-Key", b"s3cret"])
    bench.settle()
    logged = bench.logged()
    waiter = bench.submit([b"FLEET", b"TEST", b"web"])
    bench.turn()
    ((trial, result),) = tester.trials
    assert (trial.name, trial.check.headers, trial.length_ms) == ("web", (("X-Key", "s3cret"),), INTERVAL_MS)
    assert waiter.answer is None
    result.set_result(Tried(trial.number, pack(FindingCode.WRONG_STATUS, 503, 0, 84)))
    assert bench.loop.wait_s() <= 0.01
    bench.turn(after_ms=10)
    assert b"wrong_status" in waiter.answer and b"503" in waiter.answer and b":84\r\n" in waiter.answer
    assert bench.logged() == logged and not tester.found


def test_trials_are_limited_in_number_and_time_and_need_no_leader() -> None:
    bench = ProductBench(tester=(tester := Trying()))
    *taken, refused = [bench.submit([b"FLEET", b"TEST", URL]) for _ in range(MOST_TRIALS + 1)]
    bench.turn()
    assert is_error(refused.answer, "BUSY") and len(tester.trials) == MOST_TRIALS
    bench.turn(after_ms=1000 * LIMIT_S - 10)
    assert [each.answer for each in taken] == [None] * MOST_TRIALS
    bench.turn(after_ms=20)
    assert all(b"too busy to probe" in each.answer for each in taken)
    bench.submit([b"FLEET", b"TEST", URL])
    bench.turn()
    assert len(tester.trials) == MOST_TRIALS + 1


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (b"nobody", "NOFOLLOWER"),
        (b"node-1", "ERR"),  # it has no check
        (b"web HEADER X-Key s3cret", "ERR"),
        (b"user:s3cret@web.example/health", "ERR"),
        (b"ftp://user:s3cret@web.example/", "ERR"),
        (URL + b" HEADER X-Key Bearer s3cret", "ERR"),
    ],
)
def test_a_refusal_probes_nothing_and_repeats_no_secret(arguments: bytes, code: str) -> None:
    bench = leader(tester := Trying())
    answer = bench.ask([b"FLEET", b"TEST", *arguments.split()]).answer
    assert is_error(answer, code) and b"s3cret" not in answer and not tester.trials


def test_all_nodes_are_asked_and_a_silent_node_is_reported() -> None:
    bench = leader(tester := Trying())
    waiter = bench.submit([b"FLEET", b"TESTALL", b"web"])
    bench.turn()
    (asked,), ((trial, result),) = bench.network.take(TrialRequest, 2), tester.trials
    result.set_result(Tried(trial.number, pack(FindingCode.WRONG_STATUS, 503, 0, 84)))
    stale = TrialReply(asked.number - 1, "status", "stale")
    bench.turn((2, TrialReply(asked.number, "refused", "from two")), (3, stale), after_ms=10)
    assert waiter.answer is None
    bench.turn(after_ms=2000 * LIMIT_S)
    assert (
        waiter.answer.index(b"503") < waiter.answer.index(b"from two") < waiter.answer.index(b"unreachable")
    )


def test_a_peer_gets_stored_secrets_probed_only_at_their_origin() -> None:
    bench = leader(tester := Trying())
    bench.ask([b"FOLLOWER", b"CHECK", b"web", URL, b"HEADER", b"X-Key", b"s3cret"])
    bench.settle()
    for number, url in enumerate((b"http://other.example/", URL + b"new")):
        bench.turn((2, TrialRequest(number, [b"FLEET", b"TESTALL", b"web", b"KEEPSECRETS", b"CHECK", url])))
    ((trial, result),) = tester.trials
    assert (trial.check.target.path, trial.check.headers) == ("/new", (("X-Key", "s3cret"),))
    result.set_result(Tried(trial.number, pack(FindingCode.STATUS, 200, 0, 84)))
    bench.turn(after_ms=10)
    assert [(it.number, it.code) for it in bench.network.take(TrialReply, 2)] == [(0, "error"), (1, "status")]


def test_it_is_for_admins() -> None:
    assert COMMANDS[b"FLEET TEST"].admin
