"""Reads reports and the followers' history from MongoDB.

The collection `days` has each follower's running totals at the end of each day (UTC). The result of a period
is therefore the difference between two documents. A correction that excuses downtime after a day has ended is
applied to that day's document when the document is read.

If MongoDB was disabled at a midnight, the totals at that midnight are unknown. No report begins or ends there.
"""

from __future__ import annotations

import csv
import io
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy
from datetime import UTC, datetime, timedelta
from itertools import chain, pairwise, takewhile
from typing import Any, NamedTuple

from super_node.database import driver
from super_node.database.client import Connection, DatabaseConfigError, Document, new_client
from super_node.database.documents import plain, spans_of, to_date, totals_of
from super_node.database.driver import ASCENDING, DESCENDING
from super_node.database.faults import brief, fault_of
from super_node.database.queries import Query, run_together
from super_node.ledger.enrollment.followers import TurnOutcome
from super_node.ledger.enrollment.tenure_spans import ALWAYS, Tenure
from super_node.ledger.measurement.uptime import Totals, overlap_ms, percent, without
from super_node.ledger.points.claims import claim_state
from super_node.runtime.program import PROGRAM
from super_node.settings import DatabaseSettings, redact_uri

DAY = timedelta(days=1)
DISABLED = "this needs MongoDB, but database.enabled is false"
AWAY_S = 5.0  # after a failure MongoDB counts as away so long: nobody waits for it
CHECKPOINT_S = 2.0
_FIRST_DAY = datetime(2000, 1, 1, tzinfo=UTC)  # no cluster is older
_CHUNK = 1000  # the number of followers in one query
RECORD_KINDS = ("adjustments", "bans", "claims")
_SUMS = ("earned", "penalties", "adjusted", "claimed")
_TURNS = ("answered", "missed", "excused")
_NOT_SUMMED = ("follower", "uptime_percent", "unmeasured_percent", "uptime_basis")
# The basis of an uptime: measured time, the counts of turns from before release 0.9.0, or both.
BY_TIME, BY_TURNS, MIXED = "time", "turns", "mixed"
UNTIMED_NOTE = (
    "for the days before the upgrade to 0.9.0, the uptime is computed from answered and missed turns"
)
# Matches the followers whose time the ledger still counts. A full ledger stops counting the time of an absent
# follower that has never earned points.
_COUNTED = {"retired": False, "$or": [{"state": "active"}, {"earned": {"$gt": 0}}]}
_PAUSES = Query("pauses", {}, "from")
_NOTHING: Document = dict.fromkeys(("amount", *_SUMS, *_TURNS), 0)
_UPTIME_FIELDS = {"_id": 0} | dict.fromkeys(
    ("node", "day", "up_s", "down_s", "maintenance_s", "untimed", "answered", "missed"), 1
)


class ReportError(Exception):
    """A report cannot be made, because MongoDB is unreachable or inconsistent. The message has the cause."""


class DatabaseUnreachableError(ReportError):
    """MongoDB is unreachable. The message has MongoDB's address, so show visitors `public` instead."""

    public = "MongoDB does not respond"


class DisabledError(ReportError):
    """The cluster runs without MongoDB."""


class RefusalError(DatabaseUnreachableError):
    """MongoDB rejects this client, for example because of its login."""

    public = f"MongoDB rejects this node: `{PROGRAM} rewards` shows the operator why"


class FollowerReport(NamedTuple):
    """One follower's line in the report of a period.

    opening + earned − penalties + adjusted − claimed = closing"""

    follower: str
    turns: int
    answered: int
    missed: int
    excused: int
    banned_s: int
    uptime_percent: float | None  # None if nothing was measured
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
    unmeasured_percent: float | None = None  # the unmeasured share of the four times above
    uptime_basis: str = BY_TIME

    @property
    def points(self) -> int:
        """The follower's net points in the period, before any claim."""
        return self.earned - self.penalties + self.adjusted

    def checked(self) -> FollowerReport:
        """Return this line. Raises ReportError if its sums do not add up."""
        due = self.opening + self.points - self.claimed
        if due != self.closing:
            raise ReportError(f"{self.follower}: the balance is {self.closing}, but its sums give {due}")
        return self


