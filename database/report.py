"""Reads reports and the history of the scored services from MongoDB.

In this file, a *follower* is always a service that the cluster scores, and has nothing to do with the Raft
role. A document has the service's name in its field `node`. The cluster also scores its own members, under
names such as "node-1". Time is divided into numbered *intervals*, of one minute by default. A follower's
*turn* is its one test in an interval, and ends as answered (which earns points), missed or excused.

These are the main collections. docs/reference/mongodb.md has all collections and their fields.

    rewards       each follower's current state; `amount` is its balance in points
    days          each follower's running totals at the end of each day (UTC) on which the follower changed
    intervals     one document for each turn
    summary       one document for each interval
    claims        withdrawals of points from a balance, so that the points can be paid as money
    adjustments   manual changes to a balance
    bans          the times during which a follower was not scored, for example after too many missed turns
    corrections   spans of past downtime that an operator has excused, or whose excuse was withdrawn
    pauses        the times during which the cluster did not write to MongoDB (database.enabled was false)
    projection    the *checkpoint*, which has the Raft log index up to which MongoDB is complete

A report subtracts two documents of `days`. For March, it subtracts the last document before 1 March from the
last document before 1 April. So a report cannot begin or end at a midnight that lies in a pause.

A correction made on 10 March for an outage on 3 March is included in the documents of `days` from 10 March
on. The earlier documents are never updated, so _corrected() adjusts their values after they are read.
"""

from __future__ import annotations

import csv
import io
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy
from datetime import UTC, datetime, timedelta
from itertools import chain, pairwise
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
FAIL_FAST_S = 5.0  # for this long after a failure, queries fail at once instead of waiting for MongoDB
CHECKPOINT_WAIT_S = 2.0  # how long has_all_until waits for the next checkpoint
_FIRST_DAY = datetime(2000, 1, 1, tzinfo=UTC)  # no cluster is older
_CHUNK = 1000  # the number of followers in one query
RECORD_KINDS = ("adjustments", "bans", "claims")
# The fields of `days` that are running totals of points, of turns, and of seconds.
_SUMS = ("earned", "penalties", "adjusted", "claimed")
_TURNS = ("answered", "missed", "excused")
_TIMES = tuple(Totals().seconds())  # up_s, down_s, maintenance_s and unmeasured_s
_NOT_SUMMED = ("follower", "uptime_percent", "unmeasured_percent", "uptime_basis")
# The values of FollowerReport.uptime_basis. Since release 0.9.0, uptime is computed from the measured time.
# Earlier releases only counted turns, which are called *untimed* turns. MIXED means that a period has both.
BY_TIME = "time"
BY_TURNS = "turns"
MIXED = "mixed"
UNTIMED_NOTE = (
    "for the days before the upgrade to 0.9.0, the uptime is computed from answered and missed turns"
)
# Matches the followers that are not retired, and that are active or have earned points. The cluster always
# counts their uptime. It may stop counting for the others, so has_all_until must not wait for those.
_COUNTED = {"retired": False, "$or": [{"state": "active"}, {"earned": {"$gt": 0}}]}
_PAUSES = Query("pauses", {}, "from")
_NO_TOTALS: Document = dict.fromkeys(("amount", *_SUMS, *_TURNS), 0)  # the totals before the first day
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
    excused: int  # the turns that were not scored, for example during maintenance
    banned_s: int
    uptime_percent: float | None  # None if nothing was measured
    opening: int  # the balance in points at the start of the period
    earned: int
    penalties: int
    adjusted: int
    claimed: int
    closing: int  # the balance at the end of the period
    up_s: float = 0.0
    down_s: float = 0.0
    maintenance_s: float = 0.0
    unmeasured_s: float = 0.0
    # 100 × unmeasured_s ÷ (up_s + down_s + maintenance_s + unmeasured_s), or None if no time was counted
    unmeasured_percent: float | None = None
    uptime_basis: str = BY_TIME

    @property
    def points(self) -> int:
        """The follower's net points in the period, before any claim."""
        return self.earned - self.penalties + self.adjusted

    def checked(self) -> FollowerReport:
        """Return this line. Raises ReportError if it violates the equation in the class's docstring."""
        expected = self.opening + self.points - self.claimed
        if expected != self.closing:
            raise ReportError(f"{self.follower}: the balance is {self.closing}, but its sums give {expected}")
        return self


