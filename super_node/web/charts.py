"""The figures and the geometry of the charts that templates/charts.html draws as SVG."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from functools import lru_cache
from itertools import groupby
from typing import NamedTuple

from super_node.ledger.enrollment.followers import KEPT_OUTCOMES
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.views.follower_replies import DayUptime, ResponseTiming
from super_node.raft.text.formatting import counted

_WIDTH, _HEIGHT = 1000, 100
_MIN_WIDTH = 6  # a narrower column can vanish on a phone
_SPANS_S = (20, 60, 240, 600, 1800, 3600, 7200, 21600, 43200, 86400)  # their halves are round too
_CHECK_WORDS = {"up": "up", "down": "down", "maintenance": "in maintenance", "unknown": "without a result"}
_CHECK_CLASSES = {"up": "hit", "down": "missed", "maintenance": "maintenance", "unknown": "excused"}


@lru_cache(maxsize=256)
def day_name(at_ms: int) -> str:
    """Return a day (UTC) as in "3 Nov"."""
    return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%-d %b}"


def check_strip(history: Sequence[str]) -> tuple[str, list[tuple[str, str]]]:
    """Return a service's latest checks in words, and the class and the path of each run of equal bars."""
    runs = []
    x = 0
    for health, checks in groupby([*["unknown"] * (KEPT_OUTCOMES - len(history)), *history]):
        width = 5 * len(list(checks))
        runs.append((_CHECK_CLASSES[health], f"M{x} 1h{width - 1}"))
        x += width

    if not history:
        return "No check yet", runs
    sums = [f"{history.count(health)} {word}" for health, word in _CHECK_WORDS.items() if health in history]
    return f"Last {counted(len(history), 'check')}: {', '.join(sums)}", runs


class TimeChart(NamedTuple):
    """Response times from left to right. columns: each with its end. top_ms: the end of the scale."""

    begins_at: int
    until: int
    columns: Sequence[tuple[ResponseTiming, float]]
    top_ms: int

    @classmethod
    def of_turns(
        cls, points: Sequence[ResponseTiming], now_ms: int, turn_ms: int, limit_ms: int
    ) -> TimeChart:
        """Return the last day, or less for a new service."""
        until = max(now_ms, points[-1].at + 1)
        span_s = next((each for each in _SPANS_S if until - points[0].at <= 1000 * each), _SPANS_S[-1])
        ends = [*(each.at for each in points[1:]), until]
        # A column is as wide as its turns took, so time without probes stays empty.
        columns = [
            (each, each.at + 0.9 * min(end - each.at, each.turns * turn_ms))
            for each, end in zip(points, ends, strict=True)
        ]
        return cls(until - 1000 * span_s, until, columns, _top_ms(points, limit_ms))

    @classmethod
    def of_days(cls, days: Sequence[DayUptime], limit_ms: int) -> TimeChart:
        """Return a column for each day's mean."""
        points = [
            ResponseTiming(each.day, 1, 0, each.mean_ms, None) for each in days if each.mean_ms is not None
        ]
        columns = [(each, each.at + 0.8 * DAY_MS) for each in points]
        return cls(days[0].day, days[-1].day + DAY_MS, columns, _top_ms(points, limit_ms))

    def total(self) -> ResponseTiming:
        """Return all columns as one."""
        points = [each for each, _ in self.columns]
        timed_turns = sum(each.turns for each in points if each.mean_ms is not None)
        all_ms = sum(each.turns * (each.mean_ms or 0) for each in points)
        return ResponseTiming(
            points[0].at,
            sum(each.turns for each in points),
            sum(each.missed for each in points),
            round(all_ms / timed_turns) if timed_turns else None,
            max(each.longest_ms or each.mean_ms or 0 for each in points),
        )

    def across(self, begin: float, end: float) -> tuple[float, float]:
        """Return the x and the width of a span of time."""
        scale = _WIDTH / (self.until - self.begins_at)
        left, right = (min(max(scale * (each - self.begins_at), 0), _WIDTH) for each in (begin, end))
        width = max(right - left, _MIN_WIDTH)
        return round(min(left, _WIDTH - width), 1), round(width, 1)

    def height(self, ms: int) -> int:
        """Return the height of a response time."""
        return min(max(round(_HEIGHT * ms / self.top_ms), 1), _HEIGHT)


def _top_ms(points: Sequence[ResponseTiming], limit_ms: int) -> int:
    """Return a round end for the scale. Neither one slow turn nor a generous limit flattens the columns."""
    slowest = max((each.mean_ms or 0 for each in points), default=0)
    longest = max((each.longest_ms or 0 for each in points), default=0)
    needed = max(slowest, min(longest, 4 * slowest), limit_ms * 11 // 10 if limit_ms <= 10 * slowest else 0)
    power: int = 10 ** (len(str(needed)) - 1)
    return next(each * power for each in (2, 4, 6, 8, 10) if each * power >= needed)