class Report(NamedTuple):
    """The report of a period."""

    until: datetime | None  # when the last interval in MongoDB ended
    lines: Iterator[FollowerReport]
    warnings: list[str]  # each names data that the lines do not include


class FollowerRecord(NamedTuple):
    """One follower's history."""

    periods: list[FollowerReport]  # empty if MongoDB does not have the follower
    # The newest documents of each of RECORD_KINDS, with times in ms since the epoch. A claim also has the
    # state of its payment.
    newest: dict[str, list[Document]]


def lines_as_csv(lines: Iterable[FollowerReport], *, all_columns: bool) -> Iterator[str]:
    """Return the lines of a CSV report.

    By default the last column is `closing`, because programs written for release 0.1.0 expect that."""
    width = len(FollowerReport._fields) if all_columns else FollowerReport._fields.index("closing") + 1
    return to_csv(FollowerReport._fields[:width], (line[:width] for line in lines))


def total(lines: Iterable[FollowerReport]) -> FollowerReport:
    """Return the sum of the lines. Raises ReportError if its sums do not add up."""
    sums: Document = {name: 0 for name in FollowerReport._fields if name not in _NOT_SUMMED}
    bases = set()
    for line in lines:
        bases.add(line.uptime_basis)
        for name in sums:
            sums[name] += getattr(line, name)

    sums |= {name: round(float(sums[name]), 3) for name in Totals().seconds()}
    basis = MIXED if len(bases) > 1 else next(iter(bases), BY_TIME)
    return FollowerReport(follower="all", uptime_percent=None, uptime_basis=basis, **sums).checked()


def notes(period: str, together: FollowerReport, warnings: Sequence[str] = ()) -> list[tuple[str, str | int]]:
    """What a spreadsheet says of its lines: from when they are, and their sums."""
    sums = [(name, value) for name, value in together._asdict().items() if isinstance(value, int)]
    return [
        ("period", period),
        *sums,
        *(("warning", each) for each in warnings),
        *([("uptime", UNTIMED_NOTE)] if together.uptime_basis != BY_TIME else []),
    ]


def midnight(at: datetime) -> datetime:
    """Return the start of the UTC day that contains a moment."""
    return at.astimezone(UTC).replace(hour=0, minute=0, second=0, microsecond=0)


