"""Turns: ~TERM first, one system command at a time, and whom silence is blamed on."""

from __future__ import annotations

import json
from collections.abc import Container
from itertools import takewhile

import pytest

from super_node.fleet.messages import FindingsReport
from super_node.ledger.measurement.findings import FindingCode, pack
from super_node.ledger.measurement.intervals import PIECE
from super_node.ledger.turns.interval_commands import FOUND
from super_node.raft.core.configuration import Configuration, Server, encode_configuration
from super_node.raft.core.messages import Entry, EntryKind
from super_node.raft.peers.messages import Pong
from super_node.raft.worker.housekeeping import HOUSEKEEPING_MS
from super_node.raft.worker.writes import GATHER_MS, MAX_ENTRY_BYTES
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING
from tests.raft.worker.runtime_support import TIMEOUT_MIN, passed_on
from tests.server.product_bench import INTERVAL_MS, ProductBench, leading

SETTINGS = (b"~LINEAGE", b"~PERIODS", b"~SETTINGS")
FIRST_ENTRY = [b"~RULES", b"~BUDGET", b"~TERM"]  # of a new cluster


def system(bench: ProductBench, ignored: Container[bytes] = SETTINGS) -> list[tuple[bytes, ...]]:
    """The leader's own commands in the log, without JSON and findings."""
    return [
        tuple(word for word in takewhile(FOUND.__ne__, command) if not word.startswith((b"{", b"[")))
        for commands in bench.logged()
        for command in commands
        if command[0].startswith(b"~") and command[0] not in ignored
    ]


def outcomes(bench: ProductBench) -> list[str]:
    """The outcomes of the latest turns of nodes 1, 2 and 3."""
    return [bench.machine.ledger.known(f"node-{node}").latest_outcomes(1)[0].outcome for node in (1, 2, 3)]


def run_interval(
    bench: ProductBench, *, pongs: tuple[int, ...] = (2, 3), step_ms: float = 50, silent_for_2: bool = False
) -> None:
    """Time passes until an interval is closed; the peers acknowledge, and answer pings if named.

    silent_for_2: node 2 reports that it does not reach node 3."""
    before = len(closes(bench))
    for _ in range(int(INTERVAL_MS / step_ms) + 5):
        bench.clock.now += step_ms
        if silent_for_2 and (number := open_interval(bench)):
            bench.turn((2, FindingsReport(number, {"node-3": pack(FindingCode.NO_PONG, 0, 0, 0)})))
        for peer in (2, 3):
            bench.ack(peer, pongs=peer in pongs)
            if len(closes(bench)) > before:
                return bench.settle()
    raise AssertionError("the interval was not closed")


def open_interval(bench: ProductBench) -> int | None:
    """Its number."""
    interval = bench.machine.ledger.intervals.open
    return None if interval is None else interval.number


def closes(bench: ProductBench) -> list[tuple[bytes, ...]]:
    return [command for command in system(bench) if command[0] == b"~CLOSE"]


def test_term_is_in_the_first_entry_of_every_leadership() -> None:
    bench = ProductBench()
    bench.submit([b"SET", b"a", b"1"])
    bench.win()
    assert [command[0] for command in bench.logged()[0]] == FIRST_ENTRY
    bench.settle()
    bench.follow(2, term=bench.state.term + 1)
    before = len(bench.logged())
    bench.win()
    assert bench.logged()[before][0][0] == b"~TERM"


@pytest.mark.parametrize("size", [1, MAX_ENTRY_BYTES])
def test_term_comes_before_a_command_forwarded_in_the_turn_of_the_election(size: int) -> None:
    bench = ProductBench()
    bench.win((3, passed_on(7, [b"SET", b"a", b"v" * size])))
    bench.turn(after_ms=GATHER_MS)
    names = [command[0] for commands in bench.written() for command in commands]
    assert names == [*FIRST_ENTRY, b"SET"]
    bench.settle()
    assert bench.machine.kv.values[b"a"] == b"v" * size


def test_nothing_is_opened_before_term_is_applied() -> None:
    bench = ProductBench()
    bench.win()
    for _ in range(5):
        bench.turn()
    assert [command[0] for command in system(bench)] == FIRST_ENTRY
    bench.ack()
    bench.turn()
    assert [command[0] for command in system(bench)] == [*FIRST_ENTRY, b"~OPEN"]


def test_intervals_follow_each_other_and_name_who_answered() -> None:
    bench = ProductBench()
    bench.lead()
    run_interval(bench)
    assert outcomes(bench) == ["hit", "hit", "hit"]
    run_interval(bench, pongs=(2,), silent_for_2=True)
    assert outcomes(bench) == ["hit", "hit", "missed"]
    numbers = [command[1] for command in system(bench) if command[0] == b"~OPEN"]
    assert numbers[:2] == [b"1", b"2"]
    assert ("rewards:node-3", "2 missed -5 5") in bench.published


