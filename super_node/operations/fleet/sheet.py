"""Reads a fleet file and validates all that does not depend on the cluster.

Cells are checked by the ledger's own parsers, so the cluster accepts what passes here. An invalid cell is
recorded as a SheetProblem and then treated as absent, so that one run reports all errors.
"""

from __future__ import annotations

import difflib
import math
import re
from collections.abc import Callable, Collection, Mapping
from fractions import Fraction
from functools import cache
from pathlib import PurePath
from types import MappingProxyType
from typing import NamedTuple
from urllib.parse import quote

import msgspec

from super_node.checks.jsonpath import compile_path
from super_node.clients.accounts import email_warning, verify
from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.enrollment.account_syntax import parse_account, parse_email
from super_node.ledger.enrollment.services import MAX_WEIGHT
from super_node.ledger.enrollment.terms import MAX_CHECKS
from super_node.ledger.measurement.check_parser import mark_secret, parse_check
from super_node.ledger.measurement.check_spelling import url_as_meant
from super_node.ledger.measurement.check_types import BYTE_STREAMS, SECRET_PART, Check
from super_node.operations.fleet import yaml_table
from super_node.operations.fleet.owner_columns import OPTIONAL_COLUMNS
from super_node.operations.fleet.sheet_cells import (
    ADD_SCHEME,
    AMBIGUOUS_COLUMNS,
    COLUMNS,
    EXPLICIT_NAMES,
    OPTION_COLUMNS,
    PLACEHOLDERS,
    SECRET_COLUMNS,
    SPLIT_COLUMNS,
    UNCHANGED,
    Options,
    Values,
    decode,
    has_variable,
    resembles_option,
    split_option,
)
from super_node.raft.text.quantities import parse_number, parse_whole
from super_node.runtime.progress import Progress, begin_step, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import worded
from super_node.tables.encodings import EncodingError
from super_node.tables.numbers import number_reader
from super_node.tables.reader import UNREADABLE, Row, Table, TableError, check_size, column_of, parse_table

STEP = 100  # rows between two reports of progress
_TOTAL = re.compile(r"(grand |sub)?totals?:?|sum:?|summe:?|gesamt:?", re.IGNORECASE)
_DIVIDER = re.compile(r"[-=_*`~–—]{3,}")
_NEAR_MISS = 0.8  # the similarity of "weigth" and "weight" is 0.83, and of "site" and "size" 0.75
_SPREADSHEET_DIGITS = 15  # that a spreadsheet keeps of a number
_MAY_BE_ZERO = ("id", "redirects", "insecure", "weight")  # an id can be a number; a weight has its own error
_COMPUTED_ZERO = (
    'has a formula whose result is 0, as for an empty cell: add &"" to the formula, or type the value'
)
_NOT_TEXT = "is a list or a formula's error: enter text"
_USERINFO = re.compile(r"([^/]*//)([^/?\\]*)@(.*)", re.DOTALL)


class SheetProblem(NamedTuple):
    """An error or a warning, with its fix. `row` is None if it concerns the whole file."""

    row: int | None
    column: str | None
    message: str


class SheetError(Exception):
    """The file cannot be read as a table."""

    def __init__(self, *messages: str) -> None:
        super().__init__(*messages)
        self.problems = [SheetProblem(None, None, message) for message in messages]


class SheetEncodingError(SheetError):
    """The file is not text in the expected encoding."""


class Doubt(NamedTuple):
    """A filled cell of AMBIGUOUS_COLUMNS. error: why it is no valid option, or ""."""

    resembles: bool
    error: str = ""
    is_placeholder: bool = False


_NO_DOUBTS: Mapping[str, Doubt] = MappingProxyType({})


