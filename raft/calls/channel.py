"""A connection between a RaftClient and a node, after its handshake. Both ends use this class."""

from __future__ import annotations

import select
from contextlib import suppress
from typing import Final, Protocol

import msgspec

from ..peers.frames import FrameDecoder, FrameType, encode_frame
from ..system.forks import no_fork
from ..system.sockets import Buffer, Stream, receive_bytes, send_waiting

# Above the largest command (limits.max_request_bytes) and the largest reply, which have 8 MiB each.
MAX_MESSAGE_BYTES: Final = 9 << 20
READ_BYTES: Final = 64 << 10  # the size of the buffer for read(); small, so that no connection delays others

_encode: Final = msgspec.msgpack.Encoder().encode


def frame_of(message: object) -> bytes:
    """Return the frame for a message of client_messages.py."""
    return encode_frame(FrameType.MESSAGE, _encode(message))


class PollSet(Protocol):
    """A node's select.epoll, or a client's select.poll. On Linux, both have the same bits for events."""

    def register(self, fd: int, events: int, /) -> None: ...
    def modify(self, fd: int, events: int, /) -> None: ...
    def unregister(self, fd: int, /) -> None: ...


class Channel:
    """A non-blocking socket that carries frames in both directions. The thread that polls it owns it."""

    def __init__(self, sock: Stream, poll_set: PollSet) -> None:
        self.fd = sock.fileno()
        self.outbox = bytearray()  # the frames that the socket has not accepted yet
        self._sock = sock
        self._poll_set = poll_set
        self._decoder = FrameDecoder(MAX_MESSAGE_BYTES)
        self._events = select.EPOLLIN
        sock.setblocking(False)
        poll_set.register(self.fd, self._events)

    @property
    def buffered_bytes(self) -> int:
        """The memory that waiting output and incomplete input take."""
        return len(self.outbox) + self._decoder.buffered_bytes

    def read(self, buffer: Buffer) -> list[bytes]:
        """Receive once, and return the payloads of the frames that are complete now.

        Raise OSError if the connection has ended, and FrameError or MessageError for invalid bytes."""
        try:
            data = receive_bytes(self._sock, buffer, 0)
        except BlockingIOError:
            return []
        return self._decoder.messages_in(data)

    def send(self, message: object) -> int:
        """Queue a message for flush(), and return its size."""
        frame = frame_of(message)
        self.outbox += frame
        return len(frame)

    def flush(self, reads_below_bytes: int | None = None) -> None:
        """Send as much as the socket accepts. Raise OSError if the connection has ended.

        While `reads_below_bytes` or more bytes wait, the poller does not report the socket's input."""
        if self.outbox:
            send_waiting(self._sock, self.outbox)

        events = select.EPOLLOUT if self.outbox else 0
        if reads_below_bytes is None or len(self.outbox) < reads_below_bytes:
            events |= select.EPOLLIN
        if events != self._events:
            self._events = events
            self._poll_set.modify(self.fd, events)

    def close(self) -> None:
        """Close the socket. Call this method only once."""
        with suppress(ValueError):  # the epoll is closed
            self._poll_set.unregister(self.fd)  # close() would not, while a child process has a copy
        with no_fork:  # close() forgets the descriptor before it closes it
            self._sock.close()
