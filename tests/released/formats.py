"""The fields of everything that nodes store and send, with their types, as the code has them.

formats.yaml keeps them, by format and version. A release reads what older ones wrote, so no section ever
changes: whoever changes the fields of what stored() lists gives the format a new version. What grows() lists
may grow: a field is only ever added at the end, with a default.

    .venv/bin/python -m tests.released.formats      adds a section for each new version, and what has grown

A section that no release has written yet may be deleted from the file and added anew.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from enum import EnumType
from functools import cache
from pathlib import Path
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

import msgspec
import yaml

from super_node.cli.setup.installation import SetupProgress
from super_node.database import documents
from super_node.ledger.enrollment.admission import LoggedMember
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.followers import FollowerRow
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.terms import Away, AwayRules, Terms, Window
from super_node.ledger.field_types import Long, Time
from super_node.ledger.lineage import StoredHistory
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.measurement.uptime import Timesheet
from super_node.ledger.measurement.why import Why
from super_node.ledger.money.bank_lines import BankLine
from super_node.ledger.money.journal import JournalEntry
from super_node.ledger.money.payments import ResultPage
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import PlanChange
from super_node.ledger.money.tally import Cut, Part, Tally
from super_node.ledger.outbox import BanRow, DayRow, ExplainedOutcome, IntervalRow, OutageRow, PackedOutcome
from super_node.ledger.points.claims import AdjustmentRow, ClaimRow, PayoutRow
from super_node.ledger.points.policy import Policy
from super_node.ledger.settings_commands import Update
from super_node.ledger.versioned import split, type_at
from super_node.machine import snapshot
from super_node.machine.transactions import MultiTransaction
from super_node.operations import joining
from super_node.operations.sender import Sender
from super_node.raft.application.batch import CommandBatch
from super_node.raft.application.sessions import SavedSessions
from super_node.raft.backup import file as backup_file
from super_node.raft.calls.client_messages import ClientMessage, ServerMessage
from super_node.raft.core.configuration import Configuration
from super_node.raft.machine import frozen
from super_node.raft.peers import frames, handshake
from super_node.raft.peers.messages import RaftMessage
from super_node.raft.storage import confirmed, hard_state, identity, record, snapshot_format
from super_node.runtime.rules import FIRST, NEWEST
from super_node.server.application import MESSAGE_TYPES
from super_node.server.caddy_site import CaddySite

FILE = Path(__file__).with_name("formats.yaml")
IN_MONGODB = {Time: "date", Long: "int64"}
Fields = dict[str, Any]
# The name of a class is not stored, so it may change. A struct's tag is recorded among its fields.
RECORDED_AS = {
    "FindingsReport": "Found",
    "Timesheet": "Account",
    "Excuse": "Correction",
    "ExcuseRow": "CorrectionRow",
    "Correction": "Amendment",
    "CorrectedValues": "Values",
    "JournalEntry": "Entry",
    "MultiTransaction": "Transaction",
    "OwnerRequest": "Request",
    "LoggedMember": "Member",
    "PeriodFigures": "Figures",
    "ResultPage": "Page",
    "PayoutProgress": "Payout",
    "SetupProgress": "Progress",
    "JoinApplication": "Application",
    "DeliveryFailure": "Failure",
}
# Structs and paths that came with a version of the rules.
SINCE = {
    "PayoutClaim": 3,
    "PayoutRecord": 3,
    **dict.fromkeys(("OwnClaim", "PaidClaim"), 9),
    "Verdict": 5,
    "Ingress": 11,
    **dict.fromkeys(("Lineage", "Successor"), 12),
    "FormerUrl": 12,
    "EndedToken": 14,
    **dict.fromkeys(("FormerCheck", "FormerTenure", "ledger.awaited"), 15),
    **dict.fromkeys(("ledger.replaced.checks", "ledger.replaced.tenures"), 15),
    "ledger.lockouts": 12,
    **dict.fromkeys(("Amendment", "Values", "Withdrawal", "ledger.amendments.first_enrolled"), 11),
    "Proposal": 11,
    "Booking": 11,
    "ledger.sites": 11,
    "ledger.node_invitations": 11,
    "NodeInvitation": 11,
    **dict.fromkeys(("DailyTotals", "Day", "Pause", "Setting", "SettingsFile", "ledger.settings.agreed"), 11),
    **dict.fromkeys(("Request", "Login", "Ticket", "Job", "Endpoint"), 10),
    "users.lines": 6,
    **dict.fromkeys(("Decided", "Findings", "Terms", "Check", "Away", "AwayRules", "Trail", "Why"), 8),
    **dict.fromkeys(("Notice", "Lease", *(each for each in snapshot.REPLICATED if ".notices." in each)), 8),
    "ledger.notices.held_payouts": 11,
    **dict.fromkeys(("Account", "OutageRow", "Timeline", "Totals", "Untimed"), 9),
    **dict.fromkeys(("Owner", "AuditEntry", "CorrectionRow", "Correction", "Window", "FormerOwner"), 9),
    **dict.fromkeys(
        ("Period", "PageRow", "OfPeriod", "Sums", "FiguresRow", "Figures", "Part", "Cut", "Tally"), 9
    ),
    **dict.fromkeys(("Page", "Line", "BackPay", "Payment"), 9),
    **dict.fromkeys(("Edit", "Announcement"), 10),
    **dict.fromkeys(("Watch", "Unmeasured"), 9),
    **dict.fromkeys(
        ("Transaction", "Entry", "Address", "PaymentFile", "CheckedPage", "ledger.books.queue"), 10
    ),
    **dict.fromkeys(("PlanChange", "PlanFile"), 10),
    **dict.fromkeys(("ledger.notices.watched", "ledger.notices.unmeasured", "ledger.notices.probed"), 9),
}


def stored() -> dict[str, Fields]:
    """By format and version."""
    rows = {
        "rewards": FollowerRow,
        "intervals": IntervalRow,
        "summary": ClosedInterval,
        "days": DayRow,
        "bans": BanRow,
        "claims": ClaimRow,
        "adjustments": AdjustmentRow,
    }
    return {
        f"log record {record.VERSION}": {
            "header of a file": record._HEADER.format,
            "record": record._RECORD.format,
        },
        f"snapshot file and backup {snapshot_format.VERSION}": {
            "header": snapshot_format._HEADER.format,
            "chunk": snapshot_format._CHUNK.format,
            "footer": snapshot_format._FOOTER.format,
        },
        **{
            f"state in a snapshot {rules + snapshot._FORMAT_OFFSET}": state(
                tuple(
                    type_at(kind, rules)
                    for kind in (
                        *snapshot.REPLICATED.values(),
                        Why,
                        Timesheet,
                        Tally,
                        ResultPage,
                        JournalEntry,
                        DailyTotals,
                    )
                ),
                *[path for path, kind in snapshot.REPLICATED.items() if split(kind)[1] > rules],
                *[name for name, since in SINCE.items() if since > rules],
            )
            for rules in range(FIRST, NEWEST + 1)
        },
        f"a user's state in a snapshot {frozen.VERSION}": machine_header(),
        f"backup of a user's machine {backup_file.VERSION}": structs([backup_file.Manifest])
        | {"entry": backup_file._ENTRY.format},
        f"term and vote {hard_state.VERSION}": {"file": hard_state._LAYOUT.format},
        f"identity {identity.VERSION}": structs([identity.Identity]),
        f"frame between nodes {frames.WIRE_VERSION}": {"header": frames._HEADER.format},
        f"documents in MongoDB {documents.FORMAT}": {name: in_mongodb(row) for name, row in rows.items()},
    }


def machine_header() -> Fields:
    """The header of a user's snapshot, without the field that older releases ignore: see grows()."""
    header = structs([frozen.MachineHeader])
    del header["SavedSessions"]["overflows"]
    return header


