"""Numbers, durations and sizes are read as people type them, or the error says what to type."""

from __future__ import annotations

import re
from fractions import Fraction

import pytest

from super_node.cli.main import build_parser
from super_node.raft.text.quantities import parse_number, parse_whole


@pytest.mark.parametrize(
    ("meant", "typed"),
    [
        ("2.5", ["2.5", "2,5", "+2.50", " 2.500 "]),
        ("1234567.5", ["1,234,567.5", "1.234.567,5", "1\u202f234\u202f567,5", "1’234’567.5", "12,34,567.5"]),
        ("-0.125", ["-0,125", "\u2212.125"]),
        ("42", ["0042"]),
    ],
)
def test_a_number_is_exact(meant: str, typed: list[str]) -> None:
    assert {parse_number(each) for each in typed} == {Fraction(meant)}


@pytest.mark.parametrize(
    ("unit", "meant", "typed"),
    [
        ("", 1000, ["1000", "+1000", "1,000", "1 000", "1_000", "1000.0"]),
        ("s", 5400, ["5,400", "90m", "1h30m", "1.5h", "1,5 Hours", "1 h 30 min", "1:30:00", "+5400s"]),
        ("ms", 1500, ["1.5s", "1500ms", "1s500ms"]),
        ("days", 28, ["4w", "28 days", "672h"]),
        ("bytes", 16 << 20, ["16MiB", "16384 KiB", "16.777216MB"]),
        ("percent", 30, ["30%", "30 %"]),
    ],
)
def test_a_whole_number_can_have_a_unit(unit: str, meant: int, typed: list[str]) -> None:
    assert {parse_whole(each, unit) for each in typed} == {meant}


@pytest.mark.parametrize(
    ("typed", "unit", "fix"),
    [
        ("1.000", "", "1000 or 1"),
        ("2.5", "", "without a fraction"),
        ("1,00,0", "", "digits"),
        ("1.23457E+11", "", "digits"),
        ("9" * 5000, "", "digits"),
        ("1h", "", "digits"),
        ("8:00", "s", "8h or 8m"),
        ("1:30", "ms", "1h30m or 1m30s"),
        ("1h30", "s", "1h30m"),
        ("-1h", "s", "1h30m"),
        ("1500ms", "s", "1 or 2"),
        ("1.500s", "ms", "1500 or 1.5"),
        ("1MB", "s", "90s"),
    ],
    ids=lambda each: each[:12],
)
def test_the_error_says_what_to_type(typed: str, unit: str, fix: str) -> None:
    with pytest.raises(ValueError, match=f"type .*{re.escape(fix)}"):
        parse_whole(typed, unit)


@pytest.mark.parametrize(
    ("words", "option", "meant"),
    [
        (["payout", "x", "--min", "1,000"], "min", 1000),
        (["notify", "--trouble-after", "1h"], "trouble_after", 3600),
        (["status", "--watch", "+120"], "watch", 120),
    ],
)
def test_options_take_the_same_numbers(words: list[str], option: str, meant: int) -> None:
    assert getattr(build_parser(words).parse_args(words), option) == meant
