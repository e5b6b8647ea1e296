"""The inputs of one service's pay in one period, and the shares that other inputs would give."""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction
from typing import Any

from msgspec.structs import replace

from super_node.ledger.money.payments import Share

_FIGURES = ("weight_ms", "up_ms", "down_ms", "maintenance_ms", "unmeasured_ms", "excused_ms", "points")


class Inputs:
    """A service's shares, one for each owner. whole_ms: the time for which it could have been enrolled."""

    def __init__(self, shares: Sequence[Share], whole_ms: int) -> None:
        self.shares = shares
        self.whole_ms = whole_ms or 1
        self.timed = [share for share in shares if share.enrolled_ms]
        self.enrolled_ms = sum(share.enrolled_ms for share in shares)

    def total(self, figure: str) -> int:
        """Return the sum of one field of the shares."""
        return sum(getattr(share, figure) for share in self.shares)

    @property
    def weight(self) -> Fraction:
        """The average weight."""
        return Fraction(self.total("weight_ms"), self.enrolled_ms or 1)

    @property
    def enrolled(self) -> Fraction:
        """The part of the period in which it was enrolled."""
        return Fraction(self.enrolled_ms, self.whole_ms)

    @property
    def owners(self) -> dict[str, Fraction]:
        """Each owner's part of the time enrolled."""
        return {share.owner: Fraction(share.enrolled_ms, self.enrolled_ms) for share in self.timed}

    @property
    def announced_ms(self) -> int:
        """The maintenance that is not excused downtime."""
        return self.total("maintenance_ms") - self.total("excused_ms")


def with_points(share: Share, points: int) -> Share:
    """Return a share that is paid for so many points."""
    return replace(share, payable_points=max(0, points), corrected_points=0)


def scaled(share: Share, factor: Fraction) -> Share:
    """Return a share with so much more or less time, at the same weight and uptime."""
    figures: dict[str, Any] = {name: int(getattr(share, name) * factor) for name in _FIGURES}
    return with_points(replace(share, **figures), int(share.points_to_pay * factor))


def joined(shares: Sequence[Share]) -> Share:
    """Return the first share with the figures of all."""
    figures: dict[str, Any] = {name: sum(getattr(share, name) for share in shares) for name in _FIGURES}
    return with_points(replace(shares[0], **figures), sum(share.points_to_pay for share in shares))


def with_weight(share: Share, weight: Fraction, bonus: int = 0) -> Share:
    """Return a share with another weight. bonus: those of its points that do not follow the weight."""
    weight_ms = int(weight * share.enrolled_ms)
    points = share.points  # as they were earned, if a correction has set the weight 0
    if share.weight_ms:
        points = (share.points_to_pay - bonus) * weight_ms // share.weight_ms + bonus
    return with_points(replace(share, weight_ms=weight_ms), points)


def without_excuses(share: Share) -> Share:
    """Return a share whose excused time is downtime."""
    excused_ms = share.excused_ms
    return replace(
        share,
        down_ms=share.down_ms + excused_ms,
        maintenance_ms=share.maintenance_ms - excused_ms,
        excused_ms=0,
    )


def always_up(share: Share) -> Share:
    """Return a share that was up for all of its time."""
    return replace(share, up_ms=share.enrolled_ms, down_ms=0, maintenance_ms=0, excused_ms=0, unmeasured_ms=0)
