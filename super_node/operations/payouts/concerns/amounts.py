"""The concerns about what the plan has made of the services' figures."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from decimal import Decimal

from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import BackPay, Line
from super_node.operations.payouts.concern import Code, Concern, warning
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.money_list import some
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.unmeasured import parse_unmeasured
from super_node.pay.compute import base_of
from super_node.pay.money import display
from super_node.pay.plan import thresholds
from super_node.runtime.asking import parse_info
from super_node.runtime.formatting import counted
from super_node.runtime.wording import owner_label, service_label, worded


def warnings(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield where the plan does not fit the period or the fleet, and what is withheld."""
    period, plan, result = payout.period, payout.plan, payout.result
    if period.is_partial and plan.pool is not None:
        part = math.floor(1000 * (period.until - period.begins_at) / period.length_ms) / 10
        text = f"period {period.name} has only {part}% of its full length, but the pool is not reduced"
        yield warning(Code.PLAN, text + worded("; --pool sets another amount", page=""))
    budgets = plan.by_group()
    groups = {line.group for line in result.lines}
    if unused := [group for group in budgets if group and group not in groups]:
        yield warning(
            Code.PLAN, f"no service is in these groups, so their budgets stay unspent: {some(unused)}"
        )
    if budgets[""].pool == "0" and (outside := [line for line in result.lines if not line.group]):
        text = f"{counted(len(outside), 'service')} in no group with a budget, and so not paid: "
        yield warning(Code.NO_BUDGET, text + _services(outside), _owners(outside))
    if debts := {it.owner: f"{it.name} {display(it.debt)}" for it in result.payments if it.debt != "0"}:
        text = f"negative balances are withheld from this payout: {some([*debts.values()])}"
        yield warning(Code.DEBT, text, debts)
    for step in dict.fromkeys(step for each in budgets.values() for step in each.steps):
        if 0 < Decimal(step.uptime_percent) < 1:
            text = f"the step at {step.uptime_percent}% uptime pays a service that is almost always down"
            yield warning(Code.PLAN, text)
    if flagged := [line for line in result.lines if line.flagged]:
        named = [
            f"{service_label(each.follower)} "
            f"({100 * (each.up_ms + each.down_ms + each.excused_ms) // each.enrolled_ms}%)"
            for each in flagged
        ]
        limit = worded(
            f"payouts.min_measured_percent is {plan.min_measured_percent}",
            page=f"the plan requires {plan.min_measured_percent}%",
        )
        text = (
            f"{counted(len(flagged), 'service')} flagged and not paid, because too little time was measured"
        )
        yield warning(Code.FLAGGED, f"{text} ({limit}): {some(named)}", _owners(flagged))
    if taken := [each for each in result.lines if each.payable_points < each.points]:
        effect = "are not paid again" if plan.basis == "points" else "this payout pays in full all the same"
        text = f"other claims have taken points of this period, which {effect}: {_services(taken)}"
        yield warning(Code.CLAIMED_POINTS, text, _owners(taken))


def _services(lines: Iterable[Line]) -> str:
    return some([each.follower for each in lines], service_label)


def _owners(rows: Iterable[Line | BackPay]) -> list[str]:
    return sorted({each.owner for each in rows if each.owner})


def unpaid_services(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the services that earn nothing although they were measured."""
    lines = payout.result.lines
    steps = thresholds(payout.plan)
    measured = (each for each in lines if each.enrolled_ms and not each.flagged)
    unpaid = [each for each in measured if is_zero(each.factor) or not base_of(payout.plan, each)]
    if len(unpaid) > 1:
        yield Concern(
            Code.EARNS_NOTHING, f"{len(unpaid):,} of {len(lines):,} services earn nothing", _owners(unpaid)
        )
    for each in unpaid:
        owner = owner_label(each.owner) if each.owner else "no owner"
        text = f"service {service_label(each.follower)} ({owner}) earns nothing"
        if is_zero(each.factor):
            text += f" at {percent(each.up_ms, each.down_ms, steps=steps) or 0:g}% uptime"
        else:
            text += f", because it has no {'weight' if payout.plan.basis == 'time' else 'points to pay'}"
        yield Concern(Code.EARNS_NOTHING, text, _owners([each]))


def corrections(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the back pay that the payout includes, and an excuse that came too late for it."""
    result = payout.result
    if result.back_pay:
        owners = _owners(result.back_pay)
        periods = sorted({each.period for each in result.back_pay})
        amount = display(result.totals.back_pay, result.totals.currency)
        text = f"the payout includes {amount} of back pay for {some(periods)}"
        if not payout.period.name:
            text += ". No later pool bears it, so that time may cost more than its own pool"
        yield Concern(Code.BACK_PAY, text, owners)
    if payout.recorded is None or payout.books is None or payout.books.is_imported:
        return
    is_unsent = all(each.state == PaymentState.DUE for each in payout.payments)
    if is_unsent and (payout.period.corrected_at or -1) >= (payout.recorded.begun_at or 0):
        yield Concern(
            Code.LATE_EXCUSE,
            "downtime in this period was excused after the payout was made. If no money is sent yet, undo "
            "the payout and make it again. Otherwise the next payout has the back pay, which can reduce "
            "its pool",
        )


def skipped_checks(scope: Scope) -> Iterator[Concern]:
    """Yield the checks that the nodes skip now. A period's figures do not record skipped checks."""
    if not scope.payout.result.lines:
        return
    for each in parse_unmeasured(parse_info(scope.cluster.ask("RAFT", "INFO")).get("unmeasured", "")):
        if each.is_partial:
            yield Concern(
                Code.SKIPPED_CHECKS,
                f"at present, {each.problem()}. Such a service is paid by its other checks, and the cluster "
                "does not record whether that happened in this period",
            )
