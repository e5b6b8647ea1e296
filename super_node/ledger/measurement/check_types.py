"""The types of health check, their options, and the parser of FOLLOWER CHECK's arguments.

TYPES and OPTIONS are the only description of both: the parser, its errors and the command's syntax follow
from them. A URL is stored as it was typed, without its credentials and fragment. The prober applies IDNA and
percent-encoding, because the ledger must not depend on Unicode tables.

Header values and credentials are secrets. Whatever shows a check uses `Check.shown`, and no error repeats an
argument: with a missing quote, any argument can be a part of a secret.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from functools import partial
from typing import Annotated, Any, NamedTuple

import msgspec

from super_node.commands import RefusedError, Words
from super_node.ledger import arguments
from super_node.runtime.rules import Rules

MAX_URL_BYTES, MAX_TEXT_BYTES, MAX_HEADERS, MAX_REDIRECTS = 1024, 256, 8, 10
MAX_SENT_BYTES = 4096  # BODY, SEND and the headers together: 80 MiB for the most checks that a cluster takes
MAX_LAG = 10**15
MAX_WITHIN_MS, MAX_CERT_DAYS = 30_000, 3650
METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
OPERATORS = ("==", "!=", "<", "<=", ">", ">=")


class CheckType(NamedTuple):
    """What a URL scheme stands for. port: the default, or 0 if the URL must name one. web: whether the URL
    may have a path and credentials. module: the file in checks/ that probes it."""

    module: str
    port: int
    web: bool
    options: tuple[str, ...]


_HTTP = ("STATUS", "TEXT", "WITHIN", "METHOD", "BODY", "HEADER", "JSON", "FRESH", "REDIRECTS")
TYPES = {
    "http": CheckType("http", 80, web=True, options=_HTTP),
    "https": CheckType("http", 443, web=True, options=(*_HTTP, "CERT")),
    "tcp": CheckType("tcp", 0, web=False, options=("WITHIN", "SEND", "TEXT")),
}

_LABEL = r"[^\x00-,./:-@\[-^`{-\xa0]{1,63}"  # letters, digits, "-", "_" and characters beyond ASCII
_URL = re.compile(
    rf"(?P<scheme>[a-z]+)://(?:\[(?P<ipv6>[0-9a-f:.]{{2,45}})\]|(?P<host>{_LABEL}(?:\.{_LABEL})*\.?))"
    r"(?::(?P<port>[0-9]{1,5}))?(?P<path>[/?][^\x00-\x1f#\x7f-\x9f]*)?",
    re.ASCII | re.IGNORECASE,
)
_CREDENTIALS = re.compile(r"([^/]*//)([^/?\\]*)@(.*)")
_TO_ESCAPE = re.compile(rb"%(?![0-9A-Fa-f]{2})|[^A-Za-z0-9._~%-]")
_ESCAPED_CONTROL = re.compile(r"%(?:[01][0-9A-Fa-f]|7[Ff])")
_TOKEN = re.compile(rb"[!#$%&'*+.^_`|~0-9A-Za-z-]{1,64}")  # RFC 9110, 5.6.2
_REDIRECTING = (301, 302, 303, 307, 308)


class Target(NamedTuple):
    """The parts of a check's URL. host and path are as typed, so they may need IDNA and percent-encoding.
    port: 0 if tcp names none. path: with the query."""

    scheme: str
    host: str
    port: int
    path: str


def _target(parts: re.Match[str]) -> Target:
    scheme, path = parts["scheme"].lower(), parts["path"] or ""
    host = (parts["host"] or parts["ipv6"]).encode().lower().decode()  # of ASCII letters only
    return Target(scheme, host, int(parts["port"] or TYPES[scheme].port), "/" + path.removeprefix("/"))


class Check(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A health check. An option that was not given is None; without `status`, 200 to 299 pass."""

    url: str  # matches _URL
    status: int | None = None
    text: str | None = None  # must be in the first MiB of the response
    within_ms: int | None = None
    certificate_days: int | None = None  # that are left at least
    method: Annotated[str | None, Rules.CHECK_OPTIONS] = None  # None: POST with a body, else GET
    body: Annotated[str | None, Rules.CHECK_OPTIONS] = None
    headers: Annotated[tuple[tuple[str, str], ...], Rules.CHECK_OPTIONS] = ()  # the values are secrets
    credentials: Annotated[str | None, Rules.CHECK_OPTIONS] = None  # a secret: user:password, percent-encoded
    json: Annotated[tuple[str, str, str] | None, Rules.CHECK_OPTIONS] = None  # JSONPath, operator, value
    fresh: Annotated[tuple[str, int] | None, Rules.CHECK_OPTIONS] = None  # JSONPath, allowed lag
    redirects: Annotated[int, Rules.CHECK_OPTIONS] = 0
    send: Annotated[str | None, Rules.CHECK_OPTIONS] = None
    secrets_index: Annotated[int, Rules.CHECK_OPTIONS] = 0  # the entry that set the secrets; 0 without any
    secrets_lost: Annotated[bool, Rules.CHECK_OPTIONS] = False  # by a restore: they are empty, do not probe

    def __repr__(self) -> str:
        """Keep the secrets and the query out of logs and tracebacks."""
        return f"Check({self.url.partition('?')[0]!r}, ...)"

    @property
    def target(self) -> Target:
        """The parts of the URL."""
        parts = _URL.fullmatch(self.url)
        assert parts is not None
        return _target(parts)

    def shown(self, rules: int) -> dict[str, Any]:
        """Return the check without its secrets, as FOLLOWER INFO has it under a rules version."""
        fields = {name: getattr(self, name) for name in _FIELDS_8}
        if rules < Rules.CHECK_OPTIONS:
            return fields
        return fields | {
            "method": self.method,
            "body": self.body,
            "headers": [name for name, _ in self.headers],
            "credentials": int(self.credentials is not None),
            "json": self.json and dict(zip(("path", "op", "value"), self.json, strict=True)),
            "fresh": self.fresh and dict(zip(("path", "lag"), self.fresh, strict=True)),
            "redirects": self.redirects,
            "send": self.send,
            "secrets_lost": int(self.secrets_lost),
        }

    def replacing(self, before: Check | None, index: int) -> Check:
        """Return this check with its secrets_index, when log entry `index` sets it in place of `before`."""
        if not self.headers and self.credentials is None:
            return self
        if before is not None and (before.headers, before.credentials) == (self.headers, self.credentials):
            index = before.secrets_index
        return msgspec.structs.replace(self, secrets_index=index)

    def keeping_secrets(self, before: Check | None) -> Check:
        """Return this check with the headers and credentials of `before`. Raises RefusedError."""
        if self.headers or self.credentials is not None:
            raise RefusedError(
                "ERR KEEPSECRETS keeps all headers and credentials: give none, or leave it out"
            )
        if before is None or not before.secrets_index or not TYPES[self.target.scheme].web:
            return self
        if not self.has_origin_of(before.url):
            raise RefusedError(
                "ERR KEEPSECRETS does not send secrets to another scheme, host or port: give them"
            )
        kept = ("headers", "credentials", "secrets_index", "secrets_lost")
        check = msgspec.structs.replace(self, **{name: getattr(before, name) for name in kept})
        _refuse_large(check)
        return check

    def has_origin_of(self, url: str) -> bool:
        """Whether another check's URL has the same scheme, host and port."""
        return self.target[:3] == Check(url).target[:3]

    def secrets_digest(self, follower_id: str) -> str | None:
        """Return a hash by which a client can compare its secrets with these; None without any."""
        if not self.headers and self.credentials is None:
            return None
        return hashlib.sha256(msgspec.json.encode([follower_id, self.headers, self.credentials])).hexdigest()

    def with_secrets_of(self, older: Check | None) -> Check:
        """Return this check, which was read from MongoDB, with a backup's secrets if they are still valid."""
        if not self.secrets_lost or older is None or older.secrets_index != self.secrets_index:
            return self
        return msgspec.structs.replace(
            self, headers=older.headers, credentials=older.credentials, secrets_lost=older.secrets_lost
        )


