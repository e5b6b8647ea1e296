"""Payments and settings for the tests of payment files."""

from __future__ import annotations

from super_node.pay.transfers import Transfer
from super_node.settings import PayoutSettings

IBAN, SWISS_IBAN = "DE89370400440532013000", "CH9300762011623852957"
ADDRESS = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
TOKEN = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359"
BEGUN_AT_MS = 1_798_758_079_000  # 2026-12-31 23:01:19 UTC
SETTINGS = PayoutSettings(
    timezone="Europe/Berlin", payer_name="Netz & Söhne", payer_iban="NL91ABNA0417164300", token=TOKEN
)


def payment(owner: str, account: str, amount: str = "12.50", name: str = "") -> Transfer:
    """Return a transfer without a postal address."""
    return Transfer(owner, name or owner, account, amount)
