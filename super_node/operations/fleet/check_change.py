"""Compares the checks in a follower's rows with its current checks, without showing a secret of either."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations
from typing import Any, NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.roster import own_digest
from super_node.ledger.measurement.check_parser import MAX_ENDPOINTS, parse_change, parse_check
from super_node.ledger.measurement.check_spelling import conditions_as_meant, mistakes
from super_node.ledger.measurement.check_types import PRIVATE_FIELDS, SECRET_PART, TYPES, Check, Endpoint
from super_node.operations.fleet.pairing import (
    Pair,
    StoredCheck,
    current_check,
    differing,
    pair,
    stored_checks,
)
from super_node.operations.fleet.sheet import SheetEntry, SheetProblem, as_bytes, follower_noun, reason
from super_node.operations.fleet.sheet_cells import (
    SECRET_COLUMNS,
    UNCHANGED,
    Options,
    Values,
    join_option,
    options_of,
)
from super_node.runtime.wording import worded

HIDDEN = "(not shown)"
COUNT = "checks"  # the field for their number, if there are or were several
_hide_query = PRIVATE_FIELDS["url"]

Fields = dict[str, tuple[Any, Any]]  # the old and the new value, by column. None: there is none


class CheckError(Exception):
    """The row's cells, together with what the file leaves unchanged, are no valid check."""

    def __init__(self, row: SheetEntry, column: str, message: str) -> None:
        super().__init__(message)
        self.problem = SheetProblem(row.row, column, message)


class CheckChange(NamedTuple):
    """How a follower's checks change."""

    check: Check | None  # without the secrets that are kept
    arguments: list[str]  # of the option CHECK of FOLLOWER SET; empty if nothing changes
    fields: Fields
    keeps_secrets: bool = False  # of the first endpoint
    rows: tuple[int, ...] = ()  # of the endpoints that `arguments` set


class _Wanted(NamedTuple):
    """A row's check. `endpoint` and `arguments` lack kept secrets, which are those of `source`."""

    row: SheetEntry
    stored: StoredCheck | None
    endpoint: Check
    arguments: list[str]
    source: StoredCheck | None
    options: Options
    digest: str | None


def check_change(entry: SheetEntry, current: ListedFollower) -> CheckChange:
    """Return how a follower's rows change its checks. Raises CheckError."""
    if plain := _plain_change(entry, current):
        return plain

    rows = _rows_as_meant(entry, current)
    stored = stored_checks(current)
    if len(stored) >= max(2, len(rows)) and all("url" not in row.fields for row in rows):
        _refuse_changes_without_url(rows, stored)
        return CheckChange(current_check(current), [], {})
    if entry.also:
        _require_urls(rows)
    elif not entry.fields.get("url", current.url):
        return _removal(entry, current)

    wanted = [
        _wanted(paired, position, stored, current) for position, paired in enumerate(pair(rows, stored))
    ]
    arguments = _joined_arguments(wanted)
    check = _together(wanted, arguments) if entry.also else wanted[0].endpoint

    fields = _all_changes(wanted, stored)
    if current.check and current.check.secrets_lost and not any(new.source for new in wanted):
        fields = fields or {"secrets": (HIDDEN, HIDDEN)}
    if not fields:
        return CheckChange(check, [], {})

    for new in wanted:
        _refuse_mistakes(new)
    keeps_secrets = wanted[0].source is not None
    return CheckChange(check, arguments, fields, keeps_secrets, tuple(new.row.row for new in wanted))


def _removal(entry: SheetEntry, current: ListedFollower) -> CheckChange:
    """Return the change for a row without a URL. Raises CheckError."""
    for column, uses in entry.options.items():
        if uses:
            raise CheckError(entry, column, f"requires a URL: add one, or {_clear()}")
    if current.check is None:
        return CheckChange(None, [], {})

    fields: Fields = {"url": (_hide_query(current.url), None)}
    return CheckChange(None, ["OFF"], fields | _count(len(current.checks), 0))


def _joined_arguments(wanted: Sequence[_Wanted]) -> list[str]:
    """Return the arguments of CHECK for all of a follower's rows."""
    arguments = list(wanted[0].arguments)
    for further in wanted[1:]:
        arguments.append("AND")
        if further.source:
            arguments.append("KEEPSECRETS")
        arguments += further.arguments
    return arguments


