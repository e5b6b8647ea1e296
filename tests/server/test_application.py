"""ServerApplication in the worker's loop: ~TERM, the cost of followers, events, and an idle node."""

from __future__ import annotations

import pytest

from super_node.ledger.measurement.intervals import PIECE
from super_node.machine.machine import Machine
from super_node.raft.application.batch import encode_batch
from super_node.raft.core.messages import (
    AppendEntriesResponse,
    Entry,
    EntryKind,
)
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import Forward, PeerMessage, Pong
from super_node.raft.version import OtherReleaseError
from super_node.raft.worker.applier import apply_stored
from super_node.raft.worker.forwarding import RETRY_MS
from super_node.raft.worker.housekeeping import HOUSEKEEPING_MS, MAX_WAIT_MS
from super_node.raft.worker.writes import GATHER_MS
from super_node.server.relay import Delivered, Published
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.runtime_support import TIMEOUT_MAX
from tests.raft.worker.test_loop import beat, check_odd_message, resting, wake_ups
from tests.server.product_bench import ProductBench, following
from tests.support.policy import members_json, policy_json

SET = [b"SET", b"a", b"1"]


# --- leadership -----------------------------------------------------------------------------------------


def test_leadership_lost_and_regained_within_one_turn() -> None:
    """A single voter receives a higher term, and is elected again at once. The requests of its old leadership
    are answered, ~TERM is logged again, and nothing is proposed twice."""
    bench = ProductBench(voters=1)
    bench.win()
    bench.turn()
    waiter = bench.submit(SET)
    old_term = bench.state.term
    bench.loop.post(lambda now: bench.core.receive(9, AppendEntriesResponse(old_term + 1, False, 0), now))
    bench.turn(after_ms=1)
    bench.turn(after_ms=TIMEOUT_MAX + 1)
    assert bench.state.role is Role.LEADER and bench.state.term > old_term
    bench.turn()
    assert waiter.answer == b"+OK\r\n"
    assert waiter.times == 1
    names = [command[0] for commands in bench.logged() for command in commands]
    assert names.count(b"SET") == 1 and names.count(b"~TERM") == 2
    assert names.index(b"SET") > len(names) - 1 - names[::-1].index(b"~TERM")


def test_lost_and_regained_before_the_worker_looks() -> None:
    bench = ProductBench(voters=1)
    bench.win()
    bench.turn()
    old_term = bench.state.term

    def lose_and_win(now: float) -> None:
        bench.core.receive(9, AppendEntriesResponse(old_term + 1, False, 0), now)
        bench.state.election_deadline_ms = now
        bench.core.tick(now)

    gathered = bench.client([b"SET", b"b", b"1"])
    assert bench.router.requests.accept(gathered.request)
    bench.loop.post(lambda now: bench.router.route(gathered.request))
    bench.loop.post(lose_and_win)
    waiter = bench.submit(SET)
    bench.turn()
    assert bench.state.role is Role.LEADER and bench.state.term == old_term + 2
    assert gathered.answer is None, "nothing of it is in the log: the new leadership takes it"
    assert [b"SET", b"b", b"1"] not in [c for commands in bench.logged() for c in commands]
    bench.turn(after_ms=RETRY_MS)
    bench.turn(after_ms=GATHER_MS)
    assert waiter.answer == gathered.answer == b"+OK\r\n"


def test_a_failed_command_of_the_leader_itself_is_loud(caplog: pytest.LogCaptureFixture) -> None:
    bench = ProductBench()
    bench.lead()
    bench.router.proposals.add_system([b"~PROJECTED", b"99999"])
    bench.turn()
    bench.settle()
    assert "a command of the leader itself failed" in caplog.text


# --- applying -------------------------------------------------------------------------------------------


def test_a_node_that_is_behind_alternates_between_one_piece_of_an_interval_and_housekeeping() -> None:
    bench = following()
    joins = [[b"FOLLOWER", b"JOIN", b"w%d" % n, b"1.0"] for n in range(3 * PIECE)]
    bench.replicate([b"~TERM", b"2", policy_json(), members_json()], [b"~RULES", b"5"], *joins)
    bench.turn()
    piece, first = [b"~PIECE", b"1"], bench.machine.applied_index + 1
    commands = [b"~OPEN", b"1", b"9", b"2", policy_json()], piece, piece, [b"~CLOSE", b"1", b"2", b"0"], piece
    entries = [bench.entry(index, each, term=bench.state.term) for index, each in enumerate(commands, first)]
    bench.turn((2, bench.heartbeat(2, None, *entries)))
    for index in range(first, first + len(commands)):
        assert (bench.machine.applied_index, bench.node.status().applied_index) == (index, index - 1)
        bench.turn()
        assert (bench.machine.applied_index, bench.node.status().applied_index) == (index, index)
        bench.turn()


def test_a_turn_applies_fewer_commands_of_followers_than_of_keys() -> None:
    bench = following()
    bench.replicate([b"~TERM", b"2", policy_json(), members_json()])
    joins, first = [[b"FOLLOWER", b"JOIN", b"w", b"1.0"]] * 100, bench.machine.applied_index + 1
    entries = [bench.entry(index, *joins, term=bench.state.term) for index in range(first, first + 10)]
    bench.turn((2, bench.heartbeat(2, None, *entries)))
    assert first <= bench.machine.applied_index < first + 5


