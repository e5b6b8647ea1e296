"""The kinds of notices, and the content of each kind. notice_format.py converts it to the stored form.

Kinds with equal fields share a class, which then has the field `kind`. `follower` is a follower's id, and
`name` is its display name, if it has one. Times are in ms.
"""

from __future__ import annotations

from enum import Enum, IntEnum, auto
from typing import TypeAlias

from msgspec import Struct

from super_node.ledger.field_types import OpenEnum


class NoticeKind(OpenEnum):
    """What a notice reports. The values are stored, so they never change."""

    # A follower's health and points
    DOWN = "down"
    STILL_DOWN = "still down"
    FLAPPING = "flapping"
    UP = "up"
    STABLE = "stable"
    CERTIFICATE = "certificate"
    PAY_AT_RISK = "pay at risk"
    MOVED = "moved"
    WARNING = "warning"
    BAN = "ban"
    BAN_OVER = "ban over"
    PARDON = "pardon"

    # Enrollment
    RETIRED = "retired"
    TRANSFERRED = "transferred"
    RECEIVED = "received"
    CORRECTED = "corrected"

    # Payouts and payments
    PAYOUT = "payout"
    PAID = "paid"
    UNDONE = "undone"
    SENT = "sent"
    RETURNED = "returned"
    REOPENED = "reopened"

    # Owners and staff
    ACCOUNT = "account"
    EMAIL = "email"
    REQUEST = "request"
    LOGIN = "login"
    INVITED = "invited"
    STAFF = "staff"
    ERASED = "erased"

    # For the operator
    EXCUSED = "excused"
    COUNTED = "counted"
    UNMEASURED = "unmeasured"
    MEASURED = "measured"
    OUTBOX = "outbox"
    EXPIRING = "expiring"
    EXPIRED = "expired"


OF_OUTAGE = (NoticeKind.DOWN, NoticeKind.STILL_DOWN, NoticeKind.FLAPPING)
OF_HEALTH = (*OF_OUTAGE, NoticeKind.UP, NoticeKind.STABLE, NoticeKind.CERTIFICATE)
OF_FOLLOWER = (
    *OF_HEALTH,
    NoticeKind.PAY_AT_RISK,
    NoticeKind.MOVED,
    NoticeKind.WARNING,
    NoticeKind.BAN,
    NoticeKind.BAN_OVER,
    NoticeKind.PARDON,
)
OF_ENROLLMENT = (NoticeKind.RETIRED, NoticeKind.TRANSFERRED, NoticeKind.RECEIVED, NoticeKind.CORRECTED)
OF_PAYOUT = (NoticeKind.PAYOUT, NoticeKind.PAID, NoticeKind.UNDONE)
OF_LOGIN = (NoticeKind.LOGIN, NoticeKind.INVITED)


class PayChange(OpenEnum):
    """What a CorrectedNotice is about. The values are stored."""

    CORRECTION = "correction"
    EXCUSE = "excuse"
    POINTS = "points"


class NoticeDetails(Struct, frozen=True, gc=False, omit_defaults=True):
    """What NOTICE DETAILS adds to a notice, because NOTICE LIST has no column for it."""

    owner: str = ""  # the recipient's id
    account: str = ""  # abbreviated

    change: str = ""  # a PayChange
    values: str = ""  # of a correction, in words
    until: int = 0
    reason: str = ""
    is_undo: bool = False


# --- A follower's health and points


class OutageNotice(Struct, frozen=True):
    """DOWN, STILL_DOWN or FLAPPING. since: when the latest outage began. reason: see uptime.split_reason."""

    kind: NoticeKind
    follower: str
    name: str
    since: int
    reason: int


class UpNotice(Struct, frozen=True):
    """An outage has ended."""

    follower: str
    name: str
    down_since: int
    down_ms: int


class StableNotice(Struct, frozen=True):
    """A follower has stopped flapping."""

    follower: str
    name: str
    up_since: int


class CertificateNotice(Struct, frozen=True):
    """A certificate will soon fail the health check."""

    follower: str
    name: str
    days_left: int
    hours_left: int | None = None  # only in the last two days
    position: int = 0  # which of several checks, from 1


class PayAtRiskNotice(Struct, frozen=True):
    """After spare_ms more downtime, a service falls below the plan's step at uptime_percent."""

    follower: str
    spare_ms: int
    period_until: int
    uptime_percent: str


class MovedNotice(Struct, frozen=True):
    """A push job must change to the current web.url."""

    follower: str
    old_url: str
    new_url: str


class BanWarningNotice(Struct, frozen=True):
    """A follower is close to a ban. in_outage: its owner has been notified of the outage."""

    follower: str
    misses_in_row: int
    ban_threshold: int
    in_outage: bool


class BanInOutage(IntEnum):
    """Whether a ban belongs to an announced outage, and is its first ban. The values are stored."""

    NO = 0
    FIRST = 1
    REPEATED = 2


