"""The types of health check, and a check as the ledger stores it.

TYPES, with OPTIONS in check_options.py, is the only description of checks: the parser, its errors, the
command's syntax, the sheet's columns and the form follow from them.

A URL is stored as it was typed, without its credentials and fragment. The prober applies IDNA and
percent-encoding, because the ledger must not depend on Unicode tables.

Header values, credentials and the parts of a URL in {secret:…} are secrets. `url` has SECRET_PART in place of
such a part. Whatever shows a check uses `Check.as_reply`, and no error repeats an argument:
with a missing quote, any argument can be a part of a secret.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from operator import itemgetter
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from super_node.commands import RefusedError
from super_node.ledger.measurement.check_replies import (
    AgeCondition,
    CheckReply,
    EndpointReply,
    FreshCondition,
    JsonCondition,
)
from super_node.runtime.rules import Rules

MAX_SENT_BYTES = 4096  # of all BODY, SEND and headers of a service: 80 MiB for the most checks of a cluster
SECRET_PART = "__secret__"  # valid in a host name, a path and a query
DNS_TYPES = ("A", "AAAA", "CAA", "CNAME", "DNSKEY", "DS", "HTTPS", "MX", "NS", "PTR", "SOA", "SRV", "TXT")


class CheckType(NamedTuple):
    """What a URL scheme stands for."""

    module: str  # the file in checks/ that probes it
    port: int | None  # the default; 0 if the URL must name one; None if the protocol has no ports
    options: tuple[str, ...]
    form: str = "host:port"  # of the URL, for messages
    path: str = "/"  # a regular expression for the path with the query

    @property
    def web(self) -> bool:
        """Whether the check may have headers and credentials."""
        return "HEADER" in self.options

    @property
    def tls(self) -> bool:
        """Whether the connection has TLS."""
        return "CERT" in self.options


_LABEL = r"[^\x00-,./:-@\[-^`{-\xa0]{1,63}"  # letters, digits, "-", "_" and characters beyond ASCII
_ALL = ("WITHIN", "CONNECT")
_TLS = ("CERT", "PIN", "INSECURE")
_REPLY = ("TEXT", "JSON", "FRESH", "PEERS", "AGE")
_HTTP = (*_ALL, *_REPLY, "HEADER", "STATUS", "METHOD", "BODY", "REDIRECTS")
_WEBSOCKET = (*_ALL, *_REPLY, "HEADER", "SEND")
_GRPC = (*_ALL, "HEADER", "TEXT")
_ANY_PATH = "host/path", ".*"
_METHOD = "host:port[/service[/method]]", r"(/[\w.-]{1,127})*/?"
_QUESTION = (
    f"server/name?type=A, with one of the types {' '.join(DNS_TYPES)}",
    rf"/(?=[^?]{{1,254}}(\?|$))({_LABEL}(\.{_LABEL})*\.?|\.)(\?type=({'|'.join(DNS_TYPES)}))?",
)
TYPES = {
    "http": CheckType("http", 80, _HTTP, *_ANY_PATH),
    "https": CheckType("http", 443, _HTTP + _TLS, *_ANY_PATH),
    "tcp": CheckType("tcp", 0, (*_ALL, "SEND", "TEXT")),
    "ws": CheckType("websocket", 80, _WEBSOCKET, *_ANY_PATH),
    "wss": CheckType("websocket", 443, _WEBSOCKET + _TLS, *_ANY_PATH),
    "grpc": CheckType("grpc", 0, _GRPC, *_METHOD),
    "grpcs": CheckType("grpc", 443, _GRPC + _TLS, *_METHOD),
    "tls": CheckType("tls", 443, (*_ALL, *_TLS, "SEND", "TEXT")),
    "starttls": CheckType("starttls", 25, _ALL + _TLS),
    "dns": CheckType("dns", 53, (*_ALL, "TEXT"), *_QUESTION),
    "icmp": CheckType("icmp", None, _ALL, "host"),
}
BYTE_STREAMS = ("tcp", "tls")  # the types in which SEND is one text, and not a list of messages

URL = re.compile(
    rf"(?P<scheme>[a-z]+)://(?:\[(?P<ipv6>[0-9a-f:.]{{2,45}})\]|(?P<host>{_LABEL}(?:\.{_LABEL})*\.?))"
    r"(?::(?P<port>[0-9]{1,5}))?(?P<path>[/?][^\x00-\x1f#\x7f-\x9f]*)?",
    re.ASCII | re.IGNORECASE,
)


class Target(NamedTuple):
    """The parts of a check's URL. host and path are as typed, so they may need IDNA and percent-encoding.
    port: 0 if there is none. path: with the query."""

    scheme: str
    host: str
    port: int
    path: str


def target_of(url: str) -> Target:
    """Return the parts of a URL that matches URL, and whose scheme is in TYPES."""
    parts = URL.fullmatch(url)
    assert parts is not None
    scheme, path = parts["scheme"].lower(), parts["path"] or ""
    host = (parts["host"] or parts["ipv6"]).encode().lower().decode()  # of ASCII letters only
    return Target(scheme, host, int(parts["port"] or TYPES[scheme].port or 0), "/" + path.removeprefix("/"))


def address_url(address: str) -> str:
    """Return the value of CONNECT as a URL."""
    return f"tcp://[{address}]" if address.count(":") > 1 and "[" not in address else f"tcp://{address}"


Comparison = tuple[str, str, str]  # JSONPath, operator, value
Secrets = tuple[tuple[tuple[str, str], ...], str | None, str | None]  # the values of _SECRET_FIELDS
_SECRET_FIELDS = ("headers", "credentials", "secret_url")
_NO_SECRETS: Secrets = (), None, None


class Endpoint(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One URL with its options, which users know as a check. An option that was not given has its default."""

    url: str  # matches URL
    status: int | None = None  # without this and `statuses`, 200 to 299 pass
    text: str | None = None  # must be in the first MiB of the response
    within_ms: int | None = None
    certificate_days: int | None = None  # that are left at least
    method: Annotated[str | None, Rules.CHECK_OPTIONS] = None  # None: POST with a body, else GET
    body: Annotated[str | None, Rules.CHECK_OPTIONS] = None
    headers: Annotated[tuple[tuple[str, str], ...], Rules.CHECK_OPTIONS] = ()  # the values are secrets
    credentials: Annotated[str | None, Rules.CHECK_OPTIONS] = None  # a secret: user:password, percent-encoded
    json: Annotated[Comparison | None, Rules.CHECK_OPTIONS] = None
    fresh: Annotated[tuple[str, int] | None, Rules.CHECK_OPTIONS] = None  # JSONPath, allowed lag
    redirects: Annotated[int, Rules.CHECK_OPTIONS] = 0
    send: Annotated[str | None, Rules.CHECK_OPTIONS] = None
    statuses: Annotated[str | None, Rules.CHECK_TYPES] = None  # such as 200-299,401
    more_text: Annotated[tuple[str, ...], Rules.CHECK_TYPES] = ()  # the uses of TEXT after the first
    more_json: Annotated[tuple[Comparison, ...], Rules.CHECK_TYPES] = ()
    more_send: Annotated[tuple[str, ...], Rules.CHECK_TYPES] = ()
    connect: Annotated[str | None, Rules.CHECK_TYPES] = None  # a host, with or without a port
    pin: Annotated[str | None, Rules.CHECK_TYPES] = None  # a SHA-256 digest in hexadecimal
    insecure: Annotated[bool, Rules.CHECK_TYPES] = False
    age: Annotated[tuple[str, int] | None, Rules.CHECK_TYPES] = None  # JSONPath, seconds
    peers: Annotated[str | None, Rules.CHECK_TYPES] = None
    secret_url: Annotated[str | None, Rules.SECRET_URLS] = None  # a secret: `url` with its secret parts

    def __repr__(self) -> str:
        """Keep the secrets and the query out of logs and tracebacks."""
        return f"Check({self.url.partition('?')[0]!r}, ...)"

    @property
    def target(self) -> Target:
        """The parts of the URL, without its secrets."""
        return target_of(self.url)

    @property
    def probed_url(self) -> str:
        """The URL that a probe requests. It may have secrets."""
        return self.secret_url or self.url

    @property
    def has_secret_host(self) -> bool:
        """Whether no message may name the host or its address."""
        return self.secret_url is not None and self.target.host == SECRET_PART

    @property
    def dialed(self) -> Target:
        """The target with the host and the port that a probe connects to. It may have secrets."""
        target = target_of(self.probed_url)
        if self.connect is None:
            return target
        _, host, port, _ = target_of(address_url(self.connect))
        return target._replace(host=host, port=port or target.port)

    @property
    def dialed_host(self) -> str:
        """The host that a probe connects to."""
        return self.dialed.host

    @property
    def texts(self) -> tuple[str, ...]:
        """All uses of TEXT."""
        return (self.text, *self.more_text) if self.text else ()

    @property
    def comparisons(self) -> tuple[Comparison, ...]:
        """All uses of JSON."""
        return (self.json, *self.more_json) if self.json else ()

    @property
    def messages(self) -> tuple[str, ...]:
        """All uses of SEND."""
        return (self.send, *self.more_send) if self.send else ()

    @property
    def paths(self) -> list[tuple[str, str]]:
        """Each option that reads JSON, with its JSONPath."""
        if not (self.json or self.age or self.fresh):
            return []
        uses = [*(("JSON", each) for each in self.comparisons), ("AGE", self.age), ("FRESH", self.fresh)]
        return [(option, values[0]) for option, values in uses if values]

    @property
    def http_method(self) -> str:
        """The method of the first request."""
        return self.method or ("GET" if self.body is None else "POST")

    @property
    def follows_own_redirects(self) -> bool:
        """Whether a probe follows the redirects within the URL's host, because no option decides on them."""
        return not self.redirects and self.status is None and self.statuses is None

    @property
    def peer_group(self) -> tuple[str, str, str]:
        """What the checks that FRESH compares have in common: PEERS, or else the request and the JSONPath."""
        if self.peers or not self.fresh:
            return "PEERS", (self.peers or "").casefold(), ""
        return self.http_method, self.body or "\n".join(self.messages), self.fresh[0]

    @property
    def secrets(self) -> Secrets:
        """The headers, the credentials, and the URL if it has secret parts."""
        return self.headers, self.credentials, self.secret_url

    @property
    def has_secrets(self) -> bool:
        """Whether this endpoint has a header, credentials or a secret part in its URL."""
        return self.secrets != _NO_SECRETS

    def accepts(self, status: int) -> bool:
        """Whether an HTTP status passes."""
        if self.statuses is not None:
            return any(int(each[:3]) <= status <= int(each[-3:]) for each in self.statuses.split(","))
        return 200 <= status < 300 if self.status is None else status == self.status

    def has_origin_of(self, url: str) -> bool:
        """Whether another check's URL has the same scheme, host and port."""
        return self.target[:3] == target_of(url)[:3]

    def may_get_secrets_of(self, stored: Endpoint) -> bool:
        """Whether a probe would send stored secrets to the same server, and trust no other certificate."""
        if stored.secret_url is not None and self.url != stored.url:
            return False
        return (
            self.has_origin_of(stored.url)
            and self.connect == stored.connect
            and (stored.insecure or (not self.insecure and self.pin in (None, stored.pin)))
        )

    def _as_reply[Reply: EndpointReply](self, kind: type[Reply], rules: int) -> Reply:
        reply = kind(
            url=self.url,
            status=self.status,
            text=self.text,
            within_ms=self.within_ms,
            certificate_days=self.certificate_days,
        )
        if rules < Rules.CHECK_OPTIONS:
            return reply

        conditions = [JsonCondition(*comparison) for comparison in self.comparisons]
        reply.method = self.method
        reply.body = self.body
        reply.headers = [name for name, _ in self.headers]
        reply.credentials = int(self.credentials is not None)
        reply.json = conditions[0] if conditions else None
        reply.fresh = FreshCondition(*self.fresh) if self.fresh else None
        reply.redirects = self.redirects
        reply.send = self.send

        reply.statuses = self.statuses or UNSET
        reply.more_text = list(self.more_text) or UNSET
        reply.more_json = conditions[1:] or UNSET
        reply.more_send = list(self.more_send) or UNSET
        reply.connect = self.connect or UNSET
        reply.pin = self.pin or UNSET
        reply.insecure = 1 if self.insecure else UNSET
        reply.age = AgeCondition(*self.age) if self.age else UNSET
        reply.peers = self.peers or UNSET
        reply.secret_url = UNSET if self.secret_url is None else 1
        return reply

    def as_reply(self, rules: int) -> EndpointReply:
        """Return the endpoint without its secrets, as replies have it under a rules version."""
        return self._as_reply(EndpointReply, rules)

    def shown(self, rules: int) -> dict[str, Any]:
        """Return the fields of `as_reply` by name."""
        return self.as_reply(rules).as_dict()


