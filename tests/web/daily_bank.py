"""A bank that sends one file for each booking or rejection. It uses nothing of the product.

The files have the elements of real ones: ING's camt.053.001.02 for debits and batches, PostFinance's
camt.054.001.04 for returns, and Nordea's pain.002.001.03 for rejections.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from decimal import Decimal
from random import Random
from xml.etree import ElementTree

from tests.operations.bank_model import xml

FEE = Decimal("0.50")


@dataclass
class Transfer:
    """has_arrived: the owner has the money."""

    id: str
    amount: Decimal
    has_arrived: bool = True


@dataclass
class DailyBank:
    transfers: dict[str, Transfer] = field(default_factory=dict)
    files: list[bytes] = field(default_factory=list)

    def execute(self, rng: Random, sepa: bytes, day: str) -> None:
        """Debit a file's transfers one by one or as a batch, or reject one of them."""
        root = ElementTree.fromstring(sepa)
        file_id = root.findtext(".//{*}MsgId", "")
        transfers = [
            Transfer(order.findtext(".//{*}EndToEndId", ""), Decimal(order.findtext(".//{*}InstdAmt", "")))
            for order in root.iterfind(".//{*}CdtTrfTxInf")
        ]
        self.transfers |= {transfer.id: transfer for transfer in transfers}

        if rng.random() < 0.25:
            self._reject(file_id, transfers.pop(rng.randrange(len(transfers))))
        elif rng.random() < 0.4:
            batch = xml("Btch", xml("PmtInfId", file_id), xml("NbOfTxs", len(transfers)))
            self._debit(day, [(sum(transfer.amount for transfer in transfers), batch)])
            return
        if transfers:
            self._debit(day, [(transfer.amount, _details(transfer.id)) for transfer in transfers])

    def send_back(self, transfer: Transfer, day: str, fee: Decimal) -> None:
        """Book the return of a transfer."""
        transfer.has_arrived = False
        reason = xml("RtrInf", xml("Rsn/Cd", "AC01"), xml("AddtlInf", "Kontonummer falsch"))
        amount = transfer.amount - fee
        details = _details(transfer.id, _amount(amount), xml("CdtDbtInd", "CRDT"), reason)
        entry = self._entry(day, amount, details, is_return=True)
        self._send("camt.054.001.04", xml("BkToCstmrDbtCdtNtfctn/Ntfctn", xml("Id", len(self.files)), entry))

    def _debit(self, day: str, bookings: list[tuple[Decimal, str]]) -> None:
        entries = [self._entry(day, *booking, number=number) for number, booking in enumerate(bookings)]
        self._send("camt.053.001.02", xml("BkToCstmrStmt/Stmt", xml("Id", len(self.files)), *entries))

    def _reject(self, file_id: str, transfer: Transfer) -> None:
        transfer.has_arrived = False
        status = xml("OrgnlEndToEndId", transfer.id), xml("TxSts", "RJCT"), xml("StsRsnInf/Rsn/Cd", "AC04")
        group = xml("OrgnlGrpInfAndSts", xml("OrgnlMsgId", file_id), xml("OrgnlMsgNmId", "pain.001.001.09"))
        payments = xml("OrgnlPmtInfAndSts", xml("OrgnlPmtInfId", file_id), xml("TxInfAndSts", *status))
        self._send("pain.002.001.03", xml("CstmrPmtStsRpt", group, payments))

    def _entry(
        self, day: str, amount: Decimal, details: str, *, number: int = 0, is_return: bool = False
    ) -> str:
        family = xml("Fmly", xml("Cd", "ICDT"), xml("SubFmlyCd", "RRTN" if is_return else "ESCT"))
        return xml(
            "Ntry",
            _amount(amount),
            xml("CdtDbtInd", "CRDT" if is_return else "DBIT"),
            xml("RvslInd", "true") if is_return else "",
            xml("Sts", "BOOK"),
            xml("BookgDt/Dt", day),
            xml("ValDt/Dt", day),
            xml("AcctSvcrRef", f"5999{len(self.files):04}N{number}"),
            xml("BkTxCd/Domn", xml("Cd", "PMNT"), family),
            xml("NtryDtls", details),
        )

    def _send(self, message: str, content: str) -> None:
        document = f'<Document xmlns="urn:iso:std:iso:20022:tech:xsd:{message}">{content}</Document>'
        self.files.append(f'<?xml version="1.0" encoding="UTF-8"?>{document}'.encode())


def _amount(amount: Decimal) -> str:
    return f'<Amt Ccy="EUR">{amount}</Amt>'


def _details(payment_id: str, *more: str) -> str:
    return xml("TxDtls", xml("Refs/EndToEndId", payment_id), *more)
