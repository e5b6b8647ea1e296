"""The shared settings that need attention after a restore: those with which a cluster contacts people."""

from __future__ import annotations

import msgspec

from super_node.ledger.settings import AUDITED, FROM_SET, is_hidden
from super_node.machine.machine import Machine

_SILENT = {"notify.embedded": "false", "notify.heartbeat_url": "null"}


class RestoredSettings(msgspec.Struct, frozen=True):
    """sending: the keys with which the new cluster sends mail or heartbeats. silenced: such keys that were
    turned off for a drill. outdated: secrets that were changed after the backup, and have their old value."""

    sending: tuple[str, ...] = ()
    silenced: tuple[str, ...] = ()
    outdated: tuple[str, ...] = ()
    web_url: str | None = None


def review_settings(machine: Machine, audited: int, *, is_drill: bool) -> RestoredSettings:
    """Keep a drill from mailing real owners, and from hiding a failure of the real cluster with heartbeats.

    audited: the serial number of the backup's last audit entry."""
    ledger = machine.ledger
    sending = tuple(key for key in _SILENT if ledger.settings.get(key))
    web_url = ledger.settings.get("web.url")
    if is_drill and sending:
        machine.applied_index += 1
        ledger.change_settings(
            machine.context().by("(restore)"), {key: _SILENT[key] for key in sending}, FROM_SET
        )
        return RestoredSettings(silenced=sending, web_url=web_url)
    changed = {}
    for entry in ledger.audit_trail.entries:
        if entry.serial > audited and entry.action == AUDITED:
            changed.update(msgspec.json.decode(entry.new))
    outdated = tuple(key for key, value in changed.items() if is_hidden(key, value))
    return RestoredSettings(sending=sending, outdated=outdated, web_url=web_url)


def describe_settings(settings: RestoredSettings) -> list[str]:
    """Return the lines for people."""
    lines = []
    if settings.sending:
        lines.append(
            f"In force from the first start: {', '.join(settings.sending)}. For a silent drill, "
            "restore with --drill"
        )
    if settings.silenced:
        lines.append(
            f"Turned off, so that a drill notifies nobody: {', '.join(settings.silenced)}. If this cluster "
            "replaces the old cluster, set them again with `settings set`"
        )
    if settings.outdated:
        lines.append(
            "Warning: MongoDB does not store secrets, and these have changed since the backup. Set them "
            f"again with `settings set`: {', '.join(settings.outdated)}"
        )
    if settings.web_url:
        lines.append(
            f"Login links and pushes use {settings.web_url}, and the leader tests it. Point it at the new "
            "cluster, or run `settings set web.url URL`"
        )
    return lines
