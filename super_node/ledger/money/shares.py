"""Reads each owner's share of a follower in a period, and how many of its points are still to be paid."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.field_types import MAX_LONG
from super_node.ledger.measurement.uptime import Outage
from super_node.ledger.money.corrections import Correction, corrected
from super_node.ledger.money.payments import MAX_NOTE, Share
from super_node.ledger.money.periods import Period
from super_node.ledger.money.tally import Figures, Part, Tally, counted_until
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import PayoutRecord
from super_node.ledger.state import Ledger
from super_node.runtime.rules import NEWEST, Rules


def payouts_by_period(ledger: Ledger) -> dict[str, PayoutRecord]:
    """Return the payout of each period that has one, oldest payout first. An undone payout does not count."""
    records = ledger.payout_records.values()
    live = ((each.of_period.period, each) for each in records if each.of_period and each.undone_at is None)
    return {period: each for period, each in live if period}


class PeriodReader:
    """Reads one period, for as long as the ledger does not change."""

    def __init__(self, ledger: Ledger, period: Period) -> None:
        self._ledger, self.period = ledger, period
        payouts = payouts_by_period(ledger)
        later = ledger.periods.in_order[period.number + 1 :]
        self._payout = payouts.get(period.name)
        self._later_payouts = [payouts[each.name].name for each in later if each.name in payouts]

    def figures(self, follower: Follower) -> Figures:
        """Return a follower's figures with its corrections."""
        figures, records = self.measured(follower), self._ledger.corrections.of(follower.id)
        return corrected(figures, self.period, records) if records else figures

    def measured(self, follower: Follower) -> Figures:
        """Return a follower's uncorrected figures, with the time that is counted but not cut yet."""
        ledger, period = self._ledger, self.period
        tally, terms = Tally.of(follower, ledger.periods), ledger.terms.of(follower.id)
        if period.closed_at is None and follower.kind == OUTSIDE:
            timesheet = ledger.timesheet_of(follower)
            until = counted_until(follower, timesheet)
            if ledger.periods.number_at(until) == period.number:
                return tally.cut_at(until, period, follower, timesheet, terms, NEWEST)
        return tally.figures(period, terms)

    def payable_points(self, follower: Follower, figures: Figures) -> int:
        """Return the points that the period's payout has claimed, or would claim.

        Other claims have taken the oldest points first. Penalties in other periods take nothing."""
        ledger, payout = self._ledger, self._payout
        if payout and payout.undone is None:
            claimed = self._claimed(follower, payout.name)
            if claimed or follower.ordinal < ledger.payouts[payout.name].done:
                return claimed
        taken = follower.claimed - sum(self._claimed(follower, name) for name in self._later_payouts)
        return max(0, figures.gained() - max(taken, figures.gained_before))

    def _claimed(self, follower: Follower, name: str) -> int:
        claim = claim_of(self._ledger, follower, name)
        return claim.amount if claim else 0

    def payable_parts(self, follower: Follower, figures: Figures) -> list[tuple[str, int]]:
        """Divide the payable points among the owners of the parts, newest first: claims took the oldest."""
        if len(figures.parts) == 1:  # nearly always
            part = figures.parts[0]
            return [(part.owner, max(0, min(part.points, self.payable_points(follower, figures))))]
        room: dict[str, int] = {}
        for part in reversed(figures.parts):
            room[part.owner] = room.get(part.owner, 0) + part.points
        parts = [(each.owner, each.points) for each in reversed(figures.parts)]
        if self._payout and self._payout.of_period and self._payout.of_period.rules < Rules.OWN_POINTS:
            parts = list(room.items())  # as that payout has recorded them
        divided, left = [], self.payable_points(follower, figures) if parts else 0
        for owner, points in parts:
            payable = max(0, min(points, room[owner], left))
            divided.append((owner, payable))
            room[owner] -= payable
            left -= payable
        return divided

    def shares(
        self,
        follower: Follower,
        measured: Figures,
        records: Sequence[Correction] | None = None,
        *,
        full: bool = False,
    ) -> list[Share]:
        """Return one corrected share for each owner that the follower had, the latest owner first.

        records: instead of the follower's own. full: with groups and excused time."""
        if records is None:
            records = self._ledger.corrections.of(follower.id)
        if not records:  # nearly always
            return self._shares(follower, measured, full)
        figures = corrected(measured, self.period, records)
        added = _added_points(measured, figures)
        figures.parts = [each for each in figures.parts if each.enrolled_ms or each.points]
        shares = self._shares(follower, figures, full)
        note = _note([each for each in records if each.corrects(self.period)])
        return [replace(each, corrections=note, corrected_points=added[each.owner]) for each in shares]

    def _shares(self, follower: Follower, figures: Figures, full: bool) -> list[Share]:
        by_owner: dict[str, Part] = {}
        for part in reversed(figures.parts):
            by_owner[part.owner] = by_owner[part.owner].plus(part) if part.owner in by_owner else part
        payable = dict.fromkeys(by_owner, 0)
        for owner, points in self.payable_parts(follower, figures):
            payable[owner] += points
        group = self._ledger.terms.of(follower.id).group  # for a part from before the books
        return [
            Share(
                follower=follower.id,
                owner=owner,
                weight_ms=part.exact_weight_ms,
                up_ms=part.up_ms,
                down_ms=part.down_ms,
                maintenance_ms=part.maintenance_ms,
                unmeasured_ms=part.unmeasured_ms,
                points=part.points,
                payable_points=payable[owner],
                excused_ms=part.excused_ms if full else 0,
                group=(group if part.group is None else part.group) if full else "",
            )
            for owner, part in by_owner.items()
        ]

    def outages(self, follower: Follower, figures: Figures) -> Iterator[tuple[str, Outage]]:
        """Yield the kept outages, clipped to each part, with the part's owner."""
        if not any(part.down_ms for part in figures.parts):
            return
        timesheet, begin = self._ledger.timesheet_of(follower), self.period.begins_at
        outages = [*timesheet.past_outages(), *([timesheet.outage] if timesheet.outage else ())]
        for part in figures.parts:
            for outage in outages if part.down_ms else ():
                first, last = max(outage.begins_at, begin), min(outage.until or timesheet.until, part.until)
                if first < last:
                    yield part.owner, Outage(first, last, outage.reason)
            begin = part.until


def _added_points(measured: Figures, figures: Figures) -> Counter[str]:
    """Return the points that each owner gains by corrected weights and enrollment, in proportion to the
    points that were earned. Only money follows from them: the follower's balance stays as it is."""
    points, old_weight, new_weight = Counter[str](), Counter[str](), Counter[str]()
    for old, new in zip(measured.parts, figures.parts, strict=True):
        points[new.owner] += old.points
        old_weight[new.owner] += old.exact_weight_ms
        new_weight[new.owner] += new.exact_weight_ms
    added = Counter[str]()
    for owner, weight_ms in (+old_weight).items():
        added[owner] = min(max(0, points[owner]) * (new_weight[owner] - weight_ms) // weight_ms, MAX_LONG)
    return added


def _note(records: Sequence[Correction]) -> str:
    """Return Share.corrections."""
    text = "; ".join(f"{it.values.in_words()} by {it.user}: {it.reason}" for it in records if it.values)
    return text if len(text) <= MAX_NOTE else f"…{text[1 - MAX_NOTE :]}"
