"""The second table of `super-node status`: each node's round trips, and the timeouts in force."""

from __future__ import annotations

from rich import box
from rich.markup import escape
from rich.table import Table

from super_node.remote.reports import ClusterReport

_SETTINGS = {
    "priority": "priority",
    "election": "election_timeout_ms",
    "heartbeat": "heartbeat_interval_ms",
    "deadline": "request_deadline_ms",
}
_MAX_PEER_COLUMNS = 5  # more do not fit into 80 columns; --json has all


def timing_table(cluster: ClusterReport) -> Table | None:
    """Return the table, or None if no node reports its timeouts, as releases before 0.9.0 do not."""
    reports = [report for report in cluster.nodes if "election_timeout_ms" in report.info]
    if not reports:
        return None
    peers = [report.member.id for report in cluster.nodes][:_MAX_PEER_COLUMNS]
    columns = {f"to {peer}": f"round_trip_ms_{peer}" for peer in peers} | _SETTINGS
    table = Table(title="round trips and timeouts, ms", box=box.HORIZONTALS, padding=0)
    for heading in ("id", *columns):
        table.add_column(heading, justify="right", overflow="fold")
    for report in reports:
        table.add_row(
            str(report.member.id), *(escape(report.info.get(name, "–")) for name in columns.values())
        )
    return table
