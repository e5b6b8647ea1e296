"""Who may disturb a leader: PreVote (thesis 9.6), stickiness (4.2.3), CheckQuorum (6.2), suspicion."""

from __future__ import annotations

import pytest

from super_node.raft.core.effects import HardState
from super_node.raft.core.messages import RequestVote, RequestVoteResponse
from super_node.raft.core.state import CoreOptions, Role
from tests.raft.core.lab import HEARTBEAT, TIMEOUT_MAX, TIMEOUT_MIN, Lab, append, ask_vote, leader_alone


def test_a_pre_vote_is_not_a_vote() -> None:
    lab = Lab(up=[1])
    lab.campaign(1)
    lab.receive(1, 2, RequestVoteResponse(1, True, True))
    lab.receive(1, 3, RequestVoteResponse(1, True, True))
    assert lab.state(1).role is Role.CANDIDATE


@pytest.mark.parametrize("pre_vote", [True, False])
def test_a_server_that_hears_its_leader_gives_no_vote(pre_vote: bool) -> None:
    lab = Lab(up=[1], hard_states={1: HardState(1)})
    lab.receive(1, 2, append(1, 0, 0))
    lab.now += TIMEOUT_MIN - 1
    answer = ask_vote(lab, 1, 3, RequestVote(9, 3, 9, 8, pre_vote))
    assert answer is None or not answer.vote_granted
    assert lab.state(1).term == 1
    lab.now += 1
    answer = ask_vote(lab, 1, 3, RequestVote(9, 3, 9, 8, pre_vote))
    assert answer is not None and answer.vote_granted


@pytest.mark.parametrize("pre_vote", [True, False])
def test_a_leader_with_a_quorum_lets_nobody_disturb_it(pre_vote: bool) -> None:
    lab = leader_alone()
    answer = ask_vote(lab, 1, 3, RequestVote(9, 3, 9, 8, pre_vote))
    assert answer is None or not answer.vote_granted
    assert (lab.state(1).role, lab.state(1).term) == (Role.LEADER, 1)


@pytest.mark.parametrize("pre_vote", [True, False])
def test_the_known_leader_itself_gets_the_vote_it_asks_for(pre_vote: bool) -> None:
    """hashicorp/raft 497108f: who asks for votes leads no longer, so there is nothing to protect."""
    lab = Lab(up=[1], hard_states={1: HardState(1)})
    lab.receive(1, 2, append(1, 0, 0))
    assert lab.state(1).leader_id == 2
    answer = ask_vote(lab, 1, 2, RequestVote(2, 2, 0, 0, pre_vote))
    assert answer is not None and answer.vote_granted


def test_a_leader_that_was_paused_steps_down_before_it_speaks() -> None:
    lab = leader_alone()
    lab.clear()
    lab.advance(10 * TIMEOUT_MAX)
    assert lab.state(1).role is Role.FOLLOWER
    assert not any(lab.links.values())


# --- suspicion: the node's pings say that the leader is dead --------------------------------------------


def test_a_suspicion_of_another_node_than_the_leader_changes_nothing() -> None:
    lab = Lab()
    lab.elect(1)
    lab.exchange()
    before = lab.nodes[3].running.next_deadline_ms()
    lab.nodes[3].suspect(2)
    lab.nodes[1].suspect(1)
    assert lab.nodes[3].running.next_deadline_ms() == before
    assert lab.state(1).role is Role.LEADER


def test_the_next_heartbeat_clears_a_suspicion() -> None:
    lab = Lab(up=[1])
    lab.receive(1, 2, append(1, 0, 0))
    lab.nodes[1].suspect(2)
    lab.receive(1, 2, append(1, 0, 0))
    answer = ask_vote(lab, 1, 3, RequestVote(2, 3, 9, 9, True))
    assert answer is not None and not answer.vote_granted
    assert lab.nodes[1].running.next_deadline_ms() >= lab.now + TIMEOUT_MIN


def test_with_lease_reads_a_suspicion_waits_until_the_promise_has_passed() -> None:
    lab = Lab(up=[1], options=CoreOptions(TIMEOUT_MIN, TIMEOUT_MAX, HEARTBEAT, lease_reads=True))
    lab.now += TIMEOUT_MAX
    lab.receive(1, 2, append(1, 0, 0))
    lab.nodes[1].suspect(2)
    answer = ask_vote(lab, 1, 3, RequestVote(2, 3, 9, 9, True))
    assert answer is not None and not answer.vote_granted
    lab.advance(TIMEOUT_MIN - 1)
    assert lab.state(1).role is Role.FOLLOWER
    lab.advance(HEARTBEAT + 1)
    assert lab.state(1).role is Role.PRE_CANDIDATE