class Report(NamedTuple):
    """The report of a period."""

    until: datetime | None  # when the last interval in MongoDB ended
    lines: Iterator[FollowerReport]
    warnings: list[str]  # one for each pause within the period; it names the data that the lines lack


class FollowerRecord(NamedTuple):
    """One follower's history."""

    # One result for each length given to Records.record. Empty if MongoDB does not have the follower.
    periods: list[FollowerReport]
    # The newest documents of each collection in RECORD_KINDS, with times in ms since the epoch. A claim also
    # has the state of its payment.
    newest: dict[str, list[Document]]


def lines_as_csv(lines: Iterable[FollowerReport], *, all_columns: bool) -> Iterator[str]:
    """Return the lines of a CSV report.

    Unless `all_columns` is true, the columns end with `closing`."""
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

    sums |= {name: round(float(sums[name]), 3) for name in _TIMES}
    basis = MIXED if len(bases) > 1 else next(iter(bases), BY_TIME)
    return FollowerReport(follower="all", uptime_percent=None, uptime_basis=basis, **sums).checked()


def notes(period: str, summed: FollowerReport, warnings: Sequence[str] = ()) -> list[tuple[str, str | int]]:
    """Return the labels and values for a spreadsheet's notes: the period, the sums and the warnings."""
    rows: list[tuple[str, str | int]] = [("period", period)]
    rows += [(name, value) for name, value in summed._asdict().items() if isinstance(value, int)]
    rows += [("warning", warning) for warning in warnings]
    if summed.uptime_basis != BY_TIME:
        rows.append(("uptime", UNTIMED_NOTE))
    return rows


def midnight(at: datetime) -> datetime:
    """Return the start of the UTC day that contains a moment."""
    return at.astimezone(UTC).replace(hour=0, minute=0, second=0, microsecond=0)


