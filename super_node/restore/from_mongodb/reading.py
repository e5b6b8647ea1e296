"""Reads what MongoDB has from after a backup, as the rows from which database/documents.py made them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime
from enum import EnumType
from itertools import chain
from typing import Any, NamedTuple

import msgspec
from pymongo.database import Database
from pymongo.errors import PyMongoError
from pymongo.read_preferences import Primary

from super_node.database.client import DatabaseConfigError, Document, new_client
from super_node.database.documents import FORMAT, plain, spans_of, summary_document, to_date, totals_of
from super_node.database.faults import fault_of
from super_node.database.queries import Query, run_together
from super_node.ledger import versioned
from super_node.ledger.enrollment.audit import MAX_AUDIT_ENTRIES, AuditEntry
from super_node.ledger.enrollment.followers import KEPT_OUTCOMES, Follower, FollowerRow, PastOutcome
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.terms import Away, FormerOwner, Terms, Window
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.measurement.intervals import KEPT_CLOSED, ClosedInterval
from super_node.ledger.measurement.uptime import HEALTH_NAMES, Timesheet, Totals
from super_node.ledger.money.journal import Booking, JournalEntry, PaymentFile, Transaction, pack
from super_node.ledger.money.payments import PageRow, ResultPage, Sums
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import PlanChange
from super_node.ledger.money.tally import Cut, FiguresRow, Part, PeriodFigures
from super_node.ledger.outbox import BanRow, DayRow, OutageRow
from super_node.ledger.points.claims import (
    Adjustment,
    Claim,
    OfPeriod,
    OwnClaim,
    PaidClaim,
    PayoutClaim,
    PayoutRecord,
)
from super_node.ledger.points.policy import Policy
from super_node.ledger.state import Ledger
from super_node.restore.from_mongodb.later import LaterRows
from super_node.runtime.rules import FIRST
from super_node.settings import DatabaseSettings, redact_uri

MAX_WAIT_S = 180.0
MAX_OUTCOMES = 1_000_000  # read in half a minute
_CHUNK = 1000  # followers asked for at once
_SAME = 10  # intervals that are compared

# The entry, and the fields of PastOutcome in their order.
_OF_OUTCOMES = ("applied_index", "interval", "outcome", "delta", "amount", "closed_at")

_READ_WHOLE = (
    *("rewards", "adjustments", "payouts", "bans", "outages", "claims", "terms", "paid_claims", "owners"),
    *("windows", "corrections", "periods", "shares", "payments", "plans", "journal"),
)


class NothingLaterError(Exception):
    """MongoDB does not say what came after the backup; the text says why."""


class HistoryUnreachableError(NothingLaterError):
    """MongoDB does not answer, so it may have later rows."""


class OtherLedgerError(NothingLaterError):
    """The database holds a ledger in which the backup's cannot go on."""


class InUseError(Exception):
    """A cluster writes there right now."""


class OtherContinuationError(Exception):
    """MongoDB's history does not have the backup's last entries. Another leader has replaced them, or the
    cluster made them after it had returned to an older state."""


class BackupLedger(NamedTuple):
    """The ledger whose later rows are wanted."""

    ledger: Ledger
    last_index: int  # of its last entry; likewise the time
    at_ms: int
    cluster_name: str
    cluster_id: str  # "": not known
    tail_term: int = 0  # of its last entry, if that comes from a log and may be uncommitted


