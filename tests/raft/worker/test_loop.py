"""The worker's loop: the order of effects, roles, a full disk, invalid messages, the application's hooks."""

from __future__ import annotations

import threading
from types import SimpleNamespace
from typing import Any, cast

import pytest

from super_node.raft.application.request import NEVER
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    EntryKind,
    ReadIndexRequest,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
)
from super_node.raft.core.state import Role
from super_node.raft.node import RaftNode, raft_node_worker
from super_node.raft.peers.messages import (
    ApplicationMessage,
    DigestReport,
    Forward,
    ForwardReply,
    PeerMessage,
    Ping,
    Pong,
)
from super_node.raft.storage.errors import DiskFullError, StorageError
from super_node.raft.worker.applier import COMMANDS_PER_ITERATION
from super_node.raft.worker.clock_check import CONFIRM_MS
from super_node.raft.worker.disk_writer import RETRY_S as DISK_FULL_RETRY_S
from super_node.raft.worker.forwarding import RETRY_MS
from super_node.raft.worker.housekeeping import HOUSEKEEPING_MS, MAX_WAIT_MS
from super_node.raft.worker.loop import MAX_POSTED
from super_node.raft.worker.writes import GATHER_MS
from tests.raft.tiny import TinyApplication
from tests.raft.worker.runtime_support import (
    TIMEOUT_MAX,
    TIMEOUT_MIN,
    Bench,
    following,
    is_error,
    leading,
    passed_on,
)

SET = [b"SET", b"a", b"1"]


def record(bench: Bench, hook: str) -> list[tuple[Any, ...]]:
    """Replace a hook of the application that returns nothing. Return the arguments of its calls."""
    calls: list[tuple[Any, ...]] = []
    setattr(bench.application, hook, lambda *arguments: calls.append(arguments))
    return calls


def propose_when_elected(bench: Bench) -> None:
    """Let the application begin each leadership with an INCR."""
    bench.application.leader_elected = lambda *_: bench.router.proposals.add_system([b"INCR", b"terms"])


# --- the order of effects (raft/core/effects.py) ------------------------------------------------------


def test_a_vote_leaves_after_it_is_on_disk() -> None:
    bench = Bench()
    bench.turn((2, RequestVote(1, 2, 0, 0)))
    assert bench.events == ["hard state 1 2", "RequestVoteResponse to 2"]


def test_a_candidate_votes_for_itself_on_disk_first() -> None:
    bench = Bench()
    bench.turn(after_ms=TIMEOUT_MAX + 1)
    bench.events.clear()
    bench.turn((2, RequestVoteResponse(1, True, True)))
    assert bench.events == [
        "hard state 1 1",
        "Ping to 2",
        "RequestVote to 2",
        "Ping to 3",
        "RequestVote to 3",
    ]


def test_a_follower_acknowledges_after_its_fsync() -> None:
    bench = Bench()
    entry = bench.entry(1, SET)
    bench.turn((2, AppendEntries(1, 2, 0, 0, (entry,), 0)))
    assert bench.events == ["hard state 1 None", "append 1-1", "sync", "AppendEntriesResponse to 2"]
    assert bench.machine.applied_index == 0


def test_a_follower_truncates_before_it_appends() -> None:
    bench = Bench(log=[Entry(1, 1, EntryKind.NOOP, b""), Entry(2, 1, EntryKind.NOOP, b"")], term=1)
    entry = Entry(2, 2, EntryKind.NOOP, b"")
    bench.turn((2, AppendEntries(2, 2, 1, 1, (entry,), 0)))
    assert bench.events[1:] == ["truncate 2", "append 2-2", "sync", "AppendEntriesResponse to 2"]


def test_a_leader_sends_while_it_writes_and_counts_itself_after_its_fsync() -> None:
    bench = leading()
    bench.ack(3)
    bench.events.clear()
    waiter = bench.ask(SET)
    index = bench.state.log.last_index
    assert bench.events == ["AppendEntries to 2", "AppendEntries to 3", f"append {index}-{index}", "sync"]
    assert waiter.answer is None