def _rows_as_meant(entry: SheetEntry, current: ListedFollower) -> Sequence[SheetEntry]:
    """Rewrite the conditions that are new, so that an export applies without a change."""
    if not any(row.options.get("json") for row in entry.rows):
        return entry.rows

    check = current_check(current)
    endpoints = check.endpoints if check else ()
    stored = {condition for endpoint in endpoints for condition in endpoint.comparisons}

    rows = []
    for row in entry.rows:
        typed = row.options.get("json")
        meant = {"json": conditions_as_meant(typed, stored)} if typed else {}
        rows.append(msgspec.structs.replace(row, options=row.options | meant))
    return rows


def _refuse_mistakes(new: _Wanted) -> None:
    """Refuse a check that a probe would misread, or that would show the value of a variable."""
    for option, mistake in mistakes(new.endpoint):
        raise CheckError(new.row, option.lower(), mistake)

    keeps_url = new.source is not None and new.source.endpoint.secret_url is not None
    if SECRET_PART in new.endpoint.probed_url and not keeps_url:
        raise CheckError(new.row, "url", f"{SECRET_PART} hides a secret: give the secret, or {UNCHANGED}")

    for column in new.row.sent_variables:
        if column in _changes(new):
            message = (
                f"has a variable, but everyone who can read the {follower_noun()} would see its value: "
                "move a key to the column header or url, or write a text that is no secret into the cell"
            )
            raise CheckError(new.row, column, message)


def _plain_change(entry: SheetEntry, current: ListedFollower) -> CheckChange | None:
    """Return the change for a bare URL that is new or unchanged. Most rows of a large file end here."""
    check = entry.bare_check
    if not check or check.has_secrets or entry.keeps_credentials or entry.also or any(entry.options.values()):
        return None
    if SECRET_PART in check.url or any(mistakes(check)):
        return None
    if current.check is None:
        fields: Fields = {"url": (None, _hide_query(check.url))}
        return CheckChange(check, [entry.fields["url"]], fields, rows=(entry.row,))

    values_in_use = list(filter(None, msgspec.structs.astuple(current.check)))
    if values_in_use == [check.url]:
        return CheckChange(check, [], {})
    return None


def _refuse_changes_without_url(rows: Sequence[SheetEntry], stored: Sequence[StoredCheck]) -> None:
    """Refuse a row that would change one of several checks, but has no URL to identify that check."""
    for row in rows:
        differences = [differing(row, stored_check) for stored_check in stored]
        columns = min(differences, key=len)
        if any(value != UNCHANGED for _, value in row.options.get("header", [])):
            columns.append("header")

        if columns:
            fix = "add the column url, and a row for each check"
            raise CheckError(row, columns[0], f"this {follower_noun()} has {len(stored)} checks: {fix}")


def _require_urls(rows: Sequence[SheetEntry]) -> None:
    """Refuse several rows of one follower if a row lacks a URL, or if there are too many rows."""
    for row in rows:
        if not row.url:
            first = rows[0]
            duplicate = rows[1] if row is first else row
            column = "name" if duplicate.fields.get("name") else "id"
            fix = "rename or delete one row, or give each row the URL of one check"
            raise CheckError(duplicate, column, f"is also the {column} in row {first.row}: {fix}")

    if len(rows) > MAX_ENDPOINTS:
        message = f"a {follower_noun()} can have at most {MAX_ENDPOINTS} checks, but has {len(rows):,} rows"
        raise CheckError(rows[MAX_ENDPOINTS], "name", f"{message}: rename or delete some")


def _wanted(paired: Pair, position: int, stored: Sequence[StoredCheck], current: ListedFollower) -> _Wanted:
    """Return a row's check, with the options and secrets that it inherits. Raises CheckError."""
    row, old, is_guess = paired
    if is_guess:
        raise CheckError(
            row,
            "url",
            "it is unclear which stored check this row continues, and so which options and secrets it keeps: "
            "change one row at a time, or give all columns of an export and the secrets",
        )

    url = row.fields.get("url", current.url)
    bare_check = row.bare_check or Check(url)
    scheme = bare_check.target.scheme

    old_options = old.options if old else {}
    merged_options = old_options | row.options_for(scheme)
    options = {column: uses for column, uses in merged_options.items() if uses}
    _refuse_foreign_options(row, scheme, options)
    check = _parse(row, url, _with_short_headers(options)) if options else bare_check

    source = _source(paired, check, options.get("header", []), stored)
    if source is None:
        shown_options = options_of(check) if options else {}
        digest = own_digest(check, current.id)
    else:
        if options.pop("header", None):
            check = _parse(row, url, options)

        # The ledger makes its own choice of the check whose secrets are kept.
        if len(stored) > 1 and (before := current_check(current)):
            chosen = before.source_of_secrets(check, position)
            for endpoint, stored_check in zip(before.endpoints, stored, strict=True):
                if endpoint is chosen and stored_check.digest != source.digest:
                    raise _unclear_secrets(row)

        kept_headers = {column: uses for column, uses in source.options.items() if column == "header"}
        shown_options = options_of(check) | kept_headers
        digest = source.digest

    return _Wanted(
        row=row,
        stored=old,
        endpoint=check,
        arguments=[url, *_option_arguments(options)],
        source=source,
        options=shown_options,
        digest=digest,
    )