class Records:
    """Reads the history in one database. Any thread may use it.

    Every method that reads may block on MongoDB. It raises ReportError if MongoDB fails, or if the database
    belongs to another cluster than the one that `cluster_name` and `cluster_id()` identify. If the name is
    empty, neither is checked. If the id is empty, only the name is checked.

    MongoDB may be far away, so queries that do not depend on each other are sent together."""

    def __init__(
        self,
        settings: DatabaseSettings,
        cluster_name: str = "",
        cluster_id: Callable[[], str] = lambda: "",
        is_enabled: Callable[[], bool] = lambda: True,
    ) -> None:
        self._settings = settings
        self.is_enabled = is_enabled
        self._cluster_name = cluster_name
        self._cluster_id = cluster_id
        self._connection = Connection(settings.uri, lambda: new_client(settings.uri))
        self._lock = threading.Lock()
        self._retry_at_s = 0.0  # until this monotonic time, queries fail with _last_error
        self._last_error = DatabaseUnreachableError()

    def close(self) -> None:
        """Close the connections."""
        self._connection.close()

    def has_all_until(self, end: datetime) -> bool:
        """Return whether MongoDB has every change from before `end`.

        Changes reach MongoDB in the order of the Raft log. So MongoDB has all changes from before `end` if
        its checkpoint covers any change made at or after `end`. Without a later change, there is no proof,
        and the result is False. The checkpoint is written after the changes, so this method waits up to
        CHECKPOINT_WAIT_S for it.

        The result is also False while a follower's uptime has not been counted up to `end`."""
        deadline = time.monotonic() + CHECKPOINT_WAIT_S
        of_cluster = {"_id": self._cluster_name} if self._cluster_name else {}
        (later_changes,) = self._query(Query("rewards", {"updated_at": {"$gte": end}}, limit=1))
        while later_changes:
            (checkpoints,) = self._query(Query("projection", of_cluster, limit=1))
            if checkpoints and checkpoints[0]["applied_index"] >= later_changes[0]["applied_index"]:
                (behind,) = self._query(
                    Query("rewards", {"counted_until": {"$lt": end}, **_COUNTED}, limit=1)
                )
                return not behind
            if time.monotonic() >= deadline:
                break
            time.sleep(0.05)
        return False

    def report(self, begin: datetime, end: datetime, *, members: bool = True) -> Report:
        """Return the report from the midnight `begin` to the midnight `end`.

        If `members` is false, the cluster's own nodes are left out."""
        newest, followers, pauses, checkpoints = self._query(
            Query("summary", {}, "-closed_at", 1),
            _followers_after("", members),
            _PAUSES,
            Query("projection", {}),
        )

        checkpoint_index = max((checkpoint["applied_index"] for checkpoint in checkpoints), default=0)
        # After a pause, the leader writes its whole state again. The checkpoint passes the pause only then.
        if any(checkpoint_index < pause["applied_index"] for pause in pauses):
            raise ReportError("MongoDB is still being filled after database.enabled was set: try again later")

        overlapping = (pause for pause in pauses if pause["from"] < end and begin <= pause["until"])
        warnings = [_check_pause(pause, begin, end) for pause in overlapping]
        lines = self._lines(followers, max(begin, _FIRST_DAY), end, members)
        return Report(newest[0]["closed_at"] if newest else None, lines, warnings)

    def lines(self, begin: datetime, end: datetime, *, members: bool = True) -> Iterator[FollowerReport]:
        """Yield a line for each follower that had time, turns or points in a period, in order of name.

        The arguments are the same as for report()."""
        return self.report(begin, end, members=members).lines

    def _lines(
        self, followers: list[Document], begin: datetime, end: datetime, members: bool
    ) -> Iterator[FollowerReport]:
        """Yield the report's lines, reading _CHUNK followers at a time. `followers` is the first chunk."""
        now = min(end, datetime.now(UTC))
        while names := [follower["_id"] for follower in followers]:
            id_range = _between(names)
            bans, first_days, last_days, corrections, followers = self._query(
                Query("bans", {"node": id_range, "from": {"$lt": now}, "until": {"$gt": begin}}),
                _last_days(id_range, begin),
                _last_days(id_range, end),
                _corrections(id_range, begin),
                _followers_after(names[-1], members),
            )
            bans_of = _by_follower(bans)
            corrections_of = _by_follower(corrections)
            opening_days = {day["node"]: day for day in first_days}
            closing_days = {day["node"]: day for day in last_days}

            for name in names:
                if name not in closing_days:
                    continue
                old = _corrected(opening_days.get(name, _NO_TOTALS), corrections_of.get(name, ()), begin)
                new = _corrected(closing_days[name], corrections_of.get(name, ()), end)
                line = _line(name, old, new, _banned_s(bans_of.get(name, ()), begin, now))
                amounts = (
                    line.opening,
                    line.earned,
                    line.penalties,
                    line.adjusted,
                    line.claimed,
                    line.closing,
                )
                # Skip a follower without turns, counted time or points. A percentage of None means no time.
                if line.turns or line.unmeasured_percent is not None or any(amounts):
                    yield line

    def record(
        self, name: str, lengths: Sequence[int], count: int, tenure: Tenure = ALWAYS
    ) -> FollowerRecord:
        """Return one follower's results over its most recent days, and its newest documents.

        `lengths` has the periods' lengths in days, in ascending order. (1, 7, 30) asks for three results:
        today, the last 7 days and the last 30 days, each including today. `count` is the number of documents
        to return from each collection in RECORD_KINDS.

        A service can pass from one owner, the person who is paid for it, to another. `tenure` has the spans
        of time in which one owner had the service, and only documents from those spans are returned.

        A period is left out if it begins before the owner's latest span, or during a pause. All longer
        periods are then left out too, so the n-th result always belongs to the n-th length."""
        begins = [midnight(datetime.now(UTC)) - (length - 1) * DAY for length in lengths]
        of_follower = {"node": name}
        hide_fields = [{"$project": {"node": 0, "applied_index": 0}}]
        pauses, days, corrections, *documents_by_kind = self._query(
            _PAUSES,
            # A follower has at most one document a day. So the newest 31 reach back beyond a 30-day period.
            Query("days", of_follower, "-day", max(lengths) + 1),
            _corrections(name, min(begins)),
            Query("adjustments", of_follower | _within(tenure, "at"), "-at", count, hide_fields),
            Query("bans", of_follower | _within(tenure, "from"), "-from", count, hide_fields),
            Query("claims", of_follower | _claims_within(tenure), "-at", count, hide_fields),
        )

        owned_since_ms, _ = tenure.spans[-1]
        opening_days = []  # for each period, the running totals at its start
        for begin in begins:
            begin_ms = plain(begin)
            if begin_ms <= owned_since_ms or _is_paused(pauses, begin):
                break
            opening_day = next((day for day in days if day["day"] < begin), _NO_TOTALS)
            opening_days.append(_corrected(opening_day, corrections, begin))

        newest = dict(zip(RECORD_KINDS, documents_by_kind, strict=True))
        if newest["claims"]:
            self._add_payments(name, newest["claims"])
        return FollowerRecord(
            [_line(name, opening_day, days[0]) for opening_day in opening_days] if days else [],
            {kind: list(map(_with_id, documents)) for kind, documents in newest.items()},
        )

    def daily_uptime(
        self, names: Sequence[str], begin: datetime, count: int
    ) -> dict[str, list[tuple[int, int]]]:
        """Return each follower's milliseconds up and down on each of `count` days from the midnight `begin`.

        A day that begins or ends during a pause has (0, 0)."""
        dates = [begin + n * DAY for n in range(count)]
        day_before = begin - DAY
        ids = {"$in": names}
        fields = {"$project": _UPTIME_FIELDS}
        pauses, days_within, days_before, corrections = self._query(
            _PAUSES,
            Query("days", {"node": ids, "day": {"$gte": begin, "$lte": dates[-1]}}, then=[fields]),
            _last_days(ids, begin),
            _corrections(ids, begin),
        )

        # A follower's last document before `begin` may be weeks old. Its totals have not changed since, so it
        # is filed under the day before `begin`.
        days_of: dict[str, dict[datetime, Document]] = {name: {} for name in names}
        for day in (*days_within, *days_before):
            days_of[day["node"]][max(day["day"], day_before)] = day
        corrections_of = _by_follower(corrections)
        is_unknown = [_is_paused(pauses, date) or _is_paused(pauses, date + DAY) for date in dates]

        uptimes = {}
        for name, days in days_of.items():
            times = _daily_uptime(days, [day_before, *dates], corrections_of.get(name, []))
            uptimes[name] = [(0, 0) if is_unknown[n] else up_and_down for n, up_and_down in enumerate(times)]
        return uptimes

    def _add_payments(self, name: str, claims: Sequence[Document]) -> None:
        """Add `paid_at`, `undone_at` and `state` to a follower's claims.

        A claim withdraws points from a balance, and the money is paid later. There are three kinds of claims:

        - A *payout* claims the points of many followers at once. Each of its claims has the payout's name in
          `payout`, and the document in `payouts` records when the payout was paid or undone.
        - A single claim, made with REWARD CLAIM, has the field `owner`, even if that is "". Once it is paid,
          it has a document in `paid_claims`. The code calls it an *own claim* (ledger/points/claims.py).
        - A rejected claim, or a claim from an old release, has neither. Its `state` is None."""
        payout_names = [claim["payout"] for claim in claims if claim.get("payout")]
        own_claim_ids = [claim["_id"]["claim"] for claim in claims if "owner" in claim]
        payout_documents, paid_claims = self._query(
            Query("payouts", {"_id": {"$in": payout_names}}),
            Query("paid_claims", {"node": name, "id": {"$in": own_claim_ids}}),
        )
        payouts = {payout["_id"]: payout for payout in payout_documents}
        paid_times = {paid["id"]: paid["at"] for paid in paid_claims}

        for claim in claims:
            payout = payouts.get(claim.setdefault("payout", ""), {})
            paid_at = paid_times.get(claim["_id"]["claim"], payout.get("paid_at"))
            undone_at = payout.get("undone_at")
            has_payment = claim.pop("owner", None) is not None or claim["payout"]
            state = claim_state(claim["amount"], plain(paid_at), plain(undone_at)) if has_payment else None
            claim |= {"paid_at": paid_at, "undone_at": undone_at, "state": state}

    def turns(self, name: str, before: int, count: int, tenure: Tenure = ALWAYS) -> list[Document]:
        """Return a follower's last `count` turns before the interval with the number `before`, newest first.

        The turns have the same fields as the recent turns that a node keeps in memory. `tenure` limits them
        to the time in which one owner had the follower."""
        earlier = {"node": name, "interval": {"$lt": before}} | _within(tenure, "opened_at", "closed_at")
        (documents,) = self._query(Query("intervals", earlier, "-interval", count))

        # If a turn's document has no reason for its excuse, use the reason for the whole interval.
        excused = [turn["interval"] for turn in documents if turn["outcome"] == TurnOutcome.EXCUSED]
        summaries = self._query(Query("summary", {"_id": {"$in": excused}}))[0] if excused else []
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
        """Return the nodes' probe results (`seen`) and the time (`opened_at`) of some turns in a time span.

        A probe is one node's run of the follower's health check. Only the span's first `count` and last
        `count` turns are read. Turns without probes are left out."""
        within = {"node": name, "opened_at": {"$gte": to_date(begin_ms), "$lt": to_date(end_ms)}}
        first, last = self._query(
            Query("intervals", within, "interval", count), Query("intervals", within, "-interval", count)
        )
        probed = [turn for turn in (*first, *last) if turn.get("seen")]
        return [{"opened_at": plain(turn["opened_at"]), "seen": plain(turn["seen"])} for turn in probed]

    def outages(
        self, names: Sequence[str], begin_ms: int, end_ms: int
    ) -> dict[str, list[tuple[int, int, str]]]:
        """Return each follower's ended outages that overlap a time span, as (from, until, reason).

        The outages are as they were measured, without corrections."""
        outages: dict[str, list[tuple[int, int, str]]] = {}
        overlapping = {"from": {"$lt": to_date(end_ms)}, "until": {"$gt": to_date(begin_ms)}}
        for outage in self._of_followers("outages", names, overlapping):
            outages.setdefault(outage["node"], []).append(
                (plain(outage["from"]), plain(outage["until"]), outage["reason"])
            )
        return outages

    def excused(
        self, names: Sequence[str], since_ms: int, last_ms: int | None
    ) -> dict[str, list[tuple[int, int]]]:
        """Return each follower's spans of excused downtime, as (from, until) in ms since the epoch.

        Only the corrections made from `since_ms` up to and including `last_ms` are read. If `last_ms` is
        None, there is no upper limit."""
        spans_by_follower: dict[str, list[tuple[int, int]]] = {}
        dates = {"$gte": to_date(since_ms)}
        if last_ms is not None:
            dates["$lte"] = to_date(last_ms)
        documents = self._of_followers("corrections", names, {"at": dates})

        for correction in sorted(documents, key=lambda correction: correction["applied_index"]):
            spans = spans_by_follower.setdefault(correction["node"], [])
            spans += spans_of(correction)
            if withdrawn := spans_of(correction, "withdrawn"):
                spans[:] = list(without(spans, withdrawn))
        return spans_by_follower

    def _of_followers(self, collection: str, names: Sequence[str], query: Document) -> Iterator[Document]:
        for start in range(0, len(names), _CHUNK):
            yield from self._query(
                Query(collection, {"node": {"$in": names[start : start + _CHUNK]}, **query})
            )[0]

    def _client(self) -> driver.MongoClient[Document]:
        with self._lock:
            return self._connection.client()

    def audit(self, before: int, count: int) -> list[Document]:
        """Return the audit entries before a serial number, newest first. Times are in ms."""
        (entries,) = self._query(Query("audit", {"_id": {"$lt": before}}, "-_id", count))
        return [plain(entry) for entry in entries]

    def _query(self, *queries: Query) -> list[list[Document]]:
        """Return the documents of each query. Raises ReportError if the database is another cluster's."""
        if not self.is_enabled():
            raise DisabledError(DISABLED)
        if time.monotonic() < self._retry_at_s:
            raise copy(self._last_error)

        try:
            database = self._client()[self._settings.name]
            checkpoints, *results = run_together(database, [Query("projection", {}), *queries])
        except DatabaseConfigError as error:
            raise ReportError(str(error)) from error
        except driver.errors.PyMongoError as error:
            server = f"MongoDB at {redact_uri(self._settings.uri)}"
            fault = fault_of(error, self._client())
            if fault.state == "refused":
                self._last_error = RefusalError(f"{server} {fault.description} – {fault.fix}")
            else:
                self._last_error = DatabaseUnreachableError(f"{server} does not respond: {brief(error)}")
            self._retry_at_s = time.monotonic() + FAIL_FAST_S
            raise copy(self._last_error) from error

        self._check_owner(checkpoints)
        return results

    def _check_owner(self, checkpoints: Iterable[Document]) -> None:
        """Raise ReportError if the database belongs to another cluster. Releases before 0.3.0 wrote no id."""
        if not self._cluster_name:
            return

        name = self._cluster_name
        cluster_id = self._cluster_id()
        owners = {checkpoint["_id"]: checkpoint.get("cluster_id") for checkpoint in checkpoints}
        if owners and name not in owners:
            owner = f"of the cluster {min(owners)}, not of {name}"
        elif cluster_id and owners.get(name, cluster_id) not in (None, cluster_id):
            owner = f"of another cluster named {name}: its id is {owners[name]}, this one's {cluster_id}"
        else:
            return

        fix = "set database.name in config.yaml to a database that only this cluster uses"
        raise ReportError(f"the database {self._settings.name} holds the ledger {owner}; {fix}")


