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
from collections.abc import Collection, Sequence
from fractions import Fraction
from pathlib import Path
from typing import NamedTuple

import msgspec

from super_node.cli.output import printable
from super_node.clients import accounts
from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.enrollment.owner_commands import parse_account
from super_node.ledger.money.journal import DUE, RETURNED, exact
from super_node.ledger.money.payments import UNOWNED, Money, Payment, Sums
from super_node.ledger.restore.listed_payouts import PeriodList
from super_node.operations.payouts import money_list
from super_node.pay.money import to_money
from super_node.pay.plan import Plan, plan_of
from super_node.settings import ConfigError, PayoutSettings, decode_text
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
_OPTIONAL = ("name", "account", "serial", "state", "debt")
_PERIOD = re.compile(r"[0-9]{4}-(W[0-9]{2}|[0-9]{2}(-[0-9]{2})?)(\.[0-9]{1,9})?")
_PLAIN = re.compile(r"[0-9]{1,50}(\.[0-9]{1,36})?")
_CURE = "use the file as `payout` wrote it"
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


class Known(NamedTuple):
    """What the list of a period's payout is compared with: the ledger's names, and the configured plan."""

    owners: Collection[str] = ()
    periods: Collection[str] = ()
    plan: PayoutSettings = PayoutSettings()


def read_paid_list(given: str, known: Collection[str], more: Known | None = None) -> PaidList | PeriodList:
    """given: FILE, or NAME=FILE. known: all followers of the ledger. Raises PaidListError."""
    name, equals, path = given.partition("=")
    if not equals or Path(given).exists():
        name, path = "", given
    try:
        return _read(Path(path), name, known, more or Known())
    except (PaidListError, RefusedError) as problem:
        raise PaidListError(f"{path}: {str(problem).removeprefix('ERR ')}") from problem
    except TableError as problem:
        raise PaidListError("\n".join(f"{path}: {each}" for each in problem.problems)) from problem


def _read(path: Path, name: str, known: Collection[str], more: Known) -> PaidList | PeriodList:
    content = read_file(path, WHOLE_LEDGER)
    is_json = decode_text(content[:4096]).lstrip().startswith("{")
    openings = None
    if is_json:
        told, table, openings = _json(decode_text(content))
    else:
        told, table = _table(path, content)
    if "period" in table.columns:
        carried_in = _PLAIN.fullmatch(table.notes.get("carried_in", ""))
        listed = _period_list(table, name, more)
        return listed._replace(openings=openings, carried_in=carried_in[0] if carried_in else None)
    if not (name or told):
        raise PaidListError(f"does not contain the payout's name: use --paid NAME={path}")
    payout = _payout(name, told)
    claims = _claims(table, known)
    _check_names(table.rows[: len(claims)], "follower", known, is_csv=not told)
    return PaidList(payout, claims)


def _payout(name: str, told: str) -> str:
    if name and told and name != told:
        raise PaidListError(f"is the list of payout {printable(told[:80])}, not of {name}")
    return arguments.claim_id((name or told).encode("utf-8", "replace"), "payout")


def _json(text: str) -> tuple[str, Table, dict[str, int]]:
    """Return the payout's name, its claims or its owners as a table, and the balances before it."""
    try:
        told = msgspec.json.decode(text, type=_Printed)
    except (msgspec.MsgspecError, RecursionError) as problem:
        raise PaidListError(f"is not what `payout NAME --json` prints: {problem}") from problem
    _check_state(told.state)
    if not told.currency:
        claims = ({"follower": each.follower, "points": str(each.points)} for each in told.claims)
        return told.payout, Table({}, [], [Row(line, each) for line, each in enumerate(claims, 2)]), {}
    shared = {"payout": told.payout, "period": told.period or "", "currency": told.currency}
    shared["serial"] = str(told.serial)
    states = {each.owner: each.state for each in told.payments}
    rows = []
    for line, each in enumerate(told.owners, 2):
        cells = {name: getattr(each, name) for name in ("owner", "name", "account", "amount", "carried")}
        cells |= {
            "state": states.get(each.owner, ""),
            "debt": money_list.debt_after(each.debt, each.earned, each.back_pay),
        }
        rows.append(Row(line, shared | cells, protected=money_list.HEAD))
    openings = {each.owner: exact(each.carried_in) - exact(each.debt) for each in told.owners}
    return told.payout, Table({"period": "period"}, [], rows), openings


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


class _Printed(msgspec.Struct):
    payout: str
    claims: list[_PrintedClaim]
    state: str = ""
    period: str | None = None
    serial: int = 0
    currency: str = ""
    owners: list[_PrintedOwner] = []
    payments: list[_PrintedPayment] = []


