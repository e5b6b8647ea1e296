"""Leader election (paper 5.2, 5.4.1), with PreVote (thesis 9.6) and CheckQuorum (thesis 6.2).

One rule goes beyond the paper. Raft assumes stable storage, so a server that has lost its disk must not vote.
To detect such a loss, each data directory has a random id, its *identity*, which the leader records in the
configuration. An election that takes place before any identity is recorded *founds* (creates) the cluster.
It needs the votes of all voters, because a majority of empty servers may only have lost their disks.

With *lease reads* (thesis 6.4.1), a leader serves reads without contacting a quorum. In return, each follower
promises not to vote for some time after each heartbeat.
"""

from __future__ import annotations

from .configuration import Configuration
from .messages import Entry, EntryKind, RequestVote, RequestVoteResponse
from .replication import maybe_commit
from .state import CoreState, Role


def on_election_timeout(state: CoreState) -> None:
    """Start a pre-vote, because no leader has been in contact for an election timeout (paper 5.2).

    A node that may not campaign only forgets its leader and restarts the timeout."""
    if not may_campaign(state):
        if state.leader_id is not None or state.role is not Role.FOLLOWER:
            state.become_follower(
                state.term, None, f"leader {state.leader_id} is silent in term {state.term}"
            )
        state.reset_election_timeout()
        return

    start_pre_vote(state)


def may_campaign(state: CoreState) -> bool:
    """Return whether this node may campaign. A voter may campaign, and a learner may not.

    A voter that the newest configuration removes may still campaign until it knows that this configuration
    is committed. It may be the only node with that entry, and then no other node can win (thesis 4.2.2).
    Such a candidate does not count its own vote."""
    # Only the newest configuration can be uncommitted. The one before it is therefore committed, and has
    # replaced all older configurations.
    for _, configuration in reversed(state.configurations[-2:]):
        if state.node_id in configuration.voters:
            return may_vote_for_itself(state, configuration)
    return False


def may_vote_for_itself(state: CoreState, configuration: Configuration) -> bool:
    """Return whether this node's identity allows it to vote for itself. See also identity_allows_vote().

    A server that has lost its disk receives the log again. While it does, each old configuration is briefly
    its current one. The server must not elect itself, even if it was the only voter in one of them.

    If the node's identity is not recorded, the node may vote for itself only to found a cluster. A node that
    has seen an existing cluster (`state.founded`) belongs to that cluster or will join it, so it must not
    found another."""
    recorded_identity = configuration.identity_of(state.node_id)
    # A recorded identity must match. Tests of the bare algorithm run nodes without any identity. Both values
    # are then "", and the node may vote.
    if recorded_identity or not state.identity:
        return recorded_identity == state.identity

    return not state.founded and not configuration.is_founded()


def start_pre_vote(state: CoreState) -> None:
    """Ask every voter whether it would vote for this node in the next term (thesis 9.6)."""
    reason = "suspected" if state.leader_suspected else "silent"
    if state.role is Role.FOLLOWER:
        leader = f"leader {state.leader_id} is {reason}" if state.leader_id is not None else "no leader known"
        state.effects.log_lines.append(f"{leader} in term {state.term}: asking for pre-votes")

    state.become_pre_candidate()
    if state.configuration.has_quorum((state.node_id,)):  # This node is the only voter.
        start_election(state)
        return
    _ask_for_votes(state, state.term + 1, pre_vote=True)


def start_election(state: CoreState, *, transfer: bool = False) -> None:
    """Become a candidate and request votes (paper 5.2).

    The requests are sent only after the new term and this node's own vote are on disk. `transfer` is true if
    the leader has requested this election, in order to transfer leadership (thesis 3.10).
    """
    state.become_candidate()
    state.effects.log_lines.append(f"candidate in term {state.term}: asking for votes")

    if state.configuration.has_quorum((state.node_id,)):  # This node is the only voter.
        win_election(state)
        return
    _ask_for_votes(state, state.term, pre_vote=False, transfer=transfer)


