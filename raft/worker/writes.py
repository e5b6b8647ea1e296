"""Writes: the leader gathers commands into entries (Proposals); every node applies them (Applier).

One entry for all that arrived meanwhile is what makes group commit cheap: an entry costs three nodes about
0.9 ms of CPU, a command in it 0.05 ms. So commands wait for the end of the turn, and, while an entry of this
leadership is on its way, for that to be applied (at most GATHER_MS): those whom it answers send their next
commands, which join. Measured: 35 commands an entry instead of 23 at 50 clients and 1.07 x the rate, at two
clients 1.2 x.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeAlias

from clients.request import NEVER, Request
from commands import Error, Reply
from machine.machine import Machine
from machine.prerelease import PrereleaseError, wrote_entry
from machine.sessions import decode_batch, encode_batch
from raft.core.core import RaftCore
from raft.core.invariants import require
from raft.core.messages import Entry, EntryKind
from raft.worker.digests import DigestComparison
from raft.worker.requests import NOT_LEADER

log = logging.getLogger(__name__)

MAX_ENTRY_COMMANDS = 4096
MAX_ENTRY_BYTES = 512 * 1024  # encoded; the command that passes it is the entry's last, however large
GATHER_MS = 2.0  # where the peers are far away their answers are not waited for
WORD_BYTES = 5  # what a word takes in an entry beside its own bytes, at most
COMMANDS_PER_TURN = 4096
BYTES_PER_COMMAND = 16  # stored entries are counted by their size: about a short command's
COMMANDS_PER_FOLLOWER = 10  # work on a follower counts for so many: one piece of an interval fills a turn
BYTES_PER_READ = COMMANDS_PER_TURN * BYTES_PER_COMMAND
NEWS_PER_TURN = 2000  # messages published: under older rules one entry judges all turns of an interval
LIVE_ENTRIES = 1000  # a node further behind the commit index is catching up

Publish = Callable[[str, str], None]


# Which request gets the replies to an entry's next commands: they are its operations[start:stop]. None: the
# next one is the leader's own.
Waiter: TypeAlias = "tuple[Request, int, int] | None"


@dataclass(slots=True)
class InFlight:
    """An entry of this leadership that is not applied yet, and the requests whose commands it holds."""

    index: int
    term: int
    at_ms: int
    commands: list[list[bytes]]
    waiters: list[Waiter]


def _size(args: list[bytes]) -> int:
    """Bytes that a command takes in an entry, about: many empty words are large, too."""
    size = WORD_BYTES * len(args)
    for word in args:  # compiled, a third of the time of sum(map(…))
        size += len(word)
    return size


class Proposals:
    """Owned by the worker. Everything in it belongs to one leadership: give_up() empties it."""

    def __init__(self, core: RaftCore, hold: Callable[[Request], None]) -> None:
        """hold(request): nothing of it is in the log, it waits for the next leader."""
        self._core = core
        self._hold = hold
        self._inflight: deque[InFlight] = deque()
        self._commands: list[list[bytes]] = []
        self._waiters: list[Waiter] = []
        self._count = 0  # of clients' commands
        self._bytes = 0
        self._gather_until = 0.0  # monotonic ms
        self._urgent = False

    def add(self, request: Request, now: float, at_ms: int) -> None:
        """Take a client's request; its reads are logged too, so that they keep their place."""
        operations = request.operations
        request.deadline = NEVER
        if not self._commands:
            self._gather_until = now + GATHER_MS
        if len(operations) == 1:  # as below, in half the time
            args = operations[0][1]
            self._commands.append(args)
            self._waiters.append((request, 0, 1))
            self._count += request.count
            self._bytes += _size(args)
            if self._bytes >= MAX_ENTRY_BYTES or self._count >= MAX_ENTRY_COMMANDS:
                self._propose_full(now, at_ms)
            return
        start = stop = 0
        size, room = self._bytes, MAX_ENTRY_COMMANDS - self._count
        for _, args in operations:
            self._commands.append(args)
            size += _size(args)
            stop += 1
            if size >= MAX_ENTRY_BYTES or stop - start >= room:
                self._waiters.append((request, start, stop))
                self._propose_full(now, at_ms)
                start, size, room = stop, 0, MAX_ENTRY_COMMANDS
        if start < stop:
            self._bytes = size
            self._waiters.append((request, start, stop))
            self._count += stop - start

    def add_system(self, args: list[bytes]) -> None:
        """Take a command of the leader itself, which is not delayed to gather more."""
        self._commands.append(args)
        self._waiters.append(None)
        self._urgent = True

    @property
    def gathering(self) -> bool:
        """Whether commands wait for others: flush() shall come again soon."""
        return bool(self._commands)

    def due(self, now: float) -> bool:
        """Whether flush() would propose something. now: monotonic ms."""
        return bool(self._commands) and (not self._inflight or self._urgent or now >= self._gather_until)

    def flush(self, now: float, at_ms: int) -> None:
        """Propose what has gathered as one entry, stamped at_ms (wall clock, ms), unless more may join it.
        now: monotonic ms. Once a turn."""
        if self.due(now):
            self._propose(now, at_ms)
        elif not self._commands:
            self._urgent = False

    def _propose_full(self, now: float, at_ms: int) -> None:
        self._propose(now, at_ms)
        self._urgent = True  # what this turn still brings shares the sync

    def _propose(self, now: float, at_ms: int) -> None:
        index = self._core.propose([encode_batch(at_ms, self._commands)], now)
        if index is None:
            # Leadership began to be handed over meanwhile: nothing of this is in the log.
            require(self._core.state.transfer_target is not None, "proposed without being the leader")
            self.hold_gathered()
            return
        for waiter in self._waiters:
            if waiter is not None:
                waiter[0].may_have_run = True
        term = self._core.state.term
        self._inflight.append(InFlight(index, term, at_ms, self._commands, self._waiters))
        self._forget_gathered()

    def _forget_gathered(self) -> None:
        self._commands, self._waiters, self._count, self._bytes = [], [], 0, 0
        self._urgent = False

    @property
    def first_index(self) -> int | None:
        """The oldest entry of this leadership that is not applied yet, None when there is none."""
        return self._inflight[0].index if self._inflight else None

    def next_if(self, index: int) -> InFlight | None:
        """The commands of the entry at index if this leadership proposed it: no need to decode it again."""
        first = self.first_index
        if first is None or first > index:
            return None
        require(first == index, f"entry {first} was applied past its clients; now comes {index}")
        return self._inflight.popleft()

    def answer(self, done: InFlight, replies: list[Reply]) -> None:
        """The entry is applied: every client hears its reply."""
        at = 0
        for waiter in done.waiters:
            if waiter is None:
                reply = replies[at]
                at += 1
                if isinstance(reply, Error):
                    log.error("entry %d: a command of the leader itself failed: %s", done.index, reply)
                continue
            request, start, stop = waiter
            if stop - start == 1:
                request.answer(request.operations[start][0], replies[at])
            else:
                request.answer_run(start, stop, replies, at)
            at += stop - start
        require(at == len(replies), f"entry {done.index}: {len(replies)} replies for {at} commands")

    def give_up(self) -> None:
        """Give up what is in the log, where it may yet be committed; the rest is for the next leader."""
        self.hold_gathered()
        for entry in self._inflight:
            for waiter in entry.waiters:
                if waiter is not None:
                    waiter[0].give_up(NOT_LEADER)
        self._inflight.clear()

    def hold_gathered(self) -> None:
        """Let what is not in the log wait for the next leader."""
        waiters = self._waiters
        self._forget_gathered()
        for waiter in waiters:
            if waiter is None:
                continue
            request, start, stop = waiter
            if stop - start == len(request.operations):
                self._hold(request)
            else:  # the rest of it is in the log: it cannot be offered again as a whole
                request.answer_run(start, stop, [NOT_LEADER] * (stop - start), 0)