class SheetEntry(msgspec.Struct, gc=False):
    """A row of the file."""

    row: int
    fields: dict[str, str]  # the valid cells of the columns that are no check options, decoded
    options: Options  # the same of the check options; [] for an empty cell
    weight: int | None = None
    bare_check: Check | None = None  # the URL without options
    keeps_credentials: bool = False  # the URL has ${unchanged}@, which `fields` leaves out
    has_invalid_url: bool = False
    keeps_url: bool = False  # another part of the URL is ${unchanged}, for which `fields` has SECRET_PART
    sent_variables: tuple[str, ...] = ()  # which of the columns body and send have a variable
    has_weight: bool = False  # the cell is filled and valid
    whole_send: str = ""  # the cell send as one text
    doubts: Mapping[str, Doubt] = _NO_DOUBTS  # by column
    also: tuple[SheetEntry, ...] = ()  # the follower's further rows, after rows.py has joined them
    position: int | None = None  # of the stored check that the row edits, which only a form knows

    @property
    def rows(self) -> tuple[SheetEntry, ...]:
        """All rows of the follower."""
        return (self, *self.also)

    def options_for(self, scheme: str) -> Options:
        """Return the options for a type of check. In tcp and tls, SEND includes its line breaks."""
        if scheme in BYTE_STREAMS and self.whole_send:
            return self.options | {"send": [(self.whole_send,)]}
        return self.options

    @property
    def url(self) -> str:
        """The URL as the cluster stores it; "" if the row has no valid one."""
        return self.bare_check.url if self.bare_check else ""

    @property
    def connect(self) -> str:
        """CONNECT as the cluster stores it, or ""."""
        uses = self.options.get("connect")
        return str(OPTION_COLUMNS["connect"].parse("CONNECT", as_bytes(uses[0][0]))) if uses else ""


class FleetSheet(msgspec.Struct):
    """A fleet file. `variables`: the names that it uses as ${NAME}."""

    entries: list[SheetEntry] = []
    headers: dict[str, str] = {}  # as typed, by column
    errors: list[SheetProblem] = []
    warnings: list[SheetProblem] = []
    variables: set[str] = set()
    name: str = ""  # of the sheet in an xlsx file
    rivals: Mapping[str, Collection[str]] = {}  # see Table
    explicit: set[str] = set()  # the columns of EXPLICIT_NAMES that cannot hold other data


def read_sheet(
    content: bytes,
    file_name: str,
    variables: Mapping[str, str],
    *,
    sheet_name: str | None = None,
    encoding: str | None = None,
    weight_factor: Fraction | int = 1,
    round_weights: bool = False,
    progress: Progress = quiet,
) -> FleetSheet:
    """Return a fleet file's rows with their errors and warnings. Raises SheetError if it is not a table.

    variables: the values for ${NAME}. The file's author can send them to any URL, so pass only what that
    person may know, and never a node's environment."""
    begin_step(progress, "reading the file")
    table = read_fleet_table(content, file_name, sheet_name, encoding)
    advance = begin_step(progress, "validating", len(table.rows))
    sheet = validate(table, variables, weight_factor, advance, round_weights=round_weights)
    free_in_steps(table.rows)
    return sheet


def parse_factor(text: str) -> Fraction:
    """Return the factor for weights that a user has typed. Raises ValueError."""
    try:
        factor = Fraction(parse_whole(text))
    except ValueError:
        try:
            factor = Fraction(text) if re.fullmatch(r"1[eE][+-]?[0-9]{1,2}", text) else parse_number(text)
        except ValueError as problem:
            raise ValueError(f"{text!r} {problem}") from None
    if factor <= 0:
        raise ValueError(f"must be a positive number such as 100, 0.5 or 1e-9, got {text!r}")
    return factor


