"""Verifies the checksum of a payment account, such as an IBAN or an Ethereum address.

Each checksum library is imported when an account first needs it.
"""

from __future__ import annotations

from super_node.ledger.enrollment.account_syntax import ETHEREUM, IBAN, OTHER

_ADVICE = "check it for a typo"


def verify(account: str) -> None:
    """Raise ValueError if the account has a typo. `account` is a result of account_syntax.parse_account."""
    if IBAN.fullmatch(account):
        _verify_iban(account)
    elif ETHEREUM.fullmatch(account):
        _verify_ethereum(account[2:])  # without "0x"
    elif account.startswith(OTHER):
        _verify_other(account.removeprefix(OTHER))


def email_warning(address: str) -> str:
    """Return a warning if the email address has a dot where RFC 5321 forbids one, or else "".

    It is only a warning, because a few providers have issued such addresses."""
    if address.startswith(OTHER):  # an account with the prefix `other:` is free text, not an email address
        return ""
    if address.startswith(".") or ".." in address or ".@" in address:
        return f"the address {address} has a misplaced dot, so most mail servers reject it: {_ADVICE}"
    return ""


def _verify_other(text: str) -> None:
    """Verify an account with the prefix `other:` as an IBAN if it has the exact format of a country's IBAN.

    The prefix marks an account that is paid by hand, and may be followed by any text. Without this check, the
    prefix would be a way to bypass an IBAN's checksum."""
    from stdnum import iban

    compact = iban.compact(text).removeprefix("IBAN").removeprefix(":")
    if IBAN.fullmatch(compact):
        # is_valid() tests the format and the checksum. Correcting the check digits leaves only the format.
        corrected = compact[:2] + iban.calc_check_digits(compact) + compact[4:]
        if iban.is_valid(corrected, check_country=False):
            _verify_iban(compact)


def _verify_iban(account: str) -> None:
    from stdnum import iban
    from stdnum.exceptions import InvalidChecksum, ValidationError

    try:
        iban.validate(account, check_country=False)  # national checks need bank lists, which go out of date
    except InvalidChecksum:
        raise ValueError(f"the IBAN has a wrong checksum: {_ADVICE}") from None
    except ValidationError:
        raise ValueError(
            f"the IBAN does not have the format of the country {account[:2]}: {_ADVICE}"
        ) from None


def _verify_ethereum(digits: str) -> None:
    """Verify the checksum of EIP-55: a letter is upper case if the hash's digit at its position is 8 or more.

    An address that is all lower case or all upper case has no checksum."""
    from Crypto.Hash import keccak

    if not digits.strip("0"):
        raise ValueError(f"nobody can spend what is sent to the zero address: {_ADVICE}")
    if digits in (digits.lower(), digits.upper()):
        return

    hashed = keccak.new(digest_bits=256, data=digits.lower().encode()).hexdigest()
    expected = "".join(
        digit.upper() if hash_digit >= "8" else digit.lower()
        for digit, hash_digit in zip(digits, hashed, strict=False)
    )
    if digits != expected:
        raise ValueError(f"the Ethereum address has a wrong EIP-55 checksum: {_ADVICE}")