class Records:
    """Reads the history in one database. Any thread may use it.

    Every method may wait for MongoDB, and may raise ReportError. It also raises ReportError if the database
    belongs to a cluster with another name or id. An empty `cluster_name` or `cluster_id` is not compared.

    MongoDB may be far away, so queries that do not depend on each other are sent together."""

    def __init__(
        self,
        settings: DatabaseSettings,
        cluster_name: str = "",
        cluster_id: Callable[[], str] = str,
        is_enabled: Callable[[], bool] = lambda: True,
    ) -> None:
        self._settings = settings
        self.is_enabled = is_enabled
        self._cluster_name, self._cluster_id = cluster_name, cluster_id
        self._connection = Connection(settings.uri, lambda: new_client(settings.uri))
        self._lock = threading.Lock()
        self._away_until, self._problem = 0.0, DatabaseUnreachableError()

    def close(self) -> None:
        """Close the connections."""
        self._connection.close()

    def has_all_until(self, end: datetime) -> bool:
        """Return whether MongoDB has every change from before `end`.

        That is so if the checkpoint covers a later change, and every follower's time is counted up to `end`.
        The checkpoint is written after the changes, so this method waits briefly for it."""
        deadline = time.monotonic() + CHECKPOINT_S
        own = {"_id": self._cluster_name} if self._cluster_name else {}
        (later,) = self._ask(Query("rewards", {"updated_at": {"$gte": end}}, limit=1))
        while later:
            (checkpoints,) = self._ask(Query("projection", own, limit=1))
            if checkpoints and checkpoints[0]["applied_index"] >= later[0]["applied_index"]:
                (behind,) = self._ask(Query("rewards", {"counted_until": {"$lt": end}, **_COUNTED}, limit=1))
                return not behind
            if time.monotonic() >= deadline:
                break
            time.sleep(0.05)
        return False

    def report(self, begin: datetime, end: datetime, *, members: bool = True) -> Report:
        """Return the report from one midnight to another. `lines` describes the arguments."""
        newest, followers, pauses, checkpoints = self._ask(
            Query("summary", {}, "-closed_at", 1),
            _followers_after("", members),
            _PAUSES,
            Query("projection", {}),
        )
        written = max((each["applied_index"] for each in checkpoints), default=0)
        if any(written < each["applied_index"] for each in pauses):
            raise ReportError("MongoDB is still being filled after database.enabled was set: try again later")
        warnings = [
            _check_pause(each, begin, end) for each in pauses if each["from"] < end and begin <= each["until"]
        ]
        lines = self._lines(followers, max(begin, _FIRST_DAY), end, members)
        return Report(newest[0]["closed_at"] if newest else None, lines, warnings)

    def lines(self, begin: datetime, end: datetime, *, members: bool = True) -> Iterator[FollowerReport]:
        """Yield a line for each follower that had time, turns or points in a period, in order of name.

        `begin` and `end` must be midnights. `members` includes the cluster's own nodes."""
        return self.report(begin, end, members=members).lines

    def _lines(
        self, followers: list[Document], begin: datetime, end: datetime, members: bool
    ) -> Iterator[FollowerReport]:
        """Yield the lines, a chunk at a time. `followers` is the first chunk."""
        now = min(end, datetime.now(UTC))
        while names := [each["_id"] for each in followers]:
            some = _between(names)
            bans, first_days, last_days, corrections, followers = self._ask(
                Query("bans", {"node": some, "from": {"$lt": now}, "until": {"$gt": begin}}),
                _last_days(some, begin),
                _last_days(some, end),
                _corrections(some, begin),
                _followers_after(names[-1], members),
            )
            banned, corrected = _by_follower(bans), _by_follower(corrections)
            before, after = ({each["node"]: each for each in days} for days in (first_days, last_days))
            for name in filter(after.__contains__, names):
                old = _corrected(before.get(name, _NOTHING), corrected.get(name, ()), begin)
                new = _corrected(after[name], corrected.get(name, ()), end)
                line = _line(name, old, new, _banned_s(banned.get(name, ()), begin, now))
                if line.turns or line.unmeasured_percent is not None or any(line[7:13]):
                    yield line

    def record(
        self, name: str, lengths: Sequence[int], count: int, tenure: Tenure = ALWAYS
    ) -> FollowerRecord:
        """Return one follower's results over its most recent days, and its newest documents.

        `lengths` are numbers of days in ascending order, and include today. `count` is the number of
        documents of each kind. `tenure` limits the result to the time in which one owner had the follower, so
        a length that reaches further back is left out."""
        begins = [midnight(datetime.now(UTC)) - (length - 1) * DAY for length in lengths]
        own, shown = {"node": name}, [{"$project": {"node": 0, "applied_index": 0}}]
        pauses, days, corrections, *found = self._ask(
            _PAUSES,
            # A follower has at most one document a day, so this many reach back far enough.
            Query("days", own, "-day", max(lengths) + 1),
            _corrections(name, min(begins)),
            Query("adjustments", own | _within(tenure, "at"), "-at", count, shown),
            Query("bans", own | _within(tenure, "from"), "-from", count, shown),
            Query("claims", own | _claims_within(tenure), "-at", count, shown),
        )
        begins = [each for each in begins if plain(each) > tenure.spans[-1][0]]
        begins = list(takewhile(lambda each: not _is_paused(pauses, each), begins))
        before = [next((each for each in days if each["day"] < begin), _NOTHING) for begin in begins]
        before = [_corrected(day, corrections, begin) for day, begin in zip(before, begins, strict=True)]
        newest = dict(zip(RECORD_KINDS, found, strict=True))
        if newest["claims"]:
            self._add_payments(name, newest["claims"])
        return FollowerRecord(
            [_line(name, old, days[0]) for old in before] if days else [],
            {kind: [_with_id(each) for each in documents] for kind, documents in newest.items()},
        )

    def daily_uptime(
        self, names: Sequence[str], begin: datetime, count: int
    ) -> dict[str, list[tuple[int, int]]]:
        """Return each follower's milliseconds up and down on each of `count` days from a midnight on."""
        dates, before = [begin + n * DAY for n in range(count)], begin - DAY
        stored: dict[str, dict[datetime, Document]] = {name: {} for name in names}
        some, fields = {"$in": names}, {"$project": _UPTIME_FIELDS}
        pauses, within, earlier, found = self._ask(
            _PAUSES,
            Query("days", {"node": some, "day": {"$gte": begin, "$lte": dates[-1]}}, then=[fields]),
            _last_days(some, begin),
            _corrections(some, begin),
        )
        for each in (*within, *earlier):
            stored[each["node"]][max(each["day"], before)] = each
        corrections = _by_follower(found)
        unknown = [_is_paused(pauses, each) or _is_paused(pauses, each + DAY) for each in dates]
        uptimes = {}
        for name, days in stored.items():
            times = _daily_uptime(days, [before, *dates], corrections.get(name, []))
            uptimes[name] = [(0, 0) if unknown[at] else each for at, each in enumerate(times)]
        return uptimes

    def _add_payments(self, name: str, claims: Sequence[Document]) -> None:
        """Add `paid_at`, `undone_at` and `state` to a follower's claims. Only an OwnClaim has `owner`."""
        names = [each["payout"] for each in claims if each.get("payout")]
        own = {"node": name, "id": {"$in": [each["_id"]["claim"] for each in claims if "owner" in each]}}
        found, paid = self._ask(Query("payouts", {"_id": {"$in": names}}), Query("paid_claims", own))
        payouts, marks = {each["_id"]: each for each in found}, {each["id"]: each["at"] for each in paid}
        for each in claims:
            payout = payouts.get(each.setdefault("payout", ""), {})
            paid_at = marks.get(each["_id"]["claim"], payout.get("paid_at"))
            undone_at = payout.get("undone_at")
            is_tracked = each.pop("owner", None) is not None or each["payout"]
            state = claim_state(each["amount"], plain(paid_at), plain(undone_at)) if is_tracked else None
            each |= {"paid_at": paid_at, "undone_at": undone_at, "state": state}

    def turns(self, name: str, before: int, count: int, tenure: Tenure = ALWAYS) -> list[Document]:
        """Return a follower's last `count` turns before the interval with the number `before`, newest first.

        The turns have the same form as the recent turns that ~FOLLOWER returns from the ledger."""
        earlier = {"node": name, "interval": {"$lt": before}} | _within(tenure, "opened_at", "closed_at")
        (documents,) = self._ask(Query("intervals", earlier, "-interval", count))

        excused = [turn["interval"] for turn in documents if turn["outcome"] == TurnOutcome.EXCUSED]
        summaries = self._ask(Query("summary", {"_id": {"$in": excused}}))[0] if excused else []
        excuses = {summary["_id"]: summary["excuse"] for summary in summaries}

        return [
            {
                **{
                    field: plain(turn[field])
                    for field in ("interval", "outcome", "delta", "opened_at", "closed_at")
                },
                "balance": int(turn["amount"]),
                "excuse": turn.get("excuse", excuses.get(turn["interval"])),
                "why": turn.get("why"),
                "seen": plain(turn.get("seen", [])),
            }
            for turn in documents
        ]

    def probes(self, name: str, begin_ms: int, end_ms: int, count: int) -> list[Document]:
        """Return `opened_at` and `seen` of the probed turns among a time span's first and last `count`."""
        within = {"node": name, "opened_at": {"$gte": to_date(begin_ms), "$lt": to_date(end_ms)}}
        first, last = self._ask(*(Query("intervals", within, by, count) for by in ("interval", "-interval")))
        probed = (each for each in (*first, *last) if each.get("seen"))
        return [{field: plain(each[field]) for field in ("opened_at", "seen")} for each in probed]

    def outages(
        self, names: Sequence[str], begin_ms: int, end_ms: int
    ) -> dict[str, list[tuple[int, int, str]]]:
        """Return each follower's ended outages that overlap a time span, as (from, until, reason).

        The outages are as they were measured, without corrections."""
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
        """Return each follower's excused spans, from the corrections made between two moments.

        If `last_ms` is None, the latest corrections count too."""
        found: dict[str, list[tuple[int, int]]] = {}
        made = {"$gte": to_date(since_ms)} | ({} if last_ms is None else {"$lte": to_date(last_ms)})
        documents = self._of_followers("corrections", names, {"at": made})

        for each in sorted(documents, key=lambda each: each["applied_index"]):
            spans = found.setdefault(each["node"], [])
            spans += spans_of(each)
            if withdrawn := spans_of(each, "withdrawn"):
                spans[:] = list(without(spans, withdrawn))
        return found

    def _of_followers(self, collection: str, names: Sequence[str], query: Document) -> Iterator[Document]:
        for at in range(0, len(names), _CHUNK):
            yield from self._ask(Query(collection, {"node": {"$in": names[at : at + _CHUNK]}, **query}))[0]

    def _client(self) -> driver.MongoClient[Document]:
        with self._lock:
            return self._connection.client()

    def audit(self, before: int, count: int) -> list[Document]:
        """Return the audit entries before a serial number, newest first. Times are in ms."""
        (found,) = self._ask(Query("audit", {"_id": {"$lt": before}}, "-_id", count))
        return [plain(each) for each in found]

    def _ask(self, *queries: Query) -> list[list[Document]]:
        """Return the documents of each query. The same round trip checks which cluster owns the database."""
        if not self.is_enabled():
            raise DisabledError(DISABLED)
        if time.monotonic() < self._away_until:
            raise copy(self._problem)

        try:
            database = self._client()[self._settings.name]
            checkpoints, *found = run_together(database, [Query("projection", {}), *queries])
        except DatabaseConfigError as problem:
            raise ReportError(str(problem)) from problem
        except driver.errors.PyMongoError as problem:
            who = f"MongoDB at {redact_uri(self._settings.uri)}"
            fault = fault_of(problem, self._client())
            if fault.state == "refused":
                self._problem = RefusalError(f"{who} {fault.what} – {fault.fix}")
            else:
                self._problem = DatabaseUnreachableError(f"{who} does not respond: {brief(problem)}")
            self._away_until = time.monotonic() + AWAY_S
            raise copy(self._problem) from problem

        self._check_owner(checkpoints)
        return found

    def _check_owner(self, checkpoints: Iterable[Document]) -> None:
        """Raise ReportError if the database belongs to another cluster. Releases before 0.3.0 wrote no id."""
        if not self._cluster_name:
            return
        name, cluster_id = self._cluster_name, self._cluster_id()
        owners = {each["_id"]: each.get("cluster_id") for each in checkpoints}
        if owners and name not in owners:
            owner = f"of the cluster {min(owners)}, not of {name}"
        elif cluster_id and owners.get(name, cluster_id) not in (None, cluster_id):
            owner = f"of another cluster named {name}: its id is {owners[name]}, this one's {cluster_id}"
        else:
            return

        fix = "set database.name in config.yaml to a database that only this cluster uses"
        raise ReportError(f"the database {self._settings.name} holds the ledger {owner}; {fix}")


