"""Leader election (paper 5.2, 5.4.1), PreVote (thesis 9.6), CheckQuorum (thesis 6.2)."""

from __future__ import annotations

from super_node.raft.core.configuration import Configuration
from super_node.raft.core.messages import Entry, EntryKind, RequestVote, RequestVoteResponse
from super_node.raft.core.replication import maybe_commit
from super_node.raft.core.state import CoreState, Role


def on_election_timeout(state: CoreState) -> None:
    """The election timeout passed without word from a leader (paper 5.2)."""
    if not may_campaign(state):
        if state.leader_id is not None or state.role is not Role.FOLLOWER:
            state.become_follower(
                state.term, None, f"leader {state.leader_id} is silent in term {state.term}"
            )
        state.reset_election_timeout()
        return
    start_pre_vote(state)


def may_campaign(state: CoreState) -> bool:
    """Voters may; a learner never may. A voter that the newest configuration removes still may, while that is
    not known to be committed: perhaps nobody else has its entry, and then nobody can win against it (thesis
    4.2.2). It does not count its own vote. All but the last two configurations are committed history."""
    for _, configuration in reversed(state.configurations[-2:]):
        if state.node_id in configuration.voters:
            return may_vote_for_itself(state, configuration)
    return False


def may_vote_for_itself(state: CoreState, configuration: Configuration) -> bool:
    """The rule of keeps_its_promises for one's own vote. A server that has lost its disk and gets the log
    anew meets old configurations on the way, perhaps one in which it was the only voter: it must not elect
    itself there. And one that knows of a cluster belongs to it, or will: it founds no second one."""
    recorded = configuration.identity_of(state.node_id)
    if recorded or not state.identity:
        return recorded == state.identity
    return not state.founded and not any(configuration.identity_of(voter) for voter in configuration.voters)


def start_pre_vote(state: CoreState) -> None:
    """Ask every voter whether it would vote for this node in the next term (thesis 9.6)."""
    reason = "suspected" if state.leader_suspected else "silent"
    if state.role is Role.FOLLOWER:
        leader = f"leader {state.leader_id} is {reason}" if state.leader_id is not None else "no leader known"
        state.effects.news.append(f"{leader} in term {state.term}: asking for pre-votes")
    state.become_pre_candidate()
    if state.configuration.has_quorum((state.node_id,)):
        start_election(state)
        return
    _ask_for_votes(state, state.term + 1, pre_vote=True)


def start_election(state: CoreState, *, transfer: bool = False) -> None:
    """Become a candidate and ask for votes (paper 5.2). The requests leave after the vote is on disk.

    transfer: the leader asked for it (thesis 3.10).
    """
    state.become_candidate()
    state.effects.news.append(f"candidate in term {state.term}: asking for votes")
    if state.configuration.has_quorum((state.node_id,)):
        win_election(state)
        return
    _ask_for_votes(state, state.term, pre_vote=False, transfer=transfer)


def _ask_for_votes(state: CoreState, term: int, *, pre_vote: bool, transfer: bool = False) -> None:
    last_index, last_term = state.log.last_index, state.log.last_term
    founding = not any(state.configuration.identity_of(voter) for voter in state.configuration.voters)
    for voter in state.configuration.voters:
        if voter != state.node_id:
            recorded = state.configuration.identity_of(voter)
            request = RequestVote(
                term, state.node_id, last_index, last_term, pre_vote, transfer, recorded, founding
            )
            state.effects.messages.append((voter, request))


def handle_request_vote(state: CoreState, sender: int, request: RequestVote) -> None:
    """RequestVote RPC, receiver (paper figure 2; 5.4.1 for the log check; thesis 4.2.3 and 9.6)."""
    if request.pre_vote:
        answer_pre_vote(state, sender, request)
        return
    loyal = state.lease_forbids_vote() or (request.term > state.term and keeps_its_leader(state, sender))
    if loyal and not request.transfer:
        return  # thesis 4.2.3: a server that hears its leader lets nobody disturb it
    if request.term > state.term:
        state.become_follower(request.term, None, f"term {request.term} begins: {sender} is a candidate")
    granted = (
        request.term == state.term
        and state.voted_for in (None, sender)
        and keeps_its_promises(state, request)
        and state.log.is_up_to_date(request.last_log_index, request.last_log_term)
    )
    if granted:
        if state.voted_for is None:
            state.voted_for = sender
            state.save_hard_state()
            state.effects.news.append(f"vote for {sender} in term {state.term}")
        state.reset_election_timeout()
    state.effects.messages.append((sender, RequestVoteResponse(state.term, granted)))


def keeps_its_leader(state: CoreState, candidate: int) -> bool:
    """Whether a vote for the candidate would disturb a living leader. A leader that asks for votes itself
    leads no longer: against its own request there is nothing to protect."""
    return candidate != state.leader_id and state.leader_is_alive()


