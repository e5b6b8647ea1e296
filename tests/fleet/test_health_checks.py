"""A node's part in judging: what it tests and pings, what it tells the leader, and what the leader logs."""

from __future__ import annotations

import json
from collections import deque

import msgspec
import pytest

from super_node.checks.rounds import Round
from super_node.fleet.health_checks import MAX_FINDINGS, PING_TIMEOUT
from super_node.fleet.messages import Configured, FindingsReport
from super_node.ledger.measurement.findings import FindingCode, pack
from super_node.ledger.settings import SettingsFile
from super_node.raft.application.batch import encode_batch
from super_node.raft.core.configuration import Configuration
from super_node.raft.core.messages import Entry, EntryKind
from super_node.raft.peers.messages import Ping, Pong
from super_node.runtime.rules import NEWEST
from tests.fleet.test_intervals import open_interval, run_interval, system
from tests.server.product_bench import INTERVAL_MS, ProductBench, following
from tests.support.policy import members_json, policy_json

UP, DOWN = pack(FindingCode.STATUS, 200, 10, 84), pack(FindingCode.WRONG_STATUS, 500, 10, 84)
SEED = b"5" * 32
CHECK = [b"FOLLOWER", b"CHECK", b"web", b"http://web.example/"]


class Rounds:
    """A Tester that finds what the test says."""

    def __init__(self) -> None:
        self.begun: list[Round] = []
        self.found: deque[tuple[int, dict[str, bytes]]] = deque()

    def begin(self, tests: Round) -> None:
        self.begun.append(tests)


def leader(rounds: Rounds) -> ProductBench:
    """Its open interval has a turn for `web`."""
    bench = ProductBench(tester=rounds)
    bench.network.releases = {2: NEWEST, 3: NEWEST}
    bench.lead()
    bench.turn()
    bench.settle()
    bench.turn((2, Configured(msgspec.json.encode(SettingsFile("", {})))))  # a majority for the calendar
    bench.ask(CHECK)
    run_interval(bench)
    bench.turn()
    bench.settle()
    return bench


def follower(rounds: Rounds, **options: object) -> ProductBench:
    """Node 2 leads, and has opened interval 1 with a turn for `web`."""
    bench = following(tester=rounds, **options)
    policy, members = bench.policy.encode(), members_json("node-1", "node-2", "node-3")
    bench.replicate([b"~TERM", b"2", policy, members], CHECK)
    bench.replicate([b"~OPEN", b"1", b"%d" % (bench.at_ms + INTERVAL_MS), b"2", policy, SEED])
    return bench


def told(bench: ProductBench, peer: int) -> dict[str, FindingCode]:
    messages = bench.network.take(FindingsReport, peer)
    return {name: FindingCode(finding[0]) for each in messages for name, finding in each.findings.items()}


def outcome(bench: ProductBench, name: str) -> str:
    return bench.machine.ledger.known(name).latest_outcomes(1)[0].outcome


