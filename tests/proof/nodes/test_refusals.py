"""What a client hears when the cluster cannot work, and what a node does that cannot: never silence."""

from __future__ import annotations

import json
import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from redis.lock import Lock

import super_node.server.assembly  # noqa: F401  # with it all commands are known
from super_node.commands import COMMANDS, Kind
from super_node.runtime.rules import NEWEST
from tests.support.asking import LIMIT_S, REFUSED, ask_all, connect, pack, read_replies, word
from tests.support.cluster import Cluster, running
from tests.support.ports import free_ports
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

ARGUMENTS: dict[str, list[str | int]] = {
    "FOLLOWER JOIN": ["w", "1.0"], "FOLLOWER REPORT": ["w", 1, "data"], "FOLLOWER LIST": [],
    "REWARD CLAIM": ["w", 5, "c"], "REWARD TOP": [], "REWARD HISTORY": ["w"], "INTERVAL SHOW": [1],
    "FOLLOWER PARDON": ["w", "why"], "SET": ["k", "v"], "GETEX": ["k"], "MSET": ["k", "v"],
    "MSETNX": ["k", "v"], "EXPIRE": ["k", 9], "PEXPIRE": ["k", 9], "SCAN": [0], "KEYS": ["*"],
    "INCRBY": ["n", 1], "DECRBY": ["n", 1], "INCR": ["n"], "DECR": ["n"], "APPEND": ["k", "v"],
    "ONCE": ["session", 1, "INCR", "n"], "SETEX": ["k", 9, "v"], "PSETEX": ["k", 9, "v"],
    "EXPIREAT": ["k", 9], "PEXPIREAT": ["k", 9], "GETRANGE": ["k", 0, 1], "COPY": ["k", "n"],
    "FOLLOWER CHECK": ["w", "OFF"], "FOLLOWER WEIGHT": ["w", 2], "FOLLOWER AWAY": ["w", "now", 9, "why"],
    "NOTICE WARN": ["2020-01", "w", 1000, 90],
    "FOLLOWER BACK": ["w"], "FOLLOWER NOTIFY": ["w", "OFF"], "FLEET APPLY": ["run", "OWNER", "SET", "o"],
    "FLEET EDIT": ["form", "OWNER", "SET", "o"], "FLEET UNDO": ["undo", "OWNER", "SET", "o"],
    "LOGIN ROLE": ["u", "auditor", "+ping"],
    "FLEET ANNOUNCE": ["w", "now", 9, "why"], "FLEET EXCUSE": ["c", "-9s", "now", "why"],
    "REQUEST ACCOUNT": ["r", "o", "o@example.org", "holder"], "FOLLOWER PUSH": ["w", "OFF"],
    "EVAL": [Lock.LUA_RELEASE_SCRIPT, 1, "k", "v"], "SETTINGS SET": ["web.public", "true"],
    "EVALSHA": ["4d15273b16b10c15e1d9202cbe93c959ab7d250b", 1, "n", 1], "NODE SITE": [1, "Bern"],
    "NODE INVITE": ["ab" * 32, 60, 0], "NOTICE INVITE": ["u", "ab" * 32, "u@example.org"],
}  # fmt: skip


def every_command() -> list[list[str | int]]:
    """One valid example of each command that reads or writes replicated state."""
    examples: list[list[str | int]] = []
    for spec in COMMANDS.values():
        if spec.kind in (Kind.READ, Kind.WRITE) and spec.name != b"MONEY RECONCILE":  # only old logs have it
            name = spec.name.decode()
            given: list[str | int] = ARGUMENTS.get(name, ["k"] * (abs(spec.arity) - len(name.split())))
            examples.append([*name.split(), *given])
    return examples


