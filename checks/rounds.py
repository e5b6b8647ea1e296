"""What a node asks of whatever does its tests."""

from __future__ import annotations

from collections import deque
from typing import Protocol

import msgspec

from ledger.terms import Check


class Round(msgspec.Struct, frozen=True, array_like=True):
    """The tests of one interval, by follower. passed_ms: how much of its length is over already."""

    interval: int
    length_ms: int
    passed_ms: int
    checks: dict[str, Check]


class Tester(Protocol):
    """found: intervals with some of their findings (ledger/findings.py) by follower, for the worker to take.
    Whoever appends there wakes the worker."""

    found: deque[tuple[int, dict[str, bytes]]]

    def begin(self, tests: Round) -> None:
        """Test each once, in time for the interval's end; give up what is left of the round before. Returns
        at once."""