def _is_paused(pauses: Iterable[Document], at: datetime) -> bool:
    """Return whether MongoDB was disabled at a moment."""
    return any(pause["from"] < at <= pause["until"] for pause in pauses)


def _check_pause(pause: Document, begin: datetime, end: datetime) -> str:
    """Return the warning for a report that contains a time during which MongoDB was disabled.

    Raises ReportError if the report begins or ends during that time."""
    span = f"from {pause['from']:%Y-%m-%d %H:%M} to {pause['until']:%Y-%m-%d %H:%M} UTC"
    cause = f"MongoDB has no history {span}, because database.enabled was false"
    if _is_paused([pause], begin) or _is_paused([pause], end):
        raise ReportError(f"{cause}: report all of those days or none, or use `{PROGRAM} rewards --period`")
    return f"{cause}: the totals include that time, but not its bans or its corrections of earlier days"


def _followers_after(name: str, members: bool) -> Query:
    """Return the query for the next _CHUNK followers' ids after `name`.

    If `members` is false, only the followers of kind "outside" match, which excludes the cluster's nodes."""
    kinds = {} if members else {"kind": "outside"}
    return Query("rewards", {"_id": {"$gt": name}, **kinds}, "_id", _CHUNK, [{"$project": {"_id": 1}}])


def _within(tenure: Tenure, *fields: str) -> Document:
    """Return a filter for the documents whose dates in `fields` all lie in the same span of `tenure`."""
    if tenure == ALWAYS:
        return {}
    spans = ({"$gt": to_date(begin), "$lt": to_date(end)} for begin, end in tenure.spans)
    return {"$or": [dict.fromkeys(fields, span) for span in spans]}