class Check(Endpoint, frozen=True):
    """All that decides whether a service is up: this endpoint, and those in `also`."""

    secrets_index: Annotated[int, Rules.CHECK_OPTIONS] = 0  # the entry that set the secrets; 0 without any
    secrets_lost: Annotated[bool, Rules.CHECK_OPTIONS] = False  # by a restore: they are empty, do not probe
    also: Annotated[tuple[Endpoint, ...], Rules.CHECK_TYPES] = ()

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        """All endpoints, beginning with this one."""
        return (self, *self.also)

    def as_reply(self, rules: int) -> CheckReply:
        """Return all endpoints without their secrets, as replies have them under a rules version."""
        reply = self._as_reply(CheckReply, rules)
        if rules >= Rules.CHECK_OPTIONS:
            reply.secrets_lost = int(self.secrets_lost)
        if self.also:
            reply.also = [endpoint.as_reply(rules) for endpoint in self.also]
        return reply

    @classmethod
    def from_shown(cls, shown: Mapping[str, Any]) -> Check:
        """Return the check that `shown` describes, with empty secrets."""
        also = tuple(Endpoint(**_unshown(each)) for each in shown.get("also", ()))
        return cls(**_unshown(shown), also=also, secrets_lost=bool(shown.get("secrets_lost")))

    def refuse_large(self) -> None:
        """Raise RefusedError if a probe would send too much."""
        sent = [
            text
            for each in self.endpoints
            for text in (each.body, *each.messages, *map("".join, each.headers))
        ]
        if len("".join(filter(None, sent)).encode()) > MAX_SENT_BYTES:
            what = (
                "BODY, SEND and the headers of all checks"
                if self.also or self.send
                else "BODY and the headers"
            )
            raise RefusedError(f"ERR {what} together are longer than {MAX_SENT_BYTES} bytes")

    def _all_secrets(self) -> dict[int, Secrets]:
        return {at: each.secrets for at, each in enumerate(self.endpoints) if each.has_secrets}

    def _with_secrets(self, secrets: Mapping[int, Secrets], *, lost: bool) -> Check:
        """Return this check with other secrets for some endpoints, by their positions."""
        fields: dict[int, dict[str, Any]]
        fields = {at: dict(zip(_SECRET_FIELDS, values, strict=True)) for at, values in secrets.items()}
        also = tuple(replace(each, **fields.get(at, {})) for at, each in enumerate(self.also, 1))
        return replace(self, **fields.get(0, {}), also=also, secrets_lost=lost)

    def replacing(self, before: Check | None, index: int) -> Check:
        """Return this check with its secrets_index, when log entry `index` sets it in place of `before`."""
        if not (secrets := self._all_secrets()):
            return self
        if before is not None and before._all_secrets() == secrets:
            index = before.secrets_index
        return replace(self, secrets_index=index)

    def keeping_secrets(self, before: Check | None, positions: Sequence[int]) -> Check:
        """Return this check with the secrets of `before` in some endpoints. Raises RefusedError."""
        if not positions:
            return self
        if not self._all_secrets().keys().isdisjoint(positions):
            raise RefusedError(
                "ERR KEEPSECRETS keeps all headers and credentials: give none, or leave it out"
            )
        if before is None or not before._all_secrets():
            return self
        positions = [at for at in positions if before._has_secrets_for(self.endpoints[at])]
        if not positions:
            return self
        kept = {at: before.source_of_secrets(self.endpoints[at], at).secrets for at in positions}
        check = self._with_secrets(kept, lost=before.secrets_lost)
        check.refuse_large()
        return check

    def _has_secrets_for(self, new: Endpoint) -> bool:
        """Whether KEEPSECRETS applies to an endpoint. Without headers, only its URL can have a secret."""
        has_secret_url = any(stored.secret_url is not None for stored in self.endpoints)
        return TYPES[new.target.scheme].web or (has_secret_url and SECRET_PART in new.url)

    def source_of_secrets(self, new: Endpoint, position: int) -> Endpoint:
        """Return the stored endpoint whose secrets a new endpoint keeps: the most similar one with the same
        server, since checks may have been added, removed or reordered. Raises RefusedError."""
        stored = self.endpoints

        def similarity(at: int) -> tuple[bool, bool, bool]:
            is_same = all(getattr(stored[at], name) == getattr(new, name) for name in _NOT_SECRET)
            return is_same, stored[at].url == new.url, at == position

        same_origin = [at for at in self._all_secrets() if new.has_origin_of(stored[at].url)]
        if allowed := [at for at in same_origin if new.may_get_secrets_of(stored[at])]:
            return stored[max(allowed, key=similarity)]
        if any(stored[at].secret_url is not None and stored[at].url != new.url for at in same_origin):
            raise RefusedError("ERR KEEPSECRETS does not move a secret part to another URL: give the secret")
        change = (
            "after a change of CONNECT, PIN or INSECURE" if same_origin else "to another scheme, host or port"
        )
        raise RefusedError(f"ERR KEEPSECRETS does not send secrets {change}: give them")

    def secrets_digest(self, follower_id: str) -> str | None:
        """Return a hash by which a client can compare its secrets with these; None without any."""
        if not (secrets := self._all_secrets()):
            return None
        # A missing secret URL is left out, so that the hash is the same in all rules versions.
        hashed = {at: values[:2] if values[2] is None else values for at, values in secrets.items()}
        first = hashed.pop(0, _NO_SECRETS[:2])
        return hashlib.sha256(msgspec.json.encode([follower_id, *first, *hashed.items()])).hexdigest()

    def with_secrets_of(self, older: Check | None) -> Check:
        """Return this check, which was read from MongoDB, with a backup's secrets if they are still valid."""
        if not self.secrets_lost or older is None or older.secrets_index != self.secrets_index:
            return self
        return self._with_secrets(older._all_secrets(), lost=older.secrets_lost)


