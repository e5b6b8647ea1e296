"""Compares the check in a row with the follower's current check, without showing a secret of either."""

from __future__ import annotations

from typing import Any, NamedTuple

from super_node.commands import RefusedError
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_types import PRIVATE_FIELDS, TYPES, Check
from super_node.operations.fleet.cells import SECRET_COLUMNS, UNCHANGED, Values, join_option, options_of
from super_node.operations.fleet.roster import Follower
from super_node.operations.fleet.sheet import Entry, as_bytes, reason
from super_node.runtime.rules import NEWEST
from super_node.runtime.wording import worded

HIDDEN = "(not shown)"
_SECRET_FIELDS = ("headers", "credentials", "secrets_lost")

Fields = dict[str, tuple[Any, Any]]  # the old and the new value, by column. None: there is none


class CheckError(Exception):
    """The row's cells, together with what the file leaves unchanged, are no valid check."""

    def __init__(self, column: str, message: str) -> None:
        super().__init__(message)
        self.column = column


class CheckChange(NamedTuple):
    """`words` end a FOLLOWER SET, and are empty if nothing changes. `check` lacks kept secrets."""

    check: Check | None
    words: list[str]
    fields: Fields


def check_change(entry: Entry, current: Follower) -> CheckChange:
    """Return how the row changes the follower's check. Raises CheckError."""
    url, before = entry.fields.get("url", current.url), current.check or {}
    if not url:
        if column := next(filter(entry.options.get, entry.options), None):
            raise CheckError(column, f"requires a URL: add one, or {_clear()}")
        if not before:
            return CheckChange(None, [], {})
        return CheckChange(None, ["CHECK", "OFF"], {"url": (PRIVATE_FIELDS["url"](current.url), None)})
    old_options = options_of(before)
    options = {column: uses for column, uses in (old_options | entry.options).items() if uses}
    bare = entry.bare_check or Check(url)
    if options:
        _refuse_foreign_options(entry, bare.target.scheme, options)
    keeps = _keeps_secrets(entry, bare, options.get("header", []), before)
    if keeps:
        _parse(url, options | {"header": [(name, "x") for name, _ in options.pop("header", [])]})
    check = _parse(url, options) if options else bare
    shown = check.shown(NEWEST)
    if keeps:
        shown |= {field: before[field] for field in _SECRET_FIELDS}
    same_secrets = keeps or check.secrets_digest(current.id) == current.secrets
    if shown == before and same_secrets:
        return CheckChange(check, [], {})
    fields = _shown_changes(entry, before, shown)
    if not same_secrets and not fields.keys() & {"header", "credentials"}:
        fields["secrets"] = (HIDDEN, HIDDEN)
    return CheckChange(check, ["KEEPSECRETS"] * keeps + ["CHECK", url, *_words(options)], fields)


def _clear() -> str:
    return worded("clear this cell", page="remove this value")


def _words(options: dict[str, list[Values]]) -> list[str]:
    return [word for column, uses in options.items() for values in uses for word in (column.upper(), *values)]


def _parse(url: str, options: dict[str, list[Values]]) -> Check:
    try:
        return parse_check(as_bytes(url), [as_bytes(word) for word in _words(options)])
    except RefusedError as error:
        named = (word.lower() for word in reason(error).split() if word.isupper())
        raise CheckError(next((each for each in named if each in options), "url"), reason(error)) from None


def _refuse_foreign_options(entry: Entry, scheme: str, options: dict[str, list[Values]]) -> None:
    for column in options:
        if column.upper() not in TYPES[scheme].options:
            fix = _clear()
            if column not in entry.options:
                fix = f"add an empty column {column} to remove it from the current check"
            raise CheckError(column, f"{scheme}:// does not support the option {column}: {fix}")


def _keeps_secrets(entry: Entry, bare: Check, headers: list[Values], before: dict[str, Any]) -> bool:
    """Return whether the row keeps the stored secrets. KEEPSECRETS keeps either all of them or none."""
    had_credentials = bool(before.get("credentials"))
    keeps_credentials = entry.keeps_credentials or ("url" not in entry.fields and had_credentials)
    kept = [name for name, value in headers if value == UNCHANGED]
    if not kept and not keeps_credentials:
        return False
    column = "header" if kept else "url"
    if not had_credentials and not before.get("headers"):
        fix = worded("use a variable like ${TOKEN}", page="enter the value itself")
        raise CheckError(column, f"the cluster has no secret for {UNCHANGED}: {fix}")
    if TYPES[bare.target.scheme].web and not bare.has_origin_of(before["url"]):
        raise CheckError(
            "url",
            "changes the scheme, host or port, and stored secrets are not sent to a new address: enter them "
            + worded(
                "again, as in ${TOKEN}, or remove them with an empty cell in the column header",
                page=f"again in place of {UNCHANGED}, or remove them",
            ),
        )
    if (
        len(kept) < len(headers)
        or bare.credentials is not None
        or keeps_credentials != had_credentials
        or sorted(map(str.lower, kept)) != sorted(map(str.lower, before["headers"]))
        or not TYPES[bare.target.scheme].web
    ):
        stored = [f"the header {name}" for name in before["headers"]] + ["credentials"] * had_credentials
        raise CheckError(
            column,
            f"a check's secrets are kept or replaced together, and this one has {', '.join(stored)}: in "
            f"the URL and the headers, either write {UNCHANGED} for exactly these, or enter all values",
        )
    return True


def _shown_changes(entry: Entry, before: dict[str, Any], after: dict[str, Any]) -> Fields:
    fields: Fields = {}
    if before.get("url") != after["url"]:
        hide_query = PRIVATE_FIELDS["url"]
        old = (HIDDEN if entry.secret_url else hide_query(before["url"])) if before else None
        fields["url"] = (old, hide_query(entry.secret_url or after["url"]))
    if before.get("credentials", 0) != after["credentials"]:
        fields["credentials"] = (None, HIDDEN) if after["credentials"] else (HIDDEN, None)
    old_options, new_options = options_of(before), options_of(after)
    for column in old_options | new_options:
        if (old_uses := old_options.get(column)) != (new_uses := new_options.get(column)):
            fields[column] = (_shown_option(column, old_uses), _shown_option(column, new_uses))
    return fields


def _shown_option(column: str, uses: list[Values] | None) -> str | None:
    if uses is None:
        return None
    if column == "header":
        return ", ".join(name for name, _ in uses)
    return HIDDEN if column in SECRET_COLUMNS else join_option(column, uses)
