"""Creates the MongoDB clients through which rewards and intervals are stored.

`rewards` has one document for each *follower*. That is not a Raft follower, but a service that the cluster
scores. `node` is the follower's name. The main fields:

    {"_id": "node-1", "node": "node-1", "state": "active",
     "amount": 25,                      # the balance: earned - penalties - claimed + adjusted
     "earned": 30, "penalties": 5, "claimed": 0, "adjusted": 0,
     "updated_at": ISODate("2026-03-01T12:04:00Z"),
     "applied_index": 812}              # the Raft log entry that last changed the follower

`intervals` has one document for each follower's outcome in one interval. The main fields:

    {"_id": {"interval": 4, "node": "node-1"}, "interval": 4, "node": "node-1",
     "opened_at": ISODate("2026-03-01T12:03:00Z"), "closed_at": ISODate("2026-03-01T12:04:00Z"),
     "outcome": "hit",                  # or "missed" or "excused"
     "delta": 10, "amount": 25,         # the points for this interval, and the new balance
     "leader": 2, "term": 3, "applied_index": 812}

docs/reference/mongodb.md has all fields and collections. An outcome reaches MongoDB in five steps:

1. The leader closes the interval with a Raft log entry (fleet/intervals.py).
2. Every node applies the entry, and queues the outcomes in its state machine (ledger/outbox.py).
3. The leader's projector thread takes a batch from that queue (database/projector.py).
4. The thread converts the batch to documents (database/turn_documents.py), and writes them idempotently
   (database/writer.py) through a client from `new_client` below.
5. Another Raft log entry records that the batch is stored, and every node removes the batch from its queue.

After step 5, a write that MongoDB rolls back would be lost. So a write waits until a majority of MongoDB's
servers has journaled it, unless the URI overrides that. Unacknowledged writes (w=0) are rejected.

No error message from this module contains a password.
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
from super_node.raft.security.certificates import stamp
from super_node.raft.security.tls import reason as tls_reason
from super_node.settings import is_loopback_uri, redact_uri

if TYPE_CHECKING:
    from pymongo import MongoClient

logger = logging.getLogger(__name__)

Document = dict[str, Any]

# The URI can override each of these options.
_DEFAULTS: dict[str, Any] = {
    "appname": "super-node",
    "serverSelectionTimeoutMS": 2_000,
    "connectTimeoutMS": 2_000,
    "socketTimeoutMS": 20_000,  # long enough to write one chunk of documents to a slow disk
    "wTimeoutMS": 10_000,  # below socketTimeoutMS, so a missing majority is not mistaken for a network error
    "w": "majority",
    "journal": True,
}
# These options override _DEFAULTS unless the URI names this computer. MongoDB may be on another continent.
_REMOTE_DEFAULTS: dict[str, Any] = {
    "serverSelectionTimeoutMS": 5_000,  # allows for three round trips of 400 ms, and for lost packets
    "connectTimeoutMS": 5_000,
    "compressors": "zlib",  # sends fewer bytes, because TCP is slow on a long route that loses packets
}

_MAY_HOLD_A_SECRET = re.compile(r"(?i)@|password|authMechanismProperties")
_SCHEMES = ("mongodb://", "mongodb+srv://")
_FILE_OPTIONS = ("tlscafile", "tlscertificatekeyfile", "tlscrlfile")  # a URI's options that name files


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
    uri_options = _options(uri)
    if uri_options.get("w", "").isdigit() and int(uri_options["w"]) == 0:
        raise DatabaseConfigError(
            f"database.uri: w=0 (unacknowledged writes) would lose outcomes; remove w: {redact_uri(uri)}"
        )

    defaults = _DEFAULTS if is_loopback_uri(uri) else _DEFAULTS | _REMOTE_DEFAULTS
    options = {name: value for name, value in defaults.items() if name.lower() not in uri_options}
    if "fsync" in uri_options:  # the older name of `journal`, and MongoDB rejects both together
        options.pop("journal", None)
    if timeout_ms is not None:
        names = ("serverSelectionTimeoutMS", "connectTimeoutMS", "socketTimeoutMS")
        options |= dict.fromkeys(names, timeout_ms)
    options |= {"tz_aware": True, "connect": False, "event_listeners": list(event_listeners)}

    try:
        return driver.MongoClient(uri, **options)
    except (driver.errors.PyMongoError, ValueError, TypeError, OSError) as error:
        raise DatabaseConfigError(_explain(uri, error, _secrets(uri, uri_options))) from None


def check_uri(uri: str) -> set[str]:
    """Validate the URI, and return the names of its options in lower case.

    Raises DatabaseConfigError if the URI or a file that it names is invalid. No DNS query is made.
    """
    new_client(uri).close()
    return set(_options(uri))


def _options(uri: str) -> dict[str, str]:
    """Return the URI's options, by their names in lower case. Raises DatabaseConfigError if invalid."""
    if not isinstance(uri, str) or not uri.startswith(_SCHEMES):
        raise DatabaseConfigError("database.uri: must begin with mongodb:// or mongodb+srv://")

    query = uri.partition("?")[2]
    try:
        # Parsing a mongodb+srv URI would query DNS.
        if not uri.startswith("mongodb+srv://"):
            driver.uri_parser.parse_uri(uri)
        if query:  # on its own, pymongo would only warn about an invalid option, and ignore it
            driver.uri_parser.split_options(query, validate=True, warn=False)
    except (driver.errors.PyMongoError, ValueError, TypeError, OSError) as error:
        raise DatabaseConfigError(_explain(uri, error)) from None

    return {name.lower(): value for name, value in parse_qsl(query, keep_blank_values=True)}


