"""Safety checks. They raise exceptions instead of using `assert`, so they also run under `python -O`."""

from __future__ import annotations


class InvariantViolation(Exception):
    """Raft's state is inconsistent. The process must stop, because continuing could lose or fork data."""


class ProtocolViolation(Exception):
    """A peer sent a message that no correct peer sends. The message is dropped, and no state changes."""


def require(condition: bool, message: str) -> None:
    """Raise InvariantViolation with `message` unless the condition holds."""
    if not condition:
        raise InvariantViolation(message)


class InvariantError(Exception):
    """The replicated state contradicts itself, which is a bug. The node must stop."""
