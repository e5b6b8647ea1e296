"""Converts the ledger's rows to MongoDB documents, and defines the collections' indexes.

The ledger is the part of the replicated state that has the scored services, their points and their pay. A
service is called a *follower*, and its name is in the field `node`. A *row* is a record of the ledger, a
msgspec.Struct, that becomes one document.

The type of a row's field decides the field's BSON type:

- Amounts, log indexes and Raft terms are always int64, so a field never changes its BSON type as it grows.
- Small counts are plain ints, which become int32. So is the number of a scoring interval.
- Times are BSON dates, which are aware UTC datetimes with millisecond precision.

The functions that create documents are pure. database/turn_documents.py creates the most frequent documents,
and docs/reference/mongodb.md describes every field.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from functools import cache
from typing import TYPE_CHECKING, Any, overload

import msgspec
from bson import Binary, Int64

from super_node.database import driver
from super_node.database.driver import ASCENDING, DESCENDING
from super_node.ledger import versioned
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.terms import FormerOwner, Terms, Window
from super_node.ledger.field_types import MAX_LONG, Long, Spans, Time
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.daily import Day, sum_of
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.measurement.uptime import Outage, Totals, Untimed
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.payments import Huge, Moment, PageRow, ResultPage, Signed, Unsigned
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import PlanChange
from super_node.ledger.money.tally import Cut, FiguresRow, Part
from super_node.ledger.outbox import BanRow, DayRow, OutageRow, Pause, Row
from super_node.ledger.points.claims import (
    Adjustment,
    AdjustmentRow,
    Claim,
    ClaimRow,
    OwnClaim,
    PaidClaim,
    PayoutClaim,
    PayoutRecord,
    PayoutRow,
)
from super_node.runtime.rules import Rules

if TYPE_CHECKING:
    from pymongo.database import Database

Document = dict[str, Any]

# The format version of all documents. It is stored in the checkpoint (see checkpoint_document). A checkpoint
# without a version is from release 0.1.0, and has format 1. A release that raises the version must store the
# new version in the checkpoint before it writes any document in the new format.
FORMAT = 1

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)


@overload
def to_date(at_ms: int) -> datetime: ...
@overload
def to_date(at_ms: None) -> None: ...
def to_date(at_ms: int | None) -> datetime | None:
    """Convert milliseconds since the epoch to a date, and keep None. No float is used, so it is exact."""
    return None if at_ms is None else _EPOCH + _MILLISECOND * at_ms


def plain(value: Any) -> Any:
    """Convert a document's value to the ledger's types: a date to ms since the epoch, an Int64 to an int."""
    if isinstance(value, datetime):
        return (value - _EPOCH) // _MILLISECOND
    if isinstance(value, list):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items()}
    return int(value) if isinstance(value, Int64) else value


def to_data(data: bytes | None) -> str | Binary | None:
    """Return the data of a follower's report as text if it is valid UTF-8, and otherwise as binary."""
    if data is None:
        return None
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError:
        return Binary(data)


# The conversion for each type of field. Fields of other types are stored unchanged.
_TO_BSON: dict[Any, Callable[[Any], Any]] = {
    Time: to_date,
    Time | None: to_date,
    Long: Int64,
    Unsigned: Int64,
    Signed: Int64,
    Huge: lambda number: Int64(min(number, MAX_LONG)),  # can exceed 64 bits, and is then capped
    Moment: to_date,
    bytes | None: to_data,
    bytes: msgspec.json.decode,  # an audit entry's old and new values, which the ledger keeps as JSON
    Spans: lambda spans: [{"from": to_date(begin), "until": to_date(end)} for begin, end in spans],
    tuple[int, ...]: list,
    tuple[FormerOwner, ...]: lambda owners: [_convert_fields(FormerOwner, owner) for owner in owners],
}


def _conversion(field_type: Any) -> Callable[[Any], Any] | None:
    if isinstance(field_type, type) and issubclass(field_type, StrEnum):
        return str
    return _TO_BSON.get(field_type)


@cache
def fields_of(row: type[msgspec.Struct]) -> tuple[tuple[str, str, Callable[[Any], Any] | None], ...]:
    """Return (name in Python, name in MongoDB, conversion or None) for each field of a class of rows."""
    return tuple((field.name, field.stored_name, _conversion(field.kind)) for field in versioned.fields(row))


