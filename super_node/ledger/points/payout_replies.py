"""The replies about payouts and claims. Times are in ms."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

import msgspec
from msgspec import UNSET, UnsetType

ClaimedPoints = tuple[str, int]  # a follower's id, and its points


class PayoutStatus(StrEnum):
    """The state of a payout. `payouts` prints the values."""

    INTERRUPTED = "broken off"  # or still running
    TO_PAY = "to pay"
    PAID = "paid"
    HALF_UNDONE = "half undone"
    UNDONE = "undone"
    COMPLETE = "complete"  # made by an older release, which did not record whether it was paid


class PayoutSummary(msgspec.Struct, kw_only=True):
    """The fields that every payout has. The reply about a payout of points has no others."""

    name: str
    begun_at: int | None
    complete_at: int | None = None
    paid_at: int | None = None
    undone_at: int | None = None
    members: bool  # whether the cluster's own nodes take part
    least: int = msgspec.field(name="min")  # a follower with fewer points keeps them
    followers: int | None = None  # for which it has claimed points
    points: int | None = None
    applied_index: int | None = None  # None: an older release began it, and kept no record
    done: int  # how many of the `total` followers it has processed
    total: int
    run: str = ""  # the run that began it
    undone: int | None = None  # how many followers an undo has processed; None: no undo has begun

    @property
    def state(self) -> PayoutStatus:
        """The state that follows from the other fields."""
        if self.undone is not None:
            return PayoutStatus.UNDONE if self.undone_at else PayoutStatus.HALF_UNDONE
        if self.paid_at is not None:
            return PayoutStatus.PAID
        if self.complete_at is None and (self.applied_index is not None or self.done < self.total):
            return PayoutStatus.INTERRUPTED
        return PayoutStatus.TO_PAY if self.complete_at else PayoutStatus.COMPLETE


class PayoutDescription(PayoutSummary, kw_only=True):
    """A payout with the fields of claims.OfPeriod. Clients decode every payout as this type, so a payout of
    points has the defaults."""

    period: str = ""
    plan: str = ""  # JSON
    sha256: str = ""
    pages: int = 0
    totals: str | None = None  # JSON
    recorded_rules: int | UnsetType = msgspec.field(name="rules", default=UNSET)

    @property
    def rules(self) -> int:
        """The rules version under which the payout began; 0 before Rules.PAYOUT_RULES."""
        return 0 if self.recorded_rules is UNSET else self.recorded_rules

    @property
    def is_from_list(self) -> bool:
        """Whether this complete payout was restored from its list, and so has no hash, lines or full plan."""
        return not self.sha256

    @property
    def pays_money(self) -> bool:
        """Whether it pays a period or what is owed, rather than points."""
        return bool(self.period or self.plan)


class ClaimBatch(msgspec.Struct, frozen=True, array_like=True):
    """The reply to REWARD PAYOUT, DUE and UNDO. The next batch begins at `done`, unless that is `total`."""

    done: int
    total: int
    claims: list[ClaimedPoints]


class WaitingClaim(NamedTuple):
    """An own claim that is not marked as paid. owner: the follower's owner at the time of the claim."""

    follower: str
    owner: str | None
    id: str
    points: int
    at: int
