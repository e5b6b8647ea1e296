"""Figures: the metrics that a node sends to its peers with each reply to a ping."""

from __future__ import annotations

import msgspec


class Figures(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A node's metrics, which its application samples and may extend. The Raft reads only fsync_p99_ms."""

    version: str = ""
    compiled: bool = False
    commands_s: float = 0.0  # clients' commands a second
    latency_p99_ms: float | None = None  # of their reads and writes; None: there were none
    fsync_p99_ms: float | None = None  # of the log; None: there were none
