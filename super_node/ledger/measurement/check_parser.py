"""Parses the arguments of FOLLOWER CHECK: `url [option ...] [AND url [option ...] ...]`.

No error repeats an argument: with a missing quote, any argument can be a part of a secret. What an older
rules version accepts, and its error texts, are replicated state and never change.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Mapping
from typing import Any, NamedTuple

from super_node.commands import Arguments, RefusedError
from super_node.ledger import arguments
from super_node.ledger.measurement.check_options import OPTIONS, Option, one_status, uses_of
from super_node.ledger.measurement.check_types import (
    BYTE_STREAMS,
    SECRET_PART,
    TYPES,
    URL,
    Check,
    Endpoint,
    target_of,
)
from super_node.runtime.rules import NEWEST, Rules

MAX_URL_BYTES = 1024
SECRET_MARK = "{secret:"  # begins a secret part of a URL, which } ends
MAX_ENDPOINTS = 8  # of a service
MAX_ARGUMENT_BYTES = 16 * 1024  # of all of them together

_CREDENTIALS = re.compile(r"([^/]*//)([^/?\\]*)@(.*)")
_SECRET = re.compile(rf"{re.escape(SECRET_MARK)}([^}}]+)}}", re.ASCII | re.IGNORECASE)
_MASKED = re.compile(r"(?:([^/?#]*)://)?(?:[^/?#\\]*@)?([^/?#]*)([^#]*)")  # the scheme may be in a secret
_TO_ESCAPE = re.compile(rb"%(?![0-9A-Fa-f]{2})|[^A-Za-z0-9._~%-]")
_ESCAPED_CONTROL = re.compile(r"%(?:[01][0-9A-Fa-f]|7[Ff])")
_REDIRECTING = (301, 302, 303, 307, 308)


class _Grammar(NamedTuple):
    """What a rules version accepts. schemes: the options of each."""

    schemes: Mapping[str, tuple[str, ...]]
    options: Mapping[str, Option]
    has_and: bool
    rules: int = Rules.FIRST  # at least


_HTTP_9 = ("STATUS", "TEXT", "WITHIN", "METHOD", "BODY", "HEADER", "JSON", "FRESH", "REDIRECTS")
SCHEMES_9 = {"http": _HTTP_9, "https": (*_HTTP_9, "CERT"), "tcp": ("WITHIN", "SEND", "TEXT")}
_GRAMMAR_9 = _Grammar(
    SCHEMES_9,
    {name: OPTIONS[name]._replace(most=1) for name in (*_HTTP_9, "CERT", "SEND")}
    | {"HEADER": OPTIONS["HEADER"], "STATUS": Option(("n",), "status", one_status)},
    has_and=False,
)
_GRAMMAR = _Grammar({scheme: each.options for scheme, each in TYPES.items()}, OPTIONS, has_and=True)
_GRAMMAR_10 = _GRAMMAR._replace(
    schemes={**_GRAMMAR.schemes, "tls": ("WITHIN", "CONNECT", "CERT", "PIN", "INSECURE")}
)


def _grammar(rules: int) -> _Grammar:
    if rules >= Rules.TLS_TEXT:
        return _GRAMMAR._replace(rules=rules)
    return _GRAMMAR_10 if rules >= Rules.CHECK_TYPES else _GRAMMAR_9


def mark_secret(text: str) -> str:
    """Return a part of a URL in the notation that makes it a secret."""
    return SECRET_MARK + text.replace("}", "%7D") + "}"


def parse_check(raw_url: bytes, options: Arguments, rules: int = NEWEST) -> Check:
    """Return the check that FOLLOWER CHECK's arguments describe. Raises RefusedError."""
    check, keeping = parse_change([raw_url, *options], rules)
    if keeping:
        raise RefusedError("ERR only FOLLOWER SET takes KEEPSECRETS: give the secrets")
    return check


def parse_change(words: Arguments, rules: int = NEWEST) -> tuple[Check, list[int]]:
    """Return a check, and the positions of the endpoints that follow AND KEEPSECRETS. Raises RefusedError."""
    grammar, rest = _grammar(rules), deque(words)
    first, keeping = _parse_endpoint(rest, grammar), []
    also: list[Endpoint] = []
    while rest:
        if len(also) + 1 == MAX_ENDPOINTS:
            raise RefusedError(f"ERR a service can have at most {MAX_ENDPOINTS} checks")
        rest.popleft()  # AND
        if rest and _name(rest[0]) == "KEEPSECRETS":
            rest.popleft()
            keeping.append(len(also) + 1)
        if not rest:
            raise RefusedError("ERR AND must be followed by a URL or an option")
        try:
            also.append(Endpoint(**_parse_endpoint(rest, grammar)))
        except RefusedError as refused:
            raise RefusedError(f"ERR check {len(also) + 2}: {refused.error.removeprefix('ERR ')}") from None
    check = Check(**first, also=tuple(also))
    if len(words) > 1:
        check.refuse_large()
    if also and sum(map(len, words)) > MAX_ARGUMENT_BYTES:
        raise RefusedError(f"ERR the checks of a service together are longer than {MAX_ARGUMENT_BYTES} bytes")
    return check, keeping


