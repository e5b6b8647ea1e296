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
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Annotated

import msgspec
from msgspec import Meta

from super_node.ledger.enrollment.owners import Address
from super_node.ledger.field_types import Long, Time
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.runtime.rules import Rules

WITH_DUE = "with due"  # the key of a MARK that also covers the payments in no recorded file
UNDO_OF = "undo of entry "  # with a serial number, the key of the ADJUST or MOVE that undoes another
LEFT_OUT = "left-out-"  # with a payment's id, the key of the ADJUST by which a restore deducts that payment
WITH_OWN_IDS = "/own-ids"  # in the run of an export whose file has own ids
FORMATS_WITH_IDS = ("sepa", "paypal")  # the payment files that have an id for each payment
LEDGER_USER = "(ledger)"  # the user of work whose command is not known

MAX_EXPORTS = 100  # of one payout
ENTRIES_A_PAGE = 500
MAX_DECIMALS = 36
ID_LENGTH = 35  # of ISO 20022
HASH_DIGITS = 16
_OWED = BookAccount.OWED  # a review reads it for every entry, and a global is faster than an attribute
_MARK_DIGITS = 4  # of the hash in an own id


class JournalEntry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One movement. amount: a decimal above zero. payment: the id of the payment that it changes, if any.
    account: where that payment goes. name, address: its recipient, if it becomes due or is prepared."""

    kind: JournalEntryKind
    owner: str
    debit: BookAccount
    credit: BookAccount
    amount: str
    payment: str = ""
    account: str = ""
    name: str = ""
    address: Address | None = None

    @property
    def lowers_owed(self) -> bool:
        """Whether the owner is owed less afterwards."""
        return self.debit == BookAccount.OWED and self.credit != BookAccount.OWED

    @property
    def owed_units(self) -> int:
        """How much more the owner is owed afterwards, in the units of `exact`."""
        if (self.credit == _OWED) == (self.debit == _OWED):
            return 0
        return exact(self.signed_amount)

    @property
    def signed_amount(self) -> str:
        """The amount, with a minus sign if it is taken from what the owner is owed."""
        if self.debit == BookAccount.OWED:
            return f"-{self.amount}"
        return self.amount


class Booking(msgspec.Struct, frozen=True, gc=False, forbid_unknown_fields=True, kw_only=True):
    """A booking or a status, as one message of the bank reports it. What the bank omits is empty.

    subject: the id of the payment or the file. number: among the payment's debits, or its returns, of that
    day in one statement. is_duplicate: the transfer has come back because it was made twice.
    owner: only for a payment that the books lack. Its transaction has no payout.
    is_return: only for a booking that is not matched."""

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
    key: the id of ADJUST and MOVE, the run of PREPARE and EXPORT, what APPROVE has approved, WITH_DUE,
    the seed of the ids of OPEN and IMPORT, or the payment of a CONFIRM without entries."""

    serial: Long
    at: Time
    date: Time
    user: str
    action: JournalAction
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

    def entries(self) -> list[JournalEntry]:
        """Return the entries."""
        return _decode(self.content)

    def entry(self, place: int) -> JournalEntry:
        """Return one entry, without the cost of decoding the others."""
        return msgspec.msgpack.decode(_split(self.content)[place], type=JournalEntry)

    def head(self) -> dict[str, object]:
        """Return the fields that a document of `journal` has besides the entries."""
        fields = msgspec.structs.asdict(self)
        del fields["content"]
        del fields["applied_index"]
        if self.booking is None:  # as under rules 10
            del fields["booking"]
        return fields


_decode = msgspec.msgpack.Decoder(list[JournalEntry]).decode
_split = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


def pack(entries: Sequence[JournalEntry]) -> bytes:
    """Return Transaction.content. The copy has no spare room, unlike the encoder's result."""
    return bytes(memoryview(msgspec.msgpack.encode(entries)))


