"""The concerns about what the plan has made of the services' figures."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from decimal import Decimal

from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import BackPay, Line
from super_node.operations.payouts.concern import Concern, ConcernCode, warning
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.payment_files import FORMATS, mismatch_text
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.pay.compute import base_of
from super_node.pay.currency_units import display
from super_node.pay.plan import Plan, thresholds
from super_node.raft.text.formatting import counted
from super_node.runtime.wording import (
    abridged,
    owner_label,
    period_label,
    service_label,
    service_labels,
    worded,
)


def warnings(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield where the plan does not fit the fleet, and what is withheld."""
    yield from _unmatched_budgets(payout)
    yield from _withheld_debts(payout)
    yield from _low_steps(payout.plan)
    yield from _flagged_services(payout)
    yield from _claimed_points(payout)


def _unmatched_budgets(payout: PeriodPayout) -> Iterator[Concern]:
    budgets = payout.plan.by_group()
    groups = {line.group for line in payout.result.lines}
    unused = [group for group in budgets if group and group not in groups]
    if unused:
        text = f"no service is in these groups, so their budgets stay unspent: {abridged(unused)}"
        yield warning(ConcernCode.PLAN, text)

    if budgets[""].pool == "0" and "" in groups:
        outside = [line for line in payout.result.lines if not line.group]
        text = f"{counted(len(outside), 'service')} in no group with a budget, and so not paid: "
        yield warning(ConcernCode.NO_BUDGET, text + _services(outside), _owners(outside))


def _withheld_debts(payout: PeriodPayout) -> Iterator[Concern]:
    in_debt = [payment for payment in payout.result.payments if payment.debt != "0"]
    if in_debt:
        named = abridged([f"{payment.name} {display(payment.debt)}" for payment in in_debt])
        text = f"negative balances are withheld from this payout: {named}"
        yield warning(ConcernCode.DEBT, text, [payment.owner for payment in in_debt])


def _low_steps(plan: Plan) -> Iterator[Concern]:
    reported = set()
    for budget in plan.by_group().values():
        for step in budget.steps:
            if 0 < Decimal(step.uptime_percent) < 1 and step not in reported:
                reported.add(step)
                text = f"the step at {step.uptime_percent}% uptime pays a service that is almost always down"
                yield warning(ConcernCode.PLAN, text)


def _flagged_services(payout: PeriodPayout) -> Iterator[Concern]:
    flagged = [line for line in payout.result.lines if line.flagged]
    if not flagged:
        return

    named = []
    for line in flagged:
        measured_percent = 100 * (line.up_ms + line.down_ms + line.excused_ms) // line.enrolled_ms
        named.append(f"{service_label(line.follower)} ({measured_percent}%)")

    required = payout.plan.min_measured_percent
    limit = worded(f"payouts.min_measured_percent is {required}", page=f"the plan requires {required}%")
    state = worded("flagged and not paid", page="not paid")
    text = f"{counted(len(flagged), 'service')} {state}, because too little time was measured"
    yield warning(ConcernCode.FLAGGED, f"{text} ({limit}): {abridged(named)}", _owners(flagged))


def _claimed_points(payout: PeriodPayout) -> Iterator[Concern]:
    claimed = [line for line in payout.result.lines if line.payable_points < line.points]
    if not claimed:
        return

    effect = "this payout pays in full all the same"
    if payout.plan.basis == "points":
        effect = "are not paid again"
    text = f"other claims have taken points of this period, which {effect}: {_services(claimed)}"
    yield warning(ConcernCode.CLAIMED_POINTS, text, _owners(claimed))


def _services(lines: Iterable[Line]) -> str:
    return abridged([line.follower for line in lines], service_label)


def _owners(rows: Iterable[Line | BackPay]) -> list[str]:
    return sorted({row.owner for row in rows if row.owner})


def unpaid_services(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the services that earn nothing although they were measured."""
    lines = payout.result.lines
    unpaid = []
    for line in lines:
        if line.flagged or not line.enrolled_ms:
            continue
        if is_zero(line.factor) or not base_of(payout.plan, line):
            unpaid.append(line)

    summary = f"{len(unpaid):,} of {len(lines):,} services earn nothing"
    if len(unpaid) > 1:
        yield Concern(ConcernCode.EARNS_NOTHING, summary, _owners(unpaid), summary=summary)

    steps = thresholds(payout.plan)
    services = service_labels([line.follower for line in unpaid])
    for line, service in zip(unpaid, services, strict=True):
        owner = owner_label(line.owner) if line.owner else "no owner"
        text = f"service {service} ({owner}) earns nothing"
        if is_zero(line.factor):
            uptime = percent(line.up_ms, line.down_ms, steps=steps) or 0
            text += f" at {uptime:g}% uptime"
        elif payout.plan.basis == "time":
            text += ", because it has no weight"
        else:
            text += ", because it has no points to pay"
        yield Concern(
            ConcernCode.EARNS_NOTHING, text, _owners([line]), services=[line.follower], summary=summary
        )


def corrections(payout: PeriodPayout) -> Iterator[Concern]:
    """Yield the back pay that the payout includes, and an excuse that came too late for it."""
    result = payout.result
    if result.back_pay:
        owners = _owners(result.back_pay)
        periods = sorted({row.period for row in result.back_pay})
        amount = display(result.totals.back_pay, result.totals.currency)
        text = f"the payout includes {amount} of back pay for {abridged(periods, period_label)}"
        if not payout.period.name:
            text += ". No later pool bears it, so that time may cost more than its own pool"
        yield Concern(ConcernCode.BACK_PAY, text, owners, amount=result.totals.back_pay)

    if payout.recorded is None or payout.books is None or payout.books.is_imported:
        return
    is_unsent = all(payment.state == PaymentState.DUE for payment in payout.payments)
    if is_unsent and (payout.period.corrected_at or -1) >= (payout.recorded.begun_at or 0):
        yield Concern(
            ConcernCode.LATE_EXCUSE,
            "downtime in this period was excused after the payout was made. If no money is sent yet, undo "
            "the payout and make it again. Otherwise the next payout has the back pay, which can reduce "
            "its pool",
        )


def surplus_decimals(scope: Scope) -> Iterator[Concern]:
    """Yield the formats that could pay some owners if the plan had fewer decimals."""
    payout = scope.payout
    for form in FORMATS.values():
        mismatch = form.plan_mismatch(payout.plan.currency, payout.plan.decimals)
        if mismatch is None or mismatch.max_decimals is None:
            continue
        owners = [owner for owner, account in scope.unsent.items() if form.ACCOUNT.fullmatch(account)]
        if owners:
            text = f"no file can pay {abridged(owners, owner_label)}, because "
            yield Concern(ConcernCode.DECIMALS, text + mismatch_text(mismatch, payout.plan_origin), owners)
