"""Exactly once: which commands of which session were carried out, and what they answered. Replicated state.

`ONCE session seq COMMAND …` carries a command out when its (session, seq) is new and otherwise gives the
first answer again, an error like any other answer. The rules, judged by log time and the same everywhere:

* Of a session the answers of its KEPT highest sequence numbers are kept, in whatever order they came. A
  number below those is refused and not carried out: a client may be up to KEPT - 1 numbers ahead of the
  oldest one whose answer it still waits for.
* An answer of more than MAX_ANSWER_BYTES (packed) is given, but not kept: asked again, an error says that the
  command was carried out.
* The same number with other words is an error.
* A session that was not used for IDLE_MS expires. So does the one not used for longest when there are more
  than MAX_SESSIONS or they take more than MAX_TABLE_BYTES (about 24,000 sessions with 64 short answers each,
  or 100,000 with 14).
* An expired session leaves a tombstone, an 8-byte hash of its name: whatever still comes under that name is
  refused, so that a late retry is never a second execution. Who wants to go on takes a new name. Tombstones
  stay for TOMBSTONE_MS, at most MAX_TOMBSTONES of them.

A node with a users file logs `ONCE user:session …`. One without logs `Once session …`: every release reads
that as the same command, and the spelling tells its session "a:b" from the session "b" of a user "a". From
version 4 of the rules on the table keeps that one as "default:a:b", and "s" and "default:s" share answers.

A node that passes its clients' commands on to the leader has sessions of its own, whose names begin with
"~": `~ONCE session seq commands`, where commands (see encode_commands) are all carried out and their replies
are one answer. Such a session has one sequence number under way at a time, so only its last answer is kept,
up to MAX_FORWARDED_BYTES: replies beyond are given, but replaced by an error when asked for again. Otherwise
the same rules hold; clients cannot use such names.

What remains possible: a retry that comes more than 31 days late, or after more than 1,000,000 other sessions
have expired since its own did, is taken for a new session's first command and carried out a second time.
And one unused name in 10^13 (with the ring full) meets a tombstone of another by chance and is refused, which
harms nobody.

Owner: the thread that applies entries.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict, deque
from collections.abc import Iterable
from typing import Any

import msgspec

from super_node.commands import CONTAINERS, OK, Error, RefusedError, Reply, Simple, integer

KEPT = 64
MAX_ANSWER_BYTES = 4096
MAX_FORWARDED_BYTES = 64 * 1024
MAX_SESSIONS = 100_000
MAX_TABLE_BYTES = 256 * 1024 * 1024  # as counted with the two costs below
IDLE_MS = 60 * 60 * 1000
MAX_TOMBSTONES = 1_000_000  # at most about 100 MB
TOMBSTONE_MS = 30 * 24 * 60 * 60 * 1000
MAX_NAME_BYTES = 128
ONCE_WITH_USER, ONCE_WITHOUT_USER = b"ONCE", b"Once"
_DEFAULT = b"default:"

SESSION_COST, ANSWER_COST = 500, 160  # bytes that Python's objects take besides the data
_HOUR_MS = 60 * 60 * 1000
_TIDIED_AT_ONCE = 16  # so that a crowd that expires together does not stop the worker
PRINT_BYTES = 8

_EXPIRED = Error(
    "ERR session expired: the command is not carried out (again); begin a session of another name"
)
_OTHER_COMMAND = Error("ERR this sequence number of the session was used for another command")
_NOT_KEPT = Error("ERR the command was carried out before, but its answer was too large to be kept")
_TOO_OLD = Error(
    f"ERR this sequence number is below the last {KEPT} of the session: the command is not carried out"
)
_BAD_NAME = Error(f"ERR a session's name must have 1 to {MAX_NAME_BYTES} bytes")
_RESERVED_NAME = Error("ERR a session's name must not begin with '~': such names are the nodes' own")
_BAD_NUMBER = Error("ERR a sequence number must be an integer from 1 on")


class Limits(msgspec.Struct, frozen=True):
    """The bounds of a table. Every node must have the same: only tests use others than these."""

    sessions: int = MAX_SESSIONS
    table_bytes: int = MAX_TABLE_BYTES
    idle_ms: int = IDLE_MS
    tombstones: int = MAX_TOMBSTONES
    tombstone_ms: int = TOMBSTONE_MS


class Session(msgspec.Struct, array_like=True, gc=False):
    """answers: by sequence number, each the command's fingerprint and the packed answer (b"": not kept).
    size: what it takes, about. last_ms: when it was last used."""

    last_ms: int
    size: int
    answers: dict[int, bytes] = {}


def session_and_number(words: list[bytes]) -> tuple[bytes, int]:
    """The session and the sequence number of ONCE's words. Raises RefusedError. Any thread."""
    if not 1 <= len(words[1]) <= MAX_NAME_BYTES:
        raise RefusedError(_BAD_NAME)
    if is_node_session(words[1]):
        raise RefusedError(_RESERVED_NAME)
    try:
        number = integer(words[2])
    except RefusedError:
        raise RefusedError(_BAD_NUMBER) from None
    if number < 1:
        raise RefusedError(_BAD_NUMBER)
    return words[1], number


