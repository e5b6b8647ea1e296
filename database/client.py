"""Creates MongoDB clients with bounded timeouts, and explains what is wrong with an invalid URI.

Rewards and intervals reach MongoDB through these clients: the leader's thread in database/projector.py takes
the ledger's changes, and database/writer.py writes them to `rewards`, `intervals` and the other collections.
database/documents.py defines the documents, and database/queries.py reads them.

A copy of the ledger that loses outcomes would be worse than none. So writes wait for a majority and its
journal unless the URI overrides that, and unacknowledged writes (w=0) are rejected. No error message contains
a password.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from ssl import SSLError
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl, unquote_plus

from super_node.database import driver
from super_node.security.tls import reason as why
from super_node.security.tls import stamp
from super_node.settings import is_loopback_uri, redact_uri

if TYPE_CHECKING:
    from pymongo import MongoClient

logger = logging.getLogger(__name__)

Document = dict[str, Any]

# What holds unless the URI says otherwise.
_DEFAULTS: dict[str, Any] = {
    "appname": "super-node",
    "serverSelectionTimeoutMS": 2_000,
    "connectTimeoutMS": 2_000,
    "socketTimeoutMS": 20_000,  # one chunk of writes must fit in, on a slow disk too
    "wTimeoutMS": 10_000,  # a majority that does not come is reported before the socket gives up
    "w": "majority",
    "journal": True,
}
# In addition, for a MongoDB on another machine, which may be on another continent.
_REMOTE_DEFAULTS: dict[str, Any] = {
    "serverSelectionTimeoutMS": 5_000,  # three round trips of 400 ms with TLS, and retransmissions
    "connectTimeoutMS": 5_000,
    "compressors": "zlib",  # with packet loss, TCP carries little over a long distance
}

_MAY_HOLD_A_SECRET = re.compile(r"(?i)@|password|authMechanismProperties")
_SCHEMES = ("mongodb://", "mongodb+srv://")
_FILES = ("tlscafile", "tlscertificatekeyfile", "tlscrlfile")  # options of a URI that name files


class DatabaseConfigError(ValueError):
    """`database.uri` is invalid. The message is one line that names the key and contains no password."""


def new_client(
    uri: str, *, timeout_ms: int | None = None, event_listeners: Sequence[Any] = ()
) -> MongoClient[Document]:
    """Return a thread-safe pymongo client for the URI. The client connects on its first operation.

    Unless the URI overrides them, writes use w=majority with the journal, selecting a server and connecting
    time out after 2 seconds, and a socket times out after 20 seconds. A MongoDB on another machine gets 5
    seconds instead of 2, and compressed messages. `timeout_ms` replaces the three timeouts, including those
    in the URI. `event_listeners` are pymongo.monitoring listeners.

    Raises DatabaseConfigError if the URI is invalid or requests unacknowledged writes (w=0).
    """
    given = _options(uri)
    if given.get("w", "").isdigit() and int(given["w"]) == 0:
        raise DatabaseConfigError(
            f"database.uri: w=0 (unacknowledged writes) would lose outcomes; remove w: {redact_uri(uri)}"
        )
    defaults = _DEFAULTS if is_loopback_uri(uri) else _DEFAULTS | _REMOTE_DEFAULTS
    options = {name: value for name, value in defaults.items() if name.lower() not in given}
    if "fsync" in given:  # the older word for it; MongoDB takes one of the two
        options.pop("journal", None)
    if timeout_ms is not None:
        names = ("serverSelectionTimeoutMS", "connectTimeoutMS", "socketTimeoutMS")
        options |= dict.fromkeys(names, timeout_ms)
    options |= {"tz_aware": True, "connect": False, "event_listeners": list(event_listeners)}
    try:
        return driver.MongoClient(uri, **options)
    except (driver.errors.PyMongoError, ValueError, TypeError, OSError) as problem:
        raise DatabaseConfigError(_explain(uri, problem, _secrets(uri, given))) from None


def check_uri(uri: str) -> set[str]:
    """Validate the URI, and return the names of its options in lower case.

    Raises DatabaseConfigError if the URI or a file that it names is invalid. No DNS query is made.
    """
    new_client(uri).close()
    return set(_options(uri))


def _options(uri: str) -> dict[str, str]:
    """Return the URI's options, by their names in lower case. Raises DatabaseConfigError."""
    if not isinstance(uri, str) or not uri.startswith(_SCHEMES):
        raise DatabaseConfigError("database.uri: must begin with mongodb:// or mongodb+srv://")
    query = uri.partition("?")[2]
    try:
        if not uri.startswith("mongodb+srv://"):
            driver.uri_parser.parse_uri(uri)
        if query:  # pymongo would only warn about a wrong option and go on without it
            driver.uri_parser.split_options(query, validate=True, warn=False)
    except (driver.errors.PyMongoError, ValueError, TypeError, OSError) as problem:
        raise DatabaseConfigError(_explain(uri, problem)) from None
    return {name.lower(): value for name, value in parse_qsl(query, keep_blank_values=True)}


class Connection:
    """Holds the client for a URI, and recreates it when a certificate file that the URI names changes.

    Only one thread at a time may use it. make: calls new_client for that URI."""

    def __init__(self, uri: str, make: Callable[[], MongoClient[Document]]) -> None:
        self._uri, self._make = uri, make
        self._files: list[Path] | None = None
        self._seen: list[object] = []
        self._client: MongoClient[Document] | None = None

    def client(self) -> MongoClient[Document]:
        """Return the current client. If the changed files are invalid, the previous client stays in use.

        Raises DatabaseConfigError if the first client cannot be created."""
        if self._files is None:
            given = _options(self._uri)
            self._files = [Path(given[name]) for name in _FILES if name in given]
        seen: list[object] = [stamp(file) for file in self._files]
        if (client := self._client) is not None and seen == self._seen:
            return client
        self._seen = seen
        try:
            made = self._make()
        except DatabaseConfigError as problem:
            if self._client is None:
                raise
            logger.error(
                "the changed certificates for MongoDB are rejected, and the previous ones remain in use: %s",
                problem,
            )
            return self._client
        if self._client is not None:
            logger.info("the changed certificates for MongoDB are in use")
            self._client.close()
        self._client = made
        return made

    def close(self) -> None:
        """Close the connections. A later client() creates a new client."""
        client, self._client = self._client, None
        if client is not None:
            client.close()


def _secrets(uri: str, given: Mapping[str, str]) -> list[str]:
    """Return the parts of a parsable URI that no message may quote: user, password and secret options."""
    login = re.split("[/?]", uri.partition("://")[2])[0].rpartition("@")[0]
    hidden = [value for name, value in given.items() if _MAY_HOLD_A_SECRET.search(name)]
    found = [*login.partition(":")[::2], *hidden]
    return [form for each in found if each for form in (each, unquote_plus(each))]


def _explain(uri: str, problem: Exception, secrets: list[str] | None = None) -> str:
    """Return one line about an invalid URI. pymongo's message is dropped if it could quote a secret.

    secrets: None if the URI cannot be parsed, in which case any part of it may be secret."""
    reason = " ".join(str(problem).split())
    if isinstance(problem, SSLError):
        reason = f"a file of a tls option cannot be used: {why(problem)}"
    if _MAY_HOLD_A_SECRET.search(uri) if secrets is None else any(each in reason for each in secrets):
        reason = (
            "not a valid MongoDB URI (user name and password must be percent-encoded, as by "
            "urllib.parse.quote_plus; the host is host or host:port)"
        )
    return f"database.uri: {reason}: {redact_uri(uri)}"
