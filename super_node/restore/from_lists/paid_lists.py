"""Reads the list that `payout NAME` wrote with --csv, --json or --xlsx.

The list may since have been saved from a spreadsheet, which tables/ handles, and have a total. Spreadsheets
alter names in CSV files: 0042 becomes 42, and 1e5 becomes 1E+05. A name that may have been altered is
rejected, unless it is prefixed with '. Names in JSON, and text in the xlsx file of `payout`, are not altered.

The list of a payout of money has owners and amounts instead of followers and points.
"""

from __future__ import annotations

import logging
import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from fractions import Fraction
from pathlib import Path
from typing import Annotated, NamedTuple

import msgspec

from super_node.clients import accounts
from super_node.commands import RefusedError
from super_node.database.documents import plain
from super_node.ledger import arguments
from super_node.ledger.enrollment.account_syntax import parse_account
from super_node.ledger.money.journal import MAX_DECIMALS, exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED, HoldReason, Money, Payment, Sums
from super_node.operations.payouts import money_list
from super_node.operations.payouts.money_list import OwedBalance, SavedBooks
from super_node.pay.currency_units import to_money
from super_node.pay.plan import Plan, plan_of
from super_node.raft.settings import ConfigError
from super_node.raft.settings.files import decode_text
from super_node.restore.from_lists.listed_payouts import MoneyPayoutList
from super_node.runtime.formatting import printable
from super_node.settings import PayoutSettings
from super_node.tables.numbers import number_reader
from super_node.tables.reader import (
    WHOLE_LEDGER,
    NoHeaderError,
    Row,
    Table,
    TableError,
    parse_table,
    read_file,
)

logger = logging.getLogger(__name__)

_COLUMNS = {"follower": (), "points": ()}
_OF_PERIOD = dict.fromkeys(money_list.HEAD, ())
_OPTIONAL = ("name", "account", "serial", "state", "debt", "as_of", "balances")
_PERIOD = re.compile(r"[0-9]{4}-(W[0-9]{2}|[0-9]{2}(-[0-9]{2})?)(\.[0-9]{1,9})?")
_PLAIN = re.compile(r"[0-9]{1,50}(\.[0-9]{1,36})?")
_FIX = "use the file as `payout` wrote it"
# What spreadsheets make of a name: a number, a time, a date or #NAME?. No other name becomes one like w-1.
_MADE_BY_SPREADSHEETS = re.compile(r"[\d#+.-]|[^\W\d]{3,4}\.?[- ]\d\d?\Z")
_NUMBER = re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?", re.ASCII)  # which it would write another way
# What people call a row with the sum of all others.
_SUM = re.compile(r"((total|sum|gesamt|somme|suma)\w*)?", re.IGNORECASE)


class PaidListError(Exception):
    """The list cannot be used. The message names the file, the line and the fix."""


class PaidList(NamedTuple):
    """A payout, and what each follower got."""

    payout: str
    claims: Sequence[tuple[str, int]]


class ListReference(NamedTuple):
    """What the list of a period's payout is compared with: the ledger's names, and the configured plan."""

    owners: Collection[str] = ()
    periods: Collection[str] = ()
    plan: PayoutSettings = PayoutSettings()


def read_paid_list(
    argument: str,
    followers: Collection[str],
    reference: ListReference | None = None,
    encoding: str | None = None,
) -> PaidList | MoneyPayoutList:
    """Read the list that an argument names as FILE or NAME=FILE. Raises PaidListError.

    encoding: that of a CSV file which is not UTF-8."""
    name, equals, path = argument.partition("=")
    if not equals or Path(argument).exists():
        name = ""
        path = argument
    try:
        return _read(Path(path), name, followers, reference or ListReference(), encoding)
    except (PaidListError, RefusedError) as problem:
        raise PaidListError(f"{path}: {str(problem).removeprefix('ERR ')}") from problem
    except TableError as problem:
        raise PaidListError("\n".join(f"{path}: {text}" for text in problem.problems)) from problem


