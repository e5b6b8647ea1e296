"""What a node makes of its pongs: the timeouts in force, its own standing, and where the leadership goes."""

from __future__ import annotations

import pytest

from super_node.raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import Ping, Pong, Standing
from super_node.raft.status import Figures
from super_node.raft.worker import link_history
from super_node.raft.worker.pings import DISTANCE_SAMPLES
from super_node.raft.worker.placement import BACKOFF_MS, FORGET_MS, HOLD_MS, SETTLE_MS
from tests.raft.worker.runtime_support import Bench, following, is_error, leading

NEAR = {2: 1, 3: 1}
FAR = {2: 160, 3: 220}
SETTLE_S, HOLD_S = int(SETTLE_MS / 1000), int(HOLD_MS / 1000)


def one_second(
    bench: Bench,
    round_trips: dict[int, int],
    standings: dict[int, Standing] | None = None,
    ahead_ms: int = 0,
    fsync_ms: dict[int, float] | None = None,
) -> None:
    """Ping nodes 2 and 3. The nodes in `round_trips` answer after so many ms, and acknowledge the log.

    ahead_ms: how far their wall clocks are ahead. fsync_ms: of the nodes that have synced lately."""
    began, figures = bench.clock.now, {n: Figures(fsync_p99_ms=(fsync_ms or {}).get(n)) for n in (1, 2, 3)}
    bench.application.meter.figures = figures[1]
    bench.network.take(AppendEntries)  # or else they pile up, and each `take` reads them all
    for peer in (2, 3):
        bench.node.send_ping_request(peer)
    pings = {peer: bench.network.take(Ping, peer)[-1] for peer in (2, 3)}
    for at_ms, peer in sorted([(ms, peer) for peer, ms in round_trips.items()] + [(600, 0), (1000, 0)]):
        state = bench.state
        if state.role is Role.LEADER:
            ack = AppendEntriesResponse(state.term, True, state.log.last_index, state.round)
            messages = [(each, ack) for each in round_trips]
        else:
            messages = [(2, bench.heartbeat(2))]
        if peer:
            standing, wall_ms = (standings or {}).get(peer), bench.at_ms + ahead_ms
            messages.append((peer, Pong(pings[peer].nonce, 0, figures[peer], wall_ms, standing=standing)))
        bench.turn(*messages, after_ms=began + at_ms - bench.clock.now)


def transfer_within(
    seconds: int,
    bench: Bench,
    round_trips: dict[int, int],
    standings: dict[int, Standing],
    ahead_ms: int = 0,
    fsync_ms: dict[int, float] | None = None,
) -> int | None:
    """Return the node that is asked to take over within this time, if any."""
    for _ in range(seconds):
        one_second(bench, round_trips, standings, ahead_ms, fsync_ms)
        for peer in (2, 3):
            if bench.network.take(TimeoutNow, peer):
                return peer
    return None


def own_standing(bench: Bench) -> Standing | None:
    bench.turn((3, Ping(1, 0)))
    return bench.network.take(Pong, 3)[-1].standing


def test_the_timeouts_follow_the_farthest_member_after_three_pings() -> None:
    bench = following()
    for round_trips, expected in [({2: 1, 3: 9}, 0), *[(FAR, 0)] * 2, (FAR, 220), ({2: 160, 3: 5}, 160)]:
        one_second(bench, round_trips)
        assert bench.node.status().timing.round_trip_ms == expected
    assert bench.node.status().timing.election_timeout_ms == (540, 920)


def test_one_pause_of_a_peer_does_not_change_the_timeouts() -> None:
    bench = following()
    one_second(bench, {2: 1, 3: 1})
    for _ in range(5):
        one_second(bench, {2: 1})
    bench.turn(*[(3, Pong(nonce, 0)) for nonce in range(2, 7)])
    assert bench.node.has_responded(3) and bench.node.status().timing.round_trip_ms == 0


def test_a_read_waits_longer_on_a_distant_node_but_not_for_ever() -> None:
    bench = following()
    one_second(bench, FAR)
    waiter = bench.ask([b"GET", b"a"])
    for _ in range(2):
        one_second(bench, FAR)
    assert waiter.answer is None
    one_second(bench, FAR)
    assert is_error(waiter.answer, "CLUSTERDOWN")


