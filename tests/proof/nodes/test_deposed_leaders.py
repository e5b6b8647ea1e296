"""Nodes that are stopped, killed or cut off: nobody is told anything wrong by them or about them."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.asking import ask_all, connect, pack, read_replies, word
from tests.support.cluster import Cluster, running
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes. Each test leaves them running."""
    with running(tmp_path_factory.mktemp("crashes")) as started:
        started.leader()
        yield started
        started.agree()


@contextmanager
def deposed(cluster: Cluster) -> Iterator[tuple[int, int]]:
    """(stopped old leader, new leader)."""
    old = cluster.leader()
    cluster.pause(old)
    try:
        others = [n for n in cluster.ids if n != old]

        def new_leader() -> int | None:
            return next((n for n in others if cluster.info(n)["role"] == "leader"), None)

        yield old, eventually(new_leader, "a new leader", 20)  # type: ignore[misc]
    finally:
        cluster.resume(old)


@pytest.mark.parametrize("lease_reads", [False, True], ids=["read-index", "lease"])
def test_a_deposed_leader_never_serves_the_past(tmp_path: Path, lease_reads: bool) -> None:
    """Reads that wait in a stopped leader's sockets, and reads sent as it wakes up."""
    with running(tmp_path, raft={"lease_reads": lease_reads}) as cluster:
        for number in range(4):
            cluster.execute(cluster.leader(), "SET", "x", f"old {number}")
            leader = cluster.leader()
            port = cluster.client_ports[leader]
            early = [connect(port) for _ in range(8)]
            for sock in early:  # known to the handler threads before it stops
                sock.sendall(pack(("GET", "x")))
                assert read_replies(sock, 1) == [f"old {number}".encode()]
            with deposed(cluster) as (old, new):
                assert old == leader
                for sock in early:
                    sock.sendall(pack(("GET", "x"), ("STRLEN", "x"), ("GET", "x")))
                cluster.execute(new, "SET", "x", f"newer {number}")
            # The old leader runs again: all that it says about x must be the new value, or an error.
            late = ask_all([(port, ("GET", "x"))] * 20, timeout_s=10)
            replies = [reply for sock in early for reply in read_replies(sock, 3)]
            replies += [reply for reply, _ in late]
            for sock in early:
                sock.close()
            allowed = (f"newer {number}".encode(), len(f"newer {number}"))
            wrong = [r for r in replies if word(r) == "ok" and r not in allowed]
            assert not wrong, f"stale: {wrong[:3]}"
            assert {word(r) for r in replies} <= {"ok", "CLUSTERDOWN"}, replies


def test_a_deposed_leaders_writes_are_never_acknowledged_and_lost(cluster: Cluster) -> None:
    """Writes that reach a leader while it is stopped: acknowledged means that they are there."""
    for number in range(3):
        leader = cluster.leader()
        cluster.execute(leader, "SET", "warm", number)
        socks = [connect(cluster.client_ports[leader]) for _ in range(8)]
        for sock in socks:
            sock.sendall(pack(("PING",)))
            read_replies(sock, 1)
        with deposed(cluster):
            for place, sock in enumerate(socks):
                sock.sendall(pack(("SET", f"w:{number}:{place}", "mine")))
        answers = {f"w:{number}:{place}": read_replies(sock, 1)[0] for place, sock in enumerate(socks)}
        for sock in socks:
            sock.close()
        for node in cluster.ids:
            for key, reply in answers.items():
                found = cluster.execute(node, "GET", key)
                if word(reply) == "ok":
                    assert found == "mine", (node, key)
                elif word(reply) in ("CLUSTERDOWN", "BUSY"):
                    assert found is None, (node, key, reply)
                else:
                    assert word(reply) == "INDETERMINATE", reply


def test_a_slow_client_of_a_killed_follower_loses_only_its_own_requests(cluster: Cluster) -> None:
    """A follower dies with forwarded commands under way: each is done once or not at all."""
    follower = cluster.followers()[0]
    acked: list[int] = []
    done = threading.Event()

    def write() -> None:
        with connect(cluster.client_ports[follower]) as sock:
            while True:
                try:
                    sock.sendall(pack(("INCR", "c")))
                    (reply,) = read_replies(sock, 1)
                except OSError:
                    break
                if word(reply) == "ok":
                    acked.append(reply)
        done.set()

    thread = threading.Thread(target=write)
    thread.start()
    eventually(lambda: len(acked) > 50, "some increments", 20)
    cluster.kill(follower)
    assert done.wait(15)
    thread.join()
    assert acked == list(range(1, len(acked) + 1)), "an increment was done twice"
    for node in cluster.alive():
        assert int(cluster.execute(node, "GET", "c")) - len(acked) in (0, 1)
    cluster.start(follower)
    cluster.ready(follower)


def test_a_node_that_returns_under_a_stream_of_writes_is_found_by_its_leader(cluster: Cluster) -> None:
    """Writes so dense that no heartbeat is ever due on its own must not keep a returning node waiting."""
    cluster.leader()
    away = cluster.followers()[0]
    cluster.kill(away)
    leader = cluster.leader()
    before = int(cluster.info(leader)["commit_index"])
    stop = threading.Event()

    def stream() -> None:
        with connect(cluster.client_ports[leader]) as sock:
            while not stop.is_set():
                sock.sendall(pack(*(("SET", "s", "v") for _ in range(5))))
                read_replies(sock, 5)

    thread = threading.Thread(target=stream)
    thread.start()
    try:
        eventually(lambda: int(cluster.info(leader)["commit_index"]) > before + 100, "the stream running")
        cluster.start(away)
        cluster.ready(away)
        eventually(lambda: cluster.info(away)["leader_id"] == str(leader), "the leader being heard", 5)
        goal = int(cluster.info(leader)["commit_index"])
        eventually(lambda: int(cluster.info(away)["applied_index"]) >= goal, "catching up", 10)
    finally:
        stop.set()
        thread.join()
