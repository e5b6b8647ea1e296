"""Frames, which divide the byte stream between two nodes into messages. This module does no I/O.

The wire format (all integers are big-endian)
=============================================

    offset  size  field
         0     4  magic     b"SNRF" (super node raft frame)
         4     1  version   the sender's WIRE_VERSION
         5     1  type      a FrameType
         6     2  flags     0. A receiver rejects any unknown flag.
         8     4  length    the payload's length in bytes, at most MAX_PAYLOAD_BYTES
        12     4  head crc  CRC-32C of bytes 0-11. The receiver detects a corrupt length without the payload.
        16     4  crc       CRC-32C of bytes 0-11 and the payload
        20     -  payload   msgpack, whose meaning depends on `type`

The *dialer*, the node that has opened the connection, sends one HELLO. The other side replies with one
WELCOME or REFUSED (raft/peers/handshake.py). The payload of these three types is at most MAX_HELLO_BYTES
long. After the handshake there are only MESSAGE frames. Between two nodes, only the dialer sends them.

A byte stream that breaks these rules cannot be trusted any more. The receiver closes the connection, and does
not search the stream for a next frame. Raft sends the lost messages again.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from functools import reduce
from operator import or_
from typing import Any, Final, get_args

import google_crc32c
import msgspec

from .messages import MessageTypes, PeerMessage, RaftMessage

MAGIC: Final = b"SNRF"
WIRE_VERSION: Final = 1
MAX_PAYLOAD_BYTES: Final = 16 * 1024 * 1024
MAX_HELLO_BYTES = 1024

_HEADER: Final = struct.Struct(">4sBBHIII")
_CHECKED: Final = struct.Struct(">4sBBHI")  # bytes 0-11, the part of the header that the CRCs cover
_CRCS: Final = struct.Struct(">II")
HEADER_BYTES: Final = _HEADER.size
_CHECKED_BYTES: Final = _CHECKED.size
_unpack_header: Final = _HEADER.unpack_from
_pack_checked: Final = _CHECKED.pack
_pack_crcs: Final = _CRCS.pack
_crc: Final = google_crc32c.value
_extend_crc: Final = google_crc32c.extend


class FrameType(IntEnum):
    """The purpose of a frame. The numbers are sent on the wire. Never change them."""

    HELLO = 1
    WELCOME = 2
    REFUSED = 3
    MESSAGE = 4


_FRAME_TYPES: Final = {int(frame_type): frame_type for frame_type in FrameType}


class FrameError(Exception):
    """The peer's bytes are not a valid frame. The receiver must close the connection."""


class BadMagicError(FrameError):
    """The bytes do not begin with the magic number, so the sender uses another protocol."""


class BadVersionError(FrameError):
    """The peer uses another version of the wire format."""


class BadHeaderError(FrameError):
    """The header has an unknown frame type or an unknown flag."""


class FrameTooLongError(FrameError):
    """The payload is longer than the limit. A receiver raises this error before it buffers the payload."""

    def __init__(self, length: int, cap: int) -> None:
        super().__init__(f"a payload of {length} bytes, at most {cap} are allowed")


class BadChecksumError(FrameError):
    """A CRC does not match, so the bytes were corrupted in transit."""


def encode_frame(frame_type: FrameType, payload: bytes, max_payload: int = MAX_PAYLOAD_BYTES) -> bytes:
    """Return the encoded frame. Any thread may call this function.

    Raise FrameTooLongError if `payload` is longer than `max_payload` bytes.
    """
    if len(payload) > max_payload:
        raise FrameTooLongError(len(payload), max_payload)

    checked = _pack_checked(MAGIC, WIRE_VERSION, frame_type, 0, len(payload))
    head_crc: int = _crc(checked)
    return b"".join((checked, _pack_crcs(head_crc, _extend_crc(head_crc, payload)), payload))


