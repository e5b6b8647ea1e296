"""Log replication (paper 5.3), the commit rule (paper 5.4.2, figure 8) and pipelining (thesis 10.2.1)."""

from __future__ import annotations

from .configuration import ConfigurationFormatError, decode_configuration
from .invariants import ProtocolViolation
from .messages import AppendEntries, AppendEntriesResponse, Entry, EntryKind
from .state import NEVER, CoreState, Progress, Role

_KINDS = frozenset(map(int, EntryKind))  # the entry kinds that this release supports

# --- leader ---------------------------------------------------------------------------------------------


def broadcast_append_entries(state: CoreState, *, heartbeat: bool) -> None:
    """Send each peer the entries that it lacks. If `heartbeat` is true, send a message even without entries.

    Each broadcast begins a new *round*. Replies that echo the round's number prove that this node was still
    the leader after the round began (thesis 6.4).

    A commit or a read needs only a majority. For leave_out_ms after a broadcast to all peers, further
    broadcasts therefore go only to the fastest majority. Each skipped peer later receives several entries
    in one message, and needs only one fsync for them. To Raft, this delay looks like a slow network.
    """
    now = state.now
    options = state.options
    state.round += 1
    state.round_began_ms = now
    state.broadcast_index = state.log.last_index
    if options.lease_reads:
        state.rounds_sent.append((state.round, now))

    if now < state.leave_out_until_ms and now < state.heartbeat_due_ms:
        recipients = _fastest_majority(state)
        state.left_out_due_ms = min(state.left_out_due_ms, now + options.leave_out_ms)
    else:
        recipients = list(state.progress)
        # A peer that was left out may have missed a round or a commit, so it needs a heartbeat.
        heartbeat = heartbeat or state.left_out_due_ms != NEVER
        state.leave_out_until_ms = now + options.leave_out_ms
        state.left_out_due_ms = NEVER
        # Only a heartbeat postpones the next heartbeat. Otherwise, under steady load, a peer that gets no
        # entries (for example because its probe was lost) would never receive a message.
        if heartbeat:
            state.heartbeat_due_ms = now + options.heartbeat_interval_ms

    for peer, progress in state.progress.items():
        progress.left_out = peer not in recipients
        if not progress.left_out:
            send_append_entries(state, peer, heartbeat=heartbeat)


def _fastest_majority(state: CoreState) -> list[int]:
    """Return the most up-to-date voters, as many as form a majority together with this leader.

    The result also includes the peers that wait for a read index, because a peer can use a read index only
    once it has the log up to that index."""
    voters = state.configuration.voters
    ranked = [
        (-progress.match_index, -progress.acked_round, peer)
        for peer, progress in state.progress.items()
        if peer in voters
    ]
    ranked.sort()

    peers_needed = len(voters) // 2
    if state.node_id not in voters:
        peers_needed += 1
    fastest = [peer for _, _, peer in ranked[:peers_needed]]
    return fastest + [read.origin for read in state.reads if read.origin is not None]


def send_append_entries(state: CoreState, peer: int, *, heartbeat: bool = False) -> None:
    """Send a peer the entries from its next_index on, up to the limits for unacknowledged data (paper 5.3).

    While the leader is *probing* for the index at which the peer's log matches, it sends one message at a
    time. If `heartbeat` is true, send a message even without entries."""
    progress = state.progress[peer]
    log = state.log
    options = state.options

    if progress.next_index < log.first_index:
        # The peer's next entry is compacted, so it needs a snapshot, which the node sends outside the core.
        # The heartbeats continue meanwhile.
        if heartbeat:
            _send(state, peer, log.first_index - 1, 0)
    elif progress.probing:
        if not progress.probe_sent or heartbeat:
            # Only the first probe carries entries, so that repeated probes to a dead peer stay cheap.
            max_bytes = 0 if progress.probe_sent else options.max_probe_bytes
            _send(state, peer, progress.next_index - 1, max_bytes)
            progress.probe_sent = True
    else:
        while (
            progress.next_index <= log.last_index
            and len(progress.inflight) < options.max_inflight_messages
            and progress.inflight_bytes < options.max_inflight_bytes
        ):
            heartbeat = False  # A message with entries also serves as the heartbeat.
            size = 0
            for entry in _send(state, peer, progress.next_index - 1, options.max_append_bytes):
                size += len(entry.data)
                progress.next_index += 1
            progress.inflight.append((progress.next_index - 1, size))
            progress.inflight_bytes += size
        if heartbeat:
            _send(state, peer, progress.next_index - 1, 0)


def _send(state: CoreState, peer: int, prev_index: int, max_bytes: int) -> tuple[Entry, ...]:
    """Send one AppendEntries with the entries after `prev_index`, and return those entries.

    If `max_bytes` is 0, the message has no entries."""
    end = min(state.log.last_index, prev_index + state.options.max_append_entries) + 1
    entries = state.log.entries(prev_index + 1, end, max_bytes) if max_bytes else ()

    message = AppendEntries(
        state.term,
        state.node_id,
        prev_index,
        state.log.term(prev_index),
        entries,
        state.commit_index,
        state.round,
    )
    state.effects.early_messages.append((peer, message))
    return entries


