"""The effects: the work that the core asks its node to do. The node must execute them in this order:

1. hard_state      Write and fsync the term and the vote, before anything else is sent or stored.
2. early_messages  Send the leader's AppendEntries. They need not wait for its disk (thesis 10.2.1).
3. log             Truncate and append in the given order. Each operation is durable before the next begins.
4. disk_done()     Call this method of the core, which may commit entries and produce further effects.
5. messages        Send the votes and acknowledgements. They promise that steps 1 and 3 are durable.
6. reads           Serve `reads_ready`, and fail `reads_failed`.

The node may apply the entries up to the core's commit_index at any time, because a committed entry is
already on the disks of a majority.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from .messages import Message
from .persistence import AppendLog, HardState, LogOperation, ResetLog, TruncateLog

__all__ = ["AppendLog", "Effects", "Envelope", "HardState", "LogOperation", "ResetLog", "TruncateLog"]


Envelope: TypeAlias = tuple[int, Message]  # the recipient's node id, and the message


@dataclass(slots=True, init=False)
class Effects:
    """The effects of one batch of events. After take_effects(), the core no longer touches these lists."""

    hard_state: HardState | None
    early_messages: list[Envelope]
    log: list[LogOperation]
    messages: list[Envelope]
    reads_ready: list[tuple[int, int]]  # (request id, read index)
    reads_failed: list[int]  # request ids
    configuration_changed: bool  # whether a configuration was appended, truncated, committed or installed
    log_lines: list[str]  # lines for the program's log, such as the steps of an election

    def __init__(self) -> None:
        # This constructor is written by hand, because the dataclass's default factories would be slower.
        # Each pass of the Raft loop creates one or two Effects.
        self.hard_state = None
        self.early_messages = []
        self.log = []
        self.messages = []
        self.reads_ready = []
        self.reads_failed = []
        self.configuration_changed = False
        self.log_lines = []