def _is_paused(pauses: Iterable[Document], at: datetime) -> bool:
    return any(each["from"] < at <= each["until"] for each in pauses)


def _check_pause(pause: Document, begin: datetime, end: datetime) -> str:
    """Return the warning for a report that contains a time during which MongoDB was disabled.

    Raises ReportError if the report begins or ends during that time."""
    span = f"from {pause['from']:%Y-%m-%d %H:%M} to {pause['until']:%Y-%m-%d %H:%M} UTC"
    cause = f"MongoDB has no history {span}, because database.enabled was false"
    if _is_paused([pause], begin) or _is_paused([pause], end):
        raise ReportError(f"{cause}: report all of those days or none, or use `{PROGRAM} rewards --period`")
    return f"{cause}: the totals include that time, but not its bans or its corrections of earlier days"


def _followers_after(name: str, members: bool) -> Query:
    """Return the query for the next chunk of followers' ids. `members` includes the cluster's own nodes."""
    kinds = {} if members else {"kind": "outside"}
    return Query("rewards", {"_id": {"$gt": name}, **kinds}, "_id", _CHUNK, [{"$project": {"_id": 1}}])


def _within(tenure: Tenure, *fields: str) -> Document:
    """Return the condition that the dates in these fields lie in one span of a tenure."""
    if tenure == ALWAYS:
        return {}
    spans = ({"$gt": to_date(begin), "$lt": to_date(end)} for begin, end in tenure.spans)
    return {"$or": [dict.fromkeys(fields, each) for each in spans]}


