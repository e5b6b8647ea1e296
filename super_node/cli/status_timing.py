"""The second table of `super-node status`: each node's round trips, and the timeouts in force."""

from __future__ import annotations

from super_node.cli.output import table_lines
from super_node.remote.reports import ClusterReport

_SETTINGS = {
    "priority": "priority",
    "election": "election_timeout_ms",
    "heartbeat": "heartbeat_interval_ms",
    "deadline": "request_deadline_ms",
}
_MAX_PEER_COLUMNS = 5  # more do not fit into 80 columns; --json has all


def timing_table(cluster: ClusterReport) -> list[str]:
    """Return the table's lines. There are none if no node has reported its timeouts."""
    reports = [report for report in cluster.nodes if "election_timeout_ms" in report.info]
    if not reports:
        return []
    peers = [report.member.id for report in cluster.nodes][:_MAX_PEER_COLUMNS]
    columns = {f"to {peer}": f"round_trip_ms_{peer}" for peer in peers} | _SETTINGS
    head = ("id", *columns)
    rows = [
        (str(each.member.id), *(each.info.get(name, "–") for name in columns.values())) for each in reports
    ]
    return ["", "round trips and timeouts, ms", *table_lines(head, rows, right=head)]
