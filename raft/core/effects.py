"""What the core asks its node to do, in the order in which it must be done.

1. hard_state      written and fsynced before anything else leaves or is stored
2. early_messages  the leader's AppendEntries: may leave while the disk works (thesis 10.2.1)
3. log             truncations and appends, in this order, each durable before the next
4. disk_done()     told to the core, which may commit; its further effects come with the next take
5. messages        votes and acknowledgements: promises that rest on 1 and 3
6. reads           last

Entries up to the core's commit_index may be applied at any time: what is committed is on a majority's disks.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from super_node.raft.core.messages import Message
from super_node.raft.core.persistence import AppendLog, HardState, LogOperation, ResetLog, TruncateLog

__all__ = ["AppendLog", "Effects", "Envelope", "HardState", "LogOperation", "ResetLog", "TruncateLog"]


Envelope: TypeAlias = tuple[int, Message]


@dataclass(slots=True, init=False)
class Effects:
    """One turn's effects. Lists are handed over: the core does not touch them after take_effects()."""

    hard_state: HardState | None
    early_messages: list[Envelope]
    log: list[LogOperation]
    messages: list[Envelope]
    reads_ready: list[tuple[int, int]]  # (request id, read index)
    reads_failed: list[int]
    configuration_changed: bool  # one was appended, taken back, committed or installed
    news: list[str]  # one line each for the log: the story of an election

    def __init__(self) -> None:
        # Written out: one or two are made each turn, and default factories take five times as long.
        self.hard_state = None
        self.early_messages, self.log, self.messages = [], [], []
        self.reads_ready, self.reads_failed = [], []
        self.configuration_changed = False
        self.news = []