def _claims_within(tenure: Tenure) -> Document:
    """Return the condition that matches one owner's claims.

    The time alone is not enough: a former owner's points can be claimed during this owner's tenure."""
    if tenure == ALWAYS:
        return {}
    own = {"owner": {"$in": [tenure.owner, "", None]}, "payout": {"$nin": tenure.other_payouts}}
    return own | _within(tenure, "at")


def _corrections(some: Document | str, since: datetime) -> Query:
    """Return the query for the followers' corrections that were made at or after a moment."""
    return Query("corrections", {"node": some, "at": {"$gte": since}})


def _last_days(some: Document, until: datetime) -> Query:
    """Return the query for each follower's last document of `days` before a midnight."""
    newest: list[Document] = [
        {"$sort": {"node": ASCENDING, "day": DESCENDING}},
        {"$group": {"_id": "$node", "day": {"$first": "$$ROOT"}}},
        {"$replaceRoot": {"newRoot": "$day"}},
    ]
    return Query("days", {"node": some, "day": {"$lt": until}}, then=newest)


def _by_follower(documents: Iterable[Document]) -> dict[str, list[Document]]:
    found: dict[str, list[Document]] = {}
    for each in documents:
        found.setdefault(each["node"], []).append(each)
    return found


def _banned_s(bans: Iterable[Document], begin: datetime, end: datetime) -> int:
    """Return how many seconds of these bans lie between `begin` and `end`."""
    return sum(int((min(each["until"], end) - max(each["from"], begin)).total_seconds()) for each in bans)


