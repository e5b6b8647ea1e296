"""The time in which a follower was one owner's. An owner's login reads only that part of its history."""

from __future__ import annotations

import msgspec

from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import LAST_MS, Spans
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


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
        owners = [*(each.owner for each in terms.former_owners), terms.owner]
        ends = [0, *(each.until for each in terms.former_owners), LAST_MS]
        return cls(tuple((ends[at], ends[at + 1]) for at, each in enumerate(owners) if each == owner), owner)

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


def tenure_of(ledger: Ledger, follower_id: str, owner: str) -> Tenure:
    """Return an owner's tenure, with the time that corrections have given to that owner."""
    tenure = Tenure.of(ledger.terms.of(follower_id), owner)
    records = (
        each for each in ledger.corrections.of(follower_id) if each.values and each.values.owner == owner
    )
    given = [(each.begins_at, each.counts_until) for each in records if each.begins_at < each.counts_until]
    if tenure is ALWAYS or not given:
        return tenure
    spans: list[tuple[int, int]] = []
    for begin, end in sorted([*tenure.spans, *given]):
        if spans and begin <= spans[-1][1]:
            spans[-1] = spans[-1][0], max(end, spans[-1][1])
        else:
            spans.append((begin, end))
    return Tenure(tuple(spans), owner)


def restricted_owner(context: Context) -> str:
    """Return the owner whose login asks; "" if the user may read the time of every owner."""
    return context.actor.owner if context.rules >= Rules.OWN_POINTS else ""


def readable(ledger: Ledger, context: Context, follower_id: str) -> Tenure:
    """Return the part of a follower's history that the asking user may read."""
    owner = restricted_owner(context)
    return tenure_of(ledger, follower_id, owner) if owner else ALWAYS
