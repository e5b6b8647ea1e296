"""All state of the Raft core, and the transitions between the roles.

The transitions are those of paper figure 4, with PreVote (thesis 9.6) and CheckQuorum (thesis 6.2):

    from            to             function              when
    FOLLOWER        PRE_CANDIDATE  become_pre_candidate  The election timeout expires, or expires early
                                                         because the leader seems to be dead.
    PRE_CANDIDATE   CANDIDATE      become_candidate      A quorum would vote for this node.
    CANDIDATE       LEADER         become_leader         A quorum has voted for this node.
    PRE_CANDIDATE,
    CANDIDATE       PRE_CANDIDATE  become_pre_candidate  The election timeout expires again (a split vote).
    any             FOLLOWER       become_follower       A message has a higher term, or comes from this
                                                         term's leader.
                                                         A leader loses its quorum, and keeps its term.
                                                         A pre-candidate withdraws in favor of a rival.

The term never decreases. Within a term, the vote can change only from no vote to one candidate.

A *round* is one broadcast of AppendEntries. It is *confirmed* once a quorum has replied to it. The *effects*
are the work that the node must do for the core (raft/core/effects.py).

One thread owns all of this state. `now` is a monotonic time in milliseconds, which each event supplies.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Final

from .configuration import Configuration, decode_configuration
from .effects import Effects, HardState
from .invariants import InvariantViolation, require
from .log import LogReader, RaftLog
from .messages import Entry, EntryKind, ReadIndexResponse

NEVER: Final[float] = float("inf")
# The longest that a read waits for the next round to begin (raft/core/reads.py).
ROUND_GAP_MS: Final[float] = 2.0


class Role(Enum):
    """A node's role in its current term (paper 5.1)."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@dataclass(frozen=True, slots=True)
class CoreOptions:
    """The core's settings. Times are in milliseconds, and sizes are in bytes of entry data.

    The times come from config.yaml. If a peer is far away, for_distance() extends them by its round trip."""

    election_timeout_min_ms: float = 300
    election_timeout_max_ms: float = 600
    heartbeat_interval_ms: float = 60
    lease_reads: bool = False  # whether a leader serves reads under a lease, without a round (thesis 6.4.1)
    lease_drift: float = 0.1  # the fraction by which a lease is shortened to allow for clock drift
    max_append_bytes: int = 1 << 20  # the limit for one AppendEntries
    max_probe_bytes: int = 1 << 16  # the limit for one AppendEntries to a peer whose log is not known yet
    max_append_entries: int = 4096  # a second limit for one AppendEntries, as empty entries cost memory too
    max_inflight_bytes: int = 16 << 20  # the limit per peer for data that is sent but not acknowledged
    max_inflight_messages: int = 128
    # How long broadcasts may skip a peer that the majority does not need (raft/core/replication.py).
    leave_out_ms: float = 0
    cache_bytes: int = 0  # the maximum size of the durable entries that stay in memory
    round_trip_ms: float = 0  # the round trip for which for_distance() has extended the times
    configured: CoreOptions | None = None  # the options from which for_distance() has derived these options

    def for_distance(self, round_trip_ms: float) -> CoreOptions:
        """Return the configured options, with their times extended for a peer with this round trip.

        A lost packet stalls a TCP connection for up to two heartbeat intervals plus about one round trip. The
        shortest election timeout must be longer than that stall.

        The heartbeat interval grows to at most half of the configured election timeout, because a peer may
        not have extended its own timeout yet. With lease reads the interval does not grow at all. Heartbeats
        renew the lease, whose length is not extended."""
        configured = self.configured or self
        heartbeat_ms = configured.heartbeat_interval_ms
        if not configured.lease_reads:
            heartbeat_ms = max(heartbeat_ms, min(round_trip_ms, configured.election_timeout_min_ms / 2))

        return replace(
            configured,
            election_timeout_min_ms=configured.election_timeout_min_ms + 1.5 * round_trip_ms,
            election_timeout_max_ms=configured.election_timeout_max_ms + 2 * round_trip_ms,
            heartbeat_interval_ms=heartbeat_ms,
            round_trip_ms=round_trip_ms,
            configured=configured,
        )

    @property
    def promise_ms(self) -> float:
        """How long a node grants no vote after a heartbeat, if lease reads are enabled.

        The leader and its followers must agree on this time, so it never depends on a measurement."""
        return (self.configured or self).election_timeout_min_ms

    @property
    def request_deadline_ms(self) -> float:
        """How long a client's request may wait.

        This duration covers an election, or two round trips with retransmissions."""
        return self.election_timeout_max_ms + 8 * self.round_trip_ms


