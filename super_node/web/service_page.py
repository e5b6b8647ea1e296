"""Gathers what /f/NAME shows. Neither MongoDB nor the fleet's amounts can hold the page up for long."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgspec
from flask import current_app, request

from super_node.commands import RefusedError
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.followers import TurnOutcome
from super_node.ledger.enrollment.tenure_spans import ALWAYS, Tenure
from super_node.ledger.measurement.daily import DAYS, first_day
from super_node.ledger.measurement.uptime_replies import OutageSpan
from super_node.ledger.views.follower_replies import ExplainedTurn, FollowerDetails
from super_node.runtime.wording import PageWords, on_page
from super_node.web.audit_text import AuditDescription, describe_entry
from super_node.web.charts import TimeChart
from super_node.web.day_bars import DayBar, Measurements
from super_node.web.earnings import Earnings
from super_node.web.history import HistoryQuery, StoredHistory
from super_node.web.outage_rows import OutageRow, disputes_of
from super_node.web.outlook import Outlook
from super_node.web.owners import OWNERS
from super_node.web.pages import MAX_NUMBER, PageError
from super_node.web.service import (
    LONG_REASON,
    ServiceStanding,
    ServiceView,
    ban_cause,
    ended_alike,
    turn_result,
)
from super_node.web.service_data import CHANGES, read_follower_audit, read_service, read_tenure
from super_node.web.visit import visit

MAX_CHANGES = 20
MAX_OUTAGES = 10
PAY_PATIENCE_S = 0.1
RANGES = {1: "Day", 30: "Month", DAYS: "90 days"}  # of the response times


def now_ms() -> int:
    """Return the page's time."""
    return round(1000 * time.time())


def service_page(follower: str, before: int) -> dict[str, Any]:
    """Return the context of service/page.html. before: show MongoDB's turns before this interval, unless it
    is 0. Raises RefusedError."""
    service = msgspec.convert(read_service(follower), ServiceView, strict=False)
    now = now_ms()
    standing = ServiceStanding(service, now, current_app.jinja_env.filters["moment"])
    is_brief = "x-brief" in visit.http.headers  # see live.js; finding the changes scans the whole audit trail
    changes = [] if is_brief else _changes(service)

    tenure = ALWAYS
    stored = StoredHistory("the cluster cannot provide the history now")
    with suppress(RefusedError):
        tenure = read_tenure(service.id)
        stored = _stored(service, tenure, before, now)
    turns = msgspec.convert(stored.turns, list[ExplainedTurn])
    if not before:  # the ledger keeps the findings of fewer turns than MongoDB
        explained = {turn.interval: turn for turn in turns if turn.why}
        turns = [turn if turn.why else explained.get(turn.interval, turn) for turn in service.history]

    owner = service.owner or ""
    earnings = _earnings_at_hand() if owner else None
    outages = service.whole_outages()
    days = request.args.get("days", 1, int)
    if days not in RANGES:
        days = 1
    return {
        "service": service,
        "now": now,
        "health": standing.health(),
        "headline": standing.headline(),
        "next_turn": standing.next_turn(),
        "outlook": earnings.outlook_of(owner, service.id) if earnings else None,
        "ended": earnings.ended_reasons(owner, service.id) if earnings else [],
        "outages": [_outage_row(service, parts, tenure, now) for parts in outages[:MAX_OUTAGES]],
        "has_more_outages": len(outages) > MAX_OUTAGES,
        "disputes": disputes_of(service.owner) if outages else [],
        "stored": stored,
        "days": _days(service, stored, now),
        "before": before,
        "turns": turns,
        "silences": _silences(turns, service.policy.turn_every),
        "is_brief": is_brief,
        "changes": changes[:MAX_CHANGES],
        "has_more_changes": len(changes) > MAX_CHANGES,
        "ranges": RANGES,
        "chart_days": days,
        "chart": _chart(service, days, now),
        "turn_result": turn_result,
        "ban_cause": ban_cause,
        "long_reason": LONG_REASON,
    }


def _outage_row(service: ServiceView, parts: Sequence[OutageSpan], tenure: Tenure, now: int) -> OutageRow:
    owned_since = next((begin for begin, end in tenure.spans if parts[0].begins_at < end), 0)
    return OutageRow.of(service.id, parts, now, owned_since)


def _stored(service: ServiceView, tenure: Tenure, before: int, now: int) -> StoredHistory:
    if not before and service.response_times and not all(each.why for each in service.history):
        before = MAX_NUMBER
    days_from = 0 if service.has_all_days else first_day(now)
    wanted = HistoryQuery(service.id, tenure, before, days_from)
    return visit.site.history.stored(wanted, visit.site.status().sites)


def _days(service: ServiceView, stored: StoredHistory, now: int) -> list[DayBar]:
    """Return the ledger's days, and MongoDB's in place of those that it lacks."""
    if not service.days and not stored.uptimes:
        return []
    uptimes = dict(stored.uptimes)
    uptimes.update(
        {day.day: day.uptime_percent for day in service.days or () if day.uptime_percent is not None}
    )
    outages = [(outage.begins_at, outage.until or now) for outage in reversed(service.outages)]
    down_ms = round(1000 * (service.down_s or 0))
    return Measurements(uptimes, outages, down_ms, service.joined_at).bars(now, DAYS, visit.zone)


def _chart(service: ServiceView, days: int, now: int) -> TimeChart | None:
    if days == 1 and service.response_times:
        return TimeChart.of_turns(service.timings_with_failures(), now, service.turn_ms, service.limit_ms)
    if days > 1 and service.days:
        return TimeChart.of_days(service.days[-days:], service.limit_ms)
    return None


def outlook_of(service: FollowerDetails) -> Outlook | None:
    """Return a service's expected pay, if it is at hand and the user may see it."""
    if service.owner and (earnings := _earnings_at_hand()):
        return earnings.outlook_of(service.owner, service.id)
    return None


def _earnings_at_hand() -> Earnings | None:
    """Return the owners' figures, unless they are still being computed or the user may not see them."""
    if OWNERS.denial(visit.user, {}) is None:
        with suppress(PageError):
            return visit.site.owners.recent_earnings(PAY_PATIENCE_S)
    return None


def _changes(service: ServiceView) -> list[AuditDescription]:
    """Return the newest audit entries that the user may read. Rules without owners have none."""
    if service.owner is None or CHANGES.denial(visit.user, {"follower": service.id}):
        return []
    entries: list[ListedAuditEntry] = []
    before: int | None = 0
    while before is not None and len(entries) <= MAX_CHANGES:  # a page can be empty although more follow
        page = read_follower_audit(service.id, before)
        entries += page.entries
        before = page.before

    name = service.owner_name or service.owner
    names = {service.owner: name}
    logins = {f"owner.{service.owner}": name}
    moment = current_app.jinja_env.filters["moment"]
    with on_page(PageWords(moment, lambda owner: names.get(owner, owner), lambda _: "this service")):
        return [
            describe_entry(entry)._replace(user=logins.get(entry.user, entry.user))
            for entry in entries[: MAX_CHANGES + 1]
        ]


def _silences(turns: Sequence[ExplainedTurn], turn_every: int) -> list[list[ExplainedTurn]]:
    """Group the consecutive unanswered turns that ended alike. All lists have the newest first."""
    groups: list[list[ExplainedTurn]] = []
    for turn in turns:
        if turn.outcome == TurnOutcome.HIT:
            continue
        later = groups[-1][-1] if groups else None
        if later and later.interval - turn.interval <= turn_every and ended_alike(later, turn):
            groups[-1].append(turn)
        else:
            groups.append([turn])
    return groups
