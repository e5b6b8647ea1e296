"""Lets code inside a node, such as a web page, send commands as a user.

The asker is a client of the node's own port, over a socket pair and already logged in. So its commands go
through clients/dispatch.py like any client's, and it counts toward limits.max_clients.
"""

from __future__ import annotations

import select
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

import hiredis

from super_node.clients.resp import encode_reply
from super_node.commands import Error
from super_node.runtime.asking import TRY_AGAIN, ClusterError, NoPermissionError, cluster_error
from super_node.security.users import User

_REPLY_TIMEOUT_S = 60.0  # the worker's own deadlines are shorter, so only a stalled worker exceeds it
_RETRY_PAUSE_S = 0.2
_READ_BYTES = 65536


class UserAsker:
    """A BatchAsker (runtime/asking.py) with the replies and errors that a remote client gets.

    It waits for the worker, so use it on neither the worker's nor the HTTP thread. It belongs to one thread.
    serve: hands a socket to the port as this user's connection. retry_s: how long commands are repeated while
    the cluster is unavailable. Unless it is 0, send only idempotent commands."""

    def __init__(self, user: User, serve: Callable[[socket.socket], None], retry_s: float = 0.0) -> None:
        self._user, self._serve, self._retry_s = user, serve, retry_s
        self._sock: socket.socket | None = None

    def __enter__(self) -> UserAsker:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def ask(self, *command: str) -> Any:
        """Return the reply to a command. Raises ClusterError, also for an error reply."""
        (reply,) = self.ask_all([command])
        if isinstance(reply, ClusterError):
            raise reply
        return reply

    def ask_all(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """See BatchAsker."""
        deadline = time.monotonic() + self._retry_s
        while True:
            replies = self._exchange(commands)
            unsettled = [each for each in replies if isinstance(each, Error) and each.startswith(TRY_AGAIN)]
            if not unsettled:
                return [
                    cluster_error(each.removeprefix("ERR ")) if isinstance(each, Error) else each
                    for each in replies
                ]
            if time.monotonic() >= deadline:
                raise ClusterError(unsettled[0])
            time.sleep(_RETRY_PAUSE_S)

    def try_once(self, *command: str) -> None:
        """See BatchAsker."""
        with suppress(ClusterError):
            self._exchange([command])

    def close(self) -> None:
        """Close the connection. The next command opens a new one."""
        if self._sock is not None:
            self._sock.close()
            self._sock = None

    def _exchange(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        reader = hiredis.Reader(encoding="utf-8", errors="replace", replyError=Error)  # type: ignore[arg-type]
        unsent = memoryview(b"".join(encode_reply([*each], 2) for each in commands))  # arrays of strings
        replies: list[Any] = []
        try:
            sock = self._connected()
            while len(replies) < len(commands):
                if (reply := reader.gets()) is not False:
                    replies.append(reply)
                elif unsent and not _must_read_first(sock):
                    unsent = unsent[sock.send(unsent) :]
                elif data := sock.recv(_READ_BYTES):
                    reader.feed(data)
                else:
                    raise ConnectionResetError
        except OSError as error:
            self.close()
            if self._user.revoked:
                raise NoPermissionError(f"NOPERM user {self._user.name} has changed: log in again") from None
            raise ClusterError(
                "INDETERMINATE this node did not reply: it may be stopping, or at limits.max_clients"
            ) from error
        return replies

    def _connected(self) -> socket.socket:
        if self._sock is None:
            self._sock, theirs = socket.socketpair()
            self._sock.settimeout(_REPLY_TIMEOUT_S)
            self._serve(theirs)
        return self._sock


def _must_read_first(sock: socket.socket) -> bool:
    """Wait until the socket has replies or takes more commands, and return whether it has replies.

    The port stops reading while its replies are unread, so sending a large batch in one go would deadlock."""
    poll = select.poll()
    poll.register(sock, select.POLLIN | select.POLLOUT)
    if not (ready := poll.poll(_REPLY_TIMEOUT_S * 1000)):
        raise TimeoutError
    return bool(ready[0][1] & select.POLLIN)


AskerFor = Callable[[User, str, float], UserAsker]  # see ClientServer.asker_for