def test_a_node_reports_its_round_trip_to_a_majority() -> None:
    bench = following()
    assert own_standing(bench) is None
    one_second(bench, FAR)
    assert own_standing(bench) == Standing(0, 160)
    for _ in range(3):
        one_second(bench, {3: 220})
    assert own_standing(bench) == Standing(0, 220)


def test_a_node_with_a_wrong_clock_or_a_full_disk_does_not_apply_for_the_leadership() -> None:
    bench = following()
    one_second(bench, FAR)
    bench.loop.parts.log_clock.error_ms = 5000.0
    assert own_standing(bench) is None
    bench.loop.parts.log_clock.error_ms = 0.0
    bench.state.log.set_free_space(0, True)
    assert own_standing(bench) is None


@pytest.mark.parametrize(
    ("standings", "target"),
    [
        ({2: Standing(0, 90), 3: Standing(0, 100)}, 2),
        ({2: Standing(0, 90), 3: Standing(1, 300)}, 3),
        ({2: Standing(0, 140), 3: Standing(0, 160)}, None),  # within the margin
        ({2: Standing(-1, 10)}, None),
        ({}, None),  # an older release
    ],
)
def test_the_leadership_goes_to_the_best_node_once_it_has_settled(
    standings: dict[int, Standing], target: int | None
) -> None:
    bench = leading()
    assert transfer_within(DISTANCE_SAMPLES, bench, FAR, {}) is None  # the election had no distance
    assert transfer_within(SETTLE_S - 1, bench, FAR, standings) is None
    assert transfer_within(3, bench, FAR, standings) == target


def test_a_preferred_node_that_keeps_failing_does_not_get_the_leadership() -> None:
    bench, standings = leading(), {3: Standing(1, 160)}
    for _ in range(3):
        assert transfer_within(SETTLE_S - 5, bench, FAR, standings) is None
        assert transfer_within(4, bench, {2: 160}, standings) is None


def test_a_preferred_node_with_another_time_does_not_get_the_leadership_while_the_third_is_down() -> None:
    """One peer is too few to judge a clock by, so the preferred node reports a standing."""
    bench, standings = leading(), {2: Standing(1, 160)}
    assert transfer_within(SETTLE_S + 5, bench, {2: 160}, standings, ahead_ms=3_600_000) is None
    assert transfer_within(SETTLE_S + 5, bench, {2: 160}, standings) == 2


def test_a_best_node_without_the_log_does_not_block_the_second_best() -> None:
    bench, standings = leading(), {2: Standing(1, 160), 3: Standing(2, 160)}
    for _ in range(SETTLE_S + 2):
        for peer in (2, 3):
            bench.node.send_ping_request(peer)
        pongs = [(peer, bench.network.take(Ping, peer)[-1].nonce) for peer in (2, 3)]
        bench.turn(*[(peer, Pong(nonce, 0, standing=standings[peer])) for peer, nonce in pongs])
        for _ in range(2):
            bench.clock.now += 500
            bench.ack(2, pongs=False)  # node 3 acknowledges nothing
    assert bench.network.take(TimeoutNow, 2) and not bench.network.take(TimeoutNow, 3)


def test_a_failed_transfer_is_not_repeated_soon() -> None:
    bench, standings = leading(), {3: Standing(1, 160)}
    assert transfer_within(SETTLE_S + 2, bench, FAR, standings) == 3
    assert transfer_within(HOLD_S - 2, bench, FAR, standings) is None
    assert transfer_within(4, bench, FAR, standings) == 3


def test_a_node_that_was_handed_the_leadership_keeps_it_for_the_stated_time() -> None:
    bench, standings = following(), {2: Standing(1, 90)}
    bench.turn((2, TimeoutNow(1)))
    bench.turn((2, RequestVoteResponse(2, True)))
    assert bench.state.role is Role.LEADER
    assert transfer_within(HOLD_S - 1, bench, FAR, standings) is None
    assert transfer_within(3, bench, FAR, standings) == 2


