"""A blocking connection to one node, for the operator's commands. Unlike RaftClient, it needs no leader."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Self

import msgspec

from ..calls.channel import MAX_MESSAGE_BYTES, READ_BYTES, frame_of
from ..calls.client_messages import (
    CONFIRM,
    PIECE,
    REPORT,
    SNAPSHOT,
    Ask,
    Goodbye,
    NodeReport,
    Refusal,
    Reply,
    decode_report,
    decode_server_message,
)
from ..peers.frames import DECODE_ERRORS, FrameDecoder, FrameError
from ..peers.handshake import Address, HandshakeError, connect_with_fallback, wrap_outgoing
from ..security.certificates import Certificates
from ..settings import Settings
from ..state_machine import NotAppliedError
from ..system.sockets import Stream
from ..values import plain
from ..values.replies import FAILED, decode_failure
from .greeting import client_certificates, greet

_GRACE_S = 0.5  # the node's own refusal at a timeout has this long to arrive


class NodeConnection:
    """A connection to one node, which closes itself in a `with` statement.

    The constructor and all methods raise OSError if the node is unreachable, refuses the connection or does
    not reply within `timeout_s`. The constructor raises ConfigError if the certificate is unusable."""

    def __init__(self, settings: Settings, node_id: int, address: Address, timeout_s: float = 5.0) -> None:
        self._timeout_s = timeout_s
        self._decoder = FrameDecoder(MAX_MESSAGE_BYTES)
        self._request_id = 0
        certificates = client_certificates(settings)
        try:
            self._sock = connect_with_fallback(
                partial(self._connect, settings, node_id, address), certificates
            )
        except (HandshakeError, ValueError) as error:  # ValueError: the host name is invalid
            raise ConnectionError(str(error)) from error

    def report(self) -> NodeReport:
        """Return the node's state."""
        try:
            return decode_report(self._ask([REPORT], self._timeout_s, bytes))
        except DECODE_ERRORS as error:
            raise ConnectionError(f"the node's report is invalid: {error}") from error

    def confirm(self) -> None:
        """Wait until the node has all acknowledged writes. Raise NotAppliedError without a majority."""
        self._ask([CONFIRM], self._timeout_s, None)

    def snapshot(self, timeout_s: float) -> tuple[int, Iterator[bytes]]:
        """Return the size and the bytes of a snapshot file that covers all acknowledged writes.

        The node has `timeout_s` to write it. Raise NotAppliedError without a majority, or if that fails."""
        self.confirm()
        self._ask([SNAPSHOT], timeout_s, None)
        size, first_piece = self._piece(0)
        return size, self._pieces(size, first_piece)

    def close(self) -> None:
        """Disconnect."""
        with suppress(OSError):
            self._sock.sendall(frame_of(Goodbye()))
        self._sock.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()

    def _connect(
        self, settings: Settings, node_id: int, address: Address, certificates: Certificates | None
    ) -> Stream:
        sock = socket.create_connection(address, self._timeout_s)
        try:
            stream = wrap_outgoing(sock, certificates)
            greet(stream, settings, node_id)
        except BaseException:
            sock.close()
            raise
        return stream

    def _pieces(self, size: int, piece: bytes) -> Iterator[bytes]:
        offset = 0
        while piece:
            yield piece
            offset += len(piece)
            piece = b"" if offset >= size else self._piece(offset)[1]

    def _piece(self, offset: int) -> tuple[int, bytes]:
        command = [PIECE, plain.encode(offset, "offset")]
        size, piece = self._ask(command, self._timeout_s, tuple[int, bytes])
        return size, piece

    def _ask(self, command: list[bytes], timeout_s: float, result_type: Any) -> Any:
        """Send a command, and return its result. Raise NotAppliedError if the node refuses it."""
        self._request_id += 1
        self._sock.settimeout(timeout_s + _GRACE_S)
        self._sock.sendall(frame_of(Ask(self._request_id, command, int(timeout_s * 1000))))
        try:
            (reply,) = self._receive_reply().replies
            if reply.startswith(FAILED):
                raise NotAppliedError(str(decode_failure(reply, is_command=False)))
            return msgspec.msgpack.decode(reply, type=result_type)
        except (FrameError, ValueError, *DECODE_ERRORS) as error:
            raise ConnectionError(f"the node has sent invalid data: {error}") from error

    def _receive_reply(self) -> Reply:
        while True:
            # No more than the current frame is read, so that no message is left over for the next call.
            data = self._sock.recv(min(self._decoder.missing_bytes, READ_BYTES))
            if not data:
                raise ConnectionError("the node has closed the connection")

            for _, payload in self._decoder.feed(data):
                message = decode_server_message(payload)
                if isinstance(message, Reply) and message.request_id == self._request_id:
                    return message
                if isinstance(message, Refusal) and message.request_id == self._request_id:
                    raise NotAppliedError(message.error.partition(" ")[2])
                if isinstance(message, Refusal) and message.request_id == 0:
                    raise ConnectionError(message.error.partition(" ")[2])