def read_fleet_table(
    content: bytes, file_name: str, sheet_name: str | None = None, encoding: str | None = None
) -> Table:
    """Return the table in a CSV, xlsx or YAML file. Only the name's suffix is used. Raises SheetError."""
    try:
        check_size(content)
        if PurePath(file_name).suffix.lower() in yaml_table.SUFFIXES or re.match(rb"followers:\s", content):
            return yaml_table.parse_yaml_table(content)
        return parse_table(
            content,
            COLUMNS,
            ["name"],
            split=SPLIT_COLUMNS,
            tolerated=EXPLICIT_NAMES,
            sheet=sheet_name,
            encoding=encoding,
        )
    except EncodingError as error:
        raise SheetEncodingError(*error.problems) from None
    except TableError as error:
        raise SheetError(*error.problems) from None


def validate(
    table: Table,
    variables: Mapping[str, str],
    weight_factor: Fraction | int = 1,
    advance: Callable[[int], None] = lambda _count: None,
    *,
    round_weights: bool = False,
    can_scale: bool = True,
) -> FleetSheet:
    """Return the table's entries with all errors and warnings. `advance` counts rows.

    can_scale: whether the user can choose a `weight_factor`."""
    sheet = FleetSheet(
        headers=table.columns,
        warnings=[SheetProblem(None, None, message) for message in table.warnings],
        name=table.sheet,
        rivals=table.rivals,
    )
    for column, explicit_name in EXPLICIT_NAMES.items():
        header = table.columns.get(column, "")
        if column_of(header, {explicit_name: ()}):
            sheet.explicit.add(column)
    for header in table.unknown:
        _check_unread_column(sheet, header, table)

    dividers = {row.line for row in table.rows if _DIVIDER.fullmatch("".join(row.cells.values()))}
    if dividers:
        message = f"is skipped as a dividing line: if it is a {follower_noun()}, give it an id"
        sheet.warnings += [SheetProblem(line, None, message) for line in dividers]
        table = table._replace(rows=[row for row in table.rows if row.line not in dividers])

    checked = {row.cells.get("name") or row.cells.get("id") for row in table.rows if row.cells.get("url")}
    if len(checked) > MAX_CHECKS:
        problem = f"{len(checked):,} {follower_noun()}s have a URL"
        raise SheetError(f"{problem}, but the limit is {MAX_CHECKS:,}: split the fleet")

    has_owners = "owner" in table.columns or "owner id" in table.columns
    if not has_owners:
        for column in ("email", "account"):
            if any(row.cells.get(column) for row in table.rows):
                sheet.errors.append(SheetProblem(None, column, "belongs to an owner: add the column owner"))

    reader = _RowReader(sheet, variables, has_owners)
    for row in table.rows:
        sheet.entries.append(reader.entry(row))
        if len(sheet.entries) % STEP == 0:
            advance(STEP)

    _read_weights(table, sheet, weight_factor, round_weights, can_scale)
    return sheet


def _check_unread_column(sheet: FleetSheet, header: str, table: Table) -> None:
    """Add an error if a column may be meant for the cluster, and otherwise a warning that it is ignored."""
    if header.startswith("#"):
        return

    column = column_of(header, COLUMNS)
    if column is not None and column in table.columns:
        read = table.columns[column]
        fix = f"to read {header!r} instead, rename or delete {read!r}"
        message = f"the column {header!r} is ignored, because the {column} is read from {read!r}: {fix}"
        sheet.warnings.append(SheetProblem(None, None, message))
    elif column in EXPLICIT_NAMES:
        message = f"the column {header!r} is one of several for the {column}: keep one"
        sheet.errors.append(SheetProblem(None, None, message))
    elif meant := _near_miss(header, table):
        fix = "rename it, or put # before its name if it has other data"
        message = f"the column {header[:80]!r} is unknown, but resembles {meant!r}: {fix}"
        sheet.errors.append(SheetProblem(None, None, message))
    else:
        sheet.warnings.append(SheetProblem(None, None, f"the column {header[:80]!r} is unknown and ignored"))


