"""Turns the notice of a payout into an event for each of its recipients."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from super_node.ledger.money.journal import is_zero
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.notification.notice_replies import NotifiedFollower
from super_node.notify.addresses import Addresses
from super_node.notify.marks import Marks
from super_node.notify.messages import Event, Payment


class _Line(NamedTuple):
    """What a follower has earned for a payee. After a transfer, its addresses are no longer the payee's."""

    follower: str
    address: str
    payee: str
    amount: str
    is_transferred: int


class _Page(NamedTuple):
    """A reply to NOTICE PAYMENTS."""

    cursor: int
    payments: list[Payment]
    lines: list[_Line]


def in_points(marks: Marks, addresses: Addresses, notice: Event) -> Iterator[tuple[str, Event]]:
    """Yield an address and an event for each follower whose points the payout has claimed."""
    for each in marks.pages(NotifiedFollower, "FOLLOWERS", notice.about):
        for address in addresses.of(each.name, each.address) if each.claimed else ():
            yield address, notice._replace(about=each.name, number=each.claimed, text=notice.about)


def in_money(marks: Marks, addresses: Addresses, notice: Event) -> list[tuple[str, Event]]:
    """Return each payee's events for the owner's email address and for the addresses of its followers."""
    payments: list[Payment] = []
    lines: defaultdict[str, list[_Line]] = defaultdict(list)
    cursor = 0
    while True:
        page = marks.read(_Page, "PAYMENTS", str(cursor), notice.about)
        payments += page.payments
        for line in page.lines:
            lines[line.payee].append(line)
        if not (cursor := page.cursor):
            break
    return [
        (address, notice._replace(payment=shown))
        for each in payments
        if notice.kind == NoticeKind.PAYOUT or not is_zero(each.amount)
        for address, shown in _by_address(each, lines[each.payee], addresses)
    ]


def _by_address(
    payment: Payment, lines: Sequence[_Line], addresses: Addresses
) -> Iterator[tuple[str, Payment]]:
    """Yield what each address may see. An address of only some of the followers must not get the total."""
    found = defaultdict(list)
    for line in lines:
        for address in () if line.is_transferred else addresses.of(line.follower, line.address):
            found[address].append(line)
    if payment.email:
        found[payment.email] = [*lines]
    for address, its in found.items():
        if len(its) == len(lines):
            yield address, payment
        else:
            yield from (
                (address, payment._replace(follower=each.follower, amount=each.amount)) for each in its
            )