def read_later(
    settings: DatabaseSettings,
    backup: BackupLedger,
    on_followers: Callable[[int], None] = lambda _more: None,
    pause: Callable[[float], None] = time.sleep,
) -> LaterRows:
    """Return the rows that were written to MongoDB after the backup. Raises NothingLaterError, InUseError and
    OtherContinuationError.

    After a recent write, this waits for the next interval to show whether the cluster is still running,
    because the restored cluster would take over its database.

    on_followers: receives the number of followers read since its last call. pause: like time.sleep."""
    try:
        client = new_client(settings.uri)
    except DatabaseConfigError as problem:
        raise HistoryUnreachableError(str(problem)) from problem

    with client:
        try:
            database = client.get_database(settings.name, read_preference=Primary())
            checkpoint = _checkpoint(database, backup)
            if _has_other_intervals(database, backup):
                raise OtherContinuationError
            if backup.tail_term and _has_replaced_tail(database, backup):
                raise OtherContinuationError

            seconds_left = _seconds_to_wait(checkpoint, backup.ledger.policy)
            while seconds_left > 0 and _is_newest(database, checkpoint):
                pause(1.0)
                seconds_left -= 1

            later = _read(database, backup, checkpoint, on_followers)
            if _is_newest(database, checkpoint):
                return later
        except PyMongoError as problem:
            address = redact_uri(settings.uri)
            fault = fault_of(problem, client)
            raise HistoryUnreachableError(f"MongoDB at {address} {fault.description}") from problem
        except (KeyError, TypeError, msgspec.ValidationError) as problem:
            reason = f"has a document that this program did not write: {problem}"
            raise OtherLedgerError(f"MongoDB's database {settings.name} {reason}") from problem
    raise InUseError(f"a cluster is writing to MongoDB's database {settings.name}: stop its nodes first")


def _seconds_to_wait(checkpoint: Document, policy: Policy | None) -> float:
    """Until a cluster that still runs would have written again, also if it just missed a turn."""
    if policy is None:
        return 0.0
    silent_s = min(2 * policy.interval_ms * policy.turn_every / 1000, MAX_WAIT_S)
    written_at: datetime = checkpoint["at"]
    return min(silent_s, silent_s - (datetime.now(UTC) - written_at).total_seconds())


def _is_newest(database: Database[Document], checkpoint: Document) -> bool:
    return database["projection"].find_one({"_id": checkpoint["_id"]}) == checkpoint


def _checkpoint(database: Database[Document], backup: BackupLedger) -> Document:
    """The document of `projection`, if the ledger there is the backup's. Raises NothingLaterError."""
    where = f"MongoDB's database {database.name}"
    projection = database["projection"]
    checkpoint = projection.find_one({"_id": backup.cluster_name})
    if checkpoint is None:
        if projection.find_one() is None:
            raise NothingLaterError(f"{where} is empty")
        raise OtherLedgerError(f"{where} holds the ledger of a cluster with another name")
    if checkpoint.get("format", 1) > FORMAT:
        raise OtherLedgerError(f"{where} was written by a newer release")
    if not _is_same(database, backup, checkpoint.get("cluster_id") or ""):
        raise OtherLedgerError(f"{where} holds the ledger of another cluster named {backup.cluster_name}")
    if checkpoint["applied_index"] < backup.ledger.outbox.projected_index:
        raise OtherLedgerError(f"{where} was restored to a state from before the backup")
    return checkpoint


def _is_same(database: Database[Document], backup: BackupLedger, cluster_id: str) -> bool:
    """Whether both have the same intervals. A restored cluster goes on with its ledger under another id: so
    the ids decide only where there is nothing to compare."""
    waiting = {record.interval.number for record in backup.ledger.outbox.records}
    closed = {
        number: interval
        for number, interval in backup.ledger.intervals.closed.items()
        if interval.expected and number not in waiting
    }
    stored = list(database["summary"].find({"_id": {"$in": sorted(closed)[-_SAME:]}}))
    if stored:
        return all(document == summary_document(closed[document["_id"]]) for document in stored)
    return not cluster_id or not backup.cluster_id or cluster_id == backup.cluster_id


