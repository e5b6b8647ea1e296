"""Who earned what on which days, read from MongoDB: the collection `days` holds each follower's sums as they
were at the end of each day (UTC), so that what a period brought is the difference of two documents.
A correction that was made after such a day is applied to its document when it is read.
"""

from __future__ import annotations

import csv
import io
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from datetime import UTC, datetime, timedelta
from itertools import chain, pairwise
from typing import Any, NamedTuple

from pymongo import ASCENDING, DESCENDING, MongoClient
from pymongo.collection import Collection
from pymongo.errors import PyMongoError

from database.client import Connection, DatabaseConfigError, Document, new_client
from database.documents import plain, spans_of, to_date, totals_of
from database.faults import brief, fault_of
from ledger.claims import payment_state
from ledger.uptime import Totals, overlap_ms, percent
from runtime.program import PROGRAM
from settings import DatabaseSettings, redact_uri

DAY = timedelta(days=1)
AWAY_S = 5.0  # after a failure MongoDB counts as away so long: nobody waits for it
CHECKPOINT_S = 2.0
_FIRST_DAY = datetime(2000, 1, 1, tzinfo=UTC)  # no cluster is older
_CHUNK = 1000  # followers asked for at once
_SUMS = ("earned", "penalties", "adjusted", "claimed")
_TURNS = ("answered", "missed", "excused")
_NOT_SUMMED = ("follower", "uptime_percent", "unmeasured_percent", "uptime_basis")
# What an uptime is computed from: counted time, the turns of days before the upgrade to 0.9.0, or both.
BY_TIME, BY_TURNS, MIXED = "time", "turns", "mixed"
UNTIMED_NOTE = (
    "for the days before the upgrade to 0.9.0, the uptime is computed from answered and missed turns"
)
# Followers whose time the ledger keeps counting. A full ledger skips absent ones that never earned points.
_COUNTED = {"retired": False, "$or": [{"state": "active"}, {"earned": {"$gt": 0}}]}
_NOTHING: Document = dict.fromkeys(("amount", *_SUMS, *_TURNS), 0)
_UPTIME_FIELDS = {"_id": 0} | dict.fromkeys(
    ("node", "day", "up_s", "down_s", "maintenance_s", "untimed", "answered", "missed"), 1
)


class ReportError(Exception):
    """There is no report: MongoDB is away, or has what contradicts itself. The text says which."""


class AwayError(ReportError):
    """MongoDB does not answer. The text has its address, which is not for everybody."""

    public = "MongoDB does not answer"


class RefusalError(AwayError):
    """MongoDB does not let this client read."""

    public = f"MongoDB refuses this node: `{PROGRAM} rewards` tells its operator why"


class Line(NamedTuple):
    """One follower in a period. opening + earned − penalties + adjusted − claimed = closing."""

    follower: str
    turns: int
    answered: int
    missed: int
    excused: int
    banned_s: int
    uptime_percent: float | None  # None: nothing was measured
    opening: int
    earned: int
    penalties: int
    adjusted: int
    claimed: int
    closing: int
    up_s: float = 0.0
    down_s: float = 0.0
    maintenance_s: float = 0.0
    unmeasured_s: float = 0.0
    unmeasured_percent: float | None = None  # of the four times together
    uptime_basis: str = BY_TIME

    @property
    def points(self) -> int:
        """What the period brought, whatever was paid out."""
        return self.earned - self.penalties + self.adjusted

    def checked(self) -> Line:
        """The line, if its sums add up. Raises ReportError."""
        due = self.opening + self.points - self.claimed
        if due != self.closing:
            raise ReportError(f"{self.follower}: the balance is {self.closing}, but its sums give {due}")
        return self


def lines_as_csv(lines: Iterable[Line], *, all_columns: bool) -> Iterator[str]:
    """Return the lines of a CSV report. By default it ends with `closing`, as programs expect since 0.1.0."""
    width = len(Line._fields) if all_columns else Line._fields.index("closing") + 1
    return to_csv(Line._fields[:width], (line[:width] for line in lines))