def _read(
    path: Path, name: str, followers: Collection[str], reference: ListReference, encoding: str | None
) -> PaidList | MoneyPayoutList:
    content = read_file(path, WHOLE_LEDGER)
    if len(content) < 4096 and not decode_text(content).strip():
        raise PaidListError("is empty: save the payout's list again, or use another copy")

    is_json = decode_text(content[:4096]).lstrip().startswith("{")
    openings = None
    paid_dates: dict[str, int] = {}
    if is_json:
        name_in_file, table, openings, paid_dates, books = _json(decode_text(content))
    else:
        name_in_file, table = _table(path, content, encoding)
        books = _saved_books(table.rows)

    if "period" in table.columns:
        listed = _period_list(table, name, reference)
        if books is not None:
            _check_payees(books)
        return _with_sums(listed._replace(openings=openings, paid_dates=paid_dates, books=books), table.notes)

    if not (name or name_in_file):
        raise PaidListError(f"does not contain the payout's name: use --paid NAME={path}")
    payout = _payout(name, name_in_file)
    claims = _claims(table, followers)
    _check_names(table.rows[: len(claims)], "follower", followers, is_csv=not name_in_file)
    return PaidList(payout, claims)


def _payout(name: str, name_in_file: str) -> str:
    if name and name_in_file and name != name_in_file:
        raise PaidListError(f"is the list of payout {printable(name_in_file[:80])}, not of {name}")
    return arguments.claim_id((name or name_in_file).encode("utf-8", "replace"), "payout")


def _json(text: str) -> tuple[str, Table, dict[str, int], dict[str, int], SavedBooks | None]:
    """Return the payout's name, its claims or its owners as a table, the balances before it, the dates of
    its paid payments, and the balances when the list was saved."""
    try:
        printed = msgspec.json.decode(text, type=_Printed)
    except (msgspec.MsgspecError, RecursionError) as problem:
        raise PaidListError(f"is not what `payout NAME --json` prints: {problem}") from problem
    _check_state(printed.state)
    if not printed.currency:
        claims = ({"follower": claim.follower, "points": str(claim.points)} for claim in printed.claims)
        claim_rows = [Row(line, cells) for line, cells in enumerate(claims, 2)]
        return printed.payout, Table({}, [], claim_rows), {}, {}, None

    shared = {"payout": printed.payout, "period": printed.period or "", "currency": printed.currency}
    shared["serial"] = str(printed.serial)
    states = {payment.owner: payment.state for payment in printed.payments}
    rows = []
    for line, owner in enumerate(printed.owners, 2):
        cells = {name: getattr(owner, name) for name in ("owner", "name", "account", "amount", "carried")}
        cells |= {
            "state": states.get(owner.owner, ""),
            "debt": money_list.debt_after(owner.debt, owner.earned, owner.back_pay),
        }
        rows.append(Row(line, shared | cells, protected=money_list.HEAD))

    openings = {owner.owner: exact(owner.carried_in) - exact(owner.debt) for owner in printed.owners}
    paid_dates = {}
    for payment in printed.payments:
        if payment.state == PaymentState.PAID and payment.at is not None:
            paid_dates[payment.owner] = plain(payment.at)
    return printed.payout, Table({"period": "period"}, [], rows), openings, paid_dates, printed.books


class _PrintedClaim(msgspec.Struct):
    follower: str
    points: int


class _PrintedOwner(msgspec.Struct):
    owner: str
    name: str
    account: str
    amount: str
    carried: str
    earned: Money = "0"
    back_pay: Money = "0"
    carried_in: Money = "0"
    debt: Money = "0"


class _PrintedPayment(msgspec.Struct):
    owner: str
    state: str
    at: Annotated[datetime, msgspec.Meta(tz=True)] | None = None


class _Printed(msgspec.Struct):
    payout: str
    claims: list[_PrintedClaim]
    state: str = ""
    period: str | None = None
    serial: int = 0
    currency: str = ""
    owners: list[_PrintedOwner] = []
    payments: list[_PrintedPayment] = []
    books: SavedBooks | None = None


