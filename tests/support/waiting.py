"""Waiting in tests: always for a condition, always with a deadline."""

from __future__ import annotations

import time
from collections.abc import Callable

import redis


def eventually[T](check: Callable[[], T], what: str = "the condition", timeout_s: float = 60.0) -> T:
    """Ask again and again until check() is true; returns what it gave.

    OSError, RedisError and AssertionError in it mean: not yet. After timeout_s: AssertionError."""
    deadline, pause_s = time.monotonic() + timeout_s, 0.005
    while True:
        last: object
        try:
            last = value = check()
            if value:
                return value
        except (redis.RedisError, OSError, AssertionError) as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {timeout_s:g} s: {what}; last seen: {last!r}")
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.1, 0.02)  # a long wait must not take the processor from the nodes
