"""The letter for each kind of event. messages.py combines several letters into one.

A letter's first paragraph names its service, because it may be listed with others. Later paragraphs advise.
"""

from __future__ import annotations

from typing import Literal, assert_never, assert_type

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.enrollment.followers import ACTIVE, BANNED, LEFT, BanReason
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.measurement.descriptions import REDIRECT_STATUSES
from super_node.ledger.measurement.findings import LEAVES_TLS, WITHHELD, FindingCode, split_position
from super_node.ledger.measurement.push_urls import KEPT_DAYS
from super_node.ledger.measurement.unmeasured import LOCKOUT_DAYS, NEW_CA
from super_node.ledger.measurement.uptime import REPORTED_DOWN, split_reason
from super_node.ledger.notification import notices
from super_node.ledger.notification.notice_kinds import (
    AccountNotice,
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
    PayChange,
    PaymentNotice,
    PayoutNotice,
    RequestNotice,
    StableNotice,
    StaffNotice,
    UnmeasuredNotice,
    UpNotice,
)
from super_node.ledger.notification.notice_replies import MeasuredBy
from super_node.notify import pay_texts, staff
from super_node.notify.check_urls import without_path, without_urls
from super_node.notify.events import DroppedNotices, Event, MoneyInPayout, PointsInPayout, request_of
from super_node.notify.letters import (
    CLUSTER_PAGE,
    Letter,
    PageLink,
    owner_link,
    paragraph,
    service_link,
)
from super_node.notify.markup import as_text
from super_node.notify.network import NetworkFacts
from super_node.operations.pushes import CA_FILE
from super_node.operations.unmeasured import UnmeasuredServices, explain_unmeasured
from super_node.raft.text.formatting import capitalized, counted, short_duration
from super_node.runtime.titles import period_title

_UNEXPECTED = "If you did not expect this, contact the operator before the period is paid."
# A notice does not record whether the outage was over, and a service may recover before the mail is written.
_REST_COUNTS = "If the outage went on after that time, the rest counts as downtime, and can reduce your pay."
_HOW_TO_MOVE = (
    "Test the new address first. On the service's machine, copy the curl command from `crontab -l`. Replace "
    "the part before /push/ with the new address, keep the token after it, and run the copy. It prints "
    "nothing if it succeeds.",
    "While the test fails, keep the line as it is, because a line that fails counts as downtime. After a "
    "certificate problem, test without --cacert and its file, if the command has them. If the problem "
    f"remains, ask the operator for the cluster's ca.pem, save it as `~/{CA_FILE}`, and test with "
    f"`--cacert ~/{CA_FILE}` after the word curl. Report any other error to the operator.",
    "Once the test succeeds, run `crontab -e`, and make the same changes there. If the line already has the "
    "new address and works, you need not change it.",
    "The former address may stop working at any time. A service that still uses it is then "
    f"unmeasured for up to {KEPT_DAYS} days, and afterwards counts as down.",
)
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
}
_REASONS: dict[int, str] = {
    FindingCode.NO_TEXT: "the response does not contain the expected text",
    FindingCode.SLOW: "it responded too slowly",
    FindingCode.TIMEOUT: "the connection attempt timed out",
    FindingCode.NO_ROUTE: "there is no route to its host",
    FindingCode.NO_ADDRESS: "its host name does not resolve",
    FindingCode.NO_PONG: "it does not reply to pings",
}


def describe_event(event: Event, network: NetworkFacts) -> Letter:  # noqa: C901
    """Return the letter for an event."""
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
            return pay_texts.points_in_payout(event, notice, network)
        case MoneyInPayout():
            return pay_texts.money_in_payout(event, notice, network)
        case PaymentNotice():
            return pay_texts.single_payment(event, notice)

        case EnrollmentNotice():
            return _enrollment(event, notice, network)
        case CorrectedNotice():
            return _corrected(event, notice, network)
        case AccountNotice():
            return pay_texts.changed_account(notice)
        case EmailNotice():
            return _changed_email(event, notice)
        case RequestNotice():
            return _request(event, notice, network)
        case StaffNotice():
            return staff.describe(notice, network.minute(event.at))

        case UnmeasuredNotice():
            return _unmeasured(notice, network)
        case MeasuredNotice():
            return _measured(notice)
        case ExpiringNotice() | ExpiredNotice():
            return _expiry(notice)
        case OutboxNotice() | DroppedNotices():
            return _loss(notice)

        # Only None gets here: payments.py replaces payouts, logins.py mails links, outage_mail.py reports
        # mass failures, and erasures are not sent.
        case None | PayoutNotice() | LoginNotice() | ExcusedNotice() | CountedNotice() | ErasedNotice():
            subject = f"There is a notice of the unknown kind {str(event.kind)!r}"
            return Letter(
                subject, [f"{subject}.", "Upgrade notify: it is older than the nodes."], CLUSTER_PAGE
            )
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
    if code == FindingCode.WRONG_STATUS and not number & (LEAVES_TLS | WITHHELD):
        reason = f"unexpected HTTP status {number}"
        if number in REDIRECT_STATUSES:
            reason += " (set or raise REDIRECTS to follow it)"
        return reason
    if code == FindingCode.CERTIFICATE_ENDS:
        return f"its certificate expires in {_days(number)}"
    return _REASONS.get(code, without_urls(event.why))


