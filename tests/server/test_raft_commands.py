"""The RAFT commands: their arguments reach the Raft, on the leader and from a Raft follower."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from super_node.raft.core.configuration import Configuration, Server
from super_node.raft.core.messages import RequestVote, TimeoutNow
from super_node.raft.peers.messages import Forward, ForwardReply
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.snapshot_support import take, write
from tests.raft.worker.test_membership import OK, acknowledge, ask
from tests.server.product_bench import ProductBench, following, leading_alone

SNAPSHOT = [b"RAFT", b"SNAPSHOT"]
Answer = Callable[[], bytes | None]


def leader(learners: tuple[int, ...] = ()) -> ProductBench:
    """Return a leader whose members have recorded identities and have caught up."""
    ids = (1, 2, 3, *learners)
    servers = tuple(Server(n, "127.0.0.1", 7100 + n, 7200 + n, 7300 + n, f"disk-{n}") for n in ids)
    bench = ProductBench(founding=Configuration((1, 2, 3), learners, servers, "c"), identity="disk-1")
    bench.win()
    for _ in range(4):
        acknowledge(bench, *ids[1:])
    return bench


def send(bench: ProductBench, command: str, forwarded: bool) -> Answer:
    """Send a command to the leader or to a Raft follower. Return a function that gets the client's reply."""
    if not forwarded:
        asked = ask(bench, command)
        return lambda: asked.answer

    follower = following(2)
    asked = ask(follower, command)
    (forward,) = follower.network.take(Forward, 2)
    bench.turn((2, forward))

    def answer() -> bytes | None:
        follower.turn(*((2, reply) for reply in bench.network.take(ForwardReply, 2)))
        return asked.answer

    return answer


@pytest.mark.parametrize("forwarded", [False, True])
@pytest.mark.parametrize(("option", "promote"), [("", ()), ("AUTO", (4,)), ("auto", (4,))])
def test_raft_add_adds_a_learner(option: str, promote: tuple[int, ...], forwarded: bool) -> None:
    bench = leader()
    answer = send(bench, f"RAFT ADD 4 db4.example 7104 7204 7304 {option}", forwarded)
    configuration = bench.state.configuration
    assert (configuration.learners, configuration.promote) == ((4,), promote)
    assert configuration.server(4) == Server(4, "db4.example", 7104, 7204, 7304)
    assert answer() is None
    acknowledge(bench, 2)
    assert answer() == OK


@pytest.mark.parametrize("forwarded", [False, True])
@pytest.mark.parametrize(("command", "voters"), [("RAFT PROMOTE 4", (1, 2, 3, 4)), ("RAFT REMOVE 3", (1, 2))])
def test_raft_promote_and_remove_change_the_voters(
    command: str, voters: tuple[int, ...], forwarded: bool
) -> None:
    bench = leader(learners=(4,))
    answer = send(bench, command, forwarded)
    assert bench.state.configuration.voters == voters
    assert answer() is None
    acknowledge(bench, 2, 4)
    assert answer() == OK


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("RAFT ADD x 127.0.0.1 1 2 3", b"-ERR id is not a number\r\n"),
        ("RAFT ADD 4 127.0.0.1 0 2 3", b"-ERR Expected `int` >= 1 - at `$.raft_port`\r\n"),
        ("RAFT ADD 4 bad/host 1 2 3", b"-ERR Expected `str` matching regex"),
        ("RAFT ADD 4 127.0.0.1 7104 7204 7304 NOW", b"-ERR use RAFT ADD id host"),
        ("RAFT ADD 2 127.0.0.1 9 9 9", b"-ERR node 2 is a member already, at 127.0.0.1:7102\r\n"),
        ("RAFT ADD 4 127.0.0.1 7102 8 9", b"-ERR 127.0.0.1:7102 is the address of node 2\r\n"),
        ("RAFT PROMOTE 9", b"-ERR node 9 is not a member: see RAFT MEMBERS\r\n"),
        ("RAFT REMOVE 9", b"-ERR node 9 is not a member: see RAFT MEMBERS\r\n"),
    ],
)
@pytest.mark.parametrize("forwarded", [False, True])
def test_what_makes_no_sense_is_refused_and_changes_nothing(
    command: str, error: bytes, forwarded: bool
) -> None:
    bench = leader()
    before = bench.state.configuration
    assert (send(bench, command, forwarded)() or b"").startswith(error)
    assert bench.state.configuration is before


@pytest.mark.parametrize("forwarded", [False, True])
@pytest.mark.parametrize(("command", "target"), [("RAFT TRANSFER", 2), ("RAFT TRANSFER 3", 3)])
def test_raft_transfer_is_answered_once_another_node_leads(
    command: str, target: int, forwarded: bool
) -> None:
    bench = leader()
    answer = send(bench, command, forwarded)
    term, log = bench.state.term, bench.state.log
    assert bench.network.take(TimeoutNow, target) == [TimeoutNow(term, manual=True)]
    bench.turn((target, RequestVote(term + 1, target, log.last_index, log.last_term, transfer=True)))
    assert answer() is None
    bench.follow(target)
    assert answer() == OK


def test_a_forwarded_raft_transfer_succeeds_without_a_reply_of_the_old_leader() -> None:
    bench = following(2)
    asked = ask(bench, "RAFT TRANSFER")
    bench.network.broken.append(2)
    bench.turn()
    assert asked.answer is None
    bench.follow(3)
    assert asked.answer == OK


def test_raft_snapshot_on_the_leader_is_no_log_entry(tmp_path: Path) -> None:
    bench = leading_alone(tmp_path)
    write(bench, 5)
    last = bench.state.log.last_index
    assert take(bench, SNAPSHOT) == last == bench.state.log.last_index


def test_raft_snapshot_on_a_raft_follower_is_not_forwarded(tmp_path: Path) -> None:
    bench = following(directory=tmp_path)
    bench.replicate([b"SET", b"a", b"1"])
    assert take(bench, SNAPSHOT) == 1
    assert bench.network.take(Forward) == []


def test_the_leader_refuses_a_forwarded_raft_snapshot() -> None:
    bench = leader()
    bench.turn((2, Forward(7, 2, [SNAPSHOT])))
    (reply,) = bench.network.take(ForwardReply, 2)
    assert "does not know a command" in (reply.error or "")
    assert not bench.snapshots.running and "SNAPSHOT" not in str(bench.logged())