def _ask_for_votes(state: CoreState, term: int, *, pre_vote: bool, transfer: bool = False) -> None:
    last_index = state.log.last_index
    last_term = state.log.last_term
    founding = not state.configuration.is_founded()

    for voter in state.configuration.voters:
        if voter != state.node_id:
            recorded_identity = state.configuration.identity_of(voter)
            request = RequestVote(
                term, state.node_id, last_index, last_term, pre_vote, transfer, recorded_identity, founding
            )
            state.effects.messages.append((voter, request))


def handle_request_vote(state: CoreState, sender: int, request: RequestVote) -> None:
    """Handle a RequestVote RPC (paper figure 2, the log check of 5.4.1, and thesis 4.2.3 and 9.6)."""
    if request.pre_vote:
        handle_pre_vote(state, sender, request)
        return

    protects_leader = state.lease_forbids_vote() or (
        request.term > state.term and would_disrupt_leader(state, sender)
    )
    if protects_leader and not request.transfer:
        # A server that is in contact with its leader, or has promised not to vote, ignores candidates. The
        # exception is an election that the leader has requested (thesis 4.2.3).
        return

    if request.term > state.term:
        state.become_follower(request.term, None, f"term {request.term} begins: {sender} is a candidate")

    granted = (
        request.term == state.term
        and state.voted_for in (None, sender)
        and identity_allows_vote(state, request)
        and state.log.is_up_to_date(request.last_log_index, request.last_log_term)
    )
    if granted:
        if state.voted_for is None:
            state.voted_for = sender
            state.save_hard_state()
            state.effects.log_lines.append(f"vote for {sender} in term {state.term}")
        state.reset_election_timeout()

    state.effects.messages.append((sender, RequestVoteResponse(state.term, granted)))


def would_disrupt_leader(state: CoreState, candidate: int) -> bool:
    """Return whether a vote for the candidate would disrupt a live leader.

    If the candidate is the leader itself, it has stepped down, and there is no leader to protect."""
    return candidate != state.leader_id and state.leader_is_alive()


def identity_allows_vote(state: CoreState, request: RequestVote) -> bool:
    """Return whether this server's identity allows it to vote for the candidate.

    A server that has lost its disk could contradict its earlier votes and acknowledgements (paper 5.2 and
    5.4.1 assume stable storage). The rules are:

    - The server may vote if its current identity is recorded in its own configuration or in the candidate's.
      The candidate's configuration counts because a server that has been down may lack that record.
    - Otherwise, the server may not vote if either configuration records a different identity for it.
    - If neither configuration records an identity for it, the server may vote only to found the cluster.
      It must be a voter in its own configuration, and must never have seen an existing cluster. The
      candidate's configuration must record no voter's identity.

    A candidate with a non-empty log can still found the cluster. The leader that wrote the log may have died
    before it recorded any identity, and without votes there would never be another leader.
    """
    recorded_identity = state.configuration.identity_of(state.node_id)
    if state.identity in (recorded_identity, request.voter_identity):
        return True

    may_found = not recorded_identity and not request.voter_identity and not state.founded
    return may_found and request.founding and state.node_id in state.configuration.voters


def handle_pre_vote(state: CoreState, sender: int, request: RequestVote) -> None:
    """Reply whether this node would vote for the sender. The term and the vote do not change (thesis 9.6)."""
    willing = (
        request.term > state.term
        and identity_allows_vote(state, request)
        and not state.lease_forbids_vote()
        and not would_disrupt_leader(state, sender)
    )
    granted = willing and state.log.is_up_to_date(request.last_log_index, request.last_log_term)
    term = request.term if granted else state.term
    state.effects.messages.append((sender, RequestVoteResponse(term, granted, True)))

    if granted:
        _withdraw_for_rival(state, sender, request)
    elif willing and (state.role is Role.PRE_CANDIDATE or state.leader_id is not None):
        # Neither node is in contact with a leader, and this node's log is more up-to-date than the sender's.
        # So this node is the better candidate, and campaigns now instead of waiting for its timeout.
        state.election_deadline_ms = state.now
    elif sender == state.leader_id and request.term > state.term:
        # The leader has stepped down, so stop following it. Otherwise any bytes that arrive from it would
        # count as a heartbeat (replication.handle_partial_message). With lease reads, each heartbeat renews
        # this node's promise not to vote, so the promise would never expire.
        state.become_follower(state.term, None, f"node {sender} no longer leads term {state.term}")


