"""Every request that this node has taken and not answered yet: their number is limited, none is forgotten.

A request has hold_ms from its arrival; a part that may need longer moves the deadline. Without a
leader it is held meanwhile, so that an election is a pause and not an error. What nobody has answered by its
deadline, or when the node stops, is given up here; its holder then drops it.
"""

from __future__ import annotations

import threading
from collections import deque

from super_node.clients.request import BUSY, NEVER, BriefRead, Request
from super_node.commands import Error
from super_node.machine.machine import Machine
from super_node.raft.core.state import CoreState
from super_node.raft.worker.interfaces import Network
from super_node.runtime.rules import FIRST

NO_LEADER = Error("CLUSTERDOWN no leader is known and none was elected in time; the command was not executed")
NOT_TAKEN = Error("CLUSTERDOWN the leader did not take the command in time; it was not executed")
NOT_APPLIED = Error(
    "CLUSTERDOWN this node still has to apply its log, ask another one; the command was not executed"
)
NOT_LEADER = Error("CLUSTERDOWN this node is not the leader any more; the command was not executed")
NOT_A_MEMBER = Error("CLUSTERDOWN this node is not a member of the cluster; the command was not executed")
NO_SPACE = Error(
    "CLUSTERDOWN the disk of the leader, or of a majority of the nodes, is full; the command was not executed"
)
STOPPING = Error("CLUSTERDOWN this node is shutting down; the command was not executed")
UNKNOWN_COMMAND = Error(
    "ERR the cluster does not know a command yet that this node knows: update the nodes that run an older "
    "release, and start those that are down. Nothing was executed"
)
RULES_PENDING = Error(
    "CLUSTERDOWN the cluster is starting, and takes this command once all members have connected and agreed "
    "on a rules version; the command was not executed"
)
STARTING_MS = 30_000.0  # how long the other nodes of a new cluster may take to start
RETRY_MS = 20.0  # before anything is offered to the same leader again


