"""Ensures that every request which this node has accepted gets a reply, and limits the pending requests.

By default, a request's deadline is `timeout_ms` after its arrival. The router extends that deadline, for
example when it forwards the request to the leader. If the caller has set `own_deadline`, that time replaces
both the default and the extended deadline.

Without a leader the request is *held*: it waits in a queue, so that clients see an election as a delay and
not as an error. A request is *given up*, which means that it gets an error reply, when its deadline passes or
the node stops. A queue that still contains such a request drops it later, on seeing that it is `done`.

The *rules version* is the version of the state machine's behavior that all members apply.
"""

from __future__ import annotations

import threading
from collections import deque

from ..application.failures import (
    BUSY,
    DISK_STALLED,
    DISPUTED,
    NEW_DIRECTORY,
    NO_LEADER,
    NOT_A_MEMBER,
    NOT_APPLIED,
    NOT_FOUNDED,
    NOT_TAKEN,
    PAUSED,
    RULES_PENDING,
    STOPPING,
    UNKNOWN_COMMAND,
)
from ..application.replicated import ReplicatedMachine
from ..application.replies import Error
from ..application.request import NEVER, Request
from ..core.state import CoreState
from .interfaces import Poller
from .versions import Versions

RETRY_MS = 20.0  # the pause before a request is sent to the same leader again
# A request that the leader keeps refusing is given up this long before its own deadline. Otherwise its last
# copy could be in flight at the deadline, and the request would end as INDETERMINATE.
LAST_RETRY_MS = 100.0


