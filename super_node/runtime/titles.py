"""What people call a period, a payout and an account. Commands, routes and files use the names instead."""

from __future__ import annotations

import calendar
import re

_PERIOD = re.compile(r"(?P<year>\d{4})-(?:W(?P<week>\d\d)|(?P<month>0[1-9]|1[0-2])(?:-(?P<day>\d\d))?)")
_GENERATED_NAME = re.compile(
    rf"(?P<owed>owed-)?(?P<period>{_PERIOD.pattern})(?:-(?P<number>[2-9]|[1-9]\d+))?"
)
_ORDINALS = {"2": "second", "3": "third", "4": "fourth", "5": "fifth"}
_SHORTENED = re.compile(r"[A-Z]{2}\d\d[A-Z0-9]{11,30}|0x[0-9a-fA-F]{40}")


def period_title(name: str, *, year: bool = True) -> str:
    """Return "November 2027", "week 45 of 2027" or "3 November 2027". Any other name stays as it is."""
    parts = _PERIOD.fullmatch(name)
    if parts is None:
        return name

    if parts["week"]:
        title = f"week {int(parts['week'])}"
        return f"{title} of {parts['year']}" if year else title

    title = calendar.month_name[int(parts["month"])]
    if parts["day"]:
        title = f"{int(parts['day'])} {title}"
    return f"{title} {parts['year']}" if year else title


def payout_title(name: str) -> str:
    """Return "November 2027 (second payout)" for 2027-11-2. A name that a person has chosen stays."""
    parts = _GENERATED_NAME.fullmatch(name)
    if parts is None:
        return name

    title = period_title(parts["period"])
    kind = "extra payout" if parts["owed"] else "payout"
    if number := parts["number"]:
        return (
            f"{title} ({_ORDINALS[number]} {kind})" if number in _ORDINALS else f"{title} ({kind} {number})"
        )
    return f"{title} ({kind})" if parts["owed"] else title


def payout_phrase(name: str) -> str:
    """Return a payout as a sentence names it: "the payout for November 2027", or "payout Christmas"."""
    title = payout_title(name)
    return f"payout {name}" if title == name else f"the payout for {title}"


def short_account(account: str) -> str:
    """Return an IBAN or a wallet's address as "DE41…0001". Any other account stays as it is."""
    return f"{account[:4]}…{account[-4:]}" if _SHORTENED.fullmatch(account) else account
