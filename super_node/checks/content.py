"""Applies TEXT, JSON, AGE and the path of FRESH to replies. The service controls them, so every step is
bounded."""

from __future__ import annotations

import asyncio
import codecs
import gc
import json
import operator
import re
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from fractions import Fraction
from typing import Any

from super_node.checks.dial import Attempt
from super_node.checks.jsonpath import compile_path
from super_node.checks.result import Number, Result
from super_node.ledger.measurement.check_types import Endpoint
from super_node.ledger.measurement.findings import Fault, FindingCode, join_condition

MOST_BYTES = 1024 * 1024  # of a body, after decompression
LEAST_PIECE = 16  # bytes that a piece counts for, so that a body in single bytes costs little
JSON_CPU_S = 0.1  # to parse a probe's replies and evaluate the paths
LARGE_BODY = 32 * 1024  # bytes; a smaller body is judged at once
AHEAD_S = 60  # AGE accepts a timestamp at least this far in the future
_YEAR_5000 = 10**11  # roughly, in seconds since 1970. A larger timestamp has a finer unit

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
_LITERALS = {"true": True, "false": False, "null": None, "none": None}  # in any case, as in Python or Excel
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


async def take_turn(body: Body, attempt: Attempt, judging: asyncio.Lock) -> None:
    """Wait so that large bodies are judged one at a time, and the loop runs in between.

    Several in a row would stall this process, and a stall costs all running probes their results."""
    if len(body.data) >= LARGE_BODY:
        loop = asyncio.get_running_loop()
        began = loop.time()
        attempt.timeout.reschedule(None)  # the service has responded in time
        async with judging:
            await asyncio.sleep(0)
        attempt.deadline += loop.time() - began
        attempt.timeout.reschedule(attempt.deadline)


def judge(
    check: Endpoint, status: int, body: Body, content_type: bytes = b"", asked_at: float = 0.0
) -> Result:
    """Return the result for one response. status: its HTTP status, which is right; 0 for other types."""
    if status and not (check.text or check.paths):
        return Result(FindingCode.STATUS, status)
    conditions = Conditions(check, asked_at)
    conditions.apply(body, content_type)
    result = conditions.result()
    if status and result.saw is FindingCode.PASSED:
        result.saw, result.number = FindingCode.STATUS, status
    elif status and not (check.more_text or check.more_json or check.age):  # a single condition
        if result.number == Fault.NO_TEXT:
            result.saw = FindingCode.NO_TEXT
            result.number = status
        else:
            result.saw = FindingCode.WRONG_JSON
    return result


class Conditions:
    """The conditions of a check that no reply has met yet.

    asked_at: when the probe began, by time.time(). AGE counts up to then, so a slow node ages nothing."""

    def __init__(self, check: Endpoint, asked_at: float) -> None:
        self._check, self._asked_at = check, asked_at
        self._texts = dict(enumerate(check.texts))
        self._paths = check.paths
        self._faults = dict.fromkeys(range(len(self._paths)), Fault.NOT_JSON)  # of the unmet ones among them
        self._value: Number | None = None
        self._cpu_left_s = JSON_CPU_S

    def apply(self, reply: Body, content_type: bytes = b"", *, also_listed: bool = False) -> None:
        """Note what a reply meets. also_listed: a path that finds nothing is also applied to `[reply]`, so
        that a filter can select one of several replies."""
        self._texts = {use: each for use, each in self._texts.items() if each.encode() not in reply.data}
        if not self._texts and not self._faults:
            return
        text = _decoded(reply.data, content_type)
        self._texts = {use: each for use, each in self._texts.items() if each not in text}
        if not self._faults:
            return
        began = time.thread_time()
        try:
            if reply.full or self._cpu_left_s <= 0:
                raise _TooCostlyError
            with cpu_limit(self._cpu_left_s):
                self._apply_paths(text, also_listed)
        except _TooCostlyError, RecursionError:
            self._faults = dict.fromkeys(self._faults, Fault.TOO_LARGE)
        self._cpu_left_s -= time.thread_time() - began

    def result(self) -> Result:
        """Return the first condition that is not met, or else a pass."""
        for use in self._texts:
            return Result(FindingCode.UNMET, join_condition(Fault.NO_TEXT, use))
        for use, fault in self._faults.items():
            return Result(
                FindingCode.UNMET, join_condition(fault, use if self._paths[use][0] == "JSON" else 0)
            )
        return Result(FindingCode.PASSED, value=self._value)

    def _apply_paths(self, text: str, also_listed: bool) -> None:
        try:
            document = json.loads(text)
        except ValueError:
            return
        for use, before in list(self._faults.items()):
            path = self._paths[use][1]
            found = _find(path, document) or (_find(path, [document]) if also_listed else [])
            if (fault := self._fault(use, found)) is None:
                del self._faults[use]
            else:  # of the reply that came closest
                self._faults[use] = max(before, fault)

    def _fault(self, use: int, found: list[object]) -> Fault | None:
        option, first = self._paths[use][0], found[0] if found else None
        if option == "JSON":
            _, op, typed = self._check.comparisons[use]
            if not found:
                return Fault.NO_PATH
            return None if all(compare(each, op, typed) for each in found) else Fault.WRONG_VALUE
        if option == "FRESH":
            self._value = number_of(first)
            return Fault.NO_NUMBER if self._value is None else None
        assert self._check.age is not None
        moment, most_s = time_of(first), self._check.age[1]
        if moment is None:
            return Fault.NO_TIME
        if moment > time.time() + max(most_s, AHEAD_S):
            return Fault.IN_FUTURE
        return Fault.TOO_OLD if moment < self._asked_at - most_s else None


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
    except LookupError, ValueError, RuntimeError:  # the last from iso2022_jp_2, in spite of "replace"
        return data.decode("cp1252", "replace")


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


def time_of(value: object) -> float | None:
    """Return the Unix time of an ISO 8601 timestamp, or of a number of seconds, ms, µs or ns since 1970."""
    if (number := number_of(value)) is not None:
        return next((float(number / 1000**n) for n in range(4) if 0 <= number < _YEAR_5000 * 1000**n), None)
    if isinstance(value, str):
        with suppress(ValueError):
            moment = datetime.fromisoformat(value.upper())
            return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
    return None


def compare(found: object, op: str, typed: str) -> bool:
    """Compare a JSON value with a value as the user typed it.

    A number compares with numbers, also with those in strings. A value in double quotes is only a string. Any
    other value equals the JSON value that it spells, and the string with the same characters."""
    try:
        wanted = json.loads(typed)
    except ValueError:
        wanted = _LITERALS.get(typed.lower(), typed)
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
def cpu_limit(seconds: float) -> Iterator[None]:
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
