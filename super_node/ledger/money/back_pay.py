"""Keeps back pay from being paid twice, by a period's payout and by a payout of what is owed.

Back pay is what a corrected period is worth, less all that earlier payouts have paid for it. So each payout
that may have back pay builds on the earlier ones in its currency.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import dropwhile

from super_node.commands import RefusedError
from super_node.ledger.money.journal import decimals_of, exact, is_zero, rounded_down
from super_node.ledger.money.payments import BackPay, Page
from super_node.ledger.points.claims import PayoutRecord, key
from super_node.ledger.state import Ledger


def _currency(record: PayoutRecord) -> str:
    """Return the currency of a complete payout that has a period or back pay; "" for any other payout."""
    of_period = record.of_period
    if of_period is None or of_period.totals is None or record.undone is not None:
        return ""
    return of_period.totals.currency if of_period.period or not is_zero(of_period.totals.back_pay) else ""


def built_on(ledger: Ledger, record: PayoutRecord) -> list[PayoutRecord]:
    """Return the later payouts that must be undone before this one, oldest first."""
    currency = _currency(record)
    _, *later = dropwhile(lambda each: each.name != record.name, ledger.payout_records.values())
    return [each for each in later if currency and _currency(each) == currency]


def require_unpaid(ledger: Ledger, rows: Sequence[BackPay]) -> None:
    """Raise RefusedError if a row ignores a payout of what is owed, as a client of 0.10.0 does."""
    if not rows:
        return
    paid = {(each.period, each.follower, each.owner): each.paid for each in rows}
    for name, earlier in _paid_as_owed(ledger):
        stated = paid.get((earlier.period, earlier.follower, earlier.owner))
        if stated is None:
            continue
        decimals = decimals_of(stated)
        if rounded_down(exact(stated), decimals) < rounded_down(exact(earlier.due), decimals):
            raise RefusedError(
                f"ERR payout '{name}' already has the back pay of {earlier.follower} for {earlier.period}: "
                "run the payout again, with the release that the nodes run"
            )


def _paid_as_owed(ledger: Ledger) -> Iterator[tuple[str, BackPay]]:
    for name, record in ledger.payout_records.items():
        if record.of_period and not record.of_period.period and _currency(record):
            for number in range(record.of_period.pages):
                page = Page.unpack(ledger.pay_pages[key(str(number), name)].content)
                yield from ((name, each) for each in page.back_pay)
