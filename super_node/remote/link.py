"""A connection to one node, with pipelined commands, subscriptions, and errors as `CODE text`.

It is a thin layer over redis-py that never retries, and puts a timeout on every wait. TLS and the login come
from `security` in config.yaml, and error messages name the key to change. A Link belongs to one thread.
"""

from __future__ import annotations

import argparse
import errno
import inspect
import os
import re
import socket
import time
from collections.abc import Generator, Sequence
from enum import Enum, auto
from pathlib import Path
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from super_node.remote.tls_problems import client_files, shown_at, tls_problem, wrong_certificate
from super_node.runtime.asking import fields as fields
from super_node.runtime.program import PROGRAM
from super_node.security.pem import for_openssl
from super_node.settings import ConfigError, Member, SecuritySettings, Settings, load_settings

Address = tuple[str, int]
OPEN = SecuritySettings()  # no TLS, no login
# For each wait. With a round trip of 400 ms, TCP needs about 4 s for a packet that is lost twice.
REPLY_TIMEOUT_S = 5.0
NO_REPLY = "no answer in time"

_SPEAKS_TLS = "this port speaks TLS"  # how a node replies to a client without TLS, before it disconnects
_NEEDS_TLS = "uses TLS: set security.client_tls to true here too"
_WHOLE = re.compile(r"-?[0-9]{1,18}")
# Without these options, redis-py spends a round trip on CLIENT SETINFO. Later releases have renamed them.
_NO_SETINFO: dict[str, Any] = (
    {"driver_info": None}
    if "driver_info" in inspect.signature(redis.Redis).parameters
    else {"lib_name": None, "lib_version": None}
)
# redis-py takes these codes off the text of an error and keeps them as a class.
_CODES: tuple[tuple[type[Exception], str], ...] = (
    (redis.exceptions.ClusterDownError, "CLUSTERDOWN"),
    (redis.exceptions.NoPermissionError, "NOPERM"),
    (redis.exceptions.ReadOnlyError, "READONLY"),
    (redis.exceptions.TryAgainError, "TRYAGAIN"),
)


class Failure(Enum):
    """Why a connection failed, as far as callers need to distinguish."""

    REFUSED = auto()  # the host is up, but nothing listens on the port
    UNREACHABLE = auto()  # a timeout, no route, or a name that does not resolve
    OTHER = auto()


class LinkLost(Exception):
    """The node cannot be reached, rejects the login, or does not reply in time."""

    def __init__(self, reason: str, failure: Failure = Failure.OTHER) -> None:
        super().__init__(reason)
        self.failure = failure


class TryNextNode(Exception):
    """The node replied, but another node or a later attempt may succeed."""


