"""Parses a bank's reply in ISO 20022 XML, within limits on its size.

A reply is a status report (pain.002), an account report (camt.052), a statement (camt.053) or a notification
(camt.054). The parser collects the following elements as records (pay/bank_records.py):

    pain.002  OrgnlGrpInfAndSts (the file), OrgnlPmtInfAndSts (a batch) > TxInfAndSts (a transfer)
    camt      Rpt, Stmt or Ntfctn (an account) > Ntry (a booking) > NtryDtls (a batch) > TxDtls (a transfer)

pay/bank_statuses.py interprets the records of a pain.002, and pay/bank_bookings.py those of a camt message.
The result has one BankReport for each transfer, or for a batch whose transfers the bank omits.

Elements are found by their local names, which the versions and the national variants share. The file is not
validated against a schema, and no element tree is built: only the fields in FIELDS are kept.
"""

from __future__ import annotations

import re
from collections import Counter
from itertools import pairwise
from xml.parsers import expat

from super_node.pay.bank_bookings import entry_reports
from super_node.pay.bank_encodings import repair
from super_node.pay.bank_outline import MESSAGES, PARTS, Outline, count_records, estimate_records
from super_node.pay.bank_records import FIELDS, MAX_TEXT, Record
from super_node.pay.bank_reports import BankReply, BankReplyError, BankReport
from super_node.pay.bank_statuses import status_reports

_MB = 1024 * 1024
MAX_BYTES = 400 * _MB  # a transfer with all details takes up to 4 kB in an indented statement
MAX_RECORDS = 1_000_000  # a transfer takes up to three records
_MAX_DEPTH = 64
_MAX_OUTSIDE = 10_000  # the limit for elements outside a message, such as those of an envelope

_KIND = re.compile(r"\b(pain|camt|pacs)\.[0-9]{3}(\.[0-9]{3}\.[0-9]{2})?")
_DOWNLOAD = "download the bank's pain.002, camt.052, camt.053 or camt.054 as XML"
_NOT_A_REPLY = f"is XML, but not a bank's reply in ISO 20022: {_DOWNLOAD}"
TOO_LARGE = f"is larger than {MAX_BYTES // _MB} MB: download a shorter range of dates"
_OTHER_FORMATS = {
    b"PK\x03\x04": "is a zip archive too: unpack the outer archive",
    b"\x1f\x8b": "is compressed with gzip: unpack it",
    b"%PDF": f"is a PDF file: {_DOWNLOAD}",
}


def parse(content: bytes) -> BankReply:
    """Return the reports in a bank's reply. Raise BankReplyError if the file cannot be read."""
    if len(content) > MAX_BYTES:
        raise BankReplyError(TOO_LARGE)
    for magic, problem in _OTHER_FORMATS.items():
        if content.startswith(magic):
            raise BankReplyError(problem)
    if not content:
        raise BankReplyError(f"is empty: {_DOWNLOAD}")

    xml = repair(content)
    if not xml.startswith(b"<"):
        file_format = "MT940 or MT942" if re.search(rb"(?m)^:20:", xml[:1000]) else "not XML"
        raise BankReplyError(f"is {file_format}: {_DOWNLOAD}")

    if estimate_records(xml) > MAX_RECORDS // 2:
        count_reports(xml, MAX_RECORDS)
    return _Reader().read(xml)


def count_reports(repaired: bytes, limit: int) -> int:
    """Return a lower bound for the number of a file's reports, without parsing the file.

    `repaired` is the content that bank_encodings.repair returns. Counting stops once the number exceeds
    `limit`. Raise BankReplyError if the file has too many records."""
    outline = count_records(repaired, Outline(records=MAX_RECORDS, reports=limit))
    _check_records(outline.records)
    return outline.reports


def _check_records(count: int) -> None:
    if count > MAX_RECORDS:
        raise BankReplyError(
            f"has more than {MAX_RECORDS:,} entries, batches and transfers: download a shorter range of dates"
        )


# --- XML ---


def _steps() -> dict[tuple[str, str], str]:
    """Return the path of each element on the way to a field, keyed by its parent's path and its own name."""
    steps = {}
    for names in (field.split("/") for field in FIELDS):
        paths = ["/".join(names[:length]) for length in range(len(names) + 1)]
        for name, (parent, path) in zip(names, pairwise(paths), strict=True):
            steps[parent, name] = path
            steps[path, "Pty"] = path  # a Pty element adds nothing to the path
    return steps


_STEPS = _steps()


class _Reader:
    """A handler of expat's events, which collects records and turns them into reports.

    Namespace processing is off, because it would copy a namespace, however long, into the name of every
    element."""

    def __init__(self) -> None:
        self._kind = ""  # the type and version of the first message
        self._reports: list[BankReport] = []
        self._namespaces: dict[str, str] = {}  # the declared namespaces, by prefix
        self._records: list[Record] = []  # the open records, outermost first
        # The path of each open element within its record: "" for a record, None for a skipped element.
        self._paths: list[str | None] = []
        self._text = ""  # the current field's text so far
        self._currency = ""  # the current field's Ccy attribute
        self._record_count = 0
        self._outside_count = 0
        self._ended: Counter[str] = Counter()  # the number of completed records, by tag

    def read(self, content: bytes) -> BankReply:
        parser = expat.ParserCreate("UTF-8", intern=None)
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
                self._namespaces[declared_prefix] = value[:MAX_TEXT]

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
        self._records.append(Record(name))
        self._paths.append("")

    def _characters(self, text: str) -> None:
        if self._paths[-1] and len(self._text) < MAX_TEXT:
            self._text = (self._text + text).lstrip()[:MAX_TEXT]

    def _end(self, _tag: str) -> None:
        """Store the text of the field that ends, or complete the record that ends."""
        path = self._paths.pop()
        if path and self._text:
            fields = self._records[-1].fields
            fields.setdefault(path, []).append(self._text.rstrip())
            if self._currency:
                fields.setdefault(f"{path}@Ccy", []).append(self._currency[:MAX_TEXT])
            self._text = ""
        elif path == "":
            record = self._records.pop()
            if record.tag == "Ntry":
                account = self._records[-1]
                self._reports += entry_reports(account, record, self._ended[account.tag], self._ended["Ntry"])
            elif record.tag == "CstmrPmtStsRpt":
                self._reports += status_reports(record)
            elif self._records:
                self._records[-1].parts.append(record)
            self._ended[record.tag] += 1


def _refuse_dtd(*_declaration: object) -> None:
    raise BankReplyError(f"has a DTD (<!DOCTYPE), which no bank's reply has: {_DOWNLOAD}")
