"""Helpers for the tests in which a bench's node takes snapshots."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.raft.worker.child import Child, ChildResult, Outcome
from tests.raft.worker.runtime_support import Bench

ASK = [b"SNAPSHOT"]
DONE = Outcome(ChildResult.DONE, "", 0.1)


def until(bench: Bench, condition: Callable[[], bool], after_ms: float = 1.0) -> None:
    """Turn until it is so. A child takes real time: it is waited for, so that it costs one turn, not many
    (in which intervals would open and close)."""
    deadline = time.monotonic() + 30
    while not condition():
        child = bench.snapshots.child
        while isinstance(child, Child) and child.poll() is None:
            assert time.monotonic() < deadline
            time.sleep(0.001)
        assert time.monotonic() < deadline
        bench.turn(after_ms=after_ms)


def write(bench: Bench, count: int, size: int = 10) -> None:
    """So many entries with a SET each."""
    for _ in range(count):
        number = bench.machine.applied_index
        bench.ask([b"SET", b"key %d" % number, b"%d" % (number % 10) * size])
        bench.turn()


def take(bench: Bench, command: list[bytes] = ASK) -> int:
    """Request a snapshot, wait for it, and return its index."""
    waiter = bench.submit(command)
    until(bench, lambda: waiter.answer is not None, after_ms=25)
    assert waiter.answer == b"+OK\r\n"
    return bench.snapshots.index


class Script:
    """Stands in for take_snapshot: children that end as the test says, and leave half a file behind."""

    def __init__(self) -> None:
        self.begun: list[int] = []
        self.configurations: list[bytes] = []
        self.outcome: Outcome | None = None
        self.error: OSError | None = None
        self.check: Callable[[], None] = lambda: None

    def __call__(self, machine: ReplicatedMachine, store: SnapshotStore, configuration: bytes) -> Child:
        self.check()
        if self.error is not None:
            raise self.error
        self.begun.append(machine.applied_index)
        self.configurations.append(configuration)
        script = self

        class Child:
            def __init__(self) -> None:
                self._writer = store.writer(machine.applied_index, machine.applied_term, configuration)
                self._data = list(machine.dump())
                self._writer.write(self._data[0])

            def poll(self) -> Outcome | None:
                if script.outcome is not None and script.outcome.result is ChildResult.DONE:
                    latest = store.latest()
                    for piece in self._data[1:]:
                        self._writer.write(piece)
                    self._writer.commit()
                    store._latest = latest  # a child's own copy of the store knows; the parent's does not
                return script.outcome

            def cancel(self) -> Outcome:
                return Outcome(ChildResult.CANCELLED, "cancelled", 0.0)

        child: Any = Child()
        return child