def _with_short_headers(options: Options) -> Options:
    """The text ${unchanged} must not count against the size limit."""
    headers = options.get("header", [])
    return options | {"header": [(name, "x" if value == UNCHANGED else value) for name, value in headers]}


def _together(wanted: Sequence[_Wanted], arguments: list[str]) -> Check:
    """Return the check of several rows. Duplicates that the cluster has may stay, so an export applies."""
    in_file_order = sorted(wanted, key=lambda check: check.row.row)
    for earlier, later in combinations(in_file_order, 2):
        is_same = (
            earlier.endpoint.target == later.endpoint.target
            and earlier.options == later.options
            and earlier.digest == later.digest
        )
        if is_same and (_changes(earlier) or _changes(later)):
            number = earlier.row.row
            if later.row.position is not None:
                raise CheckError(later.row, "url", f"repeats check {number}: change or remove one")
            message = f"is also the name in row {number}, with the same check: rename or delete one row"
            raise CheckError(later.row, "name", message)

    try:
        return parse_change([as_bytes(argument) for argument in arguments])[0]
    except RefusedError as error:
        raise CheckError(wanted[-1].row, "url", reason(error)) from None


def _clear() -> str:
    return worded("clear this cell", page="remove this value")


def check_arguments(check: Check | None) -> list[str]:
    """Return the arguments of CHECK that set a check without secrets, or that remove the check."""
    if check is None:
        return ["OFF"]

    arguments = []
    for endpoint in check.endpoints:
        arguments += ["AND", endpoint.url, *_option_arguments(options_of(endpoint))]
    return arguments[1:]


def _option_arguments(options: Options) -> list[str]:
    arguments = []
    for column, uses in options.items():
        for position, values in enumerate(uses):
            if position > 0 and column == "text":
                arguments.append("AND")
            arguments += [column.upper(), *values]
    return arguments


def _parse(row: SheetEntry, url: str, options: Options) -> Check:
    try:
        return parse_check(as_bytes(url), [as_bytes(argument) for argument in _option_arguments(options)])
    except RefusedError as error:
        named = (word.lower() for word in reason(error).split() if word.isupper())
        raise CheckError(row, next(filter(options.get, named), "url"), reason(error)) from None


def _refuse_foreign_options(row: SheetEntry, scheme: str, options: Options) -> None:
    for column in options:
        if column.upper() not in TYPES[scheme].options:
            fix = _clear()
            if column not in row.options:
                fix = f"add an empty column {column} to remove it from the current check"
            raise CheckError(row, column, f"{scheme}:// does not support the option {column}: {fix}")


def _source(
    paired: Pair, check: Check, headers: list[Values], stored: Sequence[StoredCheck]
) -> StoredCheck | None:
    """Return the check whose secrets the row keeps, if any. KEEPSECRETS keeps all of a check's secrets."""
    row, old, _ = paired
    keeps_credentials = row.keeps_credentials or ("url" not in row.fields and _has_credentials(old))
    keeps_url = row.keeps_url or ("url" not in row.fields and _has_secret_url(old))
    kept_headers = [name for name, value in headers if value == UNCHANGED]
    if not kept_headers and not keeps_credentials and not keeps_url:
        return None

    column = "header" if kept_headers else "url"
    if old and old.endpoint.has_secrets:
        candidates = [old]
    else:  # a copy of a row may share that row's secrets
        candidates = [stored_check for stored_check in stored if stored_check.endpoint.has_secrets]
    if not candidates:
        fix = worded("use a variable like ${TOKEN}", page="enter the value itself")
        raise CheckError(row, column, f"the cluster has no secret for {UNCHANGED}: {fix}")

    allowed = [candidate for candidate in candidates if check.may_get_secrets_of(candidate.endpoint)]
    if not allowed:
        raise _other_server(row, check, [candidate.endpoint for candidate in candidates])
    if len({candidate.digest for candidate in allowed}) > 1:
        raise _unclear_secrets(row)

    source = allowed[0]
    stored_headers = [name for name, _ in source.endpoint.headers]
    had_credentials = _has_credentials(source)
    if (
        len(kept_headers) < len(headers)
        or check.credentials is not None
        or check.secret_url is not None
        or keeps_credentials != had_credentials
        or keeps_url != _has_secret_url(source)
        or sorted(map(str.lower, kept_headers)) != sorted(map(str.lower, stored_headers))
    ):
        secrets = [f"the header {name}" for name in stored_headers]
        if had_credentials:
            secrets.append("credentials")
        if _has_secret_url(source):
            secrets.append("a secret part in its URL")
        raise CheckError(
            row,
            column,
            f"a check's secrets are kept or replaced together, and this one has {', '.join(secrets)}: in "
            f"the URL and the headers, either write {UNCHANGED} for exactly these, or enter all values",
        )
    return source


