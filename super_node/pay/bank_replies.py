"""Reads a bank's reply in ISO 20022: a status report (pain.002), an account report (camt.052), a statement
(camt.053) or a notification (camt.054). The result has one BankReport for each transfer, or for a batch
whose transfers the bank omits.

    pain.002  OrgnlGrpInfAndSts (the file), OrgnlPmtInfAndSts (a batch) > TxInfAndSts (a transfer)
    camt      Rpt, Stmt or Ntfctn (an account) > Ntry (a booking) > NtryDtls (a batch) > TxDtls (a transfer)

Elements are found by their local names, which the versions and the national variants share. The file is not
validated against a schema, and no element tree is built: only the fields in _FIELDS are kept.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from datetime import date, datetime
from decimal import Decimal
from enum import StrEnum
from itertools import pairwise
from typing import NamedTuple
from xml.parsers import expat

import msgspec

from super_node.pay.bank_encodings import repair
from super_node.pay.bank_outline import MESSAGES, PARTS, Outline, count_records, estimate_records

_MB = 1024 * 1024
MAX_BYTES = 400 * _MB  # a transfer with all details takes up to 4 kB in an indented statement
MAX_RECORDS = 1_000_000  # a transfer takes up to three
_MAX_DEPTH = 64
_MAX_OUTSIDE = 10_000  # elements of an envelope
_MAX_TEXT = 500  # characters of a field; no field that is read may have more
_LINE_BYTES = 200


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


_KIND = re.compile(r"\b(pain|camt|pacs)\.[0-9]{3}(\.[0-9]{3}\.[0-9]{2})?")
_DOWNLOAD = "download the bank's pain.002, camt.052, camt.053 or camt.054 as XML"
_NOT_A_REPLY = f"is XML, but not a bank's reply in ISO 20022: {_DOWNLOAD}"
TOO_LARGE = f"is larger than {MAX_BYTES // _MB} MB: download a shorter range of dates"
_OTHER_FORMATS = {
    b"PK\x03\x04": "is a zip archive too: unpack the outer archive",
    b"\x1f\x8b": "is compressed with gzip: unpack it",
    b"%PDF": f"is a PDF file: {_DOWNLOAD}",
}

_OUTCOMES: dict[str, BankOutcome] = {
    "RJCT": BankOutcome.REJECTED,
    "CANC": BankOutcome.REJECTED,
    "ACSC": BankOutcome.DEBITED,
    "ACCC": BankOutcome.DEBITED,
    **dict.fromkeys(
        ("RCVD", "PDNG", "ACTC", "PATC", "ACCP", "ACFC", "ACSP", "ACWC", "ACWP"), BankOutcome.PENDING
    ),
    # Verification of payee: a match; a close match, no match, no result, and a file with any of these.
    "RCVC": BankOutcome.PENDING,
    **dict.fromkeys(("RVMC", "RVNM", "RVNA", "RVCM"), BankOutcome.UNVERIFIED),
}
# Some banks name a duplicate only in their text. To take it for a rejection would pay everyone twice.
DUPLICATE = re.compile(r"\b(DU0[1-5]|AM05|RF01|DUPL)\b|dupli[ck]at", re.IGNORECASE)
_OWN_ID = re.compile(r"-[0-9A-F]{16}", re.IGNORECASE)  # the end of a payment's id
_AMOUNT = re.compile(r"\+?([0-9]{1,18}(\.[0-9]{0,18})?|\.[0-9]{1,18})")
_RETURN_CODES = {"RRTN", "RPCR", "ARET", "AREV"}  # sub-families of bank transaction codes
_ENTRY_STATUSES = {"BOOK", "PDNG", "INFO", "FUTR"}
_PLACEHOLDERS = {"NOTPROVIDED", "NONREF"}
_CHARGE_CODES = {"CHRG", "FEES", "COMM"}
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

_SUBFAMILY = "BkTxCd/Domn/Fmly/SubFmlyCd"
_INSTRUCTED = "AmtDtls/InstdAmt/Amt"
_BOOKED = ("AmtDtls/TxAmt/Amt", "Amt")
_RETURN = ("RtrInf/Rsn/Cd", "RtrInf/Rsn/Prtry", "RtrInf/AddtlInf", "RtrInf/OrgnlBkTxCd/Domn/Cd")
# The paths that are read below a record. Later versions put Pty around a party's name; it is left out here.
_FIELDS = (
    *("OrgnlMsgId", "OrgnlPmtInfId", "OrgnlEndToEndId", "OrgnlNbOfTxs", "OrgnlCtrlSum"),
    *("GrpSts", "PmtInfSts", "TxSts", "NbOfTxsPerSts/DtldSts", "NbOfTxsPerSts/DtldNbOfTxs"),
    *("StsRsnInf/Rsn/Cd", "StsRsnInf/Rsn/Prtry", "StsRsnInf/AddtlInf"),
    *("OrgnlTxRef/Amt/InstdAmt", "OrgnlTxRef/Cdtr/Nm", "OrgnlTxRef/CdtrAcct/Id/IBAN"),
    *("Acct/Id/IBAN", "Acct/Ownr/Nm", "CdtDbtInd", "RvslInd", "Sts/Cd", "BookgDt/Dt", "BookgDt/DtTm"),
    *("Btch/MsgId", "Btch/PmtInfId", "Btch/NbOfTxs", "Btch/TtlAmt", "AddtlNtryInf", "AddtlTxInf"),
    *("Refs/MsgId", "Refs/PmtInfId", "Refs/EndToEndId", _SUBFAMILY, _INSTRUCTED, *_BOOKED, *_RETURN),
    *("AcctSvcrRef", "Refs/AcctSvcrRef", "RmtInf/Ustrd"),
    *("RltdPties/Cdtr/Nm", "RltdPties/CdtrAcct/Id/IBAN", "RltdPties/Dbtr/Nm", "RltdPties/DbtrAcct/Id/IBAN"),
)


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


def parse(content: bytes) -> BankReply:
    """Return the reports in a bank's reply. Raises BankReplyError."""
    if len(content) > MAX_BYTES:
        raise BankReplyError(TOO_LARGE)
    for magic, problem in _OTHER_FORMATS.items():
        if content.startswith(magic):
            raise BankReplyError(problem)
    if not content:
        raise BankReplyError(f"is empty: {_DOWNLOAD}")

    xml = repair(content)
    if not xml.content.startswith(b"<"):
        file_format = "MT940 or MT942" if re.search(rb"(?m)^:20:", xml.content[:1000]) else "not XML"
        raise BankReplyError(f"is {file_format}: {_DOWNLOAD}")

    if estimate_records(xml.content) > MAX_RECORDS // 2:
        count_reports(xml.content, MAX_RECORDS)
    return _Reader().read(xml.content, xml.encoding)


