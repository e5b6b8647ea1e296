"""The programs that call the methods of a RaftNode or a RaftClient, and the checks of their futures."""

from __future__ import annotations

import itertools
import random
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from super_node.raft.core.configuration import Configuration, decode_configuration
from super_node.raft.state_machine import CommandError, IndeterminateError, NotAppliedError, ResultLostError
from super_node.raft.worker.housekeeping import HOUSEKEEPING_MS
from tests.proof.chaos import linearizability
from tests.proof.chaos.history import FAILED, OK, UNKNOWN, Operation
from tests.proof.simulation.adapter.raft_clients import SimulatedClient
from tests.proof.simulation.adapter.replicas import RAISE, AdapterNode
from tests.proof.simulation.checker import violated
from tests.proof.simulation.workload import Workload

if TYPE_CHECKING:
    from tests.proof.simulation.adapter.simulation import AdapterSimulation

PROPOSE = "propose"
QUERY = "query"
WATCH = "watch"
ADD = "add_member"
REMOVE = "remove_member"
TRANSFER = "transfer_leadership"

RESULT = "result"  # the outcome of a future without an exception

REGISTERS = ("a", "b", "c")
COUNTER = "counter"
TICKET = "ticket"  # a counter whose commands are all equal, so that only their sessions tell them apart
SIGNAL = "signal"  # a counter that changes only after the faults
TIMEOUTS_S = (0.02, 0.2, 1.0, 1.0, 2.0)
MOST_PENDING = 12  # calls on one node, more than it has sessions
ENDLESS_S = 1e6  # the timeout of a watch for SIGNAL

Caller = AdapterNode | SimulatedClient


@dataclass(slots=True, eq=False)
class Call:
    """One call of a method. Its times are by the caller's clock."""

    number: int
    caller: Caller
    method: str
    arguments: tuple[Any, ...]
    deadline_ms: float
    changes_before: int  # how many configurations were committed when it began
    operation: Operation | None = None  # for the linearizability checker
    then: Callable[[Call], None] | None = None  # runs when it ends, or when its process dies
    outcome: str = "no end"  # RESULT, or the name of the exception
    result: Any = None
    seen: Any = None  # the argument of a watch
    is_early: bool = False  # it has ended before its deadline

    def __str__(self) -> str:
        arguments = [repr(argument) for argument in self.arguments]
        if self.method == WATCH:
            arguments.append(f"seen={self.seen!r}")
        called = f"{self.method}({', '.join(arguments)})"
        return f"call {self.number}, {called} on {self.caller.name}: {self.outcome}, {self.result!r}"


