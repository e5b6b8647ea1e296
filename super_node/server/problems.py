"""Derives the cluster's problems, such as a full disk, from one node's status and its peers' pongs.

A *pong* is a peer's reply to a ping. It carries the peer's metrics (`figures`) and the problems that the peer
has detected. So this works without a quorum.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from super_node.operations.diagnosis import ClusterFacts, NodeFacts, diagnose, rejected, removed
from super_node.raft.status import Obstacle, is_recovering
from super_node.settings import Settings
from super_node.settings.managed import managed_machine
from super_node.status import Figures, NodeStatus, why_no_quorum
from super_node.status.problems import Code, Problem, distinct

# Only the leader detects the problems in _FOUND_BY_LEADER, so they disappear after an election until the new
# leader detects them. A problem that returns within this time keeps its original start time.
HANDOVER_MS = 60_000
_FOUND_BY_LEADER = (Code.DATABASE_UNREACHABLE, Code.DATABASE_BLOCKED, Code.SITE_DOWN, Code.SITE_CERTIFICATE)


class ProblemList:
    """Derives the current problems, and tracks when each problem began. Any thread may call current().

    `ledger_problems` returns the problems that the replicated state (the ledger) shows. Its argument is the
    time on the leader's clock, in milliseconds. `wall` returns the seconds since the epoch."""

    def __init__(
        self,
        status: Callable[[], NodeStatus],
        settings: Callable[[], Settings],
        ledger_problems: Callable[[int], Iterable[Problem]] = lambda _now_ms: (),
        wall: Callable[[], float] = time.time,
    ) -> None:
        self._status = status
        self._settings = settings
        self._ledger_problems = ledger_problems
        self._wall = wall
        self._from_ledger: list[Problem] = []  # the ledger's problems when the ledger was last up to date
        self._lock = threading.Lock()
        # When each problem began and when it was last detected, in epoch milliseconds, by Problem.key.
        self._times: dict[tuple[str, str], tuple[int, int]] = {}

    def current(self) -> tuple[Problem, ...]:
        """Return the problems that exist now."""
        with self._lock:
            now_ms = int(self._wall() * 1000)
            status = self._status()
            start_times = self._start_times(status)
            problems = tuple(
                replace(problem, since=start_times.get(problem.key) or problem.since or now_ms)
                for problem in self._find(status, now_ms)
            )

            recent_leader_times = {}
            for key, (first, last) in self._times.items():
                code, _ = key
                if code in _FOUND_BY_LEADER and now_ms < last + HANDOVER_MS:
                    recent_leader_times[key] = (first, last)
            self._times = recent_leader_times
            self._times.update({problem.key: (problem.since, now_ms) for problem in problems})
            return problems

    def _start_times(self, status: NodeStatus) -> dict[tuple[str, str], int]:
        """Return the earliest start time that any reachable node has for each problem, by Problem.key.

        All nodes thus report the same time, even after a node restarts."""
        start_times = {key: first for key, (first, _) in self._times.items()}
        for pong in status.heard:  # each peer's latest pong
            if pong.peer not in status.silent:
                for key, since in pong.figures.problem_starts:
                    start_times[key] = min(since, start_times.get(key, since))
        return start_times

    def _find(self, status: NodeStatus, now_ms: int) -> list[Problem]:
        """Return the current problems. current() then fills in their start times."""
        # The members do not communicate with a rejected or removed node, so it cannot diagnose them.
        if status.refusal:
            return [rejected(status.sites, status.node_id, status.refusal)]
        if status.role == "removed":
            return [removed(status.sites, status.node_id)]

        metrics_by_node = {pong.peer: pong.figures for pong in status.heard if pong.peer not in status.silent}
        metrics_by_node[status.node_id] = status.figures
        facts = _cluster_facts(status, metrics_by_node, self._settings())

        problems = diagnose(facts, now_ms / 1000)
        for node_id in sorted(metrics_by_node):
            problems += metrics_by_node[node_id].problems

        is_disk_full = any(problem.code == Code.DISK_FULL for problem in status.figures.problems)
        # This node's ledger may be outdated if there is no leader, the node is still catching up, or its disk
        # is full. In those cases, keep the ledger's previous problems.
        if facts.no_leader is None and not is_recovering(status) and not is_disk_full:
            ahead_ms = 1000 * facts.clocks_ahead_s.get(status.node_id, 0)
            self._from_ledger = list(self._ledger_problems(now_ms - ahead_ms))
        return distinct([*problems, *self._from_ledger])


def _cluster_facts(
    status: NodeStatus, metrics_by_node: dict[int, Figures], settings: Settings
) -> ClusterFacts:
    """Return the input for diagnose(), from this node's status and the metrics of the reachable nodes."""
    no_leader = why_no_quorum(status)
    if no_leader is None and status.leader_id in status.silent:
        no_leader = f"{status.label(status.leader_id)} leads term {status.term}, but is unreachable"

    leader_metrics = metrics_by_node.get(status.leader_id or 0, Figures())
    return ClusterFacts(
        nodes=[_node_facts(status, member.id, metrics_by_node.get(member.id)) for member in status.members],
        no_leader=no_leader,
        missing_founders=status.missing_founders,
        outdated=status.outdated,
        is_paused=status.is_paused,
        rules=status.rules,
        database_state=leader_metrics.database_state if settings.database.enabled else "disabled",
        database_lag=status.database_lag,
        unmeasured=status.unmeasured,
        excused_intervals=status.excused_intervals,
        log_time_ms=status.log_time_ms,
        log_time_held=status.log_time_held,
        clocks_ahead_s=dict(status.clocks_ahead_s),
        sites=status.sites,
        managed=managed_machine(settings),
    )


def _node_facts(status: NodeStatus, node_id: int, metrics: Figures | None) -> NodeFacts:
    if node_id in status.silent:
        return NodeFacts(id=node_id, unreachable=f"it does not respond to {status.label(status.node_id)}")
    if metrics is None or metrics == Figures():  # the node has not reported a sample yet
        return NodeFacts(id=node_id)
    return NodeFacts(
        id=node_id,
        is_disk_stalled=node_id == status.node_id and status.obstacle == Obstacle.DISK_STALLED,
        disk_free_bytes=metrics.disk_free_bytes,
        certificate_expires=metrics.certificate_expires,
        users_digest=metrics.users_digest,
        newest_rules=metrics.newest_rules,
    )