def count_reports(repaired: bytes, most: int) -> int:
    """Return how many reports a file has at least, without parsing it. The count ends once it exceeds `most`.

    Raises BankReplyError if the file has too many records."""
    outline = count_records(repaired, Outline(records=MAX_RECORDS, reports=most))
    _check_records(outline.records)
    return outline.reports


def _check_records(count: int) -> None:
    if count > MAX_RECORDS:
        raise BankReplyError(
            f"has more than {MAX_RECORDS:,} entries, batches and transfers: download a shorter range of dates"
        )


# --- XML ---


class _Record(msgspec.Struct, gc=False):
    """An element of PARTS or a message: the texts of its fields by path, and the records inside it."""

    tag: str
    fields: dict[str, list[str]] = {}
    parts: list[_Record] = []

    def all(self, *paths: str) -> list[str]:
        return [text for path in paths for text in self.fields.get(path, ())]

    def first(self, *paths: str) -> str:
        for path in paths:
            if path in self.fields:
                return self.fields[path][0]
        return ""

    def code(self, *paths: str) -> str:
        return self.first(*paths).upper()


def _steps() -> dict[tuple[str, str], str]:
    """Return the path of each element on the way to a field, by its parent's path and its own name."""
    steps = {}
    for names in (field.split("/") for field in _FIELDS):
        paths = ["/".join(names[:length]) for length in range(len(names) + 1)]
        for name, (parent, path) in zip(names, pairwise(paths), strict=True):
            steps[parent, name] = steps[path, "Pty"] = path
    return steps


