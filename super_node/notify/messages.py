"""Builds the title and body of each notification."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from urllib.parse import quote

from super_node.ledger.enrollment.followers import ACTIVE, BANNED
from super_node.ledger.measurement.push_urls import KEPT_DAYS
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.notification.notice_kinds import (
    OF_HEALTH,
    EnrollmentNotice,
    NoticeKind,
    RequestNotice,
    StaffNews,
    StaffNotice,
    UnmeasuredNotice,
)
from super_node.ledger.notification.notice_replies import NotifiedFollower, TurnSums
from super_node.notify.delivery import Message
from super_node.notify.event_texts import ENROLLMENT_TEXTS, describe_event
from super_node.notify.events import DROPPED, OF_OWNER, Event, MoneyInPayout, request_of
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.notify.sent_alerts import AlertNews
from super_node.runtime.formatting import counted

IN_FULL = 10  # different events of one message that get advice
LISTED = 200  # events in one message
# The most urgent first.
_FOR_TITLE = (
    NoticeKind.STAFF,
    *OF_OWNER,
    NoticeKind.PAY_AT_RISK,
    NoticeKind.DOWN,
    NoticeKind.STILL_DOWN,
    NoticeKind.FLAPPING,
    NoticeKind.BAN,
    NoticeKind.MOVED,
)
# No number of other events can hide these.
_LISTED_FIRST = (NoticeKind.STAFF, NoticeKind.ACCOUNT, NoticeKind.EMAIL)
_ALWAYS_IN_FULL = (*OF_OWNER, NoticeKind.REQUEST, NoticeKind.STAFF)
_ALARMING = (
    *_FOR_TITLE,
    NoticeKind.CERTIFICATE,
    NoticeKind.WARNING,
    NoticeKind.EXCUSED,
    NoticeKind.UNMEASURED,
    NoticeKind.OUTBOX,
    NoticeKind.EXPIRING,
    NoticeKind.EXPIRED,
    DROPPED,
)
_OF_MANY: dict[NoticeKind, str] = {
    NoticeKind.DOWN: "are down",
    NoticeKind.UP: "are up again",
    NoticeKind.FLAPPING: "are flapping",
    NoticeKind.STILL_DOWN: "are still down",
}
_UNEXPECTED = "If you did not expect this, contact the operator before the period is paid."
_HOW_TO_MOVE = (
    "On the machine of each service that has a new push URL, run `crontab -e`, and replace the part before "
    "/push/ with the new address. Keep the token after /push/ as it is. If the line already has the new "
    "address, you need not change it.",
    "The former address works until the operator turns it off. A service that still uses it is then "
    f"unmeasured for up to {KEPT_DAYS} days, and afterwards counts as down.",
)


def of_events(cluster: str, site: str, events: Sequence[Event], network: NetworkFacts) -> Message:
    """Return one message for all events. site: the URL of the pages, without a trailing slash."""
    events = sorted(events, key=lambda event: [event.kind != kind for kind in _LISTED_FIRST])
    lines = _event_lines(site, events[:LISTED], network)
    if len(events) > LISTED:
        lines.append(f"And {len(events) - LISTED:,} more. {site}/")
    lines += _closing_lines(events)
    body = network.signed("\n".join(lines).strip())

    current = _current_events(events)
    headline, covered = _headline(current, network)
    is_alarming = any(event.kind in _ALARMING for event in current)
    return Message(title_of(cluster, headline, len(events) - covered), body, is_alarming)


def _event_lines(site: str, events: Sequence[Event], network: NetworkFacts) -> list[str]:
    """Return a line for each event. Of repeated events, only the latest gets details and a link."""
    latest = {_repetition_key(event): event for event in events}.values()
    lines = []
    for event in events:
        summary, details = describe_event(event, network)
        line = f"{network.minute(event.at)}: {summary}."
        if event.kind in _ALWAYS_IN_FULL or (len(latest) <= IN_FULL and event in latest):
            lines.append(line)
            lines += filter(None, [*details, _link(site, event)])
            lines.append("")
        elif event in latest:
            lines.append(f"{line} {_link(site, event)}".rstrip())
        else:
            lines.append(line)
    return lines


def _repetition_key(event: Event) -> object:
    """Return a value that is equal for events that repeat each other."""
    if isinstance(event.content, MoneyInPayout):
        return event.subject, event.kind, event.content.payment, event.content.only_follower
    return event.subject, event.kind


def _closing_lines(events: Sequence[Event]) -> list[str]:
    """Return the explanations that a message has once, however many events need them."""
    kinds = {event.kind for event in events}
    if NoticeKind.CORRECTED in kinds:  # the transfer may be backdated
        kinds -= {NoticeKind.TRANSFERRED, NoticeKind.RECEIVED}

    lines = [effect for kind, (_, effect) in ENROLLMENT_TEXTS.items() if kind in kinds]
    if lines:
        lines.append(_UNEXPECTED)
    if NoticeKind.MOVED in kinds:
        lines += _HOW_TO_MOVE
    return lines


def _current_events(events: Sequence[Event]) -> list[Event]:
    """Return the events that the title may name.

    A service that has recovered since is not named as down, and its ban does not hide the recovery."""
    health_kinds = {*_OF_MANY, NoticeKind.STABLE}
    last_health = {event.subject: event for event in events if event.kind in health_kinds}
    recovered = {
        event.subject for event in last_health.values() if event.kind in (NoticeKind.UP, NoticeKind.STABLE)
    }

    current = []
    for event in events:
        if event.kind in _OF_MANY and last_health[event.subject] is not event:
            continue
        if event.subject in recovered and event.is_part_of_outage:
            continue
        current.append(event)
    return current


def named_followers(events: Sequence[Event]) -> Iterator[str]:
    """Yield the ids of the followers whose names a message for these events needs."""
    for event in events:
        if isinstance(event.content, UnmeasuredNotice):
            yield from event.content.examples
        elif event.kind not in OF_HEALTH and event.follower:
            yield event.follower


def _most_urgent(events: Sequence[Event]) -> Event:
    for kind in _FOR_TITLE:
        for event in events:
            if event.kind == kind:
                return event
    return events[0]


def _headline(events: Sequence[Event], network: NetworkFacts) -> tuple[str, int]:
    """Return the most urgent news, and how many events it covers."""
    urgent = _most_urgent(events)
    alike = [event for event in events if event.kind == urgent.kind]
    if len(alike) > 1 and urgent.kind in _OF_MANY:
        return f"{len(alike):,} services {_OF_MANY[urgent.kind]}", len(alike)

    services = len({event.subject for event in alike})
    if services > 1 and urgent.kind in ENROLLMENT_TEXTS:
        change, _ = ENROLLMENT_TEXTS[urgent.kind]
        return f"{services:,} services were {change}", len(alike)
    if urgent.kind == NoticeKind.MOVED:
        affected = f"{services:,} services" if services > 1 else as_text(network.name(urgent.follower))
        return f"please change the push URL of {affected}", len(alike)

    summary, _ = describe_event(urgent, network)
    return summary, 1


def _link(site: str, event: Event) -> str:
    """Return the line with the URL of an event's page; "" if it has none."""
    notice = event.content
    match notice:
        case RequestNotice():
            return f"{site}/requests/{request_of(notice).id}"
        case StaffNotice(news=StaffNews.PROPOSED):
            return f"{site}/people/proposals"
        case EnrollmentNotice(kind=NoticeKind.RETIRED | NoticeKind.RECEIVED):
            return f"{site}/f/{notice.follower}"
        case MoneyInPayout(payment=payment) if not payment.payee.startswith(UNOWNED):
            if event.kind == NoticeKind.UNDONE:
                return f"{site}/o/{payment.payee}"
            return f"Statement: {site}/o/{payment.payee}/{quote(notice.payout, safe='')}"
    return f"{site}/f/{event.follower}" if event.follower else ""


