"""The programs that call RaftNode.propose and the other methods, and the checks of what their futures say."""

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
from super_node.raft.state_machine import CommandError, IndeterminateError, NotAppliedError
from super_node.raft.worker.housekeeping import HOUSEKEEPING_MS
from tests.proof.chaos import linearizability
from tests.proof.chaos.history import FAILED, OK, UNKNOWN, Operation
from tests.proof.simulation.adapter.replicas import RAISE
from tests.proof.simulation.checker import violated
from tests.proof.simulation.process import SimulatedNode
from tests.proof.simulation.workload import Workload

if TYPE_CHECKING:
    from tests.proof.simulation.adapter.simulation import AdapterSimulation

PROPOSE = "propose"
QUERY = "query"
ADD = "add_member"
REMOVE = "remove_member"
TRANSFER = "transfer_leadership"

RESULT = "result"  # the outcome of a future without an exception

REGISTERS = ("a", "b", "c")
COUNTER = "counter"
TIMEOUTS_S = (0.02, 0.2, 1.0, 1.0, 2.0)
MOST_PENDING = 12  # calls on one node, more than it has sessions


@dataclass(slots=True, eq=False)
class Call:
    """One call of a RaftNode's method. `deadline_ms` is by the node's clock."""

    number: int
    node: SimulatedNode
    method: str
    arguments: tuple[Any, ...]
    deadline_ms: float
    changes_before: int  # how many configurations were committed when it began
    operation: Operation | None = None  # for the linearizability checker
    then: Callable[[Call], None] | None = None  # runs when it ends, or when its process dies
    outcome: str = "no end"  # RESULT, or the name of the exception
    result: Any = None

    def __str__(self) -> str:
        called = f"{self.method}({', '.join(map(repr, self.arguments))})"
        return f"call {self.number}, {called} on node {self.node.node_id}: {self.outcome}, {self.result!r}"