_STEPS = _steps()


class _Reader:
    """Collects records from expat's events. Namespace processing is off, because it would copy a namespace,
    however long, into the name of every element."""

    def __init__(self) -> None:
        self._kind = ""
        self._reports: list[BankReport] = []
        self._namespaces: dict[str, str] = {}  # by prefix
        self._records: list[_Record] = []  # that are open
        self._paths: list[str | None] = []  # of the open elements: "" for a record, None if it is not read
        self._text = ""
        self._currency = ""
        self._record_count = self._outside_count = 0
        self._ended: Counter[str] = Counter()  # records, by tag

    def read(self, content: bytes, encoding: str | None) -> BankReply:
        parser = expat.ParserCreate(encoding, intern=None)
        parser.buffer_text = True
        parser.StartDoctypeDeclHandler = _refuse_dtd  # entities can be declared only in a DTD
        parser.StartElementHandler = self._start
        parser.EndElementHandler = self._end
        parser.CharacterDataHandler = self._characters
        try:
            for begin in range(0, len(content), _MB):
                parser.Parse(content[begin : begin + _MB], False)
                if parser.CurrentByteIndex < begin - _MB:  # expat rescans an unfinished tag for each chunk
                    raise BankReplyError(f"has a tag or a comment of more than 1 MB: {_DOWNLOAD}")
            parser.Parse(b"", True)
        except expat.ExpatError as error:
            raise BankReplyError(f"is damaged or incomplete XML ({error}): download it again") from None
        except (LookupError, ValueError):
            raise BankReplyError("declares an encoding that is not supported: download it as UTF-8") from None
        if not self._kind:
            raise BankReplyError(_NOT_A_REPLY)
        return BankReply(self._kind, self._reports)

    def _start(self, tag: str, attributes: dict[str, str]) -> None:
        if len(self._paths) >= _MAX_DEPTH:
            raise BankReplyError(f"has elements nested more than {_MAX_DEPTH} deep: {_DOWNLOAD}")

        prefix, _, name = tag.rpartition(":")
        if not self._records:
            self._start_outside(prefix, name, attributes)
        elif (parent := self._paths[-1]) is None:
            self._paths.append(None)
        elif not parent and name in PARTS.get(self._records[-1].tag, ()):
            self._start_record(name)
        else:
            self._paths.append(_STEPS.get((parent, name)))
            self._text = ""
            self._currency = attributes.get("Ccy", "")

    def _start_outside(self, prefix: str, name: str, attributes: dict[str, str]) -> None:
        """Handle an element of an envelope, a Document, or the beginning of a message."""
        self._outside_count += 1
        if self._outside_count > _MAX_OUTSIDE:
            raise BankReplyError(_NOT_A_REPLY)

        for attribute, value in attributes.items():
            attribute_prefix, _, declared_prefix = attribute.partition(":")
            if attribute_prefix == "xmlns":
                self._namespaces[declared_prefix] = value[:_MAX_TEXT]

        kind_match = _KIND.search(self._namespaces.get(prefix, ""))
        kind = kind_match[0] if kind_match else ""
        if kind.startswith("pain.001"):
            raise BankReplyError(f"is a payment file (pain.001), not the bank's reply to it: {_DOWNLOAD}")
        if kind and not kind.startswith(tuple(MESSAGES.values())):
            raise BankReplyError(f"is a {kind} message, which is not supported: {_DOWNLOAD}")

        if name in MESSAGES:
            self._kind = self._kind or kind or MESSAGES[name]
            self._start_record(name)
        else:
            self._paths.append(None)

    def _start_record(self, name: str) -> None:
        self._record_count += 1
        _check_records(self._record_count)
        self._records.append(_Record(name))
        self._paths.append("")

    def _characters(self, text: str) -> None:
        if self._paths[-1] and len(self._text) < _MAX_TEXT:
            self._text = (self._text + text).lstrip()[:_MAX_TEXT]

    def _end(self, _tag: str) -> None:
        path = self._paths.pop()
        if path and self._text:
            fields = self._records[-1].fields
            fields.setdefault(path, []).append(self._text.rstrip())
            if self._currency:
                fields.setdefault(f"{path}@Ccy", []).append(self._currency[:_MAX_TEXT])
            self._text = ""
        elif path == "":
            record = self._records.pop()
            if record.tag == "Ntry":
                account = self._records[-1]
                self._reports += _entry_reports(
                    account, record, self._ended[account.tag], self._ended["Ntry"]
                )
            elif record.tag == "CstmrPmtStsRpt":
                self._reports += _status_reports(record)
            elif self._records:
                self._records[-1].parts.append(record)
            self._ended[record.tag] += 1


