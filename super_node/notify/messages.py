"""Builds the title and body of each notification."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple
from urllib.parse import quote

import msgspec

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.enrollment import requests
from super_node.ledger.enrollment.followers import ACTIVE, BANNED, LEFT
from super_node.ledger.measurement.descriptions import REDIRECT_STATUSES
from super_node.ledger.measurement.findings import Saw, split_position
from super_node.ledger.measurement.push_urls import KEPT_DAYS
from super_node.ledger.measurement.uptime import REPORTED_DOWN, split_reason
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.notification import notices
from super_node.ledger.notification.notice_kinds import (
    OF_FOLLOWER,
    OF_HEALTH,
    OF_PAYOUT,
    BanInOutage,
    NoticeKind,
    StaffNews,
)
from super_node.ledger.notification.notice_replies import MeasuredBy, NotifiedFollower, TurnSums
from super_node.notify import staff
from super_node.notify.check_urls import without_path, without_urls
from super_node.notify.delivery import Message
from super_node.notify.network import Network
from super_node.notify.sent_alerts import AlertNews
from super_node.operations.unmeasured import UnmeasuredServices, explain_unmeasured
from super_node.runtime.formatting import counted, duration, short_duration
from super_node.runtime.program import PROGRAM

DROPPED = "dropped"  # a kind of notice that notify makes itself; number: how many
IN_FULL, LISTED = 10, 200  # different events of one message that get advice; events in all
# turns answered, missed and excused; points
# In these, `about` is an owner's name, and `address` the recipient.
OF_OWNER = (NoticeKind.ACCOUNT, NoticeKind.EMAIL, NoticeKind.RETURNED, NoticeKind.REOPENED, NoticeKind.SENT)
_SENT = "The money has been sent. If it does not arrive, contact the fleet's operator."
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
_LISTED_FIRST = (
    NoticeKind.STAFF,
    NoticeKind.ACCOUNT,
    NoticeKind.EMAIL,
)  # no number of other events can hide these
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
_OF_MANY: dict[str, str] = {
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
# What has happened to a service, and what follows from it.
_OF_ENROLLMENT: dict[str, tuple[str, str]] = {
    NoticeKind.RETIRED: (
        "retired",
        "A retired service no longer earns pay. You keep what it has earned, unless that was corrected.",
    ),
    NoticeKind.TRANSFERRED: (
        "transferred from you",
        "You keep what a service has earned before its transfer.",
    ),
    NoticeKind.RECEIVED: ("transferred to you", "A service earns for you from its transfer on."),
    NoticeKind.CORRECTED: (
        "corrected",
        "A correction, or a withdrawn excuse, also changes the pay for past time. Your page has the new "
        "amounts, and your statement will have the reason.",
    ),
}
_REASONS: dict[int, str] = {
    Saw.NO_TEXT: "the response does not contain the expected text",
    Saw.SLOW: "it responded too slowly",
    Saw.TIMEOUT: "the connection attempt timed out",
    Saw.NO_ROUTE: "there is no route to its host",
    Saw.NO_ADDRESS: "its host name does not resolve",
    Saw.NO_PONG: "it does not reply to pings",
}
_MARKUP = re.compile(r"[@<\[*~`|\\#&$]|\b_|:\w+:")
_CALL = re.compile(r"(?<![^\W_])@|@(?=everyone|here)|<(?=[!@#])")


class Payment(NamedTuple):
    """A row of NOTICE PAYMENTS. `payee` is an owner's id, or UNOWNED and a follower's id.

    With a `follower`, the amount is what that follower has earned, and the payee's sums are not shown."""

    payee: str
    name: str
    email: str
    currency: str
    amount: str
    carried: str
    held: str
    follower: str = ""