def _table(path: Path, content: bytes) -> tuple[str, Table]:
    """Returns the payout's name, or "" if the file's notes do not have it, and the table."""
    try:
        table = parse_table(content, _COLUMNS, _COLUMNS, lenient=True, limits=WHOLE_LEDGER)
    except NoHeaderError as problem:
        required = _OF_PERIOD.keys() - _OPTIONAL
        try:
            table = parse_table(content, _OF_PERIOD, required, lenient=True, limits=WHOLE_LEDGER)
        except NoHeaderError:
            raise problem from None
    for warning in table.warnings:
        logger.warning("%s: %s", path, printable(warning))
    if table.unknown:
        logger.warning("%s: these columns are ignored: %s", path, printable(", ".join(table.unknown)))
    for what in table.notes:
        _check_state(what.removesuffix(" of payout").removesuffix(" payout"))
    return table.notes.get("payout", ""), table


def _check_state(state: str) -> None:
    if state in ("dry run", "undone"):
        raise PaidListError(f"lists a payout that was not made ({state})")


def _claims(table: Table, known: Collection[str]) -> list[tuple[str, int]]:
    """Returns the follower and the points of each row, except for a last row with the total."""
    points_of = number_reader(table, "points", whole=True)
    found: list[tuple[str, int]] = []
    for row in table.rows:
        name = row.cells["follower"].removeprefix("'")
        got = f"line {row.line}: {printable(name[:64]) or 'nobody'} got {row.cells['points'][:40]!r}, which"
        try:
            points = int(points_of(row))
        except ValueError as problem:
            raise PaidListError(f"{got} {problem}") from problem
        is_total = row is table.rows[-1] and name not in known and _SUM.fullmatch(name)
        if is_total and points == sum(each for _, each in found):
            break
        if not _is_name(name):
            raise PaidListError(
                f"line {row.line}: {name[:80] or 'nothing'!r} is not a valid follower id: {_CURE}"
            )
        if not 0 < points <= arguments.MAX_ADJUSTMENT:
            raise PaidListError(f"{got} is not from 1 to {arguments.MAX_ADJUSTMENT:,} points: {_CURE}")
        found.append((name, points))
    return found


def _is_name(text: str) -> bool:
    """Whether a follower can have that name."""
    try:
        arguments.follower_id(text.encode("utf-8", "replace"))
    except RefusedError:
        return False
    return True


def _check_names(rows: Sequence[Row], column: str, known: Collection[str], *, is_csv: bool) -> None:
    """Refuses a name that is listed twice, or that a spreadsheet may have made of another one."""
    listed = Counter(row.cells[column].removeprefix("'") for row in rows)
    doubted = [row for row in rows if _may_be_altered(row, column, is_csv=is_csv)]
    unlisted = {_in_spreadsheet(name): name for name in known if name not in listed} if doubted else {}
    for row in doubted:
        line, name = row.line, row.cells[column]
        other = unlisted.get(_in_spreadsheet(name))
        if other is not None:
            doubt = f"a spreadsheet may have changed {other} to {name}"
        elif name not in known and _MADE_BY_SPREADSHEETS.match(name):
            doubt = f"no {column} {name} is known, and a spreadsheet may have changed the name"
        else:
            continue
        raise PaidListError(f"line {line}: {doubt}: correct it, or write '{name} there if it is right")
    if twice := [name for name, count in listed.items() if count > 1]:
        raise PaidListError(f"{twice[0]} is listed twice: {_CURE}")


def _may_be_altered(row: Row, column: str, *, is_csv: bool) -> bool:
    is_confirmed = column in row.protected or row.cells[column].startswith("'")
    return (is_csv or column in row.values) and not is_confirmed


def _in_spreadsheet(name: str) -> float | str:
    """The same for names that a spreadsheet takes for the same."""
    return float(name) if _NUMBER.fullmatch(name) else name.lower()


# --- the list of a period's payout


