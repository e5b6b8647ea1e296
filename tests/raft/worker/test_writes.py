"""Proposals and Applier: what gathers becomes bounded entries, applied in bounded pieces, then answered."""

from __future__ import annotations

import random

import pytest

from super_node.raft.application.batch import BatchFormatError, encode_batch
from super_node.raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    EntryKind,
    RequestVoteResponse,
)
from super_node.raft.peers.messages import Forward, ForwardReply
from super_node.raft.worker import writes as proposals_module
from super_node.raft.worker.applier import COMMANDS_PER_ITERATION, UnknownEntryError, apply_stored
from super_node.raft.worker.writes import GATHER_MS, MAX_ENTRY_BYTES, MAX_ENTRY_COMMANDS
from tests.raft.tiny import TinyMachine, TinyRequest
from tests.raft.worker.runtime_support import Bench, following, is_error, leading, passed_on
from tests.support.examples import examples


def test_all_that_arrives_in_a_turn_is_one_entry_and_one_sync() -> None:
    bench = leading()
    before, bench.events[:] = len(bench.logged()), []
    waiters = [bench.submit([b"INCR", b"n"], [b"INCR", b"n"]) for _ in range(10)]
    bench.turn((2, passed_on(1, [b"INCR", b"n"])))
    assert len(bench.logged()) == before + 1
    assert bench.events.count("sync") == 1
    bench.settle()
    assert sorted(waiter.answers[1] for waiter in waiters if waiter.answers) == sorted(
        b":%d\r\n" % (3 + 2 * i) for i in range(10)
    )


class HeavyRequest(TinyRequest):
    def weight(self) -> int:
        return 4 * len(self.commands)


