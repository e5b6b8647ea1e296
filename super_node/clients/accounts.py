"""Verifies the checksum of a payment account. The libraries are loaded when the first account needs them."""

from __future__ import annotations

from super_node.ledger.enrollment.account_syntax import ETHEREUM, IBAN, OTHER

_CHECK = "compare it with the owner's own record"


def verify(account: str) -> None:
    """Raise ValueError for a typing error in an account that account_syntax.parse_account has returned."""
    if IBAN.fullmatch(account):
        _verify_iban(account)
    elif ETHEREUM.fullmatch(account):
        _verify_ethereum(account[2:])
    elif account.startswith(OTHER):
        _verify_other(account.removeprefix(OTHER))


def email_warning(address: str) -> str:
    """Return a warning for a dot that RFC 5321 forbids, or "". A few providers have issued such addresses."""
    if address.startswith(OTHER):
        return ""
    if address.startswith(".") or ".." in address or ".@" in address:
        return f"the address {address} has a misplaced dot, so most mail servers reject it: {_CHECK}"
    return ""


def _verify_other(text: str) -> None:
    """The prefix must not turn off the checksum of a text that has the exact format of a country's IBAN."""
    from stdnum import iban

    compact = iban.compact(text).removeprefix("IBAN").removeprefix(":")
    if IBAN.fullmatch(compact):
        corrected = compact[:2] + iban.calc_check_digits(compact) + compact[4:]
        if iban.is_valid(corrected, check_country=False):
            _verify_iban(compact)


def _verify_iban(account: str) -> None:
    from stdnum import iban
    from stdnum.exceptions import InvalidChecksum, ValidationError

    try:
        iban.validate(account, check_country=False)  # national checks need bank lists, which go out of date
    except InvalidChecksum:
        raise ValueError(f"the IBAN has a wrong checksum: {_CHECK}") from None
    except ValidationError:
        raise ValueError(
            f"the IBAN does not have the format of the country {account[:2]}: {_CHECK}"
        ) from None


def _verify_ethereum(digits: str) -> None:
    """EIP-55: a letter is upper case if the hash has 8 or more in its place. A single case is no checksum."""
    from Crypto.Hash import keccak

    if not digits.strip("0"):
        raise ValueError(f"nobody can spend what is sent to the zero address: {_CHECK}")
    if digits in (digits.lower(), digits.upper()):
        return
    hashed = keccak.new(digest_bits=256, data=digits.lower().encode()).hexdigest()
    if digits != "".join(d.upper() if h >= "8" else d.lower() for d, h in zip(digits, hashed, strict=False)):
        raise ValueError(f"the Ethereum address has a wrong EIP-55 checksum: {_CHECK}")
