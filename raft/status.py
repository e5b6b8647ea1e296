"""NodeStatus: an immutable view of a node's state, which any thread may read.

The worker, the thread that runs the Raft loop, regularly builds a new NodeStatus and replaces the reference
to it, so every reader sees consistent values.
"""

from __future__ import annotations

import time
from enum import StrEnum

import msgspec

from .settings import Member, Settings
from .text.formatting import numbered
from .version import FIRST_RULES, VERSION

# In a local network, a node with more than this many unapplied entries is catching up, and not merely busy.
MAX_NORMAL_LAG = 100


class NodeState(StrEnum):
    """The states of a node's life cycle. raft/life_cycle/states.py has the transitions."""

    NEW = "new"
    STARTING = "starting"
    RUNNING = "running"
    STOPPING = "stopping"
    STOPPED = "stopped"
    FAILED = "failed"


class Obstacle(StrEnum):
    """What keeps a node from serving calls, besides what the other fields of NodeStatus show."""

    DISK_FULL = "disk_full"
    DISK_STALLED = "disk_stalled"
    BLOCKED = "blocked"
    HUNG = "hung"
    LEADER_SILENT = "leader_silent"
    BEHIND = "behind"
    BUSY = "busy"


# The end of a sentence about a node with this obstacle.
_OBSTACLES: dict[str, str] = {
    Obstacle.DISK_FULL: "cannot store writes, because a disk is full",
    Obstacle.DISK_STALLED: "is waiting for its disk",
    Obstacle.BLOCKED: "is blocked by a slow command or callback",
    Obstacle.HUNG: "hangs in a command or a callback",
    Obstacle.LEADER_SILENT: "has lost contact with its leader",
    Obstacle.BEHIND: "is catching up",
    Obstacle.BUSY: "is busy with a large state, a large result or slow commands",
}