def _near_miss(header: str, table: Table) -> str | None:
    """Return the name that a header nearly has, of a column that some row lacks, as one in YAML can."""
    typed = re.sub(r"[(\[].*|[\W_]", "", header[:80].casefold())  # without a unit, as in "weight (GB)"
    similarities = {}
    for column, synonyms in COLUMNS.items():
        for name in (column, *synonyms):
            letters = re.sub(r"\W", "", name)
            has_same_letters = sorted(letters) == sorted(typed)
            similarity = 1.0 if has_same_letters else difflib.SequenceMatcher(None, typed, letters).ratio()
            if similarity >= _NEAR_MISS and any(column not in row.cells for row in table.rows):
                similarities[name] = similarity
    return max(similarities, key=similarities.__getitem__, default=None)


def follower_noun() -> str:
    """Return what a message calls a row's subject."""
    return worded("follower", page="service")


def reason(error: RefusedError | ValueError) -> str:
    """Return a parser's message without the error code."""
    return str(error.error if isinstance(error, RefusedError) else error).removeprefix("ERR ")


def as_bytes(text: str) -> bytes:
    """Return text for a parser of the ledger, which rejects the surrogates that an environment can have."""
    return text.encode("utf-8", "surrogatepass")


def _label(raw: bytes) -> str:
    try:
        return arguments.label(raw, "the name")
    except RefusedError as error:
        fix = f"use one line of at most {arguments.MAX_NAME_BYTES} bytes, without tabs"
        raise ValueError(f"{reason(error)}: {fix}") from None


def _account(raw: bytes) -> str:
    account = parse_account(raw)
    verify(account)
    return account


def _optional_detail(row: Row, column: str) -> str:
    cell = row.cells[column]
    if cell and not row.cells.get("owner") and not row.cells.get("owner id"):
        raise ValueError("belongs to an owner: enter the row's owner, or clear this cell")
    return OPTIONAL_COLUMNS[column].parse(as_bytes(decode(column, cell)))


