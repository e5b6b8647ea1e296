"""TEXT, JSON and the path of FRESH, applied to a body."""

from __future__ import annotations

import gc
import json
from fractions import Fraction
from typing import Any

import pytest

from super_node.checks.content import Body, compare, judge
from super_node.checks.jsonpath import compile_path
from super_node.checks.result import Result
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import Fault, FindingCode


def judged(data: bytes, content_type: bytes = b"", **options: Any) -> Result:
    body = Body(keep=True)
    body.add(data)
    check = Check("", **options)
    for _, path in check.paths:
        compile_path(path)  # as a probe does, so that the library's import is outside the CPU limit
    return judge(check, 200, body, content_type)


@pytest.mark.parametrize(
    ("data", "content_type", "text"),
    [
        ("Käse €".encode("cp1252"), b"text/html; charset=ISO-8859-1", "Käse €"),
        ("Käse".encode("latin-1"), b"", "Käse"),
        ("Käse".encode(), b"text/html; charset=ISO-8859-1", "Käse"),
        ("Käse".encode("latin-1"), b"text/html; charset=unheard-of", "Käse"),
        ("Käse".encode("latin-1"), b"text/html; charset=zlib", "Käse"),
        (b"well\x1b.J\x1bNa", b"text/html; charset=iso-2022-jp-2", "well"),  # Python's codec raises
        ("well".encode("utf-16"), b"", "well"),
        ("well".encode("utf-16-be"), b'text/plain; charset="UTF-16BE"', "well"),
        ('<meta charset="Shift_JIS">正常'.encode("shift_jis"), b"text/html", "正常"),
    ],
)
def test_text_is_found_in_other_charsets(data: bytes, content_type: bytes, text: str) -> None:
    assert judged(data, content_type, text=text).saw is FindingCode.STATUS
    assert judged(data, content_type, text=text + "!").saw is FindingCode.NO_TEXT


@pytest.mark.parametrize(
    ("found", "op", "typed", "holds"),
    [
        *[('"ok"', "==", typed, True) for typed in ("ok", '"ok"')],
        *[(found, "==", "0x10", True) for found in ("16", "16.0", '"16"', '"0x10"')],
        *[(found, "==", "true", False) for found in ("1", "false", "null")],
        *[(found, "==", found, True) for found in ("true", "null", "[]", "0.1", "-5", '"5"')],
        *[(found, op, "5", False) for found in ("null", '"many"', "true", "NaN") for op in ("<", ">=")],
        ('"unhealthy"', "==", "healthy", False),
        ('"true"', "==", "true", True),
        ("true", "==", '"true"', False),
        ("true", "==", "1", False),
        ("0", "==", "false", False),
        ("5", "==", '"5"', False),
        ("null", "!=", "5", True),
        ("5", "!=", "5.0", False),
        ('"9"', "<", "10", True),
        ("0.3", "<=", "0.3", True),
        ("9007199254740993", ">", "9007199254740992", True),
        ('"2026-02-01"', ">", "2026-01-31", True),
        ("null", "<", "null", False),
    ],
)
def test_a_value_is_compared_as_it_was_typed(found: str, op: str, typed: str, holds: bool) -> None:
    assert compare(json.loads(found), op, typed) is holds


@pytest.mark.parametrize(
    ("data", "path", "number"),
    [
        (b'{"a": [1, 1]}', "a[*]", 200),
        (b'\xef\xbb\xbf{"a": 1}', "$.a", 200),
        (b'{"a": [1, 2]}', "a[*]", Fault.WRONG_VALUE),
        (b'{"b": 1}', "a", Fault.NO_PATH),
        (b"<html>", "a", Fault.NOT_JSON),
        pytest.param(b"[" * 500_000, "a", Fault.TOO_LARGE, id="deep"),
        pytest.param(b"[" * 90 + b"]" * 90, "$" + "..*" * 9, Fault.TOO_LARGE, id="costly path"),
        pytest.param(
            b'["%s"]' % (b"a" * 99), "$[?match(@, '(a|aa)+b?c')]", Fault.TOO_LARGE, id="costly pattern"
        ),
    ],
)
def test_json(data: bytes, path: str, number: int) -> None:
    result = judged(data, json=(path, "!=", "2"))
    assert (result.saw, result.number) == (
        FindingCode.STATUS if number == 200 else FindingCode.WRONG_JSON,
        number,
    )


@pytest.mark.parametrize(
    ("text", "value"),
    [("7", 7), ('"7"', 7), ('"0x1B"', 27), ("1.5", Fraction(3, 2))]
    + [(text, None) for text in ("true", "null", "1e999", '"1e99999999"', '"seven"', "[7]")],
)
def test_the_number_of_fresh(text: str, value: object) -> None:
    result = judged(b'{"result": %s}' % text.encode(), fresh=("result", 0))
    assert (result.value, result.saw) == (
        value,
        FindingCode.WRONG_JSON if value is None else FindingCode.STATUS,
    )


def test_the_garbage_collector_does_not_add_to_the_cost_of_json() -> None:
    data, phases = b'{"a": 1, "b": [%s1]}' % (b"[]," * 20_000), []
    judged(b"{}", fresh=("a", 0))  # loads the library
    gc.callbacks.append(lambda phase, _: phases.append(phase))
    try:
        assert judged(data, fresh=("a", 0)).value == 1
    finally:
        gc.callbacks.pop()
    assert phases.count("start") <= 2 and gc.isenabled()


def test_a_hyphen_in_a_path_is_rejected_with_its_spelling() -> None:
    with pytest.raises(ValueError, match=r"unexpected character; .*\['block-height'\]"):
        compile_path("result.block-height")
