"""A bank that rejects, executes late or twice, books in batches and returns. It uses nothing of the product.

It reads the uploaded files, and knows which booking each line of its messages is about.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import date, timedelta
from decimal import Decimal
from random import Random
from typing import NamedTuple
from xml.etree import ElementTree

FEE = Decimal("0.01")
_ELEMENTS = {
    "052": "BkToCstmrAcctRpt/Rpt",
    "053": "BkToCstmrStmt/Stmt",
    "054": "BkToCstmrDbtCdtNtfctn/Ntfctn",
}


class Transfer(NamedTuple):
    id: str
    amount: Decimal


class Booking(NamedTuple):
    """sign: 1 for a debit, -1 for a return. batch: the file's id, if its transfers are one booking."""

    number: int
    day: date
    sign: int
    transfers: tuple[Transfer, ...]
    batch: str = ""
    reason: str = ""
    fee: Decimal = Decimal(0)

    @property
    def amount(self) -> Decimal:
        return sum(each.amount for each in self.transfers) - self.fee


class Message(NamedTuple):
    content: bytes
    bookings: Sequence[Booking] = ()


def xml(path: str, *content: object) -> str:
    text = "".join(map(str, content))
    for name in reversed(path.split("/")):
        text = f"<{name}>{text}</{name}>"
    return text


@dataclass
class Bank:
    """orders: the transfers that it would execute, by file. references: "same" in all messages, "own" in each
    kind of message, or "few": only in notifications."""

    today: date
    references: str
    orders: dict[str, tuple[Transfer, ...]] = field(default_factory=dict)
    bookings: list[Booking] = field(default_factory=list)
    status_reports: list[Message] = field(default_factory=list)

    def upload(self, rng: Random, file: bytes) -> str:
        """Return the file's id. A file that is rejected for lack of funds can still be executed."""
        root = ElementTree.fromstring(file)
        file_id = root.findtext(".//{*}MsgId", "")
        assert file_id not in self.orders
        transfers = [
            Transfer(each.findtext(".//{*}EndToEndId", ""), Decimal(each.findtext(".//{*}InstdAmt", "")))
            for each in root.iterfind(".//{*}CdtTrfTxInf")
        ]
        if len(transfers) > 1 and rng.random() < 0.3:
            rejected = xml("OrgnlEndToEndId", transfers.pop(rng.randrange(len(transfers))).id)
            self._report(
                file_id, "PART", xml("OrgnlPmtInfAndSts/TxInfAndSts", rejected, xml("TxSts", "RJCT"))
            )
        if rng.random() < 0.4:
            self._report(file_id, "RJCT")
        self.orders[file_id] = tuple(transfers)
        return file_id

    def _report(self, file_id: str, status: str, details: str = "") -> None:
        head = xml("OrgnlGrpInfAndSts", xml("OrgnlMsgId", file_id), xml("GrpSts", status))
        self.status_reports.append(Message(xml("Document/CstmrPmtStsRpt", head, details).encode()))

    def execute(self, rng: Random, file_id: str) -> None:
        transfers = self.orders[file_id]
        if rng.random() < 0.5:
            self.bookings.append(Booking(len(self.bookings), self.today, 1, transfers, file_id))
        else:
            for each in transfers:
                self.bookings.append(Booking(len(self.bookings), self.today, 1, (each,)))

    def send_back(self, rng: Random) -> None:
        sent = [it for each in self.bookings[-6:] for it in each.transfers if self.paid(it.id) >= it.amount]
        if sent:
            transfer = rng.choice(sent)
            reason = rng.choice(("AC04", "AM05")) if self.paid(transfer.id) >= 2 * transfer.amount else "AC04"
            fee = FEE if rng.random() < 0.15 else Decimal(0)
            self.bookings.append(Booking(len(self.bookings), self.today, -1, (transfer,), "", reason, fee))

    def close_the_day(self) -> None:
        self.today += timedelta(days=1)

    def of_payment(self, payment_id: str) -> list[Booking]:
        return [each for each in self.bookings if any(it.id == payment_id for it in each.transfers)]

    def paid(self, payment_id: str, bookings: Iterable[Booking] | None = None) -> Decimal:
        """Return what has left the account for a payment, by default with all bookings."""
        total = Decimal(0)
        for each in self.bookings if bookings is None else bookings:
            total += sum(each.sign * (it.amount - each.fee) for it in each.transfers if it.id == payment_id)
        return total

    def any_message(self, rng: Random) -> Message:
        """Return a status report, a notification of one booking, or a statement of some closed days."""
        if self.status_reports and rng.random() < 0.25:
            return rng.choice(self.status_reports[-3:])
        kind = rng.choice([*_ELEMENTS])
        if kind == "054" and self.bookings:
            return self.statement(rng, kind, [rng.choice(self.bookings[-8:])])
        last = self.today - timedelta(days=rng.choice((1, 1, 2, 4)))
        first = last - timedelta(days=rng.choice((0, 1, 5)))
        return self.statement(rng, kind, [each for each in self.bookings if first <= each.day <= last])

    def statement(self, rng: Random, kind: str, bookings: Sequence[Booking]) -> Message:
        entries = [self._entry(rng, kind, each, "BOOK") for each in rng.sample(bookings, len(bookings))]
        if kind == "052":
            entries += [self._entry(rng, kind, each, "PDNG") for each in self.bookings[-2:]]
        return Message(xml(f"Document/{_ELEMENTS[kind]}", *entries).encode(), bookings)

    def _entry(self, rng: Random, kind: str, booking: Booking, status: str) -> str:
        reference = f"{kind if self.references == 'own' else 'B'}-{booking.number}"
        details = [xml("Btch/PmtInfId", booking.batch)] if booking.batch else []
        for each in () if booking.batch and rng.random() < 0.5 else booking.transfers:
            why = booking.reason and xml("RtrInf/Rsn/Cd", booking.reason)
            details.append(
                xml("TxDtls", xml("Refs/EndToEndId", each.id), xml("Amt", each.amount - booking.fee), why)
            )
        return xml(
            "Ntry",
            xml("Amt", booking.amount),
            xml("CdtDbtInd", "DBIT" if booking.sign > 0 else "CRDT"),
            xml("Sts/Cd", status),
            xml("BookgDt/Dt", booking.day),
            xml("AcctSvcrRef", "" if self.references == "few" and kind != "054" else reference),
            xml("NtryDtls", *details),
        )
