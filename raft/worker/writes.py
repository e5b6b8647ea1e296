"""Writes: the leader gathers commands into entries (Proposals); every node applies them (Applier).

An entry costs the nodes many times what a command in it costs: one entry for all that arrived meanwhile is
what makes group commit cheap. So commands wait while an entry of this leadership is on its way, and then
until most of the clients whom it answered have sent their next ones: each time for GATHER_MS at most.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from typing import Final

from super_node.clients.request import NEVER, Request
from super_node.commands import Error, Reply, Words
from super_node.machine.machine import Machine
from super_node.machine.prerelease import PrereleaseError, wrote_entry
from super_node.raft.batch import decode_batch, encode_batch
from super_node.raft.core.core import RaftCore
from super_node.raft.core.invariants import require
from super_node.raft.core.messages import Entry, EntryKind
from super_node.raft.worker.clock import Clock
from super_node.raft.worker.digests import DigestComparison
from super_node.raft.worker.requests import NOT_LEADER, Requests
from super_node.security.users import Users

log = logging.getLogger(__name__)

MAX_ENTRY_COMMANDS = 1024  # by Request.weight(); a node applies an entry in one step
MAX_ENTRY_BYTES = 512 * 1024  # encoded; a request that is larger has an entry to itself
GATHER_MS = 2.0  # where the peers are far away their answers are not waited for
COME_BACK = 0.9  # the share of the clients that is waited for
WORD_BYTES: Final = 5  # what a word takes in an entry beside its own bytes, at most
COMMANDS_PER_TURN = 4096
BYTES_PER_COMMAND = 16  # stored entries are counted by their size: about a short command's
COMMANDS_PER_FOLLOWER = 20  # work on a follower counts for so many: one piece of an interval fills a turn
BYTES_PER_READ = COMMANDS_PER_TURN * BYTES_PER_COMMAND
NEWS_PER_TURN = 2000  # messages published: under older rules one entry judges all turns of an interval
LIVE_ENTRIES = 1000  # a node further behind the commit index is catching up

Publish = Callable[[str, str], None]


class InFlight:
    """An entry of this leadership that is not applied yet, and the requests whose commands it holds."""

    # Not a dataclass: its generated constructor would not be compiled.
    def __init__(
        self, index: int, term: int, at_ms: int, size: int, commands: list[Words], requests: list[Request]
    ) -> None:
        self.index, self.term, self.at_ms = index, term, at_ms
        self.size = size  # bytes
        self.commands, self.requests = commands, requests


class _OwnCommand(Request):
    """A command of the leader itself. Nobody waits for it, and the next leader does not get it."""

    def answer(self, replies: list[Reply]) -> None:
        if isinstance(replies[0], Error):
            log.error("a command of the leader itself failed: %r: %s", self.commands[0][0], replies[0])

    def fail(self, error: Error) -> None:
        pass


class Proposals:
    """Owned by the worker. Everything in it belongs to one leadership: give_up() empties it.

    gathered: requests for the next entry. Their reads are logged too, so that they keep their place.
    """

    def __init__(self, core: RaftCore, requests: Requests) -> None:
        self.gathered: list[Request] = []
        self.inflight: deque[InFlight] = deque()
        self._core = core
        self._requests = requests
        self._gather_until = NEVER  # monotonic ms
        self._expected = 0.0  # requests
        self._urgent = False

    def add_system(self, words: Words) -> None:
        """Take a command of the leader itself, which is not delayed to gather more."""
        self.gathered.append(_OwnCommand([words], True, 2, lambda _answers: None))
        self._urgent = True

    def answered(self, requests: list[Request]) -> None:
        """The last entry on its way has answered these."""
        clients = [request for request in requests if not isinstance(request, _OwnCommand)]
        self._expected = COME_BACK * (len(clients) + len(self.gathered))
        self._gather_until = self._core.state.now + GATHER_MS

    def flush(self, now: float, at_ms: int) -> None:
        """Propose what has gathered, stamped at_ms (wall clock, ms), unless more may join it: as one entry,
        or as several that share a sync. now: monotonic ms."""
        if not self._urgent and (self.inflight or len(self.gathered) < self._expected):
            self._gather_until = min(self._gather_until, now + GATHER_MS)
            if now < self._gather_until:
                return
        self._gather_until, self._expected, self._urgent = NEVER, 0.0, False
        while self.gathered:
            commands: list[Words] = []
            taken = weight = size = 0
            for request in self.gathered:
                weight += request.weight()
                for words in request.commands:
                    for word in words:
                        size += len(word) + WORD_BYTES
                if taken and (size > MAX_ENTRY_BYTES or weight > MAX_ENTRY_COMMANDS):
                    break
                taken += 1
                commands += request.commands
            data = encode_batch(at_ms, commands)
            index = self._core.propose([data], now)
            if index is None:  # leadership began to be handed over meanwhile
                require(self._core.state.transfer_target is not None, "proposed without being the leader")
                self.hold_gathered()
                return
            requests, self.gathered = self.gathered[:taken], self.gathered[taken:]
            for request in requests:
                request.may_have_run = True
            self.inflight.append(InFlight(index, self._core.state.term, at_ms, len(data), commands, requests))

    def give_up(self) -> None:
        """Give up what is in the log, where it may yet be committed; the rest is for the next leader."""
        self.hold_gathered()
        while self.inflight:
            for request in self.inflight.popleft().requests:
                request.give_up(NOT_LEADER)

    def hold_gathered(self) -> None:
        """Let what is not in the log wait for the next leader."""
        gathered, self.gathered, self._urgent = self.gathered, [], False
        for request in gathered:
            self._requests.hold(request)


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

    digests hears of each entry that holds ~DIGEST before the next one is applied, users of each that changes
    one of them.

    spent_ms, applied_bytes: how long this process has spent applying entries, and their size. Both measure
    what a replay of those entries would cost.

    ledger_work: the cost of this iteration's work on followers, in commands. The node resets it, or sets it
    to COMMANDS_PER_TURN for an iteration that must apply nothing.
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
        users: Users,
        clock: Clock,
    ) -> None:
        self.spent_ms = 0.0
        self.applied_bytes = self.ledger_work = 0
        self._clock = clock
        self.configuration = configuration
        self._state = core.state
        self._machine = machine
        self._proposals = proposals
        self._publish = publish
        self._silent_until = silent_until
        self._digests = digests
        self._news: deque[tuple[str, str]] = deque()  # (channel, payload), to be published
        self._users = users
        users.follow(machine.users.lines)

    def advance(self) -> bool:
        """Apply committed entries, answer their requests and tell their news, up to the turn's bounds.
        Returns whether more is left."""
        machine, inflight, commands = self._machine, self._proposals.inflight, self.ledger_work
        if self._users.replicated is not machine.users.lines:  # a snapshot was installed
            self._users.follow(machine.users.lines)
        while machine.applied_index < self._state.commit_index and commands < COMMANDS_PER_TURN:
            if not inflight or inflight[0].index > machine.applied_index + 1:
                commands += self._apply_stored()
                continue
            own = inflight.popleft()  # this leader has proposed it: no need to decode it again
            began_ms = self._clock.monotonic_ms()
            replies = machine.apply_commands(own.index, own.term, own.at_ms, own.commands)
            commands += self._applied(began_ms, own.size)
            at = 0
            for request in own.requests:
                request.answer(replies[at : at + len(request.commands)])
                at += len(request.commands)
            commands += at
            if not inflight:
                self._proposals.answered(own.requests)
        for _ in range(min(len(self._news), NEWS_PER_TURN)):
            self._publish(*self._news.popleft())
        return bool(self._news) or machine.applied_index < self._state.commit_index

    def _apply_stored(self) -> int:
        first, end = self._machine.applied_index + 1, self._state.commit_index + 1
        if self._proposals.inflight:  # someone may wait for the entries from there on
            end = min(end, self._proposals.inflight[0].index)
        entries = self._state.log.entries(first, end, BYTES_PER_READ)
        commands = 0
        for entry in entries:
            began_ms = self._clock.monotonic_ms()
            apply_stored(self._machine, entry)
            if entry.kind == EntryKind.CONFIGURATION:
                self.configuration = entry.data
            commands += self._applied(began_ms, len(entry.data)) + 1 + len(entry.data) // BYTES_PER_COMMAND
            if commands >= COMMANDS_PER_TURN:
                break
        return commands

    def _applied(self, began_ms: float, size: int) -> int:
        """An entry is applied, all of it. Returns for how many commands its work on followers counts."""
        self.spent_ms += self._clock.monotonic_ms() - began_ms
        self.applied_bytes += size
        machine, events = self._machine, self._machine.ledger.events
        new = machine.applied_index > self._silent_until
        news = events.take()
        if new:
            self._news.extend(news)
        if machine.applied_index == self._silent_until:
            events.forget_counts()  # an earlier run has counted what was applied again
        if machine.users.changed:
            self._users.follow(machine.users.lines, machine.users.changed)
            machine.users.changed.clear()
        if machine.digest_due:
            machine.digest_due = False
            self._digests.applied(new and self._state.commit_index - machine.applied_index <= LIVE_ENTRIES)
            events.worked_on += len(machine.ledger.followers.in_order)  # the digest's fork
        worked_on, events.worked_on = events.worked_on, 0
        self.ledger_work += worked_on * COMMANDS_PER_FOLLOWER
        return worked_on * COMMANDS_PER_FOLLOWER
