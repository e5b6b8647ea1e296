"""The replies to the INTERVAL commands and to ~INTERVALS."""

from __future__ import annotations

import msgspec


class IntervalInfo(msgspec.Struct, gc=False, kw_only=True):
    """The reply to INTERVAL CURRENT and INTERVAL SHOW. The optional fields are None until it has closed."""

    interval: int
    opened_at: int
    due_at: int
    closed_at: int | None = None
    leader: int
    term: int
    expected: int
    answered: int
    missed: int | None = None
    excused: int | None = None
    excuse: str | None = None


class ListedInterval(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """The outcomes of the turns in a closed interval."""

    interval: int
    opened_at: int
    closed_at: int
    leader: int
    hit: int
    missed: int
    excused: int
    excuse: str | None


class IntervalsPage(msgspec.Struct):
    """A page of ~INTERVALS, newest first. before: selects the next page; None on the last page."""

    before: int | None
    intervals: list[ListedInterval]