class _RowReader:
    def __init__(self, sheet: FleetSheet, variables: Mapping[str, str], has_owners: bool) -> None:
        self._sheet = sheet
        self._variables = variables
        self._has_owners = has_owners
        self._parsers: dict[str, Callable[[bytes], str]] = {
            "name": _label,
            "id": arguments.outside_id,
            "group": _label,
            "owner": _label,
            "owner id": arguments.owner_id,
            "email": parse_email,
            "account": cache(_account),
        }
        self._option = cache(self._parse_option)

    def entry(self, row: Row) -> SheetEntry:
        entry = SheetEntry(row.line, {}, {})
        for column, cell in row.cells.items():
            try:
                if column in row.zeros and column not in _MAY_BE_ZERO:
                    raise ValueError(_COMPUTED_ZERO)
                if column in OPTIONAL_COLUMNS:
                    entry.fields[column] = _optional_detail(row, column)
                elif column in OPTION_COLUMNS:
                    self._read_option(entry, row, column)
                elif column == "url":
                    self._read_url(entry, url_as_meant(cell))
                elif column != "weight":
                    entry.fields[column] = cell and self._parsers[column](as_bytes(decode(column, cell)))
            except (RefusedError, ValueError) as error:
                self._reject(entry, column, reason(error))
                entry.has_invalid_url |= column == "url"
        self._warn_of_emails(entry)
        cells = row.cells
        if not cells.get("name") and not cells.get("id"):
            self._reject(entry, "name", f"is empty: give the {follower_noun()}'s name, or delete the row")
        elif entry.fields.get("name") == "" and not cells.get("id"):
            self._reject(entry, "name", f"has only spaces: give the {follower_noun()} a name")
        elif _TOTAL.fullmatch(cells.get("name", "")) and not cells.get("url") and not cells.get("id"):
            self._reject(entry, "name", "looks like a row of totals: delete the row, or give it an id")
        if self._has_owners and not cells.get("owner") and not cells.get("owner id"):
            for column in filter(cells.get, ("email", "account")):
                self._reject(entry, column, "belongs to an owner: enter the row's owner, or clear this cell")
        return entry

    def _warn_of_emails(self, entry: SheetEntry) -> None:
        for column in ("email", "account"):
            if warning := email_warning(entry.fields.get(column, "")):
                self._sheet.warnings.append(SheetProblem(entry.row, column, warning))

    def _reject(self, entry: SheetEntry, column: str, message: str) -> None:
        self._sheet.errors.append(SheetProblem(entry.row, column, message))

    def _read_option(self, entry: SheetEntry, row: Row, column: str) -> None:
        """Store a check option in the entry. In an ambiguous column, an error is only recorded as a Doubt."""
        cell = row.cells[column]
        if column == "status" and "." in row.values.get(column, ""):  # the format may hide the decimals
            cell = row.values[column]

        if column in ("body", "send") and has_variable(cell):
            entry.sent_variables += (column,)

        is_ambiguous = column in AMBIGUOUS_COLUMNS
        if is_ambiguous and cell.lower() in PLACEHOLDERS and (column, cell) != ("insecure", "-"):
            entry.options[column] = []
            entry.doubts = {**entry.doubts, column: Doubt(resembles=False, is_placeholder=True)}
            return

        error = ""
        try:
            entry.options[column] = self._option(column, cell) if cell else []
        except (RefusedError, ValueError) as refused:
            if not is_ambiguous:
                raise
            error = _NOT_TEXT if cell == UNREADABLE else reason(refused)

        if is_ambiguous and (error or entry.options[column]):
            entry.doubts = {**entry.doubts, column: Doubt(resembles_option(column, cell), error)}
        elif column == "send" and cell:
            entry.whole_send = decode(column, cell, self._variable)

    def _read_url(self, entry: SheetEntry, cell: str) -> None:
        """Store a URL in the entry, with its variables replaced. Raises RefusedError or ValueError."""
        if url_parts := _USERINFO.fullmatch(cell):
            scheme, userinfo, rest = url_parts.groups()
        else:
            scheme = ""
            userinfo = ""
            rest = cell

        entry.keeps_credentials = userinfo == UNCHANGED
        entry.keeps_url = UNCHANGED in rest.replace("$${", "")

        if userinfo and not entry.keeps_credentials:  # a password may contain # / ? or @
            userinfo = decode("url", userinfo, lambda name: quote(as_bytes(self._variable(name)), safe=":"))
            userinfo += "@"
        else:
            userinfo = ""

        url = decode("url", scheme, self._url_secret) + userinfo + decode("url", rest, self._url_secret)
        if url and ":/" not in url:
            raise ValueError(f"invalid URL: {ADD_SCHEME}")
        entry.bare_check = parse_check(as_bytes(url), []) if url else None
        entry.fields["url"] = url

    def _url_secret(self, name: str) -> str:
        return SECRET_PART if f"${{{name}}}" == UNCHANGED else mark_secret(self._variable(name))

    def _parse_option(self, column: str, cell: str) -> list[Values]:
        option, uses = OPTION_COLUMNS[column], []
        variables = self._variable if column in SECRET_COLUMNS else _no_variable
        for typed in split_option(column, cell):
            is_kept = column == "header" and typed[1] == UNCHANGED
            values = typed if is_kept else tuple(decode(column, each, variables) for each in typed)
            option.parse(column.upper(), *map(as_bytes, values))
            if "path" in option.values:
                compile_path(values[0])
            uses.append(values)
        return uses

    def _variable(self, name: str) -> str:
        if f"${{{name}}}" == UNCHANGED:
            raise ValueError(f"{UNCHANGED} can replace only a header's whole value, or a secret in the URL")
        if not self._variables.get(name):
            raise ValueError(
                worded(
                    f"the environment variable {name} is not set, or is empty: set it",
                    page=f"has the variable ${{{name}}}, which does not work in a browser: enter the value "
                    f"itself, in a URL as {{secret:VALUE}}, or {UNCHANGED} to keep a stored secret",
                )
            )
        self._sheet.variables.add(name)
        return self._variables[name]


