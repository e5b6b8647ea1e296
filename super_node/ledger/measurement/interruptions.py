"""Keeps an outage in one piece when the measurement is interrupted, as it is by a restart of the cluster.

Unmeasured time is not downtime, so a timesheet has one outage before it and another after it. An
*interruption* is the unmeasured span between two such parts. Pages and mails join them; no total changes.
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Iterable
from typing import Protocol

from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.measurement.uptime import DOWN, Timesheet

_SPAN = struct.Struct("<qq")


class _Span(Protocol):
    @property
    def begins_at(self) -> int: ...

    @property
    def until(self) -> int | None: ...


def interruptions_of(follower: Follower) -> list[tuple[int, int]]:
    """Return the interruptions of a follower's kept outages, oldest first."""
    return list(_SPAN.iter_unpack(follower.interruptions))


def note_interruption(follower: Follower, timesheet: Timesheet) -> None:
    """Before downtime follows unmeasured time: keep that time if downtime also came before it."""
    past = timesheet.past_spans()
    if past and past[-1][1] == timesheet.since:
        kept = [each for each in interruptions_of(follower) if past[0][1] <= each[0] < timesheet.since]
        kept.append((timesheet.since, timesheet.until))
        follower.interruptions = b"".join(_SPAN.pack(*each) for each in kept)


def rejoin(follower: Follower, timesheet: Timesheet) -> None:
    """After an excuse is undone: make the current outage continue the part that the excuse had cut off.

    MongoDB has that part as an ended outage, so the parts stay, with an interruption of no length."""
    past = timesheet.past_spans()
    if timesheet.health == DOWN and past and past[-1][1] == timesheet.since:
        spans = sorted({*interruptions_of(follower), (timesheet.since, timesheet.since)})
        follower.interruptions = b"".join(_SPAN.pack(*span) for span in spans)


def downtime_ms(begin: int, end: int, interruptions: Iterable[tuple[int, int]]) -> int:
    """Return the length of a whole outage without its interruptions."""
    return end - begin - sum(last - first for first, last in interruptions if begin <= first and last <= end)


def joined[Part: _Span](
    parts: Iterable[Part], interruptions: Collection[tuple[int, int]]
) -> list[list[Part]]:
    """Return the parts of each outage. Both the argument and the result have the oldest first."""
    outages: list[list[Part]] = []
    for part in parts:
        if outages and (outages[-1][-1].until, part.begins_at) in interruptions:
            outages[-1].append(part)
        else:
            outages.append([part])
    return outages


def whole_outages(follower: Follower, timesheet: Timesheet) -> list[tuple[int, int | None]]:
    """Return when each kept outage began and ended, oldest first. The current outage has no end."""
    resumed = {end: begin for begin, end in interruptions_of(follower)}
    current = [(timesheet.since, None)] if timesheet.health == DOWN else []
    outages: list[tuple[int, int | None]] = []
    for begin, end in (*timesheet.past_spans(), *current):
        continues = outages and outages[-1][1] == resumed.get(begin)
        outages.append((outages.pop()[0] if continues else begin, end))
    return outages


def health_since(follower: Follower, timesheet: Timesheet) -> int:
    """Return when the current health began. An outage begins with its first part."""
    if follower.interruptions and timesheet.health == DOWN:
        return whole_outages(follower, timesheet)[-1][0]
    return timesheet.since
