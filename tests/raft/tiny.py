"""A tiny application for the tests of the Raft: a dictionary that imports nothing of the product.

    writes    SET key value, DEL key, INCR key, APPEND key value; RULES version; NEW (needs rules version 2)
    reads     GET key; KEYS (slow)
    control   TRANSFER [id], ADD id [AUTO], PROMOTE id, REMOVE id for the leader; SNAPSHOT for any node

Replies are encoded as Redis encodes them, which is easy to read in an assertion.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator

import msgspec

from super_node.raft.application.application import Application
from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.application.replies import OK, Error, RefusedError, Reply, Simple
from super_node.raft.application.request import OnDone, Request, Target, ignore_replies
from super_node.raft.application.sessions import SavedSessions
from super_node.raft.core.configuration import Server
from super_node.raft.settings.modes import Mode
from super_node.raft.storage.errors import SnapshotFormatError
from super_node.raft.version import FIRST_RULES
from super_node.raft.worker.access import NodeAccess

READS = {b"GET", b"KEYS"}
NEEDED_RULES = dict.fromkeys((b"GET", b"KEYS", b"SET", b"DEL", b"INCR", b"APPEND"), FIRST_RULES) | {b"NEW": 2}
TARGETS = {
    b"TRANSFER": Target.TRANSFER,
    b"ADD": Target.LEADER,
    b"PROMOTE": Target.LEADER,
    b"REMOVE": Target.LEADER,
    b"SNAPSHOT": Target.NODE,
}
CHUNK_BYTES = 64 << 10
# Each advice is different, so that a test can tell which one a message contains.
TINY = Mode(
    prefix="",
    add="`tiny add`",
    add_node="`tiny add {id}`",
    remove="`tiny remove`",
    members="`tiny members`",
    replace="`tiny replace {id}`",
    rejoin="`tiny rejoin`",
    copy_hint=": `tiny copy`",
    lost_majority="`tiny rescue`",
    other_cluster="`tiny leave`",
    diverged="`tiny repair {id}`",
    no_verdict="`tiny restore`",
)


class _State(msgspec.Struct, array_like=True):
    applied_index: int
    applied_term: int
    at_ms: int
    rules: int
    values: dict[bytes, bytes]
    sessions: SavedSessions


class TinyMachine(ReplicatedMachine):
    def __init__(self) -> None:
        super().__init__()
        self.values: dict[bytes, bytes] = {}
        self.small = True  # False makes a digest fork
        self._at_ms = 0

    @property
    def at_ms(self) -> int:
        return self._at_ms

    @property
    def rows(self) -> int:
        return len(self.values)

    def begin_entry(self, index: int, at_ms: int, commands: list[list[bytes]]) -> None:
        self._at_ms = max(self._at_ms, at_ms)

    def apply_command(self, command: list[bytes], wants_reply: bool) -> Reply:
        try:
            return self._execute(command)
        except RefusedError as refused:
            return refused.error

    def _execute(self, command: list[bytes]) -> Reply:
        values = self.values
        match command:
            case [b"GET", key]:
                return values.get(key)
            case [b"KEYS"]:
                return [*values]
            case [b"SET", key, value]:
                values[key] = value
            case [b"DEL", key]:
                return int(values.pop(key, None) is not None)
            case [b"INCR", key]:
                values[key] = b"%d" % (int(values.get(key, b"0")) + 1)
                return int(values[key])
            case [b"APPEND", key, value]:
                values[key] = values.get(key, b"") + value
                return len(values[key])
            case [b"RULES", version]:
                self.rules = max(self.rules, int(version))
            case _ if command != [b"NEW"]:
                raise RefusedError("ERR unknown command")
        return OK

    def dump(self) -> Iterator[bytes]:
        state = _State(
            self.applied_index, self.applied_term, self.at_ms, self.rules, self.values, self.sessions.save()
        )
        data = msgspec.msgpack.encode(state)
        for start in range(0, len(data), CHUNK_BYTES):
            yield data[start : start + CHUNK_BYTES]

    @classmethod
    def load(cls, chunks: Iterable[bytes]) -> TinyMachine:
        try:
            state = msgspec.msgpack.decode(b"".join(chunks), type=_State)
        except msgspec.DecodeError as error:
            raise SnapshotFormatError(f"not a snapshot of the tiny machine: {error}") from error
        machine = cls()
        machine.applied_index = state.applied_index
        machine.applied_term = state.applied_term
        machine._at_ms = state.at_ms
        machine.rules = state.rules
        machine.values = state.values
        machine.sessions.restore(state.sessions)
        return machine

    def become(self, other: ReplicatedMachine) -> None:
        vars(self).update(vars(other), newest_rules=self.newest_rules, small=self.small)

    def digest(self) -> str:
        return hashlib.sha256(b"".join(self.dump())).hexdigest()

    def is_small(self) -> bool:
        return self.small


class TinyRequest(Request):
    def __init__(
        self, commands: list[list[bytes]], protocol: int = 2, on_done: OnDone = ignore_replies
    ) -> None:
        writes = any(command[0] not in READS for command in commands)
        super().__init__(commands, writes, protocol, on_done)
        self.target = TARGETS.get(commands[0][0], Target.MACHINE)

    def encode(self, replies: list[Reply]) -> list[bytes]:
        return [encode(reply, self.protocol) for reply in replies]

    def is_slow(self) -> bool:
        return self.commands[0] == [b"KEYS"]

    def may_forward_reads(self) -> bool:
        return not self.is_slow()

    def may_be_logged(self, rules: int) -> bool:
        return all(NEEDED_RULES.get(command[0], rules + 1) <= rules for command in self.commands)


def encode(reply: Reply, protocol: int = 2) -> bytes:
    match reply:
        case None:
            return b"$-1\r\n" if protocol == 2 else b"_\r\n"
        case Error():
            return b"-%b\r\n" % reply.encode()
        case Simple():
            return b"+%b\r\n" % reply.encode()
        case int():
            return b":%d\r\n" % reply
        case bytes():
            return b"$%d\r\n%b\r\n" % (len(reply), reply)
        case list():
            return b"*%d\r\n" % len(reply) + b"".join(encode(item, protocol) for item in reply)
    raise TypeError(reply)


class TinyApplication(Application):
    """Implements only what the Raft requires. A test may subclass it, or replace a method, to see a call."""

    def __init__(self, raft: NodeAccess) -> None:
        super().__init__()
        self.raft = raft
        self.mode = TINY

    def new_machine(self) -> TinyMachine:
        return TinyMachine()

    def load_machine(
        self, chunks: Iterable[bytes], source: str, on_progress: Callable[[int, int], None] | None
    ) -> TinyMachine:
        return TinyMachine.load(chunks)

    def new_request(self, commands: list[list[bytes]], protocol: int) -> Request | None:
        return TinyRequest(commands, protocol) if protocol in (2, 3) else None

    def read(self, request: Request, at_ms: int) -> None:
        request.reply([self.raft.machine.apply_command(command, True) for command in request.commands])

    def execute(self, request: Request, now: float) -> None:
        raft = self.raft
        match request.commands[0]:
            case [b"TRANSFER", *target]:
                raft.transfer_leadership(int(target[0]) if target else None, request, now)
            case [b"ADD", node_id, *auto]:
                raft.add_member(server_of(int(node_id)), request, now, promote=bool(auto))
            case [b"PROMOTE", node_id]:
                raft.promote_member(int(node_id), request, now)
            case [b"REMOVE", node_id]:
                raft.remove_member(int(node_id), request, now)
            case [b"SNAPSHOT"]:
                raft.take_snapshot(request)


def server_of(node_id: int) -> Server:
    """Return the addresses that a Bench gives this node."""
    return Server(node_id, "127.0.0.1", 7100 + node_id, 7200 + node_id, 7300 + node_id)
