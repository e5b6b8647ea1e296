"""An event is a notice as one recipient gets it."""

from __future__ import annotations

from typing import NamedTuple, TypeAlias

import msgspec

from super_node.ledger.enrollment.requests import OwnerRequest
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.notification.notice_kinds import (
    OF_FOLLOWER,
    BanInOutage,
    BanNotice,
    BanOverNotice,
    BanWarningNotice,
    NoticeContent,
    NoticeDetails,
    NoticeKind,
    RequestNotice,
)
from super_node.ledger.notification.notice_replies import MeasuredBy, NoticeRow, NotifiedPayment
from super_node.notify.network import NetworkFacts

DROPPED = NoticeKind("dropped")  # the kind of DroppedNotices, which the ledger never stores
OF_OWNER = (NoticeKind.ACCOUNT, NoticeKind.EMAIL, NoticeKind.RETURNED, NoticeKind.REOPENED, NoticeKind.SENT)


class PointsInPayout(msgspec.Struct, frozen=True):
    """One follower's part of a PayoutNotice."""

    payout: str
    follower: str
    points: int


class MoneyInPayout(msgspec.Struct, frozen=True):
    """One payee's part of a PayoutNotice. period: "" if the payout only pays what is owed.

    With `only_follower`, the amount is what that follower has earned, and the payee's sums are not shown."""

    payout: str
    period: str
    payment: NotifiedPayment
    only_follower: str = ""
    is_for_payee: bool = False  # only the owner's own mailbox may see the account
    is_only_pay: bool = True  # the amount is what the services have earned in the period


class DroppedNotices(msgspec.Struct, frozen=True):
    """The ledger has dropped notices before the notifier could send them."""

    count: int


EventContent: TypeAlias = NoticeContent | PointsInPayout | MoneyInPayout | DroppedNotices


class Event(NamedTuple):
    """A decoded NoticeRow. payments.py turns the event of a payout into an event for each recipient."""

    serial: int
    at: int
    kind: NoticeKind
    content: EventContent | None  # None if the kind is from a newer release
    subject: str = ""  # equal for events about the same follower, owner, payout, period or cause
    address: str = ""
    state: str = ""
    measured_by: int = MeasuredBy.REPORTS
    why: str = ""
    details: NoticeDetails = NoticeDetails()  # read when the message is written

    @classmethod
    def of(cls, row: NoticeRow) -> Event:
        """Decode a row of NOTICE LIST."""
        return cls(
            serial=row.serial,
            at=row.at,
            kind=row.kind,
            content=row.content,
            subject=row.about,
            address=row.address,
            state=row.state,
            measured_by=row.measured_by,
            why=row.why,
        )

    @property
    def has_check_or_pushes(self) -> bool:
        """Whether a health check or pushes measure the follower."""
        return self.measured_by != MeasuredBy.REPORTS

    @property
    def is_part_of_outage(self) -> bool:
        """Whether this warning or ban belongs to an outage that the owner has been notified of."""
        match self.content:
            case BanWarningNotice():
                return self.content.in_outage
            case BanNotice() | BanOverNotice():
                return self.content.in_outage != BanInOutage.NO
        return False

    @property
    def follower(self) -> str:
        """The id of the follower that the message names, if any."""
        if self.kind in OF_FOLLOWER:
            return self.subject
        match self.content:
            case MoneyInPayout(payment=payment) if payment.payee.startswith(UNOWNED):
                return payment.payee.removeprefix(UNOWNED)
            case MoneyInPayout():
                return self.content.only_follower
            case PointsInPayout():
                return self.content.follower
            case RequestNotice():
                return request_of(self.content).follower
        return ""

    def is_wanted(self, bans: bool | None, network: NetworkFacts) -> bool:
        """Whether to send this event. bans: the setting notify.bans."""
        if bans or not self.is_part_of_outage:
            return True
        if network.pays_for_time and self.has_check_or_pushes:
            return False  # the probes continue, so the ban costs no money
        if bans is None and isinstance(self.content, BanNotice | BanOverNotice):
            return self.content.in_outage != BanInOutage.REPEATED
        return False


def request_of(notice: RequestNotice) -> OwnerRequest:
    """Return the request that a notice is about."""
    return msgspec.json.decode(notice.request_json, type=OwnerRequest)