def test_a_leader_answers_what_is_committed_before_it_waits_for_the_next_entrys_fsync() -> None:
    """And a follower writes and acknowledges first: its leader waits for that."""
    bench = Bench()
    bench.lead()
    first, second = bench.ask(SET), bench.submit(SET)
    heard: list[bytes | None] = []
    bench.storage.log.on_append = lambda: heard.append(first.answer)
    bench.turn()
    bench.clock.now += GATHER_MS  # the second has waited long enough for others to join it
    bench.ack()
    assert heard == [b"+OK\r\n"]
    assert second.answer is None

    follower = Bench()
    follower.follow()
    applied: list[int] = []
    follower.storage.log.on_sync = lambda: applied.append(follower.machine.applied_index)
    follower.replicate(SET)
    follower.replicate(SET)
    assert applied == [0, 1]
    assert follower.machine.applied_index == 2


def test_a_single_node_answers_after_its_fsync() -> None:
    bench = Bench(voters=1)
    bench.win()
    bench.turn()
    seen: list[bytes | None] = []
    waiter = bench.submit(SET)
    bench.storage.log.on_append = lambda: seen.append(waiter.answer)
    committed: list[int] = []
    bench.storage.log.on_sync = lambda: committed.append(bench.state.commit_index)
    bench.turn()
    assert seen == [None]
    assert committed == [bench.state.log.last_index - 1]
    assert waiter.answer == b"+OK\r\n"


# --- roles --------------------------------------------------------------------------------------------


def test_leadership_lost_and_regained_within_one_turn() -> None:
    """A single voter hears of a higher term and is elected again at once: what the old leadership took is
    answered, the application's first command comes again, nothing is proposed twice."""
    bench = Bench(voters=1)
    propose_when_elected(bench)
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
    assert names.count(b"SET") == 1 and names.count(b"INCR") == 2
    assert names.index(b"SET") > len(names) - 1 - names[::-1].index(b"INCR")


def test_lost_and_regained_before_the_worker_looks() -> None:
    bench = Bench(voters=1)
    bench.win()
    bench.turn()
    old_term = bench.state.term
    stepped_down, elected = record(bench, "stepped_down"), record(bench, "leader_elected")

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
    bench.turn(after_ms=RETRY_MS)
    bench.turn(after_ms=GATHER_MS)
    assert waiter.answer == gathered.answer == b"+OK\r\n"
    assert len(stepped_down) == len(elected) == 1
    terms = [entry.term for entry in bench.storage.log.stored if entry.kind == EntryKind.COMMANDS]
    assert set(terms) == {old_term + 2}, "the new leadership takes what the old one has gathered"
    assert sorted(command[1] for commands in bench.logged() for command in commands) == [b"a", b"b"]


def test_a_leader_without_a_quorum_steps_down_and_says_what_is_unknown() -> None:
    bench = Bench()
    bench.lead()
    waiter = bench.ask(SET)
    asked_at = bench.clock.now
    while waiter.answer is None:
        bench.turn(after_ms=10)
        assert bench.clock.now <= asked_at + 2 * TIMEOUT_MAX
    assert is_error(waiter.answer, "INDETERMINATE")
    assert bench.state.role is not Role.LEADER


def test_a_first_turn_long_after_the_start() -> None:
    bench = Bench()
    bench.turn((2, passed_on(1, SET)), after_ms=10**7)
    assert bench.network.take(ForwardReply, 2)


def test_a_fault_in_another_thread_of_the_log_ends_a_worker_that_writes_nothing() -> None:
    """Found by chaos: a node without a leader went on for 5 s after its disk had failed a sync."""
    bench = Bench()
    bench.turn()

    def fail() -> None:
        raise StorageError("the segment preparer failed")

    bench.storage.log.check_alive = fail
    with pytest.raises(StorageError):
        bench.turn()


# --- a full disk --------------------------------------------------------------------------------------


class FullDisk:
    """Time runs while the worker sleeps; there is space again after so many tries."""

    def __init__(self, bench: Bench, tries: int) -> None:
        self.bench, self.tries, self.slept = bench, tries, 0
        bench.storage.log.on_append = self.fail
        bench.clock.on_sleep = self.slept_a_while
        self.while_waiting = lambda: None

    def fail(self) -> None:
        self.tries -= 1
        if self.tries >= 0:
            raise DiskFullError("log: no space left")

    def slept_a_while(self) -> None:
        self.slept += 1
        self.while_waiting()