def _with_id(document: Document) -> Document:
    """Convert a claim, adjustment or ban to the ledger's types, and replace its `_id` with its own `id`."""
    key = document.pop("_id")
    shown = {field: plain(value) for field, value in document.items()}
    return shown | {"id": key.get("claim") or key.get("adjust")}


def _between(names: Sequence[str]) -> Document:
    """Return a condition for the range that contains the names. An index finds that faster than a list."""
    return {"$gte": min(names, default=""), "$lte": max(names, default="")}


def _corrected(day: Document, corrections: Iterable[Document], until: datetime) -> Document:
    """Return a document of `days` with the corrections applied that were made at or after `until`.

    `day` is the follower's last document before the midnight `until`. Excused time counts as maintenance."""
    if "down_s" not in day:
        return day
    excused_ms = sum(
        overlap_ms(spans_of(each), plain(until)) - overlap_ms(spans_of(each, "withdrawn"), plain(until))
        for each in corrections
        if each["at"] >= until
    )
    excused_s = max(-day["maintenance_s"], min(excused_ms / 1000, day["down_s"]))
    return day | {"down_s": day["down_s"] - excused_s, "maintenance_s": day["maintenance_s"] + excused_s}


def _line(name: str, old: Document, new: Document, banned_s: int = 0) -> FollowerReport:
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
    return FollowerReport(
        name, answered + missed + excused, answered, missed, excused, banned_s, **fields
    ).checked()


def _daily_uptime(
    days: dict[datetime, Document], dates: Sequence[datetime], corrections: Sequence[Document]
) -> list[tuple[int, int]]:
    """Return the ms up and down on each date except the first. Untimed turns count as they do in _line."""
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
    """Return the day's totals of answered and missed turns from before release 0.9.0 began to count time."""
    turns = day.get("untimed", day) or _NOTHING
    return turns["answered"], turns["missed"]


def to_csv(head: Sequence[str], rows: Iterable[Sequence[Any]]) -> Iterator[str]:
    """Yield the lines of a CSV file for programs.

    For people, use to_xlsx: a spreadsheet changes names such as 0042 when it opens a CSV file."""
    for row in chain([head], rows):
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerow(row)
        yield text.getvalue()