def is_node_session(name: bytes) -> bool:
    """Whether this can be the name of a node's own session, and so of no client's. Any thread."""
    return name[:1] == b"~" and len(name) <= MAX_NAME_BYTES


def fingerprint(command: list[bytes]) -> bytes:
    """Eight bytes that tell commands apart; the case of a command's name makes no difference."""
    name = command[0].upper()
    names = 2 if name in CONTAINERS else 1
    folded = [word.upper() for word in command[:names]] + command[names:]
    return batch_fingerprint(_encode(folded))


def batch_fingerprint(commands: bytes) -> bytes:
    """The same for the commands that a node passes on, as they stand in the log."""
    return hashlib.blake2b(commands, digest_size=PRINT_BYTES).digest()


class SessionTable:
    """All sessions, from the one not used for longest to the one used last, and the tombstones."""

    __slots__ = ("_dead", "_limits", "by_name", "hours", "taken_bytes", "tombstones")

    def __init__(self, limits: Limits | None = None) -> None:
        self._limits = limits or Limits()
        self.by_name: OrderedDict[bytes, Session] = OrderedDict()
        self.taken_bytes = 0  # by the sessions, about
        self.tombstones: deque[int] = deque()  # hashes of names, oldest first
        self._dead: set[int] = set()  # the same
        self.hours: deque[list[int]] = deque()  # [hour since the epoch, how many tombstones are from it]

    def __len__(self) -> int:
        return len(self.by_name)

    def names(self, spelling: bytes, logged: bytes) -> tuple[bytes, list[bytes]]:
        """For ONCE's first two words: the name under which to keep a new answer, and those under which to
        recall one. From version 4 of the rules on."""
        if spelling == ONCE_WITHOUT_USER:
            return (_DEFAULT + logged if b":" in logged else logged), [logged, _DEFAULT + logged]
        bare = logged.removeprefix(_DEFAULT)
        if b":" in bare:  # it may be another user's
            return logged, [logged]
        if logged in self.by_name and bare not in self.by_name:  # a tombstone of `bare` must not end it
            return logged, [logged]
        return logged, [logged, bare]

    def recall(self, name: bytes, number: int, command: bytes, now_ms: int) -> tuple[Reply] | None:
        """The first answer to (session, number), or None: carry it out, then `keep`.

        command: its fingerprint; now_ms: log time. Raises RefusedError: do not carry it out.
        """
        self._tidy(now_ms)
        session = self.by_name.get(name)
        if session is not None and now_ms - session.last_ms >= self._limits.idle_ms:
            self._bury(name, now_ms)
            session = None
        if session is None:
            if _hash(name) in self._dead:
                raise RefusedError(_EXPIRED)
            return None
        session.last_ms = now_ms
        self.by_name.move_to_end(name)
        kept = session.answers.get(number)
        if kept is None:
            if len(session.answers) >= _kept(name) and number < min(session.answers):
                raise RefusedError(_TOO_OLD)
            return None
        if kept[:PRINT_BYTES] != command:
            raise RefusedError(_OTHER_COMMAND)
        if len(kept) == PRINT_BYTES:
            raise RefusedError(_NOT_KEPT)
        return (unpack(kept[PRINT_BYTES:]),)

    def keep(self, name: bytes, number: int, command: bytes, reply: Reply, now_ms: int) -> None:
        """Notes the first answer, after recall() gave None for the same. Others may expire for it."""
        packed = pack(reply)
        if is_node_session(name) and isinstance(reply, list):
            if len(packed) > MAX_FORWARDED_BYTES:
                packed = _encode(_fitting(reply))
        elif len(packed) > MAX_ANSWER_BYTES:
            packed = b""
        session = self.by_name.get(name)
        if session is None:
            session = self.by_name[name] = Session(now_ms, SESSION_COST + len(name))
            self.taken_bytes += session.size
        answers = session.answers
        answers[number] = command + packed
        grown = ANSWER_COST + len(packed)
        if len(answers) > _kept(name):
            grown -= ANSWER_COST + len(answers.pop(min(answers))) - PRINT_BYTES
        session.size += grown
        self.taken_bytes += grown
        limits = self._limits
        while self.taken_bytes > limits.table_bytes or len(self.by_name) > limits.sessions:
            if len(self.by_name) == 1:
                break
            self._bury(next(iter(self.by_name)), now_ms)

    def _tidy(self, now_ms: int) -> None:
        """Lets some of what is due expire."""
        for _ in range(_TIDIED_AT_ONCE):
            oldest = next(iter(self.by_name.items()), None)
            if oldest is None or now_ms - oldest[1].last_ms < self._limits.idle_ms:
                break
            self._bury(oldest[0], now_ms)
        for _ in range(_TIDIED_AT_ONCE):
            if not self.hours or now_ms - (self.hours[0][0] + 1) * _HOUR_MS < self._limits.tombstone_ms:
                break
            self._forget_tombstone()

    def _bury(self, name: bytes, now_ms: int) -> None:
        """Ends a session and leaves a tombstone."""
        self.taken_bytes -= self.by_name.pop(name).size
        mark = _hash(name)
        if mark not in self._dead:
            self._add_tombstones(now_ms // _HOUR_MS, [mark])
            if len(self.tombstones) > self._limits.tombstones:
                self._forget_tombstone()

    def _add_tombstones(self, hour: int, marks: list[int]) -> None:
        self.tombstones.extend(marks)
        self._dead.update(marks)
        if not self.hours or self.hours[-1][0] != hour:
            self.hours.append([hour, 0])
        self.hours[-1][1] += len(marks)

    def _forget_tombstone(self) -> None:
        """The oldest one."""
        self._dead.discard(self.tombstones.popleft())
        self.hours[0][1] -= 1
        if not self.hours[0][1]:
            self.hours.popleft()

    def rebuild_derived(self) -> None:
        """Everything else has been read from a snapshot: make the set."""
        self._dead = set(self.tombstones)


def _kept(name: bytes) -> int:
    return 1 if is_node_session(name) else KEPT


def _hash(name: bytes) -> int:
    return int.from_bytes(hashlib.blake2b(name, digest_size=8).digest(), "little")


# --- answers as bytes ---

_ERROR, _SIMPLE, _LOST = 1, 2, 3  # codes of msgpack's extension types; LOST: a reply that was too large
_LOST_BYTES = 3


def pack(reply: Reply) -> bytes:
    """A reply in msgpack, in a form that tells errors and status lines from strings."""
    return _PACKED_OK if reply is OK else _encode(_plain(reply))


def unpack(data: bytes) -> Reply:
    """Inverse of pack."""
    reply: Reply = OK if data == _PACKED_OK else _decode(data)
    return reply


def _fitting(replies: list[Reply]) -> list[Any]:
    """A node session's replies, packed, the first that fit into MAX_FORWARDED_BYTES; the others as LOST."""
    room = MAX_FORWARDED_BYTES - _LOST_BYTES * (len(replies) + 2)  # the array's own head takes 5 at most
    fitting: list[Any] = []
    for reply in replies:
        packed = pack(reply)
        fits = len(packed) <= room
        room -= len(packed) if fits else 0
        fitting.append(msgspec.Raw(packed) if fits else msgspec.msgpack.Ext(_LOST, b""))
    return fitting


def _plain(reply: Reply) -> Any:
    if reply is OK:
        return _RAW_OK
    if type(reply) in _AS_THEY_ARE:
        return reply
    if isinstance(reply, (Error, Simple)):
        text = reply.encode("utf-8", "backslashreplace")
        return msgspec.msgpack.Ext(_ERROR if isinstance(reply, Error) else _SIMPLE, text)
    if isinstance(reply, list):
        return [_plain(item) for item in reply]
    if isinstance(reply, dict):
        return {field: _plain(value) for field, value in reply.items()}
    return reply


def _extension(code: int, data: memoryview) -> Any:
    if code == _LOST:
        return _NOT_KEPT
    return (Error if code == _ERROR else Simple)(bytes(data).decode())


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(ext_hook=_extension).decode
_AS_THEY_ARE = frozenset((bytes, int, str, type(None)))
_PACKED_OK = _encode(msgspec.msgpack.Ext(_SIMPLE, OK.encode()))
_RAW_OK = msgspec.Raw(_PACKED_OK)


# --- The data of an entry: one batch of commands, in msgpack, on disk and on the wire. Any thread ---


class BatchFormatError(ValueError):
    """Bytes that are no batch: a damaged or foreign entry. The node must stop, not guess."""


class CommandBatch(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """at_ms: the leader's wall clock in ms since the epoch. commands: each a name and its arguments.

    An entry with more fields comes from a newer version: this one refuses it.
    """

    at_ms: int
    commands: list[list[bytes]]


_decoder = msgspec.msgpack.Decoder(CommandBatch)
_commands_decoder = msgspec.msgpack.Decoder(list[list[bytes]])
_LARGEST_MS = 2**53  # far beyond any clock; keeps arithmetic on times within 64 bits


def encode_batch(at_ms: int, commands: list[list[bytes]]) -> bytes:
    """The bytes of one batch. Inverse of decode_batch. A tuple encodes exactly as the struct would."""
    return _encode((at_ms, commands))


def decode_batch(data: bytes) -> CommandBatch:
    """The batch in these bytes. Raises BatchFormatError for anything else than what encode_batch makes."""
    try:
        batch = _decoder.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise BatchFormatError(f"not a command batch: {error}") from error
    if not 0 <= batch.at_ms <= _LARGEST_MS:
        raise BatchFormatError(f"time {batch.at_ms} of a command batch is out of range")
    _check(batch.commands)
    return batch


def encode_commands(commands: list[list[bytes]]) -> bytes:
    """The commands alone, for ~ONCE. Inverse of decode_commands."""
    return _encode(commands)


def decode_commands(data: bytes) -> list[list[bytes]]:
    """The commands in a ~ONCE. Raises BatchFormatError for anything else than what encode_commands makes."""
    try:
        commands = _commands_decoder.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise BatchFormatError(f"not an array of commands: {error}") from error
    _check(commands)
    return commands


def _check(commands: list[list[bytes]]) -> None:
    if not all(commands):
        raise BatchFormatError("an empty command stands among the commands")


# --- The data of ~EXEC: a transaction. Any thread ---


class MultiTransaction(msgspec.Struct, frozen=True, array_like=True, gc=False, forbid_unknown_fields=True):
    """watched: keys with the applied index at which they were watched. commands: in their order."""

    watched: list[tuple[bytes, int]]
    commands: list[list[bytes]]


_transaction_decoder = msgspec.msgpack.Decoder(MultiTransaction)


def encode_transaction(watched: Iterable[tuple[bytes, int]], commands: list[list[bytes]]) -> bytes:
    """The data of a ~EXEC. Inverse of decode_transaction."""
    return _encode(([*watched], commands))


def decode_transaction(data: bytes) -> MultiTransaction:
    """The transaction in these bytes. Raises BatchFormatError for what encode_transaction never makes."""
    try:
        transaction = _transaction_decoder.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise BatchFormatError(f"not a transaction: {error}") from error
    _check(transaction.commands)
    return transaction
