"""Each follower's time, checked against the log without the ledger's arithmetic.

up + down + maintenance + unmeasured = enrolled time, in the ledger and in MongoDB. The time that an entry
adds to a timesheet must also be of the right kind.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.measurement.uptime import DOWN, MAX_OUTAGES, UP, Timesheet
from tests.proof.simulation.checker import violated
from tests.proof.simulation.roster import FOREVER, Roster
from tests.proof.simulation.terms import Agreements, Span

DAY_MS = 86_400_000
GAP_MS = 1000  # if ~OPEN or ~CLOSE is later than this, the cluster did not measure meanwhile
TIMES = ("up_s", "down_s", "maintenance_s", "unmeasured_s")


def covered(spans: Iterable[Span], begin: int, end: int) -> int:
    """Return how much of the time from begin to end lies in at least one span."""
    total = 0
    for first, last in sorted(spans):
        first, last = max(first, begin), min(last, end)
        if first < last:
            total, begin = total + last - first, last
    return total


@dataclass(slots=True)
class Times:
    """began: when the ledger began to count. due: when the next ~OPEN or ~CLOSE is due. closed_at: by
    interval, from 1 on. finished_at: of the newest ~FINISH. timesheets: as last seen; first_seen: at which
    entry. rescheduled: the interval in which each follower was last banned, or its check was set or removed.
    uptime: each count's span, and the uptime in it."""

    roster: Roster
    terms: Agreements
    raised_at: int | None = None  # to version 9
    began: int = 0
    due: int | None = None
    gaps: list[Span] = field(default_factory=list)
    closed_at: list[int] = field(default_factory=list)
    finished_at: int = 0
    timesheets: dict[str, Timesheet] = field(default_factory=dict)
    first_seen: dict[str, int] = field(default_factory=dict)
    excused_ms: defaultdict[str, int] = field(default_factory=lambda: defaultdict(int))  # by the newest entry
    rescheduled: defaultdict[str, int] = field(default_factory=lambda: defaultdict(int))
    uptime: defaultdict[str, list[tuple[int, int, int]]] = field(default_factory=lambda: defaultdict(list))

    def take(self, words: list[bytes], at_ms: int, began: int) -> None:
        """A command is carried out. began: what the ledger has after the entry."""
        if words[0] == b"~RULES" and int(words[1]) >= 9 and self.raised_at is None:
            self.raised_at = at_ms
        elif words[0] in (b"~OPEN", b"~CLOSE"):
            self.gaps = self._gaps(at_ms)
            self.due = int(words[2]) if words[0] == b"~OPEN" else at_ms
            self.closed_at += [at_ms] * (words[0] == b"~CLOSE")
        elif words[0] == b"~FINISH":
            self.finished_at = at_ms
        elif words[:2] in ([b"FOLLOWER", b"CHECK"], [b"FOLLOWER", b"SET"]):
            self.reschedule(words[2].decode())
        if self.raised_at is not None and not self.began:
            if began != at_ms and (began or words[0] in (b"~OPEN", b"~CLOSE", b"~PIECE")):
                violated(f"time is counted from {began}, though version 9 is used from {at_ms}")
            self.began = began
            self.due = self.due or began or None

    def reschedule(self, name: str) -> None:
        """The follower's next turn may be in another interval from now on."""
        self.rescheduled[name] = len(self.closed_at) + 1

    def _gaps(self, at_ms: int) -> list[Span]:
        if self.due is not None and at_ms - self.due > GAP_MS:
            return [*self.gaps, (self.due, at_ms)]
        return self.gaps

    def enrolled_ms(self, name: str, until: int) -> int:
        """Return the follower's enrolled time from the beginning of the count to `until`."""
        return covered(self.roster.standings[name].enrolled, self.began, until)

    def count(
        self, follower: Follower, at_ms: int, *, absent: bool, judged: bool, claimed: bool
    ) -> str | None:
        """Check the time that an entry has added to a timesheet.

        absent: it could have no turns before the entry. judged: the entry has judged its turn. Returns how
        the turn was measured: up, down or unmeasured; None if the timesheet does not show that."""
        name, cases = follower.id, self.roster.cases
        if not follower.timesheet:
            return None
        new, enrolled = Timesheet.decode(follower.timesheet), self.roster.standings[name].enrolled
        old = self.timesheets.get(name) or Timesheet(max(self.began, enrolled[0][0]))
        self.timesheets[name] = new
        self.first_seen.setdefault(name, follower.applied_index)
        self._check_sums(name, new, at_ms)
        begin, end = old.until, new.until
        up, down, rest = new.up_ms - old.up_ms, new.down_ms - old.down_ms, new.maintenance_ms
        self.uptime[name] += [(begin, end, up)] * (up > 0)
        excused_ms = self.excused_ms.pop(name, 0)
        down, rest = down + excused_ms, rest - old.maintenance_ms - excused_ms
        windows, gaps = self.terms.announced[name] | self.terms.announced_to_many, self._gaps(at_ms)
        told = f"{name} gets {up} ms up, {down} down and {rest} of maintenance from {begin} to {end}"
        if min(up, down, rest, new.unmeasured_ms - old.unmeasured_ms, end - begin) < 0:
            violated(f"{told}: counted time is taken back")
        if rest > covered(windows, begin, end):
            violated(f"{told}, but it announced {windows}")
        if up + down > end - begin - covered(gaps, begin, end):
            violated(f"{told}, but no interval ran in {gaps}")
        cases["spans with a gap"] += covered(gaps, begin, end) > 0
        if old.retired or (new.retired and begin == end):
            return None
        if absent:
            cases["spans of absence"] += down > 0
            if up or down < end - begin - covered([*gaps, *windows], begin, end):
                violated(f"{told}, though it was absent")
        elif name in self.roster.named:
            return None  # a command may have counted some of the time before the turn did
        elif judged and claimed:
            return None  # so may a payout's claim, up to the end of a day or a period
        elif judged and at_ms == self.finished_at and begin < min(self.closed_at[-2:]):
            return None  # so may ~FINISH, if the follower had no turn in the interval before
        elif judged:
            return self._measured(name, told, begin, up, down, rest)
        elif (up and old.health != UP) or (down and old.health != DOWN):
            violated(f"{told}, without a turn")
        return None

    def _measured(self, name: str, told: str, begin: int, up: int, down: int, rest: int) -> str | None:
        """A turn decides all time since the last count, except for maintenance and gaps."""
        end, opened = self.closed_at[-1], self.terms.opened[len(self.closed_at)]
        windows = self.terms.spans_of(name, opened)
        if rest < covered(windows, begin, end):
            violated(f"{told}, but it was in maintenance in {windows}")
        wanted = end - begin - covered([*self.gaps, *windows], begin, end)
        if wanted <= 0:
            return None
        if (up and down) or 0 < up + down < wanted:
            violated(f"{told}, but one turn decides {wanted} ms")
        return "up" if up else "down" if down else "unmeasured"

    def _check_sums(self, name: str, timesheet: Timesheet, at_ms: int) -> None:
        counted = timesheet.up_ms + timesheet.down_ms + timesheet.maintenance_ms + timesheet.unmeasured_ms
        until = timesheet.until if self.roster.standings[name].is_enrolled else at_ms
        if not self.began or until > at_ms or counted != self.enrolled_ms(name, until):
            violated(f"{name} was enrolled for {self.enrolled_ms(name, until)} ms, but has {timesheet}")
        outages = [(each.begins_at, each.until or 0) for each in timesheet.past_outages()]
        if len(outages) < MAX_OUTAGES:
            outages += [(timesheet.since, timesheet.until)] * (timesheet.health == DOWN)
            lengths = sum(last - first for first, last in outages)
            if not lengths == covered(outages, self.began, until) == timesheet.down_ms:
                violated(f"{name} was down for {timesheet.down_ms} ms, but its outages are {outages}")

    def check_lag(self, number: int) -> None:
        """An interval is judged: no timesheet is more than one turn behind.

        A banned follower may wait for one turn more after its ban has begun or its check has changed."""
        earlier = number - self.terms.turn_every
        if not self.began or earlier < 1:
            return
        for name, standing in self.roster.standings.items():
            if standing.is_enrolled and not (standing.is_banned and self.rescheduled[name] >= earlier):
                until = self.timesheets[name].until if name in self.timesheets else self.began
                if until < self.closed_at[earlier - 1]:
                    violated(f"after interval {number} the time of {name} is counted only until {until}")

    def check_documents(
        self, reward: Mapping[str, Any], days: list[Any], outages: list[Any], corrections: list[Any]
    ) -> None:
        """MongoDB has everything up to this document of `rewards`. The lists are the follower's."""
        if "up_s" not in reward:
            if reward["applied_index"] >= self.first_seen.get(reward["_id"], FOREVER):
                violated(f"MongoDB has no time in {reward}")
            return
        name, until, updated = reward["_id"], ms_of(reward["counted_until"]), ms_of(reward["updated_at"])
        ends = [(reward, until)]
        for day in days:
            if (midnight := ms_of(day["day"]) + DAY_MS) <= updated:
                self.roster.cases["days split at midnight"] += midnight > self.began
                ends.append((day, midnight))
            elif day["applied_index"] == reward["applied_index"]:
                ends.append((day, until))
        for document, end in ends:
            if sum(round(1000 * document.get(each, 0)) for each in TIMES) != self.enrolled_ms(name, end):
                violated(f"{name} was enrolled for {self.enrolled_ms(name, end)} ms, MongoDB has {document}")
        ended = [each for each in outages if each["applied_index"] <= reward["applied_index"]]
        down_ms = sum(ms_of(each["until"]) - ms_of(each["from"]) for each in ended)
        down_ms += (until - ms_of(reward["health_since"])) * (reward["health"] == "down")
        made = [each for each in corrections if each["applied_index"] <= reward["applied_index"]]
        down_ms -= sum(ms_of(span["until"]) - ms_of(span["from"]) for each in made for span in each["spans"])
        withdrawn = (span for each in made for span in each.get("withdrawn", ()))
        down_ms += sum(ms_of(span["until"]) - ms_of(span["from"]) for span in withdrawn)
        if down_ms != round(1000 * reward["down_s"]):
            violated(f"the outages of {name} in MongoDB last {down_ms} ms, but it has {reward}")
        self.roster.cases["outages in MongoDB"] += len(ended)


def ms_of(date: datetime) -> int:
    """Return a date of MongoDB in milliseconds since the epoch."""
    return round(date.timestamp() * 1000)