def _claims_within(tenure: Tenure) -> Document:
    """Return a filter for the claims of the owner in `tenure`.

    The claim's time is not enough, because a former owner's points can be claimed after the service has
    changed hands. So the filter also excludes the claims that name another owner, and the claims of payouts
    for pay periods that were not wholly this owner's (`other_payouts`)."""
    if tenure == ALWAYS:
        return {}
    of_owner = {"owner": {"$in": [tenure.owner, "", None]}, "payout": {"$nin": tenure.other_payouts}}
    return of_owner | _within(tenure, "at")


def _corrections(ids: Document | str, since: datetime) -> Query:
    """Return the query for the followers' corrections that were made at or after a moment."""
    return Query("corrections", {"node": ids, "at": {"$gte": since}})


def _last_days(ids: Document, until: datetime) -> Query:
    """Return the query for each follower's last document of `days` before a midnight."""
    newest: list[Document] = [
        {"$sort": {"node": ASCENDING, "day": DESCENDING}},
        {"$group": {"_id": "$node", "day": {"$first": "$$ROOT"}}},
        {"$replaceRoot": {"newRoot": "$day"}},
    ]
    return Query("days", {"node": ids, "day": {"$lt": until}}, then=newest)


def _by_follower(documents: Iterable[Document]) -> dict[str, list[Document]]:
    grouped: dict[str, list[Document]] = {}
    for document in documents:
        grouped.setdefault(document["node"], []).append(document)
    return grouped