class Connection:
    """Holds the client for a URI, and recreates it when a certificate file that the URI names changes.

    `create_client` must call new_client for that URI. Only one thread at a time may use a Connection."""

    def __init__(self, uri: str, create_client: Callable[[], MongoClient[Document]]) -> None:
        self._uri = uri
        self._create_client = create_client
        self._files: list[Path] | None = None  # the certificate files; None until the URI is parsed
        self._stamps: list[object] = []  # the state of those files at the last attempt to create a client
        self._client: MongoClient[Document] | None = None

    def client(self) -> MongoClient[Document]:
        """Return the current client. If the changed files are invalid, the previous client stays in use.

        Raises DatabaseConfigError if the first client cannot be created."""
        if self._files is None:
            uri_options = _options(self._uri)
            self._files = [Path(uri_options[name]) for name in _FILE_OPTIONS if name in uri_options]

        stamps: list[object] = [stamp(file) for file in self._files]
        if (client := self._client) is not None and stamps == self._stamps:
            return client

        self._stamps = stamps
        try:
            client = self._create_client()
        except DatabaseConfigError as error:
            if self._client is None:
                raise
            logger.error(
                "the changed certificates for MongoDB are rejected, and the previous ones remain in use: %s",
                error,
            )
            return self._client

        if self._client is not None:
            logger.info("the changed certificates for MongoDB are in use")
            self._client.close()

        self._client = client
        return client

    def close(self) -> None:
        """Close the connections. A later client() creates a new client."""
        client = self._client
        self._client = None
        if client is not None:
            client.close()


def _secrets(uri: str, uri_options: Mapping[str, str]) -> list[str]:
    """Return the parts of a parsable URI that no message may quote: user, password and secret options."""
    login = re.split("[/?]", uri.partition("://")[2])[0].rpartition("@")[0]
    secret_options = [value for name, value in uri_options.items() if _MAY_HOLD_A_SECRET.search(name)]
    user, _, password = login.partition(":")
    secrets = []
    for secret in (user, password, *secret_options):
        if secret:
            secrets += [secret, unquote_plus(secret)]
    return secrets


def _explain(uri: str, error: Exception, secrets: list[str] | None = None) -> str:
    """Return one line about an invalid URI. A generic text replaces pymongo's if that could quote a secret.

    `secrets` is None if the URI cannot be parsed. Any part of the URI may then be secret."""
    reason = " ".join(str(error).split())
    if isinstance(error, SSLError):
        reason = f"a file of a tls option cannot be used: {tls_reason(error)}"

    if secrets is None:
        may_leak = _MAY_HOLD_A_SECRET.search(uri) is not None
    else:
        may_leak = any(secret in reason for secret in secrets)
    if may_leak:
        reason = (
            "not a valid MongoDB URI (user name and password must be percent-encoded, as by "
            "urllib.parse.quote_plus; the host is host or host:port)"
        )

    return f"database.uri: {reason}: {redact_uri(uri)}"
