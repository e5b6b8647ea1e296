"""Linearizable reads that write no log entry: ReadIndex and leases (thesis 6.4, 6.4.1).

A *round* is one broadcast of AppendEntries. A round is *confirmed* once a quorum has replied to it, which
proves that this node was still the leader when the round began.

The result of a read appears in the core's effects (raft/core/effects.py), which the node executes.
"""

from __future__ import annotations

from .messages import ReadIndexRequest, ReadIndexResponse
from .replication import broadcast_append_entries
from .state import NEVER, ROUND_GAP_MS, CoreState, PendingRead, Role


def request_read(state: CoreState, request_id: int) -> None:
    """Request a read index for a local read. The result appears in `reads_ready` or `reads_failed`.

    `request_id` must never have been used before, not even by an earlier run of this node. Otherwise a
    long-delayed reply could be mistaken for the reply to a newer read.
    """
    if state.role is Role.LEADER:
        add_read(state, None, request_id)
    elif state.leader_id is not None:
        state.follower_reads[request_id] = state.now
        state.effects.messages.append((state.leader_id, ReadIndexRequest(state.term, request_id)))
    else:
        state.effects.reads_failed.append(request_id)


def handle_read_index_request(state: CoreState, sender: int, request: ReadIndexRequest) -> None:
    """Handle a follower's request for a read index (thesis 6.4). Reject it if this node is not the leader."""
    if state.role is Role.LEADER:
        add_read(state, sender, request.request_id)
    else:
        state.effects.messages.append((sender, ReadIndexResponse(state.term, request.request_id, 0, False)))


def handle_read_index_response(state: CoreState, response: ReadIndexResponse) -> None:
    """Complete or fail the read that the leader has replied to.

    The reply's term does not matter. A successful reply proves that its sender led after the read began."""
    if state.follower_reads.pop(response.request_id, None) is None:
        return

    if response.ok:
        state.effects.reads_ready.append((response.request_id, response.read_index))
    else:
        state.effects.reads_failed.append(response.request_id)


def expire_follower_reads(state: CoreState) -> None:
    """Fail the reads that have waited for the leader's reply for the longest election timeout.

    A request or its reply can be lost even though the leader is alive, and no read may wait forever."""
    state.fail_follower_reads(state.now - state.options.election_timeout_max_ms)


def follower_read_deadline_ms(state: CoreState) -> float:
    """Return when the oldest read that waits for the leader expires, or NEVER if no read waits."""
    oldest_ms = next(iter(state.follower_reads.values())) if state.follower_reads else NEVER
    return oldest_ms + state.options.election_timeout_max_ms


def add_read(state: CoreState, origin: int | None, request_id: int) -> None:
    """Register a read on the leader. `origin` is the requesting peer, or None for a local read.

    The read index is the current commit index. The read may use it once a later round is confirmed, or at
    once under a valid lease. Before the first commit of its term, the leader does not know which entries are
    committed, so the read waits for that commit (thesis 6.4, step 1).
    """
    read = PendingRead(origin, request_id, state.commit_index, state.round + 1)
    if state.commit_index < state.term_first_index:
        state.early_reads.append(read)
    elif state.options.lease_reads and state.now < lease_until_ms(state):
        _complete_read(state, read)
    else:
        state.reads.append(read)


def lease_until_ms(state: CoreState) -> float:
    """Return the monotonic time until which no other leader can be elected (thesis 6.4.1).

    A quorum has acknowledged a round that was sent at `lease_from_ms`. Each of those nodes grants no vote for
    `promise_ms` after it has received the round. The lease is shortened to allow for clock drift."""
    return state.lease_from_ms + state.options.promise_ms * (1 - state.options.lease_drift)


def advance_reads(state: CoreState) -> None:
    """Complete the reads whose round is confirmed, and begin a new round if other reads need one.

    The leader calls this function after each batch of events."""
    if state.early_reads and state.commit_index >= state.term_first_index:
        for read in state.early_reads:
            read.read_index = state.commit_index
            read.needed_round = state.round + 1
        state.reads.extend(state.early_reads)
        state.early_reads.clear()

    _confirm_rounds(state)

    # Reads that arrive during a round share the next round. If the quorum is distant, the next round begins
    # after ROUND_GAP_MS, without waiting for the replies to the current round.
    may_begin = state.quorum_round >= state.round or state.now >= state.round_began_ms + ROUND_GAP_MS
    if may_begin and state.reads_need_round():
        broadcast_append_entries(state, heartbeat=True)
        _confirm_rounds(state)  # A single voter is its own quorum.


def _confirm_rounds(state: CoreState) -> None:
    """Find the newest confirmed round, renew the lease from it, and complete the reads that waited for it."""
    confirmed_round = state.quorum_round
    if confirmed_round < state.round:  # Otherwise every round is already confirmed.
        node_id = state.node_id
        progress = state.progress
        confirmed_round = state.configuration.quorum_value(
            [
                state.round if voter == node_id else progress[voter].acked_round
                for voter in state.configuration.voters
            ]
        )

    if confirmed_round > state.quorum_round:
        state.quorum_round = confirmed_round
        while state.rounds_sent and state.rounds_sent[0][0] <= confirmed_round:
            sent_ms = state.rounds_sent.popleft()[1]
            if not state.lease_void:  # A leadership transfer voids the lease for the rest of the term.
                state.lease_from_ms = sent_ms

    while state.reads and state.reads[0].needed_round <= state.quorum_round:
        _complete_read(state, state.reads.popleft())


def _complete_read(state: CoreState, read: PendingRead) -> None:
    """Deliver the read index to the local node, or to the follower that requested it."""
    if read.origin is None:
        state.effects.reads_ready.append((read.request_id, read.read_index))
    else:
        response = ReadIndexResponse(state.term, read.request_id, read.read_index, True)
        state.effects.messages.append((read.origin, response))