def _banned_s(bans: Iterable[Document], begin: datetime, end: datetime) -> int:
    """Return how many seconds of these bans lie between `begin` and `end`."""
    return sum(int((min(ban["until"], end) - max(ban["from"], begin)).total_seconds()) for ban in bans)


def _with_id(document: Document) -> Document:
    """Convert a claim, adjustment or ban to plain Python values, and replace its `_id` with `id`.

    The `_id` is {node, claim} for a claim, and {node, adjust} for an adjustment. `id` is the second value. A
    ban's `_id` is {node, from}, so a ban gets the `id` None."""
    key = document.pop("_id")
    fields = {field: plain(value) for field, value in document.items()}
    return fields | {"id": key.get("claim") or key.get("adjust")}


def _between(names: Sequence[str]) -> Document:
    """Return a filter for the range from the first name to the last. MongoDB finds it faster than `$in`."""
    return {"$gte": min(names, default=""), "$lte": max(names, default="")}


def _corrected(day: Document, corrections: Iterable[Document], until: datetime) -> Document:
    """Return a document of `days`, adjusted for the corrections that were made after it was written.

    `day` is the follower's last document before the midnight `until`. It already includes the corrections
    made before `until`. Of each later correction, only the time before `until` affects this document.
    Excused time moves from `down_s` to `maintenance_s`, and withdrawing an excuse moves it back."""
    if "down_s" not in day:  # the document is from before release 0.9.0, or is _NO_TOTALS
        return day

    excused_ms = 0
    for correction in corrections:
        if correction["at"] >= until:
            excused_ms += overlap_ms(spans_of(correction), plain(until))
            excused_ms -= overlap_ms(spans_of(correction, "withdrawn"), plain(until))

    # `excused_ms` is negative if more was withdrawn than excused. Neither total may drop below zero.
    excused_s = max(-day["maintenance_s"], min(excused_ms / 1000, day["down_s"]))
    return day | {"down_s": day["down_s"] - excused_s, "maintenance_s": day["maintenance_s"] + excused_s}