def in_mongodb(row: type[msgspec.Struct]) -> Fields:
    """The fields of a document. Versioned fields are recorded with the state of their version."""
    return {
        each.encode_name: text(each.type, IN_MONGODB) for each in msgspec.structs.fields(type_at(row, FIRST))
    }


@cache  # versions that are equal are one section of the file
def state(kinds: tuple[Any, ...], *newer: str) -> Fields:
    """What is replicated, with these types, under rules that do not know the newer structs and paths."""
    known = {path: text(kind) for path, kind in snapshot.REPLICATED.items() if path not in newer}
    for name in newer:
        known = {path: re.sub(rf" \| {name}\b", "", its) for path, its in known.items()}
    known = {path: its for path, its in known.items() if set(newer).isdisjoint(re.findall(r"\w+", its))}
    parts = {name: its for name, its in structs(kinds).items() if name not in newer}
    outcome = PackedOutcome if "Why" in newer else PackedOutcome | ExplainedOutcome
    return known | parts | {"IntervalRecord.outcomes": text(list[outcome])}


def grows() -> dict[str, Fields]:
    """By format and version."""
    hello = [handshake.Hello, handshake.Welcome, handshake.Refused]
    return {
        "new in MongoDB": {
            "payouts": in_mongodb(PayoutRow),
            "claims": {"payout": "str"},
            "terms": in_mongodb(Terms),
            "terms.check": in_mongodb(Check),
            "outages": in_mongodb(OutageRow) | {"code": "str", "reason": "str"},
            "owners": in_mongodb(Owner),
            "audit": in_mongodb(AuditEntry),
            "corrections": in_mongodb(ExcuseRow),
            "windows": in_mongodb(Window),
            "periods": in_mongodb(Period),
            "plans": in_mongodb(PlanChange),
            "shares.parts": in_mongodb(Part),
            "shares.cut": in_mongodb(Cut),
            "terms.away": in_mongodb(Away),
            "intervals": {"excuse": "str | None", "why": "str", "seen": "list"},
            "intervals.seen": {
                "node": "int",
                "at": "date | None",
                "code": "str",
                "saw": "str",
                "ms": "int | None",
            },
        },
        f"messages between nodes {handshake.PROTOCOL_VERSION}": structs(
            [RaftMessage, *MESSAGE_TYPES, *hello], defaults=True
        ),
        f"messages of a RaftClient {handshake.CLIENT_PROTOCOL}": structs(
            [ClientMessage, ServerMessage], defaults=True
        ),
        "sessions in a user's snapshot": structs([SavedSessions], defaults=True),
        confirmed.NAME: structs([confirmed.Confirmed], defaults=True),
        "setup.json and site.json": structs([SetupProgress, CaddySite], defaults=True),
        f"token and messages of join {joining.PREFIX}": structs(
            [joining.Token, joining.Greeting, joining.JoinApplication, joining.Offer, joining.Grant],
            defaults=True,
        ),
        "JSON in logged commands": structs([Update, BankLine, Sender, StoredHistory], defaults=True),
        "entries of the log": structs(
            [CommandBatch, MultiTransaction, Policy, LoggedMember, Configuration], defaults=True
        ),
    }


