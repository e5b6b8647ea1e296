"""Followers against a scripted cluster: every turn answered once, whatever happens to the nodes."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from super_node.demo.sample_fleet import Flaky
from super_node.follower.access_file import Access, to_text
from super_node.follower.pool import LISTEN_S, FollowerPool, ReportingFollower, readable_outcome
from super_node.raft.security.authority import make_ca
from super_node.raft.settings import TlsSettings
from super_node.settings import LoginSettings, SecuritySettings
from tests.support.cluster import ROOT, running
from tests.support.fake_nodes import FakeCluster, FakeError, FakeNode, fake_cluster
from tests.support.ledger import follower_info
from tests.support.waiting import eventually

Start = Callable[..., FollowerPool]


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.follower.pool.REPLY_TIMEOUT_S", 1.0)
    monkeypatch.setattr("super_node.follower.pool.PAUSE_S", 0.01)
    monkeypatch.setattr("super_node.follower.pool.AGAIN_S", 0.05)
    monkeypatch.setattr("super_node.follower.pool.LISTEN_S", 0.05)


@pytest.fixture
def cluster() -> Iterator[FakeCluster]:
    with fake_cluster(nodes=3) as made:
        yield made


@pytest.fixture
def start(cluster: FakeCluster) -> Iterator[Start]:
    """start(followers…): a pool of them, which have joined."""
    pools: list[FollowerPool] = []

    def begin(*followers: ReportingFollower, joins: bool = True, **options: Any) -> FollowerPool:
        pool = FollowerPool(followers, [node.address for node in cluster.nodes], **options)
        pools.append(pool)
        pool.start()
        if joins:
            names = {follower.name for follower in followers}
            eventually(lambda: names <= set(cluster.joined_at), "all followers joined")
        return pool

    yield begin
    for pool in pools:
        pool.stop()


def sent(cluster: FakeCluster, command: str) -> int:
    return sum(words[:2] == ("FOLLOWER", command) for words in list(cluster.received))


def test_every_follower_answers_every_turn_once(cluster: FakeCluster, start: Start) -> None:
    start(*(ReportingFollower(f"f{n}") for n in range(200)))
    for _ in range(3):
        number = cluster.open()
        eventually(lambda number=number: len(cluster.reports) == 200 * number, f"all reports for {number}")


def test_a_follower_sleeps_until_its_turn(cluster: FakeCluster, start: Start) -> None:
    cluster.wait_ms = 1000
    start(ReportingFollower("a"))
    cluster.open()
    eventually(lambda: cluster.reports == [("a", 1)], "the answer")
    assert [words[1] for words in cluster.received] == ["JOIN", "REPORT"]


def test_who_joins_during_an_interval_waits_for_the_next(cluster: FakeCluster, start: Start) -> None:
    cluster.open()
    start(ReportingFollower("late"))
    cluster.open()
    eventually(lambda: cluster.reports == [("late", 2)], "the first answer")


def test_a_follower_started_anew_answers_the_interval_that_is_open(
    cluster: FakeCluster, start: Start
) -> None:
    cluster.joined_at["old"] = 1
    cluster.open()
    start(ReportingFollower("old"))
    eventually(lambda: cluster.reports == [("old", 1)], "the open turn answered")


def test_each_answers_only_its_own_turns(cluster: FakeCluster, start: Start) -> None:
    cluster.turn_every = 3
    names = [f"worker-{number}" for number in range(1, 6)]
    start(*map(ReportingFollower, names))
    for _ in range(9):
        number = cluster.open()
        turns = {name for name in names if cluster.has_turn(name, number)}
        eventually(
            lambda number=number, turns=turns: {name for name, n in cluster.reports if n == number} == turns,
            f"the answers of {turns}",
        )
    assert Counter(name for name, _ in cluster.reports) == dict.fromkeys(names, 3)


def test_goes_to_the_next_node_when_its_node_dies(cluster: FakeCluster, start: Start) -> None:
    start(ReportingFollower("a"))
    cluster.nodes[0].kill()
    cluster.open()  # perhaps before it listens elsewhere
    eventually(lambda: cluster.reports == [("a", 1)], "the answer through another node")


def test_goes_on_when_the_first_nodes_are_dead_from_the_start(
    cluster: FakeCluster, start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.follower.pool.REPLY_TIMEOUT_S", 0.2)
    cluster.nodes[0].kill()
    cluster.nodes[1].silent = True
    start(ReportingFollower("a"))
    assert cluster.nodes[2].subscribers == 1


@pytest.mark.parametrize("refusal", ["WRONGPASS invalid username-password pair", "NOPERM no rights"])
def test_gives_up_only_when_every_node_has_refused_it(
    cluster: FakeCluster, start: Start, refusal: str
) -> None:
    refusing, asked = {1}, Counter[int]()

    def script(node: FakeNode, _words: tuple[str, ...]) -> Any:
        asked[node.node_id] += 1
        return FakeError(refusal if node.node_id in refusing else "CLUSTERDOWN no leader")

    cluster.script = script
    security = SecuritySettings(login=LoginSettings(user="a", secret="secret"))
    pool = start(ReportingFollower("a"), joins=False, security=security, shut_out="ask for a new file")
    eventually(lambda: asked[1] > 6 or pool.refused, "several rounds")
    assert not pool.refused
    refusing.update((2, 3))
    eventually(lambda: pool.refused, "its end")


def test_goes_on_while_a_file_of_its_settings_is_away(
    cluster: FakeCluster, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    ca = make_ca(tmp_path, "test")
    security = SecuritySettings(tls=TlsSettings(ca=str(ca)), client_tls=True)
    pool = FollowerPool([ReportingFollower("a")], [cluster.nodes[0].address], security)
    ca.unlink()
    pool.start()
    try:
        eventually(lambda: "security.tls.ca" in caplog.text, "a warning")
    finally:
        pool.stop()


@pytest.mark.parametrize("error", ["CLUSTERDOWN no leader", "INDETERMINATE unknown", "BUSY too many"])
@pytest.mark.parametrize("command", ["JOIN", "REPORT"])
def test_sends_again_after(error: str, command: str, cluster: FakeCluster, start: Start) -> None:
    refusals = [error] * 2

    def script(node: FakeNode, words: tuple[str, ...]) -> Any:
        return FakeError(refusals.pop()) if words[1] == command and refusals else ...

    cluster.script = script
    start(ReportingFollower("a"))
    cluster.open()
    eventually(lambda: cluster.reports == [("a", 1)], "the answer")
    assert not refusals


@pytest.mark.parametrize("command", ["JOIN", "REPORT"])
@pytest.mark.parametrize("carried_out", [True, False])
def test_a_command_whose_answer_was_lost_is_sent_again(
    cluster: FakeCluster, start: Start, command: str, carried_out: bool
) -> None:
    def script(node: FakeNode, words: tuple[str, ...]) -> Any:
        if (
            words[1] != command
            or node is not cluster.nodes[0]
            or (command == "REPORT" and not cluster.interval)
        ):
            return ...
        if carried_out and command == "REPORT":
            cluster.reports.append((words[2], int(words[3])))
        node.die_after_this()
        raise ConnectionResetError

    cluster.script = script
    start(ReportingFollower("a"))
    for number in (1, 2):
        assert cluster.open() == number
        eventually(lambda number=number: ("a", number) in cluster.reports, "the answer")
    assert cluster.reports == [("a", 1), ("a", 2)]


@pytest.mark.slow
def test_joins_again_when_the_ban_is_over(cluster: FakeCluster, start: Start) -> None:
    start(ReportingFollower("a"))
    bans = ["BANNED 1 seconds left of the ban of a, then JOIN again"] * 2

    def script(node: FakeNode, words: tuple[str, ...]) -> Any:
        return FakeError(bans.pop()) if bans else ...

    cluster.script = script
    cluster.open()
    eventually(lambda: cluster.reports == [("a", 1)], "the answer after the ban")
    assert sent(cluster, "JOIN") == 3, "at first, too early, and again"


def test_reports_again_when_a_retirement_is_undone(
    cluster: FakeCluster, start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.follower.pool.RETIRED_S", 0.01)
    pool = start(ReportingFollower("a"))
    refusals = ["RETIRED a was retired"] * 3 + ["NOFOLLOWER a has left; JOIN again"]
    cluster.script = lambda _node, _words: FakeError(refusals.pop()) if refusals else ...
    cluster.open()
    eventually(lambda: cluster.reports == [("a", 1)] or pool.refused, "the report after the retirement")
    assert not pool.refused


@pytest.mark.slow
@pytest.mark.parametrize("banned", [False, True])
def test_asks_for_its_turn_at_once_when_its_machine_has_slept(
    cluster: FakeCluster, start: Start, banned: bool
) -> None:
    """Meanwhile the time of day went on and the monotonic clock did not."""
    slept_s = 0.0
    cluster.wait_ms = 60_000
    bans = ["BANNED 600 seconds left of the ban of a, then JOIN again"] if banned else []
    cluster.script = lambda node, words: FakeError(bans.pop()) if bans else ...
    start(ReportingFollower("a"), joins=not banned, time_of_day=lambda: time.time() + slept_s)
    eventually(lambda: sent(cluster, "JOIN") == 1, "the first JOIN")
    cluster.joined_at.setdefault("a", 1)
    cluster.open()
    slept_s = 30.0
    eventually(lambda: cluster.reports == [("a", 1)], "the answer")
    slept_s = -3600.0  # somebody sets the clock back
    cluster.open()
    time.sleep(2 * LISTEN_S)
    slept_s += 2.0
    eventually(lambda: cluster.reports == [("a", 1), ("a", 2)], "the second answer")
    assert sent(cluster, "JOIN") == 3


def test_a_follower_that_the_cluster_forgot_joins_again(cluster: FakeCluster, start: Start) -> None:
    start(ReportingFollower("a"))
    cluster.joined_at.clear()
    cluster.open()
    eventually(lambda: "a" in cluster.joined_at, "the second JOIN")
    cluster.open()
    eventually(lambda: cluster.reports == [("a", 2)], "the next answer")


def test_the_wrong_version_ends_it(cluster: FakeCluster, start: Start) -> None:
    pool = start(ReportingFollower("a", version="0.9"), joins=False)
    eventually(lambda: pool.refused, "the refusal")
    pool.stop()
    assert [words[1] for words in cluster.received if words[0] == "FOLLOWER"] == ["JOIN"]


def test_leaves_at_the_end_if_asked_to(cluster: FakeCluster, start: Start) -> None:
    pool = start(ReportingFollower("a"), leave=True)
    cluster.nodes[0].kill()
    pool.stop()
    assert cluster.left == ["a"]


class Spammer(ReportingFollower):
    def answers(self, interval: int) -> list[list[str]]:
        strays = range(1001, 1006) if interval == 10 else ()
        return [self.report(each) for each in (interval, *strays)]


def test_the_flaky_miss_turns_and_the_spammers_answer_out_of_turn(cluster: FakeCluster, start: Start) -> None:
    start(
        ReportingFollower("good"),
        Flaky("flaky", "1.0", missed=3, every=10),
        Spammer("spammer", "1.0"),
    )
    for _ in range(10):
        number = cluster.open()
        wanted = {"good", "spammer", *(["flaky"] if 3 <= number < 10 else [])}
        eventually(
            lambda number=number, wanted=wanted: (
                {name for name, n in cluster.reports if n == number} == wanted
            ),
            f"the answers of {wanted}",
        )

    def strays() -> list[str]:
        return [words[2] for words in cluster.received if words[1] == "REPORT" and int(words[3]) > 1000]

    eventually(lambda: len(strays()) >= 5, "the answers out of turn")
    assert strays() == ["spammer"] * 5


def test_outcomes_are_readable() -> None:
    assert readable_outcome("7 hit 10 30") == "interval 7: hit 10, balance 30"
    assert readable_outcome("warning misses 30 of 60") == "warning misses 30 of 60"


# --- the program, and a real node


def program(cluster: FakeCluster, *options: str) -> subprocess.Popen[str]:
    host, port = cluster.nodes[0].address
    command = [sys.executable, "super_node.py", "follower", "--id", "a", "--connect", f"{host}:{port}"]
    return subprocess.Popen([*command, *options], cwd=ROOT, stderr=subprocess.PIPE, text=True)


@pytest.mark.process
def test_the_program_runs_until_it_is_stopped(cluster: FakeCluster) -> None:
    with program(cluster, "--address", "here:1", "--leave") as process:
        eventually(lambda: "a" in cluster.joined_at, "the follower has joined", 30)
        cluster.open()
        eventually(lambda: cluster.reports == [("a", 1)], "its answer", 30)
        process.send_signal(signal.SIGTERM)
        _, errors = process.communicate(timeout=20)
    assert process.returncode == 0
    assert cluster.left == ["a"]
    assert ("FOLLOWER", "JOIN", "a", "1.0", "here:1") in cluster.received
    assert "a: joined" in errors


@pytest.mark.process
def test_the_program_takes_no_other_id_than_its_files(cluster: FakeCluster, tmp_path: Path) -> None:
    (tmp_path / "file").write_text(to_text(Access("test", "b", "b", "secret", ["a:1"], "1.0", "", "", "")))
    with program(cluster, str(tmp_path / "file")) as process:
        try:
            _, errors = process.communicate(timeout=10)
        finally:
            process.kill()
    assert (process.returncode, "--id" in errors, cluster.received) == (2, True, [])


@pytest.mark.process
def test_the_program_ends_with_1_if_it_is_not_admitted(cluster: FakeCluster) -> None:
    with program(cluster, "--version", "0.1") as process:
        _, errors = process.communicate(timeout=30)
    assert process.returncode == 1
    assert "not admitted: VERSION 1.0 is wanted" in errors


@pytest.mark.process
def test_with_a_real_node_nobody_honest_is_banned(tmp_path: Path) -> None:
    """Each has a turn in every third interval."""
    names = [f"worker-{number}" for number in range(1, 6)]
    rules = {"interval_ms": 300, "turn_every": 3, "max_spam": 5, "ban_threshold": 3}
    with running(tmp_path, 1, rewards=rules) as cluster:
        pool = FollowerPool(
            [ReportingFollower(name) for name in names], [("127.0.0.1", cluster.client_ports[1])]
        )
        pool.start()
        try:
            earned = lambda: [follower_info(cluster, 1, name)["earned"] for name in names]  # noqa: E731
            eventually(lambda: min(earned()) >= 40, "four turns each", 60)
        finally:
            pool.stop()
        assert {follower_info(cluster, 1, name)["state"] for name in names} == {"active"}