def words_keeping_secrets(check: Check) -> Arguments:
    """Return the end of a FOLLOWER SET that sets this check with the stored secrets."""
    words: list[str] = []
    for endpoint in check.endpoints:
        keep = ["KEEPSECRETS"] * endpoint.has_secrets
        words += ["AND", *keep, endpoint.url] if words else [*keep, "CHECK", endpoint.url]
        for name, uses in uses_of(endpoint).items():
            if name != "HEADER":
                words += [word for values in uses for word in ("AND", name, *values)][1:]
    return [each.encode() for each in words]


def _name(word: bytes) -> str:
    return word.upper().decode("latin-1")


def _parse_endpoint(words: deque[bytes], grammar: _Grammar) -> dict[str, Any]:
    """Take a URL and its options from the words, and return the fields of their Endpoint."""
    raw_url = words.popleft()
    if grammar.rules >= Rules.SECRET_URLS and SECRET_MARK.encode() in raw_url.lower():
        fields = _parse_secret_url(raw_url, grammar)
    else:
        url, credentials = _parse_url(raw_url, grammar)
        fields = {"url": url, "credentials": credentials}
    if not words:
        return fields
    for name, uses in _parse_options(target_of(fields["url"]).scheme, words, grammar).items():
        option = OPTIONS[name]
        if option.more != option.field:
            first = uses.pop(0)
            fields["statuses" if name == "STATUS" and isinstance(first, str) else option.field] = first
        if uses:
            fields[option.more] = tuple(uses)

    endpoint = Endpoint(**fields)
    _refuse_contradictions(endpoint)
    if grammar.rules >= Rules.NO_REDIRECTS and "redirects" in fields and endpoint.follows_own_redirects:
        fields["statuses"] = "200-299"  # a stored check cannot tell REDIRECTS 0 from the default
    return fields


def _parse_secret_url(raw: bytes, grammar: _Grammar) -> dict[str, Any]:
    """Return the fields of an Endpoint whose URL has {secret:…}. A secret in the host hides all of it."""
    typed = arguments.line(raw, "the URL", MAX_URL_BYTES).strip(" ")
    masked = _SECRET.sub(SECRET_PART, typed)
    if SECRET_MARK in masked.lower():
        raise RefusedError("ERR invalid URL: write a secret part as {secret:text}, and } in it as %7D")
    url, credentials = _parse_url(_SECRET.sub(r"\1", typed).encode(), grammar)

    parts = URL.fullmatch(url)
    masked_parts = _MASKED.match(masked)
    assert parts is not None and masked_parts is not None
    scheme, address, path = masked_parts.groups("")
    if not scheme or SECRET_PART in address:
        address = SECRET_PART + (f":{parts['port']}" if parts["port"] else "")
        if not path and (parts["path"] or "/") != "/":
            path = f"/{SECRET_PART}"

    shown = f"{parts['scheme']}://{address}{path}"
    if SECRET_PART not in shown:  # only the credentials are marked
        return {"url": url, "credentials": credentials}
    try:
        _parse_url(shown.encode(), grammar)
    except RefusedError:
        raise RefusedError("ERR invalid URL: this part cannot be a secret, so write it plainly") from None
    return {"url": shown, "credentials": credentials, "secret_url": url}


def _parse_url(raw: bytes, grammar: _Grammar) -> tuple[str, str | None]:
    """Return the URL without its credentials and fragment, and the credentials."""
    url, credentials = arguments.line(raw, "the URL", MAX_URL_BYTES).strip(" ").partition("#")[0], None
    if found := _CREDENTIALS.fullmatch(url):
        url, credentials = found[1] + found[3], _parse_credentials(found[2])
    parts = URL.fullmatch(url)
    if parts is None or parts["scheme"].lower() not in grammar.schemes:
        usual = " or ".join(f"{scheme}://{TYPES[scheme].form}" for scheme in SCHEMES_9)
        others = ", ".join(scheme for scheme in grammar.schemes if scheme not in SCHEMES_9)
        raise RefusedError(f"ERR invalid URL: use {usual}{others and '; the other schemes are '}{others}")
    scheme, _, port, path = target_of(url)
    kind = TYPES[scheme]
    if kind.port is None and parts["port"]:
        raise RefusedError(f"ERR invalid URL: {scheme}:// takes no port")
    if kind.port is not None and not 1 <= port <= 65535:
        raise RefusedError("ERR invalid URL: give a port from 1 to 65535")
    if (credentials is not None and not kind.web) or not re.fullmatch(kind.path, path, URL.flags):
        fix = (
            f"{scheme}:// takes no path, user or password"
            if kind.path == "/"
            else f"use {scheme}://{kind.form}"
        )
        raise RefusedError(f"ERR invalid URL: {fix}")
    return url, credentials


