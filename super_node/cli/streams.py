"""Keeps output correct where the encoding of standard output or standard error lacks a character.

Text for people gets a backslash escape for such a character. That would corrupt data, so JSON and CSV have
their own functions. This module needs no package, because `--help` uses it.
"""

from __future__ import annotations

import io
import json
import re
import sys
from collections.abc import Iterable
from typing import TextIO

_NOT_ASCII = re.compile(r"[^\x00-\x7f]+")


def escape_unencodable() -> None:
    """Make both streams write an escape instead of raising UnicodeEncodeError."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


def json_for(stream: TextIO, document: str) -> str:
    """Return the JSON document for this stream: with JSON's own escapes, unless the stream is UTF-8."""
    if (stream.encoding or "utf-8").lower().replace("-", "") == "utf8":
        return document
    return _NOT_ASCII.sub(lambda found: json.dumps(found[0])[1:-1], document)


def print_csv(lines: Iterable[str]) -> None:
    """Print CSV without altering a cell: in the stream's encoding if that is possible, or else in UTF-8.

    Warn of a first cell that a spreadsheet would evaluate. It stays as it is, because programs read it."""
    text, encoding = "".join(lines), sys.stdout.encoding or "utf-8"
    if formula := re.search(r"(?m)^-[^,\n]+", text):
        _warn(
            f"a spreadsheet reads the id {formula[0]} as a formula or a number: use --xlsx for spreadsheets"
        )
    try:
        text.encode(encoding)
    except UnicodeEncodeError:
        _warn(f"the CSV is in UTF-8, because {encoding} lacks some of its characters")
        sys.stdout.flush()
        sys.stdout.buffer.write(text.encode())
    else:
        sys.stdout.write(text)


def _warn(text: str) -> None:
    print(f"warning: {text}", file=sys.stderr)
