"""The payout of a period as rows for CSV and xlsx and as JSON, and the warnings for its payer."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any

import msgspec

from super_node.database.documents import to_date
from super_node.database.xlsx import Cell
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.journal import DUE, as_decimal, decimals_of, exact
from super_node.ledger.money.payments import UNOWNED, Payment
from super_node.pay.books import PaymentState
from super_node.pay.compute import Result
from super_node.pay.money import display
from super_node.pay.plan import Plan, thresholds
from super_node.pay.reading import Period
from super_node.runtime.formatting import counted
from super_node.runtime.wording import moment_label, owner_label, service_label, worded

HEAD = (
    "payout",
    "period",
    "owner",
    "name",
    "account",
    "amount",
    "currency",
    "carried",
    "note",
    "serial",
    "state",
    "debt",
)
_MOST_NAMED = 20  # in one warning


def rows(
    name: str,
    period: Period,
    result: Result,
    serial: int,
    states: Mapping[str, str],
    *,
    typed: bool,
    needs_approval: bool = False,
) -> Iterator[Sequence[Cell]]:
    """Yield a row of HEAD for each owner. typed: for xlsx, where amounts are numbers and text is never a
    formula. In CSV, text that a spreadsheet would evaluate gets a leading apostrophe.

    serial: orders the lists for `restore`. It is 0 for a dry run, whose note keeps `restore` from taking the
    list for a payment. states: of the payments, by owner."""
    caution = "not approved: do not pay" if needs_approval else ""
    for each in result.payments:
        texts = [name, period.name, each.owner, each.name, each.account]
        if not typed:
            texts = [*map(as_csv_text, texts)]
        amount, carried = (Decimal(money) if typed else money for money in (each.amount, each.carried))
        left = debt_after(each.debt, each.earned, each.back_pay)
        debt = Decimal(left) if typed and left else left
        note = ", ".join(filter(None, (caution if serial else "dry run", note_of(each))))
        yield *texts, amount, result.totals.currency, carried, note, serial, states.get(each.owner, ""), debt


def debt_after(debt: str, earned: str, back_pay: str) -> str:
    """Return an owner's negative balance after a payout, without its sign; "" if there is none."""
    units = 0 if debt == "0" else exact(debt) - exact(earned) - exact(back_pay)
    return as_decimal(units, decimals_of(debt)) if units > 0 else ""


def as_csv_text(text: str) -> str:
    """Return a text with a leading apostrophe if a spreadsheet would evaluate it."""
    return f"'{text}" if text.startswith(("=", "+", "-", "@")) else text


def note_of(payment: Payment) -> str:
    """Return why the amount is held, and whether the account has changed."""
    held = "no owner" if payment.held and payment.owner.startswith(UNOWNED) else payment.held
    return ", ".join(filter(None, (held, "account changed" if payment.account_changed_at else "")))


def for_programs(period: Period, plan: Plan, result: Result) -> dict[str, Any]:
    """Return the fields that --period adds to --json."""
    asdict, steps = msgspec.structs.asdict, thresholds(plan)
    return {
        "period": period.name or None,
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
            "pool is not reduced" + worded("; --pool sets another amount", page="")
        )
    budgets, groups = plan.by_group(), {line.group for line in result.lines}
    if unused := [group for group in budgets if group and group not in groups]:
        yield f"no service is in these groups, so their budgets stay unspent: {some(unused)}"
    if budgets[""].pool == "0" and (outside := [line.follower for line in result.lines if not line.group]):
        yield (
            f"{counted(len(outside), 'service')} in no group with a budget, and so not paid: "
            + some(outside, service_label)
        )
    if debts := [f"{each.name} {display(each.debt)}" for each in result.payments if each.debt != "0"]:
        yield f"negative balances are withheld from this payout: {some(debts)}"
    for step in dict.fromkeys(step for each in budgets.values() for step in each.steps):
        if 0 < Decimal(step.uptime_percent) < 1:
            yield f"the step at {step.uptime_percent}% uptime pays a service that is almost always down"
    if flagged := [line for line in result.lines if line.flagged]:
        named = (
            f"{service_label(each.follower)} "
            f"({100 * (each.up_ms + each.down_ms + each.excused_ms) // each.enrolled_ms}%)"
            for each in flagged
        )
        yield (
            f"{counted(len(flagged), 'service')} flagged and not paid, because too little time was measured "
            + worded(
                f"(payouts.min_measured_percent is {plan.min_measured_percent})",
                page=f"(the plan requires {plan.min_measured_percent}%)",
            )
            + f": {some([*named])}"
        )
    for each in result.payments:
        if each.account_changed_at and Decimal(each.amount):
            when = moment_label(each.account_changed_at)
            yield f"the account of {each.name} changed on {when}: confirm {each.account} with the owner"
    held = [each.owner for each in result.payments if each.held == "no account"]
    if unowned := [each.removeprefix(UNOWNED) for each in held if each.startswith(UNOWNED)]:
        yield (
            f"{counted(len(unowned), 'service')} without an owner; the money is carried: "
            + some(unowned, service_label)
        )
    if owners := [each for each in held if not each.startswith(UNOWNED)]:
        yield (
            f"{counted(len(owners), 'owner')} without an account; the money is carried: "
            + some(owners, owner_label)
        )
    if taken := [each.follower for each in result.lines if each.payable_points < each.points]:
        effect = "are not paid again" if plan.basis == "points" else "this payout pays in full all the same"
        yield f"other claims have taken points of this period, which {effect}: {some(taken, service_label)}"


def payment_warnings(result: Result, payments: Sequence[PaymentState], *, is_paid: bool) -> Iterator[str]:
    """Yield what has happened to a complete payout's payments that the payer should know."""
    rows = {each.owner: each for each in result.payments}
    for each in payments:
        if each.state == DUE and each.account != rows[each.owner].account:
            yield (
                f"the account of {rows[each.owner].name} has changed since the payout was made: confirm "
                f"{each.account or 'a new account'} with the owner"
            )
    waiting = [each for each in payments if is_paid and each.state == DUE]
    if waiting:
        named = [f"{rows[it.owner].name} {display(it.amount, it.currency)} ({it.id})" for it in waiting]
        yield (
            f"in no payment file, and so still due: {some(named)}. If you have paid one by hand, "
            + worded(
                "run `money confirm PAYMENT`; to pay it with a later payout, run `money return PAYMENT "
                "--reason TEXT`",
                page="mark it as paid; to pay it with a later payout, mark it as returned",
            )
        )


def some(names: Sequence[str], label: Callable[[str], str] = str) -> str:
    """Return the first names for a warning, and how many more there are."""
    more = f", and {len(names) - _MOST_NAMED:,} more" + worded(" (see --json)", page="")
    return ", ".join(map(label, names[:_MOST_NAMED])) + more * (len(names) > _MOST_NAMED)
