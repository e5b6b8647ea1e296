"""watch(), on a node and on a client."""

from __future__ import annotations

import time
from typing import Any

import pytest

from super_node.raft import CommandError, NotAppliedError, RaftClient, RaftNode, StateMachine
from super_node.raft.application.request import NEVER
from super_node.raft.calls.channel import Channel
from super_node.raft.calls.client_messages import REPORT, Reply
from super_node.raft.client.dispatcher import IDLE_PROBE_MS
from super_node.raft.node import report_of
from super_node.raft.worker.steps import STEP_MS
from tests.raft.adapter.support import PATIENT_S, Nodes, SkippingClock, write
from tests.support.loop import loop_of
from tests.support.waiting import eventually

Caller = RaftNode | RaftClient


class Values(StateMachine):
    """A command is a dict of new values, and a question is a key."""

    def __init__(self) -> None:
        self.values: dict[str, Any] = {"a": 0, "b": 0}
        self.questions = 0

    def apply(self, command: Any) -> None:
        self.values = {key: value for key, value in (self.values | command).items() if value is not None}

    def query(self, question: Any) -> Any:
        self.questions += 1
        return self.values[question]

    def snapshot(self) -> Any:
        return self.values

    def restore(self, state: Any) -> None:
        self.values = state


@pytest.fixture
def machine() -> Values:
    return Values()


@pytest.fixture(params=["node", "client"])
def caller(request: pytest.FixtureRequest, nodes: Nodes, machine: Values) -> Caller:
    node = nodes.start_alone(machine)
    caller = node if request.param == "node" else nodes.client()
    write(caller, {})
    return caller


def waiting(nodes: Nodes, count: int) -> None:
    eventually(lambda: report_of(nodes[1]).watches == count, f"{count} waiting watches")


def test_a_watch_ends_only_when_its_own_value_differs(nodes: Nodes, caller: Caller) -> None:
    assert caller.watch("a", seen="anything else").result() == 0

    watch = caller.watch("a", seen=0)
    waiting(nodes, 1)
    write(caller, {"b": 1})
    write(caller, {"a": 0.0})  # another encoding of an equal value
    waiting(nodes, 1)
    assert not watch.done()

    write(caller, {"a": 7})
    assert watch.result() == 7
    waiting(nodes, 0)


@pytest.mark.slow
def test_at_its_timeout_a_watch_has_the_unchanged_value(nodes: Nodes, caller: Caller) -> None:
    eventually(lambda: caller.watch("a", seen=0, timeout=0.05).exception() is None)
    assert caller.watch("a", seen=0, timeout=0.5).result() == 0
    waiting(nodes, 0)


def test_an_error_of_the_query_ends_the_watch(nodes: Nodes, caller: Caller) -> None:
    watch = caller.watch("a", seen=0)
    waiting(nodes, 1)
    write(caller, {"a": None})
    with pytest.raises(CommandError, match="KeyError"):
        watch.result()


@pytest.mark.parametrize("through", ["node", "client"])
def test_one_slow_query_serves_all_watches_of_a_question(nodes: Nodes, through: str) -> None:
    class SlowValues(Values):
        def query(self, question: Any) -> Any:
            clock.skipped_ms += STEP_MS + 5
            return super().query(question)

    clock = SkippingClock()
    machine = SlowValues()
    node = nodes.start_alone(machine, clock=clock)
    caller = node if through == "node" else nodes.client()
    write(caller, {})

    watches = [caller.watch("a", seen=0, timeout=3600) for _ in range(200)]
    waiting(nodes, 200)
    assert machine.questions < 10
    questions = machine.questions
    write(caller, {"a": 1})
    assert {watch.result(PATIENT_S) for watch in watches} == {1}
    assert machine.questions - questions < 5


@pytest.mark.parametrize("value", [0, 1])
def test_a_watch_looks_again_before_its_timeout(
    nodes: Nodes, machine: Values, monkeypatch: pytest.MonkeyPatch, value: int
) -> None:
    monkeypatch.setattr("super_node.raft.calls.calls.LAST_LOOK_MS", 1000_000)
    clock = SkippingClock()
    node = nodes.start_alone(machine, clock=clock)
    write(node, {})
    watch = node.watch("a", seen=0, timeout=2000)
    waiting(nodes, 1)
    loop_of(node).application._watches._pause_until = NEVER  # as behind thousands of slow questions
    write(node, {"a": value})

    questions = machine.questions
    clock.skipped_ms += 1000_000
    eventually(lambda: machine.questions > questions, "the last look")
    if value == 0:
        waiting(nodes, 1)
        clock.skipped_ms += 1000_000
    assert watch.result(PATIENT_S) == value


@pytest.mark.slow
def test_a_watch_that_has_lost_its_majority_does_not_end_with_the_old_value(nodes: Nodes) -> None:
    nodes.size = 2
    clock = SkippingClock()
    node = nodes.start(1, Values(), clock=clock)
    nodes.start(2, Values())
    watch = node.watch("a", seen=0, timeout=3600)
    waiting(nodes, 1)

    nodes.stop(2)
    clock.skipped_ms += 3600_000
    assert isinstance(watch.exception(PATIENT_S), NotAppliedError)


def test_an_idle_watch_costs_no_entry_or_query_and_only_probes(
    nodes: Nodes, machine: Values, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = nodes.start_alone(machine)
    client = nodes.client()
    write(client, {})
    watch = client.watch("a", seen=0)
    waiting(nodes, 1)
    node.query("b").result()  # the node has checked its watches since the last entry
    sent: list[Any] = []
    began_s = time.monotonic()
    monkeypatch.setattr(Channel, "send", lambda _channel, message: sent.append(message) or 0)
    log = loop_of(node).core.state.log
    before = (machine.questions, log.last_index)

    assert not node.wait(0.6)
    assert (machine.questions, log.last_index) == before
    eventually(lambda: node.status().pending_requests == 0)
    assert all(isinstance(message, Reply) or message.command == [REPORT] for message in sent)
    assert len(sent) <= 2 * (1 + (time.monotonic() - began_s) * 1000 / IDLE_PROBE_MS)
    assert not watch.done()


def test_stop_ends_the_watches_of_a_node(nodes: Nodes, machine: Values) -> None:
    watch = nodes.start_alone(machine).watch("a", seen=0, timeout=PATIENT_S)
    waiting(nodes, 1)
    nodes.stop(1)
    assert isinstance(watch.exception(0), NotAppliedError)


@pytest.mark.slow
def test_watches_survive_the_leader(nodes: Nodes) -> None:
    nodes.start_all(Values)
    leader = nodes.leader()
    follower = nodes.follower()
    client = nodes.client()
    watches = [caller.watch("a", seen=0) for caller in (follower, client)]
    eventually(lambda: report_of(leader).watches == report_of(follower).watches == 1)

    nodes.stop(leader.node_id)
    write(client, {"a": 1})
    assert [watch.result() for watch in watches] == [1, 1]


def test_a_slow_callback_does_not_delay_later_watches(nodes: Nodes, machine: Values) -> None:
    clock = SkippingClock()
    node = nodes.start_alone(machine, clock=clock)
    first = node.watch("a", seen=0, timeout=PATIENT_S)
    first.add_done_callback(lambda _: setattr(clock, "skipped_ms", 25_000))
    waiting(nodes, 1)
    write(node, {"a": 1})
    waiting(nodes, 0)

    second = node.watch("b", seen=0, timeout=PATIENT_S)
    waiting(nodes, 1)
    write(node, {"b": 1})
    assert second.result() == 1