def title_of(cluster: str, what: str, others: int) -> str:
    """Return a message's title. others: how many further items the message has."""
    return f"{cluster}: {what}" + (f" (+{others:,} more)" if others else "")


def of_alerts(cluster: str, news: AlertNews) -> Message:
    """Return the operator's message."""
    parts = [(each.title or each.name, each.detail) for each in news.begun]
    parts += [(f"Resolved: {each}", "") for each in news.over]
    parts += [(f"Reminder: {each.title or each.name}", each.detail) for each in news.repeated]
    lines = [f"{heading}: {detail}." if detail else f"{heading}." for heading, detail in parts]
    is_alarming = bool(news.begun or news.repeated)
    if news.others:
        lines.append(f"Still active: {'; '.join(news.others)}.")
    elif not is_alarming:
        lines.append("All problems are resolved.")
    return Message(title_of(cluster, parts[0][0], len(parts) - 1), "\n".join(lines), is_alarming)


def of_day(
    cluster: str,
    site: str,
    followers: Sequence[NotifiedFollower],
    before: Mapping[str, TurnSums],
    since_ms: int | None,
    network: NetworkFacts,
) -> Message:
    """before: the sums of the last summary, which was made at since_ms."""
    rows = []
    for each in followers[:LISTED]:
        answered, missed, excused, points = (
            now - then for now, then in zip(each.sums, before.get(each.name, (0, 0, 0, 0)), strict=True)
        )
        turns = f"{counted(answered, 'check')} passed, {missed:,} failed, {excused:,} not counted"
        ever = " since it joined" if since_ms and each.name not in before else ""
        state = "" if each.state == ACTIVE else f"; {each.state}"
        rest = ever if network.pays_for_time else f", {points:+,} points{ever}; balance {each.balance:,}"
        line = f"{as_text(network.name(each.name))}: {turns}{rest}{state}"
        rows.append((-missed, f"{line}. {site}/f/{each.name}"))
    banned = 0 if network.pays_for_time else sum(each.state == BANNED for each in followers)
    title = f"daily summary of {counted(len(followers), 'service')}" + f", {banned:,} banned" * bool(banned)
    lines = [
        f"Since {network.minute(since_ms)}."
        if since_ms
        else "Since they joined. The next summary will cover one day.",
        *[f"Balance: {sum(each.balance for each in followers):,} points."] * (not network.pays_for_time),
        "",
        *(line for _, line in sorted(rows)),
        *[f"And {len(followers) - LISTED:,} more, which joined later."] * (len(followers) > LISTED),
    ]
    return Message(f"{cluster}: {title}", network.signed("\n".join(lines)))
