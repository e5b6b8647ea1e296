"""Converts a notice's content to and from the columns that snapshots and NOTICE LIST have for every kind."""

from __future__ import annotations

from typing import assert_never

import msgspec

from super_node.ledger.notification.notice_kinds import (
    AccountNotice,
    BalanceEffect,
    BanInOutage,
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
    NoticeContent,
    NoticeKind,
    OutageNotice,
    OutboxNotice,
    PardonNotice,
    PayAtRiskNotice,
    PaymentNotice,
    PayoutNotice,
    RequestNotice,
    StableNotice,
    StaffNews,
    StaffNotice,
    UnmeasuredNotice,
    UpNotice,
)

_IN_OUTAGE = "outage"
_NO_PERIOD = "none"  # of a payout that only pays what is owed
_EFFECT_NUMBERS = {
    (NoticeKind.SENT, BalanceEffect.DEDUCTED): 1,
    (NoticeKind.RETURNED, BalanceEffect.SET_OFF): 1,
    (NoticeKind.RETURNED, BalanceEffect.IN_DEBT): 2,
}
_EFFECTS = {(kind, number): effect for (kind, effect), number in _EFFECT_NUMBERS.items()}


class NoticeColumns(msgspec.Struct, frozen=True, gc=False):
    """A notice's content as it is stored. The meaning of each column depends on the kind."""

    kind: NoticeKind
    about: str = ""
    number: int = 0
    of: int = 0
    text: str = ""


def to_columns(notice: NoticeContent) -> NoticeColumns:  # noqa: C901
    """Return the stored form of a notice."""
    match notice:
        case OutageNotice():
            return NoticeColumns(notice.kind, notice.follower, notice.since, notice.reason, notice.name)
        case UpNotice():
            return NoticeColumns(
                NoticeKind.UP, notice.follower, notice.down_since, notice.down_ms, notice.name
            )
        case BanWarningNotice():
            text = _IN_OUTAGE if notice.in_outage else ""
            return NoticeColumns(
                NoticeKind.WARNING, notice.follower, notice.misses_in_row, notice.ban_threshold, text
            )
        case BanNotice():
            return NoticeColumns(
                NoticeKind.BAN, notice.follower, notice.until, int(notice.in_outage), notice.reason
            )
        case BanOverNotice():
            return NoticeColumns(NoticeKind.BAN_OVER, notice.follower, of=int(notice.in_outage))
        case PardonNotice():
            return NoticeColumns(NoticeKind.PARDON, notice.follower, text=notice.reason)
        case StableNotice():
            return NoticeColumns(NoticeKind.STABLE, notice.follower, notice.up_since, text=notice.name)
        case CertificateNotice():
            hours = 0 if notice.hours_left is None else notice.hours_left + 1
            details = 100 * notice.position + hours
            return NoticeColumns(
                NoticeKind.CERTIFICATE, notice.follower, notice.days_left, details, notice.name
            )
        case PayAtRiskNotice():
            return NoticeColumns(
                NoticeKind.PAY_AT_RISK,
                notice.follower,
                notice.spare_ms,
                notice.period_until,
                notice.uptime_percent,
            )
        case MovedNotice():
            return NoticeColumns(NoticeKind.MOVED, notice.follower, text=f"{notice.old_url} {notice.new_url}")

        case EnrollmentNotice():
            return NoticeColumns(notice.kind, notice.follower, text=f"{notice.name}\n{notice.owner_name}")
        case CorrectedNotice():
            return NoticeColumns(NoticeKind.CORRECTED, notice.follower, notice.since, text=notice.name)

        case PayoutNotice():
            if not notice.pays_money:
                return NoticeColumns(notice.kind, notice.payout)
            return NoticeColumns(notice.kind, notice.payout, text=notice.period or _NO_PERIOD)
        case PaymentNotice():
            effect = _EFFECT_NUMBERS.get((notice.kind, notice.effect), 0)
            text = f"{notice.amount} {notice.currency} {notice.payout}"
            return NoticeColumns(notice.kind, notice.owner_name, effect, text=text)

        case AccountNotice():
            text = f"from {notice.old_account} to {notice.new_account}"
            return NoticeColumns(NoticeKind.ACCOUNT, notice.owner_name, text=text)
        case EmailNotice():
            return NoticeColumns(
                NoticeKind.EMAIL,
                notice.owner_name,
                int(notice.is_for_new_address),
                text=f"to {notice.new_email}",
            )
        case RequestNotice():
            return NoticeColumns(NoticeKind.REQUEST, notice.owner_name, text=notice.request_json)
        case LoginNotice():
            return NoticeColumns(notice.kind, notice.user, text=notice.person_name)
        case StaffNotice():
            return NoticeColumns(NoticeKind.STAFF, notice.acting_user, text=f"{notice.news} {notice.subject}")
        case ErasedNotice():
            return NoticeColumns(NoticeKind.ERASED)

        case ExcusedNotice():
            return NoticeColumns(
                NoticeKind.EXCUSED, "", notice.interval, notice.intervals_in_row, notice.excuse
            )
        case CountedNotice():
            return NoticeColumns(NoticeKind.COUNTED, number=notice.interval)
        case UnmeasuredNotice():
            text = " ".join(notice.examples)
            return NoticeColumns(NoticeKind.UNMEASURED, notice.cause, notice.services, notice.probed, text)
        case MeasuredNotice():
            return NoticeColumns(NoticeKind.MEASURED, notice.cause)
        case OutboxNotice():
            return NoticeColumns(NoticeKind.OUTBOX)
        case ExpiringNotice():
            return NoticeColumns(NoticeKind.EXPIRING, notice.period, notice.periods_left)
        case ExpiredNotice():
            return NoticeColumns(NoticeKind.EXPIRED, notice.period, notice.periods_kept)
    assert_never(notice)