def _has_other_intervals(database: Database[Document], backup: BackupLedger) -> bool:
    """Whether the database has another interval under the number of one that the backup has queued."""
    queued = {record.interval.number: record.interval for record in backup.ledger.outbox.records}
    if not queued:
        return False
    stored = database["summary"].find_one({"_id": {"$lte": max(queued)}}, sort=[("_id", -1)])
    if stored is None or stored["_id"] not in queued:
        return False
    return bool(plain(stored["closed_at"]) != queued[stored["_id"]].closed_at)


def _has_replaced_tail(database: Database[Document], backup: BackupLedger) -> bool:
    """Whether the database has an interval of a later term, or a record that the log lacks at its index."""
    outbox = backup.ledger.outbox
    tail = {"applied_index": {"$gt": outbox.projected_index, "$lte": backup.last_index}}
    names = ("claims", "adjustments", "journal", "audit")
    queries = [Query("summary", {}, "-_id", 1), *(Query(name, tail) for name in names)]
    newest, *documents = run_together(database, queries)
    if newest and newest[0]["term"] > backup.tail_term:
        return True
    stored = {(document["applied_index"], plain(document["at"])) for document in chain(*documents)}
    queued = (row for row in outbox.rows if isinstance(row, Claim | Adjustment | Transaction | AuditEntry))
    return bool(stored - {(row.applied_index, row.at) for row in queued})


def _read(
    database: Database[Document],
    backup: BackupLedger,
    checkpoint: Document,
    on_followers: Callable[[int], None],
) -> LaterRows:
    projected_index = int(checkpoint["applied_index"])
    newer = {"applied_index": {"$gt": backup.last_index}}
    queries = [Query(name, newer) for name in _READ_WHOLE]
    queries += [
        Query("audit", newer, "-_id", MAX_AUDIT_ENTRIES),
        Query("summary", {}, "-_id", KEPT_CLOSED),
        Query("intervals", {}, "-closed_at", 1),
    ]
    documents = dict(
        zip((query.collection for query in queries), run_together(database, queries), strict=True)
    )

    followers = [_row(FollowerRow, document) for document in documents["rewards"]]
    adjustments = [
        _row(Adjustment, document, id=document["_id"]["adjust"]) for document in documents["adjustments"]
    ]
    payouts = [_payout(document) for document in documents["payouts"]]
    bans = sorted((_row(BanRow, document) for document in documents["bans"]), key=lambda ban: ban.begun_at)
    outages = [_row(OutageRow, document) for document in documents["outages"]]
    claims = [_claim(document) for document in documents["claims"]]
    terms = [_terms(document) for document in documents["terms"]]
    records = _records(documents)
    closed = [_row(ClosedInterval, document) for document in documents["summary"]][::-1]

    # The outcomes of an interval are written before its summary.
    newest = documents["intervals"][0] if documents["intervals"] else {}
    last_interval = max(newest.get("interval", 0), closed[-1].number if closed else 0)
    names = sorted(
        {follower.id for follower in (*backup.ledger.followers.in_order, *followers)}
        | {row.node for row in terms}
    )
    days, outcomes = _read_turns(database, backup, names, last_interval, on_followers)

    rows: Iterable[Any] = chain(
        followers, adjustments, payouts, claims, bans, outages, terms, days.values(), *records.values()
    )
    rewrite_index = int(checkpoint.get("rewrite_index", 0))
    indexes = [backup.last_index, projected_index, rewrite_index, int(newest.get("applied_index", 0))]
    return LaterRows(
        since=backup.last_index,
        projected_index=projected_index,
        last_index=max(*indexes, *(row.applied_index for row in rows)),
        last_interval=last_interval,
        followers=followers,
        days=days,
        bans={ban.node: ban for ban in bans},
        outcomes=outcomes,
        claims=claims,
        adjustments=adjustments,
        payouts=payouts,
        closed=closed,
        cluster_id=checkpoint.get("cluster_id") or backup.cluster_id,
        terms=terms,
        timesheets={
            document["_id"]: _timesheet(document, time)
            for document in documents["rewards"]
            if (time := totals_of(document))
        },
        departed=frozenset(document["_id"] for document in documents["rewards"] if document.get("departed")),
        outages=outages,
        is_half_rewritten=rewrite_index > max(projected_index, backup.last_index),
        **records,
    )


