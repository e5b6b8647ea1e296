"""What the core does for distant peers: timeouts, leases, rival candidates, reads and long messages."""

from __future__ import annotations

import pytest

from super_node.raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    RequestVote,
    RequestVoteResponse,
)
from super_node.raft.core.reads import lease_until_ms
from super_node.raft.core.state import ROUND_GAP_MS, CoreOptions, Role
from tests.raft.core.lab import HEARTBEAT, TIMEOUT_MAX, TIMEOUT_MIN, Lab, acknowledge_all, leader_alone

LEASES = CoreOptions(TIMEOUT_MIN, TIMEOUT_MAX, HEARTBEAT, lease_reads=True)


def times(options: CoreOptions) -> tuple[float, ...]:
    return (
        options.election_timeout_min_ms,
        options.election_timeout_max_ms,
        options.heartbeat_interval_ms,
        options.request_deadline_ms,
    )


@pytest.mark.parametrize(
    ("round_trip_ms", "expected"),
    [(0, (300, 600, 60, 600)), (100, (450, 800, 100, 1600)), (350, (825, 1300, 150, 4100))],
)
def test_the_times_follow_the_latest_round_trip_from_the_configured_floor(
    round_trip_ms: float, expected: tuple[float, ...]
) -> None:
    assert times(CoreOptions().for_distance(900).for_distance(round_trip_ms)) == expected


def test_a_lease_does_not_grow_with_what_the_leader_has_measured() -> None:
    """Its followers may have measured nothing, and vote after the configured timeout."""
    lab = leader_alone(options=LEASES)
    lab.nodes[1].running.set_round_trip(1000)
    lab.advance(HEARTBEAT, 1)
    acknowledge_all(lab, 2)
    assert lease_until_ms(lab.state(1)) == lab.now + 0.9 * TIMEOUT_MIN


def test_a_follower_keeps_its_promise_when_its_round_trips_shrink() -> None:
    lab = Lab(options=LEASES)
    lab.nodes[2].running.set_round_trip(1000)
    lab.elect(1)
    lab.nodes[2].running.set_round_trip(0)
    lab.advance(TIMEOUT_MIN - 1, 2)
    assert lab.state(2).lease_forbids_vote()


def without_leader(*, longer_log: int | None = None) -> Lab:
    """Node 1 has led and crashed. Nodes 2 and 3 have not noticed yet that their timeouts have passed."""
    lab = Lab()
    lab.elect(1)
    if longer_log is not None:
        lab.propose(1, b"x")
        lab.deliver(1, longer_log)
    lab.crash(1)
    lab.clear()
    lab.now += TIMEOUT_MAX
    return lab


@pytest.mark.parametrize(("longer_log", "winner"), [(None, 2), (2, 2), (3, 3)])
def test_rivals_whose_requests_cross_do_not_split_the_vote(longer_log: int | None, winner: int) -> None:
    lab = without_leader(longer_log=longer_log)
    lab.tick(2)
    lab.tick(3)
    while lab.links[2, 3] or lab.links[3, 2]:  # both directions take equally long
        under_way = len(lab.links[2, 3]), len(lab.links[3, 2])
        lab.deliver(2, 3, under_way[0])
        lab.deliver(3, 2, under_way[1])
    assert (lab.state(winner).role, lab.state(winner).term) == (Role.LEADER, 2)


def test_a_node_that_refuses_a_shorter_log_campaigns_at_once() -> None:
    lab = without_leader(longer_log=3)
    lab.tick(3)
    lab.clear()  # its first attempt fails, and its next one is a whole timeout away
    lab.tick(2)
    lab.deliver(2, 3)
    lab.tick(3)
    lab.exchange(2, 3)
    assert lab.state(3).role is Role.LEADER


def test_a_rival_that_cannot_win_does_not_block_the_election_for_ever() -> None:
    lab = without_leader()
    log = lab.state(3).log
    rival = RequestVote(2, 2, log.last_index, log.last_term, True)
    for _ in range(3):
        lab.advance(TIMEOUT_MAX, 3)
        lab.receive(3, 2, rival)
        lab.receive(3, 1, RequestVoteResponse(2, True, True))
        if lab.state(3).role is Role.CANDIDATE:
            return
    pytest.fail("node 3 gives way for ever")


def test_a_read_does_not_wait_for_the_replies_to_an_earlier_round() -> None:
    lab = leader_alone()
    lab.advance(HEARTBEAT, 1)
    (heartbeat,) = lab.sent(1, 2, AppendEntries)
    read = lab.read(1)
    assert lab.state(1).round_due_ms() == lab.now + ROUND_GAP_MS
    lab.advance(ROUND_GAP_MS, 1)
    (own,) = lab.sent(1, 2, AppendEntries)
    lab.receive(1, 2, AppendEntriesResponse(1, True, 1, heartbeat.round))
    assert lab.was_read(1, read) is None, "that round began before the read"
    lab.receive(1, 2, AppendEntriesResponse(1, True, 1, own.round))
    assert lab.was_read(1, read) == 1


def test_a_message_that_takes_many_timeouts_to_arrive_causes_no_election() -> None:
    lab = Lab()
    lab.elect(1)
    lab.blocked |= {(1, 2), (1, 3)}  # nothing complete arrives
    index, read = lab.propose(1, b"large"), lab.read(1)
    for _ in range(50):
        lab.advance(HEARTBEAT)
        for follower in (2, 3):
            lab.nodes[follower].running.receiving(1, lab.now)
            lab.settle(follower)
        lab.exchange()
    assert [lab.state(each).leader_id for each in (1, 2, 3)] == [1, 1, 1]
    assert index is not None and lab.state(1).commit_index < index and lab.was_read(1, read) is None


def test_a_long_message_from_another_follower_is_no_heartbeat() -> None:
    lab = without_leader()
    lab.nodes[2].running.receiving(3, lab.now)
    lab.tick(2)
    assert lab.state(2).role is Role.PRE_CANDIDATE


@pytest.mark.parametrize("options", [None, LEASES], ids=["quorum reads", "leases"])
def test_long_messages_from_a_former_leader_do_not_prevent_an_election(options: CoreOptions | None) -> None:
    """Node 1 restarts before the others time out, and relays published messages to them."""
    lab = Lab(options=options)
    lab.elect(1)
    lab.crash(1)
    lab.start(1)
    for _ in range(50):
        lab.advance(HEARTBEAT)
        for follower in (2, 3):
            lab.nodes[follower].running.receiving(1, lab.now)
            lab.settle(follower)
        lab.exchange()
    assert Role.LEADER in [lab.state(each).role for each in (1, 2, 3)]
