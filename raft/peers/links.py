"""The two connections with a peer: one that this node only reads, and one that it only writes.

They belong to the worker, the one thread that runs the Raft loop. An iteration is one pass of that loop.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ..system.sockets import Buffer, receive_bytes, send, send_waiting
from .dialer import IncomingConnection, Outgoing
from .frames import FrameDecoder, MessageCodec, MessageError
from .messages import PeerMessage

# About this many messages are read from one peer per iteration, so that a flood of small messages from one
# peer does not delay the others.
MESSAGES_PER_READ: Final = 32
_FIRST_READ_BYTES = 4 * 1024
_MIN_READ_BYTES = 1024


@dataclass(slots=True)
class PeerStatistics:
    """The traffic with one peer since this node started. The byte counts exclude the overhead of TLS."""

    bytes_in: int = 0
    bytes_out: int = 0
    connects_in: int = 0  # the connections that the peer has made to this node
    connects_out: int = 0  # the connections that this node has made. All but the first are reconnects.


class IncomingLink:
    """A connection that the peer has dialed, and that this node only reads. Only the worker uses it."""

    def __init__(self, connection: IncomingConnection, statistics: PeerStatistics) -> None:
        self.peer_id = connection.peer_id
        self.run_id = connection.run_id  # identifies the peer's process
        self.identity = connection.identity  # the random id of the peer's data directory
        self.cluster_id = connection.cluster_id
        self.newest_rules = connection.newest_rules  # the newest version of the state machine that it has
        self.sock = connection.sock
        self._statistics = statistics
        self._decoder = FrameDecoder()
        self._read_bytes = _FIRST_READ_BYTES  # the size of the next read

    def read(self, buffer: Buffer, codec: MessageCodec) -> list[PeerMessage]:
        """Call recv once, for at most buffer.size bytes. Return the messages that the bytes complete.

        If a peer sends many small messages, the reads shrink until each returns about MESSAGES_PER_READ.
        The peer's other messages wait in the socket.

        Raise OSError on an error or at the end of the stream. Raise FrameError or MessageError for invalid
        bytes. The caller must close the link after any of these errors.
        """
        try:
            data = receive_bytes(self.sock, buffer, self._read_bytes)
        except BlockingIOError:
            return []
        size = len(data)
        messages = [codec.decode(payload) for payload in self._decoder.messages_in(data)]

        if len(messages) > MESSAGES_PER_READ:
            self._read_bytes = max(_MIN_READ_BYTES, size * MESSAGES_PER_READ // len(messages))
        elif 2 * size > self._read_bytes:
            # Grow the reads once they are more than half full. Waiting for a full read would not work with
            # TLS, where a read returns fewer bytes than requested even if more are waiting.
            self._read_bytes = min(2 * size, buffer.size)

        self._statistics.bytes_in += size
        return messages


class OutgoingLink:
    """A connection that this node has dialed, and only writes. Only the worker uses it.

    Bytes that the socket does not accept at once wait in `outbox`, which `outbox_bytes` limits.
    """

    def __init__(
        self, connection: Outgoing, outbox_bytes: int, opened_s: float, statistics: PeerStatistics
    ) -> None:
        self.dialer = connection.dialer
        self.peer_id = connection.dialer.peer_id
        self.run_id = connection.run_id
        self.identity = connection.identity
        self.cluster_id = connection.cluster_id
        self.sock = connection.sock
        self.opened_s = opened_s  # when the link was opened, by the caller's clock
        self.waits_for_writable = False  # whether the socket is registered for EPOLLOUT
        self.outbox = bytearray()
        self._outbox_bytes = outbox_bytes
        self._statistics = statistics

    def send(self, frame: bytes, later: bool = False) -> bool:
        """Send a frame, and queue the part that the socket does not accept. Raise OSError if sending fails.

        If `later` is true, queue the whole frame for flush(). Return False, and drop the frame, if the outbox
        would exceed its limit. An empty outbox accepts a frame of any size."""
        if self.outbox and len(self.outbox) + len(frame) > self._outbox_bytes:
            return False

        sent = 0 if self.outbox or later else send(self.sock, frame)
        self._statistics.bytes_out += sent
        if sent < len(frame):
            self.outbox += frame[sent:]
        return True

    def flush(self) -> None:
        """Send as much of the outbox as the socket accepts. Raise OSError if sending fails."""
        self._statistics.bytes_out += send_waiting(self.sock, self.outbox)

    def check(self) -> None:
        """Find out why the socket is readable, although the peer never sends on this connection.

        Raise OSError if the connection has ended, or MessageError if the peer has sent bytes."""
        try:
            data = self.sock.recv(1)
        except BlockingIOError:
            return
        if data:
            raise MessageError("bytes on a connection that only this node may use to send")
        raise ConnectionError("closed by the peer")
