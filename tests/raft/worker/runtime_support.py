"""A node on a bench: all of it is real but disk, network and clock, which are the test's.

Nothing happens by itself and nothing sleeps: the test moves `clock`, hands in messages and calls turn().
Node 1 is the one under test; 2 and 3 are played by the test. It replicates tests/raft/tiny.py, and
tests/server/product_bench.py has the same with the product.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from super_node.raft.application.application import Application
from super_node.raft.application.batch import decode_batch, decode_commands, encode_batch
from super_node.raft.application.request import OnDone, Request
from super_node.raft.core.configuration import Configuration
from super_node.raft.core.effects import HardState
from super_node.raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    EntryKind,
    RequestVoteResponse,
)
from super_node.raft.core.state import Role
from super_node.raft.node import RaftNode
from super_node.raft.peers.frames import MessageCodec
from super_node.raft.peers.handshake import PeerAddress
from super_node.raft.peers.messages import Forward, PeerMessage, Ping, Pong
from super_node.raft.settings import (
    ClusterSettings,
    LimitSettings,
    Member,
    RaftSettings,
    Settings,
    StorageSettings,
)
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.version import FIRST_RULES
from super_node.raft.worker.access import NodeAccess
from super_node.raft.worker.jobs import take_snapshot
from super_node.raft.worker.snapshots import Fork
from super_node.raft.worker.startup import servers_of
from tests.raft.tiny import TinyApplication, TinyRequest
from tests.support.clock import START_MS
from tests.support.loop import build_loop, loop_of

TIMEOUT_MIN, TIMEOUT_MAX, HEARTBEAT = 300.0, 600.0, 60.0


class FakeClock:
    """Both clocks, moved by the test. wall_offset_ms: how far the wall clock is off."""

    def __init__(self) -> None:
        self.now = 10_000.0
        self.wall_offset_ms = 0
        self.on_sleep: Callable[[], None] = lambda: None

    def monotonic_ms(self) -> float:
        return self.now

    def wall_ms(self) -> int:
        return START_MS + int(self.now) + self.wall_offset_ms

    def sleep(self, seconds: float) -> None:
        self.now += seconds * 1000
        self.on_sleep()


class MemoryLog:
    """A log on no disk, as LogStore shows itself to the worker. `events` gets a line per operation."""

    def __init__(self, events: list[str], entries: list[Entry] | None = None) -> None:
        self.stored = list(entries or [])
        self.events = events
        self.on_append: Callable[[], None] = lambda: None  # may raise, as a disk does
        self.on_sync: Callable[[], None] = lambda: None
        self.check_alive: Callable[[], None] = lambda: None

    first_index = 1
    low = False  # the disk is full

    def free_space(self) -> tuple[int | None, bool]:
        return None, self.low

    @property
    def last_index(self) -> int:
        return len(self.stored)

    def configurations(self) -> list[Entry]:
        return [entry for entry in self.stored if entry.kind == EntryKind.CONFIGURATION]

    def term(self, index: int) -> int:
        if not 0 <= index <= len(self.stored):
            raise IndexError(index)
        return self.stored[index - 1].term if index else 0

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]:
        chosen: list[Entry] = []
        size = 0
        for entry in self.stored[lo - 1 : hi - 1]:
            size += len(entry.data)
            if chosen and size > max_bytes:
                break
            chosen.append(entry)
        return tuple(chosen)

    def append(self, entries: list[Entry]) -> tuple[int, float]:
        self.on_append()
        assert entries[0].index == self.last_index + 1
        self.stored.extend(entries)
        self.events.append(f"append {entries[0].index}-{entries[-1].index}")
        self.on_sync()
        self.events.append("sync")
        return 0, 0.0

    def truncate_suffix(self, from_index: int) -> None:
        del self.stored[from_index - 1 :]
        self.events.append(f"truncate {from_index}")


class NoSnapshots:
    """A snapshot store that has none."""

    cluster = "bench"

    def latest(self) -> None:
        return None


class MemoryStorage:
    """NodeStorage without a directory."""

    def __init__(self, events: list[str], entries: list[Entry], hard_state: HardState, identity: str) -> None:
        self.log = MemoryLog(events, entries)
        self.snapshots = NoSnapshots()
        self.hard_state = hard_state
        self.identity = SimpleNamespace(identity=identity, cluster_id="")
        self.events = events

    def save_hard_state(self, state: HardState) -> None:
        self.hard_state = state
        self.events.append(f"hard state {state.term} {state.voted_for}")


class FakeNetwork:
    """What PeerNetwork shows to the worker. Frames are really encoded, for their cap is part of the test."""

    def __init__(self, events: list[str]) -> None:
        self.sent: list[tuple[int, PeerMessage]] = []
        self.away: set[int] = set()  # peers there is no connection to
        self.unsent_bytes = 0  # on the link to any peer
        self.peers = self.poller = self
        self.broken: list[int] = []
        self.refused: list[int] = []
        self.receiving: set[int] = set()
        self.batches = False
        self.heard: dict[int, str] = {}  # identities
        self.releases: dict[int, int] = {}  # the newest rules that the peers know
        self.wakes = 0
        self.cluster_exists = self.other_identity_expected = self.reached = False
        self.not_member_according_to: frozenset[int] = frozenset()
        self.outdated: frozenset[int] = frozenset()
        self.members: dict[int, PeerAddress] = {}
        self.cluster_id = ""
        self.events = events
        self._codec = MessageCodec()

    def set_members(self, members: dict[int, PeerAddress], cluster_id: str) -> None:
        self.members, self.cluster_id = members, cluster_id

    def send(self, peer: int, message: PeerMessage) -> bool:
        if peer in self.away:
            return False
        self._codec.encode(message)
        self.sent.append((peer, message))
        self.events.append(f"{type(message).__name__} to {peer}")
        return True

    def flush(self) -> None:
        """Messages leave at once here, which is the harder case for safety."""

    def connected(self, peer: int) -> bool:
        return peer not in self.away

    def waiting_bytes(self, peer: int) -> int:
        return self.unsent_bytes

    def presented_identities(self) -> dict[int, str]:
        return self.heard

    def update_admission(self, leader_id: int | None, leaderless: bool, rules: int) -> None:
        self.leader_id, self.open_to_strangers, self.rules = leader_id, leaderless, rules

    def newest_rules(self, peer: int) -> int:
        return self.releases.get(peer, 0)

    def receive(self, events: list[tuple[int, int]]) -> list[tuple[int, PeerMessage]]:
        return []

    def wait(self, timeout_s: float) -> list[tuple[int, int]]:
        return []

    def wake(self) -> None:
        self.wakes += 1

    def take[Kind](self, kind: type[Kind], peer: int | None = None) -> list[Kind]:
        """Remove and return the messages of a kind (to a peer) that were sent so far."""
        taken = []
        remaining = []
        for receiver, message in self.sent:
            if isinstance(message, kind) and peer in (None, receiver):
                taken.append(message)
            else:
                remaining.append((receiver, message))

        self.sent = remaining
        return taken


class Waiter:
    """A client: sends requests and keeps the answers."""

    def __init__(self, request_of: Callable[[Callable[[list[bytes]], None]], Request]) -> None:
        self.answers: list[bytes] | None = None
        self.times = 0
        self.request = request_of(self._done)

    def _done(self, answers: list[bytes]) -> None:
        self.answers = list(answers)
        self.times += 1

    @property
    def answer(self) -> bytes | None:
        """The only answer of a request of one command, None while it is awaited."""
        if self.answers is None:
            return None
        (only,) = self.answers
        return only


benches: list[Bench] = []  # of the test under way: conftest.py closes them


class Bench:
    """Node 1 of `voters` nodes. Its worker's turns are the test's; each of them keeps house, however soon it
    comes after the last one."""

    def __init__(
        self,
        *,
        voters: int = 3,
        founding: Configuration | None = None,
        identity: str = "",
        lease_reads: bool = False,
        max_pending: int = 1000,
        log: list[Entry] | None = None,
        term: int = 0,
        heartbeat_ms: float = HEARTBEAT,
        directory: Path | None = None,
        every_entries: int = 10**9,
        fork: Fork = take_snapshot,
        digest_interval_s: float = 0,
        newest_rules: int = FIRST_RULES,
        leave_out_ms: float = 0,
        managed: bool = False,
        application: Callable[[NodeAccess], Application] = TinyApplication,
    ) -> None:
        """founding: other members than so many voters. identity: node 1's. directory: a real data directory
        instead of none, with its log, term and snapshots. newest_rules: that node 1 can apply."""
        self.clock = FakeClock()
        self.events: list[str] = []
        self.storage: Any = MemoryStorage(self.events, log or [], HardState(term), identity)
        if directory is not None:
            self.storage = NodeStorage.open(directory, "bench", 1, segment_bytes=4096, prepare_ahead=False)
            # Its leader would record a real identity in the log.
            self.storage.identity = SimpleNamespace(identity="", cluster_id="")
        self.network: Any = FakeNetwork(self.events)
        members = [
            Member(id=n, host="127.0.0.1", raft_port=7100 + n, client_port=7200 + n, http_port=7300 + n)
            for n in range(1, voters + 1)
        ]
        settings = Settings(
            cluster=ClusterSettings(name="bench", nodes=tuple(members)),
            raft=RaftSettings(
                election_timeout_ms=(int(TIMEOUT_MIN), int(TIMEOUT_MAX)),
                heartbeat_interval_ms=int(heartbeat_ms),
                lease_reads=lease_reads,
                digest_interval_s=digest_interval_s,  # type: ignore[arg-type]
            ),
            limits=LimitSettings(max_pending_requests=max_pending),
            storage=StorageSettings(snapshot_every_entries=every_entries),
        )
        self.node = self.new_node(settings, application=application, clock=self.clock, rng=random.Random(1))
        self.application: Any = loop_of(self.node).application
        self.application.is_managed = managed
        self.founding = founding or Configuration(tuple(range(1, voters + 1)), servers=servers_of(members))
        self.loop = build_loop(self.node, self.storage, self.network, self.founding)
        self.loop.core.state.options = replace(self.loop.core.state.options, leave_out_ms=leave_out_ms)
        self.loop.parts.snapshots.fork = fork
        self.loop.machine.newest_rules = newest_rules
        self.core = self.loop.core
        self.machine: Any = self.loop.machine
        self.router = self.loop.router
        self.applier = self.loop.parts.applier
        self.snapshots = self.loop.parts.snapshots
        self.pings = self.loop.parts.pings
        self.digests = self.loop.parts.digests
        self.waiters: list[Waiter] = []
        benches.append(self)

    def new_node(self, settings: Settings, **options: Any) -> RaftNode:
        return RaftNode(1, settings=settings, **options)

    def close(self) -> None:
        """The node ends. Each request has been answered, once, and counts no longer."""
        benches.remove(self)
        self.router.requests.close()
        assert self.router.requests.pending() == 0
        assert all(waiter.times <= 1 for waiter in self.waiters)
        self.snapshots.close()
        if isinstance(self.storage, NodeStorage):
            self.storage.close()

    # --- what a test does -----------------------------------------------------------------------------

    @property
    def state(self) -> Any:
        return self.core.state

    @property
    def at_ms(self) -> int:
        return self.clock.wall_ms()

    def turn(self, *received: tuple[int, PeerMessage], after_ms: float = 1.0) -> None:
        """Let time pass, then one turn."""
        self.clock.now += after_ms
        self.loop.housekeeping.due_ms = 0.0
        self.node.iterate(received)

    def next_deadline(self) -> float:
        """When a request is given up or sent again."""
        return min(self.router.requests.next_deadline(), self.router.forwarding.next_deadline())

    def client(self, *commands: list[bytes], protocol: int = 2) -> Waiter:
        """A client's request that is not submitted yet."""
        waiter = Waiter(lambda done: self.new_request(list(commands), protocol, done))
        self.waiters.append(waiter)
        return waiter

    def new_request(self, commands: list[list[bytes]], protocol: int, on_done: OnDone) -> Request:
        return TinyRequest(commands, protocol, on_done)

    def submit(self, *commands: list[bytes]) -> Waiter:
        """A client sends these commands; they wait for the next turn."""
        waiter = self.client(*commands)
        assert self.router.requests.submit(waiter.request)
        return waiter

    def ask(self, *commands: list[bytes]) -> Waiter:
        """submit() and one turn."""
        waiter = self.submit(*commands)
        self.turn()
        return waiter

    def ack(self, peer: int = 2, *, pongs: bool = True, upto: int | None = None) -> None:
        """The peer acknowledges the entries up to an index, by default all, in one turn."""
        state = self.state
        answers: list[tuple[int, PeerMessage]] = [
            (peer, AppendEntriesResponse(state.term, True, upto or state.log.last_index, state.round))
        ]
        if pongs:
            pings = self.network.take(Ping, peer)
            answers += [(peer, Pong(ping.nonce, ping.sent_ms, wall_ms=self.at_ms)) for ping in pings]
        self.turn(*answers)

    def lead(self) -> None:
        """Node 1 wins an election, and its first entry is applied."""
        self.win()
        self.settle()

    def win(self, *with_last_vote: tuple[int, PeerMessage]) -> None:
        """Node 1 wins an election; these messages come in the same turn as the deciding vote."""
        self.turn(after_ms=self.state.options.election_timeout_max_ms + 1)
        if self.state.role is not Role.LEADER:
            assert self.state.role is Role.PRE_CANDIDATE
            voters = self.state.configuration.peers(1) if self.state.is_founding() else (2,)
            self.turn(*((voter, RequestVoteResponse(self.state.term + 1, True, True)) for voter in voters))
            assert self.state.role is Role.CANDIDATE
            votes = [(voter, RequestVoteResponse(self.state.term, True)) for voter in voters]
            self.turn(*votes, *with_last_vote)
        assert self.state.role is Role.LEADER

    def settle(self) -> None:
        """Node 2 acknowledges until nothing is left to commit, apply or propose."""
        for _ in range(20):
            self.ack()
            if self.machine.applied_index == self.state.log.last_index and not self.router.proposals.gathered:
                return
        raise AssertionError("it does not come to rest")

    def follow(self, leader: int = 2, term: int | None = None) -> None:
        """An AppendEntries without entries: `leader` leads."""
        self.turn((leader, self.heartbeat(leader, term)))

    def heartbeat(self, leader: int = 2, term: int | None = None, *entries: Entry) -> AppendEntries:
        log = self.state.log
        term = self.state.term + (self.state.leader_id != leader) if term is None else term
        commit = log.last_index + len(entries)
        return AppendEntries(term, leader, log.last_index, log.last_term, entries, commit, 1)

    def replicate(self, *commands: list[bytes], leader: int = 2) -> None:
        """The leader replicates and commits one entry with these commands."""
        log = self.state.log
        entry = self.entry(log.last_index + 1, *commands, term=self.state.term)
        self.turn((leader, self.heartbeat(leader, self.state.term, entry)))

    def entry(self, index: int, *commands: list[bytes], term: int = 1) -> Entry:
        """An entry with these commands, as a leader stamps it now."""
        return Entry(index, term, EntryKind.COMMANDS, encode_batch(self.at_ms, list(commands)))

    def logged(self, first: int = 1) -> list[list[list[bytes]]]:
        """The commands of every COMMANDS entry on the disk, from an index on."""
        return [
            decode_batch(entry.data).commands
            for entry in self.storage.log.stored[first - 1 :]
            if entry.kind == EntryKind.COMMANDS
        ]

    def written(self, first: int = 1) -> list[list[list[bytes]]]:
        """The same with what nodes pass on taken out of its ~ONCE."""
        return [
            [words for command in commands for words in unwrapped(command)] for commands in self.logged(first)
        ]

    def lease_wait(self, ms: float) -> None:
        """Time passes inside a turn, as in a pause of the process."""
        self.clock.now += ms


def leading(**options: Any) -> Bench:
    """It leads, and nothing is in flight."""
    bench = Bench(**options)
    bench.lead()
    bench.turn()
    bench.settle()
    return bench


def following(leader: int = 2, **options: Any) -> Bench:
    """It has just heard its leader, in term 1."""
    bench = Bench(**options)
    bench.follow(leader, term=1)
    return bench


def unwrapped(command: list[bytes]) -> list[list[bytes]]:
    return decode_commands(command[3]) if command[0] == b"~ONCE" else [command]


def passed_on(request_id: int, *commands: list[bytes], protocol: int = 2, sender: int = 2) -> Forward:
    """Writes as a peer forwards them, each time in a new session."""
    return Forward(request_id, protocol, list(commands), b"~%d.peer.%d" % (sender, request_id), 1)


def is_error(answer: bytes | None, code: str) -> bool:
    return answer is not None and answer.startswith(b"-" + code.encode() + b" ")