_NOT_SECRET = [name for name in Endpoint.__struct_fields__ if name not in _SECRET_FIELDS]


def _unshown(shown: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of the Endpoint that `shown` describes."""
    fields = {name: shown[name] for name in _NOT_SECRET if shown.get(name)}
    comparison = itemgetter("path", "op", "value")
    readers: dict[str, Callable[[Any], object]] = {
        "json": comparison,
        "fresh": itemgetter("path", "lag"),
        "age": itemgetter("path", "seconds"),
        "more_text": tuple,
        "more_send": tuple,
        "more_json": lambda uses: tuple(map(comparison, uses)),
        "insecure": bool,
    }
    return fields | {
        **{name: read(fields[name]) for name, read in readers.items() if name in fields},
        "headers": tuple((name, "") for name in shown.get("headers", ())),
        "credentials": "" if shown.get("credentials") else None,
        "secret_url": "" if shown.get("secret_url") else None,
    }


# What a client that has not logged in sees of the fields of Check.shown that may hold a key.
PRIVATE_FIELDS: dict[str, Callable[[str], str]] = {
    "url": partial(re.compile(r"\?.+").sub, "?…"),
    "body": lambda _text: "…",
    "send": lambda _text: "…",
}


def without_private(shown: Mapping[str, Any]) -> dict[str, Any]:
    """Return the result of Check.shown with PRIVATE_FIELDS applied to all endpoints and messages."""
    hidden: dict[str, Any] = {
        name: hide(shown[name]) for name, hide in PRIVATE_FIELDS.items() if shown.get(name)
    }
    if "more_send" in shown:
        hidden["more_send"] = list(map(PRIVATE_FIELDS["send"], shown["more_send"]))
    if "also" in shown:
        hidden["also"] = list(map(without_private, shown["also"]))
    return {**shown, **hidden}
