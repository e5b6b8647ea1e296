"""Verifies that the user's snapshot() returns the state which restore() has just received."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from ..storage.errors import NoSnapshotError
from ..system.tasks import Task
from ..values.codec import Codec
from ..values.pace import TooLongError
from ..worker.child import fork_result
from ..worker.steps import Steps, Work
from .frozen import SMALL_BYTES, digest_of, encode_state

_DIFFERS = (
    "snapshot() returns another state afterwards. If restore() converts the state on purpose, raise the "
    "version, as in `class M(StateMachine, version=2)`"
)
_MAX_PROBLEM = 400  # characters, so that a child can report them
_POLL_S = 0.005


def check_restore(steps: Steps, codec: Codec, state: object, expected: bytes, *, may_fork: bool) -> Work:
    """Compare a result of snapshot() with an encoded state. Return the problem, or "" if there is none."""
    if len(expected) <= SMALL_BYTES:
        with suppress(TooLongError):
            return _find_problem(codec, state, expected, is_quick=True).decode()

    find_problem = partial(_find_problem, codec, state, expected, is_quick=False)
    problem = (yield from _in_child(steps, find_problem)) if may_fork else None
    if problem is None:
        task = Task("check-restore", find_problem)
        yield from steps.complete(task)
        problem = task.result()
    return problem.decode()


def _in_child(steps: Steps, find_problem: Callable[[], bytes]) -> Work:
    """Return the result of a child, whose memory returns to the system, or None if the child fails."""
    try:
        child = fork_result(find_problem, nice=0)  # the node is waiting for it
    except OSError:
        return None

    try:
        while child.poll() is None:
            time.sleep(_POLL_S)
            if steps.is_over():
                yield
    finally:
        child.cancel()
    return child.result


def _find_problem(codec: Codec, state: object, expected: bytes, *, is_quick: bool) -> bytes:
    try:
        encoded = encode_state(codec, state, is_quick=is_quick)
    except NoSnapshotError as error:
        return str(error)[:_MAX_PROBLEM].encode(errors="replace")
    return b"" if encoded == expected or digest_of(encoded) == digest_of(expected) else _DIFFERS.encode()
