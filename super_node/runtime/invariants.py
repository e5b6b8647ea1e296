"""The error of a replicated state that fails its own checks."""

from __future__ import annotations


class InvariantError(Exception):
    """The replicated state contradicts itself, which is a bug. The node must stop."""
