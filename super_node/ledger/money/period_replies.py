"""The replies of PERIOD LIST, BEFORE and SHARES. Times are in ms."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from super_node.ledger.money.payments import Share
from super_node.ledger.money.periods import PeriodState, Unit, unit_of


class ListedPeriod(msgspec.Struct, frozen=True):
    """A period as PERIOD LIST describes it."""

    name: str = msgspec.field(name="period")
    begins_at: int = msgspec.field(name="from")
    until: int
    zone: str
    length_ms: int
    state: PeriodState
    corrected_at: int | None
    payout: str | None

    @classmethod
    def unknown(cls, name: str, payout: str | None) -> ListedPeriod:
        """Return a stand-in for a period that the ledger does not have."""
        return cls(
            name=name,
            begins_at=0,
            until=0,
            zone="UTC",
            length_ms=0,
            state=PeriodState.EXPIRED,
            corrected_at=None,
            payout=payout,
        )

    @property
    def kind(self) -> Unit:
        """The period's unit, as payouts.period names it: month, week or day."""
        return unit_of(self.name)

    @property
    def is_partial(self) -> bool:
        """Whether it is shorter than its month, week or day."""
        return self.until - self.begins_at < self.length_ms


class GapsReply(msgspec.Struct, frozen=True):
    """A reply to PERIOD GAPS: the beginning and the end of each gap."""

    gaps: list[tuple[int, int]]


class PeriodsPage(msgspec.Struct):
    """A reply to PERIOD LIST or BEFORE, newest first."""

    periods: list[ListedPeriod]


class ShareOutage(msgspec.Struct, frozen=True, gc=False):
    """The part of an outage that falls into one owner's share of a period."""

    follower: str
    owner: str
    begins_at: int = msgspec.field(name="from")
    until: int
    code: str
    reason: str


class SharesPage(msgspec.Struct, omit_defaults=True):
    """A reply to PERIOD SHARES. total: the number of followers, where the cursor ends.

    `shares` have their corrections applied. `corrected` repeats the corrected shares, with the fields of a
    correction. Only OUTAGES adds `outages`, and `interruptions` by follower."""

    cursor: int | None
    total: int
    shares: list[Share]
    corrected: list[Share] = []
    outages: Sequence[ShareOutage] = ()  # unlike the default, an empty list is in the JSON
    interruptions: dict[str, list[tuple[int, int]]] = {}

    def shares_with_corrections(self) -> list[Share]:
        """Return the shares with all their fields."""
        corrected = {(share.follower, share.owner): share for share in self.corrected}
        return [corrected.get((share.follower, share.owner), share) for share in self.shares]
