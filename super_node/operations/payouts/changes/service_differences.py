"""Compares one service's inputs with those in its baseline.

A change within a period has part of its effect in the next period. That rest is a difference too, unless the
previous payout had nine tenths of the change already.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from fractions import Fraction
from operator import attrgetter

import msgspec
from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.correction_replies import EditedFollower
from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Plan
from super_node.operations.payouts.changes.change import Author
from super_node.operations.payouts.changes.inputs import (
    Inputs,
    Ratio,
    always_up,
    measured_like,
    ratio,
    scaled,
    with_points,
    with_weight,
    without_excused_time,
)
from super_node.operations.payouts.changes.trail import EntriesByCode, authors_of
from super_node.operations.payouts.concern import ConcernCode
from super_node.raft.text.formatting import short_duration
from super_node.runtime.wording import owner_label

_LONG_MAINTENANCE = Fraction(1, 10)  # of the time enrolled; it is listed even if it is as before
_MORE_MAINTENANCE = Fraction(3, 2)  # a month can have five weekly windows instead of four
_CAUSES = {AuditAction.REMOVE: "removed", AuditAction.PARDON: "pardoned"}


def is_mostly(part: Ratio, whole: Ratio) -> bool:
    """Whether a part is at least nine tenths of the whole."""
    return 10 * part >= 9 * whole


class Difference(msgspec.Struct, frozen=True):
    """instead: the service's shares without this difference."""

    code: ConcernCode
    summary: str
    instead: Sequence[Share]
    authors: Sequence[Author]
    is_routine: bool = False