def _table(path: Path, content: bytes, encoding: str | None) -> tuple[str, Table]:
    """Returns the payout's name, or "" if the file's notes do not have it, and the table."""
    try:
        table = parse_table(content, _COLUMNS, _COLUMNS, lenient=True, limits=WHOLE_LEDGER, encoding=encoding)
    except NoHeaderError as problem:
        required = _OF_PERIOD.keys() - _OPTIONAL
        try:
            table = parse_table(
                content, _OF_PERIOD, required, lenient=True, limits=WHOLE_LEDGER, encoding=encoding
            )
        except NoHeaderError:
            raise problem from None
    for warning in table.warnings:
        logger.warning("%s: %s", path, printable(warning))
    if table.unknown:
        logger.warning("%s: these columns are ignored: %s", path, printable(", ".join(table.unknown)))
    for note in table.notes:
        _check_state(note.removesuffix(" of payout").removesuffix(" payout"))
    return table.notes.get("payout", ""), table


def _check_state(state: str) -> None:
    if state in ("dry run", "undone"):
        raise PaidListError(f"lists a payout that was not made ({state})")


def _claims(table: Table, followers: Collection[str]) -> list[tuple[str, int]]:
    """Returns the follower and the points of each row, except for a last row with the total."""
    points_of = number_reader(table, "points", whole=True)
    claims: list[tuple[str, int]] = []
    for row in table.rows:
        name = row.cells["follower"].removeprefix("'")
        got = f"line {row.line}: {printable(name[:64]) or 'nobody'} got {row.cells['points'][:40]!r}, which"
        try:
            points = int(points_of(row))
        except ValueError as problem:
            raise PaidListError(f"{got} {problem}") from problem
        is_total = row is table.rows[-1] and name not in followers and _SUM.fullmatch(name)
        if is_total and points == sum(earlier for _, earlier in claims):
            break
        if not _is_name(name):
            raise PaidListError(
                f"line {row.line}: {name[:80] or 'nothing'!r} is not a valid follower id: {_FIX}"
            )
        if not 0 < points <= arguments.MAX_ADJUSTMENT:
            raise PaidListError(f"{got} is not from 1 to {arguments.MAX_ADJUSTMENT:,} points: {_FIX}")
        claims.append((name, points))
    return claims


def _is_name(text: str) -> bool:
    """Whether a follower can have that name."""
    try:
        arguments.follower_id(text.encode("utf-8", "replace"))
    except RefusedError:
        return False
    return True


def _check_names(rows: Sequence[Row], column: str, known_names: Collection[str], *, is_csv: bool) -> None:
    """Refuses a name that is listed twice, or that a spreadsheet may have made of another one."""
    listed = Counter(row.cells[column].removeprefix("'") for row in rows)
    doubted = [row for row in rows if _may_be_altered(row, column, is_csv=is_csv)]
    unlisted = {_in_spreadsheet(name): name for name in known_names if name not in listed} if doubted else {}
    for row in doubted:
        line = row.line
        name = row.cells[column]
        other = unlisted.get(_in_spreadsheet(name))
        if other is not None:
            doubt = f"a spreadsheet may have changed {other} to {name}"
        elif name not in known_names and _MADE_BY_SPREADSHEETS.match(name):
            doubt = f"no {column} {name} is known, and a spreadsheet may have changed the name"
        else:
            continue
        raise PaidListError(f"line {line}: {doubt}: correct it, or write '{name} there if it is right")
    if twice := [name for name, count in listed.items() if count > 1]:
        raise PaidListError(f"{twice[0]} is listed twice: {_FIX}")


def _may_be_altered(row: Row, column: str, *, is_csv: bool) -> bool:
    is_confirmed = column in row.protected or row.cells[column].startswith("'")
    return (is_csv or column in row.values) and not is_confirmed


def _in_spreadsheet(name: str) -> float | str:
    """The same for names that a spreadsheet takes for the same."""
    return float(name) if _NUMBER.fullmatch(name) else name.lower()


# --- the list of a period's payout


