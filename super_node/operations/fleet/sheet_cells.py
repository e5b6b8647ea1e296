"""The columns of a fleet file, and the notation of its cells in both directions.

    ${NAME}       an environment variable, in SECRET_COLUMNS; the cluster keeps it secret in url and header
    ${unchanged}  a header value or a URL's secret that the cluster already has
    $${           a literal ${
    ${"text"}     a JSON string, for text that a cell cannot hold, such as a leading space
    \\r \\n \\t \\\\   in the column send

A cell of header, text or json has one use of its option on each line. So has send, for a WebSocket.
No error repeats a cell of SECRET_COLUMNS.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import NamedTuple

from super_node.ledger.enrollment.owner_fields import PAYEE_FIELDS
from super_node.ledger.measurement.check_options import OPTIONS, uses_of
from super_node.ledger.measurement.check_spelling import OTHER_OPERATORS
from super_node.ledger.measurement.check_types import Endpoint
from super_node.operations.fleet.owner_columns import OWNER_COLUMNS, owner_column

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
    **{column: owner_column(field).synonyms for column, field in OWNER_COLUMNS.items()},
    "weight": ("size",),
    "id": ("follower id",),
    "owner id": (),
    "group": (),
    **{column: _OPTION_SYNONYMS.get(column, ()) for column in OPTION_COLUMNS},
}
SPLIT_COLUMNS = ("account",)  # a file may have a column for each kind, such as iban and paypal
SECRET_COLUMNS = ("url", "header", "body", "send")
ADD_SCHEME = (
    "a URL begins with a scheme such as https://, tcp:// or icmp://; "
    "for gRPC, write grpcs://host:443 with TLS or grpc://host:9090 without"
)
UNCHANGED = "${unchanged}"

Values = tuple[str, ...]  # the arguments of one use of an option
Options = dict[str, list[Values]]  # by column
Variables = Callable[[str], str]  # returns a variable's value. Raises ValueError


class Looks(NamedTuple):
    """What an option's cell looks like, even with a typo. form: for messages."""

    pattern: str
    form: str


_YES = ("yes", "y", "true", "x", "1", "on", "✓", "✔", "ja", "wahr", "oui", "vrai", "sí", "verdadero")
_NO = ("no", "n", "false", "-", "0", "off", "nein", "falsch", "non", "faux", "falso")
# These names are common words, so a file may have other data under them: see ambiguous.py.
AMBIGUOUS_COLUMNS = {
    "peers": Looks(r"^[^\W\d]|^\w+-?[^\W\d]", "a name such as chain-1"),
    "age": Looks(
        r"^\$\D|^\w*[a-z]{2}(\.[a-z_]|\[\w)\w|^[a-z_]\w* +[0-9]+[smhd]$",
        "a path and a duration, as in $.time 2m",
    ),
    "connect": Looks(  # not 2.4GHz, 802.11ac, a date or a MAC address
        r"([0-9]+\.){3}[0-9]|\w\.[^\W\d]{2}|::|(:[0-9a-f]+){7}|^[a-z][\w-]*:[0-9]+$|^localhost$",
        "an IP address or a full host name",
    ),
    "pin": Looks(r"^sha-?256|[0-9a-f: ]{30}|^[0-9a-z+/]{40,}=$", "a SHA-256 fingerprint"),
    "insecure": Looks(f"^({'|'.join(_YES)})$", "yes or no"),
}
# Under these names, such a column is always read. A future column gets only such a name.
EXPLICIT_NAMES = {column: f"check {column}" for column in AMBIGUOUS_COLUMNS}
COLUMNS |= {column: (*COLUMNS[column], name) for column, name in EXPLICIT_NAMES.items()}
COLUMNS |= {
    column: (*COLUMNS[column], f"sepa {field}")
    for column, field in OWNER_COLUMNS.items()
    if field in PAYEE_FIELDS
}
PLACEHOLDERS = ("-", "--", "–", "—", "n/a")  # for an empty cell of AMBIGUOUS_COLUMNS
RENAME_COLUMN = "If the column has other data, rename it"

_STRING = r'"(?:\\.|[^"\\])*"'
_REFERENCE = rf"\$\$\{{|\$\{{(?:(?P<string>{_STRING})\}}|(?P<variable>[A-Za-z_][A-Za-z0-9_]*)\}})?"
_NOTATION = re.compile(_REFERENCE)
_SEND_NOTATION = re.compile(rf"{_REFERENCE}|\\[rnt\\]")
_LITERALS = {"$${": "${", r"\r": "\r", r"\n": "\n", r"\t": "\t", "\\\\": "\\"}
_SEND_ESCAPES = str.maketrans({text: escape for escape, text in _LITERALS.items() if escape != "$${"})
_JSON_TOKEN = re.compile(rf"""{_STRING}?|'(?:\\.|[^'\\])*'?|[\[\]]|[=!]==|<>|[=!<>]=|[=<>]""")
_ZERO_DECIMALS = re.compile(r"([0-9]+)[.,]00?")  # as pandas writes a column of integers that has gaps
_SPACED_AGE = re.compile(r"(\$.{0,255}?)((?: [0-9.]{1,15} ?[A-Za-z]{1,7}){1,4})")  # $.time 1 h 30 min
# Persian and emoji need the joiners, which are not printable. U+FFFD is, but readers take it for damage.
_EXCEPTIONS = str.maketrans("\u200c\u200d\ufffd", "xx\0")