def total(lines: Iterable[Line]) -> Line:
    """All lines as one. Raises ReportError if its sums do not add up."""
    sums: Document = {name: 0 for name in Line._fields if name not in _NOT_SUMMED}
    bases = set()
    for line in lines:
        bases.add(line.uptime_basis)
        for name in sums:
            sums[name] += getattr(line, name)
    sums |= {name: round(float(sums[name]), 3) for name in Totals().seconds()}
    basis = MIXED if len(bases) > 1 else next(iter(bases), BY_TIME)
    return Line(follower="all", uptime_percent=None, uptime_basis=basis, **sums).checked()


def notes(period: str, together: Line) -> list[tuple[str, str | int]]:
    """What a spreadsheet says of its lines: from when they are, and their sums."""
    sums = [(name, value) for name, value in together._asdict().items() if isinstance(value, int)]
    return [
        ("period", period),
        *sums,
        *([("uptime", UNTIMED_NOTE)] if together.uptime_basis != BY_TIME else []),
    ]


def midnight(at: datetime) -> datetime:
    """When that day began, UTC."""
    return at.astimezone(UTC).replace(hour=0, minute=0, second=0, microsecond=0)


class Records:
    """Reads one database. Any thread. Every method may wait for MongoDB, and raise ReportError: also if the
    database holds the ledger of another cluster than the one of this name and id. "": nobody knows it."""

    def __init__(
        self, settings: DatabaseSettings, cluster_name: str = "", cluster_id: Callable[[], str] = str
    ) -> None:
        self._settings = settings
        self._cluster_name, self._cluster_id = cluster_name, cluster_id
        self._connection = Connection(settings.uri, lambda: new_client(settings.uri))
        self._lock = threading.Lock()
        self._away_until, self._problem = 0.0, AwayError()

    def close(self) -> None:
        """End the connections."""
        self._connection.close()

    def written_until(self) -> datetime | None:
        """When the last interval ended of which MongoDB knows."""
        with self._asking():
            newest = self._in("summary").find_one(sort=[("closed_at", DESCENDING)])
        return None if newest is None else newest["closed_at"]

    def has_all_until(self, end: datetime) -> bool:
        """Whether MongoDB has every change from before end: so it is once the checkpoint vouches for a later
        one, and every follower's time is counted that far. Waits a little for a checkpoint that is just to be
        written."""
        deadline = time.monotonic() + CHECKPOINT_S
        own = {"_id": self._cluster_name} if self._cluster_name else {}
        with self._asking():
            later = self._in("rewards").find_one({"updated_at": {"$gte": end}})
            while later is not None and time.monotonic() < deadline:
                checkpoint = self._in("projection").find_one(own)
                if checkpoint is not None and checkpoint["applied_index"] >= later["applied_index"]:
                    return self._in("rewards").find_one({"counted_until": {"$lt": end}, **_COUNTED}) is None
                time.sleep(0.05)
        return False

    def lines(self, begin: datetime, end: datetime, *, members: bool = True) -> Iterator[Line]:
        """Each follower that had time, turns or points from begin to end, both midnights, by name.
        members: with the cluster's own nodes."""
        begin, now = max(begin, _FIRST_DAY), min(end, datetime.now(UTC))
        with self._asking():
            kinds = {} if members else {"kind": "outside"}
            everybody = self._in("rewards").find(kinds, {"_id": 1}).sort("_id", ASCENDING)
            for some in _chunks(everybody):
                names = [each["_id"] for each in some]
                banned = self._banned_s(names, begin, now)
                for name, (old, new) in self._changes(names, begin, end).items():
                    line = _line(name, old, new, banned.get(name, 0))
                    if line.turns or line.unmeasured_percent is not None or any(line[7:13]):
                        yield line

    def latest(self, name: str, lengths: Sequence[int]) -> list[Line]:
        """One follower in the last so many days, today included; [] if MongoDB does not know it."""
        with self._asking():
            # There is a document a day at most, so these reach as far back as is needed.
            newest_first = self._in("days").find({"node": name}).sort("day", DESCENDING)
            days = list(newest_first.limit(max(lengths) + 1))
            begins = [midnight(datetime.now(UTC)) - (length - 1) * DAY for length in lengths]
            corrections = self._corrections([name], min(begins)).get(name, [])
        before = [next((each for each in days if each["day"] < begin), _NOTHING) for begin in begins]
        before = [_corrected(day, corrections, begin) for day, begin in zip(before, begins, strict=True)]
        return [_line(name, old, days[0]) for old in before] if days else []

    def daily_uptime(
        self, names: Sequence[str], begin: datetime, count: int
    ) -> dict[str, list[tuple[int, int]]]:
        """Return each follower's milliseconds up and down on each of `count` days from a midnight on."""
        dates, before = [begin + n * DAY for n in range(count)], begin - DAY
        stored: dict[str, dict[datetime, Document]] = {name: {} for name in names}
        with self._asking():
            wanted = {"node": {"$in": names}, "day": {"$gte": before, "$lte": dates[-1]}}
            for each in self._in("days").find(wanted, _UPTIME_FIELDS):
                stored[each["node"]][each["day"]] = each
            others = [name for name in names if before not in stored[name]]
            for name, each in (self._newest_before({"$in": others}, begin) if others else {}).items():
                stored[name][before] = each
            corrections = self._corrections(names, begin)
        return {
            name: _daily_uptime(days, [before, *dates], corrections.get(name, []))
            for name, days in stored.items()
        }

    def newest(self, collection: str, name: str, count: int) -> list[Document]:
        """The last so many bans, claims or adjustments of one follower; times in ms since the epoch. A
        claim also has the state of its payment."""
        with self._asking():
            at = "from" if collection == "bans" else "at"
            found = self._in(collection).find({"node": name}, {"node": 0, "applied_index": 0})
            documents = list(found.sort(at, DESCENDING).limit(count))
            if collection == "claims":
                self._add_payments(name, documents)
        for each in documents:
            key = each.pop("_id")
            each["id"] = key.get("claim") or key.get("adjust")
        return [{field: plain(value) for field, value in each.items()} for each in documents]

    def _add_payments(self, name: str, claims: Sequence[Document]) -> None:
        """Add `paid_at`, `undone_at` and `state` to a follower's claims. Only an OwnClaim has `owner`."""
        names = [each["payout"] for each in claims if each.get("payout")]
        payouts = {each["_id"]: each for each in self._in("payouts").find({"_id": {"$in": names}})}
        own = {"node": name, "id": {"$in": [each["_id"]["claim"] for each in claims if "owner" in each]}}
        marks = {each["id"]: each["at"] for each in self._in("paid_claims").find(own)}
        for each in claims:
            payout = payouts.get(each.setdefault("payout", ""), {})
            paid_at = marks.get(each["_id"]["claim"], payout.get("paid_at"))
            undone_at = payout.get("undone_at")
            is_tracked = each.pop("owner", None) is not None or each["payout"]
            state = payment_state(each["amount"], plain(paid_at), plain(undone_at)) if is_tracked else None
            each |= {"paid_at": paid_at, "undone_at": undone_at, "state": state}

    def turns(self, name: str, before: int, count: int) -> list[Document]:
        """The last so many turns of one follower in earlier intervals than that, newest first, as ~FOLLOWER
        tells those that the ledger keeps."""
        with self._asking():
            found = self._in("intervals").find({"node": name, "interval": {"$lt": before}})
            documents = list(found.sort("interval", DESCENDING).limit(count))
            excused = [each["interval"] for each in documents if each["outcome"] == "excused"]
            summaries = self._in("summary").find({"_id": {"$in": excused}})
            excuses = {each["_id"]: each["excuse"] for each in summaries}
        return [
            {
                **{
                    field: plain(each[field])
                    for field in ("interval", "outcome", "delta", "opened_at", "closed_at")
                },
                "balance": int(each["amount"]),
                "excuse": each.get("excuse", excuses.get(each["interval"])),
                "why": each.get("why"),
                "seen": plain(each.get("seen", [])),
            }
            for each in documents
        ]

    def outages(
        self, names: Sequence[str], begin_ms: int, end_ms: int
    ) -> dict[str, list[tuple[int, int, str]]]:
        """Return each follower's ended outages that reach into that time: from, until and the reason.

        They are as they were measured, without corrections."""
        found: dict[str, list[tuple[int, int, str]]] = {}
        overlapping = {"from": {"$lt": to_date(end_ms)}, "until": {"$gt": to_date(begin_ms)}}
        for each in self._of_followers("outages", names, overlapping):
            found.setdefault(each["node"], []).append(
                (plain(each["from"]), plain(each["until"]), each["reason"])
            )
        return found

    def excused(
        self, names: Sequence[str], since_ms: int, last_ms: int | None
    ) -> dict[str, list[tuple[int, int]]]:
        """Return each follower's spans in the corrections from since_ms to last_ms (None: now)."""
        found: dict[str, list[tuple[int, int]]] = {}
        made = {"$gte": to_date(since_ms)} | ({} if last_ms is None else {"$lte": to_date(last_ms)})
        for each in self._of_followers("corrections", names, {"at": made}):
            found.setdefault(each["node"], []).extend(spans_of(each))
        return found

    def _of_followers(self, collection: str, names: Sequence[str], query: Document) -> Iterator[Document]:
        with self._asking():
            for at in range(0, len(names), _CHUNK):
                yield from self._in(collection).find({"node": {"$in": names[at : at + _CHUNK]}, **query})

    def _client(self) -> MongoClient[Document]:
        with self._lock:
            return self._connection.client()

    def _in(self, collection: str) -> Collection[Document]:
        return self._client()[self._settings.name][collection]

    @contextmanager
    def _asking(self) -> Iterator[None]:
        if time.monotonic() < self._away_until:
            raise copy(self._problem)
        try:
            self._check_owner()
            yield
        except DatabaseConfigError as problem:
            raise ReportError(str(problem)) from problem
        except PyMongoError as problem:
            who = f"MongoDB at {redact_uri(self._settings.uri)}"
            fault = fault_of(problem, self._client())
            if fault.state == "refused":
                self._problem = RefusalError(f"{who} {fault.what} – {fault.cure}")
            else:
                self._problem = AwayError(f"{who} does not answer: {brief(problem)}")
            self._away_until = time.monotonic() + AWAY_S
            raise copy(self._problem) from problem

    def _check_owner(self) -> None:
        """Raises ReportError if another cluster writes here. Releases before 0.3.0 wrote no id."""
        if not self._cluster_name:
            return
        name, cluster_id = self._cluster_name, self._cluster_id()
        owners = {each["_id"]: each.get("cluster_id") for each in self._in("projection").find()}
        if owners and name not in owners:
            owner = f"of the cluster {min(owners)}, not of {name}"
        elif cluster_id and owners.get(name, cluster_id) not in (None, cluster_id):
            owner = f"of another cluster named {name}: its id is {owners[name]}, this one's {cluster_id}"
        else:
            return
        cure = "set database.name in config.yaml to a database of this cluster's own"
        raise ReportError(f"the database {self._settings.name} holds the ledger {owner}; {cure}")

    def _changes(
        self, names: Sequence[str], begin: datetime, end: datetime
    ) -> dict[str, tuple[Document, Document]]:
        """The sums of each when the period began and when it ended."""
        before, after = self._last_day(names, begin), self._last_day(names, end)
        for name, corrections in self._corrections(names, begin).items():
            for days, at in ((before, begin), (after, end)):
                if name in days:
                    days[name] = _corrected(days[name], corrections, at)
        return {name: (before.get(name, _NOTHING), after[name]) for name in names if name in after}

    def _corrections(self, names: Sequence[str], since: datetime) -> dict[str, list[Document]]:
        """Return each follower's corrections that were made from that moment on."""
        found: dict[str, list[Document]] = {}
        for each in self._in("corrections").find({"node": _between(names), "at": {"$gte": since}}):
            found.setdefault(each["node"], []).append(each)
        return found

    def _last_day(self, names: Sequence[str], until: datetime) -> dict[str, Document]:
        """The last document of each from before that midnight: most have one of the day before it."""
        days = self._in("days")
        found = {each["node"]: each for each in days.find({"node": _between(names), "day": until - DAY})}
        others = [name for name in names if name not in found]
        some = _between(others) if len(others) > len(names) // 2 else {"$in": others}
        return found | self._newest_before(some, until) if others else found

    def _newest_before(self, some: Document, until: datetime) -> dict[str, Document]:
        """Return the last document of `days` before a midnight, for the followers that `some` selects."""
        newest: list[Document] = [
            {"$match": {"node": some, "day": {"$lt": until}}},
            {"$sort": {"node": ASCENDING, "day": DESCENDING}},
            {"$group": {"_id": "$node", "day": {"$first": "$$ROOT"}}},
        ]
        return {each["_id"]: each["day"] for each in self._in("days").aggregate(newest)}

    def _banned_s(self, names: Sequence[str], begin: datetime, end: datetime) -> dict[str, int]:
        """For how long each was banned from begin to end."""
        found: dict[str, int] = {}
        overlaps = {"node": _between(names), "from": {"$lt": end}, "until": {"$gt": begin}}
        for each in self._in("bans").find(overlaps):
            length = min(each["until"], end) - max(each["from"], begin)
            found[each["node"]] = found.get(each["node"], 0) + int(length.total_seconds())
        return found


