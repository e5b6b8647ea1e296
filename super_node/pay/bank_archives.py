"""Reads a bank's download: one reply, or a zip archive of replies. Nothing is written to disk."""

from __future__ import annotations

import io
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import accumulate

from super_node.pay import bank_replies
from super_node.pay.bank_encodings import repair
from super_node.pay.bank_outline import estimate_records
from super_node.pay.bank_replies import MAX_BYTES
from super_node.pay.bank_reports import BankReply, BankReplyError

MAX_FILES = 2000  # of an archive: five years of daily statements
MAX_REPORTS = 500_000  # of an archive
MAX_BYTES_IN_NODE = 64 << 20  # of an unpacked upload, which takes a node's memory
_SHORTER = "download a shorter range of dates"


def read_replies(content: bytes, most_bytes: int = MAX_BYTES) -> list[BankReply]:
    """Return the replies in a download. One unreadable file refuses the archive, so that no booking is
    overlooked. Raises BankReplyError."""
    if not content.startswith((b"PK\x03\x04", b"PK\x05\x06")) or len(content) > MAX_BYTES:
        return [bank_replies.parse(content)]

    _check_counts(content, most_bytes)

    replies = []
    report_count = 0
    for name, file in _files(content, most_bytes):
        with _naming(name):
            reply = bank_replies.parse(file)
        replies.append(reply)
        report_count += len(reply.reports)
        _check_reports(report_count)

    if not replies:
        raise BankReplyError("is a zip archive without XML files: download the statement as camt")
    return replies


def _check_counts(content: bytes, most_bytes: int) -> None:
    """Refuse an archive with too many transfers before any of its files is parsed."""
    estimates = (estimate_records(xml) for _, xml in _repaired_files(content, most_bytes))
    if all(total <= MAX_REPORTS for total in accumulate(estimates)):
        return

    report_count = 0
    for name, xml in _repaired_files(content, most_bytes):
        with _naming(name):
            report_count += bank_replies.count_reports(xml, MAX_REPORTS - report_count)
        _check_reports(report_count)


def _repaired_files(content: bytes, most_bytes: int) -> Iterator[tuple[str, bytes]]:
    for name, file in _files(content, most_bytes):
        with _naming(name):
            xml = repair(file)
        yield name, xml


def _check_reports(count: int) -> None:
    if count > MAX_REPORTS:
        raise BankReplyError(f"has more than {MAX_REPORTS:,} transfers: {_SHORTER}")


@contextmanager
def _naming(name: str) -> Iterator[None]:
    """Add the name of an archive's file to its error."""
    try:
        yield
    except BankReplyError as error:
        raise BankReplyError(f"has the file {name[-80:]!r}, which {error}") from None


def _files(content: bytes, most_bytes: int) -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of each file, except printable copies and what macOS adds."""
    if content.count(b"PK\x01\x02") > MAX_FILES:  # zipfile would first load the whole directory
        raise BankReplyError(f"has more than {MAX_FILES:,} files: {_SHORTER}")

    try:
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            members = [member for member in archive.infolist() if not _is_extra(member.filename)]
            if sum(member.file_size for member in members) > most_bytes:
                raise BankReplyError(f"is larger than {most_bytes >> 20} MB when unpacked: {_SHORTER}")

            for member in members:
                is_encrypted = bool(member.flag_bits & 1)
                # zipfile unpacks other methods without a bound.
                has_safe_method = member.compress_type in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
                if is_encrypted or not has_safe_method:
                    raise BankReplyError("is encrypted, or not compressed with Deflate: unpack it first")
                with archive.open(member) as file:
                    yield member.filename, file.read(member.file_size + 1)
    except zipfile.BadZipFile, zlib.error, EOFError, OSError, ValueError, OverflowError, RuntimeError:
        raise BankReplyError("is a damaged zip archive: download it again") from None


def _is_extra(name: str) -> bool:
    return name.startswith("__MACOSX/") or name.lower().endswith(("/", ".pdf", ".ds_store"))
