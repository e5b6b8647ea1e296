"""Keeps the watches of one node, and repeats their queries when the state has changed.

A watch arrives as the read `WATCH question fingerprint`, where the fingerprint is a hash of the last reply
that its caller has received. The node serves it like a query, after a read index, so its reply is never older
than anything that the caller has seen. If the reply has the same fingerprint, the watch *waits* here until an
applied entry changes the reply. A waiting watch costs no log entry. All watches of a question
share one query for each state.

The caller decides whether a reply differs from `seen` (raft/calls/calls.py), because only the caller has that
value.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from ..application.failures import BUSY, Unavailable
from ..application.request import NEVER
from ..calls.requests import MachineRequest, fingerprint_of
from ..values.replies import encode_reply
from ..worker.access import NodeAccess
from ..worker.housekeeping import HOUSEKEEPING_MS
from ..worker.steps import STEP_MS, Steps, Work
from .machine import AdaptedMachine

# After repeating queries, the node pauses for this multiple of their duration. Watches therefore take at most
# a quarter of the time of a node whose state changes constantly.
PAUSE_FACTOR: Final = 3
KEPT_BYTES: Final = 16 << 20  # of the replies for the current state, apart from the latest
_ITEM_BYTES: Final = 300  # about the memory of a kept reply, apart from its bytes
_TIMED_OUT: Final = Unavailable("CLUSTERDOWN the watch has timed out")

Question = tuple[bytes, int]  # the encoded question, and the limit for its reply
OnReply = Callable[[bytes, bytes], None]  # takes a reply and its fingerprint


class Watches:
    """The waiting watches. Owned by the thread that runs the Raft loop."""

    def __init__(self, raft: NodeAccess, machine: AdaptedMachine) -> None:
        self.count = 0
        self._raft = raft
        self._machine = machine
        self._limit = raft.settings.limits.max_pending_requests
        self._waiting: dict[Question, dict[MachineRequest, None]] = {}
        self._unchecked: list[Question] = []  # those that were not asked again since `_checked_index`
        self._checked_index = 0
        self._pause_until = 0.0
        self._expires_ms = NEVER  # no waiting watch has an earlier deadline
        self._deliveries = Steps(raft.clock)
        self._kept: dict[Question, tuple[bytes, bytes]] = {}  # replies and fingerprints at `_kept_index`
        self._kept_index = 0
        self._kept_bytes = 0

    def begin(self, watch: MachineRequest) -> None:
        """Reply to a watch whose read index is applied, or let it wait."""
        self._ask(_question_of(watch), partial(self._reply_or_wait, watch))

    def _reply_or_wait(self, watch: MachineRequest, reply: bytes, fingerprint: bytes) -> None:
        if watch.done or fingerprint != watch.commands[0][2]:
            watch.end_with(reply)
            return
        if self.count >= self._limit:
            watch.fail(BUSY)
            return

        watch.done = True  # it is no pending request of the Raft any more, so the node may rest
        self._waiting.setdefault(_question_of(watch), {})[watch] = None
        self._expires_ms = min(self._expires_ms, watch.own_deadline)
        self.count += 1

    def discard(self, watch: MachineRequest) -> bool:
        """Forget a watch without replying. Return whether it was waiting."""
        question = _question_of(watch)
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
        if self._kept and self._kept_index != self._machine.applied_index:
            self._forget_replies()
        if self._is_check_due() and now >= self._pause_until:
            self._check()
        if now >= self._expires_ms:
            self._expire(now)

        if self._deliveries.advance():
            return now
        return min(self._expires_ms, self._pause_until) if self._is_check_due() else self._expires_ms

    # --- asking ---------------------------------------------------------------------------------------

    def _ask(self, question: Question, on_reply: OnReply) -> None:
        """Call on_reply for the current state: at once, or when the machine has encoded a large result."""
        kept = self._kept.get(question)
        if kept is not None and self._kept_index == self._machine.applied_index:
            on_reply(kept[0], kept[1])
        else:
            self._machine.query(question[0], question[1], partial(self._keep, question, on_reply))

    def _keep(self, question: Question, on_reply: OnReply, reply: bytes) -> None:
        if self._kept_bytes > KEPT_BYTES or self._kept_index != self._machine.applied_index:
            self._forget_replies()
        fingerprint = fingerprint_of(reply)
        self._kept[question] = (reply, fingerprint)
        self._kept_bytes += _ITEM_BYTES + len(question[0]) + len(reply)
        on_reply(reply, fingerprint)

    def _forget_replies(self) -> None:
        self._kept = {}
        self._kept_index = self._machine.applied_index
        self._kept_bytes = 0

    # --- asking again ---------------------------------------------------------------------------------

    def _is_check_due(self) -> bool:
        if not self._waiting or self._machine.is_busy or self._raft.is_disputed:
            return False
        return bool(self._unchecked) or self._machine.applied_index != self._checked_index

    def _check(self) -> None:
        """Ask the questions again, for at most STEP_MS."""
        if not self._unchecked:
            self._unchecked = list(self._waiting)
            self._checked_index = self._machine.applied_index

        began_ms = self._raft.clock.monotonic_ms()
        while self._unchecked and not self._machine.is_busy:
            question = self._unchecked.pop()
            if question in self._waiting:
                self._ask(question, partial(self._end_changed, question, began_ms))
            if self._raft.clock.monotonic_ms() >= began_ms + STEP_MS:
                break

    def _end_changed(self, question: Question, began_ms: float, reply: bytes, fingerprint: bytes) -> None:
        """Queue the reply for the watches that have another one. The check has begun at `began_ms`."""
        changed = [watch for watch in self._waiting.get(question, ()) if watch.commands[0][2] != fingerprint]
        for watch in changed:
            self.discard(watch)
        if changed:
            self._deliveries.add(self._deliver(changed, reply))

        now = self._raft.clock.monotonic_ms()
        self._pause_until = now + (now - began_ms) * PAUSE_FACTOR

    def _deliver(self, watches: list[MachineRequest], reply: bytes) -> Work:
        for watch in watches:
            watch.deliver(reply)
            if self._deliveries.is_over():
                yield

    def _expire(self, now: float) -> None:
        expired: list[MachineRequest] = []
        expires_ms = NEVER
        for watches in self._waiting.values():
            for watch in watches:
                if watch.own_deadline > now:
                    expires_ms = min(expires_ms, watch.own_deadline)
                else:
                    expired.append(watch)
        self._expires_ms = max(expires_ms, now + HOUSEKEEPING_MS)

        for watch in expired:
            self.discard(watch)
            watch.failure = _TIMED_OUT  # a client gets a refusal, and asks again if its clock has time left
        self._deliveries.add(self._deliver(expired, encode_reply(_TIMED_OUT)))


def _question_of(watch: MachineRequest) -> Question:
    return watch.commands[0][1], watch.max_reply_bytes
