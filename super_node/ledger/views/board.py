"""The board: an immutable view of every service's health, which the pages and the metrics read.

fleet/board.py makes one on the worker. Any thread may read it. It is not replicated.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import cache

import msgspec

from super_node.ledger.enrollment.followers import ACTIVE, KEPT_OUTCOMES, OUTSIDE, Follower, TurnOutcome
from super_node.ledger.enrollment.roster import why_not_up
from super_node.ledger.enrollment.terms import Away, Terms, Window
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.interruptions import downtime_ms, health_since, interruptions_of
from super_node.ledger.measurement.response_times import recent_ms
from super_node.ledger.measurement.uptime import HEALTH_NAMES, UP, Timesheet, Totals
from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import Plan
from super_node.ledger.money.tally import period_times
from super_node.ledger.notification.announcements import Announcement
from super_node.ledger.state import Ledger

RETIRED = "retired"
_BY_OUTCOME: dict[str, str] = {TurnOutcome.HIT: "up", TurnOutcome.MISSED: "down"}


class BoardRow(msgspec.Struct, frozen=True, gc=False):
    """One service. health: one of HEALTH_NAMES, or RETIRED. since: None until the ledger counts time.
    why: the reason if it is not up. times: in the running period. response_ms: its recent mean while up."""

    id: str
    name: str
    owner: str
    group: str
    health: str
    since: int | None
    why: str | None
    times: Totals
    response_ms: int | None
    follower: Follower  # a copy
    away: Sequence[Away]
    absent_turns: int = 0  # that it would have had since it left or was banned
    owned_since: int = 0
    own_away: Sequence[Away] = ()  # the part of `away` that the service or its owner has announced
    corrections: Sequence[Correction] = ()

    @property
    def timesheet(self) -> Timesheet:
        """The follower's timesheet; an empty one if no time has been counted yet."""
        return Timesheet.decode(self.follower.timesheet) if self.follower.timesheet else Timesheet(0)

    def lasted_ms(self, at_ms: int) -> int | None:
        """Return how long it has had its health. An outage does not include the time without checks."""
        if self.since is None:
            return None
        return downtime_ms(self.since, max(at_ms, self.since), interruptions_of(self.follower))

    def history(self) -> list[str]:
        """Return the health at each of the latest turns, oldest first. An excused turn may be downtime."""
        timesheet = self.timesheet
        outages = timesheet.past_spans() + ([(timesheet.since, timesheet.until)] if timesheet.outage else [])

        def excused(at_ms: int) -> str:
            if any(begin < at_ms <= end for begin, end in outages):
                return "down"
            in_window = any(each.begins_at < at_ms <= each.until for each in self.away)
            return "maintenance" if in_window else "unknown"

        turns = reversed(self.follower.latest_outcomes())
        had = [_BY_OUTCOME.get(each.outcome) or excused(each.closed_at) for each in turns]
        return (had + ["down"] * min(self.absent_turns, KEPT_OUTCOMES))[-KEPT_OUTCOMES:]


class Summary(msgspec.Struct):
    """The sums of some rows. counts: by health. The times leave retired services out."""

    counts: dict[str, int] = msgspec.field(default_factory=lambda: dict.fromkeys((*HEALTH_NAMES, RETIRED), 0))
    times: Totals = Totals()

    def add(self, rows: Iterable[BoardRow]) -> Summary:
        """Add these rows, and return the summary."""
        counts = self.counts
        up_ms = self.times.up_ms
        down_ms = self.times.down_ms
        maintenance_ms = self.times.maintenance_ms
        unmeasured_ms = self.times.unmeasured_ms

        for row in rows:
            counts[row.health] += 1
            if row.health != RETIRED:
                times = row.times
                up_ms += times.up_ms
                down_ms += times.down_ms
                maintenance_ms += times.maintenance_ms
                unmeasured_ms += times.unmeasured_ms

        self.times = Totals(up_ms, down_ms, maintenance_ms, unmeasured_ms)
        return self


class Board(msgspec.Struct, frozen=True, eq=False):
    """at: the log's time. period: the running one. rows: in join order, without the cluster's members.
    made_s: when the scan ended, by the monotonic clock. cpu_s: what it took."""

    at: int
    period: Period | None
    rows: Sequence[BoardRow]
    summary: Summary
    made_s: float = 0.0
    cpu_s: float = 0.0
    plan: Plan | None = None  # of the running period
    owner_names: Mapping[str, str] = {}  # by id, of the owners in the rows that have a name
    announcements: Sequence[Announcement] = ()  # newest first
    windows: Sequence[Window] = ()
    unmeasured: Mapping[str, Sequence[str]] = {}  # by cause, some of the services that cannot be measured


def rows_of(
    ledger: Ledger, followers: Iterable[Follower], period: Period | None, at_ms: int
) -> Iterator[BoardRow]:
    """Yield the rows of those followers that are not members of the cluster."""
    counts_time = bool(ledger.timeline.began)
    all_terms = ledger.terms
    trails = ledger.trails
    corrections = ledger.corrections.by_follower
    windows_of_group = cache(lambda group: all_terms.away_of("", Terms("", group=group), 0, at_ms + 1))
    with_own_window = {window.follower for window in all_terms.windows.values()}

    for follower in followers:
        if follower.kind != OUTSIDE:
            continue
        follower_id = follower.id
        timesheet = ledger.timesheet_of(follower)
        terms = all_terms.of(follower_id)
        trail = trails.get(follower_id)

        if terms.away or follower_id in with_own_window:
            windows = all_terms.away_of(follower_id, terms, 0, at_ms + 1)
        else:
            windows = windows_of_group(terms.group)

        since = None
        why = None
        if counts_time:
            health = RETIRED if timesheet.retired else HEALTH_NAMES[timesheet.health]
            since = health_since(follower, timesheet)
            if timesheet.health != UP:
                why = why_not_up(ledger, follower, timesheet)
        else:
            health = _by_last_turn(follower)

        for window in windows:  # maintenance shows as soon as it begins, before its time is counted
            if window.begins_at <= at_ms < window.until and health not in (RETIRED, "maintenance"):
                health = "maintenance"
                since = window.begins_at
                why = window.reason

        times = period_times(follower, timesheet, period) if period else timesheet.totals
        response_ms = None
        if trail and health == "up" and terms.check:
            response_ms = recent_ms(trail.points)

        absent_turns = _absent_turns(ledger, follower, timesheet, at_ms) if health == "down" else 0

        # Keyword arguments would slow down the scan of a large fleet.
        yield BoardRow(
            follower_id,
            terms.name or follower_id,
            terms.owner,
            terms.group,
            health,
            since,
            why,
            times,
            response_ms,
            copy(follower),
            windows,
            absent_turns,
            terms.owned_since,
            terms.away,
            corrections.get(follower_id, ()),
        )


def _absent_turns(ledger: Ledger, follower: Follower, timesheet: Timesheet, at_ms: int) -> int:
    if ledger.policy is None or counting.absence_of(ledger, follower) is None:
        return 0
    turn_ms = ledger.policy.interval_ms * ledger.policy.turn_every
    return 1 + max(0, at_ms - max(follower.judged_at, timesheet.since)) // turn_ms


def _by_last_turn(follower: Follower) -> str:
    """Return the health of a follower while some nodes run a release that does not count time."""
    if follower.state != ACTIVE:
        return "down"
    return next((_BY_OUTCOME.get(each.outcome, "unknown") for each in follower.latest_outcomes(1)), "unknown")