def _refuse_dtd(*_declaration: object) -> None:
    raise BankReplyError(f"has a DTD (<!DOCTYPE), which no bank's reply has: {_DOWNLOAD}")


# --- Fields ---


def _line(text: str) -> str:
    """Return a bank's text as one short line without control characters."""
    if not text.isprintable():
        text = "".join(character if character.isprintable() else " " for character in text[:_MAX_TEXT])
    line = " ".join(text.split())
    return line.encode()[:_LINE_BYTES].decode(errors="ignore").rstrip()


def _reference(record: _Record, *paths: str) -> str:
    """Return the first of these ids that is not a placeholder."""
    for reference in record.all(*paths):
        if reference.upper() not in _PLACEHOLDERS:
            return _line(reference)
    return ""


def _iban(record: _Record, path: str) -> str:
    return _line(record.first(path)).replace(" ", "").upper()


def _money(record: _Record, *paths: str) -> tuple[str, str] | None:
    """Return the first of these amounts as a plain decimal, and its currency; None if the record has none."""
    for path in paths:
        text = record.first(path)
        if not text:
            continue
        if not _AMOUNT.fullmatch(text):
            raise BankReplyError(f"has the invalid amount {text[:40]!r}: download it again")

        amount = f"{Decimal(text):f}"
        currency = _line(record.first(f"{path}@Ccy"))
        return amount, currency
    return None


def _reason(record: _Record, element: str) -> str:
    """Return the codes with their meanings, and then the bank's own text."""
    codes = record.all(f"{element}/Rsn/Cd", f"{element}/Rsn/Prtry")
    named = ", ".join(f"{code} {_REASONS.get(code.upper(), '')}".rstrip() for code in dict.fromkeys(codes))
    return _line(": ".join(filter(None, (named, " ".join(record.all(f"{element}/AddtlInf"))))))


def _booking_date(entry: _Record) -> str:
    try:
        day = date.fromisoformat(entry.first("BookgDt/Dt", "BookgDt/DtTm")[:10])
    except ValueError:
        return ""
    return day.isoformat() if 1970 < day.year < 3000 else ""


def _booking_time(entry: _Record) -> str:
    """Return the booking's time, unless it is the bank's local time or the bank also gives a plain day."""
    text = entry.first("BookgDt/DtTm").upper()
    if "T" not in text or entry.first("BookgDt/Dt") or not _booking_date(entry):
        return ""
    try:
        # In ISO 20022, 24:00:00 is the end of the day.
        moment = datetime.fromisoformat(text.replace("T24:00:00", "T23:59:59"))
    except ValueError:
        return ""
    return moment.isoformat() if moment.tzinfo else ""


def _mentioned(entry: _Record, transfer: _Record) -> str:
    """Return what looks like the end of a payment's id in the texts. Banks wrap a text at any place."""
    text = "".join(transfer.all("RmtInf/Ustrd", "AddtlTxInf")) + entry.first("AddtlNtryInf")
    id_match = _OWN_ID.search(text.replace(" ", ""))
    return id_match[0] if id_match else ""


# --- pain.002 ---


def _outcome_of(status_code: str) -> BankOutcome:
    return _OUTCOMES.get(status_code, BankOutcome.OTHER)