def test_a_full_disk_is_waited_out_and_nothing_is_lost() -> None:
    bench = Bench(voters=1)
    bench.win()
    bench.turn()
    FullDisk(bench, tries=2)
    waiter = bench.ask(SET)
    assert waiter.answer == b"+OK\r\n"
    assert bench.machine.values == {b"a": b"1"}


def test_who_gathers_does_not_hang_while_the_disk_is_full() -> None:
    """Another entry is written meanwhile, such as a change of the members."""
    bench = leading()
    bench.ask(SET)
    gathering = bench.submit([b"SET", b"b", b"1"])
    disk = FullDisk(bench, tries=20)
    assert bench.core.propose([bench.entry(0, SET).data], bench.clock.now) is not None
    told_at: list[float] = []

    def look() -> None:
        if gathering.answer is not None:
            told_at.append(bench.clock.now)

    disk.while_waiting = look
    started_at = bench.clock.now
    bench.turn()
    assert is_error(gathering.answer, "CLUSTERDOWN")
    assert told_at[0] <= started_at + TIMEOUT_MAX + 3 * DISK_FULL_RETRY_S * 1000


def test_clients_do_not_hang_while_the_disk_is_full() -> None:
    bench = Bench()
    bench.lead()
    reading = bench.submit([b"GET", b"a"])
    bench.turn()
    writing = bench.submit(SET)
    disk = FullDisk(bench, tries=20)
    arrived = bench.client([b"SET", b"b", b"1"])
    told_at: list[float] = []

    def look() -> None:
        if disk.slept == 1:
            assert bench.router.requests.submit(arrived.request)
        if arrived.answer is not None and writing.answer is not None:
            told_at.append(bench.clock.now)

    disk.while_waiting = look
    started_at = bench.clock.now
    bench.turn()
    bench.turn(after_ms=GATHER_MS)
    assert is_error(reading.answer, "CLUSTERDOWN")
    assert is_error(arrived.answer, "CLUSTERDOWN")
    assert is_error(writing.answer, "INDETERMINATE")
    assert told_at[0] <= started_at + 2 * TIMEOUT_MAX + 3 * DISK_FULL_RETRY_S * 1000
    bench.turn()
    assert bench.logged()[-1][-1] == SET
    assert [b"SET", b"b", b"1"] not in bench.logged()[-1]
    assert writing.times == arrived.times == reading.times == 1


def test_a_leader_that_waits_for_space_steps_down() -> None:
    bench = Bench()
    bench.lead()
    disk = FullDisk(bench, tries=20)
    roles: list[str] = []
    disk.while_waiting = lambda: roles.append(bench.node.status().role)
    bench.submit(SET)
    bench.turn()
    bench.turn(after_ms=GATHER_MS)
    assert (roles[0], roles[-1]) == ("leader", "follower")

    bench.turn()
    assert bench.state.leader_id is None


def test_an_entry_whose_clients_were_told_still_applies() -> None:
    bench = Bench(voters=1)
    bench.win()
    bench.turn()
    FullDisk(bench, tries=20)
    waiter = bench.ask(SET)
    assert is_error(waiter.answer, "INDETERMINATE")
    assert bench.machine.values == {b"a": b"1"}
    assert bench.ask([b"GET", b"a"]).answer == b"$1\r\n1\r\n"


def test_what_the_timers_post_meanwhile_is_bounded() -> None:
    bench = Bench(voters=1)
    bench.win()
    disk = FullDisk(bench, tries=3)
    ran: list[float] = []

    def timers() -> None:
        for _ in range(MAX_POSTED):
            bench.loop.post(ran.append)

    disk.while_waiting = timers
    bench.ask(SET)
    bench.turn()
    assert len(ran) == MAX_POSTED


def test_a_node_that_stops_does_not_wait_for_space() -> None:
    bench = Bench(voters=1)
    bench.win()
    disk = FullDisk(bench, tries=10**9)
    disk.while_waiting = bench.loop.end
    bench.submit(SET)
    with pytest.raises(DiskFullError):
        bench.turn()


