"""The inputs and results of a period's payout. pay/ computes the results, and the ledger only stores them."""

from __future__ import annotations

from typing import Annotated, Any, Literal, TypeVar

import msgspec
from msgspec import Meta

from super_node.ledger.field_types import Long

LAST_MS = 253_370_764_800_000  # 9999-01-01: Python has no dates after that year

# A decimal string with all of the currency's decimals, such as "12.50". It is exact at any size.
Money = Annotated[str, Meta(pattern=r"^[0-9]{1,60}(\.[0-9]{1,36})?\Z")]
Unsigned = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Signed = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]
Moment = Annotated[int, Meta(ge=0, le=LAST_MS)] | None
Text = Annotated[str, Meta(max_length=256)]

_Row = TypeVar("_Row", bound=msgspec.Struct)

ROWS_A_PAGE = 500
UNOWNED = "service:"  # with a follower's id, the payee of a follower that has no owner


class Share(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """A follower's figures for the part of a period in which it had one owner ("": none)."""

    follower: Text
    owner: Text
    weight_ms: Unsigned  # weight × time enrolled
    up_ms: Unsigned
    down_ms: Unsigned
    maintenance_ms: Unsigned
    unmeasured_ms: Unsigned
    points: Signed  # earned − penalties + adjusted
    payable_points: Unsigned  # the points, not below zero, less those that another claim has taken

    @property
    def enrolled_ms(self) -> int:
        """The sum of the four times."""
        return self.up_ms + self.down_ms + self.maintenance_ms + self.unmeasured_ms

    @property
    def payee(self) -> str:
        """The `owner` of the Payment that this share counts for."""
        return self.owner or UNOWNED + self.follower


class Line(Share, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """What a share has earned. flagged: too little of its time was measured, so it earns nothing."""

    factor: Money  # a decimal from 0 to 1
    flagged: bool
    amount: Money  # rounded down


class BackPay(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """What a correction to a paid period adds to a line of that period. amount = due − paid."""

    period: Text
    follower: Text
    owner: Text
    paid: Money  # the line's amount, and earlier back pay
    due: Money  # with the corrected times, under that period's plan
    amount: Money


class Payment(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """What one owner gets: amount + carried = earned + back_pay + carried_in.

    earned: the exact sum of its lines, rounded down once. held: why everything is carried."""

    owner: Text
    name: Text
    account: Text
    account_changed_at: Moment  # if that was in the period, or since
    earned: Money
    back_pay: Money
    carried_in: Money
    amount: Money
    carried: Money
    held: Literal["", "no account", "below minimum"]


class Sums(msgspec.Struct, frozen=True, gc=False, kw_only=True, forbid_unknown_fields=True):
    """The sums of a payout: total + carried + remainder = budget + carried_in.

    budget: the pool; without a pool, all that is earned and paid back. back_pay is taken from the pool before
    the rest is shared."""

    currency: Text
    budget: Money
    carried_in: Money
    back_pay: Money
    total: Money
    carried: Money
    remainder: Money


class Page(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True):
    """A part of a payout's result."""

    lines: Annotated[tuple[Line, ...], Meta(max_length=ROWS_A_PAGE)] = ()
    back_pay: Annotated[tuple[BackPay, ...], Meta(max_length=ROWS_A_PAGE)] = ()
    payments: Annotated[tuple[Payment, ...], Meta(max_length=ROWS_A_PAGE)] = ()

    def pack(self) -> bytes:
        """Return the page as the ledger keeps it, without the names of the fields."""
        astuple = msgspec.structs.astuple
        return bytes(memoryview(msgspec.msgpack.encode([list(map(astuple, rows)) for rows in astuple(self)])))

    @staticmethod
    def unpack(content: bytes) -> Page:
        """Return the page that pack() has made."""
        lines, back_pay, payments = msgspec.msgpack.decode(content)
        return Page(_rows(Line, lines), _rows(BackPay, back_pay), _rows(Payment, payments))


def _rows(kind: type[_Row], rows: list[list[Any]]) -> tuple[_Row, ...]:
    return tuple(kind(**dict(zip(kind.__struct_fields__, row, strict=True))) for row in rows)


class PageRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="page"):
    """A page as the ledger keeps it, for ever: a document of `payments`. sha256: of the whole result."""

    payout: str
    page: int
    sha256: str
    content: bytes
    applied_index: Long
