"""The inputs and results of a payout. pay/ computes the results, and the ledger checks and books them.

A versioned field is left out of JSON and of stored pages while it has its default. So a stored
result that needs none keeps its bytes and its hash.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from functools import cache
from operator import attrgetter
from typing import Annotated, Any, Self

import msgspec
from msgspec import Meta

from super_node.ledger.field_types import LAST_MS, MAX_LONG, Long
from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.runtime.rules import Rules

# A decimal string with all of the currency's decimals, such as "12.50". It is exact at any size.
Money = Annotated[str, Meta(pattern=r"^[0-9]{1,60}(\.[0-9]{1,36})?\Z")]
Unsigned = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Huge = Annotated[int, Meta(ge=0)]  # it may exceed 64 bits
Signed = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]
Moment = Annotated[int, Meta(ge=0, le=LAST_MS)] | None
Text = Annotated[str, Meta(max_length=256)]


ROWS_A_PAGE = 500
MAX_NOTE = 400  # characters of Share.corrections
UNOWNED = "service:"  # with a follower's id, the payee of a follower that has no owner


class HoldReason(StrEnum):
    """Why an owner's whole amount is carried to the next payout."""

    NOT_HELD = ""
    NO_ACCOUNT = "no account"
    BELOW_MINIMUM = "below minimum"


class _Fields(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, omit_defaults=True):
    """The base of a result's rows."""


class Share(_Fields, frozen=True, kw_only=True):
    """A follower's figures for the part of a period in which it had one owner ("": none)."""

    follower: Text
    owner: Text
    weight_ms: Huge  # weight × time enrolled
    up_ms: Unsigned
    down_ms: Unsigned
    maintenance_ms: Unsigned
    unmeasured_ms: Unsigned
    points: Signed  # earned − penalties + adjusted
    payable_points: Unsigned  # the points, not below zero, less those that another claim has taken
    excused_ms: Annotated[Unsigned, Rules.BOOKS] = 0  # the part of the maintenance that was measured as down
    group: Annotated[Text, Rules.BOOKS] = ""  # in a result, only a group that has a budget
    # What FLEET CORRECT has set, by whom and why, and what that adds to the points for the pay.
    corrections: Annotated[str, Meta(max_length=MAX_NOTE), Rules.DRAFT_PERIODS] = ""
    corrected_points: Annotated[Signed, Rules.DRAFT_PERIODS] = 0

    @property
    def enrolled_ms(self) -> int:
        """The sum of the four times."""
        return self.up_ms + self.down_ms + self.maintenance_ms + self.unmeasured_ms

    @property
    def payee(self) -> str:
        """The `owner` of the Payment that this share counts for."""
        return self.owner or UNOWNED + self.follower

    @property
    def points_to_pay(self) -> int:
        """The payable points after corrections."""
        return max(0, self.payable_points + self.corrected_points)

    def with_corrections_applied(self) -> Self:
        """Return the row without the fields of a correction. It earns the same amount."""
        if not (self.corrections or self.corrected_points):
            return self
        points = min(self.points_to_pay, MAX_LONG)
        return msgspec.structs.replace(self, payable_points=points, corrections="", corrected_points=0)


class Line(Share, frozen=True, kw_only=True):
    """What a share has earned. flagged: too little of its time was measured, so it earns nothing."""

    factor: Money  # a decimal from 0 to 1
    flagged: bool
    amount: Money  # rounded down


class BackPay(_Fields, frozen=True, kw_only=True):
    """What a correction to a paid period adds to a line of that period. amount = due − paid."""

    period: Text
    follower: Text
    owner: Text
    paid: Money  # the line's amount, and earlier back pay
    due: Money  # with the corrected times, under that period's plan
    amount: Money
    from_unspent: Annotated[Money, Rules.BOOKS] = "0"  # the part that the budget of that period covers
    group: Annotated[Text, Rules.BOOKS] = ""  # whose budget covers the rest


class Payment(_Fields, frozen=True, kw_only=True):
    """What one owner gets: amount + carried = earned + back_pay + carried_in − debt, but not below zero.

    earned: the exact sum of its lines, rounded down once, up to the plan's cap. carried_in, debt: its balance
    before the payout, if that is above or below zero. held: why everything is carried."""

    owner: Text
    name: Text
    account: Text
    account_changed_at: Moment  # if that was in the period, or since
    earned: Money
    back_pay: Money
    carried_in: Money
    amount: Money
    carried: Money
    held: HoldReason
    debt: Annotated[Money, Rules.BOOKS] = "0"

    def withheld(self, decimals: int) -> str:
        """Return the part of the pay that repays the debt. An owner with a debt has nothing carried in."""
        pay = exact(self.earned) + exact(self.back_pay)
        return as_decimal(min(pay, exact(self.debt)), decimals)


