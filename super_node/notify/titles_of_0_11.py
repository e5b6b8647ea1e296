"""The titles of release 0.11.0, which the receivers of an upgraded cluster's webhooks may parse.

A cluster whose upgrade has skipped 0.12.0 keeps these titles, in webhooks only. Never reword them. Each
function returns a title without the cluster's name. A message that 0.11.0 did not send to webhooks has its
letter's subject.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from super_node.ledger.enrollment.followers import BANNED
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.money.journal import is_zero
from super_node.ledger.notification.notice_kinds import (
    BanNotice,
    BanOverNotice,
    BanWarningNotice,
    CertificateNotice,
    CountedNotice,
    ExcusedNotice,
    ExpiredNotice,
    ExpiringNotice,
    MeasuredNotice,
    NoticeKind,
    OutageNotice,
    PardonNotice,
    PayAtRiskNotice,
    RequestNotice,
    StableNotice,
    UpNotice,
)
from super_node.ledger.notification.notice_replies import NotifiedFollower
from super_node.notify.alerts import MANY_FAIL, Alert
from super_node.notify.event_texts import describe_event
from super_node.notify.events import DroppedNotices, Event, MoneyInPayout, PointsInPayout, request_of
from super_node.notify.letters import with_others
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.notify.sent_alerts import AlertNews
from super_node.notify.work import WorkNews
from super_node.operations.unmeasured import explain_unmeasured
from super_node.operations.work import TaskKind
from super_node.runtime.formatting import counted, duration

TEST = "test message"

_URGENT = (NoticeKind.PAY_AT_RISK, NoticeKind.DOWN, NoticeKind.FLAPPING, NoticeKind.BAN)  # the most first
_OF_MANY = {NoticeKind.DOWN: "are down", NoticeKind.UP: "are up again", NoticeKind.FLAPPING: "are flapping"}
_TASKS = {
    TaskKind.PROBLEMS: "Fix {} of the cluster",
    TaskKind.FINISH: "Finish payout {}",
    TaskKind.REQUESTS: "Decide {}",
    TaskKind.PLAN: "Set a pay plan for {}",
    TaskKind.PAY: "Review and pay {}",
    TaskKind.APPROVE: "Approve payout {}",
    TaskKind.FIND_APPROVER: "Invite a second person for payout {}",
    TaskKind.EXPORT: "Send the payments of {}",
    TaskKind.BY_HAND: "Send the payments of {}",
    TaskKind.CONFIRM: "Confirm the payments of {}",
    TaskKind.RETURNED: "Check the account of {}",
    TaskKind.REPAY: "Pay {} again",
    TaskKind.ACCOUNT: "Enter an account for {}",
    TaskKind.LEAVING: "Pay the rest to {}",
    TaskKind.STAFF: "Confirm or reject the login of {}",
    TaskKind.INVITE: "Invite {}",
}


def of_events(events: Sequence[Event], network: NetworkFacts) -> str:
    """Return the title for the events of one message, which are in the order of the log."""
    current = _current_events(events)
    urgent = [event for kind in _URGENT for event in current if event.kind == kind]
    named = urgent[0] if urgent else current[0]

    alike = len([event for event in current if event.kind == named.kind])
    if alike > 1 and named.kind in _OF_MANY:
        return with_others(f"{alike:,} services {_OF_MANY[named.kind]}", len(events) - alike)
    return with_others(_of_event(named, network), len(events) - 1)


def _current_events(events: Sequence[Event]) -> list[Event]:
    """Leave out the outages and bans of the services that have recovered since."""
    last_health = {event.subject: event for event in events if event.kind in (*_OF_MANY, NoticeKind.STABLE)}
    current = []
    for event in events:
        last = last_health.get(event.subject)
        if event.kind in _OF_MANY and last is not event:
            continue
        if event.is_part_of_outage and last and last.kind in (NoticeKind.UP, NoticeKind.STABLE):
            continue
        current.append(event)
    return current


def _of_event(event: Event, network: NetworkFacts) -> str:  # noqa: C901
    notice = event.content
    service = as_text(network.name(event.follower))
    match notice:
        case OutageNotice(kind=NoticeKind.FLAPPING):
            return f"{as_text(notice.name or notice.follower)} is flapping: it keeps going down and up"
        case UpNotice():
            length = duration(str(round(notice.down_ms / 1000)))
            return f"{as_text(notice.name or notice.follower)} is up again after {length}"
        case StableNotice():
            return f"{as_text(notice.name or notice.follower)} is up, and has stopped flapping"
        case CertificateNotice():
            name = as_text(notice.name or notice.follower)
            left = counted(notice.days_left, "day") if notice.days_left else "less than a day"
            return f"the certificate of {name} expires soon: renew it within {left}"
        case PayAtRiskNotice():
            spare = duration(str(notice.spare_ms // 1000)).partition(" 0 ")[0]
            return f"the pay for {service} falls after {spare} more downtime"

        case BanWarningNotice():
            return f"{service} has missed {notice.misses_in_row} turns in a row"
        case BanNotice():
            until = datetime.fromtimestamp(notice.until // 1000, network.zone)
            return f"{service} is banned until {until:%Y-%m-%d %H:%M %Z}"
        case BanOverNotice():
            return f"the ban of {service} has ended"
        case PardonNotice():
            return f"the ban of {service} was lifted"

        case PointsInPayout():
            return _of_points(event.kind, notice, service)
        case MoneyInPayout():
            return _of_money(event.kind, notice, service)
        case RequestNotice():
            return _of_request(notice, service)

        case ExcusedNotice():
            return f"many services have been down at once for {notice.intervals_in_row} intervals"
        case CountedNotice():
            change = "downtime costs points again"
            if network.pays_for_time:
                change = "misses are no longer excused"
            return f"{change}, starting with interval {notice.interval}"
        case MeasuredNotice():
            cause, _ = explain_unmeasured(notice.cause)
            return f"services are measured again (before, {cause})"
        case ExpiringNotice():
            return f"period {notice.period} has no payout, and expires soon"
        case ExpiredNotice():
            return f"period {notice.period} has expired without a payout"
        case DroppedNotices():
            return f"notify missed {counted(notice.count, 'notice')}"

    # The letters for DOWN, UNMEASURED and OUTBOX still have the subjects of 0.11.0. A test compares them.
    return describe_event(event, network).subject


def _of_points(kind: NoticeKind, part: PointsInPayout, service: str) -> str:
    payout = f"payout {as_text(part.payout)}"
    points = counted(part.points, "point")
    if kind == NoticeKind.UNDONE:
        return f"{payout} was undone, which returns {points} to {service}"
    if kind == NoticeKind.PAID:
        return f"{payout} has paid {points} for {service}"
    return f"{payout} will pay {points} for {service}"


def _of_money(kind: NoticeKind, part: MoneyInPayout, service: str) -> str:
    payment = part.payment
    payout = f"payout {as_text(part.payout)}"
    payee = service or as_text(payment.name or payment.payee)
    money = f"{payment.amount} {as_text(payment.currency)}"

    if part.only_follower and kind == NoticeKind.PAYOUT:
        return f"{payee} has earned {money} in {payout}"
    if part.only_follower:
        state = "paid" if kind == NoticeKind.PAID else "canceled"
        return f"{payout}, in which {payee} has earned {money}, was {state}"

    if kind == NoticeKind.UNDONE:
        return f"{payout} of {money} to {payee} was canceled"
    if kind == NoticeKind.PAID:
        return f"{payout} has paid {money} to {payee}"
    if is_zero(payment.amount):
        return f"{payout} has no payment for {payee}"
    return f"{payout} will pay {money} to {payee}"


def _of_request(notice: RequestNotice, service: str) -> str:
    request = request_of(notice)
    owner = as_text(notice.owner_name)
    if request.kind == RequestKind.DISPUTE:
        action = f"disputes an outage of {service}"
        matter = f"the dispute about {service}"
    elif request.kind == RequestKind.ACCOUNT:
        action = "proposes a new payment account"
        matter = f"the new account of {owner}"
    else:
        action = f"proposes a new URL for {service}"
        matter = f"the new URL of {service}"
    return f"{owner} {action}" if request.state == RequestState.OPEN else f"{matter} was {request.state}"


def of_alerts(news: AlertNews) -> str:
    """Return the title for the operator's alerts."""
    titles = [_of_alert(alert) for alert in news.begun]
    titles += [f"Resolved: {_of_alert(alert)}" for alert in news.over]
    titles += [f"Reminder: {_of_alert(alert)}" for alert in news.repeated]
    return with_others(titles[0], len(titles) - 1)


def _of_alert(alert: Alert) -> str:
    return MANY_FAIL if alert.name == MANY_FAIL else alert.title or alert.name


def of_day(followers: Sequence[NotifiedFollower], network: NetworkFacts) -> str:
    """Return the title of a daily summary."""
    title = f"daily summary of {counted(len(followers), 'service')}"
    banned = len([follower for follower in followers if follower.state == BANNED])
    if banned and not network.pays_for_time:
        title += f", {banned:,} banned"
    return title


def of_work(news: WorkNews) -> str:
    """Return the title for the staff's pending work."""
    task = news.cause
    title = _TASKS.get(task.step, "{}").format(as_text(task.payout or task.period or task.subject))
    if news.is_reminder:
        title = f"Reminder: {title}"
    return with_others(title, len(news.tasks) - 1)
