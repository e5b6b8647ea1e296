"""The replies to the NOTICE commands. A page's cursor is 0 on the last page.

overview_replies.py, work_replies.py and pay_warning_replies.py have the replies in JSON.
"""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple

from msgspec import Struct

from super_node.ledger.notification.notice_format import from_columns
from super_node.ledger.notification.notice_kinds import NoticeContent, NoticeKind

NAMES_AT_ONCE = 200  # of NOTICE CONTEXT

TurnSums = tuple[int, int, int, int]  # turns answered, missed and excused; points


class MeasuredBy(IntEnum):
    """How the cluster learns whether a follower is up."""

    REPORTS = 0  # or pings, for a member
    CHECK = 1
    PUSHES = 2


class NoticeRow(Struct, frozen=True, array_like=True, gc=False):
    """A stored notice, followed by the current facts about its follower. Read the notice from `content`."""

    serial: int
    at: int
    kind: NoticeKind
    about: str = ""
    number: int = 0
    of: int = 0
    text: str = ""
    address: str = ""  # the follower's, or else the recipient's
    state: str = ""
    measured_by: int = 0  # a MeasuredBy, unless the node is newer
    why: str = ""  # an outage's reason, or else what the nodes saw at the last miss

    @property
    def content(self) -> NoticeContent | None:
        """The notice with named fields; None if its kind is from a newer release. Each use decodes it."""
        return from_columns(self.kind, self.about, self.number, self.of, self.text)


class NoticePage(Struct, frozen=True, array_like=True):
    """The reply to NOTICE LIST. newest: the serial of the ledger's last notice."""

    newest: int
    notices: list[NoticeRow]


class NotifiedFollower(Struct, frozen=True, array_like=True, gc=False):
    """A follower and its address. name: its id. claimed: by the payout that the command names."""

    name: str
    address: str
    daily: int  # 1 if the address gets a daily summary
    state: str
    balance: int
    claimed: int
    sums: TurnSums


class NotifiedFollowerPage(Struct, frozen=True, array_like=True):
    """The reply to NOTICE FOLLOWERS."""

    cursor: int
    followers: list[NotifiedFollower]


class FailingFollower(Struct, frozen=True, array_like=True, gc=False):
    """A follower that has failed its latest turn. name: its id."""

    name: str
    address: str
    since: int  # when the outage began
    announced: int  # 1 if the outage is announced
    turn_ms: int  # the time between the follower's turns


class FailingPage(Struct, frozen=True, array_like=True):
    """The reply to NOTICE FAILING. The latest outages come first."""

    cursor: int
    followers: list[FailingFollower]


class NotifiedPayment(Struct, frozen=True, array_like=True, gc=False):
    """What a payout pays to a payee, which is an owner's id, or UNOWNED and a follower's id."""

    payee: str
    name: str
    email: str
    currency: str
    amount: str
    carried: str
    held: str


class NotifiedLine(Struct, frozen=True, array_like=True, gc=False):
    """What a follower has earned for a payee. After a transfer, its addresses are no longer the payee's."""

    follower: str
    address: str
    payee: str
    amount: str
    is_transferred: int


class NotifiedPaymentPage(Struct, frozen=True, array_like=True):
    """The reply to NOTICE PAYMENTS."""

    cursor: int
    payments: list[NotifiedPayment]
    lines: list[NotifiedLine]


class NoticeContext(NamedTuple):
    """The reply to NOTICE CONTEXT. operators: their email addresses. names: of the requested followers."""

    zone: str
    pays_for_time: int
    operators: list[str]
    names: list[str]


class MarkPage(Struct, frozen=True, array_like=True):
    """The reply to NOTICE MARKS. marks: names and values."""

    cursor: int
    marks: list[tuple[str, str]]
