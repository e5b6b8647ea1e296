"""Whom each key of config.yaml belongs to. A test requires every key to be in exactly one of three lists.

SHARED_KEYS (shared.py): the log has the value in force.
CLUSTER_KEYS: they affect measurement, pay or retention. Each node uses its own file's value, but the log has
a copy. So a restore can bring the value back. Nodes that disagree are a problem, except on SITE_KEYS.
MACHINE_KEYS: they describe one machine's addresses, files, capacity or credentials. They do not come back.
"""

from __future__ import annotations

from collections.abc import Mapping
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from super_node.settings.keys import Settings
from super_node.settings.loading import settings_from

CA, NETWORKS, RETENTION = "checks.ca", "checks.networks", "database.intervals_ttl_days"
CLUSTER_NAME, DATABASE_NAME = "cluster.name", "database.name"

# These CLUSTER_KEYS depend on a machine's capacity or on its site's network, so the nodes may differ.
SITE_KEYS = ("checks.at_once", "checks.reference")

CLUSTER_KEYS = (
    CLUSTER_NAME,
    DATABASE_NAME,
    RETENTION,
    "database.outcomes",
    "rewards.interval_ms",
    "rewards.reward",
    "rewards.penalty",
    "rewards.ban_threshold",
    "rewards.ban_cooldown_s",
    "rewards.max_spam",
    "rewards.follower_version",
    "rewards.excuse_above_percent",
    "rewards.turn_every",
    "rewards.away_budget_s",
    "rewards.away_budget_per",
    "rewards.away_notice_s",
    NETWORKS,
    CA,
    *SITE_KEYS,
)

# `setup` chooses these itself.
_INSTALLED_KEYS = (
    "cluster.listen",
    "cluster.nodes",
    "cluster.managed",
    "storage.data_dir",
    "database.uri",
    "security.insecure",
    "security.tls.cert",
    "security.tls.key",
    "security.tls.ca",
    "security.tls.migrating",
    "security.client_tls",
    "security.users_file",
    "security.login.user",
    "security.login.secret",
)
# The operator chooses these, so a restore names those that a lost machine had set.
TUNED_KEYS = (
    "raft.election_timeout_ms",
    "raft.heartbeat_interval_ms",
    "raft.ping_interval_ms",
    "raft.lease_reads",
    "raft.digest_interval_s",
    "storage.fsync",
    "storage.segment_bytes",
    "storage.snapshot_every_entries",
    "web.logo",
    "limits.max_clients",
    "limits.max_request_bytes",
    "limits.max_pending_requests",
    "logging.level",
    "logging.format",
    "backup.dir",
)
MACHINE_KEYS = (*_INSTALLED_KEYS, *TUNED_KEYS)


def value_of(settings: Settings, key: str) -> Any:
    """Return the value of a key such as checks.ca."""
    return attrgetter(key)(settings)


def checked_value(key: str, given: Any) -> Any:
    """Return what a value would mean in config.yaml. The key has two levels. Raises ConfigError."""
    section, name = key.split(".")
    return value_of(settings_from({section: {name: given}}, source=""), key)


def cluster_keys_in_use(*, has_database: bool) -> list[str]:
    """Return the CLUSTER_KEYS, without those of MongoDB if it is disabled."""
    return [key for key in CLUSTER_KEYS if has_database or not key.startswith("database.")]


def is_default(settings: Settings, key: str) -> bool:
    """Whether a key has its default value."""
    return bool(value_of(settings, key) == value_of(Settings(), key))


def with_keys(settings: Settings, values: Mapping[str, Any]) -> Settings:
    """Return the settings with these valid values, whose keys have two levels."""
    for key, value in values.items():
        section, name = key.split(".")
        settings = replace(settings, **{section: replace(getattr(settings, section), **{name: value})})
    return settings
