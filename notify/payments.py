"""Turns the notice of a payout into an event for each of its recipients."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from ledger.notices import PAYOUT
from notify.addresses import Addresses
from notify.marks import Marks
from notify.messages import Event, FollowerState, Payment, is_zero


class _Page(NamedTuple):
    """A reply to NOTICE PAYMENTS. Of each follower: its id, its address and its payee."""

    cursor: int
    payments: list[Payment]
    followers: list[tuple[str, str, str]]


def in_points(marks: Marks, addresses: Addresses, notice: Event) -> Iterator[tuple[str, Event]]:
    """Yield an address and an event for each follower whose points the payout has claimed."""
    for each in marks.pages(FollowerState, "FOLLOWERS", notice.about):
        for address in addresses.of(each.name, each.address) if each.claimed else ():
            yield address, notice._replace(about=each.name, number=each.claimed, text=notice.about)


def in_money(marks: Marks, addresses: Addresses, notice: Event) -> list[tuple[str, Event]]:
    """Return each payee's event for the owner's email address and for the addresses of its followers."""
    payments: list[Payment] = []
    recipients: defaultdict[str, dict[str, bool]] = defaultdict(dict)
    cursor = 0
    while True:
        cursor, some, followers = marks.read(_Page, "PAYMENTS", str(cursor), notice.about)
        payments += some
        for name, address, payee in followers:
            recipients[payee] |= addresses.of(name, address)
        if not cursor:
            break
    return [
        (address, notice._replace(payment=each))
        for each in payments
        if notice.kind == PAYOUT or not is_zero(each.amount)
        for address in dict.fromkeys((each.email, *recipients[each.payee]))
        if address
    ]
