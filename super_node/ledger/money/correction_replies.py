"""The replies of the commands about excuses and corrections."""

from __future__ import annotations

import msgspec

from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.payments import Share


class ExcuseProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The reply to FLEET EXCUSE. The excuse is complete once `done` equals `total`."""

    begins_at: int = msgspec.field(name="from")
    until: int
    repeated: bool  # it was complete before this command
    done: int
    total: int
    followers: int  # that had downtime in the window
    excused_ms: int
    incomplete: int  # followers whose outages in the window the ledger may no longer have


class FollowerCorrection(msgspec.Struct, frozen=True):
    """One follower's record of a correction or an excuse."""

    follower: str
    record: Correction


class CorrectionsPage(msgspec.Struct, frozen=True):
    """The reply to FLEET CORRECTIONS."""

    cursor: int | None
    corrections: list[FollowerCorrection]


class PreviewedShares(msgspec.Struct, frozen=True):
    """The reply to FLEET PREVIEW."""

    before: list[Share]
    after: list[Share]
