"""Log replication (paper 5.3), the commit rule (5.4.2, figure 8), pipelining (thesis 10.2.1)."""

from __future__ import annotations

from super_node.raft.core.configuration import ConfigurationFormatError, decode_configuration
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.core.messages import AppendEntries, AppendEntriesResponse, Entry, EntryKind
from super_node.raft.core.state import NEVER, CoreState, Progress, Role

_KINDS = frozenset(map(int, EntryKind))

# --- leader ---------------------------------------------------------------------------------------------


def broadcast_append_entries(state: CoreState, *, heartbeat: bool) -> None:
    """Send the peers what they lack; with heartbeat, an empty AppendEntries where there is nothing. Each
    broadcast begins a round: answers that echo its number prove leadership after this moment (thesis 6.4).

    A commit and a read wait for a majority only. So for leave_out_ms after a broadcast to all, further ones
    go to the quickest majority; the others then get several entries with one message and one sync. To Raft
    that is no more than a slow network.
    """
    now, options = state.now, state.options
    state.round += 1
    state.round_began_ms = now
    state.broadcast_index = state.log.last_index
    if options.lease_reads:
        state.rounds_sent.append((state.round, now))
    if now < state.leave_out_until_ms and now < state.heartbeat_due_ms:
        needed = _quickest_majority(state)
        state.left_out_due_ms = min(state.left_out_due_ms, now + options.leave_out_ms)
    else:
        needed = list(state.progress)
        heartbeat = heartbeat or state.left_out_due_ms != NEVER  # they may have missed a round, or a commit
        state.leave_out_until_ms, state.left_out_due_ms = now + options.leave_out_ms, NEVER
        if heartbeat:  # only then: a peer that gets no entries now must not go without word under steady load
            state.heartbeat_due_ms = now + options.heartbeat_interval_ms
    for peer, progress in state.progress.items():
        progress.left_out = peer not in needed
        if not progress.left_out:
            send_append_entries(state, peer, heartbeat=heartbeat)


