"""Changes and reads the pay plans. A plan comes from PLAN SET, or from a changed shared setting.

~PLAN belongs to rules 10, where a majority's config.yaml replaces the whole plan.
"""

from __future__ import annotations

from functools import partial
from typing import Annotated

from super_node.commands import OK, READ, WRITE, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import FollowerId, json_named
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.money.periods import Period, Unit, unit_of
from super_node.ledger.money.plan_replies import ListedPlanChange, PeriodPlan
from super_node.ledger.money.plans import CONFIG_USER, PlanChange, PlanFile, PlanSource, read_plan
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.setting_changes import change_settings
from super_node.ledger.settings import APPROVAL, PERIOD, PLAN_KEYS, TIMEZONE
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_CHANGES = 10_000  # by PLAN SET

_plan = partial(handler, group="rewards")


def _planned_period(ledger: Ledger, _context: Context, raw: bytes) -> Period:
    period = ledger.periods.named(raw.decode("latin-1"))
    if period is None:
        raise RefusedError(
            f"ERR no period '{arguments.shown(raw)}' has begun or is planned: `plan show` names the running "
            "one"
        )
    return period


_PlannedPeriod = Annotated[Period, WithLedger(_planned_period)]
_File = Annotated[PlanFile, json_named("file", PlanFile)]


@_plan("~PLAN member file_json", WRITE, group="internal", help="Notes what a member's file says")
def note_file(ledger: Ledger, context: Context, member: FollowerId, file: _File) -> Reply:
    period = first_period(ledger, context.at_ms, file.unit)
    ledger.plans.files[member] = file
    if not is_news(ledger, member, file):
        return OK

    before = ledger.plans.at(period.begins_at)
    changes_only_approval = not file.plan and not ledger.plans.configured.plan
    add_change(ledger, context, period, file, PlanSource.CONFIG)
    if before and before.plan and changes_only_approval:  # a plan from PLAN SET continues
        continued = PlanFile(before.unit, before.plan, file.approval)
        add_change(ledger, context.by(before.user), period, continued, PlanSource.COMMAND)
    return OK


def first_period(ledger: Ledger, at_ms: int, unit: Unit) -> Period:
    """Return the running period, or the next one if only that has this unit. Raises RefusedError."""
    coming = ledger.periods.in_order[ledger.periods.number_at(at_ms) :]
    if not coming:
        raise RefusedError("ERR the running period is not planned yet")

    for period in coming[:2]:
        if unit_of(period.name) == unit:
            return period
    return coming[0]


def is_news(ledger: Ledger, member: str, file: PlanFile) -> bool:
    """Whether ~PLAN would change anything. A file can also gain the majority when other members leave."""
    files = ledger.plans.files
    if files.get(member) != file:
        return True

    members = ledger.followers.members
    agreeing = [name for name in members if files.get(name) == file]
    has_majority = 2 * len(agreeing) > len(members)
    return has_majority and not _is_same(file, ledger.plans.configured)


def _is_same(file: PlanFile, other: PlanFile) -> bool:
    return file == other or (file.is_empty and other.is_empty)


def differing_members(ledger: Ledger) -> list[str]:
    """Return the members whose file is not the one that counts."""
    if not ledger.plans.by_name_since:
        return _differing_members_before_rules_11(ledger)

    pay_keys = {*PLAN_KEYS, PERIOD, TIMEZONE, APPROVAL}
    differing_keys = ledger.settings.differing(ledger.followers.members)
    return [member for member, keys in differing_keys.items() if pay_keys.intersection(keys)]


def _differing_members_before_rules_11(ledger: Ledger) -> list[str]:
    configured = ledger.plans.configured
    members = []
    for member in ledger.followers.members:
        file = ledger.plans.files.get(member)
        if file is not None and not _is_same(file, configured):
            members.append(member)
    return members


@_plan(
    "PLAN SET period file [changes]",
    WRITE,
    admin=True,
    help="Sets the pay plan from a period on, until a plan that begins later",
)
def set_plan(
    ledger: Ledger, context: Context, period: _PlannedPeriod, file: _File, raw_changes: bytes | None = None
) -> Reply:
    """changes: as PLAN SHOW has returned it. If another change has been made since, this one is refused."""
    was_required = ledger.requires_approval(context.at_ms)
    if was_required and not file.approval:
        _require_command_line(context)

    replace_plan(ledger, context, period, file, raw_changes)
    if context.rules >= Rules.SHARED_SETTINGS and file.approval != was_required:
        _share_approval(ledger, context, period, file)
    return OK


