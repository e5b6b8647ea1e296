"""A core in one of several situations, ready for odd messages. The fuzzer uses it too."""

from __future__ import annotations

import random

from super_node.raft.application.batch import encode_batch
from super_node.raft.core.configuration import Configuration, Server
from super_node.raft.core.core import RaftCore
from super_node.raft.core.effects import AppendLog, Effects, HardState, TruncateLog
from super_node.raft.core.messages import AppendEntries, Entry, EntryKind, Message, RequestVoteResponse
from super_node.raft.core.state import CoreOptions, Role
from super_node.raft.peers.frames import HEADER_BYTES, MessageCodec
from super_node.raft.storage.hard_state import encode_hard_state
from super_node.raft.storage.record import encode_header, encode_records, scan_segment
from tests.support.clock import START_MS

SERVERS = tuple(Server(n, "127.0.0.1", 7100 + n, 7200 + n, 7300 + n, "ab" * 16) for n in (1, 2, 3))
CONFIGURATION = Configuration((1, 2, 3), servers=SERVERS, cluster_id="cd" * 16)

_codec = MessageCodec()


def entries(first: int, *terms: int, data: bytes = b"") -> tuple[Entry, ...]:
    """COMMANDS entries of these terms."""
    payload = data or encode_batch(START_MS, [[b"SET", b"k", b"v"]])
    return tuple(Entry(first + n, term, EntryKind.COMMANDS, payload) for n, term in enumerate(terms))


class MemoryLog:
    """A log in memory that refuses what the disk's format cannot take."""

    def __init__(self, stored: tuple[Entry, ...] = (), base: int = 0, base_term: int = 0) -> None:
        self.stored = list(stored)
        self.base, self.base_term = base, base_term

    @property
    def first_index(self) -> int:
        return self.base + 1

    @property
    def last_index(self) -> int:
        return self.base + len(self.stored)

    def term(self, index: int) -> int:
        if index == self.base:
            return self.base_term
        if not self.base < index <= self.last_index:
            raise IndexError(index)
        return self.stored[index - self.base - 1].term

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]:
        return tuple(self.stored[lo - self.base - 1 : hi - self.base - 1])

    def write(self, effects: Effects) -> None:
        for operation in effects.log:
            if isinstance(operation, AppendLog):
                pieces, _, _ = encode_records(operation.entries, 0, 32)
                first = operation.entries[0].index
                scan = scan_segment(encode_header(first, 0) + b"".join(pieces), first, 0)
                assert scan.fault is None and len(scan.offsets) == len(operation.entries), (
                    "not readable again"
                )
                self.stored += operation.entries
            elif isinstance(operation, TruncateLog):
                del self.stored[operation.from_index - self.base - 1 :]
            else:
                self.stored, self.base, self.base_term = [], operation.index, operation.term


class PreparedNode:
    """Node 1 of 3 in one of several situations, with term 3. Its effects are executed in memory."""

    SITUATIONS = 6

    def __init__(self, situation: int) -> None:
        snapshot = situation in (1, 4)
        stored = entries(6, 2, 2, 3) if snapshot else entries(1, 1, 1, 1, 2, 2, 2, 2, 3)
        self.log = MemoryLog(stored, 5, 2) if snapshot else MemoryLog(stored)
        self.now = 1000.0
        self.core = RaftCore(
            *(1, CONFIGURATION, self.log),
            hard_state=HardState(3, None),
            options=CoreOptions(lease_reads=situation == 5),
            rng=random.Random(1),
            now=self.now,
            identity="ab" * 16,
            snapshot_index=5 if snapshot else 0,
        )
        self.settle()
        if situation in (2, 4, 5):
            self._lead()
        elif situation == 3:
            self.now += 2000
            self.core.tick(self.now)
        else:
            self.receive(2, AppendEntries(3, 2, 8, 3, (), 6, 1))
            self.core.read(99, self.now)
        self.settle()

    def _lead(self) -> None:
        self.now += 2000
        self.core.tick(self.now)
        self.receive(2, RequestVoteResponse(4, True, True))
        self.receive(2, RequestVoteResponse(4, True))
        assert self.core.state.role is Role.LEADER, "not elected"
        self.core.propose([b"\x92\x00\x90"], self.now)

    def receive(self, sender: int, each: Message) -> None:
        self.core.receive(sender, each, self.now)
        self.settle()

    def settle(self) -> None:
        """Carry out the effects; everything must fit its format on disk and on the wire."""
        for _ in range(20):
            effects = self.core.take_effects()
            if effects.hard_state is not None:
                encode_hard_state(effects.hard_state)
            for _, each in (*effects.early_messages, *effects.messages):
                _codec.decode(_codec.encode(each)[HEADER_BYTES:])
            if not effects.log:
                return
            self.log.write(effects)
            last = self.log.last_index
            assert last < 2**63, f"the log ends at {last}"
            self.core.disk_done(last, self.log.term(last), self.now)
        raise AssertionError("the core does not come to rest")

    def picture(self) -> str:
        """All of the state that a refused message must leave as it was."""
        state = self.core.state
        parts = {name: value for name, value in vars(state).items() if name not in ("now", "log", "rng")}
        log = {name: value for name, value in vars(state.log).items() if name != "reader"}
        return repr((parts, vars(state.effects) if hasattr(state.effects, "__dict__") else "", log))
