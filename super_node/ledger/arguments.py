"""Checked conversion of command arguments; whatever is wrong becomes one clear Error and changes nothing.

Only bytes rules that can never change with a Python release are used (no Unicode tables): two nodes on
different Pythons must agree on what is valid.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from typing import Annotated

import msgspec

from super_node.commands import LEAST, MOST, RefusedError
from super_node.commands import integer as any_integer

MEMBER_PREFIX = "node-"

MAX_ADDRESS_BYTES = 255
MAX_REASON_BYTES = 256
MAX_NAME_BYTES = 256
MAX_DATA_BYTES = 1024
MAX_ADJUSTMENT = 10**15  # with it no sum outgrows 64 bits

_FOLLOWER_ID = re.compile(rb"(?!\.\.?$)[A-Za-z0-9_.:-]{1,64}")  # /f/.. would be another page
_OWNER_ID = re.compile(rb"(?!\.\.?$)[A-Za-z0-9_.-]{1,58}")  # it fits into a user's name
_WHOLE = re.compile(rb"[+-]?(?:0|[1-9]\d{0,18}|[1-9]\d{0,2}([,_' .])\d{3}(?:\1\d{3}){0,5})")
_UNITS_MS = {
    b"ms": 1,
    **dict.fromkeys((b"s", b"sec", b"second", b"seconds"), 1000),
    **dict.fromkeys((b"m", b"min", b"minute", b"minutes"), 60_000),
    **dict.fromkeys((b"h", b"hour", b"hours"), 3_600_000),
    **dict.fromkeys((b"d", b"day", b"days"), 86_400_000),
    **dict.fromkeys((b"w", b"week", b"weeks"), 604_800_000),
}
_PART = re.compile(rb"(\d{1,12})(?:\.(\d{1,2}))? ?([a-z]+) ?")
_CONTROL, _HIGH_CONTROL = re.compile(r"[\x00-\x1f\x7f]"), re.compile(r"[\x80-\x9f]")
_HASH = re.compile(rb"[0-9a-f]{64}")
_CLAIM_ID = re.compile(rb"[ -~]{1,128}")


def shown(raw: bytes) -> str:
    """raw as it may stand in an error line: printable ASCII, at most 64 characters."""
    return "".join(chr(byte) if 32 <= byte < 127 else "?" for byte in raw[:64])


def follower_id(raw: bytes) -> str:
    """The id of any follower, member or not. Raises RefusedError."""
    if _FOLLOWER_ID.fullmatch(raw) is None:
        wanted = "1 to 64 of A-Z a-z 0-9 _ . : - wanted, other than . and .."
        raise RefusedError(f"ERR invalid follower id '{shown(raw)}': {wanted}")
    return raw.decode("ascii")


def member_name(node_id: int) -> str:
    """The follower id under which the ledger knows a cluster member."""
    return f"{MEMBER_PREFIX}{node_id}"


def outside_id(raw: bytes) -> str:
    """The id of an outside follower: `node-…` belongs to the cluster's members. Raises RefusedError."""
    name = follower_id(raw)
    if name.startswith(MEMBER_PREFIX):
        raise RefusedError(f"ERR invalid follower id '{name}': ids beginning with node- are the members' own")
    return name


def owner_id(raw: bytes) -> str:
    """Return the id of an owner. Raises RefusedError."""
    if _OWNER_ID.fullmatch(raw) is None:
        raise RefusedError(f"ERR invalid owner id '{shown(raw)}': use 1 to 58 of A-Z a-z 0-9 _ . -")
    return raw.decode("ascii")


def claim_id(raw: bytes, kind: str = "claim") -> str:
    """The id of a claim, or of another kind. Raises RefusedError."""
    if _CLAIM_ID.fullmatch(raw) is None:
        raise RefusedError(
            f"ERR invalid {kind} id '{shown(raw)}': 1 to 128 printable ASCII characters wanted"
        )
    return raw.decode("ascii")


def secret_hash(raw: bytes) -> bytes:
    """Return the hash of a link, a session or a token. Raises RefusedError."""
    if _HASH.fullmatch(raw) is None:
        raise RefusedError("ERR invalid hash: give the secret's SHA-256 in 64 lowercase hexadecimal digits")
    return raw


def integer(raw: bytes, name: str, low: int = LEAST, high: int = MOST) -> int:
    """An integer between low and high; name for the error. Raises RefusedError."""
    try:
        value = any_integer(raw)
    except RefusedError:
        value = None
    if value is None or not low <= value <= high:
        raise RefusedError(f"ERR {name} is not an integer or out of range")
    return value


def whole(raw: bytes, name: str, low: int = LEAST, high: int = MOST) -> int:
    """Return an integer as people type it: 120, +120 or 1,000. Raises RefusedError."""
    return _within(_whole(raw), name, low, high, "a whole number such as 1000 or 1,000")


