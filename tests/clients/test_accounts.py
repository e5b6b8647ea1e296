"""Typing errors in payment accounts are caught."""

from __future__ import annotations

import pytest

from super_node.clients.accounts import verify
from super_node.commands import RefusedError
from super_node.ledger.enrollment.account_syntax import parse_account
from super_node.runtime.rules import Rules
from tests.ledger.ledger_driver import Driver

CHECKSUMMED = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"  # an example in EIP-55


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        (" de89 3704\N{NO-BREAK SPACE}0044 0532 0130 00", "DE89370400440532013000"),
        ("DE89\u202f3704\u202f0044\u20090532\u202f0130\u202f00\u200b", "DE89370400440532013000"),
        ("GB82WEST12345698765432", "GB82WEST12345698765432"),
        (CHECKSUMMED, CHECKSUMMED),
        (CHECKSUMMED.lower(), CHECKSUMMED.lower()),
        ("Ann+pay@example.org", "Ann+pay@example.org"),
        ("", ""),
    ],
)
def test_a_valid_account_is_accepted(typed: str, stored: str) -> None:
    assert parse_account(typed.encode()) == stored
    verify(stored)


@pytest.mark.parametrize(
    "typed",
    [
        "DE89370400440532013001",
        "DE8937040044053201300",
        "QQ89370400440532013000",
        CHECKSUMMED.replace("aAeb", "aaeb"),
        CHECKSUMMED[:-1],
        f"eth:{CHECKSUMMED}",
        f"gno:{CHECKSUMMED}",
        "0x" + "0" * 40,
        "ann@example",
        "3.7E+21",
    ],
)
def test_a_mistyped_account_is_rejected(typed: str) -> None:
    with pytest.raises((ValueError, RefusedError)):
        verify(parse_account(typed.encode()))


@pytest.mark.parametrize("typed", [f"eth:{CHECKSUMMED}", "GB82\u202fWEST12345698765432"])
def test_a_pasted_account_requires_its_rules_version(typed: str) -> None:
    older, newer = Driver(rules=Rules.OWNERS), Driver(rules=Rules.PASTED_ACCOUNTS)
    assert str(older.do("OWNER SET", "ann", "ACCOUNT", typed)).startswith("ERR invalid account: give an IBAN")
    newer.ok("OWNER SET", "ann", "ACCOUNT", typed)
