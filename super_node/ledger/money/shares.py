"""Reads each owner's share of a follower in a period, and how many of its points are still to be paid."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace

from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.measurement.uptime import Outage
from super_node.ledger.money.corrected_figures import Bonus, added_points, corrected, first_owner
from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.payments import MAX_NOTE, Share
from super_node.ledger.money.periods import Period
from super_node.ledger.money.tally import Part, PeriodFigures, Tally, counted_until
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import Adjustment, PayoutRecord
from super_node.ledger.state import Ledger
from super_node.runtime.rules import NEWEST, Rules


def payouts_by_period(ledger: Ledger) -> dict[str, PayoutRecord]:
    """Return the payout of each period that has one, oldest payout first. An undone payout does not count."""
    payouts = {}
    for record in ledger.payout_records.values():
        if record.of_period and record.of_period.period and record.undone_at is None:
            payouts[record.of_period.period] = record
    return payouts


def adjustments_in(ledger: Ledger, follower_id: str, period: Period) -> list[Adjustment]:
    """Return the adjustments that count for a follower's points in a period."""
    adjustments = ledger.adjustments_by_follower.get(follower_id)
    if not adjustments:
        return []
    begins_at = max(period.begins_at, ledger.periods.points_from)
    first = bisect_left(adjustments, begins_at, key=attrgetter("at"))
    end = bisect_left(adjustments, period.until, key=attrgetter("at"))
    return adjustments[first:end]


def bonuses_in(ledger: Ledger, follower_id: str, period: Period, rules: int) -> list[Bonus]:
    """Return the points that a correction leaves as they are. Rules 11 treat them like those of turns."""
    if rules < Rules.UNWEIGHTED_BONUSES:
        return []
    return [(adjustment.at, adjustment.amount) for adjustment in adjustments_in(ledger, follower_id, period)]


class ShareInputs(Struct, frozen=True, gc=False):
    """All that a follower's shares depend on, apart from its claims and adjustments."""

    measured: PeriodFigures
    corrections: tuple[Correction, ...]
    group: str
    first_owner: str