@pytest.mark.parametrize(
    ("standings", "target"),
    [
        ({2: Standing(0, 90)}, None),
        ({2: Standing(0, 90), 3: Standing(-1, 90)}, 2),
        ({2: Standing(1, 300)}, 2),
    ],
)
def test_raft_transfer_lasts_unless_a_node_has_a_priority(
    standings: dict[int, Standing], target: int | None
) -> None:
    bench = following()
    bench.turn((2, TimeoutNow(1, manual=True)))
    bench.turn((2, RequestVoteResponse(2, True)))
    assert transfer_within(HOLD_S - 1, bench, FAR, standings) is None
    assert transfer_within(HOLD_S, bench, FAR, standings) == target


def test_raft_transfer_lasts_only_until_the_next_election() -> None:
    bench, standings = following(), {2: Standing(0, 90)}
    bench.turn((2, TimeoutNow(1, manual=True)))
    bench.turn((2, RequestVoteResponse(2, True)))
    bench.follow(3)
    bench.lead()
    assert transfer_within(HOLD_S + 2, bench, FAR, standings) == 2


@pytest.mark.parametrize("manual", [True, False])
def test_the_target_learns_whether_a_client_asked_for_the_transfer(manual: bool) -> None:
    bench = leading()
    if manual:
        bench.submit([b"TRANSFER", b"2"])
    else:
        bench.core.transfer(2, bench.clock.now)
    bench.ack()
    assert bench.network.take(TimeoutNow, 2) == [TimeoutNow(bench.state.term, manual)]


@pytest.mark.parametrize(
    ("fsync_ms", "target"),
    [({1: 1, 3: 400}, None), ({3: 400}, None), ({1: 1, 3: 60}, 3), ({1: 150, 3: 200}, 3)],
)
def test_a_preferred_node_with_a_slow_disk_does_not_get_the_leadership(
    fsync_ms: dict[int, float], target: int | None
) -> None:
    bench, standings = leading(), {3: Standing(1, 160)}
    one_second(bench, FAR, standings, fsync_ms=fsync_ms)
    assert transfer_within(2 * SETTLE_S, bench, FAR, standings) == target, "also while nothing is written"
    if target is None:
        assert transfer_within(SETTLE_S + 2, bench, FAR, standings, fsync_ms={3: 1}) == 3


def test_a_preferred_node_that_stalls_does_not_get_the_leadership() -> None:
    bench, standings = leading(), {3: Standing(1, 1)}
    for _ in range(3):
        assert transfer_within(SETTLE_S - 5, bench, {2: 1, 3: 1}, standings) is None
        assert transfer_within(1, bench, {2: 1, 3: 800}, standings) is None


def test_a_leader_whose_disk_stays_slow_hands_over_to_a_lower_priority() -> None:
    bench, standings = leading(), {2: Standing(-1, 160), 3: Standing(-2, 160)}
    slow = {1: 400.0, 2: 1.0, 3: 1.0}
    assert transfer_within(5, bench, FAR, standings, fsync_ms=slow) is None
    assert transfer_within(2 * SETTLE_S, bench, FAR, standings) is None
    assert transfer_within(SETTLE_S + 2, bench, FAR, standings, fsync_ms=slow) == 2


def seconds_until_it_leads_again(bench: Bench) -> int:
    """Node 3 leads and fails. Node 1 is elected, and node 3 is back at once."""
    bench.follow(3)
    bench.lead()
    return next(s for s in range(4000) if transfer_within(1, bench, FAR, {3: Standing(1, 160)}))


@pytest.mark.proof
def test_a_preferred_node_waits_longer_after_each_failure() -> None:
    bench, first_s = following(), BACKOFF_MS / 1000
    waits = [seconds_until_it_leads_again(bench) for _ in range(3)]
    assert waits == pytest.approx([first_s, 3 * first_s, 9 * first_s], abs=2)
    bench.follow(3)
    bench.turn((3, bench.heartbeat(3)), after_ms=FORGET_MS)
    assert seconds_until_it_leads_again(bench) == pytest.approx(first_s, abs=2)


