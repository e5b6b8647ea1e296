"""The record of a period's payout: one JSON file with the plan, the inputs and the results.

The file has ids, but no accounts or addresses. `Record` lists its fields. `encode` always gives the same
bytes for the same payout, and the log holds their SHA-256. `verify` recomputes the results and encodes the
record again, so a file that was only reformatted keeps its hash. `anonymous` makes the record for the owners.

Every later release must verify a record of any version and give it the same hash. A record has the lowest
version that it needs. Version 2 adds budgets, a cap, excused time, debts and an earlier period's unspent
budget. Version 3 adds corrections, and pays services whose maintenance would have flagged them before.
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Iterable, Iterator
from fractions import Fraction
from itertools import chain, islice
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from super_node.ledger.money.journal import exact
from super_node.ledger.money.payments import UNOWNED, BackPay, Line, Money, Share, Sums, Text, Unsigned
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plans import Plan
from super_node.pay.compute import Payee, PayoutResult, PlanError, compute, relies_on_maintenance

FORMAT = "super-node payout record"
VERSIONS = 1, 2, 3
MAX_DIFFERENCES = 10
NOT_A_RECORD = "is not the record of a payout: give the JSON file that comes with the statements"

_ROWS_A_PIECE = 1000
_ROW_KEYS = ("period", "follower", "owner", "uptime_percent")  # the fields that identify a row in a list


class NotARecordError(Exception):
    """The file is not a record that this release can read. The message can follow the file's name."""