def _records(documents: dict[str, list[Document]]) -> dict[str, Any]:
    """Return the later paid claims, owners, windows, excuses, periods, books and audit entries, by
    field."""
    encode = msgspec.json.encode
    return {
        "paid_claims": [_row(PaidClaim, document) for document in documents["paid_claims"]],
        "owners": [_row(Owner, document) for document in documents["owners"]],
        "windows": [_row(Window, document, spans=spans_of(document)) for document in documents["windows"]],
        "excuses": [_excuse(document) for document in documents["corrections"]],
        "periods": [_row(Period, document) for document in documents["periods"]],
        "figures": [_figures(document) for document in documents["shares"]],
        "pay_pages": [_page(document) for document in documents["payments"]],
        "plans": [_row(PlanChange, document) for document in documents["plans"]],
        "journal": [_transaction(document) for document in documents["journal"]],
        "audit": [
            _row(AuditEntry, document, old=encode(plain(document["old"])), new=encode(plain(document["new"])))
            for document in documents["audit"]
        ][::-1],
    }


def _read_turns(
    database: Database[Document],
    backup: BackupLedger,
    names: Sequence[str],
    last_interval: int,
    on_followers: Callable[[int], None],
) -> tuple[dict[str, DayRow], dict[str, list[tuple[int, PastOutcome]]]]:
    """The newest day of each follower, and its last outcomes, as many as REWARD HISTORY shows.

    One query finds the outcomes of the last intervals. A follower that has had fewer turns in them, because
    it left or was banned, gets a query of its own. Those queries are sent together."""
    ledger = backup.ledger
    newer = {"applied_index": {"$gt": backup.last_index}}
    first_day = {"$gte": to_date(backup.at_ms - backup.at_ms % DAY_MS)}
    depth = max(1, min(KEPT_OUTCOMES, MAX_OUTCOMES // max(1, len(names))))
    turn_every = ledger.policy.turn_every if ledger.policy else 1
    first_interval = max(ledger.intervals.last, last_interval - depth * turn_every + 1)
    keeps_hits = ledger.policy is None or ledger.policy.outcomes == "all"
    has_earlier = keeps_hits and first_interval > ledger.intervals.last
    fields = [{"$project": dict.fromkeys(("node", *_OF_OUTCOMES), 1)}]

    days: dict[str, DayRow] = {}
    outcomes: dict[str, list[tuple[int, PastOutcome]]] = {}
    for begin in range(0, len(names), _CHUNK):
        batch = names[begin : begin + _CHUNK]
        query = {"node": {"$in": batch}, **newer}
        recent = Query("intervals", query | {"interval": {"$gte": first_interval}}, then=fields)
        stored_days, turns = run_together(
            database, [Query("days", {**query, "day": first_day}, "day"), recent]
        )
        days.update((document["node"], _row(DayRow, document)) for document in stored_days)
        _add_outcomes(outcomes, turns)

        earlier = {"interval": {"$gte": ledger.intervals.last, "$lt": first_interval}, **newer}
        queries = []
        for name in batch if has_earlier else ():
            lacking = min(depth, _turns(days.get(name)) - _turns(ledger.followers.by_id.get(name)))
            lacking -= len(outcomes.get(name, ()))
            if lacking > 0:
                queries.append(Query("intervals", {"node": name, **earlier}, "-interval", lacking, fields))
        _add_outcomes(outcomes, chain(*run_together(database, queries)))
        on_followers(len(batch))
    return days, outcomes


def _turns(row: DayRow | Follower | None) -> int:
    return 0 if row is None else row.answered + row.missed + row.excused


def _add_outcomes(outcomes: dict[str, list[tuple[int, PastOutcome]]], documents: Iterable[Document]) -> None:
    for document in documents:
        index, *fields = (plain(document[name]) for name in _OF_OUTCOMES)
        outcomes.setdefault(document["node"], []).append((index, PastOutcome._make(fields)))


def _timesheet(document: Document, time: Totals) -> Timesheet:
    """Return the timesheet in a document of `rewards`, without past outages."""
    until = plain(document["counted_until"])
    return Timesheet(
        until,
        HEALTH_NAMES.index(document["health"]),
        until - plain(document["health_since"]),
        **msgspec.structs.asdict(time),
        reason=document["outage"]["reason_id"] if document["outage"] else 0,
        passed=document["passed"],
        retired=document["retired"],
        removed=document["removed"],
    )


def _claim(document: Document) -> Claim:
    """A claim of a payout's, if the document names one: older releases did not say."""
    fields = {"id": document["_id"]["claim"], "penalty": 0}
    if document.get("payout"):
        return _row(PayoutClaim, document, payout=document["payout"], **fields)
    return _row(OwnClaim if "owner" in document else Claim, document, **fields)


def _payout(document: Document) -> PayoutRecord:
    of_period = None
    if "period" in document:
        totals = msgspec.convert(document["totals"], Sums | None)
        of_period = _row(OfPeriod, document, totals=totals)
    return _row(PayoutRecord, document, name=document["_id"], run="", undone=None, of_period=of_period)


def _figures(document: Document) -> FiguresRow:
    figures = _row(PeriodFigures, document, parts=[_row(Part, part) for part in document["parts"]])
    return _row(FiguresRow, document, figures=figures, cut=_row(Cut, document["cut"]))


def _excuse(document: Document) -> ExcuseRow:
    spans = {field: spans_of(document, field) for field in ("spans", "withdrawn")}
    return _row(ExcuseRow, document, reason_ids=tuple(plain(document.get("reason_ids", ()))), **spans)


def _page(document: Document) -> PageRow:
    tables = {name: plain(document[name]) for name in ResultPage.__struct_fields__}
    for line in tables["lines"]:
        line["weight_ms"] = int(line.pop("large_weight_ms", "") or line["weight_ms"])
    return _row(PageRow, document, content=msgspec.convert(tables, ResultPage).pack())


def _transaction(document: Document) -> Transaction:
    rows = [[entry[name] for name in JournalEntry.__struct_fields__] for entry in document["entries"]]
    file = msgspec.convert(document["file"], PaymentFile | None)
    booking = msgspec.convert(document.get("booking"), Booking | None)
    content = pack(msgspec.convert(rows, list[JournalEntry]))
    return _row(Transaction, document, file=file, booking=booking, content=content)


def _terms(document: Document) -> Terms:
    check = document["check"] and _check(document["check"])
    away = tuple(_row(Away, window) for window in document["away"])
    former = tuple(_row(FormerOwner, owner) for owner in document.get("former_owners", ()))
    return _row(Terms, document, check=check, away=away, former_owners=former)


def _check(document: Document) -> Check:
    """Return a check with empty secrets. The restore fills them in from the backup if it can."""
    index = int(document.get("secrets_index", 0))
    return msgspec.structs.replace(
        Check.from_shown(plain(document)), secrets_index=index, secrets_lost=bool(index)
    )


def _row[Row: msgspec.Struct](kind: type[Row], document: Document, **more: Any) -> Row:
    """The inverse of database/documents.py. more: what a document does not have, or has elsewhere.

    A document of an older release lacks the fields that newer rules introduced."""
    values = dict(more)
    for field in versioned.fields(kind):
        if field.name in more or (field.since != FIRST and field.stored_name not in document):
            continue
        value = plain(document[field.stored_name])
        if isinstance(field.kind, EnumType):
            value = msgspec.convert(value, field.kind)
        values[field.name] = value
    return kind(**values)
