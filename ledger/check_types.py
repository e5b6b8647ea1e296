"""The types of health check, their options, and the parser of FOLLOWER CHECK's arguments."""

from __future__ import annotations

import re
from typing import Annotated, Any, NamedTuple

import msgspec

from commands import RefusedError, Words
from ledger import arguments
from runtime.rules import Rules

MAX_URL_BYTES, MAX_TEXT_BYTES = 1024, 256
# The options of a check that are numbers: their field, lowest and highest value.
_NUMBERS = {
    b"STATUS": ("status", 200, 599),
    b"WITHIN": ("within_ms", 1, 30_000),
    b"CERT": ("certificate_days", 1, 3650),
}
_OPTIONS = {"tcp": (b"WITHIN",), "http": (b"STATUS", b"TEXT", b"WITHIN"), "https": (b"TEXT", *_NUMBERS)}

URL = re.compile(
    r"(?P<scheme>https?|tcp)://(?:\[(?P<ipv6>[0-9a-f:.]{2,45})\]|(?P<host>[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})*\.?))"
    r"(?::(?P<port>[0-9]{1,5}))?(?P<path>[/?][!\"$-~]*)?",
    re.ASCII | re.IGNORECASE,
)


class Target(NamedTuple):
    """The parts of a check's URL. port: 0 if tcp names none. path: with the query, as it is to be sent."""

    scheme: str
    host: str
    port: int
    path: str


class Check(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What the nodes test. None: not asked for; any status from 200 to 299 will do."""

    url: str  # matches URL
    status: int | None = None
    text: str | None = None  # that the first 64 KiB of the answer hold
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

    @property
    def target(self) -> Target:
        """Where to go."""
        parts = URL.fullmatch(self.url)
        assert parts is not None
        scheme, path = parts["scheme"].lower(), parts["path"] or ""
        port = int(parts["port"] or {"http": 80, "https": 443}.get(scheme, 0))
        return Target(scheme, (parts["host"] or parts["ipv6"]).lower(), port, "/" + path.removeprefix("/"))


def parse_check(raw_url: bytes, options: Words) -> Check:
    """Raises RefusedError. The URL is not repeated: it may hold a secret."""
    url = raw_url.decode("latin-1")
    if len(url) > MAX_URL_BYTES:
        raise RefusedError(f"ERR the URL is longer than {MAX_URL_BYTES} bytes")
    parts = URL.fullmatch(url)
    if parts is None:
        wanted = "http://host/path, https://host/path or tcp://host:port"
        raise RefusedError(f"ERR invalid URL: {wanted} wanted, in ASCII, without user, spaces or #")
    scheme, _, port, path = Check(url).target
    if not 1 <= port <= 65535 or (scheme == "tcp" and path != "/"):
        raise RefusedError("ERR invalid URL: a port is 1 to 65535; tcp:// wants one, and no path")
    fields: dict[str, Any] = {}
    for at in range(0, len(options), 2):
        option = options[at].upper()
        if option not in _OPTIONS[scheme] or at + 1 == len(options):
            known = ", ".join(sorted(each.decode() for each in _OPTIONS[scheme]))
            shown = arguments.shown(options[at])
            raise RefusedError(f"ERR invalid option '{shown}': {scheme} takes {known}, each with a value")
        if option == b"TEXT":
            fields["text"] = arguments.line(options[at + 1], "TEXT", MAX_TEXT_BYTES) or None
        else:
            field, low, high = _NUMBERS[option]
            fields[field] = arguments.integer(
                options[at + 1], f"{option.decode()} ({low} to {high})", low, high
            )
    return Check(url, **fields)
