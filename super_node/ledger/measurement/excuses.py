"""The stored state of FLEET EXCUSE: its progress, and the downtime that it has turned into maintenance."""

from __future__ import annotations

from typing import Annotated

import msgspec

from super_node.ledger.field_types import Long, Spans, Time
from super_node.runtime.rules import Rules


class Excuse(msgspec.Struct, array_like=True, gc=False):
    """A past window that an admin has excused, and how far that has got. follower, group: both empty for all.

    done, total: ordinals. incomplete: followers whose kept outages do not reach back to begins_at."""

    begins_at: int
    until: int
    typed: bytes  # both times as a retry has them: relative as they were typed, or else in milliseconds
    reason: str
    follower: str
    group: str
    done: int
    total: int
    followers: int = 0
    excused_ms: int = 0
    incomplete: int = 0


class ExcuseRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="correction"):
    """One follower's downtime that an excuse has turned into maintenance: a document of `corrections`.

    The row of a withdrawal has `withdrawn` instead of `spans`. reason_ids: of the outages in either.
    revision: tells the documents for one moment apart; 0 unless the follower has had a withdrawal."""

    node: str
    id: str = msgspec.field(name="correction")
    at: Time
    reason: str
    spans: Spans
    applied_index: Long
    withdrawn: Annotated[Spans, Rules.DRAFT_PERIODS] = ()
    reason_ids: Annotated[tuple[int, ...], Rules.DRAFT_PERIODS] = ()
    revision: Annotated[Long, Rules.DRAFT_PERIODS] = 0

    @property
    def changed(self) -> Spans:
        """The spans that the row concerns."""
        return self.spans or self.withdrawn

    @property
    def sign(self) -> int:
        """1 for an excuse, and -1 for a withdrawal."""
        return -1 if self.withdrawn else 1

    @property
    def outages(self) -> tuple[tuple[int, int, int], ...]:
        """The spans with their reasons. A row of rules 10 has none."""
        return tuple((*span, reason) for span, reason in zip(self.changed, self.reason_ids, strict=False))
