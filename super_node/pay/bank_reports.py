"""The result of parsing a bank's reply (pay/bank_replies.py): one report for each transfer or batch."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import NamedTuple

import msgspec

# Some banks report a duplicate only in free text. Mistaking it for a rejection would pay everyone twice.
DUPLICATE = re.compile(r"\b(DU0[1-5]|AM05|RF01|DUPL)\b|dupli[ck]at", re.IGNORECASE)


class BankOutcome(StrEnum):
    """The outcome of a transfer or a batch, according to the bank."""

    DEBITED = "debited"  # the money has left the payer's account
    REJECTED = "rejected"  # refused or canceled before it was booked
    RETURNED = "returned"  # the money has come back after a debit
    DUPLICATE = "duplicate"  # refused as a second upload; the first may have been executed
    UNVERIFIED = "unverified"  # the recipient's name is not confirmed for the account
    PENDING = "pending"  # received or accepted, but not booked yet
    UNKNOWN = "unknown"  # a booking without a standard status, which may or may not be final
    OTHER = "other"  # an unknown or mixed status, a charge, or another kind of booking


class BankReplyError(Exception):
    """The file cannot be read as a bank's reply. The message can follow the file's name."""


class BankReport(msgspec.Struct, frozen=True, kw_only=True):
    """The bank's report about one transfer or one batch. A field that the bank omits is empty."""

    outcome: BankOutcome
    payment_id: str = ""  # the EndToEndId
    file_id: str = ""  # the original PmtInfId, or else the original MsgId
    whole_file: bool = False  # whether the report is about a file or a batch, and names no payment
    amount: str = ""  # a plain decimal; the instructed amount if the bank states it separately from charges
    currency: str = ""
    account: str = ""  # the other party's IBAN
    name: str = ""  # the other party's name
    reason: str = ""  # one line of at most 200 bytes
    date: str = ""  # the booking's date according to the bank, as YYYY-MM-DD
    time: str = ""  # the booking's time in ISO 8601; empty unless the bank states its offset from UTC
    reference: str = ""  # the bank's own reference for the booking
    mentioned: str = ""  # a part of the bank's free text that looks like the end of a payment's id
    statement: int = 0  # the statement's position in the file, from 0
    entry: int = 0  # the booking's position in the file, from 0
    statement_account: str = ""  # the IBAN of the statement's account; set only if the outcome is OTHER

    @property
    def is_duplicate(self) -> bool:
        """Whether the transfer was returned because it was made twice."""
        return self.outcome == BankOutcome.RETURNED and bool(DUPLICATE.search(self.reason))


class BankReply(NamedTuple):
    """The content of one file from the bank."""

    kind: str  # the message's type and version, such as camt.053.001.08
    reports: list[BankReport]  # the reports in the file's order
