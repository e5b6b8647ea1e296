"""What fleet/summary.py sends to the dashboard."""

from __future__ import annotations

import msgspec


class LedgerOverview(msgspec.Struct, frozen=True):
    """The reply to ~LEDGER. Its parts go into /api/v1/overview as they are."""

    interval: msgspec.Raw = msgspec.Raw(b"null")
    intervals: msgspec.Raw = msgspec.Raw(b"[]")
    fleet: msgspec.Raw = msgspec.Raw(b"null")