class FrameDecoder:
    """A decoder that splits a byte stream into frames, however the network has fragmented the stream.

    `max_payload` limits a frame's payload, in bytes. Between two calls of feed(), the decoder buffers less
    than one frame. After a FrameError, do not call feed() again. The decoder is not thread-safe.
    """

    def __init__(self, max_payload: int = MAX_PAYLOAD_BYTES) -> None:
        self._max_payload = max_payload
        self._pending = bytearray()  # the start of a frame that is not complete yet
        self._needed = HEADER_BYTES  # the length at which _pending is a complete header or a complete frame

    @property
    def missing_bytes(self) -> int:
        """How many more bytes certainly belong to the current frame.

        A caller that reads at most this many bytes never reads a part of the next frame."""
        return self._needed - len(self._pending)

    @property
    def buffered_bytes(self) -> int:
        """How many bytes of an incomplete frame the decoder holds."""
        return len(self._pending)

    def messages_in(self, data: bytes) -> list[bytes]:
        """Consume the result of a recv after the handshake, and return the payloads that it completes.

        Raise ConnectionError at the end of the stream, and FrameError or MessageError for invalid bytes."""
        if not data:
            raise ConnectionError("closed by the peer")

        payloads = []
        for frame_type, payload in self.feed(data):
            if frame_type is not FrameType.MESSAGE:
                raise MessageError(f"a {frame_type.name} frame after the handshake")
            payloads.append(payload)
        return payloads

    def feed(self, data: bytes) -> list[tuple[FrameType, bytes]]:
        """Consume the stream's next bytes. Return the type and the payload of each frame that they complete.

        Raise a FrameError at the first invalid frame. Any earlier frames in the same call are then lost.
        """
        if self._pending:
            self._pending += data
            if self._needed > HEADER_BYTES and len(self._pending) < self._needed:
                return []  # The header is already verified, and the payload is still incomplete.
            data = bytes(self._pending)
            self._pending = bytearray()

        frames: list[tuple[FrameType, bytes]] = []
        offset = 0
        self._needed = HEADER_BYTES
        while len(data) - offset >= HEADER_BYTES:
            header: tuple[bytes, int, int, int, int, int, int] = _unpack_header(data, offset)
            magic, version, type_number, flags, length, head_crc, crc = header

            # Check the magic and the version first, because another version may define the rest differently.
            if magic != MAGIC:
                _check_magic(magic)  # This raises BadMagicError.
            if version != WIRE_VERSION:
                raise BadVersionError(
                    f"the peer speaks wire version {version}, this node speaks {WIRE_VERSION}"
                )
            if _crc(data[offset : offset + _CHECKED_BYTES]) != head_crc:
                raise BadChecksumError("CRC mismatch in the header of a frame")
            frame_type = _FRAME_TYPES.get(type_number)
            if frame_type is None:
                raise BadHeaderError(f"unknown frame type {type_number}")
            if flags:
                raise BadHeaderError(f"unknown frame flags {flags:#06x}")
            if length > self._max_payload:
                raise FrameTooLongError(length, self._max_payload)

            end: int = offset + HEADER_BYTES + length
            if end > len(data):
                self._needed = end - offset
                break

            payload = data[offset + HEADER_BYTES : end]
            if _extend_crc(head_crc, payload) != crc:
                raise BadChecksumError(f"CRC mismatch in a frame of {len(payload)} bytes")
            frames.append((frame_type, payload))
            offset = end

        if offset < len(data):
            _check_magic(data[offset : offset + len(MAGIC)])
            self._pending += data[offset:]
        return frames


def _check_magic(start: bytes) -> None:
    """Raise BadMagicError unless `start` is a prefix of MAGIC.

    This rejects another protocol at its first wrong byte, without waiting for a whole header."""
    if not MAGIC.startswith(start):
        raise BadMagicError(f"a frame begins with {MAGIC!r}, not with {start!r}")


# The errors that msgspec raises for bytes of an unexpected type. Invalid UTF-8 raises UnicodeDecodeError.
DECODE_ERRORS = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


class MessageError(Exception):
    """A valid frame does not contain a known message. The receiver must close the connection."""


class MessageCodec:
    """The msgpack encoder and decoder of PeerMessages. Only the thread that runs the Raft loop may use it.

    The codec caches the last frame, because the leader sends equal messages to all up-to-date peers.
    """

    def __init__(self, message_types: MessageTypes = ()) -> None:
        """`message_types` are the application's own. A subclass of Pong among them replaces Pong."""
        replaced = {base for kind in message_types for base in kind.__mro__}
        raft_types = [kind for kind in get_args(RaftMessage) if kind not in replaced]
        union: Any = reduce(or_, [*raft_types, *message_types])
        self._encode = msgspec.msgpack.Encoder().encode
        self._decode = msgspec.msgpack.Decoder(union).decode
        self._last: PeerMessage | None = None
        self._last_frame = b""

    def encode(self, message: PeerMessage) -> bytes:
        """Return the frame for `message`.

        Raise FrameTooLongError if the message does not fit into a frame. The sender must then split it."""
        if message != self._last:
            # Encode first, so that a failure leaves the cache unchanged.
            self._last_frame = encode_frame(FrameType.MESSAGE, self._encode(message))
            self._last = message
        return self._last_frame

    def decode(self, payload: bytes) -> PeerMessage:
        """Return the message in a frame's payload. Raise MessageError if it is not a known message."""
        try:
            message: PeerMessage = self._decode(payload)
        except DECODE_ERRORS as error:
            raise MessageError(f"{type(error).__name__}: {error}") from error
        return message