class UnknownEntryError(Exception):
    """An entry of a kind that this version does not know. The node must stop, not guess."""


def apply_stored(machine: Machine, entry: Entry) -> None:
    """Applies an entry as the log has it; nobody waits for its answers. Raises UnknownEntryError,
    PrereleaseError, BatchFormatError and what the machine raises; all of them are fatal."""
    if entry.kind == EntryKind.COMMANDS:
        if machine.ledger.policy is None and wrote_entry(entry.data):  # the first policy tells
            raise PrereleaseError(f"entry {entry.index} of this cluster's log")
        batch = decode_batch(entry.data)
        machine.apply_commands(entry.index, entry.term, batch.at_ms, batch.commands, want_replies=False)
    elif entry.kind in (EntryKind.NOOP, EntryKind.CONFIGURATION):
        machine.apply_commands(entry.index, entry.term, machine.at_ms, [])  # nothing for the machine
    else:
        raise UnknownEntryError(f"entry {entry.index} is of the unknown kind {entry.kind}")


class Applier:
    """Applies committed entries in order (paper figure 2, lastApplied), a bounded number in each turn: a
    restarted node may have a million of them, and must still answer heartbeats.

    Owned by the worker. publish(channel, payload): events of entries newer than silent_until go there.

    configuration: the applied one, encoded, for the next snapshot: never one that may still be taken back.
    Whoever replaces the machine's state (an installed snapshot) replaces it, too.

    digests hears of each entry that holds ~DIGEST before the next one is applied.
    """

    def __init__(
        self,
        core: RaftCore,
        machine: Machine,
        proposals: Proposals,
        publish: Publish,
        silent_until: int,
        configuration: bytes,
        digests: DigestComparison,
    ) -> None:
        self.configuration = configuration
        self._state = core.state
        self._machine = machine
        self._proposals = proposals
        self._publish = publish
        self._silent_until = silent_until
        self._digests = digests
        self._news: deque[tuple[str, str]] = deque()  # (channel, payload), to be published

    @property
    def behind(self) -> bool:
        """Whether committed entries wait to be applied, or their news to be told."""
        return bool(self._news) or self._machine.applied_index < self._state.commit_index

    def advance(self) -> None:
        """Apply committed entries and tell their news, both up to the turn's bound."""
        machine, commands = self._machine, 0
        while machine.applied_index < self._state.commit_index and commands < COMMANDS_PER_TURN:
            done = self._proposals.next_if(machine.applied_index + 1)
            if done is not None:
                replies = machine.apply_commands(done.index, done.term, done.at_ms, done.commands)
                commands += self._applied()
                self._proposals.answer(done, replies)
                commands += len(replies)
            else:
                commands += self._apply_stored()
        for _ in range(min(len(self._news), NEWS_PER_TURN)):
            self._publish(*self._news.popleft())

    def _apply_stored(self) -> int:
        first, end = self._machine.applied_index + 1, self._state.commit_index + 1
        own = self._proposals.first_index
        if own is not None:
            # Someone may wait for the entries from there on: those are applied one by one, with answers.
            end = min(end, own)
        entries = self._state.log.entries(first, end, BYTES_PER_READ)
        commands = 0
        for entry in entries:
            apply_stored(self._machine, entry)
            if entry.kind == EntryKind.CONFIGURATION:
                self.configuration = entry.data
            commands += self._applied() + 1 + len(entry.data) // BYTES_PER_COMMAND
            if commands >= COMMANDS_PER_TURN:
                break
        return commands

    def _applied(self) -> int:
        """An entry is applied, all of it. Returns for how many commands its work on followers counts."""
        machine = self._machine
        new = machine.applied_index > self._silent_until
        news = machine.take_events()
        if new:
            self._news.extend(news)
        if machine.applied_index == self._silent_until:
            machine.ledger.events.forget_counts()  # an earlier run has counted what was applied again
        if machine.take_digest_due():
            self._digests.applied(new and self._state.commit_index - machine.applied_index <= LIVE_ENTRIES)
        return machine.ledger.events.take_worked_on() * COMMANDS_PER_FOLLOWER
