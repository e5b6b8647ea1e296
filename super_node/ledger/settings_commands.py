"""Changes and reads the shared settings."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import msgspec

from super_node.commands import OK, READ, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import handler
from super_node.ledger.money import plan_commands
from super_node.ledger.money.periods import unit_of
from super_node.ledger.money.plans import CONFIG_USER, MAX_PLAN_BYTES, PlanFile, PlanSource
from super_node.ledger.setting_changes import change_settings
from super_node.ledger.settings import (
    APPROVAL,
    FROM_SET,
    PERIOD,
    PLAN_KEYS,
    TIMEZONE,
    SettingsFile,
    Values,
    without_secret,
)
from super_node.ledger.settings_replies import DifferingFile, FormerUrlUse, SettingRow, SettingsReply
from super_node.ledger.state import Context, Ledger

MAX_VALUE_BYTES = MAX_PLAN_BYTES

_settings = partial(handler, group="cluster", nested=False)


class Update(msgspec.Struct, frozen=True, kw_only=True):
    """What the leader has concluded from the members' files. The fields are those of SharedSettings, except:

    version: the `version_of` the state that it read. values: only those that change. plan: the plan from
    now on, if that changes."""

    version: int
    files: dict[str, SettingsFile]
    agreed: Values
    configured: PlanFile
    values: Values
    plan: PlanFile | None


def _parse_key(raw: bytes) -> str:
    return arguments.line(raw, "key", 64)


SettingKey = Annotated[str, _parse_key]
UpdateJson = Annotated[Update, arguments.json_named("update", Update)]


def version_of(ledger: Ledger) -> int:
    """Return a number that grows with every change of a setting or a plan."""
    return ledger.settings.revision + len(ledger.plans.changes)


@_settings("~SETTINGS update_json", WRITE, group="internal", help="Applies the members' files")
def apply_files(ledger: Ledger, context: Context, update: UpdateJson) -> Reply:
    """The leader proposes a new update if this one is refused."""
    context = context.by(CONFIG_USER)
    if update.version != version_of(ledger) or ledger.periods.running(context.at_ms) is None:
        raise RefusedError("ERR the settings have changed in the meantime")
    if not ledger.plans.by_name_since:
        _migrate(ledger, context)

    settings = ledger.settings
    settings.files = update.files
    settings.agreed = update.agreed
    settings.configured = update.configured
    settings.revision += 1
    change_settings(ledger, context, update.values, PlanSource.CONFIG)

    if update.plan is not None:
        source = PlanSource.CONFIG if update.plan.plan == update.configured.plan else PlanSource.COMMAND
        period = plan_commands.first_period(ledger, context.at_ms, update.plan.unit)
        plan_commands.add_change(
            ledger, context, period, _with_approval(ledger, context, update.plan), source
        )
    return OK


def _with_approval(ledger: Ledger, context: Context, file: PlanFile) -> PlanFile:
    """A plan records whether approval was on when the plan was set."""
    return msgspec.structs.replace(file, approval=ledger.requires_approval(context.at_ms))


def _migrate(ledger: Ledger, context: Context) -> None:
    """Under older rules, a plan begins at a moment, and decides on approval."""
    running = ledger.plans.at(context.at_ms)
    if running and running.approval and APPROVAL not in ledger.settings.values:
        change_settings(ledger, context.by(running.user), {APPROVAL: "true"}, running.source)
    # After a restore from before the upgrade, settings from MongoDB show that these rules applied earlier.
    # A value only has its latest change, and the audit trail drops its oldest entries, so both are read.
    changed_at = [setting.at for setting in ledger.settings.values.values()]
    changed_at += [entry.at for entry in ledger.audit_trail.entries if entry.action == AuditAction.SETTINGS]
    ledger.plans.by_name_since = min([context.at_ms, *changed_at])
    ledger.plans.files.clear()


@_settings(
    "SETTINGS SET setting json [file changes]",
    WRITE,
    arity=(4, 6),
    admin=True,
    help="Changes a shared setting",
)
def set_value(
    ledger: Ledger, context: Context, key: SettingKey, raw_value: bytes, *plan_arguments: bytes
) -> Reply:
    """A key of the pay plan requires the resulting plan, with the arguments of PLAN SET."""
    if len(raw_value) > MAX_VALUE_BYTES:
        raise RefusedError(f"ERR the value of {key} is longer than {MAX_VALUE_BYTES} bytes")
    value = msgspec.json.encode(arguments.json(raw_value, object, "value")).decode()
    expected = 2 if key in PLAN_KEYS else 0
    if len(plan_arguments) != expected:
        raise RefusedError("ERR a key of the pay plan requires `file` and `changes`, and no other key does")

    if plan_arguments:
        raw_file, raw_changes = plan_arguments
        file = arguments.json(raw_file, PlanFile, "file")
        period = plan_commands.first_period(ledger, context.at_ms, file.unit)
        if file.plan:
            file = _with_approval(ledger, context, file)
            plan_commands.replace_plan(ledger, context, period, file, raw_changes)

    change_settings(ledger, context, {key: value}, FROM_SET)
    return OK


@_settings(
    "SETTINGS SHOW",
    READ,
    as_json=True,
    slow=True,
    group="rewards",
    granted_with="period|shares",
    help="Returns the shared settings that have been set as JSON, without secrets",
)
def show(ledger: Ledger, _context: Context) -> SettingsReply:
    return _describe(ledger, with_secrets=False)


@_settings(
    "SETTINGS SECRETS",
    READ,
    as_json=True,
    slow=True,
    admin=True,
    granted_with="raft|backup",
    help="Returns what SETTINGS SHOW does, with the secrets",
)
def show_secrets(ledger: Ledger, _context: Context) -> SettingsReply:
    return _describe(ledger, with_secrets=True)


def _describe(ledger: Ledger, *, with_secrets: bool) -> SettingsReply:
    settings = ledger.settings
    rows = []
    for key, setting in settings.values.items():
        value = settings.get(key)
        if not with_secrets:
            value = without_secret(key, value)
        rows.append(SettingRow(key=key, value=value, source=setting.source, user=setting.user, at=setting.at))

    differing = settings.differing(ledger.followers.members)
    jobs_by_url = ledger.pushes.jobs_by_former_url()
    return SettingsReply(
        settings=rows,
        differing=[DifferingFile(member=member, keys=keys) for member, keys in differing.items()],
        calendar_pending=_is_calendar_pending(ledger),
        upgraded=bool(ledger.upgraded_at),
        has_successor=msgspec.UNSET if ledger.lineage.successor is None else True,
        former_urls=[FormerUrlUse(url=url, jobs=jobs) for url, jobs in sorted(jobs_by_url.items())],
    )


def _is_calendar_pending(ledger: Ledger) -> bool:
    """Whether the leader has yet to plan the periods of the calendar that was set."""
    if not ledger.periods.in_order:
        return True
    last = ledger.periods.in_order[-1]
    planned = {PERIOD: unit_of(last.name), TIMEZONE: last.zone}
    return any(ledger.settings.get(key, value) != value for key, value in planned.items())
