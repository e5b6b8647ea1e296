"""Linearizable reads on this node: requests wait for a read index, then for the machine to reach it.

A follower that was restarted, or was away, may need seconds for that. So what has waited for half its time
goes to the leader instead, as do all reads that come until the machine has got there.

A read may meet a key that has expired by this node's clock and that no entry has removed yet. The clock may
be ahead, or an entry on its way may renew the key: hidden now, it would come back. So the node writes an
empty transaction, which brings the leader's time into the log, and then reads by the log's time. Only if the
leader refuses it for full disks does this node's clock decide.
"""

from __future__ import annotations

import itertools
from collections import deque
from functools import partial

from super_node.clients.request import BriefRead, ExpiryBy, Request
from super_node.clients.resp import encode_reply
from super_node.commands import INTERNAL, PLAIN, Command, Reply, lookup, unwrapped
from super_node.machine.machine import Machine
from super_node.machine.transactions import encode_transaction
from super_node.raft.core.core import RaftCore
from super_node.raft.core.state import Role
from super_node.raft.worker.clock import Clock
from super_node.raft.worker.requests import NO_SPACE, Requests

READS_PER_TURN = 512  # about; a slow one fills a turn
_EMPTY_TRANSACTION = [b"~EXEC", encode_transaction([], [])]  # leaders of every release take it from a peer
_NO_SPACE = encode_reply(NO_SPACE, 2)


def is_slow(request: Request) -> bool:
    """Whether the request is a read that takes long; a connection sends those alone."""
    words = request.commands[0]
    if words[0] in PLAIN or len(request.commands) != 1:
        return False
    words = unwrapped(words)
    found = lookup(words)
    return isinstance(found, Command) and found.is_slow(words)


def may_pass_on(request: Request) -> bool:
    """Whether the leader may answer these reads in this node's place, which it does out of the log: not what
    goes through everything, and no ~VERSION. That stands in no log: the machines would end for good."""
    if request.stays or is_slow(request):
        return False
    return all(words[0] not in INTERNAL for words in request.commands)


class Reads:
    """Owned by the worker. gathered: requests of reads only, for the next read index. confirmed: those that
    have one, with it."""

    def __init__(
        self, core: RaftCore, machine: Machine, requests: Requests, clock: Clock, first_request_id: int
    ) -> None:
        self.gathered: deque[Request] = deque()
        self.confirmed: deque[tuple[int, deque[Request]]] = deque()
        self._core = core
        self._machine = machine
        self._requests = requests
        self._clock = clock
        self._ids = itertools.count(first_request_id)
        self._met_expired: list[Request] = []
        self._asked: dict[int, deque[Request]] = {}  # by the id under which the core was asked

    def gather(self, request: Request) -> None:
        """Takes a client's reads for the next read index."""
        if isinstance(request, BriefRead):
            request.deadline = self._requests.now + self._requests.hold_ms / 4
        self.gathered.append(request)

    def flush(self, now: float) -> None:
        """One read index for all that has gathered."""
        if self._core.state.options.lease_reads:
            # The lease must hold at a moment after all these reads arrived (thesis 6.4.1). `now` is no such
            # moment: the process may have been paused since, and another thread may have submitted a read.
            self._core.check_lease(self._clock.monotonic_ms())
        request_id = next(self._ids)
        self._asked[request_id], self.gathered = self.gathered, deque()
        self._core.read(request_id, now)

    def take_indexes(self, ready: list[tuple[int, int]], failed: list[int]) -> None:
        """What the core has found for flush(). ready: request ids with their read indexes. failed: the leader
        changed before it answered, or did not answer, so these reads are asked again."""
        for request_id, read_index in ready:
            requests = self._asked.pop(request_id, None)
            if requests is not None:
                self.confirmed.append((read_index, requests))
        for request_id in failed:
            for request in self._asked.pop(request_id, ()):
                self._requests.hold(request)

    def serve(self, wall_ms: int) -> bool:
        """Answer what the machine has reached. wall_ms: the log's time as this node's clock has it. Returns
        whether some of that was left for the next turn."""
        left = self._answer_confirmed(wall_ms)
        if self._met_expired:
            go_on, self._met_expired = partial(self._read_again, self._met_expired), []
            if not self._requests.submit(Request([_EMPTY_TRANSACTION], True, 2, go_on)):
                go_on([])
        return left

    def _read_again(self, requests: list[Request], answers: list[bytes]) -> None:
        """The empty transaction is answered. If it failed, the log's time is early, but never wrong."""
        for request in requests:
            if not request.done:
                request.expiry_by = ExpiryBy.CLOCK if answers == [_NO_SPACE] else ExpiryBy.LOG
                self.gathered.append(request)

    def _answer_confirmed(self, wall_ms: int) -> bool:
        room = READS_PER_TURN
        for _ in range(len(self.confirmed)):
            read_index, requests = self.confirmed.popleft()
            if read_index > self._machine.applied_index:
                self.confirmed.append((read_index, requests))
                continue
            while requests:
                request = requests.popleft()
                self._answer(request, wall_ms)
                room -= request.count
                if (requests or self.confirmed) and (room <= 0 or is_slow(request)):
                    # Heartbeats and everybody else come before the rest.
                    if requests:
                        self.confirmed.appendleft((read_index, requests))
                    return True
        return False

    def _answer(self, request: Request, wall_ms: int) -> None:
        machine = self._machine
        if request.expiry_by is None:
            if machine.kv.expiries and any(machine.meets_expired(a, wall_ms) for a in request.commands):
                self._met_expired.append(request)
                return
        elif request.expiry_by is ExpiryBy.LOG:
            wall_ms = machine.at_ms
        replies: list[Reply] = [machine.read(words, wall_ms) for words in request.commands]
        request.answer(replies)

    def advance(self) -> None:
        """Forget what was given up; let the leader answer what this follower's machine cannot answer soon."""
        half_ms = self._requests.hold_ms / 2
        for _ in range(len(self.confirmed)):
            read_index, requests = self.confirmed.popleft()
            waiting = deque([request for request in requests if not request.done])
            if (
                waiting
                and read_index > self._machine.applied_index
                and waiting[0].held_until - half_ms <= self._requests.now
            ):
                self._requests.late_index = max(self._requests.late_index, read_index)
                if self._core.state.role is not Role.LEADER:
                    for request in waiting:
                        if may_pass_on(request):
                            self._requests.hold(request)
                    waiting = deque([request for request in waiting if not may_pass_on(request)])
            if waiting:
                self.confirmed.append((read_index, waiting))
