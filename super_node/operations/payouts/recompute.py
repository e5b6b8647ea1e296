"""Recomputes a recorded payout from the cluster's own figures, before it is approved or first exported.

The ledger has only checked that the result stays within the budget. A script could still have given one
owner's money to another.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from super_node.ledger.money.journal import exact
from super_node.ledger.money.payments import BackPay, Line, Payment, Share
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import Payee, PayoutResult, compute, relies_on_maintenance
from super_node.pay.plan import Plan


def differences(settlement: Settlement, payout: PayoutDescription) -> list[str]:
    """Return a sentence for each recorded amount that does not follow from the figures. Raises ClusterError
    and PlanError."""
    plan = frozen_plan(payout)
    recorded = settlement.recorded(payout)
    recomputed = _recompute(settlement, payout, plan, recorded)

    recorded_back_pay = _recomputable(settlement, payout, recorded.back_pay)
    due_back_pay = settlement.back_pay(plan, settlement.earlier_payouts(payout.name))
    sentences = list(_excess(recorded_back_pay, due_back_pay))

    recorded_amounts = {payment.owner: _amounts(payment) for payment in recorded.payments}
    right_amounts = {payment.owner: _amounts(payment) for payment in recomputed.payments}
    for owner in sorted(recorded_amounts.keys() | right_amounts.keys()):
        actual = recorded_amounts.get(owner, "no row")
        expected = right_amounts.get(owner, "no row")
        if actual != expected:
            sentences.append(f"{owner} has {actual}, but the figures give {expected}")
    return sentences


def _recompute(
    settlement: Settlement, payout: PayoutDescription, plan: Plan, recorded: PayoutResult
) -> PayoutResult:
    """Compute the payout from the cluster's shares, with the recorded balances and back pay."""
    period = settlement.period
    shares: Sequence[Share] = recorded.lines
    if period.state != PeriodState.EXPIRED:  # otherwise only the recorded figures are left
        is_corrected = (period.corrected_at or 0) >= (payout.begun_at or 0)
        lines = {(line.follower, line.owner): line for line in recorded.lines}
        shares = [
            _as_recorded(share, lines, plan, is_corrected=is_corrected) for share in settlement.shares()
        ]

    counts_maintenance = relies_on_maintenance(plan, recorded.lines)
    return compute(
        plan,
        period.length_ms,
        shares,
        payees_of(recorded),
        recorded.back_pay,
        counts_maintenance=counts_maintenance,
    )


def payees_of(recorded: PayoutResult) -> dict[str, Payee]:
    """Return the owners with the accounts and balances that a result was computed with."""
    payees = {}
    for payment in recorded.payments:
        payees[payment.owner] = Payee(
            payment.owner, payment.name, payment.account, carried_in=payment.carried_in, debt=payment.debt
        )
    return payees


def _never_corrected(share: Share) -> tuple[int, ...]:
    """Return the figures that no later excuse changes."""
    return share.weight_ms, share.up_ms, share.unmeasured_ms, share.enrolled_ms, share.points_to_pay


def _amounts(payment: Payment) -> str:
    return f"{payment.earned} earned, {payment.back_pay} back pay and {payment.amount} to pay"


def _as_recorded(
    share: Share, lines: dict[tuple[str, str], Line], plan: Plan, *, is_corrected: bool
) -> Share:
    """Return the recorded line if the share may have been like that when the payout was made. Since then, a
    service may have got its first owner, and downtime may have been excused. 0.9.0 records no excused
    time."""
    line = lines.get((share.follower, share.owner)) or lines.get((share.follower, ""))
    if line is None or _never_corrected(line) != _never_corrected(share):
        return share

    has_group = line.group == (share.group if share.group in plan.by_group() else "")
    has_times = line.down_ms >= share.down_ms if is_corrected else line.down_ms == share.down_ms
    return line if has_group and has_times and line.excused_ms <= share.excused_ms else share


def _recomputable(
    settlement: Settlement, payout: PayoutDescription, back_pay: Sequence[BackPay]
) -> list[BackPay]:
    """Leave out the back pay of excused services if their period was corrected again after the payout began.
    The excuse of another service lowers their part of the pool, and the earlier figures are not kept."""
    periods = {row.period for row in back_pay} & settlement.corrected_since(payout.begun_at or 0)
    excused = set()
    for period in periods:
        excused |= {(period, share.follower) for share in settlement.shares(period) if share.maintenance_ms}
    return [row for row in back_pay if (row.period, row.follower) not in excused]


def _excess(recorded: Sequence[BackPay], due: Sequence[BackPay]) -> Iterator[str]:
    """Less than what is due now is no fault: a later excuse may add to it, for the next payout."""
    left = {(row.period, row.follower, row.owner): exact(row.amount) for row in due}
    for row in recorded:
        if exact(row.amount) > left.pop((row.period, row.follower, row.owner), 0):
            yield f"{row.follower} has {row.amount} of back pay for {row.period}, which is not due"