def _between(names: Sequence[str]) -> Document:
    """From the first name to the last. An index finds a range sooner than many single names."""
    return {"$gte": min(names, default=""), "$lte": max(names, default="")}


def _corrected(day: Document, corrections: Iterable[Document], until: datetime) -> Document:
    """Return the last document before a midnight, with the corrections that were made after that."""
    if "down_s" not in day:
        return day
    later = (span for each in corrections if each["at"] >= until for span in spans_of(each))
    excused_s = min(overlap_ms(later, plain(until)) / 1000, day["down_s"])
    return day | {"down_s": day["down_s"] - excused_s, "maintenance_s": day["maintenance_s"] + excused_s}


def _line(name: str, old: Document, new: Document, banned_s: int = 0) -> Line:
    """The line between two documents of `days`."""
    answered, missed, excused = (new[each] - old[each] for each in _TURNS)
    before, after = totals_of(old) or Totals(), totals_of(new) or Totals()
    time = Totals(
        after.up_ms - before.up_ms,
        after.down_ms - before.down_ms,
        after.maintenance_ms - before.maintenance_ms,
        after.unmeasured_ms - before.unmeasured_ms,
    )
    fields: Document = time.shown()
    hits, misses = (late - early for early, late in zip(_untimed(old), _untimed(new), strict=True))
    if hits or misses:
        turn_ms = after.untimed.turn_ms if after.untimed else 1
        fields["uptime_percent"] = percent(time.up_ms + hits * turn_ms, time.down_ms + misses * turn_ms)
        fields["uptime_basis"] = MIXED if time.up_ms or time.down_ms else BY_TURNS
    fields |= {each: new[each] - old[each] for each in _SUMS}
    fields |= {"opening": int(old["amount"]), "closing": int(new["amount"])}
    return Line(name, answered + missed + excused, answered, missed, excused, banned_s, **fields).checked()


