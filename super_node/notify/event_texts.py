"""The text of each kind of event. messages.py combines the texts into a message."""

from __future__ import annotations

from typing import Literal, TypeAlias, assert_never, assert_type

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.enrollment.followers import ACTIVE, BANNED, LEFT, BanReason
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.measurement.descriptions import REDIRECT_STATUSES
from super_node.ledger.measurement.findings import FindingCode, split_position
from super_node.ledger.measurement.uptime import REPORTED_DOWN, split_reason
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payments import HoldReason
from super_node.ledger.notification import notices
from super_node.ledger.notification.notice_kinds import (
    AccountNotice,
    BalanceEffect,
    BanNotice,
    BanOverNotice,
    BanWarningNotice,
    CertificateNotice,
    CorrectedNotice,
    CountedNotice,
    EmailNotice,
    EnrollmentNotice,
    ErasedNotice,
    ExcusedNotice,
    ExpiredNotice,
    ExpiringNotice,
    LoginNotice,
    MeasuredNotice,
    MovedNotice,
    NoticeKind,
    OutageNotice,
    OutboxNotice,
    PardonNotice,
    PayAtRiskNotice,
    PaymentNotice,
    PayoutNotice,
    RequestNotice,
    StableNotice,
    StaffNotice,
    UnmeasuredNotice,
    UpNotice,
)
from super_node.ledger.notification.notice_replies import MeasuredBy, NotifiedPayment
from super_node.notify import staff
from super_node.notify.check_urls import without_path, without_urls
from super_node.notify.events import DroppedNotices, Event, MoneyInPayout, PointsInPayout, request_of
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.operations.unmeasured import UnmeasuredServices, explain_unmeasured
from super_node.runtime.formatting import counted, duration, short_duration
from super_node.runtime.program import PROGRAM

# What has happened, and further lines on why and what to do. A message omits the empty lines.
EventText: TypeAlias = tuple[str, list[str]]

_SENT = "The money has been sent. If it does not arrive, contact the fleet's operator."
# What has happened to a service, and what follows from it.
ENROLLMENT_TEXTS: dict[NoticeKind, tuple[str, str]] = {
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
    FindingCode.NO_TEXT: "the response does not contain the expected text",
    FindingCode.SLOW: "it responded too slowly",
    FindingCode.TIMEOUT: "the connection attempt timed out",
    FindingCode.NO_ROUTE: "there is no route to its host",
    FindingCode.NO_ADDRESS: "its host name does not resolve",
    FindingCode.NO_PONG: "it does not reply to pings",
}


