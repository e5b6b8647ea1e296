"""Writes one letter for all events of an address, for the operator's alerts, or for a day."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from super_node.ledger.enrollment.followers import ACTIVE, BANNED
from super_node.ledger.notification.notice_kinds import (
    OF_ENROLLMENT,
    OF_FOLLOWER,
    OF_HEALTH,
    OF_PAYOUT,
    NoticeKind,
    PayChange,
    PaymentNotice,
    UnmeasuredNotice,
)
from super_node.ledger.notification.notice_replies import NotifiedFollower, TurnSums
from super_node.notify.alerts import Alert
from super_node.notify.event_texts import ENROLLMENT_TEXTS, describe_event
from super_node.notify.events import DROPPED, OF_OWNER, Event, MoneyInPayout, PointsInPayout
from super_node.notify.letters import (
    CLUSTER_PAGE,
    START_PAGE,
    Letter,
    PageLink,
    service_link,
    with_others,
)
from super_node.notify.marks import Marks
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.notify.sent_alerts import AlertNews
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import NoPermissionError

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
_WITH_DETAILS = (*OF_OWNER, NoticeKind.CORRECTED, NoticeKind.REQUEST)
_ALARMING = (
    *_FOR_TITLE,
    NoticeKind.CERTIFICATE,
    NoticeKind.WARNING,
    NoticeKind.UNMEASURED,
    NoticeKind.OUTBOX,
    NoticeKind.EXPIRING,
    NoticeKind.EXPIRED,
    DROPPED,
)
_OF_MANY: dict[NoticeKind, str] = {
    NoticeKind.DOWN: "are down",
    NoticeKind.UP: "are up again",
    NoticeKind.FLAPPING: "keep going down and up",
    NoticeKind.STILL_DOWN: "are still down",
}


def with_details(marks: Marks, events: Sequence[Event], *, with_owners: bool = False) -> list[Event]:
    """Return the events with the details that their letter shows. Raises ClusterError or LeaseLost.

    with_owners: a webhook also names the owner of each service."""
    detailed = _in_listed_order(events)
    with suppress(NoPermissionError):  # the letter then lacks the account or the reason
        for position, event in enumerate(detailed[:LISTED]):
            payee = None
            if isinstance(event.content, MoneyInPayout) and event.content.is_for_payee:
                payee = event.content.payment.payee
            if payee or event.kind in _WITH_DETAILS or (with_owners and event.kind in OF_FOLLOWER):
                detailed[position] = event._replace(details=marks.with_lease.details(event.serial, payee))
    return detailed


def _in_listed_order(events: Sequence[Event]) -> list[Event]:
    return sorted(events, key=lambda event: [event.kind != kind for kind in _LISTED_FIRST])


def _payment_of(event: Event) -> tuple[str, str] | None:
    """Return the payout and the payee of an event about a payment."""
    match event.content:
        case MoneyInPayout() as part:
            return part.payout, part.only_follower or part.payment.payee
        case PointsInPayout() as points:
            return points.payout, points.follower
        case PaymentNotice() as notice if event.details.owner:
            return notice.payout, event.details.owner
    return None


def _without_fulfilled(events: Sequence[Event]) -> list[Event]:
    """Leave out that a payment will be sent if another event says that it was."""
    sent = {_payment_of(event) for event in events if event.kind in (NoticeKind.PAID, NoticeKind.SENT)}
    return [event for event in events if event.kind != NoticeKind.PAYOUT or _payment_of(event) not in sent]


def of_events(events: Sequence[Event], network: NetworkFacts) -> Letter:
    """Return one letter for all events."""
    events = _in_listed_order(_without_fulfilled(events))
    current = _current_events(events)
    letters = [describe_event(event, network) for event in events[:LISTED]]
    readers = {letter.reader for letter in letters} - {""}
    paragraphs = _merged(events, current, letters, network, names_readers=len(readers) > 1)
    if len(events) > LISTED:
        paragraphs.append(f"And {len(events) - LISTED:,} more.")

    urgent = _most_urgent(current)
    alike = [event for event in current if event.kind == urgent.kind]
    headline, covered = _headline(alike, network)
    links = {describe_event(event, network).link for event in alike[:LISTED]}
    overview = PageLink("See the requests", "/requests") if urgent.kind == NoticeKind.REQUEST else START_PAGE
    return Letter(
        subject=with_others(headline, len(events) - covered),
        paragraphs=paragraphs,
        link=links.pop() if len(links) == 1 else overview,
        reader=readers.pop() if len(readers) == 1 else "",
        alarming=any(event.kind in _ALARMING for event in current),
    )


def _merged(
    events: Sequence[Event],
    current: Sequence[Event],
    letters: Sequence[Letter],
    network: NetworkFacts,
    *,
    names_readers: bool,
) -> list[str]:
    """List the letters that have the same advice together, so that it appears once.

    names_readers: several owners share the mailbox."""
    corrected = {event.subject for event in events if event.kind == NoticeKind.CORRECTED}
    current_keys = {(event.serial, _payment_of(event)) for event in current}
    history = []
    changes = Counter[str]()  # a service's transfers and corrections must stay in order
    openings: dict[tuple[int, tuple[str, ...]], list[str]] = defaultdict(list)
    for event, letter in zip(events, letters, strict=False):
        opening, *advice = letter.paragraphs
        if names_readers and letter.reader:
            opening = f"For {as_text(letter.reader)}: {opening}"
        if event.kind in (NoticeKind.TRANSFERRED, NoticeKind.RECEIVED) and event.subject in corrected:
            advice = []  # the transfer may be backdated

        if event.kind in OF_ENROLLMENT:
            changes[event.subject] += 1

        if (event.serial, _payment_of(event)) in current_keys:
            openings[changes[event.subject], tuple(advice)].append(opening)
        else:
            history.append(f"{letter.subject} ({network.minute(event.at)}).")

    paragraphs = []
    for (_, shared_advice), lines in openings.items():
        paragraphs += [_as_list(lines) if len(lines) > 1 else lines[0], *shared_advice]
    if history:
        paragraphs.append(f"Also since our last message:\n{_as_list(history)}")
    return paragraphs


def _as_list(lines: Sequence[str]) -> str:
    return "\n".join(f"- {line}" for line in lines)


def _current_events(events: Sequence[Event]) -> list[Event]:
    """Return the events that the title may name.

    A service that has recovered since is not named as down, and its ban does not hide the recovery. A payment
    is named only in its latest state."""
    health_kinds = {*_OF_MANY, NoticeKind.STABLE}
    last_health = {event.subject: event for event in events if event.kind in health_kinds}
    recovered = {
        event.subject for event in last_health.values() if event.kind in (NoticeKind.UP, NoticeKind.STABLE)
    }

    last_serials = {_payment_of(event): event.serial for event in events}

    current = []
    for event in events:
        payment = _payment_of(event)
        if payment and event.serial < last_serials[payment]:
            continue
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


def headline_event(events: Sequence[Event]) -> Event:
    """Return the event that the subject of their letter is about."""
    return _most_urgent(_current_events(_in_listed_order(_without_fulfilled(events))))


def _most_urgent(events: Sequence[Event]) -> Event:
    for kind in _FOR_TITLE:
        for event in events:
            if event.kind == kind:
                return event
    return next((event for event in reversed(events) if event.kind in OF_PAYOUT), events[0])


def _headline(alike: Sequence[Event], network: NetworkFacts) -> tuple[str, int]:
    """Return the subject for events of one kind, and how many of them it covers."""
    kind = alike[0].kind
    if len(alike) > 1 and kind in _OF_MANY:
        return f"{len(alike):,} services {_OF_MANY[kind]}", len(alike)

    services = len({event.subject for event in alike})
    if services > 1 and kind in ENROLLMENT_TEXTS:
        change, _ = ENROLLMENT_TEXTS[kind]
        return f"{services:,} services were {change}", len(alike)
    if services > 1 and kind == NoticeKind.MOVED:
        return f"Please change the push URL of {services:,} services", len(alike)
    if services > 1 and kind == NoticeKind.CORRECTED:
        changes = {(event.details.change, event.details.is_undo) for event in alike[:LISTED]}
        if changes == {(PayChange.EXCUSE, False)}:
            return f"The outage of {services:,} services is excused", len(alike)
        return f"{services:,} services were corrected", len(alike)
    return describe_event(alike[0], network).subject, 1


def of_alerts(news: AlertNews) -> Letter:
    """Return the operator's letter."""
    subjects = []
    paragraphs = []
    for alert in news.begun:
        subjects.append(alert.title or alert.name)
        paragraphs.append(_explained(alert))
    for alert in news.over:
        subjects.append(f"Resolved: {alert.title}")
        paragraphs.append(f"This problem is resolved: {alert.title}.")
    for alert in news.repeated:
        subjects.append(f"Reminder: {alert.title or alert.name}")
        paragraphs.append(f"This problem still needs your attention. {_explained(alert)}")

    is_alarming = bool(news.begun or news.repeated)
    if news.others:
        paragraphs.append(f"Still active: {'; '.join(news.others)}.")
    elif not is_alarming:
        paragraphs.append("All problems are resolved.")
    subject = with_others(subjects[0], len(subjects) - 1)
    return Letter(subject, paragraphs, CLUSTER_PAGE, alarming=is_alarming)