class Link:
    """A connection for commands and, after `subscribe`, a second connection for messages.

    `timeout_s` limits each wait. With text=False, strings in replies are returned as bytes. Raises
    ConfigError if a file that `security` names cannot be read.
    """

    def __init__(
        self,
        address: Address,
        timeout_s: float,
        security: SecuritySettings = OPEN,
        *,
        text: bool = True,
    ) -> None:
        self.address = address
        self._timeout_s = timeout_s
        if security.tls.migrating and not shown_at(address, timeout_s):
            security = OPEN  # this node was not started with the new settings yet
        self._security = security
        self._answered = False
        self._client: Any = redis.Redis(
            host=address[0],
            port=address[1],
            socket_timeout=timeout_s,
            socket_connect_timeout=timeout_s,
            retry=Retry(NoBackoff(), 0),
            protocol=2,
            decode_responses=text,
            encoding_errors="replace",  # a server may send text that is no UTF-8
            **_NO_SETINFO,
            **login_options(security),
        )
        # Not from the pool, which would silently connect twice to a node that rejects the certificate.
        self._connection: Any = self._client.connection_pool.make_connection()
        self._pubsub: Any = None

    def __enter__(self) -> Link:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes both connections; never raises."""
        self._connection.disconnect()
        for closing in (self._pubsub, self._client):
            if closing is not None:
                try:
                    closing.close()
                except (redis.RedisError, OSError):
                    continue  # it is gone: that was the aim

    def ask(self, *words: str) -> Any:
        """The answer to one command; an error answer comes as a redis.ResponseError. Raises LinkLost."""
        return self.ask_all([words])[0]

    def ask_all(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """The answers to several commands sent at once, in order. Raises LinkLost: then any may have run."""
        return list(self.stream(commands, len(commands))) if commands else []

    def stream(self, commands: Sequence[Sequence[str]], window: int) -> Generator[Any, None, None]:
        """Yield the replies in order, while up to `window` commands are in flight. Raises LinkLost.

        Closing the generator early closes the connection, and the next command opens a new one."""
        connection, awaited = self._connection, 0
        try:
            if self._answered and self._was_closed():
                connection.disconnect()  # sending connects again
            for at, words in enumerate(commands):
                if more := commands[at + awaited : at + window]:
                    awaited += len(more)
                    connection.send_packed_command(connection.pack_commands(more))
                try:
                    reply = self._client.parse_response(connection, words[0])
                except redis.ResponseError as error:
                    if str(error).startswith(_SPEAKS_TLS):
                        raise LinkLost(_NEEDS_TLS) from error
                    reply = error
                awaited, self._answered = awaited - 1, True
                yield reply
        except (redis.RedisError, OSError) as error:
            raise self._lost(error) from error
        finally:
            if awaited:
                connection.disconnect()

    def _was_closed(self) -> bool:
        """Return whether the node has closed the idle connection, for example in a restart."""
        try:
            return bool(self._connection.can_read())
        except redis.ConnectionError:
            return True

    def subscribe(self, channels: Sequence[str]) -> None:
        """Subscribes, and returns when the node confirmed it. Raises LinkLost."""
        self._pubsub = self._client.pubsub()
        try:
            self._pubsub.subscribe(*channels)
            deadline = time.monotonic() + self._timeout_s
            confirmed = 0
            while confirmed < len(channels):
                message = self._heard(max(0.0, deadline - time.monotonic()))
                if message is None:
                    raise LinkLost("did not confirm the subscription")
                confirmed += message["type"] == "subscribe"
        except (redis.RedisError, OSError) as error:
            raise self._lost(error) from error
        self._answered = True

    def next_message(self, timeout_s: float) -> tuple[str, str] | None:
        """The next (channel, payload), or None after timeout_s without one. Raises LinkLost."""
        try:
            message = self._heard(timeout_s, ignore_subscribe_messages=True)
        except (redis.RedisError, OSError) as error:
            raise self._lost(error) from error
        if message is None or message["type"] != "message":
            return None
        return message["channel"], message["data"]

    def _heard(self, timeout_s: float, **options: bool) -> Any:
        try:
            message = self._pubsub.get_message(timeout=timeout_s, **options)
        except (TypeError, LookupError, AttributeError, ValueError) as error:  # what redis-py makes of it
            raise LinkLost("sent an invalid message") from error
        if message is not None and message["type"] == "pong":  # redis-py's name for any text: we never ping
            raise LinkLost("sent an invalid message")
        return message

    def _lost(self, error: Exception) -> LinkLost:
        return LinkLost(self._reason(error), _failure(error))

    def _reason(self, error: Exception) -> str:
        """Why the connection failed, in a few words: redis-py's own are long, and repeat the address."""
        user, tls = self._security.login.user, self._security.client_tls
        if isinstance(error, redis.AuthenticationError):
            if "required" not in str(error):  # WRONGPASS
                return (
                    f"rejects security.login: the password is wrong, or the user {user} is disabled or "
                    "unknown"
                )
            if user is None:  # NOAUTH
                return "requires a login: set security.login.user"
            unknown = f"rejects security.login: the user {user} is disabled, is unknown, or needs a password"
            return wrong_certificate(self.address, self._timeout_s, self._security, trusted=True) or unknown
        if isinstance(error, redis.ResponseError):  # the node's own answer to a login or to SUBSCRIBE
            return str(error_text(error))
        if isinstance(error, redis.TimeoutError):
            return NO_REPLY
        cause = error.__cause__ or error.__context__
        if (
            tls
            and not self._answered
            and (problem := tls_problem(self.address, self._timeout_s, self._security, cause))
        ):
            return problem
        refused = isinstance(cause, ConnectionRefusedError)
        if not (tls or refused or self._answered) and shown_at(self.address, self._timeout_s):
            return _NEEDS_TLS
        if isinstance(cause, OSError) and cause.strerror:
            return cause.strerror.lower()
        return str(error) or type(error).__name__


