"""The options of a health check. A parser takes the option's name and its values, and raises RefusedError."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.ledger.measurement.check_types import MAX_SENT_BYTES, URL, Endpoint, address_url

MAX_TEXT_BYTES, MAX_HEADERS, MAX_REDIRECTS = 256, 8, 10
MAX_USES = 8  # of TEXT, JSON or SEND in one check
MAX_LAG = 10**15
MAX_WITHIN_MS, MAX_CERT_DAYS, MAX_AGE_S = 30_000, 3650, 366 * 86_400
METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
OPERATORS = ("==", "!=", "<", "<=", ">", ">=")

_TOKEN = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]{1,64}")  # RFC 9110, 5.6.2
_STATUS_RANGE = re.compile(r"([2-5][0-9]{2})(?:-([2-5][0-9]{2}))?")
_BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
_PIN = re.compile(
    r"(?:sha-?256(?: fingerprint=|[:=]|//?))?"
    r"(?:(?P<hex>(?:[0-9a-f]{2}[: ]?){32})|(?P<base64>[0-9a-z+/]{43})=)",
    re.ASCII | re.IGNORECASE,
)

Values = tuple[str, ...]  # the arguments of one use of an option


def _number(name: str, raw: bytes, *, low: int, high: int, unit_ms: int = 0) -> int:
    name = f"{name} ({low} to {high})"
    return (
        arguments.duration(raw, name, low, high, unit_ms)
        if unit_ms
        else arguments.whole(raw, name, low, high)
    )


def _line(name: str, raw: bytes, max_bytes: int = MAX_TEXT_BYTES) -> str:
    if not raw:
        raise RefusedError(f"ERR {name} is empty: give a value, or leave the option out")
    return arguments.line(raw, name, max_bytes)


def _lines(name: str, raw: bytes) -> str:
    _line(name, raw.translate(bytes.maketrans(b"\t\r\n", b"   ")), MAX_SENT_BYTES)
    return raw.decode()


def _one_of(name: str, raw: bytes, *, choices: tuple[str, ...]) -> str:
    choice = raw.upper().decode("latin-1")
    if choice not in choices:
        raise RefusedError(f"ERR {name} must be one of {' '.join(choices)}")
    return choice


def _header(name: str, header: bytes, value: bytes) -> tuple[str, str]:
    if _TOKEN.fullmatch(header) is None:
        raise RefusedError(
            f"ERR invalid {name} name: give the name (at most 64 characters, no colon or space) "
            "and the value as two arguments"
        )
    if header.lower() in (b"content-length", b"transfer-encoding"):
        raise RefusedError(f"ERR {name} cannot set {header.decode()}: it follows from BODY")
    return header.decode(), _line(f"the value of {name}", value.strip(b" "), MAX_SENT_BYTES)


def _json(name: str, path: bytes, operator: bytes, value: bytes) -> tuple[str, str, str]:
    return (
        _line(f"the path of {name}", path),
        _one_of(f"the operator of {name}", operator, choices=OPERATORS),
        _line(f"the value of {name}", value),
    )


def _fresh(name: str, path: bytes, lag: bytes) -> tuple[str, int]:
    return _line(f"the path of {name}", path), _number(f"the lag of {name}", lag, low=0, high=MAX_LAG)


def _age(name: str, path: bytes, duration: bytes) -> tuple[str, int]:
    seconds = _number(f"the duration of {name}", duration, low=1, high=MAX_AGE_S, unit_ms=1000)
    return _line(f"the path of {name}", path), seconds


one_status = partial(_number, low=200, high=599)


def _status(name: str, raw: bytes) -> int | str:
    """Return one status as a number, and a set or range as text such as 200-299,401."""
    text = re.sub(" *[-–] *", "-", raw[: MAX_TEXT_BYTES + 1].decode(errors="replace"))
    parts = re.split("[,; ]+", re.sub("([2-5])[xX]{2}", r"\g<1>00-\g<1>99", text).strip(" "))
    if len(parts) == 1 and "-" not in parts[0][1:]:
        return one_status(name, raw)
    if len(statuses := ",".join(parts)) > MAX_TEXT_BYTES or len(raw) > MAX_TEXT_BYTES:
        raise RefusedError(f"ERR {name} is longer than {MAX_TEXT_BYTES} bytes")
    if not all(_STATUS_RANGE.fullmatch(each) and each[:3] <= each[-3:] for each in parts):
        raise RefusedError(f"ERR invalid {name}: list codes or ranges from 200 to 599, as in 200-299,401")
    return statuses


def _connect(name: str, raw: bytes) -> str:
    address = _line(name, raw.strip(b" ").lower())
    parts = URL.fullmatch(address_url(address))
    if parts is None or parts["path"] or not 1 <= int(parts["port"] or 1) <= 65535:
        raise RefusedError(f"ERR invalid {name}: give an IP address or a host, as in 192.0.2.7 or host:8443")
    return address


def _pin(name: str, raw: bytes) -> str:
    """Accept a digest as openssl, browsers and curl show it."""
    if (found := _PIN.fullmatch(raw.strip(b" ").decode("latin-1"))) is None:
        raise RefusedError(
            f"ERR invalid {name}: give the SHA-256 fingerprint of the certificate or of its public key, "
            "as 64 hexadecimal digits or in base64"
        )
    if found["hex"]:
        return re.sub("[: ]", "", found["hex"].lower())
    bits = "".join(f"{_BASE64.index(each):06b}" for each in found["base64"])
    return f"{int(bits[:256], 2):064x}"


def _peers(name: str, raw: bytes) -> str:
    return _line(name, raw.strip(b" "))


class Option(NamedTuple):
    """An option of FOLLOWER CHECK."""

    values: tuple[str, ...]  # the names of its arguments
    field: str  # of Endpoint, for the first use
    parse: Callable[..., Any]
    most: int = 1  # how often it may be given
    more: str = ""  # the field with a tuple of the further uses. If it is `field`, the tuple has all uses
    label: str = ""  # of its field in a service's form
    hint: str = ""


OPTIONS = {
    "STATUS": Option(
        ("codes",),
        "status",
        _status,
        label="Status code",
        hint="As in “200-299,401”. By default, 200 to 299 pass.",
    ),
    "TEXT": Option(
        ("text",),
        "text",
        _line,
        MAX_USES,
        "more_text",
        label="Required text",
        hint="The response must contain the text of each line.",
    ),
    "WITHIN": Option(
        ("ms",),
        "within_ms",
        partial(_number, low=1, high=MAX_WITHIN_MS, unit_ms=1),
        label="Time limit",
        hint="In milliseconds, or as in 2s.",
    ),
    "CERT": Option(
        ("days",),
        "certificate_days",
        partial(_number, low=1, high=MAX_CERT_DAYS, unit_ms=86_400_000),
        label="Certificate days",
        hint="The certificate must be valid for at least this many more days.",
    ),
    "METHOD": Option(
        ("method",),
        "method",
        partial(_one_of, choices=METHODS),
        label="Request method",
        hint="By default GET, or POST with a body.",
    ),
    "BODY": Option(
        ("text",),
        "body",
        _lines,
        label="Request body",
        hint="Put keys into a header, because the body is not secret.",
    ),
    "HEADER": Option(
        ("name", "value"),
        "headers",
        _header,
        MAX_HEADERS,
        "headers",
        label="Request headers",
        hint="One “Name: value” on each line. Saved values are never shown.",
    ),
    "JSON": Option(
        ("path", "op", "value"),
        "json",
        _json,
        MAX_USES,
        "more_json",
        label="JSON condition",
        hint="One on each line, as in “$.status == ok”.",
    ),
    "FRESH": Option(
        ("path", "n"),
        "fresh",
        _fresh,
        label="Freshness",
        hint="The JSON path of a counter and its allowed lag, as in “$.result 5”.",
    ),
    "REDIRECTS": Option(
        ("n",),
        "redirects",
        partial(_number, low=0, high=MAX_REDIRECTS),
        label="Redirects to follow",
        hint="To any host. By default, only those within the host, and none with a status code.",
    ),
    "SEND": Option(
        ("text",),
        "send",
        _lines,
        MAX_USES,
        "more_send",
        label="Text to send",
        hint="As in “PING\\r\\n”. Each line is one WebSocket message.",
    ),
    "PEERS": Option(
        ("name",),
        "peers",
        _peers,
        label="Peers",
        hint="Freshness compares the checks that have the same name here, such as their chain.",
    ),
    "AGE": Option(
        ("path", "duration"),
        "age",
        _age,
        label="Maximum age",
        hint="The JSON path of a timestamp and its allowed age, as in “$.time 2m”.",
    ),
    "CONNECT": Option(
        ("address",),
        "connect",
        _connect,
        label="Connect to",
        hint="An IP address or host to connect to in place of the URL's host.",
    ),
    "PIN": Option(
        ("sha256",),
        "pin",
        _pin,
        label="Pinned certificate",
        hint="The SHA-256 fingerprint of the only certificate or public key to accept.",
    ),
    "INSECURE": Option(
        (),
        "insecure",
        lambda _name: True,
        label="Accept any certificate",
        hint="The certificate is not verified.",
    ),
}
SYNTAX = (
    " ".join(
        f"[{' '.join((name, *each.values))}{' ...' * (each.most > 1)}]" for name, each in OPTIONS.items()
    )
    + " [AND url-and-options ...]"
)


def uses_of(endpoint: Endpoint) -> dict[str, list[Values]]:
    """Return the arguments of each option that an endpoint has, including the values of its headers."""
    found = {}
    for name, option in OPTIONS.items():
        first = getattr(endpoint, option.field) or (name == "STATUS" and endpoint.statuses)
        if first:
            uses = [first] * (option.more != option.field) + list(getattr(endpoint, option.more, ()))
            found[name] = [
                tuple(map(str, each if isinstance(each, tuple) else [each] * len(option.values)))
                for each in uses
            ]
    return found