def _line(name: str, old: Document, new: Document, banned_s: int = 0) -> FollowerReport:
    """Return the difference between two documents of `days` as a line of a report."""
    answered, missed, excused = (new[field] - old[field] for field in _TURNS)
    before = totals_of(old) or Totals()
    after = totals_of(new) or Totals()
    elapsed = Totals(
        after.up_ms - before.up_ms,
        after.down_ms - before.down_ms,
        after.maintenance_ms - before.maintenance_ms,
        after.unmeasured_ms - before.unmeasured_ms,
    )
    fields: Document = elapsed.shown()  # the fields in _TIMES, and the two percentages

    # Turns from before release 0.9.0 have no measured time, so each counts as the usual time between turns.
    old_hits, old_misses = _untimed(old)
    new_hits, new_misses = _untimed(new)
    hits = new_hits - old_hits
    misses = new_misses - old_misses
    if hits or misses:
        # Without `untimed`, no time was measured at all. The length of a turn then cancels out, so 1 will do.
        turn_ms = after.untimed.turn_ms if after.untimed else 1
        up_ms = elapsed.up_ms + hits * turn_ms
        down_ms = elapsed.down_ms + misses * turn_ms
        fields["uptime_percent"] = percent(up_ms, down_ms)
        fields["uptime_basis"] = MIXED if elapsed.up_ms or elapsed.down_ms else BY_TURNS

    fields |= {field: new[field] - old[field] for field in _SUMS}
    fields |= {"opening": int(old["amount"]), "closing": int(new["amount"])}
    return FollowerReport(
        name, answered + missed + excused, answered, missed, excused, banned_s, **fields
    ).checked()