def _quickest_majority(state: CoreState) -> list[int]:
    """The voters that are furthest, as many as make a majority with this leader; and the peers that wait for
    a read index, which they can use only once they have the log up to it."""
    voters = state.configuration.voters
    ranked = [
        (-progress.match_index, -progress.acked_round, peer)
        for peer, progress in state.progress.items()
        if peer in voters
    ]
    ranked.sort()
    needed = [each[2] for each in ranked[: len(voters) // 2 + (state.node_id not in voters)]]
    return needed + [read.origin for read in state.reads if read.origin is not None]


def send_append_entries(state: CoreState, peer: int, *, heartbeat: bool = False) -> None:
    """Send a peer the entries from its next_index on, as far as its window reaches (paper 5.3)."""
    progress, log, options = state.progress[peer], state.log, state.options
    if progress.next_index < log.first_index:
        # What comes next is compacted away: the node streams a snapshot. Word of this leader goes on.
        if heartbeat:
            _send(state, peer, log.first_index - 1, 0)
    elif progress.probing:
        if not progress.probe_sent or heartbeat:
            # Entries go with the first probe only: a repetition to a dead peer must stay cheap.
            _send(state, peer, progress.next_index - 1, 0 if progress.probe_sent else options.max_probe_bytes)
            progress.probe_sent = True
    else:
        while (
            progress.next_index <= log.last_index
            and len(progress.inflight) < options.max_inflight_messages
            and progress.inflight_bytes < options.max_inflight_bytes
        ):
            size, heartbeat = 0, False
            for entry in _send(state, peer, progress.next_index - 1, options.max_append_bytes):
                size += len(entry.data)
                progress.next_index += 1
            progress.inflight.append((progress.next_index - 1, size))
            progress.inflight_bytes += size
        if heartbeat:
            _send(state, peer, progress.next_index - 1, 0)


def _send(state: CoreState, peer: int, prev: int, max_bytes: int) -> tuple[Entry, ...]:
    """One AppendEntries with the entries behind prev, none if max_bytes is 0. Returns them."""
    end = min(state.log.last_index, prev + state.options.max_append_entries) + 1
    entries = state.log.entries(prev + 1, end, max_bytes) if max_bytes else ()
    message = AppendEntries(
        state.term, state.node_id, prev, state.log.term(prev), entries, state.commit_index, state.round
    )
    state.effects.early_messages.append((peer, message))
    return entries


def handle_append_entries_response(state: CoreState, sender: int, response: AppendEntriesResponse) -> None:
    """Learn a follower's match, or where its log differs (paper 5.3). Stale answers change nothing."""
    if response.term > state.term:
        state.become_follower(response.term, None, f"term {response.term} seen at {sender}")
        return
    progress = state.progress.get(sender)
    if state.role is not Role.LEADER or response.term < state.term or progress is None:
        return
    if response.match_index > state.log.last_index or response.round > state.round:
        raise ProtocolViolation(f"node {sender} acknowledges what was never sent: {response}")
    progress.last_contact_ms = state.now
    progress.acked_round = max(progress.acked_round, response.round)
    progress.full = response.full
    if response.success:
        _on_match(state, sender, progress, response.match_index)
    else:
        _on_conflict(state, sender, progress, response)


def _on_match(state: CoreState, peer: int, progress: Progress, match_index: int) -> None:
    if match_index > progress.match_index:
        progress.match_index, progress.match_round = match_index, state.round
        maybe_commit(state)
    if progress.full:
        # What is in flight may have found no room. Heartbeats go on, and one will be answered otherwise.
        progress.become_probing(progress.match_index + 1)
        progress.probe_sent = True
        return
    while progress.inflight and progress.inflight[0][0] <= match_index:
        progress.inflight_bytes -= progress.inflight.popleft()[1]
    if progress.probing and match_index >= progress.next_index - 1:
        progress.probing = False
        progress.next_index = progress.match_index + 1
    progress.next_index = max(progress.next_index, progress.match_index + 1)
    if match_index >= progress.catch_up_to and peer in state.configuration.learners:
        _end_catch_up_round(state, progress)
    if progress.next_index <= state.log.last_index and not progress.left_out:
        send_append_entries(state, peer)


def _end_catch_up_round(state: CoreState, progress: Progress) -> None:
    """A learner has what the log had when the round began: is it fast enough to vote (thesis 4.2.1)?"""
    took_ms = state.now - progress.catch_up_began_ms
    # The very first round is none: it has no beginning.
    progress.caught_up = progress.catch_up_to > 0 and took_ms < state.options.election_timeout_min_ms
    progress.catch_up_to, progress.catch_up_began_ms = state.log.last_index, state.now


def _on_conflict(state: CoreState, peer: int, progress: Progress, response: AppendEntriesResponse) -> None:
    """Move next_index back past a whole conflicting term at once (paper 5.3, end)."""
    refused = response.prev_log_index
    if progress.match_index and refused <= progress.match_index and response.round > progress.match_round:
        _on_lost_entries(state, peer, progress, response)
    if refused <= progress.match_index or refused >= progress.next_index:
        return  # an answer from before: that position is known to match, or was given up since
    if progress.probing and refused != progress.next_index - 1:
        return
    retry = response.conflict_index
    if response.conflict_term:
        last = state.log.last_index_of_term(response.conflict_term)
        if last is not None:
            retry = last + 1
    retry = max(progress.match_index + 1, min(retry, refused))
    if retry < state.log.first_index <= refused:
        retry = (
            state.log.first_index
        )  # the oldest that can be sent: only if that fails is it a snapshot's turn
    progress.become_probing(retry)
    send_append_entries(state, peer)


def _on_lost_entries(
    state: CoreState, peer: int, progress: Progress, response: AppendEntriesResponse
) -> None:
    """It was asked after it had acknowledged this entry, and has it no more: its disk lost what was promised.

    Nothing that Raft proves holds for such a server; but left alone it would lack the log for as long as this
    leader leads, without a word. So: say it, count it anew, and send from where its log ends.
    """
    state.effects.news.append(
        f"node {peer} has lost entries that it had acknowledged, from {response.conflict_index} of "
        f"{progress.match_index} on: its disk or its settings (storage.fsync) cannot be trusted"
    )
    progress.match_index, progress.caught_up = 0, False
    progress.become_probing(response.prev_log_index + 1)


def maybe_commit(state: CoreState) -> None:
    """Leader: commit what a majority has on disk, but only through an entry of this term (paper 5.4.2)."""
    me, progress = state.node_id, state.progress
    index = state.configuration.quorum_value(
        [
            state.durable_index if voter == me else progress[voter].match_index
            for voter in state.configuration.voters
        ]
    )
    if index > state.commit_index and state.log.term(index) == state.term:
        state.commit(index)


def on_message_lost(state: CoreState, peer: int) -> None:
    """What follows would be refused: go back to what was acknowledged, and wait for the next heartbeat."""
    progress = state.progress.get(peer)
    if progress is not None and not progress.probing:
        progress.become_probing(progress.match_index + 1)
        progress.probe_sent = True


def on_peer_disconnected(state: CoreState, peer: int) -> None:
    """What was in flight to this peer may be lost: find its log again from what it acknowledged; if that is
    not known yet, from where it was being looked for: from 1 on would be the whole log, or a snapshot."""
    progress = state.progress.get(peer)
    if progress is not None:
        progress.disconnected_ms = state.now
        progress.become_probing(progress.next_index if progress.probing else progress.match_index + 1)


# --- follower -------------------------------------------------------------------------------------------


def handle_append_entries(state: CoreState, sender: int, request: AppendEntries) -> None:
    """AppendEntries RPC, receiver (paper figure 2). The answer leaves after the entries are on disk."""
    if request.term < state.term:
        refusal = AppendEntriesResponse(state.term, False, 0, 0, request.prev_log_index)
        state.effects.messages.append((sender, refusal))
        return
    check_contiguous(request)
    if request.prev_log_index < state.commit_index:
        check_committed(state, request)
    hear_leader(state, sender, request.term)
    state.effects.messages.append((sender, append_to_log(state, request)))


def hear_leader(state: CoreState, sender: int, term: int) -> None:
    """The leader of the current, or of a newer, term has spoken (paper 5.2).

    Raises ProtocolViolation if this node leads the term: a quorum has voted for it, so that the other cannot
    have been elected. Its word alone must not stop the elected one."""
    if state.role is Role.LEADER and term == state.term:
        raise ProtocolViolation(f"two leaders in term {term}: {state.node_id} and {sender}")
    if term > state.term or state.role is not Role.FOLLOWER or state.leader_id != sender:
        state.become_follower(term, sender, f"following leader {sender} in term {term}")
    state.last_leader_contact_ms = state.now
    state.leader_suspected = False
    state.reset_election_timeout()


def hear_unfinished_message(state: CoreState, sender: int) -> None:
    """Count a part of a message from the leader as a heartbeat, and reply to it.

    On a slow link a large entry takes longer than an election timeout, and the heartbeats queue behind it.
    The reply confirms no round and only what is committed, so it proves nothing for a read or a commit."""
    is_due = state.now - state.last_leader_contact_ms >= state.options.heartbeat_interval_ms
    if is_due and state.role is Role.FOLLOWER and state.leader_id == sender:
        hear_leader(state, sender, state.term)
        reply = AppendEntriesResponse(state.term, True, state.commit_index, full=state.log.low)
        state.effects.messages.append((sender, reply))


def check_contiguous(request: AppendEntries) -> None:
    """Raise ProtocolViolation unless the entries follow prev_log_index one by one with sane terms, kinds that
    this version knows (others could neither be applied nor, perhaps, read back) and sane configurations."""
    index, term = request.prev_log_index, request.prev_log_term
    if index < 0 or term < 0:
        raise ProtocolViolation(f"entries after entry {index} of term {term}")
    for entry in request.entries:
        index += 1
        if entry.index != index or not term <= entry.term <= request.term:
            raise ProtocolViolation(f"entry {entry.index} of term {entry.term} where {index} should be")
        term = entry.term
        if entry.kind not in _KINDS:
            raise ProtocolViolation(f"entry {entry.index} is of the unknown kind {entry.kind}")
        if entry.kind == EntryKind.CONFIGURATION:
            try:
                decode_configuration(entry.data)
            except ConfigurationFormatError as error:
                raise ProtocolViolation(f"entry {entry.index}: {error}") from error


def check_committed(state: CoreState, request: AppendEntries) -> None:
    """Raise ProtocolViolation if the leader contradicts what is committed here: every leader of this or a
    later term has that in its log (paper 5.4.3), so this is none."""
    log = state.log
    prev = (request.prev_log_index, request.prev_log_term)
    for index, term in (prev, *((entry.index, entry.term) for entry in request.entries)):
        if index > state.commit_index:
            return
        if index >= log.first_index - 1 and log.term(index) != term:
            raise ProtocolViolation(
                f"entry {index} has term {term}, but that of term {log.term(index)} is committed"
            )


def append_to_log(state: CoreState, request: AppendEntries) -> AppendEntriesResponse:
    """AppendEntries, receiver, steps 2 to 5 (paper figure 2): check, truncate on conflict, append, commit.

    On a full disk entries that find no room are not taken: it is as if the message had ended before them.
    """
    log = state.log
    prev, entries = request.prev_log_index, request.entries
    if prev >= state.commit_index and not log.matches(prev, request.prev_log_term):
        return _refusal(state, request)
    last_new, full = prev + len(entries), log.low
    for position, entry in enumerate(entries):
        if entry.index < log.first_index or log.matches(entry.index, entry.term):
            continue  # already here: never truncated, never written twice (paper 5.3)
        if log.room is not None and not log.fits(entries[position:]):
            last_new, full = entry.index - 1, True
            break
        if entry.index <= log.last_index:
            state.truncate(entry.index)
        state.append(entries[position:])
        break
    commit = min(request.leader_commit, last_new)
    if commit > state.commit_index:
        state.commit(commit)
    match = max(last_new, state.commit_index)
    return AppendEntriesResponse(state.term, True, match, request.round, full=full)


def _refusal(state: CoreState, request: AppendEntries) -> AppendEntriesResponse:
    """Say where the logs may agree (paper 5.3): our end, or the start of the term that conflicts."""
    log, prev = state.log, request.prev_log_index
    if prev > log.last_index:
        where, term = log.last_index + 1, 0
    else:
        term = log.term(prev)
        where = max(log.first_index_of_term_at(prev), state.commit_index + 1)
    return AppendEntriesResponse(state.term, False, 0, request.round, prev, where, term, log.low)
