"""The data that 0.12.0 has added, for write.py.

behavior/scenarios/undoing.yaml keeps what takes months: own payment ids, and withdrawals beside a payout.
"""

from __future__ import annotations

import json
from typing import Any

from tests.released.since_0_11 import store
from tests.support.asking import Arguments


def after_payout(ask: Any, paid_period: str) -> list[Arguments]:
    """Store withdrawals, a repeated download and a former web.url. Return the questions about them."""
    periods = json.loads(ask([["PERIOD", "LIST"]])[0])["periods"]
    running = min(period["period"] for period in periods if period["period"] > paid_period)
    store(
        ask,
        ["SETTINGS", "SET", "web.url", '"http://127.0.0.1:1"'],
        ["SETTINGS", "SET", "web.url", '"http://127.0.0.2:1"'],
        ["FLEET", "CORRECT", "ticket-8", "always", running, "a typo", "WEIGHT", 7, "ONWARD"],
        ["FLEET", "WITHDRAW", "ticket-8", "always", "another service"],
        ["FLEET", "REVERT", "ticket-8", "always", "another service"],
        ["REWARD", "ADJUST", "up", 40, "a bonus", "ticket-9"],
        ["FLEET", "WITHDRAW", "ticket-9", "up", "entered twice"],
        ["MONEY", "REPEAT", "money", "a-run", "sepa"],
    )
    return [
        ["MONEY", "IDS"],
        ["FLEET", "RECORDS", "ticket-8", 0],
        ["FLEET", "RECORDS", "ticket-9", 0],
        ["PERIOD", "EDITS", paid_period, 0],
    ]
