"""A follower's response times of the last day, packed as points, the oldest first."""

from __future__ import annotations

import struct
from typing import Final

_DAY_MS: Final = 86_400_000
_QUARTER_MS: Final = 900_000
_MAX_TURNS: Final = 0xFFFF  # in a point
# A point has its start time, the counts of all, missed and timed turns, and the total and longest time in ms.
_POINT: Final = struct.Struct("<qHHHIH")
_SIZE: Final = _POINT.size
_unpack_begin: Final = struct.Struct("<q").unpack_from
_unpack: Final = _POINT.unpack_from
_pack: Final = _POINT.pack


def with_turn(points: bytes, at_ms: int, missed: bool, took_ms: int | None) -> bytes:
    """Return the points with one more turn.

    A point covers a quarter of an hour. The first points cover less, so that a new service has a chart."""
    begins_at = at_ms
    turns = 0
    misses = 0
    timed = 0
    sum_ms = 0
    longest_ms = 0

    # Drop the points that are a day old, and continue the newest point if it has room.
    while points:
        age_ms: int = at_ms - _unpack_begin(points)[0]
        if age_ms < _DAY_MS:
            newest: tuple[int, int, int, int, int, int] = _unpack(points, -_SIZE)
            newest_age_ms = at_ms - newest[0]
            newest_turns = newest[1]
            if newest_age_ms <= min(_QUARTER_MS, age_ms // 16) and newest_turns < _MAX_TURNS:
                points = points[:-_SIZE]
                begins_at, turns, misses, timed, sum_ms, longest_ms = newest
            break
        points = points[_SIZE:]

    turns += 1
    if missed:
        misses += 1
    if took_ms is not None:
        timed += 1
        sum_ms += took_ms
        longest_ms = max(longest_ms, took_ms)
    return points + _pack(begins_at, turns, misses, timed, sum_ms, longest_ms)


def recent_ms(points: bytes) -> int | None:
    """Return the mean response time of the newest point."""
    timed, sum_ms = _unpack(points, -_SIZE)[3:5] if points else (0, 0)
    return _mean(sum_ms, timed)


def mean_of_day(points: bytes, day: int) -> int | None:
    """Return the mean response time of the points that began on a day."""
    all_ms = all_timed = 0
    for at_ms, _, _, timed, sum_ms, _ in _POINT.iter_unpack(points):
        if day <= at_ms < day + _DAY_MS:
            all_ms += sum_ms
            all_timed += timed
    return _mean(all_ms, all_timed)


def last_day(points: bytes, now_ms: int) -> list[dict[str, int | None]]:
    """Return the points as replies have them."""
    return [
        {
            "at": at_ms,
            "turns": turns,
            "missed": missed,
            "mean_ms": _mean(sum_ms, timed),
            "longest_ms": longest_ms if timed else None,
        }
        for at_ms, turns, missed, timed, sum_ms, longest_ms in _POINT.iter_unpack(points)
        if at_ms > now_ms - _DAY_MS
    ]


def _mean(sum_ms: int, timed: int) -> int | None:
    return (sum_ms + timed // 2) // timed if timed else None
