"""The inputs of one service's pay in one period, and the shares that other inputs would give."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from fractions import Fraction
from typing import Any

from msgspec.structs import replace

from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payments import BackPay, Line, Share

_FIGURES = ("weight_ms", "up_ms", "down_ms", "maintenance_ms", "unmeasured_ms", "excused_ms", "points")
NO_FIGURES = Share(
    follower="",
    owner="",
    weight_ms=0,
    up_ms=0,
    down_ms=0,
    maintenance_ms=0,
    unmeasured_ms=0,
    points=0,
    payable_points=0,
)


Ratio = Fraction | int


def ratio(part: Ratio, whole: Ratio) -> Ratio:
    """Return part ÷ whole; 0 for an empty whole. Most ratios are integers, which are much faster."""
    if not whole:
        return 0
    return Fraction(part, whole) if part % whole else part // whole


class Inputs:
    """A service's shares, one for each owner. whole_ms: the time for which it could have been enrolled."""

    def __init__(self, shares: Sequence[Share], whole_ms: int) -> None:
        self.shares = shares
        self.whole_ms = whole_ms
        self.total = joined(shares) if shares else NO_FIGURES
        self.enrolled_ms = self.total.enrolled_ms
        self.announced_ms = self.total.maintenance_ms - self.total.excused_ms
        self.enrolled = ratio(self.enrolled_ms, whole_ms)
        self.weight = ratio(self.total.weight_ms, self.enrolled_ms)  # on average

        self.is_steady = self.weight.denominator == 1  # as far as the shares show
        self.groups: set[str] = set()
        self.owners: dict[str, Ratio] = {}  # each owner's part of the time enrolled
        for share in shares:
            if enrolled_ms := share.enrolled_ms:
                self.groups.add(share.group)
                self.owners[share.owner] = ratio(enrolled_ms, self.enrolled_ms)
                if self.is_steady and share.weight_ms != self.weight * enrolled_ms:
                    self.is_steady = False

    @property
    def uptime(self) -> Ratio:
        """The part of the measured time in which it was up; 0 without any."""
        return ratio(self.total.up_ms, self.total.up_ms + self.total.down_ms)


def by_service[T: Share](shares: Iterable[T]) -> dict[str, list[T]]:
    """Return each service's shares; an empty list for any other service."""
    grouped: dict[str, list[T]] = defaultdict(list)
    for share in shares:
        grouped[share.follower].append(share)
    return grouped


def owners_of(rows: Iterable[Share | BackPay]) -> list[str]:
    """Return the owners' ids in order."""
    return sorted({row.owner for row in rows if row.owner})


def earns_nothing(shares: Sequence[Share]) -> bool:
    """Whether these are lines of a payout, and none has an amount."""
    return all(isinstance(share, Line) and is_zero(share.amount) for share in shares)


def with_points(share: Share, points: int) -> Share:
    """Return a share that is paid for so many points."""
    return replace(share, payable_points=max(0, points), corrected_points=0)


def scaled(share: Share, factor: Ratio) -> Share:
    """Return a share with so much more or less time, at the same weight and uptime."""
    figures: dict[str, Any] = {name: int(getattr(share, name) * factor) for name in _FIGURES}
    return with_points(replace(share, **figures), int(share.points_to_pay * factor))


def joined(shares: Sequence[Share]) -> Share:
    """Return the first share with the figures of all."""
    if len(shares) == 1:
        return shares[0]
    figures: dict[str, Any] = {name: sum(getattr(share, name) for share in shares) for name in _FIGURES}
    return with_points(replace(shares[0], **figures), sum(share.points_to_pay for share in shares))


def with_weight(share: Share, weight: Ratio, bonus: int = 0) -> Share:
    """Return a share with another weight. bonus: those of its points that do not follow the weight."""
    weight_ms = share.enrolled_ms * weight.numerator // weight.denominator
    points = share.points  # as they were earned, if a correction has set the weight 0
    if share.weight_ms:
        points = (share.points_to_pay - bonus) * weight_ms // share.weight_ms + bonus
    return replace(share, weight_ms=weight_ms, payable_points=max(0, points), corrected_points=0)


def without_excused_time(shares: Sequence[Share], length_ms: int) -> list[Share]:
    """Return a service's shares with so much of their excused time as downtime."""
    unexcused = []
    for share in shares:
        moved_ms = min(share.excused_ms, length_ms)
        length_ms -= moved_ms
        unexcused.append(
            replace(
                share,
                down_ms=share.down_ms + moved_ms,
                maintenance_ms=share.maintenance_ms - moved_ms,
                excused_ms=share.excused_ms - moved_ms,
            )
        )
    return unexcused


def measured_like(share: Share, other: Share, bonus: int) -> Share:
    """Return a share that was up, down and unmeasured, and earned points, as often as another."""
    times = scaled(other, ratio(share.enrolled_ms, other.enrolled_ms))
    points = share.points_to_pay
    if share.up_ms * other.enrolled_ms != other.up_ms * share.enrolled_ms:
        points = int(other.points_to_pay * ratio(share.weight_ms, other.weight_ms)) + bonus
    return with_points(
        replace(times, owner=share.owner, group=share.group, weight_ms=share.weight_ms), points
    )


def always_up(share: Share) -> Share:
    """Return a share that was up for all of its time."""
    return replace(share, up_ms=share.enrolled_ms, down_ms=0, maintenance_ms=0, excused_ms=0, unmeasured_ms=0)
