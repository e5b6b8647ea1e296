"""Backoff, with a clock moved by hand."""

from __future__ import annotations

from typing import Any

from super_node.runtime.backoff import Backoff


def attempts(seconds: int, *, is_costly: bool = False, **options: Any) -> list[int]:
    """Return the seconds in which an attempt is allowed, if all attempts fail."""
    now = [0]
    backoff = Backoff(2, 8, clock=lambda: now[0], **options)
    allowed = []
    for now[0] in range(seconds):
        if not backoff.wait_s:
            allowed.append(now[0])
            backoff.failed(is_costly=is_costly)
    return allowed


def test_the_pause_doubles_up_to_its_limit() -> None:
    assert attempts(31) == [0, 2, 6, 14, 22, 30]


def test_a_round_allows_several_attempts() -> None:
    assert attempts(12, round_s=2) == [0, 1, 4, 5, 10, 11]
    assert attempts(12, round_s=2, is_costly=True) == [0, 1, 10, 11]


def test_a_reset_ends_the_pause() -> None:
    backoff = Backoff(2, 8, clock=lambda: 0)
    backoff.failed(is_costly=True)
    backoff.reset()
    assert backoff.wait_s == 0
    backoff.failed()
    assert backoff.wait_s == 2