def _outage(event: Event, notice: OutageNotice, network: NetworkFacts) -> Letter:
    name = as_text(notice.name or notice.follower)
    reason = as_text(_outage_reason(event, notice))

    code, _ = split_reason(notice.reason)
    if code in (FindingCode.CERTIFICATE_ENDS, FindingCode.BAD_CERTIFICATE):
        advice = "Install a new certificate. The service counts as down until then, even if it responds."
    elif notice.reason == REPORTED_DOWN:
        advice = "Check the service. It counts as down until a push arrives without status=down."
    else:
        advice = _advice(event)

    cost = f"Downtime {_downtime_cost(network)}."
    if notice.kind == NoticeKind.FLAPPING:
        subject = f"{name} keeps going down and up"
        opening = f"{subject}. The latest failure, on {network.minute(notice.since)}: {reason}."
        promise = "We will write again when it stays up or stays down, and not at each change."
    else:
        state = "down" if notice.kind == NoticeKind.DOWN else "still down"
        subject = f"{name} is {state}: {reason}"
        opening = f"{name} has been down since {network.minute(notice.since)}: {reason}."
        promise = "We will write again when it is up."
    return Letter(subject, [opening, paragraph(cost, advice, promise)], service_link(notice.follower))


def _recovery(event: Event, notice: UpNotice | StableNotice, network: NetworkFacts) -> Letter:
    name = as_text(notice.name or notice.follower)
    ban = ""
    if event.state == BANNED and not network.pays_for_time:
        ban = "After a long outage, it has to wait before it earns points again. Its page shows how long."

    if isinstance(notice, StableNotice):
        subject = f"{name} is up, and stable again"
        opening = f"{name} has been up without a break since {network.minute(notice.up_since)}."
    else:
        subject = f"{name} is up again after {short_duration(round(notice.down_ms / 1000))}"
        span = network.span(notice.down_since, notice.down_since + notice.down_ms)
        opening = f"{name} is up again. It was down {span}."
    return Letter(subject, [opening, ban], service_link(notice.follower))


def _certificate(notice: CertificateNotice, network: NetworkFacts) -> Letter:
    name = as_text(notice.name or notice.follower)
    if notice.position:
        name += f" (check {notice.position})"
    if notice.hours_left is None:
        time_left = _days(notice.days_left)
    else:
        time_left = counted(notice.hours_left, "hour") if notice.hours_left else "less than an hour"

    subject = f"The certificate of {name} expires soon: renew it within {time_left}"
    cost = _downtime_cost(network)
    effect = f"The service is up. Once the certificate expires, the service counts as down, which {cost}."
    return Letter(subject, [f"{subject}.", effect], service_link(notice.follower))


