"""The names that the specification gives are real, working parts of RaftNode: three nodes in this process."""

from __future__ import annotations

import random
import socket
import threading
from collections.abc import Callable, Iterator
from functools import reduce
from pathlib import Path
from typing import Any

import pytest

from super_node import RaftNode, raft_node_worker
from super_node.node import assembly_of
from super_node.raft.core.messages import AppendEntries, Entry, EntryKind, RequestVote
from super_node.server.successor_watch import SuccessorWatch
from super_node.settings import load_settings
from tests.cluster import subclass_program
from tests.support.asking import connect, word
from tests.support.cluster import Cluster
from tests.support.loop import loop_of
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    made = Nodes(tmp_path_factory.mktemp("spec"))
    made.start()
    yield made
    made.stop()
    assert [node.exit_code for node in made.by_id.values()] == [0, 0, 0]


def works(nodes: Nodes) -> bool:
    """Whether a write on each node succeeds and is read on the next."""
    ids = list(nodes.by_id)
    for place, n in enumerate(ids):
        value = f"{n} {random.random()}"
        if word(through(nodes.by_id[n], ("SET", "works", value))[0]) != "ok":
            return False
        if through(nodes.by_id[ids[(place + 1) % len(ids)]], ("GET", "works")) != [value.encode()]:
            return False
    return True


def test_no_two_nodes_draw_the_same_timeouts(tmp_path: Path) -> None:
    """Equal seeds would mean split votes again and again (hashicorp/raft cda1ee8)."""
    settings = load_settings(Cluster(tmp_path).config, {})
    made = [RaftNode(n, settings=settings) for n in (1, 2, 3, 1)]  # and not the same ones at each start
    assert len({loop_of(node).rng.random() for node in made}) == 4


def test_no_thread_starts_an_election_during_the_look_for_a_successor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    has_looked = threading.Event()
    monkeypatch.setattr(SuccessorWatch, "wait_for_first_search", lambda _: has_looked.wait())
    alone = Nodes(tmp_path, 1)
    node = alone.by_id[1]
    alone.start()
    try:
        timeout_at = loop_of(node).core.state.election_deadline_ms
        eventually(lambda: loop_of(node).now > timeout_at + 200, "an iteration after the election timeout")
        assert loop_of(node).core.state.term == 0
        has_looked.set()
        assert alone.leader() is node
    finally:
        has_looked.set()
        alone.stop()


def test_no_garbage_is_collected_during_a_slow_request(nodes: Nodes) -> None:
    assembly = assembly_of(nodes.leader())
    with assembly.web.site.lanes.slow():
        assert not assembly.may_pause()
    assert assembly.may_pause()


def test_the_names_exist(nodes: Nodes) -> None:
    names = (
        "start_election send_request_vote_request reset_election_timeout become_leader reset_election "
        "send_heartbeat handle_append_entries handle_request_vote handle_client ping_nodes has_responded "
        "is_raft_leader send_ping_request start"
    )
    for name in names.split():
        assert callable(getattr(RaftNode, name)), name
    assert callable(raft_node_worker)


def test_the_node_calls_the_methods_that_a_subclass_overrides(tmp_path: Path) -> None:
    subclass_program.main(str(Cluster(tmp_path, 1).config))


def test_nothing_is_opened_before_start(tmp_path: Path) -> None:
    made = Nodes(tmp_path)
    assert not (tmp_path / "data").exists()
    with pytest.raises(OSError):
        connect(made.cluster.client_ports[1], 1)


def test_one_becomes_leader_and_handle_client_serves_resp(nodes: Nodes) -> None:
    leader = nodes.leader()
    assert [n.is_raft_leader(leader.node_id) for n in nodes.by_id.values()] == [True] * 3
    other = nodes.others()[0].node_id
    assert [n.is_raft_leader(other) for n in nodes.by_id.values()] == [False] * 3
    for node in nodes.by_id.values():
        pairs = through(
            node, ("SET", "a", str(node.node_id)), ("GET", "a"), ("INCR", "a"), ("PING",), ("NO",)
        )
        assert pairs[:4] == [b"OK", str(node.node_id).encode(), node.node_id + 1, b"PONG"]
        assert word(pairs[4]) == "ERR"
    assert works(nodes)


def test_has_responded_follows_the_pings(nodes: Nodes) -> None:
    for node in nodes.by_id.values():
        for member in nodes.by_id:
            eventually(lambda node=node, member=member: node.has_responded(member), "an answered ping", 10)  # type: ignore[misc]
        assert not node.has_responded(99)