def exact(amount: str) -> int:
    """Return a decimal in units of 10^-36. A currency's decimals may change, and its balances must not."""
    whole, _, fraction = amount.partition(".")
    return int(whole + fraction.ljust(MAX_DECIMALS, "0"))


def as_decimal(units: int, decimals: int) -> str:
    """Return what exact() has read, with at least this many decimals, and with a sign below zero."""
    digits = str(abs(units)).zfill(MAX_DECIMALS + 1)
    whole = digits[:-MAX_DECIMALS]
    fraction = digits[-MAX_DECIMALS:].rstrip("0").ljust(decimals, "0")
    sign = "-" if units < 0 else ""
    if fraction:
        return f"{sign}{whole}.{fraction}"
    return f"{sign}{whole}"


def rounded_down(units: int, decimals: int) -> int:
    """Convert what exact() has read to the smallest unit of a currency with this many decimals."""
    return units // int(10 ** (MAX_DECIMALS - decimals))


def is_zero(amount: str) -> bool:
    """Return whether a decimal string, such as "0.00", is zero."""
    return not amount.strip("0.")


def decimals_of(amount: str) -> int:
    """Return how many decimals an amount is written with."""
    return len(amount.partition(".")[2])


def sum_of(amounts: Iterable[str], min_decimals: int = 0) -> str:
    """Return the exact sum, with as many decimals as its most precise amount."""
    counts = Counter(amounts)  # a large fleet has few different amounts
    units = sum(exact(amount) * count for amount, count in counts.items())
    return as_decimal(units, max([min_decimals, *map(decimals_of, counts)]))


def credit(
    kind: JournalEntryKind, owner: str, source: BookAccount, units: int, decimals: int
) -> JournalEntry:
    """Return the entry that credits an owner from an account of the payer. Negative units debit the owner."""
    amount = as_decimal(abs(units), decimals)
    if units > 0:
        return JournalEntry(kind, owner, debit=source, credit=BookAccount.OWED, amount=amount)
    return JournalEntry(kind, owner, debit=BookAccount.OWED, credit=source, amount=amount)


def undo_key(serial: int) -> str:
    """Return the id of the opposite entry, which makes sure that a transaction is undone only once."""
    return f"{UNDO_OF}{serial}"


def identifier(length: int, payout: str, detail: str | int, seed: str = "") -> str:
    """Return the id of a payout's file (detail: the part) or payment (detail: the owner).

    It has only letters, digits and hyphens. The start of the name makes it readable. The hash keeps ids apart
    if names differ only in case, in dropped characters or after the cut.

    With a seed, it is an own id (own_ids.py). Its hash then begins with a mark, which `is_own` checks."""
    if seed:
        mark = _mark(_readable(ID_LENGTH, payout), seed)
        digest = mark + _digest(payout, detail, seed)[_MARK_DIGITS:]
    else:
        digest = _digest(payout, detail)
    return f"{_readable(length, payout)}-{digest}"


def is_own(sepa_id: str, seed: str) -> bool:
    """Whether an id was made with this seed. That requires neither the payout's whole name nor the owner."""
    return bool(seed) and hash_in(sepa_id).startswith(_mark(start_of(sepa_id), seed))


def start_of(payment_or_file_id: str) -> str:
    """Return the part of an id that comes from the payout's name."""
    return payment_or_file_id.rpartition("-")[0]


def hash_in(payment_or_file_id: str) -> str:
    """Return the part that identifies a payment or a file. Formats cut an id's start, and banks change its
    case."""
    return payment_or_file_id[-HASH_DIGITS:].upper()


@lru_cache(maxsize=8)
def _readable(length: int, payout: str) -> str:
    name = "-".join(re.findall("[A-Za-z0-9]+", payout)) or "payout"
    return name[: length - HASH_DIGITS - 1].rstrip("-")


@lru_cache(maxsize=8)
def _mark(start: str, seed: str) -> str:
    return _digest(start.upper(), seed)[:_MARK_DIGITS]


def _digest(*parts: str | int) -> str:
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:HASH_DIGITS].upper()
