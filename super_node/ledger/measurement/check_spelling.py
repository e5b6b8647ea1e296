"""Interprets a check as people type it, before it is stored. A probe takes a stored check literally.

A spelling with one sensible meaning is rewritten, and any other suspicious spelling is refused. The rewriting
is part of FOLLOWER CHECK, so a change to it needs a rules version. A check is refused before it is logged.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Container, Iterator, Sequence

import msgspec

from super_node.commands import Arguments, RefusedError
from super_node.ledger.measurement.check_options import MAX_TEXT_BYTES, MAX_USES, OPTIONS, Values
from super_node.ledger.measurement.check_types import Check, Endpoint

OTHER_OPERATORS = {"===": "==", "!==": "!=", "<>": "!="}

_QUOTES = "'`\u2018\u2019\u201a“”„«»\""
_QUOTED = re.compile(rf"[{_QUOTES}]([^{_QUOTES}\\]*)[{_QUOTES}]")
# Without quotes, these match both the JSON value and the string.
_LITERAL = re.compile(r"true|false|null|0|-?[1-9][0-9]{0,17}", re.ASCII | re.IGNORECASE)
_SIMPLE_VALUE = re.compile(rf"{_QUOTED.pattern}|[^{_QUOTES} ]+")
_AND = re.compile(r" +(?:and|AND|&&) +(\$(?:\.[A-Za-z_]\w*|\[\d\])+) *([=!]==?|<>|[<>]=?) *", re.ASCII)
_INVISIBLE = re.compile("[\u00ad\u200b\u200e\u200f\u2060\ufeff]")  # not the joiners, which Persian needs
_BARE_IPV6 = re.compile(r"(icmp://)([0-9a-f]*:[0-9a-f]*:[0-9a-f:.]*)", re.ASCII | re.IGNORECASE)

_SECOND_URL = re.compile(r"[^?]*[,;|][a-z]+://|.*\s[a-z]+://", re.IGNORECASE)
_ORDERED = re.compile(r'[-+]?\d+(\.\d+)?([eE][-+]?\d+)?|0[xX][0-9a-fA-F]+|"?\d{4}-\d\d.*|"\D*"')
_SLIPS = {  # what a value that is compared as text may have been meant as, and the fix
    r"(?i)^nil$": "for the JSON value, write null",
    r"(?i) (and|or) |&&|\||[=!<>]=|\$\.": "give each condition separately; all of them must hold",
    r"^[=<>~]": "the operators are == != < <= > >=",
    rf"^[{_QUOTES}]|[{_QUOTES}]$": 'only straight double quotes, as in "ok", enclose a string',
    r"^[-+]?\d+([,_' ]\d+)+(\.\d+)?$": "write a number as in 1000 or 0.5",
    r"[,;*]| #| //|^[(\[{]": "a value is not a list or a pattern, and nothing may follow it",
    _INVISIBLE.pattern: "it has an invisible character, so type it again",
}


def url_as_meant(url: str) -> str:
    """Remove the invisible characters that pasting adds, and put a pinged IPv6 address into brackets."""
    url = _INVISIBLE.sub("", url)
    found = _BARE_IPV6.fullmatch(url)
    return f"{found[1]}[{found[2]}]" if found else url


def conditions_as_meant(typed: Sequence[Values], stored: Container[Values] = ()) -> list[Values]:
    """Return the uses of JSON in the stored notation. Those that are already stored stay as they are."""
    meant: list[Values] = []
    room = MAX_USES - len(typed)
    for condition in typed:
        parts = [condition] if condition in stored else _condition_as_meant(condition, room)
        room -= len(parts) - 1
        meant += parts
    return meant


def _condition_as_meant(condition: Values, room: int) -> list[Values]:
    """room: how many further conditions the check can take."""
    if len(condition[2]) > MAX_TEXT_BYTES:
        return [condition]
    pieces = [*condition[:2], *_AND.split(condition[2])]
    parts = [tuple(pieces[at : at + 3]) for at in range(0, len(pieces), 3)]
    if len(parts) - 1 > room or not all(_SIMPLE_VALUE.fullmatch(value) for *_, value in parts):
        parts = [condition]
    return [(path, OTHER_OPERATORS.get(op, op), _requoted(value)) for path, op, value in parts]


def _requoted(value: str) -> str:
    found = _QUOTED.fullmatch(value)
    if found is None or value == f'"{found[1]}"':
        return value
    return found[1] if _LITERAL.fullmatch(found[1]) else f'"{found[1]}"'


def words_as_meant(words: Arguments) -> Arguments:
    """Rewrite the URLs and conditions in a check's arguments. Errors are left to the parser."""
    rest = deque(each.decode(errors="surrogateescape") for each in words)
    room = MAX_USES - sum(each.upper() == b"JSON" for each in words)
    meant: list[str] = []
    while rest:
        word = rest.popleft()
        option = OPTIONS.get(word.upper()) if word.isascii() else None
        values = tuple(rest.popleft() for _ in (option.values[: len(rest)] if option else ()))
        if option is OPTIONS["JSON"] and len(values) == len(option.values):
            parts = _condition_as_meant(values, room)
            room -= len(parts) - 1
            meant += [each for part in parts for each in (word, *part)]
        else:
            meant += [url_as_meant(word), *values]
    return [each.encode(errors="surrogateescape") for each in meant]


def _url_mistake(url: str) -> str | None:
    """Return why a URL may not be the intended one. The text omits the URL, which may hold a key."""
    if url.count("://") > 1 and _SECOND_URL.match(url):
        return "the URL seems to be two URLs, but is requested as one: give each URL a check of its own"
    return None


def _condition_mistake(condition: Values) -> str | None:
    """Return why a use of JSON may not mean what it seems to."""
    _, op, value = condition
    subject = f"the JSON condition `{' '.join(condition)}`"
    if op not in ("==", "!="):
        fix = "write a number as in 1000 or 0.5, without quotes or a unit; compare a version with == or !="
        problem = "compares text alphabetically, so 9 comes after 10, and a JSON number always fails"
        return None if _ORDERED.fullmatch(value) else f"{subject} {problem}: {fix}"
    if (meant := _requoted(value)) != value:  # it was stored before the rewriting, or by FOLLOWER SET
        return f"{subject} takes the quotes as part of the text: write {op} {meant}"
    for pattern, fix in _SLIPS.items():
        if re.search(pattern, value) and not _is_json(value):
            literal = msgspec.json.encode(value).decode()
            return f"{subject} takes its whole value as text: {fix}. If you mean that text, write {literal}"
    return None


def _is_json(value: str) -> bool:
    try:
        msgspec.json.decode(value)
    except msgspec.DecodeError, ValueError:
        return False
    return True


def mistakes(endpoint: Endpoint) -> Iterator[tuple[str, str]]:
    """Yield each way in which a probe would misread a check: the option or "URL", and the cause and fix."""
    if mistake := _url_mistake(endpoint.probed_url):
        yield "URL", mistake
    for condition in endpoint.comparisons:
        if mistake := _condition_mistake(condition):
            yield "JSON", mistake
    if endpoint.fresh and not endpoint.peers:
        yield (
            "PEERS",
            "FRESH requires PEERS, or it would compare different chains: name the chain, as in mainnet",
        )


def refuse_mistakes(check: Check) -> None:
    """Raise RefusedError if a probe would misread any of a service's checks."""
    for endpoint in check.endpoints:
        for _, mistake in mistakes(endpoint):
            raise RefusedError(f"ERR {mistake}")
