"""The payout of a period as rows for CSV and xlsx and as JSON."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any

import msgspec
from msgspec.structs import asdict

from super_node.database.documents import to_date
from super_node.database.xlsx import Cell
from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED, Payment
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger_client import LedgerClient
from super_node.pay.compute import PayoutResult
from super_node.pay.plan import Plan, thresholds
from super_node.runtime.asking import Asker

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
    "as_of",
    "balances",
)
BALANCE_SEPARATOR = "; "
_MAX_CELL = 32_000  # characters; Excel cuts off a cell at 32,767


class OwedBalance(msgspec.Struct, frozen=True):
    """What an owner is owed in one currency. A debt is negative."""

    owner: str
    owed: Annotated[str, msgspec.Meta(pattern=r"^-?[0-9]{1,60}(\.[0-9]{1,36})?\Z")]
    currency: Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]{0,15}\Z")]


class SavedBooks(msgspec.Struct, frozen=True):
    """All nonzero balances at the moment when a list is saved, for `restore`.

    as_of: the time of the latest transaction, which shows whether a list or a backup has the newer books."""

    as_of: Annotated[datetime, msgspec.Meta(tz=True)]
    balances: list[OwedBalance]


def read_books(cluster: Asker, booked: BookedPayout | None) -> SavedBooks | None:
    """Return the balances for a payout's list; None if it is not booked. Raises ClusterError."""
    if booked is None or booked.books_as_of is None:
        return None

    balances = [
        OwedBalance(balance.owner, balance.owed, balance.currency)
        for balance in LedgerClient(cluster).money.all_balances(owed=True)
    ]
    return SavedBooks(to_date(booked.books_as_of), balances)


def rows(
    name: str,
    period: ListedPeriod,
    result: PayoutResult,
    serial: int,
    states: Mapping[str, PaymentState],
    books: SavedBooks | None,
    *,
    typed: bool,
    needs_approval: bool = False,
) -> Iterator[Sequence[Cell]]:
    """Yield a row of HEAD for each owner. typed: for xlsx, where amounts are numbers and text is never a
    formula. In CSV, text that a spreadsheet would evaluate gets a leading apostrophe.

    serial: orders the lists for `restore`. It is 0 for a dry run, whose note keeps `restore` from taking the
    list for a payment. states: of the payments, by owner."""
    caution = ""
    if not serial:
        caution = "dry run"
    elif needs_approval:
        caution = "not approved: do not pay"

    text_cell: Callable[[str], Cell] = str if typed else as_csv_text
    money_cell: Callable[[str], Cell] = Decimal if typed else str
    as_of, balances = _book_cells(books, result.payments)
    for payment in result.payments:
        debt = debt_after(payment.debt, payment.earned, payment.back_pay)
        notes = [note for note in (caution, note_of(payment)) if note]
        yield (
            text_cell(name),
            text_cell(period.name),
            text_cell(payment.owner),
            text_cell(payment.name),
            text_cell(payment.account),
            money_cell(payment.amount),
            result.totals.currency,
            money_cell(payment.carried),
            ", ".join(notes),
            serial,
            states.get(payment.owner, ""),
            money_cell(debt) if debt else "",
            as_of,
            text_cell(balances.get(payment.owner, "")),
        )


def _book_cells(books: SavedBooks | None, payments: Sequence[Payment]) -> tuple[str, dict[str, str]]:
    """Return the cell `as_of`, and the cells `balances` by owner. All are empty if one would be too long.

    The first row also has the balances of the owners without a row, because somebody may pay each row."""
    if books is None or not payments:
        return "", {}

    by_row: dict[str, list[str]] = {payment.owner: [] for payment in payments}
    for balance in books.balances:
        row_owner = balance.owner if balance.owner in by_row else payments[0].owner
        by_row[row_owner].append(f"{balance.owner} {balance.owed} {balance.currency}")

    cells = {owner: BALANCE_SEPARATOR.join(texts) for owner, texts in by_row.items()}
    if any(len(cell) > _MAX_CELL for cell in cells.values()):
        return "", {}
    return books.as_of.isoformat(timespec="milliseconds"), cells


def debt_after(debt: str, earned: str, back_pay: str) -> str:
    """Return an owner's negative balance after a payout, without its sign; "" if there is none."""
    if debt == "0":
        return ""
    remaining = exact(debt) - exact(earned) - exact(back_pay)
    if remaining <= 0:
        return ""
    return as_decimal(remaining, decimals_of(debt))


def as_csv_text(text: str) -> str:
    """Return a text with a leading apostrophe if a spreadsheet would evaluate it."""
    return f"'{text}" if text.startswith(("=", "+", "-", "@")) else text


def note_of(payment: Payment) -> str:
    """Return why the amount is held, and whether the account has changed."""
    notes = []
    if payment.held and payment.owner.startswith(UNOWNED):
        notes.append("no owner")
    elif payment.held:
        notes.append(payment.held)
    if payment.account_changed_at:
        notes.append("account changed")
    return ", ".join(notes)


def json_fields(period: ListedPeriod, plan: Plan, result: PayoutResult) -> dict[str, Any]:
    """Return the fields that --period adds to --json."""
    steps = thresholds(plan)
    return {
        "period": period.name or None,
        "from": to_date(period.begins_at or None),
        "until": to_date(period.until or None),
        "timezone": period.zone,
        "plan": plan,
        **asdict(result.totals),
        "owners": [
            asdict(payment) | {"account_changed_at": to_date(payment.account_changed_at)}
            for payment in result.payments
        ],
        "services": [
            asdict(line) | {"uptime_percent": percent(line.up_ms, line.down_ms, steps=steps)}
            for line in result.lines
        ],
        "corrections": result.back_pay,
    }
