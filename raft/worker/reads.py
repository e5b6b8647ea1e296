"""Serves linearizable reads on any node (ReadIndex, thesis 6.4).

A request waits for a read index, and then waits until the state machine has applied that index. A follower
that was restarted or unreachable may need seconds to catch up. A read that has waited for half of the request
timeout is therefore forwarded to the leader instead, if the application allows that. New reads are then
forwarded at once, until the state machine has applied the index for which that read waited.
"""

from __future__ import annotations

import itertools
from collections import deque

from ..application.application import Application
from ..application.replicated import ReplicatedMachine
from ..application.request import Request
from ..core.core import RaftCore
from ..core.state import Role
from .clock import Clock
from .requests import Requests

# One iteration of the Raft loop stops serving reads after this many commands, or after one slow request.
READS_PER_ITERATION = 512


class Reads:
    """The reads that wait for a read index or for the state machine. Owned by the Raft loop's thread."""

    def __init__(
        self,
        core: RaftCore,
        machine: ReplicatedMachine,
        application: Application,
        requests: Requests,
        clock: Clock,
        first_request_id: int,
    ) -> None:
        self.gathered: deque[Request] = deque()  # the requests for the next read index
        self.confirmed: deque[tuple[int, deque[Request]]] = deque()  # each read index with its requests
        self._unconfirmed: dict[int, deque[Request]] = {}  # requests that await a read index, by request id
        self._core = core
        self._machine = machine
        self._application = application
        self._requests = requests
        self._clock = clock
        self._ids = itertools.count(first_request_id)

    def gather(self, request: Request) -> None:
        """Queue a request for the next read index."""
        if request.is_brief:  # its sender can do without the result, and prefers a quick failure
            request.deadline = self._requests.now + self._requests.timeout_ms / 4
        self.gathered.append(request)

    def repeat(self, request: Request) -> None:
        """Queue a request again, because Application.read needs a newer read index. Its deadline stays."""
        self.gathered.append(request)

    def flush(self, now: float) -> None:
        """Ask the core for one read index for all gathered requests."""
        if self._core.state.options.lease_reads:
            # The lease must hold at a moment after all these reads arrived (thesis 6.4.1). `now` is the start
            # of the iteration, and another thread may have submitted a read after that, even after a long
            # stall of this process. The lease is therefore checked against the current time.
            self._core.check_lease(self._clock.monotonic_ms())

        request_id = next(self._ids)
        self._unconfirmed[request_id] = self.gathered
        self.gathered = deque()
        self._core.read(request_id, now)

    def take_indexes(self, ready: list[tuple[int, int]], failed: list[int]) -> None:
        """Record the core's results of flush(). `ready` has pairs of a request id and its read index.

        The reads in `failed` are routed again, because their leader was replaced or did not respond."""
        for request_id, read_index in ready:
            requests = self._unconfirmed.pop(request_id, None)
            if requests is not None:
                self.confirmed.append((read_index, requests))
        for request_id in failed:
            for request in self._unconfirmed.pop(request_id, ()):
                self._requests.hold(request)

    def serve(self, at_ms: int) -> bool:
        """Serve the reads whose index is applied. Return whether some are left for the next iteration."""
        if self._requests.is_disputed or self._machine.is_below_floor or self._machine.is_busy:
            return False

        budget = READS_PER_ITERATION
        for _ in range(len(self.confirmed)):
            read_index, requests = self.confirmed.popleft()
            if read_index > self._machine.applied_index:
                self.confirmed.append((read_index, requests))
                continue

            while requests:
                request = requests.popleft()
                self._application.read(request, at_ms)
                budget -= request.count
                if (requests or self.confirmed) and (budget <= 0 or request.is_slow()):
                    # Heartbeats and other clients come before the remaining reads.
                    if requests:
                        self.confirmed.appendleft((read_index, requests))
                    return True
        return False

    def advance(self) -> None:
        """Drop the reads that have timed out, and forward the reads that this node cannot serve in time."""
        for _ in range(len(self.confirmed)):
            read_index, requests = self.confirmed.popleft()
            waiting = deque([request for request in requests if not request.done])
            if waiting and self._is_late(read_index, waiting[0]):
                # Until this index is applied, the router forwards new reads without letting them wait here.
                self._requests.late_index = max(self._requests.late_index, read_index)
                if self._core.state.role is not Role.LEADER:
                    waiting = self._forward_to_leader(waiting)
            if waiting:
                self.confirmed.append((read_index, waiting))

    def _is_late(self, read_index: int, request: Request) -> bool:
        # `held_until` is the request's original deadline, normally one timeout after its arrival.
        has_used_half = request.held_until - self._requests.timeout_ms / 2 <= self._requests.now
        return has_used_half and read_index > self._machine.applied_index

    def _forward_to_leader(self, requests: deque[Request]) -> deque[Request]:
        """Hand the reads that may be forwarded back to the router. Return the other reads.

        hold() queues a read to be routed again. The router then sees `late_index`, and forwards the read."""
        remaining: deque[Request] = deque()
        for request in requests:
            if request.may_forward_reads():
                self._requests.hold(request)
            else:
                remaining.append(request)
        return remaining
