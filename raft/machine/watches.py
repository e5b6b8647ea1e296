"""Keeps the watches of one node, and repeats their queries when the state has changed.

A watch arrives as the read `WATCH question fingerprint`, where the fingerprint is a hash of the last reply
that its caller has received. The node serves it like a query, after a read index, so its reply is never older
than anything that the caller has seen. If the reply has the same fingerprint, the watch *waits* here until an
applied entry changes the reply. A waiting watch costs no message and no log entry.

The caller decides whether a reply differs from `seen` (raft/calls/calls.py), because only the caller has that
value.
"""

from __future__ import annotations

from typing import Final

from ..application.failures import BUSY, Unavailable
from ..application.request import NEVER
from ..calls.requests import STEP_MS, MachineRequest, fingerprint_of
from ..values.replies import encode_reply
from ..worker.access import NodeAccess
from ..worker.housekeeping import HOUSEKEEPING_MS
from .machine import AdaptedMachine

# After repeating queries, the node pauses for this multiple of their duration. Watches therefore take at most
# a quarter of the time of a node whose state changes constantly.
PAUSE_FACTOR: Final = 3
_TIMED_OUT: Final = Unavailable("CLUSTERDOWN the watch has timed out")


class Watches:
    """The waiting watches. Owned by the thread that runs the Raft loop."""

    def __init__(self, raft: NodeAccess, machine: AdaptedMachine) -> None:
        self.count = 0
        self._raft = raft
        self._machine = machine
        self._limit = raft.settings.limits.max_pending_requests
        self._waiting: dict[bytes, dict[MachineRequest, None]] = {}  # by question, which is asked only once
        self._unchecked: list[bytes] = []  # the questions that were not asked again since `_checked_index`
        self._checked_index = 0
        self._pause_until = 0.0
        self._asking_ms = 0.0  # the duration of the last check, without the user's callbacks
        self._expires_ms = NEVER  # no waiting watch has an earlier deadline

    def begin(self, watch: MachineRequest) -> None:
        """Reply to a watch whose read index is applied, or let it wait."""
        _, question, fingerprint = watch.commands[0]
        reply = self._machine.query(question)
        if fingerprint_of(reply) != fingerprint:
            watch.end([reply])
            return
        if self.count >= self._limit:
            watch.fail(BUSY)
            return

        watch.done = True  # it is no pending request of the Raft any more, so the node may rest
        self._waiting.setdefault(question, {})[watch] = None
        self._expires_ms = min(self._expires_ms, watch.own_deadline)
        self.count += 1

    def discard(self, watch: MachineRequest) -> bool:
        """Forget a watch without replying. Return whether it was waiting."""
        question = watch.commands[0][1]
        watches = self._waiting.get(question)
        if watches is None or watch not in watches:
            return False

        del watches[watch]
        if not watches:
            del self._waiting[question]
        self.count -= 1
        return True

    def advance(self, now: float) -> float:
        """End the watches whose reply has changed or whose time is up. Return when to call this again."""
        if not self._waiting:
            return NEVER

        if self._is_check_due() and now >= self._pause_until:
            self._check()
        if now >= self._expires_ms:
            self._expire(now)
        return min(self._expires_ms, self._pause_until) if self._is_check_due() else self._expires_ms

    def _is_check_due(self) -> bool:
        has_changed = bool(self._unchecked) or self._machine.applied_index != self._checked_index
        return has_changed and self._machine.is_verified and not self._raft.is_disputed

    def _check(self) -> None:
        """Ask the questions again, for at most STEP_MS."""
        if not self._unchecked:
            self._unchecked = list(self._waiting)
            self._checked_index = self._machine.applied_index

        clock = self._raft.clock
        until_ms = clock.monotonic_ms() + STEP_MS
        self._asking_ms = 0.0
        while self._unchecked and self._ask(self._unchecked[-1], until_ms):
            self._unchecked.pop()
            if clock.monotonic_ms() >= until_ms:
                break
        self._pause_until = clock.monotonic_ms() + self._asking_ms * PAUSE_FACTOR

    def _ask(self, question: bytes, until_ms: float) -> bool:
        """End the question's watches whose reply has changed. Return False if the time has run out first."""
        if question not in self._waiting:
            return True

        began_ms = self._raft.clock.monotonic_ms()
        reply = self._machine.query(question)
        fingerprint = fingerprint_of(reply)
        changed = [watch for watch in self._waiting[question] if watch.commands[0][2] != fingerprint]
        self._asking_ms += self._raft.clock.monotonic_ms() - began_ms

        for watch in changed:
            if self.discard(watch):
                watch.deliver(reply)
                if self._raft.clock.monotonic_ms() >= until_ms:
                    return False
        return True

    def _expire(self, now: float) -> None:
        expires_ms = NEVER
        for watches in list(self._waiting.values()):
            for watch in list(watches):
                if watch.own_deadline > now:
                    expires_ms = min(expires_ms, watch.own_deadline)
                elif self.discard(watch):
                    # A client gets a refusal, and asks again if its own clock has time left.
                    watch.failure = _TIMED_OUT
                    watch.deliver(encode_reply(_TIMED_OUT))
        self._expires_ms = max(expires_ms, now + HOUSEKEEPING_MS)