def from_columns(kind: str, about: str, number: int, of: int, text: str) -> NoticeContent | None:  # noqa: C901
    """Return the content of a stored notice; None if its kind is from a newer release."""
    match kind:
        case NoticeKind.DOWN | NoticeKind.STILL_DOWN | NoticeKind.FLAPPING:
            return OutageNotice(NoticeKind(kind), follower=about, name=text, since=number, reason=of)
        case NoticeKind.UP:
            return UpNotice(follower=about, name=text, down_since=number, down_ms=of)
        case NoticeKind.WARNING:
            return BanWarningNotice(
                follower=about, misses_in_row=number, ban_threshold=of, in_outage=text == _IN_OUTAGE
            )
        case NoticeKind.BAN:
            return BanNotice(follower=about, until=number, reason=text, in_outage=_ban_in_outage(of))
        case NoticeKind.BAN_OVER:
            return BanOverNotice(follower=about, in_outage=_ban_in_outage(of))
        case NoticeKind.PARDON:
            return PardonNotice(follower=about, reason=text)
        case NoticeKind.STABLE:
            return StableNotice(follower=about, name=text, up_since=number)
        case NoticeKind.CERTIFICATE:
            position, hours = divmod(of, 100)
            return CertificateNotice(about, text, number, hours - 1 if hours else None, position)
        case NoticeKind.PAY_AT_RISK:
            return PayAtRiskNotice(follower=about, spare_ms=number, period_until=of, uptime_percent=text)
        case NoticeKind.MOVED:
            old_url, _, new_url = text.partition(" ")
            return MovedNotice(follower=about, old_url=old_url, new_url=new_url)

        case NoticeKind.RETIRED | NoticeKind.TRANSFERRED | NoticeKind.RECEIVED:
            name, _, owner_name = text.partition("\n")
            return EnrollmentNotice(NoticeKind(kind), follower=about, name=name, owner_name=owner_name)
        case NoticeKind.CORRECTED:
            return CorrectedNotice(follower=about, name=text, since=number)

        case NoticeKind.PAYOUT | NoticeKind.PAID | NoticeKind.UNDONE:
            period = "" if text == _NO_PERIOD else text
            return PayoutNotice(NoticeKind(kind), payout=about, pays_money=bool(text), period=period)
        case NoticeKind.SENT | NoticeKind.RETURNED | NoticeKind.REOPENED:
            amount, currency, payout = text.split(" ", 2)
            effect = _EFFECTS.get((NoticeKind(kind), number), BalanceEffect.USUAL)
            return PaymentNotice(
                NoticeKind(kind),
                owner_name=about,
                amount=amount,
                currency=currency,
                payout=payout,
                effect=effect,
            )

        case NoticeKind.ACCOUNT:
            old_account, _, new_account = text.removeprefix("from ").partition(" to ")
            return AccountNotice(owner_name=about, old_account=old_account, new_account=new_account)
        case NoticeKind.EMAIL:
            return EmailNotice(
                owner_name=about, new_email=text.removeprefix("to "), is_for_new_address=bool(number)
            )
        case NoticeKind.REQUEST:
            return RequestNotice(owner_name=about, request_json=text)
        case NoticeKind.LOGIN | NoticeKind.INVITED:
            return LoginNotice(NoticeKind(kind), user=about, person_name=text)
        case NoticeKind.STAFF:
            news, _, subject = text.partition(" ")
            return StaffNotice(acting_user=about, news=StaffNews(news), subject=subject)
        case NoticeKind.ERASED:
            return ErasedNotice()

        case NoticeKind.EXCUSED:
            return ExcusedNotice(interval=number, intervals_in_row=of, excuse=text)
        case NoticeKind.COUNTED:
            return CountedNotice(interval=number)
        case NoticeKind.UNMEASURED:
            return UnmeasuredNotice(cause=about, services=number, probed=of, examples=tuple(text.split()))
        case NoticeKind.MEASURED:
            return MeasuredNotice(cause=about)
        case NoticeKind.OUTBOX:
            return OutboxNotice()
        case NoticeKind.EXPIRING:
            return ExpiringNotice(period=about, periods_left=number)
        case NoticeKind.EXPIRED:
            return ExpiredNotice(period=about, periods_kept=number)
    return None


def _ban_in_outage(number: int) -> BanInOutage:
    if number == BanInOutage.REPEATED:
        return BanInOutage.REPEATED
    return BanInOutage.FIRST if number else BanInOutage.NO
