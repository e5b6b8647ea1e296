"""Parses and abbreviates owners' accounts and e-mail addresses.

Only the shape of an account is checked here. Its checksum needs a library, so the node that receives the
command verifies it (clients/accounts.py).
"""

from __future__ import annotations

import re

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.runtime.rules import NEWEST, Rules

MAX_EMAIL_BYTES = 254  # RFC 5321, 4.5.3.1.3, without the angle brackets

MAIL = re.compile(r"[A-Za-z0-9._%+'=-]+@[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+")
IBAN = re.compile(r"[A-Z]{2}[0-9]{2}[A-Z0-9]{11,30}")
ETHEREUM = re.compile(r"0x[0-9A-Fa-f]{40}")
OTHER = "other:"  # with any text, an account that is paid by hand
# Characters that are invisible or reorder a text, so that an approver would not see what is stored.
_INVISIBLE = re.compile(r"[\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]")
_FORMULA = re.compile(r';"*[=+@-]')  # in many countries, spreadsheets split a CSV file at semicolons
# Spaces that documents put into an IBAN: no-break, typographic, zero-width, narrow no-break and ideographic.
_SPACES = re.compile(rb"\xc2\xa0|\xe2\x80[\x80-\x8b\xaf]|\xe3\x80\x80")
# An address after its chain's short name (EIP-3770), as Safe copies it.
_ON_CHAIN = re.compile(rb"([A-Za-z0-9-]{1,32}):(0x[0-9A-Fa-f]{40})")
_INVALID_ACCOUNT = (
    "ERR invalid account: give an IBAN, an Ethereum address (0x and 40 hexadecimal digits), "
    "or the e-mail address of a PayPal account"
)


def parse_email(raw: bytes) -> str:
    """Return an e-mail address, or "" for an empty argument. Raises RefusedError."""
    text = raw.strip().decode("latin-1")
    if text and (len(text) > MAX_EMAIL_BYTES or MAIL.fullmatch(text) is None):
        raise RefusedError("ERR invalid e-mail address: give one ASCII address such as ann@example.org")
    return text


def parse_account(raw: bytes, rules: int = NEWEST) -> str:
    """Return an account as it is stored, or "" for an empty argument. Raises RefusedError."""
    if rules < Rules.OTHER_ACCOUNTS:
        return _parse_account_before_rules_11(raw, rules)

    raw = _SPACES.sub(b" ", raw).strip()
    if raw.lower().startswith(OTHER.encode()):
        return _other_account(raw)

    raw = _without_chain(raw, rules)
    text = raw.decode("latin-1")
    if not text or _is_wallet_or_paypal(text):
        return text

    iban = re.sub("^IBAN:?", "", _compact(raw))  # Rules.LABELED_IBANS
    if IBAN.fullmatch(iban) is None:
        raise RefusedError(
            f"{_INVALID_ACCOUNT}; for an account that is paid by hand, write other: before its details"
        )
    return iban


def _parse_account_before_rules_11(raw: bytes, rules: int) -> str:
    """Parse an account, which can begin with neither other: nor IBAN:."""
    if rules >= Rules.PASTED_ACCOUNTS:
        raw = _without_chain(_SPACES.sub(b" ", raw).strip(), rules)

    text = raw.strip().decode("latin-1")
    if not text or _is_wallet_or_paypal(text):
        return text

    iban = _compact(raw)
    if IBAN.fullmatch(iban) is None:
        raise RefusedError(_INVALID_ACCOUNT)
    return iban


def _is_wallet_or_paypal(text: str) -> bool:
    if ETHEREUM.fullmatch(text):
        return True
    return len(text) <= MAX_EMAIL_BYTES and MAIL.fullmatch(text) is not None


def _compact(raw: bytes) -> str:
    return raw.replace(b"\xc2\xa0", b"").translate(None, b" -").upper().decode("latin-1")


def _other_account(raw: bytes) -> str:
    text = arguments.label(raw, "the account")[len(OTHER) :].lstrip(" ")
    if not text:
        raise RefusedError("ERR invalid account: give the details after other:, such as other:UPI ann@bank")
    if _INVISIBLE.search(text):
        raise RefusedError("ERR invalid account: it has invisible characters: type it instead of pasting it")
    if _FORMULA.search(text):
        raise RefusedError("ERR invalid account: a spreadsheet may see a formula: replace the semicolon")
    return OTHER + text


def _without_chain(raw: bytes, rules: int) -> bytes:
    """Reject a chain's prefix, because a contract wallet may exist only there. Older rules remove eth:."""
    prefixed = _ON_CHAIN.fullmatch(raw)
    if prefixed is None:
        return raw

    chain = prefixed[1].decode()
    if rules >= Rules.CHAINLESS_ACCOUNTS or chain.lower() != "eth":
        raise RefusedError(
            f"ERR invalid account: the address is for the chain '{chain}', and an account has no "
            "chain: remove the prefix if the owner can receive at this address on the chain that you pay on"
        )
    return prefixed[2]


def abbreviated(value: str) -> str:
    """Return enough of an account or address for its owner to recognize it."""
    if value.startswith(OTHER):
        is_short = len(value.removeprefix(OTHER)) < 8
        return f"{OTHER}...{'' if is_short else value[-4:]}"
    if "@" in value:
        local, _, domain = value.partition("@")
        return f"{local[:2]}... at {domain}"
    return f"{value[:4]}...{value[-4:]}" if value else "none"
