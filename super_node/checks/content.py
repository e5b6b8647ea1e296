"""Applies TEXT, JSON and the path of FRESH to a response. The service controls the response, so every step is
bounded."""

from __future__ import annotations

import codecs
import gc
import json
import operator
import re
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from fractions import Fraction
from typing import Any

from super_node.checks.jsonpath import compile_path
from super_node.checks.result import Number, Result
from super_node.ledger.measurement.check_types import Endpoint
from super_node.ledger.measurement.findings import Fault, Saw

MOST_BYTES = 1024 * 1024  # of a body, after decompression
LEAST_PIECE = 16  # bytes that a piece counts for, so that a body in single bytes costs little
JSON_CPU_S = 0.1  # to parse a body and evaluate the paths

_CHARSET = re.compile(rb"""(?:charset|encoding) ?= ?["']?([\w.:-]{1,30})""", re.IGNORECASE)
_MARKS = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}
# By Python's name of a codec: the superset that browsers use instead (WHATWG Encoding), or a replacement
# for a codec that is no charset and can take quadratic time.
_INSTEAD = {
    **dict.fromkeys(("ascii", "iso8859-1", "idna", "punycode"), "cp1252"),
    **dict.fromkeys(("gb2312", "gbk"), "gb18030"),
    "shift_jis": "cp932",
    "euc_kr": "cp949",
}
_DECIMAL = re.compile(r"[-+]?[0-9]{1,100}(\.[0-9]{1,100})?([eE][-+]?[0-9]{1,3})?")
_HEXADECIMAL = re.compile(r"0[xX][0-9a-fA-F]{1,100}")
_ORDERS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


class Body:
    """The first MOST_BYTES of a response. keep: whether `data` is needed. full: there was more."""

    def __init__(self, keep: bool) -> None:
        self._keep, self._left = keep, MOST_BYTES
        self.data = bytearray()
        self.full = False

    def add(self, piece: bytes) -> int | None:
        """Append a piece. Return 0 once the body is full, which ends a transfer of libcurl."""
        if self._keep:
            self.data += piece[: max(self._left, 0)]
        self.full = len(piece) > self._left
        self._left -= max(len(piece), LEAST_PIECE)
        return 0 if self.full else None


def judge(check: Endpoint, status: int, body: Body, content_type: bytes) -> Result:
    """Return the result for a response whose status is right."""
    if check.text and not _has_text(body.data, content_type, check.text):
        return Result(Saw.NO_TEXT, status)
    if not (check.json or check.fresh):
        return Result(Saw.STATUS, status)
    if body.full:
        return Result(Saw.WRONG_JSON, Fault.TOO_LARGE)
    try:
        with _cpu_limit(JSON_CPU_S):
            return _judge_json(check, status, _decoded(body.data, content_type))
    except (_TooCostlyError, RecursionError):
        return Result(Saw.WRONG_JSON, Fault.TOO_LARGE)


def _has_text(data: bytearray, content_type: bytes, text: str) -> bool:
    return text.encode() in data or text in _decoded(data, content_type)


def _decoded(data: bytearray, content_type: bytes) -> str:
    """Decode by the byte order mark, else as UTF-8 if the bytes are that, else by the declared charset."""
    charset = next((name for mark, name in _MARKS.items() if data.startswith(mark)), None)
    if charset is None:
        declared = _CHARSET.search(content_type) or _CHARSET.search(bytes(data[:1024]))
        charset = declared[1].decode() if declared else "cp1252"
        if b"\0" not in data and b"\x1b" not in data:  # UTF-16 and ISO 2022 can look like UTF-8
            with suppress(UnicodeError):
                return data.decode()
    try:
        charset = codecs.lookup(charset).name
        return data.decode(_INSTEAD.get(charset, charset), "replace")
    except (LookupError, ValueError, RuntimeError):  # the last from iso2022_jp_2, in spite of "replace"
        return data.decode("cp1252", "replace")


def _judge_json(check: Endpoint, status: int, text: str) -> Result:
    try:
        document = json.loads(text)
    except ValueError:
        return Result(Saw.WRONG_JSON, Fault.NOT_JSON)
    if check.json:
        path, op, typed = check.json
        if not (found := _find(path, document)):
            return Result(Saw.WRONG_JSON, Fault.NO_PATH)
        if not all(compare(each, op, typed) for each in found):
            return Result(Saw.WRONG_JSON, Fault.WRONG_VALUE)
    value = None
    if check.fresh:
        found = _find(check.fresh[0], document)
        if not found or (value := number_of(found[0])) is None:
            return Result(Saw.WRONG_JSON, Fault.NO_NUMBER)
    return Result(Saw.STATUS, status, value=value)


def _find(path: str, document: Any) -> list[object]:
    try:
        return [node.value for node in compile_path(path).finditer(document)]
    except Exception as error:  # whatever the document causes is the service's miss, and never an abstention
        raise _TooCostlyError from error


def number_of(value: object) -> Number | None:
    """Return the exact value of a JSON number, or of a string with a decimal or 0x number."""
    if isinstance(value, int):
        return None if isinstance(value, bool) else value
    if isinstance(value, float | str):
        if _HEXADECIMAL.fullmatch(text := str(value)):
            return int(text, 16)
        if _DECIMAL.fullmatch(text):
            return int(text) if text.isdigit() else Fraction(text)
    return None


def compare(found: object, op: str, typed: str) -> bool:
    """Compare a JSON value with a value as the user typed it.

    A number compares with numbers, also with those in strings. A value in double quotes is only a string. Any
    other value equals the JSON value that it spells, and the string with the same characters."""
    try:
        wanted = json.loads(typed)
    except ValueError:
        wanted = typed
    left: Any = found
    right: Any = wanted
    if (number := number_of(typed)) is not None:
        left, right = number_of(found), number
        comparable = left is not None
    else:
        if isinstance(found, str) and not isinstance(wanted, str):
            right = typed
        comparable = isinstance(found, str) or (op not in _ORDERS and type(found) is type(wanted))
    if op in _ORDERS:
        return comparable and bool(_ORDERS[op](left, right))
    return (comparable and bool(left == right)) == (op == "==")


class _TooCostlyError(Exception):
    """The paths cannot be evaluated for this document within the limits."""


@contextmanager
def _cpu_limit(seconds: float) -> Iterator[None]:
    """Raise _TooCostlyError in the block when it has used this much CPU time. For the main thread only."""
    running = True

    def interrupt(*_: object) -> None:
        if running:
            raise _TooCostlyError

    signal.signal(signal.SIGVTALRM, interrupt)
    gc.disable()  # it can multiply the time of json.loads, which no signal interrupts
    signal.setitimer(signal.ITIMER_VIRTUAL, seconds)
    try:
        yield
    finally:
        running = False
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        gc.enable()