class PeriodReader:
    """Reads one period, for as long as the ledger does not change. A paid period keeps its payout's rules."""

    def __init__(self, ledger: Ledger, period: Period, rules: int = NEWEST) -> None:
        self._ledger = ledger
        self.period = period
        payouts = payouts_by_period(ledger)
        later_periods = ledger.periods.in_order[period.number + 1 :]
        self._payout = payouts.get(period.name)
        self._rules = self._payout.of_period.rules if self._payout and self._payout.of_period else rules
        self._later_payouts = [payouts[later.name].name for later in later_periods if later.name in payouts]

    def figures(self, follower: Follower) -> PeriodFigures:
        """Return a follower's figures with its corrections."""
        figures = self.measured(follower)
        corrections = self._ledger.corrections.of(follower.id)
        return self._corrected(follower, figures, corrections) if corrections else figures

    def _corrected(
        self, follower: Follower, measured: PeriodFigures, corrections: Sequence[Correction]
    ) -> PeriodFigures:
        """After an undone first owner, the next owner gets the earlier time as a first owner does."""
        figures = corrected(measured, self.period, corrections)
        first = first_owner(self._ledger.terms.of(follower.id), corrections)
        for part in figures.parts:
            if not part.owner and part.until <= first.since:
                part.owner = first.owner
        return figures

    def measured(self, follower: Follower) -> PeriodFigures:
        """Return a follower's uncorrected figures, with the time that is counted but not cut yet."""
        ledger = self._ledger
        period = self.period
        tally = Tally.of(follower, ledger.periods)
        terms = ledger.terms.of(follower.id)
        figures = tally.figures(period, terms)

        if period.closed_at is None and follower.kind == OUTSIDE:
            timesheet = ledger.timesheet_of(follower)
            until = counted_until(follower, timesheet)
            if ledger.periods.number_at(until) == period.number:
                tally.add_uncut(figures, until, follower, timesheet, terms, NEWEST)
        return figures

    def inputs(self, follower: Follower) -> ShareInputs:
        """Return what a follower's shares are computed from."""
        corrections = self._ledger.corrections.of(follower.id)
        terms = self._ledger.terms.of(follower.id)
        first = first_owner(terms, corrections).owner if corrections else ""  # else `measured` shows it
        return ShareInputs(self.measured(follower), corrections, terms.group, first)

    def payable_points(self, follower: Follower, figures: PeriodFigures) -> int:
        """Return the points that the period's payout has claimed, or would claim.

        Other claims have taken the oldest points first. Penalties in other periods take nothing."""
        payout = self._payout
        if payout and payout.undone is None:
            claimed = self._claimed(follower, payout.name)
            if claimed or follower.ordinal < self._ledger.payouts[payout.name].done:
                return claimed

        claimed_for_later = 0
        for name in self._later_payouts:
            claimed_for_later += self._claimed(follower, name)
        already_taken = max(follower.claimed - claimed_for_later, figures.gained_before)
        return max(0, figures.gained() - already_taken)

    def _claimed(self, follower: Follower, name: str) -> int:
        claim = claim_of(self._ledger, follower, name)
        return claim.amount if claim else 0

    def payable_parts(self, follower: Follower, figures: PeriodFigures) -> list[tuple[str, int]]:
        """Divide the payable points among the owners of the parts, newest first: claims took the oldest."""
        if len(figures.parts) == 1:  # nearly always
            part = figures.parts[0]
            return [(part.owner, max(0, min(part.points, self.payable_points(follower, figures))))]
        if not figures.parts:
            return []

        parts = [(part.owner, part.points) for part in reversed(figures.parts)]
        left_by_owner: dict[str, int] = {}
        for owner, points in parts:
            left_by_owner[owner] = left_by_owner.get(owner, 0) + points
        if self._was_paid_before_rules_10():
            parts = list(left_by_owner.items())  # as that payout has recorded them

        divided = []
        left = self.payable_points(follower, figures)
        for owner, points in parts:
            payable = max(0, min(points, left_by_owner[owner], left))
            divided.append((owner, payable))
            left_by_owner[owner] -= payable
            left -= payable
        return divided

    def _was_paid_before_rules_10(self) -> bool:
        if self._payout is None or self._payout.of_period is None:
            return False
        return self._payout.of_period.rules < Rules.OWN_POINTS

    def shares(self, follower: Follower, measured: PeriodFigures, *, full: bool = False) -> list[Share]:
        """Return one corrected share for each owner that the follower had, the latest owner first.

        full: with groups and excused time."""
        corrections = self._ledger.corrections.of(follower.id)
        if not corrections:  # nearly always
            return self.shares_of(follower, measured, full=full)

        if not any(record.values or record.points for record in corrections):  # the tally has the excuses
            return self.shares_of(follower, _without_empty_parts(measured), full=full)

        figures = self._corrected(follower, measured, corrections)
        bonuses = bonuses_in(self._ledger, follower.id, self.period, self._rules)
        added = added_points(measured, figures, corrections, bonuses)
        note = _note([correction for correction in corrections if correction.corrects(self.period)])
        return [
            replace(share, corrections=note, corrected_points=added[share.owner])
            for share in self.shares_of(follower, _without_empty_parts(figures), full=full)
        ]

    def shares_of(self, follower: Follower, figures: PeriodFigures, *, full: bool) -> list[Share]:
        """Return the shares of these figures as they are, without applying the corrections."""
        if len(figures.parts) == 1:  # nearly always
            _owner, points = self.payable_parts(follower, figures)[0]
            return [self._share(follower, figures.parts[0], points, full)]

        by_owner: dict[str, Part] = {}
        for part in reversed(figures.parts):
            if part.owner in by_owner:
                by_owner[part.owner] = by_owner[part.owner].plus(part)
            else:
                by_owner[part.owner] = part

        payable = dict.fromkeys(by_owner, 0)
        for owner, points in self.payable_parts(follower, figures):
            payable[owner] += points

        return [self._share(follower, part, payable[owner], full) for owner, part in by_owner.items()]

    def _share(self, follower: Follower, part: Part, payable_points: int, full: bool) -> Share:
        group = part.group
        if group is None:  # a part from before the books
            group = self._ledger.terms.of(follower.id).group
        return Share(
            follower=follower.id,
            owner=part.owner,
            weight_ms=part.exact_weight_ms,
            up_ms=part.up_ms,
            down_ms=part.down_ms,
            maintenance_ms=part.maintenance_ms,
            unmeasured_ms=part.unmeasured_ms,
            points=part.points,
            payable_points=payable_points,
            excused_ms=part.excused_ms if full else 0,
            group=group if full else "",
        )

    def outages(self, follower: Follower, figures: PeriodFigures) -> Iterator[tuple[str, Outage]]:
        """Yield the kept outages, clipped to each part, with the part's owner."""
        if not any(part.down_ms for part in figures.parts):
            return

        timesheet = self._ledger.timesheet_of(follower)
        outages = list(timesheet.past_outages())
        if timesheet.outage:
            outages.append(timesheet.outage)

        part_begin = self.period.begins_at
        for part in figures.parts:
            if part.down_ms:
                for outage in outages:
                    begin = max(outage.begins_at, part_begin)
                    end = min(outage.until or timesheet.until, part.until)
                    if begin < end:
                        yield part.owner, Outage(begin, end, outage.reason)
            part_begin = part.until


def _without_empty_parts(figures: PeriodFigures) -> PeriodFigures:
    parts = [part for part in figures.parts if part.enrolled_ms or part.points]
    return PeriodFigures(figures.period, figures.gained_before, parts)


def _note(corrections: Sequence[Correction]) -> str:
    """Return Share.corrections."""
    text = "; ".join(
        f"{correction.values.in_words()} by {correction.user}: {correction.reason}"
        for correction in corrections
        if correction.values
    )
    return text if len(text) <= MAX_NOTE else f"…{text[1 - MAX_NOTE :]}"