# What a client that has not logged in sees of the fields of Check.shown that may hold a key.
PRIVATE_FIELDS: dict[str, Callable[[str], str]] = {
    "url": partial(re.compile(r"\?.+").sub, "?…"),
    "body": lambda _text: "…",
    "send": lambda _text: "…",
}


# --- The options. A parser takes the option's name and its values, and raises RefusedError ---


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


class Option(NamedTuple):
    """An option of FOLLOWER CHECK. values: the names of its arguments. field: of Check. most: how often it
    may be given; if more than once, the field is a tuple. label, hint: for its field in a service's form."""

    values: tuple[str, ...]
    field: str
    parse: Callable[..., Any]
    most: int = 1
    label: str = ""
    hint: str = ""


OPTIONS = {
    "STATUS": Option(
        ("n",),
        "status",
        partial(_number, low=200, high=599),
        label="Status code",
        hint="By default, 200 to 299 pass.",
    ),
    "TEXT": Option(
        ("text",), "text", _line, label="Required text", hint="The response must contain this text."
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
        most=MAX_HEADERS,
        label="Request headers",
        hint="One “Name: value” on each line. Saved values are never shown.",
    ),
    "JSON": Option(
        ("path", "op", "value"), "json", _json, label="JSON condition", hint="As in “$.status == ok”."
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
        hint="By default, none.",
    ),
    "SEND": Option(("text",), "send", _lines, label="Text to send", hint="As in “PING\\r\\n”."),
}
SYNTAX = " ".join(
    f"[{name} {' '.join(each.values)}{' ...' * (each.most > 1)}]" for name, each in OPTIONS.items()
)


