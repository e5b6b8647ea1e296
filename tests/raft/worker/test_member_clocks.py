"""Log time jumps only when a majority of the clocks agree."""

from __future__ import annotations

import pytest

from super_node.raft.application.batch import decode_batch, encode_batch
from super_node.raft.core.configuration import Configuration
from super_node.raft.core.messages import Entry, EntryKind, RequestVoteResponse
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import Ping, Pong
from tests.raft.worker.runtime_support import TIMEOUT_MAX, Bench
from tests.support.clock import START_MS

MINUTE, DAY = 60_000, 86_400_000
LOG = [Entry(1, 1, EntryKind.COMMANDS, encode_batch(START_MS, [[b"SET", b"a", b"1"]]))]


class ColdStart:
    """clocks: how far each running node's clock is ahead of the log's only entry. Node 1 is elected."""

    def __init__(
        self,
        clocks: dict[int, int],
        log: list[Entry] = LOG,
        new_bench: type[Bench] = Bench,
        **options: object,
    ) -> None:
        self.clocks = clocks
        self.bench = bench = new_bench(log=log, term=1, **options)  # type: ignore[arg-type]
        self._set_own_clock()
        bench.turn(after_ms=TIMEOUT_MAX + 1)
        for term, pre_vote in ((2, True), (2, False)):
            votes = [(peer, RequestVoteResponse(term, True, pre_vote)) for peer in clocks if peer != 1]
            bench.turn(*self._pongs(), *votes)
        assert bench.state.role is Role.LEADER
        self.run(1)

    def _set_own_clock(self) -> None:
        self.bench.clock.wall_offset_ms = self.clocks[1]

    def _pongs(self) -> list[tuple[int, Pong]]:
        now_ms, network = START_MS + int(self.bench.clock.now), self.bench.network
        return [
            (peer, Pong(ping.nonce, ping.sent_ms, wall_ms=now_ms + ahead_ms))
            for peer, ahead_ms in self.clocks.items()
            for ping in network.take(Ping, peer)
        ]

    def run(self, seconds: int) -> None:
        """The peers answer pings and acknowledge entries, and a client writes."""
        bench = self.bench
        self._set_own_clock()
        for _ in range(seconds * 4):
            bench.node.ping_all()
            client = bench.submit([b"SET", b"a", b"2"])
            bench.turn(*self._pongs(), after_ms=240)
            for peer in [*self.clocks][1:] * 3:
                bench.ack(peer, pongs=False)
            assert client.answer == b"+OK\r\n" or bench.state.transfer_target is not None

    @property
    def log_ahead_ms(self) -> int:
        """How far log time is ahead of the log's first entry, without the seconds that a test takes."""
        return round((self.bench.machine.at_ms - START_MS) / (10 * MINUTE)) * 10 * MINUTE


@pytest.mark.parametrize(
    ("clocks", "jump_ms"),
    [
        ({1: 70 * DAY, 2: 0}, 0),
        ({1: 0, 2: 70 * DAY}, 0),
        ({1: -70 * DAY, 2: 0}, 0),
        ({1: 70 * DAY, 2: 3 * DAY}, 0),
        ({1: 3 * DAY, 2: 70 * DAY}, 0),
        ({1: 70 * DAY, 2: 35 * DAY, 3: 0}, 0),
        ({1: 3 * DAY, 2: 3 * DAY}, 3 * DAY),
        ({1: 3 * DAY, 2: 3 * DAY + 30_000}, 3 * DAY),
        ({1: 3 * DAY, 2: 3 * DAY, 3: 70 * DAY}, 3 * DAY),
    ],
)
def test_log_time_jumps_only_with_a_majority(clocks: dict[int, int], jump_ms: int) -> None:
    assert ColdStart(clocks).log_ahead_ms == jump_ms


def test_the_first_entry_after_a_long_stop_has_the_right_time() -> None:
    """Otherwise a lock that was set in the first moment would expire with the jump."""
    bench = ColdStart({1: 3 * DAY, 2: 3 * DAY}).bench
    first = next(entry for entry in bench.storage.log.stored[len(LOG) :] if entry.kind == EntryKind.COMMANDS)
    assert decode_batch(first.data).at_ms > START_MS + 3 * DAY


def test_a_learner_has_no_say() -> None:
    start = ColdStart({1: 70 * DAY, 2: 0, 4: 70 * DAY}, founding=Configuration((1, 2, 3), (4,)))
    assert start.log_ahead_ms == 0


@pytest.mark.parametrize("wrong_ms", [70 * DAY, -70 * DAY])
def test_held_log_time_keeps_its_pace_and_the_status_names_the_clocks(wrong_ms: int) -> None:
    start = ColdStart({1: wrong_ms, 2: 0})
    bench = start.bench
    before_ms, since = bench.machine.at_ms, bench.clock.now
    start.run(20)
    assert bench.machine.at_ms - before_ms == pytest.approx(bench.clock.now - since, abs=300)
    status = bench.node.status()
    ahead_s = dict(status.clocks_ahead_s)
    assert status.log_time_held and ahead_s.keys() == {1, 2}
    assert ahead_s[1] - ahead_s[2] == pytest.approx(wrong_ms / 1000, abs=2)
    assert sum("no majority of the clocks" in each.text for each in bench.application.meter.alerts) == 1


def test_after_a_short_stop_held_log_time_follows_the_clock_that_is_near_it() -> None:
    """That node goes by its own clock, and would otherwise take every interval for past."""
    bench = ColdStart({1: 70 * DAY, 2: 40_000}).bench
    assert bench.machine.at_ms == pytest.approx(START_MS + bench.clock.now + 40_000, abs=1000)
    assert bench.node.status().log_time_held


@pytest.mark.parametrize("later", [{1: 3 * DAY}, {3: 3 * DAY}], ids=["corrected", "third node"])
def test_log_time_catches_up_as_soon_as_a_majority_agrees(later: dict[int, int]) -> None:
    start = ColdStart({1: 70 * DAY, 2: 3 * DAY})
    start.run(30)
    start.clocks |= later
    start.run(1)
    assert start.log_ahead_ms == 3 * DAY and not start.bench.node.status().log_time_held


@pytest.mark.parametrize("clocks", [{1: 70 * DAY, 2: 0}, {1: 0, 2: 70 * DAY}])
def test_a_new_cluster_without_agreement_begins_with_the_earliest_clock(clocks: dict[int, int]) -> None:
    assert ColdStart(clocks, log=[]).log_ahead_ms == 0


def test_a_raft_follower_with_a_wrong_clock_keeps_to_log_time() -> None:
    """Otherwise it would take every interval for past, and probe nothing."""
    bench = Bench(log=LOG, term=1)
    bench.clock.wall_offset_ms = 70 * DAY
    for _ in range(10):
        bench.turn((2, bench.heartbeat(2, term=1)), after_ms=100)
    assert 0 < bench.loop.at_ms - START_MS <= 1000


def test_a_single_node_is_its_own_majority() -> None:
    bench = Bench(voters=1, log=LOG, term=1)
    bench.clock.wall_offset_ms = 70 * DAY
    bench.win()
    bench.ask([b"SET", b"a", b"2"])
    assert bench.machine.at_ms > START_MS + 70 * DAY
