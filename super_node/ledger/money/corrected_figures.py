"""Applies a follower's corrections to its figures of a period. Each step keeps the number of parts.

    measured     as the tally has them
    reverted     without the settings that withdrawn corrections had made from their moment on
    corrected    with the corrections that are in force

The parts keep their points, because a payout claims those. `added_points` has the difference for the pay.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from fractions import Fraction
from itertools import accumulate, pairwise
from typing import Any, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.field_types import MAX_LONG, Spans
from super_node.ledger.measurement.uptime import overlap_ms
from super_node.ledger.money.corrections import CorrectedValues, Correction, PayTerms
from super_node.ledger.money.periods import Period
from super_node.ledger.money.tally import Part, PeriodFigures

Bonus = tuple[int, int]  # the moment and the points of a REWARD ADJUST
PayTerm = Literal["weight", "group", "owner", "enrolled"]


# --- Withdrawn settings


def reverted(figures: PeriodFigures, records: Sequence[Correction]) -> PeriodFigures:
    """Return a copy of the figures, as if no correction with a reversal had changed the follower's terms."""
    parts = [replace(part) for part in figures.parts]
    if any(record.reversal for record in records):
        parts = [_reverted_part(part, records) for part in parts]
    return replace(figures, parts=parts)


def _reverted_part(part: Part, records: Sequence[Correction]) -> Part:
    last_ms = part.until - 1
    part.owner = unwound(records, "owner", part.owner, last_ms, last_ms)
    part.group = unwound(records, "group", part.group, last_ms, last_ms)
    if not unwound(records, "enrolled", True, last_ms, last_ms):
        return Part(part.owner, part.until, points=part.points, group=part.group)

    weight = unwound(records, "weight", part.weight, last_ms, last_ms)
    part.add_weight_ms((weight - part.weight) * part.enrolled_ms)
    return part


def reverted_terms(terms: PayTerms, records: Sequence[Correction], now_ms: int) -> PayTerms:
    """Return a follower's current terms without the settings of a correction that was just reversed."""
    return PayTerms(
        weight=unwound(records, "weight", terms.weight, now_ms, now_ms),
        group=unwound(records, "group", terms.group, now_ms, now_ms),
        owner=unwound(records, "owner", terms.owner, now_ms, now_ms),
        enrolled=unwound(records, "enrolled", terms.enrolled, now_ms, now_ms),
    )


def unwound(records: Sequence[Correction], term: PayTerm, value: Any, had_at: int, paid_at: int) -> Any:
    """Return what a value would have been without the reversed corrections that have led to it.

    had_at: when the follower had the value. paid_at: a moment of the time that the value is paid for."""
    for record in reversed(records):
        setting = getattr(record.values, term) if record.replaced else None
        if setting in (None, 0):  # neither weight 0 nor a missing ENROLLED sets anything
            continue
        reversal = record.reversal
        set_from = record.settings_from if term == "owner" else record.at
        if had_at < set_from or (reversal and reversal.at < had_at):
            continue
        if reversal and reversal.at == had_at and value != setting:  # it was reset in the same millisecond
            continue

        is_reversed = reversal and any(begin <= paid_at < end for begin, end in reversal.spans)
        if value != setting or not (is_reversed or record.is_undo):
            break
        if is_reversed:
            value = getattr(record.replaced, term)
            had_at = record.at
        else:
            had_at = record.begins_at - 1
    return value


def values_at(correction: Correction, records: Sequence[Correction], paid_at: int) -> CorrectedValues:
    """Return a correction's values for a moment. An undo does not restore a reversed correction's values."""
    values = correction.values or CorrectedValues()
    if not correction.is_undo:
        return values

    had_at = correction.begins_at - 1
    return CorrectedValues(
        weight=unwound(records, "weight", values.weight, had_at, paid_at),
        group=unwound(records, "group", values.group, had_at, paid_at),
        owner=unwound(records, "owner", values.owner, had_at, paid_at),
        enrolled=unwound(records, "enrolled", values.enrolled, had_at, paid_at),
    )


# --- Corrections