class Comparison(msgspec.Struct, frozen=True):
    """entries: those that concern the payout's period. earlier: those of the previous period."""

    plan: Plan
    now: Inputs
    before: Inputs
    entries: EntriesByCode
    earlier: EntriesByCode
    added: ListedAuditEntry | None
    edited: EditedFollower | None

    def differences(self) -> list[Difference]:
        """Return each input that differs."""
        now = self.now
        before = self.before
        differences: list[Difference] = []
        if now.enrolled != 1 or before.enrolled != 1:
            differences += self._enrollment()
        if now.enrolled_ms and before.enrolled_ms:
            if now.weight != before.weight or not now.is_steady:
                differences += self._weight()
            elif self.plan.basis == "points" and self.entries[ConcernCode.WEIGHT]:
                differences += self._weight_of_turns()
            if now.groups != before.groups:
                differences += self._group()
            if now.owners != before.owners or len(now.owners) > 1:
                differences += self._owner()
            if ConcernCode.MEASUREMENT in self.entries or ConcernCode.MEASUREMENT in self.earlier:
                differences += self._removal_or_pardon()

        if now.total.excused_ms:
            differences.append(self._excused())
        if now.announced_ms:
            differences += self._maintenance()
        if self.plan.basis == "points":
            differences += self._points()
        return differences

    def without(self, codes: Iterable[ConcernCode]) -> Sequence[Share]:
        """Return the service's shares without several differences."""
        comparison = self
        for code in codes:
            for difference in comparison.differences():
                if difference.code == code:
                    comparison = replace(self, now=Inputs(difference.instead, self.now.whole_ms))
        return comparison.now.shares

    def is_rest(self, code: ConcernCode) -> bool:
        """Whether an input was changed within the previous period, or corrected for it, and not since."""
        if self.entries[code]:
            return False
        if any(entry.action == AuditAction.CORRECT for entry in self.earlier[code]):
            return True
        match code:
            case ConcernCode.ENROLLMENT:
                return 0 < self.before.enrolled < 1
            case ConcernCode.WEIGHT:
                return not self.before.is_steady
            case ConcernCode.MEASUREMENT:
                return True
        return code == ConcernCode.TRANSFER and len(self.before.owners) > 1

    def _difference(self, code: ConcernCode, summary: str, instead: Sequence[Share]) -> Difference:
        return Difference(code, summary, instead, authors_of(self.entries[code] or self.earlier[code]))

    def _enrollment(self) -> Iterator[Difference]:
        code = ConcernCode.ENROLLMENT
        now = self.now.enrolled
        before = self.before.enrolled
        if not (self.now.weight or self.before.weight):  # as after a wrong addition that was corrected
            return
        is_known = not self.entries[code] and is_mostly(1 - _distance(now, before), 1)
        if now in (0, 1) and is_known:
            return

        entries = self.entries[code] or self.earlier[code]
        if self.added and not entries:
            entries = [self.added]
        summary = f"enrolled for {percent(now)} of the period, was {percent(before)}"
        if not before:
            summary = f"enrolled with weight {_weight(self.now.weight)}, for {percent(now)} of the period"
            weights = self.earlier[ConcernCode.WEIGHT] + self.entries[ConcernCode.WEIGHT]
            entries = sorted(weights + entries, key=attrgetter("serial"))
        elif not now:
            summary = f"not enrolled, was enrolled for {percent(before)} of the period"

        if now:
            instead = [self._with_time(share, ratio(before, now)) for share in self.now.shares]
        else:
            lengths = ratio(self.now.whole_ms, self.before.whole_ms)
            instead = [*self.now.shares, *(scaled(share, lengths) for share in self.before.shares)]
        yield Difference(code, summary, instead, authors_of(entries))

    def _bonus(self, share: Share) -> int:
        if self.edited is None:
            return 0
        adjustments = self.edited.adjustments
        return sum(adjusted.record.points for adjusted in adjustments if adjusted.owner == share.owner)

    def _with_time(self, share: Share, factor: Ratio) -> Share:
        bonus = self._bonus(share)
        return with_points(scaled(share, factor), int((share.points_to_pay - bonus) * factor) + bonus)

    def _weight(self) -> Iterator[Difference]:
        code = ConcernCode.WEIGHT
        now = self.now.weight
        before = self.before.weight
        entries = self.entries[code]
        if self.now.is_steady and not entries:
            old_weights = [entry.old for entry in self.earlier[code] if entry.action == AuditAction.WEIGHT]
            whole_change = max((_distance(now, old) for old in old_weights), default=0)
            whole_change = min(whole_change, max(now, before))  # a typo among them must not hide the rest
            if is_mostly(whole_change - _distance(now, before), whole_change):
                return

        summary = f"weight {_weight(now)}, was {_weight(before)}"
        if entries and entries[-1].action == AuditAction.WEIGHT and entries[-1].new != now:
            latest = entries[-1]
            summary = f"weight {latest.new:,}, was {_weight(before)}"
            if latest.old and latest.new == before:
                summary = f"weight {latest.old:,} for a time, and now {latest.new:,} again"
            summary += f"; {_number(now)} on average in this period"
        instead = [with_weight(share, before, self._bonus(share)) for share in self.now.shares]
        yield self._difference(code, summary, instead)

    def _weight_of_turns(self) -> Iterator[Difference]:
        """A turn's points have the weight at its start, which need not show in the time."""
        before = self.before.total
        instead = []
        for share in self.now.shares:
            points = int(before.points_to_pay * ratio(share.weight_ms, before.weight_ms))
            instead.append(with_points(share, points + self._bonus(share)))

        is_corrected = any(entry.action == AuditAction.CORRECT for entry in self.entries[ConcernCode.WEIGHT])
        usual_points = sum(share.points_to_pay for share in instead)
        if not (is_corrected and is_mostly(usual_points, self.now.total.points_to_pay)):
            yield self._difference(
                ConcernCode.WEIGHT, "weight changed and set back, which can affect a turn", instead
            )

    def _group(self) -> Iterator[Difference]:
        """Only a group with a budget affects the pay."""
        now = self.now.groups
        budgets = self.plan.by_group()
        before = {group if group in budgets else "" for group in self.before.groups}
        if now == before or (now <= before and not self.entries[ConcernCode.GROUP]):
            return

        old_group = min(before - now or before)
        summary = f"paid from {' and '.join(map(_budget, sorted(now)))}, was {_budget(old_group)}"
        yield self._difference(
            ConcernCode.GROUP, summary, [replace(share, group=old_group) for share in self.now.shares]
        )

    def _owner(self) -> Iterator[Difference]:
        code = ConcernCode.TRANSFER
        now = self.now.owners
        before = self.before.owners
        if len(now) == 1 and not self.entries[code]:
            (owner,) = now
            if is_mostly(before.get(owner, 0), 1):
                return

        whole = self.now.total
        instead = [replace(scaled(whole, part), owner=owner) for owner, part in before.items()]
        yield self._difference(code, f"owned by {_owners(now)}, was {_owners(before)}", instead)

    def _removal_or_pardon(self) -> Iterator[Difference]:
        """An uptime may differ by itself, so it is a difference only after a removal or a pardon."""
        code = ConcernCode.MEASUREMENT
        entries = self.entries[code]
        now = self.now.uptime
        before = self.before.uptime
        if not entries and not is_mostly(1 - _distance(now, before), 1):
            entries = self.earlier[code]
        if not entries:
            return

        instead = [measured_like(share, self.before.total, self._bonus(share)) for share in self.now.shares]
        is_removed = any(entry.action == AuditAction.REMOVE for entry in self.entries[code])
        if is_removed and now < 1:  # its time since then counts as down, whatever its uptime was before
            instead = [always_up(share) for share in instead]
        causes = ", ".join(dict.fromkeys(_CAUSES[entry.action] for entry in entries))
        yield self._difference(code, f"{causes}; uptime {percent(now)}, was {percent(before)}", instead)

    def _excused(self) -> Difference:
        summary = excused_in_words(self.now.total.excused_ms)
        instead = without_excused_time(self.now.shares, self.now.total.excused_ms)
        return Difference(ConcernCode.EXCUSE, summary, instead, authors_of(self.entries[ConcernCode.EXCUSE]))

    def _maintenance(self) -> Iterator[Difference]:
        """Nobody knows whether the service was up, so the effect is the pay for that time."""
        code = ConcernCode.MAINTENANCE
        announced_ms = self.now.announced_ms
        if self.edited and self.now.total.up_ms:  # a corrected retirement counts as the enrollment
            announced_ms = min(announced_ms, Inputs(self.edited.measured, 0).announced_ms)
        if not announced_ms:
            return

        part = Fraction(announced_ms, self.now.enrolled_ms)
        usual = Fraction(self.before.announced_ms, self.before.enrolled_ms or 1)
        is_long = part >= _LONG_MAINTENANCE
        if not self.entries[code] and part <= _MORE_MAINTENANCE * usual and not is_long:
            return

        factor = 1 - part
        if self.plan.basis == "points" and factor:  # that time has earned no points
            factor = 1 / factor
        instead = [self._with_time(share, factor) for share in self.now.shares]
        length = short_duration(announced_ms // 1000)
        summary = f"{length} of maintenance, which is {percent(part)} of its time"
        authors = authors_of(self.entries[code] or self.entries[ConcernCode.ENROLLMENT])
        yield Difference(code, summary, instead, authors, is_routine=not is_long)

    def _points(self) -> Iterator[Difference]:
        shares = self.now.shares
        if self.edited and any(self._bonus(share) for share in shares):
            records = [adjusted.record for adjusted in self.edited.adjustments]
            users = {entry.new["id"]: entry.user for entry in self.entries[ConcernCode.POINTS]}
            authors = [
                Author(users.get(record.id, ""), record.at, record.reason, record.id) for record in records
            ]
            # A deduction may exceed the points, of which none below zero are paid.
            instead = [
                with_points(share, share.points_to_pay + min(0, share.points) - self._bonus(share))
                for share in shares
            ]
            summary = f"{sum(record.points for record in records):+,} points by adjustment"
            yield Difference(ConcernCode.POINTS, summary, instead, authors)

        claimed = sum(max(0, share.points - share.payable_points) for share in shares)
        if claimed:
            instead = [replace(share, payable_points=max(0, share.points)) for share in shares]
            yield Difference(
                ConcernCode.CLAIMED_POINTS, f"{claimed:,} points were claimed before", instead, ()
            )


def excused_in_words(length_ms: int) -> str:
    """Return the summary of excused time."""
    return f"{short_duration(length_ms // 1000)} of downtime excused"


def _distance(first: Ratio, second: Ratio) -> Ratio:
    return max(first, second) - min(first, second)


def _number(value: Ratio) -> str:
    return f"{value.numerator:,}" if value.denominator == 1 else f"{float(value):,.2f}"


def _weight(weight: Ratio) -> str:
    return _number(weight) if weight.denominator == 1 else f"{_number(weight)} on average"


def percent(part: Ratio) -> str:
    """Return a part in whole percent, rounded down."""
    if 0 < 100 * part < 1:
        return "less than 1%"
    return f"{int(100 * part)}%"


def _budget(group: str) -> str:
    return f"the budget of group {group}" if group else "the general budget"


def _owners(parts: Mapping[str, Ratio]) -> str:
    names = []
    for owner, part in parts.items():
        name = owner_label(owner) if owner else "nobody"
        names.append(name if part == 1 else f"{name} for {percent(part)}")
    return " and ".join(names)