def describe_event(event: Event, network: NetworkFacts) -> EventText:  # noqa: C901
    """Return the text of an event."""
    notice = event.content
    match notice:
        case OutageNotice():
            return _outage(event, notice, network)
        case UpNotice() | StableNotice():
            return _recovery(event, notice, network)
        case CertificateNotice():
            return _certificate(notice, network)
        case PayAtRiskNotice():
            return _pay_at_risk(notice, network)
        case MovedNotice():
            return _moved(notice, network)

        case BanWarningNotice():
            return _ban_warning(event, notice, network)
        case BanNotice():
            return _ban(event, notice, network)
        case BanOverNotice() | PardonNotice():
            return _end_of_ban(event, notice, network)

        case PointsInPayout():
            return _points_in_payout(event, notice, network)
        case MoneyInPayout():
            return _money_in_payout(event, notice, network)
        case PaymentNotice():
            return _payment(notice)

        case EnrollmentNotice() | CorrectedNotice():
            return _enrollment(event, notice, network)
        case AccountNotice() | EmailNotice():
            return _owner_change(notice)
        case RequestNotice():
            return _request(event, notice, network)
        case StaffNotice():
            subject = ": ".join(map(as_text, notice.subject.split()))
            return staff.describe(notice.news, as_text(notice.acting_user), subject)

        case ExcusedNotice():
            return _excused(notice, network)
        case CountedNotice():
            change = (
                "misses are no longer excused" if network.pays_for_time else "downtime costs points again"
            )
            return f"{change}, starting with interval {notice.interval}", [
                "The services are up again, or have been down for too long to be excused."
            ]
        case UnmeasuredNotice():
            return _unmeasured(notice, network)
        case MeasuredNotice():
            cause, _ = explain_unmeasured(notice.cause)
            return f"services are measured again (before, {cause})", [
                f"`{PROGRAM} status` shows whether other causes remain."
            ]
        case OutboxNotice():
            return "MongoDB will lack some outcomes, days or bans", [
                "It was unavailable or behind for too long. Balances, claims and payouts are complete.",
                "Check that MongoDB is running and is not overloaded.",
            ]
        case ExpiringNotice():
            return f"period {notice.period} has no payout, and expires soon", [
                f"After {counted(notice.periods_left, 'more period')}, it can no longer be paid.",
                f"`{PROGRAM} payouts` lists all unpaid periods.",
            ]
        case ExpiredNotice():
            return f"period {notice.period} has expired without a payout", [
                f"The ledger keeps the last {notice.periods_kept} closed periods, "
                "so it can no longer be paid.",
                "Its points stay in the balances, and MongoDB has its figures in the collection shares.",
            ]
        case DroppedNotices():
            return f"notify missed {counted(notice.count, 'notice')}", [
                f"The cluster keeps only the last {notices.MAX_NOTICES:,}. Keep notify running at all times."
            ]

        # Only None gets here: payments.py replaces payouts, logins.py mails links, and erasures are not sent.
        case None | PayoutNotice() | LoginNotice() | ErasedNotice():
            summary = f"a notice of the unknown kind {str(event.kind)!r}"
            return summary, ["Upgrade notify: it is older than the nodes."]
    assert_never(notice)


# --- A service's health


def _advice(event: Event) -> str:
    if event.measured_by == MeasuredBy.PUSHES:
        return "Check that the machine and its cron job are running. Run the job's command to see any error."
    if event.has_check_or_pushes:
        return "Check that the service is running, and that the nodes can reach it."
    if event.follower.startswith(MEMBER_PREFIX):
        return "Check that the node is running, and that the other nodes can reach it."
    return "Check that its program is running and can reach the cluster. After a ban, it must JOIN again."


def _downtime_cost(network: NetworkFacts) -> str:
    return "can reduce your pay" if network.pays_for_time else "costs points"


def _days(count: int) -> str:
    return counted(count, "day") if count else "less than a day"


def _outage_reason(event: Event, notice: OutageNotice) -> str:
    """Return why a service is down. The ledger's descriptions are terse, and replicated, so they stay."""
    code, number = split_reason(notice.reason)
    if split_position(code, number)[0]:
        return without_urls(event.why)  # it names the check
    if code == FindingCode.WRONG_STATUS:
        reason = f"unexpected HTTP status {number}"
        if number in REDIRECT_STATUSES:
            reason += " (set or raise REDIRECTS to follow it)"
        return reason
    if code == FindingCode.CERTIFICATE_ENDS:
        return f"its certificate expires in {_days(number)}"
    return _REASONS.get(code, without_urls(event.why))


def _outage(event: Event, notice: OutageNotice, network: NetworkFacts) -> EventText:
    name = as_text(notice.name or notice.follower)
    reason = as_text(_outage_reason(event, notice))

    code, _ = split_reason(notice.reason)
    if code in (FindingCode.CERTIFICATE_ENDS, FindingCode.BAD_CERTIFICATE):
        advice = "Install a new certificate. The service counts as down until then, even if it responds."
    elif notice.reason == REPORTED_DOWN:
        advice = "Check the service. It counts as down until a push arrives without status=down."
    else:
        advice = _advice(event)

    if notice.kind == NoticeKind.FLAPPING:
        return f"{name} is flapping: it keeps going down and up", [
            f"The latest failure: {reason}.",
            advice,
            "You will be notified when it stays up or stays down, and not of each change.",
        ]
    state = "down" if notice.kind == NoticeKind.DOWN else "still down"
    since = f"It has been down since {network.minute(notice.since)}. Downtime {_downtime_cost(network)}."
    return f"{name} is {state}: {reason}", [since, advice, "You will be notified when it is up again."]


