"""A connection to one node, with pipelined commands, subscriptions, and errors as `CODE text`.

It never resends a command, and puts a timeout on every wait. TLS and the login come from `security` in
config.yaml, and error messages name the key to change. A Link belongs to one thread.
"""

from __future__ import annotations

import argparse
import errno
import os
import re
import socket
import ssl
import time
from collections.abc import Generator, Sequence
from contextlib import ExitStack, closing, suppress
from enum import Enum, auto
from pathlib import Path
from typing import Any

from hiredis import ReplyError

from super_node.raft.security.pem import for_openssl
from super_node.raft.settings import ConfigError, Member
from super_node.remote.connection import Address as Address
from super_node.remote.connection import RespConnection, client_files, shown_at, tls_context
from super_node.runtime.asking import fields as fields
from super_node.runtime.program import PROGRAM
from super_node.settings import SecuritySettings, Settings, load_settings

OPEN = SecuritySettings()  # no TLS, no login
# For each wait. With a round trip of 400 ms, TCP needs about 4 s for a packet that is lost twice.
REPLY_TIMEOUT_S = 5.0
NO_REPLY = "no answer in time"

_SPEAKS_TLS = "this port speaks TLS"  # how a node replies to a client without TLS, before it disconnects
_NEEDS_TLS = "uses TLS: set security.client_tls to true here too"
_WHOLE = re.compile(r"-?[0-9]{1,18}")
# These error replies concern the connection, not the command.
_FATAL = ("NOAUTH", "WRONGPASS", "max number of clients reached", _SPEAKS_TLS)


class Failure(Enum):
    """Why a connection failed, as far as callers need to distinguish."""

    REFUSED = auto()  # the host is up, but nothing listens on the port
    UNREACHABLE = auto()  # a timeout, no route, or a name that does not resolve
    DENIED = auto()  # the node runs, but does not accept the login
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

    `timeout_s` limits each wait. With text=False, strings in replies are returned as bytes, and the link
    cannot subscribe. Raises ConfigError if a file that `security` names cannot be read.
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
        self._text = text
        self._options = login_options(security)
        self._commands: RespConnection | None = None  # opened by the first command
        self._messages: RespConnection | None = None

    def __enter__(self) -> Link:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes both connections; never raises."""
        self._disconnect()
        if self._messages is not None:
            self._messages.close()

    def ask(self, *words: str) -> Any:
        """The answer to one command; an error answer comes as an Exception. Raises LinkLost."""
        return self.ask_all([words])[0]

    def ask_all(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """The answers to several commands sent at once, in order. Raises LinkLost: then any may have run."""
        return list(self.stream(commands, len(commands))) if commands else []

    def stream(self, commands: Sequence[Sequence[str]], window: int) -> Generator[Any]:
        """Yield the replies in order, while up to `window` commands are in flight. Raises LinkLost.

        Closing the generator early closes the connection, and the next command opens a new one."""
        awaited = 0
        try:
            connection = self._connected()
            for at in range(len(commands)):
                if more := commands[at + awaited : at + window]:
                    awaited += len(more)
                    connection.send(more, self._timeout_s)
                reply = connection.receive(self._timeout_s)
                if (error_text(reply) or "").startswith(_FATAL):
                    raise reply
                awaited, self._answered = awaited - 1, True
                yield reply
        except (ReplyError, OSError) as error:
            raise self._lost(error) from error
        finally:
            if awaited:
                self._disconnect()

    def subscribe(self, channels: Sequence[str]) -> None:
        """Subscribes, and returns when the node confirmed it. Raises LinkLost."""
        try:
            self._messages = self._log_in()
            self._messages.send([("SUBSCRIBE", *channels)], self._timeout_s)
        except (ReplyError, OSError) as error:
            raise self._lost(error) from error
        deadline = time.monotonic() + self._timeout_s
        confirmed = 0
        while confirmed < len(channels):
            event = self._next_event(max(0.0, deadline - time.monotonic()))
            if event is None:
                raise LinkLost("did not confirm the subscription")
            confirmed += event[0] == "subscribe"
        self._answered = True

    def next_message(self, timeout_s: float) -> tuple[str, str] | None:
        """The next (channel, payload), or None after timeout_s without one. Raises LinkLost."""
        event = self._next_event(timeout_s)
        return event[1:] if event is not None and event[0] == "message" else None

    def _next_event(self, timeout_s: float) -> tuple[str, str, str] | None:
        """Return the kind, channel and payload of the subscription's next event, if one arrives in time."""
        assert self._messages is not None, "subscribe() comes first"
        try:
            received = self._messages.poll(timeout_s)
        except OSError as error:
            raise self._lost(error) from error
        match received:
            case []:
                return None
            case [["message" | "subscribe" as kind, str(channel), str() | int() as payload]]:
                return kind, channel, str(payload)
            case [ReplyError() as refusal]:
                raise self._lost(refusal) from refusal
        raise LinkLost("sent an invalid message")

    def _connected(self) -> RespConnection:
        """Return the connection for commands. The node may have closed an idle one, as in a restart."""
        with suppress(OSError):
            if self._commands is not None and not self._commands.poll(0.0):
                return self._commands
        self._disconnect()
        self._commands = self._log_in()
        return self._commands

    def _disconnect(self) -> None:
        if self._commands is not None:
            self._commands.close()
            self._commands = None

    def _log_in(self) -> RespConnection:
        """Return a new connection. Raises OSError, and ReplyError if the node rejects the login."""
        login = self._security.login
        with ExitStack() as on_failure:
            connection = on_failure.enter_context(closing(self._open()))
            if login.secret is not None:
                user = [login.user] if login.user else []
                connection.send([("AUTH", *user, login.secret)], self._timeout_s)
                if isinstance(reply := connection.receive(self._timeout_s), ReplyError):
                    raise reply
            on_failure.pop_all()
        return connection

    def _open(self) -> RespConnection:
        """The system's CAs are trusted too, as for a proxy. They are slow to load, so they come second."""
        if (tls := tls_context(self._options)) is not None:
            with suppress(ssl.SSLCertVerificationError):
                return RespConnection(self.address, self._timeout_s, tls, text=self._text)
            tls.load_default_certs()
        return RespConnection(self.address, self._timeout_s, tls, text=self._text)

    def _lost(self, error: ReplyError | OSError) -> LinkLost:
        try:
            if isinstance(error, ReplyError):
                reply = str(error_text(error))
                failure = Failure.DENIED if reply.startswith(("NOAUTH", "WRONGPASS")) else Failure.OTHER
                return LinkLost(self._why_rejected(reply), failure)
            return LinkLost(self._tls_problem(error) or reason_of(error), _failure(error))
        except OSError, ImportError:  # the diagnosis loads modules, for which no descriptor may be left
            return LinkLost(reason_of(error))

    def _why_rejected(self, error: str) -> str:
        """Explain an error reply that ends the connection."""
        from super_node.remote.tls_problems import wrong_certificate  # here, because it loads cryptography

        user = self._security.login.user
        if error.startswith("NOAUTH") and "required" in error:
            if user is None:
                return "requires a login: set security.login.user"
            unknown = f"rejects security.login: the user {user} is disabled, is unknown, or needs a password"
            return wrong_certificate(self.address, self._timeout_s, self._security, trusted=True) or unknown
        if error.startswith(("NOAUTH", "WRONGPASS")):
            return f"rejects security.login: the password is wrong, or the user {user} is disabled or unknown"
        return _NEEDS_TLS if error.startswith(_SPEAKS_TLS) else error

    def _tls_problem(self, error: OSError) -> str | None:
        """Return the mistake in the TLS settings that explains the error, if there is one."""
        if self._answered or isinstance(error, TimeoutError | ConnectionRefusedError):
            return None
        if not self._security.client_tls:
            return _NEEDS_TLS if shown_at(self.address, self._timeout_s) else None
        from super_node.remote.tls_problems import tls_problem  # here, because it loads cryptography

        return tls_problem(self.address, self._timeout_s, self._security, error)