def _period_list(table: Table, name: str, reference: ListReference) -> MoneyPayoutList:
    rows = table.rows
    if rows and _is_total(rows[-1]):
        rows = rows[:-1]
    if not rows:
        raise PaidListError("lists no owner, so nothing was paid: restore without this list")

    is_csv = bool(table.separator)
    for row in rows:
        _check_state(row.cells.get("note", "").partition(",")[0])
        _check_period(row, reference.periods, is_csv=is_csv)
    name_in_file = _same_in_all(rows, "payout")
    currency = _same_in_all(rows, "currency")
    period = _same_in_all(rows, "period") if any(row.cells["period"] for row in rows) else ""
    _check_names(rows, "owner", reference.owners, is_csv=is_csv)

    paid_amounts = _amounts(table, rows, "amount")
    carried_amounts = _amounts(table, rows, "carried")
    decimals = _decimals(currency, reference.plan, paid_amounts + carried_amounts)
    payments = []
    for row, paid, carried in zip(rows, paid_amounts, carried_amounts, strict=True):
        if not _fits(paid, decimals) or not _fits(carried, decimals):
            raise PaidListError(
                f"line {row.line}: an amount has more than the {decimals} decimals of {currency}: "
                f"{_FIX}, or set payouts.currency and payouts.decimals as they were"
            )
        payments.append(_payment(table, row, paid, carried, decimals))
    payments.sort(key=lambda payment: payment.owner)

    totals = _totals(currency, decimals, sum(paid_amounts, Fraction(0)), sum(carried_amounts, Fraction(0)))
    plan = msgspec.json.encode(Plan(currency=currency, decimals=decimals, pool=totals.budget)).decode()
    serial = int(_amounts(table, rows[:1], "serial")[0]) if "serial" in rows[0].cells else 0
    return _with_states(
        MoneyPayoutList(_payout(name, name_in_file), period, plan, payments, totals, serial), rows
    )


def _saved_books(rows: Sequence[Row]) -> SavedBooks | None:
    """Return the balances when the list was saved; None if it lacks them."""
    dated = [row for row in rows if row.cells.get("as_of") and "balances" in row.cells]
    if not dated:
        return None

    texts = []
    for row in dated:
        if cell := row.cells["balances"].removeprefix("'"):
            texts += cell.split(money_list.BALANCE_SEPARATOR)

    fields = OwedBalance.__struct_fields__
    balances = [dict(zip(fields, text.split(" ", 2), strict=False)) for text in texts]
    try:
        return msgspec.convert({"as_of": _same_in_all(dated, "as_of"), "balances": balances}, SavedBooks)
    except msgspec.ValidationError as problem:
        raise PaidListError(f"the column as_of or balances was changed ({problem}): {_FIX}") from problem


def _check_payees(books: SavedBooks) -> None:
    for balance in books.balances:
        if not _is_name(balance.owner.removeprefix(UNOWNED)):
            raise PaidListError(f"has a balance of {balance.owner[:80]!r}, which is not an owner id: {_FIX}")


def _with_sums(listed: MoneyPayoutList, notes: Mapping[str, str]) -> MoneyPayoutList:
    """Add what the second sheet of an xlsx file shows of the balances before the payout."""
    try:
        sums = msgspec.convert({name: notes.get(name) for name in Sums.__struct_fields__}, Sums)
    except msgspec.ValidationError:
        return listed

    available = exact(sums.budget) + exact(sums.carried_in)
    used = exact(sums.total) + exact(sums.carried) + exact(sums.remainder)
    return listed._replace(carried_in=sums.carried_in, withheld=available - used)


def _is_total(row: Row) -> bool:
    if row.cells["period"] or row.cells.get("account"):
        return False
    return _SUM.fullmatch(row.cells["owner"]) is not None


def _payment(table: Table, row: Row, paid: Fraction, carried: Fraction, decimals: int) -> Payment:
    """Return a row as a payment. A list does not show where its amounts came from, so all count as earned."""
    owner = _owner(row)
    account = _account(row)
    debt = _money(_amounts(table, [row], "debt")[0], decimals) if row.cells.get("debt") else "0"

    held = HoldReason.NOT_HELD
    if carried:
        held = HoldReason.BELOW_MINIMUM if account else HoldReason.NO_ACCOUNT

    zero = to_money(0, decimals)
    return Payment(
        owner=owner,
        name=row.cells.get("name", "")[:256] or owner,
        account=account,
        account_changed_at=None,
        earned=_money(paid + carried, decimals),
        back_pay=zero,
        carried_in=zero,
        amount=_money(paid, decimals),
        carried=_money(carried, decimals),
        held=held,
        debt=debt,
    )


