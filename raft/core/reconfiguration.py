"""Cluster membership changes, one server at a time (thesis chapter 4).

The leader makes all changes. Once the cluster exists, a server can vote only if the configuration records its
*identity*, the random id of its data directory. This keeps a server that has lost its disk from voting
(raft/core/election.py).
"""

from __future__ import annotations

from .configuration import Configuration, ConfigurationFormatError, decode_configuration, encode_configuration
from .messages import Entry, EntryKind, TimeoutNow
from .replication import maybe_commit, send_append_entries
from .state import CoreState, Role


def change_configuration(state: CoreState, configuration: Configuration) -> int | str:
    """Append a configuration, which takes effect at once (thesis 4.1).

    Return the entry's index, or the reason for a refusal.

    The quorums of two configurations that differ by one voter always overlap. A change is still safe only
    under two conditions. The previous configuration must be committed, and an entry of the current term must
    be committed (Ongaro's correction of 2015). Otherwise a deposed leader's uncommitted configuration could
    return, and its quorum might not overlap with the quorum of this configuration.

    The configuration that founds the cluster changes no quorum, so it need not wait for a commit.
    """
    if state.role is not Role.LEADER:
        return "this node is not the leader"
    if state.transfer_target is not None:
        return f"leadership is being handed over to node {state.transfer_target}"
    only_founds = state.is_founding() and configuration.voters == state.configuration.voters
    if state.commit_index < state.term_first_index and not only_founds:
        return f"nothing of term {state.term} is committed yet"
    # `departing` is true until _finish_removal() has run, which can be just after the removal is committed.
    if state.configuration_index > state.commit_index or state.departing:
        return f"the change of entry {state.configuration_index} is not committed yet"

    if len(set(configuration.voters) ^ set(state.configuration.voters)) > 1:
        return "only one voter can come or go at a time"
    if not configuration.voters:
        return "a cluster needs a voter"
    # A core that was created without an identity does not check identities.
    if state.identity and (refusal := check_voter_identities(state.configuration, configuration)):
        return refusal

    data = encode_configuration(configuration)
    try:
        decode_configuration(data)  # Decoding validates the configuration.
    except ConfigurationFormatError as error:
        return str(error)

    index = state.log.last_index + 1
    state.append([Entry(index, state.term, EntryKind.CONFIGURATION, data)])
    maybe_commit(state)
    return index


def check_voter_identities(before: Configuration, after: Configuration) -> str | None:
    """Return why the change from `before` to `after` would leave too few nodes able to vote, or None.

    Once any voter's identity is recorded, a voter without a recorded identity grants no votes
    (election.identity_allows_vote)."""
    recorded = [voter for voter in after.voters if after.identity_of(voter)]
    unrecorded_new_voters = set(after.voters) - set(before.voters) - set(recorded)
    if unrecorded_new_voters:
        new_voter = next(iter(unrecorded_new_voters))
        return f"the data directory of node {new_voter} is not recorded yet"

    if recorded and not after.has_quorum(recorded):
        return f"of the voters' data directories only those of {recorded} are recorded: no quorum could vote"
    return None


def check_removal(state: CoreState, node_id: int) -> str | None:
    """Return why the member cannot be removed now, or None if it can be removed.

    A configuration takes effect as soon as it is appended (thesis 4.1). If no quorum of the new configuration
    responds, the change can be neither committed nor undone."""
    changed = state.configuration.without(node_id)
    if not changed.voters:
        return "the last voter cannot be removed"

    unresponsive = [
        voter for voter in changed.voters if voter != state.node_id and not _is_responsive(state, voter)
    ]
    responsive = set(changed.voters) - set(unresponsive)
    if node_id not in state.configuration.voters or changed.has_quorum(responsive):
        return None

    node_list = ", ".join(map(str, unresponsive))
    return f"without node {node_id} there would be no quorum: node {node_list} does not answer"


def _is_responsive(state: CoreState, peer: int) -> bool:
    """Return whether the peer has replied within an election timeout, and since its last disconnect.

    last_contact_ms alone cannot show this, because a new leader initializes it to the current time. An
    acked_round above 0 proves that the peer has really replied in this term."""
    progress = state.progress[peer]
    since_ms = max(state.now - state.options.election_timeout_max_ms, progress.disconnected_ms)
    return progress.acked_round > 0 and progress.last_contact_ms > since_ms


def caught_up(state: CoreState, learner: int) -> bool:
    """Return whether the learner is fast enough that it would not delay commits as a voter (thesis 4.2.1).

    In a *catch-up round*, the learner receives all entries that the log had at the round's start. Its last
    round must have taken less than an election timeout. Its last reply and the start of its current round
    must also be less than an election timeout ago."""
    progress = state.progress.get(learner)
    cutoff_ms = state.now - state.options.election_timeout_min_ms
    return (
        progress is not None
        and progress.caught_up
        and progress.last_contact_ms > cutoff_ms
        and progress.catch_up_began_ms > cutoff_ms
    )


def may_vote(state: CoreState, learner: int) -> bool:
    """Return whether the learner would grant votes if it were promoted.

    A node grants no votes until its identity is recorded (election.identity_allows_vote). Promoting it
    earlier would only make the quorum larger. A core that was created without an identity skips this check.
    """
    return bool(state.configuration.identity_of(learner)) or not state.identity


def is_promotion_due(voters: int, ready_learners: int) -> bool:
    """Return whether enough learners are ready to raise the number of voters to the next odd number.

    An even number of voters needs a larger quorum than the odd number below it, and tolerates no more
    failures."""
    learners_needed = 2 if voters % 2 else 1
    return ready_learners >= learners_needed


def advance_configuration(state: CoreState) -> None:
    """Promote a learner that has caught up, and finish a removal that is committed.

    The leader calls this function after each batch of events."""
    if state.configuration.promote and state.configuration_index <= state.commit_index:
        for learner in state.configuration.promote:
            if caught_up(state, learner) and may_vote(state, learner):
                change_configuration(state, state.configuration.with_voter(learner))
                break

    if state.departing and state.configuration_index <= state.commit_index:
        _finish_removal(state)


def _finish_removal(state: CoreState) -> None:
    """Stop replicating to the members that the committed configuration has removed.

    Each removed peer gets a last AppendEntries, from which it learns that its removal is committed. If the
    leader has removed itself, it steps down (thesis 4.2.2), and asks the most up-to-date voter to start an
    election at once."""
    state.departing = False
    removed_peers = [peer for peer in state.progress if not state.configuration.has(peer)]
    for peer in removed_peers:
        send_append_entries(state, peer, heartbeat=True)
        del state.progress[peer]

    if state.node_id in state.configuration.voters:
        return

    successor = max(state.configuration.voters, key=lambda voter: state.progress[voter].match_index)
    state.effects.messages.append((successor, TimeoutNow(state.term)))
    reason = (
        f"removed from the cluster by entry {state.configuration_index}: node {successor} is to take over"
    )
    state.become_follower(state.term, None, reason)
