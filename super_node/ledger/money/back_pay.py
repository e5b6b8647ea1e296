"""Keeps back pay from being paid twice, by a period's payout and by a payout of what is owed.

Back pay is what a corrected period is worth, less all that earlier payouts have paid for it. So each payout
that may have back pay builds on the earlier ones in its currency.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from super_node.commands import RefusedError
from super_node.ledger.money.journal import decimals_of, exact, is_zero, rounded_down
from super_node.ledger.money.payments import BackPay, ResultPage
from super_node.ledger.points.claims import PayoutRecord, key
from super_node.ledger.state import Ledger


def _back_pay_currency(record: PayoutRecord) -> str:
    """Return the currency of a complete payout that has a period or back pay; "" for any other payout."""
    of_period = record.of_period
    if of_period is None or of_period.totals is None or record.undone is not None:
        return ""
    if of_period.period or not is_zero(of_period.totals.back_pay):
        return of_period.totals.currency
    return ""


def built_on(ledger: Ledger, record: PayoutRecord) -> list[PayoutRecord]:
    """Return the later payouts that must be undone before this one, oldest first."""
    currency = _back_pay_currency(record)
    if not currency:
        return []

    position = list(ledger.payout_records).index(record.name)
    later_records = list(ledger.payout_records.values())[position + 1 :]
    return [later for later in later_records if _back_pay_currency(later) == currency]


def require_unpaid(ledger: Ledger, rows: Sequence[BackPay]) -> None:
    """Raise RefusedError if a row ignores a payout of what is owed, and so would pay its back pay again."""
    if not rows:
        return

    paid = {(row.period, row.follower, row.owner): row.paid for row in rows}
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
    """Yield the back pay in all payouts of what is owed, with the payout's name."""
    for name, record in ledger.payout_records.items():
        of_period = record.of_period
        if of_period is None or of_period.period or not _back_pay_currency(record):
            continue
        for row in recorded_back_pay(ledger, record):
            yield name, row


def recorded_back_pay(ledger: Ledger, payout: PayoutRecord) -> Iterator[BackPay]:
    """Yield the back pay in a complete payout."""
    for number in range(payout.of_period.pages if payout.of_period else 0):
        yield from ResultPage.unpack_back_pay(ledger.pay_pages[key(str(number), payout.name)].content)
