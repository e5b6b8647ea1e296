"""The shell's connection to one node, which returns replies unchanged.

A Link is not suitable: it reconnects silently, which would let the rest of a transaction run outside the
transaction.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any

from super_node.raft.settings import Member
from super_node.remote.connection import RespConnection, shown_at, tls_context
from super_node.remote.link import REPLY_TIMEOUT_S, Link, LinkLost, client_address, login_options, reason_of
from super_node.settings import SecuritySettings

ANSWER_S = 30.0
QUIET_S = 10.0  # without a message, until a PING; as long for its answer


class ShellSession:
    """A logged-in connection in RESP3, which distinguishes maps from lists. Raises LinkLost, ConfigError."""

    def __init__(self, member: Member, security: SecuritySettings) -> None:
        self.member = member
        address, options = client_address(member), login_options(security)
        if security.tls.migrating and not shown_at(address, REPLY_TIMEOUT_S):
            options = {}  # this node was not started with the new settings yet
        hello = ["HELLO", "3"]
        if "password" in options:
            hello += ["AUTH", options["username"], options["password"]]
        try:
            with ExitStack() as on_failure:
                self._connection = RespConnection(address, REPLY_TIMEOUT_S, tls_context(options))
                on_failure.callback(self.close)
                self._connection.send([hello], REPLY_TIMEOUT_S)
                if not isinstance(greeting := self._connection.receive(REPLY_TIMEOUT_S), dict):
                    raise ConnectionError(str(greeting))
                on_failure.pop_all()
        except OSError as error:
            if not isinstance(error, TimeoutError):
                with Link(address, REPLY_TIMEOUT_S, security) as link:
                    link.ask("PING")  # a Link finds out which key of config.yaml is wrong
            raise LinkLost(reason_of(error)) from error

    def close(self) -> None:
        """Twice is harmless."""
        self._connection.close()

    def send(self, words: Sequence[bytes]) -> None:
        """Sends one command, once. Raises LinkLost."""
        try:
            self._connection.send([words], ANSWER_S)
        except OSError as error:
            raise LinkLost(reason_of(error)) from error

    def receive(self, timeout_s: float = ANSWER_S) -> Any:
        """The next reply or message; an error is an Exception. Raises LinkLost, from TimeoutError if the node
        was silent for so long."""
        try:
            return self._connection.receive(timeout_s)
        except OSError as error:
            raise LinkLost(reason_of(error)) from error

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