def test_many_checks_reach_the_tester_one_iteration_later(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.fleet.health_checks.MANY_CHECKS", 0)
    rounds = Rounds()
    bench = follower(rounds)
    assert not rounds.begun
    for _ in range(3):
        bench.turn()
        assert [list(each.checks) for each in rounds.begun] == [["web"]]


def test_a_node_that_stays_behind_the_commit_index_still_probes() -> None:
    rounds = Rounds()
    bench = follower(rounds)
    large_batch = [[b"FOLLOWER", b"JOIN", b"w", b"1.0"]] * 300
    opening = [b"~OPEN", b"2", b"%d" % (bench.at_ms + INTERVAL_MS), b"2", bench.policy.encode(), SEED]
    bench.replicate([b"~CLOSE", b"1", b"2", b"0"], opening, *large_batch)
    bench.replicate(*large_batch)
    assert [begun.interval for begun in rounds.begun] == [1]

    for _ in range(2):
        bench.replicate(*large_batch)
        assert bench.machine.applied_index < bench.state.commit_index
    assert [begun.interval for begun in rounds.begun] == [1, 2]


def test_a_node_tests_once_in_an_interval_and_tells_the_leader_once() -> None:
    rounds = Rounds()
    bench = follower(rounds)
    rounds.found += [(0, {"old": UP}), (1, {"web": UP})]
    for _ in range(3):
        bench.follow()
    assert [(each.interval, each.length_ms, list(each.checks)) for each in rounds.begun] == [
        (1, INTERVAL_MS, ["web"])
    ]
    assert bench.network.take(FindingsReport) == [FindingsReport(1, {"web": UP})]


def test_it_tells_all_again_over_a_new_connection_and_to_a_new_leader() -> None:
    rounds = Rounds()
    bench = follower(rounds)
    bench.network.away.add(2)
    rounds.found.append((1, {"web": UP}))
    bench.follow()
    bench.network.away.clear()
    bench.follow()
    assert told(bench, 2) == {"web": FindingCode.STATUS}
    bench.network.broken.append(2)
    bench.follow()
    bench.follow()
    assert told(bench, 2) == {"web": FindingCode.STATUS}
    bench.follow(3)
    assert (told(bench, 3), len(rounds.begun)) == ({"web": FindingCode.STATUS}, 1)


def test_a_silent_member_is_told_of_after_a_while_and_again_when_it_answers() -> None:
    bench = follower(Rounds())
    (ping,) = bench.network.take(Ping, 3)
    bench.follow()
    assert told(bench, 2) == {}
    bench.turn((2, bench.heartbeat()), after_ms=INTERVAL_MS * PING_TIMEOUT)
    assert told(bench, 2) == {"node-3": FindingCode.NO_PONG}
    bench.turn((3, Pong(ping.nonce, ping.sent_ms)))
    assert told(bench, 2) == {"node-3": FindingCode.PONG}


@pytest.mark.parametrize(("age_ms", "passed_ms"), [(1500, 0), (45_000, 45_000)])
def test_a_node_that_comes_late_knows_it_but_takes_no_small_error_of_its_clock_for_that(
    age_ms: int, passed_ms: int
) -> None:
    rounds = Rounds()
    bench = following(tester=rounds)
    policy, opened_at = policy_json(interval_ms=60_000), bench.at_ms + 1 - age_ms
    commands = [
        *([b"~TERM", b"2", policy, members_json()], CHECK),
        [b"~OPEN", b"1", b"%d" % (opened_at + 60_000), b"2", policy, SEED],
    ]
    bench.turn((2, bench.heartbeat(2, 1, Entry(1, 1, EntryKind.COMMANDS, encode_batch(opened_at, commands)))))
    assert [each.passed_ms for each in rounds.begun] == [passed_ms]


def test_a_learner_tests_nothing() -> None:
    rounds = Rounds()
    bench = follower(rounds, founding=Configuration((2, 3), (1,)))
    assert (open_interval(bench), rounds.begun, bench.network.take(Ping)) == (1, [], [])


@pytest.mark.parametrize(
    ("own", "second", "wanted"), [(UP, UP, "hit"), (DOWN, DOWN, "missed"), (UP, DOWN, "excused")]
)
def test_the_leader_closes_with_what_the_voters_have_found(own: bytes, second: bytes, wanted: str) -> None:
    rounds = Rounds()
    bench = leader(rounds)
    number = open_interval(bench)
    rounds.found.append((number, {"web": own}))
    bench.turn((2, FindingsReport(number, {"web": second})), (3, FindingsReport(number - 1, {"web": UP})))
    bench.turn((4, FindingsReport(number, {"web": UP})))
    run_interval(bench)
    assert outcome(bench, "web") == wanted


def new_leader(rounds: Rounds, own: bytes = UP) -> ProductBench:
    """Node 1 has its own finding for interval 1, and has won an election after that interval was due."""
    bench = follower(rounds)
    rounds.found.append((1, {"web": own}))
    bench.follow()
    bench.clock.now += INTERVAL_MS
    bench.lead()
    pass_time(bench, 100)
    return bench


def pass_time(bench: ProductBench, ms: int) -> None:
    for _ in range(ms // 50):
        bench.clock.now += 50
        bench.ack(3)
        bench.settle()


def test_a_new_leader_holds_the_close_until_a_majority_has_sent_its_findings() -> None:
    bench = new_leader(Rounds())
    assert open_interval(bench) == 1 and bench.next_deadline() > bench.clock.now
    bench.turn((3, FindingsReport(1, {"web": UP})))
    pass_time(bench, 100)
    assert outcome(bench, "web") == "hit"


def test_a_restarted_node_does_not_end_the_hold() -> None:
    bench = new_leader(Rounds())
    bench.turn((3, FindingsReport(1, {"web": pack(FindingCode.BUSY, 0, 0, 0)})))
    pass_time(bench, 100)
    bench.turn((2, FindingsReport(1, {"web": UP})))
    pass_time(bench, 100)
    assert outcome(bench, "web") == "hit"


def test_a_new_leader_does_not_wait_for_a_finding_that_cannot_decide_the_turn() -> None:
    forbidden = pack(FindingCode.FORBIDDEN, 0, 0, 0)
    bench = new_leader(Rounds(), own=forbidden)
    assert open_interval(bench) == 1
    bench.turn((3, FindingsReport(1, {"web": forbidden})))
    pass_time(bench, 100)
    assert open_interval(bench) == 2


def test_a_restarted_node_does_not_take_its_finding_back() -> None:
    rounds = Rounds()
    bench = leader(rounds)
    number = open_interval(bench)
    rounds.found.append((number, {"web": UP}))
    for finding in (UP, pack(FindingCode.BUSY, 0, 0, 0)):
        bench.turn((2, FindingsReport(number, {"web": finding})))
    run_interval(bench)
    assert outcome(bench, "web") == "hit"


def test_a_new_leader_holds_the_close_for_a_bounded_time() -> None:
    bench = new_leader(Rounds())
    pass_time(bench, INTERVAL_MS)
    assert outcome(bench, "web") == "excused"


def test_every_interval_has_a_new_seed_for_the_probes() -> None:
    rounds = Rounds()
    bench = leader(rounds)
    run_interval(bench)
    pass_time(bench, 100)
    first, second = rounds.begun[-2:]
    assert first.seed != second.seed and len(second.seed) == 32 and list(second.upcoming) == ["web"]


@pytest.mark.parametrize(("saw", "wanted"), [(FindingCode.PONG, "hit"), (FindingCode.NO_PONG, "missed")])
def test_a_member_that_the_leader_does_not_reach_is_judged_by_the_others_too(
    saw: FindingCode, wanted: str
) -> None:
    bench = leader(Rounds())
    bench.network.take(Ping, 3)
    bench.turn((2, FindingsReport(open_interval(bench), {"node-3": pack(saw, 0, 0, 1)})))
    run_interval(bench, pongs=(2,))
    assert [outcome(bench, f"node-{n}") for n in (1, 2, 3)] == ["hit", "hit", wanted]


@pytest.mark.parametrize("odd", [{"web": UP + b"x"}, dict.fromkeys(map(str, range(MAX_FINDINGS + 1)), UP)])
def test_findings_that_no_node_makes_are_dropped(
    odd: dict[str, bytes], caplog: pytest.LogCaptureFixture
) -> None:
    bench = leader(Rounds())
    bench.turn((2, FindingsReport(open_interval(bench), odd)))
    run_interval(bench)
    assert outcome(bench, "web") == "excused" and "dropped a message of node 2" in caplog.text


def test_the_leader_puts_its_budget_for_maintenance_into_the_log_with_the_rules_and_once() -> None:
    bench = leader(Rounds())
    (entry,) = [commands for commands in bench.logged() if commands[0][0] == b"~RULES"]
    assert json.loads(entry[1][1])["away_budget_per"] == "month"
    assert system(bench).count((b"~BUDGET",)) == 1


def test_below_the_floor_no_node_sends_findings() -> None:
    bench = ProductBench()
    bench.follow(2, term=1)
    policy = bench.policy.encode()
    bench.replicate([b"~RULES", b"12"], [b"~TERM", b"2", policy, members_json("node-1", "node-2", "node-3")])
    bench.replicate([b"~OPEN", b"1", b"%d" % (bench.at_ms + INTERVAL_MS), b"2", policy])
    bench.turn((2, bench.heartbeat()), after_ms=INTERVAL_MS * PING_TIMEOUT)
    assert (open_interval(bench), bench.network.take(FindingsReport)) == (1, [])