def test_housekeeping_waits_for_one_iteration_after_much_work_on_followers() -> None:
    bench = ProductBench()
    bench.follow(2)
    is_current = []
    for _ in range(5):
        bench.replicate(*[[b"FOLLOWER", b"LEAVE", b"f"]] * 250)
        is_current.append(bench.node.status().applied_index == bench.machine.applied_index)
    assert is_current == [False, True, False, True, False]
    assert bench.loop.wait_s() == 0.0


def test_what_a_restart_applies_again_is_not_published_again() -> None:
    first = ProductBench()
    first.lead()
    first.turn()
    first.settle()
    old = [news for news in first.published if news[0] == "turns"]
    again = ProductBench(log=first.storage.log.stored, term=first.state.term)
    again.follow(2, term=again.state.term)
    assert again.machine.applied_index == first.machine.applied_index
    assert old and again.published == [("cluster", "leader 2 term 1")]
    again.replicate([b"FOLLOWER", b"JOIN", b"f", b"1.0"])
    assert again.published[1:] == [("cluster", "joined f")]


def test_a_log_of_other_rules_stops_the_node_before_it_judges_anything() -> None:
    """A new node may be added to a cluster that still runs 74e8c6b."""
    machine = Machine("c")
    term = [b"~TERM", b"1", b'{"followers_per_interval":0}', b"[]"]
    with pytest.raises(OtherReleaseError):
        apply_stored(machine, Entry(1, 1, EntryKind.COMMANDS, encode_batch(1, [term])))
    assert machine.applied_index == 0


def test_entries_that_hold_nothing_for_the_machine_count() -> None:
    machine = Machine("c")
    apply_stored(machine, Entry(1, 1, EntryKind.NOOP, b""))
    apply_stored(machine, Entry(2, 4, EntryKind.CONFIGURATION, b"whatever"))
    assert (machine.applied_index, machine.applied_term, machine.at_ms) == (2, 4, 0)


# --- invalid messages -----------------------------------------------------------------------------------


ODD: list[PeerMessage] = [
    Forward(1, 2, [[b"RAFT", b"TRANSFER"]], b"~session", 1),
    Forward(1, 2, [[b"RAFT", b"DIGEST"]], b"~session", 1),
    Forward(2**63, 2, [[b""]]),
    Forward(1, 3, [[b"SET", b"k", b"v"], [b"~TERM", b"1"]]),
    Pong(-1, 2**63),
    Pong(10**15, 0),
    Published(-1, [(b"turns", b"", False)]),
    Delivered(2**63),
]


@pytest.mark.slow
@pytest.mark.parametrize("message", ODD, ids=lambda m: f"{type(m).__name__}{ODD.index(m)}")
@pytest.mark.parametrize("role", ["leader", "follower", "candidate"])
def test_no_odd_message_ends_the_worker(role: str, message: PeerMessage) -> None:
    check_odd_message(ProductBench(), role, message)


# --- an idle node ---------------------------------------------------------------------------------------


def test_a_turn_in_which_nothing_happens_is_followed_by_sleep() -> None:
    bench = ProductBench()
    bench.follow()
    bench.turn(after_ms=HOUSEKEEPING_MS)
    assert bench.loop.wait_s() * 1000 > 10 * HOUSEKEEPING_MS


@pytest.mark.parametrize("leads", [True, False])
def test_heartbeats_alone_need_little_housekeeping(leads: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    bench = resting(leads, ProductBench())
    kept, rounds = [], bench.state.round
    monkeypatch.setattr(bench.router, "expire", lambda: kept.append(bench.clock.now))
    for _ in range(20):
        beat(bench)
        assert bench.loop.wait_s() * 1000 <= MAX_WAIT_MS
    assert len(kept) == 2
    assert bench.state.round - rounds == (20 if leads else 0)


def lone_leader(interval_ms: int = 60_000) -> ProductBench:
    bench = ProductBench(voters=1, interval_ms=interval_ms)
    wake_ups(bench, 2000)
    assert bench.state.role is Role.LEADER
    return bench


def test_a_lone_leader_wakes_only_for_housekeeping() -> None:
    assert wake_ups(lone_leader(), 10_000) == 10_000 / MAX_WAIT_MS


@pytest.mark.parametrize(
    ("interval_ms", "pause_ms"), [(60_000, MAX_WAIT_MS + TIMEOUT_MAX), (1000, TIMEOUT_MAX)]
)
def test_a_lone_leader_tells_its_rest_from_a_stall(
    interval_ms: int, pause_ms: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench, stalls = lone_leader(interval_ms), []
    monkeypatch.setattr(bench.application, "stalled", lambda: stalls.append(bench.clock.now))
    wake_ups(bench, 2.5 * interval_ms)
    assert not stalls
    bench.turn(after_ms=pause_ms)
    assert stalls
