"""The effects that ask the node to store something. Import these names from raft/core/effects.py.

They are defined here because effects.py is compiled with mypyc, which cannot compile a msgspec.Struct.
"""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from .messages import Entry


class HardState(msgspec.Struct, frozen=True):
    """currentTerm and votedFor (paper figure 2). They must be on disk before a reply that depends on them."""

    term: int = 0
    voted_for: int | None = None


class TruncateLog(msgspec.Struct, frozen=True, gc=False):
    """The removal of all entries from `from_index` on, which conflict with the leader's log (paper 5.3)."""

    from_index: int


class AppendLog(msgspec.Struct, frozen=True):
    """An append of entries that directly follow the log's last entry."""

    entries: list[Entry]


class ResetLog(msgspec.Struct, frozen=True, gc=False):
    """The removal of the whole log, which a snapshot replaces (paper figure 13).

    The snapshot is already durable. `index` and `term` identify the last entry that it covers."""

    index: int
    term: int


LogOperation: TypeAlias = TruncateLog | AppendLog | ResetLog
