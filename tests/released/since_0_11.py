"""The data that 0.11.0 has added, for write.py.

Closed days and a record file take a month of time, so behavior/scenarios/corrections.yaml keeps those.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import hiredis

from super_node.security.rights import hash_of
from tests.support.asking import Arguments
from tests.support.visitors import Visitor

SECRET = "the-secret-of-a-released-operator"
INVITATION: Arguments = ["NODE", "INVITE", "ef" * 32, 3600, 0]
QUESTIONS: list[Arguments] = [
    INVITATION,  # if it were lost, this retry would add an entry to FLEET AUDIT
    ["NODE", "SITES"],
    ["SETTINGS", "SHOW"],
    ["SETTINGS", "SECRETS"],
    ["FLEET", "CORRECTIONS", 0],
    ["OWNER", "UNSETTLED", "left"],
    ["LOGIN", "PROPOSALS"],
    ["MONEY", "PAGE", "money", 0, "CORRECTIONS"],
    ["MONEY", "PAYOUT", "owed"],
]


def store(ask: Any, *commands: Arguments) -> None:
    replies = ask(commands)
    assert not any(isinstance(reply, hiredis.ReplyError) for reply in replies), replies


def before_payout(ask: Any, period: str) -> None:
    """Store settings and corrections. The closed period's payout then has a record of version 3."""
    periods = json.loads(ask([["PERIOD", "LIST"]])[0])["periods"]
    running = min(each["period"] for each in periods if each["period"] > period)
    store(
        ask,
        ["SETTINGS", "SET", "web.title", '"Caf\u00e9"'],
        ["SETTINGS", "SET", "notify.mail_server", f'"mailto://ann:{SECRET}@127.0.0.1:1?from=a@example.org"'],
        ["NODE", "SITE", 1, "Z\u00fcrich"],
        INVITATION,
        ["FLEET", "CORRECT", "ticket-5", "up", period, "a typo", "WEIGHT", 5],
        ["FLEET", "CORRECT", "ticket-6", "resting", running, "a typo", "GROUP", "mail"],
        ["FLEET", "EXCUSE", "ticket-7", "-1h", "now", "our router", "FOLLOWER", "down"],
        ["FLEET", "WITHDRAW", "ticket-7", "down", "their router"],
        ["FLEET", "ANNOUNCE", "disks", "+3d", "1h", "new disks", "FOLLOWER", "down"],
        ["NOTICE", "WARN", running, "down", 1000, 90],
        ["OWNER", "SET", "left", "NAME", "Lea", "EMAIL", "lea@example.org", "ACCOUNT", "other:cash"],
        ["OWNER", "ERASE", "left"],
    )


def after_payout(ask: Any, url: str, payout: Callable[..., None]) -> None:
    """Turn approval on, propose a login, and pay what is owed. payout: runs that command."""
    store(
        ask,
        ["LOGIN", "ADD", "otto", "operator", "otto@example.org", "on", "~*", "+@all"],
        ["ACL", "SETUSER", "otto", f">{SECRET}"],
        ["LOGIN", "LINK", "otto", hash_of(SECRET), 600],
        ["SETTINGS", "SET", "payouts.approval", "true"],
    )
    otto = Visitor(urlsplit(url).port or 0)
    otto.send(f"/login/otto/{SECRET}", "Log in")
    otto.send("/people", "Send invitation", user="zoe", email="zoe@example.org")
    assert json.loads(ask([["LOGIN", "PROPOSALS"]])[0])["proposals"]

    payout("owed", "--owed")
    book, page = map(json.loads, ask([["MONEY", "PAYOUT", "owed"], ["MONEY", "PAYMENTS", 0]]))
    debited, reopened = (each["id"] for each in page["payments"] if each["payout"] == "owed")
    booking = {"subject": debited, "message": "camt.053", "day": "2027-01-01", "reference": "R1"}
    debit = {"action": "debit", "payout": "owed", "payments": [debited], "booking": booking, "reason": "bank"}
    unmatched = debit | {"action": "unmatched", "payments": [], "booking": booking | {"amount": "1.00"}}
    store(
        ask,
        ["AUTH", "otto", SECRET],
        ["MONEY", "APPROVE", "owed", book["fingerprint"]],
        ["MONEY", "TOKEN", "owed", "native"],
        ["REWARD", "PAID", "owed"],
        ["MONEY", "BANK", json.dumps([debit, unmatched])],
        ["MONEY", "BANK", json.dumps([debit | {"booking": booking | {"number": 2}}])],  # an overpayment
        ["MONEY", "REOPEN", reopened, "never sent"],
    )
