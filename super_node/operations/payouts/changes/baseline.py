"""What a payout is compared with: the previous payout, or else the services as they were enrolled."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property

from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts.changes.trail import Trail
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.review import EarlierEarnings
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import PayoutResult
from super_node.runtime.asking import NoPermissionError


class Baseline:
    """The properties raise ClusterError. only_sent: a payout that was not sent does not count as reviewed."""

    def __init__(self, scope: Scope, *, only_sent: bool = False) -> None:
        self._only_sent = only_sent
        self.scope = scope
        self.payout = scope.payout

    @cached_property
    def periods(self) -> dict[str, ListedPeriod]:
        """All periods by name, newest first."""
        return {period.name: period for period in self.scope.client.period.all_periods()}

    @cached_property
    def _requires_approval(self) -> bool:
        period_plan = self.scope.client.plan.show(next(iter(self.periods))) if self.periods else None
        return period_plan is not None and period_plan.approval

    def was_reviewed(self, payout: PayoutDescription) -> bool:
        """Whether a payout's changes are known. Under approval, its maker must not use it to hide them."""
        books = self.scope.books_of(payout.name) if self._only_sent or self._requires_approval else None
        if books is None or (books.approved is not None and not self._only_sent):
            return True
        return self.scope.was_sent(books)

    @cached_property
    def latest(self) -> list[PayoutDescription]:
        """The reviewed payouts in this currency, back to the latest that paid a period."""
        payouts = []
        for payout in filter(self.was_reviewed, self.scope.earlier):
            payouts.append(payout)
            if payout.period:
                break
        return payouts

    @cached_property
    def of_earlier_periods(self) -> list[PayoutDescription]:
        """The payouts that were made for earlier periods in any currency, the nearest period first."""
        by_period = {payout.period: payout for payout in self.scope.in_any_currency}
        own_start = self.payout.period.begins_at or LAST_MS
        earlier = [name for name, period in self.periods.items() if period.begins_at < own_start]
        return [by_period[name] for name in earlier if name in by_period]

    @cached_property
    def previous(self) -> PayoutDescription | None:
        """The reviewed payout of the nearest earlier period."""
        return next(filter(self.was_reviewed, self.of_earlier_periods), None)

    @property
    def previous_period(self) -> ListedPeriod | None:
        """The period of `previous`."""
        return self.periods[self.previous.period] if self.previous else None

    @cached_property
    def previous_result(self) -> PayoutResult | None:
        """The recorded result of `previous`."""
        if self.previous is None:
            return None
        return Settlement(self.scope.cluster, self.payout.period).recorded(self.previous)

    @cached_property
    def previous_earnings(self) -> EarlierEarnings | None:
        """What each owner has earned in `previous`."""
        if self.previous is None or self.previous_result is None:
            return None
        return EarlierEarnings.of(self.previous.period, self.previous_result.payments)

    @cached_property
    def previous_shares(self) -> Sequence[Share] | None:
        """The inputs of `previous`; None if there are none. A line has only a group that had a budget."""
        period = self.previous_period
        if self.previous is None or self.previous_result is None or period is None:
            return None

        lines = None if self.previous.is_from_list else self.previous_result.lines
        had_all_budgets = lines is not None and (
            self.payout.plan.by_group().keys() <= frozen_plan(self.previous).by_group().keys()
        )
        if had_all_budgets or period.state == PeriodState.EXPIRED:
            return lines
        return Settlement(self.scope.cluster, period).shares()

    @cached_property
    def trail(self) -> Trail:
        """The audit trail since the previous period began. It is empty if the user may not read it."""
        since = self.previous_period.begins_at if self.previous_period else 0
        entries: Sequence[ListedAuditEntry] = ()
        with suppress(NoPermissionError):
            entries, _ = self.scope.audit(since)
        trail = Trail(entries, since, self.scope.made_at)
        if self.previous is None:  # each service is then compared with the values that it was added with
            trail.forget_undone_additions()
        return trail
