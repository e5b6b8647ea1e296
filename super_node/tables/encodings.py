"""Decodes the text of a table. It is UTF-8, unless the user names another encoding."""

from __future__ import annotations

import codecs
import re

from super_node.runtime.wording import worded
from super_node.tables.cells import TableError

_EXAMPLES = "windows-1252 (Western European), windows-1250 (Central European) or utf-16"


class EncodingError(TableError):
    """The file is not text in the expected encoding."""


def parse_encoding(name: str) -> str:
    """Return the name of a text encoding. Raises ValueError."""
    try:
        b"\xe4".decode(name, "replace")
    except LookupError, ValueError:
        raise ValueError(f"{name!r} is not a known encoding: use a name such as windows-1250") from None
    return name


def decode(content: bytes, encoding: str | None = None) -> str:
    """Return the text, without a byte order mark and DOS's end-of-file mark. Raises EncodingError."""
    encoding = encoding or "UTF-8"
    if not codecs.lookup(encoding).name.startswith("utf-8") and _is_utf_8(content):
        fix = worded("omit --encoding", page="empty the field “Encoding”")
        raise EncodingError(f"the file is UTF-8, not {encoding}: {fix}")

    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        raise _not_text(content[: error.start].decode(encoding, "replace"), encoding) from None

    if "\0" in text:  # UTF-16 without a byte order mark can be valid UTF-8
        raise _not_text(text.partition("\0")[0], encoding)
    return text.removeprefix("\ufeff").removesuffix("\x1a")


def _is_utf_8(content: bytes) -> bool:
    """A code page would accept such a file, and garble its names."""
    is_valid = content.decode(errors="replace").encode() == content
    return content.startswith(codecs.BOM_UTF8) or (is_valid and not content.isascii())


def _not_text(text_before: str, encoding: str) -> EncodingError:
    line = 1 + len(re.findall("\r\n?|\n", text_before))
    place = worded("with --encoding", page="in the field “Encoding”")
    return EncodingError(
        f'line {line} is not {encoding} text: save the file as "CSV UTF-8", '
        f"or name its encoding {place}, such as {_EXAMPLES}"
    )