class _Part(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """The base of the file's objects."""


class PeriodInfo(_Part, frozen=True):
    """The period that is paid. The times are Unix milliseconds.

    length_ms is the calendar length of the whole period, even if only a part of it was recorded."""

    name: Text
    begins_at: Unsigned
    until: Unsigned
    zone: Text
    length_ms: Annotated[int, Meta(ge=1, le=2**63 - 1)]

    @classmethod
    def of(cls, period: ListedPeriod) -> PeriodInfo:
        """Return what a record has of a period."""
        return cls(period.name, period.begins_at, period.until, period.zone, period.length_ms)


class _Payee(_Part, frozen=True):
    owner: str
    has_account: bool
    carried_in: Money
    debt: Money = "0"


class _Inputs(_Part, frozen=True):
    shares: list[Share]
    payees: list[_Payee]
    back_pay: list[BackPay]


class _Line(_Part, frozen=True):
    follower: str
    owner: str
    factor: Money
    flagged: bool
    amount: Money


class _Payment(_Part, frozen=True):
    owner: str
    earned: Money
    back_pay: Money
    carried_in: Money
    amount: Money
    carried: Money
    held: str


class _Results(_Part, frozen=True):
    totals: Sums
    payments: list[_Payment]
    lines: list[_Line]


class Record(_Part, frozen=True):
    """The file. inputs_sha256 covers payout, period, plan and inputs: not every input changes a result."""

    format: str
    version: int
    payout: Text
    period: PeriodInfo
    plan: Plan
    inputs_sha256: str
    results: _Results
    inputs: _Inputs


class RecordVerdict(msgspec.Struct, frozen=True):
    """What `verify` found. Either `differences` has the first few, or `record` and `sha256` are set."""

    differences: list[str]
    record: Record | None = None
    sha256: str | None = None


def encode(payout_name: str, period: PeriodInfo, plan: Plan, result: PayoutResult) -> bytes:
    """Return the record file. The rows of `result` must be in the order that `compute` gives them."""
    return _encoded(_record(payout_name, period, plan, result))


class Anonymous(NamedTuple):
    """A record with numbers in place of all ids. owners: the number of each owner, by id."""

    content: bytes
    sha256: str
    owners: dict[str, str]


def anonymous(payout_name: str, period: PeriodInfo, plan: Plan, result: PayoutResult) -> Anonymous:
    """Return the record for the owners. The numbers follow the amounts, so they tell nothing about an id."""
    by_amount = sorted(
        result.payments,
        key=lambda payment: (exact(payment.earned), exact(payment.amount), exact(payment.carried)),
    )
    payee_ids = [payment.owner for payment in by_amount]
    owners = _numbered("owner", [payee for payee in payee_ids if not payee.startswith(UNOWNED)])

    lines = sorted(result.lines, key=lambda line: (owners.get(line.owner, ""), line.weight_ms, line.up_ms))
    followers = [line.follower for line in lines]
    followers += [row.follower for row in result.back_pay]
    followers += [payee.removeprefix(UNOWNED) for payee in payee_ids if payee not in owners]
    services = _numbered("service", followers)

    payees = {}
    for payment in result.payments:
        owner = owners.get(payment.owner) or UNOWNED + services[payment.owner.removeprefix(UNOWNED)]
        payees[owner] = Payee(owner, "", payment.account, carried_in=payment.carried_in, debt=payment.debt)

    def renamed[Row: (Line, BackPay)](rows: Iterable[Row]) -> list[Row]:
        return [
            replace(row, follower=services[row.follower], owner=owners.get(row.owner, "")) for row in rows
        ]

    # The text of a correction can name people and services.
    shares = [replace(line, corrections="corrected") if line.corrections else line for line in renamed(lines)]
    back_pay = renamed(result.back_pay)
    counts_maintenance = relies_on_maintenance(plan, lines)
    result = compute(plan, period.length_ms, shares, payees, back_pay, counts_maintenance=counts_maintenance)

    content = encode(payout_name, period, plan, result)
    return Anonymous(content, sha256_of(content), owners)


def _numbered(kind: str, ids: Iterable[str]) -> dict[str, str]:
    return {real_id: f"{kind}-{number:04}" for number, real_id in enumerate(dict.fromkeys(ids), 1)}


def sha256_of(data: bytes) -> str:
    """Return the hash of what `encode` gave, as the log holds it."""
    return hashlib.sha256(data).hexdigest()


def verify(data: bytes) -> RecordVerdict:
    """Recompute a record file from its inputs, and compare every field. Raises NotARecordError."""
    tree, repeated = _parse(data)
    if repeated:
        return RecordVerdict([f"the field {name!a} is given twice" for name in repeated[:MAX_DIFFERENCES]])

    try:
        claimed = msgspec.convert(tree, Record)
        record = _record(claimed.payout, claimed.period, claimed.plan, _recompute(claimed))
    except (msgspec.ValidationError, PlanError, ValueError) as error:
        return RecordVerdict([ascii(str(error))[1:-1][:300]])

    encoded = _encoded(record)
    wrong = chain(
        _differences(tree, msgspec.json.decode(encoded), ""), _wrong_back_pay(claimed.inputs.back_pay)
    )
    if differences := list(islice(wrong, MAX_DIFFERENCES)):
        return RecordVerdict(differences)
    return RecordVerdict([], record, sha256_of(encoded))


def _recompute(record: Record) -> PayoutResult:
    payees = {}
    for payee in record.inputs.payees:
        account = "account" if payee.has_account else ""
        payees[payee.owner] = Payee(payee.owner, "", account, carried_in=payee.carried_in, debt=payee.debt)
    return compute(
        record.plan,
        record.period.length_ms,
        record.inputs.shares,
        payees,
        record.inputs.back_pay,
        counts_maintenance=record.version >= 3,
    )


def _record(payout_name: str, period: PeriodInfo, plan: Plan, result: PayoutResult) -> Record:
    payees = []
    payments = []
    for payment in result.payments:
        payees.append(_Payee(payment.owner, bool(payment.account), payment.carried_in, payment.debt))
        payments.append(
            _Payment(
                owner=payment.owner,
                earned=payment.earned,
                back_pay=payment.back_pay,
                carried_in=payment.carried_in,
                amount=payment.amount,
                carried=payment.carried,
                held=payment.held,
            )
        )
    shares = [_share_of(line) for line in result.lines]
    lines = [
        _Line(line.follower, line.owner, line.factor, line.flagged, line.amount) for line in result.lines
    ]

    inputs = _Inputs(shares, payees, list(result.back_pay))
    results = _Results(result.totals, payments, lines)
    inputs_sha256 = sha256_of(msgspec.json.encode((payout_name, period, plan, inputs)))
    return Record(FORMAT, _version(plan, result), payout_name, period, plan, inputs_sha256, results, inputs)


def _version(plan: Plan, result: PayoutResult) -> int:
    if any(line.corrections for line in result.lines) or relies_on_maintenance(plan, result.lines):
        return 3
    needs_version_2 = (
        bool(plan.budgets or plan.cap)
        or any(line.excused_ms for line in result.lines)
        or any(payment.debt != "0" for payment in result.payments)
        or any(row.from_unspent != "0" for row in result.back_pay)
    )
    return 2 if needs_version_2 else 1


def _share_of(line: Line) -> Share:
    return Share(
        follower=line.follower,
        owner=line.owner,
        weight_ms=line.weight_ms,
        up_ms=line.up_ms,
        down_ms=line.down_ms,
        maintenance_ms=line.maintenance_ms,
        unmeasured_ms=line.unmeasured_ms,
        points=line.points,
        payable_points=line.payable_points,
        excused_ms=line.excused_ms,
        group=line.group,
        corrections=line.corrections,
        corrected_points=line.corrected_points,
    )


def _encoded(record: Record) -> bytes:
    return b"".join([*_pieces(record, b"\n"), b"\n"])


def _pieces(value: object, newline: bytes) -> Iterator[bytes]:
    """Yield indented JSON. One call for a large record would hold the interpreter, and so a node's Raft."""
    if isinstance(value, Record | _Results | _Inputs):
        for number, name in enumerate(value.__struct_fields__):
            yield b'%s%s "%s": ' % (b"," if number else b"{", newline, name.encode())
            yield from _pieces(getattr(value, name), newline + b" ")
        yield newline + b"}"
    elif isinstance(value, list) and len(value) > _ROWS_A_PIECE:
        for begin in range(0, len(value), _ROWS_A_PIECE):
            (rows,) = _pieces(value[begin : begin + _ROWS_A_PIECE], newline)
            yield (b"," if begin else b"[") + rows.removeprefix(b"[").removesuffix(newline + b"]")
        yield newline + b"]"
    else:
        yield msgspec.json.format(msgspec.json.encode(value), indent=1).replace(b"\n", newline)


def _parse(data: bytes) -> tuple[dict[str, Any], list[str]]:
    """Return a record's JSON, and any repeated fields: parsers disagree on which of their values counts."""
    repeated: list[str] = []

    def to_dict(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        fields = dict(pairs)
        if len(fields) < len(pairs):
            repeated.extend(name[:80] for name, n in Counter(name for name, _ in pairs).items() if n > 1)
        return fields

    try:
        tree = json.loads(data, object_pairs_hook=to_dict)  # detects UTF-16 and a byte order mark
    except json.JSONDecodeError as error:
        if FORMAT in error.doc:
            raise NotARecordError(f"is not valid JSON in line {error.lineno}: get an intact copy") from None
        tree = None
    except ValueError, RecursionError:
        tree = None
    if not isinstance(tree, dict) or tree.get("format") != FORMAT:
        raise NotARecordError(NOT_A_RECORD)
    if tree.get("version") not in VERSIONS:
        raise NotARecordError(
            f"has format version {_shown(tree.get('version'))}, but this release reads versions 1 to 3: "
            "verify it with a newer release"
        )
    return tree, repeated


def _differences(in_file: Any, expected: Any, path: str) -> Iterator[str]:
    """Yield a sentence for each difference between the file and the recomputed record."""
    if in_file == expected:
        return
    if isinstance(expected, list):
        rows = {_row_name(row): row for row in in_file}
        expected_rows = {_row_name(row): row for row in expected}
        if rows == expected_rows:
            yield f"{path}: rows are repeated or out of order"
        in_file = rows
        expected = expected_rows

    if isinstance(expected, dict):
        for name in {**expected, **in_file}:
            inner = f"{path}{name}" if name.startswith("[") or not path else f"{path}.{name}"
            if name not in in_file:
                yield f"{inner}: is missing"
            elif name not in expected:
                yield f"{inner}: does not follow from the inputs"
            else:
                yield from _differences(in_file[name], expected[name], inner)
    elif path == "inputs_sha256":
        yield f"{path}: does not match the payout's name, period, plan and inputs"
    else:
        yield f"{path}: the file has {_shown(in_file)}, recomputed {_shown(expected)}"


def _wrong_back_pay(back_pay: list[BackPay]) -> Iterator[str]:
    """`due` and `paid` follow from an earlier period, so only their difference can be checked here."""
    for row in back_pay:
        if Fraction(row.amount) != Fraction(row.due) - Fraction(row.paid):
            yield f"inputs.back_pay{_row_name(msgspec.structs.asdict(row))}.amount: is not due minus paid"


def _row_name(row: dict[str, Any]) -> str:
    return "[" + ", ".join(f"{key} {json.dumps(row[key])}" for key in _ROW_KEYS if key in row) + "]"


def _shown(value: Any) -> str:
    return json.dumps(value)[:100]