def corrected(measured: PeriodFigures, period: Period, records: Sequence[Correction]) -> PeriodFigures:
    """Return a follower's figures with its corrections."""
    figures = reverted(measured, records)
    in_force = by_precedence(record for record in records if record.corrects(period))

    # Retired time comes first, so that a corrected weight covers it whichever was entered first.
    for correction in in_force:
        if correction.past_weights:
            for part, retired_ms in _covered_parts(figures, period, correction):
                if values_at(correction, records, part.until - 1).enrolled:
                    part.add_weight_ms(_weight_before(part, correction, records) * retired_ms)
                    part.maintenance_ms += retired_ms

    for correction in in_force:
        for part, retired_ms in _covered_parts(figures, period, correction):
            values = values_at(correction, records, part.until - 1)
            if values.enrolled and retired_ms:
                _enroll_without_past_weights(part, retired_ms, correction.usual_weight)
            _set_values(part, values)
            if correction.is_undo and values.weight == 0:
                _remove_time(part)
    return figures


def value_with(
    records: Sequence[Correction], term: Literal["owner", "group"], recorded: str, at_ms: int
) -> str:
    """Return a follower's owner or group just after a moment, with its corrections."""
    value: str = unwound(records, term, recorded, at_ms, at_ms)
    for record in by_precedence(records):
        if any(begin <= at_ms < end for begin, end in record.in_force):
            corrected_value = getattr(values_at(record, records, at_ms), term)
            if corrected_value is not None:
                value = corrected_value
    return value


class FirstOwner(NamedTuple):
    """A follower's earliest owner, apart from those whom an undo has removed."""

    owner: str  # empty if there is none
    since: int  # when the time of the last removed owner ends, or 0


def first_owner(terms: Terms, records: Sequence[Correction]) -> FirstOwner:
    """Return the owner who also gets a follower's time from before it had an owner."""
    if not any(record.values and record.values.owner == "" for record in records):  # nearly always
        return FirstOwner(terms.owner_at(0), 0)

    since = 0
    for former in terms.former_owners:
        if owner := value_with(records, "owner", former.owner, former.until - 1):
            return FirstOwner(owner, since)
        since = former.until
    return FirstOwner(value_with(records, "owner", terms.owner, since), since)


def by_precedence(records: Iterable[Correction]) -> list[Correction]:
    """Return the records in the order in which they apply. A correction overrides any undo."""
    return sorted(records, key=lambda record: not record.is_undo)


def _covered_parts(figures: PeriodFigures, period: Period, correction: Correction) -> list[tuple[Part, int]]:
    """Return the parts in a correction's time, each with the time in which the follower was retired."""
    covered = []
    begin = max(period.begins_at, correction.begins_at)
    for part in figures.parts:
        if correction.begins_at < part.until <= correction.until:
            covered.append((part, max(0, part.until - begin - part.enrolled_ms)))
            begin = part.until
    return covered


def _weight_before(part: Part, correction: Correction, records: Sequence[Correction]) -> int:
    """Return the weight that the follower had when it was retired. Retired time is at a part's start."""
    position = max(0, bisect_left(correction.past_weights, (part.until, 0)) - 1)
    until, weight = correction.past_weights[position]
    return int(unwound(records, "weight", weight, until - 1, part.until - 1))


