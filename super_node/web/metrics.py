"""/metrics: collects the values of the metrics that web/metric_table.py describes."""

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

from super_node.ledger.measurement.uptime import HEALTH_NAMES
from super_node.ledger.state import Ledger
from super_node.ledger.views.board import Board, Summary
from super_node.raft.application.meter import Histogram
from super_node.raft.status import is_recovering
from super_node.security.users import Users
from super_node.status import NodeStatus
from super_node.status.meter import Meter, by_shown_name
from super_node.web.metric_table import METRICS, PREFIX
from super_node.web.pages import Page

_NOT_EXECUTED = ("CLUSTERDOWN", "BUSY", "INDETERMINATE")  # errors of commands that a majority has not taken


class Metrics(Collector):
    """Any thread may call page(). ledger(): the applied one, of which single numbers are read. traffic(): the
    bytes received from, and sent to, each peer. board(): the newest board, if there is one."""

    def __init__(
        self,
        status: Callable[[], NodeStatus],
        meter: Meter,
        users: Users,
        ledger: Callable[[], Ledger],
        traffic: Callable[[], Mapping[int, tuple[int, int]]],
        board: Callable[[], Board | None],
    ) -> None:
        self._status, self._meter, self._users = status, meter, users
        self._ledger, self._traffic, self._board = ledger, traffic, board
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
        yield _metric("auth_failures_total", self._users.log.logins)
        if (board := self._board()) is not None:
            yield from _fleet(board.summary)
        yield from _ledger(self._ledger(), self._meter)


def _server(status: NodeStatus, meter: Meter) -> Iterator[Metric]:
    figures = status.figures
    build = _family("build_info")
    build.add_metric([status.version, sys.version.split()[0], str(figures.compiled).lower()], 1)
    yield build
    yield _metric("server_has_leader", status.leader_id is not None and status.has_quorum)
    yield _metric("server_is_leader", status.role == "leader")
    yield _metric("server_is_learner", status.role == "learner")
    yield _metric("server_leader_changes_seen_total", meter.leader_changes)
    yield _metric("server_proposals_committed_total", status.commit_index)
    yield _metric("server_proposals_applied_total", status.applied_index)
    yield _metric("server_proposals_failed_total", sum(meter.errors.get(code, 0) for code in _NOT_EXECUTED))
    yield _metric("server_proposals_pending", status.pending_requests)
    yield _labelled("troubles_total", meter.alert_counts)
    problems = _family("problem_since_timestamp_seconds")
    for problem in meter.problems:
        problems.add_metric([problem.code, problem.subject], problem.since / 1000)
    yield problems
    yield _metric("problems", len(meter.problems))
    yield _metric("backup_last_timestamp_seconds", figures.backup_at)
    expiry = {"node": figures.certificate_expires} if figures.certificate_expires else {}
    yield _labelled("tls_certificate_expiry_timestamp_seconds", expiry)


def _disk_and_network(meter: Meter, traffic: Mapping[int, tuple[int, int]]) -> Iterator[Metric]:
    yield _histogram("disk_wal_fsync_duration_seconds", {"": meter.fsyncs})
    yield _metric("disk_wal_write_bytes_total", meter.log_bytes)
    yield _metric("disk_free_bytes", meter.figures.disk_free_bytes)
    round_trips = {str(peer): times for peer, times in meter.round_trips.copy().items()}
    yield _histogram("network_peer_round_trip_time_seconds", round_trips)
    received = {str(peer): received for peer, (received, _) in traffic.items()}
    sent = {str(peer): sent for peer, (_, sent) in traffic.items()}
    yield _labelled("network_peer_received_bytes_total", received)
    yield _labelled("network_peer_sent_bytes_total", sent)
    yield _metric("network_client_received_bytes_total", meter.bytes_in)
    yield _metric("network_client_sent_bytes_total", meter.bytes_out)