def _no_variable(name: str) -> str:
    raise ValueError(
        f"only {', '.join(SECRET_COLUMNS)} support variables: write $${{{name}}} for literal text"
    )


def _read_weights(
    table: Table, sheet: FleetSheet, factor: Fraction | int, rounded: bool, can_scale: bool
) -> None:
    """Give each entry its weight, multiplied by `factor`, and then rounded if asked. An empty cell is 1."""
    option = worded("--scale-weights", page="the upload option “Weight factor”")
    if factor != 1 and "weight" not in table.columns:
        sheet.errors.append(SheetProblem(None, None, f"has no column weight: add it, or omit {option}"))

    cells = _parse_weight_cells(table, sheet, factor)
    numbers = {number for _, _, number in cells}
    fix = "enter a whole number, such as 2"
    if can_scale:
        fix = _how_to_scale(set(map(Fraction, numbers or {1})), option)
    scaled = f" after {option}" if factor != 1 else ""

    for entry, cell, number in cells:
        weight: Fraction | int = factor * number
        if rounded:
            weight = math.floor(weight + Fraction(1, 2))

        if weight > MAX_WEIGHT:
            problem = f"exceeds {MAX_WEIGHT:,}{scaled}: {fix}"
        elif weight == 0:
            problem = f"is rounded to 0: raise {option}, or remove the row"
        elif weight.denominator != 1:
            problem = f"is not an integer{scaled}: {fix}"
        else:
            entry.weight = int(weight)
            entry.has_weight = bool(cell)
            continue
        sheet.errors.append(SheetProblem(entry.row, "weight", f"{cell[:40]!r} {problem}"))


def _parse_weight_cells(
    table: Table, sheet: FleetSheet, factor: Fraction | int
) -> list[tuple[SheetEntry, str, Fraction | int]]:
    """Return the entry, the text and the unscaled number of each valid weight. Add errors to the sheet."""
    read_number = number_reader(table, "weight")
    weighted_rows = [row for row in table.rows if row.cells.get("weight")]
    weighted_names = {row.cells["name"] for row in weighted_rows if row.cells.get("name")}
    weighted_ids = {row.cells["id"] for row in weighted_rows if row.cells.get("id")}

    number_cache: dict[object, Fraction | int] = {}
    cells = []
    for row, entry in zip(table.rows, sheet.entries, strict=True):
        cell = row.cells.get("weight")
        if cell is None:
            continue
        if not cell:
            is_further = row.cells.get("name") in weighted_names or row.cells.get("id") in weighted_ids
            if is_further and factor.denominator > 1:  # another row has the weight, and 1 could not be scaled
                continue

        key = (cell, row.values.get("weight"))
        try:
            if key not in number_cache:
                parsed = read_number(row) if cell else Fraction(1)
                number_cache[key] = int(parsed) if parsed.denominator == 1 else parsed  # an int is faster
            number = number_cache[key]
            if number <= 0:
                raise ValueError(f"is out of range: use a weight from 1 to {MAX_WEIGHT:,}")
            cells.append((entry, cell, number))
        except ValueError as error:
            sheet.errors.append(SheetProblem(row.line, "weight", f"{cell[:40]!r} {error}"))
    return cells


def _how_to_scale(numbers: Collection[Fraction], option: str) -> str:
    """Return the advice that makes valid weights of these positive numbers: exact weights if possible."""
    needed, largest = math.lcm(*(each.denominator for each in numbers)), max(numbers)
    if needed * largest <= MAX_WEIGHT:
        return f"use {option} {needed}" if needed > 1 else f"omit {option}"
    # Not up to the limit: stakes can then grow a thousandfold under the same factor.
    exponent = _SPREADSHEET_DIGITS - 1 - math.floor(math.log10(largest))
    return f"use {option} 1e{exponent} " + worded("--round-weights", page="with “Round weights”")