def test_the_examples_are_valid(tmp_path: Path) -> None:
    """Else the test below would be content with a syntax error's absence of meaning."""
    with running(tmp_path, count=1) as cluster:
        cluster.leader()
        cluster.execute(1, "FOLLOWER", "JOIN", "w", "1.0")
        replies = ask_all([(cluster.client_ports[1], words) for words in every_command()], 20)
        wrong = [
            (words, reply)
            for words, (reply, _) in zip(every_command(), replies, strict=True)
            if any(text in str(reply) for text in ("syntax", "wrong number", "ERR use", "ERR unknown"))
        ]
        assert wrong == []
        assert len(replies) > 35


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes, with the users file that ACL SETUSER needs. Each test leaves them running."""
    users = tmp_path_factory.mktemp("refusals") / "users.acl"
    users.write_text("user default on nopass ~* &* +@all\n")
    with running(users.parent, security={"users_file": str(users)}) as started:
        leader = started.leader()
        # Before that, commands of the newest rules have a refusal of their own.
        eventually(lambda: started.info(leader)["rules"] == str(NEWEST), "the newest rules in force", 20)
        yield started
        started.agree()


@contextmanager
def without_quorum(cluster: Cluster, how: str, survivor: str) -> Iterator[int]:
    """The node that is left when the two others are killed or stopped."""
    leader = cluster.leader()
    left = leader if survivor == "leader" else cluster.followers()[0]
    others = [n for n in cluster.ids if n != left]
    if how == "killed":
        for node in others:
            cluster.processes[node].send_signal(signal.SIGKILL)
    else:
        cluster.pause(*others)
    yield left


@pytest.mark.parametrize(
    ("survivor", "how"), [("leader", "killed"), ("leader", "stopped"), ("follower", "killed")]
)
@pytest.mark.alone
def test_without_a_quorum_every_command_is_refused_in_time(cluster: Cluster, how: str, survivor: str) -> None:
    cluster.leader()
    cluster.execute(1, "SET", "k", "v")
    commands = every_command()
    with without_quorum(cluster, how, survivor) as left:
        port = cluster.client_ports[left]
        # At once, while the node may still believe in its leader; and again when it knows better.
        for attempt in range(2):
            answers = ask_all([(port, words) for words in commands], LIMIT_S)
            codes = {word(reply) for reply, _ in answers}
            assert codes <= REFUSED, (attempt, [reply for reply, _ in answers if word(reply) not in REFUSED])
            if attempt:
                assert codes == {"CLUSTERDOWN"}
        slowest = max(seconds for _, seconds in answers)
        assert slowest < LIMIT_S
        # A pipeline is refused as a whole just as fast, and what needs no quorum still works.
        with connect(port) as sock:
            sock.sendall(pack(*(("SET" if n % 2 else "GET", *(["p"] + ["v"] * (n % 2))) for n in range(100))))
            assert {word(reply) for reply in read_replies(sock, 100, LIMIT_S)} == {"CLUSTERDOWN"}
        assert cluster.client(left).ping()
        assert cluster.info(left)["role"] != "leader"
        assert cluster.client(left).execute_command("RAFT", "LEADER") is None
        assert "cluster_state:fail" in str(cluster.client(left).execute_command("CLUSTER", "INFO"))
        others = [n for n in cluster.ids if n != left]
        eventually(
            lambda: cluster.info(left)["silent"] == ",".join(map(str, others)),
            "silent peers in RAFT INFO",
            10,
        )
    if how == "killed":
        for node in others:
            cluster.processes[node].wait(10)
        cluster.start(*others)
        cluster.ready(*others)
    else:
        cluster.resume(*others)
    assert cluster.execute(left, "SET", "k", "again", idempotent=True)
    assert cluster.execute(left, "GET", "k") == "again"


def test_certainly_not_executed_means_just_that(cluster: Cluster) -> None:
    """CLUSTERDOWN from a leader that has lost its quorum: the command never appears, whoever leads later."""
    leader = cluster.leader()
    others = cluster.followers()
    cluster.pause(*others)
    refused: list[str] = []
    number = 0
    while len(refused) < 50:
        keys = [f"no:{number + n}" for n in range(25)]
        number += 25
        answers = ask_all([(cluster.client_ports[leader], ("SET", key, "v")) for key in keys], LIMIT_S)
        assert {word(reply) for reply, _ in answers} <= REFUSED
        refused += [k for k, (r, _) in zip(keys, answers, strict=True) if word(r) == "CLUSTERDOWN"]
    cluster.resume(*others)
    cluster.leader()
    for node in cluster.ids:
        assert set(cluster.execute(node, "MGET", *refused)) == {None}


@pytest.mark.alone
def test_a_follower_whose_leader_is_stopped_answers_in_time(cluster: Cluster) -> None:
    """The leader's sockets stay open and silent: forwarded commands still get an answer."""
    leader = cluster.leader()
    followers = cluster.followers()
    cluster.pause(leader)
    ports = [cluster.client_ports[n] for n in followers]
    asked = [(port, words) for port in ports for words in (("SET", "a", 1), ("GET", "a"), ("INCR", "b"))]
    for reply, seconds in ask_all(asked, 10):
        assert seconds < LIMIT_S
        assert word(reply) in {"ok", *REFUSED}, reply
    cluster.resume(leader)
    assert cluster.execute(leader, "SET", "a", "2", idempotent=True)


