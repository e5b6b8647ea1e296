"""Compares a payout's plan with that of the previous payout."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress

from msgspec.structs import replace

from super_node.ledger.money.journal import as_decimal, exact
from super_node.ledger.money.payments import Share
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plans import Plan, read_plan
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Author, Change, Changes
from super_node.operations.payouts.changes.pricing import larger_side
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.partial_periods import expected_plan
from super_node.operations.payouts.recompute import payees_of
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.back_pay import fitted_to
from super_node.pay.compute import PlanError, compute
from super_node.pay.currency_units import display
from super_node.pay.plan import in_words


def of_plan(baseline: Baseline) -> Changes:
    """Return a row if the plan differs from the previous payout's, or else from the period's own."""
    payout = baseline.payout
    period = payout.period
    if not period.until:
        return Changes([], [])

    period_plan = baseline.scope.client.plan.show(period.name)
    own = period_plan.plan
    previous = _previous_plan(baseline)
    is_pro_rata = own is not None and payout.plan == expected_plan(period, own)
    after = own if own and is_pro_rata else payout.plan
    before = previous if previous and previous != after else own
    if before is None or before == after:
        return Changes([], [])

    authors = []
    change = period_plan.change
    if change and _has_changed_plan(before, own, after):
        authors.append(Author(change.user, change.at))
    if payout.books and own != after:
        authors.append(Author(payout.books.opened.user, payout.books.opened.at, "for this payout only"))

    gains = _gains(baseline, expected_plan(period, before) if is_pro_rata else before)
    row = Change(
        code=ConcernCode.OVERRIDDEN_PLAN if before == own else ConcernCode.CHANGED_PLAN,
        summary=f"plan: {_difference(before, after, period.kind)}",
        amount=as_decimal(larger_side(gains), payout.plan.decimals),
        owners=sorted(owner for owner, units in gains.items() if units),
        authors=authors,
        is_routine=after == own and _follows_override(baseline, own),
    )
    return Changes([row], [])


def _has_changed_plan(before: Plan, own: Plan | None, after: Plan) -> bool:
    """Whether the period's own plan causes a part of the difference. Its pool does not, if a payout
    has replaced that."""
    if own is None:
        return False
    if own.pool != after.pool:
        own = replace(own, pool=before.pool)
    return own != before


def _follows_override(baseline: Baseline, own: Plan | None) -> bool:
    """Whether the previous period had this plan too, so that only its payout differed."""
    period_plan = baseline.scope.client.plan.show(baseline.previous.period) if baseline.previous else None
    return period_plan is not None and period_plan.plan == own


def _difference(before: Plan, after: Plan, unit: str) -> str:
    """Return what a plan has instead of another, in words."""
    if before.pool and after.pool and replace(before, pool=after.pool) == after:
        return f"the pool is {display(after.pool, after.currency)} instead of {display(before.pool)}"
    return f"{in_words(after, unit)} Before: {in_words(before, unit)}"


def _previous_plan(baseline: Baseline) -> Plan | None:
    """Without a previous payout, return the first plan that was replaced for this period.

    The pool that was named for a partial period is no part of the plan."""
    if previous := baseline.previous:
        paid_period = baseline.periods.get(previous.period)
        if not (previous.is_from_list or (paid_period and paid_period.is_partial)):
            return frozen_plan(previous)
        return baseline.scope.client.plan.show(previous.period).plan

    for entry in baseline.trail.plans:
        period = baseline.periods.get(entry.new["period"])
        is_for_payout = period is not None and period.begins_at <= baseline.payout.period.begins_at
        if is_for_payout and entry.old and (plan := read_plan(entry.old["plan"] or "")):
            return plan
    return None


def _gains(baseline: Baseline, before: Plan) -> Mapping[str, int]:
    """Return what each owner earns more than under the other plan, or else is paid more, as after a new
    minimum. All of it is new if that plan does not fit, as in another currency."""
    payout = baseline.payout
    result = payout.result
    earned = Counter({payment.owner: exact(payment.earned) for payment in result.payments})
    paid = Counter({payment.owner: exact(payment.amount) for payment in result.payments})
    if before.currency != payout.plan.currency:
        return earned

    shares: Sequence[Share] = result.lines
    lacks_groups = before.by_group().keys() - payout.plan.by_group().keys()
    if lacks_groups and payout.period.state != PeriodState.EXPIRED:
        shares = Settlement(baseline.scope.cluster, payout.period).shares()

    with suppress(PlanError):
        back_pay = fitted_to(before, result.back_pay)
        for payment in compute(before, payout.period.length_ms, shares, payees_of(result), back_pay).payments:
            earned[payment.owner] -= exact(payment.earned)
            paid[payment.owner] -= exact(payment.amount)
    return earned if any(earned.values()) else paid