def _daily_uptime(
    days: dict[datetime, Document], dates: Sequence[datetime], corrections: Sequence[Document]
) -> list[tuple[int, int]]:
    """Return one follower's ms up and down on each date except the first, which only serves as the baseline.

    `days` has the follower's documents by date. A date without a document has the previous date's totals. A
    turn from before release 0.9.0 counts as `turn_ms` of uptime or downtime."""
    untimed = days[max(days)].get("untimed") if days else None
    turn_ms = untimed["turn_ms"] if untimed else 1  # if the length is unknown, only up ÷ down is meaningful

    totals = []
    stored = _NO_TOTALS
    for date in dates:
        stored = days.get(date, stored)
        day = stored
        if corrections and "day" in stored:  # _NO_TOTALS has no `day`
            day = _corrected(stored, corrections, stored["day"] + DAY)
        hits, misses = _untimed(day)
        up_ms = round(1000 * day.get("up_s", 0)) + hits * turn_ms
        down_ms = round(1000 * day.get("down_s", 0)) + misses * turn_ms
        totals.append((up_ms, down_ms))

    return [
        (max(0, new_up - old_up), max(0, new_down - old_down))
        for (old_up, old_down), (new_up, new_down) in pairwise(totals)
    ]


def _untimed(day: Document) -> tuple[int, int]:
    """Return how many of the answered and the missed turns in a document of `days` predate release 0.9.0."""
    if "untimed" not in day:  # the document itself predates that release, so all its turns count
        return day["answered"], day["missed"]

    untimed = day["untimed"]
    if not untimed:  # the follower had no turns before the upgrade
        return 0, 0
    return untimed["answered"], untimed["missed"]


def to_csv(head: Sequence[str], rows: Iterable[Sequence[Any]]) -> Iterator[str]:
    """Yield the lines of a machine-readable CSV file.

    For a spreadsheet, use to_xlsx instead, because opening a CSV file changes names such as 0042."""
    for row in chain([head], rows):
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerow(row)
        yield text.getvalue()