class Requests:
    """Owned by the worker, but for submit(). limit: of commands that are not answered yet.

    now: of this turn, monotonic ms. submitted: by other threads, and not taken yet. late_index: the latest
    read index that the machine did not reach in time.
    """

    def __init__(self, state: CoreState, machine: Machine, limit: int, network: Network) -> None:
        self.now = self._started_ms = state.now
        self.submitted: list[Request] = []
        self.late_index = 0
        self._state = state
        self._machine = machine
        self._limit = limit
        self._network = network
        self._lock = threading.Lock()  # for `submitted` and `_closed`
        self._closed = False
        self._taken: deque[Request] = deque()  # an answered one stays until it is the first, or is counted
        self._commands = 0  # of those
        self._counted_ms = -NEVER
        self._held: list[Request] = []
        self._held_under: tuple[int, int | None] = (0, None)  # the term and leader that did not take them
        self._retry_at = 0.0

    @property
    def hold_ms(self) -> float:
        """The request deadline that is in force."""
        return self._state.options.request_deadline_ms

    def submit(self, request: Request) -> bool:
        """Has the worker take a request in its next turn. Any thread. False: too many wait, or the node
        stops."""
        with self._lock:
            if self._closed or len(self.submitted) >= self._limit:
                return False
            self.submitted.append(request)
        self._network.poller.wake()
        return True

    def take_submitted(self) -> list[Request]:
        """What other threads have submitted since the last call."""
        with self._lock:
            submitted, self.submitted = self.submitted, []
        return submitted

    def take(self, request: Request, *, forwarded: bool = False) -> bool:
        """False: too much is pending, and it was answered BUSY. One request may be larger than the limit, but
        alone. forwarded: another node has sent it; its clients wait there, so it is not held here."""
        taken = self._taken
        while taken and taken[0].done:
            self._commands -= taken.popleft().count
        if self._commands + request.count > self._limit:
            if self._counted_ms != self.now:  # once a turn, or a crowd would cost its square
                self._counted_ms = self.now
                self.pending()
            if self._commands and self._commands + request.count > self._limit:
                request.fail(BUSY)
                return False
        self._commands += request.count
        self._taken.append(request)
        if not forwarded:
            request.held_until = request.deadline = self.now + self.hold_ms
        return True

    def pending(self) -> int:
        """Counts the commands that are taken and not answered."""
        self._taken = deque([request for request in self._taken if not request.done])
        self._commands = 0
        for request in self._taken:
            self._commands += request.count
        return self._commands

    # --- waiting for a leader ---

    def hold(self, request: Request) -> None:
        """Lets the request wait for a leader that takes it, if it has time left."""
        if request.done:
            return
        if request.held_until <= self.now or not self.belongs() or isinstance(request, BriefRead):
            request.give_up(self._refusal(request))
            return
        request.deadline = request.held_until
        if not self._held:  # else whoever comes would put off those who wait already
            self._retry_at = self.now + RETRY_MS
        self._held.append(request)
        self._held_under = (self._state.term, self._state.leader_id)

    def hold_for_rules(self, request: Request) -> None:
        """Let a request wait for the rules version of its commands, which a new leader raises soon."""
        if not request.lacking_rules:
            request.lacking_rules = self._machine.rules
            request.held_until = max(request.held_until, self.now + self.hold_ms / 2)  # after a long election
        self.hold(request)

    def _rules_will_rise(self) -> bool:
        """Return whether the rules version will rise without an upgrade or a start by the operator."""
        state, rules = self._state, self._machine.rules
        supported = [self._network.newest_rules(peer) for peer in state.configuration.peers(state.node_id)]
        if rules == FIRST and self.now - self._started_ms < STARTING_MS:
            supported = [newest for newest in supported if newest]  # 0: not connected
        return min([self._machine.newest_rules, *supported]) > rules

    def take_held(self) -> list[Request]:
        """What is to be tried again: at once with a new leader, after a moment with one that did not take
        it."""
        under = (self._state.term, self._state.leader_id)
        if under[1] is None or (self.now < self._retry_at and under == self._held_under):
            return []
        held, self._held = self._held, []
        return held

    def retry_at_once(self) -> None:
        """What is held was not offered to the leader that is known now."""
        self._retry_at = 0.0

    def belongs(self) -> bool:
        """Whether some leader will take what waits here: none does of a node that was removed."""
        return self._state.committed_configuration.has(self._state.node_id)

    @property
    def behind(self) -> bool:
        """Whether the machine still has to reach a read index that it did not reach in time."""
        return self._machine.applied_index < self.late_index

    def _refusal(self, request: Request) -> Error:
        """Why the request was not carried out in time."""
        if not self.belongs():
            return NOT_A_MEMBER
        if self._state.leader_id is None:
            return NO_LEADER
        if request.lacking_rules:
            has_risen = self._machine.rules > request.lacking_rules
            return RULES_PENDING if has_risen or self._rules_will_rise() else UNKNOWN_COMMAND
        return NOT_APPLIED if self.behind and not request.writes else NOT_TAKEN

    # --- giving up ---

    def give_up_late(self) -> bool:
        """Gives up what was not answered in time. Returns whether there was any."""
        late = [request for request in self._taken if not request.done and request.deadline <= self.now]
        for request in late:
            request.give_up(self._refusal(request))
        self._held = [request for request in self._held if not request.done]
        return bool(late)

    def next_deadline(self) -> float:
        """Monotonic ms: when one is given up or tried again. Infinity if nothing is pending."""
        retry = self._retry_at if self._held and self._state.leader_id is not None else NEVER
        return min([retry, *[request.deadline for request in self._taken if not request.done]])

    def close(self) -> None:
        """The node stops: every client hears so, and nothing more is submitted."""
        with self._lock:
            self._closed = True
        for request in (*self._taken, *self.take_submitted()):
            request.give_up(STOPPING)