def _raft(status: NodeStatus) -> Iterator[Metric]:
    yield _metric("raft_term", status.term)
    yield _metric("raft_commit_index", status.commit_index)
    yield _metric("raft_applied_index", status.applied_index)
    yield _metric("raft_snapshot_index", status.snapshot_index)
    yield _metric("raft_recovering", is_recovering(status))
    lags = {str(peer): max(0, status.last_log_index - index) for peer, index in status.match}
    yield _labelled("raft_peer_lag_entries", lags)


def _clients(status: NodeStatus, meter: Meter) -> Iterator[Metric]:
    yield _labelled("commands_total", by_shown_name(meter.calls))
    yield _histogram("command_duration_seconds", {"read": meter.reads, "write": meter.writes})
    yield _labelled("command_errors_total", meter.errors.copy())
    yield _metric("clients_connected", meter.figures.clients)
    yield _metric("clients_rejected_total", meter.clients_rejected)
    yield _metric("keys", status.keys)


def _fleet(summary: Summary) -> Iterator[Metric]:
    times = summary.times
    yield _labelled("services", {health: summary.counts[health] for health in HEALTH_NAMES})
    counted_ms = {
        "up": times.up_ms,
        "down": times.down_ms,
        "maintenance": times.maintenance_ms,
        "unknown": times.unmeasured_ms,
    }
    yield _labelled("services_period_seconds", {health: ms / 1000 for health, ms in counted_ms.items()})
    uptime = _family("services_uptime_ratio")
    if (ratio := times.uptime_ratio()) is not None:
        uptime.add_metric([], ratio)
    yield uptime


def _ledger(ledger: Ledger, meter: Meter) -> Iterator[Metric]:
    intervals, outbox, counted = ledger.intervals, ledger.outbox, ledger.events
    yield _labelled("followers", ledger.followers.counts.copy())
    yield _labelled("turns_total", counted.turns_judged.copy())
    yield _metric("turns_undecided_total", counted.undecided)
    yield _labelled("bans_total", counted.bans.copy())
    yield _labelled("amount_total", counted.amounts.copy())
    if ledger.policy is not None:
        yield _metric("interval_length_seconds", ledger.policy.interval_ms / 1000)
    last = intervals.closed.get(intervals.last) or intervals.closed.get(intervals.last - 1)
    if last is not None:
        yield _metric("interval_last_closed_timestamp_seconds", last.closed_at / 1000)
        yield _metric("interval_overrun_seconds", (last.closed_at - last.due_at) / 1000)
    yield _metric("outbox_rows", outbox.lag())
    yield _metric("outbox_dropped_rows_total", outbox.dropped_rows)
    yield _metric("database_last_write_timestamp_seconds", meter.database_written_s)


# --- One metric each, by its name in METRICS ---


def _family(name: str) -> GaugeMetricFamily | CounterMetricFamily:
    """Return a gauge or a counter without samples."""
    described = METRICS[name]
    kind = CounterMetricFamily if described.type == "counter" else GaugeMetricFamily
    return kind(PREFIX + name, described.help, labels=described.labels)


def _metric(name: str, value: float) -> Metric:
    family = _family(name)
    family.add_metric([], value)
    return family


def _labelled(name: str, values: Mapping[str, float]) -> Metric:
    """Return a metric with one label. values: by the label's value."""
    family = _family(name)
    for key, value in values.items():
        family.add_metric([key], value)
    return family


def _histogram(name: str, times: Mapping[str, Histogram]) -> Metric:
    """Return a histogram. times: by the label's value, or under "" if the metric has no label."""
    described = METRICS[name]
    family = HistogramMetricFamily(PREFIX + name, described.help, labels=described.labels)
    for key, each in times.items():
        total, buckets = 0, []
        for bound, count in zip((*each.bounds, float("inf")), each.counts, strict=True):
            total += count
            buckets.append(("+Inf" if bound == float("inf") else str(round(bound, 6)), total))
        family.add_metric([key] if described.labels else [], buckets, each.sum_s)
    return family
