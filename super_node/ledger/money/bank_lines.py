"""What a client sends about a bank's reports: the argument of MONEY BANK."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

import msgspec

from super_node.ledger.money.journal import Booking

LATEST_DATE = 32_503_680_000_000  # the year 3000


class BankAction(StrEnum):
    """The actions of the journal that a bank's report can cause."""

    DEBIT = "debit"
    REJECT = "reject"
    RETURN = "return"
    UNMATCHED = "unmatched"


class BankLine(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One report about payments of one payout. date: noon of the booking's day; 0 if it has no day.

    An unmatched booking of a payout that the books lack has a currency instead of a payout."""

    action: BankAction
    payout: str
    payments: list[str]
    booking: Booking
    reason: str
    date: Annotated[int, msgspec.Meta(ge=0, le=LATEST_DATE)] = 0
    currency: Annotated[str, msgspec.Meta(pattern=r"^([A-Z]{3})?\Z")] = ""