def _failure(error: Exception) -> Failure:
    if isinstance(error, redis.TimeoutError):
        return Failure.UNREACHABLE
    match error.__cause__ or error.__context__:
        case ConnectionRefusedError():
            return Failure.REFUSED
        case socket.gaierror(errno=socket.EAI_NONAME | socket.EAI_AGAIN):
            return Failure.UNREACHABLE
        case OSError(errno=errno.EHOSTUNREACH | errno.ENETUNREACH):
            return Failure.UNREACHABLE
    return Failure.OTHER


def client_settings(config: Path, *, needed: bool = True) -> Settings:
    """The settings as a client reads them: of `security` it needs the CA and a login alone. needed=False:
    without a config.yaml the environment says all. Raises ConfigError."""
    missing = not needed and config == Path("config.yaml") and not config.exists()
    return load_settings(os.devnull if missing else config, check_security=False)


def login_options(security: SecuritySettings) -> dict[str, Any]:
    """TLS and login as redis-py wants them. Raises ConfigError if a file cannot be read."""
    user, secret, found = security.login.user, security.login.secret, {}
    if secret is not None:
        found = {"username": user, "password": secret}
    if not security.client_tls:
        return found
    if not security.tls.ca:
        raise ConfigError("security.tls.ca", "is missing: client_tls requires the cluster's ca.pem")
    for option, file in client_files(security).items():
        if not os.access(file, os.R_OK):
            key, made_by = "security.login.user", f"certs client {user}"
            if option == "ssl_ca_certs":
                key, made_by = "security.tls.ca", "certs init"
            raise ConfigError(
                key,
                f"requires the file {file}, which is missing or unreadable: copy it from the machine "
                f"that has ca.key, where `{PROGRAM} {made_by}` creates it",
            )
        try:
            found[option] = for_openssl(file, "key" if option == "ssl_keyfile" else "certificate")
        except OSError:  # it may be half copied just now: the connection fails, and says why
            found[option] = str(file)
    return {**found, "ssl": True}


def error_text(answer: Any) -> str | None:
    """`CODE text` when the answer is an error, else None."""
    if not isinstance(answer, Exception):
        return None
    for kind, code in _CODES:
        if isinstance(answer, kind):
            lacks = "; security.login.user names the user" if code == "NOPERM" else ""
            return f"{code} {answer}{lacks}"
    return str(answer) or type(answer).__name__


def is_not_a_member(error: str, node_id: int) -> bool:
    """Return whether the error says that the node named in RAFT REMOVE is not a member.

    As with is_unknown_command, the error's first words are part of the protocol."""
    return error.startswith(f"node {node_id} is not a member")


def whole_number(text: str) -> int | None:
    """A number of at most 18 digits; None for anything else that a server may have sent in its place."""
    return int(text) if _WHOLE.fullmatch(text) else None


def client_address(member: Member) -> Address:
    """Where clients reach a node."""
    return member.host, member.client_port


def addresses(text: str) -> list[tuple[str, int]]:
    """Parse HOST:PORT[,HOST:PORT…] for argparse. An IPv6 host must be in brackets."""
    found = []
    for part in text.split(","):
        host, _, port = part.strip().rpartition(":")
        host = host.removeprefix("[").removesuffix("]")
        if not host or not port.isdigit() or not 1 <= int(port) <= 65535:
            raise argparse.ArgumentTypeError(f"must be HOST:PORT[,HOST:PORT…], got {part!r}")
        found.append((host, int(port)))
    return found