def reason_of(error: Exception) -> str:
    """Return why a connection failed, in a few words."""
    if isinstance(error, TimeoutError):
        return NO_REPLY
    return error.strerror.lower() if isinstance(error, OSError) and error.strerror else str(error)


def _failure(error: OSError) -> Failure:
    match error:
        case TimeoutError():
            return Failure.UNREACHABLE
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
    settings = load_settings(os.devnull if missing else config, check_security=False, find_files=True)
    settings.cluster.require_all_ports(str(config))
    renew_expired_login(settings)
    return settings


def renew_expired_login(settings: Settings) -> None:
    """Renew the admin's certificate if it has expired beside a stopped managed node. Raises ConfigError."""
    files = client_files(settings.security)
    if not settings.cluster.managed or "ssl_certfile" not in files:
        return
    from super_node.security import renewal  # here, because it loads cryptography

    try:
        if files["ssl_certfile"].name == renewal.ADMIN_FILE:
            renewal.renew(files["ssl_certfile"], files["ssl_ca_certs"], days=0)
    except renewal.RenewalError as error:
        raise ConfigError("security.login.user", str(error)) from None


def login_options(security: SecuritySettings) -> dict[str, Any]:
    """Return TLS and the login, named as in redis-py. Raises ConfigError if a file cannot be read."""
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
    """Return `CODE text` for an error reply, only the text if the code is ERR, and otherwise None."""
    if not isinstance(answer, Exception):
        return None
    text = str(answer).removeprefix("ERR ") or type(answer).__name__
    return f"{text}; security.login.user names the user" if text.startswith("NOPERM ") else text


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
