"""Typing errors in payment accounts are caught."""

from __future__ import annotations

import pytest

from clients.accounts import verify
from commands import RefusedError
from ledger.owners import parse_account

CHECKSUMMED = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"  # an example in EIP-55


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        (" de89 3704\N{NO-BREAK SPACE}0044 0532 0130 00", "DE89370400440532013000"),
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
        "0x" + "0" * 40,
        "ann@example",
        "3.7E+21",
    ],
)
def test_a_mistyped_account_is_rejected(typed: str) -> None:
    with pytest.raises((ValueError, RefusedError)):
        verify(parse_account(typed.encode()))