class Event(NamedTuple):
    """A row of NOTICE LIST. For a period's payout there is one for each `payment`. For a payout of points
    there is one for each follower: `about` is the follower, `text` the payout, `number` the points."""

    serial: int
    at: int
    kind: str
    about: str = ""
    number: int = 0
    of: int = 0
    text: str = ""
    address: str = ""
    state: str = ""
    checked: int = 0
    why: str = ""
    payment: Payment | None = None

    @property
    def is_part_of_outage(self) -> bool:
        """Whether this warning or ban belongs to an outage that the owner has been notified of."""
        if self.kind == NoticeKind.WARNING:
            return self.text == notices.IN_OUTAGE
        return self.kind in (NoticeKind.BAN, NoticeKind.BAN_OVER) and bool(self.of)

    @property
    def request(self) -> requests.Request:
        """What a notice of the kind REQUEST is about."""
        return msgspec.json.decode(self.text, type=requests.Request)

    @property
    def follower(self) -> str:
        """The id of the follower that the message names, if any."""
        if self.payment is not None:
            payee = self.payment.payee
            return payee.removeprefix(UNOWNED) if payee.startswith(UNOWNED) else self.payment.follower
        if self.kind == NoticeKind.REQUEST:
            return self.request.follower
        return self.about if self.kind in (*OF_FOLLOWER, *OF_PAYOUT) else ""

    def is_wanted(self, bans: bool | None, network: Network) -> bool:
        """Whether to send this event. bans: the setting notify.bans."""
        if bans or not self.is_part_of_outage:
            return True
        if network.pays_for_time and self.checked:  # the probes continue, so the ban costs no money
            return False
        return bans is None and self.kind != NoticeKind.WARNING and self.of != BanInOutage.REPEATED


def of_events(cluster: str, site: str, events: Sequence[Event], network: Network) -> Message:
    """Return one message for all events. site: the URL of the pages, without a trailing slash."""
    events = sorted(events, key=lambda each: [each.kind != kind for kind in _LISTED_FIRST])
    listed = events[:LISTED]
    latest = {(each.about, each.kind, each.payment): each for each in listed}.values()
    lines = []
    for event in listed:
        what, more = _told(event, network)
        lines.append(f"{network.minute(event.at)}: {what}.")
        if event.kind in (*OF_OWNER, NoticeKind.REQUEST, NoticeKind.STAFF) or (
            len(latest) <= IN_FULL and event in latest
        ):
            lines += [*filter(None, (*more, _link(site, event))), ""]
        elif event in latest:
            lines[-1] = f"{lines[-1]} {_link(site, event)}".rstrip()
    if len(events) > LISTED:
        lines.append(f"And {len(events) - LISTED:,} more. {site}/")
    kinds = {each.kind for each in events}
    if NoticeKind.CORRECTED in kinds:  # the transfer may be backdated
        kinds -= {NoticeKind.TRANSFERRED, NoticeKind.RECEIVED}
    if effects := [effect for kind, (_, effect) in _OF_ENROLLMENT.items() if kind in kinds]:
        lines += [*effects, _UNEXPECTED]
    if NoticeKind.MOVED in kinds:
        lines += _HOW_TO_MOVE
    # A service that has recovered since is not named as down, and its ban does not hide the recovery.
    health = {each.about: each for each in events if each.kind in (*_OF_MANY, NoticeKind.STABLE)}
    current = [each for each in events if each.kind not in _OF_MANY or health[each.about] is each]
    recovered = {name for name, each in health.items() if each.kind in (NoticeKind.UP, NoticeKind.STABLE)}
    current = [each for each in current if not (each.is_part_of_outage and each.about in recovered)]
    what, covered = _headline(current, network)
    alarming = any(each.kind in _ALARMING for each in current)
    body = network.signed("\n".join(lines).strip())
    return Message(title_of(cluster, what, len(events) - covered), body, alarming)


def named_followers(events: Sequence[Event]) -> Iterator[str]:
    """Yield the ids of the followers whose names a message for these events needs."""
    for each in events:
        if each.kind == NoticeKind.UNMEASURED:
            yield from each.text.split()
        elif each.kind not in OF_HEALTH and each.follower:
            yield each.follower


def _headline(events: Sequence[Event], network: Network) -> tuple[str, int]:
    """Return the most urgent news, and how many events it covers."""
    worst = next((each for kind in _FOR_TITLE for each in events if each.kind == kind), events[0])
    alike = sum(each.kind == worst.kind for each in events)
    if alike > 1 and worst.kind in _OF_MANY:
        return f"{alike:,} services {_OF_MANY[worst.kind]}", alike
    services = len({each.about for each in events if each.kind == worst.kind})
    if services > 1 and worst.kind in _OF_ENROLLMENT:
        return f"{services:,} services were {_OF_ENROLLMENT[worst.kind][0]}", alike
    if worst.kind == NoticeKind.MOVED:
        affected = f"{services:,} services" if services > 1 else as_text(network.name(worst.about))
        return f"please change the push URL of {affected}", alike
    return _told(worst, network)[0], 1


