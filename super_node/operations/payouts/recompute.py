"""Recomputes a recorded payout from the cluster's own figures, before it is approved or first exported.

The ledger has only checked that the result stays within the budget. A script could still have given one
owner's money to another.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from operator import attrgetter

from super_node.ledger.money.journal import exact
from super_node.ledger.money.payments import BackPay, Line, Payment, Share
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.pay.compute import Payee, compute, has_paid_maintenance
from super_node.pay.plan import Plan

_never_corrected = attrgetter("weight_ms", "up_ms", "unmeasured_ms", "enrolled_ms", "points_to_pay")


def differences(settlement: Settlement, payout: PayoutDescription) -> list[str]:
    """Return a sentence for each recorded amount that does not follow from the figures. Raises ClusterError
    and PlanError."""
    plan, recorded, period = frozen_plan(payout), settlement.recorded(payout), settlement.period
    shares: Sequence[Share] = recorded.lines
    if period.state != "expired":  # otherwise only the recorded figures are left
        is_corrected = (period.corrected_at or 0) >= (payout.begun_at or 0)
        lines = {(each.follower, each.owner): each for each in recorded.lines}
        shares = [_as_recorded(each, lines, plan, is_corrected=is_corrected) for each in settlement.shares()]
    payees = {
        each.owner: Payee(each.owner, each.name, each.account, None, each.carried_in, each.debt)
        for each in recorded.payments
    }
    is_paid = has_paid_maintenance(plan, recorded.lines)
    right = compute(
        plan, period.length_ms, shares, payees, recorded.back_pay, pays_maintenance=is_paid
    ).payments
    found, wanted = ({each.owner: _amounts(each) for each in rows} for rows in (recorded.payments, right))
    return [
        *_excess(
            _recomputable(settlement, payout, recorded.back_pay),
            settlement.back_pay(plan, settlement.earlier_payouts(payout.name)),
        ),
        *(
            f"{owner} has {found.get(owner, 'no row')}, but the figures give {wanted.get(owner, 'no row')}"
            for owner in sorted({*found, *wanted})
            if found.get(owner) != wanted.get(owner)
        ),
    ]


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
    periods = {each.period for each in back_pay} & settlement.corrected_since(payout.begun_at or 0)
    excused = {(name, it.follower) for name in periods for it in settlement.shares(name) if it.maintenance_ms}
    return [each for each in back_pay if (each.period, each.follower) not in excused]


def _excess(recorded: Sequence[BackPay], due: Sequence[BackPay]) -> Iterator[str]:
    """Less than what is due now is no fault: a later excuse may add to it, for the next payout."""
    key = attrgetter("period", "follower", "owner")
    left = {key(each): exact(each.amount) for each in due}
    for each in recorded:
        if exact(each.amount) > left.pop(key(each), 0):
            yield f"{each.follower} has {each.amount} of back pay for {each.period}, which is not due"
