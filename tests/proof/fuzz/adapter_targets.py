"""What a node with a user's StateMachine decodes: a snapshot's state, and a command in its log."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

import msgspec

from super_node.raft.application.batch import encode_commands
from super_node.raft.calls.requests import APPLY
from super_node.raft.machine import frozen
from super_node.raft.machine.machine import AdaptedMachine
from super_node.raft.storage.errors import NoSnapshotError, SnapshotFormatError, StorageError
from super_node.raft.values import plain, plain_state
from super_node.raft.values.replies import FAILED, decode_failure
from super_node.raft.values.typed import Types, UnreadableError
from tests.proof.fuzz.target import FuzzFailure, Target, check
from tests.raft.adapter.support import Notes, notes_with
from tests.raft.adapter.test_typed import BERLIN, LIMIT, Box, Color, Json, Mode, Options, Order, Point, Take

VALUES = (None, 2**70, [1.5, "é", b"b"], {"a": {1: [True]}})
TYPES = Types(Take | Order | Point | Box[Json] | Options | dict[UUID, Color | Mode] | list[Any], None, None)
TYPED_VALUES = (
    Take("x"),
    Order(Decimal("1.10"), ["a"]),
    Point({(1, "a"), frozenset([2])}),
    Box({"a": [1]}),
    {"depth": 1, "more": {"depth": 2}},
    {UUID(int=1): Color.RED, UUID(int=2): Mode(11)},
    [datetime(2026, 1, 31, tzinfo=BERLIN), time(1, tzinfo=UTC), date.min, timedelta(1), bytearray(b"a")],
)


def _apply(machine: AdaptedMachine, data: bytes) -> bytes:
    index = machine.applied_index + 1
    once = [b"~ONCE", b"~fuzz", b"%d" % index, encode_commands([[APPLY, data]])]
    (replies,) = machine.apply_commands(index, 1, 0, [once])
    assert isinstance(replies, list) and isinstance(replies[0], bytes)
    return replies[0]


def command(data: bytes) -> None:
    """No command stops the node, and its proposer can decode every reply."""
    reply = _apply(AdaptedMachine(notes_with(apply=lambda value: value)), data)
    if reply.startswith(FAILED):
        check(str(decode_failure(reply, is_command=True)), "an error without a text")
    else:
        check(repr(plain.decode(reply)) == repr(plain.decode(data)), "another value came back")


def state(data: bytes) -> None:
    """A snapshot's content is refused, or restored."""
    machine = AdaptedMachine(Notes())
    machine.load([data])
    try:
        machine.restore_loaded()
    except StorageError:  # msgspec also decodes timestamps, which are not plain data
        check(plain_state.find_shared(frozen.load([data])[1]) is None, "plain data is not restored")
        return
    with suppress(NoSnapshotError):  # the state is None
        machine.freeze().digest()


def typed_command(data: bytes) -> None:
    """A command that passes the node's check is replayed from the log."""
    try:
        decoded = plain.decode(data)
    except msgspec.DecodeError, ValueError, TypeError, RecursionError:
        return
    with suppress(UnreadableError):
        TYPES.rebuild(decoded, shared=[decoded])

    checked = TYPES.check_call(decoded, "command", TYPES.names)
    try:
        replayed = TYPES.rebuild(decoded, TYPES.names)
    except UnreadableError as error:
        raise FuzzFailure("an accepted command cannot be replayed") from error
    check(type(replayed) is type(checked), "another value came back")


def _typed_seeds() -> Iterator[bytes]:
    for value in TYPED_VALUES:
        yield plain.encode(TYPES.flatten_call(value, "command", LIMIT), "seed")


def _command_seeds() -> Iterator[bytes]:
    for value in VALUES:
        yield plain.encode(value, "seed")


def _state_seeds() -> Iterator[bytes]:
    machine = AdaptedMachine(Notes())
    for data in _command_seeds():
        _apply(machine, data)
        yield b"".join(machine.freeze().dump())
    for table in ([*VALUES, *VALUES], [[VALUES[2]]] * 2, ["\ud83d"]):
        yield b"".join(AdaptedMachine(notes_with(snapshot=table.copy)).freeze().dump())


TARGETS = (
    Target("user-command", command, (), _command_seeds, packed=True),
    Target("user-typed-command", typed_command, (UnreadableError,), _typed_seeds, packed=True),
    Target("user-state", state, (SnapshotFormatError,), _state_seeds),
)