def duration(raw: bytes, name: str, low: int, high: int, unit_ms: int = 1000) -> int:
    """Return a duration in units of unit_ms, given as a number or as in 1h30m. Raises RefusedError."""
    value, parts = _whole(raw), _PART.findall(raw.lower()) if len(raw) < 64 else []
    if parts and not _PART.sub(b"", raw.lower()) and all(unit in _UNITS_MS for *_, unit in parts):
        hundredths = sum(
            int(number + digits.ljust(2, b"0")) * _UNITS_MS[unit] for number, digits, unit in parts
        )
        value = None if hundredths % (100 * unit_ms) else hundredths // (100 * unit_ms)
    example = {1: "500ms or 2s", 1000: "90s, 30m or 1h30m"}.get(unit_ms, "14d")
    return _within(value, name, low, high, f"a whole number, or a duration such as {example}")


def _whole(raw: bytes) -> int | None:
    """1.000 is left out: it means one or a thousand, depending on who types it."""
    if raw.isdigit() and len(raw) < 20 and not raw.startswith(b"0"):  # nearly always
        return int(raw)
    found = _WHOLE.fullmatch(raw)
    return int(raw.translate(None, b",_' .")) if found and raw.count(b".") != 1 else None


def _within(value: int | None, name: str, low: int, high: int, wanted: str) -> int:
    if value is None or not low <= value <= high:
        hint = f"type {wanted}" if value is None else f"give {low} to {high}"
        raise RefusedError(f"ERR {name} is not an integer or out of range: {hint}")
    return value


def options(words: Sequence[bytes], values: Collection[str], flags: Sequence[str] = ()) -> dict[str, bytes]:
    """Return the options in these words by their names in lower case; a flag's value is empty. No error
    repeats a word, which could be a secret. Raises RefusedError."""
    given: dict[str, bytes] = {}
    rest = iter(words)
    for word in rest:
        name = word.lower().decode("latin-1")
        if name not in values and name not in flags:
            known = ", ".join([*values, *flags]).upper()
            raise RefusedError(f"ERR invalid option: use {known}, and quote a value that has spaces")
        value = b"" if name in flags else next(rest, None)
        if value is None or name in given:
            raise RefusedError(f"ERR {name.upper()} {'needs a value' if value is None else 'is given twice'}")
        given[name] = value
    return given


def json[Decoded](raw: bytes, kind: type[Decoded], name: str) -> Decoded:
    """Return a JSON argument as this type. The error omits the decoder's text, which nodes may differ in.
    Raises RefusedError."""
    try:
        return msgspec.json.decode(raw, type=kind)
    except ValueError, RecursionError, msgspec.MsgspecError:
        raise RefusedError(f"ERR invalid {name}: the JSON does not have the documented fields") from None


def label(raw: bytes, name: str) -> str:
    """Return a name in any script, without surrounding spaces. Raises RefusedError."""
    text = line(raw.strip(b" "), name, MAX_NAME_BYTES)
    if _HIGH_CONTROL.search(text):
        raise RefusedError(f"ERR {name} has control characters")
    return text


def reason(raw: bytes) -> str:
    """Return a reason that is not empty. Raises RefusedError."""
    if not raw.strip():
        raise RefusedError("ERR the reason is empty: say why, for the record")
    return line(raw, "reason", MAX_REASON_BYTES)


def line(raw: bytes, name: str, max_bytes: int) -> str:
    """One line of UTF-8 text without control characters. Raises RefusedError."""
    if len(raw) > max_bytes:
        raise RefusedError(f"ERR {name} is longer than {max_bytes} bytes")
    try:
        text = raw.decode("utf-8")
    except UnicodeDecodeError:
        raise RefusedError(f"ERR {name} is not UTF-8 text") from None
    if _CONTROL.search(text):
        raise RefusedError(f"ERR {name} has control characters")
    return text


# --- The types of a handler's parameters: see handlers.py ---


def integer_named(name: str, low: int = LEAST, high: int = MOST) -> Callable[[bytes], int]:
    """Return a parser for an integer between low and high. Its error has this name."""
    return lambda raw: integer(raw, name, low, high)


def id_named(kind: str) -> Callable[[bytes], str]:
    """Return a parser for an id that the client chooses. Its error has this kind."""
    return lambda raw: claim_id(raw, kind)


def json_named[Decoded](name: str, kind: type[Decoded]) -> Callable[[bytes], Decoded]:
    """Return a parser for JSON of this type. Its error has this name."""
    return lambda raw: json(raw, kind, name)


def lookup_key(raw: bytes) -> str:
    """Return a name that is only looked up or compared, and so needs no validation."""
    return raw.decode("latin-1")


Cursor = Annotated[int, integer_named("cursor", low=0)]
FollowerId = Annotated[str, follower_id]
LookupKey = Annotated[str, lookup_key]
OutsideId = Annotated[str, outside_id]
OwnerId = Annotated[str, owner_id]
PayoutName = Annotated[str, id_named("payout")]
Reason = Annotated[str, reason]
RunId = Annotated[str, id_named("run")]
SecretHash = Annotated[bytes, secret_hash]
