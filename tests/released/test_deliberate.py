"""deliberate.txt excuses only the breaks that it names, and only while they occur."""

from __future__ import annotations

from tests.released.deliberate import problems


def test_only_a_listed_difference_is_excused() -> None:
    listed = ["surface/a: gone", "behavior/b"]
    assert problems("surface/", ["a: gone", "b: gone"], listed) == ["surface/b: gone"]


def test_a_listed_break_that_no_longer_occurs_is_reported() -> None:
    (problem,) = problems("surface/", [], ["surface/a: gone", "behavior/b"])
    assert problem.startswith("surface/a: gone")
