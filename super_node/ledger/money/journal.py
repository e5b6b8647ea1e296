"""The journal of the books: transactions that are appended and never changed.

An entry moves an amount from its debit account to its credit account. Each owner has three accounts in each
currency, and the payer has three that take the other side:

    budget ────── earned, back pay ──┐          due              paid
    adjustments ─ adjustment ────────┼─> owed ───────> pending ───────> paid
    clearing ──── move, carried ─────┘     ^              │               │
                                           └─ cancelled ──┴── returned ───┘

What the payer's accounts have given to an owner is `credited`, so credited = owed + pending + paid.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Annotated

import msgspec
from msgspec import Meta

from super_node.ledger.enrollment.owners import Address
from super_node.ledger.field_types import Long, Time
from super_node.runtime.rules import Rules

OWED, PENDING, PAID = OF_OWNER = "owed", "pending", "paid"
BUDGET, ADJUSTMENTS, CLEARING = "budget", "adjustments", "clearing"

# A payment's states. Each is also the kind of the entry that leads to it.
DUE, EXPORTED, RETURNED, CANCELLED = "due", "exported", "returned", "cancelled"
OPEN_STATES = DUE, EXPORTED
ACCOUNT_OF_STATE = {DUE: PENDING, EXPORTED: PENDING, PAID: PAID, RETURNED: OWED, CANCELLED: OWED}
# The other kinds of entry. CARRIED takes over a balance from a payout that the books did not check.
EARNED, BACK_PAY, REVERSED, ADJUSTMENT = "earned", "back pay", "reversed", "adjustment"
MOVED, CARRIED, PREPARED = "moved", "carried", "prepared"
# These name a payment without changing its state: a further debit, its return, a report that moves no money,
# and a move into the year of the bank's date.
OVERPAID, REFUNDED, NOTED, REDATED = "overpaid", "refunded", "noted", "redated"
REOPENED = "reopened"  # reverses a mistaken PAID: the payment is exported again, or due if no file has it

# What a transaction does. OPEN, IMPORT, MARK and UNDO have no entries: they begin work that ledger/money/
# booking.py does in the transactions BOOK, SETTLE and CANCEL.
OPEN, IMPORT, MARK, UNDO = "open", "import", "mark", "undo"
BOOK, SETTLE, CANCEL = "book", "settle", "cancel"
APPROVE, PREPARE, EXPORT = "approve", "prepare", "export"
APPROVE_PART, APPROVE_TOKEN = "approve part", "approve token"  # see ledger/money/approval.py
ADJUST, MOVE = "adjust", "move"
CONFIRM, TAKE_BACK, REVIVE = "confirm", "take back", "revive"  # by hand: paid, returned, and paid after all
REOPEN = "reopen"  # by hand: not paid after all; it has the date of the transaction that it reverses
DEBIT, REJECT, RETURN = "debit", "reject", "return"  # from a bank's reply
REDATE = "redate"  # several that add up to nothing precede the booking that has caused them
UNMATCHED = "unmatched"  # a booking that only the user can settle; it has no entries
WITH_DUE = "with due"  # the key of a MARK that also covers the payments in no recorded file

# The transaction of ledger/money/doubts.py, and the kinds of its entries.
DOUBT = "doubt"
OTHER_BALANCE, UNKNOWN_BALANCE, OTHER_ACCOUNT = "other balance", "unknown balance", "other account"
MAYBE_SENT, MISSING_ENTRIES = "maybe sent", "missing entries"
MAYBE_UNSENT = "maybe unsent"

ENTRIES_A_PAGE = 500
MOST_DECIMALS = 36
ID_LENGTH = 35  # of ISO 20022
HASH_DIGITS = 16


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One movement. amount: a decimal above zero. payment: the id of the payment that it changes, if any.
    account: where that payment goes. name, address: its recipient, if it becomes due or is prepared."""

    kind: str
    owner: str
    debit: str
    credit: str
    amount: str
    payment: str = ""
    account: str = ""
    name: str = ""
    address: Address | None = None

    @property
    def lowers_owed(self) -> bool:
        """Whether the owner is owed less afterwards."""
        return self.debit == OWED and self.credit != OWED


class Booking(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, kw_only=True):
    """A booking or a status, as one message of the bank reports it. What the bank omits is empty.

    subject: the id of the payment or the file. number: among the payment's debits, or its returns, of that
    day in one statement. is_duplicate: the transfer has come back because it was made twice.
    owner, is_return: only for a payment or file that the books lack. Its transaction has no payout."""

    subject: Annotated[str, Meta(pattern=r"^[A-Za-z0-9-]{1,35}\Z")]
    message: Annotated[str, Meta(pattern=r"^[a-z0-9.]{1,16}\Z")]
    day: Annotated[str, Meta(pattern=r"^([0-9]{4}-[0-9]{2}-[0-9]{2})?\Z")] = ""
    reference: Annotated[str, Meta(pattern=r"^[^\x00-\x1f\x7f-\x9f]{0,200}\Z")] = ""
    amount: Annotated[str, Meta(pattern=r"^([0-9]{1,50}(\.[0-9]{1,36})?)?\Z")] = ""
    number: Annotated[int, Meta(ge=1, le=1000)] = 1
    is_duplicate: bool = False
    owner: str = ""
    is_return: bool = False