# --- The parser ---


def parse_check(raw_url: bytes, options: Words) -> Check:
    """Return the check that FOLLOWER CHECK's arguments describe. Raises RefusedError."""
    url, credentials = _parse_url(raw_url)
    if not options:
        return Check(url, credentials=credentials)
    check = Check(url, credentials=credentials, **_parse_options(Check(url).target.scheme, options))
    _refuse_contradictions(check)
    _refuse_large(check)
    return check


def _refuse_large(check: Check) -> None:
    sent = [check.body or "", check.send or "", *(name + value for name, value in check.headers)]
    if len("".join(sent).encode()) > MAX_SENT_BYTES:
        raise RefusedError(f"ERR BODY and the headers together are longer than {MAX_SENT_BYTES} bytes")


def _parse_url(raw: bytes) -> tuple[str, str | None]:
    """Return the URL without its credentials and fragment, and the credentials."""
    url, credentials = arguments.line(raw, "the URL", MAX_URL_BYTES).strip(" ").partition("#")[0], None
    if found := _CREDENTIALS.fullmatch(url):
        url, credentials = found[1] + found[3], _parse_credentials(found[2])
    parts = _URL.fullmatch(url)
    if parts is None or parts["scheme"].lower() not in TYPES:
        forms = (f"{scheme}://host{'/path' if each.web else ':port'}" for scheme, each in TYPES.items())
        raise RefusedError(f"ERR invalid URL: use {' or '.join(forms)}")
    scheme, _, port, path = _target(parts)
    if not 1 <= port <= 65535:
        raise RefusedError("ERR invalid URL: give a port from 1 to 65535")
    if not TYPES[scheme].web and (path != "/" or credentials is not None):
        raise RefusedError(f"ERR invalid URL: {scheme}:// takes no path, user or password")
    return url, credentials


def _parse_credentials(typed: str) -> str | None:
    """Return user:password with both parts percent-encoded. Escapes that were typed stay as they are."""
    if _ESCAPED_CONTROL.search(typed):
        raise RefusedError("ERR invalid URL: the user or password has control characters")
    user, _, password = typed.encode().partition(b":")
    escaped = (_TO_ESCAPE.sub(lambda found: b"%%%02X" % found[0][0], each) for each in (user, password))
    return b":".join(escaped).decode() if user or password else None