def test_clients_are_served_between_the_pieces_of_a_large_interval() -> None:
    bench = leading(max_pending=10 * PIECE)
    bench.ask(*[[b"FOLLOWER", b"JOIN", b"w%d" % n, b"1.0"] for n in range(2 * PIECE)])
    while open_interval(bench) != 3:
        bench.submit([b"INCR", b"n"])
        bench.turn(after_ms=50)
        bench.ack()
    entries = [[command[0] for command in commands] for commands in bench.logged()]
    steps = [name for entry in entries for name in entry if name in (b"~OPEN", b"~PIECE", b"~CLOSE")]
    assert steps[2:] == [b"~OPEN", b"~PIECE", b"~PIECE", b"~CLOSE", b"~PIECE", b"~PIECE", b"~OPEN"]
    pieces = [at for at, entry in enumerate(entries) if b"~PIECE" in entry]
    assert any(b"INCR" in entry for entry in entries[pieces[-2] : pieces[-1]])
    assert bench.machine.ledger.intervals.closed[2].expected == 2 * PIECE + 3


def test_an_answer_to_a_ping_of_the_former_interval_does_not_count() -> None:
    bench = leading()
    late = bench.pings.record_ping(3, bench.clock.now)
    run_interval(bench, pongs=(2,))
    bench.turn()
    bench.settle()
    assert open_interval(bench) == 2
    bench.turn((3, Pong(late, 0)))
    run_interval(bench, pongs=(2,), silent_for_2=True)
    assert outcomes(bench) == ["hit", "hit", "missed"]


@pytest.mark.parametrize(("pause_ms", "excused"), [(TIMEOUT_MIN - 100, b"0"), (TIMEOUT_MIN + 1, b"1")])
def test_a_pause_of_the_leader_excuses_the_interval(pause_ms: float, excused: bytes) -> None:
    bench = leading()
    bench.clock.now += pause_ms
    run_interval(bench, pongs=(2,))
    run_interval(bench, pongs=(2,))
    assert [close[3] for close in closes(bench)[:2]] == [excused, b"0"]


def test_a_lost_quorum_excuses_the_interval() -> None:
    bench = leading()
    for _ in range(8):
        bench.turn(after_ms=50)
    run_interval(bench, pongs=(2,))
    assert closes(bench)[0][3] == b"1"


def test_a_new_leader_excuses_what_is_open() -> None:
    bench = ProductBench()
    bench.lead()
    bench.ask([b"FOLLOWER", b"JOIN", b"idle", b"1.0"])
    bench.settle()
    run_interval(bench)
    bench.turn()
    bench.settle()
    assert open_interval(bench) == 2
    bench.follow(2, term=bench.state.term + 1)
    bench.lead()
    assert open_interval(bench) == 2, "it is not due yet"
    run_interval(bench)
    assert any(
        told.startswith("2 excused 0 ") for channel, told in bench.published if channel == "rewards:idle"
    )
    bench.turn()
    bench.settle()
    assert open_interval(bench) == 3


def test_keys_expire_through_the_log() -> None:
    bench = ProductBench()
    bench.lead()
    bench.ask([b"SET", b"a", b"1", b"PX", b"500"])
    bench.settle()
    expires = [command for command in system(bench) if command[0] == b"~EXPIRE"]
    assert not expires
    for _ in range(12):
        bench.clock.now += 50
        bench.ack()
    assert [command for command in system(bench) if command[0] == b"~EXPIRE"] == [(b"~EXPIRE",)]
    assert b"a" not in bench.machine.kv.values
    assert bench.machine.next_expiry_ms() is None


def test_the_worker_sleeps_until_something_is_due() -> None:
    bench = leading(heartbeat_ms=10_000)
    (due,) = [int(news.split()[1]) for channel, news in bench.published if channel == "turns"]
    bench.clock.now += due - bench.at_ms - 100
    assert bench.loop.wait_s() == pytest.approx(0.1, abs=0.002)


def closed_after_ms(bench: ProductBench) -> float:
    """How long it takes until an interval is closed."""
    began = bench.clock.now
    run_interval(bench, step_ms=10)
    return bench.clock.now - began


@pytest.mark.slow
def test_an_interval_lasts_as_long_as_it_should_whatever_the_clocks_do() -> None:
    bench = leading()
    for jump_ms in (28_800_000, 0, -28_800_000, 0, -3000, -6000, 0, 100_000):
        bench.clock.wall_offset_ms = jump_ms
        assert closed_after_ms(bench) == pytest.approx(INTERVAL_MS, abs=50), jump_ms