class _Status(NamedTuple):
    """The status of a file, a batch or a transfer, completed from the levels that enclose it."""

    code: str = ""
    reason: str = ""
    is_duplicate: bool = False

    def of_part(self, record: _Record) -> _Status:
        code = record.code("GrpSts", "PmtInfSts", "TxSts") or self.code
        inherits = code == self.code or _OUTCOMES.get(code) == BankOutcome.REJECTED
        reason = _reason(record, "StsRsnInf")
        texts = record.all("StsRsnInf/Rsn/Cd", "StsRsnInf/Rsn/Prtry", "StsRsnInf/AddtlInf")
        if any(map(DUPLICATE.search, texts)):
            return _Status(code, reason, is_duplicate=True)
        if inherits and (self.is_duplicate or not reason):
            reason = self.reason
        return _Status(code, reason, self.is_duplicate)

    @property
    def outcome(self) -> BankOutcome:
        outcome = _outcome_of(self.code)
        if self.is_duplicate and outcome == BankOutcome.REJECTED:
            return BankOutcome.DUPLICATE
        return outcome

    @property
    def in_full(self) -> str:
        return _line(f"status {self.code or 'missing'}: {self.reason}".removesuffix(": "))

    @property
    def explained(self) -> str:
        if self.outcome in (BankOutcome.OTHER, BankOutcome.UNVERIFIED):
            return self.in_full
        return self.reason or ("cancelled" if self.code == "CANC" else "")


def _status_reports(message: _Record) -> Iterator[BankReport]:
    """Yield the reports of a pain.002. If it lists batches, the file's status is reported for each batch."""
    file = next((part for part in message.parts if part.tag == "OrgnlGrpInfAndSts"), None)
    if file is None:
        raise BankReplyError("is a pain.002 that does not name the original file: download it again")
    file_status = _Status().of_part(file)
    file_counts = _counted_outcomes(file)
    message_id = _reference(file, "OrgnlMsgId")

    batches = [part for part in message.parts if part.tag == "OrgnlPmtInfAndSts"]
    for batch in batches or [_Record("OrgnlPmtInfAndSts")]:
        status = file_status.of_part(batch)
        file_id = _reference(batch, "OrgnlPmtInfId") or message_id
        listed = [_transfer_status(transfer, status.of_part(transfer), file_id) for transfer in batch.parts]
        yield from listed

        counts = _counted_outcomes(batch)
        if not counts and status.code == file_status.code:
            counts = file_counts
        totals = batch
        if len(batches) <= 1 and not batch.first("OrgnlNbOfTxs", "OrgnlCtrlSum"):
            totals = file
        size = _count(totals.first("OrgnlNbOfTxs"))

        if batch_status := _batch_status(status, listed, counts, size):
            outcome, reason = batch_status
            amount, _ = _money(totals, "OrgnlCtrlSum") or ("", "")
            yield BankReport(outcome=outcome, file_id=file_id, whole_file=True, amount=amount, reason=reason)


def _transfer_status(transfer: _Record, status: _Status, file_id: str) -> BankReport:
    """Return the report of a transfer that a pain.002 lists."""
    amount, currency = _money(transfer, "OrgnlTxRef/Amt/InstdAmt") or ("", "")
    return BankReport(
        outcome=status.outcome,
        payment_id=_reference(transfer, "OrgnlEndToEndId"),
        file_id=file_id,
        amount=amount,
        currency=currency,
        account=_iban(transfer, "OrgnlTxRef/CdtrAcct/Id/IBAN"),
        name=_line(transfer.first("OrgnlTxRef/Cdtr/Nm")),
        reason=status.explained,
    )


def _count(text: str) -> int:
    return int(text) if re.fullmatch("[0-9]{1,15}", text) else 0


def _counted_outcomes(record: _Record) -> Counter[BankOutcome]:
    """Return how many transfers of each outcome a file or a batch counts, without the counts of zero."""
    codes = record.all("NbOfTxsPerSts/DtldSts")
    count_texts = record.all("NbOfTxsPerSts/DtldNbOfTxs")

    counts: Counter[BankOutcome] = Counter()
    for code, count_text in zip(codes, count_texts, strict=False):
        if count := _count(count_text):
            counts[_outcome_of(code.upper())] += count
    return counts


