"""Turns the notice of a payout into an event for each of its recipients."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from super_node.ledger.money.journal import decimals_of, exact, is_zero, rounded_down
from super_node.ledger.notification.notice_kinds import NoticeKind, PayoutNotice
from super_node.ledger.notification.notice_replies import NotifiedLine, NotifiedPayment
from super_node.notify.addresses import Addresses
from super_node.notify.events import Event, MoneyInPayout, PointsInPayout
from super_node.notify.marks import Marks


def in_points(
    marks: Marks, addresses: Addresses, event: Event, notice: PayoutNotice
) -> Iterator[tuple[str, Event]]:
    """Yield an address and an event for each follower whose points the payout has claimed."""
    for follower in marks.with_lease.all_followers(notice.payout):
        if not follower.claimed:
            continue
        part = PointsInPayout(notice.payout, follower.name, follower.claimed)
        for address in addresses.of(follower.name, follower.address):
            yield address, event._replace(content=part, subject=follower.name)


def in_money(
    marks: Marks, addresses: Addresses, event: Event, notice: PayoutNotice
) -> list[tuple[str, Event]]:
    """Return each payee's events for the owner's email address and for the addresses of its followers."""
    payments: list[NotifiedPayment] = []
    lines: defaultdict[str, list[NotifiedLine]] = defaultdict(list)
    for page in marks.with_lease.payment_pages(notice.payout):
        payments += page.payments
        for line in page.lines:
            lines[line.payee].append(line)

    addressed = []
    for payment in payments:
        if notice.kind != NoticeKind.PAYOUT and is_zero(payment.amount):
            continue
        is_only_pay = _is_only_pay(payment, lines[payment.payee])
        total = MoneyInPayout(notice.payout, notice.period, payment, is_only_pay=is_only_pay)
        for address, part in _by_address(total, lines[payment.payee], addresses):
            addressed.append((address, event._replace(content=part)))
    return addressed


def _is_only_pay(payment: NotifiedPayment, lines: Sequence[NotifiedLine]) -> bool:
    """Each line is rounded down by itself, so the pay can exceed their sum by less than a unit for each."""
    beyond_lines = exact(payment.amount) + exact(payment.carried) - sum(exact(line.amount) for line in lines)
    return 0 <= rounded_down(beyond_lines, decimals_of(payment.amount)) < max(len(lines), 1)


def _by_address(
    total: MoneyInPayout, lines: Sequence[NotifiedLine], addresses: Addresses
) -> Iterator[tuple[str, MoneyInPayout]]:
    """Yield what each address may see. An address of only some of the followers must not get the total."""
    lines_by_address = defaultdict(list)
    for line in lines:
        if line.is_transferred:
            continue
        for address in addresses.of(line.follower, line.address):
            lines_by_address[address].append(line)
    if total.payment.email:
        lines_by_address[total.payment.email] = list(lines)

    for address, visible_lines in lines_by_address.items():
        if len(visible_lines) == len(lines):
            yield address, replace(total, is_for_payee=address == total.payment.email)
            continue
        for line in visible_lines:
            earned = replace(total.payment, amount=line.amount)
            yield address, replace(total, payment=earned, only_follower=line.follower, is_only_pay=True)
