"""RaftCore, the entry point of the Raft algorithm. It takes events and returns effects.

The core uses no thread, clock, file or socket. The loop (raft/worker/loop.py) calls it for each event.
These are the main events:

    core.receive(sender, message, now)      A peer's message has arrived.
    core.tick(now)                          Time has passed.
    core.propose([...], now)                The leader's clients submit entries.
    core.read(request_id, now)              A client's read needs a read index.
    core.disk_done(index, term, now)        The log is durable up to this entry.
    core.suspect(peer, now)                 The peer's process seems to be dead.
    core.receiving(peer, now)               A part of the peer's next message has arrived.
    core.set_round_trip(ms)                 The round trip to the farthest peer has been measured.
    core.disconnected(peer, now)            Messages to the peer may have been lost.
    core.change_configuration(c, now)       A member is added or removed.
    core.snapshot_installed(i, t, c, now)   A received snapshot is durable and loaded.

core.take_effects() then returns the work that the node must do (raft/core/effects.py).

`now` is a monotonic time in milliseconds, and never decreases. One thread owns a core. After any exception
other than ProtocolViolation, the core's state cannot be trusted and the process must stop.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from . import election, reads, reconfiguration, replication, snapshots, transfer
from .configuration import Configuration
from .effects import Effects, HardState
from .invariants import InvariantViolation, ProtocolViolation, require
from .log import LogReader
from .messages import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    EntryKind,
    InstallSnapshot,
    InstallSnapshotResponse,
    Message,
    ReadIndexRequest,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from .state import CoreOptions, CoreState, Role

# A message whose term is further ahead than this is corrupt: at one election per millisecond, such a jump
# takes 34 years. A node that adopted a corrupt term would spread it to the whole cluster. If that term were
# the largest integer, there could be no further election.
MAX_TERM_JUMP = 2**40
MAX_TERM = 2**62  # This limit leaves room for further terms in a signed 64-bit integer.


class RaftCore:
    """The algorithm of one Raft server (paper figure 2, with the extensions in Ongaro's thesis)."""

    def __init__(
        self,
        node_id: int,
        configuration: Configuration,
        reader: LogReader,
        *,
        hard_state: HardState | None = None,
        options: CoreOptions | None = None,
        rng: random.Random,
        now: float,
        identity: str = "",
        snapshot_index: int = 0,
        later_configurations: Sequence[Entry] = (),
    ) -> None:
        """Create the core from the node's stored state, which is `hard_state` and the log in `reader`.

        `rng` must be seeded differently on each node. `now` is a monotonic time in milliseconds.
        `identity` is the random id of this node's data directory.

        `snapshot_index` is the last entry that the state machine's snapshot covers, or 0 without a snapshot.
        `configuration` is the configuration in effect at that index. `later_configurations` are the log's
        CONFIGURATION entries, oldest first. They take effect again after a restart, whether or not they are
        committed (thesis 4.1)."""
        stored = hard_state or HardState()
        require(reader.term(reader.last_index) <= stored.term, "the log is ahead of the stored term")

        self.state = CoreState(
            node_id,
            configuration,
            stored,
            reader,
            options or CoreOptions(),
            rng,
            now,
            identity=identity,
            snapshot_index=snapshot_index,
            later_configurations=later_configurations,
        )

    # --- events ---------------------------------------------------------------------------------------

    def tick(self, now: float) -> None:
        """Do the work that is due at `now`: heartbeats, CheckQuorum and election timeouts."""
        state = self._state_at(now)
        if state.role is Role.LEADER:
            election.check_quorum(state)
            # check_quorum() may have made this node step down.
            if state.role is Role.LEADER and now >= min(state.heartbeat_due_ms, state.round_due_ms()):
                replication.broadcast_append_entries(state, heartbeat=True)
            return

        reads.expire_follower_reads(state)
        if now >= state.election_deadline_ms:
            election.on_election_timeout(state)

    def receive(self, sender: int, message: Message, now: float) -> None:
        """Handle a message from a peer.

        Raise ProtocolViolation, and change nothing, if no correct peer could have sent the message."""
        state = self._state_at(now)
        if not 0 <= message.term <= min(state.term + MAX_TERM_JUMP, MAX_TERM):
            raise ProtocolViolation(f"node {sender} sent term {message.term} in term {state.term}")

        if type(message) is AppendEntriesResponse:  # the most frequent message
            replication.handle_append_entries_response(state, sender, message)
            return

        if isinstance(message, (AppendEntries, InstallSnapshot, RequestVote)):
            claimed_id = message.candidate_id if isinstance(message, RequestVote) else message.leader_id
            if claimed_id != sender:
                raise ProtocolViolation(f"node {sender} sent a message as node {claimed_id}")

        if isinstance(message, AppendEntries):
            replication.handle_append_entries(state, sender, message)
        elif isinstance(message, ReadIndexRequest):
            reads.handle_read_index_request(state, sender, message)
        elif isinstance(message, ReadIndexResponse):
            reads.handle_read_index_response(state, message)
        elif isinstance(message, RequestVote):
            election.handle_request_vote(state, sender, message)
        elif isinstance(message, RequestVoteResponse):
            election.handle_request_vote_response(state, sender, message)
        elif isinstance(message, TimeoutNow):
            transfer.handle_timeout_now(state, sender, message)
        elif isinstance(message, InstallSnapshot):
            snapshots.handle_install_snapshot(state, sender, message)
        elif isinstance(message, InstallSnapshotResponse):
            snapshots.handle_install_snapshot_response(state, sender, message)

    def propose(self, payloads: Sequence[bytes], now: float) -> int | None:
        """Append one entry of commands per payload, and return the index of the first entry.

        Return None if this node is not the leader, if it is transferring leadership, or if `payloads` is
        empty. take_effects() creates the AppendEntries."""
        state = self._state_at(now)
        if state.role is not Role.LEADER or state.transfer_target is not None or not payloads:
            return None

        first_index = state.log.last_index + 1
        kind = EntryKind.COMMANDS
        state.append([Entry(first_index + i, state.term, kind, data) for i, data in enumerate(payloads)])
        return first_index

    def read(self, request_id: int, now: float) -> None:
        """Request a read index. The result appears in the effects, in `reads_ready` or `reads_failed`.

        `request_id` must never be reused, not even after a restart."""
        reads.request_read(self._state_at(now), request_id)

    def disk_done(self, index: int, term: int, now: float) -> None:
        """Record that the entries up to `index` are fsynced.

        `term` is the term of the entry that was written at `index`. If the log now has another term there,
        that entry has since been replaced, and the durable index does not advance."""
        state = self._state_at(now)
        if index > state.durable_index and state.log.matches(index, term):
            state.durable_index = index
            if state.role is Role.LEADER:
                replication.maybe_commit(state)

        state.log.stable_to(min(index, state.durable_index))

    def suspect(self, peer: int, now: float) -> None:
        """Record that the peer's process seems to be dead, because of missed pings or a lost connection."""
        election.suspect_leader(self._state_at(now), peer)

    def receiving(self, peer: int, now: float) -> None:
        """Record that bytes from the peer have arrived, although its message is not complete yet."""
        replication.handle_partial_message(self._state_at(now), peer)

    def set_round_trip(self, round_trip_ms: float) -> None:
        """Extend the configured timeouts to allow for the round trip to the farthest peer.

        A wrong value can affect liveness, but not safety."""
        if round_trip_ms != self.state.options.round_trip_ms:
            self.state.options = self.state.options.for_distance(round_trip_ms)

    def not_sent(self, peer: int, now: float) -> None:
        """Record that a message to the peer was dropped, for lack of a connection or of send buffer space."""
        replication.on_message_lost(self._state_at(now), peer)

    def disconnected(self, peer: int, now: float) -> None:
        """Record that the connection to the peer has broken."""
        state = self._state_at(now)
        replication.on_peer_disconnected(state, peer)
        if peer == state.leader_id:
            state.fail_follower_reads()

    def transfer(self, target: int | None, now: float) -> str | None:
        """Begin to transfer leadership to `target`, or to the most up-to-date voter if `target` is None.

        Return the reason for a refusal, or None if the transfer has begun. If the transfer succeeds, this
        node's role changes."""
        return transfer.begin_transfer(self._state_at(now), target)

    def step_down(self, term: int, cause: str, now: float) -> None:
        """Become a follower, if this node is still the leader of `term`."""
        state = self._state_at(now)
        if state.role is Role.LEADER and state.term == term:
            state.become_follower(term, None, f"stepped down in term {term}: {cause}")

    def change_configuration(self, configuration: Configuration, now: float) -> int | str:
        """Append a new configuration to the leader's log, for example to add or remove a member.

        Return the entry's index, or the reason for a refusal. The change is complete once the entry is
        committed."""
        return reconfiguration.change_configuration(self._state_at(now), configuration)

    def snapshot_installed(self, index: int, term: int, configuration: Configuration, now: float) -> bool:
        """Record that a snapshot from the leader is durable and loaded. Return whether the core accepts it.

        If the result is True, the caller must replace the state machine with the loaded state before it
        applies another entry."""
        return snapshots.snapshot_installed(self._state_at(now), index, term, configuration)

    # --- effects --------------------------------------------------------------------------------------

    def take_effects(self) -> Effects:
        """Return the effects of all events since the last call. Execute them in the order of their fields.

        A leader first creates the AppendEntries for its new entries."""
        state = self.state
        if state.role is Role.LEADER:
            if state.broadcast_index < state.log.last_index:
                # Waiting reads need a quorum's replies, so a peer then gets a message even without entries.
                replication.broadcast_append_entries(state, heartbeat=bool(state.reads))
            if state.reads or state.early_reads or state.options.lease_reads:
                reads.advance_reads(state)
            if state.transfer_target is not None:
                transfer.advance_transfer(state)
            if state.departing or state.configuration.promote:
                reconfiguration.advance_configuration(state)

        effects = state.effects
        state.effects = Effects()
        # Swap the lists: the effects get the pending operations, and the log gets the effects' empty list.
        effects.log, state.log.operations = state.log.operations, effects.log
        return effects

    def next_deadline_ms(self) -> float:
        """Return the time by which tick() must be called next.

        A leader may have to broadcast earlier, at state.round_due_ms(). The caller must check that time
        separately. It is at most a few milliseconds away, so no timer thread is woken for it."""
        state = self.state
        if state.role is Role.LEADER:
            due_ms = state.heartbeat_due_ms
            return due_ms if state.transfer_target is None else min(due_ms, state.transfer_deadline_ms)
        return min(state.election_deadline_ms, reads.follower_read_deadline_ms(state))

    def check_lease(self, clock_ms: float) -> None:
        """Drop the leader's read lease (thesis 6.4.1) if it has expired at `clock_ms`.

        `clock_ms` may be later than the last event's `now`."""
        if clock_ms >= reads.lease_until_ms(self.state):
            self.state.lease_from_ms = float("-inf")

    def _state_at(self, now: float) -> CoreState:
        """Advance the state's time to `now`, and return the state."""
        state = self.state
        # This check runs for each event. It avoids require(), whose message would be formatted every time.
        if now < state.now:
            raise InvariantViolation(f"time went back from {state.now} to {now}")

        state.now = now
        return state