def _has_credentials(check: StoredCheck | _Wanted | None) -> bool:
    return check is not None and check.endpoint.credentials is not None


def _has_secret_url(check: StoredCheck | None) -> bool:
    return check is not None and check.endpoint.secret_url is not None


def _other_server(row: SheetEntry, check: Check, with_secrets: Sequence[Endpoint]) -> CheckError:
    """Return the error for a row that would send stored secrets to another server."""
    same_origin = next((endpoint for endpoint in with_secrets if check.has_origin_of(endpoint.url)), None)
    if same_origin and same_origin.secret_url is not None and same_origin.url != check.url:
        change = "a URL that has a secret part"
        column = "url"
    elif same_origin:
        change = "which server may answer"
        if check.connect != same_origin.connect:
            column = "connect"
        elif check.insecure:
            column = "insecure"
        else:
            column = "pin"
    else:
        change = "the scheme, host or port"
        column = "url"

    fix = worded(
        "again, as in ${TOKEN}, or remove them with an empty cell in the column header",
        page=f"again in place of {UNCHANGED}, or remove them",
    )
    message = f"changes {change}, and stored secrets are not sent to a new address: enter them {fix}"
    return CheckError(row, column, message)


def _unclear_secrets(row: SheetEntry) -> CheckError:
    problem = "several checks have different secrets for this server"
    return CheckError(row, "url", f"{problem}: enter this check's secrets, or make one change at a time")


def _count(old: int, new: int) -> Fields:
    return {COUNT: (old or None, new or None)} if old != new and max(old, new) > 1 else {}


def _all_changes(wanted: Sequence[_Wanted], stored: Sequence[StoredCheck]) -> Fields:
    """Return the changed fields of all checks. The first check's fields have the names of their columns."""
    fields = _count(len(stored), len(wanted))
    for number, new in enumerate(wanted, 1):
        prefix = f"check {number} " if number > 1 else ""
        for name, difference in _changes(new).items():
            fields[prefix + name] = difference

    kept_positions = {new.stored.position for new in wanted if new.stored}
    for old in stored:
        if old.position not in kept_positions:
            has_secret_url = any(new.endpoint.secret_url for new in wanted)
            url = HIDDEN if has_secret_url else _hide_query(old.endpoint.url)
            fields[f"former check {old.position + 1}"] = (url, None)
    return fields


def _changes(new: _Wanted) -> Fields:
    fields: Fields = {}
    old, secret_url = new.stored, new.endpoint.secret_url
    if old is None or old.endpoint.url != new.endpoint.url:
        # The former URL may show what is a secret from now on.
        before = old and (HIDDEN if secret_url else _hide_query(old.endpoint.url))
        fields["url"] = (before, _hide_query(new.endpoint.url))
    if _has_credentials(old) != _has_credentials(new.source or new):
        fields["credentials"] = (HIDDEN, None) if _has_credentials(old) else (None, HIDDEN)
    old_options = old.options if old else {}
    for column in old_options | new.options:
        if (old_uses := old_options.get(column)) != (new_uses := new.options.get(column)):
            fields[column] = (_shown_option(column, old_uses), _shown_option(column, new_uses))
    if old and old.digest != new.digest and not fields.keys() & {"header", "credentials"}:
        fields["secrets"] = (HIDDEN, HIDDEN)
    return fields


def _shown_option(column: str, uses: list[Values] | None) -> str | None:
    if uses is None:
        return None
    if column == "header":
        return ", ".join(name for name, _ in uses)
    return HIDDEN if column in SECRET_COLUMNS else join_option(column, uses).replace("\n", " AND ")