def _document(key: object, kind: type[msgspec.Struct], row: msgspec.Struct) -> Document:
    """Return a document with the given `_id`, and with those fields of the row that `kind` defines."""
    return {"_id": key, **_convert_fields(kind, row)}


def _convert_fields(kind: type[msgspec.Struct], row: msgspec.Struct) -> Document:
    document: Document = {}
    for field, name, convert in fields_of(kind):
        value = getattr(row, field)
        document[name] = value if convert is None else convert(value)
    return document


def _time_fields(time: Totals) -> Document:
    """Return the uptime fields. `untimed` counts the turns from before release 0.9.0, which have no time."""
    return {**time.shown(), "untimed": time.untimed and msgspec.structs.asdict(time.untimed)}


def totals_of(document: Document) -> Totals | None:
    """Return the uptime totals in a document of `rewards` or `days`, or None if it has no such fields."""
    if "up_s" not in document:
        return None

    up, down, maintenance, unmeasured = (round(1000 * document[name]) for name in Totals().seconds())
    untimed = document["untimed"] and Untimed(**plain(document["untimed"]))
    return Totals(up, down, maintenance, unmeasured, untimed)


def spans_of(document: Document, field: str = "spans") -> Spans:
    """Return the (from, until) pairs, in ms since the epoch, in a document of `windows` or `corrections`."""
    return tuple((plain(span["from"]), plain(span["until"])) for span in document.get(field, ()))


def reason_fields(outage: Outage) -> Document:
    """Return the fields that say why an outage happened."""
    span = outage.as_reply()
    return {"code": span.code, "reason": span.reason, "reason_id": outage.reason}


def summary_document(closed: ClosedInterval) -> Document:
    """Return a document of `summary`: the totals of one interval, which never change."""
    return _document(closed.number, ClosedInterval, closed)


def pause_document(pause: Pause) -> Document:
    """Return a document of `pauses`: a time during which MongoDB was disabled."""
    return _document(to_date(pause.begins_at), Pause, pause)


def paused_day_document(node: str, start: int, day: Day, applied_index: int) -> Document:
    """Return a document of `paused_days`, for a day that ended while MongoDB was disabled.

    It has only that day's uptime. A document of `days` would also need the points at the end of that day,
    which the ledger does not keep. `start` is the day's first millisecond."""
    key = {"node": node, "day": to_date(start)}
    times = sum_of([day]).seconds()
    return {"_id": key, **key, **times, "mean_ms": day.mean_ms, "applied_index": Int64(applied_index)}


def row_document(row: Row | Terms) -> tuple[str, Document]:
    """Return the collection and the document of a row."""
    if isinstance(row, AuditEntry):
        return "audit", _document(Int64(row.serial), AuditEntry, row)
    if isinstance(row, Owner):
        return "owners", _document(row.id, Owner, row)
    if isinstance(row, Window):
        return "windows", _document(row.id, Window, row)
    if isinstance(row, ExcuseRow):
        return "corrections", _excuse_document(row)
    if isinstance(row, Claim):
        return "claims", _claim_document(row)
    if isinstance(row, PaidClaim):
        return "paid_claims", _document({"node": row.node, "claim": row.id}, PaidClaim, row)
    if isinstance(row, PayoutRecord | Period | FiguresRow | PageRow):
        return _pay_document(row)
    if isinstance(row, PlanChange):
        return "plans", _document(row.serial, PlanChange, row)
    if isinstance(row, Transaction):
        return "journal", _transaction_document(row)
    if isinstance(row, Adjustment):
        return "adjustments", _document({"node": row.node, "adjust": row.id}, AdjustmentRow, row)
    if isinstance(row, Terms):
        return "terms", _terms_document(row)
    if isinstance(row, BanRow):
        return "bans", _document({"node": row.node, "from": to_date(row.begun_at)}, BanRow, row)
    if isinstance(row, OutageRow):
        outage = _document({"node": row.node, "from": to_date(row.begins_at)}, OutageRow, row)
        return "outages", outage | reason_fields(Outage(row.begins_at, row.until, row.reason))
    return "days", _day_document(row)


def _claim_document(row: Claim) -> Document:
    document = _document({"node": row.node, "claim": row.id}, ClaimRow, row)
    if isinstance(row, OwnClaim):
        document["owner"] = row.owner
    document["payout"] = row.payout if isinstance(row, PayoutClaim) else ""
    return document


