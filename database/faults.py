"""Turns pymongo's errors into a log message and a fix.

MongoDB lists its error codes in src/mongo/base/error_codes.yml. An error from the server is transient if it
has one of _TRANSIENT_LABELS, or if its code is _NO_MAJORITY or in TRANSIENT_CODES. Every other error from the
server needs an operator.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from super_node.database import driver
from super_node.database.client import DatabaseConfigError

DUPLICATE_KEY = 11000
_OUTCOMES_WAIT = "outcomes wait in the replicated ledger until its queue is full"

_TRANSIENT_LABELS = (
    "RetryableWriteError",
    "TransientTransactionError",
    "RetryableError",
    "SystemOverloadedError",
)
_NO_MAJORITY = 64
TRANSIENT_CODES = frozenset(
    {
        # Network errors between MongoDB's own servers.
        *(6, 7, 89, 202, 317, 384, 407, 9001),
        # MongoDB is shutting down, or is electing another primary.
        *(91, 189, 216, 10058, 10107, 11600, 11602, 13435, 13436),
        # The primary, or a shard, is not known yet.
        *(133, 134, 149, 150, 239, 246, 250, 272, 13388),
        # The operation was interrupted.
        *(24, 43, 50, 90, 237, 262, 279, 281, 282, 290, 310, 355, 453, 471, 473, 485),
        *(11601, 46841, 91331, 10045600),
        # A conflicting operation is in progress.
        *(46, 107, 112, 117, 215, 365, 391, 406, 412, 50915),
        # MongoDB is overloaded.
        *(402, 433, 449, 450, 462, 463),
    }
)
_LOGIN = "correct user, password and authSource in database.uri"
# MongoDB Atlas uses the code 8000 for all its own errors, so this fix names two possible causes.
_ATLAS = f"if the storage quota is used up, raise the quota; if the login has failed, {_LOGIN}"
_TLS = (
    "correct the tls options in database.uri, or the files that they name; with Atlas, add this machine's "
    "address to the IP access list"
)
_WRITE_CONCERN = "correct w in database.uri: its replica set has no such members"
_INDEX = "drop the index that was added to the collection"
_FIXES = {  # by error code
    **dict.fromkeys((11, 18, 334), _LOGIN),
    13: "give the user of database.uri the role readWrite on the database",
    **dict.fromkeys((79, 100), _WRITE_CONCERN),
    **dict.fromkeys((67, 85, 86, DUPLICATE_KEY), _INDEX),
    121: "remove the collection's validator",
    371: "writes are blocked on that server: allow them again",
    8000: _ATLAS,
    14031: "its disk is full: free space on it",
}


class DatabaseFault(NamedTuple):
    """A failure of MongoDB, explained for the operator."""

    state: str  # "away" if MongoDB is down or the error is transient, or "refused" if an operator must act
    description: str  # continues the sentence "MongoDB at ADDRESS …"
    fix: str


def fault_of(error: Exception, client: driver.MongoClient[dict[str, Any]] | None = None) -> DatabaseFault:
    """Explain an error of pymongo, or a RefusedDocumentError (database/writer.py).

    `client` is the client that raised the error."""
    if isinstance(error, driver.errors.ServerSelectionTimeoutError) and client is not None:
        # After a failed login, pymongo reports only that it found no server. Look up the real error.
        servers = client.topology_description.server_descriptions().values()
        for server in servers:
            if isinstance(server.error, driver.errors.OperationFailure):
                error = server.error
                break

    reason = brief(error)
    code = getattr(error, "code", None) or 0
    if isinstance(error, driver.errors.ConfigurationError) and _is_failed_lookup(error):
        fix = f"check the name server, or correct database.uri; {_OUTCOMES_WAIT}"
        return DatabaseFault("away", f"cannot be found in DNS: {reason}", fix)
    if isinstance(error, (driver.errors.ConfigurationError, DatabaseConfigError)):
        return DatabaseFault(
            "refused", f"cannot be used: {reason}", "correct database.uri, or its name server"
        )

    if isinstance(error, driver.errors.ConnectionFailure):
        if "SSL handshake failed" in reason:
            return DatabaseFault("refused", f"failed the TLS handshake: {reason}", _TLS)
        return DatabaseFault(
            "away", f"is away: {reason}", f"start it or correct database.uri; {_OUTCOMES_WAIT}"
        )

    if code == _NO_MAJORITY:
        return DatabaseFault(
            "away", f"has no majority: {reason}", f"start its missing members; {_OUTCOMES_WAIT}"
        )
    has_label = getattr(error, "has_error_label", _has_no_label)
    if code in TRANSIENT_CODES or any(has_label(label) for label in _TRANSIENT_LABELS):
        return DatabaseFault(
            "away", f"broke off: {reason}", f"there is nothing to do, because it is retried; {_OUTCOMES_WAIT}"
        )
    return DatabaseFault("refused", f"refuses: {reason}", _FIXES.get(code, "see MongoDB's log for details"))


def brief(error: Exception) -> str:
    """Return pymongo's message, without its dumps of the topology and of the server's reply."""
    text = " ".join(str(error).split())
    for tail in (" (configured timeouts", ", Timeout: ", ", full error: "):
        text = text.partition(tail)[0]
    return text[:300] or type(error).__name__


def _is_failed_lookup(error: Exception) -> bool:
    """Return whether pymongo could not resolve a mongodb+srv name, which it reports as an invalid URI."""
    from dns.exception import DNSException  # here, because dnspython loads slowly

    return isinstance(error.__context__, DNSException)


def _has_no_label(_label: str) -> bool:
    return False
