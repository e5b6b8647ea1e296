"""The payout of a period as rows for CSV and xlsx and as JSON, and the warnings for its payer."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Any

import msgspec

from super_node.database.documents import to_date
from super_node.database.xlsx import Cell
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.payments import UNOWNED, Payment
from super_node.pay.compute import Result
from super_node.pay.plan import Plan, thresholds
from super_node.pay.reading import Period
from super_node.runtime.formatting import counted, utc_minute

HEAD = ("payout", "period", "owner", "name", "account", "amount", "currency", "carried", "note", "serial")
_MOST_NAMED = 20  # in one warning


def rows(name: str, period: Period, result: Result, serial: int, *, typed: bool) -> Iterator[Sequence[Cell]]:
    """Yield a row of HEAD for each owner. typed: for xlsx, where amounts are numbers and text is never a
    formula. In CSV, text that a spreadsheet would evaluate gets a leading apostrophe.

    serial: orders the lists for `restore`. It is 0 for a dry run, whose note keeps `restore` from taking the
    list for a payment."""
    for each in result.payments:
        texts = [name, period.name, each.owner, each.name, each.account]
        if not typed:
            texts = [f"'{text}" if text.startswith(("=", "+", "-", "@")) else text for text in texts]
        amount, carried = (Decimal(money) if typed else money for money in (each.amount, each.carried))
        note = ", ".join(filter(None, ("" if serial else "dry run", note_of(each))))
        yield *texts, amount, result.totals.currency, carried, note, serial


def note_of(payment: Payment) -> str:
    """Return why the amount is held, and whether the account has changed."""
    held = "no owner" if payment.held and payment.owner.startswith(UNOWNED) else payment.held
    return ", ".join(filter(None, (held, "account changed" if payment.account_changed_at else "")))


def for_programs(period: Period, plan: Plan, result: Result) -> dict[str, Any]:
    """Return the fields that --period adds to --json."""
    asdict, steps = msgspec.structs.asdict, thresholds(plan)
    return {
        "period": period.name,
        "from": to_date(period.begins_at or None),
        "until": to_date(period.until or None),
        "timezone": period.zone,
        "plan": plan,
        **asdict(result.totals),
        "owners": [
            asdict(each) | {"account_changed_at": to_date(each.account_changed_at)}
            for each in result.payments
        ],
        "services": [
            asdict(each) | {"uptime_percent": percent(each.up_ms, each.down_ms, steps=steps)}
            for each in result.lines
        ],
        "corrections": result.back_pay,
    }


def warnings(period: Period, plan: Plan, result: Result) -> Iterator[str]:
    """Yield what the payer should know before paying."""
    if period.is_partial and plan.pool is not None:
        part = (period.until - period.begins_at) / period.length_ms
        yield (
            f"period {period.name} has only {math.floor(1000 * part) / 10}% of its full length, but the "
            "pool is not reduced; --pool sets another amount"
        )
    for step in plan.steps:
        if 0 < Decimal(step.uptime_percent) < 1:
            yield f"the step at {step.uptime_percent}% uptime pays a service that is almost always down"
    if flagged := [line for line in result.lines if line.flagged]:
        named = (
            f"{each.follower} ({100 * (each.up_ms + each.down_ms) // each.enrolled_ms}%)" for each in flagged
        )
        yield (
            f"{counted(len(flagged), 'service')} flagged and not paid, because too little time was measured "
            f"(payouts.min_measured_percent is {plan.min_measured_percent}): {_some([*named])}"
        )
    for each in result.payments:
        if each.account_changed_at and Decimal(each.amount):
            when = utc_minute(each.account_changed_at)
            yield f"the account of {each.name} changed on {when}: confirm {each.account} with the owner"
    held = [each.owner for each in result.payments if each.held == "no account"]
    if unowned := [each.removeprefix(UNOWNED) for each in held if each.startswith(UNOWNED)]:
        yield f"{counted(len(unowned), 'service')} without an owner; the money is carried: {_some(unowned)}"
    if owners := [each for each in held if not each.startswith(UNOWNED)]:
        yield f"{counted(len(owners), 'owner')} without an account; the money is carried: {_some(owners)}"
    if taken := [each.follower for each in result.lines if each.payable_points < each.points]:
        effect = "are not paid again" if plan.basis == "points" else "this payout pays in full all the same"
        yield f"other claims have taken points of this period, which {effect}: {_some(taken)}"


def _some(names: Sequence[str]) -> str:
    more = f", and {len(names) - _MOST_NAMED:,} more (see --json)" if len(names) > _MOST_NAMED else ""
    return ", ".join(names[:_MOST_NAMED]) + more