def _period_list(table: Table, name: str, known: Known) -> PeriodList:
    rows, is_csv = table.rows, bool(table.separator)
    if (
        rows
        and not (rows[-1].cells["period"] or rows[-1].cells.get("account"))
        and _SUM.fullmatch(rows[-1].cells["owner"])
    ):
        rows = rows[:-1]
    if not rows:
        raise PaidListError("lists no owner, so nothing was paid: restore without this list")
    for row in rows:
        _check_state(row.cells.get("note", "").partition(",")[0])
        _check_period(row, known.periods, is_csv=is_csv)
    told, currency = (_same_in_all(rows, column) for column in ("payout", "currency"))
    period = _same_in_all(rows, "period") if any(row.cells["period"] for row in rows) else ""
    _check_names(rows, "owner", known.owners, is_csv=is_csv)
    amounts, carried = (_amounts(table, rows, column) for column in ("amount", "carried"))
    decimals = _decimals(currency, known.plan, [*amounts, *carried])

    def money(amount: Fraction) -> str:
        return to_money(int(amount * 10**decimals), decimals)

    zero, payments = money(Fraction(0)), []
    for row, paid, kept in zip(rows, amounts, carried, strict=True):
        if any(10**decimals % each.denominator for each in (paid, kept)):
            raise PaidListError(
                f"line {row.line}: an amount has more than the {decimals} decimals of {currency}: "
                f"{_CURE}, or set payouts.currency and payouts.decimals as they were"
            )
        owner, account = _owner(row), _account(row)
        payments.append(
            Payment(
                owner=owner,
                name=row.cells.get("name", "")[:256] or owner,
                account=account,
                account_changed_at=None,
                earned=money(paid + kept),
                back_pay=zero,
                carried_in=zero,
                amount=money(paid),
                carried=money(kept),
                held="" if not kept else "below minimum" if account else "no account",
                debt=money(_amounts(table, [row], "debt")[0]) if row.cells.get("debt") else "0",
            )
        )
    total, all_carried = sum(amounts, Fraction(0)), sum(carried, Fraction(0))
    sums = {"budget": money(total + all_carried), "total": money(total), "carried": money(all_carried)}
    totals = Sums(currency=currency, carried_in=zero, back_pay=zero, remainder=zero, **sums)
    plan = msgspec.json.encode(Plan(currency=currency, decimals=decimals, pool=totals.budget)).decode()
    serial = int(_amounts(table, rows[:1], "serial")[0]) if "serial" in rows[0].cells else 0
    payments.sort(key=lambda each: each.owner)
    return _with_states(PeriodList(_payout(name, told), period, plan, payments, totals, serial), rows)


def _with_states(listed: PeriodList, rows: Sequence[Row]) -> PeriodList:
    """Add the states other than paid. A list from before the export has no states, or only due."""
    states = {_owner(row): state for row in rows if (state := row.cells.get("state", "").lower())}
    if {*states.values()} <= {DUE}:
        return listed._replace(precedes_export=True)
    return listed._replace(unpaid={owner: it for owner, it in states.items() if it in (DUE, RETURNED)})


def _check_period(row: Row, known: Collection[str], *, is_csv: bool) -> None:
    """Refuses what a spreadsheet has made of a period's name, such as Dec-26 or 2026-12-01 of 2026-12."""
    if not (name := row.cells["period"]):  # a payout of what is owed
        return
    is_first_day = name not in known and name.endswith("-01") and name.count("-") == 2
    if not _PERIOD.fullmatch(name) or (is_first_day and _may_be_altered(row, "period", is_csv=is_csv)):
        raise PaidListError(
            f"line {row.line}: a spreadsheet may have changed the period's name to {name[:40]!r}: write the "
            "period after an apostrophe, such as '2026-12, and check the column payout too"
        )


def _same_in_all(rows: Sequence[Row], column: str) -> str:
    first = rows[0].cells[column]
    for row in rows:
        if row.cells[column] != first or not 0 < len(first) <= 256:
            raise PaidListError(f"line {row.line}: all rows must have the same {column}: {_CURE}")
    return first


def _owner(row: Row) -> str:
    owner = row.cells["owner"].removeprefix("'")
    if not _is_name(owner.removeprefix(UNOWNED)):
        raise PaidListError(f"line {row.line}: {owner[:80] or 'nothing'!r} is not a valid owner id: {_CURE}")
    return owner


def _account(row: Row) -> str:
    """Return the row's account, which may become the owner's; "" if it is not a valid one."""
    try:
        account = parse_account(row.cells.get("account", "").removeprefix("'").encode("utf-8", "replace"))
        accounts.verify(account)
    except (RefusedError, ValueError):
        logger.warning("line %d: the account is invalid, so the owner keeps the one in the backup", row.line)
        return ""
    return account


def _amounts(table: Table, rows: Sequence[Row], column: str) -> list[Fraction]:
    number_of, found = number_reader(table, column), []
    for row in rows:
        text = row.cells[column]
        # As `payout` writes it, 5.000 is an amount with three decimals.
        is_plain = table.separator in (",", "") and column not in row.values and _PLAIN.fullmatch(text)
        try:
            found.append(Fraction(text) if is_plain else number_of(row))
        except ValueError as problem:
            raise PaidListError(f"line {row.line}: the {column} {text[:40]!r} {problem}") from problem
        if not 0 <= found[-1] < 10**50:
            raise PaidListError(f"line {row.line}: the {column} {text[:40]!r} is out of range: {_CURE}")
    return found


def _decimals(currency: str, plan: PayoutSettings, amounts: Sequence[Fraction]) -> int:
    """Returns the currency's decimals: as configured, by ISO 4217, or else as many as the amounts need."""
    configured = plan.decimals if (plan.currency or "").upper() == currency.upper() else None
    try:
        return plan_of(PayoutSettings(currency=currency, decimals=configured), "0").decimals
    except ConfigError:
        denominators = {each.denominator for each in amounts}
        return next((n for n in range(36) if not any(10**n % each for each in denominators)), 36)
