"""Verifies that the user's snapshot() returns the state which restore() has just received."""

from __future__ import annotations

from contextlib import suppress

from ..storage.errors import NoSnapshotError
from ..worker.child import Child, fork_result
from .frozen import SMALL_BYTES, FrozenMachine

_DIFFERS = (
    "snapshot() returns another state afterwards. If restore() converts the state on purpose, raise the "
    "version, as in `class M(StateMachine, version=2)`"
)
_MAX_PROBLEM = 400  # characters, so that a child can report them


class RestoreCheck:
    """One verification, which a forked child does for a large state. The state must not change meanwhile."""

    def __init__(self, restored: FrozenMachine, encoded_state: bytes) -> None:
        self._restored = restored
        self._encoded_state = encoded_state
        self._child: Child | None = None
        if restored.is_small() and len(encoded_state) <= SMALL_BYTES:
            return
        with suppress(OSError):
            self._child = fork_result(self._find_problem, nice=0)  # the node is waiting for it

    def poll(self) -> str | None:
        """Return None while the child runs. Then return the problem, or "" if there is none."""
        child = self._child
        if child is not None and child.poll() is None:
            return None

        # Without a child's result, a pause is better than a state that nobody has verified.
        problem = self._find_problem() if child is None or child.result is None else child.result
        return problem.decode()

    def wait(self) -> None:
        """Block until poll() has a result."""
        if self._child is not None:
            self._child.wait()

    def cancel(self) -> None:
        """Kill the child if it still runs."""
        if self._child is not None:
            self._child.cancel()

    def _find_problem(self) -> bytes:
        try:
            problem = "" if self._restored.has_state(self._encoded_state) else _DIFFERS
        except NoSnapshotError as error:
            problem = str(error)[:_MAX_PROBLEM]
        return problem.encode(errors="replace")
