"""The records that the parser (pay/bank_replies.py) collects from a bank's reply, and their fields.

A record is an XML element that stands for a message, an account, a booking, a batch or a transfer. A field is
an element inside a record, and is identified by its path from that record. The functions here convert fields
into the values of a BankReport.
"""

from __future__ import annotations

import re
from decimal import Decimal

import msgspec

from super_node.pay.bank_reports import BankReplyError

MAX_TEXT = 500  # the characters that are kept of a field; no field in FIELDS may be longer
_LINE_BYTES = 200  # the limit for a text in a report

_AMOUNT = re.compile(r"\+?([0-9]{1,18}(\.[0-9]{0,18})?|\.[0-9]{1,18})")
_PLACEHOLDERS = {"NOTPROVIDED", "NONREF"}  # values that banks write instead of a missing id
_REASONS = {
    "AC01": "incorrect account number",
    "AC03": "invalid recipient's account number",
    "AC04": "closed account",
    "AC06": "blocked account",
    "AG01": "transfer forbidden on this account",
    "AG02": "invalid bank operation code",
    "AM04": "insufficient funds",
    "AM05": "duplicate payment",
    "BE01": "name does not match the account",
    "BE04": "recipient's address is missing or incorrect",
    "CNOR": "recipient's bank is not reachable",
    "DT01": "invalid date",
    "DU01": "duplicate message id",
    "DU02": "duplicate batch id",
    "DU03": "duplicate transaction",
    "DU04": "duplicate end-to-end id",
    "DU05": "duplicate instruction id",
    "DUPL": "duplicate payment",
    "FF01": "invalid file format",
    "FOCR": "returned after a cancellation request",
    "MD07": "recipient is deceased",
    "MS02": "refused by the customer",
    "MS03": "no reason given by the bank",
    "RC01": "incorrect bank identifier",
    "RF01": "reference is not unique",
    "RR01": "payer's account or id is missing",
    "RR02": "payer's name or address is missing",
    "RR03": "recipient's name or address is missing",
    "RR04": "regulatory reason",
    "TM01": "received after the cut-off time",
}

SUBFAMILY = "BkTxCd/Domn/Fmly/SubFmlyCd"
INSTRUCTED = "AmtDtls/InstdAmt/Amt"
BOOKED = ("AmtDtls/TxAmt/Amt", "Amt")
RETURN = ("RtrInf/Rsn/Cd", "RtrInf/Rsn/Prtry", "RtrInf/AddtlInf", "RtrInf/OrgnlBkTxCd/Domn/Cd")
# The paths of the fields that are kept. They omit the Pty element that later versions put around a name.
FIELDS = (
    *("OrgnlMsgId", "OrgnlPmtInfId", "OrgnlEndToEndId", "OrgnlNbOfTxs", "OrgnlCtrlSum"),
    *("GrpSts", "PmtInfSts", "TxSts", "NbOfTxsPerSts/DtldSts", "NbOfTxsPerSts/DtldNbOfTxs"),
    *("StsRsnInf/Rsn/Cd", "StsRsnInf/Rsn/Prtry", "StsRsnInf/AddtlInf"),
    *("OrgnlTxRef/Amt/InstdAmt", "OrgnlTxRef/Cdtr/Nm", "OrgnlTxRef/CdtrAcct/Id/IBAN"),
    *("Acct/Id/IBAN", "Acct/Ownr/Nm", "CdtDbtInd", "RvslInd", "Sts/Cd", "BookgDt/Dt", "BookgDt/DtTm"),
    *("Btch/MsgId", "Btch/PmtInfId", "Btch/NbOfTxs", "Btch/TtlAmt", "AddtlNtryInf", "AddtlTxInf"),
    *("Refs/MsgId", "Refs/PmtInfId", "Refs/EndToEndId", SUBFAMILY, INSTRUCTED, *BOOKED, *RETURN),
    *("AcctSvcrRef", "Refs/AcctSvcrRef", "RmtInf/Ustrd"),
    *("RltdPties/Cdtr/Nm", "RltdPties/CdtrAcct/Id/IBAN", "RltdPties/Dbtr/Nm", "RltdPties/DbtrAcct/Id/IBAN"),
)


class Record(msgspec.Struct, gc=False):
    """A message, or an element that PARTS in pay/bank_outline.py lists."""

    tag: str
    fields: dict[str, list[str]] = {}  # the texts by path; an amount's currency is under "<path>@Ccy"
    parts: list[Record] = []  # the records inside this record

    def all(self, *paths: str) -> list[str]:
        """Return all texts at these paths."""
        return [text for path in paths for text in self.fields.get(path, ())]

    def first(self, *paths: str) -> str:
        """Return the first text at any of these paths, or "" if there is none."""
        for path in paths:
            if path in self.fields:
                return self.fields[path][0]
        return ""

    def code(self, *paths: str) -> str:
        """Return the first text at any of these paths, in upper case."""
        return self.first(*paths).upper()


def one_line(text: str) -> str:
    """Return a bank's text as one short line without control characters."""
    if not text.isprintable():
        text = "".join(character if character.isprintable() else " " for character in text[:MAX_TEXT])
    line = " ".join(text.split())
    return line.encode()[:_LINE_BYTES].decode(errors="ignore").rstrip()


def reference_of(record: Record, *paths: str) -> str:
    """Return the first id at these paths that is not a placeholder, or "" if there is none."""
    for reference in record.all(*paths):
        if reference.upper() not in _PLACEHOLDERS:
            return one_line(reference)
    return ""


def iban_of(record: Record, path: str) -> str:
    """Return the IBAN at this path, in upper case and without spaces."""
    return one_line(record.first(path)).replace(" ", "").upper()


def money_of(record: Record, *paths: str) -> tuple[str, str] | None:
    """Return the first amount at these paths as a plain decimal with its currency, or None without one."""
    for path in paths:
        text = record.first(path)
        if not text:
            continue
        if not _AMOUNT.fullmatch(text):
            raise BankReplyError(f"has the invalid amount {text[:40]!r}: download it again")

        amount = f"{Decimal(text):f}"
        currency = one_line(record.first(f"{path}@Ccy"))
        return amount, currency
    return None


def reason_of(record: Record, element: str) -> str:
    """Return the reason codes in `element` with their meanings, followed by the bank's free text."""
    codes = record.all(f"{element}/Rsn/Cd", f"{element}/Rsn/Prtry")
    explained_codes = [f"{code} {_REASONS.get(code.upper(), '')}".rstrip() for code in dict.fromkeys(codes)]
    free_text = " ".join(record.all(f"{element}/AddtlInf"))
    return one_line(": ".join(filter(None, (", ".join(explained_codes), free_text))))
