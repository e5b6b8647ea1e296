"""The payout of a period as rows for CSV and xlsx and as JSON."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any

import msgspec

from super_node.database.documents import to_date
from super_node.database.xlsx import Cell
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.payments import UNOWNED, Payment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.pay.compute import Result
from super_node.pay.plan import Plan, thresholds
from super_node.runtime.wording import worded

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
    period: ListedPeriod,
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


def for_programs(period: ListedPeriod, plan: Plan, result: Result) -> dict[str, Any]:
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


def some(names: Sequence[str], label: Callable[[str], str] = str) -> str:
    """Return the first names for a warning, and how many more there are."""
    more = f", and {len(names) - _MOST_NAMED:,} more" + worded(" (see --json)", page="")
    return ", ".join(map(label, names[:_MOST_NAMED])) + more * (len(names) > _MOST_NAMED)
