"""Repairs the faults of encoding that banks' XML files have, and that an XML parser must refuse.

Some banks write a blank line before the XML declaration. Others declare UTF-8, but copy names and texts from
a system with an 8-bit encoding. Ids, amounts and accounts are ASCII, so a wrong guess can only affect a text.
"""

from __future__ import annotations

import codecs
import io
import json
import re
from typing import NamedTuple

_CHUNK_BYTES = 1 << 20
_LEADING_SPACE = b" \t\r\n" + codecs.BOM_UTF8
_TRAILING_SPACE = b" \t\r\n\0\x1a"  # with the padding of a block, and DOS's end of file
_DECLARED_ENCODING = re.compile(rb"""<\?xml\s[^>]*?encoding\s*=\s*["']([^"'>]*)""")
# A file that declares UTF-16 in 8-bit characters has been converted since.
_READ_AS_UTF_8 = re.compile(rb"utf-?(8|16)|(us-)?ascii", re.IGNORECASE)

# The character for each byte that "surrogateescape" has kept. Windows-1252 fills the gap in ISO 8859-15.
_STRAY_BYTES = {
    0xDC00 + byte: bytes([byte]).decode("cp1252" if byte < 0xA0 else "iso-8859-15", "replace")
    for byte in range(0x80, 0x100)
}


class RepairedXml(NamedTuple):
    """XML whose markup is ASCII. encoding: overrides the file's declaration, unless it is None."""

    content: bytes
    encoding: str | None


def repair(content: bytes) -> RepairedXml:
    """Return a file without the space around its XML, and as UTF-8 unless it declares an 8-bit encoding."""
    detected = json.detect_encoding(content)
    if not detected.startswith("utf-8"):
        return RepairedXml(_trimmed(_to_utf_8(content, detected, errors="replace")), "UTF-8")

    content = _trimmed(content)
    declared = _DECLARED_ENCODING.match(content, endpos=_CHUNK_BYTES)
    if declared and not _READ_AS_UTF_8.fullmatch(declared[1]):
        return RepairedXml(content, None)

    if not _is_utf_8(content):
        content = _to_utf_8(content, "utf-8", errors="surrogateescape")
    return RepairedXml(content, "UTF-8")


def _trimmed(content: bytes) -> bytes:
    if content.endswith((b"\0", b"\x1a")):  # a final newline is valid, and not worth a copy of the file
        content = content.rstrip(_TRAILING_SPACE)
    return content.lstrip(_LEADING_SPACE)


def _is_utf_8(content: bytes) -> bool:
    text = io.TextIOWrapper(io.BytesIO(content), "utf-8", newline="")
    try:
        while text.read(_CHUNK_BYTES):
            pass
    except UnicodeDecodeError:
        return False
    return True


def _to_utf_8(content: bytes, encoding: str, errors: str) -> bytes:
    """Convert a file in chunks, because its whole text could take four times its size."""
    chunks = (content[begin : begin + _CHUNK_BYTES] for begin in range(0, len(content), _CHUNK_BYTES))
    converted = io.BytesIO()
    for text in codecs.iterdecode(chunks, encoding, errors):
        try:
            converted.write(text.encode())
        except UnicodeEncodeError:
            converted.write(text.translate(_STRAY_BYTES).encode())
    return converted.getvalue()