def test_an_entry_or_a_forward_gathers_requests_by_their_weight() -> None:
    limit = MAX_ENTRY_COMMANDS // 4
    increments = [[b"INCR", b"n"]] * (limit // 2)
    leader, peer = leading(max_pending=4 * limit), following()
    leader.application.new_request = HeavyRequest
    first = leader.state.log.last_index + 1
    for bench in (leader, peer):
        for _ in range(4):
            assert bench.router.requests.submit(HeavyRequest(increments))
        bench.turn()

    forwards = peer.network.take(Forward, 2)
    assert [len(forward.commands) for forward in forwards] == [limit] * 2
    leader.turn(*((2, forward) for forward in forwards))
    leader.turn(after_ms=GATHER_MS)
    assert [len(commands) for commands in leader.written(first)] == [limit] * 4


def test_an_entry_is_applied_with_the_term_it_was_proposed_in() -> None:
    """Snapshots say it. Here a newer term is heard of between the commit and the turn's end."""
    bench = leading()
    bench.ask([b"INCR", b"n"])
    state, term = bench.state, bench.state.term
    taken = AppendEntriesResponse(term, True, state.log.last_index, state.round)
    bench.core.receive(2, taken, bench.clock.now)
    bench.core.receive(3, RequestVoteResponse(term + 1, False), bench.clock.now)
    bench.applier.advance()
    assert bench.machine.applied_index == state.log.last_index and state.term == term + 1
    assert bench.machine.applied_term == term


def test_while_an_entry_is_on_its_way_commands_gather() -> None:
    """Those whom it answers join them; two entries would cost twice the syncs and messages."""
    bench = leading()
    first = bench.ask([b"INCR", b"n"])
    before = len(bench.logged())
    assert bench.loop.wait_s() > 0.001
    second = bench.ask([b"INCR", b"n"])
    assert len(bench.logged()) == before and bench.loop.wait_s() == 0.001
    bench.ack()
    assert (first.answer, second.answer, len(bench.logged())) == (b":1\r\n", None, before)
    third = bench.ask([b"INCR", b"n"])
    assert bench.logged()[before:] == [[[b"INCR", b"n"], [b"INCR", b"n"]]]
    bench.settle()
    assert (second.answer, third.answer) == (b":2\r\n", b":3\r\n")


def test_they_gather_for_a_moment_only() -> None:
    """So that a client of a leader with distant peers does not wait for two round trips."""
    bench = leading()
    bench.ask([b"INCR", b"n"])
    before = len(bench.logged())
    bench.ask([b"INCR", b"n"])
    bench.turn(after_ms=GATHER_MS / 2)
    assert len(bench.logged()) == before
    bench.turn(after_ms=GATHER_MS / 2)
    assert len(bench.logged()) == before + 1


@pytest.mark.parametrize("come_back", [9, 8])
def test_the_next_entry_waits_a_moment_for_most_of_the_clients_that_were_answered(come_back: int) -> None:
    bench = leading()
    for _ in range(10):
        bench.submit([b"INCR", b"n"])
    bench.turn()
    bench.ack()
    before = len(bench.logged())
    for _ in range(come_back):
        assert len(bench.logged()) == before
        bench.submit([b"INCR", b"n"])
        bench.turn(after_ms=0.01)
    if come_back == 8:
        assert len(bench.logged()) == before and bench.loop.wait_s() <= 0.001
        bench.turn(after_ms=GATHER_MS)
    assert [len(commands) for commands in bench.logged()[before:]] == [come_back]


def test_the_next_entry_does_not_wait_if_as_many_commands_come_back_in_fewer_requests() -> None:
    bench = leading()
    for _ in range(4):
        bench.submit([b"INCR", b"n"])
    bench.turn()
    bench.ack()
    before = len(bench.logged())
    bench.submit(*[[b"INCR", b"n"]] * 4)
    bench.turn(after_ms=0.01)
    assert len(bench.logged()) == before + 1


def test_the_next_entry_does_not_wait_if_a_client_comes_back_with_fewer_commands() -> None:
    bench = leading()
    bench.submit(*[[b"INCR", b"n"]] * 4)
    bench.turn()
    bench.ack()
    before = len(bench.logged())
    bench.submit([b"INCR", b"n"])
    bench.turn(after_ms=0.01)
    assert len(bench.logged()) == before + 1


def test_a_client_that_is_alone_waits_for_no_other() -> None:
    bench = leading()
    for _ in range(3):
        before = len(bench.logged())
        bench.submit([b"INCR", b"n"])
        bench.turn(after_ms=0.01)
        assert len(bench.logged()) == before + 1
        bench.ack()


def test_commands_of_the_leader_itself_do_not_wait_and_take_along_who_does() -> None:
    bench = leading()
    bench.ask([b"INCR", b"n"])
    before = len(bench.logged())
    bench.ask([b"INCR", b"n"])
    bench.router.proposals.add_system([b"DEL", b"own"])
    bench.turn()
    assert bench.logged()[before:] == [[[b"INCR", b"n"], [b"DEL", b"own"]]]


def test_what_gathered_goes_to_the_next_leader() -> None:
    """Of what no entry holds nobody needs to hear CLUSTERDOWN; who forwarded it offers it again himself."""
    bench = leading()
    logged = bench.ask([b"INCR", b"n"])
    bench.turn((3, passed_on(5, [b"INCR", b"n"])))
    gathered = bench.ask([b"SET", b"a", b"1"], [b"GET", b"a"])
    bench.network.take(Forward, 2)
    bench.follow(2, term=bench.state.term + 1)
    assert is_error(logged.answer, "INDETERMINATE") and gathered.answers is None
    (refused,) = bench.network.take(ForwardReply, 3)
    assert refused.error is not None and refused.error.startswith("CLUSTERDOWN")
    bench.turn(after_ms=1)
    (forward,) = bench.network.take(Forward, 2)
    assert forward.commands == [[b"SET", b"a", b"1"], [b"GET", b"a"]]
    bench.turn((2, ForwardReply(forward.request_id, [b"+OK\r\n", b"$1\r\n1\r\n"])))
    assert gathered.answers == [b"+OK\r\n", b"$1\r\n1\r\n"]


def test_what_gathered_before_a_transfer_goes_to_its_target() -> None:
    bench = leading()
    bench.ask([b"INCR", b"n"])
    gathered = bench.ask([b"INCR", b"n"])
    before = len(bench.logged())
    assert bench.core.transfer(2, bench.clock.now) is None
    bench.turn(after_ms=GATHER_MS)
    assert len(bench.logged()) == before and gathered.answer is None
    bench.follow(2, term=bench.state.term + 1)
    bench.turn(after_ms=1)
    (forward,) = bench.network.take(Forward, 2)
    assert forward.commands == [[b"INCR", b"n"]]


def test_what_is_left_of_a_turn_that_filled_an_entry_shares_its_sync() -> None:
    bench = leading()
    before, bench.events[:] = len(bench.logged()), []
    bench.submit([b"SET", b"a", b"v" * MAX_ENTRY_BYTES])
    bench.ask([b"SET", b"b", b"1"])
    assert len(bench.logged()) == before + 2 and bench.events.count("sync") == 1
    bench.turn()
    bench.ask([b"INCR", b"n"])
    assert len(bench.logged()) == before + 2, "the next turn gathers again"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "count"),
    [
        pytest.param([b"SET", b"k", b"v" * 1000], 2000, id="values"),
        pytest.param([b"INCR", b"n"], 3 * MAX_ENTRY_COMMANDS, id="short ones"),
        pytest.param([b"DEL", *[b""] * 50_000], 40, id="many empty words"),
        pytest.param([b"DEL", *[b"a"] * 50_000], 40, id="many short words"),
        pytest.param([b"SET", b"k", b"v" * (MAX_ENTRY_BYTES + 1)], 3, id="each larger than an entry"),
    ],
)
def test_entries_stay_within_their_bound(command: list[bytes], count: int) -> None:
    """An entry that no frame can carry would end the leader, and the next one that takes the commands."""
    bench = Bench(max_pending=10**6)
    bench.lead()
    waiters = [bench.submit(*[command] * 10) for _ in range(count // 10 + 1)]
    bench.turn()
    one_request = len(encode_batch(bench.at_ms, [command] * 10))
    for entry in bench.storage.log.stored:
        assert len(entry.data) <= max(MAX_ENTRY_BYTES, one_request)
    assert all(len(commands) <= MAX_ENTRY_COMMANDS for commands in bench.logged())
    for _ in range(3):
        bench.settle()
    assert all(waiter.times == 1 for waiter in waiters)


def test_a_failed_command_of_the_leader_itself_is_loud(caplog: pytest.LogCaptureFixture) -> None:
    bench = Bench()
    bench.lead()
    bench.router.proposals.add_system([b"NOSUCH"])
    bench.turn()
    bench.settle()
    assert "a command of the leader itself failed" in caplog.text


# --- applying -----------------------------------------------------------------------------------------


def stored(entries: int, commands: int, *, size: int = 1) -> list[Entry]:
    return [
        Entry(
            i + 1,
            1,
            EntryKind.COMMANDS,
            encode_batch(1000 + i, [[b"SET", b"%d" % j, b"v" * size] for j in range(commands)]),
        )
        for i in range(entries)
    ]


@pytest.mark.parametrize(("entries", "commands", "size"), [(60, 1000, 1), (9000, 1, 1), (40, 1, 200_000)])
def test_a_restarted_node_applies_a_bounded_piece_per_turn(entries: int, commands: int, size: int) -> None:
    """Counted in commands and bytes, not in entries: an entry may hold thousands of commands."""
    bench = Bench(log=stored(entries, commands, size=size), term=1)
    turns = 0
    beat = AppendEntries(1, 2, entries, 1, (), entries, 1)
    before = 0
    while bench.machine.applied_index < entries:
        bench.turn((2, beat))
        applied = bench.machine.applied_index - before
        assert applied
        assert applied * commands <= 2 * COMMANDS_PER_ITERATION
        assert applied == 1 or applied * size <= 1 << 20
        before += applied
        turns += 1
        assert bench.loop.wait_s() == 0.0 or before == entries
    assert turns > 1


def test_a_leader_applies_what_came_before_it_and_then_answers() -> None:
    bench = Bench(log=stored(30, 1000), term=1)
    bench.win()
    waiter = bench.ask([b"GET", b"999"], [b"SET", b"x", b"y"])
    for _ in range(40):
        bench.ack()
    assert waiter.answers == [b"$1\r\nv\r\n", b"+OK\r\n"]


@pytest.mark.parametrize("seed", range(examples(120)))
def test_requests_in_several_entries_are_answered_as_far_as_those_came(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Leadership ends with some of the entries committed: each command has its own answer, or none knows."""
    monkeypatch.setattr(proposals_module, "MAX_ENTRY_COMMANDS", 8)
    rng = random.Random(seed)
    bench = Bench()
    bench.lead()
    sizes = [rng.choice((1, 1, 2, 3, 7, 8)) for _ in range(8)]
    first = bench.state.log.last_index + 1
    waiters = [bench.submit(*[[b"APPEND", b"%d" % n, b"x"]] * size) for n, size in enumerate(sizes)]
    bench.turn()
    last = bench.state.log.last_index
    assert all(len(commands) <= 8 for commands in bench.logged(first))
    match = rng.randint(first - 1, last)
    committed = sum(len(commands) for commands in bench.logged(first)[: match - first + 1])
    bench.turn((2, AppendEntriesResponse(bench.state.term, True, match, bench.state.round)))
    bench.follow(2)
    for size, waiter in zip(sizes, waiters, strict=True):
        assert waiter.times == 1 and waiter.answers is not None
        known, committed = min(size, committed), committed - min(size, committed)
        assert waiter.answers[:known] == [b":%d\r\n" % (1 + n) for n in range(known)]
        assert len(waiter.answers) == size
        assert all(is_error(answer, "INDETERMINATE") for answer in waiter.answers[known:])


def test_an_entry_of_an_unknown_kind_or_with_garbage_stops_the_node() -> None:
    with pytest.raises(UnknownEntryError):
        apply_stored(TinyMachine(), Entry(1, 1, 99, b""))
    with pytest.raises(BatchFormatError):
        apply_stored(TinyMachine(), Entry(1, 1, EntryKind.COMMANDS, b"garbage"))


def test_entries_that_hold_nothing_for_the_machine_count() -> None:
    machine = TinyMachine()
    apply_stored(machine, Entry(1, 1, EntryKind.NOOP, b""))
    apply_stored(machine, Entry(2, 4, EntryKind.CONFIGURATION, b"whatever"))
    assert (machine.applied_index, machine.applied_term, machine.at_ms) == (2, 4, 0)
