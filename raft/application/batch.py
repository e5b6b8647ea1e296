"""The data of a log entry: a batch of commands in msgpack. The disk and the network use the same bytes."""

from __future__ import annotations

import msgspec

_MAX_TIME_MS = 2**53  # far beyond any clock; keeps arithmetic on times within 64 bits


class BatchFormatError(ValueError):
    """An entry is damaged, or another program wrote it. The node must stop, not guess."""


class CommandBatch(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """The content of an entry, encoded as an array of its fields.

    An entry with more than these two fields comes from a newer release, and is refused."""

    at_ms: int  # the leader's wall clock when it created the entry, in ms since the epoch (*log time*)
    commands: list[list[bytes]]  # each is a name and its arguments


_encode = msgspec.msgpack.Encoder().encode
_batch_decoder = msgspec.msgpack.Decoder(CommandBatch)
_commands_decoder = msgspec.msgpack.Decoder(list[list[bytes]])


def encode_batch(at_ms: int, commands: list[list[bytes]]) -> bytes:
    """Return the data of an entry."""
    return _encode((at_ms, commands))  # a tuple encodes exactly as the struct would


def decode_batch(data: bytes) -> CommandBatch:
    """Return the batch in an entry's data. Raise BatchFormatError if the data is invalid."""
    try:
        batch = _batch_decoder.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise BatchFormatError(f"not a command batch: {error}") from error

    if not 0 <= batch.at_ms <= _MAX_TIME_MS:
        raise BatchFormatError(f"time {batch.at_ms} of a command batch is out of range")
    require_names(batch.commands)
    return batch


def encode_commands(commands: list[list[bytes]]) -> bytes:
    """Encode the commands as one argument of ~ONCE, the internal command that wraps forwarded writes."""
    return _encode(commands)


def decode_commands(data: bytes) -> list[list[bytes]]:
    """Return the commands that encode_commands() has encoded. Raise BatchFormatError if they are invalid."""
    try:
        commands = _commands_decoder.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise BatchFormatError(f"not an array of commands: {error}") from error
    require_names(commands)
    return commands


def require_names(commands: list[list[bytes]]) -> None:
    """Raise BatchFormatError if a command is an empty list, and so lacks even a name."""
    if not all(commands):
        raise BatchFormatError("an empty command stands among the commands")
