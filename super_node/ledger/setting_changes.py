"""Changes the shared settings, and whatever follows from them. settings.py describes their state."""

from __future__ import annotations

import msgspec

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.notification.addressed import notify_staff
from super_node.ledger.notification.notice_kinds import StaffNews
from super_node.ledger.settings import APPROVAL, REPORTED_KEYS, Setting, Values, without_secret
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def change_settings(ledger: Ledger, context: Context, values: Values, source: str) -> None:
    """Set these values, and record those that change in the audit trail."""
    settings = ledger.settings
    _report_to_staff(ledger, context, values)

    old = {}
    new = {}
    for key, value in values.items():
        before = settings.values.get(key)
        if before is None or before.value != value or before.source != source:
            old[key] = without_secret(key, settings.get(key))
            settings.values[key] = Setting(value, source, context.actor.user, context.at_ms)
            new[key] = without_secret(key, settings.get(key))
    if not new:
        return

    settings.revision += 1
    ledger.audit(context, AuditAction.SETTINGS, old, new | {"source": source})
    follow_database_setting(ledger, context)
    if context.rules >= Rules.FORMER_DOMAINS:
        ledger.pushes.settings_changed(old, new, context.at_ms)


def _report_to_staff(ledger: Ledger, context: Context, values: Values) -> None:
    for key in REPORTED_KEYS:
        if key in values and msgspec.json.decode(values[key]) != ledger.settings.get(key):
            notify_staff(ledger, context, StaffNews.SETTING, key)

    # If a plan of rules 10 has turned approval on, PLAN SET has already replaced that plan.
    was_on = ledger.settings.get(APPROVAL, any(change.approval for change in ledger.plans.changes))
    if was_on and values.get(APPROVAL) == "false":
        notify_staff(ledger, context, StaffNews.APPROVAL_OFF)


def follow_database_setting(ledger: Ledger, context: Context) -> None:
    """Pause or resume the outbox if database.enabled has changed."""
    enabled = bool(ledger.settings.get("database.enabled", True))
    ledger.outbox.set_enabled(context.index, context.at_ms, enabled=enabled)
