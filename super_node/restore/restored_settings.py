"""The settings that need attention after a restore."""

from __future__ import annotations

import time
from typing import Any

import msgspec

from super_node.database.stored_ledger import stored_ledger
from super_node.fleet.shared_settings import due_update, settings_file, values_of
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.setting_changes import change_settings
from super_node.ledger.settings import FROM_SET, PLAN_KEYS, is_hidden, without_secret
from super_node.machine.machine import Machine
from super_node.pay.plan_keys import plan_values
from super_node.restore.lost_config import read_lost_config
from super_node.settings import Settings
from super_node.settings.scopes import is_default
from super_node.settings.shared import DEFAULTS

_SILENT = {"notify.embedded": "false", "notify.heartbeat_url": "null"}


class RestoredSettings(msgspec.Struct, frozen=True):
    """sending: the keys with which the new cluster sends mail or heartbeats. silenced: such keys that were
    turned off for a drill. outdated: secrets that were changed after the backup, and have their old value.
    replaced: the restored values that the new config.yaml will change, without secrets.

    The other fields concern the keys that each node reads from its own file. changed, unknown, disputed,
    tuned: see LostConfig. kept_retention_days: what MongoDB keeps although config.yaml is shorter, or 0.
    was_superseded: the backup's cluster had found its successor.
    former_urls: the former values of web.url at which jobs still push."""

    sending: tuple[str, ...] = ()
    silenced: tuple[str, ...] = ()
    outdated: tuple[str, ...] = ()
    web_url: str | None = None
    replaced: dict[str, Any] = {}
    changed: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()
    disputed: tuple[str, ...] = ()
    tuned: tuple[str, ...] = ()
    kept_retention_days: int = 0
    was_superseded: bool = False
    former_urls: tuple[str, ...] = ()


def review_settings(
    machine: Machine, own: Settings, audited: int, *, is_drill: bool, continues_database: bool
) -> RestoredSettings:
    """Keep a drill from mailing real owners, and from hiding a failure of the real cluster with heartbeats.

    audited: the serial number of the backup's last audit entry."""
    ledger = machine.ledger
    sending = tuple(key for key in _SILENT if ledger.settings.get(key))
    web_url = ledger.settings.get("web.url")
    replaced = _replaced_values(machine, own)
    if is_drill and not own.database.enabled and ledger.settings.get("database.enabled"):
        sending += ("database.enabled",)
        replaced.pop("database.enabled", None)
    if is_drill and sending:
        machine.applied_index += 1
        change_settings(
            ledger,
            machine.context().by("(restore)"),
            {key: _SILENT.get(key, "false") for key in sending},
            FROM_SET,
        )
        return RestoredSettings(silenced=sending, web_url=web_url, replaced=replaced)
    changed = {}
    for entry in ledger.audit_trail.entries:
        if entry.serial > audited and entry.action == AuditAction.SETTINGS:
            changed.update(msgspec.json.decode(entry.new))
    outdated = tuple(key for key, value in changed.items() if is_hidden(key, value))
    reviewed = RestoredSettings(sending=sending, outdated=outdated, web_url=web_url, replaced=replaced)
    if is_drill:
        return reviewed

    lost = read_lost_config(ledger)
    stored_days = stored_ledger(own.database, own.cluster.name).retention_days if continues_database else 0
    return msgspec.structs.replace(
        reviewed,
        changed=lost.changes(own),
        former_urls=tuple(sorted(ledger.pushes.jobs_by_former_url())),
        unknown=lost.unknown,
        disputed=lost.disputed,
        tuned=tuple(key for key in lost.tuned if is_default(own, key)),
        kept_retention_days=stored_days if stored_days > own.database.intervals_ttl_days else 0,
    )


def _replaced_values(machine: Machine, own: Settings) -> dict[str, Any]:
    """An outdated config.yaml would otherwise bring back a former pool or payer unnoticed."""
    ledger = machine.ledger
    now_ms = max(machine.at_ms, time.time_ns() // 1_000_000)
    update = due_update(ledger, {"new": settings_file(own, "")}, {"new": ""}, now_ms, is_restored=True)
    change = ledger.plans.at(now_ms)
    before = values_of(ledger)
    if change and change.plan:
        before |= {key: DEFAULTS[key] for key in PLAN_KEYS} | plan_values(change.plan)
    changes = update.values if update else {}
    return {
        key: without_secret(key, msgspec.json.decode(before[key]))
        for key, value in changes.items()
        if before.get(key, value) != value
    }
