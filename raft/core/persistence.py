"""What the core asks its node to store. Import these names from raft/core/effects.py.

They are defined here because that module is compiled, and mypyc cannot compile a msgspec.Struct.
"""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from super_node.raft.core.messages import Entry


class HardState(msgspec.Struct, frozen=True):
    """currentTerm and votedFor: on disk before any answer that depends on them (paper figure 2)."""

    term: int = 0
    voted_for: int | None = None


class TruncateLog(msgspec.Struct, frozen=True, gc=False):
    """Remove all entries from from_index on: they conflict with the leader's (paper 5.3)."""

    from_index: int


class AppendLog(msgspec.Struct, frozen=True):
    """Append these entries, which follow directly on the log's last."""

    entries: list[Entry]


class ResetLog(msgspec.Struct, frozen=True, gc=False):
    """Empty the log: the snapshot of the entry at index, already durable, stands for it (paper figure 13)."""

    index: int
    term: int


LogOperation: TypeAlias = TruncateLog | AppendLog | ResetLog
