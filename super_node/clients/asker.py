"""Lets code inside a node, such as a web page, send commands as a user.

A UserAsker is a client of the node's own Redis port. It is connected through a socket pair and is already
logged in. Its commands pass through clients/dispatch.py like those of any client, and it counts toward the
setting limits.max_clients.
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
from super_node.security.permissions import User

# The worker, which is the thread that runs the Raft loop, replies with an error when a request passes its
# own, shorter deadline. So this timeout expires only if the worker itself has stalled.
_REPLY_TIMEOUT_S = 60.0
_RETRY_PAUSE_S = 0.2
_READ_BYTES = 65536


class UserAsker:
    """Sends commands as one user, and returns the replies and errors that a remote client would get.

    The class implements the interface BatchAsker (runtime/asking.py).

    An asker belongs to one thread, and blocks until the worker replies. So it must not be used on the worker,
    which would wait for itself. Nor may it be used on the HTTP server's thread, which must never block."""

    def __init__(self, user: User, serve: Callable[[socket.socket], None], retry_s: float = 0.0) -> None:
        """Create an asker. `serve` makes the node's Redis port take over a socket as a client of this user.

        While the cluster is unavailable, commands are retried for `retry_s` seconds. A retry repeats the
        whole pipeline, so send only idempotent commands if `retry_s` is not 0."""
        self._user = user
        self._serve = serve
        self._retry_s = retry_s
        self._sock: socket.socket | None = None

    def __enter__(self) -> UserAsker:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def ask(self, *command: str) -> Any:
        """Send a command and return its reply. Raise ClusterError if it fails or the reply is an error."""
        (reply,) = self.ask_all([command])
        if isinstance(reply, ClusterError):
            raise reply
        return reply

    def ask_all(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """Send the commands as a pipeline and return their replies.

        An error reply is returned as a ClusterError. Raise ClusterError if the node does not reply, or if the
        cluster is still unavailable after `retry_s`."""
        deadline = time.monotonic() + self._retry_s
        while True:
            replies = self._exchange(commands)
            retryable = [
                reply for reply in replies if isinstance(reply, Error) and reply.startswith(TRY_AGAIN)
            ]
            if not retryable:
                return [
                    cluster_error(reply.removeprefix("ERR ")) if isinstance(reply, Error) else reply
                    for reply in replies
                ]

            if time.monotonic() >= deadline:
                raise ClusterError(retryable[0])
            time.sleep(_RETRY_PAUSE_S)

    def try_once(self, *command: str) -> None:
        """Send a command once, and ignore its reply and any failure."""
        with suppress(ClusterError):
            self._exchange([command])

    def close(self) -> None:
        """Close the connection. The next command opens a new one."""
        if self._sock is not None:
            self._sock.close()
            self._sock = None

    def _exchange(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """Send the commands, and return one decoded reply for each command."""
        reader = hiredis.Reader(encoding="utf-8", errors="replace", replyError=Error)  # type: ignore[arg-type]
        # A command is an array of bulk strings, so the encoder for replies can encode it.
        unsent = memoryview(b"".join(encode_reply([*command], 2) for command in commands))
        replies: list[Any] = []

        try:
            sock = self._connected()
            while len(replies) < len(commands):
                if (reply := reader.gets()) is not False:  # False means that no complete reply has arrived
                    replies.append(reply)
                elif unsent and not _must_read_first(sock):
                    unsent = unsent[sock.send(unsent) :]
                elif data := sock.recv(_READ_BYTES):
                    reader.feed(data)
                else:
                    raise ConnectionResetError
        except OSError as error:
            self.close()
            if self._user.revoked:  # the node closes the connections of a user who is changed or deleted
                raise NoPermissionError(f"NOPERM user {self._user.name} has changed: log in again") from None
            raise ClusterError(
                "INDETERMINATE this node did not reply: it may be stopping, or at limits.max_clients"
            ) from error
        return replies

    def _connected(self) -> socket.socket:
        if self._sock is None:
            self._sock, server_side = socket.socketpair()
            self._sock.settimeout(_REPLY_TIMEOUT_S)
            self._serve(server_side)
        return self._sock


def _must_read_first(sock: socket.socket) -> bool:
    """Wait until the socket is readable or writable, and return whether it is readable.

    The node stops reading a client's commands while that client leaves replies unread. If the asker sent a
    large pipeline without reading in between, each side would wait for the other."""
    poll = select.poll()
    poll.register(sock, select.POLLIN | select.POLLOUT)
    if not (ready := poll.poll(_REPLY_TIMEOUT_S * 1000)):
        raise TimeoutError
    return bool(ready[0][1] & select.POLLIN)


AskerFor = Callable[[User, str, float], UserAsker]  # see ClientServer.asker_for