class BanNotice(Struct, frozen=True):
    """A ban has begun. reason: a BanReason."""

    follower: str
    until: int
    reason: str
    in_outage: BanInOutage


class BanOverNotice(Struct, frozen=True):
    """A ban has ended. in_outage: as in its BanNotice."""

    follower: str
    in_outage: BanInOutage


class PardonNotice(Struct, frozen=True):
    """The operator has lifted a ban."""

    follower: str
    reason: str


# --- Enrollment


class EnrollmentNotice(Struct, frozen=True):
    """RETIRED, TRANSFERRED or RECEIVED. owner_name: of the recipient."""

    kind: NoticeKind
    follower: str
    name: str
    owner_name: str


class CorrectedNotice(Struct, frozen=True):
    """A correction or an excuse has changed a service's pay from `since` on."""

    follower: str
    name: str
    since: int


# --- Payouts and payments


class PayoutNotice(Struct, frozen=True):
    """PAYOUT, PAID or UNDONE. period: "" if the payout pays points, or only what is owed."""

    kind: NoticeKind
    payout: str
    pays_money: bool
    period: str = ""


class BalanceEffect(Enum):
    """How a sent or returned payment affects its owner's balance."""

    USUAL = auto()
    DEDUCTED = auto()  # SENT, although the payment was canceled or already paid
    SET_OFF = auto()  # RETURNED: held back because the balance is negative
    IN_DEBT = auto()  # RETURNED: it came back while the balance is negative


class PaymentNotice(Struct, frozen=True):
    """SENT, RETURNED or REOPENED."""

    kind: NoticeKind
    owner_name: str
    amount: str
    currency: str
    payout: str
    effect: BalanceEffect = BalanceEffect.USUAL


# --- Owners and staff


class AccountNotice(Struct, frozen=True):
    """An owner's account has changed. Both accounts are abbreviated."""

    owner_name: str
    old_account: str
    new_account: str


class EmailNotice(Struct, frozen=True):
    """An owner's email address has changed. The address is abbreviated."""

    owner_name: str
    new_email: str
    is_for_new_address: bool = False


class RequestNotice(Struct, frozen=True):
    """An owner's request was made or closed."""

    owner_name: str
    request_json: str


class LoginNotice(Struct, frozen=True):
    """LOGIN or INVITED: the notifier is to mail a login link."""

    kind: NoticeKind
    user: str
    person_name: str


class StaffNews(OpenEnum):
    """What all staff are notified of while payouts require approval. notify/staff.py has the texts."""

    APPROVAL_OFF = "off"
    SETTING = "setting"
    LINK = "link"
    EMAIL = "email"
    USER = "user"
    ADDED = "added"
    REVOKED = "revoked"
    PROPOSED = "proposed"
    REISSUED = "reissued"
    OWN_TOKEN = "token"
    JOINED = "joined"  # the acting user is the new machine's site name


class StaffNotice(Struct, frozen=True):
    """A user has done something that affects the approval of payouts."""

    acting_user: str
    news: StaffNews
    subject: str


class ErasedNotice(Struct, frozen=True):
    """What OWNER ERASE leaves of a notice."""


# --- For the operator


class ExcusedNotice(Struct, frozen=True):
    """Too many followers have missed several intervals in a row. excuse: a text with their number."""

    interval: int
    intervals_in_row: int
    excuse: str


class CountedNotice(Struct, frozen=True):
    """Misses count again from this interval on."""

    interval: int


class UnmeasuredNotice(Struct, frozen=True):
    """Some of the probed services cannot be measured. examples: some of their ids."""

    cause: str
    services: int
    probed: int
    examples: tuple[str, ...]


class MeasuredNotice(Struct, frozen=True):
    """The cause of an UnmeasuredNotice is gone."""

    cause: str


class OutboxNotice(Struct, frozen=True):
    """The outbox has overflowed, so MongoDB will lack some documents."""


class ExpiringNotice(Struct, frozen=True):
    """An unpaid period expires once periods_left more periods have closed."""

    period: str
    periods_left: int


class ExpiredNotice(Struct, frozen=True):
    """A period has expired without a payout."""

    period: str
    periods_kept: int


NoticeContent: TypeAlias = (
    OutageNotice
    | UpNotice
    | StableNotice
    | CertificateNotice
    | PayAtRiskNotice
    | MovedNotice
    | BanWarningNotice
    | BanNotice
    | BanOverNotice
    | PardonNotice
    | EnrollmentNotice
    | CorrectedNotice
    | PayoutNotice
    | PaymentNotice
    | AccountNotice
    | EmailNotice
    | RequestNotice
    | LoginNotice
    | StaffNotice
    | ErasedNotice
    | ExcusedNotice
    | CountedNotice
    | UnmeasuredNotice
    | MeasuredNotice
    | OutboxNotice
    | ExpiringNotice
    | ExpiredNotice
)
