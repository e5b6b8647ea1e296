"""The data that 0.14.0 has added, for write.py."""

from __future__ import annotations

from typing import Any

from tests.released.since_0_11 import SECRET, store
from tests.support.asking import Arguments


def after_payout(ask: Any, url: str) -> list[Arguments]:
    """Store a shared account, a secret in a URL, a sale that ends a login, and acts. Return the questions."""
    store(
        ask,
        ["OWNER", "SET", "sister", "ACCOUNT", "DE89370400440532013000", "SHARED"],
        ["FOLLOWER", "CHECK", "keyed", f"{url}?key={{secret:{SECRET}}}"],
        ["FOLLOWER", "JOIN", "sold", "1.0"],
        ["FOLLOWER", "SET", "sold", "OWNER", "ann"],
        ["ACL", "SETUSER", "sold", "on", f">{SECRET}", "~follower:sold", "+@connection"],
        ["FOLLOWER", "SET", "sold", "OWNER", "sister"],
        ["FOLLOWER", "PUSH", "sold", "TOKEN", "5d" * 32],
        ["FLEET", "LEASE", "acts", "5000"],
        ["FLEET", "APPLY", "acts", "FOLLOWER", "RETIRE", "sold"],
        ["FLEET", "EDIT", "acts", "OWNER", "SET", "mistaken"],
        ["FLEET", "UNDO", "acts", "OWNER", "REMOVE", "mistaken"],
    )
    return [["FOLLOWER", "INFO", "keyed"], ["FOLLOWER", "INFO", "sold"], ["ACL", "GETUSER", "sold"]]
