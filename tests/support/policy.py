"""The policy of rewards that tests begin with."""

from __future__ import annotations

import json
from typing import Any

POLICY: dict[str, Any] = {
    "interval_ms": 2000,
    "reward": 10,
    "penalty": 5,
    "ban_threshold": 3,
    "ban_cooldown_s": 600,
    "max_spam": 4,
    "follower_version": "1.0",
    "turn_every": 1,
}


def policy_json(**changes: Any) -> bytes:
    """As ~TERM and ~OPEN carry it."""
    return json.dumps(POLICY | changes).encode()


def members_json(*ids: str) -> bytes:
    """As ~TERM and ~MEMBERS carry them."""
    return json.dumps([{"id": each, "address": f"{each}.example:7201"} for each in ids]).encode()