def _daily_uptime(
    days: dict[datetime, Document], dates: Sequence[datetime], corrections: Sequence[Document]
) -> list[tuple[int, int]]:
    """Return the time up and down on each date but the first. Untimed turns count as in _line."""
    untimed = days[max(days)].get("untimed") if days else None
    turn_ms = untimed["turn_ms"] if untimed else 1
    totals, stored = [], _NOTHING
    for date in dates:
        stored = days.get(date, stored)
        day = (
            _corrected(stored, corrections, stored["day"] + DAY)
            if corrections and "day" in stored
            else stored
        )
        hits, misses = _untimed(day)
        up_ms, down_ms = round(1000 * day.get("up_s", 0)), round(1000 * day.get("down_s", 0))
        totals.append((up_ms + hits * turn_ms, down_ms + misses * turn_ms))
    return [(max(0, new[0] - old[0]), max(0, new[1] - old[1])) for old, new in pairwise(totals)]


def _untimed(day: Document) -> tuple[int, int]:
    """Return how many turns a follower had answered and missed, up to that day, before time was counted."""
    turns = day.get("untimed", day) or _NOTHING
    return turns["answered"], turns["missed"]


def _chunks(found: Iterable[Document]) -> Iterator[list[Document]]:
    some: list[Document] = []
    for each in found:
        some.append(each)
        if len(some) == _CHUNK:
            yield some
            some = []
    if some:
        yield some


def to_csv(head: Sequence[str], rows: Iterable[Sequence[Any]]) -> Iterator[str]:
    """The lines of a CSV file for programs. People get to_xlsx: a spreadsheet changes names in a CSV file."""
    for row in chain([head], rows):
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerow(row)
        yield text.getvalue()