def _withdraw_for_rival(state: CoreState, rival: int, request: RequestVote) -> None:
    """Abandon this node's pre-vote if the rival has a newer log, or an equal log and a lower id.

    Distant nodes often start their pre-votes within one round trip of each other. Both would win the
    pre-vote, and then split the vote. Each node receives the rival's request before the rival's reply to its
    own request. It can therefore withdraw before it wins the pre-vote, and only one of the two continues.

    A rival that cannot reach a majority must not block this node forever. The rule therefore applies only
    for two election timeouts after the last contact with a leader."""
    if state.now - state.last_leader_contact_ms > 2 * state.options.election_timeout_max_ms:
        return

    same_log = (request.last_log_index, request.last_log_term) == (state.log.last_index, state.log.last_term)
    # This node has granted the pre-vote, so a rival's log that differs is newer.
    if state.role is Role.PRE_CANDIDATE and (rival < state.node_id or not same_log):
        state.become_follower(state.term, None, f"giving way to node {rival} in term {state.term}")


def handle_request_vote_response(state: CoreState, sender: int, response: RequestVoteResponse) -> None:
    """Count a vote or a pre-vote (paper 5.2). Ignore the replies to an earlier campaign."""
    # A granted pre-vote echoes the next term, which has not begun. So only a rejection reveals a newer term.
    if not response.vote_granted and response.term > state.term:
        state.become_follower(response.term, None, f"term {response.term} seen at {sender}")
        return

    expected_role = Role.PRE_CANDIDATE if response.pre_vote else Role.CANDIDATE
    expected_term = state.term + 1 if response.pre_vote else state.term
    if state.role is not expected_role or (response.vote_granted and response.term != expected_term):
        return

    # A delayed rejection does not cancel a vote that the sender has granted.
    state.votes[sender] = response.vote_granted or state.votes.get(sender, False)
    if not has_enough_votes(state):
        return

    if response.pre_vote:
        start_election(state)
    else:
        win_election(state)


def has_enough_votes(state: CoreState) -> bool:
    """Return whether a majority has voted for this node, or all voters if the election founds the cluster.

    A server with the log of an existing cluster never votes for a founder, whose log is older."""
    configuration = state.configuration
    granted = {voter for voter, is_granted in state.votes.items() if is_granted}
    if state.is_founding():
        return granted.issuperset(configuration.voters)
    return configuration.has_quorum(granted)


def win_election(state: CoreState) -> None:
    """Become the leader, and append a no-op to commit the entries of earlier terms (paper 5.4.2 and 8)."""
    state.become_leader()
    state.append([Entry(state.log.last_index + 1, state.term, EntryKind.NOOP, b"")])
    maybe_commit(state)


def suspect_leader(state: CoreState, peer: int) -> None:
    """Start the pre-vote early if `peer`, whose process seems to be dead, is this node's leader.

    A false suspicion is harmless, because nodes that are still in contact with the leader reject the
    pre-vote. With lease reads, a server promises not to vote for some time after each heartbeat, so this
    node waits until its promise has expired.
    """
    if state.role is not Role.FOLLOWER or state.leader_id != peer:
        return

    earliest_ms = state.now
    if state.options.lease_reads:
        earliest_ms = max(earliest_ms, state.last_leader_contact_ms + state.options.election_timeout_min_ms)
    elif not state.leader_suspected:
        state.leader_suspected = True
        state.effects.log_lines.append(f"leader {peer} of term {state.term} is suspected dead")

    # The random delay keeps the followers from all starting their pre-votes at the same moment.
    deadline_ms = earliest_ms + state.options.heartbeat_interval_ms * state.rng.random()
    state.election_deadline_ms = min(state.election_deadline_ms, deadline_ms)


def check_quorum(state: CoreState) -> None:
    """Step down if no majority has replied to this leader for an election timeout (thesis 6.2)."""
    if state.has_recent_quorum():  # a cached shortcut, which uses the shortest election timeout
        return

    silent_ms = state.now - state.quorum_contact_ms()
    if silent_ms >= state.options.election_timeout_max_ms:
        reason = f"stepped down in term {state.term}: no quorum for {silent_ms:.0f} ms"
        state.become_follower(state.term, None, reason)
