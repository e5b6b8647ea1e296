"""Derives the cluster's problems from one node's status and its peers' pongs. This works without a quorum."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from super_node.operations.diagnosis import ClusterFacts, NodeFacts, diagnose, rejected, removed
from super_node.raft.status import is_recovering
from super_node.settings import Settings
from super_node.settings.managed import managed_machine
from super_node.status import Figures, NodeStatus, why_no_quorum
from super_node.status.problems import Code, Problem, distinct

# Only the leader detects some problems, and a new leader needs up to this long to detect them again. Their
# start times are kept for that long after they disappear.
HANDOVER_MS = 60_000
_FOUND_BY_LEADER = (Code.DATABASE_UNREACHABLE, Code.DATABASE_BLOCKED, Code.SITE_DOWN, Code.SITE_CERTIFICATE)


class ProblemList:
    """Derives the current problems, and tracks when each problem began. Any thread may call current().

    `ledger_problems` returns the problems that the ledger shows at a given time on the leader's clock, in
    milliseconds. `wall` returns the seconds since the epoch."""

    def __init__(
        self,
        status: Callable[[], NodeStatus],
        settings: Callable[[], Settings],
        more: Callable[[int], Iterable[Problem]] = lambda _now_ms: (),
        wall: Callable[[], float] = time.time,
    ) -> None:
        self._status = status
        self._settings = settings
        self._more = more
        self._wall = wall
        self._from_ledger: list[Problem] = []  # the ledger's problems when the ledger was last up to date
        self._lock = threading.Lock()
        self._seen: dict[tuple[str, str], tuple[int, int]] = {}  # first and last time, by Problem.key

    def current(self) -> tuple[Problem, ...]:
        """Return the problems that exist now."""
        with self._lock:
            now_ms = int(self._wall() * 1000)
            status = self._status()
            starts = self._starts(status)
            found = tuple(
                replace(each, since=starts.get(each.key) or each.since or now_ms)
                for each in self._find(status, now_ms)
            )
            self._seen = {
                key: (first, last)
                for key, (first, last) in self._seen.items()
                if key[0] in _FOUND_BY_LEADER and now_ms < last + HANDOVER_MS
            }
            self._seen.update({each.key: (each.since, now_ms) for each in found})
            return found

    def _starts(self, status: NodeStatus) -> dict[tuple[str, str], int]:
        """Return the earliest start time that any reachable node has for each problem, by Problem.key.

        All nodes thus report the same time, even after a node restarts."""
        starts = {key: first for key, (first, _) in self._seen.items()}
        for heard in status.heard:
            if heard.peer not in status.silent:
                for key, since in heard.figures.problem_starts:
                    starts[key] = min(since, starts.get(key, since))
        return starts

    def _find(self, status: NodeStatus, now_ms: int) -> list[Problem]:
        """Return the current problems. current() then fills in their start times."""
        # The members do not communicate with a rejected or removed node, so it cannot diagnose them.
        if status.refusal:
            return [rejected(status.sites, status.node_id, status.refusal)]
        if status.role == "removed":
            return [removed(status.sites, status.node_id)]

        figures = {each.peer: each.figures for each in status.heard if each.peer not in status.silent}
        figures[status.node_id] = status.figures
        facts = _cluster_facts(status, figures, self._settings())

        found = diagnose(facts, now_ms / 1000)
        for node in sorted(figures):
            found += figures[node].problems

        is_full = any(each.code == Code.DISK_FULL for each in status.figures.problems)
        if facts.no_leader is None and not is_recovering(status) and not is_full:  # so the ledger is current
            ahead_ms = 1000 * facts.clocks_ahead_s.get(status.node_id, 0)
            self._from_ledger = list(self._more(now_ms - ahead_ms))
        return distinct([*found, *self._from_ledger])


def _cluster_facts(status: NodeStatus, figures: dict[int, Figures], settings: Settings) -> ClusterFacts:
    """Return the input for diagnose(), from this node's status and the metrics of the reachable nodes."""
    no_leader = why_no_quorum(status)
    if no_leader is None and status.leader_id in status.silent:
        no_leader = f"{status.label(status.leader_id)} leads term {status.term}, but is unreachable"

    leader = figures.get(status.leader_id or 0, Figures())
    return ClusterFacts(
        nodes=[_node_facts(status, each.id, figures.get(each.id)) for each in status.members],
        no_leader=no_leader,
        rules=status.rules,
        database_state=leader.database_state if settings.database.enabled else "disabled",
        database_lag=status.database_lag,
        unmeasured=status.unmeasured,
        excused_intervals=status.excused_intervals,
        log_time_ms=status.log_time_ms,
        log_time_held=status.log_time_held,
        clocks_ahead_s=dict(status.clocks_ahead_s),
        sites=status.sites,
        managed=managed_machine(settings),
    )


def _node_facts(status: NodeStatus, node: int, figures: Figures | None) -> NodeFacts:
    if node in status.silent:
        return NodeFacts(id=node, unreachable=f"it does not respond to {status.label(status.node_id)}")
    if figures is None or figures == Figures():  # not measured yet
        return NodeFacts(id=node)
    return NodeFacts(
        id=node,
        disk_free_bytes=figures.disk_free_bytes,
        certificate_expires=figures.certificate_expires,
        users_digest=figures.users_digest,
        newest_rules=figures.newest_rules or status.rules,
    )
