"""Finds the time in which a correction or an excuse is final, because a standing payout includes it."""

from __future__ import annotations

from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.field_types import LAST_MS, Spans
from super_node.ledger.money.back_pay import recorded_back_pay
from super_node.ledger.money.corrections import Correction
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.periods import Period
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.points.claims import PayoutRecord
from super_node.ledger.state import Ledger
from super_node.runtime.rules import Rules


class PaidTime:
    """What the payouts have settled, for as long as the ledger does not change.

    A period's payout has all back pay that is due in its currency. A payout of what is owed may have only
    that of some owners."""

    def __init__(self, ledger: Ledger, rules: int) -> None:
        self._ledger = ledger
        self._rules = rules
        self._payouts = payouts_by_period(ledger)
        self._has_unfinished = False  # such a payout may still take any back pay
        self._settled_at: dict[str, int] = {}  # by currency: the latest payout of a period
        self._of_owed: list[tuple[int, PayoutRecord]] = []  # those with back pay, and when they were made

        for payout in ledger.payout_records.values():
            result = payout.of_period
            if result is None or payout.undone_at is not None:
                continue
            if result.totals is None or not payout.complete_at:
                self._has_unfinished = True
            elif result.period:
                currency = result.totals.currency
                self._settled_at[currency] = max(self._settled_at.get(currency, 0), payout.complete_at)
            elif not is_zero(result.totals.back_pay):
                self._of_owed.append((payout.complete_at, payout))

    def final_periods(self, begin: int, end: int, since_ms: int) -> Spans:
        """Return the periods in a span that have expired, or have got their payout since a moment."""
        spans = []
        for period in self._periods(begin, end):
            payout = self._payouts.get(period.name)
            if period.expired_at or (payout and (payout.complete_at or LAST_MS) >= since_ms):
                spans.append((period.begins_at, period.until))
        return tuple(spans)

    def including(self, follower: Follower, record: Correction) -> Spans:
        """Return the time in which one of a follower's records cannot be withdrawn."""
        if self._rules < Rules.FULL_WITHDRAWALS:
            return self._including_before_rules_12(record)
        if not record.outages:
            return self.final_periods(record.begins_at, record.until, 0)

        spans = []
        for period in self._periods(record.begins_at, record.until):
            payout = self._payouts.get(period.name)
            if period.expired_at or (payout and record.at <= self._settled_until(payout)):
                spans.append((period.begins_at, period.until))
            elif payout and self._of_owed:
                spans += self._with_back_pay(follower, period, record.at)
        return tuple(spans)

    def _periods(self, begin: int, end: int) -> list[Period]:
        periods = self._ledger.periods
        return periods.in_order[periods.number_at(begin) : periods.number_at(end - 1) + 1]

    def _settled_until(self, payout: PayoutRecord) -> int:
        """Return the moment up to which all excuses in this payout's period are paid."""
        if self._has_unfinished or payout.of_period is None or payout.of_period.totals is None:
            return LAST_MS
        return self._settled_at[payout.of_period.totals.currency]

    def _with_back_pay(self, follower: Follower, period: Period, since_ms: int) -> list[tuple[int, int]]:
        """Return the follower's parts of a period whose owners have got back pay for it since a moment."""
        paid_lines = [self._lines_of(payout) for made_at, payout in self._of_owed if made_at >= since_ms]
        first_owner = self._ledger.terms.of(follower.id).owner_at(0)

        spans = []
        begin = period.begins_at
        for part in PeriodReader(self._ledger, period).figures(follower).parts:
            lines = {(period.name, follower.id, part.owner)}
            if part.owner == first_owner:  # who may have been named after the period's payout
                lines.add((period.name, follower.id, ""))
            if begin < part.until and any(lines & paid for paid in paid_lines):
                spans.append((begin, part.until))
            begin = part.until
        return spans

    def _lines_of(self, payout: PayoutRecord) -> set[tuple[str, str, str]]:
        """Return the period, follower and owner of each back pay. A complete payout never changes, so its
        pages are read once, and not for each follower of a large excuse."""
        cache = self._ledger.corrections.back_paid
        if payout.name not in cache:
            rows = recorded_back_pay(self._ledger, payout)
            cache[payout.name] = {(row.period, row.follower, row.owner) for row in rows}
        return cache[payout.name]

    def _including_before_rules_12(self, record: Correction) -> Spans:
        """One moment stands for all owners and currencies, and all time before a paid period stays too."""
        moments = [*self._settled_at.values(), *(made_at for made_at, _ in self._of_owed)]
        is_settled = self._has_unfinished or record.at <= max(moments, default=0)
        paid_until = 0
        for period in self._periods(record.begins_at, record.until):
            if period.expired_at or (is_settled and period.name in self._payouts):
                paid_until = period.until
        return ((0, paid_until),) if paid_until else ()
