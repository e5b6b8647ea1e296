"""Keeps output correct where the encoding of standard output or standard error lacks a character.

Text for people gets a backslash escape for such a character, and on a terminal its right-to-left phrases are
isolated. Both would corrupt data, so JSON and CSV have their own functions.

This module needs no package, because `--help` uses it.
"""

from __future__ import annotations

import io
import json
import os
import re
import stat
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO, cast

_NOT_ASCII = re.compile(r"[^\x00-\x7f]+")


def escape_unencodable() -> None:
    """Make both streams write an escape instead of raising UnicodeEncodeError."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


class _Terminal:
    """A stream on which a user's text cannot reorder a line. exact: the stream below."""

    def __init__(self, exact: TextIO) -> None:
        self.exact = exact

    def write(self, text: str) -> int:
        self.exact.write(_for_terminal(text))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        self.exact.writelines(map(_for_terminal, lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self.exact, name)


def _for_terminal(text: str) -> str:
    if text.isascii():
        return text
    from super_node.runtime.bidi import isolated  # here, because its patterns compile slowly

    return isolated(text)


@contextmanager
def isolating_terminals() -> Iterator[None]:
    """Isolate right-to-left text on each stream that is a terminal. Pipes and files get the text as it is."""
    with ExitStack() as stack:
        if sys.stdout and sys.stdout.isatty():
            stack.enter_context(redirect_stdout(cast("TextIO", _Terminal(sys.stdout))))
        if sys.stderr and sys.stderr.isatty():
            stack.enter_context(redirect_stderr(cast("TextIO", _Terminal(sys.stderr))))
        yield


def json_for(stream: TextIO, document: str) -> str:
    """Return the JSON document for this stream: with JSON's own escapes, if the stream would alter it."""
    is_utf8 = (stream.encoding or "utf-8").lower().replace("-", "") == "utf8"
    if is_utf8 and not (stream.isatty() and _for_terminal(document) != document):
        return document
    return _NOT_ASCII.sub(lambda found: json.dumps(found[0])[1:-1], document)


def make_stdout_private() -> None:
    """If standard output is a regular file, let only its owner read the accounts and amounts that follow."""
    with suppress(OSError):  # the stream has no descriptor, or the file belongs to another user
        descriptor = sys.stdout.fileno()
        if stat.S_ISREG(os.fstat(descriptor).st_mode):
            os.fchmod(descriptor, 0o600)


def print_csv(lines: Iterable[str]) -> None:
    """Print CSV without altering a cell: in the stream's encoding if that is possible, or else in UTF-8.

    Warn of a first cell that a spreadsheet would evaluate. It stays as it is, because programs read it."""
    make_stdout_private()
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
        getattr(sys.stdout, "exact", sys.stdout).write(text)


def _warn(text: str) -> None:
    print(f"warning: {text}", file=sys.stderr)