def handle_append_entries_response(state: CoreState, sender: int, response: AppendEntriesResponse) -> None:
    """Update a follower's progress from its reply to AppendEntries (paper 5.3). Ignore a stale reply."""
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
    """Record that the peer's log matches up to `match_index`, and send the peer further entries."""
    if match_index > progress.match_index:
        progress.match_index = match_index
        progress.match_round = state.round
        maybe_commit(state)

    if progress.full:
        # The entries in flight may not have fit on the peer's disk. Send only heartbeats until a reply shows
        # that the disk has space again.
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
    """Record whether a learner finished its catch-up round fast enough to vote, and begin the next round.

    A catch-up round ends when the learner has all entries that the log had at its start (thesis 4.2.1)."""
    took_ms = state.now - progress.catch_up_began_ms
    # The first call only begins a round. No round has started before it, so there is no duration to judge.
    progress.caught_up = progress.catch_up_to > 0 and took_ms < state.options.election_timeout_min_ms

    progress.catch_up_to = state.log.last_index
    progress.catch_up_began_ms = state.now


def _on_conflict(state: CoreState, peer: int, progress: Progress, response: AppendEntriesResponse) -> None:
    """Handle a rejection: move next_index back, past a whole conflicting term at once (end of paper 5.3)."""
    rejected_index = response.prev_log_index
    was_acknowledged = progress.match_index > 0 and rejected_index <= progress.match_index
    # A rejection from match_round or earlier may be older than the acknowledgement, so it proves no loss.
    if was_acknowledged and response.round > progress.match_round:
        _on_lost_entries(state, peer, progress, response)

    if rejected_index <= progress.match_index or rejected_index >= progress.next_index:
        return  # The reply is stale: that index is known to match, or next_index has already moved back.
    if progress.probing and rejected_index != progress.next_index - 1:
        return  # The reply is not for the current probe.

    retry_index = response.conflict_index
    if response.conflict_term:
        last_index = state.log.last_index_of_term(response.conflict_term)
        if last_index is not None:
            retry_index = last_index + 1
    retry_index = max(progress.match_index + 1, min(retry_index, rejected_index))
    if retry_index < state.log.first_index <= rejected_index:
        # Try the oldest entry that is still in the log. The peer needs a snapshot only if that fails too.
        retry_index = state.log.first_index

    progress.become_probing(retry_index)
    send_append_entries(state, peer)


def _on_lost_entries(
    state: CoreState, peer: int, progress: Progress, response: AppendEntriesResponse
) -> None:
    """Handle a peer that rejects an entry that it had acknowledged earlier. Its disk has lost the entry.

    Raft's guarantees do not hold for such a server. But if the leader ignored the rejection, the peer would
    silently lack the log for the rest of the term. The leader therefore reports the loss and resets the
    peer's match index, so that replication resumes where the peer's log ends.
    """
    state.effects.log_lines.append(
        f"node {peer} has lost entries that it had acknowledged, from {response.conflict_index} of "
        f"{progress.match_index} on: its disk or its settings (storage.fsync) cannot be trusted"
    )
    progress.match_index = 0
    progress.caught_up = False
    progress.become_probing(response.prev_log_index + 1)


def maybe_commit(state: CoreState) -> None:
    """Commit the highest index that a majority has on disk, if its entry is of this term (paper 5.4.2)."""
    node_id = state.node_id
    progress = state.progress
    index = state.configuration.quorum_value(
        [
            state.durable_index if voter == node_id else progress[voter].match_index
            for voter in state.configuration.voters
        ]
    )

    if index > state.commit_index and state.log.term(index) == state.term:
        state.commit(index)


def on_message_lost(state: CoreState, peer: int) -> None:
    """Stop pipelining after a lost message, because the peer would reject all later messages.

    The next heartbeat probes the peer at its last acknowledged entry."""
    progress = state.progress.get(peer)
    if progress is not None and not progress.probing:
        progress.become_probing(progress.match_index + 1)
        progress.probe_sent = True


def on_peer_disconnected(state: CoreState, peer: int) -> None:
    """Probe the peer again from its last acknowledged entry, because the messages in flight may be lost.

    If the peer was already being probed, keep its next_index. Its match_index may still be 0, and starting
    at entry 1 would send the whole log or a snapshot."""
    progress = state.progress.get(peer)
    if progress is not None:
        progress.disconnected_ms = state.now
        progress.become_probing(progress.next_index if progress.probing else progress.match_index + 1)


# --- follower -------------------------------------------------------------------------------------------