def _batch_status(
    status: _Status, listed: list[BankReport], counts: Counter[BankOutcome], size: int
) -> tuple[BankOutcome, str] | None:
    """Return the outcome and the reason for a whole batch, or None if only the listed transfers have one.

    Beside a list of transfers, the batch's status may only summarize that list. It then counts for all
    transfers only if the batch has a reason of its own, or if the bank's counts confirm it.
    size: the number of transfers in the batch; 0 if the bank omits it."""
    outcome = _outcome_of(status.code)
    if outcome == BankOutcome.UNVERIFIED:
        return None if listed else (outcome, status.in_full)

    transfer_outcomes = {report.outcome for report in listed} | counts.keys()
    duplicate = None
    if BankOutcome.DUPLICATE in transfer_outcomes:  # its status code is that of a rejection
        duplicate = next(report for report in listed if report.outcome == BankOutcome.DUPLICATE)
        transfer_outcomes.remove(BankOutcome.DUPLICATE)
        transfer_outcomes.add(BankOutcome.REJECTED)

    is_mixed = bool(transfer_outcomes - {outcome})
    is_partly_counted = 0 < counts.total() < size
    if outcome == BankOutcome.OTHER or is_mixed or is_partly_counted:
        return None if listed else (BankOutcome.OTHER, status.in_full)

    if not listed or status.reason or counts.total() > len(listed):
        if duplicate:
            return duplicate.outcome, duplicate.reason
        return status.outcome, status.explained

    if size <= len(listed) or outcome == BankOutcome.PENDING:
        return None
    return (
        BankOutcome.OTHER,
        f"status {status.code}, but only {len(listed):,} of {size:,} payments are listed",
    )


# --- camt.052, camt.053 and camt.054 ---


def _entry_reports(account: _Record, entry: _Record, statement: int, place: int) -> Iterator[BankReport]:
    """Yield a report for each transfer of a booking, and for each batch that lists no transfers."""
    batches = entry.parts or [_Record("NtryDtls")]
    entry_direction = entry.code("CdtDbtInd")
    booked_on = _booking_date(entry)
    booked_at = _booking_time(entry)
    # A booking can net debits and credits. If none has the booking's direction, their indicators are wrong.
    is_netted = _has_transfer_in_direction(batches, entry_direction)

    for batch in batches:
        batch_id = _reference(batch, "Btch/PmtInfId")
        message_id = _reference(batch, "Btch/MsgId")
        is_alone = len(batch.parts) <= 1

        for transfer in batch.parts or [_Record("TxDtls")]:
            direction = entry_direction
            if is_netted:
                direction = transfer.code("CdtDbtInd") or entry_direction
            outcome = _entry_outcome(entry, transfer, direction)

            payment_id = _reference(transfer, "Refs/EndToEndId")
            file_id = _reference(transfer, "Refs/PmtInfId") or batch_id
            if not file_id:
                file_id = _reference(transfer, "Refs/MsgId") or message_id
            iban, name = _other_party(account, transfer, outcome, direction)
            names_batch = bool(file_id or batch.fields)
            names_payment = bool(payment_id or iban or name)
            whole_file = is_alone and names_batch and not names_payment

            # The totals of the batch and the booking are this report's only if it covers all of them.
            is_only_transfer = is_alone and batch.first("Btch/NbOfTxs").lstrip("0") in ("", "1")
            covered_batch = None
            covered_entry = None
            if whole_file or is_only_transfer:
                covered_batch = batch
                if len(batches) == 1:
                    covered_entry = entry
            amount, currency = _amount(transfer, covered_batch, covered_entry)

            reason = _reason(transfer, "RtrInf")
            if outcome == BankOutcome.RETURNED and not reason:
                reason = _line(transfer.first("AddtlTxInf") or entry.first("AddtlNtryInf"))

            yield BankReport(
                outcome=outcome,
                payment_id=payment_id,
                file_id=file_id,
                whole_file=whole_file,
                amount=amount,
                currency=currency,
                account=iban,
                name=name,
                reason=reason,
                date=booked_on,
                time=booked_at,
                reference=_reference(entry, "AcctSvcrRef") or _reference(transfer, "Refs/AcctSvcrRef"),
                mentioned=_mentioned(entry, transfer),
                statement=statement,
                entry=place,
                statement_account=_iban(account, "Acct/Id/IBAN") if outcome == BankOutcome.OTHER else "",
            )


