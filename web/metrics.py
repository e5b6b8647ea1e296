"""/metrics: this node as Prometheus reads it.

The names are etcd's with `supernode_` in front where etcd has the same, so that its rules and panels can be
carried over. Nothing here has a label for each follower: 10,000 of them would be 50,000 series.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping

from prometheus_client import CollectorRegistry, PlatformCollector, ProcessCollector, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_LATEST
from prometheus_client.metrics_core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from ledger.state import Ledger
from security.users import Users
from status import APPLYING, NodeStatus
from status.meter import Histogram, Meter, by_shown_name
from web.pages import Page

_NOT_EXECUTED = ("CLUSTERDOWN", "BUSY", "INDETERMINATE")  # errors of commands that a majority has not taken


class Metrics(Collector):
    """Any thread may call page(). ledger(): the applied one, of which single numbers are read. traffic(): the
    bytes received from, and sent to, each peer."""

    def __init__(
        self,
        status: Callable[[], NodeStatus],
        meter: Meter,
        users: Users,
        ledger: Callable[[], Ledger],
        traffic: Callable[[], Mapping[int, tuple[int, int]]],
    ) -> None:
        self._status, self._meter, self._users = status, meter, users
        self._ledger, self._traffic = ledger, traffic
        self._registry = CollectorRegistry()
        self._registry.register(self)
        ProcessCollector(registry=self._registry)
        PlatformCollector(registry=self._registry)

    def page(self) -> Page:
        """All metrics as they are now."""
        return Page(200, CONTENT_TYPE_LATEST, generate_latest(self._registry))

    def describe(self) -> Iterable[Metric]:
        """Nothing: else the registry would collect once to learn the names."""
        return ()

    def collect(self) -> Iterator[Metric]:
        """Every metric of a node."""
        status = self._status()
        yield from _server(status, self._meter)
        yield from _disk_and_network(self._meter, self._traffic())
        yield from _raft(status)
        yield from _clients(status, self._meter)
        yield _count("auth_failures", "Logins refused", self._users.log.logins)
        yield from _ledger(self._ledger(), self._meter)


def _server(status: NodeStatus, meter: Meter) -> Iterator[Metric]:
    figures = status.figures
    build = {
        "version": status.version,
        "python": sys.version.split()[0],
        "compiled": str(figures.compiled).lower(),
    }
    family = GaugeMetricFamily("supernode_build_info", "What runs here; always 1", labels=list(build))
    family.add_metric(list(build.values()), 1)
    yield family
    has_leader = status.leader_id is not None and status.has_quorum
    yield _gauge("server_has_leader", "Whether this node knows of a leader with a quorum", has_leader)
    yield _gauge("server_is_leader", "Whether this node leads", status.role == "leader")
    yield _gauge("server_is_learner", "Whether this node has no vote yet", status.role == "learner")
    yield _count(
        "server_leader_changes_seen", "Leaders that this node has followed or been", meter.leader_changes
    )
    # Counters only because users' programs know them so: a restart sets an index back, but not to zero.
    use = "Not for rate(): use the gauge supernode_raft_"
    yield _count("server_proposals_committed", f"{use}commit_index", status.commit_index)
    yield _count("server_proposals_applied", f"{use}applied_index", status.applied_index)
    failed = sum(meter.errors.get(code, 0) for code in _NOT_EXECUTED)
    yield _count(
        "server_proposals_failed", "Commands refused or lost for want of a leader, or of room", failed
    )
    yield _gauge("server_proposals_pending", "Clients' commands not answered yet", status.pending_requests)
    yield _counts("troubles", "What the log and the dashboard have told an operator of", "kind", meter.told)
    ends = {"node": figures.certificate_expires} if figures.certificate_expires else {}
    yield _gauges("tls_certificate_expiry_timestamp_seconds", "When the certificate in use ends", "use", ends)


def _disk_and_network(meter: Meter, traffic: Mapping[int, tuple[int, int]]) -> Iterator[Metric]:
    yield _durations(
        "disk_wal_fsync_duration_seconds", "How long the disk took to keep the log", {"": meter.fsyncs}
    )
    yield _count("disk_wal_write_bytes", "Bytes written to the log", meter.log_bytes)
    yield _gauge("disk_free_bytes", "Room where the data directory is", meter.figures.disk_free_bytes)
    yield _durations(
        "network_peer_round_trip_time_seconds",
        "From a ping to its answer by the peer's worker",
        {str(peer): times for peer, times in meter.round_trips.copy().items()},
        "peer",
    )
    received = {str(peer): received for peer, (received, _) in traffic.items()}
    sent = {str(peer): sent for peer, (_, sent) in traffic.items()}
    yield _counts("network_peer_received_bytes", "Bytes received from a peer", "peer", received)
    yield _counts("network_peer_sent_bytes", "Bytes sent to a peer", "peer", sent)
    yield _count("network_client_received_bytes", "Bytes received from clients", meter.bytes_in)
    yield _count("network_client_sent_bytes", "Bytes sent to clients", meter.bytes_out)


def _raft(status: NodeStatus) -> Iterator[Metric]:
    yield _gauge("raft_term", "The current term", status.term)
    yield _gauge("raft_commit_index", "The last log entry that a majority has", status.commit_index)
    yield _gauge("raft_applied_index", "The last log entry that this node has applied", status.applied_index)
    yield _gauge("raft_snapshot_index", "The last log entry in the newest snapshot", status.snapshot_index)
    behind = status.last_log_index - status.applied_index
    yield _gauge("raft_recovering", "Whether this node still has to apply much of its log", behind > APPLYING)
    lags = {str(peer): max(0, status.last_log_index - index) for peer, index in status.match}
    yield _gauges("raft_peer_lag_entries", "Log entries that a peer lacks, as its leader knows", "peer", lags)


def _clients(status: NodeStatus, meter: Meter) -> Iterator[Metric]:
    yield _counts("commands", "Commands that clients have sent", "command", by_shown_name(meter.calls))
    times = {"read": meter.reads, "write": meter.writes}
    yield _durations("command_duration_seconds", "From taking a command to its answer", times, "kind")
    yield _counts("command_errors", "Errors answered, by their first word", "code", meter.errors.copy())
    yield _gauge("clients_connected", "Clients connected", meter.figures.clients)
    yield _count("clients_rejected", "Clients refused because there were too many", meter.clients_rejected)
    yield _gauge("keys", "Keys in the database", status.keys)


def _ledger(ledger: Ledger, meter: Meter) -> Iterator[Metric]:
    intervals, outbox, counted = ledger.intervals, ledger.outbox, ledger.events
    yield _gauges("followers", "Followers by state", "state", ledger.followers.counts.copy())
    yield _counts("turns", "Turns judged", "outcome", counted.turns_judged.copy())
    yield _count(
        "turns_undecided", "Turns excused as too few nodes could test, or they were split", counted.undecided
    )
    yield _counts("bans", "Followers banned", "reason", counted.bans.copy())
    yield _counts("amount", "Points earned, taken as penalties and claimed", "kind", counted.amounts.copy())
    if ledger.policy is not None:
        length = ledger.policy.interval_ms / 1000
        yield _gauge("interval_length_seconds", "How long an interval is", length)
    last = intervals.closed.get(intervals.last) or intervals.closed.get(intervals.last - 1)
    if last is not None:
        at, overrun = last.closed_at / 1000, (last.closed_at - last.due_at) / 1000
        yield _gauge("interval_last_closed_timestamp_seconds", "When the last interval was closed", at)
        yield _gauge("interval_overrun_seconds", "How late the last interval was closed", overrun)
    yield _gauge("outbox_rows", "Rows of the ledger that MongoDB may not have yet", outbox.lag())
    yield _count(
        "outbox_dropped_rows", "Rows given up because MongoDB was away too long", outbox.dropped_rows
    )
    written = meter.database_written_s
    yield _gauge("database_last_write_timestamp_seconds", "When this node last wrote to MongoDB", written)


# --- One metric each; `supernode_` comes in front, and _total behind a count ---


def _gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(f"supernode_{name}", text, value=value)


def _count(name: str, text: str, value: float) -> Metric:
    return CounterMetricFamily(f"supernode_{name}", text, value=value)


def _gauges(name: str, text: str, label: str, values: Mapping[str, float]) -> Metric:
    """values: by the value of the one label."""
    return _filled(GaugeMetricFamily(f"supernode_{name}", text, labels=[label]), values)


def _counts(name: str, text: str, label: str, values: Mapping[str, float]) -> Metric:
    return _filled(CounterMetricFamily(f"supernode_{name}", text, labels=[label]), values)


def _filled(family: GaugeMetricFamily | CounterMetricFamily, values: Mapping[str, float]) -> Metric:
    for key, value in values.items():
        family.add_metric([key], value)
    return family


def _durations(name: str, text: str, times: Mapping[str, Histogram], label: str = "") -> Metric:
    """label: what tells the histograms apart; without one there is a single one, under ""."""
    family = HistogramMetricFamily(f"supernode_{name}", text, labels=[label] if label else [])
    for key, each in times.items():
        total, buckets = 0, []
        for bound, count in zip((*each.bounds, float("inf")), each.counts, strict=True):
            total += count
            buckets.append(("+Inf" if bound == float("inf") else str(round(bound, 6)), total))
        family.add_metric([key] if label else [], buckets, each.sum_s)
    return family