# --- limits -----------------------------------------------------------------------------------------------


def test_busy_when_too_many_requests_are_pending(tmp_path: Path) -> None:
    """Refused before it was taken: nothing of it is done; and the counter comes back to 0."""
    with running(tmp_path, limits={"max_pending_requests": 20}) as cluster:
        leader = cluster.leader()
        follower = cluster.followers()[0]
        for node in (leader, follower):
            others = [n for n in cluster.ids if n != node]
            cluster.execute(node, "SET", "warm", 1)
            cluster.pause(*others)
            keys = [f"busy:{node}:{n}" for n in range(60)]
            answers = ask_all([(cluster.client_ports[node], ("SET", key, "v")) for key in keys], LIMIT_S)
            codes = [word(reply) for reply, _ in answers]
            assert codes.count("BUSY") >= 30 and set(codes) <= {"BUSY", *REFUSED}, codes
            cluster.resume(*others)
            cluster.leader()
            eventually(lambda node=node: cluster.info(node)["pending_requests"] == "0", "no pending", 10)  # type: ignore[misc]
            busy = [key for key, code in zip(keys, codes, strict=True) if code == "BUSY"]
            assert set(cluster.execute(node, "MGET", *busy)) == {None}
        # A pipeline that is longer than the limit works when nothing else is pending.
        with connect(cluster.client_ports[leader]) as sock:
            sock.sendall(pack(*(("INCR", "long") for _ in range(200))))
            replies = read_replies(sock, 200, 20)
        good = [reply for reply in replies if word(reply) == "ok"]
        assert {word(reply) for reply in replies} <= {"ok", "BUSY"}
        assert good == list(range(1, len(good) + 1)) and good


def test_max_clients(tmp_path: Path) -> None:
    with running(tmp_path, count=1, limits={"max_clients": 5}) as cluster:
        cluster.client(1).close()
        socks: list[socket.socket] = []
        try:

            def full() -> bool:
                socks.append(connect(cluster.client_ports[1]))
                socks[-1].sendall(pack(("PING",)))
                reply = read_replies(socks[-1], 1)[0]
                if word(reply) == "ok":
                    return False
                assert str(reply).startswith("ERR max number of clients reached"), reply
                return True

            eventually(full, "a client refused", 10)
            assert len(socks) in (5, 6)
            for sock in socks[:4]:  # those that were in are served on
                sock.sendall(pack(("PING",)))
                assert read_replies(sock, 1) == [b"PONG"]
        finally:
            for sock in socks:
                sock.close()
        cluster.ready()


# --- starting ---------------------------------------------------------------------------------------------


def refuses(cluster: Cluster, node: int, *words: str, code: int = 1) -> None:
    """The node ends at once with this exit code and one clear line that holds these words."""
    before = len(cluster.log_of(node)) if (cluster.directory / f"node-{node}.log").exists() else 0
    cluster.start(node)
    assert cluster.exit_code(node) == code
    said = cluster.log_of(node)[before:]
    assert "Traceback" not in said, said
    assert any(all(w in line for w in words) for line in said.splitlines()), said