def has_variable(cell: str) -> bool:
    """Whether a cell refers to an environment variable."""
    return any(found["variable"] for found in _NOTATION.finditer(cell))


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
    return quoted(text)


def quoted(text: str) -> str:
    """Return a text in the notation ${"text"}."""
    escaped = (json.dumps(each, ensure_ascii=not _is_plain(each))[1:-1] for each in text)
    return '${"' + "".join(escaped) + '"}'


def _is_plain(text: str) -> bool:
    return (text if text.isascii() else text.translate(_EXCEPTIONS)).isprintable()


def resembles_option(column: str, cell: str) -> bool:
    """Whether a cell of AMBIGUOUS_COLUMNS seems to be meant as the option."""
    return cell.startswith('${"') or bool(re.search(AMBIGUOUS_COLUMNS[column].pattern, cell[:300].lower()))


def _lines(cell: str) -> list[str]:
    lines = re.split("[\r\n]", cell)
    return [each.strip() for each in lines if each.strip()] if lines[1:] else lines


def _is_json(cell: str) -> bool:
    try:
        json.loads(cell)
    except ValueError, RecursionError:
        return False
    return True


def split_option(column: str, cell: str) -> list[Values]:
    """Return the uses of an option in a cell, not yet decoded. Raises ValueError."""
    if column == "header":
        lines = [line.partition(":") for line in _lines(cell)]
        if not all(colon for _, colon, _ in lines):
            raise ValueError("write each header on a separate line, as in Authorization: Bearer ${TOKEN}")
        return [(name.strip(), value.strip()) for name, _, value in lines]
    if column == "json":
        whole = _split_comparison(cell)  # one condition may have line breaks around its operator
        is_one = not re.search("[\r\n]", "".join(whole))
        return [whole] if is_one else [_split_comparison(line) for line in _lines(cell)]
    if column == "send" and "\n" in cell and _is_json(cell):  # one indented message
        return [(cell.strip(),)]
    if column in ("text", "send"):
        return [(line,) for line in _lines(cell)]
    if column in ("status", "within", "cert", "redirects") and (found := _ZERO_DECIMALS.fullmatch(cell)):
        cell = found[1]
    if column == "age" and (found := _SPACED_AGE.fullmatch(cell)):
        return [(found[1].strip(), found[2].strip())]
    if column == "status":
        return [(_status_codes(cell),)]
    if not (names := OPTION_COLUMNS[column].values):
        if cell.lower() not in _YES + _NO:
            raise ValueError("write yes or no")
        return [()] * (cell.lower() in _YES)
    values = tuple(cell.rsplit(None, len(names) - 1)) if len(names) > 1 else (cell,)
    if len(values) < len(names):
        raise ValueError(f"write `{' '.join(names)}`, separated by a space")
    return [values]


def _status_codes(cell: str) -> str:
    """A spreadsheet takes 200,401 for the number 200401 or 200.401, and then drops the zeros of 200.400."""
    if re.fullmatch(r"[2-5][0-9]{2}(\.?[2-5][0-9]{2}){1,4}", cell):
        return ",".join(re.findall("[0-9]{3}", cell))
    if re.fullmatch(r"[2-5][0-9]{2}[.,][2-5][0-9]?|[2-5]([0-9]{15,}|[.,][0-9]+[eE]\+?[0-9]+)", cell):
        raise ValueError("a spreadsheet has made a number of these codes: separate them as in 200; 400")
    return cell


def _split_comparison(cell: str) -> Values:
    """Split at the first operator outside of brackets: a filter in the path has operators too."""
    depth = 0
    for token in _JSON_TOKEN.finditer(cell):
        depth += {"[": 1, "]": -1}.get(token[0], 0)
        if depth <= 0 and token[0][0] in "=!<>":
            operator = OTHER_OPERATORS.get(token[0], token[0])
            return cell[: token.start()].strip(), operator, cell[token.end() :].strip()
    raise ValueError("write a path, an operator and a value, as in $.status == ok")


def join_option(column: str, uses: list[Values]) -> str:
    """Return the cell for the uses of an option. A header's value is never written."""
    if column == "header":
        return "\n".join(f"{name}: {UNCHANGED}" for name, _ in uses)
    lines = [" ".join(encode(column, value) for value in values) or "yes" for values in uses]
    if column == "send" and lines[1:] and _is_json("\n".join(lines)):
        lines[0] = quoted(uses[0][0])
    return "\n".join(lines)


def options_of(endpoint: Endpoint) -> Options:
    """Return the options that a check has, with ${unchanged} for each header's value."""
    options = {name.lower(): uses for name, uses in uses_of(endpoint).items()}
    if endpoint.headers:
        options["header"] = [(name, UNCHANGED) for name, _ in endpoint.headers]
    if endpoint.age:
        path, seconds = endpoint.age
        size, unit = next(each for each in ((3600, "h"), (60, "m"), (1, "s")) if seconds % each[0] == 0)
        options["age"] = [(path, f"{seconds // size}{unit}")]
    return options