def _parse_credentials(typed: str) -> str | None:
    """Return user:password with both parts percent-encoded. Escapes that were typed stay as they are."""
    if _ESCAPED_CONTROL.search(typed):
        raise RefusedError("ERR invalid URL: the user or password has control characters")
    user, _, password = typed.encode().partition(b":")
    escaped = (_TO_ESCAPE.sub(lambda found: b"%%%02X" % found[0][0], each) for each in (user, password))
    return b":".join(escaped).decode() if user or password else None


def _parse_options(scheme: str, words: deque[bytes], grammar: _Grammar) -> dict[str, list[Any]]:
    """Take the words up to the AND before the next URL, and return the values of each option's uses."""
    found: dict[str, list[Any]] = {}
    last = "the URL"
    while words:
        if joined := grammar.has_and and _name(words[0]) == "AND":
            if len(words) == 1 or _name(words[1]) not in grammar.options:
                break
            words.popleft()
        name = _name(words.popleft())
        if name not in grammar.schemes[scheme]:
            which = (
                f"'{name}'" if name in grammar.options else f"after {last} (quote a value that has spaces)"
            )
            known = ", ".join(sorted(grammar.schemes[scheme]))
            raise RefusedError(f"ERR invalid option {which}: {scheme} takes {known}")
        option, uses, last = grammar.options[name], found.setdefault(name, []), name
        if len(words) < len(option.values):
            raise RefusedError(f"ERR invalid option '{name}': use {name} {' '.join(option.values)}")
        uses.append(option.parse(name, *(words.popleft() for _ in option.values)))
        if len(uses) > option.most > 1:
            raise RefusedError(f"ERR {name} can be given at most {option.most} times")
        if len(uses) > option.most or (len(uses) > 1 and name == "SEND" and scheme in BYTE_STREAMS):
            raise RefusedError(f"ERR {name} is given twice: a check takes it once")
        if len(uses) > 1 and not joined and name in _OPTIONS_8.get(scheme, ()):  # there, the last one counts
            raise RefusedError(f"ERR {name} is given twice: to require both, write AND before the second")
    return found


def _refuse_contradictions(check: Endpoint) -> None:
    names = [name.lower() for name, _ in check.headers]
    if len(set(names)) < len(names):
        raise RefusedError("ERR HEADER is given twice with the same name: join the values with a comma")
    if check.credentials is not None and "authorization" in names:
        raise RefusedError("ERR give either a user and password in the URL or HEADER Authorization")
    if check.method == "HEAD" and (check.body or check.text or check.json or check.fresh):
        raise RefusedError("ERR METHOD HEAD has no body: leave out BODY, TEXT, JSON and FRESH, or use GET")
    if check.redirects and check.status in _REDIRECTING:
        raise RefusedError(f"ERR STATUS {check.status} is a redirect, which REDIRECTS follows: leave one out")
    if check.method == "HEAD" and check.age:
        raise RefusedError("ERR METHOD HEAD has no body: leave out AGE, or use GET")
    if check.peers and not check.fresh:
        raise RefusedError("ERR PEERS names the checks that FRESH compares: add FRESH, or leave PEERS out")
    if check.pin and check.insecure:
        raise RefusedError("ERR PIN accepts one certificate and INSECURE accepts all: leave one out")


# --- Rules version 8 ---

_OPTIONS_8 = {
    "tcp": ("WITHIN",),
    "http": ("STATUS", "TEXT", "WITHIN"),
    "https": ("CERT", "STATUS", "TEXT", "WITHIN"),
}
_RANGES_8 = {"STATUS": (200, 599), "WITHIN": (1, 30_000), "CERT": (1, 3650)}
MAX_WORDS_8 = 12
USE_8 = "ERR use FOLLOWER CHECK name url [STATUS n] [TEXT text] [WITHIN ms] [CERT days]"


def parse_check_8(raw_url: bytes, options: Arguments) -> Check:
    """Return the check as rules version 8 reads it. Raises RefusedError."""
    url = raw_url.decode("latin-1")
    if len(url) > MAX_URL_BYTES:
        raise RefusedError(f"ERR the URL is longer than {MAX_URL_BYTES} bytes")
    parts = URL.fullmatch(url) if url.isascii() and " " not in url else None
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
