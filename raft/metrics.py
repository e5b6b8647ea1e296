"""RaftCollector exports the metrics of a program's nodes through prometheus_client.

That package is slow to import, so this module imports it only when a collector is used. METRICS describes
every metric. A metric that etcd also has carries etcd's name.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import accumulate
from typing import TYPE_CHECKING, Any, NamedTuple

from .application.meter import Histogram
from .node import RaftNode, meter_of, report_of
from .status import NodeState

if TYPE_CHECKING:
    from prometheus_client import Metric

PREFIX = "super_raft_"
GAUGE = "gauge"
COUNTER = "counter"
HISTOGRAM = "histogram"


class Description(NamedTuple):
    """A metric's type and help text. Every metric has the label `node`, and some have one more `label`."""

    type: str
    help: str
    label: str = ""


# By the name without PREFIX.
METRICS = {
    "up": Description(GAUGE, "1 while the node is running, and 0 before its start and after it has stopped."),
    "build_info": Description(GAUGE, "Always 1. The label has the release of the library.", "release"),
    "server_has_leader": Description(GAUGE, "1 if the node is in contact with a leader that has a majority."),
    "server_is_leader": Description(GAUGE, "1 if the node is the leader, and has a majority."),
    "server_is_learner": Description(GAUGE, "1 if the node is a member that does not vote yet."),
    "server_leader_changes_seen_total": Description(COUNTER, "The new leaders that the node has seen."),
    "server_proposals_pending": Description(GAUGE, "The calls that the node has accepted and not finished."),
    "term": Description(GAUGE, "The node's current term."),
    "commit_index": Description(GAUGE, "The last log entry that the node knows to be committed."),
    "applied_index": Description(GAUGE, "The last log entry that the node has applied."),
    "snapshot_index": Description(GAUGE, "The last log entry that the node's newest snapshot covers."),
    "peer_lag_entries": Description(GAUGE, "On the leader, the log entries that a peer lacks.", "peer"),
    "disputed": Description(
        GAUGE, "1 while a voter's state differs, and no majority agrees with the node's."
    ),
    "refused": Description(GAUGE, "1 if the other members reject the node, which must then be replaced."),
    "machine_version": Description(GAUGE, "The version of the state machine's code on the node."),
    "cluster_machine_version": Description(GAUGE, "The version of the state machine that is in force."),
    "upgrade_pending": Description(GAUGE, "1 if the node's code has changes that are not in force yet."),
    "clients_connected": Description(GAUGE, "The clients that are connected to the node."),
    "watches": Description(GAUGE, "The watches that are waiting on the node."),
    "alerts_total": Description(
        COUNTER, "The alerts about a slow disk, a full disk or a wrong clock.", "kind"
    ),
    "commit_duration_seconds": Description(
        HISTOGRAM,
        "On the leader, the time from proposing a log entry until it is committed and next to apply.",
    ),
    "disk_wal_fsync_duration_seconds": Description(HISTOGRAM, "The duration of each fsync of the log."),
    "disk_wal_write_bytes_total": Description(COUNTER, "The bytes that the node has appended to its log."),
    "network_peer_round_trip_time_seconds": Description(HISTOGRAM, "The round trip time of pings.", "peer"),
}

_Value = float | Histogram


class RaftCollector:
    """A Prometheus collector for one or more nodes: `REGISTRY.register(RaftCollector(node))`.

    Pass all nodes of a process to one collector, because a registry accepts each metric only once. The label
    `node` has the node's id. A scrape never waits for a node, and works in every state of the node."""

    def __init__(self, node: RaftNode, *more_nodes: RaftNode) -> None:
        self._nodes = (node, *more_nodes)
        for given in self._nodes:
            if not isinstance(given, RaftNode):
                raise TypeError(f"RaftCollector requires a RaftNode, got {given!r}")
        node_ids = [given.node_id for given in self._nodes]
        if len(set(node_ids)) < len(node_ids):
            raise ValueError(f"the node ids {node_ids} are not unique: give each cluster its own registry")

    def collect(self) -> Iterator[Metric]:
        """Yield every metric, with the samples of all nodes. The registry calls this method."""
        from prometheus_client import Metric

        values_by_node = {str(node.node_id): _values_of(node) for node in self._nodes}
        for name, description in METRICS.items():
            metric = Metric(PREFIX + name.removesuffix("_total"), description.help, description.type)
            for node_id, values in values_by_node.items():
                if not description.label:
                    _add_samples(metric, PREFIX + name, {"node": node_id}, values[name])
                    continue
                for key, value in values[name].items():
                    _add_samples(metric, PREFIX + name, {"node": node_id, description.label: str(key)}, value)
            yield metric


def _values_of(node: RaftNode) -> dict[str, Any]:
    """Return the value of each metric. A metric with a `label` has a mapping from its values."""
    report = report_of(node)
    meter = meter_of(node)
    status = report.status
    has_leader = status.leader_id is not None and status.has_quorum and status.leader_id not in status.silent
    all_round_trips = meter.round_trips.copy()  # the worker may add a peer meanwhile
    round_trips = {peer: times for peer, times in all_round_trips.items() if status.member(peer)}
    return {
        "up": status.state == NodeState.RUNNING,
        "build_info": {status.version: 1},
        "server_has_leader": has_leader,
        "server_is_leader": status.role == "leader" and has_leader,
        "server_is_learner": status.role == "learner",
        "server_leader_changes_seen_total": meter.leader_changes,
        "server_proposals_pending": status.pending_requests,
        "term": status.term,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "snapshot_index": status.snapshot_index,
        "peer_lag_entries": {peer: max(0, status.last_log_index - index) for peer, index in status.match},
        "disputed": status.disputed,
        "refused": bool(status.refusal),
        "machine_version": report.machine_version,
        "cluster_machine_version": report.cluster_version,
        "upgrade_pending": report.is_ahead,
        "clients_connected": report.clients,
        "watches": report.watches,
        "alerts_total": meter.alert_counts.copy(),
        "commit_duration_seconds": meter.commits,
        "disk_wal_fsync_duration_seconds": meter.fsyncs,
        "disk_wal_write_bytes_total": meter.log_bytes,
        "network_peer_round_trip_time_seconds": round_trips,
    }


def _add_samples(metric: Metric, name: str, labels: Mapping[str, str], value: _Value) -> None:
    if not isinstance(value, Histogram):
        metric.add_sample(name, {**labels}, float(value))
        return

    bounds = [*(repr(round(bound, 9)) for bound in value.bounds), "+Inf"]
    totals = list(accumulate(value.counts))
    for bound, total in zip(bounds, totals, strict=True):
        metric.add_sample(f"{name}_bucket", {**labels, "le": bound}, total)
    metric.add_sample(f"{name}_count", {**labels}, totals[-1])
    metric.add_sample(f"{name}_sum", {**labels}, value.sum_s)