def keeps_its_promises(state: CoreState, request: RequestVote) -> bool:
    """Whether this server may vote, as far as it can know: one that has lost its disk would break the
    promises that it gave before (paper 5.2 and 5.4.1 rest on stable storage).

    It may if its own or the candidate's configuration has recorded the identity of its data directory; the
    candidate's, since who was away for long does not know its own record. It may not if they have recorded
    another. If neither has any, it votes only at a founding: as a founding voter, for a candidate that knows
    of no voter's recorded disk at all. (A log proves nothing: its leader may have died before it recorded
    anybody, and if nobody voted then there would never be another.)
    """
    recorded = state.configuration.identity_of(state.node_id)
    if state.identity in (recorded, request.voter_identity):
        return True
    unknown = not recorded and not request.voter_identity and not state.founded
    return unknown and request.founding and state.node_id in state.configuration.voters


def answer_pre_vote(state: CoreState, sender: int, request: RequestVote) -> None:
    """Would this node vote so? Neither term nor vote changes by being asked (thesis 9.6)."""
    willing = (
        request.term > state.term
        and keeps_its_promises(state, request)
        and not state.lease_forbids_vote()
        and not keeps_its_leader(state, sender)
    )
    granted = willing and state.log.is_up_to_date(request.last_log_index, request.last_log_term)
    term = request.term if granted else state.term
    state.effects.messages.append((sender, RequestVoteResponse(term, granted, True)))
    if granted:
        _give_way(state, sender, request)
    elif willing and (state.role is Role.PRE_CANDIDATE or state.leader_id is not None):
        # Both nodes have lost the leader, and only this one has the log to succeed it.
        state.election_deadline_ms = state.now
    elif sender == state.leader_id and request.term > state.term:
        # Otherwise its unfinished messages would still count as heartbeats, and renew a promise for ever.
        state.become_follower(state.term, None, f"node {sender} no longer leads term {state.term}")


def _give_way(state: CoreState, rival: int, request: RequestVote) -> None:
    """Withdraw from a pre-vote for a rival with a longer log, or with an equal log and a lower id.

    Distant nodes often begin within one round trip of each other. Both would win the pre-vote, and then split
    the vote. The rival's request arrives before its reply, so that only one of the two goes on.

    A rival that reaches no majority must not block this node for ever, so this rule applies only to the first
    attempts after the loss of a leader."""
    if state.now - state.last_leader_contact_ms > 2 * state.options.election_timeout_max_ms:
        return
    same_log = (request.last_log_index, request.last_log_term) == (state.log.last_index, state.log.last_term)
    if state.role is Role.PRE_CANDIDATE and (rival < state.node_id or not same_log):
        state.become_follower(state.term, None, f"giving way to node {rival} in term {state.term}")


def handle_request_vote_response(state: CoreState, sender: int, response: RequestVoteResponse) -> None:
    """Count a vote or a pre-vote (paper 5.2). Answers to an earlier campaign are ignored."""
    if not response.vote_granted and response.term > state.term:
        state.become_follower(response.term, None, f"term {response.term} seen at {sender}")
        return
    campaigning = Role.PRE_CANDIDATE if response.pre_vote else Role.CANDIDATE
    asked_term = state.term + 1 if response.pre_vote else state.term
    if state.role is not campaigning or (response.vote_granted and response.term != asked_term):
        return
    state.votes[sender] = response.vote_granted or state.votes.get(sender, False)
    if not state.configuration.has_quorum(voter for voter, granted in state.votes.items() if granted):
        return
    if response.pre_vote:
        start_election(state)
    else:
        win_election(state)


def win_election(state: CoreState) -> None:
    """Take office: a no-op commits what earlier terms left (paper 5.4.2, section 8)."""
    state.become_leader()
    state.append([Entry(state.log.last_index + 1, state.term, EntryKind.NOOP, b"")])
    maybe_commit(state)


def suspect_leader(state: CoreState, peer: int) -> None:
    """The node has a sign that its leader's process died: bring the election forward through PreVote.

    A wrong suspicion disturbs nobody: the others still hear the leader and give no pre-vote. With lease reads
    a server must keep its promise not to vote for a while after each heartbeat, so it waits that long.
    """
    if state.role is not Role.FOLLOWER or state.leader_id != peer:
        return
    earliest = state.now
    if state.options.lease_reads:
        earliest = max(earliest, state.last_leader_contact_ms + state.options.election_timeout_min_ms)
    elif not state.leader_suspected:
        state.leader_suspected = True
        state.effects.news.append(f"leader {peer} of term {state.term} is suspected dead")
    soon = earliest + state.options.heartbeat_interval_ms * state.rng.random()
    state.election_deadline_ms = min(state.election_deadline_ms, soon)


def check_quorum(state: CoreState) -> None:
    """A leader that a majority has not answered for an election timeout steps down (thesis 6.2)."""
    if state.quorum_is_near():
        return
    silent_ms = state.now - state.quorum_contact_ms()
    if silent_ms >= state.options.election_timeout_max_ms:
        why = f"stepped down in term {state.term}: no quorum for {silent_ms:.0f} ms"
        state.become_follower(state.term, None, why)