def structs(kinds: Iterable[Any], *, defaults: bool = False) -> Fields:
    """The fields of all structs in these types."""
    found: Fields = {}
    waiting = list(kinds)
    while waiting:
        kind = waiting.pop()
        if not isinstance(kind, type) or not issubclass(kind, msgspec.Struct):
            waiting += get_args(kind)
        elif (name := RECORDED_AS.get(kind.__name__, kind.__name__)) not in found:
            found[name] = fields(kind, defaults)
            waiting += [each.type for each in msgspec.structs.fields(kind)]
    return dict(sorted(found.items()))


def fields(kind: type[msgspec.Struct], defaults: bool) -> dict[str, str] | list[str]:
    """By name; in a list if their order tells them apart."""
    tag = kind.__struct_config__.tag
    found = {} if tag is None else {"tag": str(tag)}
    for each in msgspec.structs.fields(kind):
        found[each.encode_name] = text(each.type)
        if defaults and not each.required:
            known = isinstance(each.default, int | str | bytes | tuple | None)
            found[each.encode_name] += f" = {each.default!r}" if known else " = …"
    return [f"{name} {its}" for name, its in found.items()] if kind.__struct_config__.array_like else found


def text(kind: Any, names: Mapping[Any, str] = {}) -> str:
    """A type, the same for every Python."""
    origin, parts = get_origin(kind), get_args(kind)
    if kind in names:
        return names[kind]
    if origin is Annotated:
        return text(parts[0], names)
    if origin is Literal or (isinstance(kind, EnumType) and issubclass(kind, str)):
        return "str"
    if origin in (Union, UnionType):
        return " | ".join(text(each, names) for each in parts)
    if origin is not None:
        return f"{origin.__name__}[{', '.join(text(each, names) for each in parts)}]"
    return {None: "None", NoneType: "None", ...: "..."}.get(kind) or RECORDED_AS.get(
        kind.__name__, kind.__name__
    )


def broken(before: Any, now: Any, name: str) -> Iterator[str]:
    """What has done more than grow."""
    added: list[str] = []
    if isinstance(before, dict) and isinstance(now, dict):
        for key, each in before.items():
            yield from broken(each, now.get(key), f"{name}: {key}")
        added = [f"{key} {its}" for key, its in now.items() if key not in before and isinstance(its, str)]
    elif isinstance(before, list) and isinstance(now, list) and now[: len(before)] == before:
        added = now[len(before) :]
    elif before != now:
        yield f"{name}: was {before}, is {now}"
    yield from (f"{name}: {each} is new and has no default" for each in added if " = " not in each)


def problems() -> list[str]:
    """What must not have changed since formats.yaml was written, and what it does not have yet."""
    before = recorded()
    found = [
        f"{name}: the fields are others, so the version must be, too"
        for name, now in stored().items()
        if before.get(name, now) != now
    ]
    found += [
        each for name, now in grows().items() if name in before for each in broken(before[name], now, name)
    ]
    found += [
        f"{kind.__name__} is also encoded outside snapshots, so it cannot have a versioned field"
        for kind in (Policy, AwayRules)
        if type_at(kind, FIRST) is not kind
    ]
    if Why(1, 2, None, {}, []).encode() != msgspec.msgpack.encode([1, 2, None, {}, []]):
        found.append("Why is packed into bytes, so it must leave out a versioned field that is not set")
    return found


def recorded() -> dict[str, Fields]:
    """What formats.yaml has."""
    found: dict[str, Fields] = yaml.safe_load(FILE.read_text(encoding="utf-8"))
    return found


def main() -> None:
    """Adds to formats.yaml, unless something is wrong."""
    if wrong := problems():
        sys.exit("\n".join(wrong))
    sections = recorded() | stored() | grows()
    FILE.write_text(
        yaml.safe_dump(sections, width=110, sort_keys=False, allow_unicode=True), encoding="utf-8"
    )


if __name__ == "__main__":
    main()