@dataclass(slots=True)
class Progress:
    """The leader's replication state for one peer (paper figure 2, nextIndex and matchIndex).

    While the leader is *probing*, it does not know where the peer's log matches its own. It sends one message
    at a time, and moves next_index back on each rejection. Otherwise the leader pipelines its messages
    (thesis 10.2.1), and advances next_index as it sends them.
    """

    next_index: int
    match_index: int = 0
    # The round in which match_index last grew. If the peer rejects an acknowledged entry in a later round,
    # it has lost that entry.
    match_round: int = 0
    probing: bool = True
    probe_sent: bool = False
    inflight: deque[tuple[int, int]] = field(default_factory=deque)  # (last index, bytes) per message
    inflight_bytes: int = 0
    acked_round: int = 0  # the newest round that the peer has echoed
    last_contact_ms: float = 0.0
    disconnected_ms: float = float("-inf")  # when the connection to the peer last broke
    left_out: bool = False  # whether the latest broadcast skipped this peer
    full: bool = False  # whether the peer's disk is full, in which case the peer gets only heartbeats

    # A learner catches up in rounds, which are unrelated to the rounds of broadcasts. A catch-up round ends
    # when the learner has all entries that the log had at the round's start (thesis 4.2.1).
    catch_up_to: int = 0  # the index at which the current catch-up round ends
    catch_up_began_ms: float = 0.0
    caught_up: bool = False  # whether the last catch-up round took less than an election timeout

    def become_probing(self, next_index: int) -> None:
        """Forget the messages in flight, and probe the peer's log from `next_index`."""
        self.probing = True
        self.probe_sent = False
        self.inflight.clear()
        self.inflight_bytes = 0
        self.next_index = next_index


@dataclass(slots=True)
class PendingRead:
    """A read on the leader that waits until the leader has confirmed its leadership."""

    origin: int | None  # the peer that requested the read index, or None for a local read
    request_id: int
    read_index: int
    needed_round: int  # the round that a quorum must acknowledge


