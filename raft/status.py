"""NodeStatus: the snapshot of itself that a node publishes for every thread to read.

The worker builds a new one when something has changed, and replaces the reference, so each reader sees one
consistent moment. The fields marked "application" are public too. The Raft only passes them on.
"""

from __future__ import annotations

import msgspec

from super_node.runtime.figures import Figures
from super_node.runtime.node_names import node_label
from super_node.runtime.program import VERSION
from super_node.runtime.rules import FIRST
from super_node.settings import Member

APPLYING = 100  # a node with more unapplied entries is catching up, not merely busy


class Heard(msgspec.Struct, frozen=True):
    """The metrics from a peer's latest pong."""

    peer: int
    round_trip_ms: float
    heard_monotonic_s: float  # time.monotonic() of this node when the pong arrived
    figures: Figures


class Timing(msgspec.Struct, frozen=True, kw_only=True):
    """The times that are in force on a node, in ms: the configured ones, extended for `round_trip_ms`."""

    round_trip_ms: int = 0
    election_timeout_ms: tuple[int, int] = (0, 0)  # shortest, longest
    heartbeat_interval_ms: int = 0
    request_deadline_ms: int = 0


class NodeStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One moment of one node, as its worker saw it. Immutable; any thread may read it.

    Indexes count log entries from 1; 0 means none. docs/reference/python.md describes each field.
    """

    node_id: int
    cluster_name: str
    cluster_id: str = ""  # the cluster's random name; "" until its first leader has given it one
    run_id: str  # 40 hex digits, new at every start of the process
    version: str = VERSION
    started_monotonic_s: float  # time.monotonic() at the start of this process

    role: str  # "leader", "follower", "candidate", "pre-candidate", "learner" or "removed"
    term: int
    leader_id: int | None  # None: this node knows of no leader in its term
    voted_for: int | None  # in this term
    has_quorum: bool = True  # of the leader: a majority answered within the last election timeout

    commit_index: int
    applied_index: int
    last_log_index: int
    first_log_index: int  # oldest entry still in the log
    snapshot_index: int = 0  # last entry that the newest snapshot covers
    snapshotting: bool = False  # a snapshot is being written
    refusal: str = ""  # why the others refuse this node for good, and the fix; empty if they do not
    last_digest_index: int = 0  # the last entry after which a majority had this node's digest
    rules: int = FIRST  # the version in force: runtime/rules.py
    newest_rules: int = FIRST  # that this release supports

    members: tuple[Member, ...]  # everybody's addresses, this node included
    voters: tuple[int, ...]  # ids, ascending
    learners: tuple[int, ...] = ()
    waiting: tuple[int, ...] = ()  # the learner that gets its vote when the next machine joins, if any
    sites: dict[int, str] = {}  # application: the site names by id, also of former members
    silent: tuple[int, ...] = ()  # peers that do not answer this node's pings
    match: tuple[tuple[int, int], ...] = ()  # the leader's matchIndex: (peer id, index); empty elsewhere

    database_lag: int = 0  # application
    database_state: str = "ok"  # application
    unmeasured: str = ""  # application
    excused_intervals: int = 0  # application
    pending_requests: int = 0  # commands that are accepted and not yet answered
    keys: int = 0  # application
    keys_with_expiry: int = 0  # application
    expired_keys: int = 0  # application

    log_time_ms: int = 0  # of the last applied entry
    log_time_held: bool = False  # log time ignores this node's clock, because no majority agrees with it
    clocks_ahead_s: tuple[tuple[int, int], ...] = ()  # (node id, seconds that its clock is ahead of log time)

    priority: int = 0
    timing: Timing = Timing()
    figures: Figures = Figures()
    heard: tuple[Heard, ...] = ()  # of the peers that have ever answered a ping

    def uptime_s(self, now_monotonic_s: float) -> int:
        """Whole seconds since the process started; `now_monotonic_s` is time.monotonic()."""
        return max(0, int(now_monotonic_s - self.started_monotonic_s))

    def member(self, node_id: int | None) -> Member | None:
        """The member with this id, None if there is none."""
        return next((member for member in self.members if member.id == node_id), None)

    def label(self, node_id: int | None, noun: str = "node") -> str:
        """Return what an operator's messages call a node: see node_label."""
        return node_label(self.sites, node_id, noun)


def entries_under_way(round_trip_ms: float) -> float:
    """Return how many entries current writes can account for, at one entry per millisecond."""
    return APPLYING + round_trip_ms


def is_recovering(status: NodeStatus) -> bool:
    """Return whether the node has more of its log to apply than current writes explain."""
    return status.last_log_index - status.applied_index > entries_under_way(status.timing.round_trip_ms)
