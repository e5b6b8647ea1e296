"""The two directions of a peer's connection, as the worker sees them: what comes in, what goes out."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from super_node.raft.peers.dialer import IncomingConnection, Outgoing
from super_node.raft.peers.frames import FrameDecoder, FrameType, MessageCodec, MessageError
from super_node.raft.peers.messages import PeerMessage
from super_node.runtime.sockets import Buffer, receive_bytes, send, send_waiting

MESSAGES_A_READ: Final = 32  # of one peer in one turn, about: a flood of small ones shall not hold up others
_FIRST_READ_BYTES = 4 * 1024
_LEAST_READ_BYTES = 1024


@dataclass(slots=True)
class PeerStatistics:
    """What went over a peer's connections since this node started. Bytes are without what TLS adds."""

    bytes_in: int = 0
    bytes_out: int = 0
    connects_in: int = 0  # connections the peer made to this node
    connects_out: int = 0  # connections this node made; the first one is no reconnect


class IncomingLink:
    """A connection the peer dialed: this node only reads it. Worker only."""

    def __init__(self, connection: IncomingConnection, statistics: PeerStatistics) -> None:
        self.peer_id = connection.peer_id
        self.run_id = connection.run_id
        self.identity = connection.identity
        self.cluster_id = connection.cluster_id
        self.newest_rules = connection.newest_rules
        self.sock = connection.sock
        self._statistics = statistics
        self._decoder = FrameDecoder()
        self._read_bytes = _FIRST_READ_BYTES  # how much to take at once

    def read(self, buffer: Buffer, codec: MessageCodec) -> list[PeerMessage]:
        """One recv of at most buffer.size bytes; returns the messages that became complete.

        A peer whose messages are many and small gets shorter reads, so that it has about MESSAGES_A_READ a
        turn; what it sends beyond that waits in its own socket.

        Raises OSError, also at the end of the stream, and FrameError or MessageError for bytes that are no
        messages: the caller drops the link on each of them.
        """
        try:
            data = receive_bytes(self.sock, buffer, self._read_bytes)
        except BlockingIOError:
            return []
        size = len(data)
        if size == 0:
            raise ConnectionError("closed by the peer")
        messages = []
        for frame_type, payload in self._decoder.feed(data):
            if frame_type is not FrameType.MESSAGE:
                raise MessageError(f"a {frame_type.name} frame after the handshake")
            messages.append(codec.decode(payload))
        if len(messages) > MESSAGES_A_READ:
            self._read_bytes = max(_LEAST_READ_BYTES, size * MESSAGES_A_READ // len(messages))
        elif 2 * size > self._read_bytes:  # TLS makes less of a full read than was taken
            self._read_bytes = min(2 * size, buffer.size)
        self._statistics.bytes_in += size
        return messages


class OutgoingLink:
    """A connection this node dialed: it only sends on it. Worker only.

    What the socket does not take at once waits in `outbox`, at most outbox_bytes. opened_s is the caller's
    clock.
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
        self.opened_s = opened_s
        self.waits_for_room = False  # registered for EPOLLOUT
        self.outbox = bytearray()
        self._outbox_bytes = outbox_bytes
        self._statistics = statistics

    def send(self, frame: bytes, later: bool = False) -> bool:
        """Send a frame, or keep it. later: keep it for flush() in any case. False: the outbox would pass its
        bound (an empty one takes any frame). Raises OSError."""
        if self.outbox and len(self.outbox) + len(frame) > self._outbox_bytes:
            return False
        sent = 0 if self.outbox or later else send(self.sock, frame)
        self._statistics.bytes_out += sent
        if sent < len(frame):
            self.outbox += frame[sent:]
        return True

    def flush(self) -> None:
        """Send what the socket takes of the outbox. Raises OSError."""
        self._statistics.bytes_out += send_waiting(self.sock, self.outbox)

    def check(self) -> None:
        """The socket is readable although the peer never sends here: raises OSError if it is the end,
        MessageError if it is bytes."""
        try:
            data = self.sock.recv(1)
        except BlockingIOError:
            return
        if data:
            raise MessageError("bytes on a connection that only this node may use to send")
        raise ConnectionError("closed by the peer")
