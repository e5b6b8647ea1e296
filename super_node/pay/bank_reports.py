"""The result of reading a bank's reply: what the bank reports about each transfer or batch."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import NamedTuple

import msgspec

# Some banks name a duplicate only in their text. To take it for a rejection would pay everyone twice.
DUPLICATE = re.compile(r"\b(DU0[1-5]|AM05|RF01|DUPL)\b|dupli[ck]at", re.IGNORECASE)


class BankOutcome(StrEnum):
    """What has become of a transfer or a batch, according to the bank."""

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
    """What the bank reports about one transfer or one batch. A field that the bank omits is empty."""

    outcome: BankOutcome
    payment_id: str = ""  # the EndToEndId
    file_id: str = ""  # the original PmtInfId, or else the original MsgId
    whole_file: bool = False  # the report is about a file or a batch, and names no payment
    amount: str = ""  # a plain decimal; the instructed amount if the bank gives it apart from charges
    currency: str = ""
    account: str = ""  # the other party's IBAN
    name: str = ""  # the other party's name
    reason: str = ""  # one line of at most 200 bytes
    date: str = ""  # of the booking as the bank has written it, as YYYY-MM-DD
    time: str = ""  # of the booking, in ISO 8601; only if the bank gives its offset from UTC
    reference: str = ""  # the bank's own, of the booking
    mentioned: str = ""  # what looks like the end of a payment's id in the texts
    statement: int = 0  # the places of the statement and the booking in the file, from 0
    entry: int = 0
    statement_account: str = ""  # only for OTHER: the IBAN of the account that the statement is for

    @property
    def is_duplicate(self) -> bool:
        """Whether the transfer has come back because it was made twice."""
        return self.outcome == BankOutcome.RETURNED and bool(DUPLICATE.search(self.reason))


class BankReply(NamedTuple):
    """A file's reports, in the file's order. kind: the message and its version, such as camt.053.001.08."""

    kind: str
    reports: list[BankReport]