def _parse_options(scheme: str, words: Words) -> dict[str, Any]:
    """Return the values of the options by their fields."""
    fields: dict[str, Any] = {}
    at, last = 0, "the URL"
    while at < len(words):
        name = words[at].upper().decode("latin-1")
        if name not in TYPES[scheme].options:
            which = f"'{name}'" if name in OPTIONS else f"after {last} (quote a value that has spaces)"
            known = ", ".join(sorted(TYPES[scheme].options))
            raise RefusedError(f"ERR invalid option {which}: {scheme} takes {known}")
        option = OPTIONS[name]
        values = words[at + 1 : at + 1 + len(option.values)]
        if len(values) < len(option.values):
            raise RefusedError(f"ERR invalid option '{name}': use {name} {' '.join(option.values)}")
        value = option.parse(name, *values)
        if option.most > 1:
            value = (*fields.get(option.field, ()), value)
            if len(value) > option.most:
                raise RefusedError(f"ERR {name} can be given at most {option.most} times")
        elif option.field in fields:
            raise RefusedError(f"ERR {name} is given twice: a check takes it once")
        fields[option.field] = value
        at, last = at + 1 + len(values), name
    return fields


def _refuse_contradictions(check: Check) -> None:
    names = [name.lower() for name, _ in check.headers]
    if len(set(names)) < len(names):
        raise RefusedError("ERR HEADER is given twice with the same name: join the values with a comma")
    if check.credentials is not None and "authorization" in names:
        raise RefusedError("ERR give either a user and password in the URL or HEADER Authorization")
    if check.method == "HEAD" and (check.body or check.text or check.json or check.fresh):
        raise RefusedError("ERR METHOD HEAD has no body: leave out BODY, TEXT, JSON and FRESH, or use GET")
    if check.redirects and check.status in _REDIRECTING:
        raise RefusedError(f"ERR STATUS {check.status} is a redirect, which REDIRECTS follows: leave one out")


# --- Rules version 8. What it accepts and its error texts are replicated state, so they never change ---

_FIELDS_8 = ("url", "status", "text", "within_ms", "certificate_days")
_OPTIONS_8 = {
    "tcp": ("WITHIN",),
    "http": ("STATUS", "TEXT", "WITHIN"),
    "https": ("CERT", "STATUS", "TEXT", "WITHIN"),
}
_RANGES_8 = {"STATUS": (200, 599), "WITHIN": (1, 30_000), "CERT": (1, 3650)}
MOST_WORDS_8 = 12
USE_8 = "ERR use FOLLOWER CHECK name url [STATUS n] [TEXT text] [WITHIN ms] [CERT days]"


def parse_check_8(raw_url: bytes, options: Words) -> Check:
    """Return the check as rules version 8 reads it. Raises RefusedError."""
    url = raw_url.decode("latin-1")
    if len(url) > MAX_URL_BYTES:
        raise RefusedError(f"ERR the URL is longer than {MAX_URL_BYTES} bytes")
    parts = _URL.fullmatch(url) if url.isascii() and " " not in url else None
    if parts is None or parts["scheme"].lower() not in _OPTIONS_8:
        wanted = "http://host/path, https://host/path or tcp://host:port"
        raise RefusedError(f"ERR invalid URL: {wanted} wanted, in ASCII, without user, spaces or #")
    scheme, _, port, path = Check(url).target
    if not 1 <= port <= 65535 or (scheme == "tcp" and path != "/"):
        raise RefusedError("ERR invalid URL: a port is 1 to 65535; tcp:// wants one, and no path")
    fields: dict[str, Any] = {}
    for at in range(0, len(options), 2):
        name = options[at].upper().decode("latin-1")
        if name not in _OPTIONS_8[scheme] or at + 1 == len(options):
            shown, known = arguments.shown(options[at]), ", ".join(_OPTIONS_8[scheme])
            raise RefusedError(f"ERR invalid option '{shown}': {scheme} takes {known}, each with a value")
        option, value = OPTIONS[name], options[at + 1]
        if name in _RANGES_8:
            low, high = _RANGES_8[name]
            fields[option.field] = arguments.integer(value, f"{name} ({low} to {high})", low, high)
        else:
            fields[option.field] = option.parse(name, value) if value else None
    return Check(url, **fields)