def _terms_document(row: Terms) -> Document:
    """Return a document of `terms`: a service's settings, such as its health check. These are not Raft terms.

    The field `away` has the service's maintenance windows."""
    check = row.check and _check_document(row.check)
    windows = []
    for window in row.away:
        dates = {"from": to_date(window.begins_at), "until": to_date(window.until)}
        windows.append(msgspec.to_builtins(window.as_reply()) | dates)
    return _document(row.node, Terms, row) | {"check": check, "away": windows}


def _day_document(row: DayRow) -> Document:
    document = _document({"node": row.node, "day": to_date(row.day)}, DayRow, row)
    del document["time"]
    if row.time is not None:
        document |= _time_fields(row.time)
    return document


def _excuse_document(row: ExcuseRow) -> Document:
    """Return a document of `corrections`: downtime that an operator has excused, or no longer excuses."""
    key: Document = {"node": row.node, "from": to_date(row.changed[0][0])}  # the start of the first span
    # After an excuse is withdrawn, the same downtime can be excused again. `revision` keeps `_id` unique.
    if row.revision:
        key["revision"] = Int64(row.revision)
    return _document(key, ExcuseRow, row)


def _pay_document(row: PayoutRecord | Period | FiguresRow | PageRow) -> tuple[str, Document]:
    """Return the collection and the document of a row about pay.

    A Period is a month, week or day for which owners are paid. A FiguresRow has one follower's uptime and
    points in a period. A PayoutRecord describes one payout, and a PageRow has a part of its list of amounts.

    Money is stored as decimal strings, because an amount can exceed both 64 bits and Decimal128."""
    if isinstance(row, PayoutRecord):
        of_period = row.of_period.fields() if row.of_period else {}
        return "payouts", _document(row.name, PayoutRow, row) | msgspec.to_builtins(of_period)
    if isinstance(row, Period):
        return "periods", _document(row.number, Period, row)

    index = {"applied_index": Int64(row.applied_index)}
    if isinstance(row, PageRow):
        key: Document = {"payout": row.payout, "page": row.page}
        tables = msgspec.structs.asdict(ResultPage.unpack(row.content))
        page = {name: [_convert_fields(type(item), item) for item in rows] for name, rows in tables.items()}
        # `weight_ms` is capped at the largest int64. If it is larger, this string has the exact value.
        for line, document in zip(tables["lines"], page["lines"], strict=True):
            document["large_weight_ms"] = str(line.weight_ms) if line.weight_ms > MAX_LONG else ""
        return "payments", {"_id": key, **key, "sha256": row.sha256, **page, **index}

    key = {"node": row.node, "period": row.figures.period}
    parts = [_convert_fields(Part, part) for part in row.figures.parts]
    totals = {"gained_before": Int64(row.figures.gained_before), "cut": _convert_fields(Cut, row.cut)}
    return "shares", {"_id": key, **key, "parts": parts, **totals, **index}


def _transaction_document(row: Transaction) -> Document:
    entries = [msgspec.to_builtins(msgspec.structs.asdict(entry)) for entry in row.entries()]
    times = {"at": to_date(row.at), "date": to_date(row.date)}
    numbers = {"serial": Int64(row.serial), "applied_index": Int64(row.applied_index)}
    return {
        "_id": numbers["serial"],
        **msgspec.to_builtins(row.head()),
        **times,
        **numbers,
        "entries": entries,
    }


def _check_document(check: Check) -> Document:
    """Return a health check without its secrets.

    Later releases have added options to checks. The document has the fields of the oldest rules version
    (runtime/rules.py) that can express this check. So a check that uses no new option keeps its old form."""
    rules = versioned.rules_needed(check)
    document = check.shown(rules)
    if rules >= Rules.CHECK_OPTIONS:
        del document["secrets_lost"]  # this describes the cluster's state, and a restore derives it again
        document["secrets_index"] = Int64(check.secrets_index)
        # `also` has the check's further URLs. `fresh` compares a response with other services' responses.
        for probe in (document, *document.get("also", ())):
            if probe["fresh"]:
                probe["fresh"]["lag"] = Int64(probe["fresh"]["lag"])
    return document