class CoreState:
    """The state of one Raft server (paper figure 2).

    Only the owning thread changes the state. Except for `founded`, all changes are made inside raft/core."""

    def __init__(
        self,
        node_id: int,
        configuration: Configuration,
        hard_state: HardState,
        reader: LogReader,
        options: CoreOptions,
        rng: random.Random,
        now: float,
        *,
        identity: str = "",
        snapshot_index: int = 0,
        later_configurations: Sequence[Entry] = (),
    ) -> None:
        self.node_id = node_id
        self.identity = identity  # the random id of this node's data directory (raft/core/election.py)
        # Whether a peer has shown that this cluster already exists. If so, this node must not create another.
        # raft/worker/housekeeping.py sets this flag.
        self.founded = False

        # The configurations with the indexes of their entries, oldest first. The first is known to be
        # committed, and only the last can be uncommitted. The last is in effect (thesis 4.1). If its entry is
        # truncated, the previous configuration takes effect again.
        self.configurations: list[tuple[int, Configuration]] = [(snapshot_index, configuration)]
        for entry in later_configurations:
            if entry.index > snapshot_index:
                self.configurations.append((entry.index, decode_configuration(entry.data)))

        self.options = options
        self.rng = rng  # Each node needs its own seed, because equal seeds cause repeated split votes.

        # Persistent state on all servers. Each change is copied to effects.hard_state or effects.log.
        self.term = hard_state.term
        self.voted_for = hard_state.voted_for
        self.log = RaftLog(reader, options.cache_bytes)

        # Volatile state on all servers.
        self.role = Role.FOLLOWER
        self.leader_id: int | None = None
        self.commit_index = max(self.log.first_index - 1, snapshot_index)
        self.durable_index = self.log.last_index  # the last entry that is fsynced on this node
        self.now = now
        self.last_leader_contact_ms = float("-inf")
        self.leader_suspected = False  # whether the leader's process seems to be dead
        self.election_deadline_ms = 0.0
        # With lease reads, the server may have promised not to vote just before it restarted (thesis 6.4.1).
        self.no_votes_before_ms = now + options.promise_ms if options.lease_reads else now

        # Volatile state on candidates: whether each voter granted its vote. A plain count would be wrong,
        # because a reply can arrive twice.
        self.votes: dict[int, bool] = {}

        # Volatile state on leaders, which is valid for one term.
        self.progress: dict[int, Progress] = {}
        self.heartbeat_due_ms = 0.0
        self.leave_out_until_ms = 0.0  # The first broadcast after this time goes to every peer.
        self.left_out_due_ms = NEVER  # the deadline for a broadcast to the peers that were left out
        self.recent_quorum_until_ms = float("-inf")  # the cache of has_recent_quorum()
        self.round = 0  # the number of the latest broadcast of AppendEntries
        self.quorum_round = 0  # the newest round that a quorum has acknowledged
        self.round_began_ms = now
        self.rounds_sent: deque[tuple[int, float]] = deque()  # (round, time sent) of unconfirmed rounds
        self.lease_from_ms = float("-inf")  # The lease starts when the newest confirmed round was sent.
        self.term_first_index = 0  # the index of this term's no-op entry
        self.broadcast_index = 0  # the log's last index at the latest broadcast
        self.reads: deque[PendingRead] = deque()  # the reads that wait for a round to be confirmed
        self.early_reads: list[PendingRead] = []  # the reads that wait for this term's first commit
        self.departing = False  # whether the removal of a peer or of this leader is in progress
        self.transfer_target: int | None = None  # During a leadership transfer, proposals are refused.
        self.transfer_deadline_ms = 0.0
        self.transfer_sent = False  # whether the current transfer has sent TimeoutNow
        self.lease_void = False  # whether TimeoutNow was sent in this term, after which no lease is valid

        # Volatile state on followers: when each pending ReadIndexRequest was sent, by id, oldest first.
        self.follower_reads: dict[int, float] = {}

        self.effects = Effects()
        self.reset_election_timeout()

    # --- configuration --------------------------------------------------------------------------------

    @property
    def configuration(self) -> Configuration:
        """The configuration in effect, which is the newest in the log, committed or not (thesis 4.1)."""
        return self.configurations[-1][1]

    @property
    def configuration_index(self) -> int:
        """The index of the entry that holds the configuration in effect.

        If that configuration is not from the log, this is the snapshot's index, or 0 without a snapshot."""
        return self.configurations[-1][0]

    @property
    def committed_configuration(self) -> Configuration:
        """The newest configuration that is known to be committed."""
        return self.configurations[0][1]

    def is_founding(self) -> bool:
        """Return whether the cluster has yet to be founded, as far as this node knows (see election.py).

        A core that was created without an identity runs the bare algorithm, which has no founding."""
        return bool(self.identity) and not self.configuration.is_founded()

    def awaits_founders(self) -> bool:
        """Return whether this node is a founder that has seen no leader and no existing cluster."""
        is_voter = self.node_id in self.configuration.voters
        return self.is_founding() and is_voter and self.leader_id is None and not self.founded

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries to the log. A configuration among them takes effect at once (thesis 4.1)."""
        self.log.append(entries)
        for entry in entries:
            if entry.kind == EntryKind.CONFIGURATION:
                configuration = decode_configuration(entry.data)
                self.configurations.append((entry.index, configuration))
                self._configuration_changed()

    def truncate(self, from_index: int) -> None:
        """Remove the entries from `from_index` on, and revert any configuration among them (thesis 4.1)."""
        require(from_index > self.commit_index, f"committed entry {from_index} would be truncated")
        self.log.truncate(from_index)
        self.durable_index = min(self.durable_index, self.log.last_index)

        if self.configuration_index >= from_index:
            self.configurations = [
                (index, configuration) for index, configuration in self.configurations if index < from_index
            ]
            self._configuration_changed()

    def install(self, index: int, term: int, configuration: Configuration) -> None:
        """Install a snapshot whose last entry has this index and term (paper figure 13, steps 6 to 8).

        If the log has that entry, keep the entries after it. Otherwise discard the whole log."""
        if self.log.matches(index, term):
            later_configurations = [
                (entry_index, later) for entry_index, later in self.configurations if entry_index > index
            ]
        else:
            require(self.role is not Role.LEADER, f"a leader without the committed entry {index}")
            self.log.reset(index, term)
            self.durable_index = index
            later_configurations = []

        self.durable_index = max(self.durable_index, index)
        self.configurations = [(index, configuration), *later_configurations]
        self.commit_index = index
        self._configuration_changed()

    def commit(self, index: int) -> None:
        """Advance the commit index, and drop the configurations older than the newest committed one."""
        if index <= self.commit_index:
            raise InvariantViolation(f"commit index {index} after {self.commit_index}")

        self.commit_index = index
        while len(self.configurations) > 1 and self.configurations[1][0] <= index:
            del self.configurations[0]
            self.effects.configuration_changed = True

    def _configuration_changed(self) -> None:
        index, configuration = self.configurations[-1]
        self.effects.configuration_changed = True
        learners = f", learners {list(configuration.learners)}" if configuration.learners else ""
        self.effects.log_lines.append(
            f"configuration of entry {index}: voters {list(configuration.voters)}{learners}"
        )

        if self.role is Role.LEADER:
            self._track_peers()

    def _track_peers(self) -> None:
        """Give the leader a Progress for each new member, and record whether a member is being removed.

        A removed peer keeps its Progress, and so receives the log, until its removal is committed."""
        self.recent_quorum_until_ms = float("-inf")  # The quorum may have changed, so clear the cache.
        for peer in self.configuration.peers(self.node_id):
            if peer not in self.progress:
                self.progress[peer] = Progress(self.log.last_index + 1, last_contact_ms=self.now)

        is_member = self.configuration.has
        self.departing = not is_member(self.node_id) or not all(is_member(peer) for peer in self.progress)

    # --- time -----------------------------------------------------------------------------------------

    def reset_election_timeout(self) -> None:
        """Restart the election timeout. Its length is random, so that split votes are rare (paper 5.2)."""
        min_ms = self.options.election_timeout_min_ms
        max_ms = self.options.election_timeout_max_ms
        self.election_deadline_ms = self.now + min_ms + (max_ms - min_ms) * self.rng.random()

    def reads_need_round(self) -> bool:
        """Return whether a read on the leader waits for a round that has not begun."""
        return bool(self.reads) and self.reads[-1].needed_round > self.round

    def round_due_ms(self) -> float:
        """Return when the leader must begin a round for waiting reads or for peers that were left out.

        Return NEVER if nothing needs a round before the next heartbeat."""
        if self.reads_need_round():
            return min(self.left_out_due_ms, self.round_began_ms + ROUND_GAP_MS)
        return self.left_out_due_ms

    def quorum_contact_ms(self) -> float:
        """Return when a quorum was last in contact with the leader. The leader counts itself."""
        return self.configuration.quorum_value(
            [
                self.now if voter == self.node_id else self.progress[voter].last_contact_ms
                for voter in self.configuration.voters
            ]
        )

    def has_recent_quorum(self) -> bool:
        """Return whether a quorum has been in contact with the leader within the shortest election timeout.

        Contact times only increase, so a true result is cached until recent_quorum_until_ms."""
        if self.now >= self.recent_quorum_until_ms:
            self.recent_quorum_until_ms = self.quorum_contact_ms() + self.options.election_timeout_min_ms
        return self.now < self.recent_quorum_until_ms

    def quorum_has_disk_space(self, configuration: Configuration | None = None) -> bool:
        """Return whether a majority of the voters has disk space for the leader's new entries.

        `configuration` defaults to the configuration in effect. If any voter's disk is full, unreachable
        voters do not count toward the majority."""
        effective = configuration or self.configuration
        full_nodes = {peer for peer, progress in self.progress.items() if progress.full}
        if self.log.is_nearly_full:
            full_nodes.add(self.node_id)
        if full_nodes.isdisjoint(effective.voters):
            return True

        cutoff_ms = self.now - self.options.election_timeout_max_ms
        unreachable = {
            peer for peer, progress in self.progress.items() if progress.last_contact_ms <= cutoff_ms
        }
        return effective.has_quorum(set(effective.voters) - full_nodes - unreachable)

    def leader_is_alive(self) -> bool:
        """Return whether a leader seems to be alive, in which case this node grants no votes (thesis 4.2.3).

        A leader counts itself as alive while it is in contact with a quorum."""
        if self.role is Role.LEADER:
            return self.has_recent_quorum()

        cutoff_ms = self.now - self.options.election_timeout_min_ms
        return (
            self.leader_id is not None
            and not self.leader_suspected
            and self.last_leader_contact_ms > cutoff_ms
        )

    def lease_forbids_vote(self) -> bool:
        """Return whether this node must not vote, because a leader's lease may rely on that (thesis 6.4.1).

        With each heartbeat, this node promises not to vote for `promise_ms`. The promise holds until it
        expires, even if this node learns of a newer term in the meantime."""
        if not self.options.lease_reads or self.role is Role.LEADER:
            return False

        promised_until_ms = self.last_leader_contact_ms + self.options.promise_ms
        return self.now < max(self.no_votes_before_ms, promised_until_ms)

    # --- transitions ----------------------------------------------------------------------------------

    def save_hard_state(self) -> None:
        """Add the term and the vote to the effects. The node stores them before it sends any message."""
        self.effects.hard_state = HardState(self.term, self.voted_for)

    def become_follower(self, term: int, leader_id: int | None, reason: str) -> None:
        """Become a follower in `term` (paper 5.1). A step-down within the same term keeps the vote.

        `reason` is written to the program's log if the role, the leader or the term changes."""
        require(term >= self.term, f"term {term} after {self.term}")
        old_role = self.role
        old_leader = self.leader_id
        is_new_term = term > self.term

        if is_new_term:
            self.term = term
            self.voted_for = None
            self.save_hard_state()

        self.role = Role.FOLLOWER
        self.leader_id = leader_id
        self.leader_suspected = False
        self.votes.clear()

        if old_role is not Role.FOLLOWER:
            self.reset_election_timeout()
        if old_role is Role.LEADER:
            self._abandon_leadership()
        if old_role is not Role.FOLLOWER or old_leader != leader_id or is_new_term:
            self.fail_follower_reads()
            self.effects.log_lines.append(reason)

    def become_pre_candidate(self) -> None:
        """Become a pre-candidate, which changes neither the term nor the vote (thesis 9.6)."""
        require(self.role is not Role.LEADER, "a leader does not campaign")

        self.role = Role.PRE_CANDIDATE
        self.leader_id = None
        self.votes = {self.node_id: True}
        self.fail_follower_reads()
        self.reset_election_timeout()

    def become_candidate(self) -> None:
        """Become a candidate: start a new term, and vote for this node (paper 5.2)."""
        require(self.role is Role.PRE_CANDIDATE, f"{self.role} cannot become a candidate")

        self.role = Role.CANDIDATE
        self.term += 1
        self.voted_for = self.node_id
        self.votes = {self.node_id: True}
        self.save_hard_state()
        self.reset_election_timeout()

    def become_leader(self) -> None:
        """Become the leader (paper 5.2). nextIndex starts after the last entry, and matchIndex at 0."""
        require(self.role is Role.CANDIDATE, f"{self.role} cannot become leader")
        votes = sorted(voter for voter, granted in self.votes.items() if granted)
        require(self.configuration.has_quorum(votes), "no quorum of votes")

        self.role = Role.LEADER
        self.leader_id = self.node_id
        self.leader_suspected = False

        self.progress = {
            peer: Progress(next_index=self.log.last_index + 1, last_contact_ms=self.now)
            for _, configuration in self.configurations
            for peer in configuration.peers(self.node_id)
        }
        self._track_peers()

        self.round = 0
        self.quorum_round = 0
        self.rounds_sent.clear()
        self.left_out_due_ms = NEVER
        self.lease_from_ms = float("-inf")
        self.transfer_target = None
        self.lease_void = False
        self.term_first_index = self.log.last_index + 1
        self.broadcast_index = self.log.last_index
        # The broadcast of the no-op entry serves as the first heartbeat.
        self.heartbeat_due_ms = self.now + self.options.heartbeat_interval_ms

        self.effects.log_lines.append(f"leader of term {self.term}, votes from {votes}")

    def _abandon_leadership(self) -> None:
        """Fail the pending reads, and clear the leader's state."""
        for read in (*self.reads, *self.early_reads):
            if read.origin is None:
                self.effects.reads_failed.append(read.request_id)
            else:
                rejection = ReadIndexResponse(self.term, read.request_id, 0, False)
                self.effects.messages.append((read.origin, rejection))

        self.reads.clear()
        self.early_reads.clear()
        self.progress.clear()
        self.transfer_target = None
        self.lease_from_ms = float("-inf")

    def fail_follower_reads(self, sent_until_ms: float = float("inf")) -> None:
        """Fail the reads whose ReadIndexRequest was sent at or before `sent_until_ms`.

        Without that argument, fail all reads that wait for the leader."""
        for request_id, sent_ms in list(self.follower_reads.items()):
            if sent_ms > sent_until_ms:
                break
            del self.follower_reads[request_id]
            self.effects.reads_failed.append(request_id)