class Callers(Workload):
    """Takes the place of the product's clients."""

    def __init__(self, simulation: AdapterSimulation) -> None:
        super().__init__(simulation, simulation.scenario, simulation.machines)
        self.on_end: Callable[[Call], None] | None = None
        self._simulation = simulation
        self._applied_at = simulation.replicas.applied_at
        self._rng = simulation.plan.stream("timeouts")
        self._calls: list[Call] = []
        self._pending: dict[Caller, list[Call]] = {}
        self.signal_watches: list[Call] = []
        self._ended: list[tuple[Call, Future[Any]]] = []  # and not read yet
        self._moments = itertools.count()  # the history's clock, because many things happen in one instant
        self._last_seen: dict[str, Any] = {}  # by key

    # --- beginning ------------------------------------------------------------------------------------

    def act(self, rng: random.Random) -> None:
        """Make a few calls on one node, so that some of them share a Forward."""
        node = self._simulation.any_node(rng)
        if node is not None:
            self.act_on(node, rng)

    def act_on(self, caller: Caller, rng: random.Random) -> None:
        """Make a few calls on that node or client."""
        for _ in range(rng.choice((1, 1, 1, 3))):
            if not self.has_room(caller):
                return
            kind = rng.random()
            key = rng.choice((*REGISTERS, COUNTER))
            if kind < 0.38:
                self.query(caller, key)
            elif kind < 0.52:
                self.watch(caller, key, self._last_seen.get(key))
            else:
                self.propose(caller, *self._draw_command(rng))

    def _draw_command(self, rng: random.Random) -> tuple[str, str, Any]:
        key = rng.choice(REGISTERS)
        value = f"v{self.next_number}"
        commands = (
            (COUNTER, "incr", 1),
            (key, "set", value),
            (key, "ifeq", (self._last_seen.get(key), value)),
            (key, RAISE, None),
        )
        return rng.choices(commands, (4, 3, 2, 1))[0]

    def load(self, node: AdapterNode) -> None:
        """Propose one more command on a leader, and leave room for other calls."""
        if len(self._pending.get(node, ())) < MOST_PENDING - 3:
            self.propose(node, "load", "incr", 1)

    def has_room(self, caller: Caller) -> bool:
        """Return whether the caller is running, and has few pending calls."""
        return caller.is_running and len(self._pending.get(caller, ())) < MOST_PENDING

    def propose(
        self,
        caller: Caller,
        key: str,
        what: str,
        argument: Any,
        then: Callable[[Call], None] | None = None,
    ) -> None:
        """Propose a command of Registers."""
        sent = list(argument) if isinstance(argument, tuple) else argument
        operation = None if what == RAISE else Operation(key, what, argument, began=0)
        self.call(caller, PROPOSE, ([self.next_number, key, what, sent],), operation, then)

    def take_ticket(self, caller: Caller) -> None:
        """Propose a command that equals those of other callers, as each run of a cron job does."""
        self.call(caller, PROPOSE, ([None, TICKET, "incr", 1],), Operation(TICKET, "incr", 1, began=0))

    def query(self, caller: Caller, key: str, then: Callable[[Call], None] | None = None) -> None:
        """Ask for a key's value."""
        self.call(caller, QUERY, (key,), Operation(key, "get", None, began=0), then)

    def watch(self, caller: Caller, key: str, seen: Any, timeout_s: float = 0.0) -> Call:
        """Watch a key. To the linearizability checker, that is a read at some moment within the call."""
        operation = Operation(key, "get", None, began=0)
        return self.call(caller, WATCH, (key,), operation, timeout_s=timeout_s, seen=seen)

    def await_signal(self, caller: Caller) -> None:
        """Begin a watch that only the first change of SIGNAL can end."""
        self.signal_watches.append(self.watch(caller, SIGNAL, None, ENDLESS_S))

    def call(
        self,
        caller: Caller,
        method: str,
        arguments: tuple[Any, ...],
        operation: Operation | None = None,
        then: Callable[[Call], None] | None = None,
        *,
        timeout_s: float = 0.0,
        **keywords: Any,
    ) -> Call:
        """Call a method of a running caller. A node may run an iteration, and crash, before this returns."""
        timeout_s = timeout_s or self._rng.choice(TIMEOUTS_S)
        deadline_ms = caller.monotonic_ms() + timeout_s * 1000
        changes_before = len(self._simulation.checker.configurations)
        call = Call(self.next_number, caller, method, arguments, deadline_ms, changes_before, operation, then)
        call.seen = keywords.get("seen")
        self.next_number += 1
        self._calls.append(call)
        self._pending.setdefault(caller, []).append(call)
        if operation is not None:
            operation.began = next(self._moments)

        future = getattr(caller.handle, method)(*arguments, timeout=timeout_s, **keywords)
        future.add_done_callback(partial(self._note_end, call))
        return call

    # --- ending ---------------------------------------------------------------------------------------

    def _note_end(self, call: Call, future: Future[Any]) -> None:
        """Only record the end, because a future swallows what its callback raises."""
        call.is_early = call.caller.monotonic_ms() < call.deadline_ms
        if call.operation is not None:
            call.operation.ended = next(self._moments)
        self._ended.append((call, future))

    def read_futures(self) -> None:
        """Check the futures that have ended during the last step."""
        while self._ended:
            call, future = self._ended.pop(0)
            error = future.exception()
            call.outcome = RESULT if error is None else type(error).__name__
            call.result = future.result() if error is None else str(error)
            self._count(f"{call.method}: {call.outcome}", call)
            if self.on_end is not None:
                self.on_end(call)

            if error is None:
                self._check_result(call)
            else:
                self._check_error(call, error)
            self._release(call)

    def _count(self, case: str, call: Call) -> None:
        prefix = "client " if isinstance(call.caller, SimulatedClient) else ""
        self._simulation.cases[prefix + case] += 1

    def close(self, client: SimulatedClient) -> None:
        """Close a client, which must end all its futures."""
        client.close()
        self.read_futures()
        self.check_stopped(client)

    def forget(self, node: Caller) -> None:
        """The process has died, so its futures never end."""
        for call in list(self._pending.get(node, ())):
            self._release(call)

    def _release(self, call: Call) -> None:
        pending = self._pending[call.caller]
        if call in pending:
            pending.remove(call)
            if call.then is not None:
                call.then(call)

    def _check_result(self, call: Call) -> None:
        operation = call.operation
        if operation is not None:
            operation.outcome = OK
            operation.result = call.result

        if call.method == PROPOSE and not _takes_ticket(call):
            if operation is None or call.number not in self._applied_at:
                violated(f"a command has a result that no apply has returned: {call}")
            self.written(call.number, self._applied_at[call.number])
        elif call.method == QUERY:
            self._last_seen[call.arguments[0]] = call.result
            if isinstance(call.caller, AdapterNode):
                self.last_read_answered[call.caller.node_id] = call.number
            self.reads_answered += 1
        elif call.method == WATCH:
            self._check_watch(call)
        elif call.method in (ADD, REMOVE):
            since = self._configurations()[call.changes_before :]
            if not any(members.has(call.arguments[0]) == (call.method == ADD) for members in since):
                violated(f"a change of members is acknowledged, but not committed: {call}")

    def _check_watch(self, call: Call) -> None:
        key = call.arguments[0]
        if call.is_early and call.result == call.seen:
            violated(f"a watch ends before its timeout without a change: {call}")
        if key == COUNTER and (call.result or 0) < (call.seen or 0):
            violated(f"a watch returns a value that is older than `seen`: {call}")
        self._count("watches that timed out" if call.result == call.seen else "watches that fired", call)
        self._last_seen[key] = call.result

    def _check_error(self, call: Call, error: BaseException) -> None:
        is_read = call.method in (QUERY, WATCH)
        if isinstance(error, NotAppliedError):
            # A node also refuses a read early once it is no member. A client asks the next leader instead.
            is_open_client = isinstance(call.caller, SimulatedClient) and call.caller.is_running
            if is_read and call.is_early and is_open_client:
                violated(f"a client gives up a read before its timeout: {call}")
            if call.operation is not None:
                call.operation.outcome = FAILED
        elif isinstance(error, CommandError):
            has_raised = call.operation is None and call.number in self._applied_at
            if not has_raised or str(error) != f"LookupError: {call.number}":
                violated(f"a call has an error that no apply has raised: {call}")
        elif isinstance(error, ResultLostError):
            violated(f"a result below the limit is lost: {call}")
        elif not isinstance(error, IndeterminateError) or is_read:
            violated(f"a call has an undocumented error: {call}")

    def check_deadlines(self, node: AdapterNode) -> None:
        """Check that the node's last iteration, which is over, has ended the calls whose time was up."""
        assert node.process is not None
        self._check_pending(node, node.process.now)

    def check_deadlines_of_clients(self) -> None:
        """Check that no client's call is overdue. A simulated client is never blocked."""
        for caller, calls in self._pending.items():
            if calls and isinstance(caller, SimulatedClient):
                self._check_pending(caller, caller.monotonic_ms())

    def _check_pending(self, caller: Caller, now: float) -> None:
        for call in self._pending.get(caller, ()):
            if now > call.deadline_ms + HOUSEKEEPING_MS:
                violated(f"a future outlasts its timeout: {call}")

    def check_stopped(self, caller: Caller) -> None:
        """Check that a node or a client that has ended in order has left no future pending."""
        for call in self._pending.get(caller, ()):
            violated(f"a future outlasts its node or client: {call}")

    def may_still_remove(self) -> bool:
        """Return whether a call of remove_member has no definite outcome, and so may yet take effect."""
        definite = (RESULT, NotAppliedError.__name__)
        return any(call.method == REMOVE and call.outcome not in definite for call in self._calls)

    def is_settled(self) -> bool:
        """Return whether every call from before the end of the faults has ended, also on a cut-off node."""
        pending = itertools.chain.from_iterable(self._pending.values())
        return not any(call.number < self.fresh and call not in self.signal_watches for call in pending)

    # --- the whole history ----------------------------------------------------------------------------

    def check_history(self) -> None:
        """Check what holds only if it holds until the end of the schedule."""
        for call in self._calls:
            is_applied = call.number in self._applied_at
            if is_applied and call.outcome == NotAppliedError.__name__:
                violated(f"a command is applied in spite of NotAppliedError: {call}")
            if is_applied and call.outcome == IndeterminateError.__name__:
                self._count("indeterminate commands applied", call)
        self._check_changes()
        self._check_linearizable()

    def _check_linearizable(self) -> None:
        history: list[Operation] = []
        for call in self._calls:
            operation = call.operation
            # The search must not explain a result by a command that no node has applied.
            may_be_applied = call.number in self._applied_at or _takes_ticket(call)
            if operation is not None and (operation.outcome != UNKNOWN or may_be_applied):
                history.append(operation)

        for verdict in linearizability.check(history):
            if verdict.answer != linearizability.LINEARIZABLE:
                violated(f"the history is not shown to be linearizable: {verdict}")

    def _check_changes(self) -> None:
        """Check that each addition and each removal has its own call that was not refused."""
        allowed: Counter[tuple[str, int]] = Counter()
        for call in self._calls:
            if call.method in (ADD, REMOVE) and call.outcome != NotAppliedError.__name__:
                allowed[call.method, call.arguments[0]] += 1

        for before, after in itertools.pairwise(self._configurations()):
            for node_id in self._simulation.nodes:
                if before.has(node_id) == after.has(node_id):
                    continue
                method = ADD if after.has(node_id) else REMOVE
                self._simulation.cases["members added" if method == ADD else "members removed"] += 1
                allowed[method, node_id] -= 1
                if allowed[method, node_id] < 0:
                    violated(f"{method} of {node_id} takes effect twice, or in spite of NotAppliedError")

    def _configurations(self) -> list[Configuration]:
        """Return the founding configuration, and all that were committed."""
        committed = [decode_configuration(entry.data) for entry in self._simulation.checker.configurations]
        return [self._simulation.scenario.configuration, *committed]


def _takes_ticket(call: Call) -> bool:
    return call.operation is not None and call.operation.key == TICKET
