"""Long entries and large results take several iterations of the loop, and nothing sees a half of them."""

from __future__ import annotations

import threading
from collections import Counter
from dataclasses import dataclass
from typing import Any

import pytest

from super_node.raft import CommandError, RaftClient, RaftNode, StateMachine
from super_node.raft.values.pace import STEP_VALUES
from super_node.raft.worker.steps import STEP_MS
from tests.raft.adapter.support import PATIENT_S, Nodes, SkippingClock, write
from tests.support.loop import loop_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

LONG_S = 3600.0  # a timeout that the skipping clock does not reach


class Slow(StateMachine):
    """Counts its commands. A true command takes longer than a step."""

    def __init__(self, clock: SkippingClock) -> None:
        self.count = 0
        self.node: RaftNode | None = None
        self.by_iteration: Counter[float] = Counter()
        self.by_entry: Counter[int] = Counter()
        self.count_after: dict[int, int] = {}  # by entry
        self.seen_counts: list[int] = []  # by query() and snapshot()
        self._clock = clock

    def apply(self, command: Any) -> Any:
        self.count += 1
        if command:
            self._clock.skipped_ms += STEP_MS + 1
        if self.node is not None:
            loop = loop_of(self.node)
            self.count_after[loop.machine.applied_index] = self.count
            self.by_entry[loop.machine.applied_index] += command
            self.by_iteration[loop.now] += command
        return self.count

    def query(self, question: Any) -> Any:
        return self.snapshot()[0]

    def snapshot(self) -> Any:
        self.seen_counts.append(self.count)
        return [self.count]

    def restore(self, state: Any) -> None:
        (self.count,) = state


def propose_together(node: RaftNode, commands: list[Any]) -> list[Any]:
    """Propose from the worker, so that the commands share an entry if their weight allows it."""
    futures: list[Any] = []

    def propose(_now: float) -> None:
        loop_of(node).application.calls.command_weight.value = 1  # as after quick commands
        futures.extend([node.propose(command, timeout=LONG_S) for command in commands])

    loop_of(node).post(propose)
    eventually(lambda: futures, "the proposals")
    return futures


def test_a_long_entry_is_applied_in_steps_and_is_seen_only_whole(nodes: Nodes) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    clock = SkippingClock()
    machine = Slow(clock)
    node = nodes.start_alone(machine, clock=clock)
    machine.node = node
    write(node, False)
    watch = node.watch(None, seen=1, timeout=LONG_S)

    futures = propose_together(node, [True] * 300)
    while not futures[-1].done():
        node.query(None, timeout=LONG_S).result()

    assert [future.result() for future in futures] == list(range(2, 302))
    assert watch.result() == 301
    assert max(machine.by_entry.values()) == 300
    assert max(machine.by_iteration.values()) == 1
    assert set(machine.seen_counts) <= {0, 1, 301}


def test_a_replay_completes_a_long_entry(nodes: Nodes) -> None:
    clock = SkippingClock()
    node = nodes.start_alone(Slow(clock), clock=clock)
    write(node, False)
    propose_together(node, [True] * 5)[-1].result()
    nodes.stop(1)

    machine = Slow(clock)
    RaftNode(1, settings=nodes.settings(), machine=machine, clock=clock).replay()
    assert machine.count == 6


def test_endless_long_entries_starve_neither_reads_nor_snapshots(nodes: Nodes) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 5}
    clock = SkippingClock()
    node = nodes.start_alone(Slow(clock), clock=clock)
    write(node, False)
    has_enough = threading.Event()

    def propose_more(_future: object = None) -> None:
        if not has_enough.is_set():
            loop_of(node).application.calls.command_weight.value = 1
            node.propose(True, timeout=LONG_S)
            node.propose(True, timeout=LONG_S).add_done_callback(propose_more)

    for _ in range(4):
        propose_more()
    try:
        eventually(lambda: node.status().snapshot_index, "a snapshot")
        assert node.query(None, timeout=LONG_S).result(PATIENT_S) > 1
    finally:
        has_enough.set()


threads_of_rows: set[str] = set()


@dataclass
class Row:
    number: int

    def __post_init__(self) -> None:
        if self.number == STEP_VALUES:  # no quick pass gets this far
            threads_of_rows.add(threading.current_thread().name)


class TooManyError(Exception):
    pass


class Rows(StateMachine[str, str, list[int]], errors=(TooManyError,)):
    def __init__(self) -> None:
        self.rows = [Row(number) for number in range(2 * STEP_VALUES)]
        self.visits = 0

    def apply(self, command: str) -> list[Row] | int:
        self.visits += 1
        return self.query(command)

    def query(self, question: str) -> list[Row] | int:
        if question == "error":
            raise TooManyError(self.rows)
        if question == "huge":
            return [Row("x" * 2**20)] * 100_000  # type: ignore[arg-type]
        return self.rows if question == "rows" else self.visits

    def snapshot(self) -> list[int]:
        return [self.visits]

    def restore(self, state: list[int]) -> None:
        (self.visits,) = state


@pytest.mark.parametrize("through", ["node", "client"])
def test_large_results_arrive_whole_and_are_not_decoded_by_the_worker(nodes: Nodes, through: str) -> None:
    machine = Rows()
    node = nodes.start_alone(machine)
    caller: RaftNode | RaftClient = node if through == "node" else nodes.client(Rows)
    threads_of_rows.clear()

    for call in (caller.propose, caller.query):
        assert call("rows", timeout=PATIENT_S).result() == machine.rows
        assert call("error", timeout=PATIENT_S).exception().args == (machine.rows,)
    assert caller.watch("rows", seen=[], timeout=PATIENT_S).result() == machine.rows
    assert threads_of_rows == {"decode" if through == "node" else "raft-client"}


def test_the_loop_runs_but_applies_nothing_while_a_result_is_encoded(nodes: Nodes) -> None:
    has_begun = threading.Event()
    may_end = threading.Event()

    class Waiting:
        """Stands in for the field of the last row."""

        def __get__(self, row: object, _owner: type) -> int:
            if row is machine.rows[-1]:
                has_begun.set()
                may_end.wait(PATIENT_S)
            return int(vars(row)["number"])

        def __set__(self, row: object, number: int) -> None:
            vars(row)["number"] = number

    machine = Rows()
    node = nodes.start_alone(machine)
    write(node, "visit")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Row, "number", Waiting(), raising=False)
        rows = node.query("rows", timeout=PATIENT_S)
        assert has_begun.wait(PATIENT_S)
        visit = node.propose("visit", timeout=PATIENT_S)
        eventually(lambda: node.status().commit_index > node.status().applied_index, "the commit")
        assert machine.visits == 1

        may_end.set()
        assert (len(rows.result()), visit.result()) == (len(machine.rows), 2)


def test_writes_end_in_order_although_a_result_is_large(nodes: Nodes) -> None:
    node = nodes.start_alone(Rows())
    write(node, "visit")
    small, large, later = propose_together(node, ["visit", "rows", "visit"])
    assert later.result() == 4
    assert small.done() and large.done()


def test_a_result_above_a_clients_limit_is_not_encoded(nodes: Nodes) -> None:
    nodes.start_alone(Rows())
    with pytest.raises(CommandError, match="exceeds 8 MiB"):
        nodes.client(Rows).query("huge", timeout=PATIENT_S).result()  # 100 GiB


def test_without_a_further_thread_the_worker_does_the_work(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_thread: object) -> None:
        raise RuntimeError("can't start new thread")

    machine = Rows()
    node = nodes.start_alone(machine)
    write(node, "visit")
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        assert write(node, "rows") == machine.rows
