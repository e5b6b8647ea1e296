"""The commands with which the notifier warns an owner before downtime reduces a service's pay.

The ledger computes no pay, so notify/pay_warnings.py decides. The ledger ensures that it warns only once.
"""

from __future__ import annotations

from functools import partial

import msgspec

from super_node.commands import ANY, COMMANDS, READ, WRITE, RefusedError, Reply, Words, command, wrong_use
from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import ACTIVE, OUTSIDE, Follower
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.money.payments import Share
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import Plan, read_plan
from super_node.ledger.money.shares import PeriodReader
from super_node.ledger.notification.notices import PAY_AT_RISK
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

SERVICES_A_PAGE = 200
_EXAMINED = 10_000  # followers in one command
_MAX_PERCENT_BYTES = 32

_command = partial(command, on=Ledger, group="followers", admin=True, nested=False, rules=Rules.PAY_WARNINGS)


class DowntimePage(msgspec.Struct):
    """The reply to NOTICE DOWNTIME. services: each share, the ms that are still to be measured, and the
    ms of planned maintenance."""

    cursor: int = 0
    period: str = ""
    plan: Plan | None = None
    turn_ms: int = 0
    services: list[tuple[Share, int, int]] = []


@_command(
    "NOTICE DOWNTIME cursor",
    READ,
    words=3,
    slow=True,
    granted_with="notice|list",
    help="Returns the running period's figures of up to 200 services with recent downtime, as JSON",
)
def list_downtime(ledger: Ledger, context: Context, words: Words) -> Reply:
    cursor = arguments.integer(words[2], "cursor", low=0)
    period = ledger.periods.running(context.at_ms)
    change = ledger.plans.at(period.begins_at) if period else None
    plan = read_plan(change.plan) if change else None
    if period is None or plan is None or not any(each.steps for each in plan.by_group().values()):
        return msgspec.json.encode(DowntimePage())
    followers, watched = ledger.followers.in_order, ledger.notices.watched
    examined = followers[cursor : cursor + _EXAMINED]
    found = [each for each in examined if each.id in watched or each.state != ACTIVE]
    end = found[SERVICES_A_PAGE].ordinal if len(found) > SERVICES_A_PAGE else cursor + _EXAMINED
    policy, reader = ledger.policy_in_force(), PeriodReader(ledger, period)
    turn_ms = policy.interval_ms * policy.turn_every
    page = DowntimePage(end if end < len(followers) else 0, period.name, plan, turn_ms)
    for follower in found[:SERVICES_A_PAGE]:
        if follower.kind != OUTSIDE or follower.pay_warning == _warning_key(ledger, follower, period):
            continue
        timesheet, terms = ledger.timesheet_of(follower), ledger.terms.of(follower.id)
        if not timesheet.retired:
            away = ledger.terms.away_of(follower.id, terms, timesheet.until, period.until)
            left_ms = outside_maintenance_ms(timesheet.until, period.until, away)
            planned_ms = period.until - timesheet.until - left_ms
            shares = reader.shares(follower, reader.measured(follower), full=True)
            page.services += [(each, left_ms, planned_ms) for each in shares if each.owner == terms.owner]
    return msgspec.json.encode(page)


@_command(
    "NOTICE WARN period name milliseconds percent [name milliseconds percent ...]",
    WRITE,
    words=(6, ANY),
    granted_with="notice|mark",
    help="Adds a notice for each of up to 200 services that downtime will soon reduce its pay",
)
def warn(ledger: Ledger, context: Context, words: Words) -> Reply:
    if len(words) % 3 or len(words) > 3 + 3 * SERVICES_A_PAGE:
        raise RefusedError(wrong_use(COMMANDS[b"NOTICE WARN"]))
    warnings = [
        (
            ledger.followers.by_id.get(arguments.follower_id(name)),
            arguments.integer(spare_ms, "milliseconds", low=0),
            arguments.line(percent, "percent", _MAX_PERCENT_BYTES),
        )
        for name, spare_ms, percent in zip(words[3::3], words[4::3], words[5::3], strict=True)
    ]
    period = ledger.periods.running(context.at_ms)
    if period is None or period.name.encode() != words[2]:
        return 0
    added = 0
    for follower, spare_ms, percent in warnings:
        if follower and follower.pay_warning != (key := _warning_key(ledger, follower, period)):
            follower.pay_warning = key
            ledger.notices.add(context, PAY_AT_RISK, follower.id, spare_ms, period.until, percent)
            added += 1
    return added


def _warning_key(ledger: Ledger, follower: Follower, period: Period) -> int:
    """Return when the current owner's part of the period began. Each owner is paid for their own uptime."""
    return max(period.begins_at, ledger.terms.of(follower.id).owned_since)
