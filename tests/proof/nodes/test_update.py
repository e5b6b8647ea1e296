"""Nodes of the first release become nodes of this one, one after the other and back again, while clients and
followers go on: docs/operating/upgrade.md. Nothing is lost or doubled, and all nodes judge alike."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
import redis
import yaml

import super_node
from super_node.demo.mongodb import EmbeddedServer
from super_node.runtime.rules import NEWEST
from tests.proof.chaos import login
from tests.proof.chaos.books import REWARDS
from tests.proof.chaos.clients import Client, code_of
from tests.proof.chaos.followers import Follower
from tests.proof.chaos.judge import check_counters
from tests.proof.chaos.linearizability import LINEARIZABLE, check
from tests.proof.chaos.mongo import check_mongo
from tests.proof.chaos.work import Work
from tests.support.cluster import FOLLOWERS, ROOT, Cluster, running
from tests.support.followers import outcome
from tests.support.installs import ON_REQUEST, installs, kill_leave, last_of_log, start_of_log
from tests.support.ledger import check_balances, follower_info, interval
from tests.support.load import Load
from tests.support.ports import free_port
from tests.support.releases import unpack
from tests.support.waiting import eventually

COMMITS = {
    "0.1.0": "b0272b2",
    "0.7.0": "5c07e08",
    "0.8.0": "554029b",
    "0.9.0": "4f58074",
    "0.10.0": "f283046f",
    "0.11.0": "6b3d6bf1",
    "0.12.0": "1b02af95",
}


def checkout(release: str, place: Path) -> Path:
    """The files of a release."""
    commit = COMMITS[release]
    try:
        return unpack(commit, place)
    except (OSError, subprocess.CalledProcessError):
        pytest.skip(f"release {release} (commit {commit}) is not here: this needs the whole history of git")


@pytest.fixture(scope="module")
def first(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return checkout("0.1.0", tmp_path_factory.mktemp("release-0.1.0"))


class Insistent(Follower):
    """Claims more than it has, and then the same again and again, through any node. Its answers tell by which
    rules it is judged: the first ones refuse for ever what they have refused once."""

    amount = 60
    refusal = ""

    def __init__(self, client: Client, stopped: threading.Event) -> None:
        super().__init__(client, stopped)
        self.book.asks_again = True

    def _claim(self) -> None:
        claim_id = f"{self.client.session}-{self.book.claims}"
        reply = self._settle(["REWARD", "CLAIM", self.name, self.amount, claim_id])
        if code_of(reply) == "OVERCLAIM":
            self.book.refused_claims += not self.refusal
            self.book.fined_claims += not self.refusal and "penalty" in str(reply)
            if str(reply) != (self.refusal or str(reply)):
                self._wrong(f"{reply} after {self.refusal}")
            self.refusal = str(reply)
        elif isinstance(reply, int):
            self.book.claimed += self.amount
            self.book.claims += 1
            self.refusal = ""
        elif reply is not None:
            self._wrong(f"CLAIM answered {reply}")


def program(release: Path) -> Sequence[str]:
    return (sys.executable, str(release / "super_node.py"))


@contextlib.contextmanager
def program_of_a_follower(cluster: Cluster, release: Path) -> Iterator[None]:
    """The follower FOLLOWERS[0], as its owner has started it once. It has to live until the end."""
    nodes = ",".join(f"127.0.0.1:{port}" for port in cluster.client_ports.values())
    command = [*program(release), "follower", "--id", FOLLOWERS[0], "--connect", nodes]
    command += ["--config", str(cluster.config)]
    environment = {**os.environ, "SUPER_NODE_SECURITY__LOGIN__USER": FOLLOWERS[0]}
    with (
        (cluster.directory / "follower.log").open("wb") as log,
        subprocess.Popen(command, env=environment, stderr=log) as process,
    ):
        try:
            yield
            assert process.poll() is None
        finally:
            process.terminate()


def answers_its_turns(cluster: Cluster) -> bool:
    """Whether that follower does, from now on."""
    last = interval(cluster, cluster.leader())["interval"]
    return outcome(cluster, FOLLOWERS[0], last + 1)[0] == "hit"


def restart(cluster: Cluster, node: int, release: Path, *, far_behind: bool = False) -> None:
    """As an operator updates a node, or takes an update back. far_behind: it comes back so late that the
    leader has to send it a snapshot."""
    assert sorted(cluster.alive()) == cluster.ids, "a node has ended by itself"
    before = installs(cluster, node)
    last = kill_leave(cluster, node, signal.SIGTERM)
    assert cluster.exit_code(node) == 0
    leader = cluster.leader()
    if far_behind:
        eventually(lambda: start_of_log(cluster, leader) > last + 1, "a log that begins later", 60)
    cluster.start(node, program=program(release))
    cluster.ready(node)
    newest = last_of_log(cluster, cluster.leader())
    eventually(lambda: int(cluster.info(node)["last_digest_index"]) > newest, f"node {node} agreeing", 30)
    eventually(lambda: is_well(cluster), "a good status", 20)
    assert installs(cluster, node) > before or not far_behind


def is_well(cluster: Cluster) -> bool:
    """What `status` tells an operator."""
    return super_node.main(["status", "--config", str(cluster.config)]) == 0


def rules(cluster: Cluster) -> set[int]:
    """Which versions of the rules the nodes judge by."""
    return {int(cluster.info(node).get("rules", 1)) for node in cluster.alive()}


def balance(cluster: Cluster, follower: Follower) -> int:
    return int(cluster.execute(cluster.leader(), "REWARD", "BALANCE", follower.name))


def check_everything(cluster: Cluster, work: Work) -> None:
    """Clients and followers rest: what they were told is what there is, on every node."""
    assert sorted(cluster.alive()) == cluster.ids, "a node has ended by itself"
    operations = work.rest()
    assert [verdict for verdict in check(operations) if verdict.answer != LINEARIZABLE] == []
    assert check_counters(operations) == []
    for follower in work.followers:
        for node in cluster.alive():
            assert work.check_follower(follower, node, later=False) == []
    assert work.findings.wrong == [] and work.findings.silences == []
    check_balances(cluster)
    cluster.agree()


@pytest.mark.process
@pytest.mark.timeout(300)
@pytest.mark.parametrize("secure", [False, True], ids=["open", "secure"])
def test_a_rolling_update_loses_nothing(tmp_path: Path, first: Path, secure: bool) -> None:
    small = {"snapshot_every_entries": 300, "segment_bytes": 65536}
    settings = {"storage": small, "raft": {"digest_interval_s": 1}, "rewards": REWARDS}
    with (
        EmbeddedServer(tmp_path / "mongo", port=free_port()) as mongo,
        running(
            tmp_path, 5, secure=secure, program=program(first), database={"uri": mongo.uri}, **settings
        ) as cluster,
        program_of_a_follower(cluster, first),
    ):
        login.log_in(cluster.security)
        with Work(cluster, "update", 4, [Follower, Follower, Insistent]) as work:
            insistent = work.followers[-1]
            others = cluster.followers()
            for node in others:
                restart(cluster, node, ROOT, far_behind=node == others[0])
            cluster.lead(others[0])
            for node in reversed(others):
                restart(cluster, node, first, far_behind=node == others[-1])
            eventually(lambda: balance(cluster, insistent) >= Insistent.amount, "enough for its claim", 30)
            assert insistent.book.claimed == 0, "the first rules refuse it for ever"

            leader = cluster.leader()
            for node in sorted(cluster.ids, key=lambda n: n == leader):
                restart(cluster, node, ROOT)
            eventually(lambda: rules(cluster) == {NEWEST}, "the newest rules", 20)
            eventually(lambda: insistent.book.claimed > 0, "the claim, judged anew", 20)
            eventually(lambda: answers_its_turns(cluster), "turns of a program that nobody has touched", 20)
            check_everything(cluster, work)
        wrong, _ = check_mongo(cluster, mongo, [each.book for each in work.followers], work.ear.heard)
        assert wrong == []


@pytest.mark.process
def test_the_first_release_is_refused_once_newer_rules_are_in_force(tmp_path: Path, first: Path) -> None:
    """By the other nodes, or by what stands on its own disk. The others go on, and an update heals it."""
    allowed = ("install the release", "the snapshot has format version")
    with running(tmp_path, allowed=allowed, storage=ON_REQUEST) as cluster, Load(cluster) as load:
        node = cluster.followers()[0]
        port = cluster.client_ports.pop(node)  # its clients go to the others
        for on_disk in (False, True):
            eventually(lambda: rules(cluster) == {NEWEST}, "the newest rules", 20)
            if on_disk:
                assert cluster.client(node).execute_command("RAFT", "SNAPSHOT") == "OK"
            cluster.kill(node, sig=signal.SIGTERM)
            cluster.start(node, program=program(first))
            load.progress(20)
            if on_disk:
                assert cluster.exit_code(node) == 1
                assert "the snapshot has format version" in cluster.log_of(node)
            else:
                eventually(lambda: "refuses this node" in cluster.log_of(node), "the others' reason", 20)
                assert not is_well(cluster)
                cluster.kill(node, sig=signal.SIGTERM)
            cluster.start(node)
            cluster.ready(node)
        cluster.client_ports[node] = port
        load.progress(20)
        load.stop()
        load.check(cluster)
        cluster.agree()


@pytest.mark.process
def test_the_cluster_gets_users_once_the_last_node_is_updated(tmp_path: Path, first: Path) -> None:
    setuser = ("ACL", "SETUSER", "ann", "on")
    with running(tmp_path, secure=True, program=program(first), raft={"digest_interval_s": 1}) as cluster:
        for node in (1, 2):
            restart(cluster, node, ROOT)
        for leader in (3, 2, 1):
            cluster.lead(leader)
            with pytest.raises(redis.ResponseError, match="know"):
                cluster.execute(1, *setuser)
        cluster.agree()
        restart(cluster, 3, ROOT)
        eventually(lambda: rules(cluster) == {NEWEST}, "the newest rules", 20)
        assert cluster.execute(1, *setuser) == "OK"
        assert "ann" in cluster.execute(3, "ACL", "USERS")
        cluster.agree()


@pytest.mark.process
@pytest.mark.timeout(300)
def test_members_are_paid_all_through_the_update_and_checks_work_after_it(tmp_path: Path) -> None:
    """From the last release whose leader alone judged the members. The service is a node's own HTTP port."""
    before = checkout("0.7.0", tmp_path / "release-0.7.0")
    settings = {"raft": {"digest_interval_s": 1}, "rewards": {"interval_ms": 1000, "ban_threshold": 1000}}
    with running(tmp_path, program=program(before), **settings) as cluster:
        url = f"http://127.0.0.1:{cluster.addresses[1]['http_port']}"
        terms = [
            ("FOLLOWER", "CHECK", "up", f"{url}/health/live"),
            ("FOLLOWER", "CHECK", "down", f"{url}/health/live", "STATUS", 418),
            ("FOLLOWER", "WEIGHT", "up", 3),
            ("FOLLOWER", "AWAY", "node-2", "+3600", 60, "new disks"),
        ]

        def update(node: int) -> None:
            """The other members are not fined meanwhile."""
            config = yaml.safe_load(cluster.config.read_text()) | {"checks": {"networks": ["127.0.0.1"]}}
            cluster.configs[node] = tmp_path / f"config-{node}.yaml"  # the old release does not know the key
            cluster.configs[node].write_text(yaml.safe_dump(config))
            fined = {n: follower_info(cluster, n, f"node-{n}")["penalties"] for n in cluster.ids if n != node}
            restart(cluster, node, ROOT)
            all_are_paid()
            assert {n: follower_info(cluster, n, f"node-{n}")["penalties"] for n in fined} == fined

        def all_are_paid() -> None:
            number = int(interval(cluster, cluster.leader())["interval"]) + 1
            assert [outcome(cluster, f"node-{n}", number)[0] for n in cluster.ids] == ["hit"] * 3

        cluster.lead(3)
        all_are_paid()
        update(1)
        update(2)
        for leader in (3, 1):
            cluster.lead(leader)
            for words in terms:
                with pytest.raises(redis.ResponseError, match="know"):
                    cluster.execute(2, *words)
        all_are_paid()
        assert rules(cluster) == {7}
        update(3)
        eventually(lambda: rules(cluster) == {NEWEST}, "the newest rules", 20)
        assert [cluster.execute(3, *words) for words in terms] == ["OK"] * len(terms)

        def latest(name: str) -> list[object]:
            return [row[1:3] for row in follower_info(cluster, 2, name)["outcomes"][:1]]

        policy = follower_info(cluster, 2, "up")["policy"]
        reward, penalty = (policy[policy.index(key) + 1] for key in ("reward", "penalty"))
        eventually(lambda: latest("up") == [["hit", 3 * reward]], "pay for the service", 30)
        eventually(lambda: latest("down") == [["missed", -penalty]], "a fine for the other", 30)
        eventually(
            lambda: "1, 2 and 3: 200" in follower_info(cluster, 2, "up")["why"], "word of all nodes", 30
        )
        all_are_paid()
        check_balances(cluster)
        cluster.agree()


