"""The shell's connection to one node, which returns replies unchanged.

A Link is not suitable: redis-py rewrites replies and errors, and it reconnects silently, which would let the
rest of a transaction run outside the transaction.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Sequence
from typing import Any

import hiredis

from super_node.clients.resp import encode_reply
from super_node.remote.link import NO_REPLY, REPLY_TIMEOUT_S, Link, LinkLost, client_address, login_options
from super_node.remote.tls_problems import shown_at
from super_node.settings import Member, SecuritySettings

ANSWER_S = 30.0
QUIET_S = 10.0  # without a message, until a PING; as long for its answer


class Session:
    """A logged-in connection in RESP3, which distinguishes maps from lists. Raises LinkLost, ConfigError."""

    def __init__(self, member: Member, security: SecuritySettings) -> None:
        self.member = member
        address, options = client_address(member), login_options(security)
        if security.tls.migrating and not shown_at(address, REPLY_TIMEOUT_S):
            options = {}  # this node was not started with the new settings yet
        self._reader = hiredis.Reader()
        try:
            self._socket = socket.create_connection(address, REPLY_TIMEOUT_S)
        except (OSError, UnicodeError) as error:
            raise LinkLost(_reason(error)) from error
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # HELLO follows TLS's last message
        hello = ["HELLO", "3"]
        if "password" in options:
            hello += ["AUTH", options["username"], options["password"]]
        try:
            if "ssl" in options:
                context = ssl.create_default_context(cafile=options["ssl_ca_certs"])
                if "ssl_certfile" in options:
                    context.load_cert_chain(options["ssl_certfile"], options["ssl_keyfile"], password="")
                self._socket = context.wrap_socket(self._socket, server_hostname=member.host)
            self.send([word.encode() for word in hello])
            if not isinstance(greeting := self.receive(REPLY_TIMEOUT_S), dict):
                raise LinkLost(str(greeting))
        except (OSError, LinkLost) as error:
            self.close()
            if not isinstance(error.__cause__ or error, TimeoutError):
                with Link(address, REPLY_TIMEOUT_S, security) as link:
                    link.ask("PING")  # a Link finds out which key of config.yaml is wrong
            raise LinkLost(_reason(error)) from error

    def close(self) -> None:
        """Twice is harmless."""
        self._socket.close()

    def send(self, words: Sequence[bytes]) -> None:
        """Sends one command, once. Raises LinkLost."""
        try:
            self._socket.settimeout(ANSWER_S)
            self._socket.sendall(encode_reply(list(words), 2))
        except OSError as error:
            raise LinkLost(_reason(error)) from error

    def receive(self, timeout_s: float = ANSWER_S) -> Any:
        """The next reply or message; an error is an Exception. Raises LinkLost, from TimeoutError if the node
        was silent for so long."""
        try:
            self._socket.settimeout(timeout_s)
            while (reply := self._reader.gets()) is False:
                if not (data := self._socket.recv(1 << 16)):
                    raise LinkLost("closed the connection")
                self._reader.feed(data)
        except (OSError, hiredis.ProtocolError, TypeError) as error:  # TypeError: a list as the key of a map
            raise LinkLost(_reason(error)) from error
        return reply

    def next_message(self) -> list[Any]:
        """Waits for ever, as long as the node answers a PING now and then. Raises LinkLost."""
        while True:
            try:
                reply = self.receive(QUIET_S)
            except LinkLost as error:
                if not isinstance(error.__cause__, TimeoutError):
                    raise
                self.send([b"PING"])
                reply = self.receive(QUIET_S)
            if isinstance(reply, list):
                return reply


def _reason(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return NO_REPLY
    return error.strerror.lower() if isinstance(error, OSError) and error.strerror else str(error)