def test_a_data_directory_of_another_node_or_cluster_is_refused(tmp_path: Path) -> None:
    with running(tmp_path, 2, allowed=["cannot start"]) as cluster:
        cluster.leader()
        cluster.kill(*cluster.ids)
        data = tmp_path / "data"
        data.joinpath("node-2").rename(data / "real")
        shutil.copytree(data / "node-1", data / "node-2")
        refuses(cluster, 2, "node-2", "belongs to node 1", "wanted node 2")
        shutil.rmtree(data / "node-2")
        data.joinpath("real").rename(data / "node-2")
        settings = yaml.safe_load(cluster.config.read_text())
        settings["cluster"]["name"] = "another"
        cluster.config.write_text(yaml.safe_dump(settings))
        refuses(cluster, 2, "node-2", "'test-cluster'", "wanted node 2 of cluster 'another'")
        settings["cluster"]["name"] = "test-cluster"
        cluster.config.write_text(yaml.safe_dump(settings))
        cluster.start()  # nothing was harmed
        cluster.ready()
        cluster.agree()


def test_a_second_process_on_the_same_data_directory_is_refused(tmp_path: Path) -> None:
    with running(tmp_path, count=1, allowed=["cannot start"]) as cluster:
        cluster.leader()
        first = cluster.processes[1]
        refuses(cluster, 1, "another process is using this data directory")
        cluster.processes[1] = first
        assert cluster.execute(1, "SET", "a", "b")


@pytest.mark.parametrize("key", ["client_port", "raft_port", "http_port"])
def test_a_taken_port_is_refused(tmp_path: Path, key: str) -> None:
    cluster = Cluster(tmp_path, 3)
    port = yaml.safe_load(cluster.config.read_text())["cluster"]["nodes"][1][key]
    try:
        with socket.create_server(("127.0.0.1", port)):
            refuses(cluster, 2, f"config.yaml: cluster.nodes[1].{key}", f"127.0.0.1:{port}", "in use", code=2)
            assert not cluster.data(2).exists()
        cluster.start(2)
        cluster.ready(2)
        cluster.kill(2)
        with socket.create_server(("127.0.0.1", port)):
            refuses(cluster, 2, "cannot start", f"127.0.0.1:{port}", "in use")
    finally:
        cluster.stop()


def test_an_address_of_another_machine_is_refused_before_anything_is_written(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 2, security={"insecure": True})
    change_node(cluster.config, 2, host="192.0.2.1")
    refuses(cluster, 2, "config.yaml: cluster.nodes[1].host", "192.0.2.1", code=2)
    assert not (tmp_path / "data").exists()


def test_a_wrong_address_at_the_first_start_can_be_corrected(tmp_path: Path) -> None:
    """Each node looks for the other one where nobody is: there can be no leader."""
    cluster = Cluster(tmp_path, 2)
    right = cluster.config.read_text()
    try:
        for node, other in ((1, 2), (2, 1)):
            cluster.configs[node] = tmp_path / f"config-{node}.yaml"
            cluster.configs[node].write_text(right)
            change_node(cluster.configs[node], other, raft_port=free_ports(1)[0])
        cluster.start()
        cluster.ready()
        for node in cluster.ids:
            eventually(lambda node=node: "no connection" in cluster.log_of(node), "a wrong address", 10)  # type: ignore[misc]
        cluster.kill(*cluster.ids)
        cluster.configs.clear()
        cluster.start()
        cluster.ready()
        cluster.leader()
        assert cluster.execute(1, "SET", "k", "v")
        # What is written down is corrected as well: it counts until the log has a configuration.
        founders = json.loads((cluster.data(1) / "identity.json").read_text())["founding"]
        assert [each["raft_port"] for each in founders] == [cluster.addresses[n]["raft_port"] for n in (1, 2)]
    finally:
        cluster.stop()


def change_node(config: Path, node: int, **changes: Any) -> None:
    """Edit a node's entry in a config.yaml."""
    settings = yaml.safe_load(config.read_text())
    next(each for each in settings["cluster"]["nodes"] if each["id"] == node).update(changes)
    config.write_text(yaml.safe_dump(settings))