@pytest.mark.parametrize("transfer", [True, False])
def test_a_failure_counts_under_any_leader_but_a_transfer_does_not(transfer: bool) -> None:
    bench = following(3)
    bench.turn((2, RequestVote(2, 2, 0, 0, transfer=transfer)))
    bench.follow(2, term=2)
    bench.lead()
    assert transfer_within(SETTLE_S + 2, bench, FAR, {3: Standing(1, 160)}) == (3 if transfer else None)


def test_each_failed_transfer_counts_as_a_failure() -> None:
    bench, standings = leading(), {3: Standing(1, 160)}
    assert transfer_within(SETTLE_S + 2, bench, FAR, standings) == 3
    assert transfer_within(HOLD_S + 2, bench, FAR, standings) == 3
    assert transfer_within(int(3 * BACKOFF_MS / 1000) - 2, bench, FAR, standings) is None
    assert transfer_within(6, bench, FAR, standings) == 3


def test_a_target_that_campaigns_and_loses_has_failed() -> None:
    bench, standings = leading(), {3: Standing(1, 160)}
    for wait_s in (SETTLE_S, HOLD_S):
        assert transfer_within(wait_s + 2, bench, FAR, standings) == 3
        bench.turn((3, RequestVote(bench.state.term + 1, 3, 0, 0, transfer=True)))
        bench.lead()
    assert transfer_within(int(3 * BACKOFF_MS / 1000) - 5, bench, FAR, standings) is None


def test_a_node_that_would_hand_over_to_a_faster_disk_does_not_get_the_leadership() -> None:
    """Otherwise the leadership would circle: to node 3 and back to node 1 by priority, to node 2 by disk."""
    bench, standings = leading(), {2: Standing(-1, 160), 3: Standing(1, 160)}
    assert transfer_within(2 * SETTLE_S, bench, FAR, standings, fsync_ms={1: 90, 2: 40, 3: 150}) is None


@pytest.mark.parametrize(
    ("usual_ms", "now_ms", "target"),
    [(1, 800, None), (1, 200, None), (220, 800, None), (220, 300, 3), (800, 800, 3)],
)
def test_a_priority_counts_only_at_the_usual_round_trip(
    usual_ms: int, now_ms: int, target: int | None
) -> None:
    bench = leading()
    assert transfer_within(4, bench, {2: 1, 3: usual_ms}, {3: Standing(1, usual_ms)}) is None
    assert transfer_within(HOLD_S, bench, {2: 1, 3: now_ms}, {3: Standing(1, now_ms)}) == target
    if target is None:
        assert transfer_within(SETTLE_S + 5, bench, {2: 1, 3: usual_ms}, {3: Standing(1, usual_ms)}) == 3


def test_a_longer_route_that_lasts_becomes_the_usual_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link_history, "HOUR_MS", 1000)
    bench, standings = leading(), {3: Standing(1, 200)}
    assert transfer_within(4, bench, NEAR, standings) is None
    assert (
        transfer_within(link_history.REMEMBERED_HOURS + SETTLE_S - 2, bench, {2: 1, 3: 200}, standings)
        is None
    )
    assert transfer_within(5, bench, {2: 1, 3: 200}, standings) == 3


@pytest.mark.parametrize(("round_trips", "target"), [({2: 400, 3: 400}, 2), ({2: 1, 3: 400}, None)])
def test_a_preferred_leader_hands_over_if_its_way_to_a_majority_degrades(
    round_trips: dict[int, int], target: int | None
) -> None:
    bench, standings = leading(), {2: Standing(-1, 1), 3: Standing(-1, 1)}
    assert transfer_within(4, bench, NEAR, standings) is None
    assert transfer_within(DISTANCE_SAMPLES + SETTLE_S + 2, bench, round_trips, standings) == target


def test_a_node_that_would_hand_over_because_of_another_link_does_not_get_the_leadership() -> None:
    assert transfer_within(2 * SETTLE_S, leading(), FAR, {3: Standing(1, 220, degraded=True)}) is None