def test_other_disk_errors_end_the_worker_at_once() -> None:
    bench = Bench(voters=1)
    bench.win()

    def fail() -> None:
        raise StorageError("log: input/output error")

    bench.storage.log.on_append = fail
    waiter = bench.submit(SET)
    with pytest.raises(StorageError):
        bench.turn()
    assert waiter.answer is None


# --- odd messages -------------------------------------------------------------------------------------


class Note(ApplicationMessage, frozen=True, tag="note"):
    number: int


ODD: list[PeerMessage] = [
    AppendEntries(9, 3, 0, 0, (), 0),  # in the name of another
    AppendEntries(9, 2, 5, 1, (), 99),
    AppendEntries(9, 2, 0, 0, (Entry(2, 1, 0, b""),), 0),
    AppendEntries(9, 2, 0, 0, (Entry(1, 99, 0, b""),), 0),
    AppendEntries(9, 2, -3, 0, (), 0),
    AppendEntriesResponse(1, True, 10**9, 0),
    AppendEntriesResponse(1, True, 0, 10**9),
    AppendEntriesResponse(1, False, 0, 0, 10**9, -5, 10**9),
    AppendEntriesResponse(1, True, -1, -1),
    RequestVote(0, 3, 0, 0),
    RequestVote(99, 2, 10**12, 98, True),
    RequestVoteResponse(1, True),
    RequestVoteResponse(2, True, True),
    ReadIndexRequest(0, -1),
    ReadIndexResponse(1, 10**15, 10**15, True),
    Forward(-1, 0, []),
    Forward(1, 2, [[b"SET", b"k", b"v"]]),
    Forward(1, 2, [[b"SET", b"k", b"v"]], b"session", 1),
    Forward(1, 2, [[b"SET", b"k", b"v"]], b"~session", 0),
    Forward(1, 2, [[b"SET", b"k", b"v"]], b"~session" * 100, 1),
    Forward(1, 2, [[b"SET", b"k", b"v"]], b"~session", 2**63),
    Forward(1, 2, [[b"TRANSFER"]], b"~session", 1),
    Forward(1, 2, [[b"SNAPSHOT"]], b"~session", 1),
    Forward(2**63, 2, [[b""]]),
    Forward(1, 3, [[b"SET", b"k", b"v"], [b"~DIGEST"]]),
    ForwardReply(0, [b"+OK\r\n"] * 5),
    ForwardReply(0, [], ""),
    Ping(2**63, -1),
    Pong(-1, 2**63),
    Pong(10**15, 0),
    DigestReport(-1, "a" * 64),
    Note(-1),
]


@pytest.mark.slow
@pytest.mark.parametrize("message", ODD, ids=lambda m: f"{type(m).__name__}{ODD.index(m)}")
@pytest.mark.parametrize("role", ["leader", "follower", "candidate"])
def test_no_odd_message_ends_the_worker(role: str, message: PeerMessage) -> None:
    check_odd_message(Bench(), role, message)


def check_odd_message(bench: Bench, role: str, message: PeerMessage) -> None:
    """Check that a node in this role survives the message, and answers each request once."""
    if role == "leader":
        bench.lead()
    elif role == "follower":
        bench.follow(2, term=1)
    else:
        bench.turn(after_ms=TIMEOUT_MAX + 1)
    waiters = [bench.submit(SET), bench.submit([b"GET", b"a"])]
    bench.turn((2, message), (3, message), (77, message))
    for _ in range(60):
        bench.turn(after_ms=50)
    bench.router.requests.close()
    assert all(waiter.times == 1 for waiter in waiters)


def test_an_elected_leader_outlives_the_word_of_a_second_one(caplog: pytest.LogCaptureFixture) -> None:
    """A quorum has voted for this node: the other is wrong, and must not end it."""
    bench = Bench()
    bench.lead()
    for _ in range(5):
        bench.turn((2, AppendEntries(bench.state.term, 2, 0, 0, (), 0)))
    assert bench.state.role is Role.LEADER
    assert caplog.text.count("two leaders in term") == 1, "a peer that goes on must not fill the log"


def test_pings_are_answered_by_the_worker() -> None:
    bench = Bench()
    bench.turn((2, Ping(7, 123)))
    (pong,) = bench.network.take(Pong, 2)
    assert (pong.nonce, pong.sent_ms, pong.wall_ms) == (7, 123, bench.clock.wall_ms())


