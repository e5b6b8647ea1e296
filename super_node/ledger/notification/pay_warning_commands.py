"""The commands with which the notifier warns an owner before downtime reduces a service's pay.

The ledger computes no pay, so notify/pay_warnings.py decides. The ledger ensures that it warns only once.
"""

from __future__ import annotations

from functools import partial

from super_node.commands import ANY, COMMANDS, READ, WRITE, RefusedError, wrong_use
from super_node.ledger import arguments
from super_node.ledger.arguments import Cursor
from super_node.ledger.enrollment.followers import ACTIVE, OUTSIDE, Follower
from super_node.ledger.handlers import handler
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import read_plan
from super_node.ledger.money.shares import PeriodReader
from super_node.ledger.notification.notice_kinds import PayAtRiskNotice
from super_node.ledger.notification.pay_warning_replies import DowntimePage, PayWarning, ServiceDowntime
from super_node.ledger.state import Context, Ledger

SERVICES_A_PAGE = 200
_EXAMINED = 10_000  # followers in one command
_MAX_PERCENT_BYTES = 32

_command = partial(handler, group="followers", admin=True, nested=False)


@_command(
    "NOTICE DOWNTIME cursor",
    READ,
    as_json=True,
    slow=True,
    granted_with="notice|list",
    help="Returns the running period's figures of up to 200 services with recent downtime, as JSON",
)
def list_downtime(ledger: Ledger, context: Context, cursor: Cursor) -> DowntimePage:
    period = ledger.periods.running(context.at_ms)
    if period is None:
        return DowntimePage()
    change = ledger.plans.at(period.begins_at)
    plan = read_plan(change.plan) if change else None
    if plan is None or not any(group.steps for group in plan.by_group().values()):
        return DowntimePage()

    followers = ledger.followers.in_order
    watched = ledger.notices.watched
    end = cursor + _EXAMINED
    candidates: list[Follower] = []
    for follower in followers[cursor:end]:
        if follower.id in watched or follower.state != ACTIVE:
            if len(candidates) == SERVICES_A_PAGE:
                end = follower.ordinal
                break
            candidates.append(follower)

    policy = ledger.policy_in_force()
    reader = PeriodReader(ledger, period, context.rules)
    services = []
    for follower in candidates:
        if follower.kind == OUTSIDE and follower.pay_warning != _warning_key(ledger, follower, period):
            services += _downtime_of(ledger, reader, period, follower)

    return DowntimePage(
        cursor=end if end < len(followers) else 0,
        period=period.name,
        plan=plan,
        turn_ms=policy.interval_ms * policy.turn_every,
        services=services,
    )


def _downtime_of(
    ledger: Ledger, reader: PeriodReader, period: Period, follower: Follower
) -> list[ServiceDowntime]:
    """Return the figures for a service's current owner, unless the service is retired."""
    timesheet = ledger.timesheet_of(follower)
    if timesheet.retired:
        return []

    terms = ledger.terms.of(follower.id)
    maintenance = ledger.terms.away_of(follower.id, terms, timesheet.until, period.until)
    left_ms = outside_maintenance_ms(timesheet.until, period.until, maintenance)
    planned_ms = period.until - timesheet.until - left_ms
    shares = reader.shares(follower, reader.measured(follower), full=True)
    return [ServiceDowntime(share, left_ms, planned_ms) for share in shares if share.owner == terms.owner]


@_command(
    "NOTICE WARN period name milliseconds percent [name milliseconds percent ...]",
    WRITE,
    arity=(6, ANY),
    granted_with="notice|mark",
    help="Adds a notice for each of up to 200 services that downtime will soon reduce its pay",
)
def warn(ledger: Ledger, context: Context, period_name: bytes, *triples: bytes) -> int:
    """Return the number of new warnings."""
    warnings = _parse_warnings(triples)
    period = ledger.periods.running(context.at_ms)
    if period is None or period.name.encode() != period_name:
        return 0

    added = 0
    for warning in warnings:
        follower = ledger.followers.by_id.get(warning.follower)
        if follower is None:
            continue
        key = _warning_key(ledger, follower, period)
        if follower.pay_warning != key:
            follower.pay_warning = key
            notice = PayAtRiskNotice(follower.id, warning.spare_ms, period.until, warning.uptime_percent)
            ledger.notices.announce(context, notice)
            added += 1
    return added


def _parse_warnings(triples: tuple[bytes, ...]) -> list[PayWarning]:
    if len(triples) % 3 or len(triples) > 3 * SERVICES_A_PAGE:
        raise RefusedError(wrong_use(COMMANDS[b"NOTICE WARN"]))
    return [
        PayWarning(
            follower=arguments.follower_id(name),
            spare_ms=arguments.integer(spare_ms, "milliseconds", low=0),
            uptime_percent=arguments.line(percent, "percent", _MAX_PERCENT_BYTES),
        )
        for name, spare_ms, percent in zip(triples[::3], triples[1::3], triples[2::3], strict=True)
    ]


def _warning_key(ledger: Ledger, follower: Follower, period: Period) -> int:
    """Return when the current owner's part of the period began. Each owner is paid for their own uptime."""
    return max(period.begins_at, ledger.terms.of(follower.id).owned_since)