def _share_approval(ledger: Ledger, context: Context, period: Period, file: PlanFile) -> None:
    """Update payouts.approval. Any plan can turn approval on, but only the running plan can turn it off."""
    has_begun = period.begins_at <= context.at_ms
    is_running = has_begun and ledger.plans.at(context.at_ms) is ledger.plans.at(period.begins_at)
    if file.approval:
        change_settings(ledger, context, {APPROVAL: "true"}, PlanSource.COMMAND)
    elif is_running:
        change_settings(ledger, context, {APPROVAL: "false"}, PlanSource.COMMAND)


def _require_command_line(context: Context) -> None:
    if context.actor.in_browser and context.rules >= Rules.TWO_PEOPLE:
        raise RefusedError("ERR approval can be turned off only on the command line or in config.yaml")


def replace_plan(
    ledger: Ledger,
    context: Context,
    period: Period,
    file: PlanFile,
    raw_changes: bytes | None,
) -> None:
    """Make a file the plan from a period on. raw_changes: the optional argument of PLAN SET.

    Raises RefusedError."""
    if file.plan and read_plan(file.plan) is None:
        raise RefusedError("ERR invalid plan: the JSON does not have the documented fields")
    before = ledger.plans.at(period.begins_at)
    if before is not None and before.file == file:
        return

    changes = len(ledger.plans.changes)
    if raw_changes is not None and arguments.integer(raw_changes, "changes", low=0) != changes:
        raise RefusedError("ERR the plan was changed in the meantime: review your change again")
    _require_no_payout(ledger, period)
    if changes >= MAX_CHANGES:
        raise RefusedError(f"ERR the ledger is full: it holds {MAX_CHANGES} changes of the plan")

    add_change(ledger, context, period, file, PlanSource.COMMAND)


def _require_no_payout(ledger: Ledger, first: Period) -> None:
    """Raise RefusedError if a plan that begins with this period would apply to a period with a payout."""
    payouts = payouts_by_period(ledger)
    next_change = _next_change(ledger, first)
    for period in ledger.periods.in_order[first.number :]:
        if period.name not in payouts:
            continue
        if next_change is None or period.begins_at < ledger.plans.beginning(next_change):
            raise RefusedError(
                f"ERR period {period.name} has the payout '{payouts[period.name].name}': undo it first, or "
                "begin the plan with a later period"
            )


def add_change(ledger: Ledger, context: Context, period: Period, file: PlanFile, source: PlanSource) -> None:
    """Record a plan that applies from a period on."""
    user = CONFIG_USER if source == PlanSource.CONFIG else context.actor.user
    before = ledger.plans.at(period.begins_at)
    change = PlanChange(
        serial=len(ledger.plans.changes) + 1,
        at=context.at_ms,
        user=user,
        source=source,
        period=period.name,
        begins_at=period.begins_at,
        unit=file.unit,
        plan=file.plan,
        approval=file.approval,
        applied_index=context.index,
    )

    ledger.plans.changes.append(change)
    ledger.for_mongodb(change)
    ledger.audit(context.by(user), AuditAction.PLAN, _audited(before) if before else None, _audited(change))


def _audited(change: PlanChange) -> dict[str, str | bool | None]:
    return {"period": change.period, "plan": change.plan or None, "approval": change.approval}


def _next_change(ledger: Ledger, period: Period) -> PlanChange | None:
    """Return the change that ends a period's plan, if there is one."""
    beginnings = [ledger.plans.beginning(change) for change in ledger.plans.changes]
    later = [beginning for beginning in beginnings if beginning > period.begins_at]
    return ledger.plans.at(min(later)) if later else None


@_plan(
    "PLAN SHOW period",
    READ,
    as_json=True,
    slow=True,
    nested=False,
    granted_with="period|shares",
    help="Returns the pay plan of a period as JSON",
)
def show_plan(ledger: Ledger, context: Context, period: _PlannedPeriod) -> PeriodPlan:
    change = ledger.plans.at(period.begins_at)
    next_change = _next_change(ledger, period)
    approval_setting = ledger.settings.values.get(APPROVAL)
    coming_periods = ledger.periods.in_order[ledger.periods.number_at(context.at_ms) + 1 :]

    return PeriodPlan(
        period=period.name,
        change=ListedPlanChange.of(change) if change else None,
        next_period=next_change.period if next_change else None,
        approval=ledger.requires_approval(context.at_ms),
        approval_source=approval_setting.source if approval_setting else "",
        is_unused=ledger.is_unused,
        configured=ledger.configured_plan,
        differing=differing_members(ledger),
        changes=len(ledger.plans.changes),
        coming=[coming.name for coming in coming_periods],
    )
