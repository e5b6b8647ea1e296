"""The leader gathers writes into log entries.

An entry costs many times as much as one command in it, so many commands share an entry (group commit). New
writes therefore wait while an earlier entry of this leader is *in flight*: proposed, but not applied yet.
Once that entry is applied, its clients get their replies and usually send their next commands. The gathered
writes wait for most of those commands too. Each of the two waits lasts at most GATHER_MS.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import Final

from ..application.batch import encode_batch
from ..application.failures import NOT_LEADER
from ..application.replies import Error, Reply
from ..application.request import NEVER, Request
from ..core.core import RaftCore
from ..core.invariants import require
from .requests import Requests

log = logging.getLogger(__name__)

# The most commands in one entry, counted with Request.weight(). A node applies an entry without interruption,
# so a long entry would delay its heartbeats.
MAX_ENTRY_COMMANDS = 1024
MAX_ENTRY_BYTES = 512 * 1024  # the limit for an entry's encoded size; a request above it gets its own entry
GATHER_MS = 2.0  # short, so that new writes do not wait for the responses of distant peers
# The next entry waits for this fraction of the expected requests. If 80 requests have just got their replies
# and 20 are gathered, it waits until 90 are gathered.
EXPECTED_SHARE = 0.9
ARGUMENT_OVERHEAD: Final = 5  # the most bytes that encoding adds to each argument of a command


class InFlight:
    """An entry that this leader has proposed and not applied yet, with the requests that it contains."""

    # This is not a dataclass, because mypyc would not compile a generated constructor.
    def __init__(
        self,
        index: int,
        term: int,
        at_ms: int,
        proposed_ms: float,
        size: int,
        commands: list[list[bytes]],
        requests: list[Request],
    ) -> None:
        self.index = index
        self.term = term
        self.at_ms = at_ms
        self.proposed_ms = proposed_ms  # monotonic
        self.size = size  # bytes
        self.commands = commands
        self.requests = requests


class _OwnCommand(Request):
    """A command of the leader itself. No client waits for it, and it is not forwarded to the next leader."""

    def reply(self, replies: list[Reply]) -> None:
        if isinstance(replies[0], Error):
            log.error("a command of the leader itself failed: %r: %s", self.commands[0][0], replies[0])

    def fail(self, error: Error) -> None:
        pass  # no client waits for the error


class Proposals:
    """The leader's gathered writes and its entries in flight. Owned by the thread that runs the Raft loop.

    All of them belong to one term as leader. give_up() removes them when that leadership ends."""

    def __init__(self, core: RaftCore, requests: Requests) -> None:
        # The requests for the next entry. If a request mixes reads and writes, all its commands enter the
        # log, so that they run in order.
        self.gathered: list[Request] = []
        self.inflight: deque[InFlight] = deque()
        self._core = core
        self._requests = requests
        self._gather_until = NEVER  # monotonic ms
        self._expected = 0.0  # how many requests the next entry waits for
        self._expected_commands = 0.0  # or how many commands in them
        self._urgent = False  # the next flush() must not wait for more requests

    def add_system(self, command: list[bytes]) -> None:
        """Add a command of the leader itself. The command is proposed without waiting for more requests."""
        self.gathered.append(_OwnCommand([command], True, 0))
        self._urgent = True

    def note_replies(self, requests: list[Request]) -> None:
        """Note that the last entry in flight is applied, so the clients of its requests may send more."""
        clients = [request for request in requests if not isinstance(request, _OwnCommand)]
        self._expected = EXPECTED_SHARE * (len(clients) + len(self.gathered))
        self._expected_commands = EXPECTED_SHARE * (_commands_in(clients) + _commands_in(self.gathered))
        self._gather_until = self._core.state.now + GATHER_MS

    def flush(self, now: float, at_ms: int) -> None:
        """Propose the gathered requests, unless more may join them. Several entries share one fsync."""
        if not self._urgent and (self.inflight or self._expects_more()):
            self._gather_until = min(self._gather_until, now + GATHER_MS)
            if now < self._gather_until:
                return

        self._gather_until = NEVER
        self._expected = 0.0
        self._urgent = False
        while self.gathered:
            self._propose_entry(now, at_ms)

    def _expects_more(self) -> bool:
        """Return whether fewer requests and fewer commands are gathered than expected.

        Either number alone would mislead: a pipeline may be shorter than the last, and the same callers may
        need fewer Forwards than before."""
        return len(self.gathered) < self._expected and _commands_in(self.gathered) < self._expected_commands

    def _propose_entry(self, now: float, at_ms: int) -> None:
        """Append one entry with the first gathered requests, as many as fit."""
        commands: list[list[bytes]] = []
        count = 0
        weight = 0
        size = 0

        for request in self.gathered:
            weight += request.weight()
            size += size_of(request.commands)
            # The first request is always taken, even if it exceeds a limit by itself.
            if count and (size > MAX_ENTRY_BYTES or weight > MAX_ENTRY_COMMANDS):
                break
            count += 1
            commands += request.commands

        data = encode_batch(at_ms, commands)
        index = self._core.propose([data], now)
        if index is None:  # a transfer of the leadership has begun meanwhile
            require(self._core.state.transfer_target is not None, "proposed without being the leader")
            self.hold_gathered()
            return

        requests = self.gathered[:count]
        self.gathered = self.gathered[count:]
        for request in requests:
            request.may_have_run = True
        term = self._core.state.term
        self.inflight.append(InFlight(index, term, at_ms, now, len(data), commands, requests))

    def give_up(self) -> None:
        """Fail the requests in the log with INDETERMINATE, because they may yet be committed.

        The requests that are not in the log wait for the next leader."""
        self.hold_gathered()
        while self.inflight:
            for request in self.inflight.popleft().requests:
                request.give_up(NOT_LEADER)  # replies INDETERMINATE instead, because `may_have_run` is set

    def hold_gathered(self) -> None:
        """Let the requests that are not in the log wait for the next leader."""
        gathered = self.gathered
        self.gathered = []
        self._urgent = False
        for request in gathered:
            self._requests.hold(request)


def size_of(commands: list[list[bytes]]) -> int:
    """Return an upper bound of the bytes that the commands' arguments take in an entry."""
    size = 0
    for command in commands:
        for argument in command:
            size += len(argument) + ARGUMENT_OVERHEAD
    return size


def _commands_in(requests: list[Request]) -> int:
    commands = 0
    for request in requests:
        commands += request.count
    return commands