def _has_transfer_in_direction(batches: list[_Record], direction: str) -> bool:
    for batch in batches:
        for transfer in batch.parts:
            if transfer.code("CdtDbtInd") == direction:
                return True
    return False


def _entry_outcome(entry: _Record, transfer: _Record, direction: str) -> BankOutcome:
    """Return the outcome of one transfer of a booking. direction: DBIT or CRDT."""
    status = entry.code("Sts", "Sts/Cd")
    if status not in _ENTRY_STATUSES:
        return BankOutcome.UNKNOWN
    if status == "INFO" and transfer.first(*_RETURN):  # it has failed before it was booked
        if DUPLICATE.search(_reason(transfer, "RtrInf")):
            return BankOutcome.DUPLICATE
        return BankOutcome.REJECTED
    if status != "BOOK":
        return BankOutcome.PENDING

    code = transfer.code(_SUBFAMILY) or entry.code(_SUBFAMILY)
    if code in _CHARGE_CODES:  # a charge may repeat the references of its transfer
        return BankOutcome.OTHER

    is_reversed = (
        entry.code("RvslInd") in ("TRUE", "1")
        or bool(transfer.first(*_RETURN))
        or not _RETURN_CODES.isdisjoint((code, entry.code(_SUBFAMILY)))
    )
    if direction == "CRDT" and is_reversed:
        return BankOutcome.RETURNED
    # A reversing debit takes back a credit, and pays nobody.
    if direction == "DBIT" and not is_reversed:
        return BankOutcome.DEBITED
    return BankOutcome.OTHER


def _amount(transfer: _Record, batch: _Record | None, entry: _Record | None) -> tuple[str, str]:
    """Return the instructed amount, or else the booked amount, which may include charges or a conversion.

    The currency is returned with it. batch, entry: None if their totals may include other transfers."""
    if instructed := _money(transfer, _INSTRUCTED):
        return instructed
    if entry and (instructed := _money(entry, _INSTRUCTED)):
        return instructed

    if booked := _money(transfer, *_BOOKED):
        return booked
    if batch and (booked := _money(batch, "Btch/TtlAmt")):
        return booked
    if entry and (booked := _money(entry, *_BOOKED)):
        return booked
    return "", ""


def _other_party(
    account: _Record, transfer: _Record, outcome: BankOutcome, direction: str
) -> tuple[str, str]:
    """Return the IBAN and the name of the party that is not the account's owner; empty if that is unclear."""
    creditor = _party(transfer, "Cdtr")
    debtor = _party(transfer, "Dbtr")
    if outcome not in (BankOutcome.RETURNED, BankOutcome.REJECTED):
        return creditor if direction == "DBIT" else debtor

    # In a return, some banks keep the roles of the original transfer, and others swap them.
    own_iban = _iban(account, "Acct/Id/IBAN")
    own_name = _line(account.first("Acct/Ownr/Nm"))
    others_by_iban = []
    others_by_name = []
    for iban, name in (creditor, debtor):
        if iban not in ("", own_iban):
            others_by_iban.append((iban, name))
        elif not iban and name not in ("", own_name):
            others_by_name.append((iban, name))

    others = others_by_iban or others_by_name
    return others[0] if len(others) == 1 else ("", "")


def _party(transfer: _Record, role: str) -> tuple[str, str]:
    """Return the IBAN and the name of a transfer's creditor (Cdtr) or debtor (Dbtr)."""
    iban = _iban(transfer, f"RltdPties/{role}Acct/Id/IBAN")
    name = _line(transfer.first(f"RltdPties/{role}/Nm"))
    return iban, name