class Requests:
    """The pending requests of this node. `limit` is the maximum number of commands without a reply.

    It is owned by the worker, the thread that runs the Raft loop, but any thread may call submit() and
    enqueue(). An iteration is one pass of that loop."""

    def __init__(
        self, state: CoreState, machine: ReplicatedMachine, versions: Versions, poller: Poller, limit: int
    ) -> None:
        self.now = state.now  # the monotonic time of this iteration, in ms
        self.submitted: list[Request] = []  # requests from other threads that the worker has not accepted yet
        self.late_index = 0  # the highest read index for which a read has waited too long: see `behind`
        self.is_disputed = False  # reads and writes wait, because the state may be wrong: see digests.py
        self._state = state
        self._machine = machine
        self.versions = versions
        self._poller = poller
        self._limit = limit
        self._lock = threading.Lock()  # for `submitted` and `_closed`
        self._closed = False
        # A finished request stays in this queue until it reaches the front, or until pending() is called.
        self._accepted: deque[Request] = deque()
        self._commands = 0  # the number of commands in `_accepted`
        self._counted_ms = -NEVER  # the last iteration in which admit() has called pending()
        self._held: list[Request] = []
        self._held_under: tuple[int, int | None] = (0, None)  # the term and the leader at the last hold()
        self._retry_at = 0.0

    @property
    def timeout_ms(self) -> float:
        """The request timeout: how long a request may wait. It adapts to the cluster's round trips."""
        return self._state.options.request_deadline_ms

    def submit(self, request: Request) -> bool:
        """Queue a request for the next iteration. Any thread may call this.

        Return False if too many requests are queued, or if the node is stopping."""
        if not self.enqueue(request):
            return False
        self._poller.wake()
        return True

    def enqueue(self, request: Request) -> bool:
        """Like submit(), but without waking the worker."""
        with self._lock:
            if self._closed or len(self.submitted) >= self._limit:
                return False
            self.submitted.append(request)
        return True

    def take_submitted(self) -> list[Request]:
        """Return the requests that other threads have submitted since the last call."""
        with self._lock:
            submitted = self.submitted
            self.submitted = []
        return submitted

    def accept(self, request: Request) -> bool:
        """Accept a local client's request and set its deadline. Return False if it has failed with BUSY."""
        if not self.admit(request):
            request.fail(BUSY)
            return False
        request.deadline = request.own_deadline or self.now + self.timeout_ms
        request.held_until = request.deadline
        return True

    def extend_deadline(self, request: Request) -> None:
        """Allow twice the timeout from now for the leader's work, unless the request has an own_deadline."""
        request.deadline = request.own_deadline or self.now + 2 * self.timeout_ms

    def admit(self, request: Request) -> bool:
        """Count a request as pending. Return False if there is no room for it.

        A request that exceeds the limit by itself is admitted if no other request is pending."""
        accepted = self._accepted
        while accepted and accepted[0].done:
            self._commands -= accepted.popleft().count

        if self._commands + request.count > self._limit:
            if self._counted_ms != self.now:  # only once per iteration, to avoid quadratic time
                self._counted_ms = self.now
                self.pending()  # recounts `_commands` without the finished requests
            if self._commands and self._commands + request.count > self._limit:
                return False

        self._commands += request.count
        self._accepted.append(request)
        return True

    def pending(self) -> int:
        """Return the number of accepted commands without a reply, and forget the finished requests."""
        self._accepted = deque([request for request in self._accepted if not request.done])
        self._commands = 0
        for request in self._accepted:
            self._commands += request.count
        return self._commands

    # --- waiting for a leader ---

    def hold(self, request: Request) -> None:
        """Let the request wait for a leader that accepts it. Give it up if it cannot wait."""
        if request.done:
            return
        # A request cannot wait if its time is up, if this node has been removed, or if its sender prefers a
        # quick failure (`is_brief`).
        if request.held_until <= self.now or not self.is_member() or request.is_brief:
            request.give_up(self._refusal(request))
            return

        request.deadline = request.held_until
        if not self._held:  # otherwise each new request would delay the retry of the waiting requests
            self._retry_at = self.now + RETRY_MS
        self._held.append(request)
        self._held_under = (self._state.term, self._state.leader_id)

    def hold_new(self, arrived: list[Request]) -> None:
        """Accept and hold the arrived and the submitted requests, because the worker waits for the disk."""
        for request in arrived + self.take_submitted():
            if self.accept(request):
                self.hold(request)

    def hold_for_rules(self, request: Request) -> None:
        """Let a request wait for the rules version that its commands need (raft/worker/versions.py).

        The wait is worthwhile, because a new leader raises the version soon after its election if all members
        support the newer version."""
        if not request.lacking_rules:  # the first wait of this request: remember the version that is too old
            request.lacking_rules = self.versions.required()
            if request.own_deadline:
                request.held_until = request.own_deadline - LAST_RETRY_MS
            else:  # a long election may have used up its time, so allow at least half a timeout from now
                request.held_until = max(request.held_until, self.now + self.timeout_ms / 2)
        self.hold(request)

    def take_held(self) -> list[Request]:
        """Return the held requests that should be routed again.

        They are due at once if there is a new leader, and after RETRY_MS if the leader is the same."""
        leader_id = self._state.leader_id
        is_same_leader = (self._state.term, leader_id) == self._held_under
        if leader_id is None or (is_same_leader and self.now < self._retry_at):
            return []

        held = self._held
        self._held = []
        return held

    def retry_at_once(self) -> None:
        """Make the held requests due at once, because they have not been sent to the current leader."""
        self._retry_at = 0.0

    def is_member(self) -> bool:
        """Return whether this node is a member. No leader accepts the requests of a removed node."""
        return self._state.committed_configuration.has(self._state.node_id)

    @property
    def behind(self) -> bool:
        """Whether the machine lags: a read has waited too long for an index that is still not applied."""
        return self._machine.applied_index < self.late_index

    # --- giving up ---

    def give_up_late(self) -> bool:
        """Give up the requests whose deadline has passed. Return whether there were any."""
        late = [request for request in self._accepted if not request.done and request.deadline <= self.now]
        for request in late:
            request.give_up(self._refusal(request))
        self._held = [request for request in self._held if not request.done]
        return bool(late)

    def give_up_while_blocked(self, waited_ms: float) -> None:
        """Give up the late requests while the worker has been held in a disk call for `waited_ms`.

        A request without a deadline is late after twice the timeout. The worker may be in the middle of any
        other queue than that of the held requests, so those queues stay unchanged. Their writes may therefore
        still be executed, and fail with INDETERMINATE."""
        held = set(self._held)
        has_waited_long = waited_ms >= 2 * self.timeout_ms
        for request in list(self._accepted):
            is_late = has_waited_long if request.deadline == NEVER else request.deadline <= self.now
            if is_late and not request.done:
                if request.writes and request not in held:
                    request.may_have_run = True
                request.give_up(DISK_STALLED)
        self._held = [request for request in self._held if not request.done]

    def next_deadline(self) -> float:
        """Return the monotonic time at which a request is given up or routed again, or NEVER."""
        retry_at = self._retry_at if self._held and self._state.leader_id is not None else NEVER
        return min([retry_at, *[request.deadline for request in self._accepted if not request.done]])

    def close(self) -> None:
        """Give up all requests and accept no more, because the node stops."""
        with self._lock:
            self._closed = True
        for request in (*self._accepted, *self.take_submitted()):
            request.give_up(STOPPING)

    def _refusal(self, request: Request) -> Error:
        """Return why the request was not executed in time."""
        if not self.is_member():
            return NOT_A_MEMBER
        if self.is_disputed:
            return DISPUTED
        if self._state.leader_id is None and self.versions.outdated_members():
            return PAUSED
        if self._state.awaits_founders():
            return NOT_FOUNDED
        if self._state.leader_id is None:
            return NEW_DIRECTORY if self._state.founded and self._state.is_founding() else NO_LEADER
        if request.lacking_rules:  # the rules version was too old for the request's commands
            # RULES_PENDING means that a retry will help. UNKNOWN_COMMAND means that nodes need an upgrade.
            will_rise = self.versions.of_all_members() > request.lacking_rules
            return RULES_PENDING if will_rise else UNKNOWN_COMMAND
        if self.behind and not request.writes:
            return NOT_APPLIED
        # A leader of the previous release can still run rules below this node's floor.
        return PAUSED if self._machine.is_below_floor and self.versions.outdated_members() else NOT_TAKEN
