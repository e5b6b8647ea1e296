"""The stored state of FLEET EXCUSE: its progress, and the downtime that it has turned into maintenance."""

from __future__ import annotations

import msgspec

from super_node.ledger.field_types import Long, Spans, Time


class Correction(msgspec.Struct, array_like=True, gc=False):
    """A past window that an admin has excused, and how far that has got. follower, group: both empty for all.

    done, total: ordinals. incomplete: followers whose kept outages do not reach back to begins_at."""

    begins_at: int
    until: int
    typed: bytes  # both times as a retry has them: relative as they were typed, or else in milliseconds
    reason: str
    follower: str
    group: str
    done: int
    total: int
    followers: int = 0
    excused_ms: int = 0
    incomplete: int = 0


class CorrectionRow(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="correction"):
    """One follower's downtime that a correction has turned into maintenance: a document of `corrections`."""

    node: str
    id: str = msgspec.field(name="correction")
    at: Time
    reason: str
    spans: Spans
    applied_index: Long