def _totals(currency: str, decimals: int, paid: Fraction, carried: Fraction) -> Sums:
    zero = to_money(0, decimals)
    return Sums(
        currency=currency,
        budget=_money(paid + carried, decimals),
        carried_in=zero,
        back_pay=zero,
        total=_money(paid, decimals),
        carried=_money(carried, decimals),
        remainder=zero,
    )


def _money(amount: Fraction, decimals: int) -> str:
    return to_money(int(amount * 10**decimals), decimals)


def _fits(amount: Fraction, decimals: int) -> bool:
    """Whether an amount can be written with so many decimals."""
    return pow(10, decimals, amount.denominator) == 0


def _with_states(listed: MoneyPayoutList, rows: Sequence[Row]) -> MoneyPayoutList:
    """Add the states other than paid. A list from before the export has no states, or only due."""
    states = {_owner(row): row.cells["state"].lower() for row in rows if row.cells.get("state")}
    if all(state == PaymentState.DUE for state in states.values()):
        return listed._replace(precedes_export=True)
    return listed._replace(
        unpaid={
            owner: state
            for owner, state in states.items()
            if state in (PaymentState.DUE, PaymentState.RETURNED)
        }
    )


def _check_period(row: Row, periods: Collection[str], *, is_csv: bool) -> None:
    """Refuses what a spreadsheet has made of a period's name, such as Dec-26 or 2026-12-01 of 2026-12."""
    if not (name := row.cells["period"]):  # a payout of what is owed
        return
    is_first_day = name not in periods and name.endswith("-01") and name.count("-") == 2
    if not _PERIOD.fullmatch(name) or (is_first_day and _may_be_altered(row, "period", is_csv=is_csv)):
        raise PaidListError(
            f"line {row.line}: a spreadsheet may have changed the period's name to {name[:40]!r}: write the "
            "period after an apostrophe, such as '2026-12, and check the column payout too"
        )


def _same_in_all(rows: Sequence[Row], column: str) -> str:
    first = rows[0].cells[column]
    for row in rows:
        if row.cells[column] != first or not 0 < len(first) <= 256:
            raise PaidListError(f"line {row.line}: all rows must have the same {column}: {_FIX}")
    return first


def _owner(row: Row) -> str:
    owner = row.cells["owner"].removeprefix("'")
    if not _is_name(owner.removeprefix(UNOWNED)):
        raise PaidListError(f"line {row.line}: {owner[:80] or 'nothing'!r} is not a valid owner id: {_FIX}")
    return owner


def _account(row: Row) -> str:
    """Return the row's account, which may become the owner's; "" if it is not a valid one."""
    try:
        account = parse_account(row.cells.get("account", "").removeprefix("'").encode("utf-8", "replace"))
        accounts.verify(account)
    except RefusedError, ValueError:
        logger.warning("line %d: the account is invalid, so the owner keeps the one in the backup", row.line)
        return ""
    return account


def _amounts(table: Table, rows: Sequence[Row], column: str) -> list[Fraction]:
    number_of = number_reader(table, column)
    amounts = []
    for row in rows:
        text = row.cells[column]
        # As `payout` writes it, 5.000 is an amount with three decimals.
        is_plain = table.separator in (",", "") and column not in row.values and _PLAIN.fullmatch(text)
        try:
            amounts.append(Fraction(text) if is_plain else number_of(row))
        except ValueError as problem:
            raise PaidListError(f"line {row.line}: the {column} {text[:40]!r} {problem}") from problem
        if not 0 <= amounts[-1] < 10**50:
            raise PaidListError(f"line {row.line}: the {column} {text[:40]!r} is out of range: {_FIX}")
    return amounts


def _decimals(currency: str, plan: PayoutSettings, amounts: Sequence[Fraction]) -> int:
    """Returns the currency's decimals: as configured, by ISO 4217, or else as many as the amounts need."""
    configured = plan.decimals if (plan.currency or "").upper() == currency.upper() else None
    try:
        return plan_of(PayoutSettings(currency=currency, decimals=configured), "0").decimals
    except ConfigError:
        for decimals in range(MAX_DECIMALS):
            if all(_fits(amount, decimals) for amount in amounts):
                return decimals
        return MAX_DECIMALS