class Callers(Workload):
    """Takes the place of the product's clients."""

    def __init__(self, simulation: AdapterSimulation) -> None:
        super().__init__(simulation, simulation.scenario, simulation.machines)
        self.on_end: Callable[[Call], None] | None = None
        self._simulation = simulation
        self._applied_at = simulation.replicas.applied_at
        self._rng = simulation.plan.stream("timeouts")
        self._calls: list[Call] = []
        self._pending: dict[int, list[Call]] = {}  # by node
        self._ended: list[tuple[Call, Future[Any]]] = []  # and not read yet
        self._moments = itertools.count()  # the history's clock, because many things happen in one instant
        self._last_seen: dict[str, Any] = {}  # by key

    # --- beginning ------------------------------------------------------------------------------------

    def act(self, rng: random.Random) -> None:
        """Make a few calls on one node, so that some of them share a Forward."""
        node = self._simulation.any_node(rng)
        if node is None:
            return
        for _ in range(rng.choice((1, 1, 1, 3))):
            if not self.has_room(node):
                return
            if rng.random() < 0.45:
                self.query(node, rng.choice((*REGISTERS, COUNTER)))
            else:
                self.propose(node, *self._draw_command(rng))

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

    def load(self, node: SimulatedNode) -> None:
        """Propose one more command on a leader, and leave room for other calls."""
        if len(self._pending.get(node.node_id, ())) < MOST_PENDING - 3:
            self.propose(node, "load", "incr", 1)

    def has_room(self, node: SimulatedNode) -> bool:
        """Return whether the node is up, and has few pending calls."""
        return node.process is not None and len(self._pending.get(node.node_id, ())) < MOST_PENDING

    def propose(
        self,
        node: SimulatedNode,
        key: str,
        what: str,
        argument: Any,
        then: Callable[[Call], None] | None = None,
    ) -> None:
        """Propose a command of Registers."""
        sent = list(argument) if isinstance(argument, tuple) else argument
        operation = None if what == RAISE else Operation(key, what, argument, began=0)
        self.call(node, PROPOSE, ([self.next_number, key, what, sent],), operation, then)

    def query(self, node: SimulatedNode, key: str) -> None:
        """Ask for a key's value."""
        self.call(node, QUERY, (key,), Operation(key, "get", None, began=0))

    def call(
        self,
        node: SimulatedNode,
        method: str,
        arguments: tuple[Any, ...],
        operation: Operation | None = None,
        then: Callable[[Call], None] | None = None,
    ) -> None:
        """Call a method of a node that is up. The node may run an iteration, and crash, before it returns."""
        timeout_s = self._rng.choice(TIMEOUTS_S)
        deadline_ms = node.outside.monotonic_ms() + timeout_s * 1000
        changes_before = len(self._simulation.checker.configurations)
        call = Call(self.next_number, node, method, arguments, deadline_ms, changes_before, operation, then)
        self.next_number += 1
        self._calls.append(call)
        self._pending.setdefault(node.node_id, []).append(call)
        if operation is not None:
            operation.began = next(self._moments)

        future = getattr(node.process.node, method)(*arguments, timeout=timeout_s)
        future.add_done_callback(partial(self._note_end, call))

    # --- ending ---------------------------------------------------------------------------------------

    def _note_end(self, call: Call, future: Future[Any]) -> None:
        """Only record the end, because a future swallows what its callback raises."""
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
            self._simulation.cases[f"{call.method}: {call.outcome}"] += 1
            if self.on_end is not None:
                self.on_end(call)

            if error is None:
                self._check_result(call)
            else:
                self._check_error(call, error)
            self._release(call)

    def forget(self, node: SimulatedNode) -> None:
        """The process has died, so its futures never end."""
        for call in list(self._pending.get(node.node_id, ())):
            self._release(call)

    def _release(self, call: Call) -> None:
        pending = self._pending[call.node.node_id]
        if call in pending:
            pending.remove(call)
            if call.then is not None:
                call.then(call)

    def _check_result(self, call: Call) -> None:
        operation = call.operation
        if operation is not None:
            operation.outcome = OK
            operation.result = call.result

        if call.method == PROPOSE:
            if operation is None or call.number not in self._applied_at:
                violated(f"a command has a result that no apply has returned: {call}")
            self.written(call.number, self._applied_at[call.number])
        elif call.method == QUERY:
            self._last_seen[call.arguments[0]] = call.result
            self.last_read_answered[call.node.node_id] = call.number
            self.reads_answered += 1
        elif call.method in (ADD, REMOVE):
            since = self._configurations()[call.changes_before :]
            if not any(members.has(call.arguments[0]) == (call.method == ADD) for members in since):
                violated(f"a change of members is acknowledged, but not committed: {call}")

    def _check_error(self, call: Call, error: BaseException) -> None:
        if isinstance(error, NotAppliedError):
            if call.operation is not None:
                call.operation.outcome = FAILED
        elif isinstance(error, CommandError):
            has_raised = call.operation is None and call.number in self._applied_at
            if not has_raised or str(error) != f"LookupError: {call.number}":
                violated(f"a call has an error that no apply has raised: {call}")
        elif not isinstance(error, IndeterminateError) or call.method == QUERY:
            violated(f"a call has an undocumented error: {call}")

    def check_deadlines(self, node: SimulatedNode) -> None:
        """Check that the node's last iteration, which is over, has ended the calls whose time was up."""
        assert node.process is not None
        for call in self._pending.get(node.node_id, ()):
            if node.process.now > call.deadline_ms + HOUSEKEEPING_MS:
                violated(f"a future outlasts its timeout: {call}")

    def check_stopped(self, node: SimulatedNode) -> None:
        """Check that a worker that has ended in order has left no future pending."""
        for call in self._pending.get(node.node_id, ()):
            violated(f"a future outlasts its node: {call}")

    def may_still_remove(self) -> bool:
        """Return whether a call of remove_member has no definite outcome, and so may yet take effect."""
        definite = (RESULT, NotAppliedError.__name__)
        return any(call.method == REMOVE and call.outcome not in definite for call in self._calls)

    def is_settled(self) -> bool:
        """Return whether every call from before the end of the faults has ended, also on a cut-off node."""
        return not any(calls and calls[0].number < self.fresh for calls in self._pending.values())

    # --- the whole history ----------------------------------------------------------------------------

    def check_history(self) -> None:
        """Check what holds only if it holds until the end of the schedule."""
        for call in self._calls:
            is_applied = call.number in self._applied_at
            if is_applied and call.outcome == NotAppliedError.__name__:
                violated(f"a command is applied in spite of NotAppliedError: {call}")
            if is_applied and call.outcome == IndeterminateError.__name__:
                self._simulation.cases["indeterminate commands applied"] += 1
        self._check_changes()
        self._check_linearizable()

    def _check_linearizable(self) -> None:
        history: list[Operation] = []
        for call in self._calls:
            operation = call.operation
            # The search must not explain a result by a command that no node has applied.
            if operation is not None and (operation.outcome != UNKNOWN or call.number in self._applied_at):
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