@pytest.mark.parametrize("jump_ms", [0, 3000, -3000])
def test_a_new_leader_closes_what_is_open_when_the_rest_of_it_has_passed(jump_ms: int) -> None:
    bench = leading()
    for _ in range(10):
        bench.clock.now += 50
        bench.ack()
    bench.follow(2, term=bench.state.term + 1)
    bench.clock.wall_offset_ms = jump_ms
    bench.lead()
    left_ms = min(max(bench.machine.ledger.intervals.open.due_at - bench.loop.at_ms, 0), INTERVAL_MS)
    assert closed_after_ms(bench) == pytest.approx(left_ms, abs=50)


def members_of(bench: ProductBench, name: bytes) -> list[str]:
    """The members that the latest command of that name tells of."""
    found = [command for commands in bench.logged() for command in commands if command[0] == name]
    return [member["id"] for member in json.loads(found[-1][-1])]


MORE = (Server(1, "h", 1, 11, 21), Server(2, "h", 2, 12, 22), Server(4, "other", 4, 14, 24))


def test_members_that_changed_are_told_to_the_ledger() -> None:
    bench = leading()
    opened = system(bench)[-1]
    bench.application.intervals.members_changed(MORE[:2])
    bench.application.intervals.members_changed(MORE)
    assert bench.loop.wait_s() * 1000 <= HOUSEKEEPING_MS
    bench.turn()
    assert not bench.application.intervals.established, "it is in flight"
    bench.settle()
    assert system(bench)[-2:] == [opened, (b"~MEMBERS",)], "once, and nothing is opened or closed"
    assert members_of(bench, b"~MEMBERS") == ["node-1", "node-2", "node-4"]
    counts = bench.machine.ledger.followers.counts
    assert (counts["active"], counts["left"]) == (3, 1)
    assert open_interval(bench) == 1
    bench.turn()
    bench.turn()
    assert system(bench).count((b"~MEMBERS",)) == 1
    assert bench.loop.wait_s() > 0.01


def test_members_that_change_while_something_is_in_flight_wait() -> None:
    bench = ProductBench()
    bench.win()
    bench.application.intervals.members_changed(MORE)
    for _ in range(3):
        bench.turn()
    assert [command[0] for command in system(bench)] == FIRST_ENTRY
    bench.ack()
    bench.turn()
    assert members_of(bench, b"~MEMBERS") == ["node-1", "node-2", "node-4"]


def test_a_new_term_tells_the_members_of_its_time_and_nothing_older() -> None:
    bench = ProductBench()
    bench.lead()
    bench.application.intervals.members_changed(MORE)
    bench.follow(2, term=bench.state.term + 1)
    changed = encode_configuration(Configuration((1, 2), servers=MORE[:2]))
    entry = Entry(bench.state.log.last_index + 1, bench.state.term, EntryKind.CONFIGURATION, changed)
    bench.turn((2, bench.heartbeat(2, None, entry)))
    bench.lead()
    bench.turn()
    bench.settle()
    assert members_of(bench, b"~TERM") == ["node-1", "node-2"]
    assert (b"~MEMBERS",) not in system(bench)


def test_a_leader_alone_opens_and_closes_too() -> None:
    bench = ProductBench(voters=1)
    bench.win()
    for _ in range(60):
        bench.turn(after_ms=50)
    assert closes(bench)[0] == (b"~CLOSE", b"1", b"1", b"0", b"node-1")


# --- the rules: runtime/rules.py ---


def raised(bench: ProductBench) -> list[tuple[bytes, ...]]:
    return [command for command in system(bench) if command[0] == b"~RULES"]


def test_the_rules_rise_above_the_floor_once_every_member_is_there_and_knows_them() -> None:
    bench = leading()
    floor = (b"~RULES", b"%d" % OLDEST_RUNNING)
    for releases in ({2: NEWEST}, {2: NEWEST, 3: OLDEST_RUNNING}, {3: NEWEST}):
        bench.network.releases = releases
        run_interval(bench)
        assert (raised(bench), bench.machine.rules) == ([floor], OLDEST_RUNNING)
    bench.network.releases = {2: NEWEST, 3: NEWEST + 1}
    run_interval(bench)
    assert (raised(bench), bench.machine.rules) == ([floor, (b"~RULES", b"%d" % NEWEST)], NEWEST)


@pytest.mark.parametrize("voters", [1, 3])
def test_a_new_cluster_has_the_newest_rules_from_its_first_command(voters: int) -> None:
    bench = ProductBench(voters=voters)
    bench.network.releases = {2: NEWEST, 3: NEWEST}  # every founder has voted, and so is connected
    bench.submit([b"SET", b"a", b"1"])
    bench.win()
    assert bench.logged()[0][0] == [b"~RULES", b"%d" % NEWEST]
