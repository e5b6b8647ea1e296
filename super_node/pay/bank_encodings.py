"""Converts a bank's XML to valid UTF-8, because an XML parser must refuse the faults that such files have.

Some banks write a blank line before the XML declaration. Others declare UTF-8, but copy names and texts from
a system with an 8-bit encoding. Nobody can save such a file again, so an invalid byte becomes U+FFFD. That
affects only texts: ids, dates, amounts and accounts are ASCII.
"""

from __future__ import annotations

import codecs
import io
import json
import re

from super_node.pay.bank_reports import BankReplyError

_CHUNK_BYTES = 1 << 20
_LEADING_SPACE = b" \t\r\n" + codecs.BOM_UTF8
_TRAILING_SPACE = b" \t\r\n\0"  # with the padding of a block
# XML forbids these, such as DOS's end of file. Zeros stay an error, because they can be a lost block.
_CONTROLS = bytes(range(1, 32)).translate(None, b"\t\r\n")
_CONTROLS_AS_SPACES = bytes.maketrans(_CONTROLS, b" " * len(_CONTROLS))
# A BOM overrides the declaration. A file that declares UTF-16 in 8-bit characters has been converted since.
# UTF-8 includes ASCII.
_DECLARED_ENCODING = re.compile(
    rb"""\s*<\?xml\s[^>]*?encoding\s*=\s*["'](?!utf-?16|(?:us-)?ascii)([^"'>]+)""",
    re.IGNORECASE,
)


def repair(content: bytes) -> bytes:
    """Return a file as UTF-8, without the space around its XML. Raises BankReplyError."""
    declared = _DECLARED_ENCODING.match(content, endpos=_CHUNK_BYTES)
    # In chunks, because the whole text could take four times the file's size.
    chunks = (content[begin : begin + _CHUNK_BYTES] for begin in range(0, len(content), _CHUNK_BYTES))
    converted = io.BytesIO()
    try:
        # Without a declaration, the first bytes of XML tell UTF-16 from UTF-8, as those of JSON do.
        encoding = declared[1].decode() if declared else json.detect_encoding(content)
        if declared:
            b"<".decode(encoding)  # raises for a codec such as zlib or punycode, in which no XML is written
        for text in codecs.iterdecode(chunks, encoding, "replace"):
            converted.write(text.encode().translate(_CONTROLS_AS_SPACES))
    except LookupError, ValueError:
        raise BankReplyError("declares an encoding that is not supported: download it as UTF-8") from None

    repaired = converted.getvalue()
    if repaired.endswith((b"\0", b" ")):  # a final newline is valid, and not worth a copy of the file
        repaired = repaired.rstrip(_TRAILING_SPACE)
    return repaired.lstrip(_LEADING_SPACE)