def _explained(alert: Alert) -> str:
    title = alert.title or alert.name
    separator = "." if alert.detail[:1].isupper() else ":"
    return f"{title}{separator} {alert.detail}." if alert.detail else f"{title}."


def of_day(
    followers: Sequence[NotifiedFollower],
    before: Mapping[str, TurnSums],
    since_ms: int | None,
    network: NetworkFacts,
) -> Letter:
    """Return the daily summary. before: the sums of the last summary, which was made at since_ms."""
    rows = []
    for follower in followers[:LISTED]:
        is_new = bool(since_ms) and follower.name not in before
        rows.append(_day_of(follower, before.get(follower.name, (0, 0, 0, 0)), network, is_new=is_new))
    rows.sort(key=lambda row: (-row[0], row[1]))

    subject = f"Your daily summary of {counted(len(followers), 'service')}"
    if failed := sum(missed for missed, _ in rows):
        subject += f": {counted(failed, 'check')} failed"
    opening = "This is how your services have done since they joined. The next summary will cover one day."
    if since_ms:
        opening = f"This is how your services have done since {network.minute(since_ms)}."

    paragraphs = [opening, _as_list([line for _, line in rows])]
    if len(followers) > LISTED:
        paragraphs.append(f"And {len(followers) - LISTED:,} more, which joined later.")
    if not network.pays_for_time:
        paragraphs.append(f"Your balance is {counted(sum(row.balance for row in followers), 'point')}.")
        if banned := sum(follower.state == BANNED for follower in followers):
            subject += f", {banned:,} banned"
    return Letter(subject, paragraphs, service_link(followers[0].name) if len(followers) == 1 else START_PAGE)


def _day_of(
    follower: NotifiedFollower, before: TurnSums, network: NetworkFacts, *, is_new: bool
) -> tuple[int, str]:
    """Return the number of a service's failed checks, and its line."""
    answered, missed, waived, points = (now - then for now, then in zip(follower.sums, before, strict=True))
    line = f"{as_text(network.name(follower.name))}: {counted(answered, 'check')} passed, {missed:,} failed"
    if waived:
        line += f", {waived:,} not scored"
    if not network.pays_for_time:
        line += f", {points:+,} points"
    if is_new:
        line += " since it joined"
    if not network.pays_for_time:
        line += f"; balance {follower.balance:,}"
    if follower.state != ACTIVE and not (follower.state == BANNED and network.pays_for_time):
        line += f"; {follower.state}"
    return missed, f"{line}."