class Figures(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The metrics that a node sends to its peers with each reply to a ping.

    Its application samples them, and may extend them. The Raft reads only fsync_p99_ms."""

    version: str = ""
    compiled: bool = False
    commands_s: float = 0.0  # clients' commands a second
    latency_p99_ms: float | None = None  # of their reads and writes; None: there were none
    fsync_p99_ms: float | None = None  # of the log; None: there were none


class Heard[Metrics: Figures = Figures](msgspec.Struct, frozen=True):
    """The metrics from a peer's latest pong, which is its reply to a ping."""

    peer: int
    round_trip_ms: float
    heard_monotonic_s: float  # time.monotonic() of this node when the pong arrived
    figures: Metrics  # the peer's metrics


class Timing(msgspec.Struct, frozen=True, kw_only=True):
    """A node's timeouts in force, in ms. They are the configured values, extended for `round_trip_ms`."""

    round_trip_ms: int = 0  # to the farthest member
    election_timeout_ms: tuple[int, int] = (0, 0)  # shortest, longest
    heartbeat_interval_ms: int = 0
    request_deadline_ms: int = 0  # how long a request may wait, as a duration


class NodeStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A node's state at one moment. It is immutable, so any thread may read it.

    Log indexes start at 1, and 0 means none. docs/reference/python.md describes each field.
    """

    node_id: int
    cluster_name: str
    cluster_id: str = ""  # the cluster's random id; "" until the first leader has assigned it
    run_id: str  # 40 hex digits that change at every start of the process
    version: str = VERSION
    started_monotonic_s: float  # time.monotonic() at the start of this process

    state: str = NodeState.RUNNING.value  # the value of a NodeState
    role: str  # "leader", "follower", "candidate", "pre-candidate", "learner" or "removed"
    term: int
    leader_id: int | None  # None if this node knows no leader in its term
    voted_for: int | None  # this node's vote in the current term
    # False on a leader that no majority has replied to in an election timeout, and in without_leader().
    has_quorum: bool = True

    commit_index: int
    applied_index: int
    last_log_index: int
    first_log_index: int  # the oldest entry that is still in the log
    snapshot_index: int = 0  # the last entry that the newest snapshot covers
    snapshotting: bool = False  # a snapshot is being written
    refusal: str = ""  # why the other nodes permanently reject this node, and the fix; normally empty
    advice: str = ""  # what slows this node down, and the fix; normally empty
    last_digest_index: int = 0  # the last index at which a majority had the same hash of the state
    disputed: bool = False  # a voter's state differs, and no majority agrees with this node's yet
    obstacle: str = ""  # the value of an Obstacle; normally empty
    rules: int = (
        FIRST_RULES  # the rules version: the version of the state machine's behavior that members apply
    )
    newest_rules: int = FIRST_RULES  # the newest rules version that this release supports

    members: tuple[Member, ...]  # all members with their addresses, including this node
    voters: tuple[int, ...]  # ids, ascending
    learners: tuple[int, ...] = ()
    # With Application.is_managed, the learner whose promotion would make the number of voters even, if there
    # is one. It becomes a voter together with the next node that joins.
    waiting: tuple[int, ...] = ()
    # Until a new cluster is founded, the founding nodes to which this node has no connection.
    missing_founders: tuple[int, ...] = ()
    outdated: tuple[int, ...] = ()  # the members that this node rejects, because their release is too old
    silent: tuple[int, ...] = ()  # the peers that do not reply to this node's pings
    match: tuple[tuple[int, int], ...] = ()  # (peer id, matchIndex) on the leader; empty on other nodes
    pending_requests: int = 0  # the accepted commands that have no reply yet

    log_time_ms: int = 0  # *log time*: the leader's timestamp in the last applied entry
    # True if log time runs on from the last entry, because no majority of the clocks agrees with this node's.
    log_time_held: bool = False
    clocks_ahead_s: tuple[tuple[int, int], ...] = ()  # (node id, seconds that its clock is ahead of log time)

    priority: int = 0  # this node's priority for the leadership: see raft/worker/placement.py
    timing: Timing = Timing()
    figures: Figures = Figures()  # this node's metrics
    heard: tuple[Heard, ...] = ()  # the latest pong of each peer that has ever replied to a ping

    @property
    def ready(self) -> bool:
        """Whether a call through this node can succeed now."""
        return describe_unready(self) is None

    @property
    def is_paused(self) -> bool:
        """Whether this node has no leader, while other members are too old to join it."""
        return self.leader_id is None and bool(self.outdated)

    def uptime_s(self, now_monotonic_s: float) -> int:
        """Return the whole seconds since the process started. `now_monotonic_s` is time.monotonic()."""
        return max(0, int(now_monotonic_s - self.started_monotonic_s))

    def member(self, node_id: int | None) -> Member | None:
        """Return the member with this id, or None if there is no such member."""
        return next((member for member in self.members if member.id == node_id), None)


def status_before_start(settings: Settings, node_id: int, run_id: str) -> NodeStatus:
    """Return the status of a node that has not read its data directory yet."""
    return NodeStatus(
        node_id=node_id,
        cluster_name=settings.cluster.name,
        run_id=run_id,
        started_monotonic_s=time.monotonic(),
        role="follower",
        term=0,
        leader_id=None,
        voted_for=None,
        has_quorum=False,
        commit_index=0,
        applied_index=0,
        last_log_index=0,
        first_log_index=0,
        members=settings.cluster.nodes,
        voters=(),
    )


def without_leader(status: NodeStatus) -> NodeStatus:
    """Return the status of a node that takes no part in its cluster now, given its last published status."""
    role = status.role if status.role in ("learner", "removed") else "follower"
    return msgspec.structs.replace(status, role=role, leader_id=None, has_quorum=False, match=())


def describe_unready(status: NodeStatus) -> str | None:
    """Return the end of a sentence on why a call through this node cannot succeed now, or None if it can."""
    if status.state != NodeState.RUNNING:
        return f"is not running: its state is {status.state}"
    if status.refusal:
        return f"is rejected: {status.refusal}"
    if status.role == "removed":
        return "is not a member"
    if status.disputed:
        return "has a state that differs from another voter's"
    if status.obstacle:
        return describe_obstacle(status.obstacle)
    if status.missing_founders:
        return describe_wait(status.missing_founders)
    if status.leader_id is None or not status.has_quorum:
        return "knows no leader that has a majority"
    return None


def describe_obstacle(obstacle: str) -> str:
    """Return the end of a sentence about a node with this obstacle, which may be one of a later release."""
    return _OBSTACLES.get(obstacle, f"reports {obstacle}")


def describe_wait(missing_founders: tuple[int, ...]) -> str:
    """Return the end of a sentence about a node with these `missing_founders`."""
    return (
        f"is waiting for {numbered('node', missing_founders)}: a new cluster starts once all nodes in "
        "cluster.nodes are running. If the cluster is not new, this node lacks its data directory"
    )


def normal_lag_entries(round_trip_ms: float) -> float:
    """Return how many entries a healthy node may lag behind because of the writes in flight.

    The estimate assumes one new entry per millisecond of the round trip."""
    return MAX_NORMAL_LAG + round_trip_ms


def is_recovering(status: NodeStatus) -> bool:
    """Return whether the node has more unapplied entries than the writes in flight can explain."""
    return status.last_log_index - status.applied_index > normal_lag_entries(status.timing.round_trip_ms)
