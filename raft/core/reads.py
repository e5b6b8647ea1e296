"""Linearizable reads without writing the log: ReadIndex and leases (thesis 6.4, 6.4.1)."""

from __future__ import annotations

from super_node.raft.core.messages import ReadIndexRequest, ReadIndexResponse
from super_node.raft.core.replication import broadcast_append_entries
from super_node.raft.core.state import NEVER, ROUND_GAP_MS, CoreState, PendingRead, Role


def request_read(state: CoreState, request_id: int) -> None:
    """A local read wants a read index: the answer is in reads_ready or reads_failed.

    request_id must never have been used before, not even by an earlier run of this node: an answer that
    was delayed by a pause must find nobody waiting.
    """
    if state.role is Role.LEADER:
        add_read(state, None, request_id)
    elif state.leader_id is not None:
        state.follower_reads[request_id] = state.now
        state.effects.messages.append((state.leader_id, ReadIndexRequest(state.term, request_id)))
    else:
        state.effects.reads_failed.append(request_id)


def handle_read_index_request(state: CoreState, sender: int, request: ReadIndexRequest) -> None:
    """A follower asks on behalf of its clients (thesis 6.4)."""
    if state.role is Role.LEADER:
        add_read(state, sender, request.request_id)
    else:
        state.effects.messages.append((sender, ReadIndexResponse(state.term, request.request_id, 0, False)))


def handle_read_index_response(state: CoreState, response: ReadIndexResponse) -> None:
    """The leader answered: whatever term it came from, it led after the read began."""
    if state.follower_reads.pop(response.request_id, None) is None:
        return
    if response.ok:
        state.effects.reads_ready.append((response.request_id, response.read_index))
    else:
        state.effects.reads_failed.append(response.request_id)


def give_up_old_reads(state: CoreState) -> None:
    """A question or its answer may have been lost while the leader lives: no read waits for ever."""
    state.fail_follower_reads(state.now - state.options.election_timeout_max_ms)


def follower_read_deadline_ms(state: CoreState) -> float:
    """When the oldest question to the leader is given up."""
    oldest = next(iter(state.follower_reads.values())) if state.follower_reads else NEVER
    return oldest + state.options.election_timeout_max_ms


def add_read(state: CoreState, origin: int | None, request_id: int) -> None:
    """Leader: a read may use today's commit index, once leadership is proved after this moment.

    Before this term's first commit the leader does not know what is committed: the read waits (6.4, step 1).
    """
    read = PendingRead(origin, request_id, state.commit_index, state.round + 1)
    if state.commit_index < state.term_first_index:
        state.early_reads.append(read)
    elif state.options.lease_reads and state.now < lease_until_ms(state):
        _answer(state, read)
    else:
        state.reads.append(read)


def lease_until_ms(state: CoreState) -> float:
    """Until when nobody else can have been elected: a quorum acknowledged a round sent at lease_from, and
    gives no vote for promise_ms from then (thesis 6.4.1). Monotonic time, less clock drift."""
    return state.lease_from_ms + state.options.promise_ms * (1 - state.options.lease_drift)


def advance_reads(state: CoreState) -> None:
    """Leader, after each event: start a round if reads wait for one, answer those that a quorum confirmed."""
    if state.early_reads and state.commit_index >= state.term_first_index:
        for read in state.early_reads:
            read.read_index, read.needed_round = state.commit_index, state.round + 1
        state.reads.extend(state.early_reads)
        state.early_reads.clear()
    _confirm_rounds(state)
    # Reads that arrive during a round share the next one. They do not wait for a distant quorum's replies.
    may_begin = state.quorum_round >= state.round or state.now >= state.round_began_ms + ROUND_GAP_MS
    if may_begin and state.reads_need_round():
        broadcast_append_entries(state, heartbeat=True)
        _confirm_rounds(state)  # a single voter is its own quorum


def _confirm_rounds(state: CoreState) -> None:
    confirmed = state.quorum_round
    if confirmed < state.round:  # else there is nothing to confirm
        me, progress = state.node_id, state.progress
        confirmed = state.configuration.quorum_value(
            [
                state.round if voter == me else progress[voter].acked_round
                for voter in state.configuration.voters
            ]
        )
    if confirmed > state.quorum_round:
        state.quorum_round = confirmed
        while state.rounds_sent and state.rounds_sent[0][0] <= confirmed:
            sent_ms = state.rounds_sent.popleft()[1]
            if not state.lease_void:
                state.lease_from_ms = sent_ms
    while state.reads and state.reads[0].needed_round <= state.quorum_round:
        _answer(state, state.reads.popleft())


def _answer(state: CoreState, read: PendingRead) -> None:
    if read.origin is None:
        state.effects.reads_ready.append((read.request_id, read.read_index))
    else:
        response = ReadIndexResponse(state.term, read.request_id, read.read_index, True)
        state.effects.messages.append((read.origin, response))