def hear_clocks(bench: Bench, *ahead_ms: int, rounds: int = 2) -> None:
    """All peers are pinged; the answers of the first ones tell that their clocks are so much ahead."""
    for number in range(rounds):
        for _ in range(10 * bool(number)):
            bench.clock.now += CONFIRM_MS / 10
            bench.ack(pongs=False)
        peers = bench.state.configuration.peers(1)
        nonces = {peer: bench.pings.record_ping(peer, bench.clock.now) for peer in peers}
        for peer, ahead in zip(peers, ahead_ms, strict=False):
            bench.turn((peer, Pong(nonces[peer], 0, wall_ms=bench.clock.wall_ms() + ahead)))


def test_a_clock_is_not_called_wrong_when_all_are_set_at_the_same_time(
    caplog: pytest.LogCaptureFixture,
) -> None:
    bench = Bench(voters=5)
    hear_clocks(bench, 0, 0, 0, 0, rounds=1)
    bench.clock.wall_offset_ms += 5000
    hear_clocks(bench, 0, rounds=1)  # the other three still seem to be behind
    assert "does not lead" not in caplog.text


def test_a_clock_that_was_wrong_is_not_called_so_once_all_are_set_right(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """What most peers have told is from before that."""
    bench = Bench(voters=5)
    hear_clocks(bench, 3000, 3000, 3000, 3000, rounds=1)
    bench.clock.now += CONFIRM_MS
    bench.clock.wall_offset_ms += 8000
    hear_clocks(bench, 0, rounds=1)
    hear_clocks(bench, 0, 0, 0, 0, rounds=1)
    assert "does not lead" not in caplog.text


def test_a_leader_whose_clock_is_wrong_says_so_and_hands_over(caplog: pytest.LogCaptureFixture) -> None:
    bench = Bench()
    bench.lead()
    hear_clocks(bench, 5000, 100)
    assert "clock" not in caplog.text, "it is the other one's that is wrong"
    hear_clocks(bench, 9000, 5000)
    assert "this node's clock is 5.0 s behind the others': it does not lead" in caplog.text
    assert bench.state.transfer_target == 3, "whose clock is the middle one"


def test_a_leader_whose_clock_is_wrong_leads_on_where_nobody_takes_over() -> None:
    """Its entries are stamped right all the same."""
    bench = Bench()
    bench.lead()
    hear_clocks(bench, 3_600_000, 3_600_000)
    for _ in range(12):
        bench.clock.now += TIMEOUT_MAX / 10
        bench.ack(pongs=False)
    hear_clocks(bench, 3_600_000, 3_600_000)
    assert bench.state.role is Role.LEADER
    assert bench.state.transfer_target is None, "it does not try again at once"
    bench.submit(SET)
    bench.settle()
    assert abs(bench.machine.at_ms - (bench.clock.wall_ms() + 3_600_000)) <= 2000


def test_a_refused_connection_brings_the_election_forward() -> None:
    bench = following()
    bench.network.refused = [2]
    bench.turn()
    assert bench.state.election_deadline_ms - bench.clock.now <= 60


# --- the end ------------------------------------------------------------------------------------------


def test_a_request_of_a_turn_that_fails_hears_that_it_was_not_executed() -> None:
    bench = following()
    waiter = bench.client(SET)
    bench.loop.post(lambda _now: print(1 / 0))
    with pytest.raises(ZeroDivisionError):
        bench.node.iterate([], [waiter.request])
    bench.loop.fail_all_requests()
    assert is_error(waiter.answer, "CLUSTERDOWN")


def test_run_ends_with_an_answer_for_everybody() -> None:
    bench = Bench()
    waiters = [bench.submit(SET), bench.submit([b"GET", b"a"])]
    waits: list[float] = []

    def wait(timeout_s: float) -> list[tuple[int, int]]:
        waits.append(timeout_s)
        if len(waits) == 3:
            bench.loop.end()
        return []

    bench.network.wait = wait
    raft_node_worker(bench.node)
    assert [is_error(waiter.answer, "CLUSTERDOWN") for waiter in waiters] == [True, True]
    assert len(waits) == 4 and all(0 <= wait <= 0.5 for wait in waits)
    assert waits[-1] == 0  # a last look for requests that were sent meanwhile


# --- snapshots for peers ------------------------------------------------------------------------------


def test_the_worker_does_not_spin_while_a_received_snapshot_is_loaded() -> None:
    """Snapshots are left alone meanwhile, so that their deadline may long have passed."""
    bench = Bench()
    bench.turn()
    bench.snapshots._compact_to, bench.snapshots._compact_at = 1, bench.clock.now
    bench.loop.parts.snapshot_receiver = cast(Any, SimpleNamespace(loading=True))
    assert bench.loop.wait_s() * 1000 == HOUSEKEEPING_MS


# --- housekeeping -------------------------------------------------------------------------------------


def acknowledge(bench: Bench, peer: int) -> None:
    """A turn as the worker takes it: it keeps house only if that is due."""
    state = bench.state
    bench.clock.now += 0.5
    bench.node.iterate([(peer, AppendEntriesResponse(state.term, True, state.log.last_index, state.round))])


def test_what_can_wait_comes_every_few_milliseconds(monkeypatch: pytest.MonkeyPatch) -> None:
    bench = Bench()
    bench.lead()
    kept: list[float] = []
    monkeypatch.setattr(bench.router, "expire", lambda: kept.append(bench.clock.now))
    for _ in range(100):
        bench.submit([b"GET", b"k"])
        acknowledge(bench, 3)
        done = kept[-1:] == [bench.clock.now]
        assert done or bench.loop.wait_s() * 1000 <= HOUSEKEEPING_MS, "the worker comes back for it"
    assert len(kept) == pytest.approx(50 / HOUSEKEEPING_MS, abs=1)


def test_a_turn_in_which_nothing_happens_is_followed_by_sleep() -> None:
    bench = Bench()
    bench.follow()
    bench.turn(after_ms=HOUSEKEEPING_MS)
    assert bench.loop.wait_s() * 1000 > 10 * HOUSEKEEPING_MS


@pytest.mark.parametrize("news", ["client", "posted", "read", "commit"])
def test_what_comes_with_a_late_acknowledgement_waits_for_no_housekeeping(news: str) -> None:
    bench = Bench()
    bench.lead()
    posted: list[float] = []
    if news == "client":
        bench.submit([b"SET", b"k", b"v"])
    elif news == "posted":
        bench.loop.post(posted.append)
    elif news == "read":
        waiter = bench.ask([b"GET", b"k"])
    else:
        waiter = bench.ask([b"SET", b"k", b"v"])
    last = bench.state.log.last_index
    acknowledge(bench, 3)
    if news == "client":
        assert bench.state.log.last_index == last + 1
    elif news == "posted":
        assert posted
    else:
        assert waiter.answer is not None


def beat(bench: Bench, *, replies: bool = True) -> None:
    """Run the iterations of one heartbeat interval of an idle cluster."""
    bench.clock.now += bench.state.options.heartbeat_interval_ms
    leads = bench.state.leader_id == 1
    bench.node.iterate([] if leads else [(2, bench.heartbeat(2, bench.state.term))])
    if leads and replies:
        acknowledge(bench, 2)


def resting(leads: bool, bench: Bench | None = None) -> Bench:
    bench = bench or Bench()
    if leads:
        bench.lead()
    else:
        bench.follow()
    for _ in range(3):
        beat(bench)
    return bench


@pytest.mark.parametrize("leads", [True, False])
def test_heartbeats_alone_need_little_housekeeping(leads: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    bench = resting(leads)
    kept, rounds = [], bench.state.round
    monkeypatch.setattr(bench.router, "expire", lambda: kept.append(bench.clock.now))
    for _ in range(20):
        beat(bench)
        assert bench.loop.wait_s() * 1000 <= MAX_WAIT_MS
    assert len(kept) == 2
    assert bench.state.round - rounds == (20 if leads else 0)


def wake_ups(bench: Bench, duration_ms: float) -> int:
    """Run the worker whenever its own timeout or the heartbeat thread would wake it, and count that."""
    until, count = bench.clock.now + duration_ms, 0
    while bench.clock.now < until:
        wakes_ms = min(bench.clock.now + 1000 * bench.loop.wait_s(), bench.node._heartbeat._due_ms)
        bench.clock.now = max(wakes_ms, bench.clock.now + 1)
        bench.node.iterate([])
        count += 1
    return count


def lone_leader(stall_tolerance_ms: float = NEVER) -> Bench:
    def application(node: RaftNode) -> TinyApplication:
        tiny = TinyApplication(node)
        tiny.stall_tolerance_ms = stall_tolerance_ms
        return tiny

    bench = Bench(voters=1, application=application)
    wake_ups(bench, 2000)
    assert bench.state.role is Role.LEADER
    return bench


def test_a_lone_leader_wakes_only_for_housekeeping() -> None:
    assert wake_ups(lone_leader(), 10_000) == 10_000 / MAX_WAIT_MS


@pytest.mark.parametrize(
    ("tolerance_ms", "pause_ms"), [(NEVER, MAX_WAIT_MS + TIMEOUT_MAX), (10, TIMEOUT_MAX)]
)
def test_a_lone_leader_tells_its_rest_from_a_stall(tolerance_ms: float, pause_ms: float) -> None:
    bench = lone_leader(tolerance_ms)
    stalls = record(bench, "stalled")
    wake_ups(bench, 5000)
    assert not stalls
    bench.turn(after_ms=pause_ms)
    assert stalls


def test_a_lone_leader_resumes_its_heartbeats_for_a_new_member() -> None:
    bench = lone_leader()
    bench.ask([b"ADD", b"2"])
    wake_ups(bench, 1000)
    assert 2 in bench.state.progress
    assert wake_ups(bench, 10_000) >= 10_000 / bench.state.options.heartbeat_interval_ms


def test_a_resting_leader_notices_a_lost_quorum_at_the_next_heartbeat() -> None:
    bench = resting(leads=True)
    while bench.state.has_recent_quorum():
        beat(bench, replies=False)
    assert bench.loop.wait_s() == 0
    bench.node.iterate([])
    assert not bench.node.status().has_quorum


@pytest.mark.parametrize("news", ["entry", "leader", "client", "another thread"])
def test_news_beside_a_heartbeat_ends_the_rest(news: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bench, kept = resting(leads=False), []
    monkeypatch.setattr(bench.router, "expire", lambda: kept.append(bench.clock.now))
    leader, term = (3, bench.state.term + 1) if news == "leader" else (2, bench.state.term)
    entries = [bench.entry(1, SET, term=term)] if news == "entry" else []
    if news == "client":
        bench.submit([b"GET", b"k"])
    elif news == "another thread":
        bench.application.raft.wake()
    bench.node.iterate([(leader, bench.heartbeat(leader, term, *entries))])
    assert kept


def test_a_transfer_ends_at_its_deadline_without_housekeeping() -> None:
    bench = resting(leads=True)
    assert bench.core.transfer(2, bench.clock.now) is None
    bench.clock.now = bench.state.transfer_deadline_ms - 1
    acknowledge(bench, 2)
    assert bench.state.transfer_target == 2
    bench.clock.now += 1
    bench.node.iterate([])
    assert bench.state.transfer_target is None


def test_another_thread_leaves_the_election_to_the_worker() -> None:
    bench = Bench()
    bench.clock.now += TIMEOUT_MAX + 1
    bench.loop.now = bench.clock.now  # as if the worker were in an iteration
    caller = threading.Thread(target=bench.node.start_election)
    caller.start()
    caller.join()
    assert bench.state.role is Role.FOLLOWER
    bench.turn()
    assert bench.state.role is Role.PRE_CANDIDATE


# --- the application's hooks (raft/application/application.py)
# ----------------------------------------------------


def test_a_new_leader_calls_leader_elected_before_it_routes_a_request() -> None:
    bench = Bench()
    propose_when_elected(bench)
    bench.turn(after_ms=TIMEOUT_MAX + 1)
    bench.ask([b"SET", b"held", b"1"])
    bench.turn((2, RequestVoteResponse(1, True, True)))
    bench.submit([b"SET", b"new", b"1"])
    bench.turn((2, RequestVoteResponse(1, True)), (2, passed_on(1, [b"SET", b"forwarded", b"1"])))
    bench.settle()
    first, *others = [command[1] for commands in bench.written() for command in commands]
    assert first == b"terms" and sorted(others) == [b"forwarded", b"held", b"new"]


def test_a_follower_calls_leader_elected_once_for_each_leader_before_it_forwards() -> None:
    bench, calls = Bench(), []
    bench.application.leader_elected = lambda *times: calls.append((*times, bench.network.take(Forward)))
    bench.ask(SET)
    assert not calls
    for leader in (2, 3):
        bench.follow(leader)
        assert calls.pop() == (bench.clock.now, bench.at_ms, [])
        bench.follow(leader)
        assert not calls and bench.network.take(Forward, leader)


def test_stepped_down_is_called_only_when_this_nodes_leadership_ends() -> None:
    bench = following()
    calls = record(bench, "stepped_down")
    bench.follow(3)
    bench.lead()
    assert not calls
    bench.follow(2)
    assert len(calls) == 1
    bench.follow(3)
    assert len(calls) == 1


def test_stalled_is_called_after_a_pause_longer_than_an_election_timeout() -> None:
    bench = following()
    calls = record(bench, "stalled")
    bench.turn((2, bench.heartbeat()), after_ms=TIMEOUT_MIN)
    assert not calls
    bench.turn((2, bench.heartbeat()), after_ms=TIMEOUT_MIN + 1)
    bench.turn()
    assert len(calls) == 1


@pytest.mark.parametrize(("cost", "applied"), [(0, 5), (COMMANDS_PER_ITERATION // 2, 2)])
def test_the_cost_from_after_apply_limits_the_entries_of_an_iteration(cost: int, applied: int) -> None:
    bench, seen = following(), []

    def after_apply(took_ms: float) -> int:
        seen.append(bench.machine.applied_index)
        return cost

    bench.application.after_apply = after_apply
    bench.turn((2, bench.heartbeat(2, None, *[bench.entry(index, SET) for index in range(1, 6)])))
    assert seen == list(range(1, applied + 1))


def test_slow_entries_alternate_with_housekeeping() -> None:
    bench = following()
    bench.application.after_apply = lambda _took_ms: COMMANDS_PER_ITERATION
    bench.turn((2, bench.heartbeat(2, None, *[bench.entry(index, SET) for index in (1, 2, 3)])))
    for index in (1, 2, 3):
        assert (bench.machine.applied_index, bench.node.status().applied_index) == (index, index - 1)
        assert bench.loop.wait_s() == 0
        bench.turn()
        assert (bench.machine.applied_index, bench.node.status().applied_index) == (index, index)
        bench.turn()


def test_flush_is_called_without_housekeeping_and_the_worker_wakes_at_its_deadline() -> None:
    bench = resting(leads=False)
    assert bench.loop.wait_s() > 0.003
    bench.application.flush = lambda now: now + 3
    beat(bench)
    assert bench.loop.wait_s() == 0.003
    bench.application.flush = lambda _now: NEVER
    beat(bench)
    assert bench.loop.wait_s() > 0.003


def test_on_peer_message_gets_the_applications_messages_and_pongs() -> None:
    bench = following()
    calls = record(bench, "on_peer_message")
    pong = Pong(bench.pings.record_ping(3, bench.clock.now), 0)
    bench.turn((2, Note(7)), (2, bench.heartbeat()), (2, Ping(1, 0)), (3, pong))
    assert calls == [(2, Note(7), bench.clock.now), (3, pong, bench.clock.now)]


def test_a_violation_in_on_peer_message_drops_only_that_message(caplog: pytest.LogCaptureFixture) -> None:
    def refuse(*_: object) -> None:
        raise ProtocolViolation("an invalid note")

    bench = following()
    bench.application.on_peer_message = refuse
    bench.turn((2, Note(7)), (2, Ping(1, 0)))
    assert "an invalid note" in caplog.text and bench.network.take(Pong, 2)


def test_disconnected_is_called_once_for_each_broken_connection() -> None:
    bench = following()
    calls = record(bench, "disconnected")
    bench.network.broken = [3, 2]
    bench.turn()
    bench.turn()
    assert calls == [(3,), (2,)]
