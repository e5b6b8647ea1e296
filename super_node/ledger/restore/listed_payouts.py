"""Adds the payout of a period to a restored ledger, when only the payout's list is left."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.money.payments import ROWS_A_PAGE, Page, PageRow, Payment, Sums
from super_node.ledger.money.period_payouts import put_page
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points import payouts
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import Claim, OfPeriod
from super_node.ledger.state import Context, Ledger


class PeriodList(NamedTuple):
    """What the list of a period's payout tells. plan: JSON, with only the currency and the sum."""

    payout: str
    period: str
    plan: str
    payments: Sequence[Payment]
    totals: Sums
    serial: int = 0  # larger for a later payout


def add_period_from_list(ledger: Ledger, context: Context, listed: PeriodList) -> list[Claim]:
    """Record the payout as paid, and return the claims that the ledger lacked. No owner is notified.

    The result has only payments, from which the next payout reads the carried amounts, and no hash. Raises
    RefusedError if the ledger contradicts the list."""
    name = listed.payout
    _check(ledger, listed)
    if name not in ledger.payouts:
        of_period = OfPeriod(listed.period, listed.plan)
        payouts.begin_payout(ledger, context, name, 1, members=False, run="", of_period=of_period)
    payout, record = ledger.payouts[name], ledger.payout_records[name]
    if record.complete_at is not None:
        if record.paid_at is None:
            payouts.keep(ledger, context, record, paid_at=context.at_ms)
        return []
    unclaimed = [each for each in ledger.followers.in_order if claim_of(ledger, each, name) is None]
    payouts.claim_until(ledger, context, name, payout, payout.total)
    begins = range(0, len(listed.payments), ROWS_A_PAGE)
    for number, begin in enumerate(begins):
        page = Page(payments=tuple(listed.payments[begin : begin + ROWS_A_PAGE]))
        put_page(ledger, PageRow(name, number, "", page.pack(), context.index))
    record = ledger.payout_records[name]
    assert record.of_period is not None
    of_period = msgspec.structs.replace(record.of_period, sha256="", pages=len(begins), totals=listed.totals)
    now = context.at_ms
    payouts.keep(ledger, context, record, of_period=of_period, complete_at=now, paid_at=now)
    return [claim for each in unclaimed if (claim := claim_of(ledger, each, name))]


def _check(ledger: Ledger, listed: PeriodList) -> None:
    name, other = listed.payout, payouts_by_period(ledger).get(listed.period)
    if other is not None and other.name != name:
        raise RefusedError(f"ERR period {listed.period} already has the payout '{other.name}', not '{name}'")
    if name not in ledger.payouts:
        return
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None or record.of_period.period != listed.period:
        raise RefusedError(f"ERR payout '{name}' does not pay period {listed.period}")
    payouts.check_not_undone(record)