@pytest.mark.process
@pytest.mark.timeout(300)
def test_an_upgrade_from_0_8_0_with_tls_under_load_changes_no_balance(tmp_path: Path) -> None:
    """Clients write and followers earn all the time. Followers that have left keep their balances."""
    before = checkout("0.8.0", tmp_path / "release-0.8.0")
    settings = {"raft": {"digest_interval_s": 1}, "rewards": REWARDS, "checks": {"networks": ["127.0.0.1"]}}
    with running(tmp_path, secure=True, program=program(before), **settings) as cluster:
        login.log_in(cluster.security)
        idle = [f"idle-{number}" for number in range(50)]
        for number, name in enumerate(idle):
            cluster.execute(1, "FOLLOWER", "JOIN", name, "1.0")
            cluster.execute(1, "REWARD", "ADJUST", name, 1000 + number, "a start", "first")
            cluster.execute(1, "REWARD", "CLAIM", name, 1 + number, "bill")
            cluster.execute(1, "FOLLOWER", "LEAVE", name)
        cluster.execute(1, "FOLLOWER", "CHECK", "service", f"tcp://127.0.0.1:{cluster.client_ports[1]}")
        last = interval(cluster, 1)["interval"]  # a turn that was open at a LEAVE still costs its penalty
        eventually(lambda: interval(cluster, 1)["interval"] > last, "the close of the open turns", 20)

        def balances(node: int) -> list[int]:
            return [int(cluster.execute(node, "REWARD", "BALANCE", name)) for name in idle]

        with Work(cluster, "upgrade", 4, [Follower, Follower]) as work:
            expected = balances(1)
            for node in (*cluster.followers(), cluster.leader()):
                assert rules(cluster) == {8}
                restart(cluster, node, ROOT)
                assert balances(node) == expected
            eventually(lambda: rules(cluster) == {NEWEST}, "the newest rules", 20)
            # Only now: the probes of 0.8.0 need aiohttp, which is not installed.
            eventually(
                lambda: follower_info(cluster, 1, "service")["earned"], "a reward for the old check", 30
            )
            assert [balances(node) for node in cluster.ids] == [expected] * 3
            check_everything(cluster, work)
