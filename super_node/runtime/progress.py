"""How long work reports its progress to a caller that may show it."""

from __future__ import annotations

from collections.abc import Callable

Progress = Callable[[str, int, int], None]  # the step, the units done, and their total or 0 if unknown
Stage = Callable[[str, int | None], None]  # what is being done now; how much there is, None: nobody knows
Advance = Callable[[int], None]  # so much more is done


def quiet(_step: str, _done: int, _total: int) -> None:
    """Ignore progress."""


def begin_step(progress: Progress, step: str, total: int = 0) -> Callable[[int], None]:
    """Report that a step begins, and return a function that reports how many more units are done."""
    done = 0

    def advance(more: int) -> None:
        nonlocal done
        done += more
        progress(step, done, total)

    advance(0)
    return advance


class DoneSoFar:
    """Moves a bar for work that reports how much is done so far, not how much more."""

    def __init__(self, advance: Advance) -> None:
        self._advance = advance
        self.done = 0

    def __call__(self, done: int, _total: int) -> None:
        self._advance(done - self.done)
        self.done = done
