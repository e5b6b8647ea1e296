"""Builds the machine-readable fields of a webhook's JSON payload.

docs/guides/notifications.md documents the fields and their kinds, so neither may change.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.notification.notice_kinds import ExpiredNotice, ExpiringNotice, RequestNotice
from super_node.ledger.notification.notice_replies import NotifiedFollower
from super_node.notify.events import Event, MoneyInPayout, PointsInPayout, request_of
from super_node.notify.messages import headline_event
from super_node.notify.sent_alerts import AlertNews
from super_node.notify.work import WorkNews
from super_node.operations.work import Task

Fields = dict[str, Any]


class EventFields(NamedTuple):
    """One event of a message. The values are plain text, without the escapes for a chat."""

    kind: str
    service: str | None = None
    owner: str | None = None
    payout: str | None = None
    period: str | None = None
    amount: str | None = None
    currency: str | None = None
    alert: str | None = None


def _fields(headline: EventFields, events: Sequence[EventFields]) -> Fields:
    return headline._asdict() | {"events": [event._asdict() for event in events]}


def of_kind(kind: str) -> Fields:
    """Return the fields of a message that has only a kind."""
    return _fields(EventFields(kind), [EventFields(kind)])


def of_events(events: Sequence[Event]) -> Fields:
    """Return the fields for events that are in the order of the log."""
    return _fields(_of_event(headline_event(events)), [_of_event(event) for event in events])


def _of_event(event: Event) -> EventFields:
    fields = EventFields(str(event.kind), service=event.follower or None, owner=event.details.owner or None)
    notice = event.content
    match notice:
        case MoneyInPayout(payment=payment):
            return fields._replace(
                owner=None if payment.payee.startswith(UNOWNED) else payment.payee,
                payout=notice.payout,
                period=notice.period or None,
                amount=payment.amount,
                currency=payment.currency,
            )
        case PointsInPayout():
            return fields._replace(payout=notice.payout, amount=str(notice.points))
        case RequestNotice():
            request = request_of(notice)
            return fields._replace(kind=f"request {request.state}", owner=request.owner)
        case ExpiringNotice() | ExpiredNotice():
            return fields._replace(period=notice.period)
    return fields


def of_alerts(news: AlertNews) -> Fields:
    """Return the fields for the alerts that have begun, have ended, or are repeated."""
    kinds = {"alert": news.begun, "alert over": news.over, "alert reminder": news.repeated}
    events = []
    for kind, alerts in kinds.items():
        events += [EventFields(kind, alert=alert.name) for alert in alerts]
    return _fields(events[0], events)


def of_day(followers: Sequence[NotifiedFollower]) -> Fields:
    """Return the fields of a daily summary, which has an event for each service."""
    events = [EventFields("daily", service=follower.name) for follower in followers]
    return _fields(events[0], events)


def of_work(news: WorkNews) -> Fields:
    """Return the fields for the staff's pending work."""
    return _fields(_of_task(news.cause), [_of_task(task) for task in news.tasks])


def _of_task(task: Task) -> EventFields:
    return EventFields(f"task {task.step}", payout=task.payout or None, period=task.period or None)
