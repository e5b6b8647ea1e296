"""A node's status, its recent history, and whether it is ready for clients."""

from __future__ import annotations

from array import array
from math import nan

from super_node.raft.status import Obstacle, describe_obstacle, is_recovering
from super_node.runtime.figures import Figures as Figures
from super_node.runtime.node_names import node_labels
from super_node.runtime.rules import OLDEST_RUNNING
from super_node.status.node_status import NodeStatus as NodeStatus

ENDS_SOON_DAYS = 30  # before a certificate ends, operators are told
LOW_DISK_BYTES = 10**9  # likewise, if less is free


class History:
    """The last hour of a node's figures: one thread adds a sample every STEP_S, any thread reads.

    Samples are numbered from 0 since the node's start; `next` is the number of the next one."""

    STEP_S = 5
    KEPT = 720
    SERIES = ("commands_s", "latency_p99_ms", "fsync_p99_ms")  # fields of Figures

    def __init__(self) -> None:
        self._samples = {name: array("d", bytes(8 * self.KEPT)) for name in self.SERIES}
        self.next = 0

    def add(self, figures: Figures) -> None:
        """One more sample."""
        for name, values in self._samples.items():
            value = getattr(figures, name)
            values[self.next % self.KEPT] = nan if value is None else value  # NaN is null in JSON
        self.next += 1

    def since(self, number: int) -> dict[str, list[float]]:
        """The samples from this number on, as far as they are kept, by the name of their series."""
        end = self.next
        numbers = range(max(number, end - self.KEPT, 0), end)
        return {
            name: [values[each % self.KEPT] for each in numbers] for name, values in self._samples.items()
        }


def why_not_ready(status: NodeStatus) -> str | None:
    """Why clients should not be sent to this node now; None: they may.

    Unlike for NodeStatus.ready, a full disk is no reason: the node still serves reads and the dashboard."""
    if status.role == "removed":
        return f"{status.label(status.node_id)} does not belong to the cluster"
    if status.obstacle == Obstacle.DISK_STALLED:  # that is also why it may know no leader
        return f"{status.label(status.node_id)} {describe_obstacle(status.obstacle)}"
    reason = why_no_quorum(status)
    if reason is not None:
        return reason
    if status.disputed:
        return f"the state of {status.label(status.node_id)} differs from that of another voter"
    if is_recovering(status):  # if it came to lead now, all clients would have to wait
        left = status.last_log_index - status.applied_index
        return f"{status.label(status.node_id)} has {left} entries of its log to apply"
    if status.rules < OLDEST_RUNNING:
        return f"{status.label(status.node_id)} has yet to apply rules version {OLDEST_RUNNING}"
    if status.obstacle and status.obstacle != Obstacle.DISK_FULL:
        return f"{status.label(status.node_id)} {describe_obstacle(status.obstacle)}"
    return None


def why_no_quorum(status: NodeStatus) -> str | None:
    """Why this node knows of no leader that a quorum answers; None: it does."""
    if status.is_paused:
        return (
            f"{status.label(status.node_id)} is paused for an upgrade, until a majority of the nodes runs "
            f"its release: upgrade {node_labels(status.sites, status.outdated)}"
        )
    if status.leader_id is None:
        return f"{status.label(status.node_id)} knows of no leader in term {status.term}"
    if not status.has_quorum:
        return f"{status.label(status.node_id)} leads term {status.term}, but no quorum answers it"
    return None