class Sums(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """The sums of a payout: total + carried + remainder = budget + carried_in − withheld.

    budget: the pools, what is earned without a pool, and the back pay that earlier budgets cover. Other back
    pay is taken from the pool before the rest is shared."""

    currency: Text
    budget: Money
    carried_in: Money
    back_pay: Money
    total: Money
    carried: Money
    remainder: Money

    @property
    def withheld(self) -> str:
        """The amount that repays debts; "" if there is none."""
        available = exact(self.budget) + exact(self.carried_in)
        used = exact(self.total) + exact(self.carried) + exact(self.remainder)
        if available == used:
            return ""
        return as_decimal(available - used, decimals_of(self.total))


class ResultPage(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True):
    """A part of a payout's result."""

    lines: Annotated[tuple[Line, ...], Meta(max_length=ROWS_A_PAGE)] = ()
    back_pay: Annotated[tuple[BackPay, ...], Meta(max_length=ROWS_A_PAGE)] = ()
    payments: Annotated[tuple[Payment, ...], Meta(max_length=ROWS_A_PAGE)] = ()

    def pack(self) -> bytes:
        """Return the page as the ledger keeps it, without the names of the fields."""
        lines = _packed(Line, self.lines)
        for position, line in enumerate(self.lines):
            if line.weight_ms > MAX_LONG:  # msgpack cannot hold it
                values = list(lines[position])
                values[_WEIGHT_MS] = str(line.weight_ms)
                lines[position] = tuple(values)

        tables = (lines, _packed(BackPay, self.back_pay), _packed(Payment, self.payments))
        return bytes(memoryview(msgspec.msgpack.encode(tables)))

    @staticmethod
    def unpack(content: bytes) -> ResultPage:
        """Return the page that pack() has made."""
        lines, back_pay, payments = msgspec.msgpack.decode(content)
        return ResultPage(tuple(map(_line, lines)), _rows(BackPay, back_pay), _payment_rows(payments))

    @staticmethod
    def unpack_back_pay(content: bytes) -> tuple[BackPay, ...]:
        """Return only the back pay of a packed page, which is faster."""
        return _rows(BackPay, _middle_table(content)[1])

    @staticmethod
    def unpack_payments(content: bytes) -> tuple[Payment, ...]:
        """Return only the payments of a packed page, which is faster."""
        return _payment_rows(_last_table(content)[2])


_middle_table = msgspec.msgpack.Decoder(tuple[msgspec.Raw, list[list[Any]], msgspec.Raw]).decode
_last_table = msgspec.msgpack.Decoder(tuple[msgspec.Raw, msgspec.Raw, list[list[Any]]]).decode
_WEIGHT_MS = Line.__struct_fields__.index("weight_ms")
_REQUIRED_IN_LINE = 12  # fields
_HELD = Payment.__struct_fields__.index("held")
_HOLD_REASONS = {reason.value: reason for reason in HoldReason}  # faster than a call of the enum


@cache
def _layout(kind: type[msgspec.Struct]) -> tuple[list[str], tuple[Any, ...]]:
    """Return the names of a packed row's fields, those with defaults last, and these defaults."""
    required = [field for field in msgspec.structs.fields(kind) if field.required]
    optional = [field for field in msgspec.structs.fields(kind) if not field.required]
    names = [field.name for field in required + optional]
    return names, tuple(field.default for field in optional)


def _packed[Row: msgspec.Struct](kind: type[Row], rows: Sequence[Row]) -> list[tuple[Any, ...]]:
    """Return each row's values. The optional fields are left out if all of them have their defaults."""
    names, defaults = _layout(kind)
    required = len(names) - len(defaults)
    values_of = attrgetter(*names)

    packed = []
    for row in rows:
        values = values_of(row)
        if values[required:] == defaults:
            values = values[:required]
        elif kind is Line and values[-2:] == ("", 0):
            values = values[:-2]  # without a correction, a line must have the bytes of rules 10
        packed.append(values)
    return packed


def _line(row: list[Any]) -> Line:
    """Unpack a line. Most have no optional fields, and naming the others is much faster than a dict."""
    row[_WEIGHT_MS] = int(row[_WEIGHT_MS])
    if len(row) > _REQUIRED_IN_LINE:
        return Line(**dict(zip(_layout(Line)[0], row, strict=False)))
    return Line(
        follower=row[0],
        owner=row[1],
        weight_ms=row[2],
        up_ms=row[3],
        down_ms=row[4],
        maintenance_ms=row[5],
        unmeasured_ms=row[6],
        points=row[7],
        payable_points=row[8],
        factor=row[9],
        flagged=row[10],
        amount=row[11],
    )


def _payment_rows(rows: list[list[Any]]) -> tuple[Payment, ...]:
    for row in rows:
        row[_HELD] = _HOLD_REASONS[row[_HELD]]
    return _rows(Payment, rows)


def _rows[Row: msgspec.Struct](kind: type[Row], rows: list[list[Any]]) -> tuple[Row, ...]:
    names = _layout(kind)[0]
    return tuple(kind(**dict(zip(names, row, strict=False))) for row in rows)


class PageRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="page"):
    """A page as the ledger keeps it, for ever: a document of `payments`. sha256: of the whole result."""

    payout: str
    page: int
    sha256: str
    content: bytes
    applied_index: Long