def _enroll_without_past_weights(part: Part, retired_ms: int, usual_weight: int) -> None:
    """For a correction of rules 11, or a follower that has no enrolled time on record."""
    if part.enrolled_ms:
        part.add_weight_ms(part.exact_weight_ms * retired_ms // part.enrolled_ms)
    else:
        part.add_weight_ms(usual_weight * retired_ms)
    part.maintenance_ms += retired_ms


def _set_values(part: Part, values: CorrectedValues) -> None:
    if values.weight is not None:
        part.add_weight_ms(values.weight * part.enrolled_ms - part.exact_weight_ms)
    if values.group is not None:
        part.group = values.group
    if values.owner is not None:
        part.owner = values.owner


def _remove_time(part: Part) -> None:
    """The time of an undone enrollment must not count for the uptime of the rest of the period."""
    part.up_ms = 0
    part.down_ms = 0
    part.maintenance_ms = 0
    part.unmeasured_ms = 0
    part.excused_ms = 0


# --- Points


def position_at(figures: PeriodFigures, at_ms: int) -> int:
    """Return the position of the part that has the points of a moment in the period."""
    ends = [part.until for part in figures.parts[:-1]]
    return bisect_right(ends, at_ms)


class _Points(msgspec.Struct, gc=False):
    """The sums of one owner's parts. of_turns is exact, so that divided parts lose no point."""

    recorded: int = 0
    of_turns: Fraction | int = 0
    of_bonuses: int = 0
    old_weight_ms: int = 0
    new_weight_ms: int = 0


def added_points(
    measured: PeriodFigures, figures: PeriodFigures, records: Sequence[Correction], bonuses: Sequence[Bonus]
) -> dict[str, int]:
    """Return the points that each owner gains for the pay. figures: the result of `corrected`.

    The points of turns follow the weight and the time enrolled. A bonus stays unless it is withdrawn."""
    if not figures.parts:
        return {}

    by_owner: dict[str, _Points] = defaultdict(_Points)
    of_turns = [part.points for part in measured.parts]
    for at_ms, points in bonuses:
        position = position_at(figures, at_ms)
        of_turns[position] -= points
        by_owner[figures.parts[position].owner].of_bonuses += points
    for record in records:
        if record.points and (record.begins_at, record.points) in bonuses:
            by_owner[figures.parts[position_at(figures, record.begins_at)].owner].of_bonuses -= record.points

    for position, old in enumerate(reverted(measured, records).parts):
        new = figures.parts[position]
        sums = by_owner[new.owner]
        sums.recorded += old.points
        sums.of_turns += _scaled(
            of_turns[position], measured.parts[position].exact_weight_ms, old.exact_weight_ms
        )
        sums.old_weight_ms += old.exact_weight_ms
        sums.new_weight_ms += new.exact_weight_ms

    added = {}
    for owner, sums in by_owner.items():
        scaled = (
            sums.of_turns * sums.new_weight_ms // sums.old_weight_ms
            if sums.old_weight_ms
            else int(sums.of_turns)
        )
        added[owner] = min(max(0, scaled + sums.of_bonuses) - max(0, sums.recorded), MAX_LONG)
    return added


def _scaled(points: int, old_weight: int, new_weight: int) -> Fraction | int:
    if old_weight in (0, new_weight):
        return points
    return points * Fraction(new_weight, old_weight)


# --- Dividing a part


def divided(
    part: Part, begin: int, at_ms: int, down: Spans, excused: Spans, bonuses: Sequence[Bonus]
) -> tuple[Part, Part]:
    """Divide a part that starts at `begin`. Its downtime, excused time and bonuses go to their own side.

    The ledger does not keep when the other figures arose, so they are divided in proportion."""

    def after(spans: Spans, total_ms: int, room_before_ms: int) -> int:
        known_ms = overlap_ms(spans, part.until) - overlap_ms(spans, at_ms)
        return min(max(known_ms, total_ms - room_before_ms), total_ms)

    late = Part(part.owner, part.until, group=part.group)
    early_ms = at_ms - begin
    late.down_ms = after(down, part.down_ms, early_ms)
    early_down_ms = part.down_ms - late.down_ms
    late.excused_ms = after(excused, part.excused_ms, early_ms - early_down_ms)

    points_of_turns = part.points - sum(points for _, points in bonuses)
    announced_ms = part.maintenance_ms - part.excused_ms
    late.up_ms, late_announced_ms, late.unmeasured_ms, late.points = _in_proportion(
        (part.up_ms, announced_ms, part.unmeasured_ms, points_of_turns),
        share=part.until - at_ms - late.down_ms - late.excused_ms,
        whole=part.until - begin - part.down_ms - part.excused_ms,
    )
    late.points += sum(points for given_at, points in bonuses if given_at >= at_ms)
    late.maintenance_ms = late_announced_ms + late.excused_ms
    late.add_weight_ms(part.exact_weight_ms * late.enrolled_ms // (part.enrolled_ms or 1))

    early = replace(part.plus(late, sign=-1), until=at_ms)
    return early, late


def _in_proportion(amounts: Sequence[int], share: int, whole: int) -> list[int]:
    """Return share ÷ whole of each amount. The running sum is rounded, so that no millisecond is lost."""
    sums = (total * share // (whole or 1) for total in accumulate(amounts, initial=0))
    return [second - first for first, second in pairwise(sums)]