def _link(site: str, event: Event) -> str:
    if event.kind == NoticeKind.REQUEST:
        return f"{site}/requests/{event.request.id}"
    if event.kind == NoticeKind.STAFF and event.text.startswith(StaffNews.PROPOSED):
        return f"{site}/people/proposals"
    if event.kind in (NoticeKind.RETIRED, NoticeKind.RECEIVED):
        return f"{site}/f/{event.about}"
    if event.payment is None:
        return f"{site}/f/{event.about}" if event.kind in (*OF_FOLLOWER, *OF_PAYOUT) else ""
    payee = event.payment.payee
    if payee.startswith(UNOWNED):
        return f"{site}/f/{payee.removeprefix(UNOWNED)}"
    if event.kind == NoticeKind.UNDONE:
        return f"{site}/o/{payee}"
    return f"Statement: {site}/o/{payee}/{quote(event.about, safe='')}"


def title_of(cluster: str, what: str, others: int) -> str:
    """Return a message's title. others: how many further items the message has."""
    return f"{cluster}: {what}" + (f" (+{others:,} more)" if others else "")


def as_text(text: str) -> str:
    """What people wrote, safe in a chat: markup stands in a code span, and a space without width breaks each
    mention. apprise escapes neither for a service that it takes for plain text, such as Mattermost."""
    if not _MARKUP.search(text):
        return text
    return "`" + _CALL.sub("\\g<0>\u200b", text.replace("`", "'")) + "`"


def _advice(event: Event) -> str:
    if event.checked == MeasuredBy.PUSHES:
        return "Check that the machine and its cron job are running. Run the job's command to see any error."
    if event.checked:
        return "Check that the service is running, and that the nodes can reach it."
    if event.about.startswith(MEMBER_PREFIX):
        return "Check that the node is running, and that the other nodes can reach it."
    return "Check that its program is running and can reach the cluster. After a ban, it must JOIN again."


def _told(event: Event, network: Network) -> tuple[str, list[str]]:
    """Return what has happened, and further lines on why and what to do."""
    if event.payment is not None:
        return _told_about_payment(event, event.payment, network)
    if event.kind == NoticeKind.REQUEST:
        return _told_about_request(event, network)
    if event.kind == NoticeKind.STAFF:
        news, *subjects = event.text.split()
        return staff.describe(news, as_text(event.about), ": ".join(map(as_text, subjects)))
    if event.kind in _OF_ENROLLMENT:
        since = f" from {network.minute(event.number)} on" if event.number else ""
        name, _, owner = event.text.partition("\n")
        what = f"{as_text(name or event.about)} was {_OF_ENROLLMENT[event.kind][0]}{since}"
        if owner and event.kind != NoticeKind.RETIRED:  # owners may share a mailbox
            what += f" ({as_text(owner)})"
        return what, []
    if event.kind == NoticeKind.MOVED:
        old_url, _, new_url = event.text.partition(" ")
        name = as_text(network.name(event.about))
        return f"{name} has a new push URL: replace {as_text(old_url)} with {as_text(new_url)}", []
    if event.kind in OF_HEALTH:
        return _told_about_health(event, network)
    return _told_about_owner(event) if event.kind in OF_OWNER else _told_about_points(event, network)


