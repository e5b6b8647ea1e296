"""Frames: how bytes between two nodes are cut into messages. No socket, no thread, no clock in here.

The wire format (all integers big-endian)
=========================================

    offset  size  field
         0     4  magic     b"SNRF" (super node raft frame)
         4     1  version   WIRE_VERSION of the sender
         5     1  type      a FrameType
         6     2  flags     0; a receiver refuses any flag it does not know
         8     4  length    bytes of the payload, at most MAX_PAYLOAD_BYTES
        12     4  head crc  CRC-32C over bytes 0-11: a broken length shows at once, not 16 MiB later
        16     4  crc       CRC-32C over bytes 0-11 and the payload
        20     -  payload   msgpack; its meaning belongs to the type

A connection carries one HELLO from the dialer, one WELCOME or REFUSED back, and from then on only MESSAGE
frames from the dialer (raft/peers/handshake.py). HELLO, WELCOME and REFUSED are at most
MAX_HELLO_BYTES long. A byte stream that breaks these rules cannot be trusted any further: whoever reads it
drops the connection and never looks for a next frame in it. Raft sends again what is lost.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from functools import reduce
from operator import or_
from typing import Any, Final

import google_crc32c
import msgspec

from super_node.raft.peers.messages import ApplicationMessage, PeerMessage, RaftMessage

MAGIC: Final = b"SNRF"
WIRE_VERSION: Final = 1
MAX_PAYLOAD_BYTES: Final = 16 * 1024 * 1024
MAX_HELLO_BYTES = 1024

_HEADER: Final = struct.Struct(">4sBBHIII")
_CHECKED: Final = struct.Struct(">4sBBHI")  # the part of the header that the CRCs cover
_CRCS: Final = struct.Struct(">II")
HEADER_BYTES: Final = _HEADER.size
_CHECKED_BYTES: Final = _CHECKED.size
_unpack_header: Final = _HEADER.unpack_from
_pack_checked: Final = _CHECKED.pack
_pack_crcs: Final = _CRCS.pack
_crc: Final = google_crc32c.value
_extend_crc: Final = google_crc32c.extend


class FrameType(IntEnum):
    """What a frame is for; the numbers stand on the wire and never change."""

    HELLO = 1
    WELCOME = 2
    REFUSED = 3
    MESSAGE = 4


_FRAME_TYPES: Final = {int(each): each for each in FrameType}


class FrameError(Exception):
    """The peer's bytes are not a frame: drop the connection."""


class BadMagicError(FrameError):
    """The bytes do not begin like a frame: whoever sends them speaks something else."""


class BadVersionError(FrameError):
    """The peer speaks another version of this wire format."""


class BadHeaderError(FrameError):
    """A frame type or a flag that this version does not know."""


class FrameTooLongError(FrameError):
    """A payload longer than the cap, in bytes; raised before any of it is kept."""

    def __init__(self, length: int, cap: int) -> None:
        super().__init__(f"a payload of {length} bytes, at most {cap} are allowed")


class BadChecksumError(FrameError):
    """The CRC does not match: the bytes were changed on the way."""


def encode_frame(frame_type: FrameType, payload: bytes, max_payload: int = MAX_PAYLOAD_BYTES) -> bytes:
    """The bytes of one frame.

    Raises FrameTooLongError if payload is longer than max_payload bytes. Any thread may call it.
    """
    if len(payload) > max_payload:
        raise FrameTooLongError(len(payload), max_payload)
    checked = _pack_checked(MAGIC, WIRE_VERSION, frame_type, 0, len(payload))
    head_crc: int = _crc(checked)
    return b"".join((checked, _pack_crcs(head_crc, _extend_crc(head_crc, payload)), payload))


class FrameDecoder:
    """Cuts a stream of bytes into frames, however the network has split it. One thread at a time.

    max_payload (bytes) caps a frame. What is held back between two feeds is less than one frame. After a
    FrameError the stream is of no use, and the decoder must not be fed again.
    """

    def __init__(self, max_payload: int = MAX_PAYLOAD_BYTES) -> None:
        self._max_payload = max_payload
        self._pending = bytearray()  # the beginning of a frame whose end has not come yet
        self._need = HEADER_BYTES  # length that _pending must reach before it can be looked at again

    @property
    def missing_bytes(self) -> int:
        """How many more bytes belong to the frame under way for certain: who reads no more than these
        reads nothing of the frame behind it."""
        return self._need - len(self._pending)

    def feed(self, data: bytes) -> list[tuple[FrameType, bytes]]:
        """Take the next bytes of the stream; returns the (type, payload) of every frame they complete.

        Raises a FrameError at the first bad frame; frames in front of it in the same data are dropped with
        it.
        """
        if self._pending:
            self._pending += data
            if self._need > HEADER_BYTES and len(self._pending) < self._need:  # the header is sound
                return []
            data, self._pending = bytes(self._pending), bytearray()
        frames: list[tuple[FrameType, bytes]] = []
        offset, self._need = 0, HEADER_BYTES
        while len(data) - offset >= HEADER_BYTES:
            header: tuple[bytes, int, int, int, int, int, int] = _unpack_header(data, offset)
            magic, version, kind, flags, length, head_crc, crc = header
            # Magic and version come first: another version may mean anything by the bytes behind them.
            if magic != MAGIC:
                _check_magic(magic)
            if version != WIRE_VERSION:
                raise BadVersionError(
                    f"the peer speaks wire version {version}, this node speaks {WIRE_VERSION}"
                )
            if _crc(data[offset : offset + _CHECKED_BYTES]) != head_crc:
                raise BadChecksumError("CRC mismatch in the header of a frame")
            frame_type = _FRAME_TYPES.get(kind)
            if frame_type is None:
                raise BadHeaderError(f"unknown frame type {kind}")
            if flags:
                raise BadHeaderError(f"unknown frame flags {flags:#06x}")
            if length > self._max_payload:
                raise FrameTooLongError(length, self._max_payload)
            end: int = offset + HEADER_BYTES + length
            if end > len(data):
                self._need = end - offset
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
    """Refuse foreign bytes as soon as the first of them shows, without waiting for a whole header."""
    if not MAGIC.startswith(start):
        raise BadMagicError(f"a frame begins with {MAGIC!r}, not with {start!r}")


# What msgspec raises on bytes that are not the expected type; bad UTF-8 comes as a UnicodeDecodeError.
DECODE_ERRORS = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


class MessageError(Exception):
    """The payload of a sound frame is not a message this node knows: drop the connection."""


class MessageCodec:
    """PeerMessages to frames and back, as msgpack. One thread at a time (the worker).

    It keeps the last frame, since peers that are up to date are sent equal messages.
    """

    def __init__(self, message_types: tuple[type[ApplicationMessage], ...] = ()) -> None:
        union: Any = reduce(or_, message_types, RaftMessage)
        self._encode = msgspec.msgpack.Encoder().encode
        self._decode = msgspec.msgpack.Decoder(union).decode
        self._last: PeerMessage | None = None
        self._last_frame = b""

    def encode(self, message: PeerMessage) -> bytes:
        """The frame of message. Raises FrameTooLongError if it is longer than a frame may be: the sender has
        to cut it."""
        if message != self._last:
            self._last, self._last_frame = message, encode_frame(FrameType.MESSAGE, self._encode(message))
        return self._last_frame

    def decode(self, payload: bytes) -> PeerMessage:
        """The message in payload. Raises MessageError if there is none."""
        try:
            message: PeerMessage = self._decode(payload)
        except DECODE_ERRORS as error:
            raise MessageError(f"{type(error).__name__}: {error}") from error
        return message