def _pay_at_risk(notice: PayAtRiskNotice, network: NetworkFacts) -> Letter:
    name = as_text(network.name(notice.follower))
    spare = short_duration(notice.spare_ms // 1000)
    paragraphs = [
        f"{name} can be down for {spare} more before its pay falls. Its uptime would then be below the "
        f"{as_text(notice.uptime_percent)}% that the plan requires in the period that ends on "
        f"{network.minute(notice.period_until)}.",
        "Planned maintenance does not count as downtime. You get this warning once in a period.",
    ]
    subject = f"The pay for {name} falls after {spare} more downtime"
    return Letter(subject, paragraphs, service_link(notice.follower))


def _moved(notice: MovedNotice, network: NetworkFacts) -> Letter:
    name = as_text(network.name(notice.follower))
    opening = f"{name} has a new push URL: replace {as_text(notice.old_url)} with {as_text(notice.new_url)}"
    subject = f"Please change the push URL of {name}"
    return Letter(subject, [opening, *_HOW_TO_MOVE], service_link(notice.follower))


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


def _ban_warning(event: Event, notice: BanWarningNotice, network: NetworkFacts) -> Letter:
    name = as_text(network.name(notice.follower))
    cost = "counts as downtime" if network.pays_for_time else "costs points"
    rule = f"Each failed check {cost}, and {notice.ban_threshold} in a row lead to a ban."
    subject = f"{name} has failed {notice.misses_in_row} checks in a row"
    paragraphs = [paragraph(f"{subject}.", _findings(event)), paragraph(rule, _advice(event))]
    return Letter(subject, paragraphs, service_link(notice.follower))


def _ban(event: Event, notice: BanNotice, network: NetworkFacts) -> Letter:
    subject = f"{as_text(network.name(notice.follower))} is banned until {network.minute(notice.until)}"
    if network.pays_for_time and _is_measured_in_ban(event):
        effect = "The ban affects only points. Pay depends on uptime, which is still measured."
    else:
        effect = f"It earns nothing until then; afterwards {_how_scoring_resumes(event)}."

    if notice.reason == BanReason.SPAM:
        advice = "Its program must report only the interval that the last OK reply named."
        opening = f"{subject}, because it has reported out of turn too often."
    else:
        advice = _advice(event)
        opening = paragraph(f"{subject}, because it has failed too many checks in a row.", _findings(event))
    return Letter(subject, [opening, paragraph(effect, advice)], service_link(notice.follower))


def _end_of_ban(event: Event, notice: BanOverNotice | PardonNotice, network: NetworkFacts) -> Letter:
    name = as_text(network.name(notice.follower))
    state = ""
    if event.state == ACTIVE:
        state = "Scoring has resumed."
    elif event.state == LEFT:
        state = "It has left the cluster, and is not scored."

    if isinstance(notice, PardonNotice):
        subject = f"The ban of {name} was lifted"
        opening = paragraph(f"{subject}.", state, _reason(notice.reason))
    else:
        subject = f"The ban of {name} has ended"
        opening = paragraph(f"{subject}.", state or f"Now {_how_scoring_resumes(event)}.")
    return Letter(subject, [opening], service_link(notice.follower))


def _reason(reason: str) -> str:
    return f"The operator's reason: “{as_text(reason)}”" if reason else ""


# --- Enrollment and owners


def _enrollment(event: Event, notice: EnrollmentNotice, network: NetworkFacts) -> Letter:
    change, effect = ENROLLMENT_TEXTS[notice.kind]
    subject = f"{as_text(notice.name or notice.follower)} was {change}"
    link = owner_link("") if notice.kind == NoticeKind.TRANSFERRED else service_link(notice.follower)
    paragraphs = [f"{subject} on {network.minute(event.at)}.", effect, _UNEXPECTED]
    return Letter(subject, paragraphs, link, notice.owner_name)


def _corrected(event: Event, notice: CorrectedNotice, network: NetworkFacts) -> Letter:
    name = as_text(notice.name or notice.follower)
    details = event.details
    advice = ["This also changes the pay for past time. Your page has the new amounts.", _UNEXPECTED]
    span = network.span(notice.since, details.until)
    start = f" from {network.minute(notice.since)} on" if notice.since else ""
    if notice.since < details.until < event.at:  # the correction covers only a closed period
        start = f" {span}"
    values = f": {as_text(details.values)}" if details.values else ""

    if details.change == PayChange.EXCUSE and not details.is_undo:
        subject = f"The outage of {name} is excused"
        opening = f"The downtime of {name} {span} is excused."
        advice = [f"That time no longer counts as downtime. {_REST_COUNTS}"]
    elif details.change == PayChange.EXCUSE:
        subject = f"The outage of {name} counts as downtime again"
        opening = f"The downtime of {name} {span} is no longer excused."
    elif details.change == PayChange.POINTS:
        subject = f"An adjustment of the points of {name} no longer applies"
        opening = f"{subject}."
    elif details.is_undo:
        subject = f"A correction of {name} no longer applies"
        opening = f"This correction of {name} no longer applies{start}{values}."
    else:
        subject = f"{name} was corrected{values}"
        opening = f"{name} was corrected{start}{values}."
    return Letter(subject, [opening, _reason(details.reason), *advice], owner_link(details.owner))


def _changed_email(event: Event, notice: EmailNotice) -> Letter:
    if notice.is_for_new_address:
        paragraphs = [
            "From now on, the mails about your services and your pay come to this address. If you have a "
            "login, use this address to log in.",
            "If this mail is not meant for you, please contact the operator.",
        ]
        link = owner_link(event.details.owner)
        return Letter("Your mails now come to this address", paragraphs, link, notice.owner_name)

    opening = (
        f"Your email address was changed to {pay_texts.shortened(notice.new_email)}. The mails about your "
        "services and your pay no longer come to this address."
    )
    paragraphs = [opening, pay_texts.IF_NOT_REQUESTED]
    # There is no link, because this address can no longer log in.
    return Letter("Your email address was changed", paragraphs, None, notice.owner_name)


def _request(event: Event, notice: RequestNotice, network: NetworkFacts) -> Letter:
    request = request_of(notice)
    owner = as_text(notice.owner_name)
    service = as_text(network.name(request.follower))
    if event.address and event.details.owner not in ("", request.owner):
        service = as_text(request.follower)  # a former owner does not learn the new name

    if_declined = "Nothing has changed."
    if request.kind == RequestKind.DISPUTE:
        action = f"disputes an outage of {service}"
        matter = f"dispute about {service}"
        detail = f"It covers the time {network.span(request.begins_at, request.until)}."
        if_accepted = f"This time no longer counts as downtime. {_REST_COUNTS}"
        if_declined = "This time counts as downtime."
    elif request.kind == RequestKind.ACCOUNT:
        action = "proposes a new payment account"
        matter = f"new account of {owner}"
        holder = as_text(request.holder) or owner
        detail = f"The proposed account is {pay_texts.shortened(request.value)}, held by {holder}."
        if_accepted = "Payments that are not yet in a payment file go to this account."
    else:
        assert_type(request.kind, Literal[RequestKind.URL])  # or a kind from a newer release
        action = f"proposes a new URL for {service}"
        matter = f"new URL of {service}"
        detail = f"The proposed URL is {as_text(without_path(request.value))}"
        if_accepted = "The nodes now check this URL."

    link = PageLink("See the request", f"/requests/{request.id}")
    reader = notice.owner_name if event.address else ""  # only the owner's event has an address
    if request.state != RequestState.OPEN:
        subject = f"The {matter} was {request.state}"
        effect = if_accepted if request.state == RequestState.ACCEPTED else if_declined
        return Letter(subject, [f"{subject}. {detail}", _reason(request.reason), effect], link, reader)

    subject = f"{owner} {action}"
    note = f"The note with it: “{as_text(request.note)}”" if request.note else ""
    advice = "Nothing changes until an operator accepts it."
    if event.address:
        subject = f"The {matter} waits for the operator"
        advice += " If you did not make this request, contact the operator now."
    else:
        link = link._replace(label="Accept or reject it")
    return Letter(subject, [f"{subject}. {detail}", note, advice], link, reader)


# --- For the operator


def _expiry(notice: ExpiringNotice | ExpiredNotice) -> Letter:
    period = capitalized(period_title(notice.period))
    if isinstance(notice, ExpiringNotice):
        subject = f"{period} has no payout, and expires soon"
        text = f"{subject}. After {counted(notice.periods_left, 'more period')}, it can no longer be paid."
        return Letter(subject, [text], PageLink("Review and pay it", f"/payouts/periods/{notice.period}"))

    paragraphs = [
        f"{period} can no longer be paid: only the last {notice.periods_kept} closed periods are kept.",
        "Its points stay in the balances, and MongoDB has its figures in the collection shares.",
    ]
    return Letter(
        f"{period} has expired without a payout", paragraphs, PageLink("See the payouts", "/payouts")
    )


def _loss(notice: OutboxNotice | DroppedNotices) -> Letter:
    if isinstance(notice, DroppedNotices):
        subject = f"The notifier missed {counted(notice.count, 'notice')}"
        cause = f"the cluster keeps only the last {notices.MAX_NOTICES:,}"
        advice = "Those messages will not be sent. Keep notify running at all times."
    else:
        subject = "MongoDB will lack some outcomes, days or bans"
        cause = "it was unavailable or behind for too long"
        advice = "Balances and payouts are complete. Check that MongoDB is running and is not overloaded."
    return Letter(subject, [f"{subject}, because {cause}.", advice], CLUSTER_PAGE)


def _measured(notice: MeasuredNotice) -> Letter:
    if notice.cause == NEW_CA:  # this cause also ends when the time is up
        advice = [
            "No service is unmeasured now because of the restore's new CA. Check `fleet list` all the same:",
            f"A service that is still silent {LOCKOUT_DAYS} days after the restore counts as down. A service "
            "that has sent only a trial push becomes unmeasured again when that push expires.",
        ]
        return Letter("Check that all services report again after the restore", advice, CLUSTER_PAGE)

    cause, _ = explain_unmeasured(notice.cause)
    paragraphs = [
        f"Services are measured again. Before, {cause}.",
        "The cluster's page lists any other cause.",
    ]
    return Letter("Services are measured again", paragraphs, CLUSTER_PAGE)


def _unmeasured(notice: UnmeasuredNotice, network: NetworkFacts) -> Letter:
    affected = ", ".join(as_text(network.name(follower)) for follower in notice.examples)
    if notice.services > len(notice.examples):
        affected += f" and {notice.services - len(notice.examples):,} more"

    services = UnmeasuredServices(notice.cause, notice.services, notice.probed)
    if network.pays_for_time:
        effect = "A service that is measured for too little of a period earns nothing."
    else:
        effect = "They earn no points until they are measured."

    _, fix = explain_unmeasured(notice.cause)
    subject = services.problem()
    return Letter(subject, [f"{subject}. This affects {affected}.", f"{effect} {fix}."], CLUSTER_PAGE)