def test_send_ping_request_sends_a_ping(nodes: Nodes) -> None:
    one, two = nodes.by_id[1], nodes.by_id[2]
    before = loop_of(one).parts.pings._peers[2].nonce
    one.send_ping_request(2)
    eventually(lambda: loop_of(one).parts.pings._peers[2].nonce > before, "the ping leaving", 5)
    eventually(lambda: loop_of(one).parts.pings._peers[2].missed == 0, "its answer", 5)
    assert two.has_responded(1)


def test_start_election_before_its_time_disturbs_nobody(nodes: Nodes) -> None:
    leader, term = nodes.leader(), nodes.leader().status().term
    for _ in range(50):
        for node in nodes.by_id.values():
            node.start_election()
    assert works(nodes)
    assert nodes.leader() is leader and leader.status().term == term


def test_send_heartbeat_from_any_thread_is_harmless(nodes: Nodes) -> None:
    def beat() -> None:
        for _ in range(50):
            for node in nodes.by_id.values():
                node.send_heartbeat()

    threads = [threading.Thread(target=beat) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(10)
    assert works(nodes)


def test_a_higher_term_makes_a_leader_step_down(nodes: Nodes) -> None:
    """Paper 5.1, through handle_append_entries as a newer leader would send it; then the cluster recovers."""
    leader = nodes.leader()
    status = leader.status()
    newer = status.term + 5
    other = nodes.others()[0].node_id
    leader.handle_append_entries(other, (), 0, AppendEntries(newer, other, 0, 0, (), 0))
    eventually(lambda: leader.status().term >= newer, "the newer term", 5)
    eventually(lambda: nodes.leader().status().term >= newer, "a leader of a newer term still", 20)
    eventually(lambda: works(nodes), "service", 20)


def test_an_old_term_is_refused(nodes: Nodes) -> None:
    """Paper figure 2, AppendEntries step 1: nothing changes."""
    leader = nodes.leader()
    term = leader.status().term
    other = nodes.others()[0].node_id
    for node in nodes.by_id.values():
        sender = other if node.node_id != other else leader.node_id
        node.handle_append_entries(sender, (), 10**9, AppendEntries(term - 1, sender, 0, 0, (), 10**9))
        node.handle_request_vote(term - 1, sender, RequestVote(term - 1, sender, 10**9, term - 1))
    assert works(nodes)
    assert nodes.leader() is leader and leader.status().term == term


def test_a_candidate_cannot_disturb_a_living_leader(nodes: Nodes) -> None:
    """Thesis 4.2.3: who hears its leader gives no vote, whatever the term; no term moves."""
    leader = nodes.leader()
    term = leader.status().term
    follower, third = nodes.others()
    assert works(nodes)
    for pre_vote in (True, False):
        request = RequestVote(term + 50, third.node_id, 10**9, term + 49, pre_vote)
        follower.handle_request_vote(term + 50, third.node_id, request)
    assert works(nodes)
    assert follower.status().term == term and nodes.leader() is leader


@pytest.mark.parametrize("stranger", [0, 4, 99])
def test_a_stranger_on_the_api_harms_nobody(nodes: Nodes, stranger: int) -> None:
    """A wrong id given by the caller must not end the node (nor move its term)."""
    node = nodes.others()[0]
    term = node.status().term
    node.send_ping_request(stranger)
    node.handle_request_vote(term + 9, stranger, RequestVote(term + 9, stranger, 10**9, term + 8, True))
    assert works(nodes)
    assert not node.wait(0) and node.exit_code == 0


def test_impossible_append_entries_on_the_api_do_not_end_the_node(nodes: Nodes) -> None:
    """Entries that do not follow each other: refused as from the network, the node lives on."""
    node, leader = nodes.others()[0], nodes.leader()
    term = leader.status().term
    gap = (Entry(10**6, term, EntryKind.NOOP, b""),)
    node.handle_append_entries(leader.node_id, gap, 0, AppendEntries(term, leader.node_id, 0, 0, gap, 0))
    assert works(nodes)
    assert not node.wait(0) and node.exit_code == 0


@pytest.mark.slow
def test_a_campaign_from_silence_to_leadership(tmp_path: Path) -> None:
    """The leader stops: reset_election, start_election, send_request_vote_request, become_leader all do their
    part in the node that wins; a vote that the loser gives is the winner's."""
    made = Nodes(tmp_path)
    called: dict[int, list[str]] = {n: [] for n in made.by_id}
    for n, node in made.by_id.items():
        for name in ("become_leader", "reset_election", "send_request_vote_request", "start_election"):
            watch(node, name, called[n])
    made.start()
    try:
        old = made.leader()
        assert "become_leader" in called[old.node_id]
        for seen in called.values():
            seen.clear()
        old.stop()
        rest = [n for n in made.by_id if n != old.node_id]

        def leading() -> list[int]:
            return [n for n in rest if made.by_id[n].status().role == "leader"]

        (winner,) = eventually(leading, "a new leader", 20)
        loser = next(n for n in rest if n != winner)
        eventually(lambda: made.by_id[loser].is_raft_leader(winner), "the loser following", 10)
        # The request goes out twice at least: for the pre-vote and for the vote.
        assert called[winner].count("send_request_vote_request") >= 2
        assert called[winner].count("become_leader") == 1 and "become_leader" not in called[loser]
        assert "reset_election" in called[loser]
        assert made.by_id[loser].status().voted_for == winner
        assert through(made.by_id[loser], ("SET", "k", "v"), ("GET", "k")) == [b"OK", b"v"]
        eventually(lambda: not made.by_id[winner].has_responded(old.node_id), "the dead not responding", 10)
    finally:
        made.stop()


def watch(node: RaftNode, name: str, calls: list[str]) -> None:
    """Note each call of a method, and let it do its work."""
    method = getattr(node, name)

    def noted(*args: Any, **kwargs: Any) -> Any:
        calls.append(name)
        return method(*args, **kwargs)

    setattr(node, name, noted)


def broken_worker(node: RaftNode) -> None:
    def fail(_now: float) -> None:
        raise RuntimeError("injected")

    loop_of(node).post(fail)


def broken_method(path: str) -> Callable[[RaftNode], None]:
    def spoil(node: RaftNode) -> None:
        def fail(*_: object) -> None:
            raise RuntimeError("injected")

        *owners, name = path.split(".")
        setattr(reduce(getattr, owners, node), name, fail)

    return spoil


BROKEN = {
    "raft-worker": broken_worker,
    "heartbeat": broken_method("send_heartbeat"),
    "ping": broken_method("is_raft_leader"),
    "status": broken_method("_raft_loop.parts.board.publish"),
}


@pytest.mark.slow
@pytest.mark.parametrize("thread", BROKEN)
def test_an_exception_in_any_thread_ends_the_node(
    tmp_path: Path, thread: str, caplog: pytest.LogCaptureFixture
) -> None:
    """wait() returns, the exit code is 1, the log names the thread; the port is free after."""
    made = Nodes(tmp_path, count=3 if thread == "ping" else 1)
    node = made.by_id[1]
    made.start()
    try:
        made.leader()
        BROKEN[thread](node)
        assert node.wait(10), "the node lives on without a thread"
        assert node.exit_code == 1
        fatal = [record.args for record in caplog.records if "fatal in thread" in record.getMessage()]
        # The worker sends heartbeats, too, when it is awake for something else.
        assert fatal and fatal[0][0] in ({thread} if thread == "ping" else {thread, "raft-worker"})
    finally:
        made.stop()
    with socket.socket() as again:
        again.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        again.bind(("127.0.0.1", made.cluster.client_ports[1]))
    again_node = RaftNode(1, settings=node.settings)
    again_node.start()  # nothing is left of the dead one: no lock, no port
    again_node.stop()
    assert again_node.exit_code == 0


@pytest.mark.slow
def test_stop_ends_every_thread_and_twice_is_harmless(tmp_path: Path) -> None:
    before = set(threading.enumerate())
    made = Nodes(tmp_path)
    made.start()
    made.leader()
    made.stop()
    made.stop()
    eventually(
        lambda: not {t for t in threading.enumerate() if t.is_alive()} - before, "all threads ending", 10
    )


def test_rules_that_the_release_does_not_know_end_the_node_for_good(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The message names the fix, and exit code 2 tells a service manager not to restart the node."""
    made = Nodes(tmp_path, count=1)
    node = made.by_id[1]
    made.start()
    try:
        made.leader()
        loop_of(node).post(lambda _now: loop_of(node).router.proposals.add_system([b"~RULES", b"99"]))
        assert node.wait(10)
        assert node.exit_code == 2
        (fatal,) = [record for record in caplog.records if "fatal in thread" in record.getMessage()]
        assert "version 99" in fatal.getMessage() and "install" in fatal.getMessage()
        assert not fatal.exc_info
    finally:
        made.stop()
