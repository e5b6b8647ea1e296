"""A concern is one thing that a payer must know about a payout. concerns/ finds them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum, auto
from typing import NamedTuple


class ConcernCode(StrEnum):
    """The kinds of concern, in the order in which they are shown. JSON has the names in lower case."""

    UNKNOWN = auto()
    RESTORED = auto()
    GAP = auto()

    ADJUSTMENT = auto()
    MOVE = auto()
    OVERRIDDEN_PLAN = auto()
    CHANGED_PLAN = auto()
    CORRECTION = auto()
    EXCUSE = auto()
    MAINTENANCE = auto()
    POINTS = auto()
    WEIGHT = auto()
    GROUP = auto()
    TRANSFER = auto()
    ENROLLMENT = auto()
    MEASUREMENT = auto()
    PAYEE = auto()
    CHANGED_TOKEN = auto()
    SETTLED_BY_HAND = auto()
    REOPENED = auto()

    TOKEN_ACCOUNT = auto()
    FAILED_ACCOUNT = auto()
    REPLACED_ACCOUNT = auto()
    CHANGED_ACCOUNT = auto()
    NEW_ACCOUNT = auto()
    NO_ACCOUNT = auto()

    EARNS_NOTHING = auto()
    FLAGGED = auto()
    NO_BUDGET = auto()
    NO_OWNER = auto()

    PROPOSED_ACCOUNT = auto()
    DISPUTE = auto()
    PROPOSED_URL = auto()

    PLAN = auto()
    DECIMALS = auto()
    BACK_PAY = auto()
    EARLIER_PERIODS = auto()
    LATE_EXCUSE = auto()
    OVERPAID = auto()
    UNMATCHED_BOOKING = auto()
    LATE_REJECTION = auto()
    DEBT = auto()
    OVERDRAWN = auto()
    CLAIMED_POINTS = auto()

    UNDONE_EXPORT = auto()
    ALREADY_PAID = auto()
    IMPORTED = auto()
    STILL_DUE = auto()
    FORGOTTEN = auto()
    PAST_DATE = auto()
    FILE = auto()


_ABOUT_WHOLE_PAY = {
    ConcernCode.RESTORED,
    ConcernCode.TOKEN_ACCOUNT,
    ConcernCode.FAILED_ACCOUNT,
    ConcernCode.REPLACED_ACCOUNT,
    ConcernCode.CHANGED_ACCOUNT,
    ConcernCode.NEW_ACCOUNT,
    ConcernCode.NO_ACCOUNT,
    ConcernCode.PROPOSED_ACCOUNT,
    ConcernCode.DECIMALS,
    ConcernCode.ALREADY_PAID,
    ConcernCode.STILL_DUE,
}
_NEED_CONSENT = {
    ConcernCode.RESTORED,
    ConcernCode.GAP,
    ConcernCode.REOPENED,
    ConcernCode.TOKEN_ACCOUNT,
    ConcernCode.FAILED_ACCOUNT,
    ConcernCode.REPLACED_ACCOUNT,
    ConcernCode.PROPOSED_ACCOUNT,
    ConcernCode.DISPUTE,
    ConcernCode.DECIMALS,
    ConcernCode.UNMATCHED_BOOKING,
    ConcernCode.OVERDRAWN,
    ConcernCode.UNDONE_EXPORT,
    ConcernCode.ALREADY_PAID,
    ConcernCode.IMPORTED,
    ConcernCode.PAST_DATE,
    ConcernCode.FILE,
}


class Concern(NamedTuple):
    """One thing that a payer must know.

    owners: the ids of those concerned; empty if it is about the whole payout.

    is_warning: `warnings` in JSON has the text too. Programs stop at a warning or match its words, so that
    list gains no kind of concern.

    summary: a sentence about all concerns that have it, such as those of one act. They share a row."""

    code: ConcernCode
    text: str
    owners: Sequence[str] = ()
    is_warning: bool = False
    services: Sequence[str] = ()  # that it is about
    amount: str = ""  # at stake, unless that is the owners' whole pay
    summary: str = ""

    @property
    def is_about_whole_pay(self) -> bool:
        """Whether all that the payout has for its owners is at stake."""
        return self.code in _ABOUT_WHOLE_PAY

    @property
    def needs_consent(self) -> bool:
        """Whether money may go astray, so that a form continues only after the user has ticked a box."""
        return self.code in _NEED_CONSENT


def warning(code: ConcernCode, text: str, owners: Iterable[str] = (), *, summary: str = "") -> Concern:
    """Return a concern that is also a warning."""
    return Concern(code, text, sorted(set(owners)), is_warning=True, summary=summary)


def by_code(concerns: Iterable[Concern]) -> dict[ConcernCode, list[Concern]]:
    """Group concerns in the order of the codes."""
    groups: dict[ConcernCode, list[Concern]] = {code: [] for code in ConcernCode}
    for concern in concerns:
        groups[concern.code].append(concern)
    return {code: group for code, group in groups.items() if group}


def by_summary(concerns: Iterable[Concern]) -> list[list[Concern]]:
    """Group the concerns that have the same code and summary. A concern without a summary stays alone."""
    groups: dict[tuple[ConcernCode, str | int], list[Concern]] = {}
    for position, concern in enumerate(concerns):
        groups.setdefault((concern.code, concern.summary or position), []).append(concern)
    return list(groups.values())


def summary_of(group: Sequence[Concern]) -> Concern:
    """Return the concern that stands for one group of `by_summary`."""
    return Concern(group[0].code, group[0].summary)