def checkpoint_document(
    cluster_name: str,
    applied_index: int,
    written_by: int,
    at_ms: int,
    cluster_id: str = "",
    *,
    look_again: bool = False,
    projected_index: int = 0,
) -> Document:
    """Return the *checkpoint*, which records that MongoDB has every change up to log index `applied_index`.

    It is the document in `projection`. The class Checkpoint in database/writer.py explains the fields."""
    document = {
        "_id": cluster_name,
        "applied_index": Int64(applied_index),
        "written_by": written_by,
        "at": to_date(at_ms),
        "format": FORMAT,
        "look_again": look_again,
        "projected_index": Int64(projected_index),
    }
    if cluster_id:
        document["cluster_id"] = cluster_id
    return document


# --- The indexes ---

KEYS = {  # the key of each collection's index
    "intervals": [("node", ASCENDING), ("interval", DESCENDING)],
    "days": [("node", ASCENDING), ("day", DESCENDING)],
    "bans": [("node", ASCENDING), ("from", DESCENDING)],
    "outages": [("node", ASCENDING), ("from", DESCENDING)],
    "claims": [("node", ASCENDING), ("at", DESCENDING)],
    "paid_claims": [("node", ASCENDING), ("id", ASCENDING)],
    "adjustments": [("node", ASCENDING), ("at", DESCENDING)],
    "corrections": [("node", ASCENDING), ("at", DESCENDING)],
    "audit": [("follower", ASCENDING), ("serial", DESCENDING)],
}
TTL_KEY = [("closed_at", ASCENDING)]
EXPIRING = ("intervals", "summary")  # the collections that have a TTL index on TTL_KEY
COLLECTIONS = (
    *KEYS,
    "periods",
    "shares",
    "payments",
    "payouts",
    "plans",
    "journal",
    "terms",
    "owners",
    "windows",
    "pauses",
    "paused_days",
    "summary",
    "rewards",
    "projection",
)

_DAY_S = 86_400
_INDEX_NOT_FOUND = 27


def ensure_indexes(database: Database[dict[str, Any]], intervals_ttl_days: int) -> None:
    """Create the missing indexes, and correct the TTL. Indexes that operators have added are not changed.

    `intervals_ttl_days` must be at least 1. Raises PyMongoError if MongoDB is unreachable or rejects a
    command. Only the projector thread calls this function.
    """
    if intervals_ttl_days < 1:
        # expireAfterSeconds 0 would delete every outcome at once.
        raise ValueError(f"intervals_ttl_days must be at least 1, not {intervals_ttl_days}")

    expire_s = intervals_ttl_days * _DAY_S
    for collection in (*KEYS, "summary"):
        indexes = database[collection].index_information()
        existing = {tuple(index["key"]): (name, index) for name, index in indexes.items()}
        if collection in KEYS and tuple(KEYS[collection]) not in existing:
            database[collection].create_index(KEYS[collection])

        if collection not in EXPIRING:
            continue
        if tuple(TTL_KEY) not in existing:
            database[collection].create_index(TTL_KEY, expireAfterSeconds=expire_s)
            continue
        name, index = existing[tuple(TTL_KEY)]
        if index.get("expireAfterSeconds") != expire_s:
            _change_ttl(database, collection, name, expire_s)


def retention_days(database: Database[dict[str, Any]]) -> int:
    """Return for how many days the TTL indexes keep outcomes at most, or 0 if there is no TTL index."""
    longest_s = 0
    for collection in EXPIRING:
        for index in database[collection].index_information().values():
            if list(index["key"]) == list(TTL_KEY):
                longest_s = max(longest_s, int(index.get("expireAfterSeconds", 0)))
    return math.ceil(longest_s / _DAY_S)


def _change_ttl(database: Database[dict[str, Any]], collection: str, name: str, expire_s: int) -> None:
    try:
        database.command("collMod", collection, index={"name": name, "expireAfterSeconds": expire_s})
    except driver.errors.OperationFailure:
        # collMod may be unavailable to this user or on this server. Before MongoDB 5.1, it also fails on an
        # index that has no TTL yet. Rebuild the index instead.
        try:
            database[collection].drop_index(name)
        except driver.errors.OperationFailure as error:
            if error.code != _INDEX_NOT_FOUND:
                raise
        database[collection].create_index(TTL_KEY, expireAfterSeconds=expire_s)
