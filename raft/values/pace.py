"""Paces a pass over a value, so that a large value does not keep the interpreter's lock for long.

One call into C holds that lock from its start to its end, and so does compiled code. For a large value, that
would stop the heartbeats and the user's program for longer than an election timeout.

The Raft loop first makes a *quick* pass, which gives up on a large value. A Task then repeats the pass in
steps (raft/worker/steps.py).
"""

from __future__ import annotations

import time
from typing import Final

from ..system.tasks import let_others_run

STEP_VALUES: Final = 5000  # the most that a quick pass visits, and that one call of msgspec encodes
_VALUES_PER_LOOK: Final = 1000  # between two looks at the clock
_RUN_S: Final = 0.005  # between two pauses; the interpreter's default for switching threads


class TooLongError(Exception):
    """A quick pass has met too many values."""


class Pace:
    """Counts the values of one pass."""

    def __init__(self, is_quick: bool = False) -> None:
        self._is_quick = is_quick
        self._left = STEP_VALUES if is_quick else _VALUES_PER_LOOK
        self._pause_at_s = 0.0

    def count(self, values: int) -> None:
        """Note that many more values. Raise TooLongError, or let other threads run, if that is due."""
        self._left -= values
        if self._left >= 0:
            return
        if self._is_quick:
            raise TooLongError

        self._left = _VALUES_PER_LOOK
        if time.monotonic() >= self._pause_at_s:
            if self._pause_at_s:
                let_others_run()
            self._pause_at_s = time.monotonic() + _RUN_S