def _told_about_points(event: Event, network: Network) -> tuple[str, list[str]]:
    name, text = as_text(network.name(event.about)), as_text(event.text)
    points = counted(event.number, "point")
    why = f"What the nodes saw: {as_text(without_urls(event.why))}." if event.why else ""
    member, cure = event.about.startswith(MEMBER_PREFIX), _advice(event)
    by_itself = event.checked or member
    back = (
        "it earns points again as soon as the nodes can reach it"
        if by_itself
        else "scoring resumes after its program sends JOIN"
    )
    if event.checked == MeasuredBy.PUSHES:
        back = "it earns points again as soon as its pushes arrive"
    now = {str(ACTIVE): "Scoring has resumed.", LEFT: "It has left the cluster, and is not scored."}.get(
        event.state
    )
    match event.kind:
        case NoticeKind.PAY_AT_RISK:
            spare = short_duration(event.number // 1000)
            return f"the pay for {name} falls after {spare} more downtime", [
                f"Its uptime would then be below the {text}% that the plan requires in the period that ends "
                f"at {network.minute(event.of)}.",
                "Announced maintenance does not count as downtime. You get this warning once in a period.",
            ]
        case NoticeKind.WARNING:
            cost = "counts as downtime" if network.pays_for_time else "costs points"
            rule = f"Each missed turn {cost}, and {event.of} misses in a row lead to a ban."
            return f"{name} has missed {event.number} turns in a row", [why, rule, cure]
        case NoticeKind.BAN:
            cause = "It has missed too many turns in a row."
            if event.text == "spam":
                cause, why = "It has reported out of turn too often.", ""
                cure = "Its program must report only the interval that the last OK reply named."
            effect = f"It earns nothing until then; afterwards {back}."
            if network.pays_for_time and by_itself:
                effect = "The ban affects only points. Pay depends on uptime, which is still measured."
            return f"{name} is banned until {network.minute(event.number)}", [cause, why, effect, cure]
        case NoticeKind.BAN_OVER:
            return f"the ban of {name} has ended", [now or f"Now {back}."]
        case NoticeKind.PARDON:
            return f"the ban of {name} was lifted", [f"The operator's reason: {text}", now or ""]
        case NoticeKind.PAYOUT:
            what = f"payout {text} will pay {points} for {name}"
            return what, [
                "The points were deducted from its balance. You will be notified when the money is sent."
            ]
        case NoticeKind.PAID:
            what = f"payout {text} has paid {points} for {name}"
            return what, [_SENT]
        case NoticeKind.UNDONE:
            what = f"payout {text} was undone, which returns {points} to {name}"
            return what, ["A later payout will pay them."]
    return _told_to_operator(event, network)


def _reason(event: Event) -> str:
    """Return why a service is down. The ledger's descriptions are terse, and replicated, so they stay."""
    code, number = split_reason(event.of)
    if split_position(code, number)[0]:
        return without_urls(event.why)  # it names the check
    if code == Saw.WRONG_STATUS:
        hint = " (set or raise REDIRECTS to follow it)" * (number in REDIRECT_STATUSES)
        return f"unexpected HTTP status {number}{hint}"
    if code == Saw.CERTIFICATE_ENDS:
        return f"its certificate expires in {counted(number, 'day') if number else 'less than a day'}"
    return _REASONS.get(code, without_urls(event.why))


def _told_about_health(event: Event, network: Network) -> tuple[str, list[str]]:
    name, why, advice = as_text(event.text or event.about), as_text(_reason(event)), _advice(event)
    if split_reason(event.of)[0] in (Saw.CERTIFICATE_ENDS, Saw.BAD_CERTIFICATE):
        advice = "Install a new certificate. The service counts as down until then, even if it responds."
    elif event.of == REPORTED_DOWN:
        advice = "Check the service. It counts as down until a push arrives without status=down."
    waits = "After a long outage, it has to wait before it earns points again. Its page shows how long."
    suspended = waits if event.state == BANNED and not network.pays_for_time else ""
    cost = "can reduce your pay" if network.pays_for_time else "costs points"
    match event.kind:
        case NoticeKind.DOWN | NoticeKind.STILL_DOWN:
            since = f"It has been down since {network.minute(event.number)}. Downtime {cost}."
            state = "down" if event.kind == NoticeKind.DOWN else "still down"
            return f"{name} is {state}: {why}", [since, advice, "You will be notified when it is up again."]
        case NoticeKind.UP:
            length = duration(str(round(event.of / 1000)))
            begin, end = network.minute(event.number), network.minute(event.number + event.of)
            span = f"It was down from {begin} to {end}."
            return f"{name} is up again after {length}", [span, suspended]
        case NoticeKind.FLAPPING:
            return f"{name} is flapping: it keeps going down and up", [
                f"The latest failure: {why}.",
                advice,
                "You will be notified when it stays up or stays down, and not of each change.",
            ]
        case NoticeKind.STABLE:
            since = f"It has been up since {network.minute(event.number)}."
            return f"{name} is up, and has stopped flapping", [since, suspended]
    left = counted(event.number, "day") if event.number else "less than a day"
    return f"the certificate of {name} expires soon: renew it within {left}", [
        f"The service is up. Once the certificate expires, the service counts as down, which {cost}."
    ]


def _told_about_payment(event: Event, payment: Payment, network: Network) -> tuple[str, list[str]]:
    payout = f"payout {as_text(event.about)}"
    payee = as_text(network.name(event.follower) if event.follower else payment.name or payment.payee)
    money, period = f"{payment.amount} {as_text(payment.currency)}", f"Period: {event.text}."
    if event.text == notices.NO_PERIOD:
        period = "It pays your balance."
    if payment.follower:
        earned = f"{payee} has earned {money}"
        if event.kind == NoticeKind.PAYOUT:
            return f"{earned} in {payout}", [period]
        return (
            f"{payout}, in which {earned}, was {'paid' if event.kind == NoticeKind.PAID else 'canceled'}",
            [period],
        )
    if event.kind == NoticeKind.UNDONE:
        return f"{payout} of {money} to {payee} was canceled", [period, "A later payout can replace it."]
    if event.kind == NoticeKind.PAID:
        return f"{payout} has paid {money} to {payee}", [period, _SENT]
    lines = [period]
    if is_zero(payment.amount):
        subject = f"{payout} has no payment for {payee}"
    else:
        subject = f"{payout} will pay {money} to {payee}"
        lines.append("You will be notified when the money is sent.")
    if not is_zero(payment.carried):
        why = (
            "there is no account to pay it to" if payment.held == "no account" else "it is below the minimum"
        )
        carried = f"{payment.carried} {as_text(payment.currency)} is carried to the next payout"
        lines.append(f"{carried}, because {why}." if payment.held else f"{carried}.")
    return subject, lines


def _told_about_transfer(event: Event, name: str) -> tuple[str, list[str]]:
    amount, currency, payout = event.text.split(" ", 2)
    money, payout = f"{amount} {as_text(currency)}", as_text(payout)
    if event.kind == NoticeKind.SENT:
        more = _SENT
        if event.number == notices.DEDUCTED:
            more = (
                "The money was sent although this payment was canceled or already paid. It is deducted from "
                "your balance, and later payouts withhold a negative balance."
            )
        return f"payout {payout} has paid {money} to {name}", [more]
    if event.kind == NoticeKind.REOPENED:
        more = f"It was marked as paid by mistake, and remains part of payout {payout}."
        return f"the payment of {money} to {name} is still pending", [more]
    effect = "You are owed the amount again, and a later payout pays it."
    if event.number in (notices.SET_OFF, notices.IN_DEBT):
        effect = "The amount first repays your negative balance. If any is left, a later payout pays it."
    more = f"It was part of payout {payout}. {effect}"
    if event.number == notices.SET_OFF:
        return f"the payment of {money} to {name} was set off, and will not be sent", [more]
    advice = "If your account has changed, propose the new account on your page, or tell the operator."
    return f"the payment of {money} to {name} did not arrive", [more, advice]


def _told_about_owner(event: Event) -> tuple[str, list[str]]:
    name, change = as_text(event.about), " ".join(map(as_text, event.text.split()))
    if event.kind in (NoticeKind.SENT, NoticeKind.RETURNED, NoticeKind.REOPENED):
        return _told_about_transfer(event, name)
    advice = "If you did not ask for this change, contact the fleet's operator now, before the next payout."
    if event.kind == NoticeKind.ACCOUNT:
        return f"the payment account of {name} was changed", [f"It was changed {change}.", advice]
    effect = "Notifications for this owner no longer go to this address."
    return f"the email address of {name} was changed", [f"It was changed {change}. {effect}", advice]


def _told_about_request(event: Event, network: Network) -> tuple[str, list[str]]:
    """Only the owner's event has an address."""
    request, owner = event.request, as_text(event.about)
    service, detail = as_text(network.name(request.follower)), f"Proposed: {as_text(request.value)}"
    if request.kind == requests.RequestKind.DISPUTE:
        made, subject = f"disputes an outage of {service}", f"the dispute about {service}"
        detail = f"Disputed: {network.minute(request.begins_at)} to {network.minute(request.until)}."
        effect = "This time no longer counts as downtime."
    elif request.kind == requests.RequestKind.ACCOUNT:
        made, subject = "proposes a new payment account", f"the new account of {owner}"
        detail += f", held by {as_text(request.holder) or owner}."
        effect = "Payments that are not yet in a payment file go to this account."
    else:
        made, subject = f"proposes a new URL for {service}", f"the new URL of {service}"
        detail = f"Proposed: {as_text(without_path(request.value))}"
        effect = "The nodes now probe this URL."
    if request.state != requests.RequestState.OPEN:
        reason = request.reason and f"The operator's reason: {as_text(request.reason)}"
        if request.state != requests.RequestState.ACCEPTED:
            effect = (
                "This time counts as downtime."
                if request.kind == requests.RequestKind.DISPUTE
                else "Nothing has changed."
            )
        return f"{subject} was {request.state}", [detail, reason, effect]
    advice = "Nothing changes until an operator accepts it."
    if event.address:
        advice += " If you did not make this request, contact the operator now."
    return f"{owner} {made}", [detail, request.note and f"The owner's note: {as_text(request.note)}", advice]


def _told_to_operator(event: Event, network: Network) -> tuple[str, list[str]]:
    match event.kind:
        case NoticeKind.EXCUSED:
            effect = "They get no penalty for now, and earn nothing."
            if network.pays_for_time:
                effect = "Confirmed failures still count as downtime."
            return f"many services have been down at once for {event.of} intervals", [
                f"Interval {event.number}: {event.text}. {effect}",
                "Check whether the services and the nodes can reach each other.",
            ]
        case NoticeKind.COUNTED:
            what = "misses are no longer excused" if network.pays_for_time else "downtime costs points again"
            return f"{what}, starting with interval {event.number}", [
                "The services are up again, or have been down for too long to be excused."
            ]
        case NoticeKind.UNMEASURED:
            names = [as_text(network.name(each)) for each in event.text.split()]
            others = f" and {event.number - len(names):,} more" * (event.number > len(names))
            effect = "They earn no points until they are measured."
            if network.pays_for_time:
                effect = "A service that is measured for too little of a period earns nothing."
            services = UnmeasuredServices(event.about, event.number, event.of)
            if services.is_partial:
                effect = "They are judged by their other checks. Their pages show which checks cannot run."
            return services.problem(), [
                f"Affected: {', '.join(names)}{others}. {effect}",
                f"{explain_unmeasured(event.about)[1]}.",
            ]
        case NoticeKind.MEASURED:
            return f"services are measured again (before, {explain_unmeasured(event.about)[0]})", [
                f"`{PROGRAM} status` shows whether other causes remain."
            ]
        case NoticeKind.OUTBOX:
            return "MongoDB will lack some outcomes, days or bans", [
                "It was unavailable or behind for too long. Balances, claims and payouts are complete.",
                "Check that MongoDB is running and is not overloaded.",
            ]
        case NoticeKind.EXPIRING:
            return f"period {event.about} has no payout, and expires soon", [
                f"After {counted(event.number, 'more period')}, it can no longer be paid.",
                f"`{PROGRAM} payouts` lists all unpaid periods.",
            ]
        case NoticeKind.EXPIRED:
            return f"period {event.about} has expired without a payout", [
                f"The ledger keeps the last {event.number} closed periods, so it can no longer be paid.",
                "Its points stay in the balances, and MongoDB has its figures in the collection shares.",
            ]
        case _ if event.kind == DROPPED:
            return f"notify missed {counted(event.number, 'notice')}", [
                f"The cluster keeps only the last {notices.MAX_NOTICES:,}. Keep notify running at all times."
            ]
    return f"a notice of the unknown kind {event.kind!r}", ["Upgrade notify: it is older than the nodes."]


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
    network: Network,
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