def handle_append_entries(state: CoreState, sender: int, request: AppendEntries) -> None:
    """Handle an AppendEntries RPC (paper figure 2). The reply is sent once the entries are on disk."""
    if request.term < state.term:
        rejection = AppendEntriesResponse(state.term, False, 0, 0, request.prev_log_index)
        state.effects.messages.append((sender, rejection))
        return

    check_contiguous(request)
    if request.prev_log_index < state.commit_index:
        check_committed(state, request)

    record_leader_contact(state, sender, request.term)
    state.effects.messages.append((sender, append_to_log(state, request)))


def record_leader_contact(state: CoreState, sender: int, term: int) -> None:
    """Follow `sender`, the leader of the current or a newer term, and reset the election timeout (paper 5.2).

    Raise ProtocolViolation if this node leads that term. A quorum has voted for this node, so the sender
    cannot have been elected, and its claim alone must not stop the elected leader."""
    if state.role is Role.LEADER and term == state.term:
        raise ProtocolViolation(f"two leaders in term {term}: {state.node_id} and {sender}")

    if term > state.term or state.role is not Role.FOLLOWER or state.leader_id != sender:
        state.become_follower(term, sender, f"following leader {sender} in term {term}")

    state.last_leader_contact_ms = state.now
    state.leader_suspected = False
    state.reset_election_timeout()


def handle_partial_message(state: CoreState, sender: int) -> None:
    """Count a part of a message from the leader as a heartbeat, and reply to it.

    On a slow link, a large entry can take longer than an election timeout, and the heartbeats queue behind
    it. The reply echoes no round and acknowledges only committed entries, so it cannot confirm a read or
    advance the leader's commit index."""
    is_due = state.now - state.last_leader_contact_ms >= state.options.heartbeat_interval_ms
    if is_due and state.role is Role.FOLLOWER and state.leader_id == sender:
        record_leader_contact(state, sender, state.term)
        reply = AppendEntriesResponse(state.term, True, state.commit_index, full=state.log.is_nearly_full)
        state.effects.messages.append((sender, reply))


def check_contiguous(request: AppendEntries) -> None:
    """Raise ProtocolViolation unless the request's entries are well-formed.

    The indexes must follow prev_log_index without a gap. The terms must neither decrease nor exceed the
    request's term. Each configuration must be valid. This release must know each entry's kind, because an
    entry of an unknown kind could not be applied, and perhaps not be read back from disk."""
    index = request.prev_log_index
    term = request.prev_log_term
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
    """Raise ProtocolViolation if the request contradicts an entry that is committed here.

    Every leader of this or a later term has all committed entries (paper 5.4.3), so the sender of such a
    request cannot be a correct leader."""
    log = state.log
    previous = (request.prev_log_index, request.prev_log_term)
    for index, term in (previous, *((entry.index, entry.term) for entry in request.entries)):
        if index > state.commit_index:
            return
        if index >= log.first_index - 1 and log.term(index) != term:
            raise ProtocolViolation(
                f"entry {index} has term {term}, but that of term {log.term(index)} is committed"
            )


def append_to_log(state: CoreState, request: AppendEntries) -> AppendEntriesResponse:
    """Check the log, truncate it on a conflict, append and commit (paper figure 2, steps 2 to 5).

    Return the reply. New entries that do not fit on the disk are dropped, as if the message had ended before
    them.
    """
    log = state.log
    prev_index = request.prev_log_index
    entries = request.entries
    # An earlier entry is committed, and may be compacted. check_committed() has verified it if possible.
    if prev_index >= state.commit_index and not log.matches(prev_index, request.prev_log_term):
        return _rejection(state, request)

    last_new_index = prev_index + len(entries)
    full = log.is_nearly_full
    for position, entry in enumerate(entries):
        if entry.index < log.first_index or log.matches(entry.index, entry.term):
            continue  # An entry that is already present is neither truncated nor written again (paper 5.3).
        if log.free_bytes is not None and not log.fits(entries[position:]):
            last_new_index = entry.index - 1
            full = True
            break
        if entry.index <= log.last_index:
            state.truncate(entry.index)
        state.append(entries[position:])
        break

    commit_index = min(request.leader_commit, last_new_index)
    if commit_index > state.commit_index:
        state.commit(commit_index)

    # The committed entries match the leader's log too, even if the request ends before them.
    match_index = max(last_new_index, state.commit_index)
    return AppendEntriesResponse(state.term, True, match_index, request.round, full=full)


def _rejection(state: CoreState, request: AppendEntries) -> AppendEntriesResponse:
    """Return a rejection that shows where the leader should retry (paper 5.3).

    That place is the end of this log if the log is too short, and otherwise the conflicting term's start."""
    log = state.log
    prev_index = request.prev_log_index
    if prev_index > log.last_index:
        conflict_term = 0
        conflict_index = log.last_index + 1
    else:
        conflict_term = log.term(prev_index)
        conflict_index = max(log.first_index_of_term_at(prev_index), state.commit_index + 1)

    return AppendEntriesResponse(
        state.term, False, 0, request.round, prev_index, conflict_index, conflict_term, log.is_nearly_full
    )
