"""The columns of a fleet file, and the notation of its cells in both directions.

    ${NAME}       an environment variable, in SECRET_COLUMNS
    ${unchanged}  a header value or a URL's credentials that the cluster already has
    $${           a literal ${
    ${"text"}     a JSON string, for text that a cell cannot hold, such as a leading space
    \\r \\n \\t \\\\   in the column send

No error repeats a cell of SECRET_COLUMNS.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from typing import Any

from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS
from super_node.ledger.measurement.check_options import OPTIONS

_OPTION_SYNONYMS = {
    "status": ("status code", "http status", "expected status"),
    "text": ("keyword", "contains"),
    "within": ("within ms",),
    "cert": ("cert days", "certificate days"),
    "header": ("headers",),
}
OPTION_COLUMNS = {name.lower(): option for name, option in OPTIONS.items()}
COLUMNS: dict[str, tuple[str, ...]] = {
    "name": ("follower", "service", "gateway", "node", "follower name", "service name", "gateway name"),
    "url": ("endpoint", "link", "check", "check url", "health check"),
    "owner": ("owner name", "operator"),
    "email": ("e-mail", "mail", "email address", "e-mail address", "owner email", "owner e-mail"),
    "account": ("iban", "wallet", "paypal", "wallet address", "bank account", "payment account"),
    # Each name says whose it is: a column "country" or "address" may describe the service.
    "account holder": ("account holder name", "bank account holder", "iban holder", "payee name"),
    "owner street": ("payee street",),
    "owner building": ("owner building number", "owner house number", "payee building", "payee house number"),
    "owner postcode": ("owner postal code", "owner zip", "owner zip code", "payee postcode", "payee zip"),
    "owner town": ("owner city", "payee town", "payee city"),
    "owner country": ("owner country code", "payee country"),
    "weight": ("size",),
    "id": ("follower id",),
    "owner id": (),
    "group": (),
    **{column: _OPTION_SYNONYMS.get(column, ()) for column in OPTION_COLUMNS},
}
# The owner's field in each column. Releases up to 0.9.0 ignored these columns, so a file that has them must
# still apply: an invalid cell causes only a warning.
ADDRESS_COLUMNS = {f"owner {part}": part for part in ADDRESS_LENGTHS}
PAYEE_COLUMNS = {"account holder": "holder", **ADDRESS_COLUMNS}
SPLIT_COLUMNS = ("account",)  # a file may have a column for each kind, such as iban and paypal
SECRET_COLUMNS = ("url", "header", "body", "send")
UNCHANGED = "${unchanged}"

Values = tuple[str, ...]  # the arguments of one use of an option
Variables = Callable[[str], str]  # returns a variable's value. Raises ValueError

_STRING = r'"(?:\\.|[^"\\])*"'
_REFERENCE = rf"\$\$\{{|\$\{{(?:(?P<string>{_STRING})\}}|(?P<variable>[A-Za-z_][A-Za-z0-9_]*)\}})?"
_NOTATION = re.compile(_REFERENCE)
_SEND_NOTATION = re.compile(rf"{_REFERENCE}|\\[rnt\\]")
_LITERALS = {"$${": "${", r"\r": "\r", r"\n": "\n", r"\t": "\t", "\\\\": "\\"}
_SEND_ESCAPES = str.maketrans({text: escape for escape, text in _LITERALS.items() if escape != "$${"})
_JSON_TOKEN = re.compile(rf"""{_STRING}?|'(?:\\.|[^'\\])*'?|[\[\]]|[=!<>]=|[=<>]""")
# Persian and emoji need the joiners, which are not printable. U+FFFD is, but readers take it for damage.
_EXCEPTIONS = str.maketrans("\u200c\u200d\ufffd", "xx\0")


def decode(column: str, cell: str, variables: Variables | None = None) -> str:
    """Return the text that a cell stands for. Without `variables`, ${NAME} is text. Raises ValueError."""

    def replace(found: re.Match[str]) -> str:
        if found[0] in _LITERALS:
            return _LITERALS[found[0]]
        if found["string"]:
            try:
                return str(json.loads(found["string"]))
            except ValueError:
                raise ValueError('${"…"} must contain a JSON string, as in ${"a\\tb"}') from None
        if variables is None:
            return found[0]
        if found["variable"] is None:
            raise ValueError("write an environment variable as ${NAME}, and a literal ${ as $${")
        return variables(found["variable"])

    if column == "send":
        return _SEND_NOTATION.sub(replace, cell)
    return _NOTATION.sub(replace, cell) if "${" in cell else cell


def encode(column: str, text: str) -> str:
    """Return the cell that stands for a text."""
    cell = (text.translate(_SEND_ESCAPES) if column == "send" else text).replace("${", "$${")
    if cell == cell.strip() and _is_plain(cell):
        return cell
    escaped = (json.dumps(each, ensure_ascii=not _is_plain(each))[1:-1] for each in text)
    return '${"' + "".join(escaped) + '"}'


def _is_plain(text: str) -> bool:
    return (text if text.isascii() else text.translate(_EXCEPTIONS)).isprintable()


def split_option(column: str, cell: str) -> list[Values]:
    """Return the uses of an option in a cell, not yet decoded. Raises ValueError."""
    if column == "header":
        lines = [line.partition(":") for line in re.split("[\r\n]", cell) if line.strip()]
        if not all(colon for _, colon, _ in lines):
            raise ValueError("write each header on a separate line, as in Authorization: Bearer ${TOKEN}")
        return [(name.strip(), value.strip()) for name, _, value in lines]
    if column == "json":
        return [_split_comparison(cell)]
    names = OPTION_COLUMNS[column].values
    values = tuple(cell.rsplit(None, len(names) - 1)) if len(names) > 1 else (cell,)
    if len(values) < len(names):
        raise ValueError(f"write `{' '.join(names)}`, separated by a space")
    return [values]


def _split_comparison(cell: str) -> Values:
    """Split at the first operator outside of brackets: a filter in the path has operators too."""
    depth = 0
    for token in _JSON_TOKEN.finditer(cell):
        depth += {"[": 1, "]": -1}.get(token[0], 0)
        if depth <= 0 and token[0][0] in "=!<>":
            return cell[: token.start()].strip(), token[0], cell[token.end() :].strip()
    raise ValueError("write a path, an operator and a value, as in $.status == ok")


def join_option(column: str, uses: list[Values]) -> str:
    """Return the cell for the uses of an option. A header's value is never written."""
    if column == "header":
        return "\n".join(f"{name}: {UNCHANGED}" for name, _ in uses)
    return " ".join(encode(column, value) for values in uses for value in values)


def options_of(shown: Mapping[str, Any]) -> dict[str, list[Values]]:
    """Return, by column, the options that a check has. `shown` is the result of Check.shown."""
    options: dict[str, list[Values]] = {}
    for column, option in OPTION_COLUMNS.items() if shown else ():
        if not (value := shown.get(option.field)):
            continue
        if column == "header":
            options[column] = [(name, UNCHANGED) for name in value]
        else:
            options[column] = [tuple(map(str, value.values() if isinstance(value, dict) else [value]))]
    return options