class PaymentFile(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True):
    """What a payment file depends on, apart from its payments. settings: JSON, which only pay/ reads."""

    format: Annotated[str, Meta(pattern=r"^[a-z0-9]{1,16}\Z")]
    name: Annotated[str, Meta(max_length=1024)]
    execute_on: Annotated[str, Meta(pattern=r"^[0-9]{4}-[0-9]{2}-[0-9]{2}\Z")]
    settings: Annotated[str, Meta(max_length=4096)]


class Transaction(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="transaction", kw_only=True):
    """Entries that were made together: a document of `journal`.

    date: the moment for which it counts: the period's end for its credits, noon of a booking's day, or `at`.
    key: the id of ADJUST and MOVE, the run of PREPARE and EXPORT, what APPROVE has approved, or WITH_DUE."""

    serial: Long
    at: Time
    date: Time
    user: str
    action: str
    currency: str
    decimals: int
    payout: str = ""
    page: int = 0
    key: str = ""
    reason: str = ""
    file: PaymentFile | None = None
    booking: Annotated[Booking | None, Rules.BANK_BOOKINGS] = None
    content: bytes  # the packed entries
    applied_index: Long

    def entries(self) -> list[Entry]:
        """Return the entries."""
        return _decode(self.content)

    def entry(self, place: int) -> Entry:
        """Return one entry, without the cost of decoding the others."""
        return msgspec.msgpack.decode(_split(self.content)[place], type=Entry)

    def head(self) -> dict[str, object]:
        """Return the fields that replies have besides the entries."""
        hidden = ["content", "applied_index"]
        if self.booking is None:  # as under rules 10
            hidden.append("booking")
        return {name: getattr(self, name) for name in self.__struct_fields__ if name not in hidden}


_decode = msgspec.msgpack.Decoder(list[Entry]).decode
_split = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


def pack(entries: Sequence[Entry]) -> bytes:
    """Return Transaction.content. The copy has no spare room, unlike the encoder's result."""
    return bytes(memoryview(msgspec.msgpack.encode(entries)))


def exact(amount: str) -> int:
    """Return a decimal in units of 10^-36. A currency's decimals may change, and its balances must not."""
    whole, _, fraction = amount.partition(".")
    return int(whole + fraction.ljust(MOST_DECIMALS, "0"))


def as_decimal(units: int, decimals: int) -> str:
    """Return what exact() has read, with at least this many decimals, and with a sign below zero."""
    digits = str(abs(units)).zfill(MOST_DECIMALS + 1)
    fraction = digits[-MOST_DECIMALS:].rstrip("0").ljust(decimals, "0")
    return f"{'-' * (units < 0)}{digits[:-MOST_DECIMALS]}{'.' * bool(fraction)}{fraction}"


def rounded_down(units: int, decimals: int) -> int:
    """Convert what exact() has read to the smallest unit of a currency with this many decimals."""
    return units // int(10 ** (MOST_DECIMALS - decimals))


def is_zero(amount: str) -> bool:
    """Return whether a decimal string, such as "0.00", is zero."""
    return not amount.strip("0.")


def decimals_of(amount: str) -> int:
    """Return how many decimals an amount is written with."""
    return len(amount.partition(".")[2])


def credit(kind: str, owner: str, source: str, units: int, decimals: int) -> Entry:
    """Return the entry that gives an owner an amount from an account of the payer, or takes it below zero."""
    accounts = (source, OWED) if units > 0 else (OWED, source)
    return Entry(kind, owner, *accounts, as_decimal(abs(units), decimals))


def identifier(length: int, payout: str, detail: str | int) -> str:
    """Return the id of a payout's file (detail: the part) or payment (detail: the owner).

    It has only letters, digits and hyphens. The start of the name makes it readable. The hash keeps ids apart
    if names differ only in case, in dropped characters or after the cut."""
    digest = hashlib.sha256(ascii((payout, detail)).encode()).hexdigest()[:HASH_DIGITS].upper()
    return f"{_readable(length, payout)}-{digest}"


def hash_in(its_id: str) -> str:
    """Return the part that identifies a payment or a file. Formats cut an id's start, and banks change its
    case."""
    return its_id[-HASH_DIGITS:].upper()


@lru_cache(maxsize=8)
def _readable(length: int, payout: str) -> str:
    words = "-".join(re.findall("[A-Za-z0-9]+", payout)) or "payout"
    return words[: length - HASH_DIGITS - 1].rstrip("-")
