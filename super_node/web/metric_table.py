"""The name, type, labels and HELP text of every metric. /metrics and docs/reference/metrics.md read them.

Where etcd has the same metric, the name is etcd's with `supernode_` in front, so that its alerts and panels
can be carried over. No metric has a label for each follower: 10,000 followers would make 50,000 series.
"""

from __future__ import annotations

from typing import NamedTuple

from super_node.raft.status import MAX_NORMAL_LAG

PREFIX = "supernode_"


class Description(NamedTuple):
    """One metric. type: gauge, counter or histogram."""

    type: str
    help: str
    labels: tuple[str, ...]


def _gauge(text: str, *labels: str) -> Description:
    return Description("gauge", text, labels)


def _counter(text: str, *labels: str) -> Description:
    return Description("counter", text, labels)


def _histogram(text: str, *labels: str) -> Description:
    return Description("histogram", text, labels)


GROUPS = {
    "Server": {
        "build_info": _gauge("Always 1; the labels describe the build", "version", "python", "compiled"),
        "server_has_leader": _gauge("1 if this node knows a leader; on the leader, 1 if it has a quorum"),
        "server_is_leader": _gauge("1 if this node is the leader"),
        "server_is_learner": _gauge("1 if this node is a learner, which does not vote"),
        "server_leader_changes_seen_total": _counter("Leader changes that this node has seen"),
        # Counters only because programs rely on the type: a restart can lower an index, but not to zero.
        "server_proposals_committed_total": _counter(
            "The commit index. Not suitable for rate(); use supernode_raft_commit_index"
        ),
        "server_proposals_applied_total": _counter(
            "The applied index. Not suitable for rate(); use supernode_raft_applied_index"
        ),
        "server_proposals_failed_total": _counter(
            "Commands that failed with CLUSTERDOWN, BUSY or INDETERMINATE"
        ),
        "server_proposals_pending": _gauge("Client commands in flight"),
        "troubles_total": _counter(
            "Events that need an operator's attention, by kind: slow_command, slow_fsync, no_quorum, ban, "
            "full_disk, database, certificate or clock",
            "kind",
        ),
        "problems": _gauge("Open problems of the cluster, as this node sees them"),
        "problem_since_timestamp_seconds": _gauge(
            "Unix time at which each open problem began", "code", "subject"
        ),
        "backup_last_timestamp_seconds": _gauge("Unix time of the node's newest automatic backup; 0 if none"),
        "tls_certificate_expiry_timestamp_seconds": _gauge(
            "Unix time at which the node's certificate expires; no series without TLS", "use"
        ),
    },
    "Disk and network": {
        "disk_wal_fsync_duration_seconds": _histogram("Time taken to flush the Raft log to disk"),
        "disk_wal_write_bytes_total": _counter("Bytes written to the Raft log"),
        "disk_free_bytes": _gauge("Free space on the file system of the data directory"),
        "network_peer_round_trip_time_seconds": _histogram(
            "Time from sending a ping to receiving the reply of the peer's worker", "peer"
        ),
        "network_peer_received_bytes_total": _counter("Bytes received from a peer", "peer"),
        "network_peer_sent_bytes_total": _counter("Bytes sent to a peer", "peer"),
        "network_client_received_bytes_total": _counter("Bytes received from clients"),
        "network_client_sent_bytes_total": _counter("Bytes sent to clients"),
    },
    "Raft": {
        "raft_term": _gauge("The current Raft term"),
        "raft_commit_index": _gauge("Index of the last log entry that this node knows to be committed"),
        "raft_applied_index": _gauge("Index of the last log entry that this node has applied"),
        "raft_snapshot_index": _gauge("Index of the last log entry in this node's newest snapshot"),
        "raft_recovering": _gauge(
            f"1 if more than {MAX_NORMAL_LAG} log entries, plus one per ms of round trip, "
            "are not applied here"
        ),
        "raft_peer_lag_entries": _gauge("Log entries that a peer lacks; only the leader has series", "peer"),
    },
    "Clients": {
        "commands_total": _counter("Commands received from clients, by name in lower case", "command"),
        "command_duration_seconds": _histogram(
            "Time from accepting a command to its reply, by kind: read or write", "kind"
        ),
        "command_errors_total": _counter("Error replies, by error code", "code"),
        "clients_connected": _gauge("Open client connections"),
        "clients_rejected_total": _counter("Client connections rejected because there were too many"),
        "keys": _gauge("Keys in the key-value store"),
        "auth_failures_total": _counter("Failed login attempts"),
    },
    "Fleet": {
        "services": _gauge(
            "Services, by health: up, down, maintenance or unknown. Retired ones and members are left out",
            "health",
        ),
        "services_period_seconds": _gauge(
            "Time of those services in the running pay period, by the health as which it was counted",
            "health",
        ),
        "services_uptime_ratio": _gauge(
            "Up ÷ (up + down) of those services in the running pay period; absent until time is measured"
        ),
    },
    "Ledger": {
        "followers": _gauge("Followers, by state: active, banned or left", "state"),
        "turns_total": _counter(
            "Scored turns, by outcome: hit, missed or excused. A banned service's turns are excused",
            "outcome",
        ),
        "turns_undecided_total": _counter(
            "Turns excused because too few nodes could run the health check, or their results were tied"
        ),
        "bans_total": _counter("Bans, by reason: misses or spam", "reason"),
        "amount_total": _counter("Points, by kind: earned, penalty, claimed or given back", "kind"),
        "interval_length_seconds": _gauge("Length of an interval; absent until the first leader has set it"),
        "interval_last_closed_timestamp_seconds": _gauge(
            "Unix time at which the last interval closed; absent until an interval has closed"
        ),
        "interval_overrun_seconds": _gauge(
            "How long after its due time the last interval closed; absent until an interval has closed"
        ),
    },
    "MongoDB": {
        "outbox_rows": _gauge("Ledger rows that are not yet known to be in MongoDB"),
        "outbox_dropped_rows_total": _counter("Rows dropped because the queue for MongoDB was full"),
        "database_last_write_timestamp_seconds": _gauge(
            "Unix time at which this node last wrote to MongoDB; 0 if it has not written since it started"
        ),
    },
}
METRICS = {name: described for group in GROUPS.values() for name, described in group.items()}