def _recovery(event: Event, notice: UpNotice | StableNotice, network: NetworkFacts) -> EventText:
    name = as_text(notice.name or notice.follower)
    ban = ""
    if event.state == BANNED and not network.pays_for_time:
        ban = "After a long outage, it has to wait before it earns points again. Its page shows how long."

    if isinstance(notice, StableNotice):
        since = f"It has been up since {network.minute(notice.up_since)}."
        return f"{name} is up, and has stopped flapping", [since, ban]

    length = duration(str(round(notice.down_ms / 1000)))
    begin = network.minute(notice.down_since)
    end = network.minute(notice.down_since + notice.down_ms)
    return f"{name} is up again after {length}", [f"It was down from {begin} to {end}.", ban]


def _certificate(notice: CertificateNotice, network: NetworkFacts) -> EventText:
    name = as_text(notice.name or notice.follower)
    cost = _downtime_cost(network)
    return f"the certificate of {name} expires soon: renew it within {_days(notice.days_left)}", [
        f"The service is up. Once the certificate expires, the service counts as down, which {cost}."
    ]


def _pay_at_risk(notice: PayAtRiskNotice, network: NetworkFacts) -> EventText:
    name = as_text(network.name(notice.follower))
    spare = short_duration(notice.spare_ms // 1000)
    return f"the pay for {name} falls after {spare} more downtime", [
        f"Its uptime would then be below the {as_text(notice.uptime_percent)}% that the plan requires "
        f"in the period that ends at {network.minute(notice.period_until)}.",
        "Announced maintenance does not count as downtime. You get this warning once in a period.",
    ]


def _moved(notice: MovedNotice, network: NetworkFacts) -> EventText:
    name = as_text(network.name(notice.follower))
    return f"{name} has a new push URL: replace {as_text(notice.old_url)} with {as_text(notice.new_url)}", []


# --- Bans


def _findings(event: Event) -> str:
    return f"What the nodes saw: {as_text(without_urls(event.why))}." if event.why else ""


def _is_measured_in_ban(event: Event) -> bool:
    return event.has_check_or_pushes or event.follower.startswith(MEMBER_PREFIX)


def _how_scoring_resumes(event: Event) -> str:
    if event.measured_by == MeasuredBy.PUSHES:
        return "it earns points again as soon as its pushes arrive"
    if _is_measured_in_ban(event):
        return "it earns points again as soon as the nodes can reach it"
    return "scoring resumes after its program sends JOIN"


def _ban_warning(event: Event, notice: BanWarningNotice, network: NetworkFacts) -> EventText:
    name = as_text(network.name(notice.follower))
    cost = "counts as downtime" if network.pays_for_time else "costs points"
    rule = f"Each missed turn {cost}, and {notice.ban_threshold} misses in a row lead to a ban."
    return f"{name} has missed {notice.misses_in_row} turns in a row", [
        _findings(event),
        rule,
        _advice(event),
    ]


def _ban(event: Event, notice: BanNotice, network: NetworkFacts) -> EventText:
    summary = f"{as_text(network.name(notice.follower))} is banned until {network.minute(notice.until)}"
    if network.pays_for_time and _is_measured_in_ban(event):
        effect = "The ban affects only points. Pay depends on uptime, which is still measured."
    else:
        effect = f"It earns nothing until then; afterwards {_how_scoring_resumes(event)}."

    if notice.reason == BanReason.SPAM:
        advice = "Its program must report only the interval that the last OK reply named."
        return summary, ["It has reported out of turn too often.", effect, advice]
    return summary, ["It has missed too many turns in a row.", _findings(event), effect, _advice(event)]


def _end_of_ban(event: Event, notice: BanOverNotice | PardonNotice, network: NetworkFacts) -> EventText:
    name = as_text(network.name(notice.follower))
    state = ""
    if event.state == ACTIVE:
        state = "Scoring has resumed."
    elif event.state == LEFT:
        state = "It has left the cluster, and is not scored."

    if isinstance(notice, PardonNotice):
        return f"the ban of {name} was lifted", [f"The operator's reason: {as_text(notice.reason)}", state]
    return f"the ban of {name} has ended", [state or f"Now {_how_scoring_resumes(event)}."]


# --- Payouts and payments


def _points_in_payout(event: Event, part: PointsInPayout, network: NetworkFacts) -> EventText:
    payout = f"payout {as_text(part.payout)}"
    name = as_text(network.name(part.follower))
    points = counted(part.points, "point")

    if event.kind == NoticeKind.UNDONE:
        return f"{payout} was undone, which returns {points} to {name}", ["A later payout will pay them."]
    if event.kind == NoticeKind.PAID:
        return f"{payout} has paid {points} for {name}", [_SENT]
    return f"{payout} will pay {points} for {name}", [
        "The points were deducted from its balance. You will be notified when the money is sent."
    ]


def _money_in_payout(event: Event, part: MoneyInPayout, network: NetworkFacts) -> EventText:
    payment = part.payment
    payout = f"payout {as_text(part.payout)}"
    money = f"{payment.amount} {as_text(payment.currency)}"
    period = f"Period: {part.period}." if part.period else "It pays your balance."
    if event.follower:
        payee = as_text(network.name(event.follower))
    else:
        payee = as_text(payment.name or payment.payee)

    if part.only_follower:
        earned = f"{payee} has earned {money}"
        if event.kind == NoticeKind.PAYOUT:
            return f"{earned} in {payout}", [period]
        outcome = "paid" if event.kind == NoticeKind.PAID else "canceled"
        return f"{payout}, in which {earned}, was {outcome}", [period]

    if event.kind == NoticeKind.UNDONE:
        return f"{payout} of {money} to {payee} was canceled", [period, "A later payout can replace it."]
    if event.kind == NoticeKind.PAID:
        return f"{payout} has paid {money} to {payee}", [period, _SENT]
    if is_zero(payment.amount):
        return f"{payout} has no payment for {payee}", [period, _carried(payment)]
    details = [period, "You will be notified when the money is sent.", _carried(payment)]
    return f"{payout} will pay {money} to {payee}", details


def _carried(payment: NotifiedPayment) -> str:
    """Return the sentence on what is carried to the next payout; "" if nothing is."""
    if is_zero(payment.carried):
        return ""
    carried = f"{payment.carried} {as_text(payment.currency)} is carried to the next payout"
    if payment.held == HoldReason.NOT_HELD:
        return f"{carried}."
    if payment.held == HoldReason.NO_ACCOUNT:
        return f"{carried}, because there is no account to pay it to."
    return f"{carried}, because it is below the minimum."


def _payment(notice: PaymentNotice) -> EventText:
    name = as_text(notice.owner_name)
    money = f"{notice.amount} {as_text(notice.currency)}"
    payout = as_text(notice.payout)

    if notice.kind == NoticeKind.SENT:
        detail = _SENT
        if notice.effect == BalanceEffect.DEDUCTED:
            detail = (
                "The money was sent although this payment was canceled or already paid. It is deducted from "
                "your balance, and later payouts withhold a negative balance."
            )
        return f"payout {payout} has paid {money} to {name}", [detail]

    if notice.kind == NoticeKind.REOPENED:
        detail = f"It was marked as paid by mistake, and remains part of payout {payout}."
        return f"the payment of {money} to {name} is still pending", [detail]

    effect = "You are owed the amount again, and a later payout pays it."
    if notice.effect in (BalanceEffect.SET_OFF, BalanceEffect.IN_DEBT):
        effect = "The amount first repays your negative balance. If any is left, a later payout pays it."
    detail = f"It was part of payout {payout}. {effect}"
    if notice.effect == BalanceEffect.SET_OFF:
        return f"the payment of {money} to {name} was set off, and will not be sent", [detail]
    advice = "If your account has changed, propose the new account on your page, or tell the operator."
    return f"the payment of {money} to {name} did not arrive", [detail, advice]


# --- Enrollment and owners


def _enrollment(event: Event, notice: EnrollmentNotice | CorrectedNotice, network: NetworkFacts) -> EventText:
    change, _ = ENROLLMENT_TEXTS[event.kind]
    summary = f"{as_text(notice.name or notice.follower)} was {change}"
    if isinstance(notice, CorrectedNotice):
        if notice.since:
            summary += f" from {network.minute(notice.since)} on"
    elif notice.owner_name and notice.kind != NoticeKind.RETIRED:  # owners may share a mailbox
        summary += f" ({as_text(notice.owner_name)})"
    return summary, []


def _escaped_by_word(text: str) -> str:
    return " ".join(map(as_text, text.split()))


def _owner_change(notice: AccountNotice | EmailNotice) -> EventText:
    name = as_text(notice.owner_name)
    advice = "If you did not ask for this change, contact the fleet's operator now, before the next payout."
    if isinstance(notice, AccountNotice):
        change = _escaped_by_word(f"from {notice.old_account} to {notice.new_account}")
        return f"the payment account of {name} was changed", [f"It was changed {change}.", advice]

    change = _escaped_by_word(f"to {notice.new_email}")
    effect = "Notifications for this owner no longer go to this address."
    return f"the email address of {name} was changed", [f"It was changed {change}. {effect}", advice]


def _request(event: Event, notice: RequestNotice, network: NetworkFacts) -> EventText:
    request = request_of(notice)
    owner = as_text(notice.owner_name)
    service = as_text(network.name(request.follower))

    if_declined = "Nothing has changed."
    if request.kind == RequestKind.DISPUTE:
        action = f"disputes an outage of {service}"
        subject = f"the dispute about {service}"
        detail = f"Disputed: {network.minute(request.begins_at)} to {network.minute(request.until)}."
        if_accepted = "This time no longer counts as downtime."
        if_declined = "This time counts as downtime."
    elif request.kind == RequestKind.ACCOUNT:
        action = "proposes a new payment account"
        subject = f"the new account of {owner}"
        detail = f"Proposed: {as_text(request.value)}, held by {as_text(request.holder) or owner}."
        if_accepted = "Payments that are not yet in a payment file go to this account."
    else:
        assert_type(request.kind, Literal[RequestKind.URL])  # or a kind from a newer release
        action = f"proposes a new URL for {service}"
        subject = f"the new URL of {service}"
        detail = f"Proposed: {as_text(without_path(request.value))}"
        if_accepted = "The nodes now probe this URL."

    if request.state != RequestState.OPEN:
        reason = f"The operator's reason: {as_text(request.reason)}" if request.reason else ""
        effect = if_accepted if request.state == RequestState.ACCEPTED else if_declined
        return f"{subject} was {request.state}", [detail, reason, effect]

    note = f"The owner's note: {as_text(request.note)}" if request.note else ""
    advice = "Nothing changes until an operator accepts it."
    if event.address:  # only the owner's event has an address
        advice += " If you did not make this request, contact the operator now."
    return f"{owner} {action}", [detail, note, advice]


# --- For the operator


def _excused(notice: ExcusedNotice, network: NetworkFacts) -> EventText:
    effect = "They get no penalty for now, and earn nothing."
    if network.pays_for_time:
        effect = "Confirmed failures still count as downtime."
    return f"many services have been down at once for {notice.intervals_in_row} intervals", [
        f"Interval {notice.interval}: {notice.excuse}. {effect}",
        "Check whether the services and the nodes can reach each other.",
    ]


def _unmeasured(notice: UnmeasuredNotice, network: NetworkFacts) -> EventText:
    affected = ", ".join(as_text(network.name(follower)) for follower in notice.examples)
    if notice.services > len(notice.examples):
        affected += f" and {notice.services - len(notice.examples):,} more"

    services = UnmeasuredServices(notice.cause, notice.services, notice.probed)
    if services.is_partial:
        effect = "They are judged by their other checks. Their pages show which checks cannot run."
    elif network.pays_for_time:
        effect = "A service that is measured for too little of a period earns nothing."
    else:
        effect = "They earn no points until they are measured."

    _, fix = explain_unmeasured(notice.cause)
    return services.problem(), [f"Affected: {affected}. {effect}", f"{fix}."]
