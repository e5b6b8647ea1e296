"""The outline of a bank's reply: which elements are records, and how many records a file has.

Counting tags in the bytes is several times faster than parsing, so a file past a limit is refused early. The
functions take the content that bank_encodings.repair returns.
"""

from __future__ import annotations

import re
from typing import NamedTuple

MESSAGES = {
    "CstmrPmtStsRpt": "pain.002",
    "BkToCstmrAcctRpt": "camt.052",
    "BkToCstmrStmt": "camt.053",
    "BkToCstmrDbtCdtNtfctn": "camt.054",
}
# The elements that become a record, by their parent.
PARTS = {
    "CstmrPmtStsRpt": ("OrgnlGrpInfAndSts", "OrgnlPmtInfAndSts"),
    "OrgnlPmtInfAndSts": ("TxInfAndSts",),
    "BkToCstmrStmt": ("Stmt",),
    "BkToCstmrDbtCdtNtfctn": ("Ntfctn",),
    "BkToCstmrAcctRpt": ("Rpt",),
    "Rpt": ("Ntry",),
    "Stmt": ("Ntry",),
    "Ntfctn": ("Ntry",),
    "Ntry": ("NtryDtls",),
    "NtryDtls": ("TxDtls",),
}

_MESSAGE_TAGS = {name.encode() for name in MESSAGES}
_PART_TAGS = {parent.encode(): {name.encode() for name in names} for parent, names in PARTS.items()}
_REPORT_TAGS = {b"Ntry", b"NtryDtls", b"TxDtls", b"TxInfAndSts"}  # each is a report unless it has parts
_RECORD_NAMES = b"|".join(sorted(_MESSAGE_TAGS.union(*_PART_TAGS.values())))
_MESSAGE = re.compile(rb"<([\w.-]{1,40}:|)(?:%b)[\s>]" % b"|".join(sorted(_MESSAGE_TAGS)))
_NOT_MARKUP = re.compile(rb"<(?:!--.*?(?:-->|\Z)|!\[CDATA\[.*?(?:]]>|\Z)|\?.*?(?:\?>|\Z))", re.DOTALL)


class Outline(NamedTuple):
    """How many records and reports a file has at least."""

    records: int
    reports: int


def estimate_records(content: bytes) -> int:
    """Return roughly how many records a file has, to decide whether they are worth counting."""
    tags = content.count(b"Ntry>") + content.count(b"Dtls>") + content.count(b"InfAndSts>")
    return tags // 2


def count_records(content: bytes, most: Outline) -> Outline:
    """Count a file's records and reports, until either number exceeds `most`.

    The count also ends at a record that is not where PARTS has it, because the parser may skip it."""
    content = _NOT_MARKUP.sub(b"", content)
    message = _MESSAGE.search(content)
    if message is None:
        return Outline(0, 0)
    record_tag = re.compile(rb"<(/?)%b(%b)(?:\s[^<>]*)?(?<!/)>" % (re.escape(message[1]), _RECORD_NAMES))

    records = 0
    reports = 0
    parents: list[bytes] = []
    last_opened = b""
    gap_begins = 0
    for tag in record_tag.finditer(content, message.start()):
        is_end, name = tag.groups()
        if is_end:
            if not parents or parents.pop() != name:
                break
            if name == last_opened and name in _REPORT_TAGS:
                reports += 1
        else:
            expected = _PART_TAGS.get(parents[-1], ()) if parents else _MESSAGE_TAGS
            if name not in expected or (parents and not _is_balanced(content[gap_begins : tag.start()])):
                break
            parents.append(name)
            last_opened = name
            records += 1

        if records > most.records or reports > most.reports:
            break
        gap_begins = tag.end()
    return Outline(records, reports)


def _is_balanced(gap: bytes) -> bool:
    """Whether every element that begins between two records certainly ends there."""
    tags = gap.count(b"<")
    unclosed = tags - 2 * gap.count(b"</") if tags else 0
    if not unclosed:
        return True
    return unclosed == gap.count(b"/>") and tags == gap.count(b">")  # a text can contain "/>" too
