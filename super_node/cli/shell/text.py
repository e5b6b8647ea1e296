"""Splits a typed line into arguments, and formats replies as text or JSON.

Both directions use redis-cli's quoting, so a value that is shown in quotes can be typed in again.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from typing import Any

_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"a": b"\a", b"b": b"\b"}
_ESCAPED = {"\n": "\\n", "\r": "\\r", "\t": "\\t", '"': '\\"', "\\": "\\\\"}
_PIECE = re.compile(rb"""(\s+)|"((?:[^"\\]|\\.)*+)"|'((?:\\'|[^'])*+)'|([^\s"']+)|(.)""", re.DOTALL)


def split_line(line: bytes) -> list[bytes]:
    r"""Spaces part the words, but not in "…", which knows \n and \xff, or in '…'. Raises ValueError."""
    words: list[list[bytes]] = [[]]
    for found in _PIECE.finditer(line):
        space, double, single, plain, stray = found.groups()
        if stray:
            raise ValueError(f"the quote {stray.decode()} is not closed")
        if not space and plain is None and line[found.end() : found.end() + 1].strip():
            raise ValueError(
                "a closing quote must be followed by a space: put the whole argument in the other kind of "
                "quotes"
            )
        if space:
            words.append([])
        elif double is not None:
            words[-1].append(re.sub(rb"\\(x[0-9A-Fa-f]{2}|.)", _unescaped, double))
        else:
            words[-1].append(plain or single.replace(b"\\'", b"'"))
    return [b"".join(pieces) for pieces in words if pieces]


def _unescaped(found: re.Match[bytes]) -> bytes:
    return bytes([int(found[1][1:], 16)]) if len(found[1]) == 3 else _ESCAPES.get(found[1], found[1])


def to_text(reply: Any) -> str:
    """The reply as lines without a character that a terminal would obey."""
    if isinstance(reply, bytes) and b"\n" in reply.rstrip():  # as INFO
        lines = [line.decode(errors="surrogateescape") for line in reply.replace(b"\r\n", b"\n").split(b"\n")]
        if all(line.isprintable() for line in lines):
            return "\n".join(lines).removesuffix("\n")
    return "\n".join(_lines(reply))


def _lines(reply: Any) -> Iterator[str]:
    if not (isinstance(reply, dict | list) and reply):
        yield in_one_line(reply)
        return
    is_map = isinstance(reply, dict)
    labels = [f"{in_one_line(key)}:" for key in reply] if is_map else [f"{n + 1})" for n in range(len(reply))]
    width = min(max(map(len, labels)), 40)
    for label, value in zip(labels, reply.values() if isinstance(reply, dict) else reply, strict=True):
        for number, line in enumerate(_lines(value)):
            yield f"{'' if number else label:{'<' if is_map else '>'}{width}} {line}"


def in_one_line(value: Any) -> str:
    """A text as it is; in quotes where it could be taken for something else, or has what cannot be shown."""
    if value is None:
        return "(nil)"
    if isinstance(value, Exception):
        return f"(error) {escape_unprintable(str(value))}"
    if isinstance(value, dict | list):
        return " ".join(map(in_one_line, value)) or "(empty)"
    if not isinstance(value, bytes):
        return str(value)
    text = value.decode(errors="surrogateescape")
    if text and text.isprintable() and text == text.strip() and text[0] not in '"(':
        return text
    return '"' + "".join(_ESCAPED.get(char) or escape_unprintable(char) for char in text) + '"'


def escape_unprintable(text: str) -> str:
    r"""With \xNN for the bytes of all that is not printable."""
    return "".join(
        char if char.isprintable() else "".join(f"\\x{n:02x}" for n in char.encode(errors="surrogateescape"))
        for char in text
    )


def to_json(reply: Any) -> str:
    """One line of JSON, in ASCII. An error is {"error": …}, a string that is no UTF-8 {"base64": …}."""
    return json.dumps(_plain(reply), separators=(",", ":"))


def _plain(reply: Any) -> Any:
    if isinstance(reply, dict):
        return {
            key.decode(errors="backslashreplace") if isinstance(key, bytes) else str(key): _plain(value)
            for key, value in reply.items()
        }
    if isinstance(reply, list):
        return [_plain(each) for each in reply]
    if isinstance(reply, Exception):
        return {"error": str(reply)}
    if isinstance(reply, bytes):
        try:
            return reply.decode()
        except UnicodeDecodeError:
            return {"base64": base64.b64encode(reply).decode()}
    return reply
