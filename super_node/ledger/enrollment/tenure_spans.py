"""The spans of time in which a follower was one owner's. tenure.py derives them from the ledger."""

from __future__ import annotations

import msgspec

from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import LAST_MS, Spans


class Tenure(msgspec.Struct, frozen=True, gc=False):
    """The spans in which an owner had a follower. The millisecond of a transfer belongs to neither owner.

    other_payouts: the payouts of the periods that are not wholly in the spans. Only ~TENURE sets them."""

    spans: Spans = ((0, LAST_MS),)
    owner: str = ""
    other_payouts: tuple[str, ...] = ()

    @classmethod
    def of(cls, terms: Terms, owner: str) -> Tenure:
        """Return an owner's tenure. A follower's first owner also has the time before it was named."""
        if not terms.former_owners and owner == terms.owner:
            return ALWAYS

        spans = []
        begin = 0
        for former in terms.former_owners:
            if former.owner == owner:
                spans.append((begin, former.until))
            begin = former.until
        if terms.owner == owner:
            spans.append((begin, LAST_MS))
        return cls(tuple(spans), owner)

    def contains(self, begin_ms: int, end_ms: int | None = None) -> bool:
        """Whether a moment, or all the time between two moments, lies in the tenure."""
        return self is ALWAYS or any(
            first < begin_ms and (end_ms or begin_ms) < last for first, last in self.spans
        )

    def overlaps(self, begin_ms: int, end_ms: int | None) -> bool:
        """Whether some of this time lies in the tenure. end_ms: None if the time has not ended."""
        return self is ALWAYS or any(
            first < (end_ms or LAST_MS) and begin_ms < last for first, last in self.spans
        )


ALWAYS = Tenure()
