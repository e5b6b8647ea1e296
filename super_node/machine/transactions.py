"""The argument of the internal command ~EXEC, which is a client's transaction in msgpack."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from super_node.raft.application.batch import BatchFormatError, require_names


class MultiTransaction(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """The commands between MULTI and EXEC."""

    watched: list[tuple[bytes, int]]  # each watched key, and the applied log index at the time of WATCH
    commands: list[list[bytes]]


_encode = msgspec.msgpack.Encoder().encode
_transaction_decoder = msgspec.msgpack.Decoder(MultiTransaction)


def encode_transaction(watched: Iterable[tuple[bytes, int]], commands: list[list[bytes]]) -> bytes:
    """Return the data of a ~EXEC."""
    return _encode(([*watched], commands))


def decode_transaction(data: bytes) -> MultiTransaction:
    """Return the transaction in the data of a ~EXEC. Raise BatchFormatError if the data is invalid."""
    try:
        transaction = _transaction_decoder.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise BatchFormatError(f"not a transaction: {error}") from error
    require_names(transaction.commands)
    return transaction
